//! Reading a dataset back and comparing it, key by key, at one revision.

use ticketcd_client::etcd::audit::Cursor;
use ticketcd_client::etcd::fit;
use ticketcd_history::Revision;
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_model::{Keyspace, ShopKey};

use super::other_prefixes::OtherPrefixes;
use super::{Dataset, DatasetError, Entry, Progress, READ, Seeder, Target};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Keys, all of them with the value they should have.
    pub keys: usize,
    /// The revision at which they were read.
    pub revision: Revision,
}

/// Reads everything under the prefix at one revision and compares it with the dataset. What the tool keeps under `meta:`
/// is not compared, and neither are the runs and shops that have longer prefixes.
///
/// # Errors
/// When anything differs; also when no member responds, or when it is stopped.
pub async fn verify(dataset: &Dataset, target: &Target, mut progress: impl FnMut(Progress)) -> Result<Verified, DatasetError> {
    let mut seeder = Seeder::new(target, 0);
    let comparing = async {
        let mut other_prefixes = OtherPrefixes::default();
        let compared = compare(&mut seeder, dataset, &other_prefixes, &mut progress).await;
        if matches!(compared, Err(DatasetError::Mismatch { unexpected: 1.., .. })) {
            other_prefixes.find(&mut seeder, &dataset.keys).await?;
        }
        if other_prefixes.is_empty() { compared } else { compare(&mut seeder, dataset, &other_prefixes, &mut progress).await }
    };
    let verified = comparing.await;
    seeder.close().await;
    verified
}

async fn compare(
    seeder: &mut Seeder,
    dataset: &Dataset,
    other_prefixes: &OtherPrefixes,
    progress: &mut impl FnMut(Progress),
) -> Result<Verified, DatasetError> {
    let total = dataset.entries.len();
    let mut comparison = Comparison::new(&dataset.keys, &dataset.entries);
    let mut cursor = Cursor::of_small(dataset.keys.everything());
    let mut revision = 0;
    let mut pages = fit::Pages::default();
    while let Some(page) = cursor.request() {
        if seeder.stop.is_cancelled() {
            return Err(DatasetError::Interrupted { done: comparison.done, total });
        }
        let (read_at, found) = seeder.range(Range { revision, ..page }).await?;
        pages.take(&found).map_err(|invalid| DatasetError::Malformed { what: READ, invalid })?;
        if revision == 0 {
            // The first page sets the revision of all others.
            revision = read_at;
        }
        found.kvs.iter().filter(|kv| !other_prefixes.have(&kv.key, &dataset.keys)).for_each(|kv| comparison.take(kv));
        progress(Progress { done: comparison.done, total });
        cursor.advance(&found);
    }
    comparison.finish().map(|()| Verified { keys: total, revision })
}

/// What is found against what is expected, both in order of keys.
struct Comparison<'dataset> {
    keys: &'dataset Keyspace,
    expected: &'dataset [Entry],
    done: usize,
    missing: usize,
    different: usize,
    unexpected: usize,
    first: Option<String>,
}

impl<'dataset> Comparison<'dataset> {
    fn new(keys: &'dataset Keyspace, expected: &'dataset [Entry]) -> Self {
        Self { keys, expected, done: 0, missing: 0, different: 0, unexpected: 0, first: None }
    }

    fn take(&mut self, kv: &KeyValue) {
        self.skip_until(|entry| entry.key >= kv.key);
        match self.expected.get(self.done).filter(|entry| entry.key == kv.key) {
            Some(entry) => {
                self.done += 1;
                if entry.value != kv.value {
                    self.different += 1;
                    self.first.get_or_insert_with(|| format!("{}, which has another value", kv.key.to_text()));
                }
            }
            None if matches!(self.keys.parse(kv.key.as_bytes()), Some(ShopKey::Meta(_))) => {}
            None => {
                self.unexpected += 1;
                self.first.get_or_insert_with(|| format!("{}, which is not of the dataset", kv.key.to_text()));
            }
        }
    }

    /// The entries before that one are missing.
    fn skip_until(&mut self, is_it: impl Fn(&Entry) -> bool) {
        while let Some(entry) = self.expected.get(self.done).filter(|entry| !is_it(entry)) {
            self.done += 1;
            self.missing += 1;
            self.first.get_or_insert_with(|| format!("{}, which is missing", entry.key.to_text()));
        }
    }

    fn finish(mut self) -> Result<(), DatasetError> {
        self.skip_until(|_| false);
        let Self { missing, different, unexpected, first, .. } = self;
        first.map_or(Ok(()), |first| Err(DatasetError::Mismatch { missing, different, unexpected, first }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare_with(found: &[(&str, &str)]) -> Result<(), DatasetError> {
        let keys = Keyspace::new("p/");
        let entry = |key: &str| Entry { key: key.into(), value: "v".into() };
        let expected = [entry("p/event:a"), entry("p/event:b"), entry("p/user:c")];
        let mut comparison = Comparison::new(&keys, &expected);
        for (key, value) in found {
            comparison.take(&KeyValue { key: (*key).into(), value: (*value).into(), ..KeyValue::default() });
        }
        comparison.finish()
    }

    fn mismatch(missing: usize, different: usize, unexpected: usize, first: &str) -> Result<(), DatasetError> {
        Err(DatasetError::Mismatch { missing, different, unexpected, first: first.to_owned() })
    }

    #[test]
    fn differences_are_counted_and_the_first_is_named() {
        assert_eq!(compare_with(&[("p/event:a", "v"), ("p/event:b", "v"), ("p/meta:dataset", "{}"), ("p/user:c", "v")]), Ok(()));
        let changed = compare_with(&[("p/event:a", "v"), ("p/event:b", "w"), ("p/user:c", "v")]);
        assert_eq!(changed, mismatch(0, 1, 0, "p/event:b, which has another value"));
        assert_eq!(compare_with(&[("p/event:b", "v")]), mismatch(2, 0, 0, "p/event:a, which is missing"));
        let more = compare_with(&[("p/event:a", "v"), ("p/event:aa", "v"), ("p/event:b", "v"), ("p/user:c", "v"), ("p/user:d", "v")]);
        assert_eq!(more, mismatch(0, 0, 2, "p/event:aa, which is not of the dataset"));
    }
}
