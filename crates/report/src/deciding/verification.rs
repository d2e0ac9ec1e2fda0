//! What `ticketcd verify` adds to a matrix whose runs are the scenarios of its suite: one verdict for all of them.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::left_out::LeftOutMember;
use ticketcd_history::names::CheckName;
use ticketcd_judge::core::cause::Standing;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, LogLine};
use ticketcd_judge::explain;
use ticketcd_judge::known_bugs::{KnownBug, bugs_of};

use crate::deciding::blame::harm::Harms;
use crate::deciding::result::{RunResult, RunVerdict, groups};
use crate::deciding::statement::Statement;
use crate::deciding::waivers::{WaiverState, standing};
use crate::measuring::configurations::Configurations;
use crate::measuring::coverage::Coverage;
use crate::measuring::coverage_points::CoveragePoint;
use crate::numbers::seconds;

/// What the runs of a suite show together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verification {
    /// That of the worst run. It is a pass only when every run of the suite was made.
    pub verdict: RunVerdict,
    /// The exit code of the command.
    pub exit_code: u8,
    /// Why runs did not pass: for each its reasons, and the explanation of its first violation.
    pub reasons: Vec<String>,
    /// What the runs cover together.
    pub coverage: Coverage,
    /// The known bugs of this release that no later release of its line fixes. They do not fail the suite.
    pub open_bugs: Vec<OpenBug>,
    /// What was skipped, and other remarks that change no verdict.
    pub notes: Vec<String>,
    /// The situations that its runs were to reach. Those that `coverage` lacks were missed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub planned: BTreeSet<CoveragePoint>,
    /// The names of all runs that were planned, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<String>,
    /// The configuration of each run.
    #[serde(default, skip_serializing_if = "Configurations::is_empty")]
    pub configurations: Configurations,
    /// The runs that were skipped because the budget left no time for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// The members of an existing cluster that at least one run did not use directly.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out_members: Vec<LeftOutMember>,
    /// The runs that were given a second try.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeated: Vec<RepeatedRun>,
    /// The runs that did not pass, with the most telling violation first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailedRun>,
}

/// A run whose first try showed too little.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepeatedRun {
    /// Its name, which is also the directory of its second try.
    pub run: String,
    /// The directory of its first try.
    pub first_try: String,
    /// Why it was repeated.
    pub reason: String,
}

/// A run of the suite that did not pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailedRun {
    /// Its name, which is also its directory.
    pub run: String,
    /// Its verdict.
    pub verdict: RunVerdict,
    /// What happened, in sentences: its main violation with the first instance of it, or else its reasons.
    pub explanation: Vec<String>,
    /// How directly its main violation points to the mistake in etcd.
    #[serde(default)]
    pub clue: Clue,
    /// The other checks that found violations.
    pub also_failed: Vec<String>,
    /// The panic or fatal error that a member logged.
    pub crash: Option<Crash>,
    /// The known bugs that its violations match. None where that has no meaning: without a violation, or on a store that is not etcd.
    pub known_bugs: Option<Vec<MatchedBug>>,
}

/// What a violation says about its cause, from the most telling to the least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Clue {
    /// A member broke a rule of Raft or of the WAL, and the violation shows the step in which it did.
    BrokenRule,
    /// A member logged why it failed.
    LoggedFailure,
    /// A response, an event or a member's data was wrong at a known revision.
    WrongData,
    /// Something else went wrong. For example, a member stopped serving, or the members differed in the end.
    #[default]
    Symptom,
}

/// A panic, a fatal error or a report of corruption in a member's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Crash {
    /// What happened to which member, and when, in a clause.
    pub summary: String,
    /// The member's log, relative to the run's directory.
    pub log: String,
    /// The line of that log.
    pub line: LogLine,
}

/// A known bug that a violation matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MatchedBug {
    /// `etcd#20418`
    pub name: String,
    /// Whether the violation has the bug's signature. Otherwise it only looks like it.
    pub has_signature: bool,
}

