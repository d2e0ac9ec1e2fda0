//! How long writes take to reach watches: from when a write was sent until each member's collector received its revision.
//!
//! A collector stays with its member even while that is down, whereas a client would move on. So what it catches up on afterwards counts
//! in the cluster's latency only until the connection was lost, unless no other member had delivered it.
//!
//! If the workload `kv` has watchers, they are measured instead of the collectors, because they are the subject of that load.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::request::Request;
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::watch::{WatchBody, WatchClosed, WatchEnd, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

use crate::measuring::distribution::Distribution;
use crate::measuring::figure::Unfinished;
use crate::measuring::latency::{Clock, LatencyLine, Statistic, per_second};
use crate::measuring::ranked::empty_histogram;
use crate::measuring::traffic::Class;
use crate::measuring::watchers::{Watchers, WatchersResult};
use crate::measuring::write_matcher::{Write, WriteMatcher};

/// Matches the acknowledged writes of the counted load with their deliveries.
#[derive(Default)]
pub(crate) struct Deliveries {
    /// Present in a run of the workload `kv`.
    pub(super) watchers: Option<Watchers>,
    /// The member of each collector's subscription.
    collectors: FxHashMap<u32, MemberIndex>,
    /// How many writes were acknowledged since each member got its collector.
    members: BTreeMap<MemberIndex, u64>,
    /// Writes that timed out. If they were applied, they were the slowest to arrive, but their revisions are not known.
    timed_out: u64,
    /// The members whose collector has lost its connection, and when.
    disconnected: BTreeMap<MemberIndex, Nanos>,
    /// The newest revision that any collector has received.
    newest: Revision,
    matcher: WriteMatcher,
}

impl Deliveries {
    pub(crate) fn new(info: &RunInfo) -> Self {
        Self { watchers: (info.workload == WorkloadKind::Kv).then(Watchers::default), ..Self::default() }
    }

    pub(crate) fn observe(&mut self, event: &Event, class: Option<Class>) {
        if let Some(watchers) = &mut self.watchers {
            watchers.observe(event);
        }
        match event {
            Event::Invoke(invoke)
                if class.is_some_and(Class::is_measured)
                    && matches!(invoke.request, Request::Put(_) | Request::Txn(_) | Request::Delete(_))
                    && invoke.request.may_write() =>
            {
                self.matcher.send(invoke.id.worker, Write { sent: invoke.sent, owed: self.members.len() as u64 });
            }
            // A call that was dropped has no return.
            Event::Invoke(invoke) => drop(self.matcher.end_call(invoke.id.worker, None)),
            Event::WorkerClosed(closed) => drop(self.matcher.end_call(closed.worker, None)),
            Event::Return(returned) => {
                let written =
                    if let CallOutcome::Ok(response) = &returned.outcome { response.wrote().then_some(response.revision) } else { None };
                if self.matcher.end_call(returned.id.worker, written).is_some() {
                    self.timed_out += u64::from(returned.outcome.is_timeout());
                    self.members.values_mut().for_each(|writes| *writes += u64::from(written.is_some()));
                }
            }
            Event::Fault(_) if event.restore().is_some() => {
                self.newest = 0;
                self.matcher.forget_revisions();
                self.members.iter_mut().for_each(|(member, writes)| *writes = self.matcher.received(*member));
            }
            Event::WatchClosed(WatchClosed { subscription, at, end: WatchEnd::Failed { .. } | WatchEnd::EndedByMember, .. }) => {
                let Some(&member) = self.collectors.get(subscription) else { return };
                self.disconnected.entry(member).or_insert(*at);
            }
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => {
                self.collectors.insert(opened.subscription, opened.member);
                self.members.entry(opened.member).or_default();
            }
            Event::WatchBatch(batch) => {
                let Some(&member) = self.collectors.get(&batch.subscription) else { return };
                if let Some(lost_at) = self.disconnected.remove(&member) {
                    self.matcher.note_return(member, lost_at, self.newest);
                }
                if let WatchBody::Events(events) = &batch.body {
                    for revision in events.iter().map(|event| event.kv.mod_revision).dedup() {
                        self.newest = self.newest.max(revision);
                        self.matcher.deliver(revision, member, batch.at);
                    }
                }
            }
            _ => {}
        }
    }

    /// What the watchers received in a measurement window of this many seconds, if there were any watchers.
    pub(crate) fn watchers(&self, seconds: f64) -> Option<WatchersResult> {
        self.watchers.as_ref()?.result(seconds)
    }

    /// The statistic of one member or of all if the events that could not be timed never arrived, and which events those are. None if
    /// there are none.
    pub(crate) fn at_most(&self, member: Option<MemberIndex>, statistic: Statistic) -> Option<(f64, Unfinished)> {
        if let Some(watchers) = self.watchers.as_ref().filter(|watchers| watchers.exist()) {
            return (watchers.undelivered() > 0).then(|| (watchers.at_most(member, statistic), Unfinished::Watchers));
        }
        let is_meant = |other: &MemberIndex| member.map_or(!self.disconnected.contains_key(other), |member| member == *other);
        let meant = self.members.iter().filter(|(other, _)| is_meant(other));
        let untimed: u64 = meant.map(|(other, writes)| writes.saturating_sub(self.matcher.received(*other)) + self.timed_out).sum();
        let timed = Distribution::exact(Clock::Service, self.matcher.of_line(member));
        (untimed > 0).then(|| (timed.worst_case(statistic, timed.count() + untimed), Unfinished::Collectors))
    }

    /// A line for all members together and one for each, as far as anything was delivered.
    pub(crate) fn lines(&self, seconds: f64) -> Vec<LatencyLine> {
        if let Some(watchers) = self.watchers.as_ref().filter(|watchers| watchers.exist()) {
            return watchers.lines(seconds);
        }
        let lines = self.matcher.lines(empty_histogram()).into_iter();
        lines.map(|line| LatencyLine { per_second: per_second(line.count, seconds), ..line }).collect()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::Blob;
    use ticketcd_history::call::{CallId, Invoke, Return};
    use ticketcd_history::event::{Phase, PhaseBegan};
    use ticketcd_history::request::{KeyValue, Put, Response, ResponseBody};
    use ticketcd_history::watch::{WatchBatch, WatchEvent, WatchOpened, WatchOptions};

    use super::*;
    use crate::measuring::latency::Statistic;
    use crate::measuring::traffic::Traffic;

    const MS: Nanos = 1_000_000;

    fn opened(subscription: u32, member: u8, role: WatchRole) -> Event {
        Event::WatchOpened(WatchOpened {
            subscription,
            stream: subscription,
            member: MemberIndex(member),
            role,
            key: Blob::default(),
            range_end: Blob::default(),
            start_revision: 1,
            resumes: None,
            keys_before: None,
            options: WatchOptions::default(),
            at: 0,
        })
    }

    fn write(sequence: u32, sent: Nanos) -> Event {
        let id = CallId { worker: 1, sequence };
        let request = Request::Put(Put::default());
        Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose: Default::default(), orders: Vec::new(), request })
    }

    fn responded(sequence: u32, revision: Revision) -> Event {
        let body = ResponseBody::Put { prev_kv: None };
        let outcome = CallOutcome::Ok(Response { member_id: 1, revision, raft_term: 1, body });
        Event::Return(Return { id: CallId { worker: 1, sequence }, done: 0, outcome, retried: false })
    }

    fn delivered(subscription: u32, revision: Revision, at: Nanos) -> Event {
        let kv = KeyValue { mod_revision: revision, ..KeyValue::default() };
        // Two keys of one transaction are one delivery.
        let events = vec![WatchEvent { deleted: false, kv, previous: None }; 2];
        Event::WatchBatch(WatchBatch { subscription, at, revision, body: WatchBody::Events(events) })
    }

    #[test]
    fn each_member_has_the_time_from_a_write_to_its_delivery_in_either_order() {
        let (mut deliveries, mut traffic) = (Deliveries::default(), Traffic::default());
        let began = |phase| Event::Phase(PhaseBegan { at: 0, phase });
        let events = [
            opened(1, 0, WatchRole::Collector),
            opened(2, 1, WatchRole::Collector),
            opened(3, 1, WatchRole::Client),
            // Written before the counted load.
            write(1, 0),
            responded(1, 2),
            delivered(1, 2, 900 * MS),
            began(Phase::Measurement),
            write(2, 1_000 * MS),
            // Before its response, and after it.
            delivered(1, 3, 1_002 * MS),
            responded(2, 3),
            delivered(2, 3, 1_040 * MS),
            delivered(3, 3, 5_000 * MS),
            began(Phase::Drain),
            write(3, 2_000 * MS),
            responded(3, 4),
            delivered(1, 4, 9_000 * MS),
        ];
        events.iter().for_each(|event| deliveries.observe(event, traffic.classify(event)));
        let lines = deliveries.lines(1.0);
        let shown: Vec<_> =
            lines.iter().map(|line| (line.operation.name(), line.count, line.figure(Statistic::Max).value.round())).collect();
        let expected = [("delivery", 2, 40.0), ("delivery.m1", 1, 2.0), ("delivery.m2", 1, 40.0)];
        assert_eq!(shown, expected.map(|(name, count, ms)| (name.to_owned(), count, ms)));
        assert!(deliveries.matcher.undelivered().next().is_none(), "nothing waits for ever");
        assert!(deliveries.lines(0.0).iter().all(|line| line.per_second == 0.0), "an empty window has no rate");
    }

    #[test]
    fn what_a_member_repeats_after_it_was_down_counts_only_for_that_member() {
        let maxima = |end, first_delivery| {
            let (mut deliveries, mut traffic) = (Deliveries::default(), Traffic::default());
            let mut events = vec![
                opened(1, 0, WatchRole::Collector),
                opened(2, 1, WatchRole::Collector),
                Event::Phase(PhaseBegan { at: 0, phase: Phase::Measurement }),
                Event::WatchClosed(WatchClosed { subscription: 2, at: 0, read_until: 0, end }),
                write(1, 0),
                responded(1, 2),
            ];
            events.extend(Option::map(first_delivery, |at| delivered(1, 2, at)));
            events.extend([opened(3, 1, WatchRole::Collector), delivered(3, 2, 40 * MS)]);
            events.iter().for_each(|event| deliveries.observe(event, traffic.classify(event)));
            deliveries.lines(1.0).iter().map(|line| line.max_ms.round()).collect_vec()
        };
        assert_eq!(maxima(WatchEnd::EndedByMember, Some(2 * MS)), [2.0, 2.0, 40.0]);
        assert_eq!(maxima(WatchEnd::EndedByMember, None), [40.0, 40.0], "every client had to wait");
        assert_eq!(maxima(WatchEnd::Silent, Some(2 * MS)), [40.0, 2.0, 40.0], "a client would have stayed with a silent member");
    }
}
