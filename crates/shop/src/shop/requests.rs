//! The reads, writes, compares and values that most requests consist of.

use ticketcd_history::request::{Compare, CompareTarget, Delete, Put, Range, Relation, prefix_end};
use ticketcd_history::{Blob, Revision};

/// Room for an event, the largest record that a purchase writes.
const USUAL_RECORD_BYTES: usize = 512;

pub fn get(key: Blob) -> Range {
    Range { key, ..Range::default() }
}

/// The read of every key that begins with `prefix`.
pub fn scan(prefix: Blob) -> Range {
    Range { range_end: prefix_end(prefix.as_bytes()), key: prefix, ..Range::default() }
}

/// A write without a lease.
pub fn put(key: Blob, value: Blob) -> Put {
    Put { key, value, ..Put::default() }
}

/// The deletion of what a read would find.
pub fn delete(Range { key, range_end, .. }: Range) -> Delete {
    Delete { key, range_end, ..Delete::default() }
}

/// The key's last write is still the one of this revision; with 0, the key does not exist.
pub fn unchanged(key: Blob, revision: Revision) -> Compare {
    Compare { key, range_end: Blob::default(), target: CompareTarget::ModRevision(revision), relation: Relation::Equal }
}

/// The key exists since this revision; with 0, it does not exist.
pub fn created(key: Blob, revision: Revision) -> Compare {
    Compare { target: CompareTarget::CreateRevision(revision), ..unchanged(key, 0) }
}

/// A record of the shop as its JSON.
pub fn json<T: serde::Serialize>(record: &T) -> Blob {
    let mut json = Vec::with_capacity(USUAL_RECORD_BYTES);
    // Fields with names that hold text, whole numbers and exact amounts always have one.
    serde_json::to_writer(&mut json, record).expect("a record of the shop has a form in JSON");
    json.into()
}
