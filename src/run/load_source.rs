//! What the phase driver needs of whatever makes the load of a run.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ticketcd_history::Nanos;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_load::LoadGenerator;
use ticketcd_testbed::fault::Instances;
use tokio_util::sync::CancellationToken;

use super::drain_and_audit::OpenShop;

/// A source of load that has written its keys and is warmed up.
#[async_trait]
pub(super) trait LoadSource: Send {
    /// Whether the load may end before the fault plan does. The faults that remain are skipped then.
    fn may_end_early(&self) -> bool {
        false
    }

    /// When the steady phase began. The duration of the load and the times of faults count from then.
    fn measurement_began(&self) -> Nanos;

    /// What the faults of instances act on, if it has any.
    fn instances(&self) -> Option<Arc<dyn Instances>> {
        None
    }

    /// What counts its operations, if anything does.
    fn generator(&self) -> Option<Arc<dyn LoadGenerator>> {
        None
    }

    /// How long a load that ends with its faults goes on after the recovery from the last: long enough for figures of the time after it.
    fn calm_after_faults(&self) -> Duration {
        Duration::from_secs(2)
    }

    /// Makes load until `over`, or until the source ends by itself. Returns when no operation is in flight.
    async fn generate(&mut self, over: &CancellationToken);

    /// Cleans up once every fault is healed. Returns the shop, if its stock is to be restored before the audit.
    async fn close(self: Box<Self>) -> Result<Option<OpenShop>, InvalidReason>;
}
