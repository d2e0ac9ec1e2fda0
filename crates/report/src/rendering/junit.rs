//! `junit.xml`: one test case for the run, and one for each check and each objective, for the test reports of CI systems.
//!
//! A check that lacks evidence is an error and not a failure: nothing was found, and nothing was shown. A finding that the
//! scenario waives is skipped, with the waiver as its reason. The run itself is the first test case, with the reasons for its
//! verdict. A report has a failure or an error exactly if the exit code is not 0.

use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use ticketcd_base::printable;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::program::{NotCheckedCause, WARNINGS};

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::program::ProgramResult;
use crate::deciding::result::RunVerdict;
use crate::facts::Facts;
use crate::facts::checks::{Check, Warning};
use crate::facts::conclusion::kind_in_words;
use crate::rendering::findings::{Verbosity, explanations};
use crate::rendering::program;
use crate::rendering::summary::{brief, verdict_word};

pub(crate) fn xml(suites: impl IntoIterator<Item = TestSuite>) -> String {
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
    of_run(suite(name, [case("run", name, error("not_run", "the suite ended before this run"))]))
}

/// Prefixes each case's class with the run's name. GitLab and Jenkins identify a test by its class and its name, and don't show its suite.
fn of_run(mut suite: TestSuite) -> TestSuite {
    for case in &mut suite.test_cases {
        case.set_classname(format!("{}.{}", suite.name.as_str(), case.classname.as_deref().unwrap_or_default()));
    }
    suite
}

pub(crate) fn suite_of_run(name: &str, facts: Facts<'_>) -> TestSuite {
    let mut suite = suite(name, [run(facts)]);
    suite.add_test_cases(facts.checks().iter().map(|ran| check(ran, facts)));
    for check in facts.not_checked() {
        suite.add_test_case(case("check", &check.name, skipped(&format!("not checked: {}", check.reason))));
    }
    suite.add_test_cases(facts.objectives().iter().map(objective));
    suite.add_test_cases(facts.program().into_iter().flat_map(|program| of_program(program, &facts.warnings())));
    let setup = facts.setup();
    suite.add_properties([
        ("seed", setup.seed.to_string().as_str()),
        ("strategy", setup.strategy.as_str()),
        ("etcd", setup.etcd_version),
        ("members", &setup.members.len().to_string()),
        ("ticketcd", setup.tool_version),
        ("scenario_sha256", setup.scenario_sha256),
    ]);
    let suite = of_run(suite);
    let judgement = facts.judgement();
    // A waived bug, for example, can leave checks without evidence in a run that passes.
    if judgement.verdict == RunVerdict::Pass && !judgement.is_interrupted() { excused(suite, "does not affect the verdict") } else { suite }
}

fn check(Check { finding, waived_as, .. }: &Check<'_>, facts: Facts<'_>) -> TestCase {
    let status = match (finding.verdict, waived_as) {
        (Verdict::Pass, _) => TestCaseStatus::success(),
        (Verdict::Unknown, _) => error("unknown", finding.reason.as_deref().unwrap_or_default()),
        (Verdict::Violation, Some(bugs)) => with_text(skipped(&format!("waived as {bugs}")), ""),
        (Verdict::Violation, None) => {
            // Each sentence on a line of its own, however long.
            let text = explanations(std::slice::from_ref(finding), Verbosity::Verbose, Screen::plain(usize::MAX));
            with_text(failure("violation", &facts.finding_in_words(finding)), &text)
        }
    };
    case("check", &finding.name, status)
}

/// A case for the exit of a user's program, and one for each kind of warning. Unless warnings fail the run, a kind that was found or
/// not checked is skipped.
fn of_program(ended: &ProgramResult, warnings: &[Warning<'_>]) -> Vec<TestCase> {
    let exit = match &ended.exit {
        Some(exit) if exit.failed => failure("program_failed", &ended.exit_in_words()),
        Some(_) => TestCaseStatus::success(),
        None => error("unknown", &ended.exit_in_words()),
    };
    let mut cases = vec![case("program", "exit", exit)];
    let unchecked = |name: &str| {
        let not_checked = ended.not_checked.iter().find(|kind| kind.warning == name)?;
        let prevents_pass = ended.fails_on_warnings && not_checked.cause == NotCheckedCause::MissingEvidence;
        let why = program::why_not_checked(not_checked);
        Some(if prevents_pass { error("unknown", &why) } else { skipped(&why) })
    };
    for kind in WARNINGS {
        let found = warnings.iter().find(|warning| warning.group.is(kind)).map(|warning| {
            let message = kind_in_words(kind.meaning, warning.group);
            let status = if ended.fails_on_warnings { failure("warning", &message) } else { skipped(&message) };
            with_text(status, &program::explain(warning, Verbosity::Verbose, Screen::plain(usize::MAX)))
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
    case("objective", &format!("{} ({})", objective.demand(), objective.phase), status)
}

fn run(facts: Facts<'_>) -> TestCase {
    let judgement = facts.judgement();
    let scenario = facts.setup().scenario;
    let reason = judgement.first_reason.map_or_else(|| facts.conclusion().headline, str::to_owned);
    let kind = verdict_word(judgement.verdict).replace(' ', "_");
    let status = match judgement.verdict {
        // As in the exit code, only a violation outweighs an interruption.
        RunVerdict::Violation => failure(&kind, &reason),
        _ if judgement.is_interrupted() => error("interrupted", &facts.interruption().unwrap_or_default()),
        RunVerdict::Pass => return case("run", scenario, TestCaseStatus::success()),
        RunVerdict::ObjectiveMissed | RunVerdict::ProgramFailed => failure(&kind, &reason),
        RunVerdict::Unknown | RunVerdict::Invalid => error(&kind, &reason),
    };
    // A test page may be all that somebody reads, so it gets the summary, with each sentence on a line of its own.
    case("run", scenario, with_text(status, &brief(facts, Screen::plain(usize::MAX))))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::{Finding, Verdict};

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::{RunResult, with_escaped_text};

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
            let text = xml([suite_of_run(&result.scenario, Facts::from(&result))]);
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

    #[test]
    fn no_two_cases_of_a_series_share_their_class_and_name() {
        let objective = |below: &str| {
            let stored = serde_json::json!({
                "metric": "outage.write.max", "phase": "steady", "below": below, "unit": "milliseconds", "outcome": "met", "sentence": "",
                "is_lower_bound": false,
            });
            serde_json::from_value(stored).unwrap()
        };
        let checks = vec![finding("oversell", Verdict::Pass)];
        let result = RunResult { checks, objectives: ["2s", "5s"].map(objective).into(), ..describe(RunInfo::default()) };
        let cases = ["seats", "naive-seats"].into_iter().flat_map(|run| suite_of_run(run, Facts::from(&result)).test_cases);
        let names: Vec<String> = cases.map(|case| format!("{} {}", case.classname.as_deref().unwrap(), case.name.as_str())).collect();
        assert!(
            names.contains(&"naive-seats.check oversell".to_owned()) && itertools::Itertools::all_unique(&mut names.iter()),
            "{names:?}"
        );
    }

    fn red_cases(result: &RunResult) -> Vec<String> {
        let message = |case: TestCase| match case.status {
            TestCaseStatus::NonSuccess { message, .. } => message.map(|message| message.to_string()),
            _ => None,
        };
        suite_of_run("run", Facts::from(result)).test_cases.into_iter().filter_map(message).collect()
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
        let text = xml([suite_of_run(&result.scenario, Facts::from(&result))]);
        assert!(text.contains("skipped=\"1\" errors=\"0\"") && text.contains("not checked: no alarm was raised"), "{text}");
    }
}
