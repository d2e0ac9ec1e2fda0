//! The load second by second: what is drawn over time, and what other programs read to draw it themselves.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;

use crate::measuring::distribution::Distribution;
use crate::measuring::intervals::Intervals;
use crate::measuring::latency::{Clock, Statistic, per_second};
use crate::measuring::operations::{Outcome, OutcomeCounts, Sample};
use crate::measuring::ramp_up::{counted_at, rated_at};
use crate::measuring::sale::SaleCounts;
use crate::measuring::spool::Spool;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{SECOND, Window};

/// One second of the counted load. If the load lasted more than 65 minutes, each entry covers a longer interval instead.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SecondResult {
    /// Which second, from 0, counted from the start of the steady phase.
    pub second: u64,
    /// Its length. Only the last one differs from the others, by up to a half.
    pub length_seconds: f64,
    /// Operations that were due.
    pub offered: u64,
    /// What became of the operations that were due, whenever they ended.
    pub outcomes: OutcomeCounts,
    /// Operations of all kinds that succeeded in this second. The first seconds of an open-loop load also have the operations that ended
    /// after the load and still count in its rate.
    pub achieved: u64,
    /// Operations that ended and had failed: refused, without response in time, or with no member to send them to.
    pub failed: u64,
    /// Of the failed operations, those that timed out.
    pub timed_out: u64,
    /// Orders sold.
    pub sold: u64,
    /// Its part of the counts in `load.sale`, if the load has those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sale: Option<SaleCounts>,
    /// Operations that were due but not made, because every buyer was busy.
    pub shed: u64,
    /// Operations in flight at the end of the second.
    pub in_flight: u32,
    /// Requests in flight at the end of the second, counted from the history.
    pub requests_in_flight: u64,
    /// Orders in flight at the end of the second.
    pub orders_in_flight: u64,
    /// Purchase transactions in flight at the end of the second.
    pub transactions_in_flight: u64,
    /// Ticket types that had sold out by the end of the second.
    pub types_sold_out: u64,
    /// Median response time of the operations that were due in this second, without sold-out responses, in milliseconds; none when there
    /// were none.
    pub response_p50_ms: Option<f64>,
    /// 99th percentile of the same.
    pub response_p99_ms: Option<f64>,
    /// Median service time of the same.
    pub service_p50_ms: Option<f64>,
    /// 99th percentile of the same.
    pub service_p99_ms: Option<f64>,
    /// The response time percentiles of this second that depend on a lower bound.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub response_at_least: Vec<Statistic>,
    /// The same for its service time percentiles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_at_least: Vec<Statistic>,
    /// The leader with the highest term that was known by the end of the second: `m1`, …
    pub leader: Option<String>,
}

impl SecondResult {
    /// One of its counts as a rate. The last second of a load is rarely exactly one second long.
    pub fn per_second(&self, count: u64) -> f64 {
        per_second(count, self.length_seconds)
    }

    fn add_due(&mut self, due: impl Iterator<Item = Sample>, load: &Window) {
        let mut outcomes = OutcomeCounts::default();
        let [mut response, mut service] = [Clock::Response, Clock::Service].map(Distribution::new);
        for sample in due {
            outcomes.add(sample.outcome);
            response.add(&sample);
            service.add(&sample);
            if let Some(sale) = &mut self.sale
                && sample.counts_in(load)
            {
                sale.add_due(&sample);
            }
        }
        self.offered = outcomes.due();
        self.shed = outcomes.shed;
        self.outcomes = outcomes;
        ([self.response_p50_ms, self.response_p99_ms], self.response_at_least) = response.median_and_tail();
        ([self.service_p50_ms, self.service_p99_ms], self.service_at_least) = service.median_and_tail();
    }
}

