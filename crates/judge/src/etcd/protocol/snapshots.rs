//! The order in which a member gives up its log: it commits the backend, records a snapshot in the WAL, and only then removes segments.
//!
//! After a restart etcd replays the WAL from its last snapshot record. It takes everything before that from its backend, or from the leader's.

use ticketcd_history::protocol::{ProtocolEvent, Step, WalRecord};
use ticketcd_history::seconds;

use super::trace::Trace;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;

pub(super) static SNAPSHOT_BEFORE_COMMIT: AnomalyKind = AnomalyKind::new(
    "snapshot_before_commit",
    "A member recorded a snapshot in its WAL before its backend had synced all the entries that the snapshot covers.",
);
pub(super) static WAL_RELEASED_EARLY: AnomalyKind =
    AnomalyKind::new("wal_released_early", "A member removed a WAL segment containing entries that no snapshot covers.");

/// The highest indexes that one member has ever had on its disk.
#[derive(Default)]
pub(super) struct Snapshots {
    /// In its own backend, or in one from the leader.
    in_backend: u64,
    is_backend_decoded: bool,
    /// Of a snapshot record in its WAL.
    recorded: u64,
    pub(super) checked: u64,
    pub(super) has_unchecked: bool,
}

impl Snapshots {
    pub(super) fn observe(&mut self, event: &ProtocolEvent, trace: &mut Trace) {
        match &event.step {
            Step::BackendCommitted { index } => {
                self.is_backend_decoded = index.is_some();
                self.in_backend = self.in_backend.max(index.unwrap_or(0));
            }
            Step::SnapshotReceived { index } => self.in_backend = self.in_backend.max(*index),
            Step::Recovered(records) => self.recorded = self.recorded.max(last_snapshot(records)),
            Step::Synced(records) => self.synced(event, last_snapshot(records), trace),
            Step::WalReleased { index } => self.released(event, index.saturating_sub(1), trace),
            _ => {}
        }
    }

    fn synced(&mut self, event: &ProtocolEvent, snapshot: u64, trace: &mut Trace) {
        if snapshot <= self.recorded {
            return;
        }
        self.recorded = snapshot;
        self.checked += u64::from(self.is_backend_decoded);
        self.has_unchecked |= !self.is_backend_decoded;
        if self.is_backend_decoded && snapshot > self.in_backend {
            let explanation = vec![
                format!("At {:.3} s {} recorded a snapshot at entry {snapshot} in its WAL.", seconds(event.at), event.member.name()),
                format!("Its backend was synced only up to entry {}.", self.in_backend),
                "A member replays its WAL from the last snapshot, so after a crash it would lack the entries in between.".to_owned(),
            ];
            let anomaly = Anomaly { severity: snapshot - self.in_backend, ..Anomaly::of_member(event.member, explanation) };
            trace.report(&SNAPSHOT_BEFORE_COMMIT, anomaly, |step| step.member == event.member && is_related(&step.step));
        }
    }

    fn released(&self, event: &ProtocolEvent, up_to: u64, trace: &mut Trace) {
        if up_to > self.recorded {
            let explanation = vec![
                format!("At {:.3} s {} removed its WAL up to entry {up_to}.", seconds(event.at), event.member.name()),
                format!("No snapshot covered entry {}.", self.recorded + 1),
                "A member replays its WAL from the last snapshot, so it could not start again.".to_owned(),
            ];
            let anomaly = Anomaly { severity: up_to - self.recorded, ..Anomaly::of_member(event.member, explanation) };
            trace.report(&WAL_RELEASED_EARLY, anomaly, |step| step.member == event.member && is_related(&step.step));
        }
    }
}

/// 0 if there is none, like the empty snapshot that every WAL begins with.
fn last_snapshot(records: &[WalRecord]) -> u64 {
    records.iter().filter_map(|record| if let WalRecord::Snapshot(last) = record { Some(last.index) } else { None }).max().unwrap_or(0)
}

fn is_related(step: &Step) -> bool {
    match step {
        Step::Synced(records) => last_snapshot(records) > 0,
        Step::BackendCommitted { .. } | Step::SnapshotSaved { .. } | Step::SnapshotReceived { .. } | Step::WalCut { .. } => true,
        _ => false,
    }
}
