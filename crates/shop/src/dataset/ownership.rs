//! Decides which keys under a prefix ticketcd wrote. etcd does not record who wrote a key, and a prefix such as `/` or `load` also matches
//! other applications' keys. So a key is ours only if a marker was there before it, and its name is in the [grammar](super::grammar).
//! A value never shows that a key is ours, but it can show that it is not.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::record::LeaseTag;
use ticketcd_history::request::{KeyValue, Range, get, scan};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::generate::{event_id_of, user_name_of};
use super::grammar::Name;
use super::marker::Marker;
use super::other_prefixes::OtherPrefixes;
use super::run_marker::MarkedRun;
use super::{DatasetError, Seeder};

/// The size of values is unknown until some have been read, so reads start small and grow while their responses stay small.
const FIRST_READ_KEYS: usize = 16;
const READ_KEYS_MAX: usize = 256;
const READ_BYTES: usize = 4 << 20;
/// The users among which a shop without a marker is looked for.
const USERS_SEARCHED: i64 = 1_000;
/// This bounds the memory that a forged marker can take.
const EVENTS_MAX: u32 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Ticketcd,
    /// The key is ours, and it is the evidence for the other keys.
    Marker,
    /// The key looks like ours, but no marker vouches for it. Earlier releases wrote a marker only for a shop.
    Unproven,
    /// The key belongs to a run or a shop with a longer prefix.
    OtherPrefix,
    Foreign,
    /// The key was deleted before its value could be read.
    Nobody,
}

/// What shows that ticketcd wrote a shop under a prefix.
enum Shop {
    /// The marker's seed determines the name of every user and the id of every event.
    Marked { seed: u64, users: u32, events: FxHashSet<String>, created: Revision },
    /// A generated user, which proves nothing. Earlier releases removed keys in their order, so an interrupted clean-up may have left
    /// users but no marker.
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
    keys: &'a Keyspace,
    /// The markers are remembered after they are gone, because a load may have written until then.
    pub(super) run: Option<MarkedRun>,
    shop: Option<Shop>,
    has_looked_for_shop: bool,
    pub(super) other_prefixes: OtherPrefixes,
    /// Whether the user has confirmed that the [`Owner::Unproven`] keys are ours.
    pub(super) is_confirmed: bool,
}

impl<'a> Ownership<'a> {
    pub(super) fn new(keys: &'a Keyspace) -> Self {
        Self { keys, run: None, shop: None, has_looked_for_shop: false, other_prefixes: OtherPrefixes::default(), is_confirmed: false }
    }

    /// Makes the next pages read the markers again.
    pub(super) fn refresh(&mut self) {
        self.has_looked_for_shop = false;
        self.other_prefixes.refresh();
    }

