use crate::testing::{Etcd, anomalies_of};
use ticketcd_history::request::{Answer, AnswerBody, Put, Range, Request, Txn, TxnAnswer, TxnOp};

/// A transaction that reads, puts and reads, after a put at the same member.
fn after(edit: impl FnOnce(&mut Answer)) -> Vec<String> {
    let put = Put { key: "a".into(), value: "1".into(), ..Put::default() };
    let read = || TxnOp::Range(Range { key: "a".into(), ..Range::default() });
    let mut etcd = Etcd::default();
    etcd.call(1, Request::Put(put.clone()));
    etcd.call(1, Request::Txn(Txn { success: vec![read(), TxnOp::Put(put), read()], ..Txn::default() }));
    etcd.edit_answer(edit);
    anomalies_of(&etcd.finish(), "responses")
}

fn parts(answer: &mut Answer) -> &mut Vec<TxnAnswer> {
    let AnswerBody::Txn { responses, .. } = &mut answer.body else { panic!("no transaction") };
    responses
}

#[test]
fn a_transaction_has_a_response_for_each_operation_with_the_revision_after_it() {
    assert_eq!(after(|_| {}), [""; 0]);
    assert_eq!(after(|answer| drop(parts(answer).pop())), ["wrong_parts"]);
    assert_eq!(after(|answer| parts(answer).swap(0, 1)), ["wrong_parts"]);
    assert_eq!(after(|answer| parts(answer)[0].revision += 1), ["wrong_parts"]);
    assert_eq!(after(|answer| parts(answer)[2].revision -= 1), ["wrong_parts"]);
}

#[test]
fn the_term_of_a_process_only_increases() {
    assert_eq!(after(|answer| answer.raft_term += 1), [""; 0]);
    assert_eq!(after(|answer| answer.raft_term -= 1), ["term_went_back"]);
}
