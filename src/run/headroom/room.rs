//! The memory and the disk space that this machine has left, in bytes. What cannot be measured is never short.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use ticketcd_base::platform;
use ticketcd_history::shortage::Shortage;
use ticketcd_testbed::testbed::Backend;

use crate::scenario::Scenario;

pub(super) struct Room {
    pub(super) memory: Option<f64>,
    /// What this process already has.
    pub(super) own_memory: f64,
    /// The disks of the run directory and of the temporary directory.
    pub(super) run: Option<Disk>,
    pub(super) temporary: Option<Disk>,
}

pub(super) struct Disk {
    pub(super) directory: PathBuf,
    pub(super) device: u64,
    pub(super) free: f64,
}

/// Whether the members take their share of the room.
pub(super) fn has_local_members(scenario: &Scenario) -> bool {
    matches!(scenario.cluster.backend, Backend::Local | Backend::Docker)
}

impl Room {
    pub(super) fn measure(run_directory: &Path) -> Self {
        Self {
            memory: platform::current().available_bytes().map(|bytes| bytes as f64),
            own_memory: platform::current().resident_bytes().unwrap_or(0) as f64,
            run: Disk::of(run_directory),
            temporary: Disk::of(&std::env::temp_dir()),
        }
    }

    pub(super) fn memory_shortage(&self, needed: f64) -> Option<Shortage> {
        let available = self.memory.filter(|available| *available < needed)?;
        Some(Shortage::Memory { available_bytes: available as u64, needed_bytes: needed as u64 })
    }

    pub(super) fn disk_shortage(&self, in_run_directory: f64, in_temporary_directory: f64) -> Option<Shortage> {
        match (&self.run, &self.temporary) {
            (Some(run), Some(temporary)) if run.device == temporary.device => run.shortage(in_run_directory + in_temporary_directory),
            (run, temporary) => {
                let needs = [(run, in_run_directory), (temporary, in_temporary_directory)];
                needs.into_iter().find_map(|(disk, needed)| disk.as_ref()?.shortage(needed))
            }
        }
    }
}

impl Disk {
    fn of(directory: &Path) -> Option<Self> {
        let (device, free) = (directory.metadata().ok()?.dev(), platform::free_disk_bytes(directory).ok()?);
        Some(Self { directory: directory.to_owned(), device, free: free as f64 })
    }

    fn shortage(&self, needed: f64) -> Option<Shortage> {
        let directory = (self.free < needed).then(|| self.directory.display().to_string())?;
        Some(Shortage::Disk { directory, available_bytes: self.free as u64, needed_bytes: needed as u64 })
    }
}
