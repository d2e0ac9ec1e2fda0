//! Decides which keys under a prefix ticketcd wrote. etcd does not record who wrote a key, and a prefix such as `/` or `load` also matches
//! other applications' keys, so a key is ours only if its name is in the [grammar](super::grammar) and the evidence for that name holds.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashSet;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::record::LeaseTag;
use ticketcd_history::request::{KeyValue, Range, get, scan};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::generate::{event_id_of, user_name_of};
use super::grammar::Name;
use super::marker::Marker;
use super::{DatasetError, Seeder};

/// The size of values is unknown until some have been read, so reads start small and grow while their responses stay small.
const FIRST_READ_KEYS: usize = 16;
const READ_KEYS_MAX: usize = 256;
const READ_BYTES: usize = 4 << 20;
/// The users among which a shop without a marker is looked for.
const USERS_SEARCHED: i64 = 1_000;
/// These bound the memory that a forged marker or a prefix with countless folders can take.
const EVENTS_MAX: u32 = 1 << 20;
const LOOK_UPS_REMEMBERED: usize = 1_000;

/// The prefixes whose keys and leases are meant.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) keys: &'a Keyspace,
    /// Whether the prefixes one level below count too, as `ticketcd/rmjfq1x3k/` does for `ticketcd/`.
    has_folders: bool,
}

impl<'a> Scope<'a> {
    pub(super) fn exactly(keys: &'a Keyspace) -> Self {
        Self { keys, has_folders: false }
    }

    /// Only a prefix that ends in a slash has folders, because `testing/` is not below `test`.
    pub(super) fn with_folders(keys: &'a Keyspace) -> Self {
        Self { keys, has_folders: keys.prefix().ends_with('/') }
    }

    /// The start of a key, up to and including the first slash after the prefix.
    pub(super) fn folder<'key>(&self, key: &'key [u8]) -> Option<&'key [u8]> {
        if !self.has_folders {
            return None;
        }
        let length = self.keys.prefix().len();
        let slash = key.get(length..)?.iter().position(|byte| *byte == b'/')?;
        key.get(..=length + slash)
    }

    /// Splits a key into the prefix of the run that may have written it, and its name. Returns `None` for a foreign name.
    fn split<'key>(&self, key: &'key Blob) -> Option<(&'key str, Name<'key>)> {
        let key = key.as_bytes();
        let split_at = |length: usize| Some((str::from_utf8(&key[..length]).ok()?, Name::parse(&key[length..])?));
        if !key.starts_with(self.keys.prefix().as_bytes()) {
            return None;
        }
        split_at(self.keys.prefix().len()).or_else(|| split_at(self.folder(key)?.len()))
    }

    /// Whether ticketcd attaches keys with this name to its leases.
    pub(super) fn may_have_lease(&self, key: &Blob) -> bool {
        self.split(key).is_some_and(|(_, name)| name.may_have_lease())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Ticketcd,
    /// The key is ours, and it is the evidence for a dataset's other keys.
    Marker,
    Foreign,
    /// The key was deleted before its value could be read.
    Nobody,
}

/// What shows that ticketcd wrote a shop under a prefix.
enum Shop {
    /// The marker's seed determines the name of every user and the id of every event.
    Marked { seed: u64, users: u32, events: FxHashSet<String>, created: Revision },
    /// A generated user. Earlier releases removed keys in their order, so an interrupted clean-up may have left users but no marker.
    Unmarked,
}

impl Shop {
    fn has_event(&self, id: &str) -> bool {
        match self {
            Self::Marked { events, .. } => events.contains(id),
            Self::Unmarked => true,
        }
    }

    /// The marker is written first, so it says nothing about older keys.
    fn was_marked_before(&self, kv: &KeyValue) -> bool {
        matches!(self, Self::Marked { created, .. } if *created <= kv.create_revision)
    }

    fn has_user(&self, name: &str, index: u32) -> bool {
        matches!(self, Self::Marked { seed, users, .. } if index < *users && user_name_of(*seed, index) == name)
    }
}

pub(super) struct Ownership<'a> {
    scope: Scope<'a>,
    /// The shops by their prefix. A shop is remembered after its marker is gone, because a load may have written until then.
    shops: BTreeMap<String, Shop>,
    looked_up: BTreeSet<String>,
}

