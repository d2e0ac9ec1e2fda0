//! The table of backends: the only place that knows all of them.

use super::external::Addresses;
use super::kubernetes::RunPods;
use super::{Backend, Capabilities, Cluster, Prepared, TestbedError, docker, external, kubernetes, local};
use crate::release::EtcdBinary;

/// Where the process that conducts a run must be to reach the members of a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorSite {
    /// The user's command conducts the run.
    ThisMachine,
    /// A pod does, which has neither the files nor the programs of the user's machine.
    Pod,
}

/// What a run provides to its backend besides the settings.
#[derive(Debug, Default)]
pub struct Provided {
    /// The releases that the members are upgraded to later: their flags and their data must suit each.
    pub later: Vec<EtcdBinary>,
    /// The pods that were created for the run, when its coordinator is one of them.
    pub pods: Option<RunPods>,
}

struct Entry {
    coordinator: CoordinatorSite,
    prepare: fn(&Cluster, &Provided) -> Result<Prepared, TestbedError>,
}

impl Backend {
    fn entry(self) -> Entry {
        use CoordinatorSite::{Pod, ThisMachine};
        match self {
            Self::Local => Entry { coordinator: ThisMachine, prepare: |cluster, provided| local::prepare(cluster, &provided.later) },
            Self::Docker => Entry { coordinator: ThisMachine, prepare: |cluster, _| docker::prepare(cluster) },
            Self::External => Entry { coordinator: ThisMachine, prepare: |cluster, _| external::prepare(cluster, Addresses::Named) },
            Self::Kubernetes => {
                Entry { coordinator: Pod, prepare: |cluster, provided| kubernetes::prepare(cluster, provided.pods.as_ref()) }
            }
        }
    }

    pub fn coordinator_site(self) -> CoordinatorSite {
        self.entry().coordinator
    }
}

impl Cluster {
    /// What a run may do to this cluster, if that is known without starting or contacting anything.
    pub fn known_capabilities(&self) -> Option<Capabilities> {
        match self.backend {
            Backend::Local => Some(local::capabilities(self)),
            Backend::Docker => Some(docker::capabilities(self)),
            Backend::External | Backend::Kubernetes => None,
        }
    }
}

impl Prepared {
    /// Finds what the testbed of a scenario needs. It may block: an etcd binary is downloaded when there is none.
    pub fn new(cluster: &Cluster) -> Result<Self, TestbedError> {
        Self::with(cluster, &Provided::default())
    }

    /// The same for members that are to run these releases later.
    pub fn for_upgrade(cluster: &Cluster, later: &[EtcdBinary]) -> Result<Self, TestbedError> {
        Self::with(cluster, &Provided { later: later.to_vec(), pods: None })
    }

    /// The same for an existing cluster whose endpoints each belong to the pod of one member.
    pub(super) fn of_existing_pods(cluster: &Cluster) -> Result<Self, TestbedError> {
        external::prepare(cluster, Addresses::OfPods)
    }

    /// The same with everything that a run provides.
    pub fn with(cluster: &Cluster, provided: &Provided) -> Result<Self, TestbedError> {
        if !cluster.exists() {
            super::flags::announce_withheld_variables();
        }
        (cluster.backend.entry().prepare)(cluster, provided)
    }
}
