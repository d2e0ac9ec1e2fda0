//! An objective with what was measured, or with the reason why nothing was.

use std::fmt;

use itertools::Itertools as _;
use ticketcd_base::settings::fate::Demand;
use ticketcd_base::settings::metric::Unit;
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::types::Objective;
use ticketcd_base::settings::units::Bound;
use ticketcd_history::run_info::PodInfo;

use crate::deciding::objective_result::ObjectiveOutcome;
use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::drivers::{Interruption, ONLY_PROCESS};
use crate::measuring::figure::{Figure, Measured, NotMeasured, Precision, Timeout, Unfinished};
use crate::numbers::{MIB, count, counted, list, milliseconds, seconds, with_unit};

pub(crate) struct Judged<'run> {
    pub(crate) objective: &'run Objective,
    pub(crate) measured: &'run Measured,
    pub(crate) unit: Unit,
    pub(crate) limit: Option<f64>,
    /// The samples that the objective demands, if the figure has fewer.
    pub(crate) samples_lacking: Option<u64>,
    /// The outcome by the figure alone.
    pub(crate) outcome: ObjectiveOutcome,
    pub(crate) void: Option<Void>,
}

/// Why the outcome of an objective does not count.
#[derive(Clone, Copy)]
pub(crate) enum Void {
    Slowed,
    MostLeftOut,
    LoadMissing,
    FaultUntested,
}

/// `put.response.p99 during fault 1`.
pub(crate) fn name(metric: &str, phase: &Period) -> String {
    if phase.is_steady() { metric.to_owned() } else { format!("{metric} {phase}") }
}

/// `driver d1 on node3 was frozen for 5.0 s`.
pub(crate) fn interrupted(interruption: &Interruption, node: Option<&String>) -> String {
    let Interruption { process, start_seconds, seconds: length, is_lost } = interruption;
    let who = match process.as_str() {
        PodInfo::COORDINATOR => "the coordinator".to_owned(),
        ONLY_PROCESS => "ticketcd itself".to_owned(),
        driver => format!("driver {driver}"),
    };
    let place = node.map(|node| format!(" on {node}")).unwrap_or_default();
    match is_lost {
        true => format!("{who}{place} was lost after its report at {}", seconds(*start_seconds)),
        false => format!("{who}{place} was frozen for {}", milliseconds(length * 1e3)),
    }
}

impl fmt::Display for Judged<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Objective { metric, phase, below, above, .. } = self.objective;
        let (name, side) = (name(metric, phase), if below.is_some() { "below" } else { "above" });
        let wanted = below.or(*above).map(|bound| format!("{side} {}", describe_bound(bound, self.unit))).unwrap_or_default();
        let (figure, limit) = match (self.measured, self.limit) {
            (Ok(figure), Some(limit)) => (figure, limit),
            (Err(reason), _) => return write!(out, "{name} (required: {wanted}) was not measured: {reason}"),
            (_, None) => return write!(out, "{name} was not measured: the objective has no bound"),
        };
        // Only the upper end of its range can show that a figure is below the limit.
        let exact = || {
            let describe = |value| describe_value(value, limit, self.unit);
            // A lower bound must not be rounded up, but one that is close to the limit gets more digits anyway.
            let is_near_limit = with_unit(figure.value, self.unit) == with_unit(limit, self.unit);
            let least = if is_near_limit { describe(figure.value) } else { with_unit(figure.shown(), self.unit) };
            match figure.range() {
                _ if matches!(figure.precision, Precision::Unprobed { .. }) => figure.with_unit(),
                _ if !figure.is_lower_bound() => least,
                [_, most] if most >= limit => format!("at least {least}"),
                [_, most] if describe(most) == least => least,
                [_, most] => format!("between {least} and {}", describe(most)),
            }
        };
        let value = figure.bucket().map_or_else(exact, BucketBounds::in_words);
        let place = figure.member.as_ref().map(|member| format!(" on {member}")).unwrap_or_default();
        let remarks = [
            slow_refusals(figure),
            self.doubt(figure),
            figure.unmeasured().left_out(),
            figure.caveat.map(|caveat| caveat.in_words().to_owned()),
        ];
        let remarks = remarks.into_iter().flatten().join("; ");
        let remarks = if remarks.is_empty() { remarks } else { format!(" ({remarks})") };
        let void = match self.void {
            Some(Void::Slowed) => ", but ticketcd slowed the load down to protect the cluster's other clients",
            Some(Void::MostLeftOut) => ", but most operations failed and have no latency; to limit an outage, use outage.write.max",
            Some(Void::LoadMissing) => ", but less than half of the requested load ran",
            Some(Void::FaultUntested) => ", but that fault had no effect during the load",
            None => "",
        };
        write!(out, "{name} was {value}{place}; required: {wanted}{remarks}{void}")
    }
}

