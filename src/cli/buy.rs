//! `ticketcd buy`.

use itertools::Itertools as _;
use serde::Serialize;
use sha2::{Digest, Sha256};
use ticketcd_base::printable;
use ticketcd_base::settings::nearest;
use ticketcd_base::settings::streams::stream;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::{OrderKey, Revision};
use ticketcd_model::Cents;
use ticketcd_shop::shop::purchase::{OptimisticSettings, SeatsSettings, ShardedSettings, Strategy, StrategyContext};
use ticketcd_shop::shop::queries::names::exists;
use ticketcd_shop::shop::queries::{Found, FoundEvent, Named, event_of};
use ticketcd_shop::shop::{BuyerState, Order, PurchaseResult, Shop};

use super::connection::{Access, COMMAND_TIMEOUT, NamedQuota, ShopSession};
use super::exit::CodeMeaning;
use super::{Exit, Failure, print_as};
use crate::run::{base36, purchase_date};

/// The exit codes of `buy`. A refusal is neither an error nor a verdict, but scripts must be able to detect it.
pub(super) const EXIT_CODES: [CodeMeaning; 6] = [
    (0, "sold", "the order was placed"),
    (1, "not sold", "sold out, rejected, or abandoned after conflicts; nothing was written"),
    (2, "unknown", "the response was lost: check with `ticketcd query purchases` whether the order was placed"),
    (6, "unavailable", "no member is available, or there is no shop under the prefix"),
    (64, "usage", "no such user, event or ticket type, an invalid order, or an unknown quota; nothing was written"),
    (70, "internal", "internal error (please report it)"),
];

/// Attempts before an order is abandoned: more than under load, as there is only this one order.
const ATTEMPTS_MAX: u32 = 40;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Event ID, as printed by `ticketcd query search`
    event: String,
    /// Ticket types and quantities, such as pink=2 yellow=1
    #[arg(value_name = "TYPE=QUANTITY", required = true, value_parser = item)]
    items: Vec<(String, i64)>,
    /// The user who buys the tickets
    #[arg(long = "buyer", value_name = "USER")]
    user: String,
    #[command(flatten)]
    quota: NamedQuota,
    #[command(flatten)]
    access: Access,
}

/// One line of an order. The original sends quantities as strings: quotes do no harm.
fn item(text: &str) -> Result<(String, i64), String> {
    let (kind, quantity) = text.rsplit_once('=').ok_or_else(|| format!("{text:?} is not TYPE=QUANTITY, such as pink=2"))?;
    let quantity = quantity.trim().trim_matches(['"', '\'']).trim();
    let number: i64 = quantity.parse().map_err(|_| format!("{quantity:?} is not a number of tickets"))?;
    match kind.trim() {
        "" => Err(format!("{text:?} has no ticket type; write TYPE=QUANTITY, such as pink=2")),
        _ if number < 1 => Err(format!("cannot buy {number} tickets; the quantity must be at least 1")),
        kind => Ok((kind.to_owned(), number)),
    }
}

/// What happened, as JSON.
#[derive(Serialize)]
struct PrintedOrder<'response> {
    outcome: &'static str,
    reason: Option<String>,
    order: &'response str,
    revision: Option<Revision>,
    user: &'response str,
    event: &'response str,
    event_name: Option<&'response str>,
    tickets: Vec<Line<'response>>,
    paid: Cents,
    attempts: u32,
}

#[derive(Serialize)]
struct Line<'response> {
    #[serde(rename = "type")]
    kind: &'response str,
    quantity: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    seats: Vec<u32>,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let deadline = args.access.connection.deadline(COMMAND_TIMEOUT);
    let mut session = deadline.bound(ShopSession::begin(&args.access.connection)).await?;
    let milliseconds = ticketcd_client::record::clock::wall_time().timestamp_millis().unsigned_abs();
    let key = OrderKey { buyer: std::process::id(), sequence: 1 };
    let order = Order { key, user: args.user, event: args.event, items: args.items, due: 0 };
    if let Some(fault) = order.fault() {
        return Err(Failure::Usage(format!("invalid order: {fault}")));
    }
    let event = deadline.bound(offered(&mut session, &order)).await?;
    let _account = deadline.bound(session.prepare_to_write(&args.quota)).await?;
    let shop = Shop {
        keys: session.keys.clone(),
        run_tag: run_tag(milliseconds, &order.user).into(),
        date: purchase_date().into(),
        strategy: strategy(&event, &order).start(&StrategyContext::of(1)),
    };
    let mut state = BuyerState::new(stream(milliseconds, "back-off", order.key.buyer));
    // When the time is up, what was sent may have been applied.
    let bought = deadline.reached_by(shop.buy(&mut session.caller, &mut state, &order)).await;
    let bought = bought.unwrap_or(PurchaseResult::new(Err(OrderOutcome::Unknown), 0));
    let left = match bought.outcome {
        OrderOutcome::SoldOut => Some(deadline.bound(session.ask(async |keys, caller| event_of(keys, caller, &order.event).await)).await?),
        _ => None,
    };
    let id = shop.order_id(order.key);
    let (exit, outcome, reason) = ended(&bought.outcome, &order, left.as_ref());
    let sentence = sentence(&bought, reason.as_deref(), &id, &order, &event);
    let revision = if let OrderOutcome::Sold { revision } = bought.outcome { Some(revision) } else { None };
    let response = PrintedOrder {
        outcome,
        reason,
        order: &id,
        revision,
        user: &order.user,
        event: &order.event,
        event_name: event.record.as_ref().map(|record| record.name.as_str()),
        tickets: order.items.iter().map(|(kind, quantity)| Line { kind, quantity: *quantity, seats: seats_of(&bought, kind) }).collect(),
        paid: bought.paid,
        attempts: bought.attempts,
    };
    // The name of the event and the reason are what others wrote.
    print_as(args.access.is_json(), &response, |_, screen| screen.message(&printable::text(&sentence)) + "\n")?;
    Ok(exit)
}

