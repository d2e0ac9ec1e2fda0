//! What checks share, computed once: the log of revisions, the key space, calls with their responses, the verdict.

pub mod anomalies;
pub mod anomaly_kind;
pub mod anomaly_table;
pub mod audits;
pub mod cause;
pub mod check;
pub(crate) mod compare;
pub mod engine;
pub(crate) mod excerpt;
pub(crate) mod galloping;
pub mod key_space;
mod panic_guard;
pub(crate) mod reached;
pub mod revision_log;
pub mod shared_cluster;
pub mod verdict;
