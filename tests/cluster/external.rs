//! Runs on a cluster that exists already, that others use too, and that demands certificates and a user.

use std::fs;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use etcd_client::{Client, GetOptions, Permission, Txn, TxnOp};
use tempfile::TempDir;
use ticketcd_client::etcd::Endpoint;
use ticketcd_client::etcd::roll_call::{RollCall, await_loss, is_any_lost};
use ticketcd_client::etcd::sampler::await_view;
use ticketcd_client::record::{Recorder, Sink};
use ticketcd_history::MemberIndex;
use ticketcd_testbed::testbed::local::{self, LocalOptions};
use ticketcd_testbed::testbed::{Access, Route, Testbed};
use tokio::task::JoinHandle;

use crate::member::Member;
use crate::support::{Output, Ticketcd, Until, eventually_within, local_options, read_json, start_testbed, ticketcd};

/// The user of the runs, and a role that may use one prefix only.
const USER: &str = "shop";
const PASSWORD: &str = "a-password-that-is-nowhere-else";
const PREFIX: &str = "ticketcd/";

/// Keys of others, and how many clients of theirs write meanwhile.
const FOREIGN_KEYS: usize = 5_000;
const FOREIGN_WRITERS: usize = 2;

/// How long a run may take at the very most: a child that hangs fails the test.
const PATIENCE: Duration = Duration::from_secs(180);

/// A cluster of someone else, with TLS and users. Its owner's commands are files that this program reads.
struct Cluster {
    testbed: Arc<Testbed>,
    directory: TempDir,
    owner: JoinHandle<()>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.owner.abort();
    }
}

impl Cluster {
    /// `release` is the etcd that it runs, `role` what the user of the runs is allowed.
    async fn start(release: Option<&str>, role: &str, flags: &[&str]) -> Self {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let (sink, _recorder) = Recorder::start(Vec::new()).unwrap();
        let etcd = ticketcd_testbed::release::resolve(release).unwrap().into();
        let mut options = LocalOptions { etcd, ..local_options(directory.path(), 3) };
        options.cluster.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        (options.cluster.tls, options.cluster.auth) = (true, true);
        let testbed = Arc::new(local::start(options, sink).await.unwrap());
        testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
        fs::create_dir(directory.path().join("hooks")).unwrap();
        let owner = tokio::spawn(obey(Arc::clone(&testbed), directory.path().join("hooks")));
        let cluster = Self { testbed, directory, owner };
        let mut root = cluster.root().await;
        root.role_add(USER).await.unwrap();
        root.role_grant_permission(USER, Permission::read_write(PREFIX).with_prefix()).await.unwrap();
        root.user_add(USER, PASSWORD, None).await.unwrap();
        root.user_grant_role(USER, role).await.unwrap();
        cluster
    }

    fn access(&self, member: u8) -> Access {
        self.testbed.access(MemberIndex(member), Route::Load).unwrap()
    }

    fn urls(&self) -> Vec<String> {
        self.testbed.members().map(|member| self.testbed.advertised_url(member).unwrap()).collect()
    }

    /// A client who may do everything.
    async fn root(&self) -> Client {
        ticketcd_client::etcd::client::open(&Endpoint::Url(self.urls().remove(0)), &self.access(0).security).await.unwrap()
    }

    /// This program, with what a user of the cluster would set.
    fn command(&self, arguments: &[&str]) -> Ticketcd {
        self.command_at(&self.urls(), arguments)
    }

    fn command_at(&self, endpoints: &[String], arguments: &[&str]) -> Ticketcd {
        let security = self.access(0).security;
        ticketcd(arguments)
            .args(&["--endpoints", &endpoints.join(",")])
            .current_dir(self.directory.path())
            .env("ETCDCTL_CACERT", security.ca_certificate.unwrap())
            .env("ETCDCTL_CERT", security.certificate.unwrap())
            .env("ETCDCTL_KEY", security.key.unwrap())
            .env("ETCDCTL_USER", USER)
            .env("ETCDCTL_PASSWORD", PASSWORD)
            .stdin(Stdio::null())
    }

    /// Every key of others with its value.
    async fn foreign(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let found = self.root().await.get("other/", Some(GetOptions::new().with_prefix())).await.unwrap();
        found.kvs().iter().map(|kv| (kv.key().to_vec(), kv.value().to_vec())).collect()
    }

