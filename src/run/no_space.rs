//! Ends the load on any cluster whose database has reached its quota.

use std::io;

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_report::environment_failures::EnvironmentFailures;
use ticketcd_report::windows::Timeline;
use tokio_util::sync::CancellationToken;

/// Stops the load at the first write that etcd rejects for its quota, by the rule that makes the run invalid afterwards.
pub(super) struct NoSpaceStop {
    timeline: Timeline,
    environment_failures: EnvironmentFailures,
    stop: CancellationToken,
}

impl NoSpaceStop {
    pub(super) fn new(stop: CancellationToken) -> Self {
        Self { timeline: Timeline::default(), environment_failures: EnvironmentFailures::default(), stop }
    }
}

impl Reader for NoSpaceStop {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.timeline.observe(event);
        self.environment_failures.observe(event, &self.timeline);
        if self.environment_failures.has_reached_quota() && !self.stop.is_cancelled() {
            note(Screen::of_stderr().message("\nThe database has reached its quota, and etcd rejects writes. Stopping the load."));
            self.stop.cancel();
        }
        Ok(())
    }
}
