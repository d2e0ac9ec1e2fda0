//! Events of the run that make a message in a member's log the sign of a known bug. Without them the same message is a new bug.

use std::collections::{BTreeMap, BTreeSet};

use super::generated::Generated;
use super::{COMMIT_INDEX_BEHIND, Line, PANIC_ON_OLD_BACKEND, PANIC_WHILE_STOPPING, RECREATED_KEY_COMPACTED, SNAPSHOT_INDEX_BEHIND};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::KeyRange;
use ticketcd_history::event::{MemberChange, MemberEvent};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::member_log::{BACKEND_CLOSING, STARTING, STOPPING};
use ticketcd_history::request::{Request, Response, ResponseBody, TxnOp, executed};
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// The message of a read that finds a key in the index and not in the database (`rangeKeys` in etcd's `mvcc/kvstore_txn.go`).
const VALUE_MISSING: &str = "range failed to find revision pair";

/// The error of `validateConsistentIndex` in etcd's `verify/verify.go`, which a member with `ETCD_VERIFY` runs when it shuts down.
const AHEAD_OF_COMMIT: &str = "must be <= WAL.HardState.commit";

/// The assertion `verifySnapshotIndex` in etcd's `etcdserver/server.go`.
const SNAPSHOT_ASSERTION: &str = "isn't equal to snapshot index";

const NIL_POINTER: &str = "panic: runtime error: invalid memory address or nil pointer dereference";

/// How long after a member has begun to close its old backend a request may still be using it. Closing takes one commit.
const BACKEND_CLOSES_WITHIN: Nanos = 5_000_000_000;

const SIGKILL: i32 = 9;
/// A container reports 128 and the signal.
const KILLED_CONTAINER: i32 = 128 + SIGKILL;

#[derive(Default)]
pub(super) struct Precursors {
    /// The revisions of transactions that deleted a range and then put a key in it.
    recreations: BTreeSet<Revision>,
    /// When each member was first killed.
    kills: BTreeMap<MemberIndex, Nanos>,
    /// The members that are shutting down, at the line of their log that was read last.
    stopping: BTreeSet<MemberIndex>,
    /// When each member began to close the backend that a snapshot had replaced, unless it has restarted since.
    backend_closings: BTreeMap<MemberIndex, Nanos>,
    has_panicked_on_old_backend: bool,
    pub(super) generated: Generated,
}

impl Precursors {
    pub(super) fn responded(&mut self, request: &Request, response: &Response) {
        let (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) = (request, &response.body) else { return };
        let mut deleted = Vec::new();
        for (operation, result) in executed(txn, *succeeded, responses) {
            match operation {
                TxnOp::Delete(delete) if result.wrote() => deleted.push(KeyRange::new(&delete.key, &delete.range_end)),
                TxnOp::Put(put) if deleted.iter().any(|range| range.contains(put.key.as_bytes())) => {
                    self.recreations.insert(response.revision);
                }
                _ => {}
            }
        }
    }

    pub(super) fn member(&mut self, event: &MemberEvent) {
        if let MemberChange::Exited { exit: ProcessExit::Signal(SIGKILL) | ProcessExit::Code(KILLED_CONTAINER), .. } = event.change {
            self.kills.entry(event.member).or_insert(event.at);
        }
    }

    pub(super) fn logged(&mut self, member: MemberIndex, at: Option<Nanos>, text: &str) {
        if STOPPING.iter().any(|message| text.contains(message)) {
            self.stopping.insert(member);
        } else if self.stopping.contains(&member) && text.contains(STARTING) {
            self.stopping.remove(&member);
        }
        if text.contains(BACKEND_CLOSING) {
            self.backend_closings.extend(at.map(|at| (member, at)));
        } else if text.contains(STARTING) {
            self.backend_closings.remove(&member);
        }
    }

    /// The kind of anomaly of a line that shows a known bug. `stack` is the trace that Go printed after the line, if any.
    pub(super) fn recognise(
        &mut self,
        member: MemberIndex,
        at: Option<Nanos>,
        line: &Line<'_>,
        text: &str,
        stack: &str,
    ) -> Option<&'static AnomalyKind> {
        if let Some(kind) = self.generated.recognise(at, text) {
            return Some(kind);
        }
        if text.starts_with(NIL_POINTER) && self.stopping.contains(&member) {
            return Some(&PANIC_WHILE_STOPPING);
        }
        let is_closing =
            self.backend_closings.get(&member).zip(at).is_some_and(|(began, at)| at.saturating_sub(*began) <= BACKEND_CLOSES_WITHIN);
        // The race is rare. A build that panics twice in a run more likely never gives its auth store the new backend. The stack trace is
        // the same, so the first panic of such a build is mistaken for etcd/snapshot-auth.
        if text.starts_with(NIL_POINTER) && is_closing && is_permission_check(stack) && !self.has_panicked_on_old_backend {
            self.has_panicked_on_old_backend = true;
            return Some(&PANIC_ON_OLD_BACKEND);
        }
        // The receiver of a snapshot asserts the same as its sender, so the kill may have hit another member.
        if is_snapshot_behind(text) && self.kills.values().any(|killed| at.is_some_and(|at| *killed < at)) {
            return Some(&SNAPSHOT_INDEX_BEHIND);
        }
        if line.level != "fatal" {
            return None;
        }
        if text.contains(VALUE_MISSING) && self.recreations.contains(&line.revision) {
            return Some(&RECREATED_KEY_COMPACTED);
        }
        let was_killed = self.kills.get(&member).zip(at).is_some_and(|(killed, at)| *killed < at);
        (was_killed && text.contains(AHEAD_OF_COMMIT)).then_some(&COMMIT_INDEX_BEHIND)
    }
}

/// Whether the auth store was reading the database for a client's request. The apply loop cannot race with a snapshot that it applies itself.
fn is_permission_check(stack: &str) -> bool {
    stack.contains("go.etcd.io/bbolt.") && stack.contains("auth.(*authStore).") && !stack.contains("(*EtcdServer).apply")
}

/// Whether the assertion failed with a database that is ahead of its snapshot. One that is behind lacks entries, which is a new bug.
fn is_snapshot_behind(text: &str) -> bool {
    // The message ends with a number in 3.6, and with a map of both in 3.7. The consistent index comes first.
    let Some(start) = text.find("consistent_index").filter(|_| text.contains(SNAPSHOT_ASSERTION)) else { return false };
    let mut numbers = text[start..].split(|letter: char| !letter.is_ascii_digit()).filter_map(|digits| digits.parse::<u64>().ok());
    numbers.next().zip(numbers.next()).is_some_and(|(consistent, snapshot)| consistent > snapshot)
}
