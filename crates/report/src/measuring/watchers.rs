//! The watchers of the workload `kv`: how many there were, how many events they received, and how long those took.
//!
//! Each event that a watcher receives is one sample, timed from when its write was sent. Only writes that were sent in the measurement
//! window are timed. The expiry of a lease has no request, so its event is counted but not timed.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;

use rustc_hash::{FxBuildHasher, FxHashMap};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::request::{Put, Request, TxnOp};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos};

use crate::measuring::distribution::Distribution;
use crate::measuring::latency::{Clock, LatencyLine, Statistic, Timed, per_second};
use crate::measuring::ranked::{empty_histogram, record};
use crate::measuring::write_matcher::{Write, WriteMatcher};
use crate::numbers::{count, counted, rate};

/// What the watchers of the workload `kv` received. Their latency is in the latency lines of `delivery`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WatchersResult {
    /// How many watchers were open when the measurement window began.
    pub count: u64,
    /// Whether each of them watched one key instead of the whole prefix.
    pub single_keys: bool,
    /// The events that they received during the measurement window, all together.
    pub events: u64,
    /// The same per second.
    pub events_per_second: f64,
    /// Events of the window's writes that had not arrived when the watchers were closed. The latency includes them as lower bounds.
    pub undelivered: u64,
}

impl WatchersResult {
    /// `100 on the whole prefix received 52,000 events (5,200/s)`.
    pub fn sentence(&self) -> String {
        let scope = if self.single_keys { "on single keys" } else { "on the whole prefix" };
        let received =
            format!("{} {scope} received {} ({})", count(self.count), counted(self.events, "event"), rate(self.events_per_second));
        match self.undelivered {
            0 => received,
            missing => format!("{received}; they fell behind, and {} had not arrived when the run ended", counted(missing, "event")),
        }
    }
}

#[derive(Default)]
pub(crate) struct Watchers {
    is_counted: bool,
    /// The open watches, by subscription.
    open: FxHashMap<u32, Watch>,
    /// How many watchers had a range, and how many had each single key, when the measurement window began.
    of_prefix: u64,
    of_key: FxHashMap<Blob, u64>,
    matcher: WriteMatcher,
    /// The keys and values of each write in flight. No value is written twice, so they identify its events if it gets no revision.
    puts: FxHashMap<CallId, Vec<(Blob, Blob)>>,
    /// When the puts were sent that got no acknowledgement, by fingerprint. They may be applied later, and are then the slowest of all.
    unacknowledged: FxHashMap<u64, Nanos>,
    /// The events that arrived from each member during the measurement window.
    events: BTreeMap<MemberIndex, u64>,
    /// The last time at which a watcher received something or was closed.
    last_seen: Nanos,
}

struct Watch {
    member: MemberIndex,
    /// `None` for a range.
    key: Option<Blob>,
}

