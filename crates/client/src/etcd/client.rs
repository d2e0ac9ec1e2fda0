//! A client for one member. It never fails over and retries only to renew its token, so every response comes from that member.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use etcd_client::{DowngradeOptions, MemberAddOptions, ResponseHeader};
use itertools::Itertools as _;
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::auth::ANONYMOUS;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::event::{MemberStatus, MemberVersions};
use ticketcd_history::maintenance::MaintenanceResponse;
use ticketcd_history::request::{Range, RangeResponse, Request, Response, ResponseBody};
use ticketcd_history::{Blob, Revision};
use ticketcd_wire as wire;
use ticketcd_wire::response::{Decoded, Malformed, Reply};
use tokio::io::AsyncWriteExt as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::channel::{Boxed, Channel, Sent};
use super::client_error::ClientError;
use super::cluster_version;
use super::connection::{self, Remote};
use super::endpoint::{Endpoint, Security};
use super::errors::{self, Cause};
use super::fit::{self, InvalidResponse};
use super::known_members::{Expected, OtherMember};
use super::quorum::QuorumGuard;
use super::{lock_queue, services};

/// A client of one member. Cloning shares its connections. Connecting is lazy: the first call fails when the member is down.
///
/// Every method with a timeout fails when the member does not respond in time, or responds with an error.
#[derive(Clone)]
pub struct Client {
    remote: Arc<Remote>,
    /// The connections. There is always at least one.
    channels: Arc<[Channel]>,
    /// Set on an existing cluster, where a defragmentation has to ask before it blocks the member.
    pub(super) quorum: Option<Arc<QuorumGuard>>,
    /// Who has to respond, if that is known.
    pub(super) expected: Option<Arc<Expected>>,
}

/// Why a response does not count.
enum Rejection {
    Malformed(Malformed),
    OtherMember(OtherMember),
}

impl From<Malformed> for Rejection {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}

/// How many connections to one member a process opens at a time, unless they have to log in.
const CONCURRENT_CONNECTIONS: usize = 64;

/// How long a login may take. Other processes may be logging in too, and they all compete for the member's CPUs.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The hash of a member's content at a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyspaceHash {
    pub hash: u32,
    /// The revision up to which the member is compacted: hashes are comparable only where this is equal.
    pub compact_revision: Revision,
    /// The newest revision of the member when it responded.
    pub revision: Revision,
}

/// A member's etcd version, role and quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerInfo {
    /// Its version, such as `3.5.30`.
    pub version: String,
    /// Whether it is a learner, which does not vote.
    pub is_learner: bool,
    /// The database size in bytes at which the member refuses writes, or `u64::MAX` if it has no quota. `None` before etcd 3.6, which does
    /// not report it.
    pub quota_bytes: Option<u64>,
}

/// A member as the cluster lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedMember {
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// Where other members reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it, as advertised.
    pub client_urls: Vec<String>,
    /// Whether it has no vote.
    pub is_learner: bool,
}

impl ListedMember {
    /// The addresses at which it is worth looking for this member: a few of those that no other member advertises. Credentials that
    /// belong to an encrypted connection are sent over no other, so `with_tls` leaves out plain addresses.
    pub fn own_endpoints(&self, listed: &[Self], with_tls: bool) -> Vec<Endpoint> {
        const URLS_MAX: usize = 4;
        let is_own = |url: &&String| listed.iter().all(|other| other.id == self.id || !other.client_urls.contains(url));
        let endpoints = self.client_urls.iter().filter(is_own).filter_map(|url| Endpoint::parse(url, with_tls).ok());
        let is_usable = |endpoint: &Endpoint| endpoint.parts().is_some_and(|parts| parts.with_tls || !with_tls);
        endpoints.filter(is_usable).take(URLS_MAX).collect()
    }
}

/// Opens an `etcd-client` connection, for requests that [`Client`] does not send.
///
/// # Errors
/// As for [`Client::connect`].
pub async fn open(endpoint: &Endpoint, security: &Security) -> Result<etcd_client::Client, ClientError> {
    connection::open(&Remote::new(endpoint, security)).await
}

impl Client {
    /// Creates a client for the member at `endpoint`. Its calls take turns on `connections` connections (at least one). With a user, it
    /// authenticates immediately, so the member must be running.
    ///
    /// # Errors
    /// When a certificate cannot be read, the endpoint is malformed, or the user is refused.
    pub async fn connect(endpoint: &Endpoint, security: &Security, connections: u16) -> Result<Self, ClientError> {
        Self::of_remote(Remote::new(endpoint, security), connections).await
    }

