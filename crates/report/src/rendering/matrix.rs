//! Several runs of one plan, side by side: one table for people, one file for programs.

pub(crate) mod curves;
#[cfg(test)]
mod variant_tests;
pub(crate) mod variants;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::terminal::Screen;
use ticketcd_judge::explain::Explain;

use crate::deciding::result::{RunResult, RunVerdict, causes};
use crate::deciding::spread::{MetricSpread, figures, lower_bounds, spreads};
use crate::deciding::verification::Verification;
use crate::measuring::bottleneck::disturbance;
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Clock, Statistic};
use crate::numbers::{count, percent, whole};
use crate::rendering::files::{PAGE, escaped, is_plain_name};
use crate::rendering::summary::verdict_word;
use crate::table::Table;

/// The file of a matrix for programs.
pub const MATRIX: &str = "matrix.json";

/// Version of the shape of `matrix.json`. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// The content of `matrix.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixResult {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// Name of the scenario.
    pub scenario: String,
    /// The seed: the same in every row, or in every row of the first repetition.
    pub seed: u64,
    /// How many times everything was to be run, each time with another seed.
    #[serde(default = "once")]
    pub repetitions: u32,
    /// Whether the matrix was interrupted by Ctrl-C, so that rows are missing or cut short.
    pub interrupted: bool,
    /// The runs, in their order.
    pub rows: Vec<MatrixRow>,
    /// What the runs of each variant have in common.
    #[serde(default)]
    pub variants: Vec<VariantResult>,
    /// What was meant to be run and has not been, or not yet: strategy and build of etcd, in words.
    pub not_run: Vec<String>,
    /// What the runs show together, where they are the suite of `ticketcd verify`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

fn once() -> u32 {
    1
}

/// All runs of one variant: they differ only in their seeds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VariantResult {
    /// What it varies: `optimistic`, `3.5.16`, `election_timeout-5s`; `run` where nothing varies.
    pub variant: String,
    /// The value that this variant gives to each varied setting.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<VariedSetting>,
    /// The metrics of its runs that are neither invalid nor interrupted.
    pub metrics: Vec<MetricSpread>,
}

impl VariantResult {
    /// A variant that has no runs yet.
    pub fn planned(variant: String, settings: Vec<VariedSetting>) -> Self {
        Self { variant, settings, metrics: Vec::new() }
    }
}

/// A setting that a matrix varies, with one of its values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VariedSetting {
    /// A scenario key such as `cluster.election_timeout`, or an etcd flag such as `--snapshot-count`.
    pub key: String,
    /// The value, as it was given on the command line.
    pub value: String,
}

impl fmt::Display for VariedSetting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}={}", self.key, self.value)
    }
}

