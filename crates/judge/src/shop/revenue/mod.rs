//! Revenue, counted in three ways that must agree to the cent, for each event:
//!
//! * counters: Σ price × (total − current) over its tickets, less what is in shards or held, which is neither left in the
//!   ticket nor sold, plus the taken seats of a hall that is still open;
//! * records: Σ price × quantity over the purchases in the data, where cancellations have negative quantities;
//! * receipts: Σ of the buyers' receipts for purchases less those for refunds, plus the orders with an unknown outcome that
//!   are in the data (resolved by order id), plus purchases that are not of this run.
//!
//! Source: query 2 of the original TickETCD (total revenue per event type) and double-entry book-keeping. Counters and records
//! are compared at the last revision of the log, which writes both at once. Receipts are compared only if the record is
//! complete: in a truncated record, the log may end before the last receipt. If the log does not explain the members' final data, counters
//! and records are taken from that data instead.
//!
//! Sums are `i128`: no amount of sales overflows them.

mod book;
mod recount;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use self::book::Book;
use super::final_data::{FinalData, Holdings};
use super::{Demand, NO_SINGLE_LOG, anomaly};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::evidence::Evidence;
use crate::core::phrase::{Mention, Phrase};
use crate::core::verdict::{Anomaly, EventStock, Finding, RevenueRow};
use crate::shop::replay::{self, EventState, ShopChange};
use ticketcd_history::annotation::{OrderClosed, OrderOutcome};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision, seconds};
use ticketcd_model::records::Purchase;
use ticketcd_model::{Keyspace, Total};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Revenue.as_str(),
    promise: "For each event type, the stock counters, the purchase records and the buyers' receipts show the same revenue, to the cent.",
    source: "the shop's revenue query, and double-entry bookkeeping",
    kinds: &[&COUNTERS_DIFFER_FROM_RECORDS, &RECEIPTS_DIFFER_FROM_RECORDS],
    ..super::SHOP_CHECK
};

pub static RECEIPTS: Evidence = Evidence::new(&CHECK, "receipts");

pub static COUNTERS_DIFFER_FROM_RECORDS: AnomalyKind =
    AnomalyKind::new("counters_differ_from_records", "The stock counters and the purchase records show different revenue.")
        .with_details("Record each line with the price of a single ticket, exactly as the ticket has it.");
pub static RECEIPTS_DIFFER_FROM_RECORDS: AnomalyKind =
    AnomalyKind::new("receipts_differ_from_records", "The buyers' receipts and the purchase records show different revenue.")
        .with_details("Charge what the purchase record says, and leave the records of earlier orders as they are.");

/// For this many of the best-selling events, the finding includes the stock over time.
const HOT_EVENTS: usize = 4;

const SECOND: Nanos = 1_000_000_000;

/// The type of an event without a record.
const NO_TYPE: &str = "(no event record)";

#[derive(Default)]
pub struct Revenue {
    run_tag: Box<str>,
    keys: Keyspace,
    books: FxHashMap<Blob, Book>,
    /// Orders that are open or whose outcome is unknown, and those whose receipts and entries differ so far.
    accounts: FxHashMap<OrderKey, Account>,
    receipts: u64,
    demand: Demand,
    has_purchases: bool,
    reserves: bool,
    /// A web shop is tested unmodified, and may store its purchases without prices, as the original does.
    may_omit_prices: bool,
    /// Receipts of cancellations.
    refunds: u64,
    revisions: u64,
    last_revision: Revision,
    last_acknowledged: Revision,
    /// Lines without a price, as the original wrote them.
    unpriced_lines: u64,
    repriced_tickets: u64,
    now: Nanos,
    /// When the measurement window began.
    measured: Option<Nanos>,
    /// The second from which the log is no evidence.
    unproven_from: Option<u64>,
    has_order_ids: bool,
    final_data: Option<FinalData>,
}

