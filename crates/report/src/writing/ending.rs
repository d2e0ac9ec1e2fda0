//! Adds a command's ending to the files that its runs have already written.

use std::path::Path;

use ticketcd_history::run_file;

use crate::deciding::build::ReportError;
use crate::deciding::result::with_escaped_text;
use crate::deciding::stored::{FILE_BYTES_MAX, read_result};
use crate::facts::{Facts, StoredRun};
use crate::rendering::ending::Ending;
use crate::rendering::files::{JUNIT, SUMMARY, write_file};
use crate::rendering::{junit, matrix_page};

impl Ending {
    /// Adds the ending to `junit.xml` and `summary.md` in the directory of a run or a matrix. They are created if an error came first.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn record(&self, directory: &Path) -> Result<(), ReportError> {
        let suites = match read_result(directory).map(|result| with_escaped_text(&result)) {
            Some(result) => vec![junit::suite_of_run(&result.scenario, Facts::from(&result))],
            None => {
                // The command that is ending has written these runs itself.
                let stored = StoredRun::of_matrix(directory, &|_| Err(String::new()));
                stored.map(|(matrix, runs)| matrix_page::junit_suites(&matrix, &runs)).unwrap_or_default()
            }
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
    use crate::deciding::expectation::Expectation;
    use crate::deciding::result::{RunResult, RunVerdict};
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
        let ending = Ending::of_expectation(&Expectation::Violation(None), (&result).into()).unwrap();
        let files = recorded(&ending, Some(&result));
        assert!(files.red_cases == 1 && files.junit.contains("<failure message=\"expected violation, got pass\""), "{}", files.junit);
        assert_eq!(files.summary, "## Command: failed\n\nexpected violation, got pass\n\n## the run\n");
        assert_eq!(Ending::of_expectation(&Expectation::Pass, (&result).into()), None);
    }

    #[test]
    fn a_violation_that_was_expected_is_shown_and_fails_nothing() {
        let result = run(RunVerdict::Violation);
        let ending = Ending::of_expectation(&Expectation::Violation(None), (&result).into()).unwrap();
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
