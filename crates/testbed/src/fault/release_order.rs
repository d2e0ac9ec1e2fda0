//! Whether etcd supports the releases that members run one after the other.
//!
//! etcd supports members of two release lines that follow one another. The cluster has the version of its oldest member, and raises it when
//! the last one is replaced. From then on a release of an older line does not start: it panics ("invalid downgrade").

use itertools::Itertools as _;
use ticketcd_base::settings::units::Target;

use super::plan::Plan;
use super::{ClusterVersion, Inject, Replace};
use crate::release::{self, EtcdBinary, ReleaseError, Version};

/// Why members cannot run the releases of a scenario. `fault` is a position in the plan, from 1; `cluster` is a minor version.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseOrderError {
    #[error("fault {fault}, `replace`, cannot be injected: {error}")]
    Unavailable { fault: usize, error: Box<ReleaseError> },
    #[error(
        "etcd {oldest} and {newest} cannot form a cluster: etcd supports members of two release lines that follow one another, such as \
         3.5 and 3.6"
    )]
    TooFarApart { oldest: Version, newest: Version },
    #[error(
        "fault {fault}, `replace`, cannot start etcd {to}: the cluster has version 3.{cluster} by then, and etcd supports an upgrade \
         of one minor version at a time. Replace all members by a release of 3.{} first",
        cluster + 1
    )]
    SkipsMinorVersion { fault: usize, to: Version, cluster: u16 },
    #[error(
        "fault {fault}, `replace`, cannot start etcd {to}: the cluster has version 3.{cluster} by then, and an older etcd panics on its \
         data (\"invalid downgrade\") unless the cluster was downgraded before"
    )]
    OlderThanCluster { fault: usize, to: Version, cluster: u16 },
}

/// Whether etcd supports the releases that members begin with, and those that the faults of a plan replace them by. It blocks: a release that
/// is missing is installed.
///
/// # Errors
/// For the first release that is unavailable or unsupported.
pub fn check_releases(plan: &Plan, members: &[Version]) -> Result<(), ReleaseOrderError> {
    check(plan, members, |etcd| release::resolve(Some(etcd)).map(|EtcdBinary { version, .. }| version))
}

/// Each etcd that the faults of a plan replace a member's by, once. It blocks: a release that is missing is installed.
///
/// # Errors
/// As for [`check_releases`], when one is not available.
pub fn replacements(plan: &Plan) -> Result<Vec<EtcdBinary>, ReleaseOrderError> {
    let named = (1..).zip(&plan.faults).filter_map(|(fault, planned)| match &planned.inject {
        Inject::Replace(Replace { etcd, .. }) => Some((fault, etcd)),
        _ => None,
    });
    named
        .unique_by(|(_, etcd)| *etcd)
        .map(|(fault, etcd)| release::resolve(Some(etcd)).map_err(|error| unavailable(fault, error)))
        .collect()
}

fn unavailable(fault: usize, error: ReleaseError) -> ReleaseOrderError {
    ReleaseOrderError::Unavailable { fault, error: Box::new(error) }
}

