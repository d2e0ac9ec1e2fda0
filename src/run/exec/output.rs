//! The output of one instance: into its log, and line by line to standard error behind its name.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use ticketcd_client::record::ProgramOutput;
use ticketcd_history::program::Instance;
use tokio::io::{AsyncRead, AsyncWriteExt as _};

/// A longer line is broken, and what does not fit into the log goes only to standard error.
const LINE_BYTES_MAX: u64 = 64 << 10;
const LOG_BYTES_MAX: usize = 64 << 20;

pub(super) struct Output {
    lead: String,
    log: File,
    logged: usize,
}

impl Output {
    pub(super) fn create(directory: &Path, instance: Instance) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        // A program may print secrets that we don't know.
        let log = File::options().write(true).create_new(true).mode(0o600).open(directory.join(format!("{}.log", instance.name())))?;
        Ok(Self { lead: format!("{} | ", instance.name()), log, logged: 0 })
    }

    /// Returns when the pipe is closed.
    pub(super) async fn copy(&mut self, pipe: impl AsyncRead + Unpin) {
        let mut output = ProgramOutput::new(pipe, LINE_BYTES_MAX);
        let mut terminal = tokio::io::stderr();
        while let Some(piece) = output.next_line().await {
            let mut line = [self.lead.as_bytes(), &piece].concat();
            // Neither a full disk nor a closed terminal is to stop the program.
            if self.logged < LOG_BYTES_MAX && self.log.write_all(&piece).is_ok() {
                self.logged += line.len();
            }
            if !line.ends_with(b"\n") {
                line.push(b'\n');
            }
            let _ = terminal.write_all(&line).await;
        }
        let _ = terminal.flush().await;
    }
}
