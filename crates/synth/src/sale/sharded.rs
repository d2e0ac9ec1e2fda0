//! A sale out of shards.

use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;

pub(super) const SHARDS: u32 = 4;

/// The share of orders that lose a race.
const RACES_PERMILLE: u64 = 100;

impl SaleGenerator<'_> {
    pub(super) fn sell_from_shards(&mut self) {
        let Demand { buyer, user, event, items } = self.demand();
        let (shard, outcome) = (self.random.below(u64::from(SHARDS)) as u32, self.outcome());
        if !self.random.permille(RACES_PERMILLE) {
            let order = self.shop.buy_sharded(buyer, &user, &event, &items, shard, outcome);
            return self.maybe_cancel(order, false);
        }
        // Two buyers read the same shard; the second write conflicts.
        let (rival, other) = self.rival(buyer);
        let baskets = [(buyer, &user), (rival, &other)].map(|(buyer, user)| self.shop.read_shard(buyer, user, &event, &items, shard));
        for basket in baskets.into_iter().flatten() {
            let order = self.shop.commit(basket, true, RequestOutcome::Responded);
            self.shop.forget(order);
        }
    }

    pub(super) fn mutate_shards(&mut self, mutation: Mutation) -> bool {
        let Demand { buyer, user, event, items } = self.demand();
        let kind = items[0].0;
        match mutation {
            Mutation::ShardOversell => {
                let basket = self.shop.read_one_shard(buyer, &user, &event, &items, 0);
                let is_empty = basket.left(&basket.takes[0].0).is_some_and(|left| left < items[0].1);
                self.shop.commit(basket, true, RequestOutcome::Responded);
                is_empty
            }
            Mutation::ShardLostUpdate => {
                let (items, (rival, other)) = ([(kind, 1)], self.rival(buyer));
                let Ok(first) = self.shop.read_shard(buyer, &user, &event, &items, 0) else { return false };
                let Ok(second) = self.shop.read_shard(rival, &other, &event, &items, 0) else { return false };
                // A purchase from several shards overwrites none of them.
                let is_conflict = first.takes.len() == 1 && second.takes.len() == 1;
                self.shop.commit(first, true, RequestOutcome::Responded);
                self.shop.commit(second, !is_conflict, RequestOutcome::Responded);
                is_conflict
            }
            _ => self.shop.lose_one(&event, kind),
        }
    }
}
