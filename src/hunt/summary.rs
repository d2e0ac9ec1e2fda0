//! What came of a hunt: verdicts, findings by check and kind, and what was exercised together.

use itertools::Itertools;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::printable::shell;
use ticketcd_report::coverage_points::CoveragePoint;

use super::generate::{MEMBERS, faults, subjects};
use super::record::{Found, Outcome, Record};
use super::{features, steering};

/// Version of the shape of the summary. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// The result of a hunt.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The seed of the hunt.
    pub seed: u64,
    /// Version of etcd.
    pub etcd_version: String,
    /// The etcd, as `--etcd` names it.
    pub etcd: String,
    /// The hunt's directory.
    pub directory: String,
    /// The process exit code.
    pub exit_code: u8,
    /// How long all runs took together.
    pub seconds: f64,
    /// How many runs ended in each way; ways in which none ended are left out.
    pub outcomes: Vec<OutcomeCount>,
    /// What is wrong and not known, by check and kind, the earliest first.
    pub findings: Vec<Group>,
    /// What is wrong and has the shape of a known bug of this release of etcd, but is not waived.
    #[serde(rename = "known_defects")]
    pub known_bugs: Vec<Group>,
    /// What is wrong, known and waived.
    pub waived: Vec<Group>,
    /// What was exercised.
    pub coverage: Coverage,
    /// Every run.
    pub runs: Vec<Record>,
}

/// How many runs ended in one way.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OutcomeCount {
    /// The way.
    pub outcome: Outcome,
    /// How many runs.
    pub runs: u64,
}

/// All findings of one kind by one check.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Group {
    /// The check.
    pub check: String,
    /// The kind of anomaly.
    pub kind: String,
    /// Where it is known, if it is.
    pub issue: Option<String>,
    /// Whether it is waived.
    pub is_waived: bool,
    /// The known bug that it resembles, if it is not known as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resembles: Option<String>,
    /// In how many runs.
    pub runs: u64,
    /// How many anomalies, in all runs together.
    pub count: u64,
    /// The first of these runs.
    pub first_run: u32,
    /// The command that reruns it.
    pub again: String,
}

/// What the runs that were carried out have exercised. Invalid, failed and interrupted ones do not count.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Coverage {
    /// How many runs count.
    pub runs: u64,
    /// Runs by number of members.
    pub members: Vec<Count>,
    /// Runs by strategy.
    pub strategies: Vec<Count>,
    /// Runs by kind of fault; a run has several.
    pub faults: Vec<Count>,
    /// Runs by other features.
    pub features: Vec<Count>,
    /// How many pairs of a strategy and a kind of fault there are.
    pub pairs: u64,
    /// How many of them were exercised.
    pub pairs_seen: u64,
    /// Those that were not: each strategy with the kinds of fault it has not met.
    pub pairs_never: Vec<NeverMet>,
    /// Runs by situation.
    #[serde(default)]
    #[serde(rename = "situations")]
    pub coverage_points: Vec<Count>,
    /// How many different pairs of situations were reached within one run.
    #[serde(default)]
    #[serde(rename = "situation_pairs")]
    pub coverage_point_pairs: u64,
}

/// How many runs exercised something.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// What.
    pub name: String,
    /// How many runs.
    pub runs: u64,
}

/// A strategy, and the kinds of fault it has not met.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NeverMet {
    /// The strategy.
    pub strategy: String,
    /// The kinds of fault.
    pub faults: Vec<String>,
}

impl Summary {
    pub fn new(place: Place, etcd_version: String, records: &[Record]) -> Self {
        let outcomes = records.iter().map(|record| record.outcome).sorted().dedup_with_count();
        let (waived, counting): (Vec<Group>, Vec<Group>) = groups(records, &place).into_iter().partition(|group| group.is_waived);
        let (known_bugs, findings) = counting.into_iter().partition(|group| group.issue.is_some());
        Self {
            schema_version: SCHEMA_VERSION,
            seed: place.seed,
            exit_code: exit_code(records),
            seconds: records.iter().map(|record| record.seconds).sum(),
            outcomes: outcomes.map(|(runs, outcome)| OutcomeCount { outcome, runs: runs as u64 }).collect(),
            findings,
            known_bugs,
            waived,
            coverage: Coverage::new(records),
            runs: records.to_vec(),
            etcd_version,
            etcd: place.etcd,
            directory: place.directory,
        }
    }

    /// How many runs ended in this way.
    pub fn count(&self, outcome: Outcome) -> u64 {
        self.outcomes.iter().find(|count| count.outcome == outcome).map_or(0, |count| count.runs)
    }
}

/// Where a hunt is, so that commands can be named.
pub struct Place {
    pub seed: u64,
    /// The etcd, as `--etcd` names it.
    pub etcd: String,
    pub directory: String,
}

