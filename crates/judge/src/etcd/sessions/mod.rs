//! Sessions: what one worker reads never goes back, and includes its own writes.
//!
//! Source: Terry et al., "Session Guarantees for Weakly Consistent Replicated Data" (1994), which names the four that follow;
//! etcd's linearizable operations guarantee all of them, and more. A worker's calls are sequential, so each is compared with
//! the ones before it:
//!
//! - *monotonic reads*: a read has a revision no lower than that of any read before it;
//! - *read your writes*: a read has a revision no lower than that of any acknowledged write before it;
//! - *monotonic writes*: a write has a higher revision than every write before it;
//! - *writes follow reads*: a write has a higher revision than every read before it.
//!
//! Serializable reads guarantee none of that across members. At one member, while its process runs, they are monotonic and
//! include what the same worker read or wrote there. A restart resets that, also for requests in flight during it.

#[cfg(test)]
mod tests;

use rustc_hash::FxHashMap;

use super::calls::revision_read;
use super::responders::Responders;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::reached::Mark;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::order_names;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Sessions.as_str(),
    promise: "A client's reads never go back in time, and always reflect that client's own writes.",
    source: "Terry et al., “Session Guarantees for Weakly Consistent Replicated Data” (1994)",
    kinds: &[&READ_WENT_BACK, &SERIALIZABLE_READ_WENT_BACK, &OWN_WRITE_MISSED, &WRITES_OUT_OF_ORDER, &WRITE_BEFORE_READ],
    basis: Basis::EarlierResponses,
    view: None,
    online: false,
    if_shared: SharedScope::Full("a revision orders the requests of all clients"),
};

static READ_WENT_BACK: AnomalyKind = AnomalyKind::new("read_went_back", "A client read an older state than it had read before.");
static SERIALIZABLE_READ_WENT_BACK: AnomalyKind =
    AnomalyKind::new("serializable_read_went_back", "A client read an older state from a member than it had read from that member before.")
        .ambiguous_if_shared("a restart of the member");
static OWN_WRITE_MISSED: AnomalyKind = AnomalyKind::new("own_write_missed", "A client read a state older than its own acknowledged write.");
static WRITES_OUT_OF_ORDER: AnomalyKind =
    AnomalyKind::new("writes_out_of_order", "A client's write was acknowledged with a lower revision than its earlier write.");
static WRITE_BEFORE_READ: AnomalyKind =
    AnomalyKind::new("write_before_read", "A client's write was acknowledged with a revision that the client had already read.");

#[derive(Default)]
pub struct Sessions {
    run_tag: String,
    /// The processes of a user's program may send one request each.
    has_planned_requests: bool,
    workers: FxHashMap<u32, Session>,
    responders: Responders,
    /// Whether calls were widened by the error of a clock: then those of a worker seem to overlap, although they never do.
    are_calls_widened: bool,
    compared: u64,
    anomalies: Anomalies,
}

/// What a worker has seen so far.
#[derive(Default)]
struct Session {
    read: Option<Seen>,
    written: Option<Seen>,
    members: Vec<AtMember>,
}

/// The newest that a worker has seen at one member.
struct AtMember {
    member: u64,
    /// This identifies the member's process. The time of the response cannot, because a driver's clock error adds to it.
    since: Nanos,
    newest: Seen,
}

/// The newest revision of a call of the session, with its sequence number.
type Seen = Mark<u32>;

impl Check for Sessions {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(Event::Member(event)) => self.responders.observe(event),
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(response), .. })) => {
                self.responded(invoke, *done, response)
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.has_planned_requests || self.compared > 0
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, _end: &End<'_>) -> Finding {
        let counts = evidence([("workers", self.workers.len() as u64), ("operations_compared", self.compared)]);
        let lacking = (self.compared == 0).then(|| "No worker completed two operations.".to_owned());
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Sessions {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            run_tag: info.run_tag.clone(),
            has_planned_requests: info.sources().has_planned_requests,
            responders: Responders::new(info),
            are_calls_widened: !info.drivers.is_empty(),
            ..Self::default()
        }
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        let wrote = response.wrote();
        let read = revision_read(&invoke.request, response, wrote);
        let is_about_keys = matches!(invoke.request, Request::Range(_) | Request::Put(_) | Request::Delete(_) | Request::Txn(_));
        if !is_about_keys || (read.is_none() && !wrote) {
            return;
        }
        let responder = self.responders.identify(invoke, response);
        let session = self.workers.entry(invoke.id.worker).or_default();
        let seen = Seen { at: done, revision: response.revision, source: invoke.id.sequence };
        let before = |seen: &Option<Seen>| seen.filter(|seen| self.are_calls_widened || seen.at <= invoke.sent);
        // A revision must be so far ahead of the last one, at least.
        let mut require = |kind, last: Option<Seen>, revision, ahead: Revision| {
            if let Some(last) = last.filter(|last| revision < last.revision + ahead) {
                self.anomalies.add(kind, done, anomaly(kind, last, revision, invoke, &self.run_tag));
            }
        };
        if invoke.request.is_linearizable() {
            let (last_read, last_written) = (before(&session.read), before(&session.written));
            self.compared += u64::from(last_read.is_some() || last_written.is_some());
            // A range before the write in its transaction has the revision before the write's.
            if let Some(read) = read {
                require(&READ_WENT_BACK, last_read, read, 0);
                require(&OWN_WRITE_MISSED, last_written, read, 0);
            }
            if wrote {
                require(&WRITES_OUT_OF_ORDER, last_written, response.revision, 1);
                require(&WRITE_BEFORE_READ, last_read, response.revision, 1);
            }
            let newest = if wrote { &mut session.written } else { &mut session.read };
            if newest.is_none_or(|newest| response.revision > newest.revision) {
                *newest = Some(seen);
            }
        } else if let (Some(read), Some(responder)) = (read, responder) {
            let there = session.members.iter().find(|there| (there.member, there.since) == responder);
            let last = before(&there.map(|there| there.newest));
            self.compared += u64::from(last.is_some());
            require(&SERIALIZABLE_READ_WENT_BACK, last, read, 0);
        }
        if let Some((member, since)) = responder {
            let here = AtMember { member, since, newest: seen };
            match session.members.iter_mut().find(|there| there.member == member) {
                // The state of a previous process does not bind this one.
                Some(there) if there.since == since && there.newest.revision > seen.revision => {}
                Some(there) => *there = here,
                None => session.members.push(here),
            }
        }
    }
}

fn anomaly(kind: &AnomalyKind, last: Seen, revision: Revision, invoke: &Invoke, run_tag: &str) -> Anomaly {
    let CallId { worker, sequence } = invoke.id;
    let had = if *kind == OWN_WRITE_MISSED || *kind == WRITES_OUT_OF_ORDER { "written" } else { "seen" };
    let wrote = *kind == WRITES_OUT_OF_ORDER || *kind == WRITE_BEFORE_READ;
    let (then, must) = if wrote { ("wrote", "more than") } else { ("read", "at least") };
    let sent = format!("At {:.6} s it sent call {worker}/{sequence} to {}", seconds(invoke.sent), invoke.member.name());
    let explanation = vec![
        format!("By {:.6} s worker {worker} had {had} revision {} (call {worker}/{}).", seconds(last.at), last.revision, last.source),
        format!("{sent}, which {then} at revision {revision}: that must be {must} {}.", last.revision),
    ];
    let (severity, orders) = (last.revision.abs_diff(revision).max(1), order_names(run_tag, &invoke.orders));
    Anomaly { severity, revision: Some(revision), orders, ..Anomaly::of_member(invoke.member, explanation) }
}
