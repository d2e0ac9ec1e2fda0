//! One member, on any testbed: how it is reached, and what may be done to its process.

use std::fmt;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use ticketcd_history::MemberIndex;

use super::lifecycle::Lifecycle;
use super::runner::{MemberRunner, Server};
use super::{Access, Capability, Disk, MissingCapability, TestbedError};
use crate::release::EtcdBinary;

/// The control of one member. Cloning shares it.
pub type MemberControl = Arc<Member>;

/// One member, running or not. Dropping it ends a process that was started for it.
pub struct Member {
    pub(super) lifecycle: Lifecycle,
    pub(super) runner: Box<dyn MemberRunner>,
    /// One start at a time.
    pub(super) starting: tokio::sync::Mutex<()>,
    /// How the load reaches it: through the link proxy when client links are shaped.
    pub(super) load: Access,
    /// How the harness reaches it: past every link proxy.
    pub(super) harness: Access,
    /// The URL that it advertises to clients.
    pub(super) advertised_url: String,
    /// Its log, if the testbed keeps it.
    pub(super) log: Option<PathBuf>,
}

/// How a member that was asked to end did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    /// By itself.
    Graceful,
    /// It did not in the time it had, and was killed.
    Killed,
}

impl Member {
    pub fn index(&self) -> MemberIndex {
        self.lifecycle.index
    }

    /// For how long the member has been paused already when [`Self::pause`] returns.
    pub(crate) fn pause_confirmation(&self) -> Duration {
        self.runner.pause_confirmation()
    }

    /// Whether its process is stopped without having ended. `None` where that cannot be known.
    pub async fn is_paused(&self) -> Option<bool> {
        self.check_running().ok()?;
        self.runner.is_paused().await
    }

    /// Whether the process that responds for it is one that was started for it.
    pub fn server(&self) -> Server {
        self.runner.server(&self.lifecycle)
    }

    /// Ends its process at once; returns when it is gone and the exit is recorded.
    ///
    /// # Errors
    /// When it is not running, or when etcd runs on.
    pub async fn kill(&self) -> Result<(), TestbedError> {
        self.signal(Signal::SIGKILL).await?;
        self.await_exit().await;
        self.check_gone()
    }

    /// Asks its process to end, and kills it after `grace`; returns when it is gone and the exit is recorded.
    ///
    /// # Errors
    /// When it is not running.
    pub async fn terminate(&self, grace: Duration) -> Result<Termination, TestbedError> {
        self.signal(Signal::SIGTERM).await?;
        let is_late = tokio::time::timeout(grace, self.await_exit()).await.is_err();
        // It may have ended this very moment.
        let is_killed = is_late && self.signal(Signal::SIGKILL).await.is_ok();
        if is_late {
            self.await_exit().await;
        }
        self.check_gone().map(|()| if is_killed { Termination::Killed } else { Termination::Graceful })
    }

    /// Sends a signal that ends its process, which makes the end an expected one.
    async fn signal(&self, signal: Signal) -> Result<(), TestbedError> {
        self.check_running()?;
        self.expect_end(true);
        self.runner.end(signal, &self.lifecycle).await
    }

    /// Whether the process that responded has ended.
    fn check_gone(&self) -> Result<(), TestbedError> {
        self.runner.still_responds().map_or(Ok(()), |pid| Err(self.lifecycle.without_effect(pid)))
    }

    fn check_running(&self) -> Result<(), TestbedError> {
        if self.is_running() { Ok(()) } else { Err(self.lifecycle.not_running()) }
    }

    pub(super) fn check_ended(&self) -> Result<(), TestbedError> {
        if self.is_running() { Err(TestbedError::AlreadyRunning(self.index().name())) } else { Ok(()) }
    }

    /// Stops its process without ending it; returns when it is stopped.
    ///
    /// # Errors
    /// When it is not running, or cannot be stopped.
    pub async fn pause(&self) -> Result<(), TestbedError> {
        self.check_running()?;
        self.runner.pause(&self.lifecycle).await
    }

