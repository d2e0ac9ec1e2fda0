//! `fenced-lock`: get, check, put under etcd's lock, and the put compares that the lock is still held. Safe.
//!
//! **Idea.** As `lock`, but whether the lock is still held is decided by the one who writes: etcd itself, in the transaction. This
//! is what "fencing" means. Where a lock protects something outside etcd, the same is done with a number that grows with each
//! holder and that the other side compares.
//!
//! **Compares.** The transaction compares the creation revision of the lock's key: the key exists, and it is the one that existed
//! when the lock was acquired. A buyer that stalled until its lease expired finds its key deleted, writes nothing, and reports a
//! conflict.
//!
//! **Why it is safe.** Tickets, event and purchases of an event are written under its lock only. As long as the key exists no
//! other buyer holds the lock, so what was read under it is still true; and once it does not, nothing can be written: a
//! transaction whose response was lost is applied before the next holder reads, or never. This needs reads through consensus: a
//! serializable read may be older than the lock, which no fence detects, so this strategy has no such setting.
//!
//! **Cost.** As `lock`: four round trips, one buyer of an event at a time. The fence costs nothing. Comparing the
//! revisions of what is written instead would be as safe without any lock: that is `optimistic`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between};
use ticketcd_base::settings::units::Span;
use ticketcd_history::annotation::OrderOutcome;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::checkout::Checkout;
use super::naive::get_check_put;
use super::session::Session;
use super::strategy::{ActiveStrategy, Buying, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};

/// Enough that the next buyer is always ready, and few enough that each reaches the front of etcd's queue long before `wait` ends.
const WAITERS: u32 = 16;

/// Reads, checks and writes the stock under an etcd lock, in a transaction that verifies that the lock is still held, which makes it safe.
/// Reads are always linearizable, because the fence cannot verify that the stock was read after the lock was acquired.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FencedLockSettings {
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
}

/// Makes some lock holders stall before they write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Stall {
    /// Stall every Nth purchase that is made under a lock.
    pub every: u32,
    /// How long each stall lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Default for FencedLockSettings {
    fn default() -> Self {
        Self { ttl: Span::seconds(10), wait: Span::seconds(5), waiters: Some(WAITERS), stall: None }
    }
}

impl StrategySettings for FencedLockSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.time_to_live(self.ttl)?;
        scope.timeout("wait", self.wait)?;
        if let Some(waiters) = self.waiters {
            between(&scope.at("waiters"), waiters, 1, limits::BUYERS_MAX)?;
        }
        let Some(stall) = &self.stall else { return Ok(()) };
        between(&scope.at("stall.every"), stall.every, 1, limits::STALL_EVERY_MAX)?;
        scope.timeout("stall.for", stall.lasts)
    }

    fn leases(&self, buyers: u32) -> Leases {
        Leases::held(buyers)
    }

    fn relies_on_locks(&self) -> bool {
        true
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(Locking::new(self.clone(), true))
    }

    fn generate(StrategyGenerator { values, buyers, .. }: &mut StrategyGenerator<'_>) -> Option<Self> {
        // Hundreds of waiters keep the cluster busier than their purchases.
        let waiters = if *buyers > 30 || values.percent(50) { Some(values.magnitude(1, 32)) } else { None };
        let stall = values.percent(30).then(|| Stall { every: values.number(3..=30), lasts: values.milliseconds(&[500, 2_500, 4_000]) });
        Some(Self { ttl: Span::seconds(values.number(1..=6)), wait: Span::seconds(values.number(1..=5)), waiters, stall })
    }
}

/// The strategy in a run. Without the fence it is `lock`.
#[derive(Debug)]
pub(super) struct Locking {
    settings: FencedLockSettings,
    is_fenced: bool,
    /// By event, admits the buyers that hold or await its lock.
    admission: Mutex<FxHashMap<String, Arc<Semaphore>>>,
    /// Purchases under a lock so far, of all buyers together, so that short runs stall too.
    purchases: AtomicU64,
}

