//! Writing a dataset: in parallel, in conditional batches, and again from where it stopped.

use std::ops::Range;

use ticketcd_client::etcd::{InvalidResponse, fit};
use ticketcd_history::impact::ForeignKeys;
use ticketcd_history::request::{self, Request, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::{Blob, Revision};
use tokio::task::JoinSet;

use super::marker::{self, Marker};
use super::run_marker::MarkedRun;
use super::{CleanUp, Dataset, DatasetError, Entry, Progress, Seeder, Target};
use crate::shop::{created, get, put};

/// Keys in a transaction: etcd's own limit (`--max-txn-ops`, 128) without the marker.
const BATCH_OPERATIONS_MAX: usize = 127;
/// Bytes in a transaction, well below etcd's limit of 1.5 MiB (`--max-request-bytes`).
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Attempts at a batch while another loader writes the same keys.
const ROUNDS: u32 = 4;
/// What a batch is called in errors.
const WRITE: &str = "write a batch";

/// How a dataset is written.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// Batches in flight at a time.
    pub workers: usize,
    /// Remove ticketcd's keys under the prefix first, and write the dataset beside all others. Without a prefix, nothing is removed.
    pub force: bool,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self { workers: 8, force: false }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// Keys written now.
    pub written: usize,
    /// Keys that were there already, with the value they should have.
    pub skipped: usize,
    /// What a forced load left under the prefix, because ticketcd did not write it.
    pub foreign: Option<ForeignKeys>,
    /// The longer prefixes that a forced load left alone, because each has a run or a shop of its own.
    pub other_prefixes: Vec<String>,
}

/// Writes a dataset under its prefix. No key that is there is overwritten: every batch compares that its keys are absent. When the prefix
/// holds a part of the same dataset the rest is written.
///
/// # Errors
/// When there is something else under the prefix and `force` is not set, when a key has another value than it should,
/// when no member responds, or when it is stopped.
pub async fn load(
    dataset: &Dataset,
    target: &Target,
    options: LoadOptions,
    progress: impl FnMut(Progress),
) -> Result<Loaded, DatasetError> {
    let mut seeder = Seeder::new(target, 0);
    let loaded = async {
        let prepared = prepare(&mut seeder, dataset, target, options.force).await?;
        // Removing the dataset removes the marker, and no batch is written without it.
        let (_, created) = Marker::read(&mut seeder, &dataset.keys).await?.ok_or(DatasetError::Removed)?;
        let loaded = write_all(dataset, target, created, options.workers.max(1), progress).await?;
        let is_marked = Marker::of(dataset, true).put(&mut seeder, &dataset.keys, created).await?;
        if is_marked { Ok(Loaded { written: loaded.written, skipped: loaded.skipped, ..prepared }) } else { Err(DatasetError::Removed) }
    };
    // A key that outlasted the clean-up is not ours. Tested by `a_forced_load_overwrites_no_foreign_key`.
    let loaded = loaded.await.map_err(|error| match error {
        DatasetError::Changed { key } if options.force => DatasetError::InTheWay { key },
        other => other,
    });
    seeder.close().await;
    loaded
}

/// Checks that the prefix is empty or holds this dataset, and writes the marker. Returns what `force` did not remove.
async fn prepare(seeder: &mut Seeder, dataset: &Dataset, target: &Target, force: bool) -> Result<Loaded, DatasetError> {
    let everything = request::Range { count_only: true, ..dataset.keys.everything() };
    let (_, found) = seeder.range(everything.clone()).await?;
    let mut prepared = Loaded::default();
    if force && found.count > 0 && !dataset.keys.prefix().is_empty() {
        let mut clean_up = CleanUp::new(&dataset.keys, target);
        clean_up.remove_all(|_| ()).await?;
        prepared.foreign = clean_up.foreign_keys(None);
        prepared.other_prefixes = clean_up.other_prefixes();
    }
    // A run writes its own marker before its dataset.
    let is_empty = found.count == 0 || (found.count == 1 && MarkedRun::read(seeder, &dataset.keys).await?.is_some());
    if force || is_empty {
        // When two load at the same time, the marker of the first stays.
        Marker::of(dataset, false).put(seeder, &dataset.keys, 0).await?;
    }
    let what = match Marker::read(seeder, &dataset.keys).await? {
        Some((there, _)) if there == Marker::of(dataset, there.complete) => return Ok(prepared),
        Some((there, _)) => there.describe(),
        None if force => return Err(DatasetError::InTheWay { key: marker::key(&dataset.keys).to_text() }),
        None => "not written by this program as a dataset".to_owned(),
    };
    let (_, found) = seeder.range(everything).await?;
    Err(DatasetError::NotEmpty { prefix: dataset.keys.prefix().to_owned(), keys: found.count, what })
}

