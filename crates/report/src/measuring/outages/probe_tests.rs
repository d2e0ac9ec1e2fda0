use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ticketcd_history::MemberIndex;

use super::tests::{Load, MILLISECOND, figures, get, ok, put, timeout, without_leader};
use super::*;
use crate::deciding::objectives::{ObjectiveOutcome, judge};
use crate::measuring::statistics::Statistics;

impl Load {
    /// The probe sends a write and a read at each of these moments, and they are lost while the cluster is down.
    fn probe(&mut self, moments: impl Iterator<Item = u64>, is_down: impl Fn(u64) -> bool) {
        for (sent, is_write) in moments.cartesian_product([true, false]) {
            let succeeded = !is_down(sent);
            let done = if succeeded { sent + 2 } else { (sent + 10_000).min(13_000) };
            let probe = OutageProbe { is_write, member: MemberIndex(1), sent: sent * MILLISECOND, done: done * MILLISECOND, succeeded };
            self.events.push((done, Event::OutageProbe(probe)));
        }
    }
}

/// The probe's pace, until three seconds after the load.
fn ticks() -> impl Iterator<Item = u64> {
    (0..13_000).step_by(20)
}

/// A sale whose leader is killed. Every client's write is lost then, and the client waits for its timeout.
#[derive(Clone, Copy, Debug)]
struct KilledLeader {
    clients: u64,
    timeout_ms: u64,
    killed_at: u64,
    election_ms: u64,
    /// How long the tickets would have lasted after the kill. The clients only read once they are gone.
    stock_ms: u64,
}

impl KilledLeader {
    fn statistics(self, has_probe: bool) -> Statistics {
        let Self { clients, timeout_ms, killed_at, election_ms, stock_ms } = self;
        let elected_at = killed_at + election_ms;
        let resumed_at = elected_at.max(killed_at + timeout_ms) + 10;
        let mut load = Load::default();
        load.serve(put, 10, killed_at - 1);
        load.fault(killed_at, killed_at + 4_000);
        for client in 0..clients {
            let sent = killed_at + client % 5;
            load.call(put(), (sent, sent + timeout_ms), timeout(), false);
        }
        load.serve(put, resumed_at, (resumed_at + stock_ms).min(10_000));
        load.serve(get, resumed_at + stock_ms, 10_000);
        load.report(0, killed_at - 1, Some((1, 2)));
        load.report(killed_at.next_multiple_of(200), elected_at - 1, None);
        load.report(elected_at.next_multiple_of(200), 13_000, Some((2, 3)));
        if has_probe {
            load.probe(ticks(), |at| (killed_at..elected_at).contains(&at));
        }
        let mut statistics = load.statistics();
        statistics.timeline.sold_out = Some((resumed_at + stock_ms) * MILLISECOND);
        statistics
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_outage_of_a_killed_leader_does_not_depend_on_the_load(
        clients in prop::sample::select(&[50, 5_000][..]),
        timeout_ms in prop::sample::select(&[1_000, 3_000, 6_000][..]),
        killed_at in prop_oneof![1_000..3_000_u64, 9_000..9_990_u64],
        election_ms in 500..2_500_u64,
        stock_ms in prop::sample::select(&[0, 20, 5_000][..]),
    ) {
        let statistics = KilledLeader { clients, timeout_ms, killed_at, election_ms, stock_ms }.statistics(true);
        for window in ["steady", "during fault 1"] {
            let (writes, reads, _) = figures(&statistics, window);
            let leaderless = without_leader(&statistics, window).unwrap();
            for outage in [writes.unwrap(), reads.unwrap()] {
                prop_assert!(outage.abs_diff(leaderless) <= 300, "{outage} ms in `{window}`, but no leader for {leaderless} ms");
                prop_assert!((election_ms..=election_ms + 50).contains(&outage), "{outage} ms in `{window}`");
            }
        }
    }
}

#[test]
fn only_an_outage_that_the_probe_measured_can_miss_an_objective() {
    use ObjectiveOutcome::{Met, Missed, Unknown};
    let sale = KilledLeader { clients: 50, timeout_ms: 6_000, killed_at: 2_000, election_ms: 1_200, stock_ms: 1_000 };
    for (has_probe, bound, expected, words) in [
        (true, "1s", Missed, "was 1.2 s"),
        (true, "5s", Met, "was 1.2 s"),
        (false, "5s", Unknown, "was at most 6.0 s"),
        (false, "7s", Met, "was at most 6.0 s"),
    ] {
        let objective = toml::from_str(&format!("metric = 'outage.write.max'\nbelow = '{bound}'")).unwrap();
        let judged = judge(&[objective], &sale.statistics(has_probe), &[]).remove(0);
        assert!(judged.outcome == expected && judged.sentence.contains(words), "{judged:?}");
    }
}

#[test]
fn the_probe_is_not_load() {
    let mut load = Load::default();
    load.call(put(), (100, 102), ok(), false);
    load.probe(ticks(), |at| (3_000..4_000).contains(&at));
    let statistics = load.statistics();
    let availability = statistics.outages.of_load(&statistics.timeline).unwrap();
    let requests: u64 = availability.intervals.iter().map(|counts| counts.writes + counts.reads + counts.failed).sum();
    assert_eq!((figures(&statistics, "steady"), requests), ((Some(1_020), Some(1_020), 0), 1));
}

#[test]
fn the_loads_reads_do_not_end_a_write_outage_that_the_probe_sees() {
    let mut load = Load::default();
    load.serve(get, 10, 10_000);
    load.probe(ticks(), |at| (3_000..4_000).contains(&at));
    assert_eq!(figures(&load.statistics(), "steady"), (Some(1_020), Some(10), 0));
}

#[test]
fn an_outage_that_outlasts_the_probe_is_a_lower_bound() {
    let mut load = Load::default();
    load.serve(put, 10, 8_000);
    load.probe(ticks(), |at| at > 8_000);
    let statistics = load.statistics();
    assert_eq!(statistics.outages.of_load(&statistics.timeline).unwrap().whole.write_outage.unwrap().length(), "≥4.9 s");
}

#[test]
fn a_silence_of_the_probe_counts_only_in_the_middle_of_an_outage() {
    let outage = |is_running: fn(&u64) -> bool, is_down: fn(u64) -> bool| {
        let mut load = Load::default();
        load.fault(2_000, 9_000);
        load.probe(ticks().filter(is_running), is_down);
        figures(&load.statistics(), "during fault 1").0.unwrap()
    };
    let is_not_frozen = |at: &u64| !(4_000..6_000).contains(at);
    let is_not_throttled = |at: &u64| at % 100 < 20;
    assert_eq!(outage(is_not_frozen, |_| false), 20);
    assert_eq!(outage(is_not_frozen, |at| (3_000..6_000).contains(&at)), 998);
    assert_eq!(outage(is_not_frozen, |at| (3_000..7_000).contains(&at)), 4_020);
    assert!(outage(is_not_throttled, |_| false) <= 20);
    assert!((1_800..=2_000).contains(&outage(is_not_throttled, |at| (3_000..5_000).contains(&at))));
}
