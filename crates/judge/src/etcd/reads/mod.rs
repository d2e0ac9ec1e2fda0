//! Reads: every returned value was current at the revision of the response, and no key of the range is missing.
//!
//! Source: etcd's data model gives each revision one immutable key space, and its API defines which of them a range reads: the
//! one of its header, or the requested one. That a response shows *one* state is snapshot isolation (Adya, "Weak Consistency",
//! 1999); a response with two states is what Jepsen calls a fractured read.
//!
//! A serializable read may be stale, but must be correct for its revision: it is judged at the revision of its header like any
//! other. A range within a transaction is judged at its own sub-header: it sees the writes before it in its transaction, and
//! not those after it.
//!
//! Puts and deletions read too: their previous values and the number of deleted keys are judged at the state right before them.
//!
//! Each response costs a walk over the keys of its range, about as many as it returned.

mod omitted_leases;
mod response;
mod right_counts;
#[cfg(test)]
mod tests;

use omitted_leases::OmittedLeases;
use response::{Mismatch, View, is_unpinned_stream, miscounted, mismatch, omitted_lease, previous_mismatch};
use right_counts::RightCounts;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind, ReplayedCall};
use crate::core::evidence::Evidence;
use crate::core::key_space::KeyRange;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::{call_name, order_names};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{
    Delete, KeyValue, Put, Range, RangeResponse, Request, ResponseBody, ResponseOp, Sort, SortTarget, TxnOp, TxnResponse, executed,
};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::{Blob, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Reads.as_str(),
    promise: "A read returns the data as it was at the revision in its response header.",
    source: "etcd's API (`ResponseHeader.revision`)",
    kinds: &[&WRONG_VALUE, &MISSING_KEY, &PHANTOM_KEY, &TORN_READ, &WRONG_COUNT, &WRONG_ORDER, &WRONG_PREV_KV, &STREAM_NOT_PINNED],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("the run reads only keys under the prefix"),
};

pub static RANGES: Evidence = Evidence::new(&CHECK, "ranges");
/// The reads of keys only that were accepted although they lacked a lease.
pub static RANGES_WITHOUT_LEASES: Evidence = Evidence::new(&CHECK, "ranges_without_leases");

static WRONG_VALUE: AnomalyKind =
    AnomalyKind::new("wrong_value", "A read returned a value that was not current at the revision in its response header.");
static MISSING_KEY: AnomalyKind =
    AnomalyKind::new("missing_key", "A read omitted a key that existed at the revision in its response header.");
static PHANTOM_KEY: AnomalyKind =
    AnomalyKind::new("phantom_key", "A read returned a key that did not exist at the revision in its response header.");
static TORN_READ: AnomalyKind =
    AnomalyKind::new("torn_read", "A read mixed values from the revision in its response header with values from a different revision.");
static WRONG_COUNT: AnomalyKind = AnomalyKind::new("wrong_count", "A response reported the wrong number of keys.");
static WRONG_ORDER: AnomalyKind = AnomalyKind::new("wrong_order", "A sorted read returned its keys in a different order than requested.");
static WRONG_PREV_KV: AnomalyKind = AnomalyKind::new(
    "wrong_prev_kv",
    "A put or delete omitted a previous value that was requested, or returned one that was not requested or did not exist.",
);
static STREAM_NOT_PINNED: AnomalyKind = AnomalyKind::new(
    "stream_not_pinned",
    "A RangeStream with a negative revision began at the revision in its response header, but did not stay at that revision.",
)
.describing_its_bug("This is etcd/stream-unpinned. You can waive it in a scenario under that name.");

#[derive(Default)]
pub struct Reads {
    records_every_write: bool,
    /// A user's program need not read.
    has_planned_requests: bool,
    /// Whether the store returns previous values that were not requested. They must be right all the same.
    volunteers_previous: bool,
    run_tag: String,
    ranges: u64,
    keys: u64,
    serializable: u64,
    too_old: u64,
    omitted_leases: OmittedLeases,
    right_counts: RightCounts,
    anomalies: Anomalies,
}

