//! Compaction: a cluster discards the history below exactly the revision that was requested.
//!
//! Source: etcd's API (`Compact`). A compaction goes through consensus, so every request that is sent after its acknowledgement and waits
//! for consensus finds it done. That is one direction: what was acknowledged has happened.
//!
//! The other is that nothing more happened. An error "compacted", a cancelled watch and the compacted revision of an audited member each
//! need a compaction that was requested by then, acknowledged or not. That is judged only where the record has every compaction.
//! Members that compact by themselves are held to their retention instead: see `automatic`.

mod automatic;
pub(super) mod requested;
#[cfg(test)]
mod tests;

use rustc_hash::FxHashMap;

use self::automatic::{AUTO_COMPACTION_MISSING, Automatic, RETENTION_VIOLATED};
use self::requested::Requested;
use super::calls::{Call, is_ordered, negative_revision_in_txn, ranges, revisions_requested};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::reached::Reached;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use ticketcd_history::api_error::ApiError;
use ticketcd_history::audit::{AuditClosed, AuditStatus};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::metrics::MetricsSample;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Compaction.as_str(),
    promise: "A compaction discards the history before the requested revision, and nothing else. Automatic compactions happen, and keep their retention.",
    source: "etcd's API (`Compact`), and its maintenance guide",
    kinds: &[&UNREQUESTED_COMPACTION, &COMPACTION_LOST, &RETENTION_VIOLATED, &AUTO_COMPACTION_MISSING],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::Full("only the compactions of the run are judged"),
};

pub static AUTOMATIC_COMPACTIONS: Evidence = Evidence::new(&CHECK, "automatic_compactions");

static UNREQUESTED_COMPACTION: AnomalyKind = AnomalyKind::new(
    "unrequested_compaction",
    "An error, a cancelled watch or an audit revealed a compaction that no client had requested.",
)
.undetectable_if_shared("other clients compact too, and the members may do so by themselves");
static COMPACTION_LOST: AnomalyKind =
    AnomalyKind::new("compaction_lost", "A revision is still available although a compaction at a later revision was acknowledged.");

#[derive(Default)]
pub struct Compaction {
    run_tag: String,
    is_shared: bool,
    records_every_compaction: bool,
    requested: Requested,
    automatic: Option<Automatic>,
    /// Acknowledged compactions, each with the revision in the header of its response.
    acknowledged: Reached<Revision>,
    /// The member of each watch.
    watches: FxHashMap<u32, MemberIndex>,
    compactions: u64,
    /// Errors, cancellations and audits that report a compaction.
    reports: u64,
    anomalies: Anomalies,
}

