//! Runs on clusters that are reached as their owners reach them: one endpoint of several, a load balancer, etcd's `grpc-proxy`, one member.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Output, Stdio};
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

use crate::support::{etcd_binary, eventually, is_stopped, local_options, newest_of_line};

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
duration = "4s"
arrivals.closed = { think = "10ms" }
mix = { purchase = 60, search = 20, orders = 10, board = 10 }
queries.read = "serializable"
"#;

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
    fn command(&self, arguments: &[&str], endpoints: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
        command.args(arguments).args(["--endpoints", endpoints]).current_dir(self.directory.path());
        command.env("TICKETCD_CACHE", self.directory.path().join("cache"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    async fn ended(&self, arguments: &[&str], endpoints: &str) -> (i32, String) {
        let output = tokio::time::timeout(PATIENCE, self.command(arguments, endpoints).output()).await;
        let Output { status, stdout, stderr } = output.expect("the command hangs").unwrap();
        // Lines are wrapped to the width of a terminal.
        let text = format!("{}{}", String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
        (status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn result(&self, run: &str) -> Value {
        let result: Value = serde_json::from_slice(&fs::read(self.directory.path().join(run).join("result.json")).unwrap()).unwrap();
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
    let found = result["checks"].as_array().unwrap().iter().find(|found| found["name"] == check);
    let found = found.unwrap_or_else(|| panic!("no {check} in {result:#}"));
    assert_eq!(found["verdict"], "pass", "{found:#}");
    &found["evidence"]
}

fn has(result: &Value, check: &str) -> bool {
    result["checks"].as_array().unwrap().iter().any(|found| found["name"] == check)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_endpoint_leads_to_every_member_that_answers() {
    let cluster = Cluster::start(3, &[]).await;
    let mut follower = 0;
    eventually("there is a follower", async || {
        let status = cluster.client(0).await.status(TIMEOUT).await.unwrap();
        follower = u8::from(status.leader_id == status.member_id);
        status.leader_id != 0
    })
    .await;
    let (code, text) = cluster.ended(&["run", "small.toml", "--seed", "1", "--out", "one"], &cluster.url(follower)).await;
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("found in the cluster's list of members, and used too"), "{text}");
    let result = cluster.result("one");
    assert_eq!(result["members"].as_array().unwrap().len(), 3);
    assert_eq!(passed(&result, "replicas")["comparisons"], 2);
    // What ran is in the record.
    let scenario = fs::read_to_string(cluster.directory.path().join("one/scenario.toml")).unwrap();
    assert!((0..3).all(|member| scenario.contains(&cluster.url(member))), "{scenario}");

    // Behind one address they are used directly, too.
    let balancer = Balancer::start((0..3).map(|member| cluster.url(member)).collect()).await;
    let (code, text) = cluster.ended(&["run", "small.toml", "--dry-run"], &balancer.url).await;
    assert!(code == 0 && text.contains("leads to several members, which are used directly instead"), "{text}");
    assert!((0..3).all(|member| text.contains(&cluster.url(member))), "{text}");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_are_reached_through_a_balancer_only_are_judged_by_what_one_address_shows() {
    let (door, _task) = closed_door().await;
    let cluster = Cluster::start(3, &[format!("--advertise-client-urls={door}")]).await;
    let balancer = Balancer::start((0..3).map(|member| cluster.url(member)).collect()).await;
    let (code, text) = cluster.ended(&["run", "small.toml", "--seed", "1", "--out", "behind"], &balancer.url).await;
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("cannot be reached one by one"), "{text}");
    assert_eq!(balancer.reached.lock().unwrap().len(), 3);
    let result = cluster.result("behind");
    assert!(!has(&result, "replicas") && result["notes"].to_string().contains("Several members responded at one address"), "{result:#}");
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

    let (code, text) = cluster.ended(&["run", "small.toml", "--seed", "1", "--out", "proxied"], &address).await;
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("is a grpc-proxy"), "{text}");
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
    let (code, text) = cluster.ended(&["run", "broken.toml", "--out", "refused"], &cluster.url(0)).await;
    assert!(code == 64 && text.contains("--skip-unavailable-faults"), "{text}");
    let (code, text) =
        cluster.ended(&["run", "broken.toml", "--seed", "1", "--skip-unavailable-faults", "--out", "one"], &cluster.url(0)).await;
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("skipped: partition"), "{text}");
    assert!(!has(&cluster.result("one"), "replicas"));

    // What a load will write is not known beforehand: it is measured, and never a reason to refuse a cluster with etcd's default quota.
    for duration in ["load.duration=\"2s\"", "load.duration=\"90s\""] {
        let (code, text) =
            cluster.ended(&["run", "kv", "--set", duration, "--skip-unavailable-faults", "--dry-run"], &cluster.url(0)).await;
        assert!(code == 0 && text.contains("2,048 MiB"), "{text}");
    }
    assert_eq!(cluster.keys().await, [""; 0]);
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_can_be_named() {
    let cluster = Cluster::start(1, &[]).await;
    let url = cluster.url(0);
    let (code, text) = cluster.ended(&["run", "small.toml", "--quota", "48MiB", "--dry-run"], &url).await;
    assert!(code == 0 && text.contains("48 MiB"), "{text}");
    let (code, text) = cluster.ended(&["run", "small.toml", "--quota", "5s", "--dry-run"], &url).await;
    assert!(code == 64 && text.contains("is not a size"), "{text}");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hidden_quota_is_kept_when_it_is_named_and_invalidates_the_run_when_it_is_reached() {
    let Some(etcd) = newest_of_line(5) else { return };
    let directory = tempfile::tempdir().unwrap();
    let mut options = local_options(directory.path(), 1);
    options.etcd = etcd.into();
    // The client port then serves neither the metrics, which have the quota, nor /health.
    options.cluster.flags = vec!["--listen-client-http-urls=unix://pages:1".to_owned(), format!("--quota-backend-bytes={}", 32 << 20)];
    let cluster = Cluster { testbed: local::start(options, Sink::discarding()).await.unwrap(), directory };
    let url = cluster.url(0);
    eventually("it has a leader", async || cluster.ended(&["run", "kv", "--dry-run"], &url).await.0 == 0).await;
    let large = "name = \"large\"\n[load]\nbuyers = 8\narrivals.closed = { think = \"50ms\" }\nwarm_up = \"100ms\"\nduration = \"200s\"\nworkload.kv = { put = 1, val_size = 30000, key_space_size = 20 }\n";
    fs::write(cluster.directory.path().join("large.toml"), large).unwrap();

    let (code, text) = cluster.ended(&["run", "large.toml", "--quota", "16MiB", "--out", "named"], &url).await;
    assert!(matches!(code, 0 | 2) && text.contains("Stopping the load before the cluster rejects writes"), "{text}");
    cluster.put("others").await;

    let (code, text) = cluster.ended(&["run", "large.toml", "--out", "hidden"], &url).await;
    assert!(code == 4 && text.contains("pass it with --quota") && text.contains("etcdctl alarm disarm"), "{text}");
    assert!(cluster.result("hidden")["load"]["seconds"].as_f64().unwrap() < 190.0, "{text}");
    assert_eq!(cluster.keys().await, ["others=theirs"]);
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_load_ends_before_the_quota_is_reached() {
    // At this rate a busy machine may look away for two seconds, and the quota is still not reached.
    const QUOTA: u64 = 48 << 20;
    let cluster = Cluster::start(1, &[format!("--quota-backend-bytes={QUOTA}")]).await;
    let large = "name = \"large\"\n[load]\nbuyers = 8\narrivals.closed = { think = \"100ms\" }\nwarm_up = \"100ms\"\nduration = \"120s\"\nworkload.kv = { val_size = 30000, key_space_size = 50 }\n";
    fs::write(cluster.directory.path().join("large.toml"), large).unwrap();
    let (code, text) = cluster.ended(&["run", "large.toml", "--seed", "1", "--out", "large"], &cluster.url(0)).await;
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("Stopping the load before the cluster rejects writes"), "{text}");
    assert!(cluster.result("large")["notes"].to_string().contains("The load was stopped early"), "{text}");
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
    let long = SCENARIO.replace("4s", "100s");
    fs::write(cluster.directory.path().join("killed.toml"), format!("{long}{faults}")).unwrap();
    let endpoints = (0..3).map(|member| cluster.url(member)).collect::<Vec<_>>().join(",");
    let mut run = cluster.command(&["run", "killed.toml", "--seed", "1", "--out", "killed"], &endpoints);
    let mut run = run.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Not `heal.json`: it is written before the hook runs.
    eventually("the member is paused", async || is_stopped(pid)).await;
    // SIGKILL.
    run.kill().await.unwrap();

    let directory = cluster.directory.path().join("killed");
    let left = [format!("`ticketcd heal {}`", directory.display()), "`ticketcd dataset clean --prefix ticketcd/r".to_owned()];
    let (_, text) = cluster.ended(&["query", "search"], &cluster.url(0)).await;
    assert!(left.iter().all(|command| text.contains(command)), "{text}");
    // A run needs the member that is broken.
    let (code, text) = cluster.ended(&["run", "small.toml", "--dry-run"], &endpoints).await;
    assert!(code == 6 && text.contains(&left[0]), "{text}");

    let mut healing = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    assert!(healing.args(["heal", "--yes"]).arg(&directory).status().await.unwrap().success());
    cluster.testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let (code, text) = cluster.ended(&["run", "small.toml", "--dry-run"], &endpoints).await;
    assert!(code == 0 && !text.contains(&left[0]) && text.contains(&left[1]), "{text}");
    // On another machine the keys alone tell.
    let elsewhere = async |arguments: &[&str]| {
        let mut command = cluster.command(arguments, &endpoints);
        let output = command.env("TICKETCD_CACHE", cluster.directory.path().join("elsewhere")).output().await.unwrap();
        String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let text = elsewhere(&["run", "small.toml", "--dry-run"]).await;
    assert!(text.contains("unless it is still going on") && text.contains(&left[1]), "{text}");

    let keys = cluster.keys().await;
    let prefix = keys.iter().find_map(|key| Some(format!("ticketcd/{}/", key.strip_prefix("ticketcd/")?.split('/').next()?))).unwrap();
    let (code, text) = cluster.ended(&["dataset", "clean", "--prefix", &prefix], &endpoints).await;
    assert_eq!(code, 0, "{text}");
    assert_eq!(cluster.keys().await, ["other/key=theirs"], "nothing of others was touched");
    let (code, text) = cluster.ended(&["run", "small.toml", "--dry-run"], &endpoints).await;
    assert!(code == 0 && !text.contains("left over") && !text.contains("killed"), "{text}");
    assert!(is_empty(&cluster.directory.path().join("cache/runs")));
    cluster.testbed.stop().await;
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}
