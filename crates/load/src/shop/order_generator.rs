//! Generates the buyers' orders and queries.

use std::ops::RangeInclusive;

use parking_lot::Mutex;
use rand::RngExt;
use rand::distr::weighted::WeightedIndex;
use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_shop::dataset::Catalogue;
use ticketcd_shop::shop::Order;
use ticketcd_shop::shop::queries::Search;

use super::ShopSettings;
use super::on_offer::OnOffer;
use crate::choice::{Popularity, random_index};

/// Chooses the event, the tickets and the user of each order, and the terms of each search.
#[derive(Debug)]
pub struct OrderGenerator {
    pub(super) catalogue: Catalogue,
    /// The position of each event, by its id.
    event_positions: FxHashMap<String, usize>,
    event_popularity: Popularity,
    /// The catalogue's own popularity, which replaces the scenario's.
    event_weights: Option<WeightedIndex<f64>>,
    /// Present if the buyers are to keep ordering until the last ticket is gone.
    on_offer: Option<Mutex<OnOffer>>,
    /// Consecutive buyers form a group, which orders for the same users.
    group_size: usize,
    groups: usize,
    quantities: RangeInclusive<u32>,
    types_max: u32,
}

/// A text search looks for this many leading letters of a word.
const WORD_PREFIX_LETTERS: usize = 3;
/// A buyer places this many orders for one user before it switches to the next user.
pub const ORDERS_PER_TURN: usize = 4;

