//! Operations that failed: the cluster refused them, did not respond in time or could not be reached, or the shop's code lost them.
//!
//! An order that the shop declines has not failed. It found too few tickets or lost them to another buyer, which is correct processing.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;

use itertools::Itertools as _;
use rustc_hash::{FxHashMap, FxHashSet};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Timed};
use ticketcd_history::annotation::{OrderOutcome, Purpose, QueryClosed, RejectionCause};
use ticketcd_history::call::{CallOutcome, Invoke};
use ticketcd_history::code::Code;
use ticketcd_history::error_table::{self, Cause};
use ticketcd_history::event::Event;
use ticketcd_history::watch::{WatchBatch, WatchClosed, WatchEnd};
use ticketcd_history::web_shop::WebShopEvent;
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

use crate::measuring::failure_causes::{FailedAttempt, FailureCause};
use crate::measuring::windows::SECOND;

/// Different errors that are counted, at most: the text of an error may hold anything.
const ERRORS_MAX: usize = 100;
/// Errors that are reported: the most frequent ones.
const ERRORS_REPORTED_MAX: usize = 5;
/// Failed requests without an order that are remembered for the orders that they make fail, which are closed right after them.
const UNCLAIMED_MAX: usize = 1_024;
/// An order that fails because of a read is closed within this time of it.
const CLOSING_TIME: Nanos = SECOND / 4;

/// How an operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It was not executed.
    Refused,
    /// It ended with an error after which it is not known whether it was executed.
    Error,
    /// There was no response in time.
    NoResponse,
}

impl Failure {
    /// Whether it is not known if the operation was executed.
    pub fn is_unknown(self) -> bool {
        self != Self::Refused
    }
}

/// A call that ended with an error and was not retried, a watch that was rejected, or one whose stream broke.
pub(crate) struct FailedRequest<'event> {
    pub(crate) at: Nanos,
    failure: Failure,
    code: &'event str,
    pub(crate) message: &'event str,
}

impl<'event> FailedRequest<'event> {
    pub(crate) fn of(event: &'event Event) -> Option<Self> {
        match event {
            Event::Return(returned) if !returned.retried => {
                let (failure, code, message) = match &returned.outcome {
                    CallOutcome::Ok(_) => return None,
                    CallOutcome::Refused { code, message } => (Failure::Refused, code, message),
                    CallOutcome::Unknown { code, message } if returned.outcome.is_timeout() => (Failure::NoResponse, code, message),
                    CallOutcome::Unknown { code, message } => (Failure::Error, code, message),
                };
                Some(Self { at: returned.done, failure, code, message })
            }
            Event::WatchBatch(WatchBatch { at, body, .. }) => {
                body.rejection().map(|message| Self { at: *at, failure: Failure::Refused, code: "Canceled", message })
            }
            // The watch is requested again elsewhere: if its operation fails, it has waited for that in vain.
            Event::WatchClosed(WatchClosed { at, end: WatchEnd::Failed { error }, .. }) => {
                Some(Self { at: *at, failure: Failure::NoResponse, code: Code::Unavailable.name(), message: error })
            }
            _ => None,
        }
    }

    fn to_operation(&self, member: Option<MemberIndex>, sent: Nanos) -> FailedOperation {
        let error = if self.message.is_empty() { self.code } else { self.message };
        let cause = FailureCause::of(self.code, self.message);
        let member = if matches!(cause, FailureCause::NoMember | FailureCause::HeldBack) { None } else { member };
        let attempt = FailedAttempt { member, cause, sent, done: self.at };
        // A member may give up before its client does, and a client with failover waits for a member until its time is over.
        let has_waited = cause == FailureCause::NoMember || error_table::causes_in(self.message).any(|cause| cause == Cause::Timeout);
        let timed_out = self.failure == Failure::NoResponse || has_waited;
        FailedOperation { failure: self.failure, timed_out, error: Some(error.to_owned()), attempt: Some(attempt) }
    }
}

/// How and why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedOperation {
    pub failure: Failure,
    /// Whether any of its requests timed out, so that its latency is a lower bound.
    pub timed_out: bool,
    /// The error of its last request that failed, where the record has one.
    pub error: Option<String>,
    /// That request.
    pub attempt: Option<FailedAttempt>,
}

