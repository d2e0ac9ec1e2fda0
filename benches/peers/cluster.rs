//! The cluster on which the programs take turns.

use std::path::PathBuf;
use std::time::Duration;

use ticketcd::scenario::types::Cluster;
use ticketcd_client::record::Sink;
use ticketcd_testbed::testbed::{Prepared, StartOptions, Testbed};

const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts three members, and returns them with their URLs, separated by commas.
pub(crate) async fn start() -> (Testbed, String) {
    let options = StartOptions::new(PathBuf::from(env!("CARGO_BIN_EXE_ticketcd")));
    let prepared = Prepared::new(&Cluster::default()).expect("etcd: run `ticketcd etcd install latest` first");
    let testbed = prepared.start(options, Sink::discarding()).await.expect("members start");
    testbed.await_healthy(HEALTH_TIMEOUT).await.expect("healthy members");
    let urls: Vec<String> = testbed.members().filter_map(|member| testbed.advertised_url(member)).collect();
    (testbed, urls.join(","))
}

/// The sentence below a table that says how it was measured.
pub(crate) fn method(rounds: u64, seconds: u64) -> String {
    let etcd = ticketcd_testbed::release::resolve(None).map(|etcd| etcd.info().version).unwrap_or_default();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!(
        "Median (lowest–highest) of {rounds} rounds of {seconds} s, in turns on one cluster of etcd {etcd}, {processors} CPUs for everything."
    )
}
