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
    /// The highest that the median could be if all who got no response had had this outcome, in milliseconds. Null if there is no limit.
    pub p50_at_most_ms: Option<f64>,
    /// The same for the 99th percentile.
    pub p99_at_most_ms: Option<f64>,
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

    pub(crate) fn into_table(self, of: Demand, never_arrived: u64) -> FateTable {
        let mut rows: Vec<_> = self.rows.iter().map(|(fate, row)| FateRow { fate: *fate, count: row.waits.count(), waits: None }).collect();
        if never_arrived > 0 {
            rows.push(FateRow { fate: Fate::NeverArrived, count: never_arrived, waits: None });
        }
        let wait_bound_ms = self.bound.as_micros() as f64 / 1e3;
        let mut table = FateTable { of, wait_bound_ms, rows, overtaken: None, charged_after_leaving: None };
        for (position, (fate, row)) in self.rows.iter().enumerate() {
            table.rows[position].waits = Some(row.waits(table.missing_from(*fate)));
        }
        table
    }
}

impl RowTally {
    /// `missing` more waits might have belonged to this row.
    fn waits(&self, missing: u64) -> Waits {
        let at_most = |statistic| {
            let most = self.waits.worst_case(statistic, self.waits.count() + missing);
            most.is_finite().then(|| self.capped(most))
        };
        Waits {
            p50: self.percentile(Statistic::P50),
            p99: self.percentile(Statistic::P99),
            over_bound: count_up_to(self.over_bound, self.undecided, Unfinished::Waits).based_on(self.waits.count()),
            p50_at_most_ms: at_most(Statistic::P50),
            p99_at_most_ms: at_most(Statistic::P99),
        }
    }

    /// The histogram rounds up, which must not make a wait longer than the fans' patience.
    fn capped(&self, milliseconds: f64) -> f64 {
        milliseconds.min(self.longest_us as f64 / 1e3)
    }

