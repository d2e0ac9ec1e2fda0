//! Sends requests to the members, and reads their state.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join_all;
use prost_reflect::{DynamicMessage, Value};
use ticketcd_base::printable;
use ticketcd_history::MemberIndex;
use ticketcd_history::generated::{Effect, Reply};
use ticketcd_wire::transport::{Transport, TransportError};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::request::{Fields as _, Request};
use super::rules::ROOT;
use super::state::{Alarm, Auth, Member, Permission, State, Stored};
use crate::etcd::page::{self, Refusal};
use crate::etcd::{Client, member_at};
use crate::record::Sink;

/// etcd gives a request up after about 7 s.
pub(super) const ETCD_TIMEOUT: Duration = Duration::from_secs(8);
/// A read of the state is short, and is repeated if an election has swallowed it.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the members get to show their state, which includes their start after a restart.
const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// The password of `root`, unless the cluster has that user already.
const ROOT_PASSWORD: &str = "generated";
const HEALTH_BYTES_MAX: u64 = 4096;

/// Errors with which a member declines a request before it looks at it.
const DECLINED: [&str; 5] =
    ["unhealthy cluster", "raft proposal dropped", "too many requests", "invalid auth token", "revision of auth store is old"];
/// Errors that etcd's own clients pass on without their gRPC code, as those behind the lock and election services do.
const INTERRUPTED: [&str; 5] = ["timed out", "deadline exceeded", "context canceled", "leader changed", "no leader"];

/// Why a request did not succeed.
pub(super) enum Failure {
    Rejected(String),
    /// It had no effect, for a reason that has nothing to do with its content.
    Declined(String),
    /// It may still take effect.
    Lost(String),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let error = printable::cell(status.message());
        let is_interrupted = TransportError::from_status(&status).is_some()
            || matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
            || (!error.starts_with("election:") && INTERRUPTED.iter().any(|words| error.contains(words)));
        if DECLINED.iter().any(|words| error.contains(words)) {
            Self::Declined(error)
        } else if is_interrupted {
            Self::Lost(error)
        } else {
            Self::Rejected(error)
        }
    }
}

impl Failure {
    pub(super) fn into_error(self) -> String {
        let (Self::Rejected(error) | Self::Declined(error) | Self::Lost(error)) = self;
        error
    }
}

pub(super) struct Members<'run> {
    pub(super) clients: &'run [Client],
    pub(super) sink: &'run Sink,
    /// Returns a member whose process is not running.
    pub(super) exited: &'run (dyn Fn() -> Option<MemberIndex> + Sync),
    /// etcd 3.4 lacks `AuthStatus`.
    pub(super) has_auth_status: bool,
}

