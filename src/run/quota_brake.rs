//! Ends the load on a cluster that exists already before a member's database reaches its quota: from then on etcd refuses the writes of
//! every client until someone has made room. And ends the load on any cluster that has reached it.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, OnceLock};

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::sampler::View;
use ticketcd_client::record::Reader;
use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, LoadStopped};
use ticketcd_report::environment_failures::EnvironmentFailures;
use ticketcd_report::numbers::mebibytes;
use ticketcd_report::windows::Timeline;
use ticketcd_testbed::testbed::external::FoundMember;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The quota of a member that refuses no write.
pub(super) const NO_QUOTA: u64 = u64::MAX;

/// etcd's own default, bytes: assumed where a member does not show its quota.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// A tenth of the quota stays free, because the drain and other clients write too.
const RESERVE_PARTS: u64 = 10;

/// Why the load was stopped, if it was. Cloning shares it.
pub(super) type Stopped = Arc<OnceLock<LoadStopped>>;

/// The quota of a member, bytes; `None` where it has none, or has outgrown the default without showing another one.
pub(super) fn quota_of(member: &FoundMember) -> Option<u64> {
    let assumed = (member.database_bytes < DEFAULT_QUOTA).then_some(DEFAULT_QUOTA);
    member.quota_bytes.or(assumed).filter(|quota| *quota != NO_QUOTA)
}

/// What a run may fill of a quota, bytes.
pub(super) fn limit(quota: u64) -> u64 {
    quota - quota / RESERVE_PARTS
}

pub(super) fn size(bytes: u64) -> String {
    mebibytes(bytes as f64 / f64::from(1 << 20))
}

/// Stops the load when the database of one of these members comes near its quota. None is watched on a cluster of the run's own.
pub(super) async fn watch(found: Vec<FoundMember>, mut view: watch::Receiver<View>, stop: CancellationToken, stopped: Stopped) {
    let quotas: Vec<_> = found.iter().filter_map(|member| Some((member.index, quota_of(member)?))).collect();
    let mut sizes: HashMap<MemberIndex, u64> = HashMap::new();
    while !quotas.is_empty() && view.changed().await.is_ok() {
        let view = view.borrow_and_update();
        for &(member, quota_bytes) in &quotas {
            let Some(status) = view.member(member).and_then(|member| member.current()) else { continue };
            let database_bytes = u64::try_from(status.database_bytes).unwrap_or_default();
            let before = sizes.insert(member, database_bytes).unwrap_or(database_bytes);
            // Large values may fill the reserve between two samples.
            let soon = database_bytes + 2 * database_bytes.saturating_sub(before);
            if soon >= limit(quota_bytes) {
                // The sampler must not wait for standard error.
                drop(view);
                let state = format!("The database of {} has {} of its quota of {}", member.name(), size(database_bytes), size(quota_bytes));
                note(Screen::of_stderr().message(&format!("\n{state}. Stopping the load before the cluster rejects writes.")));
                // Nothing else sets it.
                let _ = stopped.set(LoadStopped::NearQuota { member, database_bytes, quota_bytes });
                return stop.cancel();
            }
        }
    }
}

/// Stops the load at the first write that etcd rejects for its quota, by the rule that makes the run invalid afterwards.
pub(super) struct NoSpaceStop {
    timeline: Timeline,
    environment_failures: EnvironmentFailures,
    stop: CancellationToken,
}

impl NoSpaceStop {
    pub(super) fn new(stop: CancellationToken) -> Self {
        Self { timeline: Timeline::default(), environment_failures: EnvironmentFailures::default(), stop }
    }
}

impl Reader for NoSpaceStop {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.timeline.observe(event);
        self.environment_failures.observe(event, &self.timeline);
        if self.environment_failures.has_reached_quota() && !self.stop.is_cancelled() {
            note(Screen::of_stderr().message("\nThe database has reached its quota, and etcd rejects writes. Stopping the load."));
            self.stop.cancel();
        }
        Ok(())
    }
}
