//! `batched`: concurrent orders for an event in one conditional transaction. Safe, and the fastest on a hot event.
//!
//! **Idea.** On a hot ticket `optimistic` buyers conflict: of all concurrent purchases one succeeds. Here each event has a
//! *batcher*, a task that receives its orders, computes their combined effect and writes it in one transaction. The orders
//! that arrive while it waits for the response form the next batch. So the batch grows with the number of concurrent buyers, and
//! no timer delays an order.
//!
//! **Compares.** The transaction compares the revision of the last write of *every* key it writes: the tickets, the event,
//! the purchases of every user in the batch. Orders of one user become one write of that user's purchases. A ticket that
//! is only the reason for a refusal is compared too: when the transaction succeeds, the refusal was true at its revision.
//!
//! **Why it is safe.** As in `optimistic`: all comparisons and all writes are one revision, so what was worked out is
//! written only if nothing it was computed from has changed. An order that cannot be served is left out alone. When no
//! response comes, the outcome of the batch and of *all* its orders is unknown: none is resent, and the batcher discards its state
//! and reads again. A batch that etcd rejects as too large was not written and is split in two.
//!
//! **Cost.** One round trip for the whole batch when only the batcher writes, because it caches what it wrote. For a
//! new user it assumes that there are no purchases; a wrong guess is a conflict. A conflict costs two round trips more,
//! to read and to try again: a failure branch that reads, as in `optimistic`, would travel with every batch through the
//! log of every member, and with one batcher hardly any batch fails. The batcher talks to one member, whichever members its
//! buyers are pinned to, and switches to the next member when a request is refused or gets no response.

mod batch;
mod batcher;

use std::sync::Arc;

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{ATTEMPTS, ReadMode};
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use self::batch::BatchContext;
use self::batcher::{Batcher, Job};
use super::checkout::Checkout;
use super::refusal::rejected;
use super::strategy::{ActiveStrategy, Buying, Pending, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};

/// Orders that may be queued at a batcher before buyers have to wait.
const QUEUE_LENGTH: usize = 1024;

/// Combines concurrent orders for an event into one transaction with compares. This is safe, and the fastest strategy for a hot event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BatchedSettings {
    /// Maximum number of batches that an order joins before it ends as a conflict.
    pub attempts: u32,
    /// Maximum number of operations per transaction. It must not exceed etcd's own limit, which is 128 unless you set `--max-txn-ops` in
    /// `cluster.flags`.
    pub max_txn_ops: u32,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for BatchedSettings {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, max_txn_ops: 128, read: ReadMode::Linearizable }
    }
}

impl StrategySettings for BatchedSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        between(&scope.at("attempts"), self.attempts, 1, limits::ATTEMPTS_MAX)?;
        let path = scope.at("max_txn_ops");
        between(&path, self.max_txn_ops, limits::TXN_OPERATIONS_MIN, limits::TXN_OPERATIONS_MAX)?;
        let types_max = scope.types_max;
        let needed = types_max.saturating_add(2);
        if self.max_txn_ops < needed {
            let message = format!("an order of {types_max} ticket types needs {needed} operations: each ticket, the event, the purchases");
            return Err(Problem::new(path, message));
        }
        let (operations, accepted) = (self.max_txn_ops, scope.txn_operations_max);
        if operations > accepted {
            let message = format!("{operations} is more than the {accepted} operations that etcd accepts in one transaction");
            return Err(Problem::new(path, message)
                .help(format!("use at most {accepted}, or raise etcd's limit: add \"--max-txn-ops={operations}\" to cluster.flags")));
        }
        Ok(())
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(Batched { settings: self.clone(), batchers: Mutex::default() })
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { max_txn_ops: generator.values.pick(&[8, 32, 128, 128]), attempts: generator.attempts, read: generator.read })
    }
}

/// The strategy in a run. Its batchers end when it is dropped, at the latest.
#[derive(Debug)]
struct Batched {
    settings: BatchedSettings,
    batchers: Mutex<Batchers>,
}

#[derive(Debug, Default)]
struct Batchers {
    /// By event, the queue of its batcher.
    queues: FxHashMap<String, mpsc::Sender<Job>>,
    tasks: JoinSet<()>,
}

impl ActiveStrategy for Batched {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let (response, responded) = oneshot::channel();
            let job = Job { order: checkout.order.clone(), response, attempts: 0 };
            let queued = self.queue(checkout).send(job).await;
            queued.map_err(|_| rejected(RejectionCause::StrategyEnded, "the batcher of the event has ended"))?;
            // A batcher that ends without a response has panicked; `close` propagates that. It may have sent the order.
            let (sale, attempts) = responded.await.unwrap_or((Err(OrderOutcome::Unknown), 1));
            checkout.attempts = attempts;
            sale
        })
    }

    /// Lets the batchers serve the queued orders and finish their records. Propagates a panic of a batcher.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            let Batchers { queues, tasks } = std::mem::take(&mut *self.batchers.lock());
            drop(queues);
            tasks.join_all().await;
        })
    }
}

impl Batched {
    /// The queue of an event's batcher, which is started by the first order for its event.
    fn queue(&self, checkout: &Checkout<'_>) -> mpsc::Sender<Job> {
        let (shop, event) = (checkout.shop, &checkout.order.event);
        let mut batchers = self.batchers.lock();
        if let Some(queue) = batchers.queues.get(event) {
            return queue.clone();
        }
        let (queue, inbox) = mpsc::channel(QUEUE_LENGTH);
        let context =
            BatchContext { keys: shop.keys.clone(), run_tag: shop.run_tag.clone(), date: shop.date.clone(), event: event.clone() };
        let gate = checkout.cache.gate.clone();
        let batcher = Batcher::new(context, checkout.caller.fork(), gate, self.settings.attempts, self.settings.max_txn_ops as usize);
        batchers.tasks.spawn(batcher.serve(inbox));
        batchers.queues.insert(event.clone(), queue.clone());
        queue
    }
}
