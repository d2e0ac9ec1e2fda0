//! The fields of the lease service's responses: ids, TTLs, attached keys, and the list of leases.

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::book::{Attachment, Lease, List, SECOND, Use, UseResult, ttl_nanos};
use super::{Review, WRONG_LEASE_RESPONSE};
use ticketcd_history::{Blob, Nanos, seconds};

impl Review<'_> {
    /// What is wrong whether or not the lease has exactly one grant. `ttl_min` is the smallest TTL that any lease was granted.
    pub(super) fn grants(&mut self, id: i64, lease: &Lease, ttl_min: i64) {
        let is_never_granted = !lease.uses.iter().any(|used| matches!(used.result, UseResult::Granted { .. } | UseResult::MaybeGranted));
        let is_phantom = is_never_granted && self.knows_every_lease;
        let first_grant = lease.uses.iter().find(|used| matches!(used.result, UseResult::Granted { .. }));
        for used in &lease.uses {
            let contradiction = match used.result {
                UseResult::Confused { .. } => "The response and the request refer to different leases.".to_owned(),
                UseResult::UnrequestedKeys => "It did not request them, or the lease does not exist.".to_owned(),
                // etcd raises a TTL to its minimum, which is the same for all leases.
                UseResult::Granted { requested, ttl } if ttl < requested || ttl > requested.max(ttl_min) => {
                    format!("It requested {requested} s, and the smallest TTL that etcd granted is {ttl_min} s.")
                }
                UseResult::Granted { .. } => match first_grant.filter(|first| is_owed_throughout(lease, first, used.sent, used.done)) {
                    Some(first) => format!("A lease with that id was granted at {:.3} s and still existed.", seconds(first.done)),
                    None => continue,
                },
                UseResult::Renewed { .. } | UseResult::Revoked | UseResult::Attached | UseResult::Taken | UseResult::Inspected { .. }
                    if is_phantom =>
                {
                    "No client was granted that lease.".to_owned()
                }
                _ => continue,
            };
            self.contradict(&WRONG_LEASE_RESPONSE, id, used, contradiction);
        }
    }

    pub(super) fn ttls(&mut self, id: i64, lease: &Lease, granted_ttl: i64) {
        let mut renewals: Vec<&Use> = lease.uses.iter().filter(|used| used.may_renew()).collect();
        renewals.sort_by_key(|used| used.sent);
        // The TTL begins when the leader applies the grant, which a follower may have acknowledged long before (`lessor.Grant`).
        let first_of_leader = lease.uses.iter().find(|used| matches!(used.result, UseResult::Renewed { .. } | UseResult::Inspected { .. }));
        let applied_by = |used: &&Use| match used.result {
            UseResult::Granted { .. } => first_of_leader.map_or(Nanos::MAX, |first| first.done),
            UseResult::MaybeRenewed => Nanos::MAX,
            _ => used.done,
        };
        // For each of them, by when it and all that were sent before it had been applied.
        let applied: Vec<Nanos> = renewals.iter().map(applied_by).scan(0, running_max).collect();
        for used in &lease.uses {
            let contradiction = match used.result {
                UseResult::Renewed { ttl: granted } | UseResult::Inspected { granted, .. } if granted != granted_ttl => {
                    format!("The lease was granted with a TTL of {granted_ttl} s.")
                }
                UseResult::Inspected { ttl, .. } => {
                    let Some(last) = lease.renewal_by(used.sent).filter(|last| self.conditions.is_calm(last.sent, used.done)) else {
                        continue;
                    };
                    let sent_before = renewals.partition_point(|renewal| renewal.sent < used.done);
                    let renewed_by = applied[..sent_before].last().copied().unwrap_or(Nanos::MAX);
                    // etcd rounds towards 0, and some time has always passed.
                    let least = last.owed_until.checked_sub(used.done).map(|left| left / SECOND);
                    let most = ttl_nanos(granted_ttl).saturating_sub(used.sent.saturating_sub(renewed_by).max(1)) / SECOND;
                    match least {
                        Some(least) if ttl < least.cast_signed() => format!("Given its last renewal, at least {least} s were left."),
                        _ if ttl > most.cast_signed() => format!("Given its last renewal, at most {most} s were left."),
                        _ => continue,
                    }
                }
                _ => continue,
            };
            self.contradict(&WRONG_LEASE_RESPONSE, id, used, contradiction);
        }
    }

    /// The leader collects the keys while writes go on: each key by itself must be right at one of the revisions.
    pub(super) fn key_lists(&mut self, id: i64, lease: &Lease) {
        for (used, keys, revisions) in &lease.key_lists {
            let (first, last) = (*revisions.start(), *revisions.end());
            if last > self.log_end || !self.conditions.is_calm(used.sent, used.done) {
                continue;
            }
            let was_attached = |key: &&Blob| lease.attachments.iter().any(|one| one.key == **key && one.from <= last && one.until > first);
            let is_missing = |one: &&Attachment| one.from <= first && one.until > last && !keys.contains(&one.key);
            let wrong = if let Some(key) = keys.iter().find(|key| !was_attached(key)) {
                format!("It lists {}, which was not attached at any revision from {first} to {last}.", key.to_text())
            } else if let Some(attachment) = lease.attachments.iter().find(is_missing) {
                format!("It does not list {}, which was attached at all revisions from {first} to {last}.", attachment.key.to_text())
            } else if let Some(key) = keys.iter().duplicates().next() {
                format!("It lists {} twice.", key.to_text())
            } else {
                continue;
            };
            self.contradict(&WRONG_LEASE_RESPONSE, id, used, wrong);
        }
    }

    /// A member lists its leases without consensus: it is bound only by the grants and revocations that it has acknowledged itself.
    pub(super) fn listed(&mut self, id: i64, lease: &Lease, grant: &Use) {
        let lists = &self.book.lists;
        let revoked = lease.uses.iter().find(|used| used.result == UseResult::Revoked);
        let owed_until = grant.renewal().map_or(0, |renewal| renewal.owed_until).min(lease.revoke_sent());
        let following = |used: &Use| {
            let (member, done) = (used.call.member, used.done);
            lists[lists.partition_point(|list| list.done < done)..]
                .iter()
                .filter(move |list| list.call.member == member && list.sent > done)
        };
        let mut while_owed = following(grant).take_while(|list| list.done < owed_until);
        if let Some(list) = while_owed.find(|list| !list.has(id) && self.conditions.is_calm(grant.done, list.done)) {
            self.wrong_list(list, format!("It lacks lease {id:x}, which that member had granted at {:.3} s.", seconds(grant.done)));
        }
        if let Some(revoked) = revoked
            && let Some(list) = following(revoked).next().filter(|list| list.has(id) && self.conditions.is_calm(revoked.done, list.done))
        {
            self.wrong_list(list, format!("It has lease {id:x}, which that member had revoked at {:.3} s.", seconds(revoked.done)));
        }
    }

    /// `only_listed` are the leases that appear nowhere but in lists.
    pub(super) fn phantoms_in_lists(&mut self, only_listed: &FxHashSet<i64>) {
        for list in self.book.lists.iter().filter(|_| self.knows_every_lease).collect_vec() {
            if let Some(id) = list.ids.iter().find(|id| only_listed.contains(id)) {
                self.wrong_list(list, format!("It has lease {id:x}, which no client was granted."));
            }
        }
    }

    fn wrong_list(&mut self, list: &List, contradiction: String) {
        self.add(
            &WRONG_LEASE_RESPONSE,
            list.done,
            list.call.contradicted(self.run_tag, list.done, "received the list of leases", contradiction),
        );
    }
}

impl List {
    fn has(&self, id: i64) -> bool {
        self.ids.binary_search(&id).is_ok()
    }
}

/// Whether a grant obliges etcd to have its lease during all of an interval.
fn is_owed_throughout(lease: &Lease, grant: &Use, from: Nanos, until: Nanos) -> bool {
    grant.done < from && grant.renewal().is_some_and(|renewal| until < renewal.owed_until) && until < lease.revoke_sent()
}

fn running_max(highest: &mut Nanos, next: Nanos) -> Option<Nanos> {
    *highest = next.max(*highest);
    Some(*highest)
}
