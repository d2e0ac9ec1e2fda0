//! Single commands beside the `etcdctl` command that reads or deletes the same keys.

use crate::bench::Bench;
use crate::process::measure_success;
use crate::tables::spread;
use crate::{Cells, Table};

/// The events of the shop. It has five users for each.
const SIZES: [u32; 2] = [500, 5_000];

/// ticketcd's command, the one of `etcdctl`, and whether they remove the shop. `etcdctl` neither parses nor verifies what it reads.
const COMMANDS: [(&str, &str, bool); 5] = [
    ("query purchases USER", "get --prefix ticketcd/purchase:USER:", false),
    ("query search", "get --prefix ticketcd/event:", false),
    ("query revenue", "get --prefix ticketcd/ticket:", false),
    ("dataset verify SHOP", "get --prefix ticketcd/", false),
    ("dataset clean", "del --prefix ticketcd/", true),
];

/// One of the first users of the default seed.
const USER: &str = "anna.allen28";

pub(crate) fn table() -> Table {
    let row = |command: (&'static str, _, _)| {
        let cells = move |bench: &Bench| [false, true].into_iter().flat_map(|has_tls| cells(bench, command, has_tls)).collect();
        (command.0.trim_end_matches(" SHOP").trim_end_matches(" USER"), Box::new(cells) as Cells)
    };
    Table { heading: "| command | 500 events | 5,000 events | 500 events, TLS | 5,000 events, TLS |", rows: COMMANDS.map(row).into() }
}

/// The ratio of the wall times at each size.
fn cells(bench: &Bench, (ours, theirs, removes_shop): (&str, &str, bool), has_tls: bool) -> [String; 2] {
    SIZES.map(|events| {
        let cluster = bench.cluster(has_tls);
        let shop = format!("--events={events} --users={}", 5 * events);
        let arguments = |command: &str| format!("{} {}", command.replace("USER", USER).replace("SHOP", &shop), cluster.flags);
        let load = || measure_success(&mut bench.ticketcd(&arguments("dataset load SHOP")));
        load();
        let time = |mut command| {
            let measured = measure_success(&mut command);
            if removes_shop {
                load();
            }
            measured
        };
        let turns = bench.take_turns(|| time(bench.ticketcd(&arguments(ours))), || time(bench.peer("etcdctl", &arguments(theirs))));
        spread(turns.iter().map(|[ours, theirs]| ours.seconds / theirs.seconds).collect(), 2)
    })
}
