//! The headline figures of a run. A figure that violates a rule or misses an objective is highlighted.

use itertools::Itertools as _;
use ticketcd_base::settings::fate::FateMetric;
use ticketcd_base::settings::metric::{Access, Metric};

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::statement::objectives;
use crate::facts::Facts;
use crate::facts::tickets::Health;
use crate::measuring::latency::{LatencyLine, Statistic};
use crate::numbers::{count, counted, list, money, precise_percent, rate, seconds};
use crate::rendering::fate_table::bound;
use crate::rendering::load_lines::basis;
use crate::rendering::operation_table::{OWN_WATCHES, operation_title};
use crate::rendering::tickets::{UNPROVED, sell_out};
use crate::table::{BAD, capitalized};

/// The class of a tile whose figure has the colour of the failed operations in the charts.
const ERRORS: &str = "errors";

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

    fn bad(name: &str, value: String, remark: String) -> Self {
        Self { class: BAD.class, ..Self::new(name, value, remark) }
    }

    /// The p99 of a line, with its median and then the `remark`.
    fn of_latency(name: &str, line: &LatencyLine, remark: &str) -> Self {
        let [p50, p99] = [Statistic::P50, Statistic::P99].map(|statistic| line.figure(statistic).with_unit());
        let metric = Metric::Latency { operation: line.operation, clock: line.clock, statistic: Statistic::P99 };
        Self::new(name, p99, format!("p50 {p50}{remark}")).showing(metric)
    }

    fn showing(self, metric: Metric) -> Self {
        Self { metric: Some(metric), ..self }
    }

    fn shows(&self, objective: &ObjectiveResult) -> bool {
        objective.phase.is_steady() && self.metric.is_some_and(|metric| metric.to_string() == objective.metric)
    }
}

/// The tiles in the order of the summary. A missed objective highlights the tile of its figure, or gets a tile of its own.
pub(super) fn tiles(facts: Facts<'_>) -> Vec<Tile> {
    let mut tiles = [tickets(facts), revenue(facts)].into_iter().flatten().collect_vec();
    if facts.has_load() {
        tiles.extend(
            [throughput(facts), Some(errors(facts)), waits(facts).or_else(|| latency(facts)), write_outage(facts), watch_latency(facts)]
                .into_iter()
                .flatten(),
        );
    }
    for objective in facts.objectives().iter().filter(|objective| objective.outcome == ObjectiveOutcome::Missed) {
        if let Some(tile) = tiles.iter_mut().find(|tile| tile.shows(objective)) {
            tile.class = BAD.class;
            tile.remark = requirement(objective);
        } else {
            let name = objectives::name(&objective.metric, &objective.phase);
            tiles.push(Tile::bad(&name, objective.value().unwrap_or_else(|| "–".to_owned()), requirement(objective)));
        }
    }
    tiles
}

fn requirement(objective: &ObjectiveResult) -> String {
    let bounds = [("below", &objective.below), ("above", &objective.above)];
    let bounds = bounds.iter().filter_map(|(side, bound)| Some(format!("{side} {}", bound.as_ref()?))).join(" and ");
    format!("missed the objective: {bounds}")
}

fn tickets(facts: Facts<'_>) -> Option<Tile> {
    const NAME: &str = "Tickets sold";
    let tickets = match facts.tickets()? {
        Ok(tickets) => tickets,
        Err(why_not) => return Some(Tile::bad(NAME, "–".to_owned(), why_not.to_owned())),
    };
    let sold = tickets.sold_in_words;
    let stock = count(tickets.stock);
    Some(match tickets.health {
        Health::Sound => Tile::new(NAME, format!("{sold} of {stock}"), tickets.sell_out.map(sell_out).unwrap_or_default()),
        Health::Unproved => Tile::new(NAME, format!("{sold} of {stock}"), format!("on record, but {UNPROVED}")),
        Health::LimitsLeft => Tile::bad(NAME, format!("{sold} of {stock}"), "the stock left its limits during the run".to_owned()),
        Health::Harmed(harm) => Tile::bad(NAME, sold, format!("of {stock} on record, but {harm}")),
        // The unsold tickets of other types would hide an oversell in the totals, so the tile leads with the excess.
        Health::Oversold(over) => {
            let [sold, stock] = [over.stock + over.excess, over.stock].map(count);
            Tile::bad("Tickets oversold", count(over.excess), format!("{sold} of {stock} sold in {}", counted(over.types, "ticket type")))
        }
    })
}

