//! A lease that is not renewed expires.
//!
//! etcd may be late with that. Its leader looks every 500 ms, revokes at most 1,000 leases a second, each by a write, and renews every
//! lease when it takes office, with an election timeout on top. So lateness counts only while one leader commits writes and no fault is in
//! force, and only far beyond what the leases before it in the queue explain.
//!
//! With lease checkpoints, a leader that has had a lease for five minutes writes its remaining time to the log, and later leaders renew it
//! only by that much.

use std::ops::RangeInclusive;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::book::{Lease, SECOND, Use, UseResult, ttl_nanos};
use super::{LATE_EXPIRY, Review};
use crate::core::spill::{Sorter, SpillMap};
use crate::core::verdict::Anomaly;
use ticketcd_history::{Nanos, seconds};

/// How late a lease may be without any other before it.
const PATIENCE: Nanos = 5 * SECOND;
/// What each lease that was due shortly before it adds, at least: twice what etcd's rate limit does.
const PER_LEASE_MIN: Nanos = 2_000_000;
/// Revocations in flight: half of etcd's `maxPendingRevokes`.
const CONCURRENT_REVOCATIONS: Nanos = 8;
/// Leases that were due longer before one are not in its queue any more, or are late themselves.
const QUEUE_SPAN: Nanos = 30 * SECOND;
/// Lease checkpoints carry the remaining time over to a new leader, but only of leases that have more than this left.
pub(super) const CHECKPOINT_INTERVAL: Nanos = 300 * SECOND;
/// The leader looks for due checkpoints every 500 ms, and then commits them like any write.
const CHECKPOINT_WRITTEN_WITHIN: Nanos = 3 * SECOND;
/// From here on a lease was left to expire, and had the chance to.
pub(super) const OVERDUE: Nanos = SECOND;

/// A lease whose TTL passed after its last renewal, before any client revoked it.
#[derive(Serialize, Deserialize)]
pub(super) struct Abandoned {
    id: i64,
    ttl: Nanos,
    pub(super) due: Nanos,
    alive_at: Nanos,
    /// Whether a response showed that it had expired.
    was_found_expired: bool,
    /// How much time a new leader gives it at most, if it must have had a checkpoint.
    after_checkpoint: Option<Nanos>,
}

/// The intervals between faults and elections, and how many leases a new leader may have taken over before each.
pub(super) struct CalmIntervals {
    intervals: Vec<(Nanos, Nanos)>,
    leases_before: Vec<u64>,
}

impl CalmIntervals {
    pub(super) fn new(intervals: Vec<(Nanos, Nanos)>) -> Self {
        Self { leases_before: vec![0; intervals.len()], intervals }
    }

    /// Counts a lease for each interval that follows a disturbance in its lifetime.
    pub(super) fn count_lease(&mut self, lifetime: RangeInclusive<Nanos>) {
        let first = self.intervals.partition_point(|(from, _)| from < lifetime.start());
        let ended = self.intervals.partition_point(|(_, until)| until <= lifetime.end());
        for leases in self.leases_before.iter_mut().take(ended + 1).skip(first) {
            *leases += 1;
        }
    }
}

