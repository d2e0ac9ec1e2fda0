//! Mutual exclusion in the lock and election services: the oldest key under a name holds the lock or leads, and no other does.
//!
//! Source: etcd's `concurrency` package, which both services run within the server. A campaign does not check that its own key still exists
//! when the older ones are gone, so that is judged only of a lock.

use super::calls::Call;
use super::revision_bounds::RevisionBounds;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind, ReplayedCall};
use crate::core::key_space::{KeyRange, Versions};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::Finding;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::election::{ElectionRequest, ElectionResponse, LeaderKey};
use ticketcd_history::error_table::Cause;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{KeyValue, Request, ResponseBody, prefix_end};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, Revision};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Exclusion.as_str(),
    promise: "A lock or election has one holder at a time, which is the client with the oldest key.",
    source: "etcd's lock and election API",
    kinds: &[&TWO_HOLDERS, &HOLDER_WITHOUT_KEY, &NOT_RELEASED, &WRONG_ELECTION_RESPONSE],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::WithinPrefix("the locks of the run are under its prefix"),
};

static TWO_HOLDERS: AnomalyKind =
    AnomalyKind::new("two_holders", "A client acquired a lock or won an election while an older key existed.");
static HOLDER_WITHOUT_KEY: AnomalyKind = AnomalyKind::new(
    "holder_without_key",
    "A client acquired a lock although its key no longer existed, for example because its lease had ended.",
);
static NOT_RELEASED: AnomalyKind = AnomalyKind::new("not_released", "A key still exists after its `Unlock` or `Resign` was acknowledged.");
static WRONG_ELECTION_RESPONSE: AnomalyKind = AnomalyKind::new(
    "wrong_election_response",
    "`Leader` did not return the oldest key, or `Proclaim` gave the wrong result: it succeeded for a candidacy that had ended, or failed for one that was still active.",
);

#[derive(Default)]
pub struct Exclusion {
    run_tag: String,
    /// Whether these services were called. Most runs do not call them.
    is_used: bool,
    has_planned_requests: bool,
    /// Whether the run owes evidence about them. A user's program owes none for calls that failed.
    owes_evidence: bool,
    bounds: RevisionBounds<Claim>,
    judged: u64,
    anomalies: Anomalies,
}

/// What a response without a revision of its own says about a candidacy.
struct Claim {
    call: Call,
    done: Nanos,
    leader: LeaderKey,
    /// Whether it leads; otherwise it has ended.
    is_elected: bool,
}

/// The kind, what the response was, and what contradicts it.
type Contradiction = (&'static AnomalyKind, String, String);

impl Check for Exclusion {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Call | ObservationKind::Replayed)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, returned) => {
                if matches!(invoke.request, Request::Lock { .. } | Request::Unlock { .. } | Request::Election(_)) {
                    self.is_used = true;
                    self.owes_evidence |= self.has_planned_requests || matches!(returned, Some(Return { outcome: CallOutcome::Ok(_), .. }));
                }
                if let Some(returned) = returned.filter(|_| self.is_used) {
                    self.ended(invoke, returned);
                }
            }
            Observation::Replayed(call) if self.is_used && call.versions.covers(call.response.revision) => self.replayed(call),
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.owes_evidence || self.judged > 0
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(self: Box<Self>, _: &End<'_>) -> Finding {
        let lacking = (self.judged == 0).then(|| "The lock or election API was used, but no response could be checked.".to_owned());
        self.anomalies.into_finding(&CHECK, evidence([("responses_judged", self.judged)]), lacking)
    }
}