impl Check for Reads {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::ReplayedRead | ObservationKind::Replayed)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(event) = observation {
            self.omitted_leases.observe(event);
        }
        let Observation::Replayed(call) = observation else { return };
        match (&call.invoke.request, &call.response.body) {
            (Request::Range(range), ResponseBody::Range(found)) => {
                let view = View::at(asked(range, call.response.revision));
                if let Some(mismatch) = self.range(call, range, found, view) {
                    self.add(call, view.revision, &mismatch);
                }
            }
            (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => {
                let executed: Vec<_> = executed(txn, *succeeded, responses).collect();
                self.transaction(call, &executed);
            }
            (Request::Delete(delete), ResponseBody::Delete { deleted, prev_kvs }) => {
                self.deletion(call, delete, *deleted, prev_kvs, before_write(call));
            }
            (Request::Put(put), ResponseBody::Put { prev_kv }) => self.put(call, put, prev_kv.as_deref(), before_write(call)),
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.ranges > 0 || (self.records_every_write && (self.has_planned_requests || self.too_old > 0))
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let mut counts = evidence([
            (RANGES.name, self.ranges),
            ("keys", self.keys),
            ("serializable_ranges", self.serializable),
            ("ranges_too_old", self.too_old),
        ]);
        let (accepted, violations) = std::mem::take(&mut self.omitted_leases).finish();
        counts.extend((accepted > 0).then(|| (RANGES_WITHOUT_LEASES.name.to_owned(), accepted)));
        violations.into_iter().for_each(|(at, anomaly)| self.anomalies.add(&WRONG_VALUE, at, anomaly));
        let lacking = if self.ranges == 0 {
            Some("No read could be checked against the log.".to_owned())
        } else {
            end.log.gap().filter(|_| self.records_every_write)
        };
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

/// The revision that a range reads, given the newest one. A negative revision means the newest, as 0 does.
fn asked(range: &Range, newest: Revision) -> Revision {
    if range.revision > 0 { range.revision } else { newest }
}

/// The state that a put or a deletion outside a transaction finds.
fn before_write(call: &ReplayedCall<'_>) -> View<'static> {
    View::at(call.response.revision - Revision::from(call.response.wrote()))
}

impl Reads {
    pub fn new(info: &RunInfo) -> Self {
        let volunteers_previous = !info.etcd.supports(Feature::OptionalPrevKv);
        Self {
            records_every_write: info.records_every_write(),
            has_planned_requests: info.sources().has_planned_requests,
            volunteers_previous,
            omitted_leases: OmittedLeases::new(info),
            run_tag: info.run_tag.clone(),
            ..Self::default()
        }
    }

    fn transaction(&mut self, call: &ReplayedCall<'_>, operations: &[(&TxnOp, &TxnResponse)]) {
        let own = call.response.wrote().then_some(call.response.revision);
        let (mut right, mut wrong) = (false, Vec::new());
        for (index, (operation, response)) in operations.iter().enumerate() {
            let before = View { revision: call.response.revision, own_writes: own.map(|_| &operations[..index]) };
            let (range, found) = match (operation, &response.body) {
                (TxnOp::Range(range), ResponseOp::Range(found)) => (range, found),
                (TxnOp::Put(put), ResponseOp::Put { prev_kv }) => {
                    self.put(call, put, prev_kv.as_deref(), before);
                    continue;
                }
                (TxnOp::Delete(delete), ResponseOp::Delete { deleted, prev_kvs }) => {
                    self.deletion(call, delete, *deleted, prev_kvs, before);
                    continue;
                }
                _ => continue,
            };
            let view = match (range.revision, response.revision) {
                (..=0, revision) if own == Some(revision) => before,
                // A sub-header without a revision is ignored.
                (..=0, 0) => continue,
                (_, revision) => View::at(asked(range, revision)),
            };
            match self.range(call, range, found, view) {
                Some(mismatch) => wrong.push((view.revision, mismatch)),
                None => right |= !found.kvs.is_empty(),
            }
        }
        for (revision, mismatch) in wrong {
            self.add(call, revision, &mismatch.beside(right));
        }
    }

    /// A difference between a range and the key space, as far as it can be judged.
    fn range(&mut self, call: &ReplayedCall<'_>, range: &Range, found: &RangeResponse, view: View<'_>) -> Option<Mismatch> {
        if !view.is_covered(call.versions) || !call.versions.includes(KeyRange::new(&range.key, &range.range_end)) {
            self.too_old += 1;
            return None;
        }
        self.ranges += 1;
        self.keys += found.kvs.len() as u64;
        self.serializable += u64::from(range.serializable);
        if self.right_counts.contains(range, found, view) {
            return None;
        }
        let Some(mismatch) = mismatch(range, found, view, call.versions) else {
            self.right_counts.add(range, found, view);
            let omitted = omitted_lease(range, found, view, call.versions)?;
            if range.sort.target == SortTarget::Value {
                return Some(omitted);
            }
            self.omitted_leases.add(call.returned.done, || anomaly(call, view.revision, &omitted, &self.run_tag));
            return None;
        };
        let kind = if is_unpinned_stream(range, found, view, call.versions) { &STREAM_NOT_PINNED } else { mismatch.kind };
        Some(Mismatch { kind, ..mismatch })
    }

    fn put(&mut self, call: &ReplayedCall<'_>, put: &Put, prev_kv: Option<&KeyValue>, before: View<'_>) {
        // Most puts neither request nor get one.
        if put.prev_kv || prev_kv.is_some() {
            self.previous(call, KeyRange::new(&put.key, &Blob::default()), put.prev_kv, prev_kv.map_or(&[], std::slice::from_ref), before);
        }
    }

    /// A deletion counts the keys that it found.
    fn deletion(&mut self, call: &ReplayedCall<'_>, delete: &Delete, deleted: i64, prev_kvs: &[KeyValue], before: View<'_>) {
        let range = KeyRange::new(&delete.key, &delete.range_end);
        if !before.is_covered(call.versions) || !call.versions.includes(range) {
            return;
        }
        let existing = before.range(range, call.versions).count();
        if i64::try_from(existing) != Ok(deleted) {
            let at = before.revision;
            let what = format!("the response counts {deleted} deleted keys; at revision {at} {existing} existed");
            self.add(call, at, &miscounted(&delete.key, &delete.range_end, what));
        }
        self.previous(call, range, delete.prev_kv, prev_kvs, before);
    }

    /// The previous values that a write of a range returned.
    fn previous(&mut self, call: &ReplayedCall<'_>, range: KeyRange<'_>, is_requested: bool, returned: &[KeyValue], before: View<'_>) {
        if !before.is_covered(call.versions) || !call.versions.includes(range) {
            return;
        }
        self.keys += returned.len() as u64;
        let is_requested = is_requested || (self.volunteers_previous && !returned.is_empty());
        if let Some(mismatch) = previous_mismatch(is_requested, returned, before.range(range, call.versions), call.versions) {
            self.add(call, before.revision, &mismatch);
        }
    }

    fn add(&mut self, call: &ReplayedCall<'_>, at: Revision, mismatch: &Mismatch) {
        self.anomalies.add(mismatch.kind, call.returned.done, anomaly(call, at, mismatch, &self.run_tag));
    }
}

/// The kind of a request, with the options that select another path through etcd's code.
fn request_in_words(request: &Request) -> String {
    let range = match request {
        Request::Range(range) => range,
        Request::Put(_) => return "a put".to_owned(),
        Request::Delete(_) => return "a deletion".to_owned(),
        _ if request.may_write() => return "a transaction".to_owned(),
        _ => return "a read-only transaction".to_owned(),
    };
    let options = [
        (range.serializable, "serializable"),
        (range.revision > 0, "at a given revision"),
        (range.limit > 0, "with a limit"),
        (range.sort != Sort::default(), "sorted"),
        (range.filter.is_some(), "filtered by revision"),
        (range.keys_only, "keys only"),
        (range.count_only, "count only"),
    ];
    let chosen: Vec<&str> = options.into_iter().filter(|(is_set, _)| *is_set).map(|(_, option)| option).collect();
    let kind = if range.stream { "a RangeStream" } else { "a read" };
    if chosen.is_empty() { kind.to_owned() } else { format!("{kind} ({})", chosen.join(", ")) }
}

fn anomaly(call: &ReplayedCall<'_>, at: Revision, mismatch: &Mismatch, run_tag: &str) -> Anomaly {
    let (invoke, done) = (call.invoke, call.returned.done);
    let call_name = call_name(invoke.id, run_tag, invoke.orders.first().copied());
    let request = request_in_words(&invoke.request);
    let explanation = vec![
        format!(
            "At {:.3} s call {call_name}, {request}, received from {} a response for revision {at}.",
            seconds(done),
            invoke.member.name()
        ),
        format!("However, {}.", mismatch.what),
    ];
    let keys = mismatch.key.iter().map(Blob::to_text).collect();
    let orders = order_names(run_tag, &invoke.orders);
    let field = mismatch.field.as_ref().map(|field| format!(", and it got a key with {field}")).unwrap_or_default();
    let clue = Some(format!("The request was {request}{field}."));
    Anomaly { revision: Some(at), keys, orders, clue, ..Anomaly::of_member(invoke.member, explanation) }
}
