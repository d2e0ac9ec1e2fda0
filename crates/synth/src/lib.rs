//! Synthetic runs: what a hot sale on a healthy cluster leaves behind, of any size, valid or with one mutation that violates
//! a promise.
//!
//! The record resembles real ones. Buyers on three members race for the same tickets, lose races, read in the failure branch,
//! receive no response and never learn whether they bought, and find everything sold out. A member is killed and restarted.
//! Clients watch the stock, read pages that may be stale, and cancel orders. A barrier and two audits end the run. Everything
//! is generated from the seed: the same seed gives the same bytes on every machine. Events are written as they happen: memory
//! grows with the shop, not with the number of operations.
//!
//! Synthetic runs test the checks at sizes that no real run reaches in reasonable time, and show that each mutation is
//! detected.
//!
//! * `cluster`: the simulated cluster that executes every request.
//! * `simulation`: its members and the shop on it, operated step by step.
//! * `sale`: what buyers do, one file for each strategy.
//! * `client_watches`: the watches that clients open beside.
//! * `mutation`: the violations, each with the check that must detect it.
//! * [`guide`]: the page of anomalies, generated from one run of each mutation.
//! * [`testing`]: small histories for the tests of single checks.

mod client_watches;
mod cluster;
mod delays;
mod event_writer;
mod generate;
pub mod guide;
mod mutation;
mod random;
mod run;
mod sale;
mod simulation;
mod strategy;
pub mod testing;
#[cfg(test)]
mod tests;

pub use generate::{GenerateError, generate, generate_run, write_run};
pub use mutation::{Mutation, UnknownMutation};
pub use run::{Generated, Size, run_info, run_info_of, shared};
pub use strategy::{Strategy, UnknownStrategy};
