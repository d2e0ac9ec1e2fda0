//! What an error means for the request that got it.
//!
//! A definite error means that nothing was written; the table has them all. After any other the request may or may not have been applied.
//! Definite errors are nevertheless checked later, on every member. For a read the difference does not matter.
//!
//! The rows are the errors that etcd defines: those of `api/v3rpc/rpctypes/error.go`, and those of `server/etcdserver/errors.go`,
//! `server/auth/store.go` and raft that reach a client as they are.
//!
//! etcd defines a gRPC code for nearly all of its errors, but not all of them arrive with it. `toGRPCErrorMap` (`api/v3rpc/util.go`)
//! maps `ErrTooManyRequests` and `ErrNotEnoughStartedMembers` to what is no gRPC status, and lacks others; what etcd's own gRPC proxy
//! passes on is none either. gRPC sends all of these with the code `Unknown` and their text. An error of etcd is therefore known by
//! its whole text, and by its code or `Unknown`.

use std::time::Duration;

use etcd_client::Error;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Answer, Request};
use ticketcd_wire::transport::TransportError;
use tonic::{Code, Status};

use super::connect_failure::ConnectFailure;
use crate::printable;

/// The code of a call that this client gave up: it is no gRPC code.
pub const TIMEOUT: &str = CallOutcome::TIMEOUT;

/// `etcd-client` has no type for it: the same variant also reports a broken stream.
const LEASE_GONE: &str = ApiError::LEASE_GONE;

/// What an error means for the effect of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Nothing was written.
    None,
    /// It may or may not have been written.
    Unknown,
}

/// Errors that a caller acts upon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The request is too large for etcd, in operations or in bytes.
    TooLarge,
    /// The revision asked for has been compacted.
    Compacted,
    /// The database has reached its quota.
    NoSpace,
    /// The lease does not exist.
    LeaseNotFound,
    /// The member is a learner, which serves next to nothing.
    Learner,
    /// The token of the client is missing, has expired or was revoked, or users or roles have changed since it was issued.
    TokenNotAccepted,
    /// The user has no right to do that.
    NotPermitted,
    /// The cluster has no users: it lets everybody do everything.
    NoUsers,
    /// The server has no such method.
    Unimplemented,
}

/// The requests of which an error proves that they wrote nothing.
#[derive(Clone, Copy, Debug)]
enum Scope {
    Any,
    /// Any but a lock. Within the server a lock is several requests: it puts its key before it reads and waits, and each of these
    /// steps may fail.
    SingleStep,
    /// Any but a lock and a transaction that can write.
    NotWritingTxn,
    Nothing,
}

/// An error, by its code and text.
#[derive(Debug)]
struct Row {
    code: Code,
    text: &'static str,
    scope: Scope,
    cause: Option<Cause>,
}

const fn row(code: Code, text: &'static str) -> Row {
    Row { code, text, scope: Scope::Any, cause: None }
}

