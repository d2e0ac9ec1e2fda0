//! A process that writes as the holder of a lock or as a leader after its lease has expired, beside another that does.
//!
//! The record does not show which keys a lock protects, so that is inferred: those that its holders write, and no other process does. The
//! key itself is tried first, then each directory above it. A write is fenced by a compare on any key but the lock's own: a compare on
//! that one which held for a stale holder has fenced nothing.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use super::holdings::{Entry, Holdings, Moment};
use super::repeated_write::{RepeatedWrites, content_of};
use super::warnings::Warnings;
use super::{Process, Sent};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{AnswerBody, Request, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "stale_holder",
    "A process wrote as the holder of a lock or as the leader after its lease had expired, beside another holder. Fence each write: compare the create_revision of the lock's key in the same transaction.",
);

/// Writes after an expiry that are looked at.
const STALE_WRITES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct StaleHolders {
    writes: Vec<Write>,
    /// Writes without a response, each with the hash of its puts.
    unanswered: Vec<(u64, Write)>,
}

/// A request that changed keys without attaching them to a lease.
struct Write {
    call: Sent,
    revision: Revision,
    keys: Vec<Blob>,
    compared: Vec<Blob>,
}

/// What a process is to a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Holder,
    /// Its last turn ended with the expiry of its lease.
    Stale,
    /// It has not queued yet, and will.
    Starting,
    Outsider,
}

impl StaleHolders {
    pub(super) fn returned(&mut self, call: Sent, request: &Request, outcome: &CallOutcome) {
        match outcome {
            CallOutcome::Ok(answer) if answer.wrote() => {
                let succeeded = !matches!(answer.body, AnswerBody::Txn { succeeded: false, .. });
                self.writes.extend(Write::of(call, request, succeeded, answer.revision));
            }
            CallOutcome::Unknown { .. } => self.unanswered.extend(content_of(request).zip(Write::of(call, request, true, 0))),
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
        }
    }

    /// `holdings` are known up to the revision `last`.
    pub(super) fn finish(mut self, holdings: &Holdings, attempts: &RepeatedWrites, last: Revision, warnings: &mut Warnings) {
        let committed = attempts.sole_revisions();
        let resolved = |(content, write): (u64, Write)| Some(Write { revision: *committed.get(&content)?, ..write });
        self.writes.extend(self.unanswered.into_iter().filter_map(resolved));
        self.writes.retain(|write| write.revision <= last);
        self.writes.sort_by_key(|write| write.revision);
        let by_process = self.writes.iter().into_group_map_by(|write| write.call.process);
        let mut by_key: BTreeMap<&[u8], Vec<&Write>> = BTreeMap::new();
        for write in &self.writes {
            write.keys.iter().for_each(|key| by_key.entry(key.as_bytes()).or_default().push(write));
        }
        let contested = holdings.entries.iter().filter(|entry| entry.is_contested);
        for (name, entries) in contested.into_group_map_by(|entry| &entry.claim).into_iter().sorted_by_key(|(name, _)| *name) {
            let mut claim = Claim::new(name, &entries, holdings, &by_key);
            for (entry, expiry) in entries.iter().filter_map(|entry| Some((entry, holdings.expiry(entry)?))) {
                let own = by_process.get(&entry.process).map_or(&[][..], Vec::as_slice);
                let later = &own[own.partition_point(|write| write.revision <= expiry.revision)..];
                if let Some((at, warning)) = claim.judge(entry, expiry, later) {
                    warnings.add(&KIND, at, warning);
                }
            }
        }
    }
}

impl Write {
    fn of(call: Sent, request: &Request, succeeded: bool, revision: Revision) -> Option<Self> {
        let changed = |operation: &TxnOp| match operation {
            TxnOp::Put(put) if put.lease == 0 && !put.ignore_lease => Some(put.key.clone()),
            TxnOp::Delete(delete) => Some(delete.key.clone()),
            _ => None,
        };
        let (keys, compared): (Vec<_>, _) = match request {
            Request::Put(put) => (changed(&TxnOp::Put(put.clone())).into_iter().collect(), Vec::new()),
            Request::Delete(delete) => (vec![delete.key.clone()], Vec::new()),
            Request::Txn(txn) => {
                (txn.branch(succeeded).iter().filter_map(changed).collect(), txn.guards.iter().map(|guard| guard.key.clone()).collect())
            }
            _ => return None,
        };
        (!keys.is_empty()).then_some(Self { call, revision, keys, compared })
    }
}

