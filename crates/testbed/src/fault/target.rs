//! Targets: what a fault aims at, as a scenario names it, and what that is at the moment of injection.

use itertools::Itertools;
use rand::seq::SliceRandom;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Target;
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{FaultTarget, InstanceRole, NoTarget};

use super::links;
use crate::net::Link;

#[derive(Clone, Copy, Debug)]
pub enum Aim<'a> {
    /// Members whose processes will be ended.
    Down(Target),
    /// A member that will be ended while all others are up, because the cluster must agree to what follows.
    Alone(Target),
    /// Members whose processes will be disturbed, but not ended.
    Unwell(Target),
    /// Members that go on serving.
    Serving(Target),
    /// The links between these members and all others.
    Isolate(Target),
    /// The links between groups of members.
    Split(&'a [Vec<Target>]),
    /// The links from some members to others.
    OneWay { from: Target, to: Target },
    /// The links between two targets, in both directions.
    Between(Target, Target),
    /// Every peer link of these members.
    PeersOf(Target),
    /// The links between the load and these members, both ways.
    ClientsOf(Target),
    /// The whole cluster, whichever members are running.
    Cluster,
    /// The one member from which the cluster will be rebuilt.
    Survivor(Target),
    /// No member, but instances of the user's program.
    Instances(InstanceRole),
}

/// What a fault is about to hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedTarget {
    pub members: Vec<MemberIndex>,
    /// The links it hits; none when it hits processes.
    pub links: Vec<Link>,
    /// What it claims of the members, if anything.
    pub claim: Option<Claim>,
}

/// What a fault claims of a member that it hits, so that another does not choose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// It will be down.
    Down,
    /// It will be disturbed.
    Unwell,
    Paused,
}

impl Aim<'_> {
    /// The same as the record names it.
    pub fn recorded(self) -> FaultTarget {
        match self {
            Self::Down(target) | Self::Alone(target) | Self::Unwell(target) | Self::Serving(target) => FaultTarget::Members(target.into()),
            Self::Isolate(target) => FaultTarget::Isolate(target.into()),
            Self::Split(groups) => FaultTarget::Split(groups.iter().map(|group| group.iter().copied().map_into().collect()).collect()),
            Self::OneWay { from, to } => FaultTarget::OneWay { from: from.into(), to: to.into() },
            Self::Between(one, other) => FaultTarget::Between { one: one.into(), other: other.into() },
            Self::PeersOf(target) => FaultTarget::PeersOf(target.into()),
            Self::ClientsOf(target) => FaultTarget::ClientsOf(target.into()),
            Self::Cluster => FaultTarget::Members(Target::All.into()),
            Self::Survivor(target) => FaultTarget::Survivor(target.into()),
            Self::Instances(role) => FaultTarget::Instances(role),
        }
    }

    /// How many members it takes down in a cluster of this size, at most.
    pub fn members_down(self, size: usize) -> usize {
        let (Self::Down(target) | Self::Alone(target)) = self else { return 0 };
        match target {
            Target::Member(_) | Target::Leader | Target::FormerLeader | Target::Follower | Target::Any => 1,
            Target::Listed(set) => set.members().count(),
            Target::Minority => size.saturating_sub(1) / 2,
            Target::Majority => size / 2 + 1,
            Target::All => size,
        }
    }

    /// What it hits in the cluster as it is.
    pub(super) fn resolve(self, cluster: &ClusterState) -> Result<ResolvedTarget, NoTarget> {
        let (size, up) = (cluster.health.len(), cluster.up().count());
        let processes = |target, claim| {
            let members = cluster.resolve(target, Needs::Process, &[])?;
            Ok(ResolvedTarget { members, links: Vec::new(), claim })
        };
        let of_links = |target, links: fn(&[MemberIndex], usize) -> Vec<Link>| {
            cluster.resolve(target, Needs::Nothing, &[]).map(|members| (links(&members, size), members))
        };
        let (links, members) = match self {
            Self::Alone(target) if up < size => return Err(NoTarget::TooFewUp { role: target.into(), needed: small(size), up: small(up) }),
            Self::Down(target) | Self::Alone(target) => return processes(target, Some(Claim::Down)),
            Self::Unwell(target) => return processes(target, Some(Claim::Unwell)),
            Self::Serving(target) | Self::Survivor(target) => return processes(target, None),
            Self::Cluster => {
                return Ok(ResolvedTarget { members: (0..).map(MemberIndex).take(size).collect(), links: Vec::new(), claim: None });
            }
            Self::Instances(_) => return Ok(ResolvedTarget { members: Vec::new(), links: Vec::new(), claim: None }),
            Self::Isolate(target) => of_links(target, links::isolating)?,
            Self::PeersOf(target) => of_links(target, links::touching)?,
            Self::ClientsOf(target) => of_links(target, |members, _| links::of_clients(members))?,
            Self::Split(groups) => {
                let mut resolved = cluster.resolve_disjoint(&groups.concat())?.into_iter();
                let groups: Vec<Vec<_>> = groups.iter().map(|group| resolved.by_ref().take(group.len()).flatten().collect()).collect();
                // Every member loses links by a split, the unnamed ones too.
                (links::splitting(&groups, size), (0..).map(MemberIndex).take(size).collect())
            }
            Self::Between(one, other) => {
                let resolved = cluster.resolve_disjoint(&[one, other])?;
                (links::both_ways(&resolved[0], &resolved[1], size), resolved.into_iter().flatten().sorted().collect())
            }
            Self::OneWay { from, to } => {
                let resolved = cluster.resolve_disjoint(&[from, to])?;
                (links::one_way(&resolved[0], &resolved[1], size), resolved.into_iter().flatten().sorted().collect())
            }
        };
        if links.is_empty() { Err(NoTarget::NoSuchLink) } else { Ok(ResolvedTarget { members, links, claim: None }) }
    }
}

