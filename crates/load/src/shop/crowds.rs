//! The crowds that order from the scarce events (`dataset.scarce_events`).
//!
//! Purchase code goes wrong at the last ticket, so a sale should have many last tickets. A crowd is a run of consecutive orders from three
//! users, who together want more than their event has. Consecutive orders overlap however slow the purchase code is, and crowds arrive
//! throughout the load however fast it is.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::streams::stream;
use ticketcd_history::{Nanos, nanos};
use ticketcd_shop::dataset::{Catalogue, CatalogueEvent};

const USERS: usize = 3;
const QUANTITY_MAX: i64 = 3;
/// The orders for a single ticket of each type, which come last and fight over what the larger orders have left.
const SINGLES: usize = 3;
/// The orders that one user then places at once for a large event, where no sell-out can hide that one of them was repeated.
const REPEATS: usize = 5;
/// About how many orders a crowd has.
const USUAL_ORDERS: usize = 20;
/// A load that ends after `load.total` operations has a far longer duration than it needs.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct CrowdOrder {
    pub(super) user: String,
    pub(super) event: String,
    pub(super) items: Vec<(String, i64)>,
}

pub(super) struct Crowds {
    seed: u64,
    /// This many are there when the load begins, so that every buyer's first order is part of a crowd. A slow script may get no further.
    early: usize,
    /// The time between two of the other crowds.
    interval: Nanos,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    began: Option<Nanos>,
    crowds_arrived: usize,
    orders: VecDeque<CrowdOrder>,
    /// This process's position, and how many other processes there are. They take the orders of each crowd in turn.
    position: usize,
    others: usize,
}

impl Crowds {
    /// `None` if the catalogue has no scarce events.
    pub(super) fn new(catalogue: &Catalogue, seed: u64, buyers: u32, duration: Duration) -> Option<Self> {
        let early = (buyers as usize).div_ceil(USUAL_ORDERS).min(catalogue.scarce / 2);
        let interval = nanos(duration).checked_div((catalogue.scarce - early) as u64)?.min(nanos(INTERVAL_MAX));
        Some(Self { seed, early, interval, queue: Mutex::default() })
    }

    /// Leaves all but this process's part of each crowd to the other processes.
    pub(super) fn divide(&self, position: usize, processes: usize) {
        *self.queue.lock() = Queue { position, others: processes - 1, ..Queue::default() };
    }

    /// The next order, unless the last crowd has been served and the next one has not arrived yet.
    pub(super) fn next_order(&self, catalogue: &Catalogue, now: Nanos) -> Option<CrowdOrder> {
        let mut queue = self.queue.lock();
        let number = queue.crowds_arrived;
        let arrives = *queue.began.get_or_insert(now) + self.interval * number.saturating_sub(self.early) as u64;
        if queue.orders.is_empty() && number < catalogue.scarce && (now >= arrives || number <= self.early) {
            let orders = crowd(catalogue, number, &mut stream(self.seed, "crowd", number as u32));
            queue.orders = orders.into_iter().skip(queue.position).step_by(queue.others + 1).collect();
            queue.crowds_arrived += 1;
        }
        queue.orders.pop_front()
    }
}

fn crowd(catalogue: &Catalogue, number: usize, rng: &mut ChaCha8Rng) -> VecDeque<CrowdOrder> {
    let (large, events) = catalogue.ordinary_and_scarce();
    let order = |number: usize, items: Vec<(usize, i64)>, rng: &mut ChaCha8Rng| CrowdOrder {
        // Successive crowds share users, so a user also buys for several events.
        user: catalogue.users[(number + rng.random_range(0..USERS)) % catalogue.users.len()].clone(),
        event: events[number].id.clone(),
        items: items.into_iter().map(|(kind, quantity)| (events[number].kinds[kind].kind.clone(), quantity)).collect(),
    };
    let mut orders = VecDeque::new();
    let mut unclaimed: Vec<i64> = events[number].kinds.iter().map(|kind| kind.total).collect();
    while unclaimed.iter().any(|tickets| *tickets > -QUANTITY_MAX) {
        let items = basket(&events[number], rng);
        items.iter().for_each(|(kind, quantity)| unclaimed[*kind] -= quantity);
        orders.push_back(order(number, items, rng));
    }
    orders.extend((0..unclaimed.len()).cycle().take(SINGLES * unclaimed.len()).map(|kind| order(number, vec![(kind, 1)], rng)));
    if let Some(event) = large.choose(rng) {
        let (user, items) = (&catalogue.users[number % catalogue.users.len()], vec![(event.kinds[0].kind.clone(), 1)]);
        orders.extend((0..REPEATS).map(|_| CrowdOrder { user: user.clone(), event: event.id.clone(), items: items.clone() }));
    }
    // One buyer comes too late for an earlier event.
    let earlier = rng.random_range(0..=number);
    orders.push_back(order(earlier, basket(&events[earlier], rng), rng));
    orders
}

/// Some of an event's ticket types, by position and in random order, each with a quantity.
fn basket(event: &CatalogueEvent, rng: &mut ChaCha8Rng) -> Vec<(usize, i64)> {
    let mut items: Vec<_> = (0..event.kinds.len()).map(|kind| (kind, rng.random_range(1..=QUANTITY_MAX))).collect();
    items.shuffle(rng);
    items.truncate(rng.random_range(1..=items.len()));
    items
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ticketcd_base::settings::types;
    use ticketcd_model::Keyspace;
    use ticketcd_shop::dataset::Dataset;

    use super::*;

    #[test]
    fn crowds_arrive_throughout_the_load_and_each_wants_more_than_its_event_has() {
        let spec = types::Dataset { users: 9, events: 2, scarce_events: Some(12), ..types::Dataset::default() };
        let catalogue = Dataset::generate(&spec, 1, &Keyspace::default()).unwrap().catalogue;
        let crowds = Crowds::new(&catalogue, 1, 30, Duration::from_secs(10)).unwrap();
        let mut orders = Vec::new();
        let events_by = [0, 5, 60].map(|seconds| {
            orders.extend(std::iter::from_fn(|| crowds.next_order(&catalogue, nanos(Duration::from_secs(seconds)))));
            orders
                .iter()
                .map(|order| &order.event)
                .filter(|id| catalogue.events[2..].iter().any(|event| event.id == **id))
                .collect::<BTreeSet<_>>()
                .len()
        });
        assert_eq!(events_by, [3, 8, 12]);
        for event in &catalogue.events[2..] {
            let items = || orders.iter().filter(|order| order.event == event.id).flat_map(|order| &order.items);
            for ticket in &event.kinds {
                assert!(items().filter(|(kind, _)| *kind == ticket.kind).map(|(_, quantity)| quantity).sum::<i64>() > ticket.total);
            }
        }
    }
}
