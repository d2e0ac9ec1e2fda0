//! The figure of each metric in a part of the run. This is the only place that computes one. Without samples there is no figure, rather
//! than a good one.

mod latencies;

use std::cell::OnceCell;

use ticketcd_base::settings::metric::{Access, Metric, Resource, Statistic, Unit};
use ticketcd_base::settings::period::Period;

use self::latencies::Latencies;
use crate::measuring::attempts::AttemptsResult;
use crate::measuring::availability::AvailabilityResult;
use crate::measuring::figure::{Caveat, Figure, Measured, NotMeasured, Precision, Unfinished};
use crate::measuring::latency::{LatencyLine, grants_per_second, per_second, succeeded_in};
use crate::measuring::recovery::Recovery;
use crate::measuring::resources::ResourcesResult;
use crate::measuring::statistics::{LoadResult, Statistics};
use crate::measuring::windows::Window;

/// Measures a single metric. To measure several in one part of the run, keep a [`Part`].
pub(crate) fn measure(metric: Metric, phase: &Period, statistics: &Statistics, lines: &[LatencyLine]) -> Measured {
    let window = statistics.timeline.windows().into_iter().find(|window| window.name == *phase).ok_or_else(|| missing(phase))?;
    Part::new(&window, statistics, &statistics.load(), lines).measure(metric)
}

/// Why nothing can be measured in a phase that the run does not have.
pub(crate) fn missing(phase: &Period) -> NotMeasured {
    if phase.is_steady() { NotMeasured::NoLoad } else { NotMeasured::NoPhase(phase.to_string()) }
}

/// A part of the run. It keeps what its metrics share, because each of those things takes a pass over the samples.
pub(crate) struct Part<'run> {
    window: &'run Window,
    statistics: &'run Statistics,
    load: &'run LoadResult,
    lines: &'run [LatencyLine],
    latencies: OnceCell<Latencies<'run>>,
    availability: OnceCell<AvailabilityResult>,
    resources: OnceCell<ResourcesResult>,
}

impl<'run> Part<'run> {
    pub(crate) fn new(window: &'run Window, statistics: &'run Statistics, load: &'run LoadResult, lines: &'run [LatencyLine]) -> Self {
        Self { window, statistics, load, lines, latencies: OnceCell::new(), availability: OnceCell::new(), resources: OnceCell::new() }
    }

