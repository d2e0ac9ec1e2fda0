//! A confirmed order is listed once, a refused one is not, an unknown or accepted one at most once, and nothing else is.
//!
//! Entries are matched with orders by the buyer's key or by the shop's id. The rest can only be compared by their sums for each ticket
//! type and user. Everything is counted in tickets, because a shop may list an order in several entries.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::web_shop::{ListedOrder, WebShopEvent, WebShopInfo};
use ticketcd_history::{Blob, OrderKey, seconds};

use super::Rule;
use super::books::difference;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{CheckInfo, End};
use crate::core::evidence::Evidence;
use crate::core::verdict::Finding;
use crate::shop::ledger::{ACKNOWLEDGED, ALTERED_ORDER, CHECK, DUPLICATE_ORDER, LOST_ORDER, PHANTOM_ORDER, REFUSED_BUT_APPLIED};
use crate::shop::sale::{Order, Outcome, SaleTally, add};
use crate::shop::{anomaly, gaps};

/// The orders with an unknown outcome that could not be looked up. Each of them could hide a mistake in another order.
pub static MATCHED_BY_QUANTITY: Evidence = Evidence::new(&CHECK, "unknown_orders_matched_by_quantity");
/// 1 if the list is known to have every order, and otherwise 0.
pub static COMPLETE_LISTS: Evidence = Evidence::new(&CHECK, "complete_lists");
/// The accepted orders that were looked up in the list, by whether they are there.
pub static ACCEPTED_LISTED: Evidence = Evidence::new(&CHECK, "accepted_orders_listed");
pub static ACCEPTED_UNLISTED: Evidence = Evidence::new(&CHECK, "accepted_orders_not_listed");
/// Of the orders that are not there, those whose tickets never sold out. An acceptance promises no sale, so this is not an anomaly.
pub static ACCEPTED_UNLISTED_IN_STOCK: Evidence = Evidence::new(&CHECK, "accepted_orders_not_listed_despite_stock");

#[derive(Default)]
pub(super) struct Ledger {
    orders: Vec<Order>,
    entries: Vec<ListedOrder>,
    confirmed: u64,
    unknown: u64,
    accepted: u64,
    findings: Findings,
}

#[derive(Default)]
struct Findings {
    anomalies: Anomalies,
    is_list_complete: bool,
    /// Whether something is missing from a list that may be only a first page.
    may_be_elsewhere: bool,
    /// Numbers of accepted orders.
    listed: u64,
    unlisted: u64,
    unlisted_in_stock: u64,
}

#[derive(PartialEq, Eq, Hash)]
enum Identity<'run> {
    Key(OrderKey),
    /// A shop may count the orders of each event or user separately.
    Id {
        id: &'run Blob,
        event: &'run Blob,
        user: Option<&'run Blob>,
    },
}

/// The orders that have one identity, which is usually a single order, and what is listed for them.
#[derive(Default)]
struct Account<'run> {
    orders: Vec<&'run Order>,
    listed: Vec<(usize, i64)>,
}

/// Tickets of one type in orders without an identity.
#[derive(Default)]
struct Pool {
    confirmed: i64,
    unknown: i64,
    listed: i64,
}

impl Rule for Ledger {
    const CHECK: &'static CheckInfo = &CHECK;
    const COUNTS_STORED: bool = true;

    fn can_judge(shop: WebShopInfo) -> bool {
        shop.lists_orders || shop.uses_keys || shop.repeats_orders
    }

    fn order_closed(&mut self, sale: &SaleTally, order: Order) {
        self.confirmed += u64::from(order.outcome == Outcome::Sold);
        self.unknown += u64::from(order.outcome == Outcome::Unknown);
        self.accepted += u64::from(order.outcome == Outcome::Accepted);
        if let [first, second, ..] = order.ids.as_slice() {
            let what = format!("It was sent twice with one idempotency key, and became both {} and {}.", first.to_text(), second.to_text());
            self.findings.report(sale, &DUPLICATE_ORDER, &order, what);
        }
        if sale.shop.lists_keys || sale.shop.lists_orders && matches!(order.outcome, Outcome::Sold | Outcome::Accepted | Outcome::Unknown) {
            self.orders.push(order);
        }
    }

    fn observe(&mut self, _: &SaleTally, event: &WebShopEvent) {
        if let WebShopEvent::Listed(entry) = event {
            self.entries.push(entry.clone());
        }
    }

    fn applies(&self, sale: &SaleTally) -> bool {
        sale.shop.lists_orders || sale.shop.uses_keys || !self.findings.anomalies.is_empty()
    }

