//! Leaving out the faults that a testbed cannot inject.

use ticketcd_base::settings::limits;
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::RequestKind;
use ticketcd_testbed::fault::settings::check_fault;
use ticketcd_testbed::fault::{Inject, trigger_available};
use ticketcd_testbed::protocol::trigger::Trigger;
use ticketcd_testbed::testbed::{Backend, Capabilities, Capability, MissingCapability};

use super::Scenario;

/// Why a fault cannot be injected: the testbed lacks something, or the cluster has no such members.
pub type Unavailable = String;

/// The names under which a run lists these parts as skipped.
pub(crate) const WAL: &str = "the check of the WAL";
pub(super) const PROTOCOL: &str = "the checks of Raft and the WAL";

/// Which faults may be left out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    Optional,
}

impl Scenario {
    /// Leaves out every fault that a testbed with these capabilities and the scenario's number of members cannot inject, and the
    /// objectives about those faults. Returns the names of the faults, each with the reason.
    pub fn leave_out_unavailable(&mut self, testbed: &Capabilities) -> Vec<(&'static str, Unavailable)> {
        let members = self.cluster.members;
        self.leave_out(Scope::All, |inject, when| available(inject, when, testbed).and_then(|()| fits(inject, members)))
    }

    /// The same for the faults that the scenario marks as optional.
    pub fn leave_out_optional(&mut self, testbed: &Capabilities) -> Vec<(&'static str, Unavailable)> {
        self.leave_out(Scope::Optional, |inject, when| available(inject, when, testbed))
    }

    /// The same for faults that have no target in a cluster of this size, before anything is known but the scenario.
    pub fn leave_out_without_target(&mut self) -> Vec<(&'static str, Unavailable)> {
        let (members, is_external) = (self.cluster.members, self.cluster.exists());
        // How many members an existing cluster has is known later.
        self.leave_out(Scope::All, |inject, _| if is_external { Ok(()) } else { fits(inject, members) })
    }

    /// Leaves out the crash points that a release or the members' flags rule out. Returns the reasons, a sentence each.
    pub fn leave_out_impossible_crash_points(&mut self, release: Option<&str>) -> Vec<Unavailable> {
        let (cluster, release) = (self.cluster.clone(), release.and_then(|release| release.parse().ok()));
        let check = |inject: &Inject, _: Option<&Trigger>| match inject {
            Inject::CrashPoints(crash) => crash.during.obstacle(&cluster, release.as_ref()).map_or(Ok(()), Err),
            _ => Ok(()),
        };
        self.leave_out(Scope::All, check).into_iter().map(|(_, reason)| reason).collect()
    }

    /// Leaves out the maintenance during the load that a testbed does not allow. Returns the names of what it left out, each with the reason.
    pub fn leave_out_housekeeping(&mut self, testbed: &Capabilities) -> Vec<(&'static str, Unavailable)> {
        let housekeeping = &mut self.load.housekeeping;
        let maintenance = [
            ("compaction", &mut housekeeping.compact_every, Capability::Compact),
            ("defragmentation", &mut housekeeping.defragment_every, Capability::Defragment),
        ];
        let mut left_out = Vec::new();
        for (name, every, needed) in maintenance {
            if !every.0.is_zero() && !testbed.has(needed) {
                *every = Span::default();
                let reason = "--allow does not include it";
                self.skipped.add(RequestKind::Load, &format!("periodic {name}"), reason);
                left_out.push((name, reason.to_owned()));
            }
        }
        left_out
    }

    /// Why a testbed cannot record the WAL, if the scenario still asks for that. An etcd that never syncs would then go unnoticed.
    pub fn lack_of_wal(&self, testbed: &Capabilities) -> Option<MissingCapability> {
        let is_wanted = self.cluster.record_protocol && self.skipped.0.iter().all(|part| part.name != WAL);
        testbed.require(&[Capability::StorageFaults]).err().filter(|_| is_wanted)
    }

    /// Notes that the WAL is not checked, if the testbed cannot record it. Returns that part's name with the reason.
    pub fn leave_out_wal(&mut self, testbed: &Capabilities) -> Option<(&'static str, Unavailable)> {
        let reason = self.lack_of_wal(testbed)?.to_string();
        self.skipped.add(RequestKind::Load, WAL, &reason);
        Some((WAL, reason))
    }

    /// Switches off the record of the protocol on a backend that starts its members elsewhere. Returns that part's name with the reason.
    pub fn leave_out_protocol(&mut self) -> Option<(&'static str, Unavailable)> {
        if !self.cluster.record_protocol || self.cluster.backend == Backend::Local || self.cluster.exists() {
            return None;
        }
        let reason = "they need the local backend";
        self.cluster.record_protocol = false;
        self.skipped.add(RequestKind::Load, PROTOCOL, reason);
        Some((PROTOCOL, reason.to_owned()))
    }

    /// Leaves out one scheduled fault, and the objectives about it.
    pub fn leave_out_scheduled(&mut self, position: usize, why: &str) {
        let mut positions = 0..;
        self.skip_faults(|_| (positions.next() == Some(position)).then(|| why.to_owned()));
        self.load.ends_with_faults &= !self.faults.is_empty();
    }

