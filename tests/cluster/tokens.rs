//! Auth tokens that a real member no longer accepts: every kind of request gets a new one, as with Go's client.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use etcd_client::{ConnectOptions, GetOptions};
use serde_json::Value;
use tempfile::TempDir;
use ticketcd::scenario::types::Watchers;
use ticketcd_client::etcd::audit::{Paging, audit};
use ticketcd_client::etcd::watches::{Start, WatchRequest, Watches};
use ticketcd_client::etcd::{Client, Collectors, Endpoint, Security};
use ticketcd_history::MemberIndex;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::maintenance::MaintenanceRequest;
use ticketcd_history::request::{Compact, Delete, Put, Range, Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_history::watch::WatchBody;
use tokio::task::JoinHandle;

use crate::certificates::{fixture, reserved_port};
use crate::member::{Kept, Member};
use crate::support::{Until, etcd_binary, eventually, newest_of_line, ticketcd};

const PASSWORD: &str = "password";
const PATIENCE: Duration = Duration::from_secs(60);
/// Lifetimes of tokens in seconds: one that tests wait for, and one that outlasts them.
const SHORT: u64 = 3;
const LONG: u64 = 600;

#[derive(Clone, Copy, Debug)]
enum Tokens {
    Simple,
    Jwt,
}

/// A member whose tokens are of one kind.
struct Etcd {
    member: Member,
    tokens: Tokens,
    endpoint: Endpoint,
    directory: TempDir,
}

fn root() -> Security {
    Security { user: Some(("root".to_owned(), PASSWORD.to_owned())), ..Security::default() }
}

impl Etcd {
    async fn start_without_users(binary: PathBuf, tokens: Tokens, lifetime_seconds: u64) -> Self {
        Self::start_with_cost(binary, tokens, lifetime_seconds, 4).await
    }

    async fn start_with_cost(binary: PathBuf, tokens: Tokens, lifetime_seconds: u64, bcrypt_cost: u8) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = fixture("rsa/client.pem");
        let kind = match tokens {
            Tokens::Simple => format!("--auth-token-ttl={lifetime_seconds}"),
            Tokens::Jwt => format!("--auth-token=jwt,priv-key={},sign-method=RS256,ttl={lifetime_seconds}s", key.display()),
        };
        let (_reserved, address) = reserved_port();
        let listen = format!("--listen-client-urls=unix://client:1,http://{address}");
        let advertise = format!("--advertise-client-urls=http://{address}");
        let member = Member::start_binary(binary, &[&kind, &listen, &advertise, &format!("--bcrypt-cost={bcrypt_cost}")]).await;
        Self { member, tokens, endpoint: Endpoint::Url(format!("http://{address}")), directory }
    }

    async fn start(binary: PathBuf, tokens: Tokens, lifetime_seconds: u64) -> Self {
        let etcd = Self::start_without_users(binary, tokens, lifetime_seconds).await;
        etcd.client().await.enable_authentication("root", PASSWORD, PATIENCE).await.unwrap();
        etcd
    }

    async fn client(&self) -> Client {
        Client::connect(&self.endpoint, &root(), 1).await.unwrap()
    }

    /// A client that keeps its first token.
    async fn plain_client(&self) -> etcd_client::Client {
        let options = ConnectOptions::new().with_user("root", PASSWORD);
        etcd_client::Client::connect([self.endpoint.to_string()], Some(options)).await.unwrap()
    }

    /// Makes the change of users or roles that invalidates the tokens of its kind.
    async fn change_users(&self) {
        eventually("users or roles are changed", async || {
            let mut admin = self.plain_client().await;
            match self.tokens {
                Tokens::Simple => admin.user_change_password("root", PASSWORD).await.is_ok(),
                Tokens::Jwt => admin.role_add(format!("role-{}", rand::random::<u64>())).await.is_ok(),
            }
        })
        .await;
    }

    /// Waits until the member rejects every token that there is now. It changes users or roles first, unless they are to expire.
    async fn invalidate(&self, by_expiry: bool) {
        let mut newest = self.plain_client().await;
        if !by_expiry {
            self.change_users().await;
        }
        eventually("the newest token is rejected", async || {
            // Each use renews a simple token, and a member looks for expired ones once a second.
            tokio::time::sleep(Duration::from_secs(if by_expiry { SHORT + 2 } else { 0 })).await;
            newest.get("key", None).await.is_err()
        })
        .await;
    }
}

