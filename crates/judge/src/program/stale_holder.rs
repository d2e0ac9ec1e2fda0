//! Warns of a process that keeps writing as the lock holder or leader after it has lost the lock and another process has taken over.
//! A lock is lost when its lease expires, or when an earlier unlock that got no response is repeated.
//!
//! The history does not show which keys a lock protects, so we infer it: the lock protects a key or directory if its holders write there
//! and no other process does. A write is *fenced*, and therefore safe, if its transaction compares any key other than the lock's own. A
//! compare on the lock's own key does not count, because if it succeeded for a stale holder, it has fenced nothing.
//!
//! A process that never takes a lock writes for the process of its instance that last did, as a command does under `etcdctl lock`.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::{FxHashMap, FxHashSet};

use super::holdings::{Holdings, LeasedKey, Moment};
use super::repeated_write::{RepeatedWrites, hash_of_puts};
use super::steps::{Actor, Commits, Steps};
use super::warnings::Warnings;
use super::{Process, ProgramCall, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, ResponseBody, TxnOp};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub static KIND: AnomalyKind = AnomalyKind::new(
    "stale_holder",
    "A process went on writing as the lock holder or leader after it had lost the lock and another process had taken over.",
)
.with_details(
    "Fence each write: in the same transaction, check that the lock key still has the create_revision it had when you acquired it.",
);

/// The most writes of a process that are examined after one expiry.
const STALE_WRITES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct StaleHolders {
    writes: Vec<Write>,
    /// Writes whose outcome is unknown, each with the hash of its puts, by which its revision may be found later.
    without_response: Vec<(u64, Write)>,
}

/// A request that changed keys without attaching them to a lease.
struct Write {
    call: ProgramCall,
    /// The process under whose lock it was made, if under any.
    principal: Process,
    revision: Revision,
    keys: Vec<Blob>,
    compared_keys: Vec<Blob>,
}

/// How a process relates to a lock at some revision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Holder,
    /// It last held or waited for the lock with a key that it has lost.
    StaleHolder,
    /// The process, or the whole program, has yet to compete for the lock. Its writes may be part of starting up.
    FutureCandidate,
    /// It never competes for the lock, is still waiting for it, or has released it.
    NonParticipant,
}

impl StaleHolders {
    /// Records a call that changed unleased keys, or may have.
    pub(super) fn observe_return(&mut self, call: ProgramCall, request: &Request, outcome: &CallOutcome) {
        match outcome {
            CallOutcome::Ok(response) if response.wrote() => {
                let succeeded = !matches!(response.body, ResponseBody::Txn { succeeded: false, .. });
                self.writes.extend(Write::from_request(call, request, succeeded, response.revision));
            }
            // The revision is unknown for now, so 0 stands in for it.
            CallOutcome::Unknown { .. } => {
                self.without_response.extend(hash_of_puts(request).zip(Write::from_request(call, request, true, 0)))
            }
            CallOutcome::Ok(_) | CallOutcome::Refused { .. } => {}
        }
    }

    /// Adds a warning for each expired lock key whose process went on to make a conflicting write, up to `last_revision`. Returns the
    /// reason if the run could not have produced a stale holder.
    pub(super) fn add_warnings(
        mut self,
        holdings: &Holdings,
        repeated_writes: &RepeatedWrites,
        commits: &Commits,
        last_revision: Revision,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        if !holdings.has_lock_attempts() {
            return Some(Unchecked::NoLocks);
        }
        let mut has_expired_contender = false;
        // A write without a response counts if exactly one revision matches its puts.
        let committed = repeated_writes.unambiguous_revisions();
        let resolved = |(content, write): (u64, Write)| Some(Write { revision: *committed.get(&content)?, ..write });
        self.writes.extend(self.without_response.into_iter().filter_map(resolved));
        self.writes.retain(|write| write.revision <= last_revision);
        self.writes.sort_by_key(|write| write.revision);
        let lock_keys = holdings.leased_keys.iter().filter(|leased| leased.is_lock_key);
        let contenders: FxHashSet<Process> = lock_keys.clone().map(|leased| leased.process).collect();
        let by_instance = lock_keys.clone().filter_map(|leased| Some((leased.process.instance?, leased))).into_group_map();
        for write in self.writes.iter_mut().filter(|write| !contenders.contains(&write.call.process)) {
            let Some(turns) = write.call.process.instance.and_then(|instance| by_instance.get(&instance)) else { continue };
            let earlier = &turns[..turns.partition_point(|leased| leased.created.revision < write.revision)];
            write.principal = earlier.last().map_or(write.principal, |leased| leased.process);
        }
        let by_process = self.writes.iter().into_group_map_by(|write| write.principal);
        let mut by_key: BTreeMap<&[u8], Vec<&Write>> = BTreeMap::new();
        for write in &self.writes {
            write.keys.iter().for_each(|key| by_key.entry(key.as_bytes()).or_default().push(write));
        }
        for (name, leased_keys) in lock_keys.into_group_map_by(|leased| &leased.resource).into_iter().sorted_by_key(|(name, _)| *name) {
            let mut lock = Lock::new(name, &leased_keys, holdings, &by_key);
            for (leased, expiry) in leased_keys.iter().filter_map(|leased| Some((leased, holdings.loss(leased)?))) {
                let has_expired = holdings.expiry(leased).is_some();
                has_expired_contender |= has_expired && lock.by_process.len() > 1;
                let own_writes = by_process.get(&leased.process).map_or(&[][..], Vec::as_slice);
                let after_expiry = &own_writes[own_writes.partition_point(|write| write.revision <= expiry.revision)..];
                if let Some(stale) = lock.first_stale_write(leased, expiry, after_expiry) {
                    // A delayed write may have been sent long before the expiry. It becomes stale only when it is applied.
                    let at = commits.time_of(stale.write.revision).unwrap_or(expiry.at);
                    warnings.add(&KIND, at, stale.describe(leased.unanswered_unlock.filter(|_| !has_expired), commits));
                }
            }
        }
        (!has_expired_contender).then_some(Unchecked::NoExpiredHolder)
    }
}

