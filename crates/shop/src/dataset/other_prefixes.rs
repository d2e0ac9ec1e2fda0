//! The runs and shops whose prefixes begin with another prefix, as `ticketcd/rmjfq1x3k/` does with `ticketcd/`, or `ci-12` with `ci-1`.
//! Each has a marker of its own, and its keys are no business of a command that was given the shorter prefix.

use std::collections::BTreeSet;

use ticketcd_client::etcd::audit::Cursor;
use ticketcd_history::Blob;
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_model::Keyspace;

use super::grammar::Name;
use super::marker::{self, Marker};
use super::run_marker::{self, MarkedRun};
use super::{DatasetError, Seeder};

#[derive(Default)]
pub(super) struct OtherPrefixes {
    prefixes: BTreeSet<String>,
    /// Their lengths, so that a key is looked up only a few times.
    lengths: BTreeSet<usize>,
    /// The prefixes whose marker has been looked for ahead of the page.
    looked_up: BTreeSet<String>,
}

impl OtherPrefixes {
    /// Goes through all keys under the prefix.
    pub(super) async fn find(&mut self, seeder: &mut Seeder, keys: &Keyspace) -> Result<(), DatasetError> {
        let mut cursor = Cursor::of_small(Range { keys_only: true, ..keys.everything() });
        while let Some(page) = cursor.request() {
            if seeder.stop.is_cancelled() {
                return Err(DatasetError::Interrupted { done: 0, total: 0 });
            }
            let (_, found) = seeder.range(page).await?;
            self.note_markers(seeder, keys, &found.kvs).await?;
            cursor.advance(&found);
        }
        Ok(())
    }

    /// Adds the prefixes whose markers are in this page.
    pub(super) async fn note_markers(&mut self, seeder: &mut Seeder, keys: &Keyspace, page: &[KeyValue]) -> Result<(), DatasetError> {
        let marker_names = [marker::key(&Keyspace::default()), run_marker::key(&Keyspace::default())];
        for kv in page {
            let prefix = marker_names.iter().find_map(|name| kv.key.as_bytes().strip_suffix(name.as_bytes()));
            if let Some(prefix) = prefix.and_then(|prefix| str::from_utf8(prefix).ok())
                && prefix.len() > keys.prefix().len()
            {
                self.add_if_marked(seeder, prefix).await?;
            }
        }
        Ok(())
    }

    /// Adds the prefixes whose markers come after this page, if a key in it could be theirs as well as ours. The page's last key lies
    /// between such a key and its marker, so it begins with that prefix too.
    pub(super) async fn look_ahead(&mut self, seeder: &mut Seeder, keys: &Keyspace, page: &[KeyValue]) -> Result<(), DatasetError> {
        let Some(last) = page.last() else { return Ok(()) };
        for length in keys.prefix().len() + 1..=last.key.len() {
            let Ok(prefix) = str::from_utf8(&last.key.as_bytes()[..length]) else { continue };
            let is_ambiguous = |kv: &KeyValue| Name::parse(&kv.key.as_bytes()[length..]).is_some() && Name::of(&kv.key, keys).is_some();
            let mut under_it = page.iter().rev().take_while(|kv| kv.key.as_bytes().starts_with(prefix.as_bytes()));
            if !self.looked_up.contains(prefix) && under_it.any(is_ambiguous) {
                self.looked_up.insert(prefix.to_owned());
                self.add_if_marked(seeder, prefix).await?;
            }
        }
        Ok(())
    }

    /// Makes the next pages look ahead again.
    pub(super) fn refresh(&mut self) {
        self.looked_up.clear();
    }

    async fn add_if_marked(&mut self, seeder: &mut Seeder, prefix: &str) -> Result<(), DatasetError> {
        if !self.prefixes.contains(prefix) && has_marker(seeder, &Keyspace::new(prefix)).await? {
            self.lengths.insert(prefix.len());
            self.prefixes.insert(prefix.to_owned());
        }
        Ok(())
    }

    pub(super) fn list(&self) -> Vec<String> {
        self.prefixes.iter().cloned().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Whether a key belongs to one of them. If `ticketcd/e` is among them, `ticketcd/event:…` still belongs to `ticketcd/`.
    pub(super) fn have(&self, key: &Blob, keys: &Keyspace) -> bool {
        self.lengths.iter().any(|length| {
            let Some((prefix, name)) = key.as_bytes().split_at_checked(*length) else { return false };
            let is_under_it = str::from_utf8(prefix).is_ok_and(|prefix| self.prefixes.contains(prefix));
            is_under_it && (Name::parse(name).is_some() || Name::of(key, keys).is_none())
        })
    }
}

async fn has_marker(seeder: &mut Seeder, keys: &Keyspace) -> Result<bool, DatasetError> {
    Ok(MarkedRun::read(seeder, keys).await?.is_some() || Marker::read(seeder, keys).await?.is_some())
}
