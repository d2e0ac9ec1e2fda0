//! The sale and the load of a run, line by line, in the words of every output: an overview, and the details.

pub(crate) mod incidents;
mod sale;

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::types::Pinning;
use ticketcd_history::names::StrategyName;
use ticketcd_history::sources::Author;
use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::explain::Explain;
use ticketcd_judge::shop::ledger::ACKNOWLEDGED;
use ticketcd_judge::shop::oversell::{BUYERS_FOR_LAST_SEATS, SEATS_SOLD_TWICE};
use ticketcd_judge::shop::refusal::NONE_LEFT;
use ticketcd_judge::shop::web::TICKETS_UNCONFIRMED;

use crate::deciding::result::{RunResult, RunVerdict, receipts_cents};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::statement::{most_often, web_shop};
use crate::measuring::bottleneck::disturbance;
use crate::measuring::latency::{Clock, Statistic, grants_per_second};
use crate::measuring::settling::SteadyState;
use crate::measuring::statistics::{LoadResult, WarmUpResult};
use crate::measuring::windows::FaultResult;
use crate::numbers::{
    count, counted, counted_were, list, milliseconds, money, nonzero_counts, percent, precise_percent, rate, seconds, tenths,
};
use crate::rendering::conclusion::{Oversold, behind_tickets_sold, has_revenue_per_member, oversold, seats_sold_twice, tickets_sold};
use crate::rendering::fault_table::{faults_in_a_line, is_timed_by_sales};
use crate::rendering::placement;
use crate::table::Table;

/// Causes of failures that are named; `result.json` has more.
const CAUSES_MAX: usize = 6;

/// From this share of the operations on, even a short summary gives the cause of failures that no fault explains.
const UNEXPLAINED_SHARE: f64 = 0.05;

const ONE_BUYER: &str = "1 buyer, so no two orders overlapped and races between orders were not tested";

/// The label of the load after a sell-out.
pub(crate) const AFTERWARDS: &str = "Afterwards";

pub(crate) const BOTTLENECK: &str = "Bottleneck";
pub(crate) const CONCURRENCY: &str = "Concurrency";

