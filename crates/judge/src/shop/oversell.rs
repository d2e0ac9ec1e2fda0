//! Oversell: at every revision, for every ticket, no stock is below 0, no more than the total is left, and no more are sold,
//! or reserved and sold together, than exist. Cancelled tickets are not sold. A seat has one owner at most.
//!
//! Source: the rule of the original TickETCD, that a ticket is sold once; the stock is where the run's strategy keeps it (the
//! ticket's own record, its shards, holds, a hall).

use itertools::Itertools;
use ticketcd_history::names::CheckName;
use ticketcd_model::Keyspace;

use super::final_data::Holdings;
use super::stock::steps::change_table;
use super::stock::{Case, Conflict, StockBook, StockCheck, StockRule, TicketStock, in_final_data};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::CheckInfo;
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::verdict::{Anomaly, TicketSales};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Oversell.as_str(),
    promise: "At every revision, each ticket's stock is between zero and its total, no more tickets are reserved or sold than exist, and no seat has two owners.",
    source: "the shop's rule that a ticket is sold once",
    kinds: &[&NEGATIVE_STOCK, &STOCK_ABOVE_TOTAL, &TOTAL_CHANGED, &OVERSOLD, &OVER_RESERVED, &SEAT_SOLD_TWICE],
    online: true,
    ..super::SHOP_CHECK
};

pub static SALES: Evidence = Evidence::new(&CHECK, "sales");

pub static NEGATIVE_STOCK: AnomalyKind = AnomalyKind::new("negative_stock", "A ticket's stock is below zero.")
    .with_details("Refuse an order unless every ticket type has at least its quantity left, and check that again after each new read.")
    .proved_by_data();
pub static STOCK_ABOVE_TOTAL: AnomalyKind = AnomalyKind::new("stock_above_total", "A ticket's stock is above its total.")
    .with_details("Return tickets to the stock only if they were taken from it, and only once.")
    .proved_by_data();
pub static TOTAL_CHANGED: AnomalyKind = AnomalyKind::new("total_changed", "A ticket's total changed during the sale.")
    .with_details("Change only current_quantity, and write total_quantity back as it was read.")
    .proved_by_data();
pub static OVERSOLD: AnomalyKind = AnomalyKind::new("oversold", "More tickets were sold than exist.")
    .with_details("Refuse an order unless every ticket type has at least its quantity left, and check that again after each new read.")
    .proved_by_data();
pub static OVER_RESERVED: AnomalyKind =
    AnomalyKind::new("over_reserved", "Reserved and sold tickets together exceed the number that exist.")
        .with_details("Take reserved tickets from the stock in the transaction that creates the reservation.")
        .proved_by_data();
pub static SEAT_SOLD_TWICE: AnomalyKind = AnomalyKind::new("seat_sold_twice", "A seat was sold although it had an owner.")
    .with_details("Create a seat's key only if its create_revision is 0, in the transaction that records the purchase.")
    .proved_by_data();

/// The evidence of a sale by seat.
pub static SEAT_SALES: Evidence = Evidence::new(&CHECK, "seat_sales");
pub static SEATS_SOLD_TWICE: Evidence = Evidence::new(&CHECK, "seats_sold_twice");
/// The transactions that tried to buy one of the last five seats. Only a sale that sold out has last seats.
pub static RACE_FOR_LAST_SEATS: Evidence = Evidence::new(&CHECK, "transactions_for_last_five_seats");
/// The different buyers who claimed one of those seats before it was known to be sold.
pub static BUYERS_FOR_LAST_SEATS: Evidence = Evidence::new(&CHECK, "buyers_for_last_five_seats");

/// The evidence about the ticket types that are oversold at the end of a run.
pub static TYPES_OVERSOLD: Evidence = Evidence::new(&CHECK, "types_oversold");
pub static TICKETS_OF_OVERSOLD_TYPES: Evidence = Evidence::new(&CHECK, "tickets_of_oversold_types");
pub static TICKETS_OVERSOLD: Evidence = Evidence::new(&CHECK, "tickets_oversold");

/// The members whose final data the sales were counted from, if the log does not explain that data.
pub static MEMBERS_RECOUNTED: Evidence = Evidence::new(&CHECK, "members_recounted");
/// By how many tickets their sales differ.
pub static SALES_SPREAD: Evidence = Evidence::new(&CHECK, "sales_spread");

