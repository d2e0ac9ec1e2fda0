//! What `ticketcd verify` adds to a matrix whose runs are the scenarios of its suite: one verdict for all of them.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_judge::explain;
use ticketcd_judge::known_defects::KnownDefect;

use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers::WaiverState;
use crate::measuring::coverage::Coverage;
use crate::measuring::situations::Situation;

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
    pub planned: BTreeSet<Situation>,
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
    pub fn new(open_bugs: &[&KnownDefect], notes: Vec<String>) -> Self {
        let open = |bug: &&KnownDefect| OpenBug { name: bug.name.to_owned(), title: bug.title.to_owned(), was_seen: false };
        Self { open_bugs: open_bugs.iter().map(open).collect(), notes, ..Self::default() }
    }

    /// The same suite, before its first run.
    #[must_use]
    pub fn restarted(self) -> Self {
        let open_bugs = self.open_bugs.into_iter().map(|bug| OpenBug { was_seen: false, ..bug }).collect();
        Self { open_bugs, notes: self.notes, ..Self::default() }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, name: &str, result: &RunResult) {
        if result.verdict != RunVerdict::Pass && !result.reasons.is_empty() {
            self.reasons.push(format!("{name}: {}", result.reasons.join("; ")));
            self.reasons.extend(result.first_violation(None).map(|group| group.first.explanation.join(" ")));
            let groups = result.checks.iter().flat_map(|finding| &finding.anomalies);
            let recognised = groups.filter_map(|group| KnownDefect::named(group.known_defect.as_deref()?));
            let fitting = recognised.filter(|bug| bug.is_in(&result.etcd.version) && !bug.is_open_in_line(&result.etcd.version));
            self.reasons.extend(fitting.map(|bug| format!("This is the known bug {}: {}.", bug.name, bug.title)));
        }
        let of_store: Vec<String> = explain::store(&result.etcd).into_iter().filter(|note| !self.notes.contains(note)).collect();
        self.notes.splice(0..0, of_store);
        self.coverage = self.coverage.union(&result.coverage);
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
