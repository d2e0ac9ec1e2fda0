//! The states in which etcd can lose data, and which of them a sale went through: it sold tickets before the state, and again afterwards.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;
use ticketcd_history::call::{CallId, CallOutcome, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::{DiskChange, FaultAction, ProcessOperation};
use ticketcd_history::maintenance::MaintenanceRequest;
use ticketcd_history::metrics::MetricsSample;
use ticketcd_history::names::FaultKind;
use ticketcd_history::protocol::{Message, MessageBody, ProtocolEvent, Step};
use ticketcd_history::request::Request;
use ticketcd_history::{MemberIndex, Nanos, Revision};

use crate::measuring::coverage_points::CoveragePoint::{self, *};
use crate::measuring::windows::SECOND;

/// All of them.
pub(crate) const SALE_STATES: [CoveragePoint; 6] =
    [CompactionInSale, DefragmentationInSale, SnapshotFromBusyLeader, LeaderPaused, FullRestart, PowerLoss];

/// A leader counts as busy if a purchase is in flight, or was confirmed within etcd's default batch interval. Its database then has writes
/// that are not committed yet.
const BUSY_WITHIN: Nanos = SECOND / 10;

#[derive(Default)]
pub(crate) struct SaleStates {
    members: usize,
    /// When the latest purchase was confirmed.
    last_sale: Option<Nanos>,
    /// The calls and the faults that prove a state if they succeed.
    calls: FxHashMap<CallId, CoveragePoint>,
    faults: BTreeMap<u32, Vec<CoveragePoint>>,
    /// The faults that pause a member for only a few milliseconds at a time.
    slow_cpus: BTreeSet<u32>,
    /// The compacted revision that each member has reported since the first sale. It shows the compactions that no client requested.
    compacted: BTreeMap<MemberIndex, Revision>,
    /// The states that the cluster has been in since the first sale, and those that a later sale has followed.
    entered: BTreeSet<CoveragePoint>,
    survived: BTreeSet<CoveragePoint>,
}

impl SaleStates {
    pub(crate) fn new(members: usize) -> Self {
        Self { members, ..Self::default() }
    }

    /// A purchase was confirmed.
    pub(crate) fn sold(&mut self, at: Nanos) {
        self.last_sale = self.last_sale.max(Some(at));
        self.survived.append(&mut self.entered);
    }

    pub(crate) fn observe(&mut self, event: &Event, has_purchase_in_flight: impl FnOnce() -> bool) {
        if let Event::Fault(FaultEvent { fault, stage: FaultStage::Planned { kind: FaultKind::SlowCpu, .. }, .. }) = event {
            self.slow_cpus.insert(*fault);
        }
        let Some(last_sale) = self.last_sale else { return };
        match event {
            Event::Invoke(invoke) => match invoke.request {
                Request::Compact(_) => drop(self.calls.insert(invoke.id, CompactionInSale)),
                Request::Maintenance(MaintenanceRequest::Defragment) => drop(self.calls.insert(invoke.id, DefragmentationInSale)),
                _ => {}
            },
            Event::Return(Return { id, outcome, .. }) => {
                self.entered.extend(self.calls.remove(id).filter(|_| matches!(outcome, CallOutcome::Ok(_))));
            }
            Event::Metrics(MetricsSample { member, metrics: Some(metrics), .. }) => {
                let known = self.compacted.entry(*member).or_insert(metrics.compact_revision);
                self.entered.extend((metrics.compact_revision > *known).then_some(CompactionInSale));
                *known = metrics.compact_revision.max(*known);
            }
            Event::Protocol(ProtocolEvent {
                at,
                step: Step::Sent(Message { body: MessageBody::Snapshot { .. }, dropped: false, .. }),
                ..
            }) => {
                let is_busy = at.saturating_sub(last_sale) <= BUSY_WITHIN || has_purchase_in_flight();
                self.entered.extend(is_busy.then_some(SnapshotFromBusyLeader));
            }
            Event::Fault(FaultEvent { fault, stage: FaultStage::Injected { actions, leader, .. }, .. }) => {
                let hit = |operations: &'static [ProcessOperation]| {
                    actions.iter().filter_map(|action| match action {
                        FaultAction::Process(action) if action.result.is_ok() && operations.contains(&action.operation) => {
                            Some(action.member)
                        }
                        _ => None,
                    })
                };
                let stops_leader = hit(&[ProcessOperation::Pause]).any(|member| leader.is_some_and(|leader| leader.member == member));
                let states = [
                    (LeaderPaused, stops_leader && !self.slow_cpus.contains(fault)),
                    (FullRestart, hit(&[ProcessOperation::Kill, ProcessOperation::Terminate]).count() >= self.members),
                    (PowerLoss, actions.iter().any(|action| matches!(action, FaultAction::Disk { change: DiskChange::PoweredOff, .. }))),
                ];
                self.faults.insert(*fault, states.into_iter().filter_map(|(state, is_entered)| is_entered.then_some(state)).collect());
            }
            Event::Fault(FaultEvent { fault, stage: FaultStage::Assessed(assessment), .. }) => {
                self.entered.extend(self.faults.remove(fault).filter(|_| assessment.had_effect).unwrap_or_default());
            }
            _ => {}
        }
    }

    /// A snapshot counts only if a member's log shows that one `was_installed`.
    pub(crate) fn into_reached(self, was_installed: bool) -> impl Iterator<Item = CoveragePoint> {
        self.survived.into_iter().filter(move |state| *state != SnapshotFromBusyLeader || was_installed)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::metrics::MemberMetrics;

    use super::*;

    #[test]
    fn a_compaction_that_nobody_requested_counts_if_it_falls_between_two_sales() {
        let reached = |revisions: [Revision; 2]| {
            let mut states = SaleStates::new(1);
            states.sold(1);
            for compact_revision in revisions {
                let metrics = Some(Box::new(MemberMetrics { compact_revision, ..MemberMetrics::default() }));
                states.observe(&Event::Metrics(MetricsSample { member: MemberIndex(0), incarnation: 1, at: 2, metrics }), || false);
            }
            states.sold(3);
            states.into_reached(false).collect::<Vec<_>>()
        };
        assert_eq!((reached([7, 7]), reached([7, 9])), (vec![], vec![CompactionInSale]));
    }
}
