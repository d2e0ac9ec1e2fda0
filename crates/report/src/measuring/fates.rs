//! The table of what became of the fans of a crowd, or of the orders of another sale. It covers the whole measurement window, so no
//! response is left out, and each outcome has its own waits, so quick refusals and slow ones cannot hide each other or the sales.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Statistic, Unit};
use ticketcd_history::annotation::Purpose;

use crate::measuring::distribution::Distribution;
use crate::measuring::figure::{Figure, Measured, NotMeasured, Unfinished};
use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::orders::OrderResult;

/// What became of the fans or the orders of the measurement window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FateTable {
    /// Whether it counts fans or orders.
    pub of: Demand,
    /// The scenario's `load.wait_bound`, in milliseconds.
    pub wait_bound_ms: f64,
    /// A row for each outcome that occurred. The counts add up to the crowd, or to all orders that were due.
    pub rows: Vec<FateRow>,
    /// The fans whose tickets went to later fans, although the fans who came no later had left enough. None without a crowd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<Figure>,
    /// The fans who gave up, and whose order took effect nevertheless. None without a crowd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charged_after_leaving: Option<Figure>,
}

/// The fans or orders that had one outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FateRow {
    /// The outcome.
    pub fate: Fate,
    /// How many had it.
    pub count: u64,
    /// None for fans who never arrived, and in a staged sale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits: Option<Waits>,
}

/// How long some fans or orders waited, from the arrival to the outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Waits {
    /// The median.
    pub p50: Figure,
    /// The 99th percentile.
    pub p99: Figure,
    /// How many waited longer than the bound.
    pub over_bound: Figure,
}

/// The wait of one fan or order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wait {
    pub(crate) fate: Fate,
    pub(crate) microseconds: u64,
    /// Whether a proper response would have taken longer still.
    pub(crate) is_lower_bound: bool,
}

impl Wait {
    /// None unless the operation is a purchase.
    pub(crate) fn of_order(sample: &Sample) -> Option<Self> {
        if sample.purpose != Purpose::Purchase {
            return None;
        }
        let fate = match sample.order {
            None if sample.outcome == Outcome::Shed => Fate::Shed,
            None => return None,
            Some(OrderResult::Sold) => Fate::GotTickets,
            Some(OrderResult::Accepted) => Fate::Accepted,
            Some(OrderResult::SoldOut) => Fate::SoldOut,
            Some(OrderResult::Declined) => Fate::Refused,
            Some(OrderResult::GaveUp) => Fate::GaveUp,
            Some(OrderResult::ScriptFailed | OrderResult::Failed) => Fate::Failed,
            Some(OrderResult::Unfinished) => Fate::Unfinished,
        };
        Some(Self { fate, microseconds: sample.response_us, is_lower_bound: sample.outcome.is_lower_bound() })
    }
}

/// Collects waits by their outcome, in constant memory.
pub(crate) struct WaitTally {
    bound: Duration,
    rows: BTreeMap<Fate, RowTally>,
}

struct RowTally {
    waits: Distribution,
    longest_us: u64,
    over_bound: u64,
    /// The waits that were cut short within the bound, and might have exceeded it.
    undecided: u64,
}

impl WaitTally {
    pub(crate) fn new(bound: Duration) -> Self {
        Self { bound, rows: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, wait: Wait) {
        let empty = || RowTally { waits: Distribution::new(Clock::Response), longest_us: 0, over_bound: 0, undecided: 0 };
        let row = self.rows.entry(wait.fate).or_insert_with(empty);
        row.waits.add_time(wait.microseconds, wait.is_lower_bound);
        row.longest_us = row.longest_us.max(wait.microseconds);
        if Duration::from_micros(wait.microseconds) > self.bound {
            row.over_bound += 1;
        } else if wait.is_lower_bound {
            row.undecided += 1;
        }
    }

    pub(crate) fn into_table(self, of: Demand) -> FateTable {
        let rows = self.rows.into_iter().map(|(fate, row)| FateRow { fate, count: row.waits.count(), waits: Some(row.waits()) });
        let wait_bound_ms = self.bound.as_micros() as f64 / 1e3;
        FateTable { of, wait_bound_ms, rows: rows.collect(), overtaken: None, charged_after_leaving: None }
    }
}

impl RowTally {
    fn waits(&self) -> Waits {
        let over_bound = count_up_to(self.over_bound, self.undecided, Unfinished::Waits).based_on(self.waits.count());
        Waits { p50: self.percentile(Statistic::P50), p99: self.percentile(Statistic::P99), over_bound }
    }

