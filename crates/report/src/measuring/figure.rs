//! What is known about a metric: a [`Figure`] with its samples and its precision, or the reason why it was [`NotMeasured`].

use ticketcd_base::settings::metric::{Access, DiskWrite, UnknownMetric};

use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::distribution::Unmeasured;

/// The value of a metric, and what it was computed from.
#[derive(Debug)]
pub(crate) struct Figure {
    pub(crate) value: f64,
    pub(crate) samples: u64,
    pub(crate) precision: Precision,
    /// Whether the samples are too few for such a statistic.
    pub(crate) is_uncertain: bool,
    /// The member that the value is from, if it is the highest of several.
    pub(crate) member: Option<String>,
    pub(crate) stall_caveat: Option<&'static str>,
}

/// How far the true value can be from the measured one, and why.
#[derive(Debug)]
pub(crate) enum Precision {
    Exact,
    /// It lies in a bucket of one of etcd's histograms.
    Bucket(BucketBounds),
    /// It may be any amount higher.
    AtLeast(Unfinished),
    /// A latency, which depends on what the operations without one would have taken.
    Operations {
        unmeasured: Unmeasured,
        /// The value if they had never ended. It may be infinite.
        at_most: f64,
        /// Shed operations make a service time uncertain without giving it a lower bound, because they were never sent.
        is_lower_bound: bool,
        timeout: Timeout,
    },
}

/// What had not been seen to its end when measuring stopped.
#[derive(Debug)]
pub(crate) enum Unfinished {
    Outage,
    Lease,
    Recovery,
    /// Members that were running, but could not be measured.
    Members(Vec<String>),
}

/// Whose timeout cuts an operation short.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timeout {
    Load,
    Program,
    Maintenance,
}

impl Figure {
    pub(crate) fn exact(value: f64, samples: u64) -> Self {
        Self { value, samples, precision: Precision::Exact, is_uncertain: false, member: None, stall_caveat: None }
    }

    /// The same figure as a lower bound, if there is a reason for that.
    pub(crate) fn at_least_if(self, unfinished: Option<Unfinished>) -> Self {
        let Some(unfinished) = unfinished else { return self };
        let value = self.bucket().map_or(self.value, |bucket| bucket.above_ms);
        Self { value, precision: Precision::AtLeast(unfinished), ..self }
    }

    /// The least and the most that the true value can be.
    pub(crate) fn range(&self) -> [f64; 2] {
        match self.precision {
            Precision::Exact => [self.value; 2],
            // No disk write takes exactly as long as a bucket's bound, so a limit at either bound is decided.
            Precision::Bucket(bucket) => [bucket.above_ms.next_up(), bucket.ceiling_ms().next_down()],
            Precision::AtLeast(_) => [self.value, f64::INFINITY],
            Precision::Operations { at_most, .. } => [self.value, at_most],
        }
    }

    pub(crate) fn is_lower_bound(&self) -> bool {
        match self.precision {
            Precision::Exact => false,
            Precision::Bucket(bucket) => bucket.at_most_ms.is_none(),
            Precision::AtLeast(_) => true,
            Precision::Operations { is_lower_bound, .. } => is_lower_bound,
        }
    }

    pub(crate) fn bucket(&self) -> Option<BucketBounds> {
        if let Precision::Bucket(bucket) = self.precision { Some(bucket) } else { None }
    }

    pub(crate) fn unmeasured(&self) -> Unmeasured {
        if let Precision::Operations { unmeasured, .. } = self.precision { unmeasured } else { Unmeasured::default() }
    }
}

/// Why a metric has no value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotMeasured {
    #[error(transparent)]
    UnknownMetric(#[from] UnknownMetric),
    #[error("the load did not begin")]
    NoLoad,
    #[error("the run has no phase `{0}`")]
    NoPhase(String),
    #[error("no such operation completed in that phase")]
    NoLatency,
    #[error("every such operation in that phase was rejected or shed")]
    NothingTimed,
    #[error("the load has no duration")]
    NoDuration,
    #[error("the load has not searched for it (load.arrivals.search)")]
    NoSearch,
    #[error("the load sent no {} in that phase", .0.request())]
    NoRequestOf(Access),
    #[error("the load sent no write and no linearizable read in that phase")]
    NoRequest,
    #[error("none of the members that were sampled reported itself as the leader")]
    NoLeaderReported,
    #[error("no lease was seen to expire under one leader, on a cluster that ticketcd started")]
    NoExpiry,
    #[error("the metrics of no member could be read twice in that phase")]
    NoMemberMetrics,
    #[error("no member's metrics show a {} in that phase", .0.title())]
    NoDiskWrites(DiskWrite),
    #[error("no such operation in that phase is known to have been served by a member")]
    NoMemberLatency,
    #[error("no compare-and-swap transaction of the load succeeded")]
    NoSwap,
    #[error("no fault was healed in that phase")]
    NoRecovery,
    #[error("no operation was due")]
    NothingDue,
    #[error("no order was placed")]
    NoOrder,
    #[error("no operation ended")]
    NothingEnded,
}
