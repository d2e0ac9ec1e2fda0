//! The known defect that a finding resembles.
//!
//! Only defects count that the release has, that the scenario can meet, and whose canary shows the same kind of anomaly. Of several it is the one
//! whose canary has most in common with the scenario.

use std::collections::BTreeSet;

use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::known_defects::KnownDefect;

use super::features;
use crate::report::canary::is_shown_by;
use crate::scenario::types::{Canary, Scenario};
use crate::scenario::{self, CANARIES};

/// What a run exercised, to be compared with the canaries of the defects that it can have met.
pub struct Likeness {
    canaries: Vec<(&'static KnownDefect, Canary, BTreeSet<String>)>,
    exercised: BTreeSet<String>,
}

impl Likeness {
    /// Of a run of this scenario on this version of etcd.
    pub fn new(scenario: &Scenario, seed: u64, version: &str) -> Self {
        let with_defect = |mut other: Scenario| {
            let canary = other.canary.take()?;
            let defect =
                KnownDefect::named(&canary.defect).filter(|defect| defect.is_in(version) && features::can_meet(scenario, defect))?;
            Some((defect, canary, exercised(&other, seed)))
        };
        let parsed = CANARIES.iter().filter_map(|embedded| scenario::parse(embedded.name, embedded.text).ok());
        Self { canaries: parsed.filter_map(with_defect).collect(), exercised: exercised(scenario, seed) }
    }

    /// The defect that what a check found resembles most, if it resembles any. `all` are the findings of the run.
    pub fn nearest(&self, check: &str, kind: &str, all: &[Finding]) -> Option<&'static KnownDefect> {
        let alike = self.canaries.iter().filter(|(defect, canary, _)| is_shown_by(canary, defect, check, kind, all));
        let in_common = |other: &BTreeSet<String>| {
            let shared = self.exercised.intersection(other).count() as f64;
            shared / self.exercised.union(other).count().max(1) as f64
        };
        alike.max_by(|(_, _, one), (_, _, other)| in_common(one).total_cmp(&in_common(other))).map(|(defect, _, _)| *defect)
    }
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
    use super::*;

    fn nearest(change: &str, version: &str, check: &str, kind: &str) -> Option<&'static str> {
        let scenario = scenario::parse("a test", &format!("name = \"a\"\n{change}")).unwrap();
        Likeness::new(&scenario, 1, version).nearest(check, kind, &[]).map(|defect| defect.name)
    }

    #[test]
    fn a_finding_resembles_the_defect_whose_canary_shows_it() {
        assert_eq!(nearest("", "3.5.1", "watch", "bookmark_broken"), Some("etcd#15220"));
        assert_eq!(nearest("", "3.6.4", "watch", "bookmark_broken"), None, "that release is without it");
        assert_eq!(nearest("", "3.5.1", "ledger", "bookmark_broken"), None);
    }

    #[test]
    fn a_defect_that_the_scenario_cannot_meet_is_not_named() {
        assert_eq!(nearest("load.housekeeping.compact_every = \"1s\"", "3.5.1", "watch", "missed_event"), Some("etcd#18089"));
        assert_eq!(nearest("", "3.5.1", "watch", "missed_event"), None);
        assert_eq!(nearest("", "3.6.4", "replicas", "members_disagree"), None);
    }

    #[test]
    fn every_canary_can_meet_its_defect() {
        for embedded in CANARIES {
            let scenario = scenario::parse(embedded.name, embedded.text).unwrap();
            let defect = KnownDefect::named(&scenario.canary.as_ref().unwrap().defect).unwrap();
            assert!(features::can_meet(&scenario, defect), "{}", defect.name);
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
