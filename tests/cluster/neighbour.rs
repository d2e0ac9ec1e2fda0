//! Runs on an existing cluster with a small quota, beside another client that puts, holds short leases and watches. That neighbour must
//! see no alarm and no badly delayed expiry, and a run must leave nothing behind that it did not report.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmType, Client, EventType, GetOptions, PutOptions, Txn, TxnOp, WatchStream};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use ticketcd_client::etcd::maintainer::{DefragmentationSkipped, defragment_alone};
use ticketcd_client::etcd::quota::Account;
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::{Guest, Sink};
use ticketcd_client::space::Plan;
use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_load::table::Workload;
use ticketcd_shop::dataset::DatasetError;
use tokio::io::{AsyncBufReadExt, BufReader, copy_bidirectional};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::member::Member;
use crate::support::{Output, Running, Ticketcd, Until, etcd_binary, eventually, read_json, ticketcd, ticketcd_via};

const QUOTA: i64 = 16 << 20;
/// etcd looks for expired leases twice a second, and the machine may be busy. An unlimited load of leases causes several times this.
const LATENESS_MAX: Duration = Duration::from_secs(4);
const PATIENCE: Duration = Duration::from_secs(120);

/// A load that leaves a lease of an hour behind with each put.
const LONG_LEASES: &str = r#"load.workload.kv={put=1,put_ttl="1h"}"#;

/// A cluster, and its other client.
struct Neighbourhood {
    member: Member,
    client: Client,
    /// A lease that the neighbour holds throughout, and that nobody else may revoke.
    session: i64,
    over: CancellationToken,
    writer: JoinHandle<()>,
    /// Returns how late its latest lease was, and the ids of all its leases.
    tenant: JoinHandle<(Duration, Vec<i64>)>,
}

impl Neighbourhood {
    async fn start() -> Self {
        Self::start_binary(etcd_binary()).await
    }

    async fn start_binary(etcd: PathBuf) -> Self {
        let member = Member::start_binary(etcd, &[&format!("--quota-backend-bytes={QUOTA}")]).await;
        let mut client = ticketcd_client::etcd::client::open(&member.endpoint(), &Security::default()).await.unwrap();
        let session = client.lease_grant(3_600, None).await.unwrap().id();
        let over = CancellationToken::new();
        let writer = tokio::spawn(put_and_watch(client.clone(), over.clone()));
        let tenant = tokio::spawn(let_leases_expire(client.clone(), over.clone()));
        Self { member, client, session, over, writer, tenant }
    }

    /// The command `ticketcd ARGUMENTS` for this cluster.
    fn command(&self, arguments: &[&str]) -> Ticketcd {
        self.at_home(ticketcd(arguments)).args(&["--endpoints", &self.member.endpoint().to_string()])
    }

    /// Runs keep a note of themselves in the cache, and all these clusters have the same id.
    fn at_home(&self, command: Ticketcd) -> Ticketcd {
        command.current_dir(self.member.directory()).env("TICKETCD_CACHE", self.member.directory().join("cache"))
    }

    /// A run of an otherwise empty scenario with these settings.
    fn run(&self, end: Until<'_>, settings: &[&str]) -> Ticketcd {
        std::fs::write(self.member.directory().join("empty.toml"), "name = 'guest'\nload.warm_up = '0s'\n").unwrap();
        self.command(&["run", "empty.toml", "--out", "run"]).until(end).set(settings)
    }

    /// Starts a run that goes on until it is stopped, and waits until it has granted some leases.
    async fn start_granting(&self, settings: &[&str]) -> Running {
        let run = self.run(Until::Stopped, &[LONG_LEASES]).set(settings).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        eventually("the run grants leases", async || self.keys_of_runs().await > 100).await;
        run
    }

    /// Runs the clean-up command that some output gives, as a user who pastes it would.
    async fn follow_advice(&self, output: &Output) -> Output {
        let text = output.text();
        let command =
            text.lines().rfind(|line| line.trim_start().starts_with("ticketcd dataset clean")).unwrap_or_else(|| panic!("{output}"));
        let script = command.replacen("ticketcd", "\"$0\"", 1);
        self.at_home(ticketcd_via(&["sh", "-c", &script], &[])).run_within(PATIENCE).await
    }