    pub(crate) fn measure(&self, metric: Metric) -> Measured {
        let Self { window, statistics, load, .. } = *self;
        let timeline = &statistics.timeline;
        let exact = |value: f64, samples: u64| Ok(Figure::exact(value, metric.unit()).based_on(samples));
        let latencies = || self.latencies.get_or_init(|| Latencies::collect(statistics, window));
        match metric {
            _ if statistics.is_staged && metric.is_timing() => Err(NotMeasured::Staged),
            Metric::Fates(metric) => statistics.fates.as_ref().ok_or(NotMeasured::NoOrder)?.measure(metric),
            Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. }
                if window.is_sold_out(window.from) && !operation.is_housekeeping() =>
            {
                Err(NotMeasured::SoldOut)
            }
            Metric::Latency { operation, clock, statistic } => latencies().of_cluster(operation, clock, statistic, self.lines),
            Metric::SlowestMember { operation, clock, statistic } => latencies().of_slowest(operation, clock, statistic),
            Metric::PurchasesPerSecond => self.purchases_per_second(),
            Metric::OperationsPerSecond if window.until <= window.from => Err(NotMeasured::NoDuration),
            Metric::OperationsPerSecond => exact(load.operations_per_second, load.rated_successes()),
            Metric::KeysPerSecond => exact(statistics.keys_per_second.ok_or(NotMeasured::NoTransaction)?, load.succeeded_in_time()),
            Metric::GrantsPerSecond => {
                exact(grants_per_second(self.lines, &window.name).ok_or(NotMeasured::NoGrant)?, load.succeeded_in_time())
            }
            Metric::Capacity => Ok(statistics.capacity.as_ref().ok_or(NotMeasured::NoSearch)?.figure().based_on(load.achieved)),
            Metric::ShedShare => shed_share(load),
            Metric::FailedShare => failed_share(load),
            Metric::UnknownShare => unknown_share(load),
            Metric::ConflictShare => conflict_share(load),
            Metric::AttemptsPerSuccess => {
                let attempts: AttemptsResult = load.attempts.ok_or(NotMeasured::NoSwap)?;
                exact(attempts.per_success().ok_or(NotMeasured::NoSwap)?, attempts.all())
            }
            Metric::Outage(access) => self.outage(access),
            Metric::LeaderOutage => {
                let outage = self.availability().leader_outage.ok_or(NotMeasured::NoLeaderReported)?;
                Ok(outage.figure().based_on(statistics.outages.requests(None, window)))
            }
            Metric::FailedRequests => {
                let failed = self.availability().failed_requests;
                match statistics.outages.requests(None, window).max(failed) {
                    0 => Err(NotMeasured::NoRequest),
                    requests => Ok(Figure { caveat: self.overlap(), ..exact(failed as f64, requests)? }),
                }
            }
            Metric::LeaderChanges => {
                let changes = timeline.leadership.changes(window.from..window.until, window.owns_its_end);
                let changes = changes.ok_or(NotMeasured::NoLeaderReported)?;
                let is_open = window.owns_its_end && timeline.leadership.is_lost_for_good(window.until);
                Ok(exact(changes as f64, load.achieved)?.at_least_for(is_open.then_some(Unfinished::Outage)))
            }
            Metric::Recovery => {
                let is_meant = |index: usize| window.fault == Some(index) || window.is_whole_load;
                let faults = timeline.faults.iter().enumerate().filter(|(index, _)| is_meant(*index));
                let longest = Recovery::longest(faults.filter_map(|(_, fault)| fault.described.recovery));
                Ok(longest.ok_or(NotMeasured::NoRecovery)?.figure().based_on(load.achieved))
            }
            Metric::LeaseLateness => {
                let expiry = statistics.lease_expiry.unwrap_or_default();
                let (worst, is_overdue) = expiry.worst().ok_or(NotMeasured::NoExpiry)?;
                let figure = exact(worst, load.achieved)?.at_least_for(is_overdue.then_some(Unfinished::Lease));
                Ok(figure.up_to(expiry.untimed_at_most(), Unfinished::KeepAlive))
            }
            Metric::Members(resource) => self.of_members(resource),
        }
    }

    fn purchases_per_second(&self) -> Measured {
        let Self { window, statistics, load, .. } = *self;
        let has_sold_own_order = || statistics.samples.due(window.due()).any(|sample| sample.sold);
        // The last responses to earlier orders say nothing about the rate during a fault.
        let has_only_last_responses = window.fault.is_some() && window.is_sold_out(window.until) && !has_sold_own_order();
        if window.is_sold_out(window.from) || has_only_last_responses {
            return Err(NotMeasured::SoldOut);
        }
        if window.until <= window.from {
            return Err(NotMeasured::NoDuration);
        }
        if load.accepted() > 0 {
            return Err(NotMeasured::OnlyAccepted);
        }
        if load.orders() == 0 {
            return Err(NotMeasured::NoOrder);
        }
        let (_, sold) = succeeded_in(&statistics.samples, window);
        Ok(Figure::exact(per_second(sold, window.until_sold_out().seconds()), Unit::PerSecond).based_on(sold))
    }

    fn availability(&self) -> &AvailabilityResult {
        self.availability.get_or_init(|| self.statistics.outages.in_window(self.window, &self.statistics.timeline))
    }

    fn overlap(&self) -> Option<Caveat> {
        let window = self.window;
        let has_overlap = window.fault.is_some() && self.statistics.timeline.active(window.from, window.until).nth(1).is_some();
        has_overlap.then_some(Caveat::OverlappingFault)
    }

    fn outage(&self, access: Access) -> Measured {
        let requests = self.statistics.outages.requests(Some(access), self.window);
        // A program that was idle throughout never waited, which does not show that the cluster was up.
        let outage = self.availability().outage(access).filter(|outage| outage.seconds > 0.0 || requests > 0);
        let outage = outage.ok_or(NotMeasured::NoRequestOf(access))?;
        Ok(Figure { caveat: self.overlap(), ..outage.figure().based_on(requests) })
    }

    /// A resource, on the member that needed most of it. A member that could not be measured may have needed more.
    fn of_members(&self, resource: Resource) -> Measured {
        let Self { window, statistics, load, .. } = *self;
        let resources = self.resources.get_or_init(|| statistics.resources.during(window));
        let exact = |value: f64| Figure::exact(value, Metric::Members(resource).unit()).based_on(load.achieved);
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
                    Some(in_sale) if in_sale > most => Figure { caveat: Some(Caveat::UntilSellOut), ..exact(in_sale) },
                    _ => exact(most),
                })
            }
        };
        let figure = figure.ok_or(match resource {
            Resource::Disk(write, _) if !resources.members.is_empty() => NotMeasured::NoDiskWrites(write),
            _ => NotMeasured::NoMemberMetrics,
        })?;
        let unmeasured = statistics.resources.unmeasured(resource, window, resources);
        Ok(figure.at_least_for((!unmeasured.is_empty()).then_some(Unfinished::Members(unmeasured))))
    }
}

fn share(part: u64, all: u64, if_none: NotMeasured) -> Measured {
    if all == 0 { Err(if_none) } else { Ok(Figure::exact(part as f64 / all as f64, Unit::Share).based_on(all)) }
}

fn shed_share(load: &LoadResult) -> Measured {
    match load.sale {
        Some(sale) => share(sale.counts.outcomes.shed, sale.counts.outcomes.due(), NotMeasured::SoldOut),
        None => share(load.shed, load.offered, NotMeasured::NothingDue),
    }
}

fn failed_share(load: &LoadResult) -> Measured {
    let (failed, ended) = load.failed_of_ended();
    let figure = share(failed, ended, if load.sale.is_some() { NotMeasured::SoldOut } else { NotMeasured::NothingEnded })?;
    Ok(Figure { caveat: (load.shed > 0).then_some(Caveat::ShedLeftOut), ..figure })
}

fn unknown_share(load: &LoadResult) -> Measured {
    match load.sale {
        Some(sale) => share(sale.unknown, sale.unrefused_orders(), NotMeasured::SoldOut),
        None if load.orders() == 0 => share(load.unknown_operations, load.achieved, NotMeasured::NothingEnded),
        None => share(load.unknown, load.orders(), NotMeasured::NoOrder),
    }
}

fn conflict_share(load: &LoadResult) -> Measured {
    match load.sale {
        Some(sale) => share(sale.orders.gave_up, sale.unrefused_orders(), NotMeasured::SoldOut),
        None => share(load.order_counts().gave_up, load.orders(), NotMeasured::NoOrder),
    }
}
