//! A member's log, with a limit: a member that floods its standard error must not fill the disk.
//!
//! The beginning is kept in full. After that, every line is scanned, and only those that the checks look for are kept, each with the few
//! lines before it. If even they are too many, the log is cut. A line in the file says so at once, so that the check of the logs knows
//! even when nothing can be written any more.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};

use ticketcd_history::member::LOG_CUT;
use ticketcd_history::member_log::is_routine;

/// Bytes of a log that are kept from its beginning, all starts of the member together.
const HEAD_BYTES_MAX: usize = 64 << 20;
/// The size at which a log is cut.
const LOG_BYTES_MAX: usize = 68 << 20;
/// Bytes that are kept from the end of what one process wrote, when its beginning was cut.
const TAIL_BYTES_MAX: usize = 64 << 10;
/// The most bytes that are read at once. A longer line is kept without being scanned.
const CHUNK_BYTES: u64 = 64 << 10;
/// How many routine lines are kept before a line that matters, and before a process ends.
const CONTEXT_LINES: usize = 8;

/// Copies what one process of a member writes to its log, which has what earlier ones wrote. Lines with an `awaited` text matter too.
pub(in crate::testbed) fn append(input: impl Read, log: File, awaited: &[String]) -> io::Result<()> {
    let written = log.metadata().map_or(0, |metadata| metadata.len() as usize);
    copy(
        input,
        log,
        HEAD_BYTES_MAX.saturating_sub(written),
        LOG_BYTES_MAX.saturating_sub(written.max(HEAD_BYTES_MAX)),
        TAIL_BYTES_MAX,
        awaited,
    )
}

/// Reads `input` to its end. Copies its first `head` bytes, then about `filtered` bytes of lines that matter, then its last `tail` bytes.
///
/// # Errors
/// When the log cannot be written; the input is read to its end all the same, for its writer blocks when nobody reads.
fn copy(input: impl Read, mut output: impl Write, head: usize, filtered: usize, tail: usize, awaited: &[String]) -> io::Result<()> {
    let mut input = BufReader::new(input);
    let copied = io::copy(&mut input.get_mut().take(head as u64), &mut output)
        .and_then(|_| copy_filtered(&mut input, &mut output, filtered, awaited))
        .and_then(|()| copy_tail(&mut input, &mut output, tail));
    io::copy(&mut input, &mut io::sink())?;
    copied.and_then(|()| output.flush())
}

/// Copies the lines that matter until the input ends or `room` is used up. A part of a line is never routine, so lines stay whole.
fn copy_filtered(input: &mut impl BufRead, output: &mut impl Write, mut room: usize, awaited: &[String]) -> io::Result<()> {
    let (mut context, mut left_out) = (VecDeque::new(), 0_u64);
    let may_leave_out = |line: &str| is_routine(line) && !awaited.iter().any(|text| line.contains(text));
    while room > 0 {
        let mut line = Vec::new();
        let is_end = input.by_ref().take(CHUNK_BYTES).read_until(b'\n', &mut line)? == 0;
        if String::from_utf8_lossy(&line).strip_suffix('\n').is_some_and(may_leave_out) {
            if context.len() == CONTEXT_LINES {
                context.pop_front();
                left_out += 1;
            }
            context.push_back(line);
            continue;
        }
        if left_out > 0 {
            writeln!(output, "ticketcd: routine lines that were scanned and left out here: {}", std::mem::take(&mut left_out))?;
        }
        for kept in context.drain(..).chain([line]) {
            output.write_all(&kept)?;
            room = room.saturating_sub(kept.len());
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
        copy(input.as_bytes(), &mut output, head, 0, tail, &[]).unwrap();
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
        let filtered = |room| {
            let mut output = Vec::new();
            copy(input.as_bytes(), &mut output, 20, room, 100, &["became leader".to_owned()]).unwrap();
            String::from_utf8(output).unwrap()
        };
        let text = filtered(10_000);
        assert!(notable.iter().all(|line| text.contains(&(routine.repeat(CONTEXT_LINES) + line))), "{text}");
        assert!(text.starts_with(routine) && text.ends_with(routine) && text.contains("left out here: 992\n"), "{text}");
        assert!(text.len() < 3_000 && !text.contains(LOG_CUT) && filtered(100).contains(LOG_CUT));
    }
}
