//! Decides whether a run has the probe that measures outages, and starts and stops it.

use std::time::Duration;

use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::types::Objective;
use ticketcd_client::etcd::outage_probe::{OutageProber, ProbeWrite};
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::names::FaultKind;
use ticketcd_load::table::Workload;
use ticketcd_testbed::fault::PlannedFault;
use ticketcd_testbed::protocol::trigger::TriggerEvent;
use ticketcd_testbed::testbed::Route;

use super::context::{RunContext, failed};
use super::plan::{Draft, OutageProbePart};
use crate::scenario::RunKind;

/// How long after the load an outage is still followed. That is enough for an election.
const FOLLOW_TIME: Duration = Duration::from_secs(3);

/// A gateway may keep each connection with one member, so a single connection could miss the majority.
const GATEWAY_CONNECTIONS: u16 = 3;

/// The operations of the workloads that write nothing.
const READS: [&str; 10] = ["keep_alive", "range", "get", "list", "watch", "search", "orders", "revenue", "past_revenue", "seat_map"];

pub(super) fn is_needed(draft: &Draft) -> bool {
    let scenario = draft.scenario();
    // A program's outages are its own. A canary provokes a known bug with exact timing, and measures nothing.
    if matches!(draft.options().kind, RunKind::Program { .. }) || scenario.canary.is_some() {
        return false;
    }
    let is_about_outages = |objective: &Objective| matches!(objective.metric.parse(), Ok(Metric::Outage(_) | Metric::LeaderOutage));
    if scenario.objectives.iter().any(is_about_outages) {
        return true;
    }
    let faults = &draft.faults().faults;
    // The buttons of the live page inject faults too.
    let may_have_faults = !faults.is_empty() || draft.options().page.is_some();
    may_have_faults && !faults.iter().any(may_be_triggered_by_probe)
}

/// Whether a fault waits for a Raft message, a disk write or a crash point. It is meant to catch a write of the load there.
fn may_be_triggered_by_probe(fault: &PlannedFault) -> bool {
    let waits_for_raft = fault.when.as_ref().is_some_and(|when| when.needs_disk() || matches!(when.event, TriggerEvent::Send(_)));
    waits_for_raft || fault.inject.kind() == FaultKind::CrashPoints
}

/// The probe runs on the control plane, so that it does not wait behind the load. It bypasses the proxies of the client links, so a fault
/// of those links neither stops it nor counts its traffic.
pub(super) async fn start(plan: OutageProbePart<'_>, context: &RunContext<'_>) -> Result<OutageProber, InvalidReason> {
    let connections = if context.testbed.capabilities().gateway.is_some() { GATEWAY_CONNECTIONS } else { 1 };
    let starting = async {
        let clients = context.testbed.clients(Route::Harness, connections).await.map_err(failed(RunStep::Connect))?;
        Ok(OutageProber::start(clients, &plan.keys.meta("outage-probe"), write(plan), &context.sink))
    };
    context.control.host(starting).await
}

fn write(plan: OutageProbePart<'_>) -> Option<ProbeWrite> {
    let weights = plan.load.workload_settings().weights();
    let only_reads = !weights.is_empty() && weights.iter().all(|(operation, weight)| *weight == 0 || READS.contains(operation));
    // The probe's own syncs would pass for the effect of a disk fault that the load never met.
    if only_reads && plan.faults.shapes_disks() {
        return None;
    }
    // Any other run stops its load when the quota is reached.
    let raises_alarms = matches!(&plan.load.workload, Workload::Auth(auth) if auth.raises_alarms);
    Some(if plan.faults.recovers_nospace() || raises_alarms { ProbeWrite::Put } else { ProbeWrite::Delete })
}

/// Call this before the drain, because the audit needs a cluster at rest.
pub(super) async fn stop(prober: OutageProber, context: &RunContext<'_>) {
    let patience = if context.stop.is_cancelled() { Duration::ZERO } else { context.sink.stretched(FOLLOW_TIME) };
    prober.stop(patience).await;
}
