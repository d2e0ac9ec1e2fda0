//! What happened to an existing cluster without the run's doing: members that stopped responding, and elections.
//!
//! The record shows only what the members responded, so nothing here says that a member was killed or paused.

use itertools::Itertools as _;

use super::Facts;
use crate::deciding::result::RunResult;
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::windows::FaultResult;

/// Members are polled, so two observations of one event may be this far apart.
const TOLERANCE_SECONDS: f64 = 1.0;
/// A busy member can miss a poll or two, so a shorter silence counts only if a request failed or the leader changed.
const SILENCE_MIN_SECONDS: f64 = 1.5;

/// Each list is in order of time.
#[derive(Default)]
pub(crate) struct Incidents<'run> {
    pub(crate) lost_members: Vec<LostMember<'run>>,
    pub(crate) elections: Vec<Election<'run>>,
}

pub(crate) struct LostMember<'run> {
    pub(crate) member: &'run str,
    pub(crate) was_leader: bool,
    /// None if it was lost before the measurement window.
    pub(crate) from_seconds: Option<f64>,
    /// None if it was not back when the load ended.
    pub(crate) until_seconds: Option<f64>,
}

pub(crate) struct Election<'run> {
    pub(crate) leader: &'run str,
    /// None if the same member was elected again.
    pub(crate) predecessor: Option<&'run str>,
    pub(crate) at_seconds: f64,
    pub(crate) term: u64,
}

impl Incidents<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.lost_members.is_empty() && self.elections.is_empty()
    }
}

impl<'run> Facts<'run> {
    pub(crate) fn incidents(self) -> Incidents<'run> {
        let result = self.result;
        // Faults that a long run does not list could explain anything.
        if result.impact.is_none() || result.omitted.faults > 0 {
            return Incidents::default();
        }
        let elections = result.leadership.iter().tuple_windows().filter_map(|(old, new)| election(result, old, new)).collect_vec();
        let has_failures = result.availability.as_ref().is_some_and(|load| load.whole.failed_requests > 0 || load.retried_requests > 0);
        let is_notable = |outage: &MemberOutage| {
            has_failures || !elections.is_empty() || outage.until_seconds - outage.from_seconds >= SILENCE_MIN_SECONDS
        };
        let lost = result.member_outages.iter().filter(|outage| is_unplanned(result, outage) && is_notable(outage));
        let lost = lost.sorted_by(|one, other| one.from_seconds.total_cmp(&other.from_seconds));
        Incidents { lost_members: lost.map(|outage| loss(result, outage)).collect(), elections }
    }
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

fn loss<'run>(result: &RunResult, outage: &'run MemberOutage) -> LostMember<'run> {
    let MemberOutage { member, from_seconds: from, until_seconds: until, .. } = outage;
    let led =
        |period: &LeaderPeriod| period.member == *member && (period.from_seconds..period.until_seconds + TOLERANCE_SECONDS).contains(from);
    LostMember {
        member,
        was_leader: result.leadership.iter().any(led),
        from_seconds: (*from > 0.0).then_some(result.load.began_seconds + from),
        until_seconds: (*until < result.load.seconds).then_some(result.load.began_seconds + until),
    }
}

fn election<'run>(result: &RunResult, old: &'run LeaderPeriod, new: &'run LeaderPeriod) -> Option<Election<'run>> {
    let has_stopped_old = |outage: &MemberOutage| {
        outage.member == old.member && (outage.from_seconds - old.until_seconds).abs() <= TOLERANCE_SECONDS && is_unplanned(result, outage)
    };
    let is_under_fault = result.faults.iter().any(|fault| was_active(fault, old.until_seconds) || was_active(fault, new.from_seconds));
    (old.term != new.term && (!is_under_fault || result.member_outages.iter().any(has_stopped_old))).then(|| Election {
        leader: &new.member,
        predecessor: (old.member != new.member).then_some(&old.member),
        at_seconds: result.load.began_seconds + new.from_seconds,
        term: new.term,
    })
}
