//! Measures outages: the times from one successful request of a kind to the next.
//!
//! The probe sends both kinds at a steady pace, so its gaps are etcd's outages. A success of the load ends a gap too, since it proves as much.
//! Without the probe, a gap also contains the times in which the load's clients waited for a lost request or sent nothing, so it is only an
//! upper bound. While no request of its kind is in flight or has failed, a success of the other kind then ends it too.
//!
//! Once a fault has begun that can stop the quorum, only a request that was sent after that moment ends the outage that it causes. A
//! request that was sent earlier can still end the outage of an earlier fault.
//!
//! It is not an outage if ticketcd itself is not running: see `own_pauses`.
//!
//! A user's program has no probe, because its own outage is what is tested. That begins with the first request that it sends after a
//! success, unless a fault has silenced a program that otherwise never pauses for a second: a client that cannot connect sends nothing.

mod leaderless;
mod own_pauses;
mod service;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::metric::Access;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::error_table::Cause;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::outage_probe::OutageProbe;
use ticketcd_history::request::Request;

use self::own_pauses::OwnPauses;
use self::service::{Disruptions, Gap, Service, Success};
use crate::measuring::availability::{AvailabilityResult, LoadAvailability, Outage, RequestCounts};
use crate::measuring::calls::{Call, CallStep};
use crate::measuring::failure_causes::{FailedAttempt, FailureCause};
use crate::measuring::intervals::INTERVALS_MAX;
use crate::measuring::spool::Spool;
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Timeline, Window};

/// Requests are counted in steps of this length: short enough for an election to show.
const TICK: Nanos = SECOND / 10;
/// Under a fault, a gap at the end of the load is an unfinished outage from this length on, even if no request shows it.
const UNFINISHED_MIN: Nanos = SECOND / 2;
/// A gap of this many times the mean time between two requests is more than a pause.
const UNUSUAL_FACTOR: u64 = 3;

/// Gathers the availability of the counted load from the event stream.
#[derive(Default)]
pub(crate) struct Outages {
    /// By [`Access`].
    services: [Service; 2],
    /// Writes and linearizable reads together: either needs a leader.
    with_quorum: Service,
    /// By tick since the counted load began.
    counts: Spool<(u64, RequestCounts)>,
    failed: Spool<FailedAttempt>,
    /// By worker, the waits that ended without success. If the operation then succeeds, its client gave up on purpose.
    ended_waits: FxHashMap<u32, FailedAttempt>,
    retried: u64,
    own_pauses: OwnPauses,
    /// When the load sent its first request.
    pub(crate) first_sent: Option<Nanos>,
    is_of_program: bool,
    /// Whether a request was in flight, or had just failed, when the load ended.
    was_waiting_at_end: bool,
    /// When the probe's last request ended.
    probed_until: Nanos,
    /// Whether the load sends requests only when it likes, as a program or a class does.
    pub(crate) may_idle: bool,
}

/// What the window of a fault is charged with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charge {
    /// Everything that overlaps it. This is what the metrics mean.
    InFull,
    /// Only what that fault is the likeliest cause of, so that a table of faults counts nothing twice.
    Share,
}

/// What is worked out once for all windows.
struct Context<'run> {
    charge: Charge,
    timeline: &'run Timeline,
    load: Window,
    disruptions: Disruptions,
    /// When ticketcd was not running. Ascending.
    own_pauses: Vec<Gap>,
    /// A program's longest pause between successes, by [`Access`].
    longest_pauses: [Option<Nanos>; 2],
}

impl Outages {
    /// `timeline` must have observed this event already.
    pub(crate) fn observe(&mut self, event: &Event, step: Option<&CallStep<'_>>, timeline: &Timeline) {
        self.own_pauses.observe(event);
        if let Some(step) = step {
            self.observe_call(step, timeline);
        }
        match event {
            Event::Phase(began) if began.phase == Phase::LoadOver => {
                self.was_waiting_at_end = self.services.iter().any(Service::ends_unserved);
            }
            Event::Program(_) => {
                self.is_of_program = true;
                self.may_idle = true;
            }
            Event::OutageProbe(probe) => self.observe_probe(probe, timeline),
            Event::QueryClosed(query) => {
                if let Some(wait) = self.ended_waits.remove(&query.worker)
                    && !query.responded
                {
                    self.count_failure(wait, timeline.origin());
                }
            }
            _ => {}
        }
    }