/// A lock or an election.
struct Claim<'run> {
    name: &'run Blob,
    by_process: FxHashMap<Process, Vec<&'run Entry>>,
    first_held: Revision,
    holdings: &'run Holdings,
    writes: &'run BTreeMap<&'run [u8], Vec<&'run Write>>,
    /// For each scope that was looked at, the writes of holders, stale ones too; none if others write there as well.
    scopes: FxHashMap<Scope<'run>, Option<Vec<Access<'run>>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Scope<'run> {
    Key(&'run [u8]),
    Directory(&'run [u8]),
}

#[derive(Clone, Copy)]
struct Access<'run> {
    write: &'run Write,
    key: &'run [u8],
    standing: Standing,
}

impl<'run> Claim<'run> {
    fn new(
        name: &'run Blob,
        entries: &[&'run Entry],
        holdings: &'run Holdings,
        writes: &'run BTreeMap<&'run [u8], Vec<&'run Write>>,
    ) -> Self {
        let mut by_process: FxHashMap<_, Vec<_>> = FxHashMap::default();
        entries.iter().for_each(|entry| by_process.entry(entry.process).or_default().push(*entry));
        let first_held = entries.first().map_or(0, |entry| entry.created.revision);
        Self { name, by_process, first_held, holdings, writes, scopes: FxHashMap::default() }
    }

    /// The last turn of a process that had begun at a revision: as the holder, or in vain until its lease expired.
    fn last_turn(&self, process: Process, revision: Revision) -> Option<&'run Entry> {
        let entries = self.by_process.get(&process)?;
        let begun = &entries[..entries.partition_point(|entry| entry.created.revision <= revision)];
        let has_begun =
            |entry: &&Entry| entry.held.or_else(|| self.holdings.expiry(entry)).is_some_and(|moment| moment.revision <= revision);
        begun.iter().rev().copied().find(has_begun)
    }

    fn standing(&self, process: Process, revision: Revision) -> Standing {
        let will_queue = || self.by_process.get(&process).is_some_and(|entries| entries[0].created.revision > revision);
        match self.last_turn(process, revision) {
            Some(entry) if entry.holds_at(revision) => Standing::Holder,
            Some(entry) if self.holdings.expiry(entry).is_some() => Standing::Stale,
            None if revision < self.first_held || will_queue() => Standing::Starting,
            _ => Standing::Outsider,
        }
    }

    fn is_own_key(&self, key: &Blob) -> bool {
        key == self.name || (self.holdings.is_queued(key) && key.as_bytes().starts_with(self.name.as_bytes()))
    }