/// The state of a member, as far as it matters for choosing targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberHealth {
    /// Its process is not running, or is being ended.
    Down,
    /// Its process is running, but paused, disturbed or not responding.
    Unwell,
    /// It responds.
    Up,
}

/// What a fault requires of a member that is named, or of the leader. Where a target leaves a choice, only members that are
/// up are chosen, so that the fault has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    /// A process to signal.
    Process,
    /// Nothing: links of a member that is down can be cut too.
    Nothing,
}

/// The state of the cluster when a fault is resolved.
pub struct ClusterState {
    pub health: Vec<MemberHealth>,
    pub leader: Option<MemberIndex>,
    pub former_leader: Option<MemberIndex>,
    /// All members, as [`order`] orders them.
    pub order: Vec<MemberIndex>,
}

/// The order in which a fault tries members when its target leaves a choice. It depends on the seed, and not on the state of the cluster.
pub fn order(size: usize, seed: u64, fault: u32) -> Vec<MemberIndex> {
    let mut order: Vec<_> = (0..).map(MemberIndex).take(size).collect();
    order.shuffle(&mut stream(seed, "fault target", fault));
    order
}

impl ClusterState {
    /// The members that are up, the preferred first.
    fn up(&self) -> impl Iterator<Item = MemberIndex> {
        self.order.iter().copied().filter(|member| self.health.get(member.index()) == Some(&MemberHealth::Up))
    }

    /// The members that each of several targets of links names, no member twice. A name or `leader` is resolved before a role that
    /// leaves a choice, wherever it stands, so that `any` does not take a member that another target names.
    fn resolve_disjoint(&self, targets: &[Target]) -> Result<Vec<Vec<MemberIndex>>, NoTarget> {
        let mut resolved = vec![Vec::new(); targets.len()];
        for (position, target) in targets.iter().enumerate().sorted_by_key(|(_, target)| **target) {
            resolved[position] = self.resolve(*target, Needs::Nothing, &resolved.concat())?;
        }
        Ok(resolved)
    }