impl Judged<'_> {
    /// The strongest reason not to take the figure at face value.
    fn doubt(&self, figure: &Figure) -> Option<String> {
        let samples = figure.samples.map(|samples| counted(samples, if figure.bucket().is_some() { "disk write" } else { "operation" }));
        match self.samples_lacking {
            Some(least) => Some(format!("based on only {}, but operations_min is {}", samples?, count(least))),
            None if self.outcome == ObjectiveOutcome::Unknown => explain_unknown(&figure.precision),
            None if figure.is_lower_bound() => figure.unmeasured().lower_bounds(),
            None => {
                let others = if slow_refusals(figure).is_some() { " besides those orders" } else { "" };
                samples.filter(|_| figure.is_uncertain).map(|samples| format!("based on only {samples}{others}"))
            }
        }
    }
}

/// Why a figure is higher than the latency of the orders that were served.
fn slow_refusals(figure: &Figure) -> Option<String> {
    let value = figure.without_refusals()?;
    let [with, without] = [figure.value, value].map(|value| Figure { value, is_uncertain: false, ..figure.clone() }.with_unit());
    (with != without).then(|| format!("that is for the orders that found the tickets sold out; for the others it was {without}"))
}

impl fmt::Display for NotMeasured {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::UnknownMetric(error) => return write!(out, "{error}"),
            Self::NoPhase(phase) => return write!(out, "the run has no phase `{phase}`"),
            Self::NoRequestOf(access) => return write!(out, "the load sent no {} in that phase", access.request()),
            Self::NoDiskWrites(write) => return write!(out, "no member's metrics show a {} in that phase", write.title()),
            Self::NoLoad => "the load did not begin",
            Self::NoLatency => "no such operation completed in that phase",
            Self::NothingTimed => "every such operation in that phase failed, was declined or was shed",
            Self::SoldOut => "the shop was sold out in that phase",
            Self::NoDuration => "the load has no duration",
            Self::NoSearch => "the load completed no step of a search for it (load.arrivals.search)",
            Self::NoRequest => "the load sent no write and no linearizable read in that phase",
            Self::NoLeaderReported => "none of the members that were sampled reported itself as the leader",
            Self::NoExpiry => "no lease expiry could be timed, which takes a lease with keys on a cluster that ticketcd started",
            Self::NoMemberMetrics => "the metrics of no member could be read twice in that phase",
            Self::NoMemberLatency => "no such operation in that phase is known to have been served by a member",
            Self::NoSwap => "no compare-and-swap transaction of the load succeeded",
            Self::NoRecovery => "no fault in that phase has a recovery time",
            Self::NothingDue => "no operation was due",
            Self::NoGrant => "only the workload `coordination` times its locks, and only if it has a `hold` time",
            Self::NoTransaction => "only the workload `kv` counts keys, and only if it has transactions",
            Self::OnlyAccepted => "the shop does not show when it sold the orders that it accepted",
            Self::Staged => "a staged sale has no timings, because ticketcd holds purchases for its faults; use --fans",
            Self::OtherDemand(Demand::Fans) => "the load was a crowd of fans, whose metrics begin with `fans`",
            Self::OtherDemand(Demand::Orders) => "the load was not a crowd of fans; use --fans, or a metric that begins with `orders`",
            Self::NoSuchFate => "nobody had that outcome, so there is no wait; use `waited_over_bound` in place of the percentile",
            Self::NoOrder => "no order was placed",
            Self::NothingEnded => "no operation ended",
        })
    }
}

/// Why a figure is not exact, and which settings would decide an objective that it leaves open. `None` for an exact figure.
fn explain_unknown(precision: &Precision) -> Option<String> {
    let (why, remedy) = match precision {
        Precision::Exact => return None,
        Precision::Bucket(BucketBounds { above_ms, at_most_ms }) => {
            let bounds =
                [Some(*above_ms).filter(|ms| *ms > 0.0), *at_most_ms].into_iter().flatten().map(|ms| format!("{ms}ms")).join(" or ");
            ("etcd's histogram is no more precise than that".to_owned(), format!("use {bounds} as the bound"))
        }
        Precision::Unprobed { .. } => {
            ("this run had no probe, so the figure includes the clients' own waits".to_owned(), "repeat the run".to_owned())
        }
        Precision::AtLeast(unfinished) | Precision::UpTo { unfinished, .. } => return explain_unfinished(unfinished),
        Precision::Operations { unmeasured, without_refusals, .. } if unmeasured.lower_bounds().is_none() => {
            let ending = match (unmeasured.sold_out > 0 || without_refusals.is_some(), unmeasured.rejected > 0) {
                (false, _) => "failed",
                (true, false) => "found their tickets sold out; purchase.sold leaves those out",
                (true, true) => "failed, or found their tickets sold out",
            };
            return Some(format!("some operations took longer than the bound and then {ending}"));
        }
        Precision::Operations { unmeasured, timeout, .. } => {
            let timeout = match timeout {
                Timeout::Load => "raise load.timeout above the bound",
                Timeout::Program => "raise the program's timeout above the bound",
                Timeout::Maintenance => "use a bound below the fixed timeout of housekeeping",
            };
            let remedies = [
                (unmeasured.timed_out, timeout),
                (unmeasured.gave_up, "let clients wait longer (load.strategy, or `hold` in the workload `coordination`)"),
                (unmeasured.shed, "add clients (load.buyers)"),
                (unmeasured.unfinished, "let the run finish"),
            ];
            let remedies = remedies.into_iter().filter(|(operations, _)| *operations > 0).map(|(_, remedy)| remedy).join(" and ");
            (format!("the true value is unknown because {}", unmeasured.lower_bounds()?), remedies)
        }
    };
    Some(format!("{why}; to decide it, {remedy}"))
}

