//! Requests that were generated from etcd's protobuf schema, each with what etcd's rules say about it and what came of it.

use serde::{Deserialize, Serialize};

use crate::MemberIndex;
use crate::coding::recorded;

/// The [`probe`](crate::probe::ProbeAttempt::probe) of the last step, which compares the cluster's state before and after a restart.
pub const RESTART: &str = "restart";
/// The name of the probe that asks for the health page after the alarms have changed.
pub const HEALTH: &str = "/health";

/// A generated request, or the restart that follows the last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GeneratedRequest {
    /// The method and the fields, such as `LeaseGrant { TTL: -1 }`. Long values are abbreviated.
    pub text: String,
    pub validity: Validity,
    pub reply: Reply,
    pub effect: Effect,
    /// The known bug that the request triggers on this release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_bug: Option<String>,
}

recorded!(GeneratedRequest { text, validity, reply, effect; known_bug });

/// What etcd's rules say about a request, in the state that the cluster had before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    Valid,
    /// The reason is a clause, such as `the key is empty`.
    Invalid {
        reason: String,
    },
    /// etcd may accept or reject it.
    Unspecified,
}

recorded!(enum Validity { 0 => Valid, 1 => Invalid { reason }, 2 => Unspecified });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Succeeded,
    Rejected {
        error: String,
    },
    /// There was no response, or an error that says nothing about the request, such as a change of leader.
    Inconclusive {
        error: String,
    },
    /// The request was not sent.
    Withheld,
}

recorded!(enum Reply { 0 => Succeeded, 1 => Rejected { error }, 2 => Inconclusive { error }, 3 => Withheld });

/// The state of the cluster after a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Nothing contradicts the reply.
    Consistent,
    /// The state or the response is not what it should be. The difference is a clause.
    Wrong {
        difference: String,
    },
    Exited {
        member: MemberIndex,
    },
    /// The state is not known, so no further request was sent. The reason is a clause.
    Unknown {
        reason: String,
    },
}

recorded!(enum Effect { 0 => Consistent, 1 => Wrong { difference }, 2 => Exited { member }, 3 => Unknown { reason } });

impl GeneratedRequest {
    /// Whether nothing went wrong. Otherwise the request is the last one, because any later anomaly could be its consequence.
    pub fn is_in_order(&self) -> bool {
        let is_misjudged = matches!(
            (&self.validity, &self.reply),
            (Validity::Valid, Reply::Rejected { .. }) | (Validity::Invalid { .. }, Reply::Succeeded)
        );
        !is_misjudged && self.effect == Effect::Consistent
    }
}