impl<'a> Ownership<'a> {
    pub(super) fn new(scope: Scope<'a>) -> Self {
        Self { scope, shops: BTreeMap::new(), looked_up: BTreeSet::new() }
    }

    /// Makes the next pages read the markers again.
    pub(super) fn refresh(&mut self) {
        self.looked_up.clear();
    }

    /// The owner of each key of a page that was read without values. A value is read only if the name does not settle the question.
    pub(super) async fn owners(&mut self, seeder: &mut Seeder, page: &[KeyValue]) -> Result<Vec<Owner>, DatasetError> {
        let mut owners = Vec::with_capacity(page.len());
        for kv in page {
            owners.push(match self.scope.split(&kv.key) {
                Some((prefix, name)) => self.owner_by_name(seeder, prefix, name, kv).await?,
                None => Some(Owner::Foreign),
            });
        }
        // Only neighbours are read together, so that the values of the foreign keys between them are never loaded.
        let undecided: Vec<usize> = (0..page.len()).filter(|position| owners[*position].is_none()).collect();
        for neighbours in undecided.chunk_by(|left, right| left + 1 == *right) {
            let keys = between(&page[neighbours[0]].key, &page[neighbours[neighbours.len() - 1]].key);
            read_each(seeder, keys, |kv| {
                if let Ok(position) = page.binary_search_by(|listed| listed.key.cmp(&kv.key)) {
                    owners[position] = Some(self.owner_by_value(kv));
                }
            })
            .await?;
        }
        // A store that lists only whole prefixes may have omitted a key, and the clean-up must not take that key for gone.
        for &position in &undecided {
            if owners[position].is_none() {
                let (_, found) = seeder.range(get(page[position].key.clone())).await?;
                owners[position] = found.kvs.first().map(|kv| self.owner_by_value(kv));
            }
        }
        let mut owners: Vec<Owner> = owners.into_iter().map(|owner| owner.unwrap_or(Owner::Nobody)).collect();
        self.disown_lookalikes(page, &undecided, &mut owners);
        Ok(owners)
    }

    /// A short value is weak evidence: about one random token of eight letters in a thousand looks like a workload's. So in a folder that
    /// the user did not name, keys that only their value shows to be ours must not be a minority among those with such names.
    ///
    /// Tested by `a_table_of_short_codes_keeps_those_that_look_like_ours`.
    fn disown_lookalikes(&self, page: &[KeyValue], judged_by_value: &[usize], owners: &mut [Owner]) {
        let mut by_folder: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for &position in judged_by_value {
            if let Some((prefix, Name::Common)) = self.scope.split(&page[position].key)
                && prefix != self.scope.keys.prefix()
            {
                by_folder.entry(prefix).or_default().push(position);
            }
        }
        for positions in by_folder.into_values() {
            let count = |owner: Owner| positions.iter().filter(|position| owners[**position] == owner).count();
            if count(Owner::Foreign) > count(Owner::Ticketcd) {
                positions.iter().for_each(|position| owners[*position] = Owner::Foreign);
            }
        }
    }

    /// The keys that the stamps in this page show to be a purchase script's, and that nothing else shows to be ours.
    pub(super) async fn written_by_scripts(&mut self, seeder: &mut Seeder, page: &[KeyValue]) -> Result<Vec<KeyValue>, DatasetError> {
        let mut stamped: BTreeMap<Blob, Revision> = BTreeMap::new();
        for kv in page {
            if let Some((prefix, Name::ScriptStamp(name))) = self.scope.split(&kv.key) {
                stamped.insert(format!("{prefix}{name}").into(), kv.mod_revision);
            }
        }
        let Some((first, last)) = stamped.keys().next().zip(stamped.keys().next_back()) else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        read_each(seeder, Range { keys_only: true, ..between(first, last) }, |kv| {
            if stamped.get(&kv.key) == Some(&kv.mod_revision) {
                found.push(kv.clone());
            }
        })
        .await?;
        let owners = self.owners(seeder, &found).await?;
        Ok(found.into_iter().zip(owners).filter(|(_, owner)| *owner == Owner::Foreign).map(|(kv, _)| kv).collect())
    }

