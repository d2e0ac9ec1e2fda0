//! What is kept of a finished run: what it exercised, how it ended and what was found.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_report::coverage_points::CoveragePoint;
use ticketcd_report::result::causes;
use ticketcd_report::waivers::{self, WaiverResult, WaiverState};
use ticketcd_report::{RunResult, RunVerdict};

use super::features;
use super::generate::GeneratedScenario;
use super::nearest::nearest;
use crate::scenario::Scenario;

/// A finished run of a hunt: one line of its ledger.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Record {
    /// Which run of the hunt, from 1.
    pub run: u32,
    /// Members of the cluster.
    pub members: u8,
    /// The purchase strategy, or the name of another workload than the shop.
    pub strategy: String,
    /// The kind of each fault of the plan, in the order in which they were due.
    pub faults: Vec<String>,
    /// Operations of the mix with their shares of it in percent, the largest first.
    pub mix: Vec<(String, u32)>,
    /// Client watches open at the same time, at most, and the streams to each member that they share; none without watches.
    pub watches: Option<(u32, u8)>,
    /// What else it exercised: names of [`features::ALL`].
    pub features: BTreeSet<String>,
    /// The situations that it reached.
    #[serde(default)]
    #[serde(rename = "situations")]
    pub coverage_points: BTreeSet<CoveragePoint>,
    /// How it ended.
    pub outcome: Outcome,
    /// Why, in sentences; empty for a pass.
    pub reasons: Vec<String>,
    /// What is wrong, by check and anomaly kind. What is only a consequence of something else is left out.
    pub findings: Vec<Found>,
    /// Orders sold.
    pub sold: u64,
    /// How long the run took, judging included.
    pub seconds: f64,
    /// Its directory, relative to the hunt's, when it was kept.
    pub kept: Option<String>,
}

/// How a run of a hunt ended.
// The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A promise was broken.
    Violation,
    /// The run ended with an internal error.
    InternalError,
    /// It was interrupted: it is run again when the hunt is resumed.
    Interrupted,
    /// It shows nothing about the cluster.
    Invalid,
    /// A check lacked evidence, or the load was stopped early.
    Unknown,
    /// Nothing is wrong beyond what is known and waived.
    Waived,
    /// Every promise was kept.
    Pass,
}

impl Outcome {
    pub fn name(self) -> &'static str {
        match self {
            Self::Violation => "VIOLATION",
            Self::InternalError => "ERROR",
            Self::Interrupted => "interrupted",
            Self::Invalid => "invalid",
            Self::Unknown => "unknown",
            Self::Waived => "waived",
            Self::Pass => "pass",
        }
    }
}

/// What one check found of one kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Found {
    /// The check.
    pub check: String,
    /// The kind of anomaly.
    pub kind: String,
    /// How many of it.
    pub count: u64,
    /// The issue under which it is known, if it is: by a waiver, or because it has the shape of a known bug of this etcd release.
    pub issue: Option<String>,
    /// Whether it is waived, so that it fails nothing.
    pub is_waived: bool,
    /// The known bug of this etcd release whose canary shows the same, if it is not known as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resembles: Option<String>,
}

impl Found {
    /// The issue that it is known as, or else the bug that it resembles.
    pub fn bug(&self) -> Option<&str> {
        self.issue.as_deref().or(self.resembles.as_deref())
    }

    /// Whether both are the same kind of anomaly, or faces of one bug: where a member went back to old data, one run has members that
    /// differ, and the next one a member that panics.
    pub fn is_like(&self, other: &Self) -> bool {
        (&self.check, &self.kind) == (&other.check, &other.kind) || self.bug().is_some() && self.bug() == other.bug()
    }
}

