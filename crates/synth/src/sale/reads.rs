//! Searches: linearizable reads of one ticket, and pages of an event, which may be stale.

use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;
use crate::simulation::{Caller, reads};
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::event::Event;
use ticketcd_history::request::{KeyValue, Range, RangeResponse, Request, Response, ResponseBody, ResponseOp};
use ticketcd_history::{Blob, Revision};

const READS: u8 = 4;

/// The share of searches that read the page of an event.
const PAGES_PERMILLE: u64 = 150;

/// Among the pages that may be stale, the share that is.
const STALE_PERMILLE: u64 = 500;

/// The share of reads that are followed by an order. It is chosen so that about a tenth of all calls are sales.
const ORDERS_PERMILLE: u64 = 135;

/// The calls that an order and its rival make, at most.
const ORDER_CALLS: u64 = 10;

/// How far beyond the last revision a mutated response is.
const BEYOND: i64 = 1_000_000;

impl SaleGenerator<'_> {
    /// A buyer reads the stock several times, while others buy.
    pub(super) fn search_and_buy(&mut self) {
        let Demand { buyer, event, items, .. } = self.demand();
        let (sent, is_page) = (self.shop.etcd.now, self.random.permille(PAGES_PERMILLE));
        for _ in 0..READS {
            if is_page {
                self.read_page(buyer, &event);
            } else {
                self.read(buyer, self.shop.keys().ticket(&event, items[0].0));
            }
            self.flush();
            // Not so near the end that there would be more calls than wanted.
            let calls_left = self.size.operations.saturating_sub(self.made.operations);
            if !(1..ORDER_CALLS).contains(&calls_left) && !self.is_over() && self.random.permille(ORDERS_PERMILLE) {
                self.buy();
                self.flush();
            }
            if self.is_over() {
                break;
            }
        }
        let closed = QueryClosed { worker: buyer, purpose: Purpose::Search, due: sent, sent, done: 0, responded: true };
        self.shop.etcd.record(|done| Event::QueryClosed(QueryClosed { done, ..closed }));
    }

    fn read(&mut self, buyer: u32, key: Blob) -> &mut Response {
        self.shop.etcd.request(searching(buyer), Request::Range(Range { key, ..Range::default() }))
    }

    /// A serializable read of all tickets of an event: as they are or, by a member that has not responded since, as they were before the
    /// last sale.
    fn read_page(&mut self, buyer: u32, event: &str) -> &mut Response {
        let (keys, is_stale) = (self.tickets_of(event), self.random.permille(STALE_PERMILLE));
        let etcd = &mut self.shop.etcd;
        let before = keys.iter().map(|key| etcd.cluster.written(key)).max().unwrap_or(0) - 1;
        let is_stale = is_stale && etcd.member(etcd.serving(buyer)).responded <= before;
        let revision = if is_stale { before } else { etcd.revision() };
        etcd.request_at(searching(buyer), reads(&keys, true), revision)
    }

    fn tickets_of(&self, event: &str) -> Vec<Blob> {
        self.kinds.iter().map(|kind| self.shop.keys().ticket(event, kind)).collect()
    }

    /// A read with a mutation, after an order: so the ticket has an earlier value.
    pub(super) fn mutate_read(&mut self, mutation: Mutation, Demand { buyer, user, event, items }: &Demand) {
        self.shop.buy(*buyer, user, event, items, RequestOutcome::Responded);
        let (rival, _) = self.rival(*buyer);
        let reader = if mutation == Mutation::OwnWriteMissed { *buyer } else { rival };
        let key = self.shop.keys().ticket(event, items[0].0);
        if matches!(mutation, Mutation::ReadWentBack | Mutation::LocalReadWentBack | Mutation::MemberWentBack) {
            self.read(reader, key.clone());
        }
        // Everything that was held back arrives.
        self.shop.sample();
        let before = self.shop.etcd.cluster.written(&key) - 1;
        let earlier = self.shop.etcd.cluster.keys.previous(&key).cloned();
        match mutation {
            Mutation::StaleRead | Mutation::ReadWentBack | Mutation::OwnWriteMissed => {
                let request = Request::Range(Range { key, ..Range::default() });
                self.shop.etcd.request_at(searching(reader), request, before);
            }
            Mutation::LocalReadWentBack | Mutation::MemberWentBack => {
                self.shop.etcd.request_at(searching(reader), reads(&self.tickets_of(event), true), before);
            }
            Mutation::BeyondWhatExists => {
                let response = self.read_page(reader, event);
                name_revision(response, response.revision + BEYOND);
            }
            Mutation::TornRead => {
                let request = reads(&[key, self.shop.keys().event(event)], false);
                if let ResponseBody::Txn { responses, .. } = &mut self.shop.etcd.request(searching(reader), request).body {
                    responses[0].body = ResponseOp::Range(found(earlier));
                }
            }
            Mutation::PhantomKey => {
                let (key, written) = (self.shop.keys().purchase("nobody", event), self.shop.revision());
                let kv = KeyValue { key, value: "[]".into(), create_revision: written, mod_revision: written, version: 1, lease: 0 };
                let response = self.read(reader, kv.key.clone());
                response.body = ResponseBody::Range(found(Some(kv)));
            }
            Mutation::WrongCount => {
                if let ResponseBody::Range(range) = &mut self.read(reader, key).body {
                    range.count += 1;
                }
            }
            Mutation::MissingKey => self.read(reader, key).body = ResponseBody::Range(found(None)),
            _ => self.read(reader, key).body = ResponseBody::Range(found(earlier)),
        }
    }
}

/// Makes a response name another revision, in all its headers.
pub(super) fn name_revision(response: &mut Response, revision: Revision) {
    response.revision = revision;
    if let ResponseBody::Txn { responses, .. } = &mut response.body {
        responses.iter_mut().for_each(|result| result.revision = revision);
    }
}

fn searching(buyer: u32) -> Caller {
    (buyer, Purpose::Search, Vec::new())
}

/// A range that found at most one key.
fn found(kv: Option<KeyValue>) -> RangeResponse {
    let kvs: Vec<KeyValue> = kv.into_iter().collect();
    RangeResponse { count: kvs.len() as i64, kvs, more: false }
}
