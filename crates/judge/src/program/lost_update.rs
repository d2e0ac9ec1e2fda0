//! Warns of a lost update: a process reads a key and puts it without a compare, and the put replaces a version that the process had not
//! seen.
//!
//! We assume that a put was computed from a read if the process has read the key more often than it has put it, counting from when its last
//! put of that key returned. Any other put is a blind write, such as a heartbeat, for which the last writer is meant to win. A process has
//! *seen* the versions that a response or a watch event showed it before it sent the put.
//!
//! A script starts a process such as `etcdctl` for each request, so two processes of one instance count as one if the read and the put are
//! all that they ever send.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use super::steps::{Actor, Commits, Steps, key_and_value};
use super::warnings::Warnings;
use super::{Process, ProgramCall, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallId, CallOutcome, Return};
use ticketcd_history::program::Instance;
use ticketcd_history::request::{Compare, KeyValue, Put, Range, RangeResponse, Relation, Request, Txn, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub static KIND: AnomalyKind = AnomalyKind::new(
    "lost_update",
    "A process read a key and wrote it back without a compare, overwriting a write that it had never seen.",
)
.with_details("Write in a transaction that compares the key's mod_revision with the one you read, and start over if the compare fails.");

#[derive(Default)]
pub(super) struct LostUpdates {
    /// The last read of each key by each process.
    reads: FxHashMap<(Process, Blob), Read>,
    /// When the last acknowledged put of each key by each process returned, and its revision.
    own_puts: FxHashMap<(Process, Blob), (Nanos, Revision)>,
    /// The updates that no compare protects, of each call that has not returned yet.
    in_flight: FxHashMap<CallId, Vec<Update>>,
    /// Acknowledged updates that wait for the log to reach their revision.
    acknowledged: BTreeMap<Revision, Vec<Update>>,
    lost: Vec<LostUpdate>,
    writers: FxHashMap<Blob, Writers>,
    scripts: Scripts,
}

/// Pairs reads with puts across processes that send a single request each.
#[derive(Default)]
struct Scripts {
    /// Whether each process has sent only one request so far. A read counts only if it succeeds, because clients repeat it until then.
    has_one_request: FxHashMap<Process, bool>,
    /// The last read of each key in each instance, if it was by such a process.
    reads: FxHashMap<(Option<Instance>, Blob), Read>,
    /// The puts that followed those reads, with or without a compare.
    updates: Vec<Update>,
}

impl Scripts {
    fn count_request(&mut self, process: Process) {
        self.has_one_request.entry(process).and_modify(|has_one| *has_one = false).or_insert(true);
    }

    fn has_one_request(&self, process: Process) -> bool {
        self.has_one_request.get(&process) == Some(&true)
    }

    fn observe_read(&mut self, key: &Blob, read: Read) {
        let place = (read.call.process.instance, key.clone());
        if self.has_one_request(read.call.process) {
            self.reads.insert(place, read);
        } else {
            self.reads.remove(&place);
        }
    }

    /// The read that a put follows, if both may be steps of a script.
    fn pair(&mut self, call: ProgramCall, key: &Blob) -> Option<Read> {
        if !self.has_one_request(call.process) {
            return None;
        }
        let read = self.reads.remove(&(call.process.instance, key.clone()))?;
        self.updates.push(Update { key: key.clone(), call, read });
        Some(read)
    }

    /// Whether the read and the put belong together. That is certain only at the end, because either process may send more.
    fn confirms(&self, update: &Update) -> bool {
        let (reader, writer) = (update.read.call.process, update.call.process);
        reader == writer || self.has_one_request(reader) && self.has_one_request(writer)
    }
}

/// Who has put a key, and how.
struct Writers {
    first: Process,
    /// Whether a second process has put the key, or one process had two updates of it in flight.
    have_competed: bool,
    /// Whether a second instance has put the key. The processes of one script take turns, so only this is competition for a script.
    span_instances: bool,
    /// Whether any of the puts followed a read of the key.
    has_update: bool,
}

/// The last read of a key.
#[derive(Clone, Copy)]
struct Read {
    call: ProgramCall,
    /// The revision of the newest write of the key that the process has seen, or 0 if it has seen none.
    seen: Revision,
    /// Reads that no put has followed yet.
    unused_reads: u32,
    /// Whether a put that followed a read is in flight.
    is_updating: bool,
}

/// A put that followed a read of its key.
struct Update {
    key: Blob,
    call: ProgramCall,
    read: Read,
}

/// An update that overwrote a write that its process had not seen.
struct LostUpdate {
    update: Update,
    revision: Revision,
    /// The revision of the write that was overwritten.
    lost: Revision,
}

impl LostUpdates {
    /// Records the keys that a process read. Finding that a single key does not exist is a read too. A read without values cannot be the
    /// basis of an update, so it only marks the versions as seen.
    pub(super) fn observe_read(&mut self, call: ProgramCall, range: &Range, found: &RangeResponse) {
        if range.keys_only {
            return found.kvs.iter().for_each(|kv| self.mark_as_seen(call.process, kv));
        }
        let absent = (found.kvs.is_empty() && range.range_end.is_empty()).then_some((&range.key, 0));
        for (key, revision) in found.kvs.iter().map(|kv| (&kv.key, kv.mod_revision)).chain(absent) {
            // This read came before the process's own put, and only its response came later.
            if self.own_puts.get(&(call.process, key.clone())).is_some_and(|(done, put)| call.sent_at < *done && revision < *put) {
                continue;
            }
            let last =
                self.reads.entry((call.process, key.clone())).or_insert(Read { call, seen: revision, unused_reads: 0, is_updating: false });
            *last = Read { call, seen: revision.max(last.seen), unused_reads: last.unused_reads.saturating_add(1), ..*last };
            self.scripts.observe_read(key, *last);
        }
    }

    /// Forgets what every process has read, so that no earlier read counts as the basis of an update.
    pub(super) fn forget_reads(&mut self) {
        self.reads.clear();
        self.scripts.reads.clear();
    }

    /// A script that starts again no longer knows what it had read.
    pub(super) fn observe_exit(&mut self, instance: Option<Instance>) {
        self.scripts.reads.retain(|(reader, _), _| *reader != instance);
    }

    /// A process that also watches is more than a step of a script.
    pub(super) fn observe_watch_stream(&mut self, process: Process) {
        self.scripts.count_request(process);
    }

    /// Records that a process learnt of a write without reading its value, for example from a watch event.
    pub(super) fn mark_as_seen(&mut self, process: Process, kv: &KeyValue) {
        let own = self.reads.get_mut(&(process, kv.key.clone()));
        for read in own.into_iter().chain(self.scripts.reads.get_mut(&(process.instance, kv.key.clone()))) {
            read.seen = read.seen.max(kv.mod_revision);
        }
    }

    /// Pairs each put of a request with an unused read of the same key. If no compare protects that put, it is tracked as an update.
    pub(super) fn observe_request(&mut self, call: ProgramCall, request: &Request) {
        if request.may_write() {
            self.scripts.count_request(call.process);
        }
        for (put, has_compare) in puts_of(request) {
            let writers = self.writers.entry(put.key.clone()).or_insert(Writers {
                first: call.process,
                have_competed: false,
                span_instances: false,
                has_update: false,
            });
            writers.have_competed |= writers.first != call.process;
            writers.span_instances |= writers.first.instance != call.process.instance;
            let read = match self.reads.get_mut(&(call.process, put.key.clone())).filter(|read| read.unused_reads > 0) {
                Some(read) => {
                    writers.has_update = true;
                    writers.have_competed |= std::mem::replace(&mut read.is_updating, true);
                    read.unused_reads -= 1;
                    Some(*read)
                }
                None => self.scripts.pair(call, &put.key),
            };
            if let Some(read) = read.filter(|_| !has_compare && !put.ignore_value) {
                self.in_flight.entry(call.id).or_default().push(Update { key: put.key.clone(), call, read });
            }
        }
    }

    /// Forgets the earlier reads of the keys that a call put. If the call wrote, its updates wait for the log to reach its revision.
    pub(super) fn observe_return(&mut self, call: ProgramCall, request: &Request, returned: &Return) {
        if !request.may_write() && matches!(returned.outcome, CallOutcome::Ok(_)) {
            self.scripts.count_request(call.process);
        }
        for (put, _) in puts_of(request) {
            self.reads.remove(&(call.process, put.key.clone()));
            if let CallOutcome::Ok(response) = &returned.outcome
                && response.wrote()
            {
                self.own_puts.insert((call.process, put.key.clone()), (returned.done, response.revision));
            }
        }
        if let (Some(updates), CallOutcome::Ok(response)) = (self.in_flight.remove(&call.id), &returned.outcome)
            && response.wrote()
        {
            self.acknowledged.insert(response.revision, updates);
        }
    }

    /// Adds a warning for each lost update. This is done at the end, because the author of an overwritten write may become known only
    /// later. Returns the reason if no update could have been lost in this run.
    pub(super) fn add_warnings(&self, versions: &Versions, commits: &Commits, warnings: &mut Warnings) -> Option<Unchecked> {
        // The worst is thus the first on the key that lost the most.
        let confirmed = || self.lost.iter().filter(|lost| self.scripts.confirms(&lost.update));
        let by_key = confirmed().counts_by(|lost| &lost.update.key);
        for lost in confirmed() {
            let at = commits.time_of(lost.revision).unwrap_or(lost.update.call.sent_at);
            warnings.add(&KIND, at, Anomaly { severity: by_key[&lost.update.key] as u64, ..lost.describe(versions, commits) });
        }
        let updated = self.writers.values().filter(|writers| writers.has_update);
        let by_scripts =
            self.scripts.updates.iter().filter(|update| self.scripts.confirms(update)).map(|update| &self.writers[&update.key]);
        match updated.map(|writers| writers.have_competed).chain(by_scripts.map(|writers| writers.span_instances)).max() {
            None => Some(Unchecked::NoUpdates),
            Some(false) => Some(Unchecked::NoCompetingWrite),
            Some(true) => None,
        }
    }

    /// Examines the updates that the log has reached, and keeps those that replaced a version newer than their process had seen.
    pub(super) fn check_committed_updates(&mut self, versions: &Versions) {
        while let Some(first) = self.acknowledged.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (revision, updates) = first.remove_entry();
            for update in updates.into_iter().filter(|_| versions.covers(revision - 1)) {
                let key = update.key.as_bytes();
                // The put may be in the branch that was not taken.
                let is_written = versions.get(key, revision).is_some_and(|kv| kv.mod_revision == revision);
                if let Some(lost) = versions.get(key, revision - 1).filter(|kv| is_written && kv.mod_revision > update.read.seen) {
                    self.lost.push(LostUpdate { update, revision, lost: lost.mod_revision });
                }
            }
        }
    }
}

