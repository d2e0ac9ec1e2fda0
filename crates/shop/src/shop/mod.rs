//! The shop's business: queries and purchases.
//!
//! Everything goes through a [`RecordingClient`], so that each request is in the record before it is sent.

pub mod cancel;
pub mod claims;
pub mod purchase;
pub mod queries;
mod requests;

pub use cancel::{Cancel, Cancelling};
pub use purchase::{
    ActiveStrategy, BuyerState, Checkout, Patience, PurchaseResult, RetryPolicy, StrategyContext, StrategyError, Supervision,
};
pub use requests::{created, json, unchanged};
pub use ticketcd_history::request::{delete, get, put, scan};

use std::sync::Arc;

use itertools::Itertools;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::OrderPlaced;
use ticketcd_history::{Nanos, OrderId, OrderKey};
use ticketcd_model::Keyspace;
use tokio_util::sync::CancellationToken;

/// After the prefix, this begins the name of each key that shows that a purchase script wrote another key.
pub(crate) const SCRIPT_STAMPS: &str = "meta:written-by-script:";

/// A shop: its key space and its purchase strategy.
#[derive(Clone, Debug)]
pub struct Shop {
    pub keys: Keyspace,
    /// The prefix of every order id in this run. It consists of letters and digits.
    pub run_tag: Box<str>,
    /// The date that purchases are entered under, `DD-MM-YYYY HH:MM`.
    pub date: Box<str>,
    pub strategy: Arc<dyn ActiveStrategy>,
}

impl Shop {
    /// Buys an order. Nothing is written unless the outcome is `Sold` or `Unknown`. A fan's order starts over after a temporary failure.
    pub async fn buy(&self, caller: &mut RecordingClient, state: &mut BuyerState, order: &Order) -> PurchaseResult {
        let mut earlier_attempts = 0;
        loop {
            let mut checkout = Checkout::new(self, caller, state, order);
            let result = self.check_out(&mut checkout).await;
            if !(checkout.may_start_over(&result.outcome) && checkout.await_retry().await) {
                return PurchaseResult { attempts: earlier_attempts + result.attempts, ..result };
            }
            earlier_attempts += result.attempts;
        }
    }

    /// Buys this seat or none. The order must be for one ticket, and the strategy must sell numbered seats.
    pub async fn buy_seat(&self, caller: &mut RecordingClient, state: &mut BuyerState, order: &Order, seat: u32) -> PurchaseResult {
        let mut checkout = Checkout::new(self, caller, state, order);
        checkout.chosen_seat = Some(seat);
        self.check_out(&mut checkout).await
    }

    async fn check_out(&self, checkout: &mut Checkout<'_>) -> PurchaseResult {
        let sale = self.strategy.buy(checkout).await;
        PurchaseResult { seats: std::mem::take(&mut checkout.seats), ..PurchaseResult::new(sale, checkout.attempts) }
    }

    /// Moves the stock of `events` to where the strategy sells it from: see [`ActiveStrategy::prepare`].
    ///
    /// # Errors
    /// When the stock cannot be moved. The load cannot start then.
    pub async fn prepare(&self, caller: &mut RecordingClient, events: &[String]) -> Result<(), StrategyError> {
        self.strategy.prepare(self, caller, events).await
    }

    /// Runs the expiry sweeper of a strategy with reservations, from before the load until `over`.
    pub async fn sweep_expired(&self, caller: RecordingClient, over: CancellationToken) {
        self.strategy.sweep_expired(self, caller, over).await;
    }

    /// Stops the background tasks and processes of the strategy, after the last buyer has ended.
    pub async fn close(&self) {
        self.strategy.close().await;
    }

    /// Restores the stock of `events` to the tickets after the load: see [`ActiveStrategy::restore`].
    ///
    /// # Errors
    /// When the stock cannot be restored. Sold tickets stay sold.
    pub async fn restore(&self, caller: &mut RecordingClient, events: &[String]) -> Result<(), StrategyError> {
        self.strategy.restore(self, caller, events).await
    }

    /// The id under which an order is entered. All its attempts share it.
    pub fn order_id(&self, key: OrderKey) -> String {
        OrderId { run: self.run_tag.clone(), key }.to_string()
    }
}

/// An order: tickets of one event for one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// Identifies the order within the run.
    pub key: OrderKey,
    pub user: String,
    pub event: String,
    /// Ticket type and quantity, each type once.
    pub items: Vec<(String, i64)>,
    /// When the order was scheduled to start.
    pub due: Nanos,
}

impl Order {
    /// The order as it is recorded when its buyer starts it at `sent`.
    pub fn placed(&self, sent: Nanos) -> OrderPlaced {
        OrderPlaced {
            order: self.key,
            user: self.user.as_str().into(),
            event: self.event.as_str().into(),
            items: self.items.iter().map(|(kind, quantity)| (kind.as_str().into(), *quantity)).collect(),
            due: self.due,
            sent,
        }
    }

    /// The total number of tickets in the order.
    pub fn tickets(&self) -> u64 {
        self.items.iter().map(|(_, quantity)| quantity.unsigned_abs()).sum()
    }

    /// Why the order is invalid whatever the stock is, or `None` if it is valid.
    pub fn fault(&self) -> Option<&'static str> {
        if self.items.is_empty() {
            Some("it asks for nothing")
        } else if self.items.iter().any(|(_, quantity)| *quantity <= 0) {
            Some("it asks for a quantity below one")
        } else if self.items.iter().array_combinations().any(|[(kind, _), (other, _)]| kind == other) {
            Some("it names a ticket type twice")
        } else {
            None
        }
    }
}