/// What an order cost its buyer, and what its entries in the data are worth, in cents.
struct Account {
    event: Blob,
    /// Whether the buyer has received neither a receipt nor a refusal.
    is_uncertain: bool,
    /// The amount on the receipt, if there is one.
    paid: Option<i128>,
    recorded: i128,
    /// The revision that wrote its entry.
    revision: Revision,
    /// Whether one of the order's entries was removed after the order had been settled.
    has_gone: bool,
}

impl Account {
    fn new(event: &Blob, has_gone: bool) -> Self {
        Self { event: event.clone(), is_uncertain: false, paid: None, recorded: 0, revision: 0, has_gone }
    }

    /// Describes how the receipt and the entries differ.
    fn mismatch(&self) -> String {
        match (self.paid, self.recorded) {
            (None, recorded) if self.has_gone => format!("lost an entry of {} at revision {}", Total(-recorded), self.revision),
            (None, recorded) => format!("has entries of {} without a receipt", Total(recorded)),
            (Some(paid), 0) => format!("has a receipt of {} and no entry", Total(paid)),
            (Some(paid), recorded) => format!("has a receipt of {} and an entry of {}", Total(paid), Total(recorded)),
        }
    }
}

impl Check for Revenue {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Annotation | ObservationKind::Event | ObservationKind::Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(event) = observation {
            self.demand.observe(event);
            if let Some(final_data) = &mut self.final_data {
                final_data.observe(event);
            }
        }
        match observation {
            Observation::Event(Event::OrderPlaced(placed)) => self.placed(placed.order, &placed.event, placed.sent),
            Observation::Event(Event::CancelPlaced(placed)) => self.placed(placed.order, &placed.event, placed.sent),
            Observation::Event(Event::OrderClosed(closed)) => self.closed(closed),
            Observation::Event(Event::Phase(began)) if began.phase == Phase::Measurement => self.measured = Some(began.at),
            Observation::Revision(revision) => self.revision(revision),
            _ => {}
        }
    }

    fn recount(&mut self) {
        self.final_data = Some(FinalData::new(self.keys.clone(), self.has_order_ids.then(|| self.run_tag.clone())));
    }

    fn applies(&self) -> bool {
        (self.demand.may_be() || self.has_purchases) && !(self.may_omit_prices && self.unpriced_lines > 0)
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let members = self.final_data.take().map(FinalData::finish).unwrap_or_default();
        match Holdings::fullest(&members) {
            Some(holdings) => self.restate(holdings),
            None if end.log.diverged_from.is_some() => {
                let counts = evidence([(RECEIPTS.name, self.receipts)]);
                return Anomalies::default().into_finding(&CHECK, counts, Some(NO_SINGLE_LOG.to_owned()));
            }
            None => self.name_first_mismatches(),
        }
        let mut unknown_applied = 0;
        for account in self.accounts.values().filter(|account| account.is_uncertain && account.recorded != 0) {
            self.books.entry(account.event.clone()).and_modify(|book| book.unknown += account.recorded);
            unknown_applied += 1;
        }
        let mut reasons = self.reasons(end);
        let mut anomalies = Anomalies::default();
        let has_whole_log = end.log.missing == 0;
        let has_all_prices = self.unpriced_lines == 0;
        let can_compare_receipts = has_whole_log && has_all_prices && end.complete && self.last_acknowledged <= self.last_revision;
        let can_compare_counters = has_whole_log && has_all_prices && self.repriced_tickets == 0;
        let mut unexplained = 0;
        let mut events: Vec<(&Blob, &Book)> = self.books.iter().collect();
        events.sort_unstable_by_key(|(event, _)| *event);
        for (event, book) in events.iter().filter(|(_, book)| !book.is_unreadable) {
            let receipts = book.receipts + book.unknown + book.other;
            let counters_differ = can_compare_counters && !book.counters_agree();
            if counters_differ && book.earned_before != 0 {
                unexplained += 1;
            } else if counters_differ {
                let mismatch = self.mismatch(event, "the ticket counters", book.by_counters(), book.records, book.wrong_price.as_ref());
                anomalies.add(&COUNTERS_DIFFER_FROM_RECORDS, self.now, mismatch);
            }
            if can_compare_receipts && receipts != book.records {
                let mismatch =
                    self.mismatch(event, "the receipts and resolved orders", receipts, book.records, book.wrong_receipt.as_ref());
                anomalies.add(&RECEIPTS_DIFFER_FROM_RECORDS, self.now, mismatch);
            }
        }
        if unexplained > 0 {
            reasons.push(format!(
                "For {unexplained} events, tickets had been sold before the record began, and no purchase records account for them."
            ));
        }
        let revenue = table(&events, &mut reasons);
        let counts = evidence([
            ("events", self.books.len() as u64),
            (RECEIPTS.name, self.receipts),
            ("refunds", self.refunds),
            ("unknown_applied", unknown_applied),
            ("revisions", self.revisions),
        ]);
        Finding { revenue, stock: hot_events(&events), ..anomalies.into_finding(&CHECK, counts, reasons) }
    }
}

