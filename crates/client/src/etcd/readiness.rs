//! Whether a connection takes requests: gRPC's connectivity state `READY`, which `h2` does not expose.
//!
//! A connection is ready from the server's first SETTINGS frame until its GOAWAY frame or the end of the connection. An open socket is not
//! enough: a member that is starting accepts connections long before it serves them, and so does a proxy in front of one that is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The header of an HTTP/2 frame: three bytes of length, the type, flags and the stream (RFC 9113, section 4.1).
const HEADER_BYTES: usize = 9;
const SETTINGS: u8 = 0x4;
const GOAWAY: u8 = 0x7;

/// The state of one channel, over all the connections that it makes.
pub(super) struct Readiness {
    /// A count, because a connection may end after the next one has begun.
    connections: AtomicUsize,
    changed: Arc<Notify>,
}

impl Readiness {
    /// Not ready. All waiters of `changed` are notified of every change.
    pub(super) fn new(changed: Arc<Notify>) -> Self {
        Self { connections: AtomicUsize::new(0), changed }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.connections.load(Ordering::Acquire) > 0
    }

    /// Waits until it is ready, or no longer is.
    pub(super) async fn becomes(&self, is_ready: bool) {
        loop {
            let changed = self.changed.notified();
            if self.is_ready() == is_ready {
                return;
            }
            changed.await;
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Connecting,
    Ready,
    Ended,
}

/// Follows the frames that the server sends on one connection. Dropping it ends the connection.
pub(super) struct FrameObserver {
    readiness: Arc<Readiness>,
    state: State,
    /// The part of the next header that has arrived.
    header: Vec<u8>,
    /// Bytes of the current frame that are still to come.
    payload_bytes: usize,
}

impl FrameObserver {
    pub(super) fn new(readiness: Arc<Readiness>) -> Self {
        Self { readiness, state: State::Connecting, header: Vec::with_capacity(HEADER_BYTES), payload_bytes: 0 }
    }

    /// Observes the next bytes of the connection.
    pub(super) fn observe(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.state != State::Ended {
            let skipped = self.payload_bytes.min(bytes.len());
            self.payload_bytes -= skipped;
            bytes = &bytes[skipped..];
            let (of_header, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - self.header.len()));
            self.header.extend_from_slice(of_header);
            bytes = rest;
            if let [high, middle, low, kind, _, _, _, _, _] = self.header[..] {
                self.header.clear();
                self.payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.frame(kind);
            }
        }
    }

    fn frame(&mut self, kind: u8) {
        match (self.state, kind) {
            (State::Connecting, SETTINGS) => {
                self.state = State::Ready;
                self.readiness.connections.fetch_add(1, Ordering::AcqRel);
                self.readiness.changed.notify_waiters();
            }
            // A server of HTTP/2 begins with its settings.
            (State::Connecting, _) | (_, GOAWAY) => self.end(),
            _ => {}
        }
    }

    fn end(&mut self) {
        if std::mem::replace(&mut self.state, State::Ended) == State::Ready {
            self.readiness.connections.fetch_sub(1, Ordering::AcqRel);
            self.readiness.changed.notify_waiters();
        }
    }
}

impl Drop for FrameObserver {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: u8 = 0x0;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        let [_, high, middle, low] = (payload.len() as u32).to_be_bytes();
        [&[high, middle, low, kind, 0, 0, 0, 0, 0], payload].concat()
    }

    fn connection() -> (Arc<Readiness>, FrameObserver) {
        let readiness = Arc::new(Readiness::new(Arc::default()));
        (Arc::clone(&readiness), FrameObserver::new(readiness))
    }

    #[test]
    fn a_connection_is_ready_from_settings_to_goaway_however_its_bytes_are_split() {
        // A payload that looks like GOAWAY frames is none.
        let served = [frame(SETTINGS, &[0; 6]), frame(DATA, &frame(GOAWAY, &[]).repeat(40)), frame(SETTINGS, &[])].concat();
        for chunk_bytes in [1, 2, 8, 9, 10, 1_000] {
            let (readiness, mut observer) = connection();
            assert!(!readiness.is_ready());
            served.chunks(chunk_bytes).for_each(|chunk| observer.observe(chunk));
            assert!(readiness.is_ready(), "{chunk_bytes}");
            let draining = [frame(GOAWAY, &[0; 8]), frame(SETTINGS, &[])].concat();
            draining.chunks(chunk_bytes).for_each(|chunk| observer.observe(chunk));
            assert!(!readiness.is_ready(), "{chunk_bytes}");
        }
    }

    #[test]
    fn the_end_of_an_old_connection_leaves_the_new_one_ready() {
        let (readiness, mut old) = connection();
        let mut new = FrameObserver::new(Arc::clone(&readiness));
        old.observe(&frame(SETTINGS, &[]));
        new.observe(&frame(SETTINGS, &[]));
        drop(old);
        assert!(readiness.is_ready());
        drop(new);
        assert!(!readiness.is_ready());
    }

    #[test]
    fn a_server_of_another_protocol_is_never_ready() {
        let (readiness, mut observer) = connection();
        observer.observe(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        observer.observe(&frame(SETTINGS, &[]));
        assert!(!readiness.is_ready());
    }
}
