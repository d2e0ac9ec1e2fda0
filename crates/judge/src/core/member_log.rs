//! Reads a member's log line by line, so that logs of any size, and bytes that are not text, are accepted.

use std::io::{self, BufRead, BufReader, Read as _};
use std::iter::from_fn;

use chrono::{DateTime, Utc};
use serde::Deserialize;
use ticketcd_history::Nanos;
use ticketcd_history::run_file::{self, MEMBER_LOG_BYTES_MAX};
use ticketcd_history::run_info::MemberInfo;

use crate::core::check::End;

/// Lines are read up to this many bytes; the rest of a longer one is skipped.
pub(crate) const LINE_BYTES_MAX: usize = 64 * 1024;

/// A line that etcd's logger wrote.
pub(crate) struct Message {
    /// Its number in the file, from 1.
    pub(crate) line: u64,
    pub(crate) at: Nanos,
    pub(crate) text: String,
}

/// The messages in those lines of a log that are wanted. There are none if the log cannot be read.
pub(crate) fn messages(end: &End<'_>, member: &MemberInfo, is_wanted: impl Fn(&str) -> bool) -> Vec<Message> {
    #[derive(Deserialize)]
    struct Fields {
        ts: String,
        msg: String,
    }
    let Ok(log) = open(end, member) else { return Vec::new() };
    let began = end.info.started.parse().ok();
    let wanted = (1..).zip(read_lines(log).map_while(Result::ok)).filter(|(_, (text, _))| is_wanted(text));
    let message = |(line, (text, _)): (u64, (String, u64))| {
        let Fields { ts, msg } = serde_json::from_str(&text).ok()?;
        Some(Message { line, at: moment(began, &ts)?, text: msg })
    };
    wanted.filter_map(message).collect()
}

pub(crate) fn open(end: &End<'_>, member: &MemberInfo) -> io::Result<impl BufRead + use<>> {
    let missing = || io::Error::new(io::ErrorKind::NotFound, "the file does not exist");
    let (directory, log) = end.directory.zip(member.log.as_deref()).ok_or_else(missing)?;
    let (file, _) = run_file::open(directory, log, MEMBER_LOG_BYTES_MAX)?;
    Ok(BufReader::new(file.take(MEMBER_LOG_BYTES_MAX)))
}

/// The wall clock of a line, on the clock of a run that `began` then.
pub(crate) fn moment(began: Option<DateTime<Utc>>, ts: &str) -> Option<Nanos> {
    let since = ts.parse::<DateTime<Utc>>().ok()? - began?;
    Some(since.num_nanoseconds().and_then(|nanos| Nanos::try_from(nanos).ok()).unwrap_or(0))
}

/// Each line without its end and cut to [`LINE_BYTES_MAX`], with the number of bytes that it takes in the log.
pub(crate) fn read_lines(mut log: impl BufRead) -> impl Iterator<Item = io::Result<(String, u64)>> {
    let mut line = Vec::new();
    let mut read_line = move || {
        line.clear();
        let read = log.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
        let is_whole = read < LINE_BYTES_MAX || line.ends_with(b"\n");
        let skipped = if is_whole { 0 } else { log.skip_until(b'\n')? };
        line.pop_if(|last| *last == b'\n');
        Ok((read > 0).then(|| (String::from_utf8_lossy(&line).into_owned(), (read + skipped) as u64)))
    };
    from_fn(move || read_line().transpose())
}
