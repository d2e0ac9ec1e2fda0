use std::collections::BTreeSet;

use super::*;

/// Kinds that no synthetic run shows, because it would take a race inside a member, a new member, a cluster that stands still, or a
/// request that no shop sends. `tests/cluster/seeded_bugs.rs` shows the latter on a real etcd. The simulated cluster has neither Raft
/// nor a WAL, users, elections or scripts: those kinds have their mutations in the tests of their checks.
const WITHOUT_EXAMPLE: [(&str, &str); 92] = [
    ("conservation", "abandoned_reservation"),
    ("ledger", "unreadable_value"),
    ("refusal", "stopped_selling"),
    ("answers", "false_sold_out"),
    ("answers", "limit_exceeded"),
    ("availability", "request_fails"),
    ("recovery", "not_restarted"),
    ("recovery", "stale_snapshot"),
    ("recovery", "survivor_lost_writes"),
    ("exclusion", "two_holders"),
    ("exclusion", "holder_without_key"),
    ("exclusion", "not_released"),
    ("exclusion", "wrong_election_response"),
    ("authorization", "unauthorized"),
    ("authorization", "nested_txn_unchecked"),
    ("authorization", "txn_put_unchecked"),
    ("authorization", "open_watch_unchecked"),
    ("authorization", "rpc_unchecked"),
    ("authorization", "wrongly_denied"),
    ("authorization", "revoked_token_accepted"),
    ("alarms", "put_despite_alarm"),
    ("alarms", "write_despite_corruption"),
    ("authorization", "forged_token_accepted"),
    ("alarms", "wrong_alarms"),
    ("alarms", "corruption_unnoticed"),
    ("alarms", "healthy_member_blamed"),
    ("availability", "ready_without_quorum"),
    ("availability", "not_live_without_quorum"),
    ("compaction", "retention_violated"),
    ("compaction", "auto_compaction_missing"),
    ("recovery", "added_beyond_quorum"),
    ("recovery", "promoted_unstarted"),
    ("raft", "two_leaders"),
    ("raft", "unelected_leader"),
    ("raft", "double_vote"),
    ("raft", "vote_for_stale_log"),
    ("raft", "entry_mismatch"),
    ("raft", "commit_without_quorum"),
    ("raft", "committed_entry_replaced"),
    ("raft", "unconfirmed_read"),
    ("raft", "read_before_commit"),
    ("durability", "vote_before_sync"),
    ("durability", "ack_before_sync"),
    ("durability", "response_before_sync"),
    ("durability", "snapshot_before_commit"),
    ("durability", "wal_released_early"),
    ("reads", "wrong_prev_kv"),
    ("reads", "stream_not_pinned"),
    ("watch", "unrequested_event"),
    ("watch", "cancelled_without_cause"),
    ("leases", "late_expiry"),
    ("leases", "partial_end"),
    ("leases", "lease_outlived"),
    ("leases", "wrong_lease_response"),
    ("compaction", "unrequested_compaction"),
    ("compaction", "compaction_lost"),
    ("errors", "unjustified_error"),
    ("errors", "negative_revision_rejected"),
    ("errors", "missing_error"),
    ("responses", "malformed_response"),
    ("responses", "wrong_parts"),
    ("responses", "stale_header"),
    ("responses", "wrong_member"),
    ("responses", "term_went_back"),
    ("real_time", "beyond_what_exists"),
    ("watch", "previous_missing_at_creation"),
    ("watch", "starved"),
    ("leases", "revoked_after_pause"),
    ("recovery", "vote_without_promotion"),
    ("logs", "panic_while_removed"),
    ("logs", "panic_while_stopping"),
    ("logs", "panic_on_old_backend"),
    ("logs", "snapshot_index_behind"),
    ("logs", "commit_index_behind"),
    ("logs", "recreated_key_compacted"),
    ("recovery", "not_recovered"),
    ("recovery", "stuck_member"),
    ("recovery", "stale_applied_index"),
    ("replicas", "different_members"),
    ("replicas", "different_auth"),
    ("replicas", "different_alarms"),
    ("ledger", "blocked_seat"),
    ("availability", "valid_request_rejected"),
    ("availability", "invalid_request_accepted"),
    ("availability", "wrong_effect"),
    ("availability", "changed_by_restart"),
    ("logs", "peer_urls_unchecked"),
    ("logs", "ignored_value_deleted"),
    ("logs", "name_too_long"),
    ("logs", "undefined_alarm_action"),
    ("logs", "undefined_alarm_type"),
    ("logs", "undefined_sort_target"),
];

#[test]
fn every_kind_of_every_check_has_an_example_or_is_listed_here() {
    let shown: BTreeSet<(&str, &str)> = Mutation::all()
        .map(|mutation| (mutation.check(), mutation.anomaly()))
        .chain(BESIDE.iter().map(|beside| (beside.check, beside.kind)))
        .collect();
    let declared: BTreeSet<(&str, &str)> =
        check_infos().into_iter().flat_map(|check| check.kinds.iter().map(|kind| (check.name, kind.name))).collect();
    let listed: BTreeSet<(&str, &str)> = WITHOUT_EXAMPLE.into();
    assert_eq!(shown.union(&listed).copied().collect::<BTreeSet<_>>(), declared);
    assert_eq!(shown.intersection(&listed).count(), 0);
}

#[test]
fn no_mutation_makes_a_check_report_a_kind_that_it_does_not_declare() {
    let scratch = tempfile::tempdir().unwrap();
    let checks = check_infos();
    for mutation in Mutation::all() {
        for finding in judged(scratch.path(), mutation).unwrap().findings {
            let check = checks.iter().find(|check| check.name == finding.name).unwrap();
            for group in finding.anomalies {
                assert!(check.kinds.iter().any(|kind| kind.name == group.kind), "{}/{} with {mutation}", finding.name, group.kind);
            }
        }
    }
}