impl Review<'_> {
    /// When a lease may have existed. If nothing shows its end, it may have been renewed by a new leader, and then have waited in the queue.
    pub(super) fn lifetime(&self, lease: &Lease, ttl: i64) -> RangeInclusive<Nanos> {
        let renewals = || lease.uses.iter().filter(|used| used.may_renew());
        let granted = renewals().map(|used| used.sent).min().unwrap_or(0);
        let renewed = renewals().map(|used| used.done).max().unwrap_or(0);
        let expired = renewed.saturating_add(ttl_nanos(ttl).saturating_mul(2)).saturating_add(QUEUE_SPAN);
        let revoked = lease.uses.iter().filter(|used| used.result == UseResult::Revoked).map(|used| used.done);
        let deleted = self.book.deleted_with(lease).map(|(_, at)| at);
        granted..=revoked.chain(deleted).min().unwrap_or(expired)
    }

    pub(super) fn abandoned(&self, id: i64, lease: &Lease, ttl: i64) -> Option<Abandoned> {
        // A keep-alive without a response may be applied at any later time.
        let renewed = |used: &Use| if used.result == UseResult::MaybeRenewed { Nanos::MAX } else { used.done };
        let ttl = ttl_nanos(ttl);
        let due = lease.uses.iter().filter(|used| used.may_renew()).map(renewed).max()?.checked_add(ttl)?;
        let revoke_sent = lease.revoke_sent();
        if revoke_sent < due {
            return None;
        }
        let mut denials = lease.uses.iter().filter(|used| matches!(used.result, UseResult::Denied | UseResult::DeniedByLeader));
        let was_found_expired = denials.any(|used| (due..revoke_sent).contains(&used.done));
        let after_checkpoint = self.time_after_checkpoint(lease, ttl);
        Some(Abandoned { id, ttl, due, alive_at: self.alive_at(lease), was_found_expired, after_checkpoint })
    }

    /// How much time a new leader gives a lease that must have had a checkpoint: it was never renewed, and the leader that granted it was
    /// still committing writes when the checkpoint was due.
    pub(super) fn time_after_checkpoint(&self, lease: &Lease, ttl: Nanos) -> Option<Nanos> {
        let election_timeout = self.checkpoints?.election_timeout_nanos;
        let grant = lease.uses.iter().filter(|used| used.may_renew()).exactly_one().ok()?;
        let due = grant.done.checked_add(CHECKPOINT_INTERVAL)?;
        let written = due.checked_add(CHECKPOINT_WRITTEN_WITHIN)?;
        // etcd rounds the remaining time up to a second.
        let remaining = ttl.checked_sub(CHECKPOINT_INTERVAL).filter(|remaining| *remaining > CHECKPOINT_WRITTEN_WITHIN)? + SECOND;
        let is_certain = !self.conditions.may_elect_within(grant.sent, written)
            && self.conditions.is_calm(due, written)
            && self.conditions.commits_from(due, written).0 == written;
        is_certain.then(|| remaining.saturating_add(election_timeout))
    }

    /// The last time at which a lease certainly existed.
    pub(super) fn alive_at(&self, lease: &Lease) -> Nanos {
        let shows_it = |result| matches!(result, UseResult::Revoked | UseResult::Attached | UseResult::Taken | UseResult::Inspected { .. });
        let by_calls = lease.uses.iter().filter(|used| shows_it(used.result)).map(|used| used.sent).max();
        let last_attached = lease.attachments.iter().map(|attachment| attachment.until.min(self.log_end + 1)).max();
        by_calls.max(last_attached.map(|until| self.conditions.last_time_below(until))).unwrap_or(0)
    }

    /// `abandoned` is sorted by when the leases were due.
    pub(super) fn late_ends(&mut self, mut abandoned: Sorter<Abandoned>, calm: &CalmIntervals) {
        // For each time at which a lease was due, how many were due earlier.
        let mut due_earlier = SpillMap::default();
        let (mut total, mut was_any_found_expired) = (0_u64, false);
        for (due, lease) in abandoned.sorted() {
            if due_earlier.get(due).is_none() {
                due_earlier.insert(due, total);
            }
            total += 1;
            was_any_found_expired |= lease.was_found_expired;
        }
        let mut due_by = |at: Nanos| due_earlier.first_after(sort_key(at)).map_or(total, |(_, count)| count);
        let mut is_overdue = false;
        for (index, (_, lease)) in (0_u64..).zip(abandoned.sorted()).filter(|(_, (_, lease))| lease.alive_at > lease.due) {
            let over = calm.intervals.partition_point(|(_, until)| *until <= lease.due);
            let later = calm.intervals[over..].iter().zip(&calm.leases_before[over..]);
            for (&(calm_from, calm_until), &taken_over) in later.take_while(|((from, _), _)| *from < lease.alive_at) {
                // The smallest TTL that etcd grants is above its election timeout.
                let renewal = lease.after_checkpoint.unwrap_or(2 * lease.ttl);
                let after_election = if calm_from > 0 { calm_from.saturating_add(renewal) } else { 0 };
                let due = lease.due.max(after_election);
                let (until, slowest) = self.conditions.commits_from(due, calm_until.min(lease.alive_at));
                let late = until.saturating_sub(due);
                is_overdue |= late > OVERDUE;
                if late <= PATIENCE {
                    continue;
                }
                let gone = lease.due.checked_sub(QUEUE_SPAN).map_or(0, &mut due_by);
                // A new leader makes all its leases due at about the same time, whenever they were granted, and then spreads them out
                // (`Promote` in etcd's `lease/lessor.go`).
                let before =
                    if after_election > lease.due { due_by(due).saturating_sub(gone).max(taken_over) } else { index.saturating_sub(gone) };
                if late > PATIENCE + before * PER_LEASE_MIN.max(slowest / CONCURRENT_REVOCATIONS) {
                    self.add(&LATE_EXPIRY, until, lease.describe(due, until));
                    break;
                }
            }
        }
        self.never_expired = is_overdue && self.expiries == 0 && !was_any_found_expired;
    }
}

pub(super) fn sort_key(at: Nanos) -> i64 {
    i64::MIN.wrapping_add_unsigned(at)
}

impl Abandoned {
    fn describe(&self, due: Nanos, until: Nanos) -> Anomaly {
        let id = self.id;
        let [ttl, due_at, seen, late] = [self.ttl, due, until, until - due].map(seconds);
        let because =
            if self.after_checkpoint.is_some() { " A checkpoint should have carried its remaining time to any new leader." } else { "" };
        let explanation = vec![
            format!("Lease {id:x} has a TTL of {ttl:.0} s, was not renewed, and had to expire at {due_at:.3} s.{because}"),
            format!(
                "At {seen:.3} s, {late:.1} s later, it still existed. During that time one leader committed writes, and no fault was in force."
            ),
        ];
        // In milliseconds.
        Anomaly { explanation, severity: (until - due) / 1_000_000, ..Anomaly::default() }
    }
}
