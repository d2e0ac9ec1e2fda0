//! Reads a member's own content into a spool, so that only about one page is in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ticketcd_history::Revision;
use ticketcd_history::audit::AuditPage;
use ticketcd_history::event::Event;
use ticketcd_history::request::{KeyValue, Range, RangeResponse};
use ticketcd_history::spool::Spool;
use tokio::time::Instant;

use super::cursor::{Cursor, bytes_of};
use super::patience::{Patience, ReadError};
use super::{PAGE_KEYS, PAUSE, is_compacted};
use crate::etcd::{Client, ClientError, fit};

/// A recorded page ends once it has this many bytes. The history's compressor then still finds the previous member's equal page.
const RECORDED_PAGE_BYTES: usize = 512 << 10;
/// The longest wait for one page, however large the database is.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// What an audit knows in advance, and how far it has got. Clones share the progress.
#[derive(Clone, Debug, Default)]
pub struct Paging {
    largest_bytes: usize,
    keys_read: Arc<AtomicU64>,
    keys_total: Arc<AtomicU64>,
}

impl Paging {
    /// `largest_bytes` is the size of the largest key-value that the run has written.
    pub fn new(largest_bytes: usize) -> Self {
        Self { largest_bytes, ..Self::default() }
    }

    /// How many keys have been read, and of how many, summed over all readings that have begun.
    pub fn progress(&self) -> (u64, u64) {
        (self.keys_read.load(Ordering::Relaxed), self.keys_total.load(Ordering::Relaxed))
    }
}

/// A read of the member's own content: serializable reads are served from what it has, without asking others.
pub(super) fn at_revision(range: Range, revision: Revision) -> Range {
    Range { revision, serializable: true, ..range }
}

pub(super) struct PageReader<'client> {
    client: &'client Client,
    cursor: Cursor,
    count_check: fit::Pages,
}

impl<'client> PageReader<'client> {
    pub(super) fn new(client: &'client Client, cursor: Cursor) -> Self {
        Self { client, cursor, count_check: fit::Pages::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.cursor.request().is_none()
    }

    /// After an error, the next call asks for the same page again.
    pub(super) async fn next(&mut self, timeout: Duration) -> Result<Option<RangeResponse>, ClientError> {
        let Some(range) = self.cursor.request() else { return Ok(None) };
        let (_, page) = self.client.fitting_range(&range, timeout).await?;
        self.count_check.take(&page).map_err(|invalid| self.client.invalid(invalid))?;
        self.cursor.advance(&page);
        Ok(Some(page))
    }
}

/// Cuts the keys into the pages that are recorded. Equal contents give equal pages, however they were requested.
struct PageCutter {
    spool: Spool,
    page: AuditPage,
    bytes: usize,
}

impl PageCutter {
    fn new(empty: AuditPage) -> Self {
        Self { spool: Spool::default(), page: empty, bytes: 0 }
    }

    fn push(&mut self, kv: KeyValue) {
        if self.bytes >= RECORDED_PAGE_BYTES || self.page.kvs.len() == PAGE_KEYS {
            let kvs = std::mem::take(&mut self.page.kvs);
            self.spool.push(&Event::AuditPage(AuditPage { kvs, ..self.page }));
            self.bytes = 0;
        }
        self.bytes += bytes_of(&kv);
        self.page.kvs.push(kv);
    }

    fn finish(mut self) -> Spool {
        self.spool.push(&Event::AuditPage(self.page));
        self.spool
    }
}

/// The pages of a range. `empty` gives their stage, member and revision. If the first page fails, it is requested again for up to
/// `retry_for`. Later pages are always retried, so that one lost response does not waste a long reading.
pub(super) async fn read_content(
    client: &Client,
    range: Range,
    empty: AuditPage,
    paging: &Paging,
    mut retry_for: Duration,
) -> Result<Spool, ReadError> {
    let mut reader = PageReader::new(client, Cursor::new(at_revision(range, empty.revision), paging.largest_bytes));
    let mut cutter = PageCutter::new(empty);
    let (mut is_first, mut failing_since) = (true, None);
    let patience = Patience::with(client).await.unwrap_or_default();
    loop {
        match reader.next(patience.timeout().min(PAGE_TIMEOUT)).await.map_err(|error| patience.explain("Range", error)) {
            Ok(Some(page)) => {
                if std::mem::take(&mut is_first) {
                    paging.keys_total.fetch_add(page.count.unsigned_abs(), Ordering::Relaxed);
                }
                paging.keys_read.fetch_add(page.kvs.len() as u64, Ordering::Relaxed);
                page.kvs.into_iter().for_each(|kv| cutter.push(kv));
                (failing_since, retry_for) = (None, super::READING_TIMEOUT);
            }
            Ok(None) => return Ok(cutter.finish()),
            Err(error) if !is_compacted(&error) && failing_since.get_or_insert_with(Instant::now).elapsed() < retry_for => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::audit::AuditStage;

    use super::*;

    #[test]
    fn large_values_are_recorded_in_short_pages() {
        let lengths = |keys, bytes| {
            let mut cutter = PageCutter::new(AuditPage { stage: AuditStage::Healed, member: MemberIndex(0), revision: 1, kvs: Vec::new() });
            (0..keys).for_each(|_| cutter.push(KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() }));
            let length = |event| if let Event::AuditPage(page) = event { Some(page.kvs.len()) } else { None };
            cutter.finish().into_events().filter_map(length).collect::<Vec<_>>()
        };
        assert_eq!(lengths(5, RECORDED_PAGE_BYTES / 2), [2, 2, 1]);
        assert_eq!(lengths(1_000, 256), [1_000]);
        assert_eq!(lengths(0, 0), [0]);
    }
}
