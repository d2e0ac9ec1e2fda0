//! Lasting latency between members, as in a cluster that spans several sites.

use std::time::Duration;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, check_member, span_or_none};
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::run_info::RoundTrips;
use ticketcd_history::{MemberIndex, nanos};

use super::{Cluster, refuse};
use crate::net::{Link, LinkTable};

/// etcd's tuning guide asks for an election timeout of at least this many round trips.
const ROUND_TRIPS_PER_ELECTION: u32 = 10;

/// A round-trip time for one pair of members, or for all members of one site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PeerLink {
    /// Two or more members by name, such as `["m1", "m2"]`. The round-trip time applies to every pair of them.
    pub between: Vec<Target>,
    /// The round-trip time between these members. Each direction gets half of it.
    pub round_trip: Span,
}

impl Cluster {
    /// Whether the members' traffic must go through link proxies to be delayed. A round trip of zero counts too, so that runs with and
    /// without latency differ in nothing else.
    pub fn has_peer_latency(&self) -> bool {
        self.peer_round_trip.is_some() || !self.links.is_empty()
    }

    /// Every pair of members, with its round-trip time.
    fn round_trips(&self) -> Vec<(u8, u8, Duration)> {
        let pairs = (0..self.members).flat_map(|one| (one + 1..self.members).map(move |other| (one, other)));
        let round_trip = |(one, other)| {
            let has_both = |link: &&PeerLink| [one, other].iter().all(|member| link.between.contains(&Target::Member(*member)));
            let own = self.links.iter().rfind(has_both).map(|link| link.round_trip);
            (one, other, own.or(self.peer_round_trip).unwrap_or_default().0)
        };
        pairs.map(round_trip).collect()
    }

    /// The shortest and the longest round-trip time between members, if the cluster has lasting latency.
    pub fn round_trip_range(&self) -> Option<RoundTrips> {
        let (shortest_ns, longest_ns) =
            self.round_trips().into_iter().map(|(_, _, round_trip)| nanos(round_trip)).minmax().into_option()?;
        self.has_peer_latency().then_some(RoundTrips { shortest_ns, longest_ns })
    }

    /// Describes the lasting latency, if there is any: `round trip 2ms for m1↔m2; 40ms for m1↔m3, m2↔m3`.
    pub fn describe_latency(&self) -> Option<String> {
        let range = self.round_trip_range()?;
        if range.shortest_ns == range.longest_ns {
            return Some(format!("{range} between members"));
        }
        let mut pairs = self.round_trips();
        pairs.sort_by_key(|(_, _, round_trip)| *round_trip);
        let mut groups = pairs.chunk_by(|one, next| one.2 == next.2).map(|group| {
            let names = group.iter().map(|(one, other, _)| format!("{}↔{}", Target::Member(*one), Target::Member(*other))).join(", ");
            format!("{} for {names}", ticketcd_history::quantity::duration(nanos(group[0].2)))
        });
        Some(format!("round trip {}", groups.join("; ")))
    }

    pub(in crate::testbed) fn apply_latency(&self, links: &LinkTable) {
        for (one, other, round_trip) in self.round_trips() {
            for (from, to) in [(one, other), (other, one)] {
                links.set_lasting_delay(Link::Peer { from: MemberIndex(from), to: MemberIndex(to) }, round_trip / 2);
            }
        }
    }

    pub(super) fn latency_advice(&self) -> Option<String> {
        let longest = Duration::from_nanos(self.round_trip_range()?.longest_ns);
        let enough = Span(longest * ROUND_TRIPS_PER_ELECTION);
        (self.effective_election_timeout() < enough).then(|| {
            format!(
                "The election timeout of {} is too short for a round trip of {}: etcd's tuning guide asks for at least \
                 {ROUND_TRIPS_PER_ELECTION} round trips. Set cluster.election_timeout to {} or more, and cluster.heartbeat_interval to \
                 about one round trip.",
                self.effective_election_timeout(),
                Span(longest),
                enough.min(Span(limits::ELECTION_TIMEOUT_MAX))
            )
        })
    }

    pub(super) fn check_latency(&self) -> Checked {
        if self.exists() {
            let settings = [("peer_round_trip", self.peer_round_trip.is_some()), ("link", !self.links.is_empty())];
            let help = "omit it, or let ticketcd start the cluster";
            return refuse(&settings, "cannot be added to an existing cluster, whose members reach each other directly", help);
        }
        span_or_none("cluster.peer_round_trip", self.peer_round_trip.unwrap_or_default(), limits::TIMEOUT_MAX)?;
        for (index, link) in self.links.iter().enumerate() {
            span_or_none(&format!("cluster.link.{index}.round_trip"), link.round_trip, limits::TIMEOUT_MAX)?;
            let path = format!("cluster.link.{index}.between");
            link.between
                .iter()
                .enumerate()
                .try_for_each(|(position, target)| check_member(format!("{path}.{position}"), *target, self.members))?;
            if link.between.iter().unique().count() < 2 {
                return Err(Problem::new(path, "needs at least two different members").help("list both members, such as [\"m1\", \"m2\"]"));
            }
        }
        Ok(())
    }

    pub(super) fn check_leader(&self) -> Checked {
        if self.exists() {
            let help = "omit it, and move the leader yourself with `etcdctl move-leader`";
            return refuse(&[("leader", self.leader.is_some())], "cannot be chosen on an existing cluster", help);
        }
        self.leader.map_or(Ok(()), |leader| check_member("cluster.leader".to_owned(), leader, self.members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::Backend;

    fn two_sites(between: &[Target]) -> Cluster {
        let links = vec![PeerLink { between: between.to_vec(), round_trip: Span::milliseconds(2) }];
        Cluster { peer_round_trip: Some(Span::milliseconds(40)), links, ..Cluster::default() }
    }

    #[test]
    fn a_link_overrides_the_round_trip_of_its_members_only() {
        let cluster = two_sites(&[Target::Member(1), Target::Member(0)]);
        assert_eq!(cluster.describe_latency().unwrap(), "round trip 2 ms for m1↔m2; 40 ms for m1↔m3, m2↔m3");
        assert_eq!(cluster.round_trip_range().unwrap().to_string(), "2 ms to 40 ms round trip");
        assert_eq!(Cluster::default().describe_latency(), None);
    }

    #[test]
    fn an_election_timeout_below_ten_round_trips_gets_advice() {
        let advice = |milliseconds| Cluster { peer_round_trip: Some(Span::milliseconds(milliseconds)), ..Cluster::default() }.advice();
        assert_eq!(advice(100), None);
        assert!(advice(200).unwrap().contains("cluster.election_timeout to 2s"));
    }

    #[test]
    fn mistakes_are_reported_at_their_position() {
        let path = |cluster: Cluster| cluster.check_latency().unwrap_err().path;
        let [m1, m2, m4] = [0, 1, 3].map(Target::Member);
        assert_eq!(path(two_sites(&[m1, m4])), "cluster.link.0.between.1");
        assert_eq!(path(two_sites(&[Target::Leader, m1])), "cluster.link.0.between.0");
        assert_eq!(path(two_sites(&[m1, m1])), "cluster.link.0.between");
        assert_eq!(path(Cluster { backend: Backend::External, ..two_sites(&[m1, m2]) }), "cluster.peer_round_trip");
    }
}
