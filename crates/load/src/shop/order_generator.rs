//! Draws the orders and queries of buyers.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_shop::dataset::Catalogue;
use ticketcd_shop::shop::queries::Search;

use crate::choice::{Popularity, position};
use crate::settings::Load;

/// Draws events, users and quantities of orders, and search queries.
#[derive(Clone, Debug)]
pub struct OrderGenerator {
    catalogue: Catalogue,
    popularity: Popularity,
    buyers: usize,
    quantity_max: u32,
    types_max: u32,
}

/// Letters of a word that a search for its beginning uses.
const WORD_BEGINNING_LETTERS: usize = 3;
/// Orders that a buyer places for one user before it switches to the next.
const ORDERS_IN_A_ROW: usize = 4;

impl OrderGenerator {
    /// A generator for the events and users of a dataset.
    pub fn new(load: &Load, popularity: PopularitySettings, catalogue: &Catalogue) -> Self {
        Self {
            catalogue: catalogue.clone(),
            popularity: Popularity::new(popularity, catalogue.events.len()),
            buyers: load.buyers.max(1) as usize,
            quantity_max: load.quantity_max.max(1),
            types_max: load.types_max.max(1),
        }
    }

    /// The user that a buyer buys as: its own, as long as there are enough.
    pub fn user_of(&self, buyer: u32) -> &str {
        // A dataset has a user.
        &self.catalogue.users[buyer as usize % self.catalogue.users.len()]
    }

    /// The user that a buyer places its order number `order` (from 1) for. Where there are more users than buyers, each
    /// buyer serves several in turn, a few orders each: no user buys thousands of tickets for one event, and a purchase
    /// array that grows without end would make every purchase of its user larger than the one before.
    pub fn user_of_order(&self, buyer: u32, order: u32) -> &str {
        let turn = (order.max(1) - 1) as usize / ORDERS_IN_A_ROW;
        let own = self.catalogue.users.len().saturating_sub(buyer as usize).div_ceil(self.buyers);
        match turn.checked_rem(own) {
            Some(round) => &self.catalogue.users[buyer as usize + round * self.buyers],
            None => self.user_of(buyer),
        }
    }

    /// Draws the event and the items of an order; `None` when there are no events.
    pub fn generate_order(&self, random: &mut ChaCha8Rng) -> Option<(&str, Vec<(String, i64)>)> {
        let event = self.catalogue.events.get(self.popularity.sample(random)?)?;
        let count = random.random_range(1..=self.types_max) as usize;
        // The beginning of a shuffle: distinct types, all alike.
        let mut kinds: Vec<&String> = event.kinds.iter().map(|ticket| &ticket.kind).collect();
        let count = count.min(kinds.len());
        for position in 0..count {
            let other = random.random_range(position..kinds.len());
            kinds.swap(position, other);
        }
        let mut item = |kind: &String| (kind.clone(), i64::from(random.random_range(1..=self.quantity_max)));
        let items: Vec<_> = kinds.into_iter().take(count).map(&mut item).collect();
        (!items.is_empty()).then_some((event.id.as_str(), items))
    }

    pub fn sample_type(&self, random: &mut ChaCha8Rng) -> Option<&str> {
        sample(&self.catalogue.types, random)
    }

    /// Draws something to search for: a type, a location, the beginning of a word, or a type at a location.
    pub fn generate_search(&self, random: &mut ChaCha8Rng) -> Search {
        let form = random.random_range(0..4_u8);
        let (by_type, by_location, by_text) = (matches!(form, 0 | 3), matches!(form, 1 | 3), form == 2);
        let beginning = |word: &str| word.chars().take(WORD_BEGINNING_LETTERS).collect::<String>();
        Search {
            kind: by_type.then(|| sample(&self.catalogue.types, random)).flatten().map(str::to_owned),
            location: by_location.then(|| sample(&self.catalogue.locations, random)).flatten().map(str::to_owned),
            text: by_text.then(|| sample(&self.catalogue.words, random)).flatten().map(beginning),
        }
    }
}

fn sample<'list>(list: &'list [String], random: &mut ChaCha8Rng) -> Option<&'list str> {
    list.get(position(list.len(), random)?).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;
    use ticketcd_base::settings::types::Dataset;
    use ticketcd_model::Cents;
    use ticketcd_shop::dataset::{CatalogueEvent, CatalogueTicket};

    use super::*;

    fn generator(quantity_max: u32, types_max: u32) -> OrderGenerator {
        let load = Load { quantity_max, types_max, ..Load::default() };
        let ticket = |kind: &str| CatalogueTicket { kind: kind.to_owned(), total: 9, price: Cents(1) };
        let event = |number| CatalogueEvent { id: format!("e{number}"), kinds: ["pink", "yellow", "green"].map(ticket).to_vec() };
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
}
