//! What is known about a metric: a [`Figure`] with its samples and its precision, or the reason why it was not measured. Objectives,
//! screens, matrices and comparisons all use this one type, so that no figure loses its mark on the way.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::fate::Demand;
use ticketcd_base::settings::metric::{Access, DiskWrite, Statistic, Unit, UnknownMetric};

use crate::measuring::disk_latency::BucketBounds;
use crate::numbers::{count, counted, tenths, with_unit};

pub(crate) type Measured = Result<Figure, NotMeasured>;

/// The value of a metric, and what it was computed from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Figure {
    /// What was measured. If the figure is not exact, this is the least that it can be, or the upper bound of its bucket or of an outage.
    pub value: f64,
    /// What that is counted in.
    pub unit: Unit,
    /// How many operations, requests or disk writes it was computed from.
    pub(crate) samples: Option<u64>,
    /// How far the true value can be from the measured one, and why.
    pub(crate) precision: Precision,
    /// Whether the samples are too few for such a statistic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_uncertain: bool,
    /// The member that the value is from, if it is the highest of several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
    /// What the figure does not show, although a reader might expect it to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) caveat: Option<Caveat>,
}

/// What a figure does not show, although a reader might expect it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Caveat {
    /// A client of a closed-loop load sends nothing while it is stuck, so a latency understates stalls.
    StuckClients,
    /// A program may have sent nothing during a stall.
    StuckProgram,
    /// Another fault was active at the same time.
    OverlappingFault,
    /// A share leaves out the operations that were shed.
    ShedLeftOut,
    /// A mean covers only the time until the sell-out, because it was higher then.
    UntilSellOut,
}

impl Caveat {
    pub(crate) fn in_words(self) -> &'static str {
        match self {
            Self::StuckClients => "the latencies understate stalls, because a stuck client sends nothing; use --rate",
            Self::StuckProgram => "only the requests that the program sent are timed, so a stall that kept it from sending is not measured",
            Self::OverlappingFault => "this includes the effects of an overlapping fault, which the fault table lists apart",
            Self::ShedLeftOut => "shed operations are not counted",
            Self::UntilSellOut => "until the sell-out",
        }
    }
}

/// JSON has no infinity, so an upper limit that is infinite is stored as null.
mod unbounded {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub(super) fn serialize<S: Serializer>(limit: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        limit.is_finite().then_some(limit).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        Ok(Option::deserialize(deserializer)?.unwrap_or(f64::INFINITY))
    }
}

/// How far the true value can be from the measured one, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Precision {
    /// It is exact.
    Exact,
    /// It lies in a bucket of one of etcd's histograms.
    Bucket(BucketBounds),
    /// It may be any amount higher.
    AtLeast(Unfinished),
    /// It may be higher, up to a limit that may be infinite.
    UpTo {
        #[serde(with = "unbounded")]
        #[schemars(with = "Option<f64>")]
        at_most: f64,
        unfinished: Unfinished,
    },
    /// An outage that was measured without the probe, so it may be any amount lower.
    Unprobed {
        /// Whether it may be higher too, because its end was not seen.
        is_open: bool,
    },
    /// A latency, which depends on what the operations without one would have taken.
    Operations {
        /// How many operations have a latency, or a lower bound of it.
        timed: u64,
        #[serde(default, skip_serializing_if = "Unmeasured::is_nothing", serialize_with = "crate::json::without_zeros")]
        unmeasured: Unmeasured,
        /// The value if they had never ended, and if slow errors counted too. It may be infinite.
        #[serde(with = "unbounded")]
        #[schemars(with = "Option<f64>")]
        at_most: f64,
        /// Shed operations make a service time uncertain without giving it a lower bound, because they were never sent.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_lower_bound: bool,
        #[serde(default, skip_serializing_if = "Timeout::is_of_load")]
        timeout: Timeout,
        /// If the value is that of the orders that found nothing to buy, because they were slower: what it is for the other orders.
        #[serde(skip_serializing_if = "Option::is_none")]
        without_refusals: Option<f64>,
    },
}

/// What had not been seen to its end when measuring stopped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Unfinished {
    /// An outage.
    Outage,
    /// A lease that was overdue.
    Lease,
    /// The lease of a keep-alive that failed.
    KeepAlive,
    /// Events that the load's own watchers had not received.
    Watchers,
    /// Writes whose events could not be timed on ticketcd's own watches.
    Collectors,
    /// The recovery from a fault.
    Recovery,
    /// The search for the capacity, which found no limit of the cluster.
    Search,
    /// A size that was larger in the first sample after its window.
    Growth,
    /// Members that were running, but could not be measured.
    Members(Vec<String>),
    /// The waits of fans or orders that timed out, were shed or did not finish, and of fans who never arrived or gave up.
    Waits,
    /// Orders of which a web shop does not show whether they took effect.
    UnlistedOrders,
    /// A table keeps the mark of a lower bound, but not its cause.
    NotStored,
}

/// Whose timeout cuts an operation short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Timeout {
    #[default]
    Load,
    Program,
    Maintenance,
}

impl Timeout {
    fn is_of_load(&self) -> bool {
        *self == Self::Load
    }
}

