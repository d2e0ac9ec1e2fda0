//! The configurations of `verify`: seeded combinations of the settings that switch code paths in etcd.
//!
//! There are far too many combinations to try them all, but most bugs need only one or two settings. So each run gets the combination that
//! adds the most values, and then the most *pairs* of values, to what the runs before it have tried.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::iter::repeat_with;

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IndexedRandom as _;
use ticketcd_report::configurations::Setting;
use ticketcd_testbed::release::Version;
use ticketcd_testbed::testbed::JwtMethod;

use super::Scenario;
use super::types::Cluster;

/// How many random combinations are compared for each run.
const CANDIDATES: usize = 64;

/// In the first pass through the suite, a setting that makes a run much slower must add this many pairs to be chosen. That gives each such
/// setting about two runs, and keeps the pass within its time. Later passes cover the remaining pairs.
const PRICE_OF_SLOW_SETTING: usize = 7;

const GATEWAY: &str = "--enable-grpc-gateway";
const CORRUPTION_CHECK: &str = "--corrupt-check-time";

/// The first release that signs tokens with Ed25519 keys.
const HAS_ED25519: Version = Version::new(3, 6, 0);

/// etcd once assumed that no WAL entry exceeds 10 MiB, and gRPC limits a message to 4 MiB by default.
const RAISED_LIMITS: [&str; 2] = ["--max-request-bytes=11534336", "--max-txn-ops=1024"];

/// A numeric flag, and a value that makes common what is rare with etcd's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Number {
    name: &'static str,
    flag: &'static str,
    low: u32,
}

const NUMBERS: [Number; 2] = [
    // A member sleeps after each batch, so its compactions last long enough for other things to happen meanwhile.
    Number { name: "compaction batch", flag: "--compaction-batch-limit", low: 20 },
    Number { name: "WAL files", flag: "--max-wals", low: 1 },
];

/// How many combinations are generated at most. The user's flags can leave none that is valid.
const SAMPLES_MAX: usize = 64 * CANDIDATES;