impl Watchers {
    pub(crate) fn exist(&self) -> bool {
        self.of_prefix > 0 || !self.of_key.is_empty()
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Phase(began) => {
                self.is_counted = matches!(began.phase, Phase::Measurement | Phase::Recovery);
                if began.phase == Phase::Measurement && !self.exist() {
                    self.count_open_watches();
                }
            }
            Event::Invoke(invoke) if self.is_counted && self.exist() => self.send(invoke),
            Event::Return(returned) => self.end_call(returned),
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                let key = opened.range_end.is_empty().then(|| opened.key.clone());
                self.open.insert(opened.subscription, Watch { member: opened.member, key });
            }
            Event::WatchBatch(batch) => self.receive(batch),
            Event::Fault(_) if event.restore().is_some() => self.matcher.forget_revisions(),
            Event::WatchClosed(closed) if self.open.contains_key(&closed.subscription) => {
                self.open.remove(&closed.subscription);
                self.last_seen = self.last_seen.max(closed.at);
            }
            _ => {}
        }
    }

    fn send(&mut self, invoke: &Invoke) {
        let puts = puts(&invoke.request);
        let owed = puts.iter().map(|(key, _)| self.of_prefix + self.of_key.get(key).copied().unwrap_or(0)).sum();
        if owed > 0 {
            self.matcher.send(invoke.id.worker, Write { sent: invoke.sent, owed });
            self.puts.insert(invoke.id, puts);
        }
    }

    fn end_call(&mut self, Return { id, outcome, .. }: &Return) {
        let Some(puts) = self.puts.remove(id) else { return };
        let written = if let CallOutcome::Ok(response) = outcome { Some(response.revision) } else { None };
        let Some(Write { sent, .. }) = self.matcher.end_call(id.worker, written) else { return };
        for (key, value) in &puts {
            match outcome {
                // It may be the second attempt of a write.
                CallOutcome::Ok(_) if !self.unacknowledged.is_empty() => drop(self.unacknowledged.remove(&fingerprint(key, value))),
                CallOutcome::Unknown { .. } => drop(self.unacknowledged.insert(fingerprint(key, value), sent)),
                _ => {}
            }
        }
    }

    fn count_open_watches(&mut self) {
        for watch in self.open.values() {
            match &watch.key {
                Some(key) => *self.of_key.entry(key.clone()).or_default() += 1,
                None => self.of_prefix += 1,
            }
        }
    }

    fn receive(&mut self, batch: &WatchBatch) {
        let Some(member) = self.open.get(&batch.subscription).map(|watch| watch.member) else { return };
        self.last_seen = self.last_seen.max(batch.at);
        match &batch.body {
            WatchBody::Events(events) => {
                if self.is_counted {
                    *self.events.entry(member).or_default() += events.len() as u64;
                }
                for event in events.iter().filter(|event| !event.deleted) {
                    let put = (!self.unacknowledged.is_empty()).then(|| fingerprint(&event.kv.key, &event.kv.value));
                    match put.and_then(|put| self.unacknowledged.get(&put)) {
                        Some(sent) => self.matcher.time(member, *sent, batch.at),
                        None => self.matcher.deliver(event.kv.mod_revision, member, batch.at),
                    }
                }
            }
            WatchBody::Cancelled { .. } => drop(self.open.remove(&batch.subscription)),
            WatchBody::Created | WatchBody::Progress => {}
        }
    }

    pub(crate) fn result(&self, seconds: f64) -> Option<WatchersResult> {
        let events = self.events.values().sum();
        self.exist().then(|| WatchersResult {
            count: self.of_prefix + self.of_key.values().sum::<u64>(),
            single_keys: self.of_prefix == 0,
            events,
            events_per_second: per_second(events, seconds),
            undelivered: self.undelivered(),
        })
    }

    pub(crate) fn undelivered(&self) -> u64 {
        self.matcher.undelivered().map(|write| write.owed).sum()
    }

    /// The statistic if the missing events never arrive. Any member may owe all of them.
    pub(crate) fn at_most(&self, member: Option<MemberIndex>, statistic: Statistic) -> f64 {
        let delivered = Distribution::exact(Clock::Service, self.matcher.delivered(member));
        delivered.worst_case(statistic, delivered.count() + self.undelivered())
    }

    /// A latency line for all watchers together, and one for the watchers of each member.
    pub(crate) fn lines(&self, seconds: f64) -> Vec<LatencyLine> {
        // Leaving out the events that never arrived would make an overloaded cluster look faster.
        let mut undelivered = empty_histogram();
        for write in self.matcher.undelivered() {
            record(&mut undelivered, self.last_seen.saturating_sub(write.sent) / 1_000, write.owed);
        }
        let statistics = Statistic::PERCENTILES.into_iter().chain([Statistic::Max, Statistic::Mean]);
        let at_least: Vec<Statistic> = statistics.filter(|_| !undelivered.is_empty()).collect();
        let complete = |line: LatencyLine| {
            let events = match line.operation {
                Timed::Delivery(Some(member)) => self.events.get(&member).copied().unwrap_or(0),
                _ => self.events.values().sum(),
            };
            LatencyLine { per_second: per_second(events, seconds), at_least: at_least.clone(), ..line }
        };
        self.matcher.lines(undelivered).into_iter().map(complete).collect()
    }
}

/// The keys and values that a request writes if it succeeds.
fn puts(request: &Request) -> Vec<(Blob, Blob)> {
    let pair = |put: &Put| (put.key.clone(), put.value.clone());
    match request {
        Request::Put(put) => vec![pair(put)],
        Request::Txn(txn) => txn.success.iter().filter_map(|one| if let TxnOp::Put(put) = one { Some(pair(put)) } else { None }).collect(),
        _ => Vec::new(),
    }
}

