//! The headline figures of a run. A figure that violates a rule or misses an objective is highlighted.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Access, Metric};
use ticketcd_history::names::CheckName;
use ticketcd_judge::core::verdict::Verdict;

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::RunResult;
use crate::deciding::run_facts::RunFacts;
use crate::deciding::statement::{most_often, objectives};
use crate::measuring::latency::{Clock, Statistic, Timed};
use crate::numbers::{count, counted, list, milliseconds, money, precise_percent, rate, seconds};
use crate::rendering::conclusion::{behind_tickets_sold, oversold, tickets_sold};
use crate::rendering::load_lines::{self, has_load, sold_out};
use crate::rendering::operation_table::{OWN_WATCHES, operation_title};
use crate::table::{BAD, capitalized};

/// The class of a tile whose figure has the colour of the failed operations in the charts.
const ERRORS: &str = "errors";

/// In a benchmark without trouble, a shorter gap between two writes is ordinary latency.
const STALL_SECONDS: f64 = 0.5;

/// The most tiles in a single row, and in each of several rows.
const SINGLE_ROW_MAX: usize = 5;
const ROW_MAX: usize = 4;

/// How tiles are arranged on a wide screen, so that every row is full.
#[derive(Debug, PartialEq)]
pub(super) struct Grid {
    pub(super) columns: usize,
    /// The first tile also takes the columns that would be left over.
    pub(super) first_span: usize,
}

impl Grid {
    pub(super) fn of(tiles: &[Tile]) -> Self {
        let tiles = tiles.len().max(1);
        let rows = if tiles <= SINGLE_ROW_MAX { 1 } else { tiles.div_ceil(ROW_MAX) };
        let columns = tiles.div_ceil(rows);
        Self { columns, first_span: 1 + rows * columns - tiles }
    }
}

pub(super) struct Tile {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) remark: String,
    /// The class of its highlight; empty for an unremarkable figure.
    pub(super) class: &'static str,
    /// The metric by which an objective refers to this figure.
    metric: Option<Metric>,
}

impl Tile {
    fn new(name: &str, value: String, remark: String) -> Self {
        Self { name: name.to_owned(), value, remark, class: "", metric: None }
    }

    fn showing(self, metric: Metric) -> Self {
        Self { metric: Some(metric), ..self }
    }
}

/// The tiles in the order of the summary. A missed objective highlights the tile of its figure, or gets a tile of its own.
pub(super) fn tiles(result: &RunResult) -> Vec<Tile> {
    let of_load = [throughput, errors, latency, write_outage, watch_latency].map(|tile| tile(result));
    let has_load = has_load(&result.load);
    let mut tiles: Vec<Tile> =
        [tickets(result), revenue(result)].into_iter().chain(of_load.into_iter().filter(|_| has_load)).flatten().collect();
    for objective in result.objectives.iter().filter(|objective| objective.outcome == ObjectiveOutcome::Missed) {
        let metric = objective.metric.parse().ok().filter(|_| objective.phase.is_steady());
        // The latency's tile leaves out the slow sold-out responses that an objective counts, so it may be within the bound.
        let shows_same_figure = |tile: &Tile| !matches!(metric, Some(Metric::Latency { .. })) || has_same_number(&tile.value, objective);
        match tiles.iter_mut().find(|tile| metric.is_some() && tile.metric == metric && shows_same_figure(tile)) {
            Some(tile) => (tile.class, tile.remark) = (BAD.class, requirement(objective)),
            None => {
                let name = objectives::name(&objective.metric, &objective.phase);
                let value = objective.value().unwrap_or_else(|| "–".to_owned());
                tiles.push(Tile { class: BAD.class, ..Tile::new(&name, value, requirement(objective)) });
            }
        }
    }
    tiles
}

fn has_same_number(shown: &str, objective: &ObjectiveResult) -> bool {
    let without_mark = |text: &str| text.trim_start_matches(|letter: char| !letter.is_ascii_digit()).to_owned();
    objective.value().is_none_or(|value| without_mark(&value) == without_mark(shown))
}