/// A label, and the parts of what stands behind it. Without a label it continues the line before.
pub(crate) type Line = (&'static str, Vec<String>);

/// What was sold, how fast, and under how much concurrency. Tickets and revenue cover the whole run, the rest the measurement window.
/// An overview that `is_short` leaves out what its other lines and the faults say too.
pub(crate) fn overview(result: &RunResult, is_short: bool) -> Vec<Line> {
    let load = &result.load;
    let mut lines = vec![("Tickets", Vec::from_iter(tickets(result))), ("Revenue", revenue(result))];
    if has_load(load) {
        let afterwards = sale::afterwards(result);
        let has_table_of_sale = result.has_faults() && is_timed_by_sales(result) && faults_in_a_line(result).is_none();
        let other_failures = load.failed_operations.saturating_sub(load.order_counts().all_failed());
        // Only the line `Failed` gives the cause of the failures that no fault explains.
        let needs_cause = result.unexplained_failures() as f64 >= UNEXPLAINED_SHARE * load.failed_of_ended().1 as f64;
        let is_shown_elsewhere = is_short && !needs_cause && (has_table_of_sale || other_failures == 0);
        // A load that ends at the sell-out has only a moment more, so its last orders belong on the same line.
        let last_orders = sale::last_orders(result).filter(|_| afterwards.is_some());
        let are_last_all_refused = last_orders.is_some_and(|orders| orders.sold_out == orders.total());
        let mut outcomes = outcomes(load, afterwards.is_some() && !are_last_all_refused);
        // The fault table counts these too, so without them it would not add up to any other line.
        if is_shown_elsewhere && other_failures > 0 {
            outcomes[0].1.push(format!("{} failed", counted(other_failures, "other operation")));
        }
        if let Some(orders) = last_orders.filter(|_| !are_last_all_refused) {
            outcomes[0].1.push(format!("after the last ticket: {}", orders.unsold().join(", ")));
        }
        lines.extend(outcomes);
        lines.push(("Accepted", Vec::from_iter(web_shop::accepted_orders(result))));
        lines.push(("Failed", Vec::from_iter(failed_share(load).filter(|_| !is_shown_elsewhere).map(|share| share + &most_often(load)))));
        lines.push(("Unknown", Vec::from_iter(result.sources().api.and_then(|_| unknown_orders(load)))));
        let speed = throughput(load).map(|(_, per_second, basis)| format!("{} ({basis})", rate(per_second)));
        let keys = load.keys_per_second.map(|keys| format!("keys written: {}", rate(keys)));
        let grants = grants_per_second(&result.latency, &Period::Steady).map(|grants| format!("locks granted: {}", rate(grants)));
        lines.push(("Throughput", speed.into_iter().chain(keys).chain(grants).collect()));
        lines.push(("Latency", if !result.is_sale() && result.sources().has_orders { Vec::new() } else { latency(result, is_short) }));
        lines.push((AFTERWARDS, Vec::from_iter(afterwards.filter(|_| last_orders.is_none()))));
        lines.push(("Delays", Vec::from_iter(delays(result, is_short))));
        lines.push(("Background", Vec::from_iter(load.background.map(|background| background.sentence()))));
        lines.push(("Attempts", Vec::from_iter(attempts(load).filter(|_| result.faults.is_empty() && !is_short))));
        lines.push(("Conflicts", Vec::from_iter(sale::conflicts(result))));
        lines.push(("Pinned", Vec::from_iter(sale::pinned(result))));
        let is_limited = load.has_one_buyer() || load.script_copies.is_some() && result.faults.is_empty();
        lines.push((CONCURRENCY, Vec::from_iter(concurrency(load).filter(|_| !is_short || is_limited))));
        lines.push(("Connections", Vec::from_iter(placement::connections(result).filter(|_| has_many_connections(result) && !is_short))));
        lines.push(("Interrupted", Vec::from_iter(placement::interruptions(result))));
        lines.push(("Clocks", Vec::from_iter(placement::clocks(result))));
        lines.extend(incidents::lines(result).into_iter().map(|(label, sentence)| (label, vec![sentence])));
    } else if result.sources().has_orders {
        lines.push(("Load", vec![stopped_before_load(&result.checks)]));
    }
    lines.extend(
        placement::layout(result).into_iter().enumerate().map(|(index, line)| (if index == 0 { "Layout" } else { "" }, vec![line])),
    );
    lines.push(("Watchers", result.watchers.iter().map(|watchers| watchers.sentence()).collect()));
    lines.push(("Leases", Vec::from_iter(result.lease_expiry.as_ref().map(|expiry| expiry.sentence()))));
    lines.retain(|(_, parts)| !parts.is_empty());
    lines
}

/// Whether the load had more connections than the usual one for each member.
fn has_many_connections(result: &RunResult) -> bool {
    result.load.connections.is_some_and(|connections| connections.requested > result.members.len() as u64)
}

/// The label of the warning that other programs have slowed a run down.
pub(crate) const DISTURBED: &str = "Disturbed";

/// Why the load was as fast as it was. Unlike the overview, these lines are inferred.
pub(crate) fn diagnoses(result: &RunResult) -> Vec<Line> {
    let lines = [
        (BOTTLENECK, result.limited_by.shown().map(str::to_owned)),
        (
            "Unsettled",
            result.load.steady_state.and_then(SteadyState::obstacle).map(|why| format!("{why}; for a steady rate, run it for longer")),
        ),
        (DISTURBED, disturbed(result)),
        ("Caveat", stall_caveat(result).map(str::to_owned)),
    ];
    lines.into_iter().filter(|_| has_load(&result.load)).filter_map(|(label, line)| Some((label, vec![line?]))).collect()
}

/// The warning that the latencies understate stalls, if something may have caused one.
pub(crate) fn stall_caveat(result: &RunResult) -> Option<&'static str> {
    let has_stalls = result.has_faults() || !incidents::lines(result).is_empty();
    if has_stalls { result.load.stall_caveat() } else { None }
}

