//! Processes that remove what a run has made, however the run ends.
//!
//! A program that is killed cannot clean up. So one more process of ours waits at a pipe, and does the work when the pipe closes. After
//! an orderly end it goes the same way.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Removes something when it is dropped.
#[derive(Debug)]
pub enum Cleaner {
    /// It also does so when this program ends.
    Process(Child),
    /// For a program that cannot start ticketcd, such as a test.
    Directory(PathBuf),
}

impl Cleaner {
    /// Starts `program`, which is ticketcd, as `supervisor` with this flag for what is to be removed.
    pub fn start(program: &Path, flag: &str, what: impl AsRef<OsStr>) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.arg0("ticketcd").args(["supervisor", flag]).arg(what).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // Ctrl-C in the terminal is for the run alone.
        command.process_group(0).current_dir("/").spawn().map(Self::Process)
    }

    /// Ends it without removing anything.
    fn dismiss(mut self) {
        if let Self::Process(process) = &mut self {
            let _ = process.kill().and_then(|()| process.wait());
        }
        std::mem::forget(self);
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        let is_removed = match self {
            // Waiting closes its input.
            Self::Process(process) => process.wait().is_ok_and(|status| status.success()),
            Self::Directory(path) => fs::remove_dir_all(path).is_ok(),
        };
        if !is_removed {
            tracing::warn!("cannot remove all of the run's temporary files");
        }
    }
}

/// Makes a directory in the system's temporary directory, which only this user can enter. With ticketcd as `supervisor`, it is removed
/// even if this program is killed.
pub fn temporary_directory(prefix: &str, supervisor: Option<&Path>) -> io::Result<(PathBuf, Cleaner)> {
    // The process starts first, so that the directory is never without one. It must not get the name of somebody else's directory.
    let create = |path: &Path| {
        if path.symlink_metadata().is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let mut process = supervisor.map(|supervisor| Cleaner::start(supervisor, "--scratch", path)).transpose()?;
        DirBuilder::new().mode(0o700).create(path).inspect_err(|_| process.take().into_iter().for_each(Cleaner::dismiss))?;
        Ok(process.unwrap_or_else(|| Cleaner::Directory(path.to_owned())))
    };
    let (cleaner, path) = tempfile::Builder::new().prefix(prefix).make(create)?.keep()?;
    Ok((path, cleaner))
}
