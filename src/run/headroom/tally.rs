//! Counts a run's volume from its events, in constant memory.

use std::collections::BTreeMap;

use ticketcd_history::annotation::{OrderClosed, OrderOutcome};
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::metrics::MetricsSample;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchRole};
use ticketcd_history::{MemberIndex, Revision};
use ticketcd_load::workload::OVERHEAD_BYTES;

use crate::scenario::Volume;

/// A key that is read back costs the checks far less than an event, so this many bytes of a response count as one.
const RESPONSE_BYTES_PER_EVENT: usize = 2_000;

#[derive(Default)]
pub(super) struct Tally {
    pub(super) volume: Volume,
    pub(super) call_number_max: u32,
    /// The subscriptions of the collectors, and the newest revision that any of them has delivered.
    collectors: Vec<u32>,
    revision: Revision,
    /// Each member's latest figures.
    database_bytes: BTreeMap<MemberIndex, u64>,
    heap_bytes: BTreeMap<MemberIndex, u64>,
}

impl Tally {
    pub(super) fn new(members: u8) -> Self {
        Self { volume: Volume { members: members.into(), ..Volume::default() }, ..Self::default() }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        self.volume.events += 1.0;
        match event {
            Event::Invoke(invoke) => self.call_number_max = self.call_number_max.max(invoke.id.sequence),
            Event::Return(_) => self.volume.events += (event.payload_bytes() / RESPONSE_BYTES_PER_EVENT) as f64,
            Event::OrderPlaced(_) => self.volume.orders += 1.0,
            // An order that was only accepted, or has an unknown outcome, may have bought its tickets.
            Event::OrderClosed(OrderClosed {
                outcome: OrderOutcome::Sold { .. } | OrderOutcome::Accepted | OrderOutcome::Unknown, ..
            }) => self.volume.sales += 1.0,
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => self.collectors.push(opened.subscription),
            Event::WatchClosed(closed) => self.collectors.retain(|subscription| *subscription != closed.subscription),
            Event::WatchBatch(WatchBatch { subscription, body: WatchBody::Events(changes), .. }) => {
                self.volume.events += changes.len().saturating_sub(1) as f64;
                if self.collectors.contains(subscription) {
                    self.count(changes);
                }
            }
            Event::SnapshotPage(page) => self.volume.keys += page.keys.len() as f64 / self.volume.members,
            Event::Sample(MemberSample { member, status: Some(status), .. }) => {
                self.database_bytes.insert(*member, status.database_bytes.unsigned_abs());
            }
            // The database is mapped into the member, and its pages already count as available.
            Event::Metrics(MetricsSample { member, metrics: Some(metrics), .. }) => {
                self.heap_bytes.insert(*member, metrics.resident_bytes.saturating_sub(metrics.database_bytes));
            }
            Event::Fault(_) if event.restore().is_some() => self.revision = 0,
            _ => {}
        }
    }

    /// Counts the changes that no other collector has delivered yet.
    fn count(&mut self, changes: &[WatchEvent]) {
        let known = self.revision;
        for WatchEvent { deleted, kv, .. } in changes.iter().filter(|change| change.kv.mod_revision > known) {
            self.revision = kv.mod_revision;
            if *deleted {
                self.volume.keys = (self.volume.keys - 1.0).max(0.0);
            } else {
                self.volume.keys += f64::from(kv.create_revision == kv.mod_revision);
                self.volume.writes += 1.0;
                self.volume.written_bytes += (kv.key.len() + kv.value.len()) as f64 + OVERHEAD_BYTES as f64;
            }
        }
    }

    /// The size of the largest database.
    pub(super) fn database_bytes(&self) -> f64 {
        self.database_bytes.values().copied().max().unwrap_or(0) as f64
    }

    /// The memory that becomes available when all members stop.
    pub(super) fn members_memory(&self) -> f64 {
        self.heap_bytes.values().map(|bytes| *bytes as f64).sum()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::request::KeyValue;
    use ticketcd_history::watch::WatchOpened;

    use super::*;

    #[test]
    fn an_order_that_may_have_bought_tickets_counts_as_a_sale() {
        let sales = |outcome| {
            let (mut tally, order) = (Tally::new(1), OrderKey { buyer: 0, sequence: 1 });
            tally.observe(&Event::OrderClosed(OrderClosed { order, done: 0, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }));
            tally.volume.sales
        };
        assert_eq!((sales(OrderOutcome::Accepted), sales(OrderOutcome::Unknown), sales(OrderOutcome::SoldOut)), (1.0, 1.0, 0.0));
    }

    #[test]
    fn each_change_counts_once_and_deleted_keys_do_not_count() {
        let change = |(deleted, create_revision, mod_revision)| {
            WatchEvent::new(deleted, KeyValue { create_revision, mod_revision, ..KeyValue::default() })
        };
        let changes = [(false, 2, 2), (false, 2, 2), (false, 2, 3), (true, 0, 4)].map(change);
        let mut tally = Tally::new(2);
        for member in 0..2 {
            let subscription = u32::from(member);
            tally.observe(&Event::WatchOpened(WatchOpened::collector(subscription, MemberIndex(member), 1, 0)));
            tally.observe(&Event::WatchBatch(WatchBatch { subscription, at: 0, revision: 4, body: WatchBody::Events(changes.to_vec()) }));
        }
        assert_eq!((tally.volume.keys, tally.volume.writes), (1.0, 3.0));
    }
}
