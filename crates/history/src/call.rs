//! Calls: a request, when it was sent, and what came back.

use serde::{Deserialize, Serialize};

use crate::annotation::Purpose;
use crate::api_error::ApiError;
use crate::code::Code;
use crate::coding::recorded;
use crate::request::{KeyValue, RangeResponse, Request, Response, ResponseBody};
use crate::{MemberIndex, Nanos, OrderKey, error_table};

/// A call within a run: the worker that made it, and its sequence number there, from 1. A worker is one task:
/// its calls follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallId {
    pub worker: u32,
    /// The worker's own count, from 1, without gaps.
    pub sequence: u32,
}

recorded!(CallId { worker, sequence });

/// A request, recorded before it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invoke {
    pub id: CallId,
    /// The member it is sent to.
    pub member: MemberIndex,
    pub sent: Nanos,
    pub purpose: Purpose,
    /// An annotation: the orders it would execute. None for a read, several for a batch.
    pub orders: Vec<OrderKey>,
    pub request: Request,
}

recorded!(Invoke { id, member, sent, purpose, orders, request });

/// What came back, or that nothing did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Return {
    pub id: CallId,
    /// When it came back, or was given up.
    pub done: Nanos,
    /// What came back.
    pub outcome: CallOutcome,
    /// Whether a client with failover sends the request again, as the worker's next call. The application does not see this outcome.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retried: bool,
}

recorded!(Return { id, done, outcome; retried });

/// How a call ended. A `code` is the name of a [`Code`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallOutcome {
    /// etcd carried the request out.
    Ok(Response),
    /// Refused, and by the table of errors nothing was written. The ledger checks that on every member all the same.
    Refused { code: String, message: String },
    /// It may or may not have happened.
    Unknown { code: String, message: String },
}

recorded!(enum CallOutcome { 0 => Ok(value), 1 => Refused { code, message }, 2 => Unknown { code, message } });

impl CallOutcome {
    /// Like a clone, but the keys and values of a range stay [parts of their buffer](KeyValue::share).
    pub fn share(&self) -> Self {
        let Self::Ok(response @ Response { body: ResponseBody::Range(range), .. }) = self else { return self.clone() };
        let body = ResponseBody::Range(RangeResponse { kvs: range.kvs.iter().map(KeyValue::share).collect(), ..*range });
        Self::Ok(Response { body, ..*response })
    }

    /// The code of a call that its client gave up: it is no gRPC code.
    pub const TIMEOUT: &str = Code::Timeout.name();

    /// The code of a call whose response the protocol does not allow: it is no gRPC code either.
    pub const MALFORMED: &str = Code::Malformed.name();

    /// The code of a call that a client with failover gave up because no member was ready. It was not sent to the member that it names.
    pub const NO_MEMBER: &str = Code::NoMember.name();

    /// The code of a write that was not sent, because a member of an existing cluster had no room for it.
    pub const NEAR_QUOTA: &str = Code::NearQuota.name();

    /// How a call ends when the fault `lose_responses` hits it. The text must not tell the client whether the request was applied.
    pub fn lost() -> Self {
        Self::Unknown { code: Code::Unavailable.name().to_owned(), message: "a fault dropped the response".to_owned() }
    }

    /// The error, if it is one with which a working etcd responds to the request itself.
    pub fn api_error(&self) -> Option<ApiError> {
        match self {
            Self::Ok(_) => None,
            Self::Refused { message, .. } | Self::Unknown { message, .. } => error_table::api_error(message),
        }
    }

    /// The cause of its error, if the table of errors knows one.
    pub fn cause(&self) -> Option<error_table::Cause> {
        match self {
            Self::Ok(_) => None,
            Self::Refused { code, message } | Self::Unknown { code, message } => error_table::cause(Code::from_name(code)?, message),
        }
    }

    /// Whether there was no response in time.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Unknown { code, .. } if Code::from_name(code).is_some_and(Code::is_timeout))
    }
}
