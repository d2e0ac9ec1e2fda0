//! The revenue of one event, counted in three ways.

use crate::core::verdict::StockSecond;
use ticketcd_history::Blob;
use ticketcd_model::Cents;
use ticketcd_model::records::{PurchasedTicket, Ticket};

/// The sums of one event, in cents.
#[derive(Default)]
pub(super) struct Book {
    pub(super) event_type: Option<String>,
    pub(super) name: String,
    /// Tickets left, in records, shards and holds.
    pub(super) left: i64,
    /// Tickets sold by the purchase records.
    pub(super) sold: i64,
    /// The stock at the end of each second in which it changed, from the first sale on.
    pub(super) seconds: Vec<StockSecond>,
    pub(super) counters: i128,
    /// The revenue by the counters when the tickets were first seen.
    pub(super) earned_before: i128,
    pub(super) records: i128,
    pub(super) receipts: i128,
    /// The entries of orders with an unknown outcome, and those that are not of this run.
    pub(super) unknown: i128,
    pub(super) other: i128,
    /// For a shop that reserves, the purchase records at their list prices. What the counters show beyond that is reserved.
    pub(super) at_list_prices: Option<i128>,
    /// Whether one of its values could not be read.
    pub(super) is_unreadable: bool,
    /// The price of each ticket.
    prices: Vec<(Blob, Cents)>,
    /// The first order whose receipt differs from its entry, and the first entry with another price than the ticket's: the
    /// order's id, and the difference in words.
    pub(super) wrong_receipt: Option<(String, String)>,
    pub(super) wrong_price: Option<(String, String)>,
}

impl Book {
    pub(super) fn write_ticket(&mut self, kind: &Blob, before: Option<&Ticket>, after: Option<&Ticket>) {
        self.counters += after.map_or(0, earned) - before.map_or(0, earned);
        let left = |ticket: Option<&Ticket>| ticket.map_or(0, |ticket| ticket.current_quantity);
        self.left = self.left.saturating_add(left(after)).saturating_sub(left(before));
        if let (None, Some(after)) = (before, after) {
            self.earned_before += earned(after);
            self.prices.push((kind.clone(), after.price));
        }
    }

    /// Forgets what the log has shown of the stock and the purchases. The receipts and the prices stay.
    pub(super) fn clear(&mut self) {
        self.left = 0;
        self.sold = 0;
        self.counters = 0;
        self.records = 0;
        self.other = 0;
        self.at_list_prices = self.at_list_prices.map(|_| 0);
        self.wrong_price = None;
    }

    /// Books a ticket that was known before [`Self::clear`].
    pub(super) fn restore_ticket(&mut self, ticket: &Ticket) {
        self.counters += earned(ticket);
        self.left = self.left.saturating_add(ticket.current_quantity);
    }

    pub(super) fn price(&self, kind: &[u8]) -> Option<Cents> {
        self.prices.iter().find(|(of, _)| of.as_bytes() == kind).map(|(_, price)| *price)
    }

    /// Books tickets that have left their ticket's record without being sold, such as those in shards or reservations.
    pub(super) fn put_aside(&mut self, kind: &[u8], quantity: i64, price: Option<Cents>) {
        self.left = self.left.saturating_add(quantity);
        self.counters -= price.or_else(|| self.price(kind)).map_or(0, |price| price.times(quantity));
    }

    pub(super) fn compare_price(&mut self, order: &str, line: &PurchasedTicket) {
        let (Some(paid), Some(listed)) = (line.price, self.price(line.kind.as_bytes())) else { return };
        if paid != listed && self.wrong_price.is_none() {
            let what = format!("has an entry of {} {} at {paid} each, but the ticket costs {listed}", line.quantity, line.kind);
            self.wrong_price = Some((order.to_owned(), what));
        }
    }

    /// Records the current stock for this second. Nothing is stored for an event until its first sale, to save memory.
    pub(super) fn record_stock(&mut self, second: u64) {
        if self.sold == 0 && self.seconds.is_empty() {
            return;
        }
        let residual = if self.counters_agree() || self.is_unreadable { 0 } else { self.by_counters() - self.records };
        let residual_cents = i64::try_from(residual).unwrap_or(if residual < 0 { i64::MIN } else { i64::MAX });
        let now = StockSecond { second, left: self.left, sold: self.sold, residual_cents };
        if self.seconds.is_empty() && second > 0 {
            self.seconds.push(StockSecond { second: 0, left: self.left.saturating_add(self.sold), sold: 0, residual_cents: 0 });
        }
        match self.seconds.last_mut() {
            Some(last) if last.second >= second => *last = StockSecond { second: last.second, ..now },
            _ => self.seconds.push(now),
        }
    }

    /// Whether the counters and the records agree. Tickets that were sold before the history began need not have purchase records.
    pub(super) fn counters_agree(&self) -> bool {
        self.by_counters() == self.records || self.counters - self.earned_before == self.records - self.other
    }

    pub(super) fn by_counters(&self) -> i128 {
        self.at_list_prices.map_or(self.counters, |sold| sold.min(self.counters))
    }
}

/// The revenue by the counters of a ticket, in cents.
fn earned(ticket: &Ticket) -> i128 {
    ticket.price.times(ticket.total_quantity) - ticket.price.times(ticket.current_quantity)
}
