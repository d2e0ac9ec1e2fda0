//! Why an order is rejected: a cause that can be counted, and the details in words. Nothing was written.

use ticketcd_client::etcd::CallError;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::code::Code;

use super::stock::ReadError;

/// The outcome of an order that is rejected for something other than too few tickets.
pub fn rejected(cause: RejectionCause, reason: impl Into<String>) -> OrderOutcome {
    OrderOutcome::Rejected { reason: reason.into(), cause }
}

/// The outcome of an order whose transaction etcd refused.
pub fn refused(error: &CallError) -> OrderOutcome {
    rejected(cause_of(error), error.to_string())
}

fn cause_of(error: &CallError) -> RejectionCause {
    match Code::from_name(&error.code) {
        Some(Code::Unavailable | Code::NoMember) => RejectionCause::Unavailable,
        Some(Code::NearQuota | Code::Unconfirmed) => RejectionCause::HeldBack,
        Some(code) if code.is_timeout() => RejectionCause::TimedOut,
        _ => RejectionCause::RefusedByEtcd,
    }
}

impl From<ReadError> for OrderOutcome {
    fn from(error: ReadError) -> Self {
        let cause = if let ReadError::NoResponse(call) = &error { cause_of(call) } else { RejectionCause::UnreadableValue };
        rejected(cause, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_a_request_is_counted_by_its_code() {
        let cause = |code: &str| {
            let error = CallError { code: code.to_owned(), message: "details".to_owned() };
            let OrderOutcome::Rejected { reason, cause } = ReadError::from(error).into() else { panic!("not rejected") };
            assert!(reason.contains("details"), "{reason}");
            cause
        };
        assert_eq!(cause("Unavailable"), RejectionCause::Unavailable);
        assert_eq!(cause("Unconfirmed"), RejectionCause::HeldBack);
        assert_eq!(cause("Timeout"), RejectionCause::TimedOut);
        assert_eq!(cause("ResourceExhausted"), RejectionCause::RefusedByEtcd);
        assert_eq!(cause("PermissionDenied"), RejectionCause::RefusedByEtcd);
    }
}
