//! Buying: one file per strategy, and the `table` of all. What they share is the stock as last seen (`stock`), what an order changes in
//! it (`write`) and the [`Checkout`], which sends what most of them send. The recipe for another one is in `docs/architecture.md`.

mod checkout;
pub(super) mod refusal;
mod resend;
mod session;
pub(super) mod stock;
mod strategy;
mod table;
#[cfg(test)]
mod tests;
pub(super) mod write;

// One file for each strategy; the table names them.
mod batched;
mod command;
mod each_event;
mod fenced_lock;
mod hold;
mod lock;
mod naive;
mod naive_seats;
mod optimistic;
mod patience;
mod quoted;
mod seats;
mod sharded;
mod two_step;

pub(super) use checkout::send;
pub use checkout::{BuyerState, Checkout, PurchaseResult, Receipt, RetryPolicy, TxnOutcome};
pub use fenced_lock::Stall;
pub use patience::Patience;
pub use seats::hall::LISTED_SEATS_MAX;
pub use strategy::*;
pub use table::*;