fn requirement(objective: &ObjectiveResult) -> String {
    let bounds = [("below", &objective.below), ("above", &objective.above)];
    let bounds = bounds.iter().filter_map(|(side, bound)| Some(format!("{side} {}", bound.as_ref()?))).join(" and ");
    format!("missed the objective: {bounds}")
}

fn is_violated(result: &RunResult, check: &CheckName) -> bool {
    result.checks.iter().any(|finding| finding.check() == *check && finding.verdict == Verdict::Violation)
}

fn tickets(result: &RunResult) -> Option<Tile> {
    let tickets = result.tickets.as_ref()?;
    let share = |sold: u64, stock: u64| format!("{} of {}", count(sold), count(stock));
    let sold = match tickets_sold(result, tickets.sold) {
        Ok(sold) => sold,
        Err(why_not) => return Some(Tile { class: BAD.class, ..Tile::new("Tickets sold", "–".to_owned(), why_not.to_owned()) }),
    };
    if let Some(harm) = behind_tickets_sold(result).filter(|_| oversold(result).is_none() && tickets.sold <= tickets.stock) {
        let remark = format!("of {} on record, but {harm}", count(tickets.stock));
        return Some(Tile { class: BAD.class, ..Tile::new("Tickets sold", sold, remark) });
    }
    if !is_violated(result, &CheckName::Oversell) {
        let remark = sold_out(result).unwrap_or_default();
        return Some(Tile::new("Tickets sold", format!("{sold} of {}", count(tickets.stock)), remark));
    }
    // The unsold tickets of other types would hide an oversell in the totals, so the tile leads with the excess.
    let (name, value, remark) = match oversold(result) {
        Some(over) => {
            let types = counted(over.types, "ticket type");
            ("Tickets oversold", count(over.excess), format!("{} sold in {types}", share(over.stock + over.excess, over.stock)))
        }
        None => ("Tickets sold", share(tickets.sold, tickets.stock), "the stock left its limits during the run".to_owned()),
    };
    Some(Tile { class: BAD.class, ..Tile::new(name, value, remark) })
}

fn revenue(result: &RunResult) -> Option<Tile> {
    let sources = RunFacts::from(result).revenue_by_source();
    let ((first, cents), others) = sources.split_first()?;
    let differing = others.iter().filter(|(_, other)| other != cents).chunk_by(|(_, other)| *other);
    let differing = differing
        .into_iter()
        .map(|(amount, same)| format!("{} by {}", money(amount), list(same.map(|(source, _)| source), "and")))
        .join(" and ");
    let is_violated = is_violated(result, &CheckName::Revenue);
    let remark = match (differing.is_empty(), is_violated) {
        (true, false) if others.is_empty() => format!("by {first}"),
        (true, false) => format!("{} agree", list(sources.iter().map(|(source, _)| source), "and")),
        (true, true) => "the totals agree, but their parts do not".to_owned(),
        (false, _) => format!("by {first}, but {differing}"),
    };
    Some(Tile { class: if is_violated { BAD.class } else { "" }, ..Tile::new("Revenue", money(*cents), remark) })
}

fn throughput(result: &RunResult) -> Option<Tile> {
    let load = &result.load;
    Some(match &result.capacity {
        Some(capacity) => {
            let value = capacity.per_second.map_or_else(|| "–".to_owned(), |_| capacity.figure().in_cell());
            Tile::new("Capacity", value, "operations of all kinds".to_owned()).showing(Metric::Capacity)
        }
        None => {
            let (metric, per_second, basis) = load_lines::throughput(load)?;
            Tile::new(if result.is_sale() { "Orders sold" } else { "Throughput" }, rate(per_second), basis).showing(metric)
        }
    })
}