/// The last call of a worker.
#[derive(Debug)]
struct LastCall {
    member: MemberIndex,
    sent: Nanos,
    orders: Vec<OrderKey>,
    purpose: Purpose,
    has_returned: bool,
    /// If it waits for a lock or an election, when the worker sent the call before it.
    waits_after: Option<Nanos>,
}

impl LastCall {
    fn is_of_sale(&self) -> bool {
        matches!(self.purpose, Purpose::Purchase | Purpose::Cancel)
    }
}

impl FailedOperation {
    const NO_RESPONSE: Self = Self { failure: Failure::NoResponse, timed_out: true, error: None, attempt: None };
}

/// Relates requests that failed to the operations that they belong to.
#[derive(Debug, Default)]
pub struct Failures {
    calls: FxHashMap<u32, LastCall>,
    /// The last failures of requests that name no order, such as reads, and whether an order was attributed to each.
    unclaimed: VecDeque<(FailedOperation, bool)>,
    /// The last failed request of each worker, and when it failed.
    workers: FxHashMap<u32, (Nanos, FailedOperation)>,
    /// The worker that last wrote for each buyer.
    writers: FxHashMap<u32, u32>,
    /// When a request of each worker last timed out.
    timeouts: FxHashMap<u32, Nanos>,
    /// Workers whose last failed request got an error that a working etcd responds with. If they go on, they have expected it.
    may_go_on: FxHashSet<u32>,
    /// Open orders of which a request failed: the last such failure.
    orders: FxHashMap<OrderKey, FailedOperation>,
    /// The member of each watch that is open.
    watched: FxHashMap<u32, MemberIndex>,
    /// The last watch that failed, and when. The record does not name the worker of a watch.
    watch: Option<(Nanos, FailedOperation)>,
}

impl Failures {
    pub fn observe(&mut self, event: &Event) {
        match (event, FailedRequest::of(event)) {
            (Event::Invoke(Invoke { id, member, sent, purpose, orders, request }), _) => {
                let waits_after = request.queues_at().and_then(|_| self.calls.get(&id.worker)).map(|earlier| earlier.sent);
                let call =
                    LastCall { member: *member, sent: *sent, orders: orders.clone(), purpose: *purpose, has_returned: false, waits_after };
                self.calls.insert(id.worker, call);
                self.writers.extend(orders.iter().map(|order| (order.buyer, id.worker)));
            }
            (Event::Return(returned), failed) => {
                let worker = returned.id.worker;
                if let Some(call) = self.calls.get_mut(&worker) {
                    call.has_returned = true;
                }
                if !self.may_go_on.is_empty() && self.may_go_on.remove(&worker) {
                    self.workers.remove(&worker);
                }
                if let Some(request) = failed {
                    self.may_go_on.extend(returned.outcome.api_error().map(|_| worker));
                    self.remember_failure(worker, &request);
                }
            }
            (Event::WebShop(event), _) => {
                if let WebShopEvent::Unanswered { order, reason, timed_out } = &**event {
                    let failure = if *timed_out { Failure::NoResponse } else { Failure::Error };
                    self.orders
                        .insert(*order, FailedOperation { failure, timed_out: *timed_out, error: Some(reason.clone()), attempt: None });
                }
            }
            (Event::WorkerClosed(closed), _) => self.forget(closed.worker),
            (Event::WatchOpened(opened), _) => drop(self.watched.insert(opened.subscription, opened.member)),
            (Event::WatchClosed(WatchClosed { subscription, .. }), failed)
            | (Event::WatchBatch(WatchBatch { subscription, .. }), failed @ Some(_)) => {
                let member = self.watched.remove(subscription);
                if let Some(watch) = failed {
                    self.watch = Some((watch.at, watch.to_operation(member, watch.at)));
                }
            }
            _ => {}
        }
    }

    /// Some loads keep replacing their workers. A call without a response is kept, because it shows an unfinished operation.
    fn forget(&mut self, worker: u32) {
        if self.calls.get(&worker).is_some_and(|call| call.has_returned) {
            self.calls.remove(&worker);
        }
        self.workers.remove(&worker);
        self.timeouts.remove(&worker);
        self.may_go_on.remove(&worker);
    }

