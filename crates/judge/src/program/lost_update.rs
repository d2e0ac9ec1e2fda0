//! A lost update: a process reads a key, puts it without a compare, and the put replaces a version that the process had not seen.
//!
//! A put counts as computed from a read while the process has read the key more often than it has put it, since one of its puts of the
//! key last ended. A put without such a read is blind, as that of a heartbeat is, and the last writer is meant to win. A process has seen
//! what a response or a watch event showed it before it sent the put.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::steps::{Actor, Commits, Steps, key_and_value};
use super::warnings::Warnings;
use super::{Process, Sent, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallId, CallOutcome, Return};
use ticketcd_history::request::{Compare, KeyValue, Put, Range, RangeResponse, Relation, Request, Txn, TxnOp};
use ticketcd_history::{Blob, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "lost_update",
    "A process read a key and wrote it back without a compare, overwriting a write that it had never seen. Write in a transaction that compares the key's mod_revision with the one you read, and start over if the compare fails.",
);

#[derive(Default)]
pub(super) struct LostUpdates {
    /// By process and key.
    reads: FxHashMap<(Process, Blob), Read>,
    /// The unguarded puts of calls in flight.
    sent: FxHashMap<CallId, Vec<Update>>,
    /// Those that were acknowledged, until the log has reached their revision.
    acknowledged: BTreeMap<Revision, Vec<Update>>,
    /// The writes that overwrote a change their process had not seen, each with its own revision and the lost write's revision.
    lost: Vec<(Update, Revision, Revision)>,
    writers: FxHashMap<Blob, Writers>,
}

/// Who has put a key, and how.
struct Writers {
    first: Process,
    /// Whether another process has put it too, or one process had two updates of it in flight.
    compete: bool,
    /// Whether one of them had read it before.
    update: bool,
}

/// The last read of a key.
#[derive(Clone, Copy)]
struct Read {
    call: Sent,
    /// The newest write of the key that the process has seen; 0 for none.
    seen: Revision,
    /// Reads that no put has followed yet.
    unused: u32,
    /// Whether a put that followed a read is in flight.
    is_updating: bool,
}

struct Update {
    key: Blob,
    call: Sent,
    read: Read,
}

impl LostUpdates {
    pub(super) fn read(&mut self, call: Sent, range: &Range, found: &RangeResponse) {
        if range.keys_only {
            return found.kvs.iter().for_each(|kv| self.notified(call.process, kv));
        }
        let absent = (found.kvs.is_empty() && range.range_end.is_empty()).then_some((&range.key, 0));
        for (key, revision) in found.kvs.iter().map(|kv| (&kv.key, kv.mod_revision)).chain(absent) {
            let last =
                self.reads.entry((call.process, key.clone())).or_insert(Read { call, seen: revision, unused: 0, is_updating: false });
            *last = Read { call, seen: revision.max(last.seen), unused: last.unused.saturating_add(1), ..*last };
        }
    }

    /// A process learnt of a write, but not by reading its value.
    pub(super) fn notified(&mut self, process: Process, kv: &KeyValue) {
        if let Some(read) = self.reads.get_mut(&(process, kv.key.clone())) {
            read.seen = read.seen.max(kv.mod_revision);
        }
    }

    pub(super) fn sent(&mut self, call: Sent, request: &Request) {
        for (put, is_guarded) in puts(request) {
            let writers = self.writers.entry(put.key.clone()).or_insert(Writers { first: call.process, compete: false, update: false });
            writers.compete |= writers.first != call.process;
            let Some(read) = self.reads.get_mut(&(call.process, put.key.clone())).filter(|read| read.unused > 0) else { continue };
            writers.update = true;
            writers.compete |= std::mem::replace(&mut read.is_updating, true);
            read.unused -= 1;
            if !is_guarded && !put.ignore_value {
                self.sent.entry(call.id).or_default().push(Update { key: put.key.clone(), call, read: *read });
            }
        }
    }

    pub(super) fn returned(&mut self, call: Sent, request: &Request, returned: &Return) {
        for (put, _) in puts(request) {
            self.reads.remove(&(call.process, put.key.clone()));
        }
        if let (Some(updates), CallOutcome::Ok(response)) = (self.sent.remove(&call.id), &returned.outcome)
            && response.wrote()
        {
            self.acknowledged.insert(response.revision, updates);
        }
    }

