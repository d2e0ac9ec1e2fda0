//! The gate, from run directories to what a CI job sees.

use ticketcd_history::impact::{HeldBack, Impact};

use super::*;

const P99: &str = "purchase.response.p99";
const OUTAGE: &str = "outage.leader.max";

/// The exit code and the first line of a gate at 10%. It also asserts that every output agrees with them.
fn gate_of(baseline: &[PathBuf], candidate: &[PathBuf], metrics: &[&str], is_forced: bool) -> (u8, String) {
    let (baseline, candidate) =
        (read(baseline, &crate::testing::never_rebuilt).unwrap(), read(candidate, &crate::testing::never_rebuilt).unwrap());
    let rule = GateRule { threshold: 0.1, metrics: metrics.iter().map(|name| (*name).to_owned()).collect() };
    let comparison = compare_gated(&baseline, &candidate, &[], is_forced, Some(&rule)).unwrap();
    let json = serde_json::to_value(&comparison).unwrap();
    let Gate { exit_code, summary, .. } = serde_json::from_value(json["gate"].clone()).unwrap();
    let report = quick_junit::Report::deserialize_from_str(&junit(&comparison).unwrap()).unwrap();
    let (beginning, outcome, codes) = match (report.failures, report.errors) {
        (0, 0) => ("Gate passed: ", "passed", &[0][..]),
        (0, _) => ("Gate could not decide: ", "undecided", &[2][..]),
        _ => ("Gate failed: ", "failed", &[1, 3][..]),
    };
    assert!(summary.starts_with(beginning) && json["gate"]["outcome"] == outcome && codes.contains(&exit_code), "{json}");
    assert_eq!(render(&comparison, false, Screen::plain(60)).lines().next(), Some(summary.as_str()));
    assert!(markdown(&comparison).starts_with(&format!("### {beginning}")));
    assert!(page(&comparison, &baseline, &candidate, Path::new(".")).unwrap().contains(&format!("<p class=\"headline\">{beginning}")));
    let text = markdown(&comparison);
    assert_eq!(text.contains("threshold is lower"), comparison.smallest_change > rule.threshold, "{text}");
    if comparison.candidate.iter().any(|run| run.verdict == RunVerdict::Invalid) {
        assert!(text.contains("rely on these changes, because they include invalid or unfinished runs: "), "{text}");
    }
    (exit_code, summary)
}

fn gated(baseline: &[Made], candidate: &[Made], metrics: &[&str], is_forced: bool) -> (u8, String) {
    let directory = tempfile::tempdir().unwrap();
    let side = |runs: &[Made]| runs.iter().map(|run| run.write(directory.path())).collect::<Vec<_>>();
    gate_of(&side(baseline), &side(candidate), metrics, is_forced)
}

#[track_caller]
fn expect((code, line): (u8, String), expected: u8, part: &str) {
    assert!(code == expected && line.contains(part), "exit code {code}: {line}");
}

fn changed(number: u64, change: impl Fn(&mut RunResult)) -> Made {
    let mut made = Made::new(number);
    change(&mut made.result);
    made
}

fn slow_down(result: &mut RunResult) {
    result.impact = Some(Impact { held_back: HeldBack { for_leases: 1, ..HeldBack::default() }, ..Impact::default() });
}

fn with_memory(mut made: Made, resident_mib: f64) -> Made {
    made.result.resources.members = vec![MemberResources { resident_mib, ..MemberResources::default() }];
    made
}

#[test]
fn one_bad_run_decides_even_with_force() {
    let check = |flaw: fn(&mut RunResult), as_candidate, as_baseline, part| {
        let (good, mixed) = ([Made::new(1)], [Made::new(2), changed(3, flaw)]);
        for is_forced in [false, true] {
            expect(gated(&good, &mixed, &[P99], is_forced), as_candidate, part);
        }
        expect(gated(&mixed, &good, &[], true), as_baseline, if as_baseline == 0 { "no regression" } else { "the baseline run" });
    };
    check(|result| result.verdict = RunVerdict::Violation, 1, 0, "run-3 had a violation");
    check(|result| (result.verdict, result.interrupted) = (RunVerdict::Violation, true), 1, 2, "had a violation");
    check(|result| result.verdict = RunVerdict::ObjectiveMissed, 3, 0, "missed an objective");
    check(|result| result.verdict = RunVerdict::ProgramFailed, 3, 2, "program failed");
    check(|result| result.verdict = RunVerdict::Unknown, 2, 2, "unknown");
    check(|result| result.verdict = RunVerdict::Invalid, 2, 2, "invalid");
    check(|result| result.interrupted = true, 2, 2, "interrupted");
    check(|result| result.stopped_early = true, 2, 2, "stopped early");
    check(slow_down, 2, 2, "slowed");
}

#[test]
fn a_slowed_run_is_not_comparable_without_a_gate_either() {
    assert!(matches!(compared(&[Made::new(1)], &[changed(2, slow_down)], false).unwrap_err()[..], [Mismatch::Slowed { .. }]));
}

