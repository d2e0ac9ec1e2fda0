//! The shop's data, from a seed and the user's catalogue, if there is one: byte for byte the same on every machine.
//!
//! Every user and every event has a random stream of its own, so that a larger shop begins with the smaller one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::catalogue::{ListedEvent, ListedTicket};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types;
use ticketcd_history::Blob;
use ticketcd_history::web_shop::OfferIndex;
use ticketcd_model::records::{EventRecord, Ticket, User};
use ticketcd_model::{Cents, Keyspace, ShopKey};

use super::DatasetError;
use super::vocabulary::{ADJECTIVES, ATTRACTIONS, EVENT_TYPES, FIRST_NAMES, LAST_NAMES, LOCATIONS, NOUNS, TICKET_TYPES};
use crate::shop::json;

/// Words shorter than this are not searched for.
const WORD_LETTERS_MIN: usize = 3;

/// The type or location of an event for which the catalogue gives none. Every event must be in both indexes.
const UNSPECIFIED: &str = "unspecified";

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, with the prefix.
    pub key: Blob,
    /// The value: JSON.
    pub value: Blob,
}

/// A shop's data before the first sale. Cloning shares the entries.
#[derive(Clone, Debug)]
pub struct Dataset {
    pub spec: types::Dataset,
    pub seed: u64,
    pub keys: Keyspace,
    /// All keys with their values, in order of keys.
    pub entries: Arc<[Entry]>,
    /// What the load needs to know of it.
    pub catalogue: Arc<Catalogue>,
}

/// What is on sale, and to whom.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalogue {
    /// Without `weights`, the events are in order of popularity: the first is the hottest.
    pub events: Vec<CatalogueEvent>,
    /// The popularity of each event, if the user has given it.
    pub weights: Vec<f64>,
    /// How many of the last events are scarce ones, which only their crowds order from.
    pub scarce: usize,
    pub users: Vec<String>,
    /// Types of events that occur, in order.
    pub types: Vec<String>,
    /// Locations that occur, in order.
    pub locations: Vec<String>,
    /// Words that find an event, in order.
    pub words: Vec<String>,
}

impl Catalogue {
    /// Every ticket type of every event, in the order in which the history numbers them.
    pub fn offers(&self) -> impl Iterator<Item = Offer<'_>> {
        let events = self.events.iter().enumerate();
        let tickets = events.flat_map(|(position, event)| event.kinds.iter().map(move |ticket| (position, ticket)));
        tickets.zip(0..).map(|((event_position, ticket), index)| Offer {
            index,
            event_position,
            event: &self.events[event_position],
            ticket,
        })
    }

    /// The ticket type with the largest stock. If several have that stock, it is the last of them.
    pub fn most_plentiful(&self) -> Option<Offer<'_>> {
        self.offers().max_by_key(|offer| offer.ticket.total)
    }

    /// The tickets of all events together.
    pub fn stock(&self) -> u64 {
        self.offers().map(|offer| offer.ticket.total.unsigned_abs()).sum()
    }

    /// The ordinary events, and the scarce ones.
    pub fn ordinary_and_scarce(&self) -> (&[CatalogueEvent], &[CatalogueEvent]) {
        self.events.split_at(self.events.len() - self.scarce)
    }
}

/// One ticket type of one event.
#[derive(Clone, Copy, Debug)]
pub struct Offer<'a> {
    pub index: OfferIndex,
    /// The event's position in [`Catalogue::events`].
    pub event_position: usize,
    pub event: &'a CatalogueEvent,
    pub ticket: &'a CatalogueTicket,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogueEvent {
    /// Its id: a UUID.
    pub id: String,
    /// Its name, if the user has chosen it.
    pub listed_name: Option<String>,
    pub kinds: Vec<CatalogueTicket>,
}

/// A ticket type on sale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogueTicket {
    /// Its name, which is a colour in a generated shop.
    pub kind: String,
    pub total: i64,
    pub price: Cents,
}

