//! No user gets more tickets for one event than a web shop's limit allows, either by its confirmations or by its list of orders.
//!
//! A web shop's buyers never cancel, so a user's count only grows.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use ticketcd_history::web_shop::ListedOrder;
use ticketcd_history::{Blob, Nanos, OrderKey};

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
    races: u64,
    has_entry_without_user: bool,
}

#[derive(Default)]
struct Account {
    /// The position of one of the event's ticket types.
    kind: usize,
    confirmed: i64,
    accepted: i64,
    listed: i64,
    /// When the shop confirmed or accepted each order that began within the limit, and its tickets.
    grants: Vec<(Nanos, i64)>,
    /// The same for the latest order that it refused although the responses so far left room for it.
    early_refusal: Option<(Nanos, i64)>,
}

impl Account {
    fn granted(&self) -> i64 {
        self.confirmed.saturating_add(self.accepted)
    }

    /// Notes an order that is not counted yet. Returns whether it was in flight together with another one, and the limit had room for
    /// either but not for both.
    fn note_race(&mut self, order: &Order, tickets: i64, limit: i64) -> bool {
        let total = self.granted().saturating_add(tickets);
        let is_granted = matches!(order.outcome, Outcome::Sold | Outcome::Accepted);
        let meanwhile = self.grants.iter().rev().take_while(|(at, _)| *at > order.sent).map(|(_, tickets)| *tickets);
        let is_second = total > limit && meanwhile.fold(total, i64::saturating_sub) <= limit;
        // The loser's refusal often overtakes the winner's confirmation.
        let is_winner =
            is_granted && self.early_refusal.is_some_and(|(at, refused)| at > order.sent && total.saturating_add(refused) > limit);
        if is_granted && self.granted() <= limit {
            self.grants.push((order.at, tickets));
        } else if order.outcome == Outcome::Refused && total <= limit {
            self.early_refusal = Some((order.at, tickets));
        }
        is_second || is_winner
    }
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
        if matches!(order.outcome, Outcome::Unavailable | Outcome::Unknown) {
            return None;
        }
        let before = account.confirmed;
        let is_beyond = account.granted().saturating_add(tickets) > limit;
        let is_race = account.note_race(order, tickets, limit);
        match order.outcome {
            Outcome::Sold => add(&mut account.confirmed, tickets),
            Outcome::Accepted => add(&mut account.accepted, tickets),
            _ => {}
        }
        let (after, user) = (account.confirmed, order.user.to_text());
        self.orders_beyond += u64::from(is_beyond && was_in_stock);
        self.races += u64::from(is_race && was_in_stock);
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

    /// The orders that tested the limit.
    pub(super) fn orders_beyond(&self) -> u64 {
        if self.is_blind() { 0 } else { self.orders_beyond }
    }

    /// How often two orders raced for what the limit had left.
    pub(super) fn races(&self) -> u64 {
        if self.is_blind() { 0 } else { self.races }
    }

    /// An accepted order tests the limit only if the list shows whose order it is.
    fn is_blind(&self) -> bool {
        self.has_entry_without_user && self.accounts.values().any(|account| account.accepted > 0)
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
