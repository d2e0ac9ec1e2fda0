//! Chooses the requests that read a range page by page, at a bounded cost to etcd.
//!
//! etcd counts all keys of the requested range for every page, so asking for "the rest" each time would take quadratic time. While many
//! keys are left, the cursor therefore narrows its range to ever longer prefixes of the last key, and widens it when they are exhausted.
//!
//! A limit counts keys, not bytes, so it follows the size of the values.

use ticketcd_history::Blob;
use ticketcd_history::request::{KeyValue, Range, RangeResponse, prefix_end};

use super::{PAGE_KEYS, successor};

/// Counting this many keys costs etcd less than sending a page.
const COUNTED_KEYS_MAX: i64 = 8_192;
const FIRST_PAGE_KEYS: i64 = 16;
/// The limit grows by at most this factor per page.
const GROWTH_MAX: i64 = 8;
/// The size of a page if its values are as large as on the previous page.
const EXPECTED_PAGE_BYTES: usize = 2 << 20;
/// The size of a page if all its values are as large as the largest known one.
const PAGE_BYTES_MAX: usize = 16 << 20;

/// The position in a range that is read page by page.
pub struct Cursor {
    /// What is still to be read; `None` after the last page.
    rest: Option<Range>,
    /// The prefixes that the range is narrowed to, longest last.
    prefixes: Vec<Prefix>,
    limit_max: i64,
}

struct Prefix {
    length: usize,
    /// How much longer it is than the prefix before it.
    step: usize,
    end: Blob,
    /// How many keys were left in the wider range.
    left_before: i64,
}

impl Cursor {
    /// `largest_bytes` is the size of the largest key-value that is known to have been written.
    pub(super) fn new(range: Range, largest_bytes: usize) -> Self {
        let limit_max = keys_in(PAGE_BYTES_MAX, largest_bytes);
        Self { rest: Some(Range { limit: FIRST_PAGE_KEYS.min(limit_max), ..range }), prefixes: Vec::new(), limit_max }
    }

    /// For a range with small values or none, so that the first page can be a full one.
    pub fn of_small(range: Range) -> Self {
        let limit = PAGE_KEYS as i64;
        Self { rest: Some(Range { limit, ..range }), prefixes: Vec::new(), limit_max: limit }
    }

    /// The request for the next page; `None` after the last.
    pub fn request(&self) -> Option<Range> {
        let rest = self.rest.as_ref()?;
        let range_end = self.prefixes.last().map_or(&rest.range_end, |prefix| &prefix.end).clone();
        Some(Range { range_end, ..rest.clone() })
    }

    /// Moves past the response to [`Self::request`].
    pub fn advance(&mut self, page: &RangeResponse) {
        let Some(rest) = &mut self.rest else { return };
        if let Some(last) = page.kvs.last() {
            let largest = page.kvs.iter().map(bytes_of).max().unwrap_or(0);
            rest.limit = keys_in(EXPECTED_PAGE_BYTES, largest).min(rest.limit * GROWTH_MAX).min(self.limit_max);
            rest.key = successor(&last.key);
            if page.more && page.count > COUNTED_KEYS_MAX {
                // If the last prefix excluded nothing, the keys may have a long start in common.
                let outer = self.prefixes.last();
                let step = outer.filter(|outer| outer.left_before == page.count).map_or(1, |outer| outer.step.min(last.key.len()) * 2);
                let length = (outer.map_or(0, |outer| outer.length) + step).min(last.key.len());
                let end = earlier_end(prefix_end(&last.key.as_bytes()[..length]), &rest.range_end);
                self.prefixes.push(Prefix { length, step, end, left_before: page.count - page.kvs.len() as i64 });
            }
        }
        if !page.more && self.prefixes.pop().is_none() {
            self.rest = None;
        }
    }
}

pub(super) fn bytes_of(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len()
}

fn keys_in(page_bytes: usize, key_bytes: usize) -> i64 {
    (page_bytes / key_bytes.max(1)).clamp(1, PAGE_KEYS) as i64
}

/// A zero byte as the end of a range means that it has no end.
fn earlier_end(one: Blob, other: &Blob) -> Blob {
    std::cmp::min_by_key(one, other.clone(), |end| (end.as_bytes() == [0], end.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::collector::range_of;

    /// Reads the keys with a prefix from sorted `kvs`, and checks that each comes once. Returns the keys that etcd would have counted, and
    /// the bytes of the largest page.
    fn read(kvs: &[KeyValue], prefix: &str, largest_bytes: usize) -> (usize, usize) {
        let (mut cursor, mut counted, mut largest_page) = (Cursor::new(range_of(prefix), largest_bytes), 0, 0);
        let mut expected = kvs.iter().map(|kv| &kv.key).filter(|key| key.as_bytes().starts_with(prefix.as_bytes()));
        while let Some(Range { key, range_end, limit, .. }) = cursor.request() {
            let rest = &kvs[kvs.partition_point(|kv| kv.key < key)..];
            let count = rest.partition_point(|kv| range_end.as_bytes() == [0] || kv.key < range_end);
            let page = &rest[..count.min(limit as usize)];
            page.iter().for_each(|kv| assert_eq!(Some(&kv.key), expected.next()));
            counted += count;
            largest_page = largest_page.max(page.iter().map(bytes_of).sum());
            cursor.advance(&RangeResponse { kvs: page.to_vec(), more: page.len() < count, count: count as i64 });
        }
        assert_eq!(expected.next(), None);
        (counted, largest_page)
    }

    fn kv(key: impl Into<Blob>) -> KeyValue {
        KeyValue { key: key.into(), ..KeyValue::default() }
    }

    #[test]
    fn etcd_counts_each_key_only_a_few_times() {
        let numbered = (0..200_000).map(|number| kv(format!("run/{number:064}")));
        let kvs: Vec<_> = [kv("other")].into_iter().chain(numbered).chain([kv("run0"), kv("rz")]).collect();
        for prefix in ["", "run/"] {
            let (counted, _) = read(&kvs, prefix, 0);
            // Without narrowing it would be a hundred times.
            assert!(counted < 40 * kvs.len(), "{counted}");
        }
    }

    #[test]
    fn keys_at_the_very_end_of_the_key_space_are_read() {
        read(&(u32::MAX - 30_000..=u32::MAX).map(|number| kv(number.to_be_bytes())).collect::<Vec<_>>(), "", 0);
    }

    #[test]
    fn large_values_after_small_ones_do_not_make_a_large_page() {
        let value = Blob::from(vec![0; 500_000]);
        let mut kvs: Vec<_> = (0..3_000).map(|number| kv(format!("{number:04}"))).collect();
        kvs[2_000..].iter_mut().for_each(|kv| kv.value = value.clone());
        assert!(read(&kvs, "", 500_004).1 <= PAGE_BYTES_MAX);
        assert!(read(&kvs[2_000..], "", 0).1 <= PAGE_BYTES_MAX, "nobody knew their size");
    }
}
