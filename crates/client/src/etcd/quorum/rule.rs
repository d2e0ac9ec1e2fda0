//! Whether members may be blocked, given the state of every voter. Nothing here does I/O.

use ticketcd_base::settings::footprint::Blocked;
use ticketcd_base::settings::units::Target;
use ticketcd_history::MemberIndex;
use ticketcd_history::quorum::QuorumRisk;

/// A voting member of the cluster. Learners are not among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// What messages call it. It is safe to print.
    pub name: String,
    /// Its place in the run, if the run uses it directly.
    pub member: Option<MemberIndex>,
    pub state: VoterState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    Healthy,
    /// It has not shown that it is healthy. From here, a member that cannot be reached looks like one that is down.
    Down,
    /// The run is blocking it, or is about to.
    Blocked,
}

/// The members that are blocked at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    pub members: Vec<MemberIndex>,
    /// How many more there are, which are not chosen yet. Each counts as a healthy voter.
    pub unnamed: usize,
}

/// Checks that a majority of the voters is left during an outage, unless the step that causes it asks to stop the cluster.
///
/// # Errors
/// When too few voters are left.
pub fn check(voters: &[Voter], step: Blocked, outage: &Outage) -> Result<(), QuorumRisk> {
    let is_hit = |voter: &Voter| voter.member.is_some_and(|member| outage.members.contains(&member));
    // An address that leads to several members stands for any one of them.
    let unidentified = outage.members.iter().filter(|member| voters.iter().all(|voter| voter.member != Some(**member))).count();
    let spared = voters.iter().filter(|voter| voter.state == VoterState::Healthy && !is_hit(voter)).count();
    let left = spared.saturating_sub(outage.unnamed + unidentified);
    if left > voters.len() / 2 || asks_to_stop(step, voters.len()) {
        return Ok(());
    }
    let names = |state| voters.iter().filter(|voter| voter.state == state).map(|voter| voter.name.clone()).collect();
    let small = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    Err(QuorumRisk::TooFewLeft {
        voters: small(voters.len()),
        left: small(left),
        down: names(VoterState::Down),
        blocked: names(VoterState::Blocked),
    })
}

/// Whether the target of a step asks to stop a cluster of any size.
pub fn always_asks_to_stop(step: Blocked) -> bool {
    matches!(step, Blocked::AtOnce(Target::Majority | Target::All))
}

/// Whether the target of a step says that a cluster with this many voters is to stop.
fn asks_to_stop(step: Blocked, voters: usize) -> bool {
    match step {
        Blocked::AtOnce(Target::Listed(listed)) => listed.members().count() > voters / 2,
        // A user who takes the members in turn expects the cluster to keep working, unless it can never spare one.
        Blocked::OneAtATime(Target::Majority | Target::All) => voters <= 2,
        step => always_asks_to_stop(step),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: Blocked = Blocked::AtOnce(Target::Follower);

    /// One letter for each voter: `h` is healthy, `d` is down and `b` is blocked. A capital is a voter that the run does not use.
    fn cluster(states: &str) -> Vec<Voter> {
        let voter = |(index, letter): (u8, char)| Voter {
            name: format!("e{}", index + 1),
            member: letter.is_lowercase().then_some(MemberIndex(index)),
            state: match letter.to_ascii_lowercase() {
                'h' => VoterState::Healthy,
                'd' => VoterState::Down,
                _ => VoterState::Blocked,
            },
        };
        (0..).zip(states.chars()).map(voter).collect()
    }

    fn of(members: &[u8]) -> Outage {
        Outage { members: members.iter().copied().map(MemberIndex).collect(), unnamed: 0 }
    }

    fn allows(states: &str, step: Blocked, members: &[u8]) -> bool {
        check(&cluster(states), step, &of(members)).is_ok()
    }

    #[test]
    fn a_majority_of_all_voters_must_be_left() {
        for states in ["hhh", "hHH", "hhhh", "hhhhD", "hhhhb", "hhhhhdD"] {
            assert!(allows(states, FOLLOWER, &[0]), "{states}");
        }
        for states in ["h", "hh", "hhD", "hhd", "hhb", "hhhD", "hhhDD", "hhhbD"] {
            assert!(!allows(states, FOLLOWER, &[0]), "{states}");
        }
    }

    #[test]
    fn a_member_that_is_already_out_counts_once() {
        assert!(allows("bhh", FOLLOWER, &[0]));
        assert!(allows("dhh", FOLLOWER, &[0]));
        assert!(!allows("bbh", FOLLOWER, &[0]), "it could prolong the outage");
    }

    #[test]
    fn a_member_that_is_not_known_counts_as_a_healthy_voter() {
        assert!(allows("HHH", FOLLOWER, &[0]));
        assert!(!allows("HHD", FOLLOWER, &[0]));
        let two = Outage { unnamed: 1, ..of(&[0]) };
        check(&cluster("hhhhh"), FOLLOWER, &two).unwrap();
        check(&cluster("hhhhD"), FOLLOWER, &two).unwrap_err();
    }

    #[test]
    fn only_a_target_that_would_stop_a_healthy_cluster_asks_for_that() {
        assert!(allows("hhD", Blocked::AtOnce(Target::Majority), &[0, 1]));
        assert!(allows("h", Blocked::AtOnce(Target::All), &[0]));
        assert!(!allows("h", Blocked::AtOnce(Target::Member(0)), &[0]));
        assert!(!allows("hhhDD", Blocked::AtOnce(Target::Minority), &[0]));
        let pair = Blocked::AtOnce(Target::Listed(of(&[0, 1]).members.try_into().unwrap()));
        assert!(allows("hhh", pair, &[0, 1]));
        assert!(!allows("hhhh", pair, &[0, 1]));
        assert!(!allows("hhhhD", pair, &[0, 1]));
    }

    #[test]
    fn members_in_turn_stop_only_a_cluster_that_can_never_spare_one() {
        assert!(allows("hh", Blocked::OneAtATime(Target::All), &[0]));
        assert!(!allows("hh", Blocked::OneAtATime(Target::Any), &[0]));
        assert!(!allows("hhD", Blocked::OneAtATime(Target::All), &[0]));
    }

    #[test]
    fn the_risk_names_who_is_missing() {
        assert_eq!(
            check(&cluster("hhbDD"), FOLLOWER, &of(&[0])).unwrap_err().to_string(),
            "it would cost the quorum by leaving 1 of 5 voting members, where 3 are needed (e4 and e5 are down or unreachable; e3 is \
             already blocked by this run)"
        );
    }
}
