//! How many orders, purchase transactions and requests were in flight, counted from the timestamps in the history.
//!
//! Something is in flight from when its client began it until the client had the outcome or gave up. The counts are exact at every full
//! millisecond, whatever the order of the events.

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::{Nanos, OrderKey};

use crate::measuring::calls::{Call, CallStep};
use crate::measuring::in_flight::InFlight;
use crate::measuring::spool::Spool;
use crate::measuring::windows::{SECOND, Window};

const RESOLUTION: Nanos = SECOND / 1_000;

/// How the counts changed within a millisecond.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Change {
    orders: i32,
    transactions: i32,
    requests: i32,
    requests_sent: u32,
    queued: i32,
}

impl Change {
    fn plus(self, other: Self) -> Self {
        Self {
            orders: self.orders + other.orders,
            transactions: self.transactions + other.transactions,
            requests: self.requests + other.requests,
            requests_sent: self.requests_sent + other.requests_sent,
            queued: self.queued + other.queued,
        }
    }
}

/// Gathers the beginnings and ends of orders and requests from the event stream.
#[derive(Default)]
pub(crate) struct Concurrency {
    /// A purchase script serves no more orders at once than this.
    pub(crate) script_copies: Option<u32>,
    /// When each open order began.
    orders: FxHashMap<OrderKey, Nanos>,
    /// When each buyer's last order ended. A driver's times are widened by the error of its clock, so the next order can seem to begin
    /// before that.
    order_ends: FxHashMap<u32, Nanos>,
    /// When each worker last sent a request or got a response, for the same reason.
    worker_times: FxHashMap<u32, Nanos>,
    /// The changes, by the full millisecond at which they first count.
    changes: Spool<(Nanos, Change)>,
}

impl Concurrency {
    pub(crate) fn observe(&mut self, event: &Event, step: Option<&CallStep<'_>>) {
        if let Some(step) = step {
            self.observe_call(step);
        }
        match event {
            Event::OrderPlaced(placed) if !self.orders.contains_key(&placed.order) => {
                let sent = placed.sent.max(self.order_ends.remove(&placed.order.buyer).unwrap_or(0));
                self.orders.insert(placed.order, sent);
                self.change(sent).orders += 1;
            }
            Event::OrderClosed(closed) => {
                if let Some(sent) = self.orders.remove(&closed.order) {
                    self.order_ends.insert(closed.order.buyer, closed.done.max(sent));
                    self.change(closed.done.max(sent)).orders -= 1;
                }
            }
            _ => {}
        }
    }

    fn observe_call(&mut self, step: &CallStep<'_>) {
        match step {
            CallStep::Sent { invoke, class, dropped } => {
                if let Some(dropped) = dropped {
                    self.end_request(dropped, invoke.sent);
                }
                if class.origin.needs_service() {
                    self.count_request(invoke, invoke.sent, 1).requests_sent += 1;
                }
            }
            CallStep::Returned { call, returned } => self.end_request(call, returned.done),
        }
    }

    fn end_request(&mut self, call: &Call, done: Nanos) {
        if call.class.origin.needs_service() {
            self.count_request(&call.invoke, done, -1);
        }
    }

    /// Adds a request to the counts (`difference` is 1) or removes it (-1), but never earlier than its worker's previous change.
    fn count_request(&mut self, invoke: &Invoke, at: Nanos, difference: i32) -> &mut Change {
        let worker_time = self.worker_times.entry(invoke.id.worker).or_default();
        let at = at.max(*worker_time);
        *worker_time = at;

        let change = self.change(at);
        change.requests += difference;
        if invoke.request.queues_at().is_some() {
            change.queued += difference;
        }
        if invoke.purpose == Purpose::Purchase && !invoke.orders.is_empty() && invoke.request.may_write() {
            change.transactions += difference;
        }
        change
    }

    fn change(&mut self, at: Nanos) -> &mut Change {
        self.changes.slot(at.div_ceil(RESOLUTION).saturating_mul(RESOLUTION))
    }