impl Write {
    /// The keys that a request changed and compared, or `None` if it only put leased keys or changed nothing. `succeeded` selects the
    /// branch of a transaction.
    fn from_request(call: ProgramCall, request: &Request, succeeded: bool, revision: Revision) -> Option<Self> {
        let changed = |operation: &TxnOp| match operation {
            TxnOp::Put(put) if put.lease == 0 && !put.ignore_lease => Some(put.key.clone()),
            TxnOp::Delete(delete) => Some(delete.key.clone()),
            _ => None,
        };
        let (keys, compared_keys): (Vec<_>, _) = match request {
            Request::Put(put) => (changed(&TxnOp::Put(put.clone())).into_iter().collect(), Vec::new()),
            Request::Delete(delete) => (vec![delete.key.clone()], Vec::new()),
            Request::Txn(txn) => (
                txn.branch(succeeded).iter().filter_map(changed).collect(),
                txn.compares.iter().map(|compare| compare.key.clone()).collect(),
            ),
            _ => return None,
        };
        (!keys.is_empty()).then_some(Self { call, principal: call.process, revision, keys, compared_keys })
    }
}

/// A lock or an election.
struct Lock<'run> {
    name: &'run Blob,
    /// The keys with which each process held or waited for the lock, oldest first.
    by_process: FxHashMap<Process, Vec<&'run LeasedKey>>,
    /// The revision at which the first of those keys was created.
    first_created: Revision,
    holdings: &'run Holdings,
    /// The writes of all processes, by key.
    writes: &'run BTreeMap<&'run [u8], Vec<&'run Write>>,
    /// Caches the results of [`Self::find_holder_writes`].
    holder_writes_by_scope: FxHashMap<Scope<'run>, Option<Vec<HolderWrite<'run>>>>,
}

/// A part of the key space that a lock may protect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Scope<'run> {
    Key(&'run [u8]),
    Directory(&'run [u8]),
}

/// A write of one key by a current or stale holder of the lock.
#[derive(Clone, Copy)]
struct HolderWrite<'run> {
    write: &'run Write,
    key: &'run [u8],
    role: Role,
}

/// The first harmful write of a process after its lease had expired.
struct StaleWrite<'run> {
    leased: &'run LeasedKey,
    expiry: Moment,
    write: &'run Write,
    key: &'run Blob,
    rival: Rival<'run>,
    /// How many unfenced writes the process made to the protected keys.
    count: usize,
}

