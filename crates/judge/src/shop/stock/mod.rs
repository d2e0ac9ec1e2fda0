//! Follows the stock of every ticket through the revision log, wherever the strategy keeps it: in the ticket's own record, in shards, in
//! holds or in a hall. It also finds the sales that were computed from an outdated stock.
//!
//! All of these keys count in every layout, so a stock that a strategy keeps in the wrong key is still counted once.

mod conflict;
pub(super) mod curves;
mod expired_lock;
#[cfg(test)]
mod layout_tests;
mod recount;
mod reservations;
mod seats;
mod sightings;
pub(super) mod steps;
#[cfg(test)]
mod tests;
mod ticket;

use std::marker::PhantomData;

use itertools::Itertools;
use rustc_hash::FxHashMap;

pub(super) use self::conflict::Conflict;
use self::curves::SaleCurves;
use self::expired_lock::{ExpiredLock, LockTrail};
use self::recount::Recount;
pub(super) use self::recount::in_final_data;
pub(super) use self::reservations::Reservations;
use self::seats::SeatBook;
use self::sightings::Sightings;
pub(super) use self::ticket::{Balance, TicketStock};
use super::final_data::{FinalData, Holdings};
use super::{Demand, NO_SINGLE_LOG, anomaly, event_by_id, event_by_id_and_name, find_or_add, gaps};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::phrase::Phrase;
use crate::core::verdict::{Anomaly, Finding, TicketSales};
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_history::{Blob, Nanos, OrderKey, Revision, seconds};
use ticketcd_model::records::{HoldRecord, Purchase};
use ticketcd_model::{Keyspace, ShopKey};

/// What a check of the stock verifies of each event that a revision changed.
pub trait StockRule: Send {
    const CHECK: &'static CheckInfo;
    /// Whether revisions after a gap in the log are judged, too.
    const AFTER_GAPS: bool;
    /// Whether the book keeps the sales over time, and the owner of each seat.
    const KEEPS_SALES: bool = false;
    /// Whether its anomalies have the tables of conflicts, which need the history of the locks.
    const SHOWS_CONFLICTS: bool = false;

    fn anomalies(case: &Case<'_>) -> Vec<(&'static AnomalyKind, Anomaly)>;

    /// What only the end of a complete log shows, with the time of each anomaly.
    fn final_anomalies(_book: &StockBook, _keys: &Keyspace) -> Vec<(&'static AnomalyKind, Nanos, Anomaly)> {
        Vec::new()
    }

    /// What the members' final data shows, if the log does not explain it.
    fn recount(book: &mut StockBook, keys: &Keyspace, members: &[Holdings]) -> Vec<(&'static AnomalyKind, Anomaly)>;

    /// The evidence that only this check has.
    fn counts(book: &StockBook) -> Vec<(&'static str, u64)>;

    /// Why the evidence is not enough, apart from what all checks of the stock need.
    fn lacking(_book: &StockBook) -> Option<String> {
        None
    }

    /// How much was sold, if this check reports it.
    fn sales(_book: &StockBook) -> Option<TicketSales> {
        None
    }
}

/// What a rule judges: the state of one event after a revision.
pub struct Case<'run> {
    pub(super) keys: &'run Keyspace,
    pub(super) event: &'run EventStock,
    pub(super) revision: &'run SequencedRevision<'run>,
    /// Whether the shop has declared that it reserves first.
    pub(super) reserves: bool,
}

impl Case<'_> {
    pub(super) fn changed_tickets(&self) -> impl Iterator<Item = &TicketStock> {
        self.event.tickets.iter().filter(|ticket| ticket.revision == self.revision.revision)
    }

    pub(super) fn name_of(&self, ticket: &TicketStock) -> Phrase {
        Phrase::from(format!("the {} ticket of ", ticket.kind.to_text())) + self.event.name_in_words()
    }

    pub(super) fn sentence(&self, what: Phrase) -> Phrase {
        Phrase::from(format!("At revision {} ({:.3} s), ", self.revision.revision, seconds(self.revision.at))) + what + "."
    }

