//! Client failover as in etcd's Go client: round robin over the connections that are ready, and its rules for sending a request again.
//!
//! Sources: `retry.go`, `retry_interceptor.go` and `options.go` of `client/v3`, and gRPC's connection backoff protocol.
//!
//! A write that may have been applied is never sent again here. Go does that in two cases: for a lease's grant and revocation, and for
//! any request that the server ends with `Canceled` or `DeadlineExceeded` while the caller's context is still live.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::settings::types::KeepAlive;
use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::error_table::{self, Cause};
use ticketcd_history::request::Request;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::client::Client;
use super::client_error::ClientError;
use super::connection::Remote;
use super::readiness::Readiness;

/// gRPC's backoff after a failed connection attempt. It grows by the factor up to the maximum, and varies randomly by the jitter.
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(120);
const RECONNECT_PAUSE_FACTOR: f64 = 1.6;
const RECONNECT_JITTER: f64 = 0.2;
/// How long gRPC waits for a connection to become ready.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum number of times that one request is sent.
const ATTEMPTS_MAX: usize = 100;
/// The pause each time that a request has failed on as many members as a quorum has.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// Connections to every member, kept open in the background. All workers of a load share one, as an application shares its client.
pub struct Balancer {
    /// The first connection to each member, then the second, and so on.
    subchannels: Vec<Arc<Subchannel>>,
    members: usize,
    turn: AtomicUsize,
    /// Notified when any connection becomes ready, or stops being so.
    changed: Arc<Notify>,
    _connecting: Vec<AbortOnDropHandle<()>>,
}

/// A connection to one member, which is reopened whenever it ends.
struct Subchannel {
    member: MemberIndex,
    readiness: Arc<Readiness>,
    /// Set once its user has authenticated.
    client: OnceLock<Client>,
    /// Why the last connection attempt failed.
    failure: Mutex<Option<ClientError>>,
    /// Limits the concurrent attempts to connect to this member before there is a client, because all connections log in at once.
    first_attempts: Arc<Semaphore>,
    /// Cancelled when its first attempt has ended.
    attempted: CancellationToken,
}

impl Balancer {
    /// Connects to the members of `clients`, which are in the order of the members, with as many connections as each client has.
    pub fn start(clients: &[Client], keep_alive: KeepAlive) -> Arc<Self> {
        let changed = Arc::new(Notify::new());
        let mut subchannels = Vec::new();
        let mut connecting = Vec::new();
        let connections = clients.iter().map(Client::connections).max().unwrap_or(0);
        let limits: Vec<_> = clients.iter().map(|client| Arc::new(Semaphore::new(client.concurrent_connections(1)))).collect();
        for (position, client) in (0..connections).flat_map(|_| clients.iter().enumerate()) {
            let readiness = Arc::new(Readiness::new(Arc::clone(&changed)));
            let remote = Remote::observed(client.endpoint(), client.security(), keep_alive, Arc::clone(&readiness));
            let member = super::member_at(position);
            let subchannel = Arc::new(Subchannel {
                member,
                readiness,
                client: OnceLock::new(),
                failure: Mutex::new(None),
                first_attempts: Arc::clone(&limits[position]),
                attempted: CancellationToken::new(),
            });
            let task = tokio::spawn(Arc::clone(&subchannel).stay_connected(remote, Arc::clone(&changed)));
            connecting.push(AbortOnDropHandle::new(task));
            subchannels.push(subchannel);
        }
        Arc::new(Self { subchannels, members: clients.len(), turn: AtomicUsize::new(0), changed, _connecting: connecting })
    }

    /// Waits until every connection has been opened, or has failed to open once. From now on, each member gets up to `logins` logins at a
    /// time instead of one.
    pub async fn connect_all(&self, logins: usize) {
        for first in self.subchannels.iter().take(self.members) {
            first.first_attempts.add_permits(logins.saturating_sub(1));
        }
        for subchannel in &self.subchannels {
            subchannel.attempted.cancelled().await;
        }
    }

    /// How many connections are ready.
    pub fn connected(&self) -> usize {
        self.ready().count()
    }

    fn ready(&self) -> impl Iterator<Item = (MemberIndex, &Client)> {
        let ready = self.subchannels.iter().filter(|subchannel| subchannel.readiness.is_ready());
        ready.filter_map(|subchannel| Some((subchannel.member, subchannel.client.get()?)))
    }

    /// Returns `preferred` if it is ready or if no member is, and otherwise another member that is ready.
    pub(super) fn ready_member(&self, preferred: MemberIndex) -> MemberIndex {
        self.ready().map(|(member, _)| member).min_by_key(|member| *member != preferred).unwrap_or(preferred)
    }

    fn next(&self, avoided: Option<MemberIndex>) -> Option<(MemberIndex, &Client)> {
        let candidates = || self.ready().filter(|(member, _)| Some(*member) != avoided);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(candidates().count())?;
        // A connection may have ended since they were counted, so `nth` could find nothing.
        candidates().take(turn + 1).last()
    }

    /// The next connection that is ready. While there is none, it waits for one until the deadline.
    ///
    /// The member at which the request has just `failed` is the last resort: requests fail a moment before their connection is known to
    /// have ended.
    pub(super) async fn pick(&self, deadline: Instant, failed: Option<MemberIndex>) -> Option<(MemberIndex, &Client)> {
        loop {
            let changed = self.changed.notified();
            if let Some(picked) = self.next(failed).or_else(|| self.next(None)) {
                return Some(picked);
            }
            timeout_at(deadline, changed).await.ok()?;
        }
    }

