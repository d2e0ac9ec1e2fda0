//! `ticketcd query`.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde::Serialize;
use ticketcd_base::terminal::{Screen, Table};
use ticketcd_history::Revision;
use ticketcd_model::records::{Purchase, PurchasedTicket};
use ticketcd_model::{Cents, Total};
use ticketcd_report::numbers::{count, counted};
use ticketcd_shop::shop::queries::names::exists;
use ticketcd_shop::shop::queries::{
    Account, AccountEvent, Found, FoundEvent, Named, Revenues, Search, TicketStock, account_of, events_of, revenue_of_all,
};

use super::connection::{Access, COMMAND_TIMEOUT, ShopSession};
use super::{Exit, Failure, print_as};

#[derive(Subcommand)]
pub(super) enum Command {
    /// List a user's purchases, including cancelled ones
    Purchases {
        /// User name
        user: String,
        #[command(flatten)]
        access: Access,
    },
    /// Show the revenue by event type, read at a single revision
    Revenue {
        /// Event types [default: all]
        #[arg(value_name = "TYPE")]
        types: Vec<String>,
        #[command(flatten)]
        access: Access,
    },
    /// List the events that match all of the given filters
    Search {
        /// Event type
        #[arg(long = "type", value_name = "TYPE")]
        kind: Option<String>,
        /// Location
        #[arg(long)]
        location: Option<String>,
        /// Start of a word in the name or description. Put several words in quotes
        #[arg(long, value_name = "PREFIX")]
        text: Option<String>,
        #[command(flatten)]
        access: Access,
    },
}

pub(super) async fn execute(command: Command) -> Result<Exit, Failure> {
    let (Command::Purchases { access, .. } | Command::Revenue { access, .. } | Command::Search { access, .. }) = &command;
    access.connection.deadline(COMMAND_TIMEOUT).bound(query_and_print(&command, access)).await
}

/// Runs a query and prints its result.
async fn query_and_print(command: &Command, access: &Access) -> Result<Exit, Failure> {
    let (begin, as_json) = (|| ShopSession::begin(&access.connection), access.is_json());
    match command {
        Command::Purchases { user, .. } => purchases(&mut begin().await?, user, as_json).await,
        Command::Revenue { types, .. } => revenue(&mut begin().await?, types, as_json).await,
        Command::Search { kind, location, text, .. } => {
            let wanted = wanted(kind.clone(), location.clone(), text.clone())?;
            search(&mut begin().await?, &wanted, as_json).await
        }
    }
}

/// What to search for. Without a filter, every event matches.
fn wanted(kind: Option<String>, location: Option<String>, text: Option<String>) -> Result<Search, Failure> {
    for (flag, value) in [("--type", &kind), ("--location", &location), ("--text", &text)] {
        if value.as_ref().is_some_and(|value| value.trim().is_empty()) {
            return Err(Failure::Usage(format!("{flag} is empty: pass a value, or omit the flag to search without it")));
        }
    }
    Ok(Search { kind, location, text })
}

/// The response to `purchases`, as JSON.
#[derive(Serialize)]
struct Purchases<'response> {
    revision: Revision,
    user: &'response str,
    purchases: Vec<PurchaseLine<'response>>,
    /// What was paid in all, as far as prices are known; what was cancelled is paid back.
    total: Total,
}

#[derive(Serialize)]
struct PurchaseLine<'response> {
    order: Option<&'response str>,
    event: &'response str,
    event_name: Option<&'response str>,
    event_date: Option<&'response str>,
    date: &'response str,
    tickets: &'response [PurchasedTicket],
    paid: Option<Total>,
    cancels: Option<&'response str>,
    cancelled_by: Option<&'response str>,
}

async fn purchases(session: &mut ShopSession, user: &str, as_json: bool) -> Result<Exit, Failure> {
    let account = session.ask(async |keys, caller| account_of(keys, caller, user).await).await?;
    if !account.is_known && account.events.is_empty() {
        return session.nothing_named(Named::User, user).await;
    }
    print_as(as_json, &Purchases::of(user, &account), purchases_table)
}

impl<'response> Purchases<'response> {
    fn of(user: &'response str, account: &'response Account) -> Self {
        let purchases: Vec<PurchaseLine<'_>> = account.events.iter().flat_map(lines).collect();
        let total = Total(purchases.iter().filter_map(|line| line.paid).map(|paid| paid.0).sum());
        Self { revision: account.revision, user, purchases, total }
    }
}