/// What another process did that a stale write conflicts with.
enum Rival<'run> {
    /// The stale process wrote the lock key itself while the other process held it.
    Holds(&'run LeasedKey),
    /// The other process wrote to the same protected keys.
    Writes(HolderWrite<'run>),
}

impl<'run> Lock<'run> {
    fn new(
        name: &'run Blob,
        leased_keys: &[&'run LeasedKey],
        holdings: &'run Holdings,
        writes: &'run BTreeMap<&'run [u8], Vec<&'run Write>>,
    ) -> Self {
        let mut by_process: FxHashMap<_, Vec<_>> = FxHashMap::default();
        leased_keys.iter().for_each(|leased| by_process.entry(leased.process).or_default().push(*leased));
        let first_created = leased_keys.first().map_or(0, |leased| leased.created.revision);
        Self { name, by_process, first_created, holdings, writes, holder_writes_by_scope: FxHashMap::default() }
    }

    /// The key of the last turn that `process` had taken by `revision`. A turn counts once the key has acquired the lock, or once its lease
    /// has expired while it was waiting.
    fn last_turn(&self, process: Process, revision: Revision) -> Option<&'run LeasedKey> {
        let leased_keys = self.by_process.get(&process)?;
        let begun = &leased_keys[..leased_keys.partition_point(|leased| leased.created.revision <= revision)];
        let has_begun = |leased: &&LeasedKey| {
            leased.acquired.or_else(|| self.holdings.expiry(leased)).is_some_and(|moment| moment.revision <= revision)
        };
        begun.iter().rev().copied().find(has_begun)
    }

    /// How `process` relates to this lock at `revision`.
    fn role_at(&self, process: Process, revision: Revision) -> Role {
        let will_queue = || self.by_process.get(&process).is_some_and(|leased_keys| leased_keys[0].created.revision > revision);
        match self.last_turn(process, revision) {
            Some(leased) if leased.holds_at(revision) => Role::Holder,
            Some(leased) if self.holdings.loss(leased).is_some() => Role::StaleHolder,
            None if revision < self.first_created || will_queue() => Role::FutureCandidate,
            _ => Role::NonParticipant,
        }
    }

    /// Whether a key is part of the lock itself: the key that all candidates try to create, or a place in the lock's queue.
    fn is_key_of_lock(&self, key: &Blob) -> bool {
        key == self.name || (self.holdings.is_queue_key(key) && key.as_bytes().starts_with(self.name.as_bytes()))
    }

    /// Finds the first unfenced write after the expiry of `leased` that conflicts with another holder. Writes after the process has taken
    /// another turn are not stale.
    fn first_stale_write(&mut self, leased: &'run LeasedKey, expiry: Moment, after_expiry: &[&'run Write]) -> Option<StaleWrite<'run>> {
        let is_stale = |write: &&Write| self.last_turn(leased.process, write.revision).is_some_and(|turn| std::ptr::eq(turn, leased));
        let stale = after_expiry.iter().copied().take(STALE_WRITES_MAX).take_while(is_stale);
        let unfenced = stale.filter(|write| write.compared_keys.iter().all(|key| self.is_key_of_lock(key))).collect_vec();
        for write in &unfenced {
            for key in &write.keys {
                if let Some((rival, count)) = self.find_rival(key, expiry, write, &unfenced) {
                    return Some(StaleWrite { leased, expiry, write, key, rival, count });
                }
            }
        }
        None
    }

    /// Finds what another process did that conflicts with a stale write of `key`. Also returns how many of the `unfenced` writes went to
    /// the same protected keys.
    fn find_rival(&mut self, key: &'run Blob, expiry: Moment, write: &Write, unfenced: &[&Write]) -> Option<(Rival<'run>, usize)> {
        let process = write.principal;
        if self.is_key_of_lock(key) {
            let others = self.by_process.keys().copied().filter(|other| *other != process);
            let mut turns = others.filter_map(|other| self.last_turn(other, write.revision));
            return turns.find(|turn| turn.key == *key && turn.holds_at(write.revision)).map(|turn| (Rival::Holds(turn), 1));
        }
        let key = key.as_bytes();
        let directories = key.iter().positions(|byte| *byte == b'/').rev().map(|slash| &key[..=slash]).chain([&key[..0]]);
        // Widen the scope from the key through its parent directories, until another holder has written there since the expiry. Give up at
        // a scope that the lock does not protect.
        for scope in [Scope::Key(key)].into_iter().chain(directories.map(Scope::Directory)) {
            let holder_writes = self.cached_holder_writes(scope)?;
            let is_rival = |other: &&HolderWrite<'_>| other.write.principal != process && other.write.revision > expiry.revision;
            let Some(rival) = holder_writes.iter().filter(is_rival).min_by_key(|other| other.write.revision) else { continue };
            let count = unfenced.iter().filter(|write| write.keys.iter().any(|key| scope.contains(key.as_bytes()))).count();
            // A single write of another key may be how a process announces that it has stepped down.
            let is_conclusive = matches!(scope, Scope::Key(_)) || count > 1;
            return (is_conclusive && holder_writes.iter().any(|other| other.role == Role::Holder))
                .then_some((Rival::Writes(*rival), count));
        }
        None
    }

    /// The writes of the lock's holders within `scope`, or `None` if the lock does not protect it. Each scope is searched only once.
    fn cached_holder_writes(&mut self, scope: Scope<'run>) -> Option<&[HolderWrite<'run>]> {
        if !self.holder_writes_by_scope.contains_key(&scope) {
            let holder_writes = self.find_holder_writes(scope);
            self.holder_writes_by_scope.insert(scope, holder_writes);
        }
        self.holder_writes_by_scope.get(&scope)?.as_deref()
    }

    /// Lists the writes within `scope` that were made by current or stale holders of the lock. Returns `None` if the lock evidently does
    /// not protect the scope, because a process wrote there with neither the lock nor a compare.
    fn find_holder_writes(&self, scope: Scope<'run>) -> Option<Vec<HolderWrite<'run>>> {
        let (Scope::Key(first) | Scope::Directory(first)) = scope;
        let mut holder_writes = Vec::new();
        for (key, writes) in self.writes.range(first..).take_while(|(key, _)| scope.contains(key)) {
            if self.is_key_of_lock(&key.to_vec().into()) {
                continue;
            }
            for write in writes {
                match self.role_at(write.principal, write.revision) {
                    Role::NonParticipant if write.compared_keys.is_empty() => return None,
                    Role::NonParticipant | Role::FutureCandidate => {}
                    role => holder_writes.push(HolderWrite { write, key, role }),
                }
            }
        }
        Some(holder_writes)
    }
}

