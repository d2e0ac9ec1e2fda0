//! A figure as a result stores it. Screens, matrices and comparisons print figures through this type, so that none loses its mark.

use ticketcd_base::settings::metric::{Statistic, Unit};

use crate::numbers::{count, tenths, with_unit};

/// A value, with what a reader must know about it.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    pub value: f64,
    pub unit: Unit,
    /// Whether it was computed from too few operations.
    pub is_uncertain: bool,
    /// Whether the true value may be any amount higher.
    pub is_lower_bound: bool,
}

impl Reading {
    /// What the mark of a lower bound means, for below a table of latencies.
    pub const LOWER_BOUND_LEGEND: &str = "≥ at least: operations that timed out or were shed count with the time that they had waited";

    pub fn exact(value: f64, unit: Unit) -> Self {
        Self { value, unit, is_uncertain: false, is_lower_bound: false }
    }

    pub fn milliseconds(value: f64) -> Self {
        Self::exact(value, Unit::Milliseconds)
    }

    #[must_use]
    pub fn at_least_if(self, is_lower_bound: bool) -> Self {
        Self { is_lower_bound: self.is_lower_bound || is_lower_bound, ..self }
    }

    /// For a sentence: `12 ms`, `~12 ms`, `at least 2.0 s`.
    pub fn with_unit(self) -> String {
        format!("{}{}", self.mark("at least "), with_unit(self.value, self.unit))
    }

    /// For a table: `12 ms`, `~12 ms`, `≥2.0 s`.
    pub fn in_cell(self) -> String {
        format!("{}{}", self.mark("≥"), with_unit(self.value, self.unit))
    }

    /// For a table whose heading has the unit: `12.3`, `~12.3`, `≥2,004.0`.
    pub fn in_table(self) -> String {
        format!("{}{}", self.mark("≥"), tenths(self.value))
    }

    /// Both marks say that the figure may be too low, so the stronger one is enough.
    fn mark(self, at_least: &'static str) -> &'static str {
        match (self.is_lower_bound, self.is_uncertain) {
            (true, _) => at_least,
            (false, true) => "~",
            (false, false) => "",
        }
    }

    /// What the mark of an approximate figure means, for below a table.
    pub fn legend() -> String {
        let [p95, p99, p999] = [Statistic::P95, Statistic::P99, Statistic::P999].map(|statistic| count(statistic.operations_min()));
        format!("~ approximate: too few operations ({p95} are needed for p95, {p99} for p99, {p999} for p99.9)")
    }
}
