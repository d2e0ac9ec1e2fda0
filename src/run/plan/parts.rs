//! The parts of a plan. Each holds what one phase needs to know, and only borrows it, so that no phase can change the plan.

use std::path::Path;
use std::time::Duration;

use ticketcd_base::settings::catalogue::ListedEvent;
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::{EtcdInfo, RunInfo, WorkloadKind};
use ticketcd_load::workload::WorkloadPlan;
use ticketcd_model::Keyspace;
use ticketcd_testbed::fault::Plan;

use super::{EXTENSION_MAX, LoadOrigin, OnlineChecks, RunPlan};
use crate::run::exec::Exec;
use crate::scenario::Scenario;
use crate::scenario::types::{Cluster, Load, Program, Watchers};

/// For the recorder and its readers. They follow the run through all of its phases, so this is the only part with the whole scenario.
#[derive(Clone, Copy)]
pub(in crate::run) struct RecordingPart<'plan> {
    pub scenario: &'plan Scenario,
    pub faults: &'plan Plan,
    pub time_factor: f64,
    pub online_checks: &'plan OnlineChecks,
    pub budget: Option<Span>,
    pub has_program: bool,
    /// Whether ticketcd's buyers place the orders, as opposed to a program or a class.
    pub has_own_buyers: bool,
    pub is_alone: bool,
    pub is_verbose: bool,
    pub keys: &'plan Keyspace,
    pub directory: &'plan Path,
    pub info: &'plan RunInfo,
}

/// For starting the drivers and the cluster, and the tasks that observe the cluster.
pub(in crate::run) struct StartPart<'plan> {
    pub cluster: &'plan Cluster,
    pub faults: &'plan Plan,
    pub has_drivers: bool,
    /// The recording proxy's URLs, which the members advertise as their own if a user's program is the load.
    pub proxy_urls: Option<&'plan [String]>,
    /// The clients' watches, if a workload that this process runs has any. Background clients share those of the buyers.
    pub watches: Option<Watchers>,
    pub request_timeout: Duration,
    pub keys: &'plan Keyspace,
    pub directory: &'plan Path,
    pub supervisor: &'plan Path,
    pub info: &'plan RunInfo,
}

/// For marking the run's keys in an existing cluster, and for removing them at the end.
#[derive(Clone, Copy)]
pub(in crate::run) struct VisitPart<'plan> {
    pub keys: &'plan Keyspace,
    pub run_tag: &'plan str,
    pub etcd: &'plan EtcdInfo,
    pub directory: &'plan Path,
    pub is_alone: bool,
}

/// For seeding the scenario's workload, warming it up and generating its operations.
#[derive(Clone, Copy)]
pub(in crate::run) struct WorkloadPart<'plan> {
    pub load: &'plan Load,
    /// The dataset, the seed and the keys.
    pub workload: WorkloadPlan<'plan>,
    /// How much longer than planned the load may run. It is zero if the load has nothing to wait for.
    pub extension_max: Duration,
    /// The buyers of a web shop send their orders to that shop instead.
    pub talks_to_etcd: bool,
    /// The scenario for the drivers, in TOML.
    pub scenario_text: &'plan str,
    pub run_tag: &'plan str,
    pub etcd: &'plan EtcdInfo,
    pub directory: &'plan Path,
    pub supervisor: &'plan Path,
    scenario: &'plan Scenario,
}

impl WorkloadPart<'_> {
    /// How many operations the warm-up may make, if it must leave most of this `stock` to the sale.
    pub fn warm_up_operations_max(&self, stock: Option<u64>) -> Option<u32> {
        self.scenario.warm_up_operations_max(stock)
    }

    /// The events of the user's catalogue, which the drivers cannot read for themselves.
    pub fn listed_events(&self) -> Vec<ListedEvent> {
        self.scenario.listed_events()
    }
}

/// For running a user's program behind the recording proxy.
#[derive(Clone, Copy)]
pub(in crate::run) struct ProgramPart<'plan> {
    pub exec: &'plan Exec,
    pub settings: &'plan Program,
    pub cluster: &'plan Cluster,
    /// Whether the program sells tickets, from its own dataset or from ours.
    pub is_shop: bool,
    /// Whether the run writes the dataset before it starts the program.
    pub needs_dataset: bool,
    /// The dataset, and the buyers of a web shop.
    pub shop: WorkloadPart<'plan>,
    pub directory: &'plan Path,
    pub supervisor: &'plan Path,
}

/// For the measurement window: which faults are injected, and when the load ends.
#[derive(Clone, Copy)]
pub(in crate::run) struct MeasurementPart<'plan> {
    pub load: &'plan Load,
    pub cluster: &'plan Cluster,
    pub faults: &'plan Plan,
    pub seed: u64,
    pub keys: &'plan Keyspace,
    /// How much longer than planned the load may run to reach `load.operations_min` or a steady state.
    pub extension_max: Duration,
    /// The liveness warnings can judge a user's program only after some time without faults, even if the tickets are gone by then.
    pub awaits_recovery_after_sale: bool,
}