impl Revenue {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            run_tag: info.run_tag.as_str().into(),
            keys: Keyspace::new(info.prefix.as_str()),
            may_omit_prices: info.sources().api.is_some(),
            reserves: info.reservation_nanos.is_some(),
            has_order_ids: info.sources().has_order_ids,
            ..Self::default()
        }
    }

    fn placed(&mut self, order: OrderKey, event: &Blob, sent: Nanos) {
        self.accounts.entry(order).or_insert_with(|| Account::new(event, false)).is_uncertain = true;
        self.now = self.now.max(sent);
    }

    fn closed(&mut self, closed: &OrderClosed) {
        self.now = self.now.max(closed.done);
        let Some(account) = self.accounts.get_mut(&closed.order).filter(|account| account.is_uncertain) else { return };
        account.is_uncertain = matches!(closed.outcome, OrderOutcome::Unknown | OrderOutcome::Sold { .. }) && closed.receipt().is_none();
        if let OrderOutcome::Sold { revision } = &closed.outcome
            && !account.is_uncertain
        {
            self.receipts += 1;
            self.refunds += u64::from(closed.paid_cents < 0);
            self.last_acknowledged = self.last_acknowledged.max(*revision);
            let paid = i128::from(closed.paid_cents);
            account.paid = Some(paid);
            self.books.entry(account.event.clone()).or_default().receipts += paid;
        }
        self.settle(closed.order);
    }

    /// Forgets an order once its outcome is known and its receipt agrees with its entries.
    fn settle(&mut self, order: OrderKey) {
        if self.accounts.get(&order).is_some_and(|account| !account.is_uncertain && account.paid.unwrap_or(0) == account.recorded) {
            self.accounts.remove(&order);
        }
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        self.revisions += 1;
        self.last_revision = revision.revision;
        self.now = self.now.max(revision.at);
        let second = self.measured.map_or(0, |measured| revision.at.saturating_sub(measured) / SECOND);
        if revision.after_hole {
            self.unproven_from.get_or_insert(second);
        }
        for change in replay::changes(revision) {
            match change {
                // The type is kept if the event is deleted, because its sales still count.
                ShopChange::Event { event, after: Some(EventState { name, kind, .. }) } => {
                    let book = self.book(event);
                    if book.event_type.as_ref().is_none_or(|known| known.as_bytes() != kind.as_bytes()) {
                        book.event_type = Some(kind.to_text());
                    }
                    if book.name.as_bytes() != name.as_bytes() {
                        book.name = name.to_text();
                    }
                }
                ShopChange::Ticket { event, kind, before, after } => {
                    if let (Some(before), Some(after)) = (before, after)
                        && before.price != after.price
                    {
                        self.repriced_tickets += 1;
                    }
                    let book = self.book(event);
                    book.write_ticket(kind, before.as_ref(), after.as_ref());
                    book.record_stock(second);
                }
                ShopChange::Shard { event, kind, before, after, .. } => {
                    let moved = after.unwrap_or(0).saturating_sub(before.unwrap_or(0));
                    let book = self.book(event);
                    book.put_aside(kind.as_bytes(), moved, None);
                    book.record_stock(second);
                }
                ShopChange::Seat { event, kind, taken, .. } | ShopChange::Hall { event, kind, taken } => {
                    let book = self.book(event);
                    book.put_aside(kind.as_bytes(), -taken, None);
                    book.record_stock(second);
                }
                ShopChange::Hold { event, before, after, .. } => {
                    let book = self.book(event);
                    for (record, sign) in [(before, -1), (after, 1)] {
                        for line in record.iter().flat_map(|record| &record.tickets) {
                            book.put_aside(line.kind.as_bytes(), line.quantity.saturating_mul(sign), line.price);
                        }
                    }
                    book.record_stock(second);
                }
                ShopChange::Purchases { event, added, removed, .. } => {
                    self.has_purchases = true;
                    for purchase in added {
                        self.record(event, purchase, 1);
                    }
                    for purchase in removed {
                        self.record(event, purchase, -1);
                    }
                    self.book(event).record_stock(second);
                }
                ShopChange::Malformed { event, .. } => self.book(event).is_unreadable = true,
                _ => {}
            }
        }
    }

    fn book(&mut self, event: &Blob) -> &mut Book {
        let book = self.books.entry(event.clone()).or_default();
        if self.reserves && book.at_list_prices.is_none() {
            book.at_list_prices = Some(0);
        }
        book
    }

    /// Books a purchase entry. `sign` is 1 if the entry was added to the data, and -1 if it was removed.
    fn record(&mut self, event: &Blob, purchase: &Purchase, sign: i128) {
        let cents: i128 = purchase.tickets.iter().filter_map(|line| Some(sign * line.price?.times(line.quantity))).sum();
        self.unpriced_lines += purchase.tickets.iter().filter(|line| line.price.is_none()).count() as u64;
        let book = self.books.entry(event.clone()).or_default();
        if sign > 0 {
            let order = purchase.id.as_deref().unwrap_or("without an id");
            for line in &purchase.tickets {
                book.compare_price(order, line);
            }
        }
        book.records += cents;
        if let Some(before) = book.at_list_prices {
            let listed = purchase.tickets.iter().filter_map(|line| Some(sign * book.price(line.kind.as_bytes())?.times(line.quantity)));
            book.at_list_prices = Some(listed.fold(before, i128::saturating_add));
        }
        let tickets = purchase.tickets.iter().fold(0_i64, |sum, line| sum.saturating_add(line.quantity));
        book.sold = if sign > 0 { book.sold.saturating_add(tickets) } else { book.sold.saturating_sub(tickets) };
        match purchase.id.as_deref().and_then(|id| OrderKey::in_run(&self.run_tag, id)) {
            None => book.other += cents,
            Some(key) => {
                let account = self.accounts.entry(key).or_insert_with(|| Account::new(event, sign < 0));
                if account.recorded == 0 {
                    account.revision = self.last_revision;
                }
                account.recorded += cents;
                self.settle(key);
            }
        }
    }

    /// For each event, remembers the first order whose receipt and entries differ. Orders with both a receipt and an entry come first, and
    /// then orders that only have a receipt.
    fn name_first_mismatches(&mut self) {
        let mut wrong: Vec<(&OrderKey, &Account)> = self.accounts.iter().filter(|(_, account)| !account.is_uncertain).collect();
        wrong.sort_unstable_by_key(|(key, account)| (account.paid.is_none(), account.recorded == 0, account.revision, **key));
        for (key, account) in wrong {
            let order = || (OrderId { run: self.run_tag.clone(), key: *key }.to_string(), account.mismatch());
            self.books.entry(account.event.clone()).or_default().wrong_receipt.get_or_insert_with(order);
        }
    }

    /// The reasons why the revenue could not be checked completely.
    fn reasons(&self, end: &End<'_>) -> Vec<String> {
        let has_order_ids = self.has_order_ids;
        let mut reasons = Vec::new();
        if self.revisions == 0 {
            reasons.push("No revision was delivered.");
        }
        if self.books.values().any(|book| book.is_unreadable) {
            reasons.push("The revenue of events with unreadable values was not checked.");
        }
        // The buyers of a user's program are not recorded, so such a run has counters and records, but no receipts.
        if self.receipts == 0 && self.unpriced_lines == 0 && has_order_ids {
            reasons.push("No order was acknowledged.");
        }
        if !self.has_purchases && !has_order_ids {
            reasons.push("No purchase was seen.");
        }
        if end.log.missing > 0 {
            reasons.push("The log of revisions has a gap.");
        }
        if !end.complete {
            reasons.push("The record is incomplete, so receipts cannot be compared with records.");
        }
        if self.last_acknowledged > self.last_revision {
            reasons.push("The log ends before the last receipt.");
        }
        if self.unpriced_lines > 0 {
            reasons.push("Some purchases have no price.");
        }
        if self.repriced_tickets > 0 {
            reasons.push("Ticket prices were changed, so the counters do not show what was paid.");
        }
        reasons.into_iter().map(str::to_owned).collect()
    }

    /// Builds the anomaly for an event whose revenue according to `source` differs from its revenue according to the purchase records.
    fn mismatch(&self, event: &Blob, source: &str, cents: i128, records: i128, first: Option<&(String, String)>) -> Anomaly {
        const RECORDS: &str = "the purchase records";
        let key = self.keys.event(event.to_text());
        let (more, less) = if cents > records { (source, RECORDS) } else { (RECORDS, source) };
        let difference = cents.max(records) - cents.min(records);
        let sums = format!("{} by {source} and {} by {RECORDS}", Total(cents), Total(records));
        let mut explanation = vec![
            Phrase::from(format!("At revision {} ({:.3} s), the revenue of ", self.last_revision, seconds(self.now)))
                + Phrase::mentioning(Mention::Event(event.to_text()), key.to_text())
                + format!(" is {sums}."),
            format!("By {more}, it is {} higher than by {less}.", Total(difference)).into(),
        ];
        let mut orders = Vec::new();
        if let Some((order, what)) = first {
            explanation.push(format!("The first order that does not match is {order}: it {what}.").into());
            orders.push(order.clone());
        }
        let severity = u64::try_from(difference).unwrap_or(u64::MAX);
        Anomaly { severity, ..anomaly(Some(self.last_revision), &[key], orders, explanation) }
    }
}

