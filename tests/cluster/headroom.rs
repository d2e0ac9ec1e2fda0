//! A run that nears a limit of its machine stops its load, and still reaches a verdict.

use crate::support::{Prerequisite, require, ticketcd_via};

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
