//! The tickets and the revenue of a sale, as lines and as a table.

use itertools::Itertools as _;

use crate::deciding::blame::harm::Oversold;
use crate::facts::Facts;
use crate::facts::tickets::{Health, Revenue, SellOut, Tickets};
use crate::numbers::{count, counted, list, money, sale_length};
use crate::table::Table;

/// None without a sale.
pub(crate) fn line(facts: Facts<'_>) -> Option<String> {
    Some(facts.tickets()?.map_or_else(str::to_owned, |tickets| clauses(&tickets, facts).join("; ")))
}

fn clauses(tickets: &Tickets, facts: Facts<'_>) -> Vec<String> {
    let net = if tickets.is_net_of_cancellations { ", net of cancellations" } else { "" };
    let warm_up = if tickets.includes_warm_up { " (warm-up included)" } else { "" };
    let took = match (&tickets.health, facts.seconds_until_sold_out()) {
        (Health::Sound, Some(seconds)) if tickets.seats_sold_twice.is_none() => format!(" in {}", sale_length(seconds)),
        _ => String::new(),
    };
    let mut clauses = vec![format!("{}{took}{net}{warm_up}", sold(tickets))];
    if tickets.orders_in_last_call > 0 {
        clauses.push(format!("includes {} after the load", counted(tickets.orders_in_last_call, "order")));
    }
    clauses.extend(tickets.unconfirmed.map(|tickets| format!("{} more left the stock without a confirmation", count(tickets))));
    if !tickets.is_sell_out_obvious {
        let reserved = tickets.had_temporary_sell_outs.then(|| "reservations caused temporary sell-outs".to_owned());
        clauses.extend(tickets.sell_out.map(sell_out).or(reserved));
    }
    clauses
        .extend(tickets.buyers_for_last_seats.map(|buyers| format!("{} raced for the last five seats", counted(buyers, facts.customer()))));
    clauses
}

fn sold(tickets: &Tickets) -> String {
    let number = &tickets.sold_in_words;
    let stock = count(tickets.stock);
    match (&tickets.seats_sold_twice, &tickets.health) {
        // Some seats may have stayed free, so the stock does not show how many of the sales were real.
        (Some(seats), _) => format!("{number} sold from a stock of {stock}, {seats} more than once"),
        // "813 of 1,180 sold" would look healthy.
        (None, &Health::Oversold(Oversold { excess, .. })) => {
            let [sold, real, excess] = [tickets.sold, tickets.sold.saturating_sub(excess), excess].map(count);
            format!("{sold} sold = {real} real + {excess} oversold, from a stock of {stock}")
        }
        (None, Health::Harmed(harm)) => format!("{number} of {stock} sold on record, but {harm}"),
        (None, Health::Unproved) => format!("{number} of {stock} sold on record, but {UNPROVED}"),
        (None, Health::Sound | Health::LimitsLeft) => format!("{number} of {stock} sold"),
    }
}

pub(crate) const UNPROVED: &str = "the checks could not prove an oversell";

/// `412 of 9,000 ticket types sold out, 131 during a fault`.
pub(crate) fn sell_out(sell_out: SellOut) -> String {
    match sell_out {
        SellOut::Whole { in_fault: true, .. } => "sold out during a fault".to_owned(),
        SellOut::Whole { may_be_on_sale_again: true, .. } => "sold out at one point".to_owned(),
        SellOut::Whole { .. } => "sold out".to_owned(),
        SellOut::Types { sold_out, all, in_faults } => {
            let when = match in_faults {
                0 => String::new(),
                types if types == sold_out => " during a fault".to_owned(),
                types => format!(", {} during a fault", count(types)),
            };
            format!("{} of {} sold out{when}", count(sold_out), counted(all, "ticket type"))
        }
    }
}

/// One amount if the sources agree, and otherwise an amount for each source.
pub(crate) fn revenue(revenue: &Revenue) -> Vec<String> {
    let sources = &revenue.sources;
    let mut parts = match sources.iter().map(|(_, cents)| *cents).all_equal_value() {
        // The shorter form keeps both parts on one line.
        Ok(cents) if revenue.unconfirmed_cents.is_some() => vec![format!("{} (all sources agree)", money(cents))],
        Ok(cents) if sources.len() > 1 => {
            vec![format!("{} ({} agree)", money(cents), list(sources.iter().map(|(source, _)| source.name()), "and"))]
        }
        _ => sources.iter().map(|(source, cents)| format!("{} by {}", money(*cents), source.name())).collect(),
    };
    if revenue.is_of_one_member {
        parts.push("counted on the member that has sold most".to_owned());
    }
    if let Some(unconfirmed) = revenue.unconfirmed_cents {
        let source = if revenue.is_known_by_writes { "writes that got no response" } else { "unconfirmed orders" };
        parts.push(format!("{} of it from {source}", money(unconfirmed)));
    }
    parts
}

/// The revenue of each event type, by each of its sources.
pub(crate) fn revenue_table(facts: Facts<'_>) -> Table {
    let revenue = facts.revenue_by_type();
    let sources = revenue.sources.iter().map(|source| format!("#by {}", source.name())).collect_vec();
    let headings = ["event type"].into_iter().chain(sources.iter().map(String::as_str)).collect_vec();
    let rows = revenue.rows.into_iter().map(|(event_type, cents)| [event_type.to_owned()].into_iter().chain(cents.into_iter().map(money)));
    Table::new(&headings).with(rows)
}
