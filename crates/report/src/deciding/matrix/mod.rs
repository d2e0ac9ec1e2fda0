//! Several runs of one plan: the content of `matrix.json`, its exit code, and which variant did best.

pub(crate) mod criteria;
pub(crate) mod effects;
pub(crate) mod ranking;
pub(crate) mod variants;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Metric;
use ticketcd_history::names::{FaultKind, StrategyName};
use ticketcd_history::run_info::{CrowdInfo, Profile};
use ticketcd_judge::explain::Explain;

pub use crate::deciding::gate_rule::GatePlan;
use crate::deciding::objectives::ObjectiveResult;
use crate::deciding::result::{RunResult, RunVerdict, causes};
use crate::deciding::spread::{MetricSpread, spreads};
use crate::deciding::verification::Verification;
use crate::measuring::bottleneck::{LimitKind, disturbance, is_disturbance_unknown};
use crate::measuring::coverage_points::CoveragePoint;
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Clock, Statistic};
use crate::measuring::settling::SteadyState;
use crate::measuring::statistics::LoadModel;
use crate::measuring::windows::FaultResult;
use crate::numbers::count;

/// The file of a matrix for programs.
pub const MATRIX: &str = "matrix.json";

/// Version of the shape of `matrix.json`. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// The exit code after a Ctrl-C.
pub(crate) const INTERRUPTED: u8 = 130;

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
    pub repetitions: u32,
    /// The metric that the user chose to rank the variants by, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Whether the matrix was interrupted by Ctrl-C, so that rows are missing or cut short.
    pub interrupted: bool,
    /// The runs, in their order.
    pub rows: Vec<MatrixRow>,
    /// What the runs of each variant have in common.
    pub variants: Vec<VariantResult>,
    /// What was meant to be run and has not been, or not yet: strategy and build of etcd, in words.
    pub not_run: Vec<String>,
    /// What the runs show together, where they are the suite of `ticketcd verify`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
    /// What was demanded, if the runs are the pairs of `run --gate`. The first variant is the baseline, and `comparison.json` has the
    /// decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<GatePlan>,
}

/// All runs of one variant: they differ only in their seeds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VariantResult {
    /// What it varies: `optimistic`, `3.5.16`, `election_timeout-5s`; `run` where nothing varies.
    pub variant: String,
    /// The value that this variant gives to each varied setting.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<VariedSetting>,
    /// Whether its strategy is unsafe by design, so that a pass only means that the runs did not provoke its flaw.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unsafe: bool,
    /// The settings in which its strategy differs from the defaults, such as `attempts=3`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strategy_settings: Vec<String>,
    /// The metrics of its runs that are neither invalid nor interrupted.
    pub metrics: Vec<MetricSpread>,
}

