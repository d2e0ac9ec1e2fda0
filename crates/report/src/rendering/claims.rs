//! What a run that passed may claim. Each claim needs a check that passed and that had something to look at.

use ticketcd_judge::core::verdict::Verdict;

use crate::deciding::result::RunResult;
use crate::measuring::coverage::Guarantee;
use crate::table::capitalized;

/// The sentences of a passing verdict: one about the sale, if there was one, and one about etcd.
pub(crate) fn sentences(result: &RunResult) -> Vec<String> {
    let has = |check: &str, evidence: &str| {
        let mut passed = result.checks.iter().filter(|finding| finding.name == check && finding.verdict == Verdict::Pass);
        passed.any(|finding| finding.evidence.get(evidence).is_some_and(|count| *count > 0))
    };
    let sale = [
        has("oversell", "sales").then_some("no ticket was oversold"),
        has("ledger", "acknowledged").then_some("no order was lost or duplicated"),
        has("revenue", "receipts").then_some("revenue adds up"),
    ];
    let etcd = [
        (has("real_time", "operations_compared") && result.coverage.has(Guarantee::LinearizableReads)).then_some("reads were linearizable"),
        has("replicas", "comparisons").then_some("all members hold the same data"),
    ];
    let sentences: Vec<String> = [sentence(&sale), sentence(&etcd)].into_iter().flatten().collect();
    if sentences.is_empty() { vec!["No violation was found.".to_owned()] } else { sentences }
}

fn sentence(clauses: &[Option<&str>]) -> Option<String> {
    let clauses: Vec<&str> = clauses.iter().flatten().copied().collect();
    let text = match clauses.split_last()? {
        (only, []) => (*only).to_owned(),
        (last, others) => format!("{}, and {last}", others.join(", ")),
    };
    Some(format!("{}.", capitalized(&text)))
}
