//! What to do about missed objectives. A busy machine is named only if it could explain all of them, because its advice is to try again.

use ticketcd_base::settings::metric::{Metric, Resource, Statistic, Unit};
use ticketcd_base::settings::period::{Period, When};

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::RunResult;
use crate::measuring::availability::Outage;
use crate::measuring::bottleneck::{LimitKind, disturbance, has_saturated_thread};
use crate::measuring::latency::{LatencyLine, line_of};
use crate::measuring::windows::FaultResult;

/// Timers decide how long an outage lasts or how late a lease expires. Waiting for a CPU adds no more than this to them.
const SCHEDULING_DELAY_MS: f64 = 1_000.0;

/// Fewer operations before the first fault say nothing about the latency without faults.
const OPERATIONS_MIN: u64 = 20;

/// A missed objective whose metric, figure and bound are known.
struct Miss<'run> {
    metric: Metric,
    phase: &'run Period,
    measured: f64,
    bound: f64,
}

pub(super) fn advice(result: &RunResult) -> String {
    let missed = result.objectives.iter().filter(|objective| objective.outcome == ObjectiveOutcome::Missed);
    let misses: Vec<Miss<'_>> = missed.filter_map(Miss::of).collect();
    let elections: Option<Vec<_>> = misses.iter().map(|miss| miss.election(result)).collect();
    if let Some((fault, leaderless)) = elections.as_ref().and_then(|elections| elections.first()) {
        return format!(
            "Fault {fault} left the cluster without a leader for {}, which alone exceeds the bound. An election needs a majority of the \
             members, and begins only after the election timeout, so raise the bound or lower cluster.election_timeout.",
            leaderless.figure().with_unit()
        );
    }
    let advice = match disturbance(&result.resources, result.members.len()) {
        _ if has_saturated_thread(&result.resources) => {
            "ticketcd itself was the bottleneck, so lower the load or give it a faster CPU before you draw conclusions about etcd."
        }
        _ if is_due_to_contention(&misses, result) && result.crowd.is_some() => {
            "The fans mostly waited for each other, so try another --strategy."
        }
        _ if is_due_to_contention(&misses, result) => "The buyers mostly waited for each other, so try another --strategy or fewer buyers.",
        Some(share) if misses.iter().all(|miss| miss.may_be_due_to_others(share, result)) => {
            "Other programs slowed this run down, so repeat it on a quiet machine before you draw conclusions."
        }
        _ if misses.iter().any(|miss| miss.was_missed_before_faults(result)) => {
            "The latency exceeded its bound before the first fault already, so look at the load and the strategy first. --verbose shows \
             the latency around each fault."
        }
        _ if result.faults.is_empty() => "The timeline in the report shows how the figures changed during the run.",
        _ => "The timeline in the report shows how the figures changed, and --verbose shows the latency around each fault.",
    };
    advice.to_owned()
}

