//! Finds the [`Cause`] of each anomaly that has its root elsewhere. Whether the anomaly then counts is decided with the waivers of the run.

use itertools::Itertools;

use crate::core::anomalies::{by_time, name_faults};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::cause::Cause;
use crate::core::check::{Basis, CheckInfo, End};
use crate::core::shared_cluster::{SharedMeaning, SharedScope};
use crate::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use crate::explain::drivers_of_orders;
use ticketcd_history::Revision;
use ticketcd_history::integrity::RecordFlaw;

/// The file that every check depends on.
const RUN_INFO: &str = "run.json";

/// What findings can be a consequence of.
pub(super) struct Consequences<'run> {
    /// Every check that ran.
    pub(super) checks: &'run [&'static CheckInfo],
    /// What is known when the record ends.
    pub(super) end: &'run End<'run>,
    pub(super) flaws: &'run [RecordFlaw],
}

impl Consequences<'_> {
    /// Restricts findings on a cluster that others use too to what the record shows: what others may have caused is reported, but is no
    /// violation. Removes the findings of checks that are not possible there, and returns these checks.
    pub(super) fn restrict(&self, findings: &mut Vec<Finding>) -> Vec<&'static CheckInfo> {
        let mut left_out = Vec::new();
        findings.retain(|finding| {
            // A check that failed is never left out.
            let is_empty = finding.verdict == Verdict::Unknown && finding.anomalies.is_empty() && !finding.has_internal_error();
            let impossible = self.info(finding).filter(|info| is_empty && matches!(info.if_shared, SharedScope::NotPossible(_)));
            left_out.extend(impossible);
            impossible.is_none()
        });
        // The first write under the prefix that no recorded request explains.
        let writes = findings.iter().flat_map(|finding| self.causes(finding, Basis::OwnKeys));
        let disturbance = writes.filter_map(|write| Some((write.revision?, write.keys.join(", ")))).min_by_key(|(revision, _)| *revision);
        for finding in findings {
            let Some(info) = self.info(finding) else { continue };
            for group in &mut finding.anomalies {
                if let Some(SharedMeaning::Ambiguous { cause }) = kind(info, group).map(|kind| kind.if_shared) {
                    blame_group(group, &Cause::OtherClient { action: cause.to_owned() });
                }
            }
            if let (Basis::OwnKeys, Some((revision, keys))) = (info.basis, &disturbance) {
                blame(finding, *revision, &Cause::ForeignWrite { revision: *revision });
                doubt(finding, format!("Another client wrote under the prefix: {keys}, at revision {revision}."));
            }
            if let (Basis::Log | Basis::OwnKeys | Basis::Audits, Some(keys @ 1..)) = (info.basis, self.end.log.keys_before) {
                blame(finding, Revision::MIN, &Cause::EarlierKeys);
                let keys = if keys == 1 { "1 key was".to_owned() } else { format!("{keys} keys were") };
                doubt(finding, format!("{keys} under the prefix before the run, and the record does not have their history."));
            }
            if matches!(info.basis, Basis::Log | Basis::OwnKeys) {
                self.blame_unnoticed_gap(finding);
            }
            if has_only_consequences(finding) {
                finding.verdict = Verdict::Unknown;
            }
            match (info.if_shared, self.end.info.prefix.as_str()) {
                (SharedScope::WithinPrefix(_), "") => remark(finding, "Checked from the beginning of the run on.".to_owned()),
                (SharedScope::WithinPrefix(_), prefix) => remark(finding, format!("Checked within the prefix {prefix}.")),
                _ => {}
            }
        }
        left_out
    }

    /// Restricts findings on a user's program: it may have sent requests past the recording proxy, or ones that the proxy does not know.
    pub(super) fn allow_for_bypass(&self, findings: &mut [Finding]) {
        let writes = findings.iter().flat_map(|finding| self.causes(finding, Basis::OwnKeys));
        let first_write = writes.filter_map(|write| write.revision).min();
        for finding in findings {
            let Some(info) = self.info(finding) else { continue };
            for group in finding.anomalies.iter_mut().filter(|group| kind(info, group).is_some_and(|kind| kind.needs_every_request)) {
                blame_group(group, &Cause::UnrecordedRequest { revision: None });
            }
            if let (Basis::OwnKeys, Some(revision)) = (info.basis, first_write) {
                blame(finding, revision, &Cause::UnrecordedRequest { revision: Some(revision) });
            }
            if has_only_consequences(finding) {
                finding.verdict = Verdict::Unknown;
                remark(finding, "A request may have bypassed the proxy, or be of a kind that it does not record.".to_owned());
            }
        }
    }

    /// Marks each anomaly that is a consequence, names the faults in force at each, and moves root causes to the front.
    pub(super) fn mark(&self, findings: &mut [Finding]) {
        // A divergence is the root cause: it comes first, and a group that already has a cause keeps it.
        let log = self.end.log;
        let causes = [
            log.diverged_from.map(|revision| (revision, Cause::Divergence { revision })),
            log.partial_from.map(|revision| (revision, Cause::SplitRevision { revision })),
            log.late_from.map(|revision| (revision, Cause::SkippedRevision { revision })),
        ];
        for (from, cause) in causes.into_iter().flatten() {
            let others = findings.iter_mut().filter(|finding| self.basis(finding) != Some(Basis::Deliveries));
            others.for_each(|finding| blame(finding, from, &cause));
        }
        self.blame_invention(findings);
        for finding in findings {
            finding.anomalies.iter_mut().flat_map(AnomalyGroup::shown_mut).for_each(|anomaly| name_faults(anomaly, self.end.faults));
            self.blame_unsurvivable_fault(finding);
            self.distrust(finding);
            self.distrust_calls(finding);
            self.distrust_without_driver(finding);
            self.name_drivers(finding);
            // What looks like a bug of etcd is a new one in another store.
            if self.end.info.etcd.release().is_none() {
                finding.anomalies.iter_mut().for_each(|group| group.known_bug = None);
            }
        }
    }

    fn info(&self, finding: &Finding) -> Option<&'static CheckInfo> {
        self.checks.iter().find(|info| info.name == finding.name).copied()
    }

    fn basis(&self, finding: &Finding) -> Option<Basis> {
        self.info(finding).map(|info| info.basis)
    }

    /// The first anomaly of each kind of a finding that explains later findings with this basis.
    fn causes<'found>(&self, finding: &'found Finding, basis: Basis) -> impl Iterator<Item = &'found Anomaly> {
        let info = self.info(finding);
        finding.anomalies.iter().filter(move |group| info.is_some_and(|info| explains(info, group, basis))).map(|group| &group.first)
    }

    /// Between a gap in the log and the revision that shows it, correct responses differ from the log.
    fn blame_unnoticed_gap(&self, finding: &mut Finding) {
        let (Some(from), Some(until)) = (self.end.log.first_missing, self.end.log.gap_noticed_at) else { return };
        let is_within = |anomaly: &Anomaly| anomaly.revision.is_some_and(|revision| (from..until).contains(&revision));
        for group in finding.anomalies.iter_mut().filter(|group| is_within(&group.first) && is_within(&group.last)) {
            blame_group(group, &Cause::MissingRevision);
        }
    }

    /// A response with a revision that never existed makes every later one look old: findings that compared with it are marked
    /// as its consequences, and it comes first.
    fn blame_invention(&self, findings: &mut [Finding]) {
        let first =
            findings.iter().flat_map(|finding| self.causes(finding, Basis::EarlierResponses)).min_by(|one, other| by_time(one, other));
        let Some((Some(since), Some(revision))) = first.map(|first| (first.at_seconds, first.revision)) else { return };
        for finding in findings.iter_mut() {
            let Some(info) = self.info(finding).filter(|info| info.basis == Basis::EarlierResponses) else { continue };
            let is_other = |group: &AnomalyGroup| !explains(info, group, Basis::EarlierResponses);
            finding.anomalies.sort_by_key(is_other);
            for group in finding.anomalies.iter_mut().filter(|group| is_other(group) && group.first.at_seconds >= Some(since)) {
                blame_group(group, &Cause::InventedRevision { revision });
            }
        }
        // Root causes stay in front of it.
        let roots = findings.iter().take_while(|finding| self.basis(finding) == Some(Basis::Deliveries)).count();
        findings[roots..].sort_by_key(|finding| self.causes(finding, Basis::EarlierResponses).next().is_none());
    }

    /// After a fault that etcd does not promise to survive, anomalies are consequences of the fault and not violations.
    fn blame_unsurvivable_fault(&self, finding: &mut Finding) {
        let Some(fault) = self.end.faults.iter().find(|fault| !fault.survivable) else { return };
        let since = ticketcd_history::seconds(fault.from);
        for group in finding.anomalies.iter_mut().filter(|group| group.first.at_seconds.is_none_or(|at| at >= since)) {
            group.set_cause(Some(Cause::UnsurvivableFault { fault: fault.name.clone() }));
        }
        if has_only_consequences(finding) {
            finding.verdict = Verdict::Unknown;
            finding.reason = Some(format!("The findings came after a fault that etcd does not promise to survive: {}.", fault.name));
        }
    }

    /// A finding based on a file that was changed after the run is not evidence: every check depends on `run.json`, and the
    /// log checks on the members' logs.
    fn distrust(&self, finding: &mut Finding) {
        let reads_logs = self.basis(finding) == Some(Basis::MemberLogs);
        let changed = self.flaws.iter().find_map(|flaw| match flaw {
            RecordFlaw::FileChanged { name } => Some(name.as_str()).filter(|name| *name == RUN_INFO || reads_logs),
            _ => None,
        });
        let Some(changed) = changed else { return };
        blame(finding, Revision::MIN, &Cause::ChangedFile { file: changed.to_owned() });
        finding.verdict = Verdict::Unknown;
        finding.reason = Some(format!("{changed} was changed after the run, so findings based on it are not evidence."));
    }

    /// A history with duplicated or missing calls is not what a run recorded: it supports neither a violation nor a pass.
    fn distrust_calls(&self, finding: &mut Finding) {
        if self.flaws.iter().any(|flaw| matches!(flaw, RecordFlaw::Calls { .. })) {
            blame(finding, Revision::MIN, &Cause::FlawedHistory);
            finding.verdict = Verdict::Unknown;
            finding.reason = Some("Calls are duplicated or missing in the history.".to_owned());
        }
    }

    /// The last requests of a lost driver may have been applied, and are not in the history. What the responses that are there
    /// contradict stays a violation, and so does what the members show by themselves.
    fn distrust_without_driver(&self, finding: &mut Finding) {
        if matches!(self.basis(finding), Some(Basis::Deliveries | Basis::EarlierResponses | Basis::MemberLogs)) {
            return;
        }
        let lost = self.flaws.iter().find_map(|flaw| if let RecordFlaw::DriverLost { driver, .. } = flaw { Some(driver) } else { None });
        let Some(driver) = lost else { return };
        blame(finding, Revision::MIN, &Cause::LostDriver { driver: driver.clone() });
        finding.verdict = Verdict::Unknown;
        finding.reason = Some(format!("It needs every request, and the last ones of driver {driver} are missing."));
    }

    fn name_drivers(&self, finding: &mut Finding) {
        for anomaly in finding.anomalies.iter_mut().flat_map(AnomalyGroup::shown_mut) {
            anomaly.explanation.extend(drivers_of_orders(self.end.info, &anomaly.orders));
        }
    }
}

