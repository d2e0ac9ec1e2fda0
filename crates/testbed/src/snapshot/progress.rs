//! Progress of a pass over a large file, on standard error.

use std::time::{Duration, Instant};

use ticketcd_base::terminal::note;
use ticketcd_history::quantity::size;

const INTERVAL: Duration = Duration::from_secs(5);

/// Counts bytes, and prints their number now and then. A short pass prints nothing.
pub(super) struct Progress {
    activity: &'static str,
    bytes: u64,
    shown: Instant,
}

impl Progress {
    pub(super) fn of(activity: &'static str) -> Self {
        Self { activity, bytes: 0, shown: Instant::now() }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.shown.elapsed() >= INTERVAL {
            self.shown = Instant::now();
            note(format_args!("  {}: {}", self.activity, size(self.bytes)));
        }
    }
}
