//! The table of errors: what each one means for the request that got it, and what caused it.
//!
//! A definite error means that nothing was written; the table has them all. After any other the request may or may not have been applied.
//! Definite errors are nevertheless checked later, on every member. For a read the difference does not matter.
//!
//! Most rows are the errors that etcd defines: those of `api/v3rpc/rpctypes/error.go`, and those of `server/etcdserver/errors.go`,
//! `server/auth/store.go` and raft that reach a client as they are.
//!
//! etcd defines a gRPC code for nearly all of its errors, but not all of them arrive with it. `toGRPCErrorMap` (`api/v3rpc/util.go`)
//! maps `ErrTooManyRequests` and `ErrNotEnoughStartedMembers` to what is no gRPC status, and lacks others; what etcd's own gRPC proxy
//! passes on is none either. gRPC sends all of these with the code `Unknown` and their text. An error of etcd is therefore known by
//! its whole text, and by its code or `Unknown`.

use crate::api_error::ApiError;
use crate::code::Code;
use crate::request::Request;

/// What an error means for the effect of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Nothing was written.
    None,
    /// It may or may not have been written.
    Unknown,
}

/// Why a request failed, for the errors that clients and reports distinguish.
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
    /// The member that a change of membership names does not exist.
    MemberNotFound,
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
    /// The key of a candidacy does not exist any more.
    NotElected,
    /// An election has no candidate.
    NoCandidate,
    /// The user, role or grant to add exists already, or the one to change does not exist.
    AuthStateDiffers,
    /// The user name or the password is wrong.
    WrongPassword,
    /// The member had no leader, or the leader changed.
    Election,
    /// The member stopped waiting for the request to be applied.
    Timeout,
    /// The connection was refused or broke, or the member is shutting down.
    Connection,
    /// The client's process or machine has no file descriptor left.
    OpenFiles,
    /// The client's machine has no local port or socket buffer left.
    Sockets,
    /// The member takes no more proposals, because it is too far behind in applying them.
    Overload,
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

/// How an error is recognised by the text of a row.
#[derive(Clone, Copy, Debug)]
enum Pattern {
    /// An error of etcd: the whole message, with this code or `Unknown`.
    Etcd(Code),
    /// An error of gRPC or `etcd-client`: the beginning of the message, with this code.
    Prefix(Code),
    /// A part of the message, with any code. It suggests a cause, and never makes an error definite.
    Fragment,
}

#[derive(Debug)]
struct Row {
    pattern: Pattern,
    text: &'static str,
    scope: Scope,
    cause: Option<Cause>,
    api_error: Option<ApiError>,
}

const fn etcd(code: Code, text: &'static str) -> Row {
    Row { pattern: Pattern::Etcd(code), text, scope: Scope::Any, cause: None, api_error: None }
}

const fn api(code: Code, error: ApiError) -> Row {
    etcd(code, error.text()).means(error)
}

const fn prefix(code: Code, text: &'static str) -> Row {
    Row { pattern: Pattern::Prefix(code), text, scope: Scope::Any, cause: None, api_error: None }
}

const fn fragment(text: &'static str, cause: Cause) -> Row {
    Row { pattern: Pattern::Fragment, text, scope: Scope::Nothing, cause: Some(cause), api_error: None }
}

