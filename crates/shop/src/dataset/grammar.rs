//! The names and values of the keys that ticketcd writes to an existing cluster.
//!
//! A clean-up removes nothing that is not described here. Never drop or narrow a rule, because data from earlier releases must stay
//! removable. `no_workload_harms_the_neighbour` and `every_strategy_is_cleaned_up_completely` fail if a rule is missing.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ticketcd_history::Blob;
use ticketcd_model::records::{EventRecord, Ticket, User};
use ticketcd_model::{Keyspace, ShopKey};

use super::marker::Marker;
use super::run_marker::RunMarker;
use super::vocabulary::{FIRST_NAMES, LAST_NAMES};
use crate::shop::SCRIPT_STAMPS;

/// What the part of a key after the prefix says about who wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name<'key> {
    /// No other application would choose this name.
    Distinctive,
    /// A lock, a candidate or a session, named after this lease. All users of etcd name them like that, so the lease decides.
    OfLease(i64),
    /// A name such as `00000042`, which another application could choose too. Its value must be a workload's.
    Common,
    /// The same for an Event object of the `kubernetes` workload, which is attached to a lease.
    CommonWithLease,
    /// The dataset's marker, if it has the value of one.
    Marker,
    /// The run's marker, if it has the value of one.
    RunMarker,
    /// It shows that a purchase script wrote the key with this name, if both have the same `mod_revision`.
    ScriptStamp(&'key str),
    /// A user whose name the generator could have chosen, with its position in the dataset.
    User { name: &'key str, index: u32 },
    /// The record of the event with this id.
    Event(&'key str),
    /// A ticket type of the event with this id.
    Ticket(&'key str),
    /// A purchase, seat, shard, reservation or lock of the event with this id.
    Sale(&'key str),
    /// An entry of the search index.
    Search,
}

impl<'key> Name<'key> {
    /// Returns `None` if ticketcd never writes this key for the prefix.
    pub(super) fn of(key: &'key Blob, keys: &Keyspace) -> Option<Self> {
        Self::parse(key.as_bytes().strip_prefix(keys.prefix().as_bytes())?)
    }

    /// Returns `None` if ticketcd never writes a key with this name.
    pub(super) fn parse(name: &'key [u8]) -> Option<Self> {
        // Some keys of the `api` workload end in a byte that is not text.
        if let Some(shared) = name.strip_suffix(b"\xff") {
            return matches(str::from_utf8(shared).ok()?, "~api/shared/#").then_some(Self::Distinctive);
        }
        let name = str::from_utf8(name).ok()?;
        let is_any = |patterns: &[&str]| patterns.iter().any(|pattern| matches(name, pattern));
        if is_any(&COMMON) {
            Some(Self::Common)
        } else if is_any(&DISTINCTIVE) {
            Some(Self::Distinctive)
        } else if is_any(&["registry/events/namespace-#/#-#"]) {
            Some(Self::CommonWithLease)
        } else if is_any(&OF_LEASE) {
            i64::from_str_radix(name.rsplit_once('/')?.1, 16).ok().map(Self::OfLease)
        } else if let Some(stamped) = name.strip_prefix(SCRIPT_STAMPS) {
            Some(Self::ScriptStamp(stamped))
        } else {
            Self::of_shop(name)
        }
    }

    fn of_shop(name: &'key str) -> Option<Self> {
        let sale = |event| is_event_id(event).then_some(Self::Sale(event));
        match Keyspace::default().parse(name.as_bytes())? {
            ShopKey::Meta("dataset") => Some(Self::Marker),
            ShopKey::Meta("run") => Some(Self::RunMarker),
            ShopKey::User(name) => user_index(name).map(|index| Self::User { name, index }),
            ShopKey::Event(event) => is_event_id(event).then_some(Self::Event(event)),
            ShopKey::Ticket { event, .. } => is_event_id(event).then_some(Self::Ticket(event)),
            ShopKey::Purchase { user, event } => user_index(user).and(sale(event)),
            ShopKey::Hold { event, .. }
            | ShopKey::HoldAlive { event, .. }
            | ShopKey::Shard { event, .. }
            | ShopKey::Seat { event, .. }
            | ShopKey::Hall { event, .. } => sale(event),
            ShopKey::Lock(lock) => lock.split_once('/').filter(|(_, lease)| matches(lease, "%")).and_then(|(event, _)| sale(event)),
            ShopKey::SearchType(_) | ShopKey::SearchLocation(_) | ShopKey::SearchText(_) => Some(Self::Search),
            ShopKey::Meta(_) | ShopKey::Other(_) => None,
        }
    }

    /// Whether ticketcd ever attaches such a key to a lease.
    pub(super) fn may_have_lease(self) -> bool {
        matches!(self, Self::Distinctive | Self::OfLease(_) | Self::CommonWithLease | Self::Sale(_))
    }

    /// Whether ticketcd could have written this value to a key with this name. `has_event` says which events belong to the dataset.
    pub(super) fn fits(self, value: &[u8], has_event: impl Fn(&str) -> bool) -> bool {
        match self {
            Self::Common | Self::CommonWithLease => is_unique_value(value),
            Self::Marker => serde_json::from_slice::<Marker>(value).is_ok(),
            Self::RunMarker => serde_json::from_slice::<RunMarker>(value).is_ok(),
            Self::User { name, .. } => serde_json::from_slice::<User>(value)
                .is_ok_and(|user| user.email.strip_suffix("@example.org") == Some(name) && matches(&user.password, "%")),
            Self::Event(_) => serde_json::from_slice::<EventRecord>(value).is_ok(),
            Self::Ticket(_) => serde_json::from_slice::<Ticket>(value).is_ok(),
            Self::Search => serde_json::from_slice::<Vec<&str>>(value)
                .is_ok_and(|events| !events.is_empty() && events.iter().all(|event| is_event_id(event) && has_event(event))),
            Self::Distinctive | Self::OfLease(_) | Self::ScriptStamp(_) | Self::Sale(_) => true,
        }
    }
}

/// The keys of `kv`, `coordination` and `kubernetes` whose names are not distinctive. See [`matches`] for the patterns.
const COMMON: [&str; 3] = ["#", "guarded#", "registry/pods/namespace-#/#-#"];

const OF_LEASE: [&str; 3] = ["mutex#/%", "election#/%", "session/%"];

const DISTINCTIVE: [&str; 12] = [
    // The `kv` workload
    "lease/#/renewed/%",
    "lease/#/expiring/%",
    // The `kubernetes` workload
    "registry/pods/namespace-#/seeded-#",
    // The `api` workload
    "~api/shared/#",
    "~api/shared/#\0",
    "~api/shared/#/x",
    "~api/large/#",
    "~api/lease/%/#",
    // The shop's range compares
    "meta:guard:#",
    // The barrier at the end of a run
    "meta:barrier:*:m#",
    "meta:barrier:*:m#:#",
    // The trial write on a store that is not etcd
    "meta:probe",
];

/// In a pattern, `#` stands for decimal digits, `%` for hexadecimal ones, and `*` for lowercase letters and digits.
fn matches(text: &str, pattern: &str) -> bool {
    let mut rest = text.as_bytes();
    for symbol in pattern.bytes() {
        let count = |is_allowed: fn(u8) -> bool| rest.iter().take_while(|byte| is_allowed(**byte)).count();
        let length = match symbol {
            b'#' => count(|byte| byte.is_ascii_digit()),
            b'%' => count(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')),
            b'*' => count(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z')),
            literal => usize::from(rest.first() == Some(&literal)),
        };
        if length == 0 {
            return false;
        }
        rest = &rest[length..];
    }
    rest.is_empty()
}

fn is_event_id(text: &str) -> bool {
    text.len() == 36 && matches(text, "%-%-4%-%-%")
}

/// The position in the dataset of a user such as `ada.allen1`.
fn user_index(name: &str) -> Option<u32> {
    let (first, rest) = name.split_once('.')?;
    let (last, number) = rest.split_at(rest.find(|letter: char| letter.is_ascii_digit())?);
    let is_among = |names: &[&str], name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if !is_among(&FIRST_NAMES, first) || !is_among(&LAST_NAMES, last) {
        return None;
    }
    number.parse::<u32>().ok()?.checked_sub(1)
}

/// Whether this is a value of the load's `Values`: a counter and a worker's number in base64, followed by the alphabet over and over.
fn is_unique_value(value: &[u8]) -> bool {
    const WORKER_BITS: u32 = 17;
    const WORKER_MAX: u64 = (1 << WORKER_BITS) - 1;
    const CONVINCING_PADDING_BYTES: usize = 8;
    const WRITES_MAX: u64 = 1 << 34;

    let Some((id, padding)) = value.split_at_checked(8) else { return false };
    let Ok(id) = URL_SAFE_NO_PAD.decode(id) else { return false };
    if !padding.chunks(26).all(|letters| b"abcdefghijklmnopqrstuvwxyz".starts_with(letters)) {
        return false;
    }
    // Any word of eight letters is base64 too, but it would stand for far more writes than a run can make. Workers are numbered from
    // either end, and each writes about as much as those before it.
    let id = id.into_iter().fold(0, |id, byte| id << 8 | u64::from(byte));
    let worker = id & WORKER_MAX;
    let writes = (id >> WORKER_BITS) * (worker.min(WORKER_MAX - worker) + 1);
    padding.len() >= CONVINCING_PADDING_BYTES || (1..=WRITES_MAX).contains(&writes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_only_resemble_ours_are_not_recognised() {
        let names = ["", "balancer/leader", "0001x", "user:alice", "user:john.smith1", "event:1", "lock:x", "meta:version", "session/ann"];
        for name in names.into_iter().chain(["registry/pods/default/web-1", "registry/pods/namespace-1/web-1", "~api/shared/001/y"]) {
            assert_eq!(Name::parse(name.as_bytes()), None, "{name}");
        }
    }

    /// These keys exist only for a moment, or only after a failure, so no test on a cluster would notice a missing rule.
    #[test]
    fn short_lived_keys_are_recognised() {
        let names = ["meta:probe", "meta:barrier:rmjfq1x3k:m2:1"];
        for name in
            names.into_iter().chain(["~api/large/11", "~api/lease/4a0f/7", "lease/0/expiring/00ff", "election3/4a0f", "mutex0/4a0f"])
        {
            assert!(Name::parse(name.as_bytes()).is_some(), "{name}");
        }
    }

    #[test]
    fn ordinary_values_are_not_taken_for_those_of_a_workload() {
        for value in ["", "1", "password", "Accepted", "12345678", "AAAAAAAA", "AAAAA___ and more", r#"{"id":42}"#] {
            assert!(!is_unique_value(value.as_bytes()), "{value}");
        }
        for value in ["AAAAA___", "AAAAAgAB", "AAAAA___abc", "zzzzzzzzabcdefghijklmnopqrstuvwxyzab"] {
            assert!(is_unique_value(value.as_bytes()), "{value}");
        }
    }
}
