//! No user gets more tickets for one event than a web shop's limit allows, either by its confirmations or by its list of orders.
//!
//! A web shop's buyers never cancel, so a user's count only grows.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use ticketcd_history::web_shop::ListedOrder;
use ticketcd_history::{Blob, OrderKey};

use super::LIMIT_EXCEEDED;
use crate::core::anomalies::Anomalies;
use crate::shop::anomaly;
use crate::shop::sale::{Order, Outcome, SaleTally, add};

#[derive(Default)]
pub(super) struct Limit {
    tickets_max: i64,
    /// By user and event.
    accounts: BTreeMap<(Blob, Blob), Account>,
    /// For a list that has the orders' keys, but not their users.
    users: FxHashMap<OrderKey, Blob>,
    /// The tickets in accepted orders, by the position of their type.
    accepted: FxHashMap<usize, i64>,
    orders_beyond: u64,
    has_entry_without_user: bool,
}

#[derive(Default)]
struct Account {
    /// The position of one of the event's ticket types.
    kind: usize,
    confirmed: i64,
    accepted: i64,
    listed: i64,
}

fn sum(tickets: impl Iterator<Item = (usize, i64)>) -> i64 {
    tickets.map(|(_, quantity)| quantity).fold(0, i64::saturating_add)
}

impl Limit {
    pub(super) fn new(tickets_max: u32) -> Self {
        Self { tickets_max: tickets_max.into(), ..Self::default() }
    }

    fn account(&mut self, sale: &SaleTally, user: &Blob, kind: usize) -> &mut Account {
        self.accounts.entry((user.clone(), sale.types[kind].offer.event.clone())).or_insert(Account { kind, ..Account::default() })
    }

    /// Says what is wrong with the order, if it is the one that takes its user beyond the limit.
    pub(super) fn count_response(&mut self, sale: &SaleTally, order: &Order) -> Option<String> {
        if sale.shop.lists_keys {
            self.users.insert(order.key, order.user.clone());
        }
        let (limit, tickets) = (self.tickets_max, sum(order.tickets()));
        // A shop without any limit would also refuse an order for which no tickets are left.
        let was_in_stock = order.outcome == Outcome::Sold
            || order.tickets().all(|(kind, quantity)| {
                sale.types[kind].unsold().saturating_sub(self.accepted.get(&kind).copied().unwrap_or(0)) >= quantity
            });
        if order.outcome == Outcome::Accepted {
            order.tickets().for_each(|(kind, quantity)| add(self.accepted.entry(kind).or_default(), quantity));
        }
        let account = self.account(sale, &order.user, order.lines.first()?.kind);
        let (before, is_beyond) = (account.confirmed, account.confirmed.saturating_add(account.accepted).saturating_add(tickets) > limit);
        match order.outcome {
            Outcome::Sold => add(&mut account.confirmed, tickets),
            Outcome::Accepted => add(&mut account.accepted, tickets),
            Outcome::Refused | Outcome::SoldOut => {}
            Outcome::Unavailable | Outcome::Unknown => return None,
        }
        let (after, user) = (account.confirmed, order.user.to_text());
        self.orders_beyond += u64::from(is_beyond && was_in_stock);
        (before <= limit && after > limit)
            .then(|| format!("was confirmed, which gave {user} {after} tickets although the limit is {limit}"))
    }

    pub(super) fn count_entry(&mut self, sale: &SaleTally, entry: &ListedOrder) {
        let user = entry.user.clone().or_else(|| self.users.get(&entry.order?).cloned());
        match (user, sale.tickets_in(entry).next()) {
            (Some(user), Some((kind, _))) => add(&mut self.account(sale, &user, kind).listed, sum(sale.tickets_in(entry))),
            (user, _) => self.has_entry_without_user |= user.is_none(),
        }
    }

    pub(super) fn has_sales(&self) -> bool {
        self.accounts.values().any(|account| account.confirmed > 0 || account.listed > 0)
    }

    /// The orders that tested the limit. An accepted order tests it only if the list shows whose order it is.
    pub(super) fn orders_beyond(&self) -> u64 {
        let is_blind = self.has_entry_without_user && self.accounts.values().any(|account| account.accepted > 0);
        if is_blind { 0 } else { self.orders_beyond }
    }

    /// Reports the users whom only the list shows beyond the limit.
    pub(super) fn report_listed(&self, sale: &SaleTally, anomalies: &mut Anomalies) {
        let limit = self.tickets_max;
        for ((user, _), Account { kind, listed, .. }) in self.accounts.iter().filter(|(_, of)| of.confirmed <= limit && of.listed > limit) {
            let (user, event) = (user.to_text(), sale.types[*kind].of_event());
            let sentence = format!("After the sale, the shop lists {listed} tickets{event} for {user}, although the limit is {limit}.");
            anomalies.add(&LIMIT_EXCEEDED, sale.now, anomaly(None, &[], Vec::new(), vec![sentence]));
        }
    }
}
