//! Splits the checks into groups that run in parallel.
//!
//! All groups share the same batches of events. Each group processes them at its own pace, up to a bounded lag. Every check receives the
//! same observations in the same order as it would on one thread, so the verdicts are the same.

use std::num::NonZero;
use std::sync::Arc;
use std::thread;

use super::batch::{Events, Implied};
use super::check_group::CheckGroup;
use super::pool::{Consumer, Pool};
use crate::core::check::ObservationKind::{Annotation, Call, Read};
use crate::core::check::{Check, End};
use crate::core::spill::threshold;
use crate::core::verdict::Finding;
use ticketcd_history::SHARED_FRAME_BYTES_MAX;
use ticketcd_history::event::Event;
use ticketcd_history::read_ahead::{BYTES_AHEAD_MAX, encoded_bytes_max};
use ticketcd_history::spares::Spares;

/// How many batches pass between two checks of the key space's size. Each check waits for all groups to catch up.
const BATCHES_PER_SIZE_CHECK: usize = threshold(128);

/// A batch of events with the facts that they imply.
pub(super) struct Batch {
    events: Arc<Vec<Event>>,
    implied: Arc<Vec<Implied>>,
}

impl Consumer for CheckGroup {
    type Item = Batch;

    fn consume(&mut self, batch: &Batch) {
        self.observe_batch(Events::Shared(&batch.events), &batch.implied);
    }
}

/// The groups of checks, and the threads that run them.
pub(super) struct Groups {
    pool: Pool<CheckGroup>,
    /// The fact lists of earlier batches, whose memory is reused.
    spares: Spares<Vec<Implied>>,
    batches_sent: usize,
    /// Whether several groups still keep their own copy of the key space.
    has_several_key_spaces: bool,
}

impl Groups {
    /// Distributes the checks over as many groups as there are processors.
    ///
    /// Each group with a replaying check maintains its own key space, so those checks are confined to half of the groups. Checks that
    /// observe no calls join them, because they are busy only during the audits, when there is nothing to replay.
    pub(super) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        Self::for_processors(checks, thread::available_parallelism().map_or(1, NonZero::get))
    }

    pub(super) fn for_processors(checks: Vec<Box<dyn Check>>, processors: usize) -> Self {
        let count = processors.clamp(1, checks.len().max(1));
        let half = (count / 2).max(1);
        let observes_calls = |check: &dyn Check| [Annotation, Read, Call].into_iter().any(|kind| check.observes(kind));
        let (replaying, others): (Vec<_>, Vec<_>) =
            checks.into_iter().partition(|check| check.replays() || !observes_calls(check.as_ref()));
        let mut groups: Vec<Vec<Box<dyn Check>>> = (0..count).map(|_| Vec::new()).collect();
        for (check, group_index) in replaying.into_iter().zip((0..half).cycle()) {
            groups[group_index].push(check);
        }
        for (check, group_index) in others.into_iter().zip((count - half..count).cycle()) {
            groups[group_index].push(check);
        }
        // The calling thread occupies one processor.
        let threads = (processors - 1).min(count);
        Self {
            pool: Pool::new(groups.into_iter().map(CheckGroup::new), threads, BYTES_AHEAD_MAX),
            spares: Spares::default(),
            batches_sent: 0,
            has_several_key_spaces: half > 1,
        }
    }

    /// Sends a batch of events to all groups, together with the facts that the events imply. `add_implied_facts` writes those facts into an
    /// empty list. From time to time, this also checks whether the groups should share one key space.
    pub(super) fn broadcast(&mut self, events: &Arc<Vec<Event>>, add_implied_facts: impl FnOnce(&mut Vec<Implied>)) {
        // Reusing a list drops the facts of an earlier batch on the thread that allocated them, which is cheaper for the allocator.
        let mut implied = self.spares.take().unwrap_or_default();
        let Some(facts) = Arc::get_mut(&mut implied) else { unreachable!("nobody else has it yet") };
        facts.clear();
        add_implied_facts(facts);

        let batch_bytes = encoded_bytes_max(events);
        // The facts of a very large event would hold too much memory until their list is reused.
        let is_worth_reusing = batch_bytes <= SHARED_FRAME_BYTES_MAX as u64;
        if is_worth_reusing {
            self.spares.remember(&implied);
        }
        self.pool.broadcast(Batch { events: Arc::clone(events), implied }, batch_bytes);

        self.batches_sent += 1;
        if self.has_several_key_spaces && self.batches_sent.is_multiple_of(BATCHES_PER_SIZE_CHECK) {
            self.share_key_space_if_large();
        }
    }

    /// Merges the groups that keep a copy of the key space once it has become large, because the copies would make the memory grow with the
    /// number of processors. Waits for all groups to catch up first.
    fn share_key_space_if_large(&mut self) {
        self.pool.regroup(|groups| {
            let is_large = groups.iter().any(CheckGroup::has_large_key_space);
            self.has_several_key_spaces = !is_large;
            if is_large { CheckGroup::share_key_space(groups) } else { groups }
        });
    }

    /// Waits until every group has processed all batches, then finishes each group on its own thread and collects the findings.
    pub(super) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        thread::scope(|scope| {
            let finishing: Vec<_> = self.pool.finish().into_iter().map(|group| scope.spawn(move || group.finish(end))).collect();
            finishing.into_iter().flat_map(|findings| findings.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }
}
