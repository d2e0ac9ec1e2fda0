//! Sends the probes of the check `availability`: every kind of valid request, through every member.
//!
//! Requests that change keys or leases are recorded as calls too, because the other checks must know the author of every revision.

mod compaction;
mod forgery;
mod http;
mod old_revisions;
mod requests;
mod watches;

use std::fmt::Display;
use std::time::Duration;

use ticketcd_base::printable;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::Event;
use ticketcd_history::probe::{ATTEMPTS, Control, ProbeAttempt, ProbeFailure};
use ticketcd_history::request::{Range, Request, Response, get, put};
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_model::Keyspace;
use tokio::time::sleep;

pub use self::requests::{ABSENT_LEARNER, add_absent_learner, add_and_remove_learner, no_op_write, readdress_absent_learner};
use super::isolation::has_health_pages;
use super::{CallError, Client, ClientError, RecordingClient, ask_all, member_at};
use crate::record::Sink;

/// How long each request of an attempt may take. etcd gives a request up after about 7 s, so the last attempt outlasts that.
const TIMEOUTS: [Duration; ATTEMPTS] = [Duration::from_secs(4), Duration::from_secs(4), Duration::from_secs(10)];
const CONTROL_TIMEOUT: Duration = Duration::from_secs(2);
const SLOW_BYTES_PER_SECOND: u64 = 500_000;
const SLOW_BCRYPT_ROUNDS_PER_SECOND: u64 = 4_000;
/// The pause after a failed attempt, so that the attempts do not all fall into one election.
const PAUSE: Duration = Duration::from_secs(1);

/// What the members were configured to accept, and where they were configured to be slow.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub request_bytes: usize,
    pub txn_operations: usize,
    /// False with `--max-learners=0`.
    pub accepts_learners: bool,
    pub has_gateway: bool,
    /// With the v2 API, etcd 3.5 serves neither `/livez` nor `/readyz` (`serveClients` in its `embed/etcd.go`).
    pub has_v2_api: bool,
    /// How long a compaction sleeps after each batch.
    pub compaction_sleep: Duration,
    /// Hashing a password takes two to the power of this many rounds.
    pub bcrypt_cost: u32,
}

impl Limits {
    /// The size of a value that nearly fills a request. The history must be able to hold it, whatever the members accept.
    fn large_value_bytes(self) -> usize {
        const VALUE_BYTES_MAX: usize = 12 << 20;
        // Room for the key, the user's name and the framing.
        const OVERHEAD_BYTES: usize = 512;
        self.request_bytes.min(VALUE_BYTES_MAX).saturating_sub(OVERHEAD_BYTES)
    }
}

/// A few requests that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    Maintenance,
    /// A physical compaction at this revision.
    Compaction(Revision),
    /// Reads of old revisions, back to this one.
    OldRevisions(Revision),
    LargeValue,
    Http,
    /// `/livez` and `/readyz`.
    HealthPages,
    Keys,
    Leases,
    Locks,
    Watches,
    Users,
    InvalidTokens,
    ForgedTokens,
    /// Disables authentication and enables it again.
    AuthSwitch,
    Membership,
    /// Adds a learner with this peer URL.
    AddLearner(String),
    /// Promotes the learner with this id.
    Promote(u64),
}

impl Probe {
    /// The probes that leave a cluster as they found it, apart from a compaction at this revision. `Keys` deletes the large value.
    fn all(compact_at: Revision) -> [Self; 15] {
        [
            Self::Maintenance,
            Self::Compaction(compact_at),
            Self::OldRevisions(compact_at),
            Self::LargeValue,
            Self::Http,
            Self::HealthPages,
            Self::Keys,
            Self::Leases,
            Self::Locks,
            Self::Watches,
            Self::Users,
            Self::InvalidTokens,
            Self::ForgedTokens,
            Self::AuthSwitch,
            Self::Membership,
        ]
    }

