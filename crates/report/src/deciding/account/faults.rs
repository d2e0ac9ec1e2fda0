//! What became of each fault, and when a run may pass although a fault had no effect.

use ticketcd_history::fault::{Assessment, FaultEffect, Link, Miss};
use ticketcd_history::{MemberIndex, Nanos};

use super::{Entry, Outcome};
use crate::deciding::result::RunVerdict::{Invalid, Unknown};
use crate::deciding::statement::requests::{Gap, Subject};
use crate::deciding::terms::Amounts;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FaultHistory, SECOND, Timeline};

/// How long clients and peers may take to use a member again after it has recovered.
const RECONNECTION: Nanos = SECOND;

pub(super) fn entries(statistics: &Statistics, amounts: Amounts) -> Vec<Entry<'_>> {
    let faults = &statistics.timeline.faults;
    // An older history does not say which faults were random.
    let may_be_random = |fault: &&FaultHistory| fault.from.is_some() && fault.assessment.is_none_or(|held| held.miss == Miss::AmongRandom);
    let has_random_effect = faults.iter().filter(may_be_random).any(FaultHistory::was_tested);
    let has_met_sale = faults.iter().any(|fault| fault.was_tested() && !fault.is_after_sale);
    // The numbers of random faults that were never due stay unused.
    let recorded = faults.iter().enumerate().filter(|(_, fault)| !fault.described.kind.as_str().is_empty());
    let entry = |(index, fault): (usize, _)| Entry {
        outcome: after_sale(fault, has_met_sale).unwrap_or_else(|| outcome(fault, statistics, has_random_effect)),
        subject: Subject::Fault(index + 1, fault),
    };
    let mut entries: Vec<_> = recorded.map(entry).collect();
    if amounts.needs_random_fault && !faults.iter().any(|fault| may_be_random(&fault)) {
        entries.push(Entry { subject: Subject::RandomFaults, outcome: Outcome::NotTested(Gap::NoneInjected, Some(Unknown)) });
    }
    entries
}

/// `None` unless the sale was over before this fault. A fault that could not be healed is judged as any other.
fn after_sale(fault: &FaultHistory, has_another_met_sale: bool) -> Option<Outcome<'static>> {
    (fault.is_after_sale && fault.from.is_some() == fault.until.is_some()).then(|| match fault.assessment {
        Some(Assessment { miss: Miss::Allowed, .. }) => Outcome::Skipped(Gap::AfterSale),
        _ => Outcome::NotTested(Gap::AfterSale, (!has_another_met_sale).then_some(Unknown)),
    })
}

fn outcome<'run>(fault: &'run FaultHistory, statistics: &Statistics, has_random_effect: bool) -> Outcome<'run> {
    let trouble = Gap::Trouble(fault.described.trouble.as_deref());
    let is_excused = |held: Assessment| held.miss == Miss::Allowed || held.miss == Miss::AmongRandom && has_random_effect;
    if fault.was_pending && statistics.breach.is_some() {
        return Outcome::Skipped(Gap::StoppedAtFailure);
    }
    // Other faults kept it waiting until the load was over.
    if fault.not_reached && fault.assessment.is_some_and(is_excused) {
        return Outcome::Skipped(trouble);
    }
    if fault.from.is_none() {
        return Outcome::NotTested(trouble, fault.not_injected.then_some(Invalid).or(fault.not_reached.then_some(Unknown)));
    }
    if fault.was_tested() {
        return Outcome::Tested;
    }
    let gap = if fault.is_after_load { Gap::AfterLoad } else { Gap::NoEffect };
    let Some(held) = fault.assessment else { return Outcome::NotTested(gap, Some(Unknown)) };
    if is_excused(held) {
        return Outcome::Skipped(gap);
    }
    // A fault that could not be completed may have met a bug in etcd, which the check `recovery` reports.
    if fault.is_after_load || fault.until.is_none() {
        return Outcome::NotTested(gap, Some(Unknown));
    }
    match silencer(fault, held, &statistics.timeline) {
        Some(index) if fault.is_failed_step() => Outcome::Skipped(Gap::FailedUnder { fault: index + 1 }),
        Some(index) => Outcome::Skipped(Gap::Silenced { by: index + 1 }),
        None => Outcome::NotTested(gap, Some(Invalid)),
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
