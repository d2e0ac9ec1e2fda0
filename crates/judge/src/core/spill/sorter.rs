//! An external merge sort, for facts that are gathered in any order and judged at the end.

use itertools::Itertools;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Chunk, threshold};

const UNSORTED_MAX: usize = threshold(32_768);
const CHUNK_ITEMS: usize = threshold(1_024);
/// A merge has one chunk of each run in memory, so this many runs are merged into a longer one.
const RUNS_PER_LEVEL: usize = threshold(64);

/// A value with its key and its serial number, which keeps the sort stable.
type Item<V> = ((i64, u64), V);
/// Sorted items.
type Run<V> = Vec<Chunk<Item<V>>>;

pub struct Sorter<V> {
    count: u64,
    unsorted: Vec<Item<V>>,
    /// The runs, by how often their items have been merged.
    levels: Vec<Vec<Run<V>>>,
}

impl<V> Default for Sorter<V> {
    fn default() -> Self {
        Self { count: 0, unsorted: Vec::new(), levels: Vec::new() }
    }
}

impl<V: Serialize + DeserializeOwned> Sorter<V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn push(&mut self, key: i64, value: V) {
        self.unsorted.push(((key, self.count), value));
        self.count += 1;
        if self.unsorted.len() == UNSORTED_MAX {
            self.end_run();
        }
    }

    /// The values by key. Those with equal keys come in the order in which they were added.
    pub fn sorted(&mut self) -> impl Iterator<Item = (i64, V)> {
        self.end_run();
        merge(self.levels.iter().flatten().collect()).map(|((key, _), value)| (key, value))
    }

    fn end_run(&mut self) {
        self.unsorted.sort_unstable_by_key(|(position, _)| *position);
        let mut run = self.unsorted.chunks(CHUNK_ITEMS).map(Chunk::new).collect();
        self.unsorted.clear();
        for level in &mut self.levels {
            level.push(run);
            if level.len() < RUNS_PER_LEVEL {
                return;
            }
            run = merge(level.iter().collect()).chunks(CHUNK_ITEMS).into_iter().map(|items| Chunk::new(&items.collect_vec())).collect();
            level.clear();
        }
        self.levels.push(vec![run]);
    }
}

fn merge<V: Serialize + DeserializeOwned>(runs: Vec<&Run<V>>) -> impl Iterator<Item = Item<V>> {
    runs.into_iter().map(|run| run.iter().flat_map(Chunk::read)).kmerge_by(|one: &Item<V>, other: &Item<V>| one.0 < other.0)
}
