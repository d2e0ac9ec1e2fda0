//! A list whose end is in memory.

use std::collections::VecDeque;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Chunk, threshold};

const CHUNK_ITEMS: usize = threshold(4_096);

pub(crate) struct SpillList<T> {
    /// The chunks before `recent`, oldest first, each with its length.
    older: VecDeque<(Chunk<T>, usize)>,
    /// Call [`SpillList::load_while`] before you look for an item here.
    pub(crate) recent: Vec<T>,
}

impl<T> From<Vec<T>> for SpillList<T> {
    fn from(recent: Vec<T>) -> Self {
        Self { older: VecDeque::new(), recent }
    }
}

impl<T> Default for SpillList<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<T: Serialize + DeserializeOwned> SpillList<T> {
    /// Moves the first `count` recent items to disk.
    pub(crate) fn spill(&mut self, count: usize) {
        self.older.extend(self.recent[..count].chunks(CHUNK_ITEMS).map(|items| (Chunk::new(items), items.len())));
        self.recent.drain(..count);
    }

    /// Brings older items back for as long as the first item in memory `is_too_new`.
    #[inline]
    pub(crate) fn load_while(&mut self, is_too_new: impl Fn(&T) -> bool) {
        if self.older.is_empty() || !self.recent.first().is_none_or(&is_too_new) {
            return;
        }
        let mut parts = vec![std::mem::take(&mut self.recent)];
        while parts.last().and_then(|part| part.first()).is_none_or(&is_too_new)
            && let Some((chunk, _)) = self.older.pop_back()
        {
            parts.push(chunk.read());
        }
        self.recent = parts.into_iter().rev().flatten().collect();
    }

    /// Drops the oldest chunks, but leaves at least `count` items on disk. Returns the newest item that was dropped.
    pub(crate) fn forget_beyond(&mut self, count: usize) -> Option<T> {
        let mut stored: usize = self.older.iter().map(|(_, length)| length).sum();
        let mut dropped = None;
        while let Some((chunk, length)) = self.older.pop_front_if(|(_, length)| stored - *length >= count) {
            stored -= length;
            dropped = Some(chunk);
        }
        dropped?.read().pop()
    }
}
