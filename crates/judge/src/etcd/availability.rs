//! Availability: on a healthy cluster, every kind of valid request succeeds through every member.
//!
//! etcd promises no response time, so one failure proves nothing. A probe is a violation only if all of its attempts failed, and after each
//! of them the member reported its status and the same leader committed a write, both promptly. If those were slow too, the machine may be
//! the cause, and the verdict is unknown.
//!
//! A member that is cut off from all others must say so on `/readyz`, and must go on passing `/livez` (KEP-4331).
//!
//! The requests that are generated from etcd's schema are judged in the module `generated`.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::names::CheckName;
use ticketcd_history::probe::{ATTEMPTS, Control, FORGED_TOKEN, NO_TOKEN, ProbeAttempt, ProbeFailure};
use ticketcd_history::{MemberIndex, Nanos, seconds};

use super::generated::{CHANGED_BY_RESTART, GeneratedRequests, INVALID_REQUEST_ACCEPTED, VALID_REQUEST_REJECTED, WRONG_EFFECT};
use crate::core::anomalies::evidence;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::quantity::duration;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Availability.as_str(),
    promise: "On a healthy cluster, every kind of valid request succeeds through every member, and a stream keeps working after one of its requests was rejected. An invalid request fails and changes nothing. An isolated member is live, and not ready.",
    source: "etcd's API reference, and its guide to monitoring",
    kinds: &[
        &REQUEST_FAILS,
        &READY_WITHOUT_QUORUM,
        &NOT_LIVE_WITHOUT_QUORUM,
        &VALID_REQUEST_REJECTED,
        &INVALID_REQUEST_ACCEPTED,
        &WRONG_EFFECT,
        &CHANGED_BY_RESTART,
    ],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::NotPossible(CHANGES_CLUSTER),
};

const CHANGES_CLUSTER: &str = "its probes change users and members";

static REQUEST_FAILS: AnomalyKind = AnomalyKind::new(
    "request_fails",
    "A valid request failed or got no response three times in a row, while the member responded to other requests and the cluster committed writes within 1 s.",
)
.undetectable_if_shared(CHANGES_CLUSTER).proved_by_data();

static READY_WITHOUT_QUORUM: AnomalyKind =
    AnomalyKind::new("ready_without_quorum", "A member passed `/readyz` while it was cut off from all other members.")
        .with_details("Kubernetes would keep sending clients to it.")
        .undetectable_if_shared(CHANGES_CLUSTER);
static NOT_LIVE_WITHOUT_QUORUM: AnomalyKind = AnomalyKind::new(
    "not_live_without_quorum",
    "An isolated member failed `/livez` twice in a row, although it served a serializable read after each failure.",
)
.with_details("Kubernetes would restart every member of a cluster that has lost its quorum.")
.undetectable_if_shared(CHANGES_CLUSTER);

/// A response within this time is prompt. The last attempt of a probe waits ten times as long.
pub(super) const PROMPT: Nanos = 1_000_000_000;