    fn observe_probe(&mut self, probe: &OutageProbe, timeline: &Timeline) {
        self.probed_until = self.probed_until.max(probe.done);
        if !probe.succeeded {
            return;
        }
        let service = &mut self.services[access_of_probe(probe) as usize];
        service.is_probed = true;
        if timeline.began(Phase::Measurement).is_some_and(|origin| probe.done >= origin) {
            let success = Success { sent: probe.sent, done: probe.done };
            service.record_success(success);
            self.with_quorum.record_success(success);
        }
    }

    fn observe_call(&mut self, step: &CallStep<'_>, timeline: &Timeline) {
        match step {
            CallStep::Sent { invoke, class, dropped } => {
                if class.origin.needs_service() {
                    self.begin_request(invoke);
                }
                if let Some(dropped) = dropped {
                    self.end_request(dropped);
                }
            }
            CallStep::Returned { call, returned } => {
                self.end_request(call);
                if call.class.origin.needs_service()
                    && let Some(origin) = timeline.began(Phase::Measurement)
                    && returned.done >= origin
                {
                    self.count_response(&call.invoke, returned, origin, timeline.began(Phase::LoadOver));
                }
            }
        }
    }

    /// `None` for a request that needs no consensus, such as a serializable read.
    fn access_of(&self, invoke: &Invoke) -> Option<Access> {
        // A program that waits for a lock is waiting for another program, not for etcd.
        if self.is_of_program && invoke.request.queues_at().is_some() {
            return None;
        }
        access(&invoke.request)
    }

    fn begin_request(&mut self, invoke: &Invoke) {
        self.first_sent = Some(self.first_sent.map_or(invoke.sent, |first| first.min(invoke.sent)));
        let Some(access) = self.access_of(invoke) else { return };
        let service = &mut self.services[access as usize];
        service.in_flight += 1;
        if self.may_idle {
            service.record_waiting(invoke.sent);
        }
    }

    fn end_request(&mut self, call: &Call) {
        if call.class.origin.needs_service()
            && let Some(access) = self.access_of(&call.invoke)
        {
            self.services[access as usize].in_flight -= 1;
        }
    }

    fn count_response(&mut self, invoke: &Invoke, returned: &Return, origin: Nanos, load_over: Option<Nanos>) {
        if is_about_request(&returned.outcome) {
            return;
        }
        let done = returned.done;
        let is_ok = matches!(returned.outcome, CallOutcome::Ok(_));
        let access = self.access_of(invoke);
        let counts = self.counts.slot((done - origin) / TICK);
        match (is_ok, access) {
            (true, Some(Access::Write)) => counts.writes += 1,
            (true, Some(Access::Read)) => counts.reads += 1,
            (true, None) => {}
            (false, _) if returned.retried => self.retried += 1,
            (false, _) => {
                let cause = FailureCause::of_outcome(&returned.outcome);
                let attempt = FailedAttempt { member: Some(invoke.member), cause, sent: invoke.sent, done };
                // A client that waits for a lock or an election may plan to give up, with a short timeout or by revoking its lease.
                let may_be_given_up = matches!(invoke.purpose, Purpose::Lock | Purpose::Election) && invoke.request.queues_at().is_some();
                let is_undecided = may_be_given_up && matches!(cause, FailureCause::Timeout | FailureCause::Other);
                let failed = if is_undecided { self.ended_waits.insert(returned.id.worker, attempt) } else { Some(attempt) };
                if let Some(failed) = failed {
                    self.count_failure(failed, origin);
                }
            }
        }
        let Some(access) = access else { return };
        let own = &mut self.services[access as usize];
        // What clients send while they finish does not make it a load of that kind of request.
        if load_over.is_none_or(|over| invoke.sent < over) {
            own.record_end(done);
        }
        // A response that ticketcd dropped does not begin an outage of the cluster.
        own.is_failing = !is_ok && (own.is_failing || returned.outcome != CallOutcome::lost());
        if is_ok {
            let success = Success { sent: invoke.sent, done };
            own.record_success(success);
            self.with_quorum.record_success(success);
            if self.may_idle && own.in_flight > 0 {
                own.record_waiting(done);
            }
            self.services
                .iter_mut()
                .filter(|other| !other.is_probed && other.in_flight == 0 && !other.is_failing)
                .for_each(|other| other.record_success(success));
        }
    }

