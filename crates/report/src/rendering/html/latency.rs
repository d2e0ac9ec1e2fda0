//! The latency of a run on its page: tables of percentiles, their charts, and the curve of a capacity search.

use ticketcd_base::settings::period::{Period, When};

use super::chart::{Band, CLASSES, Chart, Line};
use crate::facts::Facts;
use crate::measuring::latency::{Clock, PercentileDistribution, Statistic, clock_name};
use crate::measuring::rate_search::{CapacityResult, CapacityStep};
use crate::numbers::count;
use crate::rendering::operation_table::operation_title;
use crate::table::Table;

/// The largest number of faults that get a chart of percentiles.
const DISTRIBUTIONS_MAX: usize = 12;

/// Every percentile of every phase. Around faults only the response time is listed, because that is what clients experience.
pub(super) fn all_phases(facts: Facts<'_>) -> Table {
    let figures = [Statistic::P50, Statistic::P90, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
    let lines = facts.latency_lines().iter().filter(|line| line.phase.is_steady() || line.clock == Clock::Response);
    let rows = lines.map(|line| {
        let names = [operation_title(line.operation), line.phase.to_string(), clock_name(line.clock).to_owned(), count(line.count)];
        names.into_iter().chain(figures.map(|statistic| line.figure(statistic).with_unit()))
    });
    Table::new(&["operation", "phase", "clock", "#count", "#p50", "#p90", "#p95", "#p99", "#p99.9", "#max"]).named("wide").with(rows)
}

/// All percentiles of the most important operation: over the whole measurement window, and then around each fault.
pub(super) fn distributions(facts: Facts<'_>) -> Vec<Chart> {
    let distributions = facts.distributions();
    let Some(operation) = distributions.first().map(|distribution| distribution.operation) else { return Vec::new() };
    let in_phase =
        |phase: Period| distributions.iter().filter(move |distribution| distribution.operation == operation && distribution.phase == phase);
    let name = operation_title(operation);
    let measured = in_phase(Period::Steady).zip(CLASSES);
    let measured: Vec<_> =
        measured.map(|(distribution, class)| (format!("{} time", clock_name(distribution.clock)), class, distribution)).collect();
    let bound = |distribution: &PercentileDistribution| facts.shortest_bound_ms(distribution);
    let mut charts = vec![Chart::distribution("spectrum", &format!("Percentiles of {name} in the measurement window"), &measured, bound)];
    for fault in facts.faults().all.iter().take(DISTRIBUTIONS_MAX) {
        let number = fault.number;
        let around = When::ALL.into_iter().zip(CLASSES);
        let lines: Vec<(_, _, &PercentileDistribution)> =
            around.filter_map(|(when, class)| Some((when.as_str().into(), class, in_phase(Period::Fault(when, number)).next()?))).collect();
        if !lines.is_empty() {
            let title = format!("Percentiles of {name} around fault {number}, {}", fault.name);
            charts.push(Chart::distribution(&format!("spectrum-fault-{number}"), &title, &lines, bound));
        }
    }
    charts
}

/// Latency against the offered rate. The rates that missed an objective are shaded.
pub(super) fn capacity_curve(capacity: &CapacityResult) -> Chart {
    // If a rate was measured several times, the last measurement is drawn.
    let mut steps: Vec<&CapacityStep> = capacity.steps.iter().rev().collect();
    steps.sort_by(|one, other| one.offered_per_second.total_cmp(&other.offered_per_second));
    steps.dedup_by_key(|step| step.offered_per_second);
    let p50 = Line::new("p50", "median", steps.iter().map(|step| step.p50_ms));
    let p99 = Line::new("p99", "two", steps.iter().map(|step| step.p99_ms));
    let rates: Vec<f64> = steps.iter().map(|step| step.offered_per_second).collect();
    let missed = capacity.missed_at_per_second.map(|from| Band { from, to: f64::MAX, text: "An objective was missed".to_owned() });
    let title = if missed.is_some() { "Latency by offered rate (shaded: an objective was missed)" } else { "Latency by offered rate" };
    Chart::over_rates("capacity-curve", title, &rates, vec![p50, p99], Vec::from_iter(missed))
}
