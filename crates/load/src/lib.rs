//! The load of a run: when operations start, which workers run them, and how many of them there were. This package also compacts and
//! defragments the cluster during the load.
//!
//! Each worker is one simulated client. In a closed-loop load, a worker starts its next operation when the previous one ends. In an
//! open-loop load, operations are handed to the workers on a schedule, whether or not the cluster keeps up. A crowd of fans gets as many
//! workers as it needs. What an operation does is up to the workload, and `table` lists the workloads.

mod arrivals;
mod background;
mod choice;
mod drive;
pub mod fans;
mod generator;
mod housekeeping;
mod seeder;
pub mod settings;
mod share;
mod sizes;
pub mod table;
mod throttle;
pub mod worker;
mod workers;
pub mod workload;

// One folder for each workload.
mod api;
mod auth;
mod coordination;
mod kubernetes;
mod kv;
mod shop;

pub use background::BackgroundClients;
pub use drive::Load;
pub use generator::{Counts, Interval, LoadGenerator, ShedQueue};
pub use housekeeping::Housekeeping;
pub use share::Share;
pub use shop::{BoxOffice, LastCall, ORDERS_PER_TURN, OrderGenerator, ShopSettings, ShopWorkload, Wish, write_dataset};
pub use throttle::{Pace, Throttle};
pub use workers::{Workers, balancer};
