//! Why the load was as fast as it was, and why its timings may mislead. Unlike the other facts, these are inferred.

use super::Facts;
use crate::measuring::bottleneck::{LimitKind, LimitResult, disturbance};
use crate::measuring::drift::DriftResult;
use crate::measuring::settling::SteadyState;

pub(crate) struct Diagnosis<'run> {
    /// None if there is no evidence for one.
    pub(crate) bottleneck: Option<&'run str>,
    /// Whether the bottleneck only says what `disturbance` says.
    pub(crate) is_bottleneck_the_disturbance: bool,
    /// Other resources that were near their limit.
    pub(crate) near_limit: &'run [String],
    /// Why the rate had not settled, if it had not.
    pub(crate) unsettled: Option<&'static str>,
    pub(crate) disturbance: Option<Disturbance>,
    /// The warning that the latencies understate stalls, if something may have caused one.
    pub(crate) stall_caveat: Option<&'static str>,
    pub(crate) drift: Option<&'run DriftResult>,
}

/// The share of the CPU time that neither ticketcd nor etcd had, if it was large enough to slow the run down.
#[derive(Clone, Copy)]
pub(crate) struct Disturbance {
    pub(crate) share: f64,
    pub(crate) includes_users_program: bool,
}

impl<'run> Facts<'run> {
    pub(crate) fn diagnosis(self) -> Diagnosis<'run> {
        let result = self.result;
        let includes_users_program = !result.sources().has_planned_requests;
        let disturbance = disturbance(&result.resources, result.members.len()).map(|share| Disturbance { share, includes_users_program });
        let has_stalls = !self.is_staged() && (result.has_faults() || !self.incidents().is_empty());
        // A capacity search reports the bottleneck at the rate that failed. A bottleneck for the whole load would mix all its rates.
        // In a staged sale, ticketcd itself sets the pace.
        let limit = (result.capacity.is_none() && !self.is_staged()).then_some(&result.limited_by);
        Diagnosis {
            bottleneck: limit.and_then(LimitResult::shown),
            is_bottleneck_the_disturbance: disturbance.is_some() && result.limited_by.by == LimitKind::OtherPrograms,
            near_limit: limit.map_or(&[], |limit| &limit.also),
            unsettled: result.load.steady_state.and_then(SteadyState::obstacle),
            disturbance,
            stall_caveat: if has_stalls { result.load.stall_caveat() } else { None },
            drift: result.drift.as_ref(),
        }
    }
}
