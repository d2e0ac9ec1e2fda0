//! A member's Raft state, from its page `/debug/vars`. Unlike a `Status` response, it has the leader and the term of one moment.

use serde::Deserialize;

use super::endpoint::{Endpoint, Security};
use super::page;

/// The page has a few kilobytes, more after many garbage collections.
const PAGE_BYTES_MAX: u64 = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RaftState {
    /// 0 without a leader.
    pub(super) leader_id: u64,
    pub(super) term: u64,
    pub(super) applied_index: u64,
}

#[derive(Deserialize)]
struct Variables {
    #[serde(rename = "raft.status")]
    raft: RaftVariable,
}

#[derive(Deserialize)]
struct RaftVariable {
    /// In hexadecimal.
    lead: String,
    term: u64,
    applied: u64,
}

impl RaftState {
    /// `None` if the member does not serve the page at its client address.
    pub(super) async fn read(endpoint: &Endpoint, security: &Security) -> Option<Self> {
        Self::parse(&page::get(endpoint, security, "/debug/vars", PAGE_BYTES_MAX).await.ok()?)
    }

    fn parse(page: &str) -> Option<Self> {
        let Variables { raft } = serde_json::from_str(page).ok()?;
        Some(Self { leader_id: u64::from_str_radix(&raft.lead, 16).ok()?, term: raft.term, applied_index: raft.applied })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_of_variables_has_the_state_of_raft() {
        let page = r#"{"cmdline": ["etcd"], "raft.status": {"id":"b5179d13d0285315","term":2,"vote":"b5179d13d0285315","commit":4,
            "lead":"b5179d13d0285315","raftState":"StateLeader","applied":4,"progress":{},"leadtransferee":"0"}}"#;
        assert_eq!(RaftState::parse(page), Some(RaftState { leader_id: 0xb517_9d13_d028_5315, term: 2, applied_index: 4 }));
    }
}
