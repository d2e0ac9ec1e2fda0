mod clues;
mod gate;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::run_info::{Profile, RunInfo};

use super::*;
use crate::deciding::build::describe;
use crate::deciding::result::{MemberResult, RunResult, RunVerdict};
use crate::measuring::availability::{AvailabilityResult, LoadAvailability, Outage};
use crate::measuring::bottleneck::LimitResult;
use crate::measuring::latency::{Order, Sample, measure, write_log};
use crate::measuring::operations::{Outcome, OutcomeCounts};
use crate::measuring::resources::{HostResources, MemberResources, ResourcesResult};
use crate::measuring::series::SecondResult;
use crate::measuring::spool::Spool;
use crate::measuring::windows::{FaultResult, Window};
use crate::rendering::matrix::answer::Lead;
use crate::rendering::matrix::choice::Choice;
use crate::rendering::matrix::{MatrixResult, MatrixRow, VariedSetting};
use crate::testing::with_figures;

const SECOND: u64 = 1_000_000_000;
const SECONDS: u64 = 20;

/// A run of twenty seconds, as it is read back.
#[derive(Clone)]
struct Made {
    /// Milliseconds that a purchase takes; a hundred of them are made in each second.
    milliseconds: u64,
    scenario: &'static str,
    result: RunResult,
}

impl Made {
    fn new(number: u64) -> Self {
        let series = (0..SECONDS).map(|second| SecondResult {
            second,
            length_seconds: 1.0,
            outcomes: OutcomeCounts { succeeded: 100, ..OutcomeCounts::default() },
            offered: 100,
            achieved: 100,
            sold: 90 + (second + number) % 5,
            ..SecondResult::default()
        });
        let mut result = RunResult {
            verdict: RunVerdict::Pass,
            seed: number,
            started: format!("2026-01-01T00:00:{number:02}Z"),
            scenario: "made".to_owned(),
            strategy: "optimistic".into(),
            series: series.collect(),
            ..describe(RunInfo::default())
        };
        result.load.seconds = SECONDS as f64;
        result.load.failed_share = Some(0.0);
        result.load.operations_per_second = 100.0;
        Self { milliseconds: 5, scenario: "[load]\nbuyers = 10\n", result }
    }

    fn write(&self, directory: &Path) -> PathBuf {
        let path = directory.join(format!("run-{}", self.result.seed));
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join("scenario.toml"), self.scenario).unwrap();
        let sample = |number: u64| {
            let due = number * SECOND / 100;
            Sample::new(Purpose::Purchase, due, due, due + (self.milliseconds * 1_000_000) + (number % 7) * 100_000, true)
        };
        let seconds = self.result.load.seconds as u64;
        let samples: Vec<Sample> = (0..seconds * 100).map(sample).collect();
        let load = Window { name: "steady".into(), from: 0, until: seconds * SECOND, ..Window::default() };
        let mut result = self.result.clone();
        result.load.sold = result.series.iter().map(|second| second.sold).sum();
        result.load.purchases_per_second = result.load.sold as f64 / result.load.seconds;
        if result.latency.is_empty() {
            result.latency = measure(&samples.iter().copied().collect(), std::slice::from_ref(&load), Order::OfMetrics).0;
        }
        fs::write(path.join("result.json"), serde_json::to_vec(&with_figures(result)).unwrap()).unwrap();
        write_log(File::create(path.join("latency.hlog")).unwrap(), &Spool::from_iter(samples), Some(&load), true).unwrap();
        path
    }
}

/// Writes the runs of both sides and compares them.
fn compared(baseline: &[Made], candidate: &[Made], is_forced: bool) -> Result<(Comparison, String), Vec<Mismatch>> {
    let directory = tempfile::tempdir().unwrap();
    let side = |runs: &[Made]| {
        read(&runs.iter().map(|run| run.write(directory.path())).collect::<Vec<_>>(), &crate::testing::never_rebuilt).unwrap()
    };
    let (baseline, candidate) = (side(baseline), side(candidate));
    let comparison = compare(&baseline, &candidate, is_forced)?;
    let page = page(&comparison, &baseline, &candidate, directory.path()).unwrap();
    Ok((comparison, page))
}

