//! The cluster that a workload writes its initial keys to.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::client::Client;
use crate::record::Sink;

/// Where a dataset is written, and how calls are made and recorded.
#[derive(Clone)]
pub struct Target {
    /// A client of each member, in their order; work is spread over them.
    pub clients: Vec<Client>,
    /// Where the calls are recorded.
    pub sink: Sink,
    /// How long a request may take.
    pub timeout: Duration,
    /// How long a request is tried again, with one member after the other.
    pub retry_timeout: Duration,
    /// Ends the work cleanly between two requests.
    pub stop: CancellationToken,
}

impl Target {
    /// The most bytes that one request should write or delete, so that it fits into the window of an existing cluster's account.
    pub fn batch_bytes(&self) -> usize {
        self.sink.guest().map_or(usize::MAX, |guest| guest.wallet().batch_bytes())
    }
}
