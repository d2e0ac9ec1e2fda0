//! The second stage: turns what the observers gathered into figures. Nothing changes a measurement afterwards.

use std::collections::BTreeSet;

use ticketcd_base::settings::metric::Timed;
use ticketcd_base::settings::period::Period;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_judge::core::verdict::{EventStock, Finding, RevenueRow, TicketSales};
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;
use ticketcd_judge::etcd::protocol::walkthrough::Walkthrough;
use ticketcd_judge::etcd::reads::RANGES_WITHOUT_LEASES;

use super::diagnosis::{Diagnosis, Symptoms};
use super::reading::{Observers, Record};
use super::run::Run;
use crate::deciding::result::TicketsResult;
use crate::deciding::{capacity, long_run, objectives};
use crate::measuring::availability::LoadAvailability;
use crate::measuring::coverage::Coverage;
use crate::measuring::coverage_points::CoveragePoint;
use crate::measuring::drivers::DriverResult;
use crate::measuring::emergency_stop::EmergencyStop;
use crate::measuring::figures::{self, Reading};
use crate::measuring::latency::{self, Clock, LatencyLine, Order, PercentileDistribution};
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::list_sizes::Lists;
use crate::measuring::majority::WriteWithoutMajority;
use crate::measuring::member_figures::{self, MemberFigures};
use crate::measuring::member_outages::MemberOutage;
use crate::measuring::order_book::Orders;
use crate::measuring::outages::Charge;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::resources::ResourcesResult;
use crate::measuring::series::{self, SecondResult};
use crate::measuring::settling::Settling;
use crate::measuring::statistics::{LoadModel, LoadResult, Statistics};
use crate::measuring::upgrade::{self, UpgradeStepResult};
use crate::measuring::watchers::WatchersResult;
use crate::measuring::windows::{FaultHistory, FaultResult, Timeline, Window};

/// What happened in a run. A field without a comment becomes the field of the same name in the result.
pub(super) struct Measurements {
    /// The samples behind the figures, which objectives and exports need.
    pub(super) statistics: Statistics,
    /// The findings of the checks, without the figures that the checks computed.
    pub(super) findings: Vec<Finding>,
    /// What was sold over time, if the run was a sale.
    pub(super) sales: Option<TicketSales>,
    /// How large the lists were, if the load read any.
    pub(super) lists: Option<Lists>,
    /// How many reads of keys only were accepted without their leases.
    pub(super) reads_without_leases: Option<u64>,
    /// What the figures say about the bottleneck and the members.
    pub(super) diagnosis: Diagnosis,
    /// Every metric that the result stores or an objective asks for.
    pub(super) readings: Vec<Reading>,
    pub(super) load: LoadResult,
    pub(super) latency: Vec<LatencyLine>,
    pub(super) distributions: Vec<PercentileDistribution>,
    pub(super) series: Vec<SecondResult>,
    pub(super) availability: Option<LoadAvailability>,
    pub(super) faults: Vec<FaultResult>,
    pub(super) upgrade: Vec<UpgradeStepResult>,
    pub(super) write_without_majority: Option<WriteWithoutMajority>,
    pub(super) leadership: Vec<LeaderPeriod>,
    pub(super) leader_changes: Option<u64>,
    pub(super) member_outages: Vec<MemberOutage>,
    pub(super) member_figures: Vec<MemberFigures>,
    pub(super) resources: ResourcesResult,
    pub(super) drivers: Vec<DriverResult>,
    pub(super) watchers: Option<WatchersResult>,
    pub(super) tickets: Option<TicketsResult>,
    pub(super) revenue: Vec<RevenueRow>,
    pub(super) stock: Vec<EventStock>,
    pub(super) coverage: Coverage,
    pub(super) walkthroughs: Vec<Walkthrough>,
}

