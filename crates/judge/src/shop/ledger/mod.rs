//! The ledger: compares every acknowledgement with the content of every member, by order id.
//!
//! * acknowledged ⇒ present exactly once: in the log at the revision acknowledged, and at the end on every member;
//! * refused ⇒ absent on every member, and never in the log: a "definite" error is checked, not believed (etcd issue 18667);
//! * unknown ⇒ zero or one, the same everywhere;
//! * nothing is present that was not ordered, nothing twice, and nothing other than what was ordered;
//! * a cancellation is an order like any other, whose entry returns what the cancelled order bought: all of it, once, and only
//!   if it exists;
//! * in a sale by seat, an order's entry, the keys that it wrote and its buyer's receipt name the same seats.
//!
//! Source: etcd's API guarantees (a completed operation is durable; a transaction with a failed compare writes nothing), and
//! the rules of the shop: an order's id is unique and stays the same over all its attempts, and a confirmed order is never
//! removed from the purchases. Each id is followed through the log.
//!
//! A user's program has no recorded buyers. Its stored ids must still take effect once, stay, and be the same on every member.
//!
//! What is not judged: acknowledged orders beyond the last delivered revision of a truncated record; the log after a gap;
//! members that were not read completely; orders later than what a member had when it was read. Once members have diverged, the log is a
//! mixture of their histories, so the orders from then on are judged by the audits alone. Whether a member has an order in the end is decided
//! by its last audit.

mod audit;
#[cfg(test)]
mod cancel_tests;
mod final_seats;
mod ids;
mod judgement;
mod order;
mod orders;
mod seats;
mod steps;
#[cfg(test)]
mod tests;

use itertools::Itertools;
use rustc_hash::FxHashMap;

use self::audit::ValueCache;
use self::ids::OrderIds;
use self::order::{Acknowledgement, Names, ReplicaSet, content, content_of};
use self::orders::Orders;
use self::seats::SeatRecords;
use super::final_data::FinalData;
use super::{Demand, anomaly, event_by_id};
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::anomaly_table::AnomalyTable;
use crate::core::audits::{Audits, member_bit, stage_name};
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::annotation::{CancelPlaced, OrderClosed, OrderOutcome, Purpose};
use ticketcd_history::audit::AuditStage;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_history::sources::Author;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey, Revision, seconds};
use ticketcd_model::Keyspace;
use ticketcd_model::records::Purchase;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Ledger.as_str(),
    promise: "On every member, an acknowledged order exists exactly once, a rejected order does not exist, and an order with an unknown outcome exists at most once.",
    source: "etcd's API guarantees (a completed operation is durable), and the shop's unique order ids",
    kinds: &[
        &LOST_ORDER,
        &DUPLICATE_ORDER,
        &PHANTOM_ORDER,
        &ALTERED_ORDER,
        &REFUSED_BUT_APPLIED,
        &DIVERGENT_ORDER,
        &CANCELLED_TWICE,
        &CANCELLED_UNBOUGHT,
        &UNREADABLE_VALUE,
        &WRONG_SEATS,
        &BLOCKED_SEAT,
    ],
    if_shared: SharedScope::Full("all keys of the shop are under the prefix, and every member is read at the same revision"),
    ..super::SHOP_CHECK
};

pub static ACKNOWLEDGED: Evidence = Evidence::new(&CHECK, "acknowledged");
pub static STORED_ORDERS: Evidence = Evidence::new(&CHECK, "stored_orders");
pub static UNKNOWN: Evidence = Evidence::new(&CHECK, "unknown");
pub static UNKNOWN_APPLIED: Evidence = Evidence::new(&CHECK, "unknown_applied");
pub static UNKNOWN_ABSENT: Evidence = Evidence::new(&CHECK, "unknown_absent");
/// Of the lost orders, those that were written but never confirmed to their buyers.
pub static UNACKNOWLEDGED_LOST: Evidence = Evidence::new(&CHECK, "unacknowledged_orders_lost");
pub static CANCELLATIONS_LOST: Evidence = Evidence::new(&CHECK, "cancellations_lost");

