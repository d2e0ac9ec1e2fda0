//! Availability probes: valid requests of every kind, sent through each member of a healthy cluster.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::generated::GeneratedRequest;
use crate::{MemberIndex, Nanos};

/// How often a probe is attempted before it counts as failing.
pub const ATTEMPTS: usize = 3;

/// A [`ProbeFailure::request`] that fails by succeeding.
pub const FORGED_TOKEN: &str = "A range request with a forged token";
/// The other one.
pub const NO_TOKEN: &str = "A range request without a token";

/// One attempt of a probe has ended. A probe is a few requests that belong together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeAttempt {
    pub member: MemberIndex,
    pub at: Nanos,
    /// The name of the probe, such as `leases`.
    pub probe: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<ProbeFailure>>,
    /// Set if the probe is a single generated request. It is then named after its method, and is sent only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<Box<GeneratedRequest>>,
}

recorded!(ProbeAttempt { member, at, probe; failure, generated });

/// The request at which an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeFailure {
    /// In words, such as `LeaseGrant`.
    pub request: String,
    pub error: String,
    /// `None` if the control requests failed too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<Control>,
}

recorded!(ProbeFailure { request, error; control });

/// Right after a failure, the member reported its status and the cluster committed a write. If both were quick, the failure is not the
/// fault of a slow machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Control {
    /// How long both took together.
    pub took: Nanos,
    /// The Raft term of the write.
    pub term: u64,
}

recorded!(Control { took, term });
