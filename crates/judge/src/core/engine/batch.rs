//! Events that are processed together, and what they imply.

use std::ops::Range;
use std::sync::Arc;

use crate::core::check::Viewed;
use crate::core::revision_log::{Disagreement, Irregularity};
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};
use ticketcd_history::{Nanos, Revision};

/// Events that are processed together. Those that are kept for longer are shared where that is possible, and else copied.
#[derive(Clone, Copy)]
pub(super) enum Events<'run> {
    Shared(&'run Arc<Vec<Event>>),
    Alone(&'run Event),
}

impl<'run> Events<'run> {
    pub(super) fn as_slice(self) -> &'run [Event] {
        match self {
            Self::Shared(events) => events,
            Self::Alone(event) => std::slice::from_ref(event),
        }
    }

    /// One of these events, to keep it.
    pub(super) fn keep(self, index: usize) -> KeptEvent {
        match self {
            Self::Shared(events) => KeptEvent { batch: Arc::clone(events), index },
            Self::Alone(event) => KeptEvent { batch: Arc::new(vec![event.clone()]), index: 0 },
        }
    }
}

/// An event that is kept for longer than it is processed, with its batch.
#[derive(Clone)]
pub(super) struct KeptEvent {
    batch: Arc<Vec<Event>>,
    index: usize,
}

impl KeptEvent {
    pub(super) fn get(&self) -> &Event {
        // The index is that of an event, and a batch never changes.
        &self.batch[self.index]
    }
}

pub(super) enum CallRequest {
    /// It is at this index of the current batch. Most calls end in the batch in which they begin, and an index costs nothing to hand
    /// over: nobody has to count the owners of a batch on several threads.
    Current(usize),
    Earlier(KeptEvent),
}

impl CallRequest {
    /// The request, of a call that ended among these events.
    pub(super) fn invoke<'run>(&'run self, events: &'run [Event]) -> Option<&'run Invoke> {
        let event = match self {
            Self::Current(index) => events.get(*index)?,
            Self::Earlier(event) => event.get(),
        };
        if let Event::Invoke(invoke) = event { Some(invoke) } else { None }
    }

    /// The request, to keep it.
    pub(super) fn keep(&self, events: Events<'_>) -> KeptEvent {
        match self {
            Self::Current(index) => events.keep(*index),
            Self::Earlier(event) => event.clone(),
        }
    }
}

/// What the event at an index of a batch implies. At the end of the record there is no event.
pub(super) type Implied = (usize, Fact);

/// What an event, or the end of the record, implies.
pub(super) enum Fact {
    /// Itself: it is observed as it is.
    Event,
    /// A call ended with it: the request. At the end of the record: the call never ended.
    Call(CallRequest),
    /// The key space begins with this watch, not at its first revision.
    KeySpaceStart,
    /// The next revision of the log.
    Revision(Box<LogEntry>),
    /// A delivery that is out of place.
    Irregularity(Box<Irregularity>),
    /// A delivery that differs from an earlier one of the same revision.
    Disagreement(Box<Disagreement>),
}

pub(super) struct LogEntry {
    pub(super) revision: Revision,
    pub(super) at: Nanos,
    pub(super) events: EntryEvents,
    pub(super) view: Option<Viewed>,
    /// Whether a revision before it was delivered by no collector.
    pub(super) after_hole: bool,
}

pub(super) enum EntryEvents {
    /// A part of the events of the message that delivered it.
    Within(Range<usize>),
    /// They were held back until the revisions before them came.
    Held(Vec<WatchEvent>),
}

impl EntryEvents {
    /// The events. `cause` is the event that implies the revision.
    pub(super) fn get<'run>(&'run self, cause: Option<&'run Event>) -> &'run [WatchEvent] {
        match (self, cause) {
            (Self::Held(events), _) => events,
            (Self::Within(range), Some(Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }))) => {
                events.get(range.clone()).unwrap_or_default()
            }
            (Self::Within(_), _) => &[],
        }
    }
}