/// What follows the overview in a verbose output.
pub(crate) fn details(result: &RunResult) -> Vec<Line> {
    let RunResult { load, limited_by, resources, .. } = result;
    if !has_load(load) {
        return Vec::new();
    }
    let mut lines: Vec<Line> = limited_by.also.iter().map(|sentence| ("Resources", vec![format!("near its limit: {sentence}")])).collect();
    lines.push(("Load", vec![offered(load)]));
    lines.push(("Failures", failed(load, &result.faults).into_iter().skip(1).collect()));
    let rejections =
        load.rejected_by.iter().map(|rejected| format!("{} × {}", count(rejected.orders), rejected.cause.in_words())).join(", ");
    lines.push(("Attempts", Vec::from_iter(attempts(load).filter(|_| !result.faults.is_empty()))));
    lines.push(("Causes", Vec::from_iter((!rejections.is_empty()).then(|| format!("of failed or declined orders: {rejections}")))));
    lines.push(("Unknown", Vec::from_iter(unknown_orders(load).filter(|_| result.sources().api.is_none()))));
    lines.extend(load.members.map(|mode| ("Clients", vec![clients(mode).to_owned()])));
    lines.push(("Connections", Vec::from_iter(placement::connections(result).filter(|_| !has_many_connections(result)))));
    // After an incident, the overview shows the outage.
    lines.push(("Outage", Vec::from_iter(outage(result).filter(|_| incidents::lines(result).is_empty()))));
    lines.extend(load.start_lateness.as_ref().map(|lateness| ("Start delay", vec![lateness.sentence()])));
    lines.push(("Warm-up", Vec::from_iter(warm_up(&load.warm_up))));
    lines.push(("Buyers", Vec::from_iter(fairness(load))));
    let members = resources.members.iter().map(|member| format!("{}: {} CPU", member.name, percent(member.cpu_percent / 100.0)));
    lines.push(("Members", members.collect()));
    lines.extend(placement::lines(result));
    lines.retain(|(_, parts)| !parts.is_empty());
    lines
}

fn outage(result: &RunResult) -> Option<String> {
    let whose = if result.sources().api.is_some() { "between the shop and etcd, " } else { "" };
    let availability = result.availability.as_ref()?;
    let slowed = if result.was_slowed() { "; etcd's outages may have been shorter, because ticketcd slowed the load down" } else { "" };
    let operations = match (availability.whole.failed_requests, result.load.failed_operations) {
        (requests @ 1.., failed) if requests != failed => {
            format!(" (an operation can send several requests, and {} failed)", counted(failed, "operation"))
        }
        _ => String::new(),
    };
    Some(format!("{whose}{}{operations}{slowed}", availability.sentence()))
}

/// The overview, the diagnoses and the details.
pub(crate) fn table(result: &RunResult) -> Table {
    as_table([overview(result, false), diagnoses(result), details(result)].concat())
}

pub(crate) fn as_table(lines: impl IntoIterator<Item = Line>) -> Table {
    Table::new(&["", "result"]).with(lines.into_iter().map(|(label, parts)| [label.to_owned(), parts.join(" · ")]))
}

pub(crate) fn has_load(load: &LoadResult) -> bool {
    load.offered > 0 || load.achieved > 0
}

/// By `--fail-fast`, by Ctrl-C or because the run failed. Without the evidence of a ledger, nothing is claimed about earlier sales.
fn stopped_before_load(checks: &[Finding]) -> String {
    let sold = ACKNOWLEDGED.count_in(checks).filter(|sold| *sold > 0);
    let before = sold.map(|sold| format!("; {} acknowledged before that", counted(sold, "order"))).unwrap_or_default();
    format!("the run was stopped before the measurement window began, during or before the warm-up{before}")
}

