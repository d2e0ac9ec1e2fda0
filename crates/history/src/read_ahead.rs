//! Reads a history ahead of who uses it: decompressing and decoding are done by a thread of their own.
//!
//! What is decoded ahead is bounded in bytes: an event may have 64 MiB, and in memory it takes several times that.
//!
//! The events, their order, the errors and the tail are those of [`HistoryReader`].

use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{self, JoinHandle};

use crate::byte_budget::{ByteBudget, Held};
use crate::coding::bytes_in_full;
use crate::event::Event;
use crate::frame::SHARED_FRAME_BYTES_MAX;
use crate::integrity::Tail;
use crate::reader::{HistoryError, HistoryReader};
use crate::spares::Spares;

/// Batches that are decoded ahead. More would only take memory: one side is always the slower one.
const BATCHES_AHEAD: usize = 6;

/// Bytes of the frames of batches that wait for someone, as [`encoded_bytes_max`] counts them.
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
pub struct ReadAhead {
    batches: Receiver<(Arc<Vec<Event>>, Held)>,
    /// That of the batch that was given last: it counts until the next one is asked for.
    held: Option<Held>,
    /// It ends with what is wrong, or how the file ends.
    decoder: Option<JoinHandle<Result<Tail, HistoryError>>>,
    tail: Tail,
}

impl ReadAhead {
    /// Reads what a reader has still to read.
    pub fn new(reader: HistoryReader) -> Self {
        Self::within(reader, ByteBudget::new(BYTES_AHEAD_MAX))
    }

    fn within(mut reader: HistoryReader, budget: ByteBudget) -> Self {
        let (sender, receiver) = sync_channel(BATCHES_AHEAD);
        let decode = move || {
            let mut spares = Spares::default();
            loop {
                // One that is used again still has its events: it is this thread that drops them.
                let mut batch: Arc<Vec<Event>> = spares.take().unwrap_or_default();
                let Some(events) = Arc::get_mut(&mut batch) else { continue };
                if !reader.next_batch(events)? {
                    break;
                }
                let bytes = encoded_bytes_max(&batch);
                // The memory of a large one is not worth keeping, nor are its events until it is used again.
                if bytes <= SHARED_FRAME_BYTES_MAX as u64 {
                    spares.remember(&batch);
                }
                // The receiver is gone: there is nothing left to do.
                let held = budget.hold(bytes);
                if sender.send((batch, held)).is_err() {
                    break;
                }
            }
            Ok(reader.tail().clone())
        };
        Self { batches: receiver, held: None, decoder: Some(thread::spawn(decode)), tail: Tail::NotClosed }
    }

    /// How the file ends; known after the last event.
    pub fn tail(&self) -> &Tail {
        &self.tail
    }
}

impl Iterator for ReadAhead {
    type Item = Result<Arc<Vec<Event>>, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.held = None;
        if let Ok((batch, held)) = self.batches.recv() {
            self.held = Some(held);
            return Some(Ok(batch));
        }
        // The decoder has sent its last batch.
        match self.decoder.take()?.join() {
            Ok(Ok(tail)) => self.tail = tail,
            Ok(Err(error)) => return Some(Err(error)),
            Err(panic) => std::panic::resume_unwind(panic),
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{AuditPage, AuditStage};
    use crate::event::Ended;
    use crate::ids::MemberIndex;
    use crate::request::KeyValue;
    use crate::writer::HistoryWriter;

    /// A history of so many events, without its last bytes.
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

    #[test]
    fn it_gives_what_the_reader_gives() {
        for (events, cut) in [(0, 0), (1, 0), (1_024, 0), (5_000, 0), (5_000, 3), (10, 1)] {
            let (_directory, path) = history(events, cut);
            let mut plain = HistoryReader::open(&path).unwrap();
            let expected: Vec<Event> = plain.by_ref().map(Result::unwrap).collect();
            let mut ahead = ReadAhead::new(HistoryReader::open(&path).unwrap());
            let given: Vec<Event> = ahead.by_ref().flat_map(|batch| batch.unwrap().to_vec()).collect();
            assert_eq!(given, expected);
            assert_eq!(ahead.tail(), plain.tail());
            assert!(ahead.next().is_none());
        }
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
        let bytes = encoded_bytes_max(&[Event::AuditPage(page)]);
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
        let mut ahead = ReadAhead::new(HistoryReader::open(&path).unwrap());
        assert!(ahead.next().unwrap().is_ok());
        drop(ahead);
    }
}
