//! A watch that broke and never came back, while its process lived on and its keys changed.
//!
//! A process may have no more use for a watch: it polls the keys now, it has become the leader or stepped down, or it waited for a
//! predecessor in the queue of a lock.

use itertools::Itertools as _;
use rustc_hash::FxHashSet;

use super::Unchecked;
use super::ending::{Ending, RECOVERY_MIN};
use super::holdings::Holdings;
use super::reads::{Change, Reads, add_missed_change, changes_for, missed_by, name_changes, name_keys};
use super::steps::Steps;
use super::warnings::Warnings;
use super::watches::{Cause, End, Origin, Watch, Watches};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "watch_lost",
    "A process never reopened a broken watch, so it missed all later changes. Watch in a loop: after an error, resume from the last revision, and after a compaction, list the keys again first.",
);

pub(super) struct LostWatches<'run> {
    pub(super) watches: &'run Watches,
    pub(super) reads: &'run Reads,
    pub(super) holdings: &'run Holdings,
    pub(super) versions: &'run Versions,
    /// The newest revision at the end of the load.
    pub(super) last_revision: Revision,
}

impl LostWatches<'_> {
    /// Returns why a lost watch could have gone unnoticed, if it could.
    pub(super) fn judge(&self, ending: &Ending<'_>, warnings: &mut Warnings) -> Option<Unchecked> {
        let broke_in_time =
            |watch: &Watch| watch.broke().filter(|end| ending.is_running(watch.process) && self.dead_since(watch, *end) < ending.at);
        if self.watches.all.iter().all(|watch| broke_in_time(watch).is_none()) {
            return self.watches.none_broke().or(Some(Unchecked::NoBrokenWatch));
        }
        let mut unchecked = None;
        let resumed = |watch: &Watch| if let Origin::Resumes(broken) = watch.origin { Some(broken) } else { None };
        let resumed: FxHashSet<usize> = self.watches.all.iter().filter_map(resumed).collect();
        let working = self.watches.all.iter().filter(|watch| is_working(watch)).into_group_map_by(|watch| watch.process);
        for (_, watch) in self.watches.all.iter().enumerate().filter(|(position, _)| !resumed.contains(position)) {
            let Some(end) = broke_in_time(watch) else { continue };
            let since = self.dead_since(watch, end);
            let is_needed = !self.holdings.is_queued(&watch.opened.key) && !self.holdings.has_other_role(watch.process, watch.opened.at);
            if !is_needed {
                continue;
            }
            let later = working.get(&watch.process).into_iter().flatten().filter(|other| other.opened.at >= since);
            let later = later.map(|other| KeyRange::new(&other.opened.key, &other.opened.range_end)).collect_vec();
            let is_followed = |key: &Blob| {
                let is_polled = self.reads.of_key(watch.process, key).any(|read| read.call.at > ending.healed().max(since));
                is_polled || later.iter().any(|keys| keys.contains(key.as_bytes()))
            };
            let mut missed = changes_for(&watch.opened, self.versions, watch.until, self.last_revision);
            if missed.is_empty() && !is_followed(&watch.opened.key) {
                unchecked.get_or_insert(Unchecked::NoChangeAfterLostWatch);
            }
            missed.retain(|change| !self.reads.has_seen(watch.process, change) && !is_followed(&change.key));
            if missed.is_empty() {
                continue;
            }
            if ending.has_had(since, RECOVERY_MIN) {
                warnings.add(&KIND, since, describe(watch, end.cause, since, &missed, ending));
            } else {
                unchecked = Some(Unchecked::StillRecovering);
            }
        }
        unchecked
    }

    /// A process that watches a compacted revision over and over has had no watch since the first attempt.
    fn dead_since<'watch>(&'watch self, mut watch: &'watch Watch, end: End) -> Nanos {
        let mut since = end.at;
        while let (Origin::Resumes(before), false) = (watch.origin, is_working(watch)) {
            watch = &self.watches.all[before];
            since = watch.end.filter(|end| end.cause == Cause::Compaction).map_or(since, |end| end.at);
        }
        since
    }
}

/// Whether it is not one that a compaction cancelled before its first event.
fn is_working(watch: &Watch) -> bool {
    watch.until >= watch.start || watch.end.is_none_or(|end| end.cause != Cause::Compaction)
}

fn describe(watch: &Watch, cause: Cause, since: Nanos, missed: &[Change], ending: &Ending<'_>) -> Anomaly {
    let Watch { process, opened, until, .. } = watch;
    let how = if cause == Cause::Compaction { "was cancelled by a compaction" } else { "broke" };
    let explanation = vec![
        format!("At {:.3} s the watch of {process} on {} {how}, after revision {until}.", seconds(since), name_keys(opened)),
        format!(
            "The process ran for another {:.1} s on a healthy cluster without watching these keys again.",
            seconds(ending.healthy_since(since))
        ),
        format!("It never received {}.", name_changes(missed)),
    ];
    let mut steps = Steps::new(ending.commits);
    let reason = if cause == Cause::Compaction { " to a compaction" } else { "" };
    steps.step(since, *process, format!("loses its watch on {}{reason}", name_keys(opened))).at_revision(*until);
    add_missed_change(&mut steps, missed);
    steps.step(ending.at, *process, "still has no watch").remark(ending.time_to_recover(since));
    missed_by(opened, missed, explanation, steps.into_table("A watch broke and was never reopened, while its keys went on changing."))
}
