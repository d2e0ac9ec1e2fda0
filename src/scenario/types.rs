//! A scenario as a whole. Its parts are the settings of the modules that read them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_model::Keyspace;

pub use super::program::Program;
pub use super::skipping::SkippedParts;
pub use super::suite_role::{Needed, RunsOn, SuiteRole};
pub use super::time_scale::{Factor, TimeScale};
pub use ticketcd_base::settings::types::*;
pub use ticketcd_load::settings::Load;
pub use ticketcd_load::table::*;
use ticketcd_load::workload::WorkloadPlan;
use ticketcd_report::coverage_points::CoveragePoint;
pub use ticketcd_shop::shop::purchase::{
    Alternatives, BatchedSettings, CommandSettings, FencedLockSettings, HoldSettings, LockSettings, NaiveSettings, OptimisticSettings,
    QuotedSettings, Retry, ShardedSettings, Stall, Strategy,
};
use ticketcd_shop::web::Api;
use ticketcd_testbed::fault::Plan;
pub use ticketcd_testbed::fault::settings::{RandomFaults, ScheduledFault};
pub use ticketcd_testbed::fault::{Direction, Inject, LinkSet};
pub use ticketcd_testbed::testbed::Cluster;

/// A scenario: a cluster, a shop, a load, what breaks, and what is expected of it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The scenario's name, made of letters, digits and hyphens.
    pub name: String,
    /// A sentence or two about what the scenario shows.
    #[serde(default)]
    pub description: String,
    /// The expected verdict, written as for `--expect`: `pass`, `violation`, `violation:oversell` or `unknown`, for example. It is recorded
    /// and shown, but only the `--expect` flag changes the exit code, so a violation never exits with 0 unless you ask for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<String>,
    /// The situations (coverage targets) that the scenario is meant to reach. A sale's summary lists the ones about purchases
    /// that it missed, and `ticketcd verify` lists any that none of its runs reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reaches: Vec<CoveragePoint>,
    /// Multiplies every time in the scenario and divides every rate, for a machine that is too slow for them as written. `auto` measures the
    /// machine before the run. The key is ignored if you set a time or a rate on the command line. `auto` does not apply with objectives,
    /// or with the `--budget` of `run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_scale: Option<TimeScale>,
    /// A question that `ticketcd lesson` asks a class before the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lesson: Option<Lesson>,
    /// The known etcd bug that the scenario reproduces, for `ticketcd canary`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// How `ticketcd verify` treats the scenario, if it is part of the suite. Other commands ignore this table.
    #[serde(default, skip_serializing_if = "SuiteRole::is_default")]
    pub verify: SuiteRole,
    /// The cluster to test.
    #[serde(default)]
    pub cluster: Cluster,
    /// The shop's initial data.
    #[serde(default)]
    pub dataset: Dataset,
    /// The load to send to the cluster.
    #[serde(default)]
    pub load: Load,
    /// How `ticketcd exec` runs your program. Other commands refuse this table.
    #[serde(default, skip_serializing_if = "Program::is_default")]
    pub program: Program,
    /// The HTTP API of your web shop. With it, `ticketcd exec` sends the buyers of `load` to your program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shop: Option<Box<Api>>,
    /// Objectives (SLOs) that the run must meet in addition to being correct. A missed objective results in exit code 3.
    #[serde(default, rename = "objective", skip_serializing_if = "Vec::is_empty")]
    pub objectives: Vec<Objective>,
    /// Known bugs whose findings are waived until a given date.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<Known>,
    /// The fault schedule. Faults may overlap.
    #[serde(default, rename = "fault", skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<ScheduledFault>,
    /// Random faults, generated from the seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub random_faults: Option<RandomFaults>,
    /// What was taken out of it. This is not a key of the file: a run records it in `run.json`.
    #[serde(skip)]
    pub skipped: SkippedParts,
}

impl Scenario {
    /// A scenario with this name, and everything else by default.
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Whether a program gets the shop's dataset.
    pub fn program_sells(&self) -> bool {
        self.program.sells.unwrap_or(self.shop.is_none() && self.dataset != Dataset::default())
    }

    /// The workload of a run with this seed, on these keys.
    pub fn workload_plan<'a>(&'a self, seed: u64, keys: &'a Keyspace) -> WorkloadPlan<'a> {
        self.load.workload_plan(&self.dataset, seed, keys)
    }

    /// What breaks in a run with this seed, and when.
    pub fn fault_plan(&self, seed: u64) -> Plan {
        let generate = if self.load.ends_with_faults { Plan::generate_for_timetable } else { Plan::generate };
        generate(&self.faults, self.random_faults.as_ref(), self.load.duration, seed)
    }
}
