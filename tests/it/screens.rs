//! Snapshots of what people see on terminals of 80 and of 120 columns: the summary of a run, the help of each command, lists; and
//! the main errors. `make snapshots` accepts a change, so that the difference is reviewed with the commit.

use std::fs;
use std::path::Path;

use clap::{CommandFactory as _, Parser as _};
use insta::assert_snapshot;
use ticketcd::cli::Cli;
use ticketcd::scenario::types::Pinning;
use ticketcd_base::settings::fate::{Demand, Fate};
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::period::Period;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{Purpose, RejectionCause};
use ticketcd_history::run_info::{EtcdInfo, MemberInfo, RunInfo};
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_report::availability::{AvailabilityResult, LoadAvailability, Outage};
use ticketcd_report::bottleneck::{LimitKind, LimitResult};
use ticketcd_report::build::describe;
use ticketcd_report::fates::{FateRow, FateTable, Waits};
use ticketcd_report::figure::Figure;
use ticketcd_report::in_flight::InFlight;
use ticketcd_report::latency::{Clock, LatencyLine, Statistic, Timed};
use ticketcd_report::matrix::{MatrixResult, MatrixRow, VariantResult, VariedSetting};
use ticketcd_report::objectives::{ObjectiveOutcome, ObjectiveResult};
use ticketcd_report::operations::OutcomeCounts;
use ticketcd_report::orders::OrderCounts;
use ticketcd_report::result::TicketsResult;
use ticketcd_report::statistics::{FairnessResult, LoadResult, RejectedOrders, WarmUpResult};
use ticketcd_report::windows::FaultResult;
use ticketcd_report::{RunResult, RunVerdict, matrix, summary};

use crate::support::{Ticketcd, ticketcd};

/// The widths of terminals for which the screens are kept.
const WIDTHS: [usize; 2] = [80, 120];

/// The program, without the environment of whoever runs the tests.
fn command(directory: &Path, arguments: &[&str]) -> Ticketcd {
    ticketcd(arguments).env_clear().env("HOME", directory).env("PATH", "/nonexistent").current_dir(directory)
}

/// What the program prints on standard output for a width, and that it fits. A single word may be longer.
fn printed(directory: &Path, arguments: &[&str], columns: usize) -> String {
    let output = command(directory, arguments).env("COLUMNS", columns.to_string()).run();
    assert!(output.stderr.is_empty(), "{}", output.stderr);
    assert_fits(&output.stdout, columns);
    output.stdout
}

/// The last line of a run is for programs and stays whole; and a single word may be longer than a line.
fn assert_fits(text: &str, columns: usize) {
    for line in text.lines().filter(|line| line.trim().contains(' ') && !line.contains(" · seed ")) {
        assert!(line.chars().count() <= columns, "more than {columns} columns: {line}");
    }
}

/// Keeps the summary of a run for both widths.
fn assert_summaries(name: &str, result: &RunResult) {
    for columns in WIDTHS {
        let screen = Screen::plain(columns);
        let last_line = summary::last_line(result, Path::new("reports/flash-sale"), screen);
        let text = format!("{}\n{last_line}\n", summary::render(result, screen));
        assert_fits(&text, columns);
        assert_snapshot!(format!("{name}_at_{columns}"), text);
    }
}

/// A run of three members as it is described in `run.json`.
fn run_info() -> RunInfo {
    let member = |number: u64| MemberInfo { name: format!("m{number}"), member_id: number, endpoint: String::new(), log: None };
    RunInfo {
        scenario: "flash-sale".to_owned(),
        strategy: "optimistic".into(),
        seed: 7,
        started: "2026-11-22T18:00:00Z".to_owned(),
        etcd: EtcdInfo { version: "3.5.30".to_owned(), path: "/usr/bin/etcd".to_owned(), ..EtcdInfo::default() },
        members: (1..=3).map(member).collect(),
        ..RunInfo::default()
    }
}

fn finding(name: &str, evidence: &[(&str, u64)]) -> Finding {
    Finding {
        name: name.to_owned(),
        verdict: Verdict::Pass,
        reason: None,
        grounds: None,
        evidence: evidence.iter().map(|(name, number)| ((*name).to_owned(), *number)).collect(),
        anomalies: Vec::new(),
        revenue: Vec::new(),
        stock: Vec::new(),
        sales: None,
    }
}

fn latency(phase: &str, count: u64, p50_ms: f64, max_ms: f64) -> LatencyLine {
    let (operation, clock, phase) = (Timed::All(Purpose::Purchase), Clock::Response, phase.into());
    let (p90_ms, p95_ms, p99_ms, p999_ms, mean_ms) = (p50_ms * 2.0, p50_ms * 3.0, p50_ms * 5.0, p50_ms * 8.0, p50_ms * 1.2);
    LatencyLine {
        operation,
        phase,
        clock,
        count,
        per_second: 600.0,
        sold_per_second: 471.8,
        p50_ms,
        p90_ms,
        p95_ms,
        p99_ms,
        p999_ms,
        max_ms,
        mean_ms,
        stddev_ms: p50_ms,
        too_few_for: Vec::new(),
        at_least: Vec::new(),
        unmeasured: Default::default(),
    }
}

