//! No command takes a member of an existing cluster over its quota, whichever member has the least room. The arithmetic is tested on a
//! simulated cluster in `crates/client/src/space`, and `guest.rs` tries many combinations.

use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, GetOptions, MemberAddOptions};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ticketcd_client::etcd::{Endpoint, Security};
use tokio::net::TcpSocket;

use crate::certificates::reserved_port;
use crate::member::Member;
use crate::support::{Output, Running, Ticketcd, Until, etcd_binary, eventually, read_json, ticketcd};

const MIB: i64 = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(180);
const LARGE_VALUES: &str = "load.workload.kv={put=1,range=0,txn=0,val_size=50000,key_space_size=10}";

struct Node {
    member: Member,
    url: String,
    client: Client,
    quota_bytes: i64,
    _ports: [TcpSocket; 2],
}

/// One voter, and the learners that are added to it. The commands get only the voter's endpoint.
struct Cluster {
    nodes: Vec<Node>,
    peers: Vec<String>,
}

impl Cluster {
    async fn start(quota_mib: i64) -> Self {
        let mut cluster = Self { nodes: Vec::new(), peers: Vec::new() };
        cluster.add(quota_mib).await;
        cluster
    }

    async fn add(&mut self, quota_mib: i64) {
        let (client_port, client_address) = reserved_port();
        let (peer_port, peer_address) = reserved_port();
        let name = format!("node-{}", self.nodes.len() + 1);
        let url = format!("http://{client_address}");
        let peer_url = format!("http://{peer_address}");
        if !self.nodes.is_empty() {
            self.client().member_add([peer_url.clone()], Some(MemberAddOptions::new().with_is_learner())).await.unwrap();
        }
        self.peers.push(format!("{name}={peer_url}"));
        let flags = vec![
            format!("--name={name}"),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls={peer_url}"),
            format!("--initial-advertise-peer-urls={peer_url}"),
            format!("--initial-cluster={}", self.peers.join(",")),
            format!("--initial-cluster-state={}", if self.nodes.is_empty() { "new" } else { "existing" }),
            format!("--quota-backend-bytes={}", quota_mib * MIB),
            "--election-timeout=1000".to_owned(),
            "--heartbeat-interval=100".to_owned(),
            "--strict-reconfig-check=false".to_owned(),
        ];
        let member = Member::launch(etcd_binary(), flags);
        let client = ticketcd_client::etcd::client::open(&Endpoint::Url(url.clone()), &Security::default()).await.unwrap();
        self.nodes.push(Node { member, url, client, quota_bytes: quota_mib * MIB, _ports: [client_port, peer_port] });
        self.catch_up().await;
    }

    fn client(&self) -> Client {
        self.nodes[0].client.clone()
    }

    async fn revision(&self) -> i64 {
        self.client().status().await.unwrap().header().unwrap().revision()
    }

    async fn keys_of_ticketcd(&self) -> i64 {
        self.client().get("ticketcd/", Some(GetOptions::new().with_prefix().with_count_only())).await.unwrap().count()
    }

    async fn catch_up(&self) {
        eventually("the cluster has a leader", async || self.client().get("app/", None).await.is_ok()).await;
        let index = self.client().status().await.unwrap().raft_applied_index();
        for node in &self.nodes {
            let is_current = async || node.client.clone().status().await.is_ok_and(|status| status.raft_applied_index() >= index);
            assert!(crate::member::eventually(is_current).await, "a member does not catch up:\n{}", node.member.end_of_log());
        }
    }

    /// The largest share of its quota that a member has, in percent, once every write is committed.
    async fn fullest_percent(&self) -> i64 {
        // Revoking a lease forces a commit on every member.
        let lease = self.client().lease_grant(60, None).await.expect("another client can get a lease");
        self.client().lease_revoke(lease.id()).await.unwrap();
        self.catch_up().await;
        let mut fullest = 0;
        for node in &self.nodes {
            fullest = fullest.max(node.client.clone().status().await.unwrap().db_size() * 100 / node.quota_bytes);
        }
        fullest
    }

    /// Writes as another client until the fullest member has this share of its quota.
    async fn fill(&self, percent: i64) {
        let smallest_quota = self.nodes.iter().map(|node| node.quota_bytes).min().unwrap();
        for _ in 0..100 {
            let missing_bytes = (percent - self.fullest_percent().await) * smallest_quota / 100;
            if missing_bytes <= 0 {
                return;
            }
            for _ in 0..=missing_bytes / 2 / 15_000 {
                self.client().put("app/filler", vec![0; 15_000], None).await.unwrap();
            }
        }
        panic!("the database does not grow");
    }

    /// Deletions may use the free pages in a file. This writes small values, which fit into any gap, until the newest member has this share
    /// of its quota in use.
    async fn fill_free_pages(&self, percent: i64) {
        let node = self.nodes.last().unwrap();
        for _ in 0..100 {
            assert!(self.fullest_percent().await < 100, "the database is full");
            let in_use_bytes = node.client.clone().status().await.unwrap().raft_used_db_size();
            if in_use_bytes * 100 >= percent * node.quota_bytes {
                return;
            }
            for _ in 0..40 {
                self.client().put("app/filler", vec![0; 900], None).await.unwrap();
            }
        }
        panic!("the free pages are not used");
    }

    fn command(&self, arguments: &[&str]) -> Ticketcd {
        let home = self.nodes[0].member.directory();
        ticketcd(arguments).args(&["--endpoints", &self.nodes[0].url]).current_dir(home).env("TICKETCD_CACHE", home.join("cache"))
    }

