//! Names of what a scenario exercises, so that a hunt can report its coverage.

use std::collections::BTreeSet;

use itertools::Itertools;
use ticketcd_judge::known_bugs::{Condition, KnownBug};
use ticketcd_testbed::fault::{Disk, DiskTrouble, Inject, Plan, PlannedFault};
use ticketcd_testbed::testbed::NameOrder;

use crate::scenario::types::{Arrivals, Load, Pinning, ReadMode, Retry, Scenario};

/// What is known only after a run: some orders were refused because nothing was left.
pub const SOLD_OUT: &str = "sold out";

/// The name of something, and whether a scenario with its plan exercises it.
type Feature = (&'static str, fn(&Scenario, &Plan) -> bool);

/// Everything that is counted beside members, strategies and faults.
pub const ALL: [Feature; 25] = [
    ("closed model", |scenario, _| matches!(scenario.load.arrivals, Arrivals::Closed(_))),
    ("open model", |scenario, _| !matches!(scenario.load.arrivals, Arrivals::Closed(_))),
    ("one buyer", |scenario, _| scenario.load.buyers == 1),
    ("100 buyers or more", |scenario, _| scenario.load.buyers >= 100),
    ("stale reads", |scenario, _| [scenario.load.strategy.read(), scenario.load.queries.read].contains(&ReadMode::Serializable)),
    ("retry same-guard", |scenario, _| scenario.load.strategy.retry() == Retry::SameCompare),
    ("retry blind", |scenario, _| scenario.load.strategy.retry() == Retry::Blind),
    ("balanced", |scenario, _| scenario.load.members == Pinning::Balanced),
    ("failover", |scenario, _| scenario.load.members == Pinning::Failover),
    (SOLD_OUT, |_, _| false),
    ("search", |scenario, _| scenario.load.mix.search > 0),
    ("orders", |scenario, _| scenario.load.mix.orders > 0),
    ("revenue", |scenario, _| scenario.load.mix.revenue > 0),
    ("range_guard", |scenario, _| scenario.load.mix.range_compare > 0),
    ("cancel", |scenario, _| scenario.load.mix.cancel > 0),
    ("watches", |scenario, _| scenario.load.watches().is_some()),
    ("100 watches or more", |scenario, _| scenario.load.watches().is_some_and(|watches| watches.open_max >= 100)),
    ("compaction", |scenario, _| compacts(scenario)),
    ("compaction every 100 ms", |scenario, _| compacts(scenario) && scenario.load.housekeeping.compact_every.0.as_millis() <= 100),
    ("one revision kept", |scenario, _| compacts(scenario) && scenario.load.housekeeping.keep_revisions == 1),
    ("defragmentation", |scenario, _| defragments(scenario)),
    ("snapshot-count 20", |scenario, _| scenario.cluster.flags.iter().any(|flag| flag == "--snapshot-count=20")),
    ("no fault", |_, plan| plan.faults.is_empty()),
    ("overlapping faults", |_, plan| overlap(&plan.faults)),
    ("watches and compaction", |scenario, _| scenario.load.watches().is_some() && compacts(scenario)),
];

/// What a scenario and its plan exercise.
pub fn of(scenario: &Scenario, plan: &Plan) -> BTreeSet<String> {
    ALL.iter().filter(|(_, is_exercised)| is_exercised(scenario, plan)).map(|(name, _)| (*name).to_owned()).collect()
}

/// Whether a run of this scenario can meet a bug. Where it cannot, a violation has another cause.
pub fn can_meet(scenario: &Scenario, bug: &KnownBug) -> bool {
    bug.needs.iter().all(|condition| match condition {
        Condition::OneMember => scenario.cluster.members == 1,
        Condition::SeveralMembers => scenario.cluster.members > 1,
        Condition::Compaction => compacts(scenario),
        Condition::Defragmentation => defragments(scenario),
        Condition::EarlierReads => scenario.load.workload_settings().behaviours().reads_old_revisions_in_writes,
        Condition::Pause => injected(scenario).any(|inject| {
            matches!(inject, Inject::Pause(_) | Inject::SlowCpu(_) | Inject::Disk(Disk { trouble: DiskTrouble::SlowSync(_), .. }))
        }),
        Condition::PowerCut => injected(scenario).any(|inject| matches!(inject, Inject::PowerLoss(_))),
        Condition::UnorderedNames => {
            injected(scenario).any(|inject| matches!(inject, Inject::PowerLoss(cut) if cut.names == NameOrder::Unordered))
        }
    })
}

/// The faults that a run of a scenario may inject.
fn injected(scenario: &Scenario) -> impl Iterator<Item = &Inject> {
    scenario.faults.iter().map(|fault| &fault.inject).chain(scenario.random_faults.iter().flat_map(|random| &random.pool))
}

pub(super) fn defragments(scenario: &Scenario) -> bool {
    !scenario.load.housekeeping.defragment_every.0.is_zero()
}

pub(super) fn compacts(scenario: &Scenario) -> bool {
    !scenario.load.housekeeping.compact_every.0.is_zero()
}

/// Whether a fault is due before one before it is healed.
fn overlap(faults: &[PlannedFault]) -> bool {
    faults.iter().array_combinations().any(|[earlier, later]| earlier.heal_due() > later.due)
}

/// The operations of a load with their shares in percent, the largest first. A share below one percent is named as one.
pub fn mix(load: &Load) -> Vec<(String, u32)> {
    let weights = load.workload_settings().weights();
    let total: u64 = weights.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let share = |weight: u32| (u64::from(weight) * 100 / total.max(1)).max(1) as u32;
    let shares = weights.into_iter().filter(|(_, weight)| *weight > 0).map(|(name, weight)| (name.to_owned(), share(weight)));
    shares.sorted_by_key(|(_, share)| std::cmp::Reverse(*share)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::generate::generate;
    use super::*;
    use crate::scenario::types::Mix;

    #[test]
    fn the_table_lists_every_feature_and_every_feature_is_generated() {
        let mut seen = BTreeSet::from([SOLD_OUT.to_owned()]);
        for index in 1..=400 {
            let generated = generate(1, index).unwrap();
            seen.extend(of(&generated.scenario, &generated.scenario.fault_plan(generated.seed)));
        }
        assert_eq!(seen, ALL.iter().map(|(name, _)| (*name).to_owned()).collect());
    }

    #[test]
    fn shares_of_a_mix_stand_in_order() {
        let mix_of_shop = Mix { purchase: 30, cancel: 1, watcher: 169, ..Mix::default() };
        let shares = mix(&Load { mix: mix_of_shop, ..Load::default() });
        assert_eq!(shares, [("watch".to_owned(), 84), ("purchase".to_owned(), 15), ("cancel".to_owned(), 1)]);
    }
}