fn fates() -> FateTable {
    let row = |fate, count, p50_ms, p99_ms, over_bound| {
        let [p50, p99] = [p50_ms, p99_ms].map(|ms| Figure::exact(ms, Unit::Milliseconds));
        FateRow {
            fate,
            count,
            waits: Some(Waits {
                p50_at_most_ms: Some(p50.value),
                p99_at_most_ms: Some(p99.value),
                p50,
                p99,
                over_bound: Figure::exact(over_bound, Unit::Count),
            }),
        }
    };
    let rows = vec![
        row(Fate::GotTickets, 4_718, 3.8, 19.0, 12.0),
        row(Fate::SoldOut, 1_158, 0.9, 1_100.0, 31.0),
        row(Fate::GaveUp, 61, 84.0, 310.0, 0.0),
        row(Fate::Failed, 63, 2.1, 1_160.0, 17.0),
    ];
    FateTable { of: Demand::Orders, wait_bound_ms: 1_000.0, rows, overtaken: None, charged_after_leaving: None }
}

/// A run of every kind of section: load, bottleneck, fault, latency, objective, checks, a note.
fn whole_run() -> RunResult {
    let load = LoadResult {
        offered: 6_120,
        achieved: 6_000,
        shed: 120,
        sold: 4_718,
        sold_out: 1_158,
        conflict: 61,
        rejected: 46,
        rejected_by: vec![
            RejectedOrders { cause: RejectionCause::Unavailable, orders: 40 },
            RejectedOrders { cause: RejectionCause::RefusedByEtcd, orders: 6 },
        ],
        unknown: 17,
        failed_operations: 63,
        outcomes: OutcomeCounts { succeeded: 5_937, errors: 46, timed_out: 17, shed: 120, ..OutcomeCounts::default() },
        order_outcomes: Some(OrderCounts { sold: 4_718, sold_out: 1_158, gave_up: 61, failed: 63, ..OrderCounts::default() }),
        members: Some(Pinning::Failover),
        began_seconds: 4.2,
        warm_up: WarmUpResult { sold: 412, cancelled: 0 },
        purchases_per_second: 471.8,
        operations_per_second: 600.0,
        calibrated_per_second: Some(1_234.5),
        seconds: 10.0,
        in_flight_peak: Some(InFlight { orders: 2_000, transactions: 1_650, requests: 2_000 }),
        fairness: FairnessResult { buyers_tried: 2_000, buyers_served: 1_912, largest_share: Some(0.02) },
        ..LoadResult::default()
    };
    let outage = |seconds| Some(Outage { start_seconds: 3.0, seconds, ..Outage::default() });
    let cost =
        AvailabilityResult { write_outage: outage(1.16), read_outage: outage(1.14), leader_outage: outage(1.1), failed_requests: 63 };
    let fault = FaultResult {
        availability_during: None,
        sale_point: None,
        held_seconds: None,
        tickets_sold: None,
        instances: Vec::new(),
        events: Vec::new(),
        failed_operations: Some(63),
        shed_operations: 0,
        availability: Some(cost.clone()),
        in_flight: Some(InFlight { orders: 1_890, transactions: 1_204, requests: 1_777 }),
        in_flight_peak: Some(InFlight { orders: 2_000, transactions: 1_650, requests: 2_000 }),
        requests_met: Some(3_410),
        untested: None,
        types_sold_out: 2,
        recovered_after_seconds: None,
        recovery: None,
        without_sales_seconds: None,
        kind: "kill".into(),
        target: "leader".to_owned(),
        name: "kill leader m2".to_owned(),
        is_aimed_at_leader: true,
        members: vec!["m2".to_owned()],
        start_seconds: Some(3.0),
        end_seconds: Some(5.4),
        what_happened: "killed m2 (leader); then started m2".to_owned(),
        effects: vec!["new leader m1 after 1.1 s".to_owned()],
        trouble: None,
        step: None,
    };
    let objective = ObjectiveResult {
        metric: "purchase.response.p99".to_owned(),
        phase: "steady".into(),
        below: Some("250ms".to_owned()),
        above: None,
        operations_min: None,
        measured: Some(19.0),
        bucket: None,
        is_lower_bound: false,
        operations: Some(4_718),
        unit: Unit::Milliseconds,
        outcome: ObjectiveOutcome::Met,
        sentence: "purchase.response.p99 was 19 ms; required: below 250 ms".to_owned(),
        sentence_without_caveat: None,
    };
    RunResult {
        verdict: RunVerdict::Pass,
        exit_code: 0,
        tickets: Some(TicketsResult {
            stock: 90_000,
            sold: 7_713,
            types: 150,
            types_sold_out: 9,
            types_sold_out_in_faults: 2,
            last_sale_seconds: None,
        }),
        load,
        fates: Some(fates()),
        availability: Some(LoadAvailability { whole: cost, retried_requests: 4, ..LoadAvailability::default() }),
        limited_by: LimitResult { by: LimitKind::Disk, sentence: "the disk: WAL fsync takes 2.1 ms".to_owned(), also: Vec::new() },
        latency: vec![
            latency("steady", 4_718, 3.8, 1_160.2),
            LatencyLine { operation: Timed::SoldPurchase, ..latency("steady", 4_718, 4.1, 1_160.2) },
            LatencyLine { too_few_for: vec![Statistic::P99, Statistic::P999], ..latency("during fault 1", 212, 771.1, 1_160.2) },
        ],
        faults: vec![fault],
        objectives: vec![objective],
        checks: vec![
            finding("oversell", &[("sales", 5_142), ("revisions", 9_120)]),
            finding("ledger", &[("acknowledged", 5_130), ("unknown", 17), ("unknown_applied", 12), ("unknown_absent", 5)]),
            finding("real_time", &[("operations_compared", 12_044)]),
        ],
        notes: vec!["a note that the reader should know".to_owned()],
        ..describe(run_info())
    }
}

