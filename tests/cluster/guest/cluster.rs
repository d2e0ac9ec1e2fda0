//! Someone else's cluster, built from a layout. Its owner carries out the hooks of a run, and so knows what each of them did to the quorum.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmType, Client, MemberAddOptions, StatusResponse, Txn, TxnOp};
use tempfile::TempDir;
use ticketcd_client::etcd::{Endpoint, Security};
use tokio::net::TcpSocket;

use super::credentials::{Certificates, enable_authentication};
use super::plan::{Layout, Login, Plan, Trouble};
use crate::certificates::reserved_port;
use crate::member::Member;
use crate::support::{eventually, newest_of_line};

/// etcd gives up on a request after 7 s, so this only catches a hang.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// ticketcd looks at the members just before a fault. A freeze that is younger than this may have begun after that look.
const FREEZE_AGE_MIN: Duration = Duration::from_secs(2);

const FILLER_VALUE_BYTES: usize = 1_000;
const FILLER_KEYS: usize = 32;

/// Sends a request, and turns a hang into an error.
pub async fn ask<T>(request: impl Future<Output = Result<T, etcd_client::Error>>) -> Result<T, String> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {REQUEST_TIMEOUT:?}")),
    }
}

/// The URLs of a member. Its ports stay reserved, so that no other test gets them while the member is down.
struct Addresses {
    client_url: String,
    peer_url: String,
    _reservations: [TcpSocket; 2],
}

impl Addresses {
    fn reserve(login: Login) -> Self {
        let (client_socket, client) = reserved_port();
        let (peer_socket, peer) = reserved_port();
        let scheme = if login == Login::Plain { "http" } else { "https" };
        Self { client_url: format!("{scheme}://{client}"), peer_url: format!("http://{peer}"), _reservations: [client_socket, peer_socket] }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running,
    DownFromStart,
    PausedByHook,
    KilledByHook,
}

struct Node {
    member: Member,
    addresses: Addresses,
    client: Client,
    state: State,
    /// The plan's own freeze, which is independent of the hooks.
    frozen_since: Option<Instant>,
}

impl Node {
    fn responds(&self) -> bool {
        self.state == State::Running && self.frozen_since.is_none()
    }

    async fn status(&self) -> Result<StatusResponse, String> {
        ask(self.client.clone().status()).await
    }
}

/// Dropping it kills the members and removes every file.
pub struct Cluster {
    layout: Layout,
    nodes: Vec<Node>,
    pub certificates: Option<Certificates>,
    /// The hooks that were carried out, such as `pause 2`.
    pub hooks_run: Vec<String>,
    quorum_losses: Vec<String>,
    directory: TempDir,
}

impl Cluster {
    pub async fn start(plan: &Plan) -> Self {
        let layout = &plan.layout;
        let directory = tempfile::Builder::new().prefix("ticketcd-guest-").tempdir().unwrap();
        let certificates = (layout.login != Login::Plain).then(|| Certificates::issue(directory.path()));
        let mut cluster =
            Self { layout: layout.clone(), nodes: Vec::new(), certificates, hooks_run: Vec::new(), quorum_losses: Vec::new(), directory };
        fs::create_dir(cluster.hook_requests()).unwrap();

        let mut addresses: Vec<Addresses> = layout.quotas_mib.iter().map(|_| Addresses::reserve(layout.login)).collect();
        let peers: Vec<String> = addresses.iter().enumerate().map(|(index, member)| format!("etcd-{index}={}", member.peer_url)).collect();
        let learner = addresses.split_off(layout.voters).pop();
        for voter in addresses {
            cluster.launch(voter, &peers[..layout.voters]).await;
        }
        cluster.catch_up().await;
        if let Some(learner) = learner {
            let options = MemberAddOptions::new().with_is_learner();
            ask(cluster.client().member_add([learner.peer_url.clone()], Some(options))).await.unwrap();
            // The learner compares its list of peers with that of whichever voter it reaches first.
            cluster.catch_up().await;
            cluster.launch(learner, &peers).await;
            cluster.catch_up().await;
        }
        if layout.login != Login::Plain {
            enable_authentication(&mut cluster.client(), plan.prefix.text()).await;
        }
        cluster.fill().await;
        if let Some(Trouble::Down { member }) = layout.trouble {
            cluster.nodes[member].member.kill();
            cluster.nodes[member].state = State::DownFromStart;
        }
        cluster.catch_up().await;
        cluster
    }

