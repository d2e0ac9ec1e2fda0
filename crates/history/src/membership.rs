//! etcd's cluster service, as requests and responses.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;

/// A request to the cluster service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MembershipRequest {
    /// A member is added.
    Add { peer_urls: Vec<String>, is_learner: bool },
    /// A member is removed.
    Remove { id: u64 },
    /// A member's peer URLs are changed.
    Update { id: u64, peer_urls: Vec<String> },
    /// All members.
    List { linearizable: bool },
    /// A learner becomes a voting member.
    Promote { id: u64 },
}

recorded!(enum MembershipRequest {
    0 => Add { peer_urls, is_learner }, 1 => Remove { id }, 2 => Update { id, peer_urls }, 3 => List { linearizable }, 4 => Promote { id },
});

/// A member, as the cluster knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterMember {
    pub id: u64,
    /// Its name; empty before it has started.
    pub name: String,
    /// Where its peers reach it.
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

recorded!(ClusterMember { id, name, peer_urls, client_urls, is_learner });

/// What the cluster service returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipResponse {
    /// The id of the member that was added; none when none was.
    pub added: Option<u64>,
    /// All members, after the change.
    pub members: Vec<ClusterMember>,
}

recorded!(MembershipResponse { added, members });
