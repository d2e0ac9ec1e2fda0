//! The table of backends: the only place that knows all of them.

use super::{Backend, Cluster, Prepared, TestbedError, docker, external, kubernetes, local};
use crate::release::EtcdBinary;

impl Prepared {
    /// Finds what the testbed of a scenario needs. It may block: an etcd binary is downloaded when there is none.
    pub fn new(cluster: &Cluster) -> Result<Self, TestbedError> {
        Self::for_upgrade(cluster, &[])
    }

    /// The same for members that are to run these releases later: their flags and their data must suit each.
    pub fn for_upgrade(cluster: &Cluster, later: &[EtcdBinary]) -> Result<Self, TestbedError> {
        match cluster.backend {
            Backend::Local => local::prepare(cluster, later),
            Backend::Docker => docker::prepare(cluster),
            Backend::Kubernetes => Err(kubernetes::KubernetesError::OnlyInRuns.into()),
            Backend::External => external::prepare(cluster),
        }
    }
}
