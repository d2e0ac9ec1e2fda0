//! Returning reserved tickets that were not bought: by the buyer itself, by the expiry sweeper during the load, and at the end of
//! the sale. All three send the same transaction, whose compares return each unit exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{Range, Request, ResponseBody, Txn, TxnOp};
use ticketcd_model::{Keyspace, ShopKey};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::reservation::HoldEntry;
use crate::shop::purchase::StrategyError;
use crate::shop::purchase::stock::{ReadError, Seen, Stock, fetch, found, reads, record};
use crate::shop::purchase::write::{change, put_if_unchanged};
use crate::shop::{Shop, created, delete, get, scan, unchanged};

/// Interval of the expiry sweeper.
const SWEEP_EVERY: Duration = Duration::from_millis(500);
/// Leases revoked at the same time at the end of the sale.
const REVOKING_MAX: usize = 32;
/// Interval of sweeps at the end of the sale.
const RESTORE_EVERY: Duration = Duration::from_millis(100);
/// What etcd may take to expire a lease, beyond the time that was granted: it looks twice a second, and a new leader
/// gives every lease its time again.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// Reservations read at a time.
const PAGE: i64 = 256;
/// Reservations of an event released in one transaction: its failure branch reads two keys of each, and etcd allows 128
/// operations.
const TOGETHER_MAX: usize = 32;
/// Transactions tried against the buyers of the event before it is left for later.
const ATTEMPTS_MAX: u32 = 20;

/// Whether a reservation must have expired before it is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// No: its own buyer releases it.
    NotNeeded,
    /// Yes: anyone else releases it.
    Needed,
}

/// The expiry sweeper: returns the tickets of expired reservations until `over`.
pub async fn sweep_until(shop: &Shop, mut caller: RecordingClient, over: CancellationToken) {
    while tokio::time::timeout(SWEEP_EVERY, over.cancelled()).await.is_err() {
        if let Err(error) = sweep(shop, &mut caller).await {
            tracing::debug!("not every expired reservation could be released: {error}");
            caller.rotate();
        }
    }
    caller.close().await;
}

/// Returns all reserved tickets after the last buyer has ended: nobody pays any more, so that their leases are revoked. One whose
/// revocation fails expires; no lease lives for longer than `lease_max`.
///
/// # Errors
/// The last error, once every lease must have expired.
pub async fn release_all(shop: &Shop, caller: &mut RecordingClient, lease_max: Duration) -> Result<(), StrategyError> {
    let deadline = Instant::now() + lease_max + EXPIRY_DELAY_MAX;
    if let Err(error) = revoke_all(shop, caller).await {
        tracing::debug!("reservations were left to expire: {error}");
    }
    loop {
        let error = match sweep(shop, caller).await {
            Ok(0) => return Ok(()),
            Ok(left) => format!("{left} reservations have not expired").into(),
            Err(error) => {
                caller.rotate();
                error
            }
        };
        if Instant::now() > deadline {
            return Err(error);
        }
        tokio::time::sleep(RESTORE_EVERY).await;
    }
}

/// Revokes the lease of every reservation that is alive.
async fn revoke_all(shop: &Shop, caller: &mut RecordingClient) -> Result<(), ReadError> {
    let alive = fetch(caller, Purpose::Release, vec![TxnOp::Range(leased_keys(&shop.keys))], true).await?;
    let leases: Vec<i64> = found(alive.first().ok_or(ReadError::Shape)?)?.iter().map(|kv| kv.lease).collect();
    let mut revoking = JoinSet::new();
    for leases in leases.chunks(leases.len().div_ceil(REVOKING_MAX).max(1)) {
        let (mut caller, leases) = (caller.fork(), leases.to_vec());
        revoking.spawn(async move {
            for id in leases {
                // Without a response it expires.
                caller.call(Purpose::Release, &[], Request::LeaseRevoke { id }).await;
            }
            caller.close().await;
        });
    }
    revoking.join_all().await;
    Ok(())
}

/// The keys whose leases are those of the reservations. Their values are empty, and are read nevertheless: from 3.7 on, etcd's response to
/// a read of keys only has no leases.
pub fn leased_keys(keys: &Keyspace) -> Range {
    scan(keys.holds_alive())
}

