//! Measures the availability of the load from the timestamps of its own requests.
//!
//! An outage is the time from one successful request of a kind to the next. While no request of that kind is in flight or has failed, a
//! success of the other kind ends it too: a shop that is sold out writes nothing, and is not down. No outage can be measured that is shorter
//! than the time between two requests of the load.
//!
//! A user's program may be idle. Its outage begins with the first request that it sends after a success, unless a fault has silenced one
//! that otherwise never pauses for a second: a client that cannot connect sends nothing.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::metric::Access;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::request::Request;

use crate::measuring::availability::{AvailabilityResult, LoadAvailability, Outage, RequestCounts};
use crate::measuring::windows::{SECOND, Timeline, Window};

/// Successes that follow each other faster are not all kept, so that memory grows with the length of a run and not with its rate.
const RESOLUTION: Nanos = SECOND / 1_000;
/// Requests are counted in steps of this length: short enough for an election to show.
const TICK: Nanos = SECOND / 10;
/// Intervals of a result, at most: those of a long run have several ticks.
const INTERVALS_MAX: u64 = 600;

/// A request in flight.
#[derive(Debug)]
struct OpenRequest {
    sent: Nanos,
    /// None for what needs no consensus, such as a serializable read.
    access: Option<Access>,
}

/// When requests of one kind were served.
#[derive(Debug, Default)]
struct Service {
    /// Ascending.
    served: Vec<Nanos>,
    /// From when a request was waiting, after each success. Ascending, and kept only for a program.
    wanted: Vec<Nanos>,
    /// How many ended, with any outcome, by tick.
    ended: BTreeMap<u64, u64>,
    in_flight: u64,
    /// Whether one has failed since the last success.
    is_failing: bool,
}

impl Service {
    fn serve(&mut self, at: Nanos) {
        if self.served.last().is_none_or(|last| at >= last.saturating_add(RESOLUTION)) {
            self.served.push(at);
        }
    }

    /// From the last success before a window to the first after it, or to the ends of the load.
    fn widen(&self, window: &Window, load: &Window) -> (Nanos, Nanos) {
        let before = self.served[..self.served.partition_point(|at| *at <= window.from)].last();
        let after = self.served.get(self.served.partition_point(|at| *at < window.until));
        (before.copied().unwrap_or(load.from), after.copied().unwrap_or(load.until))
    }

    /// How many requests ended between two moments, to a tick.
    fn requests(&self, from: Nanos, until: Nanos) -> u64 {
        self.ended.range(from / TICK..=until.max(from) / TICK).map(|(_, requests)| requests).sum()
    }

    fn want(&mut self, at: Nanos) {
        if self.wanted.last().is_none_or(|last| self.served.last().is_some_and(|served| last < served) && at > *last) {
            self.wanted.push(at);
        }
    }

    /// The times between two moments in which nothing was served.
    fn gaps(&self, from: Nanos, until: Nanos) -> impl Iterator<Item = (Nanos, Nanos)> {
        let later = &self.served[self.served.partition_point(|at| *at <= from)..];
        [from].into_iter().chain(later.iter().copied().take_while(move |at| *at < until)).chain([until.max(from)]).tuple_windows()
    }

    /// The part of each gap in which a program was waiting.
    fn gaps_of_program(&self, from: Nanos, until: Nanos, load: &Window, timeline: &Timeline) -> Vec<(Nanos, Nanos)> {
        let is_disturbed = |(began, ended): &(Nanos, Nanos)| timeline.disturbed(*began, *ended, 0);
        let usual = self.gaps(load.from, load.until).filter(|gap| !is_disturbed(gap)).map(|(began, ended)| ended - began).max();
        let waited = |(began, ended): (Nanos, Nanos)| {
            let was_silenced = is_disturbed(&(began, ended))
                && ended < load.until
                && usual.is_some_and(|usual| usual < SECOND && ended - began > 2 * usual);
            let last_served = self.served[..self.served.partition_point(|at| *at <= began)].last().copied().unwrap_or(0);
            let wanted = self.wanted.get(self.wanted.partition_point(|at| *at < last_served)).copied().unwrap_or(ended);
            (if was_silenced { began } else { wanted.clamp(began, ended) }, ended)
        };
        self.gaps(from, until).map(waited).collect()
    }
}

/// Gathers the availability of the counted load from the event stream.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    /// By worker: its calls follow each other.
    open: FxHashMap<u32, OpenRequest>,
    /// By [`Access`].
    services: [Service; 2],
    /// By tick since the counted load began.
    counts: BTreeMap<u64, RequestCounts>,
    /// When each request that failed was sent, and when it ended.
    failed: Vec<(Nanos, Nanos)>,
    retried: u64,
    is_of_program: bool,
}

impl Outages {
    /// `timeline` has observed every event up to this one.
    pub(crate) fn observe(&mut self, event: &Event, timeline: &Timeline) {
        match event {
            Event::Invoke(invoke) if is_of_load(invoke.purpose) => self.invoked(invoke),
            Event::Program(_) => self.is_of_program = true,
            Event::Return(returned) => {
                let Some(request) = self.open.remove(&returned.id.worker) else { return };
                self.leave(&request);
                if let Some(origin) = timeline.began(Phase::Steady).filter(|origin| returned.done >= *origin) {
                    self.returned(&request, returned, origin);
                }
            }
            _ => {}
        }
    }

