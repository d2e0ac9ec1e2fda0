//! The times in which ticketcd itself kept the load from sending requests: it was not running, as after Ctrl-Z or while its machine was
//! suspended, or it was holding all purchases back for a fault.

use std::collections::VecDeque;

use itertools::Itertools as _;
use ticketcd_history::Nanos;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::metrics::HostSample;

use super::service::Gap;
use crate::measuring::windows::{SECOND, Timeline};

/// A shorter time without a request is too short to be taken for an outage.
const IDLE_MIN: Nanos = SECOND / 50;

/// A hold is recorded when it is over, so this many idle times are remembered. That is more than fit into the longest hold.
const IDLE_TIMES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct OwnPauses {
    /// Drivers keep sending requests while their coordinator is paused.
    has_drivers: bool,
    recorded: Vec<Gap>,
    /// Older runs without drivers recorded no pauses, but their host samples reveal any pause of at least a second.
    sampled: Vec<Gap>,
    /// The time of the last sample, and how many microseconds the sampler had overslept by then.
    last_sample: Option<(Nanos, u64)>,
    /// Since when the load has had no request in flight.
    idle_since: Option<Nanos>,
    /// The latest of the times without a request in flight, ascending.
    idle: VecDeque<Gap>,
    /// The idle times that were due to a hold, ascending.
    held: Vec<Gap>,
}

impl OwnPauses {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::DriverSample(_) => self.has_drivers = true,
            Event::Paused(Paused { from, until, driver: None }) => self.recorded.push(Gap { began: *from, ended: *until }),
            Event::Host(sample) => self.observe_sample(sample),
            Event::Fault(FaultEvent {
                at,
                stage: FaultStage::Effect(FaultEffect::SaleReached { held: held @ 1.., .. } | FaultEffect::HeldInVain { held }),
                ..
            }) => self.observe_hold(Gap { began: at.saturating_sub(*held), ended: *at }),
            _ => {}
        }
    }

    /// The last request that was in flight has succeeded.
    pub(super) fn begin_idling(&mut self, at: Nanos) {
        self.idle_since.get_or_insert(at);
    }

    pub(super) fn end_idling(&mut self, at: Nanos) {
        let Some(began) = self.idle_since.take() else { return };
        if at.saturating_sub(began) >= IDLE_MIN {
            self.idle.push_back(Gap { began, ended: at });
        }
        if self.idle.len() > IDLE_TIMES_MAX {
            self.idle.pop_front();
        }
    }

    fn observe_hold(&mut self, hold: Gap) {
        // The purchases may not have been released yet.
        if let Some(began) = self.idle_since.filter(|began| *began < hold.ended) {
            self.idle.push_back(Gap { began, ended: hold.ended });
            self.idle_since = Some(hold.ended);
        }
        self.held.extend(self.idle.drain(..).filter(|idle| idle.ended > hold.began));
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

    /// The pauses between faults and the holds, in ascending order. A hold does not excuse a time in which the cluster had no leader.
    pub(super) fn all(&self, timeline: &Timeline, leaderless: &[Gap]) -> Vec<Gap> {
        let pauses = self.between_faults(timeline);
        let holds = self.held.iter().flat_map(|hold| hold.without(leaderless)).flat_map(|hold| hold.without(&pauses));
        holds.filter(|hold| hold.length() > 0).chain(pauses.iter().copied()).sorted_by_key(|pause| pause.began).collect()
    }
}
