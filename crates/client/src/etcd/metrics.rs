//! Reads every member's own metrics once a second: they explain the speed of a run.
//!
//! Requests bypass the link proxies.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::endpoint::{Endpoint, Security};
use super::page;
use crate::record::Sink;
use crate::space::Reading;

/// How often a member is read. Its totals show what happened between two samples, so more would add little.
const PERIOD: Duration = Duration::from_secs(1);
/// With longer gaps between its samples, the report would take a member for unreachable.
const PERIOD_MAX: Duration = Duration::from_secs(2);

/// Timeout of a request. A paused member must not delay the next sample.
pub(super) const TIMEOUT: Duration = Duration::from_millis(900);

/// The page of a busy member has some 200 KiB.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// etcd's histograms have 15 buckets. The limit keeps another server's page from inflating the history.
const BUCKETS_MAX: usize = 64;

/// A member to read.
pub struct Source {
    pub endpoint: Endpoint,
    pub security: Security,
    /// How often it has been started so far.
    pub incarnation: Box<dyn Fn() -> u32 + Send + Sync>,
}

/// Reads every member's metrics until it is stopped or dropped.
#[derive(Debug)]
pub struct MetricsReader {
    tasks: JoinSet<()>,
    extra_samples: watch::Sender<()>,
}

impl MetricsReader {
    /// Starts reading. `sources` are in the order of the members.
    pub fn start(sources: Vec<Source>, sink: &Sink) -> Self {
        let extra_samples = watch::Sender::new(());
        let members = (0..).map(MemberIndex).zip(sources);
        let tasks = members.map(|(member, source)| read_on(member, source, sink.clone(), extra_samples.subscribe())).collect();
        Self { tasks, extra_samples }
    }

    /// Has every member read at once, without waiting for the samples. A figure that grows peaks when the load ends, between two periods.
    pub fn sample_now(&self) {
        self.extra_samples.send_replace(());
    }

    /// Stops reading; returns when nothing more will be recorded.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Reads one member for ever.
async fn read_on(member: MemberIndex, source: Source, sink: Sink, mut extra_samples: watch::Receiver<()>) {
    let mut ticks = interval(sink.stretched(PERIOD).min(PERIOD_MAX));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Ok(()) = extra_samples.changed() => ticks.reset(),
        }
        let incarnation = (source.incarnation)();
        let metrics = read(&source.endpoint, &source.security).await;
        // When it was restarted meanwhile, it is not known which of the two processes responded.
        let metrics = metrics.filter(|_| (source.incarnation)() == incarnation).map(Box::new);
        sink.record(Event::Metrics(MetricsSample { member, incarnation, at: sink.now(), metrics })).await;
    }
}

/// A member's current metrics; none when it does not respond in time, or when another member responds at its address.
pub async fn read(endpoint: &Endpoint, security: &Security) -> Option<MemberMetrics> {
    read_within(TIMEOUT, endpoint, security).await
}

/// Like [`read`], for a caller that can wait longer than for one sample.
pub(super) async fn read_within(patience: Duration, endpoint: &Endpoint, security: &Security) -> Option<MemberMetrics> {
    let page = timeout(patience, page::get(endpoint, security, "/metrics", PAGE_BYTES_MAX)).await.ok()?.ok()?;
    if member_id(&page).is_some_and(|id| !security.known_members.admits(endpoint, id)) {
        return None;
    }
    parse(&page)
}

/// The size and the quota of a member that does not show its status.
pub(super) async fn read_size(patience: Duration, endpoint: &Endpoint, security: &Security) -> Option<Reading> {
    let page = timeout(patience, page::get(endpoint, security, "/metrics", PAGE_BYTES_MAX)).await.ok()?.ok()?;
    parse_size(&page)
}

fn member_id(page: &str) -> Option<u64> {
    let id = page.lines().find_map(|line| line.strip_prefix("etcd_server_id{server_id=\"")?.split('"').next())?;
    u64::from_str_radix(id, 16).ok()
}

fn parse_size(page: &str) -> Option<Reading> {
    let metrics = parse(page)?;
    let (_, revision) = page.lines().filter_map(series).find(|(name, _)| *name == "etcd_debugging_mvcc_current_revision")?;
    Some(Reading {
        member_id: member_id(page)?,
        revision: revision as i64,
        database_bytes: metrics.database_bytes,
        in_use_bytes: metrics.database_in_use_bytes,
        quota_bytes: (metrics.quota_bytes > 0).then_some(metrics.quota_bytes),
        is_full: false,
    })
}

