//! Random watches.

use ticketcd_base::settings::generator::Generator;
use ticketcd_client::etcd::watches::{Delivery, Start, WatchRequest};
use ticketcd_history::request::Range;

use super::ApiWorker;

impl ApiWorker {
    pub(super) async fn watch(&mut self) -> bool {
        let Some(watches) = &self.shared.surroundings.watches else { return false };
        let keys = &self.shared.keys;
        let mut generator = Generator::new(&mut self.random);
        // A slow watch has the large values too: they fill the buffers between the member and this program.
        let is_slow = generator.percent(self.shared.settings.slow_watch_percent);
        let Range { key, range_end, .. } = if is_slow { keys.all() } else { keys.watched_range(&mut generator) };
        let compacted = self.shared.surroundings.progress.compacted();
        let start = match generator.number(0..100_u32) {
            0..35 => Start::Back(generator.magnitude(1, self.shared.settings.watch_back_max)),
            35..45 => Start::Ahead(generator.magnitude(1, 30)),
            45..55 => Start::AtCompaction,
            55..63 if compacted > 1 => Start::At(compacted - 1),
            _ => Start::Now,
        };
        let request = WatchRequest { key, range_end, start, previous: generator.percent(55), progress: generator.percent(50) };
        let delivery =
            Delivery { no_put: generator.percent(15), no_delete: generator.percent(15), fragment: generator.percent(60), is_slow };
        watches.open_with(request, delivery, self.client.member()).await
    }

    pub(super) async fn watch_in_fragments(&mut self, Range { key, range_end, .. }: Range) {
        let Some(watches) = &self.shared.surroundings.watches else { return };
        let request = WatchRequest { key, range_end, start: Start::Now, previous: true, progress: false };
        watches.open_with(request, Delivery { fragment: true, ..Delivery::default() }, self.client.member()).await;
    }
}
