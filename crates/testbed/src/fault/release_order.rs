//! Whether etcd supports the releases that members run one after the other.
//!
//! etcd supports members of two release lines that follow one another. The cluster has the version of its oldest member, and raises it when
//! the last one is replaced. From then on a release of an older line does not start: it panics ("invalid downgrade").

use std::collections::HashMap;

use itertools::Itertools as _;
use ticketcd_base::settings::units::Target;

use super::plan::Plan;
use super::sequence::is_due_before;
use super::{ClusterVersion, Inject, Replace};
use crate::release::versions::DOWNGRADES_FROM;
use crate::release::{self, EtcdBinary, ReleaseError, Version};
use crate::testbed::{Backend, Cluster};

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
    #[error(
        "fault {fault}, `cluster_version`, cannot reach 3.{to}: the cluster has version 3.{cluster} by then. It rises only after all \
         members have been replaced, and from {DOWNGRADES_FROM} on it can be lowered by one minor version"
    )]
    UnreachableVersion { fault: usize, to: u16, cluster: u16 },
    #[error(
        "fault {fault}, `{name}`, may leave a member with an etcd that cannot join the cluster or read its data, because an upgrade or a \
         downgrade is in progress. Move the fault to before or after those steps, and save any snapshot after a downgrade"
    )]
    DuringUpgrade { fault: usize, name: &'static str },
    #[error(
        "faults {earlier} and {later} may come in either order, but the members' releases depend on their order. List them one after the \
         other, and give the second `after_previous = true`"
    )]
    Unordered { earlier: usize, later: usize },
}

/// Whether etcd supports the releases that members begin with, and those that the faults of a plan replace them by. It blocks: a release that
/// is missing is installed.
///
/// # Errors
/// For the first release that is unavailable or unsupported.
pub fn check_releases(plan: &Plan, members: &[Version]) -> Result<(), ReleaseOrderError> {
    check(plan, members, |etcd| release::resolve(Some(etcd)).map(|EtcdBinary { version, .. }| version))
}

/// The same for a dry run, which installs nothing and runs no binary that the scenario names. It accepts a plan if the version of any
/// etcd cannot be known in that way.
///
/// # Errors
/// For the first release that is unsupported.
pub fn check_named_releases(plan: &Plan, cluster: &Cluster) -> Result<(), ReleaseOrderError> {
    let changes_releases = plan.faults.iter().any(|fault| matches!(fault.inject, Inject::Replace(_) | Inject::ClusterVersion(_)));
    let names: Vec<_> = (0..cluster.members.into()).map(|member| Some(cluster.etcd.as_ref()?.of(member)?.as_str())).collect();
    // On other backends, the release may come from an image.
    if cluster.backend != Backend::Local || (!changes_releases && names.iter().all_equal()) {
        return Ok(());
    }
    let requests = names.iter().copied().chain(replacement_names(plan).map(|(_, etcd)| Some(etcd.as_str()))).unique();
    let versions: Option<HashMap<_, _>> = requests.map(|request| Some((request, release::foresee(request)?))).collect();
    let Some(versions) = versions else { return Ok(()) };
    let members: Vec<Version> = names.iter().map(|name| versions[name].clone()).collect();
    let version_of = |etcd: &str| versions.iter().find(|(name, _)| **name == Some(etcd)).map(|(_, version)| version.clone());
    check(plan, &members, |etcd| Ok(version_of(etcd).expect("every replacement has been looked up")))
}

/// The number of each `replace`, and the etcd that it names.
fn replacement_names(plan: &Plan) -> impl Iterator<Item = (usize, &String)> {
    (1..).zip(&plan.faults).filter_map(|(fault, planned)| match &planned.inject {
        Inject::Replace(Replace { etcd, .. }) => Some((fault, etcd)),
        _ => None,
    })
}

