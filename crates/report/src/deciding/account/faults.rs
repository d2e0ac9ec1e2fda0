//! What became of each fault, and when a run may pass although a fault had no effect.

use ticketcd_history::fault::{Assessment, FaultEffect, Link, Miss};
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_judge::known_bugs::KnownBug;

use super::{Entry, Outcome};
use crate::deciding::result::RunVerdict::{Invalid, Unknown};
use crate::deciding::statement::requests::{Gap, Subject};
use crate::deciding::terms::Amounts;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FaultHistory, SECOND, Timeline};

/// How long clients and peers may take to use a member again after it has recovered.
const RECONNECTION: Nanos = SECOND;

/// `waived_bug` is a bug that crashed a member or made members differ, and whose effects the user has accepted.
pub(super) fn entries<'run>(statistics: &'run Statistics, amounts: Amounts, waived_bug: Option<&KnownBug>) -> Vec<Entry<'run>> {
    let faults = &statistics.timeline.faults;
    let random = || faults.iter().filter(|fault| fault.from.is_some() && miss(fault) == Miss::AmongRandom);
    let has_random_effect = random().any(|fault| fault.was_tested() && !fault.is_after_sale);
    let unless_waived = |outcome| match outcome {
        Outcome::NotTested(gap, Unknown) if waived_bug.is_some() => Outcome::Skipped(gap),
        outcome => outcome,
    };
    // The numbers of random faults that were never due stay unused.
    let recorded = faults.iter().enumerate().filter(|(_, fault)| !fault.described.kind.as_str().is_empty());
    let entry = |(index, fault): (usize, _)| Entry {
        outcome: unless_waived(outcome(fault, statistics, has_random_effect)),
        subject: Subject::Fault(index + 1, fault),
    };
    let mut entries: Vec<_> = recorded.map(entry).collect();
    if amounts.needs_random_fault && random().next().is_none() {
        entries.push(Entry { subject: Subject::RandomFaults, outcome: unless_waived(Outcome::NotTested(Gap::NoneInjected, Unknown)) });
    }
    entries
}

/// A program that has ended by itself during a fault may have died of it, and was not there for the recovery. `ended` is when it did.
pub(super) fn unless_program_left<'run>(entry: Entry<'run>, ended: Nanos) -> Entry<'run> {
    let (Subject::Fault(_, fault), Outcome::Tested) = (&entry.subject, &entry.outcome) else { return entry };
    let was_in_force = fault.assessment.is_some_and(|held| (held.from..held.until).contains(&ended));
    let is_missed = was_in_force && !fault.only_slows() && miss(fault) != Miss::Allowed;
    if is_missed { Entry { outcome: Outcome::NotTested(Gap::ProgramEnded, Unknown), ..entry } } else { entry }
}

/// An older history may not say which faults were random, so any of them may have been.
fn miss(fault: &FaultHistory) -> Miss {
    fault.assessment.map(|held| held.miss).or(fault.miss).unwrap_or(Miss::AmongRandom)
}

fn outcome<'run>(fault: &'run FaultHistory, statistics: &Statistics, has_random_effect: bool) -> Outcome<'run> {
    let trouble = Gap::Trouble(fault.described.trouble.as_deref());
    let is_excused = miss(fault) == Miss::Allowed || miss(fault) == Miss::AmongRandom && has_random_effect;
    // A fault that could not be healed is judged like any other.
    if fault.is_after_sale && fault.from.is_some() == fault.until.is_some() {
        return if is_excused { Outcome::Skipped(Gap::AfterSale) } else { Outcome::NotTested(Gap::AfterSale, Unknown) };
    }
    if fault.was_pending && statistics.breach.is_some() {
        return Outcome::Skipped(Gap::StoppedAtFailure);
    }
    // Other faults kept it waiting until the load was over.
    if fault.not_reached && fault.assessment.is_some() && is_excused {
        return Outcome::Skipped(trouble);
    }
    if fault.from.is_none() {
        return match fault.not_injected {
            true => Outcome::NotTested(trouble, Invalid),
            false if statistics.interrupted && !fault.not_reached => Outcome::Interrupted(trouble),
            false => Outcome::NotTested(trouble, Unknown),
        };
    }
    if fault.was_tested() {
        return Outcome::Tested;
    }
    let gap = if fault.is_after_load { Gap::AfterLoad } else { Gap::NoEffect };
    let Some(held) = fault.assessment else { return Outcome::NotTested(gap, Unknown) };
    if is_excused {
        return Outcome::Skipped(gap);
    }
    // A fault that could not be completed may have met a bug in etcd, which the check `recovery` reports.
    if fault.is_after_load || fault.until.is_none() {
        return Outcome::NotTested(gap, Unknown);
    }
    match silencer(fault, held, &statistics.timeline) {
        Some(index) if fault.is_failed_step() => Outcome::Skipped(Gap::FailedUnder { fault: index + 1 }),
        Some(index) => Outcome::Skipped(Gap::Silenced { by: index + 1 }),
        None => Outcome::NotTested(gap, Invalid),
    }
}

/// The position of another fault that left this one nothing to act on for at least half of its time.
fn silencer(fault: &FaultHistory, held: Assessment, timeline: &Timeline) -> Option<usize> {
    // A maintenance step does its work while it is healed, and another fault can interrupt it at any moment.
    if fault.is_failed_step() {
        return timeline.active(held.from, fault.until?).find(|(_, other)| other.was_tested()).map(|(index, _)| index);
    }
    let others = timeline.active(held.from.saturating_sub(RECONNECTION), held.until).filter(|(_, other)| silences(other, fault));
    let overlap = |(index, other): (usize, &FaultHistory)| {
        let (from, until) = other.span()?;
        Some((until.saturating_add(RECONNECTION).min(held.until).saturating_sub(from.max(held.from)), index))
    };
    let overlaps: Vec<_> = others.filter_map(overlap).collect();
    let silenced = overlaps.iter().map(|(time, _)| *time).fold(0, Nanos::saturating_add);
    overlaps.into_iter().max().map(|(_, index)| index).filter(|_| silenced >= held.until.saturating_sub(held.from) / 2)
}

/// Whether `other` can stop the activity that `fault` needs for an effect.
fn silences(other: &FaultHistory, fault: &FaultHistory) -> bool {
    let hits = |member: &MemberIndex| other.members.contains(member);
    let silences_link = |link: &Link| match link {
        _ if other.links().contains(link) => true,
        Link::Peer { from, to } => other.links().is_empty() && (hits(from) || hits(to)),
        Link::ToMember(member) | Link::FromMember(member) => other.links().is_empty() && hits(member),
    };
    let hits_target = match (fault.links(), fault.described.instances.as_slice()) {
        ([], []) => fault.members.iter().all(hits),
        ([], instances) => instances.iter().all(|instance| other.described.instances.contains(instance)),
        (links, _) => links.iter().all(silences_link),
    };
    // Without a leader, nothing is replicated, synced or acknowledged anywhere. Clients keep sending, though.
    let hit_leader = other.leader.is_none_or(|leader| hits(&leader.member))
        || other.effects.iter().any(|effect| matches!(effect, FaultEffect::LeaderLost | FaultEffect::LeaderElected(_)));
    let stops_cluster = other.can_stop_quorum && hit_leader && (fault.links().is_empty() || !fault.only_hits_clients());
    other.was_tested() && !other.only_slows() && (hits_target || stops_cluster)
}
