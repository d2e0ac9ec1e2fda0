//! Attempts with an unknown outcome, and the revisions that they wrote.
//!
//! Two attempts may have sent the same content, and the compares of one may have held at fewer revisions than those of the
//! other. Authors are therefore a matching between revisions and attempts. It is built one revision at a time; if all
//! candidates for a revision are taken, one of them may be moved to another revision (an augmenting path, after Berge, "Two
//! theorems in graph theory", 1957). Only then is a revision without an author evidence.

use std::collections::{BTreeMap, VecDeque};

use itertools::Itertools;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::{Deserialize, Serialize};

use super::content::{Way, difference, event_anchors, lock_name, sent_anchor, ways};
use super::{ALTERED, REFUSED_BUT_WRITTEN, TWICE_APPLIED, UNAUTHORED, WRITTEN_DESPITE_COMPARE};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::compare::{describe_compares, find_failure, is_decidable, is_order_masked};
use crate::core::key_space::{KeyRange, Versions};
use crate::core::spill::ValueBudget;
use crate::etcd::calls::Call;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::request::{Compare, KeyValue, Request, TxnOp};
use ticketcd_history::spool::Spool;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision};

/// A call that may have written one revision, or none.
struct Attempt {
    author: Call,
    sent: Nanos,
    /// Whether the error said that nothing was written.
    refused: bool,
    /// The revision that it is matched to.
    wrote: Option<Revision>,
    /// Whether it is matched, and no exchange can free it.
    exhausted: bool,
    compares: Vec<Compare>,
    /// None if they cannot be enumerated: it then fits every revision that it is a candidate for.
    ways: Option<Vec<Way>>,
}

/// The attempts of a run with an unknown outcome.
#[derive(Default)]
pub(super) struct Attempts {
    all: Vec<Attempt>,
    /// Those that only delete are at `None`.
    by_first_put: FxHashMap<Option<u64>, Vec<usize>>,
    of_any_content: Vec<usize>,
    /// Lock calls without a lease, by the name of the lock: their key depends on a lease that the member grants.
    by_lock_name: FxHashMap<Blob, Vec<usize>>,
    /// The attempt that wrote a revision.
    authors: FxHashMap<Revision, usize>,
    values: ValueBudget,
}

/// The revisions that no response acknowledged.
pub(super) type Unclaimed = BTreeMap<Revision, Delivered>;

