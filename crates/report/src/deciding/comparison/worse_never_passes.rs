//! Whole gates over simulated runs: a worse candidate never passes, and noise alone rarely fails one.

use itertools::Itertools as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;

use super::side::Run;
use super::{Gate, GateOutcome, GateReason, GateRule, decide};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::measuring::latency::{Clock, LatencyLine, Timed, line};
use crate::measuring::member_figures::MemberFigures;
use crate::measuring::operations::OutcomeCounts;
use crate::measuring::ranked::empty_histogram;
use crate::measuring::resources::MemberResources;
use crate::testing::{noise, seeded, with_figures};

const SECONDS: u64 = 5;
const THROUGHPUT: &str = "purchases_per_second";

/// The figures of a run, each as a factor of the usual one.
#[derive(Clone, Copy, Debug)]
struct Figures {
    rate: f64,
    /// The median, the p95 and the p99.
    latencies: [f64; 3],
    /// Memory, database and CPU.
    resources: [f64; 3],
    /// Whether nothing was timed, because every order failed at once.
    has_no_latency: bool,
}

impl Figures {
    /// Every figure has its own noise, which is the hardest case for a gate on all of them.
    fn noisy(random: &mut ChaCha8Rng, size: f64) -> Self {
        let mut three = || [(); 3].map(|()| noise(random, size));
        Self { latencies: three(), resources: three(), rate: noise(random, size), has_no_latency: false }
    }

    /// In a closed loop, a slower run also makes fewer operations.
    fn slowed(self, factor: f64) -> Self {
        Self { rate: self.rate / factor, latencies: self.latencies.map(|latency| latency * factor), ..self }
    }

    fn run(self, seed: u64, purchases: &LatencyLine) -> Run {
        let sold = (10_000.0 * self.rate) as u64;
        let mut result = RunResult { verdict: RunVerdict::Pass, seed, ..RunResult::default() };
        result.load.purchases_per_second = sold as f64;
        (result.load.seconds, result.load.sold, result.load.failed_share) = (SECONDS as f64, sold * SECONDS, Some(0.0));
        let [resident_mib, database_mib, cpu_percent] = self.resources.map(|factor| 50.0 * factor);
        result.resources.members = vec![MemberResources { resident_mib, database_mib, cpu_percent, ..MemberResources::default() }];
        let [p50_ms, p95_ms, p99_ms] = [(0, 5.0), (1, 20.0), (2, 80.0)].map(|(index, usual_ms)| usual_ms * self.latencies[index]);
        if !self.has_no_latency {
            result.latency.push(LatencyLine {
                count: sold * SECONDS,
                p50_ms,
                p95_ms,
                p99_ms,
                too_few_for: Vec::new(),
                ..purchases.clone()
            });
        }
        Run::made(with_figures(result))
    }
}

fn gate(baseline: &[Figures], candidate: &[Figures], threshold: f64, metric: Option<&str>) -> Gate {
    thread_local! {
        static PURCHASES: LatencyLine = line(Timed::All(Purpose::Purchase), &Period::Steady, Clock::Response, &empty_histogram());
    }
    let runs =
        baseline.iter().chain(candidate).zip(0..).map(|(figures, seed)| PURCHASES.with(|line| figures.run(seed, line))).collect_vec();
    let (baseline, candidate) = runs.split_at(baseline.len());
    let rule = GateRule { threshold, metrics: metric.into_iter().map(str::to_owned).collect() };
    decide(baseline, candidate, &[], false, Some(&rule)).unwrap().gate.unwrap()
}

proptest! {
    #![proptest_config(seeded(128))]

    #[test]
    fn a_gate_that_did_not_pass_does_not_pass_a_slower_candidate(
        seed: u64,
        size in select(vec![0.005, 0.03, 0.07]),
        baseline_runs in select(vec![1, 3, 3, 3, 6]),
        factors in vec(1.0..2.2, 1..5),
        // The least regressions are the hardest to keep.
        strength in select(vec![0.1, 0.3, 1.0]),
        threshold in select(vec![0.0, 0.05, 0.4]),
        metric in select(vec![None, None, Some(THROUGHPUT), Some("purchase.response.p50"), Some("purchase.response.p99")]),
        (slowed, factor) in (any::<Index>(), prop_oneof![1.0..1.5, 1.5..200.0]),
    ) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let baseline = (0..baseline_runs).map(|_| Figures::noisy(&mut random, size)).collect_vec();
        let candidate = factors.iter().map(|factor: &f64| Figures::noisy(&mut random, size).slowed(factor.powf(strength))).collect_vec();
        let before = gate(&baseline, &candidate, threshold, metric);
        if before.outcome == GateOutcome::Passed {
            return Ok(());
        }
        let with = |change: &dyn Fn(Figures) -> Figures| {
            let mut runs = candidate.clone();
            *slowed.get_mut(&mut runs) = change(*slowed.get(&candidate));
            runs
        };
        let worst = |figure: &dyn Fn(&Figures) -> f64| candidate.iter().map(figure).fold(0.0, f64::max);
        let slowest = Figures {
            rate: 1.0 / worst(&|run| 1.0 / run.rate),
            latencies: [0, 1, 2].map(|index| worst(&|run| run.latencies[index])),
            resources: [0, 1, 2].map(|index| worst(&|run| run.resources[index])),
            has_no_latency: false,
        };
        let one_more = [&candidate[..], &[slowest.slowed(factor)]].concat();
        for worse in [with(&|run| run.slowed(factor)), with(&|run| Figures { has_no_latency: true, ..run }), one_more] {
            let after = gate(&baseline, &worse, threshold, metric);
            prop_assert!(after.outcome != GateOutcome::Passed, "{:?} held {candidate:?} back, but {worse:?} passes", before.checks[0]);
        }
    }
}