    fn count_failure(&mut self, attempt: FailedAttempt, origin: Nanos) {
        self.counts.slot((attempt.done - origin) / TICK).failed += 1;
        self.failed.push(attempt);
    }

    /// How many requests of one kind, or of both, ended in a window.
    pub(crate) fn requests(&self, access: Option<Access>, window: &Window) -> u64 {
        let meant = Access::ALL.into_iter().filter(|kind| access.is_none_or(|access| access == *kind));
        meant.map(|kind| self.services[kind as usize].requests(window.from, window.until)).sum()
    }

    /// The availability in a part of the load. Whatever overlaps a fault belongs to the window during it, even if it ends later: an outage
    /// counts in full there, and so does a request that times out afterwards. In other windows, outages are cut at their ends.
    pub(crate) fn in_window(&self, window: &Window, timeline: &Timeline) -> AvailabilityResult {
        self.measure(window, &self.context(timeline, Charge::InFull))
    }

    /// The availability during each fault of the plan; none for a fault that was not injected.
    pub(crate) fn by_fault(&self, timeline: &Timeline, charge: Charge) -> Vec<Option<AvailabilityResult>> {
        let context = self.context(timeline, charge);
        (0..timeline.faults.len()).map(|fault| timeline.during(fault).map(|window| self.measure(&window, &context))).collect()
    }

