//! The part of the check `availability` that judges the requests which were generated from etcd's schema.
//!
//! They are sent one at a time to a cluster that has no other client and no fault, and its state is read after each. One reply is therefore
//! proof. A member that exits is left to the checks `logs` and `recovery`, which can tell a crash from a failure of the machine.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_history::generated::{Effect, GeneratedRequest, HEALTH, RESTART, Reply, Validity};
use ticketcd_history::probe::ProbeAttempt;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;

const OWN_CLUSTER_ONLY: &str = "generated requests go only to a cluster that ticketcd has started";

pub(super) static VALID_REQUEST_REJECTED: AnomalyKind =
    AnomalyKind::new("valid_request_rejected", "A generated request was rejected, although it was valid in the cluster's state.")
        .undetectable_if_shared(OWN_CLUSTER_ONLY)
        .proved_by_data();
pub(super) static INVALID_REQUEST_ACCEPTED: AnomalyKind =
    AnomalyKind::new("invalid_request_accepted", "A generated request succeeded, although etcd defines it as invalid.")
        .undetectable_if_shared(OWN_CLUSTER_ONLY)
        .proved_by_data();
pub(super) static WRONG_EFFECT: AnomalyKind = AnomalyKind::new(
    "wrong_effect",
    "A generated request succeeded without doing what it should, or was rejected and still changed something.",
)
.undetectable_if_shared(OWN_CLUSTER_ONLY)
.proved_by_data();
pub(super) static CHANGED_BY_RESTART: AnomalyKind = AnomalyKind::new(
    "changed_by_restart",
    "The keys, leases, members, alarms, users or roles that the generated requests had left were different after a restart.",
)
.undetectable_if_shared(OWN_CLUSTER_ONLY)
.proved_by_data();

#[derive(Default)]
pub(super) struct GeneratedRequests {
    pub(super) anomalies: Anomalies,
    /// Why the requests ended early, in a sentence.
    interruption: Option<String>,
    pub(super) has_begun: bool,
    has_restarted: bool,
    methods: BTreeSet<String>,
    sent: u64,
    valid: u64,
    invalid: u64,
    inconclusive: u64,
    withheld: u64,
}

impl GeneratedRequests {
    pub(super) fn observe(&mut self, attempt: &ProbeAttempt, request: &GeneratedRequest) {
        self.has_begun = true;
        let is_restart = attempt.probe == RESTART;
        self.has_restarted |= is_restart;
        if !is_restart && attempt.probe != HEALTH {
            self.count(&attempt.probe, request);
        }
        let text = &request.text;
        let through = attempt.member.name();
        let (kind, explanation) = match (&request.validity, &request.reply, &request.effect) {
            (_, _, Effect::Exited { member }) => {
                self.interruption = Some(format!("{} exited after {text}.", member.name()));
                return;
            }
            (Validity::Invalid { reason }, Reply::Succeeded, _) => {
                (&INVALID_REQUEST_ACCEPTED, format!("{through} accepted {text}, although {reason}."))
            }
            (Validity::Valid, Reply::Rejected { error }, _) => {
                (&VALID_REQUEST_REJECTED, format!("{through} rejected the valid request {text}: {error}."))
            }
            (_, _, Effect::Wrong { difference }) if is_restart => (&CHANGED_BY_RESTART, format!("After {text}, {difference}.")),
            (_, Reply::Rejected { error }, Effect::Wrong { difference }) => {
                (&WRONG_EFFECT, format!("{through} rejected {text} with \"{error}\", but then {difference}."))
            }
            (_, _, Effect::Wrong { difference }) => (&WRONG_EFFECT, format!("{through} accepted {text}, but then {difference}.")),
            (_, Reply::Withheld, Effect::Unknown { reason }) => {
                self.interruption = Some(format!("No request was generated, because {reason}."));
                return;
            }
            (_, _, Effect::Unknown { reason }) => {
                self.interruption = Some(format!("The generated requests ended after {text}, because {reason}."));
                return;
            }
            (_, _, Effect::Consistent) => return,
        };
        self.anomalies.add(kind, attempt.at, Anomaly::of_member(attempt.member, vec![explanation]));
    }

    fn count(&mut self, method: &str, request: &GeneratedRequest) {
        if request.reply == Reply::Withheld {
            self.withheld += u64::from(request.known_bug.is_some());
            return;
        }
        self.sent += 1;
        if matches!(request.reply, Reply::Inconclusive { .. }) {
            self.inconclusive += 1;
            return;
        }
        self.methods.insert(method.to_owned());
        match request.validity {
            Validity::Valid => self.valid += 1,
            Validity::Invalid { .. } => self.invalid += 1,
            Validity::Unspecified => {}
        }
    }

