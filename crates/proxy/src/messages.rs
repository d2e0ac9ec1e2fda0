//! etcd's messages (`rpc.proto`, `kv.proto`, `v3lock.proto`) as the record has them. Fields are named in the order of their numbers.
//!
//! Each function returns none for a message that is malformed, or has a variant that is not known here.

use ticketcd_history::Blob;
use ticketcd_history::request::{
    Answer, AnswerBody, Compact, Delete, Guard, GuardTarget, KeyValue, Put, Range, RangeAnswer, Relation, Request, RevisionFilter, Sort,
    SortOrder, SortTarget, Txn, TxnAnswer, TxnAnswerBody, TxnOp,
};
use ticketcd_history::watch::{WatchEvent, WatchOptions};

use crate::protobuf::{Value, fields, numbered, one_of, repeated};

/// Transactions within each other that are read, at most: every reader of the record recurses into them.
const NESTING_MAX: u32 = 16;

pub(crate) type ReadRequest = fn(&[u8]) -> Option<Request>;

/// The methods that are recorded.
pub(crate) enum Method {
    /// One request, and one response; that of `RangeStream` in chunks.
    Unary(ReadRequest),
    KeepAlive,
    Watch,
}

impl Method {
    pub(crate) fn of(path: &[u8]) -> Option<Self> {
        Some(Self::Unary(match path {
            b"/etcdserverpb.KV/Range" => |message| range(message).map(Request::Range),
            b"/etcdserverpb.KV/RangeStream" => |message| Some(Request::Range(Range { stream: true, ..range(message)? })),
            b"/etcdserverpb.KV/Put" => |message| put(message).map(Request::Put),
            b"/etcdserverpb.KV/DeleteRange" => |message| delete(message).map(Request::Delete),
            b"/etcdserverpb.KV/Txn" => |message| txn(message, NESTING_MAX).map(Request::Txn),
            b"/etcdserverpb.KV/Compact" => |message| {
                numbered(message)
                    .map(|[revision, physical]| Request::Compact(Compact { revision: revision.signed(), physical: physical.is_set() }))
            },
            b"/etcdserverpb.Lease/LeaseGrant" => {
                |message| numbered(message).map(|[ttl, id]| Request::LeaseGrant { id: id.signed(), ttl: ttl.signed() })
            }
            b"/etcdserverpb.Lease/LeaseRevoke" => |message| numbered(message).map(|[id]| Request::LeaseRevoke { id: id.signed() }),
            b"/etcdserverpb.Lease/LeaseTimeToLive" => {
                |message| numbered(message).map(|[id, keys]| Request::LeaseTimeToLive { id: id.signed(), keys: keys.is_set() })
            }
            b"/etcdserverpb.Lease/LeaseLeases" => |_| Some(Request::Leases),
            b"/v3lockpb.Lock/Lock" => {
                |message| numbered(message).map(|[name, lease]| Request::Lock { name: blob(name), lease: lease.signed() })
            }
            b"/v3lockpb.Lock/Unlock" => |message| numbered(message).map(|[key]| Request::Unlock { key: blob(key) }),
            b"/etcdserverpb.Lease/LeaseKeepAlive" => return Some(Self::KeepAlive),
            b"/etcdserverpb.Watch/Watch" => return Some(Self::Watch),
            _ => return None,
        }))
    }
}

fn blob(value: Value<'_>) -> Blob {
    value.bytes.into()
}

/// The variant of an enum with this number.
fn variant<T: Copy>(variants: &[T], number: Value<'_>) -> Option<T> {
    variants.get(usize::try_from(number.unsigned).ok()?).copied()
}

fn range(message: &[u8]) -> Option<Range> {
    use SortTarget::{CreateRevision, Key, ModRevision, Version};
    let [key, end, limit, revision, order, target, serializable, keys_only, count_only, bounds @ ..] = numbered::<13>(message)?;
    let [min_mod, max_mod, min_create, max_create] = bounds.map(Value::signed);
    let filter = RevisionFilter { min_mod, max_mod, min_create, max_create };
    Some(Range {
        key: blob(key),
        range_end: blob(end),
        // For etcd a negative one is the newest, too.
        revision: revision.signed().max(0),
        limit: limit.signed(),
        serializable: serializable.is_set(),
        keys_only: keys_only.is_set(),
        count_only: count_only.is_set(),
        sort: Sort {
            order: variant(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend], order)?,
            target: variant(&[Key, Version, CreateRevision, ModRevision, SortTarget::Value], target)?,
        },
        filter: (filter != RevisionFilter::default()).then(|| Box::new(filter)),
        stream: false,
    })
}

fn put(message: &[u8]) -> Option<Put> {
    let [key, value, lease, flags @ ..] = numbered::<6>(message)?;
    let [prev_kv, ignore_value, ignore_lease] = flags.map(Value::is_set);
    Some(Put { key: blob(key), value: blob(value), lease: lease.signed(), prev_kv, ignore_value, ignore_lease })
}

