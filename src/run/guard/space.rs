//! The brake: sets room aside for the clean-up of the load's keys, and ends the load when the account shows that only this room is left.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::Client;
use ticketcd_client::etcd::remains::count_keys;
use ticketcd_client::space::Plan;
use ticketcd_history::event::LoadStopped;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::Guard;

const INTERVAL: Duration = Duration::from_millis(50);
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Brake {
    guard: Arc<Guard>,
    clients: Vec<Client>,
    /// The run's keys when they were last counted, and the operations that had ended by then.
    counted_keys: f64,
    counted_after: u64,
}

impl Brake {
    pub(super) fn new(guard: Arc<Guard>, clients: Vec<Client>) -> Self {
        let brake = Self { counted_keys: guard.load.space.keys.initial, counted_after: 0, guard, clients };
        brake.set_room_aside();
        brake
    }

    /// Follows the account until the load is over, or until it has to `stop` the load.
    pub(super) async fn watch(mut self, stop: CancellationToken) {
        let guard = Arc::clone(&self.guard);
        let until_out_of_room = guard.load_over.run_until_cancelled(self.await_end_of_room());
        if stop.run_until_cancelled(until_out_of_room).await.flatten().is_some() {
            self.stop_load(&stop);
        }
        guard.account.set_plan(Plan::Finish);
    }

    async fn await_end_of_room(&mut self) {
        let wallet = Arc::clone(self.guard.account.wallet());
        // A load that only reads is never denied a write, but it needs the room for its clean-up too.
        while !wallet.has_run_out() && wallet.terms().writes.room > 0 {
            sleep(INTERVAL).await;
            // Counting keys takes etcd time, so the estimate has to do until its error could decide the matter.
            let uncertain_bytes = self.guard.clean_up_bytes(self.live_keys() - self.counted_keys);
            if uncertain_bytes > wallet.terms().writes.room / 2 {
                self.count_keys().await;
            }
            self.set_room_aside();
        }
    }

    fn set_room_aside(&self) {
        self.guard.account.set_plan(Plan::Load { clean_up_bytes: self.guard.clean_up_bytes(self.live_keys()) });
    }

    /// How many keys the run has, at most.
    fn live_keys(&self) -> f64 {
        let keys = self.guard.load.space.keys;
        let since_counted = keys.added_by(self.guard.counts().started.saturating_sub(self.counted_after) as f64);
        (self.counted_keys + since_counted).min(keys.after(f64::MAX).max(self.counted_keys))
    }

    async fn count_keys(&mut self) {
        let ended = self.guard.counts().ended;
        if let Some(keys) = count_keys(&self.clients, &self.guard.keys, COUNT_TIMEOUT).await {
            self.counted_keys = keys as f64;
            self.counted_after = ended;
        }
    }

    fn stop_load(&self, stop: &CancellationToken) {
        let Some(fullest) = self.guard.account.fullest() else { return };
        let member = self.guard.index_of(fullest.member_id);
        let name = if member.is_none() { Some(fullest.name.clone()) } else { None };
        let reason = LoadStopped::NearQuota { member, database_bytes: fullest.database_bytes, quota_bytes: fullest.quota.0, name };
        self.guard.stopped.get_or_init(|| reason);
        stop.cancel();
        note(Screen::of_stderr().message(&format!(
            "\nStopping the load before the cluster rejects writes: {}. The rest is needed for writes that it has yet to commit, for the \
             clean-up and for other clients.",
            self.guard.describe_state(&fullest)
        )));
    }
}
