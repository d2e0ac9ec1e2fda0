//! The charts over time that are not part of the timeline: requests, concurrency, and the stock.

use ticketcd_judge::core::verdict::{EventStock, StockSecond};

use super::chart::{CLASSES, Chart, Intervals, Line};
use super::faults;
use super::time_axis::TimeAxis;
use super::timeline::rate_line;
use crate::deciding::result::RunResult;
use crate::measuring::availability::RequestCounts;
use crate::measuring::series::SecondResult;
use crate::numbers::milliseconds;

/// The charts that apply to every load.
pub(super) fn load_charts(result: &RunResult, time: TimeAxis) -> Vec<Chart> {
    let offered = rate_line(result, "offered", "two", |second| second.offered);
    let offered = offered.into_iter().chain(rate_line(result, "succeeded", "one", |second| second.achieved));
    let in_flight = [
        level_line(result, "requests", "one", |second| second.requests_in_flight),
        level_line(result, "orders", "two", |second| second.orders_in_flight),
        level_line(result, "purchase transactions", "three", |second| second.transactions_in_flight),
    ];
    let charts = [
        requests(result, time),
        by_second(
            result,
            time,
            "in-flight",
            &format!("In flight at the end of each {}", time.intervals(result).noun()),
            in_flight.into_iter().flatten(),
        ),
        by_second(result, time, "offered", "Operations per second, with every response", offered),
    ];
    charts.into_iter().flatten().collect()
}

/// The charts of a sale.
pub(super) fn stock_charts(result: &RunResult, time: TimeAxis) -> Vec<Chart> {
    let of_stock = |id, title, value: fn(&StockSecond) -> f64| {
        by_second(result, time, id, title, result.stock.iter().zip(CLASSES).map(|(stock, class)| stock_line(result, stock, class, value)))
    };
    let has_several_types = result.tickets.as_ref().is_none_or(|tickets| tickets.types > 1);
    let sold_out = level_line(result, "sold out", "one", |second| second.types_sold_out);
    let title = "Revenue by stock counters minus revenue by purchase records";
    let charts = [
        of_stock("stock-left", "Tickets left for the best-selling events", |second| second.left as f64),
        of_stock("stock-sold", "Tickets sold for the best-selling events", |second| second.sold as f64),
        by_second(result, time, "sold-out", "Ticket types", sold_out.into_iter()).filter(|_| has_several_types),
        of_stock("residual", title, |second| second.residual_cents as f64 / 100.0).filter(|_| has_residual(result)),
    ];
    charts.into_iter().flatten().collect()
}

/// Whether the stock counters and the purchase records ever disagreed about the revenue.
pub(super) fn has_residual(result: &RunResult) -> bool {
    result.stock.iter().flat_map(|stock| &stock.seconds).any(|second| second.residual_cents != 0)
}

/// None if there is no line to draw.
fn by_second(result: &RunResult, time: TimeAxis, id: &str, title: &str, lines: impl Iterator<Item = Line>) -> Option<Chart> {
    let lines: Vec<Line> = lines.collect();
    (!lines.is_empty() && !result.series.is_empty())
        .then(|| Chart::over_time(id, title, "", time.intervals(result), lines, faults::bands(result)))
}

/// A line of counts at the end of each second, which is left out if it would be zero throughout.
fn level_line(result: &RunResult, name: &str, class: &'static str, count: fn(&SecondResult) -> u64) -> Option<Line> {
    let values = result.series.iter().map(|second| Some(count(second) as f64));
    result.series.iter().any(|second| count(second) > 0).then(|| Line::new(name, class, values))
}

/// Successful and failed requests, in intervals that are short enough to show an election.
fn requests(result: &RunResult, time: TimeAxis) -> Option<Chart> {
    let availability = result.availability.as_ref()?;
    let each = availability.interval_seconds;
    // A partial last interval would look like a drop in throughput.
    let whole = || availability.intervals.iter().take((result.load.seconds / each + 1e-6) as usize);
    let line = |name, class, requests: fn(&RequestCounts) -> u64| {
        let rates = whole().map(|counts| Some(requests(counts) as f64 / each));
        whole().any(|counts| requests(counts) > 0).then(|| Line::new(name, class, rates))
    };
    let lines = [
        line("writes", "one", |counts| counts.writes),
        line("linearizable reads", "four", |counts| counts.reads),
        line("failed", "errors", |counts| counts.failed),
    ];
    let title = format!("Requests per second, in intervals of {}", milliseconds(each * 1e3));
    let intervals = Intervals { each, end: None, ..time.intervals(result) };
    Some(Chart::over_time("availability", &title, "", intervals, lines.into_iter().flatten().collect(), faults::bands(result)))
}

/// A figure of an event's stock at the end of each second.
fn stock_line(result: &RunResult, stock: &EventStock, class: &'static str, value: fn(&StockSecond) -> f64) -> Line {
    let each = result.interval_seconds();
    let last_change = |second: &SecondResult| stock.seconds.partition_point(|changed| changed.second < second.second + each).checked_sub(1);
    let values = result.series.iter().map(|second| last_change(second).and_then(|last| stock.seconds.get(last)).map(value));
    Line::new(if stock.name.is_empty() { &stock.event } else { &stock.name }, class, values)
}
