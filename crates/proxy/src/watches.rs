//! A stream of the watch service.
//!
//! etcd has two queues for a stream (`recvLoop` and `sendLoop` in `v3rpc/watch.go`). One holds the confirmations of creations and
//! cancellations, in the order of their requests. The other holds events, progress notifications and cancellations by a compaction.
//! The only order between the two is that a response waits until its id is confirmed. So a response cannot always be attributed:
//!
//! - Under a reused id, responses to the old watch may follow the new watch's confirmation, and responses to the new one may precede it.
//! - Responses with the id -1 wait for no confirmation, and their progress notifications look like those for the whole stream.
//!
//! The record of such a watch ends with its confirmation, and its events count as unrecorded.

use std::collections::VecDeque;

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::event::Event;
use ticketcd_history::watch::{
    ProgressRequested, StreamProgress, WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchEvent, WatchOpened, WatchRole,
};
use ticketcd_history::{Nanos, Revision};
use ticketcd_wire::watch::{NewWatch, WatchRequest, WatchResponse};

use crate::journal::Journal;

/// The id of a progress notification for all watches of a stream. etcd also accepts it as the id of a watch.
const ALL: i64 = -1;

#[derive(Default)]
pub(crate) struct Watches {
    stream: u32,
    unconfirmed: VecDeque<Watch>,
    /// The watches that are being recorded, by id.
    open: FxHashMap<i64, Watch>,
    /// Every id that etcd has confirmed on this stream.
    used_ids: FxHashSet<i64>,
    /// For each id that the program cancelled while watches were unconfirmed, the subscription of the last of those watches.
    early_cancels: FxHashMap<i64, u32>,
    /// Whether a watch with the id -1 has requested progress notifications.
    is_progress_ambiguous: bool,
}

struct Watch {
    subscription: u32,
    requested: Nanos,
    /// The events of a response that is not complete yet.
    fragments: Vec<WatchEvent>,
}

impl Watch {
    fn record(&self, journal: &mut Journal, revision: Revision, body: WatchBody) {
        journal.push(Event::WatchBatch(WatchBatch { subscription: self.subscription, at: journal.now, revision, body }));
    }

    /// Records a fragmented response once, when it is complete.
    fn receive(&mut self, journal: &mut Journal, revision: Revision, mut events: Vec<WatchEvent>, is_fragment: bool) {
        self.fragments.append(&mut events);
        if !is_fragment {
            let events = std::mem::take(&mut self.fragments);
            self.record(journal, revision, WatchBody::Events(events));
        }
    }

    /// A program that reads slowly holds its member back by flow control. So no time counts as one in which the member was late.
    fn close(self, journal: &mut Journal, end: WatchEnd) {
        journal.push(Event::WatchClosed(WatchClosed { subscription: self.subscription, at: journal.now, read_until: self.requested, end }));
    }
}

impl Watches {
    pub(crate) fn new(journal: &mut Journal) -> Self {
        Self { stream: journal.open_stream(), ..Self::default() }
    }

    /// None if the message cannot be read.
    pub(crate) fn request(&mut self, message: Bytes, journal: &mut Journal) -> Option<()> {
        match WatchRequest::decode(message)? {
            WatchRequest::Create(watch) => self.create(watch, journal),
            WatchRequest::Cancel { id } => self.cancel(id, journal),
            WatchRequest::Progress => journal.push(Event::ProgressRequested(ProgressRequested { stream: self.stream, at: journal.now })),
        }
        Some(())
    }

    /// None if the message cannot be read, or confirms a watch that was not requested.
    pub(crate) fn response(&mut self, message: Bytes, journal: &mut Journal) -> Option<()> {
        let WatchResponse { header, id, is_confirmation, is_fragment, body } = WatchResponse::decode(message).ok()?;
        let revision = header.map_or(0, |header| header.revision());
        if is_confirmation {
            return self.confirm(id, revision, body, journal);
        }
        if id == ALL && body == WatchBody::Progress && !self.is_progress_ambiguous {
            journal.push(Event::StreamProgress(StreamProgress { stream: self.stream, at: journal.now, revision }));
        }
        // A watch that the program has cancelled is no longer open, so the confirmation of that ends here.
        let Some(watch) = self.open.get_mut(&id) else { return Some(()) };
        match body {
            WatchBody::Events(events) => watch.receive(journal, revision, events, is_fragment),
            WatchBody::Cancelled { .. } => {
                watch.record(journal, revision, body);
                self.open.remove(&id)?.close(journal, WatchEnd::Cancelled);
            }
            WatchBody::Progress | WatchBody::Created => watch.record(journal, revision, body),
        }
        Some(())
    }

    pub(crate) fn close(self, journal: &mut Journal, end: &WatchEnd) {
        if matches!(end, WatchEnd::Failed { .. }) {
            journal.gate().count_broken_watch_stream();
        }
        for watch in &self.unconfirmed {
            journal.finish_watch(watch.requested, false);
        }
        self.open.into_values().chain(self.unconfirmed).for_each(|watch| watch.close(journal, end.clone()));
    }

    fn create(&mut self, NewWatch { id, key, range_end, start_revision, options }: NewWatch, journal: &mut Journal) {
        self.is_progress_ambiguous |= id == ALL && options.progress;
        journal.start(None);
        let subscription = journal.next_subscription();
        // Whether it resumes another watch is the program's own business, and no guarantee of etcd.
        let opened = WatchOpened::collector(subscription, journal.member, start_revision, journal.now);
        journal.push(Event::WatchOpened(WatchOpened { stream: self.stream, role: WatchRole::Client, key, range_end, options, ..opened }));
        self.unconfirmed.push_back(Watch { subscription, requested: journal.now, fragments: Vec::new() });
    }

    fn cancel(&mut self, id: i64, journal: &mut Journal) {
        if let Some(watch) = self.open.remove(&id) {
            watch.close(journal, WatchEnd::Closed);
        }
        // The request also cancels any earlier watch that turns out to have this id, and no later one.
        if let Some(last) = self.unconfirmed.back() {
            self.early_cancels.insert(id, last.subscription);
        }
    }

    /// etcd has created or rejected the oldest unconfirmed watch.
    fn confirm(&mut self, id: i64, revision: Revision, body: WatchBody, journal: &mut Journal) -> Option<()> {
        let watch = self.unconfirmed.pop_front()?;
        let is_created = body == WatchBody::Created;
        watch.record(journal, revision, body);
        journal.finish_watch(watch.requested, is_created);
        if is_created {
            self.record_if_unambiguous(id, watch, journal);
        } else {
            watch.close(journal, WatchEnd::Cancelled);
        }
        if self.unconfirmed.is_empty() {
            self.early_cancels.clear();
        }
        Some(())
    }

    /// Keeps recording a watch that was created, if the responses with its id can only be its own.
    fn record_if_unambiguous(&mut self, id: i64, watch: Watch, journal: &mut Journal) {
        let is_reused = !self.used_ids.insert(id);
        if self.early_cancels.get(&id).is_some_and(|last| watch.subscription <= *last) {
            watch.close(journal, WatchEnd::Closed);
        } else if is_reused || id == ALL {
            journal.pass("etcdserverpb.Watch/Watch (the events of a watch whose id is reused or -1)");
            watch.close(journal, WatchEnd::Closed);
        } else {
            self.open.insert(id, watch);
        }
    }
}
