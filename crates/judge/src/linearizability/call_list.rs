//! The calls and returns of a history in the order of time: a list from which operations are taken out and put back.

use super::Operation;

/// A position in the list: after the head, each operation has one for its call and the next for its return.
pub(super) type Position = usize;

/// The head of the list: before the first entry, and after the last.
pub(super) const HEAD: Position = 0;

pub(super) fn call_of(operation: usize) -> Position {
    2 * operation + 1
}

/// The operation of a call; `None` for a return and for the head.
pub(super) fn called_at(position: Position) -> Option<usize> {
    (position % 2 == 1).then_some(position / 2)
}

/// The neighbours of an entry. A return that never happened is its own neighbour, so taking it out changes nothing.
#[derive(Clone, Copy)]
struct Entry {
    before: Position,
    after: Position,
}

pub(super) struct CallList {
    entries: Vec<Entry>,
}

impl CallList {
    /// The ends of all operations, in the order of time.
    pub(super) fn new<Action>(operations: &[Operation<Action>]) -> Self {
        let mut ends: Vec<(u64, Position)> = Vec::with_capacity(operations.len() * 2);
        for (index, operation) in operations.iter().enumerate() {
            ends.push((operation.call, call_of(index)));
            ends.extend(operation.done.map(|done| (done, call_of(index) + 1)));
        }
        // Of ends at the same moment calls come first: the operations overlap.
        ends.sort_unstable_by_key(|(at, position)| (*at, called_at(*position).is_none(), *position));
        let mut list = Self { entries: (0..=operations.len() * 2).map(|position| Entry { before: position, after: position }).collect() };
        for (_, position) in ends {
            list.link(list.entries[HEAD].before, position);
            list.link(position, HEAD);
        }
        list
    }

    pub(super) fn after(&self, position: Position) -> Position {
        self.entries[position].after
    }

    /// Takes an operation out.
    pub(super) fn lift(&mut self, operation: usize) {
        for position in [call_of(operation), call_of(operation) + 1] {
            self.link(self.entries[position].before, self.entries[position].after);
        }
    }

    /// Puts an operation back: the one that was taken out last.
    pub(super) fn put_back(&mut self, operation: usize) {
        for position in [call_of(operation) + 1, call_of(operation)] {
            self.link(self.entries[position].before, position);
            self.link(position, self.entries[position].after);
        }
    }

    fn link(&mut self, before: Position, after: Position) {
        self.entries[before].after = after;
        self.entries[after].before = before;
    }
}