impl OrderGenerator {
    /// Creates a generator for the events and users in `catalogue`. `settings` can be a scenario's `&Load`.
    pub fn new<'a>(settings: impl Into<ShopSettings<'a>>, popularity: PopularitySettings, catalogue: &Catalogue) -> Self {
        let settings = settings.into();
        let group_size = settings.buyers_per_user.max(1) as usize;
        let events = catalogue.ordinary_and_scarce().0;
        let weight = |position: usize| catalogue.weights.get(position).copied().unwrap_or_else(|| popularity.weight(position));
        Self {
            on_offer: settings.ends_sold_out.then(|| Mutex::new(OnOffer::new(events, weight))),
            catalogue: catalogue.clone(),
            event_positions: catalogue.events.iter().map(|event| event.id.clone()).zip(0..).collect(),
            event_popularity: Popularity::new(popularity, events.len()),
            event_weights: WeightedIndex::new(&catalogue.weights).ok(),
            group_size,
            groups: (settings.buyers.max(1) as usize).div_ceil(group_size),
            quantities: settings.quantity_min.max(1)..=settings.quantity_max.max(settings.quantity_min).max(1),
            types_max: settings.types_max.max(1),
        }
    }

    /// The first user that a buyer buys for. Groups of buyers share a user only if there are fewer users than groups.
    pub fn user_of(&self, buyer: u32) -> &str {
        // A dataset always has at least one user.
        &self.catalogue.users[buyer as usize / self.group_size % self.catalogue.users.len()]
    }

    /// The user for whom a buyer places its order number `order`, counted from 1.
    ///
    /// If there are more users than groups, group `g` serves users `g`, `g + groups`, `g + 2 * groups` and so on in turn. This keeps
    /// each user's list of purchases short, which matters because every purchase rewrites that list.
    pub fn user_of_order(&self, buyer: u32, order: u32) -> &str {
        let turn = (order.max(1) - 1) as usize / ORDERS_PER_TURN;
        let group = buyer as usize / self.group_size;
        let own_user_count = self.catalogue.users.len().saturating_sub(group).div_ceil(self.groups);
        match turn.checked_rem(own_user_count) {
            Some(own_index) => &self.catalogue.users[group + own_index * self.groups],
            None => self.user_of(buyer),
        }
    }

    /// Samples an event by popularity, and then some of its ticket types with a quantity for each. Returns the event's id and the pairs
    /// of ticket type and quantity, or `None` if there is nothing to buy.
    pub fn generate_order(&self, rng: &mut ChaCha8Rng) -> Option<(&str, Vec<(String, i64)>)> {
        let sampled = self.sample_event(rng)?;
        let on_offer = self.on_offer.as_ref().map(Mutex::lock);
        let position = on_offer.as_ref().map_or(sampled, |on_offer| on_offer.instead_of(sampled, rng));
        let event = self.catalogue.events.get(position)?;
        let is_wanted = |kind: usize| on_offer.as_ref().is_none_or(|on_offer| on_offer.is_worth_ordering(position, kind));
        let wanted = event.kinds.iter().enumerate().filter(|(kind, _)| is_wanted(*kind));
        let mut ticket_types: Vec<&String> = wanted.map(|(_, ticket)| &ticket.kind).collect();
        drop(on_offer);
        let count = (rng.random_range(1..=self.types_max) as usize).min(ticket_types.len());
        // A partial Fisher-Yates shuffle moves `count` distinct, uniformly chosen types to the front.
        for index in 0..count {
            let other = rng.random_range(index..ticket_types.len());
            ticket_types.swap(index, other);
        }
        let with_quantity = |ticket_type: &String| (ticket_type.clone(), i64::from(rng.random_range(self.quantities.clone())));
        let items: Vec<_> = ticket_types.into_iter().take(count).map(with_quantity).collect();
        if items.is_empty() {
            return None;
        }
        Some((event.id.as_str(), items))
    }

    /// Learns from the outcome of an order which ticket types are gone.
    pub(super) fn note(&self, order: &Order, outcome: &OrderOutcome) {
        let Some(on_offer) = &self.on_offer else { return };
        let is_gone = match (outcome, &order.items[..]) {
            (OrderOutcome::Sold { .. }, _) => false,
            // A larger order may have been refused although a smaller one would be served.
            (OrderOutcome::SoldOut, [(_, quantity)]) if *quantity <= i64::from(*self.quantities.start()) => true,
            _ => return,
        };
        let Some(&event) = self.event_positions.get(&order.event) else { return };
        let kinds = &self.catalogue.events[event].kinds;
        for kind in order.items.iter().filter_map(|(kind, _)| kinds.iter().position(|ticket| ticket.kind == *kind)) {
            on_offer.lock().set_gone(event, kind, is_gone);
        }
    }

    /// The position of an event, sampled by popularity.
    fn sample_event(&self, rng: &mut ChaCha8Rng) -> Option<usize> {
        match &self.event_weights {
            Some(weights) => Some(rng.sample(weights)),
            None => self.event_popularity.sample(rng),
        }
    }

    /// Chooses an event and a ticket type that are not among those that were `tried`. It prefers the event that was tried last, and
    /// otherwise samples one by popularity. Returns `None` if nothing is left to try.
    pub(super) fn other_choice(&self, tried: &[(String, String)], rng: &mut ChaCha8Rng) -> Option<(String, String)> {
        let (events, _scarce) = self.catalogue.ordinary_and_scarce();
        let last_event = &events[*self.event_positions.get(&tried.last()?.0)?];
        let (before, from_sampled) = events.split_at(self.sample_event(rng)?);
        [last_event].into_iter().chain(from_sampled).chain(before).find_map(|event| {
            let choices = event.kinds.iter().map(|ticket| (event.id.clone(), ticket.kind.clone()));
            let mut untried: Vec<_> = choices.filter(|choice| !tried.contains(choice)).collect();
            Some(untried.swap_remove(random_index(untried.len(), rng)?))
        })
    }

    /// Samples one of the catalogue's event types. Returns `None` if there are no events.
    pub fn sample_event_type(&self, rng: &mut ChaCha8Rng) -> Option<&str> {
        random_item(&self.catalogue.types, rng)
    }

    /// Generates a search for events by type, by location, by the start of a word, or by both type and location.
    pub fn generate_search(&self, rng: &mut ChaCha8Rng) -> Search {
        let Catalogue { types, locations, words, .. } = &self.catalogue;
        let mut search = Search { kind: None, location: None, text: None };
        match rng.random_range(0..4_u8) {
            0 => search.kind = random_item(types, rng).map(str::to_owned),
            1 => search.location = random_item(locations, rng).map(str::to_owned),
            2 => search.text = random_item(words, rng).map(|word| word.chars().take(WORD_PREFIX_LETTERS).collect()),
            _ => {
                search.kind = random_item(types, rng).map(str::to_owned);
                search.location = random_item(locations, rng).map(str::to_owned);
            }
        }
        search
    }
}

