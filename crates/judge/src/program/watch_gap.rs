//! A watch that begins too late: behind a change that its process has neither read nor received. That happens after a watch broke, and
//! after a list that the process takes as the state from which its watch goes on.
//!
//! The gap is harmless if the process reads the key at a later revision, in whatever pages, or if a further watch makes up for it. A
//! watch that the process closed itself is not resumed by the next one.

use std::collections::BTreeMap;

use itertools::Itertools as _;

use super::reads::{Change, Read, Reads, add_missed_change, changes_for, missed_by, name_changes, name_keys};
use super::steps::{Commits, Steps};
use super::warnings::Warnings;
use super::watches::{Origin, Watch, Watches};
use super::{SECOND, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;
use ticketcd_history::{Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "watch_gap",
    "A process reopened a broken watch at too late a revision, and missed a change. Resume from the revision of the last event plus one; if that revision is compacted, list the keys again first.",
);

pub(super) static AFTER_LIST: AnomalyKind = AnomalyKind::new(
    "list_watch_gap",
    "A process listed keys and then watched them without a start revision, so it missed a change in between. Start the watch at the revision in the list's response header plus one.",
);

/// An older read is taken to have nothing to do with a watch.
const LIST_AGE_MAX: Nanos = 5 * SECOND;

#[derive(Default)]
pub(super) struct WatchGaps {
    /// By the last revision that they skip, until the log has reached it.
    waiting: BTreeMap<Revision, Vec<Gap>>,
    /// Those with a change.
    found: Vec<(Gap, Vec<Change>)>,
    has_watch_after_list: bool,
    /// Whether a watch named the revision to go on from, after a broken watch and after a list. That is right even if nothing changed.
    has_resumed_by_revision: bool,
    has_followed_list_by_revision: bool,
}

struct Gap {
    /// The position of the watch that begins behind it.
    watch: usize,
    before: Before,
    /// The last revision that the process had.
    after: Revision,
    last_write: Option<Revision>,
}

enum Before {
    Watch(usize),
    List(Read),
}

impl WatchGaps {
    /// `last_write` is that of the watch's process.
    pub(super) fn created(&mut self, position: usize, watches: &Watches, reads: &Reads, last_write: Option<Revision>) {
        let watch = &watches.all[position];
        let (before, after) = match watch.origin {
            Origin::Resumes(broken) => (Before::Watch(broken), watches.all[broken].until),
            Origin::First => {
                let list = reads.list_before(watch.process, &watch.opened);
                let Some(list) = list.filter(|list| list.call.at + LIST_AGE_MAX >= watch.opened.at) else { return };
                self.has_watch_after_list = true;
                if watch.opened.start_revision != 0 {
                    self.has_followed_list_by_revision = true;
                    return;
                }
                (Before::List(list), list.revision)
            }
            Origin::Further => return,
        };
        self.has_resumed_by_revision |= watch.opened.start_revision > 0 && watch.start <= after + 1;
        if watch.start > after + 1 {
            self.waiting.entry(watch.start - 1).or_default().push(Gap { watch: position, before, after, last_write });
        }
    }

    /// Looks for changes in the revisions that were skipped, once the log has them.
    pub(super) fn judge(&mut self, versions: &Versions, watches: &Watches) {
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (last, gaps) = first.remove_entry();
            for gap in gaps {
                let changes = changes_for(&watches.all[gap.watch].opened, versions, gap.after, last);
                self.found.extend((!changes.is_empty()).then_some((gap, changes)));
            }
        }
    }

    /// Returns why there could not have been a gap, if there could not: after a broken watch, and after a list.
    pub(super) fn finish(
        self,
        watches: &Watches,
        reads: &Reads,
        commits: &Commits,
        warnings: &mut Warnings,
    ) -> (Option<Unchecked>, Option<Unchecked>) {
        let has_change = |after_list| self.found.iter().any(|(gap, _)| matches!(gap.before, Before::List(_)) == after_list);
        let is_resumption_tested = self.has_resumed_by_revision || has_change(false);
        let after_break = watches.none_broke().or((!is_resumption_tested).then_some(Unchecked::NoChangeWhileReconnecting));
        let after_list = match (watches.all.is_empty(), self.has_watch_after_list) {
            (true, _) => Some(Unchecked::NoWatches),
            (false, false) => Some(Unchecked::NoWatchAfterList),
            (false, true) => (!self.has_followed_list_by_revision && !has_change(true)).then_some(Unchecked::NoChangeAfterList),
        };
        let by_subject = watches.all.iter().into_group_map_by(|watch| watch.subject());
        for (gap, mut missed) in self.found {
            let watch = &watches.all[gap.watch];
            let others = by_subject.get(&watch.subject()).into_iter().flatten().filter(|other| makes_up_for(other, watch));
            let covered = others.map(|other| other.start..=other.until.max(watch.start)).collect_vec();
            missed.retain(|change| change.revision < watch.start && !covered.iter().any(|range| range.contains(&change.revision)));
            missed.retain(|change| !reads.has_seen(watch.process, change));
            let kind = match (&gap.before, missed.as_slice()) {
                (_, []) => continue,
                // Such as a service that lists its peers, registers, and watches them.
                (Before::List(_), [only]) if gap.last_write == Some(only.revision) => continue,
                (Before::List(_), _) => &AFTER_LIST,
                (Before::Watch(_), _) => &KIND,
            };
            warnings.add(kind, watch.opened.at, gap.describe(watches, &missed, commits));
        }
        (after_break, after_list)
    }
}

