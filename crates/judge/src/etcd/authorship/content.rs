//! What a request writes, compared with the events of a revision.

use std::hash::{BuildHasher, Hash, Hasher};

use itertools::Itertools;
use rustc_hash::FxBuildHasher;

use crate::core::excerpt::{excerpt, first_difference};
use crate::core::key_space::{KeyRange, Versions};
use crate::core::wrong_field::wrong_field;
use crate::etcd::calls::puts;
use ticketcd_history::election::ElectionRequest;
use ticketcd_history::request::{Delete, KeyValue, Put, Request, Response, ResponseBody, TxnOp, executed, lock_key};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Revision};

/// How the events of a revision differ from what a completed request did, in words; `None` if they do not. `before` is the key space before
/// the revision, if it is known.
pub(super) fn difference_to_response(
    request: &Request,
    response: &Response,
    events: &[WatchEvent],
    before: Option<(&Versions, Revision)>,
) -> Option<String> {
    if let (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) = (request, &response.body) {
        return difference(executed(txn, *succeeded, responses).map(|(operation, _)| operation), events, before);
    }
    difference(ways(request).iter().flatten().flat_map(|way| &way.operations), events, before)
}

/// A way in which a request can be executed.
pub(super) struct Way {
    /// Whether it is the way when all compares hold. A request without compares has only this one.
    pub(super) compares_held: bool,
    pub(super) operations: Vec<TxnOp>,
}

/// Ways of one branch that are enumerated, at most: each nested transaction can double them.
const WAYS_MAX: usize = 64;

/// The ways to execute a request that write; `None` if they cannot be enumerated.
pub(super) fn ways(request: &Request) -> Option<Vec<Way>> {
    let single = |operation| (vec![vec![operation]], Vec::new());
    let leased = |key, value: &Blob, lease| TxnOp::Put(Put { key, value: value.clone(), lease, ..Put::default() });
    let (if_held, otherwise) = match request {
        Request::Put(put) => single(TxnOp::Put(put.clone())),
        Request::Delete(delete) => single(TxnOp::Delete(delete.clone())),
        Request::Txn(txn) => (branches(&txn.success)?, branches(&txn.failure)?),
        // The member grants a lease itself, and names the key after it.
        Request::Lock { lease: 0, .. } => return None,
        Request::Lock { name, lease } => single(leased(lock_key(name, *lease), &Blob::default(), *lease)),
        Request::Unlock { key } => single(TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() })),
        Request::Election(request) => match &**request {
            ElectionRequest::Campaign { lease: 0, .. } => return None,
            ElectionRequest::Campaign { name, lease, value } => single(leased(lock_key(name, *lease), value, *lease)),
            ElectionRequest::Proclaim { leader, value } => single(leased(leader.key.clone(), value, leader.lease)),
            ElectionRequest::Resign { leader } => single(TxnOp::Delete(Delete { key: leader.key.clone(), ..Delete::default() })),
            ElectionRequest::Leader { .. } => return Some(Vec::new()),
        },
        _ => return Some(Vec::new()),
    };
    let ways = |compares_held, branches: Vec<_>| branches.into_iter().map(move |operations| Way { compares_held, operations });
    Some(ways(true, if_held).chain(ways(false, otherwise)).filter(|way| !way.operations.is_empty()).collect())
}

/// What operations may write, for each combination of branches of their nested transactions; `None` if there are too many.
fn branches(operations: &[TxnOp]) -> Option<Vec<Vec<TxnOp>>> {
    let mut ways: Vec<Vec<TxnOp>> = vec![Vec::new()];
    for operation in operations {
        match operation {
            TxnOp::Range(_) => {}
            TxnOp::Put(_) | TxnOp::Delete(_) => ways.iter_mut().for_each(|way| way.push(operation.clone())),
            TxnOp::Txn(txn) => {
                let nested = [branches(txn.branch(true))?, branches(txn.branch(false))?].concat();
                if ways.len() * nested.len() > WAYS_MAX {
                    return None;
                }
                ways = ways.iter().cartesian_product(&nested).map(|(way, next)| [way.as_slice(), next].concat()).collect();
            }
        }
    }
    Some(ways)
}

