//! Findings and actions for the tests of reporters.

use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, ProcessAction, ProcessOperation};
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};

/// What the ledger reports of one order: a single anomaly of this kind, explained in one sentence, and 4,718 orders as evidence.
pub(super) fn found_by_ledger(kind: &str, sentence: &str) -> Finding {
    let anomaly = Anomaly { explanation: vec![sentence.to_owned()], ..Anomaly::default() };
    let group = AnomalyGroup {
        kind: kind.to_owned(),
        count: 1,
        first: anomaly.clone(),
        worst: anomaly.clone(),
        last: anomaly,
        ..AnomalyGroup::default()
    };
    Finding { anomalies: vec![group], ..finding("ledger", Verdict::Violation, &[("acknowledged", 4_718)]) }
}

/// A finding without anomalies.
pub(super) fn finding(name: &str, verdict: Verdict, evidence: &[(&str, u64)]) -> Finding {
    let evidence = evidence.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    Finding {
        name: name.to_owned(),
        verdict,
        reason: None,
        evidence,
        anomalies: Vec::new(),
        revenue: Vec::new(),
        stock: Vec::new(),
        sales: None,
    }
}

/// A successful action on a member's process.
pub(super) fn done_to(member: u8, operation: ProcessOperation) -> FaultAction {
    let result = ActionResult::Succeeded(ActionOutcome::Done);
    FaultAction::Process(ProcessAction { member: MemberIndex(member), pid: None, operation, result, etcd: None })
}