    /// An anomaly of a changed ticket, with the conflict that explains it.
    pub(super) fn anomaly(&self, ticket: &TicketStock, severity: u64, what: Phrase, conflict: Option<&Conflict>) -> Anomaly {
        let mut explanation = vec![self.sentence(what)];
        if let Some(conflict) = conflict {
            explanation.push(conflict.in_words());
        }
        if conflict.is_some() && ticket.conflicts > 1 {
            explanation.push(
                format!("Including this one, {} sales of this ticket type had written a wrong stock by then.", ticket.conflicts).into(),
            );
        }
        let conflicting = conflict.into_iter().flat_map(|conflict| conflict.erased.iter().chain([&conflict.by]));
        let orders = ticket.last_sales().chain(conflicting).map(|sale| sale.order.to_text()).sorted_unstable().dedup().collect();
        let key = self.keys.ticket(self.event.id.to_text(), ticket.kind.to_text());
        Anomaly { severity, ..anomaly(Some(ticket.revision), &[key], orders, explanation) }
    }
}

/// A check of the stock in one run.
pub struct StockCheck<Rule> {
    keys: Keyspace,
    book: StockBook,
    locks: LockTrail,
    final_data: Option<FinalData>,
    anomalies: Anomalies,
    rule: PhantomData<Rule>,
}

impl<Rule: StockRule> StockCheck<Rule> {
    pub fn new(info: &RunInfo) -> Self {
        let follows_seats = Rule::KEEPS_SALES && info.layout == StockLayout::Seated;
        let book = StockBook {
            run_tag: info.run_tag.as_str().into(),
            sightings: Sightings::new(Keyspace::new(info.prefix.as_str())),
            has_foreign_ids: !info.sources().has_order_ids,
            seats: if follows_seats { Some(SeatBook::new(info)) } else { None },
            reservations: info.reservation_nanos.map(Reservations::new),
            ..StockBook::default()
        };
        Self {
            keys: Keyspace::new(info.prefix.as_str()),
            book,
            locks: LockTrail::default(),
            final_data: None,
            anomalies: Anomalies::default(),
            rule: PhantomData,
        }
    }

    /// Adds a lock's steps to the table of its conflict.
    fn show(&mut self, lock: &ExpiredLock) {
        let plain = Some(steps::conflict_table(&lock.conflict));
        for (_, anomaly) in self.anomalies.shown_mut().filter(|(_, anomaly)| anomaly.table == plain) {
            anomaly.table = Some(steps::expired_lock_table(lock));
        }
    }

    fn follow_seats(&mut self, revision: &SequencedRevision<'_>) {
        let Some(seats) = &mut self.book.seats else { return };
        for sale in seats.revision(revision) {
            let event = self.book.by_id.get(&sale.event).map(|index| self.book.events[*index].name_in_words()).unwrap_or_default();
            self.anomalies.add(&super::oversell::SEAT_SOLD_TWICE, revision.at, sale.anomaly(&self.keys, event));
        }
    }

    fn follow_locks(&mut self, revision: &SequencedRevision<'_>) {
        self.locks.revision(revision);
        let tickets = self.book.touched.iter().flat_map(|touched| &self.book.events[*touched].tickets);
        let conflicts = tickets.filter(|ticket| ticket.revision == revision.revision).filter_map(TicketStock::last_conflict);
        let expired = conflicts.filter_map(|conflict| self.locks.conflict(conflict)).collect_vec();
        for lock in &expired {
            self.show(lock);
        }
    }
}

