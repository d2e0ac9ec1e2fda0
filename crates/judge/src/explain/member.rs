//! The members: how their processes ended, why they are not healthy, and which releases they run.

use itertools::Itertools;

use super::{Explain, list};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{HealthGap, ReportedLeader};
use ticketcd_history::member::ProcessExit;

impl Explain for HealthGap {
    fn in_words(&self) -> String {
        match self {
            Self::NoLeader { members } => {
                let reports = members.iter().map(|(member, leader)| format!("{} {}", member.name(), leader.in_words())).join(", ");
                format!("the cluster has no leader ({reports})")
            }
            Self::NoSuchMember(member) => format!("there is no member {}", member.name()),
            Self::NoResponseYet(member) => format!("{} has not responded yet", member.name()),
            Self::Silent(member) => format!("{} does not respond", member.name()),
            Self::NotFollowing { member, leader } => {
                format!("{} does not follow {}, the leader in term {}", member.name(), leader.member.name(), leader.term)
            }
        }
    }
}

impl Explain for ReportedLeader {
    fn in_words(&self) -> String {
        match self {
            Self::None { term } => format!("has no leader in term {term}"),
            Self::Member(leader) => format!("follows {} in term {}", leader.member.name(), leader.term),
            Self::Unknown { member_id, term } => format!("follows {member_id:x} in term {term}"),
            Self::Silent => "does not respond".to_owned(),
            Self::NoResponseYet => "has not responded yet".to_owned(),
        }
    }
}

/// Everything that is missing, in one line.
pub fn all_missing(missing: &[HealthGap]) -> String {
    list(missing, ", ")
}

impl Explain for ProcessExit {
    fn in_words(&self) -> String {
        self.to_string()
    }
}

/// The releases of members, each with the versions that it ran one after the other: `3.6.17`, or `3.6.17 (m1, m2), 3.7.4 (m3)` where
/// members differ. `3.5.30 then 3.6.17` is a member whose etcd was replaced.
pub fn releases<'version>(members: impl IntoIterator<Item = (MemberIndex, Vec<&'version str>)>) -> String {
    let mut groups: Vec<(String, Vec<String>)> = Vec::new();
    for (member, versions) in members {
        let versions = versions.join(" then ");
        match groups.iter_mut().find(|(group, _)| *group == versions) {
            Some((_, members)) => members.push(member.name()),
            None => groups.push((versions, vec![member.name()])),
        }
    }
    match &groups[..] {
        [(versions, _)] => versions.clone(),
        groups => groups.iter().map(|(versions, members)| format!("{versions} ({})", members.join(", "))).join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ticketcd_history::fault::Leadership;

    #[test]
    fn what_is_missing_is_put_into_words() {
        let leader = Leadership { member: MemberIndex(1), term: 4 };
        let members = vec![(MemberIndex(0), ReportedLeader::None { term: 5 }), (MemberIndex(1), ReportedLeader::Member(leader))];
        assert_eq!(
            all_missing(&[HealthGap::NoLeader { members }, HealthGap::Silent(MemberIndex(2))]),
            "the cluster has no leader (m1 has no leader in term 5, m2 follows m2 in term 4), m3 does not respond"
        );
    }

    #[test]
    fn exits_are_named() {
        let named = [ProcessExit::Code(2), ProcessExit::Signal(9), ProcessExit::Signal(64)].map(|exit| exit.in_words());
        assert_eq!(named, ["exit code 2", "SIGKILL", "signal 64"]);
    }

    fn named(members: &[&[&str]]) -> String {
        releases((0..).map(MemberIndex).zip(members.iter().map(|versions| versions.to_vec())))
    }

    #[test]
    fn members_are_named_where_they_differ() {
        assert_eq!(named(&[&["3.6.17"], &["3.6.17"]]), "3.6.17");
        assert_eq!(named(&[&["3.6.17"], &["3.7.4"], &["3.6.17"]]), "3.6.17 (m1, m3), 3.7.4 (m2)");
        assert_eq!(named(&[&["3.5.30"], &["3.5.30", "3.6.17"]]), "3.5.30 (m1), 3.5.30 then 3.6.17 (m2)");
        assert_eq!(named(&[&["3.5.30", "3.6.17"], &["3.5.30", "3.6.17"]]), "3.5.30 then 3.6.17");
    }
}
