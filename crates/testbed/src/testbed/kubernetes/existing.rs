//! A cluster that exists already. From the coordinator's pod it is a cluster at some endpoints, with credentials in a mounted Secret.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::runtime::Handle;

use super::deletion::DeletablePods;
use super::manifests::SECRET_DIRECTORY;
use super::{KubernetesError, RunPods};
use crate::testbed::{Backend, Cluster, External, Prepared, TestbedError};

/// It blocks, on a thread where that is allowed.
pub(super) fn prepare(cluster: &Cluster, pods: &RunPods) -> Result<Prepared, TestbedError> {
    let mut external = with_credentials(cluster)?;
    let deletable = cluster.deletes_pods().then(|| Handle::current().block_on(DeletablePods::follow(pods))).transpose()?;
    let addresses: Vec<SocketAddr> = match &deletable {
        Some(deletable) => deletable.addresses(),
        None => pods.layout.existing.iter().map(|(_, address)| *address).collect(),
    };
    let with_tls = external.cacert.is_some() || external.cert.is_some() || external.insecure_skip_tls_verify;
    external.endpoints.extend(addresses.iter().map(|address| format!("{}://{address}", if with_tls { "https" } else { "http" })));
    let at_endpoints = Cluster { backend: Backend::External, external: Some(external), kubernetes: None, ..cluster.clone() };
    let found = if addresses.is_empty() { Prepared::new(&at_endpoints)? } else { Prepared::of_existing_pods(&at_endpoints)? };
    // The record keeps the selector and the Secret: the addresses of pods and the mounted files are of no use to a rerun.
    let mut recorded = Cluster { members: found.cluster.members, ..cluster.clone() };
    if let (None, Some(named), Some(found)) = (cluster.selector(), &mut recorded.external, &found.cluster.external) {
        named.endpoints.clone_from(&found.endpoints);
    }
    let prepared = Prepared { cluster: recorded, ..found };
    match deletable {
        Some(deletable) => Ok(deletable.attach(prepared)?),
        None => Ok(prepared),
    }
}

/// Where the coordinator and the drivers have the password of the etcd user, if there is one.
pub fn password_file(cluster: &Cluster) -> Option<PathBuf> {
    cluster.external.as_ref()?.user.as_ref()?;
    mounted(&cluster.kubernetes.as_ref()?.secret_keys.password)
}

fn mounted(key: &str) -> Option<PathBuf> {
    Some(Path::new(SECRET_DIRECTORY).join(key)).filter(|file| file.exists())
}

/// The settings of the cluster, with the files of its Secret.
fn with_credentials(cluster: &Cluster) -> Result<External, KubernetesError> {
    let settings = cluster.kubernetes.clone().unwrap_or_default();
    let keys = settings.secret_keys;
    let external = External {
        cacert: mounted(&keys.cacert),
        cert: mounted(&keys.cert),
        key: mounted(&keys.key),
        password_file: password_file(cluster),
        ..cluster.external.clone().unwrap_or_default()
    };
    if let (Some(user), None) = (&external.user, &external.password_file) {
        return Err(KubernetesError::NoPassword { user: user.clone(), key: keys.password });
    }
    match settings.secret {
        Some(secret) if external.cacert.is_none() && external.cert.is_none() && external.password_file.is_none() => {
            Err(KubernetesError::NoCredentials { secret, cacert: keys.cacert, cert: keys.cert })
        }
        _ => Ok(external),
    }
}
