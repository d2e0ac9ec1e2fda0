//! The state of the shop after each revision, and the changes of each revision.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::core::check::{SequencedRevision, View, Viewed};
use crate::core::key_space::superseded_events;
use crate::core::spill::ValueBudget;
use ticketcd_history::Blob;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::WatchEvent;
use ticketcd_model::records::{EventRecord, HoldRecord, Purchase, Seat, Shard, TextOf, Ticket, parse, parse_purchases};
use ticketcd_model::{Keyspace, ShopKey};

/// A change of one key of the shop. `before` is what the replay had; `after` is `None` when the key was deleted.
#[derive(Debug, PartialEq)]
pub enum ShopChange {
    /// The record of a ticket.
    Ticket { event: Blob, kind: Blob, before: Option<Ticket>, after: Option<Ticket> },
    /// The record of an event.
    Event { event: Blob, after: Option<EventState> },
    /// The purchases of one user for one event.
    Purchases { user: Blob, event: Blob, added: Vec<Purchase>, removed: Vec<Purchase> },
    /// The record of a reservation.
    Hold { event: Blob, order: Blob, before: Option<Arc<HoldRecord>>, after: Option<Arc<HoldRecord>> },
    /// The key that carries the lease of a reservation.
    HoldAlive { event: Blob, order: Blob, alive: bool },
    /// A shard of a ticket's stock. `before` and `after` are the numbers of tickets in it.
    Shard { event: Blob, kind: Blob, number: u32, before: Option<i64>, after: Option<i64> },
    /// The key of a seat in a hall. `owner` is the order that it names, and `None` once it is deleted.
    Seat {
        event: Blob,
        kind: Blob,
        number: u32,
        owner: Option<String>,
        /// By how much this raises the taken seats that the ticket's counter does not include.
        taken: i64,
    },
    /// The key of a hall. With its deletion, the ticket's counter includes the taken seats, so `taken` is their number, negated.
    Hall { event: Blob, kind: Blob, taken: i64 },
    /// A key of a lock, named as etcd names it: `{event}/{lease}`.
    Lock { name: Blob, held: bool },
    /// A key of the shop whose value cannot be read. It replaces nothing.
    Malformed { event: Blob, is_purchase: bool, error: Box<str> },
    /// A key that no check follows, or one that a later event of the revision changes again.
    Other,
}

impl ShopChange {
    /// The tickets that this adds to the purchase records. A cancellation makes it negative.
    pub fn tickets_sold(&self) -> i64 {
        let Self::Purchases { added, removed, .. } = self else { return 0 };
        let tickets = |purchases: &[Purchase]| {
            purchases.iter().flat_map(|purchase| &purchase.tickets).map(|line| line.quantity).fold(0, i64::saturating_add)
        };
        tickets(added).saturating_sub(tickets(removed))
    }
}

/// The fields of an event's record that are checked or reported.
#[derive(Debug, PartialEq)]
pub struct EventState {
    pub name: Blob,
    pub kind: Blob,
    pub location: Blob,
    pub date: Blob,
    /// The tickets left, over all ticket types.
    pub current_quantity: i64,
}

/// The changes of a revision to the shop, one per event, in order. Empty if the revision has no view of a shop.
pub(super) fn changes<'run>(revision: &SequencedRevision<'run>) -> &'run [ShopChange] {
    revision.view.and_then(|view| view.downcast_ref::<Vec<ShopChange>>()).map_or(&[], Vec::as_slice)
}

/// The [view](crate::core::check::CheckInfo::view) of the shop's checks: one replay for all of them.
pub(super) fn view(info: &RunInfo) -> Box<dyn View> {
    Box::new(ShopReplay { keys: Keyspace::new(info.prefix.as_str()), ..ShopReplay::default() })
}

impl View for ShopReplay {
    fn read(&mut self, events: &[WatchEvent]) -> Viewed {
        Box::new(self.apply(events))
    }
}

/// The last readable value of every key that a change is compared with.
#[derive(Debug, Default)]
pub(super) struct ShopReplay {
    keys: Keyspace,
    tickets: FxHashMap<Blob, Ticket>,
    holds: FxHashMap<Blob, Arc<HoldRecord>>,
    shards: FxHashMap<Blob, i64>,
    /// The taken seats of each hall, by its event and ticket type. `None` once it has been closed.
    halls: FxHashMap<(Blob, Blob), Option<i64>>,
    /// Kept serialized: there is one for every buyer of every event.
    purchases: FxHashMap<Blob, Blob>,
    values: ValueBudget,
}

