//! The checks of etcd's guarantees.

pub mod alarms;
pub mod authorization;
pub mod authorship;
pub mod availability;
pub mod branch;
mod calls;
pub mod collectors;
pub mod compaction;
pub mod divergence;
pub mod errors;
pub mod exclusion;
mod generated;
pub mod leases;
pub mod logs;
pub mod protocol;
pub mod reads;
pub mod real_time;
pub mod recovery;
pub mod replicas;
mod responders;
pub mod responses;
mod revision_bounds;
pub mod serializable;
pub mod sessions;
pub mod snapshot;
mod switch;
pub mod watch;
