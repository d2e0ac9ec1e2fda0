//! The load.

use std::time::Duration;

use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{check_member, span, span_or_none, within_load};
use ticketcd_base::settings::types::{Arrivals, Cancellations, Dataset, Housekeeping, Pinning, Queries, Watchers};
use ticketcd_base::settings::units::Rate;
use ticketcd_history::driver::DRIVERS_MAX;
use ticketcd_history::quantity::counted;
use ticketcd_load::settings::Load;
use ticketcd_load::table::Workload;
use ticketcd_load::workload::{SizeScope, check_weights};
use ticketcd_report::numbers::count;
use ticketcd_shop::shop::purchase::{Strategy, StrategyScope};
use ticketcd_testbed::fault::Plan;
use ticketcd_testbed::fault::settings::ScheduledFault;
use ticketcd_testbed::testbed::{Backend, Cluster, CoordinatorSite};

use super::super::Scenario;
use super::{Checked, Problem, between};

pub(super) fn load(Scenario { load, dataset, cluster, .. }: &Scenario) -> Checked {
    between("load.buyers", load.buyers, 1, limits::BUYERS_MAX)?;
    between("load.buyers_per_user", load.buyers_per_user, 1, limits::BUYERS_MAX)?;
    in_flight_min(load)?;
    placement(load, cluster.backend)?;
    span("load.duration", load.duration, limits::SPAN_MAX)?;
    span_or_none("load.warm_up", load.warm_up, limits::SPAN_MAX)?;
    arrivals(load)?;
    check_weights("load.mix", &load.weights())?;
    cancel(load)?;
    between("load.quantity_max", load.quantity_max, 1, limits::QUANTITY_MAX)?;
    between("load.quantity_min", load.quantity_min, 1, limits::QUANTITY_MAX)?;
    if load.quantity_min > load.quantity_max {
        let problem = Problem::new(
            "load.quantity_min",
            format!("{} is more than load.quantity_max, which is {}", load.quantity_min, load.quantity_max),
        );
        return Err(problem.range("1 to `quantity_max`").help("raise load.quantity_max too"));
    }
    between("load.types_max", load.types_max, 1, limits::TICKET_TYPES_MAX.into())?;
    if dataset.catalogue.is_none() && load.types_max > dataset.ticket_types.into() {
        let types = dataset.ticket_types;
        return Err(Problem::new("load.types_max", format!("{} is more than dataset.ticket_types, which is {types}", load.types_max)));
    }
    span("load.timeout", load.timeout, limits::TIMEOUT_MAX)?;
    if let Some(bound) = load.wait_bound {
        span("load.wait_bound", bound, limits::SPAN_MAX)?;
    }
    keep_alive(load)?;
    let txn_operations_max = cluster.txn_operations_max();
    strategy("load.strategy", &load.strategy, load, txn_operations_max)?;
    alternatives(load, txn_operations_max)?;
    operations(load)?;
    housekeeping(&load.housekeeping)?;
    between("load.channels", load.channels.into(), 1, limits::CHANNELS_MAX.into())
}

/// A load with a total ends when it has reached it, so a fault must wait for the sale or be due before that can happen.
pub(super) fn total(Scenario { load, faults, random_faults, .. }: &Scenario) -> Checked {
    let Some(total) = load.total else { return Ok(()) };
    between("load.total", total, 1, limits::OPERATIONS_MAX)?;
    let earliest_end = if load.arrivals.is_closed() { Duration::ZERO } else { load.duration_at(load.offered_rate()) };
    let may_be_late = |(due, fault): (Duration, &ScheduledFault)| !fault.waits_for_sale() && due >= earliest_end;
    if Plan::due_times(faults).into_iter().zip(faults).any(may_be_late) || random_faults.is_some() {
        let problem = Problem::new("load.total", "the load could end before the scenario's faults are due");
        return Err(problem.help("run without faults (--no-faults), or give the load a duration instead"));
    }
    if matches!(load.arrivals, Arrivals::Ramp(_) | Arrivals::Spike(_) | Arrivals::Search(_)) {
        let problem = Problem::new("load.total", "a load whose rate changes over time cannot end after a number of operations");
        return Err(problem.help("set a constant rate with --rate, or give the load a duration instead"));
    }
    Ok(())
}

fn in_flight_min(load: &Load) -> Checked {
    let Some(minimum) = load.in_flight_min.filter(|minimum| *minimum > load.clients()) else { return Ok(()) };
    let message =
        format!("{minimum} requests can never be in flight, because each of the {} clients sends one request at a time", load.clients());
    Err(Problem::new("load.in_flight_min", message)
        .range("0 to `buyers`")
        .help("raise load.buyers, or drop the requirement with --set load.in_flight_min=0"))
}

