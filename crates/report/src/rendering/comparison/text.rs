//! A comparison for people: the choice between its two sides, and then how sure each change is.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::terminal::Screen;
use ticketcd_history::run_info::Profile;

use super::change_text::{difference, explain_lower_bound, figures, interval};
use super::{ChangeOutcome, ComparedRun, Comparison, MetricChange, Mismatch, clue_text, gate_text, variants};
use crate::deciding::estimate::{REPETITIONS_MIN, Role, SPREAD_OF_RUNS, SPREAD_OF_STALLS};
use crate::deciding::matrix::criteria::speed;
use crate::deciding::matrix::variants::Variant;
use crate::deciding::result::DEVELOPMENT_BUILD;
use crate::numbers::{counted, percent, precise_percent};
use crate::rendering::document::{self, Block, Format};
use crate::rendering::matrix::answer::{Lead, disturbance};
use crate::rendering::matrix::choice::Choice;
use crate::rendering::matrix::columns::title;
use crate::table::{BAD, DOUBTFUL, GOOD, Outcome, Table};

/// Sides that differ in more settings than this are called the baseline and the candidate.
const NAMING_SETTINGS_MAX: usize = 2;

/// The comparison for a terminal. Only a verbose one lists every metric and explains the method.
pub fn render(comparison: &Comparison, is_verbose: bool, screen: Screen) -> String {
    document::terminal(blocks(comparison, Format::Terminal, screen, is_verbose), screen, 0)
}

/// The comparison in Markdown, for the step summary of a CI system.
pub fn markdown(comparison: &Comparison) -> String {
    document::markdown(blocks(comparison, Format::Markdown, Screen::none(), true))
}

/// The baseline and the candidate, named by what they differ in.
pub(super) fn sides(comparison: &Comparison) -> [Variant<'_>; 2] {
    variants(&comparison.differences, &comparison.baseline, &comparison.candidate)
        .map(|side| if side.settings.len() > NAMING_SETTINGS_MAX { Variant { settings: Vec::new(), ..side } } else { side })
}

/// The largest confirmed difference. The rate goes first, because latencies then mostly follow from it.
fn lead(comparison: &Comparison, sides: &[Variant]) -> Lead {
    let rate = speed(sides);
    let changed = conclusive(comparison).filter(|change| change.is_of_load());
    let of_whole_load = changed.filter_map(|change| Some((change.metric.parse::<Metric>().ok()?, change.size())));
    let largest = of_whole_load.max_by(|one, other| (one.0 == rate).cmp(&(other.0 == rate)).then(one.1.total_cmp(&other.1)));
    largest.map_or(Lead::Usual, |(metric, _)| Lead::Changed(metric))
}

pub(super) fn blocks(comparison: &Comparison, format: Format, screen: Screen, shows_all: bool) -> Vec<Block> {
    let sides = sides(comparison);
    let mut choice = Choice::new(&sides, lead(comparison, &sides));
    let claimed = choice.claimed;
    let unconfirmed = inconclusive(comparison).find(|change| claimed.is_some() && change.of() == claimed);
    if let Some(headline) = choice.sentences.first_mut().filter(|_| unconfirmed.is_some()) {
        headline.push_str(" This difference is not confirmed.");
    }
    // The tables of changes take the place of the further figures.
    choice.more.clear();
    choice.tone = with_outcome(comparison, ChangeOutcome::Regressed).next().map_or(choice.tone, |_| BAD);
    let warning = |mismatch| format!("Warning: {mismatch}.");
    let mut blocks = Vec::new();
    if let Some(gate) = &comparison.gate {
        // The gate's decision replaces the answer, which ranks the sides by a metric of its own choice.
        choice.sentences.clear();
        let warnings = comparison.mismatches.iter().filter(|mismatch| mismatch.is_in_setup()).map(warning);
        let machine = if comparison.pairs.is_some() { shared_noise(&sides) } else { disturbance(&sides) };
        blocks = gate_text::blocks(gate, comparison, warnings.chain(machine).collect(), format, screen);
        blocks.extend(clue_text::blocks(comparison));
        // The gate's table has all that the pairs have decided.
        if comparison.pairs.is_some() && !shows_all {
            blocks.push(Block::Notes(setup_notes(comparison, shows_all)));
            return blocks;
        }
        let text = "For reference, here are the runs' own verdicts and all changes, whether or not they count for the gate.".to_owned();
        blocks.extend([Block::Heading("All runs together"), Block::Gap, Block::Line { lead: String::new(), text }]);
        blocks.extend(choice.blocks(format, screen));
        blocks.push(Block::Notes(choice.notes()));
    } else {
        // The answer has one sentence for all disturbed runs, and one for all slowed runs.
        let is_in_answer = |mismatch: &Mismatch| matches!(mismatch, Mismatch::Disturbed { .. } | Mismatch::Slowed { .. });
        choice.sentences.extend(comparison.mismatches.iter().filter(|mismatch| !is_in_answer(mismatch)).map(warning));
        blocks.extend(choice.blocks(format, screen));
        blocks.push(Block::Notes(choice.notes()));
        blocks.extend(clue_text::blocks(comparison));
    }
    let mut text = format!("From {} to {}, {}.", sides[0].label(), sides[1].label(), tally(comparison));
    let runs = comparison.baseline.iter().chain(&comparison.candidate);
    let unsound = runs.filter(|run| run.row.as_ref().is_some_and(|row| row.figures.is_empty())).map(|run| &run.directory).join(", ");
    text.extend(
        (!unsound.is_empty()).then(|| format!(" Don't rely on these changes, because they include invalid or unfinished runs: {unsound}.")),
    );
    blocks.extend([Block::Heading("Changes"), Block::Gap, Block::Line { lead: String::new(), text }]);
    let changes = changes(comparison, unconfirmed);
    blocks.extend((!changes.is_empty()).then_some([Block::Gap, Block::Table(changes, 0)]).into_iter().flatten());
    let mut all = vec![Block::Gap, Block::Table(all_metrics(comparison), 0)];
    all.extend(clue_text::unmoved(comparison));
    all.push(Block::Notes(method(comparison)));
    blocks.extend(shows_all.then_some(Block::Folded { summary: "All metrics", is_open: false, blocks: all }));
    blocks.push(Block::Notes([caveats(comparison), setup_notes(comparison, shows_all)].concat()));
    blocks
}

