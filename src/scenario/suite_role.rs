//! The table `[verify]` of a scenario.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How `ticketcd verify` treats a scenario of its suite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SuiteRole {
    /// Where the scenario is part of the suite. Canaries always need the local backend.
    pub runs_on: RunsOn,
    /// When the scenario is worth its time.
    pub needed: Needed,
    /// The scenario needs the whole machine, so it runs alone and its configuration is not varied.
    pub alone: bool,
    /// The scenario mostly waits, so it runs beside all the others without counting as a job, and its configuration is not varied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_background: bool,
    /// The scenario's faults make sense on any number of members, so its configuration may change that number.
    pub any_size: bool,
}

/// Where a scenario is part of the suite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunsOn {
    /// On every cluster.
    #[default]
    Any,
    /// Only on the local backend.
    Local,
    /// Only on an etcd-compatible store.
    CompatibleStore,
}

/// When a scenario is worth its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Needed {
    /// Only if one of its faults can be injected, because it would otherwise repeat another run. A canary needs no fault.
    #[default]
    WithFaults,
    /// Even without faults.
    Always,
    /// For a canary whose conditions other runs create too: only if a patch release fixes its bug in this release, or FUSE is missing.
    IfAffected,
}

impl SuiteRole {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