    async fn launch(&mut self, addresses: Addresses, peers: &[String]) {
        let index = self.nodes.len();
        let mut flags = vec![
            format!("--name=etcd-{index}"),
            format!("--listen-client-urls={}", addresses.client_url),
            format!("--advertise-client-urls={}", addresses.client_url),
            format!("--listen-peer-urls={}", addresses.peer_url),
            format!("--initial-advertise-peer-urls={}", addresses.peer_url),
            format!("--initial-cluster={}", peers.join(",")),
            format!("--initial-cluster-state={}", if index < self.layout.voters { "new" } else { "existing" }),
            format!("--quota-backend-bytes={}", self.layout.quotas_mib[index] << 20),
            // etcd's defaults, because shorter times would cause elections on a busy machine.
            "--heartbeat-interval=100".to_owned(),
            "--election-timeout=1000".to_owned(),
            // Otherwise a learner can be added only after the voters have been connected for 5 s.
            "--strict-reconfig-check=false".to_owned(),
        ];
        if let Some(Trouble::RareCommits { seconds }) = self.layout.trouble {
            flags.push(format!("--backend-batch-interval={seconds}s"));
        }
        let mut security = Security::default();
        if let Some(certificates) = &self.certificates {
            flags.extend(certificates.member_flags());
            security = certificates.of_owner();
        }
        let member = Member::launch(newest_of_line(self.layout.minor).path, flags);
        let client = ticketcd_client::etcd::client::open(&Endpoint::Url(addresses.client_url.clone()), &security).await.unwrap();
        self.nodes.push(Node { member, addresses, client, state: State::Running, frozen_since: None });
    }

    /// Fills the databases with old revisions of a few keys.
    async fn fill(&self) {
        let quota_bytes = self.layout.smallest_quota_bytes();
        let target_bytes = quota_bytes / 100 * self.layout.filled_percent;
        // Values larger than a page would leave gaps in the file, where a clean-up could find room for all its tombstones.
        let puts: Vec<TxnOp> = Self::filler_keys().map(|key| TxnOp::put(key, vec![b'f'; FILLER_VALUE_BYTES], None)).collect();
        for _ in 0..20 {
            let largest_bytes = self.database_bytes().await.into_iter().max().unwrap();
            let missing_bytes = target_bytes.saturating_sub(largest_bytes);
            // The file grows by more than the values, so each round writes only half of what is missing.
            let transactions = missing_bytes / 2 / (FILLER_KEYS * FILLER_VALUE_BYTES) as u64;
            for _ in 0..transactions.max(1) {
                ask(self.client().txn(Txn::new().and_then(puts.clone()))).await.unwrap();
            }
            self.commit().await;
            if missing_bytes < quota_bytes / 20 {
                return;
            }
        }
        panic!("the databases do not grow to {target_bytes} bytes");
    }

    pub fn filler_keys() -> impl Iterator<Item = String> {
        (0..FILLER_KEYS).map(|number| format!("app/filler/{number}"))
    }

    /// Where the commands run and keep their files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The value for `--endpoints`.
    pub fn endpoints(&self) -> String {
        let urls: Vec<&str> = self.layout.endpoints.iter().map(|&member| self.nodes[member].addresses.client_url.as_str()).collect();
        urls.join(",")
    }