/// The operations of a latency line whose latency was not measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Unmeasured {
    /// Operations that timed out. Each counts with the time that its client waited, as a lower bound.
    pub timed_out: u64,
    /// Operations whose clients stopped waiting for a lock or an election. Each counts with that wait, as a lower bound.
    pub gave_up: u64,
    /// Operations that were shed. Each counts with the time until a client was free again, as a lower bound of its response time.
    /// They were never sent, so they have no service time.
    pub shed: u64,
    /// Operations that were in flight when the record ended. Each counts with the time until then, as a lower bound.
    pub unfinished: u64,
    /// Operations that were rejected or ended with an error. They have no latency and are left out.
    pub rejected: u64,
    /// Of these, the orders that the cluster served and the shop declined.
    pub declined: u64,
    /// Orders that were answered "sold out". They are timed apart from the others, in `fates`, and are not among `rejected`.
    pub sold_out: u64,
    /// The shortest of the lower bounds, milliseconds. Percentiles below it are exact.
    pub shortest_bound_ms: Option<f64>,
}

impl Unmeasured {
    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }

    /// `8 operations timed out and 600 were shed`; none if no latency is a lower bound.
    pub fn lower_bounds(&self) -> Option<String> {
        let causes = [
            (self.timed_out, "timed out", "timed out"),
            (self.gave_up, "gave up waiting for a lock", "gave up waiting for a lock"),
            (self.shed, "was shed", "were shed"),
            (self.unfinished, "did not finish", "did not finish"),
        ];
        let phrases = causes.into_iter().filter(|(number, ..)| *number > 0).enumerate().map(|(index, (number, one, many))| {
            let subject = if index == 0 { counted(number, "operation") } else { count(number) };
            format!("{subject} {}", if number == 1 { one } else { many })
        });
        Some(phrases.collect_vec().join(" and ")).filter(|text| !text.is_empty())
    }

    /// `12 failed operations are left out`; none if there are none.
    pub fn left_out(&self) -> Option<String> {
        let noun = match self.declined {
            0 => "failed operation",
            declined if declined == self.rejected => "declined operation",
            _ => "failed or declined operation",
        };
        let rejected = counted(self.rejected, noun);
        match self.rejected {
            0 => None,
            1 => Some(format!("{rejected} is left out")),
            _ => Some(format!("{rejected} are left out")),
        }
    }

    /// Both of the above, for a note below a table.
    pub fn note(&self) -> Option<String> {
        self.lower_bounds().into_iter().chain(self.left_out()).reduce(|first, second| format!("{first}; {second}"))
    }
}

impl Figure {
    /// What the mark of a lower bound means, for below a table of latencies.
    pub(crate) const LOWER_BOUND_LEGEND: &str =
        "≥ at least: operations that timed out or were shed count with the time that they had waited";

    pub fn exact(value: f64, unit: Unit) -> Self {
        Self { value, unit, samples: None, precision: Precision::Exact, is_uncertain: false, member: None, caveat: None }
    }

    pub(crate) fn milliseconds(value: f64) -> Self {
        Self::exact(value, Unit::Milliseconds)
    }

    pub(crate) fn based_on(self, samples: u64) -> Self {
        Self { samples: Some(samples), ..self }
    }

    /// The same figure with the mark that a result file has for it.
    pub(crate) fn at_least_if(self, is_lower_bound: bool) -> Self {
        self.at_least_for(is_lower_bound.then_some(Unfinished::NotStored))
    }

    /// The same figure as a lower bound, if there is a reason for that.
    pub(crate) fn at_least_for(self, unfinished: Option<Unfinished>) -> Self {
        let Some(unfinished) = unfinished else { return self };
        let value = self.bucket().map_or(self.value, |bucket| bucket.above_ms);
        Self { value, precision: Precision::AtLeast(unfinished), ..self }
    }

    /// The same figure as a lower bound, if an exact one may in truth be as high as `at_most`.
    pub(crate) fn up_to(self, at_most: f64, unfinished: Unfinished) -> Self {
        if at_most > self.range()[1] { Self { precision: Precision::UpTo { at_most, unfinished }, ..self } } else { self }
    }

    /// The least and the most that the true value can be.
    pub(crate) fn range(&self) -> [f64; 2] {
        match self.precision {
            Precision::Exact => [self.value; 2],
            // No disk write takes exactly as long as a bucket's bound, so a limit at either bound is decided.
            Precision::Bucket(bucket) => [bucket.above_ms.next_up(), bucket.ceiling_ms().next_down()],
            Precision::AtLeast(_) => [self.value, f64::INFINITY],
            Precision::Unprobed { is_open } => [0.0, if is_open { f64::INFINITY } else { self.value }],
            Precision::Operations { at_most, .. } | Precision::UpTo { at_most, .. } => [self.value, at_most],
        }
    }

    pub fn is_lower_bound(&self) -> bool {
        match self.precision {
            Precision::Exact | Precision::Unprobed { .. } => false,
            Precision::Bucket(bucket) => bucket.at_most_ms.is_none(),
            Precision::AtLeast(_) => true,
            Precision::UpTo { at_most, .. } => at_most > self.value,
            Precision::Operations { is_lower_bound, .. } => is_lower_bound,
        }
    }