fn errors(result: &RunResult) -> Option<Tile> {
    let load = &result.load;
    let (failed, ended) = load.failed_of_ended();
    let shed = load.sale.map_or(load.shed, |sale| sale.counts.outcomes.shed);
    let more = if shed > 0 { format!("; {} more were shed", count(shed)) } else { String::new() };
    // The note below the table of operations says what this leaves out.
    let in_sale = if load.left_out_of_shares().is_some() { " in the sale" } else { "" };
    let cause = if failed > 0 { most_often(load) } else { String::new() };
    let later = match load.failed_operations.saturating_sub(failed) {
        0 => String::new(),
        later => format!("; {} failed afterwards", count(later)),
    };
    // The error rate doesn't count orders that succeeded after a retry, so the tile mentions the retries.
    let resent = load_lines::resent(result).map(|resent| format!("; {resent} resent")).unwrap_or_default();
    let remark = format!("{} of {}{in_sale} failed{cause}{more}{later}{resent}", count(failed), counted(ended, "operation"));
    let tile =
        Tile::new("Error rate", load.failed_share.map_or_else(|| "–".to_owned(), precise_percent), remark).showing(Metric::FailedShare);
    // Errors violate no guarantee, but a green verdict must not hide them.
    Some(Tile { class: if load.failed_operations + load.shed > 0 { ERRORS } else { "" }, ..tile })
}

fn latency(result: &RunResult) -> Option<Tile> {
    let line = result.measured_main(Clock::Response)?;
    let [p50, p99] = [Statistic::P50, Statistic::P99].map(|statistic| line.figure(statistic).with_unit());
    let metric = Metric::Latency { operation: line.operation, clock: line.clock, statistic: Statistic::P99 };
    let refusals = if line.unmeasured.sold_out > 0 { "; sold-out responses are left out" } else { "" };
    let held =
        load_lines::longest_hold(result).map(|(_, held)| format!("; includes holds by ticketcd of up to {}", milliseconds(held * 1e3)));
    let held = held.unwrap_or_default();
    let name = format!("{} latency, p99", capitalized(&operation_title(line.operation)));
    Some(Tile::new(&name, p99, format!("p50 {p50}{refusals}{held}")).showing(metric))
}

fn write_outage(result: &RunResult) -> Option<Tile> {
    let whole = &result.availability.as_ref()?.whole;
    // Buyers also stop writing while they think or hold a lock, so a gap in a sale needs a sign that the cluster was in trouble.
    let is_calm = result.faults.is_empty() && whole.failed_requests == 0 && whole.without_leader().is_none();
    let outage = whole.write_outage.filter(|outage| !is_calm || !result.is_sale() && outage.seconds >= STALL_SECONDS)?;
    let remark = format!("as the clients saw it, from {}", seconds(result.load.began_seconds + outage.start_seconds));
    Some(Tile::new("Longest write outage", outage.length_in(result.was_slowed())?, remark).showing(Metric::Outage(Access::Write)))
}

fn watch_latency(result: &RunResult) -> Option<Tile> {
    let line = result.latency.iter().find(|line| line.operation == Timed::Delivery(None)).filter(|_| result.tickets.is_none())?;
    let [p50, p99] = [Statistic::P50, Statistic::P99].map(|statistic| line.figure(statistic).with_unit());
    let metric = Metric::Latency { operation: line.operation, clock: line.clock, statistic: Statistic::P99 };
    let source = if result.watchers.is_none() { format!("; acknowledged writes, on {OWN_WATCHES}") } else { String::new() };
    Some(Tile::new("Watch latency, p99", p99, format!("p50 {p50}{source}")).showing(metric))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::TicketsResult;

    #[test]
    fn every_row_of_tiles_is_full() {
        for number in 1..20 {
            let tiles = (0..number).map(|_| Tile::new("", String::new(), String::new())).collect_vec();
            let Grid { columns, first_span } = Grid::of(&tiles);
            assert!(columns <= SINGLE_ROW_MAX && first_span <= columns && (number - 1 + first_span).is_multiple_of(columns), "{number}");
        }
    }

    #[test]
    fn tickets_that_came_back_in_the_warm_up_qualify_a_sell_out() {
        let sale = TicketsResult { stock: 10, sold: 6, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0 };
        let mut result = RunResult { tickets: Some(sale), ..RunResult::default() };
        result.load.warm_up.cancelled = 4;
        assert_eq!(tickets(&result).unwrap().remark, "sold out at one point");
    }
}
