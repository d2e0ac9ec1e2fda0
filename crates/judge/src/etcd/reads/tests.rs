use super::{RANGES_WITHOUT_LEASES, Reads};
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, Verdict};
use crate::testing::{Etcd, Record, RequestOutcome, Shape, Simulation};
use ticketcd_history::event::{Event, MemberSample, MemberStatus, MemberVersions};
use ticketcd_history::request::{
    Delete, KeyValue, Put, Range, RangeResponse, Request, Response, ResponseBody, ResponseOp, RevisionFilter, Sort, SortOrder, SortTarget,
    Txn, TxnOp,
};
use ticketcd_history::{Blob, MemberIndex, Revision};

fn judge(record: &Record) -> Finding {
    let mut judge = Judge::new(&record.info, vec![Box::new(Reads::new(&record.info))]);
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.into_iter().find(|finding| finding.name == "reads").unwrap()
}

fn kinds(finding: &Finding) -> (Verdict, Vec<(&str, u64)>) {
    (finding.verdict, finding.anomalies.iter().map(|group| (group.kind.as_str(), group.count)).collect())
}

fn put(key: &str, value: &str) -> Put {
    Put { key: key.into(), value: value.into(), ..Put::default() }
}

fn range(key: &str, end: &str) -> Range {
    Range { key: key.into(), range_end: end.into(), ..Range::default() }
}

fn txn(success: Vec<TxnOp>) -> Request {
    Request::Txn(Txn { success, ..Txn::default() })
}

/// A few keys with several versions.
fn shelf() -> Etcd {
    let mut etcd = Etcd::default();
    etcd.call(1, txn(vec![TxnOp::Put(put("a", "1")), TxnOp::Put(put("b", "1")), TxnOp::Put(put("c", "1"))]));
    etcd.call(1, txn(vec![TxnOp::Put(put("a", "2")), TxnOp::Put(put("b", "2"))]));
    etcd.call(1, Request::Delete(Delete { key: "c".into(), range_end: Blob::default(), ..Delete::default() }));
    etcd.call(1, Request::Put(put("d", "1")));
    etcd
}