/// The purchases of one event. An order and its cancellation are entered under the same key.
fn lines<'response>(event: &'response AccountEvent) -> Vec<PurchaseLine<'response>> {
    let cancellation = |purchase: &'response Purchase| Some((purchase.cancels.as_deref()?, purchase.id.as_deref().unwrap_or_default()));
    let cancelled: BTreeMap<&str, &str> = event.purchases.iter().filter_map(cancellation).collect();
    let line = |purchase: &'response Purchase| PurchaseLine {
        order: purchase.id.as_deref(),
        event: &event.id,
        event_name: event.record.as_ref().map(|record| record.name.as_str()),
        event_date: event.record.as_ref().map(|record| record.date.as_str()),
        date: &purchase.date,
        tickets: &purchase.tickets,
        paid: paid(&purchase.tickets),
        cancels: purchase.cancels.as_deref(),
        cancelled_by: purchase.id.as_deref().and_then(|id| cancelled.get(id).copied()),
    };
    event.purchases.iter().map(line).collect()
}

/// What they cost together; none when a price is not known.
fn paid(tickets: &[PurchasedTicket]) -> Option<Total> {
    tickets.iter().map(|line| Some(line.price?.times(line.quantity))).sum::<Option<i128>>().map(Total)
}

fn purchases_table(response: &Purchases<'_>, screen: Screen) -> String {
    let mut table = Table::new(&["ORDER", "EVENT", "DATE", "TICKETS", "#PAID", ""]);
    for line in &response.purchases {
        let ticket = |ticket: &PurchasedTicket| match ticket.price {
            Some(price) => format!("{} {} at {price}", ticket.quantity, ticket.kind),
            None => format!("{} {}", ticket.quantity, ticket.kind),
        };
        let note = match (line.cancels, line.cancelled_by) {
            (Some(order), _) => format!("cancels {order}"),
            (None, Some(order)) => format!("cancelled by {order}"),
            (None, None) => String::new(),
        };
        table.row([
            line.order.unwrap_or("-").to_owned(),
            line.event_name.unwrap_or(line.event).to_owned(),
            line.date.to_owned(),
            line.tickets.iter().map(ticket).collect::<Vec<_>>().join(", "),
            line.paid.map_or("?".to_owned(), |paid| paid.to_string()),
            note,
        ]);
    }
    let orders = response.purchases.iter().filter(|line| line.cancels.is_none());
    let cancelled = orders.clone().filter(|line| line.cancelled_by.is_some()).count();
    let count = match orders.count() {
        0 => format!("{} has no purchases", response.user),
        some => format!("{} of {}", counted(some as u64, "order"), response.user),
    };
    let cancelled = if cancelled == 0 { String::new() } else { format!(", {cancelled} of them cancelled") };
    format!("{}{count}{cancelled}; total paid {}, at revision {}.\n", table.render(screen), response.total, response.revision)
}

/// The response to `revenue`, as JSON.
#[derive(Serialize)]
struct Revenue<'response> {
    revision: Revision,
    types: Vec<RevenueLine<'response>>,
    events: usize,
    sold: i128,
    revenue: Total,
}

#[derive(Serialize)]
struct RevenueLine<'response> {
    #[serde(rename = "type")]
    kind: &'response str,
    events: usize,
    sold: i64,
    revenue: Total,
}

async fn revenue(session: &mut ShopSession, types: &[String], as_json: bool) -> Result<Exit, Failure> {
    let revenues = session.ask(async |keys, caller| revenue_of_all(keys, caller, types).await).await?;
    if let Some(unknown) = types.iter().find(|kind| !revenues.types.contains_key(*kind)) {
        return session.nothing_named(Named::Type, unknown).await;
    }
    if revenues.types.is_empty() {
        session.check_shop().await?;
    }
    print_as(as_json, &Revenue::of(&revenues), revenue_table)
}

impl<'response> Revenue<'response> {
    fn of(revenues: &'response Revenues) -> Self {
        let mut types = Vec::new();
        for (kind, revenue) in &revenues.types {
            types.push(RevenueLine { kind, events: revenue.events, sold: revenue.sold, revenue: Total(revenue.cents) });
        }
        Self {
            revision: revenues.revision,
            events: types.iter().map(|line| line.events).sum(),
            sold: types.iter().map(|line| i128::from(line.sold)).sum(),
            revenue: Total(types.iter().map(|line| line.revenue.0).sum()),
            types,
        }
    }
}

