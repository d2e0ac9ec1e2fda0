//! `naive-seats`: look whether the seats are free, then write them. **Unsafe**: sells a seat twice as soon as two buyers pick it.
//!
//! **Idea.** The same keys as `seats`, written the way that most people try first.
//!
//! **Compares.** None. Between the look and the write, another buyer may have seen the same seat free. Both write its key, the later write
//! replaces the earlier one, and both buyers have a receipt for the seat.
//!
//! **Cost.** Two round trips: one more than doing it right.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::request::Txn;
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::records::PurchasedTicket;

use super::checkout::{Checkout, TxnOutcome};
use super::seats::basket::{Basket, receipt};
use super::seats::hall::Halls;
use super::seats::{ATTEMPTS, check_orders, opening};
use super::stock::{Stock, fetch};
use super::strategy::{ActiveStrategy, Buying, MovingStock, StrategyContext, StrategyGenerator, StrategyScope, StrategySettings};
use crate::shop::Shop;

/// Looks whether its seats are free, and then writes them with no protection. This sells seats twice when buyers run concurrently.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NaiveSeatsSettings {
    /// Maximum number of times to look for free seats before an order ends as a conflict.
    pub attempts: u32,
    /// Pause between the look and the write, which widens the race window.
    pub pause: Span,
}

impl Default for NaiveSeatsSettings {
    fn default() -> Self {
        Self { attempts: ATTEMPTS, pause: Span::default() }
    }
}

impl StrategySettings for NaiveSeatsSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.pause("pause", self.pause)?;
        check_orders(scope, self.attempts)
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn layout(&self) -> StockLayout {
        StockLayout::Seated
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(NaiveSeats { settings: self.clone(), halls: Halls::default() })
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self { attempts: generator.attempts, pause: generator.values.milliseconds(&[0, 0, 5, 20]) })
    }
}

#[derive(Debug)]
struct NaiveSeats {
    settings: NaiveSeatsSettings,
    halls: Halls,
}

impl ActiveStrategy for NaiveSeats {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let (mut basket, mut stock) = (Basket::new(&self.halls, checkout)?, Stock::default());
            for _ in 0..self.settings.attempts {
                basket.choose(checkout).await?;
                let reads = basket.reads(checkout);
                let seen = fetch(checkout.caller, Purpose::Purchase, reads, true).await?;
                let is_any_taken = basket.learn(checkout, &seen, &mut stock)?;
                if is_any_taken {
                    continue;
                }
                if !self.settings.pause.0.is_zero() {
                    tokio::time::sleep(self.settings.pause.0).await;
                }
                let (success, _) = basket.writes(checkout, &mut stock)?;
                if let TxnOutcome::Applied(revision) = checkout.send(Txn { success, ..Txn::default() }).await? {
                    return receipt(&self.halls, checkout, &basket.tickets(), revision);
                }
            }
            Err(OrderOutcome::Conflict)
        })
    }

    fn cancelled(&self, event: &str, tickets: &[PurchasedTicket]) {
        self.halls.release(event, tickets);
    }

    fn prepare<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(opening::open(&shop.keys, caller, events))
    }

    fn restore<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(opening::close(&shop.keys, caller, events))
    }
}
