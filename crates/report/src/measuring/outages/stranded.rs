//! The times in which the load was *stranded*: all its requests hung at members that had been partitioned from the majority.
//!
//! The majority had nothing to respond to then, so the fault table doesn't charge that time to the partition. The metrics count it, since no
//! client was served. A request stays stranded after the partition heals, because etcd does not forward a dropped proposal again.

use ticketcd_history::fault::{FaultTarget, TargetRole};
use ticketcd_history::{MemberIndex, Nanos};

use super::OpenRequest;
use super::service::Gap;
use crate::measuring::windows::{FaultHistory, Timeline};

#[derive(Default)]
pub(super) struct Stranded {
    /// The members that are partitioned from a majority now.
    minority: Vec<MemberIndex>,
    /// The requests in flight that need consensus and are stranded, and the others that need it.
    stranded: u64,
    others: u64,
    since: Option<Nanos>,
    times: Vec<Gap>,
}

impl Stranded {
    /// Call this when a fault has begun or ended.
    pub(super) fn follow<'open>(&mut self, timeline: &Timeline, at: Nanos, open: impl Iterator<Item = &'open mut OpenRequest>) {
        let is_on = |fault: &&FaultHistory| fault.assessment.is_none() && fault.ended.is_none() && !fault.only_hits_clients();
        let active = timeline.active(at, at).map(|(_, fault)| fault).filter(is_on);
        let isolates = |fault: &&FaultHistory| matches!(fault.target, Some(FaultTarget::Isolate(role)) if role != TargetRole::All);
        let isolated = active.filter(isolates).filter(|fault| 2 * fault.members.len() < timeline.leadership.members());
        self.minority = isolated.flat_map(|fault| fault.members.iter().copied()).collect();
        for request in open.filter(|request| request.access.is_some() && !request.is_stranded && self.minority.contains(&request.member)) {
            (request.is_stranded, self.stranded, self.others) = (true, self.stranded + 1, self.others - 1);
        }
        self.update(at);
    }

    pub(super) fn begin(&mut self, request: &mut OpenRequest) {
        if request.access.is_some() {
            request.is_stranded = self.minority.contains(&request.member);
            *self.count_of(request) += 1;
            self.update(request.sent);
        }
    }

    pub(super) fn end(&mut self, request: &OpenRequest, at: Nanos) {
        if request.access.is_some() {
            *self.count_of(request) -= 1;
            self.update(at);
        }
    }

    pub(super) fn succeeded(&mut self, at: Nanos) {
        self.resume(at);
        self.update(at);
    }

    /// In ascending order. A time whose end was not seen is left out, because nothing shows that the majority could have served.
    pub(super) fn times(&self) -> impl Iterator<Item = Gap> {
        self.times.iter().copied()
    }

    fn count_of(&mut self, request: &OpenRequest) -> &mut u64 {
        if request.is_stranded { &mut self.stranded } else { &mut self.others }
    }

    /// A client that pauses after its stranded request has failed is still not waiting for the majority.
    fn update(&mut self, at: Nanos) {
        if self.others > 0 {
            self.resume(at);
        } else if self.stranded > 0 {
            self.since.get_or_insert(at);
        }
    }

    fn resume(&mut self, at: Nanos) {
        let Some(began) = self.since.take() else { return };
        let began = self.times.last().map_or(began, |last| began.max(last.ended));
        // Between any two requests of a busy load, there is a moment in which only stranded ones are in flight.
        self.times.extend((at.saturating_sub(began) >= super::TICK).then_some(Gap { began, ended: at }));
    }
}
