//! Where members keep their data and sockets: a directory that does not outlive the harness, however that ends.
//!
//! A harness that is killed cannot clean up, and its members may be down at that moment. So one more process of ours, the
//! cleaner, waits at a pipe as a supervisor does, and removes the directory when the pipe closes. In good order it goes the same way.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ticketcd_base::platform;

use super::supervisor;
use crate::testbed::{TestbedError, ignore_missing};

/// How long the cleaner tries: members that are being killed may write a moment longer.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two tries.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(10);

/// A process that removes something when this is dropped, or when this program ends.
#[derive(Debug)]
pub(in crate::testbed) struct Cleaner(Child);

impl Cleaner {
    /// Starts `program`, which is this one, as `supervisor` with this flag for what is to be removed.
    pub(in crate::testbed) fn start(program: &Path, flag: &str, what: impl AsRef<OsStr>) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.arg0("ticketcd").args(["supervisor", flag]).arg(what).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // Ctrl-C in the terminal is for the harness alone.
        command.process_group(0).current_dir("/").spawn().map(Self)
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        // Everything is gone when it has ended well.
        if !self.0.wait().is_ok_and(|status| status.success()) {
            tracing::warn!("cannot remove all of the members' files");
        }
    }
}

/// Makes this directory, or a new one with a cleaner in the system's temporary directory. Returns its absolute path.
///
/// # Errors
/// When that fails; then no new directory is left.
pub(in crate::testbed) fn directory(given: Option<PathBuf>, program: &Path, cleaners: &mut Vec<Cleaner>) -> Result<PathBuf, TestbedError> {
    let what = format!("prepare a directory in {}", given.clone().unwrap_or_else(std::env::temp_dir).display());
    if let Some(given) = given {
        return fs::create_dir_all(&given).and_then(|()| std::path::absolute(given)).map_err(TestbedError::io(what));
    }
    let directory = tempfile::Builder::new().prefix("ticketcd-").tempdir().map_err(TestbedError::io(what))?;
    let cleaner = Cleaner::start(program, "--scratch", directory.path());
    cleaners.push(cleaner.map_err(TestbedError::io("start the process that removes the members' directories"))?);
    Ok(directory.keep())
}

/// The cleaner: waits until the harness is gone or has closed its pipe, then removes the directory.
pub fn keep(directory: &Path) -> io::Result<()> {
    supervisor::await_end_of_run()?;
    // A harness that was killed has left the disks of its members mounted.
    for mount in platform::current().unmount_below(directory) {
        tracing::debug!("{} stays mounted", mount.display());
    }
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        match ignore_missing(fs::remove_dir_all(directory)) {
            Err(_) if Instant::now() < deadline => std::thread::sleep(REMOVAL_INTERVAL),
            removed => return removed,
        }
    }
}
