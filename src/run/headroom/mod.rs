//! Stops the load while there is still enough memory, disk space and time to reach a verdict.
//!
//! `tally` counts what the run has written, [`Volume`] turns that into what the audit and the checks will need, and `room` finds out
//! what the machine has left. `estimate` does the same before the run, for `--dry-run`.

mod estimate;
mod room;
mod tally;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::event::{Event, LoadStopped, Phase};
use ticketcd_history::nanos;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::shortage::Shortage;
use ticketcd_report::numbers::MIB;
use tokio_util::sync::CancellationToken;

pub use self::estimate::Estimate;
use self::room::{Room, has_local_members};
use self::tally::Tally;
use super::plan::RecordingPart;
use super::resources::Resources;
use crate::scenario::Volume;

const INTERVAL: Duration = Duration::from_millis(200);

/// The drain, the audits and the checks of a small run.
const FINISHING_TIME: Duration = Duration::from_secs(10);

/// The memory that must stay free while the members run. Each process needs more for the requests in flight and the audit's pages.
const SPARE_MEMORY_MIN: f64 = 16.0 * MIB;
const SPARE_MEMORY_PER_PROCESS_MIN: f64 = 8.0 * MIB;
const SPARE_MEMORY_PER_PROCESS_MAX: f64 = 96.0 * MIB;

/// The disk space for the reports and the rest of the logs, and for a member's next WAL segment and the next growth of its database.
const SPARE_DISK: f64 = 8.0 * MIB;
const SPARE_DISK_PER_MEMBER: f64 = 128.0 * MIB;

/// A client's calls are numbered with 32 bits.
const CALL_NUMBER_MAX: u32 = u32::MAX - 10_000_000;

/// Whether a run has shortened its load, and why.
#[derive(Clone, Default)]
pub(super) struct Shortened {
    pub(super) token: CancellationToken,
    reason: Arc<OnceLock<LoadStopped>>,
}

impl Shortened {
    pub(super) fn reason(&self) -> Option<LoadStopped> {
        self.reason.get().cloned()
    }

    /// Ends the load through `stop`, and leaves the rest of the run its usual time.
    pub(super) fn stop_load(&self, reason: LoadStopped, stop: &CancellationToken) {
        self.reason.get_or_init(|| reason);
        self.token.cancel();
        stop.cancel();
    }
}

/// Compares what a run will need with what is left, until its load is over.
pub(super) struct Headroom {
    tally: Tally,
    circumstances: Circumstances,
    directory: PathBuf,
    deadline: Option<Instant>,
    /// `None` before the first key is written, and once the load is over.
    next_look: Option<Instant>,
    shortened: Shortened,
    stop: CancellationToken,
}

/// What decides a run's needs, besides its volume.
#[derive(Clone, Copy)]
struct Circumstances {
    /// Whether the members use this machine's memory and temporary directory. They release both before the checks.
    has_local_members: bool,
    /// Whether a member may need a second copy of its database, to receive a snapshot or to defragment.
    copies_database: bool,
    /// A coordinator in a pod leaves the checks to the user's machine.
    is_checked_here: bool,
}

impl Headroom {
    pub(super) fn new(plan: RecordingPart<'_>, resources: &Resources, stop: CancellationToken) -> Self {
        let scenario = plan.scenario;
        Self {
            tally: Tally::new(scenario.cluster.members),
            circumstances: Circumstances {
                has_local_members: has_local_members(scenario),
                copies_database: !plan.faults.faults.is_empty() || !scenario.load.housekeeping.defragment_every.0.is_zero(),
                is_checked_here: resources.site.pod().is_none(),
            },
            directory: plan.directory.to_owned(),
            deadline: plan.budget.map(|budget| Instant::now() + budget.0),
            next_look: None,
            shortened: resources.shortened.clone(),
            stop,
        }
    }

    fn shortage(&self, now: Instant) -> Option<Shortage> {
        let history_bytes = RunDir::new(&self.directory).history().metadata().map_or(0, |file| file.len());
        let room = Room::measure(&self.directory);
        (self.circumstances.memory_shortage(&self.tally, &room))
            .or_else(|| self.circumstances.disk_shortage(&self.tally, history_bytes as f64, &room))
            .or_else(|| time_shortage(&self.tally.volume, self.deadline?.saturating_duration_since(now)))
            .or_else(|| (self.tally.call_number_max > CALL_NUMBER_MAX).then_some(Shortage::CallNumbers))
    }
}