    fn run_directory(&self) -> PathBuf {
        self.member.directory().join("run")
    }

    fn result(&self) -> Value {
        read_json(&self.run_directory().join("result.json"))
    }

    async fn keys_of_runs(&self) -> i64 {
        self.client.clone().get("ticketcd/", Some(GetOptions::new().with_prefix().with_count_only())).await.unwrap().count()
    }

    async fn database_bytes(&self) -> i64 {
        self.client.clone().status().await.unwrap().db_size()
    }

    /// Writes until the database has 88% of the quota.
    async fn fill(&mut self) {
        for _ in 0..1_000 {
            if self.database_bytes().await > QUOTA / 100 * 88 {
                break;
            }
            // Values larger than a page would leave gaps in the file, where a clean-up could find room for all its tombstones.
            let puts: Vec<TxnOp> = (0..64).map(|number| TxnOp::put(format!("/app/filler/{number}"), vec![0; 1_000], None)).collect();
            self.client.txn(Txn::new().and_then(puts)).await.unwrap();
            // The size includes a write only after the next commit, which `Hash` forces and `HashKV` does not.
            self.client.hash().await.unwrap();
        }
    }

    /// Another address of the member, at which its metrics come once, after two seconds, and never again.
    fn with_failing_metrics(&self) -> Endpoint {
        let (path, member) = (self.member.directory().join("front:1"), self.member.directory().join("client:1"));
        let (listener, was_asked) = (UnixListener::bind(&path).unwrap(), Arc::new(AtomicBool::new(false)));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, member, was_asked) = (BufReader::new(stream), member.clone(), Arc::clone(&was_asked));
                tokio::spawn(async move {
                    if stream.fill_buf().await?.starts_with(b"GET /metrics") {
                        if was_asked.swap(true, Ordering::Relaxed) {
                            return Ok(());
                        }
                        tokio::time::sleep(Duration::from_secs(2)).await;
                    }
                    copy_bidirectional(&mut stream, &mut UnixStream::connect(member).await?).await.map(drop)
                });
            }
        });
        Endpoint::Unix(path)
    }

    /// Ends the neighbour, and checks that it was not harmed. Returns the keys and the leases that are not the neighbour's.
    async fn remains(mut self) -> (i64, usize) {
        let keys = self.keys_of_runs().await;
        // The alarm is raised by the first put after the database has grown too large.
        self.client.put("/app/last", "1", None).await.expect("the neighbour can still write");
        assert!(self.client.alarm(AlarmAction::Get, AlarmType::None, None).await.unwrap().alarms().is_empty());
        self.over.cancel();
        self.writer.await.unwrap();
        let (lateness, own) = self.tenant.await.unwrap();
        assert!(lateness < LATENESS_MAX, "a lease of the neighbour expired {lateness:?} late");
        let leases: Vec<i64> = self.client.leases().await.unwrap().leases().iter().map(|lease| lease.id()).collect();
        assert!(leases.contains(&self.session), "the neighbour's lease was revoked");
        (keys, leases.iter().filter(|id| **id != self.session && !own.contains(id)).count())
    }

    /// Checks that the run has left nothing, that it says so, and that it has not harmed the neighbour.
    async fn expect_clean(self, output: &Output) {
        output.expect_unwrapped("No key or lease of this run is left.");
        let impact = &self.result()["impact"];
        let (reported, actual) = (impact["database_bytes_after"].as_i64().unwrap(), self.database_bytes().await);
        assert!(reported <= actual && actual - reported < QUOTA / 50, "the database has {actual} bytes: {output}");
        self.at_home(ticketcd(&["heal", "run"])).run_async().await.expect_code(0).expect_stdout("Nothing to heal");
        assert_eq!(self.remains().await, (0, 0), "{output}");
    }
}

