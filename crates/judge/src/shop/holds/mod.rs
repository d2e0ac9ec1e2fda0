//! Holds: every reservation ends exactly once. It is
//!
//! * confirmed: one revision deletes the record and the key with its lease, and writes the purchase; the key existed before it;
//! * given up: one revision deletes both and writes no purchase; the key existed before it;
//! * or released: the record is deleted after the key.
//!
//! Source: the shop's own rule for reservations. `leases` verifies that the lease of a reservation lives long enough, and
//! `conservation` that released tickets can be bought again.
//!
//! What is not judged: revisions after a gap in the log; remaining reservations if the record was truncated, the run was
//! interrupted, or the expiry sweeper failed; late expiries.

mod hold;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use self::hold::{Ending, Hold, HoldChanges};
use super::{anomaly, event_by_id, gaps};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::phrase::Phrase;
use crate::core::verdict::{Anomaly, Finding};
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, Revision, seconds};
use ticketcd_model::Keyspace;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Holds.as_str(),
    promise: "Every reservation ends exactly once: it is confirmed, cancelled, or released after its lease expires.",
    source: "the shop's own rule, and etcd's guarantee that a lease lives for the time it was granted",
    kinds: &[&EARLY_RELEASE, &DOUBLE_RELEASE, &CONFIRMED_AFTER_EXPIRY, &UNRELEASED_PURCHASE, &LEAKED_HOLD],
    online: true,
    ..super::SHOP_CHECK
};

pub static EARLY_RELEASE: AnomalyKind = AnomalyKind::new("early_release", "A reservation was released while its lease was still alive.")
    .with_details("Release a reservation in a transaction that checks that its lease's key is gone.");
pub static DOUBLE_RELEASE: AnomalyKind = AnomalyKind::new("double_release", "A reservation's tickets were returned to the stock twice.")
    .with_details("Return the tickets in the transaction that deletes the reservation, and compare that it still exists.");
pub static CONFIRMED_AFTER_EXPIRY: AnomalyKind =
    AnomalyKind::new("confirmed_after_expiry", "A reservation became a purchase after its lease had expired.")
        .with_details("Confirm a reservation in a transaction that checks that its lease's key still exists.");
pub static UNRELEASED_PURCHASE: AnomalyKind =
    AnomalyKind::new("unreleased_purchase", "A reservation became a purchase, but the reservation record was not deleted.")
        .with_details("Delete the reservation in the transaction that records the purchase.");
pub static LEAKED_HOLD: AnomalyKind = AnomalyKind::new("leaked_hold", "A reservation expired and was never released.")
    .with_details("Sweep for reservations whose lease has expired, and return their tickets.");

#[derive(Default)]
pub struct Holds {
    keys: Keyspace,
    /// By the order's id.
    holds: FxHashMap<Blob, Hold>,
    anomalies: Anomalies,
    reserved: u64,
    confirmed: u64,
    given_up: u64,
    released: u64,
    malformed: u64,
    /// Whether the last call of the expiry sweeper failed.
    release_failed: bool,
    /// Whether the run ended early.
    was_stopped: bool,
    now: Nanos,
}

impl Holds {
    pub fn new(info: &RunInfo) -> Self {
        Self { keys: Keyspace::new(info.prefix.as_str()), ..Self::default() }
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        self.now = self.now.max(revision.at);
        if revision.after_hole {
            return;
        }
        let takes_stock = replay::changes(revision).iter().any(takes_stock);
        for (order, changes) in self.changes(revision) {
            let hold = self.holds.entry(order.clone()).or_default();
            if let Some((kind, explanation)) = hold.apply(revision.revision, &changes, takes_stock) {
                self.anomalies.add(kind, revision.at, describe(&self.keys, &order, hold, revision.revision, revision.at, &explanation));
            }
            match (changes.record, hold.ending) {
                (Some(true), _) => self.reserved += 1,
                (Some(false), Some(Ending::Confirmed)) => self.confirmed += 1,
                (Some(false), Some(Ending::GivenUp)) => self.given_up += 1,
                (Some(false), Some(Ending::Released)) => self.released += 1,
                _ => {}
            }
        }
    }

