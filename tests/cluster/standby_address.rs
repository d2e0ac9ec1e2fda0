//! An address that leads to one member, and to another after a failover, as a virtual IP does.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::known_members::{Expected, KnownMembers};
use ticketcd_client::etcd::quorum::{QuorumGuard, UsedMember};
use ticketcd_client::etcd::{Client, ClientError, Endpoint, Security, Watch, WatchRange, metrics};
use ticketcd_client::record::Sink;
use ticketcd_history::MemberIndex;
use ticketcd_history::request::{Range, ResponseBody};
use ticketcd_testbed::testbed::{Route, Testbed, local};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::fixtures::hooked::PATIENCE;
use crate::support::{Ticketcd, Until, eventually, find_check, local_options, read_json, ticketcd};

const TIMEOUT: Duration = Duration::from_secs(10);

/// An address that all members advertise belongs to none of them, and is never dialled.
const NO_OWN_ADDRESS: &str = "--advertise-client-urls=http://etcd.invalid:2379";

/// Three members, and an address that leads to the first.
struct Cluster {
    testbed: Testbed,
    directory: TempDir,
    standby_url: String,
    /// The member that new connections to the standby address reach.
    active: Arc<AtomicUsize>,
    _forwarding: AbortOnDropHandle<()>,
}

impl Cluster {
    async fn start(flags: &[&str]) -> Self {
        let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
        let mut options = local_options(directory.path(), 3);
        options.cluster.flags = flags.iter().map(ToString::to_string).collect();
        let testbed = local::start(options, Sink::discarding()).await.unwrap();
        testbed.await_healthy(PATIENCE).await.unwrap();
        let urls: Vec<String> = testbed.members().map(|member| testbed.advertised_url(member).unwrap()).collect();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let standby_url = format!("http://{}", listener.local_addr().unwrap());
        let active = Arc::new(AtomicUsize::new(0));
        let chosen = Arc::clone(&active);
        let forwarding = tokio::spawn(async move {
            loop {
                let (mut client, _) = listener.accept().await.unwrap();
                let address = urls[chosen.load(Ordering::Relaxed)].trim_start_matches("http://").to_owned();
                tokio::spawn(async move {
                    if let Ok(mut member) = TcpStream::connect(address).await {
                        // Either side may end it.
                        let _ = copy_bidirectional(&mut client, &mut member).await;
                    }
                });
            }
        });
        Self { testbed, directory, standby_url, active, _forwarding: AbortOnDropHandle::new(forwarding) }
    }

    fn url(&self, member: u8) -> String {
        self.testbed.advertised_url(MemberIndex(member)).unwrap()
    }

    async fn client(&self, member: usize) -> Client {
        self.testbed.clients(Route::Harness, 1).await.unwrap().remove(member)
    }

    async fn id(&self, member: usize) -> u64 {
        self.client(member).await.status(TIMEOUT).await.unwrap().member_id
    }

    /// Stops the first member for good, and moves the address to the second.
    async fn fail_over(&self) {
        self.active.store(1, Ordering::Relaxed);
        self.testbed.member(MemberIndex(0)).unwrap().kill().await.unwrap();
    }

    /// `None` while the cluster serves no reads.
    async fn keys_of_runs(&self) -> Option<i64> {
        let range = Range { key: "ticketcd/".into(), range_end: "ticketcd0".into(), count_only: true, ..Range::default() };
        let ResponseBody::Range(found) = self.client(2).await.range(&range, TIMEOUT).await.ok()?.body else { panic!() };
        Some(found.count)
    }

