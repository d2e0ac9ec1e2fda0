//! Finds the [`Cause`] of each anomaly that is a consequence of something else. Whether the anomaly then counts against the run is decided
//! later, together with the waivers.

use super::follow_on::Triggers;
use crate::core::anomalies::{add_faults_in_force, by_time};
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::cause::Cause;
use crate::core::check::{Basis, CheckInfo, End};
use crate::core::shared_cluster::{SharedMeaning, SharedScope};
use crate::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use crate::explain::drivers_of_orders;
use ticketcd_history::Revision;
use ticketcd_history::integrity::RecordFlaw;

/// The file that every check depends on.
const RUN_INFO: &str = "run.json";

/// Everything that a finding can be a consequence of. To *blame* something means to set it as the cause of an anomaly.
pub(super) struct Consequences<'run> {
    /// Every check that ran.
    pub(super) checks: &'run [&'static CheckInfo],
    /// What is known when the record ends.
    pub(super) end: &'run End<'run>,
    pub(super) flaws: &'run [RecordFlaw],
}

impl Consequences<'_> {
    /// Adjusts the findings for a shared cluster. Anomalies that another client may have caused are still reported, but make the verdict
    /// unknown instead of a violation. Removes the findings of checks that are not possible there, and returns those checks.
    pub(super) fn allow_for_other_clients(&self, findings: &mut Vec<Finding>) -> Vec<&'static CheckInfo> {
        let mut left_out = Vec::new();
        findings.retain(|finding| {
            // A check that panicked is never left out.
            let is_empty = finding.verdict == Verdict::Unknown && finding.anomalies.is_empty() && !finding.has_internal_error();
            let impossible = self.check_of(finding).filter(|info| is_empty && matches!(info.if_shared, SharedScope::NotPossible(_)));
            left_out.extend(impossible);
            impossible.is_none()
        });
        // The first write under the prefix that no recorded request explains.
        let writes = findings.iter().flat_map(|finding| self.root_causes(finding, Basis::OwnKeys));
        let first_foreign_write =
            writes.filter_map(|write| Some((write.revision?, write.keys.join(", ")))).min_by_key(|(revision, _)| *revision);
        for finding in findings {
            let Some(info) = self.check_of(finding) else { continue };
            for group in &mut finding.anomalies {
                if let Some(kind) = kind_of(info, group)
                    && let SharedMeaning::Ambiguous { cause } = kind.if_shared
                {
                    let action = match self.lost_driver() {
                        Some(driver) if kind.needs_every_request => format!("the loss of driver {driver}, or of {cause}"),
                        _ => cause.to_owned(),
                    };
                    blame_group(group, &Cause::OtherClient { action });
                }
            }
            if let (Basis::OwnKeys, Some((revision, keys))) = (info.basis, &first_foreign_write) {
                // A lost driver's last writes are not recorded, so they look exactly like another client's writes.
                let (cause, who) = match self.lost_driver() {
                    Some(driver) => (Cause::LostDriver { driver: driver.clone() }, format!("The lost driver {driver} or another client")),
                    None => (Cause::ForeignWrite { revision: *revision }, "Another client".to_owned()),
                };
                blame_from_revision(finding, *revision, &cause);
                downgrade_pass(finding, format!("{who} wrote under the prefix: {keys}, at revision {revision}."));
            }
            if let (Basis::Log | Basis::OwnKeys | Basis::Audits, Some(keys @ 1..)) = (info.basis, self.end.log.keys_before) {
                blame_from_revision(finding, Revision::MIN, &Cause::EarlierKeys);
                let keys = if keys == 1 { "1 key was".to_owned() } else { format!("{keys} keys were") };
                downgrade_pass(finding, format!("{keys} under the prefix before the run, and the record does not contain their history."));
            }
            if matches!(info.basis, Basis::Log | Basis::OwnKeys) {
                self.blame_unnoticed_gap(finding);
            }
            if has_only_consequences(finding) {
                finding.verdict = Verdict::Unknown;
            }
            match (info.if_shared, self.end.info.prefix.as_str()) {
                (SharedScope::WithinPrefix(_), "") => finding.add_reason("Checked from the beginning of the run on.".to_owned()),
                (SharedScope::WithinPrefix(_), prefix) => finding.add_reason(format!("Checked within the prefix {prefix}.")),
                _ => {}
            }
        }
        left_out
    }

    /// Adjusts the findings for a user's program, which may have bypassed the recording proxy or sent requests that the proxy does not
    /// know. Anomalies that such a request could explain make the verdict unknown instead of a violation.
    pub(super) fn allow_for_unrecorded_requests(&self, findings: &mut [Finding]) {
        let writes = findings.iter().flat_map(|finding| self.root_causes(finding, Basis::OwnKeys));
        let first_write = writes.filter_map(|write| write.revision).min();
        for finding in findings {
            let Some(info) = self.check_of(finding) else { continue };
            for group in finding.anomalies.iter_mut().filter(|group| kind_of(info, group).is_some_and(|kind| kind.needs_every_request)) {
                blame_group(group, &Cause::UnrecordedRequest { revision: None });
            }
            if let (Basis::OwnKeys, Some(revision)) = (info.basis, first_write) {
                blame_from_revision(finding, revision, &Cause::UnrecordedRequest { revision: Some(revision) });
            }
            if has_only_consequences(finding) {
                finding.verdict = Verdict::Unknown;
                finding.add_reason("A request may have bypassed the proxy, or be of a kind that it does not record.".to_owned());
            }
        }
    }

    /// Gives each consequence its cause and its known bug, adds the faults in force, and moves root causes to the front.
    pub(super) fn assign_causes(&self, findings: &mut [Finding], triggers: &Triggers) {
        // A group keeps the first cause that it is given, so the most fundamental cause, a divergence, comes first.
        let log = self.end.log;
        let causes = [
            log.diverged_from.map(|revision| (revision, Cause::Divergence { revision })),
            log.partial_from.map(|revision| (revision, Cause::SplitRevision { revision })),
            log.late_from.map(|revision| (revision, Cause::SkippedRevision { revision })),
        ];
        for (from, cause) in causes.into_iter().flatten() {
            // A broken rule of Raft or the WAL can make the members' data differ, but never follows from that.
            let others = findings.iter_mut().filter(|finding| !matches!(self.basis_of(finding), Some(Basis::Deliveries | Basis::Protocol)));
            others.for_each(|finding| blame_from_revision(finding, from, &cause));
        }
        self.blame_invented_revision(findings);
        for finding in findings.iter_mut() {
            finding
                .anomalies
                .iter_mut()
                .flat_map(AnomalyGroup::shown_mut)
                .for_each(|anomaly| add_faults_in_force(anomaly, self.end.faults));
            self.blame_unsurvivable_fault(finding);
            self.blame_changed_file(finding);
            self.blame_flawed_history(finding);
            self.blame_lost_driver(finding);
            self.add_drivers_to_explanations(finding);
            // The known bugs are etcd's, so they cannot explain an anomaly of another store.
            if self.end.info.etcd.release().is_none() {
                finding.anomalies.iter_mut().for_each(|group| group.known_bug = None);
            }
        }
        triggers.attribute(findings, self.end.info, self.checks);
    }

    fn check_of(&self, finding: &Finding) -> Option<&'static CheckInfo> {
        self.checks.iter().find(|info| info.name == finding.name).copied()
    }

    fn basis_of(&self, finding: &Finding) -> Option<Basis> {
        self.check_of(finding).map(|info| info.basis)
    }

    /// The anomalies of `finding` that can explain later findings of checks with this `basis`. Only the first of each kind is returned.
    fn root_causes<'found>(&self, finding: &'found Finding, basis: Basis) -> impl Iterator<Item = &'found Anomaly> {
        let info = self.check_of(finding);
        finding.anomalies.iter().filter(move |group| info.is_some_and(|info| explains(info, group, basis))).map(|group| &group.first)
    }

    /// Blames a missing revision for anomalies between a gap in the log and the revision at which the gap was noticed. In that range,
    /// correct responses differ from the log.
    fn blame_unnoticed_gap(&self, finding: &mut Finding) {
        let (Some(from), Some(until)) = (self.end.log.first_missing, self.end.log.gap_noticed_at) else { return };
        let is_within = |anomaly: &Anomaly| anomaly.revision.is_some_and(|revision| (from..until).contains(&revision));
        for group in finding.anomalies.iter_mut().filter(|group| is_within(&group.first) && is_within(&group.last)) {
            blame_group(group, &Cause::MissingRevision);
        }
    }

    /// A response with a revision that never existed makes every later response look stale. This blames the first such response for the
    /// later anomalies of checks that compare responses, and moves its finding in front of theirs.
    fn blame_invented_revision(&self, findings: &mut [Finding]) {
        let first =
            findings.iter().flat_map(|finding| self.root_causes(finding, Basis::EarlierResponses)).min_by(|one, other| by_time(one, other));
        let Some((Some(since), Some(revision))) = first.map(|first| (first.at_seconds, first.revision)) else { return };
        for finding in findings.iter_mut() {
            let Some(info) = self.check_of(finding).filter(|info| info.basis == Basis::EarlierResponses) else { continue };
            let is_other = |group: &AnomalyGroup| !explains(info, group, Basis::EarlierResponses);
            finding.anomalies.sort_by_key(is_other);
            for group in finding.anomalies.iter_mut().filter(|group| is_other(group) && group.first.at_seconds >= Some(since)) {
                blame_group(group, &Cause::InventedRevision { revision });
            }
        }
        // Findings about the collectors' deliveries are more fundamental, and stay at the front.
        let roots = findings.iter().take_while(|finding| self.basis_of(finding) == Some(Basis::Deliveries)).count();
        findings[roots..].sort_by_key(|finding| self.root_causes(finding, Basis::EarlierResponses).next().is_none());
    }

    /// Blames the first fault that etcd does not promise to survive for all anomalies after it. If there are no others, the verdict becomes
    /// unknown.
    fn blame_unsurvivable_fault(&self, finding: &mut Finding) {
        let Some(fault) = self.end.faults.iter().find(|fault| !fault.survivable) else { return };
        let since = ticketcd_history::seconds(fault.from);
        for group in finding.anomalies.iter_mut().filter(|group| group.first.at_seconds.is_none_or(|at| at >= since)) {
            group.set_cause(Some(Cause::UnsurvivableFault { fault: fault.name.clone() }));
        }
        if has_only_consequences(finding) {
            finding.verdict = Verdict::Unknown;
            finding.set_reason(format!("The findings came after a fault that etcd does not promise to survive: {}.", fault.name));
        }
    }

    /// Makes a finding unknown if it is based on a file that was changed after the run. Every check depends on `run.json`, and the check of
    /// the members' logs also depends on those logs.
    fn blame_changed_file(&self, finding: &mut Finding) {
        let reads_logs = self.basis_of(finding) == Some(Basis::MemberLogs);
        let changed = self.flaws.iter().find_map(|flaw| match flaw {
            RecordFlaw::FileChanged { name } => Some(name.as_str()).filter(|name| *name == RUN_INFO || reads_logs),
            _ => None,
        });
        let Some(changed) = changed else { return };
        blame_from_revision(finding, Revision::MIN, &Cause::ChangedFile { file: changed.to_owned() });
        finding.verdict = Verdict::Unknown;
        finding.set_reason(format!("{changed} was changed after the run, so findings based on it are not evidence."));
    }

    /// Makes a finding unknown if calls are duplicated or missing, because such a history supports neither a violation nor a pass.
    fn blame_flawed_history(&self, finding: &mut Finding) {
        if self.flaws.iter().any(|flaw| matches!(flaw, RecordFlaw::Calls { .. })) {
            blame_from_revision(finding, Revision::MIN, &Cause::FlawedHistory);
            finding.verdict = Verdict::Unknown;
            finding.set_reason("Calls are duplicated or missing in the history.".to_owned());
        }
    }

    fn lost_driver(&self) -> Option<&String> {
        self.flaws.iter().find_map(|flaw| if let RecordFlaw::DriverLost { driver, .. } = flaw { Some(driver) } else { None })
    }

    /// Withdraws a pass if a load driver was lost, because its last requests may have been applied but are not in the history. It also
    /// blames the loss for every anomaly that such a request might excuse. Checks that rely only on the members or on recorded responses
    /// are not affected.
    fn blame_lost_driver(&self, finding: &mut Finding) {
        let Some((driver, info)) = self.lost_driver().zip(self.check_of(finding)) else { return };
        if matches!(info.basis, Basis::Deliveries | Basis::EarlierResponses | Basis::MemberLogs | Basis::Protocol) {
            return;
        }
        let is_proof = |kind: &AnomalyKind| kind.is_proved_by_data || kind.shows == Some(Symptom::MembersDiffer);
        let stands = |group: &AnomalyGroup| kind_of(info, group).is_some_and(is_proof);
        for group in finding.anomalies.iter_mut().filter(|group| !stands(group)) {
            blame_group(group, &Cause::LostDriver { driver: driver.clone() });
        }
        if !finding.anomalies.iter().any(|group| stands(group) && group.cause.as_ref().is_none_or(Cause::is_violation)) {
            finding.verdict = Verdict::Unknown;
            finding.set_reason(format!("The last requests of driver {driver} are missing from the record."));
        }
    }

    /// Adds a sentence to each anomaly that says which load drivers placed its orders.
    fn add_drivers_to_explanations(&self, finding: &mut Finding) {
        for anomaly in finding.anomalies.iter_mut().flat_map(AnomalyGroup::shown_mut) {
            anomaly.explanation.extend(drivers_of_orders(self.end.info, &anomaly.orders));
        }
    }
}

