//! Refuses a draft that cannot be carried out, before anything is started.

use ticketcd_base::settings::limits::FILE_BYTES_MAX;
use ticketcd_base::settings::types::Housekeeping;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::InstanceRole;
use ticketcd_judge::explain;
use ticketcd_report::numbers::count;
use ticketcd_testbed::fault::{self, Aim, Inject};
use ticketcd_testbed::testbed::{Capabilities, Capability, Prepared};

use super::Draft;
use crate::run::{RunError, launcher};
use crate::scenario::{RunKind, describe_problem};
use crate::tasks::blocking;

impl Draft {
    /// The first fault that only a user's program can take.
    pub(super) fn fault_for_program(&self) -> Option<&Inject> {
        let mut faults = self.faults().faults.iter().map(|fault| &fault.inject);
        faults.find(|inject| matches!(inject.aim(), Aim::Instances(_)) && !self.scenario().can_hit_buyers(inject))
    }

    /// Checks that a user's program can run where the scenario says, and that every fault of a program's instance has its target.
    pub(in crate::run) fn check_program(&self) -> Result<(), RunError> {
        let scenario = self.scenario();
        let mut instance_faults = self.faults().of_instances();
        let problem = match self.options().kind {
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
    pub(in crate::run) fn check_faults(&self, testbed: &Capabilities) -> Result<(), RunError> {
        let scenario = self.scenario();
        if scenario.random_faults.as_ref().is_some_and(|random| !random.may_miss && random.fitting(scenario.load.duration).is_empty()) {
            return Err(RunError::Refused(format!(
                "no fault of random_faults.pool fits between `from` and `calm_before_end` in a load of {}; use a longer load or shorter \
                 faults, or pass --no-faults",
                scenario.load.duration
            )));
        }
        let has_pods = scenario.cluster.selector().is_some();
        self.faults().check(testbed).map_err(|fault| RunError::Unavailable { fault, has_pods })
    }

    /// Checks that the copy in the run directory can be read again. It spells out every default, so it is larger than the user's file.
    fn check_size(&self) -> Result<(), RunError> {
        let bytes = self.scenario().to_toml().len() as u64;
        if bytes > FILE_BYTES_MAX {
            return Err(RunError::Refused(format!(
                "with all its defaults, the scenario has {} bytes, and a run can save only {}; list fewer faults, or use random_faults",
                count(bytes),
                count(FILE_BYTES_MAX)
            )));
        }
        Ok(())
    }

    /// Checks that a testbed supports the run's faults and its housekeeping.
    pub(in crate::run) fn check_capabilities(&self, testbed: &Capabilities) -> Result<(), RunError> {
        let scenario = self.scenario();
        self.check_size()?;
        self.check_faults(testbed)?;
        if let Some(missing) = scenario.lack_of_wal(testbed).filter(|_| !self.options().may_skip_wal()) {
            return Err(RunError::Refused(format!(
                "the scenario checks that etcd syncs its WAL (cluster.record_protocol), but {missing}. To run without that check, pass \
                 --skip-unavailable-faults"
            )));
        }
        if scenario.load.drivers.is_some_and(|drivers| drivers > 0) && self.faults().faults.iter().any(|fault| fault.inject.restores()) {
            let problem = "load drivers would keep using the revisions from before a restore; remove load.drivers from this run";
            return Err(RunError::Refused(problem.to_owned()));
        }
        scenario.check_faults().map_err(|problem| RunError::Refused(describe_problem(&problem)))?;
        let Housekeeping { compact_every, defragment_every, .. } = scenario.load.housekeeping;
        let maintenance = [(compact_every, Capability::Compact), (defragment_every, Capability::Defragment)];
        let needed: Vec<Capability> = maintenance.into_iter().filter(|(every, _)| !every.0.is_zero()).map(|(_, needed)| needed).collect();
        Ok(testbed.require(&needed)?)
    }

    /// Checks the members' etcd releases, and lists them for the user if they differ.
    ///
    /// # Errors
    /// When etcd does not support these releases in one cluster, or does not support a planned upgrade or downgrade.
    pub(super) async fn check_releases(&self, prepared: &Prepared) -> Result<(), RunError> {
        let plan = self.faults().clone();
        let versions = prepared.versions();
        if versions.iter().any(|version| Some(version) != versions.first()) {
            let names: Vec<String> = versions.iter().map(ToString::to_string).collect();
            let members = (0..).map(MemberIndex).zip(names.iter().map(|name| vec![name.as_str()]));
            note(Screen::of_stderr().message(&format!("members run etcd {}", explain::releases(members))));
        }
        if !prepared.found().is_empty() {
            // The cluster is already running, and none of its members will be replaced.
            return Ok(());
        }
        let checked = blocking(move || fault::check_releases(&plan, &versions)).await?;
        checked.map_err(|error| RunError::Releases(error.into()))
    }
}
