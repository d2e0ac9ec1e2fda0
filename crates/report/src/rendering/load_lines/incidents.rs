//! What happened to an existing cluster without the run's doing: members that stopped responding, and elections.
//!
//! The record shows only what the members responded, so nothing here says that a member was killed or paused.

use itertools::Itertools as _;

use crate::deciding::result::RunResult;
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, seconds};

/// The most incidents of one kind that are listed.
const LISTED_MAX: usize = 4;
/// Members are polled, so two observations of one event may be this far apart.
const TOLERANCE_SECONDS: f64 = 1.0;
/// A busy member can miss a poll or two, so a shorter silence counts only if a request failed or the leader changed.
const SILENCE_MIN_SECONDS: f64 = 1.5;

/// Labelled sentences; none if nothing happened.
pub(crate) fn lines(result: &RunResult) -> Vec<(&'static str, String)> {
    // Faults that a long run does not list could explain anything.
    if result.impact.is_none() || result.omitted.faults > 0 {
        return Vec::new();
    }
    let elections = result.leadership.iter().tuple_windows().filter_map(|(old, new)| election(result, old, new)).collect_vec();
    let has_failures = result.availability.as_ref().is_some_and(|load| load.whole.failed_requests > 0 || load.retried_requests > 0);
    let is_notable =
        |outage: &MemberOutage| has_failures || !elections.is_empty() || outage.until_seconds - outage.from_seconds >= SILENCE_MIN_SECONDS;
    let lost = result.member_outages.iter().filter(|outage| is_unplanned(result, outage) && is_notable(outage));
    let lost =
        lost.sorted_by(|one, other| one.from_seconds.total_cmp(&other.from_seconds)).map(|outage| loss(result, outage)).collect_vec();
    let incidents = [("Lost member", lost), ("Election", elections)].into_iter().filter(|(_, clauses)| !clauses.is_empty());
    let mut lines = incidents.map(|(label, clauses)| (label, first_of(&clauses))).collect_vec();
    if !lines.is_empty() {
        lines.extend(super::outage(result).map(|sentence| ("Outage", sentence)));
    }
    lines
}

fn first_of(clauses: &[String]) -> String {
    let more = (clauses.len() > LISTED_MAX).then(|| format!("and {} more in result.json", count((clauses.len() - LISTED_MAX) as u64)));
    clauses.iter().take(LISTED_MAX).chain(&more).join("; ")
}

fn was_active(fault: &FaultResult, at: f64) -> bool {
    fault.start_seconds.is_some_and(|start| start - TOLERANCE_SECONDS <= at)
        && fault.end_seconds.is_none_or(|end| at <= end + TOLERANCE_SECONDS)
}

/// Goes by the end of the silence, because a fault is recorded only once its command has returned.
fn is_unplanned(result: &RunResult, outage: &MemberOutage) -> bool {
    let explains = |fault: &FaultResult| fault.members.contains(&outage.member) && was_active(fault, outage.until_seconds);
    outage.state == OutageState::Unresponsive && !result.faults.iter().any(explains)
}

fn loss(result: &RunResult, MemberOutage { member, from_seconds: from, until_seconds: until, .. }: &MemberOutage) -> String {
    let led =
        |period: &LeaderPeriod| period.member == *member && (period.from_seconds..period.until_seconds + TOLERANCE_SECONDS).contains(from);
    let role = if result.leadership.iter().any(led) { ", the leader," } else { "" };
    let time = |at: f64| seconds(result.load.began_seconds + at);
    let from = if *from > 0.0 { time(*from) } else { "before the measurement window".to_owned() };
    if *until < result.load.seconds {
        format!("{member}{role} did not respond from {from} to {}", time(*until))
    } else {
        format!("{member}{role} did not respond from {from} on, and was not back when the load ended")
    }
}

fn election(result: &RunResult, old: &LeaderPeriod, new: &LeaderPeriod) -> Option<String> {
    let has_stopped_old = |outage: &MemberOutage| {
        outage.member == old.member && (outage.from_seconds - old.until_seconds).abs() <= TOLERANCE_SECONDS && is_unplanned(result, outage)
    };
    let is_under_fault = result.faults.iter().any(|fault| was_active(fault, old.until_seconds) || was_active(fault, new.from_seconds));
    (old.term != new.term && (!is_under_fault || result.member_outages.iter().any(has_stopped_old))).then(|| {
        let what = if old.member == new.member { "was elected again".to_owned() } else { format!("took over from {}", old.member) };
        format!("{} {what} at {} (term {})", new.member, seconds(result.load.began_seconds + new.from_seconds), new.term)
    })
}

#[cfg(test)]
mod tests {
    use ticketcd_history::impact::Impact;

    use super::*;
    use crate::measuring::statistics::LoadResult;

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
        lines(result).into_iter().map(|(_, sentence)| sentence).collect()
    }

    #[test]
    fn a_lost_member_is_shown_with_its_role_and_its_return() {
        let of_leader = ["m1, the leader, did not respond from 5.0 s to 6.0 s", "m2 took over from m1 at 6.5 s (term 3)"];
        assert_eq!(sentences(&with_silence("m1", 4.0)), of_leader);
        assert_eq!(sentences(&with_silence("m3", 10.0)), ["m3 did not respond from 5.0 s on, and was not back when the load ended"]);
    }

    #[test]
    fn neither_a_missed_poll_nor_a_fault_of_the_run_is_an_incident() {
        assert_eq!(lines(&with_silence("m3", 3.8)), []);
        let under_fault_on = |member: &str| {
            let fault = FaultResult {
                members: vec![member.to_owned()],
                start_seconds: Some(3.1),
                end_seconds: Some(6.0),
                ..FaultResult::default()
            };
            lines(&RunResult { faults: vec![fault], ..with_silence("m1", 6.0) }).len()
        };
        assert_eq!(["m1", "m3"].map(under_fault_on), [0, 2]);
    }
}
