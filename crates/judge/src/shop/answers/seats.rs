//! Two confirmed orders share a seat only if the first was cancelled in between. A cancellation may take effect as soon as it is placed,
//! whatever its outcome.

use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{CancelPlaced, OrderClosed};
use ticketcd_history::{Nanos, OrderKey};

#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) order: OrderKey,
    pub(super) at: Nanos,
}

pub(super) struct SharedSeat {
    /// The position of its ticket type in the box office.
    pub(super) tally: usize,
    pub(super) seat: u32,
    pub(super) first: Confirmation,
    pub(super) second: Confirmation,
}

#[derive(Default)]
pub(super) struct ConfirmedSeats {
    /// The last confirmation of each seat.
    holders: FxHashMap<(usize, u32), Confirmation>,
    /// When the first cancellation of each order was placed.
    cancelled: FxHashMap<OrderKey, Nanos>,
    /// The history may show a driver's cancellation later than another driver's sale, so these are judged at the end.
    suspects: Vec<SharedSeat>,
}

impl ConfirmedSeats {
    pub(super) fn cancel(&mut self, placed: &CancelPlaced) {
        self.cancelled.entry(placed.cancels).or_insert(placed.sent);
    }

    pub(super) fn confirm(&mut self, tally: usize, seat: u32, closed: &OrderClosed) {
        let second = Confirmation { order: closed.order, at: closed.done };
        let first = self.holders.insert((tally, seat), second).filter(|first| !self.cancelled.contains_key(&first.order));
        self.suspects.extend(first.map(|first| SharedSeat { tally, seat, first, second }));
    }

    /// On several clocks, a cancellation of either order may have come in between.
    pub(super) fn shared(&self, has_one_clock: bool) -> impl Iterator<Item = &SharedSeat> {
        let gave_way = move |one: &Confirmation, other: &Confirmation| {
            self.cancelled.get(&one.order).is_some_and(|at| !has_one_clock || *at <= other.at)
        };
        self.suspects.iter().filter(move |seat| !gave_way(&seat.first, &seat.second) && !gave_way(&seat.second, &seat.first))
    }
}
