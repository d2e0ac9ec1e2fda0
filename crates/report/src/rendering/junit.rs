//! `junit.xml`: one test case for the run, and one for each check and each objective, for the test reports of CI systems.
//!
//! A check that lacks evidence is an error and not a failure: nothing was found, and nothing was shown. A finding that the
//! scenario waives is skipped, with the waiver as its reason. The run itself is the first test case, with the reasons for its
//! verdict. A report has a failure or an error exactly if the exit code is not 0.

use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use ticketcd_base::printable;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_judge::program::{NotCheckedCause, WARNINGS};

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::program::ProgramResult;
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers::{is_waived, waived_issues};
use crate::rendering::conclusion::{conclusion, finding_in_words, interruption, kind_in_words};
use crate::rendering::facts::{Verbosity, explanations};
use crate::rendering::program;
use crate::rendering::summary::{brief, verdict_word};

pub(super) fn xml(suites: impl IntoIterator<Item = TestSuite>) -> String {
    let mut report = Report::new("ticketcd");
    let text = report.add_test_suites(suites).to_string().expect("writing strings to memory cannot fail");
    // The schema that CI systems validate against (JUnit 10) does not allow this attribute on the outermost element.
    let text = text.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1);
    // quick-junit removes only control characters, but XML has no way to write these two either.
    printable::lines(&text).replace('\u{fffe}', r"\u{fffe}").replace('\u{ffff}', r"\u{ffff}")
}

pub(super) fn suite(name: &str, cases: impl IntoIterator<Item = TestCase>) -> TestSuite {
    let mut suite = TestSuite::new(name);
    suite.add_test_cases(cases);
    suite
}

pub(super) fn case(class: &str, name: &str, status: TestCaseStatus) -> TestCase {
    let mut case = TestCase::new(name, status);
    case.set_classname(class).set_time(Duration::ZERO);
    case
}

pub(super) fn failure(kind: &str, message: &str) -> TestCaseStatus {
    TestCaseStatus::non_success(NonSuccessKind::Failure).set_type(kind).set_message(message).set_description(message).clone()
}

pub(super) fn error(kind: &str, message: &str) -> TestCaseStatus {
    TestCaseStatus::non_success(NonSuccessKind::Error).set_type(kind).set_message(message).set_description(message).clone()
}

pub(super) fn skipped(message: &str) -> TestCaseStatus {
    TestCaseStatus::skipped().set_message(message).set_description(message).clone()
}

/// Replaces the text of the element, which otherwise repeats its message.
pub(super) fn with_text(mut status: TestCaseStatus, text: &str) -> TestCaseStatus {
    status.set_description(text);
    status
}

/// The same suite, in which each failure and each error is skipped instead, with `why` in front of its message.
pub(super) fn excused(suite: TestSuite, why: &str) -> TestSuite {
    let mut excused = TestSuite::new(suite.name);
    excused.properties = suite.properties;
    for mut case in suite.test_cases {
        if let TestCaseStatus::NonSuccess { message, description, .. } = &case.status {
            let status = skipped(&format!("{why}: {}", message.as_deref().unwrap_or_default()));
            case.status = with_text(status, description.as_deref().unwrap_or_default());
        }
        excused.add_test_case(case);
    }
    excused
}

/// A run without a result is an error, because a series that ended early must not look like a pass.
pub(super) fn suite_of_missing_run(name: &str) -> TestSuite {
    suite(name, [case("run", name, error("not_run", "the suite ended before this run"))])
}

pub(super) fn suite_of_run(name: &str, result: &RunResult) -> TestSuite {
    let mut suite = suite(name, [run(result)]);
    suite.add_test_cases(result.checks.iter().map(|finding| check(finding, result)));
    for check in &result.coverage.not_checked {
        suite.add_test_case(case("check", &check.name, skipped(&format!("not checked: {}", check.reason))));
    }
    suite.add_test_cases(result.objectives.iter().map(objective).chain(result.program.iter().flat_map(of_program)));
    suite.add_properties([
        ("seed", result.seed.to_string().as_str()),
        ("strategy", result.strategy.as_str()),
        ("etcd", &result.etcd_version),
        ("members", &result.members.len().to_string()),
        ("ticketcd", &result.tool_version),
        ("scenario_sha256", &result.scenario_sha256),
    ]);
    // A waived bug, for example, can leave checks without evidence in a run that passes.
    if result.verdict == RunVerdict::Pass && !result.interrupted { excused(suite, "does not affect the verdict") } else { suite }
}

fn check(finding: &Finding, result: &RunResult) -> TestCase {
    let status = match finding.verdict {
        Verdict::Pass => TestCaseStatus::success(),
        Verdict::Unknown => error("unknown", finding.reason.as_deref().unwrap_or_default()),
        Verdict::Violation if is_waived(&result.known, finding) => {
            with_text(skipped(&format!("waived as {}", waived_issues(&result.known, finding).join(", "))), "")
        }
        Verdict::Violation => {
            // Each sentence on a line of its own, however long.
            let text = explanations(std::slice::from_ref(finding), Verbosity::Verbose, Screen::plain(usize::MAX));
            with_text(failure("violation", &finding_in_words(result, finding)), &text)
        }
    };
    case("check", &finding.name, status)
}

