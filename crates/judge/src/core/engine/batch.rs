//! A batch of events, and the facts that the engine derives from it for the checks.

use std::ops::Range;
use std::sync::Arc;

use crate::core::check::Viewed;
use crate::core::revision_log::{Disagreement, Irregularity};
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};
use ticketcd_history::{Nanos, Revision};

/// The events of a batch. An event that must outlive its batch is shared if the batch is in an `Arc`, and copied otherwise.
#[derive(Clone, Copy)]
pub(super) enum Events<'run> {
    Shared(&'run Arc<Vec<Event>>),
    Single(&'run Event),
}

impl<'run> Events<'run> {
    pub(super) fn as_slice(self) -> &'run [Event] {
        match self {
            Self::Shared(events) => events,
            Self::Single(event) => std::slice::from_ref(event),
        }
    }

    /// Returns a handle that keeps the event at `index` alive after this batch has been processed.
    pub(super) fn to_kept(self, index: usize) -> KeptEvent {
        match self {
            Self::Shared(events) => KeptEvent { batch: Arc::clone(events), index },
            Self::Single(event) => KeptEvent { batch: Arc::new(vec![event.clone()]), index: 0 },
        }
    }
}

/// An event that outlives the processing of its batch.
#[derive(Clone)]
pub(super) struct KeptEvent {
    batch: Arc<Vec<Event>>,
    index: usize,
}

impl KeptEvent {
    pub(super) fn get(&self) -> &Event {
        // The index was valid when the event was kept, and a batch never changes.
        &self.batch[self.index]
    }
}

/// Where to find the `Invoke` event of a call.
pub(super) enum CallRequest {
    /// At this index of the current batch. Most calls end in the batch in which they begin, and an index avoids updating a reference count
    /// that several threads share.
    Current(usize),
    /// In an earlier batch.
    Earlier(KeptEvent),
}

impl CallRequest {
    /// Looks up the request. `events` is the current batch.
    pub(super) fn invoke<'run>(&'run self, events: &'run [Event]) -> Option<&'run Invoke> {
        let event = match self {
            Self::Current(index) => events.get(*index)?,
            Self::Earlier(event) => event.get(),
        };
        if let Event::Invoke(invoke) = event { Some(invoke) } else { None }
    }

    /// Returns a handle that keeps the request alive after `events`, the current batch, has been processed.
    pub(super) fn to_kept(&self, events: Events<'_>) -> KeptEvent {
        match self {
            Self::Current(index) => events.to_kept(*index),
            Self::Earlier(event) => event.clone(),
        }
    }
}

/// A fact, and the event that implies it.
pub(super) struct Implied {
    /// The index of that event in its batch. Facts that follow from the end of the history come with an empty batch.
    pub(super) event_index: usize,
    pub(super) fact: Fact,
}

/// A fact that the engine derives for the checks from an event, or from the end of the history.
pub(super) enum Fact {
    /// The event itself is passed on.
    Event,
    /// The event ends the call with this request. At the end of the history, it means that the call never ended.
    Call(CallRequest),
    /// The event opens the watch with which the key space starts, on a cluster that already had revisions.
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
    /// These events of the watch message that delivered the revision.
    Within(Range<usize>),
    /// A copy of the events, which were held back until the earlier revisions arrived.
    Held(Vec<WatchEvent>),
}

impl EntryEvents {
    /// Looks up the revision's events. `cause` is the history event that implied the revision.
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
