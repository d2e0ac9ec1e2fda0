//! Requests that our own load never sends, but any history may hold: a real etcd responds to them, and the checks must agree.

use std::collections::BTreeMap;

use ticketcd::scenario::types::Watchers;
use ticketcd_client::etcd::watches::{Delivery, Start, WatchRequest};
use ticketcd_client::etcd::{Collectors, RecordingClient, Watches};
use ticketcd_client::record::{Recorder, Sink};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Ended, Event};
use ticketcd_history::request::{
    Compare, CompareTarget, Delete, Put, Range, Relation, Request, Response, ResponseBody, RevisionFilter, Sort, SortOrder, SortTarget,
    Txn, TxnOp,
};
use ticketcd_history::run_info::{RunInfo, TestbedInfo};
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::core::verdict::{Finding, Verdict};

use crate::member::{Kept, Member, TIMEOUT};
use crate::support::put;

fn all() -> Range {
    Range { key: "a".into(), range_end: "z".into(), ..Range::default() }
}

fn has_version(key: &str, version: i64) -> Compare {
    Compare { key: key.into(), range_end: Blob::default(), target: CompareTarget::Version(version), relation: Relation::Equal }
}

fn nested(compares: Vec<Compare>, success: Vec<TxnOp>, failure: Vec<TxnOp>) -> TxnOp {
    TxnOp::Txn(Box::new(Txn { compares, success, failure }))
}

/// Some keys with a past, then everything that can be asked of them.
fn requests() -> Vec<Request> {
    let mut requests = vec![Request::LeaseGrant { id: 7, ttl: 60 }];
    for (key, value) in [("a", "3"), ("b", "1"), ("c", "2"), ("b", "2"), ("d", "2"), ("a", "1"), ("b", "3")] {
        requests.push(Request::Put(put(key, value)));
    }
    let filters = [
        None,
        Some(RevisionFilter { min_mod: 4, ..RevisionFilter::default() }),
        Some(RevisionFilter { max_mod: 6, min_create: 3, ..RevisionFilter::default() }),
        Some(RevisionFilter { max_create: 3, ..RevisionFilter::default() }),
    ];
    let targets = [SortTarget::Key, SortTarget::Version, SortTarget::CreateRevision, SortTarget::ModRevision, SortTarget::Value];
    for target in targets {
        for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            for filter in filters {
                for (limit, count_only) in [(0, false), (1, false), (2, false), (0, true)] {
                    requests.push(Request::Range(Range {
                        sort: Sort { order, target },
                        filter: filter.map(Box::new),
                        limit,
                        count_only,
                        ..all()
                    }));
                }
            }
        }
    }
    requests.extend([
        Request::Put(Put { prev_kv: true, ..put("a", "4") }),
        Request::Put(Put { prev_kv: true, ..put("new", "1") }),
        Request::Put(Put { lease: 7, ..put("a", "5") }),
        Request::Put(Put { ignore_lease: true, ..put("a", "6") }),
        Request::Put(Put { ignore_value: true, ..put("a", "") }),
        Request::Delete(Delete { key: "c".into(), range_end: "e".into(), prev_kv: true }),
        Request::LeaseTimeToLive { id: 7, keys: true },
        Request::Leases,
    ]);
    // The compares of a nested transaction see nothing of what is written before it; its reads do.
    let count_twice = |compare: Compare| {
        let (yes, no) = (vec![TxnOp::Put(put("yes", "1")), TxnOp::Range(all())], vec![TxnOp::Put(put("no", "1")), TxnOp::Range(all())]);
        let operations = vec![TxnOp::Range(all()), TxnOp::Put(put("f", "1")), nested(vec![compare], yes, no), TxnOp::Range(all())];
        Request::Txn(Txn { success: operations, ..Txn::default() })
    };
    requests.extend([count_twice(has_version("f", 0)), count_twice(has_version("f", 2)), count_twice(has_version("f", 2))]);
    let deepest = nested(vec![has_version("g", 0)], vec![TxnOp::Put(Put { prev_kv: true, ..put("g", "1") })], vec![TxnOp::Range(all())]);
    for _ in 0..2 {
        let operations = vec![nested(Vec::new(), vec![deepest.clone()], Vec::new())];
        requests.push(Request::Txn(Txn { success: operations, ..Txn::default() }));
    }
    requests
}

/// One member, and the record of what is sent to it.
struct Recording {
    member: Member,
    kept: Kept,
    sink: Sink,
    recorder: Recorder,
    collectors: Collectors,
    watches: Watches,
    caller: RecordingClient,
    newest: Revision,
}

