//! The figures of latency in one part of the run, for the cluster and for its slowest member.

use std::collections::BTreeMap;

use ticketcd_base::settings::metric::{Clock, Statistic, Timed};
use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::Purpose;

use crate::measuring::distribution::Distribution;
use crate::measuring::figure::{Figure, Measured, NotMeasured, Precision, Timeout};
use crate::measuring::latency::{LatencyLine, line_of};
use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::traffic::Origin;
use crate::measuring::windows::Window;

/// The latencies of every kind of operation, from one pass over the samples.
pub(super) struct Latencies<'run> {
    statistics: &'run Statistics,
    window: &'run Window,
    by_purpose: BTreeMap<Purpose, BothClocks>,
    sold_purchases: Option<BothClocks>,
    /// The orders that were answered "sold out", and all that were due after the sell-out.
    without_stock: Option<BothClocks>,
}

struct BothClocks {
    response: Tally,
    service: Tally,
}

/// The latencies of one kind of operation on one clock.
struct Tally {
    clock: Clock,
    all: Distribution,
    by_member: BTreeMap<MemberIndex, Distribution>,
    /// The operations that were cut short before they reached a member. They might have gone to any of them.
    unrouted: Distribution,
}

impl Default for BothClocks {
    fn default() -> Self {
        Self { response: Tally::new(Clock::Response), service: Tally::new(Clock::Service) }
    }
}

impl BothClocks {
    fn add(&mut self, sample: &Sample) {
        self.response.add(sample);
        self.service.add(sample);
    }

    fn on(&self, clock: Clock) -> &Tally {
        if clock == Clock::Response { &self.response } else { &self.service }
    }
}

impl Tally {
    fn new(clock: Clock) -> Self {
        Self { clock, all: Distribution::new(clock), by_member: BTreeMap::new(), unrouted: Distribution::new(clock) }
    }

    fn add(&mut self, sample: &Sample) {
        self.all.add(sample);
        match sample.member {
            Some(member) => self.by_member.entry(member).or_insert_with(|| Distribution::new(self.clock)).add(sample),
            None if sample.outcome.is_lower_bound() => self.unrouted.add(sample),
            None => {}
        }
    }
}

impl<'run> Latencies<'run> {
    pub(super) fn collect(statistics: &'run Statistics, window: &'run Window) -> Self {
        let mut latencies = Self { statistics, window, by_purpose: BTreeMap::new(), sold_purchases: None, without_stock: None };
        for sample in statistics.samples.due(window.due()) {
            if sample.purpose == Purpose::Purchase && (sample.is_refusal() || window.is_sold_out(sample.due)) {
                // Without its result, a sold-out response is timed like any other.
                latencies.without_stock.get_or_insert_default().add(&Sample { order: None, ..sample });
            }
            if !sample.counts_in(window) {
                continue;
            }
            latencies.by_purpose.entry(sample.purpose).or_default().add(&sample);
            // An order that failed might have been a sale, so the figure of the sales must know of it.
            let is_failed_order = sample.purpose == Purpose::Purchase && sample.outcome == Outcome::Error;
            if is_failed_order || sample.is_of(Timed::SoldPurchase) {
                latencies.sold_purchases.get_or_insert_default().add(&sample);
            }
        }
        latencies
    }

    fn tally(&self, operation: Timed, clock: Clock) -> Option<&Tally> {
        let both = match operation {
            Timed::All(purpose) => self.by_purpose.get(&purpose)?,
            Timed::SoldPurchase => self.sold_purchases.as_ref()?,
            Timed::Delivery(_) => return None,
        };
        Some(both.on(clock))
    }

