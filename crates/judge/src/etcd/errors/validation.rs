//! What follows from a request alone, whatever the key space is.

use rustc_hash::FxHashSet;

use crate::core::key_space::KeyRange;
use crate::etcd::calls::{deletions, puts, ranges};
use ticketcd_history::Blob;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Delete, Put, Request, Txn, TxnOp};

/// Whether a request has anything that the error can be about.
pub(super) fn may_reject(request: &Request, error: ApiError) -> bool {
    match (error, request) {
        // Within the server a lock is several requests, which are not recorded.
        (ApiError::Compacted | ApiError::LeaseNotFound, Request::Lock { .. } | Request::Election(_)) => true,
        (ApiError::Compacted | ApiError::FutureRevision, Request::Compact(_)) => true,
        (ApiError::Compacted, _) => ranges(request).any(|range| range.revision > 0 || range.stream),
        (ApiError::FutureRevision, _) => ranges(request).any(|range| range.revision > 0),
        (ApiError::KeyNotFound, _) => puts(request).any(|put| put.ignore_value || put.ignore_lease),
        (ApiError::LeaseNotFound, Request::LeaseKeepAlive { .. } | Request::LeaseRevoke { .. } | Request::LeaseTimeToLive { .. }) => true,
        (ApiError::LeaseNotFound, _) => puts(request).any(|put| put.lease != 0),
        (ApiError::LeaseExists, _) => matches!(request, Request::LeaseGrant { id, .. } if *id != 0),
        (ApiError::DuplicateKey, Request::Txn(txn)) => [&txn.success, &txn.failure].into_iter().any(|branch| may_change_twice(branch)),
        (ApiError::DuplicateKey, _) => false,
        (ApiError::EmptyKey, Request::Txn(txn)) if has_empty_compare(txn) => true,
        (ApiError::EmptyKey, Request::Unlock { key }) => key.is_empty(),
        (ApiError::EmptyKey, _) => {
            let mut keys = ranges(request).map(|range| &range.key).chain(puts(request).map(|put| &put.key));
            keys.any(Blob::is_empty) || deletions(request).any(|delete| delete.key.is_empty())
        }
        (ApiError::ValueProvided | ApiError::LeaseProvided, _) => puts(request).any(|put| invalid_put(put) == Some(error)),
    }
}

/// The error that a request must fail with, where that is plain: within nested transactions etcd's validation has gaps.
pub(super) fn must_reject(request: &Request) -> Option<ApiError> {
    match request {
        Request::Range(range) if range.key.is_empty() => Some(ApiError::EmptyKey),
        Request::Delete(delete) if delete.key.is_empty() => Some(ApiError::EmptyKey),
        Request::Put(put) => invalid_put(put),
        Request::Txn(txn) => invalid_branch(&txn.success).or_else(|| invalid_branch(&txn.failure)),
        _ => None,
    }
}

fn invalid_put(put: &Put) -> Option<ApiError> {
    if put.key.is_empty() {
        Some(ApiError::EmptyKey)
    } else if put.ignore_value && !put.value.is_empty() {
        Some(ApiError::ValueProvided)
    } else {
        (put.ignore_lease && put.lease != 0).then_some(ApiError::LeaseProvided)
    }
}

fn invalid_branch(branch: &[TxnOp]) -> Option<ApiError> {
    // Every transaction comes through here, so puts are compared by hash, and only deletions with every other operation.
    let mut put_keys = FxHashSet::default();
    let mut deletions: Vec<&TxnOp> = Vec::new();
    for (index, operation) in branch.iter().enumerate() {
        let is_duplicate = match operation {
            TxnOp::Put(put) => !put_keys.insert(&put.key) || deletions.iter().any(|deletion| conflicts(deletion, operation)),
            TxnOp::Delete(_) if !is_open_ended(operation) => {
                deletions.push(operation);
                !put_keys.is_empty() && branch[..index].iter().any(|earlier| conflicts(earlier, operation))
            }
            _ => false,
        };
        if is_duplicate {
            return Some(ApiError::DuplicateKey);
        }
        if let TxnOp::Put(put) = operation
            && let Some(error) = invalid_put(put)
        {
            return Some(error);
        }
    }
    None
}

/// etcd's validation takes the range end of such a deletion for a key, and finds no overlap.
fn is_open_ended(operation: &TxnOp) -> bool {
    matches!(operation, TxnOp::Delete(delete) if delete.range_end.as_bytes() == [0])
}

/// Whether two of the writes of a branch, at any depth, are of the same key.
fn may_change_twice(branch: &[TxnOp]) -> bool {
    let whole = Txn { success: branch.to_vec(), ..Txn::default() };
    let operations: Vec<&TxnOp> = whole.operations().collect();
    operations.iter().enumerate().any(|(index, operation)| operations[..index].iter().any(|earlier| conflicts(earlier, operation)))
}

fn conflicts(one: &TxnOp, other: &TxnOp) -> bool {
    let deletes = |delete: &Delete, put: &Put| KeyRange::new(&delete.key, &delete.range_end).contains(put.key.as_bytes());
    match (one, other) {
        (TxnOp::Put(one), TxnOp::Put(other)) => one.key == other.key,
        (TxnOp::Put(put), TxnOp::Delete(delete)) | (TxnOp::Delete(delete), TxnOp::Put(put)) => deletes(delete, put),
        _ => false,
    }
}

fn has_empty_compare(txn: &Txn) -> bool {
    let is_nested_with_one = |operation: &TxnOp| matches!(operation, TxnOp::Txn(nested) if has_empty_compare(nested));
    txn.compares.iter().any(|compare| compare.key.is_empty()) || txn.success.iter().chain(&txn.failure).any(is_nested_with_one)
}
