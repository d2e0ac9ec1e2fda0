//! `lock`: get, check, put under etcd's lock. **Unsafe** as soon as a holder pauses for longer than its lease lives.
//!
//! **Idea.** Admit one buyer of an event at a time. etcd's Lock creates a key under the lock's name and responds when no older
//! one is left; deleting the key admits the next buyer. So that a buyer that died does not block all others, the key is attached
//! to a lease: when the lease is not renewed, etcd deletes the key.
//!
//! **Compares.** None: the transaction trusts the lock. But a lease is a promise of etcd's about time, which the buyer's clock, its
//! garbage collector and its operating system do not share. A buyer that stalls between its check and its write may wake up
//! after its lease has expired and the next buyer has acquired the lock: the stock that it read is stale. It then overwrites what
//! the other has sold: one ticket, two buyers. No check of the lease *before* the write helps, because the stall may come after the
//! check. `strategy.lock.stall` causes such a stall on demand.
//!
//! **What it still does right.** All keys are written in one transaction, so that a sale is never half written: what goes
//! wrong here is the missing compare and nothing else. Not getting the lock in time is a conflict; nothing was written.
//!
//! **Cost.** Four round trips, one buyer of an event at a time: lock, get, put, unlock. The lock alone is two to three of
//! them within the cluster. Making the write conditional instead (`optimistic`) takes one, and is safe.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::ReadMode;
use ticketcd_base::settings::units::Span;

use super::fenced_lock::{FencedLockSettings, Locking, Stall};
use super::strategy::{ActiveStrategy, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};

/// Reads, checks and writes the stock under an etcd lock. This oversells if the lock holder stalls for longer than its lease.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LockSettings {
    /// TTL of the lock holder's lease, in whole seconds. etcd's minimum is 1.5 election timeouts.
    pub ttl: Span,
    /// How long a buyer waits for the lock before the order ends as a conflict. The buyer may first wait up to the same time
    /// for a place in etcd's queue.
    pub wait: Span,
    /// Maximum number of buyers per event that hold or wait for the lock in etcd. The rest queue inside `ticketcd`, in each driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiters: Option<u32>,
    /// Make some lock holders stall between checking the stock and writing it, as they would in a long garbage collection pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stall: Option<Stall>,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for LockSettings {
    fn default() -> Self {
        let FencedLockSettings { ttl, wait, waiters, stall } = FencedLockSettings::default();
        Self { ttl, wait, waiters, stall, read: ReadMode::Linearizable }
    }
}

impl LockSettings {
    /// The settings that it shares with `fenced-lock`.
    fn locking(&self) -> FencedLockSettings {
        let Self { ttl, wait, waiters, stall, read: _ } = self.clone();
        FencedLockSettings { ttl, wait, waiters, stall }
    }
}

impl StrategySettings for LockSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        self.locking().check(scope)
    }

    fn leases(&self, buyers: u32) -> Leases {
        Leases::held(buyers)
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn relies_on_locks(&self) -> bool {
        true
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(Locking::new(self.locking(), false))
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        let FencedLockSettings { ttl, wait, waiters, stall } = FencedLockSettings::generate(generator)?;
        Some(Self { ttl, wait, waiters, stall, read: generator.read })
    }
}
