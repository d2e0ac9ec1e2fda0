//! A comparison for people: what changed comes first, and what is inconclusive is folded away.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Clock, Metric, Unit};
use ticketcd_base::terminal::Screen;
use ticketcd_history::run_info::Profile;

use super::{ChangeOutcome, ComparedRun, Comparison, MetricChange, REPETITIONS_MIN, SPREAD_OF_RUNS};
use crate::deciding::result::{DEVELOPMENT_BUILD, RunVerdict};
use crate::measuring::figure::Figure;
use crate::numbers::{count, counted, counted_were, milliseconds, percent, tenths};
use crate::rendering::document::{self, Block, Format, spaced_table};
use crate::rendering::summary::verdict_word;
use crate::table::{BAD, DOUBTFUL, GOOD, Outcome, Table, capitalized};

/// The comparison for a terminal. Only a verbose one lists the inconclusive metrics and explains the method.
pub fn render(comparison: &Comparison, is_verbose: bool, screen: Screen) -> String {
    document::terminal(blocks(comparison, Format::Terminal, is_verbose), screen, 0)
}

/// The comparison in Markdown, for the step summary of a CI system.
pub fn markdown(comparison: &Comparison) -> String {
    document::markdown(blocks(comparison, Format::Markdown, false))
}

/// The settings that differ, the outcome, the changes, what was compared, and the notes.
/// `is_verbose` is for a terminal, which cannot fold anything away.
pub(super) fn blocks(comparison: &Comparison, format: Format, is_verbose: bool) -> Vec<Block> {
    let (word, lines, mut notes) = (headline(comparison), lines(comparison), notes(comparison, is_verbose || format != Format::Terminal));
    let has = |tone| comparison.metrics.iter().any(|metric| metric.outcome.shown().1 == tone);
    let tone = [BAD, GOOD].into_iter().find(|tone| has(*tone)).unwrap_or(DOUBTFUL);
    let sentences = || lines.iter().map(|(label, text)| format!("{}: {text}", capitalized(label))).collect::<Vec<_>>();
    let unindented = |text| Block::Line { lead: String::new(), text };
    let labelled = |label: &str, text| Block::Line { lead: format!("{:<11}", format!("{label}:")), text };
    let varied = comparison.differences.iter().map(ToString::to_string);
    let varied_sentences = varied.clone().map(|text| format!("Varied: {text}"));
    let mut blocks: Vec<Block> = match format {
        Format::Terminal => {
            let gap = (!comparison.differences.is_empty()).then_some(Block::Gap);
            varied.map(|text| labelled("varied", text)).chain(gap).chain([unindented(word)]).collect()
        }
        Format::Markdown => vec![Block::Verdict { subject: "Comparison".to_owned(), word, tone, sentences: varied_sentences.collect() }],
        Format::Html => {
            vec![Block::Verdict { subject: "Outcome".to_owned(), word, tone, sentences: varied_sentences.chain(sentences()).collect() }]
        }
    };
    let rest = || inconclusive(comparison).filter(|metric| !is_large_but_open(metric));
    let large = inconclusive(comparison).filter(|metric| is_large_but_open(metric));
    let changes = table(comparison, conclusive(comparison).chain(large).chain(rest().filter(|_| is_verbose)));
    let (is_open, hidden) = (changes.is_empty(), rest().count() as u64);
    let others = spaced_table(table(comparison, rest()));
    let folded = (hidden > 0).then_some(Block::Folded { summary: "Inconclusive metrics", is_open, blocks: others });
    blocks.push(Block::Heading("Changes"));
    blocks.extend(spaced_table(changes));
    match format {
        Format::Terminal => {
            notes.extend(is_verbose.then(|| method(comparison)));
            if !is_verbose && hidden > 0 {
                let noun =
                    if comparison.metrics.iter().any(is_large_but_open) { "other inconclusive metric" } else { "inconclusive metric" };
                notes.insert(0, format!("Add --verbose to list the {}.", counted(hidden, noun)));
            }
            blocks.push(Block::Gap);
            blocks.extend(lines.into_iter().map(|(label, text)| labelled(label, text)));
            blocks.extend((!notes.is_empty()).then_some(Block::Gap).into_iter().chain(notes.into_iter().map(unindented)));
        }
        Format::Markdown => {
            notes.push(method(comparison));
            blocks.extend([Some(Block::List(sentences())), folded, Some(Block::Aside(notes.join(" ")))].into_iter().flatten());
        }
        Format::Html => {
            blocks.extend(folded.into_iter().chain(notes.into_iter().map(Block::Paragraph)).chain([Block::Aside(method(comparison))]))
        }
    }
    blocks
}

