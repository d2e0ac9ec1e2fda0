//! The configurations of `verify`: seeded combinations of the settings that switch code paths in etcd.
//!
//! There are far too many combinations to try them all, but most bugs need only one or two settings. So each run gets the combination that
//! adds the most values, and then the most *pairs* of values, to what the runs before it have tried.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter::repeat_with;

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IndexedRandom as _;
use ticketcd_report::configurations::{Setting, pairs};

use super::Scenario;
use super::types::Cluster;

/// How many random combinations are compared for each run.
const CANDIDATES: usize = 64;

/// In the first pass through the suite, a setting that makes a run much slower must add this many pairs to be chosen. That gives each such
/// setting about two runs, and keeps the pass within its time. Later passes cover the remaining pairs.
const PRICE_OF_SLOW_SETTING: usize = 7;

/// etcd once assumed that no WAL entry exceeds 10 MiB, and gRPC limits a message to 4 MiB by default.
const RAISED_LIMITS: [&str; 2] = ["--max-request-bytes=11534336", "--max-txn-ops=1024"];

/// Chooses the configuration of each run in turn.
pub struct Configurator {
    /// The feature gates of the release, each with its default.
    gates: Vec<(String, bool)>,
    tried: BTreeSet<Setting>,
    covered: BTreeSet<(Setting, Setting)>,
    possible: BTreeSet<(Setting, Setting)>,
}

impl Configurator {
    pub fn new(gates: Vec<(String, bool)>) -> Self {
        Self { gates, tried: BTreeSet::new(), covered: BTreeSet::new(), possible: BTreeSet::new() }
    }

    /// How many pairs of settings the runs so far could have had.
    pub fn possible_pairs(&self) -> usize {
        self.possible.len()
    }

    /// Gives a scenario its configuration, and returns that. Flags that the scenario already has take precedence.
    pub fn configure(&mut self, scenario: &mut Scenario, is_first_pass: bool, random: &mut impl Rng) -> Vec<Setting> {
        let choices = self.choices(scenario, is_first_pass);
        self.possible.extend(pairs(&choices.concat()).filter(|(one, other)| one.name != other.name && !conflict(one, other)));

        let sample = || choices.iter().filter_map(|values| values.choose(random).cloned()).collect_vec();
        let is_valid = |settings: &Vec<Setting>| !settings.iter().tuple_combinations().any(|(one, other)| conflict(one, other));
        let price = if is_first_pass { PRICE_OF_SLOW_SETTING } else { 0 };
        let merit = |settings: &Vec<Setting>| {
            let new_pairs = pairs(settings).filter(|pair| !self.covered.contains(pair)).count();
            let slow = settings.iter().filter(|setting| is_slow(setting)).count();
            let new_values = settings.iter().filter(|setting| !self.tried.contains(setting)).count();
            (new_values, new_pairs.cast_signed() - (price * slow).cast_signed(), Reverse(slow))
        };
        let settings = repeat_with(sample).filter(is_valid).take(CANDIDATES).max_by_key(merit).unwrap_or_default();
        self.tried.extend(settings.iter().cloned());
        self.covered.extend(pairs(&settings));

        let flags = settings.iter().flat_map(|setting| apply(setting, scenario)).collect_vec();
        scenario.cluster.flags.splice(0..0, flags);
        settings
    }

    /// The values that each setting can have in this scenario.
    fn choices(&self, scenario: &Scenario, is_first_pass: bool) -> Vec<Vec<Setting>> {
        let of = |name: &str, values: &[(&str, bool)]| {
            values.iter().filter(|(_, is_possible)| *is_possible).map(|(value, _)| Setting::new(name, value)).collect_vec()
        };
        let Scenario { cluster, faults, load, .. } = scenario;
        let flags = cluster.flags_by_new_names();
        let is_unset = |flag: &str| !flags.iter().any(|own| own.contains(flag));
        let restores = faults.iter().any(|fault| fault.inject.restores());
        let fits = |members: &u8| {
            let resized = || Scenario { cluster: Cluster { members: *members, ..cluster.clone() }, ..scenario.clone() };
            *members == cluster.members || (scenario.verify.any_size && resized().check_faults().is_ok())
        };
        let members = (1..=5).filter(fits).collect_vec();
        // Without its strict check, etcd would skip what makes growing from one member special.
        let can_grow = members != [1] && !restores && is_unset("--strict-reconfig-check");
        // Members keep simple tokens in memory, so a run about users has more to find with them.
        let keeps_simple_tokens = cluster.auth && is_first_pass;
        let (may_be_simple, may_be_jwt) = match cluster.flag::<String>("--auth-token") {
            Some(tokens) => (!tokens.starts_with("jwt"), tokens.starts_with("jwt")),
            None => (true, !keeps_simple_tokens),
        };
        let mut choices = vec![
            of("workload", &[(load.workload.name(), true)]),
            members.iter().map(|members| Setting::new("members", &members.to_string())).collect(),
            of("grown", &[(Setting::OFF, true), (Setting::ON, can_grow)]),
            of("auth", &[(Setting::OFF, !cluster.auth), ("simple", may_be_simple && !restores), ("JWT", may_be_jwt)]),
            of("TLS", &[(Setting::OFF, true), (Setting::ON, true)]),
            of("gateway", &[(Setting::OFF, true), (Setting::ON, is_unset("--enable-grpc-gateway"))]),
            of("limits", &[(Setting::DEFAULT, true), ("raised", is_unset("--max-request-bytes"))]),
        ];
        let flipped = |is_on: bool| if is_on { "false" } else { "true" };
        choices.extend(self.gates.iter().map(|(gate, is_on)| of(gate, &[(Setting::DEFAULT, true), (flipped(*is_on), is_unset(gate))])));
        choices
    }
}

