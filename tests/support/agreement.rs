//! What must hold for the result of every run. Each command that a test starts is followed by this check of the runs that it made.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_judge::core::cause::Standing;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_report::conclusion::conclusion;
use ticketcd_report::{RunResult, RunVerdict, summary};

/// Reading a longer history again would slow the tests down.
const RECOUNTED_BYTES_MAX: u64 = 1 << 20;
/// A suite has its runs two levels down, and a hunt has its shrunk runs below those.
const DEPTH_MAX: usize = 4;

/// Where a command puts its runs, and when it started.
pub struct Destination {
    directory: PathBuf,
    since: SystemTime,
}

impl Destination {
    pub fn of(command: &Command) -> Self {
        let out = command.get_args().skip_while(|argument| *argument != "--out").nth(1);
        let directory = command.get_current_dir().unwrap_or(Path::new(".")).join(out.unwrap_or("reports".as_ref()));
        Self { directory, since: SystemTime::now() }
    }

    /// Returns the number of runs that it has checked.
    pub fn assert_runs_agree(&self) -> usize {
        self.assert_within(&self.directory, DEPTH_MAX)
    }

    fn assert_within(&self, directory: &Path, depth: usize) -> usize {
        let is_new = |file| fs::metadata(directory.join(file)).and_then(|file| file.modified()).is_ok_and(|written| written >= self.since);
        // Tests damage the histories of finished runs on purpose, so only a run that this command has recorded counts.
        if is_new("history.zst") && is_new("result.json") {
            assert_run_agrees(directory);
            return 1;
        }
        let entries = fs::read_dir(directory).into_iter().flatten().flatten().filter(|_| depth > 0);
        entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| self.assert_within(&entry.path(), depth - 1))
            .sum()
    }
}

pub fn assert_run_agrees(directory: &Path) {
    let result: RunResult = serde_json::from_slice(&fs::read(directory.join("result.json")).unwrap()).unwrap();
    assert_agrees(&result, directory);
}

/// Asserts that a result agrees with itself, with its summary, and with the scenario and the history in `directory`.
pub fn assert_agrees(result: &RunResult, directory: &Path) {
    let text = summary::render(result, Screen::plain(1_000));
    let rules = [counts(result), record(result, directory), verdict(result), coverage(result), sentences(result, &text)].concat();
    let broken: Vec<&str> = rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| rule).collect();
    assert!(broken.is_empty(), "the result in {} breaks these rules: {broken:#?}\n{text}", directory.display());
}

