//! Branch: a transaction takes its success branch exactly when all its compares held.
//!
//! Source: etcd's API (`Txn`: "if all of the comparisons succeed, the success requests are processed in order") and its
//! guarantee that a transaction is atomic; in Adya's terms ("Weak Consistency", 1999) the compares are reads of the
//! transaction and must see the state that its writes replace.
//!
//! The compares are evaluated on the replayed key space: for a transaction that wrote, at the revision before its own; for one
//! that did not, at the revision of its header. `core::compare` describes how etcd compares keys that do not exist.

#[cfg(test)]
mod tests;

use super::calls::Call;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind, ReplayedCall};
use crate::core::compare::{FailedCompare, describe_compares, find_failure, is_decidable, is_order_masked};
use crate::core::key_space::KeyRange;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::order_names;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Compare, Request, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Branch.as_str(),
    promise: "A transaction takes its success branch if all of its compares hold, and its failure branch otherwise.",
    source: "etcd's API (`Txn`)",
    kinds: &[&COMPARE_IGNORED, &COMPARES_HELD],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("the transactions of the run refer only to keys under the prefix"),
};

pub static COMPARE_IGNORED: AnomalyKind =
    AnomalyKind::new("guard_ignored", "A transaction took its success branch although one of its compares did not hold.").proved_by_data();
static COMPARES_HELD: AnomalyKind =
    AnomalyKind::new("guards_held", "A transaction took its failure branch although all of its compares held.").proved_by_data();

#[derive(Default)]
pub struct Branch {
    records_every_write: bool,
    run_tag: String,
    /// Completed transactions with compares.
    asked: u64,
    succeeded: u64,
    failed: u64,
    compares: u64,
    too_old: u64,
    anomalies: Anomalies,
}

impl Check for Branch {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Call | ObservationKind::Replayed)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Call(invoke, Some(Return { outcome: CallOutcome::Ok(_), .. })) = observation
            && matches!(&invoke.request, Request::Txn(txn) if !txn.compares.is_empty() && txn.compares.iter().all(is_decidable))
        {
            self.asked += 1;
        }
        if let Observation::Replayed(call) = observation
            && let (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) = (&call.invoke.request, &call.response.body)
        {
            self.judge_nested(call, txn, *succeeded, responses);
        }
    }

    fn applies(&self) -> bool {
        (self.records_every_write && self.asked > 0) || self.compares > 0
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let counts = evidence([
            ("succeeded", self.succeeded),
            ("failed", self.failed),
            ("compares", self.compares),
            ("transactions_too_old", self.too_old),
        ]);
        let lacking = if self.compares == 0 {
            Some("No transaction with a compare could be checked against the log.".to_owned())
        } else {
            end.log.gap().filter(|_| self.records_every_write)
        };
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Branch {
    pub fn new(info: &RunInfo) -> Self {
        Self { records_every_write: info.records_every_write(), run_tag: info.run_tag.clone(), ..Self::default() }
    }

    fn check_branch_taken(&mut self, call: &ReplayedCall<'_>, txn: &Txn, succeeded: bool) {
        if (txn.compares.is_empty() && succeeded) || !txn.compares.iter().all(is_decidable) {
            return;
        }
        let at = if call.response.wrote() { call.response.revision - 1 } else { call.response.revision };
        let is_known = |compare: &Compare| call.versions.includes(KeyRange::new(&compare.key, &compare.range_end));
        if !call.versions.covers(at) || !txn.compares.iter().all(is_known) {
            self.too_old += 1;
            return;
        }
        let is_masked =
            |compare: &Compare| is_order_masked(compare, || call.versions.range(KeyRange::new(&compare.key, &compare.range_end), at));
        if txn.compares.iter().any(is_masked) {
            return;
        }
        self.compares += txn.compares.len() as u64;
        *(if succeeded { &mut self.succeeded } else { &mut self.failed }) += 1;
        let first = txn
            .compares
            .iter()
            .find_map(|compare| find_failure(compare, call.versions.range(KeyRange::new(&compare.key, &compare.range_end), at)));
        if first.is_some() == succeeded {
            self.add(call, at, first, txn);
        }
    }

    /// A transaction, and those nested in it: etcd evaluates all their compares before it executes any operation.
    fn judge_nested(&mut self, call: &ReplayedCall<'_>, txn: &Txn, succeeded: bool, responses: &[TxnResponse]) {
        self.check_branch_taken(call, txn, succeeded);
        for (operation, response) in txn.branch(succeeded).iter().zip(responses) {
            if let (TxnOp::Txn(nested), ResponseOp::Txn { succeeded, responses }) = (operation, &response.body) {
                self.judge_nested(call, nested, *succeeded, responses);
            }
        }
    }

    /// The response contradicts a compare that failed, or else all of them.
    fn add(&mut self, call: &ReplayedCall<'_>, at: Revision, failed: Option<FailedCompare<'_>>, txn: &Txn) {
        let (kind, reported, compares, contradiction) = match failed {
            Some(failed) => (&COMPARE_IGNORED, "held", std::slice::from_ref(failed.compare), format!("It {}.", failed.describe(at))),
            None => {
                let contradiction = format!("At revision {at} all of its compares held: {}.", describe_compares(&txn.compares));
                (&COMPARES_HELD, "did not hold", txn.compares.as_slice(), contradiction)
            }
        };
        let (named, revision, done) = (Call::new(call.invoke), call.response.revision, call.returned.done);
        let response = format!("the response to transaction {}, at revision {revision}", named.describe(&self.run_tag));
        let explanation = vec![format!("At {:.3} s {response}, reported that its compares {reported}.", seconds(done)), contradiction];
        let keys = compares.iter().map(|compare| compare.key.to_text()).collect();
        let orders = order_names(&self.run_tag, &call.invoke.orders);
        self.anomalies.add(kind, done, Anomaly { revision: Some(revision), keys, orders, ..Anomaly::of_member(named.member, explanation) });
    }
}