impl Row {
    const fn of(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    const fn because(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    fn effect(&self, request: &Request) -> Effect {
        let is_lock = matches!(request, Request::Lock { .. });
        let is_definite = match self.scope {
            Scope::Any => true,
            Scope::SingleStep => !is_lock,
            Scope::NotWritingTxn => !is_lock && (!matches!(request, Request::Txn(_)) || !request.may_write()),
            Scope::Nothing => false,
        };
        if is_definite { Effect::None } else { Effect::Unknown }
    }
}

static OF_ETCD: &[Row] = &[
    // The request is validated before it is proposed to raft.
    row(Code::InvalidArgument, ApiError::EmptyKey.text()),
    row(Code::InvalidArgument, ApiError::ValueProvided.text()),
    row(Code::InvalidArgument, ApiError::LeaseProvided.text()),
    row(Code::InvalidArgument, "etcdserver: too many operations in txn request").because(Cause::TooLarge),
    row(Code::InvalidArgument, ApiError::DuplicateKey.text()),
    row(Code::InvalidArgument, "etcdserver: invalid sort option"),
    row(Code::InvalidArgument, "etcdserver: request is too large").because(Cause::TooLarge),
    // A member that has applied too little of what is committed refuses before it proposes anything.
    row(Code::ResourceExhausted, "etcdserver: too many requests"),
    // Returned instead of proposing, by the check for a leader; a proposal without a leader waits and times out.
    row(Code::Unavailable, "etcdserver: no leader").of(Scope::SingleStep),
    // This member's raft refused the proposal (during a transfer of leadership, say) and neither appended nor forwarded it.
    row(Code::Unknown, "raft proposal dropped").of(Scope::SingleStep),
    // The server refuses the call before it looks at the request. From 3.6 on, two of these have another code.
    row(Code::InvalidArgument, "etcdserver: invalid client api version"),
    row(Code::Unavailable, "etcdserver: not capable"),
    row(Code::FailedPrecondition, "etcdserver: not capable"),
    row(Code::Unavailable, "etcdserver: rpc not supported for learner").because(Cause::Learner),
    row(Code::FailedPrecondition, "etcdserver: rpc not supported for learner").because(Cause::Learner),
    // The user is established before the request is proposed.
    row(Code::Unauthenticated, "etcdserver: invalid auth token").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    // The same from the maintenance service of 3.5.
    row(Code::Unknown, "auth: invalid auth token").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    row(Code::InvalidArgument, "etcdserver: user name is empty").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    row(Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password"),
    row(Code::FailedPrecondition, "etcdserver: authentication is not enabled").because(Cause::NoUsers),
    // Permission is checked before a request is carried out, by every member alike. The second is the first before etcd had a code for it.
    row(Code::InvalidArgument, "etcdserver: revision of auth store is old").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    row(Code::Unknown, "auth: revision in header is old").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    row(Code::PermissionDenied, "etcdserver: permission denied").of(Scope::SingleStep).because(Cause::NotPermitted),
    // Users and roles are looked up before they are changed, by every member alike.
    row(Code::InvalidArgument, "etcdserver: permission not given"),
    row(Code::FailedPrecondition, "etcdserver: root user does not exist"),
    row(Code::FailedPrecondition, "etcdserver: root user does not have root role"),
    row(Code::FailedPrecondition, "etcdserver: user name already exists"),
    row(Code::FailedPrecondition, "etcdserver: user name not found"),
    row(Code::FailedPrecondition, "etcdserver: role name already exists"),
    row(Code::FailedPrecondition, "etcdserver: role name not found"),
    row(Code::InvalidArgument, "etcdserver: role name is empty"),
    row(Code::FailedPrecondition, "etcdserver: role is not granted to the user"),
    row(Code::FailedPrecondition, "etcdserver: permission is not granted to the role"),
    row(Code::InvalidArgument, "etcdserver: invalid auth management"),
    // Leases, and the keys of puts that keep a value or a lease, are looked up before anything is written, by every member alike.
    row(Code::NotFound, ApiError::LeaseNotFound.text()).because(Cause::LeaseNotFound),
    row(Code::FailedPrecondition, ApiError::LeaseExists.text()),
    row(Code::OutOfRange, "etcdserver: too large lease TTL"),
    row(Code::InvalidArgument, ApiError::KeyNotFound.text()),
    // Only a read, or a compaction, can ask for a revision, and neither writes. But a transaction may write on some members before its
    // read fails (etcd issue 18667), and a lock has put its key before it waits.
    row(Code::OutOfRange, ApiError::Compacted.text()).of(Scope::NotWritingTxn).because(Cause::Compacted),
    row(Code::OutOfRange, ApiError::FutureRevision.text()).of(Scope::NotWritingTxn),
    // A change of the membership, the leadership or the version is validated before it is made. From 3.6 on, one has another code.
    row(Code::NotFound, "etcdserver: member not found"),
    row(Code::FailedPrecondition, "etcdserver: member ID already exist"),
    row(Code::FailedPrecondition, "etcdserver: Peer URLs already exists"),
    row(Code::FailedPrecondition, "etcdserver: re-configuration failed due to not enough started members"),
    row(Code::InvalidArgument, "etcdserver: given member URLs are invalid"),
    row(Code::FailedPrecondition, "etcdserver: can only promote a learner member"),
    row(Code::FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader"),
    row(Code::FailedPrecondition, "etcdserver: too many learner members in cluster"),
    row(Code::Unavailable, "etcdserver: unhealthy cluster"),
    row(Code::FailedPrecondition, "etcdserver: not leader"),
    row(Code::FailedPrecondition, "etcdserver: bad leader transferee"),
    row(Code::Unavailable, "etcdserver: cluster version not found during downgrade"),
    row(Code::FailedPrecondition, "etcdserver: cluster version not found during downgrade"),
    row(Code::InvalidArgument, "etcdserver: wrong downgrade target version format"),
    row(Code::InvalidArgument, "etcdserver: invalid downgrade target version"),
    row(Code::FailedPrecondition, "etcdserver: cluster has a downgrade job in progress"),
    row(Code::FailedPrecondition, "etcdserver: no inflight downgrade job"),
    // The write that crosses the quota is applied and still answered with this (measured: 39 of 40 on 3.5.30).
    row(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded").of(Scope::Nothing).because(Cause::NoSpace),
];

/// Errors of gRPC and of `etcd-client`, by the beginning of their text. They always arrive with their code.
static OF_TRANSPORT: [Row; 3] = [
    // The server reads the size before the request.
    row(Code::ResourceExhausted, "grpc: received message larger than max").because(Cause::TooLarge),
    // The server has no such method, so nothing ran.
    row(Code::Unimplemented, "").because(Cause::Unimplemented),
    // A keep-alive writes nothing, and its answer had no time to live.
    row(Code::NotFound, LEASE_GONE).because(Cause::LeaseNotFound),
];

fn find(code: Code, message: &str) -> Option<&'static Row> {
    let of_etcd = OF_ETCD.iter().find(|row| row.text == message && (row.code == code || code == Code::Unknown));
    of_etcd.or_else(|| OF_TRANSPORT.iter().find(|row| row.code == code && message.starts_with(row.text)))
}

/// The texts of the errors that etcd itself defines.
pub fn etcd_texts() -> impl Iterator<Item = &'static str> {
    OF_ETCD.iter().map(|row| row.text)
}

/// What a caller can act upon in an error, by the name of its code.
pub fn cause(code: &str, message: &str) -> Option<Cause> {
    let code = (0..=16).map(Code::from_i32).find(|known| format!("{known:?}") == code)?;
    find(code, message)?.cause
}

/// What a gRPC error means for the effect of a request. `was_sent`: whether it may have reached the member.
fn effect(request: &Request, code: Code, message: &str, was_sent: bool) -> Effect {
    // Without a connection the text is the operating system's ("tcp connect error", "Connection refused"), and in no table.
    if was_sent { find(code, message).map_or(Effect::Unknown, |row| row.effect(request)) } else { Effect::None }
}

/// Whether a request was rejected because its token is not accepted.
pub(super) fn is_token_refused(error: &Error) -> bool {
    let Error::GRpcStatus(status) = error else { return false };
    find(status.code(), status.message()).is_some_and(|row| row.cause == Some(Cause::TokenNotAccepted))
}

/// Whether a watch was rejected because the token of its stream is not accepted. The reason is a gRPC error as Go prints it.
pub(super) fn is_watch_token_refused(reason: &str) -> bool {
    OF_ETCD.iter().any(|row| row.cause == Some(Cause::TokenNotAccepted) && reason.ends_with(row.text))
}

/// Whether a lock failed because the member rejected the watch with which it waits there, rather than a request with its own token.
pub(super) fn is_lock_watch_refused(message: &str) -> bool {
    message.starts_with("rpc error: ") && is_watch_token_refused(message)
}

/// Whether an error is a refusal of the user or the request, by the name of its code: another member would refuse it, too.
pub fn is_refusal(code: &str) -> bool {
    matches!(code, "PermissionDenied" | "Unauthenticated" | "InvalidArgument")
}

/// Whether an error states that the server does not implement the request, by the name of its code. Stores that are not etcd state it in
/// their own words, and not always with the code for it.
pub fn is_unsupported(code: &str, message: &str) -> bool {
    code == "Unimplemented" || (matches!(code, "InvalidArgument" | "Unknown") && states_unsupported(message))
}

/// The same for a text without a code, such as the reason for which a watch was rejected.
pub(super) fn states_unsupported(message: &str) -> bool {
    let has_words = ["unsupported", "not supported", "not implemented"].iter().any(|words| message.contains(words));
    has_words && !etcd_texts().any(|text| message.ends_with(text))
}

/// Whether an error may be gone at the next attempt, by the name of its code. A member that shuts down cancels its requests.
pub(super) fn is_transient(code: &str) -> bool {
    matches!(code, "Unavailable" | "Cancelled" | "DeadlineExceeded")
}

/// Whether a request with this definite error has reached no member.
pub(super) fn was_not_sent(code: &str, message: &str) -> bool {
    code == "Unavailable" && find(Code::Unavailable, message).is_none()
}

/// The outcome of a call that was given up.
pub(super) fn timed_out(timeout: Duration) -> CallOutcome {
    CallOutcome::Unknown { code: TIMEOUT.to_owned(), message: format!("no response within {} ms", timeout.as_millis()) }
}

/// Classes what `etcd-client` returned for a request.
pub fn classify(request: &Request, error: &Error) -> CallOutcome {
    let (code, message) = describe(error);
    let effect = match error {
        Error::GRpcStatus(status) => {
            let is_unprocessed = TransportError::of(status).is_some_and(TransportError::is_unprocessed);
            effect(request, status.code(), status.message(), !is_unprocessed)
        }
        Error::LeaseKeepAliveError(message) => effect(request, Code::NotFound, message, true),
        // Found wrong before anything was sent.
        Error::InvalidArgs(_) | Error::InvalidUri(_) | Error::InvalidMetadataValue(_) => Effect::None,
        _ => Effect::Unknown,
    };
    match effect {
        Effect::None => CallOutcome::Refused { code, message },
        Effect::Unknown => CallOutcome::Unknown { code, message },
    }
}

/// Classes the status with which a member ended the request of another client, by the number of its gRPC code.
pub fn classify_status(request: &Request, code: i32, message: String) -> CallOutcome {
    classify(request, &Error::GRpcStatus(Status::new(Code::from_i32(code), message)))
}

/// The name of an error's gRPC code, or of its kind where it has none, and its message: the reason where connecting failed.
pub(super) fn describe(error: &Error) -> (String, String) {
    match error {
        Error::GRpcStatus(status) => (format!("{:?}", status.code()), status.message().to_owned()),
        Error::LeaseKeepAliveError(message) if message == LEASE_GONE => (format!("{:?}", Code::NotFound), message.clone()),
        other => ("Client".to_owned(), other.to_string()),
    }
}

/// Why there was no connection to send a request on, if that is what the error is.
pub(super) fn connect_failure(error: &Error) -> Option<&ConnectFailure> {
    let Error::GRpcStatus(status) = error else { return None };
    let TransportError::NotConnected(cause) = TransportError::of(status)? else { return None };
    cause.downcast_ref()
}

/// etcd refused a request, or its answer was lost. For a read the two are the same: nothing was written. Its text is one line, whatever
/// the endpoint wrote.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", printable::cell(code), printable::cell(message))]
pub struct CallError {
    /// Name of the gRPC code.
    pub code: String,
    pub message: String,
}

impl CallError {
    /// The answer to a request that writes nothing.
    ///
    /// # Errors
    /// When it was refused, or not answered.
    pub fn answer(outcome: CallOutcome) -> Result<Answer, Self> {
        match outcome {
            CallOutcome::Ok(answer) => Ok(answer),
            CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message } => Err(Self { code, message }),
        }
    }

    /// Its cause, for the errors that the program tells apart.
    pub fn cause(&self) -> Option<Cause> {
        cause(&self.code, &self.message)
    }

    /// Whether the server does not implement the request.
    pub fn is_unsupported(&self) -> bool {
        is_unsupported(&self.code, &self.message)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{Put, Range, Txn, TxnOp};

    use super::*;

    fn put() -> Request {
        Request::Put(Put::default())
    }

    fn writing_txn() -> Request {
        Request::Txn(Txn { success: vec![TxnOp::Put(Put::default())], ..Txn::default() })
    }

    fn effect_of(request: &Request, code: Code, message: &str) -> Effect {
        effect(request, code, message, true)
    }

    #[test]
    fn a_write_that_crossed_the_quota_may_have_happened() {
        let message = "etcdserver: mvcc: database space exceeded";
        assert_eq!(effect_of(&put(), Code::ResourceExhausted, message), Effect::Unknown);
    }

    /// etcd defines `ResourceExhausted` for it and sends `Unknown` (3.5.30): its table of gRPC errors maps it to what is no status.
    #[test]
    fn too_many_requests_is_definite_with_either_code() {
        for code in [Code::Unknown, Code::ResourceExhausted] {
            assert_eq!(effect_of(&put(), code, "etcdserver: too many requests"), Effect::None);
            assert_eq!(effect_of(&writing_txn(), code, "etcdserver: too many requests"), Effect::None);
        }
        assert_eq!(effect_of(&put(), Code::Unknown, "too many requests"), Effect::Unknown, "not etcd's message");
        assert_eq!(effect_of(&put(), Code::Unavailable, "etcdserver: too many requests"), Effect::Unknown, "a code that etcd never sends");
    }

    /// A lock puts its key, then reads and waits: an error of a later step leaves the effect on the key unknown.
    #[test]
    fn what_refuses_a_write_does_not_refuse_a_lock() {
        let lock = Request::Lock { name: "name".into(), lease: 7 };
        for (code, message) in [
            (Code::PermissionDenied, "etcdserver: permission denied"),
            (Code::Unavailable, "etcdserver: no leader"),
            (Code::Unauthenticated, "etcdserver: invalid auth token"),
            (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
        ] {
            assert_eq!(effect_of(&put(), code, message), Effect::None, "{message}");
            assert_eq!(effect_of(&lock, code, message), Effect::Unknown, "{message}");
        }
        assert_eq!(effect_of(&lock, Code::NotFound, "etcdserver: requested lease not found"), Effect::None);
    }

    #[test]
    fn a_broken_keep_alive_does_not_mean_that_the_lease_is_gone() {
        let request = Request::LeaseKeepAlive { id: 7 };
        let outcome = |message: &str| classify(&request, &Error::LeaseKeepAliveError(message.to_owned()));
        assert!(matches!(outcome("lease not found"), CallOutcome::Refused { code, .. } if code == "NotFound"));
        assert!(matches!(outcome("channel closed"), CallOutcome::Unknown { code, .. } if code == "Client"));
    }

    #[test]
    fn unavailable_is_definite_only_without_a_connection() {
        for message in ["http2 error", "etcdserver: request timed out", "etcdserver: leader changed", "tcp connect error"] {
            assert_eq!(effect_of(&put(), Code::Unavailable, message), Effect::Unknown, "{message}");
        }
        let lost_leader = "etcdserver: request timed out, possibly due to previous leader failure";
        assert_eq!(effect_of(&put(), Code::Unavailable, lost_leader), Effect::Unknown);
        assert_eq!(effect(&put(), Code::Unavailable, "tcp connect error", false), Effect::None);
        assert_eq!(effect_of(&put(), Code::Unavailable, "etcdserver: no leader"), Effect::None);
    }

    #[test]
    fn a_compacted_revision_refuses_a_read_but_proves_nothing_about_a_transaction_that_writes() {
        let message = "etcdserver: mvcc: required revision has been compacted";
        let range = TxnOp::Range(Range::default());
        let reading_txn = Request::Txn(Txn { success: vec![range], ..Txn::default() });
        assert_eq!(effect_of(&Request::Range(Range::default()), Code::OutOfRange, message), Effect::None);
        assert_eq!(effect_of(&Request::compact(1), Code::OutOfRange, message), Effect::None);
        assert_eq!(effect_of(&reading_txn, Code::OutOfRange, message), Effect::None);
        assert_eq!(effect_of(&writing_txn(), Code::OutOfRange, message), Effect::Unknown);
    }

    #[test]
    fn code_and_message_must_both_fit() {
        assert_eq!(effect_of(&put(), Code::InvalidArgument, "etcdserver: key is not provided"), Effect::None);
        assert_eq!(effect_of(&put(), Code::Unavailable, "etcdserver: key is not provided"), Effect::Unknown);
        assert_eq!(effect_of(&put(), Code::InvalidArgument, "etcdserver: something new"), Effect::Unknown);
        assert_eq!(effect_of(&put(), Code::Internal, "h2 protocol error"), Effect::Unknown);
        assert_eq!(effect_of(&put(), Code::Unknown, "transport error"), Effect::Unknown);
    }

    /// etcd 3.6 changed the codes of these.
    #[test]
    fn a_refusal_is_definite_with_the_code_of_each_release() {
        for message in ["not capable", "rpc not supported for learner", "cluster version not found during downgrade"] {
            for code in [Code::Unavailable, Code::FailedPrecondition] {
                assert_eq!(effect_of(&put(), code, &format!("etcdserver: {message}")), Effect::None, "{message}");
            }
        }
    }

    #[test]
    fn what_is_wrong_before_sending_is_definite() {
        let refused = classify(&put(), &Error::InvalidArgs("no".to_owned()));
        assert!(matches!(refused, CallOutcome::Refused { .. }));
        let unknown = classify(&put(), &Error::Internal("broken".to_owned()));
        assert!(matches!(unknown, CallOutcome::Unknown { .. }));
    }

    #[test]
    fn every_row_can_be_reached() {
        for row in OF_ETCD.iter().chain(&OF_TRANSPORT) {
            assert!(std::ptr::eq(find(row.code, row.text).unwrap(), row), "{row:?} is hidden by an earlier one");
        }
    }

    #[test]
    fn an_error_of_etcd_may_arrive_without_its_code() {
        let requests = [Request::Lock { name: "name".into(), lease: 7 }, writing_txn(), put(), Request::Range(Range::default())];
        for row in OF_ETCD {
            for request in &requests {
                let [with_code, without] = [row.code, Code::Unknown].map(|code| effect_of(request, code, row.text));
                assert_eq!(with_code, without, "{row:?}");
            }
        }
        assert!(find(Code::Unknown, "keep-alive timed out").is_none());
    }

    #[test]
    fn a_cause_is_known_by_code_and_text() {
        assert_eq!(cause("InvalidArgument", "etcdserver: request is too large"), Some(Cause::TooLarge));
        assert_eq!(cause("Unknown", "etcdserver: request is too large"), Some(Cause::TooLarge));
        assert_eq!(cause("ResourceExhausted", "grpc: received message larger than max (9 vs. 8)"), Some(Cause::TooLarge));
        assert_eq!(cause("NotFound", "etcdserver: requested lease not found"), Some(Cause::LeaseNotFound));
        assert_eq!(cause("NotFound", "lease not found"), Some(Cause::LeaseNotFound));
        for code in ["Unavailable", "FailedPrecondition", "Unknown"] {
            assert_eq!(cause(code, "etcdserver: rpc not supported for learner"), Some(Cause::Learner), "{code}");
        }
        assert_eq!(cause("Unavailable", "etcdserver: request is too large"), None);
        assert_eq!(cause("NotFound", "etcdserver: member not found"), None);
    }
}
