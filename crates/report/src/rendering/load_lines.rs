//! The sale and the load of a run, line by line, in the words of every output: an overview, the diagnoses, and the details.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::types::Pinning;
use ticketcd_judge::explain::Explain;

use crate::facts::Facts;
use crate::facts::diagnosis::Disturbance;
use crate::facts::load::{Afterwards, Concurrency, Failures, Offer, Outcomes, Pinned, Throughput};
use crate::measuring::attempts::AttemptsResult;
use crate::measuring::deletions::DeletionsResult;
use crate::measuring::latency::{LatencyLine, Statistic};
use crate::measuring::statistics::{FairnessResult, WarmUpResult};
use crate::numbers::{count, counted, counted_were, list, nonzero_counts, percent, precise_percent, rate, sale_length, seconds, tenths};
use crate::rendering::fault_table::faults_in_a_line;
use crate::rendering::{incidents, placement, tickets};
use crate::table::Table;

/// Causes of failures that are named; `result.json` has more.
const CAUSES_MAX: usize = 6;

const NO_RACES: &str = "so no two orders overlapped and races between orders were not tested";

/// Why a staged sale has no latency or throughput. With its label, it fits into 80 columns.
pub(crate) const STAGED: &str = "ticketcd holds purchases for its faults; for timings, use --fans";

/// The label of the warning that other programs have slowed a run down.
pub(crate) const DISTURBED: &str = "Disturbed";