/// A case for the exit of a user's program, and one for each kind of warning. Unless warnings fail the run, a kind that was found or
/// not checked is skipped.
fn of_program(result: &ProgramResult) -> Vec<TestCase> {
    let exit = match &result.exit {
        Some(exit) if exit.failed => failure("program_failed", &result.exit_in_words()),
        Some(_) => TestCaseStatus::success(),
        None => error("unknown", &result.exit_in_words()),
    };
    let mut cases = vec![case("program", "exit", exit)];
    let unchecked = |name: &str| {
        let not_checked = result.not_checked.iter().find(|kind| kind.warning == name)?;
        let prevents_pass = result.fails_on_warnings && not_checked.cause == NotCheckedCause::MissingEvidence;
        let why = program::why_not_checked(not_checked);
        Some(if prevents_pass { error("unknown", &why) } else { skipped(&why) })
    };
    for kind in WARNINGS {
        let found = result.warnings.iter().find(|group| group.kind == kind.name).map(|group| {
            let message = kind_in_words(kind.meaning, group);
            let status = if result.fails_on_warnings { failure("warning", &message) } else { skipped(&message) };
            with_text(status, &program::explain(group, Verbosity::Verbose, Screen::plain(usize::MAX)))
        });
        cases.push(case("warning", kind.name, found.or_else(|| unchecked(kind.name)).unwrap_or_else(TestCaseStatus::success)));
    }
    cases
}

fn objective(objective: &ObjectiveResult) -> TestCase {
    let status = match objective.outcome {
        ObjectiveOutcome::Met => TestCaseStatus::success(),
        ObjectiveOutcome::Missed => failure("objective_missed", &objective.sentence),
        ObjectiveOutcome::Unknown => error("unknown", &objective.sentence),
    };
    case("objective", &format!("{} ({})", objective.metric, objective.phase), status)
}

fn run(result: &RunResult) -> TestCase {
    let reason = result.reasons.first().cloned().unwrap_or_else(|| conclusion(result).headline);
    let kind = verdict_word(result.verdict).replace(' ', "_");
    let status = match result.verdict {
        // As in the exit code, only a violation outweighs an interruption.
        RunVerdict::Violation => failure(&kind, &reason),
        _ if result.interrupted => error("interrupted", &interruption(result).unwrap_or_default()),
        RunVerdict::Pass => return case("run", &result.scenario, TestCaseStatus::success()),
        RunVerdict::ObjectiveMissed | RunVerdict::ProgramFailed => failure(&kind, &reason),
        RunVerdict::Unknown | RunVerdict::Invalid => error(&kind, &reason),
    };
    // A test page may be all that somebody reads, so it gets the summary, with each sentence on a line of its own.
    case("run", &result.scenario, with_text(status, &brief(result, Screen::plain(usize::MAX))))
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
            let text = xml([suite_of_run(&result.scenario, &result)]);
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
        assert_eq!((names.as_str(), tests, failures, errors), ("flash-sale oversell ledger watch", 4, 2, 1), "{text}");
        assert!(!text.contains('\u{1b}'), "no escape sequence reaches the file: {text}");
        // Nothing else reports that the run is invalid.
        let (names, tests, failures, errors, text) = shown(RunVerdict::Invalid, &[("oversell", Verdict::Pass)]);
        assert_eq!((names.as_str(), tests, failures, errors), ("flash-sale oversell", 2, 0, 1), "{text}");
        assert!(text.contains("not one operation was made &lt;&amp;&gt;&quot;\\u{ffff}"), "{text}");
        let (names, _, failures, errors, text) = shown(RunVerdict::Pass, &[("oversell", Verdict::Pass)]);
        assert_eq!((names.as_str(), failures, errors), ("flash-sale oversell", 0, 0), "{text}");
    }

    fn red_cases(result: &RunResult) -> Vec<String> {
        let message = |case: TestCase| match case.status {
            TestCaseStatus::NonSuccess { message, .. } => message.map(|message| message.to_string()),
            _ => None,
        };
        suite_of_run("run", result).test_cases.into_iter().filter_map(message).collect()
    }

    #[test]
    fn the_cause_of_an_invalid_run_comes_before_the_checks_that_it_left_without_evidence() {
        let reasons = vec!["m1 exited: unknown auto-compaction-mode".to_owned()];
        let checks = vec![finding("watch", Verdict::Unknown)];
        let result = RunResult { verdict: RunVerdict::Invalid, reasons: reasons.clone(), checks, ..describe(RunInfo::default()) };
        assert_eq!(red_cases(&result)[..1], reasons);
    }

    #[test]
    fn only_a_pass_that_was_not_interrupted_is_green() {
        let checks = vec![finding("watch", Verdict::Unknown)];
        let passed = RunResult { verdict: RunVerdict::Pass, checks, ..describe(RunInfo::default()) };
        assert!(red_cases(&passed).is_empty());
        let interrupted = RunResult { interrupted: true, checks: Vec::new(), ..passed };
        assert!(red_cases(&interrupted)[0].starts_with("The run was interrupted"));
    }

    #[test]
    fn a_check_that_could_not_have_fired_is_skipped() {
        let mut result = RunResult { verdict: RunVerdict::Pass, ..describe(RunInfo::default()) };
        let (name, reason) = ("alarms".to_owned(), "no alarm was raised".to_owned());
        result.coverage.not_checked.push(ticketcd_judge::not_checked::NotChecked { name, reason });
        let text = xml([suite_of_run(&result.scenario, &result)]);
        assert!(text.contains("skipped=\"1\" errors=\"0\"") && text.contains("not checked: no alarm was raised"), "{text}");
    }
}
