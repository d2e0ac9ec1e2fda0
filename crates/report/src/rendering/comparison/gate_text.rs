//! A gate's decision in words. Every output takes its sentences from here, so that they all agree.

use itertools::Itertools as _;
use quick_junit::{TestCaseStatus, TestSuite};
use ticketcd_base::terminal::{Screen, TITLE};

use super::change_text::{difference, explain_lower_bound, figures, interval};
use crate::deciding::comparison::{Comparison, Gate, GateCheck, GateOutcome, GateReason, GateSubject};
use crate::deciding::result::RunVerdict;
use crate::numbers::{counted, list};
use crate::rendering::document::{Block, Format};
use crate::rendering::junit;
use crate::rendering::summary::verdict_word;
use crate::table::{BAD, DOUBTFUL, GOOD, Outcome, Table};

/// The first line: the decision and its main reason.
pub(super) fn summary(gate: &Gate, comparison: &Comparison) -> String {
    let deciding = deciding(gate, comparison);
    let why = || deciding.map_or_else(|| "the runs have no metric in common".to_owned(), |check| explain(check, gate, comparison));
    match gate.outcome {
        GateOutcome::Failed => format!("Gate failed: {}.", why()),
        GateOutcome::Undecided => format!("Gate could not decide: {}.", why()),
        GateOutcome::Passed if comparison.pairs.is_some() => format!("Gate passed: {}.", why()),
        GateOutcome::Passed => {
            let (judged, skipped): (Vec<_>, Vec<_>) = metrics(gate).partition(|check| check.outcome.is_some());
            let names = |checks: &[&GateCheck], conjunction| match gate.rule.metrics.is_empty() {
                true => counted(checks.len() as u64, "metric"),
                false => list(checks.iter().map(|check| &check.name), conjunction),
            };
            let confirmed = if judged.iter().any(|check| check.reason == GateReason::Unconfirmed) { "confirmed " } else { "" };
            let beyond = if gate.rule.threshold > 0.0 { format!(" beyond {}", percentage(gate.rule.threshold)) } else { String::new() };
            let skipped = if skipped.is_empty() { String::new() } else { format!("; {} could not be judged", names(&skipped, "and")) };
            format!("Gate passed: no {confirmed}regression{beyond} in {}{skipped}.", names(&judged, "or"))
        }
    }
}

/// The check that the first line explains. A pass of stored runs has none.
fn deciding<'gate>(gate: &'gate Gate, comparison: &Comparison) -> Option<&'gate GateCheck> {
    match gate.outcome {
        GateOutcome::Passed => metrics(gate).next().filter(|_| comparison.pairs.is_some()),
        outcome => gate.checks.first().filter(|check| check.outcome == Some(outcome)),
    }
}

/// How the first main metric stands, to follow the number of pairs: `: purchases_per_second -3.1% (-21% to +19%)`.
pub fn progress(comparison: &Comparison) -> String {
    let Some(change) = comparison.main_metrics.iter().find_map(|name| comparison.change(name)) else {
        return String::new();
    };
    format!(": {} {} ({})", change.metric, difference(change), interval(change, comparison))
}

/// What the decision rests on.
fn of_pairs(pairs: usize, gate: &Gate) -> String {
    let ran = format!("The two sides ran in {}, in random order.", counted(pairs as u64, "pair"));
    if gate.outcome != GateOutcome::Passed || gate.checks.iter().all(|check| check.reason != GateReason::LikelyWithin) {
        return ran;
    }
    let [threshold, twice] = [1.0, 2.0].map(|factor| percentage(factor * gate.rule.threshold));
    format!("{ran} They rule out a regression of {twice}, but were too noisy to rule out {threshold}.")
}

fn metrics(gate: &Gate) -> impl Iterator<Item = &GateCheck> {
    gate.checks.iter().filter(|check| check.subject == GateSubject::Metric)
}

/// A threshold with the digits that the user gave it.
fn percentage(threshold: f64) -> String {
    format!("{}%", (threshold * 1e8).round() / 1e6)
}

fn threshold(check: &GateCheck, gate: &Gate, comparison: &Comparison) -> String {
    match comparison.change(&check.name).filter(|_| check.subject == GateSubject::Failures) {
        Some(change) => format!("{:.1} percentage points", 100.0 * gate.rule.failed_share_threshold(change.baseline)),
        None => percentage(gate.rule.threshold),
    }
}

fn subject(check: &GateCheck) -> &'static str {
    match check.subject {
        GateSubject::Candidate => "candidate",
        GateSubject::Baseline => "baseline",
        GateSubject::Metric | GateSubject::Failures => "metric",
    }
}

