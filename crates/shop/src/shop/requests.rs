//! The compares and values that most of the shop's requests contain.

use ticketcd_history::request::{Compare, CompareTarget, Relation};
use ticketcd_history::{Blob, Revision};

/// Room for an event, the largest record that a purchase writes.
const USUAL_RECORD_BYTES: usize = 512;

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
