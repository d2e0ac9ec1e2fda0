//! The broken guarantees of etcd that can harm a sale, in plain words. A crash or a late lease cannot do so by itself, so it is not here.

use ticketcd_history::names::CheckName;

use super::Cause;

/// The check, its kinds of anomaly (all of them if empty), and what completes "etcd is at fault: …". An earlier row says more about what
/// happened to the data than a later one.
static GUARANTEES: &[(CheckName, &[&str], &str)] = &[
    (CheckName::Divergence, &["members_disagree"], "its members disagree about what was written"),
    (CheckName::Divergence, &[], "it changed what it had already written"),
    (CheckName::Authorship, &["two_authors", "acknowledged_but_absent"], "it acknowledged writes that it did not keep"),
    (CheckName::Authorship, &["twice_applied"], "it applied a request twice"),
    (CheckName::Authorship, &["refused_but_written"], "it applied a request that it had rejected"),
    (CheckName::Authorship, &["altered"], "what it stored does not follow from the requests that it was sent"),
    (CheckName::Authorship, &["unauthored"], "it wrote something that nobody had requested"),
    (CheckName::Branch, &["guards_held"], "it failed a transaction whose compares were true"),
    (CheckName::Replicas, &["lost_after_restart"], "it lost data in a restart"),
    (CheckName::Replicas, &["different_content", "different_hash", "different_revision"], "its members hold different data"),
    (CheckName::Raft, &["committed_entry_replaced"], "it overwrote an entry that it had committed"),
    (CheckName::Raft, &["repeated_entry"], "it put a request into its log twice"),
    (CheckName::Durability, &["response_before_sync", "ack_before_sync"], "it acknowledged writes before they were on disk"),
    (CheckName::RealTime, &["write_went_back"], "it put a write before one that had already finished"),
    (CheckName::RealTime, &["stale_read"], "it answered requests from outdated data"),
    (CheckName::Reads, &[], "its responses differ from what it had stored"),
    (CheckName::Raft, &[], "it broke the rules of Raft"),
    (CheckName::Collectors, &[], "its watches did not deliver every revision once, complete and in order"),
];

/// Of what was found in etcd, the anomaly that explains a harm best, and the guarantee that it breaks.
pub(super) fn behind_harm<'run>(found: &[Cause<'run>]) -> Option<(Cause<'run>, &'static str)> {
    if let Some(cause) = super::ignored_compare(found) {
        let words = match cause.group.count {
            1 => "it applied a transaction whose compare was false",
            _ => "it applied transactions whose compare was false",
        };
        return Some((cause, words));
    }
    GUARANTEES.iter().find_map(|(check, kinds, words)| {
        let is_meant =
            |cause: &&Cause<'_>| cause.finding.check() == *check && (kinds.is_empty() || kinds.contains(&cause.group.kind.as_str()));
        Some((*found.iter().find(is_meant)?, *words))
    })
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::checks::check_infos;

    use super::*;

    #[test]
    fn every_guarantee_is_of_a_check_and_its_kinds() {
        for (name, kinds, _) in GUARANTEES {
            let check = check_infos().into_iter().find(|check| check.name == name.as_str()).unwrap();
            assert!(kinds.iter().all(|name| check.kinds.iter().any(|kind| kind.name == *name)), "{kinds:?}");
        }
    }
}
