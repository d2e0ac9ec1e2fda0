//! The last part of measuring: what limited the load, and what stands out about the members.

use ticketcd_base::settings::period::Period;
use ticketcd_history::run_info::{PodInfo, RoundTrips};

use super::run::Run;
use crate::measuring::availability::LoadAvailability;
use crate::measuring::bottleneck::{self, Demand, LimitResult, Pressure, Slowdown};
use crate::measuring::drift::{self, DriftResult};
use crate::measuring::latency::{Clock, LatencyLine, main_line};
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::member_remarks::{Evidence, MemberRemark};
use crate::measuring::resources::ResourcesResult;
use crate::measuring::statistics::{LoadResult, Statistics};
use crate::measuring::windows::{FaultResult, Window};

/// A load has no bottleneck if more than this share of it came after the sell-out.
const AFTER_SALE_SHARE_MAX: f64 = 0.25;

/// The figures that a diagnosis is made from.
pub(super) struct Symptoms<'run> {
    pub(super) run: &'run Run<'run>,
    pub(super) statistics: &'run Statistics,
    pub(super) load: &'run LoadResult,
    pub(super) latency: &'run [LatencyLine],
    pub(super) availability: Option<&'run LoadAvailability>,
    pub(super) faults: &'run [FaultResult],
    pub(super) member_outages: &'run [MemberOutage],
}

pub(super) struct Diagnosis {
    pub(super) limited_by: LimitResult,
    pub(super) member_remarks: Vec<MemberRemark>,
    pub(super) drift: Option<DriftResult>,
    /// How long a purchase script took to send its first request, if that distorts the figures.
    pub(super) script_start_up_seconds: Option<f64>,
}