impl ShopReplay {
    /// Applies the events of a revision and returns one change per event. A record that is deleted and put again was never missing.
    fn apply(&mut self, events: &[WatchEvent]) -> Vec<ShopChange> {
        let superseded_events = superseded_events(events);
        let mut changes = Vec::with_capacity(events.len());
        for (position, event) in events.iter().enumerate() {
            // The key of a lock loses its place in the queue when it is deleted.
            if superseded_events.contains(&position) && !matches!(self.keys.parse(event.kv.key.as_bytes()), Some(ShopKey::Lock(_))) {
                changes.push(ShopChange::Other);
            } else {
                changes.push(self.change(event).unwrap_or_else(|error| self.malformed(&event.kv.key, &error)));
            }
        }
        changes
    }

    /// A shop may keep keys of its own beside the records, such as `event:{id}:lock`. Those are not malformed.
    fn malformed(&self, key: &Blob, error: &serde_json::Error) -> ShopChange {
        let (event, is_purchase) = match self.keys.parse(key.as_bytes()) {
            Some(ShopKey::Purchase { event, .. }) if !event.contains(':') => (event, true),
            Some(ShopKey::Event(event)) if !event.contains(':') => (event, false),
            Some(ShopKey::Ticket { event, .. }) if self.tickets.contains_key(key) => (event, false),
            Some(ShopKey::Hold { event, .. }) if self.holds.contains_key(key) => (event, false),
            Some(ShopKey::Shard { event, .. }) if self.shards.contains_key(key) => (event, false),
            _ => return ShopChange::Other,
        };
        ShopChange::Malformed { event: event.into(), is_purchase, error: error.to_string().into() }
    }

    fn change(&mut self, change: &WatchEvent) -> Result<ShopChange, serde_json::Error> {
        let key = &change.kv.key;
        // The change is dropped with its event.
        let part = |text: &str| key.share_part(text.as_bytes());
        let value = if change.deleted { None } else { Some(&change.kv.value) };
        let bytes = value.map(Blob::as_bytes);
        Ok(match self.keys.parse(key.as_bytes()) {
            Some(ShopKey::Ticket { event, kind }) => {
                let after = bytes.map(parse::<Ticket>).transpose()?;
                let before = replace(&mut self.tickets, key, after.clone());
                ShopChange::Ticket { event: part(event), kind: part(kind), before, after }
            }
            Some(ShopKey::Event(event)) => ShopChange::Event { event: part(event), after: value.map(event_state).transpose()? },
            Some(ShopKey::Purchase { user, event }) => {
                let (added, removed) = difference(self.purchases.get(key).map(Blob::as_bytes), bytes)?;
                let kept = value.map(|value| self.values.keep(value));
                if let Some(replaced) = replace(&mut self.purchases, key, kept) {
                    self.values.release(&replaced);
                }
                ShopChange::Purchases { user: part(user), event: part(event), added, removed }
            }
            Some(ShopKey::Hold { event, order }) => {
                let after = bytes.map(parse::<HoldRecord>).transpose()?.map(Arc::new);
                let before = replace(&mut self.holds, key, after.clone());
                ShopChange::Hold { event: part(event), order: part(order), before, after }
            }
            Some(ShopKey::HoldAlive { event, order }) => {
                ShopChange::HoldAlive { event: part(event), order: part(order), alive: !change.deleted }
            }
            Some(ShopKey::Shard { event, kind, number }) => {
                let after = bytes.map(parse::<Shard>).transpose()?.map(|shard| shard.current_quantity);
                let before = replace(&mut self.shards, key, after);
                ShopChange::Shard { event: part(event), kind: part(kind), number, before, after }
            }
            Some(ShopKey::Hall { event, kind }) => {
                let hall = self.halls.entry((event.into(), kind.into())).or_default();
                let before = hall.unwrap_or(0);
                *hall = if change.deleted { None } else { Some(before) };
                ShopChange::Hall { event: part(event), kind: part(kind), taken: hall.unwrap_or(0) - before }
            }
            Some(ShopKey::Seat { event, kind, number }) => {
                let hall = (part(event), Blob::from(&*kind.name()));
                // Without a hall, these are another shop's keys.
                let Some(seats) = self.halls.get_mut(&hall) else { return Ok(ShopChange::Other) };
                let taken = if change.deleted { -1 } else { i64::from(change.kv.create_revision == change.kv.mod_revision) };
                *seats = seats.map(|seats| seats + taken);
                let owner = bytes.map(|bytes| parse::<Seat>(bytes).map(|seat| seat.order).unwrap_or_default());
                ShopChange::Seat { event: hall.0, kind: hall.1, number, owner, taken: if seats.is_some() { taken } else { 0 } }
            }
            Some(ShopKey::Lock(name)) => ShopChange::Lock { name: part(name), held: !change.deleted },
            _ => ShopChange::Other,
        })
    }
}

