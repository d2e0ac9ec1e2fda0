//! Which lines of a member's log matter to a result. The check `logs` looks for them, and a log that has grown large keeps little else.

/// Messages of etcd about corrupt data, at level warning or above.
pub const CORRUPTION_WORDS: [&str; 9] = [
    // `etcdserver/corrupt.go` of 3.6 and 3.7.
    "Detected compaction hash mismatch",
    "same compact revision then hashes must match",
    "\"alarm\":\"CORRUPT\"",
    "alarm:CORRUPT",
    "data corruption",
    "data inconsistency",
    "found hash mismatch",
    "failed to find revision pair",
    "crc mismatch",
];

/// A member shuts down because it was removed, or for a signal.
pub const STOPPING: [&str; 2] = [r#""msg":"server error""#, r#""msg":"received signal; shutting down""#];
pub const STARTING: &str = r#""msg":"starting an etcd server""#;
/// A member has replaced its database with a snapshot (`applySnapshot` in `etcdserver/server.go`).
pub const BACKEND_CLOSING: &str = r#""msg":"closing old backend file""#;
/// The last message of the same function.
pub const SNAPSHOT_APPLIED: &str = r#""msg":"applied snapshot""#;
/// Raft has been given the log that the member read from its WAL (`newRaft` in the Raft library's `raft.go`).
pub const RAFT_STARTED: &str = r#""msg":"newRaft "#;

/// A defragmentation whose end is missing from the log would count as interrupted.
const DEFRAGMENTATION: &str = "defragment";

/// The levels of messages after which a member carries on.
const ROUTINE_LEVELS: [&str; 4] = ["debug", "info", "warn", "error"];

/// Whether a line is certain to report no failure. A line in any format but etcd's JSON, such as a stack trace, may report one.
pub fn is_harmless(line: &str) -> bool {
    let level = line.strip_prefix(r#"{"level":""#).and_then(|rest| rest.split_once('"'));
    level.is_some_and(|(level, _)| ROUTINE_LEVELS.contains(&level))
        && line.ends_with('}')
        && !CORRUPTION_WORDS.iter().any(|words| line.contains(words))
}

/// Whether a line marks a step in a healthy member's life that the checks need to know of.
pub fn is_milestone(line: &str) -> bool {
    STOPPING.iter().chain(&[STARTING, BACKEND_CLOSING, SNAPSHOT_APPLIED, RAFT_STARTED, DEFRAGMENTATION]).any(|words| line.contains(words))
}

/// Whether a line is certain to mean nothing to the checks.
pub fn is_routine(line: &str) -> bool {
    is_harmless(line) && !is_milestone(line)
}
