//! What the proxy passes on, what it records, and what it keeps out of the record.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, ConnectOptions, GetOptions, PutOptions, SortOrder, SortTarget, Txn, TxnOp, WatchOptions};
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::{Reader, Recorder, Sink};
use ticketcd_history::MemberIndex;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{self, Request};
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_proxy::{Options, Ports, Proxy};
use ticketcd_testbed::testbed::Route;
use tokio::time::timeout;

use super::{Ended, Run, set_flags};
use crate::support::{Until, start_testbed, ticketcd_binary};

const SECRET: &str = "s3cr3t";

/// Everything in the run directory as text, the history decoded.
fn recorded(ended: &Ended) -> String {
    fn read(path: &Path) -> String {
        match path.read_dir() {
            Ok(entries) => entries.map(|entry| read(&entry.unwrap().path())).collect(),
            Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned(),
        }
    }
    ended.events().map(|event| serde_json::to_string(&event).unwrap()).chain([read(&ended.run.path("run"))]).collect()
}

/// Puts a secret into every place of a request and of a response that has a value, and relies on the order of values.
async fn use_values(etcd: &mut Client) {
    let value = |number: u32| format!("{SECRET}-{number:02}");
    let lease = etcd.lease_grant(600, None).await.unwrap().id();
    let leader = etcd.campaign("election", value(60), lease).await.unwrap().take_leader().unwrap();
    etcd.proclaim(value(61), Some(etcd_client::ProclaimOptions::new().with_leader(leader.clone()))).await.unwrap();
    assert_eq!(etcd.leader("election").await.unwrap().kv().unwrap().value(), value(61).as_bytes());
    etcd.resign(Some(etcd_client::ResignOptions::new().with_leader(leader))).await.unwrap();
    let mut watch = etcd.watch("user:test", Some(WatchOptions::new().with_prefix().with_prev_key())).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    for number in 0..12 {
        let key = format!("user:test{number}");
        etcd.put(key.as_str(), value(50), None).await.unwrap();
        etcd.put(key.as_str(), value(number), Some(PutOptions::new().with_prev_key())).await.unwrap();
        for (relation, other) in [(CompareOp::Equal, number), (CompareOp::Less, number + 1)] {
            let inner = Txn::new().and_then([TxnOp::put("nested", value(number), None), TxnOp::get(key.as_str(), None)]);
            let txn = Txn::new().when([Compare::value(key.as_str(), relation, value(other))]).and_then([TxnOp::txn(inner)]);
            assert!(etcd.txn(txn).await.unwrap().succeeded());
        }
    }
    let by_value = GetOptions::new().with_prefix().with_sort(SortTarget::Value, SortOrder::Descend).with_limit(5);
    assert_eq!(etcd.get("user:test", Some(by_value)).await.unwrap().kvs()[0].value(), value(11).as_bytes());
    let mut events = 0;
    while events < 24 {
        events += watch.message().await.unwrap().unwrap().events().len();
    }
}

#[tokio::test]
async fn passwords_tokens_values_and_the_command_stay_out_of_the_record() {
    let (run, given) = Run::waiting(&["--set", "cluster.auth=true"], &format!("echo {SECRET}; echo {SECRET} >&2")).await;
    let options = ConnectOptions::new().with_user("root", &given.password);
    let mut etcd = Client::connect(&given.endpoints, Some(options)).await.unwrap();
    use_values(&mut etcd).await;
    etcd.user_add("alice", SECRET, None).await.unwrap();
    let token = etcd.auth_client().authenticate("alice".to_owned(), SECRET.to_owned()).await.unwrap().token().to_owned();
    let ended = run.exit(0).await;

    assert_eq!(ended.code, Some(0));
    assert_eq!(ended.check("branch").evidence["compares"], 12, "those for equality");
    assert_eq!(ended.check("watch").evidence["previous_values"], 12);
    assert_eq!(ended.program().unrecorded["etcdserverpb.Auth/UserAdd"], 1);
    assert_eq!(ended.run.read("stderr").matches(SECRET).count(), 2, "its output is shown");
    let recorded = recorded(&ended);
    assert!(recorded.contains("user:test11"));
    for secret in [SECRET, &given.password, &token] {
        assert!(!recorded.contains(secret), "{secret}");
    }
}