fn tickets(result: &RunResult) -> Option<String> {
    let tickets = result.tickets.as_ref()?;
    let number = match tickets_sold(result, tickets.sold) {
        Ok(number) => number,
        Err(why_not) => return Some(why_not.to_owned()),
    };
    let is_sold_twice = SEATS_SOLD_TWICE.count_in(&result.checks) > Some(0);
    let sold = match oversold(result) {
        // Some seats may have stayed free, so the stock does not show how many of the sales were real.
        _ if is_sold_twice && let Some(seats) = seats_sold_twice(result) => {
            format!("{number} sold from a stock of {}, {seats} more than once", count(tickets.stock))
        }
        // "813 of 1,180 sold" would look healthy.
        Some(Oversold { excess, .. }) => {
            let [sold, real, excess, stock] = [tickets.sold, tickets.sold.saturating_sub(excess), excess, tickets.stock].map(count);
            format!("{sold} sold = {real} real + {excess} oversold, from a stock of {stock}")
        }
        None => {
            let harm = behind_tickets_sold(result).map(|harm| format!(" on record, but {harm}")).unwrap_or_default();
            let is_unexplained = harm.is_empty() && tickets.sold > tickets.stock && result.verdict != RunVerdict::Violation;
            let doubt = if is_unexplained { " on record, but the checks could not prove an oversell" } else { "" };
            format!("{number} of {} sold{harm}{doubt}", count(tickets.stock))
        }
    };
    let warm_up = if result.load.warm_up.sold > 0 { " (warm-up included)" } else { "" };
    // Fewer tickets than orders would look like a mistake.
    let net = if result.load.cancelled > 0 && tickets.sold < result.load.sold { ", net of cancellations" } else { "" };
    let reserved = NONE_LEFT.count_in(&result.checks).filter(|_| result.strategy == StrategyName::Hold);
    let reserved = reserved.map(|_| "reservations caused temporary sell-outs".to_owned());
    // After an oversell, "sold out" could be false, because the shop may have kept selling.
    let ending = sold_out(result).or(reserved).filter(|_| oversold(result).is_none());
    let race = BUYERS_FOR_LAST_SEATS.count_in(&result.checks).filter(|buyers| *buyers > 5);
    let race = race.map(|buyers| format!("{} raced for the last five seats", counted(buyers, "buyer")));
    // "5,000 of 5,000" says that they are sold out. That it happened during a fault is news, but does not fit on the line beside the race.
    let is_obvious = tickets.sold == tickets.stock && tickets.types_sold_out_in_faults == 0 && tickets.types_sold_out > 0;
    let ending = if is_obvious || (race.is_some() && (tickets.types == 1 || tickets.sold == tickets.stock)) { None } else { ending };
    let unconfirmed = TICKETS_UNCONFIRMED.count_in(&result.checks);
    let unconfirmed = unconfirmed.map(|tickets| format!("{} more left the stock without a confirmation", count(tickets)));
    let last_call = Some(result.load.sold_in_last_call).filter(|orders| *orders > 0);
    let last_call = last_call.map(|orders| format!("includes {} after the load", counted(orders, "order")));
    Some([format!("{sold}{net}{warm_up}")].into_iter().chain(last_call).chain(unconfirmed).chain(ending).chain(race).join("; "))
}

/// `412 of 9,000 ticket types sold out, 131 during a fault`; none if no type sold out.
pub(crate) fn sold_out(result: &RunResult) -> Option<String> {
    let tickets = result.tickets.as_ref()?;
    if (tickets.types, tickets.types_sold_out) == (1, 1) {
        let may_be_on_sale_again = result.load.cancelled + result.load.warm_up.cancelled > 0 && tickets.sold < tickets.stock;
        let words = match () {
            () if tickets.types_sold_out_in_faults > 0 => "sold out during a fault",
            () if may_be_on_sale_again => "sold out at one point",
            () => "sold out",
        };
        return Some(words.to_owned());
    }
    let in_faults = match tickets.types_sold_out_in_faults {
        0 => String::new(),
        types if types == tickets.types_sold_out => " during a fault".to_owned(),
        types => format!(", {} during a fault", count(types)),
    };
    (tickets.types_sold_out > 0)
        .then(|| format!("{} of {} sold out{in_faults}", count(tickets.types_sold_out), counted(tickets.types, "ticket type")))
}

/// One amount if its sources agree, and otherwise that of each source.
fn revenue(result: &RunResult) -> Vec<String> {
    let sources = RunFacts::from(result).revenue_by_source();
    let unconfirmed: i128 = result.revenue.iter().map(|row| i128::from(row.unknown_cents)).sum();
    let has_unconfirmed = unconfirmed > 0 && sources.iter().any(|(source, _)| *source == "receipts");
    let mut parts = match sources.iter().map(|(_, cents)| *cents).all_equal_value() {
        // The shorter form keeps both parts on one line.
        Ok(cents) if has_unconfirmed => vec![format!("{} (all sources agree)", money(cents))],
        Ok(cents) if sources.len() > 1 => {
            vec![format!("{} ({} agree)", money(cents), list(sources.iter().map(|(source, _)| source), "and"))]
        }
        _ => sources.iter().map(|(source, cents)| format!("{} by {source}", money(*cents))).collect(),
    };
    if !parts.is_empty() && has_revenue_per_member(result) {
        parts.push("counted on the member that has sold most".to_owned());
    }
    if has_unconfirmed {
        let source = if result.sources().has_order_ids { "writes that got no response" } else { "unconfirmed orders" };
        parts.push(format!("{} of it from {source}", money(unconfirmed)));
    }
    parts
}

