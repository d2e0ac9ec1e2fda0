//! Marks the keys that a script writes on an existing cluster, so that the clean-up can tell them from those of other clients.
//!
//! A script chooses the names of its own keys. So each such write is mirrored, in the same transaction, on an empty *stamp* key. A key
//! with the same `mod_revision` as its stamp was last written through ticketcd, and that still shows after the run has been killed.
//! `every_strategy_is_cleaned_up_completely` tests this.

use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Delete, Response, ResponseBody, Txn, TxnOp, prefix_end, put};
use ticketcd_model::{Keyspace, ShopKey};

use crate::shop::{Order, SCRIPT_STAMPS};

/// The transaction with the stamps at the end of each branch. The records that every purchase writes are recognised without one.
pub(super) fn with_stamps(txn: &Txn, keys: &Keyspace, order: &Order) -> Txn {
    let stamp_of = |key: &Blob| -> Option<Blob> {
        match keys.parse(key.as_bytes())? {
            ShopKey::Event(event) | ShopKey::Ticket { event, .. } if event == order.event => None,
            ShopKey::Purchase { user, event } if user == order.user && event == order.event => None,
            _ => Some(keys.key(format_args!("{SCRIPT_STAMPS}{}", key.as_str()?.strip_prefix(keys.prefix())?))),
        }
    };
    let mirror = |operation: &TxnOp| match operation {
        TxnOp::Put(written) => Some(TxnOp::Put(put(stamp_of(&written.key)?, Blob::default()))),
        TxnOp::Delete(deleted) => {
            let key = stamp_of(&deleted.key)?;
            // The only ranges that a script can delete are prefixes.
            let range_end = if deleted.range_end.is_empty() { Blob::default() } else { prefix_end(key.as_bytes()) };
            Some(TxnOp::Delete(Delete { key, range_end, ..Delete::default() }))
        }
        TxnOp::Range(_) | TxnOp::Txn(_) => None,
    };
    let stamped = |branch: &[TxnOp]| branch.iter().cloned().chain(branch.iter().filter_map(mirror)).collect();
    Txn { compares: txn.compares.clone(), success: stamped(&txn.success), failure: stamped(&txn.failure) }
}

/// Removes the responses to the stamps, because the script expects one response for each of the operations in its `txn`.
pub(super) fn hide_stamps(outcome: &mut CallOutcome, txn: &Txn) {
    if let CallOutcome::Ok(Response { body: ResponseBody::Txn { succeeded, responses }, .. }) = outcome {
        responses.truncate(txn.branch(*succeeded).len());
    }
}
