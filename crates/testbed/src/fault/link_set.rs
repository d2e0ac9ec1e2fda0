//! Links, as scenarios name them.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Footprint;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::Target;

use super::{Aim, Facts, Scope};
use crate::testbed::Capability;

/// The links to affect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkSet {
    /// All peer links to and from these members.
    Peers(Target),
    /// Peer links in one direction.
    Peer(Direction),
    /// The links between the load and these members, in both directions.
    Clients(Target),
    /// The peer links between two targets, in both directions, such as `["leader", "follower"]`.
    Between(Pair),
}

/// The two ends of a link, such as `["leader", "follower"]`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "Vec<Target>")]
#[schemars(inline, description = "")]
pub struct Pair(pub [Target; 2]);

#[derive(Debug, thiserror::Error)]
#[error("a link has two ends, but this list has {0}: write two targets, such as [\"leader\", \"follower\"]")]
pub struct NoPair(usize);

impl TryFrom<Vec<Target>> for Pair {
    type Error = NoPair;

    fn try_from(targets: Vec<Target>) -> Result<Self, NoPair> {
        <[Target; 2]>::try_from(targets).map(Self).map_err(|targets| NoPair(targets.len()))
    }
}

impl Pair {
    pub(super) fn aim(self) -> Aim<'static> {
        Aim::Between(self.0[0], self.0[1])
    }

    /// Checks that the cluster has such a link. `key` is the name of this setting in its fault.
    pub(super) fn check(self, scope: &Scope<'_>, key: &str) -> Checked {
        let [one, other] = self.0;
        scope.target(&format!("{key}.0"), one)?;
        scope.target(&format!("{key}.1"), other)?;
        let is_same = one == other && !matches!(one, Target::Follower | Target::Any | Target::Minority);
        if let Some(both) = is_same.then_some(one).or_else(|| named_by_both(one, other)) {
            let problem = Problem::new(scope.at(&format!("{key}.1")), format!("both ends of the link are {both}"));
            return Err(problem.help("name two different targets, such as [\"leader\", \"follower\"]"));
        }
        Ok(())
    }
}

/// Peer links in one direction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Direction {
    /// The sending members.
    pub from: Target,
    /// The receiving members.
    pub to: Target,
}

impl LinkSet {
    /// Whether the cluster has such links. They are the setting `on` of a fault.
    pub fn check(&self, scope: &Scope<'_>) -> Checked {
        if !matches!(self, Self::Clients(_)) {
            scope.has_peers(&scope.at("on"))?;
        }
        match self {
            Self::Peers(target) => scope.target("on.peers", *target),
            Self::Peer(direction) => direction.check(scope, "on.peer"),
            Self::Between(pair) => pair.check(scope, "on.between"),
            Self::Clients(target) => scope.target("on.clients", *target),
        }
    }

    /// What is known of a fault of these links that lasts so long.
    pub fn facts(&self, lasts: Duration) -> Facts<'_> {
        let (aim, needs) = match self {
            Self::Peers(target) => (Aim::PeersOf(*target), &[Capability::ShapePeerLinks]),
            Self::Peer(direction) => (direction.aim(), &[Capability::ShapePeerLinks]),
            Self::Between(pair) => (pair.aim(), &[Capability::ShapePeerLinks]),
            Self::Clients(target) => (Aim::ClientsOf(*target), &[Capability::ShapeClientLinks]),
        };
        // The proxies on client links carry only the run's own requests.
        let footprint = matches!(self, Self::Clients(_)).then_some(Footprint::NONE);
        Facts { aim, lasts, needs, footprint }
    }
}

impl Direction {
    /// What a fault of these links aims at.
    pub fn aim(&self) -> Aim<'static> {
        Aim::OneWay { from: self.from, to: self.to }
    }

    /// Whether the cluster has such links. They are the setting `key` of a fault.
    pub fn check(&self, scope: &Scope<'_>, key: &str) -> Checked {
        scope.target(&format!("{key}.from"), self.from)?;
        scope.target(&format!("{key}.to"), self.to)?;
        let is_same = self.from == self.to && matches!(self.from, Target::Leader | Target::FormerLeader);
        if let Some(both) = is_same.then_some(self.from).or_else(|| named_by_both(self.from, self.to)) {
            return Err(Problem::new(scope.at(&format!("{key}.to")), format!("there is no link from {both} to itself")));
        }
        Ok(())
    }
}

fn named_by_both(one: Target, other: Target) -> Option<Target> {
    one.named().into_iter().find(|member| other.named().contains(member)).map(Target::Member)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::target::MemberHealth;
    use crate::fault::target::tests::{M1, M2, M3, cluster};
    use crate::net::Link;

    #[test]
    fn link_sets_are_resolved_to_directed_links_and_name_what_they_need() {
        let state = cluster(&[MemberHealth::Up; 3], Some(M2));
        let links = |set: LinkSet| set.facts(Duration::ZERO).aim.resolve(&state).map(|target| target.links);
        let needs = |set: &LinkSet| set.facts(Duration::ZERO).needs;
        let one_way = LinkSet::Peer(Direction { from: Target::Leader, to: Target::All });
        assert_eq!(needs(&one_way), [Capability::ShapePeerLinks]);
        assert_eq!(links(one_way), Ok(vec![Link::Peer { from: M2, to: M1 }, Link::Peer { from: M2, to: M3 }]));
        let clients = LinkSet::Clients(Target::Leader);
        assert_eq!(needs(&clients), [Capability::ShapeClientLinks]);
        assert_eq!(links(clients), Ok(vec![Link::ToMember(M2), Link::FromMember(M2)]));
        assert_eq!(links(LinkSet::Peers(Target::Member(0))).map(|links| links.len()), Ok(4));
    }
}
