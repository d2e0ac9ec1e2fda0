//! Finds the acknowledged writes and orders that each restore lost.
//!
//! A write is lost if it was sent before the restore and acknowledged with a revision above the one that the restore kept.

use rustc_hash::FxHashMap;
use serde::Serialize;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::request::{Request, Response, ResponseBody, TxnOp, executed};
use ticketcd_history::{Nanos, OrderId, OrderKey, Revision, seconds};

use super::RecordedRestore;

/// What one restore lost.
#[derive(Clone, Debug)]
pub struct Loss {
    pub restore: RecordedRestore,
    /// The highest revision that the cluster was seen to have before the restore.
    pub highest_revision: Revision,
    /// In the order of their responses.
    pub writes: Vec<LostWrite>,
    /// Purchases that were confirmed to their buyers.
    pub orders: u64,
    /// What the buyers paid for them.
    pub paid_cents: i64,
    /// Cancellations that had succeeded.
    pub cancellations: u64,
}

/// An acknowledged write that a restore lost.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LostWrite {
    pub revision: Revision,
    /// When it was acknowledged, in seconds since the run began.
    pub at_seconds: f64,
    /// Its worker and sequence number in the history: `5/12`.
    pub call: String,
    /// The keys that it put or deleted. A deleted range is given by its first key.
    pub keys: Vec<String>,
    /// The ids of the orders that it was sent for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<String>,
}

/// Gathers the losses from the history as it was recorded.
pub struct Losses<'run> {
    run_tag: &'run str,
    losses: Vec<Loss>,
    open_writes: FxHashMap<CallId, Invoke>,
    /// When each open order last sent a write, and whether it is a purchase.
    open_orders: FxHashMap<OrderKey, (Nanos, bool)>,
}

impl<'run> Losses<'run> {
    pub fn new(run_tag: &'run str, restores: &[RecordedRestore]) -> Self {
        let nothing_lost = |restore: &RecordedRestore| Loss {
            restore: *restore,
            highest_revision: restore.restore.kept,
            writes: Vec::new(),
            orders: 0,
            paid_cents: 0,
            cancellations: 0,
        };
        let losses = restores.iter().map(nothing_lost).collect();
        Self { run_tag, losses, open_writes: FxHashMap::default(), open_orders: FxHashMap::default() }
    }

    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::OrderPlaced(OrderPlaced { order, sent, .. }) => drop(self.open_orders.insert(*order, (*sent, true))),
            Event::CancelPlaced(placed) => drop(self.open_orders.insert(placed.order, (placed.sent, false))),
            Event::Invoke(invoke) if invoke.request.may_write() => drop(self.open_writes.insert(invoke.id, invoke.clone())),
            Event::Return(Return { id, done, outcome, .. }) => {
                if let (Some(invoke), CallOutcome::Ok(response)) = (self.open_writes.remove(id), outcome) {
                    self.responded(&invoke, *done, response);
                }
            }
            Event::OrderClosed(closed) => self.closed(closed),
            Event::Sample(MemberSample { at, took, status: Some(status), .. }) => self.see(at.saturating_sub(*took), status.revision),
            _ => {}
        }
    }

    pub fn finish(self) -> Vec<Loss> {
        self.losses
    }

    /// The cluster that was running at some time had this revision.
    fn see(&mut self, at: Nanos, revision: Revision) {
        if let Some(next) = self.losses.iter_mut().find(|loss| loss.restore.at >= at) {
            next.highest_revision = next.highest_revision.max(revision);
        }
    }

    /// The loss that includes a write which was sent at some time and got this revision.
    fn loss_of(&mut self, sent: Nanos, revision: Revision) -> Option<&mut Loss> {
        self.losses.iter_mut().find(|loss| loss.restore.at >= sent && loss.restore.restore.kept < revision)
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        if !response.wrote() {
            return;
        }
        self.see(invoke.sent, response.revision);
        for order in &invoke.orders {
            self.open_orders.entry(*order).and_modify(|(sent, _)| *sent = invoke.sent);
        }
        let run_tag = self.run_tag;
        let Some(loss) = self.loss_of(invoke.sent, response.revision) else { return };
        loss.writes.push(LostWrite {
            revision: response.revision,
            at_seconds: seconds(done),
            call: format!("{}/{}", invoke.id.worker, invoke.id.sequence),
            keys: written_keys(&invoke.request, response),
            orders: invoke.orders.iter().map(|key| OrderId { run: run_tag.into(), key: *key }.to_string()).collect(),
        });
    }

    fn closed(&mut self, closed: &OrderClosed) {
        let Some((sent, is_purchase)) = self.open_orders.remove(&closed.order) else { return };
        let OrderOutcome::Sold { revision } = closed.outcome else { return };
        let Some(loss) = self.loss_of(sent, revision) else { return };
        if is_purchase {
            loss.orders += 1;
            loss.paid_cents = loss.paid_cents.saturating_add(closed.paid_cents);
        } else {
            loss.cancellations += 1;
        }
    }
}

fn written_keys(request: &Request, response: &Response) -> Vec<String> {
    match (request, &response.body) {
        (Request::Put(put), _) => vec![put.key.to_text()],
        (Request::Delete(delete), _) => vec![delete.key.to_text()],
        (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => executed(txn, *succeeded, responses)
            .filter(|(_, result)| result.wrote())
            .filter_map(|(operation, _)| match operation {
                TxnOp::Put(put) => Some(put.key.to_text()),
                TxnOp::Delete(delete) => Some(delete.key.to_text()),
                TxnOp::Range(_) | TxnOp::Txn(_) => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}
