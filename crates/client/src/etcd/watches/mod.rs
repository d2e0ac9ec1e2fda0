//! A client's own watches, which the judge checks. Many of them share one stream to one member.
//!
//! [`Watches`] starts one task, the `manager`, that owns every watch and every stream; each stream has a task of its own that
//! only forwards. So the events of a stream are recorded in the order in which they arrived.
//!
//! When a stream breaks, its watches are recorded as closed and reopened on another member, each from the revision after the
//! last one it received: nothing is skipped. The fragments of a response are recorded as one message.

mod manager;
mod numbers;
mod stream;

use std::time::Duration;

use ticketcd_base::settings::types;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::{Blob, MemberIndex, Revision};
use tokio::sync::{mpsc, oneshot};

use super::client::Client;
use super::collector::CollectorProgress;
use crate::record::Sink;

use manager::WatchManager;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRequest {
    /// First key.
    pub key: Blob,
    /// First key after the range; empty for a single key.
    pub range_end: Blob,
    /// The first revision to deliver.
    pub start: Start,
    pub previous: bool,
    /// Whether the member sends periodic progress notifications.
    pub progress: bool,
}

/// How the events of a watch are delivered and read. By default all of them, in whole responses, as fast as they come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// No events of puts.
    pub no_put: bool,
    /// No events of deletions.
    pub no_delete: bool,
    /// Large responses in fragments.
    pub fragment: bool,
    /// On a stream that is not read most of the time, so that the member has to hold its events back.
    pub is_slow: bool,
}

/// The revision a watch starts from. The exact revision of "now" is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Everything after the member has registered it.
    Now,
    /// This many revisions back.
    Back(u32),
    /// This many revisions ahead.
    Ahead(u32),
    /// At the last compaction: the oldest revision that a member may still deliver. "Now" while there was none.
    AtCompaction,
    At(Revision),
}

/// Opens and closes watches. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Watches {
    commands: mpsc::UnboundedSender<Command>,
    timeout: Duration,
}

enum Command {
    /// Open a watch, close the oldest if there are too many, and report when the member has accepted it.
    Open { request: WatchRequest, delivery: Delivery, member: MemberIndex, responded: oneshot::Sender<()> },
    /// Open a watch that stays open until the end, and report when the member has accepted it.
    Hold { request: WatchRequest, member: MemberIndex, responded: oneshot::Sender<()> },
    /// Close all watches. Each may first receive everything up to the revision, until `grace` is over.
    Close { revision: Revision, grace: Duration, done: oneshot::Sender<()> },
}

impl Watches {
    /// No watches yet. `clients` are in the order of the members; `timeout` is how long [`Self::open`] waits.
    pub fn start(
        clients: &[Client],
        settings: &types::Watchers,
        timeout: Duration,
        collector_progress: CollectorProgress,
        sink: &Sink,
    ) -> Self {
        Self::start_on(&EtcdInfo::default(), clients, settings, timeout, collector_progress, sink)
    }

    /// The same on a store that may lack a part of etcd's API.
    pub fn start_on(
        store: &EtcdInfo,
        clients: &[Client],
        settings: &types::Watchers,
        timeout: Duration,
        collector_progress: CollectorProgress,
        sink: &Sink,
    ) -> Self {
        let (commands, received) = mpsc::unbounded_channel();
        let mut manager = WatchManager::new(clients.to_vec(), settings, collector_progress, sink.clone());
        manager.takes_ids = store.supports(Feature::WatchIds);
        // It ends when it has closed everything, or when every clone is dropped.
        tokio::spawn(manager.run(received));
        Self { commands, timeout }
    }

    /// Opens a watch at `member`, or at another one while that one does not respond. Returns whether a member accepted it in
    /// time; one that is cancelled over a compaction was accepted.
    pub async fn open(&self, request: WatchRequest, member: MemberIndex) -> bool {
        self.open_with(request, Delivery::default(), member).await
    }

    /// The same with another delivery. The response to a slow watch is not awaited: it may lie unread for seconds.
    pub async fn open_with(&self, request: WatchRequest, delivery: Delivery, member: MemberIndex) -> bool {
        let (responded, response) = oneshot::channel();
        // A manager that has ended drops the command, which ends the wait.
        let _ = self.commands.send(Command::Open { request, delivery, member, responded });
        delivery.is_slow || matches!(tokio::time::timeout(self.timeout, response).await, Ok(Ok(())))
    }

    /// Opens watches that are never closed to make room for others, each at its member. If a compaction cancels such a watch, it starts
    /// again at the current revision. Returns whether all of them were accepted within `timeout`.
    pub async fn hold(&self, requests: Vec<(WatchRequest, MemberIndex)>, timeout: Duration) -> bool {
        let deadline = tokio::time::Instant::now() + timeout;
        let mut responses = Vec::new();
        for (request, member) in requests {
            let (responded, response) = oneshot::channel();
            // A manager that has ended drops the command, which ends the wait.
            let _ = self.commands.send(Command::Hold { request, member, responded });
            responses.push(response);
        }
        for response in responses {
            if !matches!(tokio::time::timeout_at(deadline, response).await, Ok(Ok(()))) {
                return false;
            }
        }
        true
    }

    /// Closes all of them, for good. Each may first receive everything up to `revision`, until `grace` is over; the watch check
    /// reports what is still missing. Closing again does nothing.
    pub async fn close(&self, revision: Revision, grace: Duration) {
        let (done, closed) = oneshot::channel();
        if self.commands.send(Command::Close { revision, grace, done }).is_ok() {
            // A manager that ended without a response has panicked; its watches stay open in the record.
            let _ = closed.await;
        }
    }
}
