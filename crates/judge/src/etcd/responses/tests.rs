use crate::testing::{Etcd, anomalies_of};
use ticketcd_history::request::{Put, Range, Request, Response, ResponseBody, Txn, TxnOp, TxnResponse};

/// A transaction that reads, puts and reads, after a put at the same member.
fn after(edit: impl FnOnce(&mut Response)) -> Vec<String> {
    let put = Put { key: "a".into(), value: "1".into(), ..Put::default() };
    let read = || TxnOp::Range(Range { key: "a".into(), ..Range::default() });
    let mut etcd = Etcd::default();
    etcd.call(1, Request::Put(put.clone()));
    etcd.call(1, Request::Txn(Txn { success: vec![read(), TxnOp::Put(put), read()], ..Txn::default() }));
    etcd.edit_response(edit);
    anomalies_of(&etcd.finish(), "responses")
}

fn parts(response: &mut Response) -> &mut Vec<TxnResponse> {
    let ResponseBody::Txn { responses, .. } = &mut response.body else { panic!("no transaction") };
    responses
}

#[test]
fn a_transaction_has_a_response_for_each_operation_with_the_revision_after_it() {
    assert_eq!(after(|_| {}), [""; 0]);
    assert_eq!(after(|response| drop(parts(response).pop())), ["wrong_parts"]);
    assert_eq!(after(|response| parts(response).swap(0, 1)), ["wrong_parts"]);
    assert_eq!(after(|response| parts(response)[0].revision += 1), ["wrong_parts"]);
    assert_eq!(after(|response| parts(response)[2].revision -= 1), ["wrong_parts"]);
}

#[test]
fn the_term_of_a_process_only_increases() {
    assert_eq!(after(|response| response.raft_term += 1), [""; 0]);
    assert_eq!(after(|response| response.raft_term -= 1), ["term_went_back"]);
}
