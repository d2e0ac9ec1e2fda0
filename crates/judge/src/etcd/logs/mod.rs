//! Logs: no member panics, dies of a fatal error or reports corruption, in its log or as an alarm.
//!
//! Source: etcd logs JSON lines (zap) with a level; it calls `panic` and `fatal` only where it cannot go on, and raises the
//! CORRUPT alarm when members' hashes differ (etcd's documentation on data corruption). Since 3.6 it does not log that it raises an alarm,
//! but its status shows those that are raised. A Go runtime that dies writes plain text.
//!
//! A failure of the machine (a full disk, no memory) is neither a violation of etcd nor a pass: what `MACHINE_TROUBLE` lists
//! makes the verdict unknown, unless a fault of the run had filled or broken that member's disk. So does a member that exited before
//! all members were up: it was started wrongly.
//!
//! A power cut may tear the snapshot file that a member is writing. etcd warns of its checksum and sets it aside; that is no corruption.
//! While the fault `corrupt` is in force, etcd is right to report corruption.

mod generated;
mod precursors;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead};
use std::iter::from_fn;

use chrono::{DateTime, Utc};
use itertools::{Itertools as _, MultiPeek};
use serde::Deserialize;

use self::precursors::Precursors;
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::check::{Basis, Check, CheckInfo, End, FaultWindow, Observation, ObservationKind};
use crate::core::member_log::{moment, open, read_lines};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding, LogLine};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::member::LOG_CUT;
use ticketcd_history::member_log::{CORRUPTION_WORDS, SNAPSHOT_APPLIED, STARTING, is_routine};
use ticketcd_history::names::CheckName;
use ticketcd_history::{MemberIndex, Nanos, Revision};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Logs.as_str(),
    promise: "No member logs a panic, a fatal error or corruption.",
    source: "etcd's own log messages",
    kinds: &[
        &PANIC,
        &PANIC_WHILE_REMOVED,
        &PANIC_WHILE_STOPPING,
        &PANIC_ON_OLD_BACKEND,
        &SNAPSHOT_INDEX_BEHIND,
        &FATAL,
        &COMMIT_INDEX_BEHIND,
        &CORRUPTION,
        &RECREATED_KEY_COMPACTED,
        &generated::PEER_URLS_UNCHECKED,
        &generated::NAME_TOO_LONG,
        &generated::IGNORED_VALUE_DELETED,
        &generated::UNDEFINED_ALARM_ACTION,
        &generated::UNDEFINED_ALARM_TYPE,
        &generated::UNDEFINED_SORT_TARGET,
    ],
    basis: Basis::MemberLogs,
    view: None,
    online: false,
    if_shared: SharedScope::NotPossible(NO_LOGS),
};

const NO_LOGS: &str = "the log files of the members are not available";

static PANIC: AnomalyKind = AnomalyKind::new("panic", "A member's log contains a panic.").undetectable_if_shared(NO_LOGS);
static PANIC_WHILE_REMOVED: AnomalyKind = AnomalyKind::new(
    "panic_while_removed",
    "A member panicked because it received a status request while it was being removed from the cluster.",
)
.describing_its_bug("This is etcd#21966, which affects every release. You can waive it in a scenario under that name.")
.undetectable_if_shared(NO_LOGS);
static PANIC_WHILE_STOPPING: AnomalyKind = AnomalyKind::new(
    "panic_while_stopping",
    "A member dereferenced a nil pointer while shutting down, which happens when a read reaches its closed backend.",
)
.describing_its_bug("This is etcd#17223. You can waive it in a scenario under that name.")
.undetectable_if_shared(NO_LOGS);
static PANIC_ON_OLD_BACKEND: AnomalyKind = AnomalyKind::new(
    "panic_on_old_backend",
    "A member dereferenced a nil pointer while installing a snapshot, which happens when a permission check reaches its closed backend.",
)
.describing_its_bug("This is etcd/snapshot-auth. You can waive it in a scenario under that name.")
.undetectable_if_shared(NO_LOGS);
static SNAPSHOT_INDEX_BEHIND: AnomalyKind = AnomalyKind::new(
    "snapshot_index_behind",
    "After a member was killed, an etcd assertion (`ETCD_VERIFY`) failed because a snapshot's index was below the database's \
     consistent index.",
)
.describing_its_bug("This is etcd#20426. You can waive it in a scenario under that name.")
.undetectable_if_shared(NO_LOGS);
static FATAL: AnomalyKind = AnomalyKind::new("fatal", "A member's log contains a fatal error.").undetectable_if_shared(NO_LOGS);
static COMMIT_INDEX_BEHIND: AnomalyKind = AnomalyKind::new(
    "commit_index_behind",
    "After a member was killed, its files failed verification (`ETCD_VERIFY`) because its database was ahead of the commit index in \
     its WAL.",
)
.describing_its_bug("This is etcd#22028. You can waive it in a scenario under that name.")
.undetectable_if_shared(NO_LOGS);
static RECREATED_KEY_COMPACTED: AnomalyKind = AnomalyKind::new(
    "recreated_key_compacted",
    "A member exited because it had lost the value of a key that a single transaction deleted and then put again.",
)
.describing_its_bug("A compaction at that revision drops the value. This is etcd#22376.")
.undetectable_if_shared(NO_LOGS);
pub static CORRUPTION: AnomalyKind = AnomalyKind::new("corruption", "A member reported corrupt data in its log or through an alarm.")
    .undetectable_if_shared(NO_LOGS)
    .showing(Symptom::CorruptionReported);

