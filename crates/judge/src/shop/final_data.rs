//! What each member holds of the shop in the end, by its last complete audit. Checks keep this only for a
//! [recount](crate::core::check::Check::recount), because in any other run the log shows the same.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_history::audit::AuditStage;
use ticketcd_history::event::Event;
use ticketcd_history::request::KeyValue;
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey, Revision};
use ticketcd_model::records::{HoldRecord, Purchase, Seat, Shard, Ticket, parse, parse_purchases};
use ticketcd_model::{Keyspace, ShopKey};

use super::sale::add;
use crate::core::audits::{Audits, member_bit};

pub(super) struct FinalData {
    keys: Keyspace,
    /// `None` if the shop chooses its own order ids. Every purchase is then of this run.
    run_tag: Option<Box<str>>,
    audits: Audits,
    read: BTreeMap<(AuditStage, MemberIndex), Vec<KeyValue>>,
    audited_at: Nanos,
}

/// The shop on one member.
pub struct Holdings {
    pub(super) member: MemberIndex,
    pub(super) stage: AuditStage,
    pub(super) revision: Revision,
    pub(super) at: Nanos,
    /// Whether it had applied as much as any other member. One that lags holds an earlier state, in which the shop's rules hold too.
    pub(super) is_up_to_date: bool,
    /// By event and ticket type.
    pub(super) tickets: BTreeMap<(Blob, Blob), HeldTicket>,
    pub(super) entries: Vec<Entry>,
}

#[derive(Default)]
pub(super) struct HeldTicket {
    pub(super) record: Option<Ticket>,
    in_shards: i64,
    reserved: i64,
    has_hall: bool,
    /// By the purchase records of this run, less cancelled tickets.
    pub(super) sold: i64,
    /// The order that each seat's key names.
    pub(super) seat_keys: BTreeMap<u32, String>,
    /// The orders that list each seat and are not cancelled.
    pub(super) seat_owners: BTreeMap<u32, BTreeSet<String>>,
}

/// An order or a cancellation in a user's purchases.
pub(super) struct Entry {
    pub(super) user: Blob,
    pub(super) event: Blob,
    pub(super) purchase: Purchase,
}

impl FinalData {
    pub(super) fn new(keys: Keyspace, run_tag: Option<Box<str>>) -> Self {
        Self { keys, run_tag, audits: Audits::default(), read: BTreeMap::new(), audited_at: 0 }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        self.audits.observe(event);
        match event {
            Event::AuditPage(page) => {
                use ShopKey::{Hall, Hold, Purchase, Seat, Shard, Ticket};
                let is_counted = |kv: &&KeyValue| {
                    let key = self.keys.parse(kv.key.as_bytes());
                    matches!(key, Some(Ticket { .. } | Purchase { .. } | Seat { .. } | Hall { .. } | Shard { .. } | Hold { .. }))
                };
                self.read.entry((page.stage, page.member)).or_default().extend(page.kvs.iter().filter(is_counted).map(KeyValue::share));
            }
            Event::AuditClosed(closed) => self.audited_at = self.audited_at.max(closed.at),
            _ => {}
        }
    }

    /// The members that were read completely, in order. One with a value that cannot be parsed is left out, because its sums mean nothing.
    pub(super) fn finish(self) -> Vec<Holdings> {
        let mut all = Vec::new();
        for stage in [AuditStage::Healed, AuditStage::Restarted] {
            for (member, facts) in self.audits.facts(stage).filter(|(member, _)| self.audits.last_read_in(stage) & member_bit(*member) != 0)
            {
                let mut holdings = Holdings {
                    member,
                    stage,
                    revision: facts.content_revision(),
                    at: self.audited_at,
                    is_up_to_date: self.audits.up_to_date(stage) & member_bit(member) != 0,
                    tickets: BTreeMap::new(),
                    entries: Vec::new(),
                };
                if self.read.get(&(stage, member)).into_iter().flatten().try_for_each(|kv| self.enter(&mut holdings, kv)).is_ok() {
                    all.push(holdings);
                }
            }
        }
        all.sort_by_key(|holdings| holdings.member);
        all
    }

