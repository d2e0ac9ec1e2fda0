//! Tells a run that is part of a comparison whether its rate has settled.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_report::settling::Settling;

use crate::scenario::types::Arrivals;

/// Shared by the recorder, which feeds it, and by the task that ends the load.
#[derive(Clone)]
pub(super) struct SteadyStateWatch(Arc<Mutex<Settling>>);

impl SteadyStateWatch {
    pub(super) fn new(arrivals: &Arrivals) -> Self {
        Self(Arc::new(Mutex::new(Settling::new(!arrivals.is_closed()))))
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.lock().is_pending()
    }
}

impl Reader for SteadyStateWatch {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.0.lock().observe(event);
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}
