//! Which metric decides between the variants of a matrix, or the sides of a comparison.

use std::cmp::Reverse;

use itertools::Itertools as _;
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Access, Clock, Metric, Resource, Statistic, Timed};
use ticketcd_history::annotation::Purpose;

use super::MatrixRow;
use super::ranking::Ranking;
use super::variants::{Variant, all_runs};
use crate::deciding::estimate::{Role, SPREAD_OF_RUNS};
use crate::deciding::spread::Median;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::latency::is_load;
use crate::measuring::settling::SOLD_OUT_SHARE;
use crate::measuring::statistics::LoadModel;

/// A variant that left more of its operations unserved than this did not do what the load asked for.
pub(crate) const UNSERVED_SHARE: f64 = 0.02;

pub(crate) const MEMORY: Metric = Metric::Members(Resource::Memory);
pub(crate) const WRITE_OUTAGE: Metric = Metric::Outage(Access::Write);
pub(crate) const FANS_OVER_BOUND: Metric = Metric::Fates(FateMetric::WaitedOverBound(Demand::Fans));

pub(crate) fn of_fans(fate: Fate, column: FateColumn) -> Metric {
    Metric::Fates(FateMetric::Cell(Demand::Fans, fate, column))
}

pub(crate) fn has_crowd(variants: &[Variant]) -> bool {
    all_runs(variants).any(|row| row.crowd.is_some())
}

/// Whether the variants are to be told apart by their outages. Neither a strategy nor the place of the leader decides how long one lasts.
pub(crate) fn is_about_outages(variants: &[Variant], ranked: &[&Variant]) -> bool {
    let runs = || ranked.iter().flat_map(|variant| variant.measured());
    runs().any(|row| !row.faults.is_empty()) && runs().map(|row| &row.strategy).all_equal() && !varies(variants, "move_leader.to")
}

/// Why throughput is no measure of speed.
pub(crate) enum Ceiling<'a> {
    /// Up to this share of the orders found their tickets sold out.
    Stock(f64),
    /// Every variant kept up with the load.
    Rate,
    /// These variants kept up with the load, and others did not.
    RateOf(Vec<&'a Variant<'a>>),
}

/// The metrics that can decide, the most telling first, and why throughput is no measure of speed, if it is not.
pub(crate) fn criteria<'a>(variants: &[Variant], ranked: &[&'a Variant<'a>]) -> (Vec<Metric>, Option<Ceiling<'a>>) {
    let (speed, runs) = (speed(variants), || ranked.iter().flat_map(|variant| variant.measured()));
    if speed == Metric::Capacity {
        return (vec![speed], None);
    }
    let outage = is_about_outages(variants, ranked).then_some(WRITE_OUTAGE);
    // A crowd's rate mostly shows its arrivals, so what counts is how long the fans waited.
    if has_crowd(variants) {
        let have_waited = runs().any(|row| row.figure(FANS_OVER_BOUND).is_some_and(|fans| fans > 0.0));
        let waits = [FateColumn::P99, FateColumn::P50].map(|column| of_fans(Fate::GotTickets, column));
        return (have_waited.then_some(FANS_OVER_BOUND).into_iter().chain(outage).chain(waits).collect(), None);
    }
    if runs().any(|row| row.is_staged) {
        return (Vec::from_iter(outage), None);
    }
    let is_paced = |row: &MatrixRow| {
        row.load_model == Some(LoadModel::OpenLoop) && row.limited_by == Some(LimitKind::Nothing) && unserved_share(row) <= UNSERVED_SHARE
    };
    let paced: Vec<&Variant> = ranked.iter().copied().filter(|variant| variant.measured().all(is_paced)).collect();
    let sold_out = sold_out_share(ranked);
    let main = operations(variants).first().copied();
    let (speed, operation, why) = if sold_out > SOLD_OUT_SHARE {
        (has_one_best_seller(ranked).then_some(speed), Some(Timed::SoldPurchase), Some(Ceiling::Stock(sold_out)))
    } else if paced.is_empty() {
        (Some(speed), main, None)
    } else if paced.len() == ranked.len() {
        (None, main, Some(Ceiling::Rate))
    } else {
        (Some(speed), main, Some(Ceiling::RateOf(paced)))
    };
    let latencies = operation.into_iter().flat_map(|operation| [Statistic::P99, Statistic::P50].map(|of| response(operation, of)));
    (outage.into_iter().chain(speed).chain(latencies).collect(), why)
}

/// The metrics that a gate over pairs must show to be acceptable, unless the user names others. The first variant is the baseline.
///
/// Unlike the [`criteria`], they don't depend on the bottleneck, which changes with the noise. And they are medians, because a tail
/// would take far more pairs.
pub(crate) fn gated_in_pairs(variants: &[Variant]) -> Vec<Metric> {
    let of_load = if all_runs(variants).any(|row| row.is_staged) {
        None
    } else if has_crowd(variants) {
        Some(of_fans(Fate::GotTickets, FateColumn::P50))
    } else if all_runs(variants).any(|row| row.load_model == Some(LoadModel::OpenLoop)) {
        operations(variants).first().map(|operation| response(*operation, Statistic::P50))
    } else {
        Some(speed(variants))
    };
    let loses_leader = |baseline: &Variant| baseline.median(Metric::LeaderOutage).is_some_and(|outage| outage.value > 0.0);
    let has_failover = all_runs(variants).any(|row| !row.faults.is_empty()) && variants.first().is_some_and(loses_leader);
    of_load.into_iter().chain((has_failover || of_load.is_none()).then_some(WRITE_OUTAGE)).collect()
}