    /// Whether it may go through all members at once. A change to users can invalidate the tokens of the other members' clients, and etcd
    /// accepts one membership change at a time.
    fn is_concurrent(&self) -> bool {
        !matches!(self, Self::LargeValue | Self::Watches | Self::AuthSwitch | Self::Membership)
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Maintenance => "maintenance",
            Self::Compaction(_) => "compaction",
            Self::OldRevisions(_) => "old revisions",
            Self::LargeValue => "large value",
            Self::Http => "HTTP",
            Self::HealthPages => "liveness and readiness",
            Self::Keys => "keys",
            Self::Leases => "leases",
            Self::Locks => "locks and elections",
            Self::Watches => "watches",
            Self::Users => "users and roles",
            Self::InvalidTokens => "invalid tokens",
            Self::ForgedTokens => "forged tokens",
            Self::AuthSwitch => "switching authentication",
            Self::Membership => "membership",
            Self::AddLearner(_) => "adding a learner",
            Self::Promote(_) => "promoting a learner",
        }
    }

    async fn send(&self, session: &mut Session<'_>) -> Probed {
        match self {
            Self::Maintenance => session.maintenance().await,
            Self::Compaction(revision) => session.compaction(*revision).await,
            Self::OldRevisions(compacted) => session.old_revisions(*compacted).await,
            Self::LargeValue => session.large_value().await,
            Self::Http => session.http().await,
            Self::HealthPages => session.health_pages().await,
            Self::Keys => session.keys().await,
            Self::Leases => session.leases().await,
            Self::Locks => session.locks_and_elections().await,
            Self::Watches => session.watches().await,
            Self::Users => session.users_and_roles().await,
            Self::InvalidTokens => session.invalid_tokens().await,
            Self::ForgedTokens => session.forged_tokens().await,
            Self::AuthSwitch => session.switch_auth().await,
            Self::Membership => session.membership().await,
            Self::AddLearner(peer_url) => session.add_learner(peer_url).await,
            Self::Promote(id) => session.promote(*id).await,
        }
    }
}

/// Sends probes and records their attempts.
#[derive(Clone)]
pub struct Prober {
    /// One client per member, in member order.
    pub clients: Vec<Client>,
    pub limits: Limits,
    pub keys: Keyspace,
    pub sink: Sink,
}

impl Prober {
    /// Sends every probe through every member. It stops at the first probe that keeps failing, because each such probe takes long, and
    /// may leave the cluster in a state in which later requests are not valid.
    ///
    /// `versions` are the versions of etcd that the members run.
    pub async fn probe_all(&self, compact_at: Revision, versions: &[String], is_stopped: impl Fn() -> bool) {
        for probe in Probe::all(compact_at).into_iter().take_while(|_| !is_stopped()) {
            if self.applies(&probe, versions) && !self.probe_each_member(&probe).await {
                return;
            }
        }
    }

    fn applies(&self, probe: &Probe, versions: &[String]) -> bool {
        match probe {
            Probe::AuthSwitch | Probe::InvalidTokens | Probe::ForgedTokens => self.has_auth(),
            Probe::HealthPages => !self.limits.has_v2_api && versions.iter().all(|version| has_health_pages(version)),
            _ => true,
        }
    }

    /// Sends a probe through every member, and returns whether it succeeded on all of them.
    pub async fn probe_each_member(&self, probe: &Probe) -> bool {
        if probe.is_concurrent() {
            let through = |member, _| {
                let (prober, probe) = (self.clone(), probe.clone());
                async move { prober.probe(member, &probe).await }
            };
            return ask_all(&self.clients, through).await.into_iter().all(|(_, has_succeeded)| has_succeeded);
        }
        for member in (0..self.clients.len()).map(member_at) {
            if !self.probe(member, probe).await {
                return false;
            }
        }
        true
    }

    /// Attempts a probe until it succeeds, and returns whether it did.
    pub async fn probe(&self, member: MemberIndex, probe: &Probe) -> bool {
        let allowance = self.allowance(member, probe).await;
        for timeout in TIMEOUTS {
            let mut session = self.session(member, self.sink.stretched(timeout + allowance));
            let probed = Box::pin(probe.send(&mut session)).await;
            session.recorded.close().await;
            let is_busy = probed.as_ref().is_err_and(|failure| failure.is_busy);
            let failure = match probed {
                Ok(()) => None,
                Err(Failure { request, error, .. }) => {
                    // Without a control, the failure is not held against etcd.
                    let control = if is_busy { None } else { self.control(member).await };
                    Some(Box::new(ProbeFailure { request, error, control }))
                }
            };
            let has_succeeded = failure.is_none();
            let attempt = ProbeAttempt { member, at: self.sink.now(), probe: probe.name().to_owned(), failure, generated: None };
            self.sink.record(Event::Probe(attempt)).await;
            if has_succeeded || is_busy {
                return has_succeeded;
            }
            sleep(PAUSE).await;
        }
        false
    }

