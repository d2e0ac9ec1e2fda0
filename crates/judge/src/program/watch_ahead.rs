//! Warns of a watch that continues after a restore from a revision that the restore has lost.
//!
//! etcd accepts a watch from a future revision and stays silent until it has reached that revision, so the process notices nothing. There
//! is no warning if the process closes the watch and reads the keys again, or if a revision bump makes etcd cancel the watch.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::restore::Restore;
use ticketcd_history::{Nanos, Revision, seconds};

use super::load_end::LoadEnd;
use super::reads::{Change, Reads, add_missed_change, changes_between, describe_changes, describe_watched_keys};
use super::steps::{Actor, Steps};
use super::warnings::Warnings;
use super::watches::{EndCause, Origin, Watch, Watches};
use super::{Process, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;

pub static KIND: AnomalyKind = AnomalyKind::new(
    "watch_ahead",
    "After a restore, a process resumed its watch from a revision that the restore had lost, and etcd sent nothing until it reached \
     that revision again.",
)
.with_details("Restore with a revision bump, which cancels such watches, or restart the clients after a restore.");

#[derive(Default)]
pub(super) struct WatchesAhead {
    /// The last restore, and its time.
    restore: Option<(Nanos, Restore)>,
    /// The highest revision that each process has received since then.
    seen: FxHashMap<Process, Revision>,
    /// The indexes of the watches that are ahead, and of those that replaced them.
    known: FxHashSet<usize>,
    /// Watches whose start the log has not reached yet, by the last revision that they skip.
    waiting: BTreeMap<Revision, Vec<Ahead>>,
    /// Watches whose start the log has reached, with the changes that they skipped.
    reached: Vec<(Ahead, Vec<Change>)>,
}

/// A watch that starts beyond the revision of the restored cluster.
struct Ahead {
    watch: usize,
    restored_at: Nanos,
    resumed: Revision,
}

impl WatchesAhead {
    pub(super) fn observe_restore(&mut self, at: Nanos, restore: Restore) {
        self.restore = Some((at, restore));
        self.seen.clear();
    }

    pub(super) fn observe_revision(&mut self, process: Process, revision: Revision) {
        if self.restore.is_some() {
            self.seen.entry(process).and_modify(|seen| *seen = revision.max(*seen)).or_insert(revision);
        }
    }

    /// Returns whether the watch at `index`, which etcd confirmed at revision `current`, is ahead. That is so if its process cannot have
    /// its start revision from the restored cluster.
    pub(super) fn observe_new_watch(&mut self, index: usize, watches: &Watches, current: Revision) -> bool {
        let Some((restored_at, Restore { resumed, .. })) = self.restore else { return false };
        let Watch { process, opened, origin, .. } = &watches.created[index];
        let skipped_until = opened.start_revision.saturating_sub(1);
        let predecessor = if let Origin::Resumes(broken) = origin { Some(*broken) } else { None };
        let is_unseen = skipped_until > self.seen.get(process).map_or(resumed, |seen| resumed.max(*seen));
        if !is_unseen || (predecessor.is_none() && skipped_until <= current) {
            return false;
        }
        if !predecessor.is_some_and(|broken| self.known.contains(&broken) && watches.created[broken].opened.at > restored_at) {
            self.waiting.entry(skipped_until).or_default().push(Ahead { watch: index, restored_at, resumed });
        }
        self.known.insert(index);
        true
    }

    /// Notes the changes that a watch has skipped as soon as the log reaches its start, because the key space forgets them later.
    pub(super) fn find_skipped_changes(&mut self, versions: &Versions, watches: &Watches) {
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (last, all) = first.remove_entry();
            for ahead in all {
                let changes = changes_between(&watches.created[ahead.watch].opened, versions, ahead.resumed, last);
                self.reached.push((ahead, changes));
            }
        }
    }

    /// Adds a warning for each watch that skipped a change which its process never read, or that was still waiting when the load ended.
    /// Returns the reason if this run could not have shown such a watch.
    pub(super) fn add_warnings(
        self,
        watches: &Watches,
        reads: &Reads,
        versions: &Versions,
        load_end: &LoadEnd<'_>,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        let still_waiting = self.waiting.into_values().flatten().map(|ahead| {
            let missed = changes_between(&watches.created[ahead.watch].opened, versions, ahead.resumed, versions.newest());
            (ahead, missed, true)
        });
        for (ahead, mut missed, is_waiting) in self.reached.into_iter().map(|(ahead, missed)| (ahead, missed, false)).chain(still_waiting) {
            let watch = &watches.created[ahead.watch];
            let was_closed = watch.end.is_some_and(|end| end.cause == EndCause::ClosedByProcess && end.at < load_end.at);
            let later = || watches.created[ahead.watch + 1..].iter().filter(|later| later.owner_and_keys() == watch.owner_and_keys());
            let made_up_from = later().map(|later| later.first_revision).min().unwrap_or(Revision::MAX);
            missed.retain(|change| change.revision < made_up_from && !reads.has_seen(watch.process, change));
            let is_waiting = is_waiting && !was_closed && made_up_from >= watch.first_revision;
            if is_waiting || !missed.is_empty() {
                warnings.add(&KIND, watch.opened.at, ahead.describe(watch, &missed, is_waiting, load_end));
            }
        }
        self.restore.map_or(Some(Unchecked::NoRestore), |_| watches.created.is_empty().then_some(Unchecked::NoWatches))
    }
}

impl Ahead {
    fn describe(&self, Watch { process, opened, .. }: &Watch, missed: &[Change], is_waiting: bool, load_end: &LoadEnd<'_>) -> Anomaly {
        let (keys, start, resumed) = (describe_watched_keys(opened), opened.start_revision, self.resumed);
        let mut explanation = vec![
            format!("At {:.3} s the cluster was restored to revision {resumed}.", seconds(self.restored_at)),
            format!("At {:.3} s {process} opened watch {} on {keys}, from revision {start}.", seconds(opened.at), opened.subscription),
        ];
        let mut steps = Steps::new(load_end.commits);
        steps.add_step(self.restored_at, Actor::Etcd, "is restored").at_revision(resumed);
        steps.add_step(opened.at, *process, format!("watches {keys} from revision {start}")).remark("a revision from before the restore");
        if !missed.is_empty() {
            explanation.push(format!("It never received {}.", describe_changes(missed)));
            add_missed_change(&mut steps, missed);
        }
        if is_waiting {
            explanation.push("When the load ended, the cluster had not reached that revision, and the watch was still waiting.".to_owned());
            steps.add_step(load_end.at, *process, "is still waiting");
        }
        Anomaly {
            table: Some(steps.into_table("A watch waited for a revision from before the restore.")),
            severity: missed.len().max(1) as u64,
            revision: Some(missed.first().map_or(start, |change| change.revision)),
            keys: vec![missed.first().map_or(&opened.key, |change| &change.key).to_text()],
            watch: Some(opened.subscription),
            ..Anomaly::of_member(opened.member, explanation)
        }
    }
}