    /// Returns `None` if the value has to decide.
    async fn owner_by_name(
        &mut self,
        seeder: &mut Seeder,
        prefix: &str,
        name: Name<'_>,
        kv: &KeyValue,
    ) -> Result<Option<Owner>, DatasetError> {
        let ours_if = |is_ours| Some(if is_ours { Owner::Ticketcd } else { Owner::Foreign });
        Ok(match name {
            Name::Distinctive | Name::ScriptStamp(_) => Some(Owner::Ticketcd),
            Name::OfLease(id) => ours_if(LeaseTag::of_lease(id) == LeaseTag::of_prefix(prefix.as_bytes())),
            Name::Common | Name::CommonWithLease => None,
            Name::Marker => {
                self.shop(seeder, prefix).await?;
                None
            }
            Name::User { name, index } => match self.shop(seeder, prefix).await? {
                Some(shop) if shop.was_marked_before(kv) && shop.has_user(name, index) => Some(Owner::Ticketcd),
                _ => None,
            },
            Name::Event(event) | Name::Ticket(event) => match self.shop(seeder, prefix).await? {
                Some(shop) if shop.has_event(event) => shop.was_marked_before(kv).then_some(Owner::Ticketcd),
                _ => Some(Owner::Foreign),
            },
            Name::Sale(event) => ours_if(self.shop(seeder, prefix).await?.is_some_and(|shop| shop.has_event(event))),
            Name::Search => self.shop(seeder, prefix).await?.is_none().then_some(Owner::Foreign),
        })
    }

    fn owner_by_value(&self, kv: &KeyValue) -> Owner {
        let Some((prefix, name)) = self.scope.split(&kv.key) else { return Owner::Foreign };
        let has_event = |event: &str| self.shops.get(prefix).is_some_and(|shop| shop.has_event(event));
        match name {
            _ if !name.fits(kv.value.as_bytes(), has_event) => Owner::Foreign,
            Name::Marker => Owner::Marker,
            _ => Owner::Ticketcd,
        }
    }

    async fn shop(&mut self, seeder: &mut Seeder, prefix: &str) -> Result<Option<&Shop>, DatasetError> {
        if !self.looked_up.contains(prefix) {
            if self.looked_up.len() >= LOOK_UPS_REMEMBERED {
                self.looked_up.clear();
            }
            self.looked_up.insert(prefix.to_owned());
            let keys = Keyspace::new(prefix);
            if let Some((marker, created)) = Marker::read(seeder, &keys).await? {
                let events = (0..marker.events.min(EVENTS_MAX)).map(|index| event_id_of(marker.seed, index)).collect();
                self.shops.insert(prefix.to_owned(), Shop::Marked { seed: marker.seed, users: marker.users, events, created });
            } else if !self.shops.contains_key(prefix) && has_generated_user(seeder, &keys).await? {
                self.shops.insert(prefix.to_owned(), Shop::Unmarked);
            }
        }
        Ok(self.shops.get(prefix))
    }
}

async fn has_generated_user(seeder: &mut Seeder, keys: &Keyspace) -> Result<bool, DatasetError> {
    let (_, users) = seeder.range(Range { keys_only: true, limit: USERS_SEARCHED, ..scan(keys.user("")) }).await?;
    let scope = Scope::exactly(keys);
    let Some((key, (_, name))) = users.kvs.iter().find_map(|kv| Some((&kv.key, scope.split(&kv.key)?))) else { return Ok(false) };
    let (_, found) = seeder.range(get(key.clone())).await?;
    Ok(found.kvs.iter().any(|kv| name.fits(kv.value.as_bytes(), |_| false)))
}

/// The range from one key to another, including both.
pub(super) fn between(first: &Blob, last: &Blob) -> Range {
    Range { key: first.clone(), range_end: successor(last), ..Range::default() }
}

async fn read_each(seeder: &mut Seeder, mut range: Range, mut take: impl FnMut(&KeyValue)) -> Result<(), DatasetError> {
    let mut limit = FIRST_READ_KEYS;
    loop {
        let (_, found) = seeder.range(Range { limit: limit as i64, ..range.clone() }).await?;
        found.kvs.iter().for_each(&mut take);
        match found.kvs.last() {
            Some(last) if found.more => range.key = successor(&last.key),
            _ => return Ok(()),
        }
        let largest = found.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).max().unwrap_or(0);
        limit = (READ_BYTES / largest.max(1)).clamp(1, READ_KEYS_MAX);
    }
}
