//! When the cluster was in a state to keep the time of leases: one leader, no fault, and writes that commit.

use std::collections::BTreeMap;

use super::book::SECOND;
use crate::core::check::FaultWindow;
use ticketcd_history::known_bugs::KnownBug;
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// How long after a fault or an election a deposed leader may still respond to keep-alives and requests for the TTL.
const DEPOSED_FOR: Nanos = 2 * SECOND;

/// A sync that takes this long holds a leader up as a pause does. It is etcd's default election timeout.
const STALL_MIN: Nanos = SECOND;

#[derive(Default)]
pub(super) struct Conditions {
    /// Whether the release is said to contain the fix of etcd#15247.
    confirms_leadership: bool,
    /// When each member first acknowledged a keep-alive in an outdated term, after a number of elections.
    outdated_renewals: BTreeMap<(usize, MemberIndex), Nanos>,
    newest_term: u64,
    term_last_seen: Nanos,
    /// The intervals in which the term increased. A term has one leader at most.
    elections: Vec<(Nanos, Nanos)>,
    /// When each member first responded in the term that began after a number of elections.
    entered_term: BTreeMap<(usize, MemberIndex), Nanos>,
    /// By the second in which they were sent.
    writes: BTreeMap<u64, Writes>,
    faults: Vec<FaultWindow>,
    /// For each election, when it and all earlier ones were over.
    elections_over: Vec<Nanos>,
    /// For each second with writes, latest first: its start, and the lowest revision of any write that was sent from then on.
    lowest_since: Vec<(Nanos, Revision)>,
}

/// The acknowledged writes that were sent in one second.
struct Writes {
    first_revision: Revision,
    slowest: Nanos,
}

impl Conditions {
    pub(super) fn new(version: &str) -> Self {
        Self { confirms_leadership: KnownBug::named("etcd#15247").is_some_and(|bug| !bug.is_in(version)), ..Self::default() }
    }

    pub(super) fn note_keep_alive(&mut self, member: MemberIndex, term: u64, sent: Nanos, done: Nanos) {
        if term < self.newest_term && self.elections.last().is_some_and(|(_, first_of_new)| *first_of_new < sent) {
            self.outdated_renewals.entry((self.elections.len(), member)).or_insert(done);
        }
    }

    /// A response with this term was received between `earliest` and `at`.
    pub(super) fn note_term(&mut self, member: MemberIndex, term: u64, earliest: Nanos, at: Nanos) {
        if term > self.newest_term {
            if self.newest_term > 0 {
                self.elections.push((self.term_last_seen, at));
            }
            self.newest_term = term;
        }
        if term == self.newest_term {
            self.term_last_seen = self.term_last_seen.max(earliest);
            self.entered_term.entry((self.elections.len(), member)).or_insert(at);
        }
    }

    /// Whether a member had heard of the latest election by this time. Until then it may act as, or forward to, a deposed leader.
    pub(super) fn knows_leader(&self, member: MemberIndex, at: Nanos) -> bool {
        let elections = self.elections.partition_point(|(last_of_old, _)| *last_of_old <= at);
        elections == 0 || self.entered_term.get(&(elections, member)).is_some_and(|since| *since <= at)
    }

    /// The cluster was restored at this time, and its terms start again.
    pub(super) fn restart_terms(&mut self, at: Nanos) {
        self.elections.push((self.term_last_seen, at));
        self.newest_term = 0;
    }

    pub(super) fn note_write(&mut self, sent: Nanos, done: Nanos, revision: Revision) {
        let writes = self.writes.entry(sent / SECOND).or_insert(Writes { first_revision: revision, slowest: 0 });
        writes.first_revision = writes.first_revision.min(revision);
        writes.slowest = writes.slowest.max(done.saturating_sub(sent));
    }

    /// Prepares for the questions below when the history has ended. They are asked for every lease, so they must not scan the whole run.
    pub(super) fn close(&mut self, faults: &[FaultWindow]) {
        self.faults = faults.to_vec();
        let (mut over, mut lowest) = (Nanos::MIN, Revision::MAX);
        for (_, first_of_new) in &self.elections {
            over = over.max(*first_of_new);
            self.elections_over.push(over);
        }
        for (second, writes) in self.writes.iter().rev() {
            lowest = lowest.min(writes.first_revision);
            self.lowest_since.push((second * SECOND, lowest));
        }
    }

    /// Whether the leader may have changed in an interval, as far as is known.
    pub(super) fn may_elect_within(&self, from: Nanos, until: Nanos) -> bool {
        self.term_last_seen < until || self.has_election_within(from, until)
    }

