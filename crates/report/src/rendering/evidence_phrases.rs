//! The evidence of the checks in words. `result.json` has it by name.

use ticketcd_history::names::CheckName;
use ticketcd_judge::core::verdict::Finding;
use ticketcd_judge::etcd::logs;
use ticketcd_judge::shop::refusal;

use crate::numbers::{counted, counted_of};

/// The check, the name of a count, and what it counts, in the plural. A name that reads well by itself has no line.
static PHRASES: &[(CheckName, &str, &str)] = &[
    (CheckName::Alarms, "alarms_acknowledged", "alarms raised"),
    (CheckName::Alarms, "alarms_raised", "requests to raise an alarm"),
    (CheckName::Alarms, "lists_judged", "lists of alarms checked"),
    (CheckName::Answers, "excused_by_cancellations", "confirmations excused by a later cancellation"),
    (CheckName::Answers, "seats_confirmed_twice", "seats confirmed more than once"),
    (CheckName::Authorization, "allowed", "requests allowed"),
    (CheckName::Authorization, "allowed_with_lease", "of them with a lease"),
    (CheckName::Authorization, "denied", "requests denied"),
    (CheckName::Authorship, "acknowledged", "acknowledged writes"),
    (CheckName::Authorship, "attempts_without_response", "writes without a known revision"),
    (CheckName::Authorship, "resolved_attempts", "revisions traced to unacknowledged writes"),
    (CheckName::Authorship, "leases_ended", "revisions caused by the end of a lease or a lock"),
    (CheckName::Availability, "generated_inconclusive", "generated requests without a conclusive reply"),
    (CheckName::Availability, "generated_invalid", "invalid requests generated"),
    (CheckName::Availability, "generated_methods", "methods called by generated requests"),
    (CheckName::Availability, "generated_valid", "valid requests generated"),
    (CheckName::Availability, "generated_withheld", "generated requests withheld for a known bug"),
    (CheckName::Branch, "succeeded", "transactions whose compares held"),
    (CheckName::Branch, "failed", "transactions whose compares failed"),
    (CheckName::Branch, "transactions_too_old", "transactions too old to check"),
    (CheckName::Collectors, "subscriptions", "watches on the members"),
    (CheckName::Collectors, "deliveries", "deliveries of a revision"),
    (CheckName::Collectors, "revisions", "distinct revisions"),
    (CheckName::Compaction, "reports_judged", "reports of a compacted revision checked"),
    (CheckName::Conservation, "judged", "changes of stock checked"),
    (CheckName::Conservation, "tickets_taken_without_confirmation", "tickets taken without a confirmation"),
    (CheckName::Divergence, "deliveries_compared", "deliveries compared between members"),
    (CheckName::Durability, "syncs", "syncs of a WAL"),
    (CheckName::Durability, "acknowledgements", "acknowledgements of entries"),
    (CheckName::Errors, "errors_judged", "errors checked"),
    (CheckName::Exclusion, "responses_judged", "responses checked"),
    (CheckName::Holds, "confirmed", "holds confirmed"),
    (CheckName::Holds, "given_up", "holds given up"),
    (CheckName::Holds, "released", "holds released"),
    (CheckName::Holds, "left_over", "holds left over"),
    (CheckName::Indexes, "contents", "states of the database checked"),
    (CheckName::Indexes, "entries", "index entries"),
    (CheckName::Leases, "early_across_leader_change", "leases that ended early across a change of leader"),
    (CheckName::Leases, "expiries_judged", "keys deleted by an expiry"),
    (CheckName::Leases, "responses_judged", "responses checked"),
    (CheckName::Leases, "revocations_judged", "revocations checked"),
    (CheckName::Ledger, "acknowledged", "acknowledged orders"),
    (CheckName::Ledger, "acknowledged_beyond_log", "acknowledged orders beyond the end of the log"),
    (CheckName::Ledger, "cancellations", "cancellations attempted"),
    (CheckName::Ledger, "log_revisions", "revisions"),
    (CheckName::Ledger, "other_elements", "purchases of other runs"),
    (CheckName::Ledger, "refused", "unsuccessful attempts to buy or cancel"),
    (CheckName::Ledger, "unknown", "attempts to buy or cancel without response"),
    (CheckName::Ledger, "unknown_absent", "of them not applied"),
    (CheckName::Ledger, "unknown_applied", "of them applied"),
    (CheckName::Ledger, "unknown_resolved", "of them resolved by order id"),
    (CheckName::Oversell, "sales_spread", "tickets by which the members' sales differ"),
    (CheckName::Oversell, "seat_sales", "sales of a seat"),
    (CheckName::Oversell, "seats_sold_twice", "seats sold more than once"),
    (CheckName::Oversell, "tickets", "ticket types"),
    (CheckName::Oversell, "transactions_for_last_five_seats", "transactions for the last five seats"),
    (CheckName::Raft, "copies_compared", "copies of entries compared"),
    (CheckName::Reads, "ranges", "range reads"),
    (CheckName::Reads, "ranges_too_old", "range reads too old to check"),
    (CheckName::Reads, "ranges_without_leases", "reads of keys only without their leases"),
    (CheckName::RealTime, "operations_judged", "operations checked"),
    (CheckName::RealTime, "operations_compared", "operations compared with an earlier one"),
    (CheckName::Recovery, "samples", "polls of member status"),
    (CheckName::Recovery, "samples_unanswered", "polls without response"),
    (CheckName::Refusal, "refused", "orders refused as sold out"),
    (CheckName::Refusal, refusal::LOST_LAST_TICKET.name, "orders beaten to the last ticket"),
    (CheckName::Refusal, refusal::TOO_FEW_LEFT.name, "orders for more than was left"),
    (CheckName::Refusal, refusal::NONE_LEFT.name, "orders for a sold-out type"),
    (CheckName::Refusal, refusal::ONE_TYPE_GONE.name, "orders that also had an available type"),
    (CheckName::Refusal, "judged", "refusals checked against the stock"),
    (CheckName::Refusal, "of_unknown_tickets", "refusals of unknown tickets"),
    (CheckName::Refusal, "beyond_log", "refusals beyond the end of the log"),
    (CheckName::Replicas, "members_healed", "members audited after the load"),
    (CheckName::Replicas, "members_restarted", "members audited after a restart"),
    (CheckName::Replicas, "key_values", "key-value pairs"),
    (CheckName::Revenue, "unknown_applied", "orders applied without response"),
    (CheckName::Sessions, "workers", "clients"),
    (CheckName::Watch, "resumed", "watches resumed"),
    (CheckName::Watch, "bookmarks", "progress notifications"),
    (CheckName::Watch, "compacted_starts", "watches from a compacted revision"),
    (CheckName::Watch, "revisions_too_old", "revisions too old to check"),
];

/// The evidence of a check, each count with what it counts. Counts of 0 are left out: every check counts all that a run could have.
pub(crate) fn evidence(finding: &Finding) -> Vec<String> {
    if finding.is(&logs::CHECK) {
        return Vec::from_iter(log_lines(finding));
    }
    let counts = finding.evidence.iter().filter(|(_, number)| **number > 0);
    counts.map(|(name, number)| counted_of(*number, &phrase(&finding.check(), name))).collect()
}

fn phrase(check: &CheckName, name: &str) -> String {
    let listed = PHRASES.iter().find(|(of, named, _)| (of, *named) == (check, name));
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
            assert!(check_names().contains(&check.as_str()), "{check}");
        }
    }
}