#[tokio::test]
async fn values_are_recorded_on_request() {
    let (run, given) = Run::waiting(&["--record-values"], "").await;
    use_values(&mut given.connect().await).await;
    let ended = run.exit(0).await;
    assert_eq!((ended.code, ended.check("branch").evidence["compares"]), (Some(0), 24));
    assert!(recorded(&ended).contains(SECRET));
}

#[tokio::test]
async fn beside_the_shop_values_are_hashed_and_a_program_that_sells_nothing_is_no_pass() {
    let (run, given) = Run::waiting(&["exec-shop"], "").await;
    use_values(&mut given.connect().await).await;
    let ended = run.exit(0).await;
    assert_eq!((ended.code, ended.program().etcd, ended.program().shop), (Some(2), Verdict::Pass, Some(Verdict::Unknown)));
    assert_eq!(ended.program().warnings_unchecked, None);
    let recorded = recorded(&ended);
    assert!(recorded.contains("total_quantity") && !recorded.contains(SECRET));
}

#[tokio::test]
async fn negative_numbers_are_recorded_as_they_were_sent() {
    let (run, given) = Run::waiting(&[], "").await;
    let mut etcd = given.connect().await;
    let options = || Some(GetOptions::new().with_revision(-3).with_limit(-4).with_min_mod_revision(-5));
    etcd.get("key", options()).await.unwrap();
    // Whether etcd accepts it here depends on its release.
    let _ = etcd.txn(Txn::new().and_then([TxnOp::get("key", options())])).await;
    etcd.watch("key", Some(WatchOptions::new().with_start_revision(-6))).await.unwrap().message().await.unwrap();
    let ended = run.exit(0).await;

    let filter = Some(Box::new(request::RevisionFilter { min_mod: -5, ..Default::default() }));
    let range = request::Range { key: "key".into(), revision: -3, limit: -4, filter, ..Default::default() };
    let txn = request::Txn { success: vec![request::TxnOp::Range(range.clone())], ..Default::default() };
    for sent in [Request::Range(range), Request::Txn(txn)] {
        assert!(ended.events().any(|event| matches!(event, Event::Invoke(invoke) if invoke.request == sent)), "{sent:?}");
    }
    assert!(ended.events().any(|event| matches!(event, Event::WatchOpened(opened) if opened.start_revision == -6)));
}

/// Sends one message of gRPC as it is, and returns the status of a response without a message.
async fn raw_call(endpoint: &str, method: &str, message: &'static [u8]) -> String {
    let socket = tokio::net::TcpStream::connect(endpoint.trim_start_matches("http://")).await.unwrap();
    let (mut requests, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("{endpoint}/{method}")).header("content-type", "application/grpc").header("te", "trailers");
    let (response, mut body) = requests.send_request(request.body(()).unwrap(), false).unwrap();
    body.send_data(message.into(), true).unwrap();
    response.await.unwrap().headers()["grpc-status"].to_str().unwrap().to_owned()
}

