//! What a backend does to one member. What only some backends can do has a default, and a [`Capability`] that faults ask for.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ticketcd_client::etcd::Endpoint;

use super::host::disk::Disk;
use super::lifecycle::Lifecycle;
use super::{Capability, MissingCapability, TestbedError};
use crate::release::EtcdBinary;

/// The process that responds on a member's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// None has responded so far.
    None,
    /// It was started for the member.
    Own,
    /// It was not started for the member: this process.
    Foreign(u32),
}

/// Runs one member. It reports every start and exit to the member's lifecycle.
#[async_trait]
pub(super) trait MemberRunner: Send + Sync {
    /// Starts it on the data it left.
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError>;

    /// Ends its process as this signal does, SIGKILL or SIGTERM. It need not wait for the exit.
    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError>;

    /// Pauses it; returns when it is paused.
    async fn pause(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError>;

    /// Lets it continue. Nothing happens to one that is not paused.
    async fn resume(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError>;

    /// `None` where that cannot be known.
    async fn is_paused(&self) -> Option<bool>;

    /// For how long the member has been paused already when [`Self::pause`] returns.
    fn pause_confirmation(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether it existed before the run: then it is healed in the end, and not killed.
    fn outlives_run(&self) -> bool {
        false
    }

    /// Whether it is healthy, where etcd's `/health` may be closed to us; `None` to ask that.
    async fn is_healthy(&self) -> Option<bool> {
        None
    }

    /// Which process responds for it. Usually nothing else can be behind its address.
    fn server(&self, lifecycle: &Lifecycle) -> Server {
        if lifecycle.is_running() { Server::Own } else { Server::None }
    }

    /// The process that responded for it, if that has survived its end.
    fn still_responds(&self) -> Option<u32> {
        None
    }

    /// Waits until something else removes what runs it, and returns the name of that.
    async fn await_removal(&self) -> String {
        std::future::pending().await
    }

    /// Takes it off its network.
    async fn disconnect(&self) -> Result<(), TestbedError> {
        Err(MissingCapability(Capability::Disconnect).into())
    }

    /// Puts it back on its network.
    async fn reconnect(&self) -> Result<(), TestbedError> {
        Err(MissingCapability(Capability::Disconnect).into())
    }

    /// The etcd of its next start, where that can be replaced.
    fn etcd(&self) -> Option<&Mutex<EtcdBinary>> {
        None
    }

    /// Removes its data, so that it next starts as a new member of a cluster of these members: names with peer URLs.
    fn make_new(&self, _members: Vec<(String, String)>) -> Result<(), TestbedError> {
        Err(MissingCapability(Capability::Rejoin).into())
    }

    /// The URL that other members know it by, where it can start as a new one.
    fn peer_url(&self) -> Option<String> {
        None
    }

    /// Its disk, where faults can reach that.
    fn disk(&self) -> Option<Arc<Disk>> {
        None
    }

    /// Its database file, where that is on this machine.
    fn database(&self) -> Option<PathBuf> {
        None
    }

    /// Access to its data for a disaster recovery.
    fn recovery(&self) -> Result<&dyn Recovery, TestbedError> {
        Err(MissingCapability(Capability::Restore).into())
    }
}

/// What a backend does for the disaster recovery of one member.
pub(super) trait Recovery: Send + Sync {
    /// Where a snapshot of the member can be kept until the testbed stops.
    fn snapshot_path(&self) -> PathBuf;

    /// Replaces its data with a snapshot, and adds `bump` to the revision. This blocks.
    fn restore(&self, snapshot: &Path, bump: u64) -> Result<(), TestbedError>;

    /// Sets whether it starts with `--force-new-cluster`. It then serves clients only at [`Self::private_endpoint`].
    fn set_forced(&self, is_forced: bool);

    fn private_endpoint(&self) -> Endpoint;
}