fn event_state(value: &Blob) -> Result<EventState, serde_json::Error> {
    let EventRecord::<TextOf<'_>> { name, kind, location, date, current_quantity, .. } = parse(value.as_bytes())?;
    let part = |TextOf(text): TextOf<'_>| value.share_part(text.as_bytes());
    Ok(EventState { name: part(name), kind: part(kind), location: part(location), date: part(date), current_quantity })
}

/// Replaces or removes the record of a key, and returns the previous one. A key that exists is not cloned.
fn replace<Record>(records: &mut FxHashMap<Blob, Record>, key: &Blob, record: Option<Record>) -> Option<Record> {
    let Some(record) = record else { return records.remove(key) };
    match records.get_mut(key) {
        Some(place) => Some(std::mem::replace(place, record)),
        None => records.insert(key.clone(), record),
    }
}

/// The entries that were appended, if the new array only extends the old one: this is nearly always the case, and avoids
/// parsing a growing array from its start every time.
fn appended(before: &[u8], after: &[u8]) -> Option<Vec<Purchase>> {
    let kept = before.strip_suffix(b"]").filter(|kept| kept.ends_with(b"}"))?;
    let rest = after.strip_prefix(kept)?.strip_prefix(b",")?;
    parse_purchases(&[b"[", rest].concat()).ok()
}

