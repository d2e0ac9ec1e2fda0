//! Which release of etcd each member ran, and when: computed once, from the versions that members report.

use std::collections::BTreeMap;

use itertools::Itertools as _;

use crate::event::{MemberSample, MemberStatus};
use crate::{MemberIndex, Nanos};

/// The releases that members ran, each from the first to the last time that it was reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReleases(BTreeMap<MemberIndex, Vec<ReleasePeriod>>);

/// A release that a member ran for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleasePeriod {
    /// `3.6.17`
    pub version: String,
    /// When the member first reported it.
    pub from: Nanos,
    /// When it last reported it.
    pub until: Nanos,
}

impl MemberReleases {
    /// Takes in a status sample. Those of one member come in the order of their times.
    pub fn observe(&mut self, sample: &MemberSample) {
        let Some(version) = sample.status.as_ref().and_then(MemberStatus::version) else { return };
        let periods = self.0.entry(sample.member).or_default();
        match periods.last_mut() {
            Some(last) if last.version == version => last.until = sample.at,
            _ => periods.push(ReleasePeriod { version: version.to_owned(), from: sample.at, until: sample.at }),
        }
    }

    /// What a member ran, one after the other; nothing where the record does not have it.
    pub fn of(&self, member: MemberIndex) -> &[ReleasePeriod] {
        self.0.get(&member).map_or(&[], Vec::as_slice)
    }

    /// Each member with the versions that it ran, one after the other.
    pub fn versions(&self) -> impl Iterator<Item = (MemberIndex, Vec<&str>)> {
        self.0.iter().map(|(member, periods)| (*member, periods.iter().map(|period| period.version.as_str()).collect()))
    }

    /// Whether more than one version ran, at the same time or one after the other.
    pub fn differ(&self) -> bool {
        !self.0.values().flatten().map(|period| &period.version).all_equal()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::MemberVersions;

    const M1: MemberIndex = MemberIndex(0);
    const M2: MemberIndex = MemberIndex(1);

    fn sample(member: MemberIndex, at: Nanos, version: Option<&str>) -> MemberSample {
        let versions = version.map(|etcd| Box::new(MemberVersions { etcd: etcd.to_owned(), ..MemberVersions::default() }));
        MemberSample { member, at, status: Some(MemberStatus { versions, ..MemberStatus::default() }), took: 0 }
    }

    #[test]
    fn a_release_lasts_from_its_first_to_its_last_report() {
        let mut releases = MemberReleases::default();
        for (at, version) in [(10, "3.5.30"), (20, "3.5.30"), (40, "3.6.17"), (50, "3.6.17")] {
            releases.observe(&sample(M1, at, Some(version)));
        }
        assert!(releases.differ());
        releases.observe(&MemberSample { member: M1, at: 60, status: None, took: 0 });
        let period = |version: &str, from, until| ReleasePeriod { version: version.to_owned(), from, until };
        assert_eq!(releases.of(M1), [period("3.5.30", 10, 20), period("3.6.17", 40, 50)]);
    }

    #[test]
    fn members_of_one_release_do_not_differ_and_old_records_have_none() {
        let mut releases = MemberReleases::default();
        releases.observe(&sample(M1, 10, None));
        assert!(releases.of(M1).is_empty() && !releases.differ());
        releases.observe(&sample(M1, 20, Some("3.6.17")));
        releases.observe(&sample(M2, 20, Some("3.6.17")));
        assert!(!releases.differ());
        releases.observe(&sample(M2, 30, Some("3.7.4")));
        assert!(releases.differ());
    }
}