    /// Whether an election that is known may have fallen into an interval.
    pub(super) fn has_election_within(&self, from: Nanos, until: Nanos) -> bool {
        let first = self.elections.get(self.elections_over.partition_point(|over| *over < from));
        first.is_some_and(|(last_of_old, _)| *last_of_old <= until)
    }

    /// Whether no deposed leader can have acted in an interval: each election follows a fault that ended the term at once, and no other
    /// fault was in force.
    pub(super) fn has_only_clean_elections(&self, from: Nanos, until: Nanos) -> bool {
        let from = from.saturating_sub(DEPOSED_FOR);
        let is_caused =
            |(last_of_old, first_of_new): &(Nanos, Nanos)| self.faults.iter().any(|fault| fault.is_in_force(*last_of_old, *first_of_new));
        let mut elections = self.elections.iter().filter(|(last_of_old, first_of_new)| *last_of_old <= until && *first_of_new >= from);
        let mut faults = self.faults.iter().filter(|fault| fault.is_in_force(from, until));
        self.term_last_seen >= until && faults.all(|fault| fault.ends_term) && elections.all(is_caused)
    }

    /// Whether one leader, and no other, responded throughout an interval.
    pub(super) fn is_calm(&self, from: Nanos, until: Nanos) -> bool {
        let from = from.saturating_sub(DEPOSED_FOR);
        !self.may_elect_within(from, until) && !self.faults.iter().any(|fault| fault.is_in_force(from, until))
    }

    /// Whether a fault stalled the disk of a leader that has the fix of etcd#15247. Such a leader can revoke live leases only as it does after
    /// a pause. One that goes on acknowledging keep-alives during the stall lacks the fix, whatever its version says.
    ///
    /// A build without the fix can still be mistaken for etcd/resumed-leader, because the stall may block its keep-alives too. A rarer race
    /// also gets that label if it happens near a stall: etcd's `lessor.Renew` tests for expiry before it takes its lock, so it can
    /// acknowledge a keep-alive for a lease that is then revoked.
    fn stalls_fixed_leader(&self, fault: &FaultWindow) -> bool {
        let Some(delay) = fault.leader_sync_delay.filter(|delay| self.confirms_leadership && *delay >= STALL_MIN) else { return false };
        let stall = fault.from..fault.from.saturating_add(delay);
        !self.outdated_renewals.iter().any(|((_, member), at)| fault.members.contains(member) && stall.contains(at))
    }

    /// From when until when a leader was paused or stalled, was replaced, and may have acted on its old state after it resumed.
    pub(super) fn paused_leaders(&self) -> impl Iterator<Item = (Nanos, Nanos)> {
        let pauses = self.faults.iter().filter(|fault| fault.is_pause || self.stalls_fixed_leader(fault)).filter_map(|fault| {
            // However long its disk stays slow, a leader learns of its successor after a few syncs.
            let longest = fault.leader_sync_delay.map_or(Nanos::MAX, |delay| delay.saturating_mul(3));
            Some((fault.from, fault.until?.min(fault.from.saturating_add(longest))))
        });
        let with_election = pauses.filter(|(from, until)| self.may_elect_within(*from, *until));
        with_election.map(|(from, until)| (from, until.saturating_add(DEPOSED_FOR)))
    }

    /// The intervals between faults and elections, in order.
    pub(super) fn calm_intervals(&self) -> Vec<(Nanos, Nanos)> {
        let faults = self.faults.iter().map(|fault| (fault.from, fault.until.unwrap_or(Nanos::MAX)));
        let mut disturbances: Vec<_> = faults.chain(self.elections.iter().copied()).collect();
        disturbances.push((self.term_last_seen, Nanos::MAX));
        disturbances.sort_unstable();
        let mut calm = Vec::new();
        let mut since = 0;
        for (from, until) in disturbances {
            if from > since {
                calm.push((since, from));
            }
            since = since.max(until);
        }
        calm
    }

    /// The last time at which the key space is known to have been below a revision.
    pub(super) fn last_time_below(&self, revision: Revision) -> Nanos {
        self.lowest_since.get(self.lowest_since.partition_point(|(_, lowest)| *lowest >= revision)).map_or(0, |(at, _)| *at)
    }

    /// Until when writes were committed in every second from a time on, up to a limit, and how long the slowest took.
    pub(super) fn commits_from(&self, from: Nanos, limit: Nanos) -> (Nanos, Nanos) {
        let mut until = from;
        let mut slowest = 0;
        while let Some(writes) = self.writes.get(&(until / SECOND)).filter(|_| until < limit) {
            slowest = slowest.max(writes.slowest);
            until = (until / SECOND + 1) * SECOND;
        }
        (until.min(limit), slowest)
    }
}
