//! Requests and responses at etcd's level. They know nothing of tickets, so that any etcd history can be judged.

use serde::{Deserialize, Serialize};

use crate::auth::{AuthRequest, AuthResponse};
use crate::coding::{is_default, recorded};
use crate::election::{ElectionRequest, ElectionResponse};
use crate::maintenance::{MaintenanceRequest, MaintenanceResponse};
use crate::membership::{MembershipRequest, MembershipResponse};
use crate::{Blob, Revision};

pub use crate::dictionary::KeyValue;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// A read of a key or a range.
    Range(Range),
    /// A write of one key.
    Put(Put),
    /// A deletion of a key or a range.
    Delete(Delete),
    /// Operations that are executed together.
    Txn(Txn),
    /// Old revisions are removed.
    Compact(Compact),
    /// A new lease with this time to live, in seconds. With the id 0 etcd chooses one.
    LeaseGrant { id: i64, ttl: i64 },
    /// A lease gets its whole time to live again.
    LeaseKeepAlive { id: i64 },
    /// The end of a lease and of every key attached to it.
    LeaseRevoke { id: i64 },
    /// etcd's own lock: it waits until it holds the lock and returns the key that proves it, `name/lease`. The key goes
    /// away with the lease, or by a plain deletion.
    Lock { name: Blob, lease: i64 },
    /// The end of a lock, or of waiting for it, by the key that holds it.
    Unlock { key: Blob },
    /// What is left of a lease, and the keys attached to it where they are requested.
    LeaseTimeToLive { id: i64, keys: bool },
    /// The ids of all leases.
    Leases,
    /// Of the maintenance service.
    Maintenance(MaintenanceRequest),
    /// Of the cluster service.
    Membership(MembershipRequest),
    /// Of the auth service.
    Auth(Box<AuthRequest>),
    /// Of the election service.
    Election(Box<ElectionRequest>),
    /// A watch that is closed as soon as the member has created it: it shows whether the user may watch these keys.
    TrialWatch { key: Blob, range_end: Blob },
}

recorded!(enum Request {
    0 => Range(value), 1 => Put(value), 2 => Delete(value), 3 => Txn(value), 4 => Compact(value), 5 => LeaseGrant { id, ttl },
    6 => LeaseKeepAlive { id }, 7 => LeaseRevoke { id }, 8 => Lock { name, lease }, 9 => Unlock { key }, 10 => LeaseTimeToLive { id, keys },
    11 => Leases, 12 => Maintenance(value), 13 => Membership(value), 14 => Auth(value), 15 => Election(value),
    16 => TrialWatch { key, range_end },
});

/// A compaction: revisions below this one can no longer be read, except what is newest at it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compact {
    pub revision: Revision,
    /// etcd responds only once the compaction has reached the disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub physical: bool,
}

recorded!(Compact { revision, physical });

/// A read of the keys in `[key, range_end)`; an empty `range_end` names the one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key; the byte 0 for "to the end".
    pub range_end: Blob,
    /// Read at this revision; 0 for the newest.
    pub revision: Revision,
    /// At most this many keys; 0 for all.
    pub limit: i64,
    /// May be served from the member's own state, which may be stale.
    pub serializable: bool,
    /// Without values.
    pub keys_only: bool,
    pub count_only: bool,
    /// The order of the keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sort: Sort,
    /// Bounds of the revisions of the keys. Kept apart, because hardly any read has them, and every transaction has reads.
    #[serde(default, skip_serializing_if = "is_default")]
    pub filter: Option<Box<RevisionFilter>>,
    /// Sent as `RangeStream` (etcd 3.7), and not within a transaction. Its chunks are recorded as one response.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stream: bool,
}

recorded!(Range { key, range_end, revision, limit; serializable, keys_only, count_only, sort, filter, stream });

impl Range {
    /// The bounds of the revisions of the keys; the default when none were requested.
    #[inline]
    pub fn revision_filter(&self) -> RevisionFilter {
        self.filter.as_deref().copied().unwrap_or_default()
    }
}

/// An order of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sort {
    pub order: SortOrder,
    pub target: SortTarget,
}

recorded!(Sort { order, target });

/// Which way keys are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SortOrder {
    /// As etcd keeps them: upwards by key.
    #[default]
    None,
    Ascend,
    Descend,
}

recorded!(number SortOrder { 0 => None, 1 => Ascend, 2 => Descend });

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    CreateRevision,
    /// The revision of its last write.
    ModRevision,
    Value,
}

recorded!(number SortTarget { 0 => Key, 1 => Version, 2 => CreateRevision, 3 => ModRevision, 4 => Value });

