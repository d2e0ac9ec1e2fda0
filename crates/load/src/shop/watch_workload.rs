//! Watches of the load: which keys a stock board watches, and from which revision.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::types::Housekeeping;
use ticketcd_client::etcd::watches::{Start, WatchRequest, Watches};
use ticketcd_history::MemberIndex;
use ticketcd_history::request::Range;
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{get, scan};

use super::order_generator::OrderGenerator;

/// How far back most watches start that start in the past, in revisions.
const BACK_MAX: u32 = 500;
/// How far ahead watches start that start in the future, in revisions: some receive nothing at first.
const AHEAD: std::ops::RangeInclusive<u32> = 20..=200;

/// Opens watches, and draws which ones.
#[derive(Clone, Debug)]
pub struct WatchWorkload {
    watches: Watches,
    /// Revisions that compactions keep, if there are any: some watches start at a compacted revision.
    kept_revisions: Option<u32>,
}

impl WatchWorkload {
    /// A workload whose watches are opened through `watches`.
    pub fn new(watches: Watches, housekeeping: &Housekeeping) -> Self {
        Self { watches, kept_revisions: (!housekeeping.compact_every.0.is_zero()).then_some(housekeeping.keep_revisions) }
    }

    /// Draws a watch of a buyer: mostly on an event's tickets, sometimes on one ticket, its user's purchases or the whole shop. Opens it
    /// at `member`, or at another one. Returns whether that was answered.
    pub async fn open(&self, orders: &OrderGenerator, keys: &Keyspace, buyer: u32, member: MemberIndex, random: &mut ChaCha8Rng) -> bool {
        let Some((event, items)) = orders.generate_order(random) else { return false };
        let Some((kind, _)) = items.first() else { return false };
        let at_compaction = self.kept_revisions.is_some() && random.random_ratio(1, 10);
        let Range { key, range_end, .. } = match at_compaction {
            // What was deleted at the compaction must still be delivered. Deletions are of holds and locks: only a watch on
            // everything sees them.
            true => keys.everything(),
            false => match random.random_range(0..100_u8) {
                // It receives every write, which costs as much as a collector.
                0 => keys.everything(),
                1..=10 => get(keys.ticket(event, kind)),
                11..=20 => scan(keys.purchases_of(orders.user_of(buyer))),
                _ => scan(keys.tickets_of(event)),
            },
        };
        let start = if at_compaction { Start::AtCompaction } else { self.sample_start(random) };
        self.watches.open(WatchRequest { key, range_end, start, previous: random.random(), progress: random.random() }, member).await
    }

    fn sample_start(&self, random: &mut ChaCha8Rng) -> Start {
        let form = random.random_range(0..10_u8);
        match (form, self.kept_revisions) {
            (0, Some(kept)) => Start::Back(kept.saturating_add(random.random_range(0..=kept))),
            (0..=3, _) => Start::Back(random.random_range(1..=BACK_MAX)),
            (4 | 5, _) => Start::Ahead(random.random_range(AHEAD)),
            _ => Start::Now,
        }
    }
}