impl<Rule: StockRule> Check for StockCheck<Rule> {
    fn info(&self) -> &'static CheckInfo {
        Rule::CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Annotation, Call, Event, Read, Revision, SentWrite};
        matches!(kind, Annotation | Event | Revision | SentWrite | Read | Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event) => {
                self.book.demand.observe(event);
                self.book.sightings.observe(event);
                if let Some(final_data) = &mut self.final_data {
                    final_data.observe(event);
                }
                if let Some(seats) = &mut self.book.seats {
                    seats.observe(event);
                }
                if let Some(reservations) = &mut self.book.reservations {
                    reservations.observe(event);
                }
            }
            Observation::Revision(revision) if Rule::AFTER_GAPS || !revision.after_hole => {
                self.book.apply(revision);
                self.follow_seats(revision);
                for touched in &self.book.touched {
                    if Rule::KEEPS_SALES {
                        self.book.curves.record(*touched, &self.book.events[*touched], revision);
                    }
                    let event = &self.book.events[*touched];
                    let reserves = self.book.reservations.is_some();
                    if event.is_unreadable {
                        continue;
                    }
                    for (kind, anomaly) in Rule::anomalies(&Case { keys: &self.keys, event, revision, reserves }) {
                        self.anomalies.add(kind, revision.at, anomaly);
                    }
                }
                if Rule::SHOWS_CONFLICTS {
                    self.follow_locks(revision);
                }
            }
            Observation::Call(invoke, Some(returned)) => {
                self.book.sightings.call(invoke, returned);
                if let Some(seats) = &mut self.book.seats {
                    seats.call(invoke, returned);
                }
                if Rule::SHOWS_CONFLICTS && observation.kind() == ObservationKind::Call {
                    for lock in self.locks.call(invoke, returned) {
                        self.show(&lock);
                    }
                }
            }
            _ => {}
        }
    }

    fn recount(&mut self) {
        let run_tag = (!self.book.has_foreign_ids).then(|| self.book.run_tag.clone());
        self.final_data = Some(FinalData::new(self.keys.clone(), run_tag));
    }

    /// Whether the run tested the promises about stock: there was a purchase attempt, or the stock changed.
    fn applies(&self) -> bool {
        self.book.demand.may_be() || self.book.sales > 0 || self.book.holds > 0 || !self.anomalies.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn sales(&self) -> Option<TicketSales> {
        Rule::sales(&self.book)
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        if let Some(reservations) = &mut self.book.reservations {
            reservations.allow_for(end.faults);
        }
        if let Some(members) = self.final_data.take().map(FinalData::finish)
            && (!members.is_empty() || end.log.diverged_from.is_some())
        {
            let at = members.first().map_or(0, |holdings| holdings.at);
            for (kind, anomaly) in Rule::recount(&mut self.book, &self.keys, &members) {
                self.anomalies.add(kind, at, anomaly);
            }
        }
        let book = &self.book;
        if gaps(end, book.malformed).is_empty() && end.audited > 0 {
            for (kind, at, anomaly) in Rule::final_anomalies(book, &self.keys) {
                self.anomalies.add(kind, at, anomaly);
            }
        }
        for (_, anomaly) in self.anomalies.shown_mut() {
            book.name_tickets_in_table(&self.keys, anomaly);
        }
        let mut counts = evidence([
            ("revisions", book.revisions),
            (super::oversell::SALES.name, book.sales),
            ("cancellations", book.cancellations),
            ("holds", book.holds),
            ("shards", book.shards),
        ]);
        counts.extend(Rule::counts(book).into_iter().map(|(name, count)| (name.to_owned(), count)));
        let lacking = lacking(book, end).or_else(|| Rule::lacking(book));
        Finding { sales: Rule::sales(book), ..self.anomalies.into_finding(Rule::CHECK, counts, lacking) }
    }
}

#[derive(Default)]
pub struct StockBook {
    run_tag: Box<str>,
    /// A user's program chooses its own order ids, so every purchase is of this run, whatever its id.
    has_foreign_ids: bool,
    pub(super) events: Vec<EventStock>,
    pub(super) curves: SaleCurves,
    /// `None` unless the shop has declared that it reserves first.
    pub(super) reservations: Option<Reservations>,
    /// `None` unless the run sells by seat and the check follows the owners.
    pub(super) seats: Option<SeatBook>,
    /// `None` while the sales are those of the log.
    pub(super) recount: Option<Recount>,
    sightings: Sightings,
    by_id: FxHashMap<Blob, usize>,
    /// The events that the last revision changed.
    touched: Vec<usize>,
    /// How often a revision changed an event that was completely seeded.
    pub(super) weighed: u64,
    revisions: u64,
    sales: u64,
    cancellations: u64,
    holds: u64,
    shards: u64,
    malformed: u64,
    demand: Demand,
}

#[derive(Default)]
pub struct EventStock {
    pub(super) id: Blob,
    pub(super) name: String,
    /// The location and the date, which distinguish events with the same name.
    location_and_date: [String; 2],
    /// The counter in the event's own record.
    pub(super) current: Option<i64>,
    pub(super) tickets: Vec<TicketStock>,
    /// Whether its record and its tickets have ever agreed: then it is completely seeded.
    pub(super) settled: bool,
    /// Whether one of its values could not be read. Its sums mean nothing from then on.
    is_unreadable: bool,
    /// By how much its counter exceeds the sum of its tickets.
    pub(super) balance: Balance,
}

impl StockBook {
    fn apply(&mut self, revision: &SequencedRevision<'_>) {
        self.revisions += 1;
        self.touched.clear();
        for change in replay::changes(revision) {
            self.change(revision.revision, change);
        }
        let sender = if self.has_foreign_ids { self.sightings.sender_of(revision.events) } else { None };
        for touched in &self.touched {
            let event = &mut self.events[*touched];
            event.close(revision.revision, revision.at, self.reservations.is_some());
            for ticket in event.tickets.iter_mut().filter(|ticket| ticket.revision == revision.revision) {
                ticket.is_sell_out_proved |= ticket.sold_out_at.is_some() && !revision.after_hole;
                match &mut self.reservations {
                    Some(reservations) => reservations.update(&event.id, &ticket.kind, ticket.balance, revision.revision, revision.at),
                    None => ticket.find_conflict(&event.id, revision.at, sender, &self.sightings),
                }
            }
            self.weighed += u64::from(event.settled);
        }
    }

