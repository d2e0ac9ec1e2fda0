//! Locks: a write under the lock of an event is applied while its client holds the lock.
//!
//! * The oldest key of a lock holds it (etcd's Lock API: the lowest create revision).
//! * A *fenced* write (which compares that its client's lock key exists) is applied only while that key exists and is the
//!   oldest: otherwise etcd or the strategy violates mutual exclusion.
//! * A write that is not fenced may be applied after its client lost the lock: a lock with a lease cannot prevent that
//!   (Kleppmann, “How to do distributed locking”; Jepsen, etcd 3.4.3). That is counted, not rejected: `oversell`,
//!   `conservation` and `ledger` detect its effects.
//! * `leases` verifies that the lease of a lock key lives for the granted time.
//!
//! What is not judged: writes whose responses were lost; revisions after a gap in the log.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::{anomaly, event_by_id, gaps};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::verdict::Finding;
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, ResponseBody, Txn, TxnOp};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision, seconds};
use ticketcd_model::{Keyspace, ShopKey};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Locks.as_str(),
    promise: "A write that is protected by a fenced lock succeeds only for the client that holds the lock.",
    source: "etcd's lock API (the oldest key holds the lock); Kleppmann, “How to do distributed locking”",
    kinds: &[&FENCE_PASSED],
    online: true,
    ..super::SHOP_CHECK
};

pub static LOCKS_GRANTED: Evidence = Evidence::new(&CHECK, "locks_granted");
pub static WRITES_AFTER_LOCK_WAS_LOST: Evidence = Evidence::new(&CHECK, "writes_after_lock_was_lost");

pub static FENCE_PASSED: AnomalyKind = AnomalyKind::new("fence_passed", "A client wrote under a fenced lock that it did not hold.")
    .with_details("Compare the lock key's create_revision in every transaction that the lock protects.");

#[derive(Default)]
pub struct Locks {
    run_tag: Box<str>,
    keys: Keyspace,
    lock_prefix: Blob,
    /// By event: the keys of its lock. The first holds it.
    queues: FxHashMap<Blob, BTreeSet<LockKey>>,
    /// The revision that created each of these keys.
    created: FxHashMap<Blob, Revision>,
    /// The lock that each worker last acquired.
    held: FxHashMap<u32, Blob>,
    /// Acknowledged purchases that the log has not reached, by revision.
    waiting: FxHashMap<Revision, Written>,
    /// The holders of the locks before each revision that wrote purchases and whose call has not ended yet.
    unclaimed: FxHashMap<Revision, Holders>,
    anomalies: Anomalies,
    granted: u64,
    fenced: u64,
    unfenced: u64,
    /// Unfenced writes after their lock was lost, and the first of them in words.
    after_loss: u64,
    lost: Option<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LockKey {
    /// The revision that created it.
    since: Revision,
    /// What follows `lock:`.
    name: Blob,
}

/// Events, each with the key that holds its lock, if any does.
type Holders = Vec<(Blob, Option<LockKey>)>;

/// A purchase that was acknowledged.
struct Written {
    order: OrderKey,
    event: Blob,
    /// The lock key that its client relies on, and whether the write compared it.
    lock: Blob,
    is_fenced: bool,
    at: Nanos,
}

impl Locks {
    pub fn new(info: &RunInfo) -> Self {
        let keys = Keyspace::new(info.prefix.as_str());
        Self { run_tag: info.run_tag.as_str().into(), lock_prefix: keys.lock(""), keys, ..Self::default() }
    }

    fn call(&mut self, invoke: &Invoke, returned: &Return) {
        let worker = invoke.id.worker;
        let CallOutcome::Ok(response) = &returned.outcome else { return };
        match (&invoke.request, &response.body) {
            // An availability probe takes a lock too, and buys nothing.
            (Request::Lock { .. }, ResponseBody::Lock { key }) if invoke.purpose != Purpose::Settle => {
                self.granted += 1;
                self.held.insert(worker, key.clone());
            }
            (Request::Delete(delete), _) if self.held.get(&worker) == Some(&delete.key) => {
                self.held.remove(&worker);
            }
            (Request::Txn(txn), ResponseBody::Txn { succeeded: true, .. }) if response.wrote() => {
                let holders = self.unclaimed.remove(&response.revision);
                let Some(written) = self.written(invoke, txn, returned.done) else { return };
                match holders {
                    Some(holders) => self.check_lock_was_held(response.revision, &written, &holders),
                    None => drop(self.waiting.insert(response.revision, written)),
                }
            }
            _ => {}
        }
    }