    fn remember_failure(&mut self, worker: u32, request: &FailedRequest<'_>) {
        let call = self.calls.get(&worker);
        let failed = request.to_operation(call.map(|call| call.member), call.map_or(request.at, |call| call.sent));
        for order in call.map_or(&[][..], |call| &call.orders) {
            let timed_out = failed.timed_out || self.orders.get(order).is_some_and(|earlier| earlier.timed_out);
            self.orders.insert(*order, FailedOperation { timed_out, ..failed.clone() });
        }
        if call.is_some_and(|call| call.is_of_sale() && call.orders.is_empty()) {
            self.unclaimed.truncate(UNCLAIMED_MAX - 1);
            self.unclaimed.push_front((failed.clone(), false));
        }
        if failed.timed_out {
            self.timeouts.insert(worker, request.at);
        }
        self.workers.insert(worker, (request.at, failed));
    }

    /// The requests of operations other than orders that have not returned: their workers, what each is for, and when it was sent.
    pub(crate) fn outstanding_queries(&self) -> impl Iterator<Item = (u32, Purpose, Nanos)> {
        let is_of_query = |call: &LastCall| !call.is_of_sale() && Metric::OPERATIONS.contains(&Timed::All(call.purpose));
        let outstanding = self.calls.iter().filter(move |(_, call)| !call.has_returned && is_of_query(call));
        outstanding.map(|(worker, call)| (*worker, call.purpose, call.sent))
    }

    /// Gives an order without a failed write the read that failed just before it was closed. A script may report an unknown outcome after
    /// a failed read, and then quotes no error. The earliest read is taken, because later ones may belong to later orders.
    pub(crate) fn claim_read(&mut self, order: OrderKey, sent: Nanos, done: Nanos) {
        let Entry::Vacant(entry) = self.orders.entry(order) else { return };
        // A script that hangs must keep its timeout, even if the reads of other buyers fail meanwhile.
        if self.writers.get(&order.buyer).is_some_and(|worker| self.workers.get(worker).is_none_or(|(at, _)| *at < sent)) {
            return;
        }
        let fits = |read: FailedAttempt| read.sent >= sent && done.checked_sub(read.done).is_some_and(|gap| gap <= CLOSING_TIME);
        let free = self.unclaimed.iter_mut().filter(|(failed, is_claimed)| !*is_claimed && failed.attempt.is_some_and(fits));
        if let Some((failed, is_claimed)) = free.min_by_key(|(failed, _)| failed.attempt.map(|read| read.sent)) {
            *is_claimed = true;
            entry.insert(failed.clone());
        }
    }

    /// How an order or a cancellation that is closed now failed, if it did.
    pub fn of_order(&mut self, order: OrderKey, outcome: &OrderOutcome) -> Option<FailedOperation> {
        let request = if self.orders.is_empty() { None } else { self.orders.remove(&order) };
        match outcome {
            OrderOutcome::Sold { .. } | OrderOutcome::Accepted | OrderOutcome::SoldOut | OrderOutcome::Conflict => None,
            OrderOutcome::Unknown => {
                let failed = request.unwrap_or(FailedOperation::NO_RESPONSE);
                Some(FailedOperation { failure: if failed.failure.is_unknown() { failed.failure } else { Failure::NoResponse }, ..failed })
            }
            // The buyer gave the tickets up, or etcd showed that the seat is taken. An earlier request that failed changes neither.
            OrderOutcome::Rejected { cause: RejectionCause::NotPaid | RejectionCause::Cancelled | RejectionCause::SeatTaken, .. } => None,
            // Whatever cause the strategy gives, the order has failed if it was rejected after one of its requests did.
            OrderOutcome::Rejected { cause, reason } => {
                let timed_out = *cause == RejectionCause::TimedOut || error_table::causes_in(reason).any(|cause| cause == Cause::Timeout);
                let unattributed = || FailedOperation { error: Some(reason.clone()), timed_out, ..FailedOperation::NO_RESPONSE };
                let failed = request.or_else(|| self.claim(reason)).or_else(|| is_failure(*cause).then(unattributed))?;
                Some(FailedOperation { failure: Failure::Refused, timed_out: timed_out || failed.timed_out, ..failed })
            }
        }
    }

    /// The request whose error the reason of a rejected order quotes: a read names no order. Requests with the same error may be confused,
    /// but each is taken once before any is taken again, as for the orders of a batch.
    fn claim(&mut self, reason: &str) -> Option<FailedOperation> {
        let is_quoted = |failed: &FailedOperation| failed.error.as_ref().is_some_and(|error| reason.contains(error));
        let free = self.unclaimed.iter().position(|(failed, is_claimed)| !is_claimed && is_quoted(failed));
        let position = free.or_else(|| self.unclaimed.iter().position(|(failed, _)| is_quoted(failed)))?;
        let (failed, is_claimed) = self.unclaimed.get_mut(position)?;
        *is_claimed = true;
        Some(failed.clone())
    }

