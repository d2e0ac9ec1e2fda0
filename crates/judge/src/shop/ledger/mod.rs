//! The ledger: compares every acknowledgement with the content of every member, by order id.
//!
//! * acknowledged ⇒ present exactly once: in the log at the revision acknowledged, and at the end on every member;
//! * refused ⇒ absent on every member, and never in the log: a "definite" error is checked, not believed (etcd issue 18667);
//! * unknown ⇒ zero or one, the same everywhere;
//! * nothing is present that was not ordered, nothing twice, and nothing other than what was ordered;
//! * a cancellation is an order like any other, whose entry returns what the cancelled order bought: all of it, once, and only
//!   if it exists.
//!
//! Source: etcd's API guarantees (a completed operation is durable; a transaction with a failed compare writes nothing), and
//! the rules of the shop: an order's id is unique and stays the same over all its attempts, and nothing is ever removed from
//! the purchases. Each id is followed through the log: an entry that disappears is a loss, cancelled or not.
//!
//! What is not judged: acknowledged orders beyond the last delivered revision of a truncated record; the log after a gap;
//! members that were not read completely or that are behind the others; orders later than everything that was read.

mod audit;
#[cfg(test)]
mod cancel_tests;
mod judgement;
mod order;
mod orders;
mod steps;
#[cfg(test)]
mod tests;

use itertools::Itertools;
use rustc_hash::FxHashMap;

use self::audit::ValueCache;
use self::order::{Acknowledgement, Names, ReplicaSet, content, content_of};
use self::orders::Orders;
use super::{Demand, anomaly};
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::anomaly_table::AnomalyTable;
use crate::core::audits::{Audits, member_bit, stage_name};
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::annotation::{CancelPlaced, OrderClosed, OrderOutcome, Purpose};
use ticketcd_history::audit::AuditStage;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderId, OrderKey, Revision, seconds};
use ticketcd_model::records::Purchase;
use ticketcd_model::{Keyspace, ShopKey};

pub static CHECK: CheckInfo = CheckInfo {
    name: "ledger",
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
    ],
    if_shared: SharedScope::Full("all keys of the shop are under the prefix, and every member is read at the same revision"),
    ..super::SHOP_CHECK
};

static LOST_ORDER: AnomalyKind = AnomalyKind::new("lost_order", "An acknowledged order or cancellation is missing from the data.");
static DUPLICATE_ORDER: AnomalyKind = AnomalyKind::new("duplicate_order", "An order was bought more than once.");
static PHANTOM_ORDER: AnomalyKind = AnomalyKind::new("phantom_order", "The data contains a purchase that no buyer in this run ordered.");
static ALTERED_ORDER: AnomalyKind = AnomalyKind::new("altered_order", "A purchase differs from what was ordered.");
static REFUSED_BUT_APPLIED: AnomalyKind =
    AnomalyKind::new("refused_but_applied", "An order was written even though it was rejected with a definite error.");
static DIVERGENT_ORDER: AnomalyKind = AnomalyKind::new("divergent_order", "A purchase exists on some members and is missing on others.");
static CANCELLED_TWICE: AnomalyKind = AnomalyKind::new("cancelled_twice", "An order was cancelled twice.");
static CANCELLED_UNBOUGHT: AnomalyKind =
    AnomalyKind::new("cancelled_unbought", "An order was cancelled although it had never been bought.");

#[derive(Default)]
pub struct Ledger {
    run_tag: Box<str>,
    keys: Keyspace,
    orders: Orders,
    /// The order that each cancellation of the run is for. Cancellations are few, so other orders take no memory for them.
    cancellations: FxHashMap<OrderKey, OrderKey>,
    /// The first cancellation in the data of each order.
    first_cancellations: FxHashMap<OrderKey, OrderKey>,
    /// The last order of each buyer.
    last_placed: FxHashMap<u32, u32>,
    users: Names,
    events: Names,
    audits: Audits,
    /// The purchases that were read last of each key.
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
    /// Entries without an id of this run: of earlier runs or of the original TickETCD.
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
    /// The audit and the member; none for the log.
    audit: Option<(AuditStage, MemberIndex)>,
}

impl Check for Ledger {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Annotation, Call, Event, Revision};
        matches!(kind, Annotation | Event | Call | Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event) => {
                self.audits.observe(event);
                self.demand.observe(event);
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
            Observation::Call(invoke, Some(returned)) if invoke.purpose == Purpose::Barrier => {
                self.barrier_held |= matches!(returned.outcome, CallOutcome::Ok(_));
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        // Orders are those that were placed and those that exist although no buyer placed them.
        self.demand.may_be() || !self.orders.is_empty() || !self.anomalies.is_empty()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        judgement::build_finding(*self, end)
    }
}

