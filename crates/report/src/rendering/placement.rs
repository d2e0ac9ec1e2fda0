//! Where the load and the members ran, where that is more than one process on one machine: drivers and pods.

use itertools::Itertools as _;
use ticketcd_history::run_info::{Detours, PodInfo};

use crate::deciding::statement::objectives::interrupted;
use crate::facts::Facts;
use crate::facts::setup::Setup;
use crate::measuring::connections::ConnectionsResult;
use crate::measuring::drivers::DriverResult;
use crate::numbers::{count, counted, list, milliseconds, percent};

/// More drivers than this are not listed one by one; `result.json` has them.
const LISTED_MAX: usize = 8;
const INTERRUPTIONS_MAX: usize = 3;

/// The line of the layout counts the nodes of a role if it has more than this. `--verbose` lists them all.
const NODES_MAX: usize = 3;

/// Labels, and the parts of what stands behind each.
pub(crate) fn lines(setup: &Setup<'_>) -> [(&'static str, Vec<String>); 2] {
    [("Drivers", drivers(setup.drivers)), ("Nodes", nodes(setup.pods))]
}

fn drivers(drivers: &[DriverResult]) -> Vec<String> {
    if drivers.len() <= LISTED_MAX {
        return drivers.iter().map(driver).collect();
    }
    let busiest = drivers.iter().filter_map(|driver| driver.cpu_percent).reduce(f64::max);
    let busiest = busiest.map(|cpu| format!("; the busiest used {} CPU", percent(cpu / 100.0))).unwrap_or_default();
    vec![format!("{}{busiest}", counted(drivers.len() as u64, "driver"))]
}

fn driver(driver: &DriverResult) -> String {
    let cpu = driver.cpu_percent.map(|cpu| format!(", {} CPU", percent(cpu / 100.0))).unwrap_or_default();
    let lost = if driver.lost.is_some() { ", lost" } else { "" };
    format!("{}: {}{cpu}{lost}", driver.name, counted(driver.buyers.into(), "buyer"))
}

/// How far the drivers' clocks limit what the checks can detect, and which figures they distort.
pub(crate) fn clocks(facts: Facts<'_>) -> Option<String> {
    let clocks = facts.clocks()?;
    let [offset, error, unseen] = [clocks.offset_ms, clocks.error_ms, clocks.uncertainty_ms].map(milliseconds);
    let figures = if clocks.affects_watch_latency { "watch latencies and outages" } else { "outages" };
    Some(format!(
        "drivers were off by up to {offset}, measured to ±{error}; a read that is stale by less than {unseen} may go undetected, \
         and {figures} may be off by as much"
    ))
}

/// The drivers that were frozen or lost, and what that does to the figures.
pub(crate) fn interruptions(facts: Facts<'_>) -> Option<String> {
    let all = facts.interruptions();
    let named = all.iter().take(INTERRUPTIONS_MAX).map(|(interruption, node)| interrupted(interruption, *node));
    let more = all.len().checked_sub(INTERRUPTIONS_MAX).filter(|more| *more > 0).map(|more| format!("{more} more were interrupted"));
    let what = list(named.chain(more).collect_vec().iter(), "and");
    (!all.is_empty()).then(|| format!("{what}, so the rates and latencies don't show etcd alone"))
}

/// How many connections the load had.
pub(crate) fn connections(connections: ConnectionsResult) -> String {
    let of_all = if connections.opened < connections.requested { format!(" of {}", count(connections.requested)) } else { String::new() };
    let watches = if connections.for_watches > 0 { format!(", and {} for watches", count(connections.for_watches)) } else { String::new() };
    format!("{}{of_all} for requests, opened in {}{watches}", count(connections.opened), milliseconds(connections.seconds * 1e3))
}

