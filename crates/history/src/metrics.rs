//! What explains the speed of a run: the members' own metrics, and how busy the machine and this program were.
//!
//! All times and counts are totals since the process began: what matters is the difference of two samples.

use serde::{Deserialize, Serialize};

use crate::coding::{is_default, recorded};
use crate::{MemberIndex, Nanos, Revision};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberMetrics {
    /// `etcd_disk_wal_fsync_duration_seconds`: calls, and microseconds in all.
    pub fsync: Timer,
    /// `etcd_disk_backend_commit_duration_seconds`.
    pub backend_commit: Timer,
    /// `etcd_network_peer_round_trip_time_seconds`, all peers together.
    pub peer_round_trip: Timer,
    /// `etcd_server_leader_changes_seen_total`
    pub leader_changes: u64,
    /// `etcd_server_proposals_failed_total`
    pub proposals_failed: u64,
    /// `etcd_server_proposals_pending`, at the moment.
    pub proposals_pending: u64,
    /// `etcd_server_slow_apply_total`
    pub slow_applies: u64,
    /// `process_cpu_seconds_total`, microseconds.
    pub cpu_us: u64,
    /// `process_resident_memory_bytes`
    pub resident_bytes: u64,
    /// `etcd_mvcc_db_total_size_in_bytes`
    pub database_bytes: u64,
    /// `etcd_mvcc_db_total_size_in_use_in_bytes`
    pub database_in_use_bytes: u64,
    /// `etcd_server_quota_backend_bytes`
    pub quota_bytes: u64,
    /// `etcd_server_proposals_committed_total` minus `etcd_server_proposals_applied_total`: entries that wait to be applied, at the moment.
    /// None in records of earlier builds of the tool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply_backlog: Option<u64>,
    /// `go_sched_gomaxprocs_threads`: how many CPUs it may use. Older releases do not publish it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processors: Option<u64>,
    /// The buckets of the `fsync` histogram that are not empty, in ascending order. Older records have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fsync_buckets: Vec<Bucket>,
    /// The buckets of the `backend_commit` histogram that are not empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backend_commit_buckets: Vec<Bucket>,
    /// `etcd_debugging_mvcc_compact_revision`; 0 before the first compaction, and in older records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub compact_revision: Revision,
}

recorded!(MemberMetrics {
    fsync,
    backend_commit,
    peer_round_trip,
    leader_changes,
    proposals_failed,
    proposals_pending,
    slow_applies,
    cpu_us,
    resident_bytes,
    database_bytes,
    database_in_use_bytes,
    quota_bytes;
    apply_backlog,
    processors,
    fsync_buckets,
    backend_commit_buckets,
    compact_revision
});

/// A bucket of a histogram of durations. Unlike in Prometheus' format, its count does not include the lower buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// The calls in it took longer than this, in microseconds.
    pub above_us: u64,
    /// They took at most this long. The last bucket has no upper bound.
    pub at_most_us: Option<u64>,
    pub count: u64,
}

recorded!(Bucket { above_us, at_most_us, count });

/// A histogram, as far as its mean goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    pub count: u64,
    /// How long in all, microseconds.
    pub sum_us: u64,
}

recorded!(Timer { count, sum_us });

/// A member's metrics at a moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricsSample {
    pub member: MemberIndex,
    /// How often it had been started; totals begin anew with each.
    pub incarnation: u32,
    pub at: Nanos,
    /// Its metrics; `None` when it did not respond.
    pub metrics: Option<Box<MemberMetrics>>,
}

recorded!(MetricsSample { member, incarnation, at; metrics });

/// How busy the machine and we ourselves are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSample {
    pub at: Nanos,
    /// Processor time of this process, microseconds.
    pub own_cpu_us: u64,
    /// Processor time of everything on the machine, idle time not counted, microseconds over all processors.
    pub busy_us: u64,
    /// Idle time over all processors, microseconds.
    pub idle_us: u64,
    /// Memory of this process, bytes.
    pub own_resident_bytes: u64,
    /// By how much this process slept longer than it wanted to, microseconds in all: it waited for a processor. 0 in records of earlier
    /// builds of the tool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub own_late_us: u64,
    /// Processor time of the thread that records all events, microseconds. 0 where it is not known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recorder_cpu_us: u64,
    /// The same for the thread of the link proxies.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxies_cpu_us: u64,
}

recorded!(HostSample { at, own_cpu_us, busy_us, idle_us, own_resident_bytes; own_late_us, recorder_cpu_us, proxies_cpu_us });
