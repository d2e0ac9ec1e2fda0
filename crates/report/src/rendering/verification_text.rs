//! The result of `ticketcd verify` in words: for the terminal, the page and the step summary of a CI system.

use std::path::Path;

use itertools::Itertools as _;
use ticketcd_base::printable::{self, shell};
use ticketcd_base::terminal::Screen;
use ticketcd_judge::known_bugs::KnownBug;

use crate::deciding::result::RunVerdict;
use crate::deciding::statement::coverage::fault_names;
use crate::deciding::statement::left_out;
use crate::deciding::verification::{FailedRun, MatchedBug, OpenBug, Verification};
use crate::numbers::{count, counted, counted_were};
use crate::rendering::document::{self, Block, Format, labelled};
use crate::rendering::files::PAGE;
use crate::rendering::findings::Verbosity;
use crate::rendering::matrix::{MatrixResult, link};
use crate::rendering::summary::verdict_word;
use crate::table::Table;

/// How many runs a list names at most. A long budget plans thousands.
const RUNS_NAMED: usize = 40;

/// How many reasons of a run without a verdict the short screen shows.
const REASONS_SHOWN: usize = 3;

/// Columns for a label such as "Reproduce", and the space behind it.
const LABEL_COLUMNS: usize = 12;

impl Verification {
    /// Why the verdict is what it is, with every detail: for the page and the step summary.
    pub(super) fn sentences(&self, matrix: &MatrixResult) -> Vec<String> {
        let mut sentences = vec![self.headline(matrix)];
        sentences.extend(left_out::sentences(&self.left_out_members));
        for failed in &self.failures {
            let crash = failed
                .crash
                .iter()
                .map(|crash| format!("{}: {} ({}:{}).", crash.summary, crash.line.message, crash.log, crash.line.number));
            sentences.push(format!(
                "{}: {}",
                failed.run,
                crash.chain(failed.explanation.iter().cloned()).chain(failed.remarks(matrix)).join(" ")
            ));
        }
        // Files of earlier versions have only these.
        sentences.extend(self.reasons.iter().filter(|_| self.failures.is_empty()).cloned());
        sentences.extend(self.details(matrix));
        sentences
    }

    /// The run that decided the verdict.
    fn deciding_run(&self) -> Option<&FailedRun> {
        self.failures.iter().find(|failed| failed.verdict == self.verdict)
    }

    /// What happened, and in which run.
    fn headline(&self, matrix: &MatrixResult) -> String {
        let made = matrix.rows.len() as u64;
        let all = made + (matrix.not_run.len() + self.left_out.len()) as u64;
        let place = |failed: &FailedRun| {
            let position = self.runs.iter().position(|run| *run == failed.run).map(|index| format!("{} of {}", index + 1, count(all)));
            let rest = (all > made).then(|| format!("{} not run", counted_were(all - made, "other")));
            let details = position.into_iter().chain(rest).join("; ");
            if details.is_empty() { format!("`{}`", failed.run) } else { format!("`{}` ({details})", failed.run) }
        };
        match (self.verdict, self.deciding_run()) {
            (RunVerdict::Pass, _) => {
                let operations = counted(matrix.rows.iter().map(|row| row.operations).sum(), "operation");
                let except = if self.open_bugs.iter().any(|bug| bug.was_seen) { ", apart from known bugs that are waived" } else { "" };
                format!("No violation was found in {} with {operations}{except}.", counted(made, "run"))
            }
            (RunVerdict::Violation, Some(failed)) if failed.crash.is_some() => format!("A member failed in the run {}.", place(failed)),
            (RunVerdict::Violation, Some(failed)) => format!("A guarantee was violated in the run {}.", place(failed)),
            (RunVerdict::Violation, None) => "A guarantee was violated.".to_owned(),
            _ if matrix.interrupted => {
                format!("The suite was interrupted after {} of {}. No violation was found until then.", count(made), counted(all, "run"))
            }
            (RunVerdict::Invalid, Some(failed)) => format!("No violation was found, but the run {} did not go as planned.", place(failed)),
            (RunVerdict::ObjectiveMissed, Some(failed)) => {
                format!("No violation was found, but the run {} missed an objective.", place(failed))
            }
            (_, Some(failed)) => format!("No violation was found, but the run {} has too little evidence for a pass.", place(failed)),
            (_, None) => match matrix.rows.iter().find(|row| row.stopped_early) {
                Some(row) => format!("No violation was found, but the run `{}` was stopped early. Its summary says why.", row.directory),
                None => format!("No violation was found, but only {} of {} were made.", count(made), counted(all, "run")),
            },
        }
    }