fn seats_of(bought: &PurchaseResult, kind: &str) -> Vec<u32> {
    bought.seats.iter().filter(|(of, _)| of.as_bytes() == kind.as_bytes()).map(|(_, seat)| *seat).collect()
}

/// How to buy: from where the stock is. A sale that splits it into shards or seats sells from them, and so does whoever buys
/// meanwhile, or after a sale that was cut off and never put them back. What is reserved is out of reach in any layout.
fn strategy(event: &FoundEvent, order: &Order) -> Strategy {
    if order.items.iter().any(|(kind, _)| event.tickets.get(kind).is_some_and(|ticket| ticket.has_hall)) {
        return Strategy::Seats(SeatsSettings { attempts: ATTEMPTS_MAX });
    }
    // An event without tickets has no shards either.
    let shards = event.tickets.values().map(|ticket| ticket.shards).max().unwrap_or(0);
    match u8::try_from(shards).unwrap_or(u8::MAX) {
        0 => Strategy::Optimistic(OptimisticSettings { attempts: ATTEMPTS_MAX, ..OptimisticSettings::default() }),
        shards => Strategy::Sharded(ShardedSettings { shards, attempts: ATTEMPTS_MAX, ..ShardedSettings::default() }),
    }
}

/// Begins the order's id as a run's tag does: it contains the time and a hash of the user and the process.
fn run_tag(milliseconds: u64, user: &str) -> String {
    let digest = Sha256::digest(user.as_bytes());
    let hash = digest.iter().take(4).fold(0_u64, |hash, byte| (hash << 8) | u64::from(*byte));
    format!("c{}{}", base36(milliseconds), base36(hash))
}

/// The event, when it and everything else that the order names exists.
async fn offered(session: &mut ShopSession, order: &Order) -> Result<FoundEvent, Failure> {
    let found = session.ask(async |keys, caller| event_of(keys, caller, &order.event).await).await?;
    let Some(event) = found.events.into_iter().find(|event| event.record.is_some()) else {
        return session.nothing_named(Named::Event, &order.event).await;
    };
    if !session.ask(async |keys, caller| exists(keys, caller, Named::User, &order.user).await).await? {
        return session.nothing_named(Named::User, &order.user).await;
    }
    let Some((unknown, _)) = order.items.iter().find(|(kind, _)| !event.tickets.contains_key(kind)) else { return Ok(event) };
    let kinds = || event.tickets.keys().map(String::as_str);
    let next = match nearest(unknown, kinds()) {
        Some(nearest) => format!("did you mean {nearest:?}?"),
        None => format!("it has: {}", kinds().collect::<Vec<_>>().join(", ")),
    };
    Err(Failure::Usage(format!("this event has no {unknown:?} tickets; {next}")))
}

/// The exit code of an order, a word for its outcome, and why nothing was bought, or why it is not known.
fn ended(outcome: &OrderOutcome, order: &Order, left: Option<&Found>) -> (Exit, &'static str, Option<String>) {
    match outcome {
        OrderOutcome::Sold { .. } => (Exit::PASS, "sold", None),
        OrderOutcome::SoldOut => (Exit::NOT_SOLD, "sold_out", Some(shortage(order, left))),
        OrderOutcome::Rejected { reason, .. } => (Exit::NOT_SOLD, "rejected", Some(reason.clone())),
        OrderOutcome::Conflict => (Exit::NOT_SOLD, "conflict", Some(format!("all {ATTEMPTS_MAX} attempts conflicted with other buyers"))),
        OrderOutcome::Unknown | OrderOutcome::Accepted => (Exit::UNKNOWN, "unknown", Some("the response was lost".to_owned())),
    }
}

