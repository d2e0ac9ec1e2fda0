//! The known bug that a finding resembles.
//!
//! Only bugs count that the release has, that the scenario can meet, and whose canary shows the same kind of anomaly. Of several it is the one
//! whose canary has most in common with the scenario.

use std::collections::BTreeSet;

use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_report::RunResult;
use ticketcd_report::canary::is_shown_by;

use super::features;
use crate::scenario::{Scenario, canaries};

/// The bug that what a check found in a run of this scenario resembles most, if it resembles any.
pub fn nearest(scenario: &Scenario, result: &RunResult, check: &str, kind: &str) -> Option<&'static KnownBug> {
    let own = exercised(scenario, result.seed);
    let likeness = |other: &Scenario| {
        let canary = other.canary.as_ref()?;
        let bug = KnownBug::named(&canary.bug)?;
        let is_possible = result.etcd.release().is_some_and(|release| bug.is_in(release)) && features::can_meet(scenario, bug);
        // Any other run withholds the requests that such a canary generates.
        let is_possible = is_possible && (other.cluster.generated_requests.is_none() || other.name == scenario.name);
        let theirs = exercised(other, result.seed);
        let in_common = own.intersection(&theirs).count() as f64 / own.union(&theirs).count().max(1) as f64;
        (is_possible && is_shown_by(canary, bug, check, kind, &result.checks)).then_some((bug, in_common))
    };
    canaries().iter().filter_map(likeness).max_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(bug, _)| bug)
}

/// The names of everything that a run exercises.
fn exercised(scenario: &Scenario, seed: u64) -> BTreeSet<String> {
    let plan = scenario.fault_plan(seed);
    let mut names = features::of(scenario, &plan);
    names.extend(plan.faults.iter().map(|fault| fault.inject.name().to_owned()));
    names.extend((scenario.cluster.members == 1).then(|| "one member".to_owned()));
    names.insert(scenario.load.subject().to_owned());
    names
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;
    use ticketcd_report::build::describe;

    use super::*;
    use crate::scenario::{self, CANARIES};

    fn nearest(change: &str, version: &str, check: &str, kind: &str) -> Option<&'static str> {
        let scenario = scenario::parse("a test", &format!("name = \"a\"\n{change}")).unwrap();
        let mut result = describe(RunInfo { seed: 1, ..RunInfo::default() });
        result.etcd.version = version.to_owned();
        super::nearest(&scenario, &result, check, kind).map(|bug| bug.name)
    }

    #[test]
    fn a_finding_resembles_the_bug_whose_canary_shows_it() {
        assert_eq!(nearest("", "3.5.1", "watch", "bookmark_broken"), Some("etcd#15220"));
        assert_eq!(nearest("", "3.6.4", "watch", "bookmark_broken"), None, "that release is without it");
        assert_eq!(nearest("", "3.5.1", "ledger", "bookmark_broken"), None);
    }

    #[test]
    fn a_bug_that_the_scenario_cannot_meet_is_not_named() {
        assert_eq!(nearest("load.housekeeping.compact_every = \"1s\"", "3.5.1", "watch", "missed_event"), Some("etcd#18089"));
        assert_eq!(nearest("", "3.5.1", "watch", "missed_event"), None);
        assert_eq!(nearest("", "3.6.4", "replicas", "members_disagree"), None);
    }

    #[test]
    fn every_canary_can_meet_its_bug() {
        for embedded in CANARIES {
            let scenario = scenario::parse(embedded.name, embedded.text).unwrap();
            let bug = KnownBug::named(&scenario.canary.as_ref().unwrap().bug).unwrap();
            assert!(features::can_meet(&scenario, bug), "{}", bug.name);
        }
    }

    #[test]
    fn what_was_exercised_decides_between_several() {
        let defragmented = "load.housekeeping.defragment_every = \"1s\"\nload.workload.kv = {}\n[[fault]]\nat = \"1s\"\ninject.kill = { target = \"leader\" }\n";
        assert_eq!(nearest(defragmented, "3.5.1", "replicas", "members_disagree"), Some("etcd#14685"));
        assert_eq!(nearest("load.mix = { purchase = 1, range_guard = 1 }", "3.5.1", "replicas", "members_disagree"), Some("etcd#13766"));
        assert_eq!(nearest("load.strategy = \"quoted\"", "3.5.1", "replicas", "members_disagree"), Some("etcd#18667"));
    }
}