/// What is wrong with a revision, the only call that may have written it, and an explanation.
pub(super) type Contradiction = (&'static AnomalyKind, Option<Call>, String);

/// Whether an attempt can have written a revision.
enum Fit {
    Fits,
    Later,
    Differs(String),
    /// It sent this content, but in a branch that its compares did not allow.
    Forbidden {
        was_compare_false: bool,
        reason: String,
    },
}

/// The attempts so far. They wait on disk, because every outage adds thousands, and few of them turn out to have written anything.
#[derive(Default)]
pub(super) struct AttemptLog {
    requests: Spool,
    /// For each request, whether its error said that nothing was written.
    refused: Vec<bool>,
    /// Copies of those that compare a key that they do not put.
    comparing_other_keys: Attempts,
}

impl AttemptLog {
    pub(super) fn add(&mut self, invoke: &Invoke, refused: bool) {
        let ways = ways(&invoke.request);
        if ways.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        self.requests.push(&Event::Invoke(invoke.clone()));
        self.refused.push(refused);
        let puts = |way: &Way, key: &Blob| way.operations.iter().any(|operation| matches!(operation, TxnOp::Put(put) if put.key == *key));
        if let Request::Txn(txn) = &invoke.request
            && ways.iter().flatten().any(|way| txn.compares.iter().any(|compare| !puts(way, &compare.key)))
        {
            self.comparing_other_keys.add(invoke, ways, refused);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.refused.len()
    }

    /// See [`Attempts::compared_keys`].
    pub(super) fn compared_keys(&self, delivered: &Delivered) -> Vec<Blob> {
        self.comparing_other_keys.compared_keys(delivered)
    }

    /// Loads the attempts that are candidates for any of these revisions.
    pub(super) fn into_candidates(self, unclaimed: &Unclaimed) -> Attempts {
        let wanted: FxHashSet<_> = unclaimed.values().flat_map(|delivered| anchors(&delivered.events)).collect();
        let mut attempts = Attempts::default();
        for (event, refused) in self.requests.into_events().zip(self.refused) {
            let Event::Invoke(invoke) = event else { continue };
            let ways = ways(&invoke.request);
            if ways.as_ref().is_none_or(|ways| ways.iter().any(|way| wanted.contains(&sent_anchor(&way.operations)))) {
                attempts.add(&invoke, ways, refused);
            }
        }
        attempts
    }
}

/// The keys under which the candidates for a revision are in [`Attempts::by_first_put`].
fn anchors(events: &[WatchEvent]) -> Vec<Option<u64>> {
    event_anchors(events).map_or(vec![None], |anchors| anchors.map(Some).to_vec())
}

impl Attempts {
    fn add(&mut self, invoke: &Invoke, mut ways: Option<Vec<Way>>, refused: bool) {
        let index = self.all.len();
        if let Request::Lock { name, lease: 0 } = &invoke.request {
            self.by_lock_name.entry(name.clone()).or_default().push(index);
        } else if ways.is_none() {
            self.of_any_content.push(index);
        }
        for way in ways.iter().flatten() {
            self.by_first_put.entry(sent_anchor(&way.operations)).or_default().push(index);
        }
        for operation in ways.iter_mut().flatten().flat_map(|way| &mut way.operations) {
            if let TxnOp::Put(put) = operation {
                put.value = self.values.keep(&put.value);
            }
        }
        let compares = if let Request::Txn(txn) = &invoke.request { txn.compares.clone() } else { Vec::new() };
        self.all.push(Attempt { author: Call::new(invoke), sent: invoke.sent, refused, wrote: None, exhausted: false, compares, ways });
    }

    /// The keys that decide which of the attempts so far wrote a revision, other than those it changes.
    fn compared_keys(&self, delivered: &Delivered) -> Vec<Blob> {
        let is_needed =
            |compare: &&Compare| compare.range_end.is_empty() && delivered.events.iter().all(|event| event.kv.key != compare.key);
        let is_same = |way: &Way| difference(&way.operations, &delivered.events, None).is_none();
        let candidates = self.candidates(&delivered.events).map(|index| &self.all[index]);
        let comparing = candidates.filter(|attempt| attempt.compares.iter().any(|compare| is_needed(&compare)));
        let deciding = comparing.filter(|attempt| attempt.ways.iter().flatten().any(is_same));
        deciding.flat_map(|attempt| &attempt.compares).filter(is_needed).map(|compare| &compare.key).unique().cloned().collect()
    }

    /// Of a revision without an author: what contradicts the closest attempt, if there is one.
    pub(super) fn closest(&mut self, delivered: &Delivered, versions: &Versions, run_tag: &str) -> Option<Contradiction> {
        let (mut again, mut altered, mut excluded) = (None, None, None);
        for index in self.candidates(&delivered.events).collect_vec() {
            let attempt = &mut self.all[index];
            let (author, who) = (Some(attempt.author), format!("call {}", attempt.author.describe(run_tag)));
            match (attempt.fit(delivered, versions), attempt.wrote) {
                (Fit::Fits, None) => {
                    attempt.wrote = Some(delivered.revision);
                    let error = "which had failed with an error that guarantees that nothing was written";
                    return Some((&REFUSED_BUT_WRITTEN, author, format!("It was written by {who}, {error}.")));
                }
                (Fit::Fits, Some(earlier)) => {
                    let already = format!("whose outcome is unknown and which had already written revision {earlier}");
                    again = Some((&TWICE_APPLIED, author, format!("It matches {who}, {already}.")));
                }
                (Fit::Differs(difference), _) => {
                    let explanation = format!("It was written by {who}, whose outcome is unknown, but {difference}.");
                    altered = Some((&ALTERED, author, explanation));
                }
                (Fit::Forbidden { was_compare_false: true, reason }, _) => {
                    excluded.get_or_insert((
                        &WRITTEN_DESPITE_COMPARE,
                        author,
                        format!("No request of the run was allowed to write it: {who}, {reason}."),
                    ));
                }
                (Fit::Forbidden { reason, .. }, _) => {
                    let explanation = format!("No request of the run can have written it. The closest one, {who}, {reason}.");
                    excluded.get_or_insert((&UNAUTHORED, author, explanation));
                }
                (Fit::Later, _) => {}
            }
        }
        // An attempt that only deletes cannot be recognised by its content.
        let altered = altered.filter(|_| event_anchors(&delivered.events).is_some());
        again.or(excluded).or(altered)
    }

    /// Finds an attempt that can have written a revision and is not needed for another one. Returns whether there is one.
    /// Must be called in the order of the revisions.
    pub(super) fn find_author(&mut self, revision: Revision, unclaimed: &Unclaimed, versions: &Versions) -> bool {
        let mut asking = VecDeque::from([revision]);
        // The revision that an attempt was first considered for.
        let mut considered: FxHashMap<usize, Revision> = FxHashMap::default();
        while let Some(asked_for) = asking.pop_front() {
            let Some(delivered) = unclaimed.get(&asked_for) else { continue };
            let fits = |index: usize, taken: bool| {
                let attempt = &self.all[index];
                let is_available = attempt.wrote.is_some() == taken && !attempt.refused && !attempt.exhausted;
                is_available && matches!(attempt.fit(delivered, versions), Fit::Fits)
            };
            let free = self.candidates(&delivered.events).find(|&index| fits(index, false));
            if let Some(free) = free {
                considered.insert(free, asked_for);
                self.exchange(free, &considered);
                return true;
            }
            for index in self.candidates(&delivered.events) {
                if !considered.contains_key(&index) && fits(index, true) {
                    considered.insert(index, asked_for);
                    asking.extend(self.all[index].wrote);
                }
            }
        }
        considered.into_keys().for_each(|index| self.all[index].exhausted = true);
        false
    }

    /// Matches a free attempt to the revision it was considered for, the attempt that this one had to the one before, and so on.
    fn exchange(&mut self, free: usize, considered: &FxHashMap<usize, Revision>) {
        let mut next = Some(free);
        while let Some(index) = next {
            let revision = considered[&index];
            self.all[index].wrote = Some(revision);
            next = self.authors.insert(revision, index);
        }
    }

    /// The attempts that may have written a revision, by what it put first.
    fn candidates(&self, events: &[WatchEvent]) -> impl Iterator<Item = usize> {
        let anchors = anchors(events);
        let locks = lock_name(events).and_then(|name| self.by_lock_name.get(name));
        anchors.into_iter().filter_map(|anchor| self.by_first_put.get(&anchor)).chain(locks).flatten().chain(&self.of_any_content).copied()
    }
}

impl Attempt {
    fn fit(&self, delivered: &Delivered, versions: &Versions) -> Fit {
        if self.sent > delivered.at {
            return Fit::Later;
        }
        let Some(ways) = &self.ways else { return Fit::Fits };
        let try_way = |way: &Way| difference(&way.operations, &delivered.events, None).map_or(Ok(way.compares_held), Err);
        let (same, differences): (Vec<bool>, Vec<String>) = ways.iter().map(try_way).partition_result();
        if let (Some(difference), []) = (differences.into_iter().next(), same.as_slice()) {
            return Fit::Differs(difference);
        }
        let (before, mut is_unknown) = (delivered.revision - 1, false);
        let first_failed = self.compares.iter().find_map(|compare| {
            if !is_decidable(compare) {
                is_unknown = true;
                return None;
            }
            if versions.covers(before) {
                let keys = || versions.range(KeyRange::new(&compare.key, &compare.range_end), before);
                if is_order_masked(compare, keys) {
                    is_unknown = true;
                    return None;
                }
                return find_failure(compare, keys());
            }
            let kept = delivered.kept.iter().find(|kept| compare.range_end.is_empty() && kept.key == compare.key);
            let kept = kept.filter(|kept| !is_order_masked(compare, || std::iter::once(*kept)));
            is_unknown |= kept.is_none();
            find_failure(compare, std::iter::once(kept?).filter(|kept| !kept.is_bare()))
        });
        let reason = match &first_failed {
            Some(failed) if !same.contains(&false) => format!("sent this content, but {}", failed.describe(before)),
            None if !is_unknown && !same.contains(&true) => {
                let compares = if self.compares.is_empty() { "it has no compares".to_owned() } else { describe_compares(&self.compares) };
                format!("sends this content only if one of its compares does not hold; at revision {before} all of them held: {compares}")
            }
            _ => return Fit::Fits,
        };
        let end = if self.refused { "which failed with a definite error" } else { "whose outcome is unknown" };
        Fit::Forbidden { was_compare_false: first_failed.is_some(), reason: format!("{end}, {reason}") }
    }
}

/// A revision that a collector has delivered and that no response has claimed yet.
#[derive(Serialize, Deserialize)]
pub(super) struct Delivered {
    pub(super) revision: Revision,
    pub(super) at: Nanos,
    pub(super) events: Vec<WatchEvent>,
    /// The lease of all deleted keys, if the revision only deletes keys of one lease.
    pub(super) lease: Option<i64>,
    /// Keys before the revision; a version of 0 stands for none. Kept if the revision leaves the window of the key space
    /// without an author: the author's call may end later.
    kept: Vec<KeyValue>,
}

impl Delivered {
    pub(super) fn new(revision: Revision, at: Nanos, events: &[WatchEvent], versions: &Versions) -> Self {
        let lease_of = |event: &WatchEvent| {
            let kv = event.deleted.then(|| versions.get(event.kv.key.as_bytes(), revision - 1)).flatten();
            kv.map(|kv| kv.lease).filter(|lease| *lease != 0)
        };
        let lease = events.first().and_then(lease_of).filter(|lease| events.iter().all(|event| lease_of(event) == Some(*lease)));
        // Share the history's buffers instead of copying them, because a response nearly always claims the revision at once.
        Self { revision, at, events: events.iter().map(WatchEvent::share).collect(), lease, kept: Vec::new() }
    }

    /// Copies its events, so that they no longer keep the history's buffers in memory.
    pub(super) fn detach(&mut self, values: &mut ValueBudget) {
        self.events = values.keep_events(&self.events);
    }

    /// Keeps the keys that it changes, and these, from the revision before it.
    pub(super) fn save_previous_versions(&mut self, further: Vec<Blob>, versions: &Versions) {
        let keys = self.events.iter().map(|event| event.kv.key.clone()).chain(further);
        let before = |key: &Blob| versions.get(key.as_bytes(), self.revision - 1).cloned();
        self.kept = keys.map(|key| before(&key).unwrap_or_else(|| KeyValue { key, ..KeyValue::default() })).collect();
    }
}
