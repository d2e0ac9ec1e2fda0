//! A member's Raft state, from its page `/debug/vars`. Unlike a `Status` response, it has the leader and the term of one moment.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::endpoint::{Endpoint, Security};
use super::page;

/// The page has a few kilobytes, more after many garbage collections.
const PAGE_BYTES_MAX: u64 = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RaftState {
    /// 0 if the page does not show it.
    member_id: u64,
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
    #[serde(default)]
    id: String,
    /// In hexadecimal.
    lead: String,
    term: u64,
    applied: u64,
    /// By member id, in hexadecimal. Only the leader has entries.
    #[serde(default)]
    progress: BTreeMap<String, IgnoredAny>,
}

/// The ids of all members, including learners. Empty unless this member is the leader and serves the page at its client address.
pub(super) async fn member_ids(endpoint: &Endpoint, security: &Security) -> Vec<u64> {
    let page = page::get(endpoint, security, "/debug/vars", PAGE_BYTES_MAX).await.ok();
    page.and_then(|page| parse_member_ids(&page)).unwrap_or_default()
}

fn parse_member_ids(page: &str) -> Option<Vec<u64>> {
    let Variables { raft } = serde_json::from_str(page).ok()?;
    raft.progress.keys().map(|id| u64::from_str_radix(id, 16).ok()).collect()
}

impl RaftState {
    /// `None` if the member does not serve the page at its client address, or if another member responds there.
    pub(super) async fn read(endpoint: &Endpoint, security: &Security) -> Option<Self> {
        let state = Self::parse(&page::get(endpoint, security, "/debug/vars", PAGE_BYTES_MAX).await.ok()?)?;
        security.known_members.admits(endpoint, state.member_id).then_some(state)
    }

    fn parse(page: &str) -> Option<Self> {
        let Variables { raft } = serde_json::from_str(page).ok()?;
        let member_id = u64::from_str_radix(&raft.id, 16).unwrap_or(0);
        Some(Self { member_id, leader_id: u64::from_str_radix(&raft.lead, 16).ok()?, term: raft.term, applied_index: raft.applied })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_of_variables_has_the_state_of_raft() {
        let page = r#"{"cmdline": ["etcd"], "raft.status": {"id":"b5179d13d0285315","term":2,"vote":"b5179d13d0285315","commit":4,
            "lead":"b5179d13d0285315","raftState":"StateLeader","applied":4,"progress":{},"leadtransferee":"0"}}"#;
        let id = 0xb517_9d13_d028_5315;
        assert_eq!(RaftState::parse(page), Some(RaftState { member_id: id, leader_id: id, term: 2, applied_index: 4 }));
    }

    #[test]
    fn the_page_of_the_leader_has_the_ids_of_all_members() {
        let page = r#"{"raft.status": {"term":2,"lead":"a","applied":4,"progress":{"a":{"match":4},"1f":{"match":0}}}}"#;
        assert_eq!(parse_member_ids(page), Some(vec![0x1f, 0xa]));
    }
}