impl Exclusion {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), has_planned_requests: info.sources().has_planned_requests, ..Self::default() }
    }

    fn ended(&mut self, invoke: &Invoke, returned: &Return) {
        let claim =
            |leader: &LeaderKey, is_elected| Claim { call: Call::new(invoke), done: returned.done, leader: leader.clone(), is_elected };
        match (&invoke.request, &returned.outcome) {
            (_, CallOutcome::Ok(response)) => {
                self.bounds.record(returned.done, response.revision);
                if let ResponseBody::Election(response) = &response.body
                    && let ElectionResponse::Elected(leader) = &**response
                {
                    self.bounds.wait(invoke, returned.done, claim(leader, true));
                }
            }
            (Request::Election(request), outcome) if outcome.cause() == Some(Cause::NotElected) => {
                if let ElectionRequest::Proclaim { leader, .. } = &**request {
                    self.bounds.wait(invoke, returned.done, claim(leader, false));
                }
            }
            _ => {}
        }
    }

    fn replayed(&mut self, replayed: &ReplayedCall<'_>) {
        let ReplayedCall { invoke, returned, response, versions } = *replayed;
        let state = State { versions, revision: response.revision };
        while let Some((revisions, claim)) = self.bounds.next_bounded_by(invoke, response) {
            self.conclude(claim.call, claim.done, state.revision, state.against_claim(&claim, *revisions.start()));
        }
        let contradiction = match (&invoke.request, &response.body) {
            (Request::Lock { name, .. }, ResponseBody::Lock { key }) => state.against_lock(name, key, self.bounds.lowest(invoke)),
            (Request::Unlock { key }, _) => state.key(key).map(|kept| state.not_released(kept)),
            (Request::Election(request), ResponseBody::Election(response)) => state.against_election(request, response),
            _ => return,
        };
        self.conclude(Call::new(invoke), returned.done, state.revision, contradiction);
    }

    /// The revision lets a gap in the log before it excuse the anomaly.
    fn conclude(&mut self, call: Call, done: Nanos, revision: Revision, contradiction: Option<Contradiction>) {
        self.judged += 1;
        if let Some((kind, response, explanation)) = contradiction {
            let mut anomaly = call.contradicted(&self.run_tag, done, &response, explanation);
            anomaly.revision = Some(revision);
            self.anomalies.add(kind, done, anomaly);
        }
    }
}

/// The key space at a revision.
#[derive(Clone, Copy)]
struct State<'run> {
    versions: &'run Versions,
    revision: Revision,
}