impl Place {
    /// The command that reruns a run: from its directory if that was kept, or else generated again.
    pub fn again(&self, record: &Record) -> String {
        match &record.kept {
            Some(kept) => format!("ticketcd rerun {}", shell::word(&format!("{}/{kept}", self.directory))),
            None => generate_again(self.seed, &self.etcd, &record.run.to_string()),
        }
    }
}

/// The command that generates a run again and runs it.
pub fn generate_again(seed: u64, etcd: &str, run: &str) -> String {
    format!("ticketcd hunt --seed {seed} {} --only {run}", shell::option("etcd", etcd))
}

/// By the precedence of exit codes. Runs without a verdict do not fail a hunt in which others passed.
fn exit_code(records: &[Record]) -> u8 {
    match records.iter().map(|record| record.outcome).filter(|outcome| !matches!(outcome, Outcome::Invalid | Outcome::Unknown)).min() {
        Some(Outcome::Violation) => 1,
        Some(Outcome::InternalError) => 70,
        Some(Outcome::Interrupted) => 130,
        Some(_) => 0,
        None => 2,
    }
}

/// Findings by check, kind and bug, in the order in which they were first found.
fn groups(records: &[Record], place: &Place) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for record in records {
        for Found { check, kind, count, issue, is_waived, resembles } in record.findings.iter().cloned() {
            let key = (&check, &kind, &issue, is_waived, &resembles);
            let is_same = |group: &&mut Group| (&group.check, &group.kind, &group.issue, group.is_waived, &group.resembles) == key;
            if let Some(group) = groups.iter_mut().find(is_same) {
                group.runs += 1;
                group.count += count;
            } else {
                let again = place.again(record);
                groups.push(Group { check, kind, issue, is_waived, resembles, runs: 1, count, first_run: record.run, again });
            }
        }
    }
    groups
}

impl Coverage {
    fn new(records: &[Record]) -> Self {
        let counted = |record: &&Record| !matches!(record.outcome, Outcome::Invalid | Outcome::InternalError | Outcome::Interrupted);
        let records: Vec<&Record> = records.iter().filter(counted).collect();
        let count = |name: &str, has: &dyn Fn(&Record) -> bool| Count {
            name: name.to_owned(),
            runs: records.iter().filter(|record| has(record)).count() as u64,
        };
        let has_fault = |record: &Record, kind: &str| record.faults.iter().any(|fault| fault == kind);
        let have_met = |strategy: &str, kind: &str| records.iter().any(|record| record.strategy == strategy && has_fault(record, kind));
        let (strategies, faults) = (subjects(), faults());
        let pairs_never = strategies.iter().map(|strategy| NeverMet {
            strategy: (*strategy).to_owned(),
            faults: faults.iter().filter(|fault| !have_met(strategy, fault)).map(|fault| (*fault).to_owned()).collect(),
        });
        let pairs_never: Vec<NeverMet> = pairs_never.filter(|never| !never.faults.is_empty()).collect();
        // Some workloads are generated only with a few faults, and are in no pair.
        let subjects_run = strategies.iter().copied().chain(records.iter().map(|record| record.strategy.as_str())).unique();
        let pairs = (strategies.len() * faults.len()) as u64;
        Self {
            runs: records.len() as u64,
            members: MEMBERS.iter().map(|members| count(&members.to_string(), &|record| record.members == *members)).collect(),
            strategies: subjects_run.map(|strategy| count(strategy, &|record| record.strategy == strategy)).collect(),
            faults: faults.iter().map(|kind| count(kind, &|record| has_fault(record, kind))).collect(),
            features: features::ALL.iter().map(|(name, _)| count(name, &|record| record.features.contains(*name))).collect(),
            pairs,
            pairs_seen: pairs - pairs_never.iter().map(|never| never.faults.len() as u64).sum::<u64>(),
            pairs_never,
            coverage_points: CoveragePoint::of_etcd()
                .map(|one| count(one.name(), &|record| record.coverage_points.contains(&one)))
                .collect(),
            coverage_point_pairs: records.iter().flat_map(|record| steering::pairs(&record.coverage_points)).sorted().dedup().count()
                as u64,
        }
    }
}

/// The JSON Schema of what `ticketcd hunt --json` prints.
pub fn hunt_schema() -> serde_json::Value {
    schemars::schema_for!(Summary).to_value()
}

#[cfg(test)]
mod tests {
    use super::super::generate::generate;
    use super::*;