    pub(super) async fn of_remote(remote: Arc<Remote>, connections: u16) -> Result<Self, ClientError> {
        let mut channels = Vec::new();
        for _ in 0..connections.max(1) {
            channels.push(Channel::open(&remote).await?);
        }
        Ok(Self::of_channels(remote, channels))
    }

    fn of_channels(remote: Arc<Remote>, channels: Vec<Channel>) -> Self {
        let expected = remote.security.known_members.at(&remote.endpoint).cloned().map(Arc::new);
        Self { remote, channels: channels.into(), quorum: None, expected }
    }

    /// The same client, for work that any member can do: it takes the responses of whichever member its address leads to.
    #[must_use]
    pub fn of_any_member(self) -> Self {
        Self { expected: None, ..self }
    }

    /// A client of the same member with this many connections (at least one). It sends nothing yet.
    ///
    /// # Errors
    /// When a certificate cannot be read.
    pub async fn with_connections(&self, connections: u32) -> Result<Self, ClientError> {
        if connections as usize <= self.connections() {
            return Ok(self.clone());
        }
        let mut channels = Vec::new();
        for _ in 0..connections {
            channels.push(Channel::open_lazily(&self.remote).await?);
        }
        Ok(Self { channels: channels.into(), ..self.clone() })
    }

    /// The same client, whose member is defragmented only if this guard allows it.
    #[must_use]
    pub fn guarded_by(self, quorum: Option<Arc<QuorumGuard>>) -> Self {
        Self { quorum, ..self }
    }

    /// Opens all connections of these clients now, instead of each for its first call. Each member gets at most `logins` logins at a
    /// time. A member that cannot be reached is left to the calls.
    ///
    /// # Errors
    /// When a login fails.
    pub async fn connect_all(clients: &[Self], logins: usize) -> Result<(), ClientError> {
        let mut lanes = JoinSet::new();
        for client in clients {
            let count = client.concurrent_connections(logins).min(client.connections());
            for first in 0..count {
                lanes.spawn(client.clone().connect_lane(first, count));
            }
        }
        while let Some(lane) = lanes.join_next().await {
            lane.unwrap_or_else(|error| resume_unwind(error.into_panic()))?;
        }
        Ok(())
    }