    /// The runs that were not made or were repeated, and the coverage points that were missed.
    fn details(&self, matrix: &MatrixResult) -> Vec<String> {
        let list = |label: &str, runs: &[String]| {
            let named = runs.iter().take(RUNS_NAMED).map(String::as_str).chain((runs.len() > RUNS_NAMED).then_some("…")).join(", ");
            (!runs.is_empty()).then(|| format!("{label}: {named}."))
        };
        let lists = [list("Not run", &matrix.not_run), list("Skipped for lack of time", &self.left_out)];
        let repeated =
            self.repeated.iter().map(|run| format!("{} needed a second try (the first is in {}). {}", run.run, run.first_try, run.reason));
        let missed = self.missed_coverage_points(matrix).map(|missed| format!("Planned and not reached: {missed}."));
        lists.into_iter().flatten().chain(repeated).chain(missed).chain(self.configurations_line(matrix)).collect()
    }

    fn missed_coverage_points(&self, matrix: &MatrixResult) -> Option<String> {
        let missed = self.planned.difference(&self.coverage.coverage_points).map(|coverage_point| coverage_point.name()).join(", ");
        (!missed.is_empty() && matrix.not_run.is_empty()).then_some(missed)
    }

    /// How many pairs of settings the runs that reached a verdict have covered.
    fn configurations_line(&self, matrix: &MatrixResult) -> Option<String> {
        let decided = matrix.rows.iter().filter(|row| matches!(row.verdict, RunVerdict::Pass | RunVerdict::Violation));
        let (covered, possible) = (self.configurations.pairs_in(decided.map(|row| &row.directory)), self.configurations.possible_pairs);
        (possible > 0).then(|| {
            format!(
                "The runs varied the cluster's configuration, and tested {} of the {} possible pairs of settings together.",
                count(covered),
                count(possible)
            )
        })
    }

    /// What limits a verdict that is not a violation, a label and a phrase each.
    fn scope(&self, matrix: &MatrixResult) -> Vec<(&'static str, String)> {
        let untested = if self.coverage.is_stated() { self.coverage.untested_line(None) } else { String::new() };
        let missed = self.planned.difference(&self.coverage.coverage_points).count() as u64;
        let coverage_points = self.missed_coverage_points(matrix).map(|_| counted(missed, "planned situation"));
        let skipped = (!self.left_out.is_empty())
            .then(|| format!("{}, for lack of time (raise --budget)", counted(self.left_out.len() as u64, "run")));
        let waived = self.open_bugs.iter().filter(|bug| bug.was_seen).map(|bug| &bug.name).join(", ");
        let names = self.repeated.iter().map(|repeated| &repeated.run).join(", ");
        let repeated = (!names.is_empty()).then(|| format!("{names} ({} needed a second try)", counted(self.repeated.len() as u64, "run")));
        let lines = [
            ("Covered", self.configurations_line(matrix).into_iter().chain(self.coverage.crash_point_line(false)).join(" "), ""),
            ("Untested", untested, ""),
            ("Unreached", coverage_points.unwrap_or_default(), " (--verbose lists them)"),
            ("Skipped", skipped.unwrap_or_default(), ""),
            ("Waived", waived, " (occurred here; not fixed in any patch release of this version)"),
            ("Repeated", repeated.unwrap_or_default(), ""),
        ];
        lines.into_iter().filter(|(_, text, _)| !text.is_empty()).map(|(label, text, remark)| (label, text + remark)).collect()
    }
}

impl FailedRun {
    /// The run's configuration, which other checks failed, and whether the violation is a known bug.
    fn remarks(&self, matrix: &MatrixResult) -> Vec<String> {
        let version = matrix.rows.iter().find(|row| row.directory == self.run).map_or("", |row| &row.etcd_version);
        let others = (!self.also_failed.is_empty()).then(|| format!("Other checks that failed: {}.", self.also_failed.join(", ")));
        let bugs = match self.known_bugs.as_deref() {
            None => Vec::new(),
            Some([]) => vec!["This matches no known bug.".to_owned()],
            Some(bugs) => bugs.iter().map(|bug| bug.sentence(version)).collect(),
        };
        let configuration = matrix.verification.as_ref().and_then(|suite| suite.configurations.describe(&self.run));
        let configuration = configuration.map(|configuration| format!("The run's configuration: {configuration}."));
        configuration.into_iter().chain(others).chain(bugs).collect()
    }

