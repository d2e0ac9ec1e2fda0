//! The result of `ticketcd verify`: a matrix whose runs are the scenarios of one suite, with one verdict for all of them.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::terminal::Screen;
use ticketcd_judge::known_defects::KnownDefect;

use crate::coverage::{Coverage, fault_names};
use crate::matrix::{MatrixResult, MatrixRow, link, worst};
use crate::numbers::{count, counted};
use crate::result::{RunResult, RunVerdict};
use crate::summary::verdict_word;
use crate::table::{Table, plain};
use crate::waivers::WaiverState;

/// What the runs of a suite show together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verification {
    /// That of the worst run. It is a pass only when every run of the suite was made.
    pub verdict: RunVerdict,
    /// The exit code of the command.
    pub exit_code: u8,
    /// What the runs cover together.
    pub coverage: Coverage,
    /// The known bugs of this release that no later release of its line fixes. They do not fail the suite.
    pub open_bugs: Vec<OpenBug>,
    /// What was skipped, and other remarks that change no verdict.
    pub notes: Vec<String>,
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

    /// Adds a run, whose row is the last of `rows`.
    pub(super) fn add(&mut self, result: &RunResult, rows: &[MatrixRow], is_complete: bool) {
        self.coverage = self.coverage.union(&result.coverage);
        for bug in &mut self.open_bugs {
            bug.was_seen |= result.known.iter().any(|waiver| waiver.issue == bug.name && waiver.state == WaiverState::Waived);
        }
        let exit_code = worst(rows);
        let deciding = rows.iter().find(|row| row.exit_code == exit_code).map(|row| row.verdict).unwrap_or_default();
        let is_open = deciding == RunVerdict::Pass && (!is_complete || result.interrupted);
        self.verdict = if is_open { RunVerdict::Unknown } else { deciding };
        self.exit_code = if exit_code == 0 { self.verdict.exit_code() } else { exit_code };
    }

    /// Why the verdict is what it is, a sentence each.
    pub(super) fn sentences(&self, matrix: &MatrixResult) -> Vec<String> {
        let operations = counted(matrix.rows.iter().map(|row| row.operations).sum(), "operation");
        let runs = counted(matrix.rows.len() as u64, "run");
        let failed = matrix.rows.iter().filter(|row| row.verdict != RunVerdict::Pass);
        let reason = |row: &MatrixRow| format!("{}: {}", row.directory, row.reason.as_deref().unwrap_or(verdict_word(row.verdict)));
        let mut sentences = vec![match self.verdict {
            RunVerdict::Pass => format!("No violation in {runs} with {operations}."),
            RunVerdict::Violation => "This etcd violated a guarantee.".to_owned(),
            _ if matrix.interrupted => "The suite was interrupted.".to_owned(),
            _ => "No violation was found, but the suite does not show that there is none.".to_owned(),
        }];
        sentences.extend(failed.map(reason));
        sentences.extend((!matrix.not_run.is_empty()).then(|| format!("Not run: {}.", matrix.not_run.join(", "))));
        sentences
    }
}

impl OpenBug {
    pub(super) fn sentence(&self) -> String {
        let seen = if self.was_seen { " (seen in this suite)" } else { "" };
        format!("{}: {}{seen}", self.name, self.title)
    }
}

/// What was verified.
pub(super) fn title(matrix: &MatrixResult) -> String {
    matrix.rows.first().map_or_else(|| "verify".to_owned(), |row| format!("verify · etcd {}", row.etcd_version))
}

/// The runs, one in each row, which leads to the run's page.
pub(super) fn runs(matrix: &MatrixResult) -> Table {
    let mut table = Table::new(&["run", "!verdict", "#seed", "#operations", "faults"]);
    for row in &matrix.rows {
        let faults = if row.faults.is_empty() { "none".to_owned() } else { fault_names(&row.faults) };
        let cells = [row.directory.clone(), verdict_word(row.verdict).to_owned(), row.seed.to_string(), count(row.operations), faults];
        table.row(row.verdict.tone().class, link(row), cells);
    }
    table
}

pub(super) fn render(matrix: &MatrixResult, verification: &Verification, screen: Screen) -> String {
    let labelled = |label: &str, text: &str| screen.wrapped(&format!("  {label:<10}"), text);
    let word = screen.paint(verification.verdict.tone().style, &format!("{:<10}", verdict_word(verification.verdict).to_uppercase()));
    let mut text = format!("{} · seed {}\n\n{}\n", title(matrix), matrix.seed, runs(matrix).on(screen, 2));
    for (index, sentence) in verification.sentences(matrix).iter().enumerate() {
        text += &if index == 0 { screen.wrapped(&format!("  {word}"), sentence) } else { labelled("", sentence) };
    }
    text.push('\n');
    text.extend(verification.coverage.lines().iter().map(|(label, line)| labelled(label, line)));
    text.extend(verification.notes.iter().map(|note| labelled("Note", note)));
    if !verification.open_bugs.is_empty() {
        text += &format!("\n{}", screen.wrapped("  ", OPEN_BUGS));
        text.extend(verification.open_bugs.iter().map(|bug| screen.wrapped("    ", &bug.sentence())));
    }
    text
}

/// The heading of the open bugs.
pub(super) const OPEN_BUGS: &str = "Known bugs that are open in this release line, and do not fail the suite";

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

    fn after(verdicts: &[RunVerdict], planned: usize) -> MatrixResult {
        let mut matrix = MatrixResult::new("verify".to_owned(), 1, 1, (1..=planned).map(|number| format!("run-{number}")).collect());
        matrix.verification = Some(Verification::default());
        for (verdict, number) in verdicts.iter().zip(1..) {
            let reasons = vec!["the reason".to_owned()];
            let result = RunResult { verdict: *verdict, exit_code: verdict.exit_code(), reasons, ..RunResult::default() };
            matrix.finish_next(&result, String::new(), format!("run-{number}"));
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
    fn the_run_that_failed_and_those_that_were_not_made_are_named() {
        let text = crate::matrix::render(&after(&[RunVerdict::Pass, RunVerdict::Violation], 3), Screen::none());
        for part in ["VIOLATION This etcd violated a guarantee.", "run-2: the reason", "Not run: run-3."] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }
}
