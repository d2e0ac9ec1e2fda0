//! Runs on clusters that are reached as their owners reach them: one endpoint of several, a load balancer, etcd's `grpc-proxy`, one member.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use ticketcd_client::etcd::Client;
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, ResponseBody};
use ticketcd_testbed::testbed::{Route, Testbed, local};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio_util::task::AbortOnDropHandle;

use crate::support::{
    Output, Ticketcd, Until, etcd_binary, eventually, find_check, is_stopped, local_options, newest_of_line, read_json, ticketcd, unwrapped,
};

/// How long a command may take at the very most: a child that hangs fails the test.
const PATIENCE: Duration = Duration::from_secs(240);
const TIMEOUT: Duration = Duration::from_secs(10);

const SCENARIO: &str = r#"
name = "small"
[dataset]
users = 60
events = 6
stock = { min = 300, max = 600 }
[load]
buyers = 16
warm_up = "500ms"
arrivals.closed = { think = "10ms" }
mix = { purchase = 60, search = 20, orders = 10, board = 10 }
queries.read = "serializable"
"#;

/// Enough for every kind of operation in [`SCENARIO`], and for events on its boards.
const SHORT_SALE: Until = Until::Operations(800);

/// A cluster of someone else, without TLS.
struct Cluster {
    testbed: Testbed,
    directory: TempDir,
}

impl Cluster {
    async fn start(members: u8, flags: &[String]) -> Self {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let mut options = local_options(directory.path(), members);
        options.cluster.flags = flags.to_vec();
        let testbed = local::start(options, Sink::discarding()).await.unwrap();
        testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
        fs::write(directory.path().join("small.toml"), SCENARIO).unwrap();
        Self { testbed, directory }
    }

    fn url(&self, member: u8) -> String {
        self.testbed.advertised_url(MemberIndex(member)).unwrap()
    }

    async fn client(&self, member: usize) -> Client {
        self.testbed.clients(Route::Harness, 1).await.unwrap().remove(member)
    }

    /// This program, as it is started by a user who has nothing but an address.
    fn command(&self, arguments: &[&str], endpoints: &str) -> Ticketcd {
        ticketcd(arguments)
            .args(&["--endpoints", endpoints])
            .current_dir(self.directory.path())
            .env("TICKETCD_CACHE", self.directory.path().join("cache"))
            .stdin(Stdio::null())
    }

    async fn run(&self, arguments: &[&str], endpoints: &str) -> Output {
        self.command(arguments, endpoints).run_within(PATIENCE).await
    }

    async fn run_until(&self, end: Until<'_>, arguments: &[&str], endpoints: &str) -> Output {
        self.command(arguments, endpoints).until(end).run_within(PATIENCE).await
    }

    fn result(&self, run: &str) -> Value {
        let result = read_json(&self.directory.path().join(run).join("result.json"));
        assert_eq!(result["etcd"]["compatible"], Value::Null, "etcd is etcd, whatever is in front of it");
        result
    }

    /// Every key of the cluster.
    async fn keys(&self) -> Vec<String> {
        let everything = Range { key: [0][..].into(), range_end: [0][..].into(), ..Range::default() };
        let response = self.client(0).await.range(&everything, TIMEOUT).await.unwrap();
        let ResponseBody::Range(found) = response.body else { panic!() };
        found.kvs.iter().map(|kv| format!("{}={}", kv.key.to_text(), kv.value.to_text())).collect()
    }

    async fn put(&self, key: &str) {
        let put = Put { key: key.into(), value: "theirs".into(), ..Put::default() };
        let written = self.client(0).await.call(&Request::Put(put), TIMEOUT).await;
        assert!(matches!(written, CallOutcome::Ok(_)), "{written:?}");
    }
}

/// One address that leads to another member for each connection, as a Kubernetes service does.
struct Balancer {
    url: String,
    /// The members that were reached.
    reached: Arc<Mutex<BTreeSet<SocketAddr>>>,
    _task: AbortOnDropHandle<()>,
}

impl Balancer {
    async fn start(members: Vec<String>) -> Self {
        let members: Vec<SocketAddr> = members.iter().map(|url| url.trim_start_matches("http://").parse().unwrap()).collect();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let reached: Arc<Mutex<BTreeSet<SocketAddr>>> = Arc::default();
        let noted = Arc::clone(&reached);
        let task = tokio::spawn(async move {
            for member in members.iter().copied().cycle() {
                let (mut client, _) = listener.accept().await.unwrap();
                noted.lock().unwrap().insert(member);
                tokio::spawn(async move {
                    if let Ok(mut server) = TcpStream::connect(member).await {
                        // Either side may end it.
                        let _ = copy_bidirectional(&mut client, &mut server).await;
                    }
                });
            }
        });
        Self { url, reached, _task: AbortOnDropHandle::new(task) }
    }
}