fn check(plan: &Plan, members: &[Version], version_of: impl Fn(&str) -> Result<Version, ReleaseError>) -> Result<(), ReleaseOrderError> {
    if let (Some(oldest), Some(newest)) = (members.iter().min(), members.iter().max())
        && newest.minor > oldest.minor + 1
    {
        return Err(ReleaseOrderError::TooFarApart { oldest: oldest.clone(), newest: newest.clone() });
    }
    // The minor versions that each member may have, the lowest and the highest: which one a fault hits may be known only when it is due.
    let mut lines: Vec<_> = members.iter().map(|version| (version.minor, version.minor)).collect();
    let mut downgraded_to = None;
    for (fault, planned) in (1..).zip(&plan.faults) {
        if let Inject::ClusterVersion(ClusterVersion { to }) = &planned.inject {
            downgraded_to = Some(to.minor);
        }
        let Inject::Replace(Replace { target, etcd }) = &planned.inject else { continue };
        let to = version_of(etcd).map_err(|error| unavailable(fault, error))?;
        // The cluster has the version of its oldest member.
        let Some(lowest) = lines.iter().map(|(lowest, _)| *lowest).chain(downgraded_to).min() else { continue };
        let Some(highest) = lines.iter().map(|(_, highest)| *highest).min() else { continue };
        if to.minor > highest + 1 {
            return Err(ReleaseOrderError::SkipsMinorVersion { fault, to, cluster: highest });
        }
        if to.minor < lowest {
            return Err(ReleaseOrderError::OlderThanCluster { fault, to, cluster: lowest });
        }
        for (position, (lowest, highest)) in (0..).zip(&mut lines) {
            (*lowest, *highest) = match *target {
                Target::Member(_) | Target::Listed(_) if !target.named().contains(&position) => continue,
                Target::Member(_) | Target::Listed(_) | Target::All => (to.minor, to.minor),
                // Any of them, or none for now.
                _ => (to.minor.min(*lowest), to.minor.max(*highest)),
            };
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::units::{ReleaseLine, Span};

    use super::*;
    use crate::fault::settings::ScheduledFault;

    /// What is wrong with replacing members of these releases by others, one fault after the other.
    fn refusal(members: [&str; 3], replacements: &[(Target, &str)]) -> Option<String> {
        let replace = |(target, etcd): &(Target, &str)| Inject::Replace(Replace { target: *target, etcd: (*etcd).to_owned() });
        refusal_of(members, replacements.iter().map(replace).collect())
    }

    fn refusal_of(members: [&str; 3], faults: Vec<Inject>) -> Option<String> {
        let timetable: Vec<_> = (1..).zip(faults).map(|(at, fault)| ScheduledFault::at(Span::seconds(at), fault)).collect();
        let plan = Plan::generate(&timetable, None, Span::seconds(60), 1);
        let members = members.map(|version| version.parse().unwrap());
        check(&plan, &members, |etcd| Ok(etcd.parse().unwrap())).err().map(|error| error.to_string())
    }

    const OLD: [&str; 3] = ["3.5.30"; 3];

    #[test]
    fn one_line_after_the_other_is_supported() {
        let each = |etcd| [0, 1, 2].map(|member| (Target::Member(member), etcd));
        assert_eq!(refusal(OLD, &[each("3.6.17"), each("3.7.4")].concat()), None);
        assert_eq!(refusal(OLD, &[(Target::All, "3.6.17"), (Target::Follower, "3.7.4"), (Target::Any, "3.6.17")]), None);
        // The last member keeps the cluster at its version.
        assert_eq!(refusal(OLD, &[(Target::Member(0), "3.6.17"), (Target::Member(0), "3.5.30")]), None);
        assert_eq!(refusal(["3.6.17", "3.7.4", "3.6.17"], &[]), None);
    }

    #[test]
    fn a_line_that_is_left_out_is_refused() {
        let refused = refusal(OLD, &[(Target::Follower, "3.7.4")]).unwrap();
        assert!(
            refused.contains("fault 1") && refused.contains("one minor version at a time") && refused.contains("3.6 first"),
            "{refused}"
        );
        let refused = refusal(OLD, &[(Target::Member(0), "3.6.17"), (Target::Member(0), "3.7.4")]).unwrap();
        assert!(refused.contains("fault 2") && refused.contains("has version 3.5"), "{refused}");
        assert!(refusal(["3.5.30", "3.6.17", "3.7.4"], &[]).unwrap().contains("3.5.30 and 3.7.4 cannot form a cluster"));
    }

    #[test]
    fn an_older_etcd_on_a_newer_cluster_is_refused() {
        let refused = refusal(["3.6.17"; 3], &[(Target::Any, "3.5.30")]).unwrap();
        assert!(refused.contains("invalid downgrade"), "{refused}");
        assert!(refusal(OLD, &[(Target::All, "3.6.17"), (Target::Member(2), "3.5.30")]).unwrap().contains("fault 2"));
        let back = Inject::Replace(Replace { target: Target::Member(0), etcd: "3.5.30".to_owned() });
        let downgraded = Inject::ClusterVersion(ClusterVersion { to: ReleaseLine { major: 3, minor: 5 } });
        assert_eq!(refusal_of(["3.6.17"; 3], vec![downgraded, back]), None);
    }
}