/// Releases every expired reservation. Returns how many reservations are left.
async fn sweep(shop: &Shop, caller: &mut RecordingClient) -> Result<usize, StrategyError> {
    let mut left = 0;
    let mut page = Range { limit: PAGE, ..scan(shop.keys.holds_of(None)) };
    loop {
        let responses = fetch(caller, Purpose::Release, vec![TxnOp::Range(page.clone())], true).await?;
        let kvs = found(responses.first().ok_or(ReadError::Shape)?)?;
        let Some(last) = kvs.last() else { return Ok(left) };
        page.key = successor(&last.key);
        let mut by_event: BTreeMap<&str, Vec<HoldEntry>> = BTreeMap::new();
        for kv in kvs {
            if let Some(ShopKey::Hold { event, order }) = shop.keys.parse(kv.key.as_bytes()) {
                let Seen { value, mod_revision } = record(kv)?;
                by_event.entry(event).or_default().push(HoldEntry { order: order.to_owned(), record: value, revision: mod_revision });
            }
        }
        for (event, entries) in by_event {
            for entries in entries.chunks(TOGETHER_MAX) {
                left += release(shop, caller, event, entries, Expiry::Needed).await?;
            }
        }
    }
}

/// Releases those of some reservations of an event that still exist and, where that is needed, have expired.
/// Returns how many still exist.
pub async fn release(
    shop: &Shop,
    caller: &mut RecordingClient,
    event: &str,
    entries: &[HoldEntry],
    expiry: Expiry,
) -> Result<usize, StrategyError> {
    let held = entries.iter().flat_map(|one| one.keys(&shop.keys, event)).map(|key| Range { keys_only: true, ..get(key) });
    let mut reads = reads(&shop.keys, event, &[]);
    reads.extend(held.map(TxnOp::Range));
    let mut current = fetch(caller, Purpose::Release, reads.clone(), true).await?;
    let mut left = entries.len();
    for _ in 0..ATTEMPTS_MAX {
        let [of_event, of_tickets, pairs @ ..] = &current[..] else { return Err(ReadError::Shape.into()) };
        let stock = Stock::of_event(&shop.keys, of_event, of_tickets)?;
        // Those that can be released, and the number of those that cannot yet. Sold and released ones are neither.
        let (mut due, mut waiting) = (Vec::new(), 0);
        for (one, pair) in entries.iter().zip(pairs.chunks(2)) {
            let [record, alive] = pair else { return Err(ReadError::Shape.into()) };
            if found(record)?.first().is_none_or(|kv| kv.mod_revision != one.revision) {
                continue;
            }
            if expiry == Expiry::Needed && !found(alive)?.is_empty() {
                waiting += 1;
            } else {
                due.push(one);
            }
        }
        left = due.len() + waiting;
        if due.is_empty() {
            return Ok(left);
        }
        let txn = Txn { failure: reads.clone(), ..transaction(&shop.keys, event, &due, stock, expiry)? };
        // Without a response it may have been applied: a retry reads again.
        let response = CallError::response(caller.call(Purpose::Release, &[], Request::Txn(txn)).await);
        match response.map_err(|error| format!("the reserved tickets could not be returned: {error}"))?.body {
            ResponseBody::Txn { succeeded: true, .. } => return Ok(waiting),
            ResponseBody::Txn { succeeded: false, responses } => current = responses,
            _ => return Err(ReadError::Shape.into()),
        }
    }
    Ok(left)
}

/// Deletes the records and puts what they hold back into the stock.
///
/// # Errors
/// When there is no stock to put it back into, or too much.
pub fn transaction(keys: &Keyspace, event: &str, due: &[&HoldEntry], mut stock: Stock, expiry: Expiry) -> Result<Txn, StrategyError> {
    let missing = |key: String| format!("{key} does not exist, so its reserved tickets cannot be returned");
    let counter = stock.event.as_mut().ok_or_else(|| missing(keys.event(event).to_text()))?;
    let mut txn = Txn::default();
    let mut returned = BTreeSet::new();
    for one in due {
        let [record, alive] = one.keys(keys, event);
        txn.success.push(TxnOp::Delete(delete(get(record.clone()))));
        txn.compares.push(unchanged(record, one.revision));
        match expiry {
            Expiry::NotNeeded => txn.success.push(TxnOp::Delete(delete(get(alive)))),
            Expiry::Needed => txn.compares.push(created(alive, 0)),
        }
        for line in &one.record.tickets {
            let key = || keys.ticket(event, &line.kind).to_text();
            let ticket = &mut stock.tickets.get_mut(&line.kind).ok_or_else(|| missing(key()))?.value;
            let sum = |count: i64| count.checked_add(line.quantity).ok_or_else(|| format!("the count of {} overflows", key()));
            ticket.current_quantity = sum(ticket.current_quantity)?;
            counter.value.current_quantity = sum(counter.value.current_quantity)?;
            returned.insert(line.kind.as_str());
        }
    }
    let tickets = stock.tickets.iter_mut().filter(|(kind, _)| returned.contains(kind.as_str()));
    let mut changes: Vec<_> = tickets.map(|(kind, ticket)| change(keys.ticket(event, kind), ticket)).collect();
    changes.push(change(keys.event(event), counter));
    let returning = put_if_unchanged(changes, Vec::new());
    txn.compares.extend(returning.compares);
    txn.success.extend(returning.success);
    Ok(txn)
}
