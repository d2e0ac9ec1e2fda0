//! A member's log, with a limit: a member that floods its standard error must not fill the disk.
//!
//! The beginning is kept in full. After that, every line is scanned, and only those that the checks look for are kept. A line that may
//! report a failure comes with the few lines before it, and each process has little room for such lines. Starts, shutdowns and
//! defragmentations don't use that room, because a healthy member logs them for as long as the run lasts.
//!
//! When there is no room left, the log is cut. A line in the file says so at once, so that the check of the logs knows even when nothing
//! can be written any more.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};

use ticketcd_history::member::LOG_CUT;
use ticketcd_history::member_log::{is_harmless, is_milestone};
use ticketcd_history::secrets;

/// Bytes of a log that are kept from its beginning, all starts of the member together.
const HEAD_BYTES_MAX: usize = 64 << 20;
/// Bytes that are kept after that for the lines of one process that may report a failure.
const SUSPECT_BYTES_MAX: usize = 4 << 20;
/// The size at which a log is cut, whatever it contains. A restart every five seconds for a week stays below it.
const LOG_BYTES_MAX: usize = 1 << 30;
/// Bytes that are kept from the end of what one process wrote, when its beginning was cut.
const TAIL_BYTES_MAX: usize = 64 << 10;
/// The most bytes that are read at once. A longer line is kept without being scanned.
const CHUNK_BYTES: u64 = 64 << 10;
/// How many routine lines are kept before a line that may report a failure, and before a process ends.
const CONTEXT_LINES: usize = 8;

/// The bytes that one process may add after the beginning of the log.
#[derive(Clone, Copy)]
struct Room {
    total: usize,
    /// The part for lines that may report a failure, and their context.
    suspect: usize,
}

/// Copies what one process of a member writes to its log, which has what earlier ones wrote. Lines with an `awaited` text matter too.
pub(in crate::testbed) fn append(input: impl Read, log: File, awaited: &[String]) -> io::Result<()> {
    let written = log.metadata().map_or(0, |metadata| metadata.len() as usize);
    copy(
        secrets::masked_log(input),
        log,
        HEAD_BYTES_MAX.saturating_sub(written),
        Room { total: LOG_BYTES_MAX.saturating_sub(written.max(HEAD_BYTES_MAX)), suspect: SUSPECT_BYTES_MAX },
        TAIL_BYTES_MAX,
        awaited,
    )
}

/// Reads `input` to its end. Copies its first `head` bytes, then the lines that matter and fit in `room`, then its last `tail` bytes.
///
/// # Errors
/// When the log cannot be written; the input is read to its end all the same, for its writer blocks when nobody reads.
fn copy(input: impl Read, mut output: impl Write, head: usize, room: Room, tail: usize, awaited: &[String]) -> io::Result<()> {
    let mut input = BufReader::new(input);
    let copied = io::copy(&mut input.get_mut().take(head as u64), &mut output)
        .and_then(|_| copy_filtered(&mut input, &mut output, room, awaited))
        .and_then(|()| copy_tail(&mut input, &mut output, tail));
    io::copy(&mut input, &mut io::sink())?;
    copied.and_then(|()| output.flush())
}

/// Copies the lines that matter until the input ends or `room` is used up. A part of a line is never routine, so lines stay whole.
fn copy_filtered(input: &mut impl BufRead, output: &mut impl Write, mut room: Room, awaited: &[String]) -> io::Result<()> {
    let (mut context, mut left_out) = (VecDeque::new(), 0_u64);
    let is_needed = |line: &str| is_milestone(line) || awaited.iter().any(|text| line.contains(text));
    while room.total > 0 && room.suspect > 0 {
        let mut line = Vec::new();
        let is_end = input.by_ref().take(CHUNK_BYTES).read_until(b'\n', &mut line)? == 0;
        let text = String::from_utf8_lossy(&line);
        let is_suspect = !text.strip_suffix('\n').is_some_and(is_harmless);
        if !is_suspect && !is_needed(&text) {
            if context.len() == CONTEXT_LINES {
                context.pop_front();
                left_out += 1;
            }
            context.push_back(line);
            continue;
        }
        if !is_suspect {
            left_out += context.len() as u64;
            context.clear();
        }
        if left_out > 0 {
            writeln!(output, "ticketcd: routine lines that were scanned and left out here: {}", std::mem::take(&mut left_out))?;
        }
        for kept in context.drain(..).chain([line]) {
            output.write_all(&kept)?;
            room.total = room.total.saturating_sub(kept.len());
            if is_suspect {
                room.suspect = room.suspect.saturating_sub(kept.len());
            }
        }
        if is_end {
            break;
        }
    }
    Ok(())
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
        copy(input.as_bytes(), &mut output, head, Room { total: 0, suspect: 0 }, tail, &[]).unwrap();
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

    #[test]
    fn a_long_log_keeps_every_line_that_matters_and_is_cut_only_if_they_are_too_many() {
        let routine = "{\"level\":\"warn\",\"msg\":\"apply request took too long\"}\n";
        let awaited = "{\"level\":\"info\",\"msg\":\"m1 became leader\"}\n";
        let notable = [awaited, "{\"level\":\"warn\",\"msg\":\"found hash mismatch\"}\n", "{\"level\":\"fatal\"}\n", "panic: oh\n", ""];
        let input = notable.map(|line| routine.repeat(1_000) + line).concat();
        let filtered = |total, suspect| {
            let mut output = Vec::new();
            copy(input.as_bytes(), &mut output, 20, Room { total, suspect }, 100, &["became leader".to_owned()]).unwrap();
            String::from_utf8(output).unwrap()
        };
        let text = filtered(10_000, 10_000);
        assert!(text.contains(awaited), "{text}");
        assert!(notable[1..].iter().all(|line| text.contains(&(routine.repeat(CONTEXT_LINES) + line))), "{text}");
        assert!(text.starts_with(routine) && text.ends_with(routine) && text.contains("left out here: 992\n"), "{text}");
        assert!(text.len() < 3_000 && !text.contains(LOG_CUT));
        assert!(filtered(10_000, 100).contains(LOG_CUT) && filtered(100, 10_000).contains(LOG_CUT));
    }

    #[test]
    fn restarts_and_defragmentations_leave_room_for_a_later_panic() {
        let line = |message| format!("{{\"level\":\"info\",\"msg\":\"{message}\",\"details\":\"{}\"}}\n", "x".repeat(2_000));
        let life = ["starting an etcd server", "ready", "defragmenting", "received signal; shutting down"].map(line).concat();
        let log = tempfile::NamedTempFile::new().unwrap();
        log.as_file().set_len(HEAD_BYTES_MAX as u64).unwrap();
        for process in [life.repeat(1_000), "panic: oh\n".to_owned()] {
            append(process.as_bytes(), File::options().append(true).open(&log).unwrap(), &[]).unwrap();
        }
        let text = &std::fs::read_to_string(&log).unwrap()[HEAD_BYTES_MAX..];
        assert_eq!(["starting", "ready", "panic", LOG_CUT].map(|words| text.matches(words).count()), [1_000, 0, 1, 0]);
    }
}