    /// The extra time for a probe that gives etcd much work. A slow machine delays such a probe far more than it delays the controls.
    async fn allowance(&self, member: MemberIndex, probe: &Probe) -> Duration {
        let bytes = match probe {
            Probe::Maintenance | Probe::Compaction(_) | Probe::OldRevisions(_) => {
                self.clients[member.index()].status(CONTROL_TIMEOUT).await.map_or(0, |status| status.database_bytes.unsigned_abs())
            }
            Probe::LargeValue | Probe::Http => self.limits.large_value_bytes() as u64,
            _ => 0,
        };
        let has_password = matches!(probe, Probe::Users | Probe::Watches | Probe::ForgedTokens | Probe::AuthSwitch | Probe::Http);
        let rounds = if has_password { 2_u64.saturating_pow(self.limits.bcrypt_cost) } else { 0 };
        Duration::from_secs(bytes / SLOW_BYTES_PER_SECOND + rounds / SLOW_BCRYPT_ROUNDS_PER_SECOND)
    }

    /// Asks a member for its status, and writes through the next member: writes may be the very thing that fails on this one.
    async fn control(&self, member: MemberIndex) -> Option<Control> {
        let began = self.sink.now();
        // A member without a leader or with an alarm is not expected to serve.
        let status = self.clients[member.index()].status(CONTROL_TIMEOUT).await;
        status.ok().filter(|status| status.leader_id != 0 && status.errors.is_empty())?;
        let mut session = self.session(member_at((member.index() + 1) % self.clients.len()), CONTROL_TIMEOUT);
        let written = session.put().await;
        session.recorded.close().await;
        Some(Control { took: self.sink.now() - began, term: written.ok()?.raft_term })
    }

    fn session(&self, member: MemberIndex, timeout: Duration) -> Session<'_> {
        let recorded = RecordingClient::new(self.clients.clone(), member, timeout, self.sink.clone());
        let name = format!("probe{}", recorded.worker());
        Session { prober: self, client: &self.clients[member.index()], key: self.key(&name), name, recorded, timeout }
    }

    fn has_auth(&self) -> bool {
        self.clients.iter().any(|client| client.security().user.is_some())
    }

    fn key(&self, name: &str) -> Blob {
        self.keys.meta(format_args!("probe:{name}"))
    }
}

/// One attempt of a probe, through one member.
struct Session<'a> {
    prober: &'a Prober,
    client: &'a Client,
    recorded: RecordingClient,
    /// The name of its users and roles. No other attempt has this name or this key, so whatever a failed one leaves behind is harmless.
    name: String,
    key: Blob,
    timeout: Duration,
}

struct Failure {
    request: String,
    error: String,
    /// The member was visibly working on the request when the probe gave up, so another attempt would prove nothing either.
    is_busy: bool,
}

type Probed<T = ()> = Result<T, Failure>;

/// The longest error that is kept, in characters. A response may quote a large value.
const ERROR_LENGTH_MAX: usize = 300;

fn failure(request: &str, error: impl Display) -> Failure {
    let error = printable::cell(&error.to_string().chars().take(ERROR_LENGTH_MAX).collect::<String>());
    Failure { request: request.to_owned(), error, is_busy: false }
}

/// Names the request that a result belongs to. The path of the member's socket would only distract from the error.
fn named<T>(request: &str, result: Result<T, ClientError>) -> Probed<T> {
    result.map_err(|error| match error {
        ClientError::Call { code, message, .. } => failure(request, CallError { code, message }),
        ClientError::Timeout { after, .. } => no_response(request, after),
        error => failure(request, error),
    })
}

fn no_response(request: &str, timeout: Duration) -> Failure {
    failure(request, format_args!("no response within {} s", timeout.as_secs()))
}

impl Session<'_> {
    /// Sends a request and records it as a call.
    async fn call(&mut self, name: &str, request: Request) -> Probed<Response> {
        CallError::response(self.recorded.call(Purpose::Settle, &[], request).await).map_err(|error| failure(name, error))
    }

    /// Sends a request that changes neither keys nor leases.
    async fn send(&self, name: &str, request: Request) -> Probed<Response> {
        CallError::response(self.client.call(&request, self.timeout).await).map_err(|error| failure(name, error))
    }

    /// Waits for anything else, such as the next message of a stream.
    async fn wait<T, E: Display>(&self, name: &str, response: impl Future<Output = Result<T, E>>) -> Probed<T> {
        let response = tokio::time::timeout(self.timeout, response).await.map_err(|_| no_response(name, self.timeout))?;
        response.map_err(|error| failure(name, error))
    }

    async fn put(&mut self) -> Probed<Response> {
        self.call("Put", Request::Put(put(self.key.clone(), self.name.as_str().into()))).await
    }

    /// Makes a linearizable read, after which the member knows every change that was made through another member.
    async fn catch_up(&self) -> Probed<Response> {
        self.send("Range", Request::Range(get(self.key.clone()))).await
    }

    fn local_read(&self) -> Request {
        Request::Range(Range { serializable: true, ..get(self.key.clone()) })
    }
}
