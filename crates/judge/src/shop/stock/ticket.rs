//! The stock of one ticket: its own record, its shards, its taken seats, what is held and what is sold.

use std::collections::VecDeque;

use itertools::Itertools;

use super::conflict::{Conflict, Reader, StockChange};
use super::sightings::Sightings;
use crate::shop::find_or_add;
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_model::records::Ticket;

/// How many recent sales are kept for each ticket, to find the two that conflict.
const RECENT_SALES: usize = 64;
/// How many are kept once a ticket has had a conflict. A buyer's read can be out of date by as many sales as there are buyers.
const RECENT_SALES_IN_CONFLICT: usize = 16_384;

#[derive(Default)]
pub(in crate::shop) struct TicketStock {
    pub(in crate::shop) kind: Blob,
    /// How many there were when the ticket was created.
    pub(in crate::shop) total: Option<i64>,
    /// The total in the current record.
    pub(in crate::shop) total_on_record: i64,
    /// Whether the last revision changed `total_on_record`.
    pub(in crate::shop) total_changed: bool,
    pub(in crate::shop) own: StockKey,
    /// Its shards, in the order in which they were first seen. One that was removed stays, empty.
    pub(in crate::shop) shards: Vec<StockKey>,
    /// Whether it is, or was, sold by seat.
    pub(in crate::shop) has_hall: bool,
    /// The taken seats that its record does not include yet, and how many of them the last revision added.
    seats_taken: i64,
    seats_in_revision: i64,
    /// What is reserved and not bought yet.
    pub(in crate::shop) held: i64,
    /// How many tickets are sold according to the purchase records.
    pub(in crate::shop) sold_on_record: i64,
    /// The part of them that this run sold.
    pub(in crate::shop) sold_by_run: i64,
    /// Tickets sold before the record began: neither left when the ticket was first seen, nor in a purchase.
    sold_before: Option<i64>,
    /// The revision that changed it last, and its effect.
    pub(in crate::shop) revision: Revision,
    pub(in crate::shop) sold_in_revision: i64,
    pub(in crate::shop) held_in_revision: i64,
    /// Sales in the last revision that are not of this run.
    others_in_revision: i64,
    /// When its last ticket was sold for the first time.
    pub(in crate::shop) sold_out_at: Option<Nanos>,
    /// Whether the log was whole up to that sale.
    pub(super) is_sell_out_proved: bool,
    /// The last sales.
    sales: VecDeque<StockChange>,
    pub(super) conflicts: u64,
    pub(in crate::shop) conflict: Option<Conflict>,
    pub(in crate::shop) balance: Balance,
}

/// By how much the tickets that are left, held and sold exceed the total; negative if they fall short. Computed once its event
/// is completely seeded.
#[derive(Clone, Copy, Default)]
pub(in crate::shop) struct Balance {
    pub(in crate::shop) before: i64,
    pub(in crate::shop) now: i64,
}

impl Balance {
    pub(super) fn weigh(&mut self, now: i64) {
        *self = Self { before: self.now, now };
    }

    /// The balance, if the last revision caused or changed an imbalance.
    pub(in crate::shop) fn newly_wrong(self) -> Option<Self> {
        if self.now != 0 && self.now != self.before { Some(self) } else { None }
    }
}

/// One key with part of a ticket's stock.
#[derive(Default)]
pub(in crate::shop) struct StockKey {
    /// The shard's number; none for the ticket's own record.
    pub(in crate::shop) number: Option<u32>,
    /// Its stock; none while it does not exist.
    pub(in crate::shop) current: Option<i64>,
    /// Its stock before the revision that wrote it last.
    pub(in crate::shop) before: Option<i64>,
    /// The revision that wrote it last, and the one that did before.
    written: Revision,
    replaced: Revision,
}

impl StockKey {
    fn write(&mut self, revision: Revision, current: Option<i64>) {
        if self.written != revision {
            self.replaced = self.written;
            self.written = revision;
            self.before = self.current;
        }
        self.current = current;
    }
}

impl TicketStock {
    pub(super) fn new(kind: &[u8]) -> Self {
        Self { kind: kind.into(), ..Self::default() }
    }

