//! A member keeps every change of membership that was acknowledged: a voter never becomes a learner again, and a removed member never returns.
//!
//! A member that has crashed may rightly be behind, so it is accused only once it has applied an entry that must follow the change.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_history::audit::{Admissions, Peer};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample, MemberStatus};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;

pub(super) static LOST_MEMBERSHIP_CHANGE: AnomalyKind =
    AnomalyKind::new("lost_membership_change", "A member lost a change of membership that had been acknowledged.")
        .with_details("A voter that has become a learner again serves no clients, and the cluster tolerates fewer failures than it should.")
        .undetectable_if_shared("the membership may be changed by others");

#[derive(Default)]
pub(super) struct Membership {
    members: BTreeMap<MemberIndex, Member>,
    /// By their ids.
    voters: BTreeMap<u64, Voter>,
    /// The member that each id belonged to, and when its replacement was complete.
    removed: BTreeMap<u64, (MemberIndex, Nanos)>,
    /// The first loss of each member, and when it showed.
    pub(super) lost: BTreeMap<MemberIndex, (Nanos, Anomaly)>,
}

#[derive(Default)]
struct Member {
    /// All ids that it has reported since it was last replaced.
    ids: BTreeSet<u64>,
    /// The applied index at which its current process first reported a revision from after it got its vote, and yet was a learner.
    learner_at_index: Option<u64>,
}

struct Voter {
    member: MemberIndex,
    since: Nanos,
    /// The revision of a write that was sent after that, and so follows the promotion in the log.
    later_write: Option<Revision>,
}

impl Membership {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            // The rebuilt cluster has other members, possibly with the ids of earlier ones.
            _ if event.restore().is_some() => *self = Self { lost: std::mem::take(&mut self.lost), ..Self::default() },
            Event::Fault(FaultEvent { at, stage: FaultStage::Effect(FaultEffect::MemberReplaced { member, id }), .. }) => {
                self.replaced(*member, *id, *at);
            }
            Event::Member(event) => self.members.entry(event.member).or_default().learner_at_index = None,
            Event::Sample(MemberSample { member, at, status: Some(status), .. }) => self.sample(*member, *at, status),
            Event::Admissions(read) => self.compare_lists(read),
            _ => {}
        }
    }

    /// A write that was sent at this time was acknowledged with this revision.
    pub(super) fn written(&mut self, sent: Nanos, revision: Revision) {
        for voter in self.voters.values_mut().filter(|voter| voter.since < sent) {
            voter.later_write.get_or_insert(revision);
        }
    }

    fn replaced(&mut self, member: MemberIndex, id: u64, at: Nanos) {
        let earlier = std::mem::take(&mut self.members.entry(member).or_default().ids);
        self.removed.extend(earlier.into_iter().filter(|earlier| *earlier != id).map(|earlier| (earlier, (member, at))));
        self.voters.insert(id, Voter { member, since: at, later_write: None });
    }

    /// etcd reads the revision for a status first, then the applied index, and then the role. A snapshot brings its revision a moment before
    /// its membership, so one status is no proof. But when the applied index has moved on as well, the snapshot is installed.
    fn sample(&mut self, index: MemberIndex, at: Nanos, status: &MemberStatus) {
        let member = self.members.entry(index).or_default();
        member.ids.insert(status.member_id);
        let Some(Voter { since, later_write: Some(later_write), .. }) = self.voters.get(&status.member_id) else { return };
        if !status.is_learner || status.revision < *later_write {
            return;
        }
        if *member.learner_at_index.get_or_insert(status.applied_index) < status.applied_index {
            let explanation = vec![
                had_vote(index, *since),
                format!("At {:.3} s it reported that it was a learner, although it had applied later writes.", seconds(at)),
            ];
            self.report(index, at, explanation);
        }
    }

    /// These lists were read through Raft, so no member was behind.
    fn compare_lists(&mut self, Admissions { at, members, .. }: &Admissions) {
        for (member, admission) in members {
            if let Some(explanation) = admission.peers.iter().find_map(|peer| self.contradiction(*member, *at, peer)) {
                self.report(*member, *at, explanation);
            }
        }
    }

    fn contradiction(&self, listing: MemberIndex, at: Nanos, Peer { id, is_learner, .. }: &Peer) -> Option<Vec<String>> {
        let listed = format!("At {:.3} s {} listed", seconds(at), listing.name());
        if let Some((member, since)) = self.removed.get(id).filter(|(_, since)| *since < at) {
            let removal = format!("By {:.3} s {} had been removed under its id {id:x}, and replaced.", seconds(*since), member.name());
            return Some(vec![removal, format!("{listed} that id as a member.")]);
        }
        let Voter { member, since, .. } = self.voters.get(id).filter(|voter| *is_learner && voter.since < at)?;
        Some(vec![had_vote(*member, *since), format!("{listed} it as a learner.")])
    }

    fn report(&mut self, member: MemberIndex, at: Nanos, explanation: Vec<String>) {
        self.lost.entry(member).or_insert_with(|| (at, Anomaly::of_member(member, explanation)));
    }
}

