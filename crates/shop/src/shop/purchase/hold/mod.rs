//! `hold`: reserve, pay, confirm. Safe, and a ticket is not sold to another buyer during payment.
//!
//! **Idea.** Paying takes time, and a ticket must not be sold to another meanwhile; but a buyer that never pays must not
//! keep it either. So the tickets are *reserved* first: taken out of the stock and written into a record. A second key, which
//! is attached to a lease, marks the reservation as alive. When the buyer has paid, the order is *confirmed*. When it has
//! not paid within the lease's time, etcd deletes the second key, and the expiry sweeper returns the tickets.
//!
//! **Why two keys.** An expiry deletes keys and can do nothing else. Were the record itself attached to the lease, it would
//! disappear without the stock being restored, and the tickets would be counted nowhere until a sweep.
//! With two keys total = left + held + sold at every revision.
//!
//! **Compares.** Each step is one transaction that compares the revision of the last write of every key whose value it
//! computed. *Confirm* also compares that both keys are as they were reserved; *release* compares that the record is
//! and that the other key is deleted. So the two exclude each other in either order: no unit is both sold and
//! returned, and none is returned twice, by its buyer, the expiry sweeper or the end of the sale.
//!
//! **When a response is lost.** Only *confirm* sells. A reservation that got no response was therefore not bought, even if
//! it was applied: the order is refused, and reserved tickets return when the lease expires. A confirmation that was
//! left without a response is unknown; if it did not happen, the tickets go back in the same way.
//!
//! **Cost.** Four round trips: a lease, reserve, confirm, and revoking the lease; in addition, the time to pay.

mod release;
mod reservation;
#[cfg(test)]
mod step_tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_distr::Exp1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::{Amount, Leases};
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{ATTEMPTS, BACK_OFF, ReadMode};
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::run_info::StockLayout;
use tokio_util::sync::CancellationToken;

use self::release::{Expiry, release};
use self::reservation::Reservation;
use super::checkout::{Checkout, Receipt, RetryPolicy, TxnOutcome};
use super::refusal::rejected;
use super::session::{Lease, revoke};
use super::strategy::{ActiveStrategy, Buying, MovingStock, Pending, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use crate::shop::Shop;

/// Reserves tickets under a lease, and confirms the reservation after payment. Unpaid reservations expire, and the strategy is safe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HoldSettings {
    /// TTL of a reservation's lease, in whole seconds. etcd's minimum is 1.5 election timeouts.
    pub ttl: Span,
    /// Mean time that a buyer takes to pay. Each payment time is sampled from an exponential distribution.
    pub pay: Span,
    /// Percentage of buyers who reserve tickets and never pay. Their reservations expire.
    pub abandon_percent: u8,
    /// Percentage of buyers who reserve tickets and then cancel. Their tickets return to the stock immediately.
    pub cancel_percent: u8,
    /// Maximum number of transactions to try before an order ends as a conflict. The limit applies separately to reserving and to
    /// confirming.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value unless etcd is
    /// overloaded.
    pub back_off: Span,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for HoldSettings {
    fn default() -> Self {
        Self {
            ttl: Span::seconds(5),
            pay: Span::milliseconds(20),
            abandon_percent: 5,
            cancel_percent: 5,
            attempts: ATTEMPTS,
            back_off: BACK_OFF,
            read: ReadMode::Linearizable,
        }
    }
}

impl StrategySettings for HoldSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.retries(self.attempts, self.back_off)?;
        scope.time_to_live(self.ttl)?;
        scope.pause("pay", self.pay)?;
        between(&scope.at("abandon_percent"), self.abandon_percent.into(), 0, 100)?;
        let cancel = scope.at("cancel_percent");
        between(&cancel, self.cancel_percent.into(), 0, 100)?;
        if u32::from(self.abandon_percent) + u32::from(self.cancel_percent) > 100 {
            let message =
                format!("{} percent and the {} percent of `abandon_percent` are more than 100", self.cancel_percent, self.abandon_percent);
            return Err(Problem::new(cancel, message));
        }
        Ok(())
    }

    fn leases(&self, buyers: u32) -> Leases {
        Leases { expiring: Amount::growing(0.0, f64::from(self.abandon_percent) / 100.0), ..Leases::held(buyers) }
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn layout(&self) -> StockLayout {
        StockLayout::Held
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(Hold::new(self.clone()))
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self {
            ttl: Span::seconds(generator.values.number(1..=5)),
            pay: generator.values.milliseconds(&[0, 20, 200, 1_000]),
            abandon_percent: generator.values.pick(&[0, 5, 30]),
            cancel_percent: generator.values.pick(&[0, 5, 30]),
            attempts: generator.attempts,
            back_off: generator.back_off,
            read: generator.read,
        })
    }
}