#[test]
fn summary_of_a_pass() {
    assert_summaries("summary_of_a_pass", &whole_run());
}

#[test]
fn verbose_summary_of_a_pass() {
    for columns in WIDTHS {
        let text = summary::render_with(&whole_run(), summary::Verbosity::Verbose, Screen::plain(columns));
        assert_fits(&text, columns);
        assert_snapshot!(format!("verbose_summary_of_a_pass_at_{columns}"), text);
    }
}

#[test]
fn summary_of_an_interrupted_run() {
    let run = whole_run();
    let load = LoadResult { seconds: 4.2, ..run.load };
    let fault = FaultResult {
        kind: "kill".into(),
        target: "leader".to_owned(),
        name: "kill leader".to_owned(),
        trouble: Some("the run was stopped before the fault could begin".to_owned()),
        ..FaultResult::default()
    };
    let faults = vec![run.faults[0].clone(), fault];
    assert_summaries("summary_of_an_interrupted_run", &RunResult { interrupted: true, exit_code: 130, load, faults, ..run });
}

#[test]
fn summary_of_an_invalid_run() {
    let reasons = vec!["m2 exited (exit code 1) before the cluster was healthy.".to_owned()];
    assert_summaries(
        "summary_of_an_invalid_run",
        &RunResult { verdict: RunVerdict::Invalid, exit_code: 4, reasons, ..describe(run_info()) },
    );
}

#[test]
fn summary_of_a_violation() {
    let directory = tempfile::tempdir().unwrap();
    let arguments = ["history", "generate", "--operations", "2000", "--mutation", "oversell", "--out", "g"];
    command(directory.path(), &arguments).run().expect_code(0);
    for columns in WIDTHS {
        assert_snapshot!(format!("summary_of_a_violation_at_{columns}"), printed(directory.path(), &["check", "g"], columns));
    }
}

#[test]
fn summary_of_a_valid_synthetic_run() {
    let directory = tempfile::tempdir().unwrap();
    command(directory.path(), &["history", "generate", "--operations", "2000", "--out", "g"]).run().expect_code(0);
    for columns in WIDTHS {
        assert_snapshot!(format!("summary_of_a_valid_synthetic_run_at_{columns}"), printed(directory.path(), &["check", "g"], columns));
    }
}

#[test]
fn lists() {
    let directory = tempfile::tempdir().unwrap();
    let lists: [(&str, &[&str]); 3] = [
        ("scenarios", &["scenario", "list"]),
        ("metrics", &["scenario", "metrics"]),
        ("mutations", &["history", "generate", "--mutation", "list"]),
    ];
    for (name, arguments) in lists {
        for columns in WIDTHS {
            assert_snapshot!(format!("list_of_{name}_at_{columns}"), printed(directory.path(), arguments, columns));
        }
    }
}