impl Dataset {
    /// Makes a shop under the prefix of `keys`.
    ///
    /// # Errors
    /// When `spec` is outside the limits of a shop, or its catalogue has not been read.
    pub fn generate(spec: &types::Dataset, seed: u64, keys: &Keyspace) -> Result<Self, DatasetError> {
        spec.check().map_err(|problem| DatasetError::Unsuitable(format!("{}: {}", problem.path, problem.message)))?;
        let mut entries = Vec::new();
        let weights = spec.listing().into_iter().flat_map(|listing| &listing.events).filter_map(|event| event.popularity).collect();
        let mut catalogue = Catalogue { weights, scarce: spec.scarce().events as usize, ..Catalogue::default() };
        let words = if spec.catalogue.is_some() { words_as_typed } else { words };
        for index in 0..spec.users {
            let (name, user) = user(seed, index);
            entries.push(entry(keys.user(&name), &user));
            catalogue.users.push(name);
        }
        // The ids of the events by the key of the index that leads to them.
        let mut indexes: BTreeMap<Blob, Vec<String>> = BTreeMap::new();
        for (event, record) in events(seed, spec)? {
            entries.push(entry(keys.event(&event.id), &record));
            for ticket in &event.kinds {
                let value = Ticket { total_quantity: ticket.total, current_quantity: ticket.total, price: ticket.price };
                entries.push(entry(keys.ticket(&event.id, &ticket.kind), &value));
            }
            let found_by_words = words(&record).into_iter().map(|word| keys.search_text(word));
            for key in found_by_words.chain([keys.search_type(&record.kind), keys.search_location(&record.location)]) {
                indexes.entry(key).or_default().push(event.id.clone());
            }
            catalogue.events.push(event);
        }
        for (key, events) in indexes {
            match keys.parse(key.as_bytes()) {
                Some(ShopKey::SearchType(kind)) => catalogue.types.push(kind.to_owned()),
                Some(ShopKey::SearchLocation(location)) => catalogue.locations.push(location.to_owned()),
                Some(ShopKey::SearchText(word)) => catalogue.words.push(word.to_owned()),
                _ => {}
            }
            entries.push(entry(key, &events));
        }
        entries.sort_unstable_by(|left, right| left.key.cmp(&right.key));
        Ok(Self { spec: spec.clone(), seed, keys: keys.clone(), entries: entries.into(), catalogue: Arc::new(catalogue) })
    }
}

fn entry(key: Blob, value: &impl serde::Serialize) -> Entry {
    Entry { key, value: json(value) }
}

/// The name of a dataset's user. A clean-up recognises users by it, so it must never change for a seed.
pub(super) fn user_name_of(seed: u64, index: u32) -> String {
    user(seed, index).0
}

/// The id of a dataset's event. A clean-up recognises events by it, so it must never change for a seed.
pub(super) fn event_id_of(seed: u64, index: u32) -> String {
    event_id(&mut stream(seed, "dataset/event", index))
}

fn user(seed: u64, index: u32) -> (String, User) {
    let mut random = stream(seed, "dataset/user", index);
    let (first, last) = (pick(&mut random, &FIRST_NAMES), pick(&mut random, &LAST_NAMES));
    // The number makes it unique.
    let name = format!("{}.{}{}", first.to_lowercase(), last.to_lowercase(), index + 1);
    let user = User {
        name: format!("{first} {last}"),
        email: format!("{name}@example.org"),
        password: format!("{:016x}", random.next_u64()),
        role: "customer".to_owned(),
    };
    (name, user)
}

fn events(seed: u64, spec: &types::Dataset) -> Result<Vec<(CatalogueEvent, EventRecord)>, DatasetError> {
    if let Some(file) = &spec.catalogue {
        let unread = || DatasetError::Unsuitable(format!("the catalogue {} has not been read", file.path.display()));
        return Ok((0..).zip(&spec.listing().ok_or_else(unread)?.events).map(|(index, event)| listed_event(seed, index, event)).collect());
    }
    let prices = spec.price.map(types::Prices::in_cents).transpose().map_err(|problem| DatasetError::Unsuitable(problem.message))?;
    let scarce = spec.scarce();
    let event = |index| generated_event(seed, index, if index < spec.events { spec } else { &scarce }, prices.as_ref());
    Ok((0..spec.events + scarce.events).map(event).collect())
}

fn event_id(random: &mut ChaCha8Rng) -> String {
    let mut id = [0; 16];
    random.fill_bytes(&mut id);
    uuid::Builder::from_random_bytes(id).into_uuid().to_string()
}

fn listed_event(seed: u64, index: u32, event: &ListedEvent) -> (CatalogueEvent, EventRecord) {
    let ListedEvent { name, location, kind, date, tickets, .. } = event.clone();
    let on_sale =
        |ListedTicket { kind, price_cents, quantity }| CatalogueTicket { kind, total: quantity.into(), price: Cents(price_cents) };
    let kinds: Vec<_> = tickets.into_iter().map(on_sale).collect();
    let [location, kind] = [location, kind].map(|text| text.unwrap_or_else(|| UNSPECIFIED.to_owned()));
    let current_quantity = kinds.iter().map(|ticket| ticket.total).sum();
    let record = EventRecord { name, description: String::new(), location, kind, date: date.unwrap_or_default(), current_quantity };
    (CatalogueEvent { id: event_id_of(seed, index), listed_name: Some(event.name.clone()), kinds }, record)
}

