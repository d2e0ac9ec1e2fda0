//! Where the load and the members ran, where that is more than one process on one machine: drivers and pods.

use itertools::Itertools as _;
use ticketcd_history::run_info::PodInfo;

use crate::deciding::result::RunResult;
use crate::measuring::drivers::DriverResult;
use crate::numbers::{counted, milliseconds, percent};

/// More drivers than this are not listed one by one; `result.json` has them.
const LISTED_MAX: usize = 8;

/// Labels, and the parts of what stands behind each.
pub(crate) fn lines(result: &RunResult) -> [(&'static str, Vec<String>); 2] {
    [("Drivers", drivers(&result.drivers)), ("Nodes", nodes(&result.pods))]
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

/// How far the drivers' clocks limit what the checks can detect.
pub(crate) fn clocks(drivers: &[DriverResult]) -> Option<String> {
    let offset = drivers.iter().filter_map(|driver| driver.clock_offset_ms).map(f64::abs).reduce(f64::max)?;
    let error = drivers.iter().filter_map(|driver| driver.clock_error_ms).reduce(f64::max)?;
    // Each of two calls is widened by up to the whole interval.
    let [offset, error, unseen] = [offset, error, 4.0 * error].map(milliseconds);
    Some(format!("drivers were off by up to {offset}, measured to ±{error}; a read that is stale by less than {unseen} may go undetected"))
}

fn nodes(pods: &[PodInfo]) -> Vec<String> {
    let by_node = pods.iter().into_group_map_by(|pod| &pod.node).into_iter().sorted_by_key(|(node, _)| *node);
    by_node.map(|(node, pods)| format!("{node}: {}", pods.iter().map(|pod| &pod.role).join(", "))).collect()
}