/// The stock of the events that sold most, over time.
fn hot_events(events: &[(&Blob, &Book)]) -> Vec<EventStock> {
    let mut sold: Vec<&(&Blob, &Book)> = events.iter().filter(|(_, book)| !book.seconds.is_empty()).collect();
    sold.sort_by_key(|(_, book)| std::cmp::Reverse(book.seconds.iter().map(|second| second.sold).max()));
    sold.truncate(HOT_EVENTS);
    sold.iter().map(|(event, book)| EventStock { event: event.to_text(), name: book.name.clone(), seconds: book.seconds.clone() }).collect()
}

/// The sums by event type. Sums that are too large for the table are clamped, which makes the verdict unknown.
fn table(events: &[(&Blob, &Book)], reasons: &mut Vec<String>) -> Vec<RevenueRow> {
    let mut sums: BTreeMap<&str, [i128; 5]> = BTreeMap::new();
    for (_, book) in events {
        let row = sums.entry(book.event_type.as_deref().unwrap_or(NO_TYPE)).or_default();
        for (sum, cents) in row.iter_mut().zip([book.by_counters(), book.records, book.receipts, book.unknown, book.other]) {
            *sum += cents;
        }
    }
    let mut fit = |cents: i128| {
        i64::try_from(cents).unwrap_or_else(|_| {
            reasons.push("A sum is too large for the table.".to_owned());
            if cents < 0 { i64::MIN } else { i64::MAX }
        })
    };
    let row = |(event_type, sums): (&str, [i128; 5])| {
        let [counters_cents, records_cents, receipts_cents, unknown_cents, other_cents] = sums.map(&mut fit);
        RevenueRow { event_type: event_type.to_owned(), counters_cents, records_cents, receipts_cents, unknown_cents, other_cents }
    };
    sums.into_iter().map(row).collect()
}