    /// Why the requests don't earn a pass, if they don't.
    pub(super) fn lacking(&self) -> Option<String> {
        if !self.has_begun || !self.anomalies.is_empty() {
            None
        } else if self.interruption.is_some() {
            self.interruption.clone()
        } else if !self.has_restarted {
            Some("The run ended before all generated requests were sent.".to_owned())
        } else if self.inconclusive * 2 > self.sent {
            Some("Most of the generated requests got no conclusive reply.".to_owned())
        } else {
            None
        }
    }

    pub(super) fn evidence(&self) -> BTreeMap<String, u64> {
        if !self.has_begun {
            return BTreeMap::new();
        }
        evidence([
            ("generated_requests", self.sent),
            ("generated_valid", self.valid),
            ("generated_invalid", self.invalid),
            ("generated_inconclusive", self.inconclusive),
            ("generated_methods", self.methods.len() as u64),
            ("generated_withheld", self.withheld),
        ])
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::event::Event;

    use super::*;
    use crate::core::verdict::{Finding, Verdict};
    use crate::testing::{Etcd, finding_of};

    fn request(validity: Validity, reply: Reply, effect: Effect) -> GeneratedRequest {
        GeneratedRequest { text: "Put {}".to_owned(), validity, reply, effect, known_bug: None }
    }

    fn invalid() -> Validity {
        Validity::Invalid { reason: "the key is empty".to_owned() }
    }

    fn rejected() -> Reply {
        Reply::Rejected { error: "no".to_owned() }
    }

    fn wrong() -> Effect {
        Effect::Wrong { difference: "the revision was 3 instead of 2".to_owned() }
    }

    /// The finding on a request, which a restart with this effect may follow.
    fn finding(generated: GeneratedRequest, restart: Option<Effect>) -> Finding {
        let mut etcd = Etcd::default();
        let restart = restart.map(|effect| (RESTART, request(Validity::Unspecified, Reply::Succeeded, effect)));
        for (probe, generated) in [("Put", generated)].into_iter().chain(restart) {
            let generated = Some(Box::new(generated));
            etcd.record(|at| Event::Probe(ProbeAttempt { member: MemberIndex(0), at, probe: probe.to_owned(), failure: None, generated }));
        }
        finding_of(&etcd.finish(), "availability").unwrap()
    }

    #[test]
    fn a_reply_must_fit_the_request_and_the_state() {
        let inconclusive = Reply::Inconclusive { error: "leader changed".to_owned() };
        for (generated, expected) in [
            (request(Validity::Valid, Reply::Succeeded, Effect::Consistent), None),
            (request(invalid(), rejected(), Effect::Consistent), None),
            (request(Validity::Unspecified, rejected(), Effect::Consistent), None),
            (request(Validity::Valid, inconclusive, Effect::Consistent), None),
            (request(Validity::Valid, rejected(), Effect::Consistent), Some("valid_request_rejected")),
            (request(invalid(), Reply::Succeeded, Effect::Consistent), Some("invalid_request_accepted")),
            (request(invalid(), rejected(), wrong()), Some("wrong_effect")),
            (request(Validity::Valid, Reply::Succeeded, wrong()), Some("wrong_effect")),
        ] {
            assert_eq!(generated.is_in_order(), expected.is_none(), "{generated:?}");
            let found = finding(generated, Some(Effect::Consistent));
            assert_eq!(found.anomalies.first().map(|group| group.kind.as_str()), expected);
        }
    }

    #[test]
    fn a_pass_needs_replies_and_the_same_state_after_a_restart() {
        let valid = |reply| request(Validity::Valid, reply, Effect::Consistent);
        assert_eq!(finding(valid(Reply::Succeeded), Some(Effect::Consistent)).verdict, Verdict::Pass);
        assert_eq!(finding(valid(Reply::Succeeded), None).verdict, Verdict::Unknown);
        assert_eq!(finding(valid(Reply::Inconclusive { error: String::new() }), Some(Effect::Consistent)).verdict, Verdict::Unknown);
        for effect in [Effect::Exited { member: MemberIndex(1) }, Effect::Unknown { reason: String::new() }] {
            assert_eq!(finding(valid(Reply::Succeeded), Some(effect)).verdict, Verdict::Unknown);
        }
        assert_eq!(finding(valid(Reply::Succeeded), Some(wrong())).anomalies[0].kind, "changed_by_restart");
    }
}
