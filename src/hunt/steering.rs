//! Steering: which of the scenarios of a seed a hunt runs next.
//!
//! Bugs of etcd sit where two rare code paths meet. So a hunt prefers the scenario that is expected to reach most pairs of coverage points
//! that no run has reached together. A plan shows which coverage points it allows; how often it then reaches them is learned from the runs
//! so far.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use ticketcd_report::coverage_points::CoveragePoint;
use ticketcd_testbed::fault::{Inject, Plan};

use super::features::{compacts, defragments};
use super::generate::GeneratedScenario;
use crate::scenario::suite::CATCH_UP;
use crate::scenario::types::Scenario;
use crate::scenario::units::Target;

/// With a threshold of up to this many entries, a run of a few seconds has snapshots.
const FEW_ENTRIES: u32 = 100;

pub(super) type CoveragePoints = BTreeSet<CoveragePoint>;
type Pair = (CoveragePoint, CoveragePoint);

pub(super) fn pairs(coverage_points: &CoveragePoints) -> impl Iterator<Item = Pair> {
    coverage_points.iter().copied().array_combinations().map(<[_; 2]>::into)
}

/// What the runs of a hunt have tried and reached.
#[derive(Default)]
pub(super) struct Steering {
    reached: BTreeSet<Pair>,
    /// How many runs were started whose plans allow a pair.
    tried: BTreeMap<Pair, u32>,
    /// Of the finished runs whose plans allow a coverage point.
    rates: BTreeMap<CoveragePoint, HitRate>,
}

#[derive(Clone, Copy, Default)]
struct HitRate {
    hits: u32,
    runs: u32,
}

impl Steering {
    pub(super) fn started(&mut self, allowed: &CoveragePoints) {
        for pair in pairs(allowed) {
            *self.tried.entry(pair).or_default() += 1;
        }
    }

    pub(super) fn ended(&mut self, allowed: &CoveragePoints, reached: &CoveragePoints) {
        self.reached.extend(pairs(reached));
        for coverage_point in allowed {
            let rate = self.rates.entry(*coverage_point).or_default();
            rate.runs += 1;
            rate.hits += u32::from(reached.contains(coverage_point));
        }
    }

    /// How many new pairs a plan is expected to reach. A pair counts less with each try, because it may be impossible.
    pub(super) fn promise(&self, allowed: &CoveragePoints) -> f64 {
        let tries = |pair| f64::from(self.tried.get(&pair).copied().unwrap_or_default());
        let new = pairs(allowed).filter(|pair| !self.reached.contains(pair));
        new.map(|pair| self.chance(pair.0) * self.chance(pair.1) / (1.0 + tries(pair))).sum()
    }

    /// By Laplace's rule of succession.
    fn chance(&self, coverage_point: CoveragePoint) -> f64 {
        let HitRate { hits, runs } = self.rates.get(&coverage_point).copied().unwrap_or_default();
        f64::from(hits + 1) / f64::from(runs + 2)
    }
}

/// The coverage points for which a run has the settings and the faults.
pub(super) fn allowed_by(GeneratedScenario { scenario, seed }: &GeneratedScenario) -> CoveragePoints {
    let plan = scenario.fault_plan(*seed);
    CoveragePoint::of_etcd().filter(|coverage_point| allows(scenario, &plan, *coverage_point)).collect()
}