    fn finish(mut self, mut sale: SaleTally, end: &End<'_>) -> Finding {
        self.orders.extend(std::mem::take(&mut sale.open).into_values());
        let mut lacking = sale.unread().filter(|_| sale.shop.lists_orders);
        if sale.shop.lists_orders && lacking.is_none() {
            self.findings.is_list_complete = sale.is_list_complete();
            self.compare_with_list(&sale);
            lacking = sale.list_doubt().filter(|_| self.findings.may_be_elsewhere || self.accepted > self.findings.listed);
        }
        if sale.shop.uses_keys && self.findings.anomalies.is_empty() {
            lacking = lacking.or(self.compare_with_store(&sale, end).err());
        }
        let Findings { listed, unlisted, unlisted_in_stock, .. } = self.findings;
        let by_quantity = if sale.shop.lists_keys { 0 } else { self.unknown + self.accepted - listed - unlisted };
        let counts = [
            (&ACKNOWLEDGED, self.confirmed),
            (&MATCHED_BY_QUANTITY, by_quantity),
            (&COMPLETE_LISTS, self.findings.is_list_complete.into()),
        ];
        let mut counts = evidence(counts.map(|(evidence, count)| (evidence.name, count)));
        // An order may also be missing because the list is cut short, or because its user had reached the limit.
        let dropped = if self.findings.is_list_complete && sale.shop.limit_per_user.is_none() { unlisted_in_stock } else { 0 };
        let accepted = [(&ACCEPTED_LISTED, listed), (&ACCEPTED_UNLISTED, unlisted), (&ACCEPTED_UNLISTED_IN_STOCK, dropped)];
        counts.extend(accepted.into_iter().filter(|_| listed + unlisted > 0).map(|(evidence, count)| (evidence.name.to_owned(), count)));
        self.findings.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Ledger {
    fn compare_with_list(&mut self, sale: &SaleTally) {
        let has_users = self.entries.iter().any(|entry| entry.user.is_some());
        let has_ids = self.entries.iter().any(|entry| entry.id.is_some()) && (has_users || !self.do_users_share_ids());
        let identity = |key: Option<OrderKey>, id, kind: Option<usize>, user| match (sale.shop.lists_keys, id) {
            (true, _) => key.map(Identity::Key),
            (false, Some(id)) if has_ids => Some(Identity::Id { id, event: &sale.types[kind?].offer.event, user }),
            (false, _) => None,
        };
        let mut accounts: FxHashMap<Identity<'_>, Account<'_>> = FxHashMap::default();
        let mut pools: BTreeMap<(usize, Option<&Blob>), Pool> = BTreeMap::new();
        for order in &self.orders {
            let user = has_users.then_some(&order.user);
            match identity(Some(order.key), order.ids.first(), order.lines.first().map(|line| line.kind), user) {
                Some(identity) => accounts.entry(identity).or_default().orders.push(order),
                None => order.tickets().for_each(|(kind, quantity)| {
                    let pool = pools.entry((kind, user)).or_default();
                    add(if order.outcome == Outcome::Sold { &mut pool.confirmed } else { &mut pool.unknown }, quantity);
                }),
            }
        }
        for entry in &self.entries {
            let (user, kind) = (entry.user.as_ref(), sale.tickets_in(entry).next().map(|(kind, _)| kind));
            match identity(entry.order, entry.id.as_ref(), kind, user).and_then(|identity| accounts.get_mut(&identity)) {
                Some(account) => account.listed.extend(sale.tickets_in(entry)),
                None => {
                    sale.tickets_in(entry).for_each(|(kind, quantity)| add(&mut pools.entry((kind, user)).or_default().listed, quantity))
                }
            }
        }
        accounts.values().for_each(|account| self.findings.judge_account(sale, account));
        let source =
            if accounts.is_empty() { "The shop's list" } else { "Apart from the orders that were found by their ids, the shop's list" };
        for ((kind, user), pool) in pools {
            let of_user = user.map(|user| format!(" for {}", user.to_text())).unwrap_or_default();
            self.findings.judge_pool(sale, source, kind, &of_user, &pool);
        }
    }

    fn do_users_share_ids(&self) -> bool {
        let mut users = FxHashMap::default();
        self.orders.iter().any(|order| order.ids.first().is_some_and(|id| *users.entry(id).or_insert(&order.user) != &order.user))
    }

    /// # Errors
    /// Why the purchase records in ticketcd's keys are not enough evidence.
    fn compare_with_store(&mut self, sale: &SaleTally, end: &End<'_>) -> Result<(), String> {
        gaps(end, 0).pop().map_or(Ok(()), Err)?;
        if end.audited == 0 || end.log.unbroken_until < end.audited {
            return Err("The log of revisions may end before the last sale.".to_owned());
        }
        if sale.types.iter().all(|kind| kind.books.stored == 0) {
            return Err("No purchase was stored in ticketcd's keys. Remove program.sells if the shop has keys of its own.".to_owned());
        }
        self.findings.is_list_complete = true;
        for (position, kind) in sale.types.iter().enumerate() {
            let pool = Pool { confirmed: kind.confirmed, unknown: kind.uncertain, listed: kind.books.stored };
            self.findings.judge_pool(sale, "In its purchase records, etcd", position, "", &pool);
        }
        Ok(())
    }
}

fn by_type(tickets: impl Iterator<Item = (usize, i64)>) -> BTreeMap<usize, i64> {
    let mut sums = BTreeMap::new();
    tickets.for_each(|(kind, quantity)| add(sums.entry(kind).or_default(), quantity));
    sums.retain(|_, sum| *sum != 0);
    sums
}

impl Findings {
    fn judge_account(&mut self, sale: &SaleTally, Account { orders, listed }: &Account<'_>) {
        // An order with several ids has been reported already.
        let Some(order) = orders.last().filter(|order| order.ids.len() < 2) else { return };
        let (ordered, listed) = (by_type(orders.iter().flat_map(|order| order.tickets())), by_type(listed.iter().copied()));
        let is_part = listed.iter().all(|(kind, quantity)| ordered.get(kind) >= Some(quantity));
        let is_repeated = ordered.iter().all(|(kind, quantity)| listed.get(kind) >= Some(&quantity.saturating_mul(2)));
        if let [Order { outcome: Outcome::Accepted, .. }] = orders[..] {
            let is_in_stock =
                order.tickets().all(|(kind, quantity)| sale.types[kind].offer.total.saturating_sub(sale.types[kind].sold()) >= quantity);
            self.unlisted_in_stock += u64::from(listed.is_empty() && is_in_stock);
            *if listed.is_empty() { &mut self.unlisted } else { &mut self.listed } += 1;
        }
        let kind = match order.outcome {
            // The list does not show which of these orders is missing. It may be an accepted order, which the shop is free to drop.
            _ if is_part && orders.len() > 1 && orders.iter().any(|order| order.outcome == Outcome::Accepted) => return,
            outcome if outcome != Outcome::Sold && listed.is_empty() => return,
            Outcome::SoldOut | Outcome::Refused | Outcome::Unavailable => &REFUSED_BUT_APPLIED,
            _ if listed == ordered => return,
            _ if is_part && !ordered.keys().all(|kind| self.has_all_of(sale, *kind)) => {
                self.may_be_elsewhere = true;
                return;
            }
            _ if listed.is_empty() || is_part && orders.len() > 1 => &LOST_ORDER,
            _ if is_repeated => &DUPLICATE_ORDER,
            _ => &ALTERED_ORDER,
        };
        let found = if listed.is_empty() { "nothing".to_owned() } else { sale.in_words(listed).to_string() };
        let what = match orders.len() {
            1 => format!("After the sale, the shop lists {found} for this order."),
            sharing => format!("The shop gave its id to {sharing} orders for {}, and lists {found} for them.", sale.in_words(ordered)),
        };
        self.report(sale, kind, order, what);
    }

    fn has_all_of(&self, sale: &SaleTally, kind: usize) -> bool {
        self.is_list_complete || sale.types[kind].books.is_listed_in_full
    }

    fn judge_pool(&mut self, sale: &SaleTally, source: &str, kind: usize, of_user: &str, &Pool { confirmed, unknown, listed }: &Pool) {
        let (possible, tickets) = (confirmed.saturating_add(unknown), sale.types[kind].name() + of_user);
        if listed < confirmed && !self.has_all_of(sale, kind) {
            self.may_be_elsewhere = true;
        } else if listed < confirmed {
            let sentence = format!("{source} has {listed} of the {tickets}, but the shop confirmed {confirmed}.");
            self.anomalies.add(&LOST_ORDER, sale.now, difference(listed, confirmed, sentence));
        } else if listed > possible {
            let sentence = format!(
                "{source} has {listed} of the {tickets}, but confirmed and unanswered orders explain at most {possible}. An order was \
                 carried out twice, or in spite of a refusal, or was never placed."
            );
            self.anomalies.add(&PHANTOM_ORDER, sale.now, difference(listed, possible, sentence));
        }
    }

    fn report(&mut self, sale: &SaleTally, kind: &'static AnomalyKind, order: &Order, what: String) {
        let id = sale.known_as(order);
        let given_id = order.ids.first().map(Blob::to_text).filter(|given| *given != id);
        let outcome = match order.outcome {
            Outcome::Sold => ["was confirmed".to_owned()].into_iter().chain(given_id).join(" as "),
            Outcome::Accepted => "was accepted".to_owned(),
            Outcome::SoldOut => "was refused as sold out".to_owned(),
            Outcome::Refused | Outcome::Unavailable => "was refused".to_owned(),
            Outcome::Unknown => "ended without a clear response".to_owned(),
        };
        let (user, tickets) = (order.user.to_text(), sale.in_words(order.tickets()));
        let answer = format!("At {:.3} s, order {id} of {user} for {tickets} {outcome}.", seconds(order.at));
        self.anomalies.add(kind, order.at, anomaly(None, &[], vec![sale.id(order.key)], vec![answer, what]));
    }
}