    /// The changes of a revision to each order with a current or past reservation. Notes their events and users.
    fn changes(&mut self, revision: &SequencedRevision<'_>) -> BTreeMap<Blob, HoldChanges> {
        let mut changes: BTreeMap<Blob, HoldChanges> = BTreeMap::new();
        for change in replay::changes(revision) {
            match change {
                ShopChange::Hold { event, order, before, after } => {
                    let hold = self.holds.entry(order.clone()).or_default();
                    hold.event = event.clone();
                    if let Some(record) = after {
                        hold.user.clone_from(&record.user);
                    }
                    changes.entry(order.clone()).or_default().record = (before.is_some() != after.is_some()).then_some(after.is_some());
                }
                ShopChange::HoldAlive { event, order, alive } => {
                    self.holds.entry(order.clone()).or_default().event = event.clone();
                    changes.entry(order.clone()).or_default().alive = Some(*alive);
                }
                ShopChange::Malformed { .. } => self.malformed += 1,
                _ => {}
            }
        }
        for change in replay::changes(revision) {
            let ShopChange::Purchases { added, .. } = change else { continue };
            for id in added.iter().filter_map(|purchase| purchase.id.as_deref()) {
                if self.holds.contains_key(id.as_bytes()) {
                    changes.entry(id.into()).or_default().bought = true;
                }
            }
        }
        changes
    }
}

impl Check for Holds {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Revision(revision) => self.revision(revision),
            Observation::Event(Event::Invalid(_)) => self.was_stopped = true,
            Observation::Event(Event::Ended(ended)) => self.was_stopped |= ended.is_cut_short(),
            Observation::Call(invoke, returned) if matches!(invoke.purpose, Purpose::Release | Purpose::Settle) => {
                let responded = returned.is_some_and(|returned| matches!(returned.outcome, CallOutcome::Ok(_)));
                self.release_failed = !responded;
            }
            _ => {}
        }
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Call, Event, Read, Revision};
        matches!(kind, Event | Read | Call | Revision)
    }

    fn applies(&self) -> bool {
        self.reserved > 0 || !self.anomalies.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let hindered = self.was_stopped || self.release_failed;
        // One whose lease has not expired is no leak: an expiry may be late.
        let (alive, mut expired): (Vec<_>, Vec<_>) =
            self.holds.iter().filter(|(_, hold)| hold.is_reserved).partition(|(_, hold)| hold.is_alive);
        let (left, alive) = (alive.len() + expired.len(), alive.len());
        if end.complete && !hindered && end.log.missing == 0 {
            expired.sort_unstable_by_key(|(order, hold)| (hold.reserved, *order));
            for (order, hold @ Hold { reserved, gone, .. }) in expired {
                let explanation = format!("it was reserved at revision {reserved}, expired at revision {gone} and was never released");
                self.anomalies.add(&LEAKED_HOLD, self.now, describe(&self.keys, order, hold, *gone, self.now, &explanation));
            }
        }
        let mut reasons = gaps(end, self.malformed);
        let mut when = |so: bool, reason: String| reasons.extend(so.then_some(reason));
        when(end.complete && hindered && left > 0, format!("{left} remaining reservations could not be released because of a failure."));
        when(end.complete && alive > 0, format!("{alive} remaining reservations have leases that have not expired."));
        let counts = evidence([
            ("holds", self.reserved),
            ("confirmed", self.confirmed),
            ("given_up", self.given_up),
            ("released", self.released),
            ("left_over", left as u64),
        ]);
        self.anomalies.into_finding(&CHECK, counts, reasons)
    }
}

/// Whether a change lowers the available stock.
fn takes_stock(change: &ShopChange) -> bool {
    let ShopChange::Ticket { before: Some(before), after: Some(after), .. } = change else { return false };
    after.current_quantity < before.current_quantity
}

fn describe(keys: &Keyspace, order: &Blob, hold: &Hold, revision: Revision, at: Nanos, explanation: &str) -> Anomaly {
    let (order, event, user) = (order.to_text(), hold.event.to_text(), &hold.user);
    let sentence = Phrase::from(format!("At revision {revision} ({:.3} s), order {order} of user {user} for ", seconds(at)))
        + event_by_id(&event)
        + format!(": {explanation}.");
    anomaly(Some(revision), &[keys.hold(&event, &order)], vec![order], vec![sentence])
}
