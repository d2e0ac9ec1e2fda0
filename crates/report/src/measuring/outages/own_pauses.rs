//! The times in which ticketcd itself was not running, as after Ctrl-Z or while its machine was suspended.
//!
//! The machine is sampled every second, and each sample says by how much the sampler has overslept. A pause of a second or more thus ends
//! with a sample.

use ticketcd_history::Nanos;
use ticketcd_history::event::Event;

use super::service::Gap;
use crate::measuring::windows::{SECOND, Timeline};

#[derive(Default)]
pub(super) struct OwnPauses {
    /// The time of the last sample, and how many microseconds had been overslept by then.
    last: Option<(Nanos, u64)>,
    /// Drivers keep sending requests while the process that samples is paused.
    has_drivers: bool,
    times: Vec<Gap>,
}

impl OwnPauses {
    pub(super) fn observe(&mut self, event: &Event) {
        self.has_drivers |= matches!(event, Event::DriverSample(_));
        let Event::Host(sample) = event else { return };
        let Some((before, late_us)) = self.last.replace((sample.at, sample.own_late_us)) else { return };
        let (interval, late) = (sample.at.saturating_sub(before), sample.own_late_us.saturating_sub(late_us).saturating_mul(1_000));
        // On a busy machine, many short delays add up too, but they don't delay the sample.
        if interval >= 2 * SECOND && late >= SECOND {
            self.times.push(Gap { began: sample.at - late.min(interval), ended: sample.at });
        }
    }

    /// In ascending order. A pause during a fault is left out, because it would hide that fault's outage.
    pub(super) fn between_faults(&self, timeline: &Timeline) -> Vec<Gap> {
        let is_calm = |pause: &Gap| !self.has_drivers && timeline.active(pause.began, pause.ended).next().is_none();
        self.times.iter().copied().filter(is_calm).collect()
    }
}
