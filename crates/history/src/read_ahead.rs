//! Reads a history ahead of who uses it: where a CPU is left for it, decompressing and decoding have a thread of their own.
//!
//! What is decoded ahead is bounded in bytes: an event may have 64 MiB, and in memory it takes several times that.
//!
//! The events, their order, the errors and the tail are those of [`HistoryReader`].

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use crate::byte_budget::{ByteBudget, Held};
use crate::coding::bytes_in_full;
use crate::event::Event;
use crate::frame::SHARED_FRAME_BYTES_MAX;
use crate::integrity::Tail;
use crate::reader::{HistoryError, HistoryReader};
use crate::spares::Spares;

/// The checks keep two CPUs busy. With no more than that, another thread only moves the events from one cache to the other.
const PROCESSORS_MIN: usize = 3;

/// Batches that are decoded ahead. More would only take memory: one side is always the slower one.
const BATCHES_AHEAD: usize = 6;

/// Bytes of the frames of batches that wait for someone.
pub const BYTES_AHEAD_MAX: u64 = 24 * SHARED_FRAME_BYTES_MAX as u64;

/// The most bytes that the frame of these events has. A frame of several records is small; one of a single record is measured.
pub fn encoded_bytes_max(events: &[Event]) -> u64 {
    match events {
        [event] => bytes_in_full(event),
        _ => SHARED_FRAME_BYTES_MAX as u64,
    }
}

/// The events of a history file, in the order they were recorded, in batches: each the events of a frame.
#[derive(Debug)]
pub struct ReadAhead(Source);

#[derive(Debug)]
enum Source {
    OnDemand(Box<Batches>),
    Ahead(DecodingThread),
}

type Batch = Arc<Vec<Event>>;

impl ReadAhead {
    /// Reads what a reader has still to read.
    pub fn new(reader: HistoryReader) -> Self {
        if thread::available_parallelism().is_ok_and(|processors| processors.get() >= PROCESSORS_MIN) {
            Self::within(reader, ByteBudget::new(BYTES_AHEAD_MAX))
        } else {
            Self::on_demand(reader)
        }
    }

    fn within(reader: HistoryReader, budget: ByteBudget) -> Self {
        Self(Source::Ahead(DecodingThread::start(Batches::new(reader), budget)))
    }

    fn on_demand(reader: HistoryReader) -> Self {
        Self(Source::OnDemand(Box::new(Batches::new(reader))))
    }

    /// How the file ends; known after the last event.
    pub fn tail(&self) -> &Tail {
        match &self.0 {
            Source::OnDemand(batches) => batches.reader.tail(),
            Source::Ahead(thread) => &thread.tail,
        }
    }
}

impl Iterator for ReadAhead {
    type Item = Result<Arc<Vec<Event>>, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        let batch = match &mut self.0 {
            Source::OnDemand(batches) => batches.next_batch().map(|next| next.map(|(batch, _)| batch)),
            Source::Ahead(thread) => thread.next_batch(),
        };
        batch.transpose()
    }
}

/// Decodes into batches that nobody else has any more.
struct Batches {
    reader: HistoryReader,
    spares: Spares<Vec<Event>>,
}

impl Batches {
    fn new(reader: HistoryReader) -> Self {
        Self { reader, spares: Spares::default() }
    }

    /// The next batch, with the bytes of its frame.
    fn next_batch(&mut self) -> Result<Option<(Batch, u64)>, HistoryError> {
        // One that is used again still has its events: they are dropped by the thread that allocated them.
        let mut batch = self.spares.take().unwrap_or_default();
        if !self.reader.next_batch(Arc::make_mut(&mut batch))? {
            return Ok(None);
        }
        let bytes = self.reader.frame_bytes();
        // The memory of a large one is not worth keeping, nor are its events until it is used again.
        if bytes <= SHARED_FRAME_BYTES_MAX as u64 {
            self.spares.remember(&batch);
        }
        Ok(Some((batch, bytes)))
    }

    /// Sends batches until the file ends, or the receiver is gone.
    fn send_all(mut self, sender: &SyncSender<(Batch, Held)>, budget: &ByteBudget) -> Result<Tail, HistoryError> {
        while let Some((batch, bytes)) = self.next_batch()? {
            let held = budget.hold(bytes);
            if sender.send((batch, held)).is_err() {
                break;
            }
        }
        Ok(self.reader.tail().clone())
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Batches").finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct DecodingThread {
    batches: Receiver<(Batch, Held)>,
    /// That of the batch that was given last: it counts until the next one is asked for.
    held: Option<Held>,
    /// It ends with what is wrong, or how the file ends.
    thread: Option<JoinHandle<Result<Tail, HistoryError>>>,
    tail: Tail,
}

impl DecodingThread {
    fn start(batches: Batches, budget: ByteBudget) -> Self {
        let (sender, receiver) = sync_channel(BATCHES_AHEAD);
        let thread = thread::spawn(move || batches.send_all(&sender, &budget));
        Self { batches: receiver, held: None, thread: Some(thread), tail: Tail::NotClosed }
    }

