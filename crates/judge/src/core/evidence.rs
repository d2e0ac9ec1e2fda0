//! Typed access to findings. They store the names of checks, anomalies and evidence as text, so that the results of any version open.

use ticketcd_history::names::CheckName;

use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::CheckInfo;
use crate::core::verdict::{AnomalyGroup, Finding};

/// A count in the evidence of a check. A check declares those that others rely on.
#[derive(Debug)]
pub struct Evidence {
    pub check: &'static CheckInfo,
    /// Its name, as in results: `acknowledged`.
    pub name: &'static str,
}

impl Evidence {
    pub const fn new(check: &'static CheckInfo, name: &'static str) -> Self {
        Self { check, name }
    }

    /// `None` if its check did not run, or did not count it.
    pub fn count_in(&self, findings: &[Finding]) -> Option<u64> {
        findings.iter().find_map(|finding| finding.count(self))
    }
}

impl Finding {
    pub fn check(&self) -> CheckName {
        self.name.as_str().into()
    }

    pub fn is(&self, check: &CheckInfo) -> bool {
        self.name == check.name
    }

    /// `None` for the evidence of another check.
    pub fn count(&self, evidence: &Evidence) -> Option<u64> {
        self.evidence.get(evidence.name).copied().filter(|_| self.is(evidence.check))
    }
}

impl AnomalyGroup {
    pub fn is(&self, kind: &AnomalyKind) -> bool {
        self.kind == kind.name
    }
}