/// The current value of one of a member's counters, or `None` if the member does not publish it. The caller must set a timeout.
pub(super) async fn read_counter(endpoint: &Endpoint, security: &Security, counter: &str) -> std::io::Result<Option<u64>> {
    let page = page::get(endpoint, security, "/metrics", PAGE_BYTES_MAX).await?;
    Ok(page.lines().filter_map(series).find(|(name, _)| *name == counter).map(|(_, value)| value.round() as u64))
}

/// Reads the metrics in a page in Prometheus' text format; nothing when the page is not one of etcd.
///
/// A metric that this version of etcd does not publish stays 0. Of one with labels, all series are added up.
pub fn parse(page: &str) -> Option<MemberMetrics> {
    let mut metrics = MemberMetrics::default();
    let mut is_etcd = false;
    let mut committed = None;
    let mut applied = None;
    let (mut fsync, mut backend_commit) = (CumulativeBuckets::default(), CumulativeBuckets::default());
    for line in page.lines() {
        let Some((name, value)) = series(line) else { continue };
        is_etcd |= name.starts_with("etcd_");
        let (whole, microseconds) = (value.round() as u64, (value * 1e6).round() as u64);
        match name {
            "etcd_disk_wal_fsync_duration_seconds_sum" => metrics.fsync.sum_us += microseconds,
            "etcd_disk_wal_fsync_duration_seconds_count" => metrics.fsync.count += whole,
            "etcd_disk_wal_fsync_duration_seconds_bucket" => fsync.add(line, whole),
            "etcd_disk_backend_commit_duration_seconds_bucket" => backend_commit.add(line, whole),
            "etcd_disk_backend_commit_duration_seconds_sum" => metrics.backend_commit.sum_us += microseconds,
            "etcd_disk_backend_commit_duration_seconds_count" => metrics.backend_commit.count += whole,
            "etcd_network_peer_round_trip_time_seconds_sum" => metrics.peer_round_trip.sum_us += microseconds,
            "etcd_network_peer_round_trip_time_seconds_count" => metrics.peer_round_trip.count += whole,
            "etcd_server_leader_changes_seen_total" => metrics.leader_changes += whole,
            "etcd_server_proposals_failed_total" => metrics.proposals_failed += whole,
            "etcd_server_proposals_pending" => metrics.proposals_pending += whole,
            "etcd_server_slow_apply_total" => metrics.slow_applies += whole,
            "etcd_server_quota_backend_bytes" => metrics.quota_bytes += whole,
            "etcd_mvcc_db_total_size_in_bytes" => metrics.database_bytes += whole,
            "etcd_mvcc_db_total_size_in_use_in_bytes" => metrics.database_in_use_bytes += whole,
            "etcd_debugging_mvcc_compact_revision" => metrics.compact_revision = (value as i64).max(0),
            "etcd_server_proposals_committed_total" => committed = Some(whole),
            "etcd_server_proposals_applied_total" => applied = Some(whole),
            "go_sched_gomaxprocs_threads" => metrics.processors = Some(whole).filter(|processors| *processors > 0),
            "process_cpu_seconds_total" => metrics.cpu_us += microseconds,
            "process_resident_memory_bytes" => metrics.resident_bytes += whole,
            _ => {}
        }
    }
    // The two are not read at the same moment.
    metrics.apply_backlog = committed.zip(applied).map(|(committed, applied)| committed.saturating_sub(applied));
    (metrics.fsync_buckets, metrics.backend_commit_buckets) = (fsync.into_buckets(), backend_commit.into_buckets());
    is_etcd.then_some(metrics)
}

/// A histogram as Prometheus publishes it: for each bound in microseconds, the calls that took at most that long. `+Inf` is `u64::MAX`.
#[derive(Default)]
struct CumulativeBuckets(BTreeMap<u64, u64>);

impl CumulativeBuckets {
    fn add(&mut self, line: &str, calls: u64) {
        let label = line.split(['{', ',']).find_map(|label| label.strip_prefix("le=\"")?.split('"').next());
        if let Some(seconds) = label.and_then(|bound| bound.parse::<f64>().ok()).filter(|seconds| *seconds >= 0.0) {
            let total = self.0.entry((seconds * 1e6).round() as u64).or_default();
            *total = total.saturating_add(calls);
        }
    }

    /// The buckets that are not empty. A histogram without its `+Inf` bucket has none, because its slowest calls would be missing.
    fn into_buckets(self) -> Vec<Bucket> {
        if self.0.len() > BUCKETS_MAX || !self.0.contains_key(&u64::MAX) {
            return Vec::new();
        }
        let lower = std::iter::once((&0, &0)).chain(&self.0);
        let buckets = lower.zip(&self.0).map(|((&above_us, &faster), (&bound, &calls))| Bucket {
            above_us,
            at_most_us: (bound < u64::MAX).then_some(bound),
            count: calls.saturating_sub(faster),
        });
        buckets.filter(|bucket| bucket.count > 0).collect()
    }
}

