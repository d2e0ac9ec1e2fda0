//! When the requests of one kind were served, and the gaps in between.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::Nanos;

use super::TICK;
use crate::measuring::windows::{SECOND, Timeline, Window};

/// Successes that follow each other faster are kept as one, so that memory grows with the length of a run and not with its rate.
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
}

/// A request that succeeded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Success {
    pub(super) sent: Nanos,
    pub(super) done: Nanos,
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

#[derive(Debug, Default)]
pub(super) struct Service {
    /// In the order of their ends.
    served: Vec<Success>,
    /// From when a request was waiting, after each success. Ascending, and kept only for a program.
    wanted: Vec<Nanos>,
    /// How many ended, with any outcome, by tick.
    ended: BTreeMap<u64, u64>,
    pub(super) in_flight: u64,
    /// Whether one has failed since the last success.
    pub(super) is_failing: bool,
}

impl Service {
    pub(super) fn record_success(&mut self, success: Success) {
        match self.served.last_mut() {
            Some(last) if success.done < last.done.saturating_add(RESOLUTION) => last.sent = last.sent.max(success.sent),
            _ => self.served.push(success),
        }
    }

    pub(super) fn record_end(&mut self, at: Nanos) {
        *self.ended.entry(at / TICK).or_default() += 1;
    }

    pub(super) fn record_waiting(&mut self, at: Nanos) {
        if self.wanted.last().is_none_or(|last| self.served.last().is_some_and(|served| *last < served.done) && at > *last) {
            self.wanted.push(at);
        }
    }

    /// The successes up to a moment, and those after it.
    fn split_at(&self, at: Nanos) -> (&[Success], &[Success]) {
        self.served.split_at(self.served.partition_point(|success| success.done <= at))
    }

    /// From the last success before a window to the first after it, or to the ends of the load.
    pub(super) fn widen(&self, window: &Window, load: &Window, disruptions: &Disruptions) -> (Nanos, Nanos) {
        let before = self.split_at(window.from).0.iter().rfind(|success| disruptions.is_proof(success));
        let after = self.split_at(window.until.saturating_sub(1)).1.iter().find(|success| disruptions.is_proof(success));
        (before.map_or(load.from, |success| success.done), after.map_or(load.until, |success| success.done))
    }

    /// When the gap that was open at a moment ended, if a request that had been sent by then ended it.
    pub(super) fn served_after(&self, at: Nanos, disruptions: &Disruptions) -> Option<Nanos> {
        let next = self.split_at(at.saturating_sub(1)).1.iter().find(|success| disruptions.is_proof(success))?;
        (next.sent < at).then_some(next.done)
    }

    /// Whether the record ends with a request that failed or got no response.
    pub(super) fn ends_unserved(&self) -> bool {
        self.is_failing || self.in_flight > 0
    }

    /// How many requests ended between two moments, to a tick.
    pub(super) fn requests(&self, from: Nanos, until: Nanos) -> u64 {
        self.ended.range(from / TICK..=until.max(from) / TICK).map(|(_, requests)| requests).sum()
    }

    /// The gaps between two moments.
    pub(super) fn gaps(&self, from: Nanos, until: Nanos, disruptions: &Disruptions) -> impl Iterator<Item = Gap> {
        let within = self.split_at(from).1.iter().take_while(move |success| success.done < until);
        let proofs = within.filter(|success| disruptions.is_proof(success)).map(|success| success.done);
        [from].into_iter().chain(proofs).chain([until.max(from)]).tuple_windows().map(|(began, ended)| Gap { began, ended })
    }

    /// The part of each gap in which a program was waiting.
    pub(super) fn gaps_of_program(
        &self,
        from: Nanos,
        until: Nanos,
        load: &Window,
        timeline: &Timeline,
        disruptions: &Disruptions,
    ) -> Vec<Gap> {
        let is_disturbed = |gap: &Gap| timeline.disturbed(gap.began, gap.ended, 0);
        let usual = self.gaps(load.from, load.until, disruptions).filter(|gap| !is_disturbed(gap)).map(|gap| gap.length()).max();
        let waited = |gap: Gap| {
            let was_silenced =
                is_disturbed(&gap) && gap.ended < load.until && usual.is_some_and(|usual| usual < SECOND && gap.length() > 2 * usual);
            // A response that proves nothing about the cluster still ends the program's wait.
            let last_served = self.split_at(gap.ended.saturating_sub(1)).0.last().map_or(0, |success| success.done);
            let wanted = self.wanted.get(self.wanted.partition_point(|at| *at < last_served)).copied().unwrap_or(gap.ended);
            let never_paused = wanted <= last_served;
            Gap { began: if was_silenced || never_paused { gap.began } else { wanted.clamp(gap.began, gap.ended) }, ..gap }
        };
        self.gaps(from, until, disruptions).map(waited).collect()
    }
}
