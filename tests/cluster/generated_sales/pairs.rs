//! Each fault that changes members or their data is overlapped by each of them, on the same member wherever the faults allow it.
//!
//! There is a test for each fault that comes first. A variable selects the faults that come second:
//!
//! ```sh
//! TICKETCD_TEST_FAULTS=restore,kill cargo test --test cluster generated_sales::pairs::new_disk -- --ignored --nocapture
//! ```

use super::expect_all;
use super::wish::Wish;
use crate::support::{Prerequisite, Until, etcd, require, restoring};

/// Names of faults, separated by commas.
const SECOND_FAULTS: &str = "TICKETCD_TEST_FAULTS";

/// A light sale that does not sell out, and a snapshot for `restore`. The leader is fixed, so that m3 begins as a follower.
const SALE: &str = r#"name = "pair"
dataset = { users = 50, events = 3, stock = { min = 50_000, max = 50_000 } }
load = { buyers = 4, members = "failover", warm_up = "0s", arrivals.closed.think = "50ms" }
cluster.leader = "m1"
[[fault]]
at = "200ms"
inject.save_snapshot = { target = "m1" }
"#;

macro_rules! pairs {
    ($($name:ident: $inject:literal,)*) => {
        const FAULTS: &[(&str, &str)] = &[$((stringify!($name), $inject)),*];

        $(
            #[test]
            #[ignore = "extended"]
            fn $name() {
                overlap_with_each(stringify!($name), $inject);
            }
        )*
    };
}

pairs! {
    kill: "kill = { target = 'm3', restart_after = '2s' }",
    kill_all: "kill = { target = 'all', restart_after = '2s' }",
    terminate: "terminate = { target = 'm3', restart_after = '2s' }",
    crash_loop: "crash_loop = { target = 'm3', every = '500ms', for = '2s' }",
    pause: "pause = { target = 'm3', for = '2s' }",
    partition: "partition = { isolate = 'm3', for = '12s' }",
    failing_disk: "disk = { target = 'm3', trouble = 'io_errors', for = '3s' }",
    power_loss: "power_loss = { target = 'm3', restart_after = '2s' }",
    defragment: "defragment = { target = 'm3' }",
    replace: "replace = { target = 'm3', etcd = 'ETCD' }",
    new_disk: "new_disk = { target = 'm3', rejoin_after = '2s' }",
    remove_running: "new_disk = { target = 'm3', rejoin_after = '2s', remove_running = true, as_voter = true }",
    corrupt: "corrupt = {}",
    crash_points: "crash_points = { during = 'defragment', time_limit = '2s' }",
    restore: "restore = { after = '1s' }",
    force_new_cluster: "force_new_cluster = { survivor = 'm3', after = '1s' }",
}

#[test]
fn a_restore_waits_for_a_new_disk() {
    restoring(etcd().version.minor);
    expect_carried_out("new_disk = { target = 'm3', rejoin_after = '2s' }", "restore = { after = '1s' }");
}

#[test]
fn a_member_that_is_killed_while_its_disk_is_full_is_no_violation() {
    require(Prerequisite::Fuse);
    expect_carried_out("disk = { target = 'm3', trouble = 'full', for = '3s' }", "kill = { target = 'all', restart_after = '500ms' }");
}

#[test]
fn the_leadership_moves_to_a_partitioned_member_once_it_is_back() {
    expect_carried_out("partition = { isolate = 'm3', for = '7s' }", "move_leader = { to = 'm3' }");
}

fn expect_carried_out(first: &str, second: &str) {
    let name = [first, second].map(|fault| fault.split(' ').next().unwrap()).join("-then-");
    assert_eq!(expect_all([Wish { name, ..overlapping(first, second) }].into_iter()), 0, "the dry run refused these faults");
}

fn overlap_with_each(name: &str, inject: &str) {
    require(Prerequisite::Fuse);
    restoring(etcd().version.minor);
    let selected = std::env::var(SECOND_FAULTS).ok();
    let is_selected = |name: &str| selected.as_ref().is_none_or(|names| names.split(',').any(|selected| selected == name));
    let seconds = FAULTS.iter().filter(|(second, _)| is_selected(second));
    let refused = expect_all(seconds.map(|(second, later)| Wish { name: format!("{name}-{second}"), ..overlapping(inject, later) }));
    assert_eq!(refused, 0, "these faults can wait for each other");
}

fn overlapping(first: &str, second: &str) -> Wish {
    let etcd = etcd().path.display().to_string();
    // The first fault may leave the second nothing to act on.
    let faults = format!("[[fault]]\nat = '1s'\ninject.{first}\n[[fault]]\nat = '1300ms'\nmay_miss = true\ninject.{second}\n");
    let mut wish = Wish::of_file(format!("{SALE}{}", faults.replace("ETCD", &etcd)));
    wish.add("--etcd", &etcd);
    if faults.contains("inject.corrupt") {
        wish.add("--set", "cluster.flags=['--corrupt-check-time=500ms']");
    }
    wish.end(Until::FaultsAreOver { operations: 20 });
    wish
}
