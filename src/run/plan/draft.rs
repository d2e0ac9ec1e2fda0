//! Adapts the requested scenario to the machine and the cluster. Once a command has asked for a run, only this module changes its scenario.

use ticketcd_testbed::fault::{self, Plan};
use ticketcd_testbed::testbed::kubernetes::RunPods;
use ticketcd_testbed::testbed::{Backend, Capabilities, Kubernetes, Prepared, Provided};

use crate::run::{RunError, RunOptions, adapt_to_machine, inputs};
use crate::scenario::{RunKind, Scenario, Unavailable};
use crate::tasks::blocking;

/// The options of a run while they are being adapted, and the fault plan that follows from them.
pub(in crate::run) struct Draft {
    options: RunOptions,
    faults: Plan,
}

/// A part of a scenario that can be left out by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) enum Removable {
    /// The fault at this position in the timetable.
    Scheduled(usize),
    /// The fault at this position in the random pool.
    Random(usize),
    /// The load's periodic defragmentation.
    Housekeeping,
}

impl Draft {
    pub(in crate::run) fn new(options: RunOptions) -> Self {
        Self { faults: options.scenario.scaled().fault_plan(options.seed), options }
    }

    /// Like [`Self::new`], but first measures this machine if the scenario's times depend on its speed.
    pub(in crate::run) async fn for_this_machine(mut options: RunOptions) -> Result<Self, RunError> {
        adapt_to_machine(vec![&mut options.scenario]).await?;
        Ok(Self::new(options))
    }

    /// Like [`Self::new`], but a scenario with a web shop or with faults that target a program is validated for `exec`, because it makes
    /// sense only there.
    pub(in crate::run) fn for_dry_run(options: RunOptions) -> Self {
        let mut draft = Self::new(options);
        let needs_program = draft.fault_for_program().is_some() || draft.scenario().shop.is_some();
        if draft.options.kind == RunKind::Workload && needs_program && draft.scenario().load.drivers.is_none() {
            draft.options.kind = RunKind::Program { command: Vec::new(), setup: None };
        }
        draft
    }

    pub(in crate::run) fn options(&self) -> &RunOptions {
        &self.options
    }

    /// The scenario as it is recorded: with its times as they were written, along with their factor.
    pub(in crate::run) fn scenario(&self) -> &Scenario {
        &self.options.scenario
    }

    pub(in crate::run) fn faults(&self) -> &Plan {
        &self.faults
    }

    /// Notes the scenario's secrets, and puts them back if it is a recorded one.
    pub(in crate::run) fn learn_secrets(&mut self) -> Result<(), RunError> {
        inputs::masking::learn_secrets(&mut self.options.scenario).map_err(|error| RunError::Refused(error.to_string()))
    }

    /// Finds what the scenario's testbed needs, such as the etcd binary, and pins those choices in the scenario. The recorded scenario then
    /// specifies exactly what ran, so that the run can be repeated.
    pub(in crate::run) async fn prepare(&mut self, pods: Option<RunPods>) -> Result<Prepared, RunError> {
        let scenario = &mut self.options.scenario;
        let wanted = scenario.scaled().cluster;
        let mut later = Vec::new();
        // Only the local testbed can replace a member's etcd binary during a run.
        if wanted.backend == Backend::Local {
            let plan = self.faults.clone();
            later = blocking(move || fault::replacements(&plan)).await?.map_err(|error| RunError::Releases(error.into()))?;
        }
        let prepared = blocking(move || Prepared::with(&wanted, &Provided { later, pods })).await??;
        let mut pinned = scenario.cluster.clone();
        prepared.pin(&mut pinned);
        scenario.set_scaled_cluster(pinned);
        if let Some(lacking) = scenario.unsupported_by(&prepared.etcd()) {
            return Err(RunError::Refused(format!(
                "this store is not etcd, and lacks what the scenario {} needs: {lacking}. Run the scenario kubernetes, or `ticketcd verify`, which \
             runs what the store supports",
                scenario.name
            )));
        }
        Ok(prepared)
    }

    /// Pins the Kubernetes settings that were really used, so that the record says where the run was, and a rerun goes there again.
    pub(in crate::run) fn pin_kubernetes(&mut self, settings: Kubernetes) {
        self.options.scenario.cluster.kubernetes = Some(settings);
    }

    /// Removes what the testbed cannot do and the run is allowed to skip. Returns the names of what it removed, each with the reason.
    pub(in crate::run) fn skip_unavailable(&mut self, testbed: &Capabilities) -> Vec<(&'static str, Unavailable)> {
        let scenario = &mut self.options.scenario;
        let mut skipped = if self.options.skip_unavailable_faults {
            [scenario.leave_out_unavailable(testbed), scenario.leave_out_housekeeping(testbed)].concat()
        } else {
            scenario.leave_out_optional(testbed)
        };
        if !skipped.is_empty() {
            self.plan_faults_again();
        }
        if self.options.may_skip_wal() {
            skipped.extend(self.options.scenario.leave_out_wal(testbed));
        }
        skipped
    }

    /// Removes one part of the scenario. The run records `why`.
    pub(in crate::run) fn leave_out(&mut self, part: Removable, why: &Unavailable) {
        let scenario = &mut self.options.scenario;
        match part {
            Removable::Scheduled(position) => scenario.leave_out_scheduled(position, why),
            Removable::Random(position) => scenario.leave_out_of_pool(position, why),
            Removable::Housekeeping => scenario.leave_out_defragmentation(why),
        }
        self.plan_faults_again();
    }

    /// The run records the reduced scenario, and a rerun must generate the same faults from it. Filtering the plan would not give that.
    fn plan_faults_again(&mut self) {
        self.faults = self.scenario().scaled().fault_plan(self.options.seed);
    }
}