/// An address of this test that accepts connections and closes them: what a name inside a Kubernetes cluster is from outside.
async fn closed_door() -> (String, AbortOnDropHandle<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let task = tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            drop(connection);
        }
    });
    (url, AbortOnDropHandle::new(task))
}

/// The evidence of a check that passed.
fn passed<'result>(result: &'result Value, check: &str) -> &'result Value {
    let found = find_check(result, check);
    assert_eq!(found["verdict"], "pass", "{found:#}");
    &found["evidence"]
}

fn has(result: &Value, check: &str) -> bool {
    result["checks"].as_array().unwrap().iter().any(|found| found["name"] == check)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_endpoint_leads_to_every_member_that_responds() {
    let cluster = Cluster::start(3, &[]).await;
    let mut follower = 0;
    eventually("there is a follower", async || {
        let status = cluster.client(0).await.status(TIMEOUT).await.unwrap();
        follower = u8::from(status.leader_id == status.member_id);
        status.leader_id != 0
    })
    .await;
    cluster
        .run_until(SHORT_SALE, &["run", "small.toml", "--seed", "1", "--out", "one"], &cluster.url(follower))
        .await
        .expect_code(0)
        .expect_unwrapped("found in the cluster's list of members, and used too");
    let result = cluster.result("one");
    assert_eq!(result["members"].as_array().unwrap().len(), 3);
    assert_eq!(passed(&result, "replicas")["comparisons"], 2);
    // What ran is in the record.
    let scenario = fs::read_to_string(cluster.directory.path().join("one/scenario.toml")).unwrap();
    assert!((0..3).all(|member| scenario.contains(&cluster.url(member))), "{scenario}");

    // Behind one address they are used directly, too.
    let balancer = Balancer::start((0..3).map(|member| cluster.url(member)).collect()).await;
    let output = cluster.run(&["run", "small.toml", "--dry-run"], &balancer.url).await;
    output.expect_code(0).expect_unwrapped("leads to several members, which are used directly instead");
    assert!((0..3).all(|member| output.unwrapped().contains(&cluster.url(member))), "{output}");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_are_reached_through_a_balancer_only_are_judged_by_what_one_address_shows() {
    let (door, _task) = closed_door().await;
    let cluster = Cluster::start(3, &[format!("--advertise-client-urls={door}")]).await;
    let balancer = Balancer::start((0..3).map(|member| cluster.url(member)).collect()).await;
    cluster
        .run_until(SHORT_SALE, &["run", "small.toml", "--seed", "1", "--quota", "2GiB", "--out", "behind"], &balancer.url)
        .await
        .expect_code(0)
        .expect_unwrapped("cannot be reached one by one");
    assert_eq!(balancer.reached.lock().unwrap().len(), 3);
    let result = cluster.result("behind");
    assert!(!has(&result, "replicas") && result["notes"].to_string().contains("Several members responded at one address"), "{result:#}");
    let reasons: Vec<_> = result["left_out_members"].as_array().unwrap().iter().map(|member| &member["reason"]).collect();
    assert_eq!(reasons, ["behind_gateway"; 3]);
    assert_eq!(result["resources"]["members"], serde_json::json!([]), "each reading of the metrics may come from another member");
    assert!(passed(&result, "watch")["events"].as_u64() > Some(0));
    assert!(passed(&result, "serializable")["reads_judged"].as_u64() > Some(0));
    passed(&result, "ledger");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cache_and_the_watch_ids_of_a_grpc_proxy_are_no_violations_of_etcd() {
    let cluster = Cluster::start(1, &[]).await;
    let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap().local_addr().unwrap().to_string();
    let member = cluster.url(0).trim_start_matches("http://").to_owned();
    let arguments = ["grpc-proxy", "start", "--endpoints", &member, "--listen-addr", &address, "--advertise-client-url", &address];
    let log = fs::File::create(cluster.directory.path().join("proxy.log")).unwrap();
    let mut proxy =
        Command::new(etcd_binary()).args(arguments).stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true).spawn().unwrap();
    eventually("the proxy listens", async || TcpStream::connect(&address).await.is_ok()).await;

    cluster
        .run_until(SHORT_SALE, &["run", "small.toml", "--seed", "1", "--out", "proxied"], &address)
        .await
        .expect_code(0)
        .expect_unwrapped("is a grpc-proxy");
    let result = cluster.result("proxied");
    assert!(passed(&result, "watch")["events"].as_u64() > Some(0));
    assert!(!has(&result, "serializable") && !has(&result, "replicas"), "{result:#}");
    passed(&result, "sessions");
    proxy.kill().await.unwrap();
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_run_on_one_member_passes_without_the_faults_that_it_lacks() {
    let cluster = Cluster::start(1, &[]).await;
    let faults = "[[fault]]\nat = \"1s\"\ninject.partition = { isolate = \"follower\", for = \"1s\" }\n";
    fs::write(cluster.directory.path().join("broken.toml"), format!("{SCENARIO}{faults}")).unwrap();
    cluster
        .run(&["run", "broken.toml", "--out", "refused"], &cluster.url(0))
        .await
        .expect_code(64)
        .expect_unwrapped("--skip-unavailable-faults");
    let end =
        Until::Elapsed { time: "4s", because: "a load with a total may have no fault, and a fault that is skipped cannot end the load" };
    cluster
        .run_until(end, &["run", "broken.toml", "--seed", "1", "--skip-unavailable-faults", "--out", "one"], &cluster.url(0))
        .await
        .expect_code(0)
        .expect_unwrapped("skipped: partition");
    assert!(!has(&cluster.result("one"), "replicas"));

    // What a load will write is not known beforehand: it is measured, and never a reason to refuse a cluster with etcd's default quota.
    for dry_run_duration in ["load.duration=\"2s\"", "load.duration=\"90s\""] {
        cluster
            .run(&["run", "kv", "--set", dry_run_duration, "--skip-unavailable-faults", "--dry-run"], &cluster.url(0))
            .await
            .expect_code(0)
            .expect_unwrapped("2,048 MiB");
    }
    assert_eq!(cluster.keys().await, [""; 0]);
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_can_be_named() {
    let cluster = Cluster::start(1, &[]).await;
    let url = cluster.url(0);
    cluster.run(&["run", "small.toml", "--quota", "48MiB", "--dry-run"], &url).await.expect_code(0).expect_unwrapped("48 MiB");
    cluster.run(&["run", "small.toml", "--quota", "5s", "--dry-run"], &url).await.expect_code(64).expect_unwrapped("is not a size");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hidden_quota_has_to_be_named_and_a_wrong_one_invalidates_the_run() {
    let etcd = newest_of_line(5);
    let directory = tempfile::tempdir().unwrap();
    let mut options = local_options(directory.path(), 1);
    options.etcd = etcd.into();
    // The client port then serves neither the metrics, which have the quota, nor /health.
    options.cluster.flags = vec!["--listen-client-http-urls=unix://pages:1".to_owned(), format!("--quota-backend-bytes={}", 32 << 20)];
    let cluster = Cluster { testbed: local::start(options, Sink::discarding()).await.unwrap(), directory };
    let url = cluster.url(0);
    eventually("it has a leader", async || cluster.run(&["run", "kv", "--quota", "16MiB", "--dry-run"], &url).await.code == Some(0)).await;
    for command in [&["run", "kv"][..], &["dataset", "load"], &["dataset", "clean"]] {
        cluster.run(command, &url).await.expect_code(64).expect_unwrapped("does not report its quota. Nothing was changed");
    }
    assert_eq!(cluster.keys().await, [""; 0]);
    let large = "name = \"large\"\n[load]\nbuyers = 8\narrivals.closed = { think = \"50ms\" }\nwarm_up = \"100ms\"\nduration = \"200s\"\nworkload.kv = { put = 1, val_size = 30000, key_space_size = 20 }\n";
    fs::write(cluster.directory.path().join("large.toml"), large).unwrap();

    let output = cluster.run(&["run", "large.toml", "--quota", "16MiB", "--out", "named"], &url).await;
    assert!(output.code == Some(2) && output.unwrapped().contains("Stopping the load before the cluster rejects writes"), "{output}");
    cluster.put("others").await;

    let output = cluster.run(&["run", "large.toml", "--quota", "2GiB", "--out", "hidden"], &url).await;
    output.expect_code(4).expect_unwrapped("etcdctl alarm disarm");
    assert!(cluster.result("hidden")["load"]["seconds"].as_f64().unwrap() < 190.0, "{output}");
    assert_eq!(cluster.keys().await, ["others=theirs"]);
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_load_ends_before_the_quota_is_reached() {
    // At this rate a busy machine may look away for two seconds, and the quota is still not reached.
    const QUOTA: u64 = 48 << 20;
    let cluster = Cluster::start(1, &[format!("--quota-backend-bytes={QUOTA}")]).await;
    let large = "name = \"large\"\n[load]\nbuyers = 8\narrivals.closed = { think = \"100ms\" }\nwarm_up = \"100ms\"\nworkload.kv = { val_size = 30000, key_space_size = 50 }\n";
    fs::write(cluster.directory.path().join("large.toml"), large).unwrap();
    let output = cluster.run_until(Until::Stopped, &["run", "large.toml", "--seed", "1", "--out", "large"], &cluster.url(0)).await;
    output.expect_code(2).expect_unwrapped("Stopping the load before the cluster rejects writes");
    output.expect_unwrapped("The load did not run to its end, because the database came near its quota");
    assert!(cluster.result("large")["notes"].to_string().contains("The load was stopped early"), "{output}");
    let status = cluster.client(0).await.status(TIMEOUT).await.unwrap();
    assert!(status.errors.is_empty() && status.database_bytes.unsigned_abs() < QUOTA, "{status:?}");
    // Others can still write.
    cluster.put("others").await;
    assert_eq!(cluster.keys().await, ["others=theirs"]);
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_command_names_what_a_killed_run_has_left_and_how_to_remove_it() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.put("other/key").await;
    let pid = cluster.testbed.member(MemberIndex(2)).unwrap().pid().unwrap();
    let faults = format!(
        "[[fault]]\nat = \"500ms\"\ninject.pause = {{ target = \"m3\", for = \"60s\" }}\n\
         [cluster.external.hooks]\npause = \"kill -STOP {pid}\"\nresume = \"kill -CONT {pid}\"\n"
    );
    fs::write(cluster.directory.path().join("killed.toml"), format!("{SCENARIO}{faults}")).unwrap();
    let endpoints = (0..3).map(|member| cluster.url(member)).collect::<Vec<_>>().join(",");
    let run = cluster.command(&["run", "killed.toml", "--seed", "1", "--out", "killed"], &endpoints).until(Until::Stopped);
    let mut run = run.stdout(Stdio::null()).stderr(Stdio::null()).into_tokio().spawn().unwrap();
    // Not `heal.json`: it is written before the hook runs.
    eventually("the member is paused", async || is_stopped(pid)).await;
    // SIGKILL.
    run.kill().await.unwrap();

    let directory = cluster.directory.path().join("killed");
    let left = [format!("`ticketcd heal {}`", directory.display()), "`ticketcd dataset clean --prefix ticketcd/r".to_owned()];
    let output = cluster.run(&["query", "search"], &cluster.url(0)).await;
    assert!(left.iter().all(|command| output.unwrapped().contains(command)), "{output}");
    // A run needs the member that is broken.
    cluster.run(&["run", "small.toml", "--dry-run"], &endpoints).await.expect_code(6).expect_unwrapped(&left[0]);

    assert!(ticketcd(&["heal", "--yes"]).arg(&directory).into_tokio().status().await.unwrap().success());
    cluster.testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let output = cluster.run(&["run", "small.toml", "--dry-run"], &endpoints).await;
    assert!(output.code == Some(0) && !output.unwrapped().contains(&left[0]) && output.unwrapped().contains(&left[1]), "{output}");
    // On another machine the keys alone tell.
    let elsewhere = cluster.directory.path().join("elsewhere");
    let output = cluster.command(&["run", "small.toml", "--dry-run"], &endpoints).env("TICKETCD_CACHE", elsewhere).run_async().await;
    let plan = unwrapped(&output.stdout);
    assert!(plan.contains("unless it is still going on") && plan.contains(&left[1]), "{output}");

    let keys = cluster.keys().await;
    let prefix = keys.iter().find_map(|key| Some(format!("ticketcd/{}/", key.strip_prefix("ticketcd/")?.split('/').next()?))).unwrap();
    cluster.run(&["dataset", "clean", "--prefix", &prefix], &endpoints).await.expect_code(0);
    assert_eq!(cluster.keys().await, ["other/key=theirs"], "nothing of others was touched");
    let output = cluster.run(&["run", "small.toml", "--dry-run"], &endpoints).await;
    assert!(output.code == Some(0) && !output.unwrapped().contains("left over") && !output.unwrapped().contains("killed"), "{output}");
    assert!(is_empty(&cluster.directory.path().join("cache/runs")));
    cluster.testbed.stop().await;
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}
