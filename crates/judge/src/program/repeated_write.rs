//! Warns of a write that was applied twice: its response was lost, the process sent the same request again, and etcd committed both
//! attempts.
//!
//! An attempt without a response counts as committed if a revision contains its puts and no call was acknowledged with that revision. If
//! other attempts without a response have the same puts, such revisions are attributed to them first. Three kinds of repetition are not
//! retries: a request that the process also repeats after an acknowledgement, such as a heartbeat; another attempt to take a lock; and a
//! write that belongs to new work (see `lead_up`).
//!
//! The retry may come from the client library rather than the program. Go's `client/v3` resends any request, including a write, when the
//! server responds with `Canceled` or `DeadlineExceeded`. A compare in the write protects the program in either case.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, Hasher};

use itertools::Itertools;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::holdings::is_lock_attempt;
use super::lead_up::{Repetition, Shape, Write};
use super::steps::{Actor, Commits, Steps};
use super::warnings::Warnings;
use super::{Process, ProgramCall, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::anomaly_table::AnomalyTable;
use crate::core::excerpt::first_few;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::request::{CompareTarget, Put, Request, TxnOp};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub static KIND: AnomalyKind =
    AnomalyKind::new("applied_twice", "A process retried a write whose response was lost, and etcd applied both attempts.")
        .with_details("Add a compare that fails once the first attempt has been applied, or read the key before you retry.");

/// A process that times out retries at once. If the retry uses another connection, it may be recorded up to this long before the end of the
/// first attempt.
const OVERTAKING_MAX: Nanos = 100_000_000;

/// The most attempts that a warning lists.
const SHOWN_MAX: usize = 4;

#[derive(Default)]
pub(super) struct RepeatedWrites {
    /// The revisions for which no call has been acknowledged so far, each with the hash of its puts.
    unacknowledged: FxHashMap<Revision, u64>,
    /// Revisions that were acknowledged before a collector delivered them.
    acknowledged_early: FxHashSet<Revision>,
    newest: Revision,
    /// How many attempts ended without a response, by the hash of their puts.
    unknown_counts: FxHashMap<u64, usize>,
    /// The writes whose first attempt had no response, by [`write_fingerprint`].
    retried: FxHashMap<u64, Attempts>,
    /// The fingerprints of the writes that were acknowledged.
    completed: FxHashSet<u64>,
    /// The acknowledged writes of each process, in the order of their responses.
    writes: FxHashMap<Process, Vec<Write>>,
}

/// The attempts of one write, the first of which had no response.
struct Attempts {
    keys: Vec<Blob>,
    puts_hash: u64,
    without_response: Vec<UnknownAttempt>,
    /// The last attempt, if it was acknowledged, and its revision.
    acknowledged: Option<(ProgramCall, Revision)>,
}

struct UnknownAttempt {
    call: ProgramCall,
    done: Nanos,
    error: String,
    timed_out: bool,
}

impl UnknownAttempt {
    /// Whether `retry` was sent after this attempt ended, so that it is a retry and not a concurrent request.
    fn can_be_retried_by(&self, retry: ProgramCall) -> bool {
        let overtaking = if self.timed_out { OVERTAKING_MAX.min(self.done.saturating_sub(self.call.sent_at) / 2) } else { 0 };
        retry.sent_at + overtaking >= self.done
    }
}

impl RepeatedWrites {
    /// Remembers the puts of a new revision until a call is acknowledged with it.
    pub(super) fn observe_revision(&mut self, revision: Revision, events: &[WatchEvent]) {
        self.newest = revision;
        if !self.acknowledged_early.remove(&revision) {
            let puts = events.iter().filter(|event| !event.deleted);
            self.unacknowledged.insert(revision, hash_pairs(puts.map(|event| (&event.kv.key, &event.kv.value))));
        }
    }

    /// Records that a call was acknowledged with `revision`, which therefore cannot be the work of an attempt without a response.
    pub(super) fn mark_acknowledged(&mut self, revision: Revision) {
        if revision > self.newest {
            self.acknowledged_early.insert(revision);
        }
        self.unacknowledged.remove(&revision);
    }

    /// Adds a call that puts keys to the attempts of its write, if it was applied or may have been.
    pub(super) fn observe_return(&mut self, call: ProgramCall, request: &Request, returned: &Return) {
        let Some(puts_hash) = hash_of_puts(request) else { return };
        let write_id = write_fingerprint(call.process, puts_hash, request);
        let puts = success_puts(request);
        let keys = FxBuildHasher.hash_one(puts.iter().map(|put| &put.key).collect_vec());
        let shape = puts.first().map(|put| Shape::of(&put.key)).unwrap_or_default();
        let writes = self.writes.entry(call.process).or_default();
        let is_retry = self.retried.get(&write_id).is_some_and(|attempts| attempts.is_retry(call, keys, shape, writes));
        match &returned.outcome {
            CallOutcome::Ok(response) if response.wrote() => {
                writes.push(Write { sent: call.sent_at, done: returned.done, shape, keys, puts: puts_hash });
                self.record_success(write_id, call, is_retry, response.revision);
            }
            CallOutcome::Unknown { message, .. } => {
                *self.unknown_counts.entry(puts_hash).or_default() += 1;
                // Repeating an acknowledged write or a lock attempt is intended.
                if self.completed.contains(&write_id) || takes_lock(request) {
                    self.retried.remove(&write_id);
                    return;
                }
                let keys = puts.iter().map(|put| put.key.clone()).collect();
                let first = Attempts { keys, puts_hash, without_response: Vec::new(), acknowledged: None };
                let attempts = self.retried.entry(write_id).or_insert(first);
                if attempts.without_response.is_empty() || is_retry {
                    let timed_out = returned.outcome.is_timeout();
                    attempts.without_response.push(UnknownAttempt { call, done: returned.done, error: message.clone(), timed_out });
                }
            }
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
        }
    }

    /// Records an acknowledged attempt. A write that is acknowledged twice is repeated on purpose, so it stops being tracked.
    fn record_success(&mut self, write_id: u64, call: ProgramCall, is_retry: bool, revision: Revision) {
        if !self.completed.insert(write_id) {
            self.retried.remove(&write_id);
        } else if let Some(attempts) = self.retried.get_mut(&write_id).filter(|_| is_retry) {
            attempts.acknowledged = Some((call, revision));
        }
    }

    /// The revisions for which no call was acknowledged, in ascending order, by the hash of their puts.
    fn unacknowledged_by_puts(&self) -> HashMap<u64, Vec<Revision>> {
        self.unacknowledged.iter().map(|(revision, puts_hash)| (*puts_hash, *revision)).sorted_unstable().into_group_map()
    }

    /// The revision of each attempt without a response, by the hash of its puts, where exactly one attempt and one revision have that hash.
    pub(super) fn unambiguous_revisions(&self) -> FxHashMap<u64, Revision> {
        let is_unambiguous =
            |(puts_hash, revisions): &(u64, Vec<Revision>)| revisions.len() == 1 && self.unknown_counts.get(puts_hash) == Some(&1);
        self.unacknowledged_by_puts().into_iter().filter(is_unambiguous).map(|(puts_hash, revisions)| (puts_hash, revisions[0])).collect()
    }

    /// Adds a warning for each write that was applied more than once. Returns the reason if that could not have happened in this run.
    ///
    /// An instance gets a warning only if its retry undid another write, because the default scenario for instances loses responses on
    /// purpose.
    pub(super) fn add_warnings(self, versions: &Versions, commits: &Commits, warnings: &mut Warnings) -> Option<Unchecked> {
        if self.completed.is_empty() && self.unknown_counts.is_empty() {
            return Some(Unchecked::NoPuts);
        }
        let unacknowledged_by_puts = self.unacknowledged_by_puts();
        let mut unchecked = (!self.unknown_counts.keys().any(|puts_hash| unacknowledged_by_puts.contains_key(puts_hash)))
            .then_some(Unchecked::NoLostResponse);
        for attempts in self.retried.values().sorted_by_key(|attempts| attempts.without_response.first().map(|first| first.call.id)) {
            let own = attempts.without_response.len();
            // Other writes with the same puts get the matching revisions first, which errs in the program's favour.
            let others = self.unknown_counts.get(&attempts.puts_hash).map_or(0, |all| all - own);
            let unacknowledged = unacknowledged_by_puts.get(&attempts.puts_hash).into_iter().flatten().skip(others).take(own).copied();
            let revisions = unacknowledged.chain(attempts.acknowledged.map(|(_, revision)| revision)).sorted_unstable().collect_vec();
            let (Some(first), 2..) = (attempts.without_response.first(), revisions.len()) else { continue };
            let undone = attempts.undone_change(&revisions, versions);
            if undone.is_some() || first.call.process.instance.is_none() {
                let table = Some(attempts.table(first.call.process, &revisions, undone, commits));
                let at = commits.time_of(revisions[1]).unwrap_or(first.done);
                warnings.add(&KIND, at, Anomaly { table, ..attempts.describe(first.call, &revisions, undone) });
            } else {
                unchecked = Some(Unchecked::NothingUndone);
            }
        }
        unchecked
    }
}

impl Attempts {
    /// Whether this call retries an identical request. `keys` is the hash of the call's keys, and `writes` lists its process's writes.
    fn is_retry(&self, call: ProgramCall, keys: u64, shape: Shape, writes: &[Write]) -> bool {
        let Some((first, last)) = self.without_response.first().zip(self.without_response.last()) else { return false };
        let repetition = Repetition { keys, shape, first_sent: first.call.sent_at, failed: last.done, sent: call.sent_at };
        last.can_be_retried_by(call) && !repetition.is_new_work(writes)
    }

    /// The revision of another change to one of the keys between the first and the last of `revisions`. The retry overwrote that change.
    fn undone_change(&self, revisions: &[Revision], versions: &Versions) -> Option<Revision> {
        let between = *revisions.first()?..*revisions.last()?;
        let changes = self.keys.iter().flat_map(|key| versions.chains(KeyRange::single(key))).flatten();
        changes.map(|kv| kv.mod_revision).find(|revision| between.contains(revision) && !revisions.contains(revision))
    }

    /// Builds the warning's table. `revisions` are those at which the write was applied, and `undone` is a change that the retry overwrote.
    fn table(&self, process: Process, revisions: &[Revision], undone: Option<Revision>, commits: &Commits) -> AnomalyTable {
        let keys = first_few(&self.keys.iter().map(Blob::to_text).collect_vec(), 1);
        let mut steps = Steps::new(commits);
        let attempts =
            self.without_response.iter().map(|attempt| attempt.call).take(SHOWN_MAX).chain(self.acknowledged.map(|(call, _)| call));
        for (number, call) in attempts.enumerate() {
            let action = if number == 0 { format!("sends a write of {keys}") } else { "gets no response, sends it again".to_owned() };
            steps.add_step(call.sent_at, process, action);
        }
        if let [first, .., last] = revisions {
            steps.add_commit(*first, Actor::Etcd, "applies the write");
            steps.add_commit(*last, Actor::Etcd, "applies it again");
            steps.remark(undone.map_or_else(|| format!("{} times in all", revisions.len()), |undone| format!("undoes revision {undone}")));
        }
        if let Some(undone) = undone {
            steps.add_commit_by_author(undone, "changes the same key");
        }
        steps.into_table("A write was applied but its response was lost, and the retry was applied as well.")
    }

    /// Builds the warning's sentences: each attempt, and the revisions at which the write was applied.
    fn describe(&self, first: ProgramCall, revisions: &[Revision], undone: Option<Revision>) -> Anomaly {
        let keys = self.keys.iter().map(Blob::to_text).collect_vec();
        let mut explanation = Vec::new();
        for (number, UnknownAttempt { call, done, error, .. }) in self.without_response.iter().take(SHOWN_MAX).enumerate() {
            let what = match number {
                0 => format!("{} put {}", first.process, first_few(&keys, 3)),
                _ => "it sent the same request again".to_owned(),
            };
            let outcome = format!("At {:.3} s the call ended with an unknown outcome: {error}.", seconds(*done));
            explanation.push(format!("At {:.3} s {what} ({}). {outcome}", seconds(call.sent_at), call.name()));
        }
        explanation.extend(self.acknowledged.map(|(call, revision)| {
            format!("At {:.3} s it sent the same request again ({}), which became revision {revision}.", seconds(call.sent_at), call.name())
        }));
        let listed = first_few(&revisions.iter().map(Revision::to_string).collect_vec(), SHOWN_MAX);
        explanation.push(format!("The write was applied {} times: at revisions {listed}.", revisions.len()));
        explanation.extend(undone.map(|revision| format!("The retry undid the change at revision {revision}.")));
        let severity = revisions.len() as u64;
        Anomaly { severity, revision: revisions.last().copied(), keys, ..Anomaly::of_member(first.member, explanation) }
    }
}

/// The puts that a request executes if its compares hold.
fn success_puts(request: &Request) -> Vec<&Put> {
    match request {
        Request::Put(put) => vec![put],
        Request::Txn(txn) => txn.success.iter().filter_map(|step| if let TxnOp::Put(put) = step { Some(put) } else { None }).collect(),
        _ => Vec::new(),
    }
}

fn takes_lock(request: &Request) -> bool {
    let Request::Txn(txn) = request else { return false };
    success_puts(request).iter().any(|put| is_lock_attempt(txn, put))
}

/// The hash of the keys and values that a request puts if its compares hold, or `None` if it puts nothing.
pub(super) fn hash_of_puts(request: &Request) -> Option<u64> {
    let puts = success_puts(request);
    (!puts.is_empty()).then(|| hash_pairs(puts.iter().map(|put| (&put.key, &put.value))))
}

fn hash_pairs<'put>(puts: impl Iterator<Item = (&'put Blob, &'put Blob)>) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    puts.for_each(|put| put.hash(&mut hasher));
    hasher.finish()
}

/// A hash that is the same for all attempts of one write. It includes the compares and leases, because a process that changes those has
/// read again and is making a new write.
fn write_fingerprint(process: Process, puts_hash: u64, request: &Request) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    (process, puts_hash).hash(&mut hasher);
    success_puts(request).iter().for_each(|put| put.lease.hash(&mut hasher));
    let compares = if let Request::Txn(txn) = request { txn.compares.as_slice() } else { &[] };
    for compare in compares {
        match &compare.target {
            CompareTarget::Value(value) => value.hash(&mut hasher),
            CompareTarget::Version(number)
            | CompareTarget::CreateRevision(number)
            | CompareTarget::ModRevision(number)
            | CompareTarget::Lease(number) => {
                number.hash(&mut hasher);
            }
        }
    }
    hasher.finish()
}
