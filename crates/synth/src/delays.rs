//! Delays: responses and deliveries are held back and released later, those of one worker and of one collector in their order.
//! So calls overlap, and members deliver at their own pace.
//!
//! In the input everything happens one after the other. In the output responses are later: a later response promises less, so a
//! valid record stays valid.

use crate::event_writer::EventWriter;
use crate::random::Random;
use ticketcd_history::Nanos;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::watch::WatchBatch;

/// Other events that something is held back for, at most.
const HELD_EVENTS_MAX: u64 = 7;

/// Events that are held back.
pub(crate) struct Delays {
    held: Vec<Held>,
    random: Random,
    now: Nanos,
}

struct Held {
    line: Line,
    /// Other events that it is still held back for.
    left: u64,
    event: Event,
}

/// Whose events keep their order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Line {
    Worker(u32),
    Collector(u32),
}

impl Delays {
    pub(crate) fn new(seed: u64) -> Self {
        Self { held: Vec::new(), random: Random::new(seed, 4), now: 0 }
    }

    /// Takes in an event; writes those that arrive now.
    pub(crate) fn enqueue(&mut self, event: Event, writer: &mut EventWriter<'_>) {
        let Some((line, at)) = origin(&event) else {
            // What concerns more than one worker or collector comes after everything that was held back.
            self.release(|_| true, writer);
            return writer.write(&event);
        };
        // Who receives no response gives up at once: what it sent may be executed later.
        if matches!(&event, Event::WatchBatch(_) | Event::Return(Return { outcome: CallOutcome::Ok(_), .. })) {
            // It does not overtake an earlier one of its line.
            let earlier = self.held.iter().rfind(|held| held.line == line).map_or(0, |held| held.left);
            let left = self.random.between(1, HELD_EVENTS_MAX).max(earlier);
            return self.held.push(Held { line, left, event });
        }
        self.release(|held| held.line == line, writer);
        self.now = self.now.max(at);
        writer.write(&event);
        self.held.iter_mut().for_each(|held| held.left -= 1);
        self.release(|held| held.left == 0, writer);
    }

    fn release(&mut self, is_due: impl FnMut(&mut Held) -> bool, writer: &mut EventWriter<'_>) {
        for Held { mut event, .. } in self.held.extract_if(.., is_due) {
            if let Event::Return(Return { done: at, .. }) | Event::WatchBatch(WatchBatch { at, .. }) = &mut event {
                self.now = self.now.max(*at);
                *at = self.now;
            }
            writer.write(&event);
        }
    }
}

/// Whose event it is and when it happens, where it concerns one worker or collector.
fn origin(event: &Event) -> Option<(Line, Nanos)> {
    Some(match event {
        Event::Invoke(invoke) => (Line::Worker(invoke.id.worker), invoke.sent),
        Event::Return(returned) => (Line::Worker(returned.id.worker), returned.done),
        Event::OrderPlaced(placed) => (Line::Worker(placed.order.buyer), placed.sent),
        Event::CancelPlaced(placed) => (Line::Worker(placed.order.buyer), placed.sent),
        Event::OrderClosed(closed) => (Line::Worker(closed.order.buyer), closed.done),
        Event::QueryClosed(closed) => (Line::Worker(closed.worker), closed.done),
        Event::WatchBatch(batch) => (Line::Collector(batch.subscription), batch.at),
        _ => return None,
    })
}
