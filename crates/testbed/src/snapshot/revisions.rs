//! The revision that a snapshot has, and the one that a cluster has after it was restored from the snapshot.

use std::fs::File;

use ticketcd_history::Revision;
use ticketcd_history::restore::Restore;

use super::Problem;
use crate::bolt::Bolt;

/// The revisions in a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Revisions {
    /// The revision at which etcd continues (`restore` in etcd's `mvcc/kvstore.go`).
    pub(crate) current: Revision,
    /// The newest revision that still has a key. It is lower if a compaction has removed the last deletions.
    newest_stored: Revision,
}

impl Revisions {
    pub(crate) fn read(file: &File) -> Result<Self, Problem> {
        // A stored revision begins with its main part, in big-endian order.
        let main = |bytes: &[u8]| bytes.first_chunk().map_or(0, |main| Revision::from_be_bytes(*main));
        let bolt = Bolt::open(file)?;
        let mut buckets = bolt.buckets()?;
        let (mut newest_stored, mut compacted) = (0, 0);
        bolt.visit::<Problem>(buckets.remove(&b"key"[..]).ok_or(Problem::NoDatabase)?, |entry| {
            newest_stored = main(entry.key).max(newest_stored);
            Ok(())
        })?;
        bolt.visit::<Problem>(buckets.remove(&b"meta"[..]).ok_or(Problem::NoDatabase)?, |entry| {
            if matches!(entry.key, b"scheduledCompactRev" | b"finishedCompactRev") {
                compacted = main(entry.value).max(compacted);
            }
            Ok(())
        })?;
        Ok(Self { current: newest_stored.max(compacted).max(1), newest_stored })
    }

    /// The result of restoring this database. `etcdutl` adds the bump to the newest stored revision.
    pub(crate) fn restored(self, bump: u64) -> Restore {
        Restore { kept: self.current, resumed: self.newest_stored.saturating_add_unsigned(bump).max(self.current) }
    }
}
