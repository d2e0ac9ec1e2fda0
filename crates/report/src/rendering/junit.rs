//! `junit.xml`: one test case for each check and each objective, for the test reports of CI systems.
//!
//! A check that lacks evidence is an error and not a failure: nothing was found, and nothing was shown. A finding that the
//! scenario waives is skipped, with the waiver as its reason. Where no check and no objective explains why a run is no pass,
//! the test case of the run itself does, so that such a run never looks like a pass.

use std::fmt;

use askama::Template;
use askama::filters::Escaper;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_judge::program::{NotCheckedCause, WARNINGS};

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::program::ProgramResult;
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers::{is_waived, waived_issues};
use crate::rendering::conclusion::{finding_in_words, kind_in_words};
use crate::rendering::facts::{Verbosity, explanations};
use crate::rendering::program;
use crate::rendering::summary::verdict_word;

/// The elements that say why a test case did not pass.
pub(super) const FAILURE: &str = "failure";
pub(super) const ERROR: &str = "error";
pub(super) const SKIPPED: &str = "skipped";

/// The content of the file.
#[derive(Template)]
#[template(path = "junit.xml")]
pub(crate) struct JUnit<'run> {
    suites: Vec<Suite<'run>>,
}

/// The test cases of one run.
struct Suite<'run> {
    name: &'run str,
    /// None if the run never started, or if the suite reports on a regression gate.
    result: Option<&'run RunResult>,
    cases: Vec<Case>,
}

pub(super) struct Case {
    pub(super) class: &'static str,
    pub(super) name: String,
    pub(super) problem: Option<Problem>,
}

pub(super) struct Problem {
    element: &'static str,
    kind: String,
    message: String,
    text: String,
}

impl<'run> JUnit<'run> {
    pub(crate) fn of(result: &'run RunResult) -> Self {
        Self::of_several([(result.scenario.as_str(), Some(result))])
    }

    /// Runs by their names. One without a result is an error: a suite that ended early must not look like a pass.
    pub(crate) fn of_several(runs: impl IntoIterator<Item = (&'run str, Option<&'run RunResult>)>) -> Self {
        Self { suites: runs.into_iter().map(|(name, result)| Suite::of(name, result)).collect() }
    }

    /// One suite that does not belong to a single run.
    pub(super) fn of_cases(name: &'run str, cases: Vec<Case>) -> Self {
        Self { suites: vec![Suite { name, result: None, cases }] }
    }

    fn tests(&self) -> usize {
        self.suites.iter().map(|suite| suite.cases.len()).sum()
    }

    fn count(&self, element: &str) -> usize {
        self.suites.iter().map(|suite| suite.count(element)).sum()
    }
}

impl<'run> Suite<'run> {
    fn of(name: &'run str, result: Option<&'run RunResult>) -> Self {
        let Some(result) = result else {
            let problem = Some(Problem::new(ERROR, "not_run", "the suite ended before this run"));
            return Self { name, result, cases: vec![Case { class: "run", name: name.to_owned(), problem }] };
        };
        let not_checked = result.coverage.not_checked.iter().map(|check| {
            let problem = Some(Problem::new(SKIPPED, "", &format!("not checked: {}", check.reason)));
            Case { class: "check", name: check.name.clone(), problem }
        });
        let checks = result.checks.iter().map(|finding| check(finding, result)).chain(not_checked);
        let mut suite = Self { name, result: Some(result), cases: checks.chain(result.objectives.iter().map(objective)).collect() };
        suite.cases.extend(result.program.iter().flat_map(of_program));
        if suite.count(FAILURE) + suite.count(ERROR) == 0 {
            suite.cases.push(run(result));
        }
        suite
    }

    fn count(&self, element: &str) -> usize {
        self.cases.iter().filter(|case| case.problem.as_ref().is_some_and(|problem| problem.element == element)).count()
    }
}