/// Stands for a put. Keeping its value would keep a whole frame of the history in memory.
fn fingerprint(key: &Blob, value: &Blob) -> u64 {
    FxBuildHasher.hash_one((key, value))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::Revision;
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::event::PhaseBegan;
    use ticketcd_history::request::{KeyValue, Response, ResponseBody, put};
    use ticketcd_history::watch::{WatchClosed, WatchEnd, WatchEvent, WatchOpened};

    use super::*;
    use crate::measuring::metrics;
    use crate::measuring::statistics::Statistics;

    const MS: Nanos = 1_000_000;

    fn opened(subscription: u32, member: u8, key: &str, range_end: &str) -> Event {
        let collector = WatchOpened::collector(subscription, MemberIndex(member), 0, 0);
        Event::WatchOpened(WatchOpened { role: WatchRole::Client, key: key.into(), range_end: range_end.into(), ..collector })
    }

    fn began(phase: Phase) -> Event {
        Event::Phase(PhaseBegan { at: 0, phase })
    }

    /// The put that gets this revision.
    fn sent(revision: u32, key: &str, sent: Nanos) -> Event {
        let (id, request) = (CallId { worker: 1, sequence: revision }, Request::Put(put(key.into(), "value".into())));
        Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose: Purpose::Put, orders: Vec::new(), request })
    }

    fn acknowledged(revision: u32) -> Event {
        let response = Response { member_id: 1, revision: revision.into(), raft_term: 1, body: ResponseBody::Put { prev_kv: None } };
        Event::Return(Return { id: CallId { worker: 1, sequence: revision }, done: 0, outcome: CallOutcome::Ok(response), retried: false })
    }

    fn received(subscription: u32, revision: Revision, at: Nanos) -> Event {
        let event = WatchEvent::new(false, KeyValue { mod_revision: revision, ..KeyValue::default() });
        Event::WatchBatch(WatchBatch { subscription, at, revision, body: WatchBody::Events(vec![event]) })
    }

    fn closed(subscription: u32, at: Nanos) -> Event {
        Event::WatchClosed(WatchClosed { subscription, at, read_until: at, end: WatchEnd::Closed })
    }

    fn measure(events: &[Event]) -> (WatchersResult, Vec<LatencyLine>) {
        let mut watchers = Watchers::default();
        events.iter().for_each(|event| watchers.observe(event));
        (watchers.result(2.0).unwrap(), watchers.lines(2.0))
    }

    #[test]
    fn each_event_of_each_watcher_is_one_sample_even_after_the_watcher_has_moved() {
        let (result, lines) = measure(&[
            opened(1, 0, "a", "z"),
            opened(2, 0, "a", "z"),
            sent(2, "a", 0),
            acknowledged(2),
            received(1, 2, 900 * MS),
            received(2, 2, 900 * MS),
            began(Phase::Measurement),
            sent(3, "a", 1_000 * MS),
            received(1, 3, 1_002 * MS),
            acknowledged(3),
            closed(2, 1_010 * MS),
            opened(3, 1, "a", "z"),
            began(Phase::LoadOver),
            received(3, 3, 1_040 * MS),
        ]);
        assert_eq!(result, WatchersResult { count: 2, single_keys: false, events: 1, events_per_second: 0.5, undelivered: 0 });
        let shown: Vec<_> = lines.iter().map(|line| (line.operation.name(), line.count, line.max_ms.round())).collect();
        let expected = [("delivery", 2, 40.0), ("delivery.m1", 1, 2.0), ("delivery.m2", 1, 40.0)];
        assert_eq!(shown, expected.map(|(name, count, ms)| (name.to_owned(), count, ms)));
        assert!(lines[0].at_least.is_empty());
    }

    #[test]
    fn a_write_that_timed_out_is_timed_if_its_event_arrives() {
        let outcome = CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() };
        let timed_out = Event::Return(Return { id: CallId { worker: 1, sequence: 2 }, done: 0, outcome, retried: false });
        let event = WatchEvent::new(false, KeyValue { key: "a".into(), value: "value".into(), mod_revision: 2, ..KeyValue::default() });
        let late = Event::WatchBatch(WatchBatch { subscription: 1, at: 100 * MS, revision: 2, body: WatchBody::Events(vec![event]) });
        let (result, lines) = measure(&[opened(1, 0, "a", "z"), began(Phase::Measurement), sent(2, "a", 0), timed_out, late]);
        assert_eq!((result.undelivered, lines[0].count, lines[0].max_ms.round()), (0, 1, 100.0));
    }

    #[test]
    fn an_event_that_never_arrives_is_a_lower_bound_but_only_for_the_watchers_of_its_key() {
        let events = [
            opened(1, 0, "a", ""),
            opened(2, 0, "a", ""),
            opened(3, 0, "b", ""),
            began(Phase::Measurement),
            sent(2, "a", 0),
            acknowledged(2),
            sent(3, "c", 0),
            acknowledged(3),
            received(1, 2, 2 * MS),
            closed(2, 100 * MS),
        ];
        let (result, lines) = measure(&events);
        assert_eq!(
            result.sentence(),
            "3 on single keys received 1 event (0.5/s); they fell behind, and 1 event had not arrived when the run ended"
        );
        assert_eq!((lines[0].count, lines[0].max_ms.round()), (2, 100.0));
        assert!(lines[0].figure(Statistic::Max).is_lower_bound());
        let mut statistics = Statistics::default();
        statistics.observe(&began(Phase::Measurement));
        let watchers = statistics.deliveries.watchers.insert(Watchers::default());
        events.iter().for_each(|event| watchers.observe(event));
        let range = |metric: &str| metrics::measure(metric.parse().unwrap(), &"steady".into(), &statistics, &lines).unwrap().range();
        assert_eq!(range("delivery.service.max")[1], f64::INFINITY, "no objective can be met by it");
        assert_eq!(range("delivery.service.p50"), [2.0; 2], "the median does not depend on the missing event");
    }
}