impl VariantResult {
    /// A variant that has no runs yet.
    pub fn planned(variant: String, settings: Vec<VariedSetting>) -> Self {
        Self { variant, settings, is_unsafe: false, strategy_settings: Vec::new(), metrics: Vec::new() }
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
    pub variant: String,
    /// The number of its pair, from 1, if `run --gate` made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pair: Option<u32>,
    /// The varied settings, with the values of its variant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<VariedSetting>,
    /// The purchase strategy.
    pub strategy: StrategyName,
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
    /// Whether ticketcd held operations back to protect an existing cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_slowed: bool,
    /// Whether a process of ticketcd was frozen or lost for long enough to change the load.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_frozen: bool,
    /// Whether it was a staged sale, which has no latencies, and no rates among its `figures`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
    /// The crowd, if the load was a crowd of fans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crowd: Option<CrowdInfo>,
    /// The tickets that were on sale. None without a sale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stock: Option<u64>,
    /// The faults that the crowd met, in their order. Empty without a crowd.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crowd_faults: Vec<CrowdFault>,
    /// How the ticketcd that sent the load was built, if that was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool_profile: Option<Profile>,
    /// The bound of the metrics that end in `waited_over_bound`, in milliseconds. None without a sale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_bound_ms: Option<f64>,
    /// The run's objectives, and what was measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objectives: Vec<ObjectiveResult>,
    /// Operations of the counted load that were completed.
    pub operations: u64,
    /// The kinds of faults that took effect during the load.
    pub faults: BTreeSet<FaultKind>,
    /// The situations that the scenario is meant to reach, and that this run did not.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missed_situations: BTreeSet<CoveragePoint>,
    /// Orders sold.
    pub sold: u64,
    /// Of these, the orders that were sold after the load had ended, and so are in no rate.
    pub sold_late: u64,
    /// Orders sold before the measurement window. They are not part of `sold`.
    pub sold_in_warm_up: u64,
    /// Orders sold per second.
    pub purchases_per_second: f64,
    /// Orders given up after conflicts.
    pub conflict: u64,
    /// Orders without a response.
    pub unknown: u64,
    /// Orders that failed, with or without a response. None if that is not known.
    pub failed: Option<u64>,
    /// Buyers who placed an order.
    pub buyers_tried: u64,
    /// Buyers to whom at least one order was sold.
    pub buyers_served: u64,
    /// The largest part of all orders sold that went to one buyer; none when nothing was sold.
    pub largest_share: Option<f64>,
    /// Median response time of a purchase.
    pub p50_ms: Option<f64>,
    /// 95th percentile of it.
    pub p95_ms: Option<f64>,
    /// 99th percentile of it.
    pub p99_ms: Option<f64>,
    /// The percentiles of this row that were computed from too few operations.
    pub too_few_for: Vec<Statistic>,
    /// Sales of tickets that were not there.
    pub oversold: u64,
    /// Orders that were acknowledged and are not there, or are there twice.
    pub lost_or_duplicated: u64,
    /// The first violation, or why the run is no pass, in a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Every metric of the whole counted load, as in objectives: milliseconds, rates per second and shares from 0 to 1. None of a run
    /// that is invalid or was interrupted.
    pub figures: BTreeMap<String, f64>,
    /// The names of the figures that are only lower bounds, for example because operations timed out or an outage had not ended.
    pub lower_bounds: BTreeSet<String>,
    /// The names of the figures that may be any amount lower. These are outages that were measured without the probe.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub upper_bounds: BTreeSet<String>,
    /// The statistics of this row's response time that are only lower bounds.
    pub at_least: Vec<Statistic>,
    /// The number of operations of each kind that the latencies were computed from.
    pub timed: BTreeMap<String, u64>,
    /// Operations that were rejected, and so are in none of the latencies.
    pub rejected_operations: u64,
    /// Why the latency under faults looks better than it is, if the run had faults and its load cannot measure a stall.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_caveat: Option<String>,
    /// The share of the CPU time that other programs took, if it was large enough to disturb the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disturbed_share: Option<f64>,
    /// Whether it could not be measured if other programs disturbed the run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disturbance_unknown: bool,
    /// Whether a check found a violation, even if the scenario waives it.
    pub has_violation: bool,
    /// Whether its variant's strategy is unsafe by design.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unsafe: bool,
    /// Whether many of its operations were deletions that found no key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_missed_deletions: bool,
    /// What decided when an operation started, if that was recorded.
    pub load_model: Option<LoadModel>,
    /// Whether its rate had settled, if its load was meant to be constant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_state: Option<SteadyState>,
    /// The length of the slow start that its rates leave out, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_start_seconds: Option<f64>,
    /// The share of its operations that went to the leader. None if the cluster had only one member, or reported no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_share: Option<f64>,
    /// In how many processes the purchase strategy ran, if it is a built-in one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shop_processes: Option<u64>,
    /// The bottleneck. None if it is not known.
    pub limited_by: Option<LimitKind>,
    /// The share of the orders that found too few tickets left.
    pub sold_out_share: f64,
    /// The members that ticketcd started on its own machine.
    pub local_members: u64,
    /// The CPUs of that machine.
    pub processors: u64,
    /// The run's directory, relative to the matrix's.
    pub directory: String,
}

/// A fault in a sale to fans.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CrowdFault {
    /// Its kind and its target, such as `kill leader`.
    pub name: String,
    /// The tickets that had been sold when it began.
    pub tickets_sold: Option<u64>,
    /// How long it lasted, without the recovery.
    pub seconds: Option<f64>,
}

