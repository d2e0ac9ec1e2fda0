//! The times in which ticketcd itself was not running, as after Ctrl-Z or while its machine was suspended.

use std::collections::BTreeMap;

use ticketcd_history::Nanos;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::Event;
use ticketcd_history::metrics::HostSample;

use super::service::Gap;
use crate::measuring::short_pauses::is_short;
use crate::measuring::windows::{SECOND, Timeline};

/// The probe sends its requests 20 ms apart. If it sends none for this long, it was not running.
const PROBE_SILENCE_MIN: Nanos = 3 * SECOND / 50;

#[derive(Default)]
pub(super) struct OwnPauses {
    /// Drivers keep sending requests while their coordinator is paused.
    has_drivers: bool,
    recorded: Vec<Gap>,
    /// Older runs without drivers recorded no pauses, but their host samples reveal any pause of at least a second.
    sampled: Vec<Gap>,
    /// The time of the last sample, and how many microseconds the sampler had overslept by then.
    last_sample: Option<(Nanos, u64)>,
    /// The stretches in which the probe kept its pace: when it sent their first and their last request.
    probed: BTreeMap<Nanos, Nanos>,
}

impl OwnPauses {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::DriverSample(_) => self.has_drivers = true,
            Event::Paused(pause @ Paused { from, until, driver: None }) if !is_short(pause) => {
                self.recorded.push(Gap { began: *from, ended: *until });
            }
            Event::Host(sample) => self.observe_sample(sample),
            Event::OutageProbe(probe) => self.observe_probe(probe.sent),
            _ => {}
        }
    }

    /// Requests are recorded when they end, so one may join two stretches.
    fn observe_probe(&mut self, sent: Nanos) {
        let earlier = self.probed.range(..=sent).next_back().filter(|(_, last)| sent < last.saturating_add(PROBE_SILENCE_MIN));
        let (first, last) = earlier.map_or((sent, sent), |(first, last)| (*first, sent.max(*last)));
        let later = self.probed.range(sent.saturating_add(1)..sent.saturating_add(PROBE_SILENCE_MIN)).next().map(|(first, _)| *first);
        let last = later.and_then(|later| self.probed.remove(&later)).unwrap_or(last);
        self.probed.insert(first, last);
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

    /// A gap without a silence of the probe at its beginning or its end, since nothing shows that etcd was down then. A silence in its
    /// middle stays, because requests went unanswered on both sides of it.
    pub(super) fn trim(&self, mut gap: Gap) -> Gap {
        if gap.length() < PROBE_SILENCE_MIN / 2 {
            return gap;
        }
        if let Some(silence) = self.silence_after(gap.began)
            && silence.began < gap.ended.min(gap.began.saturating_add(PROBE_SILENCE_MIN))
        {
            gap.began = silence.ended.min(gap.ended);
        }
        if let Some(silence) = self.silence_after(gap.ended.saturating_sub(PROBE_SILENCE_MIN).max(gap.began))
            && silence.began < gap.ended
        {
            gap.ended = silence.began.max(gap.began);
        }
        gap
    }

    /// The first silence of the probe that ends after a moment.
    fn silence_after(&self, at: Nanos) -> Option<Gap> {
        let (_, began) = self.probed.range(..=at).next_back()?;
        let (ended, _) = self.probed.range(at.saturating_add(1)..).next()?;
        Some(Gap { began: *began, ended: *ended })
    }

    /// The long pauses in ascending order. A pause during a fault is left out, because it would hide that fault's outage.
    pub(super) fn between_faults(&self, timeline: &Timeline) -> Vec<Gap> {
        let is_calm = |pause: &Gap| !self.has_drivers && timeline.active(pause.began, pause.ended).next().is_none();
        let pauses = if self.recorded.is_empty() { &self.sampled } else { &self.recorded };
        pauses.iter().copied().filter(is_calm).collect()
    }
}
