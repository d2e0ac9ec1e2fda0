//! Which seats of a hall are believed to be free. Every step takes constant time, and only the taken seats need memory.

use rand::Rng;
use rustc_hash::FxHashMap;

/// The seats stand in a row, with the free ones in front. The maps hold only the seats that are not at the position of their number.
#[derive(Debug, Default)]
pub(super) struct SeatMap {
    seats: u32,
    free: u32,
    seat_at: FxHashMap<u32, u32>,
    position_of: FxHashMap<u32, u32>,
}

impl SeatMap {
    /// An empty hall with the seats from 1 to `seats`.
    pub(super) fn new(seats: u32) -> Self {
        Self { seats, free: seats, ..Self::default() }
    }

    pub(super) fn seats(&self) -> u32 {
        self.seats
    }

    pub(super) fn free(&self) -> u32 {
        self.free
    }

    /// Marks a seat as taken, and returns whether that is news.
    pub(super) fn take(&mut self, seat: u32) -> bool {
        let is_free = self.is_free(seat);
        if is_free {
            self.move_to(seat, self.free);
            self.free -= 1;
        }
        is_free
    }

    pub(super) fn take_all(&mut self) {
        self.free = 0;
    }

    pub(super) fn release(&mut self, seat: u32) {
        if (1..=self.seats).contains(&seat) && !self.is_free(seat) {
            self.free += 1;
            self.move_to(seat, self.free);
        }
    }

    /// Replaces the taken seats in `chosen`, and adds random free ones until there are `quantity`. Returns false if too few are free.
    pub(super) fn choose(&self, quantity: u32, chosen: &mut Vec<u32>, random: &mut impl Rng) -> bool {
        if self.free < quantity {
            return false;
        }
        chosen.retain(|seat| self.is_free(*seat));
        // Among this many different seats, enough are not chosen yet.
        for index in rand::seq::index::sample(random, self.free as usize, quantity as usize) {
            let seat = self.seat_at(index as u32 + 1);
            if chosen.len() < quantity as usize && !chosen.contains(&seat) {
                chosen.push(seat);
            }
        }
        chosen.sort_unstable();
        true
    }

    fn is_free(&self, seat: u32) -> bool {
        (1..=self.free).contains(&self.position_of(seat))
    }

    fn seat_at(&self, position: u32) -> u32 {
        self.seat_at.get(&position).copied().unwrap_or(position)
    }

    fn position_of(&self, seat: u32) -> u32 {
        self.position_of.get(&seat).copied().unwrap_or(seat)
    }

    /// Swaps a seat with the one at a position.
    fn move_to(&mut self, seat: u32, position: u32) {
        for (seat, position) in [(self.seat_at(position), self.position_of(seat)), (seat, position)] {
            self.seat_at.insert(position, seat);
            self.position_of.insert(seat, position);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::RngExt as _;
    use ticketcd_base::settings::streams::stream;

    use super::*;

    #[test]
    fn it_offers_exactly_the_seats_that_are_free() {
        let (mut map, mut free, mut random) = (SeatMap::new(20), (1..=20).collect::<BTreeSet<u32>>(), stream(1, "seats", 0));
        let mut chosen = Vec::new();
        for _ in 0..2_000 {
            let seat = random.random_range(0..=21);
            if random.random_bool(0.6) {
                assert_eq!(map.take(seat), free.remove(&seat));
            } else {
                map.release(seat);
                free.extend((1..=20).contains(&seat).then_some(seat));
            }
            assert!(!map.choose(map.free() + 1, &mut chosen, &mut random));
            assert!(map.choose(map.free(), &mut chosen, &mut random));
            assert_eq!(chosen, Vec::from_iter(free.iter().copied()));
        }
    }

    #[test]
    fn a_huge_hall_needs_memory_only_for_its_sales() {
        let (mut map, mut random, mut chosen) = (SeatMap::new(1_000_000_000), stream(1, "seats", 0), Vec::new());
        for _ in 0..100 {
            assert!(map.choose(2, &mut chosen, &mut random) && chosen.iter().all(|seat| map.take(*seat)));
        }
        assert!(map.free() == 999_999_800 && map.seat_at.len() <= 400);
    }
}
