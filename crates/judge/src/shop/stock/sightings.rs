//! Which version of a stock each buyer has read. A wrong stock is explained as a lost update only if these reads show one.

use std::hash::{BuildHasher as _, Hash};

use rustc_hash::{FxBuildHasher, FxHashMap};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{RangeResponse, Request, ResponseBody, ResponseOp, TxnOp, executed};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_model::{Keyspace, ShopKey};

use super::conflict::{Reader, StockChange};

#[derive(Default)]
pub(super) struct Sightings {
    keys: Keyspace,
    worker_of_buyer: FxHashMap<u32, u32>,
    process_of_worker: FxHashMap<u32, u32>,
    /// Who sent each purchase record of a program.
    senders: Recent<Reader>,
    /// When a reader last asked for a stock and got a certain version.
    reads: Recent<Nanos>,
}

impl Sightings {
    pub(super) fn new(keys: Keyspace) -> Self {
        Self { keys, ..Self::default() }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Program(ProgramEvent { change: ProgramChange::Worker { worker, process: process @ 1.. }, .. }) => {
                self.process_of_worker.insert(*worker, *process);
            }
            Event::Invoke(Invoke { id, orders, request: Request::Txn(txn), .. }) if orders.is_empty() => {
                for operation in txn.operations() {
                    if let TxnOp::Put(put) = operation
                        && matches!(self.keys.parse(put.key.as_bytes()), Some(ShopKey::Purchase { .. }))
                    {
                        self.senders.add((&put.key, &put.value), self.reader(id.worker));
                    }
                }
            }
            Event::Invoke(Invoke { id, orders, .. }) => self.worker_of_buyer.extend(orders.iter().map(|order| (order.buyer, id.worker))),
            _ => {}
        }
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        let CallOutcome::Ok(response) = &returned.outcome else { return };
        match (&invoke.request, &response.body) {
            (_, ResponseBody::Range(found)) => self.read(invoke, found),
            (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => {
                for (_, result) in executed(txn, *succeeded, responses) {
                    if let ResponseOp::Range(found) = &result.body {
                        self.read(invoke, found);
                    }
                }
            }
            _ => {}
        }
    }

    fn read(&mut self, invoke: &Invoke, found: &RangeResponse) {
        if matches!(invoke.purpose, Purpose::Search | Purpose::Orders | Purpose::Revenue | Purpose::PastRevenue | Purpose::SeatMap) {
            return;
        }
        // Only `ticket:` and `shard:` keys hold stock. Parsing every key that is read would take far longer than this.
        let may_be_stock = |key: &Blob| matches!(key.as_bytes().get(self.keys.prefix().len()), Some(b't' | b's'));
        for kv in found.kvs.iter().filter(|kv| may_be_stock(&kv.key) && !kv.value.is_empty()) {
            self.reads.add((self.reader(invoke.id.worker), &kv.key, kv.mod_revision), invoke.sent);
        }
    }

    fn reader(&self, worker: u32) -> Reader {
        self.process_of_worker.get(&worker).map_or(Reader::Worker(worker), |process| Reader::Process(*process))
    }

    /// The part of a program that wrote a revision.
    pub(super) fn sender_of(&self, events: &[WatchEvent]) -> Option<Reader> {
        events.iter().find_map(|event| self.senders.get((&event.kv.key, &event.kv.value)))
    }

    /// When the author of a sale read the stock as the revision `version` had left it.
    pub(super) fn read_at(&self, sale: &StockChange, event: &Blob, kind: &Blob, version: Revision) -> Option<Nanos> {
        let reader = sale.sender.or_else(|| self.worker_of_buyer.get(&sale.order_key()?.buyer).copied().map(Reader::Worker))?;
        let (event, kind) = (event.to_text(), kind.to_text());
        let key = sale.shard.map_or_else(|| self.keys.ticket(&event, &kind), |number| self.keys.shard(&event, &kind, number));
        self.reads.get((reader, &key, version))
    }
}

/// A map that remembers its latest entries, by the hashes of their keys.
struct Recent<Value> {
    newer: FxHashMap<u64, Value>,
    older: FxHashMap<u64, Value>,
}

impl<Value> Default for Recent<Value> {
    fn default() -> Self {
        Self { newer: FxHashMap::default(), older: FxHashMap::default() }
    }
}

impl<Value: Copy> Recent<Value> {
    const ENTRIES_MIN: usize = 28_000;

    fn add(&mut self, key: impl Hash, value: Value) {
        if self.newer.len() == Self::ENTRIES_MIN {
            std::mem::swap(&mut self.newer, &mut self.older);
            self.newer.clear();
        }
        self.newer.insert(FxBuildHasher.hash_one(key), value);
    }

    fn get(&self, key: impl Hash) -> Option<Value> {
        let hash = FxBuildHasher.hash_one(key);
        self.newer.get(&hash).or_else(|| self.older.get(&hash)).copied()
    }
}
