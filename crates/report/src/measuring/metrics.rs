//! The figure of each metric in a part of the run. Without samples there is no figure, rather than a good one.

use ticketcd_base::settings::metric::{Clock, Metric, Resource, Statistic, Timed};
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;

use crate::measuring::distribution::Distribution;
use crate::measuring::figure::{Figure, Measured, NotMeasured, Precision, Timeout, Unfinished};
use crate::measuring::latency::{LatencyLine, grants_per_second, line_of, per_second, succeeded_in};
use crate::measuring::member_figures::by_member;
use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::recovery::Recovery;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::traffic::Origin;
use crate::measuring::windows::Window;

pub(crate) fn measure(metric: Metric, phase: &Period, statistics: &Statistics, latency: &[LatencyLine]) -> Measured {
    let Statistics { timeline, outages, .. } = statistics;
    let window = &timeline.windows().into_iter().find(|window| window.name == *phase).ok_or_else(|| match phase {
        Period::Steady => NotMeasured::NoLoad,
        _ => NotMeasured::NoPhase(phase.to_string()),
    })?;
    let load = statistics.load();
    let exact = |value: f64, samples: u64| Ok(Figure::exact(value, metric.unit()).based_on(samples));
    let availability = || outages.in_window(window, timeline);
    let sold_any_own_order = || statistics.samples.due(window.due()).any(|sample| sample.sold);
    let has_overlap = window.fault.is_some() && timeline.active(window.from, window.until).nth(1).is_some();
    let overlap_caveat = has_overlap.then_some("this includes the effects of an overlapping fault, which the fault table lists apart");
    match metric {
        Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. }
            if window.is_sold_out(window.from) && !operation.is_housekeeping() =>
        {
            Err(NotMeasured::SoldOut)
        }
        Metric::PurchasesPerSecond if window.is_sold_out(window.from) => Err(NotMeasured::SoldOut),
        // The last responses to earlier orders say nothing about the rate during a fault.
        Metric::PurchasesPerSecond if window.fault.is_some() && window.is_sold_out(window.until) && !sold_any_own_order() => {
            Err(NotMeasured::SoldOut)
        }
        Metric::Latency { operation, clock, statistic } => {
            Latencies { statistics, window, operation, clock }.of_cluster(statistic, latency)
        }
        Metric::SlowestMember { operation, clock, statistic } => Latencies { statistics, window, operation, clock }.of_slowest(statistic),
        Metric::LeaseLateness => Ok(lease_lateness(statistics.lease_expiry)?.based_on(load.achieved)),
        Metric::LeaderChanges => {
            let changes =
                timeline.leadership.changes(window.from..window.until, window.owns_its_end).ok_or(NotMeasured::NoLeaderReported)?;
            let is_open = window.owns_its_end && timeline.leadership.is_lost_for_good(window.until);
            Ok(exact(changes as f64, load.achieved)?.at_least_for(is_open.then_some(Unfinished::Outage)))
        }
        Metric::PurchasesPerSecond | Metric::OperationsPerSecond if window.until <= window.from => Err(NotMeasured::NoDuration),
        Metric::PurchasesPerSecond if load.accepted() > 0 => Err(NotMeasured::OnlyAccepted),
        Metric::PurchasesPerSecond => {
            let (_, sold) = succeeded_in(&statistics.samples, window);
            exact(per_second(sold, window.until_sold_out().seconds()), sold)
        }
        Metric::OperationsPerSecond => exact(load.operations_per_second, load.rated_successes()),
        Metric::KeysPerSecond => exact(statistics.keys_per_second.ok_or(NotMeasured::NoTransaction)?, load.succeeded_in_time()),
        Metric::GrantsPerSecond => exact(grants_per_second(latency, phase).ok_or(NotMeasured::NoGrant)?, load.succeeded_in_time()),
        Metric::Capacity => exact(statistics.capacity.as_ref().ok_or(NotMeasured::NoSearch)?.per_second.unwrap_or(0.0), load.achieved),
        Metric::Outage(access) => {
            let requests = outages.requests(Some(access), window);
            // A program that was idle throughout never waited, which does not show that the cluster was up.
            let outage = availability().outage(access).filter(|outage| outage.seconds > 0.0 || requests > 0);
            let outage = outage.ok_or(NotMeasured::NoRequestOf(access))?;
            Ok(Figure { caveat: outages.caveat(&outage, timeline).or(overlap_caveat), ..outage.figure().based_on(requests) })
        }
        Metric::LeaderOutage => {
            Ok(availability().leader_outage.ok_or(NotMeasured::NoLeaderReported)?.figure().based_on(outages.requests(None, window)))
        }
        Metric::FailedRequests => {
            let failed = availability().failed_requests;
            match outages.requests(None, window).max(failed) {
                0 => Err(NotMeasured::NoRequest),
                requests => Ok(Figure { caveat: overlap_caveat, ..exact(failed as f64, requests)? }),
            }
        }
        Metric::Recovery => {
            let is_meant = |index: usize| window.fault == Some(index) || window.is_whole_load;
            let faults = timeline.faults.iter().enumerate().filter(|(index, _)| is_meant(*index));
            let longest = Recovery::longest(faults.filter_map(|(_, fault)| fault.described.recovery));
            Ok(longest.ok_or(NotMeasured::NoRecovery)?.figure().based_on(load.achieved))
        }
        Metric::Members(resource) => of_members(resource, statistics, window, load.achieved),
        Metric::AttemptsPerSuccess | Metric::ShedShare | Metric::FailedShare | Metric::UnknownShare | Metric::ConflictShare => {
            load.quotient(metric)
        }
    }
}

