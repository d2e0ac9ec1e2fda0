//! The compares and values that most of the shop's requests contain.

use ticketcd_history::request::{Compare, CompareTarget, Relation};
use ticketcd_history::{Blob, Revision};

/// Room for an event, the largest record that a purchase writes.
const USUAL_RECORD_BYTES: usize = 512;

/// A compare that holds if the key was last written at `revision`. With revision 0, it holds if the key does not exist.
pub fn unchanged(key: Blob, revision: Revision) -> Compare {
    Compare { key, range_end: Blob::default(), target: CompareTarget::ModRevision(revision), relation: Relation::Equal }
}

/// A compare that holds if the key was created at `revision`. With revision 0, it holds if the key does not exist.
pub fn created(key: Blob, revision: Revision) -> Compare {
    Compare { target: CompareTarget::CreateRevision(revision), ..unchanged(key, 0) }
}

/// Serialises one of the shop's records as JSON.
pub fn json<T: serde::Serialize>(record: &T) -> Blob {
    let mut json = Vec::with_capacity(USUAL_RECORD_BYTES);
    // This cannot fail, because the records only have named fields with text, integers and exact amounts.
    serde_json::to_writer(&mut json, record).expect("a record of the shop has a form in JSON");
    json.into()
}
