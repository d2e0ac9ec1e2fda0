//! Warns of a watch that broke and was never reopened, while its process kept running and its keys kept changing.
//!
//! There is no warning if the process no longer needs the watch: it polls the keys instead, it has become the leader or stepped down, or
//! the watch only waited for the previous key in a lock's queue.

use itertools::Itertools as _;
use rustc_hash::FxHashSet;

use super::Unchecked;
use super::holdings::Holdings;
use super::load_end::LoadEnd;
use super::reads::{Change, Reads, add_missed_change, changes_between, describe_changes, describe_watched_keys, missed_changes_warning};
use super::steps::Steps;
use super::unchecked::RECOVERY_MIN;
use super::warnings::Warnings;
use super::watches::{EndCause, Origin, Watch, WatchEnd, Watches};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub static KIND: AnomalyKind = AnomalyKind::new("watch_lost", "A process never reopened a broken watch, so it missed all later changes.")
    .with_details("Watch in a loop: after an error, resume from the last revision, and after a compaction, list the keys again first.");

pub(super) struct LostWatches<'run> {
    pub(super) watches: &'run Watches,
    pub(super) reads: &'run Reads,
    pub(super) holdings: &'run Holdings,
    pub(super) versions: &'run Versions,
    /// The newest revision at the end of the load.
    pub(super) last_revision: Revision,
}

impl LostWatches<'_> {
    /// Adds a warning for each broken watch that was never replaced, and whose process missed a change as a result. Returns the reason if a
    /// lost watch could have gone unnoticed in this run.
    pub(super) fn add_warnings(&self, load_end: &LoadEnd<'_>, warnings: &mut Warnings) -> Option<Unchecked> {
        let break_during_load = |watch: &Watch| {
            watch.involuntary_end().filter(|end| load_end.is_running(watch.process) && self.without_watch_since(watch, *end) < load_end.at)
        };
        if self.watches.created.iter().all(|watch| break_during_load(watch).is_none()) {
            return self.watches.why_no_watch_broke().or(Some(Unchecked::NoBrokenWatch));
        }
        let mut unchecked = None;
        let replaced_watch = |watch: &Watch| if let Origin::Resumes(broken) = watch.origin { Some(broken) } else { None };
        let resumed: FxHashSet<usize> = self.watches.created.iter().filter_map(replaced_watch).collect();
        let working = self.watches.created.iter().filter(|watch| has_worked(watch)).into_group_map_by(|watch| watch.process);
        for (_, watch) in self.watches.created.iter().enumerate().filter(|(index, _)| !resumed.contains(index)) {
            let Some(end) = break_during_load(watch) else { continue };
            let since = self.without_watch_since(watch, end);
            let is_needed =
                !self.holdings.is_queue_key(&watch.opened.key) && !self.holdings.has_changed_role_since(watch.process, watch.opened.at);
            if !is_needed {
                continue;
            }
            let rewatched = working.get(&watch.process).into_iter().flatten().filter(|other| other.opened.at >= since);
            let rewatched = rewatched.map(|other| KeyRange::new(&other.opened.key, &other.opened.range_end)).collect_vec();
            let is_still_tracked = |key: &Blob| {
                let is_polled =
                    self.reads.covering_key(watch.process, key).any(|read| read.call.sent_at > load_end.last_fault_ended().max(since));
                is_polled || rewatched.iter().any(|keys| keys.contains(key.as_bytes()))
            };
            let mut missed = changes_between(&watch.opened, self.versions, watch.last_revision, self.last_revision);
            if missed.is_empty() && !is_still_tracked(&watch.opened.key) {
                unchecked.get_or_insert(Unchecked::NoChangeAfterLostWatch);
            }
            missed.retain(|change| !self.reads.has_seen(watch.process, change) && !is_still_tracked(&change.key));
            if missed.is_empty() {
                continue;
            }
            if load_end.had_time_to_recover(since, RECOVERY_MIN) {
                warnings.add(&KIND, since, describe(watch, end.cause, since, &missed, load_end));
            } else {
                unchecked = Some(Unchecked::StillRecovering);
            }
        }
        unchecked
    }

    /// The time since which the process has had no working watch, given how `watch` ended. A process that retries a compacted revision
    /// again and again has had none since the first cancellation.
    fn without_watch_since<'watch>(&'watch self, mut watch: &'watch Watch, end: WatchEnd) -> Nanos {
        let mut since = end.at;
        while let (Origin::Resumes(before), false) = (watch.origin, has_worked(watch)) {
            watch = &self.watches.created[before];
            since = watch.end.filter(|end| end.cause == EndCause::Compaction).map_or(since, |end| end.at);
        }
        since
    }
}

/// Whether a watch ever worked. It did not if a compaction cancelled it before its first event.
fn has_worked(watch: &Watch) -> bool {
    watch.last_revision >= watch.first_revision || watch.end.is_none_or(|end| end.cause != EndCause::Compaction)
}

/// Builds the warning about a watch that has been broken from `since` until the end of the load.
fn describe(watch: &Watch, cause: EndCause, since: Nanos, missed: &[Change], load_end: &LoadEnd<'_>) -> Anomaly {
    let Watch { process, opened, last_revision, .. } = watch;
    let how = if cause == EndCause::Compaction { "was cancelled by a compaction" } else { "broke" };
    let explanation = vec![
        format!(
            "At {:.3} s the watch of {process} on {} {how}, after revision {last_revision}.",
            seconds(since),
            describe_watched_keys(opened)
        ),
        format!(
            "The process ran for another {:.1} s on a healthy cluster without watching these keys again.",
            seconds(load_end.fault_free_time_since(since))
        ),
        format!("It never received {}.", describe_changes(missed)),
    ];
    let mut steps = Steps::new(load_end.commits);
    let reason = if cause == EndCause::Compaction { " to a compaction" } else { "" };
    steps.add_step(since, *process, format!("loses its watch on {}{reason}", describe_watched_keys(opened))).at_revision(*last_revision);
    add_missed_change(&mut steps, missed);
    steps.add_step(load_end.at, *process, "still has no watch").remark(load_end.recovery_remark(since));
    missed_changes_warning(
        opened,
        missed,
        explanation,
        steps.into_table("A watch broke and was never reopened, while its keys went on changing."),
    )
}