    /// Lets a paused process continue.
    ///
    /// # Errors
    /// When it is not running.
    pub async fn resume(&self) -> Result<(), TestbedError> {
        self.check_running()?;
        self.runner.resume(&self.lifecycle).await
    }

    /// Ends a process that was started for it, and heals what a run has broken of a member that existed before.
    pub(super) async fn stop(&self) {
        if self.runner.outlives_run() {
            let healed = if self.is_running() { self.resume().await } else { self.start().await };
            if let Err(error) = healed {
                tracing::error!("{error}; heal it by hand, or with `ticketcd heal RUN_DIR`");
            }
            return;
        }
        // Both fail when it is not running, which is what is wanted. Some engines kill no paused container. Nobody needs the data any more,
        // and a leader whose peers are gone may hang when it is asked to end.
        let _ = self.resume().await;
        let _ = self.kill().await;
        self.await_exit().await;
        if let Ok(disk) = self.disk() {
            disk.unmount();
        }
    }

    /// Takes it off its network. Nobody reaches it then.
    ///
    /// # Errors
    /// When it is not running, has no network of its own, or is not on it.
    pub async fn disconnect(&self) -> Result<(), TestbedError> {
        self.check_running()?;
        self.runner.disconnect().await
    }

    /// Puts it back on its network, where it may have another address.
    ///
    /// # Errors
    /// When it has no network of its own, or the testbed refuses.
    pub async fn reconnect(&self) -> Result<(), TestbedError> {
        self.runner.reconnect().await
    }

    /// Starts it on the data it left.
    ///
    /// # Errors
    /// When it is already running or cannot be started.
    pub async fn start(&self) -> Result<(), TestbedError> {
        let _one_at_a_time = self.starting.lock().await;
        self.check_ended()?;
        // Otherwise a driver's response from the new process could precede the end of the old one in the history.
        self.lifecycle.sink.outlast_clock_error().await;
        self.runner.start(&self.lifecycle).await
    }

    /// Ends its process as [`Self::terminate`] does, if one runs, and starts another etcd on the data it left, with the same settings.
    ///
    /// # Errors
    /// When the testbed cannot do that, or the process cannot be ended or started.
    pub async fn replace(&self, etcd: &EtcdBinary, grace: Duration) -> Result<Termination, TestbedError> {
        let next = self.runner.etcd().ok_or(MissingCapability(Capability::Replace))?;
        let termination = match self.terminate(grace).await {
            // A fault has ended it already.
            Err(TestbedError::NotRunning(_)) => Termination::Graceful,
            ended => ended?,
        };
        next.lock().clone_from(etcd);
        self.start().await.map(|()| termination)
    }

    /// Starts it on an empty disk, as a new member of a cluster of these members: names with peer URLs.
    ///
    /// # Errors
    /// When the testbed cannot do that, or the member runs or cannot be started.
    pub async fn rejoin(&self, members: Vec<(String, String)>) -> Result<(), TestbedError> {
        self.check_ended()?;
        self.runner.make_new(members)?;
        self.start().await
    }

    /// The URL that other members know it by, where it can be started as a new one.
    pub fn peer_url(&self) -> Option<String> {
        self.runner.peer_url()
    }

    /// Its database file, where that is on this machine.
    pub(crate) fn database(&self) -> Result<PathBuf, TestbedError> {
        Ok(self.runner.database().ok_or(MissingCapability(Capability::Corrupt))?)
    }

    /// Its disk, where faults can reach that.
    pub fn disk(&self) -> Result<Arc<Disk>, TestbedError> {
        self.runner.disk().ok_or(TestbedError::Impossible(MissingCapability(Capability::StorageFaults)))
    }
}

/// What is known about its processes is the same on every testbed.
impl Deref for Member {
    type Target = Lifecycle;

    fn deref(&self) -> &Lifecycle {
        &self.lifecycle
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.expect_end(true);
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Member").field("lifecycle", &self.lifecycle).finish_non_exhaustive()
    }
}