/// Bounds of revisions, each included; 0 for none. etcd applies them before the limit; the count of the response is that of the
/// range without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionFilter {
    /// Written last at this revision or later.
    pub min_mod: Revision,
    /// Written last at this revision or earlier.
    pub max_mod: Revision,
    /// Created at this revision or later.
    pub min_create: Revision,
    /// Created at this revision or earlier.
    pub max_create: Revision,
}

recorded!(RevisionFilter { min_mod, max_mod, min_create, max_create });

/// A write of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: Blob,
    pub value: Blob,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
    /// The response names what the key was before.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_kv: bool,
    /// The key keeps its value; an error when it does not exist.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_value: bool,
    /// The key keeps its lease; an error when it does not exist.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_lease: bool,
}

recorded!(Put { key, value; lease, prev_kv, ignore_value, ignore_lease });

/// A deletion of the keys in `[key, range_end)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key.
    pub range_end: Blob,
    /// The response names what the keys were before.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prev_kv: bool,
}

recorded!(Delete { key, range_end, prev_kv });

/// A transaction: when every compare holds the `success` operations are executed, else the `failure` ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    #[serde(rename = "guards")]
    pub compares: Vec<Compare>,
    /// What is done when all of them hold.
    pub success: Vec<TxnOp>,
    pub failure: Vec<TxnOp>,
}

recorded!(Txn { compares, success, failure });

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOp {
    Range(Range),
    Put(Put),
    Delete(Delete),
    /// A transaction of its own. Its compares are evaluated before anything of the outer one is executed; its reads see what
    /// the operations before it wrote (`compareToPath` and `applyTxn` in etcd's `apply.go`).
    Txn(Box<Txn>),
}

recorded!(enum TxnOp { 0 => Range(value), 1 => Put(value), 2 => Delete(value), 3 => Txn(value) });

/// A condition of a transaction. With a `range_end` it must hold for every key of the range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key.
    pub range_end: Blob,
    pub target: CompareTarget,
    pub relation: Relation,
}

recorded!(Compare { key, range_end, target, relation });

/// What a compare compares, with the value it is compared to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareTarget {
    /// Times the key was written since it was created; 0 when it does not exist.
    Version(i64),
    /// Revision of its creation; 0 when it does not exist.
    CreateRevision(Revision),
    /// Revision of its last write; 0 when it does not exist.
    ModRevision(Revision),
    Value(Blob),
    Lease(i64),
}

recorded!(enum CompareTarget {
    0 => Version(value), 1 => CreateRevision(value), 2 => ModRevision(value), 3 => Value(value), 4 => Lease(value),
});

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    Equal,
    NotEqual,
    /// The key's is greater.
    Greater,
    /// The key's is less.
    Less,
}

recorded!(number Relation { 0 => Equal, 1 => NotEqual, 2 => Greater, 3 => Less });

/// A response, with the header every response of etcd carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The id of the member that responded, as it reports.
    pub member_id: u64,
    /// The revision of the key space when the response was made; for a write, the write's own.
    pub revision: Revision,
    pub raft_term: u64,
    pub body: ResponseBody,
}

recorded!(Response { member_id, revision, raft_term, body });

/// The content of a response, without its header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResponseBody {
    /// To a read.
    Range(RangeResponse),
    /// To a write of one key.
    Put {
        /// The key as it was before, where that was requested and the key existed.
        #[serde(default, skip_serializing_if = "is_default")]
        prev_kv: Option<Box<KeyValue>>,
    },
    /// To a deletion.
    Delete {
        /// How many keys were deleted.
        deleted: i64,
        /// The keys as they were before, where that was requested.
        #[serde(default, skip_serializing_if = "is_default")]
        prev_kvs: Vec<KeyValue>,
    },
    /// To a transaction: one response for each operation of the branch that was taken.
    Txn { succeeded: bool, responses: Vec<TxnResponse> },
    /// To a compaction.
    Compact,
    /// To a lease call: the lease, and the seconds granted or left. 0 or less from a keep-alive means that the lease is gone.
    Lease { id: i64, ttl: i64 },
    /// To a lock: the key that holds it, `name/lease` with the lease in hexadecimal.
    Lock { key: Blob },
    /// To the end of a lock.
    Unlock,
    /// What is left of a lease.
    LeaseTimeToLive {
        id: i64,
        /// Seconds left; -1 when there is no such lease.
        ttl: i64,
        /// Seconds granted.
        granted: i64,
        /// The keys attached to it, where they were requested.
        keys: Vec<Blob>,
    },
    /// The ids of all leases.
    Leases(Vec<i64>),
    /// Of the maintenance service.
    Maintenance(MaintenanceResponse),
    /// Of the cluster service.
    Membership(MembershipResponse),
    /// Of the auth service.
    Auth(AuthResponse),
    /// Of the election service.
    Election(Box<ElectionResponse>),
    /// To a trial watch.
    WatchCreated,
}

