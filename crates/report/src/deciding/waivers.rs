//! Whether an anomaly counts ([`standing`]), and the waivers that this depends on: findings that are shown, but do not fail a run until a date.
//!
//! The date that counts is the one on which the run began, not the one on which it is judged again: the verdict of a run
//! follows from its directory alone, wherever and whenever it is judged. CI loses nothing by that, because a run is judged
//! when it is over there: the first one after the date fails.
//!
//! What a waiver covers depends on its `issue`:
//!
//! * A known bug with a signature: the anomalies that the judge has attributed to that bug.
//! * Another known bug: the findings of the named check, if the bug can cause them, the release has the bug, and, for the exit of a
//!   member, the bug's panic was logged.
//! * Anything else: the named check's findings, unless they belong to a known bug.
//!
//! No waiver covers an oversell or a permission bypass, unless the bypass is the waived bug itself, or `hunt` generated the
//! scenario with a strategy that is meant to oversell.

use chrono::{DateTime, NaiveDate, Utc};
use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::Known;
use ticketcd_history::names::CheckName;
use ticketcd_judge::core::cause::{Cause, Standing};
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
use ticketcd_judge::etcd::{authorization, recovery};
use ticketcd_judge::known_bugs::{FollowOnFailures, KnownBug};
use ticketcd_judge::shop::oversell;

use crate::table::{BAD, DOUBTFUL, GOOD, Outcome, WAIVED};

/// The `issue` under which `hunt` waives what an unsafe strategy is meant to break, so that it can look for bugs of etcd beside that.
pub const BY_DESIGN: &str = "unsafe by design";

/// The checks whose findings do not depend on the data that members hold, so that members that differ explain none of them.
const INDEPENDENT_OF_DATA: [CheckName; 4] = [CheckName::Raft, CheckName::Durability, CheckName::Logs, CheckName::Recovery];

/// An entry of `[[known]]` and its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaiverResult {
    /// Where the defect is known.
    pub issue: String,
    /// The check whose findings it explains, or `any`.
    pub check: String,
    /// The last day on which it is waived.
    pub until: String,
    /// Its state.
    pub state: WaiverState,
}

/// The state of a waiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WaiverState {
    /// The check found something, which does not fail the run.
    Waived,
    /// The check found something, but the date is over: it fails the run.
    Expired,
    /// The check found nothing that the waiver covers.
    Unused,
}

/// Decides whether a group of anomalies counts against its run. The verdict, and everything that shows a finding as waived, follow from this.
pub fn standing(waivers: &[WaiverResult], finding: &Finding, group: &AnomalyGroup) -> Standing {
    if !is_proven(finding, group) {
        return Standing::Inconclusive;
    }
    if let Some(waiver) = waiver_of(waivers, finding, group) {
        return Standing::Waived { issue: waiver.issue.clone() };
    }
    match &group.cause {
        // etcd promises no deadline for a recovery.
        _ if group.is(&recovery::NOT_RECOVERED) => Standing::Inconclusive,
        Some(Cause::Divergence { .. }) => match divergence_waiver(waivers) {
            None => Standing::Consequence,
            Some(waiver) if waiver.covers_consequence(finding, group) => Standing::Waived { issue: waiver.issue.clone() },
            // The divergence does not fail the run, so this must.
            Some(_) => Standing::Violation,
        },
        _ if group.consequence_of.is_some() => Standing::Consequence,
        _ => Standing::Violation,
    }
}

/// Whether the record proves that a guarantee was broken, whatever broke it.
fn is_proven(finding: &Finding, group: &AnomalyGroup) -> bool {
    finding.verdict == Verdict::Violation && group.cause.as_ref().is_none_or(Cause::is_violation)
}

/// Whether it is an oversell or a permission bypass.
fn is_never_excused(finding: &Finding, group: &AnomalyGroup) -> bool {
    finding.is(&oversell::CHECK) || finding.is(&authorization::CHECK) && !group.is(&authorization::WRONGLY_DENIED)
}

impl WaiverResult {
    /// Holds the known bugs against what was found on a `release` of etcd, in a run that began at `started` (RFC 3339).
    pub fn all(known: &[Known], findings: &[Finding], release: Option<&str>, started: &str) -> Vec<Self> {
        let judge = |entry: &Known| {
            let Known { issue, check, until } = entry.clone();
            let mut waiver = Self { issue, check, until, state: WaiverState::Unused };
            if waiver.may_have_occurred(findings, release) && findings.iter().any(|finding| waiver.applies_to(finding)) {
                waiver.state = if is_in_force(&waiver.until, started) { WaiverState::Waived } else { WaiverState::Expired };
            }
            waiver
        };
        known.iter().map(judge).collect()
    }

