//! What keeps a member of etcd 3.5 from being upgraded to 3.6. A restore erases all of it, so that no run could show it.
//!
//! etcd 3.6 has no v2 store. It refuses v2 content, and it takes the membership from the database, which 3.5 wrote and never read.

use ticketcd_base::settings::units::ReleaseLine;

use super::Destination;
use super::database::Database;
use super::error::Blocker;
use super::raft::{RaftState, V2Request};

const WITHOUT_V2: ReleaseLine = ReleaseLine { major: 3, minor: 6 };
/// With this flag etcd 3.6 ignores the content of the v2 store, but not the requests in the WAL.
const SKIP_CHECK: &str = "--v2-deprecation=write-only-skip-check";

/// The blockers in the files of a member, if its cluster goes from before 3.6 to 3.6 or later.
pub(super) fn find(database: &Database, raft: &RaftState, destination: Destination<'_>) -> Vec<Blocker> {
    let from = database.line.unwrap_or_else(|| destination.etcd.version.line());
    let reaches = destination.later.iter().chain([destination.etcd]).any(|etcd| etcd.version.line() >= WITHOUT_V2);
    if from >= WITHOUT_V2 || !reaches {
        return Vec::new();
    }
    let mut blockers = Vec::new();
    if let Some(path) = raft.v2_content.first().filter(|_| !destination.flags.iter().any(|flag| flag == SKIP_CHECK)) {
        blockers.push(Blocker::V2Content { first: key_of(path).to_owned() });
    }
    // The way from 3.4 leads through a release of 3.5 that repairs the membership. And 3.4 logs a v2 read for each check of its health.
    let is_last_step = from.minor + 1 == WITHOUT_V2.minor;
    let requests: Vec<&V2Request> = raft.v2_requests.iter().filter(|request| is_last_step || request.method != "QGET").collect();
    // One with a key is easier to trace to its client.
    if let Some(V2Request { method, path }) = requests.iter().min_by_key(|request| request.path.is_empty()) {
        let first = format!("{method} {}", key_of(path)).trim_end().to_owned();
        blockers.push(Blocker::V2Requests { count: requests.len() as u64, first });
    }
    for member in database.members.iter().filter(|_| raft.has_wal && is_last_step) {
        let name = member.name.clone();
        if !raft.members.contains(&member.id) {
            blockers.push(Blocker::StaleMember { id: member.id, name });
        } else if member.is_learner && raft.voters.contains(&member.id) {
            blockers.push(Blocker::LostPromotion { id: member.id, name });
        }
    }
    blockers
}

/// A path of the v2 store as its clients know it.
fn key_of(path: &str) -> &str {
    path.strip_prefix("/1").unwrap_or(path)
}