    fn run(&self, endpoints: &str) -> Ticketcd {
        ticketcd(&["run", "kv", "--clients", "3", "--out", "run", "--endpoints", endpoints])
            .set(&["load.warm_up=0s", "load.arrivals={closed={think='50ms'}}", "load.workload.kv={put=1,range=1,key_space_size=20}"])
            .current_dir(self.directory.path())
            .env("TICKETCD_CACHE", self.directory.path().join("cache"))
            .stdin(Stdio::null())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_used_at_the_address_that_it_advertises_and_keeps_its_position() {
    let cluster = Cluster::start(&[]).await;
    let run = cluster.run(&format!("{},{}", cluster.standby_url, cluster.url(1)));
    let output = run.until(Until::Operations(20)).run_within(PATIENCE).await;
    output.expect_code(0).expect_unwrapped(&format!("leads to the member that advertises {}", cluster.url(0)));
    let members = &read_json(&cluster.directory.path().join("run/run.json"))["members"];
    for member in 0..3 {
        assert_eq!(members[usize::from(member)]["endpoint"], cluster.url(member), "{members}");
    }
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_not_audited_in_place_of_a_dead_member() {
    let cluster = Cluster::start(&[NO_OWN_ADDRESS]).await;
    let end = Until::Elapsed { time: "3s", because: "operations fail while a leader is elected, and would use up a total" };
    // The quotas of the members that are left out cannot be read.
    let run = cluster.run(&cluster.standby_url).args(&["--quota", "2GiB"]).until(end).run_within(PATIENCE);
    let failure = async {
        eventually("the load has begun", async || cluster.keys_of_runs().await > Some(3)).await;
        cluster.fail_over().await;
    };
    let (output, ()) = tokio::join!(run, failure);
    output.expect_code(2).expect_unwrapped("gave up on m1");
    let result = read_json(&cluster.directory.path().join("run/result.json"));
    assert_eq!(find_check(&result, "replicas")["verdict"], "unknown", "{output}");
    assert_eq!(cluster.keys_of_runs().await, Some(0), "any member can remove the keys: {output}");
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_member_counts_as_silence_until_the_address_moves_back() {
    let cluster = Cluster::start(&[]).await;
    let endpoint = Endpoint::Url(cluster.standby_url.clone());
    let first = cluster.id(0).await;
    let security = Security { known_members: KnownMembers(vec![(endpoint.clone(), Expected::Only(first))]), ..Security::default() };
    let client = Client::connect(&endpoint, &security, 1).await.unwrap();
    let key = WatchRange { key: "key".into(), range_end: "".into(), start_revision: 0 };

    cluster.active.store(1, Ordering::Relaxed);
    let status = client.status(TIMEOUT).await;
    assert!(matches!(status, Err(ClientError::OtherMember { .. })), "{status:?}");
    Watch::open(&client, &key).await.unwrap().message().await.unwrap_err();
    assert!(metrics::read(&endpoint, &security).await.is_none());

    cluster.active.store(0, Ordering::Relaxed);
    assert_eq!(client.status(TIMEOUT).await.unwrap().member_id, first);
    Watch::open(&client, &key).await.unwrap().message().await.unwrap();
    eventually("it has metrics", async || metrics::read(&endpoint, &security).await.is_some()).await;
    cluster.testbed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_does_not_vote_twice() {
    let cluster = Cluster::start(&[NO_OWN_ADDRESS]).await;
    let mut used = Vec::new();
    for (member, url) in [cluster.standby_url.clone(), cluster.url(1), cluster.url(2)].into_iter().enumerate() {
        let client = Client::connect(&Endpoint::Url(url), &Security::default(), 1).await.unwrap();
        used.push(UsedMember { client, id: Some(cluster.id(member).await) });
    }
    let standby = used[0].client.clone();
    let guard = QuorumGuard::new(used);
    let may_block_the_third = async || guard.reserve(Blocked::OneAtATime(Target::Member(2)), &[MemberIndex(2)]).await.is_ok();
    assert!(may_block_the_third().await);

    cluster.fail_over().await;
    let read = Range { key: "key".into(), ..Range::default() };
    eventually("the standby serves reads", async || standby.range(&read, TIMEOUT).await.is_ok()).await;
    assert!(!may_block_the_third().await);
    cluster.testbed.stop().await;
}