fn revenue(facts: Facts<'_>) -> Option<Tile> {
    let revenue = facts.revenue()?;
    let ((first, cents), others) = revenue.sources.split_first()?;
    let differing = others.iter().filter(|(_, other)| other != cents).chunk_by(|(_, other)| *other);
    let differing = differing
        .into_iter()
        .map(|(amount, same)| format!("{} by {}", money(amount), list(same.map(|(source, _)| source.name()), "and")))
        .join(" and ");
    let remark = match (differing.is_empty(), revenue.is_violated) {
        (true, false) if others.is_empty() => format!("by {}", first.name()),
        (true, false) => format!("{} agree", list(revenue.sources.iter().map(|(source, _)| source.name()), "and")),
        (true, true) => "the totals agree, but their parts do not".to_owned(),
        (false, _) => format!("by {}, but {differing}", first.name()),
    };
    Some(Tile { class: if revenue.is_violated { BAD.class } else { "" }, ..Tile::new("Revenue", money(*cents), remark) })
}

fn throughput(facts: Facts<'_>) -> Option<Tile> {
    if let Some(capacity) = facts.capacity() {
        let value = capacity.per_second.map_or_else(|| "–".to_owned(), |_| capacity.figure().in_cell());
        return Some(Tile::new("Capacity", value, "operations of all kinds".to_owned()).showing(Metric::Capacity));
    }
    let throughput = facts.throughput()?;
    let name = if facts.is_sale() { "Orders sold" } else { "Throughput" };
    Some(Tile::new(name, rate(throughput.per_second), basis(&throughput)).showing(throughput.metric))
}

fn errors(facts: Facts<'_>) -> Tile {
    let failures = facts.failures();
    // The note below the table of operations says what this leaves out.
    let in_sale = if failures.scope.is_some() { " in the sale" } else { "" };
    let mut clauses =
        vec![format!("{} of {}{in_sale} failed{}", count(failures.failed), counted(failures.ended, "operation"), failures.cause)];
    if failures.shed > 0 {
        clauses.push(format!("{} more were shed", count(failures.shed)));
    }
    if failures.later > 0 {
        clauses.push(format!("{} failed afterwards", count(failures.later)));
    }
    // The error rate doesn't count orders that succeeded after a retry, so the tile mentions the retries.
    clauses.extend(facts.resent_transactions().map(|resent| format!("{} resent", counted(resent, "transaction"))));
    let value = failures.share.map_or_else(|| "–".to_owned(), precise_percent);
    // Errors violate no guarantee, but a green verdict must not hide them.
    let class = if facts.series().has_unserved { ERRORS } else { "" };
    let tile = match failures.unserved_share() {
        Some(share) => Tile::new("Failed or shed", precise_percent(share), clauses.join("; ")),
        None => Tile::new("Error rate", value, clauses.join("; ")).showing(Metric::FailedShare),
    };
    Tile { class, ..tile }
}

/// The table below the tiles has a sale's percentiles.
fn waits(facts: Facts<'_>) -> Option<Tile> {
    let fates = facts.fates()?;
    let name = format!("Waited over {}", bound(fates.wait_bound_ms));
    let tile = Tile::new(&name, fates.over_bound().in_cell(), format!("of {}", counted(fates.total(), fates.of.singular())));
    Some(tile.showing(Metric::Fates(FateMetric::WaitedOverBound(fates.of))))
}

fn latency(facts: Facts<'_>) -> Option<Tile> {
    let line = facts.main_latency()?;
    let name = format!("{} latency, p99", capitalized(&operation_title(line.operation)));
    Some(Tile::of_latency(&name, line, ""))
}

fn write_outage(facts: Facts<'_>) -> Option<Tile> {
    let (outage, began) = facts.availability()?.write_outage?;
    let remark = format!("from {}", seconds(began));
    Some(Tile::new("Longest write outage", outage.length(), remark).showing(Metric::Outage(Access::Write)))
}

fn watch_latency(facts: Facts<'_>) -> Option<Tile> {
    let latency = facts.watch_latency().filter(|_| facts.tickets().is_none())?;
    let source = if latency.is_of_own_watches { format!("; acknowledged writes, on {OWN_WATCHES}") } else { String::new() };
    Some(Tile::of_latency("Watch latency, p99", latency.line, &source))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::{RunResult, TicketsResult};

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
        let sale = TicketsResult { stock: 10, sold: 6, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0, last_sale_seconds: None };
        let mut result = RunResult { tickets: Some(sale), ..RunResult::default() };
        result.load.warm_up.cancelled = 4;
        assert_eq!(tickets(Facts::from(&result)).unwrap().remark, "sold out at one point");
    }
}
