//! Records which purchases each member has in the final audits.
//!
//! Nearly always every member has the same value in every audit, so it is parsed once. Further members that have it are noted for the
//! value, and added to its orders at the end.

use std::hash::BuildHasher;

use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::{Deserialize, Serialize};

use super::order::{Acknowledgement, ReplicaSet};
use super::{DUPLICATE_ORDER, Ledger, Occurrence};
use crate::core::audits::{member_bit, members_in, stage_name};
use crate::core::spill::SpillMap;
use ticketcd_history::audit::{AuditPage, AuditStage};
use ticketcd_history::{Blob, MemberIndex, OrderKey};
use ticketcd_model::ShopKey;
use ticketcd_model::records::parse_purchases;

/// The last correct value of each key.
#[derive(Default)]
pub(super) struct ValueCache {
    /// Numbered from 0.
    values: SpillMap<ReadValue>,
    count: i64,
    /// By the hash of the key. Of two keys with the same hash only the first is found; the other is parsed each time.
    positions: FxHashMap<u64, i64>,
    /// Members are read in the order of the keys, so the next value is nearly always the one after the last.
    next: i64,
}

/// A value with its orders of this run.
#[derive(Serialize, Deserialize)]
struct ReadValue {
    key: Blob,
    value: Blob,
    orders: Box<[OrderKey]>,
    /// The members that have this value.
    had: ReplicaSet,
    /// The members in `had` that have already been added to the value's orders.
    added: ReplicaSet,
}

impl ValueCache {
    fn find(&mut self, key: &Blob) -> Option<&mut ReadValue> {
        let is_next = self.values.get_mut(self.next).is_some_and(|read| read.key == *key);
        let place = if is_next { self.next } else { *self.positions.get(&FxBuildHasher.hash_one(key))? };
        self.next = place + 1;
        self.values.get_mut(place).filter(|read| read.key == *key)
    }

    fn insert(&mut self, read: ReadValue) {
        let place = *self.positions.entry(FxBuildHasher.hash_one(&read.key)).or_insert(self.count);
        self.next = place + 1;
        match self.values.get_mut(place) {
            Some(earlier) if earlier.key == read.key => *earlier = read,
            _ => {
                self.values.insert(self.count, read);
                self.count += 1;
            }
        }
    }
}

impl Ledger {
    pub(super) fn page(&mut self, page: &AuditPage) {
        let mut cache = std::mem::take(&mut self.values_read);
        for kv in &page.kvs {
            if let Some(read) = cache.find(&kv.key) {
                // A value that the member had already is parsed again: its orders may be duplicates.
                if read.value == kv.value && read.had.add(page.stage, member_bit(page.member)) == 0 {
                    continue;
                }
                self.update_orders(read);
            }
            let Some(ShopKey::Purchase { user, event }) = self.keys.parse(kv.key.as_bytes()) else { continue };
            let Ok(purchases) = parse_purchases(kv.value.as_bytes()) else {
                // A key such as `purchase:{user}:{event}:pending` is not a purchase record.
                self.unreadable_values += u64::from(!event.contains(':'));
                continue;
            };
            let reported_before = self.reported;
            let audit = Some((page.stage, page.member));
            for purchase in &purchases {
                let Some(key) = self.ids.of(user.as_bytes(), event.as_bytes(), purchase) else { continue };
                self.found(page, &Occurrence { key, user: user.as_bytes(), event: event.as_bytes(), purchase, audit });
            }
            // Only a value without violations is cached.
            if self.reported == reported_before {
                let orders = purchases.iter().filter_map(|purchase| self.ids.of(user.as_bytes(), event.as_bytes(), purchase)).collect();
                let mut had = ReplicaSet::default();
                had.add(page.stage, member_bit(page.member));
                cache.insert(ReadValue { key: kv.key.clone(), value: kv.value.clone(), orders, had, added: had });
            }
        }
        self.values_read = cache;
    }

    /// Adds the members of all cached values to their orders. Must be called before the orders are judged.
    pub(super) fn update_all_orders(&mut self) {
        let mut cache = std::mem::take(&mut self.values_read);
        for place in 0..cache.count {
            if let Some(read) = cache.values.get_mut(place) {
                self.update_orders(read);
            }
        }
    }

    fn update_orders(&mut self, read: &mut ReadValue) {
        if read.had == read.added {
            return;
        }
        for key in &read.orders {
            for stage in ReplicaSet::STAGES {
                let Some(order) = self.orders.get_mut(key) else { continue };
                let again = order.replicas.add(stage, read.had.members_at(stage) & !read.added.members_at(stage));
                for member in members_in(again) {
                    self.found_in_second_key(*key, stage, member, read);
                }
            }
        }
        read.added = read.had;
    }

    /// Reports that a member has the same order under two keys.
    fn found_in_second_key(&mut self, key: OrderKey, stage: AuditStage, member: MemberIndex, read: &ReadValue) {
        let Some(ShopKey::Purchase { user, event }) = self.keys.parse(read.key.as_bytes()) else { return };
        let purchases = parse_purchases(read.value.as_bytes()).unwrap_or_default();
        let Some(purchase) = purchases.iter().find(|purchase| self.ids.of(user.as_bytes(), event.as_bytes(), purchase) == Some(key)) else {
            return;
        };
        if !self.audits.repeated(stage, member) {
            let occurrence = Occurrence { key, user: user.as_bytes(), event: event.as_bytes(), purchase, audit: Some((stage, member)) };
            self.report(&DUPLICATE_ORDER, &occurrence, None, format!("{} has it more than once, {}", member.name(), stage_name(stage)));
        }
    }

    fn found(&mut self, page: &AuditPage, occurrence: &Occurrence<'_>) {
        let AuditPage { stage, member, revision, .. } = *page;
        let order = self.orders.entry(occurrence.key);
        if order.acknowledgement == Acknowledgement::Unplaced && order.at == 0 {
            order.at = self.now;
        }
        let twice = order.replicas.add(stage, member_bit(member)) != 0;
        // Pages of an audit that was restarted repeat those of the first attempt.
        if twice && !self.audits.repeated(stage, member) {
            let explanation = format!("{} has it more than once, {} (revision {revision})", member.name(), stage_name(stage));
            self.report(&DUPLICATE_ORDER, occurrence, Some(revision), explanation);
        }
        self.follow_cancel(revision, occurrence);
        self.compare_content(revision, occurrence);
    }
}
