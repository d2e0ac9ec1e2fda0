//! Load: when operations begin, what they are, who makes them, and how many of them there were; and what is done for the
//! cluster meanwhile.
//!
//! Workers are tasks. In the closed model each begins its next operation when the last is over; in the open model a
//! dispatcher hands operations out when they are due, whether the cluster keeps up or not. What they do is a workload, one of those
//! in `table`.

mod arrivals;
mod choice;
mod drive;
mod generator;
mod housekeeping;
pub mod settings;
pub mod table;
pub mod worker;
mod workers;
pub mod workload;

// One file or folder for each workload.
mod api;
mod auth;
mod coordination;
mod kubernetes;
mod kv;
mod shop;

pub use drive::Load;
pub use generator::{Counts, Generator, Interval, ShedQueue};
pub use housekeeping::Housekeeping;
pub use shop::{OrderGenerator, ShopWorkload, write_dataset};
pub use workers::{Share, Workers, balancer};
