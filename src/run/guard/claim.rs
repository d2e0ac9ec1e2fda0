//! Marks the run's prefix, so that a clean-up can tell the run's keys from other clients' keys, and leaves them alone while the run lasts.

use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_shop::dataset::{Claim, DatasetError};
use tokio_util::sync::CancellationToken;

use super::Guard;
use crate::run::context::{RunContext, failed, target};

/// What has come of the attempt to mark the prefix.
#[derive(Default)]
pub(super) enum Tenure {
    /// The marker may or may not have been written.
    #[default]
    Uncertain,
    Held(Claim),
    /// Another run began with the same prefix at the same time, and every key there is that run's.
    Lost,
}

impl Guard {
    /// Call it after [`begin`](Self::begin), and before any other write. The marker is recorded, because the collectors see it too.
    pub(in crate::run) async fn claim_prefix(&self, run_tag: &str, context: &RunContext<'_>) -> Result<(), InvalidReason> {
        // Nothing is ever removed without a prefix.
        if self.keys.prefix().is_empty() {
            return Ok(());
        }
        // Even a run that is interrupted now writes its barrier, and could not remove that without the marker.
        let target = target(context.direct.clone(), context.sink.clone(), CancellationToken::new());
        match Claim::stake(&self.keys, run_tag, &target, self.has_leases).await {
            Ok(claim) => {
                *self.tenure.lock() = Tenure::Held(claim);
                Ok(())
            }
            Err(error) => {
                if matches!(error, DatasetError::Running { .. }) {
                    *self.tenure.lock() = Tenure::Lost;
                }
                Err(failed(RunStep::Start)(error))
            }
        }
    }
}
