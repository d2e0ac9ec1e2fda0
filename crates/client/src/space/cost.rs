//! What a request can add to the database, at most.

use ticketcd_history::election::ElectionRequest;
use ticketcd_history::request::{Request, Response, ResponseBody, ResponseOp, TxnOp, TxnResponse};

use super::terms::WINDOWS_IN_MARGIN;

/// What etcd stores with a key and its value: the revision, the fields of the `KeyValue`, and the entry in the database's page.
const RECORD_OVERHEAD_BYTES: u64 = 64;
const PAGE_BYTES: u64 = 4_096;
/// The length that is assumed for a key that etcd names itself, as for a lock, beyond the part that the request contains.
const UNNAMED_KEY_BYTES: usize = 64;
/// etcd's database keeps up to four values in one leaf, however large they are, and each commit copies the last leaf to new pages. The old
/// copies are freed only later, so a single write can need this many times the size of its value.
pub const COPIED_VALUES: u64 = 16;
/// A leaf has at least two records. With longer keys than this, their tombstones need adjacent pages, as large values do.
const SHORT_KEY_BYTES_MAX: usize = 1_900;

/// The bytes that removing a key of this length adds to the database, at most. A tombstone consists of the key and 37 bytes, and the
/// database's pages are not filled completely.
pub fn tombstone_bytes(key_bytes: usize) -> u64 {
    let bytes = key_bytes as u64 + 40;
    if key_bytes > SHORT_KEY_BYTES_MAX { bytes + bytes.min(PAGE_BYTES) } else { bytes + bytes / 2 }
}

/// The most that a request adds to the database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    pub bytes: u64,
    /// The length of its largest value. A tombstone counts only if its key is very long.
    pub value_bytes: u64,
    /// Whether it stores anything but tombstones. etcd checks only such requests against the quota.
    pub stores: bool,
}

impl Cost {
    /// The cost of a put. Its record can leave a page half empty.
    pub fn of_put(key_bytes: usize, value_bytes: usize) -> Self {
        let record_bytes = (key_bytes + value_bytes) as u64 + RECORD_OVERHEAD_BYTES;
        Self { bytes: record_bytes + record_bytes.min(PAGE_BYTES), value_bytes: value_bytes as u64, stores: true }
    }

    /// The cost of deletions whose tombstones have this many bytes in all.
    pub(super) fn of_tombstones(bytes: u64) -> Self {
        Self { bytes, ..Self::default() }
    }

    /// The cost of deleting keys of these lengths.
    pub fn of_deletions(key_lengths: impl Iterator<Item = usize>) -> Self {
        key_lengths.map(Self::of_deletion).fold(Self::default(), Self::and)
    }

    /// The cost of a request, or `None` if it adds nothing. A request does not show how many keys a range or a lease has, so it counts as
    /// one deletion. A load sets room aside for the tombstones of all its keys, and a clean-up states its costs itself.
    pub fn of(request: &Request) -> Option<Self> {
        let cost = match request {
            Request::Put(put) => Self::of_put(put.key.len(), put.value.len()),
            Request::Delete(delete) => Self::of_deletion(delete.key.len()),
            Request::Txn(txn) => Self::of_branch(&txn.success).or(Self::of_branch(&txn.failure)),
            Request::LeaseGrant { .. } => Self::of_put(0, 0),
            Request::LeaseRevoke { .. } => Self::of_deletion(UNNAMED_KEY_BYTES),
            Request::Lock { name, .. } => Self::of_put(name.len() + UNNAMED_KEY_BYTES, 0),
            Request::Unlock { key } => Self::of_deletion(key.len()),
            Request::Election(request) => match &**request {
                ElectionRequest::Campaign { name, value, .. } => Self::of_put(name.len() + UNNAMED_KEY_BYTES, value.len()),
                ElectionRequest::Proclaim { leader, value } => Self::of_put(leader.key.len(), value.len()),
                ElectionRequest::Resign { leader } => Self::of_deletion(leader.key.len()),
                ElectionRequest::Leader { .. } => return None,
            },
            _ => return None,
        };
        (cost.bytes > 0).then_some(cost)
    }

    /// The bytes that a request of this cost has added, at most, given its response.
    pub(super) fn bytes_added(self, request: &Request, response: &Response) -> u64 {
        match (request, &response.body) {
            (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) if self.stores => {
                Self::bytes_of_executed(txn.branch(*succeeded), responses)
            }
            (Request::Delete(delete), ResponseBody::Delete { deleted: deleted @ 1.., .. }) => {
                self.bytes.max(tombstone_bytes(delete.key.len()).saturating_mul(deleted.unsigned_abs()))
            }
            (Request::Txn(_) | Request::Delete(_), _) if !response.wrote() => 0,
            _ => self.bytes,
        }
    }

