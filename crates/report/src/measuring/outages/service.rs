//! When the requests of one kind were served, and the gaps in between.

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;

use super::TICK;
use crate::measuring::spool::{Record, Spool};
use crate::measuring::windows::{SECOND, Timeline, Window};

/// Successes that follow each other faster are kept as one, so that their number grows with the length of a run and not with its rate.
const RESOLUTION: Nanos = SECOND / 1_000;

/// A time in which nothing was served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) began: Nanos,
    pub(super) ended: Nanos,
}

impl Gap {
    pub(super) fn length(&self) -> Nanos {
        self.ended.saturating_sub(self.began)
    }

    /// `others` must be ascending.
    pub(super) fn length_without(&self, others: &[Self]) -> Nanos {
        self.without(others).map(|part| part.length()).sum()
    }

    /// The parts of this gap outside `others`, which must be ascending. A gap that they cover leaves an empty part.
    fn without(self, others: &[Self]) -> impl Iterator<Item = Self> {
        let first = others.partition_point(|other| other.ended <= self.began);
        let overlapping = others[first..].iter().take_while(move |other| other.began < self.ended);
        let cuts = overlapping.flat_map(move |other| [other.began.max(self.began), other.ended.min(self.ended)]);
        let parts = [self.began].into_iter().chain(cuts).chain([self.ended]).tuples().map(|(began, ended)| Self { began, ended });
        parts.enumerate().filter(|(index, part)| *index == 0 || part.length() > 0).map(|(_, part)| part)
    }
}

/// A request that succeeded.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Success {
    pub(super) sent: Nanos,
    pub(super) done: Nanos,
}

impl Record for Success {
    fn span(&self) -> (Nanos, Nanos) {
        (self.done, self.done)
    }
}

/// The moments at which the cluster may have lost its quorum or its leader, in ascending order. A saturated cluster keeps responding
/// from its queue after such a moment, so only the responses to later requests prove that it is up.
pub(super) struct Disruptions(Vec<Nanos>);

impl Disruptions {
    pub(super) fn new(timeline: &Timeline) -> Self {
        let faults = timeline.faults.iter().filter(|fault| fault.can_stop_quorum).filter_map(|fault| fault.from);
        Self(faults.chain(timeline.leader_exits.iter().copied()).sorted_unstable().collect())
    }

    fn is_proof(&self, success: &Success) -> bool {
        let next_disruption = self.0.get(self.0.partition_point(|disruption| *disruption <= success.sent));
        next_disruption.is_none_or(|disruption| success.done <= *disruption)
    }
}

#[derive(Default)]
pub(super) struct Service {
    /// In the order of their ends.
    served: Spool<Success>,
    /// From when a request was waiting, after each success. Ascending, and kept only for a program.
    wanted: Spool<(Nanos, ())>,
    /// How many ended, with any outcome, by tick.
    ended: Spool<(u64, u64)>,
    pub(super) in_flight: u64,
    /// Whether the probe has had a request of this kind served. A store that rejects them all is measured by the load alone.
    pub(super) is_probed: bool,
    /// Whether one has failed since the last success.
    pub(super) is_failing: bool,
}

impl Service {
    pub(super) fn record_success(&mut self, success: Success) {
        match self.served.recent_mut().last_mut() {
            Some(last) if success.done < last.done.saturating_add(RESOLUTION) => last.sent = last.sent.max(success.sent),
            _ => self.served.push(success),
        }
    }

    pub(super) fn record_end(&mut self, at: Nanos) {
        *self.ended.slot(at / TICK) += 1;
    }

    pub(super) fn record_waiting(&mut self, at: Nanos) {
        let served = self.served.recent_mut().last().map_or(0, |success| success.done);
        if self.wanted.recent_mut().last().is_none_or(|(last, ())| *last < served.min(at)) {
            self.wanted.push((at, ()));
        }
    }

    /// From the last success before a window to the first after it, or to the ends of the load.
    pub(super) fn widen(&self, window: &Window, load: &Window, disruptions: &Disruptions) -> (Nanos, Nanos) {
        let before = self.served.range(..=window.from).rfind(|success| disruptions.is_proof(success));
        (before.map_or(load.from, |success| success.done), self.next_proof(window.until, disruptions).unwrap_or(load.until))
    }

    /// When the gap that was open at a moment ended, if a request that had been sent by then ended it.
    pub(super) fn served_after(&self, at: Nanos, disruptions: &Disruptions) -> Option<Nanos> {
        let next = self.served.range(at..).find(|success| disruptions.is_proof(success))?;
        (next.sent < at).then_some(next.done)
    }

    /// The first moment from `at` on at which a success proves the cluster to be up.
    pub(super) fn next_proof(&self, at: Nanos, disruptions: &Disruptions) -> Option<Nanos> {
        let proof = self.served.range(at..).find(|success| disruptions.is_proof(success))?;
        Some(proof.done)
    }

    /// Whether the record ends with a request that failed or got no response.
    pub(super) fn ends_unserved(&self) -> bool {
        self.is_failing || self.in_flight > 0
    }

    /// How many requests ended between two moments, to a tick.
    pub(super) fn requests(&self, from: Nanos, until: Nanos) -> u64 {
        self.ended.range(from / TICK..=until.max(from) / TICK).map(|(_, requests)| requests).sum()
    }

    /// The gaps between two moments. None of them contains a successful request from its sending to its response.
    ///
    /// A response that is no proof still shows that the cluster was up at some moment after the request was sent. If that was within the
    /// gap, the gap ends with the response, and the next one is taken to begin with the request. These two overlap.
    pub(super) fn gaps(&self, from: Nanos, until: Nanos, disruptions: &Disruptions) -> impl Iterator<Item = Gap> {
        let within = self.served.range(from.saturating_add(1)..until);
        let successes = within.map(|success| {
            let up_at = if disruptions.is_proof(&success) { success.done } else { success.sent.min(success.done) };
            (up_at, success.done)
        });
        let mut began = from;
        successes.chain([(Nanos::MAX, until.max(from))]).filter_map(move |(up_at, ended)| {
            if up_at <= began {
                return None;
            }
            Some(Gap { began: std::mem::replace(&mut began, up_at), ended })
        })
    }

    /// The longest gap that no fault touched.
    pub(super) fn longest_pause(&self, load: &Window, timeline: &Timeline, disruptions: &Disruptions) -> Option<Nanos> {
        let pauses = self.gaps(load.from, load.until, disruptions).filter(|gap| !timeline.disturbed(gap.began, gap.ended, 0));
        pauses.map(|gap| gap.length()).max()
    }

    /// The part of a gap in which a program was waiting.
    pub(super) fn waited(&self, gap: Gap, longest_pause: Option<Nanos>, load: &Window, timeline: &Timeline) -> Gap {
        let is_unusual = longest_pause.is_some_and(|usual| usual < SECOND && gap.length() > 2 * usual);
        let was_silenced = is_unusual && gap.ended < load.until && timeline.disturbed(gap.began, gap.ended, 0);
        // A response that proves nothing about the cluster still ends the program's wait.
        let last_served = self.served.range(..gap.ended).next_back().map_or(0, |success| success.done);
        let wanted = self.wanted.range(last_served..).next().map_or(gap.ended, |(at, ())| at);
        let never_paused = wanted <= last_served;
        Gap { began: if was_silenced || never_paused { gap.began } else { wanted.clamp(gap.began, gap.ended) }, ..gap }
    }
}