fn explain_unfinished(unfinished: &Unfinished) -> Option<String> {
    let (why, remedy) = match unfinished {
        Unfinished::NotStored => return None,
        Unfinished::Recovery => return Some("the members were not seen to recover from a fault".to_owned()),
        Unfinished::Search => return Some("the search did not find the cluster's limit, so it may hold more".to_owned()),
        Unfinished::Growth => return Some("the size passed the bound between two samples, around the end of that phase".to_owned()),
        Unfinished::KeepAlive => return Some("a keep-alive failed, so it is not known when its lease was due".to_owned()),
        Unfinished::Collectors => return Some("some writes timed out, or never reached a member's watch".to_owned()),
        Unfinished::Waits => return Some("some orders timed out, were abandoned, were never sent or did not finish".to_owned()),
        Unfinished::UnlistedOrders => {
            ("the shop does not show whether some orders took effect", "describe its list of orders, with their keys, in shop.orders")
        }
        Unfinished::Outage => ("the load ended before an outage did, so the rest of it was not measured", "raise load.duration"),
        Unfinished::Lease => ("the run ended while a lease was overdue", "raise load.duration"),
        Unfinished::Watchers => {
            ("the run ended before the watchers had received every event", "lower the rate or load.workload.kv.watchers")
        }
        Unfinished::Members(names) => (
            &*format!("{} could not be measured throughout that phase", list(names.iter(), "and")),
            "use a phase in which every running member responds for a few seconds",
        ),
    };
    Some(format!("{why}; to decide it, {remedy}"))
}

/// A measured value in the usual format, or with more digits if it would look like the limit that it is compared with.
fn describe_value(value: f64, limit: f64, unit: Unit) -> String {
    let usual = with_unit(value, unit);
    match unit {
        _ if value == limit || usual != with_unit(limit, unit) => usual,
        Unit::Milliseconds => format!("{} ms", decimal(value, if value < 10.0 { 3 } else { 1 })),
        Unit::PerSecond => format!("{}/s", decimal(value, 2)),
        Unit::Share | Unit::Processors => format!("{}%", decimal(value * 100.0, 3)),
        Unit::Count => decimal(value, 3),
        Unit::Bytes => usual,
    }
}

/// A bound in the format of measured values, but never rounded: `250 ms`, `1.5 s`, `1,250 ms`, `500/s`.
fn describe_bound(bound: Bound, unit: Unit) -> String {
    match (unit, unit.of(bound)) {
        (Unit::Milliseconds, Some(ms)) if ms >= 1e3 && ms % 100.0 == 0.0 => format!("{} s", decimal(ms / 1e3, 1)),
        (Unit::Milliseconds, Some(ms)) => format!("{} ms", decimal(ms, 6)),
        (Unit::PerSecond, Some(rate)) => format!("{}/s", decimal(rate, 6)),
        (Unit::Share | Unit::Processors, Some(share)) => format!("{}%", decimal(share * 100.0, 6)),
        (Unit::Count, Some(number)) => decimal(number, 6),
        // Sizes are measured in MiB, whatever the unit of the bound.
        (Unit::Bytes, Some(bytes)) => format!("{} MiB", decimal(bytes / MIB, 2)),
        (_, None) => bound.to_string(),
    }
}

/// A number with separators, rounded to at most the given number of decimals: `1,250`, `0.75`.
fn decimal(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    let parts = text.split_once('.').and_then(|(whole, fraction)| Some((count(whole.parse().ok()?), fraction.trim_end_matches('0'))));
    match parts {
        Some((whole, "")) => whole,
        Some((whole, fraction)) => format!("{whole}.{fraction}"),
        None => text.clone(),
    }
}
