//! What became of each fan of a crowd. The table of outcomes and the export of orders both come from here, so they cannot disagree.
//!
//! This takes two passes over the orders, which stay on disk. The first notes when the fans who got tickets had arrived, and the second
//! decides each fan. Memory grows with the sales, and not with the crowd.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::fate::{Demand, Fate};
use ticketcd_history::run_info::CrowdInfo;
use ticketcd_history::{Blob, Nanos};
use ticketcd_judge::core::Sorter;

use super::web_shop::WebShopBooks;
use super::{Order, Orders, joined};
use crate::measuring::fates::{FateTable, Wait, WaitTally, count_up_to};
use crate::measuring::figure::Unfinished;
use crate::measuring::orders::OrderResult;
use crate::measuring::statistics::Statistics;

/// What happened to a fan that no wait shows. `None` means that a web shop leaves it open.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Harms {
    pub(crate) is_overtaken: Option<bool>,
    pub(crate) is_charged_after_leaving: Option<bool>,
}

/// Each ticket type, by its event and its name.
#[derive(Default)]
pub(super) struct Stock(BTreeMap<String, BTreeMap<String, TicketType>>);

#[derive(Default)]
struct TicketType {
    tickets: i64,
    /// The orders that took these tickets, and the orders that took them or may have.
    taken: Takings,
    maybe_taken: Takings,
}

/// The arrival of each order with its tickets. After [`Takings::accumulate`], each entry also includes the tickets of the earlier ones.
#[derive(Default)]
struct Takings(Vec<(Nanos, i64)>);

impl Takings {
    fn accumulate(&mut self) {
        self.0.sort_unstable();
        let mut sum = 0_i64;
        for (_, tickets) in &mut self.0 {
            sum = sum.saturating_add(*tickets);
            *tickets = sum;
        }
    }

    /// The tickets of the orders that arrived no later than this. Fans who arrive together cannot overtake each other.
    fn until(&self, arrival: Nanos) -> i64 {
        let earlier = &self.0[..self.0.partition_point(|(at, _)| *at <= arrival)];
        earlier.last().map_or(0, |(_, tickets)| *tickets)
    }
}

impl Stock {
    /// The first offer counts, because it is the one from before the sale.
    pub(super) fn offer(&mut self, event: &Blob, kind: &Blob, tickets: i64) {
        let types = self.0.entry(event.to_text()).or_default();
        types.entry(kind.to_text()).or_insert_with(|| TicketType { tickets, ..TicketType::default() });
    }
}

/// Who arrived when, and got which tickets.
pub(super) struct Queue {
    patience_us: u64,
    stock: Stock,
    /// Whether an order without a record is known to have had no effect.
    shows_each_order: bool,
}

impl Queue {
    /// Whether an order took effect, if that is known.
    fn took_effect(&self, order: &Order) -> Option<bool> {
        if order.records > 0 || order.result == Some(OrderResult::Sold) {
            return Some(true);
        }
        let is_open = order.is_unknown || order.result.is_none();
        (self.shows_each_order || !is_open).then_some(false)
    }

    fn add(&mut self, order: &Order) {
        let Some(placement) = order.placement else { return };
        let took_effect = self.took_effect(order);
        let Some(types) = self.stock.0.get_mut(&order.request.event).filter(|_| took_effect != Some(false)) else { return };
        for (kind, quantity) in &order.request.quantities {
            let Some(tickets) = types.get_mut(kind) else { continue };
            tickets.maybe_taken.0.push((placement.due, *quantity));
            if took_effect == Some(true) {
                tickets.taken.0.push((placement.due, *quantity));
            }
        }
    }

    /// Whether the earlier arrivals had left enough for this order, and later arrivals then took too much of that.
    fn was_overtaken(&self, order: &Order, takings: fn(&TicketType) -> &Takings) -> bool {
        let (Some(placement), Some(types)) = (order.placement, self.stock.0.get(&order.request.event)) else { return false };
        let mut has_lost_to_later_fans = false;
        for (kind, quantity) in &order.request.quantities {
            let Some(tickets) = types.get(kind) else { return false };
            let taken_earlier = takings(tickets).until(placement.due);
            if tickets.tickets.saturating_sub(taken_earlier) < *quantity {
                return false;
            }
            has_lost_to_later_fans |= tickets.maybe_taken.until(Nanos::MAX) > tickets.maybe_taken.until(placement.due);
        }
        has_lost_to_later_fans
    }

    /// Whether too few tickets for this order were left in the end.
    fn is_gone(&self, order: &Order, takings: fn(&TicketType) -> &Takings) -> bool {
        let Some(types) = self.stock.0.get(&order.request.event) else { return false };
        let left = |tickets: &TicketType| tickets.tickets.saturating_sub(takings(tickets).until(Nanos::MAX));
        order.request.quantities.iter().any(|(kind, quantity)| types.get(kind).is_some_and(|tickets| left(tickets) < *quantity))
    }