/// One run of a matrix.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixRow {
    /// The variant that it is a run of.
    #[serde(default)]
    pub variant: String,
    /// The varied settings, with the values of its variant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<VariedSetting>,
    /// The purchase strategy.
    pub strategy: String,
    /// Version of etcd.
    pub etcd_version: String,
    /// The seed: the same in every row of a repetition.
    pub seed: u64,
    /// How the run ended.
    pub verdict: RunVerdict,
    /// The exit code that goes with the verdict.
    pub exit_code: u8,
    /// Whether the load was stopped early because the run was short of a resource. Such a run has no `figures`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_early: bool,
    /// Operations of the counted load that were completed.
    #[serde(default)]
    pub operations: u64,
    /// The kinds of faults that were injected.
    #[serde(default)]
    pub faults: BTreeSet<String>,
    /// Orders sold.
    pub sold: u64,
    /// Of these, the orders that were sold after the load had ended, and so are in no rate.
    #[serde(default)]
    pub sold_late: u64,
    /// Orders sold per second.
    pub purchases_per_second: f64,
    /// Orders given up after conflicts.
    pub conflict: u64,
    /// Orders without a response.
    pub unknown: u64,
    /// Orders that failed, with or without a response. None in matrices of earlier builds.
    #[serde(default)]
    pub failed: Option<u64>,
    /// Buyers who placed an order.
    #[serde(default)]
    pub buyers_tried: u64,
    /// Buyers to whom at least one order was sold.
    #[serde(default)]
    pub buyers_served: u64,
    /// The largest part of all orders sold that went to one buyer; none when nothing was sold.
    #[serde(default)]
    pub largest_share: Option<f64>,
    /// Median response time of a purchase.
    pub p50_ms: Option<f64>,
    /// 95th percentile of it.
    #[serde(default)]
    pub p95_ms: Option<f64>,
    /// 99th percentile of it.
    pub p99_ms: Option<f64>,
    /// The percentiles of this row that were computed from too few operations.
    #[serde(default)]
    pub too_few_for: Vec<Statistic>,
    /// Sales of tickets that were not there.
    #[serde(default)]
    pub oversold: u64,
    /// Orders that were acknowledged and are not there, or are there twice.
    #[serde(default)]
    pub lost_or_duplicated: u64,
    /// The first violation, or why the run is no pass, in a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Every metric of the whole counted load, as in objectives: milliseconds, rates per second and shares from 0 to 1. None of a run
    /// that is invalid or was interrupted.
    #[serde(default)]
    pub figures: BTreeMap<String, f64>,
    /// The names of the figures that are only lower bounds, for example because operations timed out or an outage had not ended.
    #[serde(default)]
    pub lower_bounds: BTreeSet<String>,
    /// The statistics of this row's response time that are only lower bounds.
    #[serde(default)]
    pub at_least: Vec<Statistic>,
    /// The number of operations of each kind that the latencies were computed from.
    #[serde(default)]
    pub timed: BTreeMap<String, u64>,
    /// Operations that were rejected, and so are in none of the latencies.
    #[serde(default)]
    pub rejected_operations: u64,
    /// Why the latency under faults looks better than it is, if the run had faults and its load cannot measure a stall.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_caveat: Option<String>,
    /// The share of the CPU time that other programs took, if it was large enough to disturb the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disturbed_share: Option<f64>,
    /// The run's directory, relative to the matrix's.
    pub directory: String,
}

impl MatrixResult {
    /// A matrix of which nothing has been run yet.
    pub fn new(scenario: String, seed: u64, repetitions: u32, not_run: Vec<String>) -> Self {
        let (rows, variants) = (Vec::new(), Vec::new());
        Self {
            schema_version: SCHEMA_VERSION,
            scenario,
            seed,
            repetitions,
            interrupted: false,
            rows,
            variants,
            not_run,
            verification: None,
        }
    }

    /// Adds a run, and takes its `label` off the runs that were not made.
    pub fn finish(&mut self, label: &str, result: &RunResult, variant: String, directory: String) {
        if let Some(position) = self.not_run.iter().position(|planned| planned == label) {
            self.not_run.remove(position);
        }
        self.interrupted |= result.interrupted;
        self.add(MatrixRow { variant, ..MatrixRow::new(result, directory.clone()) });
        if let Some(verification) = &mut self.verification {
            verification.add(&directory, result);
        }
        self.decide();
    }

    /// Takes runs out of the plan for which the budget has no time.
    pub fn leave_out(&mut self, labels: &[String]) {
        self.not_run.retain(|label| !labels.contains(label));
        if let Some(verification) = &mut self.verification {
            verification.left_out.extend_from_slice(labels);
        }
        self.decide();
    }

    /// Records a Ctrl-C that came between two runs, and so interrupted none of them.
    pub fn interrupt(&mut self) {
        self.interrupted = true;
        self.decide();
    }

    fn decide(&mut self) {
        let exit_code = self.exit_code_of_runs();
        if let Some(verification) = &mut self.verification {
            let worst = worst(&self.rows);
            let deciding = self.rows.iter().find(|row| row.exit_code == worst).map(|row| row.verdict).unwrap_or_default();
            let is_cut_short = self.interrupted || self.rows.iter().any(|row| row.stopped_early);
            verification.decide(deciding, exit_code, self.not_run.is_empty() && !is_cut_short);
        }
    }

