//! Recovery: after a fault that etcd promises to survive is healed, the cluster makes progress, and no member exits by itself.
//!
//! Source: etcd's documentation on failures: with a majority of connected members the cluster serves writes, and a member that
//! returns catches up. A learner has no vote until it is promoted. etcd does not promise how fast: a cluster that needs longer than [`RECOVERY_MAX`] is reported as
//! `not_recovered`, which is unknown and not a violation. An unexpected exit of a process is a violation, unless it was killed
//! from outside (out of memory, an operator) or its log shows that the machine failed (a full disk): then it is not evidence.
//! A member that stays silent or applies nothing for that long, while the others have a leader and respond promptly, is a violation too.
//! Before the first phase there is no cluster yet: a member that does not start then was started wrongly.
//! A disaster recovery may lose writes, but only within the limit that `loss_limit` checks.

mod idle_snapshot;
mod loss_limit;
mod membership;
mod stuck;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::idle_snapshot::IdleSnapshots;
use self::loss_limit::{LossLimit, STALE_SNAPSHOT, SURVIVOR_LOST_WRITES};
use self::membership::{LOST_MEMBERSHIP_CHANGE, Membership};
use self::stuck::{How, Stuck, StuckMembers};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::check::{Basis, Check, CheckInfo, End, FaultWindow, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::etcd::logs::{last_lines, machine_trouble};
use crate::explain::Explain;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::error_table::Cause;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent, MemberSample, Phase};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::names::CheckName;
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Recovery.as_str(),
    promise: "Members exit only when they are stopped, can always start again and do not hang, learners do not vote until they are promoted, changes of membership last, a disaster recovery keeps what its source member had served, and the cluster makes progress after a fault is healed.",
    source: "etcd's promise to survive the loss of a minority",
    kinds: &[
        &CRASHED,
        &NOT_RESTARTED,
        &STUCK_MEMBER,
        &STALE_APPLIED_INDEX,
        &VOTE_WITHOUT_PROMOTION,
        &PROMOTED_UNSTARTED,
        &ADDED_BEYOND_QUORUM,
        &LOST_MEMBERSHIP_CHANGE,
        &STALE_SNAPSHOT,
        &SURVIVOR_LOST_WRITES,
        &NOT_RECOVERED,
    ],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("progress is measured by the requests of the run"),
};

static CRASHED: AnomalyKind = AnomalyKind::new("crashed", "A member's process exited without being stopped.")
    .undetectable_if_shared("the processes of the members are not observed")
    .showing(Symptom::MemberExited);
static NOT_RESTARTED: AnomalyKind = AnomalyKind::new(
    "not_restarted",
    "A member was started again after a fault, and did not respond within 60 s, although the other members had a leader and responded within 1 s.",
)
.undetectable_if_shared("the processes of the members are not observed").showing(Symptom::NoRecovery);
static STUCK_MEMBER: AnomalyKind = AnomalyKind::new(
    "stuck_member",
    "A running member did not respond, or applied nothing, for 60 s without a fault, although the other members had a leader and responded within 1 s.",
)
.undetectable_if_shared("the processes of the members are not observed")
.showing(Symptom::NoRecovery);
static STALE_APPLIED_INDEX: AnomalyKind = AnomalyKind::new(
    "stale_applied_index",
    "A member kept its old applied index after it had installed a snapshot in an idle cluster, so it refused writes for at least 2 s, or did not recover.",
)
.describing_its_bug("A write through another member ends it. This is etcd/idle-snapshot. You can waive it in a scenario under that name.")
.undetectable_if_shared("the log files of the members are not available");
static VOTE_WITHOUT_PROMOTION: AnomalyKind =
    AnomalyKind::new("vote_without_promotion", "The cluster lists a learner as a voting member although nobody promoted it.").with_details(
        "etcd then refuses to promote the learner, so it never votes, and the cluster tolerates fewer failures than it appears to.",
    );
static PROMOTED_UNSTARTED: AnomalyKind = AnomalyKind::new("promoted_unstarted", "A learner was promoted before it had started.")
    .with_details("etcd must reject the promotion until the learner has caught up.");
static ADDED_BEYOND_QUORUM: AnomalyKind =
    AnomalyKind::new("added_beyond_quorum", "A voting member was added although the started members could not form the larger quorum.")
        .with_details("With `--strict-reconfig-check`, which is on by default, etcd must refuse that.");
