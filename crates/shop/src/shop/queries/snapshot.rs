//! Reads of one query, all at one revision: the one at which the first of them was served.
//!
//! No response is huge. However much a query reads, it asks for a bounded number of keys at a time, fewer of them where
//! their values are long.

use std::collections::VecDeque;

use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::{CallError, InvalidResponse, RecordingClient, fit};
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{KeyValue, Range, RangeResponse, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp};
use ticketcd_model::Keyspace;

use super::QueryError;

/// Keys in one response, at most, unless the query chooses the size of its pages.
pub const PAGE_KEYS_MAX: usize = 512;
/// Keys in the first response, before it is known how long the values are.
const FIRST_PAGE_KEYS: usize = 128;
/// Bytes in one response, about: the next one is sized by what the last one weighed.
const PAGE_BYTES: usize = 256 << 10;
/// Keys and values that one query reads, at most. They are all in memory until the query is complete.
pub const QUERY_BYTES_MAX: usize = 1 << 30;
/// Operations that etcd accepts in one transaction.
const OPERATIONS_MAX: usize = 128;
/// Keys that each range of a transaction may return, at least: as many as an event has ticket types, mostly.
const RANGE_KEYS_MIN: usize = 4;
/// How often a query begins, when what it reads is compacted away meanwhile.
const BEGINNINGS_MAX: u32 = 5;

/// The reads of one query.
pub struct Snapshot<'caller> {
    pub keys: &'caller Keyspace,
    caller: &'caller mut RecordingClient,
    purpose: Purpose,
    /// The revision of all its reads; 0 until the first response.
    pub revision: Revision,
    beginnings: u32,
    page_keys: usize,
    /// Whether `page_keys` follows the length of the values.
    adapts_pages: bool,
}

/// Makes the reads of a query at one revision, which the first of them fixes. It begins again at a new one when that was compacted away on
/// the way, unless that happens too often.
macro_rules! at_one_revision {
    ($snapshot:ident, $read:expr) => {
        loop {
            match $read.await {
                Err(error) if $snapshot.begins_again(&error) => {}
                outcome => break outcome,
            }
        }
    };
}
pub(super) use at_one_revision;

impl<'caller> Snapshot<'caller> {
    /// A snapshot that the first read fixes.
    pub fn new(keys: &'caller Keyspace, caller: &'caller mut RecordingClient, purpose: Purpose) -> Self {
        Self { keys, caller, purpose, revision: 0, beginnings: 1, page_keys: FIRST_PAGE_KEYS, adapts_pages: true }
    }

    /// Reads at an earlier revision. If that has been compacted, the query begins again at the latest one.
    pub fn at(self, revision: Revision) -> Self {
        Self { revision, ..self }
    }

    /// Asks for this many keys at a time. Use it only for values that are known to be short.
    pub fn in_pages_of(self, page_keys: usize) -> Self {
        Self { page_keys, adapts_pages: false, ..self }
    }

    /// Whether the query that failed is to begin again: see `at_one_revision`.
    pub fn begins_again(&mut self, error: &QueryError) -> bool {
        let again = matches!(error, QueryError::Compacted { .. }) && self.beginnings < BEGINNINGS_MAX;
        if again {
            self.beginnings += 1;
            self.revision = 0;
        }
        again
    }

    /// Everything in these ranges, in order of keys; as much of it in one round trip as one response may hold.
    pub async fn all(&mut self, wanted: Vec<Range>) -> Result<Vec<KeyValue>, QueryError> {
        // What is still to be read, or the rest of it.
        let mut open: VecDeque<(Range, fit::Pages)> = wanted.into_iter().map(|range| (range, fit::Pages::default())).collect();
        let mut found = Vec::new();
        let mut total_bytes = 0_usize;
        while !open.is_empty() {
            let count = open.len().min(OPERATIONS_MAX).min((self.page_keys / RANGE_KEYS_MIN).max(1));
            let asked: Vec<_> = open.drain(..count).collect();
            let limit = (self.page_keys / count).max(1) as i64;
            let page = |(range, _): &(Range, fit::Pages)| Range {
                revision: self.revision,
                limit: if range.keys_only { 1 } else { limit },
                ..range.clone()
            };
            let pages = self.pages(asked.iter().map(page).collect()).await?;
            let (mut keys, mut bytes) = (0, 0);
            for ((mut range, mut read), page) in asked.into_iter().zip(pages) {
                keys += page.kvs.len();
                bytes += page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
                if !range.keys_only {
                    read.take(&page)?;
                    if let Some(last) = page.kvs.last().filter(|_| page.more) {
                        range.key = successor(&last.key);
                        open.push_back((range, read));
                    }
                }
                found.extend(page.kvs);
            }
            total_bytes = total_bytes.saturating_add(bytes);
            if total_bytes > QUERY_BYTES_MAX {
                return Err(QueryError::TooLarge);
            }
            if self.adapts_pages {
                self.page_keys = next_page(self.page_keys, keys, bytes);
            }
        }
        found.sort_unstable_by(|left: &KeyValue, right| left.key.cmp(&right.key));
        Ok(found)
    }

