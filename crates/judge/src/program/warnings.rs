//! Collects the warnings about a program, and sets aside those that its scenario accepts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Conclusion;
use super::unchecked::{NotChecked, NotCheckedCause, Unchecked};
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::FaultWindow;
use crate::core::verdict::Anomaly;
use ticketcd_history::Nanos;

/// A kind of warning that is harmless for some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// The kind of warning, such as `applied_twice`.
    pub warning: String,
    /// What all keys of the warning begin with; if it is empty, any keys.
    #[serde(default)]
    pub prefix: String,
    /// Why it is harmless. Every report repeats this.
    pub reason: String,
}

impl Acceptance {
    /// Whether this acceptance applies to a warning of `kind` about these keys.
    fn covers(&self, kind: &AnomalyKind, keys: &[String]) -> bool {
        let has_prefix = !keys.is_empty() && keys.iter().all(|key| key.starts_with(&self.prefix));
        self.warning == kind.name && (has_prefix || self.prefix.is_empty())
    }
}

#[derive(Default)]
pub(super) struct Warnings {
    found: Anomalies,
    /// Each acceptance, and how many warnings it has covered.
    accepted: Vec<(Acceptance, u64)>,
    not_checked: Vec<NotChecked>,
}

impl Warnings {
    pub(super) fn accepting(accepted: &[Acceptance]) -> Self {
        Self { accepted: accepted.iter().map(|acceptance| (acceptance.clone(), 0)).collect(), ..Self::default() }
    }

    /// Adds a warning. If the scenario accepts it, it is only counted.
    pub(super) fn add(&mut self, kind: &'static AnomalyKind, at: Nanos, warning: Anomaly) {
        match self.accepted.iter_mut().find(|(acceptance, _)| acceptance.covers(kind, &warning.keys)) {
            Some((_, count)) => *count += 1,
            None => self.found.add(kind, at, warning),
        }
    }

    /// Records why a kind of warning could not have been raised. Does nothing if `reason` is `None`.
    pub(super) fn mark_unchecked(&mut self, kind: &AnomalyKind, reason: Option<Unchecked>) {
        self.not_checked.extend(reason.map(|reason| reason.for_warning(kind)));
    }

    /// Returns everything but the swimlanes. A kind of warning that was raised is not listed as unchecked.
    pub(super) fn into_conclusion(self, faults: &[FaultWindow]) -> Conclusion {
        let Self { found, accepted, mut not_checked } = self;
        let found = found.into_warnings(faults);
        // An accepted warning shows that its kind was provoked, but missing evidence may still hide one that is not accepted.
        not_checked.retain(|kind| {
            let was_accepted = accepted.iter().any(|(acceptance, count)| acceptance.warning == kind.warning && *count > 0);
            found.iter().all(|group| group.kind != kind.warning) && (!was_accepted || kind.cause == NotCheckedCause::MissingEvidence)
        });
        Conclusion { warnings: found, accepted, not_checked, swimlanes: Vec::new() }
    }
}
