//! A key whose lease a process had been renewing expired, and the process lived on without putting it again.
//!
//! A key is meant to expire unless its process was still trying to renew it: a marker may be refreshed a few times and then left
//! alone. A new leased key of the same process takes the place of the lost one, because many
//! registrations have their lease in their name. A lock that its process releases after the expiry was no registration.

use rustc_hash::{FxHashMap, FxHashSet};

use super::ending::{Ending, RECOVERY_MIN};
use super::holdings::{Entry, Holdings, Lease, Moment};
use super::steps::{Actor, Steps};
use super::warnings::Warnings;
use super::{Process, SECOND, Sent, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "registration_lost",
    "A lease expired while its process was keeping it alive, and the process never put the lease's key again. When the keep-alive fails or reports a TTL of 0, grant a new lease and put the key again.",
);

/// How late a renewal may be, beyond twice the longest interval before it, and still have been intended.
const RENEWAL_SLACK: Nanos = SECOND / 2;

/// When a process last tried to renew each lease, and to release each lease and each key.
#[derive(Default)]
pub(super) struct LostRegistrations {
    keep_alives: FxHashMap<i64, Nanos>,
    revoked: FxHashMap<i64, Nanos>,
    deleted: FxHashMap<(Process, Blob), Nanos>,
}

impl LostRegistrations {
    pub(super) fn sent(&mut self, call: Sent, request: &Request) {
        let mut deleted = |key: &Blob| _ = self.deleted.insert((call.process, key.clone()), call.at);
        match request {
            Request::LeaseKeepAlive { id } => drop(self.keep_alives.insert(*id, call.at)),
            Request::LeaseRevoke { id } => drop(self.revoked.insert(*id, call.at)),
            Request::Delete(delete) => deleted(&delete.key),
            Request::Txn(txn) => txn.operations().for_each(|step| {
                if let TxnOp::Delete(delete) = step {
                    deleted(&delete.key)
                }
            }),
            _ => {}
        }
    }

    /// Returns why a lost registration could have gone unnoticed, if it could.
    pub(super) fn judge(
        &self,
        holdings: &Holdings,
        versions: &Versions,
        ending: &Ending<'_>,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        let registrations = || holdings.entries.iter().filter(|entry| !entry.is_queued());
        if !registrations().any(|entry| self.keep_alives.contains_key(&entry.lease)) {
            return Some(Unchecked::NoRegistrations);
        }
        let mut is_provoked = false;
        let mut is_undecided = false;
        let mut known = FxHashSet::default();
        let new_keys = registrations().filter(|entry| known.insert((entry.process, &entry.key)));
        let newest_key: FxHashMap<Process, Revision> = new_keys.map(|entry| (entry.process, entry.created.revision)).collect();
        let last_of_key: FxHashMap<&Blob, &Entry> = registrations().map(|entry| (&entry.key, entry)).collect();
        for entry in registrations().filter(|entry| ending.is_running(entry.process)) {
            let (Some(expiry), Some(lease)) = (holdings.expiry(entry), holdings.leases.get(&entry.lease)) else { continue };
            let Some(renewed) = lease.renewed.filter(|renewed| self.was_meant_to_live(entry.lease, lease, *renewed, ending)) else {
                continue;
            };
            is_provoked = true;
            let is_replaced = !std::ptr::eq(last_of_key[&entry.key], entry)
                || newest_key[&entry.process] > expiry.revision
                || versions.get(entry.key.as_bytes(), versions.newest()).is_some();
            if is_replaced || self.is_released(entry, renewed) {
                continue;
            }
            // Clients renew a lease two or three times within its TTL, and so notice its end within half of that.
            let has_had_time = match lease.reported_expired {
                Some(reported) => ending.has_had(reported, RECOVERY_MIN),
                None => ending.has_had(expiry.at, lease.ttl / 2),
            };
            if has_had_time {
                warnings.add(&KIND, expiry.at, describe(entry, lease, expiry, ending));
            }
            is_undecided |= !has_had_time;
        }
        is_undecided.then_some(Unchecked::StillRecovering).or((!is_provoked).then_some(Unchecked::NoExpiredRegistration))
    }

    /// Whether the process tried to renew the lease again after `renewed`, or its renewals were periodic and ended only with a fault.
    fn was_meant_to_live(&self, id: i64, lease: &Lease, renewed: Nanos, ending: &Ending<'_>) -> bool {
        let has_tried_again = self.keep_alives.get(&id).is_some_and(|sent| *sent > renewed);
        let is_periodic = lease.renewals > 1 || lease.longest_interval >= lease.ttl / 4;
        let overdue = lease.deadline().min(renewed + 2 * lease.longest_interval + RENEWAL_SLACK);
        has_tried_again || (is_periodic && ending.faults.iter().any(|fault| fault.is_in_force(renewed, overdue)))
    }

    fn is_released(&self, entry: &Entry, since: Nanos) -> bool {
        let is_deleted = self.deleted.get(&(entry.process, entry.key.clone())).is_some_and(|at| *at >= since);
        is_deleted || (entry.is_contested && self.revoked.contains_key(&entry.lease))
    }
}

fn describe(entry: &Entry, lease: &Lease, expiry: Moment, ending: &Ending<'_>) -> Anomaly {
    let expired = expiry.at;
    let key = entry.key.to_text();
    let reported =
        lease.reported_expired.map(|at| format!("At {:.3} s etcd responded to its keep-alive that the lease is gone.", seconds(at)));
    let mut explanation = vec![
        format!(
            "At {:.3} s {} put {key} with a lease of {:.0} s, which it kept alive.",
            seconds(entry.created.at),
            entry.process,
            seconds(lease.ttl)
        ),
        format!("At {:.3} s the lease expired, and etcd deleted the key.", seconds(expired)),
    ];
    explanation.extend(reported);
    explanation.push(format!(
        "The process ran for another {:.1} s on a healthy cluster without putting the key again.",
        seconds(ending.healthy_since(expired))
    ));
    let mut steps = Steps::new(ending.commits);
    steps.commit(entry.created.revision, entry.process, format!("puts {key} with a {:.0} s lease", seconds(lease.ttl)));
    if let Some(renewed) = lease.renewed {
        steps.step(renewed, entry.process, "renews the lease for the last time");
    }
    steps.commit(expiry.revision, Actor::Etcd, "expires the lease, deletes the key");
    if let Some(reported) = lease.reported_expired {
        steps.step(reported, entry.process, "is told that the lease is gone");
    }
    steps.step(ending.at, entry.process, "still has not put the key").remark(ending.time_to_recover(expired));
    let table = Some(steps.into_table("A key expired with its lease, and its process kept running without putting it again."));
    Anomaly { revision: Some(expiry.revision), keys: vec![key], table, explanation, ..Anomaly::default() }
}
