//! What several checks need of a call: its name in an explanation, its operations, and the revisions that it read.

use serde::{Deserialize, Serialize};

use crate::core::verdict::Anomaly;
use crate::explain::{call_name, order_names};
use ticketcd_history::call::{CallId, Invoke};
use ticketcd_history::request::{Delete, Put, Range, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, executed};
use ticketcd_history::{MemberIndex, Nanos, OrderKey, Revision, seconds};

/// A call, the member that it was sent to, and the first order that it was made for.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) id: CallId,
    pub(super) member: MemberIndex,
    pub(super) order: Option<OrderKey>,
}

impl Call {
    pub(super) fn new(invoke: &Invoke) -> Self {
        Self { id: invoke.id, member: invoke.member, order: invoke.orders.first().copied() }
    }

    /// `5/12 (worker/call) for order k3f-7-1 at m2`.
    pub(super) fn describe(&self, run_tag: &str) -> String {
        format!("{} at {}", call_name(self.id, run_tag, self.order), self.member.name())
    }

    /// The anomaly that its response is wrong: what the response was, as a predicate, and a sentence that contradicts it.
    pub(super) fn contradicted(&self, run_tag: &str, done: Nanos, response: &str, contradiction: String) -> Anomaly {
        let received = format!("At {:.3} s call {} {response}.", seconds(done), self.describe(run_tag));
        Anomaly { orders: order_names(run_tag, self.order.as_slice()), ..Anomaly::of_member(self.member, vec![received, contradiction]) }
    }

    pub(super) fn anomaly(&self, run_tag: &str, revision: Revision, explanation: Vec<String>) -> Anomaly {
        let orders = order_names(run_tag, self.order.as_slice());
        Anomaly { revision: Some(revision), orders, ..Anomaly::of_member(self.member, explanation) }
    }
}

/// The ranges of a request: the request itself, or those in any branch of its transaction. So for puts and deletions.
pub(super) fn ranges(request: &Request) -> impl Iterator<Item = &Range> {
    let plain = if let Request::Range(range) = request { Some(range) } else { None };
    plain
        .into_iter()
        .chain(operations(request).filter_map(|operation| if let TxnOp::Range(range) = operation { Some(range) } else { None }))
}

pub(super) fn puts(request: &Request) -> impl Iterator<Item = &Put> {
    let plain = if let Request::Put(put) = request { Some(put) } else { None };
    plain.into_iter().chain(operations(request).filter_map(|operation| if let TxnOp::Put(put) = operation { Some(put) } else { None }))
}

pub(super) fn deletions(request: &Request) -> impl Iterator<Item = &Delete> {
    let plain = if let Request::Delete(delete) = request { Some(delete) } else { None };
    let of_txn = operations(request).filter_map(|operation| if let TxnOp::Delete(delete) = operation { Some(delete) } else { None });
    plain.into_iter().chain(of_txn)
}

fn operations(request: &Request) -> impl Iterator<Item = &TxnOp> {
    let txn = if let Request::Txn(txn) = request { Some(txn) } else { None };
    txn.into_iter().flat_map(Txn::operations)
}

/// The explicit revisions that a completed call read.
pub(super) fn revisions_requested(request: &Request, response: &Response) -> Vec<Revision> {
    match (request, &response.body) {
        (Request::Range(range), _) if range.revision > 0 => vec![range.revision],
        (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => {
            let requested = |(operation, _): (&TxnOp, _)| if let TxnOp::Range(range) = operation { Some(range.revision) } else { None };
            executed(txn, *succeeded, responses).filter_map(requested).filter(|revision| *revision > 0).collect()
        }
        _ => Vec::new(),
    }
}

/// The lowest revision that a transaction names in a range, if it is negative. That means the newest revision, but within a transaction
/// etcd compares it with the compacted one (`checkRange` in its `txn/range.go`; etcd#13871).
pub(super) fn negative_revision_in_txn(request: &Request) -> Option<Revision> {
    let Request::Txn(_) = request else { return None };
    ranges(request).map(|range| range.revision).min().filter(|lowest| *lowest < 0)
}

/// Whether a member has applied all that was acknowledged before it handles a request, whatever revisions that reads.
pub(super) fn is_ordered(request: &Request) -> bool {
    match request {
        Request::Range(range) => !range.serializable,
        Request::Compact(_) => true,
        request => request.is_linearizable(),
    }
}

/// The lowest revision at which a call read the newest state: a range within a transaction counts with its own sub-header. `None` if it
/// only wrote, or read only at explicit revisions: those are as old as requested.
pub(super) fn revision_read(request: &Request, response: &Response, wrote: bool) -> Option<Revision> {
    let (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) = (request, &response.body) else {
        let is_explicit = matches!(request, Request::Range(range) if range.revision > 0);
        return (!wrote && !is_explicit).then_some(response.revision);
    };
    let operations = || executed(txn, *succeeded, responses);
    let ranges = operations().filter_map(|(operation, result)| match (operation, &result.body) {
        // A sub-header without a revision is ignored.
        (TxnOp::Range(range), ResponseOp::Range(_)) if range.revision <= 0 && result.revision > 0 => Some(result.revision),
        _ => None,
    });
    let is_explicit = |(operation, _): (&TxnOp, _)| matches!(operation, TxnOp::Range(range) if range.revision > 0);
    let is_header_read = !wrote && (!operations().all(is_explicit) || operations().next().is_none());
    ranges.chain(is_header_read.then_some(response.revision)).min()
}
