//! Input beyond a limit is refused before it costs much memory or time, whichever way it comes in.

use std::fs;
use std::path::Path;

use crate::support::ticketcd_via;

/// 2 GiB of address space, of which the allocator reserves half, and ten seconds of CPU time.
const CAPPED: &str = "ulimit -v 2097152 && ulimit -t 10 && exec \"$0\" \"$@\"";
/// Nothing listens there, and a refusal comes before the connection.
const NOWHERE: &str = "--endpoints https://127.0.0.1:1";

fn assert_refused(directory: &Path, arguments: &str, reason: &str) {
    let arguments: Vec<&str> = arguments.split_whitespace().collect();
    ticketcd_via(&["sh", "-c", CAPPED], &arguments).current_dir(directory).run().expect_code(64).expect_unwrapped(reason);
}

#[test]
fn a_shop_has_the_same_limits_in_flags_in_files_and_in_the_dataset_commands() {
    let directory = tempfile::tempdir().unwrap();
    let refused = |arguments: String, reason| assert_refused(directory.path(), &arguments, reason);
    let too_large = [("events", 38_462, "and 38461"), ("events", 10_000_000, "and 38461"), ("users", 100_000_000, "and 1000000")];
    for (key, value, reason) in too_large.into_iter().chain([("ticket_types", 200, "and 12")]) {
        fs::write(directory.path().join("large.toml"), format!("name = 'large'\ndataset.{key} = {value}\n")).unwrap();
        for dry_run in ["", "--dry-run"] {
            refused(format!("run large.toml {dry_run}"), reason);
            refused(format!("run sale --buyers 5 --set dataset.{key}={value} {dry_run}"), reason);
        }
        for command in ["load", "verify"] {
            refused(format!("dataset {command} --{} {value} {NOWHERE}", key.replace('_', "-")), reason);
        }
    }
    refused(format!("dataset load --stock 4000000000 {NOWHERE}"), "--stock: must be between 1 and 1000000000");
    refused("history generate --tickets 1000000 --out run".to_owned(), "38461");
}

#[test]
fn every_number_of_a_load_has_a_limit() {
    let directory = tempfile::tempdir().unwrap();
    let of_sale = ["--fans", "--buyers", "--tickets", "--rate", "--runs"].map(|flag| format!("sale {flag} "));
    let of_kv = ["key_space_size", "val_size", "key_size", "limit", "watchers", "leases", "delete"];
    for setting in of_sale.into_iter().chain(of_kv.map(|key| format!("kv --set load.workload.kv.{key}="))) {
        assert_refused(directory.path(), &format!("run {setting}4000000000 --dry-run"), "4000000000");
    }
}

#[test]
fn a_file_without_an_end_is_refused_by_its_size() {
    let directory = tempfile::tempdir().unwrap();
    let refused = |arguments: &str, reason| assert_refused(directory.path(), arguments, reason);
    refused("run /dev/zero", "larger than 1 MiB");
    refused("run sale --etcd-config /dev/zero", "1 MiB");
    refused("check --format jsonl /dev/zero", "this line is larger than the limit of 16 MiB");
    refused("history pack /dev/null --run-info /dev/zero --out packed", "larger than the limit of 16 MiB");
    refused(&format!("query search --cacert /dev/zero {NOWHERE}"), "larger than the limit of 16 MiB");
    refused(&format!("query search --user ann --password-file /dev/zero {NOWHERE}"), "larger than the limit of 1 MiB");
    let generate = ["history", "generate", "--operations", "50", "--out", "run"];
    ticketcd_via(&["sh", "-c", CAPPED], &generate).current_dir(directory.path()).run().expect_code(0);
    refused("history pack /dev/zero --run-info run/run.json --out packed", "larger than the limit of 256 MiB");
}

#[test]
fn a_scenario_whose_saved_copy_would_be_too_large_is_refused_by_the_dry_run() {
    let directory = tempfile::tempdir().unwrap();
    let fault = |number: u32| format!("[[fault]]\nat='{}s'\ninject.pause={{target='leader',for='1s'}}\n", number * 5 + 1);
    let faults: String = (0..14_000).map(fault).collect();
    fs::write(directory.path().join("long.toml"), format!("name = 'long'\nload.duration = '20h'\n{faults}")).unwrap();
    assert_refused(directory.path(), "run long.toml --dry-run", "a run can save only 1,048,576");
}
