//! What people see of recorded runs of every kind. The snapshots show any change to a summary, a page or a JUnit report.

use std::fs;
use std::path::Path;

use itertools::Itertools as _;
use regex::Regex;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::ticketcd;

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &to.join(entry.file_name()));
        } else {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// A directory with a copy of a stored run, which is called `run` there.
fn copy_of(stored: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it").join(stored), &directory.path().join("run"));
    directory
}

fn printed(directory: &TempDir, arguments: &[&str]) -> String {
    ticketcd(arguments).current_dir(directory).env("COLUMNS", "100").env_remove("GITHUB_STEP_SUMMARY").run().stdout
}

/// The words on a page, without its style sheet and its drawings.
fn words_of_page(page: &str) -> String {
    let unread = Regex::new(r#"(?s)<style>.*?</style>|<svg.*?</svg>|<table class="wide.*?</table>"#).unwrap();
    let tags = Regex::new("<[^>]*>").unwrap();
    let page = unread.replace_all(page, "");
    let text = tags.replace_all(&page, " ");
    text.lines().map(|line| line.split_whitespace().join(" ")).filter(|line| !line.is_empty()).join("\n")
}

/// The files that `ticketcd report` writes for people.
fn written(directory: &TempDir) -> String {
    ticketcd(&["report", "run"]).current_dir(directory).run().expect_code(0);
    let read = |name: &str| fs::read_to_string(directory.path().join("run").join(name)).unwrap();
    let junit = read("junit.xml");
    // A test case without content has passed.
    let not_passed = junit.lines().filter(|line| !line.ends_with("/>")).join("\n");
    format!("== summary.md\n{}\n== junit.xml\n{not_passed}\n== report.html\n{}", read("summary.md"), words_of_page(&read("report.html")))
}

#[test]
fn every_kind_of_run_keeps_its_outputs() {
    let runs = ["capacity", "drivers", "lesson-double-sale", "lesson-leader-kill", "shed", "web-shop"];
    for stored in runs.map(|run| format!("stored_runs/{run}")).into_iter().chain(["stored_sales/interrupted".to_owned()]) {
        let directory = copy_of(&stored);
        let short = printed(&directory, &["check", "run"]);
        let verbose = printed(&directory, &["check", "--verbose", "run"]);
        let name = stored.rsplit('/').next().unwrap();
        insta::assert_snapshot!(name, format!("== check\n{short}\n== check --verbose\n{verbose}\n{}", written(&directory)));
    }
}

#[test]
fn a_matrix_and_the_comparison_of_its_runs_keep_their_outputs() {
    let directory = copy_of("stored_runs/matrix");
    let comparison = printed(&directory, &["compare", "--verbose", "--gate=20%", "run/buyers-2", "--", "run/buyers-4"]);
    insta::assert_snapshot!("matrix", format!("== compare\n{comparison}\n{}", written(&directory)));
}

fn edit_json(path: &Path, edit: impl FnOnce(&mut Value)) {
    let mut content = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    edit(&mut content);
    fs::write(path, content.to_string()).unwrap();
}

fn remove(object: &mut Value, fields: &[&str]) {
    fields.iter().for_each(|field| drop(object.as_object_mut().unwrap().remove(*field).unwrap()));
}

#[test]
fn old_results_compare_as_their_new_ones_do_and_stay_as_they_are() {
    let directory = copy_of("stored_runs/matrix");
    let compare = || printed(&directory, &["compare", "--verbose", "run/buyers-2", "--", "run/buyers-4"]);
    let stored = || fs::read_to_string(directory.path().join("run/buyers-2/result.json")).unwrap();
    let old = stored();
    assert!(!old.contains("\"figures\""));
    let of_old = compare();
    assert!(of_old.contains("p99") && stored() == old, "{of_old}");
    edit_json(&directory.path().join("run/matrix.json"), |matrix| matrix["rows"][0]["figures"]["operations_per_second"] = 77_777.into());
    for run in ["run/buyers-2", "run/buyers-4"] {
        ticketcd(&["report", run]).current_dir(&directory).run().expect_code(0);
        fs::remove_file(directory.path().join(run).join("history.zst")).unwrap();
    }
    assert_eq!(compare(), of_old);
    assert!(!written(&directory).contains("77,777"), "a row must come from the result of its run");
}

#[test]
fn an_old_result_without_its_history_is_refused_with_the_cause() {
    let directory = copy_of("stored_runs/matrix");
    fs::remove_file(directory.path().join("run/buyers-2/history.zst")).unwrap();
    let refused = ticketcd(&["compare", "run/buyers-2", "--", "run/buyers-4"]).current_dir(&directory).run();
    refused.expect_code(64);
    let error = refused.stderr.split_whitespace().join(" ");
    assert!(error.contains("buyers-2/result.json was written by another version") && error.contains("history.zst"), "{error}");
    // Its matrix must not report it as a run that was never made.
    let refused = ticketcd(&["report", "run"]).current_dir(&directory).run();
    assert!(refused.stderr.contains("history.zst") && !directory.path().join("run/junit.xml").exists(), "{}", refused.stderr);
}

#[test]
fn a_matrix_and_results_that_lack_later_fields_give_the_same_pages() {
    let pages = |directory: &TempDir| (written(directory), fs::read_to_string(directory.path().join("run/index.html")).unwrap());
    let directory = copy_of("stored_runs/matrix");
    edit_json(&directory.path().join("run/matrix.json"), |matrix| {
        remove(matrix, &["repetitions"]);
        for row in matrix["rows"].as_array_mut().unwrap() {
            remove(row, &["figures", "limited_by", "failed", "timed", "operations", "p95_ms", "processors"]);
        }
    });
    edit_json(&directory.path().join("run/buyers-2/result.json"), |result| {
        remove(result, &["resources", "availability"]);
        remove(&mut result["load"], &["outcomes", "failures", "fairness"]);
        result["latency"].as_array_mut().unwrap().iter_mut().for_each(|line| remove(line, &["mean_ms", "unmeasured"]));
    });
    let (of_matrix, index) = pages(&directory);
    assert!(index.contains("buyers-2/report.html"), "{index}");
    assert_eq!((of_matrix, index), pages(&copy_of("stored_runs/matrix")));
}