impl StaleWrite<'_> {
    /// Builds the warning: a table of steps from acquiring the lock to the stale write, and the same story in sentences.
    fn describe(&self, unanswered_unlock: Option<(Nanos, Process)>, commits: &Commits) -> Anomaly {
        let Self { leased, expiry, write: Write { call, revision, .. }, count, .. } = *self;
        let (process, lock, key) = (leased.process, leased.resource.to_text(), self.key.to_text());
        let held = leased.acquired.filter(|held| held.revision < expiry.revision);
        let mut steps = Steps::new(commits);
        match held {
            Some(held) => steps.add_commit(held.revision, process, format!("acquires {lock}")),
            None => steps.add_commit(leased.created.revision, process, format!("queues for {lock}")),
        };
        let was_delayed = call.sent_at < expiry.at;
        if was_delayed {
            steps.add_step(call.sent_at, call.process, format!("sends a write of {key}"));
        }
        let (loss, caption) = if let Some((at, sender)) = unanswered_unlock {
            let author = commits.author_of(expiry.revision);
            steps.add_step(at, sender, "unlocks, and gets no response");
            steps.add_commit(expiry.revision, author, "deletes the same key again").remark("releases the new lock");
            ("its key was deleted", "After an unlock without a response, the next lock was released while its holder was still writing.")
        } else {
            steps.add_commit(expiry.revision, Actor::Etcd, "expires that lease");
            (
                "its lease expired",
                "A write without a fence was applied after its author's lease had expired and another process had taken over.",
            )
        };
        let (rival_revision, rival) = self.rival.describe(&lock, &mut steps);
        let action = if was_delayed { "has its delayed write applied".to_owned() } else { format!("writes {key}") };
        steps.add_commit(*revision, call.process, action).remark("does not hold the lock");
        let table = Some(steps.into_table(caption));

        let role = if held.is_some() { "held" } else { "was waiting for" };
        let mut explanation = vec![
            format!("{process} {role} {lock} until {loss} at {:.3} s (revision {}).", seconds(expiry.at), expiry.revision),
            rival,
            format!(
                "At revision {revision} {} wrote {key} without a fence ({}, sent at {:.3} s).",
                call.process,
                call.name(),
                seconds(call.sent_at)
            ),
        ];
        // Tell the two writes in the order in which they were committed.
        if rival_revision > *revision {
            explanation.swap(1, 2);
        }
        explanation.extend((count > 1).then(|| format!("It made {count} such writes after that.")));
        let anomaly = Anomaly::of_member(call.member, explanation);
        Anomaly { severity: count as u64, revision: Some(*revision), keys: vec![key], table, ..anomaly }
    }
}

impl Scope<'_> {
    fn contains(self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => key == only,
            Self::Directory(prefix) => key.starts_with(prefix),
        }
    }
}

impl Rival<'_> {
    /// Adds the rival's step to a table. Returns the revision of that step and a sentence that describes it.
    fn describe(&self, lock: &str, steps: &mut Steps<'_>) -> (Revision, String) {
        match self {
            Self::Holds(turn) => {
                let revision = turn.acquired.unwrap_or(turn.created).revision;
                steps.add_commit(revision, turn.process, format!("acquires {lock}"));
                (revision, format!("At revision {revision} {} acquired {lock}.", turn.process))
            }
            Self::Writes(HolderWrite { write: Write { call, revision, .. }, key, role }) => {
                let key = Blob::from(key.to_vec()).to_text();
                let as_what = if *role == Role::Holder { "as the new holder" } else { "after it had lost the lock too" };
                steps.add_commit(*revision, call.process, format!("writes {key} {as_what}"));
                (*revision, format!("At revision {revision} {} wrote {key} {as_what} ({}).", call.process, call.name()))
            }
        }
    }
}