/// One of the things that are varied, with its value in a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Choice {
    Workload(&'static str),
    Members(u8),
    Grown(bool),
    Auth(Option<Tokens>),
    Tls(bool),
    Gateway(bool),
    RaisedLimits(bool),
    CorruptionCheck(bool),
    Number { number: Number, is_low: bool },
    Gate { name: String, is_on: bool, is_default: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tokens {
    Simple,
    Jwt,
}

/// Chooses the configuration of each run in turn.
pub struct Configurator {
    /// The feature gates of the release, each with its default.
    gates: Vec<(String, bool)>,
    /// The runs with JWT tokens take these in turn. No other setting depends on them, so they are in no pair.
    jwt_methods: VecDeque<JwtMethod>,
    tried: BTreeSet<Choice>,
    covered: BTreeSet<(Choice, Choice)>,
    possible: BTreeSet<(Choice, Choice)>,
}

impl Configurator {
    pub fn new(gates: Vec<(String, bool)>, version: &str) -> Self {
        let mut jwt_methods = VecDeque::from([JwtMethod::Rsa, JwtMethod::Ecdsa, JwtMethod::Ed25519, JwtMethod::Hmac]);
        jwt_methods
            .retain(|method| *method != JwtMethod::Ed25519 || Version::reported(version).is_some_and(|release| release >= HAS_ED25519));
        Self { gates, jwt_methods, tried: BTreeSet::new(), covered: BTreeSet::new(), possible: BTreeSet::new() }
    }

    /// How many pairs of settings the runs so far could have had.
    pub fn possible_pairs(&self) -> usize {
        self.possible.len()
    }

    /// Gives a scenario its configuration, and returns that. Flags that the scenario already has take precedence.
    pub fn configure(&mut self, scenario: &mut Scenario, is_first_pass: bool, random: &mut impl Rng) -> Vec<Setting> {
        let choices = self.choices(scenario, is_first_pass);
        for [values, others] in choices.iter().array_combinations() {
            let combined = values.iter().cartesian_product(others).filter(|(one, other)| !conflict(one, other));
            self.possible.extend(combined.map(pair));
        }

        let sample = || choices.iter().filter_map(|values| values.choose(random).cloned()).collect_vec();
        let is_valid = |chosen: &Vec<Choice>| !chosen.iter().array_combinations().any(|[one, other]| conflict(one, other));
        let price = if is_first_pass { PRICE_OF_SLOW_SETTING } else { 0 };
        let merit = |chosen: &Vec<Choice>| {
            let new_pairs = pairs(chosen).filter(|pair| !self.covered.contains(pair)).count();
            let slow = chosen.iter().filter(|choice| choice.is_slow()).count();
            let new_values = chosen.iter().filter(|choice| !self.tried.contains(choice)).count();
            (new_values, new_pairs.cast_signed() - (price * slow).cast_signed(), Reverse(slow))
        };
        let chosen = repeat_with(sample).take(SAMPLES_MAX).filter(is_valid).take(CANDIDATES).max_by_key(merit).unwrap_or_default();
        self.tried.extend(chosen.iter().cloned());
        self.covered.extend(pairs(&chosen));

        let flags = chosen.iter().flat_map(|choice| choice.apply(&mut scenario.cluster)).collect_vec();
        scenario.cluster.flags.splice(0..0, flags);
        if scenario.cluster.jwt {
            scenario.cluster.jwt_method = self.jwt_methods.front().copied();
            self.jwt_methods.rotate_left(1);
        }
        chosen.iter().map(Choice::setting).collect()
    }

    /// The values that each setting can have in this scenario. A setting that a flag decides has only the flag's value.
    fn choices(&self, scenario: &Scenario, is_first_pass: bool) -> Vec<Vec<Choice>> {
        let possible = |values: &[(Choice, bool)]| {
            values.iter().filter(|(_, is_possible)| *is_possible).map(|(choice, _)| choice.clone()).collect_vec()
        };
        let Scenario { cluster, faults, load, .. } = scenario;
        let flags = cluster.flags_by_new_names();
        let is_unset = |flag: &str| !flags.iter().any(|own| own.starts_with(flag));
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
        // Limits that a flag sets are neither etcd's defaults nor the raised ones, so they count as neither.
        let has_free_limits = is_unset("--max-request-bytes") && is_unset("--max-txn-ops");
        let switch = |set: Option<bool>, default: bool| set.map_or_else(|| vec![default, !default], |is_on| vec![is_on]).into_iter();
        let has_free_check = is_unset(CORRUPTION_CHECK);
        let mut choices = vec![
            vec![Choice::Workload(load.workload.name())],
            members.into_iter().map(Choice::Members).collect(),
            possible(&[(Choice::Grown(false), true), (Choice::Grown(true), can_grow)]),
            possible(&[
                (Choice::Auth(None), !cluster.auth),
                (Choice::Auth(Some(Tokens::Simple)), may_be_simple && !restores),
                (Choice::Auth(Some(Tokens::Jwt)), may_be_jwt),
            ]),
            vec![Choice::Tls(false), Choice::Tls(true)],
            switch(cluster.switch(GATEWAY), false).map(Choice::Gateway).collect(),
            possible(&[(Choice::RaisedLimits(false), has_free_limits), (Choice::RaisedLimits(true), has_free_limits)]),
            possible(&[(Choice::CorruptionCheck(false), has_free_check), (Choice::CorruptionCheck(true), has_free_check)]),
        ];
        for number in NUMBERS.into_iter().filter(|number| is_unset(number.flag)) {
            choices.push([false, true].map(|is_low| Choice::Number { number, is_low }).into());
        }
        for (name, default) in &self.gates {
            let gate = |is_on| Choice::Gate { name: name.clone(), is_on, is_default: is_on == *default };
            choices.push(switch(cluster.gate(name), *default).map(gate).collect());
        }
        choices
    }
}

fn pair((one, other): (&Choice, &Choice)) -> (Choice, Choice) {
    (one.min(other).clone(), one.max(other).clone())
}

fn pairs(chosen: &[Choice]) -> impl Iterator<Item = (Choice, Choice)> {
    chosen.iter().array_combinations().map(|[one, other]| pair((one, other)))
}

/// Whether etcd cannot have both settings.
fn conflict(one: &Choice, other: &Choice) -> bool {
    let excludes = |one: &Choice, other: &Choice| {
        matches!((one, other), (Choice::Grown(true), Choice::Members(1)))
            || (one.is_gate("LeaseCheckpointPersist", true) && other.is_gate("LeaseCheckpoint", false))
    };
    excludes(one, other) || excludes(other, one)
}

impl Choice {
    fn is_gate(&self, gate: &str, value: bool) -> bool {
        matches!(self, Self::Gate { name, is_on, .. } if name == gate && *is_on == value)
    }

    fn is_slow(&self) -> bool {
        matches!(self, Self::Members(4..) | Self::Grown(true) | Self::Tls(true) | Self::RaisedLimits(true))
            || self.is_gate("InitialCorruptCheck", true)
    }

    /// Puts it into a cluster's settings, and returns the flags that it needs.
    fn apply(&self, cluster: &mut Cluster) -> Vec<String> {
        let mut flags = Vec::new();
        match self {
            Self::Members(members) => cluster.members = *members,
            Self::Grown(true) => cluster.grows = true,
            Self::Auth(Some(tokens)) => (cluster.auth, cluster.jwt) = (true, *tokens == Tokens::Jwt),
            Self::Tls(true) => cluster.tls = true,
            Self::Gateway(true) => flags.push(format!("{GATEWAY}=true")),
            Self::RaisedLimits(true) => flags.extend(RAISED_LIMITS.map(str::to_owned)),
            Self::CorruptionCheck(true) => flags.push(format!("{CORRUPTION_CHECK}=2s")),
            Self::Number { number, is_low: true } => flags.push(format!("{}={}", number.flag, number.low)),
            Self::Gate { name, is_on, is_default: false } => {
                flags.push(format!("--feature-gates={name}={is_on}"));
                // By default, the first comparison of hashes would come after the run has ended.
                flags.extend(self.is_gate("CompactHashCheck", true).then(|| "--compact-hash-check-time=2s".to_owned()));
            }
            Self::Workload(_)
            | Self::Grown(false)
            | Self::Auth(None)
            | Self::Tls(false)
            | Self::Gateway(false)
            | Self::RaisedLimits(false)
            | Self::CorruptionCheck(false)
            | Self::Number { is_low: false, .. }
            | Self::Gate { is_default: true, .. } => {}
        }
        flags
    }

    /// Its form in `matrix.json`.
    fn setting(&self) -> Setting {
        let switch = |name, is_on: bool| Setting::new(name, if is_on { Setting::ON } else { Setting::OFF });
        match self {
            Self::Workload(name) => Setting::new("workload", name),
            Self::Members(members) => Setting::new("members", &members.to_string()),
            Self::Grown(is_on) => switch("grown", *is_on),
            Self::Auth(None) => switch("auth", false),
            Self::Auth(Some(Tokens::Simple)) => Setting::new("auth", "simple"),
            Self::Auth(Some(Tokens::Jwt)) => Setting::new("auth", "JWT"),
            Self::Tls(is_on) => switch("TLS", *is_on),
            Self::Gateway(is_on) => switch("gateway", *is_on),
            Self::RaisedLimits(are_raised) => Setting::new("limits", if *are_raised { "raised" } else { Setting::DEFAULT }),
            Self::CorruptionCheck(is_on) => switch("corruption check", *is_on),
            Self::Number { number, is_low: false } => Setting::new(number.name, Setting::DEFAULT),
            Self::Number { number, is_low: true } => Setting::new(number.name, &number.low.to_string()),
            Self::Gate { name, is_default: true, .. } => Setting::new(name, Setting::DEFAULT),
            Self::Gate { name, is_on, .. } => Setting::new(name, &is_on.to_string()),
        }
    }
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
        let mut configurator = Configurator::new(gates.map(|gate| (gate.to_owned(), false)).into(), "3.7.5");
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
            let values = |pairs: &BTreeSet<(Choice, Choice)>| pairs.iter().flat_map(|(one, other)| [one.clone(), other.clone()]).collect();
            let [possible_values, covered_values]: [BTreeSet<Choice>; 2] = [&possible, &covered].map(values);
            assert_eq!(possible_values, covered_values);
            for tokens in [Tokens::Simple, Tokens::Jwt] {
                assert!(covered.contains(&(Choice::Workload("api"), Choice::Auth(Some(tokens)))), "{tokens:?} with seed {seed}");
            }
        }
    }

    #[test]
    fn one_pass_signs_tokens_with_every_kind_of_key() {
        for seed in 0..10 {
            let methods =
                configured(1, seed).1.iter().filter_map(|scenario| scenario.cluster.jwt_method).map(JwtMethod::name).collect_vec();
            assert_eq!(methods.into_iter().unique().collect_vec(), ["RS256", "ES256", "EdDSA", "HS256"], "seed {seed}");
        }
    }

    #[test]
    fn numeric_flags_are_varied_unless_the_user_sets_them() {
        let values = |flags: &[&str], flag| -> BTreeSet<Option<u32>> {
            configured_with(flags, 1, 1).1.iter().map(|scenario| scenario.cluster.flag(flag)).collect()
        };
        assert_eq!(values(&[], "--max-wals"), [None, Some(1)].into());
        assert!(values(&[], "--compaction-batch-limit").is_superset(&[None, Some(20)].into()));
        assert_eq!(values(&["--max-wals=9"], "--max-wals"), [Some(9)].into());
    }

    #[test]
    fn no_setting_contradicts_a_flag_of_the_user() {
        let is_tried =
            |flag, name, value| configured_with(&[flag], 1, 1).0.tried.iter().map(Choice::setting).contains(&Setting::new(name, value));
        assert_eq!(["simple", "JWT"].map(|tokens| is_tried("--auth-token=simple", "auth", tokens)), [true, false]);
        assert_eq!(["simple", "JWT"].map(|tokens| is_tried("--auth-token=jwt,priv-key=k", "auth", tokens)), [false, true]);
        assert!(!is_tried("--experimental-enable-lease-checkpoint=false", "LeaseCheckpointPersist", "true"));
    }

    #[test]
    fn a_setting_that_the_user_decides_is_recorded_with_the_users_value() {
        let flags =
            ["--enable-grpc-gateway", "--feature-gates=A=true,B=false", "--feature-gates=LeaseCheckpointPersist=true", "--max-txn-ops=9"];
        let tried = configured_with(&flags, 1, 1).0.tried.iter().map(Choice::setting).collect_vec();
        let values = |name| tried.iter().filter(|setting| setting.name == name).map(|setting| &setting.value).join(" ");
        assert_eq!(
            ["gateway", "A", "B", "C", "LeaseCheckpoint", "limits"].map(values),
            ["on", "true", "default", "default true", "true", ""]
        );
    }

    #[test]
    fn flags_that_contradict_each_other_leave_a_run_without_a_configuration() {
        let (configurator, _) = configured_with(&["--feature-gates=LeaseCheckpointPersist=true,LeaseCheckpoint=false"], 1, 1);
        assert_eq!(configurator.tried, BTreeSet::new());
    }

    #[test]
    fn five_passes_cover_every_pair() {
        // A workload that only one run has needs a pass for each number of members.
        let (Configurator { possible, covered, .. }, _) = configured(5, 1);
        assert_eq!(&possible ^ &covered, BTreeSet::new());
    }
}