fn outcomes(comparison: &Comparison) -> Vec<(&str, ChangeOutcome)> {
    comparison.metrics.iter().map(|metric| (metric.metric.as_str(), metric.outcome)).collect()
}

#[test]
fn runs_of_the_same_thing_differ_in_nothing() {
    let (comparison, page) = compared(&[Made::new(1)], &[Made::new(2)], false).unwrap();
    assert!(outcomes(&comparison).iter().all(|(_, outcome)| *outcome == ChangeOutcome::Inconclusive), "{comparison:?}");
    let metrics: Vec<&str> = comparison.metrics.iter().map(|metric| metric.metric.as_str()).collect();
    let latencies = ["purchase.response.p50", "purchase.response.p95", "purchase.response.p99"];
    assert_eq!(metrics, [&["purchases_per_second", "operations_per_second", "shed_share", "failed_share"], &latencies[..]].concat());
    assert!(page.contains("no conclusive change in 7 metrics") && page.matches("<svg").count() == 3, "{page}");
    let text = render(&comparison, true, Screen::plain(100));
    assert!(text.contains("purchase.response.p99") && text.contains("With fewer than 3 runs on a side"), "{text}");
}

#[test]
fn runs_of_a_development_build_are_compared_with_a_warning() {
    let warning = |profile| {
        let mut candidate = Made::new(2);
        candidate.result.tool_profile = Some(profile);
        let text = render(&compared(&[Made::new(1)], &[candidate], false).unwrap().0, true, Screen::plain(300));
        text.contains("Warning: in 1 of 2 runs, the load comes from a development build")
    };
    assert_eq!([Profile::Dev, Profile::Release].map(warning), [true, false]);
}

#[test]
fn code_in_a_note_is_set_as_code() {
    let mut candidate = Made::new(2);
    candidate.result.tool_profile = Some(Profile::Dev);
    let (comparison, page) = compared(&[Made::new(1)], &[candidate], false).unwrap();
    for text in [markdown(&comparison), page] {
        assert!(text.contains("<code>make install</code>"), "{text}");
    }
}

#[test]
fn twenty_milliseconds_are_a_regression_that_a_gate_stops() {
    let slow = Made { milliseconds: 25, ..Made::new(2) };
    let (comparison, _) = compared(&[Made::new(1)], &[slow], false).unwrap();
    let p50 = comparison.metrics.iter().find(|metric| metric.metric == "purchase.response.p50").unwrap();
    assert_eq!(p50.outcome, ChangeOutcome::Regressed);
    assert!(p50.low > 3.0 && p50.regressed_by(0.05) && !p50.regressed_by(5.0), "{p50:?}");
    let markdown = markdown(&comparison);
    assert!(markdown.contains("| purchase.response.p50 |") && markdown.contains("| regressed |"), "{markdown}");
}

#[test]
fn the_cost_of_each_fault_is_compared_and_has_an_outcome_from_six_runs_on() {
    let with_outage = |number: u64, seconds: f64| {
        let cost = |seconds: f64| AvailabilityResult {
            write_outage: Some(Outage { start_seconds: 3.0, seconds: seconds + (number % 10) as f64 / 100.0, ..Outage::default() }),
            ..AvailabilityResult::default()
        };
        let mut made = Made::new(number);
        made.result.availability = Some(LoadAvailability { whole: cost(seconds), ..LoadAvailability::default() });
        made.result.faults =
            [1.0, seconds].map(|seconds| FaultResult { availability: Some(cost(seconds)), ..FaultResult::default() }).into();
        made
    };
    let outages = |runs: u64| {
        let side = |first: u64, seconds: f64| (first..first + runs).map(|number| with_outage(number, seconds)).collect::<Vec<_>>();
        let (comparison, _) = compared(&side(0, 1.0), &side(10, 3.0), false).unwrap();
        let of_outages = comparison.metrics.into_iter().filter(|metric| metric.metric.starts_with("outage"));
        of_outages.map(|metric| (metric.metric, (metric.candidate / 1e3).round(), metric.outcome)).collect::<Vec<_>>()
    };
    let expected = |longer| {
        let unchanged = ("outage.write.max during fault 1".to_owned(), 1.0, ChangeOutcome::Inconclusive);
        [("outage.write.max".to_owned(), 3.0, longer), unchanged, ("outage.write.max during fault 2".to_owned(), 3.0, longer)]
    };
    assert_eq!(outages(5), expected(ChangeOutcome::Inconclusive));
    assert_eq!(outages(6), expected(ChangeOutcome::Regressed));
}