async fn response(client: &Client, request: Request) -> Response {
    match client.call(&request, PATIENCE).await {
        CallOutcome::Ok(response) => response,
        failed => panic!("{request:?}: {failed:?}"),
    }
}

fn key() -> Range {
    Range { key: "key".into(), ..Range::default() }
}

/// Requests the lock `held` with a new client, and returns when it is in the queue.
async fn queue_for_lock(etcd: &Etcd, lease: i64) -> JoinHandle<Response> {
    let waiter = etcd.client().await;
    let waiting = tokio::spawn(async move { response(&waiter, Request::Lock { name: "held".into(), lease }).await });
    let queued = Request::Range(Range { key: format!("held/{lease}").as_str().into(), ..Range::default() });
    let is_found = |response: Response| matches!(response.body, ResponseBody::Range(found) if found.count == 1);
    let observer = etcd.client().await;
    eventually("the lock is queued", async || is_found(response(&observer, queued.clone()).await)).await;
    waiting
}

/// They succeed in this order. The lease 1 exists.
fn requests() -> Vec<Request> {
    let put = Put { key: "key".into(), lease: 1, ..Put::default() };
    vec![
        Request::Put(put.clone()),
        Request::Range(key()),
        Request::Txn(Txn { success: vec![TxnOp::Put(put)], ..Txn::default() }),
        Request::LeaseGrant { id: 2, ttl: 600 },
        Request::LeaseKeepAlive { id: 1 },
        Request::LeaseTimeToLive { id: 1, keys: true },
        Request::Leases,
        Request::Lock { name: "free".into(), lease: 2 },
        Request::Unlock { key: "free/2".into() },
        Request::Delete(Delete { key: "key".into(), ..Delete::default() }),
        Request::LeaseRevoke { id: 2 },
        Request::Compact(Compact { revision: 2, physical: false }),
        Request::Maintenance(MaintenanceRequest::Defragment),
    ]
}

/// Each request is the first of its client after the tokens became invalid.
async fn every_request_succeeds(binary: PathBuf, tokens: Tokens, by_expiry: bool) {
    let etcd = Etcd::start(binary, tokens, if by_expiry { SHORT } else { LONG }).await;
    let holder = etcd.client().await;
    for id in [1, 3, 4] {
        response(&holder, Request::LeaseGrant { id, ttl: 600 }).await;
    }
    response(&holder, Request::Lock { name: "held".into(), lease: 1 }).await;
    let second = queue_for_lock(&etcd, 3).await;

    let (_kept, sink, _recorder) = Kept::start();
    let watcher = [etcd.client().await];
    let collectors = Collectors::start(&watcher, &sink, 1);
    let watches =
        Watches::start(&watcher, &Watchers { streams: 1, ..Watchers::default() }, PATIENCE, collectors.collector_progress(), &sink);
    let watch = || WatchRequest { key: "key".into(), range_end: "".into(), start: Start::Now, previous: false, progress: false };
    assert!(watches.open(watch(), MemberIndex(0)).await);
    let mut clients = Vec::new();
    for _ in 0..requests().len() + 5 {
        clients.push(etcd.client().await);
    }

    etcd.invalidate(by_expiry).await;
    let mut next = || clients.pop().unwrap();
    for request in requests() {
        response(&next(), request).await;
    }
    // What the harness asks for itself.
    next().range(&key(), PATIENCE).await.unwrap();
    next().status(PATIENCE).await.unwrap();
    next().hash_kv(0, PATIENCE).await.unwrap();
    next().leases(PATIENCE).await.unwrap();
    next().member_list(PATIENCE).await.unwrap();
    assert!(watches.open(watch(), MemberIndex(0)).await);
    // Its token is new, but within the member it needs the watch stream of the second.
    let third = queue_for_lock(&etcd, 4).await;
    response(&holder, Request::Unlock { key: "held/1".into() }).await;
    assert_eq!(second.await.unwrap().body, ResponseBody::Lock { key: "held/3".into() });
    let unlocked = response(&holder, Request::Unlock { key: "held/3".into() }).await;
    assert_eq!(third.await.unwrap().body, ResponseBody::Lock { key: "held/4".into() });
    collectors.await_revision(unlocked.revision, PATIENCE).await.unwrap();
}

