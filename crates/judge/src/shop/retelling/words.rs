//! The shop's keys, values and revisions as a buyer would describe them.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::quantity::{count, counted};
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, OrderId};
use ticketcd_model::records::{EventRecord, Purchase, PurchasedTicket, Seat, Ticket, parse, parse_purchases};
use ticketcd_model::{Keyspace, ShopKey};

use crate::core::phrase::Mention;

/// An event's id of this length is a UUID. A shorter one is easy to read as it is.
const UUID_LETTERS: usize = 36;

pub(super) struct Words {
    keys: Keyspace,
    /// By the events' ids.
    event_names: BTreeMap<String, String>,
    /// By the buyers' numbers. Only buyers who are people have names.
    buyer_names: BTreeMap<u32, String>,
}

impl Words {
    pub(super) fn new(keys: Keyspace, buyer_names: BTreeMap<u32, String>) -> Self {
        Self { keys, event_names: BTreeMap::new(), buyer_names }
    }

    /// Takes note of an event's name.
    pub(super) fn learn(&mut self, kv: &KeyValue) {
        if let Some(ShopKey::Event(id)) = self.keys.parse(kv.key.as_bytes())
            && !self.event_names.contains_key(id)
            && let Ok(record) = parse::<EventRecord>(kv.value.as_bytes())
        {
            self.event_names.insert(id.to_owned(), record.name);
        }
    }

    /// What to call an event or a buyer, if there is something better than its id.
    pub(super) fn name(&self, mention: &Mention) -> Option<String> {
        match mention {
            Mention::Event(id) if id.len() == UUID_LETTERS => self.event_names.get(id).map(|name| format!("‘{name}’")),
            Mention::Event(_) => None,
            Mention::Buyer(number) => self.buyer_names.get(number).cloned(),
        }
    }

    /// Who placed the order with this id.
    pub(super) fn buyer(&self, order: &str) -> String {
        let Ok(id) = order.parse::<OrderId>() else { return "someone".to_owned() };
        self.name(&Mention::Buyer(id.key.buyer)).unwrap_or_else(|| format!("buyer {}", count(id.key.buyer.into())))
    }

    /// What a key stands for: `seat 1,207`. `None` if it means nothing to a buyer.
    pub(super) fn key(&self, key: &str) -> Option<String> {
        let name = |event: &str| self.event_names.get(event).map_or_else(|| "an event".to_owned(), |name| format!("‘{name}’"));
        Some(match self.keys.parse(key.as_bytes())? {
            ShopKey::Seat { number, .. } => seats(&[number]),
            ShopKey::Purchase { user, .. } => format!("the orders of {user}"),
            ShopKey::Ticket { kind, .. } | ShopKey::Shard { kind, .. } | ShopKey::Hall { kind, .. } => {
                format!("the stock of {kind} tickets")
            }
            ShopKey::Event(event) => format!("the listing of {}", name(event)),
            ShopKey::Hold { order, .. } | ShopKey::HoldAlive { order, .. } => format!("a reservation of {}", self.buyer(order)),
            ShopKey::User(user) => format!("the account of {user}"),
            ShopKey::Lock(_) => "the lock of an event".to_owned(),
            ShopKey::SearchType(_) | ShopKey::SearchLocation(_) | ShopKey::SearchText(_) => "the search index".to_owned(),
            ShopKey::Meta(_) | ShopKey::Other(_) => return None,
        })
    }

    /// What a key says, or what its absence does: `seat 12 is free`.
    pub(super) fn value(&self, key: &str, value: Option<&Blob>) -> Option<String> {
        let subject = self.key(key)?;
        Some(match (self.keys.parse(key.as_bytes())?, value.map(Blob::as_bytes)) {
            (ShopKey::Seat { .. }, None) => format!("{subject} is free"),
            (ShopKey::Seat { .. }, Some(value)) => format!("{subject} belongs to {}", self.buyer(&parse::<Seat>(value).ok()?.order)),
            (ShopKey::Purchase { user, .. }, None) => format!("{user} has no order"),
            (ShopKey::Purchase { user, .. }, Some(value)) => {
                format!("{user} has {}", counted(parse_purchases(value).ok()?.len() as u64, "order"))
            }
            (ShopKey::Ticket { .. }, Some(value)) => format!("{subject} is {}", parse::<Ticket>(value).ok()?.current_quantity),
            (_, None) => format!("there is no record of {subject}"),
            (_, Some(_)) => format!("there is a record of {subject}"),
        })
    }

    /// The entries that a revision appended. An entry is never removed, so the newest of each user is the last.
    pub(super) fn purchases(&self, events: &[WatchEvent]) -> impl Iterator<Item = Purchase> {
        let lists = events.iter().filter(|event| matches!(self.keys.parse(event.kv.key.as_bytes()), Some(ShopKey::Purchase { .. })));
        lists.filter_map(|event| parse_purchases(event.kv.value.as_bytes()).ok()?.pop())
    }

    /// What a revision did: `buyer 841 buys seats 999 and 2,473`.
    pub(super) fn revision(&self, events: &[WatchEvent]) -> String {
        let written = |event: &WatchEvent| match self.keys.parse(event.kv.key.as_bytes()) {
            Some(ShopKey::Seat { number, .. }) => Some(number),
            _ => None,
        };
        match self.purchases(events).collect_vec().as_slice() {
            [] => {
                let subjects = events.iter().filter_map(|event| self.key(&event.kv.key.to_text())).unique().collect_vec();
                match subjects.len() {
                    0 if !events.is_empty() && events.iter().all(|event| event.deleted) => {
                        "a deletion that does not concern buyers".to_owned()
                    }
                    0 => "a change that does not concern buyers".to_owned(),
                    1..=3 => format!("a change to {}, without an order", list(&subjects)),
                    all => format!("{} changes, without an order", count(all as u64)),
                }
            }
            [purchase] => {
                let listed = purchase.tickets.iter().flat_map(|line| &line.seats);
                let left_out = listed.copied().filter(|seat| !events.iter().filter_map(written).contains(seat)).collect_vec();
                let verb = if purchase.cancels.is_some() { "free" } else { "take" };
                let torn =
                    if left_out.is_empty() { String::new() } else { format!(", but that revision does not {verb} {}", seats(&left_out)) };
                self.order(purchase) + &torn
            }
            [first, others @ ..] => format!("{}, in a batch with {}", self.order(first), counted(others.len() as u64, "other order")),
        }
    }

    fn order(&self, purchase: &Purchase) -> String {
        let numbers = purchase.tickets.iter().flat_map(|line| &line.seats).copied().collect_vec();
        let tickets = |line: &PurchasedTicket| counted(line.quantity.unsigned_abs(), &format!("{} ticket", line.kind));
        let what = if numbers.is_empty() { list(&purchase.tickets.iter().map(tickets).collect_vec()) } else { seats(&numbers) };
        let verb = if purchase.cancels.is_some() { "returns" } else { "buys" };
        format!("{} {verb} {what}", self.buyer(purchase.id.as_deref().unwrap_or_default()))
    }
}

fn seats(numbers: &[u32]) -> String {
    let noun = if numbers.len() == 1 { "seat" } else { "seats" };
    format!("{noun} {}", list(&numbers.iter().sorted().map(|number| count((*number).into())).collect_vec()))
}

/// `a, b and c`
pub(super) fn list(items: &[String]) -> String {
    match items {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}