impl Reader for Headroom {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.tally.observe(event);
        if let Event::Phase(began) = event {
            match began.phase {
                Phase::Seed | Phase::WarmUp | Phase::Measurement => self.next_look = Some(Instant::now()),
                Phase::LoadOver | Phase::Drain | Phase::Audit => self.next_look = None,
                Phase::Calibration | Phase::Recovery => {}
            }
        }
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        let now = Instant::now();
        if self.next_look.is_none_or(|next| now < next) || self.stop.is_cancelled() {
            return Ok(());
        }
        self.next_look = Some(now + INTERVAL);
        if let Some(shortage) = self.shortage(now) {
            note(Screen::of_stderr().message(&format!("\nStopping the load, because {shortage}.")));
            self.shortened.stop_load(LoadStopped::Shortage(shortage), &self.stop);
        }
        Ok(())
    }
}

impl Circumstances {
    fn memory_shortage(self, tally: &Tally, room: &Room) -> Option<Shortage> {
        let volume = &tally.volume;
        let (members, released) = if self.has_local_members { (volume.members, tally.members_memory()) } else { (0.0, 0.0) };
        let for_audit = spare_memory(volume, members);
        let for_checks = if self.is_checked_here { volume.checking_memory() - room.own_memory - released } else { 0.0 };
        room.memory_shortage(for_audit.max(for_checks))
    }

    fn disk_shortage(self, tally: &Tally, history_bytes: f64, room: &Room) -> Option<Shortage> {
        let volume = &tally.volume;
        let audit = volume.audit_bytes(history_bytes);
        let copy = if self.copies_database { tally.database_bytes() } else { 0.0 };
        let growth = volume.members * (4.0 * volume.written_bytes).min(SPARE_DISK_PER_MEMBER);
        let for_members = if self.has_local_members { growth + copy } else { 0.0 };
        let for_checks = if self.is_checked_here { volume.temporary_bytes() } else { 0.0 };
        // An audit waits in a temporary file until it is complete.
        room.disk_shortage(SPARE_DISK + audit, (for_members + audit).max(for_checks))
    }
}

/// The memory that must stay free for the audit.
fn spare_memory(volume: &Volume, local_members: f64) -> f64 {
    SPARE_MEMORY_MIN + (1.0 + local_members) * volume.live_bytes().clamp(SPARE_MEMORY_PER_PROCESS_MIN, SPARE_MEMORY_PER_PROCESS_MAX)
}

fn time_shortage(volume: &Volume, left: Duration) -> Option<Shortage> {
    let needed = FINISHING_TIME + volume.finishing_time();
    (left < needed).then(|| Shortage::Budget { needed: nanos(needed) })
}

#[cfg(test)]
mod tests {
    use super::room::Disk;
    use super::*;

    const LOCAL: Circumstances = Circumstances { has_local_members: true, copies_database: false, is_checked_here: true };

    fn tally(keys: f64) -> Tally {
        let mut tally = Tally::new(3);
        tally.volume = Volume { keys, writes: keys, written_bytes: keys * 1e3, events: keys * 6.0, ..tally.volume };
        tally
    }

    fn room(mib: f64, devices: [u64; 2]) -> Room {
        let [run, temporary] = devices.map(|device| Some(Disk { directory: format!("/{device}").into(), device, free: mib * MIB }));
        Room { memory: Some(mib * MIB), own_memory: 50.0 * MIB, run, temporary }
    }

    #[test]
    fn memory_is_kept_for_the_audit_and_for_the_checks() {
        let is_short = |of: Circumstances, keys, mib| of.memory_shortage(&tally(keys), &room(mib, [1, 1])).is_some();
        assert!(!is_short(LOCAL, 1e3, 100.0) && is_short(LOCAL, 1e5, 300.0) && !is_short(LOCAL, 1e6, 1_000.0));
        assert!(is_short(LOCAL, 1e7, 1_000.0) && !is_short(Circumstances { is_checked_here: false, ..LOCAL }, 1e7, 1_000.0));
    }

    #[test]
    fn directories_on_one_disk_share_its_space() {
        let short = |keys, mib, devices| match LOCAL.disk_shortage(&tally(keys), keys * 100.0, &room(mib, devices)) {
            Some(Shortage::Disk { directory, .. }) => directory,
            _ => String::new(),
        };
        assert_eq!([short(1e3, 50.0, [1, 1]), short(1e6, 650.0, [1, 2])], ["", ""]);
        assert_eq!([short(1e6, 650.0, [1, 1]), short(1e6, 300.0, [1, 2]), short(1e6, 100.0, [1, 2])], ["/1", "/2", "/1"]);
    }

    #[test]
    fn a_larger_run_needs_more_of_its_budget_to_finish() {
        let is_short = |keys, seconds| time_shortage(&tally(keys).volume, Duration::from_secs(seconds)).is_some();
        assert!(is_short(1e3, 9) && !is_short(1e3, 30) && is_short(1e6, 30));
    }

    #[test]
    fn overwritten_values_need_no_memory_for_the_audit() {
        let mut tally = tally(1e6);
        tally.volume.keys = 100.0;
        assert_eq!(LOCAL.memory_shortage(&tally, &room(200.0, [1, 1])), None);
    }
}