    /// Starts a load that would fill any of these databases, and waits until it has written something.
    async fn start_load(&self, settings: &[&str]) -> Running {
        let before = self.revision().await;
        let run = self.command(&["run", "kv", "--clients", "16", "--out", "run"]).until(Until::Stopped);
        let run = run.set(&[LARGE_VALUES, "load.warm_up='0s'"]).set(settings).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        eventually("the load writes", async || self.revision().await > before + 3).await;
        run
    }

    /// Checks that the load went on until a member was nearly full, and that it did no harm.
    async fn expect_stopped_in_time(&self, output: &Output, member: &str) {
        output.expect_unwrapped(&format!("Stopping the load before the cluster rejects writes: the database of {member} "));
        let percent = self.fullest_percent().await;
        assert!((70..96).contains(&percent), "a member has {percent}% of its quota: {output}");
        self.client().put("app/last", "1", None).await.expect("another client can still write");
    }
}

async fn finish(run: Running) -> Output {
    tokio::task::spawn_blocking(|| run.finish()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_joins_during_the_run_is_protected() {
    let mut cluster = Cluster::start(256).await;
    let run = cluster.start_load(&["load.arrivals.closed={think='500ms'}"]).await;
    cluster.add(24).await;
    let output = finish(run).await;
    cluster.expect_stopped_in_time(&output, "node-2").await;
    let result = read_json(&cluster.nodes[0].member.directory().join("run/result.json"));
    assert!(result["notes"].to_string().contains("when node-2's database had reached"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_member_is_charged_with_the_growth_of_the_others() {
    let mut cluster = Cluster::start(256).await;
    cluster.add(32).await;
    cluster.fill(50).await;
    let run = cluster.start_load(&["load.drivers=2"]).await;
    cluster.nodes[1].member.kill();
    let output = finish(run).await;
    cluster.nodes[1].member.spawn();
    cluster.expect_stopped_in_time(&output, "node-2 had, when it stopped responding,").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_load_goes_on_after_a_stall_in_which_all_its_writes_timed_out() {
    let cluster = Cluster::start(32).await;
    cluster.fill(60).await;
    let run = cluster.start_load(&["load.timeout='500ms'"]).await;
    // This is a length of time, and not a wait for something: the stall has to outlast several timeouts.
    cluster.nodes[0].member.pause().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.nodes[0].member.resume();
    cluster.expect_stopped_in_time(&finish(run).await, "m1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_shop_keep_to_the_quota_of_a_member_that_is_not_an_endpoint() {
    let mut cluster = Cluster::start(256).await;
    cluster.add(16).await;
    let too_large = cluster.command(&["dataset", "load", "--users", "80000"]).run_within(PATIENCE).await;
    too_large.expect_code(64).expect_unwrapped("node-2 has room for only");
    assert_eq!(cluster.keys_of_ticketcd().await, 0);

    cluster.command(&["dataset", "load", "--users", "2", "--events", "1"]).run_within(PATIENCE).await.expect_code(0);
    let mut names = Vec::new();
    for family in ["ticketcd/user:", "ticketcd/ticket:"] {
        let found = cluster.client().get(family, Some(GetOptions::new().with_prefix())).await.unwrap();
        names.push(found.kvs()[0].key_str().unwrap().strip_prefix(family).unwrap().to_owned());
    }
    let (event, kind) = names[1].split_once(':').unwrap();
    let buy = || cluster.command(&["buy", event, &format!("{kind}=1"), "--buyer", &names[0]]).run_within(PATIENCE);
    buy().await.expect_code(0);

    cluster.fill(97).await;
    cluster.fill_free_pages(96).await;
    let revision = cluster.revision().await;
    buy().await.expect_code(1).expect_unwrapped("too near its quota");
    cluster.command(&["dataset", "clean"]).run_within(PATIENCE).await.expect_code(6).expect_unwrapped("the database of node-2 has");
    assert_eq!(cluster.revision().await, revision);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_ends_a_dataset_load_that_is_waiting_for_a_commit() {
    let member = Member::start(&["--quota-backend-bytes=16777216", "--backend-batch-interval=20s"]).await;
    let mut client = ticketcd_client::etcd::client::open(&member.endpoint(), &Security::default()).await.unwrap();
    let load = ticketcd(&["dataset", "load", "--users", "10000", "--endpoints", &member.endpoint().to_string()]);
    let load = load.env("TICKETCD_CACHE", member.directory().join("cache")).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    eventually("the load writes", async || client.status().await.unwrap().header().unwrap().revision() > 2).await;
    kill(Pid::from_raw(load.id().cast_signed()), Signal::SIGINT).unwrap();
    finish(load).await.expect_code(130).expect_unwrapped("keys; the same command resumes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_down_stops_a_command_until_its_quota_is_named() {
    let mut cluster = Cluster::start(256).await;
    cluster.add(256).await;
    cluster.nodes[1].member.kill();
    for command in [&["dataset", "load", "--users", "2", "--events", "1"][..], &["dataset", "clean"], &["run", "kv", "--dry-run"]] {
        let revision = cluster.revision().await;
        let refused = cluster.command(command).run_within(PATIENCE).await;
        refused.expect_code(64).expect_unwrapped("the database quota is unknown, because node-2 cannot be reached");
        assert_eq!(cluster.revision().await, revision);
        let output = cluster.command(command).args(&["--quota", "256MiB"]).run_within(PATIENCE).await;
        output.expect_code(0).expect_unwrapped("ticketcd cannot protect node-2 from NOSPACE");
        assert!(!output.unwrapped().contains("cannot protect node-1"), "{output}");
        assert_eq!(cluster.keys_of_ticketcd().await > 0, command[1] == "load");
    }
}
