//! The watchers of the workload `kv`: a fixed number of watches that are opened before the load and held until its end.

use std::time::Duration;

use ticketcd_client::etcd::member_at;
use ticketcd_client::etcd::watches::{Start, WatchRequest};
use ticketcd_history::request::{Range, get};

use super::KvWorkload;
use super::settings::WatchScope;
use crate::workload::{Opening, SeedError};

/// How many watches are requested before their confirmations are awaited.
const OPENED_TOGETHER: usize = 256;
/// How long those confirmations may take. This includes connecting and authenticating, and trying other members.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

impl KvWorkload {
    /// Opens this process's share of the watchers, and waits until a member has confirmed each of them.
    pub(super) async fn open_watchers(&self, opening: &Opening<'_>) -> Result<(), SeedError> {
        let Some(watches) = &self.watches else { return Ok(()) };
        let count = self.settings.watcher_count();
        let mut numbers: Vec<u32> = opening.share_of(count).collect();
        // Consecutive watches go to different streams, so the watches of one member are opened in a row.
        numbers.sort_by_key(|number| *number as usize % opening.members);
        for batch in numbers.chunks(OPENED_TOGETHER) {
            let requests = batch.iter().map(|number| (self.watch_request(*number), member_at(*number as usize % opening.members)));
            let held = watches.hold(requests.collect(), CONFIRMATION_TIMEOUT);
            if !opening.stop.run_until_cancelled(held).await.ok_or(SeedError::Stopped)? {
                return Err(SeedError::Watchers { count });
            }
        }
        Ok(())
    }

    /// The watch of the watcher with this number. If there are more watchers than keys, several of them watch each key.
    fn watch_request(&self, number: u32) -> WatchRequest {
        let Range { key, range_end, .. } = match self.settings.watch.unwrap_or_default() {
            WatchScope::Prefix => self.keys.everything(),
            WatchScope::Key => get(self.key((number % self.settings.key_space_size).into())),
        };
        WatchRequest { key, range_end, start: Start::Now, previous: false, progress: false }
    }
}
