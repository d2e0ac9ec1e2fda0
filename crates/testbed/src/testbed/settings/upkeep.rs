//! What etcd's flags make the members do by themselves: compactions, corruption checks and lease checkpoints.

use std::time::Duration;

use ticketcd_base::settings::units::Span;
use ticketcd_history::nanos;
use ticketcd_history::run_info::{LeaseCheckpoints, Retention};

use super::Cluster;
use crate::release::Version;

/// A fault cannot wait for many checks that are further apart.
const CORRUPTION_CHECK_PERIOD_MAX: Duration = Duration::from_secs(10);

/// From this release on, lease checkpoints are always written to disk (`shouldPersistCheckpoints` in `lease/lessor.go`).
const PERSISTS_CHECKPOINTS: Version = Version::new(3, 6, 0);

impl Cluster {
    /// Whether a flag makes the members compact without a request.
    pub fn compacts_by_itself(&self) -> bool {
        // A retention of zero, in any unit, turns it off whatever the mode is.
        self.flag::<String>("--auto-compaction-retention")
            .is_some_and(|retention| retention.contains(|digit: char| matches!(digit, '1'..='9')))
    }

    /// What those compactions keep, as `parseCompactionRetention` in etcd's `embed/etcd.go` reads it. `None` for a time such as `1h30m`.
    pub fn retention(&self) -> Option<Retention> {
        let retention = self.flag::<String>("--auto-compaction-retention").filter(|_| self.compacts_by_itself())?;
        let period = match (self.flag::<String>("--auto-compaction-mode").as_deref(), retention.parse::<u32>()) {
            (Some("revision"), revisions) => return revisions.ok().map(Retention::Revisions),
            (_, Ok(hours)) => Duration::from_hours(hours.into()),
            (_, Err(_)) => retention.parse::<Span>().ok()?.0,
        };
        Some(Retention::PeriodNanos(nanos(period)))
    }

    /// How often the leader compares the members' hashes, if a run can wait for that. With the initial check, a corrupted member would
    /// refuse to start instead.
    pub fn corruption_check_period(&self) -> Option<Duration> {
        let Span(period) = self.flag("--corrupt-check-time")?;
        (!period.is_zero() && period <= CORRUPTION_CHECK_PERIOD_MAX && self.gate("InitialCorruptCheck") != Some(true)).then_some(period)
    }

    /// Set if lease checkpoints survive a restart of members that run this version or a later one.
    pub fn lease_checkpoints(&self, version: &str) -> Option<LeaseCheckpoints> {
        let is_on = |gate| self.gate(gate) == Some(true);
        let persists = is_on("LeaseCheckpointPersist") || Version::reported(version).is_some_and(|release| release >= PERSISTS_CHECKPOINTS);
        let election_timeout_nanos = nanos(self.effective_election_timeout().0);
        (is_on("LeaseCheckpoint") && persists).then_some(LeaseCheckpoints { election_timeout_nanos })
    }

    /// The value that the flags give a feature gate.
    pub fn gate(&self, name: &str) -> Option<bool> {
        last_switch(self.flag::<String>("--feature-gates")?.split(','), name)
    }

    /// The value that the flags give a boolean flag, such as `--pre-vote`.
    pub fn switch(&self, flag: &str) -> Option<bool> {
        last_switch(self.flags_by_new_names().iter().map(String::as_str), flag)
    }
}

/// The value of the last `NAME` or `NAME=VALUE`, read as Go reads a boolean.
fn last_switch<'a>(switches: impl DoubleEndedIterator<Item = &'a str>, name: &str) -> Option<bool> {
    let mut values = switches.map(|switch| switch.split_once('=').unwrap_or((switch, "true")));
    values.rfind(|(found, _)| *found == name).map(|(_, value)| value.starts_with(['t', 'T', '1']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(flags: &str) -> Cluster {
        Cluster { flags: flags.split(' ').map(str::to_owned).collect(), ..Cluster::default() }
    }

    #[test]
    fn a_plain_retention_is_hours_or_revisions() {
        let retention = |flags| cluster(flags).retention();
        assert_eq!(retention("--auto-compaction-retention=2"), Some(Retention::PeriodNanos(7_200_000_000_000)));
        assert_eq!(retention("--auto-compaction-retention=5m"), Some(Retention::PeriodNanos(300_000_000_000)));
        assert_eq!(retention("--auto-compaction-retention=2 --auto-compaction-mode=revision"), Some(Retention::Revisions(2)));
        assert_eq!(retention("--auto-compaction-retention=0"), None);
    }

    #[test]
    fn old_releases_keep_checkpoints_only_on_request() {
        let keeps = |flags, version| cluster(flags).lease_checkpoints(version).is_some();
        assert_eq!(["3.5.37", "3.6.0"].map(|version| keeps("--experimental-enable-lease-checkpoint", version)), [false, true]);
        assert!(keeps("--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true", "3.5.37"));
        assert!(!keeps("--feature-gates=LeaseCheckpoint=false", "3.7.5"));
    }
}
