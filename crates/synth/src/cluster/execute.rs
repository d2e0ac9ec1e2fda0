//! How the simulated cluster executes requests: as etcd does.

use super::{Cluster, Lease};
use ticketcd_history::maintenance::MaintenanceResponse;
use ticketcd_history::request::{
    Compare, CompareTarget, Delete, KeyValue, Put, Range, RangeResponse, Relation, Request, ResponseBody, ResponseOp, RevisionFilter,
    SortOrder, SortTarget, Txn, TxnOp, TxnResponse, lock_key,
};
use ticketcd_history::{Blob, Nanos, Revision};

impl Cluster {
    /// Executes a request; `now` is the time by which the cluster counts leases.
    pub(crate) fn execute(&mut self, request: &Request, now: Nanos) -> ResponseBody {
        self.let_others_write();
        let body = match request {
            Request::Range(_) => self.execute_at(request, self.revision()),
            Request::Put(put) => ResponseBody::Put { prev_kv: self.put(put) },
            Request::Delete(delete) => {
                let (deleted, prev_kvs) = self.delete(delete);
                ResponseBody::Delete { deleted, prev_kvs }
            }
            Request::Txn(txn) => self.execute_branch(txn, self.succeeds(txn, self.revision())),
            Request::Compact(_) => ResponseBody::Compact,
            &Request::LeaseGrant { id, ttl } => {
                let id = if id == 0 { self.next_lease } else { id };
                self.next_lease += 1;
                self.leases.insert(id, Lease { ttl, renewed: now });
                ResponseBody::Lease { id, ttl }
            }
            &Request::LeaseKeepAlive { id } => {
                self.leases.entry(id).and_modify(|lease| lease.renewed = now);
                ResponseBody::Lease { id, ttl: self.leases.get(&id).map_or(0, |lease| lease.ttl) }
            }
            &Request::LeaseRevoke { id } => {
                self.end_lease(id);
                ResponseBody::Lease { id, ttl: 0 }
            }
            Request::Lock { name, lease } => {
                let key = lock_key(name, *lease);
                if self.keys.get(&key).is_none() {
                    self.keys.put(&key, Blob::default(), *lease);
                }
                ResponseBody::Lock { key }
            }
            Request::Unlock { key } => {
                self.keys.delete(key);
                ResponseBody::Unlock
            }
            &Request::LeaseTimeToLive { id, keys } => {
                let (ttl, granted) = self.leases.get(&id).map_or((-1, 0), |lease| (lease.ttl, lease.ttl));
                let attached = self.keys.all().into_iter().filter(|kv| keys && kv.lease == id);
                ResponseBody::LeaseTimeToLive { id, ttl, granted, keys: attached.map(|kv| kv.key).collect() }
            }
            Request::Leases => ResponseBody::Leases(self.lease_ids()),
            // Nothing else changes the key space, and no check judges its response.
            Request::Maintenance(_) | Request::Membership(_) | Request::Auth(_) | Request::Election(_) | Request::TrialWatch { .. } => {
                ResponseBody::Maintenance(MaintenanceResponse::Defragmented)
            }
        };
        self.keys.commit();
        body
    }

    /// Responds to a read-only request as a member at this revision would.
    pub(crate) fn execute_at(&self, request: &Request, revision: Revision) -> ResponseBody {
        match request {
            Request::Range(range) => ResponseBody::Range(self.read(range, revision)),
            Request::Txn(txn) => {
                let succeeded = self.succeeds(txn, revision);
                let read = |operation: &TxnOp| match operation {
                    TxnOp::Range(range) => Some(TxnResponse { revision, body: ResponseOp::Range(self.read(range, revision)) }),
                    _ => None,
                };
                ResponseBody::Txn { succeeded, responses: txn.branch(succeeded).iter().filter_map(read).collect() }
            }
            _ => ResponseBody::Compact,
        }
    }

    /// Whether the compares of a transaction hold at a revision: each for every key of its range, or for a key that does not exist.
    pub(crate) fn succeeds(&self, txn: &Txn, revision: Revision) -> bool {
        txn.compares.iter().all(|compare| match self.keys.range_at(&compare.key, &compare.range_end, revision).as_slice() {
            // etcd compares a key that does not exist as one with zeros; its value is never equal nor different.
            [] => !matches!(compare.target, CompareTarget::Value(_)) && compares(compare, &KeyValue::default()),
            found => found.iter().all(|kv| compares(compare, kv)),
        })
    }