impl Row {
    const fn of(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    const fn because(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    const fn means(self, error: ApiError) -> Self {
        Self { api_error: Some(error), ..self }
    }

    fn matches(&self, code: Code, message: &str) -> bool {
        match self.pattern {
            Pattern::Etcd(own) => (code == own || code == Code::Unknown) && message == self.text,
            Pattern::Prefix(own) => code == own && message.starts_with(self.text),
            Pattern::Fragment => false,
        }
    }

    /// A prefix means nothing without its code.
    fn is_quoted_in(&self, text: &str) -> bool {
        !matches!(self.pattern, Pattern::Prefix(_)) && text.contains(self.text)
    }

    fn effect(&self, request: &Request) -> Effect {
        let is_lock = request.queues_at().is_some();
        let is_definite = match self.scope {
            Scope::Any => true,
            Scope::SingleStep => !is_lock,
            Scope::NotWritingTxn => !is_lock && (!matches!(request, Request::Txn(_)) || !request.may_write()),
            Scope::Nothing => false,
        };
        if is_definite { Effect::None } else { Effect::Unknown }
    }
}

static TABLE: &[Row] = &[
    // The request is validated before it is proposed to raft.
    api(Code::InvalidArgument, ApiError::EmptyKey),
    api(Code::InvalidArgument, ApiError::ValueProvided),
    api(Code::InvalidArgument, ApiError::LeaseProvided),
    etcd(Code::InvalidArgument, "etcdserver: too many operations in txn request").because(Cause::TooLarge),
    api(Code::InvalidArgument, ApiError::DuplicateKey),
    etcd(Code::InvalidArgument, "etcdserver: invalid sort option"),
    etcd(Code::InvalidArgument, "etcdserver: request is too large").because(Cause::TooLarge),
    // A member that has applied too little of what is committed refuses before it proposes anything.
    etcd(Code::ResourceExhausted, "etcdserver: too many requests").because(Cause::Overload),
    // Returned instead of proposing, by the check for a leader; a proposal without a leader waits and times out.
    etcd(Code::Unavailable, "etcdserver: no leader").of(Scope::SingleStep).because(Cause::Election),
    // This member's raft refused the proposal (during a transfer of leadership, say) and neither appended nor forwarded it.
    etcd(Code::Unknown, "raft proposal dropped").of(Scope::SingleStep).because(Cause::Election),
    // The server refuses the call before it looks at the request. From 3.6 on, two of these have another code.
    etcd(Code::InvalidArgument, "etcdserver: invalid client api version"),
    etcd(Code::Unavailable, "etcdserver: not capable"),
    etcd(Code::FailedPrecondition, "etcdserver: not capable"),
    etcd(Code::Unavailable, "etcdserver: rpc not supported for learner").because(Cause::Learner),
    etcd(Code::FailedPrecondition, "etcdserver: rpc not supported for learner").because(Cause::Learner),
    // The user is established before the request is proposed.
    etcd(Code::Unauthenticated, "etcdserver: invalid auth token").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    // The same from the maintenance service of 3.5.
    etcd(Code::Unknown, "auth: invalid auth token").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    etcd(Code::InvalidArgument, "etcdserver: user name is empty").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    etcd(Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password").because(Cause::WrongPassword),
    etcd(Code::FailedPrecondition, "etcdserver: authentication is not enabled").because(Cause::NoUsers),
    // Permission is checked before a request is executed, by every member alike. The second is the first before etcd had a code for it.
    etcd(Code::InvalidArgument, "etcdserver: revision of auth store is old").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    etcd(Code::Unknown, "auth: revision in header is old").of(Scope::SingleStep).because(Cause::TokenNotAccepted),
    etcd(Code::PermissionDenied, "etcdserver: permission denied").of(Scope::SingleStep).because(Cause::NotPermitted),
    // Users and roles are looked up before they are changed, by every member alike.
    etcd(Code::InvalidArgument, "etcdserver: permission not given"),
    etcd(Code::FailedPrecondition, "etcdserver: root user does not exist"),
    etcd(Code::FailedPrecondition, "etcdserver: root user does not have root role"),
    etcd(Code::FailedPrecondition, "etcdserver: user name already exists").because(Cause::AuthStateDiffers),
    etcd(Code::FailedPrecondition, "etcdserver: user name not found").because(Cause::AuthStateDiffers),
    etcd(Code::FailedPrecondition, "etcdserver: role name already exists").because(Cause::AuthStateDiffers),
    etcd(Code::FailedPrecondition, "etcdserver: role name not found").because(Cause::AuthStateDiffers),
    etcd(Code::InvalidArgument, "etcdserver: role name is empty"),
    etcd(Code::FailedPrecondition, "etcdserver: role is not granted to the user").because(Cause::AuthStateDiffers),
    etcd(Code::FailedPrecondition, "etcdserver: permission is not granted to the role").because(Cause::AuthStateDiffers),
    etcd(Code::InvalidArgument, "etcdserver: invalid auth management"),
    // Leases, and the keys of puts that keep a value or a lease, are looked up before anything is written, by every member alike.
    api(Code::NotFound, ApiError::LeaseNotFound).because(Cause::LeaseNotFound),
    api(Code::FailedPrecondition, ApiError::LeaseExists),
    etcd(Code::OutOfRange, "etcdserver: too large lease TTL"),
    api(Code::InvalidArgument, ApiError::KeyNotFound),
    // Only a read, or a compaction, can ask for a revision, and neither writes. But a transaction may write on some members before its
    // read fails (etcd issue 18667), and a lock has put its key before it waits.
    api(Code::OutOfRange, ApiError::Compacted).of(Scope::NotWritingTxn).because(Cause::Compacted),
    api(Code::OutOfRange, ApiError::FutureRevision).of(Scope::NotWritingTxn),
    // A change of the membership, the leadership or the version is validated before it is made. From 3.6 on, one has another code.
    etcd(Code::NotFound, "etcdserver: member not found").because(Cause::MemberNotFound),
    etcd(Code::FailedPrecondition, "etcdserver: member ID already exist"),
    etcd(Code::FailedPrecondition, "etcdserver: Peer URLs already exists"),
    etcd(Code::FailedPrecondition, "etcdserver: re-configuration failed due to not enough started members"),
    etcd(Code::InvalidArgument, "etcdserver: given member URLs are invalid"),
    etcd(Code::FailedPrecondition, "etcdserver: can only promote a learner member"),
    etcd(Code::FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader"),
    etcd(Code::FailedPrecondition, "etcdserver: too many learner members in cluster"),
    etcd(Code::Unavailable, "etcdserver: unhealthy cluster"),
    etcd(Code::FailedPrecondition, "etcdserver: not leader"),
    etcd(Code::FailedPrecondition, "etcdserver: bad leader transferee"),
    etcd(Code::Unavailable, "etcdserver: cluster version not found during downgrade"),
    etcd(Code::FailedPrecondition, "etcdserver: cluster version not found during downgrade"),
    etcd(Code::InvalidArgument, "etcdserver: wrong downgrade target version format"),
    etcd(Code::InvalidArgument, "etcdserver: invalid downgrade target version"),
    etcd(Code::FailedPrecondition, "etcdserver: cluster has a downgrade job in progress"),
    etcd(Code::FailedPrecondition, "etcdserver: no inflight downgrade job"),
    // The write that crosses the quota is applied and still gets this error (measured: 39 of 40 on 3.5.30).
    etcd(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded").of(Scope::Nothing).because(Cause::NoSpace),
    // The proposal may still be committed. The last text is also the beginning of etcd's other timeouts, so it follows them.
    etcd(Code::Unavailable, "etcdserver: leader changed").of(Scope::Nothing).because(Cause::Election),
    etcd(Code::Unavailable, "etcdserver: server stopped").of(Scope::Nothing).because(Cause::Connection),
    etcd(Code::Unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
        .of(Scope::Nothing)
        .because(Cause::Election),
    etcd(Code::Unavailable, "etcdserver: request timed out").of(Scope::Nothing).because(Cause::Timeout),
    // The server reads the size before the request.
    prefix(Code::ResourceExhausted, "grpc: received message larger than max").because(Cause::TooLarge),
    // The election service has compared or read a key, and written nothing.
    prefix(Code::Unknown, "election: not leader").because(Cause::NotElected),
    prefix(Code::Unknown, "election: no leader").because(Cause::NoCandidate),
    // The server has no such method, so nothing ran.
    prefix(Code::Unimplemented, "").because(Cause::Unimplemented),
    // A keep-alive writes nothing, and its response had no time to live.
    prefix(Code::NotFound, ApiError::LEASE_GONE).means(ApiError::LeaseNotFound).because(Cause::LeaseNotFound),
    // Errors of the client's operating system. Go does not capitalise them, so a member's own do not match.
    fragment("Too many open files", Cause::OpenFiles),
    fragment("File table overflow", Cause::OpenFiles),
    fragment("Cannot assign requested address", Cause::Sockets),
    fragment("No buffer space available", Cause::Sockets),
    // Histories of earlier versions have no common code for a broken connection.
    fragment("context canceled", Cause::Connection),
    fragment("connect error", Cause::Connection),
    fragment("transport error", Cause::Connection),
    fragment("h2 protocol error", Cause::Connection),
    fragment("http2 error", Cause::Connection),
    fragment("operation was canceled", Cause::Connection),
];

fn find(code: Code, message: &str) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.matches(code, message))
}

/// What an error means for a request that may have reached the member.
pub fn effect(request: &Request, code: Code, message: &str) -> Effect {
    find(code, message).map_or(Effect::Unknown, |row| row.effect(request))
}

/// The cause of an error that is known by its code and text.
pub fn cause(code: Code, message: &str) -> Option<Cause> {
    find(code, message)?.cause
}

/// The causes of the errors that a text quotes, such as the reason of a cancelled watch or a rejected order. The more specific come first.
pub fn causes_in(text: &str) -> impl Iterator<Item = Cause> {
    TABLE.iter().filter_map(|row| row.cause.filter(|_| row.is_quoted_in(text)))
}

/// Whether an error says that no member could be reached, or that the connection broke. etcd's own errors have the same code.
pub fn is_connection_failure(code: Code, message: &str) -> bool {
    code == Code::Unavailable && !message.starts_with("etcdserver:")
}

/// The texts of the errors that etcd itself defines.
pub fn etcd_texts() -> impl Iterator<Item = &'static str> {
    TABLE.iter().filter(|row| matches!(row.pattern, Pattern::Etcd(_))).map(|row| row.text)
}

pub(crate) fn api_error(message: &str) -> Option<ApiError> {
    TABLE.iter().find_map(|row| row.api_error.filter(|_| row.text == message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Put, Range, Txn, TxnOp};

    fn put() -> Request {
        Request::Put(Put::default())
    }

    fn writing_txn() -> Request {
        Request::Txn(Txn { success: vec![TxnOp::Put(Put::default())], ..Txn::default() })
    }

    #[test]
    fn a_write_that_crossed_the_quota_may_have_happened() {
        let message = "etcdserver: mvcc: database space exceeded";
        assert_eq!(effect(&put(), Code::ResourceExhausted, message), Effect::Unknown);
    }

    /// etcd defines `ResourceExhausted` for it and sends `Unknown` (3.5.30): its table of gRPC errors maps it to what is no status.
    #[test]
    fn too_many_requests_is_definite_with_either_code() {
        for code in [Code::Unknown, Code::ResourceExhausted] {
            assert_eq!(effect(&put(), code, "etcdserver: too many requests"), Effect::None);
            assert_eq!(effect(&writing_txn(), code, "etcdserver: too many requests"), Effect::None);
        }
        assert_eq!(effect(&put(), Code::Unknown, "too many requests"), Effect::Unknown, "not etcd's message");
        assert_eq!(effect(&put(), Code::Unavailable, "etcdserver: too many requests"), Effect::Unknown, "a code that etcd never sends");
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
            assert_eq!(effect(&put(), code, message), Effect::None, "{message}");
            assert_eq!(effect(&lock, code, message), Effect::Unknown, "{message}");
        }
        assert_eq!(effect(&lock, Code::NotFound, "etcdserver: requested lease not found"), Effect::None);
    }

    #[test]
    fn unavailable_alone_proves_nothing() {
        for message in ["http2 error", "etcdserver: request timed out", "etcdserver: leader changed", "tcp connect error"] {
            assert_eq!(effect(&put(), Code::Unavailable, message), Effect::Unknown, "{message}");
        }
        let lost_leader = "etcdserver: request timed out, possibly due to previous leader failure";
        assert_eq!(effect(&put(), Code::Unavailable, lost_leader), Effect::Unknown);
        assert_eq!(effect(&put(), Code::Unavailable, "etcdserver: no leader"), Effect::None);
    }

    #[test]
    fn a_compacted_revision_refuses_a_read_but_proves_nothing_about_a_transaction_that_writes() {
        let message = "etcdserver: mvcc: required revision has been compacted";
        let range = TxnOp::Range(Range::default());
        let reading_txn = Request::Txn(Txn { success: vec![range], ..Txn::default() });
        assert_eq!(effect(&Request::Range(Range::default()), Code::OutOfRange, message), Effect::None);
        assert_eq!(effect(&Request::compact(1), Code::OutOfRange, message), Effect::None);
        assert_eq!(effect(&reading_txn, Code::OutOfRange, message), Effect::None);
        assert_eq!(effect(&writing_txn(), Code::OutOfRange, message), Effect::Unknown);
    }

    #[test]
    fn code_and_message_must_both_fit() {
        assert_eq!(effect(&put(), Code::InvalidArgument, "etcdserver: key is not provided"), Effect::None);
        assert_eq!(effect(&put(), Code::Unavailable, "etcdserver: key is not provided"), Effect::Unknown);
        assert_eq!(effect(&put(), Code::InvalidArgument, "etcdserver: something new"), Effect::Unknown);
        assert_eq!(effect(&put(), Code::Internal, "h2 protocol error"), Effect::Unknown);
        assert_eq!(effect(&put(), Code::Unknown, "transport error"), Effect::Unknown);
    }

    /// etcd 3.6 changed the codes of these.
    #[test]
    fn a_refusal_is_definite_with_the_code_of_each_release() {
        for message in ["not capable", "rpc not supported for learner", "cluster version not found during downgrade"] {
            for code in [Code::Unavailable, Code::FailedPrecondition] {
                assert_eq!(effect(&put(), code, &format!("etcdserver: {message}")), Effect::None, "{message}");
            }
        }
    }

    #[test]
    fn every_row_can_be_reached() {
        for row in TABLE {
            let first = match row.pattern {
                Pattern::Etcd(code) | Pattern::Prefix(code) => find(code, row.text),
                Pattern::Fragment => TABLE.iter().find(|earlier| earlier.is_quoted_in(row.text)),
            };
            assert!(std::ptr::eq(first.unwrap(), row), "{row:?} is hidden by an earlier one");
        }
    }

    #[test]
    fn an_error_of_etcd_may_arrive_without_its_code() {
        let requests = [Request::Lock { name: "name".into(), lease: 7 }, writing_txn(), put(), Request::Range(Range::default())];
        for row in TABLE {
            let Pattern::Etcd(code) = row.pattern else { continue };
            for request in &requests {
                let [with_code, without] = [code, Code::Unknown].map(|code| effect(request, code, row.text));
                assert_eq!(with_code, without, "{row:?}");
            }
        }
        assert!(find(Code::Unknown, "keep-alive timed out").is_none());
    }

    #[test]
    fn a_cause_is_known_by_code_and_text() {
        assert_eq!(cause(Code::InvalidArgument, "etcdserver: request is too large"), Some(Cause::TooLarge));
        assert_eq!(cause(Code::Unknown, "etcdserver: request is too large"), Some(Cause::TooLarge));
        assert_eq!(cause(Code::ResourceExhausted, "grpc: received message larger than max (9 vs. 8)"), Some(Cause::TooLarge));
        assert_eq!(cause(Code::NotFound, "etcdserver: requested lease not found"), Some(Cause::LeaseNotFound));
        assert_eq!(cause(Code::NotFound, "lease not found"), Some(Cause::LeaseNotFound));
        for code in [Code::Unavailable, Code::FailedPrecondition, Code::Unknown] {
            assert_eq!(cause(code, "etcdserver: rpc not supported for learner"), Some(Cause::Learner), "{code:?}");
        }
        assert_eq!(cause(Code::Unavailable, "etcdserver: request is too large"), None);
        assert_eq!(cause(Code::FailedPrecondition, "etcdserver: can only promote a learner member"), None);
    }

    #[test]
    fn a_quoted_error_has_its_causes_in_the_order_of_the_table() {
        let cases: [(&str, &[Cause]); 5] = [
            ("rpc error: code = Unauthenticated desc = etcdserver: invalid auth token", &[Cause::TokenNotAccepted]),
            ("etcdserver: request timed out, possibly due to previous leader failure", &[Cause::Election, Cause::Timeout]),
            ("etcdserver: request timed out, possibly due to connection lost", &[Cause::Timeout]),
            ("the stock could not be read: tcp connect error: Too many open files", &[Cause::OpenFiles, Cause::Connection]),
            ("accept: too many open files", &[]),
        ];
        for (text, causes) in cases {
            assert_eq!(causes_in(text).collect::<Vec<_>>(), causes, "{text}");
        }
    }

    #[test]
    fn an_api_error_is_known_by_its_whole_text() {
        assert_eq!(api_error("etcdserver: key not found"), Some(ApiError::KeyNotFound));
        assert_eq!(api_error(ApiError::LEASE_GONE), Some(ApiError::LeaseNotFound));
        for other in ["", "etcdserver: no leader", "rpc error: etcdserver: key not found"] {
            assert_eq!(api_error(other), None, "{other}");
        }
    }
}