    /// Deliveries to watches have no samples, so their figures come from the `lines`.
    pub(super) fn of_cluster(&self, operation: Timed, clock: Clock, statistic: Statistic, lines: &[LatencyLine]) -> Measured {
        if let Timed::Delivery(member) = operation {
            let line = line_of(lines, operation, &self.window.name, clock).ok_or(NotMeasured::NoLatency)?;
            let figure = self.figure(operation, statistic, line.figure(statistic).value, line.count);
            return Ok(match self.statistics.deliveries.at_most(member, statistic) {
                Some((at_most, unfinished)) => figure.up_to(at_most, unfinished),
                None => figure,
            });
        }
        let Tally { all, .. } = self.tally(operation, clock).ok_or(NotMeasured::NoLatency)?;
        let is_of_sales = operation == Timed::SoldPurchase;
        if all.count() == 0 && all.unmeasured.sold_out > 0 && all.unmeasured.rejected == 0 {
            return Err(NotMeasured::SoldOut);
        }
        if all.count() == 0 || is_of_sales && self.statistics.sales.is_empty() {
            return Err(if is_of_sales { NotMeasured::NoLatency } else { NotMeasured::NothingTimed });
        }
        // A bound on purchases must also hold for the orders that found nothing to buy, or slow refusals could hide behind the sales.
        let without_stock = self.without_stock.as_ref().filter(|_| operation == Timed::All(Purpose::Purchase));
        let without_stock = without_stock.map(|both| &both.on(clock).all).filter(|orders| orders.count() > 0);
        let slower = without_stock.filter(|orders| orders.at_least(statistic) > all.at_least(statistic));
        let at_most = |orders: &Distribution| orders.clone().at_most_with_errors(statistic);
        let deciding = slower.unwrap_or(all);
        let precision = Precision::Operations {
            timed: all.count(),
            unmeasured: deciding.unmeasured,
            at_most: at_most(all).max(without_stock.map_or(0.0, at_most)),
            is_lower_bound: deciding.is_lower_bound(statistic),
            timeout: self.timeout(operation),
            without_refusals: slower.map(|_| all.at_least(statistic)),
        };
        Ok(Figure { precision, ..self.figure(operation, statistic, deciding.at_least(statistic), all.count()) })
    }

    pub(super) fn of_slowest(&self, operation: Timed, clock: Clock, statistic: Statistic) -> Measured {
        let Tally { all, by_member, unrouted, .. } = self.tally(operation, clock).ok_or(NotMeasured::NoMemberLatency)?;
        let timed = || by_member.iter().filter(|(_, latencies)| latencies.count() > 0);
        let slowest = timed().max_by(|(_, one), (_, other)| one.at_least(statistic).total_cmp(&other.at_least(statistic)));
        let (member, latencies) = slowest.ok_or(NotMeasured::NoMemberLatency)?;
        let at_most = |latencies: &Distribution| {
            let mut latencies = latencies.clone();
            latencies.add_lower_bounds(unrouted);
            latencies.at_most_with_errors(statistic)
        };
        let value = latencies.at_least(statistic);
        let precision = Precision::Operations {
            timed: all.count(),
            unmeasured: all.unmeasured,
            at_most: by_member.values().map(at_most).fold(value, f64::max),
            is_lower_bound: timed().any(|(_, latencies)| latencies.is_lower_bound(statistic)),
            timeout: self.timeout(operation),
            without_refusals: None,
        };
        Ok(Figure { member: Some(member.name()), precision, ..self.figure(operation, statistic, value, latencies.count()) })
    }

    fn figure(&self, operation: Timed, statistic: Statistic, value: f64, samples: u64) -> Figure {
        let Self { statistics, window, .. } = self;
        let is_disturbed = !matches!(operation, Timed::Delivery(_)) && statistics.timeline.disturbed(window.from, window.until, 0);
        let caveat = if is_disturbed { statistics.model.and_then(LoadModel::stall_caveat) } else { None };
        Figure { is_uncertain: samples < statistic.operations_min(), caveat, ..Figure::milliseconds(value).based_on(samples) }
    }

    fn timeout(&self, operation: Timed) -> Timeout {
        match operation {
            Timed::All(purpose) if Origin::of(purpose) == Origin::Maintenance => Timeout::Maintenance,
            _ if self.statistics.model == Some(LoadModel::Program) => Timeout::Program,
            _ => Timeout::Load,
        }
    }
}