impl CrowdFault {
    /// None if the fault never began, or tested nothing.
    fn of(fault: &FaultResult) -> Option<Self> {
        let start = fault.start_seconds.filter(|_| fault.untested.is_none())?;
        let seconds = fault.end_seconds.zip(fault.recovered_after_seconds).map(|(end, recovery)| end - recovery - start);
        let name = format!("{} {}", fault.kind.as_str().replace('_', " "), fault.target);
        Some(Self { name: name.trim_end().to_owned(), tickets_sold: fault.tickets_sold, seconds })
    }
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
            metric: None,
            interrupted: false,
            rows,
            variants,
            not_run,
            verification: None,
            gate: None,
        }
    }

    pub fn named_metric(&self) -> Option<Metric> {
        self.metric.as_ref()?.parse().ok()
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
        worst_code(self.rows.iter().map(|row| row.exit_code).chain(self.interrupted.then_some(INTERRUPTED)).collect())
    }

    pub fn add(&mut self, row: MatrixRow) {
        let variant = row.variant.clone();
        let planned = self.variants.iter().find(|known| known.variant == variant);
        let settings = planned.map(|known| known.settings.clone()).unwrap_or_default();
        let is_unsafe = planned.is_some_and(|known| known.is_unsafe);
        self.rows.push(MatrixRow { settings: settings.clone(), is_unsafe, ..row });
        let figures = self.rows.iter().filter(|row| row.variant == variant).map(|row| &row.figures);
        let is_lower_bound = |metric: &str| self.rows.iter().any(|row| row.variant == variant && row.lower_bounds.contains(metric));
        let is_upper_bound = |metric: &str| self.rows.iter().any(|row| row.variant == variant && row.upper_bounds.contains(metric));
        let metrics = spreads(figures, is_lower_bound, is_upper_bound);
        match self.variants.iter_mut().find(|known| known.variant == variant) {
            Some(known) => known.metrics = metrics,
            None => self.variants.push(VariantResult { metrics, ..VariantResult::planned(variant, settings) }),
        }
    }
}