    /// Prepares for the changes of a revision.
    pub(super) fn begin(&mut self, revision: Revision) {
        if self.revision != revision {
            self.revision = revision;
            self.sold_in_revision = 0;
            self.held_in_revision = 0;
            self.others_in_revision = 0;
            self.total_changed = false;
            self.seats_in_revision = 0;
        }
    }

    pub(super) fn write_record(&mut self, after: Option<&Ticket>) {
        self.own.write(self.revision, after.map(|after| after.current_quantity));
        if let Some(after) = after {
            self.total_changed |= self.total.is_some() && self.total_on_record != after.total_quantity;
            self.total_on_record = after.total_quantity;
            self.total.get_or_insert(after.total_quantity);
        }
    }

    pub(super) fn write_shard(&mut self, number: u32, after: Option<i64>) {
        let new = || StockKey { number: Some(number), ..StockKey::default() };
        find_or_add(&mut self.shards, |shard| shard.number == Some(number), new).write(self.revision, after);
    }

    pub(super) fn take_seats(&mut self, seats: i64) {
        self.has_hall = true;
        self.seats_taken += seats;
        self.seats_in_revision += seats;
    }

    pub(super) fn count_sold(&mut self, quantity: i64, is_own: bool) {
        self.sold_on_record = self.sold_on_record.saturating_add(quantity);
        self.sold_in_revision = self.sold_in_revision.saturating_add(quantity);
        if is_own {
            self.sold_by_run = self.sold_by_run.saturating_add(quantity);
        } else {
            self.others_in_revision = self.others_in_revision.saturating_add(quantity);
        }
    }

    /// Records what an order bought or held, and counts what it held. All changes of one revision for one order, such as turning its hold
    /// into a purchase, are one sale.
    pub(super) fn record_sale(&mut self, order: Option<&str>, user: &Blob, bought: i64, held: i64) {
        self.held = self.held.saturating_add(held);
        self.held_in_revision = self.held_in_revision.saturating_add(held);
        let mut in_revision = self.sales.iter_mut().rev().take_while(|sale| sale.revision == self.revision);
        if let Some(sale) = order.and_then(|order| in_revision.find(|sale| sale.order.as_bytes() == order.as_bytes())) {
            sale.bought = sale.bought.saturating_add(bought);
            sale.held = sale.held.saturating_add(held);
            return;
        }
        let order = order.unwrap_or("without an id").into();
        self.sales.push_back(StockChange { revision: self.revision, order, user: user.clone(), bought, held, ..StockChange::default() });
    }

    /// Call this after all changes of a revision. `at` is when the revision was delivered.
    pub(super) fn close(&mut self, at: Nanos) {
        self.account_for_what_was_before();
        if self.sold_in_revision > 0 && self.total.is_some_and(|total| self.sold() >= total) {
            self.sold_out_at.get_or_insert(at);
        }
        let kept = if self.conflicts == 0 { RECENT_SALES } else { RECENT_SALES_IN_CONFLICT };
        self.sales.drain(..self.sales.len().saturating_sub(kept));
    }

    /// Checks whether the sale of the last revision was computed from the actual stock. Only a sale from a single key shows which
    /// stock it had read; one that moves stock between keys does not.
    pub(super) fn find_conflict(&mut self, event: &Blob, at: Nanos, sender: Option<Reader>, sightings: &Sightings) {
        let Ok(&StockKey { number, before, replaced, current: Some(left), .. }) = self.written().exactly_one() else { return };
        let mut sales = self.sales.iter_mut().rev().take_while(|sale| sale.revision == self.revision).filter(|sale| sale.taken() != 0);
        let Some(sale) = sales.next() else { return };
        sale.at = at;
        sale.shard = number;
        sale.before = before;
        sale.left = left;
        sale.replaced = replaced;
        sale.sender = sender;
        let Some(really) = before else { return };
        // Orders in one transaction cannot conflict with each other.
        if sales.next().is_none() && sale.computed_from() != really {
            let read_at = |sale: &StockChange, version| sightings.read_at(sale, event, &self.kind, version);
            let mut by = StockChange { read_at: read_at(sale, replaced), ..sale.clone() };
            let fits =
                |sale: &&StockChange| sale.revision < by.revision && sale.shard == by.shard && sale.before == Some(by.computed_from());
            let erased = self.sales.iter().filter(fits).rfind(|sale| by.read_at.is_none() && read_at(&by, sale.replaced).is_some());
            let erased = erased.map(|erased| StockChange { read_at: read_at(erased, erased.replaced), ..erased.clone() });
            // In a program, the read of the current stock may be another thread's, so it is not shown.
            if sender.is_some() || by.read_at.is_none() {
                by.read_at = erased.as_ref().and_then(|erased| read_at(&by, erased.replaced));
            }
            let since = erased.as_ref().map_or(by.revision, |erased| erased.revision);
            let later = self.sales.iter().rev().take_while(|sale| since < sale.revision);
            let sales_between = later.filter(|sale| sale.revision < by.revision && sale.shard == by.shard).count();
            self.conflict = Some(Conflict { erased, by, really, sales_between });
            self.conflicts += 1;
        }
    }

