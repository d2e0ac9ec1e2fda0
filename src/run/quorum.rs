//! Refuses a run whose faults would cost an existing cluster its quorum, or skips those faults if the user allows that.
//!
//! This covers what is known before the run: who is down now, and which faults overlap by their times. Everything else is caught by the
//! look just before each fault.

use std::fmt;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::quorum::rule::{self, Outage, Voter};
use ticketcd_history::MemberIndex;
use ticketcd_history::quorum::QuorumRisk;
use ticketcd_testbed::fault::{Aim, Inject, Plan, PlannedFault};
use ticketcd_testbed::testbed::Prepared;

use super::RunError;
use super::plan::{Draft, Removable};
use crate::scenario::{Scenario, Unavailable};

/// The periodic defragmentation takes all members in turn.
const HOUSEKEEPING: Blocked = Blocked::OneAtATime(Target::All);

/// Checks the faults of a run against the voters of its cluster. Returns the names of those that it skipped, each with the reason.
///
/// Tested by `quorum::a_fault_that_would_cost_the_quorum_is_refused_unless_its_target_says_so` in `tests/cluster`.
///
/// # Errors
/// When a fault could cost the quorum, and may not be skipped.
pub(super) async fn admit(draft: &mut Draft, prepared: &Prepared) -> Result<Vec<(&'static str, Unavailable)>, RunError> {
    let members = prepared.found().len();
    // Without knowing any voter, this finds whatever blocks a member.
    if members == 0 || (Cluster { voters: Err(QuorumRisk::VotersUnknown), members }).first_refusal(draft).is_none() {
        return Ok(Vec::new());
    }
    let Some(guard) = prepared.quorum_guard().await? else { return Ok(Vec::new()) };
    let cluster = Cluster { voters: guard.voters().await, members };
    cluster.skip_or_refuse(draft).map_err(|refusal| RunError::Refused(refusal.to_string()))
}

/// An existing cluster before the run.
struct Cluster {
    voters: Result<Vec<Voter>, QuorumRisk>,
    /// How many members the run uses. Targets are chosen among these.
    members: usize,
}

#[derive(Debug)]
struct Refusal {
    part: Removable,
    name: &'static str,
    step: Blocked,
    /// The names of the faults that are active when it is due, if it is refused only because of them.
    overlaps: Vec<&'static str>,
    risk: QuorumRisk,
}

impl Cluster {
    fn skip_or_refuse(&self, draft: &mut Draft) -> Result<Vec<(&'static str, Unavailable)>, Box<Refusal>> {
        let mut skipped = Vec::new();
        while let Some(refusal) = self.first_refusal(draft) {
            let is_optional = matches!(refusal.part, Removable::Scheduled(position) if draft.scenario().faults[position].optional);
            if !is_optional && !draft.options().skip_unavailable_faults {
                return Err(Box::new(refusal));
            }
            let why = refusal.reason();
            draft.leave_out(refusal.part, &why);
            skipped.push((refusal.name, why));
        }
        Ok(skipped)
    }

    fn first_refusal(&self, draft: &Draft) -> Option<Refusal> {
        let scenario = draft.scenario().scaled();
        let step = |part, inject: &Inject| (part, inject.name(), inject.blocked());
        let mut steps =
            scenario.faults.iter().enumerate().map(|(position, fault)| step(Removable::Scheduled(position), &fault.inject)).collect_vec();
        // The whole pool counts, so that the outcome does not depend on what the seed happens to choose.
        steps.extend(pool(&scenario).iter().enumerate().map(|(position, inject)| step(Removable::Random(position), inject)));
        if !scenario.load.housekeeping.defragment_every.0.is_zero() {
            steps.push((Removable::Housekeeping, "defragmentation", HOUSEKEEPING));
        }
        let alone = steps.into_iter().find_map(|(part, name, step)| {
            let risk = self.check(step, &[]).err()?;
            Some(Refusal { part, name, step, overlaps: Vec::new(), risk })
        });
        alone.or_else(|| self.first_overlap(&scenario, draft.faults()))
    }

