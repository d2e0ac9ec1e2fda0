//! The stock of an event as a buyer last saw it, and the reads that fetch it.

use std::collections::BTreeMap;

use ticketcd_base::printable;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{KeyValue, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::{self, EventRecord, Shard, Ticket};
use ticketcd_model::{Keyspace, ShopKey};

use crate::shop::{get, scan};

/// A value and the revision of the write it came from; 0 for a key that does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen<T> {
    pub value: T,
    /// The revision of the key's last write, which a purchase's transaction compares.
    pub mod_revision: Revision,
}

/// The stock of an event as of one revision, and what one user has bought of it.
#[derive(Clone, Debug, Default)]
pub struct Stock {
    /// The event's record, or `None` if the event does not exist.
    pub event: Option<Seen<EventRecord>>,
    /// Its tickets by type.
    pub tickets: BTreeMap<String, Seen<Ticket>>,
    /// The value of the user's purchase key for this event, byte for byte; empty with revision 0 when there is none.
    pub purchases: Seen<Blob>,
    /// The user that `purchases` belongs to, or `None` if there are no purchases.
    pub user: Option<String>,
    /// The parts that the stock of the tickets is split into, if they were read.
    pub parts: Vec<Part>,
}

/// A part of a ticket's stock, in a key of its own.
#[derive(Clone, Debug)]
pub struct Part {
    /// The ticket's type.
    pub kind: String,
    pub number: u32,
    pub left: i64,
    pub mod_revision: Revision,
}

/// Why the stock could not be read. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The request was refused, or got no response.
    #[error("the stock could not be read: {0}")]
    NoResponse(#[from] CallError),
    #[error("the response does not fit the request")]
    Shape,
    /// A value is not what the shop keeps under its key.
    #[error("{}: {}", printable::cell(key), printable::cell(&source.to_string()))]
    Json {
        key: String,
        /// What is wrong with the value.
        source: serde_json::Error,
    },
}

/// The reads that fetch a [`Stock`]: the event, all its tickets, the purchases of these users. In one transaction they see one
/// revision.
pub fn reads(keys: &Keyspace, event: &str, users: &[&str]) -> Vec<TxnOp> {
    let stock = [get(keys.event(event)), scan(keys.tickets_of(event))];
    let purchases = users.iter().map(|user| get(keys.purchase(user, event)));
    stock.into_iter().chain(purchases).map(TxnOp::Range).collect()
}

/// The [`reads`] for one user, followed by a read of the event's shards.
pub fn reads_with_parts(keys: &Keyspace, event: &str, user: &str) -> Vec<TxnOp> {
    let mut reads = reads(keys, event, &[user]);
    reads.push(TxnOp::Range(scan(keys.shards_of(event))));
    reads
}

/// Performs several reads at one revision, in one round trip. With `latest`, they are linearizable. Otherwise they use the caller's read
/// mode. A stale stock is safe for a write, whose compares detect it, but not for a refusal. So set `latest` before you refuse an order if
/// the caller's [reads may be stale](RecordingClient::reads_may_be_stale).
///
/// # Errors
/// When the reads fail. They write nothing, so the order can be rejected even if no response arrived.
pub async fn fetch(caller: &mut RecordingClient, purpose: Purpose, reads: Vec<TxnOp>, latest: bool) -> Result<Vec<TxnResponse>, ReadError> {
    let request = Request::Txn(Txn { success: reads, ..Txn::default() });
    let outcome = if latest { caller.call(purpose, &[], request).await } else { caller.read(purpose, request).await };
    match CallError::response(outcome)? {
        Response { body: ResponseBody::Txn { responses, .. }, .. } => Ok(responses),
        _ => Err(ReadError::Shape),
    }
}

impl Stock {
    /// Parses the responses to [`reads`] for one user, or those to [`reads_with_parts`].
    ///
    /// # Errors
    /// When a value is not what the shop keeps under its key.
    pub fn parse(keys: &Keyspace, responses: &[TxnResponse]) -> Result<Self, ReadError> {
        let [event, tickets, purchases, parts @ ..] = responses else { return Err(ReadError::Shape) };
        let mut stock = Self::of_event(keys, event, tickets)?;
        let purchases = found(purchases)?;
        stock.purchases = raw(purchases);
        stock.user = purchases.first().and_then(|kv| match keys.parse(kv.key.as_bytes()) {
            Some(ShopKey::Purchase { user, .. }) => Some(user.to_owned()),
            _ => None,
        });
        let shards = match parts.first() {
            Some(response) => found(response)?,
            None => &[],
        };
        for kv in shards {
            if let Some(ShopKey::Shard { kind, number, .. }) = keys.parse(kv.key.as_bytes()) {
                let left = record::<Shard>(kv)?.value.current_quantity;
                stock.parts.push(Part { kind: kind.to_owned(), number, left, mod_revision: kv.mod_revision });
            }
        }
        Ok(stock)
    }

    /// The stock without purchases, from the responses to the first two of [`reads`].
    ///
    /// # Errors
    /// As for [`parse`](Self::parse).
    pub fn of_event(keys: &Keyspace, event: &TxnResponse, tickets: &TxnResponse) -> Result<Self, ReadError> {
        let event = found(event)?.first().map(record).transpose()?;
        let mut stock = Self { event, ..Self::default() };
        for kv in found(tickets)? {
            if let Some(ShopKey::Ticket { kind, .. }) = keys.parse(kv.key.as_bytes()) {
                stock.tickets.entry(kind.to_owned()).or_insert(record(kv)?);
            }
        }
        Ok(stock)
    }

    /// The revision of the newest write in this stock. All its values were current at that revision.
    pub fn revision(&self) -> Revision {
        let tickets = self.tickets.values().map(|ticket| ticket.mod_revision);
        let event = self.event.as_ref().map(|event| event.mod_revision);
        tickets.chain(event).chain([self.purchases.mod_revision]).max().unwrap_or(0)
    }

    /// The parts of a ticket type.
    pub fn parts_of(&self, kind: &str) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(move |part| part.kind == kind)
    }
}

/// The keys and values that a range in a transaction returned.
pub fn found(response: &TxnResponse) -> Result<&[KeyValue], ReadError> {
    match &response.body {
        ResponseOp::Range(range) => Ok(&range.kvs),
        _ => Err(ReadError::Shape),
    }
}

/// How many keys a range of a transaction contains.
pub fn counted(response: &TxnResponse) -> Result<i64, ReadError> {
    match &response.body {
        ResponseOp::Range(range) => Ok(range.count),
        _ => Err(ReadError::Shape),
    }
}

/// The first value in `kvs`, unparsed. If there is none, the result is empty and has revision 0.
pub fn raw(kvs: &[KeyValue]) -> Seen<Blob> {
    kvs.first().map_or_else(Seen::default, |kv| Seen { value: kv.value.clone(), mod_revision: kv.mod_revision })
}

/// Parses a value as one of the shop's records, and pairs it with its revision.
pub fn record<T: serde::de::DeserializeOwned>(kv: &KeyValue) -> Result<Seen<T>, ReadError> {
    let value = records::parse(kv.value.as_bytes()).map_err(|source| ReadError::Json { key: kv.key.to_text(), source })?;
    Ok(Seen { value, mod_revision: kv.mod_revision })
}
