//! Watches: one family of events for all of them. Several watches may share a stream to one member.
//!
//! A collector watches the key space of one member and is evidence; a client's watch is under judgement and is never evidence in
//! its own case.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::request::KeyValue;
use crate::{Blob, MemberIndex, Nanos, Revision};

/// A watch is about to be requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchOpened {
    /// The subscription's number within the run: of one watch on one stream.
    pub subscription: u32,
    /// The stream it shares with others. A stream that breaks ends; a new one has a new number.
    pub stream: u32,
    /// The member the stream goes to.
    pub member: MemberIndex,
    pub role: WatchRole,
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key; the byte 0 for "to the end".
    pub range_end: Blob,
    /// The revision it starts from; 0 for "now".
    pub start_revision: Revision,
    /// The subscription that it resumes, after that one's stream broke: it starts behind what that one received.
    pub resumes: Option<u32>,
    pub options: WatchOptions,
    pub at: Nanos,
    /// How many keys its range had at the revision before the start, where they were counted. With none, the versions of the keys
    /// prove later that nothing is missing between the revisions of other clients.
    pub keys_before: Option<u64>,
}

recorded!(WatchOpened { subscription, stream, member, role, key, range_end, start_revision, resumes, options, at; keys_before });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchRole {
    /// It collects the key space of one member as evidence: all of it, or on a cluster that others use too what is under the
    /// run's prefix.
    Collector,
    /// A client's own, under judgement.
    Client,
}

recorded!(number WatchRole { 0 => Collector, 1 => Client });

/// The options of a watch: the fields of etcd's `WatchCreateRequest`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchOptions {
    pub previous: bool,
    /// Progress notifications from time to time.
    pub progress: bool,
    /// Large responses in fragments.
    pub fragment: bool,
    /// No events of puts.
    pub no_put: bool,
    /// No events of deletions.
    pub no_delete: bool,
}

recorded!(WatchOptions { previous, progress, fragment, no_put, no_delete });

/// One message of a watch. A fragmented response is recorded as one message once it is whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchBatch {
    pub subscription: u32,
    pub at: Nanos,
    pub revision: Revision,
    pub body: WatchBody,
}

recorded!(WatchBatch { subscription, at, revision, body });

/// The content of a message of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchBody {
    /// The watch is set up.
    Created,
    /// Events, in order.
    Events(Vec<WatchEvent>),
    /// Nothing new up to the header's revision: a bookmark.
    Progress,
    /// The member ended the watch, with this `cancel_reason`. The revision is set when the start lies below the compaction.
    Cancelled { compact_revision: Revision, reason: String },
}

recorded!(enum WatchBody { 0 => Created, 1 => Events(value), 2 => Progress, 3 => Cancelled { compact_revision, reason } });

impl WatchBody {
    /// Why the member rejected the watch, if it did. A watch that is cancelled over a compaction was served as etcd promises.
    pub fn rejection(&self) -> Option<&str> {
        match self {
            Self::Cancelled { compact_revision: 0, reason } if !reason.is_empty() => Some(reason),
            _ => None,
        }
    }
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WatchEvent {
    /// Whether the key was deleted; then only `kv.key` and `kv.mod_revision` are set.
    pub deleted: bool,
    /// The key as it is now.
    pub kv: KeyValue,
    /// The key as it was before, when that was requested and delivered. Rare, and large: kept apart.
    pub previous: Option<Box<KeyValue>>,
}

recorded!(WatchEvent { deleted, kv; previous });

/// A watch ended on our side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchClosed {
    pub subscription: u32,
    pub at: Nanos,
    /// Everything that had arrived on its stream by then was read and is recorded before this event. A member is not late
    /// with what waits unread on our side, so patience with it ends here and not at `at`.
    pub read_until: Nanos,
    pub end: WatchEnd,
}

recorded!(WatchClosed { subscription, at, read_until, end });

/// Why a watch ended on our side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchEnd {
    /// Its owner closed it.
    Closed,
    /// The member cancelled it.
    Cancelled,
    /// Its stream could not be set up in time.
    NotOpened,
    /// Its stream was silent for too long.
    Silent,
    /// The member ended its stream.
    EndedByMember,
    /// With this error, as the client library words it.
    Failed { error: String },
}

recorded!(enum WatchEnd { 0 => Closed, 1 => Cancelled, 2 => NotOpened, 3 => Silent, 4 => EndedByMember, 5 => Failed { error } });

