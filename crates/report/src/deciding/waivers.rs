//! Findings that are known and waived until a date: shown, but not failing.
//!
//! The date that counts is the one on which the run began, not the one on which it is judged again: the verdict of a run
//! follows from its directory alone, wherever and whenever it is judged. CI loses nothing by that, because a run is judged
//! when it is over there: the first one after the date fails.
//!
//! A waiver of a defect that findings are recognised as ([`KnownDefect::kind`]) covers what was recognised as it, and nothing else
//! that its check finds. A waiver of any other issue covers everything that its check finds and that was not recognised. What only follows from
//! members that differ is waived with that. A waiver for any check covers what has the signature of its defect, its aftermath included.

use chrono::{DateTime, NaiveDate, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::Known;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
use ticketcd_judge::known_defects::{Aftermath, KnownDefect};

use crate::table::{BAD, DOUBTFUL, GOOD, Outcome, WAIVED};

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
    /// The check found nothing.
    Unused,
}

impl WaiverResult {
    /// Holds the known bugs against what was found in a run that began at `started` (RFC 3339).
    pub fn all(known: &[Known], findings: &[Finding], started: &str) -> Vec<Self> {
        let judge = |entry: &Known| {
            let Known { issue, check, until } = entry.clone();
            let mut waiver = Self { issue, check, until, state: WaiverState::Unused };
            if findings.iter().any(|finding| waiver.applies_to(finding)) {
                waiver.state = if is_in_force(&waiver.until, started) { WaiverState::Waived } else { WaiverState::Expired };
            }
            waiver
        };
        known.iter().map(judge).collect()
    }

    /// Whether it covers any violation of a finding.
    pub(crate) fn applies_to(&self, finding: &Finding) -> bool {
        finding.verdict == Verdict::Violation && violations(finding).any(|group| self.covers(finding, group))
    }

    fn covers(&self, finding: &Finding, group: &AnomalyGroup) -> bool {
        let defect = KnownDefect::named(&self.issue);
        let has_signature = defect.is_some_and(|defect| group.known_defect.as_deref() == Some(defect.name));
        if self.check == Known::ANY_CHECK {
            return has_signature;
        }
        let is_recognised = defect.is_some_and(|defect| defect.kind.is_some()) || KnownDefect::of(&finding.name, &group.kind).is_some();
        self.check == finding.name && (has_signature || !is_recognised)
    }

    pub fn sentence(&self) -> String {
        let Self { issue, check, until, state } = self;
        if check == Known::ANY_CHECK {
            return match state {
                WaiverState::Waived => format!("The findings with the signature of {issue} are waived until {until}."),
                WaiverState::Expired => format!("Findings have the signature of {issue}, but its waiver expired after {until}."),
                WaiverState::Unused => format!("No finding has the signature of {issue}, which is waived until {until}."),
            };
        }
        match state {
            WaiverState::Waived => format!("The violation that {check} reports is known as {issue} and waived until {until}."),
            WaiverState::Expired => {
                format!("The violation that {check} reports is known as {issue}, but its waiver expired after {until}.")
            }
            WaiverState::Unused => {
                format!("{check} reports nothing, but {issue} is waived until {until}: if it is fixed, remove it from [[known]].")
            }
        }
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

/// Whether all violations of a finding are waived, or only follow from members that differ, which is.
pub fn is_waived(waivers: &[WaiverResult], finding: &Finding) -> bool {
    if finding.is_consequence() && is_divergence_waived(waivers) {
        return true;
    }
    let mut waivers = violations(finding).map(|group| waiver_of(waivers, finding, group)).peekable();
    waivers.peek().is_some() && waivers.all(|waiver| waiver.is_some())
}

/// Whether members differed, and that is waived: by the name of the check, or as the aftermath of a known bug.
pub fn is_divergence_waived(waivers: &[WaiverResult]) -> bool {
    waivers.iter().any(|waiver| waiver.check == "divergence" && waiver.state == WaiverState::Waived)
        || cut_short_by(waivers).is_some_and(|defect| defect.aftermath == Some(Aftermath::MembersDiffer))
}

/// The waiver in force that covers these anomalies of a finding.
pub fn waiver_of<'run>(waivers: &'run [WaiverResult], finding: &Finding, group: &AnomalyGroup) -> Option<&'run WaiverResult> {
    waivers.iter().find(|waiver| waiver.state == WaiverState::Waived && waiver.covers(finding, group))
}