fn shared_noise(sides: &[Variant]) -> Option<String> {
    let most = sides.iter().flat_map(|side| &side.runs).filter_map(|row| row.disturbed_share).reduce(f64::max)?;
    Some(format!("Other programs took up to {} of the CPU time. That widens the intervals, but favours neither side.", percent(most)))
}

impl ChangeOutcome {
    fn shown(self) -> Outcome {
        match self {
            Self::Improved => Outcome("improved", GOOD),
            Self::Regressed => Outcome("regressed", BAD),
            Self::Inconclusive => Outcome("inconclusive", DOUBTFUL),
        }
    }
}

fn with_outcome(comparison: &Comparison, outcome: ChangeOutcome) -> impl Iterator<Item = &MetricChange> {
    comparison.metrics.iter().filter(move |metric| metric.outcome == outcome)
}

/// What changed, regressions first. The members' resources come last, because a faster run also fills more memory and disk.
fn conclusive(comparison: &Comparison) -> impl Iterator<Item = &MetricChange> {
    let changed = with_outcome(comparison, ChangeOutcome::Regressed).chain(with_outcome(comparison, ChangeOutcome::Improved));
    changed.sorted_by_key(|change| !change.is_of_load())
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

/// The changes that deserve attention. They are given as intervals, so that no second figure competes with the medians above.
fn changes(comparison: &Comparison, in_headline: Option<&MetricChange>) -> Table {
    let is_listed = |change: &&MetricChange| is_large_but_open(change) || in_headline.is_some_and(|named| named.metric == change.metric);
    let is_sale = comparison.metrics.iter().any(|change| change.of() == Some(Metric::PurchasesPerSecond));
    let mut table = Table::new(&["metric", "#change", "!outcome"]).named("events");
    for metric in conclusive(comparison).chain(inconclusive(comparison).filter(is_listed)) {
        let (Outcome(outcome, tone), interval) = (metric.outcome.shown(), interval(metric, comparison));
        let name = match metric.of() {
            // The summary of a sale uses the word "throughput" for the orders sold.
            Some(of @ Metric::OperationsPerSecond) if is_sale => metric.metric.replace(&of.to_string(), "all operations"),
            Some(of) => metric.metric.replace(&of.to_string(), &title(of)),
            None => metric.metric.clone(),
        };
        let has_ends = interval.starts_with(['+', '-', '0']);
        let change = if has_ends { interval } else { format!("{} ({interval})", difference(metric)) };
        table.row(tone.class, String::new(), [name, change, outcome.to_owned()]);
    }
    table
}

/// Every metric, with the names and the figures of the JSON output.
fn all_metrics(comparison: &Comparison) -> Table {
    let mut table = Table::new(&["metric", "#baseline", "#candidate", "#change", "#interval", "!outcome"]);
    for metric in conclusive(comparison).chain(inconclusive(comparison)) {
        let Outcome(outcome, tone) = metric.outcome.shown();
        let [baseline, candidate] = figures(metric);
        let cells = [metric.metric.clone(), baseline, candidate, difference(metric), interval(metric, comparison), outcome.to_owned()];
        table.row(tone.class, String::new(), cells);
    }
    table
}

/// `2 of 11 metrics regressed and 1 improved`.
fn tally(comparison: &Comparison) -> String {
    let all = counted(comparison.metrics.len() as u64, "metric");
    let decided = match [ChangeOutcome::Regressed, ChangeOutcome::Improved].map(|outcome| with_outcome(comparison, outcome).count()) {
        [0, 0] => format!("there is no conclusive change in {all}"),
        [0, improved] => format!("{improved} of {all} improved and none regressed"),
        [regressed, 0] => format!("{regressed} of {all} regressed"),
        [regressed, improved] => format!("{regressed} of {all} regressed and {improved} improved"),
    };
    match comparison.metrics.iter().filter(|metric| is_large_but_open(metric)).count() as u64 {
        0 => decided,
        large => format!("{decided}; {} may be due to chance", counted(large, "large difference")),
    }
}

/// What to bear in mind about the changes.
fn caveats(comparison: &Comparison) -> Vec<String> {
    let mut notes = Vec::new();
    if conclusive(comparison).any(|change| change.more_is_better) && conclusive(comparison).any(|change| !change.is_of_load()) {
        notes.push("A change in memory, database size or CPU may only mean that one side got more done.".to_owned());
    }
    let is_pooled = comparison.baseline.len().max(comparison.candidate.len()) > 1;
    if is_pooled && comparison.metrics.iter().any(|change| is_large_but_open(change) && change.runs_needed.is_some()) {
        notes
            .push("The changes are between the geometric means of the runs, so they can differ from those between the medians.".to_owned());
    }
    notes.extend((comparison.smallest_change > 0.0).then(|| {
        let smallest = percent(comparison.smallest_change);
        let is_overruled = comparison.gate.as_ref().is_some_and(|gate| gate.rule.threshold < comparison.smallest_change);
        let despite = if is_overruled { ", even though the gate's threshold is lower" } else { "" };
        let of_tail = percent(SPREAD_OF_STALLS);
        format!(
            "With fewer than {REPETITIONS_MIN} runs on a side, there is no confidence interval. A change is conclusive only if the runs are \
             more than {smallest} apart, or {of_tail} for a p95 or p99{despite}, and if they made enough operations."
        )
    }));
    notes
}

/// What was compared.
fn setup_notes(comparison: &Comparison, shows_all: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let runs = comparison.baseline.iter().chain(&comparison.candidate);
    let development = runs.clone().filter(|run| run.tool_profile == Some(Profile::Dev)).count();
    notes.extend((development > 0).then(|| format!("Warning: in {development} of {} runs, {DEVELOPMENT_BUILD}", runs.count())));
    notes.extend(comparison.differences.iter().map(|difference| format!("varied: {difference}")));
    notes.extend(
        [("baseline", &comparison.baseline), ("candidate", &comparison.candidate)].map(|(name, runs)| format!("{name}: {}", side(runs))),
    );
    notes.extend((!shows_all).then(|| "Add --verbose to list every metric with its figures.".to_owned()));
    notes
}

/// How the table of all metrics was computed.
fn method(comparison: &Comparison) -> Vec<String> {
    let [main, other] = [Role::Main, Role::Other].map(|role| precise_percent(1.0 - role.error()));
    let test = if comparison.pairs.is_some() { "an anytime-valid t-test of the pairs" } else { "Student's t over whole runs" };
    let method = format!(
        "This table gives the geometric means of the runs, which can differ from their medians. The intervals come from {test}. They have {main} \
         confidence for the metrics that say which side is faster, and {other} for each of the others. Shares change by percentage \
         points (pp)."
    );
    let bounds = comparison.metrics.iter().filter(|metric| metric.baseline_is_lower_bound || metric.candidate_is_lower_bound);
    [method].into_iter().chain(bounds.map(explain_lower_bound).unique().map(str::to_owned)).collect()
}

fn side(runs: &[ComparedRun]) -> String {
    let Some(first) = runs.first() else { return String::new() };
    let directories = match runs {
        [_, _, _, .., last] => format!("{} to {}", first.directory, last.directory),
        few => few.iter().map(|run| &run.directory).join(", "),
    };
    let count = counted(runs.len() as u64, "run");
    let names = [&first.scenario, &first.strategy].into_iter().dedup().join(", ");
    format!("{names}, etcd {}, {count}: {directories}", first.etcd_version)
}