/// How many lines after a panic are searched for its stack trace. Go prints two for each frame.
const STACK_LINES_MAX: usize = 80;

/// How many lines are shown of a member that exited or did not start.
const LAST_LINES: usize = 3;

/// The warning of `loadSnap` in etcd's snap/snapshotter.go. The log refers to a snapshot file only once that is synced.
const UNREADABLE_SNAPSHOT: &str = "\"failed to read a snap file\"";

/// The message of a member that does not find itself among the members. `IsLocalMemberLearner` of etcd's membership/cluster.go logs it.
const REMOVED: &str = "failed to find local ID in cluster members";

/// A member that starts serves no clients until it has published its attributes (`publishV3` of etcd's etcdserver/server.go).
const PUBLISHING_FAILED: &str = "failed to publish local member to cluster through raft";
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

/// The alarm of corrupt data among the errors of a member's status.
const CORRUPT_ALARM: &str = "CORRUPT";

/// Errors of the machine; unless an injected fault caused them, they are neither etcd's fault nor evidence.
const MACHINE_TROUBLE: [&str; 10] = [
    "no space left on device",
    "disk quota exceeded",
    "read-only file system",
    "input/output error",
    "cannot allocate memory",
    "out of memory",
    "too many open files in system",
    "address already in use",
    // What a FUSE disk returns after ticketcd, which serves it, was killed.
    "transport endpoint is not connected",
    "software caused connection abort",
];

/// Since 3.7, a panic while entries are applied is logged a second time, with this message and without its cause.
const LOGGED_AGAIN: &str = "\"execute job failed\"";

/// How long after a panic that may be.
const LOGGED_AGAIN_WITHIN: Nanos = SECOND;

const SECOND: Nanos = 1_000_000_000;

#[derive(Default)]
pub struct Logs {
    /// When the first phase began: all members were then up.
    up: Option<Nanos>,
    /// Alarms of corrupt data: which member showed one, when, and the alarm.
    alarms: Vec<(MemberIndex, Nanos, String)>,
    /// When members first lost unsynced writes.
    torn: BTreeMap<MemberIndex, Nanos>,
    precursors: Precursors,
}

