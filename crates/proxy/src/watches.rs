//! A stream of the watch service. etcd confirms watches in the order of their requests, each with the id that its later responses have.

use std::collections::VecDeque;

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::Nanos;
use ticketcd_history::event::Event;
use ticketcd_history::watch::{
    ProgressRequested, StreamProgress, WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchEvent, WatchOpened, WatchRole,
};

use crate::journal::Journal;
use crate::messages::{self, WatchRequest, WatchResponse};

/// The id of a response to all watches of a stream.
const ALL: i64 = -1;

pub(crate) struct Watches {
    stream: u32,
    unconfirmed: VecDeque<Watch>,
    /// By their ids.
    open: FxHashMap<i64, Watch>,
    /// Ids that the program cancelled while watches were unconfirmed: they may be theirs.
    cancelled_early: FxHashSet<i64>,
}

struct Watch {
    subscription: u32,
    requested: Nanos,
    /// The events of a response that is not complete yet.
    fragments: Vec<WatchEvent>,
}

impl Watch {
    fn record(&self, journal: &mut Journal, revision: i64, body: WatchBody) {
        journal.push(Event::WatchBatch(WatchBatch { subscription: self.subscription, at: journal.now, revision, body }));
    }

    /// A program that reads slowly holds its member back by flow control. So no time counts as one in which the member was late.
    fn close(self, journal: &mut Journal, end: WatchEnd) {
        journal.push(Event::WatchClosed(WatchClosed { subscription: self.subscription, at: journal.now, read_until: self.requested, end }));
    }
}

impl Watches {
    pub(crate) fn new(journal: &mut Journal) -> Self {
        Self {
            stream: journal.open_stream(),
            unconfirmed: VecDeque::new(),
            open: FxHashMap::default(),
            cancelled_early: FxHashSet::default(),
        }
    }

    /// None if the message cannot be read.
    pub(crate) fn request(&mut self, message: &[u8], journal: &mut Journal) -> Option<()> {
        let at = journal.now;
        match messages::watch_request(message)? {
            WatchRequest::Create { key, range_end, start_revision, options } => {
                journal.start(None);
                let subscription = journal.next_subscription();
                // Whether it resumes another watch is the program's own business, and no guarantee of etcd.
                let opened = WatchOpened::collector(subscription, journal.member, start_revision, at);
                journal.push(Event::WatchOpened(WatchOpened {
                    stream: self.stream,
                    role: WatchRole::Client,
                    key,
                    range_end,
                    options,
                    ..opened
                }));
                self.unconfirmed.push_back(Watch { subscription, requested: at, fragments: Vec::new() });
            }
            WatchRequest::Cancel { id } => match self.open.remove(&id) {
                Some(watch) => watch.close(journal, WatchEnd::Closed),
                None if self.unconfirmed.is_empty() => {}
                None => drop(self.cancelled_early.insert(id)),
            },
            WatchRequest::Progress => journal.push(Event::ProgressRequested(ProgressRequested { stream: self.stream, at })),
        }
        Some(())
    }

    /// None if the message cannot be read, or confirms a watch that was not requested.
    pub(crate) fn response(&mut self, message: &[u8], journal: &mut Journal) -> Option<()> {
        let WatchResponse { revision, id, is_created, is_cancelled, compact_revision, reason, is_fragment, mut events } =
            messages::watch_response(message)?;
        if is_cancelled {
            let watch = if is_created { Some(self.unconfirmed.pop_front()?) } else { self.open.remove(&id) };
            // Without one it confirms the program's own cancellation.
            let Some(watch) = watch else { return Some(()) };
            watch.record(journal, revision, WatchBody::Cancelled { compact_revision, reason });
            if is_created {
                journal.finish_watch(watch.requested, false);
            }
            watch.close(journal, WatchEnd::Cancelled);
        } else if is_created {
            let watch = self.unconfirmed.pop_front()?;
            watch.record(journal, revision, WatchBody::Created);
            journal.finish_watch(watch.requested, true);
            if self.cancelled_early.remove(&id) {
                watch.close(journal, WatchEnd::Closed);
            } else {
                self.open.insert(id, watch);
            }
        } else if id == ALL {
            journal.push(Event::StreamProgress(StreamProgress { stream: self.stream, at: journal.now, revision }));
        } else if let Some(watch) = self.open.get_mut(&id) {
            watch.fragments.append(&mut events);
            if !is_fragment {
                let events = std::mem::take(&mut watch.fragments);
                watch.record(journal, revision, if events.is_empty() { WatchBody::Progress } else { WatchBody::Events(events) });
            }
        }
        if self.unconfirmed.is_empty() {
            self.cancelled_early.clear();
        }
        Some(())
    }

    pub(crate) fn close(self, journal: &mut Journal, end: &WatchEnd) {
        for watch in &self.unconfirmed {
            journal.finish_watch(watch.requested, false);
        }
        self.open.into_values().chain(self.unconfirmed).for_each(|watch| watch.close(journal, end.clone()));
    }
}
