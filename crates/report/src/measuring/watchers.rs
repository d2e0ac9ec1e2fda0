//! The watchers of the workload `kv`: how many there were, how many events they received, and how long those took.
//!
//! Each event that a watcher receives is one sample, timed from when its write was sent. Only writes that were sent in the measurement
//! window are timed. The expiry of a lease has no request, so its event is counted but not timed.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_history::call::{CallId, CallOutcome};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::request::{Put, Request, TxnOp};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};

use crate::measuring::latency::{Clock, LatencyLine, Statistic, Timed, empty_histogram, line};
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
    /// Writes that have no response yet.
    sent: FxHashMap<CallId, Write>,
    /// Acknowledged writes that some watcher has not received yet.
    written: FxHashMap<Revision, Write>,
    /// When the puts were sent that got no acknowledgement, by key and value. They may be applied later, and are then the slowest of all.
    unacknowledged: FxHashMap<(Blob, Blob), Nanos>,
    /// The events that arrived before the response to their write.
    early: FxHashMap<Revision, Vec<(MemberIndex, Nanos)>>,
    members: BTreeMap<MemberIndex, Received>,
    /// The last time at which a watcher received something or was closed.
    last_seen: Nanos,
}

struct Watch {
    member: MemberIndex,
    /// `None` for a range.
    key: Option<Blob>,
}

struct Write {
    sent: Nanos,
    /// How many events the watchers are still to receive for it.
    owed: u64,
    /// Its keys and values. No value is written twice, so they identify its events if it gets no revision.
    puts: Vec<(Blob, Blob)>,
}

/// What the watchers received from one member.
struct Received {
    /// The events that arrived during the measurement window.
    events: u64,
    latencies: Histogram<u64>,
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
            Event::Invoke(invoke) if self.is_counted && self.exist() => {
                let puts = puts(&invoke.request);
                let owed = puts.iter().map(|(key, _)| self.of_prefix + self.of_key.get(key).copied().unwrap_or(0)).sum();
                if owed > 0 {
                    self.sent.insert(invoke.id, Write { sent: invoke.sent, owed, puts });
                }
            }
            Event::Return(returned) => match (self.sent.remove(&returned.id), &returned.outcome) {
                (Some(write), CallOutcome::Ok(response)) => {
                    // It may be the second attempt of a write.
                    for put in &write.puts {
                        self.unacknowledged.remove(put);
                    }
                    self.written.insert(response.revision, Write { puts: Vec::new(), ..write });
                    for (member, at) in self.early.remove(&response.revision).unwrap_or_default() {
                        self.time_event(response.revision, member, at);
                    }
                }
                (Some(Write { sent, puts, .. }), CallOutcome::Unknown { .. }) => {
                    self.unacknowledged.extend(puts.into_iter().map(|put| (put, sent)));
                }
                _ => {}
            },
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                let key = opened.range_end.is_empty().then(|| opened.key.clone());
                self.open.insert(opened.subscription, Watch { member: opened.member, key });
                self.members.entry(opened.member).or_insert_with(|| Received { events: 0, latencies: empty_histogram() });
            }
            Event::WatchBatch(batch) => self.receive(batch),
            // The events of lost writes are not owed any more, and their revisions will be used again.
            Event::Fault(_) if event.restore().is_some() => (self.written, self.early) = Default::default(),
            Event::WatchClosed(closed) if self.open.contains_key(&closed.subscription) => {
                self.open.remove(&closed.subscription);
                self.last_seen = self.last_seen.max(closed.at);
            }
            _ => {}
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
                if let Some(received) = self.members.get_mut(&member).filter(|_| self.is_counted) {
                    received.events += events.len() as u64;
                }
                for event in events.iter().filter(|event| !event.deleted) {
                    let sent = self.unacknowledged.get(&(event.kv.key.clone(), event.kv.value.clone())).copied();
                    match sent.zip(self.members.get_mut(&member)) {
                        Some((sent, received)) => received.latencies.saturating_record(batch.at.saturating_sub(sent) / 1_000),
                        None => self.time_event(event.kv.mod_revision, member, batch.at),
                    }
                }
            }
            WatchBody::Cancelled { .. } => drop(self.open.remove(&batch.subscription)),
            WatchBody::Created | WatchBody::Progress => {}
        }
    }

    fn time_event(&mut self, revision: Revision, member: MemberIndex, at: Nanos) {
        let Some(write) = self.written.get_mut(&revision) else {
            // Without a write in flight, the event belongs to the warm-up or to the end of the run.
            if !self.sent.is_empty() {
                self.early.entry(revision).or_default().push((member, at));
            }
            return;
        };
        if let Some(received) = self.members.get_mut(&member) {
            received.latencies.saturating_record(at.saturating_sub(write.sent) / 1_000);
        }
        write.owed -= 1;
        if write.owed == 0 {
            self.written.remove(&revision);
        }
    }

    pub(crate) fn result(&self, seconds: f64) -> Option<WatchersResult> {
        let events = self.members.values().map(|received| received.events).sum();
        self.exist().then(|| WatchersResult {
            count: self.of_prefix + self.of_key.values().sum::<u64>(),
            single_keys: self.of_prefix == 0,
            events,
            events_per_second: per_second(events, seconds),
            undelivered: self.written.values().map(|write| write.owed).sum(),
        })
    }

    /// A latency line for all watchers together, and one for the watchers of each member.
    pub(crate) fn lines(&self, seconds: f64) -> Vec<LatencyLine> {
        let mut all = Received { events: 0, latencies: empty_histogram() };
        for received in self.members.values() {
            all.events += received.events;
            // Both have the same bounds.
            let _ = all.latencies.add(&received.latencies);
        }
        // Leaving out the events that never arrived would make an overloaded cluster look faster.
        for write in self.written.values() {
            all.latencies.saturating_record_n(self.last_seen.saturating_sub(write.sent) / 1_000, write.owed);
        }
        let statistics = Statistic::PERCENTILES.into_iter().chain([Statistic::Max, Statistic::Mean]);
        let at_least: Vec<Statistic> = statistics.filter(|_| !self.written.is_empty()).collect();
        // Members beyond those that metrics are named for are in the first line only.
        let members = self.members.iter().filter(|(member, _)| member.0 < *limits::MEMBERS.end());
        let groups = std::iter::once((None, &all)).chain(members.map(|(member, received)| (Some(*member), received)));
        let to_line = |(member, received): (Option<MemberIndex>, &Received)| LatencyLine {
            per_second: per_second(received.events, seconds),
            at_least: at_least.clone(),
            ..line(Timed::Delivery(member), "steady", Clock::Service, &received.latencies)
        };
        groups.filter(|(_, received)| !received.latencies.is_empty()).map(to_line).collect()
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

/// A run that was cut short can have an empty window, and JSON cannot hold an infinite rate.
fn per_second(events: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { events as f64 / seconds } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::call::{Invoke, Return};
    use ticketcd_history::event::PhaseBegan;
    use ticketcd_history::request::{KeyValue, Response, ResponseBody, put};
    use ticketcd_history::watch::{WatchClosed, WatchEnd, WatchEvent, WatchOpened};

    use super::*;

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
        let (result, lines) = measure(&[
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
        ]);
        assert_eq!(
            result.sentence(),
            "3 on single keys received 1 event (0.5/s); they fell behind, and 1 event had not arrived when the run ended"
        );
        assert_eq!((lines[0].count, lines[0].max_ms.round()), (2, 100.0));
        assert!(lines[0].figure(Statistic::Max).is_lower_bound());
    }
}