pub static NOT_RECOVERED: AnomalyKind =
    AnomalyKind::new("not_recovered", "The cluster made no progress within 60 s after a fault was healed.")
        .with_details("The verdict is unknown in this case, because etcd does not promise how quickly it recovers.")
        .showing(Symptom::NoRecovery);

/// How long after healing an operation may take before the cluster counts as not recovered: 60 s.
pub const RECOVERY_MAX: Nanos = 60_000_000_000;

#[derive(Default)]
pub struct Recovery {
    faults: BTreeMap<u32, AfterFault>,
    crashes: Vec<(MemberIndex, Nanos, ProcessExit)>,
    stuck: StuckMembers,
    idle_snapshots: IdleSnapshots,
    /// New members that had a vote too early.
    voters: Vec<(&'static AnomalyKind, MemberIndex, Nanos)>,
    membership: Membership,
    loss_limit: LossLimit,
    acknowledged_writes: u64,
    samples: u64,
    samples_without_response: u64,
    lowest_revision: Option<Revision>,
    highest_revision: Revision,
    has_begun: bool,
    drained: Option<Nanos>,
    now: Nanos,
}

/// What followed a fault.
#[derive(Default)]
struct AfterFault {
    healed: Option<Nanos>,
    /// When the first operation that was sent after the healing and needs a majority completed.
    progress: Option<Nanos>,
    /// When the cluster was given up, and why.
    not_recovered: Option<(Nanos, String)>,
}

/// Why the recovery from a fault is not shown; with a time if the cluster made no progress from then on.
type Lacking = (Option<Nanos>, String);

impl Check for Recovery {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event) => {
                self.loss_limit.event(event);
                self.stuck.observe(event);
                self.membership.observe(event);
                self.idle_snapshots.observe(event);
            }
            Observation::Call(invoke, Some(returned)) => {
                self.loss_limit.call(invoke, returned);
                if returned.outcome.cause() == Some(Cause::Overload) {
                    self.idle_snapshots.refused(invoke.member, invoke.sent, returned.done);
                }
            }
            _ => {}
        }
        match observation {
            Observation::Event(Event::Fault(event)) => self.fault(event),
            Observation::Event(Event::Member(event)) => self.member(event),
            Observation::Event(Event::Sample(sample)) => self.sample(sample),
            Observation::Event(Event::Phase(began)) => {
                self.now = self.now.max(began.at);
                self.has_begun = true;
                if began.phase == Phase::Drain {
                    self.drained.get_or_insert(began.at);
                }
            }
            Observation::Call(invoke, Some(returned)) => {
                self.now = self.now.max(returned.done);
                let CallOutcome::Ok(response) = &returned.outcome else { return };
                let wrote = response.wrote();
                if wrote {
                    self.acknowledged_writes += 1;
                    self.membership.written(invoke.sent, response.revision);
                }
                // A sold-out shop writes nothing any more; a linearizable read needs a leader and a majority, too.
                if wrote || invoke.request.is_linearizable() {
                    self.progress(invoke.sent, returned.done);
                }
            }
            _ => {}
        }
    }

    fn alarm(&self) -> Option<String> {
        match self.crashes.iter().find(|(.., exit)| !exit.is_from_outside()) {
            Some((member, at, exit)) => Some(unexpected_exit(*member, *at, exit)),
            None => self.membership.lost.values().next().map(|(_, anomaly)| anomaly.explanation.join(" ")),
        }
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let mut violations = Anomalies::default();
        let mut loud = Anomalies::default();
        let mut reasons = Vec::new();
        let machine_trouble = if self.crashes.is_empty() && self.stuck.found.is_empty() { BTreeMap::new() } else { machine_trouble(end) };
        for (member, at, exit) in &self.crashes {
            // The members of a run share a machine, and on a full disk a failing member may not log the reason.
            let trouble = machine_trouble.get(member).or(machine_trouble.values().next());
            let (name, when, how) = (member.name(), seconds(*at), exit.in_words());
            if exit.is_from_outside() {
                reasons.push(format!("Member {name} was killed from outside at {when:.1} s ({how})."));
            } else if let Some(trouble) = trouble {
                reasons.push(format!("Member {name} exited at {when:.1} s ({how}) after its machine had failed. {trouble}"));
            } else {
                violations.add(&CRASHED, *at, with_last_lines(end, *member, *at, unexpected_exit(*member, *at, exit)));
            }
        }
        // Elsewhere a member may wait for something that is not etcd, such as its volume.
        let is_provable = end.info.testbed.members_on_this_host && machine_trouble.is_empty();
        for (&member, stuck) in self.stuck.found.iter().filter(|_| is_provable) {
            let (kind, what) = describe_stuck(member, stuck);
            match idle_snapshot::explain_stuck(end, member, stuck) {
                Some(cause) => violations.add(&STALE_APPLIED_INDEX, stuck.until, Anomaly::of_member(member, vec![what, cause])),
                None => violations.add(kind, stuck.until, with_last_lines(end, member, stuck.until, what)),
            }
        }
        // The times in a log of another machine are not comparable with ours.
        if end.info.testbed.members_on_this_host {
            for (member, at, what) in self.idle_snapshots.refusals(end) {
                violations.add(&STALE_APPLIED_INDEX, at, Anomaly::of_member(member, vec![what]));
            }
        }
        for &(kind, member, at) in &self.voters {
            let what = if *kind == PROMOTED_UNSTARTED {
                format!("At {:.3} s the cluster promoted the learner {}, which had not started yet.", seconds(at), member.name())
            } else if *kind == ADDED_BEYOND_QUORUM {
                format!("At {:.3} s the cluster had accepted a fourth voter before its third, {}, had started.", seconds(at), member.name())
            } else {
                format!("At {:.3} s the cluster listed {} as a voter, although it was still a learner.", seconds(at), member.name())
            };
            violations.add(kind, at, Anomaly::of_member(member, vec![what]));
        }
        for (at, anomaly) in self.membership.lost.values() {
            violations.add(&LOST_MEMBERSHIP_CHANGE, *at, anomaly.clone());
        }
        self.loss_limit.report(end, &mut violations);
        for (fault, after_fault) in &self.faults {
            let Some(fault) = end.faults.iter().find(|window| window.fault == *fault && window.survivable) else { continue };
            match self.why_not_recovered(fault, after_fault, end.faults) {
                Some((Some(at), reason)) => {
                    let members = fault.members.iter().map(|member| member.name()).collect();
                    let anomaly = Anomaly { explanation: vec![reason.clone()], severity: 1, members, ..Anomaly::default() };
                    loud.add(&NOT_RECOVERED, at, anomaly);
                    reasons.insert(0, reason);
                }
                Some((None, reason)) => reasons.push(reason),
                None => {}
            }
        }
        let grew = self.lowest_revision.is_some_and(|lowest| self.highest_revision > lowest);
        if self.acknowledged_writes == 0 && !grew {
            reasons.push("No progress was recorded: no write was acknowledged and no member's revision increased.".to_owned());
        }
        if self.samples == self.samples_without_response {
            reasons.push("No status of a member was recorded.".to_owned());
        }
        // A timeline that ends at a restore never shows the healing, so its reasons would only mislead beside a violation.
        if end.restore.is_some() && !violations.is_empty() {
            reasons.clear();
        }
        let healed = end.faults.iter().filter(|fault| fault.until.is_some()).count();
        let followed_by_progress = self.faults.values().filter(|fault| fault.progress.is_some()).count();
        let counts = evidence([
            ("faults_planned", self.faults.len() as u64),
            ("faults_injected", end.faults.len() as u64),
            ("faults_healed", healed as u64),
            ("faults_followed_by_progress", followed_by_progress as u64),
            ("acknowledged_writes", self.acknowledged_writes),
            ("samples", self.samples),
            ("samples_unanswered", self.samples_without_response),
            ("unexpected_exits", self.crashes.len() as u64),
        ]);
        let mut finding = violations.into_finding(&CHECK, counts, reasons);
        finding.anomalies.extend(loud.into_groups(&CHECK));
        finding
    }
}

