//! Settles a purchase whose response was lost.
//!
//! **Idea.** Send the *identical* transaction again. It compares the revision of the user's purchases and writes them, so of all the
//! copies at most one can ever be applied.
//!
//! **What the response means.** If the transaction succeeds, this copy was applied. If its compares fail and the order's id is among the
//! purchases that the failure branch read, an earlier copy was applied. A refusal says nothing about the earlier copies.

use std::time::Duration;

use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Range, Request, Response, ResponseBody, Txn};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::{Purchase, parse_purchases};
use tokio::time::{sleep, timeout};

use super::checkout::{Checkout, TxnOutcome};
use super::stock::{Seen, Stock, raw};
use crate::shop::get;

/// How often a buyer resends a transaction at most. A fan goes by its patience instead.
const COPIES_MAX: u32 = 4;
/// The minimum time between a transaction and its first copy. Each later copy waits this much longer than the previous one. The round trip
/// counts towards the pause: a member that is down fails requests at once, but a buyer whose request timed out has waited long enough.
const PAUSE: Duration = Duration::from_millis(100);
/// How many versions of the user's purchases are searched at most for the write that added the order.
const LOOKS_MAX: usize = 64;

/// Sends copies of a transaction until etcd responds to one, and backs off if etcd is overloaded. `None` if it doesn't respond.
pub(super) async fn resend(checkout: &mut Checkout<'_>, txn: &Txn) -> Option<TxnOutcome> {
    if checkout.is_for_fan() {
        return resend_for_fan(checkout, txn).await;
    }
    for copy in 1..=COPIES_MAX {
        let back_off = checkout.cache.overload_pause(checkout.caller);
        let pause = (PAUSE * copy).saturating_sub(checkout.last_round_trip);
        // Even a sleep of no time would wait for all other tasks that are ready.
        if !pause.is_zero() {
            sleep(pause).await;
        }
        // The end of the load waits for this order, so a buyer who would have to back off then has only one more try.
        let mut is_last = false;
        if !back_off.is_zero() {
            let finished = checkout.cache.load_over.run_until_cancelled(stay_away(checkout, back_off)).await;
            is_last = finished.is_none();
        }
        if checkout.caller.sink().interrupted().is_cancelled() {
            break;
        }
        if let Ok(outcome) = checkout.send(txn.clone()).await {
            return Some(outcome);
        }
        if is_last {
            break;
        }
    }
    None
}

async fn resend_for_fan(checkout: &mut Checkout<'_>, txn: &Txn) -> Option<TxnOutcome> {
    while checkout.await_retry().await {
        if let Ok(outcome) = checkout.send(txn.clone()).await {
            return Some(outcome);
        }
    }
    None
}

/// Finds out what happened to a purchase whose response was lost. Returns `None` if the outcome stays unknown.
///
/// If the resent transaction's compares fail and the order is not among the user's purchases, then no copy was applied. No copy can be
/// applied later either, because a key never returns to an earlier revision. The outcome is therefore an ordinary conflict.
pub(super) async fn settle(checkout: &mut Checkout<'_>, txn: &Txn) -> Option<TxnOutcome> {
    let responses = match resend(checkout, txn).await? {
        TxnOutcome::Conflict(responses) => responses,
        applied => return Some(applied),
    };
    let purchases = Stock::parse(&checkout.shop.keys, &responses).ok()?.purchases;
    match find_entry(checkout, &purchases).await.ok()? {
        Some(entry) => Some(TxnOutcome::Applied(entry.revision)),
        None => Some(TxnOutcome::Conflict(responses)),
    }
}

/// Backs off, unless the gate gathers the buyers for a fault. Only a buyer whose request has timed out comes back early, so it still sends
/// no more than one copy per timeout.
async fn stay_away(checkout: &Checkout<'_>, back_off: Duration) {
    if let Some(gate) = &checkout.cache.gate
        && checkout.last_round_trip >= checkout.caller.timeout()
    {
        let _ = timeout(back_off, gate.gathering()).await;
    } else {
        sleep(back_off).await;
    }
}

/// An order among its user's purchases.
pub(super) struct Entry {
    pub(super) purchase: Purchase,
    /// The revision that wrote it.
    pub(super) revision: Revision,
}

/// Looks for the order among its user's purchases. The user may have bought again since, so this walks back write by write to the one that
/// appended the order.
///
/// # Errors
/// `Unknown`, if the purchases or their earlier revisions cannot be read.
pub(super) async fn find_entry(checkout: &mut Checkout<'_>, purchases: &Seen<Blob>) -> Result<Option<Entry>, OrderOutcome> {
    let shop = checkout.shop;
    let order = checkout.order;
    let id = shop.order_id(order.key);
    let mut seen = purchases.clone();
    let mut found = None;
    let mut lost_reads = 0;
    for _ in 0..LOOKS_MAX {
        let parsed = if seen.value.is_empty() { Ok(Vec::new()) } else { parse_purchases(seen.value.as_bytes()) };
        let mut entries = parsed.map_err(|_| OrderOutcome::Unknown)?;
        let Some(position) = entries.iter().position(|entry| entry.id.as_ref() == Some(&id)) else { return Ok(found) };
        let is_last = position + 1 == entries.len();
        found = Some(Entry { purchase: entries.swap_remove(position), revision: seen.mod_revision });
        if is_last {
            return Ok(found);
        }
        let before = Range { revision: seen.mod_revision - 1, ..get(shop.keys.purchase(&order.user, &order.event)) };
        match checkout.caller.call(Purpose::Purchase, &[], Request::Range(before)).await {
            CallOutcome::Ok(Response { body: ResponseBody::Range(range), .. }) => seen = raw(&range.kvs),
            CallOutcome::Unknown { .. } if lost_reads < COPIES_MAX => lost_reads += 1,
            _ => break,
        }
    }
    Err(OrderOutcome::Unknown)
}
