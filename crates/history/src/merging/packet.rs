//! Events on their way from a driver to the coordinator: encoded as in a frame of the history, and not compressed.

use std::sync::Arc;

use crate::coding::{Input, Output, Recorded as _};
use crate::dictionary;
use crate::event::Event;

/// A packet is full at this size. Its events share its buffer, so a larger one would only stay in memory for longer.
const FULL_BYTES: usize = 128 << 10;

/// Encodes events into packets.
#[derive(Default)]
pub struct PacketWriter(Output);

impl PacketWriter {
    pub fn append(&mut self, event: &Event) {
        event.encode(&mut self.0);
    }

    pub fn is_full(&self) -> bool {
        self.0.bytes.len() >= FULL_BYTES
    }

    /// The packet so far, which is empty without events. The next one begins.
    pub fn take(&mut self) -> Vec<u8> {
        self.0.written.clear();
        std::mem::take(&mut self.0.bytes)
    }
}

/// Decodes packets.
#[derive(Default)]
pub struct PacketReader(dictionary::Read);

/// The bytes are no packet of events.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a packet of events is malformed")]
pub struct MalformedPacket;

impl PacketReader {
    /// Adds the events of a packet.
    ///
    /// # Errors
    /// When it has anything else.
    pub fn decode(&mut self, packet: Vec<u8>, events: &mut Vec<Event>) -> Result<(), MalformedPacket> {
        let bytes = packet.len();
        let buffer = Arc::new(packet);
        let mut input = Input::new(&buffer, bytes, &mut self.0);
        while input.position < bytes {
            events.push(Event::decode(&mut input).ok_or(MalformedPacket)?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberIndex;
    use crate::watch::WatchOpened;

    #[test]
    fn each_packet_is_read_by_itself_and_a_cut_one_is_rejected() {
        let event = Event::WatchOpened(WatchOpened { key: "a key that repeats".into(), ..WatchOpened::collector(1, MemberIndex(0), 1, 7) });
        let mut writer = PacketWriter::default();
        writer.append(&event);
        writer.take();
        writer.append(&event);
        writer.append(&event);
        let mut packet = writer.take();
        let mut events = Vec::new();
        PacketReader::default().decode(packet.clone(), &mut events).unwrap();
        assert_eq!(events, [event.clone(), event]);
        packet.pop();
        assert_eq!(PacketReader::default().decode(packet, &mut events), Err(MalformedPacket));
    }
}