    pub(crate) fn curve(&self) -> ConcurrencyCurve {
        let mut last = Point::default();
        let advance = |(at, change): (Nanos, Change)| {
            let InFlight { orders, transactions, requests } = last.in_flight;
            let in_flight = InFlight {
                orders: orders.saturating_add_signed(change.orders.into()),
                transactions: transactions.saturating_add_signed(change.transactions.into()),
                requests: requests.saturating_add_signed(change.requests.into()),
            };
            let requests_sent = last.requests_sent + u64::from(change.requests_sent);
            last = Point { in_flight, requests_sent, queued: last.queued.saturating_add_signed(change.queued.into()) };
            let orders = in_flight.orders.min(self.script_copies.map_or(u64::MAX, u64::from));
            (at, Point { in_flight: InFlight { orders, ..in_flight }, ..last })
        };
        let changes =
            self.changes.sorted().coalesce(|one, next| if one.0 == next.0 { Ok((one.0, one.1.plus(next.1))) } else { Err((one, next)) });
        ConcurrencyCurve(changes.map(advance).collect())
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Point {
    in_flight: InFlight,
    /// Since the run began.
    requests_sent: u64,
    /// Requests that wait for a lock or for the leadership of an election.
    queued: u64,
}

/// What was in flight over time. A point holds until the next one.
#[derive(Default)]
pub(crate) struct ConcurrencyCurve(Spool<(Nanos, Point)>);

impl ConcurrencyCurve {
    fn point(&self, at: Nanos) -> Point {
        self.0.range(..=at).next_back().map(|(_, point)| point).unwrap_or_default()
    }

    pub(crate) fn at(&self, at: Nanos) -> InFlight {
        self.point(at).in_flight
    }

    /// The highest of each count. They may be of different moments.
    pub(crate) fn peak(&self, window: &Window) -> InFlight {
        self.0.range(window.from..window.until).map(|(_, point)| point.in_flight).fold(self.at(window.from), InFlight::max)
    }

    /// At a typical moment of a window, how many requests were waiting for a lock, and how many were in flight in all.
    pub(crate) fn typical_queue(&self, window: &Window) -> (u64, u64) {
        const MOMENTS: u64 = 101;
        let points = (0..MOMENTS).map(|moment| self.point(window.from + (window.until - window.from) / MOMENTS * moment));
        points.map(|point| (point.queued, point.in_flight.requests)).sorted_unstable().nth(MOMENTS as usize / 2).unwrap_or_default()
    }

    /// How many requests were in flight at any time between two moments.
    pub(crate) fn requests_between(&self, from: Nanos, until: Nanos) -> u64 {
        let first = self.point(from);
        first.in_flight.requests + self.point(until).requests_sent.saturating_sub(first.requests_sent)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
    use ticketcd_history::call::{CallId, CallOutcome, Return};
    use ticketcd_history::request::{Put, Range, Request};
    use ticketcd_history::{Blob, MemberIndex};

    use super::*;
    use crate::measuring::calls::OpenCalls;
    use crate::measuring::traffic::Traffic;

    fn key(buyer: u32) -> OrderKey {
        OrderKey { buyer, sequence: 1 }
    }

    /// A call of a worker, between two milliseconds. Without an end it has no return.
    fn call(worker: u32, purpose: Purpose, request: Request, sent: Nanos, done: Option<Nanos>) -> Vec<Event> {
        let id = CallId { worker, sequence: 1 };
        let orders = Vec::from_iter(request.may_write().then(|| key(worker)));
        let invoke = Event::Invoke(Invoke { id, member: MemberIndex(0), sent: sent * RESOLUTION, purpose, orders, request });
        let outcome = CallOutcome::Unknown { code: String::new(), message: String::new() };
        let returned = done.map(|done| Event::Return(Return { id, done: done * RESOLUTION, outcome, retried: false }));
        [invoke].into_iter().chain(returned).collect()
    }

    /// An order that reads for 10 ms and then writes.
    fn order(buyer: u32, sent: Nanos, done: Nanos) -> Vec<Event> {
        let order = key(buyer);
        let placed =
            OrderPlaced { order, user: Blob::default(), event: Blob::default(), items: Vec::new(), due: 0, sent: sent * RESOLUTION };
        let closed =
            OrderClosed { order, done: done * RESOLUTION, outcome: OrderOutcome::Unknown, paid_cents: 0, attempts: 1, seats: Vec::new() };
        let read = call(buyer, Purpose::Purchase, Request::Range(Range::default()), sent, Some(sent + 10));
        let write = call(buyer, Purpose::Purchase, Request::Put(Put::default()), sent + 10, Some(done));
        [vec![Event::OrderPlaced(placed)], read, write, vec![Event::OrderClosed(closed)]].concat()
    }

    fn curve(events: &[Vec<Event>]) -> ConcurrencyCurve {
        let mut concurrency = Concurrency::default();
        let mut traffic = Traffic::default();
        let mut calls = OpenCalls::default();
        for event in events.iter().flatten() {
            let step = calls.pair(event, traffic.classify(event));
            concurrency.observe(event, step.as_ref());
        }
        concurrency.curve()
    }

    fn counts(in_flight: InFlight) -> [u64; 3] {
        [in_flight.orders, in_flight.transactions, in_flight.requests]
    }

    #[test]
    fn timestamps_count_and_not_the_order_of_events() {
        let curve = curve(&[order(1, 115, 200), order(2, 100, 130)]);
        let at = |millisecond: Nanos| counts(curve.at(millisecond * RESOLUTION));
        assert_eq!([99, 100, 112, 120, 127, 130, 200].map(at), [[0; 3], [1, 0, 1], [1; 3], [2, 1, 2], [2; 3], [1; 3], [0; 3]]);
        let window = |from: Nanos, until: Nanos| Window {
            name: "steady".into(),
            from: from * RESOLUTION,
            until: until * RESOLUTION,
            ..Window::default()
        };
        assert_eq!(counts(curve.peak(&window(0, 120))), [2, 1, 2]);
        assert_eq!(counts(curve.peak(&window(150, 160))), [1; 3]);
    }

    #[test]
    fn a_buyers_orders_do_not_overlap_although_their_recorded_times_do() {
        let curve = curve(&[order(1, 100, 200), order(1, 195, 300)]);
        assert_eq!(counts(curve.peak(&Window { until: SECOND, ..Window::default() })), [1; 3]);
    }

    #[test]
    fn the_typical_queue_is_that_of_most_of_the_time() {
        let waits = |worker, until| call(worker, Purpose::Purchase, Request::Lock { name: Blob::default(), lease: 1 }, 0, Some(until));
        let curve = curve(&[waits(1, 900), waits(2, 700), waits(3, 100), order(4, 0, 1_000)]);
        assert_eq!(curve.typical_queue(&Window { until: SECOND, ..Window::default() }), (2, 3));
    }

    #[test]
    fn a_fault_meets_the_requests_that_overlap_it() {
        let curve = curve(&[order(1, 100, 200)]);
        let between = |from: Nanos, until: Nanos| curve.requests_between(from * RESOLUTION, until * RESOLUTION);
        assert_eq!([between(0, 99), between(0, 105), between(105, 300), between(150, 160), between(200, 300)], [0, 1, 2, 1, 0]);
    }

    #[test]
    fn requests_of_the_harness_do_not_count_and_a_dropped_call_ends_with_the_next() {
        let put = |purpose, sent| call(1, purpose, Request::Put(Put::default()), sent, None);
        let curve = curve(&[put(Purpose::Seed, 10), put(Purpose::Put, 20), put(Purpose::Put, 30), put(Purpose::Barrier, 40)]);
        assert_eq!([15, 25, 35, 45].map(|millisecond| counts(curve.at(millisecond * RESOLUTION))), [[0; 3], [0, 0, 1], [0, 0, 1], [0; 3]]);
    }
}