impl Recording {
    async fn start() -> Self {
        let member = Member::start(&[]).await;
        let clients = vec![member.client().await];
        let (kept, sink, recorder) = Kept::start();
        let collectors = Collectors::start(&clients, &sink, 1);
        let watches = Watches::start(&clients, &Watchers::default(), TIMEOUT, collectors.collector_progress(), &sink);
        let caller = RecordingClient::new(clients, MemberIndex(0), TIMEOUT, sink.clone());
        Self { member, kept, sink, recorder, collectors, watches, caller, newest: 0 }
    }

    async fn send(&mut self, request: Request) -> CallOutcome {
        self.caller.call(Purpose::Unstated, &[], request).await
    }

    /// Sends a request that must succeed.
    async fn call(&mut self, request: Request) -> Response {
        match self.send(request.clone()).await {
            CallOutcome::Ok(response) => {
                self.newest = response.revision.max(self.newest);
                response
            }
            outcome => panic!("{request:?} ended as {outcome:?}"),
        }
    }

    /// Watches the keys from `a` to this one, with their previous values.
    async fn watch(&self, range_end: &str, start: Revision, delivery: Delivery) {
        let request =
            WatchRequest { key: "a".into(), range_end: range_end.into(), start: Start::At(start), previous: true, progress: false };
        assert!(self.watches.open_with(request, delivery, MemberIndex(0)).await);
    }

    async fn await_collector(&self) {
        self.collectors.await_revision(self.newest, TIMEOUT).await.unwrap();
    }

    async fn judge(self) -> Findings {
        self.await_collector().await;
        self.watches.close(self.newest, TIMEOUT).await;
        self.caller.close().await;
        self.collectors.stop().await;
        self.sink.record(Event::Ended(Ended { at: self.sink.now(), interrupted: false, stopped: None })).await;
        drop(self.sink);
        self.recorder.finish().unwrap();
        drop(self.member);

        let info = RunInfo { testbed: TestbedInfo { records_every_compaction: true, ..TestbedInfo::OWN }, ..RunInfo::default() };
        let mut judge = Judge::new(&info, standard_checks(&info));
        self.kept.events().iter().for_each(|event| judge.observe(event));
        Findings(judge.finish(None).findings)
    }
}

#[derive(Debug)]
struct Findings(Vec<Finding>);

impl Findings {
    /// The evidence of a check that must have passed.
    fn passed(&self, check: &str) -> &BTreeMap<String, u64> {
        let finding = self.0.iter().find(|finding| finding.name == check).unwrap_or_else(|| panic!("{check} is not among {self:#?}"));
        assert_eq!(finding.verdict, Verdict::Pass, "{finding:#?}");
        &finding.evidence
    }

    /// Every group of anomalies, as `check: kind ×count`, with the known bug that it is recognised as.
    fn anomalies(&self) -> Vec<String> {
        let mut all = Vec::new();
        for finding in &self.0 {
            for group in &finding.anomalies {
                let bug = group.known_bug.as_deref().unwrap_or("no known bug");
                all.push(format!("{}: {} ×{} ({bug})", finding.name, group.kind, group.count));
            }
        }
        all
    }
}

const NONE: [&str; 0] = [];

fn txn(success: Vec<TxnOp>) -> Request {
    Request::Txn(Txn { success, ..Txn::default() })
}

#[tokio::test]
async fn every_field_of_a_request_is_judged_as_etcd_means_it() {
    let mut recording = Recording::start().await;
    for request in requests() {
        recording.call(request).await;
    }
    let findings = recording.judge().await;
    assert_eq!(findings.anomalies(), NONE, "{findings:#?}");
    findings.passed("authorship");
    assert!(findings.passed("reads")["ranges"] > 240, "{findings:#?}");
    // Three with a nested compare each, and two whose compare is two transactions deep.
    let branch = findings.passed("branch");
    assert_eq!((branch["compares"], branch["failed"]), (5, 2), "{branch:?}");
}