    /// What happened in the run, and how to look into it. `directory` is that of the suite.
    fn on_terminal(&self, matrix: &MatrixResult, directory: &Path, verbosity: Verbosity, screen: Screen) -> String {
        let directory = directory.join(&self.run).display().to_string();
        let mut text = String::new();
        if let Some(crash) = &self.crash {
            text += &screen.wrapped("  ", &format!("{}:", crash.summary));
            text += &screen.wrapped("    ", &crash.line.message);
        }
        let shown = if verbosity == Verbosity::Verbose { usize::MAX } else { REASONS_SHOWN };
        text.extend(self.explanation.iter().take(shown).map(|sentence| screen.wrapped("  ", sentence)));
        let hidden = self.explanation.len().saturating_sub(shown) as u64;
        text.extend((hidden > 0).then(|| format!("  The run's report has {}.\n", counted(hidden, "more reason"))));
        text.push('\n');
        text.extend(self.remarks(matrix).iter().map(|sentence| screen.wrapped("  ", sentence)));
        // Paths and commands are never wrapped, so that they can be copied.
        let (place, quoted) = (printable::text(&directory), shell::word(&directory));
        text += &match &self.crash {
            Some(crash) => format!("  Log         {place}/{}:{}\n", crash.log, crash.line.number),
            None => format!("  Details     {place}/{PAGE}\n"),
        };
        text + &format!("  Reproduce   ticketcd rerun {quoted}\n")
    }
}

impl MatchedBug {
    /// What the bug is, and what that means for a user of this release.
    fn sentence(&self, version: &str) -> String {
        let relation = if self.has_signature { "has the signature of" } else { "resembles" };
        let Some(bug) = KnownBug::named(&self.name) else { return format!("This {relation} the known bug {}.", self.name) };
        let advice = match bug.next_fix(version) {
            _ if !bug.is_in(version) => "This release should not have that bug, so it may have come back.".to_owned(),
            Some(fixed) => format!("It is fixed in etcd {fixed}."),
            None => "No release fixes it yet.".to_owned(),
        };
        format!("This {relation} the known bug {}: {}. {advice}", bug.name, bug.title)
    }
}

/// What was verified.
pub(crate) fn title(matrix: &MatrixResult) -> String {
    matrix.rows.first().map_or_else(|| "verify".to_owned(), |row| format!("verify · etcd {}", row.etcd_version))
}

/// The runs, one in each row, which leads to the run's page.
fn runs(matrix: &MatrixResult) -> Table {
    let mut table = Table::new(&["run", "!verdict", "#seed", "#operations", "faults"]);
    for row in &matrix.rows {
        let faults = fault_names(&row.faults);
        let cells = [row.directory.clone(), verdict_word(row.verdict).to_owned(), row.seed.to_string(), count(row.operations), faults];
        table.row(row.verdict.tone().class, link(row), cells);
    }
    table
}

/// The configuration of each run that was made.
fn configurations(matrix: &MatrixResult, verification: &Verification) -> Vec<Block> {
    let describe = |run: &String| Some(format!("{run}: {}", verification.configurations.describe(run)?));
    let items = matrix.rows.iter().filter_map(|row| describe(&row.directory)).collect_vec();
    let intro = Block::Aside("The runs had these settings, and etcd's defaults otherwise:".to_owned());
    if items.is_empty() { Vec::new() } else { vec![Block::Gap, Block::Heading("Configurations"), intro, Block::List(items)] }
}