impl Ledger {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.as_str().into(), keys: Keyspace::new(info.prefix.as_str()), ..Self::default() }
    }

    fn cancel_placed(&mut self, placed: &CancelPlaced) {
        self.placed(placed.order, &placed.user, &placed.event, &placed.items, placed.sent);
        self.cancellations.insert(placed.order, placed.cancels);
    }

    fn placed(&mut self, key: OrderKey, user: &Blob, event: &Blob, items: &[(Blob, i64)], sent: Nanos) {
        let (user, event) = (self.users.number(user.as_bytes()), self.events.number(event.as_bytes()));
        let last = self.last_placed.entry(key.buyer).or_default();
        *last = key.sequence.max(*last);
        self.now = self.now.max(sent);
        let order = self.orders.entry(key);
        if order.acknowledgement == Acknowledgement::Unplaced {
            order.acknowledgement = Acknowledgement::Unknown;
        }
        (order.at, order.user, order.event) = (sent, user, event);
        order.content = content(items.iter().map(|(kind, quantity)| (kind.as_bytes(), *quantity)));
    }

    fn closed(&mut self, closed: &OrderClosed) {
        let order = self.orders.entry(closed.order);
        order.at = closed.done;
        match closed.outcome {
            OrderOutcome::Sold { revision } => (order.acknowledgement, order.acknowledged_revision) = (Acknowledgement::Sold, revision),
            OrderOutcome::SoldOut | OrderOutcome::Rejected { .. } | OrderOutcome::Conflict => {
                order.acknowledgement = Acknowledgement::Refused
            }
            OrderOutcome::Unknown => order.acknowledgement = Acknowledgement::Unknown,
        }
        self.now = self.now.max(closed.done);
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        self.log_has_hole |= revision.after_hole;
        // An entry in a value that cannot be parsed is neither present nor absent.
        self.log_has_hole |= replay::changes(revision).iter().any(|change| self.is_unreadable(change));
        if self.log_has_hole {
            return;
        }
        (self.log_until, self.log_revisions, self.now) = (revision.revision, self.log_revisions + 1, self.now.max(revision.at));
        for change in replay::changes(revision) {
            let ShopChange::Purchases { user, event, added, removed } = change else { continue };
            let occurrence = |key, purchase| Occurrence { key, user: user.as_bytes(), event: event.as_bytes(), purchase, audit: None };
            for purchase in removed {
                let Some(key) = self.order_key(purchase) else { continue };
                self.removed(revision.revision, revision.at, &occurrence(key, purchase), added);
            }
            for purchase in added {
                match self.order_key(purchase) {
                    Some(key) => self.added(revision.revision, revision.at, &occurrence(key, purchase)),
                    None => self.other_elements += 1,
                }
            }
        }
    }

    fn is_unreadable(&self, change: &ShopChange) -> bool {
        matches!(change, ShopChange::Malformed { key } if matches!(self.keys.parse(key.as_bytes()), Some(ShopKey::Purchase { .. })))
    }

    fn added(&mut self, revision: Revision, at: Nanos, occurrence: &Occurrence<'_>) {
        let order = self.orders.entry(occurrence.key);
        let twice = std::mem::replace(&mut order.in_log, true);
        if order.log_revision == 0 {
            order.log_revision = revision;
            if order.acknowledgement == Acknowledgement::Unplaced {
                order.at = at;
                (order.user, order.event) = (self.users.number(occurrence.user), self.events.number(occurrence.event));
            }
        }
        let first = order.log_revision;
        self.follow_cancel(revision, occurrence);
        if twice {
            let explanation = format!("it was written at revision {first} and again at revision {revision} ({:.3} s)", seconds(at));
            let table = steps::written_twice(occurrence.key, first, revision, at);
            self.report_with(&DUPLICATE_ORDER, occurrence, Some(revision), explanation, Some(table));
        }
        self.compare_content(revision, occurrence);
    }

    fn removed(&mut self, revision: Revision, at: Nanos, occurrence: &Occurrence<'_>, added: &[Purchase]) {
        let order = self.orders.entry(occurrence.key);
        // One of two duplicates may be removed.
        order.in_log = false;
        let since = order.log_revision;
        let rewritten = added.iter().any(|other| other.id == occurrence.purchase.id);
        if !rewritten {
            let explanation = format!("it was written at revision {since} and removed by revision {revision} ({:.3} s)", seconds(at));
            let table = steps::overwritten(occurrence.key, since, revision, at);
            self.report_with(&LOST_ORDER, occurrence, Some(revision), explanation, Some(table));
        }
    }

    /// Compares an entry with what was ordered, by whom and for which event.
    fn compare_content(&mut self, revision: Revision, occurrence: &Occurrence<'_>) {
        let Occurrence { key, user, event, purchase, audit } = *occurrence;
        let Some(order) = self.orders.get(&key).filter(|order| order.content != 0) else { return };
        let is_in_its_key = self.users.is(order.user, user) && self.events.is(order.event, event);
        if is_in_its_key && order.content == content_of(purchase, 1) && self.cancels_what_it_should(key, purchase) {
            return;
        }
        let ordered = format!("user {} ordered it for event {}", self.users.name(order.user), self.events.name(order.event));
        let place = audit.map_or("in the log".to_owned(), |(stage, member)| format!("at {}, {},", member.name(), stage_name(stage)));
        let what = purchase.cancels.as_ref().map_or("a purchase of".to_owned(), |order| format!("the cancellation of {order} giving back"));
        let lines = purchase.tickets.iter().map(|line| format!("{} {}", line.quantity, line.kind)).join(" + ");
        let stored = format!("{what} {lines} by {} for event {}", String::from_utf8_lossy(user), String::from_utf8_lossy(event));
        let explanation = format!("{ordered}; {place}, at revision {revision}, it is {stored}, which differs from the order");
        self.report(&ALTERED_ORDER, occurrence, Some(revision), explanation);
    }

    fn report(&mut self, kind: &'static AnomalyKind, occurrence: &Occurrence<'_>, revision: Option<Revision>, explanation: String) {
        self.report_with(kind, occurrence, revision, explanation, None);
    }

    fn report_with(
        &mut self,
        kind: &'static AnomalyKind,
        occurrence: &Occurrence<'_>,
        revision: Option<Revision>,
        explanation: String,
        table: Option<AnomalyTable>,
    ) {
        self.reported += 1;
        if !self.locations.contains_key(&(occurrence.key, kind)) {
            let order = self.order_id(occurrence.key);
            let (user, event) = (String::from_utf8_lossy(occurrence.user), String::from_utf8_lossy(occurrence.event));
            let sentence = format!("Order {order} of user {user} for event {event}: {explanation}.");
            let anomaly = anomaly(revision, &[self.keys.purchase(user, event)], vec![order], vec![sentence]);
            self.anomalies.add(kind, self.now, Anomaly { table, ..anomaly });
        }
        let location = self.locations.entry((occurrence.key, kind)).or_default();
        match occurrence.audit {
            None => location.in_log = true,
            Some((stage, member)) => drop(location.replicas.add(stage, member_bit(member))),
        }
    }

    /// The order of this run that an entry cancels.
    fn cancelled_by(&self, purchase: &Purchase) -> Option<OrderKey> {
        OrderKey::in_run(&self.run_tag, purchase.cancels.as_deref()?)
    }

    /// Whether the entry of an order names the order that its buyer cancelled, or none if it is not a cancellation, and
    /// returns what that one bought.
    fn cancels_what_it_should(&self, key: OrderKey, purchase: &Purchase) -> bool {
        let Some(requested) = self.cancellations.get(&key) else { return purchase.cancels.is_none() };
        let bought = self.orders.get(requested).map_or(0, |order| order.content);
        self.cancelled_by(purchase) == Some(*requested) && (bought == 0 || bought == content_of(purchase, -1))
    }

    /// If an entry is a cancellation, no other may have cancelled the same order, and in the log that order must exist before it.
    fn follow_cancel(&mut self, revision: Revision, occurrence: &Occurrence<'_>) {
        let Some(cancelled) = self.cancelled_by(occurrence.purchase) else { return };
        let first = *self.first_cancellations.entry(cancelled).or_insert(occurrence.key);
        if first != occurrence.key {
            let (cancelled, first) = (self.order_id(cancelled), self.order_id(first));
            let explanation = format!("at revision {revision} it cancels order {cancelled}, which {first} had already cancelled");
            self.report(&CANCELLED_TWICE, occurrence, Some(revision), explanation);
        }
        if occurrence.audit.is_none() && !self.orders.get(&cancelled).is_some_and(|order| order.in_log) {
            let explanation = format!("at revision {revision} it cancels order {}, which does not exist", self.order_id(cancelled));
            self.report(&CANCELLED_UNBOUGHT, occurrence, Some(revision), explanation);
        }
    }

    /// The order of this run that an entry belongs to.
    fn order_key(&self, purchase: &Purchase) -> Option<OrderKey> {
        OrderKey::in_run(&self.run_tag, purchase.id.as_deref()?)
    }

    fn order_id(&self, key: OrderKey) -> String {
        OrderId { run: self.run_tag.clone(), key }.to_string()
    }
}
