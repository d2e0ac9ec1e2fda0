//! A lease that is not renewed expires.
//!
//! etcd may be late with that. Its leader looks every 500 ms, revokes at most 1,000 leases a second, each by a write, and renews every
//! lease when it takes office, with an election timeout on top. So lateness counts only while one leader commits writes and no fault is in
//! force, and only far beyond what the leases before it in the queue explain.
//!
//! With lease checkpoints, a leader that has had a lease for five minutes writes its remaining time to the log, and later leaders renew it
//! only by that much.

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

impl Review<'_> {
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
    pub(super) fn late_ends(&mut self, mut abandoned: Sorter<Abandoned>) {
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
        let calm = self.conditions.calm_intervals();
        let mut is_overdue = false;
        for (index, (_, lease)) in (0..).zip(abandoned.sorted()).filter(|(_, (_, lease))| lease.alive_at > lease.due) {
            let later = &calm[calm.partition_point(|(_, until)| *until <= lease.due)..];
            for &(calm_from, calm_until) in later.iter().take_while(|(from, _)| *from < lease.alive_at) {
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
                // A new leader makes all leases due at about the same time.
                let queued = if after_election > lease.due { due_by(due) } else { index };
                let before = queued.saturating_sub(lease.due.checked_sub(QUEUE_SPAN).map_or(0, &mut due_by));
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
