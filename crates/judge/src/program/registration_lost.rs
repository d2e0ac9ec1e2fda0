//! Warns of a lost registration: a key expired although its process had been renewing the lease, and the process kept running without
//! putting the key again.
//!
//! A key is assumed to be meant to expire unless its process was still trying to renew it, because a marker may be refreshed a few times
//! and then left alone. Any new leased key of the same process counts as a replacement, because many registrations have the lease id in
//! their name. A lock that its process releases after the expiry is not a registration.

use rustc_hash::{FxHashMap, FxHashSet};

use super::holdings::{Holdings, Lease, LeasedKey, Moment};
use super::load_end::LoadEnd;
use super::steps::{Actor, Steps};
use super::unchecked::RECOVERY_MIN;
use super::warnings::Warnings;
use super::{Process, ProgramCall, SECOND, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub static KIND: AnomalyKind = AnomalyKind::new(
    "registration_lost",
    "A lease expired while its process was keeping it alive, and the process never put the lease's key again.",
)
.with_details("When the keep-alive fails or reports a TTL of 0, grant a new lease and put the key again.");

/// A periodic renewal counts as overdue after twice its longest interval so far, plus this much.
const RENEWAL_SLACK: Nanos = SECOND / 2;

/// When the program last sent a keep-alive or a revocation for each lease, and a deletion for each key.
#[derive(Default)]
pub(super) struct LostRegistrations {
    keep_alives: FxHashMap<i64, Nanos>,
    revoked: FxHashMap<i64, Nanos>,
    deleted: FxHashMap<(Process, Blob), Nanos>,
}

impl LostRegistrations {
    /// Records an attempt to renew or revoke a lease or to delete a key. Even a failed attempt shows what the process intended.
    pub(super) fn observe_request(&mut self, call: ProgramCall, request: &Request) {
        let mut deleted = |key: &Blob| _ = self.deleted.insert((call.process, key.clone()), call.sent_at);
        match request {
            Request::LeaseKeepAlive { id } => drop(self.keep_alives.insert(*id, call.sent_at)),
            Request::LeaseRevoke { id } => drop(self.revoked.insert(*id, call.sent_at)),
            Request::Delete(delete) => deleted(&delete.key),
            Request::Txn(txn) => txn.operations().for_each(|step| {
                if let TxnOp::Delete(delete) = step {
                    deleted(&delete.key)
                }
            }),
            _ => {}
        }
    }

    /// Adds a warning for each registration that expired against its process's will and was never replaced. Returns the reason if a lost
    /// registration could have gone unnoticed in this run.
    pub(super) fn add_warnings(
        &self,
        holdings: &Holdings,
        versions: &Versions,
        load_end: &LoadEnd<'_>,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        let registrations = || holdings.leased_keys.iter().filter(|leased| !leased.is_queue_key);
        if !registrations().any(|leased| self.keep_alives.contains_key(&leased.lease)) {
            return Some(Unchecked::NoRegistrations);
        }
        let mut has_unintended_expiry = false;
        let mut is_still_recovering = false;
        let mut seen_keys = FxHashSet::default();
        let new_keys = registrations().filter(|leased| seen_keys.insert((leased.process, &leased.key)));
        let last_new_key_revision: FxHashMap<Process, Revision> =
            new_keys.map(|leased| (leased.process, leased.created.revision)).collect();
        let latest_by_key: FxHashMap<&Blob, &LeasedKey> = registrations().map(|leased| (&leased.key, leased)).collect();
        for leased in registrations().filter(|leased| load_end.is_running(leased.process)) {
            let (Some(expiry), Some(lease)) = (holdings.expiry(leased), holdings.leases.get(&leased.lease)) else { continue };
            let Some(renewed) = lease.last_renewed.filter(|renewed| self.was_meant_to_live(leased.lease, lease, *renewed, load_end)) else {
                continue;
            };
            has_unintended_expiry = true;
            // It was replaced if the key was leased again, the process registered under a new key, or the key exists at the end.
            let is_replaced = !std::ptr::eq(latest_by_key[&leased.key], leased)
                || last_new_key_revision[&leased.process] > expiry.revision
                || versions.get(leased.key.as_bytes(), versions.newest()).is_some();
            if is_replaced || self.was_released(leased, renewed) {
                continue;
            }
            // Clients renew a lease two or three times per TTL, so they notice its expiry within half a TTL.
            let has_had_time = match lease.reported_expired {
                Some(reported) => load_end.had_time_to_recover(reported, RECOVERY_MIN),
                None => load_end.had_time_to_recover(expiry.at, lease.ttl / 2),
            };
            if has_had_time {
                warnings.add(&KIND, expiry.at, describe(leased, lease, expiry, load_end));
            }
            is_still_recovering |= !has_had_time;
        }
        is_still_recovering.then_some(Unchecked::StillRecovering).or((!has_unintended_expiry).then_some(Unchecked::NoExpiredRegistration))
    }

    /// Whether the process wanted the lease to outlive its last successful renewal at `renewed`. It did if it sent another keep-alive, or
    /// if it renewed periodically and a fault struck before the next renewal was overdue.
    fn was_meant_to_live(&self, id: i64, lease: &Lease, renewed: Nanos, load_end: &LoadEnd<'_>) -> bool {
        let has_tried_again = self.keep_alives.get(&id).is_some_and(|sent| *sent > renewed);
        let is_periodic = lease.renewals > 1 || lease.longest_renewal_interval >= lease.ttl / 4;
        let overdue = lease.earliest_expiry().min(renewed + 2 * lease.longest_renewal_interval + RENEWAL_SLACK);
        has_tried_again || (is_periodic && load_end.faults.iter().any(|fault| fault.is_in_force(renewed, overdue)))
    }

    /// Whether the process gave the key up: it tried to delete the key at or after `since`, or the key is a lock whose lease it tried to
    /// revoke.
    fn was_released(&self, leased: &LeasedKey, since: Nanos) -> bool {
        let is_deleted = self.deleted.get(&(leased.process, leased.key.clone())).is_some_and(|at| *at >= since);
        is_deleted || (leased.is_lock_key && self.revoked.contains_key(&leased.lease))
    }
}

/// Builds the warning, from the put of the key through the expiry of its lease to the end of the load.
fn describe(leased: &LeasedKey, lease: &Lease, expiry: Moment, load_end: &LoadEnd<'_>) -> Anomaly {
    let expired = expiry.at;
    let key = leased.key.to_text();
    let reported =
        lease.reported_expired.map(|at| format!("At {:.3} s etcd responded to its keep-alive that the lease is gone.", seconds(at)));
    let mut explanation = vec![
        format!(
            "At {:.3} s {} put {key} with a lease of {:.0} s, which it kept alive.",
            seconds(leased.created.at),
            leased.process,
            seconds(lease.ttl)
        ),
        format!("At {:.3} s the lease expired, and etcd deleted the key.", seconds(expired)),
    ];
    explanation.extend(reported);
    explanation.push(format!(
        "The process ran for another {:.1} s on a healthy cluster without putting the key again.",
        seconds(load_end.fault_free_time_since(expired))
    ));
    let mut steps = Steps::new(load_end.commits);
    steps.add_commit(leased.created.revision, leased.process, format!("puts {key} with a {:.0} s lease", seconds(lease.ttl)));
    if let Some(renewed) = lease.last_renewed {
        steps.add_step(renewed, leased.process, "renews the lease for the last time");
    }
    steps.add_commit(expiry.revision, Actor::Etcd, "expires the lease, deletes the key");
    if let Some(reported) = lease.reported_expired {
        steps.add_step(reported, leased.process, "is told that the lease is gone");
    }
    steps.add_step(load_end.at, leased.process, "still has not put the key").remark(load_end.recovery_remark(expired));
    let table = Some(steps.into_table("A key expired with its lease, and its process kept running without putting it again."));
    Anomaly { revision: Some(expiry.revision), keys: vec![key], table, explanation, ..Anomaly::default() }
}
