//! The watches of a program: how far each got, how it ended, and which one took its place.

use rustc_hash::FxHashMap;

use super::{Process, Unchecked};
use crate::core::key_space::KeyRange;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchOpened};
use ticketcd_history::{Blob, Nanos, Revision};

/// The watches that etcd has created, in that order.
#[derive(Default)]
pub(super) struct Watches {
    pub(super) all: Vec<Watch>,
    /// Positions in `all` by subscription, while they are open.
    open: FxHashMap<u32, usize>,
    /// One that etcd never creates cannot break.
    unconfirmed: FxHashMap<u32, (Process, WatchOpened)>,
    /// For each process and range that it has watched, the watches that broke and have no successor yet.
    broken: FxHashMap<(Process, Blob, Blob), Vec<usize>>,
}

pub(super) struct Watch {
    pub(super) process: Process,
    pub(super) opened: WatchOpened,
    /// It covers the revisions from `start` to `until`.
    pub(super) start: Revision,
    pub(super) until: Revision,
    pub(super) origin: Origin,
    pub(super) end: Option<End>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The first watch of its process on these keys.
    First,
    /// It takes the place of the watch at this position, which broke.
    Resumes(usize),
    Further,
}

#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) at: Nanos,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    ClosedByProcess,
    Compaction,
    Failure,
}

impl Watch {
    /// Its end, unless its process closed it.
    pub(super) fn broke(&self) -> Option<End> {
        self.end.filter(|end| end.cause != Cause::ClosedByProcess)
    }

    pub(super) fn subject(&self) -> (Process, Blob, Blob) {
        (self.process, self.opened.key.clone(), self.opened.range_end.clone())
    }
}

impl Watches {
    pub(super) fn opened(&mut self, process: Process, opened: &WatchOpened) {
        self.unconfirmed.insert(opened.subscription, (process, opened.clone()));
    }

    /// The process whose watch this is.
    pub(super) fn owner(&self, subscription: u32) -> Option<Process> {
        let of_open = self.open.get(&subscription).map(|position| self.all[*position].process);
        of_open.or_else(|| self.unconfirmed.get(&subscription).map(|(process, _)| *process))
    }

    /// Whether a process had a watch on a key at some time.
    pub(super) fn is_watching(&self, process: Process, key: &Blob, at: Nanos) -> bool {
        let mut open = self.all.iter().filter(|watch| watch.process == process && watch.end.is_none_or(|end| end.at >= at));
        open.any(|watch| KeyRange::new(&watch.opened.key, &watch.opened.range_end).contains(key.as_bytes()))
    }

    /// Why the rules about broken watches have nothing to judge, if they don't.
    pub(super) fn none_broke(&self) -> Option<Unchecked> {
        if self.all.is_empty() {
            return Some(Unchecked::NoWatches);
        }
        self.all.iter().all(|watch| watch.broke().is_none()).then_some(Unchecked::NoBrokenWatch)
    }

    /// Returns the position of the watch if this message created it.
    pub(super) fn received(&mut self, batch: &WatchBatch) -> Option<usize> {
        if batch.body == WatchBody::Created {
            let (process, opened) = self.unconfirmed.remove(&batch.subscription)?;
            return Some(self.create(process, opened, batch.revision));
        }
        let watch = &mut self.all[*self.open.get(&batch.subscription)?];
        match &batch.body {
            WatchBody::Events(events) => {
                // A watch from "now" may begin below the revision in its confirmation.
                watch.start = watch.start.min(events.first()?.kv.mod_revision);
                watch.until = watch.until.max(events.last()?.kv.mod_revision);
            }
            WatchBody::Cancelled { compact_revision: 1.., .. } => watch.end = Some(End { at: batch.at, cause: Cause::Compaction }),
            WatchBody::Created | WatchBody::Progress | WatchBody::Cancelled { .. } => {}
        }
        None
    }

    pub(super) fn closed(&mut self, closed: &WatchClosed) {
        self.unconfirmed.remove(&closed.subscription);
        let Some(position) = self.open.remove(&closed.subscription) else { return };
        let watch = &mut self.all[position];
        let cause = if closed.is_intended() { Cause::ClosedByProcess } else { Cause::Failure };
        if watch.end.get_or_insert(End { at: closed.at, cause }).cause != Cause::ClosedByProcess {
            self.broken.entry(watch.subject()).or_default().push(position);
        }
    }

    fn create(&mut self, process: Process, opened: WatchOpened, now: Revision) -> usize {
        let start = if opened.start_revision > 0 { opened.start_revision } else { now + 1 };
        self.open.insert(opened.subscription, self.all.len());
        let mut watch = Watch { process, opened, start, until: start - 1, origin: Origin::First, end: None };
        match self.broken.get_mut(&watch.subject()) {
            None => drop(self.broken.insert(watch.subject(), Vec::new())),
            Some(broken) if broken.is_empty() => watch.origin = Origin::Further,
            Some(broken) => {
                let seamless = broken.iter().position(|position| self.all[*position].until + 1 == start);
                watch.origin = Origin::Resumes(broken.remove(seamless.unwrap_or(0)));
            }
        }
        self.all.push(watch);
        self.all.len() - 1
    }
}