/// For each kind of anomaly that can hit a cancellation like any other order, the evidence that counts those cancellations.
pub static CANCELLATIONS_AMONG: [(&AnomalyKind, &Evidence); 4] = [
    (&LOST_ORDER, &CANCELLATIONS_LOST),
    (&DUPLICATE_ORDER, &Evidence::new(&CHECK, "cancellations_duplicated")),
    (&REFUSED_BUT_APPLIED, &Evidence::new(&CHECK, "cancellations_rejected_but_applied")),
    (&DIVERGENT_ORDER, &Evidence::new(&CHECK, "cancellations_on_some_members")),
];

pub static LOST_ORDER: AnomalyKind = AnomalyKind::new("lost_order", "An acknowledged order or cancellation is missing from the data.")
    .with_details("Append to the user's purchases as they were read, and compare that key's mod_revision in the transaction.")
    .proved_by_data();
pub static DUPLICATE_ORDER: AnomalyKind = AnomalyKind::new("duplicate_order", "An order was bought more than once.")
    .with_details("When a response is lost, resend the same transaction with the same compares, or look for the order first.")
    .proved_by_data();
pub static PHANTOM_ORDER: AnomalyKind =
    AnomalyKind::new("phantom_order", "The data contains a purchase that no buyer in this run ordered.")
        .with_details("Record a purchase under the id of its order, and never record one without an order.");
pub static ALTERED_ORDER: AnomalyKind = AnomalyKind::new("altered_order", "A purchase differs from what was ordered.")
    .with_details("Record exactly the types and quantities that were ordered, under the order's user and event.");
pub static REFUSED_BUT_APPLIED: AnomalyKind =
    AnomalyKind::new("refused_but_applied", "An order was written even though it was rejected with a definite error.")
        .with_details(
            "Refuse an order only if it cannot have been written. After a lost response, look for its id first, or answer `unknown`.",
        )
        .showing(Symptom::RejectedButApplied);
pub static DIVERGENT_ORDER: AnomalyKind =
    AnomalyKind::new("divergent_order", "A purchase exists on some members and is missing on others.")
        .with_details("Look at the findings of the checks `replicas` and `divergence`, because a shop cannot make members differ.");
pub static CANCELLED_TWICE: AnomalyKind = AnomalyKind::new("cancelled_twice", "An order was cancelled twice.")
    .with_details("Look for an earlier cancellation first, and compare the purchases' mod_revision in the transaction.")
    .proved_by_data();
pub static CANCELLED_UNBOUGHT: AnomalyKind =
    AnomalyKind::new("cancelled_unbought", "An order was cancelled although it had never been bought.")
        .with_details("Cancel only an order that is in the user's purchases.");
pub static UNREADABLE_VALUE: AnomalyKind = AnomalyKind::new("unreadable_value", "The shop stored a value that cannot be read.")
    .with_details("Keep the format in docs/reference/strategies.md, with whole quantities and prices of at most two decimals.")
    .proved_by_data();
pub static WRONG_SEATS: AnomalyKind =
    AnomalyKind::new("wrong_seats", "An order's purchase record, its seat keys and its receipt do not name the same seats.")
        .with_details("Write the seats' keys in the transaction that records the purchase, and confirm the seats that the record lists.");
pub static BLOCKED_SEAT: AnomalyKind = AnomalyKind::new(
    "blocked_seat",
    "A seat is taken in a member's final data although no order holds it, so that member will not sell it.",
)
.with_details("This is looked for only if etcd broke a guarantee, and the log does not explain that data.")
.proved_by_data();

const BASKETS_MAX: usize = 4096;

