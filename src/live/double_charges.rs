//! Counts the orders that were stored twice, while the sale runs. The check `ledger` finds the same after the run, but remembers every order.

use rustc_hash::FxHashMap;
use ticketcd_history::OrderKey;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::shop::changes::{ShopChange, ShopChanges};
use ticketcd_model::records::Purchase;

pub(super) struct DoubleCharges {
    changes: ShopChanges,
    run_tag: String,
    /// The sequence number of each buyer's latest stored order, and how many records it has. A buyer repeats only its current order.
    latest: FxHashMap<u32, (u32, u32)>,
    pub(super) orders: u64,
}

impl DoubleCharges {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self { changes: ShopChanges::new(info), run_tag: info.run_tag.clone(), latest: FxHashMap::default(), orders: 0 }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        let key = |purchase: &Purchase| OrderKey::in_run(&self.run_tag, purchase.id.as_deref()?);
        for (.., change) in self.changes.observe(event) {
            let ShopChange::Purchases { added, removed, .. } = change else { continue };
            for order in removed.iter().filter_map(key) {
                self.latest.remove(&order.buyer);
            }
            for order in added.iter().filter_map(key) {
                let (sequence, records) = self.latest.entry(order.buyer).or_default();
                *records = if std::mem::replace(sequence, order.sequence) == order.sequence { *records + 1 } else { 1 };
                self.orders += u64::from(*records == 2);
            }
        }
    }
}
