//! Leases, and the locks that are made of them.

use super::Simulation;
use ticketcd_history::Blob;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome};
use ticketcd_history::request::{Compare, CompareTarget, Delete, Relation, Request, ResponseBody, lock_key};

/// A holder of a lock, or one that waits for it.
#[derive(Clone, Debug)]
pub struct LockHolder {
    /// The lock's key: `name/lease`.
    pub key: Blob,
    pub lease: i64,
    /// The condition that its key still exists.
    pub(super) fence: Compare,
    call: CallId,
}

impl Simulation {
    pub fn grant(&mut self, worker: u32, ttl: i64) -> i64 {
        let lease = self.etcd.cluster.next_lease;
        self.etcd.call(worker, Request::LeaseGrant { id: 0, ttl });
        lease
    }

    pub fn keep_alive(&mut self, worker: u32, lease: i64) {
        self.etcd.call(worker, Request::LeaseKeepAlive { id: lease });
    }

    /// A lease is renewed, and the response is that it does not exist.
    pub fn deny_lease(&mut self, worker: u32, lease: i64) {
        let outcome = CallOutcome::Refused { code: "NotFound".to_owned(), message: "etcdserver: requested lease not found".to_owned() };
        self.etcd.end_without_response(worker, &Request::LeaseKeepAlive { id: lease }, false, outcome);
    }

    /// A lease expires when its time is over, which passes now.
    pub fn expire(&mut self, lease: i64) {
        self.etcd.now = self.etcd.now.max(self.etcd.cluster.expires(lease).unwrap_or(0));
        self.expire_at_once(lease);
    }

    /// A lease expires now, its time over or not.
    pub fn expire_at_once(&mut self, lease: i64) {
        self.etcd.expire(lease);
    }

    /// A lease is revoked by its owner, with every key attached to it.
    pub fn revoke(&mut self, worker: u32, lease: i64) {
        self.etcd.call(worker, Request::LeaseRevoke { id: lease });
    }

    /// Requests the lock of an event: its key is written at once, and the oldest key holds it.
    pub fn ask_for_lock(&mut self, worker: u32, event: &str, ttl: i64) -> LockHolder {
        let lease = self.grant(worker, ttl);
        let request = Request::Lock { name: self.keys.lock(event), lease };
        let call = self.etcd.invoke((worker, Purpose::Purchase, Vec::new()), request.clone());
        self.etcd.execute(&request);
        let key = lock_key(&self.keys.lock(event), lease);
        let target = CompareTarget::CreateRevision(self.revision());
        let fence = Compare { key: key.clone(), range_end: Blob::default(), target, relation: Relation::Equal };
        LockHolder { key, lease, fence, call }
    }

    /// The lock is held: its holder receives the response.
    pub fn grant_lock(&mut self, lock: &LockHolder) {
        self.etcd.response(lock.call, self.etcd.revision(), ResponseBody::Lock { key: lock.key.clone() });
    }

    /// Requests a lock that is free, and gets it.
    pub fn lock(&mut self, worker: u32, event: &str, ttl: i64) -> LockHolder {
        let lock = self.ask_for_lock(worker, event, ttl);
        self.grant_lock(&lock);
        lock
    }

    /// The lock is released: its key is deleted.
    pub fn unlock(&mut self, worker: u32, lock: &LockHolder) {
        self.etcd.call(worker, Request::Delete(Delete { key: lock.key.clone(), ..Delete::default() }));
    }
}
