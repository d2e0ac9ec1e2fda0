//! `two-step`: takes the tickets in one transaction, enters the purchase in a second one. **Unsafe**: a purchase can stop halfway.
//!
//! **Idea.** Each table has its own conditional write, as in a program with one repository class for each kind of record. Both steps
//! compare everything that they computed from, so no two buyers ever get the same ticket.
//!
//! **Compares.** Each step compares the mod_revision of every key that it writes. Nothing spans the two steps: between them the
//! tickets have left the stock and are in no purchase, and a buyer whose second step fails, or who dies, leaves it at that.
//!
//! **What it still does right.** It never oversells, and it never loses an acknowledged purchase.
//!
//! **Cost.** Three round trips; one more per conflict.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::{ATTEMPTS, BACK_OFF};
use ticketcd_base::settings::units::Span;
use ticketcd_history::Revision;
use ticketcd_history::annotation::OrderOutcome;

use super::checkout::{Checkout, Receipt, RetryPolicy, TxnOutcome};
use super::stock::Stock;
use super::strategy::{ActiveStrategy, Buying, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use super::write::{Change, transaction};

/// Updates the stock in one transaction and records the purchase in another. This never oversells, but tickets can be lost between the two
/// steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TwoStepSettings {
    /// Pause between the two transactions. It widens the window in which the tickets are neither in stock nor sold.
    pub pause: Span,
    /// Maximum number of transactions to try before an order ends as a conflict. The limit applies separately to each of the two steps.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value.
    pub back_off: Span,
}

impl Default for TwoStepSettings {
    fn default() -> Self {
        Self { pause: Span::milliseconds(0), attempts: ATTEMPTS, back_off: BACK_OFF }
    }
}

impl StrategySettings for TwoStepSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.pause("pause", self.pause)?;
        scope.retries(self.attempts, self.back_off)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(self.clone())
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        let pause = generator.values.milliseconds(&[0, 0, 5, 20]);
        Some(Self { pause, attempts: generator.attempts, back_off: generator.back_off })
    }
}

impl ActiveStrategy for TwoStepSettings {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let (shop, order) = (checkout.shop, checkout.order);
            let mut stock = checkout.read().await?;
            let take = |stock: &mut Stock| {
                let taken = stock.take(order, None)?;
                Ok((stock.changes(&shop.keys, order), taken))
            };
            let (_, (lines, paid)) = self.step(checkout, &mut stock, take).await?;
            if !self.pause.0.is_zero() {
                tokio::time::sleep(self.pause.0).await;
            }
            // Whatever else this ends with, the tickets stay taken.
            let enter = |stock: &mut Stock| Ok((vec![stock.enter(shop, order, lines.clone())?], ()));
            let (revision, ()) = self.step(checkout, &mut stock, enter).await?;
            Ok(Receipt { revision, paid })
        })
    }
}

impl TwoStepSettings {
    /// Writes what `work_out` changes in the stock; after a conflict it is worked out again. Returns the revision and what came out.
    async fn step<T>(
        &self,
        checkout: &mut Checkout<'_>,
        stock: &mut Stock,
        work_out: impl Fn(&mut Stock) -> Result<(Vec<Change>, T), OrderOutcome>,
    ) -> Result<(Revision, T), OrderOutcome> {
        let retries = RetryPolicy::new(self.attempts, self.back_off);
        for conflicts in 0..retries.attempts_max {
            retries.back_off(conflicts, checkout.cache).await;
            let (changes, result) = work_out(stock)?;
            match checkout.send(transaction(checkout.shop, checkout.order, changes)).await? {
                TxnOutcome::Applied(revision) => return Ok((revision, result)),
                TxnOutcome::Conflict(responses) => *stock = Stock::parse(&checkout.shop.keys, &responses)?,
            }
        }
        Err(OrderOutcome::Conflict)
    }
}