#[tokio::test]
async fn members_are_listed_with_the_proxy_and_what_it_does_not_know_is_passed_on_and_counted() {
    let (run, given) = Run::waiting(&["--set", "cluster.members=3"], "").await;
    let mut etcd = given.connect().await;
    let members = etcd.member_list().await.unwrap();
    let mut listed: Vec<_> = members.members().iter().map(|member| (member.name(), member.client_urls().concat())).collect();
    listed.sort();
    assert_eq!(listed.into_iter().map(|(_, url)| url).collect::<Vec<_>>(), given.endpoints);

    let mut snapshot = etcd.snapshot().await.unwrap();
    let mut bytes = 0;
    while let Some(chunk) = snapshot.message().await.unwrap() {
        bytes += chunk.blob().len();
    }
    assert!(bytes > 4096);
    let endpoint = &given.endpoints[0];
    assert_eq!(raw_call(endpoint, "future.Service/Method", b"\0\0\0\0\0").await, "12", "etcd's own answer: unimplemented");
    assert_ne!(raw_call(endpoint, "etcdserverpb.KV/Put", b"\x01\0\0\0\x01x").await, "0");
    let health = ticketcd_client::etcd::page::get(&Endpoint::Url(endpoint.clone()), &Security::default(), "/health", 1_000).await.unwrap();
    assert!(health.contains("true"));

    let lease = etcd.lease_grant(600, None).await.unwrap().id();
    let lock = etcd.lock("lock", Some(etcd_client::LockOptions::new().with_lease(lease))).await.unwrap();
    etcd.unlock(lock.key()).await.unwrap();
    let ended = run.exit(0).await;
    ended.expect_only_warnings_unchecked();
    let unrecorded: Vec<_> = ended.program().unrecorded.iter().map(|(method, count)| format!("{count} {method}")).collect();
    let expected = [
        "1 etcdserverpb.Cluster/MemberList",
        "1 etcdserverpb.KV/Put (compressed, too large or malformed)",
        "1 etcdserverpb.Maintenance/Snapshot",
        "1 future.Service/Method",
        "1 health",
    ];
    assert_eq!(unrecorded, expected);
    assert!(ended.summary.contains("not checked: the proxy could not record"));
}

