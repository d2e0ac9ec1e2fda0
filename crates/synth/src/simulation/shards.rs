//! A sale out of shards: stock is moved there before it and folded back behind it.

use super::orders::{Basket, delete, put};
use super::records::json;
use super::{RequestOutcome, SEEDER, Simulation};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{TxnOp, prefix_end};
use ticketcd_history::{Blob, OrderKey, Revision};
use ticketcd_model::records::Shard;

impl Simulation {
    /// Moves the stock of every ticket of an event into this number of shards.
    pub fn open(&mut self, event: &str, shards: u32) {
        let tickets = self.under(self.keys.tickets_of(event));
        let basket = self.look_as_settler(tickets.iter().map(|(_, key)| key.clone()));
        let mut changes = Vec::new();
        for (kind, key) in &tickets {
            let Some((stock, ticket)) = basket.left(key).zip(basket.with_left(key, 0)) else { continue };
            for number in 0..shards {
                let part = stock / i64::from(shards) + i64::from(i64::from(number) < stock % i64::from(shards));
                changes.push(put(self.keys.shard(event, kind, number), json(&Shard { current_quantity: part })));
            }
            changes.push(ticket);
        }
        self.settle_as(&basket, changes);
    }

    /// Returns what is left in the shards of an event back into its tickets, and updates its record.
    pub fn settle(&mut self, event: &str) {
        let (tickets, shards) = (self.under(self.keys.tickets_of(event)), self.under(self.keys.shards_of(event)));
        let counter = self.keys.event(event);
        let basket = self.look_as_settler(tickets.iter().chain(&shards).map(|(_, key)| key.clone()).chain([counter.clone()]));
        let mut changes: Vec<TxnOp> = shards.iter().map(|(_, key)| delete(key)).collect();
        let mut left = 0;
        for (kind, key) in &tickets {
            let parts = shards.iter().filter(|(of, _)| of == kind).map(|(_, shard)| shard);
            let stock: i64 = parts.chain([key]).filter_map(|place| basket.left(place)).sum();
            left += stock;
            changes.extend(basket.with_left(key, stock));
        }
        changes.extend(basket.with_left(&counter, left));
        self.settle_as(&basket, changes);
    }

    /// An order out of one shard or, when that has too little, out of all that there is.
    pub fn buy_sharded(
        &mut self,
        buyer: u32,
        user: &str,
        event: &str,
        items: &[(&str, i64)],
        shard: u32,
        outcome: RequestOutcome,
    ) -> OrderKey {
        self.read_shard(buyer, user, event, items, shard).map_or_else(|sold_out| sold_out, |basket| self.commit(basket, true, outcome))
    }

    /// The first half of an order out of one shard. `Err` when all shards and tickets together have too few.
    pub fn read_shard(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)], shard: u32) -> Result<Basket, OrderKey> {
        let mut basket = self.read_one_shard(buyer, user, event, items, shard);
        if basket.is_in_stock() {
            return Ok(basket);
        }
        basket.takes.clear();
        let places = [self.under(self.keys.tickets_of(event)), self.under(self.keys.shards_of(event))].concat();
        let keys = places.iter().map(|(_, key)| key.clone()).chain([self.keys.purchase(user, event)]);
        let mut basket = self.fill(basket, keys, false);
        for (kind, quantity) in basket.items.clone() {
            let mut missing = quantity;
            for (_, place) in places.iter().filter(|(of, _)| *of == kind) {
                let part = basket.left(place).unwrap_or(0).min(missing);
                missing -= part;
                basket.takes.extend((part > 0).then(|| (place.clone(), part)));
            }
            if missing > 0 {
                self.refuse(basket.order);
                return Err(basket.order);
            }
        }
        Ok(basket)
    }

    /// The first half of an order out of one shard, whatever is in it.
    pub(crate) fn read_one_shard(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)], shard: u32) -> Basket {
        let order = self.place(buyer, user, event, items);
        let mut basket = self.basket(order);
        basket.takes = items.iter().map(|(kind, quantity)| (self.keys.shard(event, kind, shard), *quantity)).collect();
        let purchases = self.keys.purchase(user, event);
        self.fill(basket, [purchases], false)
    }

    /// Moves tickets from one shard to another, and loses one on the way. Says whether there was one to lose.
    pub(crate) fn lose_one(&mut self, event: &str, kind: &str) -> bool {
        let [from, to] = [0, 1].map(|number| self.keys.shard(event, kind, number));
        let mut basket = self.look_as_settler([from.clone(), to.clone()]);
        if basket.left(&from).is_none_or(|left| left < 1) || basket.left(&to).is_none() {
            return false;
        }
        basket.takes = vec![(from, 1), (to, 0)];
        self.settle_as(&basket, self.stock_changes(&basket));
        true
    }

    /// Changes a shard by force: a write that no buyer asked for.
    pub fn force_shard(&mut self, event: &str, kind: &str, number: u32, current_quantity: i64) -> Revision {
        let key = self.keys.shard(event, kind, number);
        self.write(vec![(key, Some(json(&Shard { current_quantity })))])
    }

    pub(super) fn look_as_settler(&mut self, keys: impl IntoIterator<Item = Blob>) -> Basket {
        self.fill(Basket::new(OrderKey { buyer: SEEDER, sequence: 0 }, Purpose::Settle), keys, false)
    }

    pub(super) fn settle_as(&mut self, basket: &Basket, changes: Vec<TxnOp>) {
        self.transact(basket.caller(), basket.compares(), changes, RequestOutcome::Responded);
    }

    /// The tickets or the shards under the prefix of an event: type and key.
    pub(super) fn under(&self, prefix: Blob) -> Vec<(String, Blob)> {
        let kind = |key: &Blob| key.to_text()[prefix.len()..].split(':').next().unwrap_or_default().to_owned();
        let found = self.etcd.cluster.keys.range(&prefix, &prefix_end(prefix.as_bytes()));
        found.iter().map(|kv| (kind(&kv.key), kv.key.clone())).collect()
    }
}
