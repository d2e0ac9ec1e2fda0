//! The evidence of the checks in words. `result.json` has it by name.

use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::etcd::logs;
use ticketcd_judge::shop::refusal;

use crate::numbers::{counted, counted_of};

/// The check, the name of a count, and what it counts, in the plural. A name that reads well by itself has no line.
static PHRASES: &[(&str, &str, &str)] = &[
    ("alarms", "alarms_acknowledged", "alarms raised"),
    ("alarms", "alarms_raised", "requests to raise an alarm"),
    ("alarms", "lists_judged", "lists of alarms checked"),
    ("answers", "seats_confirmed_twice", "seats confirmed for two orders"),
    ("authorization", "allowed", "requests allowed"),
    ("authorization", "allowed_with_lease", "of them with a lease"),
    ("authorization", "denied", "requests denied"),
    ("authorship", "acknowledged", "acknowledged writes"),
    ("authorship", "attempts_without_response", "writes without a known revision"),
    ("authorship", "resolved_attempts", "revisions traced to unacknowledged writes"),
    ("authorship", "leases_ended", "revisions caused by the end of a lease or a lock"),
    ("branch", "succeeded", "transactions whose compares held"),
    ("branch", "failed", "transactions whose compares failed"),
    ("branch", "transactions_too_old", "transactions too old to check"),
    ("collectors", "subscriptions", "watches on the members"),
    ("collectors", "deliveries", "deliveries of a revision"),
    ("collectors", "revisions", "distinct revisions"),
    ("compaction", "reports_judged", "reports of a compacted revision checked"),
    ("conservation", "judged", "changes of stock checked"),
    ("conservation", "tickets_taken_without_confirmation", "tickets taken without a confirmation"),
    ("divergence", "deliveries_compared", "deliveries compared between members"),
    ("durability", "syncs", "syncs of a WAL"),
    ("durability", "acknowledgements", "acknowledgements of entries"),
    ("errors", "errors_judged", "errors checked"),
    ("exclusion", "responses_judged", "responses checked"),
    ("holds", "confirmed", "holds confirmed"),
    ("holds", "given_up", "holds given up"),
    ("holds", "released", "holds released"),
    ("holds", "left_over", "holds left over"),
    ("indexes", "contents", "states of the database checked"),
    ("indexes", "entries", "index entries"),
    ("leases", "early_across_leader_change", "leases that ended early across a change of leader"),
    ("leases", "expiries_judged", "keys deleted by an expiry"),
    ("leases", "responses_judged", "responses checked"),
    ("leases", "revocations_judged", "revocations checked"),
    ("ledger", "acknowledged", "acknowledged orders"),
    ("ledger", "acknowledged_beyond_log", "acknowledged orders beyond the end of the log"),
    ("ledger", "cancellations", "cancellations attempted"),
    ("ledger", "log_revisions", "revisions"),
    ("ledger", "other_elements", "purchases of other runs"),
    ("ledger", "refused", "unsuccessful attempts to buy or cancel"),
    ("ledger", "unknown", "attempts to buy or cancel without response"),
    ("ledger", "unknown_absent", "of them not applied"),
    ("ledger", "unknown_applied", "of them applied"),
    ("ledger", "unknown_resolved", "of them resolved by order id"),
    ("oversell", "seat_sales", "sales of a seat"),
    ("oversell", "tickets", "ticket types"),
    ("oversell", "transactions_for_last_five_seats", "transactions for the last five seats"),
    ("raft", "copies_compared", "copies of entries compared"),
    ("reads", "ranges", "range reads"),
    ("reads", "ranges_too_old", "range reads too old to check"),
    ("reads", "ranges_without_leases", "reads of keys only without their leases"),
    ("real_time", "operations_judged", "operations checked"),
    ("real_time", "operations_compared", "operations compared with an earlier one"),
    ("recovery", "samples", "polls of member status"),
    ("recovery", "samples_unanswered", "polls without response"),
    ("refusal", "refused", "orders refused as sold out"),
    ("refusal", refusal::LOST_LAST_TICKET.name, "orders beaten to the last ticket"),
    ("refusal", refusal::TOO_FEW_LEFT.name, "orders for more than was left"),
    ("refusal", refusal::NONE_LEFT.name, "orders for a sold-out type"),
    ("refusal", refusal::ONE_TYPE_GONE.name, "orders that also had an available type"),
    ("refusal", "judged", "refusals checked against the stock"),
    ("refusal", "of_unknown_tickets", "refusals of unknown tickets"),
    ("refusal", "beyond_log", "refusals beyond the end of the log"),
    ("replicas", "members_healed", "members audited after the load"),
    ("replicas", "members_restarted", "members audited after a restart"),
    ("replicas", "key_values", "key-value pairs"),
    ("revenue", "unknown_applied", "orders applied without response"),
    ("sessions", "workers", "clients"),
    ("watch", "resumed", "watches resumed"),
    ("watch", "bookmarks", "progress notifications"),
    ("watch", "compacted_starts", "watches from a compacted revision"),
    ("watch", "revisions_too_old", "revisions too old to check"),
];

/// The evidence of a check, each count with what it counts. Counts of 0 are left out: every check counts all that a run could have.
pub(crate) fn evidence(finding: &Finding) -> Vec<String> {
    if finding.is(&logs::CHECK) {
        return Vec::from_iter(log_lines(finding));
    }
    let counts = finding.evidence.iter().filter(|(_, number)| **number > 0);
    counts.map(|(name, number)| counted_of(*number, &phrase(&finding.name, name))).collect()
}

fn phrase(check: &str, name: &str) -> String {
    let listed = PHRASES.iter().find(|(of, named, _)| (*of, *named) == (check, name));
    listed.map_or_else(|| name.replace('_', " "), |(.., phrase)| (*phrase).to_owned())
}

/// That check counts the lines and the bytes of each member's log.
fn log_lines(finding: &Finding) -> Option<String> {
    let lines: Vec<u64> = finding.evidence.iter().filter(|(name, _)| name.ends_with("_lines")).map(|(_, lines)| *lines).collect();
    (!lines.is_empty()).then(|| format!("{} of {}", counted(lines.iter().sum(), "log line"), counted(lines.len() as u64, "member")))
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::checks::check_names;

    use super::*;
    use crate::testing::found_by_ledger;

    fn in_words(check: &str, counts: &[(&str, u64)]) -> Vec<String> {
        let counts = counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
        evidence(&Finding { name: check.to_owned(), evidence: counts, ..found_by_ledger("lost_order", "") })
    }

    #[test]
    fn a_count_says_what_it_counts() {
        let counts = [("contents", 1), ("entries", 0), ("index_keys", 1_200)];
        assert_eq!(in_words("indexes", &counts), ["1 state of the database checked", "1,200 index keys"]);
        assert_eq!(in_words("logs", &[("m1_bytes", 9_000), ("m1_lines", 70), ("m2_lines", 30)]), ["100 log lines of 2 members"]);
    }

    #[test]
    fn every_phrase_is_of_a_check() {
        for (check, ..) in PHRASES {
            assert!(check_names().contains(check), "{check}");
        }
    }
}