/// The check of one run. Totals are read from the tickets as they are created.
pub type Oversell = StockCheck<NotOversold>;

pub struct NotOversold;

impl StockRule for NotOversold {
    const CHECK: &'static CheckInfo = &CHECK;
    const AFTER_GAPS: bool = true;
    const KEEPS_SALES: bool = true;

    fn anomalies(case: &Case<'_>) -> Vec<(&'static AnomalyKind, Anomaly)> {
        case.changed_tickets().flat_map(|ticket| judge_ticket(case, ticket)).collect()
    }

    fn recount(book: &mut StockBook, keys: &Keyspace, members: &[Holdings]) -> Vec<(&'static AnomalyKind, Anomaly)> {
        book.restate_sales(members);
        let mut found = book.restate_seats(keys, members).into_iter().map(|anomaly| (&SEAT_SOLD_TWICE, anomaly)).collect_vec();
        let Some(fullest) = Holdings::fullest(members) else { return found };
        for event in &book.events {
            for ticket in &event.tickets {
                let sold = ticket.sold();
                let Some(total) = ticket.total.filter(|total| sold > *total) else { continue };
                let kind = ticket.kind.to_text();
                let what = Phrase::from(format!("has orders for {sold} {kind} tickets of "))
                    + event.name_in_words()
                    + format!(", but only {total} exist");
                found.push((&OVERSOLD, in_final_data(fullest, keys.ticket(event.id.to_text(), kind), sold.abs_diff(total), what)));
            }
        }
        found
    }

    fn counts(book: &StockBook) -> Vec<(&'static str, u64)> {
        let sales = count_sales(book);
        let tickets = book.events.iter().flat_map(|event| &event.tickets).filter_map(|ticket| Some((ticket.total?, ticket.sold())));
        let mut counts = [vec![("tickets", sales.types), ("tickets_sold", sales.sold)], count_oversold(tickets)].concat();
        if let Some(recount) = &book.recount {
            counts.extend([(MEMBERS_RECOUNTED.name, recount.members), (SALES_SPREAD.name, recount.spread)]);
        }
        if let Some(seats) = &book.seats {
            counts.extend([(SEAT_SALES.name, seats.sales), (SEATS_SOLD_TWICE.name, seats.sold_twice())]);
            let sold_out_correctly = sales.sold == sales.stock && seats.sold_twice() == 0;
            if sold_out_correctly && let Some(race) = seats.race_for_last_five() {
                counts.push((RACE_FOR_LAST_SEATS.name, race.transactions));
                counts.push((BUYERS_FOR_LAST_SEATS.name, race.buyers));
            }
        }
        counts
    }

    fn lacking(book: &StockBook) -> Option<String> {
        let seats = book.seats.as_ref()?;
        if seats.sales == 0 { Some("No purchase lists its seats.".to_owned()) } else { None }
    }

    fn sales(book: &StockBook) -> Option<TicketSales> {
        Some(count_sales(book))
    }
}

fn count_sales(book: &StockBook) -> TicketSales {
    let tickets = || book.events.iter().flat_map(|event| &event.tickets);
    let totals = || tickets().filter_map(|ticket| ticket.total);
    let stock = totals().fold(0, i64::saturating_add);
    let sold = tickets().map(|ticket| ticket.sold_on_record).fold(0, i64::saturating_add);
    TicketSales {
        stock: u64::try_from(stock).unwrap_or(0),
        sold: u64::try_from(sold).unwrap_or(0),
        types: totals().count() as u64,
        sold_out_at: tickets().filter_map(|ticket| ticket.sold_out_at).sorted_unstable().collect(),
        curve: book.curves.of_shop(),
        worst: book.curves.worst(&book.events).map(Box::new),
        first_double_sale: book.seats.as_ref().and_then(|seats| seats.first_double_sale),
        halls: book.seats.as_ref().map(|seats| seats.halls(&book.events)).unwrap_or_default(),
    }
}

