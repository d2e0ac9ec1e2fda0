//! Whole gates over simulated pairs, on a machine whose other programs come and go.

use std::path::PathBuf;

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::metric::{Metric, Statistic, Timed};
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;

use super::super::side::Run;
use super::super::{Comparison, GateRule, decide};
use super::*;
use crate::deciding::estimate::{Role, Sides};
use crate::deciding::matrix::criteria::response;
use crate::deciding::result::{RunResult, RunVerdict};
use crate::measuring::figure::Figure;
use crate::measuring::resources::HostResources;
use crate::testing::noise;

const THRESHOLD: f64 = 0.15;

/// The pairs that fit into five minutes if a run takes 7.5 s, of which it measures 2.5 s.
const PAIRS: usize = 20;
const TENTHS_OF_RUN: usize = 75;
const TENTHS_MEASURED: usize = 25;

/// The rate beside no, one and two busy loops on two cores, as a share of the rate on an idle machine.
const SPEEDS: [f64; 3] = [1.0, 0.72, 0.56];

/// The rates of a baseline and of a candidate that is `factor` times as fast. The number of busy loops changes every 1 to 10 s.
fn rates(random: &mut ChaCha8Rng, factor: f64) -> [Vec<f64>; 2] {
    let stretch = || std::iter::repeat_n(SPEEDS[random.random_range(0..3)], random.random_range(10..100));
    let speeds = std::iter::repeat_with(stretch).flatten().take(2 * PAIRS * TENTHS_OF_RUN).collect_vec();
    let of_runs = speeds.chunks(TENTHS_OF_RUN).map(|run| run[..TENTHS_MEASURED].iter().sum::<f64>() / TENTHS_MEASURED as f64);
    let pairs: (Vec<f64>, Vec<f64>) = of_runs
        .tuples()
        .map(|(first, second)| {
            let (baseline, candidate) = if random.random() { (first, second) } else { (second, first) };
            (500.0 * baseline * noise(random, 0.05), 500.0 * factor * candidate * noise(random, 0.05))
        })
        .unzip();
    pairs.into()
}

/// The percentages of 1,000 gates on the rate that pass and that fail.
fn simulated(factor: f64) -> [f64; 2] {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let outcomes = (0..1_000).map(|_| {
        let rates = rates(&mut random, factor);
        let judge = |pairs: usize| {
            let sides = Sides { figures: rates.each_ref().map(|side| side[..pairs].to_vec()), are_pairs: true };
            let change = super::super::measures::Measure::exact(Metric::PurchasesPerSecond, sides).change(Role::Main).unwrap();
            judge_main(&change, THRESHOLD).0
        };
        (1..=PAIRS).map(judge).find(|outcome| *outcome != Undecided)
    });
    let outcomes = outcomes.collect_vec();
    let percentages = [Passed, Failed].map(|wanted| outcomes.iter().filter(|outcome| **outcome == Some(wanted)).count() as f64 / 10.0);
    println!("{factor} times the rate: {percentages:?}% pass and fail");
    percentages
}

#[test]
fn identical_builds_rarely_fail_and_mostly_pass_on_a_noisy_machine() {
    let [passed, failed] = simulated(1.0);
    assert!(failed < 2.5 && passed >= 80.0, "{passed}% pass and {failed}% fail");
}

#[test]
fn a_rate_that_is_30_percent_lower_rarely_passes_and_nearly_always_fails() {
    let [passed, failed] = simulated(0.7);
    assert!(passed < 2.5 && failed >= 90.0, "{passed}% pass and {failed}% fail");
}

#[test]
fn near_the_threshold_the_wrong_decision_stays_rare() {
    let [[_, failed_within], [passed_beyond, _]] = [0.92, 0.78].map(simulated);
    assert!(failed_within <= 10.0 && passed_beyond <= 10.0, "{failed_within}% and {passed_beyond}%");
}

const P99: &str = "purchase.response.p99";

/// A run on a machine that other programs keep busy.
fn run(pair: usize, side: u64, rate: f64, p99_ms: f64) -> Run {
    let figures =
        [(Metric::PurchasesPerSecond, rate), (Metric::FailedShare, 0.0), (response(Timed::All(Purpose::Purchase), Statistic::P99), p99_ms)];
    let figures = figures.map(|(metric, value)| (metric, Period::Steady, Figure::exact(value, metric.unit()))).into_iter().collect();
    let mut result = RunResult { verdict: RunVerdict::Pass, seed: 2 * pair as u64 + side, figures, ..RunResult::default() };
    result.resources.host = Some(HostResources { processors: 2.0, busy_percent: 100.0, ..HostResources::default() });
    Run::made(result).in_pair(PathBuf::from("gate"), pair as u32)
}

