//! What a sale tested: the situations that the purchase code was put in, and the faults that came when the sale was over.
//!
//! Unless it is a web shop, a user's program records no orders, so its purchase transactions stand in for them, and its
//! refusals cannot be seen.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;

use rustc_hash::{FxBuildHasher, FxHashMap};
use ticketcd_history::annotation::{NO_REVISION, OrderOutcome, Purpose};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Put, Request, TxnOp};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_judge::core::evidence::Evidence;
use ticketcd_judge::core::verdict::{Finding, TicketSales};
use ticketcd_judge::etcd::authorship::{ATTEMPTS_WITHOUT_RESPONSE, RESOLVED_ATTEMPTS};
use ticketcd_judge::shop::refusal;
use ticketcd_judge::shop::web::ACCEPTED_LISTED;
use ticketcd_model::records::{Ticket, parse};
use ticketcd_model::{Keyspace, ShopKey};

use crate::measuring::calls::{CallStep, OpenCalls};
use crate::measuring::coverage_points::CoveragePoint::{self, *};
use crate::measuring::sale_states::SaleStates;
use crate::measuring::statistics::Statistics;
use crate::measuring::traffic::Origin;
use crate::measuring::windows::{FaultHistory, Timeline};

#[derive(Default)]
pub(crate) struct SalePoints {
    keys: Keyspace,
    is_shop: bool,
    has_orders: bool,
    has_planned_requests: bool,
    reached: BTreeSet<CoveragePoint>,
    states: SaleStates,
    /// When each buyer placed its current order.
    placed: FxHashMap<u32, Nanos>,
    users: Overlaps,
    /// The stocks that a program's workers are writing, each with whether it takes the last ticket. Empty once a race was seen.
    stock_writes: FxHashMap<u32, Vec<(Blob, bool)>>,
    has_unanswered_write: bool,
    /// When the last write ended.
    last_attempt: Nanos,
    /// When a response first showed each revision. Those before the latest acknowledged purchase are dropped.
    shown: BTreeMap<Revision, Nanos>,
    /// When the last order began that was refused as sold out. For a program, any successful read counts.
    last_refusal: Nanos,
}

/// Notices when two buyers or workers want the same thing at once.
#[derive(Default)]
struct Overlaps {
    /// The hash of what each one wants, and the reverse.
    wanted_by: FxHashMap<u32, u64>,
    wanted: FxHashMap<u64, u32>,
    is_found: bool,
}

impl Overlaps {
    fn begin(&mut self, who: u32, what: impl std::hash::Hash) {
        if !self.is_found {
            self.end(who);
            let what = FxBuildHasher.hash_one(what);
            self.wanted_by.insert(who, what);
            self.is_found = self.wanted.insert(what, who).is_some();
        }
    }

    fn end(&mut self, who: u32) {
        if let Some(what) = self.wanted_by.remove(&who) {
            self.wanted.remove(&what);
        }
    }
}

impl SalePoints {
    pub(crate) fn new(info: &RunInfo) -> Self {
        let is_shop = info.workload == WorkloadKind::Shop;
        Self {
            keys: Keyspace::new(info.prefix.as_str()),
            is_shop,
            has_orders: info.sources().has_orders,
            has_planned_requests: info.sources().has_planned_requests,
            states: SaleStates::new(info.members.len()),
            ..Self::default()
        }
    }