fn check(finding: &Finding, result: &RunResult) -> Case {
    let problem = match finding.verdict {
        Verdict::Pass => None,
        Verdict::Unknown => Some(Problem::new(ERROR, "unknown", finding.reason.as_deref().unwrap_or_default())),
        Verdict::Violation if is_waived(&result.known, finding) => {
            let names = waived_issues(&result.known, finding);
            Some(Problem { element: SKIPPED, kind: String::new(), message: format!("waived as {}", names.join(", ")), text: String::new() })
        }
        Verdict::Violation => {
            // Each sentence on a line of its own, however long.
            let text = explanations(std::slice::from_ref(finding), Verbosity::Verbose, Screen::plain(usize::MAX));
            Some(Problem { element: FAILURE, kind: "violation".to_owned(), message: finding_in_words(result, finding), text })
        }
    };
    Case { class: "check", name: finding.name.clone(), problem }
}

/// A case for the exit of a user's program, and one for each kind of warning. Unless warnings fail the run, a kind that was found or
/// not checked is skipped.
fn of_program(result: &ProgramResult) -> Vec<Case> {
    let problem = match &result.exit {
        Some(exit) => exit.failed.then(|| Problem::new(FAILURE, "program_failed", &result.exit_in_words())),
        None => Some(Problem::new(ERROR, "unknown", &result.exit_in_words())),
    };
    let mut cases = vec![Case { class: "program", name: "exit".to_owned(), problem }];
    let unchecked = |name: &str| {
        let not_checked = result.not_checked.iter().find(|kind| kind.warning == name)?;
        let prevents_pass = result.fails_on_warnings && not_checked.cause == NotCheckedCause::MissingEvidence;
        let (element, kind) = if prevents_pass { (ERROR, "unknown") } else { (SKIPPED, "") };
        Some(Problem::new(element, kind, &program::why_not_checked(not_checked)))
    };
    for kind in WARNINGS {
        let problem = result.warnings.iter().find(|group| group.kind == kind.name).map(|group| {
            let message = kind_in_words(kind.meaning, group);
            let (element, kind) = if result.fails_on_warnings { (FAILURE, "warning") } else { (SKIPPED, "") };
            let text = program::explain(group, Verbosity::Verbose, Screen::plain(usize::MAX));
            Problem { element, kind: kind.to_owned(), message, text }
        });
        cases.push(Case { class: "warning", name: kind.name.to_owned(), problem: problem.or_else(|| unchecked(kind.name)) });
    }
    cases
}

fn objective(objective: &ObjectiveResult) -> Case {
    let problem = match objective.outcome {
        ObjectiveOutcome::Met => None,
        ObjectiveOutcome::Missed => Some(Problem::new(FAILURE, "objective_missed", &objective.sentence)),
        ObjectiveOutcome::Unknown => Some(Problem::new(ERROR, "unknown", &objective.sentence)),
    };
    Case { class: "objective", name: format!("{} ({})", objective.metric, objective.phase), problem }
}

fn run(result: &RunResult) -> Case {
    let element = match result.verdict {
        RunVerdict::Pass => None,
        RunVerdict::Violation | RunVerdict::ObjectiveMissed | RunVerdict::ProgramFailed => Some(FAILURE),
        RunVerdict::Unknown | RunVerdict::Invalid => Some(ERROR),
    };
    let message = result.reasons.first().cloned().unwrap_or_default();
    let kind = verdict_word(result.verdict).replace(' ', "_");
    let problem = element.map(|element| Problem { element, kind, message, text: result.reasons.join("\n") });
    Case { class: "run", name: result.scenario.clone(), problem }
}

impl Problem {
    pub(super) fn new(element: &'static str, kind: &str, sentence: &str) -> Self {
        Self { element, kind: kind.to_owned(), message: sentence.to_owned(), text: sentence.to_owned() }
    }
}