    /// Whether an operation of `coordination` ended with its wait, although it has not failed. Such an operation renews a lease, waits,
    /// and then uses and releases what it got. A program's operation is a single request, so its wait is all there is to do.
    pub(crate) fn was_abandoned(&self, query: &QueryClosed) -> bool {
        let waits_after = || self.calls.get(&query.worker)?.waits_after;
        matches!(query.purpose, Purpose::Lock | Purpose::Election) && waits_after().is_some_and(|earlier| earlier >= query.sent)
    }

    /// How an operation that is no order failed, if it did.
    pub fn of_query(&self, query: &QueryClosed) -> Option<FailedOperation> {
        if query.responded {
            return None;
        }
        let watch = self.watch.as_ref().filter(|_| matches!(query.purpose, Purpose::Watcher | Purpose::Watch));
        let request = self.workers.get(&query.worker).into_iter().chain(watch).find(|(at, _)| *at >= query.sent);
        let failed = request.map_or(FailedOperation::NO_RESPONSE, |(_, failed)| failed.clone());
        let timed_out = failed.timed_out || self.timeouts.get(&query.worker).is_some_and(|at| query.sent < *at && *at <= query.done);
        Some(FailedOperation { timed_out, ..failed })
    }
}

/// Whether an order was rejected because the cluster or the shop's code failed, and not because of the order, the stock or the buyer.
/// This `match` has no wildcard, so that a new cause cannot pass for a proper response.
fn is_failure(cause: RejectionCause) -> bool {
    use RejectionCause::*;
    match cause {
        // Earlier versions recorded no cause; most such orders reached no member.
        Unstated | Unavailable | TimedOut | RefusedByEtcd | NoLock | HeldBack => true,
        ShopUnavailable | ScriptFailed | UnreadableValue | Overflow => true,
        InvalidOrder | NotFound | NotPaid | Cancelled | ReservationLost | Script | Shop | SeatTaken | StrategyEnded => false,
    }
}

/// An error with which requests of the counted load ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequestError {
    /// The name of its gRPC code, or `Timeout` when there was no response in time. Empty if an order failed although no request did.
    pub code: String,
    /// Its message.
    pub message: String,
    /// How many requests ended with it. An operation may need several requests, and may send one again.
    pub requests: u64,
    /// How many operations failed with it: each failed operation has at most one error.
    pub operations: u64,
}

impl RequestError {
    /// The error: `etcdserver: mvcc: database space exceeded`. A message that is empty says less than its code.
    pub fn in_words(&self) -> &str {
        if self.message.is_empty() { &self.code } else { &self.message }
    }
}

/// The longest error that a reason quotes. An error that a request really got comes first.
fn best_quoted<Error: Deref<Target = RequestError>>(errors: impl Iterator<Item = Error>, reason: &str) -> Option<Error> {
    errors.filter(|error| reason.contains(error.in_words())).max_by_key(|error| (error.requests > 0, error.in_words().len()))
}

#[derive(Debug, Default)]
pub(crate) struct RequestErrors(BTreeMap<(String, String), RequestError>);

impl RequestErrors {
    pub(crate) fn count_request(&mut self, request: &FailedRequest<'_>) {
        if let Some(error) = self.entry(request.code, request.message) {
            error.requests += 1;
        }
    }

    /// `None` if the error is new, and there are too many others.
    fn entry(&mut self, code: &str, message: &str) -> Option<&mut RequestError> {
        let key = (code.to_owned(), message.to_owned());
        if self.0.len() >= ERRORS_MAX && !self.0.contains_key(&key) {
            return None;
        }
        let unseen = || RequestError { code: code.to_owned(), message: message.to_owned(), requests: 0, operations: 0 };
        Some(self.0.entry(key).or_insert_with(unseen))
    }

    /// Counts the error of a failed HTTP request to a web shop.
    pub(crate) fn count_answer(&mut self, event: &Event) {
        let message = match event {
            Event::WebShop(event) if let WebShopEvent::Unanswered { reason, .. } = &**event => reason,
            Event::OrderClosed(closed)
                if let OrderOutcome::Rejected { reason, cause: RejectionCause::ShopUnavailable } = &closed.outcome =>
            {
                reason
            }
            _ => return,
        };
        self.count_request(&FailedRequest { at: 0, failure: Failure::Error, code: "HTTP", message });
    }