    pub fn exit_code(&self) -> u8 {
        self.verification.as_ref().map_or_else(|| self.exit_code_of_runs(), |verification| verification.exit_code)
    }

    fn exit_code_of_runs(&self) -> u8 {
        worst_code(self.rows.iter().map(|row| row.exit_code).chain(self.interrupted.then_some(130)).collect())
    }

    pub fn add(&mut self, row: MatrixRow) {
        let variant = row.variant.clone();
        let planned = self.variants.iter().find(|known| known.variant == variant);
        let settings = planned.map(|known| known.settings.clone()).unwrap_or_default();
        self.rows.push(MatrixRow { settings: settings.clone(), ..row });
        let figures = self.rows.iter().filter(|row| row.variant == variant).map(|row| &row.figures);
        let is_lower_bound = |metric: &str| self.rows.iter().any(|row| row.variant == variant && row.lower_bounds.contains(metric));
        let summary = VariantResult { metrics: spreads(figures, is_lower_bound), variant, settings };
        match self.variants.iter_mut().find(|known| known.variant == summary.variant) {
            Some(known) => *known = summary,
            None => self.variants.push(summary),
        }
    }
}

impl MatrixRow {
    pub fn new(result: &RunResult, directory: String) -> Self {
        let measured = result.measured_main(Clock::Response);
        let shows_something = result.verdict != RunVerdict::Invalid && !result.interrupted && !result.stopped_early;
        let lines = result.latency.iter().filter(|line| line.phase == "steady");
        Self {
            variant: String::new(),
            settings: Vec::new(),
            timed: lines.map(|line| (line.operation.name(), line.count)).into_grouping_map().max().into_iter().collect(),
            rejected_operations: result.rejected_operations(),
            stall_caveat: result.load.stall_caveat().filter(|_| !result.faults.is_empty()).map(str::to_owned),
            disturbed_share: disturbance(&result.resources, result.members.len()),
            figures: if shows_something { figures(result) } else { BTreeMap::new() },
            lower_bounds: if shows_something { lower_bounds(result) } else { BTreeSet::new() },
            at_least: measured.map(|line| line.at_least.clone()).unwrap_or_default(),
            strategy: result.strategy.clone(),
            etcd_version: result.etcd_version.clone(),
            seed: result.seed,
            verdict: result.verdict,
            exit_code: result.exit_code,
            stopped_early: result.stopped_early,
            operations: result.load.achieved,
            faults: result.coverage.faults.clone(),
            sold: result.load.sold,
            sold_late: result.load.sold_late().unwrap_or(0),
            purchases_per_second: result.load.purchases_per_second,
            conflict: result.load.conflict,
            unknown: result.load.unknown,
            failed: Some(result.load.order_counts().failed),
            buyers_tried: result.load.fairness.buyers_tried,
            buyers_served: result.load.fairness.buyers_served,
            largest_share: result.load.fairness.largest_share,
            p50_ms: measured.map(|line| line.p50_ms),
            p95_ms: measured.map(|line| line.p95_ms),
            p99_ms: measured.map(|line| line.p99_ms),
            too_few_for: measured.map(|line| line.too_few_for.clone()).unwrap_or_default(),
            oversold: anomalies(result, &["oversold", "negative_stock"]),
            lost_or_duplicated: anomalies(result, &["lost_order", "duplicate_order"]),
            reason: reason(result),
            directory,
        }
    }

    /// A percentile of the response time of purchases.
    fn latency(&self, statistic: Statistic, ms: Option<f64>) -> String {
        let figure = |ms| Figure { is_uncertain: self.too_few_for.contains(&statistic), ..Figure::milliseconds(ms) };
        ms.map_or_else(|| "-".to_owned(), |ms| figure(ms).at_least_if(self.at_least.contains(&statistic)).in_table())
    }

    /// The highest rate that the run held, if it searched for that.
    fn capacity(&self) -> Option<f64> {
        self.figures.get(&Metric::Capacity.to_string()).copied()
    }
}