#[derive(Default)]
pub struct Ledger {
    ids: OrderIds,
    /// Whether the shop may remove an entry that it has not confirmed. The built-in strategies never do.
    may_withdraw: bool,
    /// For each order of a program, the tickets that have not been cancelled. It may give them back in parts.
    tickets_kept: FxHashMap<OrderKey, i64>,
    keys: Keyspace,
    orders: Orders,
    /// The order that each cancellation of the run is for. Cancellations are few, so other orders take no memory for them.
    cancellations: FxHashMap<OrderKey, OrderKey>,
    /// The first cancellation in the data of each order.
    first_cancellations: FxHashMap<OrderKey, OrderKey>,
    /// A description of the tickets for each of the first `BASKETS_MAX` fingerprints. Most runs have few distinct baskets.
    baskets: FxHashMap<u64, String>,
    /// `None` unless the run sells by seat.
    seats: Option<SeatRecords>,
    /// The last order of each buyer.
    last_placed: FxHashMap<u32, u32>,
    users: Names,
    events: Names,
    audits: Audits,
    /// Only for the recount of a sale by seat.
    final_data: Option<FinalData>,
    /// The purchases that an audit last read from each key.
    values_read: ValueCache,
    demand: Demand,
    anomalies: Anomalies,
    /// Where each violation was found: it is one anomaly, however many members have it.
    locations: FxHashMap<(OrderKey, &'static AnomalyKind), Location>,
    /// Violations found so far.
    reported: u64,
    /// Whether a write of the barrier that ends the drain was acknowledged.
    barrier_held: bool,
    now: Nanos,
    /// The last revision of the log before its first gap.
    log_until: Revision,
    log_revisions: u64,
    log_has_hole: bool,
    log_has_diverged: bool,
    log_is_unreadable: bool,
    /// The number of entries without an id from this run. Earlier runs or the original TickETCD wrote them.
    other_elements: u64,
    unreadable_values: u64,
}

#[derive(Default)]
struct Location {
    in_log: bool,
    replicas: ReplicaSet,
}

/// An occurrence of an entry of this run.
struct Occurrence<'run> {
    key: OrderKey,
    user: &'run [u8],
    event: &'run [u8],
    purchase: &'run Purchase,
    /// The audit and the member in which the entry was found, or `None` if it was found in the log.
    audit: Option<(AuditStage, MemberIndex)>,
}

impl Check for Ledger {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Annotation, Call, Delivery, Event, Revision};
        matches!(kind, Annotation | Event | Call | Revision | Delivery)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event) => {
                self.audits.observe(event);
                self.demand.observe(event);
                if let Some(final_data) = &mut self.final_data {
                    final_data.observe(event);
                }
                match event {
                    Event::OrderPlaced(placed) => self.placed(placed.order, &placed.user, &placed.event, &placed.items, placed.sent),
                    Event::OrderClosed(closed) => self.closed(closed),
                    Event::CancelPlaced(placed) => self.cancel_placed(placed),
                    Event::AuditPage(page) => self.page(page),
                    Event::AuditClosed(closed) => self.now = self.now.max(closed.at),
                    _ => {}
                }
            }
            Observation::Revision(revision) => self.revision(revision),
            Observation::Disagreement(_) => self.log_has_diverged = true,
            Observation::Call(invoke, Some(returned)) if invoke.purpose == Purpose::Barrier => {
                self.barrier_held |= matches!(returned.outcome, CallOutcome::Ok(_));
            }
            _ => {}
        }
    }

    fn recount(&mut self) {
        // The audits are always compared with the orders. Only the seats are otherwise judged by the log alone.
        if self.seats.is_some() && !self.ids.are_of_program {
            self.final_data = Some(FinalData::new(self.keys.clone(), None));
        }
    }

    fn applies(&self) -> bool {
        // Orders are those that were placed and those that exist although no buyer placed them.
        (self.demand.may_be() && !self.ids.are_of_program) || !self.orders.is_empty() || !self.anomalies.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        judgement::build_finding(*self, end)
    }
}

