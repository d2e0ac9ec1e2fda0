//! `naive`: get, check, put. **Unsafe**: oversells as soon as two buyers meet.
//!
//! **Idea.** Read the stock; if there is enough, write it back with less. This is how the query of the original project
//! does it, and how most people write it first.
//!
//! **Compares.** None. Between the read and the write another buyer may have read the same "one left": both write "none
//! left", both have a ticket, and the counter has moved once for two sales.
//!
//! **What it still does right.** All keys are written in one transaction, so that a sale is never half written: what
//! goes wrong here is the missing compare and nothing else.
//!
//! **Cost.** Two round trips, always: one more than doing it right.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::ReadMode;
use ticketcd_base::settings::units::Span;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::request::{Compare, Txn};

use super::checkout::{Checkout, Receipt, TxnOutcome};
use super::strategy::{ActiveStrategy, Buying, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use super::write::decide;

/// Reads, checks and writes the stock with no protection. This oversells when buyers run concurrently.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NaiveSettings {
    /// Pause between the read and the write. It widens the race window, so that a lesson does not depend on luck.
    pub pause: Span,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl StrategySettings for NaiveSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.pause("pause", self.pause)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(self.clone())
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { pause: generator.values.milliseconds(&[0, 0, 5, 20]), read: generator.read })
    }
}

impl ActiveStrategy for NaiveSettings {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(get_check_put(checkout, Vec::new(), || self.pause.0))
    }
}

/// Gets the stock, checks it, pauses, and puts the new one. The transaction has only `compares`: those of a lock, or none.
pub(super) async fn get_check_put(
    checkout: &mut Checkout<'_>,
    compares: Vec<Compare>,
    pause: impl FnOnce() -> Duration,
) -> Result<Receipt, OrderOutcome> {
    let mut stock = checkout.read().await?;
    let write = decide(checkout.shop, &mut stock, checkout.order, None)?;
    let pause = pause();
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    match checkout.send(transaction(write.txn, compares)).await? {
        TxnOutcome::Applied(revision) => Ok(Receipt { revision, paid: write.paid }),
        // The lock had passed to another buyer.
        TxnOutcome::Conflict(_) => Err(OrderOutcome::Conflict),
    }
}

/// The transaction that makes the writes of another and has only `compares`.
pub(super) fn transaction(conditional: Txn, compares: Vec<Compare>) -> Txn {
    Txn { compares, success: conditional.success, failure: Vec::new() }
}