impl Symptoms<'_> {
    pub(super) fn diagnose(&self) -> Diagnosis {
        let evidence_in = |window| evidence(self.statistics, window, self.member_outages, self.run.info.testbed.peer_round_trip);
        let timeline = &self.statistics.timeline;
        let resources = evidence_in(timeline.load());
        let operation = self.main_line().map(|line| line.operation);
        let members = Evidence {
            statistics: self.statistics,
            resources: &resources,
            outages: self.member_outages,
            attempts_lost_share: self.statistics.attempts_lost_share(),
            operation,
        };
        // The bottleneck of a user's program is usually the program itself, which is not measured.
        let is_own_load = self.run.info.sources().has_planned_requests;
        // After a sell-out, the resources show what the refusals cost, and not what limited the sale.
        let is_mostly_sale = self.load.seconds_after_sale() <= AFTER_SALE_SHARE_MAX * self.load.seconds;
        Diagnosis {
            limited_by: if is_own_load && is_mostly_sale {
                let pressure = self.pressure();
                // Whether an open-loop load was too heavy is judged away from faults, so the bottleneck must come from that time too.
                let is_open_loop = self.run.terms().is_some_and(|terms| !terms.arrivals.is_closed());
                match timeline.longest_calm().filter(|_| is_open_loop && pressure.demand == Demand::Exceeded) {
                    Some(calm) => {
                        bottleneck::decide(&evidence_in(Some(calm.clone())), &self.statistics.pressure_in(&calm, operation, pressure))
                    }
                    None => bottleneck::decide(&resources, &pressure),
                }
            } else {
                LimitResult::default()
            },
            member_remarks: members.remarks(),
            drift: drift::measure(self.statistics, operation),
            script_start_up_seconds: if is_own_load { self.script_start_up_seconds() } else { None },
        }
    }

    /// The service time of the most important operation in the measurement window.
    fn main_line(&self) -> Option<&LatencyLine> {
        main_line(self.latency, &Period::Steady, Clock::Service)
    }

    /// The time until a purchase script's first request, if that is more than a tenth of the measurement window.
    fn script_start_up_seconds(&self) -> Option<f64> {
        let took = ticketcd_history::seconds(self.statistics.outages.first_sent?) - self.load.began_seconds;
        (self.load.script_copies.is_some() && took > self.load.seconds / 10.0).then_some(took)
    }

    /// How hard the load pressed the cluster.
    fn pressure(&self) -> Pressure {
        let statistics = self.statistics;
        let in_flight = statistics.in_flight_median();
        // A load of less than a second has no median, and so no share of its time is computed.
        let waited_seconds = f64::from(in_flight.unwrap_or(0)) * self.load.seconds;
        Pressure {
            demand: self.demand(in_flight).unwrap_or_default(),
            queued_and_requests: statistics.in_flight.typical_queue(&statistics.timeline.load().unwrap_or_default()),
            recorder_wait_share: if waited_seconds > 0.0 { self.load.recorder_wait_seconds / waited_seconds } else { 0.0 },
            attempts_lost_share: statistics.attempts_lost_share(),
            purchase_ms: self.main_line().map(|line| line.p50_ms),
            members_on_this_host: self.run.info.testbed.members_on_this_host,
            shares_node_with_member: coordinator_shares_node_with_member(&self.run.info.pods),
            members: statistics.resources.members().count(),
            unused_members: statistics.unused_members(&statistics.timeline.load().unwrap_or_default()),
            slowdown: statistics.impact.as_ref().and_then(Slowdown::of),
        }
    }

    /// Whether the load asked for more than the cluster could do. `None` if the run cannot show that.
    fn demand(&self, in_flight_median: Option<u32>) -> Option<Demand> {
        // Without a readable scenario, the load model is not known.
        let terms = self.run.terms()?;
        if self.was_mostly_unavailable() || self.script_start_up_seconds().is_some() || self.load.was_interrupted_by_driver() {
            return None;
        }
        let outcomes = self.load.outcomes;
        if terms.arrivals.is_closed() {
            let waiting_share = f64::from(in_flight_median?) / f64::from(terms.buyers);
            return Some(Demand::of_closed_loop(waiting_share, outcomes));
        }
        let window = self.statistics.timeline.load().unwrap_or_default();
        let has_faults = self.statistics.timeline.disturbed(window.from, window.until, 0);
        let undisturbed_offer = has_faults.then(|| self.statistics.undisturbed_offer()).map(|offer| (offer.offered, offer.shed));
        let demand = Demand::of_open_loop(outcomes, self.load.succeeded_late, undisturbed_offer);
        let fans = self.statistics.fates.as_ref().filter(|_| self.run.info.crowd.is_some());
        Some(fans.map_or(demand, |fans| demand.for_crowd(fans.over_bound().range()[1] / fans.total().max(1) as f64, has_faults)))
    }

    /// Clients that spent most of the load waiting for an outage to end say nothing about the cluster's bottleneck.
    fn was_mostly_unavailable(&self) -> bool {
        let half = self.load.seconds / 2.0;
        let leader_outage = self.availability.and_then(|availability| availability.whole.leader_outage);
        let write_outages: f64 = self.faults.iter().filter_map(|fault| Some(fault.availability.as_ref()?.write_outage?.seconds)).sum();
        leader_outage.is_some_and(|outage| outage.seconds > half) || write_outages > half
    }
}

fn coordinator_shares_node_with_member(pods: &[PodInfo]) -> bool {
    let Some(coordinator) = pods.iter().find(|pod| pod.role == PodInfo::COORDINATOR) else { return false };
    pods.iter().any(|pod| pod.is_member() && pod.node == coordinator.node)
}

/// The resource usage that a diagnosis of a part of the load may rely on. `added_round_trip` is the scenario's latency between members.
pub(crate) fn evidence(
    statistics: &Statistics,
    window: Option<Window>,
    outages: &[MemberOutage],
    added_round_trip: Option<RoundTrips>,
) -> ResourcesResult {
    // The owner of an existing cluster may have frozen a member that stopped responding, and its disk would then seem slow.
    let is_existing_cluster = statistics.impact.is_some();
    let silent = outages.iter().filter(|outage| is_existing_cluster && outage.state == OutageState::Unresponsive);
    let silent_members: Vec<_> = silent.map(|outage| outage.member.clone()).collect();
    let Some(window) = window else { return ResourcesResult::default() };
    let mut evidence = statistics.resources.as_evidence(&window, &statistics.timeline).without_disks_of(&silent_members);
    // etcd reports a moving average that starts at zero, so its first probe shows only an eighth of the round trip.
    if let Some(added) = added_round_trip {
        let added_ms = added.shortest_ns as f64 / 1e6;
        for member in &mut evidence.members {
            member.peer_round_trip_ms = Some(added_ms.max(member.peer_round_trip_ms.unwrap_or_default()));
        }
    }
    evidence
}