/// How many ticket types are oversold at the end, how many tickets they have, and how many more than that were sold. Empty if none is.
/// The sums over all types would hide an oversold type behind the unsold tickets of the others.
pub(super) fn count_oversold(totals_and_sales: impl Iterator<Item = (i64, i64)>) -> Vec<(&'static str, u64)> {
    let mut types = 0;
    let mut stock = 0_u64;
    let mut excess = 0_u64;
    for (total, sold) in totals_and_sales {
        if sold > total {
            types += 1;
            stock = stock.saturating_add(total.max(0).unsigned_abs());
            excess = excess.saturating_add(sold.abs_diff(total));
        }
    }
    if types == 0 {
        Vec::new()
    } else {
        vec![(TYPES_OVERSOLD.name, types), (TICKETS_OF_OVERSOLD_TYPES.name, stock), (TICKETS_OVERSOLD.name, excess)]
    }
}

/// Returns the violations that this revision caused or made worse. A wrong stock stays wrong, so a later sale from it is not reported
/// again. After a gap in the log, only the ticket's own record is judged, because purchases may have been removed during the gap.
fn judge_ticket(case: &Case<'_>, ticket: &TicketStock) -> Vec<(&'static AnomalyKind, Anomaly)> {
    let Some(total) = ticket.total else { return Vec::new() };
    let mut found = Vec::new();
    let sold = ticket.sold();
    let held = ticket.held;
    let conflict = ticket.conflict.as_ref();
    let reserved = sold.saturating_add(held);
    if ticket.was_just_oversold() && !case.revision.after_hole {
        let what = format!("bringing sales to {sold} of {total}");
        found.push((&OVERSOLD, describe(case, ticket, sold.saturating_sub(total), &what, conflict)));
    } else if reserved > total && ticket.held_in_revision > 0 && !case.revision.after_hole {
        let what = format!("bringing the total to {sold} sold and {held} reserved of {total}");
        found.push((&OVER_RESERVED, describe(case, ticket, reserved.saturating_sub(total), &what, conflict)));
    }
    for key in ticket.written() {
        let Some(current) = key.current else { continue };
        // A stock that was negative already is reported again only if it has fallen further.
        let lowest_allowed = key.before.unwrap_or(0).min(0);
        if current >= lowest_allowed {
            continue;
        }
        let place = key.number.map_or_else(String::new, |number| format!(" in shard {number}"));
        let mut anomaly = describe(case, ticket, current, &format!("leaving {current}{place}"), conflict);
        if let Some(number) = key.number {
            let shard = case.keys.shard(case.event.id.to_text(), ticket.kind.to_text(), number);
            anomaly.keys.push(shard.to_text());
        }
        found.push((&NEGATIVE_STOCK, anomaly));
    }
    // The gap may have moved stock between the ticket and its shards, or sold seats.
    let is_sum_known = !(case.revision.after_hole && (ticket.is_sharded() || ticket.has_hall));
    if let Some(available) = ticket.available()
        && is_sum_known
        && available > total.max(ticket.available_before())
    {
        let what = format!("leaving {available} of {total}");
        found.push((&STOCK_ABOVE_TOTAL, describe(case, ticket, available.saturating_sub(total), &what, None)));
    }
    if ticket.total_changed && ticket.total_on_record != total {
        let what = format!("changing its total from {total} to {}", ticket.total_on_record);
        found.push((&TOTAL_CHANGED, describe(case, ticket, ticket.total_on_record.saturating_sub(total), &what, None)));
    }
    found
}

fn describe(case: &Case<'_>, ticket: &TicketStock, wrong_by: i64, what: &str, conflict: Option<&Conflict>) -> Anomaly {
    let kind = ticket.kind.to_text();
    let sales = ticket.last_sales().map(|sale| {
        let (verb, quantity) = sale.effect();
        let noun = if quantity == 1 { "ticket" } else { "tickets" };
        Phrase::from(format!("order {} of user {} {verb} {quantity} {kind} {noun} of ", sale.order.to_text(), sale.user.to_text()))
            + case.event.name_in_words()
    });
    let cause = sales.reduce(|earlier, next| earlier + ", " + next).unwrap_or_else(|| case.name_of(ticket) + " was changed without a sale");
    let anomaly = case.anomaly(ticket, wrong_by.saturating_abs().unsigned_abs(), cause + ", " + what, conflict);
    if conflict.is_some() {
        // The conflict is the cause, and `conservation` already shows a table of it.
        return Anomaly { table: None, ..anomaly };
    }
    let caption = format!("This write broke the rules for the {kind} tickets, {what}.");
    let table = change_table(ticket, case.revision.at, &caption, String::new());
    Anomaly { table: Some(table), ..anomaly }
}
