//! Warns of a watch that starts too late, and so skips a change that its process has neither read nor received. This can happen when a
//! process reopens a broken watch, or when it lists keys and then watches them.
//!
//! A gap is harmless if the process later reads the changed key, or if another of its watches delivers the change. A watch that the process
//! closed itself counts as broken only if it had fallen silent during a fault, and the next one followed soon.

use std::collections::BTreeMap;

use itertools::Itertools as _;

use super::reads::{
    Change, Read, Reads, add_missed_change, changes_between, describe_changes, describe_watched_keys, missed_changes_warning,
};
use super::steps::{Commits, Steps};
use super::warnings::Warnings;
use super::watches::{Origin, Watch, Watches};
use super::{SECOND, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::FaultWindow;
use crate::core::key_space::Versions;
use crate::core::verdict::Anomaly;
use ticketcd_history::{Nanos, Revision, seconds};

pub static KIND: AnomalyKind =
    AnomalyKind::new("watch_gap", "A process reopened a broken watch at too late a revision, and missed a change.")
        .with_details("Resume from the revision of the last event plus one; if that revision is compacted, list the keys again first.");

pub static AFTER_LIST: AnomalyKind = AnomalyKind::new(
    "list_watch_gap",
    "A process listed keys and then watched them without a start revision, so it missed a change in between.",
)
.with_details("Start the watch at the revision in the list's response header plus one.");

/// A list that is older than this is assumed to be unrelated to a new watch.
const LIST_AGE_MAX: Nanos = 5 * SECOND;

const RECONNECTION_MAX: Nanos = 3 * SECOND;

#[derive(Default)]
pub(super) struct WatchGaps {
    /// Gaps that the log has not reached yet, by the last revision that they skip.
    waiting_for_log: BTreeMap<Revision, Vec<Gap>>,
    /// Gaps in which the watched keys changed.
    with_changes: Vec<(Gap, Vec<Change>)>,
    has_watch_after_list: bool,
    /// Whether a watch specified a correct start revision. That shows that the program is right even if no key changed.
    has_resumed_by_revision: bool,
    /// Whether a watch that followed a list specified a start revision.
    has_followed_list_by_revision: bool,
}

/// The revisions between what a process had seen and the start of its new watch.
struct Gap {
    /// The index of the new watch.
    watch: usize,
    predecessor: Predecessor,
    /// The last revision that the process had seen before the gap.
    last_seen: Revision,
    /// The revision of the process's last acknowledged write.
    last_write: Option<Revision>,
}

/// What a new watch continues from: the broken or silent watch with this index, or a list of the keys.
enum Predecessor {
    Watch(usize),
    GivenUp(usize),
    List(Read),
}

impl WatchGaps {
    /// Records a gap if the watch at `index` starts later than the broken watch or the list that it continues from. `last_write` is the
    /// revision of the last write of the watch's process.
    pub(super) fn observe_new_watch(&mut self, index: usize, watches: &Watches, reads: &Reads, last_write: Option<Revision>) {
        let watch = &watches.created[index];
        let (predecessor, last_seen) = match watch.origin {
            Origin::Resumes(broken) => (Predecessor::Watch(broken), watches.created[broken].last_revision),
            Origin::First => {
                let list = reads.newest_list_covering(watch.process, &watch.opened);
                let Some(list) = list.filter(|list| list.call.sent_at + LIST_AGE_MAX >= watch.opened.at) else { return };
                self.has_watch_after_list = true;
                if watch.opened.start_revision != 0 {
                    self.has_followed_list_by_revision = true;
                    return;
                }
                (Predecessor::List(list), list.revision)
            }
            Origin::Additional => match watch.follows {
                Some(silent) if watch.first_revision > watches.created[silent].last_revision + 1 => {
                    (Predecessor::GivenUp(silent), watches.created[silent].last_revision)
                }
                _ => return,
            },
        };
        self.has_resumed_by_revision |= watch.opened.start_revision > 0 && watch.first_revision <= last_seen + 1;
        if watch.first_revision > last_seen + 1 {
            self.waiting_for_log.entry(watch.first_revision - 1).or_default().push(Gap {
                watch: index,
                predecessor,
                last_seen,
                last_write,
            });
        }
    }

    /// Drops the gaps that end above the revision that a restore kept. Only the lost events of a watch make those look like gaps.
    pub(super) fn forget_above(&mut self, kept: Revision) {
        self.waiting_for_log.retain(|last, _| *last <= kept);
    }

    /// Looks for changes in each gap that the log has reached. Gaps without changes are harmless, and are dropped.
    pub(super) fn find_skipped_changes(&mut self, versions: &Versions, watches: &Watches) {
        while let Some(first) = self.waiting_for_log.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (last, gaps) = first.remove_entry();
            for gap in gaps {
                let changes = changes_between(&watches.created[gap.watch].opened, versions, gap.last_seen, last);
                self.with_changes.extend((!changes.is_empty()).then_some((gap, changes)));
            }
        }
    }

    /// Returns the reason if this run cannot show whether the program resumes a broken watch correctly.
    pub(super) fn why_unchecked_after_break(&self, watches: &Watches) -> Option<Unchecked> {
        let has_change = self.with_changes.iter().any(|(gap, _)| matches!(gap.predecessor, Predecessor::Watch(_)));
        let is_tested = self.has_resumed_by_revision || has_change;
        watches.why_no_watch_broke().or((!is_tested).then_some(Unchecked::NoChangeWhileReconnecting))
    }

    /// Returns the reason if this run cannot show whether the program starts a watch correctly after a list.
    pub(super) fn why_unchecked_after_list(&self, watches: &Watches) -> Option<Unchecked> {
        if watches.created.is_empty() {
            return Some(Unchecked::NoWatches);
        }
        if !self.has_watch_after_list {
            return Some(Unchecked::NoWatchAfterList);
        }
        let has_change = self.with_changes.iter().any(|(gap, _)| matches!(gap.predecessor, Predecessor::List(_)));
        (!self.has_followed_list_by_revision && !has_change).then_some(Unchecked::NoChangeAfterList)
    }

    /// Adds a warning for each gap with a change that the process never learnt of, neither from another watch nor from a read.
    pub(super) fn add_warnings(self, watches: &Watches, reads: &Reads, commits: &Commits, faults: &[FaultWindow], warnings: &mut Warnings) {
        let by_owner_and_keys = watches.created.iter().into_group_map_by(|watch| watch.owner_and_keys());
        for (gap, mut missed) in self.with_changes {
            let watch = &watches.created[gap.watch];
            let others = by_owner_and_keys.get(&watch.owner_and_keys()).into_iter().flatten().filter(|other| can_fill_gap(other, watch));
            let covered = others.map(|other| other.first_revision..=other.last_revision.max(watch.first_revision)).collect_vec();
            missed.retain(|change| change.revision < watch.first_revision && !covered.iter().any(|range| range.contains(&change.revision)));
            missed.retain(|change| !reads.has_seen(watch.process, change));
            let kind = match (&gap.predecessor, missed.as_slice()) {
                (_, []) => continue,
                // A process knows about its own write. A typical case is a service that lists its peers, registers itself, and then
                // watches.
                (Predecessor::List(_), [only]) if gap.last_write == Some(only.revision) => continue,
                (Predecessor::List(_), _) => &AFTER_LIST,
                (Predecessor::GivenUp(silent), _) if !is_reconnection(&watches.created[*silent], watch, faults) => continue,
                (Predecessor::Watch(_) | Predecessor::GivenUp(_), _) => &KIND,
            };
            warnings.add(kind, watch.opened.at, gap.describe(watches, &missed, commits));
        }
    }
}