impl FailedRun {
    fn new(run: &str, result: &RunResult) -> Self {
        let failed = Self { run: run.to_owned(), verdict: result.verdict, explanation: result.reasons.clone(), ..Self::default() };
        let standing = |(finding, group): &(&Finding, &AnomalyGroup)| standing(&result.known, finding, group);
        let violations = groups(&result.checks).filter(|found| standing(found).fails_run()).collect_vec();
        // A member's own last words say more than what the checks saw of its end.
        let crash = violations.iter().find_map(|(finding, group)| Some((*finding, Crash::new(group, result)?)));
        let main = violations.iter().min_by_key(|found| standing(found) != Standing::Violation);
        let (shown, clue, explanation) = match (&crash, main) {
            (Some((finding, _)), _) => (*finding, Clue::LoggedFailure, Vec::<String>::new()),
            (None, Some((finding, group))) => {
                let instance = group.first.explanation.iter().chain(&group.first.lead_up).join(" ");
                let sentences = [Statement::Violation { finding, group, known: &result.known }.to_string(), instance];
                (*finding, Clue::of(finding, group), sentences.into())
            }
            (None, None) => return failed,
        };
        let explanation = Harms::of(result).all().into_iter().chain(explanation).collect();
        let also_failed = violations.iter().map(|(finding, _)| finding.name.clone()).filter(|name| *name != shown.name).unique().collect();
        let known_bugs = result.etcd.release().map(|release| {
            let signed = violations.iter().filter_map(|(_, group)| Some((group.known_bug.as_deref()?, true)));
            let same_panic = bugs_of(release).into_iter().filter(|bug| crash.is_some() && bug.has_panicked(&result.checks));
            let matches = signed.chain(same_panic.map(|bug| (bug.name, false))).unique_by(|(name, _)| *name);
            matches.map(|(name, has_signature)| MatchedBug { name: name.to_owned(), has_signature }).collect()
        });
        Self { explanation, clue, also_failed, crash: crash.map(|(_, crash)| crash), known_bugs, ..failed }
    }
}

impl Clue {
    fn of(finding: &Finding, group: &AnomalyGroup) -> Self {
        match finding.check() {
            CheckName::Raft | CheckName::Durability => Self::BrokenRule,
            CheckName::Replicas => Self::Symptom,
            _ if group.first.revision.is_some() => Self::WrongData,
            _ => Self::Symptom,
        }
    }
}

impl Crash {
    fn new(group: &AnomalyGroup, result: &RunResult) -> Option<Self> {
        let (line, member) = (group.first.log_line.clone()?, group.first.members.first()?);
        let log = result.members.iter().find(|known| known.name == *member)?.log.clone()?;
        let what = match group.kind.as_str() {
            "corruption" => "reported corrupt data",
            "fatal" | "commit_index_behind" | "recreated_key_compacted" => "exited with a fatal error",
            _ => "panicked",
        };
        let when = group.first.at_seconds.filter(|at| *at > 0.0).map(|at| format!(" {} into the run", seconds(at)));
        let faults = (!group.first.faults.is_empty()).then(|| format!(", during the {}", group.first.faults.join(" and the ")));
        Some(Self { summary: format!("{member} {what}{}{}", when.unwrap_or_default(), faults.unwrap_or_default()), log, line })
    }
}

/// A known bug that its release line does not fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenBug {
    /// `etcd#22294`
    pub name: String,
    /// What is wrong.
    pub title: String,
    /// Whether a run met it.
    pub was_seen: bool,
}

impl Verification {
    /// A suite of which nothing has been run yet.
    pub fn new(open_bugs: &[&KnownBug], notes: Vec<String>) -> Self {
        let open = |bug: &&KnownBug| OpenBug { name: bug.name.to_owned(), title: bug.title.to_owned(), was_seen: false };
        Self { open_bugs: open_bugs.iter().map(open).collect(), notes, ..Self::default() }
    }

