//! The evidence: one collector per member watches the key space, or the run's part of it, and records everything it receives.
//!
//! A collector outlives its member's crashes. When its stream breaks it subscribes again, from the revision after
//! the last event it has. A bookmark never moves that point: members have been seen to send bookmarks ahead of events
//! (etcd issue 15220).

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use ticketcd_history::event::Event;
use ticketcd_history::request::{Range, prefix_end};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchOpened, WatchOptions};
use ticketcd_history::{MemberIndex, Nanos, Revision, nanos};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::client::Client;
use super::client_error::ClientError;
use super::watch::{Watch, WatchRange, failed};
use crate::record::{Restores, Sink};

/// How often a bookmark is requested.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// A watch without any message for this long, although bookmarks are requested, is closed and reopened.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Longest time for a watch to be set up.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a watch is reopened. It doubles up to `BACK_OFF_MAX` while the member does not respond.
const BACK_OFF_MIN: Duration = Duration::from_millis(50);
const BACK_OFF_MAX: Duration = Duration::from_millis(500);
/// How often the collectors' progress is polled while waiting for a revision.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The keys that every collector watches, from the same revision on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectedRange {
    watched: WatchRange,
    /// How many keys the range had before the first watched revision, if they were counted.
    pub keys_before: Option<u64>,
    /// Whether events come with their previous values, which show a gap where keys have no versions.
    pub previous: bool,
}

/// The whole key space, from this revision on.
impl From<Revision> for CollectedRange {
    fn from(start_revision: Revision) -> Self {
        let Range { key, range_end, .. } = range_of("");
        Self { watched: WatchRange { key, range_end, start_revision }, keys_before: None, previous: false }
    }
}