    /// Returns why no update could have been lost, if none could. The author of a lost write may be known only after it was lost.
    pub(super) fn finish(&self, versions: &Versions, commits: &Commits, warnings: &mut Warnings) -> Option<Unchecked> {
        for (update, revision, lost) in &self.lost {
            let at = commits.time(*revision).unwrap_or(update.call.at);
            warnings.add(&KIND, at, update.describe(*revision, *lost, versions, commits));
        }
        let updated = || self.writers.values().filter(|writers| writers.update);
        if updated().next().is_none() {
            return Some(Unchecked::NoUpdates);
        }
        (!updated().any(|writers| writers.compete)).then_some(Unchecked::NoCompetingWrite)
    }

    /// Judges the puts that the log has reached.
    pub(super) fn judge(&mut self, versions: &Versions) {
        while let Some(first) = self.acknowledged.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (revision, updates) = first.remove_entry();
            for update in updates.into_iter().filter(|_| versions.covers(revision - 1)) {
                let key = update.key.as_bytes();
                // The put may be in the branch that was not taken.
                let is_written = versions.get(key, revision).is_some_and(|kv| kv.mod_revision == revision);
                if let Some(lost) = versions.get(key, revision - 1).filter(|kv| is_written && kv.mod_revision > update.read.seen) {
                    self.lost.push((update, revision, lost.mod_revision));
                }
            }
        }
    }
}

impl Update {
    fn describe(&self, revision: Revision, lost: Revision, versions: &Versions, commits: &Commits) -> Anomaly {
        let Self { call, read, .. } = self;
        let key = self.key.to_text();
        let seen = match read.seen {
            0 => "the key did not exist".to_owned(),
            seen => format!("the last write that it had seen was revision {seen}"),
        };
        let explanation = vec![
            format!("At {:.3} s {} read {key} ({}); {seen}.", seconds(read.call.at), call.process, read.call.name()),
            format!("At {:.3} s it put the key without a compare ({}), which became revision {revision}.", seconds(call.at), call.name()),
            format!("That overwrote the write at revision {lost}, which the process had never seen."),
        ];
        let as_of = |revision| versions.get(self.key.as_bytes(), revision).map_or_else(|| key.clone(), key_and_value);
        let mut steps = Steps::new(commits);
        let reads = if read.seen == 0 { format!("finds no {key}") } else { format!("reads {}", as_of(read.seen)) };
        steps.step(read.call.at, call.process, reads).at_revision(read.seen);
        let is_own = matches!(commits.author(lost), Actor::Process(author) if author == call.process);
        steps.commit_by_author(lost, format!("writes {}{}", as_of(lost), if is_own { " in a concurrent request" } else { "" }));
        steps.commit(revision, call.process, format!("writes {}", as_of(revision))).remark(format!("overwrites revision {lost}"));
        let table = Some(steps.into_table("The key changed between a read and a write that had no compare, so that change was lost."));
        Anomaly { revision: Some(revision), keys: vec![key], table, ..Anomaly::of_member(call.member, explanation) }
    }
}

/// The puts of a request, each with whether a compare can keep it from replacing a newer version of its key.
fn puts(request: &Request) -> Vec<(&Put, bool)> {
    let mut found = Vec::new();
    match request {
        Request::Put(put) => found.push((put, false)),
        Request::Txn(txn) => add_puts(txn, &[], &mut found),
        _ => {}
    }
    found
}

fn add_puts<'call>(txn: &'call Txn, outer: &[&'call Compare], found: &mut Vec<(&'call Put, bool)>) {
    let compares: Vec<&Compare> = outer.iter().copied().chain(&txn.compares).collect();
    for (succeeded, relations) in [(true, [Relation::Equal, Relation::Less]), (false, [Relation::NotEqual, Relation::Greater])] {
        let protects = |compare: &Compare, put: &Put| {
            // Which branch of an outer transaction leads here is not looked at: in doubt a put is guarded.
            let is_tight = !outer.is_empty() || relations.contains(&compare.relation);
            is_tight && KeyRange::new(&compare.key, &compare.range_end).contains(put.key.as_bytes())
        };
        for operation in txn.branch(succeeded) {
            match operation {
                TxnOp::Put(put) => found.push((put, compares.iter().any(|compare| protects(compare, put)))),
                TxnOp::Txn(nested) => add_puts(nested, &compares, found),
                TxnOp::Range(_) | TxnOp::Delete(_) => {}
            }
        }
    }
}
