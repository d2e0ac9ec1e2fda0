//! Turns the errors of `etcd-client` into recorded outcomes, by the [`error_table`], and decides what a client does about them.

use std::time::Duration;

use etcd_client::Error;
use ticketcd_base::printable;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::error_table;
pub use ticketcd_history::error_table::{Cause, Effect, etcd_texts};
use ticketcd_history::request::{Request, Response};
use ticketcd_wire::transport::TransportError;
use tonic::Status;

use super::connect_failure::ConnectFailure;

/// The cause of an error, by the name of its code and its message.
pub fn cause(code: &str, message: &str) -> Option<Cause> {
    error_table::cause(Code::from_name(code)?, message)
}

fn code_of(status: &Status) -> Code {
    Code::from_number(status.code().into())
}

/// Whether a request was rejected because its token is not accepted.
pub(super) fn is_token_refused(error: &Error) -> bool {
    let Error::GRpcStatus(status) = error else { return false };
    error_table::cause(code_of(status), status.message()) == Some(Cause::TokenNotAccepted)
}

/// Whether a watch was rejected because the token of its stream is not accepted. The reason is a gRPC error as Go prints it.
pub(super) fn is_watch_token_refused(reason: &str) -> bool {
    error_table::causes_in(reason).any(|cause| cause == Cause::TokenNotAccepted)
}

/// Whether a lock failed because the member rejected the watch with which it waits there, rather than a request with its own token.
pub(super) fn is_lock_watch_refused(message: &str) -> bool {
    message.starts_with("rpc error: ") && is_watch_token_refused(message)
}

/// Whether an error is a refusal of the user or the request, by the name of its code: another member would refuse it, too.
pub fn is_refusal(code: &str) -> bool {
    Code::from_name(code).is_some_and(Code::is_refusal)
}

/// Whether an error states that the server does not implement the request, by the name of its code. Stores that are not etcd state it in
/// their own words, and not always with the code for it.
pub fn is_unsupported(code: &str, message: &str) -> bool {
    match Code::from_name(code) {
        Some(Code::Unimplemented) => true,
        Some(Code::InvalidArgument | Code::Unknown) => states_unsupported(message),
        _ => false,
    }
}

/// The same for a text without a code, such as the reason for which a watch was rejected.
pub(super) fn states_unsupported(message: &str) -> bool {
    let has_words = ["unsupported", "not supported", "not implemented"].iter().any(|words| message.contains(words));
    has_words && !etcd_texts().any(|text| message.ends_with(text))
}

/// The outcome of a call that was given up.
pub(super) fn timed_out(timeout: Duration) -> CallOutcome {
    CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: format!("no response within {} ms", timeout.as_millis()) }
}

/// Classes what `etcd-client` returned for a request.
pub fn classify(request: &Request, error: &Error) -> CallOutcome {
    let (code, message) = describe(error);
    let effect = match error {
        Error::GRpcStatus(status) if TransportError::from_status(status).is_some_and(TransportError::is_unprocessed) => Effect::None,
        Error::GRpcStatus(status) => error_table::effect(request, code_of(status), status.message()),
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
    classify(request, &Error::GRpcStatus(Status::new(code.into(), message)))
}

/// The name of an error's gRPC code, or of its kind where it has none, and its message: the reason where connecting failed.
pub(super) fn describe(error: &Error) -> (String, String) {
    let (code, message) = match error {
        Error::GRpcStatus(status) => (code_of(status), status.message().to_owned()),
        other => (Code::Client, other.to_string()),
    };
    (code.name().to_owned(), message)
}

/// Why there was no connection to send a request on, if that is what the error is.
pub(super) fn connect_failure(error: &Error) -> Option<&ConnectFailure> {
    let Error::GRpcStatus(status) = error else { return None };
    let TransportError::NotConnected(cause) = TransportError::from_status(status)? else { return None };
    cause.downcast_ref()
}

/// etcd refused a request, or its response was lost. For a read the two are the same: nothing was written. Its text is one line, whatever
/// the endpoint wrote.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", printable::cell(code), printable::cell(message))]
pub struct CallError {
    /// Name of the gRPC code.
    pub code: String,
    pub message: String,
}

impl CallError {
    /// The response to a request that writes nothing.
    ///
    /// # Errors
    /// When it was refused, or got no response.
    pub fn response(outcome: CallOutcome) -> Result<Response, Self> {
        match outcome {
            CallOutcome::Ok(response) => Ok(response),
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
    use ticketcd_history::request::Put;

    use super::*;

    fn put() -> Request {
        Request::Put(Put::default())
    }

    /// Histories store the names that `tonic` gives to the codes.
    #[test]
    fn every_grpc_code_keeps_its_recorded_name() {
        for number in -1..=20 {
            let name = format!("{:?}", tonic::Code::from_i32(number));
            assert_eq!(Code::from_number(number).name(), name);
            assert_eq!(Code::from_name(&name), Some(Code::from_number(number)));
        }
    }

    #[test]
    fn a_connection_failure_is_definite_only_before_the_request_is_sent() {
        let outcome = |error: TransportError| classify(&put(), &Error::GRpcStatus(error.into()));
        assert!(matches!(outcome(TransportError::NotSent), CallOutcome::Refused { .. }));
        assert!(matches!(outcome(TransportError::Closed), CallOutcome::Unknown { .. }));
    }

    #[test]
    fn what_is_wrong_before_sending_is_definite() {
        let refused = classify(&put(), &Error::InvalidArgs("no".to_owned()));
        assert!(matches!(refused, CallOutcome::Refused { .. }));
        let unknown = classify(&put(), &Error::Internal("broken".to_owned()));
        assert!(matches!(unknown, CallOutcome::Unknown { .. }));
    }
}
