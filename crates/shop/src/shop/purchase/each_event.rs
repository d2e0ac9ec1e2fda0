//! Prepares or settles the stock of many events at once.

use futures_util::future::join_all;
use ticketcd_client::etcd::RecordingClient;

use super::strategy::StrategyError;

/// A catalogue can have thousands of events, so this many are handled at once.
const CALLERS_MAX: usize = 32;

/// What is done with each event.
pub(super) trait EventStep: Sync {
    fn take(&self, caller: &mut RecordingClient, event: &str) -> impl Future<Output = Result<(), StrategyError>> + Send;
}

/// Takes a step for every event, with forks of `caller`. Each fork stops at its first error.
pub(super) async fn for_each_event(caller: &RecordingClient, events: &[String], step: &impl EventStep) -> Result<(), StrategyError> {
    let shares = events.chunks(events.len().div_ceil(CALLERS_MAX).max(1)).map(|events| in_turn(caller.fork(), events, step));
    join_all(shares).await.into_iter().collect()
}

async fn in_turn(mut caller: RecordingClient, events: &[String], step: &impl EventStep) -> Result<(), StrategyError> {
    let mut outcome = Ok(());
    for event in events {
        outcome = step.take(&mut caller, event).await;
        if outcome.is_err() {
            break;
        }
    }
    caller.close().await;
    outcome
}