#[derive(Default)]
pub struct Availability {
    succeeded: u64,
    failed_attempts: u64,
    /// The probes that have not succeeded yet, with the time of their last attempt.
    failing: BTreeMap<(MemberIndex, String), (Nanos, Vec<ProbeFailure>)>,
    /// What isolated members got wrong, with the fault that isolated them and when it ended.
    in_isolation: Vec<(&'static AnomalyKind, MemberIndex, u32, Nanos)>,
    isolations: u64,
    generated: GeneratedRequests,
}

impl Check for Availability {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        kind == ObservationKind::Event
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(Event::Probe(attempt @ ProbeAttempt { generated: Some(request), .. })) => {
                self.generated.observe(attempt, request)
            }
            Observation::Event(Event::Probe(attempt)) => self.probed(attempt),
            Observation::Event(Event::Fault(FaultEvent {
                fault,
                at,
                stage: FaultStage::Effect(FaultEffect::ProbedInIsolation { member, is_live, is_ready }),
            })) => {
                self.isolations += 1;
                let wrong = [is_ready.then_some(&READY_WITHOUT_QUORUM), (!is_live).then_some(&NOT_LIVE_WITHOUT_QUORUM)];
                self.in_isolation.extend(wrong.into_iter().flatten().map(|kind| (kind, *member, *fault, *at)));
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.succeeded + self.failed_attempts > 0 || !self.in_isolation.is_empty() || self.generated.has_begun
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let mut reasons = Vec::from_iter(self.generated.lacking());
        let mut counts = self.generated.evidence();
        let mut anomalies = self.generated.anomalies;
        for ((member, _), (at, failures)) in &self.failing {
            let Some(ProbeFailure { request, error, .. }) = failures.last() else { continue };
            let failed = format!("{request} failed through {}: {error}.", member.name());
            match slowest_control(failures) {
                Some(took) => {
                    let meanwhile = format!(
                        "All {} attempts failed, although the leader did not change and other requests took at most {}.",
                        failures.len(),
                        duration(took)
                    );
                    anomalies.add(&REQUEST_FAILS, *at, Anomaly::of_member(*member, vec![failed, meanwhile]));
                }
                None if failures.len() < ATTEMPTS => {
                    reasons.push(format!("{failed} It was not attempted {ATTEMPTS} times, so this proves nothing."))
                }
                None => reasons.push(format!("{failed} The cluster was slow or unstable then, so the machine may be the cause.")),
            }
        }
        for &(kind, member, fault, at) in &self.in_isolation {
            let what = if *kind == READY_WITHOUT_QUORUM { "passed /readyz" } else { "kept failing /livez" };
            let what = format!("{} {what} while it was cut off from all other members, until {:.3} s.", member.name(), seconds(at));
            // Another fault may have made it the only voter, or stopped it.
            if end.was_alone(fault) {
                anomalies.add(kind, at, Anomaly::of_member(member, vec![what]));
            } else {
                reasons.push(format!("{what} Another fault was in force too, so this proves nothing."));
            }
        }
        counts.extend(evidence([("probes_succeeded", self.succeeded), ("failed_attempts", self.failed_attempts)]));
        counts.extend((self.isolations > 0).then(|| ("isolations_probed".to_owned(), self.isolations)));
        anomalies.into_finding(&CHECK, counts, reasons)
    }
}

impl Availability {
    fn probed(&mut self, ProbeAttempt { member, at, probe, failure, .. }: &ProbeAttempt) {
        let key = (*member, probe.clone());
        match failure {
            // The check `authorization` reports it.
            Some(failure) if [FORGED_TOKEN, NO_TOKEN].contains(&failure.request.as_str()) => {}
            Some(failure) => {
                self.failed_attempts += 1;
                let (last, failures) = self.failing.entry(key).or_default();
                *last = *at;
                failures.push((**failure).clone());
            }
            None => {
                self.succeeded += 1;
                self.failing.remove(&key);
            }
        }
    }
}

/// How long the slowest control took, or `None` unless the controls show that the cluster was healthy throughout.
fn slowest_control(failures: &[ProbeFailure]) -> Option<Nanos> {
    let controls: Vec<Control> = failures.iter().map(|failure| failure.control).collect::<Option<_>>()?;
    let is_stable = controls.len() >= ATTEMPTS && controls.iter().map(|control| control.term).all_equal();
    controls.iter().map(|control| control.took).max().filter(|took| is_stable && *took <= PROMPT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::verdict::Verdict;
    use crate::testing::{Etcd, anomalies_of, finding_of};

    const HEALTHY: Option<Control> = Some(Control { took: PROMPT, term: 2 });

    /// The verdict on a probe that fails once for each control, and then perhaps succeeds through a member.
    fn verdict(controls: &[Option<Control>], succeeds_through: Option<u8>) -> Verdict {
        let mut etcd = Etcd::default();
        let mut attempt = |member, failure| {
            etcd.record(|at| {
                Event::Probe(ProbeAttempt { member: MemberIndex(member), at, probe: "leases".to_owned(), failure, generated: None })
            });
        };
        for &control in controls {
            attempt(0, Some(Box::new(ProbeFailure { request: "LeaseGrant".to_owned(), error: "no response".to_owned(), control })));
        }
        succeeds_through.into_iter().for_each(|member| attempt(member, None));
        finding_of(&etcd.finish(), "availability").unwrap().verdict
    }

    #[test]
    fn a_probe_must_succeed_once_through_each_member() {
        assert_eq!(verdict(&[HEALTHY; 2], Some(0)), Verdict::Pass);
        assert_eq!(verdict(&[HEALTHY; 3], None), Verdict::Violation);
        assert_eq!(verdict(&[HEALTHY; 3], Some(1)), Verdict::Violation);
    }

    #[test]
    fn an_isolated_member_is_live_and_not_ready() {
        let found = |is_live, is_ready, faults| {
            let mut etcd = Etcd::default();
            etcd.overlapping_faults(faults, FaultEffect::ProbedInIsolation { member: MemberIndex(1), is_live, is_ready });
            let attempt =
                |at| Event::Probe(ProbeAttempt { member: MemberIndex(0), at, probe: "keys".to_owned(), failure: None, generated: None });
            etcd.record(attempt);
            anomalies_of(&etcd.finish(), "availability")
        };
        assert_eq!(found(true, false, 1), [""; 0]);
        assert_eq!(found(true, true, 1), ["ready_without_quorum"]);
        assert_eq!(found(false, false, 1), ["not_live_without_quorum"]);
        assert_eq!(found(false, true, 2), [""; 0]);
    }

    #[test]
    fn a_forged_or_missing_token_that_is_accepted_once_is_a_matter_of_authorization() {
        for (request, kind) in [(FORGED_TOKEN, "forged_token_accepted"), (NO_TOKEN, "unauthorized")] {
            let mut etcd = Etcd::default();
            let failure = ProbeFailure { request: request.to_owned(), error: "its signature was altered".to_owned(), control: None };
            let failure = Some(Box::new(failure));
            etcd.record(|at| {
                Event::Probe(ProbeAttempt { member: MemberIndex(0), at, probe: "forged tokens".to_owned(), failure, generated: None })
            });
            let record = etcd.finish();
            assert_eq!(anomalies_of(&record, "authorization"), [kind]);
            assert!(finding_of(&record, "availability").is_none());
        }
    }

    #[test]
    fn a_slow_or_unstable_cluster_is_not_accused() {
        for control in [None, Some(Control { took: PROMPT + 1, term: 2 }), Some(Control { took: 1, term: 3 })] {
            assert_eq!(verdict(&[HEALTHY, control, HEALTHY], None), Verdict::Unknown, "{control:?}");
        }
        assert_eq!(verdict(&[HEALTHY; 2], None), Verdict::Unknown, "the run ended before the last attempt");
    }
}
