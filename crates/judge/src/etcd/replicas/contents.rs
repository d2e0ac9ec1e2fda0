//! The audited contents of all members. They wait on disk, and only the keys that differ are ever in memory together.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::core::audits::{MemberSet, member_bit};
use crate::core::spill::{Chunk, ValueBudget};
use ticketcd_history::Blob;
use ticketcd_history::audit::AuditPage;
use ticketcd_history::request::KeyValue;

/// The members that have something, by the stage of the audit.
pub(super) type Holders = [MemberSet; 2];

#[derive(Default)]
pub(super) struct Contents {
    pages: Vec<Page>,
    /// The index of the latest page that starts with a key. Healthy members have equal pages, which are stored once.
    by_lowest_key: FxHashMap<Blob, usize>,
    /// The index and content of the page that was used last. The members take turns, so the next page is usually the same.
    latest: (usize, Vec<KeyValue>),
}

struct Page {
    lowest_key: Blob,
    kvs: Chunk<KeyValue>,
    holders: Holders,
}

impl Contents {
    pub(super) fn add(&mut self, page: &AuditPage) {
        let Some(lowest_key) = page.kvs.iter().map(|kv| &kv.key).min() else { return };
        if let Some(&index) = self.by_lowest_key.get(lowest_key).filter(|index| **index != self.latest.0) {
            self.latest = (index, self.pages[index].kvs.read());
        }
        if self.latest.1 != page.kvs {
            self.latest = (self.pages.len(), page.kvs.iter().map(KeyValue::share).collect());
            self.by_lowest_key.insert(lowest_key.clone(), self.pages.len());
            self.pages.push(Page { lowest_key: lowest_key.clone(), kvs: Chunk::new(&page.kvs), holders: [0; 2] });
        }
        self.pages[self.latest.0].holders[page.stage as usize] |= member_bit(page.member);
    }

    /// Returns the number of distinct key-values, and every version of the keys that are not the same in all `compared` audits.
    pub(super) fn into_differences(mut self, compared: Holders) -> (u64, Vec<(KeyValue, Holders)>) {
        self.pages.sort_by(|one, other| one.lowest_key.cmp(&other.lowest_key));
        let (mut count, mut differences, mut values) = (0, Vec::new(), ValueBudget::default());
        let is_everywhere = |holders: &Holders| holders.iter().zip(compared).all(|(holders, all)| holders & all == all);
        // The keys of which a later page may have another version.
        let mut open: BTreeMap<Blob, Vec<(KeyValue, Holders)>> = BTreeMap::new();
        for (index, page) in self.pages.iter().enumerate() {
            let is_complete = |key: &Blob| self.pages.get(index + 1).is_none_or(|next| *key < next.lowest_key);
            let kvs = page.kvs.read();
            let stands_alone =
                open.is_empty() && kvs.is_sorted_by(|one, next| one.key < next.key) && kvs.last().is_some_and(|kv| is_complete(&kv.key));
            if stands_alone && is_everywhere(&page.holders) {
                count += kvs.len() as u64;
                continue;
            }
            for kv in kvs {
                let versions = open.entry(kv.key.clone()).or_default();
                match versions.iter_mut().find(|(known, _)| *known == kv) {
                    Some((_, holders)) => *holders = [holders[0] | page.holders[0], holders[1] | page.holders[1]],
                    None => versions.push((kv, page.holders)),
                }
            }
            while let Some(first) = open.first_entry().filter(|first| is_complete(first.key())) {
                let versions = first.remove();
                count += versions.len() as u64;
                if !versions.iter().all(|(_, holders)| is_everywhere(holders)) {
                    differences
                        .extend(versions.into_iter().map(|(kv, holders)| (KeyValue { value: values.keep(&kv.value), ..kv }, holders)));
                }
            }
        }
        (count, differences)
    }
}
