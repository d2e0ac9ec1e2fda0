//! What the checks found, and the warnings about a user's program.

use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use ticketcd_judge::etcd::protocol::walkthrough::Walkthrough;
use ticketcd_judge::etcd::serializable::{self, READS_JUDGED, READS_STALE};
use ticketcd_judge::not_checked::NotChecked;
use ticketcd_judge::program::{WARNINGS, kinds};

use super::Facts;
use crate::deciding::blame::Blame;
use crate::deciding::blame::Cause;
use crate::deciding::program::ProgramResult;
use crate::deciding::result::kind_of;
use crate::deciding::waivers::{self, WaiverState};
use crate::numbers::{count, counted};
use crate::table::Outcome;
use ticketcd_judge::checks::is_of_shop;

/// A check that ran.
pub(crate) struct Check<'run> {
    pub(crate) finding: &'run Finding,
    pub(crate) outcome: Outcome,
    /// The known bugs under which the scenario waives all that it found, if it does.
    pub(crate) waived_as: Option<String>,
}

/// A kind of unsafe behaviour of a user's program.
pub(crate) struct Warning<'run> {
    pub(crate) group: &'run AnomalyGroup,
    pub(crate) kind: Option<&'static AnomalyKind>,
    /// The instance that explains it.
    pub(crate) example: &'run Anomaly,
    /// Whether it is a lost update that another warning, or a violation of the shop's rules, explains already.
    pub(crate) is_explained_elsewhere: bool,
}

impl Warning<'_> {
    /// What to do about it.
    pub(crate) fn fix(&self) -> &'static str {
        self.kind.map_or("", |kind| kind.details)
    }
}

impl<'run> Facts<'run> {
    pub(crate) fn findings(self) -> &'run [Finding] {
        &self.result.checks
    }

    pub(crate) fn checks(self) -> Vec<Check<'run>> {
        let known = &self.result.known;
        let check = |finding: &'run Finding| Check {
            finding,
            outcome: waivers::outcome(finding, known),
            waived_as: waivers::is_waived(known, finding).then(|| waivers::waived_issues(known, finding).join(", ")),
        };
        self.result.checks.iter().map(check).collect()
    }

    /// What a kind of anomaly means. For a rule of the shop, that includes how to mend the shop, unless etcd has broken the rule for it.
    pub(crate) fn meaning_with_advice(self, finding: &Finding, group: &AnomalyGroup) -> String {
        let Some(kind) = kind_of(finding, group) else { return String::new() };
        let would_blame_shop = is_of_shop(&finding.name) && !matches!(Blame::of(self.result), Blame::Shop { .. });
        if would_blame_shop { kind.meaning.to_owned() } else { kind.in_full() }
    }

    /// The checks that had nothing to examine.
    pub(crate) fn not_checked(self) -> &'run [NotChecked] {
        &self.result.coverage.not_checked
    }

    pub(crate) fn has_waived_violation(self) -> bool {
        self.result.known.iter().any(|waiver| waiver.state == WaiverState::Waived)
    }

    /// The file and the line of the log that shows a cause, relative to the run directory.
    pub(crate) fn log_location(self, cause: &Cause<'_>) -> Option<String> {
        cause.log_location(self.result)
    }

    /// How many reads were stale and allowed to be, if any was.
    pub fn stale_reads(self) -> Option<String> {
        let finding = self.result.finding(&serializable::CHECK).filter(|finding| finding.verdict == Verdict::Pass)?;
        let [stale, all] = [&READS_STALE, &READS_JUDGED].map(|reads| finding.count(reads).unwrap_or_default());
        let remark = finding.reason.as_deref().unwrap_or_default();
        (stale > 0).then(|| format!("{} of {} were stale. {remark}", count(stale), counted(all, "read")))
    }

    /// The Raft messages of one write and one election, where the protocol was recorded.
    pub fn walkthroughs(self) -> &'run [Walkthrough] {
        &self.result.walkthroughs
    }

    /// The parts of the verdict, where the load was a user's program.
    pub(crate) fn program(self) -> Option<&'run ProgramResult> {
        self.result.program.as_ref()
    }

    pub(crate) fn warnings(self) -> Vec<Warning<'run>> {
        let groups = self.program().map_or(&[][..], |program| &program.warnings);
        let warning = |group: &'run AnomalyGroup| {
            let is_lost_update = group.is(&kinds::LOST_UPDATE);
            // The first lost update is often a harmless race at start-up, so the key that lost the most stands for that kind.
            let example = if is_lost_update { &group.worst } else { &group.first };
            let is_stale_write = |other: &AnomalyGroup| other.is(&kinds::STALE_HOLDER) && other.first.revision == example.revision;
            let is_violation = self.findings().iter().flat_map(|finding| &finding.anomalies).any(|other| other.kind == group.kind);
            Warning {
                group,
                kind: WARNINGS.into_iter().find(|kind| group.is(kind)),
                example,
                is_explained_elsewhere: is_lost_update && (is_violation || groups.iter().any(is_stale_write)),
            }
        };
        groups.iter().map(warning).collect()
    }
}