    pub(crate) fn is_for(&self, check: &CheckName) -> bool {
        self.check == check.as_str()
    }

    pub(crate) fn is_for_designed_oversell(&self) -> bool {
        self.issue == BY_DESIGN && self.is_for(&CheckName::Oversell)
    }

    /// The same waiver in a run that is not meant to oversell.
    #[must_use]
    pub(crate) fn without_oversell(self) -> Self {
        Self { state: if self.is_for_designed_oversell() { WaiverState::Unused } else { self.state }, ..self }
    }

    /// What can be verified of a known bug that has no signature.
    fn may_have_occurred(&self, findings: &[Finding], release: Option<&str>) -> bool {
        let Some(bug) = KnownBug::named(&self.issue).filter(|bug| !bug.has_signature()) else { return true };
        let needs_panic = bug.panic.is_some() && (self.is_for(&CheckName::Logs) || self.is_for(&CheckName::Recovery));
        release.is_some_and(|release| bug.is_in(release)) && (!needs_panic || bug.has_panicked(findings))
    }

    /// Whether it covers any violation of a finding.
    fn applies_to(&self, finding: &Finding) -> bool {
        finding.anomalies.iter().any(|group| is_proven(finding, group) && self.covers(finding, group))
    }

    pub(crate) fn covers(&self, finding: &Finding, group: &AnomalyGroup) -> bool {
        let is_named = self.check == finding.name;
        let recognised = KnownBug::of(&finding.name, &group.kind);
        let bug = KnownBug::named(&self.issue);
        if let Some(bug) = bug.filter(|bug| group.known_bug.as_deref() == Some(bug.name)) {
            return (is_named || self.check == Known::ANY_CHECK) && (recognised == Some(bug) || !is_never_excused(finding, group));
        }
        let can_cause = bug.is_none_or(|bug| !bug.has_signature() && bug.lists(&finding.name));
        is_named && can_cause && recognised.is_none() && (self.is_for_designed_oversell() || !is_never_excused(finding, group))
    }

    /// Whether this waiver of a divergence also covers a consequence of it. Of a bug with a signature, the judge has said that.
    fn covers_consequence(&self, finding: &Finding, group: &AnomalyGroup) -> bool {
        let can_cause = match KnownBug::named(&self.issue).filter(|bug| bug.has_signature()) {
            Some(bug) => group.known_bug.as_deref() == Some(bug.name),
            None => !INDEPENDENT_OF_DATA.contains(&finding.check()),
        };
        can_cause && !is_never_excused(finding, group)
    }
}

/// The verdict of a finding as readers see it, with the waivers of its run.
pub(crate) fn outcome(finding: &Finding, waivers: &[WaiverResult]) -> Outcome {
    match finding.verdict {
        Verdict::Pass => Outcome("pass", GOOD),
        Verdict::Unknown => Outcome("unknown", DOUBTFUL),
        Verdict::Violation if is_waived(waivers, finding) => Outcome("waived", WAIVED),
        Verdict::Violation => Outcome("violation", BAD),
    }
}

/// Whether a finding has violations, and all of them are waived.
pub fn is_waived(waivers: &[WaiverResult], finding: &Finding) -> bool {
    !waived_issues(waivers, finding).is_empty() && !finding.anomalies.iter().any(|group| standing(waivers, finding, group).fails_run())
}

/// The issues under which anomalies of a finding are waived.
pub(crate) fn waived_issues(waivers: &[WaiverResult], finding: &Finding) -> Vec<String> {
    let standings = finding.anomalies.iter().map(|group| standing(waivers, finding, group));
    standings.filter_map(|standing| if let Standing::Waived { issue } = standing { Some(issue) } else { None }).unique().collect()
}

/// Whether members differed, and that is waived.
pub fn is_divergence_waived(waivers: &[WaiverResult]) -> bool {
    divergence_waiver(waivers).is_some()
}

