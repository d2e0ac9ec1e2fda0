//! What ties a run to its sale: counting the tickets as they are stored, and losing the buyers' responses.

use std::io;
use std::sync::Arc;

use ticketcd_base::settings::units::Share;
use ticketcd_client::record::losses::Lost;
use ticketcd_client::record::sale::SaleProgress;
use ticketcd_client::record::{Reader, Sink};
use ticketcd_history::event::Event;
use ticketcd_history::fault::{FaultAction, FaultEffect, FaultTarget, InstanceOperation, InstanceRole};
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_judge::shop::changes::{ShopChange, ShopChanges};
use ticketcd_model::records::Purchase;
use ticketcd_testbed::fault::{Healing, Injection, Instances, OnInstances, Pending};

/// Drivers cannot keep the last seats back for a fault, and thousands of their claims are in flight. A later fault would miss the sale.
const LATEST_WITH_DRIVERS: Share = Share::percent(98);

/// Follows the sale for the faults that wait for these shares of it.
pub(super) fn progress(points: impl Iterator<Item = (u32, Share)>, info: &RunInfo) -> SaleProgress {
    let cannot_hold = !info.drivers.is_empty() && info.layout == StockLayout::Seated;
    SaleProgress::new(points.map(|(fault, share)| (fault, if cannot_hold { share.min(LATEST_WITH_DRIVERS) } else { share })))
}

/// Reports each change of the purchase records to the sale's progress.
pub(super) struct TicketCounter {
    changes: ShopChanges,
    progress: Arc<SaleProgress>,
}

impl TicketCounter {
    pub(super) fn new(info: &RunInfo, progress: Arc<SaleProgress>) -> Self {
        Self { changes: ShopChanges::new(info), progress }
    }
}

impl Reader for TicketCounter {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        let tickets = |purchases: &[Purchase]| {
            purchases.iter().flat_map(|purchase| &purchase.tickets).map(|line| line.quantity).fold(0, i64::saturating_add)
        };
        let changes = self.changes.observe(event).map(|(revision, _, change)| match change {
            ShopChange::Purchases { added, removed, .. } => (revision, tickets(&added).saturating_sub(tickets(&removed))),
            _ => (revision, 0),
        });
        // A batch changes many keys, and must count all at once.
        if let Some((revision, tickets)) = changes.reduce(|(_, sum), (revision, tickets)| (revision, sum.saturating_add(tickets))) {
            self.progress.store(revision, tickets);
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

/// The buyers of this process, in the place of a program's instances. Only `lose_responses` has an effect on them.
#[derive(Debug)]
pub(super) struct Buyers(pub(super) Sink);

impl Instances for Buyers {
    fn inject(&self, operation: InstanceOperation, _: OnInstances, random: u64) -> Pending<'_, Injection> {
        let sink = self.0.clone();
        Box::pin(async move {
            if operation != InstanceOperation::LoseResponses {
                return Injection::new(Vec::new(), Vec::new(), Vec::new(), Box::pin(async { Healing::default() }));
            }
            let before = sink.losses().begin(random);
            let heal = async move {
                let Lost { reads, writes, responses } = sink.losses().end(before);
                let effects = [
                    (responses > 0).then_some(FaultEffect::ResponsesLost { responses }),
                    (reads + writes > 0).then_some(FaultEffect::RequestsLost { reads, writes }),
                ];
                Healing { actions: vec![FaultAction::LoseResponses { is_on: false }], effects: effects.into_iter().flatten().collect() }
            };
            Injection::new(Vec::new(), vec![FaultAction::LoseResponses { is_on: true }], Vec::new(), Box::pin(heal))
        })
    }

    fn target(&self, _: InstanceRole) -> FaultTarget {
        FaultTarget::Buyers
    }
}
