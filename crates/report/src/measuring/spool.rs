//! A list of records that moves to a temporary file as it grows, and is read back by time.
//!
//! Figures cannot be summed up while the history is read, because their windows are not known yet: a fault is recorded after it began, and
//! an operation after it ended. So whatever grows with the run is spooled, and each histogram is built afterwards from exactly the records
//! of its window. Only an index stays in memory, with one entry for each chunk of records. A short run never touches the disk.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use itertools::Itertools as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ticketcd_history::Nanos;
use ticketcd_history::driver::DriverSample;
use ticketcd_history::event::LoadSample;
use ticketcd_history::metrics::{HostSample, MetricsSample};
use ticketcd_history::spill::Block;

/// How many chunks are kept after they were read back. Consecutive queries are mostly about neighbouring moments.
const CACHED_CHUNKS: usize = 3;
/// How far back [`Spool::slot`] looks. Events are recorded in nearly the order of their times.
const RECENT_SLOTS: usize = 8;

pub(crate) trait Record: Clone + Serialize + DeserializeOwned {
    const PER_CHUNK: usize = 4_096;
    /// How many of the first chunks stay in memory.
    const RESIDENT_CHUNKS: usize = 4;

    /// Its first and its last moment.
    fn span(&self) -> (Nanos, Nanos);

    fn encode(records: &[Self]) -> io::Result<Vec<u8>> {
        postcard::to_vec(records).map_err(io::Error::other)
    }

    fn decode(bytes: &[u8]) -> io::Result<Vec<Self>> {
        postcard::from_bytes(bytes).map_err(io::Error::other)
    }
}

/// A value at a moment.
impl<Value: Clone + Serialize + DeserializeOwned> Record for (Nanos, Value) {
    fn span(&self) -> (Nanos, Nanos) {
        (self.0, self.0)
    }
}

/// The history's periodic samples leave out their empty fields, which takes a format that names the others.
macro_rules! spooled_as_json {
    ($($sample:ty),*) => {$(
        impl Record for $sample {
            const PER_CHUNK: usize = 64;

            fn span(&self) -> (Nanos, Nanos) {
                (self.at, self.at)
            }

            fn encode(records: &[Self]) -> io::Result<Vec<u8>> {
                Ok(serde_json::to_vec(records)?)
            }

            fn decode(bytes: &[u8]) -> io::Result<Vec<Self>> {
                Ok(serde_json::from_slice(bytes)?)
            }
        }
    )*};
}

spooled_as_json!(DriverSample, HostSample, LoadSample, MetricsSample);

/// Records in the order in which they were added. Any order gives right results, and one that is close to the order of time is fast.
pub(crate) struct Spool<T> {
    chunks: Vec<Chunk<T>>,
    /// By the number of their chunk, the latest first.
    cache: RefCell<VecDeque<(usize, Records<T>)>>,
}

type Records<T> = Arc<Vec<T>>;

struct Chunk<T> {
    earliest: Nanos,
    latest: Nanos,
    /// The extremes of this chunk together with all later ones, and with all earlier ones. Both ascend, which allows a binary search.
    earliest_from_here: Nanos,
    latest_so_far: Nanos,
    /// Whether both moments of its records ascend.
    is_ordered: bool,
    place: Place<T>,
}

enum Place<T> {
    Memory(Records<T>),
    Disk { number: usize, block: Block },
}

impl<T> Default for Spool<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), cache: RefCell::default() }
    }
}

