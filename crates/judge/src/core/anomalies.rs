//! Collects anomalies in bounded memory. For each kind it keeps only the count and the first, worst and last anomaly.
//!
//! A broken cluster can violate a guarantee a million times, and a report needs only those four facts.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use itertools::Itertools;

use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{CheckInfo, FaultWindow};
use crate::core::grounds::Grounds;
#[cfg(test)]
use crate::core::reported;
use crate::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use ticketcd_history::Nanos;
use ticketcd_history::known_bugs::KnownBug;

/// The anomalies of a check, grouped by kind. They may be added in any order.
#[derive(Debug, Default)]
pub struct Anomalies {
    /// In the order in which the kinds first occurred.
    groups: Vec<(&'static AnomalyKind, AnomalyGroup)>,
}

impl Anomalies {
    /// Adds an anomaly that happened at time `at`, and fills in its `at_seconds` if that is not set.
    ///
    /// Of two anomalies at the same time, the one that was added earlier counts as the first. Of two equally severe anomalies, the earlier
    /// counts as the worst.
    pub fn add(&mut self, kind: &'static AnomalyKind, at: Nanos, mut anomaly: Anomaly) {
        anomaly.at_seconds.get_or_insert(ticketcd_history::seconds(at));
        let Some((_, AnomalyGroup { count, first, worst, last, .. })) = self.groups.iter_mut().find(|(known, _)| *known == kind) else {
            let first = anomaly.clone();
            let worst = anomaly.clone();
            let last = anomaly;
            let name = kind.name.to_owned();
            self.groups.push((kind, AnomalyGroup { kind: name, count: 1, first, worst, last, ..AnomalyGroup::default() }));
            return;
        };
        *count += 1;
        if anomaly.at_seconds < first.at_seconds {
            *first = anomaly.clone();
        }
        if anomaly.severity > worst.severity || (anomaly.severity == worst.severity && anomaly.at_seconds < worst.at_seconds) {
            *worst = anomaly.clone();
        }
        if anomaly.at_seconds >= last.at_seconds {
            *last = anomaly;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The earliest anomaly of any kind.
    pub fn first(&self) -> Option<&Anomaly> {
        self.groups.iter().map(|(_, group)| &group.first).min_by(|one, other| by_time(one, other))
    }

    /// The anomalies that will be reported, each with its kind, so that a check can add facts that it learnt later.
    pub fn shown_mut(&mut self) -> impl Iterator<Item = (&'static AnomalyKind, &mut Anomaly)> {
        self.groups.iter_mut().flat_map(|(kind, group)| group.shown_mut().map(|anomaly| (*kind, anomaly)))
    }

    /// The explanation of the earliest anomaly so far, if there is one.
    pub fn alarm(&self) -> Option<String> {
        self.first().map(|anomaly| anomaly.explanation.join(" "))
    }

    /// Returns the groups in the order of their first anomaly. Each is labelled with the known bug of etcd that it matches, if any.
    pub fn into_groups(mut self, check: &'static CheckInfo) -> Vec<AnomalyGroup> {
        self.groups.sort_by(|(_, one), (_, other)| by_time(&one.first, &other.first));
        let with_bug = |(kind, group): (&AnomalyKind, AnomalyGroup)| {
            debug_assert!(check.kinds.contains(&kind), "{} reports a kind that it does not declare", check.name);
            #[cfg(test)]
            reported::note(check.name, kind.name);
            let known_bug = KnownBug::of(check.name, kind.name).map(|bug| bug.name.to_owned());
            AnomalyGroup { known_bug, ..group }
        };
        self.groups.into_iter().map(with_bug).collect()
    }

    /// Returns the groups in the order of their first anomaly, with the faults that were in force. This is for warnings about a program,
    /// which belong to no check.
    pub(crate) fn into_warnings(mut self, faults: &[FaultWindow]) -> Vec<AnomalyGroup> {
        #[cfg(test)]
        self.groups.iter().for_each(|(kind, _)| reported::note(reported::WARNING, kind.name));
        for (_, anomaly) in self.shown_mut() {
            add_faults_in_force(anomaly, faults);
        }
        self.groups.into_iter().map(|(_, group)| group).sorted_by(|one, other| by_time(&one.first, &other.first)).collect()
    }

    /// Builds the finding of a check. The verdict is a violation if there are anomalies, unknown if `lacking` gives any reason why the
    /// evidence is insufficient, and otherwise a pass. The engine later adds the faults in force and marks consequences.
    pub fn into_finding(
        self,
        check: &'static CheckInfo,
        evidence: BTreeMap<String, u64>,
        lacking: impl IntoIterator<Item = String>,
    ) -> Finding {
        let grounds = Grounds::new(lacking);
        let verdict = match (self.is_empty(), &grounds) {
            (false, _) => Verdict::Violation,
            (true, Some(_)) => Verdict::Unknown,
            (true, None) => Verdict::Pass,
        };
        let anomalies = self.into_groups(check);
        Finding {
            name: check.name.to_owned(),
            verdict,
            reason: grounds.as_ref().map(Grounds::to_string),
            grounds,
            evidence,
            anomalies,
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        }
    }
}

/// Lists the faults that were in force at the time of an anomaly, unless its check has already listed some.
pub(crate) fn add_faults_in_force(anomaly: &mut Anomaly, faults: &[FaultWindow]) {
    if let Some(at) = anomaly.at_seconds
        && anomaly.faults.is_empty()
    {
        // Rounding restores the exact nanosecond, so that an anomaly at the moment of an injection counts as during the fault.
        let at = (at * 1e9).round() as Nanos;
        anomaly.faults = faults.iter().filter(|fault| fault.is_in_force(at, at)).map(|fault| fault.name.clone()).collect();
    }
}

/// Orders anomalies by time. An anomaly without a time comes first.
pub(crate) fn by_time(one: &Anomaly, other: &Anomaly) -> Ordering {
    one.at_seconds.partial_cmp(&other.at_seconds).unwrap_or(Ordering::Equal)
}

/// Builds the `evidence` of a finding from named counts.
pub fn evidence<const N: usize>(counts: [(&str, u64); N]) -> BTreeMap<String, u64> {
    // `collect` would compile a sort for each `N`.
    let mut evidence = BTreeMap::new();
    evidence.extend(counts.map(|(name, count)| (name.to_owned(), count)));
    evidence
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::check::Basis;
    use crate::core::shared_cluster::SharedScope;

    static LATE: AnomalyKind = AnomalyKind::new("late", "It came late.");
    static EARLY: AnomalyKind = AnomalyKind::new("early", "It came early.");
    static CHECK: CheckInfo = CheckInfo {
        name: "x",
        promise: "",
        source: "",
        kinds: &[&LATE, &EARLY],
        basis: Basis::Log,
        view: None,
        online: false,
        if_shared: SharedScope::Full(""),
    };

    fn anomaly(severity: u64) -> Anomaly {
        Anomaly { severity, ..Anomaly::default() }
    }

    #[test]
    fn first_worst_and_last_are_kept_whatever_the_order_of_arrival() {
        let mut anomalies = Anomalies::default();
        for (at, severity) in [(5_000_000_000, 2), (1_000_000_000, 1), (3_000_000_000, 9), (8_000_000_000, 9)] {
            anomalies.add(&LATE, at, anomaly(severity));
        }
        anomalies.add(&EARLY, 0, anomaly(0));
        assert_eq!(anomalies.first().unwrap().severity, 0);
        let groups = anomalies.into_groups(&CHECK);
        let names: Vec<_> = groups.iter().map(|group| group.kind.as_str()).collect();
        assert_eq!(names, ["early", "late"]);
        let seconds = |anomaly: &Anomaly| anomaly.at_seconds.unwrap();
        let late = &groups[1];
        assert_eq!((seconds(&late.first), seconds(&late.worst), seconds(&late.last)), (1.0, 3.0, 8.0));
        assert_eq!(late.count, 4);
    }

    #[test]
    fn a_violation_dominates_lacking_evidence() {
        let verdict = |anomalies: Anomalies, lacking: Option<&str>| {
            anomalies.into_finding(&CHECK, BTreeMap::new(), lacking.map(str::to_owned)).verdict
        };
        assert_eq!(verdict(Anomalies::default(), Some("Nothing was seen.")), Verdict::Unknown);
        assert_eq!(verdict(Anomalies::default(), None), Verdict::Pass);
        let mut anomalies = Anomalies::default();
        anomalies.add(&LATE, 1, anomaly(1));
        assert_eq!(verdict(anomalies, Some("Nothing was seen.")), Verdict::Violation);
    }
}
