use crate::testing::{Etcd, anomalies_of};
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Delete, Put, Range, Request, Txn, TxnOp};

fn put(key: &str) -> Put {
    Put { key: key.into(), value: "1".into(), ..Put::default() }
}

fn both(first: &str, second: &str) -> Request {
    Request::Txn(Txn { success: vec![TxnOp::Put(put(first)), TxnOp::Put(put(second))], ..Txn::default() })
}

/// What is found in these steps, while the key `a` exists since revision 2.
fn found(steps: impl FnOnce(&mut Etcd)) -> Vec<String> {
    let mut etcd = Etcd::default();
    etcd.call(1, Request::Put(put("a")));
    steps(&mut etcd);
    etcd.call(1, Request::Put(put("later")));
    anomalies_of(&etcd.finish(), "errors")
}

#[test]
fn a_key_is_not_found_only_if_it_was_absent_at_some_revision_of_the_call() {
    let keep = |key| Request::Put(Put { ignore_lease: true, ..put(key) });
    assert_eq!(found(|etcd| etcd.rejected(2, keep("b"), ApiError::KeyNotFound)), [""; 0]);
    assert_eq!(found(|etcd| etcd.rejected(2, keep("a"), ApiError::KeyNotFound)), ["unjustified_error"]);
    // No client has learnt of these revisions, so the call may have come between them.
    let absent_for_a_moment = |etcd: &mut Etcd| {
        etcd.without_response(3, Request::Delete(Delete { key: "a".into(), ..Delete::default() }), true);
        etcd.without_response(3, Request::Put(put("a")), true);
        etcd.rejected(2, keep("a"), ApiError::KeyNotFound);
    };
    assert_eq!(found(absent_for_a_moment), [""; 0]);
}

#[test]
fn a_revision_is_in_the_future_only_until_it_was_acknowledged() {
    let rejected = |revision, serializable| {
        let read = Request::Range(Range { key: "a".into(), revision, serializable, ..Range::default() });
        found(|etcd| etcd.rejected(2, read, ApiError::FutureRevision))
    };
    assert_eq!(rejected(3, false), [""; 0]);
    assert_eq!(rejected(2, true), [""; 0], "the member may be behind");
    assert_eq!(rejected(2, false), ["unjustified_error"]);
    assert_eq!(found(|etcd| drop(etcd.call(2, Request::compact(9)))), ["missing_error"]);
}

#[test]
fn a_negative_revision_is_a_known_bug_only_within_a_transaction() {
    let read = |revision| Range { key: "a".into(), revision, ..Range::default() };
    let txn = |revisions: &[i64]| {
        Request::Txn(Txn { success: revisions.iter().copied().map(read).map(TxnOp::Range).collect(), ..Txn::default() })
    };
    let compacted = |request| found(|etcd| etcd.rejected(2, request, ApiError::Compacted));
    assert_eq!(compacted(txn(&[-1])), ["negative_revision_rejected"]);
    assert_eq!(compacted(txn(&[-1, 1])), [""; 0], "revision 1 may be compacted");
    assert_eq!(compacted(Request::Range(read(-1))), ["unjustified_error"]);
    assert_eq!(found(|etcd| etcd.rejected(2, txn(&[-1]), ApiError::FutureRevision)), ["unjustified_error"]);
}

#[test]
fn a_transaction_is_rejected_exactly_if_it_changes_a_key_twice() {
    assert_eq!(found(|etcd| etcd.rejected(2, both("b", "b"), ApiError::DuplicateKey)), [""; 0]);
    assert_eq!(found(|etcd| etcd.rejected(2, both("b", "c"), ApiError::DuplicateKey)), ["unjustified_error"]);
    assert_eq!(found(|etcd| drop(etcd.call(2, both("b", "b")))), ["missing_error"]);
}