    /// Whether the true value may be any amount lower.
    pub(crate) fn is_upper_bound(&self) -> bool {
        matches!(self.precision, Precision::Unprobed { .. })
    }

    /// Whether it is a latency that says nothing about most of its operations, because they failed.
    pub(crate) fn leaves_most_out(&self) -> bool {
        matches!(self.precision, Precision::Operations { timed, unmeasured, .. } if unmeasured.rejected.saturating_sub(unmeasured.declined) > timed)
    }

    /// If it is the latency of the orders that found nothing to buy, because they were slower, what it is for the other orders.
    pub(crate) fn without_refusals(&self) -> Option<f64> {
        if let Precision::Operations { without_refusals, .. } = self.precision { without_refusals } else { None }
    }

    /// The value to use when runs are compared. Sold-out responses must not hide a change in the orders that were served.
    pub(crate) fn compared_value(&self) -> f64 {
        self.without_refusals().unwrap_or(self.value)
    }

    /// Whether it may be so much higher that it says little beside another run's. A few untimed events barely move a median.
    pub(crate) fn is_open_ended(&self) -> bool {
        /// Runs that differ in nothing vary by about this much.
        const SLACK: f64 = 0.1;
        if let Precision::Unprobed { is_open } = self.precision {
            return is_open;
        }
        self.is_lower_bound() && !matches!(self.precision, Precision::UpTo { at_most, .. } if at_most <= (1.0 + SLACK) * self.value)
    }

    pub(crate) fn bucket(&self) -> Option<BucketBounds> {
        if let Precision::Bucket(bucket) = self.precision { Some(bucket) } else { None }
    }

    pub(crate) fn unmeasured(&self) -> Unmeasured {
        if let Precision::Operations { unmeasured, .. } = self.precision { unmeasured } else { Unmeasured::default() }
    }

    /// A time that is a lower bound must not be rounded up.
    pub(crate) fn shown(&self) -> f64 {
        let step = [(1e3, 100.0), (10.0, 1.0)].into_iter().find(|(from, _)| self.value >= *from).map_or(0.1, |(_, step)| step);
        if self.unit == Unit::Milliseconds && self.is_lower_bound() { (self.value / step + 1e-6).floor() * step } else { self.value }
    }

    /// For a sentence: `12 ms`, `~12 ms`, `at least 2.0 s`.
    pub fn with_unit(&self) -> String {
        format!("{}{}", self.mark("at least ", "at most "), with_unit(self.shown(), self.unit))
    }

    /// For a table: `12 ms`, `~12 ms`, `≥2.0 s`.
    pub(crate) fn in_cell(&self) -> String {
        format!("{}{}", self.mark("≥", "≤"), with_unit(self.shown(), self.unit))
    }

    /// For a table whose heading has the unit: `12.3`, `~12.3`, `≥2,004.0`.
    pub(crate) fn in_table(&self) -> String {
        format!("{}{}", self.mark("≥", "≤"), tenths(self.value))
    }

    /// A lower bound and too few samples both mean that the figure may be too low, so the stronger mark is enough.
    fn mark(&self, at_least: &'static str, at_most: &'static str) -> &'static str {
        if let Precision::Unprobed { is_open } = self.precision {
            return if is_open { "~" } else { at_most };
        }
        match (self.is_lower_bound(), self.is_uncertain) {
            (true, _) => at_least,
            (false, true) => "~",
            (false, false) => "",
        }
    }

    /// What the mark of an approximate figure means, for below a table.
    pub(crate) fn legend() -> String {
        let [p95, p99, p999] = [Statistic::P95, Statistic::P99, Statistic::P999].map(|statistic| count(statistic.operations_min()));
        format!("~ approximate: too few operations ({p95} are needed for p95, {p99} for p99, {p999} for p99.9)")
    }
}

/// Why a metric has no value.
#[derive(Clone, Debug)]
pub(crate) enum NotMeasured {
    UnknownMetric(UnknownMetric),
    NoLoad,
    NoPhase(String),
    NoLatency,
    NothingTimed,
    SoldOut,
    NoDuration,
    NoSearch,
    NoRequestOf(Access),
    NoRequest,
    NoLeaderReported,
    NoExpiry,
    NoMemberMetrics,
    NoDiskWrites(DiskWrite),
    NoMemberLatency,
    NoSwap,
    NoTransaction,
    NoGrant,
    OnlyAccepted,
    NoRecovery,
    NothingDue,
    NoOrder,
    NothingEnded,
    Staged,
    /// The sale has a table of this kind, and the metric belongs to the other.
    OtherDemand(Demand),
    NoSuchFate,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_bound_with_a_near_limit_can_be_compared() {
        let up_to = |at_most| Figure::milliseconds(8.7).up_to(at_most, Unfinished::Growth);
        assert_eq!([8.7, 9.0, 30.0, f64::INFINITY].map(|at_most| up_to(at_most).is_open_ended()), [false, false, true, true]);
        assert!(Figure::milliseconds(8.7).at_least_if(true).is_open_ended());
    }
}
