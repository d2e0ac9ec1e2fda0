//! The scenario file and the emergency stop of a sampled run.

use super::cluster::Cluster;
use super::plan::{Fault, FaultKind, Run, Workload};
use crate::support::Until;

const FAULT_SECONDS: u64 = 2;

/// The values for `--set` that end the load.
pub fn end_of_load(fault: Option<Fault>) -> Vec<String> {
    let seconds = fault.map_or(3, |fault| fault.at_seconds + FAULT_SECONDS + 1);
    let because = "a plan times its signal and its freeze by the clock, and its fault may be skipped";
    Until::Elapsed { time: &format!("{seconds}s"), because }.settings()
}

pub fn text(run: Run, fault: Option<Fault>, cluster: &Cluster) -> String {
    let mut lines = vec!["name = 'guest'".to_owned(), "load.warm_up = '0s'".to_owned()];
    lines.extend(settings(run.workload).iter().map(|&setting| setting.to_owned()));
    if let Workload::Shop { strategy } = run.workload {
        lines.push(format!("load.strategy = '{strategy}'"));
    }
    if run.has_drivers {
        lines.push("load.drivers = 2".to_owned());
    }
    if let Some(Fault { kind, target, at_seconds, .. }) = fault {
        let inject = match kind {
            FaultKind::Pause => format!("inject.pause = {{ target = '{target}', for = '{FAULT_SECONDS}s' }}"),
            FaultKind::Kill => format!("inject.kill = {{ target = '{target}', restart_after = '{FAULT_SECONDS}s' }}"),
        };
        lines.push(format!("fault = [{{ at = '{at_seconds}s', {inject} }}]"));
        for verb in ["pause", "resume", "kill", "start"] {
            lines.push(format!("cluster.external.hooks.{verb} = '{}'", cluster.hook(verb)));
        }
    }
    lines.join("\n")
}

fn settings(workload: Workload) -> &'static [&'static str] {
    match workload {
        Workload::SmallValues => &["load.clients = 32", "load.workload.kv = { put = 4, range = 1, val_size = 1000, key_space_size = 500 }"],
        Workload::LargeValues => &["load.clients = 64", "load.workload.kv = { val_size = 100000, key_space_size = 10 }"],
        Workload::PacedLargeValues => {
            &["load.clients = 128", "load.arrivals.constant.rate = 40", "load.workload.kv = { val_size = 100000, key_space_size = 10 }"]
        }
        Workload::LongKeys => &[
            "load.clients = 8",
            "load.workload.kv = { put = 0, txn = 1, txn_ops = 20, key_size = 800, key_space_size = 1000000, sequential_keys = true }",
        ],
        Workload::Leases => &["load.clients = 16", "load.workload.kv = { put = 4, keep_alive = 1, leases = 100, put_ttl = '1h' }"],
        Workload::Shop { .. } => &["load.clients = 16", "dataset = { users = 300, events = 20 }"],
        Workload::Api => &["load.clients = 8", "load.workload.api = {}"],
        Workload::Kubernetes => &["load.clients = 16", "load.workload.kubernetes = { objects = 100, object_size = 4000 }"],
        Workload::Coordination => &["load.clients = 8", "load.workload.coordination = {}"],
    }
}

/// A condition for `--abort-if` that every cluster meets.
pub fn abort_condition(workload: Workload) -> String {
    let operation = match workload {
        Workload::SmallValues | Workload::LargeValues | Workload::PacedLargeValues | Workload::Leases | Workload::Api => "put",
        Workload::LongKeys => "txn",
        Workload::Shop { .. } => "purchase",
        Workload::Kubernetes => "update",
        Workload::Coordination => "lock",
    };
    format!("{operation}.response.p50>0.001ms")
}
