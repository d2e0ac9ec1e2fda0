//! What several checks need of a call: its name in an explanation, and the revision that it read.

use crate::core::verdict::Anomaly;
use crate::explain::{call_name, order_names};
use ticketcd_history::call::{CallId, Invoke};
use ticketcd_history::request::{Answer, AnswerBody, Request, TxnAnswerBody, TxnOp, carried_out};
use ticketcd_history::{MemberIndex, OrderKey, Revision};

/// A call, the member that it was sent to, and the first order that it was made for.
#[derive(Clone, Copy)]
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

    pub(super) fn anomaly(&self, run_tag: &str, revision: Revision, explanation: Vec<String>) -> Anomaly {
        let orders = order_names(run_tag, self.order.as_slice());
        Anomaly { revision: Some(revision), orders, ..Anomaly::of_member(self.member, explanation) }
    }
}

/// The lowest revision at which a call read the newest state: a range within a transaction counts with its own sub-header. `None` if it
/// only wrote, or read only at explicit revisions: those are as old as requested.
pub(super) fn revision_read(request: &Request, answer: &Answer, wrote: bool) -> Option<Revision> {
    let (Request::Txn(txn), AnswerBody::Txn { succeeded, responses }) = (request, &answer.body) else {
        let is_explicit = matches!(request, Request::Range(range) if range.revision > 0);
        return (!wrote && !is_explicit).then_some(answer.revision);
    };
    let operations = || carried_out(txn, *succeeded, responses);
    let ranges = operations().filter_map(|(operation, response)| match (operation, &response.body) {
        // A sub-header without a revision is ignored.
        (TxnOp::Range(range), TxnAnswerBody::Range(_)) if range.revision == 0 && response.revision > 0 => Some(response.revision),
        _ => None,
    });
    let is_explicit = |(operation, _): (&TxnOp, _)| matches!(operation, TxnOp::Range(range) if range.revision != 0);
    let is_header_read = !wrote && (!operations().all(is_explicit) || operations().next().is_none());
    ranges.chain(is_header_read.then_some(answer.revision)).min()
}