#[test]
fn a_matrix() {
    let fairness = FairnessResult { buyers_tried: 64, buyers_served: 31, largest_share: Some(0.175) };
    let line = &whole_run().latency[0];
    let latency = |statistic| (Metric::Latency { operation: line.operation, clock: line.clock, statistic }, line.figure(statistic).value);
    let figures = |purchases_per_second, conflict_share| {
        let rates = [(Metric::PurchasesPerSecond, purchases_per_second), (Metric::OperationsPerSecond, 600.0), (Metric::ShedShare, 0.0)];
        let rates = rates.into_iter().chain([(Metric::ConflictShare, conflict_share)]);
        let all = rates.chain([Statistic::P50, Statistic::P95, Statistic::P99].map(latency));
        all.map(|(metric, value)| (metric, Period::Steady, Figure::exact(value, metric.unit())))
    };
    let row = |strategy: &str, sold, conflict| MatrixRow {
        variant: strategy.to_owned(),
        ..MatrixRow::new(
            &RunResult {
                strategy: strategy.into(),
                figures: figures(sold as f64 / 5.0, conflict as f64 / (sold + conflict + 63) as f64).collect(),
                load: LoadResult {
                    sold,
                    sold_out: 0,
                    shed: 0,
                    conflict,
                    purchases_per_second: sold as f64 / 5.0,
                    fairness: fairness.clone(),
                    ..whole_run().load
                },
                ..whole_run()
            },
            String::new(),
        )
    };
    let mut matrix = MatrixResult::new("contention".to_owned(), 1, 1, vec!["sharded on 3.5.30".to_owned()]);
    matrix.interrupted = true;
    for row in [row("optimistic", 1_421, 545), row("fenced-lock", 918, 0), row("batched", 77_248, 0)] {
        let setting = VariedSetting { key: "load.strategy".to_owned(), value: row.variant.clone() };
        matrix.variants.push(VariantResult::planned(row.variant.clone(), vec![setting]));
        matrix.add(row);
    }
    for columns in WIDTHS {
        let text = matrix::render(&matrix, Screen::plain(columns));
        assert_fits(&text, columns);
        assert_snapshot!(format!("matrix_at_{columns}"), text);
    }
}

/// The arguments that lead to a command, and to each visible command below it.
fn command_paths(command: &clap::Command) -> Vec<Vec<&str>> {
    let mut paths = vec![Vec::new()];
    for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
        paths.extend(command_paths(below).into_iter().map(|path| [vec![below.get_name()], path].concat()));
    }
    paths
}

#[test]
fn help_of_each_command() {
    let program = Cli::command();
    let directory = tempfile::tempdir().unwrap();
    for command in command_paths(&program) {
        let name = if command.is_empty() { "ticketcd".to_owned() } else { command.join("_") };
        for columns in WIDTHS {
            let help = printed(directory.path(), &[&command[..], &["--help"]].concat(), columns);
            assert_snapshot!(format!("help_{name}_at_{columns}"), help);
        }
    }
}

#[test]
fn the_short_help_of_each_command_fits_one_screen_and_its_examples_are_accepted() {
    let program = Cli::command();
    let directory = tempfile::tempdir().unwrap();
    for command in command_paths(&program) {
        let help = printed(directory.path(), &[&command[..], &["-h"]].concat(), 100);
        assert!(help.lines().count() <= 30, "{help}");
        // At 80 columns, an example that is too wide would be wrapped and lose its end here.
        let full = printed(directory.path(), &[&command[..], &["--help"]].concat(), 80);
        let examples = |help: &str| help.split_once("Examples:\n").unwrap().1.split("\n\n").next().unwrap().trim_end().replace("\\\n", "");
        assert_eq!(examples(&help), examples(&full));
        for example in examples(&help).lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            let words = crate::support::manual::words(example);
            assert!(
                words.starts_with(&[&["ticketcd"], &command[..]].concat().into_iter().map(str::to_owned).collect::<Vec<_>>()),
                "{example}"
            );
            if let Err(error) = Cli::try_parse_from(words) {
                panic!("{example}\n{error}");
            }
        }
    }
}

#[test]
fn main_errors() {
    let directory = tempfile::tempdir().unwrap();
    command(directory.path(), &["history", "generate", "--operations", "300", "--out", "g"]).run().expect_code(0);
    fs::write(directory.path().join("mine.toml"), "name = \"mine\"\n[load]\nbuyer = 3\n").unwrap();
    let cases: [&[&str]; 11] = [
        &["run", "flash-sail"],
        &["run", "mine.toml"],
        &["run", "g"],
        &["run", "quickstart", "--expect", "green"],
        &["run", "quickstart", "--etcd", "./nowhere/etcd"],
        &["run", "quickstart", "--etcd", "latst"],
        &["history", "generate", "--out", "g"],
        &["check", "nowhere"],
        &["check", "mine.toml"],
        &["rerun", "g"],
        &["buy", "e1", "--buyer", "ann", "pink=0"],
    ];
    let mut text = String::new();
    for arguments in cases {
        let output = command(directory.path(), arguments).run();
        let error = output.stderr.replace(&directory.path().display().to_string(), "DIR");
        text.push_str(&format!("$ ticketcd {}\n{error}exit code {}\n\n", arguments.join(" "), output.code.unwrap()));
    }
    assert_snapshot!(text);
}
