//! The result of `ticketcd verify` in words: for the terminal, the page and the step summary of a CI system.

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;

use crate::deciding::result::RunVerdict;
use crate::deciding::verification::{OpenBug, Verification};
use crate::measuring::coverage::fault_names;
use crate::numbers::{count, counted};
use crate::rendering::matrix::{MatrixResult, link};
use crate::rendering::summary::verdict_word;
use crate::table::{Table, plain};

impl Verification {
    /// Why the verdict is what it is, a sentence each.
    pub(crate) fn sentences(&self, matrix: &MatrixResult) -> Vec<String> {
        let operations = counted(matrix.rows.iter().map(|row| row.operations).sum(), "operation");
        let runs = counted(matrix.rows.len() as u64, "run");
        let mut sentences = vec![match self.verdict {
            RunVerdict::Pass => format!("No violation in {runs} with {operations}."),
            RunVerdict::Violation => "A guarantee was violated.".to_owned(),
            _ if matrix.interrupted => "The suite was interrupted.".to_owned(),
            _ => "No violation was found, but the suite does not show that there is none.".to_owned(),
        }];
        sentences.extend(self.reasons.iter().cloned());
        sentences.extend((!matrix.not_run.is_empty()).then(|| format!("Not run: {}.", matrix.not_run.join(", "))));
        let missed = self.planned.difference(&self.coverage.situations).map(|situation| situation.name()).join(", ");
        sentences.extend((!missed.is_empty() && matrix.not_run.is_empty()).then(|| format!("Planned and not reached: {missed}.")));
        sentences
    }
}

impl OpenBug {
    pub(crate) fn sentence(&self) -> String {
        let seen = if self.was_seen { " (seen in this suite)" } else { "" };
        format!("{}: {}{seen}", self.name, self.title)
    }
}

/// What was verified.
pub(crate) fn title(matrix: &MatrixResult) -> String {
    matrix.rows.first().map_or_else(|| "verify".to_owned(), |row| format!("verify · etcd {}", row.etcd_version))
}

/// The runs, one in each row, which leads to the run's page.
pub(crate) fn runs(matrix: &MatrixResult) -> Table {
    let mut table = Table::new(&["run", "!verdict", "#seed", "#operations", "faults"]);
    for row in &matrix.rows {
        let faults = if row.faults.is_empty() { "none".to_owned() } else { fault_names(&row.faults) };
        let cells = [row.directory.clone(), verdict_word(row.verdict).to_owned(), row.seed.to_string(), count(row.operations), faults];
        table.row(row.verdict.tone().class, link(row), cells);
    }
    table
}

pub fn render(matrix: &MatrixResult, verification: &Verification, screen: Screen) -> String {
    let labelled = |label: &str, text: &str| screen.wrapped(&format!("  {label:<10}"), text);
    let word = screen.paint(verification.verdict.tone().style, &format!("{:<10}", verdict_word(verification.verdict).to_uppercase()));
    let mut text = format!("{} · seed {}\n\n{}\n", title(matrix), matrix.seed, runs(matrix).on(screen, 2));
    for (index, sentence) in verification.sentences(matrix).iter().enumerate() {
        text += &if index == 0 { screen.wrapped(&format!("  {word}"), sentence) } else { labelled("", sentence) };
    }
    text.push('\n');
    text.extend(
        [verification.coverage.lines(), verification.coverage.situation_lines()].concat().iter().map(|(label, line)| labelled(label, line)),
    );
    text.extend(verification.notes.iter().map(|note| labelled("Note", note)));
    if !verification.open_bugs.is_empty() {
        text += &format!("\n{}", screen.wrapped("  ", OPEN_BUGS));
        text.extend(verification.open_bugs.iter().map(|bug| screen.wrapped("  - ", &bug.sentence())));
    }
    text
}

/// The heading of the open bugs.
pub(crate) const OPEN_BUGS: &str = "Known bugs that are open in this release line, and do not fail the suite";

/// For the step summary of a CI system.
pub fn markdown(matrix: &MatrixResult, verification: &Verification) -> String {
    let mut text = format!("## {}: {}\n\n", plain(&title(matrix)), verdict_word(verification.verdict));
    text.extend(verification.sentences(matrix).iter().chain(&verification.notes).map(|sentence| format!("{}\n\n", plain(sentence))));
    text += &runs(matrix).markdown();
    text += &verification.coverage.markdown();
    if !verification.open_bugs.is_empty() {
        let bugs = verification.open_bugs.iter().map(|bug| format!("- {}\n", plain(&bug.sentence()))).join("");
        text += &format!("{OPEN_BUGS}:\n\n{bugs}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::RunResult;

    fn after(verdicts: &[RunVerdict], planned: usize) -> MatrixResult {
        let mut matrix = MatrixResult::new("verify".to_owned(), 1, 1, (1..=planned).map(|number| format!("run-{number}")).collect());
        matrix.verification = Some(Verification::default());
        for (verdict, number) in verdicts.iter().zip(1..) {
            let reasons = vec!["the reason".to_owned()];
            let result = RunResult { verdict: *verdict, exit_code: verdict.exit_code(), reasons, ..RunResult::default() };
            let name = format!("run-{number}");
            matrix.finish(&name, &result, String::new(), name.clone());
        }
        matrix
    }

    #[test]
    fn a_suite_passes_only_when_every_run_was_made_and_passed() {
        use RunVerdict::{Invalid, Pass, Unknown, Violation};
        let outcome = |verdicts: &[RunVerdict]| after(verdicts, 2).verification.map(|suite| (suite.verdict, suite.exit_code)).unwrap();
        assert_eq!(outcome(&[Pass, Pass]), (Pass, 0));
        assert_eq!(outcome(&[Pass]), (Unknown, 2));
        assert_eq!(outcome(&[Invalid, Pass]), (Invalid, 4));
        assert_eq!(outcome(&[Unknown, Violation]), (Violation, 1));
    }

    #[test]
    fn an_interruption_between_runs_is_the_exit_code_unless_there_was_a_violation() {
        for (verdict, exit_code) in [(RunVerdict::Pass, 130), (RunVerdict::Violation, 1)] {
            let mut matrix = after(&[verdict], 2);
            matrix.interrupt();
            assert_eq!(matrix.exit_code(), exit_code);
        }
    }

    #[test]
    fn the_run_that_failed_and_those_that_were_not_made_are_named() {
        let matrix = after(&[RunVerdict::Pass, RunVerdict::Violation], 3);
        let text = render(&matrix, matrix.verification.as_ref().unwrap(), Screen::none());
        for part in ["VIOLATION A guarantee was violated.", "run-2: the reason", "Not run: run-3."] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }
}
