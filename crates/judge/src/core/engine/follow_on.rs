//! What a known bug leaves behind. After a member has exited, or members differ, other checks report that too.
//!
//! Their findings look like those of any other bug, so they are attributed to the known one only if all of this holds:
//!
//! * The bug has occurred. Either a member logged its fatal error, or the run has both its *trigger* (the events that set it off, on a
//!   release that has it) and, afterwards, its effect. A trigger alone is usually harmless.
//! * They come after the trigger.
//! * The bug can cause them.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::anomaly_kind::Symptom;
use crate::core::cause::Cause;
use crate::core::check::CheckInfo;
use crate::core::verdict::{Anomaly, AnomalyGroup, Finding};
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::known_bugs::{DIVERGES_ON_OLD_READS, FollowOnFailures, KnownBug, QuotesLogs as _, SNAPSHOT_INSTALL};
use ticketcd_history::names::CheckName;
use ticketcd_history::protocol::{ProtocolEvent, Step};
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

/// ext4 commits its journal at least this often, and with it every rename.
const JOURNAL_INTERVAL: Nanos = 5_000_000_000;

/// Finds the triggers that are events of a run.
#[derive(Default)]
pub(crate) struct Triggers {
    /// The last snapshot that each member received.
    snapshots: BTreeMap<MemberIndex, Snapshot>,
    /// The first trigger of each bug.
    found: BTreeMap<&'static str, Nanos>,
    /// The members that lost a rename soon after they had installed a snapshot.
    reverted: BTreeSet<String>,
}

struct Snapshot {
    index: u64,
    /// When the member's backend reached it.
    installed: Option<Nanos>,
}

impl Triggers {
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
                    self.reverted.insert(member.name());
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

    fn begin(&mut self, bug: &'static str, at: Nanos) {
        let first = self.found.entry(bug).or_insert(at);
        *first = at.min(*first);
    }

    /// Names the bug in each group of anomalies that follows from it. Of two bugs, the earlier one is named.
    pub(crate) fn attribute(&self, findings: &mut [Finding], info: &RunInfo, checks: &[&CheckInfo]) {
        let triggered = self.triggered(info).filter(|trigger| self.has_effect(trigger, findings, checks));
        let mut occurred: Vec<Trigger> = triggered.chain(logged_exits(findings)).collect();
        occurred.sort_by(|one, other| one.at_seconds.total_cmp(&other.at_seconds));
        for trigger in occurred {
            let exits = groups(findings).filter(|(check, group)| *check == CheckName::Logs && trigger.is_logged_in(group));
            let exits = exits.map(|(_, group)| group.count).sum();
            let can_diverge = trigger.bug.follow_on == Some(FollowOnFailures::MembersDiffer);
            let diverged_before = groups(findings).any(|(check, group)| check == CheckName::Divergence && !trigger.precedes(group));
            for Finding { name, anomalies, .. } in findings.iter_mut() {
                for group in
                    anomalies.iter_mut().filter(|group| trigger.can_cause(&name.as_str().into(), group, symptom(checks, group), exits))
                {
                    // A request that was in flight at the trigger is dated before it, but its revision is after the divergence.
                    let follows = can_diverge && !diverged_before && matches!(group.cause, Some(Cause::Divergence { .. }));
                    if trigger.precedes(group) || follows {
                        group.known_bug.get_or_insert_with(|| trigger.bug.name.to_owned());
                    }
                }
            }
        }
    }

    /// The triggers among the events. They are harmless on a release without the bug, and on a single member.
    fn triggered(&self, info: &RunInfo) -> impl Iterator<Item = Trigger> {
        let release = info.etcd.release().filter(|_| info.members.len() > 1);
        let triggers = self.found.iter().filter_map(|(name, at)| Some(Trigger { bug: KnownBug::named(name)?, at_seconds: seconds(*at) }));
        triggers.filter(move |trigger| release.is_some_and(|release| trigger.bug.is_in(release)))
    }

    /// Whether an anomaly after the trigger shows what the bug does.
    fn has_effect(&self, trigger: &Trigger, findings: &[Finding], checks: &[&CheckInfo]) -> bool {
        let is_on_reverted = |anomaly: &Anomaly| anomaly.members.iter().any(|member| self.reverted.contains(member));
        groups(findings).filter(|(_, group)| trigger.precedes(group)).any(|(_, group)| {
            let shown = symptom(checks, group);
            if trigger.bug.name == SNAPSHOT_INSTALL {
                let has_old_data = shown == Some(Symptom::MembersDiffer) || trigger.is_logged_in(group);
                has_old_data && [&group.first, &group.worst, &group.last].into_iter().any(is_on_reverted)
            } else {
                matches!(shown, Some(Symptom::MembersDiffer | Symptom::RejectedButApplied))
            }
        })
    }
}