#[test]
fn a_small_change_counts_only_when_the_spread_of_runs_is_known() {
    let slower = |number| {
        let mut made = Made::new(number);
        made.result.series.iter_mut().for_each(|second| second.sold -= 9);
        made
    };
    let outcome = |baseline: &[Made], candidate: &[Made]| compared(baseline, candidate, false).unwrap().0.metrics[0].outcome;
    assert_eq!(outcome(&[Made::new(1)], &[slower(2)]), ChangeOutcome::Inconclusive);
    let several = |numbers: std::ops::Range<u64>, make: &dyn Fn(u64) -> Made| numbers.map(make).collect::<Vec<_>>();
    assert_eq!(outcome(&several(1..4, &Made::new), &several(4..7, &slower)), ChangeOutcome::Regressed);
    assert_eq!(outcome(&several(1..4, &slower), &several(4..7, &Made::new)), ChangeOutcome::Improved);
}

/// A rate search that found this capacity.
fn searched(number: u64, per_second: f64, is_lower_bound: bool) -> Made {
    let capacity = serde_json::json!({
        "per_second": per_second, "missed_at_per_second": null, "is_confirmed": true, "is_lower_bound": is_lower_bound,
        "missed": [], "limited_by": LimitResult::default(), "steps": [],
    });
    let mut made = Made::new(number);
    made.result.capacity = Some(serde_json::from_value(capacity).unwrap());
    made
}

#[test]
fn searches_are_compared_by_what_they_found() {
    let found = |number, per_second| searched(number, per_second, false);
    let several = |numbers: std::ops::Range<u64>, per_second| numbers.map(|number| found(number, per_second)).collect::<Vec<_>>();
    let (comparison, _) = compared(&several(1..4, 1_000.0), &several(4..7, 800.0), false).unwrap();
    assert_eq!(outcomes(&comparison), [("capacity_per_second", ChangeOutcome::Regressed)]);
    let (comparison, _) = compared(&[found(1, 1_000.0)], &[found(2, 500.0)], false).unwrap();
    assert_eq!((comparison.metrics[0].outcome, comparison.metrics[0].runs_needed), (ChangeOutcome::Inconclusive, Some(3)));
}

#[test]
fn strategies_and_builds_of_etcd_may_differ_and_are_named() {
    let mut other = Made::new(2);
    other.result.strategy = "lock".into();
    other.result.etcd.version = "3.5.16".to_owned();
    other.scenario = "[load]\nbuyers = 10\nstrategy.lock = { ttl = \"4s\" }\n";
    let (comparison, _) = compared(&[Made::new(1)], &[other], false).unwrap();
    let keys: Vec<&str> = comparison.differences.iter().map(|difference| difference.key.as_str()).collect();
    assert_eq!(keys, ["strategy", "version"]);
    assert!(render(&comparison, true, Screen::plain(100)).contains("strategy: optimistic → lock"));
}

#[test]
fn the_cpu_time_of_an_unmeasured_member_is_no_disturbance() {
    let host = HostResources { processors: 2.0, busy_percent: 90.0, own_cpu_percent: 20.0, ..HostResources::default() };
    let is_refused_with = |members| {
        let mut runs = [Made::new(1), Made::new(2)];
        for run in &mut runs {
            run.result.members = vec![MemberResult { name: "m1".to_owned(), id: "1".to_owned(), log: None, releases: Vec::new() }];
            run.result.resources =
                ResourcesResult { members: vec![MemberResources::default(); members], host: Some(host.clone()), proposal_ms: None };
        }
        compared(&runs[..1], &runs[1..], false).is_err()
    };
    assert_eq!([0, 1].map(is_refused_with), [false, true]);
}

