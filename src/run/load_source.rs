//! What the phase driver needs of whatever makes the load of a run.

use ticketcd_history::Nanos;
use ticketcd_history::invalid::InvalidReason;
use tokio_util::sync::CancellationToken;

use super::drain_and_audit::OpenShop;

/// A source of load that has written its keys and is warmed up.
pub(super) trait LoadSource {
    /// Whether the load may end before the fault plan does. The faults that remain are skipped then.
    const MAY_END_EARLY: bool;

    /// When the steady phase began. The duration of the load and the times of faults count from then.
    fn steady_began(&self) -> Nanos;

    /// Makes load until `over`, or until the source ends by itself. Returns when no operation is in flight.
    async fn generate(&mut self, over: &CancellationToken);

    /// Cleans up once every fault is healed. Returns the shop, if its stock is to be restored before the audit.
    async fn close(self) -> Result<Option<OpenShop>, InvalidReason>;
}