fn symptom(checks: &[&CheckInfo], group: &AnomalyGroup) -> Option<Symptom> {
    checks.iter().flat_map(|check| check.kinds).filter(|kind| kind.name == group.kind).find_map(|kind| kind.shows)
}

/// A bug that has follow-on failures, and when it was triggered.
struct Trigger {
    bug: &'static KnownBug,
    at_seconds: f64,
}

impl Trigger {
    fn precedes(&self, group: &AnomalyGroup) -> bool {
        group.first.at_seconds.is_some_and(|at| at >= self.at_seconds)
    }

    /// Whether these lines of the members' logs are the bug's own fatal error.
    fn is_logged_in(&self, group: &AnomalyGroup) -> bool {
        self.bug.kind == Some(group.kind.as_str())
            || self.bug.panic.is_some_and(|panic| group.first.quotes(panic) && group.last.quotes(panic))
    }

    /// Whether the bug can cause these anomalies, in a run in which members logged its fatal error `exits` times.
    fn can_cause(&self, check: &CheckName, group: &AnomalyGroup, shown: Option<Symptom>, exits: u64) -> bool {
        let is_listed = self.bug.checks.contains(check);
        match (check, shown) {
            // An exit beyond those has another cause.
            (CheckName::Recovery, Some(Symptom::MemberExited)) => group.count <= exits,
            (CheckName::Recovery, Some(Symptom::NoRecovery)) => is_listed || exits > 0,
            (CheckName::Recovery, _) => false,
            // Members that compare their hashes notice that they differ.
            (CheckName::Logs, Some(Symptom::CorruptionReported)) => {
                is_listed && self.bug.follow_on == Some(FollowOnFailures::MembersDiffer)
            }
            (CheckName::Logs, _) => self.is_logged_in(group),
            _ => is_listed,
        }
    }
}

/// Each group of anomalies with the name of its check.
fn groups(findings: &[Finding]) -> impl Iterator<Item = (CheckName, &AnomalyGroup)> {
    findings.iter().flat_map(|finding| finding.anomalies.iter().map(|group| (finding.check(), group)))
}

