//! Whether members serve: etcd's own `/health`, asked past every link proxy; and why one does not, as its log says.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Deserialize;
use ticketcd_base::printable;
use ticketcd_client::etcd::page;

use super::member::{Member, MemberControl};
use super::{Server, TestbedError};

/// A response has a few hundred bytes.
const RESPONSE_BYTES_MAX: u64 = 16 * 1024;

/// Pause between two requests for a member's health.
const INTERVAL: Duration = Duration::from_millis(20);

/// How long one request for a member's health may take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until these members report themselves healthy.
pub(super) async fn await_healthy(members: &[MemberControl], timeout: Duration) -> Result<(), TestbedError> {
    let deadline = Instant::now() + timeout;
    for member in members {
        while !serves(member).await? {
            // It may be waiting for a quorum with one that has exited.
            members.iter().try_for_each(|member| check_running(member))?;
            if Instant::now() >= deadline {
                let reason = member.log.as_deref().and_then(reason_in);
                return Err(TestbedError::NotHealthy { member: member.index(), waited: timeout, reason });
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
    Ok(())
}

/// Whether a member is healthy, and the process that responds for it is its own.
async fn serves(member: &Member) -> Result<bool, TestbedError> {
    let is_healthy = is_healthy(member).await;
    match member.server() {
        Server::Foreign(pid) => Err(TestbedError::ForeignProcess { member: member.index(), pid }),
        Server::Own => Ok(is_healthy),
        // Which process responds is known a moment after it does.
        Server::None => Ok(false),
    }
}

fn check_running(member: &Member) -> Result<(), TestbedError> {
    let Some(exit) = member.lifecycle.exit() else { return Ok(()) };
    let log = member.log.clone().unwrap_or_default();
    Err(TestbedError::Exited { member: member.index(), exit, reason: reason_in(&log), log })
}

/// Whether the member reports itself healthy: it can read at the quorum.
async fn is_healthy(member: &Member) -> bool {
    if let Some(is_healthy) = member.runner.is_healthy().await {
        return is_healthy;
    }
    let (endpoint, security) = (&member.harness.endpoint, &member.harness.security);
    let response = tokio::time::timeout(TIMEOUT, page::get(endpoint, security, "/health", RESPONSE_BYTES_MAX)).await;
    matches!(response, Ok(Ok(response)) if response.contains(r#""health":"true""#))
}

/// As much of the end of a log is read.
const TAIL_BYTES: i64 = 64 * 1024;

/// A line of etcd's log, as far as it may give a reason.
#[derive(Deserialize)]
struct Line {
    level: String,
    msg: String,
    error: Option<String>,
    alarm: Option<String>,
}

impl Line {
    fn cause(&self) -> Option<&str> {
        self.error.as_deref().or(self.alarm.as_deref())
    }
}

/// etcd allocates a WAL segment of 64 MB, and the next one in advance.
const NO_SPACE_ADVICE: &str = "; each member needs 128 MB from the start, and local ones keep their data in TMPDIR";

/// The reason in a log file; `None` when it gives none, or cannot be read.
fn reason_in(path: &Path) -> Option<String> {
    let mut file = File::open(path).ok()?;
    // A shorter file is read from its beginning.
    let _ = file.seek(SeekFrom::End(-TAIL_BYTES));
    let mut tail = Vec::new();
    file.read_to_end(&mut tail).ok()?;
    let reason = printable::cell(&reason_of(&String::from_utf8_lossy(&tail))?);
    let advice = if reason.ends_with("no space left on device") { NO_SPACE_ADVICE } else { "" };
    Some(reason + advice)
}

/// Flags are refused, and panics reported, in plain text: its first line is the reason, and usage or a stack follows. Otherwise it is the
/// last error that was logged, else the last warning that names a cause, else the last warning.
fn reason_of(log: &str) -> Option<String> {
    let lines = || log.lines().map(str::trim).filter(|line| !line.is_empty());
    let panic = lines().rfind(|line| line.starts_with("panic: ") || line.starts_with("fatal error: "));
    let plain = panic.or_else(|| lines().find(|line| !line.starts_with('{') && !line.ends_with('}')));
    let logged: Vec<Line> = lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    if let Some(plain) = plain {
        // When etcd panics through its logger, only the logged line has the cause.
        let cause = logged.iter().rfind(|line| line.level == "panic" && plain.ends_with(&line.msg)).and_then(Line::cause);
        return Some(cause.map_or_else(|| plain.to_owned(), |cause| format!("{plain}: {cause}")));
    }
    let error = logged.iter().rfind(|line| matches!(line.level.as_str(), "error" | "dpanic" | "panic" | "fatal"));
    let with_cause = logged.iter().rfind(|line| line.cause().is_some());
    let warning = logged.iter().rfind(|line| line.level == "warn");
    let line = error.or(with_cause).or(warning)?;
    Some(line.cause().map_or_else(|| line.msg.clone(), |cause| format!("{}: {cause}", line.msg)))
}

#[cfg(test)]
mod tests {
    use super::{reason_in, reason_of};

    #[test]
    fn a_refused_flag_is_named() {
        let log = "flag provided but not defined: -experimental-x\nUsage:\n\n  etcd [flags]\n    Start an etcd server.\n";
        assert_eq!(reason_of(log).unwrap(), "flag provided but not defined: -experimental-x");
    }

    #[test]
    fn a_panic_has_the_cause_that_was_logged_with_it() {
        let logged = r#"{"level":"panic","ts":"t","msg":"failed to create WAL","error":"no space left on device"}"#;
        let reason = reason_of(&format!("{logged}\npanic: failed to create WAL\n\ngoroutine 1 [running]:\n")).unwrap();
        assert_eq!(reason, "panic: failed to create WAL: no space left on device");
    }

    #[test]
    fn the_last_error_counts_and_else_the_last_warning_about_one() {
        let warning = r#"{"level":"warn","ts":"t","msg":"failed to verify flags","error":"'x' is not a valid flag"}"#;
        let info = r#"{"level":"info","ts":"t","msg":"Running: "}"#;
        assert_eq!(reason_of(&format!("{info}\n{warning}\n{info}\n")).unwrap(), "failed to verify flags: 'x' is not a valid flag");
        let fatal = r#"{"level":"fatal","ts":"t","msg":"discovery failed","error":"no such host"}"#;
        assert_eq!(reason_of(&format!("{fatal}\n{warning}\n")).unwrap(), "discovery failed: no such host");
        assert_eq!(reason_of(info), None);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("m1.log");
        assert_eq!(reason_in(&path), None);
        std::fs::write(&path, format!("{}\n{fatal}\n", format!("{info}\n").repeat(2_000))).unwrap();
        assert_eq!(reason_in(&path).unwrap(), "discovery failed: no such host", "of a long log the end is read");
    }
}
