//! Steering: which of the scenarios of a seed a hunt runs next.
//!
//! Bugs of etcd sit where two rare code paths meet. So a hunt prefers the scenario that is expected to reach most pairs of situations that no
//! run has reached together. A plan shows which situations it allows; how often it then reaches them is learned from the runs so far.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;

use super::draw::Drawn;
use super::features::{compacts, defragments};
use crate::fault::{Inject, Plan};
use crate::report::situations::Situation;
use crate::scenario::suite::CATCH_UP;
use crate::scenario::types::{Scenario, Workload};
use crate::scenario::units::Target;

/// With a threshold of up to so many entries, a run of a few seconds has snapshots.
const FEW_ENTRIES: u32 = 100;

pub(super) type Situations = BTreeSet<Situation>;
type Pair = (Situation, Situation);

pub(super) fn pairs(situations: &Situations) -> impl Iterator<Item = Pair> {
    situations.iter().copied().tuple_combinations()
}

/// What the runs of a hunt have tried and reached.
#[derive(Default)]
pub(super) struct Steering {
    reached: BTreeSet<Pair>,
    /// How many runs were started whose plans allow a pair.
    tried: BTreeMap<Pair, u32>,
    /// Of the finished runs whose plans allow a situation.
    rates: BTreeMap<Situation, HitRate>,
}

#[derive(Clone, Copy, Default)]
struct HitRate {
    hits: u32,
    runs: u32,
}

impl Steering {
    pub(super) fn started(&mut self, allowed: &Situations) {
        for pair in pairs(allowed) {
            *self.tried.entry(pair).or_default() += 1;
        }
    }

    pub(super) fn ended(&mut self, allowed: &Situations, reached: &Situations) {
        self.reached.extend(pairs(reached));
        for situation in allowed {
            let rate = self.rates.entry(*situation).or_default();
            rate.runs += 1;
            rate.hits += u32::from(reached.contains(situation));
        }
    }

    /// How many new pairs a plan is expected to reach. A pair counts less with each try, because it may be impossible.
    pub(super) fn promise(&self, allowed: &Situations) -> f64 {
        let tries = |pair| f64::from(self.tried.get(&pair).copied().unwrap_or_default());
        let new = pairs(allowed).filter(|pair| !self.reached.contains(pair));
        new.map(|pair| self.chance(pair.0) * self.chance(pair.1) / (1.0 + tries(pair))).sum()
    }

    /// By Laplace's rule of succession.
    fn chance(&self, situation: Situation) -> f64 {
        let HitRate { hits, runs } = self.rates.get(&situation).copied().unwrap_or_default();
        f64::from(hits + 1) / f64::from(runs + 2)
    }
}

/// The situations for which a run has the settings and the faults.
pub(super) fn allowed_by(Drawn { scenario, seed }: &Drawn) -> Situations {
    let plan = scenario.fault_plan(*seed);
    Situation::all().filter(|situation| allows(scenario, &plan, *situation)).collect()
}

fn allows(scenario: &Scenario, plan: &Plan, situation: Situation) -> bool {
    let Scenario { cluster, load, .. } = scenario;
    let injects = |is_it: fn(&Inject) -> bool| plan.faults.iter().any(|fault| is_it(&fault.inject));
    let crashes = || injects(|inject| matches!(inject, Inject::Kill(_) | Inject::CrashLoop(_) | Inject::PowerLoss(_)));
    let is_low = |name: &str| cluster.flags.iter().filter_map(|flag| number_of(flag, name)).any(|number| number <= FEW_ENTRIES);
    let sends_snapshot = || is_low("--snapshot-count") && is_low(CATCH_UP) && injects(|inject| matches!(inject, Inject::Partition(_)));
    let watches = load.watches().is_some();
    let writes_much = matches!(&load.workload, Workload::Kv(kv) if kv.txn > 0 && kv.val_size * kv.txn_ops > 100_000);
    match situation {
        Situation::OneMember => cluster.members == 1,
        Situation::FiveMembers => cluster.members >= 5,
        Situation::CompetingCandidates => {
            cluster.members > 1 && cluster.flags.iter().any(|flag| flag == "--pre-vote=false") && injects(|_| true)
        }
        // It takes a trigger, which no drawn fault has.
        Situation::VoterRestarted => false,
        Situation::DeposedLeader => {
            cluster.members > 1 && injects(|inject| matches!(inject, Inject::Pause(pause) if pause.target == Target::Leader))
        }
        Situation::LogOverwritten => injects(|inject| matches!(inject, Inject::Partition(cut) if cut.isolate == Some(Target::Leader))),
        Situation::InheritedBacklog => cluster.members > 1 && writes_much && injects(|_| true),
        Situation::WalCut => writes_much,
        Situation::WalRepaired => injects(|inject| matches!(inject, Inject::PowerLoss(_))),
        // The audit restarts every member.
        Situation::RestartFromSnapshot => is_low("--snapshot-count"),
        Situation::SnapshotInstalled => sends_snapshot(),
        Situation::SnapshotWithWatches => sends_snapshot() && watches,
        Situation::SnapshotWithLeases => {
            sends_snapshot() && matches!(load.workload, Workload::Api(_) | Workload::Auth(_) | Workload::Coordination(_))
        }
        Situation::SnapshotWithRoles | Situation::SnapshotWithAlarms => sends_snapshot() && load.workload.manages_users(),
        // It takes a partition during `new_disk`, which no drawn fault overlaps.
        Situation::SnapshotWithMembers => false,
        Situation::CompactionInterrupted => compacts(scenario) && is_low("--compaction-batch-limit") && crashes(),
        Situation::DefragmentationInBatches => defragments(scenario) && !compacts(scenario) && scenario.dataset.users > 10_000,
        Situation::DefragmentationInterrupted => {
            defragments(scenario) && load.housekeeping.defragment_every.0.as_millis() <= 100 && crashes()
        }
        Situation::WatchUnsynced | Situation::WatchInFuture => watches,
        Situation::WatchFarBehind | Situation::WatchBlocked => matches!(&load.workload, Workload::Api(api) if api.watch_back_max > 1_000),
        Situation::WatchCompacted => watches && compacts(scenario),
        Situation::Learner => injects(|inject| matches!(inject, Inject::NewDisk(_))),
        Situation::RemovedWhileRunning => injects(|inject| matches!(inject, Inject::NewDisk(new) if new.remove_running)),
        Situation::WaiterGaveUp => matches!(load.workload, Workload::Coordination(_)),
    }
}

fn number_of(flag: &str, name: &str) -> Option<u32> {
    flag.strip_prefix(name)?.strip_prefix('=')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use Situation::{FiveMembers, Learner, OneMember, WalCut};

    use super::*;
    use crate::hunt::draw::draw;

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
    fn a_plan_is_preferred_whose_like_has_reached_its_situations() {
        let mut steering = Steering::default();
        steering.ended(&[OneMember, Learner, WalCut].into(), &[OneMember, Learner].into());
        assert!(steering.promise(&[FiveMembers, Learner].into()) > steering.promise(&[FiveMembers, WalCut].into()));
    }

    #[test]
    fn every_situation_that_needs_no_directed_faults_is_allowed_by_some_drawn_scenario() {
        let allowed: Situations = (1..=500).flat_map(|run| allowed_by(&draw(1, run).unwrap())).collect();
        let directed = [Situation::SnapshotWithMembers, Situation::VoterRestarted];
        assert_eq!(allowed, Situation::all().filter(|situation| !directed.contains(situation)).collect());
    }
}
