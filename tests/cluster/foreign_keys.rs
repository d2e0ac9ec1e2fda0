//! Whatever the prefix, ticketcd deletes all the keys that it wrote, and no others.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, DeleteOptions, GetOptions, PutOptions};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use ticketcd::scenario::types;
use ticketcd_client::etcd::Security;
use ticketcd_client::record::{LeaseTag, Sink};
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{Dataset, DatasetError, RETRY_TIMEOUT, Target, clean};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::member::{Member, TIMEOUT};
use crate::support::{Output, Running, Ticketcd, Until, eventually, read_json, ticketcd};

/// Keys of other applications, whose names or values resemble ours.
const LOOKALIKES: [(&str, &str); 12] = [
    ("00000007", "password"),
    ("42/\u{1b}[2J", "1"),
    ("event:0b9e2f6c-1d2e-4f3a-8b4c-5d6e7f8a9b0c", EVENT),
    ("event:1", EVENT),
    ("guarded1", "yes"),
    ("lock:x", ""),
    ("registry/pods/default/web", "k8s"),
    ("registry/pods/namespace-1/1-1", "k8s"),
    ("search:text:invoice", r#"["0b9e2f6c-1d2e-4f3a-8b4c-5d6e7f8a9b0c"]"#),
    ("session/694d77aa9e38260f", "ann"),
    ("user:ada.allen1", "{}"),
    ("user:alice", "{}"),
];
const EVENT: &str = r#"{"name":"Rock","description":"","location":"Bonn","type":"concert","date":"01-06-2026 20:00","current_quantity":6}"#;

struct Cluster {
    member: Member,
    client: Client,
    /// What the other client has written.
    foreign: BTreeMap<String, String>,
}

impl Cluster {
    async fn start() -> Self {
        Self::of(Member::start(&[]).await).await
    }

    async fn of(member: Member) -> Self {
        let client = ticketcd_client::etcd::client::open(&member.endpoint(), &Security::default()).await.unwrap();
        Self { member, client, foreign: BTreeMap::new() }
    }

    fn command(&self, arguments: &[&str], prefix: &str) -> Ticketcd {
        let directory = self.member.directory();
        let command = ticketcd(arguments).args(&["--prefix", prefix, "--endpoints", &self.member.endpoint().to_string()]);
        command.current_dir(directory).env("TICKETCD_CACHE", directory.join("cache"))
    }

    async fn dataset(&self, arguments: &[&str], prefix: &str) -> Output {
        self.command(&[&["dataset"], arguments].concat(), prefix).run_async().await
    }

    /// Starts a long run, and waits until it has written a key whose name begins with `awaited`.
    async fn start_run(&self, prefix: &str, settings: &[&str], awaited: &str) -> Running {
        let scenario = "name = 'guest'\nload = { warm_up = '0s', buyers = 4 }\n";
        std::fs::write(self.member.directory().join("small.toml"), scenario).unwrap();
        let run = self.command(&["run", "small.toml", "--rate", "100", "--out", &format!("runs/{prefix}")], prefix).set(settings);
        let run = run.until(Until::Stopped).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let awaited = format!("{prefix}{awaited}");
        eventually(&format!("the run writes {awaited}"), async || !self.read(&awaited).await.is_empty()).await;
        run
    }

    async fn put_foreign(&mut self, key: &str, value: &str, lease: i64) {
        self.client.put(key, value, Some(PutOptions::new().with_lease(lease))).await.unwrap();
        self.foreign.insert(key.to_owned(), value.to_owned());
    }

    async fn put_lookalikes(&mut self, prefix: &str) {
        for (name, value) in LOOKALIKES {
            self.put_foreign(&format!("{prefix}{name}"), value, 0).await;
        }
    }

    /// One of the long leases of a run with [`LEASES`].
    async fn lease_of_run(&mut self, prefix: &str) -> i64 {
        self.client.get(format!("{prefix}lease/"), Some(GetOptions::new().with_prefix())).await.unwrap().kvs()[0].lease()
    }

    async fn read(&self, prefix: &str) -> BTreeMap<String, String> {
        let found = self.client.clone().get(prefix, Some(GetOptions::new().with_prefix())).await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        found.kvs().iter().map(|kv| (text(kv.key()), text(kv.value()))).collect()
    }

    async fn expect_only_foreign_keys(&self) {
        assert_eq!(self.read("").await, self.foreign);
    }

    async fn target(&self, stop: CancellationToken) -> Target {
        Target { clients: vec![self.member.client().await], sink: Sink::discarding(), timeout: TIMEOUT, retry_timeout: RETRY_TIMEOUT, stop }
    }
}

async fn end(run: Running, signal: Signal) -> Output {
    kill(Pid::from_raw(run.id().cast_signed()), signal).unwrap();
    tokio::task::spawn_blocking(|| run.finish()).await.unwrap()
}

/// Every put of this load leaves a lease behind.
const LEASES: &str = r#"load.workload.kv={put=1,txn=1,put_ttl="1h",key_space_size=5}"#;

#[tokio::test]
async fn a_loose_prefix_loses_only_the_keys_that_ticketcd_wrote() {
    let mut cluster = Cluster::start().await;
    cluster.put_lookalikes("/").await;
    let untouched = cluster.dataset(&["clean"], "/").await;
    untouched.expect_code(0).expect_unwrapped("Removed 0 keys").expect_unwrapped(r"its own: /00000007, /42/\u{1b}[2J, /event:0b9e");
    untouched.expect_unwrapped("may belong to another application").expect_stdout(" del --prefix /\n");

    for seed in ["1", "2"] {
        let loaded = cluster.dataset(&["load", "--force", "--users", "50", "--events", "3", "--seed", seed], "/").await;
        loaded.expect_code(0).expect_unwrapped("Left 12 keys under the prefix");
    }
    // The marker does not vouch for keys that are newer than it either.
    cluster.client.delete("/event:0b9e", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    cluster.put_lookalikes("/").await;
    let cleaned = cluster.dataset(&["clean", "--json"], "/").await.expect_code(0).json();
    assert_eq!(cleaned["foreign_keys"]["count"], LOOKALIKES.len());
    cluster.expect_only_foreign_keys().await;
}

#[tokio::test]
async fn a_forced_load_overwrites_no_foreign_key() {
    let mut cluster = Cluster::start().await;
    let spec = types::Dataset { users: 5, events: 2, ..types::Dataset::default() };
    let dataset = Dataset::generate(&spec, 1, &Keyspace::new("test")).unwrap();
    cluster.put_foreign(&dataset.entries[0].key.to_text(), "theirs", 0).await;
    // The second attempt finds the marker of the first.
    for _ in 0..2 {
        let refused = cluster.dataset(&["load", "--force", "--users", "5", "--events", "2"], "test").await;
        refused.expect_code(6).expect_unwrapped("may belong to another application");
    }
    cluster.dataset(&["clean"], "test").await.expect_code(0);
    cluster.expect_only_foreign_keys().await;
}

#[tokio::test]
async fn a_run_leaves_what_another_client_writes_under_its_prefix() {
    let mut cluster = Cluster::start().await;
    let run = cluster.start_run("load", &[LEASES], "lease/").await;
    cluster.put_lookalikes("load").await;
    let lease = cluster.lease_of_run("load").await;
    cluster.put_foreign("loadbalancer/leader", "me", lease).await;
    let output = end(run, Signal::SIGINT).await;
    output.expect_unwrapped("No key of this run is left.").expect_unwrapped("Left 1 lease to expire").expect_unwrapped("Left 13 keys");
    let impact = &read_json(&cluster.member.directory().join("runs/load/result.json"))["impact"];
    assert_eq!(json!([impact["keys_left"], impact["leases_left"], impact["foreign_keys"]["count"]]), json!([0, 1, 13]));
    cluster.expect_only_foreign_keys().await;
}

#[tokio::test]
async fn a_killed_run_is_forgotten_although_a_foreign_key_stays() {
    let mut cluster = Cluster::start().await;
    end(cluster.start_run("ci/", &[LEASES], "lease/").await, Signal::SIGKILL).await;
    let lease = cluster.lease_of_run("ci/").await;
    cluster.put_foreign("ci/1", "theirs", lease).await;
    cluster.dataset(&["clean"], "other/").await.expect_unwrapped("an earlier run left");
    cluster.dataset(&["clean"], "ci/").await.expect_code(0);
    assert_eq!(cluster.dataset(&["clean"], "other/").await.stderr, "");
    cluster.expect_only_foreign_keys().await;
}

/// It keeps a key of its own for each order, and sells nothing.
const SCRIPT: &str = r#"
import json, sys
for line in sys.stdin:
    order = json.loads(line)["order"]
    puts = [{"put": {"key": order["prefix"] + name + order["id"], "value": "1"}} for name in ("audit/", "visit/")]
    print(json.dumps({"txn": {"success": puts}}), flush=True)
    assert len(json.loads(sys.stdin.readline())["responses"]) == 2
    print(json.dumps({"rejected": "closed"}), flush=True)
"#;

/// The runs are killed, because some strategies remove their own keys when a sale ends.
#[tokio::test]
async fn every_strategy_is_cleaned_up_completely() {
    let mut cluster = Cluster::start().await;
    let script = format!("command={{run=['python3','-c',{}]}}", json!(SCRIPT));
    // All other strategies write the same keys as one of these.
    let strategies = [
        ("optimistic={}", "meta:guard:"),
        ("lock={stall={every=1,for='10s'}}", "lock:"),
        ("seats={}", "seat:"),
        ("sharded={}", "purchase:"),
        ("hold={abandon_percent=90}", "hold:"),
        (&script, "visit/"),
    ];
    for (number, (strategy, awaited)) in strategies.into_iter().enumerate() {
        let settings = [&format!("load.strategy.{strategy}"), "load.mix={purchase=5,range_guard=1}", "dataset={users=20,events=3}"];
        end(cluster.start_run(&format!("ticketcd/{number}/"), &settings, awaited).await, Signal::SIGKILL).await;
    }
    // Once another client has overwritten a key of the script, the key is that client's.
    let (taken_over, _) = cluster.read("ticketcd/5/visit/").await.pop_first().unwrap();
    cluster.put_foreign(&taken_over, "theirs", 0).await;
    let clean = |number| cluster.command(&["dataset", "clean"], &format!("ticketcd/{number}/")).run_async();
    for output in (0..strategies.len()).map(clean).collect::<JoinSet<_>>().join_all().await {
        output.expect_code(0);
    }
    cluster.expect_only_foreign_keys().await;
    assert!(cluster.client.leases().await.unwrap().leases().is_empty());
}

#[tokio::test]
async fn an_interrupted_clean_up_can_be_finished() {
    let cluster = Cluster::start().await;
    let load = ["load", "--users", "20", "--events", "600"];
    cluster.dataset(&load, "shop/").await.expect_code(0);
    let stop = CancellationToken::new();
    let interrupted = clean(&Keyspace::new("shop/"), &cluster.target(stop.clone()).await, |_| stop.cancel()).await;
    assert!(matches!(interrupted, Err(DatasetError::Interrupted { done: 1.., .. })), "{interrupted:?}");
    assert_eq!(cluster.read("shop/meta:dataset").await.len(), 1);
    cluster.dataset(&["clean"], "shop/").await.expect_code(0);
    cluster.expect_only_foreign_keys().await;

    // Earlier releases removed the keys in their order, including the marker.
    cluster.dataset(&load, "shop/").await.expect_code(0);
    cluster.client.clone().delete("shop/", Some(DeleteOptions::new().with_range("shop/n"))).await.unwrap();
    let left = cluster.read("").await;
    cluster.dataset(&["clean"], "shop/").await.expect_code(64).expect_unwrapped("pass --yes");
    assert_eq!(cluster.read("").await, left);
    cluster.dataset(&["clean", "--yes"], "shop/").await.expect_code(0);
    cluster.expect_only_foreign_keys().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_appear_during_a_clean_up_stay() {
    let mut cluster = Cluster::start().await;
    cluster.dataset(&["load", "--users", "5000", "--events", "1"], "shop/").await.expect_code(0);
    let cleaning = tokio::spawn(cluster.command(&["dataset", "clean"], "shop/").run_async());
    while !cleaning.is_finished() {
        // Right behind the first of our keys, which is in the page that is being removed.
        let first = GetOptions::new().with_prefix().with_keys_only();
        let users = cluster.client.get("shop/user:", Some(first.with_limit(cluster.foreign.len() as i64 + 1))).await.unwrap();
        let Some(last) = users.kvs().last() else { continue };
        cluster.put_foreign(&format!("{}/note", last.key_str().unwrap()), "theirs", 0).await;
    }
    cleaning.await.unwrap().expect_code(0);
    cluster.expect_only_foreign_keys().await;
}

/// A member may allow only small transactions, and before etcd 3.6 a full one rejects them all.
#[tokio::test]
async fn a_member_that_rejects_large_transactions_is_cleaned_too() {
    let old = ticketcd_testbed::release::resolve(Some("3.5.1")).unwrap().path;
    for (flag, filler_bytes) in [("--max-txn-ops=8", 0), ("--quota-backend-bytes=1000000", 900_000)] {
        let mut cluster = Cluster::of(Member::start_binary(old.clone(), &[flag]).await).await;
        for number in 0..40 {
            cluster.client.put(format!("p/{number:02}"), "AAAAA___", None).await.unwrap();
        }
        cluster.put_foreign("p/20x", "theirs", 0).await;
        let filler = async || cluster.client.clone().put("filler", vec![0; filler_bytes], None).await;
        eventually("the database is full", async || filler_bytes == 0 || filler().await.is_err()).await;
        cluster.command(&["dataset", "clean", "--yes"], "p/").run_within(Duration::from_secs(60)).await.expect_code(0);
        assert_eq!(cluster.read("p/").await, cluster.foreign, "{flag}");
    }
}

/// About one in a thousand random codes of eight letters looks like a value of the `kv` workload, as `Bk3x9gAC` does.
#[tokio::test]
async fn a_key_that_looks_like_ours_stays_unless_a_marker_vouches_for_it() {
    let mut cluster = Cluster::start().await;
    cluster.put_foreign("otp/00000001", "Bk3x9gAC", 0).await;
    cluster.put_foreign("otp/00000002", "x7Kq2mPz", 0).await;
    let refused = cluster.dataset(&["clean"], "otp/").await;
    refused.expect_code(64).expect_unwrapped("without a marker: otp/00000001. The prefix also has 1 key that ticketcd did not write");
    cluster.dataset(&["load", "--force", "--users", "2", "--events", "1"], "otp/").await.expect_code(0);
    cluster.dataset(&["clean"], "otp/").await.expect_code(64);
    cluster.expect_only_foreign_keys().await;

    // The marker of a run that has ended says nothing about later keys.
    let kept = cluster.start_run("kept/", &[LEASES, "cluster.external.keep_data=true"], "lease/").await;
    end(kept, Signal::SIGINT).await.expect_unwrapped("as you asked");
    cluster.put_foreign("kept/00000001", "Bk3x9gAC", 0).await;
    cluster.dataset(&["clean"], "kept/").await.expect_code(64).expect_unwrapped("Found 1 key");
    cluster.expect_only_foreign_keys().await;
}

#[tokio::test]
async fn a_running_run_is_left_alone_even_after_it_has_lost_its_lease() {
    let mut cluster = Cluster::start().await;
    let run = cluster.start_run("ticketcd/live/", &["dataset={users=20,events=3}"], "purchase:").await;
    let small_shop = ["load", "--force", "--users", "2", "--events", "1"];
    for (arguments, prefix) in [(&small_shop[..], "ticketcd/"), (&["clean", "--yes"], "ticketcd/"), (&["clean"], "ticketcd")] {
        let output = cluster.dataset(arguments, prefix).await;
        output.expect_code(0).expect_unwrapped("a longer prefix (ticketcd/live/), and left them alone");
        assert!(!output.text().contains("Not ours"), "{output}");
        if arguments == small_shop {
            cluster.dataset(&["verify", "--users", "2", "--events", "1"], prefix).await.expect_code(0);
        }
    }
    // As if it had expired during a fault.
    cluster.client.lease_revoke(LeaseTag::of_prefix(b"ticketcd/live/").heartbeat_lease()).await.unwrap();
    let refusals = tokio::join!(cluster.dataset(&["clean", "--yes"], "ticketcd/live/"), cluster.dataset(&small_shop, "ticketcd/live/"));
    for refused in <[Output; 2]>::from(refusals) {
        refused.expect_code(6).expect_unwrapped("a run is using the prefix");
    }
    end(run, Signal::SIGINT).await.expect_unwrapped("No key or lease of this run is left.");
    let result = read_json(&cluster.member.directory().join("runs/ticketcd/live/result.json"));
    assert!(result["checks"].as_array().unwrap().iter().all(|check| check["anomalies"] == json!([])), "{}", result["checks"]);
    cluster.expect_only_foreign_keys().await;
    assert!(cluster.client.leases().await.unwrap().leases().is_empty());
}

/// `ci-1` followed by `200000003` is also a name that the first run could have written.
#[tokio::test]
async fn a_run_leaves_the_keys_of_a_run_with_a_longer_prefix() {
    let cluster = Cluster::start().await;
    let first = cluster.start_run("ci-1", &["load.workload.kv={put=1,key_space_size=5}"], "0").await;
    // Its marker comes a page after its first keys.
    let second = ["load.workload.kv={put=0,range=1,key_space_size=1500}", "cluster.external.keep_data=true"];
    end(cluster.start_run("ci-12", &second, "00001499").await, Signal::SIGINT).await;
    let kept = cluster.read("ci-12").await;
    end(first, Signal::SIGINT).await;
    assert_eq!(cluster.read("").await, kept);
    cluster.dataset(&["clean"], "ci-12").await.expect_code(0);
    cluster.expect_only_foreign_keys().await;
}