    fn invoked(&mut self, invoke: &Invoke) {
        // A program that waits for a lock waits for another one, not for etcd.
        let access = access(&invoke.request).filter(|_| !self.is_of_program || invoke.request.queues_at().is_none());
        if let Some(access) = access {
            let service = &mut self.services[access as usize];
            service.in_flight += 1;
            if self.is_of_program {
                service.want(invoke.sent);
            }
        }
        // A call that was dropped has no return.
        if let Some(dropped) = self.open.insert(invoke.id.worker, OpenRequest { sent: invoke.sent, access }) {
            self.leave(&dropped);
        }
    }

    fn leave(&mut self, request: &OpenRequest) {
        if let Some(access) = request.access {
            self.services[access as usize].in_flight -= 1;
        }
    }

    fn returned(&mut self, request: &OpenRequest, returned: &Return, origin: Nanos) {
        if returned.outcome.api_error().is_some() {
            return;
        }
        let done = returned.done;
        let is_ok = matches!(returned.outcome, CallOutcome::Ok(_));
        let counts = self.counts.entry((done - origin) / TICK).or_default();
        match (is_ok, request.access) {
            (true, Some(Access::Write)) => counts.writes += 1,
            (true, Some(Access::Read)) => counts.reads += 1,
            (true, None) => {}
            (false, _) if returned.retried => self.retried += 1,
            (false, _) => {
                counts.failed += 1;
                self.failed.push((request.sent, done));
            }
        }
        let Some(access) = request.access else { return };
        let own = &mut self.services[access as usize];
        *own.ended.entry(done / TICK).or_default() += 1;
        own.is_failing = !is_ok;
        if is_ok {
            own.serve(done);
            if self.is_of_program && own.in_flight > 0 {
                own.want(done);
            }
            self.services.iter_mut().filter(|other| other.in_flight == 0 && !other.is_failing).for_each(|other| other.serve(done));
        }
    }

    /// How many requests of one kind, or of both, ended in a window.
    pub(crate) fn requests(&self, access: Option<Access>, window: &Window) -> u64 {
        let meant = Access::ALL.into_iter().filter(|kind| access.is_none_or(|access| access == *kind));
        meant.map(|kind| self.services[kind as usize].requests(window.from, window.until)).sum()
    }

    /// Of a part of the load. What a fault caused belongs to the window during it, even if it ends later: an outage counts in full there,
    /// and a request that times out afterwards counts too. In other windows, outages are cut at their ends.
    pub(crate) fn of(&self, window: &Window, timeline: &Timeline) -> AvailabilityResult {
        let load = timeline.load().unwrap_or_else(|| window.clone());
        let outage = |access: Access| {
            let service = &self.services[access as usize];
            let (from, until) = if window.fault.is_some() { service.widen(window, &load) } else { (window.from, window.until) };
            let until = until.min(load.until);
            let gaps = if self.is_of_program {
                service.gaps_of_program(from, until, &load, timeline)
            } else {
                service.gaps(from, until).collect()
            };
            let (began, ended) =
                gaps.into_iter().max_by_key(|(began, ended)| ended - began).filter(|_| service.requests(from, until) > 0)?;
            Some(Outage { start_seconds: timeline.seconds(began), seconds: (ended - began) as f64 / 1e9 })
        };
        let belongs = |(sent, done): &&(Nanos, Nanos)| match window.fault {
            Some(fault) => timeline.faults[fault].is_near(*sent, *done) && timeline.faults_of_request(*sent, *done).contains(&fault),
            // The last operations of the load send their requests after its end.
            None => *sent >= window.from && (*sent < window.until || window.until == load.until),
        };
        AvailabilityResult {
            write_outage: outage(Access::Write),
            read_outage: outage(Access::Read),
            failed_requests: self.failed.iter().filter(belongs).count() as u64,
        }
    }

    /// Of the fault at this position of the plan; none if it was not injected.
    pub(crate) fn of_fault(&self, fault: usize, timeline: &Timeline) -> Option<AvailabilityResult> {
        timeline.during(fault).map(|window| self.of(&window, timeline))
    }

    /// Of the whole counted load; none without a request.
    pub(crate) fn of_load(&self, timeline: &Timeline) -> Option<LoadAvailability> {
        let load = timeline.load().filter(|_| !self.counts.is_empty())?;
        let ticks = (load.until - load.from) / TICK;
        let ticks_each = ticks.div_ceil(INTERVALS_MAX).max(1);
        let interval = |index: u64| {
            let counts = self.counts.range(index * ticks_each..(index + 1) * ticks_each).map(|(_, counts)| counts);
            counts.fold(RequestCounts::default(), |sum, counts| RequestCounts {
                writes: sum.writes + counts.writes,
                reads: sum.reads + counts.reads,
                failed: sum.failed + counts.failed,
            })
        };
        Some(LoadAvailability {
            whole: self.of(&load, timeline),
            retried_requests: self.retried,
            interval_seconds: (ticks_each * TICK) as f64 / 1e9,
            // Without the last, shorter one, which would look like a drop.
            intervals: (0..ticks / ticks_each).map(interval).collect(),
        })
    }
}

/// Whether an application would send the request: the harness sends others for itself.
pub(super) fn is_of_load(purpose: Purpose) -> bool {
    use Purpose::{Barrier, Defragment, Housekeeping, Invalid, Seed, Settle};
    !matches!(purpose, Seed | Barrier | Housekeeping | Defragment | Settle | Invalid)
}

fn access(request: &Request) -> Option<Access> {
    if request.may_write() {
        return Some(Access::Write);
    }
    request.is_linearizable().then_some(Access::Read)
}

#[cfg(test)]
mod tests;
