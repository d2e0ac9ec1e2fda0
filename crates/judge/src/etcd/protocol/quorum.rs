//! How many members make a quorum.

use itertools::Itertools as _;
use ticketcd_history::protocol::{Entry, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Nanos, seconds};

/// The term of the entries that a new cluster begins with. They list its members, and are committed without a leader.
pub(super) const BOOTSTRAP_TERM: u64 = 1;

/// The quorum of the members that the run began with. It is unknown from the first change of membership on: each member counts by the
/// configuration that it has applied, which the history does not show.
pub(super) struct Quorum {
    members: usize,
    changed_at: Option<Nanos>,
}

impl Quorum {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self { members: info.members.len(), changed_at: None }
    }

    pub(super) fn observe(&mut self, event: &ProtocolEvent) {
        let is_change = |entry: &Entry| entry.is_conf_change && entry.position.term > BOOTSTRAP_TERM;
        let has_change = match &event.step {
            Step::Sent(message) => matches!(&message.body, MessageBody::Append { entries, .. } if entries.iter().any(is_change)),
            Step::Synced(records) | Step::Recovered(records) => {
                records.iter().any(|record| matches!(record, WalRecord::Entry(entry) if is_change(entry)))
            }
            Step::WalObserved | Step::UndecodedTraffic | Step::UndecodedWal => false,
        };
        if has_change {
            self.changed_at.get_or_insert(event.at);
        }
    }

    /// `None` also in a run that ended before its members were known.
    pub(super) fn size(&self) -> Option<usize> {
        (self.members > 0 && self.changed_at.is_none()).then_some(self.members / 2 + 1)
    }

    /// How many followers make a quorum with their leader. `None` where a leader needs none, or their number is unknown.
    pub(super) fn followers(&self) -> Option<usize> {
        self.size().map(|size| size - 1).filter(|followers| *followers > 0)
    }

    /// What was not checked, in a sentence.
    pub(super) fn remark(&self) -> Option<String> {
        self.changed_at.map(|at| format!("Votes and quorums were not checked after the change of membership at {:.1} s.", seconds(at)))
    }
}

/// The highest value that at least `count` of these have reached.
pub(super) fn reached_by(count: usize, values: impl Iterator<Item = u64>) -> Option<u64> {
    values.sorted_unstable().rev().nth(count.checked_sub(1)?)
}
