//! The names of buyers who are people. The checks know a buyer only by a number, which means nothing to the person who placed the order.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::event::Event;

/// The user for whom each buyer ordered, by the buyer's number.
#[derive(Clone, Debug, Default)]
pub(crate) struct BuyerNames {
    users: BTreeMap<u32, String>,
    /// Whether a buyer has ordered for several users.
    is_ambiguous: bool,
}

impl BuyerNames {
    pub(crate) fn observe(&mut self, event: &Event) {
        let Event::OrderPlaced(placed) = event else { return };
        let user = printable::text(&placed.user.to_text()).into_owned();
        self.is_ambiguous |= *self.users.entry(placed.order.buyer).or_insert_with(|| user.clone()) != user;
    }

    /// Forgets the names unless each stands for one buyer. Generated buyers may share users, as they do when a round is rerun.
    pub(crate) fn finish(self) -> Self {
        if self.is_ambiguous || !self.users.values().all_unique() { Self::default() } else { self }
    }

    /// The buyer's name, or else `buyer 7`.
    pub(crate) fn of(&self, buyer: u32) -> String {
        self.users.get(&buyer).cloned().unwrap_or_else(|| format!("buyer {buyer}"))
    }

    pub(crate) fn by_number(&self) -> &BTreeMap<u32, String> {
        &self.users
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::OrderPlaced;

    use super::*;

    fn names(orders: &[(u32, &str)]) -> BuyerNames {
        let mut names = BuyerNames::default();
        for &(buyer, user) in orders {
            let (order, items) = (OrderKey { buyer, sequence: 1 }, Default::default());
            names.observe(&Event::OrderPlaced(OrderPlaced { order, user: user.into(), event: "e1".into(), items, due: 0, sent: 0 }));
        }
        names.finish()
    }

    #[test]
    fn buyers_keep_their_numbers_if_names_cannot_tell_them_apart() {
        assert_eq!(names(&[(0, "Ann"), (0, "Ann"), (1, "Bob")]).of(0), "Ann");
        assert_eq!(names(&[(0, "Ann"), (1, "Ann")]).of(0), "buyer 0");
        assert_eq!(names(&[(0, "Ann"), (0, "Bob")]).of(0), "buyer 0");
    }
}
