//! A write that was applied twice: its response was lost, the process sent the same request again, and both attempts were committed.
//!
//! An attempt without a response was committed if a revision has its puts and was acknowledged to no call. Where other attempts without a
//! response have the same puts, such revisions are theirs first. A request that a process also repeats after an acknowledgement, such as
//! a heartbeat, is no retry. Nor is the creation of a leased key under a compare on it: that takes a lock, once more.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, Hasher};

use itertools::Itertools;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::holdings::is_contest;
use super::steps::{Actor, Commits, Steps};
use super::warnings::Warnings;
use super::{Process, Sent, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::anomaly_table::AnomalyTable;
use crate::core::excerpt::first_few;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::request::{CompareTarget, Put, Request, TxnOp};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "applied_twice",
    "A process retried a write whose response was lost, and etcd applied both attempts. Add a compare that fails once the first attempt has been applied, or read the key before you retry.",
);

/// A process that gives up a call sends its retry at once, and on another connection the retry may be recorded first.
const OVERTAKING_MAX: Nanos = 100_000_000;

/// Attempts that a warning lists.
const SHOWN_MAX: usize = 4;

#[derive(Default)]
pub(super) struct RepeatedWrites {
    /// The hash of the puts of each revision that was not acknowledged so far.
    unacknowledged: FxHashMap<Revision, u64>,
    /// Revisions that were acknowledged before a collector delivered them.
    acknowledged_early: FxHashSet<Revision>,
    newest: Revision,
    /// How many attempts without a response have the puts with each hash.
    without_response: FxHashMap<u64, usize>,
    /// By the hash of process and request.
    lost: FxHashMap<u64, Attempts>,
    /// The same hashes of the writes that were acknowledged.
    completed: FxHashSet<u64>,
}

/// The attempts of one write, of which the first has no response.
struct Attempts {
    keys: Vec<Blob>,
    content: u64,
    without_response: Vec<WithoutResponse>,
    /// The last attempt, if it was acknowledged, and its revision.
    acknowledged: Option<(Sent, Revision)>,
}

struct WithoutResponse {
    call: Sent,
    done: Nanos,
    error: String,
    was_given_up: bool,
}

impl WithoutResponse {
    fn precedes(&self, retry: Sent) -> bool {
        let overtaking = if self.was_given_up { OVERTAKING_MAX.min(self.done.saturating_sub(self.call.at) / 2) } else { 0 };
        retry.at + overtaking >= self.done
    }
}

impl RepeatedWrites {
    pub(super) fn committed(&mut self, revision: Revision, events: &[WatchEvent]) {
        self.newest = revision;
        if !self.acknowledged_early.remove(&revision) {
            let puts = events.iter().filter(|event| !event.deleted);
            self.unacknowledged.insert(revision, content(puts.map(|event| (&event.kv.key, &event.kv.value))));
        }
    }

    pub(super) fn acknowledged(&mut self, revision: Revision) {
        if revision > self.newest {
            self.acknowledged_early.insert(revision);
        }
        self.unacknowledged.remove(&revision);
    }

    pub(super) fn returned(&mut self, call: Sent, request: &Request, returned: &Return) {
        let Some(content) = content_of(request) else { return };
        let write = fingerprint(call.process, content, request);
        match &returned.outcome {
            CallOutcome::Ok(response) if response.wrote() => self.succeeded(write, call, response.revision),
            CallOutcome::Unknown { message, .. } => {
                *self.without_response.entry(content).or_default() += 1;
                if self.completed.contains(&write) || takes_lock(request) {
                    self.lost.remove(&write);
                    return;
                }
                let keys = puts(request).iter().map(|put| put.key.clone()).collect();
                let attempts =
                    self.lost.entry(write).or_insert(Attempts { keys, content, without_response: Vec::new(), acknowledged: None });
                if attempts.without_response.last().is_none_or(|last| last.precedes(call)) {
                    let was_given_up = returned.outcome.is_timeout();
                    attempts.without_response.push(WithoutResponse { call, done: returned.done, error: message.clone(), was_given_up });
                }
            }
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
        }
    }

    fn succeeded(&mut self, write: u64, call: Sent, revision: Revision) {
        if !self.completed.insert(write) {
            self.lost.remove(&write);
        } else if let Some(attempts) = self.lost.get_mut(&write)
            && attempts.without_response.last().is_some_and(|last| last.precedes(call))
        {
            attempts.acknowledged = Some((call, revision));
        }
    }

    /// The revisions that no call has acknowledged, by the hash of their puts.
    fn by_content(&self) -> HashMap<u64, Vec<Revision>> {
        self.unacknowledged.iter().map(|(revision, content)| (*content, *revision)).sorted_unstable().into_group_map()
    }

    /// Those of them that only one attempt without a response can have written.
    pub(super) fn sole_revisions(&self) -> FxHashMap<u64, Revision> {
        let is_sole = |(content, revisions): &(u64, Vec<Revision>)| revisions.len() == 1 && self.without_response.get(content) == Some(&1);
        self.by_content().into_iter().filter(is_sole).map(|(content, revisions)| (content, revisions[0])).collect()
    }

