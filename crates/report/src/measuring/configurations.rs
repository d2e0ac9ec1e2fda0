//! The configurations that the runs of `verify` had, and how many pairs of settings they cover.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One of the things that `verify` varies, and its value in a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ConfigurationSetting")]
pub struct Setting {
    /// `workload`, `members`, `grown`, `auth`, `TLS`, `gateway`, `limits`, or the name of a feature gate.
    pub name: String,
    /// Such as `off`, `on`, `default` or `JWT`.
    pub value: String,
}

impl Setting {
    pub const ON: &str = "on";
    pub const OFF: &str = "off";
    pub const DEFAULT: &str = "default";

    pub fn new(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned() }
    }
}

/// Every pair of these settings, each pair in a fixed order.
fn pairs(settings: &[Setting]) -> impl Iterator<Item = (Setting, Setting)> {
    settings.iter().array_combinations().map(|[one, other]| (one.min(other).clone(), one.max(other).clone()))
}

/// The configurations of a suite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Configurations {
    /// The settings of each planned run whose configuration is varied, by the run's name.
    pub runs: BTreeMap<String, Vec<Setting>>,
    /// How many pairs of settings the suite's runs can have.
    pub possible_pairs: u64,
}

impl Configurations {
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// How many pairs of settings these runs cover.
    pub(crate) fn pairs_in<'a>(&self, runs: impl Iterator<Item = &'a String>) -> u64 {
        runs.filter_map(|run| self.runs.get(run)).flat_map(|settings| pairs(settings)).collect::<BTreeSet<_>>().len() as u64
    }

    /// How a run's cluster differs from etcd's defaults, such as `members=3, auth=JWT, TLS`.
    pub(crate) fn describe(&self, run: &str) -> Option<String> {
        let describe = |Setting { name, value }: &Setting| match (name.as_str(), value.as_str()) {
            ("workload", _) | (_, Setting::OFF | Setting::DEFAULT) => None,
            (_, Setting::ON) => Some(name.clone()),
            _ => Some(format!("{name}={value}")),
        };
        Some(self.runs.get(run)?.iter().filter_map(describe).join(", "))
    }
}
