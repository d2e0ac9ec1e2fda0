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
    exit "${PIPESTATUS[0]}"
"#;

#[test]
fn a_run_of_a_week_passes_when_its_disk_fills_up() {
    if !require(Prerequisite::MountNamespace) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let run = ticketcd_via(&["unshare", "--mount", "bash", "-c", FILL_DISK, "bash"], &["run", "kv", "--duration", "7d", "--rate", "10"]);
    let faults = r#"random_faults={from="1h",every_min="1m",every_max="2m",pool=[{kill.target="any"}]}"#;
    let run = run.set(&["cluster.members=1", "load.timeout=10s", "load.workload.kv.key_space_size=100", faults]);
    let output = run.current_dir(directory.path()).run();
    output.expect_code(0).expect_unwrapped("The load was stopped early, because only").expect_unwrapped("MiB of disk space was left in");
}