impl Ledger {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            ids: OrderIds::new(info),
            may_withdraw: info.sources().author != Author::Ticketcd,
            keys: Keyspace::new(info.prefix.as_str()),
            seats: if info.layout == StockLayout::Seated { Some(SeatRecords::default()) } else { None },
            ..Self::default()
        }
    }

    fn cancel_placed(&mut self, placed: &CancelPlaced) {
        self.placed(placed.order, &placed.user, &placed.event, &placed.items, placed.sent);
        self.cancellations.insert(placed.order, placed.cancels);
    }

    fn placed(&mut self, key: OrderKey, user: &Blob, event: &Blob, items: &[(Blob, i64)], sent: Nanos) {
        let user = self.users.number(user.as_bytes());
        let event = self.events.number(event.as_bytes());
        let last = self.last_placed.entry(key.buyer).or_default();
        *last = key.sequence.max(*last);
        self.now = self.now.max(sent);
        let order = self.orders.entry(key);
        if order.acknowledgement == Acknowledgement::Unplaced {
            order.acknowledgement = Acknowledgement::Unknown;
        }
        order.at = sent;
        order.user = user;
        order.event = event;
        order.content = content(items.iter().map(|(kind, quantity)| (kind.as_bytes(), *quantity)));
        if self.baskets.len() < BASKETS_MAX {
            let in_words = || items.iter().map(|(kind, quantity)| format!("{quantity} {}", kind.to_text())).join(" + ");
            self.baskets.entry(order.content).or_insert_with(in_words);
        }
    }

    fn closed(&mut self, closed: &OrderClosed) {
        let order = self.orders.entry(closed.order);
        order.at = closed.done;
        match closed.outcome {
            OrderOutcome::Sold { revision } => {
                order.acknowledgement = Acknowledgement::Sold;
                order.acknowledged_revision = revision;
            }
            OrderOutcome::SoldOut | OrderOutcome::Rejected { .. } | OrderOutcome::Conflict => {
                order.acknowledgement = Acknowledgement::Refused
            }
            OrderOutcome::Unknown | OrderOutcome::Accepted => order.acknowledgement = Acknowledgement::Unknown,
        }
        self.now = self.now.max(closed.done);
        self.compare_receipt(closed);
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        self.log_has_hole |= revision.after_hole;
        self.report_unreadable(revision);
        if self.log_has_hole || self.log_is_unreadable {
            return;
        }
        self.log_until = revision.revision;
        self.log_revisions += 1;
        self.now = self.now.max(revision.at);
        for change in replay::changes(revision) {
            let ShopChange::Purchases { user, event, added, removed } = change else { continue };
            let occurrence = |key, purchase| Occurrence { key, user: user.as_bytes(), event: event.as_bytes(), purchase, audit: None };
            for purchase in removed {
                let Some(key) = self.ids.of(user.as_bytes(), event.as_bytes(), purchase) else { continue };
                self.removed(revision, &occurrence(key, purchase), added);
            }
            for purchase in added {
                match self.ids.of(user.as_bytes(), event.as_bytes(), purchase) {
                    Some(key) => {
                        self.added(revision.revision, revision.at, &occurrence(key, purchase));
                        self.compare_seats(revision, &occurrence(key, purchase));
                    }
                    None => self.other_elements += 1,
                }
            }
        }
    }

    fn report_unreadable(&mut self, revision: &SequencedRevision<'_>) {
        for (change, WatchEvent { kv, .. }) in replay::changes(revision).iter().zip(revision.events) {
            let ShopChange::Malformed { is_purchase, error, .. } = change else { continue };
            // We cannot tell which entries an unreadable value contains.
            self.log_is_unreadable |= is_purchase;
            let key = kv.key.to_text();
            let at = seconds(revision.at);
            let what = format!("Revision {} ({at:.3} s) wrote a value to {key} that cannot be read: {}.", revision.revision, end_of(error));
            let explanation = vec![what, format!("The value is {}", end_of(&kv.value.to_text()))];
            let anomaly = anomaly(Some(revision.revision), std::slice::from_ref(&kv.key), Vec::new(), explanation);
            self.anomalies.add(&UNREADABLE_VALUE, revision.at, anomaly);
        }
    }

    fn added(&mut self, revision: Revision, at: Nanos, occurrence: &Occurrence<'_>) {
        let order = self.orders.entry(occurrence.key);
        order.copies = order.copies.saturating_add(1);
        let twice = order.copies > 1;
        order.is_withdrawn = false;
        if order.log_revision == 0 {
            order.log_revision = revision;
            if order.acknowledgement == Acknowledgement::Unplaced {
                order.at = at;
                order.user = self.users.number(occurrence.user);
                order.event = self.events.number(occurrence.event);
            }
        }
        let first = order.log_revision;
        self.follow_cancel(revision, occurrence);
        if twice {
            let explanation = format!("it was written at revision {first} and again at revision {revision} ({:.3} s)", seconds(at));
            let table = steps::written_twice(&self.ids.actor(occurrence.key), first, revision, at);
            self.report_with(&DUPLICATE_ORDER, occurrence, Some(revision), explanation, Some(table));
        }
        self.compare_content(revision, occurrence);
    }

    fn removed(&mut self, removal: &SequencedRevision<'_>, occurrence: &Occurrence<'_>, added: &[Purchase]) {
        let revision = removal.revision;
        let at = removal.at;
        let order = self.orders.entry(occurrence.key);
        // One of two duplicates may be removed.
        order.copies = order.copies.saturating_sub(1);
        let since = order.log_revision;
        let remains = order.copies > 0 || added.iter().any(|other| other.id == occurrence.purchase.id);
        // A program's answers are not recorded, so only the returned tickets show that it meant to remove the order.
        order.is_withdrawn =
            self.may_withdraw && !remains && added.is_empty() && (!self.ids.are_of_program || restocks(removal, occurrence));
        // After a divergence, this revision may come from a member that never had the order. The audit shows whether any member has it.
        if !remains && !order.is_withdrawn && !self.log_has_diverged {
            let explanation = format!("it was written at revision {since} and removed by revision {revision} ({:.3} s)", seconds(at));
            let table = steps::overwritten(&self.ids.actor(occurrence.key), since, revision, at);
            self.report_with(&LOST_ORDER, occurrence, Some(revision), explanation, Some(table));
        }
    }

    /// Compares an entry with what was ordered, by whom and for which event.
    fn compare_content(&mut self, revision: Revision, occurrence: &Occurrence<'_>) {
        let Occurrence { key, user, event, purchase, audit } = *occurrence;
        let cancelled = self.ids.cancelled_by(user, event, purchase);
        let Some(order) = self.orders.get(&key).filter(|order| order.content != 0) else { return };
        let is_in_its_key = self.users.is(order.user, user) && self.events.is(order.event, event);
        if is_in_its_key && order.content == content_of(purchase, 1) && self.cancels_what_it_should(key, cancelled, purchase) {
            return;
        }
        let mut ordered = Phrase::from("it was placed for ") + self.baskets.get(&order.content).map_or("other tickets", String::as_str);
        if !is_in_its_key {
            ordered = ordered + " of " + event_by_id(&self.events.name(order.event)) + format!(", by user {}", self.users.name(order.user));
        }
        let place = audit.map_or("in the log".to_owned(), |(stage, member)| format!("at {}, {}", member.name(), stage_name(stage)));
        let what = purchase.cancels.as_ref().map_or("a purchase of".to_owned(), |order| format!("the cancellation of {order} giving back"));
        let lines = purchase.tickets.iter().map(|line| format!("{} {}", line.quantity, line.kind)).join(" + ");
        let explanation = ordered + format!("; {place}, at revision {revision}, it is {what} {lines}, which differs from the order");
        self.report(&ALTERED_ORDER, occurrence, Some(revision), explanation);
    }

    fn report(
        &mut self,
        kind: &'static AnomalyKind,
        occurrence: &Occurrence<'_>,
        revision: Option<Revision>,
        explanation: impl Into<Phrase>,
    ) {
        self.report_with(kind, occurrence, revision, explanation, None);
    }

    fn report_with(
        &mut self,
        kind: &'static AnomalyKind,
        occurrence: &Occurrence<'_>,
        revision: Option<Revision>,
        explanation: impl Into<Phrase>,
        table: Option<AnomalyTable>,
    ) {
        self.reported += 1;
        if !self.locations.contains_key(&(occurrence.key, kind)) {
            let order = self.ids.id(occurrence.key);
            let user = String::from_utf8_lossy(occurrence.user);
            let event = String::from_utf8_lossy(occurrence.event);
            let sentence = Phrase::from(format!("Order {order} of user {user} for ")) + event_by_id(&event) + ": " + explanation + ".";
            let anomaly = anomaly(revision, &[self.keys.purchase(user, event)], vec![order], vec![sentence]);
            self.anomalies.add(kind, self.now, Anomaly { table, ..anomaly });
        }
        let location = self.locations.entry((occurrence.key, kind)).or_default();
        match occurrence.audit {
            None => location.in_log = true,
            Some((stage, member)) => {
                location.replicas.add(stage, member_bit(member));
            }
        }
    }

    /// Whether an entry cancels what its buyer asked to cancel. A cancellation must refer to the requested order and return exactly that
    /// order's tickets. Any other entry must cancel nothing.
    fn cancels_what_it_should(&self, key: OrderKey, cancelled: Option<OrderKey>, purchase: &Purchase) -> bool {
        let Some(requested) = self.cancellations.get(&key) else { return purchase.cancels.is_none() };
        let bought = self.orders.get(requested).map_or(0, |order| order.content);
        cancelled == Some(*requested) && (bought == 0 || bought == content_of(purchase, -1))
    }

    /// Adds a program's entry to the order that it places or cancels, and returns how many tickets that order keeps.
    fn count_kept(&mut self, cancelled: Option<OrderKey>, occurrence: &Occurrence<'_>) -> i64 {
        let kept = self.tickets_kept.entry(cancelled.unwrap_or(occurrence.key)).or_default();
        *kept = occurrence.purchase.tickets.iter().map(|line| line.quantity).fold(*kept, i64::saturating_add);
        *kept
    }

    /// Checks a cancellation: no other entry may have cancelled the same order, and in the log the order must exist before it is cancelled.
    fn follow_cancel(&mut self, revision: Revision, occurrence: &Occurrence<'_>) {
        let cancelled = self.ids.cancelled_by(occurrence.user, occurrence.event, occurrence.purchase);
        let may_be_partial = self.ids.are_of_program && (occurrence.audit.is_some() || self.count_kept(cancelled, occurrence) >= 0);
        let Some(cancelled) = cancelled else { return };
        let first = *self.first_cancellations.entry(cancelled).or_insert(occurrence.key);
        if first != occurrence.key && !may_be_partial {
            let cancelled = self.ids.id(cancelled);
            let first = self.ids.id(first);
            let explanation = format!("at revision {revision} it cancels order {cancelled}, which {first} had already cancelled");
            self.report(&CANCELLED_TWICE, occurrence, Some(revision), explanation);
        }
        if occurrence.audit.is_none() && self.orders.get(&cancelled).is_none_or(|order| order.copies == 0) {
            let explanation = format!("at revision {revision} it cancels order {}, which does not exist", self.ids.id(cancelled));
            self.report(&CANCELLED_UNBOUGHT, occurrence, Some(revision), explanation);
        }
    }
}

/// Whether a revision returns tickets of this entry to the stock.
fn restocks(revision: &SequencedRevision<'_>, entry: &Occurrence<'_>) -> bool {
    replay::changes(revision).iter().any(|change| {
        let ShopChange::Ticket { event, before: Some(before), after: Some(after), .. } = change else { return false };
        event.as_bytes() == entry.event && after.current_quantity > before.current_quantity
    })
}

/// Shortens a long text to its end, because that is where new purchases are appended.
fn end_of(text: &str) -> String {
    const LETTERS_MAX: usize = 300;
    text.char_indices().nth_back(LETTERS_MAX).map_or_else(|| text.to_owned(), |(start, _)| format!("…{}", &text[start..]))
}