#[tokio::test]
async fn every_request_gets_a_new_token_after_expiry() {
    tokio::join!(every_request_succeeds(etcd_binary(), Tokens::Simple, true), every_request_succeeds(etcd_binary(), Tokens::Jwt, true));
}

#[tokio::test]
async fn every_request_gets_a_new_token_after_a_change_of_users_or_roles() {
    // The lines differ in their errors.
    for binary in [5, 6].into_iter().map(|line| newest_of_line(line).path).chain([etcd_binary()]) {
        every_request_succeeds(binary.clone(), Tokens::Simple, false).await;
        every_request_succeeds(binary, Tokens::Jwt, false).await;
    }
}

#[tokio::test]
async fn a_client_authenticates_when_authentication_is_enabled_later() {
    let etcd = Etcd::start_without_users(etcd_binary(), Tokens::Simple, LONG).await;
    let client = etcd.client().await;
    client.enable_authentication("root", PASSWORD, PATIENCE).await.unwrap();
    response(&client, Request::Range(key())).await;
}

#[tokio::test]
async fn a_login_that_takes_longer_than_any_request_may_wait_still_renews_the_token() {
    // This cost makes a password check take several times the timeout below, on any machine.
    let etcd = Etcd::start_with_cost(etcd_binary(), Tokens::Jwt, LONG, 12).await;
    let client = etcd.client().await;
    client.enable_authentication("root", PASSWORD, PATIENCE).await.unwrap();
    response(&client, Request::Range(key())).await;
    etcd.invalidate(false).await;
    eventually("a read succeeds", async || client.range(&key(), Duration::from_millis(50)).await.is_ok()).await;
}

#[tokio::test]
async fn a_new_password_is_reported_and_leaves_a_lock_unknown() {
    let etcd = Etcd::start(etcd_binary(), Tokens::Jwt, LONG).await;
    let client = etcd.client().await;
    etcd.plain_client().await.user_change_password("root", "another").await.unwrap();
    let read = client.call(&Request::Range(key()), PATIENCE).await;
    assert!(matches!(&read, CallOutcome::Refused { message, .. } if message.contains("authentication failed")), "{read:?}");
    // Its first attempt may have put its key.
    let lock = client.call(&Request::Lock { name: "name".into(), lease: 1 }, PATIENCE).await;
    assert!(matches!(&lock, CallOutcome::Unknown { message, .. } if message.contains("authentication failed")), "{lock:?}");
}

#[tokio::test]
async fn a_collector_that_resumes_on_an_idle_member_does_not_keep_logging_in() {
    let mut etcd = Etcd::start_without_users(etcd_binary(), Tokens::Simple, LONG).await;
    let clients = [etcd.client().await];
    let (kept, sink, _recorder) = Kept::start();
    let collectors = Collectors::start(&clients, &sink, 1);
    let written = response(&clients[0], Request::Put(Put { key: "key".into(), ..Put::default() })).await;
    collectors.await_revision(written.revision, PATIENCE).await.unwrap();
    let received = |body| kept.events().iter().filter(|event| matches!(event, Event::WatchBatch(batch) if batch.body == body)).count();
    eventually("a bookmark arrives", async || received(WatchBody::Progress) > 0).await;
    etcd.member.kill();
    let created = received(WatchBody::Created);
    etcd.member.restart().await;
    eventually("the watch is resumed", async || received(WatchBody::Created) > created).await;
    etcd.client().await.enable_authentication("root", PASSWORD, PATIENCE).await.unwrap();

    let client = etcd.client().await;
    // A member may respond to the login before its status shows the entry, but not to a linearizable read.
    response(&client, Request::Range(key())).await;
    let before = client.status(PATIENCE).await.unwrap().applied_index;
    // Longer than a collector puts up with a silent watch.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(client.status(PATIENCE).await.unwrap().applied_index, before);
}

