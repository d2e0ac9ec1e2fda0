//! After a restart, a member's log ends where its WAL does: with nothing lost that it had synced, and nothing back that it had overwritten.
//!
//! No message shows that, because a member with a wrong log loses the pre-vote. But Raft logs the end of the log that it starts with.

use ticketcd_history::member_log::{RAFT_STARTED, STARTING};
use ticketcd_history::protocol::{LogPosition, WalRecord};
use ticketcd_history::{MemberIndex, Nanos};

use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::End;
use crate::core::member_log::messages;
use crate::core::verdict::Anomaly;

pub(super) static WRONG_LOG_AFTER_RESTART: AnomalyKind =
    AnomalyKind::new("wrong_log_after_restart", "A member restarted with a different Raft log than it had synced to its WAL.");

/// What one member's WAL held each time that its process ended.
#[derive(Default)]
pub(super) struct Restarts {
    /// The last entry that it synced, unless a snapshot covers that.
    last: Option<LogPosition>,
    exits: Vec<Exit>,
}

struct Exit {
    at: Nanos,
    /// `None` if the log ends at a snapshot. etcd then reads back any later entries that the WAL has ever held, because only an entry after
    /// the snapshot cuts them off (`ReadAll` in `wal.go`).
    synced: Option<LogPosition>,
    /// The entries that were written and never synced. The next process may have read any number of them.
    unsynced: Vec<LogPosition>,
}

impl Restarts {
    pub(super) fn synced(&mut self, records: &[WalRecord]) {
        for record in records {
            match *record {
                WalRecord::Entry(entry) => self.last = Some(entry.position),
                WalRecord::HardState { .. } => {}
                // A new WAL begins with an empty snapshot.
                WalRecord::Snapshot(snapshot) => self.last = self.last.filter(|last| (1..last.index).contains(&snapshot.index)),
            }
        }
    }

    pub(super) fn exited(&mut self, at: Nanos) {
        self.exits.push(Exit { at, synced: self.last, unsynced: Vec::new() });
    }

    pub(super) fn recovered(&mut self, records: &[WalRecord]) {
        let Some(exit) = self.exits.last_mut() else { return };
        for record in records {
            match *record {
                WalRecord::Entry(entry) => exit.unsynced.push(entry.position),
                WalRecord::HardState { .. } => {}
                WalRecord::Snapshot(_) => exit.synced = None,
            }
        }
    }

    /// Compares each start in the member's log with the exit before it. Returns how many starts were compared, or `None` if the member was
    /// restarted and its log does not show Raft's starts.
    pub(super) fn check(&self, member: MemberIndex, end: &End<'_>, anomalies: &mut Anomalies) -> Option<u64> {
        let is_start = |line: &str| line.contains(STARTING) || line.contains(RAFT_STARTED);
        let logged = messages(end, end.info.members.get(member.index())?, is_start);
        let mut processes = 0;
        let mut compared = 0;
        for message in &logged {
            let Some(Start { term, last }) = parse_start(&message.text) else {
                processes += 1;
                continue;
            };
            // The system's clock can be set, and a process can be killed before it logs anything, so the time and the count must agree.
            let earlier_exits = self.exits.iter().filter(|exit| exit.at < message.at).count();
            let has_new_disk = term == 0;
            if earlier_exits + 1 != processes || has_new_disk {
                continue;
            }
            let Some(Exit { synced: Some(synced), unsynced, .. }) = self.exits[..earlier_exits].last() else { continue };
            compared += 1;
            if last != *synced && !unsynced.contains(&last) {
                anomalies.add(&WRONG_LOG_AFTER_RESTART, message.at, describe(member, *synced, last, message.line));
            }
        }
        (!logged.is_empty() || self.exits.len() < 2).then_some(compared)
    }
}

/// The state that Raft starts with.
struct Start {
    term: u64,
    last: LogPosition,
}

/// Reads `newRaft 8e9e05c52164694d [peers: [], term: 2, commit: 9, applied: 0, lastindex: 9, lastterm: 2]`.
fn parse_start(message: &str) -> Option<Start> {
    let field = |name: &str| message.split([',', ']']).find_map(|part| part.trim().strip_prefix(name)?.parse().ok());
    Some(Start { term: field("term: ")?, last: LogPosition { term: field("lastterm: ")?, index: field("lastindex: ")? } })
}

fn describe(member: MemberIndex, synced: LogPosition, started: LogPosition, line: u64) -> Anomaly {
    let harm = if started.index > synced.index {
        "It has entries that were overwritten, or that it never wrote, so it can vote and replicate by a log that no leader has."
    } else {
        "It has lost entries that it may have acknowledged, so a committed write can be lost."
    };
    let explanation = vec![
        format!("When {} stopped, the synced log in its WAL ended with entry {} of term {}.", member.name(), synced.index, synced.term),
        format!("It restarted with a log that ends with entry {} of term {} (line {line} of its log).", started.index, started.term),
        harm.to_owned(),
    ];
    Anomaly { severity: started.index.abs_diff(synced.index).max(1), ..Anomaly::of_member(member, explanation) }
}
