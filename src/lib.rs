//! Sells tickets on an etcd cluster while things break, and proves from the record that none was oversold or lost.
//!
//! Data flows one way, and every module uses only those before it in this list: those of the other packages, then scenario, drivers, live, run, hunt, cli.

pub use ticketcd_base::{platform, printable, settings, terminal};
pub use ticketcd_client::{etcd, record};
pub use ticketcd_load as load;
pub use ticketcd_proxy as proxy;
pub use ticketcd_report as report;
pub use ticketcd_shop::{dataset, shop};
pub use ticketcd_testbed::{fault, net, protocol, release, snapshot, testbed};

pub mod scenario;

pub mod drivers;

pub mod live;

pub mod run;

pub mod hunt;

pub mod cli;