    /// The first fault that is refused because of those that are active when it is due.
    fn first_overlap(&self, scenario: &Scenario, plan: &Plan) -> Option<Refusal> {
        // The time of a fault that waits for an event, or for another fault, is not known in advance.
        let timed = plan.faults.iter().filter(|fault| fault.follows.is_none() && fault.when.is_none());
        let mut active: Vec<&PlannedFault> = Vec::new();
        for fault in timed.sorted_by_key(|fault| fault.due) {
            active.retain(|other| other.due == fault.due || other.heal_due() > fault.due);
            let step = fault.inject.blocked();
            if let Err(risk) = self.check(step, &active) {
                let overlaps = active.iter().map(|other| other.inject.name()).unique().collect();
                return Some(Refusal { part: part_of(scenario, fault)?, name: fault.inject.name(), step, overlaps, risk });
            }
            if matches!(step, Blocked::AtOnce(_)) {
                active.push(fault);
            }
        }
        None
    }

    /// Whether a step may block its members while these faults are active. Roles are assumed to select different members.
    fn check(&self, step: Blocked, active: &[&PlannedFault]) -> Result<(), QuorumRisk> {
        if step == Blocked::None || rule::always_asks_to_stop(step) {
            return Ok(());
        }
        let mut outage = Outage::default();
        for blocked in active.iter().map(|fault| fault.inject.blocked()).chain([step]) {
            match blocked {
                Blocked::None => {}
                Blocked::OneAtATime(_) => outage.unnamed += 1,
                Blocked::AtOnce(target @ (Target::Member(_) | Target::Listed(_))) => {
                    outage.members.extend(target.named().into_iter().map(MemberIndex));
                }
                Blocked::AtOnce(role) => outage.unnamed += Aim::Down(role).members_down(self.members),
            }
        }
        rule::check(self.voters.as_ref().map_err(QuorumRisk::clone)?, step, &outage)
    }
}

fn pool(scenario: &Scenario) -> &[Inject] {
    scenario.random_faults.as_ref().map_or(&[], |random| &random.pool)
}

/// Where a fault of the plan comes from. Of equal faults, it takes the last.
fn part_of(scenario: &Scenario, planned: &PlannedFault) -> Option<Removable> {
    let due_times: Vec<Duration> = Plan::due_times(&scenario.faults);
    let scheduled = scenario.faults.iter().zip(due_times).rposition(|(fault, due)| due == planned.due && fault.inject == planned.inject);
    scheduled
        .map(Removable::Scheduled)
        .or_else(|| pool(scenario).iter().position(|inject| *inject == planned.inject).map(Removable::Random))
}

impl Refusal {
    /// A clause that can follow "because".
    fn reason(&self) -> String {
        if self.overlaps.is_empty() {
            return self.risk.to_string();
        }
        format!("it overlaps with {}, and so {}", self.overlaps.iter().map(|name| format!("`{name}`")).join(" and "), self.risk)
    }