    /// Executes one branch of a transaction, whatever its compares.
    pub(crate) fn execute_branch(&mut self, txn: &Txn, succeeded: bool) -> ResponseBody {
        self.let_others_write();
        let responses = txn.branch(succeeded).iter().map(|operation| self.apply(operation)).collect();
        self.keys.commit();
        ResponseBody::Txn { succeeded, responses }
    }

    /// Responds to a transaction of puts and deletions as if it had written the next revision, and executes nothing.
    pub(crate) fn pretend(&self, txn: &Txn) -> ResponseBody {
        let body = |operation: &TxnOp| match operation {
            TxnOp::Delete(delete) => {
                let deleted = self.keys.range(&delete.key, &delete.range_end).len() as i64;
                ResponseOp::Delete { deleted, prev_kvs: Vec::new() }
            }
            _ => ResponseOp::Put { prev_kv: None },
        };
        let responses = txn.success.iter().map(|operation| TxnResponse { revision: self.revision() + 1, body: body(operation) }).collect();
        ResponseBody::Txn { succeeded: true, responses }
    }

    /// One operation of a transaction. It sees what those before it wrote; the compares of a nested transaction do not.
    fn apply(&mut self, operation: &TxnOp) -> TxnResponse {
        let body = match operation {
            TxnOp::Range(range) => ResponseOp::Range(self.read(range, Revision::MAX)),
            TxnOp::Put(put) => ResponseOp::Put { prev_kv: self.put(put) },
            TxnOp::Delete(delete) => {
                let (deleted, prev_kvs) = self.delete(delete);
                ResponseOp::Delete { deleted, prev_kvs }
            }
            TxnOp::Txn(txn) => {
                let succeeded = self.succeeds(txn, self.revision());
                ResponseOp::Txn { succeeded, responses: txn.branch(succeeded).iter().map(|operation| self.apply(operation)).collect() }
            }
        };
        // A read before the first write names the revision before it.
        TxnResponse { revision: self.revision() + Revision::from(self.keys.has_changes()), body }
    }

    /// Returns the key as it was before, where that is requested.
    fn put(&mut self, put: &Put) -> Option<Box<KeyValue>> {
        let previous = |is_needed: bool| if is_needed { self.keys.get(&put.key) } else { None };
        let value = previous(put.ignore_value).map_or(&put.value, |kv| &kv.value).clone();
        let lease = previous(put.ignore_lease).map_or(put.lease, |kv| kv.lease);
        let prev_kv = previous(put.prev_kv).cloned().map(Box::new);
        self.keys.put(&put.key, value, lease);
        prev_kv
    }

    /// Returns how many keys were deleted and, where that is requested, what they were before.
    fn delete(&mut self, delete: &Delete) -> (i64, Vec<KeyValue>) {
        let kvs: Vec<KeyValue> = self.keys.range(&delete.key, &delete.range_end).into_iter().cloned().collect();
        kvs.iter().for_each(|kv| self.keys.delete(&kv.key));
        (kvs.len() as i64, if delete.prev_kv { kvs } else { Vec::new() })
    }

    fn read(&self, range: &Range, revision: Revision) -> RangeResponse {
        let revision = if range.revision <= 0 { revision } else { range.revision };
        let mut kvs: Vec<KeyValue> = self.keys.range_at(&range.key, &range.range_end, revision).into_iter().cloned().collect();
        let count = kvs.len() as i64;
        sort_and_filter(&mut kvs, range);
        let more = range.limit > 0 && kvs.len() as i64 > range.limit && !range.count_only;
        if more {
            kvs.truncate(range.limit as usize);
        }
        if range.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Blob::default());
        }
        if range.count_only {
            kvs.clear();
        }
        RangeResponse { kvs, more, count }
    }
}

