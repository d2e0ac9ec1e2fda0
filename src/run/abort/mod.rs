//! Ends the load as soon as an objective with `abort` is missed, so that a run does not press on against a cluster that suffers.

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::io;

use ticketcd_base::settings::types::Objective;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_report::emergency_stop::EmergencyStop;
use tokio_util::sync::CancellationToken;

pub(super) struct Abort {
    watch: EmergencyStop,
    stop: CancellationToken,
}

impl Abort {
    /// Watches those objectives that end the load; `None` when there is none.
    pub(super) fn new(objectives: &[Objective], stop: CancellationToken) -> Option<Self> {
        Some(Self { watch: EmergencyStop::new(objectives)?, stop })
    }
}

impl Reader for Abort {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        if let Some(breach) = self.watch.observe(event).filter(|_| !self.stop.is_cancelled()) {
            note(Screen::of_stderr().message(&format!("\n{breach}. Stopping the load.")));
            self.stop.cancel();
        }
        Ok(())
    }
}