impl MatrixRow {
    pub fn new(result: &RunResult, directory: String) -> Self {
        let measured = result.measured_main(Clock::Response);
        let shows_something = result.verdict != RunVerdict::Invalid && !result.interrupted && !result.stopped_early;
        let lines = result.latency.iter().filter(|line| line.phase.is_steady());
        let has_built_in_shop = result.load.orders() > 0 && result.load.script_copies.is_none() && result.sources().api.is_none();
        Self {
            variant: result.strategy.to_string(),
            pair: None,
            settings: Vec::new(),
            timed: lines.map(|line| (line.operation.name(), line.count)).into_grouping_map().max().into_iter().collect(),
            rejected_operations: result.rejected_operations(),
            stall_caveat: result.load.stall_caveat().filter(|_| !result.faults.is_empty() && !result.is_staged).map(str::to_owned),
            disturbed_share: disturbance(&result.resources, result.members.len()),
            is_disturbance_unknown: is_disturbance_unknown(&result.resources, result.members.len()),
            has_violation: result.first_violation(None).is_some(),
            is_unsafe: false,
            has_missed_deletions: result.load.missed_deletions().is_some(),
            load_model: result.load.model,
            steady_state: result.load.steady_state,
            slow_start_seconds: result.load.slow_start.map(|start| start.seconds),
            leader_share: leader_share(result),
            shop_processes: has_built_in_shop.then(|| result.drivers.len().max(1) as u64),
            limited_by: (!result.is_staged)
                .then_some(result.capacity.as_ref().map_or(&result.limited_by, |capacity| &capacity.limited_by).by),
            sold_out_share: result.load.sold_out as f64 / result.load.orders().max(1) as f64,
            // The members of an existing cluster leave no log in the run directory.
            local_members: result.members.iter().filter(|member| member.log.is_some() && result.pods.is_empty()).count() as u64,
            processors: result.host.processors.into(),
            figures: if shows_something { steady_figures(result) } else { BTreeMap::new() },
            lower_bounds: if shows_something { names_of(result, Figure::is_open_ended) } else { BTreeSet::new() },
            upper_bounds: if shows_something { names_of(result, Figure::is_upper_bound) } else { BTreeSet::new() },
            at_least: measured.map(|line| line.at_least.clone()).unwrap_or_default(),
            strategy: result.strategy.clone(),
            etcd_version: result.etcd_version.clone(),
            seed: result.seed,
            verdict: result.verdict,
            exit_code: result.exit_code,
            stopped_early: result.was_cut_short(),
            was_slowed: result.was_slowed(),
            was_frozen: result.was_interrupted_by_driver(),
            is_staged: result.is_staged,
            crowd: result.crowd,
            stock: result.tickets.as_ref().map(|tickets| tickets.stock),
            crowd_faults: result.faults.iter().filter(|_| result.crowd.is_some()).filter_map(CrowdFault::of).collect(),
            tool_profile: result.tool_profile,
            wait_bound_ms: result.fates.as_ref().map(|fates| fates.wait_bound_ms),
            objectives: result.objectives.clone(),
            operations: result.load.achieved,
            faults: result.coverage.faults.clone(),
            sold: result.load.sold,
            missed_situations: result.coverage.missed_situations.clone(),
            sold_late: result.load.sold_late,
            sold_in_warm_up: result.load.warm_up.sold,
            purchases_per_second: result.load.slow_start.map_or(result.load.purchases_per_second, |start| start.purchases_per_second),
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
}

fn names_of(result: &RunResult, is_wanted: fn(&Figure) -> bool) -> BTreeSet<String> {
    result.figures.of_whole_load().filter(|(_, figure)| is_wanted(figure)).map(|(name, _)| name.to_owned()).collect()
}

/// The figures of a run, with the rates that it had after a slow start.
fn steady_figures(result: &RunResult) -> BTreeMap<String, f64> {
    let mut figures: BTreeMap<_, _> =
        result.figures.of_whole_load().map(|(name, figure)| (name.to_owned(), figure.compared_value())).collect();
    let load = &result.load;
    let Some(start) = load.slow_start.filter(|_| load.operations_per_second > 0.0) else { return figures };
    // Keys and grants come in a fixed proportion to the operations.
    let gain = start.operations_per_second / load.operations_per_second;
    for metric in [Metric::OperationsPerSecond, Metric::KeysPerSecond, Metric::GrantsPerSecond] {
        figures.entry(metric.to_string()).and_modify(|rate| *rate *= gain);
    }
    figures.entry(Metric::PurchasesPerSecond.to_string()).and_modify(|rate| *rate = start.purchases_per_second);
    figures
}

/// Runs whose shares of operations at the leader differ by more than this did not have the same conditions.
pub(crate) const LEADER_SHARE_DIFFERENCE_MAX: f64 = 0.4;

/// Whether a user moves the leader or the clients on purpose with this setting.
pub(crate) fn places_leader(key: &str) -> bool {
    ["leader", "load.members", "only_members", "cluster.members", "load.drivers", "fault"].iter().any(|part| key.contains(part))
}

/// Each member's operations count by the part of the time in which it led.
pub(crate) fn leader_share(RunResult { member_figures: members, .. }: &RunResult) -> Option<f64> {
    let led_seconds: f64 = members.iter().map(|member| member.led_seconds).sum();
    let operations: f64 = members.iter().map(|member| member.outcomes.ended() as f64).sum();
    let at_leader: f64 = members.iter().map(|member| member.outcomes.ended() as f64 * member.led_seconds).sum();
    (members.len() > 1 && led_seconds * operations > 0.0).then(|| at_leader / (led_seconds * operations))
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

pub fn matrix_schema() -> serde_json::Value {
    schemars::schema_for!(MatrixResult).to_value()
}

/// The exit code of the matrix: its worst run's, by the precedence of exit codes.
pub fn worst(rows: &[MatrixRow]) -> u8 {
    worst_code(rows.iter().map(|row| row.exit_code).collect())
}

fn worst_code(codes: BTreeSet<u8>) -> u8 {
    const PRECEDENCE: [u8; 9] = [1, 70, INTERRUPTED, 6, 7, 4, 2, 3, 0];
    PRECEDENCE.into_iter().find(|code| codes.contains(code)).unwrap_or(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(exit_code: u8) -> MatrixRow {
        MatrixRow::new(&RunResult { exit_code, ..RunResult::default() }, String::new())
    }

    #[test]
    fn the_rates_of_a_row_leave_out_a_slow_start() {
        let mut result = RunResult { verdict: RunVerdict::Pass, ..RunResult::default() };
        let load = &mut result.load;
        (load.sold, load.seconds, load.purchases_per_second, load.operations_per_second) = (120, 5.0, 24.0, 48.0);
        load.slow_start =
            Some(crate::measuring::settling::SlowStart { seconds: 1.0, operations_per_second: 60.0, purchases_per_second: 30.0 });
        result.figures = [(Metric::PurchasesPerSecond, 24.0), (Metric::OperationsPerSecond, 48.0)]
            .map(|(rate, value)| (rate, Default::default(), crate::measuring::figure::Figure::exact(value, rate.unit())))
            .into_iter()
            .collect();
        let row = MatrixRow::new(&result, String::new());
        assert_eq!([Metric::PurchasesPerSecond, Metric::OperationsPerSecond].map(|rate| row.figure(rate)), [Some(30.0), Some(60.0)]);
        assert_eq!((row.purchases_per_second, row.slow_start_seconds), (30.0, Some(1.0)));
    }

    #[test]
    fn the_worst_run_decides() {
        assert_eq!(worst(&[row(0), row(2), row(4)]), 4);
        assert_eq!(worst(&[row(130), row(1)]), 1);
        assert_eq!(worst(&[row(0)]), 0);
        assert_eq!(worst(&[]), 2, "no run proves nothing");
    }
}