/// The waiver under which members differed: it names the check, or covers the follow-on failures of a known bug.
fn divergence_waiver(waivers: &[WaiverResult]) -> Option<&WaiverResult> {
    let makes_members_differ =
        |waiver| cut_short_by(std::slice::from_ref(waiver)).is_some_and(|bug| bug.follow_on == Some(FollowOnFailures::MembersDiffer));
    waivers
        .iter()
        .find(|waiver| waiver.is_for(&CheckName::Divergence) && waiver.state == WaiverState::Waived || makes_members_differ(*waiver))
}

/// The waiver in force that covers these anomalies of a finding.
pub fn waiver_of<'run>(waivers: &'run [WaiverResult], finding: &Finding, group: &AnomalyGroup) -> Option<&'run WaiverResult> {
    waivers.iter().find(|waiver| waiver.state == WaiverState::Waived && waiver.covers(finding, group))
}

/// The bug that was waived together with its follow-on failures. Some checks lack evidence from then on: see [`KnownBug::can_starve`].
pub fn cut_short_by(waivers: &[WaiverResult]) -> Option<&'static KnownBug> {
    let waived = waivers.iter().filter(|waiver| waiver.check == Known::ANY_CHECK && waiver.state == WaiverState::Waived);
    waived.filter_map(|waiver| KnownBug::named(&waiver.issue)).find(|bug| bug.follow_on.is_some())
}