    fn change(&mut self, revision: Revision, change: &ShopChange) {
        match change {
            ShopChange::Ticket { event, kind, after, .. } => self.ticket(event, kind.as_bytes(), revision).write_record(after.as_ref()),
            ShopChange::Shard { event, kind, number, before, after } => {
                self.shards += u64::from(before.is_none() && after.is_some());
                self.ticket(event, kind.as_bytes(), revision).write_shard(*number, *after);
            }
            ShopChange::Seat { event, kind, taken, .. } | ShopChange::Hall { event, kind, taken } => {
                self.ticket(event, kind.as_bytes(), revision).take_seats(*taken);
            }
            ShopChange::Event { event, after } => {
                let stock = self.touch(event);
                stock.current = after.as_ref().map(|after| after.current_quantity);
                if let Some(after) = after.as_ref().filter(|after| after.name.as_bytes() != stock.name.as_bytes()) {
                    stock.name = after.name.to_text();
                    stock.location_and_date = [after.location.to_text(), after.date.to_text()];
                }
            }
            ShopChange::Purchases { user, event, added, removed } => {
                let cancellations = added.iter().filter(|purchase| purchase.cancels.is_some()).count();
                self.cancellations += cancellations as u64;
                self.sales += (added.len() - cancellations) as u64;
                self.touch(event);
                for purchase in removed {
                    self.count_purchase(revision, event, user, purchase, -1);
                }
                for purchase in added {
                    self.count_purchase(revision, event, user, purchase, 1);
                }
            }
            ShopChange::Hold { event, order, before, after } => {
                self.holds += u64::from(before.is_none() && after.is_some());
                self.touch(event);
                if let Some(record) = before {
                    self.count_hold(revision, event, order, record, -1);
                }
                if let Some(record) = after {
                    self.count_hold(revision, event, order, record, 1);
                }
            }
            ShopChange::Malformed { event, .. } => {
                self.malformed += 1;
                self.touch(event).is_unreadable = true;
            }
            ShopChange::HoldAlive { .. } | ShopChange::Lock { .. } | ShopChange::Other => {}
        }
    }

    /// The summary shows an anomaly's table without its explanation, so the caption has to say which tickets it is about.
    fn name_tickets_in_table(&self, keys: &Keyspace, anomaly: &mut Anomaly) {
        let (event, subject) = match anomaly.keys.first().and_then(|key| keys.parse(key.as_bytes())) {
            Some(ShopKey::Ticket { event, kind }) => (event, format!("the ticket type ‘{kind}’")),
            Some(ShopKey::Seat { event, kind, .. }) => (event, format!("a seat of the ticket type ‘{}’", kind.name())),
            Some(ShopKey::Event(event)) => (event, "the counter".to_owned()),
            _ => return,
        };
        if let Some(name) = self.by_id.get(&Blob::from(event)).map(|index| &self.events[*index].name).filter(|name| !name.is_empty())
            && let Some(table) = &mut anomaly.table
        {
            let caption = format!("{} The table shows {subject} of ‘{name}’.", table.caption);
            table.caption_without_names = Some(std::mem::replace(&mut table.caption, caption));
        }
    }

    /// Returns an event's stock, creating it if necessary, and marks it as changed by the current revision.
    fn touch(&mut self, id: &Blob) -> &mut EventStock {
        let index = self.by_id.get(id).copied().unwrap_or(self.events.len());
        if index == self.events.len() {
            self.events.push(EventStock { id: id.clone(), ..EventStock::default() });
            self.by_id.insert(id.clone(), index);
        }
        if !self.touched.contains(&index) {
            self.touched.push(index);
        }
        &mut self.events[index]
    }

    /// Returns the stock of a ticket type, creating it if necessary, and marks it as changed by `revision`.
    fn ticket(&mut self, event: &Blob, kind: &[u8], revision: Revision) -> &mut TicketStock {
        let ticket = find_or_add(&mut self.touch(event).tickets, |ticket| ticket.kind.as_bytes() == kind, || TicketStock::new(kind));
        ticket.begin(revision);
        ticket
    }