/// As etcd does, before the limit; the count is that of the whole range.
fn sort_and_filter(kvs: &mut Vec<KeyValue>, range: &Range) {
    let within = |min, max, revision| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    if range.sort.order == SortOrder::None && range.revision_filter() == RevisionFilter::default() && range.limit > 0 {
        // Without a direction etcd reads one key more than the limit, in the order of the keys, and sorts those.
        kvs.truncate(range.limit as usize + 1);
    }
    let RevisionFilter { min_mod, max_mod, min_create, max_create } = range.revision_filter();
    kvs.retain(|kv| within(min_mod, max_mod, kv.mod_revision) && within(min_create, max_create, kv.create_revision));
    match range.sort.target {
        SortTarget::Key => kvs.sort_by(|one, other| one.key.cmp(&other.key)),
        SortTarget::Version => kvs.sort_by_key(|kv| kv.version),
        SortTarget::CreateRevision => kvs.sort_by_key(|kv| kv.create_revision),
        SortTarget::ModRevision => kvs.sort_by_key(|kv| kv.mod_revision),
        SortTarget::Value => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
    if range.sort.order == SortOrder::Descend {
        kvs.reverse();
    }
}

fn compares(compare: &Compare, kv: &KeyValue) -> bool {
    let ordering = match &compare.target {
        CompareTarget::Version(version) => kv.version.cmp(version),
        CompareTarget::CreateRevision(revision) => kv.create_revision.cmp(revision),
        CompareTarget::ModRevision(revision) => kv.mod_revision.cmp(revision),
        CompareTarget::Value(value) => kv.value.cmp(value),
        CompareTarget::Lease(lease) => kv.lease.cmp(lease),
    };
    match compare.relation {
        Relation::Equal => ordering.is_eq(),
        Relation::NotEqual => ordering.is_ne(),
        Relation::Greater => ordering.is_gt(),
        Relation::Less => ordering.is_lt(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ticketcd_history::run_info::RunInfo;

    fn put(key: &str, value: &str) -> TxnOp {
        TxnOp::Put(Put { key: key.into(), value: value.into(), ..Put::default() })
    }

    fn range(key: &str, range_end: &str) -> Range {
        Range { key: key.into(), range_end: range_end.into(), ..Range::default() }
    }

    #[test]
    fn operations_of_a_transaction_see_what_those_before_them_wrote() {
        let mut cluster = Cluster::new(&RunInfo::default(), usize::MAX);
        let delete = TxnOp::Delete(Delete { key: "a".into(), range_end: Blob::default(), ..Delete::default() });
        let read = || TxnOp::Range(range("a", "z"));
        let txn = Txn { success: vec![read(), put("b", "1"), read(), put("a", "1"), delete, read()], ..Txn::default() };
        let body = cluster.execute(&Request::Txn(txn), 0);
        let ResponseBody::Txn { succeeded, responses } = body else { panic!("{body:?}") };
        assert!(succeeded && cluster.revision() == 2);
        assert_eq!(responses.iter().map(|response| response.revision).collect::<Vec<_>>(), [1, 2, 2, 2, 2, 2]);
        let counts = responses.iter().filter_map(|response| match &response.body {
            ResponseOp::Range(range) => Some(range.count),
            _ => None,
        });
        assert_eq!(counts.collect::<Vec<_>>(), [0, 1, 1]);
    }

    #[test]
    fn a_compare_on_a_range_must_hold_for_every_key_and_on_a_missing_key_compares_zeros() {
        let mut cluster = Cluster::new(&RunInfo::default(), usize::MAX);
        cluster.execute_branch(&Txn { success: vec![put("a", "1"), put("b", "2")], ..Txn::default() }, true);
        let compare = |key: &str, range_end: &str, target| Compare {
            key: key.into(),
            range_end: range_end.into(),
            target,
            relation: Relation::Equal,
        };
        let holds = |compare: Compare| cluster.succeeds(&Txn { compares: vec![compare], ..Txn::default() }, cluster.revision());
        assert!(holds(compare("a", "c", CompareTarget::ModRevision(2))));
        assert!(!holds(compare("a", "c", CompareTarget::Value("1".into()))));
        assert!(holds(compare("x", "", CompareTarget::CreateRevision(0))));
        assert!(!holds(compare("x", "", CompareTarget::Value(Blob::default()))));
    }

    #[test]
    fn the_keys_of_a_lease_end_with_it() {
        let mut cluster = Cluster::new(&RunInfo::default(), usize::MAX);
        let body = cluster.execute(&Request::LeaseGrant { id: 0, ttl: 5 }, 1_000);
        let ResponseBody::Lease { id, .. } = body else { panic!("{body:?}") };
        assert_eq!(cluster.expires(id), Some(5_000_001_000));
        cluster.execute(&Request::Lock { name: "lock".into(), lease: id }, 0);
        assert_eq!((cluster.revision(), cluster.keys.all().len(), cluster.lease_ids().len()), (2, 1, 1));
        cluster.execute(&Request::LeaseRevoke { id }, 0);
        assert_eq!((cluster.revision(), cluster.keys.all().len(), cluster.lease_ids().len()), (3, 0, 0));
    }
}
