//! Whether a load can yield the metric of an objective. Otherwise the objective could neither be met nor stop the load.

use ticketcd_base::settings::fate::{Demand, Fate, FateMetric};
use ticketcd_base::settings::metric::{Metric, Timed};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_history::annotation::Purpose;

use super::Sender;
use super::needs::{compacts, sends};
use crate::scenario::Scenario;
use crate::scenario::types::{Inject, Workload};

/// The operations as which the proxy records a program's requests.
const OF_PROGRAM: [Purpose; 8] =
    [Purpose::Range, Purpose::Put, Purpose::Delete, Purpose::Txn, Purpose::Watch, Purpose::Lease, Purpose::Lock, Purpose::Election];

/// Checks the scenario's objective at this position.
pub(in crate::scenario) fn measurable(scenario: &Scenario, sender: Sender, index: usize) -> Checked {
    let Ok(metric) = scenario.objectives[index].metric.parse::<Metric>() else { return Ok(()) };
    check(scenario, sender, metric, &format!("objective.{index}.metric"))
}

impl Scenario {
    /// Checks that `ticketcd run` would measure this metric, so that a matrix can be ranked by it.
    ///
    /// # Errors
    /// If no run of this scenario can have the metric.
    pub fn measures(&self, metric: Metric) -> Checked {
        check(self, Sender::of(self, false), metric, "metric")
    }
}

fn check(scenario: &Scenario, sender: Sender, metric: Metric, path: &str) -> Checked {
    if metric.is_timing() && scenario.is_staged() && sender != Sender::Program {
        let message = format!("`{metric}` cannot be measured, because ticketcd holds this sale's purchases back for its faults");
        return Err(
            Problem::new(path, message).help("sell to a crowd with --fans, or give each fault a time in place of a share of the sale")
        );
    }
    let Some(lack) = lack(scenario, sender, metric) else { return Ok(()) };
    let usual = match sender {
        Sender::Program => "outage.write.max".to_owned(),
        _ if scenario.load.workload == Workload::Shop && !scenario.load.is_to_sell() => "failed_share".to_owned(),
        _ => format!("{}.response.p99", scenario.load.workload_settings().main_operation()),
    };
    let problem = Problem::new(path, format!("`{metric}` cannot be measured, because {lack}"));
    Err(problem.help(format!("change the load, or use a metric such as {usual}; `ticketcd scenario metrics` lists them all")))
}

/// Why the run cannot have this metric.
fn lack(scenario: &Scenario, sender: Sender, metric: Metric) -> Option<String> {
    let load = &scenario.load;
    let workload = (sender == Sender::Workload).then_some(&load.workload);
    let has = |purpose| has_operation(scenario, sender, purpose);
    let confirms = has(Purpose::Purchase) && scenario.shop.as_ref().is_none_or(|shop| !shop.buy.sold.is_empty());
    let (is_there, lack) = match metric {
        Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. } => match operation {
            Timed::All(purpose) if !has(purpose) => return Some(format!("the load has no {} operations", operation.name())),
            _ if sender == Sender::WebShop && matches!(metric, Metric::SlowestMember { .. }) && !operation.is_housekeeping() => {
                (false, "a web shop's buyers use no member")
            }
            Timed::SoldPurchase => (confirms, "no buyer gets a purchase confirmed"),
            _ => return None,
        },
        Metric::PurchasesPerSecond => (confirms, "no buyer gets a purchase confirmed"),
        Metric::ConflictShare => (has(Purpose::Purchase) && sender != Sender::WebShop, "no buyer can give up after a conflict"),
        Metric::Fates(_) if !has(Purpose::Purchase) => (false, "ticketcd places no orders in this load"),
        Metric::Fates(metric) if metric.demand() == Demand::Fans && load.fans.is_none() => {
            (false, "the load has no fans (--fans), so the metrics of its outcomes begin with `orders`")
        }
        Metric::Fates(metric) if metric.demand() == Demand::Orders && load.fans.is_some() => {
            (false, "the load is a crowd of fans, so the metrics of its outcomes begin with `fans`")
        }
        Metric::Fates(FateMetric::Cell(_, Fate::GotTickets, _)) => (confirms, "no buyer gets a purchase confirmed"),
        Metric::Fates(FateMetric::Cell(_, Fate::Accepted, _)) => (
            scenario.shop.as_ref().is_some_and(|shop| !shop.buy.accepted.is_empty()),
            "only a web shop with shop.buy.accepted accepts orders",
        ),
        Metric::ShedShare if load.fans.is_some() => (false, "fans are never shed"),
        Metric::ShedShare => (sender != Sender::Program, "your program decides itself when it sends a request"),
        Metric::KeysPerSecond => {
            (matches!(workload, Some(Workload::Kv(kv)) if kv.keys_per_txn().is_some()), "it needs the workload `kv` with transactions")
        }
        Metric::GrantsPerSecond => (has(Purpose::Acquire), "it needs the workload `coordination` with `hold`"),
        Metric::Capacity => (sender != Sender::Program && load.arrivals.is_search(), "only `ticketcd capacity` searches for the rate"),
        _ => return None,
    };
    (!is_there).then(|| lack.to_owned())
}

fn has_operation(scenario: &Scenario, sender: Sender, purpose: Purpose) -> bool {
    let load = &scenario.load;
    let pool = scenario.random_faults.iter().flat_map(|random| &random.pool);
    let mut faults = scenario.faults.iter().map(|fault| &fault.inject).chain(pool);
    match (sender, &load.workload, purpose) {
        (.., Purpose::Housekeeping) => {
            compacts(scenario) || faults.any(|fault| matches!(fault, Inject::Compact(_) | Inject::RecoverNospace(_)))
        }
        (.., Purpose::Defragment) => {
            !load.housekeeping.defragment_every.0.is_zero()
                || faults.any(|fault| matches!(fault, Inject::Defragment(_) | Inject::RecoverNospace(_)))
        }
        (Sender::Program, ..) => OF_PROGRAM.contains(&purpose),
        // A buyer who has nothing to cancel buys instead.
        (_, Workload::Shop, Purpose::Purchase) => load.is_to_sell(),
        // The shop's mix lists its stock boards as `watch`, but their metrics begin with `board`.
        (_, Workload::Shop, Purpose::Watcher) => sends(scenario, &["watch"]),
        (_, Workload::Shop, Purpose::Watch) => false,
        // This takes the place of an operation that finds no object.
        (_, Workload::Kubernetes(_), Purpose::Create) => true,
        (_, Workload::Kv(kv), Purpose::Grant) => kv.put_ttl.is_some(),
        (_, Workload::Kv(kv), Purpose::Renew) => {
            kv.renew.unwrap_or(kv.leases.map_or(sends(scenario, &["keep_alive"]), |leases| leases > 0))
        }
        (_, Workload::Coordination(locks), Purpose::Acquire) => locks.hold.is_some(),
        _ => sends(scenario, &[&Timed::All(purpose).name()]),
    }
}
