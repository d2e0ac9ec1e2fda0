//! Maintains the cluster during the load: compacts it, and defragments one member after another.

use std::time::Duration;

use ticketcd_base::settings::types;
use ticketcd_client::etcd::maintainer::{DefragmentationSkipped, defragment_alone, revision_to_compact};
use ticketcd_client::etcd::{Client, CollectorProgress, RecordingClient};
use ticketcd_client::record::Sink;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::maintenance::MaintenanceRequest;
use ticketcd_history::request::Request;
use ticketcd_history::{MemberIndex, Nanos};
use tokio_util::sync::CancellationToken;

use super::worker::record_operation_end;

/// etcd itself gives up on a compaction after 7 s, which includes the time for an election.
const COMPACT_TIMEOUT: Duration = Duration::from_secs(8);
/// A defragmentation copies the whole database, and a paused member does not start until it is resumed.
const DEFRAGMENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs the periodic compactions and defragmentations of a load.
pub struct Housekeeping {
    settings: types::Housekeeping,
    clients: Vec<Client>,
    /// How far the collectors have got. A collector is a watch that records every revision of one member for the checks.
    collector_progress: CollectorProgress,
    sink: Sink,
    /// How much longer a request may take because the database is large.
    extra_time: Box<dyn Fn() -> Duration + Send + Sync>,
}

impl Housekeeping {
    /// `clients` has one client per member, in member order.
    pub fn new(settings: &types::Housekeeping, clients: &[Client], collector_progress: CollectorProgress, sink: &Sink) -> Self {
        Self {
            settings: settings.clone(),
            clients: clients.to_vec(),
            collector_progress,
            sink: sink.clone(),
            extra_time: Box::new(Duration::default),
        }
    }

    /// The same, but each request's timeout is extended by what `extra_time` returns at that moment.
    #[must_use]
    pub fn with_extra_time(self, extra_time: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { extra_time: Box::new(extra_time), ..self }
    }

    /// Compacts and defragments periodically until `stop` is cancelled. A request that is in flight then is allowed to finish.
    pub async fn run_until(&self, stop: &CancellationToken) {
        tokio::join!(self.compact_periodically(stop), self.defragment_periodically(stop));
    }

    /// Compacts at the configured interval, each time through the next member. An interval of zero turns compaction off.
    async fn compact_periodically(&self, stop: &CancellationToken) {
        let interval = self.settings.compact_every.0;
        if interval.is_zero() {
            return;
        }
        let mut client = self.new_client(COMPACT_TIMEOUT);
        let mut collected_before = self.collector_progress.of_each();
        while let Some(due) = self.sleep_unless_stopped(interval, stop).await {
            let collected = self.collector_progress.of_each();
            let revision = revision_to_compact(&collected, &collected_before, self.settings.keep_revisions);
            collected_before = collected;
            // etcd rejects a compaction at or below the compacted revision.
            let is_new = revision > self.collector_progress.compacted();
            if is_new
                && matches!(self.send_timed(&mut client, Purpose::Housekeeping, Request::compact(revision), due).await, CallOutcome::Ok(_))
            {
                self.collector_progress.note_compaction(revision);
            }
            client.rotate();
        }
        client.close().await;
    }

    /// Defragments the next member at the configured interval. An interval of zero turns defragmentation off.
    async fn defragment_periodically(&self, stop: &CancellationToken) {
        let interval = self.settings.defragment_every.0;
        if interval.is_zero() {
            return;
        }
        let mut client = self.new_client(DEFRAGMENT_TIMEOUT);
        while self.sleep_unless_stopped(interval, stop).await.is_some() {
            let member = client.member();
            let request = Request::Maintenance(MaintenanceRequest::Defragment);
            let send = async { (self.send_timed(&mut client, Purpose::Defragment, request, self.sink.now()).await, ()) };
            if let Err(skipped) = defragment_alone(&self.clients, &self.sink, member, send).await {
                tracing::warn!("{} was not defragmented: {skipped}", member.name());
                if matches!(skipped, DefragmentationSkipped::Unfinished(_)) {
                    break;
                }
            }
            client.rotate();
        }
        client.close().await;
    }

    /// Creates a client that starts with the first member.
    fn new_client(&self, timeout: Duration) -> RecordingClient {
        RecordingClient::new(self.clients.clone(), MemberIndex(0), timeout, self.sink.clone())
    }

    /// Sleeps for `interval` and returns the time at which it woke up. Returns `None` as soon as `stop` is cancelled.
    async fn sleep_unless_stopped(&self, interval: Duration, stop: &CancellationToken) -> Option<Nanos> {
        tokio::time::timeout(interval, stop.cancelled()).await.is_err().then(|| self.sink.now())
    }

    /// Sends a request and records it as an operation, so that the report shows its latency.
    async fn send_timed(&self, client: &mut RecordingClient, purpose: Purpose, request: Request, due: Nanos) -> CallOutcome {
        let sent = self.sink.now();
        let outcome = client.call_within(client.timeout() + (self.extra_time)(), purpose, &[], request).await;
        record_operation_end(client, purpose, due, sent, matches!(outcome, CallOutcome::Ok(_))).await;
        outcome
    }
}
