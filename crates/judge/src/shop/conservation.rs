//! Conservation: at every revision, for every ticket, total = left in its record + left in its shards + held + sold, where a
//! cancellation counts as a negative sale; and an event's counter is the sum of its tickets.
//!
//! Source: double-entry book-keeping; every strategy moves tickets between these in one transaction. While part of an event's
//! stock is in shards its counter is not maintained, so that buyers do not contend for one key: it must be correct again when
//! the last shard is removed.
//!
//! Evaluated after all events of a revision, and for an event only once its record and its tickets have agreed: until then it
//! is being seeded. An imbalance persists, so it is counted when it appears and when it changes.

use itertools::Itertools;
use ticketcd_history::Nanos;
use ticketcd_history::names::CheckName;
use ticketcd_model::Keyspace;

use super::final_data::Holdings;
use super::stock::steps::{change_table, conflict_table, correction, counter_table};
use super::stock::{Balance, Case, EventStock, Reservations, StockBook, StockCheck, StockRule, TicketStock, in_final_data};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::CheckInfo;
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Conservation.as_str(),
    promise: "At every revision, the remaining, reserved and sold tickets add up to the total, and each event's counter equals the sum of its tickets.",
    source: "double-entry bookkeeping",
    kinds: &[&LOST_UPDATE, &VANISHED_TICKETS, &SURPLUS_TICKETS, &EVENT_COUNTER, &ABANDONED_RESERVATION],
    online: true,
    ..super::SHOP_CHECK
};

pub static TICKETS_STILL_RESERVED: Evidence = Evidence::new(&CHECK, "tickets_still_reserved");

pub static LOST_UPDATE: AnomalyKind = AnomalyKind::new("lost_update", "A write based on an outdated stock count overwrote another write.")
    .with_details("Write only if the key's mod_revision is unchanged since the read.")
    .proved_by_data();
pub static VANISHED_TICKETS: AnomalyKind =
    AnomalyKind::new("vanished_tickets", "A transaction took tickets from the stock without reserving or selling them.")
        .with_details("Lower the stock by exactly what the purchase records, in one transaction, unless the shop declares `reserves_for`.")
        .proved_by_data();
pub static SURPLUS_TICKETS: AnomalyKind =
    AnomalyKind::new("surplus_tickets", "The remaining, reserved and sold tickets add up to more than the total.")
        .with_details("Compute the stock from its current value, and change it by exactly what the same transaction records.")
        .proved_by_data();
pub static EVENT_COUNTER: AnomalyKind = AnomalyKind::new("event_counter", "An event's counter differs from the sum of its tickets.")
    .with_details("Read, compare and update the event's current_quantity in the same transaction as its tickets.")
    .proved_by_data();
pub static ABANDONED_RESERVATION: AnomalyKind =
    AnomalyKind::new("abandoned_reservation", "Reserved tickets were neither sold nor returned to the stock.")
        .with_details("Confirm or release every reservation within `reserves_for`, even if a request fails.");

/// The check of one run. It stops at the first gap in the log, because the gap may hide a sale.
pub type Conservation = StockCheck<Balanced>;

pub struct Balanced;

impl StockRule for Balanced {
    const CHECK: &'static CheckInfo = &CHECK;
    const AFTER_GAPS: bool = false;
    const SHOWS_CONFLICTS: bool = true;

    fn anomalies(case: &Case<'_>) -> Vec<(&'static AnomalyKind, Anomaly)> {
        case.changed_tickets().filter_map(|ticket| judge_ticket(case, ticket)).chain(judge_event(case)).collect()
    }

    fn recount(book: &mut StockBook, keys: &Keyspace, members: &[Holdings]) -> Vec<(&'static AnomalyKind, Anomaly)> {
        let mut found = Vec::new();
        for event in book.events.iter().filter(|event| event.settled) {
            for ticket in &event.tickets {
                let imbalances = members.iter().rev().filter_map(|holdings| judge_final_data(keys, event, ticket, holdings));
                // Missing tickets may be reserved until the end, but nothing explains a surplus.
                let unexplained = imbalances.filter(|(kind, _)| book.reservations.is_none() || **kind == SURPLUS_TICKETS);
                found.extend(unexplained.max_by_key(|(_, anomaly)| anomaly.severity));
            }
        }
        found
    }

