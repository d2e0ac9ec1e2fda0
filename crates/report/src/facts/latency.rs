//! How long the operations took, and what those latencies leave out.

use itertools::Itertools as _;
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;

use super::Facts;
use crate::measuring::figures::FAULTS_MAX;
use crate::measuring::latency::{Clock, LatencyLine, PercentileDistribution, Timed, grants_per_second, is_load, line_of};

/// A row for each kind of operation in the measurement window. The counts of the load's rows add up to those behind its error rate.
pub(crate) struct Operations<'run> {
    pub(crate) of_load: Vec<Operation<'run>>,
    /// The operations that succeeded and failed of the kinds that have no latency, because every one of them was rejected.
    pub(crate) untimed: Option<[u64; 2]>,
    /// Housekeeping and watches, which are not part of the load's totals.
    pub(crate) others: Vec<Operation<'run>>,
    /// What the counts leave out of the whole load, if anything.
    pub(crate) scope: Option<&'static str>,
    /// Whether orders that gave up or were declined are among those that succeeded.
    pub(crate) counts_unsold_as_succeeded: bool,
    pub(crate) times_lock_waits: bool,
}

pub(crate) struct Operation<'run> {
    pub(crate) line: &'run LatencyLine,
    /// How many succeeded and how many failed. A watch receives each write once for each member, so its counts would only confuse.
    pub(crate) counts: Option<[u64; 2]>,
    /// A few compactions have no meaningful rate.
    pub(crate) per_second: Option<f64>,
}

/// Response times: for the measurement window, and for the most important operation around each fault.
pub(crate) struct ResponseTimes<'run> {
    /// Each line with its rate. Each write is delivered once by each member, so a watch has no rate.
    pub(crate) rows: Vec<(&'run LatencyLine, Option<f64>)>,
    /// Whether the rates count the orders that were sold, and not all that succeeded.
    pub(crate) rates_are_of_sales: bool,
    /// Whether any operation was rejected, failed or was shed.
    pub(crate) has_unmeasured: bool,
    pub(crate) scope: Option<&'static str>,
    /// Whether the row of the sold purchases includes orders that were cut short, because they might have been sold.
    pub(crate) sales_include_unfinished: bool,
    /// Whether a member's watch was slower than all watches together, because it had to catch up after a fault.
    pub(crate) has_member_caught_up: bool,
}

/// How long writes took to reach a watch.
pub(crate) struct WatchLatency<'run> {
    pub(crate) line: &'run LatencyLine,
    /// Whether it was measured on ticketcd's own watches, because the load had no watchers.
    pub(crate) is_of_own_watches: bool,
}

