//! The thread that compresses the history and writes it. That is a third of the recorder's work, and the recorder has only one core.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use ticketcd_history::writer::{FrameFile, FrameSink};

use super::host::ThreadTime;

/// How many frames may queue up before the recorder blocks. A frame usually has 64 KiB, but one large event can make it 64 MiB.
const WAITING_FRAMES_MAX: usize = 2;

pub(super) struct Compressor {
    frames: SyncSender<(Vec<u8>, u32)>,
    /// `None` once the thread's error has been returned.
    thread: Option<JoinHandle<io::Result<FrameFile>>>,
}

impl Compressor {
    pub(super) fn start(mut file: FrameFile, time: ThreadTime) -> io::Result<Self> {
        let (frames, received) = sync_channel(WAITING_FRAMES_MAX);
        let thread = thread::Builder::new().name("compressor".to_owned()).spawn(move || {
            for (mut content, records) in received {
                file.write(&mut content, records)?;
                time.update();
            }
            Ok(file)
        })?;
        Ok(Self { frames, thread: Some(thread) })
    }
}

fn join(thread: Option<JoinHandle<io::Result<FrameFile>>>) -> io::Result<FrameFile> {
    match thread.map(JoinHandle::join) {
        Some(Ok(result)) => result,
        Some(Err(_)) | None => Err(io::Error::other("the compressor has stopped")),
    }
}

impl FrameSink for Compressor {
    /// Queues a frame. Frames are written in the background, so an error always belongs to an earlier frame.
    fn write(&mut self, content: &mut Vec<u8>, records: u32) -> io::Result<()> {
        if self.frames.send((std::mem::take(content), records)).is_err() {
            // The thread has ended, so return its error.
            join(self.thread.take())?;
        }
        Ok(())
    }

    fn finish(self) -> io::Result<()> {
        drop(self.frames);
        join(self.thread)?.finish()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::{Calibrated, Event};
    use ticketcd_history::reader::HistoryReader;
    use ticketcd_history::writer::HistoryWriter;

    use super::*;

    #[test]
    fn many_frames_arrive_whole_and_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.zst");
        let mut history = HistoryWriter::new(Compressor::start(FrameFile::create(&path).unwrap(), ThreadTime::default()).unwrap());
        let events = || (0..100_000).map(|at| Event::Calibrated(Calibrated { at, millihertz: 1 }));
        events().for_each(|event| history.append(&event).unwrap());
        history.finish(Vec::new()).unwrap();
        assert!(HistoryReader::open(&path).unwrap().map(Result::unwrap).eq(events()));
    }
}
