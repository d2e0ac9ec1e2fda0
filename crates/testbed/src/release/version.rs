//! A version of etcd.

pub use ticketcd_history::version::Version;
