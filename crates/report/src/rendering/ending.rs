//! How a command ended, where the verdicts of its runs do not say so: with `--expect`, in `canary`, and after an error.
//!
//! A CI system shows `junit.xml` and `summary.md` beside the job's exit code, so those files must lead with whatever decided that code.

use quick_junit::{TestCaseStatus, TestSuite};
use ticketcd_base::printable;
use ticketcd_history::secrets;

use crate::deciding::decide::unmet;
use crate::deciding::expectation::Expectation;
use crate::deciding::result::RunVerdict;
use crate::facts::Facts;
use crate::numbers::counted;
use crate::rendering::document::{self, Block};
use crate::rendering::junit;
use crate::table::{BAD, DOUBTFUL, GOOD};

/// How a command ended, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    pub outcome: CommandOutcome,
    /// The most important reason comes first.
    pub reasons: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The exit code is 0, so whatever the runs found was expected.
    Passed,
    Failed,
    /// There was too little evidence.
    Unknown,
    Interrupted,
    /// The command could not finish its work.
    Aborted,
}

impl CommandOutcome {
    fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Interrupted => "interrupted",
            Self::Aborted => "aborted",
        }
    }
}

impl Ending {
    /// The ending of a command that expects this verdict of a run. `None` if it expected a pass and got one, which needs no explanation.
    pub fn of_expectation(expected: &Expectation, facts: Facts<'_>) -> Option<Self> {
        let judgement = facts.judgement();
        match unmet(expected, judgement.verdict, facts.findings()) {
            Some(difference) => Some(Self { outcome: CommandOutcome::Failed, reasons: vec![difference] }),
            None if judgement.verdict == RunVerdict::Pass && !judgement.is_interrupted() => None,
            None => Some(Self::as_expected(expected)),
        }
    }

    pub fn as_expected(expected: &Expectation) -> Self {
        Self { outcome: CommandOutcome::Passed, reasons: vec![format!("ended as expected: {expected}")] }
    }

    pub(crate) fn interrupted_after(runs: usize) -> Self {
        let reason = format!("The command was interrupted after {}.", counted(runs as u64, "run"));
        Self { outcome: CommandOutcome::Interrupted, reasons: vec![reason] }
    }

    pub fn aborted(error: &dyn std::error::Error) -> Self {
        Self { outcome: CommandOutcome::Aborted, reasons: vec![printable::lines(&secrets::mask(&error.to_string())).into_owned()] }
    }

    /// What goes above the summary of the runs.
    pub fn markdown(&self) -> String {
        let tone = match self.outcome {
            CommandOutcome::Passed => GOOD,
            CommandOutcome::Failed => BAD,
            CommandOutcome::Unknown | CommandOutcome::Interrupted | CommandOutcome::Aborted => DOUBTFUL,
        };
        let word = self.outcome.word().to_owned();
        document::markdown(vec![Block::Verdict { subject: "Command".to_owned(), word, tone, sentences: self.reasons.clone() }])
    }

    /// The JUnit report of a command that has nothing else to report.
    pub fn junit(&self) -> String {
        self.junit_with(Vec::new())
    }

    pub(crate) fn junit_with(&self, mut suites: Vec<TestSuite>) -> String {
        let message = self.reasons.first().map_or("", String::as_str);
        let text = self.reasons.join("\n");
        let status = match self.outcome {
            CommandOutcome::Passed => {
                suites = suites.into_iter().map(|suite| junit::excused(suite, "expected")).collect();
                TestCaseStatus::success()
            }
            CommandOutcome::Failed => junit::with_text(junit::failure(self.outcome.word(), message), &text),
            outcome => junit::with_text(junit::error(outcome.word(), message), &text),
        };
        let own = junit::suite("command", [junit::case("command", "exit", status)]);
        junit::xml([own].into_iter().chain(suites))
    }
}