/// The strategy in a run.
#[derive(Debug)]
struct Hold {
    settings: HoldSettings,
    /// The longest time to live that a lease may have, seconds: etcd may grant more than it is asked for.
    ttl_max: AtomicU64,
}

/// What a buyer does once its tickets are reserved.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Intention {
    /// It pays after this time.
    Pay(Duration),
    /// It never pays.
    Abandon,
    /// It cancels the reservation.
    Cancel,
}

impl ActiveStrategy for Hold {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(self.purchase(checkout))
    }

    fn sweep_expired<'a>(&'a self, shop: &'a Shop, caller: RecordingClient, over: CancellationToken) -> Pending<'a, ()> {
        Box::pin(release::sweep_until(shop, caller, over))
    }

    /// Returns all reserved tickets: see [`release::release_all`].
    fn restore<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, _events: &'a [String]) -> MovingStock<'a> {
        Box::pin(release::release_all(shop, caller, Duration::from_secs(self.ttl_max.load(Ordering::Relaxed))))
    }
}

impl Hold {
    fn new(settings: HoldSettings) -> Self {
        Self { ttl_max: AtomicU64::new(settings.ttl.lease_seconds().unsigned_abs()), settings }
    }

    async fn purchase(&self, checkout: &mut Checkout<'_>) -> Result<Receipt, OrderOutcome> {
        let intention = self.intention(&mut checkout.cache.intentions);
        let mut lease = None;
        let sale = match (self.reserve(checkout, &mut lease).await, intention) {
            // Not bought: only a confirmation buys. Revoking the lease would rule it out, but the lease is left to expire by
            // itself, because that is what this strategy must survive.
            (Err(OrderOutcome::Unknown), _) => return Err(lost("it is unknown whether the tickets are reserved")),
            (Err(outcome), _) => Err(outcome),
            (Ok(reservation), Intention::Pay(time)) => {
                tokio::time::sleep(time).await;
                Ok(self.confirm(checkout, reservation).await?)
            }
            (Ok(_), Intention::Abandon) => return Err(rejected(RejectionCause::NotPaid, "reserved, and never paid for")),
            (Ok(reservation), Intention::Cancel) => {
                // Returned now or once the lease has expired: the outcome for this buyer is the same.
                let held = [reservation.entry];
                if let Err(error) = release(checkout.shop, checkout.caller, &checkout.order.event, &held, Expiry::NotNeeded).await {
                    tracing::debug!("a reservation was left to expire: {error}");
                }
                Err(rejected(RejectionCause::Cancelled, "reserved, and cancelled by the buyer"))
            }
        };
        revoke(lease, checkout.caller).await;
        sale
    }

    /// Samples what the buyer will do. It always takes the same number of samples, so that one percentage does not move what
    /// another decides.
    fn intention(&self, random: &mut ChaCha8Rng) -> Intention {
        let percent = random.random_range(0..100_u8);
        let time: f64 = random.sample(Exp1);
        if percent < self.settings.abandon_percent {
            Intention::Abandon
        } else if percent < self.settings.abandon_percent.saturating_add(self.settings.cancel_percent) {
            Intention::Cancel
        } else {
            Intention::Pay(self.settings.pay.0.mul_f64(time))
        }
    }