/// Whether the variant with the highest rate also sold clearly the most over its whole run. The others then had more tickets left, so the
/// stock cannot explain its lead.
fn has_one_best_seller(ranked: &[&Variant]) -> bool {
    let sold = |variant: &Variant| {
        Median::of(variant.measured().map(|row| row.sold as f64 + row.sold_in_warm_up as f64).collect()).map_or(0.0, |sold| sold.median)
    };
    let Some(Ranking { leaders, beaten, .. }) = Ranking::of(ranked, Metric::PurchasesPerSecond, Role::Main) else { return false };
    matches!(&leaders[..], [best] if beaten.iter().all(|other| sold(best.variant) > sold(other.variant) * (1.0 + SPREAD_OF_RUNS)))
}

pub(crate) fn sold_out_share(ranked: &[&Variant]) -> f64 {
    ranked.iter().flat_map(|variant| variant.measured()).map(|row| row.sold_out_share).fold(0.0, f64::max)
}

/// The ranking by the first metric, and if that ends in a tie, the first one that breaks it.
pub(crate) fn rankings<'a>(ranked: &[&'a Variant<'a>], metrics: Vec<Metric>) -> Vec<Ranking<'a>> {
    let mut metrics = metrics.into_iter();
    let Some(first) = metrics.find_map(|metric| Ranking::of(ranked, metric, Role::Main)) else { return Vec::new() };
    // Lower bounds are no tie: the true figures may be far apart.
    if first.leaders.iter().any(|entry| entry.figure.is_lower_bound()) {
        return vec![first];
    }
    let is_tied = |variant: &&Variant| first.leaders.iter().any(|entry| entry.variant.id == variant.id);
    let tied: Vec<&Variant> = ranked.iter().copied().filter(is_tied).collect();
    let mut others = metrics.chain([MEMORY]).filter_map(|metric| Ranking::of(&tied, metric, Role::Other));
    let Some(second) = others.find(|ranking| !ranking.beaten.is_empty()) else { return vec![first] };
    // One of several metrics easily differs by chance, so it takes evidence to become the headline.
    let is_confirmed = second.runs >= second.runs_needed;
    // That the variants pay the same for the loss of a leader is the answer, whatever else differs between them.
    let has_lost_leader = ranked.iter().flat_map(|variant| variant.values(Metric::LeaderOutage)).any(|outage| outage > 0.0);
    let is_cost = first.metric == FANS_OVER_BOUND || first.metric == WRITE_OUTAGE && has_lost_leader;
    if first.beaten.is_empty() && is_confirmed && !is_cost && second.metric != MEMORY { vec![second, first] } else { vec![first, second] }
}

fn unserved_share(row: &MatrixRow) -> f64 {
    [Metric::FailedShare, Metric::ShedShare, Metric::ConflictShare].into_iter().filter_map(|share| row.figure(share)).sum()
}

pub(crate) fn response(operation: Timed, statistic: Statistic) -> Metric {
    Metric::Latency { operation, clock: Clock::Response, statistic }
}

/// The metric that says how much these variants got done.
pub(crate) fn speed(variants: &[Variant]) -> Metric {
    let is_common = |metric: &Metric| variants.iter().flat_map(Variant::measured).all(|row| row.figure(*metric).is_some());
    let capacity = all_runs(variants).find_map(|row| row.figure(Metric::Capacity)).map(|_| Metric::Capacity);
    let keys = varies(variants, "kv.txn_ops").then_some(Metric::KeysPerSecond);
    let work = keys.into_iter().chain([Metric::PurchasesPerSecond, Metric::GrantsPerSecond]).find(is_common);
    capacity.or(work).unwrap_or(Metric::OperationsPerSecond)
}

fn varies(variants: &[Variant], key: &str) -> bool {
    variants.iter().flat_map(|variant| &variant.settings).any(|setting| setting.key.ends_with(key))
}

/// The operations of the load: purchases or the wait for a lock, and then the most frequent.
pub(crate) fn operations(variants: &[Variant]) -> Vec<Timed> {
    let timed = |operation: &Timed| all_runs(variants).filter_map(|row| row.timed.get(&operation.name())).max().copied();
    let is_first = |operation: &Timed| matches!(operation, Timed::All(Purpose::Purchase | Purpose::Acquire));
    let load =
        Metric::OPERATIONS.into_iter().filter(|operation| (is_load(*operation) || is_first(operation)) && timed(operation).is_some());
    load.sorted_by_key(|operation| (!is_first(operation), Reverse(timed(operation)))).collect()
}
