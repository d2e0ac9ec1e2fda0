//! How a command ended, where the verdicts of its runs do not say so: with `--expect`, in `canary`, and after an error.
//!
//! A CI system shows `junit.xml` and `summary.md` beside the job's exit code, so those files must lead with whatever decided that code.

use std::path::Path;

use quick_junit::{TestCaseStatus, TestSuite};
use ticketcd_base::printable;
use ticketcd_history::run_file;

use crate::deciding::build::ReportError;
use crate::deciding::decide::unmet;
use crate::deciding::expectation::Expectation;
use crate::deciding::result::{RunResult, with_escaped_text};
use crate::deciding::stored::{FILE_BYTES_MAX, read_matrix, read_result};
use crate::rendering::document::{self, Block};
use crate::rendering::files::{JUNIT, SUMMARY, write_file};
use crate::rendering::{junit, matrix_page};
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
    pub fn of_expectation(expected: &Expectation, result: &RunResult) -> Option<Self> {
        match unmet(expected, result.verdict, &result.checks) {
            Some(difference) => Some(Self { outcome: CommandOutcome::Failed, reasons: vec![difference] }),
            None if result.exit_code == 0 => None,
            None => Some(Self::as_expected(expected)),
        }
    }

    pub fn as_expected(expected: &Expectation) -> Self {
        Self { outcome: CommandOutcome::Passed, reasons: vec![format!("ended as expected: {expected}")] }
    }

    pub fn aborted(error: &dyn std::error::Error) -> Self {
        Self { outcome: CommandOutcome::Aborted, reasons: vec![printable::lines(&error.to_string()).into_owned()] }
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

    /// Adds the ending to `junit.xml` and `summary.md` in the directory of a run or a matrix. They are created if an error came first.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn record(&self, directory: &Path) -> Result<(), ReportError> {
        let suites = match read_result(directory).map(|result| with_escaped_text(&result)) {
            Some(result) => vec![junit::suite_of_run(&result.scenario, &result)],
            None => read_matrix(directory).map(|matrix| matrix_page::junit_suites(directory, &matrix)).unwrap_or_default(),
        };
        let junit = self.junit_with(suites);
        write_file(&directory.join(JUNIT), &|output| output.write_all(junit.as_bytes()))?;
        let of_runs = run_file::read(directory, SUMMARY, FILE_BYTES_MAX).unwrap_or_default();
        write_file(&directory.join(SUMMARY), &|output| {
            output.write_all(self.markdown().as_bytes())?;
            output.write_all(&of_runs)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::Verdict;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::RunVerdict;
    use crate::testing::finding;

    fn run(verdict: RunVerdict) -> RunResult {
        let check = if verdict == RunVerdict::Violation { Verdict::Violation } else { Verdict::Pass };
        RunResult { verdict, exit_code: verdict.exit_code(), checks: vec![finding("ledger", check, &[])], ..describe(RunInfo::default()) }
    }

    struct Recorded {
        /// The failures and errors in `junit.xml`.
        red_cases: usize,
        junit: String,
        summary: String,
    }

    fn recorded(ending: &Ending, result: Option<&RunResult>) -> Recorded {
        let directory = tempfile::tempdir().unwrap();
        if let Some(result) = result {
            fs::write(directory.path().join("result.json"), serde_json::to_vec(result).unwrap()).unwrap();
            fs::write(directory.path().join(SUMMARY), "## the run\n").unwrap();
        }
        ending.record(directory.path()).unwrap();
        let [junit, summary] = [JUNIT, SUMMARY].map(|name| fs::read_to_string(directory.path().join(name)).unwrap());
        let report = quick_junit::Report::deserialize_from_str(&junit).unwrap();
        Recorded { red_cases: report.failures + report.errors, junit, summary }
    }

    #[test]
    fn a_pass_that_was_not_expected_is_a_failure() {
        let result = run(RunVerdict::Pass);
        let ending = Ending::of_expectation(&Expectation::Violation(None), &result).unwrap();
        let files = recorded(&ending, Some(&result));
        assert!(files.red_cases == 1 && files.junit.contains("<failure message=\"expected violation, got pass\""), "{}", files.junit);
        assert_eq!(files.summary, "## Command: failed\n\nexpected violation, got pass\n\n## the run\n");
        assert_eq!(Ending::of_expectation(&Expectation::Pass, &result), None);
    }

    #[test]
    fn a_violation_that_was_expected_is_shown_and_fails_nothing() {
        let result = run(RunVerdict::Violation);
        let ending = Ending::of_expectation(&Expectation::Violation(None), &result).unwrap();
        let files = recorded(&ending, Some(&result));
        assert!(files.red_cases == 0 && files.junit.contains("<skipped message=\"expected: "), "{}", files.junit);
        assert!(files.summary.starts_with("## Command: passed\n\nended as expected: violation\n"), "{}", files.summary);
    }

    #[test]
    fn an_error_is_reported_with_or_without_a_result() {
        let ending = Ending::aborted(&std::io::Error::other("the disk is full"));
        for result in [None, Some(&run(RunVerdict::Pass))] {
            let files = recorded(&ending, result);
            assert!(files.red_cases == 1 && files.junit.contains("<error message=\"the disk is full\""), "{}", files.junit);
            assert!(files.summary.starts_with("## Command: aborted\n\nthe disk is full\n"), "{}", files.summary);
        }
    }
}