#[tokio::test]
async fn a_login_during_an_audit_does_not_make_it_read_the_keys_again() {
    const KEYS: u64 = 3_000;
    let etcd = Etcd::start(etcd_binary(), Tokens::Simple, LONG).await;
    let clients = [etcd.client().await];
    for first in (0..KEYS).step_by(100) {
        let puts = (first..first + 100).map(|key| TxnOp::Put(Put { key: key.to_string().into(), ..Put::default() }));
        response(&clients[0], Request::Txn(Txn { success: puts.collect(), ..Txn::default() })).await;
    }
    let (kept, sink, recorder) = Kept::start();
    // Expecting large values makes the pages small, and the reading long.
    let paging = Paging::new(1 << 20);
    let logging_in = async {
        loop {
            if !paging.progress().0.is_multiple_of(KEYS) {
                etcd.client().await;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = audit(AuditStage::Healed, &clients, &paging, &sink) => {}
        () = logging_in => {}
    }
    drop(sink);
    recorder.finish().unwrap();
    let Some(Event::AuditClosed(closed)) = kept.events().pop() else { panic!("the audit is not recorded") };
    let facts = closed.outcome.unwrap();
    assert_eq!((&facts.before, paging.progress()), (&facts.after, (KEYS, KEYS)));
}

/// The timeouts are for a busy machine.
const LOCKS_AND_WATCHES: &str = r#"
name = "tokens"
[dataset]
users = 20
events = 2
stock = { min = 4000, max = 5000 }
[load]
buyers = 6
warm_up = "0s"
timeout = "20s"
strategy.fenced-lock = { ttl = "20s", wait = "5s" }
mix = { purchase = 70, board = 30 }
"#;

/// Runs that scenario. Nothing may fail.
async fn run(etcd: &Etcd) {
    fs::write(etcd.directory.path().join("tokens.toml"), LOCKS_AND_WATCHES).unwrap();
    let end = Until::Elapsed { time: "8s", because: "the load must outlast several tokens, which become invalid by the clock" };
    let mut command = ticketcd(&["run", "tokens.toml", "--json", "--user", "root", "--endpoints", &etcd.endpoint.to_string()])
        .until(end)
        .env("ETCDCTL_PASSWORD", PASSWORD)
        .current_dir(etcd.directory.path())
        .into_tokio();
    let log = etcd.directory.path().join("log");
    let child = command.stdout(Stdio::piped()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
    let ended = tokio::time::timeout(2 * PATIENCE, child.wait_with_output()).await;
    let text = fs::read_to_string(log).unwrap();
    let output = ended.unwrap_or_else(|_| panic!("the run does not end: {text}")).unwrap();
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{text}"));
    assert_eq!(output.status.code(), Some(0), "{}: {text}", result["reasons"]);
    let load = &result["load"];
    assert!(load["sold"].as_u64() > Some(0) && load["failed_operations"] == 0 && load["unknown_operations"] == 0, "{load}");
    assert!(result["notes"].to_string().contains("renewed during the run"), "{}", result["notes"]);
}

async fn assert_is_empty(etcd: &Etcd) {
    let all = GetOptions::new().with_all_keys().with_count_only();
    assert_eq!(etcd.plain_client().await.get("", Some(all)).await.unwrap().count(), 0);
}

#[tokio::test]
async fn a_run_with_locks_and_watches_outlasts_its_jwts() {
    let etcd = Etcd::start(etcd_binary(), Tokens::Jwt, SHORT).await;
    run(&etcd).await;
    assert_is_empty(&etcd).await;
}

#[tokio::test]
async fn a_run_passes_and_cleans_up_while_users_and_roles_change() {
    for tokens in [Tokens::Jwt, Tokens::Simple] {
        let etcd = Etcd::start(etcd_binary(), tokens, LONG).await;
        let changing = async {
            // For longer than any run takes.
            for _ in 0..600 {
                tokio::time::sleep(Duration::from_millis(500)).await;
                etcd.change_users().await;
            }
        };
        tokio::select! {
            () = run(&etcd) => assert_is_empty(&etcd).await,
            () = changing => panic!("the run with {tokens:?} tokens does not end"),
        }
    }
}
