//! What a fault is called, in the progress of a run and in every table.

use itertools::Itertools as _;
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{FaultTarget, InstanceRole, TargetRole};
use ticketcd_history::names::FaultKind;
use ticketcd_judge::explain::Explain as _;

/// `kill leader m2`, `partition m1`, `kill majority (m1, m3)`. The `members` are those that the fault has hit.
pub fn fault_name(kind: &FaultKind, target: &FaultTarget, members: &[MemberIndex]) -> String {
    let instances = || match target {
        FaultTarget::Instances(InstanceRole::Any) => "one instance".to_owned(),
        FaultTarget::Instances(InstanceRole::All) => "all instances".to_owned(),
        FaultTarget::Buyers => "buyers".to_owned(),
        other => other.in_words(),
    };
    let is_of_some_links = matches!(target, FaultTarget::PeersOf(role) | FaultTarget::ClientsOf(role) if *role != TargetRole::All);
    match kind {
        // These steps have no target to choose.
        FaultKind::Compact => kind.in_words(),
        FaultKind::RecoverNospace => "recover from NOSPACE".to_owned(),
        FaultKind::LoseResponses => format!("lose responses to {}", instances()),
        FaultKind::BreakWatches => format!("break watches of {}", instances()),
        FaultKind::PauseInstance => format!("pause {}", instances()),
        FaultKind::KillInstance => format!("kill {}", instances()),
        FaultKind::CutInstance => format!("cut {}", instances()),
        FaultKind::Latency if is_of_some_links => format!("latency to {}", aim(target, members)),
        _ => format!("{} {}", kind.in_words(), aim(target, members)),
    }
}

/// The target with the role `leader` in place of the name of the member that leads.
pub(crate) fn as_leader(target: &FaultTarget, leader: MemberIndex) -> FaultTarget {
    match target {
        FaultTarget::Members(TargetRole::Member(member)) if *member == leader => FaultTarget::Members(TargetRole::Leader),
        FaultTarget::Isolate(TargetRole::Member(member)) if *member == leader => FaultTarget::Isolate(TargetRole::Leader),
        other => other.clone(),
    }
}

/// A target with the members that it turned out to be, unless that is obvious: `leader m2`, `m1`, `majority (m1, m3)`, `all`.
fn aim(target: &FaultTarget, members: &[MemberIndex]) -> String {
    use FaultTarget::{Between, Buyers, ClientsOf, Instances, Isolate, Members, OneWay, PeersOf, Split, Survivor};
    // A partition of one target can only isolate it.
    let mut target = if let Isolate(role) = target { Members(*role) } else { target.clone() };
    if let (Members(role @ TargetRole::Any) | PeersOf(role @ TargetRole::Any) | ClientsOf(role @ TargetRole::Any), [only]) =
        (&mut target, members)
    {
        *role = TargetRole::Member(*only);
    }
    let roles = match &target {
        ClientsOf(TargetRole::All) => return "on all client links".to_owned(),
        PeersOf(TargetRole::All) => return "on all peer links".to_owned(),
        // A forced new cluster affects every member, and its target is the one that survives.
        Survivor(_) | Instances(_) | Buyers => return target.in_words(),
        Members(role) | Isolate(role) | PeersOf(role) | ClientsOf(role) => vec![*role],
        OneWay { from: one, to: other } | Between { one, other } => vec![*one, *other],
        Split(groups) => groups.concat(),
    };
    let is_obvious = roles.last() == Some(&TargetRole::All) || members.iter().all(|member| roles.iter().any(|role| role.names(*member)));
    match members {
        _ if is_obvious => target.in_words(),
        [only] => format!("{} {}", target.in_words(), only.name()),
        _ => format!("{} ({})", target.in_words(), members.iter().map(|member| member.name()).join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latency_fault_reads_as_a_phrase() {
        let name = |role| fault_name(&FaultKind::Latency, &FaultTarget::PeersOf(role), &[MemberIndex(0)]);
        assert_eq!([TargetRole::Leader, TargetRole::All].map(name), ["latency to peers of leader m1", "latency on all peer links"]);
    }

    #[test]
    fn a_target_is_followed_by_its_members_unless_they_are_obvious() {
        use TargetRole::{All, Any, Leader, Majority, Member};
        let [m1, m3] = [0, 2].map(MemberIndex);
        assert_eq!(aim(&FaultTarget::Isolate(Leader), &[m3]), "leader m3");
        assert_eq!(aim(&FaultTarget::PeersOf(Any), &[m3]), "peers of m3");
        assert_eq!(aim(&FaultTarget::Members(Majority), &[m1, m3]), "majority (m1, m3)");
        assert_eq!(aim(&FaultTarget::Members(All), &[m1, m3]), "all");
        assert_eq!(aim(&FaultTarget::ClientsOf(All), &[m1, m3]), "on all client links");
        assert_eq!(aim(&FaultTarget::OneWay { from: Member(m1), to: Member(m3) }, &[m1, m3]), "m1→m3");
        assert_eq!(aim(&FaultTarget::Survivor(Leader), &[m1, m3]), "from leader");
    }
}
