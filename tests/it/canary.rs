//! `ticketcd canary` shows a known defect on a release that has it, and not on one without it.

use std::process::Command;

use serde_json::Value;

use crate::support::ticketcd_binary;

/// The exit code, and the only defect of the result.
fn canary(defect: &str, arguments: &[&str]) -> (Option<i32>, Value) {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(ticketcd_binary())
        .args(["canary", "--only", defect, "--json"])
        .args(arguments)
        .current_dir(directory.path())
        .output()
        .unwrap();
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert_eq!(result["defects"].as_array().unwrap().len(), 1);
    (output.status.code(), result["defects"][0].clone())
}

#[test]
fn a_defect_is_shown_on_a_release_that_has_it() {
    let (code, defect) = canary("etcd#18089", &["--etcd", "3.5.1"]);
    assert_eq!((code, &defect["outcome"], &defect["fixed_in"]), (Some(1), &"shown".into(), &"3.5.16".into()), "{defect:#}");
}

#[test]
fn a_leader_with_a_stalled_fsync_revokes_live_leases_on_an_old_release() {
    let (code, defect) = canary("etcd#15247", &["--etcd", "3.5.1"]);
    assert_eq!((code, &defect["outcome"]), (Some(1), &"shown".into()), "{defect:#}");
}

#[test]
fn a_defect_is_not_shown_on_the_default_release_and_the_run_leaves_the_files_of_a_suite() {
    let out = tempfile::tempdir().unwrap();
    let (code, defect) = canary("etcd#18089", &["--out", out.path().to_str().unwrap()]);
    assert_eq!((code, &defect["outcome"], &defect["is_affected"]), (Some(0), &"not_shown".into(), &false.into()), "{defect:#}");
    for file in ["matrix.json", "report.html", "junit.xml"] {
        assert!(out.path().join(file).is_file(), "{file}");
    }
}

#[test]
fn an_open_defect_is_shown_on_the_default_release_and_does_not_fail() {
    let (code, defect) = canary("etcd#22376", &[]);
    assert_eq!((code, &defect["outcome"], &defect["is_open_in_line"]), (Some(0), &"shown".into(), &true.into()), "{defect:#}");
}

#[test]
fn a_regression_is_not_shown_on_a_release_before_it() {
    let (code, defect) = canary("etcd#22376", &["--etcd", "3.5.1"]);
    assert_eq!((code, &defect["outcome"], &defect["is_affected"]), (Some(0), &"not_shown".into(), &false.into()), "{defect:#}");
}