impl<'run> State<'run> {
    fn key(self, key: &Blob) -> Option<&'run KeyValue> {
        self.versions.get(key.as_bytes(), self.revision)
    }

    fn candidacy(self, leader: &LeaderKey) -> Option<&'run KeyValue> {
        self.key(&leader.key).filter(|found| found.create_revision == leader.created)
    }

    fn oldest(self, name: &Blob) -> Option<KeyValue> {
        let prefix = Blob::from([name.as_bytes(), b"/"].concat());
        let end = prefix_end(prefix.as_bytes());
        self.versions.range(KeyRange::new(&prefix, &end), self.revision).min_by_key(|queued| queued.create_revision).cloned()
    }

    /// `known` is a revision that existed before the call was sent.
    fn against_lock(self, name: &Blob, key: &Blob, known: Revision) -> Option<Contradiction> {
        let response = format!("acquired the lock {} with the key {}", name.to_text(), key.to_text());
        if self.key(key).is_none() {
            return Some((&HOLDER_WITHOUT_KEY, response, format!("At the response's revision, {}, the key did not exist.", self.revision)));
        }
        let holder = self.oldest(name).filter(|holder| holder.key != *key)?;
        // Another call with the same lease may have deleted the key and put it again. This one queued with the first or a later one.
        let from = known.max(self.versions.known_from());
        let queued = (from..=self.revision).find_map(|revision| self.versions.get(key.as_bytes(), revision))?.create_revision;
        (holder.create_revision < queued).then(|| (&TWO_HOLDERS, response, self.still_holds(&holder)))
    }

    fn against_election(self, request: &ElectionRequest, response: &ElectionResponse) -> Option<Contradiction> {
        let revision = self.revision;
        match (request, response) {
            (ElectionRequest::Leader { name }, ElectionResponse::Leader(named)) => {
                let oldest = self.oldest(name);
                let contradiction = match &oldest {
                    Some(oldest) if oldest == named => return None,
                    Some(oldest) => {
                        format!("At revision {revision} the oldest key was {}, written at {}.", oldest.key.to_text(), oldest.mod_revision)
                    }
                    None => format!("At revision {revision} there was no candidate."),
                };
                Some((
                    &WRONG_ELECTION_RESPONSE,
                    format!("found the leader {}, written at {}", named.key.to_text(), named.mod_revision),
                    contradiction,
                ))
            }
            (ElectionRequest::Proclaim { leader, .. }, _) if self.candidacy(leader).is_none_or(|found| found.mod_revision != revision) => {
                let contradiction = format!("Revision {revision} did not write the key that was created at revision {}.", leader.created);
                Some((&WRONG_ELECTION_RESPONSE, format!("proclaimed a value for {}", leader.key.to_text()), contradiction))
            }
            (ElectionRequest::Resign { leader }, _) => self.candidacy(leader).map(|kept| self.not_released(kept)),
            _ => None,
        }
    }

    /// This state is later than the response. Keys with a given create revision only disappear, so what exists now existed then.
    fn against_claim(self, Claim { leader, is_elected, .. }: &Claim, known: Revision) -> Option<Contradiction> {
        if *is_elected {
            let holder = self.oldest(&leader.name).filter(|holder| holder.create_revision < leader.created)?;
            let response = format!("won the election {} with the key {}", leader.name.to_text(), leader.key.to_text());
            return Some((&TWO_HOLDERS, response, self.still_holds(&holder)));
        }
        self.candidacy(leader).filter(|_| leader.created <= known)?;
        let contradiction = format!("Its key {} still existed at revision {}.", leader.key.to_text(), self.revision);
        Some((&WRONG_ELECTION_RESPONSE, "failed with \"not leader\"".to_owned(), contradiction))
    }

    fn still_holds(self, holder: &KeyValue) -> String {
        let key = holder.key.to_text();
        format!("The older key {key}, created at revision {}, still existed at revision {}.", holder.create_revision, self.revision)
    }

    fn not_released(self, kept: &KeyValue) -> Contradiction {
        let contradiction = format!("At the response's revision, {}, the key still existed.", self.revision);
        (&NOT_RELEASED, format!("released {}", kept.key.to_text()), contradiction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::verdict::Verdict;
    use crate::testing::{Etcd, anomalies_of, finding_of};
    use ticketcd_history::request::Put;

    /// What is found in a response while `q/1` (revision 2) and `q/2` (revision 3) are queued.
    fn found(request: Request, body: ResponseBody) -> Vec<String> {
        let mut etcd = Etcd::default();
        let put = |key: &str| Request::Put(Put { key: key.into(), ..Put::default() });
        etcd.call(1, put("q/1"));
        etcd.call(1, put("q/2"));
        etcd.responded(2, request, body);
        etcd.call(1, put("later"));
        anomalies_of(&etcd.finish(), "exclusion")
    }

    fn of_election(request: ElectionRequest, response: ElectionResponse) -> Vec<String> {
        found(Request::Election(Box::new(request)), ResponseBody::Election(Box::new(response)))
    }

    fn leader(key: &str, created: Revision) -> LeaderKey {
        LeaderKey { name: "q".into(), key: key.into(), created, lease: 1 }
    }

    #[test]
    fn only_the_oldest_key_holds_a_lock_and_an_unlock_deletes_it() {
        let locked = |key: &str| found(Request::Lock { name: "q".into(), lease: 1 }, ResponseBody::Lock { key: key.into() });
        assert_eq!(locked("q/1"), [""; 0]);
        assert_eq!(locked("q/2"), ["two_holders"]);
        assert_eq!(locked("q/3"), ["holder_without_key"]);
        assert_eq!(found(Request::Unlock { key: "q/1".into() }, ResponseBody::Unlock), ["not_released"]);
    }

    #[test]
    fn only_the_oldest_key_leads_and_only_its_own_candidacy_counts() {
        let campaign = || ElectionRequest::Campaign { name: "q".into(), lease: 1, value: Blob::default() };
        assert_eq!(of_election(campaign(), ElectionResponse::Elected(leader("q/1", 2))), [""; 0]);
        assert_eq!(of_election(campaign(), ElectionResponse::Elected(leader("q/2", 3))), ["two_holders"]);
        let resigned = |created| of_election(ElectionRequest::Resign { leader: leader("q/2", created) }, ElectionResponse::Done);
        assert_eq!(resigned(1), [""; 0]);
        assert_eq!(resigned(3), ["not_released"]);
        let proclaim = ElectionRequest::Proclaim { leader: leader("q/2", 1), value: Blob::default() };
        assert_eq!(of_election(proclaim, ElectionResponse::Done), ["wrong_election_response"]);
        let second = KeyValue { key: "q/2".into(), create_revision: 3, mod_revision: 3, version: 1, ..KeyValue::default() };
        assert_eq!(
            of_election(ElectionRequest::Leader { name: "q".into() }, ElectionResponse::Leader(second)),
            ["wrong_election_response"]
        );
    }

    #[test]
    fn locks_without_any_response_are_unknown() {
        let mut etcd = Etcd::default();
        etcd.without_response(1, Request::Lock { name: "q".into(), lease: 1 }, false);
        assert_eq!(finding_of(&etcd.finish(), "exclusion").unwrap().verdict, Verdict::Unknown);
        assert_eq!(finding_of(&Etcd::default().finish(), "exclusion"), None);
    }
}