    /// What lets the step run without stopping the cluster, as a sentence.
    fn remedy(&self) -> Option<&'static str> {
        match &self.risk {
            QuorumRisk::VotersUnknown => Some("Pass the client URLs of all members, and a user who may run `etcdctl member list`."),
            _ if !self.overlaps.is_empty() && matches!(self.part, Removable::Random(_)) => {
                Some("Keep the faults apart with random_faults.overlap = false and a later random_faults.from.")
            }
            _ if !self.overlaps.is_empty() => Some("Move the faults apart, or set after_previous = true."),
            QuorumRisk::TooFewLeft { down, .. } if !down.is_empty() => {
                Some("Bring every member back first, and make sure that its client URL can be reached from here.")
            }
            QuorumRisk::TooFewLeft { .. } => None,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name;
        match (self.part, self.step) {
            (Removable::Scheduled(_), Blocked::AtOnce(target) | Blocked::OneAtATime(target)) => {
                write!(out, "the fault `{name}` of {target}")?
            }
            (Removable::Random(_), Blocked::AtOnce(target) | Blocked::OneAtATime(target)) => {
                write!(out, "the random fault `{name}` of {target}")?
            }
            _ => out.write_str("load.housekeeping.defragment_every")?,
        }
        write!(out, " is refused, because {}.", self.reason())?;
        if let Some(remedy) = self.remedy() {
            write!(out, " {remedy}")?;
        }
        let can_spare_none = matches!(self.risk, QuorumRisk::TooFewLeft { voters: ..=2, .. });
        match self.step {
            Blocked::AtOnce(_) => out.write_str(" To stop the cluster on purpose, use the target \"majority\" or \"all\".")?,
            _ if can_spare_none => out.write_str(" To stop the cluster on purpose, use a `defragment` fault with the target \"all\".")?,
            _ => {}
        }
        out.write_str(" To run without it, pass --skip-unavailable-faults")
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_client::etcd::quorum::rule::VoterState;

    use super::*;
    use crate::run::RunOptions;
    use crate::scenario;

    /// A cluster whose `down` members were left out of the run.
    fn cluster(up: u8, down: u8) -> Cluster {
        let voter = |index: u8| Voter {
            name: format!("e{}", index + 1),
            member: (index < up).then_some(MemberIndex(index)),
            state: if index < up { VoterState::Healthy } else { VoterState::Down },
        };
        Cluster { voters: Ok((0..up + down).map(voter).collect()), members: up.into() }
    }

    fn planned(text: &str) -> Draft {
        let scenario = scenario::parse("test", &format!("name = 'test'\nload.duration = '60s'\ncluster.members = 5\n{text}")).unwrap();
        Draft::new(RunOptions::new(scenario, 1, None))
    }

    /// Pauses of two seconds, each with its timing and its target.
    fn pauses(faults: &[(&str, &str)]) -> Draft {
        let entry = |(when, target): &(&str, &str)| format!("[[fault]]\n{when}\ninject.pause = {{ target = {target}, for = '2s' }}\n");
        planned(&faults.iter().map(entry).join(""))
    }

    fn refused(cluster: &Cluster, draft: &Draft) -> Option<Removable> {
        cluster.first_refusal(draft).map(|refusal| refusal.part)
    }

    #[test]
    fn a_minority_of_the_members_that_are_left_can_be_too_many() {
        let minority = pauses(&[("at = '1s'", "'minority'")]);
        assert_eq!(refused(&cluster(5, 0), &minority), None);
        assert_eq!(refused(&cluster(4, 1), &minority), None);
        assert_eq!(refused(&cluster(3, 2), &minority), Some(Removable::Scheduled(0)));
    }

    #[test]
    fn faults_that_overlap_add_up() {
        let second = |when, target| refused(&cluster(3, 0), &pauses(&[("at = '1s'", "'m1'"), (when, target)]));
        assert_eq!(second("at = '2s'", "'follower'"), Some(Removable::Scheduled(1)));
        assert_eq!(second("at = '1s'", "'m2'"), Some(Removable::Scheduled(1)));
        assert_eq!(second("at = '2s'", "'m1'"), None);
        assert_eq!(second("at = '2s'", "'majority'"), None);
        assert_eq!(second("at = '3s'", "'follower'"), None);
        assert_eq!(second("at = '0s'\nafter_previous = true", "'follower'"), None);
    }

    #[test]
    fn random_faults_count_alone_and_where_they_overlap() {
        let random = |overlap: bool| {
            let pool = "[{ pause = { target = 'any', for = '3s' } }]";
            planned(&format!("random_faults = {{ every_min = '1s', every_max = '2s', overlap = {overlap}, pool = {pool} }}"))
        };
        assert_eq!(refused(&cluster(3, 0), &random(false)), None);
        assert_eq!(refused(&cluster(2, 1), &random(false)), Some(Removable::Random(0)));
        assert_eq!(refused(&cluster(3, 0), &random(true)), Some(Removable::Random(0)));
    }

    #[test]
    fn without_the_member_list_only_a_fault_that_asks_to_stop_the_cluster_is_allowed() {
        let unknown = Cluster { voters: Err(QuorumRisk::VotersUnknown), members: 3 };
        assert_eq!(refused(&unknown, &pauses(&[("at = '1s'", "'all'")])), None);
        assert_eq!(refused(&unknown, &pauses(&[("at = '1s'", "'leader'")])), Some(Removable::Scheduled(0)));
    }

    #[test]
    fn only_what_would_cost_the_quorum_is_skipped() {
        let faults = [("at = '1s'\noptional = true", "'any'"), ("at = '5s'", "'all'"), ("at = '9s'", "'leader'")];
        let mut options = pauses(&faults).options().clone();
        options.scenario.load.housekeeping.defragment_every = "1s".parse().unwrap();
        let mut draft = Draft::new(options);
        cluster(2, 1).skip_or_refuse(&mut draft).unwrap_err();
        assert_eq!(draft.faults().faults.len(), 2, "the optional fault needs no flag");

        let mut draft = Draft::new(RunOptions { skip_unavailable_faults: true, ..draft.options().clone() });
        let skipped = cluster(2, 1).skip_or_refuse(&mut draft).unwrap();
        assert_eq!(skipped.iter().map(|(name, _)| *name).collect_vec(), ["pause", "defragmentation"]);
        assert_eq!(draft.faults().faults.iter().map(|fault| fault.due.as_secs()).collect_vec(), [5]);
        assert_eq!(draft.scenario().skipped.0.len(), 3);
    }
}