    fn next_batch(&mut self) -> Result<Option<Batch>, HistoryError> {
        self.held = None;
        if let Ok((batch, held)) = self.batches.recv() {
            self.held = Some(held);
            return Ok(Some(batch));
        }
        // It has sent its last batch.
        if let Some(thread) = self.thread.take() {
            self.tail = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::annotation::Purpose;
    use crate::audit::{AuditPage, AuditStage};
    use crate::call::{CallId, Invoke};
    use crate::event::Ended;
    use crate::frame::RECORD_HEADER_BYTES;
    use crate::ids::MemberIndex;
    use crate::request::{KeyValue, Request, Txn, TxnOp};
    use crate::writer::HistoryWriter;

    /// A history of this many events, without its last bytes.
    fn history(events: u64, cut: u64) -> (tempfile::TempDir, std::path::PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.zst");
        let mut writer = HistoryWriter::create(&path).unwrap();
        for at in 0..events {
            writer.append(&Event::Ended(Ended { at, interrupted: false, stopped: None })).unwrap();
            if at % 700 == 0 {
                writer.flush().unwrap();
            }
        }
        writer.finish(Vec::new()).unwrap();
        let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(file.metadata().unwrap().len() - cut).unwrap();
        (directory, path)
    }

    fn ahead(reader: HistoryReader) -> ReadAhead {
        ReadAhead::within(reader, ByteBudget::new(BYTES_AHEAD_MAX))
    }

    #[test]
    fn it_gives_what_the_reader_gives() {
        [ahead, ReadAhead::on_demand].into_iter().for_each(assert_gives_what_the_reader_gives);
    }

    fn assert_gives_what_the_reader_gives(start: fn(HistoryReader) -> ReadAhead) {
        for (events, cut) in [(0, 0), (1, 0), (1_024, 0), (5_000, 0), (5_000, 3), (10, 1)] {
            let (_directory, path) = history(events, cut);
            let mut plain = HistoryReader::open(&path).unwrap();
            let expected: Vec<Event> = plain.by_ref().map(Result::unwrap).collect();
            let mut ahead = start(HistoryReader::open(&path).unwrap());
            let given: Vec<Event> = ahead.by_ref().flat_map(|batch| batch.unwrap().to_vec()).collect();
            assert_eq!(given, expected);
            assert_eq!(ahead.tail(), plain.tail());
            assert!(ahead.next().is_none());
        }
    }

    #[test]
    fn a_malformed_event_ends_the_history_after_those_before_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.zst");
        let mut writer = HistoryWriter::create(&path).unwrap();
        let ended = Event::Ended(Ended { at: 1, interrupted: false, stopped: None });
        for event in [&ended, &nested_too_deeply(), &ended] {
            writer.append(event).unwrap();
        }
        writer.finish(Vec::new()).unwrap();
        for start in [ahead, ReadAhead::on_demand] {
            let mut history = start(HistoryReader::open(&path).unwrap());
            assert_eq!(*history.next().unwrap().unwrap(), std::slice::from_ref(&ended));
            assert!(matches!(history.next(), Some(Err(HistoryError::Malformed { number: 2, .. }))));
            assert!(history.next().is_none());
        }
    }

    /// An event that can be written and not read.
    fn nested_too_deeply() -> Event {
        let nest = |txn, _| Txn { success: vec![TxnOp::Txn(Box::new(txn))], ..Txn::default() };
        let request = Request::Txn((0..100).fold(Txn::default(), nest));
        let id = CallId { worker: 0, sequence: 1 };
        Event::Invoke(Invoke { id, member: MemberIndex(0), sent: 0, purpose: Purpose::Unstated, orders: Vec::new(), request })
    }

    /// What waits for someone is bounded in bytes: eight records of a megabyte are never there together.
    #[test]
    fn large_records_are_not_all_decoded_ahead() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.zst");
        let mut writer = HistoryWriter::create(&path).unwrap();
        // None is the same as another one, which a frame would have once only.
        let kvs = (0..200_000).map(|mod_revision| KeyValue { mod_revision, ..KeyValue::default() }).collect();
        let page = AuditPage { stage: AuditStage::Healed, member: MemberIndex(0), revision: 1, kvs };
        for _ in 0..8 {
            writer.append(&Event::AuditPage(page.clone())).unwrap();
        }
        writer.finish(Vec::new()).unwrap();
        let bytes = encoded_bytes_max(&[Event::AuditPage(page)]) + RECORD_HEADER_BYTES as u64;
        assert!(bytes > SHARED_FRAME_BYTES_MAX as u64, "{bytes}");
        let budget = ByteBudget::new(2 * bytes);
        let ahead = ReadAhead::within(HistoryReader::open(&path).unwrap(), budget.clone());
        assert_eq!(ahead.map(|batch| batch.unwrap().len()).sum::<usize>(), 8);
        assert!((bytes..=2 * bytes).contains(&budget.peak()), "{} of {bytes}", budget.peak());
        // One that is larger than the limit passes alone.
        let budget = ByteBudget::new(1);
        let ahead = ReadAhead::within(HistoryReader::open(&path).unwrap(), budget.clone());
        assert_eq!((ahead.filter_map(Result::ok).count(), budget.peak()), (8, bytes));
    }

    #[test]
    fn who_stops_listening_stops_the_reading() {
        let (_directory, path) = history(100_000, 0);
        let mut ahead = ahead(HistoryReader::open(&path).unwrap());
        assert!(ahead.next().unwrap().is_ok());
        drop(ahead);
    }
}
