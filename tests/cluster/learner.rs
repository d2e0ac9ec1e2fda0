//! A learner among the endpoints of a run: the run names it, and changes nothing.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, MemberAddOptions};
use ticketcd_client::etcd::{Endpoint, Security, page};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_testbed::net::{LinkTable, Proxy, ProxyOptions, Side};
use ticketcd_testbed::testbed::{Route, local};
use tokio::process::{Child, Command};

use crate::support::{Until, etcd_binary, eventually, local_options, ticketcd};

const VOTER: MemberIndex = MemberIndex(0);
const LEARNER: MemberIndex = MemberIndex(1);

/// A metrics page is smaller.
const PAGE_BYTES_MAX: u64 = 1 << 20;

/// A learner. Dropping it ends its process.
struct Learner {
    url: String,
    _proxies: [Proxy; 2],
    _process: Child,
}

impl Learner {
    /// Adds it to the cluster of `voter`, and waits until it follows the leader.
    async fn join(directory: &Path, voter: &mut Client) -> Self {
        fs::create_dir(directory).unwrap();
        let proxy = async |socket: &str| {
            let upstream = Endpoint::Unix(directory.join(socket));
            let options = ProxyOptions { side: Side::Clients, member: LEARNER, listen: [127, 0, 0, 1].into(), upstream };
            Proxy::start(options, LinkTable::new()).await.unwrap()
        };
        let (peers, clients) = (proxy("peer:1").await, proxy("client:1").await);
        let added = voter.member_add([peers.url()], Some(MemberAddOptions::new().with_is_learner())).await.unwrap();
        let name = |name: &str| if name.is_empty() { "learner".to_owned() } else { name.to_owned() };
        let members = added.member_list().iter().map(|member| format!("{}={}", name(member.name()), member.peer_urls()[0]));
        let process = Command::new(etcd_binary())
            .args(["--name=learner", "--data-dir=data", "--listen-peer-urls=unix://peer:1", "--listen-client-urls=unix://client:1"])
            .arg(format!("--initial-advertise-peer-urls={}", peers.url()))
            .arg(format!("--advertise-client-urls={}", clients.url()))
            .arg(format!("--initial-cluster={}", members.collect::<Vec<_>>().join(",")))
            .args(["--initial-cluster-state=existing", "--enable-grpc-gateway=false"])
            .current_dir(directory)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let url = clients.url();
        eventually("the learner follows the leader", async || {
            let metrics = page::get(&Endpoint::Url(url.clone()), &Security::default(), "/metrics", PAGE_BYTES_MAX).await;
            metrics.is_ok_and(|metrics| ["etcd_server_is_learner 1", "etcd_server_has_leader 1"].iter().all(|line| metrics.contains(line)))
        })
        .await;
        Self { url, _proxies: [peers, clients], _process: process }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_among_the_endpoints_is_named_and_nothing_is_written() {
    // A learner authenticates nobody, so that with a user the first request fails already.
    for auth in [false, true] {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let mut options = local_options(directory.path(), 1);
        options.cluster.auth = auth;
        let testbed = local::start(options, Sink::discarding()).await.unwrap();
        testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
        let voter = testbed.advertised_url(VOTER).unwrap();
        let user = testbed.access(VOTER, Route::Load).unwrap().security.user;
        let options = user.clone().map(|(name, password)| ConnectOptions::new().with_user(name, password));
        let mut client = Client::connect([&voter], options).await.unwrap();
        let learner = Learner::join(&directory.path().join("learner"), &mut client).await;
        let before = client.get("key", None).await.unwrap().header().unwrap().revision();

        for endpoints in [learner.url.clone(), format!("{voter},{}", learner.url), format!("{},{voter}", learner.url)] {
            let mut command =
                ticketcd(&["run", "demo-safe", "--seed", "1", "--out", "refused", "--endpoints", &endpoints]).current_dir(directory.path());
            if let Some((name, password)) = &user {
                command = command.env("ETCDCTL_USER", name).env("ETCDCTL_PASSWORD", password);
            }
            command
                .run_async()
                .await
                .expect_code(6)
                .expect_stderr(&format!("{} is a learner", learner.url))
                .expect_stderr("omit it, or promote it");
        }
        // It is named, too, where it is no endpoint.
        if !auth {
            ticketcd(&["run", "kv", "--dry-run", "--endpoints", &voter])
                .run_async()
                .await
                .expect_code(0)
                .expect_text("learner is a learner: it gets no requests");
        }
        assert_eq!(client.get("key", None).await.unwrap().header().unwrap().revision(), before);
        assert!(!directory.path().join("refused").exists());
        if !auth {
            let run = ticketcd(&["run", "kv", "--clients", "2", "--endpoints", &voter]).current_dir(directory.path());
            let named = format!("The member \"learner\" ({}) was left out and not checked, because it is a learner.", learner.url);
            run.until(Until::Operations(100)).run_async().await.expect_code(0).expect_unwrapped(&named);
        }
        testbed.stop().await;
    }
}
