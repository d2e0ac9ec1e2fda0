//! What ten times the work costs, for the features that have no peer.

use std::fs;

use ticketcd_report::numbers::count;

use crate::bench::Bench;
use crate::process::{Measured, measure, measure_success};
use crate::{Cells, Table};

/// A name, the smaller size, and ticketcd's arguments. Those before a semicolon prepare the command that is measured.
///
/// The size replaces `SIZE`, and five times the size `FIVEFOLD`.
/// `CLUSTER` and `TLS_CLUSTER` stand for the flags of an existing cluster. The file `shop.csv` has as many small
/// events as the size, and one with ten times as many tickets.
type Case = (&'static str, u32, &'static [&'static str]);

const KV: &str = "run kv --total SIZE --set load.warm_up=0s";
const OTHER_LOAD: &str = "--no-faults --total SIZE --duration 10m --set load.warm_up=0s --set load.arrivals={closed={}}";
/// With many events, the strategies that keep one counter for each can sell at a useful rate.
const SALE: &str = "run sale --buyers 50 --events 50 --tickets SIZE --strategy";
const GENERATE: &str = "history generate --out run --operations SIZE --strategy";

const USUAL: &[Case] = &[
    ("`kv`, requests", 8_000, &[KV]),
    ("`kv` with TLS, requests", 8_000, &[KV, "--set cluster.tls=true"]),
    ("`kv` on an existing cluster, requests", 8_000, &[KV, "CLUSTER"]),
    ("`kv` on an existing cluster with TLS, requests", 8_000, &[KV, "TLS_CLUSTER"]),
    ("the coordinator of two drivers, requests", 8_000, &[KV, "--set load.drivers=2"]),
    ("`kv`, deletions", 4_000, &[KV, "--set load.workload.kv={only='delete',sequential_keys=true,key_space_size=SIZE}"]),
    ("`kv`, watchers", 500, &["run kv --rate 10 --duration 3s --set load.warm_up=0s --set load.workload.kv.watchers=SIZE"]),
    ("`kv`, leases", 1_000, &["run kv --rate 10 --duration 1s --set load.warm_up=0s --set load.workload.kv.leases=SIZE"]),
    ("`kubernetes`, operations", 2_000, &["run kubernetes", OTHER_LOAD]),
    ("`api`, operations", 2_000, &["run api", OTHER_LOAD]),
    ("`auth`, operations", 1_000, &["run kv --clients 16 --set load.workload={auth={}} --set cluster.auth=true", OTHER_LOAD]),
    ("`coordination`, locks", 300, &[KV, "--set load.workload={coordination={lock=1,election=0,names=1000,hold='0s',lease_ttl='60s'}}"]),
    ("`seats`, tickets", 3_000, &["run sale --buyers 200 --tickets SIZE"]),
    ("`seats` on an existing cluster, tickets", 3_000, &["run sale --buyers 200 --tickets SIZE CLUSTER"]),
    ("`seats`, fans", 1_000, &["run sale --fans SIZE --tickets SIZE --over SIZEms"]),
    ("`seats`, small events beside a large one", 50, &["run sale --buyers 50 --catalogue shop.csv"]),
    ("`optimistic`, tickets", 500, &[SALE, "optimistic"]),
    ("`batched`, tickets", 3_000, &[SALE, "batched"]),
    ("`sharded`, tickets", 500, &[SALE, "sharded"]),
    ("`sharded`, events", 200, &["run sale --buyers 50 --events SIZE --tickets SIZE --strategy sharded"]),
    ("`quoted`, tickets", 500, &[SALE, "quoted"]),
    ("`hold`, tickets", 300, &[SALE, "hold"]),
    ("`lock`, tickets", 300, &[SALE, "lock"]),
    ("`fenced-lock`, tickets", 300, &[SALE, "fenced-lock"]),
    ("`exec`, puts", 4_000, &["exec --no-faults -- BENCHMARK put --endpoints={endpoints} --clients=64 --key-space-size=1000 --total=SIZE"]),
    ("`dataset load`, users", 20_000, &["dataset load --users SIZE CLUSTER"]),
    ("`history generate`, requests for seats", 20_000, &[GENERATE, "seats"]),
    ("`history cat`, requests", 20_000, &[GENERATE, "optimistic; history cat run"]),
    ("`check`, requests for counters", 20_000, &[GENERATE, "optimistic; check run"]),
    ("`check`, requests for seats", 20_000, &[GENERATE, "seats; check run"]),
    ("`check`, requests for holds", 20_000, &[GENERATE, "hold; check run"]),
    ("`check`, requests for locks", 20_000, &[GENERATE, "lock; check run"]),
    ("`report` with CSV exports, requests", 20_000, &[GENERATE, "optimistic; report run --csv a.csv --orders-csv b.csv"]),
];

/// The load is as short as possible, because these cases are about the keys that are written before it.
const DATABASE: &str = "run kv --clients 8 --rate 10 --duration 2s --set load.timeout=30s --etcd-flag=--quota-backend-bytes=8589934592";
/// Shows whether memory grows with the length of a run. The checks' large buffers have fixed limits, but the checks keep a record of each
/// write whose response was lost and, if users or roles change, of each lease.
const SOAK: &str = "run kv --rate 200 --duration SIZEs --set load.members=failover --set load.housekeeping.compact_every=20s
    --set load.workload.kv={put=1,put_ttl='5s',txn=2,range=1,val_size=256,key_space_size=10000,watchers=3,leases=100,lease_ttl='30s'}
    --set random_faults={every_min='15s',every_max='25s',pool=[{kill={target='any'}},{terminate={target='leader'}},{pause={target='follower',for='2s'}}]}";
/// They are patient, so that all of them wait together while the leader is replaced.
const AT_ONCE: &str = "run sale --tickets SIZE --fans SIZE --over 0s --set load.fans.patience=2m --set load.timeout=60s
    --set fault=[{when.event.sold='10%',inject.kill.target='leader'}]";

const LARGE: &[Case] = &[
    ("keys of 1 KB", 100_000, &[DATABASE, "--set load.workload.kv={put=1,range=1,val_size=1000,key_space_size=SIZE}"]),
    ("keys of 500 KB", 200, &[DATABASE, "--set load.workload.kv={put=1,range=1,val_size=500000,key_space_size=SIZE}"]),
    ("seconds under faults", 240, &[SOAK]),
    ("tickets for buyers", 25_000, &["run sale --buyers 200 --tickets SIZE"]),
    // They arrive at 2,000 per second, which two cores can serve.
    ("tickets for ten times as many fans", 10_000, &["run sale --tickets SIZE --fans SIZE0 --over FIVEFOLDms"]),
    ("fans at once", 3_000, &[AT_ONCE]),
];

pub(crate) fn usual() -> Table {
    table(USUAL)
}

pub(crate) fn large() -> Table {
    table(LARGE)
}

fn table(cases: &[Case]) -> Table {
    let row = |&(name, size, arguments): &Case| (name, Box::new(move |bench: &Bench| cells(bench, size, &arguments.join(" "))) as Cells);
    Table { heading: "| feature, and what grows | size | CPU s | growth | wall s | MiB |", rows: cases.iter().map(row).collect() }
}

fn cells(bench: &Bench, size: u32, arguments: &str) -> Vec<String> {
    let sizes = [size, 10 * size];
    let [small, large] = sizes.map(|size| run(bench, size, arguments));
    let failure = [&small, &large].into_iter().find(|run| run.code != Some(0)).map(|run| format!("exit code {}", run.code.unwrap_or(-1)));
    vec![
        sizes.map(|size| count(size.into())).join(" → "),
        format!("{:.2} → {:.2}", small.cpu_seconds, large.cpu_seconds),
        failure.unwrap_or_else(|| format!("{:.1}", large.cpu_seconds / small.cpu_seconds)),
        format!("{:.1} → {:.1}", small.seconds, large.seconds),
        format!("{:.0} → {:.0}", small.peak_mib, large.peak_mib),
    ]
}

fn run(bench: &Bench, size: u32, arguments: &str) -> Measured {
    let directory = tempfile::tempdir().expect("a temporary directory");
    if arguments.contains("shop.csv") {
        let clubs: String = (0..size).map(|number| format!("Club {number},10,2\n")).collect();
        fs::write(directory.path().join("shop.csv"), format!("event,price,quantity\nStadium,50,{size}0\n{clubs}")).expect("a catalogue");
    }
    let cluster = arguments.contains("CLUSTER").then(|| bench.cluster(arguments.contains("TLS_CLUSTER")));
    let flags = cluster.as_ref().map_or("", |cluster| &cluster.flags);
    let arguments = arguments.replace("SIZE", &size.to_string()).replace("FIVEFOLD", &(5 * size).to_string());
    let arguments = arguments.replace("TLS_CLUSTER", flags).replace("CLUSTER", flags);
    let (preparation, measured) = arguments.split_once(';').map_or((None, &*arguments), |(first, second)| (Some(first), second));
    if let Some(preparation) = preparation {
        measure_success(bench.ticketcd(preparation).current_dir(&directory));
    }
    measure(bench.ticketcd(measured).current_dir(&directory))
}
