//! The keys of the shop: how they are built and parsed.

use std::borrow::Cow;
use std::fmt::{Display, Write as _};

use ticketcd_history::Blob;
use ticketcd_history::request::Range;
pub use ticketcd_history::request::prefix_end;

/// Room for a key with a user and an event, so that building it allocates once.
const USUAL_KEY_BYTES: usize = 96;

/// The key space of one shop. Every key begins with its prefix, which may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keyspace {
    prefix: Box<str>,
}

/// A parsed key of the shop. The parts borrow from the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ShopKey<'key> {
    /// `user:{username}`
    User(&'key str),
    /// `event:{id}`
    Event(&'key str),
    /// `ticket:{event}:{type}`, where the type may contain colons
    Ticket { event: &'key str, kind: &'key str },
    /// `purchase:{username}:{event}`
    Purchase { user: &'key str, event: &'key str },
    /// `search:type:{type}`
    SearchType(&'key str),
    /// `search:location:{location}`
    SearchLocation(&'key str),
    /// `search:text:{word}`
    SearchText(&'key str),
    /// `hold:record:{event}:{order id}`, a reservation that is not paid yet
    Hold { event: &'key str, order: &'key str },
    /// `hold:alive:{event}:{order id}`: it is attached to the lease of a reservation and expires with it
    HoldAlive { event: &'key str, order: &'key str },
    /// `lock:…`
    Lock(&'key str),
    /// `shard:{event}:{type}:{number}`, a part of a hot ticket's stock, numbered from 0
    Shard { event: &'key str, kind: &'key str, number: u32 },
    /// `seat:{event}:{type}:{number}`, a seat that is taken, numbered from 1
    Seat { event: &'key str, kind: SeatKind<'key>, number: u32 },
    /// `meta:hall:{event}:{type}`, which exists while a ticket type is sold by seat
    Hall { event: &'key str, kind: &'key str },
    /// `meta:…`: data of the tool itself
    Meta(&'key str),
    /// Under the prefix, but not a key of the shop
    Other(&'key str),
}

/// A ticket type as it is written in a seat's key. Its colons are doubled there, so that the range of the seats of "Entry 19" does not
/// include those of "Entry 19:00".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SeatKind<'key>(&'key str);

impl<'key> SeatKind<'key> {
    pub fn name(self) -> Cow<'key, str> {
        if self.0.contains(':') { self.0.replace("::", ":").into() } else { self.0.into() }
    }
}

impl Keyspace {
    /// The key space under `prefix`, which may be empty.
    pub fn new(prefix: impl Into<Box<str>>) -> Self {
        Self { prefix: prefix.into() }
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// A read of every key below the prefix.
    pub fn everything(&self) -> Range {
        let prefix = self.prefix.as_bytes();
        let key = if prefix.is_empty() { Blob::from(&[0_u8][..]) } else { prefix.into() };
        Range { key, range_end: prefix_end(prefix), ..Range::default() }
    }

    pub fn user(&self, name: impl Display) -> Blob {
        self.key(format_args!("user:{name}"))
    }

    pub fn event(&self, event: impl Display) -> Blob {
        self.key(format_args!("event:{event}"))
    }

    pub fn ticket(&self, event: impl Display, kind: impl Display) -> Blob {
        self.key(format_args!("ticket:{event}:{kind}"))
    }

    /// `ticket:{event}:`, the prefix of all tickets of an event
    pub fn tickets_of(&self, event: impl Display) -> Blob {
        self.key(format_args!("ticket:{event}:"))
    }

    pub fn purchase(&self, user: impl Display, event: impl Display) -> Blob {
        self.key(format_args!("purchase:{user}:{event}"))
    }

    /// `purchase:{username}:`, the prefix of all purchases of a user
    pub fn purchases_of(&self, user: impl Display) -> Blob {
        self.key(format_args!("purchase:{user}:"))
    }

    pub fn search_type(&self, kind: impl Display) -> Blob {
        self.key(format_args!("search:type:{kind}"))
    }

    pub fn search_location(&self, location: impl Display) -> Blob {
        self.key(format_args!("search:location:{location}"))
    }

    pub fn search_text(&self, word: impl Display) -> Blob {
        self.key(format_args!("search:text:{word}"))
    }

    /// `hold:record:{event}:{order id}`: the key that lists the tickets of a reservation
    pub fn hold(&self, event: impl Display, order: impl Display) -> Blob {
        self.key(format_args!("hold:record:{event}:{order}"))
    }

    /// `hold:record:{event}:`, the prefix of all reservations of an event, or of all events if `event` is `None`
    pub fn holds_of(&self, event: Option<&str>) -> Blob {
        match event {
            Some(event) => self.key(format_args!("hold:record:{event}:")),
            None => self.key("hold:record:"),
        }
    }

    /// `hold:alive:`, the prefix of the keys that carry the leases of reservations
    pub fn holds_alive(&self) -> Blob {
        self.key("hold:alive:")
    }

    /// `hold:alive:{event}:{order id}`: the key that carries the lease of a reservation
    pub fn hold_alive(&self, event: impl Display, order: impl Display) -> Blob {
        self.key(format_args!("hold:alive:{event}:{order}"))
    }

    /// `lock:{event}`, the name of an event's lock: etcd appends `/` and the lease
    pub fn lock(&self, event: impl Display) -> Blob {
        self.key(format_args!("lock:{event}"))
    }

    pub fn shard(&self, event: impl Display, kind: impl Display, number: u32) -> Blob {
        self.key(format_args!("shard:{event}:{kind}:{number:03}"))
    }

    /// `shard:{event}:`, the prefix of all shards of an event
    pub fn shards_of(&self, event: impl Display) -> Blob {
        self.key(format_args!("shard:{event}:"))
    }

    /// `shard:{event}:{type}:`, the prefix of all shards of a ticket, and of any ticket whose type begins with `{type}:`
    pub fn shards_of_ticket(&self, event: impl Display, kind: impl Display) -> Blob {
        self.key(format_args!("shard:{event}:{kind}:"))
    }

    /// `seat:{event}:{type}:{number}`. The number is padded with zeros, so that the keys are in the order of the seats.
    pub fn seat(&self, event: impl Display, kind: &str, number: u32) -> Blob {
        self.key(format_args!("seat:{event}:{}:{number:010}", kind.replace(':', "::")))
    }

    /// A read of the taken seats of a ticket type that have these numbers.
    pub fn seats(&self, event: &str, kind: &str, numbers: std::ops::Range<u32>) -> Range {
        Range { key: self.seat(event, kind, numbers.start), range_end: self.seat(event, kind, numbers.end), ..Range::default() }
    }

    /// A read that counts all taken seats of a ticket type. etcd walks its index for them, but loads no value.
    pub fn count_seats(&self, event: &str, kind: &str) -> Range {
        Range { count_only: true, ..self.seats(event, kind, 0..u32::MAX) }
    }

    pub fn hall(&self, event: impl Display, kind: impl Display) -> Blob {
        self.key(format_args!("meta:hall:{event}:{kind}"))
    }

    /// `meta:hall:{event}:`, the prefix of all halls of an event, or of all events if `event` is `None`
    pub fn halls_of(&self, event: Option<&str>) -> Blob {
        match event {
            Some(event) => self.hall(event, ""),
            None => self.key("meta:hall:"),
        }
    }

    /// `meta:{name}`: data of the tool itself
    pub fn meta(&self, name: impl Display) -> Blob {
        self.key(format_args!("meta:{name}"))
    }

    /// Builds a key by appending `rest` to the prefix. For example, `key("purchase:")` is the prefix of all purchases.
    pub fn key(&self, rest: impl Display) -> Blob {
        let mut key = String::with_capacity(self.prefix.len() + USUAL_KEY_BYTES);
        key.push_str(&self.prefix);
        // Writing to a string does not fail.
        let _ = write!(key, "{rest}");
        key.into()
    }

    /// Parses a key. `None` if it is not under the prefix or not text.
    pub fn parse<'key>(&self, key: &'key [u8]) -> Option<ShopKey<'key>> {
        let key = std::str::from_utf8(key).ok()?;
        // Most runs have no prefix, and even comparing with an empty prefix costs a function call.
        let rest = if self.prefix.is_empty() { key } else { key.strip_prefix(&*self.prefix)? };
        Some(shop_key(rest).unwrap_or(ShopKey::Other(rest)))
    }
}

/// Parses what follows the prefix.
fn shop_key(rest: &str) -> Option<ShopKey<'_>> {
    // Millions of keys are parsed, and they are short, so scanning their bytes is faster than the general search of `split_once`.
    let at_first_colon = |text| around(text, text.bytes().position(|byte| byte == b':')?);
    let (family, name) = at_first_colon(rest).unwrap_or((rest, ""));
    let name_at_last_colon = || around(name, name.bytes().rposition(|byte| byte == b':')?);
    match family {
        "user" => Some(ShopKey::User(name)),
        // The original TickETCD stores the options of its web forms in these two keys.
        "event" if matches!(name, "types" | "locations") => None,
        "event" => Some(ShopKey::Event(name)),
        "ticket" => at_first_colon(name).map(|(event, kind)| ShopKey::Ticket { event, kind }),
        // Event ids never contain a colon, but the original's user names may.
        "purchase" => name_at_last_colon().map(|(user, event)| ShopKey::Purchase { user, event }),
        "search" => match name.split_once(':')? {
            ("type", kind) => Some(ShopKey::SearchType(kind)),
            ("location", location) => Some(ShopKey::SearchLocation(location)),
            ("text", word) => Some(ShopKey::SearchText(word)),
            _ => None,
        },
        "hold" => match name.split_once(':')? {
            ("record", name) => name.rsplit_once(':').map(|(event, order)| ShopKey::Hold { event, order }),
            ("alive", name) => name.rsplit_once(':').map(|(event, order)| ShopKey::HoldAlive { event, order }),
            _ => None,
        },
        "lock" => Some(ShopKey::Lock(name)),
        "shard" => {
            let (ticket, number) = name_at_last_colon()?;
            let (event, kind) = at_first_colon(ticket)?;
            Some(ShopKey::Shard { event, kind, number: number.parse().ok()? })
        }
        "seat" => {
            let (ticket, number) = name_at_last_colon()?;
            if number.len() != 10 {
                return None;
            }
            let (event, kind) = at_first_colon(ticket)?;
            Some(ShopKey::Seat { event, kind: SeatKind(kind), number: number.parse().ok()? })
        }
        "meta" => match name.strip_prefix("hall:").and_then(at_first_colon) {
            Some((event, kind)) => Some(ShopKey::Hall { event, kind }),
            None => Some(ShopKey::Meta(name)),
        },
        _ => None,
    }
}

/// Splits `text` into the parts before and after the byte at index `place`.
fn around(text: &str, place: usize) -> Option<(&str, &str)> {
    Some((text.get(..place)?, text.get(place + 1..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_of_a_halls_seats_contains_no_seat_of_another_ticket_type() {
        let keys = Keyspace::new("shop/");
        let kinds = ["Entry 19", "Entry 19:00", "Entry 19:", "Entry 19:0000000001", "Entry 190", "Entry 19::0"];
        for kind in kinds {
            let Range { key: first, range_end, .. } = keys.count_seats("e-1", kind);
            for (other, number) in kinds.into_iter().flat_map(|other| [(other, 1), (other, 1_000_000_000)]) {
                let seat = keys.seat("e-1", other, number);
                assert_eq!(first <= seat && seat < range_end, other == kind, "{} among the seats of {kind}", seat.to_text());
                let Some(ShopKey::Seat { event, kind, number: parsed }) = keys.parse(seat.as_bytes()) else { panic!("{seat:?}") };
                assert_eq!((event, &*kind.name(), parsed), ("e-1", other, number));
            }
            assert_eq!(keys.parse(keys.hall("e-1", kind).as_bytes()), Some(ShopKey::Hall { event: "e-1", kind }));
        }
    }

    #[test]
    fn keys_are_taken_apart_as_they_were_built() {
        let keys = Keyspace::new("shop/");
        assert_eq!(keys.parse(keys.user("ann").as_bytes()), Some(ShopKey::User("ann")));
        assert_eq!(keys.parse(keys.ticket("e-1", "pink").as_bytes()), Some(ShopKey::Ticket { event: "e-1", kind: "pink" }));
        let (event, kind) = ("e-1", "Entry: 19:30");
        assert_eq!(keys.parse(keys.ticket(event, kind).as_bytes()), Some(ShopKey::Ticket { event, kind }));
        assert_eq!(keys.parse(keys.shard(event, kind, 7).as_bytes()), Some(ShopKey::Shard { event, kind, number: 7 }));
        let odd = keys.purchase("a:b", "e-1");
        assert_eq!(keys.parse(odd.as_bytes()), Some(ShopKey::Purchase { user: "a:b", event: "e-1" }));
        assert_eq!(keys.parse(b"event:1"), None);
        assert_eq!(keys.parse(keys.hold("e-1", "r1-2-3").as_bytes()), Some(ShopKey::Hold { event: "e-1", order: "r1-2-3" }));
        assert_eq!(keys.parse(keys.hold_alive("e-1", "r1-2-3").as_bytes()), Some(ShopKey::HoldAlive { event: "e-1", order: "r1-2-3" }));
        assert_eq!(keys.parse(keys.shard("e-1", "pink", 7).as_bytes()), Some(ShopKey::Shard { event: "e-1", kind: "pink", number: 7 }));
        assert_eq!(keys.parse(b"shop/shard:e-1"), Some(ShopKey::Other("shard:e-1")));
        assert_eq!(keys.parse(b"shop/lock:e-1/6b5c"), Some(ShopKey::Lock("e-1/6b5c")));
        assert_eq!(keys.parse(keys.search_text("rock:n").as_bytes()), Some(ShopKey::SearchText("rock:n")));
    }
}
