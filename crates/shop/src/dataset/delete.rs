//! Deletes exactly the keys that it is given. A range would also take a key that another client has written since the range was read.
//! `keys_that_appear_during_a_clean_up_stay` tests this.

use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::{CallError, InvalidResponse, fit};
use ticketcd_client::space::tombstone_bytes;
use ticketcd_history::request::{KeyValue, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse, delete, get};

use super::ownership::between;
use super::{DatasetError, Seeder, Target};

pub(super) const REMOVE: &str = "remove a page of keys";

/// etcd's `--max-txn-ops`, 128 by default, limits the sum of the operations on each level of a transaction. With two levels of this many,
/// one request deletes a whole page.
const WIDTH: usize = 32;
/// The bytes of the tombstones of one request, well below etcd's limit of 1.5 MiB.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// A key that is to be deleted.
pub(super) struct Deletion<'page> {
    pub(super) kv: &'page KeyValue,
    /// Whether no other key lay between the previous deletion and this one.
    pub(super) follows_previous: bool,
}

/// How keys are deleted. A store that rejects one method gets the next that suits it.
#[derive(Clone, Copy)]
pub(super) enum Deleter {
    /// Transactions with up to `width` nested transactions, each with up to `width` deletions.
    Batches { width: usize },
    /// Ranges of neighbouring keys. Before etcd 3.6, a full database rejects every transaction. It rejects every put too, so no other key
    /// can appear in such a range.
    Ranges,
    /// One transaction for each key, as a Kubernetes API server sends it, for a store such as kine.
    OneByOne,
}

impl Deleter {
    pub(super) fn new() -> Self {
        Self::Batches { width: WIDTH }
    }

    /// Deletes the keys, and adds those that still existed to `deleted`.
    pub(super) async fn delete(
        &mut self,
        seeder: &mut Seeder,
        target: &Target,
        mut rest: &[Deletion<'_>],
        deleted: &mut usize,
    ) -> Result<(), DatasetError> {
        // If a database is full and no client has raised the alarm yet, our transaction would. An operator may also make room meanwhile.
        let is_full = target.sink.guest().is_some_and(|guest| guest.wallet().terms().is_full());
        match *self {
            Self::Batches { .. } if is_full => *self = Self::Ranges,
            Self::Ranges if !is_full => *self = Self::new(),
            _ => {}
        }
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(self.batch_length(rest, target.batch_bytes().min(REQUEST_BYTES_MAX)));
            let request = self.request(batch);
            let is_expected: fn(&CallError) -> bool = if batch.len() > 1 { is_too_large } else { |_| false };
            match (seeder.request_unless(REMOVE, &request, is_expected).await, *self) {
                (Ok(Some(response)), Self::OneByOne) => {
                    *deleted += usize::from(response.wrote());
                    rest = later;
                }
                (Ok(Some(response)), _) => {
                    let count = deleted_by(&request, &response).map_err(|invalid| DatasetError::Malformed { what: REMOVE, invalid })?;
                    *deleted = deleted.saturating_add(count);
                    rest = later;
                }
                (Ok(None), Self::Batches { width }) => *self = Self::Batches { width: width / 2 },
                (Ok(None), _) => *self = Self::OneByOne,
                (Err(DatasetError::NoSpace { .. }), Self::Batches { .. }) => *self = Self::Ranges,
                (Err(DatasetError::Unsupported { .. }), Self::Batches { .. } | Self::Ranges) => *self = Self::OneByOne,
                (Err(error), _) => return Err(error),
            }
        }
        Ok(())
    }

    /// How many of these keys the next request deletes, which is at least one.
    fn batch_length(self, keys: &[Deletion<'_>], bytes_max: usize) -> usize {
        match self {
            Self::Batches { width } => {
                let mut bytes = 0;
                let fitting = keys.iter().take(width * width).take_while(|deletion| {
                    bytes += tombstone_bytes(deletion.kv.key.len());
                    bytes <= bytes_max as u64
                });
                fitting.count().max(1)
            }
            Self::Ranges => 1 + keys[1..].iter().take_while(|deletion| deletion.follows_previous).count(),
            Self::OneByOne => 1,
        }
    }

    fn request(self, batch: &[Deletion<'_>]) -> Request {
        let first = batch[0].kv;
        let operation = |deletion: &Deletion<'_>| TxnOp::Delete(delete(get(deletion.kv.key.clone())));
        match self {
            Self::OneByOne => Request::Txn(Txn::change(&first.key, first.mod_revision, operation(&batch[0]))),
            _ if batch.len() == 1 => Request::Delete(delete(get(first.key.clone()))),
            Self::Ranges => Request::Delete(delete(between(&first.key, &batch[batch.len() - 1].kv.key))),
            Self::Batches { width } => {
                let nested = |part: &[Deletion<'_>]| Txn { success: part.iter().map(operation).collect(), ..Txn::default() };
                let success = batch.chunks(width).map(|part| TxnOp::Txn(Box::new(nested(part)))).collect();
                Request::Txn(Txn { success, ..Txn::default() })
            }
        }
    }
}

fn is_too_large(error: &CallError) -> bool {
    error.cause() == Some(Cause::TooLarge)
}

fn deleted_by(request: &Request, response: &Response) -> Result<usize, InvalidResponse> {
    let deleted = match (request, &response.body) {
        (Request::Delete(_), ResponseBody::Delete { deleted, .. }) => *deleted,
        (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => {
            fit::txn(txn, response.revision, *succeeded, responses)?;
            sum_of_deleted(responses)
        }
        _ => return Err(InvalidResponse::Kind),
    };
    usize::try_from(deleted).map_err(|_| InvalidResponse::Count)
}

fn sum_of_deleted(responses: &[TxnResponse]) -> i64 {
    let deleted = responses.iter().map(|response| match &response.body {
        ResponseOp::Delete { deleted, .. } => *deleted,
        ResponseOp::Txn { responses, .. } => sum_of_deleted(responses),
        _ => 0,
    });
    deleted.fold(0, i64::saturating_add)
}
