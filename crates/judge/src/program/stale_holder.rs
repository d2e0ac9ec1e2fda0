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
use super::steps::{Actor, Commits, Steps};
use super::warnings::Warnings;
use super::{Process, Sent, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, ResponseBody, TxnOp};
use ticketcd_history::{Blob, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "stale_holder",
    "A process went on writing as the lock holder or leader after its lease had expired and another process had taken over. Fence each write: in the same transaction, check that the lock key still has the create_revision it had when you acquired it.",
);

/// Writes after an expiry that are looked at.
const STALE_WRITES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct StaleHolders {
    writes: Vec<Write>,
    /// Writes without a response, each with the hash of its puts.
    without_response: Vec<(u64, Write)>,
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
            CallOutcome::Ok(response) if response.wrote() => {
                let succeeded = !matches!(response.body, ResponseBody::Txn { succeeded: false, .. });
                self.writes.extend(Write::of(call, request, succeeded, response.revision));
            }
            CallOutcome::Unknown { .. } => self.without_response.extend(content_of(request).zip(Write::of(call, request, true, 0))),
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
        }
    }

    /// `holdings` are known up to the revision `last`. Returns why there could not have been a stale holder, if there could not.
    pub(super) fn finish(
        mut self,
        holdings: &Holdings,
        attempts: &RepeatedWrites,
        commits: &Commits,
        last: Revision,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        if !holdings.has_contest() {
            return Some(Unchecked::NoLocks);
        }
        let mut is_provoked = false;
        let committed = attempts.sole_revisions();
        let resolved = |(content, write): (u64, Write)| Some(Write { revision: *committed.get(&content)?, ..write });
        self.writes.extend(self.without_response.into_iter().filter_map(resolved));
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
                is_provoked |= claim.by_process.len() > 1;
                let own = by_process.get(&entry.process).map_or(&[][..], Vec::as_slice);
                let later = &own[own.partition_point(|write| write.revision <= expiry.revision)..];
                if let Some(stale) = claim.judge(entry, expiry, later) {
                    // A write that was held up may have been sent long before the expiry. It is stale only once it is applied.
                    let at = commits.time(stale.write.revision).unwrap_or(expiry.at);
                    warnings.add(&KIND, at, stale.describe(commits));
                }
            }
        }
        (!is_provoked).then_some(Unchecked::NoExpiredHolder)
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
            Request::Txn(txn) => (
                txn.branch(succeeded).iter().filter_map(changed).collect(),
                txn.compares.iter().map(|compare| compare.key.clone()).collect(),
            ),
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

/// The first harmful write of a process after its lease had expired.
struct StaleWrite<'run> {
    entry: &'run Entry,
    expiry: Moment,
    write: &'run Write,
    key: &'run Blob,
    rival: Rival<'run>,
    /// How many such writes the process made.
    count: usize,
}

/// What another process did that a stale write conflicts with.
enum Rival<'run> {
    /// It held the very key that was written.
    Holds(&'run Entry),
    Writes(Access<'run>),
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
    fn judge(&mut self, entry: &'run Entry, expiry: Moment, later: &[&'run Write]) -> Option<StaleWrite<'run>> {
        let is_stale = |write: &&Write| self.last_turn(entry.process, write.revision).is_some_and(|last| std::ptr::eq(last, entry));
        let stale = later.iter().copied().take(STALE_WRITES_MAX).take_while(is_stale);
        let unfenced = stale.filter(|write| write.compared.iter().all(|key| self.is_own_key(key))).collect_vec();
        for write in &unfenced {
            for key in &write.keys {
                if let Some((rival, count)) = self.rival(key, expiry, write, &unfenced) {
                    return Some(StaleWrite { entry, expiry, write, key, rival, count });
                }
            }
        }
        None
    }

    /// What another holder did that this write of a key conflicts with, and how many of the `unfenced` writes do so.
    fn rival(&mut self, key: &'run Blob, expiry: Moment, write: &Write, unfenced: &[&Write]) -> Option<(Rival<'run>, usize)> {
        let process = write.call.process;
        if self.is_own_key(key) {
            let others = self.by_process.keys().copied().filter(|other| *other != process);
            let mut turns = others.filter_map(|other| self.last_turn(other, write.revision));
            return turns.find(|turn| turn.key == *key && turn.holds_at(write.revision)).map(|turn| (Rival::Holds(turn), 1));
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
                .then_some((Rival::Writes(*rival), count));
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
}

impl StaleWrite<'_> {
    fn describe(&self, commits: &Commits) -> Anomaly {
        let Self { entry, expiry, write: Write { call, revision, .. }, count, .. } = *self;
        let (process, lock, key) = (entry.process, entry.claim.to_text(), self.key.to_text());
        let held = entry.held.filter(|held| held.revision < expiry.revision);
        let mut steps = Steps::new(commits);
        match held {
            Some(held) => steps.commit(held.revision, process, format!("acquires {lock}")),
            None => steps.commit(entry.created.revision, process, format!("queues for {lock}")),
        };
        let was_delayed = call.at < expiry.at;
        if was_delayed {
            steps.step(call.at, process, format!("sends a write of {key}"));
        }
        steps.commit(expiry.revision, Actor::Etcd, "expires that lease");
        let (rival_revision, rival) = self.rival.describe(&lock, &mut steps);
        let action = if was_delayed { "has its delayed write applied".to_owned() } else { format!("writes {key}") };
        steps.commit(*revision, process, action).remark("does not hold the lock");
        let table = Some(
            steps
                .into_table("A write without a fence was applied after its author's lease had expired and another process had taken over."),
        );

        let role = if held.is_some() { "held" } else { "was waiting for" };
        let mut explanation = vec![
            format!("{process} {role} {lock} until its lease expired at {:.3} s (revision {}).", seconds(expiry.at), expiry.revision),
            rival,
            format!("At revision {revision} {process} wrote {key} without a fence ({}, sent at {:.3} s).", call.name(), seconds(call.at)),
        ];
        if rival_revision > *revision {
            explanation.swap(1, 2);
        }
        explanation.extend((count > 1).then(|| format!("It made {count} such writes after the expiry.")));
        let anomaly = Anomaly::of_member(call.member, explanation);
        Anomaly { severity: count as u64, revision: Some(*revision), keys: vec![key], table, ..anomaly }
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

impl Rival<'_> {
    /// Adds its step to a table, and returns its revision and a sentence.
    fn describe(&self, lock: &str, steps: &mut Steps<'_>) -> (Revision, String) {
        match self {
            Self::Holds(turn) => {
                let revision = turn.held.unwrap_or(turn.created).revision;
                steps.commit(revision, turn.process, format!("acquires {lock}"));
                (revision, format!("At revision {revision} {} acquired {lock}.", turn.process))
            }
            Self::Writes(Access { write: Write { call, revision, .. }, key, standing }) => {
                let key = Blob::from(key.to_vec()).to_text();
                let role = if *standing == Standing::Holder { "as the new holder" } else { "after its own lease had expired" };
                steps.commit(*revision, call.process, format!("writes {key} {role}"));
                (*revision, format!("At revision {revision} {} wrote {key} {role} ({}).", call.process, call.name()))
            }
        }
    }
}
