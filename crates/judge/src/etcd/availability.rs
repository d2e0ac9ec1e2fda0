//! Availability: on a healthy cluster, every kind of valid request succeeds through every member.
//!
//! etcd promises no response time, so one failure proves nothing. A probe is a violation only if all of its attempts failed, and after each
//! of them the member reported its status and the same leader committed a write, both promptly. If those were slow too, the machine may be
//! the cause, and the verdict is unknown.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::probe::{ATTEMPTS, Control, ProbeAttempt, ProbeFailure};
use ticketcd_history::{MemberIndex, Nanos};

use crate::core::anomalies::{Anomalies, evidence, one_reason};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::quantity::duration;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Availability.as_str(),
    promise: "On a healthy cluster, every kind of valid request succeeds through every member, and a stream keeps working after one of its requests was rejected.",
    source: "etcd's API reference",
    kinds: &[&REQUEST_FAILS],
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

/// A response within this time is prompt. The last attempt of a probe waits ten times as long.
pub(super) const PROMPT: Nanos = 1_000_000_000;

#[derive(Default)]
pub struct Availability {
    succeeded: u64,
    failed_attempts: u64,
    /// The probes that have not succeeded yet, with the time of their last attempt.
    failing: BTreeMap<(MemberIndex, String), (Nanos, Vec<ProbeFailure>)>,
}

impl Check for Availability {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        kind == ObservationKind::Event
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        let Observation::Event(Event::Probe(ProbeAttempt { member, at, probe, failure })) = observation else { return };
        let key = (*member, probe.clone());
        if let Some(failure) = failure {
            self.failed_attempts += 1;
            let (last, failures) = self.failing.entry(key).or_default();
            *last = *at;
            failures.push((**failure).clone());
        } else {
            self.succeeded += 1;
            self.failing.remove(&key);
        }
    }

    fn applies(&self) -> bool {
        self.succeeded + self.failed_attempts > 0
    }

    fn finish(self: Box<Self>, _: &End<'_>) -> Finding {
        let (mut anomalies, mut reasons) = (Anomalies::default(), Vec::new());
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
        let counts = evidence([("probes_succeeded", self.succeeded), ("failed_attempts", self.failed_attempts)]);
        anomalies.into_finding(&CHECK, counts, one_reason(&reasons))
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
    use crate::testing::{Etcd, finding_of};

    const HEALTHY: Option<Control> = Some(Control { took: PROMPT, term: 2 });

    /// The verdict on a probe that fails once for each control, and then perhaps succeeds through a member.
    fn verdict(controls: &[Option<Control>], succeeds_through: Option<u8>) -> Verdict {
        let mut etcd = Etcd::default();
        let mut attempt = |member, failure| {
            etcd.record(|at| Event::Probe(ProbeAttempt { member: MemberIndex(member), at, probe: "leases".to_owned(), failure }));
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
    fn a_slow_or_unstable_cluster_is_not_accused() {
        for control in [None, Some(Control { took: PROMPT + 1, term: 2 }), Some(Control { took: 1, term: 3 })] {
            assert_eq!(verdict(&[HEALTHY, control, HEALTHY], None), Verdict::Unknown, "{control:?}");
        }
        assert_eq!(verdict(&[HEALTHY; 2], None), Verdict::Unknown, "the run ended before the last attempt");
    }
}
