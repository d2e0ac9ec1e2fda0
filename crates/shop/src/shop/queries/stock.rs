//! What is left of the tickets of events, wherever the stock is kept: in the ticket itself, in shards, reserved, or in a hall.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_history::Blob;
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_model::records::{HoldRecord, Shard, Ticket};
use ticketcd_model::{Cents, Keyspace, ShopKey};

use super::QueryError;
use super::snapshot::{Snapshot, parse};
use crate::shop::scan;

/// The stock of one ticket type of an event at one revision. What is not here is sold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TicketStock {
    pub total: i128,
    /// How many can be bought now: what the ticket and its shards count, less the taken seats of its hall.
    pub left: i128,
    /// How many are reserved, neither left nor sold.
    pub held: i128,
    /// Into how many shards its stock is split; 0 when the ticket keeps it all.
    pub shards: u32,
    /// Whether it is being sold by seat.
    pub has_hall: bool,
    pub price: Cents,
}

impl TicketStock {
    pub fn sold(&self) -> i128 {
        self.total - self.left - self.held
    }

    /// What they brought in, cents.
    pub fn revenue(&self) -> i128 {
        self.sold().saturating_mul(i128::from(self.price.0))
    }
}

/// The tickets of events, by event and type.
pub type Stocks = BTreeMap<String, BTreeMap<String, TicketStock>>;

/// What a query reads first to know whether there is stock beside the tickets. Most shops keep none there, so it is asked once, together
/// with the first read, and not event by event.
pub(super) fn elsewhere(keys: &Keyspace) -> [Range; 3] {
    // Of a read of keys only, a snapshot returns the first.
    [keys.key("shard:"), keys.holds_of(None), keys.halls_of(None)].map(|prefix| Range { keys_only: true, ..scan(prefix) })
}

/// The stock of `events` at the revision of the snapshot. `first` is what the first read has found.
pub(super) async fn stock_of(snapshot: &mut Snapshot<'_>, events: &BTreeSet<String>, first: &[KeyValue]) -> Result<Stocks, QueryError> {
    let keys = snapshot.keys;
    let is_any_below = |prefix: Blob| first.iter().any(|kv| kv.key.as_bytes().starts_with(prefix.as_bytes()));
    let mut wanted: Vec<Range> = events.iter().map(|event| scan(keys.tickets_of(event))).collect();
    if is_any_below(keys.key("shard:")) {
        wanted.extend(events.iter().map(|event| scan(keys.shards_of(event))));
    }
    if is_any_below(keys.holds_of(None)) {
        wanted.extend(events.iter().map(|event| scan(keys.holds_of(Some(event)))));
    }
    if is_any_below(keys.halls_of(None)) {
        wanted.extend(events.iter().map(|event| scan(keys.halls_of(Some(event)))));
    }
    let mut stocks = count(keys, &snapshot.all(wanted).await?)?;
    let tickets = stocks.iter_mut().flat_map(|(event, tickets)| tickets.iter_mut().map(move |(kind, stock)| (event, kind, stock)));
    let (seats, halls): (Vec<_>, Vec<_>) =
        tickets.filter(|(.., stock)| stock.has_hall).map(|(event, kind, stock)| (keys.count_seats(event, kind), stock)).unzip();
    halls.into_iter().zip(snapshot.counts(&seats).await?).for_each(|(stock, taken)| stock.left -= i128::from(taken));
    Ok(stocks)
}

/// Counts the stock from the keys that hold it. Shards and holds of a ticket that does not exist count nowhere.
fn count(keys: &Keyspace, found: &[KeyValue]) -> Result<Stocks, QueryError> {
    let mut stocks = Stocks::new();
    for kv in found {
        if let Some(ShopKey::Ticket { event, kind }) = keys.parse(kv.key.as_bytes()) {
            let ticket: Ticket = parse(kv)?;
            let (total, left) = (i128::from(ticket.total_quantity), i128::from(ticket.current_quantity));
            let stock = TicketStock { total, left, held: 0, shards: 0, has_hall: false, price: ticket.price };
            stocks.entry(event.to_owned()).or_default().insert(kind.to_owned(), stock);
        }
    }
    for kv in found {
        match keys.parse(kv.key.as_bytes()) {
            Some(ShopKey::Shard { event, kind, .. }) => {
                let shard: Shard = parse(kv)?;
                if let Some(stock) = ticket_of(&mut stocks, event, kind) {
                    stock.left += i128::from(shard.current_quantity);
                    stock.shards += 1;
                }
            }
            Some(ShopKey::Hold { event, .. }) => {
                let hold: HoldRecord = parse(kv)?;
                for line in &hold.tickets {
                    if let Some(stock) = ticket_of(&mut stocks, event, &line.kind) {
                        stock.held += i128::from(line.quantity);
                    }
                }
            }
            Some(ShopKey::Hall { event, kind }) => ticket_of(&mut stocks, event, kind).into_iter().for_each(|stock| stock.has_hall = true),
            _ => {}
        }
    }
    Ok(stocks)
}

fn ticket_of<'stocks>(stocks: &'stocks mut Stocks, event: &str, kind: &str) -> Option<&'stocks mut TicketStock> {
    stocks.get_mut(event).and_then(|tickets| tickets.get_mut(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_and_holds_are_not_sold() {
        let keys = Keyspace::new("t/");
        let kv = |key: &str, value: &str| KeyValue { key: format!("t/{key}").into(), value: value.into(), ..KeyValue::default() };
        let found = [
            kv("hold:record:e1:r-1-1", r#"{"user":"ann","tickets":[{"type":"pink","quantity":2},{"type":"gold","quantity":9}]}"#),
            kv("shard:e1:pink:000", r#"{"current_quantity":10}"#),
            kv("shard:e1:pink:001", r#"{"current_quantity":"5"}"#),
            kv("ticket:e1:pink", r#"{"total_quantity":"100","current_quantity":3,"price":"0.10"}"#),
        ];
        let stocks = count(&keys, &found).unwrap();
        let pink = stocks["e1"]["pink"];
        assert_eq!((pink.left, pink.held, pink.sold(), pink.revenue()), (18, 2, 80, 800));
        assert_eq!((pink.shards, stocks["e1"].len()), (2, 1));
    }
}
