//! Each listed order costs the price of its tickets, and the list, the stock and the receipts show the same revenue.

use rustc_hash::FxHashMap;
use ticketcd_history::OrderKey;
use ticketcd_history::web_shop::{WebShopEvent, WebShopInfo};
use ticketcd_model::Cents;

use super::Rule;
use super::books::difference;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::check::{CheckInfo, End};
use crate::core::verdict::{Finding, RevenueRow};
use crate::shop::revenue::{CHECK, COUNTERS_DIFFER_FROM_RECORDS, RECEIPTS, RECEIPTS_DIFFER_FROM_RECORDS};
use crate::shop::sale::{Order, Outcome, SaleTally, TicketType, add};

/// Where the shop states no amount, the tickets count at their prices.
#[derive(Default)]
pub(super) struct Revenue {
    paid_cents: i64,
    listed_cents: i64,
    /// What the listed orders should have cost.
    due_cents: i64,
    receipts: u64,
    listed_amounts: u64,
    /// What each order without a definite response can still add to the list, and what such orders have added.
    unknown: FxHashMap<OrderKey, i64>,
    listed_unknown_cents: i64,
    anomalies: Anomalies,
}

fn worth(sale: &SaleTally, tickets: impl Iterator<Item = (usize, i64)>) -> i64 {
    tickets.map(|(kind, quantity)| sale.types[kind].worth(quantity)).fold(0, i64::saturating_add)
}

impl Rule for Revenue {
    const CHECK: &'static CheckInfo = &CHECK;

    fn can_judge(shop: WebShopInfo) -> bool {
        shop.lists_orders && (shop.reports_amounts || shop.lists_amounts)
    }

    fn order_closed(&mut self, sale: &SaleTally, order: Order) {
        if order.outcome == Outcome::Sold {
            self.receipts += u64::from(order.paid_cents.is_some());
            add(&mut self.paid_cents, order.paid_cents.unwrap_or_else(|| worth(sale, order.tickets())));
        } else if matches!(order.outcome, Outcome::Accepted | Outcome::Unknown) {
            self.unknown.insert(order.key, worth(sale, order.tickets()));
        }
    }

    fn observe(&mut self, sale: &SaleTally, event: &WebShopEvent) {
        let WebShopEvent::Listed(entry) = event else { return };
        let due = worth(sale, sale.tickets_in(entry));
        let listed = entry.amount_cents.unwrap_or(due);
        self.listed_amounts += u64::from(entry.amount_cents.is_some());
        add(&mut self.listed_cents, listed);
        add(&mut self.due_cents, due);
        if let Some(open) = entry.order.and_then(|key| sale.open.get(&key)) {
            self.unknown.entry(open.key).or_insert_with(|| worth(sale, open.tickets()));
        }
        if let Some(rest) = entry.order.and_then(|key| self.unknown.get_mut(&key)) {
            let part = due.min(*rest).max(0);
            *rest -= part;
            add(&mut self.listed_unknown_cents, part);
        }
        if listed != due {
            let tickets = sale.in_words(sale.tickets_in(entry));
            let sentence = format!("The shop lists an order for {tickets} at {}, but these tickets cost {}.", Cents(listed), Cents(due));
            self.anomalies.add(&COUNTERS_DIFFER_FROM_RECORDS, sale.now, difference(listed, due, sentence));
        }
    }

    fn applies(&self, sale: &SaleTally) -> bool {
        sale.is_list_complete() || !self.anomalies.is_empty()
    }

    fn finish(mut self, sale: SaleTally, _: &End<'_>) -> Finding {
        if !sale.is_list_complete() {
            return self.anomalies.into_finding(&CHECK, evidence([]), None);
        }
        let total = |tickets: fn(&TicketType) -> i64| worth(&sale, sale.types.iter().map(tickets).enumerate());
        let unknown_by_quantity = total(|kind| kind.books.listed.saturating_sub(kind.confirmed).min(kind.uncertain).max(0));
        let row = RevenueRow {
            event_type: "all".to_owned(),
            counters_cents: total(|kind| kind.taken().unwrap_or(0)),
            records_cents: self.listed_cents,
            receipts_cents: self.paid_cents,
            unknown_cents: if sale.shop.lists_keys { self.listed_unknown_cents } else { unknown_by_quantity },
            other_cents: 0,
        };
        // If the wrong amounts are the whole difference, each of them has been reported already.
        let has_other_gap = sale.shop.reads_stock && row.counters_cents != self.due_cents;
        let sources = [
            (has_other_gap, &COUNTERS_DIFFER_FROM_RECORDS, "the stock", row.counters_cents),
            (
                sale.shop.reports_amounts,
                &RECEIPTS_DIFFER_FROM_RECORDS,
                "the receipts",
                row.receipts_cents.saturating_add(row.unknown_cents),
            ),
        ];
        for (_, kind, source, cents) in sources.into_iter().filter(|(is_known, .., cents)| *is_known && *cents != row.records_cents) {
            let sentence = format!("The revenue is {} by {source}, and {} by the list of orders.", Cents(cents), Cents(row.records_cents));
            self.anomalies.add(kind, sale.now, difference(cents, row.records_cents, sentence));
        }
        let counts = evidence([(RECEIPTS.name, self.receipts.max(self.listed_amounts))]);
        // With ticketcd's keys, the figures are the stored side's.
        Finding { revenue: Vec::from_iter((!sale.shop.uses_keys).then_some(row)), ..self.anomalies.into_finding(&CHECK, counts, None) }
    }
}
