//! `ticketcd canary` shows a known bug on a release that has it, and not on one without it.

use serde_json::Value;

use crate::support::{newest_of_line, ticketcd};

/// The exit code, and the only bug of the result.
fn canary(bug: &str, arguments: &[&str]) -> (Option<i32>, Value) {
    let directory = tempfile::tempdir().unwrap();
    let output = ticketcd(&["canary", "--only", bug, "--json"]).args(arguments).current_dir(directory.path()).run();
    let result = output.json();
    assert_eq!(result["defects"].as_array().unwrap().len(), 1);
    (output.code, result["defects"][0].clone())
}

#[test]
fn a_bug_is_shown_on_a_release_that_has_it() {
    let (code, bug) = canary("etcd#18089", &["--etcd", "3.5.1"]);
    assert_eq!((code, &bug["outcome"], &bug["fixed_in"]), (Some(1), &"shown".into(), &"3.5.16".into()), "{bug:#}");
}

#[test]
#[ignore = "extended"]
fn a_leader_with_a_stalled_fsync_revokes_live_leases_on_an_old_release() {
    let (code, bug) = canary("etcd#15247", &["--etcd", "3.5.1"]);
    assert_eq!((code, &bug["outcome"]), (Some(1), &"shown".into()), "{bug:#}");
}

#[test]
#[ignore = "extended"]
fn a_bug_is_not_shown_on_the_default_release_and_the_run_leaves_the_files_of_a_suite() {
    let out = tempfile::tempdir().unwrap();
    let (code, bug) = canary("etcd#18089", &["--out", out.path().to_str().unwrap()]);
    assert_eq!((code, &bug["outcome"], &bug["is_affected"]), (Some(0), &"not_shown".into(), &false.into()), "{bug:#}");
    for file in ["matrix.json", "report.html", "junit.xml"] {
        assert!(out.path().join(file).is_file(), "{file}");
    }
}

#[test]
fn an_open_bug_is_shown_on_the_default_release_and_does_not_fail() {
    let (code, bug) = canary("etcd#22376", &[]);
    assert_eq!((code, &bug["outcome"], &bug["is_open_in_line"]), (Some(0), &"shown".into(), &true.into()), "{bug:#}");
}

#[test]
#[ignore = "extended"]
fn a_member_refuses_writes_after_a_snapshot_in_an_idle_cluster() {
    let (code, bug) = canary("etcd/idle-snapshot", &[]);
    assert_eq!((code, &bug["outcome"], &bug["is_open_in_line"]), (Some(0), &"shown".into(), &true.into()), "{bug:#}");
}

#[test]
#[ignore = "extended"]
fn generated_requests_show_the_open_bugs_that_they_otherwise_avoid() {
    for name in ["etcd#9173", "etcd/ignore-value", "etcd/long-name", "etcd/alarm-action", "etcd#21845"] {
        let (code, bug) = canary(name, &[]);
        assert_eq!((code, &bug["outcome"]), (Some(0), &"shown".into()), "{bug:#}");
    }
}

#[test]
#[ignore = "extended"]
fn generated_requests_show_a_bug_only_in_the_lines_that_have_it() {
    for (name, with, without) in [("etcd#13554", 5, 7), ("etcd/alarm-type", 5, 7), ("etcd/update-replayed", 7, 5)] {
        let outcome = |minor| canary(name, &["--etcd", newest_of_line(minor).path.to_str().unwrap()]).1["outcome"].clone();
        assert_eq!([with, without].map(outcome), ["shown", "not_shown"], "{name}");
    }
}

#[test]
fn a_regression_is_not_shown_on_a_release_before_it() {
    let (code, bug) = canary("etcd#22376", &["--etcd", "3.5.1"]);
    assert_eq!((code, &bug["outcome"], &bug["is_affected"]), (Some(0), &"not_shown".into(), &false.into()), "{bug:#}");
}