/// The name and the value of a line, its labels left out. A time stamp may follow the value.
fn series(line: &str) -> Option<(&str, f64)> {
    if line.starts_with('#') {
        return None;
    }
    // A label's value may hold anything, a blank or a brace too; no value of a metric does.
    let (name, rest) = match line.find('{') {
        Some(brace) => (&line[..brace], &line[line.rfind('}')? + 1..]),
        None => line.split_once(' ')?,
    };
    let value = rest.split_whitespace().next()?.parse::<f64>().ok()?;
    (value.is_finite() && value >= 0.0).then_some((name.trim(), value))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::metrics::Timer;

    use super::*;

    const PAGE: &str = r#"# HELP etcd_disk_wal_fsync_duration_seconds The latency distributions of fsync called by WAL.
# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 3
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 3
etcd_disk_wal_fsync_duration_seconds_bucket{role="a",le="0.004"} 4
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 5
etcd_disk_backend_commit_duration_seconds_bucket{le="0.001"} 2
etcd_disk_wal_fsync_duration_seconds_sum 0.059709912000000004
etcd_disk_wal_fsync_duration_seconds_count 5
etcd_disk_backend_commit_duration_seconds_sum 1.5
etcd_disk_backend_commit_duration_seconds_count 6
etcd_network_peer_round_trip_time_seconds_sum{To="8e9e05c52164694d"} 0.002
etcd_network_peer_round_trip_time_seconds_count{To="8e9e05c52164694d"} 2
etcd_network_peer_round_trip_time_seconds_sum{To="a } b"} 0.001
etcd_network_peer_round_trip_time_seconds_count{To="a } b"} 1
etcd_server_leader_changes_seen_total 1
etcd_server_proposals_failed_total 2
etcd_server_proposals_pending 3
etcd_server_slow_apply_total 4
etcd_server_quota_backend_bytes 2.147483648e+09
etcd_mvcc_db_total_size_in_bytes 20480
etcd_mvcc_db_total_size_in_use_in_bytes 16384
etcd_server_proposals_committed_total 1040
etcd_server_proposals_applied_total 1000
go_sched_gomaxprocs_threads 4
process_cpu_seconds_total 0.05
process_resident_memory_bytes 3.0531584e+07 1700000000000
go_gc_duration_seconds{quantile="0"} NaN
"#;

    #[test]
    fn a_page_is_read() {
        let expected = MemberMetrics {
            compact_revision: 0,
            fsync: Timer { count: 5, sum_us: 59_710 },
            backend_commit: Timer { count: 6, sum_us: 1_500_000 },
            peer_round_trip: Timer { count: 3, sum_us: 3_000 },
            leader_changes: 1,
            proposals_failed: 2,
            proposals_pending: 3,
            slow_applies: 4,
            cpu_us: 50_000,
            resident_bytes: 30_531_584,
            database_bytes: 20_480,
            database_in_use_bytes: 16_384,
            quota_bytes: 2_147_483_648,
            apply_backlog: Some(40),
            processors: Some(4),
            fsync_buckets: [(0, Some(1_000), 3), (2_000, Some(4_000), 1), (4_000, None, 1)]
                .map(|(above_us, at_most_us, count)| Bucket { above_us, at_most_us, count })
                .into(),
            backend_commit_buckets: Vec::new(),
        };
        assert_eq!(parse(PAGE), Some(expected));
    }

    #[test]
    fn a_size_is_read_with_its_member_and_revision() {
        let page = format!("{PAGE}etcd_server_id{{server_id=\"8e9e\"}} 1\netcd_debugging_mvcc_current_revision 1.234567e+06\n");
        let expected = Reading {
            member_id: 0x8e9e,
            revision: 1_234_567,
            database_bytes: 20_480,
            in_use_bytes: 16_384,
            quota_bytes: Some(2 << 30),
            is_full: false,
        };
        assert_eq!(parse_size(&page), Some(expected));
        assert_eq!(parse_size(PAGE), None);
    }

    #[test]
    fn a_page_of_something_else_has_no_metrics() {
        for page in ["", "404 page not found", "process_cpu_seconds_total 1\n", "etcd_server_slow_apply_total{\n"] {
            assert_eq!(parse(page), None, "{page}");
        }
    }
}