    /// Counts an operation that failed with this error, or with a reason that quotes one. Any other reason is an error of its own.
    pub(crate) fn count_operation(&mut self, reason: &str) {
        if let Some(error) = best_quoted(self.0.values_mut(), reason) {
            error.operations += 1;
        } else if !reason.is_empty()
            && let Some(error) = self.entry("", reason)
        {
            error.operations = 1;
        }
    }

    /// The error of a request that the reason for a failure quotes, or else the reason itself.
    pub(crate) fn quoted_in<'text>(&'text self, reason: &'text str) -> &'text str {
        best_quoted(self.0.values(), reason).map_or(reason, RequestError::in_words)
    }

    /// Those with which most operations failed, the most frequent first.
    pub(crate) fn most_frequent(&self) -> Vec<RequestError> {
        let errors = self.0.values().sorted_by_key(|error| Reverse((error.operations, error.requests)));
        errors.take(ERRORS_REPORTED_MAX).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{OrderClosed, OrderPlaced};
    use ticketcd_history::call::{CallId, Return};
    use ticketcd_history::event::{Phase, PhaseBegan};
    use ticketcd_history::request::{Put, Request, Response, ResponseBody};
    use ticketcd_history::watch::WatchOpened;

    use super::*;
    use crate::measuring::latency;
    use crate::measuring::statistics::Statistics;

    const MILLISECOND: Nanos = 1_000_000;
    const FULL: &str = "etcdserver: mvcc: database space exceeded";

    fn ok() -> CallOutcome {
        CallOutcome::Ok(Response { revision: 7, body: ResponseBody::Put { prev_kv: None }, member_id: 1, raft_term: 2 })
    }

    fn full() -> CallOutcome {
        CallOutcome::Unknown { code: "ResourceExhausted".to_owned(), message: FULL.to_owned() }
    }

    fn silent() -> CallOutcome {
        CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() }
    }

    fn unreachable() -> CallOutcome {
        CallOutcome::Refused { code: "Unavailable".to_owned(), message: "connection refused".to_owned() }
    }