/// Whether the load can run in other processes than this one, if it is to.
fn placement(load: &Load, backend: Backend) -> Checked {
    if let Some(drivers) = load.drivers {
        between("load.drivers", drivers.into(), 1, DRIVERS_MAX.into())?;
        if u32::from(drivers) > load.clients() {
            let problem =
                Problem::new("load.drivers", format!("{drivers} drivers cannot share only {}", counted(load.clients().into(), "client")));
            return Err(problem.help(if load.fans.is_some() {
                "use fewer drivers, or more fans"
            } else {
                "use fewer drivers, or raise load.buyers"
            }));
        }
    }
    if matches!(load.strategy, Strategy::Command(_))
        && (load.drivers.is_some() || backend.coordinator_site() != CoordinatorSite::ThisMachine)
    {
        return Err(Problem::new("load.strategy", "this strategy runs a local script, which drivers and pods cannot access")
            .help("use another strategy, or run without drivers and Kubernetes"));
    }
    Ok(())
}

/// `members` is the size of the cluster, which for an existing one is known only once it has been looked at.
pub(super) fn only_members(load: &Load, members: u8) -> Checked {
    if !load.only_members.is_empty() && load.members != Pinning::Pinned {
        return Err(Problem::new("load.only_members", "only pinned clients can be kept on chosen members")
            .help("set load.members = \"pinned\", and leave out --target-leader"));
    }
    (0..).zip(&load.only_members).try_for_each(|(position, target)| check_member(format!("load.only_members.{position}"), *target, members))
}

fn keep_alive(load: &Load) -> Checked {
    span_or_none("load.keep_alive.interval", load.keep_alive.interval, limits::TIMEOUT_MAX)?;
    span("load.keep_alive.timeout", load.keep_alive.timeout, limits::TIMEOUT_MAX)?;
    if load.members != Pinning::Failover && !load.keep_alive.is_default() {
        return Err(Problem::new("load.keep_alive", "these settings have no effect, because clients do not fail over")
            .help("set load.members = \"failover\", or remove them"));
    }
    Ok(())
}

/// The settings of another workload than the shop, beside which nothing of the shop has an effect.
pub(super) fn workload(scenario: &Scenario) -> Checked {
    let load = &scenario.load;
    if load.workload == Workload::Shop {
        return Ok(());
    }
    workload_settings("load.workload", load, &scenario.cluster)?;
    if load.workload_settings().manages_users() && !scenario.cluster.auth {
        let problem =
            Problem::new("load.workload", "this workload adds users and roles, so ticketcd must start the cluster with authentication");
        return Err(problem.help("set cluster.auth = true and use the backend \"local\""));
    }
    let default = Load::default();
    let of_the_shop = [
        ("dataset", scenario.dataset != Dataset::default()),
        ("load.strategy", load.strategy != default.strategy),
        ("load.mix", load.mix != default.mix),
        ("load.quantity_min", load.quantity_min != default.quantity_min),
        ("load.quantity_max", load.quantity_max != default.quantity_max),
        ("load.types_max", load.types_max != default.types_max),
        ("load.buyers_per_user", load.buyers_per_user != default.buyers_per_user),
    ];
    let Some((path, _)) = of_the_shop.into_iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    let message = format!("this setting has no effect, because the {} workload does not sell tickets", load.subject());
    Err(Problem::new(path, message).help("remove this setting, or remove load.workload to run the ticket shop"))
}

/// The settings of a load's workload, which stand in the table with its name below `table`.
pub(super) fn workload_settings(table: &str, load: &Load, cluster: &Cluster) -> Checked {
    let path = format!("{table}.{}", load.workload.name());
    load.workload_settings().check(&path, cluster.txn_operations_max())?;
    let request_bytes_max = (!cluster.exists()).then(|| cluster.limits().request_bytes as u64);
    load.workload_settings().check_sizes(&SizeScope { path: &path, clients: load.buyers, request_bytes_max })?;
    if let Workload::Kv(kv) = &load.workload {
        kv.check_leases_for(&path, load.drivers.map_or(1, u32::from))?;
    }
    Ok(())
}

/// The settings of a strategy, which stand in the table with its name at `path`.
fn strategy(path: &str, strategy: &Strategy, load: &Load, txn_operations_max: u32) -> Checked {
    let Load { types_max, quantity_max, .. } = *load;
    strategy.check(&StrategyScope { path: &format!("{path}.{}", strategy.name()), types_max, quantity_max, txn_operations_max })
}

/// The settings of the strategies that the scenario does not run with by itself.
fn alternatives(load: &Load, txn_operations_max: u32) -> Checked {
    let own = load.strategy.name();
    // A resolved scenario has the defaults of every strategy, and a lower limit of etcd makes only those wrong that are run.
    let txn_operations_max = txn_operations_max.max(limits::TXN_OPERATIONS_OF_ETCD);
    for alternative in load.alternatives.strategies() {
        if alternative.name() == own {
            let message = format!("{own} is the scenario's own strategy, so its settings belong in `load.strategy.{own}`");
            return Err(Problem::new(format!("load.alternatives.{own}"), message)
                .help(format!("write strategy.{own} = {{ ... }} in [load]; load.alternatives is for the other strategies")));
        }
        strategy("load.alternatives", &alternative, load, txn_operations_max)?;
    }
    Ok(())
}