    /// An instance is warned only of a retry that undid another write, because its default scenario loses responses on purpose.
    /// Returns why no write could have been applied twice, if none could.
    pub(super) fn finish(self, versions: &Versions, commits: &Commits, warnings: &mut Warnings) -> Option<Unchecked> {
        if self.completed.is_empty() && self.without_response.is_empty() {
            return Some(Unchecked::NoPuts);
        }
        let by_content = self.by_content();
        let mut unchecked =
            (!self.without_response.keys().any(|content| by_content.contains_key(content))).then_some(Unchecked::NoLostResponse);
        for attempts in self.lost.values().sorted_by_key(|attempts| attempts.without_response.first().map(|first| first.call.id)) {
            let own = attempts.without_response.len();
            let others = self.without_response.get(&attempts.content).map_or(0, |all| all - own);
            let unacknowledged = by_content.get(&attempts.content).into_iter().flatten().skip(others).take(own).copied();
            let revisions = unacknowledged.chain(attempts.acknowledged.map(|(_, revision)| revision)).sorted_unstable().collect_vec();
            let (Some(first), 2..) = (attempts.without_response.first(), revisions.len()) else { continue };
            let undone = attempts.undone(&revisions, versions);
            if undone.is_some() || first.call.process.instance.is_none() {
                let table = Some(attempts.table(first.call.process, &revisions, undone, commits));
                let at = commits.time(revisions[1]).unwrap_or(first.done);
                warnings.add(&KIND, at, Anomaly { table, ..attempts.describe(first.call, &revisions, undone) });
            } else {
                unchecked = Some(Unchecked::NothingUndone);
            }
        }
        unchecked
    }
}

impl Attempts {
    /// Another change of one of the keys between the first and the last of these revisions.
    fn undone(&self, revisions: &[Revision], versions: &Versions) -> Option<Revision> {
        let between = *revisions.first()?..*revisions.last()?;
        let changes = self.keys.iter().flat_map(|key| versions.chains(KeyRange::single(key))).flatten();
        changes.map(|kv| kv.mod_revision).find(|revision| between.contains(revision) && !revisions.contains(revision))
    }

    fn table(&self, process: Process, revisions: &[Revision], undone: Option<Revision>, commits: &Commits) -> AnomalyTable {
        let keys = first_few(&self.keys.iter().map(Blob::to_text).collect_vec(), 1);
        let mut steps = Steps::new(commits);
        let attempts =
            self.without_response.iter().map(|attempt| attempt.call).take(SHOWN_MAX).chain(self.acknowledged.map(|(call, _)| call));
        for (number, call) in attempts.enumerate() {
            let action = if number == 0 { format!("sends a write of {keys}") } else { "has no response, sends it again".to_owned() };
            steps.step(call.at, process, action);
        }
        if let [first, .., last] = revisions {
            steps.commit(*first, Actor::Etcd, "applies the write");
            steps.commit(*last, Actor::Etcd, "applies it again");
            steps.remark(undone.map_or_else(|| format!("{} times in all", revisions.len()), |undone| format!("undoes revision {undone}")));
        }
        if let Some(undone) = undone {
            steps.commit_by_author(undone, "changes the same key");
        }
        steps.into_table("A write was applied but its response was lost, and the retry was applied as well.")
    }

    fn describe(&self, first: Sent, revisions: &[Revision], undone: Option<Revision>) -> Anomaly {
        let keys = self.keys.iter().map(Blob::to_text).collect_vec();
        let mut explanation = Vec::new();
        for (number, WithoutResponse { call, done, error, .. }) in self.without_response.iter().take(SHOWN_MAX).enumerate() {
            let what = match number {
                0 => format!("{} put {}", first.process, first_few(&keys, 3)),
                _ => "it sent the same request again".to_owned(),
            };
            let lost = format!("At {:.3} s the call ended with an unknown outcome: {error}.", seconds(*done));
            explanation.push(format!("At {:.3} s {what} ({}). {lost}", seconds(call.at), call.name()));
        }
        explanation.extend(self.acknowledged.map(|(call, revision)| {
            format!("At {:.3} s it sent the same request again ({}), which became revision {revision}.", seconds(call.at), call.name())
        }));
        let listed = first_few(&revisions.iter().map(Revision::to_string).collect_vec(), SHOWN_MAX);
        explanation.push(format!("The write was applied {} times: at revisions {listed}.", revisions.len()));
        explanation.extend(undone.map(|revision| format!("The retry undid the change at revision {revision}.")));
        let severity = revisions.len() as u64;
        Anomaly { severity, revision: revisions.last().copied(), keys, ..Anomaly::of_member(first.member, explanation) }
    }
}

/// What a request puts when its compares hold.
fn puts(request: &Request) -> Vec<&Put> {
    match request {
        Request::Put(put) => vec![put],
        Request::Txn(txn) => txn.success.iter().filter_map(|step| if let TxnOp::Put(put) = step { Some(put) } else { None }).collect(),
        _ => Vec::new(),
    }
}

fn takes_lock(request: &Request) -> bool {
    let Request::Txn(txn) = request else { return false };
    puts(request).iter().any(|put| is_contest(txn, put))
}

/// The hash of what a request puts, if anything.
pub(super) fn content_of(request: &Request) -> Option<u64> {
    let puts = puts(request);
    (!puts.is_empty()).then(|| content(puts.iter().map(|put| (&put.key, &put.value))))
}

fn content<'put>(puts: impl Iterator<Item = (&'put Blob, &'put Blob)>) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    puts.for_each(|put| put.hash(&mut hasher));
    hasher.finish()
}

/// The same puts under other compares or leases are another write: its process has read again.
fn fingerprint(process: Process, content: u64, request: &Request) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    (process, content).hash(&mut hasher);
    puts(request).iter().for_each(|put| put.lease.hash(&mut hasher));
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
