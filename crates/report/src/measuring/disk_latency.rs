//! Percentiles of a member's WAL fsyncs and backend commits, from the differences between samples of etcd's histograms.
//!
//! A histogram only shows which bucket a percentile lies in. Nothing is interpolated, so every percentile is a range.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{DiskWrite, Statistic};
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample};

use crate::numbers::milliseconds;

/// The bucket of etcd's histogram in which a percentile lies.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BucketBounds {
    /// The percentile is higher than this, in milliseconds.
    pub above_ms: f64,
    /// It is at most this. None in the last bucket, which has no upper bound.
    pub at_most_ms: Option<f64>,
}

impl BucketBounds {
    /// The upper bound, which may be infinite.
    pub fn ceiling_ms(self) -> f64 {
        self.at_most_ms.unwrap_or(f64::INFINITY)
    }

    /// One number for a curve or a matrix. It is the upper bound if there is one, so that a disk never looks faster than it is.
    pub fn figure_ms(self) -> f64 {
        self.at_most_ms.unwrap_or(self.above_ms)
    }

    /// For a table: `≤ 128 ms`, `> 8.2 s`.
    pub fn in_table(self) -> String {
        format!("{} {}", if self.at_most_ms.is_some() { "≤" } else { ">" }, bound(self.figure_ms()))
    }

    /// For a sentence: `between 64 ms and 128 ms`, `at most 1 ms`, `more than 8.2 s`.
    pub fn in_words(self) -> String {
        match self.at_most_ms {
            Some(at_most) if self.above_ms > 0.0 => format!("between {} and {}", bound(self.above_ms), bound(at_most)),
            Some(at_most) => format!("at most {}", bound(at_most)),
            None => format!("more than {}", bound(self.above_ms)),
        }
    }
}

/// A bucket's bound is not a measurement, so `2 ms` needs no decimal.
pub(crate) fn bound(ms: f64) -> String {
    milliseconds(ms).replace(".0 ms", " ms")
}

/// How long one member's WAL fsyncs or backend commits took.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DiskLatency {
    /// How many there were.
    pub count: u64,
    /// Median.
    pub p50: BucketBounds,
    /// 90th percentile.
    pub p90: BucketBounds,
    /// 95th percentile.
    pub p95: BucketBounds,
    /// 99th percentile.
    pub p99: BucketBounds,
    /// 99.9th percentile.
    pub p999: BucketBounds,
    /// The longest.
    pub max: BucketBounds,
}

impl DiskLatency {
    /// None for a statistic that buckets don't show.
    pub fn bucket(&self, statistic: Statistic) -> Option<BucketBounds> {
        match statistic {
            Statistic::P50 => Some(self.p50),
            Statistic::P90 => Some(self.p90),
            Statistic::P95 => Some(self.p95),
            Statistic::P99 => Some(self.p99),
            Statistic::P999 => Some(self.p999),
            Statistic::Max => Some(self.max),
            Statistic::Mean | Statistic::Stddev => None,
        }
    }
}

/// The disk writes of one kind that a member made between pairs of samples, by the bounds of their buckets.
#[derive(Clone, Debug, Default)]
pub struct DiskHistogram(BTreeMap<(u64, Option<u64>), u64>);

impl DiskHistogram {
    /// Adds the writes between two consecutive readable samples of one member.
    pub fn add(&mut self, write: DiskWrite, earlier: &MetricsSample, later: &MetricsSample) {
        let (Some(then), Some(now)) = (earlier.metrics.as_deref(), later.metrics.as_deref()) else { return };
        // A restarted member counts from zero, so everything in its first sample happened after the earlier sample.
        let then = if earlier.incarnation == later.incarnation { buckets(then, write) } else { &[] };
        let now = buckets(now, write);
        // Someone else restarted the member, or another member responded at its address. The difference would be meaningless.
        if then.iter().any(|bucket| count_in(now, bucket) < bucket.count) {
            return;
        }
        for bucket in now {
            let total = self.0.entry((bucket.above_us, bucket.at_most_us)).or_default();
            *total = total.saturating_add(bucket.count.saturating_sub(count_in(then, bucket)));
        }
    }

    /// Adds one write.
    pub(crate) fn add_one(&mut self, bucket: &Bucket) {
        *self.0.entry((bucket.above_us, bucket.at_most_us)).or_default() += 1;
    }

    /// How many writes certainly took longer than this.
    pub(crate) fn slower_than(&self, milliseconds: f64) -> u64 {
        let slower = self.0.iter().filter(|((above_us, _), _)| *above_us as f64 / 1e3 >= milliseconds);
        slower.fold(0, |all, (_, count)| all.saturating_add(*count))
    }

    /// None if there were no writes, or if the samples have no buckets.
    pub fn latency(&self) -> Option<DiskLatency> {
        let count = self.0.values().fold(0_u64, |all, count| all.saturating_add(*count));
        let at = |thousandths: u128| {
            let (rank, mut seen) = ((u128::from(count) * thousandths).div_ceil(1_000).max(1), 0);
            let ((above_us, at_most_us), _) = self.0.iter().find(|(_, count)| {
                seen += u128::from(**count);
                seen >= rank
            })?;
            Some(BucketBounds { above_ms: *above_us as f64 / 1e3, at_most_ms: at_most_us.map(|us| us as f64 / 1e3) })
        };
        Some(DiskLatency { count, p50: at(500)?, p90: at(900)?, p95: at(950)?, p99: at(990)?, p999: at(999)?, max: at(1_000)? })
    }
}

/// The bucket of the slowest write that ended between two samples of one process; none if no write ended.
pub(crate) fn slowest_between<'sample>(
    write: DiskWrite,
    earlier: &MetricsSample,
    later: &'sample MetricsSample,
) -> Option<&'sample Bucket> {
    let (then, now) = (buckets(earlier.metrics.as_deref()?, write), buckets(later.metrics.as_deref()?, write));
    let grown = now.iter().filter(|bucket| bucket.count > count_in(then, bucket));
    grown.max_by_key(|bucket| bucket.above_us).filter(|_| earlier.incarnation == later.incarnation)
}

fn count_in(all: &[Bucket], like: &Bucket) -> u64 {
    all.iter().find(|one| one.above_us == like.above_us).map_or(0, |one| one.count)
}

fn buckets(metrics: &MemberMetrics, write: DiskWrite) -> &[Bucket] {
    match write {
        DiskWrite::Fsync => &metrics.fsync_buckets,
        DiskWrite::Commit => &metrics.backend_commit_buckets,
    }
}