/// How many anomalies of these kinds were found.
fn anomalies(result: &RunResult, kinds: &[&str]) -> u64 {
    let groups = result.checks.iter().flat_map(causes);
    groups.filter(|group| kinds.contains(&group.kind.as_str())).map(|group| group.count).sum()
}

/// The sentence that says most about a run that did not pass: what happened first, or why nothing can be said.
fn reason(result: &RunResult) -> Option<String> {
    let rejected = result.load.rejected_by.first().filter(|_| result.load.sold == 0);
    let rejected = rejected.map(|rejected| format!("no order was sold; {} {}", count(rejected.orders), rejected.cause.in_words()));
    let violation = result.first_violation(None).and_then(|group| group.first.explanation.first()).cloned();
    violation.or(rejected).or(result.reasons.first().cloned())
}

/// A column of the table of runs: its heading, and a run's cell.
type Column = (&'static str, fn(&MatrixRow) -> String);

const COLUMNS: [Column; 15] = [
    ("run", |row| row.directory.clone()),
    ("#seed", |row| row.seed.to_string()),
    ("strategy", |row| row.strategy.clone()),
    ("etcd", |row| row.etcd_version.clone()),
    ("#capacity/s", |row| row.capacity().map_or_else(|| "-".to_owned(), whole)),
    ("!verdict", |row| verdict_word(row.verdict).to_owned()),
    ("#sold", |row| count(row.sold)),
    ("#sold/s", |row| whole(row.purchases_per_second)),
    ("#gave up", |row| count(row.conflict)),
    ("#failed", |row| count(row.failed.unwrap_or(row.unknown))),
    ("#served", |row| format!("{}/{}", count(row.buyers_served), count(row.buyers_tried))),
    ("#top share", |row| row.largest_share.map_or_else(|| "-".to_owned(), |share| format!("{:.1}%", share * 100.0))),
    ("#p50 ms", |row| row.latency(Statistic::P50, row.p50_ms)),
    ("#p95 ms", |row| row.latency(Statistic::P95, row.p95_ms)),
    ("#p99 ms", |row| row.latency(Statistic::P99, row.p99_ms)),
];

/// The runs, one in each row, which leads to the run's page. A page has room for more columns than a terminal.
pub(crate) fn runs(matrix: &MatrixResult, is_page: bool) -> Table {
    let is_repeated = matrix.repetitions > 1;
    let is_by_variant = variants::is_shown(matrix);
    let is_shown = |(heading, _): &Column| match *heading {
        // The table of variants has the figures.
        heading if is_by_variant => ["run", "#seed", "etcd", "!verdict"].contains(&heading),
        "run" | "#seed" => is_repeated,
        "strategy" | "etcd" => is_page || !is_repeated,
        // Only loads that searched for it have one.
        "#capacity/s" => matrix.rows.iter().any(|row| row.capacity().is_some()),
        "#p95 ms" => is_page,
        _ => true,
    };
    let columns: Vec<Column> = COLUMNS.into_iter().filter(is_shown).collect();
    let mut table = Table::new(&columns.iter().map(|(heading, _)| *heading).collect::<Vec<_>>()).named("many");
    for row in &matrix.rows {
        table.row(row.verdict.tone().class, link(row), columns.iter().map(|(_, cell)| cell(row)));
    }
    table
}

/// The page of a run. A matrix of someone else may name any directory.
pub(crate) fn link(row: &MatrixRow) -> String {
    if is_plain_name(&row.directory) { format!("{}/{PAGE}", escaped(&row.directory)) } else { String::new() }
}

/// The table, how much the runs of each variant differ, and what is missing.
pub fn render(matrix: &MatrixResult, screen: Screen) -> String {
    let is_by_variant = variants::is_shown(matrix);
    let mut text = if is_by_variant { variants::render(matrix, screen) } else { runs(matrix, false).on(screen, 0) };
    if !is_by_variant {
        text.extend(notes_on_runs(matrix).iter().map(|note| screen.wrapped("", note)));
    }
    if matrix.repetitions > 1 && !is_by_variant {
        text.push_str(&format!("\n{}{}", medians(matrix).on(screen, 0), screen.wrapped("", INTERVAL_LEGEND)));
    }
    if !matrix.not_run.is_empty() {
        text.push_str(&screen.wrapped("not run: ", &matrix.not_run.join(", ")));
    }
    text
}

/// What a reader must know before relying on the table of runs.
pub(crate) fn notes_on_runs(matrix: &MatrixResult) -> Vec<String> {
    let late = matrix.rows.iter().filter(|row| row.sold_late > 0).map(|row| format!("{} in {}", count(row.sold_late), row.directory));
    let late = late.reduce(|first, next| format!("{first}, {next}"));
    let late = late.map(|late| format!("The column sold/s leaves out the orders that were sold after the load had ended: {late}."));
    late.into_iter().chain(variants::disturbed(matrix)).collect()
}

/// The metrics that a terminal has room for: those of `matrix.json` without the rarer percentiles, and without shares of nothing.
fn is_shown(spread: &MetricSpread) -> bool {
    const COMMON: [Statistic; 3] = [Statistic::P50, Statistic::P95, Statistic::P99];
    match spread.unit {
        Unit::Milliseconds => match spread.metric.parse() {
            Ok(Metric::Latency { clock, statistic, .. } | Metric::SlowestMember { clock, statistic, .. }) => {
                clock == Clock::Response && COMMON.contains(&statistic)
            }
            _ => false,
        },
        Unit::PerSecond => true,
        Unit::Share => spread.high > 0.0,
        Unit::Count => spread.metric.parse() == Ok(Metric::AttemptsPerSuccess) && spread.high > 1.0,
        Unit::Bytes | Unit::Processors => false,
    }
}

/// What an interval of [`medians`] means.
pub(crate) const INTERVAL_LEGEND: &str =
    "Interval: the range in which the true median lies, with the confidence shown. Six runs or more give 95%.";

/// The medians with their intervals, metric by metric, the variants below each other.
pub(crate) fn medians(matrix: &MatrixResult) -> Table {
    let shown: Vec<String> = if variants::is_shown(matrix) {
        variants::figures(matrix).iter().map(|figure| figure.metric.to_string()).collect()
    } else {
        let spreads = matrix.variants.iter().flat_map(|variant| &variant.metrics);
        spreads.filter(|spread| is_shown(spread)).map(|spread| spread.metric.clone()).unique().collect()
    };
    let cells = |metric: &str, variant: &VariantResult| {
        let spread = variant.metrics.iter().find(|spread| spread.metric == metric)?;
        let [median, low, high] = [spread.median, spread.low, spread.high].map(|value| spread.figure(value).in_cell());
        let interval = if low == high { "no spread".to_owned() } else { format!("{low} to {high}") };
        // The bottleneck line counts conflicts too, but as a share of transactions.
        let meaning = if metric.parse() == Ok(Metric::ConflictShare) { " (orders that gave up)" } else { "" };
        Some([format!("{metric}{meaning}"), variant.variant.clone(), count(spread.runs), median, interval, percent(spread.confidence)])
    };
    let rows = shown.iter().flat_map(|metric| matrix.variants.iter().filter_map(move |variant| cells(metric, variant)));
    Table::new(&["metric", "variant", "#runs", "#median", "#interval", "#confidence"]).with(rows)
}

pub fn matrix_schema() -> serde_json::Value {
    schemars::schema_for!(MatrixResult).to_value()
}

/// The exit code of the matrix: its worst run's, by the precedence of exit codes.
pub fn worst(rows: &[MatrixRow]) -> u8 {
    worst_code(rows.iter().map(|row| row.exit_code).collect())
}

fn worst_code(codes: BTreeSet<u8>) -> u8 {
    const PRECEDENCE: [u8; 8] = [1, 70, 130, 6, 4, 2, 3, 0];
    PRECEDENCE.into_iter().find(|code| codes.contains(code)).unwrap_or(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(exit_code: u8) -> MatrixRow {
        MatrixRow {
            variant: "optimistic".to_owned(),
            strategy: "optimistic".to_owned(),
            etcd_version: "3.5.30".to_owned(),
            exit_code,
            figures: BTreeMap::new(),
            failed: None,
            buyers_tried: 100_000,
            buyers_served: 99_999,
            largest_share: Some(0.123),
            p99_ms: Some(2.0),
            ..MatrixRow::new(&RunResult { verdict: RunVerdict::Pass, ..RunResult::default() }, String::new())
        }
    }

    #[test]
    fn the_worst_run_decides() {
        assert_eq!(worst(&[row(0), row(2), row(4)]), 4);
        assert_eq!(worst(&[row(130), row(1)]), 1);
        assert_eq!(worst(&[row(0)]), 0);
        assert_eq!(worst(&[]), 2, "no run proves nothing");
    }

    fn matrix(rows: Vec<MatrixRow>, not_run: &[&str]) -> MatrixResult {
        let not_run: Vec<String> = not_run.iter().map(|name| (*name).to_owned()).collect();
        let mut matrix = MatrixResult::new("mine".to_owned(), 1, 1, not_run);
        rows.into_iter().for_each(|row| matrix.add(row));
        matrix
    }

    #[test]
    fn repetitions_have_a_median_and_an_interval_for_each_variant() {
        let mut matrix = MatrixResult::new("mine".to_owned(), 1, 3, Vec::new());
        for (number, rate) in [(1, 100.0), (2, 140.0), (3, 120.0)] {
            for (variant, factor) in [("optimistic", 1.0), ("lock", 0.5)] {
                let figures = [("purchases_per_second", rate * factor), ("shed_share", 0.0), ("purchase.response.p90", 3.0)];
                let figures = figures.map(|(metric, value)| (metric.to_owned(), value)).into();
                matrix.add(MatrixRow { variant: variant.to_owned(), directory: format!("{variant}-{number}"), figures, ..row(0) });
            }
        }
        // A run that shows nothing has no figures, and moves no median.
        matrix.add(MatrixRow { variant: "lock".to_owned(), ..row(4) });
        let text = render(&matrix, Screen::none());
        let line = |name: &str| text.lines().find(|line| line.starts_with("purchases_per_second") && line.contains(name)).unwrap();
        assert!(line("optimistic").contains("120/s") && line("optimistic").contains("100/s to 140/s"), "{text}");
        assert!(line("lock").contains("60/s") && line("lock").contains("50/s to 70/s") && line("lock").contains("75%"), "{text}");
        assert!(text.contains("lock-3") && !text.contains("shed_share") && !text.contains("p90"), "{text}");
    }

    #[test]
    fn the_table_fits_the_terminal_and_its_columns_stand_below_their_names() {
        let large = MatrixRow {
            strategy: "fenced-lock".to_owned(),
            verdict: RunVerdict::ObjectiveMissed,
            sold: 1_234_567,
            purchases_per_second: 12_345.0,
            conflict: 123_456,
            unknown: 12_345,
            p50_ms: Some(1234.5),
            p99_ms: Some(12_345.6),
            ..row(3)
        };
        let matrix = matrix(vec![row(0), large], &[]);
        for columns in [100, 120] {
            let text = render(&matrix, Screen::plain(columns));
            assert!(text.lines().all(|line| line.chars().count() <= columns), "{columns}: {text}");
        }
        let text = render(&matrix, Screen::none());
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 3);
        assert!(lines[2].contains("objective") && lines[2].contains("99,999/100,000") && lines[2].contains("12.3%"), "{text}");
        let end = lines[0].find("sold").unwrap() + "sold".len();
        assert_eq!(&lines[2][end - "1,234,567".len()..end], "1,234,567", "{text}");
    }

    #[test]
    fn rows_that_were_not_run_are_named() {
        let text = render(&matrix(vec![row(130)], &["naive on 3.5.30", "optimistic on 3.5.1"]), Screen::none());
        assert!(text.ends_with("\nnot run: naive on 3.5.30, optimistic on 3.5.1\n"), "{text}");
    }
}
