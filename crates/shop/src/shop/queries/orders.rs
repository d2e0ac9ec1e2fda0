//! Query 1: everything a user has bought.

use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::KeyValue;
use ticketcd_model::records::{EventRecord, Purchase, Ticket, parse_purchases};
use ticketcd_model::{Keyspace, ShopKey};

use super::QueryError;
use super::snapshot::{Snapshot, at_one_revision, parse};
use crate::shop::{get, scan};

/// Everything a user has bought, with the events it was bought of, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    pub revision: Revision,
    /// Whether there is such a user. The shop sells to others too.
    pub is_known: bool,
    pub events: Vec<AccountEvent>,
}

/// What a user has bought of one event, and what the event is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountEvent {
    pub id: String,
    /// What it is; none when it does not exist, or was not asked for.
    pub record: Option<EventRecord>,
    /// The orders, in the order in which they were entered. Where the original noted no price it is the ticket's, which
    /// does not change; it is missing only when the ticket is.
    pub purchases: Vec<Purchase>,
}

/// Everything `user` has bought, by event, at one revision.
///
/// # Errors
/// When etcd does not respond, or a value cannot be read.
pub async fn orders_of(keys: &Keyspace, caller: &mut RecordingClient, user: &str) -> Result<Vec<AccountEvent>, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Orders);
    let found = at_one_revision!(snapshot, snapshot.all(vec![scan(keys.purchases_of(user))]))?;
    bought_by(keys, user, &found)
}

/// Everything `user` has bought, with names and prices, at one revision.
///
/// # Errors
/// When etcd does not respond, or a value cannot be read.
pub async fn account_of(keys: &Keyspace, caller: &mut RecordingClient, user: &str) -> Result<Account, QueryError> {
    let mut snapshot = Snapshot::new(keys, caller, Purpose::Orders);
    at_one_revision!(snapshot, read(&mut snapshot, user))
}

async fn read(snapshot: &mut Snapshot<'_>, user: &str) -> Result<Account, QueryError> {
    let found = snapshot.all(vec![get(snapshot.keys.user(user)), scan(snapshot.keys.purchases_of(user))]).await?;
    let user_key = snapshot.keys.user(user);
    let is_known = found.iter().any(|kv| kv.key == user_key);
    let mut events = bought_by(snapshot.keys, user, &found)?;
    let mut wanted = Vec::new();
    for event in &events {
        wanted.push(get(snapshot.keys.event(&event.id)));
        let without_price = event.purchases.iter().flat_map(|purchase| &purchase.tickets).filter(|line| line.price.is_none());
        wanted.extend(without_price.map(|line| get(snapshot.keys.ticket(&event.id, &line.kind))));
    }
    for kv in snapshot.all(wanted).await? {
        match snapshot.keys.parse(kv.key.as_bytes()) {
            Some(ShopKey::Event(id)) => {
                if let Some(event) = events.iter_mut().find(|event| event.id == id) {
                    event.record = Some(parse(&kv)?);
                }
            }
            Some(ShopKey::Ticket { event: id, kind }) => {
                let Ticket { price, .. } = parse(&kv)?;
                let purchases = events.iter_mut().filter(|event| event.id == id).flat_map(|event| &mut event.purchases);
                let lines = purchases.flat_map(|purchase| &mut purchase.tickets).filter(|line| line.kind == kind && line.price.is_none());
                lines.for_each(|line| line.price = Some(price));
            }
            _ => {}
        }
    }
    Ok(Account { revision: snapshot.revision, is_known, events })
}

/// The purchases of `user` among the keys.
fn bought_by(keys: &Keyspace, user: &str, found: &[KeyValue]) -> Result<Vec<AccountEvent>, QueryError> {
    let mut orders = Vec::new();
    for kv in found {
        // The scan of user `a` also meets the keys of a user `a:b`.
        let Some(ShopKey::Purchase { user: owner, event }) = keys.parse(kv.key.as_bytes()) else { continue };
        if owner == user {
            let purchases = parse_purchases(kv.value.as_bytes()).map_err(|source| QueryError::Json { key: kv.key.to_text(), source })?;
            orders.push(AccountEvent { id: event.to_owned(), record: None, purchases });
        }
    }
    Ok(orders)
}