/// How the events of a revision differ from what was sent, in words; `None` if they do not. With the key space before the
/// revision, deletions and the fields that etcd counts (version, create revision) are compared, too.
pub(super) fn difference<'sent>(
    sent: impl IntoIterator<Item = &'sent TxnOp>,
    events: &[WatchEvent],
    before: Option<(&Versions, Revision)>,
) -> Option<String> {
    // The events that the operations so far account for.
    let mut applied = 0;
    for operation in sent {
        match operation {
            TxnOp::Range(_) | TxnOp::Txn(_) => {}
            TxnOp::Put(put) => {
                let Some(event) = events.get(applied) else { return Some(format!("the put of {} is missing", put.key.to_text())) };
                if let Some(difference) = put_difference(put, event, &events[..applied], before) {
                    return Some(difference);
                }
                applied += 1;
            }
            TxnOp::Delete(delete) => {
                let range = KeyRange::new(&delete.key, &delete.range_end);
                applied += events[applied..].iter().take_while(|event| event.deleted && range.contains(event.kv.key.as_bytes())).count();
                if let Some(kept) = first_kept(range, &events[..applied], before) {
                    return Some(format!("the deletion of {} is missing", kept.to_text()));
                }
            }
        }
    }
    let further = events.get(applied)?;
    let what = if further.deleted { "the deletion" } else { "a put" };
    Some(format!("it contains {what} of {}, which was not sent", further.kv.key.to_text()))
}

/// The last of these events that changes a key.
fn last_change<'log>(events: &'log [WatchEvent], key: &Blob) -> Option<&'log WatchEvent> {
    events.iter().rfind(|event| event.kv.key == *key)
}

/// A key of a range that exists after the first events of a revision. `None` also if the key space before the revision is unknown.
fn first_kept<'log>(range: KeyRange<'log>, applied: &'log [WatchEvent], before: Option<(&'log Versions, Revision)>) -> Option<&'log Blob> {
    let (versions, revision) = before?;
    let put = applied.iter().filter(|event| !event.deleted && range.contains(event.kv.key.as_bytes())).map(|event| &event.kv);
    let mut keys = versions.range(range, revision).chain(put).map(|kv| &kv.key);
    keys.find(|key| last_change(applied, key).is_none_or(|event| !event.deleted))
}

/// `applied` are the events of the revision before this one.
fn put_difference(put: &Put, event: &WatchEvent, applied: &[WatchEvent], before: Option<(&Versions, Revision)>) -> Option<String> {
    let name = || put.key.to_text();
    if event.kv.key != put.key {
        return Some(format!("it changes {} where {} was put", event.kv.key.to_text(), name()));
    }
    if event.deleted {
        return Some(format!("it deletes {}, which was put", name()));
    }
    if !put.ignore_value && event.kv.value != put.value {
        let (sent, stored) = (put.value.as_bytes(), event.kv.value.as_bytes());
        let around = first_difference(sent, stored);
        return Some(format!("{} was put as `{}` and stored as `{}`", name(), excerpt(sent, around), excerpt(stored, around)));
    }
    if !put.ignore_lease && event.kv.lease != put.lease {
        return Some(format!("{} was put with lease {:x} and stored with lease {:x}", name(), put.lease, event.kv.lease));
    }
    let (versions, revision) = before?;
    let previous = match last_change(applied, &put.key) {
        Some(earlier) => (!earlier.deleted).then_some(&earlier.kv),
        None => versions.get(put.key.as_bytes(), revision),
    };
    if put.ignore_value && previous.is_none_or(|kv| kv.value != event.kv.value) {
        return Some(format!("{} should have kept its value, but the value changed", name()));
    }
    if put.ignore_lease && previous.is_none_or(|kv| kv.lease != event.kv.lease) {
        return Some(format!("{} should have kept its lease, but has lease {:x}", name(), event.kv.lease));
    }
    // Whether the store may leave versions out is judged by `missing_version`.
    let version = if event.kv.version == 0 { 0 } else { previous.map_or(1, |kv| kv.version + 1) };
    let created = previous.map_or(revision + 1, |kv| kv.create_revision);
    let found = (event.kv.version, event.kv.create_revision);
    (found != (version, created)).then(|| {
        format!("{} must be version {version}, created at revision {created}; it is version {}, created at {}", name(), found.0, found.1)
    })
}

