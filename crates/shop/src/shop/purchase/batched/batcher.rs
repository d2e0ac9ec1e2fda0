//! The batcher of one event: a task that receives orders and sends them together.

use std::collections::VecDeque;
use std::sync::Arc;

use itertools::Itertools;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_client::gate::SaleGate;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::{OrderKey, Revision};
use ticketcd_model::Cents;
use tokio::sync::{mpsc, oneshot};

use super::super::checkout::Receipt;
use super::super::refusal::refused;
use super::super::stock::{ReadError, fetch, reads};
use super::batch::{Batch, BatchContext, Known, fitting};
use crate::shop::Order;
use crate::shop::purchase::checkout::contested_key;

/// A queued order, and the channel on which its buyer waits for the result.
pub struct Job {
    pub order: Order,
    /// Takes its end, and its `attempts`.
    pub response: oneshot::Sender<(Result<Receipt, OrderOutcome>, u32)>,
    /// Writing transactions sent for it.
    pub attempts: u32,
}

pub struct Batcher {
    context: BatchContext,
    caller: RecordingClient,
    gate: Option<Arc<SaleGate>>,
    known: Known,
    /// Whether the event must be read before the next batch: at first, after a conflict, and after a response was lost.
    outdated: bool,
    attempts_max: u32,
    /// Operations in one transaction, at most.
    operations_max: usize,
    /// Orders in one batch, at most: halved when etcd rejects a batch as too large, one more after each accepted batch.
    orders_max: usize,
    /// How often the cluster had been restored when `known` was last valid.
    restore_count: u32,
}

impl Batcher {
    pub fn new(
        context: BatchContext,
        caller: RecordingClient,
        gate: Option<Arc<SaleGate>>,
        attempts_max: u32,
        operations_max: usize,
    ) -> Self {
        Self {
            context,
            caller,
            gate,
            known: Known::default(),
            outdated: true,
            attempts_max,
            operations_max,
            orders_max: operations_max,
            restore_count: 0,
        }
    }

    /// Serves orders until the queue is closed.
    pub async fn serve(mut self, mut inbox: mpsc::Receiver<Job>) {
        // Orders that are queued and not in flight.
        let mut waiting = VecDeque::new();
        loop {
            if waiting.is_empty() {
                let Some(first) = inbox.recv().await else { break };
                waiting.push_back(first);
            }
            self.gather(&mut inbox, &mut waiting).await;
            let count = fitting(waiting.iter().map(|job| &job.order).take(self.orders_max), self.operations_max);
            let mut batches: Vec<Vec<Job>> = vec![waiting.drain(..count).collect()];
            while let Some(jobs) = batches.pop() {
                self.sell(jobs, &mut batches).await;
            }
        }
        self.caller.close().await;
    }

    /// Receives all queued orders, and yields so that buyers that just got their result can order again. There is no timer: it
    /// ends as soon as no order arrives.
    async fn gather(&self, inbox: &mut mpsc::Receiver<Job>, waiting: &mut VecDeque<Job>) {
        loop {
            tokio::task::yield_now().await;
            let before = waiting.len();
            waiting.extend((before..self.operations_max).map_while(|_| inbox.try_recv().ok()));
            if waiting.len() == before {
                return;
            }
        }
    }