/// For the probe that measures outages.
#[derive(Clone, Copy)]
pub(in crate::run) struct OutageProbePart<'plan> {
    pub load: &'plan Load,
    pub faults: &'plan Plan,
    pub keys: &'plan Keyspace,
}

/// For the drain and the audit.
#[derive(Clone, Copy)]
pub(in crate::run) struct AuditPart<'plan> {
    pub cluster: &'plan Cluster,
    pub keys: &'plan Keyspace,
    pub run_tag: &'plan str,
    /// Whether the run rehearses the recovery from NOSPACE.
    pub recovers_nospace: bool,
}

/// For the generated requests that follow the audit.
#[derive(Clone, Copy)]
pub(in crate::run) struct GeneratedPart<'plan> {
    pub cluster: &'plan Cluster,
    pub seed: u64,
    /// The known bug that the scenario is to show, if it is a canary.
    pub canary: Option<&'plan str>,
}

impl RunPlan {
    pub(in crate::run) fn recording(&self) -> RecordingPart<'_> {
        RecordingPart {
            scenario: &self.scenario,
            faults: &self.faults,
            time_factor: self.time_factor.into(),
            online_checks: &self.online_checks,
            budget: self.budget,
            has_program: self.exec().is_some(),
            has_own_buyers: self.exec().is_none() && !self.has_class,
            is_alone: self.is_alone,
            is_verbose: self.is_verbose,
            keys: &self.keys,
            directory: &self.directory,
            info: &self.info,
        }
    }

    pub(in crate::run) fn start(&self) -> StartPart<'_> {
        let load = &self.scenario.load;
        let own_watches = if self.origin == LoadOrigin::Workers { load.watches() } else { None };
        StartPart {
            cluster: &self.scenario.cluster,
            faults: &self.faults,
            has_drivers: self.origin == LoadOrigin::Drivers,
            proxy_urls: self.exec().map(|exec| exec.urls.as_slice()),
            watches: own_watches.or_else(|| load.background_load()?.watches()),
            request_timeout: load.timeout.0,
            keys: &self.keys,
            directory: &self.directory,
            supervisor: &self.supervisor,
            info: &self.info,
        }
    }

    pub(in crate::run) fn visit(&self) -> VisitPart<'_> {
        VisitPart {
            keys: &self.keys,
            run_tag: &self.info.run_tag,
            etcd: &self.info.etcd,
            directory: &self.directory,
            is_alone: self.is_alone,
        }
    }

    pub(in crate::run) fn workload(&self) -> WorkloadPart<'_> {
        WorkloadPart {
            load: &self.scenario.load,
            workload: self.scenario.workload_plan(self.info.seed, &self.keys),
            extension_max: self.extension_max(),
            talks_to_etcd: self.exec().is_none(),
            scenario_text: &self.scenario_text,
            run_tag: &self.info.run_tag,
            etcd: &self.info.etcd,
            directory: &self.directory,
            supervisor: &self.supervisor,
            scenario: &self.scenario,
        }
    }

    /// `None` unless a user's program is the load.
    pub(in crate::run) fn program(&self) -> Option<ProgramPart<'_>> {
        Some(ProgramPart {
            exec: self.exec()?,
            settings: &self.scenario.program,
            cluster: &self.scenario.cluster,
            is_shop: self.info.workload == WorkloadKind::Shop,
            needs_dataset: self.scenario.program_sells(),
            shop: self.workload(),
            directory: &self.directory,
            supervisor: &self.supervisor,
        })
    }

    pub(in crate::run) fn measurement(&self) -> MeasurementPart<'_> {
        let load = &self.scenario.load;
        MeasurementPart {
            load,
            cluster: &self.scenario.cluster,
            faults: &self.faults,
            seed: self.info.seed,
            keys: &self.keys,
            extension_max: self.extension_max(),
            awaits_recovery_after_sale: self.exec().is_some() && load.ends_sold_out && !self.faults.faults.is_empty(),
        }
    }

    /// `None` if the run has no such probe.
    pub(in crate::run) fn outage_probe(&self) -> Option<OutageProbePart<'_>> {
        self.info.has_outage_probe.then_some(OutageProbePart { load: &self.scenario.load, faults: &self.faults, keys: &self.keys })
    }

    pub(in crate::run) fn audit(&self) -> AuditPart<'_> {
        AuditPart {
            cluster: &self.scenario.cluster,
            keys: &self.keys,
            run_tag: &self.info.run_tag,
            recovers_nospace: self.faults.recovers_nospace(),
        }
    }

    pub(in crate::run) fn generated(&self) -> GeneratedPart<'_> {
        let canary = self.scenario.canary.as_ref().map(|canary| canary.bug.as_str());
        GeneratedPart { cluster: &self.scenario.cluster, seed: self.info.seed, canary }
    }

    fn exec(&self) -> Option<&Exec> {
        match &self.origin {
            LoadOrigin::Program(exec) => Some(exec),
            LoadOrigin::Workers | LoadOrigin::Drivers => None,
        }
    }

    fn extension_max(&self) -> Duration {
        let may_extend = self.scenario.load.minimum_operations().is_some() || self.awaits_steady_state;
        if may_extend { self.time_factor.times(EXTENSION_MAX).0 } else { Duration::ZERO }
    }
}
