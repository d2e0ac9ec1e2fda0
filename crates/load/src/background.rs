//! Background clients: a second workload that shares the cluster with the shop's buyers.
//!
//! A shop sends few kinds of request, and its writes are safe to repeat, which hides bugs that other requests show. The background clients
//! send those other requests through the same faults. The checks of etcd judge them like any others, but they are recorded with
//! `Purpose::Background` and not as operations, so the buyers' figures leave them out.

use std::sync::Arc;

use ticketcd_client::etcd::{Client, RecordingClient};
use ticketcd_client::record::Sink;
use tokio_util::sync::CancellationToken;

use super::generator::{Interval, LoadGenerator as _};
use super::settings::Load as LoadSettings;
use super::share::Share;
use super::worker::{Pending, Worker};
use super::workers::Workers;
use super::workload::{ActiveWorkload, Opening, SeedError};

/// The background clients of a run. They stay in the main process even if the buyers run in drivers.
pub struct BackgroundClients {
    workers: Workers,
    interval: Interval,
}

impl BackgroundClients {
    /// Creates the clients of a workload that has been seeded. `settings` are those of [`LoadSettings::background_load`].
    ///
    /// # Errors
    /// When the workload cannot set up what it holds throughout the load.
    pub async fn open(
        settings: &LoadSettings,
        seed: u64,
        workload: Box<dyn ActiveWorkload>,
        clients: &[Client],
        sink: Sink,
        stop: &CancellationToken,
    ) -> Result<Self, SeedError> {
        let workload = Box::new(InBackground(workload.into()));
        let workers = Workers::new(settings, Share::whole(settings), seed, workload, clients, sink);
        workers.open(stop).await?;
        let interval =
            Interval { arrivals: settings.arrivals.clone(), base_rate: 0.0, stream: 0, duration: settings.duration.0, total: None };
        Ok(Self { workers, interval })
    }

    /// Sends requests until `stop` is cancelled, and returns once those in flight have ended.
    pub async fn run_until(&self, stop: &CancellationToken) {
        self.workers.generate(self.interval.clone(), stop).await;
    }

    /// Releases what the clients hold, and marks their part of the history as complete.
    pub async fn close(self) {
        self.workers.close().await;
    }
}

/// A workload that gets only background clients to send its requests through.
struct InBackground(Arc<dyn ActiveWorkload>);

impl ActiveWorkload for InBackground {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        Arc::clone(&self.0).worker(number, client.in_background())
    }

    fn open<'a>(&'a self, opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        Box::pin(async move {
            let client = opening.client.fork().in_background();
            self.0.open(Opening { client: &client, ..opening }).await
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        self.0.close()
    }
}
