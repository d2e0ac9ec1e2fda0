//! Clients that fail over, and the availability that a run reports, on a real etcd.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd::scenario::types::KeepAlive;
use ticketcd_base::platform;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::{Balancer, Client, Endpoint, RecordingClient, Security};
use ticketcd_client::record::Sink;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{Put, Request};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_report::RunResult;
use ticketcd_report::failure_causes::FailureCause;
use ticketcd_report::objectives::ObjectiveOutcome;
use tokio::io::AsyncWriteExt as _;

use crate::support::{Until, eventually, ticketcd};

const CLIENTS: u64 = 12;

/// A run of puts and reads with failover that ends soon after its last fault.
struct Run {
    result: RunResult,
    summary: String,
    /// The calls of the load, in the order in which they ended.
    calls: Vec<(Invoke, Return)>,
    /// The times in which a sample of the machine is missing, because ticketcd itself was not running.
    stalls: Vec<Range<Nanos>>,
    /// When the probe's writes succeeded.
    probed: Vec<Nanos>,
}

impl Run {
    fn of(settings: &[&str], exit_code: i32) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("run");
        let buyers = format!("load.buyers={CLIENTS}");
        let common =
            ["load.members=failover", "load.workload.kv={put=50,range=50,txn=0,key_space_size=100}", "load.arrivals.closed.think=10ms"];
        let command = ticketcd(&["run", "kv", "--verbose", "--seed", "1", "--out"]).arg(&out);
        let output = command.until(Until::FaultsAreOver { operations: 100 }).set(&common).set(&[&buyers]).set(settings).run();
        output.expect_code(exit_code);
        let result = serde_json::from_slice(&std::fs::read(RunDir::new(&out).result()).unwrap()).unwrap();
        let (calls, sampled) = calls_and_samples(&out);
        let stalls = sampled.into_iter().tuple_windows().filter(|(from, until)| until - from >= 2_000_000_000);
        Self {
            result,
            summary: output.stdout,
            calls,
            stalls: stalls.map(|(from, until)| from..until).collect(),
            probed: probed_writes(&out),
        }
    }

    /// The moment the given number of seconds after the first fault was injected.
    fn after_injection(&self, seconds: f64) -> Nanos {
        ((self.result.load.began_seconds + self.result.faults[0].start_seconds.unwrap() + seconds) * 1e9) as Nanos
    }

    /// The calls to the member that the first fault hit.
    fn calls_to_target(&self) -> impl Iterator<Item = &(Invoke, Return)> {
        self.calls.iter().filter(|(invoke, _)| invoke.member.name() == self.result.faults[0].members[0])
    }

    fn failed_requests(&self) -> u64 {
        self.result.availability.as_ref().unwrap().whole.failed_requests
    }
}

fn calls_and_samples(directory: &Path) -> (Vec<(Invoke, Return)>, Vec<Nanos>) {
    let mut open = BTreeMap::new();
    let (mut calls, mut sampled) = (Vec::new(), Vec::new());
    for event in HistoryReader::open(&RunDir::new(directory).history()).unwrap() {
        match event.unwrap() {
            Event::Invoke(invoke) if matches!(invoke.purpose, Purpose::Put | Purpose::Range) => drop(open.insert(invoke.id, invoke)),
            Event::Return(returned) => calls.extend(open.remove(&returned.id).map(|invoke| (invoke, returned))),
            Event::Host(sample) => sampled.push(sample.at),
            _ => {}
        }
    }
    (calls, sampled)
}

fn probed_writes(directory: &Path) -> Vec<Nanos> {
    let acknowledged = |event| match event {
        Event::OutageProbe(probe) if probe.is_write && probe.succeeded => Some(probe.done),
        _ => None,
    };
    HistoryReader::open(&RunDir::new(directory).history()).unwrap().map(Result::unwrap).filter_map(acknowledged).collect()
}

fn is_ok(returned: &Return) -> bool {
    matches!(returned.outcome, CallOutcome::Ok(_))
}

#[test]
fn a_member_that_is_killed_costs_only_the_writes_in_flight_and_is_used_again() {
    // The second fault only keeps the load going until the clients have connected again.
    let faults = r#"fault=[{at="1s",inject.kill={target="follower",restart_after="1s"}},{after_previous=true,at="7s",inject.pause={target="follower",for="10ms"}}]"#;
    let run = Run::of(&[faults, "load.timeout=30s"], 0);
    assert!(run.failed_requests() <= CLIENTS, "{}", run.summary);
    assert!(run.result.load.failures.iter().all(|group| group.cause == FailureCause::Down && group.fault == Some(1)), "{}", run.summary);
    assert!(run.calls_to_target().any(|(invoke, returned)| invoke.sent > run.after_injection(1.0) && is_ok(returned)), "{}", run.summary);
    assert!(run.summary.contains("  Clients      failover: "), "{}", run.summary);
}