    /// The members that a target names, among those that are not taken.
    fn resolve(&self, target: Target, needs: Needs, taken: &[MemberIndex]) -> Result<Vec<MemberIndex>, NoTarget> {
        let (size, leader) = (self.health.len(), self.leader.ok_or(NoTarget::NoLeader));
        let exactly = |member: MemberIndex| match self.health.get(member.index()) {
            None => Err(NoTarget::NoSuchMember(member)),
            Some(_) if taken.contains(&member) => Err(NoTarget::NamedTwice(member)),
            Some(MemberHealth::Down) if needs == Needs::Process => Err(NoTarget::Down(member)),
            Some(_) => Ok(vec![member]),
        };
        match target {
            Target::Member(index) => exactly(MemberIndex(index)),
            Target::Listed(set) => set.members().map(exactly).flatten_ok().collect(),
            Target::Leader => exactly(leader?),
            // During an election, it is not known yet which member will be the former leader.
            Target::FormerLeader => exactly(leader.and(self.former_leader.ok_or(NoTarget::NoFormerLeader))?),
            Target::Any => self.choose(1, target, taken),
            Target::Follower => self.choose(1, target, &[taken, &[leader?]].concat()),
            Target::Minority if size <= 2 => Err(NoTarget::TooSmall { role: target.into(), size: small(size) }),
            Target::Minority => self.choose((size - 1) / 2, target, taken),
            Target::Majority => self.choose(size / 2 + 1, target, taken),
            Target::All => {
                let members: Vec<_> = (0..).map(MemberIndex).take(size).filter(|member| exactly(*member).is_ok()).collect();
                if members.is_empty() { Err(NoTarget::NoneLeft) } else { Ok(members) }
            }
        }
    }

    /// This many of the members that are up.
    fn choose(&self, count: usize, target: Target, taken: &[MemberIndex]) -> Result<Vec<MemberIndex>, NoTarget> {
        let members: Vec<_> = self.up().filter(|member| !taken.contains(member)).take(count).sorted().collect();
        if members.len() < count {
            return Err(NoTarget::TooFewUp { role: target.into(), needed: small(count), up: small(members.len()) });
        }
        Ok(members)
    }
}