/// What is compared, and what a reader must know before the figures: each with its label.
fn lines(comparison: &Comparison) -> Vec<(&'static str, String)> {
    let mut lines = vec![("baseline", side(&comparison.baseline)), ("candidate", side(&comparison.candidate))];
    let runs = comparison.baseline.iter().chain(&comparison.candidate);
    let development = runs.clone().filter(|run| run.tool_profile == Some(Profile::Dev)).count() as u64;
    let all = counted(runs.clone().count() as u64, "run");
    lines.extend((development > 0).then(|| ("warning", format!("in {} of {all}, {DEVELOPMENT_BUILD}", count(development)))));
    let wrong = runs.filter(|run| run.verdict != RunVerdict::Pass && run.verdict != RunVerdict::ObjectiveMissed);
    lines.extend(wrong.map(|run| ("warning", format!("{} ended with the verdict \"{}\"", run.directory, verdict_word(run.verdict)))));
    lines.extend(comparison.mismatches.iter().map(|mismatch| ("warning", mismatch.to_string())));
    lines
}

fn with_outcome(comparison: &Comparison, outcome: ChangeOutcome) -> impl Iterator<Item = &MetricChange> {
    comparison.metrics.iter().filter(move |metric| metric.outcome == outcome)
}

/// What changed, regressions first. The members' resources come last, because a faster run also fills more memory and disk.
fn conclusive(comparison: &Comparison) -> impl Iterator<Item = &MetricChange> {
    let changed = with_outcome(comparison, ChangeOutcome::Regressed).chain(with_outcome(comparison, ChangeOutcome::Improved));
    changed.sorted_by_key(|change| matches!(change.of(), Some(Metric::Members(_))))
}

fn inconclusive(comparison: &Comparison) -> impl Iterator<Item = &MetricChange> {
    with_outcome(comparison, ChangeOutcome::Inconclusive)
}

/// Whether a change is too large to be folded away, although it is inconclusive.
fn is_large_but_open(metric: &MetricChange) -> bool {
    // Nothing is known about the change between two lower bounds.
    let is_unknown = metric.baseline_is_lower_bound && metric.candidate_is_lower_bound;
    metric.outcome == ChangeOutcome::Inconclusive && metric.change.abs() > SPREAD_OF_RUNS && !is_unknown
}

fn table<'a>(comparison: &Comparison, metrics: impl Iterator<Item = &'a MetricChange>) -> Table {
    let runs = comparison.baseline.len().min(comparison.candidate.len());
    let mut table = Table::new(&["metric", "#baseline", "#candidate", "#change", "#interval", "!outcome"]);
    for metric in metrics {
        let Outcome(outcome, tone) = metric.outcome.shown();
        let figure = |value: f64, is_lower_bound| Figure::exact(value, metric.unit).at_least_if(is_lower_bound).in_cell();
        let baseline = figure(metric.baseline, metric.baseline_is_lower_bound);
        let candidate = figure(metric.candidate, metric.candidate_is_lower_bound);
        let difference = change_of(metric, metric.change, false);
        let difference = match (metric.baseline_is_lower_bound, metric.candidate_is_lower_bound) {
            (false, false) => difference,
            (false, true) => format!("≥{difference}"),
            (true, false) => format!("≤{difference}"),
            (true, true) => "unknown".to_owned(),
        };
        let cells = [metric.metric.clone(), baseline, candidate, difference, interval(metric, runs), outcome.to_owned()];
        table.row(tone.class, String::new(), cells);
    }
    table
}

/// The confidence interval of a change. One without width would claim a certainty that the runs do not give.
fn interval(metric: &MetricChange, runs: usize) -> String {
    if let Some(needed) = metric.runs_needed {
        return format!("needs {needed} runs");
    }
    if metric.baseline_is_lower_bound && metric.candidate_is_lower_bound {
        return "-".to_owned();
    }
    let ends = |is_precise| [metric.low, metric.high].map(|end| change_of(metric, end, is_precise));
    match [false, true].map(ends).into_iter().find(|[low, high]| low != high) {
        Some([low, _]) if metric.candidate_is_lower_bound => format!("{low} or more"),
        Some([_, high]) if metric.baseline_is_lower_bound => format!("{high} or less"),
        Some([low, high]) => format!("{low} to {high}"),
        None if runs < REPETITIONS_MIN && metric.outcome == ChangeOutcome::Inconclusive => format!("needs {REPETITIONS_MIN} runs"),
        None => "no spread".to_owned(),
    }
}

/// A change of this metric. An outage that the baseline did not have grows by a time, because no percentage of zero describes it.
fn change_of(metric: &MetricChange, change: f64, is_precise: bool) -> String {
    if metric.unit == Unit::Milliseconds && metric.baseline == 0.0 && change > 0.0 {
        return format!("+{}", milliseconds(change));
    }
    format_change(change, metric.unit, is_precise)
}

/// A change: `+3.4%`, `-12%`, `+1,730%`, `0%`. A share changes by percentage points: `+12 pp`.
fn format_change(share: f64, unit: Unit, is_precise: bool) -> String {
    let size = (share * 100.0).abs();
    let sign = if share < 0.0 { "-" } else { "+" };
    let unit = if unit == Unit::Share { " pp" } else { "%" };
    match size {
        _ if size < 0.05 => format!("0{unit}"),
        _ if size < 9.95 || is_precise => format!("{sign}{}{unit}", tenths(size)),
        _ => format!("{sign}{}{unit}", count(size.round() as u64)),
    }
}