    fn context<'run>(&self, timeline: &'run Timeline, charge: Charge) -> Context<'run> {
        let (load, disruptions) = (timeline.load().unwrap_or_default(), Disruptions::new(timeline));
        let longest_pause = |service: &Service| if self.may_idle { service.longest_pause(&load, timeline, &disruptions) } else { None };
        let longest_pauses = self.services.each_ref().map(longest_pause);
        Context { charge, own_pauses: self.own_pauses.between_faults(timeline), longest_pauses, timeline, load, disruptions }
    }

    fn measure(&self, window: &Window, context: &Context<'_>) -> AvailabilityResult {
        let Context { timeline, load, disruptions, .. } = context;
        let bounds = if window.fault.is_some() { load } else { window };
        // The members are still polled after the load, so a time without a leader that outlasts it is followed to its end.
        let until = if bounds.until < load.until { bounds.until } else { Nanos::MAX };
        let cut = |gap: Gap| Gap { began: gap.began.max(bounds.from), ended: gap.ended.min(until) };
        AvailabilityResult {
            write_outage: self.outage(Access::Write, window, context),
            read_outage: self.outage(Access::Read, window, context),
            leader_outage: self.leaderless_times(window, timeline, disruptions).map(|gaps| {
                let is_open = gaps.last().is_some_and(|last| cut(*last).ended >= timeline.last.max(load.until));
                longest_outage(gaps.into_iter().map(cut), is_open, window, context)
            }),
            failed_requests: self.failed_requests(window, context),
        }
    }

    fn failed_requests(&self, window: &Window, Context { timeline, load, charge, .. }: &Context<'_>) -> u64 {
        let until = match window.fault {
            Some(fault) => timeline.faults[fault].until.map_or(Nanos::MAX, |healed| healed.saturating_add(FOLLOW_ON_TIME)),
            // The last operations of the load send their requests after its end.
            None if window.until == load.until => Nanos::MAX,
            None => window.until,
        };
        let belongs = |failed: &FailedAttempt| match window.fault {
            Some(fault) if *charge == Charge::Share => failed.faults(timeline).first() == Some(&fault),
            Some(fault) => {
                let fault = &timeline.faults[fault];
                fault.is_active(failed.sent, failed.done)
                    || (window.from..until).contains(&failed.sent) && failed.may_follow(fault, timeline)
            }
            None => (window.from..until).contains(&failed.sent),
        };
        self.failed.range(window.from..until).chain(self.ended_waits.values().copied()).filter(belongs).count() as u64
    }

    /// The longest gap between the successful requests of one kind. None if no such request was sent in the window.
    fn outage(&self, access: Access, window: &Window, context: &Context<'_>) -> Option<Outage> {
        let service = &self.services[access as usize];
        if service.is_probed {
            return Some(self.probed_outage(service, window, context));
        }
        let outage = self.outage_of_load(access, window, context)?;
        Some(Outage { is_upper_bound: !self.is_of_program, ..outage })
    }

    fn probed_outage(&self, service: &Service, window: &Window, context: &Context<'_>) -> Outage {
        let Context { load, disruptions, .. } = context;
        let from = if window.fault.is_some() { service.widen(window, load, disruptions).0 } else { window.from };
        // The probe outlasts the load, so an outage that does too is followed to its end.
        let is_followed = window.fault.is_some() || window.until >= load.until;
        let seen_end = if is_followed { service.next_proof(window.until, disruptions) } else { Some(window.until) };
        let until = seen_end.unwrap_or(self.probed_until.max(window.until));
        let gaps = service.gaps(from, until, disruptions).filter(|gap| gap.ended >= window.from && gap.began <= window.until);
        // A run that is stopped abandons the probe's last requests, which does not begin an outage.
        let is_open = seen_end.is_none() && service.next_proof(until.saturating_sub(TICK), disruptions).is_none();
        longest_outage(gaps.map(|gap| self.own_pauses.trim(gap)), is_open, window, context)
    }

    fn outage_of_load(&self, access: Access, window: &Window, context: &Context<'_>) -> Option<Outage> {
        let Context { timeline, load, disruptions, longest_pauses, .. } = context;
        let service = &self.services[access as usize];
        let (from, until) = if window.fault.is_some() { service.widen(window, load, disruptions) } else { (window.from, window.until) };
        let until = until.min(load.until);
        if service.requests(from, until) == 0 {
            return None;
        }
        // A purchase script may be slow to start. A program's idle time is handled below.
        let from = self.first_sent.filter(|_| !self.may_idle).map_or(from, |first| from.max(first.min(until)));
        let waited = |gap| if self.may_idle { service.waited(gap, longest_pauses[access as usize], load, timeline) } else { gap };
        let is_near = |gap: &Gap| gap.ended >= window.from && gap.began <= window.until;
        let gaps = || service.gaps(from, until, disruptions).filter(is_near).map(waited);
        if until < load.until {
            return Some(longest_outage(gaps(), false, window, context));
        }
        let (earlier, last) = gaps().enumerate().last()?;
        let (last, is_open) = if last.ended < until { (last, false) } else { self.follow_last_gap(service, last, context) };
        Some(longest_outage(gaps().take(earlier).chain([last]), is_open, window, context))
    }

    /// The shortest gap that is more than a pause between two requests. It follows from what was sent and not from what succeeded, so
    /// that earlier failures cannot make a gap look normal. A program's gaps contain no pauses.
    fn unusual_gap(&self, load: &Window) -> Nanos {
        let sent: u64 = self.services.iter().map(|service| service.requests(load.from, Nanos::MAX) + service.in_flight).sum();
        let usual = if self.may_idle { 0 } else { (load.until - load.from) / sent.max(1) };
        usual.saturating_mul(UNUSUAL_FACTOR).max(TICK)
    }

    /// The gap in which the load ended, as far as it is known to have lasted, and whether it is an outage whose end was not seen.
    fn follow_last_gap(&self, service: &Service, last: Gap, context: &Context<'_>) -> (Gap, bool) {
        let Context { timeline, load, disruptions, own_pauses, .. } = context;
        let (until, length) = (load.until, last.length_without(own_pauses));
        let end = &Window { from: until.saturating_sub(1).max(load.from), until, ..Window::default() };
        // A normal pause between two requests doesn't count as an outage, even if the last request then hangs at one member. If the
        // cluster has no leader, even a short gap counts.
        let lacks_leader = self.leaderless_times(end, timeline, disruptions).into_iter().flatten().any(|gap| gap.ended >= until);
        // So does one that began with a fault which can stop every request.
        let follows_fault = timeline.active(until, until).any(|(_, fault)| {
            let stops_all = fault.can_stop_quorum || fault.members.len() == timeline.leadership.members();
            stops_all && !fault.only_slows() && fault.from.is_some_and(|from| last.began <= from.saturating_add(TICK))
        });
        let has_begun = lacks_leader || follows_fault || length >= self.unusual_gap(load);
        // The last requests of the load show how an outage went on, whoever caused it.
        if let Some(served) = service.served_after(until, disruptions).filter(|_| has_begun) {
            return (Gap { ended: served, ..last }, false);
        }
        // Clients whose reads fail never get to their writes. A retry that succeeds after the load does not show when the outage ended.
        let is_unserved = has_begun && (self.was_waiting_at_end || self.services.iter().any(Service::ends_unserved));
        let is_under_fault =
            length >= UNFINISHED_MIN && timeline.active(until, until).any(|(_, fault)| fault.can_stop_quorum && !fault.only_slows());
        (last, lacks_leader || is_unserved || is_under_fault)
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
            whole: self.in_window(&load, timeline),
            retried_requests: self.retried,
            interval_seconds: (ticks_each * TICK) as f64 / 1e9,
            // Without the last, shorter one, which would look like a drop.
            intervals: (0..ticks / ticks_each).map(interval).collect(),
        })
    }
}

