//! The members of an existing cluster that a run did not use.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A member of an existing cluster that the run did not use directly. Its data was not compared with the others'.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeftOutMember {
    /// Its name in the cluster. It is empty if the member has never started, or if the user may not read the member list.
    pub name: String,
    /// Its id in hexadecimal, as `etcdctl member list` prints it.
    pub id: String,
    /// The client URLs that it advertises.
    pub client_urls: Vec<String>,
    /// Why it was left out.
    pub reason: LeftOutReason,
}

/// Why a member was left out of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LeftOutReason {
    /// It was down, not ready or unreachable when the run began.
    Unreachable,
    /// It is a learner, which serves no writes.
    Learner,
    /// The run went through a load balancer or a proxy, which may or may not have led to this member.
    BehindGateway,
    /// No endpoint led to it, and the user may not read its address from the member list.
    NotNamed,
    /// The cluster has more voting members than a run can use.
    TooMany,
}