/// Progress was requested on a stream, for all of its watches together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressRequested {
    pub stream: u32,
    pub at: Nanos,
}

recorded!(ProgressRequested { stream, at });

/// A progress notification for all watches of a stream together: each has received everything up to the revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamProgress {
    pub stream: u32,
    pub at: Nanos,
    pub revision: Revision,
}

recorded!(StreamProgress { stream, at, revision });

impl WatchEvent {
    /// A put or a deletion without a previous value.
    pub fn new(deleted: bool, kv: KeyValue) -> Self {
        Self { deleted, kv, previous: None }
    }

    /// The same, with parts of the same buffers: see [`KeyValue::share`].
    pub fn share(&self) -> Self {
        Self { deleted: self.deleted, kv: self.kv.share(), previous: self.previous.as_ref().map(|previous| Box::new(previous.share())) }
    }
}

impl WatchBatch {
    /// Bytes of keys and values in one recorded message, about: etcd sends a watch that starts far back everything at once, and
    /// the whole of it can be more than a frame holds.
    const BYTES_MAX: usize = 8 << 20;

    /// The message in parts that can be recorded: in order, and no revision in two of them. One part nearly always.
    pub fn into_parts(self) -> Vec<Self> {
        let bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
        let of_event = |event: &WatchEvent| bytes(&event.kv) + event.previous.as_deref().map_or(0, bytes);
        let events = match self.body {
            WatchBody::Events(events) if events.iter().map(of_event).sum::<usize>() > Self::BYTES_MAX => events,
            body => return vec![Self { body, ..self }],
        };
        let mut parts: Vec<Vec<WatchEvent>> = Vec::new();
        let mut taken = 0;
        for event in events {
            let bytes = of_event(&event);
            let is_same_revision = |last: &WatchEvent| last.kv.mod_revision == event.kv.mod_revision;
            match parts.last_mut() {
                Some(part) if taken < Self::BYTES_MAX || part.last().is_some_and(is_same_revision) => part.push(event),
                _ => {
                    parts.push(vec![event]);
                    taken = 0;
                }
            }
            taken += bytes;
        }
        let part = |events| Self { subscription: self.subscription, at: self.at, revision: self.revision, body: WatchBody::Events(events) };
        parts.into_iter().map(part).collect()
    }
}

impl WatchClosed {
    /// Whether its owner closed it; else its stream broke or the member ended it.
    pub fn is_intended(&self) -> bool {
        self.end == WatchEnd::Closed
    }
}

impl WatchOpened {
    /// A collector of everything that a member has from a revision on, on a stream of its own with the subscription's number.
    pub fn collector(subscription: u32, member: MemberIndex, start_revision: Revision, at: Nanos) -> Self {
        // Key 0 to range end 0 is everything.
        let (key, range_end) = (Blob::from(&[0][..]), Blob::from(&[0][..]));
        let (role, options) = (WatchRole::Collector, WatchOptions::default());
        let (stream, resumes, keys_before) = (subscription, None, None);
        Self { subscription, stream, member, role, key, range_end, start_revision, resumes, options, at, keys_before }
    }

    /// Whether it watches every key.
    pub fn is_of_everything(&self) -> bool {
        self.key.as_bytes() == [0] && self.range_end.as_bytes() == [0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_larger_than_a_frame_is_recorded_in_parts() {
        let value: Blob = vec![7; 1 << 20].into();
        // Two events a revision, 1 MiB each.
        let event = |number: i64| {
            let kv = KeyValue { key: number.to_string().into(), value: value.clone(), mod_revision: number / 2, ..KeyValue::default() };
            WatchEvent::new(false, kv)
        };
        let batch = |count| {
            let body = WatchBody::Events((0..count).map(event).collect());
            WatchBatch { subscription: 1, at: 2, revision: 99, body }
        };
        assert_eq!(batch(7).into_parts(), [batch(7)]);
        let parts = batch(100).into_parts();
        assert!((10..=13).contains(&parts.len()), "{}", parts.len());
        let mut last = -1;
        let mut all = Vec::new();
        for part in parts {
            assert_eq!((part.subscription, part.at, part.revision), (1, 2, 99));
            let WatchBody::Events(events) = part.body else { panic!("{:?}", part.body) };
            assert!(events[0].kv.mod_revision > last, "revision {last} is in two parts");
            last = events.last().unwrap().kv.mod_revision;
            all.extend(events);
        }
        assert_eq!(WatchBody::Events(all), batch(100).body);
    }
}