    fn percentile(&self, statistic: Statistic) -> Figure {
        let least = self.capped(self.waits.at_least(statistic));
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
        let table = tally.into_table(Demand::Orders, 0);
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

    /// A fan or an order without an outcome might have had any.
    fn without_outcome(&self) -> u64 {
        self.count(Fate::NeverArrived) + self.count(Fate::Unfinished) + self.count(Fate::Shed)
    }

    /// How many waits a row may lack. Those who gave up or failed never got their response, so losing the slowest fans or orders must not
    /// make the waits for a response look short.
    fn missing_from(&self, fate: Fate) -> u64 {
        match fate {
            Fate::GaveUp | Fate::Failed => self.without_outcome(),
            _ => self.without_outcome() + self.count(Fate::GaveUp) + self.count(Fate::Failed),
        }
    }

    /// How many waited longer than the bound, whatever their outcome.
    pub(crate) fn over_bound(&self) -> Figure {
        let range = |row: &FateRow| {
            let [least, most] = row.waits.as_ref()?.over_bound.range();
            // Those who gave up or failed within the bound might have waited beyond it for a response.
            Some([least, if matches!(row.fate, Fate::GaveUp | Fate::Failed) { row.count as f64 } else { most }])
        };
        let [least, most] = self.rows.iter().filter_map(range).fold([0.0; 2], |sum, range| [sum[0] + range[0], sum[1] + range[1]]);
        Figure::exact(least, Unit::Count).up_to(most, Unfinished::Waits)
    }

    pub(crate) fn measure(&self, metric: FateMetric) -> Measured {
        if metric.demand() != self.of {
            return Err(NotMeasured::OtherDemand(self.of));
        }
        let never_arrived = self.count(Fate::NeverArrived);
        let without_outcome = self.without_outcome();
        let widened = |figure: Figure, more: u64| {
            let most = figure.range()[1] + more as f64;
            figure.up_to(most, Unfinished::Waits).based_on(self.total())
        };
        let of_crowd = |figure: &Option<Figure>| figure.clone().ok_or(NotMeasured::OtherDemand(self.of));
        let percentile = |figure: Figure, at_most_ms: Option<f64>| figure.up_to(at_most_ms.unwrap_or(f64::INFINITY), Unfinished::Waits);
        Ok(match metric {
            FateMetric::WaitedOverBound(_) => widened(self.over_bound(), never_arrived),
            FateMetric::Overtaken => widened(of_crowd(&self.overtaken)?, without_outcome),
            FateMetric::ChargedAfterLeaving => widened(of_crowd(&self.charged_after_leaving)?, without_outcome),
            FateMetric::Cell(_, fate, column) => {
                let waits = self.row(fate).and_then(|row| row.waits.clone());
                let exact = |count: u64| Figure::exact(count as f64, Unit::Count);
                match column {
                    FateColumn::Count => widened(exact(self.count(fate)), without_outcome),
                    FateColumn::WaitedOverBound => {
                        widened(waits.map_or_else(|| exact(0), |waits| waits.over_bound), self.missing_from(fate))
                    }
                    FateColumn::P50 => waits.map(|waits| percentile(waits.p50, waits.p50_at_most_ms)).ok_or(NotMeasured::NoSuchFate)?,
                    FateColumn::P99 => waits.map(|waits| percentile(waits.p99, waits.p99_at_most_ms)).ok_or(NotMeasured::NoSuchFate)?,
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The range of a figure of those who got tickets.
    fn range(demand: Demand, column: FateColumn, groups: &[(usize, Fate, u64)]) -> [f64; 2] {
        range_of(FateMetric::Cell(demand, Fate::GotTickets, column), groups)
    }

    /// Each group has its size, its fate and its wait in milliseconds.
    fn range_of(metric: FateMetric, groups: &[(usize, Fate, u64)]) -> [f64; 2] {
        let mut tally = WaitTally::new(Duration::from_secs(1));
        for &(size, fate, ms) in groups {
            let wait = Wait { fate, microseconds: ms * 1_000, is_lower_bound: false };
            (0..size).for_each(|_| tally.add(wait));
        }
        let figure = tally.into_table(metric.demand(), 0).measure(metric).unwrap();
        figure.range().map(f64::round)
    }

    #[test]
    fn losing_the_slowest_does_not_shorten_the_waits_of_a_row() {
        for (demand, lost) in [(Demand::Fans, Fate::GaveUp), (Demand::Orders, Fate::GaveUp), (Demand::Orders, Fate::Failed)] {
            let sale = |slowest| [(986, Fate::GotTickets, 10), (6, Fate::GotTickets, 2_000), (8, slowest, 9_000)];
            assert_eq!(range(demand, FateColumn::WaitedOverBound, &sale(Fate::GotTickets)), [14.0, 14.0]);
            assert_eq!(range(demand, FateColumn::WaitedOverBound, &sale(lost)), [6.0, 14.0]);
            assert_eq!(range(demand, FateColumn::P99, &sale(lost)), [10.0, 2_000.0]);
            assert_eq!(range(demand, FateColumn::P50, &sale(lost)), [10.0, 10.0]);
            assert_eq!(range_of(FateMetric::WaitedOverBound(demand), &[(6, Fate::GotTickets, 2_000), (8, lost, 10)]), [6.0, 14.0]);
        }
    }

    #[test]
    fn fans_who_left_at_the_bound_may_have_waited_beyond_it() {
        let mut tally = WaitTally::new(Duration::from_secs(10));
        for (fate, microseconds) in [(Fate::GotTickets, 5_000_000), (Fate::GaveUp, 10_000_000), (Fate::GaveUp, 10_000_000)] {
            tally.add(Wait { fate, microseconds, is_lower_bound: false });
        }
        assert_eq!(tally.into_table(Demand::Fans, 0).over_bound().range(), [0.0, 2.0]);
    }
}
