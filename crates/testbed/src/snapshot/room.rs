//! The space in the temporary directory, which unpacking and restoring a snapshot must not fill.

use std::fs::File;
use std::io::{Read, Seek as _, Write as _};

use ticketcd_base::platform;

use super::Problem;
use super::progress::Progress;

/// What is left free for other programs.
const SPARE_BYTES: u64 = 256 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// A budget of bytes for temporary files.
pub(super) struct Room {
    free: u64,
    needed: u64,
}

impl Room {
    pub(super) fn in_temporary_directory() -> Result<Self, Problem> {
        Ok(Self { free: platform::free_disk_bytes(&std::env::temp_dir()).map_err(Problem::Unwritable)?, needed: SPARE_BYTES })
    }

    pub(super) fn of(bytes: u64) -> Self {
        Self { free: bytes, needed: 0 }
    }

    /// Fails unless `bytes` more would fit.
    pub(super) fn check(&self, bytes: u64) -> Result<(), Problem> {
        let needed = self.needed.saturating_add(bytes);
        if needed > self.free { Err(Problem::NoRoom { needed, free: self.free }) } else { Ok(()) }
    }

    /// Writes all of `content` to a file without a name, and stops before the budget is exceeded. The holes of a sparse file are written as
    /// zeros, so such a file counts at its full size.
    pub(super) fn spool(&mut self, content: &mut dyn Read, activity: &'static str) -> Result<File, Problem> {
        let mut file = tempfile::tempfile().map_err(Problem::Unwritable)?;
        let mut progress = Progress::of(activity);
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = content.read(&mut buffer).map_err(Problem::Archive)?;
            if read == 0 {
                file.rewind()?;
                return Ok(file);
            }
            self.check(read as u64)?;
            self.needed += read as u64;
            file.write_all(&buffer[..read]).map_err(Problem::Unwritable)?;
            progress.add(read);
        }
    }
}