/// Samples one item uniformly. Returns `None` if the list is empty.
fn random_item<'list>(list: &'list [String], rng: &mut ChaCha8Rng) -> Option<&'list str> {
    list.get(random_index(list.len(), rng)?).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;
    use ticketcd_base::settings::types::Dataset;
    use ticketcd_history::OrderKey;
    use ticketcd_model::Cents;
    use ticketcd_shop::dataset::{CatalogueEvent, CatalogueTicket};

    use super::*;
    use crate::settings::Load;

    fn generator(quantity_max: u32, types_max: u32) -> OrderGenerator {
        let load = Load { quantity_max, types_max, ..Load::default() };
        let ticket = |kind: &str| CatalogueTicket { kind: kind.to_owned(), total: 9, price: Cents(1) };
        let event = |number| CatalogueEvent {
            id: format!("e{number}"),
            listed_name: None,
            kinds: ["pink", "yellow", "green"].map(ticket).to_vec(),
        };
        let users = vec!["ann".to_owned(), "bob".to_owned()];
        OrderGenerator::new(
            &load,
            Dataset::default().popularity,
            &Catalogue { events: (0..20).map(event).collect(), users, ..Catalogue::default() },
        )
    }

    #[test]
    fn orders_name_each_type_once_and_keep_to_their_limits() {
        let (generator, mut random) = (generator(4, 9), stream(1, "orders", 0));
        for _ in 0..500 {
            let (_, items) = generator.generate_order(&mut random).unwrap();
            let mut kinds: Vec<_> = items.iter().map(|(kind, _)| kind).collect();
            kinds.sort();
            kinds.dedup();
            assert_eq!(kinds.len(), items.len());
            assert!((1..=3).contains(&items.len()));
            assert!(items.iter().all(|(_, quantity)| (1..=4).contains(quantity)));
        }
    }

    #[test]
    fn the_weights_of_a_catalogue_replace_the_popularity() {
        let catalogue = Catalogue { weights: [vec![0.0; 18], vec![1.0, 3.0]].concat(), ..generator(1, 1).catalogue };
        let (generator, mut random) =
            (OrderGenerator::new(&Load::default(), Dataset::default().popularity, &catalogue), stream(1, "orders", 0));
        let events: Vec<_> = (0..4_000).map(|_| generator.generate_order(&mut random).unwrap().0).collect();
        let [rare, frequent] = ["e18", "e19"].map(|id| events.iter().filter(|event| **event == id).count());
        assert!(rare + frequent == 4_000 && rare.abs_diff(1_000) < 100, "{rare} and {frequent}");
    }

    /// How many orders it takes to sell a stadium and as many clubs, whose tickets are returned once if `is_returned`.
    fn orders_to_sell_out(clubs: usize, is_returned: bool) -> usize {
        let template = generator(1, 1).catalogue;
        let events = (0..=clubs).map(|number| CatalogueEvent { id: number.to_string(), ..template.events[0].clone() }).collect();
        let catalogue = Catalogue { events, ..template };
        let load = Load { ends_sold_out: true, quantity_max: 2, types_max: 2, ..Load::default() };
        let generator = OrderGenerator::new(&load, PopularitySettings::Zipf(1.1), &catalogue);
        let offers = catalogue.offers().map(|offer| (offer.event.id.clone(), offer.ticket.kind.clone()));
        let mut stock: FxHashMap<_, i64> = offers.map(|offer| (offer, 2)).collect();
        stock.insert((clubs.to_string(), "green".to_owned()), 10 * clubs as i64);
        let mut left: i64 = stock.values().sum();
        let mut to_return = is_returned.then(|| ("3".to_owned(), "pink".to_owned()));
        let mut random = stream(1, "orders", 0);
        let sold_out = (0..1_000_000).find(|_| {
            let (event, items) = generator.generate_order(&mut random).unwrap();
            let order = Order { key: OrderKey { buyer: 0, sequence: 1 }, user: String::new(), event: event.to_owned(), items, due: 0 };
            let is_sold = order.items.iter().all(|(kind, quantity)| stock[&(order.event.clone(), kind.clone())] >= *quantity);
            for (kind, quantity) in order.items.iter().filter(|_| is_sold) {
                stock.entry((order.event.clone(), kind.clone())).and_modify(|stock| *stock -= quantity);
                left -= quantity;
            }
            generator.note(&order, &if is_sold { OrderOutcome::Sold { revision: 2 } } else { OrderOutcome::SoldOut });
            if let Some(offer) = to_return.take_if(|_| left < 20) {
                stock.entry(offer).and_modify(|stock| *stock += 1);
                left += 1;
            }
            left == 0
        });
        sold_out.expect("the sale never ends")
    }

    #[test]
    fn an_uneven_catalogue_takes_orders_in_proportion_to_its_size_and_returned_tickets_are_found() {
        for is_returned in [false, true] {
            let [small, large] = [50, 500].map(|clubs| orders_to_sell_out(clubs, is_returned));
            assert!(large < 15 * small && large < 40 * 500, "{small} and {large}");
        }
    }

    #[test]
    fn the_plan_of_a_seed_does_not_change() {
        let (generator, mut random) = (generator(2, 2), stream(1, "orders", 0));
        let orders: Vec<_> = (0..3).map(|_| generator.generate_order(&mut random).unwrap()).collect();
        assert_eq!(format!("{orders:?}"), PINNED);
    }

    /// Changing these changes what every seed means.
    const PINNED: &str = r#"[("e8", [("yellow", 1), ("pink", 2)]), ("e2", [("yellow", 1)]), ("e0", [("yellow", 1), ("pink", 2)])]"#;

    #[test]
    fn users_are_shared_only_when_there_are_too_few() {
        let generator = generator(1, 1);
        assert_eq!([generator.user_of(0), generator.user_of(1), generator.user_of(2)], ["ann", "bob", "ann"]);
        assert_eq!([generator.user_of_order(0, 9), generator.user_of_order(1, 9), generator.user_of_order(2, 9)], ["ann", "bob", "ann"]);
    }

    #[test]
    fn a_buyer_serves_its_users_in_turn() {
        let load = Load { buyers: 2, ..Load::default() };
        let users = ["ann", "bob", "cid"].map(str::to_owned).to_vec();
        let generator = OrderGenerator::new(&load, Dataset::default().popularity, &Catalogue { users, ..Catalogue::default() });
        let users = |buyer| [1, 4, 5, 8, 9].map(|order| generator.user_of_order(buyer, order));
        assert_eq!(users(0), ["ann", "ann", "cid", "cid", "ann"]);
        assert_eq!(users(1), ["bob"; 5]);
    }

    #[test]
    fn the_buyers_of_a_group_serve_the_same_users() {
        let load = Load { buyers: 3, buyers_per_user: 2, ..Load::default() };
        let users = ["ann", "bob", "cid", "dan"].map(str::to_owned).to_vec();
        let generator = OrderGenerator::new(&load, Dataset::default().popularity, &Catalogue { users, ..Catalogue::default() });
        let users = |buyer| [1, 5, 9].map(|order| generator.user_of_order(buyer, order));
        assert_eq!([0, 1, 2].map(users), [["ann", "cid", "ann"], ["ann", "cid", "ann"], ["bob", "dan", "bob"]]);
    }
}