    /// A client of each voter that should respond now. These clients may do everything.
    pub fn clients(&self) -> Vec<Client> {
        self.voters().iter().filter(|node| node.responds()).map(|node| node.client.clone()).collect()
    }

    pub fn client(&self) -> Client {
        self.clients().remove(0)
    }

    fn voters(&self) -> &[Node] {
        &self.nodes[..self.layout.voters]
    }

    fn hook_requests(&self) -> PathBuf {
        self.directory().join("hooks")
    }

    /// The shell command of a hook. It leaves a request for [`Self::tend`], and waits until the request is gone.
    pub fn hook(&self, verb: &str) -> String {
        let request = format!("file=$(mktemp {}/XXXXXX) && echo {verb} {{endpoint}} > $file", self.hook_requests().display());
        format!("{request} && mv $file $file.request && while test -e $file.request; do sleep 0.02; done")
    }

    /// Carries out the hooks that are waiting, and ends the freeze when it is due. Call this regularly while a command runs.
    pub async fn tend(&mut self) {
        let files = fs::read_dir(self.hook_requests()).unwrap().map(|entry| entry.unwrap().path());
        let requests: Vec<PathBuf> = files.filter(|file| file.extension().is_some_and(|extension| extension == "request")).collect();
        for file in requests {
            let request = fs::read_to_string(&file).unwrap();
            let (verb, url) = request.trim().split_once(' ').unwrap();
            let member = self.nodes.iter().position(|node| node.addresses.client_url == url);
            self.obey(verb, member.unwrap_or_else(|| panic!("a hook was run for {url}, which is not a member"))).await;
            fs::remove_file(file).unwrap();
        }
        if let Some(Trouble::Frozen { member, seconds }) = self.layout.trouble {
            let node = &mut self.nodes[member];
            let is_over = node.frozen_since.take_if(|since| since.elapsed() >= Duration::from_secs(seconds)).is_some();
            if is_over && node.state == State::Running {
                node.member.resume();
            }
        }
    }

    async fn obey(&mut self, verb: &str, member: usize) {
        self.hooks_run.push(format!("{verb} {member}"));
        let had_quorum = self.has_quorum();
        let node = &mut self.nodes[member];
        match (verb, node.state) {
            ("pause", State::Running) => {
                node.member.pause().await;
                node.state = State::PausedByHook;
            }
            ("resume", State::PausedByHook) => {
                if node.frozen_since.is_none() {
                    node.member.resume();
                }
                node.state = State::Running;
            }
            ("kill", State::Running | State::PausedByHook) => {
                node.member.kill();
                node.frozen_since = None;
                node.state = State::KilledByHook;
            }
            ("start", State::KilledByHook) => {
                node.member.spawn();
                node.state = State::Running;
            }
            // Like systemd, the owner ignores a command that would change nothing. `heal` may repeat one.
            _ => {}
        }
        if had_quorum && !self.has_quorum() {
            self.quorum_losses.push(format!("the hook `{verb}` for member {member} cost the quorum"));
        }
    }

    /// Whether a majority of the voters is available, as far as ticketcd can be expected to know.
    fn has_quorum(&self) -> bool {
        let is_known_frozen = |node: &Node| node.frozen_since.is_some_and(|since| since.elapsed() >= FREEZE_AGE_MIN);
        let available = self.voters().iter().filter(|node| node.state == State::Running && !is_known_frozen(node)).count();
        available > self.layout.voters / 2
    }

    /// Starts the layout's freeze, if it has one.
    pub async fn freeze(&mut self) {
        if let Some(Trouble::Frozen { member, .. }) = self.layout.trouble
            && self.nodes[member].state == State::Running
        {
            self.nodes[member].member.pause().await;
            self.nodes[member].frozen_since = Some(Instant::now());
        }
    }

    pub fn is_frozen(&self) -> bool {
        self.nodes.iter().any(|node| node.frozen_since.is_some())
    }

