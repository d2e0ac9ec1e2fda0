//! The error of connecting, and of calls that are not recorded.

use std::time::Duration;

use ticketcd_base::printable;

use super::connect_failure::ConnectFailure;
use super::endpoint::Endpoint;
use super::errors::{self, Cause};
use super::fit::InvalidResponse;
use super::known_members::OtherMember;
use super::tls::CredentialError;

/// A client could not be made, or a call that is not part of the record failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("the cluster has no endpoint")]
    NoEndpoint,
    /// A certificate or key cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    #[error("cannot connect to {endpoint}: {failure}. {}", failure.next_step())]
    NotConnected { endpoint: Endpoint, failure: ConnectFailure },
    /// The member responded with an error, or the connection broke. `code` is the name of the gRPC code.
    #[error("{endpoint} returned {}: {}", printable::cell(code), printable::cell(message))]
    Call { endpoint: Endpoint, code: String, message: String },
    #[error("the response of {endpoint} does not fit the request: {invalid}")]
    InvalidResponse { endpoint: Endpoint, invalid: InvalidResponse },
    #[error("no response from the member at {endpoint}: {other}")]
    OtherMember { endpoint: Endpoint, other: OtherMember },
    #[error("{endpoint} did not respond within {} ms", after.as_millis())]
    Timeout { endpoint: Endpoint, after: Duration },
}

impl ClientError {
    /// Its cause, for the errors that the program tells apart.
    pub fn cause(&self) -> Option<Cause> {
        match self {
            Self::Call { code, message, .. } => errors::cause(code, message),
            _ => None,
        }
    }

    /// Whether a member responded, and refused the request itself: it concerns the user or the request, not the member.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Call { code, .. } if errors::is_refusal(code))
    }

    pub(super) fn from_etcd(endpoint: &Endpoint, error: &etcd_client::Error) -> Self {
        let (code, message) = errors::describe(error);
        Self::Call { endpoint: endpoint.clone(), code, message }
    }
}