/// The revenue of each event type, by each of its sources.
pub(crate) fn revenue_table(result: &RunResult) -> Table {
    let has_column = [true, result.sources().has_stock, true, result.sources().has_receipts];
    let shown =
        |cells: [String; 4]| cells.into_iter().zip(has_column).filter_map(|(cell, is_shown)| is_shown.then_some(cell)).collect_vec();
    let rows = result.revenue.iter().map(|row| {
        shown([row.event_type.clone(), money(row.counters_cents.into()), money(row.records_cents.into()), money(receipts_cents(row))])
    });
    let headings = shown(["event type", "#by stock counters", "#by purchase records", "#by receipts"].map(str::to_owned));
    Table::new(&headings.iter().map(String::as_str).collect_vec()).with(rows)
}

/// A total as the sum of its parts: `209 = 100 sold + 109 sold out`, or `209 sold` if it has only one.
fn as_sum(total: u64, parts: &[String]) -> String {
    match parts {
        [only] => only.clone(),
        parts => format!("{} = {}", count(total), parts.join(" + ")),
    }
}

/// What became of the orders of a sale, or of the operations of another load. If it `is_split`, another line has the load after the sale.
fn outcomes(load: &LoadResult, is_split: bool) -> Vec<Line> {
    let busy = format!("never sent, because every {} was busy", actor(load));
    if load.orders() == 0 {
        let unfinished = load.outcomes.unfinished;
        let shed = format!("shed ({busy})");
        let parts = nonzero_counts(&[
            (load.succeeded(), "succeeded"),
            (load.outcomes.abandoned, "abandoned on purpose"),
            (load.failed_operations, "failed"),
            (unfinished, "unfinished"),
            (load.shed, &shed),
        ]);
        return vec![("Operations", vec![as_sum(load.achieved + unfinished + load.shed, &parts)])];
    }
    let (orders, shed) = match load.sale {
        Some(sale) if is_split => (sale.orders, sale.counts.outcomes.shed),
        _ => (load.order_counts(), load.shed),
    };
    let parts = [nonzero_counts(&[(orders.sold, "sold")]), orders.unsold()].concat();
    let shed = (shed > 0).then(|| format!("{} {busy}", counted_were(shed, "more operation")));
    vec![("Orders", vec![as_sum(orders.total(), &parts)]), ("Shed", Vec::from_iter(shed))]
}

/// Who makes the load.
fn actor(load: &LoadResult) -> &'static str {
    if load.orders() > 0 { "buyer" } else { "client" }
}

/// How many operations failed, and in a sale how many of them were orders.
fn failed_share(load: &LoadResult) -> Option<String> {
    let total = failures_of_all(load)?;
    let orders = load.sale.map_or(load.order_counts(), |sale| sale.orders);
    let has_others = load.orders() > 0 && load.achieved > load.orders();
    let (all, _) = load.failed_of_ended();
    Some(match all.saturating_sub(orders.all_failed()) {
        _ if !has_others => total,
        0 => format!("{total}, all of them orders"),
        others => format!("{total} = {} + {}", counted(orders.all_failed(), "order"), counted(others, "other operation")),
    })
}

/// `37 of 323 operations (11%)`; none if no operation of the sale failed.
fn failures_of_all(load: &LoadResult) -> Option<String> {
    let (failed, ended) = load.failed_of_ended();
    let share = load.failed_share.map(precise_percent).into_iter().chain(load.left_out_of_shares().map(str::to_owned)).join(" ");
    let share = if share.is_empty() { share } else { format!(" ({share})") };
    (failed > 0).then(|| format!("{} of {}{share}", count(failed), counted(ended, "operation")))
}

/// The orders that count as failed, although the shop did not refuse them.
fn unknown_orders(load: &LoadResult) -> Option<String> {
    (load.unknown > 0).then(|| format!("{} got no clear response and may have been carried out", counted(load.unknown, "failed order")))
}