/// The machine is up to three times as slow in some pairs as in others. Each element has the candidate's rate and p99 as factors.
fn sides(candidate: &[[f64; 2]]) -> [Vec<Run>; 2] {
    let machine = |pair: usize| 1.0 + (pair % 3) as f64;
    let baseline = (0..candidate.len()).map(|pair| run(pair, 0, 500.0 / machine(pair), 20.0 * machine(pair)));
    let candidate =
        candidate.iter().enumerate().map(|(pair, [rate, p99])| run(pair, 1, 500.0 * rate / machine(pair), 20.0 * p99 * machine(pair)));
    [baseline.collect(), candidate.collect()]
}

fn compared([baseline, candidate]: &[Vec<Run>; 2], metrics: &[&str]) -> Comparison {
    let rule = GateRule { threshold: THRESHOLD, metrics: metrics.iter().map(|name| (*name).to_owned()).collect() };
    decide(baseline, candidate, &[], false, Some(&rule)).unwrap()
}

/// The outcome, and whether the gate goes on.
fn state(sides: &[Vec<Run>; 2], metrics: &[&str]) -> (GateOutcome, bool) {
    let gate = compared(sides, metrics).gate.unwrap();
    (gate.outcome, gate.wants_more_pairs())
}

fn wobbling(rate: f64, p99: f64, pairs: usize) -> Vec<[f64; 2]> {
    [0.99, 1.0, 1.01].into_iter().cycle().take(pairs).map(|wobble| [rate * wobble, p99 * wobble]).collect()
}

#[test]
fn noise_that_hits_both_sides_alike_does_not_delay_the_decision() {
    assert_eq!(state(&sides(&wobbling(1.0, 1.0, 4)), &[]), (Undecided, true));
    assert_eq!(state(&sides(&wobbling(0.9, 1.1, 5)), &[]), (Passed, false));
    assert_eq!(state(&sides(&wobbling(0.8, 1.0, 5)), &[]), (Failed, false));
    assert_eq!(state(&sides(&wobbling(2.0, 0.5, 5)), &[]), (Passed, false));
}

#[test]
fn a_further_metric_that_looks_bad_keeps_the_gate_going_until_it_fails() {
    assert_eq!(state(&sides(&wobbling(1.0, 2.0, 5)), &[]), (Undecided, true));
    assert_eq!(state(&sides(&wobbling(1.0, 2.0, 7)), &[]), (Failed, false));
    assert_eq!(state(&sides(&wobbling(1.0, 2.0, 5)), &[P99]), (Failed, false));
    assert_eq!(state(&sides(&wobbling(1.0, 2.0, 7)), &["purchases_per_second"]), (Passed, false));
}

#[test]
fn a_candidate_that_gets_far_more_done_fails_only_on_a_latency_that_is_named() {
    let sides = sides(&wobbling(4.0, 2.0, 8));
    assert_eq!([state(&sides, &[]), state(&sides, &[P99])], [(Passed, false), (Failed, false)]);
}

#[test]
fn a_stall_in_one_run_does_not_turn_a_failure_into_a_pass() {
    for (p99, stall) in [1.25, 2.0].into_iter().cartesian_product([1.2, 1.5, 5.0, 100.0]) {
        let mut candidate = wobbling(1.0, p99, 10);
        assert_eq!(state(&sides(&candidate), &[]).0, Failed);
        candidate[4][1] *= stall;
        assert_ne!(state(&sides(&candidate), &[]).0, Passed, "a p99 of {p99} times the baseline's, with a stall of {stall}");
    }
}

#[test]
fn a_further_metric_that_only_one_stall_has_raised_passes_but_keeps_the_gate_going() {
    let mut candidate = wobbling(1.0, 1.0, 8);
    candidate[4][1] = 5.0;
    assert_eq!(state(&sides(&candidate), &[]), (Passed, true));
}

#[test]
fn a_few_very_slow_runs_do_not_pass_by_widening_the_interval() {
    let mut candidate = wobbling(1.0, 1.0, 8);
    candidate[3] = [0.1, 1.0];
    assert_eq!(state(&sides(&candidate), &[]), (Undecided, true));
}

#[test]
fn no_pair_is_added_if_it_could_not_help() {
    assert_eq!(state(&sides(&wobbling(1.0, 1.0, 1)), &["outage.write.max"]), (Undecided, false));
    for (verdict, outcome) in [(RunVerdict::Violation, Failed), (RunVerdict::Invalid, Undecided)] {
        let mut sides = sides(&wobbling(1.0, 1.0, 1));
        sides[1][0].result.verdict = verdict;
        assert_eq!(state(&sides, &[]), (outcome, false));
    }
}

#[test]
fn runs_of_two_gates_are_no_pairs() {
    let [baseline, candidate] = sides(&wobbling(0.8, 1.0, 6));
    let candidate = candidate.into_iter().zip(0..).map(|(run, pair)| run.in_pair(PathBuf::from("another gate"), pair)).collect();
    let comparison = compared(&[baseline, candidate], &[]);
    assert_eq!((comparison.pairs, comparison.gate.unwrap().checks[0].reason), (None, GateReason::Disturbed));
}