/// The number of a cluster's members, or of some of them.
fn small(count: usize) -> u8 {
    debug_assert!(count <= usize::from(u8::MAX), "a cluster has at most 9 members");
    u8::try_from(count).unwrap_or(u8::MAX)
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use ticketcd_history::fault::TargetRole;

    use super::*;

    pub(in crate::fault) const M1: MemberIndex = MemberIndex(0);
    pub(in crate::fault) const M2: MemberIndex = MemberIndex(1);
    pub(in crate::fault) const M3: MemberIndex = MemberIndex(2);

    /// A cluster of members that are so fit.
    pub(in crate::fault) fn cluster(health: &[MemberHealth], leader: Option<MemberIndex>) -> ClusterState {
        ClusterState { health: health.to_vec(), leader, former_leader: None, order: order(health.len(), 1, 0) }
    }

    fn healthy(order: &[u8], leader: u8) -> ClusterState {
        let health = vec![MemberHealth::Up; order.len()];
        ClusterState {
            health,
            leader: Some(MemberIndex(leader)),
            former_leader: None,
            order: order.iter().copied().map(MemberIndex).collect(),
        }
    }

    #[test]
    fn every_role_resolves_to_the_right_number_of_members() {
        let cluster = healthy(&[2, 4, 0, 1, 3], 2);
        let resolve = |target| cluster.resolve(target, Needs::Process, &[]).unwrap();
        assert_eq!(resolve(Target::Leader), [M3]);
        assert_eq!(resolve(Target::Any), [M3]);
        assert_eq!(resolve(Target::Follower), [MemberIndex(4)], "the leader is preferred but no follower");
        assert_eq!(resolve(Target::Minority), [M3, MemberIndex(4)]);
        assert_eq!(resolve(Target::Majority), [M1, M3, MemberIndex(4)]);
        assert_eq!(resolve(Target::All).len(), 5);
        assert_eq!(resolve(Target::Member(1)), [M2]);
    }

    #[test]
    fn a_list_is_hit_as_a_whole_or_not_at_all() {
        let site = Target::Listed(vec![M3, M1].try_into().unwrap());
        let mut cluster = healthy(&[0, 1, 2, 3, 4], 0);
        assert_eq!(Aim::Down(site).resolve(&cluster).unwrap().members, [M1, M3]);
        assert_eq!(Aim::Down(site).members_down(5), 2);
        assert_eq!(Aim::Isolate(site).resolve(&cluster).unwrap().links.len(), 2 * 2 * 3, "its members still reach each other");
        assert_eq!(cluster.resolve_disjoint(&[Target::Any, site]), Ok(vec![vec![M2], vec![M1, M3]]));
        cluster.health[2] = MemberHealth::Down;
        assert_eq!(Aim::Down(site).resolve(&cluster), Err(NoTarget::Down(M3)));
    }

    #[test]
    fn members_that_are_down_or_unwell_are_not_chosen() {
        let cluster = ClusterState { health: vec![MemberHealth::Down, MemberHealth::Unwell, MemberHealth::Up], ..healthy(&[0, 1, 2], 1) };
        let resolve = |target, needs| cluster.resolve(target, needs, &[]);
        assert_eq!(resolve(Target::Any, Needs::Process), Ok(vec![M3]));
        assert_eq!(resolve(Target::Any, Needs::Nothing), Ok(vec![M3]));
        assert_eq!(resolve(Target::Member(1), Needs::Process), Ok(vec![M2]), "a paused member can be killed by name");
        assert_eq!(resolve(Target::Member(0), Needs::Process), Err(NoTarget::Down(M1)));
        assert_eq!(resolve(Target::Member(0), Needs::Nothing), Ok(vec![M1]), "its links can be cut");
        assert_eq!(resolve(Target::All, Needs::Process), Ok(vec![M2, M3]));
        let majority = resolve(Target::Majority, Needs::Process).unwrap_err();
        assert_eq!(majority, NoTarget::TooFewUp { role: TargetRole::Majority, needed: 2, up: 1 });
    }

    #[test]
    fn a_target_that_is_not_there_is_named() {
        let single = healthy(&[0], 0);
        let minority = single.resolve(Target::Minority, Needs::Process, &[]);
        assert_eq!(minority, Err(NoTarget::TooSmall { role: TargetRole::Minority, size: 1 }));
        assert!(single.resolve(Target::Follower, Needs::Process, &[]).is_err());
        assert_eq!(single.resolve(Target::Member(4), Needs::Nothing, &[]), Err(NoTarget::NoSuchMember(MemberIndex(4))));
        let leaderless = ClusterState { leader: None, ..healthy(&[0, 1, 2], 0) };
        assert!(leaderless.resolve(Target::Leader, Needs::Nothing, &[]).is_err());
        assert!(leaderless.resolve(Target::Follower, Needs::Nothing, &[]).is_err());
    }

    #[test]
    fn the_former_leader_exists_only_after_a_leader_change() {
        let resolve = |cluster: ClusterState| cluster.resolve(Target::FormerLeader, Needs::Process, &[]);
        assert_eq!(resolve(healthy(&[0, 1, 2], 0)), Err(NoTarget::NoFormerLeader));
        assert_eq!(resolve(ClusterState { former_leader: Some(M3), ..healthy(&[0, 1, 2], 0) }), Ok(vec![M3]));
    }

    #[test]
    fn several_targets_share_no_member_and_names_go_first() {
        let cluster = healthy(&[0, 1, 2], 0);
        let resolve = |targets: &[Target]| cluster.resolve_disjoint(targets);
        assert_eq!(resolve(&[Target::Any, Target::Leader]), Ok(vec![vec![M2], vec![M1]]));
        assert_eq!(resolve(&[Target::Leader, Target::All]), Ok(vec![vec![M1], vec![M2, M3]]));
        assert_eq!(resolve(&[Target::Leader, Target::Member(0)]), Err(NoTarget::NamedTwice(M1)));
    }

    #[test]
    fn the_order_follows_from_the_seed_and_reaches_every_member() {
        let generate = |seed| order(3, seed, 0);
        assert_eq!(generate(5), generate(5));
        let first: BTreeSet<_> = (0..50).map(|seed| generate(seed)[0]).collect();
        assert_eq!(first.len(), 3);
    }
}
