//! How long a maintenance step took, and what it achieved.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::fault::{FaultAction, FaultEffect, RecoveryStep};
use ticketcd_history::{Nanos, seconds};
use ticketcd_judge::explain::Explain;

use crate::numbers::{MIB, mebibytes};

/// What a maintenance step achieved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepResult {
    /// The total time of its successful requests, in seconds.
    pub seconds: f64,
    /// The largest database file among the members that it defragmented, before the step.
    pub database_before_mib: Option<f64>,
    /// The largest database file among those members after the step.
    pub database_after_mib: Option<f64>,
    /// What it achieved and what failed, in words.
    pub summary: String,
}

impl StepResult {
    /// The result of a fault with these actions and effects, if it is a maintenance step, or a corruption that etcd is to notice.
    pub(crate) fn of(actions: &[FaultAction], effects: &[FaultEffect]) -> Option<Self> {
        let first = actions.first()?;
        if !first.corrupts()
            && !matches!(first, FaultAction::Maintenance(_) | FaultAction::Recovery { step: RecoveryStep::SaveSnapshot, .. })
        {
            return None;
        }
        let (mut total, mut parts): (Nanos, Vec<String>) = (0, Vec::new());
        let (mut defragmented, mut before, mut after, mut is_disarmed) = (Vec::new(), None, None, false);
        for effect in effects {
            match *effect {
                FaultEffect::HistoryCompacted { revision, took, bytes_before, bytes_after } => {
                    total = total.saturating_add(took);
                    parts.push(format!("compacted at revision {revision} ({} in use)", change(bytes_before, bytes_after)));
                }
                FaultEffect::SnapshotSaved { took, .. } => {
                    total = total.saturating_add(took);
                    parts.push(effect.in_words());
                }
                FaultEffect::NothingToCompact | FaultEffect::CorruptionNoticed { .. } => parts.push(effect.in_words()),
                FaultEffect::Defragmented { member, took, bytes_before, bytes_after } => {
                    total = total.saturating_add(took);
                    defragmented.push(member.name());
                    (before, after) = (before.max(Some(bytes_before)), after.max(Some(bytes_after)));
                }
                FaultEffect::AlarmDisarmed { took } => (total, is_disarmed) = (total.saturating_add(took), true),
                _ => {}
            }
        }
        let sizes = before.zip(after).map(|(before, after)| change(before, after));
        parts.extend(sizes.map(|sizes| format!("defragmented {} (database {sizes})", defragmented.join(", "))));
        parts.extend(is_disarmed.then(|| "disarmed the alarm".to_owned()));
        let failures = actions.iter().filter(|action| matches!(action, FaultAction::MaintenanceFailed { .. }));
        let summary = parts.into_iter().chain(failures.map(FaultAction::in_words)).join("; ");
        Some(Self { seconds: seconds(total), database_before_mib: before.map(in_mib), database_after_mib: after.map(in_mib), summary })
    }
}

fn in_mib(bytes: u64) -> f64 {
    bytes as f64 / MIB
}

fn change(bytes_before: u64, bytes_after: u64) -> String {
    format!("{} → {}", mebibytes(in_mib(bytes_before)), mebibytes(in_mib(bytes_after)))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::fault::{DiskChange, MaintenanceStep};

    use super::*;
    use crate::measuring::windows::SECOND;

    #[test]
    fn a_recovery_adds_up_its_requests_and_reports_the_largest_database() {
        let defragmented = |member, before: u64, after: u64| FaultEffect::Defragmented {
            member: MemberIndex(member),
            took: SECOND,
            bytes_before: before << 20,
            bytes_after: after << 20,
        };
        let effects = [
            FaultEffect::HistoryCompacted { revision: 900, took: SECOND / 4, bytes_before: 60 << 20, bytes_after: 12 << 20 },
            defragmented(1, 64, 12),
            defragmented(0, 66, 11),
            FaultEffect::AlarmDisarmed { took: SECOND / 4 },
        ];
        let failed = FaultAction::MaintenanceFailed { step: MaintenanceStep::Defragment, detail: "m3 does not respond".to_owned() };
        let step = StepResult::of(&[FaultAction::Maintenance(MaintenanceStep::RecoverNospace), failed], &effects).unwrap();
        assert_eq!((step.seconds, step.database_before_mib, step.database_after_mib), (2.5, Some(66.0), Some(12.0)));
        let expected = "compacted at revision 900 (60 MiB → 12 MiB in use); defragmented m2, m1 (database 66 MiB → 12 MiB); \
                        disarmed the alarm; could not defragment: m3 does not respond";
        assert_eq!(step.summary, expected);
        assert_eq!(StepResult::of(&[], &effects), None);
    }

    #[test]
    fn a_corruption_reports_its_alarm() {
        let member = MemberIndex(1);
        let (action, effect) =
            (FaultAction::Disk { member, change: DiskChange::Corrupted }, FaultEffect::CorruptionNoticed { member, after: SECOND });
        assert!(StepResult::of(&[action], &[effect]).unwrap().summary.starts_with("the CORRUPT alarm was raised within 1"));
    }
}
