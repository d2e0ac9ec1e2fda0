//! Judges the recorded history of an etcd cluster under a ticket sale.
//!
//! The crate reads a run directory and returns a verdict. It needs no cluster and no network: the verdict depends only on the
//! recorded history and can be reproduced from the directory.
//!
//! * [`checks`]: the table of all checks, and the judgement of a run directory.
//! * [`not_checked`]: the checks that could not have found anything in a run, and why.
//! * [`core`]: what a check is, and what checks share: the engine, the log of revisions, the key space, the verdict. It is
//!   independent of the shop.
//! * [`etcd`]: the checks of etcd's guarantees, for any history of an etcd cluster.
//! * [`shop`]: the replay of the shop, and the checks of its rules.
//! * [`program`]: what a user's program did that is unsafe, as warnings.
//! * [`explain`]: recorded facts in words.
//! * [`known_bugs`]: known bugs of etcd, and how they are recognised.
//! * [`linearizability`]: the general search, for any history of any object, and the histories of other tools.

pub mod checks;
pub mod core;
pub mod etcd;
pub mod explain;
pub mod known_bugs;
pub mod linearizability;
pub mod not_checked;
pub mod program;
pub mod shop;

#[cfg(test)]
pub(crate) mod testing {
    pub use ticketcd_synth::testing::{Etcd, HeldOrder, Record, RequestOutcome, Shape, Simulation, run_info};

    use crate::checks::standard_checks;
    use crate::core::engine::Judge;
    use crate::core::verdict::Finding;

    /// What a check finds in a record, if it applies.
    pub fn finding_of(record: &Record, check: &str) -> Option<Finding> {
        let mut judge = Judge::new(&record.info, standard_checks(&record.info));
        record.events.iter().for_each(|event| judge.observe(event));
        judge.finish(None).findings.into_iter().find(|finding| finding.name == check)
    }

    /// The kinds of anomalies that a check reports in a record.
    pub fn anomalies_of(record: &Record, check: &str) -> Vec<String> {
        finding_of(record, check).into_iter().flat_map(|finding| finding.anomalies).map(|group| group.kind).collect()
    }
}
