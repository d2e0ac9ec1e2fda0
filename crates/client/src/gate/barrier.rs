//! A place where purchases wait, for a limited time.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// It is lifted by its owner, or by itself once the first purchase has waited for `hold_max`. It never comes down again.
#[derive(Debug)]
pub(super) struct Barrier {
    hold_max: Duration,
    /// When the first purchase began to wait, and how long it had waited when the barrier was lifted.
    since: OnceLock<Instant>,
    held: OnceLock<Duration>,
    lifted: CancellationToken,
}

impl Barrier {
    pub(super) fn new(hold_max: Duration) -> Self {
        Self { hold_max, since: OnceLock::new(), held: OnceLock::new(), lifted: CancellationToken::new() }
    }

    pub(super) fn is_lifted(&self) -> bool {
        self.lifted.is_cancelled()
    }

    /// Waits until it is lifted, without counting as a purchase that is held.
    pub(super) async fn lifted(&self) {
        self.lifted.cancelled().await;
    }

    /// Returns the longest time that a purchase has waited here.
    pub(super) fn lift(&self) -> Duration {
        let held = *self.held.get_or_init(|| self.since.get().map(Instant::elapsed).unwrap_or_default());
        self.lifted.cancel();
        held
    }

    pub(super) async fn wait(&self) {
        self.wait_until_held_for(self.hold_max).await;
        self.lift();
    }

    /// Waits until the barrier is lifted, or the first purchase has waited this long.
    pub(super) async fn wait_until_held_for(&self, limit: Duration) {
        let since = *self.since.get_or_init(Instant::now);
        // The callers do the same in either case.
        let _ = timeout_at(since + limit.min(self.hold_max), self.lifted.cancelled()).await;
    }
}