    fn percentile(&self, statistic: Statistic) -> Figure {
        // The histogram rounds up, which must not make a wait longer than the fans' patience.
        let least = self.waits.at_least(statistic).min(self.longest_us as f64 / 1e3);
        let samples = self.waits.count();
        let figure = Figure { is_uncertain: samples < statistic.operations_min(), ..Figure::milliseconds(least).based_on(samples) };
        if self.waits.is_lower_bound(statistic) { figure.up_to(self.waits.at_most(statistic), Unfinished::Waits) } else { figure }
    }
}

/// A count that may be higher by up to `undecided`.
pub(crate) fn count_up_to(count: u64, undecided: u64, why: Unfinished) -> Figure {
    Figure::exact(count as f64, Unit::Count).up_to(count.saturating_add(undecided) as f64, why)
}

impl FateTable {
    /// None if no order was placed.
    pub(crate) fn of_orders(samples: impl Iterator<Item = Sample>, bound: Duration) -> Option<Self> {
        let mut tally = WaitTally::new(bound);
        samples.filter_map(|sample| Wait::of_order(&sample)).for_each(|wait| tally.add(wait));
        let table = tally.into_table(Demand::Orders);
        (table.total() > 0).then_some(table)
    }

    pub fn total(&self) -> u64 {
        self.rows.iter().map(|row| row.count).fold(0, u64::saturating_add)
    }

    pub fn count(&self, fate: Fate) -> u64 {
        self.row(fate).map_or(0, |row| row.count)
    }

    fn row(&self, fate: Fate) -> Option<&FateRow> {
        self.rows.iter().find(|row| row.fate == fate)
    }

    /// How many waited longer than the bound, whatever their outcome.
    pub(crate) fn over_bound(&self) -> Figure {
        let ranges = self.rows.iter().filter_map(|row| row.waits.as_ref()).map(|waits| waits.over_bound.range());
        let [least, most] = ranges.fold([0.0; 2], |sum, range| [sum[0] + range[0], sum[1] + range[1]]);
        Figure::exact(least, Unit::Count).up_to(most, Unfinished::Waits)
    }

    pub(crate) fn measure(&self, metric: FateMetric) -> Measured {
        if metric.demand() != self.of {
            return Err(NotMeasured::OtherDemand(self.of));
        }
        // A fan or an order without an outcome might have had any, so a count holds only if it would hold with them too.
        let never_arrived = self.count(Fate::NeverArrived);
        let without_outcome = never_arrived + self.count(Fate::Unfinished) + self.count(Fate::Shed);
        let widened = |figure: Figure, more: u64| {
            let most = figure.range()[1] + more as f64;
            figure.up_to(most, Unfinished::Waits).based_on(self.total())
        };
        let of_crowd = |figure: &Option<Figure>| figure.clone().ok_or(NotMeasured::OtherDemand(self.of));
        // Fans who gave up never got their response. An impatient crowd must not make the waits look short.
        let left_early = self.row(Fate::GaveUp).filter(|_| self.of == Demand::Fans);
        let gave_up = left_early.map_or(0, |row| row.count);
        let gave_up_late = left_early.and_then(|row| row.waits.as_ref()).map_or(0, |waits| waits.over_bound.value as u64);
        let percentile = |figure: Figure, fate: Fate, tail_share: f64| {
            let unanswered = without_outcome + if fate == Fate::GaveUp { 0 } else { gave_up };
            let could_fill_tail = unanswered as f64 > tail_share * (self.count(fate) + unanswered) as f64;
            if could_fill_tail { figure.up_to(f64::INFINITY, Unfinished::Waits) } else { figure }
        };
        Ok(match metric {
            FateMetric::WaitedOverBound(_) => widened(self.over_bound(), never_arrived + gave_up.saturating_sub(gave_up_late)),
            FateMetric::Overtaken => widened(of_crowd(&self.overtaken)?, without_outcome),
            FateMetric::ChargedAfterLeaving => widened(of_crowd(&self.charged_after_leaving)?, without_outcome),
            FateMetric::Cell(_, fate, column) => {
                let waits = self.row(fate).and_then(|row| row.waits.clone());
                let exact = |count: u64| Figure::exact(count as f64, Unit::Count);
                match column {
                    FateColumn::Count => widened(exact(self.count(fate)), without_outcome),
                    FateColumn::WaitedOverBound => widened(waits.map_or_else(|| exact(0), |waits| waits.over_bound), without_outcome),
                    FateColumn::P50 => percentile(waits.ok_or(NotMeasured::NoSuchFate)?.p50, fate, 0.5),
                    FateColumn::P99 => percentile(waits.ok_or(NotMeasured::NoSuchFate)?.p99, fate, 0.01),
                }
            }
        })
    }
}