/// Whether buyers who compete for the same keys set the pace of a sale, and no fault can explain the misses instead.
fn is_due_to_contention(misses: &[Miss<'_>], result: &RunResult) -> bool {
    let is_about_pace = |miss: &Miss<'_>| matches!(miss.metric, Metric::Latency { .. } | Metric::PurchasesPerSecond | Metric::Fates(_));
    let is_contended = result.is_sale() && matches!(result.limited_by.by, LimitKind::Conflicts | LimitKind::Lock);
    is_contended && misses.iter().all(|miss| is_about_pace(miss) && (result.faults.is_empty() || miss.was_missed_before_faults(result)))
}

impl<'run> Miss<'run> {
    fn of(objective: &'run ObjectiveResult) -> Option<Self> {
        let bound = objective.unit.of(objective.below.as_ref().or(objective.above.as_ref())?.parse().ok()?)?;
        Some(Self { metric: objective.metric.parse().ok()?, phase: &objective.phase, measured: objective.measured?, bound })
    }

    /// The number of the fault and its time without a leader, if that time alone exceeds the bound and is of the size of the figure.
    fn election(&self, result: &RunResult) -> Option<(usize, Outage)> {
        let waits_for_leader =
            matches!(self.metric, Metric::Outage(_) | Metric::LeaderOutage | Metric::Latency { .. } | Metric::SlowestMember { .. });
        let is_in_phase = |number: usize| self.phase.fault().is_none() || *self.phase == Period::Fault(When::During, number);
        // If the majority is down, no election timeout shortens the wait.
        let leaves_majority = |fault: &FaultResult| fault.members.is_empty() || 2 * fault.members.len() < result.members.len();
        let leaderless = (1..)
            .zip(&result.faults)
            .filter(|(_, fault)| leaves_majority(fault))
            .filter_map(|(number, fault)| Some((number, fault.without_leader()?)));
        let longest = leaderless.filter(|(number, _)| is_in_phase(*number)).max_by(|one, other| one.1.seconds.total_cmp(&other.1.seconds));
        let (number, outage) = longest?;
        let is_of_its_size = (self.bound..2.0 * self.measured).contains(&(outage.seconds * 1e3));
        let may_have_other_cause = [1, number]
            .into_iter()
            .filter_map(|number| self.before(number, result))
            .any(|(line, statistic)| line.figure(statistic).value >= self.bound);
        (waits_for_leader && is_of_its_size && !may_have_other_cause).then_some((number, outage))
    }

    /// If it is a latency: its line in the calm before the fault with this number, and its statistic.
    fn before<'lines>(&self, number: usize, result: &'lines RunResult) -> Option<(&'lines LatencyLine, Statistic)> {
        let (Metric::Latency { operation, clock, statistic } | Metric::SlowestMember { operation, clock, statistic }) = self.metric else {
            return None;
        };
        Some((line_of(&result.latency, operation, &Period::Fault(When::Before, number), clock)?, statistic))
    }

    /// Whether it is a latency that certainly exceeded its bound before the first fault. An operation belongs to the phase in which it
    /// was due, so those that the fault caught in flight are in that line too, and must be allowed for.
    fn was_missed_before_faults(&self, result: &RunResult) -> bool {
        let Some((line, statistic)) = self.before(1, result).filter(|(line, _)| line.count >= OPERATIONS_MIN) else { return false };
        let in_flight = result.faults.first().and_then(|fault| fault.in_flight).unwrap_or_default();
        let caught_share = in_flight.orders.max(in_flight.requests) as f64 / line.count.max(1) as f64;
        let tail_share = |statistic: Statistic| statistic.quantile().map(|quantile| 1.0 - quantile);
        let allowed_share = tail_share(statistic).unwrap_or(if statistic == Statistic::Max { 0.0 } else { 0.5 });
        let shows_more = |percentile: &Statistic| tail_share(*percentile) > Some(allowed_share + caught_share);
        self.measured >= self.bound
            && Statistic::PERCENTILES.into_iter().filter(shows_more).any(|percentile| line.figure(percentile).value >= self.bound)
    }

    /// Whether the objective might have been met if other programs had not taken this share of the CPU time.
    fn may_be_due_to_others(&self, share: f64, result: &RunResult) -> bool {
        match self.metric {
            Metric::Members(Resource::Memory | Resource::Database | Resource::Processor) => false,
            Metric::Outage(_) | Metric::LeaderOutage | Metric::Recovery | Metric::LeaseLateness => {
                self.measured - self.bound < SCHEDULING_DELAY_MS
            }
            Metric::Latency { operation, clock, statistic } | Metric::SlowestMember { operation, clock, statistic } => {
                let is_below_network = result.peer_round_trip.is_some_and(|added| self.bound <= added.shortest_ns as f64 / 1e6);
                // The other programs ran before the first fault too.
                let before = line_of(&result.latency, operation, &Period::Fault(When::Before, 1), clock).map(|line| line.figure(statistic));
                let outages = result
                    .faults
                    .iter()
                    .filter_map(|fault| fault.availability_during.as_ref().or(fault.availability.as_ref())?.write_outage);
                let longest_outage_ms = outages.map(|outage| outage.seconds * 1e3).fold(0.0, f64::max);
                let is_due_to_fault = longest_outage_ms >= self.bound.max(SCHEDULING_DELAY_MS);
                !is_below_network && !is_due_to_fault && before.is_none_or(|before| before.is_lower_bound() || before.value >= self.bound)
            }
            // A fault makes fans wait and lose their place on any machine.
            Metric::Fates(_) => !result.has_faults(),
            Metric::FailedShare | Metric::UnknownShare | Metric::FailedRequests => {
                2 * result.unexplained_failures() >= result.load.failed_operations
            }
            Metric::LeaderChanges => (result.faults.iter().filter(|fault| fault.without_leader().is_some()).count() as f64) < self.bound,
            // Nobody knows what the rate would have been under the same faults on a quiet machine.
            metric if metric.unit() == Unit::PerSecond && result.faults.iter().any(|fault| fault.start_seconds.is_some()) => false,
            // Clients also wait for their turn on a CPU, so a rate can lose more than the others' share. Allow for that loss twice.
            metric if metric.unit() == Unit::PerSecond => self.measured > self.bound * (1.0 - share).powi(2),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::types::Objective;
    use ticketcd_base::terminal::Screen;
    use ticketcd_history::annotation::Purpose;

    use super::*;
    use crate::deciding::objectives::judge_one;
    use crate::deciding::result::RunVerdict;
    use crate::measuring::availability::AvailabilityResult;
    use crate::measuring::figure::Figure;
    use crate::measuring::latency::{self, Clock, Timed};
    use crate::measuring::resources::HostResources;
    use crate::rendering::summary;

    /// Other programs took 40% of the CPU time, and a fault cost the leader.
    fn disturbed(leaderless_seconds: f64) -> RunResult {
        let mut result = RunResult::default();
        result.resources.host = Some(HostResources { processors: 2.0, busy_percent: 40.0, ..HostResources::default() });
        let leader_outage = Some(Outage { start_seconds: 1.0, seconds: leaderless_seconds, ..Outage::default() });
        let availability = Some(AvailabilityResult { leader_outage, ..AvailabilityResult::default() });
        result.faults = vec![FaultResult { availability, ..FaultResult::default() }];
        (result.load.offered, result.load.achieved, result.load.seconds) = (10, 10, 1.0);
        result
    }

    #[test]
    fn a_busy_machine_is_named_only_if_it_could_explain_the_figure() {
        for (metric, bound, measured, leaderless, words) in [
            ("outage.write.max", "below = '2s'", 4_400.0, 4.3, "without a leader for 4.3 s"),
            ("put.response.p99", "below = '1s'", 4_000.0, 4.3, "election timeout"),
            ("outage.write.max", "below = '2s'", 5_000.0, 1.5, "The timeline"),
            ("outage.write.max", "below = '2s'", 2_200.0, 1.5, "quiet machine"),
            ("put.response.p50", "below = '10ms'", 25.0, 1.5, "quiet machine"),
            ("members.memory_max", "below = '1MB'", 9e6, 1.5, "The timeline"),
            ("leader_changes", "below = 1", 1.0, 1.5, "The timeline"),
            ("operations_per_second", "above = 1000", 700.0, 1.5, "quiet machine"),
            ("operations_per_second", "above = 1000", 100.0, 1.5, "The timeline"),
        ] {
            let objective: Objective = toml::from_str(&format!("metric = '{metric}'\n{bound}")).unwrap();
            let figure = Ok(Figure::exact(measured, metric.parse::<Metric>().unwrap().unit()));
            let advice = advice(&RunResult { objectives: vec![judge_one(&objective, &figure, false, None)], ..disturbed(leaderless) });
            assert!(advice.contains(words), "{metric} was {measured}: {advice}");
        }
    }

    #[test]
    fn an_election_is_not_blamed_for_a_latency_that_was_too_high_before_it() {
        let advice_after = |earlier_ms: u64| {
            let objective: Objective = toml::from_str("metric = 'purchase.response.p99'\nbelow = '200ms'").unwrap();
            let mut earlier = crate::measuring::ranked::empty_histogram();
            earlier.record_n(earlier_ms * 1_000, 500).unwrap();
            let line = latency::line(Timed::All(Purpose::Purchase), &Period::Fault(When::Before, 1), Clock::Response, &earlier);
            let objectives = vec![judge_one(&objective, &Ok(Figure::milliseconds(2_000.0)), false, None)];
            advice(&RunResult { objectives, latency: vec![line], resources: Default::default(), ..disturbed(1.3) })
        };
        assert!(advice_after(20).contains("election"), "{}", advice_after(20));
        assert!(advice_after(600).contains("before the first fault") && !advice_after(600).contains("election"), "{}", advice_after(600));
    }

    #[test]
    fn every_summary_that_prints_timings_says_that_the_run_was_disturbed() {
        for verdict in [RunVerdict::Pass, RunVerdict::Unknown, RunVerdict::Violation] {
            let (result, screen) = (RunResult { verdict, ..disturbed(1.0) }, Screen::plain(200));
            let on_terminal = [summary::render, summary::brief].map(|render| render(&result, screen));
            for text in on_terminal.into_iter().chain([summary::markdown(&result)]) {
                assert!(text.contains("Throughput") && text.contains("Disturbed"), "{text}");
            }
            let story = summary::story(&result, screen);
            assert!(!story.contains("Throughput") && !story.contains("Disturbed"), "{story}");
        }
    }
}