fn delete(message: &[u8]) -> Option<Delete> {
    let [key, end, prev_kv] = numbered(message)?;
    Some(Delete { key: blob(key), range_end: blob(end), prev_kv: prev_kv.is_set() })
}

fn txn(message: &[u8], nesting: u32) -> Option<Txn> {
    let operation = |message: &[u8]| match one_of(message)? {
        (1, message) => range(message).map(TxnOp::Range),
        (2, message) => put(message).map(TxnOp::Put),
        (3, message) => delete(message).map(TxnOp::Delete),
        (4, message) => Some(TxnOp::Txn(Box::new(txn(message, nesting.checked_sub(1)?)?))),
        _ => None,
    };
    Some(Txn { guards: repeated(message, 1, guard)?, success: repeated(message, 2, operation)?, failure: repeated(message, 3, operation)? })
}

fn guard(message: &[u8]) -> Option<Guard> {
    const RANGE_END: u64 = 64;
    let [relation, target, key, version, created, modified, value, lease] = numbered(message)?;
    let target = match target.unsigned {
        0 => GuardTarget::Version(version.signed()),
        1 => GuardTarget::CreateRevision(created.signed()),
        2 => GuardTarget::ModRevision(modified.signed()),
        3 => GuardTarget::Value(blob(value)),
        4 => GuardTarget::Lease(lease.signed()),
        _ => return None,
    };
    let relation = variant(&[Relation::Equal, Relation::Greater, Relation::Less, Relation::NotEqual], relation)?;
    let range_end = repeated(message, RANGE_END, |end| Some(end.into()))?.pop().unwrap_or_default();
    Some(Guard { key: blob(key), range_end, target, relation })
}

pub(crate) fn keep_alive(message: &[u8]) -> Option<Request> {
    numbered(message).map(|[id]| Request::LeaseKeepAlive { id: id.signed() })
}

/// The response to a request; of `RangeStream`, one chunk.
pub(crate) fn answer(request: &Request, mut message: &[u8]) -> Option<Answer> {
    if matches!(request, Request::Range(range) if range.stream) {
        message = numbered::<1>(message)?[0].bytes;
    }
    let [header, second, third, fourth] = numbered(message)?;
    let body = match request {
        Request::Range(_) => AnswerBody::Range(range_answer(message)?),
        Request::Put(_) => AnswerBody::Put { prev_kv: previous(second)? },
        Request::Delete(_) => AnswerBody::Delete { deleted: second.signed(), prev_kvs: repeated(message, 3, key_value)? },
        Request::Txn(_) => AnswerBody::Txn { succeeded: second.is_set(), responses: responses(message, NESTING_MAX)? },
        Request::Compact(_) => AnswerBody::Compact,
        Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } => AnswerBody::Lease { id: second.signed(), ttl: third.signed() },
        Request::LeaseRevoke { id } => AnswerBody::Lease { id: *id, ttl: 0 },
        Request::LeaseTimeToLive { .. } => {
            let keys = repeated(message, 5, |key| Some(key.into()))?;
            AnswerBody::LeaseTimeToLive { id: second.signed(), ttl: third.signed(), granted: fourth.signed(), keys }
        }
        Request::Leases => AnswerBody::Leases(repeated(message, 2, |lease| numbered(lease).map(|[id]| id.signed()))?),
        Request::Lock { .. } => AnswerBody::Lock { key: blob(second) },
        Request::Unlock { .. } => AnswerBody::Unlock,
        Request::Maintenance(_) | Request::Membership(_) | Request::Auth(_) => return None,
    };
    let [_cluster, member, revision, term] = numbered(header.bytes)?;
    Some(Answer { member_id: member.unsigned, revision: revision.signed(), raft_term: term.unsigned, body })
}

/// Adds a chunk of `RangeStream` to those before it. Only the last one has a header, `more` and `count`.
pub(crate) fn join(before: Answer, mut chunk: Answer) -> Answer {
    if let (AnswerBody::Range(mut before), AnswerBody::Range(found)) = (before.body, &mut chunk.body) {
        before.kvs.append(&mut found.kvs);
        found.kvs = before.kvs;
    }
    chunk
}

fn revision_of(header: Value<'_>) -> Option<i64> {
    numbered(header.bytes).map(|[_cluster, _member, revision]| revision.signed())
}

fn range_answer(message: &[u8]) -> Option<RangeAnswer> {
    let [_header, _kvs, more, count] = numbered(message)?;
    Some(RangeAnswer { kvs: repeated(message, 2, key_value)?, more: more.is_set(), count: count.signed() })
}