    /// Reserves the tickets, as `optimistic` would buy them, under a lease that is granted when the first transaction is ready.
    async fn reserve(&self, checkout: &mut Checkout<'_>, lease: &mut Option<Lease>) -> Result<Reservation, OrderOutcome> {
        let retries = RetryPolicy::new(self.settings.attempts, self.settings.back_off);
        let (shop, order) = (checkout.shop, checkout.order);
        loop {
            let reservation = checkout.next_attempt(retries, |stock| Reservation::of(shop, stock, order)).await?;
            let lease = match lease {
                Some(lease) => lease,
                None => lease.insert(Lease::grant(checkout.caller, self.settings.ttl.0).await?),
            };
            self.ttl_max.fetch_max(lease.ttl.as_secs(), Ordering::Relaxed);
            match checkout.send(reservation.reserve(shop, order, lease.id)).await? {
                TxnOutcome::Applied(revision) => return Ok(reservation.reserved_at(revision)),
                TxnOutcome::Conflict(responses) => checkout.learn(&responses)?,
            }
        }
    }

    /// Turns the reservation into a purchase, if it is still alive.
    async fn confirm(&self, checkout: &mut Checkout<'_>, mut reservation: Reservation) -> Result<Receipt, OrderOutcome> {
        let retries = RetryPolicy::new(self.settings.attempts, self.settings.back_off);
        // A separate count: conflicts during the reservation do not reduce the attempts to confirm a paid order.
        for conflicts in 0..retries.attempts_max {
            retries.back_off(conflicts, checkout.cache).await;
            let (txn, after) = reservation.confirm(checkout.shop, checkout.order)?;
            match checkout.send(txn).await? {
                TxnOutcome::Applied(revision) => return Ok(checkout.sold(revision, after, reservation.paid)),
                TxnOutcome::Conflict(responses) if reservation.is_alive(&responses)? => {}
                TxnOutcome::Conflict(_) => return Err(lost("the reservation had expired when it was paid")),
            }
        }
        Err(lost("the user's purchases kept changing until the buyer gave up"))
    }
}

fn lost(reason: &str) -> OrderOutcome {
    rejected(RejectionCause::ReservationLost, reason)
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    #[test]
    fn abandon_and_cancel_shares_match_the_scenario() {
        let hold = |abandon_percent, cancel_percent| {
            Hold::new(HoldSettings { abandon_percent, cancel_percent, pay: Span::milliseconds(20), ..HoldSettings::default() })
        };
        let intentions = |hold: Hold| {
            let mut random = stream(1, "intentions", 0);
            (0..4_000).map(|_| hold.intention(&mut random)).collect::<Vec<_>>()
        };
        let count = |sampled: &[Intention], wanted: Intention| sampled.iter().filter(|intention| **intention == wanted).count();
        let some = intentions(hold(10, 30));
        assert!((300..500).contains(&count(&some, Intention::Abandon)) && (1_000..1_400).contains(&count(&some, Intention::Cancel)));
        let times: Vec<f64> =
            some.iter().filter_map(|one| if let Intention::Pay(time) = one { Some(time.as_secs_f64()) } else { None }).collect();
        let mean = times.iter().sum::<f64>() / times.len() as f64;
        assert!((0.018..0.022).contains(&mean), "{mean}");
        assert_eq!(count(&intentions(hold(0, 100)), Intention::Cancel), 4_000);
        assert_eq!(count(&intentions(hold(100, 0)), Intention::Abandon), 4_000);
        // Who pays does not depend on how many of the others abandon or cancel.
        let others = intentions(hold(30, 10));
        assert!(some.iter().zip(&others).all(|(one, other)| matches!(one, Intention::Pay(_)) == matches!(other, Intention::Pay(_))));
    }
}