    /// Leaves out one fault of the random pool, and the random faults altogether if it was the last.
    pub fn leave_out_of_pool(&mut self, position: usize, why: &str) {
        let Some(random) = &mut self.random_faults else { return };
        let inject = random.pool.remove(position);
        self.skipped.add(RequestKind::Fault, &inject.name().replace('_', " "), why);
        if random.pool.is_empty() {
            self.skip_random_faults(why);
        }
    }

    /// Leaves out the defragmentation during the load.
    pub fn leave_out_defragmentation(&mut self, why: &str) {
        self.load.housekeeping.defragment_every = Span::default();
        self.skipped.add(RequestKind::Load, "periodic defragmentation", why);
    }

    /// Removes all faults, and the objectives about them. Returns how many objectives were removed.
    pub fn remove_faults(&mut self) -> usize {
        let objectives = self.objectives.len();
        self.leave_out(Scope::All, |_, _| Err("faults were switched off".to_owned()));
        objectives - self.objectives.len()
    }

    fn leave_out(
        &mut self,
        scope: Scope,
        check: impl Fn(&Inject, Option<&Trigger>) -> Result<(), Unavailable>,
    ) -> Vec<(&'static str, Unavailable)> {
        let skipped =
            self.skip_faults(|fault| check(&fault.inject, fault.when.as_ref()).err().filter(|_| scope == Scope::All || fault.optional));
        let mut left_out: Vec<_> = skipped.into_iter().map(|(fault, why)| (fault.inject.name(), why)).collect();
        if let (Scope::All, Some(random)) = (scope, &mut self.random_faults) {
            random.pool.retain(|inject| {
                let Err(why) = check(inject, None) else { return true };
                self.skipped.add(RequestKind::Fault, &inject.name().replace('_', " "), &why);
                left_out.push((inject.name(), why));
                false
            });
            if let Some((_, why)) = left_out.last().filter(|_| random.pool.is_empty()) {
                self.skip_random_faults(why);
            }
        }
        self.load.ends_with_faults &= !self.faults.is_empty();
        left_out
    }
}

fn available(inject: &Inject, when: Option<&Trigger>, testbed: &Capabilities) -> Result<(), Unavailable> {
    inject.available(testbed).and(trigger_available(when, testbed)).map_err(|missing| missing.to_string())
}

/// Whether a fault has a target in a cluster of this size. A mistake in its settings is none here: it is reported with its place.
pub(super) fn fits(inject: &Inject, members: u8) -> Result<(), Unavailable> {
    match check_fault("fault", inject, members) {
        Err(problem) if check_fault("fault", inject, *limits::MEMBERS.end()).is_ok() => Err(problem.message),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_testbed::testbed::{Capability, local};

    use crate::scenario;

    #[test]
    fn what_a_testbed_cannot_inject_is_left_out_and_named() {
        let mut scenario = scenario::load("quickstart", &[]).unwrap();
        let testbed = local::CAPABILITIES;
        assert_eq!(scenario.leave_out_unavailable(&testbed), []);
        assert_eq!(scenario.faults.len(), 3);
        let testbed = testbed.with(Capability::ShapePeerLinks, false);
        let names: Vec<_> = scenario.leave_out_unavailable(&testbed).into_iter().map(|(name, _)| name).collect();
        assert_eq!((names, scenario.faults.len()), (vec!["partition"], 2));
    }

    #[test]
    fn only_an_optional_fault_is_left_out_unasked() {
        let mut scenario = scenario::load("rush", &["fault.3.optional=true".to_owned()]).unwrap();
        let testbed = local::CAPABILITIES.with(Capability::StorageFaults, false).with(Capability::ShapePeerLinks, false);
        let names: Vec<_> = scenario.leave_out_optional(&testbed).into_iter().map(|(name, _)| name).collect();
        assert_eq!((names, scenario.faults.len()), (vec!["power_loss"], 3));
    }

    #[test]
    fn a_smaller_cluster_is_no_reason_to_refuse_a_scenario_whose_faults_are_left_out() {
        let single = [scenario::Override::new("cluster.members", 1)];
        scenario::load_with("quickstart", &single).unwrap_err();
        let mut left_out = Vec::new();
        let loaded = scenario::load_adjusted("quickstart", &single, |scenario| left_out = scenario.leave_out_without_target()).unwrap();
        assert_eq!((left_out.len(), left_out[0].0, loaded.faults.len()), (1, "partition", 2));
        // A mistake is none of these reasons.
        let wrong = [single[0].clone(), scenario::Override::new("fault.1.inject.partition.for", "0s")];
        scenario::load_adjusted("quickstart", &wrong, |scenario| drop(scenario.leave_out_without_target())).unwrap_err();
    }

    #[test]
    fn what_has_no_target_in_the_cluster_is_left_out_too() {
        let mut scenario = scenario::load("quickstart", &["fault.0.inject.kill.target=\"m3\"".to_owned()]).unwrap();
        scenario.cluster.members = 1;
        let left_out = scenario.leave_out_unavailable(&local::CAPABILITIES);
        assert_eq!((left_out.len(), scenario.faults.len()), (2, 1), "{left_out:?}");
        assert!(left_out.iter().any(|(_, why)| why == "there is no member m3 in a cluster of 1"), "{left_out:?}");
    }
}