impl Check for Logs {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(event) = observation {
            self.precursors.generated.observe(event);
        }
        match observation {
            Observation::Call(invoke, Some(Return { outcome: CallOutcome::Ok(response), .. })) => {
                self.precursors.responded(&invoke.request, response)
            }
            Observation::Event(Event::Member(event)) => self.precursors.member(event),
            Observation::Event(Event::Phase(began)) => self.up = self.up.or(Some(began.at)),
            Observation::Event(Event::Fault(FaultEvent {
                at,
                stage: FaultStage::Effect(FaultEffect::UnsyncedLost { member, .. }),
                ..
            })) => {
                self.torn.entry(*member).or_insert(*at);
            }
            Observation::Event(Event::Sample(sample)) => {
                let errors = sample.status.iter().flat_map(|status| &status.errors);
                for alarm in errors.filter(|error| error.contains(CORRUPT_ALARM)) {
                    // Every member shows it from then on, so one sample a second is enough.
                    if !self.alarms.last().is_some_and(|(_, at, known)| known == alarm && sample.at < at.saturating_add(SECOND)) {
                        self.alarms.push((sample.member, sample.at, alarm.clone()));
                    }
                }
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let mut scan = Scan::all(end, self.up, self.torn, self.precursors);
        for (member, at, alarm) in self.alarms.iter().filter(|(_, at, _)| !is_corrupted(end.faults, *at)).unique_by(|(.., alarm)| alarm) {
            let explanation = vec![format!("The status of {} shows an alarm of corrupt data: {}", member.name(), shown(alarm))];
            scan.anomalies.add(&CORRUPTION, *at, Anomaly::of_member(*member, explanation));
        }
        let reasons = [scan.unread, scan.machine_trouble.into_values().collect(), scan.cut, scan.not_started].concat();
        scan.anomalies.into_finding(&CHECK, scan.counts, reasons)
    }
}

/// Whether a report of corruption at this time may be due to a fault. A status may arrive a moment after it was true, and a member that
/// another fault keeps behind learns of the alarm, or of its end, only while it catches up.
fn is_corrupted(faults: &[FaultWindow], at: Nanos) -> bool {
    faults.iter().any(|fault| fault.corrupts && fault.from <= at)
        && faults.iter().any(|fault| fault.is_in_force(at.saturating_sub(SECOND), at))
}

/// The members that failed because of their machine (a full disk, no memory), a sentence each, without those whose disk a fault of the run
/// had filled or broken.
pub(super) fn machine_trouble(end: &End<'_>) -> BTreeMap<MemberIndex, String> {
    Scan::all(end, None, BTreeMap::new(), Precursors::default()).machine_trouble
}

/// The last lines that a member logged until a moment, without Go's stack traces. There are none if its log cannot be read.
pub(super) fn last_lines(end: &End<'_>, member: MemberIndex, until: Nanos) -> VecDeque<LogLine> {
    let mut last = VecDeque::new();
    let Some(Ok(log)) = end.info.members.get(member.index()).map(|info| open(end, info)) else { return last };
    let mut is_in_trace = false;
    let began = end.info.started.parse().ok();
    for (number, (text, _)) in (1..).zip(read_lines(log).map_while(Result::ok)) {
        let parsed: Line<'_> = serde_json::from_str(&text).unwrap_or_default();
        if moment(began, parsed.ts).is_some_and(|at| at > until) {
            break;
        }
        is_in_trace = parsed.level.is_empty() && (is_in_trace || text.starts_with("goroutine "));
        if !is_in_trace && !text.trim().is_empty() {
            last.push_back(LogLine { number, message: message(&text) });
            last.drain(..last.len().saturating_sub(LAST_LINES));
        }
    }
    last
}

/// A snapshot that a member has finished installing.
pub(super) struct InstalledSnapshot {
    pub(super) at: Nanos,
    /// The line of the member's log that says so.
    pub(super) line: u64,
    pub(super) index: u64,
    /// Whether the same process afterwards refused its own request to publish its attributes, as one of too many requests.
    pub(super) is_publishing_refused: bool,
}

/// The snapshots in a member's log. There are none if the log cannot be read.
pub(super) fn installed_snapshots(end: &End<'_>, member: MemberIndex) -> Vec<InstalledSnapshot> {
    let mut snapshots: Vec<InstalledSnapshot> = Vec::new();
    let Some(Ok(log)) = end.info.members.get(member.index()).map(|info| open(end, info)) else { return snapshots };
    let began = end.info.started.parse().ok();
    let mut has_restarted = false;
    for (line, (text, _)) in (1..).zip(read_lines(log).map_while(Result::ok)) {
        if text.contains(SNAPSHOT_APPLIED) {
            let parsed: Line<'_> = serde_json::from_str(&text).unwrap_or_default();
            let Some(at) = moment(began, parsed.ts) else { continue };
            snapshots.push(InstalledSnapshot { at, line, index: parsed.snapshot_index, is_publishing_refused: false });
            has_restarted = false;
        } else if text.contains(STARTING) {
            has_restarted = true;
        } else if !has_restarted && let Some(snapshot) = snapshots.last_mut() {
            snapshot.is_publishing_refused |= text.contains(PUBLISHING_FAILED) && text.contains(TOO_MANY_REQUESTS);
        }
    }
    snapshots
}

#[derive(Default)]
struct Scan<'run> {
    faults: &'run [FaultWindow],
    began: Option<DateTime<Utc>>,
    /// When all members were up; `None` if they never were, as far as is known.
    up: Option<Nanos>,
    /// When members first lost unsynced writes.
    torn: BTreeMap<MemberIndex, Nanos>,
    precursors: Precursors,
    anomalies: Anomalies,
    /// Members that failed because of their machine, a sentence each.
    machine_trouble: BTreeMap<MemberIndex, String>,
    /// Logs that could not be scanned, a sentence each.
    unread: Vec<String>,
    /// Logs of which a part was left out, a sentence each.
    cut: Vec<String>,
    /// Members that exited before all were up, a sentence each: they were started wrongly.
    not_started: Vec<String>,
    counts: BTreeMap<String, u64>,
}