    /// The first harmful write among those of an entry's process after its expiry.
    fn judge(&mut self, entry: &'run Entry, expiry: Moment, later: &[&'run Write]) -> Option<(Nanos, Anomaly)> {
        let is_stale = |write: &&Write| self.last_turn(entry.process, write.revision).is_some_and(|last| std::ptr::eq(last, entry));
        let stale = later.iter().copied().take(STALE_WRITES_MAX).take_while(is_stale);
        let unfenced = stale.filter(|write| write.compared.iter().all(|key| self.is_own_key(key))).collect_vec();
        for write in &unfenced {
            for key in &write.keys {
                if let Some((rival, count)) = self.rival(key, expiry, write, &unfenced) {
                    return Some((write.call.at, self.describe(entry, expiry, write, key, &rival, count)));
                }
            }
        }
        None
    }

    /// What another holder did that this write of a key conflicts with, by its revision and in words, and how many of the `unfenced` writes do so.
    fn rival(&mut self, key: &'run Blob, expiry: Moment, write: &Write, unfenced: &[&Write]) -> Option<((Revision, String), usize)> {
        let process = write.call.process;
        if self.is_own_key(key) {
            let mut others = self.by_process.keys().copied().filter(|other| *other != process);
            let holder = others.find(|other| {
                self.last_turn(*other, write.revision).is_some_and(|turn| turn.key == *key && turn.holds_at(write.revision))
            })?;
            return Some(((expiry.revision, format!("After that, {holder} held it.")), 1));
        }
        let key = key.as_bytes();
        let directories = key.iter().positions(|byte| *byte == b'/').rev().map(|slash| &key[..=slash]).chain([&key[..0]]);
        for scope in [Scope::Key(key)].into_iter().chain(directories.map(Scope::Directory)) {
            let accesses = self.accesses(scope)?;
            let is_rival = |access: &&Access<'_>| access.write.call.process != process && access.write.revision > expiry.revision;
            let Some(rival) = accesses.iter().filter(is_rival).min_by_key(|access| access.write.revision) else { continue };
            let count = unfenced.iter().filter(|write| write.keys.iter().any(|key| scope.contains(key.as_bytes()))).count();
            // A single write of another key may be how a process announces that it has stepped down.
            let is_shown = matches!(scope, Scope::Key(_)) || count > 1;
            return (is_shown && accesses.iter().any(|access| access.standing == Standing::Holder))
                .then(|| ((rival.write.revision, rival.in_words()), count));
        }
        None
    }

    fn accesses(&mut self, scope: Scope<'run>) -> Option<&[Access<'run>]> {
        if !self.scopes.contains_key(&scope) {
            let accesses = self.collect(scope);
            self.scopes.insert(scope, accesses);
        }
        self.scopes.get(&scope)?.as_deref()
    }

    fn collect(&self, scope: Scope<'run>) -> Option<Vec<Access<'run>>> {
        let (Scope::Key(first) | Scope::Directory(first)) = scope;
        let mut accesses = Vec::new();
        for (key, writes) in self.writes.range(first..).take_while(|(key, _)| scope.contains(key)) {
            if self.is_own_key(&key.to_vec().into()) {
                continue;
            }
            for write in writes {
                match self.standing(write.call.process, write.revision) {
                    Standing::Outsider if write.compared.is_empty() => return None,
                    Standing::Outsider | Standing::Starting => {}
                    standing => accesses.push(Access { write, key, standing }),
                }
            }
        }
        Some(accesses)
    }

    fn describe(
        &self,
        entry: &Entry,
        expiry: Moment,
        write: &Write,
        key: &Blob,
        (rival_revision, rival): &(Revision, String),
        count: usize,
    ) -> Anomaly {
        let Write { call, revision, .. } = write;
        let role = if entry.held.is_some_and(|held| held.revision < expiry.revision) { "held" } else { "waited for" };
        let key = key.to_text();
        let mut explanation = vec![
            format!(
                "At {:.3} s the lease expired with which {} {role} {} (revision {}).",
                seconds(expiry.at),
                entry.process,
                self.name.to_text(),
                expiry.revision
            ),
            rival.to_owned(),
            format!(
                "At revision {revision} {} wrote {key} without a fence ({}, sent at {:.3} s).",
                entry.process,
                call.name(),
                seconds(call.at)
            ),
        ];
        if rival_revision > revision {
            explanation.swap(1, 2);
        }
        explanation.extend((count > 1).then(|| format!("It made {count} such writes after the expiry.")));
        Anomaly { severity: count as u64, revision: Some(*revision), keys: vec![key], ..Anomaly::of_member(call.member, explanation) }
    }
}

impl Scope<'_> {
    fn contains(self, key: &[u8]) -> bool {
        match self {
            Self::Key(own) => key == own,
            Self::Directory(prefix) => key.starts_with(prefix),
        }
    }
}

impl Access<'_> {
    fn in_words(&self) -> String {
        let Write { call, revision, .. } = self.write;
        let role = if self.standing == Standing::Holder { "as the next holder" } else { "although its lease had expired too" };
        format!("At revision {revision} {} wrote {}, {role} ({}).", call.process, Blob::from(self.key.to_vec()).to_text(), call.name())
    }
}