/// The rate, and the count that it is computed from, which leaves out what ended after the measurement window. It is not known when a
/// web shop sold the orders that it only accepted.
pub(crate) fn throughput(load: &LoadResult) -> Option<(Metric, f64, String)> {
    let (metric, per_second, unit, verb, in_time, late) = match load.orders() {
        0 => (
            Metric::OperationsPerSecond,
            load.operations_per_second,
            "operation",
            "succeeded",
            load.succeeded_in_time(),
            load.succeeded_late,
        ),
        _ => (Metric::PurchasesPerSecond, load.purchases_per_second, "order", "sold", load.sold_in_time(), load.sold_late),
    };
    let late = if late > 0 { format!(", and {} more after the load had ended", count(late)) } else { String::new() };
    (load.accepted() == 0)
        .then(|| (metric, per_second, format!("{} {verb} in {}{late}", counted(in_time, unit), duration(load.rate_seconds()))))
}

/// A small sale can be over in less than a tenth of a second.
fn duration(length_seconds: f64) -> String {
    if length_seconds < 1.0 { milliseconds(length_seconds * 1e3) } else { seconds(length_seconds) }
}

/// The longest hold for a fault, and the transactions that buyers resent. Both add to the latency.
fn delays(result: &RunResult, is_short: bool) -> Option<String> {
    let held =
        longest_hold(result).map(|(fault, held)| format!("ticketcd held purchases up to {} for fault {fault}", milliseconds(held * 1e3)));
    // If operations failed, the summary already shows the trouble, so a short one doesn't spend a line on the retries alone.
    let has_room = !is_short || held.is_some() || result.load.failed_operations == 0;
    let resent = resent(result).filter(|_| has_room).map(|resent| format!("buyers resent {resent}"));
    held.into_iter().chain(resent).reduce(|held, resent| format!("{held}; {resent}"))
}

/// The number of the fault for which purchases were held longest, and that time in seconds.
pub(crate) fn longest_hold(result: &RunResult) -> Option<(usize, f64)> {
    let holds = (1..).zip(&result.faults).filter_map(|(number, fault): (usize, _)| Some((number, fault.held_seconds?)));
    holds.max_by(|(_, one), (_, other)| one.total_cmp(other))
}

/// A user's script decides for itself what it resends.
pub(crate) fn resent(result: &RunResult) -> Option<String> {
    let resent = result.load.resent_transactions;
    let is_known = resent > 0 && result.sources().author == Author::Ticketcd;
    is_known.then(|| counted(resent, "transaction"))
}

/// Nothing if no compare failed.
fn attempts(load: &LoadResult) -> Option<String> {
    let attempts = load.attempts.filter(|attempts| attempts.failed_compares > 0)?;
    let each = attempts.per_success().map_or_else(|| "none succeeded".to_owned(), |each| format!("{} per success", tenths(each)));
    let (failed, most) = (count(attempts.failed_compares), attempts.failed_in_a_row_max);
    let in_a_row = if most > 1 { format!(", up to {} in a row for one client", count(most)) } else { String::new() };
    Some(format!("{each}: compares failed in {failed} of {}{in_a_row}", counted(attempts.all(), "completed transaction")))
}

fn concurrency(load: &LoadResult) -> Option<String> {
    let buyers = match (load.fairness.buyers_tried, load.script_copies) {
        (0, _) => String::new(),
        _ if load.has_one_buyer() => return Some(ONE_BUYER.to_owned()),
        (buyers, Some(1)) => format!("{} served by one copy of the script, with ", counted(buyers, "buyer")),
        (buyers, Some(copies)) => format!("{} served by {copies} copies of the script, with ", counted(buyers, "buyer")),
        (buyers, None) => format!("{}, with ", counted(buyers, "buyer")),
    };
    load.in_flight_peak.map(|peak| format!("{buyers}up to {} in flight", peak.in_words()))
}

pub(crate) fn disturbed(result: &RunResult) -> Option<String> {
    let share = percent(disturbance(&result.resources, result.members.len())?);
    let others = if result.sources().has_planned_requests { "other programs" } else { "your program and others" };
    Some(format!("{others} took {share} of the CPU, so timings are unreliable"))
}