/// Whether a waiver until (and on) this day covers a run that began then, by UTC. Of a date that cannot be read it does not.
pub fn is_in_force(until: &str, started: &str) -> bool {
    let began = started.parse::<DateTime<Utc>>().map(|moment| moment.date_naive());
    matches!((began, until.parse::<NaiveDate>()), (Ok(began), Ok(until)) if began <= until)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::found_by_ledger;

    const STARTED: &str = "2026-11-22T23:30:00Z";
    const DIVERGES: &str = "etcd#18667";

    fn group(kind: &str, known_bug: Option<&str>) -> AnomalyGroup {
        AnomalyGroup { kind: kind.to_owned(), count: 1, known_bug: known_bug.map(str::to_owned), ..AnomalyGroup::default() }
    }

    fn caused(cause: Cause, mut group: AnomalyGroup) -> AnomalyGroup {
        group.set_cause(Some(cause));
        group
    }

    fn finding(name: &str, anomalies: Vec<AnomalyGroup>) -> Finding {
        Finding { name: name.to_owned(), anomalies, ..found_by_ledger("", "") }
    }

    fn waived(issue: &str) -> Standing {
        Standing::Waived { issue: issue.to_owned() }
    }

    /// The standing of the last group of the last finding, on etcd 3.5.1 and with one waiver.
    fn last_standing(issue: &str, check: &str, findings: &[Finding]) -> Standing {
        let waivers = WaiverResult::all(&[Known::forever(issue, check)], findings, Some("3.5.1"), STARTED);
        let last = findings.last().unwrap();
        standing(&waivers, last, last.anomalies.last().unwrap())
    }

    fn alone(issue: &str, waived_check: &str, check: &str, group: AnomalyGroup) -> Standing {
        last_standing(issue, waived_check, &[finding(check, vec![group])])
    }

    fn state(until: &str, verdict: Verdict) -> WaiverState {
        let finding = Finding { verdict, ..found_by_ledger("lost_order", "It is lost.") };
        let known = Known { issue: "ours".to_owned(), check: "ledger".to_owned(), until: until.to_owned() };
        WaiverResult::all(&[known], &[finding], None, STARTED).remove(0).state
    }

    #[test]
    fn a_waiver_holds_up_to_and_on_its_day() {
        assert_eq!(state("2026-11-22", Verdict::Violation), WaiverState::Waived);
        assert_eq!(state("2026-11-21", Verdict::Violation), WaiverState::Expired);
        assert_eq!(state("2027-01-01", Verdict::Violation), WaiverState::Waived);
        assert_eq!(state("soon", Verdict::Violation), WaiverState::Expired);
    }

    #[test]
    fn only_violations_are_waived_and_an_unused_waiver_is_reported() {
        assert_eq!(state("2026-11-22", Verdict::Pass), WaiverState::Unused);
        assert_eq!(state("2026-11-22", Verdict::Unknown), WaiverState::Unused);
    }

    #[test]
    fn a_waiver_of_the_users_own_issue_covers_one_check() {
        assert_eq!(alone("ours", "ledger", "ledger", group("lost_order", None)), waived("ours"));
        assert_eq!(alone("ours", "ledger", "ledger", group("lost_order", Some(DIVERGES))), waived("ours"));
        assert_eq!(alone("ours", "ledger", "reads", group("wrong_value", None)), Standing::Violation);
    }

    #[test]
    fn a_bug_with_a_signature_is_waived_only_where_it_has_occurred() {
        for check in ["any", "ledger"] {
            assert_eq!(alone(DIVERGES, check, "ledger", group("lost_order", Some(DIVERGES))), waived(DIVERGES));
            assert_eq!(alone(DIVERGES, check, "ledger", group("lost_order", None)), Standing::Violation);
        }
        let former_name = "etcd/snapshot-assertion";
        assert_eq!(alone(former_name, "any", "recovery", group("crashed", Some("etcd#20426"))), waived(former_name));
    }

    #[test]
    fn a_recognised_bug_is_waived_by_its_own_name_and_with_nothing_else() {
        let starved = || group("starved", Some("etcd#22294"));
        assert_eq!(alone("etcd#22294", "watch", "watch", starved()), waived("etcd#22294"));
        assert_eq!(alone("ours", "watch", "watch", starved()), Standing::Violation);
        let both = [finding("watch", vec![starved(), group("missed_event", None)])];
        assert!(!is_waived(&WaiverResult::all(&[Known::forever("etcd#22294", "watch")], &both, None, STARTED), &both[0]));
    }

    #[test]
    fn a_bug_without_a_signature_needs_its_release_its_check_and_its_panic() {
        let differs = || group("different_hash", None);
        assert_eq!(alone("etcd#13766", "replicas", "replicas", differs()), waived("etcd#13766"));
        assert_eq!(alone("etcd#13766", "leases", "leases", group("early_expiry", None)), Standing::Violation);
        assert_eq!(alone("etcd#22209", "reads", "reads", group("wrong_value", None)), Standing::Violation, "3.5.1 does not have it");
        let panic = |line: &str| found_by_ledger("panic", line).anomalies.remove(0);
        assert_eq!(alone("etcd#22340", "logs", "logs", panic("failed to recover v3 backend from snapshot")), waived("etcd#22340"));
        assert_eq!(alone("etcd#22340", "logs", "logs", panic("index out of range")), Standing::Violation);
    }

    #[test]
    fn nothing_excuses_an_oversell_or_a_permission_bypass() {
        for (check, kind) in [("oversell", "oversold"), ("authorization", "unauthorized")] {
            assert_eq!(alone("ours", check, check, group(kind, None)), Standing::Violation);
            let found = [finding(check, vec![group(kind, None)])];
            let by_design = WaiverResult::all(&[Known::forever(BY_DESIGN, check)], &found, None, STARTED).remove(0).without_oversell();
            assert!(!is_waived(&[by_design], &found[0]));
            assert_eq!(alone(DIVERGES, "any", check, group(kind, Some(DIVERGES))), Standing::Violation);
        }
        let published = "CVE-2026-33413";
        assert_eq!(alone(published, "authorization", "authorization", group("rpc_unchecked", Some(published))), waived(published));
        assert_eq!(alone(BY_DESIGN, "oversell", "oversell", group("oversold", None)), waived(BY_DESIGN));
    }

    #[test]
    fn a_waived_divergence_covers_only_the_consequences_that_it_can_have() {
        let after = |issue, waived_check, check, attributed| {
            let consequence = caused(Cause::Divergence { revision: 3 }, group("kind", attributed));
            let findings = [finding("divergence", vec![group("members_disagree", Some(DIVERGES))]), finding(check, vec![consequence])];
            last_standing(issue, waived_check, &findings)
        };
        assert_eq!(after("ours", "watch", "ledger", None), Standing::Consequence);
        assert_eq!(after("ours", "divergence", "ledger", None), waived("ours"));
        assert_eq!(after(DIVERGES, "divergence", "ledger", Some(DIVERGES)), waived(DIVERGES));
        assert_eq!(after(DIVERGES, "any", "exclusion", None), Standing::Violation);
        for check in ["oversell", "authorization", "raft", "logs"] {
            assert_eq!(after("ours", "divergence", check, None), Standing::Violation, "{check}");
        }
    }

    #[test]
    fn what_proves_no_violation_is_not_waived() {
        let after_fault = caused(Cause::UnsurvivableFault { fault: "bit flip".to_owned() }, group("lost_order", None));
        assert_eq!(alone("ours", "ledger", "ledger", after_fault), Standing::Inconclusive);
    }
}
