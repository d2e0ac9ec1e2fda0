//! The charts over time that are not part of the timeline: requests, concurrency, and the stock.

use ticketcd_judge::core::verdict::{EventStock, StockSecond};

use super::chart::{CLASSES, Chart, Intervals, Line};
use super::faults;
use super::time_axis::TimeAxis;
use super::timeline::rate_line;
use crate::facts::Facts;
use crate::facts::timeline::Series;
use crate::measuring::availability::RequestCounts;
use crate::measuring::series::SecondResult;
use crate::numbers::milliseconds;

/// The charts that apply to every load.
pub(super) fn load_charts(facts: Facts<'_>, time: TimeAxis) -> Vec<Chart> {
    let offered = rate_line(facts, "offered", "two", |second| second.offered);
    let offered = offered.into_iter().chain(rate_line(facts, "succeeded", "one", |second| second.achieved));
    let in_flight = [
        level_line(facts, "requests", "one", |second| second.requests_in_flight),
        level_line(facts, "orders", "two", |second| second.orders_in_flight),
        level_line(facts, "purchase transactions", "three", |second| second.transactions_in_flight),
    ];
    let charts = [
        requests(facts, time).filter(|_| facts.series().has_timings),
        by_second(
            facts,
            time,
            "in-flight",
            &format!("In flight at the end of each {}", time.intervals(&facts.series()).noun()),
            in_flight.into_iter().flatten(),
        ),
        by_second(facts, time, "offered", "Operations per second, with every response", offered).filter(|_| facts.series().has_timings),
    ];
    charts.into_iter().flatten().collect()
}

/// The charts of a sale.
pub(super) fn stock_charts(facts: Facts<'_>, time: TimeAxis) -> Vec<Chart> {
    let of_stock = |id, title, value: fn(&StockSecond) -> f64| {
        by_second(
            facts,
            time,
            id,
            title,
            facts.series().stock.iter().zip(CLASSES).map(|(stock, class)| stock_line(facts, stock, class, value)),
        )
    };
    let Series { has_several_types, has_residual, .. } = facts.series();
    let sold_out = level_line(facts, "sold out", "one", |second| second.types_sold_out);
    let title = "Revenue by stock counters minus revenue by purchase records";
    let charts = [
        of_stock("stock-left", "Tickets left for the best-selling events", |second| second.left as f64),
        of_stock("stock-sold", "Tickets sold for the best-selling events", |second| second.sold as f64),
        by_second(facts, time, "sold-out", "Ticket types", sold_out.into_iter()).filter(|_| has_several_types),
        of_stock("residual", title, |second| second.residual_cents as f64 / 100.0).filter(|_| has_residual),
    ];
    charts.into_iter().flatten().collect()
}

/// None if there is no line to draw.
fn by_second(facts: Facts<'_>, time: TimeAxis, id: &str, title: &str, lines: impl Iterator<Item = Line>) -> Option<Chart> {
    let lines: Vec<Line> = lines.collect();
    (!lines.is_empty() && !facts.series().intervals.is_empty())
        .then(|| Chart::over_time(id, title, "", time.intervals(&facts.series()), lines, faults::bands(facts)))
}

/// A line of counts at the end of each second, which is left out if it would be zero throughout.
fn level_line(facts: Facts<'_>, name: &str, class: &'static str, count: fn(&SecondResult) -> u64) -> Option<Line> {
    let values = facts.series().intervals.iter().map(|second| Some(count(second) as f64));
    facts.series().intervals.iter().any(|second| count(second) > 0).then(|| Line::new(name, class, values))
}

/// Successful and failed requests, in intervals that are short enough to show an election.
fn requests(facts: Facts<'_>, time: TimeAxis) -> Option<Chart> {
    let availability = facts.series().requests?;
    let each = availability.interval_seconds;
    // A partial last interval would look like a drop in throughput.
    let whole = || availability.intervals.iter().take((facts.series().seconds / each + 1e-6) as usize);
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
    let intervals = Intervals { each, end: None, ..time.intervals(&facts.series()) };
    Some(Chart::over_time("availability", &title, "", intervals, lines.into_iter().flatten().collect(), faults::bands(facts)))
}

/// A figure of an event's stock at the end of each second.
fn stock_line(facts: Facts<'_>, stock: &EventStock, class: &'static str, value: fn(&StockSecond) -> f64) -> Line {
    let each = facts.series().interval_seconds;
    let last_change = |second: &SecondResult| stock.seconds.partition_point(|changed| changed.second < second.second + each).checked_sub(1);
    let values = facts.series().intervals.iter().map(|second| last_change(second).and_then(|last| stock.seconds.get(last)).map(value));
    Line::new(if stock.name.is_empty() { &stock.event } else { &stock.name }, class, values)
}
