//! A restore: a step of the scenario took the whole cluster back to an earlier state, from a snapshot or with `--force-new-cluster`.

use serde::{Deserialize, Serialize};

use crate::Revision;
use crate::coding::recorded;

/// The most restores in one run. Each costs the checks another pass over the history.
pub const RESTORES_MAX: usize = 8;

/// The state that a cluster continues from. It is recorded after the last old process has ended and before a new one serves a client.
///
/// Revisions above `kept` may be used a second time afterwards, and Raft terms may start again from the beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The last revision that survived.
    pub kept: Revision,
    /// The revision of the restored cluster. It is above `kept` if the revision was bumped, and everything before it is compacted then.
    pub resumed: Revision,
}

recorded!(Restore { kept, resumed });

impl Restore {
    /// A restore without a revision bump.
    pub fn to(kept: Revision) -> Self {
        Self { kept, resumed: kept }
    }

    pub fn is_bumped(self) -> bool {
        self.resumed > self.kept
    }
}

/// The ranges of revisions that restores have skipped. A bump is typically a billion, so nothing may be stored for each of them.
#[derive(Clone, Debug, Default)]
pub struct Bumps(Vec<Restore>);

impl Bumps {
    /// Adds a restore whose revisions are above all earlier ones.
    pub fn add(&mut self, restore: Restore) {
        self.0.push(restore);
    }

    /// The number that a revision would have without the bumps.
    pub fn unbumped(&self, revision: Revision) -> Revision {
        self.0.iter().fold(revision, |unbumped, bump| unbumped.saturating_sub(revision.min(bump.resumed).saturating_sub(bump.kept).max(0)))
    }

    /// The revision that lies `count` writes before `revision`.
    pub fn before(&self, revision: Revision, count: Revision) -> Revision {
        let skip = |before: Revision, bump: &Restore| {
            if before < bump.resumed { before.saturating_sub(bump.resumed.saturating_sub(bump.kept)) } else { before }
        };
        self.0.iter().rev().fold(revision.saturating_sub(count), skip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bumped_revisions_are_counted_without_the_skipped_ones() {
        let mut bumps = Bumps::default();
        bumps.add(Restore { kept: 10, resumed: 1_010 });
        bumps.add(Restore { kept: 1_015, resumed: 2_015 });
        assert_eq!([9, 10, 1_010, 1_011, 2_015, 2_016].map(|revision| bumps.unbumped(revision)), [9, 10, 10, 11, 15, 16]);
        assert_eq!([1, 2, 6, 7].map(|count| bumps.before(2_016, count)), [2_015, 1_014, 1_010, 9]);
    }
}