fn kind(info: &CheckInfo, group: &AnomalyGroup) -> Option<&'static AnomalyKind> {
    info.kinds.iter().find(|kind| kind.name == group.kind).copied()
}

fn explains(info: &CheckInfo, group: &AnomalyGroup, basis: Basis) -> bool {
    kind(info, group).is_some_and(|kind| kind.explains == Some(basis))
}

/// Marks anomalies as consequences of a cause, unless they occurred before it or have one already.
fn blame(finding: &mut Finding, from: Revision, cause: &Cause) {
    let later = |group: &&mut AnomalyGroup| group.first.revision.is_none_or(|revision| revision >= from);
    for group in finding.anomalies.iter_mut().filter(later) {
        blame_group(group, cause);
    }
}

/// A group keeps the first cause that was found for it.
fn blame_group(group: &mut AnomalyGroup, cause: &Cause) {
    if group.cause.is_none() {
        group.set_cause(Some(cause.clone()));
    }
}

/// Whether everything that was found is a consequence.
fn has_only_consequences(finding: &Finding) -> bool {
    finding.verdict == Verdict::Violation && finding.is_consequence()
}

/// A pass is not certain any more.
fn doubt(finding: &mut Finding, reason: String) {
    finding.verdict = finding.verdict.max(Verdict::Unknown);
    remark(finding, reason);
}

/// Adds a sentence to the reason.
fn remark(finding: &mut Finding, sentence: String) {
    finding.reason = Some(finding.reason.take().into_iter().chain([sentence]).join(" "));
}
