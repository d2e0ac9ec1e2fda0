//! Tracks the watches of a program: how far each one got, how it ended, and which watch replaced it.

use rustc_hash::FxHashMap;

use super::{Process, Unchecked};
use crate::core::key_space::KeyRange;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchOpened};
use ticketcd_history::{Blob, Nanos, Revision};

/// A process that closes a watch sooner than this after an event has got what it was waiting for.
const SILENCE_MIN: Nanos = super::SECOND / 2;

#[derive(Default)]
pub(super) struct Watches {
    /// The watches that etcd has confirmed, in that order. The other fields refer to them by index.
    pub(super) created: Vec<Watch>,
    /// The watches that are still open, by subscription.
    open: FxHashMap<u32, usize>,
    /// Watches that were requested but not confirmed yet, by subscription. A watch that etcd never created cannot break.
    unconfirmed: FxHashMap<u32, (Process, WatchOpened)>,
    /// For each process and range that it has watched, the watches that broke and have no successor yet.
    broken: FxHashMap<(Process, Blob, Blob), Vec<usize>>,
    /// The same for the last watch that the process closed after it had fallen silent.
    given_up: FxHashMap<(Process, Blob, Blob), usize>,
}

pub(super) struct Watch {
    pub(super) process: Process,
    pub(super) opened: WatchOpened,
    /// The first revision that the watch covers.
    pub(super) first_revision: Revision,
    /// The revision of its last event, or the revision before `first_revision` if it has had none.
    pub(super) last_revision: Revision,
    pub(super) origin: Origin,
    /// The silent watch that its process closed before it opened this one.
    pub(super) follows: Option<usize>,
    /// When it was opened, or its last event arrived.
    pub(super) last_heard: Nanos,
    pub(super) end: Option<WatchEnd>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The first watch of its process on these keys.
    First,
    /// It replaces the broken watch with this index.
    Resumes(usize),
    /// The process has watched these keys before, but has no broken watch to replace.
    Additional,
}

#[derive(Clone, Copy)]
pub(super) struct WatchEnd {
    pub(super) at: Nanos,
    pub(super) cause: EndCause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EndCause {
    ClosedByProcess,
    Compaction,
    Failure,
}

impl Watch {
    /// How the watch broke, or `None` if it is still open or its process closed it.
    pub(super) fn involuntary_end(&self) -> Option<WatchEnd> {
        self.end.filter(|end| end.cause != EndCause::ClosedByProcess)
    }

    /// The process, `key` and `range_end`. A watch can only replace another for which all three are the same.
    pub(super) fn owner_and_keys(&self) -> (Process, Blob, Blob) {
        (self.process, self.opened.key.clone(), self.opened.range_end.clone())
    }
}

impl Watches {
    pub(super) fn observe_opened(&mut self, process: Process, opened: &WatchOpened) {
        self.unconfirmed.insert(opened.subscription, (process, opened.clone()));
    }

    /// The process whose watch this is.
    pub(super) fn owner(&self, subscription: u32) -> Option<Process> {
        let open_owner = self.open.get(&subscription).map(|index| self.created[*index].process);
        open_owner.or_else(|| self.unconfirmed.get(&subscription).map(|(process, _)| *process))
    }

    /// Whether a process has a watch on `key` that had not ended before `at`.
    pub(super) fn is_watching(&self, process: Process, key: &Blob, at: Nanos) -> bool {
        let mut open = self.created.iter().filter(|watch| watch.process == process && watch.end.is_none_or(|end| end.at >= at));
        open.any(|watch| KeyRange::new(&watch.opened.key, &watch.opened.range_end).contains(key.as_bytes()))
    }

    /// Returns why the rules about broken watches have nothing to check, or `None` if a watch broke.
    pub(super) fn why_no_watch_broke(&self) -> Option<Unchecked> {
        if self.created.is_empty() {
            return Some(Unchecked::NoWatches);
        }
        self.created.iter().all(|watch| watch.involuntary_end().is_none()).then_some(Unchecked::NoBrokenWatch)
    }

    /// Applies a watch message. If it confirms the creation of a watch, returns that watch's index.
    pub(super) fn observe_batch(&mut self, batch: &WatchBatch) -> Option<usize> {
        if batch.body == WatchBody::Created {
            let (process, opened) = self.unconfirmed.remove(&batch.subscription)?;
            return Some(self.create(process, opened, batch.revision));
        }
        let watch = &mut self.created[*self.open.get(&batch.subscription)?];
        match &batch.body {
            WatchBody::Events(events) => {
                watch.last_heard = batch.at;
                // A watch without a start revision may also receive revisions up to the one in its confirmation.
                watch.first_revision = watch.first_revision.min(events.first()?.kv.mod_revision);
                watch.last_revision = watch.last_revision.max(events.last()?.kv.mod_revision);
            }
            WatchBody::Cancelled { compact_revision: 1.., .. } => watch.end = Some(WatchEnd { at: batch.at, cause: EndCause::Compaction }),
            WatchBody::Created | WatchBody::Progress | WatchBody::Cancelled { .. } => {}
        }
        None
    }

    /// Ends a watch. Unless its process closed it on purpose, it counts as broken and waits for a replacement.
    pub(super) fn observe_closed(&mut self, closed: &WatchClosed) {
        self.unconfirmed.remove(&closed.subscription);
        let Some(index) = self.open.remove(&closed.subscription) else { return };
        let watch = &mut self.created[index];
        let cause = if closed.is_intended() { EndCause::ClosedByProcess } else { EndCause::Failure };
        if watch.end.get_or_insert(WatchEnd { at: closed.at, cause }).cause != EndCause::ClosedByProcess {
            self.broken.entry(watch.owner_and_keys()).or_default().push(index);
        } else if closed.at >= watch.last_heard + SILENCE_MIN {
            self.given_up.insert(watch.owner_and_keys(), index);
        }
    }

    /// Adds a watch that etcd confirmed at `current_revision`, and returns its index. If the process has broken watches on the same keys,
    /// the new watch replaces the one that it continues without a gap, or else the oldest.
    fn create(&mut self, process: Process, opened: WatchOpened, current_revision: Revision) -> usize {
        let first_revision = if opened.start_revision > 0 { opened.start_revision } else { current_revision + 1 };
        self.open.insert(opened.subscription, self.created.len());
        let mut watch = Watch {
            last_heard: opened.at,
            follows: None,
            process,
            opened,
            first_revision,
            last_revision: first_revision - 1,
            origin: Origin::First,
            end: None,
        };
        watch.follows = self.given_up.remove(&watch.owner_and_keys());
        match self.broken.get_mut(&watch.owner_and_keys()) {
            None => drop(self.broken.insert(watch.owner_and_keys(), Vec::new())),
            Some(broken) if broken.is_empty() => watch.origin = Origin::Additional,
            Some(broken) => {
                let without_gap = broken.iter().position(|index| self.created[*index].last_revision + 1 == first_revision);
                watch.origin = Origin::Resumes(broken.remove(without_gap.unwrap_or(0)));
            }
        }
        self.created.push(watch);
        self.created.len() - 1
    }
}