/// The screen of a suite whose runs are in `directory`.
pub fn render(matrix: &MatrixResult, verification: &Verification, directory: &Path, verbosity: Verbosity, screen: Screen) -> String {
    let is_verbose = verbosity == Verbosity::Verbose;
    let word = screen.paint(verification.verdict.tone().style, &verdict_word(verification.verdict).to_uppercase());
    let explain = |failed: &FailedRun| Block::Verbatim(failed.on_terminal(matrix, directory, verbosity, screen));
    let mut blocks = vec![Block::Verbatim(format!("{} · seed {}\n\n", title(matrix), matrix.seed))];
    if is_verbose {
        blocks.extend([Block::Table(runs(matrix), 2), Block::Gap]);
    }
    blocks.push(Block::Line { lead: format!("{word}  "), text: verification.headline(matrix) });
    blocks.extend(left_out::sentences(&verification.left_out_members).into_iter().map(Block::Paragraph));
    blocks.push(Block::Gap);
    // A run that was interrupted lacks evidence for that reason alone.
    let deciding = verification.deciding_run().filter(|failed| failed.verdict == RunVerdict::Violation || !matrix.interrupted);
    blocks.extend(deciding.map(explain));
    let others = verification.failures.iter().filter(|failed| Some(*failed) != deciding);
    if is_verbose {
        for failed in others {
            blocks.extend([Block::Verbatim(format!("\n  {}: {}\n", failed.run, verdict_word(failed.verdict))), explain(failed)]);
        }
        blocks.extend((!verification.failures.is_empty()).then_some(Block::Gap));
        blocks.extend(coverage_and_open_bugs(matrix, verification, Format::Terminal));
    } else {
        let others = others.map(|failed| format!("{} ({})", failed.run, verdict_word(failed.verdict))).join(", ");
        blocks.extend((!others.is_empty()).then_some(Block::Labelled("Not passed", others)));
        if verification.verdict != RunVerdict::Violation {
            blocks.extend(labelled(verification.scope(matrix)));
            blocks.extend(verification.notes.iter().map(|note| Block::Labelled("Note", note.clone())));
        }
    }
    document::terminal(blocks, screen, LABEL_COLUMNS)
}

/// For the step summary of a CI system.
pub fn markdown(matrix: &MatrixResult, verification: &Verification) -> String {
    document::markdown(full_report(matrix, verification, Format::Markdown))
}

/// The step summary and the page, which describe every failed run in full.
pub(crate) fn full_report(matrix: &MatrixResult, verification: &Verification, format: Format) -> Vec<Block> {
    let subject = if format == Format::Html { "Verdict".to_owned() } else { title(matrix) };
    let (word, tone) = (verdict_word(verification.verdict).to_owned(), verification.verdict.tone());
    let mut blocks = vec![Block::Verdict { subject, word, tone, sentences: verification.sentences(matrix) }];
    blocks.extend(verification.notes.iter().cloned().map(Block::Paragraph));
    blocks.extend([Block::Heading("Runs"), Block::Table(runs(matrix), 2)]);
    blocks.extend(coverage_and_open_bugs(matrix, verification, format));
    blocks
}

