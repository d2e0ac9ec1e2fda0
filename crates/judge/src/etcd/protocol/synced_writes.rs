//! The recent writes in one member's WAL, in bounded memory.

use rustc_hash::FxHashMap;
use ticketcd_history::Nanos;
use ticketcd_history::protocol::{Command, Entry};

/// At least this many writes are remembered, and at most twice as many.
const GENERATION: usize = 50_000;

#[derive(Default)]
pub(super) struct SyncedWrites {
    /// When each was last synced.
    newer: FxHashMap<Command, Nanos>,
    older: FxHashMap<Command, Nanos>,
    forgotten_until: Option<Nanos>,
    last_entry_at: Option<Nanos>,
}

impl SyncedWrites {
    pub(super) fn add(&mut self, entry: &Entry, at: Nanos) {
        self.last_entry_at = Some(at);
        if let Some(write @ Command::Write(_)) = entry.command {
            self.newer.insert(write, at);
        }
        if self.newer.len() >= GENERATION {
            let forgotten = std::mem::replace(&mut self.older, std::mem::take(&mut self.newer));
            self.forgotten_until = forgotten.into_values().max();
        }
    }

    /// Whether any entry was decoded as a write. Otherwise the absence of one proves nothing.
    pub(super) fn has_decoded(&self) -> bool {
        !self.newer.is_empty() || !self.older.is_empty()
    }

    /// Whether the entry of a write may have been synced since it was sent. Without a command, any entry may be its own.
    pub(super) fn may_have(&self, write: Option<Command>, sent: Nanos) -> bool {
        let synced_at = match write {
            Some(write) => self.newer.get(&write).or_else(|| self.older.get(&write)).copied().or(self.forgotten_until),
            None => self.last_entry_at,
        };
        synced_at.is_some_and(|at| at >= sent)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::protocol::LogPosition;

    use super::*;

    #[test]
    fn a_write_that_may_be_forgotten_counts_as_synced() {
        let mut writes = SyncedWrites::default();
        let count = 3 * GENERATION as u64;
        for at in 1..=count {
            writes.add(&Entry { position: LogPosition::default(), hash: 0, is_conf_change: false, command: Some(Command::Write(at)) }, at);
        }
        assert!(writes.newer.len() + writes.older.len() <= 2 * GENERATION);
        assert!((1..=count).all(|sent| writes.may_have(Some(Command::Write(sent)), sent)));
        assert!(!writes.may_have(Some(Command::Write(0)), count));
    }
}
