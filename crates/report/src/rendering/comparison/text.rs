//! A comparison in English: as a table, and as Markdown.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Unit;
use ticketcd_base::terminal::Screen;
use ticketcd_history::run_info::Profile;

use super::{ChangeOutcome, ComparedRun, Comparison, OUTAGE_REPETITIONS_MIN, REPETITIONS_MIN};
use crate::deciding::result::{DEVELOPMENT_BUILD, RunVerdict};
use crate::numbers::{count, counted, percent, with_unit};
use crate::rendering::summary::verdict_word;
use crate::table::{Outcome, Table, capitalized, plain};

/// The comparison as a text for people.
pub fn render(comparison: &Comparison, screen: Screen) -> String {
    let lines = lines(comparison).into_iter().map(|(label, text)| screen.wrapped(&format!("{:<11}", format!("{label}:")), &text));
    let changes = changes(comparison).on(screen, 0);
    let [headline, method] = [headline(comparison), method(comparison)].map(|text| screen.wrapped("", &text));
    format!("{}\n{changes}\n{headline}{method}", lines.collect::<String>())
}

/// The comparison in Markdown, for the step summary of a CI system.
pub fn markdown(comparison: &Comparison) -> String {
    let lines = lines(comparison).into_iter().map(|(label, text)| format!("- {}: {}\n", capitalized(label), plain(&text)));
    let [headline, method] = [headline(comparison), method(comparison)].map(|text| plain(&text));
    format!("## Comparison: {headline}\n\n{}\n{}{method}\n", lines.collect::<String>(), changes(comparison).markdown())
}

/// What is compared, what was varied, and what a reader must know before the figures: each with its label.
pub(super) fn lines(comparison: &Comparison) -> Vec<(&'static str, String)> {
    let mut lines = vec![("baseline", side(&comparison.baseline)), ("candidate", side(&comparison.candidate))];
    lines.extend(comparison.differences.iter().map(|difference| ("varied", difference.to_string())));
    let runs = comparison.baseline.iter().chain(&comparison.candidate);
    let development = runs.clone().filter(|run| run.tool_profile == Some(Profile::Dev)).count() as u64;
    let all = counted(runs.clone().count() as u64, "run");
    lines.extend((development > 0).then(|| ("warning", format!("in {} of {all}, {DEVELOPMENT_BUILD}", count(development)))));
    let wrong = runs.filter(|run| run.verdict != RunVerdict::Pass && run.verdict != RunVerdict::ObjectiveMissed);
    lines.extend(wrong.map(|run| ("warning", format!("{} ended with the verdict \"{}\"", run.directory, verdict_word(run.verdict)))));
    lines.extend(comparison.obstacles.iter().map(|obstacle| ("warning", obstacle.to_string())));
    lines
}

/// The figures of both sides, and what changed.
pub(super) fn changes(comparison: &Comparison) -> Table {
    let mut table = Table::new(&["metric", "#baseline", "#candidate", "#change", "#interval", "!outcome"]);
    for metric in &comparison.metrics {
        let Outcome(outcome, tone) = metric.outcome.shown();
        let [baseline, candidate] = [metric.baseline, metric.candidate].map(|value| with_unit(value, metric.unit));
        let interval = format!("{} to {}", change(metric.low), change(metric.high));
        let cells = [metric.metric.clone(), baseline, candidate, change(metric.change), interval, outcome.to_owned()];
        table.row(tone.class, String::new(), cells);
    }
    table
}

/// A change: `+3.4%`, `-12%`, `+1,730%`, `0%`.
fn change(share: f64) -> String {
    let percent = share * 100.0;
    let size = percent.abs();
    let sign = if percent < 0.0 { "-" } else { "+" };
    match size {
        _ if size < 0.05 => "0%".to_owned(),
        _ if size < 9.95 => format!("{sign}{size:.1}%"),
        _ => format!("{sign}{}%", count(size.round() as u64)),
    }
}

/// The outcome in a sentence: `2 metrics regressed, 1 improved, 8 inconclusive.`
pub(super) fn headline(comparison: &Comparison) -> String {
    let of = |outcome| comparison.metrics.iter().filter(|metric| metric.outcome == outcome).count() as u64;
    let (regressed, improved, inconclusive) = (of(ChangeOutcome::Regressed), of(ChangeOutcome::Improved), of(ChangeOutcome::Inconclusive));
    format!("{} regressed, {} improved, {} inconclusive", counted(regressed, "metric"), count(improved), count(inconclusive))
}

/// How the intervals were computed, and what they do not contain.
pub(super) fn method(comparison: &Comparison) -> String {
    let mut text = format!(
        "Intervals: bootstrap over runs and over blocks of seconds; all of them together hold the true changes with a confidence of {}.",
        percent(comparison.confidence)
    );
    if comparison.smallest_change > 0.0 {
        let smallest = percent(comparison.smallest_change);
        text += &format!(" With fewer than {REPETITIONS_MIN} runs on a side their spread is not known:");
        text += &format!(" only what certainly changed by more than {smallest} has an outcome.");
    }
    let has_outages = comparison.metrics.iter().any(|metric| metric.unit == Unit::Count);
    if has_outages && comparison.baseline.len().min(comparison.candidate.len()) < OUTAGE_REPETITIONS_MIN {
        text += &format!(" Outages and failed requests have an outcome from {OUTAGE_REPETITIONS_MIN} runs a side on.");
    }
    text
}

fn side(runs: &[ComparedRun]) -> String {
    let Some(first) = runs.first() else { return String::new() };
    let directories = runs.iter().map(|run| &run.directory).join(", ");
    let count = counted(runs.len() as u64, "run");
    format!("{}, {}, etcd {}, {count}: {directories}", first.scenario, first.strategy, first.etcd_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_have_a_sign_and_as_many_digits_as_they_need() {
        let shown = [0.0, 0.034, -0.12, 17.3, -0.0001].map(change);
        assert_eq!(shown, ["0%", "+3.4%", "-12%", "+1,730%", "0%"]);
    }
}