/// etcd does not always drain: when its listener closes, `embed/serve.go` stops the gRPC server with the requests in flight.
#[test]
fn a_member_that_is_terminated_costs_at_most_the_writes_in_flight() {
    let run = Run::of(&[r#"fault=[{at="1s",inject.terminate={target="follower",restart_after="1s"}}]"#, "load.timeout=30s"], 0);
    assert!(run.failed_requests() <= CLIENTS, "{}", run.summary);
    for (invoke, returned) in run.calls.iter().filter(|(_, returned)| !is_ok(returned) && !returned.retried) {
        assert!(invoke.request.may_write() && matches!(returned.outcome, CallOutcome::Unknown { .. }), "{returned:?}");
    }
    assert!(run.calls_to_target().any(|(_, returned)| is_ok(returned)));
}

#[tokio::test]
async fn a_server_that_drains_gets_no_new_requests_and_keeps_those_in_flight() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::Url(format!("http://{}", listener.local_addr().unwrap()));
    // It responds to nothing, sends GOAWAY after the first put, and accepts no second connection.
    let (drains, is_draining) = tokio::sync::oneshot::channel();
    let server = tokio::spawn(async move {
        let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        let (mut drains, mut open) = (Some(drains), Vec::new());
        while let Some(Ok((request, response))) = connection.accept().await {
            if let Some(drains) = drains.take_if(|_| request.uri().path().ends_with("/Put")) {
                connection.graceful_shutdown();
                drains.send(()).unwrap();
            }
            open.push((request, response));
        }
    });
    let clients = vec![Client::connect(&endpoint, &Security::default(), 1).await.unwrap()];
    let balancer = Balancer::start(&clients, KeepAlive::default());
    let mut caller = RecordingClient::new(clients, MemberIndex(0), Duration::from_secs(600), Sink::discarding()).through(Some(balancer));
    let put = || Request::Put(Put { key: "key".into(), ..Put::default() });
    let mut first = caller.fork();
    let in_flight = tokio::spawn(async move { first.call(Purpose::Put, &[], put()).await });
    is_draining.await.unwrap();

    eventually("a put finds no member", async || {
        let outcome = caller.call_within(Duration::from_millis(200), Purpose::Put, &[], put()).await;
        matches!(outcome, CallOutcome::Refused { code, .. } if code == CallOutcome::NO_MEMBER)
    })
    .await;
    assert!(!in_flight.is_finished());
    server.abort();
    assert!(matches!(in_flight.await.unwrap(), CallOutcome::Unknown { code, .. } if code == "Unavailable"), "it may have been applied");
}

/// Dropping packets takes privileges. The kernel applies the same timeout to data that a full receive buffer holds back.
#[tokio::test]
async fn a_host_that_acknowledges_nothing_is_left_after_the_keep_alive_timeout() {
    if !platform::current().is_linux() {
        return;
    }
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(1).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let endpoint = Endpoint::Url(format!("http://{}", listener.local_addr().unwrap()));
    let clients = vec![Client::connect(&endpoint, &Security::default(), 1).await.unwrap()];
    let balancer = Balancer::start(&clients, KeepAlive { interval: Span::seconds(600), timeout: Span::milliseconds(500) });
    // An empty SETTINGS frame makes the connection ready. The server never reads.
    let (mut server, _) = listener.accept().await.unwrap();
    server.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();

    let mut caller = RecordingClient::new(clients, MemberIndex(0), Duration::from_secs(30), Sink::discarding()).through(Some(balancer));
    let put = Put { key: "key".into(), value: vec![0; 60_000].into(), ..Put::default() };
    let outcome = caller.call(Purpose::Put, &[], Request::Put(put)).await;
    assert!(matches!(&outcome, CallOutcome::Unknown { code, .. } if code == "Unavailable"), "{outcome:?}");
}

#[test]
fn a_paused_member_stays_in_use_until_the_keep_alive_fails_and_only_reads_are_sent_again() {
    let pause = r#"fault=[{at="1s",inject.pause={target="follower",for="8s"}}]"#;
    let patient = Run::of(&[pause, "load.timeout=500ms"], 0);
    // Long enough to contain calls even if the whole machine stalls for a moment.
    let is_late = |run: &Run, invoke: &Invoke| (run.after_injection(5.0)..run.after_injection(7.5)).contains(&invoke.sent);
    assert!(patient.calls_to_target().any(|(invoke, _)| is_late(&patient, invoke)), "{}", patient.summary);
    let target = &patient.result.faults[0].members[0];
    assert!(patient.summary.contains(&format!("× {target} did not respond in time (fault 1: pause)")), "{}", patient.summary);

    // With a shorter interval, such a stall could cause a ping just before the fault, and pings are at least 5 s apart.
    let run = Run::of(&[pause, "load.timeout=30s", "load.buyers=60", r#"load.keep_alive={interval="2s",timeout="1s"}"#], 0);
    assert!(!run.calls_to_target().any(|(invoke, _)| is_late(&run, invoke)), "{}", run.summary);
    assert!(run.calls.iter().any(|(invoke, returned)| is_late(&run, invoke) && is_ok(returned)), "{}", run.summary);
    // Every client has reached the paused member by the time that the keep-alive fails.
    let broken = || run.calls_to_target().filter(|(_, returned)| matches!(returned.outcome, CallOutcome::Unknown { .. }));
    let (writes, reads): (Vec<_>, Vec<_>) = broken().partition(|(invoke, _)| invoke.request.may_write());
    assert!(!writes.is_empty() && writes.iter().all(|(_, returned)| !returned.retried), "{}", run.summary);
    assert!(!reads.is_empty() && reads.iter().all(|(_, returned)| returned.retried), "{}", run.summary);
    for (read, _) in reads {
        let is_next = |invoke: &Invoke| invoke.id.worker == read.id.worker && invoke.id.sequence == read.id.sequence + 1;
        let (again, _) = run.calls.iter().find(|(invoke, _)| is_next(invoke)).unwrap();
        assert!(again.request == read.request && again.member != read.member);
    }
}

/// The remaining member has no quorum, so it responds to nothing but pings. etcd tolerates two that come too early.
#[test]
#[ignore = "extended"]
fn a_short_keep_alive_interval_does_not_make_etcd_close_the_connection() {
    let pause = r#"fault=[{at="1s",inject.pause={target="majority",for="3s"}}]"#;
    let run = Run::of(&[pause, "load.timeout=30s", r#"load.keep_alive={interval="100ms",timeout="60s"}"#], 0);
    for (_, returned) in &run.calls {
        if let CallOutcome::Refused { message, .. } | CallOutcome::Unknown { message, .. } = &returned.outcome {
            assert!(message.starts_with("etcdserver: ") || message.starts_with("raft "), "the connection broke: {returned:?}");
        }
    }
    assert!(run.calls.iter().any(|(invoke, returned)| returned.done - invoke.sent > 2_000_000_000), "no call waited: {}", run.summary);
}

#[test]
fn without_any_member_requests_wait_for_their_timeout_and_the_outage_misses_its_objective() {
    let objectives = r#"objective=[{metric="outage.write.max",phase="during fault 1",below="2s"},{metric="outage.read.max",below="100s"}]"#;
    let faults = r#"fault=[{at="1s",inject.kill={target="all",restart_after="3s"}},{after_previous=true,at="7s",inject.pause={target="follower",for="10ms"}}]"#;
    let run = Run::of(&[faults, "load.timeout=1s", objectives], 3);
    let outcomes: Vec<_> = run.result.objectives.iter().map(|objective| objective.outcome).collect();
    assert_eq!(outcomes, [ObjectiveOutcome::Missed, ObjectiveOutcome::Met], "{}", run.summary);

    let acknowledged = run.calls.iter().filter(|(invoke, returned)| invoke.request.may_write() && is_ok(returned));
    let mut moments: Vec<Nanos> = acknowledged.map(|(_, returned)| returned.done).collect();
    // The probe is served before the clients are, because they wait between their attempts to connect.
    moments.extend(&run.probed);
    moments.sort_unstable();
    let (began, ended) = moments.iter().copied().tuple_windows().max_by_key(|(began, ended)| ended - began).unwrap();
    // A stall of the machine outside the fault is not charged to etcd.
    let stalls = run.stalls.iter().filter(|stall| stall.end > run.after_injection(3.0));
    let paused: Nanos = stalls.map(|stall| stall.end.min(ended).saturating_sub(stall.start.max(began))).sum();
    let in_history = (ended - began - paused) as f64 / 1e9;
    let reported = run.result.faults[0].availability.as_ref().unwrap().write_outage.unwrap().seconds;
    assert!(reported > 3.0 && in_history - reported < 0.5, "{reported} of {in_history}");
    // A response to a request that was in flight at the kill proves nothing, so the outage may begin with the last response before it.
    let last_before_kill = moments.iter().rfind(|done| **done <= run.after_injection(0.0)).unwrap();
    let first_after_restart = moments.iter().find(|done| **done > run.after_injection(3.0)).unwrap();
    let at_most = (first_after_restart - last_before_kill) as f64 / 1e9;
    assert!(reported <= at_most + 0.002, "{reported} is more than {at_most}");

    // Pinned clients would have been refused at once, again and again.
    let waited = run.result.load.failures.iter().find(|group| group.cause == FailureCause::NoMember).unwrap().operations;
    assert!((CLIENTS..=CLIENTS * (reported.ceil() as u64 + 1)).contains(&waited), "{}", run.summary);
    assert!(run.summary.contains("× no member was reachable (fault 1: kill)"), "{}", run.summary);
}

#[test]
fn pinned_clients_report_a_member_that_is_down_once_with_its_fault() {
    let run =
        Run::of(&[r#"fault=[{at="1s",inject.kill={target="follower",restart_after="2s"}}]"#, "load.members=pinned", "load.timeout=30s"], 0);
    let failed = run.result.load.failed_operations;
    let target = &run.result.faults[0].members[0];
    assert!(failed > CLIENTS && run.summary.contains(&format!("{failed} × {target} was down (fault 1: kill)")), "{}", run.summary);
    assert_eq!(run.result.faults[0].availability.as_ref().unwrap().failed_requests, failed);
    assert!(!run.summary.contains("Connection refused"), "{}", run.summary);
}