recorded!(enum ResponseBody {
    0 => Range(value), 1 => Put { ; prev_kv }, 2 => Delete { deleted, prev_kvs }, 3 => Txn { succeeded, responses }, 4 => Compact,
    5 => Lease { id, ttl }, 6 => Lock { key }, 7 => Unlock, 8 => LeaseTimeToLive { id, ttl, granted, keys }, 9 => Leases(value),
    10 => Maintenance(value), 11 => Membership(value), 12 => Auth(value), 13 => Election(value), 14 => WatchCreated,
});

/// The response to one operation of a transaction, with its own header revision: a read before a put in the same
/// transaction names the revision before the put.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnResponse {
    /// The sub-header's revision.
    pub revision: Revision,
    pub body: ResponseOp,
}

recorded!(TxnResponse { revision, body });

/// The content of the response to one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResponseOp {
    /// To a read.
    Range(RangeResponse),
    /// To a write of one key.
    Put {
        /// The key as it was before, where that was requested and the key existed.
        #[serde(default, skip_serializing_if = "is_default")]
        prev_kv: Option<Box<KeyValue>>,
    },
    /// To a deletion.
    Delete {
        /// How many keys were deleted.
        deleted: i64,
        /// The keys as they were before, where that was requested.
        #[serde(default, skip_serializing_if = "is_default")]
        prev_kvs: Vec<KeyValue>,
    },
    /// To a transaction of its own: one response for each operation of the branch that was taken.
    Txn { succeeded: bool, responses: Vec<TxnResponse> },
}

recorded!(enum ResponseOp {
    0 => Range(value), 1 => Put { ; prev_kv }, 2 => Delete { deleted, prev_kvs }, 3 => Txn { succeeded, responses },
});

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResponse {
    /// The keys, in order.
    pub kvs: Vec<KeyValue>,
    /// Whether there are more behind the limit.
    pub more: bool,
    /// How many keys the range holds, without the limit.
    pub count: i64,
}

recorded!(RangeResponse { kvs, more, count });

/// The read of a single key.
pub fn get(key: Blob) -> Range {
    Range { key, ..Range::default() }
}

/// The read of every key that begins with `prefix`.
pub fn scan(prefix: Blob) -> Range {
    Range { range_end: prefix_end(prefix.as_bytes()), key: prefix, ..Range::default() }
}

/// A write without a lease.
pub fn put(key: Blob, value: Blob) -> Put {
    Put { key, value, ..Put::default() }
}

/// The deletion of what a read would find.
pub fn delete(Range { key, range_end, .. }: Range) -> Delete {
    Delete { key, range_end, ..Delete::default() }
}

/// The end of the range of all keys that begin with `prefix`, as etcd counts ranges: the first key after them, or the single
/// byte 0 ("to the end of the key space") if there is none.
pub fn prefix_end(prefix: &[u8]) -> Blob {
    match prefix.iter().rposition(|byte| *byte < 0xff) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat().into(),
        None => Blob::from([0]),
    }
}

/// The key by which etcd's lock service holds a lock, or waits for it: the name, and the lease in hexadecimal.
pub fn lock_key(name: &Blob, lease: i64) -> Blob {
    [name.as_bytes(), b"/", lease_in_hex(lease).as_bytes()].concat().into()
}

/// A lease id as Go's `%x` prints it: a negative id has a minus sign, where Rust would print its two's complement.
pub(crate) fn lease_in_hex(lease: i64) -> String {
    format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs())
}

impl Request {
    /// A compaction at this revision, acknowledged once it is committed.
    pub fn compact(revision: Revision) -> Self {
        Self::Compact(Compact { revision, physical: false })
    }

    /// Whether the request can write to the key space.
    pub fn may_write(&self) -> bool {
        match self {
            Self::Put(_) | Self::Delete(_) | Self::LeaseRevoke { .. } | Self::Lock { .. } | Self::Unlock { .. } => true,
            Self::Txn(txn) => txn.operations().any(|operation| !matches!(operation, TxnOp::Range(_))),
            Self::Election(request) => !matches!(**request, ElectionRequest::Leader { .. }),
            _ => false,
        }
    }

