//! The outages that are going on right now.
//!
//! `outages` measures them afterwards, when it knows how each one ended. This has to decide at once, so it counts from the last success
//! of the probe or the load. A user's program has no probe and may be idle, so only the time counts in which one of its requests was
//! waiting or had failed.

use rustc_hash::FxHashMap;
use ticketcd_base::settings::metric::{Access, Metric};
use ticketcd_history::Nanos;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;

use crate::measuring::leadership::LeadershipLog;
use crate::measuring::outages::{access, access_of_probe, is_about_request};
use crate::measuring::traffic::Origin;
use crate::measuring::windows::SECOND;

/// The machine is sampled every second. If nothing at all is recorded for this long, ticketcd itself was not running.
const OWN_PAUSE_MIN: Nanos = 3 * SECOND / 2;

#[derive(Default)]
pub(super) struct OngoingOutages {
    now: Nanos,
    /// The last moment at which ticketcd is known to have run.
    alive_at: Nanos,
    /// The requests in flight, by worker.
    open: FxHashMap<u32, Access>,
    /// By [`Access`].
    services: [Service; 2],
    leadership: LeadershipLog,
    /// When a request last showed that there was a leader, or ticketcd went on after a pause.
    led_at: Nanos,
}

#[derive(Default)]
struct Service {
    is_used: bool,
    /// Whether the probe keeps asking for it, so that it is never idle.
    is_probed: bool,
    in_flight: u64,
    /// Whether a request has failed since the last success.
    is_failing: bool,
    unserved_since: Option<Nanos>,
}

impl OngoingOutages {
    /// Moves the clock to an event.
    pub(super) fn advance(&mut self, event: &Event) {
        // Samples of the machine can overtake the events of drivers, so they don't move the clock.
        let Some(at) = (if let Event::Host(sample) = event { Some(sample.at) } else { event.time() }) else { return };
        let silence = at.saturating_sub(self.alive_at);
        if silence >= OWN_PAUSE_MIN {
            let waits = self.services.iter_mut().filter_map(|service| service.unserved_since.as_mut());
            waits.for_each(|since| *since = since.saturating_add(silence).min(at));
            self.led_at = at;
        }
        self.alive_at = self.alive_at.max(at);
        self.now = self.now.max(event.time().unwrap_or_default());
    }

    pub(super) fn observe(&mut self, event: &Event) {
        self.advance(event);
        self.leadership.observe(event);
        match event {
            Event::Invoke(invoke) => self.invoked(invoke),
            Event::Return(returned) => self.returned(returned),
            Event::OutageProbe(probe) if probe.succeeded => {
                let service = &mut self.services[access_of_probe(probe) as usize];
                service.is_used = true;
                service.is_probed = true;
                service.unserved_since = Some(probe.done);
                self.led_at = probe.done;
            }
            _ => {}
        }
    }

    fn invoked(&mut self, Invoke { id, sent, purpose, request, .. }: &Invoke) {
        // A call that was dropped has no return.
        self.close(id.worker);
        // A client that waits for a lock waits for another client, and not for etcd.
        let Some(access) = access(request).filter(|_| Origin::of(*purpose).needs_service() && request.queues_at().is_none()) else {
            return;
        };
        self.open.insert(id.worker, access);
        let own = &mut self.services[access as usize];
        (own.is_used, own.in_flight) = (true, own.in_flight + 1);
        // Clients whose reads hang never get to their writes.
        for service in self.services.iter_mut().filter(|service| service.is_used) {
            service.unserved_since.get_or_insert(*sent);
        }
    }

    fn returned(&mut self, Return { id, done, outcome, .. }: &Return) {
        let Some(access) = self.close(id.worker) else { return };
        let own = &mut self.services[access as usize];
        if matches!(outcome, CallOutcome::Ok(_)) {
            (own.is_failing, own.unserved_since, self.led_at) = (false, Some(*done), *done);
        } else if !is_about_request(outcome) {
            // A response that ticketcd dropped does not begin an outage of the cluster.
            own.is_failing |= *outcome != CallOutcome::lost();
            return;
        }
        for service in self.services.iter_mut().filter(|service| !service.is_probed && service.in_flight == 0 && !service.is_failing) {
            service.unserved_since = None;
        }
    }

    fn close(&mut self, worker: u32) -> Option<Access> {
        self.open.remove(&worker).inspect(|access| self.services[*access as usize].in_flight -= 1)
    }

    /// From when until when the outage that this metric is about has lasted so far, if there is one.
    pub(super) fn of(&self, metric: Metric) -> Option<[Nanos; 2]> {
        let since = match metric {
            // A load without writes must stop too, and no write can succeed while linearizable reads don't.
            Metric::Outage(Access::Write) if !self.services[Access::Write as usize].is_used => {
                self.services[Access::Read as usize].unserved_since?
            }
            Metric::Outage(access) => self.services[access as usize].unserved_since?,
            Metric::LeaderOutage => self.leadership.reigns().last()?.until?.max(self.led_at),
            _ => return None,
        };
        Some([since, self.now])
    }
}