#[test]
fn a_disturbed_run_is_judged_only_with_force() {
    let host = HostResources { processors: 2.0, busy_percent: 90.0, own_cpu_percent: 20.0, ..HostResources::default() };
    let slow = [Made { milliseconds: 11, ..changed(2, |result| result.resources.host = Some(host.clone())) }];
    expect(gated(&[Made::new(1)], &slow, &[P99], false), 2, "--force");
    expect(gated(&[Made::new(1)], &slow, &[P99], true), 3, "purchase.response.p99 went from 5.6 ms to 12 ms");
}

#[test]
fn a_machine_that_was_not_measured_is_not_taken_for_a_quiet_one() {
    let host = |busy_percent| Some(HostResources { processors: 2.0, busy_percent, own_cpu_percent: 20.0, ..HostResources::default() });
    // The member reports no CPU time, so it is not known who kept the machine busy.
    for (host, exit_code, words) in
        [(None, 2, "it is not known whether"), (host(90.0), 2, "it is not known whether"), (host(15.0), 0, "passed")]
    {
        let candidate = [changed(2, |result| {
            result.members = vec![MemberResult { name: "m1".to_owned(), id: "1".to_owned(), log: None, releases: Vec::new() }];
            result.resources.host.clone_from(&host);
        })];
        let baseline = [changed(1, |result| {
            result.members.clone_from(&candidate[0].result.members);
            result.resources.host.clone_from(&host);
        })];
        expect(gated(&baseline, &candidate, &[P99], false), exit_code, words);
        expect(gated(&baseline, &candidate, &[P99], true), 0, "passed");
    }
}

#[test]
fn an_unsettled_run_passes_only_with_force() {
    let rising = [changed(2, |result| result.load.steady_state = Some(crate::measuring::settling::SteadyState::Rising))];
    expect(gated(&[Made::new(1)], &rising, &[P99], false), 2, "no steady state");
    expect(gated(&[Made::new(1)], &rising, &[P99], true), 0, "passed");
}

#[test]
fn a_matrix_that_lacks_a_run_does_not_pass() {
    let directory = tempfile::tempdir().unwrap();
    let (at, run) = (directory.path().join("matrix"), Made::new(2));
    let baseline = [Made::new(1).write(directory.path())];
    run.write(&at);
    for (repetitions, not_run, code, part) in [(1, vec![], 0, "passed"), (2, vec!["seed 3".to_owned()], 2, "planned runs")] {
        let mut matrix = MatrixResult::new("made".to_owned(), 2, repetitions, not_run);
        matrix.finish("seed 2", &run.result, "run".to_owned(), "run-2".to_owned());
        fs::write(at.join("matrix.json"), serde_json::to_vec(&matrix).unwrap()).unwrap();
        for candidate in [at.clone(), at.join("run")] {
            expect(gate_of(&baseline, &[candidate], &[], true), code, part);
        }
    }
}

#[test]
fn only_the_named_metrics_count_and_each_must_be_measured() {
    let (small, large) = ([1, 2, 3].map(|run| with_memory(Made::new(run), 30.0)), [4, 5, 6].map(|run| with_memory(Made::new(run), 36.0)));
    expect(gated(&small, &large, &[], false), 3, "members.memory_max");
    expect(gated(&small, &large, &[P99, "purchase.sold.response.p99"], false), 0, P99);
    expect(gated(&small[..1], &[Made::new(7)], &[P99, "members.memory_max"], false), 2, "a candidate run did not measure members");
    expect(gated(&[Made::new(7)], &small[..1], &[P99, "members.memory_max"], false), 2, "a baseline run did not measure members");
    expect(gated(&small[..1], &large[..1], &["purchase.response.max"], false), 0, "purchase.response.max");
    expect(gated(&small[..1], &large[..1], &["purchase.response.max during fault 1"], false), 2, "cannot be compared by purchase");
}

#[test]
fn too_few_runs_leave_a_change_beyond_the_threshold_undecided() {
    let side = |first: u64, runs: u64, seconds| (first..first + runs).map(|run| leaderless(run, seconds, false)).collect::<Vec<_>>();
    expect(gated(&side(0, 1, 1.0), &side(10, 1, 5.0), &[], false), 2, "needs 6 runs");
    expect(gated(&side(0, 6, 1.0), &side(10, 6, 5.0), &[], false), 3, "1.0 s to 5.0 s");
    expect(gated(&side(0, 1, 1.0), &side(10, 1, 1.0), &[P99, OUTAGE], false), 0, "outage.leader.max could not be judged");
    expect(gated(&side(0, 1, 1.0), &side(10, 1, 1.0), &[OUTAGE], false), 2, "needs 6 runs");
    expect(gated(&[Made::new(1)], &[Made { milliseconds: 6, ..Made::new(2) }], &[P99], false), 2, "needs 3 runs");
}