    /// How many keys each of these ranges contains. They must be reads of the count only.
    pub async fn counts(&mut self, ranges: &[Range]) -> Result<Vec<i64>, QueryError> {
        let mut counts = Vec::with_capacity(ranges.len());
        for ranges in ranges.chunks(OPERATIONS_MAX) {
            let ranges = ranges.iter().map(|range| Range { revision: self.revision, ..range.clone() }).collect();
            counts.extend(self.pages(ranges).await?.iter().map(|page| page.count));
        }
        Ok(counts)
    }

    /// One page of each range, in one round trip.
    async fn pages(&mut self, ranges: Vec<Range>) -> Result<Vec<RangeResponse>, QueryError> {
        if let [range] = &ranges[..] {
            let (revision, body) = self.ask(Request::Range(range.clone())).await?;
            return Ok(vec![fit::range_response(range, revision, body)?]);
        }
        let txn = Txn { success: ranges.into_iter().map(TxnOp::Range).collect(), ..Txn::default() };
        let (revision, body) = self.ask(Request::Txn(txn.clone())).await?;
        let ResponseBody::Txn { succeeded, responses } = body else { return Err(InvalidResponse::Kind.into()) };
        fit::txn(&txn, revision, succeeded, &responses)?;
        let page = |body| match body {
            ResponseOp::Range(range) => Ok(range),
            _ => Err(InvalidResponse::Kind.into()),
        };
        responses.into_iter().map(|response| page(response.body)).collect()
    }

    /// A response, and the revision of its header.
    async fn ask(&mut self, request: Request) -> Result<(Revision, ResponseBody), QueryError> {
        let outcome = self.caller.read(self.purpose, request).await;
        let is_refused = matches!(outcome, CallOutcome::Refused { .. });
        let Response { revision, body, .. } = CallError::response(outcome).map_err(|error| match error.cause() {
            Some(Cause::Compacted) if is_refused => QueryError::Compacted { revision: self.revision, times: self.beginnings },
            _ => error.into(),
        })?;
        if self.revision == 0 {
            self.revision = revision;
        }
        Ok((revision, body))
    }
}

/// How many keys to ask for after a response with this number of keys and bytes: as many as weigh what a response should, but not
/// many more than last time, for the next values may be longer.
fn next_page(page_keys: usize, keys: usize, bytes: usize) -> usize {
    if keys == 0 {
        return page_keys;
    }
    let fitting = PAGE_BYTES.saturating_mul(keys) / bytes.max(1);
    fitting.min(page_keys.saturating_mul(2)).clamp(1, PAGE_KEYS_MAX)
}

pub fn parse<T: serde::de::DeserializeOwned>(kv: &KeyValue) -> Result<T, QueryError> {
    serde_json::from_slice(kv.value.as_bytes()).map_err(|source| QueryError::Json { key: kv.key.to_text(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_come_few_at_a_time_and_short_ones_many() {
        assert_eq!(next_page(128, 128, 128 * 100), 256);
        assert_eq!(next_page(512, 512, 512 * 100), 512);
        assert_eq!(next_page(128, 100, 100 * (400 << 10)), 1, "one value is always asked for");
        assert_eq!(next_page(128, 10, 10 * (64 << 10)), 4);
        assert_eq!(next_page(1, 1, 100), 2, "one long value does not slow down the rest for ever");
        assert_eq!(next_page(128, 0, 0), 128);
    }
}
