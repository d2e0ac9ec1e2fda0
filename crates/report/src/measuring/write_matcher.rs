//! Times the events of watches from when their writes were sent. An event may arrive before or after the response that tells its revision.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::period::Period;
use ticketcd_history::{MemberIndex, Nanos, Revision};

use crate::measuring::latency::{Clock, LatencyLine, Timed, line};
use crate::measuring::ranked::{empty_histogram, record};
use crate::measuring::spool::Spool;
use crate::measuring::windows::SECOND;

/// The most writes that wait for their events in memory. More do while a member is down, and for ever if it skips them after a compaction.
const WAITING_MAX: usize = 8_192;
/// How often the events are dropped that no write can claim any more, such as those of expired leases.
const SWEEP_INTERVAL: Nanos = SECOND;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) sent: Nanos,
    /// How many events are still to arrive for it.
    pub(crate) owed: u64,
}

#[derive(Default)]
pub(crate) struct WriteMatcher {
    /// The writes without a response yet, by worker.
    in_flight: FxHashMap<u32, Write>,
    /// The events that arrived before the response to their write.
    early: FxHashMap<Revision, Vec<(MemberIndex, Nanos)>>,
    swept: Nanos,
    /// The acknowledged writes that are owed events.
    waiting: BTreeMap<Revision, Write>,
    /// Those for which `waiting` had no room, and how many of their events have arrived since. Revisions take the place of moments.
    overdue: Spool<(u64, Write)>,
    arrived_overdue: Spool<(u64, u64)>,
    /// In microseconds.
    latencies: BTreeMap<MemberIndex, Histogram<u64>>,
    /// When each member became unreachable, and the revision up to which it only repeats what others have delivered since.
    catching_up: BTreeMap<MemberIndex, (Nanos, Revision)>,
    /// The latencies of those events. No client that can fail over waits for them, so they count only for their own member.
    caught_up: BTreeMap<MemberIndex, Histogram<u64>>,
    /// How long those events had been owed when their member became unreachable. A client had waited that long before it failed over.
    owed_at_loss: BTreeMap<MemberIndex, Histogram<u64>>,
}

impl WriteMatcher {
    pub(crate) fn send(&mut self, worker: u32, write: Write) {
        self.in_flight.insert(worker, write);
    }

    /// Ends a worker's call, which has written a revision or is not known to have. Returns its write, if it was one.
    pub(crate) fn end_call(&mut self, worker: u32, written: Option<Revision>) -> Option<Write> {
        let write = self.in_flight.remove(&worker)?;
        if let Some(revision) = written.filter(|_| write.owed > 0) {
            self.waiting.insert(revision, write);
            for (member, at) in self.early.remove(&revision).unwrap_or_default() {
                self.deliver(revision, member, at);
            }
            if self.waiting.len() > WAITING_MAX {
                self.overdue.extend(self.waiting.pop_first().map(|(revision, write)| (revision.unsigned_abs(), write)));
            }
        }
        Some(write)
    }

    pub(crate) fn deliver(&mut self, revision: Revision, member: MemberIndex, at: Nanos) {
        if let Some(sent) = self.claim(revision) {
            let lost_at = self.catching_up.get(&member).filter(|(_, last)| revision <= *last).map(|(lost_at, _)| *lost_at);
            add_latency(if lost_at.is_some() { &mut self.caught_up } else { &mut self.latencies }, member, sent, at);
            if let Some(lost_at) = lost_at.filter(|lost_at| sent < *lost_at) {
                add_latency(&mut self.owed_at_loss, member, sent, lost_at);
            }
        } else if !self.in_flight.is_empty() {
            self.sweep(at);
            self.early.entry(revision).or_default().push((member, at));
        }
    }

    pub(crate) fn time(&mut self, member: MemberIndex, sent: Nanos, arrived: Nanos) {
        add_latency(&mut self.latencies, member, sent, arrived);
    }

    /// A member can be reached again. The others have delivered everything up to `revision` since it was lost.
    pub(crate) fn note_return(&mut self, member: MemberIndex, lost_at: Nanos, revision: Revision) {
        self.catching_up.insert(member, (lost_at, revision));
    }

    /// Counts an event of an acknowledged write, and returns when that was sent.
    fn claim(&mut self, revision: Revision) -> Option<Nanos> {
        let Some(write) = self.waiting.get_mut(&revision) else {
            let (revision, write) = self.overdue.range(revision.unsigned_abs()..=revision.unsigned_abs()).next()?;
            *self.arrived_overdue.slot(revision) += 1;
            return Some(write.sent);
        };
        write.owed -= 1;
        Some(if write.owed == 0 { self.waiting.remove(&revision)?.sent } else { write.sent })
    }