#[test]
fn a_change_that_the_interval_does_not_confirm_is_no_failure() {
    let side = |first: u64, sizes: [f64; 3]| (first..).zip(sizes).map(|(run, mib)| with_memory(Made::new(run), mib)).collect::<Vec<_>>();
    let memory = ["members.memory_max"];
    let noisy = side(0, [28.0, 30.0, 32.0]);
    expect(gated(&noisy, &side(10, [32.0, 34.0, 36.0]), &[], false), 0, "no confirmed regression");
    expect(gated(&noisy, &side(10, [32.0, 34.0, 36.0]), &memory, false), 2, "more or longer runs");
    expect(gated(&side(0, [30.0; 3]), &side(10, [29.0, 30.0, 60.0]), &[], false), 2, "more or longer runs");
    expect(gated(&side(0, [30.0; 3]), &side(10, [31.0, 60.0, 60.0]), &memory, false), 2, "more or longer runs");
}

#[test]
fn a_lower_bound_does_not_earn_a_pass() {
    let code = |before, after, metrics| gated(&[leaderless(1, 2.0, before)], &[leaderless(2, 2.0, after)], metrics, false).0;
    assert_eq!([code(false, true, &[]), code(true, true, &[P99, OUTAGE])], [2, 2]);
    assert_eq!([code(true, false, &[]), code(true, true, &[])], [0, 0]);
}

#[test]
fn failing_fast_does_not_earn_a_pass() {
    let sold = Sample::new(Purpose::Purchase, 0, 0, 1_000, true);
    let failed = Sample { sold: false, ..sold }.with_outcome(Outcome::Error);
    let load = [Window { name: "steady".into(), from: 0, until: SECOND, ..Window::default() }];
    let candidate = changed(2, |result| result.latency = measure(&Spool::from_iter([sold, failed, failed]), &load, Order::OfMetrics).0);
    expect(gated(&[Made::new(1)], &[candidate], &[P99], false), 2, "leaves out most operations");
}

#[test]
fn failed_operations_are_judged_whatever_metric_is_named() {
    let failing = |number, percent: u64| {
        changed(number, |result| {
            result.load.failed_share = Some(percent as f64 / 100.0);
            for second in &mut result.series {
                second.achieved = 100 - percent;
                second.outcomes = OutcomeCounts { succeeded: 100 - percent, errors: percent, ..OutcomeCounts::default() };
            }
        })
    };
    let side = |first: u64, percent| [0, 1, 2].map(|run| failing(first + run, percent));
    // The threshold of 10% is for the latency. It allows no more failures than a tenth of the baseline's, or one percentage point.
    expect(gated(&side(0, 0), &side(10, 5), &[P99], false), 3, "failed_share went from 0% to 5");
    expect(gated(&side(0, 0), &side(10, 5), &[], false), 3, "beyond the threshold of 1.0 percentage points");
    expect(gated(&side(0, 40), &side(10, 43), &[P99], false), 0, "no regression");
    expect(gated(&side(0, 40), &side(10, 45), &[P99], false), 3, "beyond the threshold of 4.0 percentage points");
    expect(gated(&side(0, 0), &side(10, 5), &[P99, "failed_share"], false), 0, "no regression");
    expect(gated(&side(0, 0)[..1], &side(10, 5)[..1], &[P99], false), 2, "failed_share");
}

#[test]
fn searches_pass_only_by_their_capacity() {
    let side = |first: u64, per_second, is_open| [0, 1, 2].map(|run| with_memory(searched(first + run, per_second, is_open), 30.0));
    let baseline = side(0, 1_000.0, false);
    expect(gated(&baseline[..1], &side(10, 1_000.0, false), &[], false), 2, "needs 3 runs");
    expect(gated(&baseline, &side(10, 1_000.0, true), &[], false), 0, "no regression");
    expect(gated(&baseline, &side(10, 500.0, false), &[], false), 3, "capacity_per_second");
    expect(gated(&baseline, &side(10, 500.0, true), &[], false), 2, "any amount higher");
    expect(gated(&side(0, 1_000.0, true), &side(10, 1_000.0, true), &[], false), 2, "any amount higher");
}

#[test]
fn an_outage_that_is_only_an_upper_bound_can_neither_fail_nor_grow_unnoticed() {
    let unprobed = |first: u64, seconds: f64| {
        let run = |number| {
            let mut made = leaderless(number, 1.0, false);
            let outage = Outage { start_seconds: 3.0, seconds, is_lower_bound: false, is_upper_bound: true };
            made.result.availability.as_mut().unwrap().whole.write_outage = Some(outage);
            made
        };
        (first..first + 6).map(run).collect::<Vec<_>>()
    };
    expect(gated(&unprobed(1, 1.0), &unprobed(11, 1.0), &[], false), 0, "no regression");
    expect(gated(&unprobed(1, 1.0), &unprobed(11, 8.0), &[], false), 2, "outage.write.max");
}
