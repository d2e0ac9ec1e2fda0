//! Whether runs may be compared: only what is meant to differ may differ.

use std::collections::BTreeMap;
use std::fmt;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::side::{Run, Side, pairs};
use crate::deciding::result::RunVerdict;
use crate::measuring::bottleneck::disturbance;
use crate::numbers::percent;

/// What runs can differ in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// The purchase strategy or one of its settings. May differ between the sides.
    Strategy,
    /// The build of etcd. May differ between the sides.
    Etcd,
    /// A setting of the scenario, or an etcd flag. May differ between the sides if it was varied on purpose.
    Scenario,
    /// The machine.
    Host,
    /// The version of ticketcd.
    Tool,
}

/// Something that two runs differ in.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// What it is about.
    pub subject: Subject,
    /// Which value: the dotted key of a setting, or what is known of machine and build.
    pub key: String,
    /// The value of the first run; none where it has no such value.
    pub baseline: Option<String>,
    /// The value of the other.
    pub candidate: Option<String>,
}

impl Difference {
    pub(crate) fn values(&self) -> [&str; 2] {
        [&self.baseline, &self.candidate].map(|value| value.as_deref().map_or("not set", |value| value.trim_matches('"')))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = match self.subject {
            Subject::Strategy | Subject::Scenario => "",
            Subject::Etcd => "etcd, ",
            Subject::Host => "machine, ",
            Subject::Tool => "ticketcd, ",
        };
        let [before, after] = self.values();
        write!(formatter, "{subject}{}: {before} → {after}", self.key)
    }
}

/// Why runs are not comparable.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Obstacle")]
pub enum Mismatch {
    /// The sides differ in something that is not what one varies.
    #[error("the sides differ in {0}")]
    SidesDiffer(Difference),
    /// A run differs from the first one of its own side.
    #[error("{directory} differs from the first run of its side in {difference}")]
    RunsOfOneSideDiffer {
        /// The run's directory.
        directory: String,
        /// In what.
        difference: Difference,
    },
    /// The run is invalid: it shows nothing about the cluster.
    #[error("{directory} is invalid: it shows nothing about the cluster")]
    Invalid {
        /// The run's directory.
        directory: String,
    },
    /// The run was interrupted: its load was cut short.
    #[error("{directory} was interrupted or stopped early: its load was cut short")]
    Interrupted {
        /// The run's directory.
        directory: String,
    },
    /// ticketcd held operations back to protect an existing cluster.
    #[error("{directory} was slowed down to protect the cluster: its figures show ticketcd's limit, not the cluster's")]
    Slowed {
        /// The run's directory.
        directory: String,
    },
    /// A driver or the coordinator was frozen or lost.
    #[error("a process of {directory} was frozen or lost: its figures include ticketcd's own delay")]
    DriverInterrupted {
        /// The run's directory.
        directory: String,
    },
    /// Other programs took a large share of the machine's processor time meanwhile.
    #[error("{directory} was disturbed: other programs took {} of the CPU time", percent(*.share))]
    Disturbed {
        /// The run's directory.
        directory: String,
        /// Their share, from 0 to 1.
        share: f64,
    },
    /// The same run is on both sides, or twice on one.
    #[error("{directory} is given twice")]
    Repeated {
        /// The run's directory.
        directory: String,
    },
}

impl Mismatch {
    /// Whether the wrong runs were put side by side, as opposed to something going wrong during a run.
    pub(crate) fn is_in_setup(&self) -> bool {
        match self {
            Self::SidesDiffer(_) | Self::RunsOfOneSideDiffer { .. } | Self::Repeated { .. } => true,
            Self::Invalid { .. }
            | Self::Interrupted { .. }
            | Self::Slowed { .. }
            | Self::DriverInterrupted { .. }
            | Self::Disturbed { .. } => false,
        }
    }
}

/// Keys of a scenario that change nothing about a run: what it is called, and what is expected of it.
const DESCRIPTIVE: [&str; 6] = ["name", "description", "expect", "objective", "known", "lesson"];

/// The key of the strategy itself.
const STRATEGY: &str = "strategy";

