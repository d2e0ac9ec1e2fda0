//! Which violation a failed run is about, and whether another run shows the same one. `rerun` and `shrink` both decide that here.

use std::cmp::Reverse;

use ticketcd_base::printable;
use ticketcd_report::waivers::standing;
use ticketcd_report::{Facts, RunResult, RunVerdict};

use super::record::{Found, findings};
use crate::scenario::Scenario;

/// Everything that fails a run of this scenario. What its headline is about comes first, and then the most frequent.
///
/// Consequences are included, because a headline states the harm, such as an oversell, even if it follows from a lost update.
pub fn violations(result: &RunResult, scenario: &Scenario) -> Vec<Found> {
    if result.verdict != RunVerdict::Violation {
        return Vec::new();
    }
    let mut violations = findings(result, scenario);
    violations.retain(|found| !found.is_waived);
    for finding in &result.checks {
        let consequences = finding.anomalies.iter().filter(|group| group.consequence_of.is_some());
        for group in consequences.filter(|group| standing(&result.known, finding, group).fails_run()) {
            violations.push(Found {
                check: finding.name.clone(),
                kind: group.kind.clone(),
                count: group.count,
                issue: group.known_bug.clone(),
                is_waived: false,
                resembles: None,
            });
        }
    }
    let subject = Facts::from(result).conclusion().subject;
    let is_subject = |found: &Found| subject.is_some_and(|subject| subject.finding.name == found.check && subject.group.kind == found.kind);
    violations.sort_by_key(|found| (!is_subject(found), Reverse(found.count)));
    violations
}

impl Found {
    /// Finds this violation among another run's violations. It prefers the same kind of anomaly to another symptom of the same bug.
    pub fn recurrence<'run>(&self, violations: &'run [Self]) -> Option<&'run Self> {
        violations.iter().filter(|other| other.is_like(self)).min_by_key(|other| other.kind != self.kind)
    }

    /// `ledger: duplicate_order`, safe to print.
    pub fn name(&self) -> String {
        printable::text(&format!("{}: {}", self.check, self.kind)).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
    use ticketcd_report::build::describe;

    use super::*;

    fn finding(check: &str, kind: &str, count: u64) -> Finding {
        Finding {
            name: check.to_owned(),
            verdict: Verdict::Violation,
            reason: None,
            grounds: None,
            evidence: BTreeMap::new(),
            anomalies: vec![AnomalyGroup { kind: kind.to_owned(), count, ..AnomalyGroup::default() }],
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        }
    }

    fn of_run(checks: Vec<Finding>) -> Vec<Found> {
        violations(&RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo::default()) }, &Scenario::new("a"))
    }

    #[test]
    fn the_violation_of_the_headline_comes_before_a_more_frequent_side_effect() {
        let found = of_run(vec![finding("answers", "false_sold_out", 40), finding("ledger", "duplicate_order", 1)]);
        assert_eq!(found.iter().map(Found::name).collect::<Vec<_>>(), ["ledger: duplicate_order", "answers: false_sold_out"]);
    }

    #[test]
    fn a_harm_is_the_headline_even_if_it_follows_from_another_anomaly() {
        let mut oversold = finding("oversell", "oversold", 1);
        oversold.anomalies[0].consequence_of = Some("lost_update".to_owned());
        assert_eq!(of_run(vec![finding("conservation", "lost_update", 40), oversold])[0].kind, "oversold");
    }

    #[test]
    fn a_violation_of_etcd_comes_before_the_harm_that_it_did() {
        let found = of_run(vec![finding("ledger", "lost_order", 40), finding("authorship", "acknowledged_but_absent", 1)]);
        assert_eq!(found[0].kind, "acknowledged_but_absent");
    }

    #[test]
    fn another_kind_of_the_same_check_is_no_recurrence() {
        let wanted = &of_run(vec![finding("ledger", "duplicate_order", 1)])[0];
        let lost = finding("ledger", "lost_order", 9);
        assert_eq!(wanted.recurrence(&of_run(vec![lost.clone()])), None);
        assert_eq!(wanted.recurrence(&of_run(vec![lost, finding("ledger", "duplicate_order", 3)])).map(|found| found.count), Some(3));
    }
}