    fn enter(&self, holdings: &mut Holdings, kv: &KeyValue) -> Result<(), serde_json::Error> {
        let value = kv.value.as_bytes();
        match self.keys.parse(kv.key.as_bytes()) {
            // A shop may keep keys of its own beside the records, such as `ticket:{event}:{type}:lock`.
            Some(ShopKey::Ticket { event, kind }) => holdings.ticket(event, kind).record = parse(value).ok(),
            Some(ShopKey::Hall { event, kind }) => holdings.ticket(event, kind).has_hall = true,
            Some(ShopKey::Shard { event, kind, .. }) => {
                add(&mut holdings.ticket(event, kind).in_shards, parse::<Shard>(value)?.current_quantity)
            }
            Some(ShopKey::Hold { event, .. }) => {
                for line in parse::<HoldRecord>(value)?.tickets {
                    add(&mut holdings.ticket(event, &line.kind).reserved, line.quantity);
                }
            }
            Some(ShopKey::Seat { event, kind, number }) => {
                let order = parse::<Seat>(value).map(|seat| seat.order).unwrap_or_default();
                holdings.ticket(event, &kind.name()).seat_keys.insert(number, order);
            }
            Some(ShopKey::Purchase { user, event }) if !event.contains(':') => {
                self.enter_purchases(holdings, user, event, parse_purchases(value)?)
            }
            _ => {}
        }
        Ok(())
    }

    fn enter_purchases(&self, holdings: &mut Holdings, user: &str, event: &str, purchases: Vec<Purchase>) {
        let cancelled: BTreeSet<&str> = purchases.iter().filter_map(|purchase| purchase.cancels.as_deref()).collect();
        for purchase in &purchases {
            let id = purchase.id.as_deref().unwrap_or_default();
            let is_own = self.run_tag.as_deref().is_none_or(|run_tag| OrderKey::in_run(run_tag, id).is_some());
            let has_its_seats = purchase.cancels.is_none() && !cancelled.contains(id);
            for line in &purchase.tickets {
                let ticket = holdings.ticket(event, &line.kind);
                if is_own {
                    add(&mut ticket.sold, line.quantity);
                }
                for seat in line.seats.iter().filter(|_| has_its_seats) {
                    ticket.seat_owners.entry(*seat).or_default().insert(id.to_owned());
                }
            }
        }
        holdings.entries.extend(purchases.into_iter().map(|purchase| Entry { user: user.into(), event: event.into(), purchase }));
    }
}

impl Holdings {
    /// The member by which a sale's figures are counted: of those that are up to date, the first that has sold most.
    pub(super) fn fullest(all: &[Self]) -> Option<&Self> {
        all.iter().rev().max_by_key(|holdings| (holdings.is_up_to_date, holdings.sold()))
    }

    pub(super) fn sold(&self) -> i64 {
        self.tickets.values().map(|ticket| ticket.sold).fold(0, i64::saturating_add)
    }

    pub(super) fn of_type(&self, event: &Blob, kind: &Blob) -> Option<&HeldTicket> {
        self.tickets.get(&(event.clone(), kind.clone()))
    }

    fn ticket(&mut self, event: &str, kind: &str) -> &mut HeldTicket {
        self.tickets.entry((event.into(), kind.into())).or_default()
    }
}

impl HeldTicket {
    /// What must be added to the counter in its record to get the unsold tickets. The counter does not include the seats of an open hall.
    pub(super) fn beside_record(&self) -> i64 {
        let taken = if self.has_hall { self.seat_keys.len() as i64 } else { 0 };
        self.in_shards.saturating_add(self.reserved).saturating_sub(taken)
    }
}
