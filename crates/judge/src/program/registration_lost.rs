//! A key whose lease a process had been renewing expired, and the process lived on without putting it again.
//!
//! A key without keep-alives is meant to expire. A new leased key of the same process takes the place of the lost one, because many
//! registrations have their lease in their name. A lock that its process releases after the expiry was no registration.

use rustc_hash::{FxHashMap, FxHashSet};

use super::ending::{Ending, RECOVERY_MIN};
use super::holdings::{Entry, Holdings, Lease};
use super::warnings::Warnings;
use super::{Process, Sent};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "registration_lost",
    "A leased key expired, and its process ran on without putting it again. When the keep-alive ends or reports a TTL of 0, grant a new lease and put the key again.",
);

/// When a process last tried to release each lease and each key.
#[derive(Default)]
pub(super) struct LostRegistrations {
    revoked: FxHashMap<i64, Nanos>,
    deleted: FxHashMap<(Process, Blob), Nanos>,
}

impl LostRegistrations {
    pub(super) fn sent(&mut self, call: Sent, request: &Request) {
        let mut deleted = |key: &Blob| _ = self.deleted.insert((call.process, key.clone()), call.at);
        match request {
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

    pub(super) fn judge(&self, holdings: &Holdings, versions: &Versions, ending: &Ending<'_>, warnings: &mut Warnings) {
        let registrations = || holdings.entries.iter().filter(|entry| !entry.is_queued());
        let mut known = FxHashSet::default();
        let new_keys = registrations().filter(|entry| known.insert((entry.process, &entry.key)));
        let newest_key: FxHashMap<Process, Revision> = new_keys.map(|entry| (entry.process, entry.created.revision)).collect();
        let last_of_key: FxHashMap<&Blob, &Entry> = registrations().map(|entry| (&entry.key, entry)).collect();
        for entry in registrations().filter(|entry| std::ptr::eq(last_of_key[&entry.key], *entry)) {
            let (Some(expiry), Some(lease)) = (holdings.expiry(entry), holdings.leases.get(&entry.lease)) else { continue };
            let Some(renewed) = lease.renewed else { continue };
            let is_replaced =
                newest_key[&entry.process] > expiry.revision || versions.get(entry.key.as_bytes(), versions.newest()).is_some();
            // Clients renew a lease two or three times within its TTL, and so notice its end within half of that.
            let has_had_time = match lease.reported_expired {
                Some(reported) => ending.has_had(entry.process, reported, RECOVERY_MIN),
                None => ending.has_had(entry.process, expiry.at, lease.ttl / 2),
            };
            if has_had_time && !is_replaced && !self.is_released(entry, renewed) {
                warnings.add(&KIND, expiry.at, Anomaly { revision: Some(expiry.revision), ..describe(entry, lease, expiry.at, ending) });
            }
        }
    }

    fn is_released(&self, entry: &Entry, since: Nanos) -> bool {
        let is_deleted = self.deleted.get(&(entry.process, entry.key.clone())).is_some_and(|at| *at >= since);
        is_deleted || (entry.is_contested && self.revoked.contains_key(&entry.lease))
    }
}

fn describe(entry: &Entry, lease: &Lease, expired: Nanos, ending: &Ending<'_>) -> Anomaly {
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
        "The process ran for another {:.1} s with a healthy cluster, and the key stayed absent.",
        seconds(ending.healthy_since(expired))
    ));
    Anomaly { keys: vec![key], explanation, ..Anomaly::default() }
}