impl<T: Record> Spool<T> {
    pub(crate) fn push(&mut self, record: T) {
        let (from, until) = record.span();
        if let Some(Chunk { place: Place::Memory(records), earliest, latest, latest_so_far, is_ordered, .. }) = self.chunks.last_mut()
            && records.len() < T::PER_CHUNK
        {
            *is_ordered &= records.last().map(T::span).is_none_or(|before| before.0 <= from && before.1 <= until);
            (*earliest, *latest, *latest_so_far) = (from.min(*earliest), until.max(*latest), until.max(*latest_so_far));
            Arc::make_mut(records).push(record);
        } else {
            if self.chunks.len() > T::RESIDENT_CHUNKS {
                self.spill_last_chunk();
            }
            let latest_so_far = self.chunks.last().map_or(until, |last| until.max(last.latest_so_far));
            let place = Place::Memory(Arc::new(vec![record]));
            self.chunks.push(Chunk {
                earliest: from,
                latest: until,
                earliest_from_here: Nanos::MAX,
                latest_so_far,
                is_ordered: true,
                place,
            });
        }
        for chunk in self.chunks.iter_mut().rev().take_while(|chunk| chunk.earliest_from_here > from) {
            chunk.earliest_from_here = from;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The last records, at least one if there are any. Their moments must not be changed.
    pub(crate) fn recent_mut(&mut self) -> &mut [T] {
        match self.chunks.last_mut() {
            Some(Chunk { place: Place::Memory(records), .. }) => Arc::make_mut(records).as_mut_slice(),
            _ => &mut [],
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = T> + Clone {
        self.range(..)
    }

    /// The records that overlap a range of time.
    pub(crate) fn range(&self, range: impl RangeBounds<Nanos>) -> impl DoubleEndedIterator<Item = T> + Clone {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let until = match range.end_bound() {
            Bound::Included(until) => Some(*until),
            Bound::Excluded(after) => after.checked_sub(1),
            Bound::Unbounded => Some(Nanos::MAX),
        };
        self.overlapping(from, until)
    }

    /// Both moments are included. Without `until`, the range ends before the first possible moment.
    fn overlapping(&self, from: Nanos, until: Option<Nanos>) -> impl DoubleEndedIterator<Item = T> + Clone {
        let (chunks, until) = until.map_or((&[][..], 0), |until| (&self.chunks, until));
        let chunks = &chunks[chunks.partition_point(|chunk| chunk.latest_so_far < from)..];
        let chunks = &chunks[..chunks.partition_point(|chunk| chunk.earliest_from_here <= until)];
        chunks.iter().filter(move |chunk| from <= chunk.latest && chunk.earliest <= until).flat_map(move |chunk| {
            let records = self.records(chunk);
            let positions = match chunk.is_ordered {
                true => records.partition_point(|one| one.span().1 < from)..records.partition_point(|one| one.span().0 <= until),
                false => 0..records.len(),
            };
            positions.filter_map(move |position| {
                let record = &records[position];
                let (first, last) = record.span();
                (from <= last && first <= until).then(|| record.clone())
            })
        })
    }

    /// All records by their first moments. Only chunks that overlap in time are in memory together.
    pub(crate) fn sorted(&self) -> impl Iterator<Item = T> {
        let chunks = self.chunks.iter().sorted_by_key(|chunk| chunk.earliest).collect_vec();
        let mut waiting: Vec<T> = Vec::new();
        (0..chunks.len()).flat_map(move |index| {
            waiting.extend_from_slice(&self.records(chunks[index]));
            waiting.sort_by_key(|record| record.span().0);
            let next = chunks.get(index + 1).map_or(Nanos::MAX, |next| next.earliest);
            let later = waiting.split_off(waiting.partition_point(|record| record.span().0 <= next));
            std::mem::replace(&mut waiting, later)
        })
    }

    fn spill_last_chunk(&mut self) {
        let number = self.chunks.len();
        if let Some(Chunk { place, .. }) = self.chunks.last_mut()
            && let Place::Memory(records) = place
            && let Ok(bytes) = T::encode(records)
        {
            *place = Place::Disk { number, block: Block::new(&bytes) };
        }
    }

    fn records(&self, chunk: &Chunk<T>) -> Records<T> {
        let (number, block) = match &chunk.place {
            Place::Memory(records) => return Arc::clone(records),
            Place::Disk { number, block } => (*number, block),
        };
        let mut cache = self.cache.borrow_mut();
        if let Some((_, records)) = cache.iter().find(|(cached, _)| *cached == number) {
            return Arc::clone(records);
        }
        let records = Arc::new(T::decode(&block.read()).expect("the chunk was encoded from this type"));
        cache.truncate(CACHED_CHUNKS - 1);
        cache.push_front((number, Arc::clone(&records)));
        records
    }
}

impl<Value: Clone + Default + Serialize + DeserializeOwned> Spool<(Nanos, Value)> {
    /// A value to add to, for a moment. A moment can get several, so readers must add them up.
    pub(crate) fn slot(&mut self, at: Nanos) -> &mut Value {
        let known = self.recent_mut().iter().rev().take(RECENT_SLOTS).position(|(moment, _)| *moment == at);
        if known.is_none() {
            self.push((at, Value::default()));
        }
        let recent = self.recent_mut();
        &mut recent[recent.len() - 1 - known.unwrap_or(0)].1
    }
}

impl<T: Record> Extend<T> for Spool<T> {
    fn extend<Items: IntoIterator<Item = T>>(&mut self, records: Items) {
        records.into_iter().for_each(|record| self.push(record));
    }
}

impl<T: Record> FromIterator<T> for Spool<T> {
    fn from_iter<Items: IntoIterator<Item = T>>(records: Items) -> Self {
        let mut spool = Self::default();
        spool.extend(records);
        spool
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;
    use serde::Deserialize;

    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
    struct Call(Nanos, Nanos);

    impl Record for Call {
        const PER_CHUNK: usize = 8;

        fn span(&self) -> (Nanos, Nanos) {
            (self.0, self.1)
        }
    }

    fn chunks_in_memory(spool: &Spool<Call>) -> usize {
        spool.chunks.iter().filter(|chunk| matches!(chunk.place, Place::Memory(_))).count() + spool.cache.borrow().len()
    }

    #[test]
    fn it_agrees_with_a_list_in_any_order_and_keeps_little_in_memory() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for disorder in [0, 5, 400] {
            let call = |at: Nanos| Call(at.saturating_sub(random.random_range(0..=disorder)), at + random.random_range(0..=disorder));
            let calls = (0..300).map(call).collect_vec();
            let spool: Spool<Call> = calls.iter().copied().collect();
            for (from, length) in (0..320).step_by(13).cartesian_product([0, 1, 30]) {
                let expected = calls.iter().copied().filter(|call| from <= call.1 && call.0 < from + length);
                itertools::assert_equal(spool.range(from..from + length), expected.clone());
                itertools::assert_equal(spool.range(from..from + length).rev(), expected.rev());
            }
            itertools::assert_equal(spool.sorted().map(|call| call.0), calls.iter().map(|call| call.0).sorted());
            assert_eq!(chunks_in_memory(&spool), Call::RESIDENT_CHUNKS + 1 + CACHED_CHUNKS);
        }
    }
}