    /// The name and the lease of a lock or a campaign. Within the server either is several requests: it puts its key, then reads and waits.
    pub fn queues_at(&self) -> Option<(&Blob, i64)> {
        match self {
            Self::Lock { name, lease } => Some((name, *lease)),
            Self::Election(request) => match &**request {
                ElectionRequest::Campaign { name, lease, .. } => Some((name, *lease)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Whether the response comes through consensus: a serializable range may be stale, and a transaction of serializable
    /// ranges only is one too. So is one without any operation: etcd decides by each operation whether consensus is needed.
    pub fn is_linearizable(&self) -> bool {
        match self {
            Self::Range(range) => !range.serializable && range.revision <= 0,
            Self::Put(_) | Self::Delete(_) => true,
            Self::Txn(txn) => !txn.is_serializable(),
            _ => false,
        }
    }
}

impl Txn {
    /// A put of a key that must not exist, as a Kubernetes API server sends it. Some stores take no other shapes than this and [`Self::change`].
    pub fn create(put: Put) -> Self {
        Self { failure: Vec::new(), ..Self::change(&put.key.clone(), 0, TxnOp::Put(put)) }
    }

    /// A put or a deletion of a key that was last written at a revision, and otherwise a read of it, as a Kubernetes API server sends it.
    pub fn change(key: &Blob, seen: Revision, operation: TxnOp) -> Self {
        let compare =
            Compare { key: key.clone(), range_end: Blob::default(), target: CompareTarget::ModRevision(seen), relation: Relation::Equal };
        Self {
            compares: vec![compare],
            success: vec![operation],
            failure: vec![TxnOp::Range(Range { key: key.clone(), ..Range::default() })],
        }
    }

    /// The operations that are executed when the compares hold, or do not hold.
    pub fn branch(&self, succeeded: bool) -> &[TxnOp] {
        if succeeded { &self.success } else { &self.failure }
    }

    /// The operations of both branches that are no transaction themselves, those of nested transactions included.
    pub fn operations(&self) -> impl Iterator<Item = &TxnOp> {
        let mut innermost = self.success.iter().chain(&self.failure);
        let mut outer = Vec::new();
        std::iter::from_fn(move || {
            loop {
                match innermost.next() {
                    None => innermost = outer.pop()?,
                    Some(TxnOp::Txn(txn)) => outer.push(std::mem::replace(&mut innermost, txn.success.iter().chain(&txn.failure))),
                    Some(operation) => return Some(operation),
                }
            }
        })
    }

    /// Whether etcd serves it from the member's own state. It decides by each operation, and a nested transaction counts as one
    /// that needs consensus (`isTxnSerializable` in etcd's `v3_server.go`).
    fn is_serializable(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|operation| matches!(operation, TxnOp::Range(range) if range.serializable))
    }
}

/// The operations that a completed transaction executed, each with its response; those of nested transactions in their place.
/// Stops where there are more operations than responses.
pub fn executed<'call>(txn: &'call Txn, succeeded: bool, responses: &'call [TxnResponse]) -> CarriedOut<'call> {
    CarriedOut { innermost: (txn.branch(succeeded).iter(), responses.iter()), outer: Vec::new() }
}

#[derive(Clone, Debug)]
pub struct CarriedOut<'call> {
    innermost: Left<'call>,
    outer: Vec<Left<'call>>,
}

/// What is left of a branch: its operations, and their responses.
type Left<'call> = (std::slice::Iter<'call, TxnOp>, std::slice::Iter<'call, TxnResponse>);

impl<'call> Iterator for CarriedOut<'call> {
    type Item = (&'call TxnOp, &'call TxnResponse);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match (self.innermost.0.next(), self.innermost.1.next()) {
                (Some(TxnOp::Txn(txn)), Some(TxnResponse { body: ResponseOp::Txn { succeeded, responses }, .. })) => {
                    let nested = (txn.branch(*succeeded).iter(), responses.iter());
                    self.outer.push(std::mem::replace(&mut self.innermost, nested));
                }
                (Some(operation), Some(response)) => return Some((operation, response)),
                _ => self.innermost = self.outer.pop()?,
            }
        }
    }
}

impl Response {
    /// Whether the completed request wrote: it then is the author of the revision its header names.
    pub fn wrote(&self) -> bool {
        match &self.body {
            ResponseBody::Put { .. } => true,
            ResponseBody::Delete { deleted, .. } => *deleted > 0,
            ResponseBody::Txn { responses, .. } => responses.iter().any(TxnResponse::wrote),
            // A lock writes its key, but responds with the revision at which it came to hold it. The end of a lock deletes its key,
            // if there was one.
            _ => false,
        }
    }
}

impl TxnResponse {
    #[inline]
    pub fn wrote(&self) -> bool {
        match &self.body {
            ResponseOp::Put { .. } => true,
            ResponseOp::Delete { deleted, .. } => *deleted > 0,
            ResponseOp::Range(_) => false,
            ResponseOp::Txn { responses, .. } => Self::any_wrote(responses),
        }
    }

    /// Apart, so that the question for one operation is asked without a call.
    fn any_wrote(responses: &[Self]) -> bool {
        responses.iter().any(Self::wrote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_next_key() {
        assert_eq!(prefix_end(b"a:").as_bytes(), b"a;");
        assert_eq!(prefix_end(&[b'a', 0xff]).as_bytes(), b"b");
        assert_eq!(prefix_end(b"").as_bytes(), [0]);
    }
}