fn responses(message: &[u8], nesting: u32) -> Option<Vec<TxnAnswer>> {
    repeated(message, 3, |response| {
        let (kind, message) = one_of(response)?;
        let [header, second] = numbered(message)?;
        let body = match kind {
            1 => TxnAnswerBody::Range(range_answer(message)?),
            2 => TxnAnswerBody::Put { prev_kv: previous(second)? },
            3 => TxnAnswerBody::Delete { deleted: second.signed(), prev_kvs: repeated(message, 3, key_value)? },
            4 => TxnAnswerBody::Txn { succeeded: second.is_set(), responses: responses(message, nesting.checked_sub(1)?)? },
            _ => return None,
        };
        Some(TxnAnswer { revision: revision_of(header)?, body })
    })
}

fn key_value(message: &[u8]) -> Option<KeyValue> {
    let [key, created, modified, version, value, lease] = numbered(message)?;
    Some(KeyValue {
        key: blob(key),
        value: blob(value),
        create_revision: created.signed(),
        mod_revision: modified.signed(),
        version: version.signed(),
        lease: lease.signed(),
    })
}

/// A field `prev_kv`. One that is there is not empty: it has a key.
fn previous(field: Value<'_>) -> Option<Option<Box<KeyValue>>> {
    if field.bytes.is_empty() { Some(None) } else { key_value(field.bytes).map(|kv| Some(Box::new(kv))) }
}

pub(crate) enum WatchRequest {
    Create { key: Blob, range_end: Blob, start_revision: i64, options: WatchOptions },
    Cancel { id: i64 },
    Progress,
}

pub(crate) fn watch_request(message: &[u8]) -> Option<WatchRequest> {
    const FILTERS: u64 = 5;
    let message = match one_of(message)? {
        (1, create) => create,
        (2, cancel) => return numbered(cancel).map(|[id]| WatchRequest::Cancel { id: id.signed() }),
        (3, _) => return Some(WatchRequest::Progress),
        _ => return None,
    };
    let [key, end, start, progress, _filters, previous, _id, fragment] = numbered(message)?;
    let mut options =
        WatchOptions { previous: previous.is_set(), progress: progress.is_set(), fragment: fragment.is_set(), ..WatchOptions::default() };
    fields(message, |number, value| {
        // Filters come packed, a byte each, or one by one.
        let single = value.is_number.then_some(value.unsigned);
        for filter in value.bytes.iter().copied().map(u64::from).chain(single).filter(|_| number == FILTERS) {
            options.no_put |= filter == 0;
            options.no_delete |= filter == 1;
        }
        Some(())
    })?;
    // etcd takes the empty key for the lowest one.
    let key = if key.bytes.is_empty() { [0].into() } else { blob(key) };
    Some(WatchRequest::Create { key, range_end: blob(end), start_revision: start.signed(), options })
}

pub(crate) struct WatchResponse {
    pub(crate) revision: i64,
    pub(crate) id: i64,
    pub(crate) is_created: bool,
    pub(crate) is_cancelled: bool,
    pub(crate) compact_revision: i64,
    pub(crate) reason: String,
    pub(crate) is_fragment: bool,
    pub(crate) events: Vec<WatchEvent>,
}

pub(crate) fn watch_response(message: &[u8]) -> Option<WatchResponse> {
    let event = |message: &[u8]| {
        let [kind, kv, before] = numbered(message)?;
        Some(WatchEvent { deleted: variant(&[false, true], kind)?, kv: key_value(kv.bytes)?, previous: previous(before)? })
    };
    let [header, id, created, cancelled, compacted, reason, fragment] = numbered(message)?;
    Some(WatchResponse {
        revision: revision_of(header)?,
        id: id.signed(),
        is_created: created.is_set(),
        is_cancelled: cancelled.is_set(),
        compact_revision: compacted.signed(),
        reason: String::from_utf8_lossy(reason.bytes).into_owned(),
        is_fragment: fragment.is_set(),
        events: repeated(message, 11, event)?,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, bytes.len() as u8], bytes].concat()
    }

    #[test]
    fn transactions_are_nested_up_to_a_limit() {
        let nested = |depth: u32| (0..depth).fold(Vec::new(), |inner, _| field(2, &field(4, &inner)));
        assert!(txn(&nested(NESTING_MAX), NESTING_MAX).is_some());
        assert!(txn(&nested(NESTING_MAX + 1), NESTING_MAX).is_none());
    }

    #[test]
    fn filters_are_read_packed_and_one_by_one() {
        let filters = |create: &[u8]| match watch_request(&field(1, create)) {
            Some(WatchRequest::Create { options, .. }) => (options.no_put, options.no_delete),
            _ => panic!("no watch"),
        };
        assert_eq!(filters(&field(5, &[0, 1])), (true, true));
        assert_eq!(filters(&field(5, &[])), (false, false));
        assert_eq!(filters(&[5 << 3, 0]), (true, false));
        assert_eq!(filters(&[5 << 3, 1]), (false, true));
    }

    proptest! {
        #[test]
        fn no_message_makes_it_panic(message in prop::collection::vec(0..40_u8, 0..40)) {
            let _ = (txn(&message, NESTING_MAX), answer(&Request::Txn(Txn::default()), &message));
            let _ = (watch_request(&message), watch_response(&message));
        }
    }
}