impl LostUpdate {
    /// Builds the warning: the read, the write that was lost, and the put that overwrote it.
    fn describe(&self, versions: &Versions, commits: &Commits) -> Anomaly {
        let Self { update: Update { call, read, .. }, revision, lost } = *self;
        let key = self.update.key.to_text();
        let reader = read.call.process;
        let writer = if reader == call.process { "it".to_owned() } else { call.process.to_string() };
        let seen = match read.seen {
            0 => "the key did not exist".to_owned(),
            seen => format!("the last write that it had seen was revision {seen}"),
        };
        let explanation = vec![
            format!("At {:.3} s {reader} read {key} ({}); {seen}.", seconds(read.call.sent_at), read.call.name()),
            format!(
                "At {:.3} s {writer} put the key without a compare ({}), which became revision {revision}.",
                seconds(call.sent_at),
                call.name()
            ),
            format!("That overwrote the write at revision {lost}, which the process had never seen."),
        ];
        let as_of = |revision| versions.get(self.update.key.as_bytes(), revision).map_or_else(|| key.clone(), key_and_value);
        let mut steps = Steps::new(commits);
        let reads = if read.seen == 0 { format!("finds no {key}") } else { format!("reads {}", as_of(read.seen)) };
        steps.add_step(read.call.sent_at, reader, reads).at_revision(read.seen);
        let is_own = matches!(commits.author_of(lost), Actor::Process(author) if author == call.process);
        steps.add_commit_by_author(lost, format!("writes {}{}", as_of(lost), if is_own { " in a concurrent request" } else { "" }));
        steps.add_commit(revision, call.process, format!("writes {}", as_of(revision))).remark(format!("overwrites revision {lost}"));
        let in_script = if reader == call.process { "" } else { " One script sent the read and that write from two processes." };
        let caption = format!("The key changed between a read and a write that had no compare, so that change was lost.{in_script}");
        let table = Some(steps.into_table(caption));
        Anomaly { revision: Some(revision), keys: vec![key], table, ..Anomaly::of_member(call.member, explanation) }
    }
}

