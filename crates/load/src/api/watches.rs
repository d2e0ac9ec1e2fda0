//! One worker's watch operations.

use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::watches::{Delivery, Start, WatchRequest};
use ticketcd_history::request::Range;

use super::ApiWorker;

impl ApiWorker {
    /// Opens a watch with a random range, start revision and options. The distance from the current revision is sampled on a
    /// logarithmic scale. Returns whether etcd responded.
    pub(super) async fn open_random_watch(&mut self) -> bool {
        let Some(watches) = &self.shared.watches else { return false };
        let keys = &self.shared.keys;
        let mut random = Generator::new(&mut self.rng);
        // A slowly read watch covers the large values too, so that it fills the buffers and forces the member to hold events back.
        let is_slow = random.percent(self.shared.settings.slow_watch_percent);
        let Range { key, range_end, .. } = if is_slow { keys.whole_range() } else { keys.random_watch_range(&mut random) };
        let compacted = self.shared.collectors.compacted();
        let start = match random.number(0..100_u32) {
            0..35 => Start::Back(random.magnitude(1, self.shared.settings.watch_back_max)),
            35..45 => Start::Ahead(random.magnitude(1, 30)),
            45..55 => Start::AtCompaction,
            // etcd must cancel this watch, because its start revision has been compacted.
            55..63 if compacted > 1 => Start::At(compacted - 1),
            _ => Start::Now,
        };
        let request = WatchRequest { key, range_end, start, previous: random.percent(55), progress: random.percent(50) };
        let delivery = Delivery { no_put: random.percent(15), no_delete: random.percent(15), fragment: random.percent(60), is_slow };
        watches.open_with(request, delivery, self.client.member()).await
    }

    /// Opens a watch on a range that asks for previous values, and lets etcd split large responses into fragments.
    pub(super) async fn open_fragmented_watch(&mut self, Range { key, range_end, .. }: Range) {
        let Some(watches) = &self.shared.watches else { return };
        let request = WatchRequest { key, range_end, start: Start::Now, previous: true, progress: false };
        watches.open_with(request, Delivery { fragment: true, ..Delivery::default() }, self.client.member()).await;
    }
}
