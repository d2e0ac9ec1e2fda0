//! Where members keep their data and sockets: a directory that does not outlive the harness, however that ends.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ticketcd_base::cleaner::{Cleaner, temporary_directory};
use ticketcd_base::platform;

use super::supervisor;
use crate::testbed::{TestbedError, ignore_missing};

/// How long the cleaner tries: members that are being killed may write a moment longer.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two tries.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(10);

/// Makes this directory, or a new one with a cleaner in the system's temporary directory. Returns its absolute path.
///
/// # Errors
/// When that fails; then no new directory is left.
pub(in crate::testbed) fn directory(given: Option<PathBuf>, program: &Path, cleaners: &mut Vec<Cleaner>) -> Result<PathBuf, TestbedError> {
    let what = format!("prepare a directory in {}", given.clone().unwrap_or_else(std::env::temp_dir).display());
    if let Some(given) = given {
        return fs::create_dir_all(&given).and_then(|()| std::path::absolute(given)).map_err(TestbedError::io(what));
    }
    let (directory, cleaner) = temporary_directory("ticketcd-", Some(program)).map_err(TestbedError::io(what))?;
    cleaners.push(cleaner);
    Ok(directory)
}

/// The cleaner: waits until the harness is gone or has closed its pipe, then removes the directory.
pub fn keep(directory: &Path) -> io::Result<()> {
    supervisor::await_end_of_run()?;
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        // A harness that was killed has left the disks of its members mounted, and a helper of it may still be mounting one.
        for mount in platform::current().unmount_below(directory) {
            tracing::debug!("{} stays mounted", mount.display());
        }
        match ignore_missing(fs::remove_dir_all(directory)) {
            Err(_) if Instant::now() < deadline => std::thread::sleep(REMOVAL_INTERVAL),
            removed => return removed,
        }
    }
}
