//! The times in which ticketcd itself was not running, as after Ctrl-Z or while its machine was suspended.

use ticketcd_history::Nanos;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::Event;
use ticketcd_history::metrics::HostSample;

use super::service::Gap;
use crate::measuring::windows::{SECOND, Timeline};

#[derive(Default)]
pub(super) struct OwnPauses {
    /// Drivers keep sending requests while their coordinator is paused.
    has_drivers: bool,
    recorded: Vec<Gap>,
    /// Older runs without drivers recorded no pauses, but their host samples reveal any pause of at least a second.
    sampled: Vec<Gap>,
    /// The time of the last sample, and how many microseconds the sampler had overslept by then.
    last_sample: Option<(Nanos, u64)>,
}

impl OwnPauses {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::DriverSample(_) => self.has_drivers = true,
            Event::Paused(Paused { from, until, driver: None }) => self.recorded.push(Gap { began: *from, ended: *until }),
            Event::Host(sample) => self.observe_sample(sample),
            _ => {}
        }
    }

    fn observe_sample(&mut self, sample: &HostSample) {
        let Some((before, late_us)) = self.last_sample.replace((sample.at, sample.own_late_us)) else { return };
        let interval = sample.at.saturating_sub(before);
        let late = sample.own_late_us.saturating_sub(late_us).saturating_mul(1_000);
        // On a busy machine, many short delays add up too, but they don't delay the sample.
        if interval >= 2 * SECOND && late >= SECOND {
            self.sampled.push(Gap { began: sample.at - late.min(interval), ended: sample.at });
        }
    }

    /// In ascending order. A pause during a fault is left out, because it would hide that fault's outage.
    pub(super) fn between_faults(&self, timeline: &Timeline) -> Vec<Gap> {
        let is_calm = |pause: &Gap| !self.has_drivers && timeline.active(pause.began, pause.ended).next().is_none();
        let pauses = if self.recorded.is_empty() { &self.sampled } else { &self.recorded };
        pauses.iter().copied().filter(is_calm).collect()
    }
}
