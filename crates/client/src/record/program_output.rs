//! Reads what a user's program or script prints, and masks the secrets in it before anything is logged or shown.

use ticketcd_history::secrets;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};

/// One pipe of a program, read line by line.
pub struct ProgramOutput<Pipe> {
    pipe: BufReader<Pipe>,
    mask: secrets::Stream,
    line_bytes_max: u64,
    is_over: bool,
}

impl<Pipe: AsyncRead + Unpin> ProgramOutput<Pipe> {
    /// A line that is longer than `line_bytes_max` comes in pieces, so that a program that never ends its line cannot fill the memory.
    pub fn new(pipe: Pipe, line_bytes_max: u64) -> Self {
        Self { pipe: BufReader::new(pipe), mask: secrets::Stream::of_program(), line_bytes_max, is_over: false }
    }

    /// The next line or piece of a line, with its line feed if it has one. `None` once the pipe is closed or cannot be read.
    pub async fn next_line(&mut self) -> Option<Vec<u8>> {
        while !self.is_over {
            let mut line = Vec::new();
            let read = (&mut self.pipe).take(self.line_bytes_max).read_until(b'\n', &mut line).await;
            self.is_over = !matches!(read, Ok(1..));
            // The mask holds back what may be the beginning of a secret, and releases it at the end.
            let masked = self.mask.pass(&line);
            if !masked.is_empty() {
                return Some(masked.into_owned());
            }
        }
        None
    }
}