#[test]
fn what_is_not_comparable_is_refused_with_every_reason() {
    let mut other = Made::new(2);
    other.scenario = "[load]\nbuyers = 20\n";
    other.result.host.processors = 64;
    other.result.verdict = RunVerdict::Invalid;
    other.result.interrupted = true;
    let host = HostResources { processors: 2.0, busy_percent: 90.0, own_cpu_percent: 20.0, ..HostResources::default() };
    other.result.resources = ResourcesResult { host: Some(host), ..ResourcesResult::default() };
    let mismatches = compared(&[Made::new(1), Made::new(1)], &[other], false).unwrap_err();
    let texts: Vec<String> = mismatches.iter().map(ToString::to_string).collect();
    for (part, text) in ["load.buyers: 10 → 20", "machine, processors: 0 → 64", "invalid", "interrupted", "other programs took 80%"]
        .into_iter()
        .map(|part| (part, texts.join("\n")))
    {
        assert!(text.contains(part), "{part} is not in: {text}");
    }
    assert!(mismatches.iter().any(|mismatch| matches!(mismatch, Mismatch::Repeated { .. })), "{mismatches:?}");
    let mut other = Made::new(2);
    other.result.tool_version = "9.9.9".to_owned();
    let (comparison, page) = compared(&[Made::new(1)], &[other], true).unwrap();
    assert_eq!(comparison.mismatches.len(), 1);
    assert!(page.contains("the sides differ in ticketcd, version"), "{page}");
}

#[test]
fn a_run_without_its_files_is_named_with_what_to_do() {
    let directory = tempfile::tempdir().unwrap();
    let error = read(&[directory.path().to_owned()], &crate::testing::never_rebuilt).unwrap_err().to_string();
    assert!(error.contains("result.json: ") && error.contains("ticketcd report "), "{error}");
    let path = Made::new(1).write(directory.path());
    fs::write(path.join("latency.hlog"), "no log\n").unwrap();
    let error = read(&[path], &crate::testing::never_rebuilt).unwrap_err().to_string();
    assert!(error.contains("latency.hlog does not have the shape"), "{error}");
}

#[test]
fn the_terminal_leads_with_what_changed_and_folds_the_rest_away() {
    let (comparison, page) = compared(&[Made::new(1)], &[Made { milliseconds: 25, ..Made::new(2) }], false).unwrap();
    let [short, verbose] = [false, true].map(|is_verbose| render(&comparison, is_verbose, Screen::plain(100)));
    assert!(short.starts_with("Judging by a single run, `candidate` had 4.8 times the purchase p50 of `baseline`"), "{short}");
    assert!(short.contains("3 of 7 metrics regressed") && short.contains("purchase p50"), "{short}");
    assert!(!short.contains("shed") && short.contains("Add --verbose to list every metric"), "{short}");
    assert!(
        verbose.contains("shed_share") && page.contains("shed_share") && markdown(&comparison).contains(&crate::table::plain("shed_share"))
    );
}

#[test]
fn the_headline_is_the_largest_confirmed_difference_unless_the_rate_has_changed() {
    let headline = |candidate: Made| {
        let (comparison, _) = compared(&[Made::new(1)], &[candidate], false).unwrap();
        render(&comparison, false, Screen::plain(200)).lines().next().unwrap().to_owned()
    };
    let mut slow = Made { milliseconds: 25, ..Made::new(2) };
    assert!(headline(slow.clone()).contains("4.8 times the purchase p50"));
    slow.result.series.iter_mut().for_each(|second| second.sold /= 2);
    assert!(headline(slow).contains("`candidate` sold 50% less than `baseline`"));
}