fn had_vote(member: MemberIndex, since: Nanos) -> String {
    format!("By {:.3} s the cluster had acknowledged that the new {} has a vote.", seconds(since), member.name())
}

#[cfg(test)]
mod tests {
    use ticketcd_history::audit::{Admission, AuditStage, Occasion};
    use ticketcd_history::event::{MemberChange, MemberEvent};

    use super::*;

    const M3: MemberIndex = MemberIndex(2);
    const OLD_ID: u64 = 3;
    const NEW_ID: u64 = 4;

    fn sample(member_id: u64, is_learner: bool, revision: Revision, applied_index: u64) -> Event {
        let status = MemberStatus { member_id, is_learner, revision, applied_index, ..MemberStatus::default() };
        Event::Sample(MemberSample { member: M3, at: 30, status: Some(status), took: 1 })
    }

    /// Whether these events show a loss, after m3 was replaced and revision 50 was written.
    fn is_lost_after(events: &[Event]) -> bool {
        let mut membership = Membership::default();
        membership.observe(&sample(OLD_ID, false, 1, 1));
        membership.observe(&sample(NEW_ID, true, 2, 2));
        let replaced = FaultEffect::MemberReplaced { member: M3, id: NEW_ID };
        membership.observe(&Event::Fault(FaultEvent { fault: 0, at: 10, stage: FaultStage::Effect(replaced) }));
        // This one may precede the promotion in the log.
        membership.written(9, 40);
        membership.written(11, 50);
        events.iter().for_each(|event| membership.observe(event));
        !membership.lost.is_empty()
    }

    #[test]
    fn a_voter_is_a_learner_again_only_if_it_has_applied_what_followed_its_promotion() {
        let learner = |revision, applied_index| sample(NEW_ID, true, revision, applied_index);
        assert!(is_lost_after(&[learner(50, 60), learner(51, 61)]));
        assert!(!is_lost_after(&[learner(45, 55), learner(49, 59), sample(NEW_ID, false, 51, 61)]), "it was catching up");
        assert!(!is_lost_after(&[learner(70, 55), learner(70, 55), sample(NEW_ID, false, 71, 81)]), "it was installing a snapshot");
        let restart = Event::Member(MemberEvent { member: M3, at: 30, change: MemberChange::Started { incarnation: 3, pid: 1 } });
        assert!(!is_lost_after(&[learner(70, 55), restart, learner(70, 56)]), "it was installing the snapshot again");
    }

    #[test]
    fn a_member_list_has_neither_a_removed_member_nor_a_voter_as_a_learner() {
        let lists = |id, is_learner| {
            let admission = Admission { peers: vec![Peer { id, is_learner, urls: Vec::new() }], ..Admission::default() };
            let members = vec![(MemberIndex(0), admission)];
            is_lost_after(&[Event::Admissions(Admissions { at: 30, occasion: Occasion::Audit(AuditStage::Healed), members })])
        };
        assert_eq!([lists(NEW_ID, false), lists(NEW_ID, true), lists(OLD_ID, false)], [false, true, true]);
    }
}
