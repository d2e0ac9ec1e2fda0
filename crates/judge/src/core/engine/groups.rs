//! Checks in groups, which run in parallel.
//!
//! Observations are collected in batches that all groups share. Each group processes them at its own pace, up to a bounded
//! lag. Every check receives the same observations in the same order as on one thread, so the verdicts are the same.

use std::num::NonZero;
use std::sync::Arc;
use std::thread;

use super::batch::{Events, Implied};
use super::check_group::CheckGroup;
use super::pool::{Consumer, Pool};
use crate::core::check::ObservationKind::{Annotation, Call, Read};
use crate::core::check::{Check, End};
use crate::core::verdict::Finding;
use ticketcd_history::SHARED_FRAME_BYTES_MAX;
use ticketcd_history::event::Event;
use ticketcd_history::read_ahead::{BYTES_AHEAD_MAX, encoded_bytes_max};
use ticketcd_history::spares::Spares;

/// Events and what they imply, on their way to the groups.
pub(super) struct Batch {
    events: Arc<Vec<Event>>,
    implied: Arc<Vec<Implied>>,
}

impl Consumer for CheckGroup {
    type Item = Batch;

    fn consume(&mut self, batch: &Batch) {
        self.take(Events::Shared(&batch.events), &batch.implied);
    }
}

pub(super) struct Groups {
    pool: Pool<CheckGroup>,
    /// What batches imply: their memory is used again.
    spares: Spares<Vec<Implied>>,
}

impl Groups {
    /// As many groups as there are processors. With only two, the checks that replay the key space share a group, because each
    /// group keeps its own key space. Those that observe no calls are with them: they are busy only during the audits, when those that
    /// replay have nothing to do.
    pub(super) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        let count = processors.clamp(1, checks.len().max(1));
        let half = (count / 2).max(1);
        let observes_calls = |check: &dyn Check| [Annotation, Read, Call].into_iter().any(|kind| check.observes(kind));
        let (first, others): (Vec<_>, Vec<_>) = checks.into_iter().partition(|check| check.replays() || !observes_calls(check.as_ref()));
        let mut shares: Vec<Vec<Box<dyn Check>>> = (0..count).map(|_| Vec::new()).collect();
        first.into_iter().zip((0..half).cycle()).for_each(|(check, share)| shares[share].push(check));
        others.into_iter().zip((count - half..count).cycle()).for_each(|(check, share)| shares[share].push(check));
        // One processor is that of the caller.
        let threads = (processors - 1).min(count);
        Self { pool: Pool::new(shares.into_iter().map(CheckGroup::new), threads, BYTES_AHEAD_MAX), spares: Spares::default() }
    }

    /// Passes events to all checks, with what `imply` adds for them.
    pub(super) fn take(&mut self, events: &Arc<Vec<Event>>, imply: impl FnOnce(&mut Vec<Implied>)) {
        // What an earlier batch implied is dropped here, on the thread that made it: an allocator takes back its own memory at less
        // cost than that of another thread.
        let mut implied = self.spares.take().unwrap_or_default();
        let Some(unshared) = Arc::get_mut(&mut implied) else { unreachable!("nobody else has it yet") };
        unshared.clear();
        imply(unshared);
        let bytes = encoded_bytes_max(events);
        // What a large event implies is not worth keeping until the list is used again.
        if bytes <= SHARED_FRAME_BYTES_MAX as u64 {
            self.spares.remember(&implied);
        }
        self.pool.broadcast(Batch { events: Arc::clone(events), implied }, bytes);
    }

    /// Finishes every group on its own thread.
    pub(super) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        thread::scope(|scope| {
            let finishing: Vec<_> = self.pool.finish().into_iter().map(|group| scope.spawn(move || group.finish(end))).collect();
            finishing.into_iter().flat_map(|findings| findings.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }
}
