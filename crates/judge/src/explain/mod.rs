//! Recorded facts in words.
//!
//! The record contains enums, numbers and ids. Their text is their [`Explain`], or a function here if several facts form one
//! sentence.

mod driver;
mod fault;
mod invalid;
mod member;
mod order;
mod store;

use itertools::Itertools;

pub use driver::drivers_of_orders;
pub use fault::{applied, fault_name, healed, not_recovered};
pub use member::{all_missing, releases};
pub use order::{call_name, order_names};
pub use store::{store, version};
pub use ticketcd_history::quantity;

/// A recorded fact that can be described in words.
pub trait Explain {
    fn in_words(&self) -> String;
}

/// Several facts in words, with a separator.
fn list(facts: &[impl Explain], separator: &str) -> String {
    facts.iter().map(Explain::in_words).join(separator)
}
