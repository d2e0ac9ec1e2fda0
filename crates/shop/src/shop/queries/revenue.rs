//! Query 2: the revenue of event types.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::Range;
use ticketcd_model::{Keyspace, ShopKey};

use super::QueryError;
use super::snapshot::{Snapshot, at_one_revision, parse};
use super::stock::{Stocks, elsewhere, stock_of};
use crate::shop::{get, scan};

/// The revenue of one event type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revenue {
    /// The revision it was read at.
    pub revision: Revision,
    pub events: usize,
    pub sold: i64,
    pub cents: i128,
}

/// The revenue of several event types, all read at one revision: what is sold meanwhile is in none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revenues {
    pub revision: Revision,
    /// By event type. A type without an index is not there.
    pub types: BTreeMap<String, Revenue>,
}

/// The revenue of the events of type `kind`: the sum of price × (total − available) over their tickets, at one revision.
/// A type without events has none.
///
/// # Errors
/// When etcd does not respond, or a value cannot be read.
pub async fn revenue_of(keys: &Keyspace, caller: &mut RecordingClient, kind: &str) -> Result<Revenue, QueryError> {
    read_one(Snapshot::new(keys, caller, Purpose::Revenue), kind).await
}

/// The same as it was at `revision`. If that is 0 or has been compacted, it is the latest revenue, as the result's revision shows.
///
/// # Errors
/// As for [`revenue_of`].
pub async fn past_revenue_of(keys: &Keyspace, caller: &mut RecordingClient, kind: &str, revision: Revision) -> Result<Revenue, QueryError> {
    read_one(Snapshot::new(keys, caller, Purpose::PastRevenue).at(revision), kind).await
}

async fn read_one(mut snapshot: Snapshot<'_>, kind: &str) -> Result<Revenue, QueryError> {
    let index = [get(snapshot.keys.search_type(kind))];
    let revenues = at_one_revision!(snapshot, read_at(&mut snapshot, &index))?;
    Ok(revenues.types.get(kind).copied().unwrap_or(Revenue { revision: revenues.revision, ..Revenue::default() }))
}

/// The revenue of the named event types, or of all there are when none is named, at one revision.
///
/// # Errors
/// As for [`revenue_of`].
pub async fn revenue_of_all(keys: &Keyspace, caller: &mut RecordingClient, kinds: &[String]) -> Result<Revenues, QueryError> {
    let named = kinds.iter().collect::<BTreeSet<_>>().into_iter().map(|kind| get(keys.search_type(kind)));
    let indexes = if kinds.is_empty() { vec![scan(keys.search_type(""))] } else { named.collect() };
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Revenue);
    at_one_revision!(snapshot, read_at(&mut snapshot, &indexes))
}

async fn read_at(snapshot: &mut Snapshot<'_>, indexes: &[Range]) -> Result<Revenues, QueryError> {
    let mut events_by_type: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let found = snapshot.all(indexes.iter().cloned().chain(elsewhere(snapshot.keys)).collect()).await?;
    for kv in &found {
        if let Some(ShopKey::SearchType(kind)) = snapshot.keys.parse(kv.key.as_bytes()) {
            events_by_type.insert(kind.to_owned(), parse::<Vec<String>>(kv)?.into_iter().collect());
        }
    }
    let events = events_by_type.values().flatten().cloned().collect();
    let stocks = stock_of(snapshot, &events, &found).await?;
    let revision = snapshot.revision;
    let types = events_by_type.into_iter().map(|(kind, events)| (kind, add_up(&events, &stocks, revision))).collect();
    Ok(Revenues { revision, types })
}

fn add_up(events: &BTreeSet<String>, stocks: &Stocks, revision: Revision) -> Revenue {
    let (mut sold, mut cents) = (0_i128, 0_i128);
    for ticket in events.iter().filter_map(|event| stocks.get(event)).flat_map(BTreeMap::values) {
        sold += ticket.sold();
        cents = cents.saturating_add(ticket.revenue());
    }
    let sold = i64::try_from(sold).unwrap_or(if sold < 0 { i64::MIN } else { i64::MAX });
    Revenue { revision, events: events.len(), sold, cents }
}
