//! The output of one instance: into its log, and line by line to standard error behind its name.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use ticketcd_history::program::Instance;
use ticketcd_history::secrets;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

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
        let mut pipe = BufReader::new(pipe);
        let mut terminal = tokio::io::stderr();
        let mut masked = secrets::Stream::of_program();
        let mut is_over = false;
        while !is_over {
            let mut piece = Vec::new();
            is_over = !matches!((&mut pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut piece).await, Ok(1..));
            let piece = masked.pass(&piece);
            if piece.is_empty() {
                continue;
            }
            let mut line = [self.lead.as_bytes(), &piece].concat();
            // Neither a full disk nor a closed terminal is to stop the program.
            if self.logged < LOG_BYTES_MAX && self.log.write_all(&line[self.lead.len()..]).is_ok() {
                self.logged += line.len();
            }
            line.extend((line.last() != Some(&b'\n')).then_some(b'\n'));
            let _ = terminal.write_all(&line).await;
        }
        let _ = terminal.flush().await;
    }
}
