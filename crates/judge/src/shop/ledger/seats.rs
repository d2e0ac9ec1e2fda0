//! Compares the seats of an order in the three places that name them: its entry, the keys in the same revision, and its receipt.

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome};
use ticketcd_history::{Blob, OrderKey};
use ticketcd_model::records::Purchase;

use super::{Ledger, Occurrence, WRONG_SEATS};
use crate::core::check::SequencedRevision;
use crate::shop::anomaly;
use crate::shop::replay::{self, ShopChange};

/// Ticket types and seat numbers, sorted.
pub(super) type Seats = Vec<(Blob, u32)>;

/// A receipt can be recorded before or after its entry. Whichever comes first waits here for the other.
#[derive(Default)]
pub(super) struct SeatRecords {
    entries: FxHashMap<OrderKey, Seats>,
    receipts: FxHashMap<OrderKey, Seats>,
}

impl SeatRecords {
    /// The receipt of an order whose entry the log has not shown.
    pub(super) fn receipt(&self, order: OrderKey) -> Option<&Seats> {
        self.receipts.get(&order)
    }
}

impl Ledger {
    pub(super) fn compare_seats(&mut self, revision: &SequencedRevision<'_>, occurrence: &Occurrence<'_>) {
        let Some(records) = &mut self.seats else { return };
        let Occurrence { key, event: of_event, purchase, .. } = *occurrence;
        let listed = seats_of(purchase);
        // A cancellation deletes its seats' keys, so they have no owner.
        let expected = purchase.id.as_ref().filter(|_| purchase.cancels.is_none());
        let written = replay::changes(revision).iter().filter_map(|change| match change {
            ShopChange::Seat { event, kind, number, owner, .. } if event.as_bytes() == of_event && owner.as_ref() == expected => {
                Some((kind.clone(), *number))
            }
            _ => None,
        });
        let written: Seats = written.sorted_unstable().collect();
        let receipt = records.receipts.remove(&key);
        if receipt.is_none() && expected.is_some() {
            records.entries.insert(key, listed.clone());
        }
        let verb = if expected.is_some() { "gives it" } else { "frees" };
        let miscounted = purchase.tickets.iter().find(|line| line.seats.len() as u64 != line.quantity.unsigned_abs());
        let mismatch = match miscounted {
            Some(line) => Some(format!("it is for {} {}", line.quantity.unsigned_abs(), line.kind)),
            // If a seat had two owners, the first cancellation has deleted its key already.
            None if written != listed && (expected.is_some() || !written.iter().all(|seat| listed.contains(seat))) => {
                Some(format!("that revision {verb} {}", in_words(&written)))
            }
            None => receipt.filter(|receipt| *receipt != listed).map(|receipt| format!("its receipt lists {}", in_words(&receipt))),
        };
        if let Some(mismatch) = mismatch {
            let explanation = format!("its entry of revision {} lists {}, but {mismatch}", revision.revision, in_words(&listed));
            self.report(&WRONG_SEATS, occurrence, Some(revision.revision), explanation);
        }
    }

    pub(super) fn compare_receipt(&mut self, closed: &OrderClosed) {
        let Some(records) = self.seats.as_mut().filter(|_| !self.cancellations.contains_key(&closed.order)) else { return };
        let entry = records.entries.remove(&closed.order);
        let OrderOutcome::Sold { revision } = closed.outcome else { return };
        let receipt: Seats = closed.seats.iter().cloned().sorted_unstable().collect();
        match entry {
            None => drop(records.receipts.insert(closed.order, receipt)),
            Some(listed) if listed != receipt && !self.locations.contains_key(&(closed.order, &WRONG_SEATS)) => {
                let id = self.ids.id(closed.order);
                let sentence = format!("Order {id}: its entry lists {}, but its receipt lists {}.", in_words(&listed), in_words(&receipt));
                self.anomalies.add(&WRONG_SEATS, closed.done, anomaly(Some(revision), &[], vec![id], vec![sentence]));
            }
            Some(_) => {}
        }
    }
}

pub(super) fn seats_of(purchase: &Purchase) -> Seats {
    let listed = purchase.tickets.iter().flat_map(|line| line.seats.iter().map(|seat| (Blob::from(line.kind.as_str()), *seat)));
    listed.sorted_unstable().collect()
}

pub(super) fn in_words(seats: &Seats) -> String {
    if seats.is_empty() {
        "no seat".to_owned()
    } else {
        seats.iter().map(|(kind, seat)| format!("{} seat {seat}", kind.to_text())).join(" and ")
    }
}
