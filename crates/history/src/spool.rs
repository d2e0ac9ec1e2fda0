//! Events that wait in the [temporary file](crate::spill) until it is known whether they are needed.

use crate::event::Event;
use crate::merging::packet::{PacketReader, PacketWriter};
use crate::spill::Block;

/// A list of events, of which only the last few are in memory.
#[derive(Default)]
pub struct Spool {
    packets: Vec<Block>,
    writer: PacketWriter,
}

impl Spool {
    pub fn push(&mut self, event: &Event) {
        self.writer.append(event);
        if self.writer.is_full() {
            self.packets.push(Block::new(&self.writer.take()));
        }
    }

    /// The events, in the order in which they were added.
    pub fn into_events(mut self) -> impl Iterator<Item = Event> {
        let last = self.writer.take();
        self.packets.into_iter().map(|block| block.read()).chain([last]).flat_map(|packet| {
            let mut events = Vec::new();
            PacketReader::default().decode(packet, &mut events).expect("the spool has encoded this packet");
            events
        })
    }
}