#[test]
fn a_single_very_slow_run_holds_the_candidate_back() {
    let usual = Figures::noisy(&mut ChaCha8Rng::seed_from_u64(1), 0.0);
    let gate = gate(&[usual; 3], &[usual, usual, usual.slowed(100.0)], 0.4, Some("purchase.response.p99"));
    assert_eq!((gate.outcome, gate.checks[0].reason), (GateOutcome::Undecided, GateReason::Unconfirmed));
}

#[test]
fn two_runs_near_the_baseline_do_not_excuse_a_third_whose_named_latency_has_more_than_doubled() {
    let usual = Figures::noisy(&mut ChaCha8Rng::seed_from_u64(1), 0.0);
    let gate = gate(&[usual; 3], &[1.05, 1.05, 2.4].map(|factor| usual.slowed(factor)), 0.4, Some("purchase.response.p99"));
    assert_eq!(gate.outcome, GateOutcome::Undecided);
}

#[test]
fn an_election_that_favours_one_side_neither_passes_nor_fails_the_candidate() {
    let purchases = line(Timed::All(Purpose::Purchase), &Period::Steady, Clock::Response, &empty_histogram());
    let usual = Figures::noisy(&mut ChaCha8Rng::seed_from_u64(1), 0.0);
    // The clients use the first of two members.
    let side = |figures: Figures, leader: usize, seeds: std::ops::Range<u64>| {
        let member = |index: usize| MemberFigures {
            led_seconds: if index == leader { 5.0 } else { 0.0 },
            outcomes: OutcomeCounts { succeeded: if index == 0 { 1_000 } else { 0 }, ..OutcomeCounts::default() },
            ..MemberFigures::default()
        };
        let mut runs = seeds.map(|seed| figures.run(seed, &purchases)).collect_vec();
        runs.iter_mut().for_each(|run| run.result.member_figures = vec![member(0), member(1)]);
        runs
    };
    let rule = GateRule { threshold: 0.05, metrics: vec![THROUGHPUT.to_owned()] };
    for (figures, leaders) in [(usual.slowed(2.0), [0, 1]), (usual, [1, 0])] {
        let (baseline, candidate) = (side(usual, leaders[0], 0..3), side(figures, leaders[1], 3..6));
        let gate = decide(&baseline, &candidate, &[], false, Some(&rule)).unwrap().gate.unwrap();
        assert_eq!((gate.outcome, gate.checks[0].reason), (GateOutcome::Undecided, GateReason::OtherLeader));
    }
}

/// The percentages of gates at 5% that pass, fail and stay undecided, with three runs a side, 7% noise and a candidate of this `rate`.
fn simulated(rate: f64, metric: Option<&str>) -> [f64; 3] {
    let (mut random, gates) = (ChaCha8Rng::seed_from_u64(1), seeded(200).cases);
    let outcomes = (0..gates).counts_by(|_| {
        let [baseline, candidate] =
            [1.0, rate].map(|rate| [(); 3].map(|()| Figures::noisy(&mut random, 0.07)).map(|run| Figures { rate: run.rate * rate, ..run }));
        gate(&baseline, &candidate, 0.05, metric).outcome as usize
    });
    let percentages = [GateOutcome::Passed, GateOutcome::Failed, GateOutcome::Undecided]
        .map(|outcome| 100.0 * outcomes.get(&(outcome as usize)).copied().unwrap_or(0) as f64 / f64::from(gates));
    println!("rate {rate}, --metric {metric:?}: passed, failed and undecided are {percentages:?}% of {gates} gates");
    percentages
}

#[test]
fn a_throughput_that_is_30_percent_lower_passes_at_most_2_percent_of_the_gates() {
    for metric in [None, Some(THROUGHPUT)] {
        let [passed, ..] = simulated(0.7, metric);
        assert!(passed <= 2.0, "{passed}% with {metric:?}");
    }
}

#[test]
fn identical_plans_fail_at_most_5_percent_of_the_gates_and_pass_most() {
    for metric in [None, Some(THROUGHPUT)] {
        let [passed, failed, _] = simulated(1.0, metric);
        assert!(failed <= 5.0 && passed > 50.0, "{passed}% pass and {failed}% fail with {metric:?}");
    }
}