/// The settings of operations other than purchases. They have no effect when the mix has no such operations.
fn operations(load: &Load) -> Checked {
    let Load { mix, queries, cancellations, watchers, .. } = load;
    between("load.cancellations.attempts", cancellations.attempts, 1, limits::ATTEMPTS_MAX)?;
    span_or_none("load.cancellations.back_off", cancellations.back_off, limits::TIMEOUT_MAX)?;
    between("load.boards.open_max", watchers.open_max, 1, limits::WATCHERS_MAX)?;
    between("load.boards.streams", watchers.streams.into(), 1, limits::WATCH_STREAMS_MAX.into())?;
    span_or_none("load.boards.progress_every", watchers.progress_every, limits::SPAN_MAX)?;
    let queried = mix.search + mix.orders + mix.revenue + mix.past_revenue + mix.seat_map;
    for (path, name, weight, is_set, instead) in [
        ("load.queries", "queries", queried, *queries != Queries::default(), "load.mix.search, load.mix.orders or load.mix.revenue"),
        ("load.cancellations", "cancellations", mix.cancel, *cancellations != Cancellations::default(), "load.mix.cancel"),
        ("load.boards", "stock boards", mix.watcher, *watchers != Watchers::default(), "load.mix.board"),
    ] {
        if weight == 0 && is_set {
            return Err(Problem::new(path, format!("these settings have no effect, because the mix has no {name}"))
                .help(format!("set {instead}, or remove them; on the command line --set {path}={{}} removes them")));
        }
    }
    Ok(())
}

fn arrivals(load: &Load) -> Checked {
    match &load.arrivals {
        Arrivals::Closed(closed) => span_or_none("load.arrivals.closed.think", closed.think, limits::SPAN_MAX),
        Arrivals::Constant(constant) => positive("load.arrivals.constant.rate", constant.rate),
        Arrivals::Poisson(poisson) => positive("load.arrivals.poisson.rate", poisson.rate),
        Arrivals::Ramp(ramp) => {
            rate("load.arrivals.ramp.from", ramp.from)?;
            rate("load.arrivals.ramp.to", ramp.to)?;
            if number(ramp.from) == 0.0 { positive("load.arrivals.ramp.to", ramp.to) } else { Ok(()) }
        }
        Arrivals::Spike(spike) => {
            rate("load.arrivals.spike.base", spike.base)?;
            positive("load.arrivals.spike.peak", spike.peak)?;
            span("load.arrivals.spike.for", spike.lasts, limits::SPAN_MAX)?;
            within_load("load.arrivals.spike.at", spike.at, load.duration)
        }
        Arrivals::Search(search) => span("load.arrivals.search.step", search.step, limits::SPAN_MAX),
    }
}

/// The number in a rate: operations per second, or the share.
fn number(rate: Rate) -> f64 {
    match rate {
        Rate::PerSecond(number) | Rate::Share(number) => number,
    }
}

fn rate(path: &str, rate: Rate) -> Checked {
    let most = match rate {
        Rate::PerSecond(_) => Rate::PerSecond(limits::RATE_MAX),
        Rate::Share(_) => Rate::Share(limits::SHARE_MAX),
    };
    // A rate that is no number fails this comparison too.
    if (0.0..=number(most)).contains(&number(rate)) {
        return Ok(());
    }
    let range = format!("up to {} or {}", count(limits::RATE_MAX as u64), Rate::Share(limits::SHARE_MAX));
    Err(Problem::new(path, format!("{rate} is not a rate from 0 to {most}")).range(range))
}

fn positive(path: &str, some: Rate) -> Checked {
    rate(path, some)?;
    if number(some) > 0.0 { Ok(()) } else { Err(Problem::new(path, "the rate must be above 0, or no request would be sent")) }
}

/// Cancellations protect their writes with compares but take no lock. With a strategy that relies on locks alone, the run would report violations
/// that etcd did not cause.
fn cancel(load: &Load) -> Checked {
    if load.strategy.relies_on_locks() && load.mix.cancel > 0 {
        let strategy = load.strategy.name();
        let message = format!("cancellations do not take a lock, but the {strategy} strategy is only safe if every write does");
        return Err(Problem::new("load.mix.cancel", message).help("set load.mix.cancel = 0, or use another strategy"));
    }
    Ok(())
}

fn housekeeping(housekeeping: &Housekeeping) -> Checked {
    span_or_none("load.housekeeping.compact_every", housekeeping.compact_every, limits::SPAN_MAX)?;
    between("load.housekeeping.keep_revisions", housekeeping.keep_revisions, 0, limits::REVISIONS_MAX)?;
    span_or_none("load.housekeeping.defragment_every", housekeeping.defragment_every, limits::SPAN_MAX)
}
