//! The buyers' watches, which a scenario calls stock boards: which keys they cover, and at which revision they start.

use std::ops::RangeInclusive;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::types::Housekeeping;
use ticketcd_client::etcd::watches::{Start, WatchRequest, Watches};
use ticketcd_history::MemberIndex;
use ticketcd_history::request::{Range, get, scan};
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::Keyspace;

use super::order_generator::OrderGenerator;

/// How many revisions in the past a watch usually starts, if it starts in the past.
const REVISIONS_BACK: RangeInclusive<u32> = 1..=500;
/// How many revisions in the future a watch starts, if it starts in the future. Such a watch receives nothing at first.
const REVISIONS_AHEAD: RangeInclusive<u32> = 20..=200;

/// Opens random watches for buyers.
#[derive(Clone, Debug)]
pub struct WatchWorkload {
    watches: Watches,
    /// How many revisions each compaction keeps, or `None` if the scenario does not compact.
    kept_revisions: Option<u32>,
    layout: StockLayout,
}

impl WatchWorkload {
    /// The watches are opened through `watches`. If `housekeeping` compacts, some of them start at or before the compacted revision.
    pub fn new(watches: Watches, housekeeping: &Housekeeping, layout: StockLayout) -> Self {
        Self { watches, layout, kept_revisions: (!housekeeping.compact_every.0.is_zero()).then_some(housekeeping.keep_revisions) }
    }

    /// Opens a watch for a buyer, preferably on `member`. Most watches cover one event's tickets or seats, and the rest cover a single ticket, the
    /// user's purchases or the whole shop. Returns whether etcd responded.
    pub async fn open_random_watch(
        &self,
        orders: &OrderGenerator,
        keys: &Keyspace,
        buyer: u32,
        member: MemberIndex,
        rng: &mut ChaCha8Rng,
    ) -> bool {
        // The order is never placed. It only selects an event and a ticket type, so that popular events get more watches.
        let Some((event, items)) = orders.generate_order(rng) else { return false };
        let Some((ticket_type, _quantity)) = items.first() else { return false };
        let starts_at_compaction = self.kept_revisions.is_some() && rng.random_ratio(1, 10);
        let Range { key, range_end, .. } = if starts_at_compaction {
            // etcd must still deliver a deletion at the compacted revision. The shop deletes only holds and locks, and only a watch on
            // every key sees those.
            keys.everything()
        } else {
            match rng.random_range(0..100_u8) {
                // This is rare, because a watch that receives every write is expensive.
                0 => keys.everything(),
                1..=10 => get(keys.ticket(event, ticket_type)),
                11..=20 => scan(keys.purchases_of(orders.user_of(buyer))),
                // A sale by seat leaves the tickets' records alone until it is over.
                _ if self.layout == StockLayout::Seated => keys.seats(event, ticket_type, 0..u32::MAX),
                _ => scan(keys.tickets_of(event)),
            }
        };
        let start = if starts_at_compaction { Start::AtCompaction } else { self.sample_start_revision(rng) };
        self.watches.open(WatchRequest { key, range_end, start, previous: rng.random(), progress: rng.random() }, member).await
    }

    /// Chooses where a watch starts: 40% start in the past, 20% in the future, 20% at the next revision, and the rest now. If the scenario
    /// compacts, a quarter of those in the past go back further than compaction keeps, so that etcd may have to cancel them.
    fn sample_start_revision(&self, rng: &mut ChaCha8Rng) -> Start {
        match (rng.random_range(0..10_u8), self.kept_revisions) {
            (0, Some(kept)) => Start::Back(kept.saturating_add(rng.random_range(0..=kept))),
            (0..=3, _) => Start::Back(rng.random_range(REVISIONS_BACK)),
            (4 | 5, _) => Start::Ahead(rng.random_range(REVISIONS_AHEAD)),
            // As after a list. The watch races with the write of that revision, which decides whether etcd takes it for synced.
            (6 | 7, _) => Start::Ahead(1),
            _ => Start::Now,
        }
    }
}
