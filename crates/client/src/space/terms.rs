//! How much of a quota ticketcd may use, and the terms on which one process may write.

use serde::{Deserialize, Serialize};
use ticketcd_history::Revision;

/// The quota of a member that rejects no write.
pub const NO_QUOTA: u64 = u64::MAX;
/// etcd's own default, in bytes.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// This many windows fit between a ceiling and the quota. Runs cannot see each other's unconfirmed writes, so that margin has to hold
/// those of four other runs. Each can have one window unconfirmed, one that just missed a commit, and two stuck in paused members.
/// A member that commits less often than every few seconds adds one more, so the promise for several runs leaves such members out.
pub(super) const WINDOWS_IN_MARGIN: u64 = 16;
/// A smaller window might fit into the pages that are in use already, so that its commit would never show in a size.
pub(super) const WINDOW_BYTES_MIN: u64 = 64 << 10;

/// The size of a member's database at which it rejects writes, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota(pub u64);

impl Quota {
    /// The quota that is `known`, or else etcd's default. `None` if the member has no quota, or has outgrown the default.
    pub fn of(known: Option<u64>, database_bytes: u64) -> Option<Self> {
        let assumed = (database_bytes < DEFAULT_QUOTA).then_some(DEFAULT_QUOTA);
        known.or(assumed).filter(|quota| *quota != NO_QUOTA).map(Self)
    }

    /// The ceiling for a load and its clean-up together: 90%. The rest is for other clients.
    pub fn planned_max(self) -> u64 {
        self.0 - self.0 / 10
    }

    /// The ceiling for deletions, and for the few writes that finish a run: 95%.
    pub fn hard_max(self) -> u64 {
        self.0 - self.0 / 20
    }

    /// The window for writes that may go up to a ceiling.
    pub(super) fn window_bytes(self, ceiling: u64) -> u64 {
        ((self.0 - ceiling) / WINDOWS_IN_MARGIN).max(WINDOW_BYTES_MIN)
    }
}

/// What may be added to the database, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// What is left below the ceiling of the fullest member.
    pub room: u64,
    /// How much may be unconfirmed at a time: sent, but not known to be committed.
    pub window: u64,
}

impl Limit {
    pub(super) const NONE: Self = Self { room: u64::MAX, window: u64::MAX };

    /// The limit that respects both.
    pub(super) fn and(self, other: Self) -> Self {
        Self { room: self.room.min(other.room), window: self.window.min(other.window) }
    }

    fn shared_by(self, processes: u64) -> Self {
        Self { room: self.room / processes, window: self.window / processes }
    }
}

/// The terms on which a process may write. They describe a state, so it does no harm if a driver receives the same terms twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    pub writes: Limit,
    pub deletions: Limit,
    /// The revision at which a member was last seen to commit. Writes up to it leave the window, although the last of them may have
    /// missed that commit.
    pub committed: Revision,
    /// The room certainly accounts for all writes up to this revision.
    pub included: Revision,
}

impl Terms {
    /// The terms where no member has a quota, or none reports its size.
    pub const UNLIMITED: Self = Self { writes: Limit::NONE, deletions: Limit::NONE, committed: Revision::MAX, included: Revision::MAX };

    /// Whether a database has reached its quota already, so that only deletions are allowed.
    pub fn is_full(&self) -> bool {
        self.deletions == Limit::NONE && self.writes != Limit::NONE
    }

    /// The terms of one of several processes that write at the same time.
    pub(super) fn shared_by(self, processes: usize) -> Self {
        let processes = processes.max(1) as u64;
        Self { writes: self.writes.shared_by(processes), deletions: self.deletions.shared_by(processes), ..self }
    }
}