/// Whether another watch of the same keys serves the same reader: it came later and resumes no other, or it ran all along and the process
/// named the revision that it had come to by it.
fn makes_up_for(other: &Watch, watch: &Watch) -> bool {
    if other.opened.at > watch.opened.at {
        return other.origin == Origin::Further;
    }
    watch.opened.start_revision > 0 && other.opened.subscription != watch.opened.subscription && other.until + 1 >= watch.start
}

impl Gap {
    fn describe(&self, watches: &Watches, missed: &[Change], commits: &Commits) -> Anomaly {
        let Watch { process, opened, .. } = &watches.all[self.watch];
        let keys = name_keys(opened);
        let mut steps = Steps::new(commits);
        let (before, caption) = match self.before {
            Before::Watch(position) => {
                let broken = &watches.all[position];
                let (at, number) = (broken.end.map_or(0, |end| end.at), broken.opened.subscription);
                steps.step(at, *process, format!("loses its watch on {keys}")).at_revision(self.after);
                (
                    format!("At {:.3} s watch {number} of {process} on {keys} broke, after revision {}.", seconds(at), self.after),
                    "A broken watch was reopened at too late a revision, so a change was never delivered.",
                )
            }
            Before::List(Read { call, revision, .. }) => {
                steps.step(call.at, *process, format!("lists {keys}")).at_revision(revision);
                (
                    format!("At {:.3} s {process} read {keys} at revision {revision} ({}).", seconds(call.at), call.name()),
                    "A key changed between a list and the watch that followed it, so the change was never delivered.",
                )
            }
        };
        let start = if opened.start_revision > 0 {
            format!("from revision {}", opened.start_revision)
        } else {
            "with no start revision".to_owned()
        };
        add_missed_change(&mut steps, missed);
        steps.step(opened.at, *process, format!("watches {start}")).remark(format!("should start at {}", self.after + 1));
        let member = opened.member.name();
        let explanation = vec![
            before,
            format!("At {:.3} s it opened watch {} on the same keys at {member}, {start}.", seconds(opened.at), opened.subscription),
            format!("It never received {}, and did not read the keys again.", name_changes(missed)),
        ];
        missed_by(opened, missed, explanation, steps.into_table(caption))
    }
}