    /// Whether it fits into any free pages, however scattered they are.
    pub(super) fn fits_free_pages(self) -> bool {
        !self.stores && self.value_bytes == 0
    }

    /// The room that has to be left for this request to be sent. A request that is larger than the window needs a larger margin than
    /// the ceiling leaves, because other runs may be sending the same.
    pub fn room_needed(self, window: u64) -> u64 {
        let with_copies = self.bytes.saturating_add(COPIED_VALUES * self.value_bytes);
        let wider_margin = self.bytes.saturating_sub(window).saturating_mul(WINDOWS_IN_MARGIN);
        with_copies.max(wider_margin)
    }

    fn of_deletion(key_bytes: usize) -> Self {
        let value_bytes = if key_bytes > SHORT_KEY_BYTES_MAX { key_bytes as u64 } else { 0 };
        Self { value_bytes, ..Self::of_tombstones(tombstone_bytes(key_bytes)) }
    }

    fn of_branch(operations: &[TxnOp]) -> Self {
        operations.iter().map(Self::of_operation).fold(Self::default(), Self::and)
    }

    fn of_operation(operation: &TxnOp) -> Self {
        match operation {
            TxnOp::Range(_) => Self::default(),
            TxnOp::Put(put) => Self::of_put(put.key.len(), put.value.len()),
            TxnOp::Delete(delete) => Self::of_deletion(delete.key.len()),
            TxnOp::Txn(txn) => Self::of_branch(&txn.success).or(Self::of_branch(&txn.failure)),
        }
    }

    fn bytes_of_executed(operations: &[TxnOp], responses: &[TxnResponse]) -> u64 {
        let mut bytes = 0_u64;
        for (operation, response) in operations.iter().zip(responses) {
            let times = match response.body {
                ResponseOp::Delete { deleted, .. } => deleted.unsigned_abs(),
                _ => response.wrote().into(),
            };
            bytes = bytes.saturating_add(Self::of_operation(operation).bytes.saturating_mul(times));
        }
        bytes
    }

    /// The cost of executing both.
    fn and(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, ..self.or(other) }
    }

    /// The cost of executing either.
    fn or(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.max(other.bytes),
            value_bytes: self.value_bytes.max(other.value_bytes),
            stores: self.stores || other.stores,
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Delete, Put, Range, RangeResponse, Txn};

    use super::*;

    fn put(value_bytes: usize) -> TxnOp {
        TxnOp::Put(Put { key: "key".into(), value: vec![0; value_bytes].into(), ..Put::default() })
    }

    fn response(body: ResponseBody) -> Response {
        Response { member_id: 1, revision: 5, raft_term: 2, body }
    }

    #[test]
    fn a_transaction_costs_its_larger_branch_until_the_response_shows_which_one_ran() {
        let read = TxnOp::Range(Range::default());
        let request = Request::Txn(Txn { success: vec![put(33), put(100_000)], failure: vec![read.clone()], ..Txn::default() });
        let cost = Cost::of(&request).unwrap();
        assert_eq!(cost, Cost { bytes: 200 + 104_163, value_bytes: 100_000, stores: true });

        let executed = |succeeded: bool, bodies: Vec<ResponseOp>| {
            let responses = bodies.into_iter().map(|body| TxnResponse { revision: 5, body }).collect();
            cost.bytes_added(&request, &response(ResponseBody::Txn { succeeded, responses }))
        };
        assert_eq!(executed(true, vec![ResponseOp::Put { prev_kv: None }; 2]), cost.bytes);
        assert_eq!(executed(false, vec![ResponseOp::Range(RangeResponse::default())]), 0);
        assert_eq!(Cost::of(&Request::Txn(Txn { success: vec![read], ..Txn::default() })), None);
    }

    #[test]
    fn the_deletion_of_a_range_costs_a_tombstone_for_each_key_that_it_found() {
        let request = Request::Delete(Delete { key: "0123456789".into(), range_end: "z".into(), ..Delete::default() });
        let cost = Cost::of(&request).unwrap();
        let added = |deleted| cost.bytes_added(&request, &response(ResponseBody::Delete { deleted, prev_kvs: Vec::new() }));
        assert_eq!([added(0), added(1), added(1_000)], [0, 75, 75_000]);
        assert!(!cost.stores);
    }
}