    fn counts(book: &StockBook) -> Vec<(&'static str, u64)> {
        let mut counts = vec![("events", book.events.len() as u64), ("judged", book.weighed)];
        if let Some(reservations) = &book.reservations {
            counts.push((TICKETS_STILL_RESERVED.name, reservations.tickets()));
        }
        counts
    }

    fn final_anomalies(book: &StockBook, keys: &Keyspace) -> Vec<(&'static AnomalyKind, Nanos, Anomaly)> {
        let abandoned = book.reservations.iter().flat_map(|reservations| reservations.abandoned(keys));
        abandoned.map(|(at, anomaly)| (&ABANDONED_RESERVATION, at, anomaly)).collect()
    }

    fn lacking(book: &StockBook) -> Option<String> {
        if book.reservations.as_ref().is_some_and(Reservations::may_hide_leak) {
            return Some("Tickets were still reserved at the end, and the run cannot tell whether they were abandoned. Let the shop end its reservations before it stops.".to_owned());
        }
        let has_sales = |event: &EventStock| event.tickets.iter().any(|ticket| ticket.sold_on_record != 0);
        let unsettled = book.events.iter().filter(|event| has_sales(event) && !event.settled).count();
        if unsettled == 0 {
            return None;
        }
        Some(format!("For {unsettled} events with sales, the event's counter and its tickets never agreed, so they were not checked."))
    }
}

/// Reports a ticket whose balance became wrong in this revision, or changed while it was wrong. The balance is the number of tickets that
/// are accounted for minus the total, so it is positive for a surplus and negative if tickets are missing.
fn judge_ticket(case: &Case<'_>, ticket: &TicketStock) -> Option<(&'static AnomalyKind, Anomaly)> {
    let Balance { before, now } = ticket.balance.newly_wrong()?;
    // Missing tickets may be reserved until the end, but nothing explains a surplus.
    if case.reserves && now <= before.max(0) {
        return None;
    }
    let total = ticket.total?;
    let unsold = unsold(ticket, ticket.available()?);
    let accounted = ticket.accounted()?;
    let was = if before == 0 { String::new() } else { format!("; before it, the sum was {}", total.saturating_add(before)) };
    let name = case.name_of(ticket);
    let sold = ticket.sold();
    // While there is still a surplus, a comparison with the total would not show that tickets went missing.
    let is_surplus_shrinking = 0 < now && now < before;
    let what = if is_surplus_shrinking {
        name + format!(" has {unsold} and {sold} sold: the sum fell from {} to {accounted}", total.saturating_add(before))
    } else {
        name + format!(" has {unsold} and {sold} sold: {accounted} instead of {total}{was}")
    };
    let conflict = ticket.last_conflict();
    // Some of the missing tickets are accounted for again, as when a sale is recorded late. Their loss has been reported already.
    if before < now && now < 0 && conflict.is_none_or(|conflict| conflict.erased.is_none()) {
        return None;
    }
    let mut anomaly = case.anomaly(ticket, now.abs_diff(before), what, conflict);
    if case.reserves {
        // Open reservations hide a surplus until they end, so this write need not be the one that caused it.
        return Some((&SURPLUS_TICKETS, anomaly));
    }
    if conflict.is_none() {
        anomaly.explanation.extend(sales_in_words(ticket));
    }
    let (changed, were) = match anomaly.severity {
        1 => ("1 ticket is".to_owned(), "was"),
        some => (format!("{some} tickets are"), "were"),
    };
    anomaly.table = Some(match conflict {
        Some(conflict) => conflict_table(conflict),
        None => {
            let caption = if now < before {
                "Tickets left the stock in a write that neither sold nor reserved them."
            } else {
                "Tickets appeared that did not exist before."
            };
            let correct_stock = ticket.available().unwrap_or(0).saturating_sub(now.saturating_sub(before));
            change_table(ticket, case.revision.at, caption, correction(correct_stock))
        }
    });
    let has_overwritten = conflict.is_some_and(|conflict| conflict.erased.is_some());
    if now < before && !(is_surplus_shrinking && has_overwritten) {
        anomaly.explanation.push(format!("{changed} neither left, held nor sold{}.", if before > 0 { " any more" } else { "" }));
        Some((&VANISHED_TICKETS, anomaly))
    } else if has_overwritten {
        // Two buyers got the same tickets only if one of them is known to have overwritten the other.
        Some((&LOST_UPDATE, anomaly))
    } else {
        anomaly.explanation.push(format!("{changed} counted that {were} not counted before."));
        Some((&SURPLUS_TICKETS, anomaly))
    }
}