    /// The owner of each key of a page that was read without values. A value is read only if the name does not settle the question.
    pub(super) async fn owners(&mut self, seeder: &mut Seeder, page: &[KeyValue]) -> Result<Vec<Owner>, DatasetError> {
        let mut owners = Vec::with_capacity(page.len());
        for kv in page {
            owners.push(match Name::of(&kv.key, self.keys) {
                _ if self.other_prefixes.have(&kv.key, self.keys) => Some(Owner::OtherPrefix),
                Some(name) => self.owner_by_name(seeder, name, kv).await?,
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
        Ok(owners.into_iter().map(|owner| owner.unwrap_or(Owner::Nobody)).collect())
    }

    /// The keys that our stamps in this page show to be a purchase script's, and that nothing else shows to be ours.
    pub(super) async fn written_by_scripts(
        &mut self,
        seeder: &mut Seeder,
        page: &[KeyValue],
        owners: &[Owner],
    ) -> Result<Vec<KeyValue>, DatasetError> {
        let mut stamped: BTreeMap<Blob, Revision> = BTreeMap::new();
        for (kv, owner) in page.iter().zip(owners) {
            if *owner == Owner::Ticketcd
                && let Some(Name::ScriptStamp(name)) = Name::of(&kv.key, self.keys)
            {
                stamped.insert(self.keys.key(name), kv.mod_revision);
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
        Ok(found.into_iter().zip(owners).filter(|(_, owner)| matches!(owner, Owner::Foreign | Owner::Unproven)).map(|(kv, _)| kv).collect())
    }

    /// Returns `None` if the value has to be read.
    async fn owner_by_name(&mut self, seeder: &mut Seeder, name: Name<'_>, kv: &KeyValue) -> Result<Option<Owner>, DatasetError> {
        match name {
            Name::Common | Name::CommonWithLease | Name::RunMarker => return Ok(None),
            Name::Distinctive | Name::ScriptStamp(_) if self.is_of_marked_run(kv) => return Ok(Some(Owner::Ticketcd)),
            // The id of the lease is a marker too.
            Name::OfLease(id) if LeaseTag::of_lease(id) == LeaseTag::of_prefix(self.keys.prefix().as_bytes()) => {
                return Ok(Some(Owner::Ticketcd));
            }
            Name::OfLease(_) => return Ok(Some(Owner::Foreign)),
            _ => self.look_for_shop(seeder).await?,
        }
        let is_marked = self.is_of_marked_shop(kv);
        let has_user = |name, index| self.shop.as_ref().is_some_and(|shop| shop.has_user(name, index));
        Ok(match name {
            Name::Event(event) | Name::Ticket(event) | Name::Sale(event) if !self.has_event(event) => Some(Owner::Foreign),
            Name::Search if self.shop.is_none() => Some(Owner::Foreign),
            Name::Distinctive | Name::ScriptStamp(_) | Name::Sale(_) => Some(self.ours_if_proven(is_marked)),
            Name::Event(_) | Name::Ticket(_) if is_marked => Some(Owner::Ticketcd),
            Name::User { name, index } if is_marked && has_user(name, index) => Some(Owner::Ticketcd),
            _ => None,
        })
    }

    fn owner_by_value(&self, kv: &KeyValue) -> Owner {
        let Some(name) = Name::of(&kv.key, self.keys) else { return Owner::Foreign };
        match name {
            _ if !name.fits(kv.value.as_bytes(), |event| self.has_event(event)) => Owner::Foreign,
            Name::Marker | Name::RunMarker => Owner::Marker,
            Name::Common | Name::CommonWithLease => self.ours_if_proven(self.is_of_marked_run(kv)),
            Name::Search => self.ours_if_proven(self.is_of_marked_shop(kv)),
            _ => self.ours_if_proven(false),
        }
    }

    fn ours_if_proven(&self, is_proven: bool) -> Owner {
        if is_proven || self.is_confirmed { Owner::Ticketcd } else { Owner::Unproven }
    }

    fn is_of_marked_run(&self, kv: &KeyValue) -> bool {
        self.run.as_ref().is_some_and(|run| run.covers(kv))
    }

    fn is_of_marked_shop(&self, kv: &KeyValue) -> bool {
        self.shop.as_ref().is_some_and(|shop| shop.was_marked_before(kv))
    }

    fn has_event(&self, id: &str) -> bool {
        self.shop.as_ref().is_some_and(|shop| shop.has_event(id))
    }

    async fn look_for_shop(&mut self, seeder: &mut Seeder) -> Result<(), DatasetError> {
        if std::mem::replace(&mut self.has_looked_for_shop, true) {
            return Ok(());
        }
        if let Some((marker, created)) = Marker::read(seeder, self.keys).await? {
            let events = (0..marker.events.min(EVENTS_MAX)).map(|index| event_id_of(marker.seed, index)).collect();
            self.shop = Some(Shop::Marked { seed: marker.seed, users: marker.users, events, created });
        } else if self.shop.is_none() && has_generated_user(seeder, self.keys).await? {
            self.shop = Some(Shop::Unmarked);
        }
        Ok(())
    }
}

async fn has_generated_user(seeder: &mut Seeder, keys: &Keyspace) -> Result<bool, DatasetError> {
    let (_, users) = seeder.range(Range { keys_only: true, limit: USERS_SEARCHED, ..scan(keys.user("")) }).await?;
    let Some((key, name)) = users.kvs.iter().find_map(|kv| Some((&kv.key, Name::of(&kv.key, keys)?))) else { return Ok(false) };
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