/// Each etcd that the faults of a plan replace a member's by, once. It blocks: a release that is missing is installed.
///
/// # Errors
/// As for [`check_releases`], when one is not available.
pub fn replacements(plan: &Plan) -> Result<Vec<EtcdBinary>, ReleaseOrderError> {
    replacement_names(plan)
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
    if members.is_empty() {
        return Ok(());
    }
    let mut lines = Lines::of(members);
    let mut steps = Vec::new();
    for (fault, planned) in (1..).zip(&plan.faults) {
        let step = match &planned.inject {
            Inject::Replace(Replace { target, etcd }) => {
                let to = version_of(etcd).map_err(|error| unavailable(fault, error))?;
                let step = Step::Replace(to.minor);
                lines.replace(fault, *target, to)?;
                step
            }
            Inject::ClusterVersion(ClusterVersion { to }) => {
                lines.reach(fault, to.minor)?;
                Step::ClusterVersion(to.minor)
            }
            Inject::SaveSnapshot(_) => {
                lines.newest_snapshot = lines.newest_snapshot.max(lines.highest_cluster_version());
                Step::Dependent
            }
            inject @ (Inject::NewDisk(_) | Inject::ForceNewCluster(_) | Inject::Restore(_)) => {
                if !lines.allow(inject) {
                    return Err(ReleaseOrderError::DuringUpgrade { fault, name: inject.name() });
                }
                Step::Dependent
            }
            _ => continue,
        };
        steps.push((fault, step));
    }
    let changes_line = |(_, step): &(usize, Step)| match step {
        Step::Replace(minor) | Step::ClusterVersion(minor) => members.iter().any(|member| member.minor != *minor),
        Step::Dependent => false,
    };
    if steps.iter().any(changes_line) { check_order(plan, &steps) } else { Ok(()) }
}

/// A fault that changes the minor version of members, or depends on it. Equal steps may come in any order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Replace(u16),
    ClusterVersion(u16),
    Dependent,
}

/// Checks that the steps really come in the order of the plan, which knows neither the pace of the sale nor the length of a recovery.
fn check_order(plan: &Plan, steps: &[(usize, Step)]) -> Result<(), ReleaseOrderError> {
    for (before, after) in steps.chunk_by(|(_, one), (_, other)| one == other).tuple_windows() {
        for (&(earlier, _), &(later, _)) in before.iter().cartesian_product(after) {
            if !is_due_before(&plan.faults, earlier - 1, later - 1) {
                return Err(ReleaseOrderError::Unordered { earlier, later });
            }
        }
    }
    Ok(())
}

/// The minor versions that a member may have. Which member a fault hits may be known only when the fault is due.
#[derive(Clone, Copy)]
struct Possible {
    lowest: u16,
    highest: u16,
}

/// The minor versions of a cluster at one point of a plan.
struct Lines {
    /// Never empty.
    members: Vec<Possible>,
    /// The version that the last downgrade has asked for, until the cluster is upgraded again.
    downgraded_to: Option<u16>,
    /// The highest cluster version at which a snapshot may have been saved.
    newest_snapshot: u16,
}

impl Lines {
    fn of(members: &[Version]) -> Self {
        let members = members.iter().map(|version| Possible { lowest: version.minor, highest: version.minor }).collect();
        Self { members, downgraded_to: None, newest_snapshot: 0 }
    }

    /// The cluster has the version of its oldest member.
    fn lowest_cluster_version(&self) -> u16 {
        self.members.iter().map(|member| member.lowest).chain(self.downgraded_to).min().unwrap_or_default()
    }

    fn highest_cluster_version(&self) -> u16 {
        self.members.iter().map(|member| member.highest).min().unwrap_or_default()
    }

    fn replace(&mut self, fault: usize, target: Target, to: Version) -> Result<(), ReleaseOrderError> {
        if to.minor > self.highest_cluster_version() + 1 {
            return Err(ReleaseOrderError::SkipsMinorVersion { fault, to, cluster: self.highest_cluster_version() });
        }
        if to.minor < self.lowest_cluster_version() {
            return Err(ReleaseOrderError::OlderThanCluster { fault, to, cluster: self.lowest_cluster_version() });
        }
        for (position, member) in (0..).zip(&mut self.members) {
            *member = match target {
                Target::Member(_) | Target::Listed(_) if !target.named().contains(&position) => continue,
                Target::Member(_) | Target::Listed(_) | Target::All => Possible { lowest: to.minor, highest: to.minor },
                // Any of them, or none for now.
                _ => Possible { lowest: to.minor.min(member.lowest), highest: to.minor.max(member.highest) },
            };
        }
        // etcd ends a downgrade once every member runs the older release.
        self.downgraded_to.take_if(|minor| self.members.iter().all(|member| member.highest <= *minor));
        Ok(())
    }

    fn reach(&mut self, fault: usize, to: u16) -> Result<(), ReleaseOrderError> {
        let highest = self.highest_cluster_version();
        let lowest = self.lowest_cluster_version();
        let is_downgrade = to < lowest;
        if to > highest || (is_downgrade && (to + 1 < lowest || lowest < DOWNGRADES_FROM.minor)) {
            return Err(ReleaseOrderError::UnreachableVersion { fault, to, cluster: if is_downgrade { lowest } else { highest } });
        }
        if is_downgrade {
            self.downgraded_to = Some(to);
        }
        Ok(())
    }

