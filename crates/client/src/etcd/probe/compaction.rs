//! The probe of a physical compaction, which may rightly take much longer than any other request.
//!
//! A member works through its compactions in turn. Each visits every key up to its revision, and sleeps after each batch of keys
//! (`scheduleCompaction` in etcd's `mvcc/kvstore_compaction.go`). The response therefore depends on the member's flags and on how many
//! compactions are queued, while other requests stay fast. Only a member that has stopped working on them is at fault.

use std::time::Duration;

use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Compact, Request};
use tokio::time::Instant;

use super::{Failure, Probed, Session, failure};
use crate::etcd::{CallError, metrics};

/// How long the probe waits for a member that keeps compacting.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// etcd adds one to this metric for each batch.
const BATCHES: &str = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count";

impl Session<'_> {
    /// Every member but one rejects the request as compacted, but only after its own compaction has finished. So the request can
    /// be repeated to go on waiting.
    pub(super) async fn compaction(&mut self, revision: Revision) -> Probed {
        let began = Instant::now();
        let mut progress = Progress { sleep: self.prober.limits.compaction_sleep, batches: self.batches().await, advanced: began };
        loop {
            let sent = Instant::now();
            let outcome = self.recorded.call(Purpose::Settle, &[], Request::Compact(Compact { revision, physical: true })).await;
            if outcome.api_error() == Some(ApiError::Compacted) {
                return Ok(());
            }
            let Err(error) = CallError::response(outcome) else { return Ok(()) };
            if sent.elapsed() < self.timeout || !progress.goes_on(self.batches().await, Instant::now()) {
                return Err(failure("Compact", error));
            }
            if began.elapsed() >= WAIT_MAX {
                let error = format!(
                    "the member was still compacting after {} s; compact less often, raise --compaction-batch-limit or lower \
                     --compaction-sleep-interval",
                    began.elapsed().as_secs()
                );
                return Err(Failure { is_busy: true, ..failure("Compact", error) });
            }
        }
    }

    async fn batches(&self) -> Option<u64> {
        self.wait(BATCHES, metrics::read_counter(self.client.endpoint(), self.client.security(), BATCHES)).await.ok().flatten()
    }
}

/// How far a member has come with its compactions.
struct Progress {
    /// How long the member sleeps after each batch.
    sleep: Duration,
    batches: Option<u64>,
    /// When `batches` was last seen to change.
    advanced: Instant,
}

impl Progress {
    /// Notes the member's count of batches, and returns whether the count has changed or the member may still be asleep.
    fn goes_on(&mut self, batches: Option<u64>, now: Instant) -> bool {
        if batches.is_some() && batches != self.batches {
            (self.batches, self.advanced) = (batches, now);
        }
        now - self.advanced <= 2 * self.sleep
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the probe goes on after each of these counts, which are read 4 s apart. The count was 7 at first.
    fn goes_on<const READINGS: usize>(sleep: Duration, counts: [Option<u64>; READINGS]) -> [bool; READINGS] {
        let mut now = Instant::now();
        let mut progress = Progress { sleep, batches: Some(7), advanced: now };
        counts.map(|batches| {
            now += Duration::from_secs(4);
            progress.goes_on(batches, now)
        })
    }

    #[test]
    fn a_compaction_that_is_stuck_is_not_excused() {
        let sleep = Duration::from_millis(10);
        assert_eq!(goes_on(sleep, [Some(7)]), [false]);
        assert_eq!(goes_on(sleep, [None]), [false]);
        assert_eq!(goes_on(sleep, [Some(8), Some(9), Some(9)]), [true, true, false]);
    }

    #[test]
    fn a_member_may_sleep_for_longer_than_a_request_waits() {
        assert_eq!(goes_on(Duration::from_secs(5), [7, 7, 8, 8, 8, 8].map(Some)), [true, true, true, true, true, false]);
    }
}