    /// `calls` must have observed this event already.
    pub(crate) fn observe(&mut self, event: &Event, step: Option<&CallStep<'_>>, calls: &OpenCalls) {
        if !self.is_shop {
            return;
        }
        let has_planned_requests = self.has_planned_requests;
        let is_of_purchase = |invoke: &Invoke| is_of_purchase(invoke, has_planned_requests);
        let has_write_in_flight = || calls.iter().any(|call| is_of_purchase(&call.invoke) && call.invoke.request.may_write());
        self.states.observe(event, has_write_in_flight);
        match step {
            Some(CallStep::Sent { invoke, .. }) if !self.has_orders && is_of_purchase(invoke) => self.note_program_request(invoke),
            Some(CallStep::Returned { call, returned }) if is_of_purchase(&call.invoke) => self.note_response(&call.invoke, returned),
            _ => {}
        }
        match event {
            Event::Return(Return { outcome: CallOutcome::Ok(response), done, .. }) => {
                let first = self.shown.entry(response.revision).or_insert(*done);
                *first = (*done).min(*first);
            }
            Event::OrderPlaced(placed) => {
                self.placed.insert(placed.order.buyer, placed.sent);
                self.users.begin(placed.order.buyer, (&placed.user, &placed.event));
            }
            Event::OrderClosed(closed) => {
                self.users.end(closed.order.buyer);
                if closed.outcome == OrderOutcome::SoldOut {
                    self.last_refusal = self.last_refusal.max(self.placed.get(&closed.order.buyer).copied().unwrap_or(0));
                }
            }
            Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) if !self.reached.contains(&UserBuysAgain) => {
                let is_again = events.iter().any(|event| event.kv.version > 1 && self.is_purchase(&event.kv.key));
                if is_again {
                    self.reached.insert(UserBuysAgain);
                }
            }
            _ => {}
        }
    }

    fn is_purchase(&self, key: &Blob) -> bool {
        matches!(self.keys.parse(key.as_bytes()), Some(ShopKey::Purchase { .. }))
    }

    fn note_response(&mut self, invoke: &Invoke, returned: &Return) {
        if !self.has_orders {
            self.users.end(returned.id.worker);
            self.stock_writes.remove(&returned.id.worker);
        }
        if invoke.request.may_write() {
            self.last_attempt = self.last_attempt.max(returned.done);
            match &returned.outcome {
                CallOutcome::Ok(response) if response.wrote() => {
                    self.states.sold(returned.done);
                    self.shown.extract_if(..response.revision, |_, _| true).for_each(drop);
                }
                CallOutcome::Unknown { .. } => self.has_unanswered_write = true,
                _ => {}
            }
        } else if matches!(returned.outcome, CallOutcome::Ok(_)) {
            if !self.has_orders {
                self.last_refusal = self.last_refusal.max(invoke.sent);
            }
        } else if !returned.retried {
            self.reached.insert(ReadFailed);
        }
    }

    /// A program records no orders, so its transactions have to show which users and tickets its workers compete for.
    fn note_program_request(&mut self, invoke: &Invoke) {
        let Request::Txn(txn) = &invoke.request else { return };
        for operation in &txn.success {
            let TxnOp::Put(Put { key, value, .. }) = operation else { continue };
            match self.keys.parse(key.as_bytes()) {
                Some(ShopKey::Purchase { .. }) => self.users.begin(invoke.id.worker, key),
                Some(ShopKey::Ticket { .. }) if !self.reached.contains(&LastTicketContested) => {
                    let is_last = parse::<Ticket>(value.as_bytes()).is_ok_and(|ticket| ticket.current_quantity == 0);
                    let has_rival =
                        self.stock_writes.values().flatten().any(|(other, takes_last)| (is_last || *takes_last) && other == key);
                    if has_rival {
                        self.reached.insert(LastTicketContested);
                    }
                    self.stock_writes.entry(invoke.id.worker).or_default().push((key.clone(), is_last));
                }
                _ => {}
            }
        }
    }

    /// After a restore, a revision no longer tells how far the sale has come.
    pub(crate) fn forget_revisions(&mut self) {
        self.shown.clear();
    }

    /// Marks the faults that came after the last sale, when nothing was left that the buyers wanted. A fault that itself stops the sale
    /// for good is not one of them.
    pub(crate) fn mark_late_faults(&self, sales: &TicketSales, timeline: &mut Timeline) {
        if sales.sold == 0 {
            return;
        }
        let Some(last) = sales.curve.last() else { return };
        // The collectors can deliver the last sale seconds after a response has shown its revision. A web shop's sales have no revision.
        let shown = self.shown.range(last.revision..).filter(|_| last.revision != NO_REVISION);
        let last_sale = shown.map(|(_, at)| *at).fold(last.at, Nanos::min);
        let is_sold_out = sales.sold >= sales.stock;
        for fault in &mut timeline.faults {
            fault.is_after_sale = match fault.from {
                Some(from) => last_sale < from && (is_sold_out || self.last_attempt < from && from < self.last_refusal),
                None => is_sold_out && fault.not_reached && fault.is_after_load,
            };
        }
    }

    pub(crate) fn into_reached(
        self,
        sales: &TicketSales,
        findings: &[Finding],
        statistics: &Statistics,
        has_installed_snapshot: bool,
    ) -> impl Iterator<Item = CoveragePoint> + use<> {
        // For a web shop, another check counts them.
        let has = |how: &Evidence| findings.iter().any(|finding| finding.evidence.get(how.name) > Some(&0));
        let unanswered = ATTEMPTS_WITHOUT_RESPONSE.count_in(findings).unwrap_or(0);
        let applied = RESOLVED_ATTEMPTS.count_in(findings).unwrap_or(0);
        let meets_sale = |fault: &FaultHistory| {
            let in_flight = fault.from.map(|from| statistics.in_flight.at(from)).unwrap_or_default();
            fault.was_tested() && !fault.is_after_sale && if self.has_orders { in_flight.orders > 0 } else { in_flight.requests > 0 }
        };
        let found = [
            (LastTicketContested, has(&refusal::LOST_LAST_TICKET)),
            (ExactlyWhatIsLeft, !sales.sold_out_at.is_empty()),
            (MoreThanIsLeft, has(&refusal::TOO_FEW_LEFT)),
            (AfterSellOut, has(&refusal::NONE_LEFT)),
            (OneTypeSoldOut, has(&refusal::ONE_TYPE_GONE)),
            (UserOrdersTwiceAtOnce, self.users.is_found),
            (AppliedWithoutResponse, self.has_unanswered_write && applied > 0),
            (UnappliedWithoutResponse, self.has_unanswered_write && unanswered > applied),
            (
                FaultInMidSale,
                sales.sold > 0 && (sales.sold < sales.stock || !has(&ACCEPTED_LISTED)) && statistics.timeline.faults.iter().any(meets_sale),
            ),
        ];
        found
            .into_iter()
            .filter_map(|(point, is_reached)| is_reached.then_some(point))
            .chain(self.reached)
            .chain(self.states.into_reached(has_installed_snapshot))
    }
}

