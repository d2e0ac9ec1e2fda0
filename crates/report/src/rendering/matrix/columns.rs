//! The metrics that matter for a choice between variants, and what people call them.

use itertools::Itertools as _;
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Access, Clock, DiskWrite, Metric, Resource, Statistic, Timed, Unit};

use crate::deciding::matrix::criteria::{FANS_OVER_BOUND, MEMORY, WRITE_OUTAGE, has_crowd, of_fans, operations, response, speed};
use crate::deciding::matrix::variants::{Variant, all_runs};
use crate::rendering::fate_table::bound;
use crate::rendering::operation_table::operation_title;

/// The most kinds of operation whose latency is shown. `matrix.json` has all of them.
const OPERATIONS_MAX: usize = 4;

pub(super) const FSYNC: Metric = Metric::Members(Resource::Disk(DiskWrite::Fsync, Statistic::P99));

impl Variant<'_> {
    /// What the matrix of this variant calls a metric. That includes the bound on waits, unless the variants differ in it.
    pub(crate) fn title(&self, metric: Metric) -> String {
        let is_varied = self.settings.iter().any(|setting| setting.key == "load.wait_bound");
        match (metric, self.runs.iter().find_map(|row| row.wait_bound_ms)) {
            (Metric::Fates(metric), Some(milliseconds)) if !is_varied => fate_title(metric, &bound(milliseconds)),
            _ => title(metric),
        }
    }
}

/// The title of a count can follow a number: `fans waiting over 2 s`.
fn fate_title(metric: FateMetric, bound: &str) -> String {
    let who = metric.demand().plural();
    let group = |fate: Fate| match fate {
        Fate::GotTickets => format!("{who} with tickets"),
        Fate::SoldOut => format!("{who} told \"sold out\""),
        Fate::GaveUp => format!("{who} giving up"),
        fate => format!("{} {who}", fate.in_words()),
    };
    match metric {
        FateMetric::Cell(_, fate, FateColumn::Count) => group(fate),
        FateMetric::Cell(_, fate, FateColumn::WaitedOverBound) => format!("{} after over {bound}", group(fate)),
        FateMetric::Cell(_, fate, percentile) => format!("{} wait of {}", percentile.name(), group(fate)),
        FateMetric::WaitedOverBound(_) => format!("{who} waiting over {bound}"),
        FateMetric::Overtaken => "overtaken fans".to_owned(),
        FateMetric::ChargedAfterLeaving => "fans charged after leaving".to_owned(),
    }
}

/// Whether a metric counts fans or orders, so that a sentence says "fewer" of it, and not "lower".
pub(super) fn is_head_count(metric: Metric) -> bool {
    matches!(metric, Metric::Fates(metric) if !metric.is_percentile())
}

pub(crate) fn title(metric: Metric) -> String {
    let name = metric.to_string();
    let statistic = name.rsplit('.').next().unwrap_or_default();
    let title = match metric {
        Metric::Latency { operation: Timed::SoldPurchase, .. } => &format!("{statistic} sale latency"),
        Metric::Latency { operation, .. } => &format!("{} {statistic}", operation_title(operation)),
        Metric::Fates(metric) => &fate_title(metric, "the bound"),
        Metric::Capacity => "capacity",
        Metric::OperationsPerSecond => "throughput",
        Metric::PurchasesPerSecond => "orders sold",
        Metric::KeysPerSecond => "keys per second",
        Metric::GrantsPerSecond => "grant rate",
        Metric::FailedShare => "errors",
        Metric::ShedShare => "shed",
        Metric::ConflictShare => "gave up",
        Metric::AttemptsPerSuccess => "attempts",
        Metric::FailedRequests => "failed requests",
        WRITE_OUTAGE => "write outage",
        Metric::Outage(Access::Read) => "read outage",
        Metric::LeaderOutage => "without leader",
        Metric::LeaderChanges => "leader changes",
        Metric::LeaseLateness => "lease lateness",
        FSYNC => "fsync p99",
        MEMORY => "memory",
        Metric::Members(Resource::Database) => "database",
        Metric::Members(Resource::Processor) => "busiest member's CPU",
        _ => &name,
    };
    title.to_owned()
}

/// Whether a figure depends on the length of the run until the rate has settled.
pub(super) fn needs_steady_state(metric: Metric) -> bool {
    matches!(metric, Metric::Latency { .. }) || metric.unit() == Unit::PerSecond
}

/// The metrics of the main table, and those for a closer look.
pub(super) fn metrics(variants: &[Variant]) -> [Vec<Metric>; 2] {
    let values = |metric: Metric| all_runs(variants).filter_map(move |row| row.figure(metric));
    let above = |metric: Metric, usual: f64| values(metric).any(|value| value > usual).then_some(metric);
    let (mut main, mut more) = (vec![speed(variants)], Vec::new());
    let has_faults = all_runs(variants).any(|row| !row.faults.is_empty());
    if has_crowd(variants) {
        main = vec![FANS_OVER_BOUND];
        main.extend(has_faults.then_some(WRITE_OUTAGE));
        let harms = [
            Metric::Fates(FateMetric::Overtaken),
            of_fans(Fate::GaveUp, FateColumn::Count),
            Metric::Fates(FateMetric::ChargedAfterLeaving),
        ];
        main.extend(harms.into_iter().filter_map(|harm| above(harm, 0.0)));
        main.extend([Fate::GotTickets, Fate::SoldOut].map(|fate| of_fans(fate, FateColumn::P99)));
        more.extend([Fate::GotTickets, Fate::SoldOut].map(|fate| of_fans(fate, FateColumn::P50)));
        more.extend(above(Metric::AttemptsPerSuccess, 1.0));
    } else if main != [Metric::Capacity] {
        // A search goes through one rate after the other, so the figures of its whole load say nothing.
        let operations = operations(variants).into_iter().take(OPERATIONS_MAX).collect_vec();
        main.extend(operations.first().map(|operation| response(*operation, Statistic::P99)));
        main.extend([Metric::FailedShare, Metric::ShedShare, Metric::ConflictShare].into_iter().filter_map(|share| above(share, 0.0)));
        main.extend(above(Metric::AttemptsPerSuccess, 1.0));
        let kinds = operations.iter().filter(|operation| !operation.is_housekeeping()).count();
        more.extend((kinds > 1 || main.contains(&Metric::KeysPerSecond)).then_some(Metric::OperationsPerSecond));
        more.extend(operations.iter().flat_map(|operation| [Statistic::P50, Statistic::P99].map(|of| response(*operation, of))));
        let housekeeping =
            Metric::OPERATIONS.into_iter().filter(|operation| operation.is_housekeeping() && !operations.contains(operation));
        more.extend(housekeeping.map(|operation| response(operation, Statistic::Max)));
        more.push(Metric::Latency { operation: Timed::Delivery(None), clock: Clock::Service, statistic: Statistic::P99 });
    }
    if has_faults {
        if !main.contains(&WRITE_OUTAGE) {
            main.push(WRITE_OUTAGE);
        }
        main.extend(above(Metric::Fates(FateMetric::WaitedOverBound(Demand::Orders)), 0.0));
        more.extend([Metric::LeaderOutage, Metric::LeaderChanges]);
    } else {
        main.extend(above(Metric::LeaderChanges, 0.0));
    }
    more.extend([Metric::LeaseLateness, FSYNC, MEMORY, Metric::Members(Resource::Database)]);
    more.retain(|metric| !main.contains(metric));
    [main, more].map(|metrics| metrics.into_iter().filter(|metric| values(*metric).next().is_some()).collect())
}