fn generated_event(seed: u64, index: u32, spec: &types::Dataset, cents: Option<&RangeInclusive<i64>>) -> (CatalogueEvent, EventRecord) {
    let mut random = stream(seed, "dataset/event", index);
    let id = event_id(&mut random);
    let kind = pick(&mut random, &EVENT_TYPES).to_owned();
    let location = pick(&mut random, &LOCATIONS).to_owned();
    let (adjective, noun) = (pick(&mut random, &ADJECTIVES), pick(&mut random, &NOUNS));
    let (one, other) = (pick(&mut random, &ATTRACTIONS), pick(&mut random, &ATTRACTIONS));
    let date = date(&mut random);
    let mut tickets: Vec<_> =
        TICKET_TYPES.iter().take(usize::from(spec.ticket_types)).map(|kind| ticket(&mut random, kind, spec.stock)).collect();
    // The stock has been sampled anyway, so that an exact total changes nothing else about the shop of a seed.
    for (position, ticket) in (0..).zip(&mut tickets) {
        ticket.total = spec.tickets_of(index, position).map_or(ticket.total, i64::from);
    }
    // These prices are sampled last, so that setting them changes nothing else about the shop of a seed.
    if let Some(cents) = cents {
        tickets.iter_mut().for_each(|ticket| ticket.price = Cents(random.random_range(cents.clone())));
    }
    let record = EventRecord {
        name: format!("The {adjective} {noun}"),
        description: format!("An evening of {one} and {other} in {location}"),
        location,
        kind,
        date,
        current_quantity: tickets.iter().map(|ticket| ticket.total).sum(),
    };
    (CatalogueEvent { id, listed_name: None, kinds: tickets }, record)
}

fn ticket(random: &mut ChaCha8Rng, kind: &str, stock: types::Stock) -> CatalogueTicket {
    let total = i64::from(random.random_range(stock.min..=stock.max));
    // From 5.00 to 250.00, in steps of ten cents.
    let price = Cents(i64::from(random.random_range(50_u32..=2_500)) * 10);
    CatalogueTicket { kind: kind.to_owned(), total, price }
}

/// `DD-MM-YYYY HH:MM`, in the years after the shop opens. The 28th is the last day that every month has.
fn date(random: &mut ChaCha8Rng) -> String {
    let day = random.random_range(1_u32..=28);
    let month = random.random_range(1_u32..=12);
    let year = random.random_range(2027_u32..=2029);
    let hour = random.random_range(14_u32..=21);
    let minute = 15 * random.random_range(0_u32..=3);
    format!("{day:02}-{month:02}-{year} {hour:02}:{minute:02}")
}

/// The words an event is found by: those of its name and its description, each once, in lower case.
fn words(event: &EventRecord) -> BTreeSet<String> {
    let text = format!("{} {}", event.name, event.description).to_lowercase();
    let long_enough = |word: &&str| word.chars().count() >= WORD_LETTERS_MIN;
    text.split(|letter: char| !letter.is_alphanumeric()).filter(long_enough).map(str::to_owned).collect()
}

/// The same, and every word of the name as it is written, so that a search for "U2" or "AC/DC" finds its event.
fn words_as_typed(event: &EventRecord) -> BTreeSet<String> {
    event.name.to_lowercase().split_whitespace().map(str::to_owned).chain(words(event)).collect()
}