    /// Tries a batch until each of its orders has an outcome; a batch that is too large is split into two new `batches`.
    async fn sell(&mut self, mut jobs: Vec<Job>, batches: &mut Vec<Vec<Job>>) {
        // Whether the stock was read through consensus after the orders were placed: only then may one be refused without proof.
        let mut is_current = false;
        // Whether the next read must go through consensus. A stale read is enough for a batch: its compares detect it.
        let mut reads_latest = !self.caller.reads_may_be_stale();
        while !jobs.is_empty() {
            if self.outdated {
                match self.fetch(&jobs, reads_latest).await {
                    Ok(()) => (self.outdated, is_current) = (false, reads_latest),
                    Err(ReadError::NoResponse(error)) if is_too_large(&jobs, &error) => return self.split(jobs, batches),
                    Err(error) => return refuse_all(jobs, &error.into()),
                }
            }
            // A restored cluster may use the lost revisions again, so a compare of one could succeed by coincidence.
            let restore_count = self.caller.sink().restore_count();
            if std::mem::replace(&mut self.restore_count, restore_count) != restore_count {
                (self.known, self.outdated) = (Known::default(), true);
                continue;
            }
            let orders: Vec<&Order> = jobs.iter().map(|job| &job.order).collect();
            let Batch { txn, results, stock, arrays } = Batch::new(&self.context, &self.known, &orders);
            if txn.success.is_empty() {
                if is_current {
                    return respond_to_all(jobs, results, 0);
                }
                // The cached stock, or the one read from a single member, may be stale: tickets may have been added.
                (self.known, self.outdated, reads_latest) = (Known::default(), true, true);
                continue;
            }
            if jobs.iter().any(|job| job.attempts >= self.attempts_max) {
                return refuse_all(jobs, &OrderOutcome::Conflict);
            }
            let tickets = jobs.iter().zip(&results).filter(|(_, result)| result.is_ok()).map(|(job, _)| job.order.tickets()).sum();
            if jobs.len() > 1 && self.gate.as_ref().is_some_and(|gate| gate.would_overshoot(tickets)) {
                // Unlike `split`, this says nothing about the size that etcd accepts.
                let second = jobs.split_off(jobs.len() / 2);
                return batches.extend([second, jobs]);
            }
            let mut sold: Vec<OrderKey> = Vec::with_capacity(jobs.len());
            for (job, _) in jobs.iter_mut().zip(&results).filter(|(_, result)| result.is_ok()) {
                job.attempts += 1;
                sold.push(job.order.key);
            }
            let admitted = match &self.gate {
                Some(gate) => Some(gate.admit_rival(tickets, contested_key(&txn)).await),
                None => None,
            };
            let outcome = self.caller.call(Purpose::Purchase, &sold, Request::Txn(txn)).await;
            admitted.into_iter().for_each(|admitted| admitted.end(&outcome));
            match outcome {
                CallOutcome::Ok(Response { revision, body: ResponseBody::Txn { succeeded: true, .. }, .. }) => {
                    self.orders_max = (self.orders_max + 1).min(self.operations_max);
                    self.known.sold_at(revision, stock, arrays);
                    return respond_to_all(jobs, results, revision);
                }
                CallOutcome::Ok(Response { body: ResponseBody::Txn { succeeded: false, .. }, .. }) => {
                    // The next read must include the write that made it fail.
                    (self.outdated, reads_latest) = (true, true);
                }
                // A response that does not fit the request leaves the outcome unknown.
                CallOutcome::Ok(_) | CallOutcome::Unknown { .. } => {
                    (self.known, self.outdated) = (Known::default(), true);
                    self.caller.rotate();
                    let (sent, refused): (Vec<_>, Vec<_>) = jobs.into_iter().zip(results).partition(|(_, result)| result.is_ok());
                    sent.into_iter().for_each(|(job, _)| job.response(Err(OrderOutcome::Unknown)));
                    // Not in the transaction, and not proved: decided again after a fresh read.
                    jobs = refused.into_iter().map(|(job, _)| job).collect();
                }
                CallOutcome::Refused { code, message } => {
                    let error = CallError { code, message };
                    if is_too_large(&jobs, &error) {
                        return self.split(jobs, batches);
                    }
                    self.caller.rotate();
                    return refuse_all(jobs, &refused(&error));
                }
            }
        }
    }

    /// Makes two batches of one.
    fn split(&mut self, mut jobs: Vec<Job>, batches: &mut Vec<Vec<Job>>) {
        let second = jobs.split_off(jobs.len() / 2);
        self.orders_max = jobs.len();
        batches.extend([second, jobs]);
    }

    /// Reads the event, its tickets and the purchases of the orders' users: one round trip.
    async fn fetch(&mut self, jobs: &[Job], latest: bool) -> Result<(), ReadError> {
        let users: Vec<&str> = jobs.iter().map(|job| job.order.user.as_str()).unique().collect();
        let reads = reads(&self.context.keys, &self.context.event, &users);
        let responses = fetch(&mut self.caller, Purpose::Purchase, reads, latest).await.inspect_err(|error| {
            if matches!(error, ReadError::NoResponse(_)) {
                self.caller.rotate();
            }
        })?;
        self.known.learn(&self.context.keys, &users, &responses).inspect_err(|_| self.known = Known::default())
    }
}

impl Job {
    fn response(self, sale: Result<Receipt, OrderOutcome>) {
        // The buyer may have ended.
        let _ = self.response.send((sale, self.attempts));
    }
}

/// Whether smaller batches may avoid the error.
fn is_too_large(jobs: &[Job], error: &CallError) -> bool {
    error.cause() == Some(Cause::TooLarge) && jobs.len() > 1
}

fn respond_to_all(jobs: Vec<Job>, results: Vec<Result<Cents, OrderOutcome>>, revision: Revision) {
    jobs.into_iter().zip(results).for_each(|(job, result)| job.response(result.map(|paid| Receipt { revision, paid })));
}

fn refuse_all(jobs: Vec<Job>, outcome: &OrderOutcome) {
    jobs.into_iter().for_each(|job| job.response(Err(outcome.clone())));
}