    fn record(run: u32, outcome: Outcome, findings: &[(&str, &str, Option<&str>)]) -> Record {
        let found = |(check, kind, issue): &(&str, &str, Option<&str>)| Found {
            check: (*check).to_owned(),
            kind: (*kind).to_owned(),
            count: 2,
            issue: issue.map(str::to_owned),
            is_waived: issue == &Some("unsafe by design"),
            resembles: None,
        };
        let kept = (outcome == Outcome::Violation).then(|| format!("run-{run}"));
        Record {
            outcome,
            findings: findings.iter().map(found).collect(),
            seconds: 10.0,
            kept,
            ..Record::planned(run, &generate(1, run).unwrap())
        }
    }

    fn summary(records: &[Record]) -> Summary {
        Summary::new(Place { seed: 1, etcd: "3.5.30".to_owned(), directory: "reports/h".to_owned() }, "3.5.30".to_owned(), records)
    }

    #[test]
    fn the_exit_code_is_the_worst_that_counts() {
        use Outcome::{InternalError, Interrupted, Invalid, Pass, Unknown, Violation, Waived};
        let code = |outcomes: &[Outcome]| summary(&outcomes.iter().map(|outcome| record(1, *outcome, &[])).collect::<Vec<_>>()).exit_code;
        assert_eq!(code(&[Pass, Unknown, Invalid]), 0, "a run without a verdict fails no hunt");
        assert_eq!(code(&[Waived]), 0);
        assert_eq!(code(&[Unknown, Invalid]), 2, "nothing passed");
        assert_eq!(code(&[]), 2);
        assert_eq!(code(&[Pass, Interrupted]), 130);
        assert_eq!(code(&[Pass, InternalError, Interrupted]), 70);
        assert_eq!(code(&[Violation, InternalError, Interrupted, Pass]), 1);
    }

    #[test]
    fn findings_are_grouped_with_the_first_run_that_shows_them() {
        let (lost, design) = (("ledger", "lost_order", None), ("ledger", "lost_order", Some("unsafe by design")));
        let records = [
            record(1, Outcome::Pass, &[]),
            record(2, Outcome::Waived, &[design]),
            record(3, Outcome::Violation, &[lost, ("replicas", "differs", None)]),
            record(4, Outcome::Violation, &[lost, ("watch", "starved", Some("etcd#22294"))]),
        ];
        let summary = summary(&records);
        let shown = |groups: &[Group]| -> Vec<(String, u64, u64, u32)> {
            groups.iter().map(|group| (format!("{} {}", group.check, group.kind), group.runs, group.count, group.first_run)).collect()
        };
        assert_eq!(shown(&summary.findings), [("ledger lost_order".to_owned(), 2, 4, 3), ("replicas differs".to_owned(), 1, 2, 3)]);
        assert_eq!(shown(&summary.known_bugs), [("watch starved".to_owned(), 1, 2, 4)]);
        assert_eq!(shown(&summary.waived), [("ledger lost_order".to_owned(), 1, 2, 2)]);
        assert_eq!(summary.findings[0].again, "ticketcd rerun reports/h/run-3");
        assert_eq!(summary.waived[0].again, "ticketcd hunt --seed 1 --etcd 3.5.30 --only 2", "it was not kept");
        assert_eq!((summary.count(Outcome::Violation), summary.count(Outcome::Unknown), summary.seconds), (2, 0, 40.0));
    }

    #[test]
    fn coverage_counts_pairs_of_runs_that_were_carried_out() {
        let with = |outcome, faults: &[&str]| Record {
            strategy: "hold".to_owned(),
            members: 5,
            faults: faults.iter().map(|fault| (*fault).to_owned()).collect(),
            ..record(1, outcome, &[])
        };
        let records =
            [with(Outcome::Pass, &["kill", "pause", "kill"]), with(Outcome::Unknown, &["kill"]), with(Outcome::Invalid, &["reset"])];
        let coverage = summary(&records).coverage;
        let runs = |counts: &[Count], name: &str| counts.iter().find(|count| count.name == name).unwrap().runs;
        assert_eq!((coverage.runs, runs(&coverage.members, "5"), runs(&coverage.members, "1")), (2, 2, 0));
        assert_eq!((runs(&coverage.strategies, "hold"), runs(&coverage.strategies, "lock")), (2, 0));
        assert_eq!((runs(&coverage.faults, "kill"), runs(&coverage.faults, "pause"), runs(&coverage.faults, "reset")), (2, 1, 0));
        assert_eq!((coverage.pairs, coverage.pairs_seen), ((subjects().len() * faults().len()) as u64, 2));
        let hold = coverage.pairs_never.iter().find(|never| never.strategy == "hold").unwrap();
        let never: Vec<&str> = faults().into_iter().filter(|fault| !["kill", "pause"].contains(fault)).collect();
        assert_eq!(hold.faults, never);
    }
}