/// The longest of the gaps in a window, without ticketcd's own pauses. If the last gap `is_open`, its end was not seen.
fn longest_outage(
    gaps: impl Iterator<Item = Gap>,
    is_open: bool,
    window: &Window,
    Context { timeline, charge, own_pauses, .. }: &Context<'_>,
) -> Outage {
    let length = |gap: &Gap| gap.length_without(own_pauses);
    let (mut longest, mut is_lower_bound) = (Gap { began: window.from, ended: window.from }, false);
    for gap in gaps {
        let charged = window.fault.filter(|_| *charge == Charge::Share).map_or(Some(gap), |fault| share_of_fault(gap, fault, timeline));
        longest = charged.filter(|charged| length(charged) >= length(&longest)).unwrap_or(longest);
        // Another fault may have taken the last gap over.
        is_lower_bound = is_open && charged.is_some_and(|charged| charged.ended == gap.ended);
    }
    Outage { start_seconds: timeline.seconds(longest.began), seconds: length(&longest) as f64 / 1e9, is_lower_bound, is_upper_bound: false }
}

/// The part of a gap that a fault is charged with, where faults overlap. A fault that cannot stop the quorum leaves the gap to one
/// that can, and so does one that only slows the cluster down. A fault that the cluster was surviving is charged only until the next one began, and one that began in the middle of another
/// fault's outage only from its own beginning.
fn share_of_fault(gap: Gap, fault: usize, timeline: &Timeline) -> Option<Gap> {
    // Most gaps are the ordinary pauses between two requests.
    if gap.length() < TICK {
        return Some(gap);
    }
    let own = &timeline.faults[fault];
    let others = timeline.active(gap.began, gap.ended).filter(|(other, _)| *other != fault).map(|(_, other)| other);
    let rivals = others.filter(|other| other.can_stop_quorum).collect_vec();
    if !own.can_stop_quorum {
        return rivals.iter().all(|rival| rival.only_slows() && rival.from < Some(gap.began)).then_some(gap);
    }
    let has_begun_with_gap = |from: Nanos| (gap.began.saturating_sub(SECOND)..=gap.began.saturating_add(TICK)).contains(&from);
    if own.only_slows() && rivals.iter().any(|rival| !rival.only_slows() && rival.from.is_some_and(has_begun_with_gap)) {
        return None;
    }
    let has_earlier_cause = |from: &Nanos| {
        let is_well_before = |earlier: Nanos| earlier.saturating_add(TICK) < *from;
        is_well_before(gap.began)
            && timeline.active(gap.began, *from).any(|(_, other)| other.can_stop_quorum && other.from.is_some_and(is_well_before))
    };
    let gap = Gap { began: own.from.filter(has_earlier_cause).map_or(gap.began, |from| from.min(gap.ended)), ..gap };
    let survived_since = own.from.filter(|from| *from < gap.began).map_or(Nanos::MAX, |from| from.saturating_add(TICK));
    // A fault can take a moment to have its effect, so the gap may begin a little after it.
    let has_begun_gap = |from: &Nanos| *from >= survived_since && from.saturating_add(SECOND) >= gap.began;
    let next = rivals.iter().filter_map(|rival| rival.from).filter(has_begun_gap).min();
    Some(Gap { ended: next.map_or(gap.ended, |from| from.max(gap.began)), ..gap })
}

/// Whether it is an error about the request, which says nothing about the cluster.
pub(super) fn is_about_request(outcome: &CallOutcome) -> bool {
    outcome.api_error().is_some() || outcome.cause() == Some(Cause::NotElected)
}

pub(super) fn access_of_probe(probe: &OutageProbe) -> Access {
    if probe.is_write { Access::Write } else { Access::Read }
}

pub(super) fn access(request: &Request) -> Option<Access> {
    if request.may_write() {
        return Some(Access::Write);
    }
    request.is_linearizable().then_some(Access::Read)
}

#[cfg(test)]
mod probe_tests;
#[cfg(test)]
mod tests;