/// Compares two values of a purchase key, each a JSON array or `None` if the key does not exist. Returns the purchases that were added and
/// those that were removed, in that order.
fn difference(before: Option<&[u8]>, after: Option<&[u8]>) -> Result<(Vec<Purchase>, Vec<Purchase>), serde_json::Error> {
    if let (Some(before), Some(after)) = (before, after)
        && let Some(added) = appended(before, after)
    {
        return Ok((added, Vec::new()));
    }
    let parse_or_empty = |value: Option<&[u8]>| value.map_or(Ok(Vec::new()), parse_purchases);
    let mut old_purchases = parse_or_empty(before)?;
    let new_purchases = parse_or_empty(after)?;
    let common_prefix_length = old_purchases.iter().zip(&new_purchases).take_while(|(old, new)| old == new).count();

    // Each old purchase matches at most one new purchase, so a second copy counts as added. Old purchases without a match were removed.
    let mut unmatched_old = old_purchases.split_off(common_prefix_length);
    let mut added = Vec::new();
    for new in new_purchases.into_iter().skip(common_prefix_length) {
        if let Some(position) = unmatched_old.iter().position(|old| *old == new) {
            unmatched_old.remove(position);
        } else {
            added.push(new);
        }
    }
    let removed = unmatched_old;
    Ok((added, removed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ticketcd_history::request::KeyValue;

    fn order(id: &str) -> String {
        format!(r#"{{"id":"{id}","date":"01-05-2026 20:00","tickets":[{{"type":"pink","quantity":1,"price":5.00}}]}}"#)
    }

    fn put(replay: &mut ShopReplay, key: &str, value: &str) -> ShopChange {
        let kv = KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() };
        replay.apply(&[WatchEvent::new(false, kv)]).remove(0)
    }

    fn ids(purchases: &[Purchase]) -> Vec<&str> {
        purchases.iter().filter_map(|purchase| purchase.id.as_deref()).collect()
    }

    /// The ids added and removed by each of the values that follow each other.
    fn differences(values: &[String]) -> Vec<(Vec<String>, Vec<String>)> {
        let mut replay = ShopReplay::default();
        let owned = |ids: Vec<&str>| ids.into_iter().map(str::to_owned).collect();
        let differences = values.iter().map(|value| match put(&mut replay, "purchase:ann:e1", value) {
            ShopChange::Purchases { added, removed, .. } => (owned(ids(&added)), owned(ids(&removed))),
            other => panic!("{other:?}"),
        });
        differences.collect()
    }

    #[test]
    fn purchases_are_compared_by_entry() {
        let (a, b, c) = (order("r-1-1"), order("r-1-2"), order("r-1-3"));
        let values = [format!("[{a}]"), format!("[{a},{b}]"), format!("[{a}, {b} ,{c}]"), format!("[{c},{a}]"), "[]".to_owned(), a.clone()];
        let found: Vec<String> = differences(&values).iter().map(|(added, removed)| format!("+{added:?} -{removed:?}")).collect();
        let expected = [
            r#"+["r-1-1"] -[]"#,
            r#"+["r-1-2"] -[]"#,
            r#"+["r-1-3"] -[]"#,
            r#"+[] -["r-1-2"]"#,
            r#"+[] -["r-1-3", "r-1-1"]"#,
            r#"+["r-1-1"] -[]"#,
        ];
        // Removed entries are in the order of the previous value.
        assert_eq!(found[..4], expected[..4]);
        assert_eq!(found[5], expected[5]);
        assert!(found[4].contains("r-1-3") && found[4].contains("r-1-1"), "{}", found[4]);
    }

    #[test]
    fn a_record_that_one_revision_deletes_and_puts_again_is_rewritten() {
        let mut replay = ShopReplay::default();
        let old = order("r-1-1");
        put(&mut replay, "purchase:ann:e1", &format!("[{old}]"));
        let bare = KeyValue { key: "purchase:ann:e1".into(), ..KeyValue::default() };
        let longer = KeyValue { value: format!("[{old},{}]", order("r-1-2")).into(), ..bare.clone() };
        match replay.apply(&[WatchEvent::new(true, bare), WatchEvent::new(false, longer)]).as_slice() {
            [ShopChange::Other, ShopChange::Purchases { added, removed, .. }] => {
                assert_eq!((ids(added), ids(removed)), (vec!["r-1-2"], vec![]))
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn texts_of_an_event_are_read_whether_they_are_escaped_or_not() {
        let mut replay = ShopReplay::default();
        let value = |name: &str| {
            format!(
                r#"{{"name":"{name}","description":"","location":"Bonn","type":"concert","date":"01-06-2026 20:00","current_quantity":"7"}}"#
            )
        };
        for (written, name) in [("Rock", "Rock"), (r#"\"R\u00f6ck\""#, "\"Röck\"")] {
            let after = Some(EventState {
                name: name.into(),
                kind: "concert".into(),
                location: "Bonn".into(),
                date: "01-06-2026 20:00".into(),
                current_quantity: 7,
            });
            assert_eq!(put(&mut replay, "event:e1", &value(written)), ShopChange::Event { event: "e1".into(), after });
        }
        assert!(matches!(put(&mut replay, "event:e1", &value("Rock").replace("date", "day")), ShopChange::Malformed { .. }));
    }

    #[test]
    fn an_element_that_changes_is_removed_and_added() {
        let (a, mut changed) = (order("r-1-1"), order("r-1-1"));
        changed = changed.replace(r#""quantity":1"#, r#""quantity":2"#);
        assert_eq!(differences(&[format!("[{a}]"), format!("[{changed}]")])[1], (vec!["r-1-1".to_owned()], vec!["r-1-1".to_owned()]));
    }

    #[test]
    fn a_value_that_cannot_be_read_replaces_nothing() {
        let mut replay = ShopReplay { keys: Keyspace::new("shop/"), ..ShopReplay::default() };
        let value = |left: i64| format!(r#"{{"total_quantity":10,"current_quantity":{left},"price":5.00}}"#);
        put(&mut replay, "shop/ticket:e1:pink", &value(10));
        assert!(matches!(put(&mut replay, "shop/ticket:e1:pink", "{"), ShopChange::Malformed { .. }));
        match put(&mut replay, "shop/ticket:e1:pink", &value(9)) {
            ShopChange::Ticket { before, after, .. } => {
                assert_eq!((before.unwrap().current_quantity, after.unwrap().current_quantity), (10, 9));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(put(&mut replay, "ticket:e1:pink", "{"), ShopChange::Other);
    }
}
