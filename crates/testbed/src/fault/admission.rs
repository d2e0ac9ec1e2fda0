//! The look at an existing cluster just before a fault blocks its members. A cluster that the run has started needs none.

use std::time::Duration;

use ticketcd_base::settings::footprint::Blocked;
use ticketcd_client::etcd::quorum::Reservation;
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::NoTarget;
use ticketcd_history::quorum::QuorumRisk;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::FaultExecutor;

/// How long a fault waits until the cluster can spare its members. An election, or the recovery from the previous fault, takes a few
/// seconds.
const QUORUM_WAIT: Duration = Duration::from_secs(10);

/// The pause between two looks at the cluster.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Why a fault that somebody asked for during the load was not injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    NoTarget(NoTarget),
    QuorumAtRisk(QuorumRisk),
    /// It cannot overlap a fault that is still going on.
    OtherFault,
}

/// The time for which a fault keeps asking whether it may block its members.
pub(super) struct Patience(Instant);

impl Patience {
    /// Pauses before the next look. Returns false if the time is up, or if `over` is cancelled.
    pub(super) async fn await_next_look(&self, over: &CancellationToken) -> bool {
        Instant::now() < self.0 && over.run_until_cancelled(sleep(LOOK_INTERVAL)).await.is_some()
    }
}

impl FaultExecutor {
    /// Begins the wait for the quorum. A pod that is missing takes longer than that to come back, so no deletion waits for one.
    pub(super) fn patience(&self) -> Patience {
        Patience(Instant::now() + if self.cluster.deletes_pods() { Duration::ZERO } else { QUORUM_WAIT })
    }

    /// Asks whether a fault may block these members now. Keep the reservation until the fault is healed.
    ///
    /// Tested by `quorum::no_member_is_blocked_once_a_voter_goes_missing_during_the_run` in `tests/cluster`.
    ///
    /// # Errors
    /// When blocking them could cost an existing cluster its quorum.
    pub(super) async fn admit(&self, step: Blocked, members: &[MemberIndex]) -> Result<Option<Reservation>, QuorumRisk> {
        let Some(quorum) = &self.testbed.quorum else { return Ok(None) };
        match step {
            Blocked::None => Ok(None),
            Blocked::AtOnce(_) => quorum.reserve(step, members).await.map(Some),
            // The step reserves each member when its turn comes. This only finds out whether it can begin.
            Blocked::OneAtATime(_) => quorum.reserve(step, members.get(..1).unwrap_or_default()).await.map(|_| None),
        }
    }

    /// Whether a fault that blocks its members over and over may do so once more. If it may not, this returns false only when `stop` is
    /// cancelled, so that the members run for the rest of the fault.
    ///
    /// Tested by `quorum::no_member_is_blocked_once_a_voter_goes_missing_during_the_run` in `tests/cluster`.
    pub(super) async fn may_block_again(&self, members: &[MemberIndex], stop: &CancellationToken) -> bool {
        let patience = self.patience();
        loop {
            // The fault still holds its first reservation.
            match stop.run_until_cancelled(self.admit(self.blocked, members)).await {
                Some(Ok(_)) => return true,
                None => return false,
                Some(Err(risk)) if !patience.await_next_look(stop).await => {
                    tracing::warn!("fault {} is not repeated, because {risk}", self.fault + 1);
                    stop.cancelled().await;
                    return false;
                }
                Some(Err(_)) => {}
            }
        }
    }

    /// Gives up the claims of a fault that is not injected after all.
    pub(super) fn release_all(&self) {
        self.testbed.members().for_each(|member| self.release(member));
    }
}