    async fn keys_below_prefix(&self) -> i64 {
        self.root().await.get(PREFIX, Some(GetOptions::new().with_prefix().with_count_only())).await.unwrap().count()
    }

    async fn await_sales(&self) {
        eventually_within(PATIENCE, "the run sells", async || self.keys_below_prefix().await >= 210).await;
    }
}

/// Does what the owner's commands ask for: each leaves a file `DIR/VERB-MEMBER`.
async fn obey(testbed: Arc<Testbed>, hooks: PathBuf) {
    loop {
        for entry in fs::read_dir(&hooks).into_iter().flatten().flatten() {
            let name = entry.file_name().into_string().unwrap();
            let (verb, member) = name.split_once('-').unwrap();
            let member = testbed.members().find(|index| index.name() == member).unwrap();
            let control = testbed.member(member).unwrap();
            match verb {
                "kill" => control.kill().await.unwrap(),
                "start" => control.start().await.unwrap(),
                _ => panic!("{name}"),
            }
            fs::remove_file(entry.path()).unwrap();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn ended(command: Ticketcd) -> Output {
    let output = command.run_within(PATIENCE).await;
    assert!(!output.text().contains("is not etcd"), "a request that this user may not send shows no missing feature: {output}");
    output
}

/// Clients of others, who write until the run is over. Each returns how often it has written.
fn write_meanwhile(cluster: &Client, over: &Arc<AtomicBool>) -> Vec<JoinHandle<u64>> {
    let writer = |number: usize| {
        let (mut client, over) = (cluster.clone(), Arc::clone(over));
        tokio::spawn(async move {
            let mut written = 0_u64;
            while !over.load(Ordering::Relaxed) {
                // While a member is down a write may fail; the value says what was written last.
                if client.put(format!("other/counter-{number}"), written.to_string(), None).await.is_ok() {
                    written += 1;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            written
        })
    };
    (0..FOREIGN_WRITERS).map(writer).collect()
}

/// Whether any file below a directory contains a text.
fn contains(directory: &Path, text: &str) -> bool {
    fs::read_dir(directory).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() { contains(&path, text) } else { fs::read(&path).unwrap().windows(text.len()).any(|part| part == text.as_bytes()) }
    })
}

/// Whether the arguments of any process contain a text.
fn is_among_arguments(text: &str) -> bool {
    let arguments = fs::read_dir("/proc").unwrap().filter_map(|entry| fs::read(entry.unwrap().path().join("cmdline")).ok());
    arguments.into_iter().any(|bytes| bytes.windows(text.len()).any(|part| part == text.as_bytes()))
}

const SCENARIO: &str = r#"
name = "shared"
[dataset]
users = 100
events = 10
stock = { min = 20, max = 600 }
[load]
buyers = 24
warm_up = "500ms"
[load.mix]
purchase = 90
search = 10
"#;

const FAULTS: &str = r#"
[[fault]]
at = "1s"
inject.kill = { target = "leader", restart_after = "1s" }
[[fault]]
at = "5s"
inject.latency = { on.clients = "all", delay = "10ms", for = "1s" }
[cluster.external.hooks]
kill = "touch hooks/kill-{index} && while test -e hooks/kill-{index}; do sleep 0.02; done"
start = "touch hooks/start-{index} && while test -e hooks/start-{index}; do sleep 0.02; done"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_does_not_fit_is_refused_with_the_reason_and_left_alone() {
    let cluster = Cluster::start(Some("3.5.1"), USER, &[]).await;
    fs::write(cluster.directory.path().join("shared.toml"), SCENARIO).unwrap();
    let of_clients = cluster.access(0).security.certificate.unwrap().display().to_string();
    let compacts = "load.housekeeping.compact_every=\"1s\"";
    let kills = "fault=[{at=\"1s\",inject.kill={target=\"leader\"}}]";
    let cases: [(&str, &str, &[&str], i32, &str); 7] = [
        ("ETCDCTL_PASSWORD", "wrong", &[], 6, "authentication failed"),
        ("ETCDCTL_USER", "nobody", &["--password-file", "/dev/null"], 6, "authentication failed"),
        // The clients' certificate is no authority that signed the members'.
        ("ETCDCTL_CACERT", &of_clients, &[], 6, "was not issued by the CA in"),
        ("ETCDCTL_USER", USER, &["--user", "shop:secret"], 64, "can be read by every user"),
        ("ETCDCTL_USER", USER, &["--prefix", "other/"], 6, "may not write keys below \"other/\""),
        ("ETCDCTL_USER", USER, &["--set", compacts], 64, "cannot compact the history"),
        ("ETCDCTL_USER", USER, &["--set", kills], 64, "cannot kill a member"),
    ];
    for (variable, value, flags, expected, words) in cases {
        let command = cluster.command(&["run", "shared.toml", "--out", "refused"]).env(variable, value).args(flags);
        let output = ended(command).await;
        output.expect_code(expected);
        assert!(output.text().contains(words) && !output.text().contains("panicked"), "{words}: {output}");
    }
    // One member twice.
    let first = cluster.urls()[0].clone();
    let endpoints = [first.replace("127.0.0.1", "localhost"), first];
    ended(cluster.command_at(&endpoints, &["run", "shared.toml", "--dry-run"]))
        .await
        .expect_code(0)
        .expect_unwrapped("are the same member, which is used once");
    // A member of another cluster.
    let elsewhere = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let (sink, _recorder) = Recorder::start(Vec::new()).unwrap();
    let other = start_testbed(elsewhere.path(), 1, sink).await.unwrap();
    other.await_healthy(Duration::from_secs(60)).await.unwrap();
    let endpoints = [cluster.urls()[0].clone(), other.advertised_url(MemberIndex(0)).unwrap()];
    // It demands no user.
    let mixed =
        cluster.command_at(&endpoints, &["run", "shared.toml", "--dry-run"]).env_remove("ETCDCTL_USER").env_remove("ETCDCTL_PASSWORD");
    ended(mixed).await.expect_code(6).expect_text("members of different clusters");
    other.stop().await;
    // What would be done is shown, and is not.
    ended(cluster.command(&["run", "shared.toml", "--dry-run"]))
        .await
        .expect_code(0)
        .expect_text("removed at the end")
        .expect_text("leader");
    assert_eq!(cluster.keys_below_prefix().await, 0);
    assert!(!cluster.directory.path().join("refused").exists());
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_that_expire_or_are_revoked_during_a_run_are_renewed_and_nothing_fails() {
    // A member needs a tenth of a second for each authentication, unless passwords are cheap to check.
    let cluster = Cluster::start(None, "root", &["--auth-token-ttl=1", "--bcrypt-cost=4"]).await;
    fs::write(cluster.directory.path().join("shared.toml"), SCENARIO).unwrap();
    let revoking = async {
        cluster.await_sales().await;
        // A new password revokes the tokens of its user, even if it is the old one.
        for _ in 0..3 {
            cluster.root().await.user_change_password(USER, PASSWORD).await.unwrap();
        }
    };
    let end = Until::Elapsed { time: "8s", because: "tokens must expire during the load" };
    let run = cluster.command(&["run", "shared.toml", "--seed", "1", "--out", "renewed"]).until(end).set(&["load.timeout=30s"]);
    let (output, ()) = tokio::join!(ended(run), revoking);
    output.expect_code(0);
    let result = read_json(&cluster.directory.path().join("renewed/result.json"));
    let load = &result["load"];
    assert!(load["sold"].as_u64().unwrap() > 0 && load["rejected"] == 0 && load["failed"] == 0, "{load}: {output}");
    assert!(result["notes"].to_string().contains("renewed during the run"), "{output}");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_that_others_reach_during_a_run_ends_it_with_the_reason() {
    let cluster = Cluster::start(None, "root", &["--quota-backend-bytes=134217728"]).await;
    fs::write(cluster.directory.path().join("shared.toml"), SCENARIO.replace("500ms", "0s")).unwrap();
    let mut others = cluster.root().await;
    let mut fill = async |number: usize| others.put(format!("other/{number}"), vec![b'x'; 1 << 20], None).await.is_ok();
    // The load begins well below the size at which it is stopped.
    const BEFORE: usize = 64;
    for number in 0..BEFORE {
        assert!(fill(number).await);
    }
    let filling = async {
        cluster.await_sales().await;
        let mut number = BEFORE;
        while fill(number).await {
            number += 1;
        }
    };
    let mut run = pin!(ended(cluster.command(&["run", "shared.toml", "--out", "full"]).until(Until::Stopped)));
    let output = tokio::select! {
        refused = &mut run => refused,
        () = filling => run.await,
    };
    // Nothing is wrong with what was sold; what was refused during the drain may be beyond judging.
    assert!(
        output.code == Some(0)
            || output.code == Some(2)
            || output.code == Some(4) && output.unwrapped().contains("The database reached its quota"),
        "{output}"
    );
    output.expect_text("Stopping the load");
    assert_eq!(cluster.keys_below_prefix().await, 0, "keys are removed all the same");
    cluster.testbed.stop().await;
}

/// Runs a short sale on a cluster whose owner disrupts it for good, given the leader.
async fn disrupted_by_owner(disrupt: impl AsyncFnOnce(&Testbed, MemberIndex)) -> (Output, MemberIndex) {
    let cluster = Cluster::start(None, "root", &["--bcrypt-cost=4"]).await;
    let scenario = SCENARIO.replace("500ms", "0s").replace("buyers = 24", "buyers = 4\nmembers = \"failover\"");
    fs::write(cluster.directory.path().join("shared.toml"), scenario).unwrap();
    let sampler = cluster.testbed.sampler(Sink::discarding()).await.unwrap();
    let mut root = cluster.root().await;
    let disrupting = async {
        let has_sold = async || {
            let found = root.get(PREFIX, Some(GetOptions::new().with_prefix().with_keys_only())).await.unwrap();
            found.kvs().iter().any(|kv| kv.key_str().unwrap().contains("purchase:"))
        };
        // This wait includes the whole start of the run, so it has the run's limit.
        eventually_within(PATIENCE, "the run sells", has_sold).await;
        let leader = await_view(&mut sampler.view(), PATIENCE, |view| view.leader().ok_or(())).await.unwrap();
        disrupt(&cluster.testbed, leader).await;
        leader
    };
    let end =
        Until::Elapsed { time: "8s", because: "the outage is measured in time, and a cluster without a majority completes no operations" };
    let ended = tokio::join!(ended(cluster.command(&["run", "shared.toml", "--out", "disrupted"]).until(end)), disrupting);
    assert!(fs::read_to_string(cluster.directory.path().join("disrupted/report.html")).unwrap().contains("Lost member"), "{}", ended.0);
    cluster.testbed.stop().await;
    ended
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_leader_is_reported_and_given_up() {
    let (output, leader) = disrupted_by_owner(async |testbed, leader| testbed.member(leader).unwrap().kill().await.unwrap()).await;
    output.expect_code(2);
    let text = output.unwrapped().replace(&leader.name(), "mX");
    let progress = ["waiting for mX to respond", "gave up on mX"];
    let summary = [
        "Lost member",
        "mX, the leader, did not respond",
        "took over from mX",
        "Outage longest: writes",
        "No key or lease of this run is left",
    ];
    for part in progress.into_iter().chain(summary) {
        assert!(text.contains(part), "{part}: {output}");
    }
    assert_eq!(text.matches("Member mX could not be read").count(), 1, "{output}");
    assert!(!text.contains("Pass the client URLs"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_majority_ends_the_run_with_the_command_that_cleans_up() {
    let pause_followers = async |testbed: &Testbed, leader| {
        for member in testbed.members().filter(|member| *member != leader) {
            testbed.member(member).unwrap().pause().await.unwrap();
        }
    };
    let (output, _) = disrupted_by_owner(pause_followers).await;
    output.expect_code(2);
    for part in ["gave up on", "no leader for", "(tried for 2s)", "Remove them with:"] {
        assert!(output.unwrapped().contains(part), "{part}: {output}");
    }
}

#[tokio::test]
async fn a_lost_member_is_told_from_one_that_responds_only_now_and_then() {
    let (frozen, slow) = tokio::join!(Member::start(&[]), Member::start(&[]));
    let clients = [frozen.client().await, slow.client().await];
    tokio::join!(frozen.pause(), slow.pause());
    let _roll_call = RollCall::start(&clients);
    tokio::time::sleep(Duration::from_secs(5)).await;
    slow.resume();
    clients[1].status(PATIENCE).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    slow.pause().await;
    tokio::time::timeout(PATIENCE, await_loss(&clients, is_any_lost)).await.unwrap();
    assert_eq!(clients.map(|client| client.is_lost()), [true, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_started_again_after_a_hook_that_killed_it_and_then_failed() {
    let cluster = Cluster::start(None, "root", &["--bcrypt-cost=4"]).await;
    let faults = FAULTS.replacen("done", "done; exit 255", 1);
    fs::write(cluster.directory.path().join("shared.toml"), format!("{SCENARIO}{faults}")).unwrap();
    let run = cluster.command(&["run", "shared.toml", "--rate", "10", "--out", "run"]).until(Until::FaultsAreOver { operations: 0 });
    ended(run).await.expect_code(4).expect_unwrapped("could not kill");
    let starts: u32 = cluster.testbed.members().map(|member| cluster.testbed.member(member).unwrap().incarnation()).sum();
    assert_eq!(starts, 4);
    cluster.testbed.await_healthy(PATIENCE).await.unwrap();
    cluster.testbed.stop().await;
}

mod alone {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_shared_cluster_is_tested_below_a_prefix_and_left_as_it_was() {
        // An ordinary user, to whom this release does not show the status of a member.
        let cluster = Cluster::start(Some("3.5.30"), USER, &[]).await;
        let mut root = cluster.root().await;
        let puts: Vec<_> =
            (0..FOREIGN_KEYS).map(|number| TxnOp::put(format!("other/{number:05}"), format!("value {number}"), None)).collect();
        for puts in puts.chunks(100) {
            root.txn(Txn::new().and_then(puts)).await.unwrap();
        }
        let before = cluster.foreign().await;
        assert_eq!(before.len(), FOREIGN_KEYS);
        fs::write(cluster.directory.path().join("shared.toml"), format!("{SCENARIO}{FAULTS}")).unwrap();

        let over = Arc::new(AtomicBool::new(false));
        let writers = write_meanwhile(&root, &over);
        let end = Until::FaultsAreOver { operations: 500 };
        let safe = ended(cluster.command(&["run", "shared.toml", "--seed", "1", "--out", "safe"]).until(end));
        let watching = async {
            let mut looks = 0;
            while !over.load(Ordering::Relaxed) {
                assert!(!is_among_arguments(PASSWORD), "the password is among the arguments of a process");
                looks += 1;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            looks
        };
        let (output, looks) = tokio::join!(
            async {
                let ended = safe.await;
                over.store(true, Ordering::Relaxed);
                ended
            },
            watching
        );
        output.expect_code(0);
        assert!(looks > 10 && output.text().contains("fault 1: killed "), "{output}");

        // An unsafe strategy on the same cluster.
        fs::write(cluster.directory.path().join("unsafe.toml"), SCENARIO).unwrap();
        ended(
            cluster
                .command(&["run", "unsafe.toml", "--strategy", "naive", "--seed", "1", "--out", "naive"])
                .until(Until::Operations(4_000)),
        )
        .await
        .expect_code(1)
        .expect_text("oversell");

        // Without a prefix it could not tell its own keys from those of others. Only a user who may read all keys gets that far.
        root.user_grant_role(USER, "root").await.unwrap();
        ended(cluster.command(&["run", "unsafe.toml", "--prefix", "", "--out", "refused"]))
            .await
            .expect_code(6)
            .expect_text("a run cannot tell its own from those of others")
            .expect_text("omit --prefix");

        // Others find what they wrote, and nothing else has changed.
        let mut after = cluster.foreign().await;
        for (number, writer) in writers.into_iter().enumerate() {
            let written = writer.await.unwrap();
            let key = format!("other/counter-{number}").into_bytes();
            let place = after.iter().position(|(found, _)| *found == key).unwrap();
            let (_, value) = after.remove(place);
            assert!(written > 0 && String::from_utf8(value).unwrap().parse::<u64>().unwrap() <= written);
        }
        assert_eq!(after, before);
        assert_eq!(cluster.keys_below_prefix().await, 0, "the runs' own keys are gone");
        for run in ["safe", "naive"] {
            assert!(!contains(&cluster.directory.path().join(run), PASSWORD), "the password is in {run}");
        }
        cluster.testbed.stop().await;
    }
}
