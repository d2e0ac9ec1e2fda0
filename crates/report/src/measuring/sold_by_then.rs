//! How many tickets were sold when a fault began.
//!
//! The count that a run records with a fault is what its buyers and collectors had heard of. On a saturated machine, responses time out and
//! collectors fall seconds behind, so it can lack hundreds of tickets. But any response shows a revision, and the finished log shows what
//! had been sold by that revision.

use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Nanos, Revision};
use ticketcd_judge::shop::changes::{ShopChange, ShopChanges};

use crate::measuring::windows::FaultHistory;

pub(crate) struct SoldByThen<'run> {
    changes: ShopChanges,
    faults: Vec<BegunFault<'run>>,
    sales: Vec<Sale>,
}

/// A change of the purchase records.
struct Sale {
    revision: Revision,
    /// When the first collector delivered it.
    delivered: Nanos,
    /// Negative for a cancellation.
    tickets: i64,
}

impl Sale {
    fn of((revision, delivered, change): (Revision, Nanos, ShopChange)) -> Option<Self> {
        Some(Self { revision, delivered, tickets: change.tickets_sold() }).filter(|sale| sale.tickets != 0)
    }
}

/// A fault that waited for the sale.
struct BegunFault<'run> {
    history: &'run mut FaultHistory,
    began: Nanos,
    /// The latest revision that a response had shown by then.
    revision: Revision,
}

impl<'run> SoldByThen<'run> {
    /// `None` if no fault began at a share of the sale.
    pub(crate) fn new(info: &RunInfo, faults: &'run mut [FaultHistory]) -> Option<Self> {
        let waiting = faults.iter_mut().filter(|history| history.described.tickets_sold.is_some());
        let faults: Vec<_> = waiting.filter_map(|history| Some(BegunFault { began: history.from?, history, revision: 0 })).collect();
        (!faults.is_empty()).then(|| Self { changes: ShopChanges::new(info), faults, sales: Vec::new() })
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        if let Event::Return(Return { outcome: CallOutcome::Ok(response), done, .. }) = event {
            for fault in self.faults.iter_mut().filter(|fault| *done <= fault.began) {
                fault.revision = fault.revision.max(response.revision);
            }
        }
        self.sales.extend(self.changes.observe(event).filter_map(Sale::of));
    }

    /// The recorded count was taken a little later, when the fault was in place. It stays if it is the higher one.
    pub(crate) fn finish(mut self) {
        self.sales.extend(self.changes.finish().filter_map(Sale::of));
        for fault in self.faults {
            let before = self.sales.iter().filter(|sale| sale.revision <= fault.revision || sale.delivered <= fault.began);
            let sold = before.map(|sale| sale.tickets).fold(0, i64::saturating_add);
            fault.history.raise_tickets_sold(sold.max(0).unsigned_abs());
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::event::{FaultEvent, FaultStage};
    use ticketcd_history::fault::FaultEffect;
    use ticketcd_synth::testing::{RequestOutcome, Shape, Simulation};

    use super::*;
    use crate::measuring::windows::{FaultResult, Timeline};

    /// Five tickets are sold when the fault begins, three of them without a response. The collectors deliver nothing until much later.
    fn fault_that_recorded(sold: u64) -> FaultResult {
        let mut shop = Simulation::new(&Shape { stock: 20, ..Shape::default() });
        let returned = shop.buy(1, "u1", "e1", &[("pink", 4)], RequestOutcome::Responded);
        shop.cancel(returned, RequestOutcome::Responded);
        shop.buy(2, "u2", "e1", &[("pink", 3)], RequestOutcome::UnknownApplied);
        shop.buy(3, "u3", "e1", &[("pink", 2)], RequestOutcome::Responded);
        let fault = shop.inject("pause", MemberIndex(1));
        shop.buy(4, "u4", "e1", &[("pink", 1)], RequestOutcome::Responded);
        shop.heal(fault, MemberIndex(1));
        let mut record = shop.finish();
        for event in &mut record.events {
            if let Event::WatchBatch(batch) = event {
                batch.at += 60_000_000_000;
            }
        }
        let stage = FaultStage::Effect(FaultEffect::SaleReached { sold, stock: 20, held: 0 });
        record.events.push(Event::Fault(FaultEvent { at: 0, fault, stage }));

        let mut timeline = Timeline::default();
        record.events.iter().for_each(|event| timeline.observe(event));
        let mut recount = SoldByThen::new(&record.info, &mut timeline.faults).unwrap();
        record.events.iter().for_each(|event| recount.observe(event));
        recount.finish();
        timeline.faults.remove(0).described
    }

    #[test]
    fn tickets_that_nobody_had_heard_of_are_counted_in_every_place() {
        let fault = fault_that_recorded(2);
        let sentence = "it began with 5 of 20 tickets sold".to_owned();
        assert_eq!((fault.tickets_sold, fault.sale_point.as_ref()), (Some(5), Some(&sentence)));
        assert!(fault.effects.contains(&sentence) && fault.events.iter().any(|event| event.text == sentence), "{fault:?}");
    }

    #[test]
    fn a_ticket_that_was_sold_while_the_fault_was_put_in_place_stays_counted() {
        assert_eq!(fault_that_recorded(6).tickets_sold, Some(6));
    }
}
