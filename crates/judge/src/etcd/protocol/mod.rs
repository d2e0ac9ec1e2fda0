//! The checks of the Raft protocol and of the WAL. They detect a broken rule when it is broken, before a fault turns it into harm.
//!
//! Most rules say that an effect has its cause earlier in the history. A link proxy may read a message long after it was sent, so the rules
//! ask whether the cause has *ever* occurred: a delay can hide a violation, and cannot create one.

mod driver_responses;
pub mod durability;
mod election;
mod quorum;
pub mod raft;
mod read_index;
mod replication;
mod restarts;
mod sequence;
mod snapshots;
mod synced_writes;
#[cfg(test)]
mod tests;
mod trace;
pub mod walkthrough;

use ticketcd_history::run_info::RunInfo;

use crate::core::shared_cluster::SharedScope;

const IF_SHARED: SharedScope = SharedScope::NotPossible("the members' traffic and disks are not recorded");

/// Whether the record must contain Raft messages. A single member sends none.
fn expects_messages(info: &RunInfo) -> bool {
    info.testbed.records_protocol && info.members.len() > 1
}

const NO_MESSAGES: &str = "The protocol was to be recorded, but no message between the members was seen.";