/// The counted load in seconds.
pub fn seconds(statistics: &Statistics) -> Vec<SecondResult> {
    let Some(load) = statistics.timeline.load() else { return Vec::new() };
    let intervals = Intervals::of(&load);
    let sale = statistics.load().sale.map(|_| SaleCounts::default());
    let empty = intervals.all().map(|interval| SecondResult { second: interval.second, sale, ..SecondResult::default() });
    let mut seconds = empty.collect_vec();
    let place = |at: Nanos| intervals.index(at);
    // Samples from after the load show how it drains, and the last one is taken when everything has come to rest.
    for sample in statistics.load.iter().dropping_back(1).filter(|sample| sample.at < load.until.saturating_add(SECOND / 2)) {
        // A sample is of the second that ends with it.
        if let Some(second) = seconds.get_mut(place(sample.at.saturating_sub(SECOND / 2))) {
            second.in_flight = sample.in_flight;
        }
    }

    for sample in statistics.samples.iter().filter(|sample| sample.is_load()) {
        if let Some(second) = counted_at(&sample, &load).and_then(|at| seconds.get_mut(place(at))) {
            second.achieved += 1;
            second.sold += u64::from(sample.sold);
            if let Some(sale) = &mut second.sale {
                sale.succeeded_in_time += u64::from(rated_at(&sample, &load).is_some());
            }
        }
        if let Some(second) = seconds.get_mut(place(sample.done())).filter(|_| load.contains(sample.done())) {
            second.timed_out += u64::from(sample.outcome == Outcome::TimedOut);
            second.failed += u64::from(sample.outcome.is_failure());
        }
    }
    for (second, interval) in seconds.iter_mut().zip(intervals.all()) {
        second.add_due(statistics.samples.due(interval.moments).filter(Sample::is_load), &load);
        second.length_seconds = interval.length as f64 / 1e9;
        let end = interval.end;
        if let Some(sale) = &mut second.sale {
            sale.seconds = load.until_sold_out().until.min(end).saturating_sub(end - interval.length) as f64 / 1e9;
        }
        let in_flight = statistics.in_flight.at(end);
        second.requests_in_flight = in_flight.requests;
        second.orders_in_flight = in_flight.orders;
        second.transactions_in_flight = in_flight.transactions;
        second.types_sold_out = statistics.types_sold_out(0, end);
        second.leader = statistics.timeline.leadership.leader_at(end).map(|leader| leader.name());
    }
    seconds
}

/// The longest time from one sale to the next that began or lasted between two moments, seconds. None when nothing was sold
/// before or afterwards.
pub(crate) fn without_sales(sales: &Spool<(Nanos, ())>, from: Nanos, until: Option<Nanos>) -> Option<f64> {
    let moments = std::iter::once(sales.range(..from).next_back()?).chain(sales.range(from..)).map(|(at, ())| at);
    let beginning = moments.tuple_windows().take_while(|(sale, _)| until.is_none_or(|until| *sale <= until));
    beginning.map(|(sale, next)| next - sale).max().map(|longest| longest as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::event::{Event, LoadSample, MemberSample, MemberStatus, Phase};

    use super::*;

    #[test]
    fn each_second_has_what_was_due_in_it_and_what_ended_in_it() {
        let mut statistics = Statistics::default();
        statistics.timeline.phases = vec![(Phase::Measurement, 10 * SECOND), (Phase::Drain, 12 * SECOND + SECOND / 2)];
        let purchase = |due: Nanos, milliseconds: Nanos| Sample::new(Purpose::Purchase, due, due, due + milliseconds * 1_000_000, true);
        statistics.samples.extend([purchase(10 * SECOND, 4), purchase(10 * SECOND + 1, 1_500), purchase(12 * SECOND, 8)]);
        for (at, leader_id, raft_term) in [(0, 1, 2), (11 * SECOND + 5, 2, 3)] {
            for member in 0..3 {
                let status = Some(MemberStatus { member_id: u64::from(member) + 1, leader_id, raft_term, ..MemberStatus::default() });
                statistics.observe(&Event::Sample(MemberSample { member: MemberIndex(member), at, status, took: 0 }));
            }
        }
        for (at, offered) in [(11 * SECOND + 3_000_000, 2), (12 * SECOND + 2_000_000, 0), (12 * SECOND + SECOND / 2, 1)] {
            statistics.load.push(LoadSample { at, offered, ..LoadSample::default() });
        }
        let seconds = seconds(&statistics);
        let counts: Vec<_> = seconds.iter().map(|second| (second.offered, second.achieved, second.sold)).collect();
        assert_eq!(counts, [(2, 1, 1), (0, 1, 1), (1, 1, 1)]);
        let leaders: Vec<_> = seconds.iter().map(|second| second.leader.as_deref()).collect();
        assert_eq!(leaders, [Some("m1"), Some("m2"), Some("m2")]);
        assert!(seconds[0].response_p99_ms.unwrap() > 1_400.0 && seconds[1].response_p50_ms.is_none());
    }

    #[test]
    fn the_time_without_sales_that_a_fault_caused_begins_while_it_is_in_force() {
        let sales = Spool::from_iter([1, 2, 3, 9, 10, 30].map(|second| (second * SECOND, ())));
        let during = |from: Nanos, until: Option<Nanos>| without_sales(&sales, from * SECOND + 1, until.map(|until| until * SECOND));
        assert_eq!(during(3, Some(4)), Some(6.0), "it began with the last sale before the fault");
        assert_eq!(during(2, Some(3)), Some(6.0));
        assert_eq!(during(1, None), Some(20.0));
        assert_eq!((during(0, Some(2)), during(30, None)), (None, None));
    }
}