    /// The purchase that a transaction writes, if its client relies on a lock.
    fn written(&self, invoke: &Invoke, txn: &Txn, at: Nanos) -> Option<Written> {
        let order = *invoke.orders.first()?;
        let is_lock = |key: &&Blob| key.as_bytes().starts_with(self.lock_prefix.as_bytes());
        let fence = txn.compares.iter().map(|compare| &compare.key).find(is_lock).cloned();
        let is_fenced = fence.is_some();
        let lock = fence.or_else(|| self.held.get(&invoke.id.worker).cloned())?;
        txn.success.iter().find_map(|operation| {
            let TxnOp::Put(put) = operation else { return None };
            let ShopKey::Purchase { event, .. } = self.keys.parse(put.key.as_bytes())? else { return None };
            Some(Written { order, event: event.into(), lock: lock.clone(), is_fenced, at })
        })
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        let mut holders = Holders::new();
        for change in replay::changes(revision) {
            let ShopChange::Purchases { event, added, .. } = change else { continue };
            // Before the first lock there is no holder to compare a purchase with.
            if self.applies() && !added.is_empty() && holders.iter().all(|(of, _)| of != event) {
                holders.push((event.clone(), self.queues.get(event).and_then(BTreeSet::first).cloned()));
            }
        }
        if !holders.is_empty() {
            match self.waiting.remove(&revision.revision) {
                Some(written) => self.check_lock_was_held(revision.revision, &written, &holders),
                None => drop(self.unclaimed.insert(revision.revision, holders)),
            }
        }
        for change in replay::changes(revision) {
            let ShopChange::Lock { name, held } = change else { continue };
            let text = name.to_text();
            let Some((event, _)) = text.rsplit_once('/') else { continue };
            let queue = self.queues.entry(event.into()).or_default();
            if *held {
                // A key that is written again keeps its create revision.
                let since = *self.created.entry(name.clone()).or_insert(revision.revision);
                queue.insert(LockKey { since, name: name.clone() });
            } else if let Some(since) = self.created.remove(name) {
                queue.remove(&LockKey { since, name: name.clone() });
            }
        }
    }

    /// Compares a purchase with the holder of the lock before its revision.
    fn check_lock_was_held(&mut self, revision: Revision, written: &Written, holders: &Holders) {
        let Some((_, holder)) = holders.iter().find(|(event, _)| *event == written.event) else { return };
        self.fenced += u64::from(written.is_fenced);
        self.unfenced += u64::from(!written.is_fenced);
        let instead = match holder {
            Some(holder) if self.keys.lock(holder.name.to_text()) == written.lock => return,
            Some(holder) => format!("lock:{} held it, since revision {}", holder.name.to_text(), holder.since),
            None => "no client held it".to_owned(),
        };
        let id = OrderId { run: self.run_tag.clone(), key: written.order }.to_string();
        let (lock, event) = (written.lock.to_text(), written.event.to_text());
        if written.is_fenced {
            let condition = Phrase::from(format!("{lock} still held the lock of ")) + event_by_id(&event);
            let explanation = vec![
                Phrase::from(format!("Order {id} was written at revision {revision} on the condition that "))
                    + condition
                    + format!(", but {instead}."),
                format!("It was acknowledged at {:.3} s: two clients were in the critical section at once.", seconds(written.at)).into(),
            ];
            let anomaly = anomaly(Some(revision), std::slice::from_ref(&written.lock), vec![id], explanation);
            self.anomalies.add(&FENCE_PASSED, written.at, anomaly);
        } else {
            self.after_loss += 1;
            let first =
                || format!("The first is order {id}, at revision {revision}: it relied on {lock} for event {event}, but {instead}.");
            self.lost.get_or_insert_with(first);
        }
    }
}

impl Check for Locks {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, Some(returned)) => self.call(invoke, returned),
            Observation::Revision(revision) if !revision.after_hole => self.revision(revision),
            _ => {}
        }
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Call | ObservationKind::Revision)
    }

    fn applies(&self) -> bool {
        self.granted > 0 || !self.queues.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let is_idle = self.granted > 0 && self.fenced + self.unfenced == 0;
        let mut reasons: Vec<String> = is_idle.then(|| "Nothing was written under a lock.".to_owned()).into_iter().collect();
        reasons.extend(gaps(end, 0));
        let counts = evidence([
            (LOCKS_GRANTED.name, self.granted),
            ("fenced_writes", self.fenced),
            ("unfenced_writes", self.unfenced),
            (WRITES_AFTER_LOCK_WAS_LOST.name, self.after_loss),
        ]);
        let finding = self.anomalies.into_finding(&CHECK, counts, reasons);
        let remark = |first| format!("{} writes without a fence were applied after their lock was lost. {first}", self.after_loss);
        finding.or_remark(self.lost.map(remark))
    }
}
