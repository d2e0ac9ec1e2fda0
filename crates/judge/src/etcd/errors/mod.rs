//! Errors: an error of etcd's API has its cause, and a request that cannot be executed fails.
//!
//! Source: etcd's API, and the validation in its `api/v3rpc/key.go`. Errors that report the health of the cluster, such as a timeout, are
//! never wrong. Whether a revision is compacted is the subject of the check `compaction`, and whether a lease exists that of `leases`.
//!
//! An error carries no revision. It is justified if its cause existed at any revision at which the call can have taken effect, in any
//! branch of its transaction.

#[cfg(test)]
mod tests;
mod validation;

use std::ops::RangeInclusive;

use self::validation::{may_reject, must_reject};
use super::calls::{Call, is_ordered, negative_revision_in_txn, puts, ranges, revisions_requested};
use super::revision_bounds::RevisionBounds;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::excerpt::first_few;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::Finding;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, Revision};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Errors.as_str(),
    promise: "An error such as \"key not found\" is returned only when it is true, and a request that cannot be carried out fails.",
    source: "etcd's API (`rpctypes`)",
    kinds: &[&UNJUSTIFIED_ERROR, &NEGATIVE_REVISION_REJECTED, &MISSING_ERROR],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("the requests of the run refer only to keys under the prefix"),
};

static UNJUSTIFIED_ERROR: AnomalyKind = AnomalyKind::new("unjustified_error", "A request failed with an error that did not apply to it.");
static NEGATIVE_REVISION_REJECTED: AnomalyKind = AnomalyKind::new(
    "negative_revision_rejected",
    "A transaction that read a negative revision failed with \"compacted\", although a negative revision means the latest one.",
)
.describing_its_bug("This is etcd#13871, which affects every release. You can waive it in a scenario under that name.");
static MISSING_ERROR: AnomalyKind =
    AnomalyKind::new("missing_error", "A request succeeded although it was invalid or asked for a revision that did not exist yet.");

#[derive(Default)]
pub struct Errors {
    run_tag: String,
    bounds: RevisionBounds<KeyNotFound>,
    judged: u64,
    anomalies: Anomalies,
}

/// An error that one of these keys did not exist.
struct KeyNotFound {
    call: Call,
    done: Nanos,
    keys: Vec<Blob>,
}

impl Check for Errors {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Read | ObservationKind::Call | ObservationKind::Replayed)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(response), .. })) => {
                self.succeeded(invoke, *done, response)
            }
            Observation::Call(invoke, Some(returned)) => {
                if let Some(error) = returned.outcome.api_error() {
                    self.failed(invoke, returned.done, error);
                }
            }
            Observation::Replayed(call) => {
                while let Some((revisions, error)) = self.bounds.next_bounded_by(call.invoke, call.response) {
                    self.judge_key_not_found(&error, &revisions, call.versions);
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.judged > 0 || !self.anomalies.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, _: &End<'_>) -> Finding {
        self.anomalies.into_finding(&CHECK, evidence([("errors_judged", self.judged)]), None)
    }
}

impl Errors {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), ..Self::default() }
    }

    fn succeeded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        self.bounds.record(done, response.revision);
        let highest = match &invoke.request {
            Request::Compact(compact) => Some(compact.revision),
            request => revisions_requested(request, response).into_iter().max(),
        };
        let contradiction = match (must_reject(&invoke.request), highest) {
            (Some(error), _) => format!("It had to fail with \"{}\".", error.text()),
            (None, Some(future)) if future > response.revision => format!("It requested revision {future}, which did not exist yet."),
            (None, _) => return,
        };
        let outcome = format!("succeeded at revision {}", response.revision);
        self.anomalies.add(&MISSING_ERROR, done, Call::new(invoke).contradicted(&self.run_tag, done, &outcome, contradiction));
    }

    fn failed(&mut self, invoke: &Invoke, done: Nanos, error: ApiError) {
        let request = &invoke.request;
        let call = Call::new(invoke);
        if !may_reject(request, error) {
            self.judged += 1;
            let (kind, contradiction) = match negative_revision_in_txn(request).filter(|_| error == ApiError::Compacted) {
                Some(revision) => (&NEGATIVE_REVISION_REJECTED, format!("It requested revision {revision}, which means the newest one.")),
                None => (&UNJUSTIFIED_ERROR, "Nothing in the request can cause that error.".to_owned()),
            };
            return self.add(kind, call, done, error, contradiction);
        }
        match error {
            ApiError::KeyNotFound => {
                let keys = puts(request).filter(|put| put.ignore_value || put.ignore_lease).map(|put| put.key.clone()).collect();
                self.bounds.wait(invoke, done, KeyNotFound { call, done, keys });
            }
            // A member that responds without consensus may be behind.
            ApiError::FutureRevision if is_ordered(request) => {
                self.judged += 1;
                let requested = match request {
                    Request::Compact(compact) => compact.revision,
                    request => ranges(request).map(|range| range.revision).max().unwrap_or(0),
                };
                let known = self.bounds.lowest(invoke);
                if requested <= known {
                    let contradiction = format!("It requested revision {requested}, and revision {known} existed before it was sent.");
                    self.add(&UNJUSTIFIED_ERROR, call, done, error, contradiction);
                }
            }
            ApiError::DuplicateKey | ApiError::EmptyKey | ApiError::ValueProvided | ApiError::LeaseProvided => self.judged += 1,
            ApiError::FutureRevision | ApiError::Compacted | ApiError::LeaseNotFound | ApiError::LeaseExists => {}
        }
    }

    fn judge_key_not_found(&mut self, error: &KeyNotFound, revisions: &RangeInclusive<Revision>, versions: &Versions) {
        let (first, last) = (*revisions.start(), *revisions.end());
        let is_known = |key: &Blob| versions.includes(KeyRange::new(key, &Blob::default()));
        if !versions.covers(first) || !versions.covers(last) || !error.keys.iter().all(is_known) {
            return;
        }
        self.judged += 1;
        // A key that is deleted and put again has a new create revision.
        let existed_throughout = |key: &Blob| versions.get(key.as_bytes(), last).is_some_and(|kv| kv.create_revision <= first);
        if error.keys.iter().all(existed_throughout) {
            let keys = first_few(&error.keys.iter().map(Blob::to_text).collect::<Vec<_>>(), 3);
            let contradiction = format!("The call took effect between revisions {first} and {last}, and {keys} existed at all of them.");
            self.add(&UNJUSTIFIED_ERROR, error.call, error.done, ApiError::KeyNotFound, contradiction);
        }
    }

    fn add(&mut self, kind: &'static AnomalyKind, call: Call, done: Nanos, error: ApiError, contradiction: String) {
        let response = format!("failed with \"{}\"", error.text());
        self.anomalies.add(kind, done, call.contradicted(&self.run_tag, done, &response, contradiction));
    }
}