#[test]
fn a_matrix_and_a_comparison_tell_the_same_runs_apart() {
    let mut random = <rand_chacha::ChaCha8Rng as rand::SeedableRng>::seed_from_u64(1);
    let mut decided = 0;
    for runs in [1, 2, 3, 4, 6].repeat(8) {
        let mut side = |first: u64, sold: f64| {
            let run = |number| {
                let mut made = Made::new(number);
                made.result.load.sold = 10_000;
                made.result.load.purchases_per_second = sold * crate::testing::noise(&mut random, 0.1);
                Run::made(with_figures(made.result))
            };
            (first..first + runs).map(run).collect::<Vec<_>>()
        };
        let comparison = compare(&side(0, 500.0), &side(10, 400.0), false).unwrap();
        let mut matrix = MatrixResult::new("made".to_owned(), 1, runs as u32, Vec::new());
        for (variant, runs) in [("a", &comparison.baseline), ("b", &comparison.candidate)] {
            runs.iter().for_each(|run| matrix.add(MatrixRow { variant: variant.to_owned(), ..run.row.clone().unwrap() }));
        }
        let variants = crate::deciding::matrix::variants::variants(&matrix);
        let claimed = Choice::new(&variants, Lead::Usual).claimed;
        assert_eq!(claimed.is_some(), comparison.metrics[0].outcome != ChangeOutcome::Inconclusive, "{comparison:?}");
        decided += usize::from(claimed.is_some());
    }
    assert!((10..=35).contains(&decided), "{decided} of 40");
}

#[test]
fn a_page_links_to_every_run_from_wherever_it_is_saved() {
    let directory = tempfile::tempdir().unwrap();
    let side = |number| {
        let run = Made::new(number).write(&directory.path().join("my runs"));
        fs::write(run.join("report.html"), "").unwrap();
        read(&[run], &crate::testing::never_rebuilt).unwrap()
    };
    let (baseline, candidate) = (side(1), side(2));
    let elsewhere = directory.path().join("pages");
    fs::create_dir(&elsewhere).unwrap();
    let page = page(&compare(&baseline, &candidate, false).unwrap(), &baseline, &candidate, &elsewhere).unwrap();
    assert!([1, 2].iter().all(|number| page.contains(&format!("href=\"../my%20runs/run-{number}/report.html\""))), "{page}");
}

#[test]
fn a_metric_with_one_figure_for_each_run_has_no_interval_but_needs_more_runs() {
    let with_memory = |number, resident_mib| {
        let mut made = Made::new(number);
        made.result.resources.members = vec![MemberResources { resident_mib, ..MemberResources::default() }];
        made
    };
    let (comparison, _) = compared(&[with_memory(1, 481.0)], &[with_memory(2, 164.0)], false).unwrap();
    let text = render(&comparison, true, Screen::plain(120));
    assert!(
        text.lines().any(|line| line.contains("members.memory_max") && line.contains("-66%") && line.contains("needs 3 runs")),
        "{text}"
    );
    assert!(text.contains("-66% (needs 3 runs)"), "{text}");
    let words: Vec<&str> = text.split_whitespace().collect();
    assert!(!words.windows(3).any(|words| words[1] == "to" && words[0] == words[2]), "{text}");
}

#[test]
fn a_lower_bound_is_never_the_better_figure() {
    let timing_out = |number, milliseconds: u64| {
        let mut made = Made { milliseconds, ..Made::new(number) };
        let sample = Sample::new(Purpose::Purchase, 0, 0, milliseconds * 1_000_000, false).with_outcome(Outcome::TimedOut);
        let load = Window { name: "steady".into(), from: 0, until: SECOND, ..Window::default() };
        made.result.latency = measure(&Spool::from_iter([sample; 200]), &[load], Order::OfMetrics).0;
        made
    };
    let median = |baseline: Made, candidate: Made| {
        let (comparison, _) = compared(&[baseline], &[candidate], false).unwrap();
        comparison.metrics.iter().find(|metric| metric.metric == "purchase.response.p50").unwrap().outcome
    };
    let measured = |number| Made { milliseconds: 50, ..Made::new(number) };
    assert_eq!(median(measured(1), timing_out(2, 5)), ChangeOutcome::Inconclusive);
    assert_eq!(median(timing_out(1, 5), measured(2)), ChangeOutcome::Inconclusive);
    assert_eq!(median(measured(1), timing_out(2, 500)), ChangeOutcome::Regressed);
    assert_eq!(median(timing_out(1, 500), measured(2)), ChangeOutcome::Improved);
}

