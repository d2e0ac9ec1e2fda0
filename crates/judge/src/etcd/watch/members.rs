//! What the members are known to have reached and compacted, and when.

use rustc_hash::FxHashMap;

use crate::core::reached::Reached;
use crate::etcd::compaction::requested::Requested;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::request::{Compact, Request};
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// How long a member's past revisions are remembered, so that events recorded slightly out of order are still compared by
/// time: nanoseconds.
const REMEMBERED: Nanos = 1_000_000_000;

/// What is known of all members.
#[derive(Default)]
pub(super) struct Members {
    members: FxHashMap<MemberIndex, Member>,
    pub(super) requested: Requested,
    /// The highest compacted revision that a member has reported.
    reported: Revision,
    /// Acknowledged compactions.
    compactions: Reached,
}

#[derive(Default)]
pub(super) struct Member {
    /// When its process was last started or ended: what was known before does not bind the next process, which may have to catch up.
    since: Nanos,
    /// What it is known to have reached, from watch deliveries and from the headers of responses.
    pub(super) reached: Reached,
    /// The revisions that it has certainly compacted.
    pub(super) compacted: Reached,
    /// What it has delivered to its collector.
    pub(super) collected: Reached,
    /// When a client last received events from it.
    pub(super) last_events: Nanos,
}

impl Members {
    pub(super) fn get_or_insert(&mut self, member: MemberIndex) -> &mut Member {
        self.members.entry(member).or_default()
    }

    /// A client received the compacted revision of a member.
    pub(super) fn has_compacted(&mut self, revision: Revision) {
        self.reported = self.reported.max(revision);
    }

    /// The highest revision that some member may have compacted.
    pub(super) fn compacted_max(&self) -> Revision {
        self.requested.highest().max(self.reported)
    }

    /// A call completed. A member that acknowledges a compaction has applied it; so has a member that responds, after
    /// consensus, to a request that was sent after the acknowledgement.
    pub(super) fn responded(&mut self, invoke: &Invoke, returned: &Return) {
        let CallOutcome::Ok(response) = &returned.outcome else { return self.requested.ended(invoke, returned) };
        let compacted = match invoke.request {
            Request::Compact(Compact { revision, .. }) => {
                self.compactions.record(returned.done, revision, ());
                revision
            }
            // Asked last: it looks at every operation of a transaction.
            _ if self.compactions.newest() > 0 && invoke.request.is_linearizable() => self.compactions.revision_before(invoke.sent),
            _ => 0,
        };
        let member = self.get_or_insert(invoke.member);
        if compacted > member.compacted.newest() {
            member.compacted.record(returned.done, compacted, ());
            member.compacted.forget_before(returned.done.saturating_sub(REMEMBERED));
        }
        // The header of every response carries the revision of the member that sent it.
        if matches!(invoke.request, Request::Range(_) | Request::Put(_) | Request::Delete(_) | Request::Txn(_)) {
            member.record_reached(returned.done, response.revision);
        }
    }
}

impl Member {
    /// An event received from the member at this time shows that it had reached the revision before that of the event: etcd
    /// notifies watches before it raises its own revision, and up to 3.5.21 a watch from "now" starts above the latter.
    pub(super) fn note_delivery(&mut self, at: Nanos, revision: Revision) {
        self.record_reached(at, revision - 1);
    }

    /// A header received from the member at this time shows that it had reached the revision.
    pub(super) fn record_reached(&mut self, at: Nanos, revision: Revision) {
        if at >= self.since {
            self.reached.record(at, revision, ());
            self.reached.forget_before(at.saturating_sub(REMEMBERED));
        }
    }

    /// Its process was started or ended at this time.
    pub(super) fn restarted(&mut self, at: Nanos) {
        self.since = at.max(self.since);
        self.compacted = Reached::default();
        self.reached = Reached::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_received_by_the_moment_counts() {
        let mut member = Member::default();
        member.record_reached(10, 5);
        member.record_reached(30, 9);
        member.record_reached(20, 7);
        assert_eq!([9, 10, 29, 30].map(|by| member.reached.revision_by(by)), [0, 5, 5, 9]);
        assert_eq!(member.reached.newest(), 9);
    }

    #[test]
    fn a_delivery_shows_the_revision_before_it() {
        let mut member = Member::default();
        member.note_delivery(10, 5);
        assert_eq!(member.reached.revision_by(10), 4);
    }

    #[test]
    fn a_new_process_is_bound_by_nothing() {
        let mut member = Member::default();
        member.record_reached(10, 5);
        member.restarted(20);
        member.record_reached(15, 6);
        assert_eq!(member.reached.revision_by(100), 0);
        member.record_reached(25, 3);
        assert_eq!(member.reached.revision_by(100), 3);
    }
}