    /// The same suite, before its first run.
    #[must_use]
    pub fn restarted(self) -> Self {
        let open_bugs = self.open_bugs.into_iter().map(|bug| OpenBug { was_seen: false, ..bug }).collect();
        Self { open_bugs, notes: self.notes, configurations: self.configurations, ..Self::default() }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, name: &str, result: &RunResult) {
        if result.verdict != RunVerdict::Pass && !result.reasons.is_empty() {
            self.reasons.push(format!("{name}: {}", result.reasons.join(" ")));
            self.reasons.extend(result.first_violation(None).map(|group| group.first.explanation.join(" ")));
            self.failures.push(FailedRun::new(name, result));
            // Of two violations that are equally telling, the one that has set off fewer other checks is easier to follow.
            self.failures.sort_by_key(|failed| (failed.verdict != RunVerdict::Violation, failed.clue, failed.also_failed.len()));
        }
        let of_store: Vec<String> = explain::store(&result.etcd).into_iter().filter(|note| !self.notes.contains(note)).collect();
        self.notes.splice(0..0, of_store);
        for member in &result.left_out_members {
            if self.left_out_members.iter().all(|known| known.id != member.id) {
                self.left_out_members.push(member.clone());
            }
        }
        self.coverage = self.coverage.union(&result.coverage);
        self.mark_seen_bugs(result);
    }

    /// Adds the first try of a run that will be repeated. It counts for nothing else.
    pub fn add_first_try(&mut self, repeated: RepeatedRun, result: &RunResult) {
        self.repeated.push(repeated);
        self.mark_seen_bugs(result);
    }

    /// Adds the known bugs that the violations of a run look like.
    pub fn add_resemblances(&mut self, run: &str, bugs: &[&KnownBug]) {
        let Some(matched) = self.failures.iter_mut().find(|failed| failed.run == run).and_then(|failed| failed.known_bugs.as_mut()) else {
            return;
        };
        for bug in bugs {
            if matched.iter().all(|other| other.name != bug.name) {
                matched.push(MatchedBug { name: bug.name.to_owned(), has_signature: false });
            }
        }
    }

    fn mark_seen_bugs(&mut self, result: &RunResult) {
        for bug in &mut self.open_bugs {
            bug.was_seen |= result.known.iter().any(|waiver| waiver.issue == bug.name && waiver.state == WaiverState::Waived);
        }
    }

    /// Takes the verdict and the exit code of the worst run so far.
    pub(crate) fn decide(&mut self, worst: RunVerdict, exit_code: u8, is_complete: bool) {
        self.verdict = if worst == RunVerdict::Pass && !is_complete { RunVerdict::Unknown } else { worst };
        self.exit_code = if exit_code == 0 { self.verdict.exit_code() } else { exit_code };
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::core::verdict::{Anomaly, Verdict};

    use super::*;

    fn violated(check: &str, kind: &str, revision: Option<i64>) -> RunResult {
        let first = Anomaly { revision, ..Anomaly::default() };
        let finding = Finding {
            name: check.to_owned(),
            verdict: Verdict::Violation,
            reason: None,
            grounds: None,
            evidence: Default::default(),
            anomalies: vec![AnomalyGroup { kind: kind.to_owned(), count: 1, first, ..AnomalyGroup::default() }],
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        };
        RunResult { verdict: RunVerdict::Violation, reasons: vec![kind.to_owned()], checks: vec![finding], ..RunResult::default() }
    }

    #[test]
    fn the_most_telling_failure_comes_first_whichever_run_ends_first() {
        let mut suite = Verification::default();
        suite.add("unknown", &RunResult { verdict: RunVerdict::Unknown, reasons: vec!["?".to_owned()], ..RunResult::default() });
        suite.add("stuck", &violated("recovery", "stuck_member", None));
        suite.add("stale", &violated("real_time", "stale_read", Some(7)));
        suite.add("unconfirmed", &violated("raft", "unconfirmed_read", None));
        assert_eq!(suite.failures.iter().map(|failed| &failed.run).join(" "), "unconfirmed stale stuck unknown");
    }
}
