//! Waits for a line in the logs of members.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::Path;
use std::time::Duration;

use ticketcd_history::MemberIndex;

/// Pause between two looks at the logs.
const INTERVAL: Duration = Duration::from_millis(2);

/// What members append to their logs from now on. A log that cannot be read has no lines.
pub(crate) struct LogLines(Vec<Tail>);

struct Tail {
    member: MemberIndex,
    log: BufReader<File>,
    /// A line that is not complete yet.
    line: Vec<u8>,
}

impl LogLines {
    pub(crate) fn from_now<'log>(logs: impl Iterator<Item = (MemberIndex, &'log Path)>) -> Self {
        let tail = |(member, path)| {
            let mut log = BufReader::new(File::open(path).ok()?);
            log.seek(SeekFrom::End(0)).ok()?;
            Some(Tail { member, log, line: Vec::new() })
        };
        Self(logs.filter_map(tail).collect())
    }

    /// Waits for the next line that contains a text, and returns its member.
    pub(crate) async fn next_with(&mut self, text: &str) -> MemberIndex {
        loop {
            if let Some(member) = self.0.iter_mut().find_map(|tail| tail.skip_to(text).then_some(tail.member)) {
                return member;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

impl Tail {
    /// Reads up to the next line with a text. Returns whether there was one.
    fn skip_to(&mut self, text: &str) -> bool {
        while self.log.read_until(b'\n', &mut self.line).is_ok() && self.line.ends_with(b"\n") {
            if String::from_utf8_lossy(&std::mem::take(&mut self.line)).contains(text) {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn only_a_whole_line_that_is_new_counts() {
        let mut log = tempfile::NamedTempFile::new().unwrap();
        log.write_all(b"applied snapshot\n").unwrap();
        let LogLines(mut tails) = LogLines::from_now([(MemberIndex(0), log.path())].into_iter());
        log.write_all(b"other\napplied snap").unwrap();
        assert!(!tails[0].skip_to("applied snap"));
        log.write_all(b"shot\n").unwrap();
        assert!(tails[0].skip_to("applied snapshot"));
        assert!(!tails[0].skip_to("applied snapshot"));
    }
}
