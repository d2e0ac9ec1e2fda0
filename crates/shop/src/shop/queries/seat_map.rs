//! The seat map of a ticket type: which order owns each seat that is taken.

use std::collections::BTreeMap;

use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_model::records::Seat;
use ticketcd_model::{Keyspace, ShopKey};

use super::QueryError;
use super::snapshot::{Snapshot, at_one_revision, parse};

/// The seats that were taken at one revision. It is empty unless the tickets are sold by seat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeatMap {
    pub revision: Revision,
    /// The id of the order that owns a seat, by the seat's number.
    pub owners: BTreeMap<u32, String>,
}

/// Reads the seat map of the ticket type `kind`, in pages of `page_seats` seats that all show the revision of the first page.
///
/// # Errors
/// When etcd does not respond, or a value cannot be read.
pub async fn seat_map(
    keys: &Keyspace,
    caller: &mut RecordingClient,
    event: &str,
    kind: &str,
    page_seats: usize,
) -> Result<SeatMap, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::SeatMap).in_pages_of(page_seats);
    let seats = at_one_revision!(snapshot, snapshot.all(vec![keys.seats(event, kind, 0..u32::MAX)]))?;
    let mut owners = BTreeMap::new();
    for kv in &seats {
        if let Some(ShopKey::Seat { number, .. }) = keys.parse(kv.key.as_bytes()) {
            owners.insert(number, parse::<Seat>(kv)?.order);
        }
    }
    Ok(SeatMap { revision: snapshot.revision, owners })
}