    fn count_purchase(&mut self, revision: Revision, event: &Blob, user: &Blob, purchase: &Purchase, sign: i64) {
        let id = purchase.id.as_deref();
        let is_own = self.has_foreign_ids || id.and_then(|id| id.strip_prefix(&*self.run_tag)).is_some_and(|rest| rest.starts_with('-'));
        if let Some(reservations) = &mut self.reservations
            && let Some(order) = id.and_then(|id| OrderKey::in_run(&self.run_tag, id))
        {
            reservations.sold(order);
        }
        for line in &purchase.tickets {
            let ticket = self.ticket(event, line.kind.as_bytes(), revision);
            ticket.count_sold(line.quantity.saturating_mul(sign), is_own);
            if sign > 0 {
                ticket.record_sale(id, user, line.quantity, 0);
            }
        }
    }

    fn count_hold(&mut self, revision: Revision, event: &Blob, order: &Blob, record: &HoldRecord, sign: i64) {
        let order = order.to_text();
        let user = Blob::from(record.user.as_str());
        for line in &record.tickets {
            self.ticket(event, line.kind.as_bytes(), revision).record_sale(Some(&order), &user, 0, line.quantity.saturating_mul(sign));
        }
    }
}

impl EventStock {
    /// Updates the balances after all changes of a revision.
    fn close(&mut self, revision: Revision, at: Nanos, reserves: bool) {
        let owed = self.owed();
        self.settled |= !self.tickets.is_empty() && self.current.is_some() && owed == self.current;
        for ticket in self.tickets.iter_mut().filter(|ticket| ticket.revision == revision) {
            ticket.close(at);
            if self.settled
                && let Some(total) = ticket.total
                && let Some(accounted) = ticket.accounted()
            {
                ticket.balance.weigh(accounted.saturating_sub(total));
            }
        }
        if self.settled
            && let Some(owed) = owed
            && let Some(current) = self.current
        {
            // A shop that reserves may lower the counter with the reservation or with the sale.
            let reserved = || self.tickets.iter().map(|ticket| ticket.balance.now.min(0)).fold(0, i64::saturating_sub);
            let excess = current.saturating_sub(owed);
            let is_reserved = reserves && (0..=reserved()).contains(&excess);
            self.balance.weigh(if is_reserved { 0 } else { excess });
        }
    }

    /// The value that the event's counter should have. It is `None` while part of the stock is in shards, because the counter is not
    /// maintained until the shards are merged again.
    pub(super) fn owed(&self) -> Option<i64> {
        let is_sharded = self.tickets.iter().any(TicketStock::is_sharded);
        if is_sharded { None } else { self.tickets.iter().map(|ticket| ticket.own.current).sum() }
    }

    /// The event's name, with its location or date if other events have the same name.
    pub(super) fn title(&self, events: &[Self]) -> String {
        if self.name.is_empty() {
            return self.id.to_text();
        }
        let namesakes = events.iter().filter(|other| other.name == self.name).collect_vec();
        let tells_apart =
            |(part, text): &(usize, &String)| !text.is_empty() && namesakes.iter().any(|other| other.location_and_date[*part] != **text);
        let details = self.location_and_date.iter().enumerate().filter(tells_apart);
        std::iter::once(&self.name).chain(details.map(|(_, text)| text)).join(", ")
    }

    /// The event in words: its id and name.
    pub(super) fn name_in_words(&self) -> Phrase {
        match self.name.as_str() {
            "" => event_by_id(&self.id.to_text()),
            name => event_by_id_and_name(&self.id.to_text(), name),
        }
    }
}

/// Why a replay of the stock is not enough evidence.
fn lacking(book: &StockBook, end: &End<'_>) -> Option<String> {
    Some(match (book.revisions, book.sales) {
        (0, _) => "No revision was recorded.".to_owned(),
        _ if end.log.diverged_from.is_some() => NO_SINGLE_LOG.to_owned(),
        (_, 0) if book.malformed == 0 => "No purchase was seen.".to_owned(),
        _ if end.info.layout == StockLayout::Sharded && book.shards == 0 => "No shard was seen.".to_owned(),
        _ if end.log.missing > 0 => {
            let revisions = if end.log.missing == 1 { "revision" } else { "revisions" };
            format!("The log lacks {} {revisions} and is complete only up to revision {}.", end.log.missing, end.log.unbroken_until)
        }
        _ if book.malformed > 0 => format!("{} values of the shop could not be parsed.", book.malformed),
        _ if !end.complete => "The record is incomplete: its end is missing.".to_owned(),
        _ => return None,
    })
}