fn allows(scenario: &Scenario, plan: &Plan, coverage_point: CoveragePoint) -> bool {
    let Scenario { cluster, load, .. } = scenario;
    let injects = |is_it: fn(&Inject) -> bool| plan.faults.iter().any(|fault| is_it(&fault.inject));
    let crashes = || injects(|inject| matches!(inject, Inject::Kill(_) | Inject::CrashLoop(_) | Inject::PowerLoss(_)));
    let is_low = |name: &str| cluster.flags.iter().filter_map(|flag| number_of(flag, name)).any(|number| number <= FEW_ENTRIES);
    let sends_snapshot = || is_low("--snapshot-count") && is_low(CATCH_UP) && injects(|inject| matches!(inject, Inject::Partition(_)));
    let watches = load.watches().is_some();
    let workload = load.workload_settings();
    let behaviours = workload.behaviours();
    match coverage_point {
        CoveragePoint::OneMember => cluster.members == 1,
        CoveragePoint::FiveMembers => cluster.members >= 5,
        CoveragePoint::CompetingCandidates => {
            cluster.members > 1 && cluster.flags.iter().any(|flag| flag == "--pre-vote=false") && injects(|_| true)
        }
        // It takes a trigger, which no generated fault has.
        CoveragePoint::VoterRestarted => false,
        CoveragePoint::DeposedLeader => {
            cluster.members > 1 && injects(|inject| matches!(inject, Inject::Pause(pause) if pause.target == Target::Leader))
        }
        CoveragePoint::LogOverwritten => injects(|inject| matches!(inject, Inject::Partition(cut) if cut.isolate == Some(Target::Leader))),
        CoveragePoint::InheritedBacklog => cluster.members > 1 && behaviours.writes_large_txns && injects(|_| true),
        CoveragePoint::WalCut => behaviours.writes_large_txns,
        CoveragePoint::WalRepaired => injects(|inject| matches!(inject, Inject::PowerLoss(_))),
        // The audit restarts every member.
        CoveragePoint::RestartFromSnapshot => is_low("--snapshot-count"),
        CoveragePoint::SnapshotInstalled => sends_snapshot(),
        CoveragePoint::SnapshotWithWatches => sends_snapshot() && watches,
        CoveragePoint::SnapshotWithLeases => sends_snapshot() && behaviours.exercises_leases,
        CoveragePoint::SnapshotWithRoles | CoveragePoint::SnapshotWithAlarms => sends_snapshot() && workload.manages_users(),
        // It takes a partition during `new_disk`, which no generated fault overlaps.
        CoveragePoint::SnapshotWithMembers => false,
        CoveragePoint::CompactionInterrupted => compacts(scenario) && is_low("--compaction-batch-limit") && crashes(),
        CoveragePoint::DefragmentationInBatches => defragments(scenario) && !compacts(scenario) && scenario.dataset.users > 10_000,
        CoveragePoint::DefragmentationInterrupted => {
            defragments(scenario) && load.housekeeping.defragment_every.0.as_millis() <= 100 && crashes()
        }
        CoveragePoint::WatchUnsynced | CoveragePoint::WatchInFuture => watches,
        CoveragePoint::WatchFarBehind | CoveragePoint::WatchBlocked => behaviours.watches_from_far_behind,
        CoveragePoint::WatchCompacted => watches && compacts(scenario),
        CoveragePoint::Learner => injects(|inject| matches!(inject, Inject::NewDisk(_))),
        CoveragePoint::RemovedWhileRunning => injects(|inject| matches!(inject, Inject::NewDisk(new) if new.remove_running)),
        CoveragePoint::WaiterGaveUp => behaviours.abandons_waits,
        // A hunt looks for bugs in etcd, so the situations of a sale don't steer it. The rest need settings that only `verify` has.
        _ => false,
    }
}

fn number_of(flag: &str, name: &str) -> Option<u32> {
    flag.strip_prefix(name)?.strip_prefix('=')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use CoveragePoint::{FiveMembers, Learner, OneMember, WalCut};

    use super::*;
    use crate::hunt::generate::generate;

    #[test]
    fn a_pair_promises_less_once_it_was_tried_and_nothing_once_it_was_reached() {
        let plan = [FiveMembers, Learner].into();
        let mut steering = Steering::default();
        let untried = steering.promise(&plan);
        steering.started(&plan);
        assert!(0.0 < steering.promise(&plan) && steering.promise(&plan) < untried);
        steering.ended(&plan, &plan);
        assert_eq!(steering.promise(&plan), 0.0);
    }

    #[test]
    fn a_plan_is_preferred_whose_like_has_reached_its_coverage_points() {
        let mut steering = Steering::default();
        steering.ended(&[OneMember, Learner, WalCut].into(), &[OneMember, Learner].into());
        assert!(steering.promise(&[FiveMembers, Learner].into()) > steering.promise(&[FiveMembers, WalCut].into()));
    }

    #[test]
    fn every_coverage_point_that_needs_no_directed_faults_is_allowed_by_some_generated_scenario() {
        let allowed: CoveragePoints = (1..=500).flat_map(|run| allowed_by(&generate(1, run).unwrap())).collect();
        let directed = [
            CoveragePoint::SnapshotWithMembers,
            CoveragePoint::VoterRestarted,
            CoveragePoint::PeriodicCompaction,
            CoveragePoint::RevisionCompaction,
            CoveragePoint::DefragmentationAtStart,
            CoveragePoint::CorruptionAlarm,
            CoveragePoint::LeaseCheckpoint,
            CoveragePoint::ProbedInIsolation,
            CoveragePoint::VoterAdded,
            CoveragePoint::UnsafeVoterRefused,
            CoveragePoint::SnapshotDuringCompaction,
            CoveragePoint::QuotaExceeded,
        ];
        assert_eq!(allowed, CoveragePoint::of_etcd().filter(|coverage_point| !directed.contains(coverage_point)).collect());
    }
}