fn revenue_table(response: &Revenue<'_>, screen: Screen) -> String {
    let mut table = Table::new(&["TYPE", "#EVENTS", "#SOLD", "#REVENUE"]);
    for line in &response.types {
        table.row([line.kind.to_owned(), count(line.events as u64), tickets(line.sold.into()), line.revenue.to_string()]);
    }
    table.row(["total".to_owned(), count(response.events as u64), tickets(response.sold), response.revenue.to_string()]);
    format!("{}At revision {}.\n", table.render(screen), response.revision)
}

/// A number of tickets. It is negative where more were given back than sold, or a stock is oversold.
fn tickets(number: i128) -> String {
    u64::try_from(number).map_or_else(|_| number.to_string(), count)
}

/// The response to `search`, as JSON.
#[derive(Serialize)]
struct Events<'response> {
    revision: Revision,
    events: Vec<Event<'response>>,
}

#[derive(Serialize)]
struct Event<'response> {
    id: &'response str,
    name: Option<&'response str>,
    #[serde(rename = "type")]
    kind: Option<&'response str>,
    location: Option<&'response str>,
    date: Option<&'response str>,
    /// Tickets that can be bought now.
    left: i128,
    price_min: Option<Cents>,
    price_max: Option<Cents>,
    tickets: Vec<Ticket<'response>>,
}

#[derive(Serialize)]
struct Ticket<'response> {
    #[serde(rename = "type")]
    kind: &'response str,
    total: i128,
    left: i128,
    held: i128,
    price: Cents,
}

async fn search(session: &mut ShopSession, wanted: &Search, as_json: bool) -> Result<Exit, Failure> {
    let found = session.ask(async |keys, caller| events_of(keys, caller, wanted).await).await?;
    if found.events.is_empty() {
        // Nothing matches: because there is nothing like it, or because a name is mistyped.
        for (named, name) in [(Named::Type, &wanted.kind), (Named::Location, &wanted.location)] {
            if let Some(name) = name
                && !session.ask(async |keys, caller| exists(keys, caller, named, name).await).await?
            {
                return session.nothing_named(named, name).await;
            }
        }
        session.check_shop().await?;
    }
    print_as(as_json, &Events::of(&found), events_table)
}

impl<'response> Events<'response> {
    fn of(found: &'response Found) -> Self {
        Self { revision: found.revision, events: found.events.iter().map(Event::of).collect() }
    }
}

impl<'response> Event<'response> {
    fn of(event: &'response FoundEvent) -> Self {
        let record = event.record.as_ref();
        let stocks = event.tickets.iter();
        let tickets = stocks.map(|(kind, &TicketStock { total, left, held, price, .. })| Ticket { kind, total, left, held, price });
        Self {
            id: &event.id,
            name: record.map(|record| record.name.as_str()),
            kind: record.map(|record| record.kind.as_str()),
            location: record.map(|record| record.location.as_str()),
            date: record.map(|record| record.date.as_str()),
            left: event.tickets.values().map(|stock| stock.left).sum(),
            price_min: event.tickets.values().map(|stock| stock.price).min(),
            price_max: event.tickets.values().map(|stock| stock.price).max(),
            tickets: tickets.collect(),
        }
    }

    fn prices(&self) -> String {
        match (self.price_min, self.price_max) {
            (Some(min), Some(max)) if min != max => format!("{min} to {max}"),
            (Some(price), _) => price.to_string(),
            _ => String::new(),
        }
    }
}

fn events_table(response: &Events<'_>, screen: Screen) -> String {
    let mut table = Table::new(&["EVENT", "NAME", "TYPE", "LOCATION", "DATE", "#LEFT", "#PRICE"]);
    for event in &response.events {
        let [name, kind, location, date] = [event.name, event.kind, event.location, event.date].map(|text| text.unwrap_or("?").to_owned());
        table.row([event.id.to_owned(), name, kind, location, date, tickets(event.left), event.prices()]);
    }
    let count = match response.events.len() {
        0 => "No event matches".to_owned(),
        some => counted(some as u64, "event"),
    };
    format!("{}{count}, at revision {}.\n", table.render(screen), response.revision)
}

#[cfg(test)]
mod tests {
    use ticketcd_model::records::{EventRecord, parse_purchases};
    use ticketcd_shop::shop::queries::Revenue as TypeRevenue;

    use super::*;

    #[test]
    fn an_empty_filter_is_refused_and_no_filter_finds_everything() {
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(wanted(None, None, None).unwrap(), Search::default());
        assert!(matches!(wanted(text("concert"), None, text("  ")), Err(Failure::Usage(message)) if message.contains("--text")));
        assert!(wanted(None, text("Rome"), None).is_ok());
    }