impl Record {
    /// What a run was meant to exercise, before it has ended.
    pub fn planned(run: u32, generated: &GeneratedScenario) -> Self {
        let scenario = &generated.scenario;
        let load = &scenario.load;
        let plan = scenario.fault_plan(generated.seed);
        Self {
            run,
            members: scenario.cluster.members,
            strategy: load.subject().to_owned(),
            faults: plan.faults.iter().map(|fault| fault.inject.name().to_owned()).collect(),
            mix: features::mix(load),
            watches: load.watches().map(|watches| (watches.open_max, watches.streams)),
            features: features::of(scenario, &plan),
            coverage_points: BTreeSet::new(),
            outcome: Outcome::InternalError,
            reasons: Vec::new(),
            findings: Vec::new(),
            sold: 0,
            seconds: 0.0,
            kept: None,
        }
    }

    /// The same with what came of it.
    pub fn ended(mut self, scenario: &Scenario, result: &RunResult, took: Duration) -> Self {
        if result.load.sold_out > 0 {
            self.features.insert(features::SOLD_OUT.to_owned());
        }
        self.faults.retain(|kind| result.coverage.faults.contains(&kind.as_str().into()));
        self.coverage_points = result.coverage.coverage_points.iter().copied().filter(|point| !point.is_of_sale()).collect();
        self.findings = findings(result, scenario);
        self.outcome = outcome(result);
        self.reasons.clone_from(&result.reasons);
        self.sold = result.load.sold;
        self.seconds = took.as_secs_f64();
        self
    }
}

fn outcome(result: &RunResult) -> Outcome {
    let has_waived = result.known.iter().any(|waiver| waiver.state == WaiverState::Waived);
    match result.verdict {
        RunVerdict::Violation => Outcome::Violation,
        _ if result.interrupted => Outcome::Interrupted,
        RunVerdict::Invalid | RunVerdict::ProgramFailed => Outcome::Invalid,
        // Where members differ, other checks lack evidence: that follows from what is known.
        RunVerdict::Unknown if waivers::is_divergence_waived(&result.known) => Outcome::Waived,
        RunVerdict::Unknown => Outcome::Unknown,
        _ if result.was_cut_short() => Outcome::Unknown,
        // No objective is generated, so that none can be missed.
        RunVerdict::Pass | RunVerdict::ObjectiveMissed if has_waived => Outcome::Waived,
        RunVerdict::Pass | RunVerdict::ObjectiveMissed => Outcome::Pass,
    }
}

/// What a run of this scenario found, with the known bugs that it resembles.
pub fn findings(result: &RunResult, scenario: &Scenario) -> Vec<Found> {
    let mut findings = found(&result.checks, &result.known);
    for found in findings.iter_mut().filter(|found| found.issue.is_none()) {
        found.resembles = nearest(scenario, result, &found.check, &found.kind).map(|bug| bug.name.to_owned());
    }
    findings
}

