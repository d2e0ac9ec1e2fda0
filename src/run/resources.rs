//! What a run works with while it follows its plan: its backend, its audience, and the state that its tasks share.
//!
//! Everything here can change during the run. Settings don't belong here, but in the [plan](super::plan).

use std::sync::Arc;

use ticketcd_client::gate::SaleGate;
use ticketcd_proxy::Ports;
use ticketcd_testbed::testbed::Prepared;
use tokio_util::sync::CancellationToken;

use super::guard::Guard;
use super::headroom::Shortened;
use super::host;
use super::site::Site;
use super::steady_state::SteadyStateWatch;
use crate::classroom::Classroom;
use crate::live::{AuditProgress, Page};

pub(super) struct Resources {
    /// The backend, which is ready to start the cluster.
    pub(super) prepared: Prepared,
    pub(super) site: Site,
    /// Set on an existing cluster.
    pub(super) guard: Option<Arc<Guard>>,
    /// The ports of the recording proxy. A run without a user's program has none.
    pub(super) proxy_ports: Ports,
    /// The live page that shows the run while it happens.
    pub(super) page: Option<Page>,
    /// The class whose students place the orders.
    pub(super) classroom: Option<Classroom>,
    /// Present if a fault or the end of the load waits for the sale.
    pub(super) gate: Option<Arc<SaleGate>>,
    /// Present if the load goes on until its rate has settled.
    pub(super) steady_state: Option<SteadyStateWatch>,
    /// Cancelled by Ctrl-C.
    pub(super) interrupted: CancellationToken,
    pub(super) shortened: Shortened,
    /// Cancelled when the load is stopped at its first violation.
    pub(super) violated: CancellationToken,
    pub(super) audit_progress: AuditProgress,
    pub(super) threads: host::Threads,
}