/// A label, and the parts of what stands behind it. Without a label it continues the line before.
pub(crate) type Line = (&'static str, Vec<String>);

/// Which lines an output chooses.
#[derive(Clone, Copy)]
pub(crate) struct Choice {
    /// Whether it leaves out what its other lines and the faults say too.
    pub(crate) is_short: bool,
    pub(crate) mentions_only_buyer: bool,
    pub(crate) diagnoses: Diagnoses,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Diagnoses {
    All,
    /// All, unless one only repeats another.
    Distinct,
    /// Timings are never shown without the warning that they are unreliable.
    OnlyDisturbance,
}

impl Choice {
    const ALL: Self = Self { is_short: false, mentions_only_buyer: true, diagnoses: Diagnoses::All };
}

/// Lines that are left out if they have no parts.
#[derive(Default)]
struct Lines(Vec<Line>);

impl Lines {
    fn add(&mut self, label: &'static str, parts: impl IntoIterator<Item = String>) {
        let parts = parts.into_iter().collect_vec();
        if !parts.is_empty() {
            self.0.push((label, parts));
        }
    }
}

/// What was sold, how fast, and under how much concurrency. Tickets and revenue cover the whole run, the rest the measurement window.
pub(crate) fn overview(facts: Facts<'_>, choice: Choice) -> Vec<Line> {
    let details = facts.details();
    let mut lines = Lines::default();
    lines.add("Tickets", tickets::line(facts));
    lines.add("Revenue", facts.revenue().iter().flat_map(tickets::revenue));
    if facts.has_load() {
        add_outcomes(&mut lines, facts, choice);
        add_speed(&mut lines, facts, choice);
        add_conditions(&mut lines, facts, choice);
    }
    lines.add("Load", facts.stopped_before_load().map(stopped_before_load));
    for (index, line) in placement::layout(&facts.setup()).into_iter().enumerate() {
        lines.add(if index == 0 { "Layout" } else { "" }, [line]);
    }
    lines.add("Watchers", details.watchers.map(|watchers| watchers.sentence()));
    // Background clients leave leases to expire all the time, and no figure here is about them.
    lines.add("Leases", details.lease_expiry.filter(|_| details.background.is_none()).map(|expiry| expiry.sentence()));
    if facts.has_load() {
        add_diagnoses(&mut lines, facts, choice.diagnoses);
    }
    lines.0
}

fn add_outcomes(lines: &mut Lines, facts: Facts<'_>, choice: Choice) {
    let faults = facts.faults();
    let failures = facts.failures();
    let has_table_of_sale = faults.is_timed_by_sales && faults_in_a_line(&faults).is_none();
    // Only the line `Failed` gives the cause of the failures that no fault explains.
    let has_line_of_orders = facts.fates().is_none();
    let are_others_shown = failures.other_operations == 0 || has_table_of_sale && has_line_of_orders;
    let are_failures_shown = choice.is_short && failures.is_due_to_faults && are_others_shown;
    match facts.outcomes() {
        Outcomes::Operations { succeeded, abandoned, failed, unfinished, shed } => {
            let never_sent = "shed (never sent, because every client was busy)";
            let parts = [
                (succeeded, "succeeded"),
                (abandoned, "abandoned on purpose"),
                (failed, "failed"),
                (unfinished, "unfinished"),
                (shed, never_sent),
            ];
            lines.add("Operations", [as_sum(parts.iter().map(|(number, _)| number).sum(), &nonzero_counts(&parts))]);
        }
        Outcomes::Orders { orders, shed } => {
            if has_line_of_orders {
                let mut parts = vec![as_sum(orders.total(), &[nonzero_counts(&[(orders.sold, "sold")]), orders.unsold()].concat())];
                // The fault table counts these too, so without them it would not add up to any other line.
                if are_failures_shown && failures.other_operations > 0 {
                    parts.push(format!("{} failed", counted(failures.other_operations, "other operation")));
                }
                lines.add("Orders", parts);
            } else if orders.script_failed > 0 {
                lines.add("Script", [format!("{} failed because of the script (see script.log)", counted(orders.script_failed, "order"))]);
            }
            let noun = if has_line_of_orders { "more operation" } else { "operation" };
            lines.add("Shed", (shed > 0).then(|| format!("{} never sent, because every buyer was busy", counted_were(shed, noun))));
        }
    }
    lines.add("Accepted", facts.accepted_orders());
    if !are_failures_shown {
        lines.add("Failed", failed(&failures));
    }
    if facts.has_orders_over_http() {
        lines.add("Unknown", unknown_orders(facts));
    }
}

fn add_speed(lines: &mut Lines, facts: Facts<'_>, choice: Choice) {
    let details = facts.details();
    let speed = facts.throughput().map(|throughput| format!("{} ({})", rate(throughput.per_second), basis(&throughput)));
    let keys = details.keys_per_second.map(|keys| format!("keys written: {}", rate(keys)));
    let grants = details.grants_per_second.map(|grants| format!("locks granted: {}", rate(grants)));
    if !choice.is_short || facts.seconds_until_sold_out().is_none() {
        lines.add("Throughput", [speed, keys, grants].into_iter().flatten());
    }
    if let Some(line) = facts.main_latency().filter(|_| facts.has_main_operation()) {
        lines.add("Latency", latency(line));
    }
    lines.add("Deletions", details.deletions.map(missed_deletions));
    lines.add("Staged", facts.is_staged().then(|| STAGED.to_owned()));
    lines.add("Afterwards", facts.afterwards().filter(is_news).as_ref().map(afterwards));
    lines.add("Background", details.background.map(|background| background.sentence()));
    if facts.faults().all.is_empty() && !choice.is_short {
        lines.add("Attempts", details.attempts.map(attempts));
    }
}

/// What shaped or spoilt the load.
fn add_conditions(lines: &mut Lines, facts: Facts<'_>, choice: Choice) {
    let details = facts.details();
    let gave_up = facts.orders_lost_to_conflicts().map(|orders| counted(orders, "order"));
    let customer = facts.customer();
    lines
        .add("Conflicts", gave_up.map(|orders| format!("{orders} gave up after conflicts with other {customer}s; try another --strategy")));
    lines.add("Pinned", facts.lost_to_pinning().map(|lost| pinned(lost, customer)));
    let is_chosen = |concurrency: &Concurrency| match concurrency {
        Concurrency::OneBuyer => choice.mentions_only_buyer,
        Concurrency::Several { script_copies, .. } => !choice.is_short || script_copies.is_some() && facts.faults().all.is_empty(),
    };
    lines.add("Concurrency", facts.concurrency().filter(is_chosen).map(|found| concurrency(found, customer)));
    if details.has_many_connections && !choice.is_short {
        lines.add("Connections", details.connections.map(placement::connections));
    }
    lines.add("Interrupted", placement::interruptions(facts));
    lines.add("Clocks", placement::clocks(facts));
    for (label, sentence) in incidents::lines(facts) {
        lines.add(label, [sentence]);
    }
}

fn add_diagnoses(lines: &mut Lines, facts: Facts<'_>, chosen: Diagnoses) {
    let diagnosis = facts.diagnosis();
    let disturbed = diagnosis.disturbance.map(disturbed);
    if chosen == Diagnoses::OnlyDisturbance {
        return lines.add(DISTURBED, disturbed);
    }
    if chosen == Diagnoses::All || !diagnosis.is_bottleneck_the_disturbance {
        lines.add("Bottleneck", diagnosis.bottleneck.map(str::to_owned));
    }
    lines.add("Unsettled", diagnosis.unsettled.map(|why| format!("{why}; for a steady rate, run it for longer")));
    lines.add(DISTURBED, disturbed);
    lines.add("Caveat", diagnosis.stall_caveat.map(str::to_owned));
}

/// What follows the overview in a verbose output.
pub(crate) fn details(facts: Facts<'_>) -> Vec<Line> {
    if !facts.has_load() {
        return Vec::new();
    }
    let details = facts.details();
    let mut lines = Lines::default();
    for resource in facts.diagnosis().near_limit {
        lines.add("Resources", [format!("near its limit: {resource}")]);
    }
    lines.add("Load", [offer(&facts.offer(), facts.is_sale())]);
    lines.add("Afterwards", facts.afterwards().filter(|after| !is_news(after)).as_ref().map(afterwards));
    lines
        .add("Resent", facts.resent_transactions().map(|resent| format!("{}, after they got no response", counted(resent, "transaction"))));
    lines.add("Failures", causes_of_failures(facts));
    if !facts.faults().all.is_empty() {
        lines.add("Attempts", details.attempts.map(attempts));
    }
    let rejections =
        details.rejections.iter().map(|rejected| format!("{} × {}", count(rejected.orders), rejected.cause.in_words())).join(", ");
    lines.add("Causes", (!rejections.is_empty()).then(|| format!("of failed or declined orders: {rejections}")));
    if !facts.has_orders_over_http() {
        lines.add("Unknown", unknown_orders(facts));
    }
    lines.add("Clients", details.pinning.map(|mode| clients(mode).to_owned()));
    if !details.has_many_connections {
        lines.add("Connections", details.connections.map(placement::connections));
    }
    // After an incident, the overview shows the outage.
    if facts.incidents().is_empty() {
        lines.add("Outage", incidents::outage(facts));
    }
    lines.add("Start delay", details.start_lateness.map(|lateness| lateness.sentence()));
    lines.add("Warm-up", warm_up(details.warm_up));
    lines.add("Buyers", details.fairness.and_then(fairness));
    let members = facts.members().resources;
    lines.add("Members", members.iter().map(|member| format!("{}: {} CPU", member.name, percent(member.cpu_percent / 100.0))));
    for (label, parts) in placement::lines(&facts.setup()) {
        lines.add(label, parts);
    }
    lines.0
}

/// The overview, the diagnoses and the details.
pub(crate) fn table(facts: Facts<'_>) -> Table {
    as_table([overview(facts, Choice::ALL), details(facts)].concat())
}

pub(crate) fn as_table(lines: impl IntoIterator<Item = Line>) -> Table {
    Table::new(&["", "result"]).with(lines.into_iter().map(|(label, parts)| [label.to_owned(), parts.join(" · ")]))
}

/// By `--fail-fast`, by Ctrl-C or because the run failed.
fn stopped_before_load(sold: u64) -> String {
    let before = if sold > 0 { format!("; {} acknowledged before that", counted(sold, "order")) } else { String::new() };
    format!("the run was stopped before the measurement window began, during or before the warm-up{before}")
}

/// A total as the sum of its parts: `209 = 100 sold + 109 sold out`, or `209 sold` if it has only one.
fn as_sum(total: u64, parts: &[String]) -> String {
    match parts {
        [only] => only.clone(),
        parts => format!("{} = {}", count(total), parts.join(" + ")),
    }
}

/// `37 of 323 operations (11%)`, in a sale how many of them were orders, and their most common error.
fn failed(failures: &Failures) -> Option<String> {
    let share = failures.share.map(precise_percent).into_iter().chain(failures.scope.map(str::to_owned)).join(" ");
    let share = if share.is_empty() { share } else { format!(" ({share})") };
    let kinds = match failures.orders.map(|orders| (orders, failures.failed.saturating_sub(orders))) {
        None => String::new(),
        Some((_, 0)) => ", all of them orders".to_owned(),
        Some((orders, others)) => format!(" = {} + {}", counted(orders, "order"), counted(others, "other operation")),
    };
    let Failures { failed, ended, cause, .. } = failures;
    (*failed > 0).then(|| format!("{} of {}{share}{kinds}{cause}", count(*failed), counted(*ended, "operation")))
}

/// The causes add up to all operations that failed.
fn causes_of_failures(facts: Facts<'_>) -> Vec<String> {
    let failures = facts.failures();
    let (operations, mut parts): (Vec<u64>, Vec<String>) = facts.failure_groups().take(CAUSES_MAX).unzip();
    let others = (failures.failed + failures.later).saturating_sub(operations.iter().sum());
    if others > 0 && !parts.is_empty() {
        parts.push(format!("{} × another cause", count(others)));
    }
    parts
}

fn unknown_orders(facts: Facts<'_>) -> Option<String> {
    let unknown = facts.details().unknown_orders;
    (unknown > 0).then(|| format!("{} got no clear response and may have been carried out", counted(unknown, "failed order")))
}

/// The count that a rate is computed from.
pub(crate) fn basis(throughput: &Throughput) -> String {
    let (noun, verb) = if throughput.metric == Metric::PurchasesPerSecond { ("order", "sold") } else { ("operation", "succeeded") };
    format!("{} {verb} in {}{}", counted(throughput.in_time, noun), sale_length(throughput.seconds), too_late(throughput.late))
}

fn too_late(operations: u64) -> String {
    if operations > 0 { format!(", and {} more after the load had ended", count(operations)) } else { String::new() }
}

/// Whether the load after the sell-out had failures that neither the table of outcomes nor the line `Failed` counts.
fn is_news(after: &Afterwards) -> bool {
    after.other_failures > 0
}

fn afterwards(after: &Afterwards) -> String {
    let mut parts = Vec::new();
    match after.orders.total() {
        0 => {}
        all if all == after.orders.sold_out => parts.push(counted(all, "sold-out response")),
        all => parts.push(format!("{} ({})", counted(all, "order"), after.orders.unsold().join(", "))),
    }
    if after.other_failures > 0 {
        parts.push(counted(after.other_failures, "other failed operation"));
    }
    if after.shed > 0 {
        parts.push(counted(after.shed, "shed operation"));
    }
    format!("{} with nothing to sell: {}", sale_length(after.seconds), list(parts.iter(), "and"))
}

fn missed_deletions(DeletionsResult { all, missed }: DeletionsResult) -> String {
    format!("{} of {} found no key, which takes etcd less work", count(missed), count(all))
}

fn attempts(attempts: AttemptsResult) -> String {
    let each = attempts.per_success().map_or_else(|| "none succeeded".to_owned(), |each| format!("{} per success", tenths(each)));
    let most = attempts.failed_in_a_row_max;
    let in_a_row = if most > 1 { format!(", up to {} in a row for one client", count(most)) } else { String::new() };
    format!(
        "{each}: compares failed in {} of {}{in_a_row}",
        count(attempts.failed_compares),
        counted(attempts.all(), "completed transaction")
    )
}

fn pinned(Pinned { failed, while_down }: Pinned, customer: &str) -> String {
    let cause = if while_down == failed { "was down" } else { "a fault had hit" };
    let advice = if 2 * while_down > failed { "; try --set load.members=failover" } else { "" };
    format!("{} failed because {customer}s stayed with a member that {cause}{advice}", counted(failed, "operation"))
}

fn concurrency(concurrency: Concurrency, customer: &str) -> String {
    let Concurrency::Several { buyers, script_copies, peak } = concurrency else { return format!("1 {customer}, {NO_RACES}") };
    let buyers = match (buyers, script_copies) {
        (0, _) => String::new(),
        (buyers, Some(1)) => format!("{} served by one copy of the script, with ", counted(buyers, customer)),
        (buyers, Some(copies)) => format!("{} served by {copies} copies of the script, with ", counted(buyers, customer)),
        (buyers, None) => format!("{}, with ", counted(buyers, customer)),
    };
    format!("{buyers}up to {} in flight", peak.in_words())
}

pub(crate) fn disturbed(Disturbance { share, includes_users_program }: Disturbance) -> String {
    let others = if includes_users_program { "your program and others" } else { "other programs" };
    format!("{others} took {} of the CPU, so timings are unreliable", percent(share))
}

fn latency(line: &LatencyLine) -> Vec<String> {
    let [p50, p95, p99, max] = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max].map(|of| line.figure(of).with_unit());
    let operation = line.operation.name().replace('_', " ");
    let figures = [format!("{operation}: p50 {p50}"), format!("p95 {p95}"), format!("p99 {p99}"), format!("max {max}")];
    let unmeasured = &line.unmeasured;
    // Mention the timeouts too, so that the two counts add up to the failed operations.
    let left_out = if unmeasured.rejected > 0 && unmeasured.timed_out > 0 {
        Some(format!("includes {}, but not {}", counted(unmeasured.timed_out, "timeout"), counted(unmeasured.rejected, "error")))
    } else {
        unmeasured.left_out()
    };
    figures.into_iter().chain(left_out).collect()
}

fn warm_up(&WarmUpResult { sold, cancelled }: &WarmUpResult) -> Option<String> {
    let cancelled = if cancelled > 0 { format!(" and {} cancelled", count(cancelled)) } else { String::new() };
    (sold > 0).then(|| format!("{} sold{cancelled} before the measurement window; the checks cover them too", counted(sold, "order")))
}

fn fairness(fairness: &FairnessResult) -> Option<String> {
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

/// The counted load: when it was, and what was offered and done.
fn offer(offer: &Offer, is_sale: bool) -> String {
    let [began, ended] = [offer.from_seconds, offer.until_seconds].map(seconds);
    let others = offer.completed.saturating_sub(offer.orders);
    let offered = counted(offer.offered, "operation");
    let mut text = format!("measured from {began} to {ended}: {offered} offered, {} completed", count(offer.completed));
    if others > 0 && is_sale {
        text.push_str(&format!(" ({} + {} other)", counted(offer.orders, "order"), count(others)));
    }
    if offer.shed > 0 {
        text.push_str(&format!(", {} shed because every {} was busy", count(offer.shed), if is_sale { "buyer" } else { "client" }));
    }
    text.push_str(&format!("; {} ended without an error in that time", count(offer.succeeded_in_time)));
    match (offer.operations_per_second.map(rate), offer.rated) {
        (Some(per_second), Some((successes, scope))) => text.push_str(&format!(" ({} {scope}: {per_second})", count(successes))),
        (Some(per_second), None) => text.push_str(&format!(" ({per_second})")),
        (None, _) => {}
    }
    text.push_str(&too_late(offer.succeeded_late));
    text.extend(offer.calibrated_per_second.map(|calibrated| format!("; 100% = {}", rate(calibrated))));
    text
}

#[cfg(test)]
mod tests {
    use ticketcd_history::names::StrategyName;
    use ticketcd_judge::core::verdict::{RevenueRow, Verdict};

    use super::*;
    use crate::deciding::result::{RunResult, TicketsResult};
    use crate::measuring::failure_tally::FailureTally;
    use crate::measuring::in_flight::InFlight;
    use crate::measuring::orders::OrderCounts;
    use crate::measuring::statistics::LoadResult;
    use crate::testing::finding;

    /// The parts of the line with this label.
    fn parts(result: &RunResult, label: &str) -> Vec<String> {
        let mut lines = overview(result.into(), Choice::ALL).into_iter().chain(details(result.into()));
        lines.find(|(other, _)| *other == label).unwrap().1
    }

    fn of_load(load: &LoadResult, label: &str) -> String {
        parts(&RunResult { load: load.clone(), ..RunResult::default() }, label).join(" · ")
    }

    #[test]
    fn the_revenue_is_summed_by_source_and_resolved_orders_count_as_receipts() {
        let row =
            RevenueRow { counters_cents: 60_025, records_cents: 70_005, receipts_cents: 70_000, unknown_cents: 5, ..RevenueRow::default() };
        let result = RunResult { revenue: vec![row.clone(), row], ..RunResult::default() };
        let written = "0.10 of it from writes that got no response";
        assert_eq!(
            parts(&result, "Revenue"),
            ["1,200.50 by stock counters", "1,400.10 by purchase records", "1,400.10 by receipts", written]
        );
        let row = RevenueRow { counters_cents: 30, records_cents: 30, receipts_cents: 20, unknown_cents: 10, ..RevenueRow::default() };
        assert_eq!(parts(&RunResult { revenue: vec![row], ..result }, "Revenue"), ["0.30 (all sources agree)", written]);
    }

    #[test]
    fn orders_and_failures_add_up_and_a_declined_order_is_no_failure() {
        let order_outcomes = Some(OrderCounts { sold: 100, sold_out: 58, declined: 6, failed: 45, ..OrderCounts::default() });
        let orders = LoadResult { sold: 100, sold_out: 58, rejected: 46, unknown: 5, order_outcomes, ..LoadResult::default() };
        let load =
            LoadResult { achieved: 604, failed: 10, failed_operations: 55, failure_tally: FailureTally::made_up(55, 604, None), ..orders };
        assert_eq!(of_load(&load, "Orders"), "209 = 100 sold + 58 sold out + 6 declined + 45 failed");
        assert_eq!(of_load(&load, "Failed"), "55 of 604 operations = 45 orders + 10 other operations");
        assert_eq!(of_load(&load, "Unknown"), "5 failed orders got no clear response and may have been carried out");
        let mut script = LoadResult { shed: 9, script_copies: Some(1), ..load };
        script.fairness.buyers_tried = 1;
        script.in_flight_peak = Some(InFlight { orders: 1, transactions: 1, requests: 1 });
        assert_eq!(of_load(&script, "Concurrency"), format!("1 buyer, {NO_RACES}"));
        let sales =
            TicketsResult { stock: 210, sold: 83, types: 3, types_sold_out: 0, types_sold_out_in_faults: 0, last_sale_seconds: None };
        let checks = vec![finding("refusal", Verdict::Pass, &[("refused_with_none_left", 58)])];
        let load = LoadResult { cancelled: 40, ..script };
        let held = RunResult { tickets: Some(sales), strategy: StrategyName::Hold, checks, load, ..RunResult::default() };
        assert_eq!(
            tickets::line(Facts::from(&held)).unwrap(),
            "83 of 210 sold, net of cancellations; reservations caused temporary sell-outs"
        );
        let benchmark = LoadResult {
            achieved: 90,
            failed_operations: 2,
            failure_tally: FailureTally::made_up(2, 90, None),
            shed: 10,
            ..LoadResult::default()
        };
        assert_eq!(
            [of_load(&benchmark, "Operations")],
            ["100 = 88 succeeded + 2 failed + 10 shed (never sent, because every client was busy)"]
        );
    }

    #[test]
    fn a_sale_whose_tickets_have_come_back_was_sold_out_only_at_one_point() {
        let line = |sold| {
            let sale =
                Some(TicketsResult { stock: 10, sold, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0, last_sale_seconds: None });
            tickets::line(Facts::from(&RunResult {
                tickets: sale,
                load: LoadResult { sold: 20, cancelled: 14, ..LoadResult::default() },
                ..RunResult::default()
            }))
        };
        assert_eq!(line(6).unwrap(), "6 of 10 sold, net of cancellations; sold out at one point");
        assert_eq!(line(10).unwrap(), "10 of 10 sold, net of cancellations");
    }
}