async fn next_event(stream: &mut WatchStream) -> EventType {
    loop {
        let response = tokio::time::timeout(PATIENCE, stream.message()).await.expect("the neighbour's watch is silent").unwrap().unwrap();
        if let Some(event) = response.events().first() {
            return event.event_type();
        }
    }
}

/// Watches a key from its next revision on.
async fn watch(client: &mut Client, key: &str) -> WatchStream {
    let mut stream = client.watch(key, None).await.unwrap();
    assert!(stream.message().await.unwrap().unwrap().created());
    stream
}

/// Every put must succeed and reach the watch.
async fn put_and_watch(mut client: Client, over: CancellationToken) {
    let mut stream = watch(&mut client, "/app/counter").await;
    while !over.is_cancelled() {
        client.put("/app/counter", "1", None).await.expect("the neighbour can write");
        assert_eq!(next_event(&mut stream).await, EventType::Put);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn let_leases_expire(mut client: Client, over: CancellationToken) -> (Duration, Vec<i64>) {
    let mut stream = watch(&mut client, "/app/lock").await;
    let (mut lateness, mut ids) = (Duration::ZERO, Vec::new());
    while !over.is_cancelled() {
        let lease = client.lease_grant(1, None).await.expect("the neighbour gets a lease");
        let deadline = Instant::now() + Duration::from_secs(lease.ttl().unsigned_abs());
        ids.push(lease.id());
        // On a busy machine, the lease may have expired already.
        if client.put("/app/lock", "1", Some(PutOptions::new().with_lease(lease.id()))).await.is_ok() {
            assert_eq!([next_event(&mut stream).await, next_event(&mut stream).await], [EventType::Put, EventType::Delete]);
            lateness = lateness.max(deadline.elapsed());
        }
    }
    (lateness, ids)
}

fn signal(run: &Running, signal: Signal) {
    kill(Pid::from_raw(run.id().cast_signed()), signal).unwrap();
}

async fn finish(run: Running) -> Output {
    tokio::task::spawn_blocking(|| run.finish()).await.unwrap()
}

/// Runs a load to its normal end, and returns its output and its result.
async fn run_harmlessly(end: Until<'_>, settings: &[&str]) -> (Output, Value) {
    let cluster = Neighbourhood::start().await;
    let output = cluster.run(end, settings).run_within(PATIENCE).await;
    output.expect_code(0);
    let result = cluster.result();
    cluster.expect_clean(&output).await;
    (output, result)
}

/// The settings under which a workload uses the most shared resources. A new workload does not compile until it is listed here.
fn demanding_settings(workload: &Workload) -> Option<&'static [&'static str]> {
    Some(match workload {
        Workload::Shop => &["load.strategy.hold={ttl='2s',abandon_percent=50}", "dataset.users=100", "dataset.events=20", "load.buyers=16"],
        Workload::Kubernetes(_) => &["load.workload.kubernetes={objects=200}", "load.buyers=16"],
        Workload::Kv(_) => {
            &["load.workload.kv={put=4,range=2,list=1,keep_alive=1,leases=200,watchers=20,key_space_size=200}", "load.buyers=16"]
        }
        Workload::Api(_) => &["load.workload.api={}", "load.buyers=8"],
        Workload::Coordination(_) => &["load.workload.coordination={}", "load.buyers=8"],
        // It changes users and roles, so it never runs on an existing cluster.
        Workload::Auth(_) => return None,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_workload_harms_the_neighbour() {
    let workloads = [
        Workload::Shop,
        Workload::Kubernetes(Default::default()),
        Workload::Kv(Default::default()),
        Workload::Api(Default::default()),
        Workload::Coordination(Default::default()),
    ];
    let end = Until::Elapsed { time: "2s", because: "a lease of the neighbour has to expire while the load runs" };
    for settings in workloads.iter().filter_map(demanding_settings) {
        run_harmlessly(end, &[settings, &["load.operations_min=50"]].concat()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_of_expiring_leases_is_slowed_down_and_says_so() {
    let load = ["load.workload.kv={put=1,put_ttl='1s'}", "load.buyers=256"];
    let end = Until::Elapsed { time: "5s", because: "the test measures the rate of the load while its leases expire" };
    let (output, result) = run_harmlessly(end, &load).await;
    output.expect_unwrapped("ticketcd: it slowed the load down so that other clients' leases expire on time");
    assert!(result["load"]["operations_per_second"].as_f64().unwrap() < 350.0, "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_share_the_limit_and_a_slowed_load_meets_no_objective() {
    let cluster = Neighbourhood::start().await;
    let end = Until::Elapsed { time: "2s", because: "the test counts how many leases the limit allows in this time" };
    let run = cluster.run(end, &[LONG_LEASES, "load.drivers=2"]).args(&["--rate", "2000", "--objective", "put.response.p50 below 10s"]);
    let output = run.run_within(PATIENCE).await;
    output.expect_code(2).expect_unwrapped("but ticketcd slowed the load down");
    let revoked = cluster.result()["impact"]["leases_revoked"].as_u64().unwrap();
    assert!((10..1_000).contains(&revoked), "{output}");
    cluster.expect_clean(&output).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_on_leases_can_be_lifted() {
    let cluster = Neighbourhood::start().await;
    let run = cluster.run(Until::Operations(1_000), &[LONG_LEASES]).args(&["--rate", "500", "--allow", "leases"]);
    let output = run.run_within(PATIENCE).await;
    let impact = &cluster.result()["impact"];
    assert!(impact["held_back"]["for_leases"] == 0 && impact["lease_limit"].is_null(), "{output}");
    cluster.expect_clean(&output).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_brake_leaves_room_for_the_clean_up() {
    // The tombstones of the first load are as large as its writes. The second has more bytes in flight than the quota has room for.
    let long_keys = "load.workload.kv={put=0,txn=1,txn_ops=50,key_size=400,key_space_size=1000000,sequential_keys=true}";
    for load in [[long_keys, "load.buyers=8"], ["load.workload.kv={val_size=700000,key_space_size=1000}", "load.buyers=128"]] {
        let cluster = Neighbourhood::start().await;
        let output = cluster.run(Until::Stopped, &[load[0], load[1], "load.timeout='10s'"]).run_within(PATIENCE).await;
        output.expect_code(2).expect_unwrapped("The load was stopped early");
        let result = cluster.result();
        assert_eq!(result["reasons"].as_array().unwrap().len(), 1, "only the stop keeps it from passing: {output}");
        cluster.expect_clean(&output).await;
        let used = result["impact"]["database_bytes_after"].as_i64().unwrap();
        assert!((QUOTA / 8..QUOTA).contains(&used), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_ends_early_removes_its_leases() {
    let cluster = Neighbourhood::start().await;
    let run = cluster.start_granting(&[]).await;
    signal(&run, Signal::SIGINT);
    let output = finish(run).await;
    output.expect_code(130);
    cluster.expect_clean(&output).await;

    let cluster = Neighbourhood::start().await;
    let output = cluster.run(Until::Stopped, &[LONG_LEASES]).args(&["--abort-if", "put.response.p50>0.001ms"]).run_within(PATIENCE).await;
    output.expect_code(3);
    cluster.expect_clean(&output).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_killed_run_leaves_is_removed_by_the_command_that_heal_gives() {
    let cluster = Neighbourhood::start().await;
    let run = cluster.start_granting(&[]).await;
    signal(&run, Signal::SIGKILL);
    finish(run).await;
    // A lease is found even without its key, and the neighbour's lease stays even if it has a key under the prefix.
    let mut client = cluster.client.clone();
    let first = client.get("ticketcd/", Some(GetOptions::new().with_prefix().with_limit(1))).await.unwrap().kvs()[0].key().to_vec();
    client.put(first, "taken over", Some(PutOptions::new().with_lease(cluster.session))).await.unwrap();

    cluster.command(&["run", "kv", "--dry-run"]).run_async().await.expect_code(0).expect_unwrapped(" leases below ticketcd/r");
    let advice = cluster.at_home(ticketcd(&["heal", "run"])).run_async().await;
    cluster.follow_advice(&advice).await.expect_code(0).expect_unwrapped(" leases under ticketcd/r");
    assert_eq!(cluster.remains().await, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_ctrl_c_names_the_command_and_the_default_prefix_spares_the_run() {
    let cluster = Neighbourhood::start().await;
    let run = cluster.start_granting(&[]).await;
    // Two different signals cannot be merged into one.
    signal(&run, Signal::SIGINT);
    signal(&run, Signal::SIGTERM);
    let output = finish(run).await;
    output.expect_code(130).expect_stderr("may still be in the cluster. Remove them with:\n  ticketcd dataset clean --prefix ticketcd/r");
    let spared = cluster.command(&["dataset", "clean"]).run_within(PATIENCE).await;
    spared.expect_code(0).expect_unwrapped("Removed 0 keys").expect_unwrapped("a longer prefix (ticketcd/r");
    cluster.follow_advice(&output).await.expect_code(0);
    assert_eq!(cluster.remains().await, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_keys_are_reported_and_stay_until_there_is_room_to_remove_them() {
    let mut cluster = Neighbourhood::start().await;
    let run = cluster.run(Until::Operations(100), &["load.workload.kv={put=0,range=1,key_size=1000,key_space_size=2000}", "load.buyers=2"]);
    let output = run.arg("--keep-data").run_within(PATIENCE).await;
    assert_eq!(cluster.result()["impact"]["keys_left"], cluster.keys_of_runs().await);
    output.expect_code(0).expect_unwrapped("Left 2,002 keys in the cluster, as you asked.");

    // Removing all of them would take more than 2 MiB.
    cluster.fill().await;
    cluster.follow_advice(&output).await.expect_code(6).expect_unwrapped("further deletions could raise the NOSPACE alarm");
    assert!((1..2_002).contains(&cluster.keys_of_runs().await));
    cluster.command(&["dataset", "load", "--prefix", "shop/"]).run_async().await.expect_code(64).expect_unwrapped("has room for only");
    cluster.command(&["run", "kv"]).run_async().await.expect_code(64).expect_unwrapped("a run stays below 90% of the quota");

    let revision = cluster.client.get("/app/counter", None).await.unwrap().header().unwrap().revision();
    cluster.client.compact(revision, Some(etcd_client::CompactionOptions::new().with_physical())).await.unwrap();
    eventually("the compaction frees space", async || cluster.client.clone().status().await.unwrap().raft_used_db_size() < QUOTA / 2).await;
    cluster.follow_advice(&output).await.expect_code(0);
    assert_eq!(cluster.remains().await, (0, 0));
}

/// Before etcd 3.6, only the metrics have the quota.
#[tokio::test(flavor = "multi_thread")]
async fn a_clean_up_keeps_to_the_quota_when_the_metrics_are_slow_and_then_fail() {
    let mut cluster = Neighbourhood::start_binary(ticketcd_testbed::release::resolve(Some("3.5.1")).unwrap().path).await;
    // These keys and values are those of the `kv` workload.
    for number in 0..2_000 {
        cluster.client.put(format!("ticketcd/{number:01000}"), "AAAAA___", None).await.unwrap();
    }
    cluster.fill().await;
    let clean = ticketcd(&["dataset", "clean", "--yes", "--endpoints", &cluster.with_failing_metrics().to_string()]);
    let output = cluster.at_home(clean).run_within(PATIENCE).await;
    output.expect_code(6).expect_unwrapped("further deletions could raise the NOSPACE alarm");
    assert!((1..2_000).contains(&cluster.remains().await.0));
}

async fn await_silence(account: &Account) {
    eventually("the account misses the member", async || account.fullest().is_some_and(|member| member.is_silent)).await;
}

/// The member will apply the deletions when it is back, and the alarm of one member stops the writes of all.
#[tokio::test]
async fn a_member_that_is_down_keeps_limiting_the_clean_up() {
    let mut member = Member::start(&["--quota-backend-bytes=64000"]).await;
    let account = Account::open(&[member.client().await], None, Plan::Finish).await;
    member.kill();
    await_silence(&account).await;
    let room = account.wallet().terms().deletions.room;
    assert!((20_000..60_000).contains(&room), "an empty database already takes part of the quota, but {room} bytes were allowed");
    let error = DatasetError::NearQuota(account.fullest().unwrap()).to_string();
    assert!(error.starts_with("m1 stopped responding") && error.contains("Bring that member back"), "{error}");
}

#[tokio::test]
async fn a_missed_reading_does_not_stop_the_clean_up_of_a_full_database() {
    let mut member = Member::start(&["--quota-backend-bytes=1"]).await;
    let account = Account::open(&[member.client().await], None, Plan::Finish).await;
    member.kill();
    await_silence(&account).await;
    assert!(account.wallet().terms().deletions.room > 1 << 20);
}

#[tokio::test]
async fn no_defragmentation_starts_while_a_member_may_be_blocked() {
    let members = [Member::start(&[]).await, Member::start(&[]).await];
    let (clients, sink) = ([members[0].client().await, members[1].client().await], Sink::discarding());
    sink.become_guest(Guest::new("ticketcd/", 0, true));
    let timed_out = async || (CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() }, ());
    let defragment = async |member| defragment_alone(&clients, &sink, MemberIndex(member), timed_out()).await.map(drop);

    members[1].pause().await;
    assert_eq!(defragment(0).await, Err(DefragmentationSkipped::Blocked(MemberIndex(1))));
    members[1].resume();
    assert_eq!(defragment(0).await, Ok(()));
    assert_eq!(defragment(1).await, Err(DefragmentationSkipped::Unfinished(MemberIndex(0))));
}

/// This cluster has no neighbour during the run, because each lease that expires would force a commit.
#[tokio::test]
async fn the_brake_waits_for_a_member_that_rarely_commits() {
    let member = Member::start(&[&format!("--quota-backend-bytes={QUOTA}"), "--backend-batch-interval=2s"]).await;
    let mut client = ticketcd_client::etcd::client::open(&member.endpoint(), &Security::default()).await.unwrap();
    // The load may write only a little between two commits, so it starts near the point at which it has to stop.
    for _ in 0..124 {
        client.put("/app/filler", vec![0; 100_000], None).await.unwrap();
    }
    client.hash().await.unwrap();
    let run = ticketcd(&["run", "kv", "--endpoints", &member.endpoint().to_string(), "--clients", "16"]).until(Until::Stopped);
    let run = run.set(&["load.workload.kv={put=1,range=0,txn=0,val_size=100000,key_space_size=10}", "load.warm_up='0s'"]);
    let output = run.current_dir(member.directory()).env("TICKETCD_CACHE", member.directory().join("cache")).run_within(PATIENCE).await;
    output.expect_unwrapped("Stopping the load before the cluster rejects writes");
    // This forces a commit.
    client.hash().await.unwrap();
    assert!((QUOTA / 8..QUOTA).contains(&client.status().await.unwrap().db_size()), "{output}");
    client.put("/app/last", "1", None).await.expect("another client can still write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plan_warns_of_large_writes_and_of_many_leases() {
    let cluster = Neighbourhood::start().await;
    let large = "load.workload.kv={put=1,range=9,val_size=100000,key_space_size=10}";
    let end = Until::Elapsed { time: "1h", because: "the plan estimates the writes and the leases from the duration" };
    for (load, expected) in [(large, [true, false]), (LONG_LEASES, [false, true])] {
        let output = cluster.run(end, &[load]).arg("--dry-run").run_async().await;
        let plan = output.expect_code(0).unwrapped();
        assert_eq!(["may need 478 MiB", "1 s longer for every 750 leases"].map(|part| plan.contains(part)), expected, "{output}");
    }
}