/// What is wrong, by check and anomaly kind, without what is only a consequence of something else.
fn found(checks: &[Finding], known: &[WaiverResult]) -> Vec<Found> {
    let violated = checks.iter().filter(|finding| finding.verdict == Verdict::Violation);
    let groups = violated.flat_map(|finding| {
        causes(finding).map(move |group| {
            let waiver = waivers::waiver_of(known, finding, group);
            Found {
                check: finding.name.clone(),
                kind: group.kind.clone(),
                count: group.count,
                issue: waiver.map(|waiver| &waiver.issue).or(group.known_bug.as_ref()).cloned(),
                is_waived: waiver.is_some(),
                resembles: None,
            }
        })
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::AnomalyGroup;
    use ticketcd_report::build::describe;

    use super::super::generate::generate;
    use super::*;

    fn finding(check: &str, groups: &[(&str, Option<&str>)]) -> Finding {
        let group = |(kind, cause): &(&str, Option<&str>)| AnomalyGroup {
            kind: (*kind).to_owned(),
            count: 2,
            consequence_of: cause.map(str::to_owned),
            known_bug: (*kind == "starved").then(|| "etcd#22294".to_owned()),
            ..AnomalyGroup::default()
        };
        Finding {
            name: check.to_owned(),
            verdict: Verdict::Violation,
            reason: None,
            grounds: None,
            evidence: BTreeMap::new(),
            anomalies: groups.iter().map(group).collect(),
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        }
    }

    fn result(verdict: RunVerdict, waived: &[&str]) -> RunResult {
        let waiver = |check: &&str| WaiverResult {
            issue: "unsafe by design".to_owned(),
            check: (*check).to_owned(),
            until: "9999-12-31".to_owned(),
            state: WaiverState::Waived,
        };
        let checks =
            vec![finding("ledger", &[("lost_order", None)]), finding("replicas", &[("differs", None), ("missing", Some("differs"))])];
        RunResult { verdict, checks, known: waived.iter().map(waiver).collect(), ..describe(RunInfo::default()) }
    }

    #[test]
    fn a_record_names_what_counts_and_what_is_waived() {
        let generated = generate(1, 3).unwrap();
        let record = Record::planned(3, &generated).ended(
            &generated.scenario,
            &result(RunVerdict::Violation, &["ledger"]),
            Duration::from_millis(1500),
        );
        assert_eq!((record.run, record.outcome, record.seconds), (3, Outcome::Violation, 1.5));
        let named: Vec<_> =
            record.findings.iter().map(|found| (found.check.as_str(), found.kind.as_str(), found.issue.as_deref())).collect();
        assert_eq!(named, [("ledger", "lost_order", Some("unsafe by design")), ("replicas", "differs", None)]);
    }

    #[test]
    fn a_member_that_ended_is_judged_by_its_panic_whatever_the_scenario_is_like() {
        let scenario = crate::scenario::load("canary-20271", &[]).unwrap();
        for (line, bug) in [
            (r#""msg":"unexpected error during txn","error":"context canceled""#, Some("etcd#14110")),
            (r#""msg":"failed to recover v3 backend from snapshot""#, Some("etcd#20271")),
            ("panic: runtime error: index out of range", None),
        ] {
            let mut result = result(RunVerdict::Violation, &[]);
            result.etcd.version = "3.5.1".to_owned();
            result.checks = vec![finding("logs", &[("panic", None)]), finding("recovery", &[("crashed", None), ("not_recovered", None)])];
            result.checks[0].anomalies[0].first.explanation = vec![line.to_owned()];
            assert_eq!(findings(&result, &scenario).iter().map(Found::bug).collect::<Vec<_>>(), [bug; 3], "{line}");
        }
    }

    #[test]
    fn a_violation_stands_even_when_the_run_was_interrupted() {
        let interrupted = |verdict| RunResult { interrupted: true, ..result(verdict, &[]) };
        assert_eq!(outcome(&interrupted(RunVerdict::Violation)), Outcome::Violation);
        assert_eq!(outcome(&interrupted(RunVerdict::Pass)), Outcome::Interrupted);
        assert_eq!(outcome(&result(RunVerdict::Pass, &["ledger"])), Outcome::Waived);
        assert_eq!(outcome(&result(RunVerdict::Pass, &[])), Outcome::Pass);
        assert_eq!(outcome(&RunResult { stopped_early: true, ..result(RunVerdict::Pass, &[]) }), Outcome::Unknown);
        assert_eq!(outcome(&result(RunVerdict::Unknown, &["ledger"])), Outcome::Unknown);
        assert_eq!(outcome(&result(RunVerdict::Unknown, &["divergence"])), Outcome::Waived);
    }

    #[test]
    fn a_known_bug_of_etcd_is_named_and_waived_by_its_own_name_only() {
        let checks = [finding("watch", &[("starved", None), ("missed", None)])];
        let waiver = |issue: &str| WaiverResult {
            issue: issue.to_owned(),
            check: "watch".to_owned(),
            until: "9999-12-31".to_owned(),
            state: WaiverState::Waived,
        };
        let named = |known: &[WaiverResult]| -> Vec<(Option<String>, bool)> {
            found(&checks, known).into_iter().map(|found| (found.issue, found.is_waived)).collect()
        };
        let bug = Some("etcd#22294".to_owned());
        assert_eq!(named(&[]), [(bug.clone(), false), (None, false)]);
        assert_eq!(named(&[waiver("etcd#22294")]), [(bug, true), (None, false)]);
    }
}
