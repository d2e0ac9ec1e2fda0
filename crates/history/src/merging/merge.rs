//! One stream of events from those of several processes, in the order of time.
//!
//! The events of each process keep their order. A driver's events are placed at the earliest time at which they can have happened, so
//! that an order is in the history before the coordinator's collectors show its effect. An event is passed on when no process can
//! deliver an earlier one any more.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::vec;

use crate::Nanos;
use crate::event::Event;

/// An event with the time at which it is merged.
#[derive(Debug)]
pub struct Placed {
    pub at: Nanos,
    pub event: Event,
}

impl From<Event> for Placed {
    /// An event of the coordinator. One without a time follows the one before it.
    fn from(event: Event) -> Self {
        Self { at: event.time().unwrap_or(0), event }
    }
}

/// The events of one process that wait for their turn.
#[derive(Default)]
struct Stream {
    /// None of them is empty.
    batches: VecDeque<vec::IntoIter<Placed>>,
    /// No later event is placed before this time.
    complete_until: Nanos,
}

impl Stream {
    fn next_time(&self) -> Option<Nanos> {
        Some(self.batches.front()?.as_slice().first()?.at)
    }

    fn pop(&mut self) -> Option<Event> {
        let batch = self.batches.front_mut()?;
        let placed = batch.next()?;
        if batch.as_slice().is_empty() {
            self.batches.pop_front();
        }
        Some(placed.event)
    }
}

/// Merges the events of several processes, each in its own stream.
pub struct Merge {
    streams: Vec<Stream>,
    /// The streams that have an event, by its time.
    turns: BinaryHeap<Reverse<(Nanos, usize)>>,
    /// The time up to which all streams are complete.
    complete_until: Nanos,
}

impl Merge {
    pub fn new(streams: usize) -> Self {
        Self { streams: (0..streams).map(|_| Stream::default()).collect(), turns: BinaryHeap::new(), complete_until: 0 }
    }

    /// Adds the next events of a stream. With them it has all that its process recorded before `complete_until`: [`Nanos::MAX`] ends it.
    pub fn add(&mut self, index: usize, mut events: Vec<Placed>, complete_until: Nanos) {
        let Some(stream) = self.streams.get_mut(index) else { return };
        // Time passes between reading a clock and recording. A request is sent after both, so the later time still precedes it.
        for placed in &mut events {
            placed.at = placed.at.max(stream.complete_until);
            stream.complete_until = placed.at;
        }
        stream.complete_until = stream.complete_until.max(complete_until);
        if let Some(first) = events.first() {
            if stream.batches.is_empty() {
                self.turns.push(Reverse((first.at, index)));
            }
            stream.batches.push_back(events.into_iter());
        }
        self.complete_until = self.streams.iter().map(|stream| stream.complete_until).min().unwrap_or(Nanos::MAX);
    }

    /// The next event, unless an earlier one may still come.
    pub fn pop(&mut self) -> Option<Event> {
        let mut turn = self.turns.peek_mut()?;
        let Reverse((at, index)) = *turn;
        if at > self.complete_until {
            return None;
        }
        let stream = self.streams.get_mut(index)?;
        let event = stream.pop();
        match stream.next_time() {
            Some(next) => *turn = Reverse((next, index)),
            None => drop(PeekMut::pop(turn)),
        }
        event
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Calibrated;

    /// Events at these times, each marked with its stream.
    fn add(merge: &mut Merge, stream: usize, times: &[Nanos], complete_until: Nanos) {
        let event = |at: &Nanos| Event::Calibrated(Calibrated { at: *at, millihertz: stream as u64 }).into();
        merge.add(stream, times.iter().map(event).collect(), complete_until);
    }

    fn ready(merge: &mut Merge) -> Vec<Nanos> {
        std::iter::from_fn(|| merge.pop()).filter_map(|event| event.time()).collect()
    }

    #[test]
    fn an_event_waits_for_the_slowest_lane() {
        let mut merge = Merge::new(2);
        add(&mut merge, 0, &[10, 30, 50], 60);
        assert_eq!(ready(&mut merge), [0; 0]);
        add(&mut merge, 1, &[20], 35);
        assert_eq!(ready(&mut merge), [10, 20, 30]);
        add(&mut merge, 1, &[40, 70], Nanos::MAX);
        assert_eq!(ready(&mut merge), [40, 50]);
        add(&mut merge, 0, &[], Nanos::MAX);
        assert_eq!(ready(&mut merge), [70]);
    }

    #[test]
    fn the_events_of_a_lane_keep_their_order_whatever_their_times() {
        let mut merge = Merge::new(2);
        add(&mut merge, 0, &[30, 10, 50], Nanos::MAX);
        add(&mut merge, 1, &[20, 40], Nanos::MAX);
        assert_eq!(ready(&mut merge), [20, 30, 10, 40, 50]);
    }
}
