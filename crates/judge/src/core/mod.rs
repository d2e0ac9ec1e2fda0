//! What all checks share: the engine that feeds them, the revision log, the key space, and the types of their findings.

pub mod anomalies;
pub mod anomaly_kind;
pub mod anomaly_table;
pub mod audits;
pub mod cause;
pub mod check;
pub(crate) mod compare;
pub mod engine;
pub mod evidence;
pub(crate) mod excerpt;
pub(crate) mod galloping;
pub mod grounds;
mod isolated_checks;
pub mod key_space;
pub(crate) mod member_log;
pub mod phrase;
pub(crate) mod reached;
mod recorded_restore;
mod recount;
#[cfg(test)]
pub(crate) mod reported;
pub mod restores;
pub mod revision_log;
pub mod shared_cluster;
pub(crate) mod spill;
pub mod verdict;
pub(crate) mod wrong_field;

pub use self::spill::Sorter;