fn unexpected_exit(member: MemberIndex, at: Nanos, exit: &ProcessExit) -> String {
    format!("At {:.3} s the process of {} exited unexpectedly: {}.", seconds(at), member.name(), exit.in_words())
}

fn describe_stuck(member: MemberIndex, stuck: &Stuck) -> (&'static AnomalyKind, String) {
    let (kind, what) = match stuck.how {
        How::NeverResponded => (&NOT_RESTARTED, "was started again and did not respond".to_owned()),
        How::StoppedResponding => (&STUCK_MEMBER, "was running and did not respond".to_owned()),
        How::StoppedApplying(index) => (&STUCK_MEMBER, format!("lagged behind and stayed at applied index {index}")),
    };
    let since = seconds(stuck.since);
    let waited = seconds(stuck.until - stuck.since);
    (kind, format!("{} {what} for {waited:.0} s from {since:.1} s on, while the others had a leader.", member.name()))
}

fn with_last_lines(end: &End<'_>, member: MemberIndex, at: Nanos, what: String) -> Anomaly {
    let lines = last_lines(end, member, at).into_iter().map(|line| format!("Line {} of its log: {}", line.number, line.message));
    Anomaly::of_member(member, [what].into_iter().chain(lines).collect())
}

impl Recovery {
    fn fault(&mut self, event: &FaultEvent) {
        self.now = self.now.max(event.at);
        let fault = self.faults.entry(event.fault).or_default();
        match &event.stage {
            FaultStage::Healed { .. } => fault.healed = Some(event.at),
            FaultStage::NotRecovered { reason, .. } => fault.not_recovered = Some((event.at, reason.in_words())),
            FaultStage::Effect(FaultEffect::VoteWithoutPromotion { member }) => {
                self.voters.push((&VOTE_WITHOUT_PROMOTION, *member, event.at))
            }
            FaultStage::Effect(FaultEffect::PromotedUnstarted { member }) => self.voters.push((&PROMOTED_UNSTARTED, *member, event.at)),
            FaultStage::Effect(FaultEffect::AddedBeyondQuorum { member }) => self.voters.push((&ADDED_BEYOND_QUORUM, *member, event.at)),
            _ => {}
        }
    }

