//! How long writes take to reach watches: from when a write was sent until each member's collector received its revision.
//!
//! If the workload `kv` has watchers, they are measured instead of the collectors, because they are the subject of that load.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::limits;
use ticketcd_history::call::{CallId, CallOutcome};
use ticketcd_history::event::Event;
use ticketcd_history::request::Request;
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::watch::{WatchBody, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

use crate::measuring::latency::{Clock, LatencyLine, Timed, empty_histogram, line};
use crate::measuring::traffic::Class;
use crate::measuring::watchers::{Watchers, WatchersResult};

/// Matches the writes of the counted load with their deliveries. Only what has not met its counterpart yet is kept.
#[derive(Default)]
pub(crate) struct Deliveries {
    /// Present in a run of the workload `kv`.
    watchers: Option<Watchers>,
    /// Writes that were sent and have no response yet.
    sent: FxHashMap<CallId, Nanos>,
    /// The member of each collector's subscription.
    collectors: FxHashMap<u32, MemberIndex>,
    /// Writes that not every member has delivered, with how many have.
    written: FxHashMap<Revision, (Nanos, usize)>,
    /// What was delivered before the response to its write.
    early: FxHashMap<Revision, Vec<(MemberIndex, Nanos)>>,
    latencies: BTreeMap<MemberIndex, Histogram<u64>>,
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
                    && matches!(invoke.request, Request::Put(_) | Request::Txn(_) | Request::Delete(_)) =>
            {
                self.sent.insert(invoke.id, invoke.sent);
            }
            Event::Return(returned) => {
                if let Some(sent) = self.sent.remove(&returned.id)
                    && let CallOutcome::Ok(response) = &returned.outcome
                    && response.wrote()
                {
                    self.write(response.revision, sent);
                }
            }
            // The revisions that have not met their counterpart will be used again.
            Event::Fault(_) if event.restore().is_some() => (self.written, self.early) = Default::default(),
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => {
                self.collectors.insert(opened.subscription, opened.member);
                self.latencies.entry(opened.member).or_insert_with(empty_histogram);
            }
            Event::WatchBatch(batch) => {
                if let (WatchBody::Events(events), Some(member)) = (&batch.body, self.collectors.get(&batch.subscription).copied()) {
                    for revision in events.iter().map(|event| event.kv.mod_revision).dedup() {
                        self.deliver(revision, member, batch.at);
                    }
                }
            }
            _ => {}
        }
    }

    fn write(&mut self, revision: Revision, sent: Nanos) {
        self.written.insert(revision, (sent, 0));
        for (member, at) in self.early.remove(&revision).unwrap_or_default() {
            self.deliver(revision, member, at);
        }
    }

    fn deliver(&mut self, revision: Revision, member: MemberIndex, at: Nanos) {
        let Some((sent, delivered)) = self.written.get_mut(&revision) else {
            // Without an open write nobody waits for it: it belongs to the dataset, or to what ends the run.
            if !self.sent.is_empty() {
                self.early.entry(revision).or_default().push((member, at));
            }
            return;
        };
        if let Some(latencies) = self.latencies.get_mut(&member) {
            latencies.saturating_record(at.saturating_sub(*sent) / 1_000);
        }
        *delivered += 1;
        if *delivered >= self.latencies.len() {
            self.written.remove(&revision);
        }
    }

    /// What the watchers received in a measurement window of this many seconds, if there were any watchers.
    pub(crate) fn watchers(&self, seconds: f64) -> Option<WatchersResult> {
        self.watchers.as_ref()?.result(seconds)
    }

    /// A line for all members together and one for each, as far as anything was delivered.
    pub(crate) fn lines(&self, seconds: f64) -> Vec<LatencyLine> {
        if let Some(watchers) = self.watchers.as_ref().filter(|watchers| watchers.exist()) {
            return watchers.lines(seconds);
        }
        let mut all = empty_histogram();
        for latencies in self.latencies.values() {
            // Both have the same bounds.
            let _ = all.add(latencies);
        }
        // Members beyond those that metrics are named for are in the first line only.
        let is_named = |(member, _): &(&MemberIndex, _)| member.0 < *limits::MEMBERS.end();
        let members = self.latencies.iter().filter(is_named).map(|(member, latencies)| (Some(*member), latencies));
        let lines = std::iter::once((None, &all)).chain(members).filter(|(_, latencies)| !latencies.is_empty());
        let line = |(member, latencies): (Option<MemberIndex>, &Histogram<u64>)| LatencyLine {
            // A run that was cut short can have an empty window, and JSON cannot hold an infinite rate.
            per_second: if seconds > 0.0 { latencies.len() as f64 / seconds } else { 0.0 },
            ..line(Timed::Delivery(member), "steady", Clock::Service, latencies)
        };
        lines.map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::Blob;
    use ticketcd_history::call::{Invoke, Return};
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
        assert!(deliveries.written.is_empty() && deliveries.early.is_empty(), "nothing waits for ever");
        assert!(deliveries.lines(0.0).iter().all(|line| line.per_second == 0.0), "an empty window has no rate");
    }
}
