//! What a known defect leaves behind. After a member has exited, or members differ, other checks report that too.
//!
//! Their findings look like those of any other bug. They are attributed to the defect only if they come after its *onset*: an anomaly of
//! its own kind, or events of the run that cause it on a release that has it.

use std::collections::BTreeMap;

use super::{DIVERGES_ON_OLD_READS, KnownDefect, SNAPSHOT_INSTALL};
use crate::core::check::{Basis, CheckInfo};
use crate::core::verdict::Finding;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::protocol::{ProtocolEvent, Step};
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

/// ext4 commits its journal at least this often, and with it every rename.
const JOURNAL_INTERVAL: Nanos = 5_000_000_000;

/// The state in which a defect leaves a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aftermath {
    MemberDown,
    MembersDiffer,
}

impl Aftermath {
    fn explains(self, check: &CheckInfo) -> bool {
        match self {
            Self::MemberDown => check.name == "recovery",
            // Raft and the WAL do not depend on what the members have applied.
            Self::MembersDiffer => check.basis != Basis::Protocol,
        }
    }
}

/// Finds the onsets that are events of a run.
#[derive(Default)]
pub(crate) struct Onsets {
    /// The last snapshot that each member received.
    snapshots: BTreeMap<MemberIndex, Snapshot>,
    /// The first onset of each defect.
    found: BTreeMap<&'static str, Nanos>,
}

struct Snapshot {
    index: u64,
    /// When the member's backend reached it.
    installed: Option<Nanos>,
}

impl Onsets {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Protocol(ProtocolEvent { member, step: Step::SnapshotReceived { index }, .. }) => {
                self.snapshots.insert(*member, Snapshot { index: *index, installed: None });
            }
            Event::Protocol(ProtocolEvent { member, at, step: Step::BackendCommitted { index: Some(index) } }) => {
                if let Some(snapshot) = self.snapshots.get_mut(member).filter(|snapshot| snapshot.index <= *index) {
                    snapshot.installed.get_or_insert(*at);
                }
            }
            Event::Fault(FaultEvent { at, stage: FaultStage::Effect(FaultEffect::NameChangesLost { member, .. }), .. }) => {
                let installed = self.snapshots.remove(member).and_then(|snapshot| snapshot.installed);
                if installed.is_some_and(|installed| at.saturating_sub(installed) <= JOURNAL_INTERVAL) {
                    self.begin(SNAPSHOT_INSTALL, *at);
                }
            }
            _ => {}
        }
    }

    /// Only the member that responds runs the reads of a transaction. If one of them fails there, the others still apply its writes.
    pub(crate) fn rejected(&mut self, invoke: &Invoke, error: ApiError) {
        let Request::Txn(txn) = &invoke.request else { return };
        let is_unreadable = matches!(error, ApiError::Compacted | ApiError::FutureRevision);
        if is_unreadable && txn.operations().any(|operation| matches!(operation, TxnOp::Put(_) | TxnOp::Delete(_))) {
            self.begin(DIVERGES_ON_OLD_READS, invoke.sent);
        }
    }

    fn begin(&mut self, defect: &'static str, at: Nanos) {
        let first = self.found.entry(defect).or_insert(at);
        *first = at.min(*first);
    }

    /// Names the defect in each group of anomalies that belongs to its aftermath. Of two defects, the earlier one is named.
    pub(crate) fn attribute(&self, findings: &mut [Finding], checks: &[&CheckInfo], info: &RunInfo) {
        let mut onsets = self.of_events(info);
        onsets.extend(of_anomalies(findings));
        onsets.sort_by(|(_, one), (_, other)| one.total_cmp(other));
        for finding in findings {
            let Some(check) = checks.iter().find(|check| check.name == finding.name) else { continue };
            let explaining = onsets.iter().find(|(defect, _)| defect.aftermath.is_some_and(|aftermath| aftermath.explains(check)));
            let Some((defect, since)) = explaining else { continue };
            for group in finding.anomalies.iter_mut().filter(|group| group.first.at_seconds.is_some_and(|at| at >= *since)) {
                group.known_defect.get_or_insert_with(|| defect.name.to_owned());
            }
        }
    }

    /// These events are harmless on a release without the defect, and on a single member.
    fn of_events(&self, info: &RunInfo) -> Vec<Onset> {
        let Some(release) = info.etcd.release().filter(|_| info.members.len() > 1) else { return Vec::new() };
        let onsets = self.found.iter().filter_map(|(name, at)| Some((KnownDefect::named(name)?, seconds(*at))));
        onsets.filter(|(defect, _)| defect.is_in(release)).collect()
    }
}