/// Everything about a run that may matter.
fn facts(run: &Run) -> BTreeMap<(Subject, String), String> {
    let settings = run.settings.iter().filter_map(|(key, value)| {
        let first = key.split(['.', '[']).next().unwrap_or_default();
        let subject = match key.as_str() {
            _ if DESCRIPTIVE.contains(&first) => return None,
            // The build itself is compared, not where it lies.
            "cluster.etcd" => return None,
            key if key.starts_with("load.strategy") || key.starts_with("load.alternatives") => Subject::Strategy,
            _ => Subject::Scenario,
        };
        Some(((subject, key.clone()), value.clone()))
    });
    let result = &run.result;
    let fact = |subject, key: &str, value: String| ((subject, key.to_owned()), value);
    let others = [
        fact(Subject::Strategy, STRATEGY, result.strategy.to_string()),
        fact(Subject::Etcd, "version", ticketcd_judge::explain::version(&result.etcd)),
        fact(Subject::Etcd, "commit", result.etcd.git_sha.clone()),
        fact(Subject::Host, "system", result.host.system.clone()),
        fact(Subject::Host, "processors", result.host.processors.to_string()),
        fact(Subject::Host, "memory in MiB", result.host.memory_mib.to_string()),
        fact(Subject::Tool, "version", result.tool_version.clone()),
    ];
    settings.chain(others).collect()
}

fn differences_of(first: &Run, other: &Run) -> Vec<Difference> {
    let (first, other) = (facts(first), facts(other));
    let differing = first.keys().merge(other.keys()).dedup().filter(|key| first.get(key) != other.get(key));
    differing
        .map(|key| Difference { subject: key.0, key: key.1.clone(), baseline: first.get(key).cloned(), candidate: other.get(key).cloned() })
        .collect()
}

/// What differs between the sides and may, and everything that stands in the way of comparing them.
pub(super) fn examine(baseline: &Side, candidate: &Side, is_intended: impl Fn(&Difference) -> bool) -> (Vec<Difference>, Vec<Mismatch>) {
    let all = baseline.first().zip(candidate.first()).map(|(first, other)| differences_of(first, other)).unwrap_or_default();
    // A matrix places the leader by itself, which must not keep its runs from being compared with others.
    let is_placed = |leader: &Difference| leader.key == "cluster.leader" && leader.baseline.is_some() != leader.candidate.is_some();
    let is_varied = |difference: &Difference| {
        matches!(difference.subject, Subject::Strategy | Subject::Etcd) || is_intended(difference) || is_placed(difference)
    };
    let (mut differences, unintended): (Vec<_>, Vec<_>) = all.into_iter().partition(is_varied);
    if differences.iter().any(|difference| difference.key == STRATEGY) {
        // Another strategy has other settings: they go without saying.
        differences.retain(|difference| difference.subject != Subject::Strategy || difference.key == STRATEGY);
    }
    let mut mismatches = Vec::new();
    for (first, others) in [baseline, candidate].into_iter().filter_map(Side::split_first) {
        for run in others {
            let directory = &run.described.directory;
            let differing = differences_of(first, run).into_iter();
            mismatches.extend(differing.map(|difference| Mismatch::RunsOfOneSideDiffer { directory: directory.clone(), difference }));
        }
    }
    mismatches.extend(unintended.into_iter().map(Mismatch::SidesDiffer));
    let runs = || baseline.iter().chain(candidate);
    // In pairs, a busy machine hits both sides alike, and the intervals include what is left of it.
    let is_noise_fair = pairs(baseline, candidate).is_some();
    for (place, run) in runs().enumerate() {
        let directory = || run.described.directory.clone();
        let disturbed = disturbance(&run.result.resources, run.result.members.len()).filter(|_| !is_noise_fair);
        let is_frozen = run.result.was_interrupted_by_driver() && !is_noise_fair;
        let is_repeated = runs().take(place).any(|other| other.identity() == run.identity());
        mismatches.extend((run.result.verdict == RunVerdict::Invalid).then(|| Mismatch::Invalid { directory: directory() }));
        mismatches.extend((run.result.interrupted || run.result.stopped_early).then(|| Mismatch::Interrupted { directory: directory() }));
        mismatches.extend(run.result.was_slowed().then(|| Mismatch::Slowed { directory: directory() }));
        mismatches.extend(is_frozen.then(|| Mismatch::DriverInterrupted { directory: directory() }));
        mismatches.extend(disturbed.map(|share| Mismatch::Disturbed { directory: directory(), share }));
        mismatches.extend(is_repeated.then(|| Mismatch::Repeated { directory: directory() }));
    }
    (differences, mismatches)
}