    #[test]
    fn a_cancelled_order_is_marked_and_paid_back() {
        let value = r#"[{"id":"r1-7-1","date":"01-05-2026 20:00","tickets":[{"type":"pink","quantity":2,"price":49.90},{"type":"gold","quantity":"1","price":10.00}]},
            {"id":"r1-7-2","date":"02-05-2026 20:00","tickets":[{"type":"pink","quantity":-2,"price":49.90},{"type":"gold","quantity":-1,"price":10.00}],"cancels":"r1-7-1"},
            {"date":"2024-05-01","tickets":[{"type":"red","quantity":"3"}]}]"#;
        let event = AccountEvent { id: "e1".to_owned(), record: None, purchases: parse_purchases(value.as_bytes()).unwrap() };
        let account = Account { revision: 5, is_known: true, events: vec![event] };
        let response = Purchases::of("ann", &account);
        assert_eq!(
            purchases_table(&response, Screen::none()),
            "ORDER   EVENT  DATE              TICKETS                                PAID\n\
             r1-7-1  e1     01-05-2026 20:00  2 pink at 49.90, 1 gold at 10.00     109.80  cancelled by r1-7-2\n\
             r1-7-2  e1     02-05-2026 20:00  -2 pink at 49.90, -1 gold at 10.00  -109.80  cancels r1-7-1\n\
             -       e1     2024-05-01        3 red                                     ?\n\
             2 orders of ann, 1 of them cancelled; total paid 0.00, at revision 5.\n"
        );
        let json = serde_json::to_string(&response).unwrap();
        assert!(json.contains(r#""tickets":[{"type":"red","quantity":3}],"paid":null"#), "{json}");
        assert!(json.contains(r#""paid":-109.80,"cancels":"r1-7-1","cancelled_by":null"#), "{json}");
    }

    #[test]
    fn types_and_their_total_are_exact() {
        let revenue = |events, sold, cents| TypeRevenue { revision: 9, events, sold, cents };
        let types = [("concert".to_owned(), revenue(2, 3, 1_497)), ("opera".to_owned(), revenue(1, 0, 0))];
        let revenues = Revenues { revision: 9, types: types.into() };
        let response = Revenue::of(&revenues);
        assert_eq!(
            revenue_table(&response, Screen::none()),
            "TYPE     EVENTS  SOLD  REVENUE\nconcert       2     3    14.97\nopera         1     0     0.00\n\
             total         3     3    14.97\nAt revision 9.\n"
        );
        assert_eq!(
            serde_json::to_string(&response).unwrap(),
            r#"{"revision":9,"types":[{"type":"concert","events":2,"sold":3,"revenue":14.97},{"type":"opera","events":1,"sold":0,"revenue":0.00}],"events":3,"sold":3,"revenue":14.97}"#
        );
    }

    #[test]
    fn an_event_is_shown_with_what_is_left_and_its_prices() {
        let record = EventRecord {
            name: "Rock".to_owned(),
            description: "Night".to_owned(),
            location: "Bonn".to_owned(),
            kind: "concert".to_owned(),
            date: "01-06-2026 20:00".to_owned(),
            current_quantity: 5,
        };
        let stock = |left, price| TicketStock { total: 10, left, held: 1, shards: 0, has_hall: false, price: Cents(price) };
        let tickets = BTreeMap::from([("pink".to_owned(), stock(3, 4_990)), ("gold".to_owned(), stock(2, 10_000))]);
        let unknown = FoundEvent { id: "e2".to_owned(), record: None, tickets: BTreeMap::new() };
        let events = vec![FoundEvent { id: "e1".to_owned(), record: Some(record), tickets }, unknown];
        let found = Found { revision: 7, events };
        let response = Events::of(&found);
        assert_eq!(
            events_table(&response, Screen::none()),
            "EVENT  NAME  TYPE     LOCATION  DATE              LEFT            PRICE\n\
             e1     Rock  concert  Bonn      01-06-2026 20:00     5  49.90 to 100.00\n\
             e2     ?     ?        ?         ?                    0\n2 events, at revision 7.\n"
        );
        let json = serde_json::to_string(&response).unwrap();
        assert!(
            json.contains(
                r#""left":5,"price_min":49.90,"price_max":100.00,"tickets":[{"type":"gold","total":10,"left":2,"held":1,"price":100.00}"#
            ),
            "{json}"
        );
    }
}
