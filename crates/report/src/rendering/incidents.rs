//! What happened to an existing cluster without the run's doing, and the outages of the whole load.

use itertools::Itertools as _;

use crate::facts::Facts;
use crate::facts::incidents::{Election, LostMember};
use crate::numbers::{count, counted, seconds};

/// The most incidents of one kind that are listed.
const LISTED_MAX: usize = 4;

/// Labelled sentences; none if nothing happened.
pub(crate) fn lines(facts: Facts<'_>) -> Vec<(&'static str, String)> {
    let incidents = facts.incidents();
    if incidents.is_empty() {
        return Vec::new();
    }
    let lost = first_of(&incidents.lost_members.iter().map(loss).collect_vec());
    let elections = first_of(&incidents.elections.iter().map(election).collect_vec());
    let lines = [("Lost member", lost), ("Election", elections), ("Outage", outage(facts))];
    lines.into_iter().filter_map(|(label, sentence)| Some((label, sentence?))).collect()
}

fn first_of(clauses: &[String]) -> Option<String> {
    let more = (clauses.len() > LISTED_MAX).then(|| format!("and {} more in result.json", count((clauses.len() - LISTED_MAX) as u64)));
    (!clauses.is_empty()).then(|| clauses.iter().take(LISTED_MAX).chain(&more).join("; "))
}

fn loss(&LostMember { member, was_leader, from_seconds, until_seconds }: &LostMember<'_>) -> String {
    let role = if was_leader { ", the leader," } else { "" };
    let from = from_seconds.map_or_else(|| "before the measurement window".to_owned(), seconds);
    match until_seconds {
        Some(until) => format!("{member}{role} did not respond from {from} to {}", seconds(until)),
        None => format!("{member}{role} did not respond from {from} on, and was not back when the load ended"),
    }
}

fn election(&Election { leader, predecessor, at_seconds, term }: &Election<'_>) -> String {
    let what = predecessor.map_or_else(|| "was elected again".to_owned(), |predecessor| format!("took over from {predecessor}"));
    format!("{leader} {what} at {} (term {term})", seconds(at_seconds))
}

pub(crate) fn outage(facts: Facts<'_>) -> Option<String> {
    let availability = facts.availability()?;
    let whose = if availability.is_of_web_shop { "between the shop and etcd, " } else { "" };
    let operations = availability.failed_operations.map(|failed| counted(failed, "operation"));
    let operations = operations.map(|failed| format!(" (an operation can send several requests, and {failed} failed)")).unwrap_or_default();
    Some(format!("{whose}{}{operations}", availability.whole.sentence()))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::impact::Impact;

    use super::*;
    use crate::deciding::result::RunResult;
    use crate::measuring::leadership::LeaderPeriod;
    use crate::measuring::member_outages::{MemberOutage, OutageState};
    use crate::measuring::statistics::LoadResult;
    use crate::measuring::windows::FaultResult;

    fn with_silence(member: &str, until_seconds: f64) -> RunResult {
        let period =
            |member: &str, term, from_seconds, until_seconds| LeaderPeriod { member: member.to_owned(), term, from_seconds, until_seconds };
        RunResult {
            impact: Some(Impact::default()),
            load: LoadResult { began_seconds: 2.0, seconds: 10.0, ..LoadResult::default() },
            leadership: if member == "m1" {
                vec![period("m1", 2, -2.0, 3.0), period("m2", 3, 4.5, 12.0)]
            } else {
                vec![period("m1", 2, -2.0, 12.0)]
            },
            member_outages: vec![MemberOutage {
                member: member.to_owned(),
                state: OutageState::Unresponsive,
                from_seconds: 3.0,
                until_seconds,
            }],
            ..RunResult::default()
        }
    }

    fn sentences(result: &RunResult) -> Vec<String> {
        lines(result.into()).into_iter().map(|(_, sentence)| sentence).collect()
    }

    #[test]
    fn a_lost_member_is_shown_with_its_role_and_its_return() {
        let of_leader = ["m1, the leader, did not respond from 5.0 s to 6.0 s", "m2 took over from m1 at 6.5 s (term 3)"];
        assert_eq!(sentences(&with_silence("m1", 4.0)), of_leader);
        assert_eq!(sentences(&with_silence("m3", 10.0)), ["m3 did not respond from 5.0 s on, and was not back when the load ended"]);
    }

    #[test]
    fn neither_a_missed_poll_nor_a_fault_of_the_run_is_an_incident() {
        assert_eq!(sentences(&with_silence("m3", 3.8)), [""; 0]);
        let under_fault_on = |member: &str| {
            let fault = FaultResult {
                members: vec![member.to_owned()],
                start_seconds: Some(3.1),
                end_seconds: Some(6.0),
                ..FaultResult::default()
            };
            sentences(&RunResult { faults: vec![fault], ..with_silence("m1", 6.0) }).len()
        };
        assert_eq!(["m1", "m3"].map(under_fault_on), [0, 2]);
    }
}
