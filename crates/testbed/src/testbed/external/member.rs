//! One member of an external cluster, broken and healed by its owner's commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use ticketcd_client::etcd::{Client, ClientError};
use ticketcd_history::member::ProcessExit;

use super::ExternalError;
use super::heal::{Heal, PendingHeals};
use super::hooks;
use super::preflight::FoundMember;
use crate::testbed::TestbedError;
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::runner::MemberRunner;
use crate::testbed::settings::hooks::{HookKind, Hooks};

/// How long a member may take for a response before it counts as silent.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two looks at whether a command had an effect.
const INTERVAL: Duration = Duration::from_millis(50);

/// One member. Nothing is done to it but by its owner's commands.
pub(super) struct ExternalMember {
    found: FoundMember,
    /// Goes past the link proxies.
    client: Client,
    hooks: Hooks,
    heals: Arc<PendingHeals>,
    is_paused: AtomicBool,
}

impl ExternalMember {
    pub(super) fn new(found: FoundMember, client: Client, hooks: Hooks, heals: Arc<PendingHeals>) -> Self {
        Self { found, client, hooks, heals, is_paused: AtomicBool::new(false) }
    }

    async fn responds(&self) -> bool {
        self.client.status(RESPONSE_TIMEOUT).await.is_ok()
    }

    /// Whether the member is in the state that a command should have put it in.
    async fn shows(&self, kind: HookKind) -> bool {
        match kind {
            HookKind::Start | HookKind::Resume => self.responds().await,
            HookKind::Pause => !self.responds().await,
            // One missing response may only mean that it is slow. A port without a process refuses at once, so asking again costs no time.
            HookKind::Kill | HookKind::Terminate => !self.responds().await && !self.responds().await && !self.responds().await,
        }
    }

    /// Runs a command that breaks the member. A command can fail after it has done its work, as when an ssh connection drops. No fault
    /// would then heal the member, and the next fault could take the majority, so it is healed here.
    async fn disrupt(&self, kind: HookKind) -> Result<(), TestbedError> {
        // A command that goes by the address would break the other member, which the quorum guard has not allowed.
        if let Err(error @ ClientError::OtherMember { .. }) = self.client.status(RESPONSE_TIMEOUT).await {
            return Err(ExternalError(format!("{}: the {} command was not run: {error}", self.found.index.name(), kind.name())).into());
        }
        let Err(failure) = self.run(kind).await else { return Ok(()) };
        tokio::time::sleep(RESPONSE_TIMEOUT).await;
        if !self.responds().await
            && let Err(error) = self.run(kind.healer()).await
        {
            tracing::error!("{error}; heal it by hand, or with `ticketcd heal RUN_DIR`");
        }
        Err(failure)
    }

    /// Runs a command. One that heals counts only when the member responds afterwards, and one that breaks when it does not.
    async fn run(&self, kind: HookKind) -> Result<(), TestbedError> {
        let (index, timeout, healer) = (self.found.index, self.hooks.timeout, kind.healer());
        let is_healing = kind == healer;
        let of_member = |error| ExternalError(format!("{}: {error}", index.name()));
        let command = |kind| self.hooks.command(kind, &self.found.name, index, &self.found.endpoint.to_string()).map_err(of_member);
        if !is_healing {
            // What heals it is written down first, so that it is known even if this program ends during the command.
            self.heals.set(index, Some(Heal { member: index.name(), kind: healer, command: command(healer)?, timeout }))?;
        }
        // Members are healed one command after the other, because the owner's commands may not expect each other. But a command
        // such as `systemctl start etcd` returns only once there is a quorum, so the others don't wait for it to the end.
        let turn = if is_healing { tokio::time::timeout(timeout.0 / 4, self.heals.turn.lock()).await.ok() } else { None };
        hooks::run(kind, &command(kind)?, timeout).await.map_err(of_member)?;
        drop(turn);
        let deadline = Instant::now() + timeout.0;
        while !self.shows(kind).await {
            if Instant::now() >= deadline {
                let state = if is_healing { "does not respond" } else { "still responds" };
                return Err(of_member(ExternalError(format!("the {} command succeeded, but the member {state}", kind.name()))).into());
            }
            tokio::time::sleep(INTERVAL).await;
        }
        if is_healing {
            self.heals.set(index, None)?;
        }
        self.is_paused.store(kind == HookKind::Pause, Ordering::Relaxed);
        Ok(())
    }
}

#[async_trait]
impl MemberRunner for ExternalMember {
    /// Starts it again; returns when it responds.
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.run(HookKind::Start).await?;
        lifecycle.started(0).await;
        Ok(())
    }

    /// Ends it as this signal does; returns when it does not respond any more.
    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let kind = if signal == Signal::SIGKILL { HookKind::Kill } else { HookKind::Terminate };
        self.disrupt(kind).await?;
        // The command does not tell more.
        lifecycle.clone().exited(ProcessExit::Unknown).await;
        Ok(())
    }

    /// Pauses it; returns when it does not respond any more.
    async fn pause(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        self.disrupt(HookKind::Pause).await
    }

    /// Lets it continue; returns when it responds. Nothing happens to one that is not paused.
    async fn resume(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        if self.is_paused.load(Ordering::Relaxed) { self.run(HookKind::Resume).await } else { Ok(()) }
    }

    /// Whether a command of ours has paused it.
    async fn is_paused(&self) -> Option<bool> {
        Some(self.is_paused.load(Ordering::Relaxed))
    }

    /// Only a request that times out shows that it is paused.
    fn pause_confirmation(&self) -> Duration {
        RESPONSE_TIMEOUT
    }

    fn outlives_run(&self) -> bool {
        true
    }

    async fn is_healthy(&self) -> Option<bool> {
        Some(self.responds().await)
    }
}
