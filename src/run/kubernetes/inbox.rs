//! The receiving end of the stream between the command and the coordinator. A pipe has no read timeout, so a thread reads it.

use std::io::{self, BufReader, ErrorKind, Read};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;

use serde::de::DeserializeOwned;
use ticketcd_testbed::net::control;
use ticketcd_testbed::testbed::kubernetes::SILENCE_MAX;

/// Messages that may wait to be received. The largest are parts of files.
const WAITING_MAX: usize = 16;

pub(super) struct Inbox(Receiver<io::Result<Vec<u8>>>);

impl Inbox {
    pub(super) fn new(stream: impl Read + Send + 'static) -> Self {
        let (arrived, messages) = mpsc::sync_channel(WAITING_MAX);
        thread::spawn(move || {
            let mut stream = BufReader::new(stream);
            loop {
                let message = control::receive_bytes(&mut stream);
                let is_last = message.is_err();
                if arrived.send(message).is_err() || is_last {
                    return;
                }
            }
        });
        Self(messages)
    }

    /// Fails with [`ErrorKind::TimedOut`] if the other side stays silent.
    pub(super) fn receive_bytes(&self) -> io::Result<Vec<u8>> {
        self.0.recv_timeout(SILENCE_MAX).map_err(|error| match error {
            RecvTimeoutError::Timeout => ErrorKind::TimedOut,
            RecvTimeoutError::Disconnected => ErrorKind::UnexpectedEof,
        })?
    }

    pub(super) fn receive<Message: DeserializeOwned>(&self) -> io::Result<Message> {
        serde_json::from_slice(&self.receive_bytes()?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
    }
}
