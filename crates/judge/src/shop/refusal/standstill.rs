//! Finds an event that has stock and buyers, but that a script has stopped selling for good, as after a lock that it never released.
//!
//! A shop may turn orders away for reasons of its own, and may not be able to help it during a fault. So an order counts only if etcd was
//! serving it and its user has nothing for the event yet, and there must be more of them in a row than chance can explain.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose, RejectionCause};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision, seconds};

use crate::core::check::FaultWindow;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;

/// The fewest orders in a row that must be turned away.
const ORDERS_MIN: usize = 5;
/// How long that row must last. It must also last twice as long as the shop's longest earlier pause, so that a slow shop is not accused.
const DURATION_MIN: Nanos = 3_000_000_000;
/// How unlikely the row of refusals must be, at the rate at which the shop turned orders away while it was selling.
const CHANCE_MAX: f64 = 1e-7;

#[derive(Default)]
pub(super) struct Standstills {
    events: BTreeMap<Blob, SinceLastSale>,
    worker_of_buyer: FxHashMap<u32, u32>,
    /// By worker, for its current order.
    service: FxHashMap<u32, Service>,
    sales: u64,
    /// The orders that were turned away before a later sale, and the longest that this went on.
    passing_refusals: u64,
    longest_pause: Nanos,
}

#[derive(Default)]
struct SinceLastSale {
    revision: Option<Revision>,
    at: Nanos,
    /// Everybody who has bought for the event. A shop may limit their tickets.
    customers: FxHashSet<Blob>,
    turned_away: Vec<TurnedAway>,
}

struct TurnedAway {
    order: OrderKey,
    sent: Nanos,
    done: Nanos,
}

#[derive(Default)]
struct Service {
    last_failed: bool,
    /// The writes that failed, less those that got a response.
    failed_writes: i64,
}

impl Standstills {
    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        if invoke.purpose == Purpose::Purchase {
            self.worker_of_buyer.extend(invoke.orders.iter().map(|order| (order.buyer, invoke.id.worker)));
            let service = self.service.entry(invoke.id.worker).or_default();
            service.last_failed = !matches!(returned.outcome, CallOutcome::Ok(_));
            service.failed_writes += i64::from(invoke.request.may_write()) * if service.last_failed { 1 } else { -1 };
        }
    }

    pub(super) fn sold(&mut self, event: &Blob, user: &Blob, revision: Revision, at: Nanos) {
        let event = self.events.entry(event.clone()).or_default();
        self.sales += 1;
        self.passing_refusals += event.turned_away.len() as u64;
        if let Some(first) = event.turned_away.first().filter(|_| event.turned_away.len() >= ORDERS_MIN) {
            self.longest_pause = self.longest_pause.max(at.saturating_sub(first.done));
        }
        (event.revision, event.at) = (Some(revision), at);
        event.customers.insert(user.clone());
        event.turned_away.clear();
    }

    pub(super) fn closed(&mut self, placed: &OrderPlaced, closed: &OrderClosed, is_in_stock: bool) {
        let service = self.worker_of_buyer.get(&placed.order.buyer).map(|worker| self.service.remove(worker).unwrap_or_default());
        let was_served = service.is_some_and(|service| !service.last_failed && service.failed_writes <= 0);
        let is_turned_away = !matches!(
            closed.outcome,
            OrderOutcome::Sold { .. } | OrderOutcome::SoldOut | OrderOutcome::Rejected { cause: RejectionCause::StrategyEnded, .. }
        );
        let event = self.events.entry(placed.event.clone()).or_default();
        if is_turned_away && is_in_stock && was_served && !event.customers.contains(&placed.user) {
            event.turned_away.push(TurnedAway { order: placed.order, sent: placed.sent, done: closed.done });
        }
    }

    /// An anomaly for each event that stood still at the end, with the time of its last sale.
    pub(super) fn found(&self, run_tag: &str, faults: &[FaultWindow]) -> Vec<(Nanos, Anomaly)> {
        let usual_rate = (self.passing_refusals + 1) as f64 / (self.passing_refusals + self.sales + 2) as f64;
        let met_fault =
            |order: &TurnedAway| faults.iter().any(|fault| !fault.members.is_empty() && fault.is_in_force(order.sent, order.done));
        let describe = |(event, since): (&Blob, &SinceLastSale)| {
            let orders = since.turned_away.iter().filter(|order| !met_fault(order)).collect_vec();
            let (first, last, count) = (orders.first()?, orders.last()?, orders.len());
            let is_long = last.done.saturating_sub(first.sent.max(since.at)) >= DURATION_MIN.max(self.longest_pause.saturating_mul(2));
            (is_long && count >= ORDERS_MIN && usual_rate.powf(count as f64) < CHANCE_MAX).then(|| {
                let (event, at, until) = (event.to_text(), seconds(since.at), seconds(last.done));
                let explanation = vec![
                    match since.revision {
                        Some(revision) => format!("Event {event} made its last sale at revision {revision} ({at:.3} s)."),
                        None => format!("Event {event} never sold a ticket."),
                    },
                    format!(
                        "Until {until:.3} s, {count} orders got nothing, although their tickets were in stock and etcd was responding."
                    ),
                ];
                let ids = [first, last].map(|order| OrderId { run: run_tag.into(), key: order.order }.to_string());
                (since.at, Anomaly { severity: count as u64, ..anomaly(since.revision, &[], ids.into(), explanation) })
            })
        };
        self.events.iter().filter(|_| self.sales > 0).filter_map(describe).collect()
    }
}
