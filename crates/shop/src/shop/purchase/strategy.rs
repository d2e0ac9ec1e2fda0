//! The two traits of a purchase strategy: one for its settings in a scenario, and one for the running strategy.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use ticketcd_base::platform::Supervision;
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span, span_or_none};
use ticketcd_base::settings::types::ReadMode;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::records::PurchasedTicket;
use tokio_util::sync::CancellationToken;

use super::checkout::{Checkout, Receipt};
use crate::shop::{Order, Shop};

/// Work that is in progress.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A purchase that is in progress. Nothing is written when it fails, unless its outcome is unknown.
pub type Buying<'a> = Pending<'a, Result<Receipt, OrderOutcome>>;

/// Stock that is being moved before or after the load.
pub type MovingStock<'a> = Pending<'a, Result<(), StrategyError>>;

/// The settings of a strategy, as a scenario contains them.
pub trait StrategySettings: fmt::Debug + Send + Sync {
    /// Validates the settings.
    fn check(&self, scope: &StrategyScope<'_>) -> Checked;

    /// The leases that the strategy leaves to expire or keeps alive, where an operation is one order.
    fn leases(&self, buyers: u32) -> Leases;

    /// How the strategy reads the stock before a purchase.
    fn read(&self) -> ReadMode {
        ReadMode::Linearizable
    }

    /// What the strategy does when a purchase gets no response.
    fn retry(&self) -> Retry {
        Retry::Never
    }

    /// Where the strategy keeps the stock during the load.
    fn layout(&self) -> StockLayout {
        StockLayout::Plain
    }

    /// Whether only a lock protects the purchases, so that a write without the lock may break them.
    fn relies_on_locks(&self) -> bool {
        false
    }

    /// Starts the strategy for a run.
    fn start(&self, context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy>;

    /// Generates random settings that pass `check`. Returns `None` if the strategy has a setting without a default.
    fn generate(_generator: &mut StrategyGenerator<'_>) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }
}

/// What to do when a purchase is not answered, so that its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Retry {
    /// Do not retry, so the order's outcome stays unknown.
    Never,
    /// Resend the transaction with the same compares, so at most one of the two can be applied.
    #[serde(rename = "same-guard")]
    SameCompare,
    /// Read the stock again and buy with new compares. This demonstrates the classic double sale.
    Blind,
}

/// What a strategy needs to know about the run when it starts.
#[derive(Clone, Copy, Debug)]
pub struct StrategyContext<'a> {
    pub buyers: u32,
    /// Supervises the strategy's child processes. `None` outside a run.
    pub supervision: Option<Supervision<'a>>,
}

impl StrategyContext<'_> {
    /// The context for a strategy that is used outside a run.
    pub fn of(buyers: u32) -> Self {
        Self { buyers, supervision: None }
    }
}

/// A strategy in a run, with the state that it keeps between orders.
pub trait ActiveStrategy: fmt::Debug + Send + Sync {
    /// Changes an order into one that this shop can take, before it is recorded.
    fn fit(&self, _order: &mut Order) {}

    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a>;

    /// Tells the strategy that a buyer of this process has cancelled these tickets.
    fn cancelled(&self, _event: &str, _tickets: &[PurchasedTicket]) {}

    /// Moves the stock of `events` to where the strategy sells it from. Called once, after the dataset is written and before the
    /// load; its calls are recorded as `Purpose::Settle`.
    ///
    /// # Errors
    /// When the stock cannot be moved. The load cannot start then.
    fn prepare<'a>(&'a self, _: &'a Shop, _: &'a mut RecordingClient, _events: &'a [String]) -> MovingStock<'a> {
        // The stock stays where the dataset keeps it.
        Box::pin(std::future::ready(Ok(())))
    }

    /// Runs the expiry sweeper of a strategy with reservations, from before the load until `over`.
    fn sweep_expired<'a>(&'a self, _: &'a Shop, caller: RecordingClient, _over: CancellationToken) -> Pending<'a, ()> {
        Box::pin(caller.close())
    }

    /// Declines the orders that still wait for their turn, and all later ones. Called a while after the load has ended.
    fn turn_queue_away(&self) {}

    /// Stops the background tasks and processes, after the last buyer has ended.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Restores the stock of `events` to the tickets after the load. Called once, after every fault is healed and every
    /// request without a response has timed out in etcd, so that no write is in flight; its calls are recorded as `Purpose::Settle`, or as
    /// `Purpose::Release` for reservations.
    ///
    /// # Errors
    /// When the stock cannot be restored. Sold tickets stay sold.
    fn restore<'a>(&'a self, _: &'a Shop, _: &'a mut RecordingClient, _events: &'a [String]) -> MovingStock<'a> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Why a strategy could not prepare the stock before the load, or restore it afterwards. Every step is one transaction: no ticket is lost
/// between two places.
pub type StrategyError = Box<dyn std::error::Error + Send + Sync>;

/// The settings of one strategy within a scenario, and the checks that strategies share.
#[derive(Clone, Debug)]
pub struct StrategyScope<'a> {
    /// The dotted path of the settings: `load.strategy.hold`.
    pub path: &'a str,
    /// The maximum number of ticket types in one order.
    pub types_max: u32,
    /// The maximum number of tickets of one type in one order.
    pub quantity_max: u32,
    /// Operations that etcd accepts in one transaction.
    pub txn_operations_max: u32,
}

impl StrategyScope<'_> {
    /// The path of one of the settings.
    pub fn at(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }

    /// Validates `attempts`, the number of transactions for one order, and `back_off`, the pause between them.
    ///
    /// # Errors
    /// When the number of attempts is zero or too high, or when the pause is too long.
    pub fn retries(&self, attempts: u32, back_off: Span) -> Checked {
        between(&self.at("attempts"), attempts, 1, limits::ATTEMPTS_MAX)?;
        self.pause("back_off", back_off)
    }

    /// Validates a pause, which may be zero.
    pub fn pause(&self, key: &str, pause: Span) -> Checked {
        span_or_none(&self.at(key), pause, limits::TIMEOUT_MAX)
    }

    /// Validates a timeout.
    ///
    /// # Errors
    /// When it is zero or too long.
    pub fn timeout(&self, key: &str, timeout: Span) -> Checked {
        span(&self.at(key), timeout, limits::TIMEOUT_MAX)
    }

    /// Validates `ttl`, the time to live of a lease. etcd counts it in whole seconds.
    ///
    /// # Errors
    /// When it is not a number of seconds that etcd accepts.
    pub fn time_to_live(&self, ttl: Span) -> Checked {
        let path = self.at("ttl");
        span(&path, ttl, limits::LEASE_TTL_MAX)?;
        if ttl.0.subsec_nanos() != 0 {
            return Err(Problem::new(path, format!("{ttl} is not a whole number of seconds, the unit of etcd's leases")));
        }
        Ok(())
    }
}

/// Generates the settings of a strategy for `hunt`. The settings that most strategies share are already chosen.
#[derive(Debug)]
pub struct StrategyGenerator<'a> {
    /// Samples the settings that only one strategy has.
    pub values: Generator<'a>,
    pub buyers: u32,
    /// Transactions for one order.
    pub attempts: u32,
    /// Longest pause after the first conflict.
    pub back_off: Span,
    /// What to do when a purchase gets no response.
    pub retry: Retry,
    pub read: ReadMode,
}