/// The triggers that are a bug's own fatal error in a member's log.
fn logged_exits(findings: &[Finding]) -> impl Iterator<Item = Trigger> {
    let recognised = groups(findings).filter(|(_, group)| group.known_bug.is_some());
    let triggers = recognised.filter_map(|(check, group)| {
        Some(Trigger { bug: KnownBug::of(check.as_str(), &group.kind)?, at_seconds: group.first.at_seconds? })
    });
    triggers.filter(|trigger| trigger.bug.follow_on.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::check_infos;
    use crate::core::anomalies::Anomalies;
    use crate::testing::{Etcd, Shape, run_info};
    use ticketcd_history::request::{Put, Range, Txn};

    const SECOND: Nanos = 1_000_000_000;
    const M3: MemberIndex = MemberIndex(2);

    fn finding(check: &str, kind: &str, second: u64) -> Finding {
        let check = check_infos().into_iter().find(|info| info.name == check).unwrap();
        let mut anomalies = Anomalies::default();
        anomalies.add(
            check.kinds.iter().find(|declared| declared.name == kind).unwrap(),
            second * SECOND,
            Anomaly::of_member(M3, Vec::new()),
        );
        anomalies.into_finding(check, BTreeMap::new(), None)
    }

    /// The bug that each finding is attributed to; empty for none.
    fn attributed<const N: usize>(triggers: &Triggers, version: &str, mut findings: [Finding; N]) -> [String; N] {
        let mut info = run_info(&Shape { members: 3, ..Shape::default() });
        info.etcd.version = version.to_owned();
        triggers.attribute(&mut findings, &info, &check_infos());
        findings.map(|finding| finding.anomalies[0].known_bug.clone().unwrap_or_default())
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
        assert_eq!(attributed(&Triggers::default(), "3.7.5", findings(3)), ["etcd#22376", "etcd#22376", ""]);
        assert_eq!(attributed(&Triggers::default(), "3.7.5", findings(1)), ["etcd#22376", "", ""]);
    }

    #[test]
    fn a_rejected_write_explains_a_divergence_only_on_a_release_that_has_the_bug() {
        let after_rejection_of = |operation: TxnOp, version| {
            let old_read = TxnOp::Range(Range { revision: 1, ..Range::default() });
            let mut etcd = Etcd::default();
            etcd.rejected(1, Request::Txn(Txn { success: vec![old_read, operation], ..Txn::default() }), ApiError::Compacted);
            let mut triggers = Triggers::default();
            for event in etcd.finish().events {
                if let Event::Invoke(invoke) = event {
                    triggers.rejected(&invoke, ApiError::Compacted);
                }
            }
            attributed(&triggers, version, [finding("divergence", "members_disagree", 60), finding("raft", "two_leaders", 60)])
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
            let mut triggers = Triggers::default();
            triggers.observe(&step(Step::SnapshotReceived { index: 240 }));
            triggers.observe(&step(Step::BackendCommitted { index: Some(committed) }));
            triggers.observe(&Event::Fault(FaultEvent { fault: 0, at: second * SECOND, stage }));
            let [stale_read, _] =
                attributed(&triggers, "3.7.5", [finding("real_time", "stale_read", 60), finding("replicas", "different_revision", 70)]);
            [stale_read]
        };
        assert_eq!(after_power_loss(240, M3, 2), ["etcd/snapshot-install"]);
        assert_eq!(after_power_loss(239, M3, 2), [""]);
        assert_eq!(after_power_loss(240, MemberIndex(0), 2), [""]);
        assert_eq!(after_power_loss(240, M3, 7), [""]);
    }

    /// A bug that had its trigger on m3, in second 1.
    fn triggered(bug: &'static str) -> Triggers {
        Triggers { found: [(bug, SECOND)].into(), reverted: [M3.name()].into(), ..Triggers::default() }
    }

    #[test]
    fn a_trigger_without_its_effect_explains_nothing() {
        for bug in [DIVERGES_ON_OLD_READS, SNAPSHOT_INSTALL] {
            let findings = [finding("ledger", "lost_order", 5), finding("real_time", "stale_read", 5)];
            assert_eq!(attributed(&triggered(bug), "3.6.18", findings), ["", ""], "{bug}");
            let differed_before = [finding("divergence", "members_disagree", 0), finding("ledger", "lost_order", 5)];
            assert_eq!(attributed(&triggered(bug), "3.6.18", differed_before), ["", ""], "{bug}");
        }
        let on_another_member = Triggers { reverted: ["m1".to_owned()].into(), ..triggered(SNAPSHOT_INSTALL) };
        assert_eq!(attributed(&on_another_member, "3.6.18", [finding("replicas", "different_hash", 5)]), [""]);
    }

    #[test]
    fn a_bug_that_occurred_explains_only_what_it_can_cause() {
        for bug in [DIVERGES_ON_OLD_READS, SNAPSHOT_INSTALL] {
            let findings = [
                finding("replicas", "different_content", 9),
                finding("ledger", "lost_order", 5),
                finding("reads", "wrong_value", 0),
                finding("oversell", "oversold", 5),
                finding("authorization", "unauthorized", 5),
                finding("exclusion", "two_holders", 5),
                finding("logs", "panic", 5),
                finding("recovery", "crashed", 5),
            ];
            assert_eq!(attributed(&triggered(bug), "3.6.18", findings), [bug, bug, "", "", "", "", "", ""]);
        }
    }

    #[test]
    fn a_known_exit_explains_one_crash_and_nothing_else_of_recovery() {
        let logged = || finding("logs", "snapshot_index_behind", 2);
        let mut twice = finding("recovery", "crashed", 3);
        twice.anomalies[0].count = 2;
        assert_eq!(attributed(&Triggers::default(), "3.7.5", [logged(), twice]), ["etcd#20426", ""]);
        assert_eq!(attributed(&Triggers::default(), "3.7.5", [logged(), finding("recovery", "promoted_unstarted", 3)]), ["etcd#20426", ""]);
    }

    #[test]
    fn only_these_kinds_show_that_a_bug_occurred() {
        let showing = |symptom| -> BTreeSet<&str> {
            check_infos().into_iter().flat_map(|info| info.kinds).filter(|kind| kind.shows == Some(symptom)).map(|kind| kind.name).collect()
        };
        let members_differ = ["members_disagree", "revision_rewritten", "different_hash", "different_content", "different_revision"];
        assert_eq!(showing(Symptom::MembersDiffer), BTreeSet::from(members_differ));
        assert_eq!(showing(Symptom::RejectedButApplied), BTreeSet::from(["refused_but_written", "refused_but_applied"]));
    }
}