impl CollectedRange {
    /// The keys under a prefix, from now on: from the revision after the newest one. The first client that responds determines it
    /// for all, with a linearizable read that also counts the keys; if there are none yet, the record shows their whole history.
    ///
    /// # Errors
    /// The error of the last client, when none responds.
    pub async fn under_prefix(prefix: &str, clients: &[Client], timeout: Duration) -> Result<Self, ClientError> {
        let count = Range { count_only: true, ..range_of(prefix) };
        let mut failure = ClientError::NoEndpoint;
        for client in clients {
            match client.fitting_range(&count, timeout).await {
                Ok((newest, found)) => {
                    let watched = WatchRange { key: count.key, range_end: count.range_end, start_revision: newest + 1 };
                    return Ok(Self { watched, keys_before: Some(found.count.unsigned_abs()), previous: false });
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// The event that records the opening of a watch on this range.
    fn opened(&self, subscription: u32, member: MemberIndex, at: Nanos) -> WatchOpened {
        let Self { watched: WatchRange { key, range_end, start_revision }, keys_before, previous } = self.clone();
        let options = WatchOptions { previous, ..WatchOptions::default() };
        WatchOpened { key, range_end, keys_before, options, ..WatchOpened::collector(subscription, member, start_revision, at) }
    }
}

/// The range of the keys with a prefix. An empty prefix is the whole key space, which etcd writes as the byte 0.
pub(super) fn range_of(prefix: &str) -> Range {
    match prefix {
        "" => Range { key: [0].into(), range_end: [0].into(), ..Range::default() },
        _ => Range { key: prefix.into(), range_end: prefix_end(prefix.as_bytes()), ..Range::default() },
    }
}

/// The revision of the last event that each member's collector has delivered, and of the last compaction. Cloning shares it.
#[derive(Clone, Debug)]
pub struct CollectorProgress {
    /// One revision for each member, in member order. They change with every write and are rarely awaited, so waiters poll them.
    collectors: Arc<[AtomicI64]>,
    compacted: Arc<AtomicI64>,
}

impl CollectorProgress {
    pub fn new(members: usize) -> Self {
        Self { collectors: (0..members).map(|_| AtomicI64::new(0)).collect(), compacted: Arc::default() }
    }

    /// In a process without collectors, copies what [`Self::of_each`] and [`Self::compacted`] returned in the process that has them.
    pub fn mirror(&self, of_each: &[Revision], compacted: Revision) {
        for (collector, revision) in self.collectors.iter().zip(of_each) {
            collector.store(*revision, Ordering::Release);
        }
        self.note_compaction(compacted);
    }

    /// A compaction up to this revision was acknowledged.
    pub fn note_compaction(&self, revision: Revision) {
        self.compacted.fetch_max(revision, Ordering::AcqRel);
    }

    /// The revision of the last acknowledged compaction; 0 before the first.
    pub fn compacted(&self) -> Revision {
        self.compacted.load(Ordering::Acquire)
    }

    pub fn of_each(&self) -> Vec<Revision> {
        self.collectors.iter().map(|progress| progress.load(Ordering::Acquire)).collect()
    }

    /// The newest revision that any collector has delivered, or 0 before the first.
    pub fn newest(&self) -> Revision {
        self.of_each().into_iter().max().unwrap_or(0)
    }
}

/// The collectors of a run, one for each member. Dropping it stops them.
pub struct Collectors {
    progress: CollectorProgress,
    tasks: Vec<JoinHandle<()>>,
    stop: DropGuard,
    largest_bytes: Arc<AtomicUsize>,
}

impl Collectors {
    /// Starts a collector for each member; `clients` are in their order. A revision stands for the whole key space from there on.
    pub fn start(clients: &[Client], sink: &Sink, collected: impl Into<CollectedRange>) -> Self {
        let collected = collected.into();
        let stop = CancellationToken::new();
        let largest_bytes = Arc::<AtomicUsize>::default();
        let all = CollectorProgress::new(clients.len());
        let mut tasks = Vec::new();
        for (member, client) in (0..).map(MemberIndex).zip(clients.iter().cloned()) {
            let worker = Worker {
                member,
                client,
                sink: sink.clone(),
                remaining: collected.clone(),
                responds_to_progress: false,
                all: all.clone(),
                largest_bytes: Arc::clone(&largest_bytes),
            };
            tasks.push(tokio::spawn(worker.collect(sink.restores(), stop.clone())));
        }
        Self { progress: all, tasks, stop: stop.drop_guard(), largest_bytes }
    }

    pub fn collector_progress(&self) -> CollectorProgress {
        self.progress.clone()
    }

    /// The size of the largest key-value that was delivered.
    pub fn largest_bytes(&self) -> usize {
        self.largest_bytes.load(Ordering::Relaxed)
    }

    /// Waits until every member has delivered the events of `revision`.
    ///
    /// # Errors
    /// The members that have not, once none of them has advanced for `timeout`.
    pub async fn await_revision(&self, revision: Revision, timeout: Duration) -> Result<(), Vec<MemberIndex>> {
        loop {
            let before = self.progress.of_each();
            let lagging = self.lagging_at(revision, Instant::now() + timeout).await;
            let after = self.progress.of_each();
            if lagging.iter().all(|member| after[member.index()] <= before[member.index()]) {
                return if lagging.is_empty() { Ok(()) } else { Err(lagging) };
            }
        }
    }

    async fn lagging_at(&self, revision: Revision, deadline: Instant) -> Vec<MemberIndex> {
        loop {
            let members = (0..).map(MemberIndex).zip(self.progress.of_each());
            let lagging: Vec<_> = members.filter(|(_, seen)| *seen < revision).map(|(member, _)| member).collect();
            if lagging.is_empty() || Instant::now() >= deadline {
                return lagging;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Closes every watch and waits until that is recorded.
    pub async fn stop(self) {
        drop(self.stop);
        for task in self.tasks {
            // A collector that panicked has left its subscription open, which the record shows.
            let _ = task.await;
        }
    }
}

struct Worker {
    member: MemberIndex,
    client: Client,
    sink: Sink,
    /// What is left to collect. It starts after the last event that was delivered.
    remaining: CollectedRange,
    /// Whether a bookmark ever arrived: etcd's `grpc-proxy` sends none, so that its silence means nothing. A dead connection is
    /// then noticed by its keep-alive.
    responds_to_progress: bool,
    /// The progress of all collectors.
    all: CollectorProgress,
    largest_bytes: Arc<AtomicUsize>,
}

impl Worker {
    fn progress(&self) -> &AtomicI64 {
        &self.all.collectors[self.member.index()]
    }

    async fn collect(mut self, mut restores: Restores, stop: CancellationToken) {
        let mut back_off = BACK_OFF_MIN;
        loop {
            let subscription = self.sink.next_subscription();
            let opened = self.remaining.opened(subscription, self.member, self.sink.now());
            self.sink.record(Event::WatchOpened(opened)).await;
            back_off = (back_off * 2).min(BACK_OFF_MAX);
            let end = tokio::select! {
                biased;
                () = stop.cancelled() => WatchEnd::Closed,
                restore = restores.next() => {
                    self.continue_after(restore);
                    WatchEnd::NotOpened
                }
                Err(end) = self.read_subscription(subscription, &mut back_off) => end,
            };
            let at = self.sink.now();
            let is_stopped = end == WatchEnd::Closed;
            self.sink.record(Event::WatchClosed(WatchClosed { subscription, at, read_until: at, end })).await;
            if is_stopped {
                return;
            }
            // A stop ends the pause; the next iteration sees it.
            tokio::select! {
                biased;
                restore = restores.next() => self.continue_after(restore),
                _ = tokio::time::timeout(back_off, stop.cancelled()) => {}
            }
        }
    }

    /// Goes back to the revisions that a restored cluster will use again, or ahead to a bumped revision.
    fn continue_after(&mut self, restore: Restore) {
        let next_revision = &mut self.remaining.watched.start_revision;
        if restore.is_bumped() {
            *next_revision = restore.resumed + 1;
            self.all.compacted.store(restore.resumed, Ordering::Release);
        } else {
            *next_revision = (restore.kept + 1).min(*next_revision);
            self.all.compacted.fetch_min(restore.kept, Ordering::AcqRel);
        }
        let delivered = *next_revision - 1;
        self.progress().store(delivered, Ordering::Release);
    }

    /// Reads one subscription until it ends, and returns the reason as the error. Each message resets `back_off`.
    async fn read_subscription(&mut self, subscription: u32, back_off: &mut Duration) -> Result<Infallible, WatchEnd> {
        let CollectedRange { watched, previous, .. } = &self.remaining;
        let opened = tokio::time::timeout(self.sink.stretched(OPEN_TIMEOUT), Watch::open_with(&self.client, watched, *previous)).await;
        let mut watch = opened.map_err(|_| WatchEnd::NotOpened)?.map_err(failed)?;
        let mut ticks = tokio::time::interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let silence_max = nanos(self.sink.stretched(SILENCE_MAX));
        // Silence is detected on the ticks, because a separate timer would have to be reset for every message.
        let mut heard = self.sink.now();
        let start_revision = watched.start_revision;
        let mut starts_in_future = false;
        loop {
            let (revision, body) = tokio::select! {
                message = watch.message() => message?,
                _ = ticks.tick() => {
                    // etcd sends no bookmark to a watch that starts in the future, as one does that resumes on an idle cluster.
                    // Reopening it would not help, and would add a login to the Raft log while the members are audited.
                    if starts_in_future && self.all.newest() < start_revision {
                        heard = self.sink.now();
                    }
                    if self.responds_to_progress && self.sink.now() - heard >= silence_max {
                        return Err(WatchEnd::Silent);
                    }
                    watch.request_progress();
                    continue;
                }
            };
            let at = self.sink.now();
            starts_in_future = body == WatchBody::Created && revision < start_revision;
            let is_cancelled = matches!(body, WatchBody::Cancelled { .. });
            let next_revision = &mut self.remaining.watched.start_revision;
            let mut last_event = 0;
            match &body {
                WatchBody::Created => {}
                WatchBody::Progress => self.responds_to_progress = true,
                WatchBody::Events(events) => {
                    let largest = events.iter().map(|event| event.kv.key.len() + event.kv.value.len()).max();
                    self.largest_bytes.fetch_max(largest.unwrap_or(0), Ordering::Relaxed);
                    last_event = super::last_revision(events);
                    *next_revision = (last_event + 1).max(*next_revision);
                }
                // Revisions below the compaction are no longer available; the record shows the gap.
                WatchBody::Cancelled { compact_revision, .. } => *next_revision = (*compact_revision).max(*next_revision),
            }
            self.sink.record(Event::WatchBatch(WatchBatch { subscription, at, revision, body })).await;
            // Published after recording, so that a revision that was waited for is in the record.
            self.progress().fetch_max(last_event, Ordering::AcqRel);
            if is_cancelled {
                return Err(WatchEnd::Cancelled);
            }
            *back_off = BACK_OFF_MIN;
            heard = at;
        }
    }
}