    /// Whether every member can join again after this fault. The members that stay raise the cluster version to that of the oldest
    /// among them, and an older etcd is not admitted.
    fn allow(&self, inject: &Inject) -> bool {
        let may_hit = |target: Target, position: u8| !matches!(target, Target::Member(named) if named != position);
        let members = || (0..).zip(&self.members);
        let is_allowed = match inject {
            Inject::NewDisk(fault) => members()
                .filter(|(position, _)| may_hit(fault.target, *position))
                .all(|(position, removed)| members().any(|(other, staying)| other != position && staying.highest <= removed.lowest)),
            Inject::ForceNewCluster(fault) => members()
                .filter(|(position, _)| may_hit(fault.survivor, *position))
                .all(|(position, survivor)| members().all(|(other, lost)| other == position || survivor.highest <= lost.lowest)),
            _ => self.members.iter().all(|member| self.newest_snapshot <= member.highest),
        };
        is_allowed && self.downgraded_to.is_none()
    }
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

    fn refusal_of_written(members: [&str; 3], faults: &[&str]) -> Option<String> {
        refusal_of(members, faults.iter().map(|fault| toml::from_str(fault).unwrap()).collect())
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

    #[test]
    fn a_member_must_be_able_to_join_again_during_an_upgrade() {
        let mixed = ["3.6.17", "3.6.17", "3.5.30"];
        let is_refused = |members, fault| refusal_of_written(members, &[fault]).is_some_and(|why| why.contains("cannot join"));
        assert!(is_refused(mixed, "new_disk.target = 'm3'") && is_refused(mixed, "new_disk.target = 'any'"));
        assert!(!is_refused(mixed, "new_disk.target = 'm1'") && !is_refused(["3.6.17", "3.5.30", "3.5.30"], "new_disk.target = 'any'"));
        assert!(is_refused(mixed, "force_new_cluster.survivor = 'm1'") && !is_refused(mixed, "force_new_cluster.survivor = 'm3'"));
        assert!(!is_refused(OLD, "force_new_cluster = {}"));
    }

    #[test]
    fn a_snapshot_from_before_a_downgrade_is_not_restored_after_it() {
        let [save, restore] = ["save_snapshot = {}", "restore = {}"];
        let [version, replace] = ["cluster_version.to = '3.5'", "replace = { target = 'all', etcd = '3.5.30' }"];
        assert!(refusal_of_written(["3.6.17"; 3], &[save, version, replace, restore]).unwrap().contains("fault 4, `restore`"));
        assert_eq!(refusal_of_written(["3.6.17"; 3], &[version, replace, save, restore]), None);
    }

    #[test]
    fn a_cluster_version_that_cannot_come_is_refused() {
        let [version, replace] = ["cluster_version.to = '3.6'", "replace = { target = 'all', etcd = '3.6.17' }"];
        assert!(refusal_of_written(OLD, &[version, replace]).unwrap().contains("cannot reach 3.6"));
        assert!(refusal_of_written(["3.7.4"; 3], &["cluster_version.to = '3.5'"]).unwrap().contains("cannot reach 3.5"));
        assert_eq!(refusal_of_written(OLD, &[replace, version]), None);
    }

    #[test]
    fn steps_whose_order_depends_on_the_pace_of_the_sale_are_refused() {
        let refusal = |second: &str| {
            let faults = [
                "when.event.sold = '50%'\ninject.replace = { target = 'all', etcd = '3.6.17' }".to_owned(),
                format!("{second}\ninject.replace = {{ target = 'm1', etcd = '3.7.4' }}"),
            ];
            let plan = Plan::generate(&faults.map(|fault| toml::from_str(&fault).unwrap()), None, Span::seconds(60), 1);
            let cluster = Cluster { etcd: Some("3.5.30".to_owned().into()), ..Cluster::default() };
            check_named_releases(&plan, &cluster).err().map(|error| error.to_string())
        };
        assert!(refusal("at = '5s'").unwrap().contains("faults 1 and 2 may come in either order"));
        assert!(refusal("when.event.sold = '20%'").is_some());
        assert_eq!(refusal("when.event.sold = '80%'"), None);
        assert_eq!(refusal("after_previous = true"), None);
    }
}
