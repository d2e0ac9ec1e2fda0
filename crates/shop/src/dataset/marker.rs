//! `meta:dataset`: what a prefix was filled from, so that loading can resume and nothing foreign is overwritten.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use ticketcd_base::settings::types;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::blob::to_hex;
use ticketcd_history::request::{Request, ResponseBody, Txn, TxnOp};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::{Dataset, DatasetError, Seeder};
use crate::shop::{self, get, json, put};

const FORMAT: u32 = 1;

/// The value of `meta:dataset`.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct Marker {
    format: u32,
    pub seed: u64,
    pub users: u32,
    pub events: u32,
    ticket_types: u8,
    stock_min: u32,
    stock_max: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tickets: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    price: Option<types::Prices>,
    /// The SHA-256 of the events in the user's catalogue, which does not depend on how the file was saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    catalogue: Option<String>,
    pub complete: bool,
}

impl Marker {
    /// The marker of a dataset that is complete, or is being written.
    pub fn of(dataset: &Dataset, complete: bool) -> Self {
        let types::Dataset { users, ticket_types, stock, tickets, price, .. } = dataset.spec;
        let events = dataset.catalogue.events.len() as u32;
        let catalogue = dataset.spec.listing().map(|listing| to_hex(&Sha256::digest(json(&listing.events).as_bytes())));
        Self {
            format: FORMAT,
            seed: dataset.seed,
            users,
            events,
            ticket_types,
            stock_min: stock.min,
            stock_max: stock.max,
            tickets,
            price,
            catalogue,
            complete,
        }
    }

    /// Its content, for people.
    pub fn describe(&self) -> String {
        let state = if self.complete { "a dataset" } else { "a part of a dataset" };
        let source = if self.catalogue.is_some() { " from a catalogue" } else { "" };
        format!("{state} of {} users and {} events{source}, seed {}", self.users, self.events, self.seed)
    }

    /// Reads the marker under a prefix, and the revision at which it was created: a marker that was removed and written again has another.
    /// `None` when there is none, or none that can be read.
    pub async fn read(seeder: &mut Seeder, keys: &Keyspace) -> Result<Option<(Self, Revision)>, DatasetError> {
        let (_, found) = seeder.range(get(key(keys))).await?;
        Ok(found.kvs.first().and_then(|kv| Some((serde_json::from_slice(kv.value.as_bytes()).ok()?, kv.create_revision))))
    }

    /// Writes the marker if the one that is there was created at this revision; 0: if there is none. Returns whether it did.
    pub async fn put(&self, seeder: &mut Seeder, keys: &Keyspace, created: Revision) -> Result<bool, DatasetError> {
        let put = put(key(keys), json(self));
        let txn = Txn { compares: vec![shop::created(key(keys), created)], success: vec![TxnOp::Put(put)], failure: Vec::new() };
        let response = seeder.request("write the dataset's marker", &Request::Txn(txn)).await?;
        Ok(matches!(response.body, ResponseBody::Txn { succeeded: true, .. }))
    }
}

pub fn key(keys: &Keyspace) -> Blob {
    keys.meta("dataset")
}

/// What is missing when the dataset under the prefix is known to be incomplete, and the command that writes the rest. None when it is
/// complete, when nothing is known of it (the original TickETCD leaves no marker), and when no member responds: the next request reports
/// that.
pub async fn unfinished(keys: &Keyspace, caller: &mut RecordingClient) -> Option<String> {
    let response = CallError::response(caller.call(Purpose::Seed, &[], Request::Range(get(key(keys)))).await).ok()?;
    let ResponseBody::Range(found) = response.body else { return None };
    let marker =
        found.kvs.first().and_then(|kv| serde_json::from_slice::<Marker>(kv.value.as_bytes()).ok()).filter(|marker| !marker.complete)?;
    let Marker { seed, users, events, ticket_types, stock_min, stock_max, .. } = marker;
    let price = marker.price.map(|types::Prices { min, max }| format!(" --price {min}..{max}")).unwrap_or_default();
    let events = match marker.catalogue {
        Some(_) => "--catalogue FILE".to_owned(),
        None => format!("--events {events} --ticket-types {ticket_types} --stock {stock_min}..{stock_max}{price}"),
    };
    Some(format!(
        "under the prefix {prefix:?} there is only {}: its load was cut off, or is still under way. This command writes the rest, with the \
         same connection: ticketcd dataset load --users {users} {events} --seed {seed} --prefix {prefix}",
        marker.describe(),
        prefix = keys.prefix()
    ))
}