/// A defect, and the second of the run at which it occurred.
type Onset = (&'static KnownDefect, f64);

fn of_anomalies(findings: &[Finding]) -> impl Iterator<Item = Onset> {
    let groups = findings.iter().flat_map(|finding| finding.anomalies.iter().map(move |group| (finding, group)));
    groups.filter_map(|(finding, group)| Some((KnownDefect::of(&finding.name, &group.kind)?, group.first.at_seconds?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::check_infos;
    use crate::core::anomalies::Anomalies;
    use crate::core::verdict::Anomaly;
    use crate::testing::{Etcd, Shape, run_info};
    use ticketcd_history::request::{Put, Range, Txn};

    const SECOND: Nanos = 1_000_000_000;
    const M3: MemberIndex = MemberIndex(2);

    fn finding(check: &str, kind: &str, second: u64) -> Finding {
        let check = check_infos().into_iter().find(|info| info.name == check).unwrap();
        let mut anomalies = Anomalies::new();
        anomalies.add(check.kinds.iter().find(|declared| declared.name == kind).unwrap(), second * SECOND, Anomaly::default());
        anomalies.into_finding(check, BTreeMap::new(), None)
    }

    /// The defect that each finding is attributed to; empty for none.
    fn attributed<const N: usize>(onsets: &Onsets, version: &str, mut findings: [Finding; N]) -> [String; N] {
        let mut info = run_info(&Shape { members: 3, ..Shape::default() });
        info.etcd.version = version.to_owned();
        onsets.attribute(&mut findings, &check_infos(), &info);
        findings.map(|finding| finding.anomalies[0].known_defect.clone().unwrap_or_default())
    }

    #[test]
    fn a_known_exit_explains_a_later_crash_and_no_stale_read() {
        let findings = |crashed_at| {
            [
                finding("logs", "recreated_key_compacted", 2),
                finding("recovery", "crashed", crashed_at),
                finding("real_time", "stale_read", 3),
            ]
        };
        assert_eq!(attributed(&Onsets::default(), "3.7.5", findings(3)), ["etcd#22376", "etcd#22376", ""]);
        assert_eq!(attributed(&Onsets::default(), "3.7.5", findings(1)), ["etcd#22376", "", ""]);
    }

    #[test]
    fn a_rejected_write_explains_a_divergence_only_on_a_release_that_has_the_bug() {
        let after_rejection_of = |operation: TxnOp, version| {
            let old_read = TxnOp::Range(Range { revision: 1, ..Range::default() });
            let mut etcd = Etcd::default();
            etcd.rejected(1, Request::Txn(Txn { success: vec![old_read, operation], ..Txn::default() }), ApiError::Compacted);
            let mut onsets = Onsets::default();
            for event in etcd.finish().events {
                if let Event::Invoke(invoke) = event {
                    onsets.rejected(&invoke, ApiError::Compacted);
                }
            }
            attributed(&onsets, version, [finding("divergence", "members_disagree", 60), finding("raft", "two_leaders", 60)])
        };
        assert_eq!(after_rejection_of(TxnOp::Put(Put::default()), "3.6.18"), ["etcd#18667", ""]);
        assert_eq!(after_rejection_of(TxnOp::Put(Put::default()), "3.7.5"), ["", ""]);
        assert_eq!(after_rejection_of(TxnOp::Range(Range::default()), "3.6.18"), ["", ""]);
    }

    #[test]
    fn a_lost_rename_explains_a_stale_read_only_soon_after_that_member_installed_a_snapshot() {
        let after_power_loss = |committed, member, second: u64| {
            let step = |step| Event::Protocol(ProtocolEvent { member: M3, at: SECOND, step });
            let stage = FaultStage::Effect(FaultEffect::NameChangesLost { member, changes: 1 });
            let mut onsets = Onsets::default();
            onsets.observe(&step(Step::SnapshotReceived { index: 240 }));
            onsets.observe(&step(Step::BackendCommitted { index: Some(committed) }));
            onsets.observe(&Event::Fault(FaultEvent { fault: 0, at: second * SECOND, stage }));
            attributed(&onsets, "3.7.5", [finding("real_time", "stale_read", 60)])
        };
        assert_eq!(after_power_loss(240, M3, 2), ["etcd/snapshot-install"]);
        assert_eq!(after_power_loss(239, M3, 2), [""]);
        assert_eq!(after_power_loss(240, MemberIndex(0), 2), [""]);
        assert_eq!(after_power_loss(240, M3, 7), [""]);
    }
}