/// The bug that was waived together with its aftermath. Checks lack evidence from then on, which is part of what is known.
pub fn cut_short_by(waivers: &[WaiverResult]) -> Option<&'static KnownDefect> {
    let waived = waivers.iter().filter(|waiver| waiver.check == Known::ANY_CHECK && waiver.state == WaiverState::Waived);
    waived.filter_map(|waiver| KnownDefect::named(&waiver.issue)).find(|defect| defect.aftermath.is_some())
}

/// The anomalies that count in their own right; all of them where each is a consequence of another finding.
fn violations(finding: &Finding) -> impl Iterator<Item = &AnomalyGroup> {
    let only_consequences = finding.is_consequence();
    finding.anomalies.iter().filter(move |group| only_consequences || group.consequence_of.is_none())
}

/// Whether a waiver until (and on) this day covers a run that began then, by UTC. Of a date that cannot be read it does not.
pub fn is_in_force(until: &str, started: &str) -> bool {
    let began = started.parse::<DateTime<Utc>>().map(|moment| moment.date_naive());
    matches!((began, until.parse::<NaiveDate>()), (Ok(began), Ok(until)) if began <= until)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_judge::core::verdict::Anomaly;

    use super::*;

    fn group(known_defect: Option<&str>) -> AnomalyGroup {
        let anomaly = Anomaly::default();
        let (first, worst, last) = (anomaly.clone(), anomaly.clone(), anomaly);
        let kind = known_defect.and_then(KnownDefect::named).and_then(|defect| defect.kind).unwrap_or("kind").to_owned();
        let known_defect = known_defect.map(str::to_owned);
        AnomalyGroup { kind, count: 1, consequence_of: None, known_defect, first, worst, last }
    }

    fn finding(name: &str, anomalies: Vec<AnomalyGroup>) -> Finding {
        let (name, verdict) = (name.to_owned(), Verdict::Violation);
        Finding { name, verdict, reason: None, evidence: BTreeMap::new(), anomalies, revenue: Vec::new(), stock: Vec::new(), sales: None }
    }

    fn states(until: &str, verdict: Verdict) -> WaiverState {
        let name = "ledger".to_owned();
        let anomalies = if verdict == Verdict::Violation { vec![group(None)] } else { Vec::new() };
        let finding = Finding {
            name,
            verdict,
            reason: None,
            evidence: BTreeMap::new(),
            anomalies,
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        };
        let known = Known { issue: "etcd#18667".to_owned(), check: "ledger".to_owned(), until: until.to_owned() };
        WaiverResult::all(&[known], &[finding], "2026-11-22T23:30:00Z").remove(0).state
    }

    #[test]
    fn a_waiver_holds_up_to_and_on_its_day() {
        assert_eq!(states("2026-11-22", Verdict::Violation), WaiverState::Waived);
        assert_eq!(states("2026-11-21", Verdict::Violation), WaiverState::Expired);
        assert_eq!(states("2027-01-01", Verdict::Violation), WaiverState::Waived);
        assert_eq!(states("soon", Verdict::Violation), WaiverState::Expired);
    }

    #[test]
    fn only_violations_are_waived_and_an_unused_waiver_is_reported() {
        assert_eq!(states("2026-11-22", Verdict::Pass), WaiverState::Unused);
        assert_eq!(states("2026-11-22", Verdict::Unknown), WaiverState::Unused);
    }

    #[test]
    fn a_waiver_is_for_one_check() {
        let waived = |state| [WaiverResult { issue: "x".to_owned(), check: "ledger".to_owned(), until: "2026-11-22".to_owned(), state }];
        let [ledger, oversell] = ["ledger", "oversell"].map(|name| finding(name, vec![group(None)]));
        assert!(is_waived(&waived(WaiverState::Waived), &ledger));
        assert!(!is_waived(&waived(WaiverState::Waived), &oversell));
        assert!(!is_waived(&waived(WaiverState::Expired), &ledger));
    }

    #[test]
    fn a_waiver_for_any_check_needs_the_signature_and_one_for_a_check_does_not() {
        let judged = |issue: &str, check: &str, defects: &[Option<&str>]| {
            let finding = finding("ledger", defects.iter().copied().map(group).collect());
            let waivers = WaiverResult::all(&[Known::forever(issue, check)], std::slice::from_ref(&finding), "2026-11-22T23:30:00Z");
            (is_waived(&waivers, &finding), cut_short_by(&waivers).is_some())
        };
        let bug = "etcd#18667";
        assert_eq!(judged(bug, "any", &[Some(bug)]), (true, true));
        assert_eq!(judged(bug, "any", &[None]), (false, false));
        assert!(!judged(bug, "any", &[Some(bug), None]).0);
        assert_eq!(judged(bug, "ledger", &[Some(bug), None]), (true, false));
        assert_eq!(judged("our tracker, 7", "ledger", &[Some(bug)]), (true, false));
        assert!(judged("etcd/snapshot-assertion", "any", &[Some("etcd#20426")]).0, "its former name");
    }

    #[test]
    fn a_consequence_of_a_waived_divergence_needs_no_signature_of_its_own() {
        let after = |bug: &str, consequence_of: Option<&str>| {
            let altered = AnomalyGroup { consequence_of: consequence_of.map(str::to_owned), ..group(None) };
            let findings = [finding("divergence", vec![group(Some(bug))]), finding("authorship", vec![altered])];
            is_waived(&WaiverResult::all(&[Known::forever(bug, "any")], &findings, "2026-11-22T23:30:00Z"), &findings[1])
        };
        assert!(after("etcd/snapshot-install", Some("divergence at revision 36")));
        assert!(!after("etcd/snapshot-install", None));
        assert!(!after("etcd#22376", Some("divergence at revision 36")), "that bug makes no members differ");
    }

    #[test]
    fn a_recognised_defect_is_waived_by_its_own_name_and_with_nothing_else() {
        let known = |issue: &str| Known { issue: issue.to_owned(), check: "watch".to_owned(), until: "2026-11-30".to_owned() };
        let waived = |issue: &str, defects: &[Option<&str>]| {
            let finding = finding("watch", defects.iter().copied().map(group).collect());
            let waivers = WaiverResult::all(&[known(issue)], std::slice::from_ref(&finding), "2026-11-22T23:30:00Z");
            is_waived(&waivers, &finding)
        };
        // What is only a consequence of another finding is waived like the finding itself.
        let consequence = AnomalyGroup { consequence_of: Some("divergence at revision 3".to_owned()), ..group(None) };
        let finding = finding("ledger", vec![consequence]);
        let known = Known { issue: "etcd#18667".to_owned(), check: "ledger".to_owned(), until: "2026-11-30".to_owned() };
        let waivers = WaiverResult::all(&[known], std::slice::from_ref(&finding), "2026-11-22T23:30:00Z");
        assert!(is_waived(&waivers, &finding));
        // So is what follows from members that differ, when that is waived.
        let divergence = WaiverResult { check: "divergence".to_owned(), ..waivers[0].clone() };
        let expired = WaiverResult { state: WaiverState::Expired, ..divergence.clone() };
        assert!(is_waived(std::slice::from_ref(&divergence), &finding) && !is_waived(&[expired], &finding));
        assert!(!is_waived(&[divergence], &self::finding("ledger", vec![group(None)])), "a lost order of its own counts");
        let starved = Some("etcd#22294");
        assert!(waived("etcd#22294", &[starved]));
        assert!(!waived("etcd#22294", &[starved, None]) && !waived("etcd#22294", &[None]));
        assert!(waived("etcd#1", &[None]) && !waived("etcd#1", &[starved]));
    }
}
