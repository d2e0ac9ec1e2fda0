//! An ordered map whose recently used pages are in memory.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Chunk, threshold};
use crate::core::galloping::partition_point_from_end;

/// Enough for each member's collector to be at a different revision.
const LOADED_PAGES_MAX: usize = threshold(16);
const PAGE_BYTES_MAX: usize = 96 << 10;
const PAGE_ENTRIES_MIN: usize = 32;

/// A map for keys that are used roughly in order, such as revisions. Every possible key belongs to exactly one page.
pub(crate) struct SpillMap<V> {
    /// The most recently used page is first.
    loaded: Vec<Page<Entries<V>>>,
    /// By their lowest possible key.
    spilled: BTreeMap<i64, Page<Chunk<(i64, V)>>>,
}

type Entries<V> = Vec<(i64, V)>;

struct Page<Content> {
    lowest: i64,
    highest: i64,
    entries: Content,
}

impl<V> Default for SpillMap<V> {
    fn default() -> Self {
        Self { loaded: vec![Page { lowest: i64::MIN, highest: i64::MAX, entries: Vec::new() }], spilled: BTreeMap::new() }
    }
}

impl<V: Serialize + DeserializeOwned> SpillMap<V> {
    pub(crate) fn insert(&mut self, key: i64, value: V) {
        let page = self.page_of(key);
        match page.find(key) {
            Ok(index) => page.entries[index].1 = value,
            Err(index) => page.entries.insert(index, (key, value)),
        }
        if page.entries.len() >= threshold(PAGE_BYTES_MAX / size_of::<(i64, V)>()).max(PAGE_ENTRIES_MIN) {
            let entries = page.entries.split_off(page.entries.len() / 2);
            let lowest = entries[0].0;
            let highest = std::mem::replace(&mut page.highest, lowest - 1);
            self.add_loaded(Page { lowest, highest, entries });
        }
    }

    pub(crate) fn get_mut(&mut self, key: i64) -> Option<&mut V> {
        let page = self.page_of(key);
        let index = page.find(key).ok()?;
        Some(&mut page.entries[index].1)
    }

    pub(crate) fn remove(&mut self, key: i64) -> Option<V> {
        let page = self.page_of(key);
        let index = page.find(key).ok()?;
        Some(page.entries.remove(index).1)
    }

    #[inline]
    fn page_of(&mut self, key: i64) -> &mut Page<Entries<V>> {
        if !self.loaded[0].covers(key) {
            self.turn_to(key);
        }
        &mut self.loaded[0]
    }

    fn turn_to(&mut self, key: i64) {
        if let Some(index) = self.loaded.iter().position(|page| page.covers(key)) {
            return self.loaded[..=index].rotate_right(1);
        }
        let (&lowest, page) = self.spilled.range(..=key).next_back().expect("every key has a page");
        let page = Page { lowest, highest: page.highest, entries: page.entries.read() };
        self.spilled.remove(&lowest);
        self.add_loaded(page);
    }

    fn add_loaded(&mut self, page: Page<Entries<V>>) {
        if self.loaded.len() == LOADED_PAGES_MAX
            && let Some(Page { lowest, highest, entries }) = self.loaded.pop()
        {
            self.spilled.insert(lowest, Page { lowest, highest, entries: Chunk::new(&entries) });
        }
        self.loaded.insert(0, page);
    }
}

impl<V: Copy + Serialize + DeserializeOwned> SpillMap<V> {
    pub(crate) fn get(&mut self, key: i64) -> Option<V> {
        self.get_mut(key).copied()
    }

    /// The entry with the lowest key above `key`.
    pub(crate) fn first_after(&mut self, mut key: i64) -> Option<(i64, V)> {
        loop {
            key = key.checked_add(1)?;
            let page = self.page_of(key);
            let (Ok(index) | Err(index)) = page.find(key);
            match page.entries.get(index) {
                Some(entry) => return Some(*entry),
                None => key = page.highest,
            }
        }
    }

    /// All entries, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, V)> {
        let loaded = self.loaded.iter().flat_map(|page| page.entries.iter().copied());
        self.spilled.values().flat_map(|page| page.entries.read()).chain(loaded)
    }
}

impl<V> Page<Entries<V>> {
    fn covers(&self, key: i64) -> bool {
        (self.lowest..=self.highest).contains(&key)
    }

    /// Like `binary_search`, but faster for consecutive keys and for those near the end.
    fn find(&self, key: i64) -> Result<usize, usize> {
        let guess = self.entries.first().map_or(0, |(first, _)| key.wrapping_sub(*first) as usize);
        if self.entries.get(guess).is_some_and(|(other, _)| *other == key) {
            return Ok(guess);
        }
        let index = partition_point_from_end(&self.entries, self.entries.len(), |(other, _)| *other < key);
        if self.entries.get(index).is_some_and(|(other, _)| *other == key) { Ok(index) } else { Err(index) }
    }
}
