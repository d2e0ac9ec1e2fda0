//! Which ticket types the buyers have heard to be gone.
//!
//! Without this knowledge, nearly all orders for a stadium beside a hundred small clubs would go to clubs that sold out long ago.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use rand_distr::weighted::WeightedTreeIndex;
use ticketcd_shop::dataset::CatalogueEvent;

/// The weight of the most popular event. The weights are integers, because sums of floats would not return to zero.
const WEIGHT_MAX: f64 = (1_u64 << 40) as f64;

/// Tickets can come back, for example by a cancellation. They are found once all others are gone, because buyers then try everything again.
#[derive(Debug)]
pub(super) struct OnOffer {
    events: Vec<Event>,
    /// The weights of the events that may have tickets left, and 0 for the others.
    open: WeightedTreeIndex<u64>,
}

#[derive(Debug)]
struct Event {
    weight: u64,
    /// For each ticket type.
    is_gone: Vec<bool>,
}

impl Event {
    fn is_sold_out(&self) -> bool {
        !self.is_gone.contains(&false)
    }
}

impl OnOffer {
    /// `popularity` gives the relative weight of the event at a position.
    pub(super) fn new(events: &[CatalogueEvent], popularity: impl Fn(usize) -> f64) -> Self {
        let highest = (0..events.len()).map(&popularity).fold(0.0, f64::max);
        let event = |(position, event): (usize, &CatalogueEvent)| Event {
            weight: (popularity(position) / highest * WEIGHT_MAX).ceil() as u64,
            is_gone: vec![false; event.kinds.len()],
        };
        let events: Vec<Event> = events.iter().enumerate().map(event).collect();
        // The limit on events keeps the sum far below 2^64.
        let open = WeightedTreeIndex::new(events.iter().map(|event| event.weight)).unwrap_or_default();
        Self { events, open }
    }

    /// The event that was sampled by popularity, or another one if that is sold out. Either way, events that are left keep their odds.
    pub(super) fn instead_of(&self, sampled: usize, rng: &mut ChaCha8Rng) -> usize {
        if self.events.get(sampled).is_some_and(Event::is_sold_out) && self.open.is_valid() { rng.sample(&self.open) } else { sampled }
    }

    /// A type that is gone is only worth another order if its whole event is.
    pub(super) fn is_worth_ordering(&self, event: usize, kind: usize) -> bool {
        self.events.get(event).is_none_or(|event| !event.is_gone[kind] || event.is_sold_out())
    }

    pub(super) fn set_gone(&mut self, position: usize, kind: usize, is_gone: bool) {
        let Some(event) = self.events.get_mut(position).filter(|event| event.is_gone[kind] != is_gone) else { return };
        event.is_gone[kind] = is_gone;
        // No weight exceeds the one that the tree began with, so it cannot overflow.
        let _ = self.open.update(position, if event.is_sold_out() { 0 } else { event.weight });
    }
}