pub(super) fn measure(
    run: &Run<'_>,
    observers: Observers,
    mut findings: Vec<Finding>,
    record: &Record,
    orders_of_fans: Option<Orders>,
) -> Measurements {
    let Observers {
        mut statistics,
        emergency_stop,
        settling,
        majority,
        coverage_points,
        list_sizes,
        sale_points,
        member_outages,
        walkthroughs,
    } = observers;

    let reads_without_leases = RANGES_WITHOUT_LEASES.count_in(&findings);
    let sales = findings.iter_mut().find_map(|finding| finding.sales.take());
    // A restore removes the later sales from the log, so the sale would seem to have ended early.
    if let Some(sales) = &sales
        && record.losses.is_empty()
    {
        sale_points.mark_late_faults(sales, &mut statistics.timeline);
    }
    // This removes the checks that had nothing to examine, so it comes before their figures are taken.
    let coverage = statistics.reliance.conclude(&run.info, &mut findings, &statistics.timeline.faults);
    let mut reached = coverage_points.into_reached(&findings);
    let revenue = findings.iter_mut().flat_map(|finding| std::mem::take(&mut finding.revenue)).collect();
    let stock = findings.iter_mut().flat_map(|finding| std::mem::take(&mut finding.stock)).collect();
    let lease_expiry = LeaseExpiry::extract(&mut findings);

    let Completed { statistics, latency, distributions } =
        complete(run, statistics, sales.as_ref(), lease_expiry, emergency_stop, orders_of_fans);
    let timeline = &statistics.timeline;
    let window = timeline.load();
    let member_count = run.info.members.len();

    if let Some(sales) = &sales {
        let has_installed_snapshot = reached.contains(&CoveragePoint::SnapshotInstalled);
        reached.extend(sale_points.into_reached(sales, &findings, &statistics, has_installed_snapshot));
    }
    let load = load(run, &statistics, settling.as_ref());
    let faults = faults(&statistics);
    let availability = statistics.outages.of_load(timeline);
    let leadership = statistics.outages.leader_periods(timeline);
    let member_outages = window.as_ref().map(|window| member_outages.finish(member_count, window)).unwrap_or_default();
    let symptoms = Symptoms {
        run,
        statistics: &statistics,
        load: &load,
        latency: &latency,
        availability: availability.as_ref(),
        faults: &faults,
        member_outages: &member_outages,
    };

    let objectives = run.terms().map(|terms| capacity::of_the_run(terms, &statistics)).unwrap_or_default();
    let wanted = figures::all_and(objectives::wanted(&objectives), &statistics);

    Measurements {
        readings: figures::read(&wanted, &statistics, &latency),
        lists: list_sizes.finish(),
        diagnosis: symptoms.diagnose(),
        series: series::seconds(&statistics),
        upgrade: upgrade::steps(&statistics, &faults, &latency, &run.info.etcd.version),
        write_without_majority: majority.finish(timeline),
        leader_changes: window.as_ref().and_then(|window| timeline.leadership.changes(window.from..window.until, window.owns_its_end)),
        member_figures: member_figures::measure(&statistics, member_count, &member_outages, &leadership),
        resources: window.as_ref().map(|window| statistics.resources.during(window)).unwrap_or_default(),
        drivers: statistics.resources.drivers.results(&run.info.drivers, window.as_ref()),
        watchers: statistics.deliveries.watchers(load.seconds),
        tickets: sales.as_ref().map(|sales| tickets(sales, timeline)),
        coverage: Coverage { missed_situations: missed_situations(run, &load, &reached), coverage_points: reached, ..coverage },
        walkthroughs: walkthroughs.finish(),
        statistics,
        findings,
        sales,
        reads_without_leases,
        load,
        latency,
        distributions,
        availability,
        faults,
        leadership,
        member_outages,
        revenue,
        stock,
    }
}

/// Statistics from which every metric can be measured, and the latencies that were needed to complete them.
struct Completed {
    statistics: Statistics,
    latency: Vec<LatencyLine>,
    distributions: Vec<PercentileDistribution>,
}

/// Adds what the statistics cannot count from events: facts from the checks, and the metrics that are derived from latencies.
fn complete(
    run: &Run<'_>,
    mut statistics: Statistics,
    sales: Option<&TicketSales>,
    lease_expiry: Option<LeaseExpiry>,
    emergency_stop: Option<EmergencyStop>,
    orders_of_fans: Option<Orders>,
) -> Completed {
    statistics.finish(sales);
    if let Some(orders) = orders_of_fans {
        statistics.fates = orders.into_fates(&statistics);
    }
    // Earlier versions recorded only the holds themselves.
    statistics.is_staged = run.info.is_staged || statistics.timeline.faults.iter().any(|fault| fault.described.held_seconds.is_some());
    statistics.lease_expiry = lease_expiry;
    statistics.breach = emergency_stop.and_then(EmergencyStop::into_breach);

    let load_seconds = statistics.load().seconds;
    let windows = statistics.timeline.windows_up_to(long_run::listed_faults(load_seconds, statistics.timeline.faults.len()));
    let order = if run.info.sources().has_orders { Order::OfMetrics } else { Order::ByFrequency };
    let (mut latency, distributions) = latency::measure(&statistics.samples, &windows, order);
    latency.extend(statistics.deliveries.lines(load_seconds));

    statistics.capacity = capacity(run, &statistics, &latency);
    statistics.keys_per_second = keys_per_second(run, &latency);
    Completed { statistics, latency, distributions }
}

/// `None` unless the load searched for the highest sustainable rate.
fn capacity(run: &Run<'_>, statistics: &Statistics, latency: &[LatencyLine]) -> Option<CapacityResult> {
    let terms = run.terms()?;
    if !run.info.sources().has_orders || !terms.arrivals.is_search() {
        return None;
    }
    capacity::result(statistics, &terms.objectives, latency, run.info.testbed.members_on_this_host)
}

