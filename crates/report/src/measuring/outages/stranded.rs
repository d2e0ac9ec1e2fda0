//! The times in which the load was *stranded*: all its requests hung at members that had been partitioned from the majority.
//!
//! The majority had nothing to respond to then, so the fault table doesn't charge that time to the partition. The metrics count it, since no
//! client was served. A request stays stranded after the partition heals, because etcd does not forward a dropped proposal again.

use rustc_hash::FxHashSet;
use ticketcd_history::call::{CallId, Invoke};
use ticketcd_history::fault::{FaultTarget, TargetRole};
use ticketcd_history::{MemberIndex, Nanos};

use super::service::Gap;
use crate::measuring::windows::{FaultHistory, Timeline};

#[derive(Default)]
pub(super) struct Stranded {
    /// The members that are partitioned from a majority now.
    minority: Vec<MemberIndex>,
    /// How many requests that need consensus are in flight.
    in_flight: usize,
    /// Those of them whose member was partitioned from the majority while they were in flight.
    stranded: FxHashSet<CallId>,
    since: Option<Nanos>,
    times: Vec<Gap>,
}

impl Stranded {
    /// Call this when a fault has begun or ended. Like the other methods, it takes only requests that need consensus.
    pub(super) fn follow(&mut self, timeline: &Timeline, at: Nanos, in_flight: &[&Invoke]) {
        let is_on = |fault: &&FaultHistory| fault.assessment.is_none() && fault.ended.is_none() && !fault.only_hits_clients();
        let active = timeline.active(at, at).map(|(_, fault)| fault).filter(is_on);
        let isolates = |fault: &&FaultHistory| matches!(fault.target, Some(FaultTarget::Isolate(role)) if role != TargetRole::All);
        let isolated = active.filter(isolates).filter(|fault| 2 * fault.members.len() < timeline.leadership.members());
        self.minority = isolated.flat_map(|fault| fault.members.iter().copied()).collect();
        for invoke in in_flight {
            if self.minority.contains(&invoke.member) {
                self.stranded.insert(invoke.id);
            }
        }
        self.update(at);
    }

    pub(super) fn begin(&mut self, invoke: &Invoke) {
        self.in_flight += 1;
        if self.minority.contains(&invoke.member) {
            self.stranded.insert(invoke.id);
        }
        self.update(invoke.sent);
    }

    pub(super) fn end(&mut self, invoke: &Invoke, at: Nanos) {
        self.in_flight -= 1;
        self.stranded.remove(&invoke.id);
        self.update(at);
    }

    pub(super) fn succeeded(&mut self, at: Nanos) {
        self.resume(at);
        self.update(at);
    }

    /// In ascending order. A time whose end was not seen is left out, because nothing shows that the majority could have served.
    pub(super) fn times(&self) -> impl Iterator<Item = Gap> {
        self.times.iter().copied()
    }

    /// A client that pauses after its stranded request has failed is still not waiting for the majority.
    fn update(&mut self, at: Nanos) {
        if self.in_flight > self.stranded.len() {
            self.resume(at);
        } else if !self.stranded.is_empty() {
            self.since.get_or_insert(at);
        }
    }

    fn resume(&mut self, at: Nanos) {
        let Some(began) = self.since.take() else { return };
        let began = self.times.last().map_or(began, |last| began.max(last.ended));
        // Between any two requests of a busy load, there is a moment in which only stranded ones are in flight.
        if at.saturating_sub(began) >= super::TICK {
            self.times.push(Gap { began, ended: at });
        }
    }
}