/// The outcome in a sentence: `2 of 11 metrics regressed and 1 improved`.
pub(super) fn headline(comparison: &Comparison) -> String {
    let all = counted(comparison.metrics.len() as u64, "metric");
    let decided = match [ChangeOutcome::Regressed, ChangeOutcome::Improved].map(|outcome| with_outcome(comparison, outcome).count()) {
        [0, 0] => format!("No conclusive change in {all}"),
        [0, improved] => format!("{improved} of {all} improved and none regressed"),
        [regressed, 0] => format!("{regressed} of {all} regressed"),
        [regressed, improved] => format!("{regressed} of {all} regressed and {improved} improved"),
    };
    match comparison.metrics.iter().filter(|metric| is_large_but_open(metric)).count() as u64 {
        0 => decided,
        large => format!("{decided}; {} not confirmed", counted_were(large, "large change")),
    }
}

/// Why metrics are inconclusive, and what would decide them. Unless `shows_all`, the folded metrics need no explanation.
fn notes(comparison: &Comparison, shows_all: bool) -> Vec<String> {
    let is_shown = |metric: &&MetricChange| shows_all || metric.outcome != ChangeOutcome::Inconclusive || is_large_but_open(metric);
    let mut notes = Vec::new();
    if comparison.smallest_change > 0.0 {
        notes.push(format!(
            "With fewer than {REPETITIONS_MIN} runs on a side, a change is conclusive only if its whole interval is beyond {}.",
            percent(comparison.smallest_change)
        ));
    }
    for needed in comparison.metrics.iter().filter_map(|metric| metric.runs_needed).sorted().dedup() {
        let metrics = comparison.metrics.iter().filter(|metric| metric.runs_needed == Some(needed));
        // The metrics of single faults go without saying.
        let names = metrics.filter_map(MetricChange::of).map(|metric| metric.to_string()).unique().join(", ");
        notes.push(format!("You need {needed} runs on each side to compare {names}."));
    }
    let bounds =
        comparison.metrics.iter().filter(is_shown).filter(|metric| metric.baseline_is_lower_bound || metric.candidate_is_lower_bound);
    notes.extend(bounds.map(explain_lower_bound).unique().map(str::to_owned));
    let rejected = |side: &[ComparedRun]| side.iter().map(|run| run.rejected_operations).fold(0, u64::saturating_add);
    let (baseline, candidate) = (rejected(&comparison.baseline), rejected(&comparison.candidate));
    if baseline > 0 || candidate > 0 {
        let [baseline, candidate] = [baseline, candidate].map(count);
        notes.push(format!("The latencies leave out rejected operations: {baseline} in the baseline and {candidate} in the candidate."));
    }
    let caveats = comparison.baseline.iter().chain(&comparison.candidate).filter_map(|run| run.stall_caveat.as_deref());
    notes.extend(caveats.unique().map(|caveat| format!("{}.", capitalized(caveat))));
    notes
}

/// Why a figure is only a lower bound, and how to measure it exactly.
fn explain_lower_bound(metric: &MetricChange) -> &'static str {
    match metric.of() {
        Some(Metric::Outage(_) | Metric::LeaderOutage) => {
            "Some outages are only lower bounds (≥), because they had not ended when the load did. To compare them exactly, raise \
             load.duration."
        }
        Some(Metric::Capacity) => "A capacity is only a lower bound (≥), because the search did not reach the cluster's limit.",
        Some(Metric::Latency { clock: Clock::Response, .. }) => {
            "Some latencies are only lower bounds (≥), because operations timed out or were shed. To compare them exactly, raise \
             load.timeout or add clients (load.buyers)."
        }
        _ => "A figure marked ≥ is only a lower bound: its true value may be higher.",
    }
}

/// How the intervals were computed.
fn method(comparison: &Comparison) -> String {
    format!(
        "Each figure is computed from all runs of its side together, so it can differ from the median that a matrix shows. \
         The intervals come from a bootstrap over runs and over blocks of seconds. With {} confidence, all of them contain the true \
         change. Shares change by percentage points (pp).",
        percent(comparison.confidence)
    )
}

fn side(runs: &[ComparedRun]) -> String {
    let Some(first) = runs.first() else { return String::new() };
    let directories = runs.iter().map(|run| &run.directory).join(", ");
    let count = counted(runs.len() as u64, "run");
    let names = [&first.scenario, &first.strategy].into_iter().dedup().join(", ");
    format!("{names}, etcd {}, {count}: {directories}", first.etcd_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_have_a_sign_and_as_many_digits_as_they_need() {
        let shown = [0.0, 0.034, -0.12, 17.3, -0.0001].map(|share| format_change(share, Unit::PerSecond, false));
        assert_eq!(shown, ["0%", "+3.4%", "-12%", "+1,730%", "0%"]);
    }
}