type Rules = Vec<(&'static str, bool)>;

fn counts(result: &RunResult) -> Rules {
    let load = &result.load;
    let (outcomes, orders) = (load.outcomes.unwrap_or_default(), load.order_outcomes.unwrap_or_default());
    let is_rate = |rate: f64, count: u64| load.seconds == 0.0 || (rate * load.seconds - count as f64).abs() < 0.01;
    let parts = [
        orders.sold,
        orders.accepted,
        orders.sold_out,
        orders.gave_up,
        orders.declined,
        orders.script_failed,
        orders.failed,
        orders.unfinished,
    ];
    let by_fault: u64 = result.faults.iter().filter_map(|fault| fault.failed_operations).sum();
    let is_revenue_right = result.checks.iter().any(|finding| finding.name == "revenue" && finding.verdict == Verdict::Pass);
    let mut outages = result.faults.iter().filter_map(|fault| fault.availability.as_ref()?.write_outage);
    vec![
        ("the outcomes add up to the operations", (outcomes.due(), outcomes.ended()) == (load.offered, load.achieved)),
        ("the outcomes of orders add up to the orders", parts.iter().sum::<u64>() == load.orders() && orders.sold == load.sold),
        ("failed orders are failed operations", orders.failed <= outcomes.failed() && load.failed_operations == Some(outcomes.failed())),
        ("no failure is counted twice", by_fault.max(load.failures.iter().map(|group| group.operations).sum()) <= outcomes.failed()),
        ("the rate of sales is their count over the duration", is_rate(load.purchases_per_second, load.sold_in_time())),
        ("the throughput is its count over the duration", is_rate(load.operations_per_second, load.succeeded_in_time())),
        ("the series adds up to the sales", result.series.iter().map(|second| second.sold).sum::<u64>() == load.sold_in_time()),
        (
            "only existing ticket types sell out",
            result
                .tickets
                .as_ref()
                .is_none_or(|sale| sale.types_sold_out_in_faults <= sale.types_sold_out && sale.types_sold_out <= sale.types),
        ),
        (
            "revenue that adds up is the same by stock and by purchases",
            !is_revenue_right || !result.sources().has_stock || result.revenue.iter().all(|row| row.counters_cents == row.records_cents),
        ),
        (
            "an outage begins and lasts for no negative time",
            outages.all(|outage| outage.seconds >= 0.0 && outage.start_seconds >= -load.began_seconds),
        ),
    ]
}

fn record(result: &RunResult, directory: &Path) -> Rules {
    let (load, history) = (&result.load, directory.join("history.zst"));
    let scenario: toml::Table = fs::read_to_string(directory.join("scenario.toml")).unwrap_or_default().parse().unwrap_or_default();
    let buyers = scenario.get("load").and_then(|load| load.get("buyers")?.as_integer()).map_or(u64::MAX, i64::unsigned_abs);
    let mut in_flight = result.faults.iter().filter_map(|fault| fault.in_flight).chain(load.in_flight_peak);
    let is_sale = |event: &Event| matches!(event, Event::OrderClosed(closed) if matches!(closed.outcome, OrderOutcome::Sold { .. }));
    let is_short = fs::metadata(&history).is_ok_and(|file| file.len() <= RECOUNTED_BYTES_MAX) && load.orders() > 0;
    let recounted = is_short.then(|| HistoryReader::open(&history).unwrap().map_while(Result::ok).filter(is_sale).count() as u64);
    let confirmed = load.sold + load.cancelled + load.warm_up.sold + load.warm_up.cancelled;
    vec![
        ("no more orders are in flight than there are buyers", in_flight.all(|in_flight| in_flight.orders <= buyers)),
        ("no more buyers were served than ordered", load.fairness.buyers_served <= load.fairness.buyers_tried),
        ("the history has every sale that is counted", recounted.is_none_or(|recounted| confirmed <= recounted)),
    ]
}

fn verdict(result: &RunResult) -> Rules {
    let groups = || result.checks.iter().flat_map(|finding| &finding.anomalies);
    let is_pass = result.verdict == RunVerdict::Pass;
    let is_oversold = result.tickets.as_ref().is_some_and(|tickets| tickets.sold > tickets.stock);
    vec![
        ("only a pass has no reason", is_pass == result.reasons.is_empty()),
        ("the exit code is that of the verdict", result.exit_code == result.verdict.exit_code() || result.interrupted),
        (
            "an anomaly that counts makes a violation",
            result.verdict == RunVerdict::Violation || groups().all(|group| group.standing != Some(Standing::Violation)),
        ),
        (
            "a check that passed found nothing",
            result.checks.iter().all(|finding| finding.verdict != Verdict::Pass || finding.anomalies.is_empty()),
        ),
        ("a pass without a waiver oversold nothing", !is_pass || !is_oversold || !result.known.is_empty()),
        (
            "an anomaly that happened once has one example",
            groups().all(|group| group.count > 1 || group.count == 1 && group.first.revision == group.last.revision),
        ),
    ]
}

fn coverage(result: &RunResult) -> Rules {
    let coverage = &result.coverage;
    let is_checked = |name: &str| result.checks.iter().any(|finding| finding.name == name);
    let mut warnings = result.program.iter().flat_map(|program| program.warnings.iter().map(move |group| (program, group)));
    vec![
        (
            "no guarantee is both exercised and untested",
            coverage.exercised.iter().all(|one| !coverage.not_exercised.contains(&one.guarantee)),
        ),
        ("no fault is both injected and untested", coverage.faults_not_injected.iter().all(|kind| !coverage.faults.contains(kind))),
        ("no situation is both reached and missed", coverage.coverage_points.is_disjoint(&coverage.missed_situations)),
        ("no check both has a verdict and lacks evidence", coverage.not_checked.iter().all(|check| !is_checked(&check.name))),
        (
            "no warning is both raised and unchecked",
            warnings.all(|(program, group)| program.not_checked.iter().all(|kind| kind.warning != group.kind)),
        ),
    ]
}

fn sentences(result: &RunResult, text: &str) -> Rules {
    let (load, conclusion) = (&result.load, conclusion(result));
    let line = |label: &str| text.lines().find(|line| line.starts_with(&format!("  {label}  "))).unwrap_or_default();
    let has_own_cause =
        result.checks.iter().flat_map(|finding| &finding.anomalies).any(|group| group.standing == Some(Standing::Violation));
    let ruled_out = line("Warnings").split_once("checked and not found: ").map_or("", |(_, kinds)| kinds);
    let mut unchecked = result.program.iter().flat_map(|program| &program.not_checked);
    let sold_out = result.tickets.as_ref().is_some_and(|tickets| tickets.stock > 0 && tickets.sold >= tickets.stock);
    vec![
        ("100% of the operations means all", !line("Failed").contains("(100%)") || load.succeeded() == 0),
        (
            "100% of the transactions means all",
            !text.contains("conflicts: 100%") || load.attempts.is_some_and(|all| all.failed_compares == all.all()),
        ),
        ("a shop that sold its stock has sold out", !sold_out || !text.contains("nothing sold out")),
        ("a warning that was not checked is not ruled out", unchecked.all(|kind| !ruled_out.split(", ").any(|name| name == kind.warning))),
        (
            "the advice is not the run's own strategy",
            !conclusion.advice.iter().any(|advice| advice.contains(&format!("--strategy {}.", result.strategy))),
        ),
        (
            "a consequence is not explained as a cause",
            !has_own_cause || conclusion.causes.iter().all(|cause| cause.group.standing == Some(Standing::Violation)),
        ),
    ]
}