/// Escapes with XML's named entities: some readers of JUnit files refuse numeric ones, which the pages have.
#[derive(Clone, Copy)]
pub(crate) struct Xml;

impl Escaper for Xml {
    fn write_escaped_str<W: fmt::Write>(&self, mut out: W, text: &str) -> fmt::Result {
        text.chars().try_for_each(|letter| match letter {
            '<' => out.write_str("&lt;"),
            '>' => out.write_str("&gt;"),
            '&' => out.write_str("&amp;"),
            '"' => out.write_str("&quot;"),
            // XML has no way to write these.
            '\u{fffe}' | '\u{ffff}' => write!(out, "{}", letter.escape_unicode()),
            _ => out.write_char(letter),
        })
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::Verdict;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::with_escaped_text;

    fn finding(name: &str, verdict: Verdict) -> Finding {
        let reason = (verdict == Verdict::Unknown).then(|| "Nothing was \u{1b}[31mseen\u{1b}[0m.".to_owned());
        Finding { reason, ..crate::testing::finding(name, verdict, &[]) }
    }

    #[test]
    fn every_verdict_has_its_status_and_the_counts_add_up() {
        let shown = |verdict, checks: &[(&str, Verdict)]| {
            let checks = checks.iter().map(|(name, verdict)| finding(name, *verdict)).collect();
            let (scenario, reasons) = ("flash-sale".to_owned(), vec!["not one operation was made <&>\"\u{ffff}".to_owned()]);
            let result = with_escaped_text(&RunResult { checks, verdict, reasons, scenario, ..describe(RunInfo::default()) });
            let text = JUnit::of(&result).to_string();
            // The schema that CI systems validate against (JUnit 10) has the number of skipped test cases on each suite only.
            let outermost = text.lines().find(|line| line.starts_with("<testsuites ")).unwrap();
            assert!(!outermost.contains("skipped") && text.contains("<testsuite name=\"flash-sale\""), "{text}");
            // Read back by a parser: well-formed, with the elements where the schema has them.
            let read = quick_junit::Report::deserialize_from_str(&text).unwrap();
            let suite = &read.test_suites[0];
            let names: Vec<String> = suite.test_cases.iter().map(|case| case.name.to_string()).collect();
            (names.join(" "), suite.tests, suite.failures, suite.errors, text)
        };
        let (names, tests, failures, errors, text) =
            shown(RunVerdict::Violation, &[("oversell", Verdict::Pass), ("ledger", Verdict::Violation), ("watch", Verdict::Unknown)]);
        assert_eq!((names.as_str(), tests, failures, errors), ("oversell ledger watch", 3, 1, 1), "{text}");
        assert!(!text.contains('\u{1b}'), "no escape sequence reaches the file: {text}");
        // Nothing else reports that the run is invalid.
        let (names, tests, failures, errors, text) = shown(RunVerdict::Invalid, &[("oversell", Verdict::Pass)]);
        assert_eq!((names.as_str(), tests, failures, errors), ("oversell flash-sale", 2, 0, 1), "{text}");
        assert!(text.contains("not one operation was made &lt;&amp;&gt;&quot;\\u{ffff}"), "{text}");
        let (names, _, failures, errors, text) = shown(RunVerdict::Pass, &[("oversell", Verdict::Pass)]);
        assert_eq!((names.as_str(), failures, errors), ("oversell flash-sale", 0, 0), "{text}");
    }

    #[test]
    fn a_check_that_could_not_have_fired_is_skipped() {
        let mut result = RunResult { verdict: RunVerdict::Pass, ..describe(RunInfo::default()) };
        let (name, reason) = ("alarms".to_owned(), "no alarm was raised".to_owned());
        result.coverage.not_checked.push(ticketcd_judge::not_checked::NotChecked { name, reason });
        let text = JUnit::of(&result).to_string();
        assert!(text.contains("skipped=\"1\" errors=\"0\"") && text.contains("not checked: no alarm was raised"), "{text}");
    }
}
