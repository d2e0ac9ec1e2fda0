//! Which known bugs of etcd a release shows: the result of `ticketcd canary`.

use schemars::JsonSchema;
use serde::Serialize;
use ticketcd_base::settings::types::Canary;
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_judge::etcd::availability;
use ticketcd_judge::etcd::{logs, recovery};
use ticketcd_judge::known_bugs::{KnownBug, outdated_table_remark};

use crate::deciding::result::{RunResult, RunVerdict, causes};

/// Version of the shape of the result. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// What the canaries showed on a release of etcd.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CanaryResult {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// Version of etcd.
    pub etcd_version: String,
    /// The binary.
    pub etcd: String,
    /// The process exit code.
    pub exit_code: u8,
    /// Whether it was interrupted by Ctrl-C.
    pub interrupted: bool,
    /// The date of the table of known bugs, in a sentence, where the release is newer than the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_table: Option<String>,
    /// Every known bug that was asked for.
    #[serde(rename = "defects")]
    pub bugs: Vec<BugResult>,
}

/// What is known of a defect, and what its canary showed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "DefectResult")]
pub struct BugResult {
    /// Its name: `etcd#18667`.
    #[serde(rename = "defect")]
    pub bug: String,
    /// What is wrong.
    pub title: String,
    /// Whether the release is known to have it.
    pub is_affected: bool,
    /// Whether every release of its line has it. It does not fail the command then.
    pub is_open_in_line: bool,
    /// The first release without it; none while it is open.
    pub fixed_in: Option<String>,
    /// What its canary showed.
    pub outcome: Outcome,
    /// Why there is no canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The runs of its canary.
    pub runs: Vec<CanaryRun>,
}

/// A run of a canary.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CanaryRun {
    /// The seed of its plan.
    pub seed: u64,
    /// What it showed.
    pub outcome: Outcome,
    /// How long it took, with everything around the load.
    pub seconds: f64,
    /// The run directory.
    pub directory: String,
}

/// What a canary showed. The first of these that applies to one of its runs counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The defect, on a release that is known to be without it.
    Back,
    /// The defect.
    Shown,
    /// A violation that no known bug explains.
    OtherViolation,
    /// No sign of the defect, which does not prove that the release is without it.
    NotShown,
    /// The run was invalid, or lacked the evidence that the checks need.
    NoEvidence,
    /// It was interrupted before, or this machine cannot inject its faults.
    NotRun,
    /// No scenario shows this defect.
    NoCanary,
}

/// Whether anomalies of this kind, found by this check, are how a canary shows its bug. `all` are the findings of the run.
pub fn is_shown_by(canary: &Canary, bug: &KnownBug, check: &str, kind: &str, all: &[Finding]) -> bool {
    // Members that end look alike, whatever the bug. Only the message of the panic differs.
    let is_about_an_end = [logs::CHECK.name, recovery::CHECK.name].contains(&check);
    bug.lists(check)
        && canary.anomalies.iter().any(|shown| shown == kind)
        && (!is_about_an_end || bug.panic.is_none() || bug.has_panicked(all))
}

impl Outcome {
    /// What a run of the canary of a bug showed.
    pub fn of(result: &RunResult, canary: &Canary, bug: &KnownBug) -> Self {
        let violations = result.checks.iter().filter(|finding| finding.verdict == Verdict::Violation);
        let shows = |finding: &Finding| causes(finding).any(|group| is_shown_by(canary, bug, &finding.name, &group.kind, &result.checks));
        if violations.clone().any(shows) {
            return if bug.is_in(&result.etcd.version) { Self::Shown } else { Self::Back };
        }
        if violations.flat_map(causes).any(|group| group.known_bug.is_none()) {
            return Self::OtherViolation;
        }
        if result.interrupted {
            return Self::NotRun;
        }
        let is_own = |finding: &&Finding| bug.lists(&finding.name);
        let has_evidence = result.checks.iter().filter(is_own).any(|finding| finding.verdict != Verdict::Unknown);
        // The open rest of etcd#15247 can look exactly like the bug itself.
        let is_masked =
            result.checks.iter().filter(is_own).flat_map(causes).any(|group| group.known_bug.as_deref() == Some("etcd/resumed-leader"));
        // Clean logs prove nothing if the canary's generated requests were not sent.
        let lacks_requests = result.finding(&availability::CHECK).is_some_and(|finding| finding.verdict == Verdict::Unknown);
        if has_evidence && !lacks_requests && !is_masked && !result.stopped_early && result.verdict != RunVerdict::Invalid {
            Self::NotShown
        } else {
            Self::NoEvidence
        }
    }
}