    /// Opens every nth connection, one after the other.
    async fn connect_lane(self, first: usize, lanes: usize) -> Result<(), ClientError> {
        for channel in self.channels.iter().skip(first).step_by(lanes) {
            if !channel.connect(LOGIN_TIMEOUT).await? {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn concurrent_connections(&self, logins: usize) -> usize {
        if self.security().user.is_some() { logins.max(1) } else { CONCURRENT_CONNECTIONS }
    }

    /// How many connections [`Self::connect_all`] has opened.
    pub fn connected(&self) -> usize {
        self.channels.iter().filter(|channel| channel.is_connected.load(Ordering::Relaxed)).count()
    }

    /// A client of the same member as another user, who has the same password, or as [`ANONYMOUS`]. It sends nothing yet.
    pub(super) async fn as_user(&self, user: &str) -> Result<Self, ClientError> {
        let user = if user == ANONYMOUS { None } else { Some((user.to_owned(), self.password().to_owned())) };
        Self::connect_lazily(self.endpoint(), &Security { user, ..self.security().clone() }).await
    }

    /// Creates a client that authenticates only when a request needs it, so the member does not have to be running yet.
    ///
    /// # Errors
    /// When a certificate cannot be read, or the endpoint is malformed.
    pub async fn connect_lazily(endpoint: &Endpoint, security: &Security) -> Result<Self, ClientError> {
        let remote = Remote::new(endpoint, security);
        let channel = Channel::open_lazily(&remote).await?;
        Ok(Self::of_channels(remote, vec![channel]))
    }

    fn password(&self) -> &str {
        self.security().user.as_ref().map_or("", |(_, password)| password)
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.remote.endpoint
    }

    /// Whether a [`RollCall`](super::roll_call::RollCall) has given the member up.
    pub fn is_lost(&self) -> bool {
        self.remote.is_lost.load(Ordering::Relaxed)
    }

    pub(super) fn mark_lost(&self) {
        self.remote.is_lost.store(true, Ordering::Relaxed);
    }

    /// How many tokens have been renewed since the last call, because the member no longer accepted them.
    pub(super) fn take_renewed_tokens(&self) -> u32 {
        let renewed = &self.remote.tokens;
        // The count is nearly always 0, and a load is cheaper than a swap.
        if renewed.load(Ordering::Relaxed) == 0 { 0 } else { renewed.swap(0, Ordering::Relaxed) }
    }

    pub(super) fn security(&self) -> &Security {
        &self.remote.security
    }

    pub fn connections(&self) -> usize {
        self.channels.len()
    }

    pub(super) fn channel(&self) -> &Channel {
        let turn = self.remote.turn.fetch_add(1, Ordering::Relaxed);
        &self.channels[turn % self.channels.len()]
    }

    /// Sends a request and returns its outcome. The error table decides whether an error is a refusal or leaves the outcome unknown.
    pub async fn call(&self, request: &Request, timeout: Duration) -> CallOutcome {
        self.call_until(request, Instant::now() + timeout).await.unwrap_or_else(|| errors::timed_out(timeout))
    }

    /// Like [`Self::call`], but returns `None` if there is no response by the deadline.
    pub(super) async fn call_until(&self, request: &Request, deadline: Instant) -> Option<CallOutcome> {
        timeout_at(deadline, self.send_authorised(request)).await.ok()
    }

    async fn send_authorised(&self, request: &Request) -> CallOutcome {
        let mut is_repeated = false;
        loop {
            let Sent { result, was_rejected } = self.channel().send(|channel| self.send(channel, request)).await;
            let outcome = result.unwrap_or_else(|error| errors::classify(request, &error));
            let Request::Lock { name, lease } = request else { return outcome };
            match outcome {
                CallOutcome::Unknown { message, .. } if errors::is_lock_watch_refused(&message) => {
                    Box::pin(lock_queue::await_turn(self.channel(), name, *lease)).await;
                }
                // A lock may have put its key before a token was rejected. The next attempt takes that key over, if it gets so far.
                CallOutcome::Refused { code, message } if is_repeated || was_rejected => return CallOutcome::Unknown { code, message },
                outcome => return outcome,
            }
            is_repeated = true;
        }
    }

    /// Makes a call that is not part of the record.
    pub(super) async fn ask<'call, T, F>(
        &'call self,
        timeout: Duration,
        call: impl Fn(&'call etcd_client::Client) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        self.remote.ask(timeout, async { self.channel().send(|channel| call(&channel.etcd)).await.result }).await
    }

    async fn ask_range(&self, range: &Range, timeout: Duration) -> Result<Decoded<Reply>, ClientError> {
        self.remote.ask(timeout, async { self.channel().send(|channel| wire::range(&channel.transport, range)).await.result }).await
    }

    async fn send(&self, channel: &Channel, request: &Request) -> Result<CallOutcome, etcd_client::Error> {
        match wire::call(&channel.transport, request) {
            Some(reply) => Ok(outcome_of(self.checked(reply.await?))),
            None => self.send_boxed(channel, request).await,
        }
    }

    fn send_boxed<'call>(&'call self, channel: &'call Channel, request: &'call Request) -> Boxed<'call, CallOutcome> {
        Box::pin(self.send_rare(channel, request))
    }

    /// Sends a request that [`wire::call`] does not send. Most of them go through `etcd-client`.
    async fn send_rare(&self, channel: &Channel, request: &Request) -> Result<CallOutcome, etcd_client::Error> {
        let received = match services::send(channel, request, self.password()).await? {
            // The only responses of etcd without a header.
            Some((None, body @ ResponseBody::Maintenance(MaintenanceResponse::Defragmented | MaintenanceResponse::Snapshot { .. }))) => {
                Ok(Response { member_id: 0, revision: 0, raft_term: 0, body })
            }
            Some((header, body)) => self.response(header.as_ref(), body),
            None => {
                // Only other clients send the rest; a history may hold them.
                let message = "this client does not support the request".to_owned();
                return Ok(CallOutcome::Refused { code: Code::Unimplemented.name().to_owned(), message });
            }
        };
        Ok(outcome_of(received))
    }

    /// Reads a range for ticketcd's own use, without recording it. If the store lacks serializable reads, a linearizable read is used.
    pub async fn range(&self, range: &Range, timeout: Duration) -> Result<Response, ClientError> {
        let reply = match self.ask_range(range, timeout).await {
            Err(ClientError::Call { code, message, .. }) if range.serializable && errors::is_unsupported(&code, &message) => {
                let linearizable = Range { serializable: false, ..range.clone() };
                self.ask_range(&linearizable, timeout).await?
            }
            reply => reply?,
        };
        self.checked(reply).map_err(|error| self.rejected(error))
    }

    /// Like [`Self::range`], but also verifies that the response matches the request. Returns the header's revision and the keys.
    pub(super) async fn fitting_range(&self, range: &Range, timeout: Duration) -> Result<(Revision, RangeResponse), ClientError> {
        let Response { revision, body, .. } = self.range(range, timeout).await?;
        Ok((revision, fit::range_response(range, revision, body).map_err(|invalid| self.invalid(invalid))?))
    }

    /// The member's status. If the user lacks permission for it, this falls back to the status that the member shows to everyone.
    pub async fn status(&self, timeout: Duration) -> Result<MemberStatus, ClientError> {
        let public = &self.remote.public_status;
        if public.is_needed.load(Ordering::Relaxed)
            && let Some(status) = self.public_status(timeout).await
        {
            return Ok(status);
        }
        match self.full_status(timeout).await {
            Err(error) if error.cause() == Some(Cause::NotPermitted) => {
                public.is_needed.store(true, Ordering::Relaxed);
                self.public_status(timeout).await.ok_or(error)
            }
            // Every etcd is at least at revision 1. A store that leaves it out of its status has it in the header of a read.
            Ok(status) if status.revision == 0 && status.lacks_raft() => {
                let any = Range { key: self.probe_key(), keys_only: true, ..Range::default() };
                Ok(MemberStatus { revision: self.range(&any, timeout).await?.revision, ..status })
            }
            status => status,
        }
    }

    /// A key that this client may read, for requests of which only the response's header matters. The key need not exist.
    pub(crate) fn probe_key(&self) -> Blob {
        format!("{}meta:probe", self.security().readable).into()
    }

    async fn public_status(&self, timeout: Duration) -> Option<MemberStatus> {
        // Only the response's header matters, so the key need not exist.
        let readable = self.security().readable.as_str();
        // etcd refuses an empty key, so use the lowest possible key instead.
        let key = if readable.is_empty() { "\0" } else { readable }.into();
        let range = Range { key, serializable: true, count_only: true, ..Range::default() };
        let status = self.remote.public_status.read(self.endpoint(), self.security(), self.range(&range, timeout));
        tokio::time::timeout(timeout, status).await.ok()?
    }

    async fn full_status(&self, timeout: Duration) -> Result<MemberStatus, ClientError> {
        let response = self.ask(timeout, |etcd| async { etcd.maintenance_client().status().await }).await?;
        let header = self.header(response.header()).map_err(|error| self.rejected(error))?;
        let downgrade = response.downgrade_info().filter(|info| info.enabled());
        Ok(MemberStatus {
            member_id: header.member_id(),
            leader_id: response.leader(),
            raft_term: response.raft_term(),
            leader_term: 0,
            applied_index: response.raft_applied_index(),
            revision: header.revision(),
            database_bytes: response.db_size(),
            database_in_use_bytes: response.raft_used_db_size(),
            is_learner: response.is_learner(),
            errors: response.errors().into(),
            versions: Some(Box::new(MemberVersions {
                etcd: response.version().to_owned(),
                storage: Some(response.storage_version()).filter(|version| !version.is_empty()).map(str::to_owned),
                downgrade_target: downgrade.map(|info| info.target_version().to_owned()),
            })),
        })
    }

    /// Asks the member for its etcd version, role and quota.
    pub async fn server(&self, timeout: Duration) -> Result<ServerInfo, ClientError> {
        let response = match self.ask(timeout, |etcd| async { etcd.maintenance_client().status().await }).await {
            // A learner authenticates no users, so a member that has authenticated us is not a learner.
            Err(error) if error.cause() == Some(Cause::NotPermitted) => {
                let versions = cluster_version::read(self.endpoint(), self.security(), timeout).await;
                let server = versions.map(|versions| ServerInfo { version: versions.server, is_learner: false, quota_bytes: None });
                return server.ok_or(error);
            }
            response => response?,
        };
        // A negative value means that the quota is disabled.
        let quota = u64::try_from(response.db_size_quota()).unwrap_or(u64::MAX);
        let quota_bytes = if quota > 0 { Some(quota) } else { None };
        Ok(ServerInfo { version: response.version().to_owned(), is_learner: response.is_learner(), quota_bytes })
    }

    /// Validates and then enables a downgrade of the cluster to an older release line.
    ///
    /// # Errors
    /// Also when etcd refuses because `to` is not the previous release line, or because another downgrade is in progress.
    pub async fn downgrade(&self, to: ReleaseLine, timeout: Duration) -> Result<(), ClientError> {
        let downgrade = async |etcd: &etcd_client::Client| {
            let mut maintenance = etcd.maintenance_client();
            maintenance.downgrade(DowngradeOptions::Validate(to.to_string())).await?;
            maintenance.downgrade(DowngradeOptions::Enable(to.to_string())).await
        };
        self.ask(timeout, downgrade).await.map(drop)
    }

    /// The hash of the member's content at `revision`; 0 for the newest.
    ///
    /// # Errors
    /// Also when the revision is compacted or not there yet.
    pub async fn hash_kv(&self, revision: Revision, timeout: Duration) -> Result<KeyspaceHash, ClientError> {
        let response = self.ask(timeout, |etcd| async { etcd.maintenance_client().hash_kv(revision).await }).await?;
        let newest = self.header(response.header()).map_err(|error| self.rejected(error))?.revision();
        Ok(KeyspaceHash { hash: response.hash(), compact_revision: response.compact_version(), revision: newest })
    }

    /// The revision of the member's auth store.
    pub(super) async fn auth_revision(&self, timeout: Duration) -> Result<u64, ClientError> {
        let sent = async { self.channel().send(|channel| wire::auth_revision(&channel.transport)).await.result };
        self.remote.ask(timeout, sent).await?.map_err(|error| self.rejected(error.into()))
    }

    /// The ids of the leases the member knows, in order.
    pub async fn leases(&self, timeout: Duration) -> Result<Vec<i64>, ClientError> {
        let response = self.ask(timeout, |etcd| async { etcd.lease_client().leases().await }).await?;
        Ok(response.leases().iter().map(etcd_client::LeaseStatus::id).sorted().collect())
    }

    /// The members of the cluster, as this one knows them.
    pub async fn member_list(&self, timeout: Duration) -> Result<Vec<ListedMember>, ClientError> {
        let response = self.ask(timeout, |etcd| async { etcd.cluster_client().member_list().await }).await?;
        let listed = |member: &etcd_client::Member| ListedMember {
            id: member.id(),
            name: member.name().to_owned(),
            peer_urls: member.peer_urls().to_vec(),
            client_urls: member.client_urls().to_vec(),
            is_learner: member.is_learner(),
        };
        Ok(response.members().iter().map(listed).collect())
    }

    /// Writes the member's database to a file, as `etcdctl snapshot save` does, and returns its size in bytes.
    pub async fn save_snapshot(&self, path: &std::path::Path, timeout: Duration) -> Result<u64, ClientError> {
        self.ask(timeout, |etcd| async {
            let mut stream = etcd.maintenance_client().snapshot().await?;
            let mut file = tokio::fs::File::create(path).await?;
            let mut bytes = 0;
            while let Some(part) = stream.message().await? {
                file.write_all(part.blob()).await?;
                bytes += part.blob().len() as u64;
            }
            file.flush().await?;
            Ok(bytes)
        })
        .await
    }

    /// Removes a member from the cluster.
    ///
    /// # Errors
    /// Also when the others would have no majority.
    pub async fn remove_member(&self, id: u64, timeout: Duration) -> Result<(), ClientError> {
        self.ask(timeout, |etcd| async { etcd.cluster_client().member_remove(id).await }).await.map(drop)
    }

    /// Adds a member without a vote, and returns its id.
    pub async fn add_learner(&self, peer_urls: Vec<String>, timeout: Duration) -> Result<u64, ClientError> {
        self.add_member(peer_urls, Some(MemberAddOptions::new().with_is_learner()), timeout).await
    }

    /// Adds a member that counts towards the quorum at once, and returns its id.
    pub async fn add_voter(&self, peer_urls: Vec<String>, timeout: Duration) -> Result<u64, ClientError> {
        self.add_member(peer_urls, None, timeout).await
    }

    async fn add_member(&self, peer_urls: Vec<String>, options: Option<MemberAddOptions>, timeout: Duration) -> Result<u64, ClientError> {
        let response =
            self.ask(timeout, |etcd| async { etcd.cluster_client().member_add(peer_urls.clone(), options.clone()).await }).await?;
        Ok(response.member().map_or(0, etcd_client::Member::id))
    }

    /// Updates the addresses at which the other members reach one.
    pub async fn readdress(&self, id: u64, peer_urls: Vec<String>, timeout: Duration) -> Result<(), ClientError> {
        self.ask(timeout, |etcd| async { etcd.cluster_client().member_update(id, peer_urls.clone()).await }).await.map(drop)
    }

    /// Gives a learner its vote.
    ///
    /// # Errors
    /// Also while it is behind the leader.
    pub async fn promote(&self, id: u64, timeout: Duration) -> Result<(), ClientError> {
        self.ask(timeout, |etcd| async { etcd.cluster_client().member_promote(id).await }).await.map(drop)
    }

    /// Makes another member the leader. Only the leader can do that.
    pub async fn move_leader(&self, target: u64, timeout: Duration) -> Result<(), ClientError> {
        self.ask(timeout, |etcd| async { etcd.maintenance_client().move_leader(target).await }).await.map(drop)
    }

    /// Creates a user who may do everything, and demands authentication of every client from then on. etcd refuses that
    /// unless this user or another one is called `root`.
    pub async fn enable_authentication(&self, user: &str, password: &str, timeout: Duration) -> Result<(), ClientError> {
        let enable = async |etcd: &etcd_client::Client| {
            let mut auth = etcd.auth_client();
            auth.user_add(user, password, None).await?;
            // The role `root` is built in.
            auth.user_grant_role(user, "root").await?;
            auth.auth_enable().await
        };
        self.ask(timeout, enable).await.map(drop)
    }

    /// The id of the cluster that the endpoint belongs to; 0 before its first response.
    pub fn cluster_id(&self) -> u64 {
        self.remote.cluster.load(Ordering::Relaxed)
    }

    fn checked(&self, reply: Decoded<Reply>) -> Result<Response, Rejection> {
        let Reply { header, body } = reply?;
        self.response(header.as_ref(), body)
    }

    fn response(&self, header: Option<&ResponseHeader>, body: ResponseBody) -> Result<Response, Rejection> {
        let header = self.header(header)?;
        Ok(Response { member_id: header.member_id(), revision: header.revision(), raft_term: header.raft_term(), body })
    }

    /// Verifies a response's header. The first response sets the cluster id, and a later response from another cluster is rejected. So is
    /// one from another member than the expected one.
    fn header<'response>(&self, header: Option<&'response ResponseHeader>) -> Result<&'response ResponseHeader, Rejection> {
        let header = header.ok_or(Malformed::NO_HEADER)?;
        let id = header.cluster_id();
        // All workers share the id, so writing it for each response would move it between the cores' caches.
        let set_if_unknown = |known| if known == 0 { Some(id) } else { None };
        match self.remote.cluster.try_update(Ordering::Relaxed, Ordering::Relaxed, set_if_unknown) {
            Err(known) if id != 0 && id != known => Err(Malformed::OTHER_CLUSTER.into()),
            _ if self.expected.as_ref().is_some_and(|expected| !expected.admits(header.member_id())) => {
                // A connection stays with the standby even when the member is back.
                self.channels.iter().for_each(|channel| channel.transport.reconnect());
                Err(Rejection::OtherMember(OtherMember(header.member_id())))
            }
            _ => Ok(header),
        }
    }

    /// The error for a response that does not fit its request.
    pub(super) fn invalid(&self, invalid: InvalidResponse) -> ClientError {
        ClientError::InvalidResponse { endpoint: self.endpoint().clone(), invalid }
    }

    fn rejected(&self, rejection: Rejection) -> ClientError {
        let endpoint = self.endpoint().clone();
        match rejection {
            Rejection::Malformed(error) => ClientError::Call { endpoint, code: Malformed::CODE.to_owned(), message: error.to_string() },
            Rejection::OtherMember(other) => ClientError::OtherMember { endpoint, other },
        }
    }
}

/// A response that does not count leaves open whether the request was applied.
fn outcome_of(response: Result<Response, Rejection>) -> CallOutcome {
    match response {
        Ok(response) => CallOutcome::Ok(response),
        Err(Rejection::Malformed(error)) => CallOutcome::Unknown { code: Malformed::CODE.to_owned(), message: error.to_string() },
        Err(Rejection::OtherMember(other)) => {
            CallOutcome::Unknown { code: Code::Unavailable.name().to_owned(), message: other.to_string() }
        }
    }
}