fn found(response: &mut Response) -> &mut RangeResponse {
    match &mut response.body {
        ResponseBody::Range(found) => found,
        ResponseBody::Txn { responses, .. } => responses
            .iter_mut()
            .rev()
            .find_map(|result| match &mut result.body {
                ResponseOp::Range(found) => Some(found),
                _ => None,
            })
            .unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_way_to_read_is_understood() {
    let mut etcd = shelf();
    for end in ["", "b", "z", "\0"] {
        for limit in [0, 1, 2, 5] {
            for (keys_only, count_only) in [(false, false), (true, false), (false, true)] {
                for revision in 0..=etcd.revision() {
                    let read = Range { limit, keys_only, count_only, revision, ..range("a", end) };
                    etcd.call(2, Request::Range(read.clone()));
                    etcd.call(2, txn(vec![TxnOp::Range(read)]));
                }
            }
        }
    }
    // A serializable read at a member that lags.
    let serializable = || Range { serializable: true, ..range("a", "z") };
    for revision in 1..=etcd.revision() {
        etcd.call_at(3, Request::Range(serializable()), revision);
        etcd.call_at(3, txn(vec![TxnOp::Range(serializable())]), revision);
    }
    // Reads between the writes of their own transaction.
    let all = || TxnOp::Range(range("a", "z"));
    let delete = Delete { key: "b".into(), range_end: "c".into(), ..Delete::default() };
    let old = TxnOp::Range(Range { revision: 3, ..range("a", "z") });
    etcd.call(4, txn(vec![all(), TxnOp::Put(put("a", "9")), all(), TxnOp::Delete(delete), all(), old, TxnOp::Put(put("e", "9")), all()]));
    etcd.call(4, Request::Delete(Delete { key: "nothing".into(), range_end: Blob::default(), ..Delete::default() }));
    let finding = judge(&etcd.finish());
    assert_eq!(kinds(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
    assert_eq!((finding.evidence["ranges_too_old"], finding.evidence["serializable_ranges"]), (0, 10));
}

#[test]
fn sorted_and_filtered_reads_are_understood() {
    use SortTarget::{CreateRevision, Key, ModRevision, Value, Version};
    let mut etcd = shelf();
    let filters = [
        None,
        Some(RevisionFilter { min_mod: 3, ..RevisionFilter::default() }),
        Some(RevisionFilter { max_mod: 3, min_create: 2, ..RevisionFilter::default() }),
        Some(RevisionFilter { max_create: 2, ..RevisionFilter::default() }),
    ];
    for target in [Key, Version, CreateRevision, ModRevision, Value] {
        for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            for filter in filters {
                for limit in [0, 1, 2] {
                    let sort = Sort { order, target };
                    etcd.call(2, Request::Range(Range { sort, filter: filter.map(Box::new), limit, ..range("a", "z") }));
                }
            }
        }
    }
    let finding = judge(&etcd.finish());
    assert_eq!(kinds(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
}

#[test]
fn keys_of_the_same_rank_may_come_in_any_order() {
    let by_version = || Range { sort: Sort { order: SortOrder::Descend, target: SortTarget::Version }, ..range("a", "z") };
    let judged = |edit: fn(&mut RangeResponse)| {
        let mut etcd = shelf();
        etcd.call(2, Request::Range(by_version()));
        etcd.edit_response(|response| edit(found(response)));
        judge(&etcd.finish())
    };
    // a and b have version 2, d has version 1.
    assert_eq!(judged(|found| found.kvs.swap(0, 1)).verdict, Verdict::Pass);
    assert_eq!(kinds(&judged(|found| found.kvs.swap(1, 2))), (Verdict::Violation, vec![("wrong_order", 1)]));
    assert_eq!(kinds(&judged(|found| found.kvs[1] = found.kvs[0].clone())), (Verdict::Violation, vec![("wrong_order", 1)]));
    assert_eq!(kinds(&judged(|found| drop(found.kvs.pop()))), (Verdict::Violation, vec![("missing_key", 1)]));
    assert_eq!(kinds(&judged(|found| found.kvs[0].version = 3)), (Verdict::Violation, vec![("wrong_value", 1)]));
    // Each key is correct and in order, but there are more of them than requested.
    let asked = || Request::Range(Range { limit: 1, ..range("a", "z") });
    let by_key = |request: Request| match request {
        Request::Range(range) => Request::Range(Range { sort: Sort { order: SortOrder::Descend, target: SortTarget::Key }, ..range }),
        other => other,
    };
    let beyond = |found: &mut RangeResponse| found.kvs.push(shelf().key("b", 5).unwrap());
    assert_eq!(rejected(by_key(asked()), beyond).0, "phantom_key");
}

#[test]
fn what_a_write_reports_of_the_keys_before_it_is_judged() {
    let put_a = || Request::Put(Put { prev_kv: true, ..put("a", "5") });
    let delete_all = || Request::Delete(Delete { key: "a".into(), range_end: "z".into(), prev_kv: true });
    let judged = |request: Request, edit: fn(&mut ResponseBody)| {
        let mut etcd = shelf();
        etcd.call(2, request);
        etcd.edit_response(|response| edit(&mut response.body));
        let finding = judge(&etcd.finish());
        finding.anomalies.first().map(|group| group.kind.clone())
    };
    let stale = |body: &mut ResponseBody| match body {
        ResponseBody::Put { prev_kv: Some(kv) } => kv.value = "1".into(),
        ResponseBody::Delete { prev_kvs, .. } => prev_kvs[1].value = "1".into(),
        other => panic!("{other:?}"),
    };
    for request in [put_a, delete_all] {
        assert_eq!(judged(request(), |_| ()), None);
        assert_eq!(judged(request(), stale).as_deref(), Some("wrong_value"));
    }
}

#[test]
fn nested_transactions_are_read_in_their_place() {
    let all = || TxnOp::Range(range("a", "z"));
    let nested = |success| TxnOp::Txn(Box::new(Txn { success, ..Txn::default() }));
    let request = || txn(vec![all(), nested(vec![TxnOp::Put(put("a", "9")), all()]), all()]);
    let mut etcd = shelf();
    etcd.call(2, request());
    let finding = judge(&etcd.finish());
    assert_eq!((kinds(&finding), finding.evidence["ranges"]), ((Verdict::Pass, vec![]), 3), "{finding:#?}");
    let mut etcd = shelf();
    etcd.call(2, request());
    etcd.edit_response(|response| {
        let ResponseBody::Txn { responses, .. } = &mut response.body else { panic!("{response:?}") };
        let ResponseOp::Txn { responses, .. } = &mut responses[1].body else { panic!("{responses:?}") };
        let ResponseOp::Range(found) = &mut responses[1].body else { panic!("{responses:?}") };
        found.kvs[0].value = "2".into();
    });
    assert_eq!(judge(&etcd.finish()).verdict, Verdict::Violation);
}

#[test]
fn a_valid_sale_passes() {
    let mut shop = Simulation::new(&Shape::default());
    for buyer in 1..20 {
        shop.buy(buyer, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    }
    let finding = judge(&shop.finish());
    assert_eq!(kinds(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
}

/// The kind and explanation of the one anomaly, when the response to a read is edited.
fn rejected(request: Request, edit: impl FnOnce(&mut RangeResponse)) -> (String, String) {
    let mut etcd = shelf();
    etcd.call(2, request);
    etcd.edit_response(|response| edit(found(response)));
    let finding = judge(&etcd.finish());
    assert_eq!(finding.verdict, Verdict::Violation, "{finding:#?}");
    assert_eq!((finding.anomalies.len(), finding.anomalies[0].count), (1, 1));
    (finding.anomalies[0].kind.clone(), finding.anomalies[0].first.explanation.join(" "))
}

/// Two keys, of which the second has a lease, and a read of their names only, whose response is edited.
fn names_with_a_lease(release: &str, sort: Sort, edit: impl FnOnce(&mut KeyValue)) -> Record {
    let mut etcd = Etcd::default();
    let ResponseBody::Lease { id: lease, .. } = etcd.call(1, Request::LeaseGrant { id: 0, ttl: 10 }).body else { panic!("no lease") };
    etcd.call(1, txn(vec![TxnOp::Put(put("a", "1")), TxnOp::Put(Put { lease, ..put("b", "1") })]));
    etcd.call(2, Request::Range(Range { keys_only: true, sort, ..range("a", "z") }));
    etcd.edit_response(|response| {
        let kv = &mut found(response).kvs[1];
        assert_eq!(kv.lease, lease);
        edit(kv);
    });
    let mut record = etcd.finish();
    record.info.etcd.version = release.to_owned();
    record
}

#[test]
fn a_missing_lease_is_counted_on_3_7_and_is_a_violation_elsewhere() {
    let bare = |release: &str, target| names_with_a_lease(release, Sort { order: SortOrder::None, target }, |kv| kv.lease = 0);
    let outcome = |record: &Record| {
        let finding = judge(record);
        (finding.verdict, finding.count(&RANGES_WITHOUT_LEASES))
    };
    assert_eq!(outcome(&bare("3.7.5", SortTarget::Key)), (Verdict::Pass, Some(1)));
    assert_eq!(outcome(&bare("3.7.5", SortTarget::Value)), (Verdict::Violation, None), "that read does not come from the index");
    assert_eq!(outcome(&names_with_a_lease("3.7.5", Sort::default(), |_| {})), (Verdict::Pass, None));
    let mut record = bare("3.6.18", SortTarget::Key);
    assert_eq!(outcome(&record), (Verdict::Violation, None));
    let versions = Some(Box::new(MemberVersions { etcd: "3.7.5".to_owned(), storage: None, downgrade_target: None }));
    let status = Some(MemberStatus { versions, ..MemberStatus::default() });
    record.events.push(Event::Sample(MemberSample { member: MemberIndex(0), at: 0, status, took: 0 }));
    assert_eq!(outcome(&record), (Verdict::Pass, Some(1)), "a member was upgraded");
}

#[test]
fn a_read_of_keys_only_may_lack_the_lease_but_have_no_other() {
    for sort in [Sort::default(), Sort { order: SortOrder::Ascend, target: SortTarget::Version }] {
        assert_eq!(judge(&names_with_a_lease("3.7.5", sort, |_| {})).verdict, Verdict::Pass);
        assert_eq!(kinds(&judge(&names_with_a_lease("3.7.5", sort, |kv| kv.lease = 0))), (Verdict::Pass, vec![]));
        assert_eq!(kinds(&judge(&names_with_a_lease("3.7.5", sort, |kv| kv.lease += 1))), (Verdict::Violation, vec![("wrong_value", 1)]));
        assert_eq!(kinds(&judge(&names_with_a_lease("3.7.5", sort, |kv| kv.version = 2))), (Verdict::Violation, vec![("wrong_value", 1)]));
    }
}

#[test]
fn whatever_is_wrong_with_a_response_is_found() {
    let all = || Request::Range(range("a", "z"));
    let serializable = || Request::Range(Range { serializable: true, ..range("a", "z") });
    let (kind, explanation) = rejected(serializable(), |found| found.kvs[0].value = "7".into());
    assert_eq!(kind, "wrong_value");
    assert!(explanation.contains("a is returned as version 2 of revision 3, `7`; only the value is wrong: it was `2`"), "{explanation}");
    assert!(explanation.contains("a read (serializable)"), "{explanation}");
    assert_eq!(rejected(all(), |found| found.kvs[1].lease = 7).0, "wrong_value");
    assert_eq!(rejected(all(), |found| found.kvs[1].version = 7).0, "wrong_value");
    assert_eq!(rejected(all(), |found| found.kvs[1].create_revision = 7).0, "wrong_value");
    let (kind, explanation) = rejected(all(), |found| drop(found.kvs.remove(1)));
    assert_eq!(kind, "missing_key");
    assert!(explanation.contains("the response lacks b"), "{explanation}");
    assert_eq!(rejected(all(), |found| drop(found.kvs.pop())).0, "missing_key");
    let phantom = |found: &mut RangeResponse| {
        let mut kv = found.kvs[1].clone();
        kv.key = "c".into();
        found.kvs.insert(2, kv);
    };
    assert_eq!(rejected(all(), phantom).0, "phantom_key");
    assert_eq!(rejected(Request::Range(range("c", "")), |found| found.kvs.push(shelf().key("c", 3).unwrap())).0, "phantom_key");
    assert_eq!(rejected(all(), |found| found.count += 1).0, "wrong_count");
    assert_eq!(rejected(all(), |found| found.more = true).0, "wrong_count");
    assert_eq!(rejected(Request::Range(Range { limit: 1, ..range("a", "z") }), |found| found.more = false).0, "wrong_count");
    assert_eq!(rejected(Request::Range(Range { count_only: true, ..range("a", "z") }), |found| found.count = 0).0, "wrong_count");
    assert_eq!(
        rejected(Request::Range(Range { revision: 2, ..range("a", "z") }), |found| found.kvs[0].value = "2".into()).0,
        "wrong_value"
    );
}

#[test]
fn two_states_in_one_response_are_torn() {
    let old = |key: &str, revision: Revision| shelf().key(key, revision).unwrap();
    let (kind, explanation) = rejected(Request::Range(range("a", "z")), |found| found.kvs[0] = old("a", 2));
    assert_eq!(kind, "torn_read");
    assert!(
        explanation.contains("a is returned as version 1 of revision 2, `1`; it had version 2 of revision 3, `2`; other keys"),
        "{explanation}"
    );
    // Also over several reads of one transaction.
    let both = txn(vec![TxnOp::Range(range("a", "")), TxnOp::Range(range("b", ""))]);
    assert_eq!(rejected(both, |found| found.kvs[0] = old("b", 2)).0, "torn_read");
    // A single old value is wrong, and not torn.
    assert_eq!(rejected(Request::Range(range("a", "")), |found| found.kvs[0] = old("a", 2)).0, "wrong_value");
}

#[test]
fn a_read_must_see_the_writes_before_it_in_its_own_transaction_and_no_others() {
    let request = || txn(vec![TxnOp::Put(put("a", "9")), TxnOp::Range(range("a", "z")), TxnOp::Put(put("e", "9"))]);
    assert_eq!(rejected(request(), |found| found.kvs[0] = shelf().key("a", 5).unwrap()).0, "torn_read");
    let mut later = shelf();
    later.call(1, Request::Put(put("e", "9")));
    let early = later.key("e", 6).unwrap();
    assert_eq!(rejected(request(), |found| found.kvs.push(early)).0, "phantom_key");
}

#[test]
fn the_wrong_count_of_a_range_concerns_no_single_key() {
    let keys = |end| {
        let mut etcd = shelf();
        etcd.call(1, Request::Range(Range { count_only: true, ..range("a", end) }));
        etcd.edit_response(|response| response.body = ResponseBody::Range(RangeResponse::default()));
        judge(&etcd.finish()).anomalies.remove(0).first.keys
    };
    assert_eq!(keys(""), ["a"]);
    assert_eq!(keys("z"), [""; 0]);
}

#[test]
fn a_deletion_counts_what_was_there() {
    let mut etcd = shelf();
    etcd.call(1, Request::Delete(Delete { key: "a".into(), range_end: "z".into(), ..Delete::default() }));
    etcd.edit_response(|response| response.body = ResponseBody::Delete { deleted: 2, prev_kvs: Vec::new() });
    etcd.call(1, Request::Range(range("a", "")));
    assert_eq!(kinds(&judge(&etcd.finish())), (Verdict::Violation, vec![("wrong_count", 1)]));
}

#[test]
fn without_a_read_nothing_is_judged() {
    assert_eq!(kinds(&judge(&shelf().finish())), (Verdict::Unknown, vec![]));
}

#[test]
fn only_a_newer_key_after_the_first_chunk_of_a_stream_with_a_negative_revision_is_the_known_bug() {
    let kind = |stream, revision, position: usize, mod_revision| {
        let mut etcd = Etcd::default();
        for key in 'a'..='l' {
            etcd.call(1, Request::Put(put(&key.to_string(), "1")));
        }
        etcd.call(1, Request::Range(Range { stream, revision, ..range("a", "z") }));
        etcd.edit_response(|response| found(response).kvs[position].mod_revision = mod_revision);
        judge(&etcd.finish()).anomalies.remove(0).kind
    };
    assert_eq!(kind(true, -1, 10, 14), "stream_not_pinned");
    assert_eq!([kind(false, -1, 10, 14), kind(true, 0, 10, 14), kind(true, -1, 9, 14), kind(true, -1, 10, 3)], ["wrong_value"; 4]);
}