pub(crate) fn lease_lateness(expiry: Option<LeaseExpiry>) -> Measured {
    let expiry = expiry.unwrap_or_default();
    let (worst, is_overdue) = expiry.worst().ok_or(NotMeasured::NoExpiry)?;
    let figure = Figure::milliseconds(worst).at_least_for(is_overdue.then_some(Unfinished::Lease));
    Ok(figure.up_to(expiry.untimed_at_most(), Unfinished::KeepAlive))
}

/// A resource, on the member that needed most of it. A member that could not be measured may have needed more.
fn of_members(resource: Resource, statistics: &Statistics, window: &Window, operations: u64) -> Measured {
    let resources = statistics.resources.during(window);
    let exact = |value: f64| Figure::exact(value, Metric::Members(resource).unit()).based_on(operations);
    let figure = match resource {
        Resource::Disk(write, statistic) if statistic != Statistic::Mean => {
            let members = resources
                .members
                .iter()
                .filter_map(|member| Some((member, member.disk(write)?.count, member.disk(write)?.bucket(statistic)?)));
            let slowest = members.rev().max_by(|one, other| one.2.ceiling_ms().total_cmp(&other.2.ceiling_ms()));
            slowest.map(|(member, writes, bucket)| Figure {
                precision: Precision::Bucket(bucket),
                is_uncertain: writes < statistic.operations_min(),
                member: Some(member.name.clone()),
                ..Figure::milliseconds(bucket.figure_ms()).based_on(writes)
            })
        }
        Resource::Memory | Resource::Database => {
            let at_most = statistics.resources.size_after(resource, window).unwrap_or(0.0);
            statistics.resources.peak(resource, window).map(|peak| exact(peak).up_to(at_most, Unfinished::Growth))
        }
        // These are means, which the time after a sell-out must not lower.
        Resource::Processor | Resource::Disk(..) => {
            let in_sale = window.sold_out.and_then(|_| statistics.resources.during(&window.until_sold_out()).most(resource));
            resources.most(resource).map(|most| match in_sale {
                Some(in_sale) if in_sale > most => Figure { caveat: Some("until the sell-out"), ..exact(in_sale) },
                _ => exact(most),
            })
        }
    };
    let figure = figure.ok_or(match resource {
        Resource::Disk(write, _) if !resources.members.is_empty() => NotMeasured::NoDiskWrites(write),
        _ => NotMeasured::NoMemberMetrics,
    })?;
    let unmeasured = statistics.resources.unmeasured(resource, window, &resources);
    Ok(figure.at_least_for((!unmeasured.is_empty()).then_some(Unfinished::Members(unmeasured))))
}

/// The latencies of one kind of operation in one window, on one clock.
struct Latencies<'run> {
    statistics: &'run Statistics,
    window: &'run Window,
    operation: Timed,
    clock: Clock,
}

