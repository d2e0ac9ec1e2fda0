//! Connects a run to its sale: sets up the sale gate, counts the tickets as they are stored, and lets faults drop the buyers' responses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::settings::units::Share;
use ticketcd_client::gate::{GatedFault, SaleGate};
use ticketcd_client::record::losses::Lost;
use ticketcd_client::record::{Reader, RunState};
use ticketcd_history::event::Event;
use ticketcd_history::fault::{FaultAction, FaultEffect, FaultTarget, InstanceOperation, InstanceRole};
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_judge::shop::changes::ShopChanges;
use ticketcd_testbed::fault::{Healing, Injection, Instances, OnInstances, Pending, Plan};

use crate::scenario::{HOLD_MAX, Scenario};

/// Drivers cannot keep the last seats back for a fault, and thousands of their claims are in flight. A later fault would miss the sale.
const LATEST_WITH_DRIVERS: Share = Share::percent(98);

/// The gate of a scenario whose times are scaled by `time_factor`. `None` if nothing waits for the sale.
pub(super) fn gate(scenario: &Scenario, plan: &Plan, time_factor: f64) -> Option<Arc<SaleGate>> {
    if !scenario.follows_sale() {
        return None;
    }
    let load = &scenario.load;
    let cannot_hold = load.drivers.is_some_and(|drivers| drivers > 0) && load.strategy.layout() == StockLayout::Seated;
    let gated = |(fault, share): (u32, Share)| {
        let planned = &plan.faults[fault as usize];
        // The plan's times leave out the waits for the sale, so they count from the previous fault if that has one too.
        let previous = planned.follows.map(|follows| &plan.faults[follows.fault]);
        let counts_from = match previous {
            Some(previous) if previous.when.is_some() => previous.due,
            _ => Duration::ZERO,
        };
        let for_previous = planned.due.saturating_sub(counts_from);
        let share = if cannot_hold { share.min(LATEST_WITH_DRIVERS) } else { share };
        GatedFault { fault, share, follows: planned.follows.is_some(), hold_max: HOLD_MAX.0.mul_f64(time_factor) + for_previous }
    };
    let gate = SaleGate::new(plan.sale_points().map(gated), load.timeout.0, load.ends_sold_out);
    Some(Arc::new(if load.fans.is_some() {
        gate.without_holds()
    } else if load.exact_shares {
        gate.with_exact_shares()
    } else {
        gate
    }))
}

/// Reports each change of the purchase records to the sale gate.
pub(super) struct TicketCounter {
    changes: ShopChanges,
    gate: Arc<SaleGate>,
}

impl TicketCounter {
    pub(super) fn new(info: &RunInfo, gate: Arc<SaleGate>) -> Self {
        Self { changes: ShopChanges::new(info), gate }
    }
}

impl Reader for TicketCounter {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        let changes = self.changes.observe(event).map(|(revision, _, change)| (revision, change.tickets_sold()));
        // A batch changes many keys, and must count all at once.
        if let Some((revision, tickets)) = changes.reduce(|(_, sum), (revision, tickets)| (revision, sum.saturating_add(tickets))) {
            self.gate.store(revision, tickets);
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

/// The buyers of this process as the target of a fault, instead of a program's instances. Only `lose_responses` affects them.
#[derive(Debug)]
pub(super) struct Buyers(pub(super) Arc<RunState>);

impl Instances for Buyers {
    fn inject(&self, operation: InstanceOperation, _: OnInstances, random: u64) -> Pending<'_, Injection> {
        let state = Arc::clone(&self.0);
        Box::pin(async move {
            if operation != InstanceOperation::LoseResponses {
                return Injection::new(Vec::new(), Vec::new(), Vec::new(), Box::pin(async { Healing::default() }));
            }
            let before = state.losses().begin(random);
            let heal = async move {
                let Lost { reads, writes, responses } = state.losses().end(before);
                let mut effects = Vec::new();
                if responses > 0 {
                    effects.push(FaultEffect::ResponsesLost { responses });
                }
                if reads + writes > 0 {
                    effects.push(FaultEffect::RequestsLost { reads, writes });
                }
                Healing { actions: vec![FaultAction::LoseResponses { is_on: false }], effects }
            };
            Injection::new(Vec::new(), vec![FaultAction::LoseResponses { is_on: true }], Vec::new(), Box::pin(heal))
        })
    }

    fn target(&self, _: InstanceRole) -> FaultTarget {
        FaultTarget::Buyers
    }
}