/// The response time of the most important operation.
fn latency(result: &RunResult, is_short: bool) -> Vec<String> {
    let Some(line) = result.measured_main(Clock::Response) else { return Vec::new() };
    let [p50, p95, p99, max] = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max].map(|of| line.figure(of).with_unit());
    let operation = line.operation.name().replace('_', " ");
    let figures = [format!("{operation}: p50 {p50}"), format!("p95 {p95}"), format!("p99 {p99}"), format!("max {max}")];
    // A web shop's error does not mean that it has rejected the order.
    let has_errors = line.unmeasured.rejected > 0;
    let left_out = match result.sources().api {
        Some(_) if has_errors && line.unmeasured.sold_out > 0 => Some("errors and refusals are left out".to_owned()),
        Some(_) if has_errors => Some("errors and declined orders are left out".to_owned()),
        // Mention the timeouts too, so that the two counts add up to the failed operations.
        None if has_errors && line.unmeasured.timed_out > 0 && line.unmeasured.declined == 0 => {
            let timeouts = counted(line.unmeasured.timed_out, "timeout");
            let refusals = if line.unmeasured.sold_out > 0 { " or sold-out responses" } else { "" };
            Some(format!("includes {timeouts}, but not {}{refusals}", counted(line.unmeasured.rejected, "error")))
        }
        _ => line.unmeasured.left_out(),
    };
    figures.into_iter().step_by(if is_short { 2 } else { 1 }).chain(left_out).collect()
}

fn warm_up(&WarmUpResult { sold, cancelled }: &WarmUpResult) -> Option<String> {
    let cancelled = if cancelled > 0 { format!(" and {} cancelled", count(cancelled)) } else { String::new() };
    (sold > 0).then(|| format!("{} sold{cancelled} before the measurement window; the checks cover them too", counted(sold, "order")))
}

fn fairness(load: &LoadResult) -> Option<String> {
    let fairness = &load.fairness;
    let most = fairness.largest_share.map(|share| format!("; busiest buyer: {:.1}% of the sales", share * 100.0)).unwrap_or_default();
    let [served, tried] = [fairness.buyers_served, fairness.buyers_tried].map(count);
    (fairness.buyers_tried > 0).then(|| format!("{served} of {tried} bought tickets{most}"))
}

/// Which member each request went to: the cost of a fault depends on it.
fn clients(mode: Pinning) -> &'static str {
    match mode {
        Pinning::Pinned => "pinned: each client stays with one member, even while that member is down",
        Pinning::Balanced => "balanced: each operation goes to the next member, even if that member is down",
        Pinning::Leader => "leader: every client stays with the member that was the leader when the load started",
        Pinning::Failover => "failover: requests go to the members that are connected, as with etcd's Go client",
    }
}

/// The operations that failed, and their causes, which add up to them.
pub(crate) fn failed(load: &LoadResult, faults: &[FaultResult]) -> Vec<String> {
    let failed = load.failed_operations;
    if failed == 0 {
        return Vec::new();
    }
    let mut parts = vec![failures_of_all(load).unwrap_or_else(|| format!("{} after the last sale", counted(failed, "operation")))];
    let mut left = failed;
    for group in load.failures.iter().take(CAUSES_MAX) {
        left = left.saturating_sub(group.operations);
        parts.push(group.phrase(faults));
    }
    parts.extend((left > 0 && left < failed).then(|| format!("{} × another cause", count(left))));
    parts
}