#[test]
fn the_notes_say_what_the_latencies_leave_out() {
    let mut candidate = Made::new(2);
    let succeeded = Sample::new(Purpose::Purchase, 0, 0, 1_000, true);
    let load = Window { name: "steady".into(), from: 0, until: SECOND, ..Window::default() };
    candidate.result.latency = measure(
        &Spool::from_iter([succeeded, Sample { sold: false, ..succeeded }.with_outcome(Outcome::Error)]),
        &[load],
        Order::OfMetrics,
    )
    .0;
    candidate.result.load.model = Some(crate::measuring::statistics::LoadModel::ClosedLoop);
    candidate.result.faults = vec![FaultResult::default()];
    let text = render(&compared(&[Made::new(1)], &[candidate], false).unwrap().0, false, Screen::plain(200));
    assert!(
        text.contains("leave out 1 failed or declined operation of `candidate`") && text.contains("The latencies understate stalls"),
        "{text}"
    );
}

const TUNED: &str = "[cluster]\nflags = [\"--pre-vote\", \"--snapshot-count=50\"]\n[load]\nbuyers = 20\n";

#[test]
fn a_named_setting_may_differ_and_comes_first_while_every_other_guard_stays() {
    let directory = tempfile::tempdir().unwrap();
    let side = |made: &Made| read(&[made.write(directory.path())], &crate::testing::never_rebuilt).unwrap();
    let baseline = side(&Made { scenario: "[cluster]\nflags = [\"--pre-vote=true\"]\n[load]\nbuyers = 10\n", ..Made::new(1) });
    let mut tuned = Made { scenario: TUNED, ..Made::new(2) };
    let keys = settings_to_accept(&compare(&baseline, &side(&tuned), false).unwrap_err());
    assert_eq!(keys, ["--snapshot-count", "load.buyers"]);
    assert_eq!(settings_to_accept(&compare_varied(&baseline, &side(&tuned), &keys[..1], false).unwrap_err()), ["load.buyers"]);
    let text = render(&compare_varied(&baseline, &side(&tuned), &keys, false).unwrap(), false, Screen::plain(100));
    assert!(text.starts_with("The runs cannot tell `--snapshot-count=not set, clients=10` and"), "{text}");
    assert!(text.contains("varied: --snapshot-count: not set → 50\nvaried: load.buyers: 10 → 20\n"), "{text}");
    tuned.result.interrupted = true;
    assert!(matches!(compare_varied(&baseline, &side(&tuned), &keys, false).unwrap_err()[..], [Mismatch::Interrupted { .. }]));
    (tuned.result.interrupted, tuned.result.stopped_early) = (false, true);
    assert!(matches!(compare_varied(&baseline, &side(&tuned), &keys, false).unwrap_err()[..], [Mismatch::Interrupted { .. }]));
}

#[test]
fn variants_of_a_matrix_may_differ_in_what_it_varied_and_in_nothing_else() {
    let directory = tempfile::tempdir().unwrap();
    let runs = [Made::new(1), Made { scenario: "[load]\nbuyers = 20\n", ..Made::new(2) }, Made { scenario: TUNED, ..Made::new(3) }];
    let row = |run: &Made| MatrixRow {
        settings: vec![VariedSetting { key: "load.buyers".to_owned(), value: String::new() }],
        ..MatrixRow::new(&run.result, format!("run-{}", run.result.seed))
    };
    let matrix = MatrixResult { rows: runs.iter().map(row).collect(), ..MatrixResult::new("made".to_owned(), 1, 1, Vec::new()) };
    let [first, second, tuned] = runs.map(|run| read(&[run.write(directory.path())], &crate::testing::never_rebuilt).unwrap());
    assert!(compare(&first, &second, false).is_err());
    fs::write(directory.path().join("matrix.json"), serde_json::to_vec(&matrix).unwrap()).unwrap();
    assert_eq!(compare(&first, &second, false).unwrap().differences[0].key, "load.buyers");
    assert_eq!(settings_to_accept(&compare(&first, &tuned, false).unwrap_err()), ["--pre-vote", "--snapshot-count"]);
}