/// The fields of a zap line that are used here.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line<'line> {
    level: &'line str,
    ts: &'line str,
    /// The revision of a key that a read did not find in the database.
    #[serde(rename = "revision-main")]
    revision: Revision,
    #[serde(rename = "incoming-leader-snapshot-index")]
    snapshot_index: u64,
}

impl<'run> Scan<'run> {
    /// Scans the logs of all members.
    fn all(end: &End<'run>, up: Option<Nanos>, torn: BTreeMap<MemberIndex, Nanos>, precursors: Precursors) -> Self {
        let mut scan = Self { faults: end.faults, began: end.info.started.parse().ok(), up, torn, precursors, ..Self::default() };
        for (member, info) in (0..=u8::MAX).map(MemberIndex).zip(&end.info.members) {
            match open(end, info).and_then(|log| scan.file(member, log)) {
                Err(error) => scan.unread.push(format!("The log of {} could not be read: {error}.", info.name)),
                Ok(0) => scan.unread.push(format!("The log of {} is empty.", info.name)),
                Ok(_) => {}
            }
        }
        if end.info.members.is_empty() {
            scan.unread.push("No member has a log.".to_owned());
        }
        scan
    }

    /// Scans one member's log; gives the number of lines.
    fn file(&mut self, member: MemberIndex, log: impl BufRead) -> io::Result<u64> {
        let mut log = read_lines(log).multipeek();
        let (mut lines, mut bytes, mut at, mut trace, mut is_cut) = (0u64, 0u64, None, false, false);
        let mut last_panic: Option<Nanos> = None;
        while let Some((text, read)) = log.next().transpose()? {
            (lines, bytes) = (lines + 1, bytes + read);
            if text.starts_with(LOG_CUT) {
                // There are two such lines for one cut, and a member may be started again.
                if !is_cut {
                    self.cut.push(format!("The log of {} grew too large, and a part was not kept (line {lines}).", member.name()));
                }
                is_cut = true;
                continue;
            }
            // etcd flattens nested quotes; only fields at the top of a line are needed, so borrowed text does.
            let parsed: Line<'_> = serde_json::from_str(&text).unwrap_or_default();
            at = moment(self.began, parsed.ts).or(at);
            self.precursors.logged(member, at, &text);
            let is_explained = |kind: &&AnomalyKind| {
                self.is_torn_snapshot(member, at, &parsed, &text)
                    || self.precursors.generated.explains(at, &parsed, &text)
                    || (**kind == CORRUPTION
                        && matches!(parsed.level, "warn" | "error")
                        && at.is_some_and(|at| is_corrupted(self.faults, at)))
            };
            let Some(kind) = classify_line(&parsed, &text).filter(|kind| !is_explained(kind)) else {
                trace &= parsed.level.is_empty();
                continue;
            };
            debug_assert!(!is_routine(&text) || parsed.level.is_empty(), "a long log would not keep this line: {text}");
            // A panic that etcd logs is followed by Go's own message: it counts once.
            let is_again = text.contains(LOGGED_AGAIN)
                && last_panic.zip(at).is_some_and(|(last, now)| now.saturating_sub(last) <= LOGGED_AGAIN_WITHIN);
            let reported_already = trace && parsed.level.is_empty() || is_again;
            (trace, last_panic) = (true, at);
            if !reported_already {
                let stack = if parsed.level.is_empty() { peek_stack(&mut log) } else { String::new() };
                let kind = self.precursors.recognise(member, at, &parsed, &text, &stack).unwrap_or(kind);
                self.add(kind, member, at, lines, &text);
            }
        }
        self.counts.insert(format!("{}_lines", member.name()), lines);
        self.counts.insert(format!("{}_bytes", member.name()), bytes);
        Ok(lines)
    }