fn is_slow(Setting { name, value }: &Setting) -> bool {
    matches!(
        (name.as_str(), value.as_str()),
        ("members", "4" | "5") | ("grown" | "TLS", Setting::ON) | ("limits", "raised") | ("InitialCorruptCheck", "true")
    )
}

/// Whether etcd cannot have both settings.
fn conflict(one: &Setting, other: &Setting) -> bool {
    let has = |name, value| [one, other].contains(&&Setting::new(name, value));
    (has("grown", Setting::ON) && has("members", "1"))
        || (has("LeaseCheckpointPersist", "true") && has("LeaseCheckpoint", Setting::DEFAULT))
}

/// Puts a setting into a scenario, and returns the flags that it needs.
fn apply(setting: &Setting, Scenario { cluster, .. }: &mut Scenario) -> Vec<String> {
    let mut flags = Vec::new();
    match (setting.name.as_str(), setting.value.as_str()) {
        ("workload", _) | (_, Setting::OFF | Setting::DEFAULT) => {}
        ("members", members) => cluster.members = members.parse().unwrap_or(cluster.members),
        ("grown", _) => cluster.grows = true,
        ("auth", tokens) => (cluster.auth, cluster.jwt) = (true, tokens == "JWT"),
        ("TLS", _) => cluster.tls = true,
        ("gateway", _) => flags.push("--enable-grpc-gateway=true".to_owned()),
        ("limits", _) => flags.extend(RAISED_LIMITS.map(str::to_owned)),
        (gate, value) => {
            flags.push(format!("--feature-gates={gate}={value}"));
            // By default, the first comparison of hashes would come after the run has ended.
            flags.extend((gate == "CompactHashCheck").then(|| "--compact-hash-check-time=2s".to_owned()));
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;
    use crate::scenario::load;
    use crate::scenario::suite::{is_varied, names};
    use crate::scenario::types::RunsOn;
    use crate::scenario::validate::validate;

    /// Configures the suite a number of times, and returns the configurator with the scenarios of the last pass.
    fn configured(passes: u32, seed: u64) -> (Configurator, Vec<Scenario>) {
        configured_with(&[], passes, seed)
    }

    fn configured_with(flags: &[&str], passes: u32, seed: u64) -> (Configurator, Vec<Scenario>) {
        let gates = ["LeaseCheckpoint", "LeaseCheckpointPersist", "InitialCorruptCheck", "A", "B", "C", "D", "E", "F"];
        let mut configurator = Configurator::new(gates.map(|gate| (gate.to_owned(), false)).into());
        let names = names(&[RunsOn::Any, RunsOn::Local]).unwrap();
        let mut suite = names.into_iter().map(|name| load(name, &[]).unwrap()).filter(is_varied).collect_vec();
        suite.iter_mut().for_each(|scenario| scenario.cluster.flags.extend(flags.iter().map(ToString::to_string)));
        let mut scenarios = Vec::new();
        for pass in 0..passes {
            scenarios.clone_from(&suite);
            let mut random = stream(seed, "configurations", pass);
            scenarios.iter_mut().for_each(|scenario| drop(configurator.configure(scenario, pass == 0, &mut random)));
        }
        (configurator, scenarios)
    }

    #[test]
    fn every_configuration_is_valid_and_follows_from_the_seed() {
        let (_, scenarios) = configured(1, 1);
        scenarios.iter().for_each(|scenario| assert_eq!(validate(scenario), Ok(()), "{}", scenario.name));
        assert!(scenarios == configured(1, 1).1 && scenarios != configured(1, 2).1);
    }

    #[test]
    fn one_pass_has_every_value_and_each_kind_of_token_where_leases_expire() {
        for seed in 0..3 {
            let (Configurator { possible, covered, .. }, _) = configured(1, seed);
            let values =
                |pairs: &BTreeSet<(Setting, Setting)>| pairs.iter().flat_map(|(one, other)| [one.clone(), other.clone()]).collect();
            let [possible_values, covered_values]: [BTreeSet<Setting>; 2] = [&possible, &covered].map(values);
            assert_eq!(possible_values, covered_values);
            for tokens in ["simple", "JWT"] {
                assert!(covered.contains(&(Setting::new("auth", tokens), Setting::new("workload", "api"))), "{tokens} with seed {seed}");
            }
        }
    }

    #[test]
    fn no_setting_contradicts_a_flag_of_the_user() {
        let is_tried = |flag, name, value| configured_with(&[flag], 1, 1).0.tried.contains(&Setting::new(name, value));
        assert_eq!(["simple", "JWT"].map(|tokens| is_tried("--auth-token=simple", "auth", tokens)), [true, false]);
        assert_eq!(["simple", "JWT"].map(|tokens| is_tried("--auth-token=jwt,priv-key=k", "auth", tokens)), [false, true]);
        assert!(!is_tried("--experimental-enable-lease-checkpoint=false", "LeaseCheckpointPersist", "true"));
    }

    #[test]
    fn five_passes_cover_every_pair() {
        // A workload that only one run has needs a pass for each number of members.
        let (Configurator { possible, covered, .. }, _) = configured(5, 1);
        assert_eq!(&possible ^ &covered, BTreeSet::new());
    }
}