/// What a check found, without a full stop.
fn explain(check: &GateCheck, gate: &Gate, comparison: &Comparison) -> String {
    let name = &check.name;
    let threshold = threshold(check, gate, comparison);
    let run = format!("the {} run {name}", subject(check));
    let went = comparison.change(name).map_or_else(String::new, |change| {
        let [before, after] = figures(change);
        let is_unknown = change.baseline_is_lower_bound && change.candidate_is_lower_bound;
        let amount = match comparison.pairs {
            _ if is_unknown => String::new(),
            Some(_) if change.runs_needed.is_none() => format!(" ({}, interval {})", difference(change), interval(change, comparison)),
            _ => format!(" ({})", difference(change)),
        };
        format!("{name} went from {before} to {after}{amount}")
    });
    let are_pairs = comparison.pairs.is_some();
    let more = if gate.outcome == GateOutcome::Undecided && gate.wants_more_pairs() { "; allow more pairs with --budget" } else { "" };
    match check.reason {
        GateReason::Verdict(RunVerdict::Violation) => format!("{run} had a violation"),
        GateReason::Verdict(RunVerdict::ObjectiveMissed) => format!("{run} missed an objective"),
        GateReason::Verdict(verdict) => format!("{run} has the verdict \"{}\"", verdict_word(verdict)),
        GateReason::CutShort => format!("{run} was interrupted or stopped early"),
        GateReason::Slowed => format!("ticketcd slowed {run} down to protect the cluster; repeat it with a lighter load"),
        GateReason::DriverInterrupted => format!("a process of {run} was frozen or lost; repeat it"),
        GateReason::Disturbed => format!("{run} was disturbed by other programs; use an idle machine, or pass --force"),
        GateReason::MachineUnmeasured => {
            format!("it is not known whether other programs disturbed {run}; if the machine was idle, pass --force")
        }
        GateReason::Unsettled => format!("{run} reached no steady state; make it longer, or pass --force"),
        GateReason::RunsMissing if are_pairs => "an interruption or an error ended it before it had enough pairs".to_owned(),
        GateReason::RunsMissing => format!("the candidate {name} lacks some of its planned runs"),
        GateReason::OtherLeader => {
            "one side's clients talked to the leader far more than the other side's clients; repeat both with --target-leader".to_owned()
        }
        GateReason::Within if are_pairs => format!("{went}, so it is not more than {threshold} worse"),
        GateReason::Within => went,
        GateReason::LikelyWithin => format!("{went}, so it is probably not more than {threshold} worse"),
        GateReason::MoreWork => format!("{went}, but the candidate also got more done; to judge it anyway, name it with --metric"),
        GateReason::LikelyRegressed => format!("{went}, which is worse, and probably beyond the threshold of {threshold}"),
        GateReason::TooNoisy => format!("{went}, which is too uncertain for a threshold of {threshold}{more}"),
        GateReason::Unconfirmed if are_pairs => format!("{went}, but the pairs don't confirm a regression beyond {threshold}"),
        GateReason::RunsNeeded(pairs) if are_pairs => format!("{went}, but judging it needs {pairs} pairs{more}"),
        GateReason::Regressed => format!("{went}, beyond the threshold of {threshold}"),
        GateReason::Unconfirmed => format!("{went}, but it takes more or longer runs to confirm a regression beyond {threshold}"),
        GateReason::UnevenRuns => format!("{went} on average, but some candidate runs are far worse than that; repeat them"),
        GateReason::RunsNeeded(runs) => format!("{went}, but judging it needs {runs} runs on each side"),
        GateReason::LowerBound => format!("{went}, and a figure marked ≥ may be any amount higher"),
        GateReason::MostlyFailed => format!("{name} leaves out most operations of a run, because they failed"),
        GateReason::SlowRefusals => format!("{went} for the orders that were served, but \"sold out\" took far longer in a candidate run"),
        GateReason::Staged => format!("a staged sale has no {name}, because ticketcd holds purchases for its faults; use --fans"),
        GateReason::NotInCandidate => format!("a candidate run did not measure {name}"),
        GateReason::NotInBaseline => format!("a baseline run did not measure {name}"),
        GateReason::NotCompared => format!("these runs cannot be compared by {name}; --verbose lists the metrics that you can gate on"),
    }
}

