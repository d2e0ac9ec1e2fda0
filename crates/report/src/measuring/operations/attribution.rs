//! Which member an operation belongs to.
//!
//! An operation may send several requests, and a client may fail over between them. The operation belongs to the member that took
//! longest to respond, because that member decided its latency. The record doesn't link reads to their orders, so for an order only
//! the transactions count.

use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

#[derive(Clone, Copy)]
struct Request {
    member: MemberIndex,
    sent: Nanos,
    took: Nanos,
}

impl Request {
    fn slower(self, other: Option<Self>) -> Self {
        other.filter(|other| other.took > self.took).unwrap_or(self)
    }
}

struct Worker {
    last: Request,
    has_returned: bool,
    purpose: Purpose,
    orders: Vec<OrderKey>,
    /// The slowest request with this purpose since the worker's last operation ended.
    slowest: Option<Request>,
}

#[derive(Default)]
pub(super) struct Attribution {
    workers: FxHashMap<u32, Worker>,
    /// The slowest transaction of each open order.
    orders: FxHashMap<OrderKey, Option<Request>>,
}

impl Attribution {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::OrderPlaced(placed) => drop(self.orders.insert(placed.order, None)),
            Event::CancelPlaced(placed) => drop(self.orders.insert(placed.order, None)),
            Event::Invoke(Invoke { id, member, sent, purpose, orders, .. }) => {
                let last = Request { member: *member, sent: *sent, took: 0 };
                let new = Worker { last, has_returned: false, purpose: *purpose, orders: Vec::new(), slowest: None };
                let worker = self.workers.entry(id.worker).or_insert(new);
                worker.slowest = worker.slowest.filter(|_| worker.purpose == *purpose);
                (worker.last, worker.has_returned, worker.purpose) = (last, false, *purpose);
                worker.orders.clone_from(orders);
            }
            Event::Return(returned) => {
                let Some(worker) = self.workers.get_mut(&returned.id.worker) else { return };
                let request = Request { took: returned.done.saturating_sub(worker.last.sent), ..worker.last };
                worker.slowest = Some(request.slower(worker.slowest));
                worker.has_returned = true;
                for order in &worker.orders {
                    self.orders.entry(*order).and_modify(|slowest| *slowest = Some(request.slower(*slowest)));
                }
            }
            Event::WorkerClosed(closed) if self.workers.get(&closed.worker).is_some_and(|worker| worker.has_returned) => {
                self.workers.remove(&closed.worker);
            }
            _ => {}
        }
    }

    /// The member of an order that has just been closed.
    pub(super) fn close_order(&mut self, order: OrderKey) -> Option<MemberIndex> {
        Some(self.orders.remove(&order)??.member)
    }

    /// The member of any other operation that has just ended.
    pub(super) fn close_query(&mut self, query: &QueryClosed) -> Option<MemberIndex> {
        let worker = self.workers.get_mut(&query.worker)?;
        let mut requests = worker.slowest.take().into_iter().chain([worker.last]);
        requests.find(|request| request.sent >= query.sent).map(|request| request.member)
    }

    /// The members that unfinished operations were last waiting for: by order, and by the purpose and the time of the request.
    pub(super) fn waiting(&self) -> (FxHashMap<OrderKey, MemberIndex>, FxHashMap<(Purpose, Nanos), MemberIndex>) {
        let orders = self.workers.values().flat_map(|worker| worker.orders.iter().map(|order| (*order, worker.last.member)));
        (orders.collect(), self.workers.values().map(|worker| ((worker.purpose, worker.last.sent), worker.last.member)).collect())
    }
}