/// `None` unless the workload is `kv`, with transactions.
fn keys_per_second(run: &Run<'_>, latency: &[LatencyLine]) -> Option<f64> {
    if !run.info.sources().has_planned_requests {
        return None;
    }
    let keys_per_txn = run.terms()?.keys_per_txn?;
    let rate =
        |purpose| latency::line_of(latency, Timed::All(purpose), &Period::Steady, Clock::Response).map_or(0.0, |line| line.per_second);
    Some(rate(Purpose::Put) + f64::from(keys_per_txn) * rate(Purpose::Txn))
}

fn load(run: &Run<'_>, statistics: &Statistics, settling: Option<&Settling>) -> LoadResult {
    let sources = run.info.sources();
    let window = statistics.timeline.load();
    // The live page can add faults to any scenario, so even a constant load may have had no chance to settle.
    let settling = if statistics.timeline.faults.is_empty() { settling } else { None };
    let has_schedule = statistics.model == Some(LoadModel::OpenLoop);
    LoadResult {
        members: if sources.has_planned_requests { run.terms().map(|terms| terms.members) } else { None },
        start_lateness: if has_schedule { statistics.start_lateness() } else { None },
        in_flight_peak: window.as_ref().map(|window| statistics.in_flight.peak(window)),
        keys_per_second: statistics.keys_per_second,
        steady_state: settling.and_then(Settling::state),
        slow_start: settling.and_then(|settling| settling.slow_start(statistics)),
        connections: statistics.connections.result(),
        interruptions: window.as_ref().map(|window| statistics.resources.drivers.interruptions_of_any_length(window)).unwrap_or_default(),
        ..statistics.load()
    }
}

fn faults(statistics: &Statistics) -> Vec<FaultResult> {
    let timeline = &statistics.timeline;
    let failed_operations = statistics.failed_operations.by_fault(timeline);
    let shed_operations = statistics.shed_by_fault();
    let own_share = statistics.outages.by_fault(timeline, Charge::Share);
    let in_full = statistics.outages.by_fault(timeline, Charge::InFull);
    let describe = |(index, fault): (usize, &FaultHistory)| {
        let end = fault.until.unwrap_or(Nanos::MAX);
        FaultResult {
            in_flight: fault.from.map(|from| statistics.in_flight.at(from)),
            in_flight_peak: fault.from.map(|from| statistics.in_flight.peak(&Window { from, until: end, ..Window::default() })),
            requests_met: fault.from.map(|from| statistics.in_flight.requests_between(from, end)),
            types_sold_out: fault.from.map_or(0, |from| statistics.types_sold_out(from, end)),
            availability: own_share[index].clone(),
            availability_during: if in_full[index] == own_share[index] { None } else { in_full[index].clone() },
            failed_operations: fault.from.map(|_| failed_operations[index]),
            shed_operations: shed_operations[index],
            start_seconds: fault.from.map(|from| timeline.seconds(from)),
            end_seconds: fault.until.map(|until| timeline.seconds(until)),
            without_sales_seconds: fault.from.and_then(|from| series::without_sales(&statistics.sales, from, fault.until)),
            trouble: trouble(fault, statistics),
            ..fault.described.clone()
        }
    };
    timeline.faults.iter().enumerate().map(describe).collect()
}

/// What went wrong with a fault. If one was not injected and the history gives no reason, the run was over before it could begin.
fn trouble(fault: &FaultHistory, statistics: &Statistics) -> Option<String> {
    if fault.was_pending && statistics.breach.is_some() {
        return Some("a missed objective stopped the load before the fault could begin".to_owned());
    }
    if fault.described.trouble.is_some() || fault.from.is_some() {
        return fault.described.trouble.clone();
    }
    Some(format!("the run {} before the fault could begin", if statistics.interrupted { "was interrupted" } else { "ended" }))
}

fn tickets(sales: &TicketSales, timeline: &Timeline) -> TicketsResult {
    let in_faults = sales.sold_out_at.iter().filter(|at| timeline.disturbed(**at, at.saturating_add(1), 0));
    let last_sale = sales.curve.last().zip(timeline.load()).and_then(|(point, load)| point.at.checked_sub(load.from));
    TicketsResult {
        stock: sales.stock,
        sold: sales.sold,
        types: sales.types,
        types_sold_out: sales.sold_out_at.len() as u64,
        types_sold_out_in_faults: in_faults.count() as u64,
        last_sale_seconds: last_sale.map(ticketcd_history::seconds),
    }
}

/// The situations of a sale that the scenario is meant to reach, and that the run did not reach.
fn missed_situations(run: &Run<'_>, load: &LoadResult, reached: &BTreeSet<CoveragePoint>) -> BTreeSet<CoveragePoint> {
    let Some(terms) = run.terms() else { return BTreeSet::new() };
    // A shop that accepts orders and decides later does not show why it refused one, or when it sold the last ticket.
    let decides_later = load.accepted() > 0;
    let is_hidden = |point: CoveragePoint| decides_later && (point.is_refusal() || point == CoveragePoint::FaultInMidSale);
    terms.reaches.iter().copied().filter(|point| point.is_of_sale() && !is_hidden(*point) && !reached.contains(point)).collect()
}