impl Latencies<'_> {
    fn samples(&self) -> impl Iterator<Item = Sample> {
        // An order that failed might have been a sale, so an objective on the sales must know of it.
        let is_failed_sale = |sample: &Sample| {
            self.operation == Timed::SoldPurchase && sample.purpose == Purpose::Purchase && sample.outcome == Outcome::Error
        };
        let covered = self.statistics.samples.due(self.window.due()).filter(|sample| sample.counts_in(self.window));
        covered.filter(move |sample| sample.is_of(self.operation) || is_failed_sale(sample))
    }

    fn of_cluster(&self, statistic: Statistic, lines: &[LatencyLine]) -> Measured {
        if let Timed::Delivery(member) = self.operation {
            let line = line_of(lines, self.operation, &self.window.name, self.clock).ok_or(NotMeasured::NoLatency)?;
            let figure = self.figure(line.figure(statistic).value, line.count, statistic, Precision::Exact);
            let doubt = self.statistics.deliveries.at_most(member, statistic);
            return Ok(doubt.into_iter().fold(figure, |figure, (at_most, unfinished)| figure.up_to(at_most, unfinished)));
        }
        let (latencies, is_of_sales) = (Distribution::collect(self.samples(), self.clock), self.operation == Timed::SoldPurchase);
        if latencies.count() == 0 && latencies.unmeasured.sold_out > 0 && latencies.unmeasured.rejected == 0 {
            return Err(NotMeasured::SoldOut);
        }
        if latencies.count() == 0 || is_of_sales && self.statistics.sales.is_empty() {
            return Err(if is_of_sales || self.samples().next().is_none() { NotMeasured::NoLatency } else { NotMeasured::NothingTimed });
        }
        // A bound must hold both with and without the sold-out responses, because a buyer may also wait long for a refusal.
        let as_timed = |sample: Sample| Sample { order: None, ..sample };
        let with_refusals = (latencies.unmeasured.sold_out > 0).then(|| Distribution::collect(self.samples().map(as_timed), self.clock));
        let slower = with_refusals.as_ref().filter(|all| all.at_least(statistic) > latencies.at_least(statistic));
        let deciding = slower.unwrap_or(&latencies);
        let precision = Precision::Operations {
            timed: latencies.count(),
            unmeasured: deciding.unmeasured,
            at_most: latencies.clone().at_most_with_errors(statistic).max(deciding.at_most(statistic)),
            is_lower_bound: deciding.is_lower_bound(statistic),
            timeout: self.timeout(),
            without_refusals: slower.map(|_| latencies.at_least(statistic)),
        };
        Ok(self.figure(deciding.at_least(statistic), latencies.count(), statistic, precision))
    }

    fn of_slowest(&self, statistic: Statistic) -> Measured {
        let members = by_member(self.samples(), self.clock);
        let timed = || members.iter().filter(|(_, latencies)| latencies.count() > 0);
        let slowest = timed().max_by(|(_, one), (_, other)| one.at_least(statistic).total_cmp(&other.at_least(statistic)));
        let (member, latencies) = slowest.ok_or(NotMeasured::NoMemberLatency)?;
        // An operation that was cut short before it reached a member might have gone to any of them.
        let at_most = |latencies: &Distribution| {
            let mut latencies = latencies.clone();
            self.samples()
                .filter(|sample| sample.member.is_none() && sample.outcome.is_lower_bound())
                .for_each(|sample| latencies.add(&sample));
            latencies.at_most_with_errors(statistic)
        };
        let value = latencies.at_least(statistic);
        let of_all = Distribution::collect(self.samples(), self.clock);
        let precision = Precision::Operations {
            timed: of_all.count(),
            unmeasured: of_all.unmeasured,
            at_most: members.values().map(at_most).fold(value, f64::max),
            is_lower_bound: timed().any(|(_, latencies)| latencies.is_lower_bound(statistic)),
            timeout: self.timeout(),
            without_refusals: None,
        };
        Ok(Figure { member: Some(member.name()), ..self.figure(value, latencies.count(), statistic, precision) })
    }

    fn figure(&self, value: f64, samples: u64, statistic: Statistic, precision: Precision) -> Figure {
        let Self { statistics, window, operation, .. } = self;
        let is_disturbed = !matches!(operation, Timed::Delivery(_)) && statistics.timeline.disturbed(window.from, window.until, 0);
        let caveat = statistics.model.and_then(LoadModel::stall_caveat).filter(|_| is_disturbed);
        Figure { precision, is_uncertain: samples < statistic.operations_min(), caveat, ..Figure::milliseconds(value).based_on(samples) }
    }

    fn timeout(&self) -> Timeout {
        match self.operation {
            Timed::All(purpose) if Origin::of(purpose) == Origin::Maintenance => Timeout::Maintenance,
            _ if self.statistics.model == Some(LoadModel::Program) => Timeout::Program,
            _ => Timeout::Load,
        }
    }
}
