//! A run that nears a limit of its machine stops its load, and still reaches a verdict.

use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Output, Prerequisite, require, ticketcd, ticketcd_via};

/// Puts the run directory on a small disk, and nearly fills that disk once the load has shown its progress twice.
const FILL_DISK: &str = r#"
    mkdir disk && mount -t tmpfs -o size=32m tmpfs disk || exit 99
    timeout --foreground 300 "$@" --out disk/run 2>&1 | {
        seen=0
        while read -r line; do
            echo "$line"
            case $line in *"% done"*) [ $((seen += 1)) = 2 ] && head -c 26m /dev/zero > disk/filler;; esac
        done
    }
    code=${PIPESTATUS[0]}
    cp disk/run/result.json . && exit "$code"
"#;

/// Starts a run of a week, fills its disk, and returns its `result.json`.
fn stopped_early(setting: &str, code: i32, text: &str) -> serde_json::Value {
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd_via(&["unshare", "--mount", "bash", "-c", FILL_DISK, "bash"], &["run", "kv", "--duration", "7d", "--rate", "10"]);
    let run = run.set(&["cluster.members=1", "load.timeout=10s", "load.workload.kv.key_space_size=100", setting]);
    let output = run.current_dir(directory.path()).run();
    output.expect_code(code).expect_unwrapped("MiB of disk space was left in").expect_unwrapped(text);
    serde_json::from_slice(&std::fs::read(directory.path().join("result.json")).unwrap()).unwrap()
}

#[test]
fn a_run_of_a_week_is_unknown_but_has_all_its_checks_when_its_disk_fills_up() {
    require(Prerequisite::MountNamespace);
    let result = stopped_early("cluster.check_availability=true", 2, "unknown, stopped early");
    assert_eq!(result["stopped_early"], true);
    assert!(result["notes"].to_string().contains("The load was stopped early, because only"));
    assert!(result["checks"].as_array().unwrap().iter().any(|check| check["name"] == "availability" && check["verdict"] == "pass"));
}

#[test]
fn a_run_that_is_stopped_before_its_minimum_of_operations_is_invalid() {
    require(Prerequisite::MountNamespace);
    stopped_early("load.operations_min=100000", 4, "load.operations_min demands 100,000");
}

/// Runs a sale with a file system of these options at `disk`.
fn sell_with_disk(options: &str, variable: &str, flags: &[&str]) -> Output {
    require(Prerequisite::MountNamespace);
    let directory = tempfile::tempdir().unwrap();
    let script = format!("mkdir disk && mount -t tmpfs -o {options} tmpfs disk && {variable} exec \"$@\"");
    let sale = ticketcd_via(&["unshare", "--mount", "sh", "-c", &script, "sh"], &["run", "sale", "--members", "1", "--tickets", "100"]);
    sale.args(flags).current_dir(directory.path()).run()
}

#[test]
fn a_disk_without_room_for_the_result_files_does_not_cost_the_verdict() {
    // These inodes are enough for the history, but not for every result file.
    let sell = |strategy| sell_with_disk("size=100m,nr_inodes=11", "", &["--strategy", strategy, "--out", "disk/run"]);
    sell("naive-seats").expect_code(1).expect_unwrapped("VIOLATION").expect_unwrapped("No space left on device");
    sell("seats").expect_code(6).expect_unwrapped("the verdict is pass").expect_unwrapped("No space left on device");
}

#[test]
fn a_temporary_directory_without_room_for_a_wal_is_named_as_the_cause() {
    let output = sell_with_disk("size=50m", "TMPDIR=$PWD/disk", &["--out", "run"]);
    output.expect_code(4).expect_unwrapped("no space left on device").expect_unwrapped("TMPDIR");
}

#[test]
fn a_run_that_is_killed_as_soon_as_it_has_a_temporary_directory_leaves_none() {
    let directory = tempfile::tempdir().unwrap();
    let temporary = directory.path().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let is_empty = || fs::read_dir(&temporary).unwrap().next().is_none();
    let await_that = |is_met: &dyn Fn() -> bool| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_met() {
            assert!(Instant::now() < deadline, "{:?}", fs::read_dir(&temporary).unwrap().collect::<Vec<_>>());
            thread::sleep(Duration::from_micros(100));
        }
    };
    // The later kills are meant to meet the trial mount of FUSE.
    for delay in [0, 300, 1_000, 3_000].map(Duration::from_micros) {
        let sale = ticketcd(&["run", "sale", "--members", "1"]).env("TMPDIR", &temporary).current_dir(directory.path());
        let mut run = sale.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        await_that(&|| !is_empty());
        thread::sleep(delay);
        kill(Pid::from_raw(run.id().cast_signed()), Signal::SIGKILL).unwrap();
        run.wait().unwrap();
        await_that(&is_empty);
    }
}
