//! The time, the memory and the disk space that a run is expected to need, for `--dry-run`.

use std::path::Path;

use ticketcd_base::terminal::Screen;
use ticketcd_history::shortage::Shortage;
use ticketcd_report::numbers::{MIB, count};

use super::room::{Room, has_local_members};
use super::spare_memory;
use crate::scenario::{ASSUMED_RATE, RunTime, Scenario, Volume};

/// A database is larger than its content, because its pages are not full.
const DATABASE_PER_BYTE: f64 = 1.25;
/// A member maps its database into memory, and holds an index and its recent Raft entries.
const MEMBER_MEMORY_MIN: f64 = 64.0 * MIB;
const MEMBER_MEMORY_PER_BYTE: f64 = 2.0;
/// A member starts with two WAL segments. It keeps five, and all that were written since its last snapshot.
const WAL_MIN: f64 = 128e6;
const WAL_KEPT: f64 = 320e6;
const ENTRIES_PER_SNAPSHOT: f64 = 10_000.0;
/// A client with its requests in flight. The 3,000 buyers of `concert` add about 50 MiB to what its checks need.
const MEMORY_PER_CLIENT: f64 = 18_000.0;

/// What a run is expected to need. All sizes are in bytes.
#[derive(Clone, Debug)]
pub struct Estimate {
    time: RunTime,
    volume: Volume,
    is_rate_assumed: bool,
    /// What ticketcd itself needs.
    memory: f64,
    /// What all members on this machine need together.
    members_memory: f64,
    members_disk: f64,
    /// What the run keeps free for the audit.
    spare_memory: f64,
    /// The members' quota, if their database would outgrow it.
    exceeded_quota: Option<f64>,
}

impl Estimate {
    /// Estimates a run of the scenario's workload.
    pub fn of(scenario: &Scenario) -> Self {
        let Scenario { load, cluster, .. } = scenario;
        let rate = scenario.fixed_rate().unwrap_or(ASSUMED_RATE);
        let (volume, bytes) = (scenario.volume(rate, load.warm_up.0 + scenario.expected_duration(rate)), scenario.estimated_space().bytes);
        let interval = load.housekeeping.compact_every.0;
        let uncompacted = bytes.added_by(rate * interval.as_secs_f64() + f64::from(load.housekeeping.keep_revisions));
        let kept = if interval.is_zero() { volume.written_bytes } else { (volume.live_bytes() + uncompacted).min(volume.written_bytes) };
        let snapshot = cluster.snapshot.as_ref().and_then(|path| path.metadata().ok()).map_or(0, |file| file.len());
        let (database, quota) = (snapshot as f64 + kept * DATABASE_PER_BYTE, cluster.quota_bytes() as f64);
        let wal = WAL_MIN + (bytes.initial + WAL_KEPT.max(bytes.added_by(ENTRIES_PER_SNAPSHOT))).min(volume.written_bytes);
        let members = if has_local_members(scenario) { volume.members } else { 0.0 };
        Self {
            time: scenario.run_time(),
            volume,
            memory: volume.checking_memory() + f64::from(load.concurrency()) * MEMORY_PER_CLIENT,
            is_rate_assumed: scenario.fixed_rate().is_none(),
            members_memory: members * (MEMBER_MEMORY_MIN + database.min(quota) * MEMBER_MEMORY_PER_BYTE),
            members_disk: members * (database.min(quota) + wal),
            spare_memory: spare_memory(&volume, members),
            exceeded_quota: (database > quota && !cluster.exists() && !cluster.compacts_by_itself()).then_some(quota),
        }
    }

    /// The members' files are gone when the checks write theirs.
    fn temporary_bytes(&self) -> f64 {
        self.members_disk.max(self.volume.temporary_bytes())
    }

