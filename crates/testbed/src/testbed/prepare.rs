//! Before the start: what a testbed needs is found, and what it can do is known.

use std::any::Any;
use std::fmt::Debug;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use ticketcd_client::record::Sink;
use ticketcd_history::run_info::EtcdInfo;

use super::settings::external::DEFAULT_PREFIX;
use super::{Capabilities, Cluster, LOOPBACK, Testbed, TestbedError};
use crate::release::Version;
use crate::snapshot::Snapshot;

/// A testbed that can be started.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// Its settings, with what was found in place of what was looked up.
    pub(super) cluster: Cluster,
    pub(super) capabilities: Capabilities,
    pub(super) etcd: EtcdInfo,
    pub(super) versions: Vec<Version>,
    pub(super) source: Arc<dyn Source>,
}

/// What a backend has found to make the members from.
#[async_trait]
pub(super) trait Source: Any + Debug + Send + Sync {
    /// As for [`Prepared::start`].
    async fn start(&self, prepared: &Prepared, start: StartOptions, sink: Sink) -> Result<Testbed, TestbedError>;

    /// The data that the members begin with, if they are not empty.
    fn snapshot(&self) -> Option<&Snapshot> {
        None
    }

    /// The source that this one adds something to.
    fn wrapped(&self) -> Option<&dyn Source> {
        None
    }
}

/// How a prepared testbed is started.
#[derive(Clone, Debug)]
pub struct StartOptions {
    /// Where each member's log goes: `m1.log`, …; beside its data when it is not given, to be removed with it.
    pub log_directory: Option<PathBuf>,
    /// The texts that faults wait for. Even a large log keeps the lines that contain them.
    pub awaited_log_texts: Vec<String>,
    /// This program, which is executed again as the supervisor of each process.
    pub supervisor: PathBuf,
    /// Whether the members' traffic goes through link proxies, where it can do without: only when a fault shapes peer links.
    pub shape_peers: bool,
    /// Whether the load goes through link proxies: only when a fault shapes client links.
    pub shape_clients: bool,
    /// Whether members have disks that faults can reach: only when a fault needs them.
    pub shape_disks: bool,
    /// Where it is written down what heals a cluster that outlives the run.
    pub run_directory: Option<PathBuf>,
    /// The address of this machine at which clients reach the members that the testbed starts.
    pub listen: IpAddr,
    /// The URL that each member is listed with, in their order, where clients are to reach it through something else than the testbed.
    pub listed_urls: Vec<String>,
}

impl StartOptions {
    /// For this machine alone, without link proxies where it can do without, and with nothing kept.
    pub fn new(supervisor: PathBuf) -> Self {
        Self {
            log_directory: None,
            awaited_log_texts: Vec::new(),
            supervisor,
            shape_peers: false,
            shape_clients: false,
            shape_disks: false,
            run_directory: None,
            listen: LOOPBACK,
            listed_urls: Vec::new(),
        }
    }
}

impl Prepared {
    /// What may be done on it, if it is started with the proxies and disks that this needs.
    pub fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    /// The etcd that will run, as far as it is known before the start.
    pub fn etcd(&self) -> EtcdInfo {
        self.etcd.clone()
    }

    /// The version of etcd of each member, as far as it is known before the start.
    pub fn versions(&self) -> Vec<Version> {
        self.versions.clone()
    }

    /// The snapshot that its members begin with.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.source.snapshot()
    }

    /// Replaces what was looked up in the settings by what was found, so that a rerun uses the same: the etcd binary, or the members of a
    /// cluster that exists already.
    pub fn pin(&self, cluster: &mut Cluster) {
        cluster.clone_from(&self.cluster);
    }

    /// The prefix of every key that the run with this tag writes: empty where the whole key space belongs to it.
    pub fn prefix(&self, run_tag: &str) -> String {
        if self.capabilities.owns_key_space {
            return String::new();
        }
        let named = self.cluster.external.as_ref().and_then(|external| external.prefix.clone());
        named.unwrap_or_else(|| format!("{DEFAULT_PREFIX}{run_tag}/"))
    }

    /// Starts every member and returns at once; wait for health with a sampler or with [`Testbed::await_healthy`].
    /// Starts and exits are recorded in `sink`.
    ///
    /// # Errors
    /// When a process cannot be started or a port cannot be bound; nothing is left running then.
    pub async fn start(&self, start: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        self.source.start(self, start, sink).await
    }
}