/// Whether the purchase code sent a request. The requests of a user's program are not planned, so any read or write of its load counts.
fn is_of_purchase(invoke: &Invoke, has_planned_requests: bool) -> bool {
    let is_by_buyer = if has_planned_requests { invoke.purpose == Purpose::Purchase } else { Origin::of(invoke.purpose) == Origin::Load };
    is_by_buyer && matches!(invoke.request, Request::Range(_) | Request::Txn(_) | Request::Put(_))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_judge::checks::online_checks;
    use ticketcd_judge::core::engine::Judge;
    use ticketcd_synth::testing::{RequestOutcome, Shape, Simulation};

    use super::*;

    /// Whether each of two faults is late. One follows the first of two sales, and one the refusal of a third buyer. The collectors deliver
    /// nothing until much later.
    fn late_faults(last_sale: RequestOutcome) -> Vec<bool> {
        let mut shop = Simulation::new(&Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 2, ..Shape::default() });
        let pause = |shop: &mut Simulation| {
            let fault = shop.inject("pause", MemberIndex(1));
            shop.heal(fault, MemberIndex(1));
        };
        shop.buy(1, "u1", "e1", &[("pink", 1)], RequestOutcome::Responded);
        pause(&mut shop);
        shop.buy(2, "u2", "e1", &[("pink", 1)], last_sale);
        shop.buy(3, "u3", "e1", &[("pink", 1)], RequestOutcome::Responded);
        pause(&mut shop);
        let mut record = shop.cut();
        let mut judge = Judge::new(&record.info, online_checks(&record.info));
        let mut statistics = Statistics::default();
        let mut points = SalePoints::new(&record.info);
        for event in &mut record.events {
            if let Event::WatchBatch(batch) = event {
                batch.at += 60_000_000_000;
            }
            judge.observe(event);
            let step = statistics.observe_and_pair(event);
            points.observe(event, step.as_ref(), &statistics.calls);
        }
        points.mark_late_faults(&judge.sales().unwrap(), &mut statistics.timeline);
        statistics.timeline.faults.iter().map(|fault| fault.is_after_sale).collect()
    }

    #[test]
    fn a_fault_after_the_last_sale_is_late_although_no_collector_had_delivered_that_sale() {
        assert_eq!(late_faults(RequestOutcome::Responded), [false, true]);
    }

    #[test]
    fn a_read_dates_a_last_sale_that_got_no_response() {
        assert_eq!(late_faults(RequestOutcome::UnknownApplied), [false, true]);
    }
}