/// Writes all batches, `workers` of them at a time. After a failure those in flight complete.
async fn write_all(
    dataset: &Dataset,
    target: &Target,
    created: Revision,
    workers: usize,
    mut progress: impl FnMut(Progress),
) -> Result<Loaded, DatasetError> {
    let total = dataset.entries.len();
    let marker = (marker::key(&dataset.keys), created);
    let mut batches = batches(&dataset.entries, target.batch_bytes().min(BATCH_BYTES_MAX)).into_iter();
    let mut idle: Vec<Seeder> = (0..workers.min(batches.len())).map(|worker| Seeder::new(target, worker)).collect();
    let mut writing = JoinSet::new();
    let mut loaded = Loaded::default();
    let mut failure = None;
    progress(Progress { done: 0, total });
    loop {
        while failure.is_none()
            && !target.stop.is_cancelled()
            && !idle.is_empty()
            && let Some(batch) = batches.next()
            && let Some(mut seeder) = idle.pop()
        {
            let (entries, marker) = (dataset.entries.clone(), marker.clone());
            writing.spawn(async move { (write_batch(&mut seeder, &marker, &entries[batch]).await, seeder) });
        }
        let Some(written) = writing.join_next().await else { break };
        let (written, seeder) = written.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        idle.push(seeder);
        match written {
            Ok(batch) => {
                loaded.written += batch.written;
                loaded.skipped += batch.skipped;
                progress(Progress { done: loaded.written + loaded.skipped, total });
            }
            Err(DatasetError::Interrupted { .. }) => {}
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    for seeder in idle {
        seeder.close().await;
    }
    let done = loaded.written + loaded.skipped;
    match failure {
        Some(error) => Err(error),
        None if done < total => Err(DatasetError::Interrupted { done, total }),
        None => Ok(loaded),
    }
}

/// Writes those keys of a batch that do not exist. The failure branch returns which they are, so that an attempt whose
/// response was lost, or an earlier run, is found out without another round trip.
async fn write_batch(seeder: &mut Seeder, marker: &(Blob, Revision), batch: &[Entry]) -> Result<Loaded, DatasetError> {
    let mut pending: Vec<&Entry> = batch.iter().collect();
    for _ in 0..ROUNDS {
        let txn = put_if_absent(marker, &pending);
        let malformed = |invalid| DatasetError::Malformed { what: WRITE, invalid };
        let response = seeder.request(WRITE, &Request::Txn(txn.clone())).await?;
        let ResponseBody::Txn { succeeded, responses } = response.body else { return Err(malformed(InvalidResponse::Kind)) };
        fit::txn(&txn, response.revision, succeeded, &responses).map_err(malformed)?;
        if succeeded {
            return Ok(Loaded { written: pending.len(), skipped: batch.len() - pending.len(), ..Loaded::default() });
        }
        let found = responses.last().map(|result| &result.body);
        let is_there = |found: &request::RangeResponse| found.kvs.first().is_some_and(|kv| kv.create_revision == marker.1);
        if !matches!(found, Some(ResponseOp::Range(found)) if is_there(found)) {
            return Err(DatasetError::Removed);
        }
        pending = absent(&pending, &responses)?;
        if pending.is_empty() {
            return Ok(Loaded { written: 0, skipped: batch.len(), ..Loaded::default() });
        }
    }
    let message = format!("another client keeps writing there ({ROUNDS} times)");
    Err(DatasetError::Unreachable { what: WRITE, message })
}

/// Writes these entries if none of them exists, and if the marker does since its revision: the dataset was not removed meanwhile.
fn put_if_absent((marker, created_at): &(Blob, Revision), entries: &[&Entry]) -> Txn {
    let absent = entries.iter().map(|entry| created(entry.key.clone(), 0));
    let keys = entries.iter().map(|entry| &entry.key);
    Txn {
        compares: absent.chain([created(marker.clone(), *created_at)]).collect(),
        success: entries.iter().map(|entry| TxnOp::Put(put(entry.key.clone(), entry.value.clone()))).collect(),
        failure: keys.chain([marker]).map(|key| TxnOp::Range(get(key.clone()))).collect(),
    }
}

/// The entries that the responses say are not there.
fn absent<'entry>(entries: &[&'entry Entry], responses: &[TxnResponse]) -> Result<Vec<&'entry Entry>, DatasetError> {
    let mut absent = Vec::new();
    for (&entry, response) in entries.iter().zip(responses) {
        let ResponseOp::Range(found) = &response.body else { continue };
        match found.kvs.first() {
            None => absent.push(entry),
            Some(kv) if kv.value == entry.value => {}
            Some(_) => return Err(DatasetError::Changed { key: entry.key.to_text() }),
        }
    }
    Ok(absent)
}

/// Cuts entries into batches that etcd takes.
fn batches(entries: &[Entry], bytes_max: usize) -> Vec<Range<usize>> {
    let mut batches: Vec<Range<usize>> = Vec::new();
    let mut bytes = 0;
    for (index, entry) in entries.iter().enumerate() {
        // The key is sent three times: in the compare and in both branches.
        let size = 3 * entry.key.len() + entry.value.len();
        bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < BATCH_OPERATIONS_MAX && bytes <= bytes_max => batch.end += 1,
            _ => {
                batches.push(index..index + 1);
                bytes = size;
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(bytes: usize) -> Entry {
        Entry { key: "k".into(), value: vec![b'x'; bytes].into() }
    }

    #[test]
    fn batches_respect_both_limits_and_lose_nothing() {
        let many: Vec<Entry> = (0..300).map(|_| entry(10)).collect();
        assert_eq!(batches(&many, BATCH_BYTES_MAX), [0..127, 127..254, 254..300]);
        let large = [entry(400 << 10), entry(400 << 10), entry(900 << 10), entry(1)];
        assert_eq!(batches(&large, BATCH_BYTES_MAX), [0..1, 1..2, 2..3, 3..4]);
        assert!(batches(&[], BATCH_BYTES_MAX).is_empty());
    }

    #[test]
    fn a_key_with_another_value_is_never_overwritten() {
        let entries = [entry(1), entry(2)];
        let pending: Vec<&Entry> = entries.iter().collect();
        let found = |value: &Blob| TxnResponse {
            revision: 1,
            body: ResponseOp::Range(request::RangeResponse {
                kvs: vec![request::KeyValue { value: value.clone(), ..request::KeyValue::default() }],
                more: false,
                count: 1,
            }),
        };
        let missing = TxnResponse { revision: 1, body: ResponseOp::Range(request::RangeResponse::default()) };
        assert_eq!(absent(&pending, &[found(&entries[0].value), missing]).unwrap(), [&entries[1]]);
        assert!(absent(&pending, &[found(&entries[1].value)]).is_err());
    }
}