/// etcd's validation misses the overlap of a put with an open-ended deletion, and with a deletion in a later nested transaction.
#[tokio::test]
async fn a_revision_may_change_a_key_several_times() {
    let write = |key| TxnOp::Put(Put { prev_kv: true, ..put(key, "again") });
    let write_leased = |key| TxnOp::Put(Put { lease: 7, ..put(key, "leased") });
    let delete = |range_end: &str| TxnOp::Delete(Delete { key: "b".into(), range_end: range_end.into(), prev_kv: true });
    let within = |operation| nested(Vec::new(), vec![operation], Vec::new());
    let transactions = [
        vec![delete("\0"), write("b"), write_leased("c")],
        vec![write("b"), write_leased("new"), delete("\0")],
        vec![write("b"), write("c")],
        vec![delete("\0"), write_leased("b"), delete("\0"), write("c")],
        vec![within(write("c")), within(delete("z"))],
        vec![write("a")],
    ];

    let mut recording = Recording::start().await;
    recording.call(Request::LeaseGrant { id: 7, ttl: 600 }).await;
    recording.watch("z", 2, Delivery::default()).await;
    for key in ["a", "b", "b", "c"] {
        recording.call(Request::Put(Put { lease: 7, ..put(key, "old") })).await;
    }
    let reads = [TxnOp::Range(all()), TxnOp::Range(Range { key: "b".into(), ..Range::default() })];
    for writes in transactions {
        let operations = writes.into_iter().flat_map(|write| std::iter::once(write).chain(reads.clone()));
        let revision = recording.call(txn(operations.collect())).await.revision;
        recording.call(Request::LeaseTimeToLive { id: 7, keys: true }).await;
        for revision in [0, revision, revision - 1] {
            recording.call(Request::Range(Range { revision, ..all() })).await;
        }
    }
    // The check takes the past of a range that is new to it from the key space.
    recording.await_collector().await;
    recording.watch("y", 2, Delivery::default()).await;
    recording.watch("y", 2, Delivery { no_delete: true, ..Delivery::default() }).await;
    recording.call(Request::LeaseRevoke { id: 7 }).await;
    recording.call(Request::Put(put("a", "last"))).await;

    let findings = recording.judge().await;
    assert_eq!(findings.anomalies(), NONE, "{findings:#?}");
    assert_eq!(findings.passed("authorship")["acknowledged"], 11);
    assert_eq!(findings.passed("reads")["ranges"], 2 * 15 + 3 * 6);
    // 15 puts and 9 deletions.
    assert_eq!(findings.passed("watch")["events"], 2 * (15 + 9) + 15);
    assert_eq!(findings.passed("leases")["keys_attached"], 7);
}

#[tokio::test]
async fn a_negative_revision_is_the_newest_unless_a_transaction_rejects_it() {
    let read = |revision| Range { revision, ..all() };
    let mut recording = Recording::start().await;
    recording.call(Request::Put(put("a", "1"))).await;
    recording.call(txn(vec![TxnOp::Put(put("a", "2")), TxnOp::Range(read(-1)), TxnOp::Put(put("b", "1"))])).await;
    // Before the first compaction the compacted revision is -1.
    assert_eq!(recording.send(txn(vec![TxnOp::Range(read(-2))])).await.api_error(), Some(ApiError::Compacted));
    recording.await_collector().await;
    recording.call(Request::compact(2)).await;
    assert_eq!(recording.send(txn(vec![TxnOp::Range(read(-1))])).await.api_error(), Some(ApiError::Compacted));
    for revision in [-1, Revision::MIN] {
        recording.call(Request::Range(read(revision))).await;
        recording.call(Request::Range(Range { serializable: true, ..read(revision) })).await;
    }

    let findings = recording.judge().await;
    assert_eq!(findings.anomalies(), ["errors: negative_revision_rejected ×2 (etcd#13871)"], "{findings:#?}");
    assert_eq!(findings.passed("reads")["ranges"], 5);
    assert_eq!(findings.passed("compaction")["reports_judged"], 2);
}

#[tokio::test]
async fn a_member_grants_the_lease_of_a_lock_that_has_none() {
    let mut recording = Recording::start().await;
    let ResponseBody::Lock { key } = recording.call(Request::Lock { name: "lock".into(), lease: 0 }).await.body else { panic!("no key") };
    let ResponseBody::Leases(ids) = recording.call(Request::Leases).await.body else { panic!("no leases") };
    let id = ids[0];
    recording.call(Request::LeaseTimeToLive { id, keys: true }).await;
    recording.call(Request::LeaseKeepAlive { id }).await;
    recording.call(Request::Unlock { key }).await;
    recording.call(Request::LeaseRevoke { id }).await;

    let findings = recording.judge().await;
    assert_eq!(findings.anomalies(), NONE, "{findings:#?}");
    assert_eq!(findings.passed("authorship")["resolved_attempts"], 1);
    assert_eq!(findings.passed("leases")["leases"], 1);
}
