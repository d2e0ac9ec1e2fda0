//! A run with its fault plan, and the checks of that plan which come before anything is started.

use ticketcd_base::settings::types::Housekeeping;
use ticketcd_history::fault::InstanceRole;
use ticketcd_testbed::fault::{Aim, Inject, Plan};
use ticketcd_testbed::testbed::{Capabilities, Capability};

use super::{RunError, RunOptions, launcher};
use crate::scenario::{RunKind, Unavailable, describe_problem};

/// The options of a run, and the fault plan that follows from them. The checks and the injector all read this one plan.
pub(super) struct PlannedRun {
    pub(super) options: RunOptions,
    pub(super) plan: Plan,
}

impl PlannedRun {
    pub(super) fn new(options: RunOptions) -> Self {
        Self { plan: options.scenario.scaled().fault_plan(options.seed), options }
    }

    /// Removes what the testbed cannot do and the run is allowed to skip. Returns the names of what it removed, each with the reason.
    pub(super) fn skip_unavailable(&mut self, testbed: &Capabilities) -> Vec<(&'static str, Unavailable)> {
        let may_skip_wal = self.options.may_skip_wal();
        let RunOptions { scenario, seed, skip_unavailable_faults, .. } = &mut self.options;
        let mut skipped = if *skip_unavailable_faults {
            [scenario.leave_out_unavailable(testbed), scenario.leave_out_housekeeping(testbed)].concat()
        } else {
            scenario.leave_out_optional(testbed)
        };
        if !skipped.is_empty() {
            // The run records the reduced scenario, and a rerun must generate the same plan from it. Filtering the plan would not give that.
            self.plan = scenario.scaled().fault_plan(*seed);
        }
        if may_skip_wal {
            skipped.extend(scenario.leave_out_wal(testbed));
        }
        skipped
    }

    /// The first fault that only a user's program can take.
    pub(super) fn fault_for_program(&self) -> Option<&Inject> {
        let mut faults = self.plan.faults.iter().map(|fault| &fault.inject);
        faults.find(|inject| matches!(inject.aim(), Aim::Instances(_)) && !self.options.scenario.can_hit_buyers(inject))
    }

    /// Checks that a user's program can run where the scenario says, and that every fault of a program's instance has its target.
    pub(super) fn check_program(&self) -> Result<(), RunError> {
        let scenario = &self.options.scenario;
        let mut instance_faults = self.plan.of_instances();
        let problem = match self.options.kind {
            RunKind::Workload if scenario.shop.is_some() => {
                Some("this scenario describes a web shop; run it with `ticketcd exec`".to_owned())
            }
            RunKind::Workload => self.fault_for_program().map(|inject| match inject {
                Inject::LoseResponses(_) if scenario.load.is_to_sell() => {
                    "to hit the buyers, the fault lose_responses needs target = \"all\" and a load without drivers; to hit a program, run \
                     this scenario with `ticketcd exec`"
                        .to_owned()
                }
                _ => format!("the fault {} hits a program; run this scenario with `ticketcd exec`", inject.name()),
            }),
            RunKind::Program { .. } if scenario.follows_sale() && !scenario.program_sells() && scenario.shop.is_none() => {
                Some("this scenario waits for tickets to be sold, but gives the program no shop; set program.sells = true".to_owned())
            }
            RunKind::Program { .. } if !launcher::is_local(scenario) || scenario.load.drivers.is_some() => {
                Some("exec runs one program on this machine; remove load.drivers and the backend \"kubernetes\"".to_owned())
            }
            RunKind::Program { .. } => {
                let count = scenario.program.instances.unwrap_or(1);
                instance_faults.find_map(|(name, role)| match role {
                    InstanceRole::Instance(instance) if instance.position >= count => Some(format!(
                        "the fault {name} hits {}, but --instances is {count}; choose another target, or start more instances",
                        instance.name()
                    )),
                    _ => None,
                })
            }
        };
        problem.map_or(Ok(()), |problem| Err(RunError::Refused(problem)))
    }

    /// Checks that a testbed can inject the run's faults.
    pub(super) fn check_faults(&self, testbed: &Capabilities) -> Result<(), RunError> {
        let scenario = &self.options.scenario;
        if scenario.random_faults.as_ref().is_some_and(|random| !random.may_miss && random.fitting(scenario.load.duration).is_empty()) {
            return Err(RunError::Refused(format!(
                "no fault of random_faults.pool fits between `from` and `calm_before_end` in a load of {}; use a longer load or shorter \
                 faults, or pass --no-faults",
                scenario.load.duration
            )));
        }
        let has_pods = scenario.cluster.selector().is_some();
        self.plan.check(testbed).map_err(|fault| RunError::Unavailable { fault, has_pods })
    }

    /// Checks that a testbed supports the run's faults and its housekeeping.
    pub(super) fn check_capabilities(&self, testbed: &Capabilities) -> Result<(), RunError> {
        let scenario = &self.options.scenario;
        self.check_faults(testbed)?;
        if let Some(missing) = scenario.lack_of_wal(testbed).filter(|_| !self.options.may_skip_wal()) {
            return Err(RunError::Refused(format!(
                "the scenario checks that etcd syncs its WAL (cluster.record_protocol), but {missing}. To run without that check, pass \
                 --skip-unavailable-faults"
            )));
        }
        if scenario.load.drivers.is_some_and(|drivers| drivers > 0) && self.plan.faults.iter().any(|fault| fault.inject.restores()) {
            let problem = "load drivers would keep using the revisions from before a restore; remove load.drivers from this run";
            return Err(RunError::Refused(problem.to_owned()));
        }
        scenario.check_faults().map_err(|problem| RunError::Refused(describe_problem(&problem)))?;
        let Housekeeping { compact_every, defragment_every, .. } = scenario.load.housekeeping;
        let maintenance = [(compact_every, Capability::Compact), (defragment_every, Capability::Defragment)];
        let needed: Vec<Capability> = maintenance.into_iter().filter(|(every, _)| !every.0.is_zero()).map(|(_, needed)| needed).collect();
        Ok(testbed.require(&needed)?)
    }
}
