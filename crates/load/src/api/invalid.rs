//! Requests that etcd must reject, whatever its keys are.

use ticketcd_history::Blob;
use ticketcd_history::request::{Put, Request, Txn, TxnOp};
use ticketcd_shop::shop::{delete, get, put};

use super::leases::unknown_lease;
use super::requests::Requests;

pub(super) fn request(requests: &mut Requests<'_>) -> Request {
    let key = requests.keys.shared_key(&mut requests.generator);
    let valid = put(key.clone(), requests.values.fresh());
    let other = put(requests.keys.shared_key(&mut requests.generator), requests.values.fresh());
    let lease = unknown_lease(&mut requests.generator);
    let absent = requests.keys.absent();
    let invalid = match requests.generator.number(0..12_u8) {
        0 => return both(valid, TxnOp::Put(Put { key, ..other })),
        1 => return both(valid, TxnOp::Delete(delete(get(key)))),
        2 => return Request::LeaseRevoke { id: lease },
        3 => return Request::LeaseKeepAlive { id: lease },
        4 => return Request::LeaseTimeToLive { id: lease, keys: true },
        5 => return Request::Range(get(Blob::default())),
        6 => Put { ignore_value: true, ..other },
        7 => Put { ignore_lease: true, lease, ..other },
        8 => Put { ignore_value: true, ..put(absent, Blob::default()) },
        9 => Put { ignore_lease: true, key: absent, ..other },
        _ => Put { lease, ..other },
    };
    // Behind a valid put, which must not be applied either.
    if requests.generator.percent(40) { both(valid, TxnOp::Put(invalid)) } else { Request::Put(invalid) }
}

fn both(first: Put, second: TxnOp) -> Request {
    Request::Txn(Txn { success: vec![TxnOp::Put(first), second], ..Txn::default() })
}