    /// The outcome of a request that has waited in vain for a connection.
    pub(super) fn no_member(&self, waited: Duration) -> CallOutcome {
        let failure = self.subchannels.iter().find_map(|subchannel| subchannel.failure());
        let cause = failure.map(|failure| format!("; {failure}")).unwrap_or_default();
        let message = format!("no member was ready within {} ms{cause}", waited.as_millis());
        CallOutcome::Refused { code: CallOutcome::NO_MEMBER.to_owned(), message }
    }

    /// How long to wait before a request is resent, given the attempts so far and the last outcome. `None` if it must not be resent.
    pub(super) fn retry_after(&self, attempts: usize, request: &Request, outcome: &CallOutcome) -> Option<Duration> {
        if attempts >= ATTEMPTS_MAX || !is_retried(request, outcome) {
            return None;
        }
        let quorum = self.members / 2 + 1;
        let pause = if attempts.is_multiple_of(quorum) { RETRY_PAUSE } else { Duration::ZERO };
        Some(pause)
    }
}

fn is_retried(request: &Request, outcome: &CallOutcome) -> bool {
    let (CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message }) = outcome else { return false };
    let Some(code) = Code::from_name(code) else { return false };
    let is_definite = matches!(outcome, CallOutcome::Refused { .. });
    let needs_another_member =
        error_table::is_connection_failure(code, message) || error_table::cause(code, message) == Some(Cause::Learner);
    (is_definite && needs_another_member) || (is_repeatable(request) && code.is_transient())
}

/// Whether a request is safe to repeat. Like the Go client, this does not inspect transactions, so it repeats none, even if it only reads.
fn is_repeatable(request: &Request) -> bool {
    match request {
        Request::Range(range) => !range.stream,
        Request::LeaseKeepAlive { .. } | Request::LeaseTimeToLive { .. } | Request::Leases => true,
        _ => false,
    }
}

impl Subchannel {
    async fn stay_connected(self: Arc<Self>, remote: Arc<Remote>, changed: Arc<Notify>) {
        let mut pause = RECONNECT_PAUSE_FIRST;
        loop {
            let turn = if self.client.get().is_some() { None } else { self.first_attempts.acquire().await.ok() };
            let failure = self.connect(&remote).await.err();
            drop(turn);
            self.attempted.cancel();
            let is_connected = failure.is_none();
            *self.failure.lock() = failure;
            if is_connected {
                // With a user, the connection was ready before the client was.
                changed.notify_waiters();
                self.readiness.becomes(false).await;
                pause = RECONNECT_PAUSE_FIRST;
            } else {
                sleep(pause.mul_f64(rand::random_range(1.0 - RECONNECT_JITTER..=1.0 + RECONNECT_JITTER))).await;
                pause = pause.mul_f64(RECONNECT_PAUSE_FACTOR).min(RECONNECT_PAUSE_MAX);
            }
        }
    }

    async fn connect(&self, remote: &Arc<Remote>) -> Result<(), ClientError> {
        let client = match self.client.get() {
            Some(client) => client,
            None => {
                let client = Client::of_remote(Arc::clone(remote), 1).await?;
                self.client.get_or_init(|| client)
            }
        };
        // A channel connects only for a request, and the first may still go to the connection that is ending.
        let probe = async {
            let _ = client.server(CONNECT_TIMEOUT).await;
            client.server(CONNECT_TIMEOUT).await.map(drop)
        };
        tokio::select! {
            biased;
            () = self.readiness.becomes(true) => Ok(()),
            probed = probe => probed,
        }
    }

    fn failure(&self) -> Option<String> {
        match self.failure.lock().as_ref()? {
            // Leave out the advice, which is meant for users who passed the endpoint themselves.
            ClientError::NotConnected { failure, .. } => Some(failure.to_string()),
            other => Some(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Put, Range, Txn, TxnOp};

    use super::*;

    fn refused(code: &str, message: &str) -> CallOutcome {
        CallOutcome::Refused { code: code.to_owned(), message: message.to_owned() }
    }

    fn unknown(code: &str, message: &str) -> CallOutcome {
        CallOutcome::Unknown { code: code.to_owned(), message: message.to_owned() }
    }

    #[test]
    fn reads_are_retried_after_transient_errors_and_writes_only_if_they_were_not_sent() {
        let reads = [Request::Range(Range::default()), Request::LeaseKeepAlive { id: 7 }, Request::Leases];
        let others = [
            Request::Put(Put::default()),
            Request::Txn(Txn { success: vec![TxnOp::Range(Range::default())], ..Txn::default() }),
            Request::LeaseGrant { id: 7, ttl: 5 },
            Request::LeaseRevoke { id: 7 },
            Request::Lock { name: "name".into(), lease: 7 },
        ];
        for (outcome, is_read_retried, is_other_retried) in [
            (refused("Unavailable", "tcp connect error: Connection refused"), true, true),
            (refused("FailedPrecondition", "etcdserver: rpc not supported for learner"), true, true),
            (refused("Unavailable", "etcdserver: no leader"), true, false),
            (unknown("Unavailable", "transport error"), true, false),
            (unknown("Unavailable", "etcdserver: leader changed"), true, false),
            (unknown("Cancelled", "context canceled"), true, false),
            (unknown(CallOutcome::TIMEOUT, "no response within 2000 ms"), false, false),
            (refused("ResourceExhausted", "etcdserver: too many requests"), false, false),
            (refused("OutOfRange", "etcdserver: mvcc: required revision has been compacted"), false, false),
        ] {
            assert!(reads.iter().all(|read| is_retried(read, &outcome) == is_read_retried), "{outcome:?}");
            assert!(others.iter().all(|other| is_retried(other, &outcome) == is_other_retried), "{outcome:?}");
        }
    }
}
