//! Who counts towards a quorum, and how many it takes.
//!
//! Each member counts by the configuration that it has applied, which the history does not show. So this is the weakest quorum of any
//! configuration that may have been in force. Replacing one of three or five members leaves its size as it is.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::protocol::{Command, Message, ProtocolEvent};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, seconds};

/// The term of the entries that a new cluster begins with. They list its members, and are committed without a leader.
pub(super) const BOOTSTRAP_TERM: u64 = 1;

/// A member as Raft knows it. One that replaces another has its name, and none of its votes or entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    member: MemberIndex,
    id: u64,
}

impl Peer {
    pub(super) fn sender(event: &ProtocolEvent, message: &Message) -> Self {
        Self { member: event.member, id: message.sender_id }
    }
}

#[derive(Default)]
pub(super) struct Quorum {
    /// The first members, and those whose promotion was acknowledged.
    voters_ever: usize,
    voters_min: usize,
    /// Whether members are still joining a cluster that began with one. They have all joined when the first phase begins.
    is_growing: bool,
    /// The ids for which an entry has proposed each change.
    added_as_voter: BTreeSet<u64>,
    added_as_learner: BTreeSet<u64>,
    removed: BTreeSet<u64>,
    /// The first change that could not be decoded.
    unknown_since: Option<Nanos>,
}

impl Quorum {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self { voters_ever: info.members.len(), voters_min: info.members.len(), is_growing: info.testbed.grew, ..Self::default() }
    }

    /// Returns whether responses that made no quorum before may make one now.
    pub(super) fn observe(&mut self, event: &Event) -> bool {
        let mut is_weaker = false;
        match event {
            Event::Protocol(ProtocolEvent { at, step, .. }) => {
                for entry in step.entries().filter(|entry| entry.is_conf_change && entry.position.term > BOOTSTRAP_TERM) {
                    match entry.command {
                        Some(Command::AddVoter(id)) => is_weaker |= self.added_as_voter.insert(id),
                        Some(Command::RemoveMember(id)) => is_weaker |= self.removed.insert(id),
                        Some(Command::AddLearner(id)) => _ = self.added_as_learner.insert(id),
                        Some(Command::UpdateMember(_)) => {}
                        Some(Command::Write(_)) | None => _ = self.unknown_since.get_or_insert(*at),
                    }
                }
            }
            Event::Fault(FaultEvent { stage: FaultStage::Effect(FaultEffect::MemberReplaced { .. }), .. }) => self.voters_ever += 1,
            Event::Phase(_) => self.is_growing = false,
            _ => {}
        }
        if is_weaker {
            let removed_voters = self.removed.iter().filter(|id| self.may_vote(**id)).count();
            self.voters_min = self.voters_min.min(self.voters_ever.saturating_sub(removed_voters));
        }
        is_weaker
    }

    /// `None` if it is unknown, as in a run that ended before its members were known.
    pub(super) fn size(&self) -> Option<usize> {
        let voters = if self.is_growing { 1 } else { self.voters_min };
        (self.voters_ever > 0 && self.unknown_since.is_none()).then_some(voters / 2 + 1)
    }

    /// How many followers make a quorum with their leader. `None` where a leader needs none, or their number is unknown.
    pub(super) fn followers(&self) -> Option<usize> {
        self.size().map(|size| size - 1).filter(|followers| *followers > 0)
    }

    pub(super) fn may_be_voter(&self, peer: Peer) -> bool {
        self.may_vote(peer.id)
    }

    /// A learner counts as a voter from the moment its promotion is proposed.
    fn may_vote(&self, id: u64) -> bool {
        self.added_as_voter.contains(&id) || !self.added_as_learner.contains(&id)
    }

    /// The highest value that enough followers have reached for a quorum with their leader.
    pub(super) fn reached(&self, progress: &BTreeMap<Peer, u64>) -> Option<u64> {
        let of_voters = progress.iter().filter(|(peer, _)| self.may_be_voter(**peer)).map(|(_, value)| *value);
        of_voters.sorted_unstable().rev().nth(self.followers()? - 1)
    }

    /// What was not checked, in a sentence.
    pub(super) fn remark(&self) -> Option<String> {
        self.unknown_since.map(|at| format!("Votes and quorums were not checked after the change of membership at {:.1} s.", seconds(at)))
    }
}

/// Notes that a peer has got at least this far.
pub(super) fn raise(progress: &mut BTreeMap<Peer, u64>, peer: Peer, value: u64) {
    let highest = progress.entry(peer).or_default();
    *highest = value.max(*highest);
}
