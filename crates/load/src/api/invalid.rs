//! Requests that etcd must reject, whatever the state of its keys.

use ticketcd_history::Blob;
use ticketcd_history::request::{Put, Request, Txn, TxnOp, delete, get, put};

use super::leases::unused_lease_id;
use super::requests::RequestGenerator;

/// Generates a request that etcd must reject, or that refers to a lease that does not exist.
pub(super) fn random_invalid_request(requests: &mut RequestGenerator<'_>) -> Request {
    let key = requests.keys.random_shared_key(&mut requests.random);
    let valid_put = put(key.clone(), requests.values.next_unique());
    let other_put = put(requests.keys.random_shared_key(&mut requests.random), requests.values.next_unique());
    let missing_lease = unused_lease_id(&mut requests.random);
    let missing_key = requests.keys.never_written_key();
    let invalid_put = match requests.random.number(0..12_u8) {
        // A transaction must not write the same key twice.
        0 => return txn_with(valid_put, TxnOp::Put(Put { key, ..other_put })),
        1 => return txn_with(valid_put, TxnOp::Delete(delete(get(key)))),
        2 => return Request::LeaseRevoke { id: missing_lease },
        3 => return Request::LeaseKeepAlive { id: missing_lease },
        4 => return Request::LeaseTimeToLive { id: missing_lease, keys: true },
        // A key must not be empty.
        5 => return Request::Range(get(Blob::default())),
        // A put must not provide the value or the lease that it ignores.
        6 => Put { ignore_value: true, ..other_put },
        7 => Put { ignore_lease: true, lease: missing_lease, ..other_put },
        // Only an existing key has a value or a lease to keep.
        8 => Put { ignore_value: true, ..put(missing_key, Blob::default()) },
        9 => Put { ignore_lease: true, key: missing_key, ..other_put },
        _ => Put { lease: missing_lease, ..other_put },
    };
    // In a transaction, the valid put that comes first must not be applied either.
    if requests.random.percent(40) { txn_with(valid_put, TxnOp::Put(invalid_put)) } else { Request::Put(invalid_put) }
}

/// Builds an unconditional transaction of a put followed by another operation.
fn txn_with(first: Put, second: TxnOp) -> Request {
    Request::Txn(Txn { success: vec![TxnOp::Put(first), second], ..Txn::default() })
}
