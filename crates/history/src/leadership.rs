//! Who leads the cluster, going by the status that its members report. The live output, the faults and the report all ask here.

use std::collections::BTreeMap;

use crate::MemberIndex;
use crate::event::MemberStatus;
use crate::fault::Leadership;

/// Follows the leadership through the members' status reports.
#[derive(Clone, Debug, Default)]
pub struct LeaderTracker {
    /// The latest report of each member; none while it does not respond.
    reports: Vec<Option<Report>>,
    /// The leader of each term that has had one.
    leaders: BTreeMap<u64, MemberIndex>,
}

/// What one member says about the leader.
#[derive(Clone, Copy, Debug)]
struct Report {
    member_id: u64,
    leader_id: u64,
    term: u64,
    /// Whether `term` is certainly the term of this leader: see [`MemberStatus::leader_term`].
    is_term_certain: bool,
    lacks_raft: bool,
}

impl LeaderTracker {
    /// For a cluster of known size. The default learns the size from the reports.
    pub fn with_members(members: usize) -> Self {
        Self { reports: vec![None; members], leaders: BTreeMap::new() }
    }

    /// Forgets everything, because the cluster was restored and its terms start again.
    pub fn restart(&mut self) {
        *self = Self::with_members(self.members());
    }

    /// How many members the cluster has.
    pub fn members(&self) -> usize {
        self.reports.len()
    }

    /// Takes in a member's status, or `None` if the member did not respond.
    pub fn observe(&mut self, member: MemberIndex, status: Option<&MemberStatus>) {
        if self.reports.len() <= member.index() {
            self.reports.resize(member.index() + 1, None);
        }
        self.reports[member.index()] = status.map(|status| Report {
            member_id: status.member_id,
            leader_id: status.leader_id,
            term: status.term(),
            is_term_certain: status.leader_term != 0,
            lacks_raft: status.lacks_raft(),
        });
        self.leaders.extend(self.current().map(|leader| (leader.term, leader.member)));
    }

    /// The member that calls itself the leader and that a majority follows in the same term. Neither a claim alone nor the highest
    /// term would do: a partitioned leader keeps its claim, and an isolated member without pre-vote raises its term for ever.
    ///
    /// In a store without Raft every server takes writes itself, so one of those that respond counts as the leader.
    pub fn current(&self) -> Option<Leadership> {
        let claims = (0..=u8::MAX).map(MemberIndex).zip(&self.reports).filter_map(|(member, report)| {
            let report = report.as_ref()?;
            let claim = Leadership { member, term: report.term };
            let calls_itself_leader = report.leader_id == report.member_id && report.leader_id != 0;
            let leads = calls_itself_leader && self.has_majority(report) && (report.is_term_certain || !self.is_term_taken(claim));
            (report.lacks_raft || leads).then_some(claim)
        });
        claims.max_by_key(|leadership| leadership.term)
    }

    /// Whether a majority follows a leader in this term, even if that leader does not respond itself.
    pub fn is_followed_in(&self, term: u64) -> bool {
        let follows = |report: &&Report| report.leader_id != 0 && report.term == term;
        self.reports.iter().flatten().filter(follows).count() * 2 > self.reports.len()
    }

    fn has_majority(&self, leader: &Report) -> bool {
        let follows = |report: &&Report| report.leader_id == leader.member_id && report.term == leader.term;
        self.reports.iter().flatten().filter(follows).count() * 2 > self.reports.len()
    }

    /// Whether another member led in this term. The claim then pairs a new leader with the term of its last applied entry.
    /// That can be several terms ago: when all members shut down, the leadership moves on before anything is committed.
    fn is_term_taken(&self, claim: Leadership) -> bool {
        self.leaders.get(&claim.term).is_some_and(|leader| *leader != claim.member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has all three members report that `leader` (1 to 3) leads.
    fn report(tracker: &mut LeaderTracker, leader: u64, applied_term: u64, leader_term: Option<u64>) -> Option<(String, u64)> {
        for index in 0..3 {
            let member_id = u64::from(index) + 1;
            let status = MemberStatus {
                member_id,
                leader_id: leader,
                raft_term: applied_term,
                leader_term: leader_term.unwrap_or(0),
                ..MemberStatus::default()
            };
            tracker.observe(MemberIndex(index), Some(&status));
        }
        tracker.current().map(|leadership| (leadership.member.name(), leadership.term))
    }

    #[test]
    fn a_new_leader_has_its_own_term_before_it_has_applied_an_entry() {
        let mut tracker = LeaderTracker::with_members(3);
        assert_eq!(report(&mut tracker, 1, 2, Some(2)), Some(("m1".to_owned(), 2)));
        assert_eq!(report(&mut tracker, 2, 2, Some(3)), Some(("m2".to_owned(), 3)));
    }

    #[test]
    fn without_the_raft_state_a_new_leader_counts_once_the_applied_term_has_caught_up() {
        let mut tracker = LeaderTracker::with_members(3);
        assert_eq!(report(&mut tracker, 1, 2, None), Some(("m1".to_owned(), 2)));
        assert_eq!(report(&mut tracker, 2, 2, None), None);
        assert_eq!(report(&mut tracker, 2, 3, None), Some(("m2".to_owned(), 3)));
    }

    #[test]
    fn a_leader_is_not_paired_with_a_term_from_two_elections_ago() {
        let mut tracker = LeaderTracker::with_members(3);
        report(&mut tracker, 1, 4, Some(4));
        assert_eq!(report(&mut tracker, 2, 4, Some(5)), Some(("m2".to_owned(), 5)));
        assert_eq!(report(&mut tracker, 3, 4, None), None);
    }
}
