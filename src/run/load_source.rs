//! The interface through which a run's phases control its load, whether that comes from a workload or from a user's program.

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

    /// When the measurement window began. The load's duration and the times of faults count from then.
    fn measurement_began(&self) -> Nanos;

    /// The instances that faults such as `lose_responses` act on, if this source has any.
    fn instances(&self) -> Option<Arc<dyn Instances>> {
        None
    }

    /// The generator that counts this source's operations, if there is one.
    fn generator(&self) -> Option<Arc<dyn LoadGenerator>> {
        None
    }

    /// If the load ends with its faults, how long it continues after the last recovery, so that the time after the faults can be measured.
    fn calm_after_faults(&self) -> Duration {
        Duration::from_secs(2)
    }

    /// Generates load until `over` is cancelled, or until the source ends by itself. Returns when no operation is in flight.
    async fn generate(&mut self, over: &CancellationToken);

    /// Cleans up once every fault is healed. Returns the shop, if its stock is to be restored before the audit.
    async fn close(self: Box<Self>) -> Result<Option<OpenShop>, InvalidReason>;
}
