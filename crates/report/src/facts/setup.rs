//! What was run, on what, and where.

use ticketcd_base::settings::metric::Timed;
use ticketcd_history::impact::Impact;
use ticketcd_history::left_out::LeftOutMember;
use ticketcd_history::names::StrategyName;
use ticketcd_history::run_info::{Detours, EtcdInfo, HostInfo, PodInfo, RoundTrips};
use ticketcd_history::sources::Author;

use super::Facts;
use crate::deciding::result::MemberResult;
use crate::measuring::drivers::{DriverResult, Interruption};

pub(crate) struct Setup<'run> {
    pub(crate) scenario: &'run str,
    pub(crate) scenario_sha256: &'run str,
    pub(crate) kind: LoadKind,
    pub(crate) strategy: &'run StrategyName,
    pub(crate) etcd: &'run EtcdInfo,
    pub(crate) etcd_version: &'run str,
    pub(crate) members: &'run [MemberResult],
    pub(crate) peer_round_trip: Option<RoundTrips>,
    pub(crate) time_scale: Option<f64>,
    pub(crate) seed: u64,
    /// By UTC.
    pub(crate) started_at: String,
    pub(crate) tool_version: &'run str,
    pub(crate) host: &'run HostInfo,
    pub(crate) drivers: &'run [DriverResult],
    pub(crate) pods: &'run [PodInfo],
    pub(crate) detours: Detours,
    /// Whether the run directory is enough to repeat the run. The command of a user's program is not recorded.
    pub(crate) is_repeatable: bool,
}

/// What made the load.
#[derive(Clone, Copy)]
pub(crate) enum LoadKind {
    Program,
    WebShop,
    Strategy,
    Workload,
}

/// How far the drivers' clocks were from the coordinator's.
pub(crate) struct Clocks {
    pub(crate) offset_ms: f64,
    pub(crate) error_ms: f64,
    /// By how much the time between two events may be off.
    pub(crate) uncertainty_ms: f64,
    pub(crate) affects_watch_latency: bool,
}

impl<'run> Facts<'run> {
    pub(crate) fn setup(self) -> Setup<'run> {
        let result = self.result;
        let kind = match result.sources().author {
            Author::Program => LoadKind::Program,
            Author::WebShop => LoadKind::WebShop,
            // A sale that was stopped before its first order still has its tickets.
            _ if result.is_sale() || result.tickets.is_some() => LoadKind::Strategy,
            _ => LoadKind::Workload,
        };
        Setup {
            scenario: &result.scenario,
            scenario_sha256: &result.scenario_sha256,
            kind,
            strategy: &result.strategy,
            etcd: &result.etcd,
            etcd_version: &result.etcd_version,
            members: &result.members,
            peer_round_trip: result.peer_round_trip,
            time_scale: result.time_scale,
            seed: result.seed,
            started_at: result.started_at(),
            tool_version: &result.tool_version,
            host: &result.host,
            drivers: &result.drivers,
            pods: &result.pods,
            detours: result.detours.unwrap_or_default(),
            is_repeatable: result.sources().has_planned_requests,
        }
    }

    /// Whether buyers placed orders in the measurement window.
    pub(crate) fn is_sale(self) -> bool {
        self.result.is_sale()
    }

    /// What the run did to an existing cluster, and the members that it did not use.
    pub(crate) fn impact(self) -> Option<(&'run Impact, &'run [LeftOutMember])> {
        Some((self.result.impact.as_ref()?, &self.result.left_out_members))
    }

    /// None unless the load had drivers with clocks of their own.
    pub(crate) fn clocks(self) -> Option<Clocks> {
        let drivers = &self.result.drivers;
        let error_ms = drivers.iter().filter_map(|driver| driver.clock_error_ms).reduce(f64::max)?;
        Some(Clocks {
            offset_ms: drivers.iter().filter_map(|driver| driver.clock_offset_ms).map(f64::abs).reduce(f64::max)?,
            error_ms,
            // Each of two calls is widened by up to the whole interval.
            uncertainty_ms: 4.0 * error_ms,
            affects_watch_latency: self.result.latency.iter().any(|line| matches!(line.operation, Timed::Delivery(_))),
        })
    }

    /// The processes of ticketcd that were frozen or lost, each with its node on Kubernetes.
    pub(crate) fn interruptions(self) -> Vec<(&'run Interruption, Option<&'run String>)> {
        self.result.load.interruptions.iter().map(|interruption| (interruption, self.result.node_of(&interruption.process))).collect()
    }
}