/// The decision, the further reasons and `warnings`, and a table of the metrics that were named or did not plainly pass.
pub(super) fn blocks(gate: &Gate, comparison: &Comparison, warnings: Vec<String>, format: Format, screen: Screen) -> Vec<Block> {
    let is_plain = |check: &GateCheck| matches!(check.reason, GateReason::Within | GateReason::Verdict(RunVerdict::Pass));
    // A metric that looks too bad matters beside a pass. Beside a failure, it has usually just moved with the metric that failed.
    let is_open = |check: &GateCheck| check.outcome.is_none() && matches!(check.reason, GateReason::Unconfirmed | GateReason::MoreWork);
    let is_passed = gate.outcome == GateOutcome::Passed;
    let remarkable = gate.checks.iter().filter(|check| check.outcome.is_some() && !is_plain(check) || is_open(check) && is_passed);
    // One example of each reason is enough, and the first line may already have one.
    let examples = remarkable.clone().dedup_by(|one, other| (one.subject, one.reason) == (other.subject, other.reason));
    let is_deciding = |check: &GateCheck| deciding(gate, comparison).is_some_and(|first| std::ptr::eq(first, check));
    let further = examples.filter(|check| !is_deciding(check));
    let mut sentences = Vec::from_iter(comparison.pairs.map(|pairs| of_pairs(pairs, gate)));
    sentences.extend(further.map(|check| format!("Note: {}.", explain(check, gate, comparison))));
    let bounds = remarkable.filter(|check| check.reason == GateReason::LowerBound).filter_map(|check| comparison.change(&check.name));
    sentences.extend(bounds.map(explain_lower_bound).unique().map(str::to_owned).chain(warnings));

    let mut blocks = Vec::new();
    if format == Format::Terminal {
        // The first line is never wrapped, so that a script or a search of the log gets all of it.
        blocks.push(Block::Verbatim(format!("{}\n", screen.paint(TITLE, &gate.summary))));
        blocks.extend(sentences.into_iter().map(|text| Block::Line { lead: String::new(), text }));
    } else {
        blocks.push(Block::Answer { headline: gate.summary.clone(), tone: shown(Some(gate.outcome)).1, sentences });
    }
    let mut table = Table::new(&["metric", "#baseline", "#candidate", "#confidence interval", "!gate"]);
    let failures = gate.checks.iter().filter(|check| check.subject == GateSubject::Failures);
    let is_main = |check: &GateCheck| comparison.pairs.is_some() && comparison.main_metrics.contains(&check.name);
    let is_moot = |check: &GateCheck| comparison.pairs.is_some() && check.outcome.is_none() && !is_passed;
    let is_listed = |check: &GateCheck| !gate.rule.metrics.is_empty() || is_main(check) || !is_plain(check) && !is_moot(check);
    for check in metrics(gate).chain(failures).filter(|check| is_listed(check)) {
        let Outcome(outcome, tone) = shown(check.outcome);
        let change = comparison.change(&check.name);
        let [before, after] = change.map_or_else(|| ["-"; 2].map(str::to_owned), figures);
        let interval = change.map_or_else(|| "-".to_owned(), |change| interval(change, comparison));
        table.row(tone.class, String::new(), [check.name.clone(), before, after, interval, outcome.to_owned()]);
    }
    blocks.extend((!table.is_empty()).then_some([Block::Gap, Block::Table(table, 0)]).into_iter().flatten());
    blocks
}

fn shown(outcome: Option<GateOutcome>) -> Outcome {
    match outcome {
        Some(GateOutcome::Passed) => Outcome("passed", GOOD),
        Some(GateOutcome::Failed) => Outcome("failed", BAD),
        Some(GateOutcome::Undecided) => Outcome("undecided", DOUBTFUL),
        None => Outcome("not judged", DOUBTFUL),
    }
}

/// The gate as JUnit XML, with a test case for the decision and one for each check. None if the comparison has no gate.
pub fn junit(comparison: &Comparison) -> Option<String> {
    Some(junit::xml([junit_suite(comparison.gate.as_ref()?, comparison)]))
}

pub(crate) fn junit_suite(gate: &Gate, comparison: &Comparison) -> TestSuite {
    let case = |class, name: &str, outcome, sentence: &str| {
        let status = match outcome {
            Some(GateOutcome::Passed) => TestCaseStatus::success(),
            Some(GateOutcome::Failed) => junit::failure("failed", sentence),
            Some(GateOutcome::Undecided) => junit::error("undecided", sentence),
            None => junit::skipped(sentence),
        };
        junit::case(class, name, status)
    };
    let checks = gate.checks.iter().map(|check| case(subject(check), &check.name, check.outcome, &explain(check, gate, comparison)));
    let mut decision = case("gate", "decision", Some(gate.outcome), &gate.summary);
    // A test page may be all that somebody reads.
    decision.status.set_description(super::render(comparison, false, Screen::plain(usize::MAX)));
    let cases = [decision].into_iter().chain(checks);
    junit::suite("regression gate", cases)
}