impl Check for Compaction {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(response), .. })) => {
                self.responded(invoke, *done, response)
            }
            Observation::Call(invoke, Some(returned)) => self.failed(invoke, returned),
            Observation::Event(Event::Invoke(Invoke { request: Request::Compact(compact), .. })) => {
                self.requested.sent(compact.revision);
            }
            Observation::Event(Event::Metrics(MetricsSample { member, at, metrics: Some(metrics), .. })) => {
                self.note_automatic(*member, *at, metrics.compact_revision);
            }
            // The revisions begin anew.
            Observation::Event(event @ Event::Fault(_)) if event.restore().is_some() => self.automatic = None,
            Observation::Event(Event::WatchOpened(opened)) => drop(self.watches.insert(opened.subscription, opened.member)),
            Observation::Event(Event::WatchClosed(closed)) => drop(self.watches.remove(&closed.subscription)),
            Observation::Event(Event::WatchBatch(WatchBatch {
                subscription,
                at,
                body: WatchBody::Cancelled { compact_revision, .. },
                ..
            })) => {
                if let Some(member) = self.watches.remove(subscription) {
                    self.reported(member, *at, *compact_revision, &format!("cancelled watch {subscription}"));
                }
            }
            Observation::Event(Event::AuditClosed(AuditClosed { member, at, outcome: Ok(facts), .. })) if !self.is_shared => {
                self.audited(*member, *at, &facts.after);
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.compactions + self.reports > 0 || self.automatic.as_ref().is_some_and(Automatic::applies)
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, _: &End<'_>) -> Finding {
        let mut counts = evidence([("compactions", self.compactions), ("reports_judged", self.reports)]);
        if let Some(automatic) = &self.automatic {
            counts.insert(AUTOMATIC_COMPACTIONS.name.to_owned(), automatic.judge(&mut self.anomalies));
        }
        let lacking = self.automatic.as_ref().filter(|_| self.anomalies.is_empty()).and_then(Automatic::lacking);
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Compaction {
    pub fn new(info: &RunInfo) -> Self {
        let records_every_compaction = info.testbed.records_every_compaction && info.testbed.records_every_write();
        // A program may compact past the proxy that records it.
        let automatic = info.testbed.auto_compaction.filter(|_| info.testbed.records_every_write() && info.sources().has_every_request);
        let automatic = automatic.map(Automatic::new);
        Self { run_tag: info.run_tag.clone(), is_shared: info.is_shared(), records_every_compaction, automatic, ..Self::default() }
    }

    fn note_automatic(&mut self, member: MemberIndex, at: Nanos, compacted: Revision) {
        if let Some(automatic) = &mut self.automatic {
            automatic.note_report(member, at, compacted, self.requested.contains(compacted));
        }
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        if let Some(automatic) = self.automatic.as_mut().filter(|_| response.wrote()) {
            automatic.note_write(invoke.sent, done, response);
        }
        let Request::Compact(compact) = invoke.request else {
            if self.acknowledged.newest() > 0
                && let Some(oldest) = revisions_requested(&invoke.request, response).into_iter().min()
                && is_ordered(&invoke.request)
            {
                self.require_uncompacted(invoke, done, oldest, &format!("read revision {oldest}"));
            }
            return;
        };
        // etcd rejects a compaction at the compacted revision itself, which can still be read.
        self.require_uncompacted(invoke, done, compact.revision - 1, &format!("compacted at revision {}", compact.revision));
        self.compactions += 1;
        self.acknowledged.record(done, compact.revision, response.revision);
    }

    /// A call succeeded, which it can only while this revision is available.
    fn require_uncompacted(&mut self, invoke: &Invoke, done: Nanos, needed: Revision, response: &str) {
        let Some(compaction) = self.acknowledged.before(invoke.sent).filter(|compaction| compaction.revision > needed) else {
            return;
        };
        let acknowledged = format!("A compaction at revision {} was acknowledged at {:.3} s", compaction.revision, seconds(compaction.at));
        let contradiction = format!("{acknowledged}, before the call was sent: it had to fail with \"compacted\".");
        self.anomalies.add(&COMPACTION_LOST, done, Call::new(invoke).contradicted(&self.run_tag, done, response, contradiction));
    }

    fn failed(&mut self, invoke: &Invoke, returned: &Return) {
        self.requested.ended(invoke, returned);
        if returned.outcome.api_error() != Some(ApiError::Compacted) || !self.records_every_compaction {
            return;
        }
        self.reports += 1;
        let highest = self.requested.highest();
        let has_cause = match &invoke.request {
            Request::Compact(compact) => compact.revision <= highest,
            // A lock reads and watches at revisions of its own choice, and so does a stream after its first chunk.
            request if request.queues_at().is_some() => highest > 0,
            Request::Range(range) if range.stream && range.revision <= 0 => highest > 0,
            // The check `errors` reports this one. Before the first compaction, the compacted revision is -1.
            request if negative_revision_in_txn(request).is_some_and(|lowest| lowest < -1 || highest > 0 || self.requested.contains(0)) => {
                true
            }
            request => ranges(request).any(|range| (1..highest).contains(&range.revision)),
        };
        if !has_cause {
            let needed = match &invoke.request {
                Request::Compact(compact) => compact.revision,
                request => ranges(request).map(|range| range.revision).filter(|revision| *revision > 0).min().unwrap_or(0),
            };
            let asked = if needed > 0 { format!("revision {needed}") } else { "the newest revision".to_owned() };
            let response = format!("failed with \"compacted\" for {asked}");
            let anomaly = Call::new(invoke).contradicted(&self.run_tag, returned.done, &response, self.requests_so_far());
            self.anomalies.add(&UNREQUESTED_COMPACTION, returned.done, anomaly);
        }
    }

    fn requests_so_far(&self) -> String {
        match self.requested.highest() {
            0 => "No client had requested a compaction.".to_owned(),
            highest => format!("No client had requested that: the highest request was for revision {highest}."),
        }
    }

    /// A member stated its compacted revision; 0 or less is none.
    fn reported(&mut self, member: MemberIndex, at: Nanos, compacted: Revision, occasion: &str) {
        self.note_automatic(member, at, compacted);
        if compacted <= 0 || !self.records_every_compaction {
            return;
        }
        self.reports += 1;
        if !self.requested.contains(compacted) {
            let stated =
                format!("At {:.3} s {} {occasion}, and reported a compaction at revision {compacted}.", seconds(at), member.name());
            self.anomalies.add(&UNREQUESTED_COMPACTION, at, Anomaly::of_member(member, vec![stated, self.requests_so_far()]));
        }
    }

    fn audited(&mut self, member: MemberIndex, at: Nanos, status: &AuditStatus) {
        self.reported(member, at, status.compact_revision, "was audited");
        self.automatic.iter_mut().for_each(|automatic| automatic.note_audit(at));
        // A member that has a later write has applied the compaction.
        let Some(last) = self.acknowledged.by(at).filter(|last| status.revision > last.source && status.compact_revision < last.revision)
        else {
            return;
        };
        let compacted = status.compact_revision.max(0);
        let explanation = vec![
            format!("At {:.3} s a compaction at revision {} was acknowledged.", seconds(last.at), last.revision),
            format!("At {:.3} s {} was audited: its compacted revision is {compacted}.", seconds(at), member.name()),
        ];
        self.anomalies.add(&COMPACTION_LOST, at, Anomaly::of_member(member, explanation));
    }
}
