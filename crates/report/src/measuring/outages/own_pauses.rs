//! The times in which ticketcd itself was not running, as after Ctrl-Z or while its machine was suspended.

use ticketcd_history::driver::Paused;
use ticketcd_history::event::Event;

use super::service::Gap;
use crate::measuring::windows::Timeline;

#[derive(Default)]
pub(super) struct OwnPauses {
    /// Drivers keep sending requests while their coordinator is paused.
    has_drivers: bool,
    times: Vec<Gap>,
}

impl OwnPauses {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::DriverSample(_) => self.has_drivers = true,
            Event::Paused(Paused { from, until, driver: None }) => self.times.push(Gap { began: *from, ended: *until }),
            _ => {}
        }
    }

    /// In ascending order. A pause during a fault is left out, because it would hide that fault's outage.
    pub(super) fn between_faults(&self, timeline: &Timeline) -> Vec<Gap> {
        let is_calm = |pause: &Gap| !self.has_drivers && timeline.active(pause.began, pause.ended).next().is_none();
        self.times.iter().copied().filter(is_calm).collect()
    }
}
