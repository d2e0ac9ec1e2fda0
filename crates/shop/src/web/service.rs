//! Notices a sale that tested less than it seems to, although each answer fits the description.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// An instance may have served none of a few orders by chance.
const ORDERS_MIN: u64 = 20;

#[derive(Debug)]
pub(super) struct Service {
    /// For each instance, the orders that it failed or refused, and those that it answered from the stock.
    instances: Vec<[AtomicU64; 2]>,
    missing_amounts: AtomicU64,
}

impl Service {
    pub(super) fn new(instances: usize) -> Self {
        Self { instances: (0..instances).map(|_| Default::default()).collect(), missing_amounts: 0.into() }
    }

    pub(super) fn count(&self, instance: usize, is_served: bool) {
        self.instances[instance][usize::from(is_served)].fetch_add(1, Relaxed);
    }

    pub(super) fn count_missing_amount(&self) {
        self.missing_amounts.fetch_add(1, Relaxed);
    }

    pub(super) fn doubt(&self) -> Option<String> {
        let idle = self.instances.iter().position(|[unserved, served]| served.load(Relaxed) == 0 && unserved.load(Relaxed) >= ORDERS_MIN);
        match (idle.filter(|_| self.instances.len() > 1), self.missing_amounts.load(Relaxed)) {
            (Some(idle), _) => Some(format!("Instance i{} refused or failed all of its orders. See its log under instances/.", idle + 1)),
            (None, 0) => None,
            (None, missing) => Some(format!("In {missing} of the confirmations, shop.buy.amount found no number.")),
        }
    }
}