impl BugResult {
    /// A bug whose canary has not run.
    pub fn new(bug: &KnownBug, version: &str) -> Self {
        Self {
            bug: bug.name.to_owned(),
            title: bug.title.to_owned(),
            is_affected: bug.is_in(version),
            is_open_in_line: bug.is_open_in_line(version),
            fixed_in: bug.nearest_fix(version).map(|fixed| fixed.to_string()),
            outcome: if bug.no_canary.is_some() { Outcome::NoCanary } else { Outcome::NotRun },
            reason: bug.no_canary.map(str::to_owned),
            runs: Vec::new(),
        }
    }

    pub fn add(&mut self, run: CanaryRun) {
        self.outcome = self.outcome.min(run.outcome);
        self.runs.push(run);
    }

    /// Whether this says that another release of its line is the better choice. A bug that all of them have says nothing about this one.
    fn is_against_release(&self) -> bool {
        matches!(self.outcome, Outcome::Back | Outcome::OtherViolation) || self.outcome == Outcome::Shown && !self.is_open_in_line
    }
}

impl CanaryResult {
    /// The result on a release, the bugs that were shown first.
    pub fn new(etcd_version: String, etcd: String, interrupted: bool, mut bugs: Vec<BugResult>) -> Self {
        bugs.sort_by_key(|bug| bug.outcome);
        let exit_code = exit_code(&bugs, interrupted);
        let outdated_table = outdated_table_remark(&etcd_version);
        Self { schema_version: SCHEMA_VERSION, etcd_version, etcd, exit_code, interrupted, outdated_table, bugs }
    }
}

/// By the precedence of exit codes.
fn exit_code(bugs: &[BugResult], interrupted: bool) -> u8 {
    let any = |outcome: Outcome| bugs.iter().any(|bug| bug.outcome == outcome);
    if bugs.iter().any(BugResult::is_against_release) {
        1
    } else if interrupted {
        130
    } else if any(Outcome::NoEvidence) || !any(Outcome::NotShown) && !any(Outcome::Shown) {
        2
    } else {
        0
    }
}

/// The JSON Schema of the result.
pub fn canary_schema() -> serde_json::Value {
    schemars::schema_for!(CanaryResult).to_value()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A result on a release, with these outcomes.
    pub(crate) fn result(version: &str, outcomes: &[(&str, Outcome)]) -> CanaryResult {
        let bug = |(name, outcome): &(&str, Outcome)| {
            let mut result = BugResult::new(KnownBug::named(name).unwrap(), version);
            result.add(CanaryRun { seed: 1, outcome: *outcome, seconds: 1.0, directory: String::new() });
            result
        };
        CanaryResult::new(version.to_owned(), String::new(), false, outcomes.iter().map(bug).collect())
    }

    #[test]
    fn a_release_is_rejected_for_what_another_one_of_its_line_is_without() {
        use Outcome::{Back, NoEvidence, NotShown, OtherViolation, Shown};
        let code = |outcomes: &[(&str, Outcome)]| result("3.6.4", outcomes).exit_code;
        assert_eq!(code(&[("etcd#13766", NotShown), ("etcd#20271", Shown)]), 1);
        assert_eq!(code(&[("etcd#13766", NotShown), ("etcd#18667", Shown)]), 0, "it is open in 3.6");
        assert_eq!(code(&[("etcd#13766", Back), ("etcd#18667", NoEvidence)]), 1);
        assert_eq!(code(&[("etcd#13766", OtherViolation)]), 1);
        assert_eq!(code(&[("etcd#22294", Shown), ("etcd#13766", NotShown)]), 0, "every release has it");
        assert_eq!(code(&[("etcd#13766", NotShown), ("etcd#18667", NoEvidence)]), 2);
        assert_eq!(code(&[]), 2, "nothing was shown, and nothing was looked for");
    }

    #[test]
    fn leases_that_a_resumed_leader_revoked_do_not_show_that_their_canary_is_fixed() {
        let mut leases = Finding { name: "leases".to_owned(), ..crate::testing::found_by_ledger("revoked_after_pause", "") };
        leases.anomalies[0].known_bug = Some("etcd/resumed-leader".to_owned());
        let result = RunResult { verdict: RunVerdict::Violation, checks: vec![leases], ..RunResult::default() };
        let canary = Canary { bug: String::new(), anomalies: Vec::new() };
        assert_eq!(Outcome::of(&result, &canary, KnownBug::named("etcd#15247").unwrap()), Outcome::NoEvidence);
    }

    #[test]
    fn a_run_that_was_stopped_early_is_no_evidence() {
        let bug = KnownBug::named("etcd#13766").unwrap();
        let checks = vec![crate::testing::finding(bug.checks[0].as_str(), Verdict::Pass, &[])];
        let canary = Canary { bug: String::new(), anomalies: Vec::new() };
        let whole = RunResult { verdict: RunVerdict::Pass, checks, ..RunResult::default() };
        let short = RunResult { stopped_early: true, ..whole.clone() };
        assert_eq!([whole, short].map(|result| Outcome::of(&result, &canary, bug)), [Outcome::NotShown, Outcome::NoEvidence]);
    }
}