/// The counted load: when it was, and what was offered and done.
fn offered(load: &LoadResult) -> String {
    let [began, ended] = [load.began_seconds, load.began_seconds + load.seconds].map(seconds);
    let others = load.achieved.saturating_sub(load.orders());
    let (offered, completed) = (counted(load.offered, "operation"), count(load.achieved));
    let mut text = format!("measured from {began} to {ended}: {offered} offered, {completed} completed");
    if others > 0 && load.orders() > 0 {
        text.push_str(&format!(" ({} + {} other)", counted(load.orders(), "order"), count(others)));
    }
    if load.shed > 0 {
        text.push_str(&format!(", {} shed because every {} was busy", count(load.shed), actor(load)));
    }
    text.push_str(&format!("; {} ended without an error in that time", count(load.succeeded_in_time())));
    let per_second = rate(load.operations_per_second);
    text.push_str(&match load.left_out_of_shares() {
        Some(left_out) => format!(" ({} {left_out}: {per_second})", count(load.rated_successes())),
        None => format!(" ({per_second})"),
    });
    text.extend((load.succeeded_late > 0).then(|| format!(", and {} more after the load had ended", count(load.succeeded_late))));
    text.extend(load.calibrated_per_second.map(|calibrated| format!("; 100% = {}", rate(calibrated))));
    text
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::core::verdict::{RevenueRow, Verdict};

    use super::*;
    use crate::deciding::result::TicketsResult;
    use crate::measuring::in_flight::InFlight;
    use crate::measuring::orders::OrderCounts;
    use crate::testing::finding;

    #[test]
    fn the_revenue_is_summed_by_source_and_resolved_orders_count_as_receipts() {
        let row =
            RevenueRow { counters_cents: 60_025, records_cents: 70_005, receipts_cents: 70_000, unknown_cents: 5, ..RevenueRow::default() };
        let result = RunResult { revenue: vec![row.clone(), row], ..RunResult::default() };
        let written = "0.10 of it from writes that got no response";
        assert_eq!(revenue(&result), ["1,200.50 by stock counters", "1,400.10 by purchase records", "1,400.10 by receipts", written]);
        let row = RevenueRow { counters_cents: 30, records_cents: 30, receipts_cents: 20, unknown_cents: 10, ..RevenueRow::default() };
        assert_eq!(revenue(&RunResult { revenue: vec![row], ..result }), ["0.30 (all sources agree)", written]);
    }

    #[test]
    fn orders_and_failures_add_up_and_a_declined_order_is_no_failure() {
        let order_outcomes = Some(OrderCounts { sold: 100, sold_out: 58, declined: 6, failed: 45, ..OrderCounts::default() });
        let orders = LoadResult { sold: 100, sold_out: 58, rejected: 46, unknown: 5, order_outcomes, ..LoadResult::default() };
        let load = LoadResult { achieved: 604, failed: 10, failed_operations: 55, ..orders };
        assert_eq!(outcomes(&load, false)[0].1, ["209 = 100 sold + 58 sold out + 6 declined + 45 failed"]);
        assert_eq!(failed_share(&load).unwrap(), "55 of 604 operations = 45 orders + 10 other operations");
        assert_eq!(unknown_orders(&load).unwrap(), "5 failed orders got no clear response and may have been carried out");
        let mut script = LoadResult { shed: 9, script_copies: Some(1), ..load };
        script.fairness.buyers_tried = 1;
        script.in_flight_peak = Some(InFlight { orders: 1, transactions: 1, requests: 1 });
        assert_eq!(concurrency(&script).unwrap(), ONE_BUYER);
        let sales = TicketsResult { stock: 210, sold: 83, types: 3, types_sold_out: 0, types_sold_out_in_faults: 0 };
        let checks = vec![finding("refusal", Verdict::Pass, &[("refused_with_none_left", 58)])];
        let load = LoadResult { cancelled: 40, ..script };
        let held = RunResult { tickets: Some(sales), strategy: StrategyName::Hold, checks, load, ..RunResult::default() };
        assert_eq!(tickets(&held).unwrap(), "83 of 210 sold, net of cancellations; reservations caused temporary sell-outs");
        let benchmark = LoadResult { achieved: 90, failed_operations: 2, shed: 10, ..LoadResult::default() };
        assert_eq!(
            outcomes(&benchmark, false)[0].1,
            ["100 = 88 succeeded + 2 failed + 10 shed (never sent, because every client was busy)"]
        );
    }

    #[test]
    fn a_sale_whose_tickets_have_come_back_was_sold_out_only_at_one_point() {
        let line = |sold| {
            let sale = Some(TicketsResult { stock: 10, sold, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0 });
            tickets(&RunResult {
                tickets: sale,
                load: LoadResult { sold: 20, cancelled: 14, ..LoadResult::default() },
                ..RunResult::default()
            })
        };
        assert_eq!(line(6).unwrap(), "6 of 10 sold, net of cancellations; sold out at one point");
        assert_eq!(line(10).unwrap(), "10 of 10 sold, net of cancellations");
    }
}