/// Reports a ticket whose balance on a member is wrong in the end, unless the log has shown that already.
fn judge_final_data(
    keys: &Keyspace,
    event: &EventStock,
    ticket: &TicketStock,
    holdings: &Holdings,
) -> Option<(&'static AnomalyKind, Anomaly)> {
    let total = ticket.total?;
    let held = holdings.of_type(&event.id, &ticket.kind);
    let unsold = held.and_then(|held| Some(held.record.as_ref()?.current_quantity.saturating_add(held.beside_record()))).unwrap_or(0);
    let sold = ticket.sold_with(held.map_or(0, |held| held.sold));
    let accounted = unsold.saturating_add(sold);
    if accounted == total || accounted.saturating_sub(total) == ticket.balance.now {
        return None;
    }
    let kind = ticket.kind.to_text();
    let what = Phrase::from(format!("has {unsold} unsold and {sold} sold {kind} tickets of "))
        + event.name_in_words()
        + format!(": {accounted} instead of {total}");
    let anomaly = in_final_data(holdings, keys.ticket(event.id.to_text(), kind), accounted.abs_diff(total), what);
    Some((if accounted < total { &VANISHED_TICKETS } else { &SURPLUS_TICKETS }, anomaly))
}

/// Describes how many tickets are unsold, and where they are.
fn unsold(ticket: &TicketStock, available: i64) -> String {
    let place = if ticket.is_sharded() { format!(" ({} of them in shards)", ticket.in_shards()) } else { String::new() };
    match ticket.held {
        0 => format!("{available} left{place}"),
        held => format!("{available} left{place}, {held} held"),
    }
}

fn judge_event(case: &Case<'_>) -> Option<(&'static AnomalyKind, Anomaly)> {
    case.event.balance.newly_wrong()?;
    let name = case.event.name_in_words();
    let current = case.event.current?;
    let left = case.event.owed()?;
    let mut explanation =
        vec![case.sentence(Phrase::from("the counter of ") + name + format!(" is {current}, but its tickets have {left} left"))];
    explanation.extend(case.changed_tickets().flat_map(sales_in_words).map(Phrase::from));
    let orders = case.changed_tickets().flat_map(TicketStock::last_sales).map(|sale| sale.order.to_text()).dedup().collect();
    let anomaly = super::anomaly(Some(case.revision.revision), &[case.keys.event(case.event.id.to_text())], orders, explanation);
    let table = Some(counter_table(case.changed_tickets().next(), case.revision.at, current, left));
    Some((&EVENT_COUNTER, Anomaly { severity: left.abs_diff(current), table, ..anomaly }))
}

/// One sentence for each order in the last revision, which describes its effect on the ticket.
fn sales_in_words(ticket: &TicketStock) -> impl Iterator<Item = String> {
    ticket.last_sales().map(|sale| {
        let (verb, quantity) = sale.effect();
        let kind = ticket.kind.to_text();
        format!("Order {} of user {} wrote that revision: it {verb} {quantity} {kind}.", sale.order.to_text(), sale.user.to_text())
    })
}