    /// A dataset may contain tickets that are already sold: tickets that are missing when the ticket is first seen were sold
    /// before, and a later purchase of another run that leaves the stock unchanged belongs to such a sale.
    fn account_for_what_was_before(&mut self) {
        let (Some(total), Some(accounted)) = (self.total, self.accounted()) else { return };
        let is_untouched = self.held_in_revision == 0 && self.seats_in_revision == 0 && self.written().all(|key| key.before == key.current);
        if self.sold_before.is_none() {
            self.sold_before = Some(total.saturating_sub(accounted));
        } else if is_untouched {
            self.sold_on_record = self.sold_on_record.saturating_sub(self.others_in_revision);
            self.sold_in_revision = self.sold_in_revision.saturating_sub(self.others_in_revision);
        }
    }

    /// Every key with part of its stock.
    fn keys(&self) -> impl Iterator<Item = &StockKey> {
        std::iter::once(&self.own).chain(&self.shards)
    }

    /// The keys of its stock that the last revision wrote.
    pub(in crate::shop) fn written(&self) -> impl Iterator<Item = &StockKey> {
        self.keys().filter(|key| key.written == self.revision)
    }

    /// Whether part of its stock is in shards.
    pub(in crate::shop) fn is_sharded(&self) -> bool {
        self.shards.iter().any(|shard| shard.current.is_some())
    }

    /// What is left in its shards.
    pub(in crate::shop) fn in_shards(&self) -> i64 {
        self.shards.iter().filter_map(|shard| shard.current).fold(0, i64::saturating_add)
    }

    /// The available stock: in its own record and in all shards, less the taken seats. None while it has no record.
    pub(in crate::shop) fn available(&self) -> Option<i64> {
        self.own.current.map(|current| current.saturating_add(self.in_shards()).saturating_sub(self.seats_taken))
    }

    /// How many tickets are sold: those in the purchase records, plus those that were sold before the history began.
    pub(in crate::shop) fn sold(&self) -> i64 {
        self.sold_on_record.saturating_add(self.sold_before.unwrap_or(0))
    }

    /// The same, if the run has sold this many.
    pub(in crate::shop) fn sold_with(&self, by_run: i64) -> i64 {
        self.sold().saturating_sub(self.sold_by_run).saturating_add(by_run)
    }

    /// Whether the last revision sold tickets that do not exist.
    pub(in crate::shop) fn was_just_oversold(&self) -> bool {
        self.sold_in_revision > 0 && self.total.is_some_and(|total| self.sold() > total)
    }

    /// The available stock before the last revision.
    pub(in crate::shop) fn available_before(&self) -> i64 {
        let before = |key: &StockKey| if key.written == self.revision { key.before } else { key.current };
        self.keys().filter_map(before).fold(self.seats_in_revision - self.seats_taken, i64::saturating_add)
    }

    /// The sum of the tickets that are left, held and sold.
    pub(in crate::shop) fn accounted(&self) -> Option<i64> {
        Some(self.available()?.saturating_add(self.held).saturating_add(self.sold()))
    }

    /// The conflict of the last revision, if it had one.
    pub(in crate::shop) fn last_conflict(&self) -> Option<&Conflict> {
        self.conflict.as_ref().filter(|conflict| conflict.by.revision == self.revision)
    }

    /// The sales of the last revision.
    pub(in crate::shop) fn last_sales(&self) -> impl Iterator<Item = &StockChange> {
        self.sales.iter().filter(|sale| sale.revision == self.revision)
    }
}
