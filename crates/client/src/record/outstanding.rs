//! Requests that were sent and got no response: etcd may still apply them.

use std::cmp::Reverse;
use std::collections::HashMap;

use parking_lot::Mutex;
use ticketcd_history::request::{Compare, CompareTarget, Relation, Request, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision};

/// No member applies a request this long after it was given up: etcd allows 5 s plus two election timeouts of at most 50 s.
const FORGOTTEN_AFTER: Nanos = 120_000_000_000;

/// The last write of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LastWrite {
    pub key: Blob,
    /// The revision of the write. No later write of the key has it again.
    pub revision: Revision,
}

/// The requests without a response that change something.
#[derive(Debug, Default)]
pub struct OutstandingCalls {
    given_up: Mutex<GivenUp>,
}

/// When requests were given up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GivenUp {
    /// The last of those that may be applied whatever the key space has become; 0 when there is none.
    pub unconditional: Nanos,
    /// Of those that write only while a key is unchanged, the last for each such key. Thousands of buyers whose member hangs have
    /// read the same few revisions.
    pub while_unchanged: HashMap<LastWrite, Nanos>,
}

impl OutstandingCalls {
    /// A request was given up without a response. A read leaves nothing behind, and neither does a keep-alive.
    pub fn add(&self, request: &Request, at: Nanos) {
        let condition = match request {
            Request::Range(_) | Request::LeaseTimeToLive { .. } | Request::LeaseKeepAlive { .. } | Request::Leases => return,
            Request::Txn(_) | Request::Election(_) | Request::TrialWatch { .. } if !request.may_write() => return,
            Request::Txn(txn) if txn.failure.iter().all(|operation| matches!(operation, TxnOp::Range(_))) => {
                // One is enough. The key that was written last is the one that is likely to be written again soon; of several, the
                // first: a purchase has the tickets before what belongs to its buyer alone.
                txn.compares.iter().filter_map(last_write).min_by_key(|(_, revision)| Reverse(*revision))
            }
            _ => None,
        };
        let mut given_up = self.given_up.lock();
        // Only when the table would have to grow, which keeps the cost per request constant.
        if given_up.while_unchanged.len() == given_up.while_unchanged.capacity() {
            given_up.while_unchanged.retain(|_, last| at.saturating_sub(*last) < FORGOTTEN_AFTER);
        }
        let last = match condition {
            Some((key, revision)) => given_up.while_unchanged.entry(LastWrite { key: key.clone(), revision }).or_default(),
            None => &mut given_up.unconditional,
        };
        *last = at.max(*last);
    }

    /// A request that may be applied whatever the key space has become was given up, by another process.
    pub fn note_any(&self, at: Nanos) {
        let mut given_up = self.given_up.lock();
        given_up.unconditional = given_up.unconditional.max(at);
    }

    /// Those so far.
    pub fn given_up(&self) -> GivenUp {
        self.given_up.lock().clone()
    }
}

/// The write that a compare requires to be the last one of its key. That a key does not exist is no such requirement: it can be deleted
/// again.
fn last_write(compare: &Compare) -> Option<(&Blob, Revision)> {
    let CompareTarget::ModRevision(revision @ 1..) = compare.target else { return None };
    (compare.relation == Relation::Equal && compare.range_end.is_empty()).then_some((&compare.key, revision))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Put, Range, Txn};

    use super::*;

    fn compare(key: &str, target: CompareTarget) -> Compare {
        Compare { key: key.into(), range_end: Blob::default(), target, relation: Relation::Equal }
    }

    fn write(compares: Vec<Compare>, failure: Vec<TxnOp>) -> Request {
        Request::Txn(Txn { compares, success: vec![TxnOp::Put(Put::default())], failure })
    }

    #[test]
    fn what_changes_nothing_leaves_nothing_behind() {
        let outstanding = OutstandingCalls::default();
        let read = Request::Txn(Txn { success: vec![TxnOp::Range(Range::default())], ..Txn::default() });
        for request in [Request::Range(Range::default()), read, Request::LeaseKeepAlive { id: 7 }, Request::Leases] {
            outstanding.add(&request, 5);
        }
        assert_eq!(outstanding.given_up(), GivenUp::default());
    }

    #[test]
    fn only_a_compare_that_cannot_hold_again_rules_a_write_out() {
        let outstanding = OutstandingCalls::default();
        let at = |revision| CompareTarget::ModRevision(revision);
        outstanding.add(&write(vec![compare("old", at(3)), compare("hot", at(9)), compare("new", at(0))], vec![]), 5);
        outstanding.add(&write(vec![compare("hot", at(9))], vec![TxnOp::Range(Range::default())]), 7);
        outstanding.add(&write(vec![compare("hot", at(9))], vec![]), 6);
        let given_up = outstanding.given_up();
        assert_eq!(given_up.unconditional, 0);
        assert_eq!(given_up.while_unchanged, HashMap::from([(LastWrite { key: "hot".into(), revision: 9 }, 7)]));

        let range = Compare { range_end: "z".into(), ..compare("a", at(9)) };
        let newer = Compare { relation: Relation::Greater, ..compare("a", at(9)) };
        let unconditional = [
            write(vec![], vec![]),
            write(vec![compare("a", at(0))], vec![]),
            write(vec![compare("a", CompareTarget::Value("v".into()))], vec![]),
            write(vec![range], vec![]),
            write(vec![newer], vec![]),
            write(vec![compare("a", at(9))], vec![TxnOp::Put(Put::default())]),
            Request::Put(Put::default()),
            Request::LeaseGrant { id: 0, ttl: 5 },
        ];
        for (request, moment) in unconditional.into_iter().zip(8..) {
            outstanding.add(&request, moment);
            assert_eq!(outstanding.given_up().unconditional, moment, "{request:?}");
        }
        assert_eq!(outstanding.given_up().while_unchanged.len(), 1);
    }

    #[test]
    fn requests_that_were_given_up_long_ago_are_forgotten() {
        let outstanding = OutstandingCalls::default();
        for revision in 1..1_000_i64 {
            let request = write(vec![compare("hot", CompareTarget::ModRevision(revision))], vec![]);
            outstanding.add(&request, revision.unsigned_abs() * FORGOTTEN_AFTER / 10);
        }
        assert!((10..100).contains(&outstanding.given_up().while_unchanged.len()));
    }
}