    pub fn has_active_fault(&self) -> bool {
        self.nodes.iter().any(|node| matches!(node.state, State::PausedByHook | State::KilledByHook))
    }

    /// Brings back the members that a hook has left paused or killed, and those that have crashed. Returns what was wrong.
    pub async fn repair(&mut self) -> Vec<String> {
        let mut harms = std::mem::take(&mut self.quorum_losses);
        for (index, node) in self.nodes.iter_mut().enumerate() {
            match node.state {
                State::DownFromStart => continue,
                State::Running if !node.member.has_exited() => continue,
                State::Running => {
                    harms.push(format!("member {index} has exited:\n{}", node.member.end_of_log()));
                    node.member.spawn();
                }
                State::PausedByHook => {
                    harms.push(format!("member {index} was left paused"));
                    node.member.resume();
                }
                State::KilledByHook => {
                    harms.push(format!("member {index} was killed and not started again"));
                    node.member.spawn();
                }
            }
            node.state = State::Running;
        }
        self.catch_up().await;
        harms
    }

    /// Starts the member that was down all along. It now applies everything that the others have.
    pub async fn complete(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.state == State::DownFromStart) {
            node.member.spawn();
            node.state = State::Running;
        }
        self.catch_up().await;
    }

    /// Waits until the cluster has a working leader, and every running member has applied all that was committed until then.
    async fn catch_up(&self) {
        // A linearizable read shows both, but a learner serves none.
        for mut client in self.clients() {
            eventually("every running voter serves a linearizable read", async || ask(client.get("app/", None)).await.is_ok()).await;
        }
        let index = ask(self.client().status()).await.unwrap().raft_applied_index();
        for node in self.nodes.iter().filter(|node| node.responds()) {
            let is_current = async || node.status().await.is_ok_and(|status| status.raft_applied_index() >= index);
            eventually("every running member has caught up", is_current).await;
        }
    }

    /// Makes every running member commit its backend, because the reported size includes a write only after that.
    async fn commit(&self) {
        // Revoking a lease forces a commit even on a learner. The grant fails if the alarm has been raised, which is reported elsewhere.
        if let Ok(lease) = ask(self.client().lease_grant(60, None)).await {
            ask(self.client().lease_revoke(lease.id())).await.unwrap();
        }
        self.catch_up().await;
        for mut client in self.clients() {
            ask(client.hash()).await.unwrap();
        }
    }

    async fn database_bytes(&self) -> Vec<u64> {
        let mut sizes = Vec::new();
        for node in &self.nodes {
            sizes.push(node.status().await.unwrap().db_size().unsigned_abs());
        }
        sizes
    }

    /// The share of its quota that the fullest member uses. All members must be running.
    pub async fn fullest_percent(&self) -> u64 {
        self.commit().await;
        let sizes = self.database_bytes().await;
        sizes.iter().zip(&self.layout.quotas_mib).map(|(bytes, quota_mib)| bytes * 100 / (quota_mib << 20)).max().unwrap()
    }

    pub async fn revision(&self) -> i64 {
        ask(self.client().get("app/", None)).await.unwrap().header().unwrap().revision()
    }

    /// Puts through each voter, and then looks for alarms: only the next put after a database has outgrown its quota raises one.
    pub async fn try_writing(&self) -> Vec<String> {
        let mut harms = Vec::new();
        for (index, mut client) in self.clients().into_iter().enumerate() {
            if let Err(error) = ask(client.put("app/last", "1", None)).await {
                harms.push(format!("a put through member {index} failed: {error}"));
            }
        }
        self.catch_up().await;
        let alarms = ask(self.client().alarm(AlarmAction::Get, AlarmType::None, None)).await.unwrap();
        harms
            .extend(alarms.alarms().iter().map(|alarm| format!("member {:x} has raised the alarm {:?}", alarm.member_id(), alarm.alarm())));
        harms
    }
}
