//! No command replaces or deletes a file that ticketcd did not write, even if it has one of the names that ticketcd uses.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::support::{Ticketcd, ticketcd};

/// What the commands write, or would write with the seeds below.
const NAMES: [&str; 27] = [
    ".writable",
    "1-optimistic/result.json",
    "capacity.json",
    "faults.jsonl",
    "heal.json",
    "history.zst",
    "index.html",
    "inputs.json",
    "inputs/catalogue.csv",
    "junit.xml",
    "latency.hlog",
    "matrix.json",
    "members/m1.log",
    "report.html",
    "reports/index.html",
    "reports/junit.xml",
    "reports/summary.md",
    "result.json",
    "run-1/measurements.csv",
    "run-1/run.json",
    "run.json",
    "scenario.toml",
    "script.log",
    "submissions/ann.py",
    "summary.md",
    "ticketcd-run.1",
    "ticketcd.1",
];

const SMALL_SALE: [&str; 8] = ["run", "sale", "--tickets", "20", "--buyers", "2", "--members", "1"];

/// The user's files by their paths. None ends in a line break, so that each could pass for a line that was cut off.
#[derive(Default)]
struct UsersFiles(BTreeMap<PathBuf, String>);

impl UsersFiles {
    fn add(&mut self, folder: &Path, names: &[&str]) {
        for name in names {
            let path = folder.join(name);
            let text = format!("a week of work on {name}");
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &text).unwrap();
            self.0.insert(path, text);
        }
    }

    /// Runs a command that must end with this code and say this, so that it is known to have come as far as the user's files.
    #[track_caller]
    fn survive(&self, command: Ticketcd, code: i32, said: &str) {
        // The check of a command's runs would take the user's files for damaged runs.
        let output = command.stdin(Stdio::null()).into_tokio().as_std_mut().output().unwrap();
        for (path, text) in &self.0 {
            assert_eq!(fs::read_to_string(path).ok().as_ref(), Some(text), "{}: {output:?}", path.display());
        }
        let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
        let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(output.status.code() == Some(code) && printed.contains(said), "expected {code} and {said:?}: {output:?}");
    }
}

#[test]
fn every_command_leaves_the_users_files_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let command = |arguments: &[&str]| ticketcd(arguments).current_dir(directory.path());
    let mut files = UsersFiles::default();
    files.add(&at("mine"), &NAMES);
    files.add(directory.path(), &["reports/index.html", "reports/junit.xml", "reports/summary.md", "class/ann.py"]);

    // Without --out, a run gets a new directory beside the user's reports.
    files.survive(command(&SMALL_SALE), 0, "reports/index.html: ticketcd did not write this page");
    let mut entries = fs::read_dir(at("reports")).unwrap().map(|entry| entry.unwrap().path());
    let run = entries.find(|path| path.is_dir()).unwrap();
    let run_info = run.join("run.json");
    let [run, run_info] = [&run, &run_info].map(|path| path.to_str().unwrap());

    let commands: [&[&str]; 15] = [
        &SMALL_SALE,
        &["run", "sale", "--strategy", "optimistic,lock"],
        &["rerun", run],
        &["exec", "--", "true"],
        &["capacity", "kv"],
        &["verify"],
        &["rehearse", "--from", "3.5.1", "--to", "3.5"],
        &["canary"],
        &["demo"],
        &["lesson", "oversell"],
        &["grade", "class"],
        &["hunt", "--seed", "7", "--runs", "1"],
        &["hunt", "--seed", "7", "--only", "1"],
        &["history", "generate", "--operations", "10"],
        &["history", "pack", "-", "--run-info", run_info],
    ];
    for arguments in commands {
        let (before, after) = arguments.split_at(arguments.iter().position(|word| *word == "--").unwrap_or(arguments.len()));
        files.survive(command(before).args(&["--out", "mine"]).args(after), 64, "mine is not empty");
    }
    files.survive(command(&["man", "mine"]), 64, "ticketcd did not write mine/ticketcd.1");
    files.survive(command(&["report", "reports"]), 6, "ticketcd did not write this page");
    for name in ["report", "check", "shrink", "rerun", "heal"] {
        files.survive(command(&[name, "mine"]), 64, "mine");
    }

    // A file with the ledger's name is no hunt, and a hunt's directory may have the user's folders too.
    let hunt = |out: &str| command(&["hunt", "--seed", "7", "--runs", "1", "--out", out]);
    files.add(&at("notes"), &["hunt.jsonl"]);
    files.survive(hunt("notes"), 64, "contains no hunt");
    files.survive(command(&["hunt", "--seed", "7", "--budget", "0s", "--out", "hunt"]), 2, "");
    files.add(&at("hunt"), &["run-1/measurements.csv"]);
    files.survive(hunt("hunt"), 64, "run-1 is in the way");
}

#[test]
fn our_own_index_and_manual_pages_are_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let command = |arguments: &[&str]| ticketcd(arguments).current_dir(directory.path());
    for name in ["first", "second"] {
        let out = format!("runs/{name}");
        command(&["history", "generate", "--operations", "10", "--out", &out]).run().expect_code(0);
        command(&["report", &out]).run().expect_code(0);
        command(&["report", "runs"]).run().expect_code(0);
        assert!(fs::read_to_string(directory.path().join("runs/index.html")).unwrap().contains(&format!("{name}/report.html")));
        command(&["man", "pages"]).run().expect_code(0);
    }
}

#[test]
fn an_export_never_replaces_the_recording() {
    let directory = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| ticketcd(arguments).current_dir(&directory).run();
    run(&["history", "generate", "--operations", "200", "--out", "run"]).expect_code(0);
    run(&["report", "run", "--csv", "./run/history.zst"]).expect_code(64).expect_unwrapped("part of the run's recording");
    run(&["report", "run", "--csv", "all.csv", "--orders-csv", "all.csv"]).expect_code(64).expect_unwrapped("two exports");
    run(&["check", "run"]).expect_code(0);
}
