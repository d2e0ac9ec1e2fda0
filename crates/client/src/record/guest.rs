//! What the clients of one process share while they are guests on a cluster that other clients use too.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use ticketcd_history::MemberIndex;
use tokio_util::task::AbortOnDropHandle;

use super::clock::wall_time;
use crate::space::Wallet;

/// The low half of a lease id consists of the number of the process, followed by a counter of this many bits.
const COUNTER_BITS: u32 = 25;

/// The high half of the id of every lease that belongs to a key prefix.
///
/// etcd does not know who granted a lease, and a lease need not have a key. Deriving the ids from the prefix lets any machine find the
/// leases of a run that was killed, with nothing but its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseTag(u32);

impl LeaseTag {
    /// Later versions must derive the same tag, or they could not clean up after this one.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        let digest = Sha256::new_with_prefix("ticketcd leases\0").chain_update(prefix).finalize();
        // The two highest bits make every id positive and not 0.
        Self(u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) >> 2 | 1 << 30)
    }

    /// The lease by which the run with this prefix shows that it is alive. Its process number is 127, which no driver has.
    pub fn heartbeat_lease(self) -> i64 {
        i64::from(self.0) << 32 | i64::from(u32::MAX)
    }

    pub fn of_lease(id: i64) -> Self {
        Self((id.cast_unsigned() >> 32) as u32)
    }
}

/// The state of one process's clients on an existing cluster.
#[derive(Debug)]
pub struct Guest {
    /// The bits that all of this process's lease ids have in common; `None` if the store chooses them.
    lease_base: Option<i64>,
    lease_counter: AtomicU32,
    /// Held during a defragmentation.
    pub(crate) defragmenting: tokio::sync::Mutex<()>,
    pub(crate) unfinished_defragmentation: OnceLock<MemberIndex>,
    wallet: Arc<Wallet>,
    /// The task that sends empty writes after writes that got no response.
    pub(crate) overtaker: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl Guest {
    /// `process` is 0 for the coordinator, and counts the drivers from 1. A store that only imitates leases does not accept `chosen_ids`.
    pub fn new(prefix: &str, process: u8, chosen_ids: bool) -> Self {
        let tag = LeaseTag::of_prefix(prefix.as_bytes());
        Self {
            lease_base: chosen_ids.then_some(i64::from(tag.0) << 32 | i64::from(process & 0x7f) << COUNTER_BITS),
            // An earlier run with the same prefix may have left leases behind.
            lease_counter: AtomicU32::new(wall_time().timestamp_micros() as u32),
            defragmenting: tokio::sync::Mutex::default(),
            unfinished_defragmentation: OnceLock::new(),
            wallet: Arc::default(),
            overtaker: Mutex::default(),
        }
    }

    /// The same guest, whose writes and deletions draw on this wallet. Without one, nothing limits them.
    #[must_use]
    pub fn paying_from(self, wallet: Arc<Wallet>) -> Self {
        Self { wallet, ..self }
    }

    pub fn wallet(&self) -> &Arc<Wallet> {
        &self.wallet
    }

    /// The id for a new lease, or 0 to let the store choose.
    pub fn next_lease_id(&self) -> i64 {
        self.lease_base.map_or(0, |base| base | i64::from(self.lease_counter.fetch_add(1, Ordering::Relaxed) % (1 << COUNTER_BITS)))
    }

    /// The member whose defragmentation got no response. etcd does not cancel a defragmentation, so it may still be running.
    pub fn unfinished_defragmentation(&self) -> Option<MemberIndex> {
        self.unfinished_defragmentation.get().copied()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn lease_ids_are_unique_and_show_their_prefix() {
        let guests = [0, 1, 64].map(|process| Guest::new("ticketcd/a/", process, true));
        let ids: BTreeSet<i64> = guests.iter().flat_map(|guest| (0..1_000).map(|_| guest.next_lease_id())).collect();
        assert_eq!(ids.len(), 3_000);
        assert!(ids.iter().all(|id| *id > 0 && LeaseTag::of_lease(*id) == LeaseTag::of_prefix(b"ticketcd/a/")));
        assert_ne!(LeaseTag::of_prefix(b"ticketcd/a/"), LeaseTag::of_prefix(b"ticketcd/b/"));
    }

    #[test]
    fn the_tag_of_a_prefix_never_changes() {
        assert_eq!(LeaseTag::of_prefix(b"ticketcd/"), LeaseTag(0x657f_cb2d));
    }
}