impl ActiveStrategy for Locking {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let _permit = checkout.queue(self.admit(&checkout.order.event)).await??;
            let session = checkout.cache.session.get_or_insert_with(|| Session::new(checkout.caller, self.settings.ttl.0));
            let held = session.lock(checkout.caller, checkout.shop.keys.lock(&checkout.order.event), self.settings.wait.0).await?;
            let compares = if self.is_fenced { held.fence() } else { Vec::new() };
            let sale = get_check_put(checkout, compares, || self.stall()).await;
            if let Some(session) = &mut checkout.cache.session {
                session.unlock(checkout.caller, held).await;
            }
            sale
        })
    }
}

impl Locking {
    pub(super) fn new(settings: FencedLockSettings, is_fenced: bool) -> Self {
        Self { settings, is_fenced, admission: Mutex::default(), purchases: AtomicU64::new(0) }
    }

    /// Waits for admission to the lock of an event, first come, first served; dropping the permit admits the next buyer.
    ///
    /// A buyer that waits for a lock in etcd has a key in its queue and a lease to keep alive. With hundreds of buyers of
    /// one event the cluster spends more on the waiting buyers than on purchases; on a slow machine leases then expire in the
    /// queue, and no order completes. A queue inside this program costs nothing and does not change who holds the lock: what is
    /// safe or unsafe about locks stays the same.
    ///
    /// # Errors
    /// The order ends as a conflict when it has waited for too long.
    async fn admit(&self, event: &str) -> Result<Option<OwnedSemaphorePermit>, OrderOutcome> {
        let Some(waiters) = self.settings.waiters else { return Ok(None) };
        let semaphore = {
            let mut semaphores = self.admission.lock();
            Arc::clone(semaphores.entry(event.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(waiters as usize))))
        };
        // The semaphore is never closed.
        let permit = tokio::time::timeout(self.settings.wait.0, semaphore.acquire_owned()).await;
        permit.map_err(|_| OrderOutcome::Conflict).map(Result::ok)
    }

    /// Counts a purchase. Returns how long it stalls between its check and its write.
    fn stall(&self) -> Duration {
        let number = self.purchases.fetch_add(1, Ordering::Relaxed) + 1;
        let stall = self.settings.stall.as_ref().filter(|stall| number.is_multiple_of(stall.every.into()));
        stall.map_or(Duration::ZERO, |stall| stall.lasts.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_nth_purchase_stalls_across_all_buyers() {
        let stall = Stall { every: 3, lasts: Span::seconds(1) };
        let locking = Locking::new(FencedLockSettings { stall: Some(stall), ..FencedLockSettings::default() }, false);
        let stalled: Vec<_> = (0..6).map(|_| !locking.stall().is_zero()).collect();
        assert_eq!(stalled, [false, false, true, false, false, true]);
    }

    /// Admits a limited number of buyers of an event, and limits how long the others wait.
    fn admitting(waiters: u32, wait: Span) -> Locking {
        Locking::new(FencedLockSettings { waiters: Some(waiters), wait, ..FencedLockSettings::default() }, false)
    }

    #[tokio::test]
    async fn admission_is_limited_per_event() {
        let locking = admitting(2, Span::milliseconds(20));
        let (first, second) = (locking.admit("e1").await, locking.admit("e1").await);
        assert!(first.is_ok() && second.is_ok());
        assert_eq!(locking.admit("e1").await.unwrap_err(), OrderOutcome::Conflict, "both permits are taken");
        assert!(locking.admit("e2").await.is_ok(), "each event has its own limit");
        drop(first);
        assert!(locking.admit("e1").await.is_ok());
    }

    #[tokio::test]
    async fn admission_is_first_come_first_served() {
        let locking = Arc::new(admitting(1, Span::seconds(10)));
        let permit = locking.admit("e1").await;
        let (admitted, mut order) = tokio::sync::mpsc::unbounded_channel();
        for buyer in 0..3 {
            let (locking, admitted) = (Arc::clone(&locking), admitted.clone());
            tokio::spawn(async move {
                let permit = locking.admit("e1").await;
                admitted.send((buyer, permit.is_ok())).unwrap();
            });
            tokio::task::yield_now().await;
        }
        drop(permit);
        for buyer in 0..3 {
            assert_eq!(order.recv().await, Some((buyer, true)));
        }
    }
}
