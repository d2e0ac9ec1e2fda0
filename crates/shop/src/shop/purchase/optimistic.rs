//! `optimistic`: one conditional transaction. Safe.
//!
//! **Idea.** Assume that no other buyer interferes, compute the new values, and let etcd write them only if that was true.
//!
//! **Compares.** The transaction compares, for *every* key it writes (each ticket, the event, the user's purchases), the
//! revision of the key's last write with the one the new value was computed from. Comparing a quantity instead would
//! miss a ticket that was sold and returned in between; leaving out the purchases would erase an order of the same user
//! whose response was lost.
//!
//! **Why it is safe.** All compares and all writes are one revision: between the comparison and the write there is no
//! moment in which another purchase could slip in. One that lost the race writes nothing.
//!
//! **Cost.** One round trip without a conflict, because the buyer caches the revisions of its last purchase. A
//! conflict costs one more: the failure branch reads the same keys, so what it returns is what the next attempt starts
//! from. On a hot ticket buyers conflict; each pauses for a random time whose limit doubles with every conflict.
//!
//! **When no response comes** the outcome is unknown, and so is that of the order. `retry` offers two alternatives: `same-guard`
//! resends the transaction safely; `blind` starts over under the same order id as if nothing had been sent. That sells twice
//! whenever only the response was lost, and is there for demonstration.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::{ATTEMPTS, BACK_OFF, ReadMode};
use ticketcd_base::settings::units::Span;
use ticketcd_history::annotation::OrderOutcome;

use super::checkout::{Checkout, RetryPolicy, TxnOutcome};
use super::strategy::{ActiveStrategy, Buying, Retry, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use super::write::decide;

/// Buys in one transaction whose compares verify that the stock has not changed. This is safe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct OptimisticSettings {
    /// Maximum number of transactions to try before an order ends as a conflict.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value unless etcd is
    /// overloaded.
    pub back_off: Span,
    /// Pause before each write, which stands for the work that a shop does after it has read the stock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<Span>,
    /// What to do when a purchase gets no response. Fans treat `never` as `same-guard`.
    pub retry: Retry,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for OptimisticSettings {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, back_off: BACK_OFF, pause: None, retry: Retry::Never, read: ReadMode::Linearizable }
    }
}

impl StrategySettings for OptimisticSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.pause("pause", self.pause.unwrap_or_default())?;
        scope.retries(self.attempts, self.back_off)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn retry(&self) -> Retry {
        self.retry
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(self.clone())
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { attempts: generator.attempts, back_off: generator.back_off, pause: None, retry: generator.retry, read: generator.read })
    }
}

impl ActiveStrategy for OptimisticSettings {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            // Set once a response was lost and the order is retried blindly: from then on it may have been written.
            let mut is_blind = false;
            let retries = RetryPolicy::new(self.attempts, self.back_off);
            let shop = checkout.shop;
            let order = checkout.order;
            let buying = async {
                loop {
                    let write = checkout.next_attempt(retries, |stock| decide(shop, stock, order, None)).await?;
                    if let Some(Span(pause)) = self.pause
                        && !pause.is_zero()
                    {
                        tokio::time::sleep(pause).await;
                    }
                    let responded = match self.retry {
                        Retry::Blind => checkout.send(write.txn).await,
                        retry => checkout.send_purchase(write.txn, retry == Retry::SameCompare).await,
                    };
                    match responded {
                        Ok(TxnOutcome::Applied(revision)) => return Ok(checkout.sold(revision, write.after, write.paid)),
                        Ok(TxnOutcome::Conflict(responses)) => checkout.learn(&responses)?,
                        Err(OrderOutcome::Unknown) if self.retry == Retry::Blind => is_blind = true,
                        Err(outcome) => return Err(outcome),
                    }
                }
            };
            buying.await.map_err(|outcome| if is_blind { OrderOutcome::Unknown } else { outcome })
        })
    }
}