/// The declaration of a group's kind of anomaly.
fn kind_of(info: &CheckInfo, group: &AnomalyGroup) -> Option<&'static AnomalyKind> {
    info.kinds.iter().find(|kind| kind.name == group.kind).copied()
}

/// Whether the anomalies of `group` explain later findings of checks with this `basis`.
fn explains(info: &CheckInfo, group: &AnomalyGroup, basis: Basis) -> bool {
    kind_of(info, group).is_some_and(|kind| kind.explains == Some(basis))
}

/// Gives `cause` to each group of anomalies that has no cause yet, unless the group began before revision `from`.
fn blame_from_revision(finding: &mut Finding, from: Revision, cause: &Cause) {
    let later = |group: &&mut AnomalyGroup| group.first.revision.is_none_or(|revision| revision >= from);
    for group in finding.anomalies.iter_mut().filter(later) {
        blame_group(group, cause);
    }
}

/// Gives `cause` to a group, unless it already has one.
fn blame_group(group: &mut AnomalyGroup, cause: &Cause) {
    if group.cause.is_none() {
        group.set_cause(Some(cause.clone()));
    }
}

/// Whether a finding is a violation although all of its anomalies are consequences.
fn has_only_consequences(finding: &Finding) -> bool {
    finding.verdict == Verdict::Violation && finding.is_consequence()
}

/// Turns a pass into unknown, and adds `reason` to the finding whatever its verdict.
fn downgrade_pass(finding: &mut Finding, reason: String) {
    finding.verdict = finding.verdict.max(Verdict::Unknown);
    finding.add_reason(reason);
}