    /// The lines of the plan, with a warning for whatever would end the load early. `directory` is the run directory, if it was chosen.
    pub fn render(&self, directory: Option<&Path>, screen: Screen) -> String {
        let (memory, history) = (self.memory, self.volume.history_bytes());
        let members = if self.members_memory > 0.0 { format!(" and {} for the members", size(self.members_memory)) } else { String::new() };
        let mut lines = vec![
            format!("time: {}", self.time),
            format!("memory: {} for ticketcd{members}", size(memory)),
            format!("disk: {} for the history and {} for temporary files", size(history), size(self.temporary_bytes())),
        ];
        lines.extend(self.is_rate_assumed.then(|| format!("assuming {} operations per second", count(ASSUMED_RATE as u64))));
        lines.extend(self.exceeded_quota.map(|quota| {
            format!(
                "The database may reach its quota of {}. To avoid that, compact more often (load.housekeeping.compact_every), or raise \
                 --quota-backend-bytes.",
                size(quota)
            )
        }));
        let room = Room::measure(directory.and_then(|path| path.ancestors().find(|path| path.exists())).unwrap_or(Path::new(".")));
        let shortages =
            [room.memory_shortage(memory + self.members_memory + self.spare_memory), room.disk_shortage(history, self.temporary_bytes())];
        lines.extend(shortages.iter().flatten().filter_map(warning));
        let leads = ["Estimates"].into_iter().chain(std::iter::repeat(""));
        leads.zip(lines).map(|(lead, line)| screen.wrapped(&format!("{lead:<12}"), &line)).collect()
    }
}

fn warning(shortage: &Shortage) -> Option<String> {
    let (bytes, what) = match shortage {
        Shortage::Memory { available_bytes, .. } => (available_bytes, "memory"),
        Shortage::Disk { available_bytes, .. } => (available_bytes, "disk space"),
        Shortage::Budget { .. } | Shortage::CallNumbers => return None,
    };
    Some(format!("Only {} of {what} is available, so the load may be stopped early. {}", size(*bytes as f64), shortage.advice()))
}

/// A size with no more digits than an estimate deserves.
fn size(bytes: f64) -> String {
    match bytes / MIB {
        mib @ ..100.0 => format!("{} MiB", mib.ceil()),
        mib @ ..990.0 => format!("{} MiB", (mib / 10.0).round() * 10.0),
        mib @ ..10_240.0 => format!("{:.1} GiB", mib / 1_024.0),
        mib => format!("{} GiB", count((mib / 1_024.0).round() as u64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario;

    #[test]
    fn a_long_run_needs_more_disk_space_and_compaction_but_no_more_memory() {
        let estimate = |duration: &str, compaction: &str| {
            let settings = [format!("load.duration={duration}"), format!("load.housekeeping.compact_every={compaction}")];
            Estimate::of(&scenario::load("kv", &settings).unwrap())
        };
        let (hour, week) = (estimate("1h", "1m"), estimate("7d", "1m"));
        assert_eq!(hour.volume.checking_memory(), week.volume.checking_memory());
        assert!(week.volume.history_bytes() > 100.0 * hour.volume.history_bytes());
        assert!(week.exceeded_quota.is_none() && estimate("7d", "0s").exceeded_quota.is_some());
    }

    #[test]
    fn a_sale_needs_memory_for_its_tickets_and_little_for_the_orders_that_come_too_late() {
        let mib = |name: &str, settings: &[&str]| {
            let settings: Vec<String> = settings.iter().map(|setting| (*setting).to_owned()).collect();
            Estimate::of(&scenario::load(name, &settings).unwrap()).memory / MIB
        };
        // A concert takes under 200 MiB.
        assert!((150.0..250.0).contains(&mib("concert", &[])), "{}", mib("concert", &[]));
        let day = |stock: &str| mib("soak", &["load.duration=24h", "load.arrivals.poisson.rate=200", stock]);
        assert!(day("dataset.stock=10") < 1_600.0 && day("dataset.stock=1000000") > 8_000.0);
    }
}