/// The nodes and zones of the members and of the load, and what about them distorts a measurement. Empty outside of Kubernetes.
pub(crate) fn layout(setup: &Setup<'_>) -> Vec<String> {
    let (members, load): (Vec<&PodInfo>, Vec<&PodInfo>) = setup.pods.iter().partition(|pod| pod.is_member());
    let places = [("members", &members), ("load", &load)].into_iter().filter(|(_, pods)| !pods.is_empty());
    let line = places.map(|(who, pods)| format!("{who} on {}", place(pods))).join("; ");
    let by_node = setup.pods.iter().into_group_map_by(|pod| &pod.node).into_iter().sorted_by_key(|(node, _)| *node);
    let shared = by_node.filter(|(_, pods)| pods.len() > 1 && pods.iter().any(|pod| pod.is_member())).map(|(node, pods)| {
        let names = pods.iter().map(|pod| if pod.role == PodInfo::COORDINATOR { "the coordinator" } else { pod.role.as_str() });
        format!("{} share {node}", list(names.collect_vec().iter(), "and"))
    });
    let shared = Some(shared.collect_vec()).filter(|shared| !shared.is_empty());
    let shared = shared.map(|shared| format!("warning: {}, so they compete for its CPUs and disk", shared.join("; ")));
    let Detours { peers, clients } = setup.detours;
    let detoured =
        [(peers, "Raft traffic"), (clients, "the drivers' requests")].into_iter().filter(|(is_so, _)| *is_so).map(|(_, what)| what);
    let detour =
        (peers || clients).then(|| format!("warning: {} took a detour through the coordinator's proxies", detoured.format(" and ")));
    (!line.is_empty()).then_some(line).into_iter().chain(shared).chain(detour).collect()
}

/// `node1, node2 and node3 (zone-a, zone-b)`, or `8 nodes (…)`.
fn place(pods: &[&PodInfo]) -> String {
    let nodes = pods.iter().map(|pod| &pod.node).sorted().dedup().collect_vec();
    let nodes = if nodes.len() > NODES_MAX { counted(nodes.len() as u64, "node") } else { list(nodes.iter(), "and") };
    let zones = pods.iter().filter_map(|pod| pod.zone.as_ref()).sorted().dedup().collect_vec();
    if zones.is_empty() { nodes } else { format!("{nodes} ({})", zones.iter().join(", ")) }
}

fn nodes(pods: &[PodInfo]) -> Vec<String> {
    let by_node = pods.iter().into_group_map_by(|pod| &pod.node).into_iter().sorted_by_key(|(node, _)| *node);
    by_node.map(|(node, pods)| format!("{node}: {}", pods.iter().map(|pod| &pod.role).join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::RunResult;

    fn on_nodes(places: &[(&str, u8)], detours: Option<Detours>) -> Vec<String> {
        let pod = |&(role, node): &(&str, u8)| PodInfo {
            role: role.to_owned(),
            name: String::new(),
            node: format!("n{node}"),
            zone: Some(format!("z{}", node % 3)),
        };
        layout(&Facts::from(&RunResult { pods: places.iter().map(pod).collect(), detours, ..RunResult::default() }).setup())
    }

    #[test]
    fn the_layout_warns_only_of_what_distorts_a_measurement() {
        let apart = [("coordinator", 4), ("m1", 1), ("m2", 2), ("m3", 3), ("d1", 4), ("d2", 5), ("d3", 7), ("d4", 8)];
        assert_eq!(on_nodes(&apart, None), ["members on n1, n2 and n3 (z0, z1, z2); load on 4 nodes (z1, z2)"]);
        let crowded = on_nodes(&[("coordinator", 1), ("m1", 1), ("m2", 2), ("m3", 2)], Some(Detours { peers: true, clients: false }));
        assert!(crowded[1].contains("the coordinator and m1 share n1; m2 and m3 share n2"), "{crowded:?}");
        assert!(crowded[2].contains("Raft traffic took a detour"), "{crowded:?}");
        assert!(on_nodes(&[], None).is_empty());
    }

    #[test]
    fn the_clock_error_qualifies_outages_even_without_faults() {
        let driver = DriverResult {
            name: "d1".to_owned(),
            first_buyer: 0,
            buyers: 1,
            clock_offset_ms: Some(-30.0),
            clock_drift_ppm: None,
            clock_error_ms: Some(50.0),
            cpu_percent: None,
            lost: None,
        };
        assert_eq!(
            clocks(Facts::from(&RunResult { drivers: vec![driver], ..RunResult::default() })).unwrap(),
            "drivers were off by up to 30 ms, measured to ±50 ms; a read that is stale by less than 200 ms may go undetected, \
             and outages may be off by as much"
        );
    }
}
