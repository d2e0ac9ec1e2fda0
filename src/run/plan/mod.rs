//! The plan of a run: everything that is decided before the run starts.
//!
//! A [`Draft`] adapts the requested scenario to the machine and the cluster, and [`resolve`] turns the draft into a [`RunPlan`]. From then
//! on nothing changes. Each phase gets only its own part of the plan, and the [`Resources`](super::resources::Resources) hold what does
//! change during the run.

mod checks;
mod draft;
mod info;
mod parts;
mod resolve;

use std::path::{Path, PathBuf};

use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::RunInfo;
use ticketcd_model::Keyspace;
use ticketcd_testbed::fault::Plan;

pub(super) use self::draft::{Draft, Removable};
pub(super) use self::info::write_info;
pub(super) use self::parts::{
    AuditPart, GeneratedPart, MeasurementPart, OutageProbePart, ProgramPart, RecordingPart, StartPart, VisitPart, WorkloadPart,
};
pub(super) use self::resolve::{inspect, resolve};
use super::exec::Exec;
use crate::scenario::Scenario;
use crate::scenario::types::Factor;

/// How long a load may be extended, before the time scale is applied.
pub(crate) const EXTENSION_MAX: Span = Span::seconds(30);

/// What a run is going to do. Its fields are private and no method takes `&mut self`, so it cannot change.
#[derive(PartialEq)]
pub(super) struct RunPlan {
    /// The scenario with the times that the run really uses.
    scenario: Scenario,
    /// The scenario for the drivers, in TOML. Its times are as written, and it includes their factor.
    scenario_text: String,
    /// The factor that the scenario's times were multiplied by.
    time_factor: Factor,
    /// The faults to inject, and when to inject them.
    faults: Plan,
    origin: LoadOrigin,
    /// Whether the students of a class place the orders, in place of the workload's buyers.
    has_class: bool,
    online_checks: OnlineChecks,
    /// How long the run may take, from the start of its cluster to its verdict.
    budget: Option<Span>,
    /// Whether a constant load goes on beyond its duration until its rate has settled.
    awaits_steady_state: bool,
    /// Whether the run shows its own progress and summary. One run of many does not.
    is_alone: bool,
    is_verbose: bool,
    /// The run uses only these keys.
    keys: Keyspace,
    /// The absolute path of the run directory.
    directory: PathBuf,
    /// The path of this program, which is executed again as the supervisor of members and scripts.
    supervisor: PathBuf,
    /// The content of `run.json`, without the members.
    info: RunInfo,
}

// These bounds keep interior mutability out of the plan: cells are not `Sync`, and locks and atomics are not `PartialEq`.
const _: () = {
    const fn assert_plain_data<T: Sync + PartialEq>() {}
    assert_plain_data::<RunPlan>();
};

/// What sends the load of a run.
#[derive(PartialEq)]
enum LoadOrigin {
    /// The scenario's workload, on workers of this process.
    Workers,
    /// The scenario's workload, on other processes.
    Drivers,
    /// The user's program, behind the recording proxy.
    Program(Exec),
}

/// Which checks run during the load, and what follows from a violation.
#[derive(PartialEq)]
pub(super) struct OnlineChecks {
    /// Whether the load stops as soon as one of them finds a violation.
    pub(super) fail_fast: bool,
    /// Whether every check that can find a violation during the load runs, and not only the cheap ones.
    pub(super) is_thorough: bool,
    /// If set, only the checks with these names run.
    pub(super) only: Option<Vec<String>>,
}

impl RunPlan {
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }
}