fn coverage_and_open_bugs(matrix: &MatrixResult, verification: &Verification, format: Format) -> Vec<Block> {
    let Verification { coverage, notes, open_bugs, .. } = verification;
    let mut blocks = if format == Format::Html {
        vec![Block::Heading("Coverage"), Block::Table(coverage.table(), 2)]
    } else {
        labelled(coverage.lines())
    };
    if format == Format::Terminal {
        blocks.extend(labelled(coverage.coverage_point_lines()));
        blocks.extend(verification.details(matrix).iter().chain(notes).map(|note| Block::Labelled("Note", note.clone())));
    }
    blocks.extend(configurations(matrix, verification));
    if !open_bugs.is_empty() {
        let intro = "No patch release of this version fixes these known bugs, so they are waived where they can be recognised";
        let intro = format!("{intro}{}", if format == Format::Html { '.' } else { ':' });
        let item = |bug: &OpenBug| format!("{}: {}{}", bug.name, bug.title, if bug.was_seen { " (seen in this suite)" } else { "" });
        blocks.extend([Block::Gap, Block::Heading("Known bugs"), Block::Aside(intro), Block::List(open_bugs.iter().map(item).collect())]);
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::{MemberResult, RunResult};
    use crate::deciding::verification::RepeatedRun;
    use crate::testing::found_by_ledger;
    use ticketcd_judge::core::verdict::{Anomaly, Finding, LogLine};

    fn after(verdicts: &[RunVerdict], planned: usize) -> MatrixResult {
        let mut matrix = MatrixResult::new("verify".to_owned(), 1, 1, (1..=planned).map(|number| format!("run-{number}")).collect());
        let open_bugs = [KnownBug::named("etcd#22294").unwrap()];
        matrix.verification = Some(Verification { runs: matrix.not_run.clone(), ..Verification::new(&open_bugs, Vec::new()) });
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

    fn shown(matrix: &MatrixResult, verbosity: Verbosity) -> String {
        render(matrix, matrix.verification.as_ref().unwrap(), Path::new("out"), verbosity, Screen::plain(120))
    }

    /// A suite of 42 runs, in the third of which m2 logged this line.
    fn after_panic(version: &str, line: &str) -> MatrixResult {
        let mut logs = Finding { name: "logs".to_owned(), ..found_by_ledger("panic", line) };
        let (members, log_line) = (vec!["m2".to_owned()], Some(LogLine { number: 412, message: line.to_owned() }));
        logs.anomalies[0].first = Anomaly { members, log_line, at_seconds: Some(10.3), ..logs.anomalies[0].first.clone() };
        let recovery = Finding { name: "recovery".to_owned(), ..found_by_ledger("crashed", "It exited.") };
        let log = Some("members/m2.log".to_owned());
        let mut result = RunResult {
            verdict: RunVerdict::Violation,
            exit_code: 1,
            reasons: vec!["the reason".to_owned()],
            checks: vec![recovery, logs],
            members: vec![MemberResult { name: "m2".to_owned(), id: "2".to_owned(), log, releases: Vec::new() }],
            etcd_version: version.to_owned(),
            ..RunResult::default()
        };
        result.etcd.version = version.to_owned();
        let mut matrix = after(&[RunVerdict::Pass, RunVerdict::Pass], 42);
        matrix.finish("run-3", &result, String::new(), "run-3".to_owned());
        matrix
    }

    #[test]
    fn a_failure_shows_the_panic_its_place_and_how_to_reproduce_it() {
        let matrix = after_panic("3.7.5", "panic: index out of range");
        let expected = "\
VIOLATION  A member failed in the run `run-3` (3 of 42; 39 others were not run).

  m2 panicked 10.3 s into the run:
    panic: index out of range

  Other checks that failed: recovery.
  This matches no known bug.
  Log         out/run-3/members/m2.log:412
  Reproduce   ticketcd rerun out/run-3
";
        assert_eq!(shown(&matrix, Verbosity::Normal).split_once("\n\n").unwrap().1, expected);
        for text in [shown(&matrix, Verbosity::Verbose), markdown(&matrix, matrix.verification.as_ref().unwrap())] {
            assert!(["index out of range", "Not run: run", "22294"].iter().all(|part| text.contains(part)), "{text}");
        }
    }

    #[test]
    fn a_known_panic_is_named_with_the_release_that_fixes_it() {
        let line = r#"{"level":"panic","msg":"unexpected error during txn","error":"context canceled"}"#;
        let text = shown(&after_panic("3.5.1", line), Verbosity::Normal);
        assert!(text.contains("resembles the known bug etcd#14110") && text.contains("3.5.5"), "{text}");
        assert!(shown(&after_panic("3.7.5", line), Verbosity::Normal).contains("matches no known bug"));
    }

    #[test]
    fn a_pass_says_what_was_skipped_waived_and_repeated() {
        let mut matrix = after(&[RunVerdict::Pass], 3);
        matrix.leave_out(&["run-2".to_owned(), "run-3".to_owned()]);
        assert!(!shown(&matrix, Verbosity::Normal).contains("etcd#"), "the bug did not occur");
        let verification = matrix.verification.as_mut().unwrap();
        verification.open_bugs[0].was_seen = true;
        verification.repeated.push(RepeatedRun { run: "run-1".to_owned(), first_try: String::new(), reason: String::new() });
        let text = shown(&matrix, Verbosity::Normal);
        for part in [
            "PASS  ",
            "apart from known bugs",
            "Skipped     2 runs",
            "Waived      etcd#22294",
            "Repeated    run-1 (1 run needed a second try)",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }

    #[test]
    fn a_suite_without_a_verdict_names_the_run_and_its_reason() {
        let text = shown(&after(&[RunVerdict::Pass, RunVerdict::Unknown], 2), Verbosity::Normal);
        for part in ["the run `run-2` (2 of 2) has too little evidence", "  the reason\n", "ticketcd rerun out/run-2"] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }

    #[test]
    fn a_suite_with_a_run_that_was_stopped_early_does_not_pass() {
        let mut matrix = after(&[], 1);
        let result = RunResult { verdict: RunVerdict::Pass, stopped_early: true, ..RunResult::default() };
        matrix.finish("run-1", &result, String::new(), "run-1".to_owned());
        assert!(matrix.exit_code() == 2 && matrix.rows[0].figures.is_empty());
        assert!(matrix.verification.as_ref().unwrap().headline(&matrix).contains("`run-1` was stopped early"));
    }
}