/// Whether a process closed the `silent` watch because of a fault, and opened the `next` one as soon as it could.
fn is_reconnection(silent: &Watch, next: &Watch, faults: &[FaultWindow]) -> bool {
    let closed = silent.end.map_or(next.opened.at, |end| end.at);
    let mut causes = faults.iter().filter(|fault| fault.is_in_force(silent.last_heard, closed));
    causes.any(|fault| next.opened.at <= closed.max(fault.until.unwrap_or(next.opened.at)) + RECONNECTION_MAX)
}

/// Whether `other`, a watch of the same process on the same keys, can deliver what `watch` skipped. This holds if `other` was opened later
/// as an additional watch. It also holds if `other` was opened earlier and `watch` explicitly starts at a revision that `other` had
/// reached.
fn can_fill_gap(other: &Watch, watch: &Watch) -> bool {
    if other.opened.at > watch.opened.at {
        return other.origin == Origin::Additional;
    }
    watch.opened.start_revision > 0
        && other.opened.subscription != watch.opened.subscription
        && other.last_revision + 1 >= watch.first_revision
}

impl Gap {
    /// Builds the warning: what the process had seen, the change that it missed, and the watch that started too late.
    fn describe(&self, watches: &Watches, missed: &[Change], commits: &Commits) -> Anomaly {
        let Watch { process, opened, .. } = &watches.created[self.watch];
        let keys = describe_watched_keys(opened);
        let mut steps = Steps::new(commits);
        let (predecessor, caption) = match self.predecessor {
            Predecessor::Watch(index) | Predecessor::GivenUp(index) => {
                let broken = &watches.created[index];
                let (loses, broke) = if broken.involuntary_end().is_some() { ("loses", "broke") } else { ("gives up", "was given up") };
                let (at, number) = (broken.end.map_or(0, |end| end.at), broken.opened.subscription);
                steps.add_step(at, *process, format!("{loses} its watch on {keys}")).at_revision(self.last_seen);
                (
                    format!("At {:.3} s watch {number} of {process} on {keys} {broke}, after revision {}.", seconds(at), self.last_seen),
                    "A broken watch was reopened at too late a revision, so a change was never delivered.",
                )
            }
            Predecessor::List(Read { call, revision, .. }) => {
                steps.add_step(call.sent_at, *process, format!("lists {keys}")).at_revision(revision);
                (
                    format!("At {:.3} s {process} read {keys} at revision {revision} ({}).", seconds(call.sent_at), call.name()),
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
        steps.add_step(opened.at, *process, format!("watches {start}")).remark(format!("should start at {}", self.last_seen + 1));
        let member = opened.member.name();
        let explanation = vec![
            predecessor,
            format!("At {:.3} s it opened watch {} on the same keys at {member}, {start}.", seconds(opened.at), opened.subscription),
            format!("It never received {}, and did not read the keys again.", describe_changes(missed)),
        ];
        missed_changes_warning(opened, missed, explanation, steps.into_table(caption))
    }
}