    /// An event cannot belong to a write that was sent after it had arrived.
    fn sweep(&mut self, now: Nanos) {
        if now.saturating_sub(self.swept) >= SWEEP_INTERVAL {
            let oldest = self.in_flight.values().map(|write| write.sent).min().unwrap_or(now);
            self.early.retain(|_, events| events.iter().any(|(_, at)| *at >= oldest));
            self.swept = now;
        }
    }

    /// After a restore, the events of lost writes are not owed any more, and their revisions will be used again.
    pub(crate) fn forget_revisions(&mut self) {
        (self.early, self.waiting, self.overdue, self.arrived_overdue, self.catching_up) = Default::default();
    }

    /// The acknowledged writes that are still owed events.
    pub(crate) fn undelivered(&self) -> impl Iterator<Item = Write> {
        let overdue = self.overdue.iter().map(|(revision, write)| {
            let arrived = self.arrived_overdue.range(revision..=revision).map(|(_, events)| events).sum();
            Write { owed: write.owed.saturating_sub(arrived), ..write }
        });
        overdue.chain(self.waiting.values().copied()).filter(|write| write.owed > 0)
    }

    /// The latencies of the events that arrived from one member, or from all.
    pub(crate) fn delivered(&self, member: Option<MemberIndex>) -> Histogram<u64> {
        let meant = self.latencies.iter().filter(|(from, _)| member.is_none_or(|member| member == **from));
        let mut all = empty_histogram();
        meant.for_each(|(_, latencies)| all += latencies);
        all
    }

    /// How many events arrived from a member, including those with which it caught up.
    pub(crate) fn received(&self, member: MemberIndex) -> u64 {
        self.latencies.get(&member).into_iter().chain(self.caught_up.get(&member)).map(Histogram::len).sum()
    }

    /// The latencies of the line of one member, or of the line of all.
    pub(crate) fn of_line(&self, member: Option<MemberIndex>) -> Histogram<u64> {
        let mut all = self.delivered(member);
        match member {
            Some(member) => self.caught_up.get(&member).into_iter().for_each(|latencies| all += latencies),
            None => self.owed_at_loss.values().for_each(|latencies| all += latencies),
        }
        all
    }

    /// A line for all members together, which adds to the latencies in `all`, and one for each member. They have no rates.
    pub(crate) fn lines(&self, mut all: Histogram<u64>) -> Vec<LatencyLine> {
        all += &self.of_line(None);
        let mut by_member = self.latencies.clone();
        for (member, latencies) in &self.caught_up {
            *by_member.entry(*member).or_insert_with(empty_histogram) += latencies;
        }
        // Members beyond those that metrics are named for are in the first line only.
        let members = by_member.range(..MemberIndex(*limits::MEMBERS.end())).map(|(member, latencies)| (Some(*member), latencies));
        let groups = std::iter::once((None, &all)).chain(members).filter(|(_, latencies)| !latencies.is_empty());
        groups.map(|(member, latencies)| line(Timed::Delivery(member), &Period::Steady, Clock::Service, latencies)).collect()
    }
}

fn add_latency(latencies: &mut BTreeMap<MemberIndex, Histogram<u64>>, member: MemberIndex, sent: Nanos, arrived: Nanos) {
    record(latencies.entry(member).or_insert_with(empty_histogram), arrived.saturating_sub(sent) / 1_000, 1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_far_behind_is_timed_although_little_is_kept_in_memory() {
        let (mut matcher, writes) = (WriteMatcher::default(), WAITING_MAX as u64 + 100);
        for number in 0..writes {
            let (revision, sent) = (2 * number.cast_signed(), number * SECOND);
            matcher.send(1, Write { sent, owed: 2 });
            // The second event is of a lease that expired.
            [revision, revision + 1].into_iter().for_each(|revision| matcher.deliver(revision, MemberIndex(0), sent + 1_000));
            matcher.end_call(1, Some(revision));
        }
        assert_eq!((matcher.waiting.len(), matcher.early.len()), (WAITING_MAX, 1));
        matcher.deliver(0, MemberIndex(1), writes * SECOND);
        assert_eq!(matcher.undelivered().map(|write| write.owed).sum::<u64>(), writes - 1);
        let lines = matcher.lines(empty_histogram());
        assert_eq!((lines[1].count, lines[1].max_ms, lines[2].count), (writes, 0.001, 1));
        assert!(lines[2].max_ms >= writes as f64 * 1e3);
    }
}