    /// Passes each order on to `emit`. The last order of each fan gets that fan's wait and harms, and the others lose their waits.
    pub(super) fn decide(&self, orders: impl Iterator<Item = Order>, mut emit: impl FnMut(Order)) {
        let fan_of = |order: &Order| order.placement.filter(|_| order.wait.is_some()).map(|placement| placement.buyer);
        for (fan, orders) in &orders.chunk_by(fan_of) {
            if fan.is_none() {
                orders.for_each(&mut emit);
                continue;
            }
            let mut orders = orders.collect_vec();
            let decided = self.decide_fan(&orders);
            orders.iter_mut().for_each(|order| order.wait = None);
            if let (Some(last), Some((wait, harms))) = (orders.last_mut(), decided) {
                last.wait = Some(wait);
                last.harms = Some(harms);
            }
            orders.into_iter().for_each(&mut emit);
        }
    }

    fn decide_fan(&self, orders: &[Order]) -> Option<(Wait, Harms)> {
        let last = orders.last()?;
        let of_order = last.wait?;
        let (fate, microseconds) = match of_order.fate {
            // The shop goes on with an order after its fan has left.
            _ if of_order.microseconds > self.patience_us => (Fate::GaveUp, self.patience_us),
            Fate::Failed => (Fate::GaveUp, of_order.microseconds),
            fate => (fate, of_order.microseconds),
        };
        // A fan who gave up has stopped waiting, so unlike a timeout, that is the whole wait.
        let wait = Wait { fate, microseconds, is_lower_bound: fate == Fate::Unfinished };

        let took_effect = self.took_effect(last);
        let has_missed_out =
            |got_nothing: bool, takings| fate == Fate::SoldOut || fate == Fate::GaveUp && got_nothing && self.is_gone(last, takings);
        let came_in_time = |takings| orders.iter().any(|order| self.was_overtaken(order, takings));
        let is_certain =
            has_missed_out(took_effect == Some(false), |tickets| &tickets.taken) && came_in_time(|tickets| &tickets.maybe_taken);
        let is_possible =
            has_missed_out(took_effect != Some(true), |tickets| &tickets.maybe_taken) && came_in_time(|tickets| &tickets.taken);
        let harms = Harms {
            is_overtaken: (is_certain == is_possible).then_some(is_certain),
            is_charged_after_leaving: if fate == Fate::GaveUp { took_effect } else { Some(false) },
        };
        Some((wait, harms))
    }
}

/// How many fans suffered a harm, and for how many more that is not known.
#[derive(Default)]
struct HarmCount {
    certain: u64,
    unknown: u64,
}

impl HarmCount {
    fn add(&mut self, is_harmed: Option<bool>) {
        match is_harmed {
            Some(is_harmed) => self.certain += u64::from(is_harmed),
            None => self.unknown += 1,
        }
    }
}

impl Orders {
    pub(super) fn queue(&mut self, crowd: CrowdInfo, parts: &mut Sorter<Order>, statistics: &Statistics) -> Queue {
        let mut queue = Queue {
            patience_us: crowd.patience_nanos / 1_000,
            stock: std::mem::take(&mut self.stock),
            shows_each_order: self.books.as_ref().is_none_or(WebShopBooks::shows_each_order),
        };
        joined(parts, statistics).for_each(|order| queue.add(&order));
        for tickets in queue.stock.0.values_mut().flat_map(BTreeMap::values_mut) {
            tickets.taken.accumulate();
            tickets.maybe_taken.accumulate();
        }
        queue
    }

    /// What became of the fans. None if the load was not a crowd, or no fan arrived.
    pub(crate) fn into_fates(mut self, statistics: &Statistics) -> Option<FateTable> {
        let crowd = self.crowd?;
        let mut parts = std::mem::take(&mut self.parts);
        let queue = self.queue(crowd, &mut parts, statistics);
        let mut waits = WaitTally::new(statistics.wait_bound());
        let mut overtaken = HarmCount::default();
        let mut charged = HarmCount::default();
        let mut arrived = 0;
        queue.decide(joined(&mut parts, statistics), |order| {
            if let (Some(wait), Some(harms)) = (order.wait, order.harms) {
                arrived += 1;
                waits.add(wait);
                overtaken.add(harms.is_overtaken);
                charged.add(harms.is_charged_after_leaving);
            }
        });

        let figure = |harm: HarmCount| Some(count_up_to(harm.certain, harm.unknown, Unfinished::UnlistedOrders));
        let table = waits.into_table(Demand::Fans, u64::from(crowd.fans).saturating_sub(arrived));
        (arrived > 0).then(|| FateTable { overtaken: figure(overtaken), charged_after_leaving: figure(charged), ..table })
    }
}