    fn member(&mut self, event: &MemberEvent) {
        self.now = self.now.max(event.at);
        if let MemberChange::Exited { exit, expected: false } = &event.change
            && self.has_begun
        {
            self.crashes.push((event.member, event.at, *exit));
        }
    }

    fn sample(&mut self, sample: &MemberSample) {
        self.now = self.now.max(sample.at);
        self.samples += 1;
        let Some(status) = &sample.status else {
            self.samples_without_response += 1;
            return;
        };
        self.lowest_revision = Some(self.lowest_revision.map_or(status.revision, |lowest| lowest.min(status.revision)));
        self.highest_revision = self.highest_revision.max(status.revision);
    }

    fn progress(&mut self, sent: Nanos, done: Nanos) {
        for fault in self.faults.values_mut().filter(|fault| fault.healed.is_some_and(|healed| sent > healed)) {
            fault.progress = Some(fault.progress.map_or(done, |progress| progress.min(done)));
        }
    }

    /// Why the recovery from an injected fault is not shown, if it is not.
    fn why_not_recovered(
        &self,
        FaultWindow { name, .. }: &FaultWindow,
        after_fault: &AfterFault,
        faults: &[FaultWindow],
    ) -> Option<Lacking> {
        if let Some((at, reason)) = &after_fault.not_recovered {
            return Some((Some(*at), format!("The cluster did not recover from {name}: {reason}.")));
        }
        let Some(healed) = after_fault.healed else { return Some((None, format!("The record does not show that {name} was healed."))) };
        let until = after_fault.progress.or(self.drained).unwrap_or(self.now);
        // An overlapping fault that was healed later delays the recovery.
        let overlapping = faults.iter().filter(|fault| fault.from <= healed.saturating_add(RECOVERY_MAX));
        let free_since = overlapping.filter_map(|fault| fault.until).filter(|end| *end <= until).fold(healed, Nanos::max);
        let waited = until.saturating_sub(free_since);
        let (is_late, seconds) = (waited > RECOVERY_MAX, seconds(waited));
        let reason = match (after_fault.progress, is_late) {
            (Some(_), false) => return None,
            (Some(_), true) => format!("After {name} was healed, the first response that needs a majority took {seconds:.1} s."),
            (None, true) => format!("In the {seconds:.1} s after {name} was healed, no operation that needs a majority completed."),
            (None, false) => format!("After {name} was healed, no operation that needs a majority completed."),
        };
        Some((is_late.then_some(healed), reason))
    }
}