/// The first field that a request's put was stored with wrongly, in a sentence. It considers only keys that the request can change in one way.
pub(super) fn wrongly_stored_field(
    request: &Request,
    events: &[WatchEvent],
    (versions, revision): (&Versions, Revision),
) -> Option<String> {
    let is_only_change = |event: &&WatchEvent| !event.deleted && events.iter().filter(|other| other.kv.key == event.kv.key).count() == 1;
    events.iter().filter(is_only_change).find_map(|WatchEvent { kv, .. }| {
        let put = puts(request).filter(|put| put.key == kv.key).exactly_one().ok()?;
        let previous = versions.get(kv.key.as_bytes(), revision);
        let right = KeyValue {
            value: if put.ignore_value { previous?.value.clone() } else { put.value.clone() },
            lease: if put.ignore_lease { previous?.lease } else { put.lease },
            version: if kv.version == 0 { 0 } else { previous.map_or(1, |previous| previous.version + 1) },
            create_revision: previous.map_or(revision + 1, |previous| previous.create_revision),
            ..kv.clone()
        };
        (*kv != right).then(|| format!("A put was stored with {}.", wrong_field(kv, &right)))
    })
}

/// Describes the first put of a revision that has no version.
pub(super) fn missing_version(events: &[WatchEvent]) -> Option<String> {
    let put = events.iter().find(|event| !event.deleted && event.kv.version == 0)?;
    Some(format!("{} has version 0, which no existing key has", put.kv.key.to_text()))
}

/// A hash of the events of a revision, to find two with the same content.
pub(super) fn content_hash(events: &[WatchEvent]) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    for event in events {
        (event.deleted, &event.kv.key).hash(&mut hasher);
        if !event.deleted {
            (&event.kv.value, event.kv.lease).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// The look-up key of an attempt: its first put. `None` if it only deletes.
pub(super) fn sent_anchor(sent: &[TxnOp]) -> Option<u64> {
    sent.iter().find_map(|operation| match operation {
        TxnOp::Put(put) => Some(anchor(&put.key, (!put.ignore_value).then_some(&put.value))),
        TxnOp::Range(_) | TxnOp::Delete(_) | TxnOp::Txn(_) => None,
    })
}

/// The look-up keys of a revision: its first put, with its value or without it, for an attempt that keeps the value.
pub(super) fn event_anchors(events: &[WatchEvent]) -> Option<[u64; 2]> {
    let first = events.iter().find(|event| !event.deleted)?;
    Some([Some(&first.kv.value), None].map(|value| anchor(&first.kv.key, value)))
}

/// The name of the lock, if a revision is what a lock call writes.
pub(super) fn lock_name(events: &[WatchEvent]) -> Option<&[u8]> {
    let [WatchEvent { deleted: false, kv, .. }] = events else { return None };
    if kv.lease == 0 || !kv.value.is_empty() {
        return None;
    }
    kv.key.as_bytes().strip_suffix(lock_key(&Blob::default(), kv.lease).as_bytes())
}

fn anchor(key: &Blob, value: Option<&Blob>) -> u64 {
    FxBuildHasher.hash_one((key, value))
}