#[tokio::test]
async fn requests_past_the_proxy_give_unknown_and_no_violation() {
    let (run, given) = Run::waiting(&[], "").await;
    let member = RunDir::new(run.path("run")).read_info().unwrap().members.remove(0).endpoint;
    let mut past = ticketcd_client::etcd::client::open(&Endpoint::parse(&member, false).unwrap(), &Security::default()).await.unwrap();
    let mut etcd = given.connect().await;
    // They look like a write that was applied twice, a lease that expired early, and a compaction that nobody requested.
    etcd.put("key", "value", None).await.unwrap();
    let revision = past.put("key", "value", None).await.unwrap().header().unwrap().revision();
    let lease = etcd.lease_grant(600, None).await.unwrap().id();
    etcd.put("leased", "value", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    past.lease_revoke(lease).await.unwrap();
    // etcd catches up all watches that are behind in one pass, the collector's too. A compaction before it would leave a gap in the log.
    let mut changes = past.watch("key", Some(etcd_client::WatchOptions::new().with_start_revision(1))).await.unwrap();
    while changes.message().await.unwrap().unwrap().events().is_empty() {}
    past.compact(revision, None).await.unwrap();
    etcd.get("key", Some(GetOptions::new().with_revision(revision - 1))).await.unwrap_err();
    let ended = run.exit(0).await;
    assert_eq!((ended.code, ended.program().etcd), (Some(2), Verdict::Unknown));
    for check in ["authorship", "leases"] {
        assert!(ended.check(check).verdict == Verdict::Unknown && !ended.check(check).anomalies.is_empty(), "{check}");
    }
    assert!(ended.summary.contains("a request that the proxy did not record"));
}

/// The workload `api` as the program: any field that the proxy misreads, or hashes in one place only, is a violation here.
#[test]
fn every_kind_of_request_passes_the_checks_under_faults() {
    let flags = r#"cluster.flags=["--max-request-bytes=131072","--watch-progress-notify-interval=300ms"]"#;
    let kill = r#"fault=[{at="3s",inject.kill={target="leader",restart_after="1s"}}]"#;
    let ticketcd = ticketcd_binary();
    // Its own verdict may be unknown: it does not know of the fault.
    let api = r#""$0" run api --endpoints {endpoints} --allow compact --set cluster.flags=[] "$@"; [ $? -ne 1 ]"#;
    let end = Until::Elapsed { time: "10s", because: "the inner run must outlast a fault that only the outer run knows of" }.settings();
    let arguments = ["--set", flags, "--set", kill, "--set", "load.duration=5m", "--set", "program.begins_with_key=ticketcd/"];
    let program = [vec!["sh", "-c", api, ticketcd.to_str().unwrap()], set_flags(&end)].concat();
    let accept = r#"program.accept=[{warning="lost_update",reason="The workload overwrites its shared keys on purpose."}]"#;
    let ended = Run::start(&[&arguments[..], &["--set", accept]].concat(), &program).wait();
    assert_eq!(ended.code, Some(0), "{}", ended.summary);
    let evidence = [
        ("branch", "compares"),
        ("reads", "keys"),
        ("watch", "events"),
        ("watch", "bookmarks"),
        ("leases", "responses_judged"),
        ("errors", "errors_judged"),
    ];
    for (check, what) in evidence {
        assert!(ended.check(check).evidence[what] > 0, "{check}: {what}");
    }
}

#[tokio::test]
async fn a_response_that_is_too_large_to_record_reaches_the_program() {
    let (run, given) = Run::waiting(&["--record-values"], "").await;
    let mut etcd = given.connect().await.kv_client().max_decoding_message_size(usize::MAX);
    etcd.put("large", vec![b'x'; 1 << 20], None).await.unwrap();
    etcd.put("too large", vec![b'x'; 17 << 20], None).await.unwrap_err();
    let many = Txn::new().and_then(vec![TxnOp::get("large", None); 70]);
    assert_eq!(etcd.txn(many).await.unwrap().op_responses().len(), 70);
    etcd.get("large", None).await.unwrap();
    let ended = run.exit(0).await;
    ended.expect_only_warnings_unchecked();
    assert_eq!(ended.check("reads").evidence["keys"], 1);
    assert!(recorded(&ended).contains("the response is too large to record"));
}

/// Takes no event until it is let go, and then reports each response.
struct Held(mpsc::Receiver<()>, mpsc::Sender<()>);

impl Reader for Held {
    fn observe(&mut self, event: &Event) -> std::io::Result<()> {
        let _ = self.0.recv();
        if matches!(event, Event::Return(Return { outcome: CallOutcome::Ok(_), .. })) {
            self.1.send(()).unwrap();
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_recorder_that_is_behind_holds_the_program_back_and_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let testbed = start_testbed(directory.path(), 1, Sink::discarding()).await.unwrap();
    testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let (holding, held) = mpsc::channel();
    let (responded, responses) = mpsc::channel();
    let (sink, recorder) = Recorder::start(vec![Box::new(Held(held, responded))]).unwrap();
    let ports = Ports::bind(1).unwrap();
    let members = vec![testbed.access(MemberIndex(0), Route::Load).unwrap().endpoint];
    let options = Options::new(members, ticketcd_testbed::net::own_process);
    let proxy = Proxy::start(&ports, options, sink.clone()).unwrap();

    let mut etcd = Client::connect(ports.urls(), None).await.unwrap();
    etcd.put("large", vec![b'x'; 1 << 20], None).await.unwrap();
    let mut calls = 1;
    let mut holding = Some(holding);
    while holding.is_some() {
        calls += 1;
        assert!(calls < 64, "more than 64 MiB wait for the recorder");
        let mut read = std::pin::pin!(etcd.get("large", None));
        while timeout(Duration::from_millis(500), &mut read).await.is_err() {
            holding.take_if(|_| sink.backlog() >= 64);
        }
    }
    proxy.stop().await;
    drop(sink);
    recorder.finish().unwrap();
    assert_eq!(responses.iter().count(), calls);
    testbed.stop().await;
}
