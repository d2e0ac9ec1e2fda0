//! A member's log, with a limit: a member that floods its standard error must not fill the disk.
//!
//! The beginning and the end are kept. A line in the file says where it is cut, as soon as it is, so that the check of the logs
//! knows even when nothing can be written any more.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};

use ticketcd_history::member::LOG_CUT;

/// Bytes of a log that are kept from its beginning, all starts of the member together.
const HEAD_BYTES_MAX: usize = 64 << 20;
/// Bytes that are kept from the end of what one process wrote, when its beginning was cut.
const TAIL_BYTES_MAX: usize = 2 << 20;
/// Bytes that the tail may grow by before its beginning is forgotten.
const CHUNK_BYTES: u64 = 64 << 10;

/// Copies what one process of a member writes to its log, which has what earlier ones wrote.
pub(in crate::testbed) fn append(input: impl Read, log: File) -> io::Result<()> {
    let written = log.metadata().map_or(0, |metadata| metadata.len() as usize);
    copy(input, log, HEAD_BYTES_MAX.saturating_sub(written), TAIL_BYTES_MAX)
}

/// Copies `input` to its end, but not more than the first `head` and the last `tail` bytes of it.
///
/// # Errors
/// When the log cannot be written; the input is read to its end all the same, for its writer blocks when nobody reads.
fn copy(mut input: impl Read, mut output: impl Write, head: usize, tail: usize) -> io::Result<()> {
    let copied = io::copy(&mut input.by_ref().take(head as u64), &mut output).and_then(|_| copy_tail(&mut input, &mut output, tail));
    io::copy(&mut input, &mut io::sink())?;
    copied.and_then(|()| output.flush())
}

fn copy_tail(input: &mut impl Read, output: &mut impl Write, bytes_max: usize) -> io::Result<()> {
    let mut tail = VecDeque::new();
    if io::copy(&mut input.by_ref().take(1), &mut tail)? == 0 {
        return Ok(());
    }
    writeln!(output, "\n{LOG_CUT}: it grew too large")?;
    let mut lost = 0;
    while io::copy(&mut input.by_ref().take(CHUNK_BYTES), &mut tail)? > 0 {
        let excess = tail.len().saturating_sub(bytes_max);
        tail.drain(..excess);
        lost += excess;
    }
    if lost > 0 {
        // A part of a line is none: it could be taken for another message.
        let part = tail.iter().position(|byte| *byte == b'\n').map_or(tail.len(), |end| end + 1);
        tail.drain(..part);
        lost += part;
    }
    writeln!(output, "{LOG_CUT}: {lost} bytes are missing")?;
    output.write_all(tail.make_contiguous())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(input: &str, head: usize, tail: usize) -> String {
        let mut output = Vec::new();
        copy(input.as_bytes(), &mut output, head, tail).unwrap();
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn a_short_log_is_kept_as_it_is() {
        assert_eq!(copied("one\ntwo\n", 8, 4), "one\ntwo\n");
        assert_eq!(copied("", 8, 4), "");
    }

    #[test]
    fn head_and_tail_are_kept_and_what_is_missing_is_counted() {
        let text = copied("one\ntwo\nthree\nfour\n", 4, 7);
        assert_eq!(text, format!("one\n\n{LOG_CUT}: it grew too large\n{LOG_CUT}: 10 bytes are missing\nfour\n"));
        let flood = "x\n".repeat(1 << 20);
        assert!(copied(&flood, 100, 100).len() < 400);
        assert!(copied(&flood, 0, 100).ends_with("x\nx\n"));
    }
}