    /// A second of load with an operation for each outcome, one after the other: plain writes, or orders.
    fn statistics(outcomes: &[CallOutcome], is_shop: bool) -> Statistics {
        let mut statistics = Statistics::default();
        statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 }));
        for (outcome, sequence) in outcomes.iter().zip(0..) {
            let (sent, id) = (Nanos::from(sequence) * MILLISECOND, CallId { worker: 3, sequence });
            let done = sent + if outcome.is_timeout() { 500 * MILLISECOND } else { MILLISECOND };
            let order = OrderKey { buyer: 1, sequence };
            let orders = if is_shop { vec![order] } else { Vec::new() };
            if is_shop {
                let (user, event) = ("ann".into(), "e1".into());
                statistics.observe(&Event::OrderPlaced(OrderPlaced { order, user, event, items: Vec::new(), due: sent, sent }));
            }
            let (purpose, request) = (Purpose::Put, Request::Put(Put::default()));
            statistics.observe(&Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose, orders, request }));
            statistics.observe(&Event::Return(Return { id, done, outcome: outcome.clone(), retried: false }));
            let responded = matches!(outcome, CallOutcome::Ok(_));
            statistics.observe(&if is_shop {
                let outcome = match outcome {
                    CallOutcome::Ok(_) => OrderOutcome::Sold { revision: 7 },
                    CallOutcome::Refused { .. } => OrderOutcome::Rejected { reason: String::new(), cause: RejectionCause::Unavailable },
                    CallOutcome::Unknown { .. } => OrderOutcome::Unknown,
                };
                Event::OrderClosed(OrderClosed { order, done, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() })
            } else {
                Event::QueryClosed(QueryClosed { worker: 3, purpose, due: sent, sent, done, responded })
            });
        }
        statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 1_000 * MILLISECOND }));
        statistics
    }

    #[test]
    fn throughput_counts_what_succeeded_and_latency_leaves_out_what_was_refused() {
        let outcomes = [ok(), ok(), full(), full(), full(), silent(), unreachable(), full()];
        for is_shop in [false, true] {
            let statistics = statistics(&outcomes, is_shop);
            let load = statistics.load();
            assert_eq!((load.achieved, load.failed_operations, load.unknown_operations), (8, 6, 5));
            assert_eq!((load.succeeded(), load.operations_per_second, load.failed_share), (2, 2.0, Some(0.75)));
            let full = RequestError { code: "ResourceExhausted".to_owned(), message: FULL.to_owned(), requests: 4, operations: 4 };
            assert_eq!(load.errors[0], full);
            let (lines, _) = latency::measure(&statistics.samples, &statistics.timeline.windows(), latency::Order::OfMetrics);
            let line = lines.first().unwrap();
            assert_eq!((line.count, line.per_second), (3, 2.0), "what got no response was waited for, but is no throughput");
            assert!(line.max_ms > 499.0);
        }
    }

    #[test]
    fn an_order_that_the_shop_declines_has_not_failed() {
        let mut failures = Failures::default();
        let order = OrderKey { buyer: 1, sequence: 1 };
        let rejected = |cause| OrderOutcome::Rejected { reason: String::new(), cause };
        for outcome in [OrderOutcome::SoldOut, OrderOutcome::Conflict, rejected(RejectionCause::NotPaid)] {
            assert_eq!(failures.of_order(order, &outcome), None, "{outcome:?}");
        }
        assert_eq!(failures.of_order(order, &rejected(RejectionCause::RefusedByEtcd)).unwrap().failure, Failure::Refused);
        assert_eq!(failures.of_order(order, &OrderOutcome::Unknown).unwrap().failure, Failure::NoResponse);
    }

    #[test]
    fn an_order_that_the_code_of_the_shop_loses_has_failed() {
        for cause in [RejectionCause::ScriptFailed, RejectionCause::ShopUnavailable, RejectionCause::UnreadableValue] {
            let outcome = OrderOutcome::Rejected { reason: String::new(), cause };
            assert!(Failures::default().of_order(OrderKey { buyer: 1, sequence: 1 }, &outcome).is_some(), "{cause:?}");
        }
    }

    #[test]
    fn a_seat_that_a_resent_request_finds_taken_is_no_failure() {
        let order = OrderKey { buyer: 1, sequence: 1 };
        let has_failed = |cause| {
            let mut failures = Failures::default();
            failures.orders.insert(order, FailedOperation::NO_RESPONSE);
            failures.of_order(order, &OrderOutcome::Rejected { reason: String::new(), cause }).is_some()
        };
        assert_eq!([RejectionCause::SeatTaken, RejectionCause::Unstated].map(has_failed), [false, true]);
    }

    fn causes(statistics: &Statistics) -> Vec<String> {
        statistics.load().failures.iter().map(|group| group.phrase(&[])).collect()
    }

    #[test]
    fn causes_add_up_to_the_failed_operations() {
        let mut statistics = statistics(&[ok(), full(), full(), silent()], false);
        // A request of no counted operation, and an operation without a request.
        let done = 900 * MILLISECOND;
        statistics.observe(&Event::Return(Return { id: CallId { worker: 9, sequence: 1 }, done, outcome: unreachable(), retried: false }));
        let closed = QueryClosed { worker: 3, purpose: Purpose::Watcher, due: done, sent: done, done, responded: false };
        statistics.observe(&Event::QueryClosed(closed));
        assert_eq!(
            causes(&statistics),
            [
                "2 × m1 rejected the write: database space exceeded",
                "1 × a member did not respond in time",
                "1 × m1 did not respond in time"
            ]
        );
        assert_eq!(statistics.load().failed_of_ended(), (4, 5));
    }

    #[test]
    fn a_watch_whose_stream_broke_is_attributed_to_its_member() {
        let mut statistics = statistics(&[], false);
        let at = 900 * MILLISECOND;
        statistics.observe(&Event::WatchOpened(WatchOpened::collector(5, MemberIndex(1), 0, at)));
        let end = WatchEnd::Failed { error: "h2 protocol error".to_owned() };
        statistics.observe(&Event::WatchClosed(WatchClosed { subscription: 5, at, read_until: at, end }));
        statistics.observe(&Event::QueryClosed(QueryClosed {
            worker: 3,
            purpose: Purpose::Watcher,
            due: at,
            sent: at,
            done: at,
            responded: false,
        }));
        assert_eq!(causes(&statistics)[0], "1 × the connection to m2 failed: h2 protocol error");
    }
}