    fn is_torn_snapshot(&self, member: MemberIndex, at: Option<Nanos>, line: &Line<'_>, text: &str) -> bool {
        let is_after_cut = self.torn.get(&member).is_some_and(|torn| at.is_none_or(|at| at >= *torn));
        is_after_cut && line.level == "warn" && text.contains(UNREADABLE_SNAPSHOT)
    }

    fn add(&mut self, kind: &'static AnomalyKind, member: MemberIndex, at: Option<Nanos>, line: u64, text: &str) {
        let (name, shown) = (member.name(), shown(text));
        // A moment that is not known is any moment.
        let refuses = |fault: &FaultWindow| fault.refusing_disks.contains(&member) && at.is_none_or(|at| fault.is_in_force(at, at));
        if MACHINE_TROUBLE.iter().any(|words| text.contains(words)) {
            if !self.faults.iter().any(refuses) {
                let trouble = format!("Member {name} failed because of its machine (line {line} of its log): {shown}.");
                self.machine_trouble.entry(member).or_insert(trouble);
            }
        } else if *kind == FATAL && at.is_some_and(|at| self.up.is_none_or(|up| at < up)) {
            self.not_started.push(format!("Member {name} did not start (line {line} of its log): {shown}."));
        } else {
            let what = match kind {
                kind if [&PANIC, &PANIC_WHILE_REMOVED, &PANIC_WHILE_STOPPING, &PANIC_ON_OLD_BACKEND, &SNAPSHOT_INDEX_BEHIND]
                    .contains(&kind) =>
                {
                    "panicked"
                }
                kind if *kind == FATAL || *kind == COMMIT_INDEX_BEHIND => "exited with a fatal error",
                kind if generated::is_known_crash(kind) => "crashed",
                _ => "reported corrupt data",
            };
            let mut explanation = vec![format!("{name} {what} (line {line} of its log): {shown}")];
            explanation.extend(self.precursors.generated.context(at));
            let log_line = Some(LogLine { number: line, message: message(text) });
            self.anomalies.add(kind, at.unwrap_or(0), Anomaly { log_line, ..Anomaly::of_member(member, explanation) });
        }
    }
}

/// The kind of anomaly that a line is, if any.
fn classify_line(line: &Line<'_>, text: &str) -> Option<&'static AnomalyKind> {
    let corruption = || CORRUPTION_WORDS.iter().any(|words| text.contains(words)).then_some(&CORRUPTION);
    match line.level {
        // A line of Go's runtime or the race detector; etcd 3.4 without zap marks critical lines with a C.
        "" if text.starts_with("panic: ") || text.starts_with("fatal error: ") || text.contains("WARNING: DATA RACE") => Some(&PANIC),
        "" if text.get(26..).is_some_and(|rest| rest.starts_with(" C | ")) => Some(&FATAL),
        "" | "debug" | "info" => None,
        "panic" if text.contains(REMOVED) => Some(&PANIC_WHILE_REMOVED),
        "panic" | "dpanic" => corruption().or(Some(&PANIC)),
        "fatal" => corruption().or(Some(&FATAL)),
        _ => corruption(),
    }
}

/// The frames of the goroutine that has just panicked. Other goroutines may still log between them.
fn peek_stack(log: &mut MultiPeek<impl Iterator<Item = io::Result<(String, u64)>>>) -> String {
    let following = from_fn(|| Some(log.peek()?.as_ref().ok()?.0.clone())).take(STACK_LINES_MAX);
    let of_go = following.take_while(|text| !text.contains(STARTING)).filter(|text| !text.starts_with('{'));
    of_go.skip_while(|text| !text.starts_with("goroutine ")).take_while(|text| !text.is_empty()).join("\n")
}

/// What a line says: the message and the error of a zap line, or else the whole line.
fn message(text: &str) -> String {
    let fields: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    let parts: Vec<&str> = ["msg", "error", "panic"].iter().filter_map(|name| fields.get(name)?.as_str()).collect();
    if parts.is_empty() { shown(text) } else { shown(&parts.join(": ")) }
}

/// The part of a line that is shown.
fn shown(text: &str) -> String {
    text.chars().take(600).collect()
}