impl<'run> Facts<'run> {
    /// The response time of the most important operation in the measurement window.
    pub(crate) fn main_latency(self) -> Option<&'run LatencyLine> {
        self.result.measured_main(Clock::Response)
    }

    /// Whether one latency stands for the load. A benchmark has a row for each kind of operation, and a sale has one for each outcome.
    pub(crate) fn has_main_operation(self) -> bool {
        !self.result.sources().has_orders
    }

    pub(crate) fn watch_latency(self) -> Option<WatchLatency<'run>> {
        let line = self.result.latency.iter().find(|line| line.operation == Timed::Delivery(None))?;
        Some(WatchLatency { line, is_of_own_watches: self.result.watchers.is_none() })
    }

    /// Every operation in every phase, on both clocks.
    pub(crate) fn latency_lines(self) -> &'run [LatencyLine] {
        &self.result.latency
    }

    pub(crate) fn distributions(self) -> &'run [PercentileDistribution] {
        &self.result.distributions
    }

    /// The latency from which on the points of a distribution are only lower bounds.
    pub(crate) fn shortest_bound_ms(self, distribution: &PercentileDistribution) -> Option<f64> {
        line_of(self.latency_lines(), distribution.operation, &distribution.phase, distribution.clock)?.unmeasured.shortest_bound_ms
    }

    pub(crate) fn operations(self) -> Operations<'run> {
        let load = &self.result.load;
        let lines = self.latency_lines().iter().filter(|line| line.phase.is_steady()).filter(|line| match line.operation {
            Timed::All(_) => line.clock == Clock::Response,
            Timed::Delivery(member) => member.is_none(),
            Timed::SoldPurchase => false,
        });
        let (of_load, others): (Vec<_>, Vec<_>) = lines.partition(|line| is_load(line.operation));
        let (all_failed, all_ended) = load.failed_of_ended();
        let untimed_failed = all_failed.saturating_sub(of_load.iter().map(|line| failed(line)).sum());
        let untimed_ended = all_ended.saturating_sub(of_load.iter().map(|line| ended(line)).sum());
        let untimed = [untimed_ended.saturating_sub(untimed_failed), untimed_failed];
        let orders = load.order_counts();
        Operations {
            untimed: (untimed != [0, 0] && !of_load.is_empty()).then_some(untimed),
            of_load: of_load.into_iter().map(operation).collect(),
            others: others.into_iter().map(operation).collect(),
            scope: load.left_out_of_shares(),
            counts_unsold_as_succeeded: orders.gave_up + orders.declined > 0,
            times_lock_waits: grants_per_second(self.latency_lines(), &Period::Steady).is_some(),
        }
    }

    /// None if nothing was timed.
    pub(crate) fn response_times(self) -> Option<ResponseTimes<'run>> {
        let result = self.result;
        let load = &result.load;
        // A delivery has one clock.
        let lines = || result.latency.iter().filter(|line| line.clock == Clock::Response || matches!(line.operation, Timed::Delivery(_)));
        // The most important operation comes first.
        let main = lines().next()?.operation;
        // The steps of an upgrade and of a search have a table of their own.
        let has_few_phases = result.faults.len() <= FAULTS_MAX && result.upgrade.is_empty() && result.capacity.is_none();
        // Where every timed order was sold, a row for the sold ones would repeat the row for all orders.
        let says_more = |line: &LatencyLine| line.operation != Timed::SoldPurchase || load.sold + load.sold_out < load.orders();
        let is_shown = |line: &&LatencyLine| (line.phase.is_steady() && says_more(line)) || (has_few_phases && line.operation == main);
        // The window before a fault can be the window after the previous one.
        let is_repeated = |above: &&LatencyLine, line: &&LatencyLine| {
            !above.phase.is_steady() && **line == LatencyLine { phase: line.phase.clone(), ..LatencyLine::clone(above) }
        };
        let rates_are_of_sales = result.is_sale() && load.accepted() == 0;
        let rate = |line: &LatencyLine| match line.operation {
            Timed::Delivery(_) => None,
            _ if rates_are_of_sales => Some(line.sold_per_second),
            _ => Some(line.per_second),
        };
        let steady = || result.latency.iter().filter(|line| line.phase.is_steady());
        let longest_delivery_ms = |of_member: bool| {
            let deliveries = steady().filter(|line| matches!(line.operation, Timed::Delivery(member) if member.is_some() == of_member));
            deliveries.map(|line| line.max_ms).fold(0.0, f64::max)
        };
        Some(ResponseTimes {
            rows: lines().filter(is_shown).dedup_by(is_repeated).map(|line| (line, rate(line))).collect(),
            rates_are_of_sales,
            has_unmeasured: load.rejected + load.failed_operations + load.shed > 0,
            scope: load.left_out_of_shares(),
            sales_include_unfinished: steady().any(|line| line.operation == Timed::SoldPurchase && line.count > load.sold),
            has_member_caught_up: longest_delivery_ms(true) > longest_delivery_ms(false),
        })
    }
}

fn operation(line: &LatencyLine) -> Operation<'_> {
    let is_delivery = matches!(line.operation, Timed::Delivery(_));
    let is_maintenance = matches!(line.operation, Timed::All(Purpose::Housekeeping | Purpose::Defragment));
    Operation {
        line,
        counts: (!is_delivery).then(|| [ended(line).saturating_sub(failed(line)), failed(line)]),
        per_second: (!is_delivery && !is_maintenance).then_some(line.per_second),
    }
}

fn ended(line: &LatencyLine) -> u64 {
    (line.count + line.unmeasured.rejected).saturating_sub(line.unmeasured.shed + line.unmeasured.unfinished)
}

/// What the shop declined has no latency either, but has not failed.
fn failed(line: &LatencyLine) -> u64 {
    line.unmeasured.rejected.saturating_sub(line.unmeasured.declined) + line.unmeasured.timed_out
}