/// A run with a fault, and with this time without a leader.
fn leaderless(number: u64, seconds: f64, is_lower_bound: bool) -> Made {
    let whole = AvailabilityResult {
        leader_outage: Some(Outage { start_seconds: 3.0, seconds, is_lower_bound, is_upper_bound: false }),
        ..AvailabilityResult::default()
    };
    let mut made = Made::new(number);
    made.result.availability = Some(LoadAvailability { whole, ..LoadAvailability::default() });
    made.result.faults = vec![FaultResult::default()];
    made
}

#[test]
fn a_large_change_is_shown_even_if_it_needs_more_runs_or_begins_at_zero() {
    let (comparison, _) = compared(&[leaderless(1, 0.0, false)], &[leaderless(2, 1.9, false)], false).unwrap();
    let text = render(&comparison, false, Screen::plain(120));
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("without leader +1.9 s (needs 6 runs) inconclusive"), "{text}");
    assert!(words.contains("1 large difference may be due to chance"), "{text}");
}

#[test]
fn an_outage_that_had_not_ended_is_marked_and_is_no_improvement() {
    let side =
        |first: u64, seconds: f64, is_open| (first..first + 6).map(|number| leaderless(number, seconds, is_open)).collect::<Vec<_>>();
    let outcome = |is_open| {
        let (comparison, _) = compared(&side(0, 5.0, false), &side(10, 2.0, is_open), false).unwrap();
        let text = render(&comparison, true, Screen::plain(200));
        assert_eq!([text.contains("≥2.0 s"), text.contains("had not ended")], [is_open; 2], "{text}");
        comparison.metrics.iter().find(|metric| metric.metric == "outage.leader.max").unwrap().outcome
    };
    assert_eq!([false, true].map(outcome), [ChangeOutcome::Improved, ChangeOutcome::Inconclusive]);
}

#[test]
fn a_metric_with_an_outcome_never_asks_for_more_runs() {
    let (comparison, _) = compared(&[Made::new(1)], &[Made { milliseconds: 25, ..Made::new(2) }], false).unwrap();
    let text = render(&comparison, true, Screen::plain(120));
    assert!(!text.lines().any(|line| line.contains("needs") && line.ends_with("regressed")), "{text}");
}

#[test]
fn a_latency_of_a_hundred_operations_needs_more_runs() {
    let brief = |number, milliseconds| {
        let mut made = Made { milliseconds, ..Made::new(number) };
        made.result.load.seconds = 1.0;
        made
    };
    let (comparison, _) = compared(&[brief(1, 5)], &[brief(2, 9)], false).unwrap();
    let median = comparison.change("purchase.response.p50").unwrap();
    assert_eq!((median.outcome, median.runs_needed), (ChangeOutcome::Inconclusive, Some(3)));
}

#[test]
fn a_change_that_rests_on_too_few_operations_needs_more_runs() {
    let brief = |number, sold| {
        let mut made = Made::new(number);
        made.result.series = vec![SecondResult { sold, length_seconds: 1.0, ..SecondResult::default() }];
        made.result.load.seconds = 1.0;
        made
    };
    let sales = compared(&[brief(1, 10)], &[brief(2, 2)], false).unwrap().0.metrics.remove(0);
    assert_eq!((sales.baseline, sales.candidate, sales.outcome, sales.runs_needed), (10.0, 2.0, ChangeOutcome::Inconclusive, Some(3)));
}