/// The puts of a request, each with whether a compare protects it from replacing a newer version of its key.
fn puts_of(request: &Request) -> Vec<(&Put, bool)> {
    let mut found = Vec::new();
    match request {
        Request::Put(put) => found.push((put, false)),
        Request::Txn(txn) => add_puts(txn, &[], &mut found),
        _ => {}
    }
    found
}

/// Adds the puts of both branches of `txn` to `found`, each with whether a compare protects it. `outer` holds the compares of the enclosing
/// transactions.
fn add_puts<'call>(txn: &'call Txn, outer: &[&'call Compare], found: &mut Vec<(&'call Put, bool)>) {
    let compares: Vec<&Compare> = outer.iter().copied().chain(&txn.compares).collect();
    // A newer version has a higher revision. It therefore fails an `=` or `<` compare, which protects the success branch, and passes a `!=`
    // or `>` compare, which protects the failure branch.
    for (succeeded, relations) in [(true, [Relation::Equal, Relation::Less]), (false, [Relation::NotEqual, Relation::Greater])] {
        let protects = |compare: &Compare, put: &Put| {
            // We do not track which branch leads to a nested transaction, so any compare on the key counts there.
            let rules_out_newer_version = !outer.is_empty() || relations.contains(&compare.relation);
            rules_out_newer_version && KeyRange::new(&compare.key, &compare.range_end).contains(put.key.as_bytes())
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