impl Members<'_> {
    pub(super) fn all(&self) -> impl Iterator<Item = MemberIndex> + use<> {
        (0..self.clients.len()).map(member_at)
    }

    pub(super) fn root_password(&self) -> &str {
        self.clients[0].security().user.as_ref().map_or(ROOT_PASSWORD, |(_, password)| password)
    }

    /// Sends a request as `root`, and returns its last response.
    pub(super) async fn send(&self, member: MemberIndex, request: &Request, timeout: Duration) -> Result<DynamicMessage, Failure> {
        let transport = &self.clients[member.index()].channel().transport;
        let timeout = self.sink.stretched(timeout);
        let Ok(result) = tokio::time::timeout(timeout, exchange(transport, request)).await else {
            return Err(Failure::Lost(format!("no response within {} s", timeout.as_secs())));
        };
        Ok(result?)
    }

    /// Asks a member for `/health`. It counts as a rejection only if the member blames an alarm, because a slow one fails too.
    pub(super) async fn health(&self, member: MemberIndex, path: &str) -> Reply {
        let client = &self.clients[member.index()];
        let page = page::get(client.endpoint(), client.security(), path, HEALTH_BYTES_MAX);
        let error = match tokio::time::timeout(self.sink.stretched(ETCD_TIMEOUT), page).await {
            Ok(Ok(_)) => return Reply::Succeeded,
            Ok(Err(error)) => error,
            Err(elapsed) => elapsed.into(),
        };
        match error.get_ref().and_then(|cause| cause.downcast_ref::<Refusal>()) {
            Some(refusal) if refusal.body.contains("ALARM") => Reply::Rejected { error: printable::cell(refusal.body.trim()) },
            _ => Reply::Inconclusive { error: error.to_string() },
        }
    }

    /// Waits until a lost request can no longer take effect, or a member has exited.
    pub(super) async fn outlast_lost_request(&self) {
        let deadline = Instant::now() + self.sink.stretched(ETCD_TIMEOUT);
        while Instant::now() < deadline && (self.exited)().is_none() {
            sleep(PAUSE).await;
        }
    }

    /// Reads a member's state, once every member has applied all earlier requests. Users and roles are taken from `known` if their revision
    /// is unchanged.
    ///
    /// # Errors
    /// What kept the state from being read.
    pub(super) async fn state(&self, member: MemberIndex, known: Option<&Auth>) -> Result<State, Effect> {
        let deadline = Instant::now() + self.sink.stretched(PATIENCE);
        let mut has_failed = false;
        loop {
            let read = self.read_state(member, known).await;
            if let Some(member) = (self.exited)() {
                return Err(Effect::Exited { member });
            }
            match read {
                Ok(state) => return Ok(state),
                Err(failure) if Instant::now() >= deadline => {
                    return Err(Effect::Unknown { reason: format!("the cluster's state could not be read: {}", failure.into_error()) });
                }
                Err(_) if has_failed => sleep(PAUSE).await,
                // Most often the last request has enabled authentication, or made the token invalid.
                Err(_) => has_failed = true,
            }
            self.log_in(member).await;
        }
    }

    /// Gets a new token for all members. If that fails although a token is needed, the next read fails too.
    async fn log_in(&self, member: MemberIndex) {
        let request = Request::new("Authenticate").with_text("name", ROOT).with_text("password", self.root_password());
        let Ok(response) = self.read(member, request).await else { return };
        for client in self.clients {
            if let Ok(token) = response.text("token").parse() {
                client.channel().transport.set_token(token);
            }
        }
    }

    async fn read(&self, member: MemberIndex, request: Request) -> Result<DynamicMessage, Failure> {
        self.send(member, &request, READ_TIMEOUT).await
    }

    async fn read_state(&self, member: MemberIndex, known: Option<&Auth>) -> Result<State, Failure> {
        // These reads are linearizable, so the lists that a member serves from its own memory are up to date after them.
        let read_keys = |other| self.read(other, Request::new("Range").of_all_keys().with("count_only", Value::Bool(other != member)));
        let range = try_join_all(self.all().map(read_keys)).await?.swap_remove(member.index());
        let (leases, members, alarms, auth) = tokio::try_join!(
            self.read(member, Request::new("LeaseLeases")),
            self.read(member, Request::new("MemberList")),
            self.read(member, Request::new("Alarm")),
            self.read_auth(member, known),
        )?;
        let stored = |kv: &DynamicMessage| (kv.bytes("key"), Stored { value: kv.bytes("value"), lease: kv.signed("lease") });
        Ok(State {
            revision: range.nested("header").map_or(0, |header| header.signed("revision")),
            keys: range.messages("kvs").iter().map(stored).collect(),
            leases: leases.messages("leases").iter().map(|lease| lease.signed("ID")).collect(),
            members: members.messages("members").iter().map(|listed| (listed.unsigned("ID"), Member::of(listed))).collect(),
            alarms: alarms.messages("alarms").iter().map(Alarm::of).collect(),
            auth,
        })
    }

    async fn read_auth(&self, member: MemberIndex, known: Option<&Auth>) -> Result<Auth, Failure> {
        let mut auth = Auth::default();
        if self.has_auth_status {
            let status = self.read(member, Request::new("AuthStatus")).await?;
            auth.is_enabled = status.flag("enabled");
            auth.revision = status.unsigned("authRevision");
            if let Some(known) = known.filter(|known| known.revision == auth.revision) {
                return Ok(Auth { is_enabled: auth.is_enabled, ..known.clone() });
            }
        }
        let (users, roles) = tokio::try_join!(self.read(member, Request::new("UserList")), self.read(member, Request::new("RoleList")))?;
        let (users, roles) = tokio::try_join!(
            try_join_all(users.texts("users").into_iter().map(|name| self.read_user(member, name))),
            try_join_all(roles.texts("roles").into_iter().map(|name| self.read_role(member, name))),
        )?;
        Ok(Auth { users: users.into_iter().collect(), roles: roles.into_iter().collect(), ..auth })
    }

    async fn read_user(&self, member: MemberIndex, name: String) -> Result<(String, BTreeSet<String>), Failure> {
        let user = self.read(member, Request::new("UserGet").with_text("name", &name)).await?;
        Ok((name, user.texts("roles").into_iter().collect()))
    }

    async fn read_role(&self, member: MemberIndex, name: String) -> Result<(String, BTreeSet<Permission>), Failure> {
        // This role may do everything, and releases differ in what they list for it.
        if name == ROOT {
            return Ok((name, BTreeSet::new()));
        }
        let role = self.read(member, Request::new("RoleGet").with_text("role", &name)).await?;
        Ok((name, role.messages("perm").iter().map(Permission::of).collect()))
    }
}

/// The most responses that are read of one call. A snapshot has one for every 32 KiB.
const RESPONSES_MAX: usize = 1 << 20;

async fn exchange(transport: &Transport, request: &Request) -> Result<DynamicMessage, Status> {
    if request.method() == "Watch" {
        return watch(transport, request).await;
    }
    let is_endless = matches!(request.method(), "LeaseKeepAlive" | "Observe");
    let mut responses = request.rpc.call(transport, &[&request.message]).await?;
    let mut last = None;
    for _ in 0..if is_endless { 1 } else { RESPONSES_MAX } {
        let Some(response) = responses.receive().await? else { break };
        last = Some(response);
    }
    last.ok_or_else(|| Status::internal("the call ended without a response"))
}

/// Only some requests on a watch stream get a response. So a plain watch follows, whose response shows that the stream still works.
async fn watch(transport: &Transport, request: &Request) -> Result<DynamicMessage, Status> {
    let plain = Request::new("Watch").with_bytes("create_request.key", b"plain");
    let mut responses = request.rpc.call(transport, &[&request.message, &plain.message]).await?;
    let expected = 1 + usize::from(request.nested("create_request").is_some());
    let mut creations = Vec::new();
    while creations.len() < expected {
        let response = responses.receive().await?.ok_or_else(|| Status::internal("the member ended the stream"))?;
        if response.flag("created") {
            creations.push(response);
        }
    }
    match creations.iter().find(|response| response.flag("canceled")) {
        Some(refusal) => Err(Status::invalid_argument(refusal.text("cancel_reason"))),
        None => Ok(creations.swap_remove(0)),
    }
}