/// What there is too little of.
fn shortage(order: &Order, left: Option<&Found>) -> String {
    let lack = |(kind, quantity): &(String, i64)| {
        let ticket = left?.events.first()?.tickets.get(kind)?;
        let held = if ticket.held > 0 { format!(" ({} reserved)", ticket.held) } else { String::new() };
        (ticket.left < i128::from(*quantity)).then(|| format!("{quantity} {kind} requested, {} left{held}", ticket.left))
    };
    let missing: Vec<String> = order.items.iter().filter_map(lack).collect();
    if missing.is_empty() {
        // Tickets were returned, or a sale has begun or ended and moved the stock.
        return "sold out at the time of the purchase, but available again now; try again".to_owned();
    }
    format!("sold out: {}", missing.join("; "))
}

fn sentence(bought: &PurchaseResult, reason: Option<&str>, id: &str, order: &Order, event: &FoundEvent) -> String {
    let item = |(kind, quantity): &(String, i64)| match seats_of(bought, kind).as_slice() {
        [] => format!("{quantity} {kind}"),
        [seat] => format!("{quantity} {kind} (seat {seat})"),
        seats => format!("{quantity} {kind} (seats {})", seats.iter().join(", ")),
    };
    let items: Vec<String> = order.items.iter().map(item).collect();
    let name = printable::cell(event.record.as_ref().map_or(order.event.as_str(), |record| record.name.as_str()));
    let what = format!("{} of “{name}” for {}", items.join(" and "), order.user);
    let reason = reason.unwrap_or_default();
    match bought.outcome {
        OrderOutcome::Sold { revision } => format!("Bought {what}: {} paid, order {id}, revision {revision}.", bought.paid),
        OrderOutcome::Unknown => format!(
            "Unknown whether {what} was bought: {reason}. Check whether `ticketcd query purchases {}` lists order {id} before you buy \
             again.",
            order.user
        ),
        _ => format!("Not sold: {what}. Reason: {reason}. Nothing was written."),
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_shop::shop::queries::TicketStock;

    use super::*;

    #[test]
    fn quantities_may_be_strings() {
        assert_eq!(item("pink=2").unwrap(), ("pink".to_owned(), 2));
        assert_eq!(item("pink=\"2\"").unwrap(), ("pink".to_owned(), 2));
        assert_eq!(item(" pink = '3' ").unwrap(), ("pink".to_owned(), 3));
        for wrong in ["pink", "=2", "pink=", "pink=two", "pink=0", "pink=-1", "pink=1.5"] {
            assert!(item(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_event_is_bought_from_where_its_stock_is() {
        let ticket = |shards| TicketStock { total: 9, left: 9, held: 0, shards, has_hall: false, price: Cents(1) };
        let event = |shards: [u32; 2]| FoundEvent {
            id: "e1".into(),
            record: None,
            tickets: [("gold".to_owned(), ticket(shards[0])), ("pink".to_owned(), ticket(shards[1]))].into(),
        };
        let order = Order { key: OrderKey { buyer: 1, sequence: 1 }, user: "ann".into(), event: "e1".into(), items: Vec::new(), due: 0 };
        assert_eq!(strategy(&event([0, 0]), &order).name(), "optimistic");
        let Strategy::Sharded(sharded) = strategy(&event([0, 16]), &order) else { panic!("not from the shards") };
        assert_eq!(sharded.shards, 16);
    }

    #[test]
    fn an_order_with_an_unknown_outcome_is_reported_as_unknown() {
        let order = Order {
            key: OrderKey { buyer: 1, sequence: 1 },
            user: "ann".into(),
            event: "e1".into(),
            items: vec![("pink".into(), 2)],
            due: 0,
        };
        let event = FoundEvent { id: "e1".into(), record: None, tickets: std::collections::BTreeMap::new() };
        let shown = |outcome: OrderOutcome| {
            let (exit, _, reason) = ended(&outcome, &order, None);
            let bought = PurchaseResult { outcome, paid: Cents(0), attempts: 1, seats: Vec::new() };
            (exit.0, sentence(&bought, reason.as_deref(), "c1-1-1", &order, &event))
        };
        let (code, text) = shown(OrderOutcome::Unknown);
        assert!(code == 2 && text.contains("query purchases ann") && text.contains("c1-1-1"), "{text}");
        let (code, text) = shown(OrderOutcome::Conflict);
        assert!(code == 1 && text.contains("conflicted with other buyers") && text.contains("Nothing was written"), "{text}");
        let (code, text) = shown(OrderOutcome::Sold { revision: 7 });
        assert!(code == 0 && text.contains("revision 7"), "{text}");
    }

    #[test]
    fn an_order_id_depends_on_time_and_user() {
        let tag = run_tag(1_790_000_000_000, "ann");
        assert_eq!(tag, run_tag(1_790_000_000_000, "ann"));
        assert_ne!(tag, run_tag(1_790_000_000_000, "bob"));
        assert_ne!(tag, run_tag(1_790_000_000_001, "ann"));
        let id: ticketcd_history::OrderId = format!("{tag}-77-1").parse().unwrap();
        assert_eq!((&*id.run, id.key), (tag.as_str(), OrderKey { buyer: 77, sequence: 1 }));
    }
}