/// One of a list. The range is of a fixed width, so that every machine samples the same values.
fn pick(random: &mut ChaCha8Rng, list: &[&'static str]) -> &'static str {
    list[random.random_range(0..list.len() as u32) as usize]
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};
    use ticketcd_history::blob::to_hex;

    use super::*;

    fn small(users: u32, events: u32) -> types::Dataset {
        types::Dataset { users, events, ..types::Dataset::default() }
    }

    fn fingerprint(dataset: &Dataset) -> String {
        let mut hash = Sha256::new();
        for entry in dataset.entries.iter() {
            hash.update(entry.key.as_bytes());
            hash.update([0]);
            hash.update(entry.value.as_bytes());
            hash.update([0]);
        }
        to_hex(&hash.finalize()[..8])
    }

    #[test]
    fn a_seed_always_makes_the_same_bytes() {
        let keys = Keyspace::new("shop/");
        let one = Dataset::generate(&small(20, 5), 7, &keys).unwrap();
        let other = Dataset::generate(&small(20, 5), 7, &keys).unwrap();
        assert_eq!(one.entries, other.entries);
        assert_eq!(fingerprint(&one), "b48357d571b4ea5a", "the dataset of an old seed has changed");
        let third = Dataset::generate(&small(20, 5), 8, &keys).unwrap();
        assert_ne!(fingerprint(&one), fingerprint(&third));
    }

    #[test]
    fn a_larger_shop_begins_with_the_smaller_one() {
        let keys = Keyspace::default();
        let small_shop = Dataset::generate(&small(10, 3), 1, &keys).unwrap();
        let large_shop = Dataset::generate(&small(20, 9), 1, &keys).unwrap();
        assert_eq!(small_shop.catalogue.users[..], large_shop.catalogue.users[..10]);
        assert_eq!(small_shop.catalogue.events[..], large_shop.catalogue.events[..3]);
    }

    #[test]
    fn a_price_changes_nothing_but_the_prices() {
        let events =
            |price| Dataset::generate(&types::Dataset { price, ..small(1, 9) }, 1, &Keyspace::default()).unwrap().catalogue.events.clone();
        let mut expected = events(None);
        expected.iter_mut().flat_map(|event| &mut event.kinds).for_each(|ticket| ticket.price = Cents(1_999));
        assert_eq!(events(Some(types::Prices { min: 19.99, max: 19.99 })), expected);
        let tickets = events(Some(types::Prices { min: 1.0, max: 1.01 })).into_iter().flat_map(|event| event.kinds);
        assert_eq!(tickets.map(|ticket| ticket.price.0).collect::<BTreeSet<_>>(), [100, 101].into());
    }

    #[test]
    fn an_exact_total_is_divided_evenly_and_changes_nothing_but_the_stock() {
        let events = |spec: &types::Dataset| Dataset::generate(spec, 1, &Keyspace::default()).unwrap().catalogue.events.clone();
        let prices = |events: &[CatalogueEvent]| Vec::from_iter(events.iter().flat_map(|event| &event.kinds).map(|ticket| ticket.price));
        for (tickets, expected) in [(1_234, [412, 411, 411]), (9, [3, 3, 3]), (5, [2, 2, 1]), (2, [1, 1, 0])] {
            let exact = events(&types::Dataset { tickets: Some(tickets), ..small(1, 3) });
            let totals: Vec<i64> = exact.iter().map(|event| event.kinds.iter().map(|ticket| ticket.total).sum()).collect();
            assert_eq!(totals, expected);
            assert_eq!(prices(&exact), prices(&events(&small(1, 3))));
        }
    }

    #[test]
    fn counters_and_indexes_add_up() {
        let keys = Keyspace::new("p/");
        let dataset = Dataset::generate(&small(50, 30), 3, &keys).unwrap();
        let value = |key: &Blob| dataset.entries.iter().find(|entry| entry.key == *key).unwrap().value.clone();
        for event in &dataset.catalogue.events {
            let record: EventRecord = serde_json::from_slice(value(&keys.event(&event.id)).as_bytes()).unwrap();
            assert_eq!(record.current_quantity, event.kinds.iter().map(|ticket| ticket.total).sum::<i64>());
            for word in words(&record) {
                let found: Vec<String> = serde_json::from_slice(value(&keys.search_text(&word)).as_bytes()).unwrap();
                assert!(found.contains(&event.id));
            }
            let found: Vec<String> = serde_json::from_slice(value(&keys.search_type(&record.kind)).as_bytes()).unwrap();
            assert!(found.contains(&event.id));
        }
        let known = |entry: &Entry| !matches!(keys.parse(entry.key.as_bytes()), None | Some(ShopKey::Other(_)));
        assert!(dataset.entries.iter().all(known));
        assert!(dataset.entries.windows(2).all(|pair| pair[0].key < pair[1].key), "keys are unique and in order");
    }

    #[test]
    fn a_shop_that_cannot_be_is_refused() {
        let keys = Keyspace::default();
        let indexes_too_long = types::Dataset { ticket_types: 1, ..small(1, 40_000) };
        for spec in [indexes_too_long, small(0, 1), small(1, 0), types::Dataset { ticket_types: 13, ..small(1, 1) }] {
            assert!(Dataset::generate(&spec, 1, &keys).is_err());
        }
    }
}
