//! Sets of links, and what several faults together demand of one link.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ticketcd_history::MemberIndex;

use crate::net::{Link, LinkState, LinkTable};

/// The links between these members and all others, both ways.
pub fn isolating(members: &[MemberIndex], size: usize) -> Vec<Link> {
    peers(size, |from, to| members.contains(from) != members.contains(to))
}

/// The links between members of different groups. Members that are in no group form one.
pub fn splitting(groups: &[Vec<MemberIndex>], size: usize) -> Vec<Link> {
    let group_of = |member: &MemberIndex| groups.iter().position(|group| group.contains(member));
    peers(size, |from, to| group_of(from) != group_of(to))
}

pub fn one_way(from: &[MemberIndex], to: &[MemberIndex], size: usize) -> Vec<Link> {
    peers(size, |sender, receiver| from.contains(sender) && to.contains(receiver))
}

/// The links between two groups of members, in both directions.
pub fn both_ways(one: &[MemberIndex], other: &[MemberIndex], size: usize) -> Vec<Link> {
    [one_way(one, other, size), one_way(other, one, size)].concat()
}

/// Every peer link into and out of these members.
pub fn touching(members: &[MemberIndex], size: usize) -> Vec<Link> {
    peers(size, |from, to| members.contains(from) || members.contains(to))
}

/// The links between the load and these members, both ways.
pub fn of_clients(members: &[MemberIndex]) -> Vec<Link> {
    members.iter().flat_map(|member| [Link::ToMember(*member), Link::FromMember(*member)]).collect()
}

/// Those of the links between members that are wanted.
fn peers(size: usize, is_wanted: impl Fn(&MemberIndex, &MemberIndex) -> bool) -> Vec<Link> {
    let members = || (0..).map(MemberIndex).take(size);
    let pairs = members().flat_map(|from| members().map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to && is_wanted(from, to)).map(|(from, to)| Link::Peer { from, to }).collect()
}

/// The strongest of each property.
fn strongest<'a>(demands: impl Iterator<Item = &'a LinkState>) -> LinkState {
    demands.fold(LinkState::default(), |one, other| LinkState {
        // Losing is worse than holding: what is lost under one fault must not arrive because another only held it.
        flow: one.flow.max(other.flow),
        delay: one.delay.max(other.delay),
        jitter: one.jitter.max(other.jitter),
        loss_percent: one.loss_percent.max(other.loss_percent),
        bytes_per_second: one.bytes_per_second.into_iter().chain(other.bytes_per_second).min(),
        held: one.held.or(other.held),
        released_within: one.released_within.max(other.released_within),
    })
}

/// The link table, shared by faults that overlap: a link has the strongest state that any of them demands, and opens
/// when the last demand is withdrawn.
#[derive(Debug)]
pub struct Links {
    table: LinkTable,
    /// What the faults in force demand of each link. It is locked while the table is set, so that the last to demand is the last to set.
    demands: Mutex<BTreeMap<Link, BTreeMap<u32, LinkState>>>,
}

impl Links {
    /// Only faults set links while they use the table.
    pub fn new(table: LinkTable) -> Self {
        Self { table, demands: Mutex::default() }
    }

    pub fn demand(&self, fault: u32, links: &[Link], state: LinkState) {
        let mut demands = self.demands.lock();
        for link in links {
            let of_link = demands.entry(*link).or_default();
            of_link.insert(fault, state);
            self.table.set(*link, strongest(of_link.values()));
        }
    }

    pub fn withdraw(&self, fault: u32) {
        self.demands.lock().retain(|link, of_link| {
            if of_link.remove(&fault).is_some() {
                self.table.set(*link, strongest(of_link.values()));
            }
            !of_link.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::net::Flow;

    const M1: MemberIndex = MemberIndex(0);
    const M2: MemberIndex = MemberIndex(1);
    const M3: MemberIndex = MemberIndex(2);

    fn link(from: MemberIndex, to: MemberIndex) -> Link {
        Link::Peer { from, to }
    }

    fn slow(delay_ms: u64, jitter_ms: u64) -> LinkState {
        LinkState { delay: Duration::from_millis(delay_ms), jitter: Duration::from_millis(jitter_ms), ..LinkState::default() }
    }

    #[test]
    fn link_sets_name_directed_links() {
        assert_eq!(isolating(&[M2], 3), [link(M1, M2), link(M2, M1), link(M2, M3), link(M3, M2)]);
        assert_eq!(isolating(&[M1, M3], 3), [link(M1, M2), link(M2, M1), link(M2, M3), link(M3, M2)], "within the group links work");
        assert_eq!(splitting(&[vec![M1], vec![M2]], 3).len(), 6, "the unnamed m3 is a group of its own");
        assert_eq!(splitting(&[vec![M1, M2]], 3), isolating(&[M3], 3));
        assert_eq!(one_way(&[M1], &[M1, M2], 3), [link(M1, M2)], "a member has no link to itself");
        assert_eq!(touching(&[M1, M3], 3).len(), 6);
        assert_eq!(of_clients(&[M2]), [Link::ToMember(M2), Link::FromMember(M2)]);
    }

    #[test]
    fn overlapping_demands_compose_and_end_one_by_one() {
        let (table, shared, alone) = (LinkTable::new(), link(M1, M2), link(M2, M3));
        let links = Links::new(table.clone());
        links.demand(0, &[shared], slow(50, 5));
        assert_eq!(table.state(shared), slow(50, 5));
        links.demand(1, &[shared], LinkState::of(Flow::Lost));
        assert_eq!(table.state(shared), LinkState { flow: Flow::Lost, ..slow(50, 5) });
        links.demand(2, &[shared, alone], LinkState::of(Flow::Held));
        assert_eq!(table.state(shared), LinkState { flow: Flow::Lost, ..slow(50, 5) });
        assert_eq!(table.state(alone), LinkState::of(Flow::Held));
        links.withdraw(1);
        assert_eq!(table.state(shared), LinkState { flow: Flow::Held, ..slow(50, 5) });
        for _ in 0..2 {
            // A second withdrawal changes nothing.
            links.withdraw(2);
            assert_eq!((table.state(shared), table.state(alone)), (slow(50, 5), LinkState::default()));
        }
        links.withdraw(0);
        assert_eq!(table.state(shared), LinkState::default());
        assert!(links.demands.lock().is_empty());
    }

    #[test]
    fn two_delays_give_the_longer_of_each_property() {
        let table = LinkTable::new();
        let links = Links::new(table.clone());
        links.demand(0, &[link(M1, M2)], slow(10, 90));
        links.demand(1, &[link(M1, M2)], slow(40, 5));
        assert_eq!(table.state(link(M1, M2)), slow(40, 90));
    }
}
