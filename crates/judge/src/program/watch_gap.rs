//! A watch that was resumed with a gap: it broke, its process watched the same keys again, and a change in between was never delivered.
//!
//! The gap is harmless if the process reads these keys at a later revision, as after a compaction, or if another of its watches of
//! them covers the change. A watch that the process closed itself is not resumed by the next one.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::request::{KeyValue, Range};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchOpened};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "watch_gap",
    "A process resumed a broken watch behind a change that it had not received, and did not read the keys again. Resume from the revision after the last event.",
);

/// A process, and the first key and the end of a range that it watches.
type Subject = (u32, Blob, Blob);

#[derive(Default)]
pub(super) struct WatchGaps {
    subjects: BTreeMap<Subject, Knowledge>,
    /// The watches that are open.
    watches: FxHashMap<u32, (Subject, WatchOpened)>,
    /// Resumptions by the last revision that they skip, until the log has reached it.
    waiting: BTreeMap<Revision, Vec<(Subject, Resumption)>>,
}

/// What a process knows of a range.
#[derive(Default)]
struct Knowledge {
    /// It has everything up to this revision, or has chosen to do without.
    until: Revision,
    /// The newest revision at which it has read the range.
    read: Revision,
    /// The watch that broke last and was not resumed yet, and when.
    broken: Option<(u32, Nanos)>,
    /// The lowest revision from which on one of its watches has delivered, since the last one broke.
    covered_from: Revision,
    gaps: Vec<Gap>,
}

struct Resumption {
    broken: (u32, Nanos),
    /// The first revision that the process lacked.
    from: Revision,
    by: WatchOpened,
}

struct Gap {
    resumption: Resumption,
    /// The first change that was skipped.
    missed: KeyValue,
    changes: u64,
}

impl WatchGaps {
    pub(super) fn opened(&mut self, process: u32, opened: &WatchOpened) {
        self.watches.insert(opened.subscription, ((process, opened.key.clone(), opened.range_end.clone()), opened.clone()));
    }

    pub(super) fn received(&mut self, batch: &WatchBatch) {
        let Some((subject, opened)) = self.watches.get(&batch.subscription) else { return };
        let known = self.subjects.entry(subject.clone()).or_default();
        match &batch.body {
            WatchBody::Created => {
                let start = if opened.start_revision > 0 { opened.start_revision } else { batch.revision + 1 };
                if let Some(broken) = known.broken.take().filter(|_| known.until > 0 && start > known.until + 1) {
                    let resumption = Resumption { broken, from: known.until + 1, by: opened.clone() };
                    self.waiting.entry(start - 1).or_default().push((subject.clone(), resumption));
                }
                known.until = known.until.max(start - 1);
                known.cover(start);
            }
            WatchBody::Events(events) => {
                // A watch from "now" may begin below the revision in its confirmation.
                known.cover(events.first().map_or(Revision::MAX, |event| event.kv.mod_revision));
                known.until = known.until.max(events.last().map_or(0, |event| event.kv.mod_revision));
            }
            WatchBody::Progress | WatchBody::Cancelled { .. } => {}
        }
    }

    pub(super) fn closed(&mut self, closed: &WatchClosed) {
        let Some((subject, _)) = self.watches.remove(&closed.subscription) else { return };
        if let Some(known) = self.subjects.get_mut(&subject).filter(|_| !closed.is_intended()) {
            known.broken.get_or_insert((closed.subscription, closed.at));
            known.covered_from = Revision::MAX;
        }
    }

    pub(super) fn read(&mut self, process: u32, range: &Range, revision: Revision) {
        let keys = KeyRange::new(&range.key, &range.range_end);
        let following = self.subjects.range_mut((process, range.key.clone(), Blob::default())..);
        for ((_, key, end), known) in following.take_while(|((owner, key, _), _)| *owner == process && keys.contains(key.as_bytes())) {
            if keys.encloses(KeyRange::new(key, end)) {
                known.read = known.read.max(revision);
                known.until = known.until.max(revision);
                known.gaps.retain(|gap| gap.missed.mod_revision > revision);
            }
        }
    }

    /// Looks for changes in the revisions that were skipped, once the log has them.
    pub(super) fn judge(&mut self, versions: &Versions) {
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() <= versions.newest()) {
            let (last, resumptions) = first.remove_entry();
            for (subject, resumption) in resumptions {
                let Some(known) = self.subjects.get_mut(&subject) else { continue };
                let skipped = resumption.from.max(known.read + 1)..=last.min(known.covered_from - 1);
                let options = resumption.by.options;
                let is_wanted = |change: &KeyValue| if change.version == 0 { !options.no_delete } else { !options.no_put };
                let changes = versions.chains(KeyRange::new(&subject.1, &subject.2)).flatten();
                let changes: Vec<_> = changes.filter(|change| skipped.contains(&change.mod_revision) && is_wanted(change)).collect();
                if let Some(missed) = changes.iter().min_by_key(|change| change.mod_revision) {
                    known.gaps.push(Gap { resumption, missed: (*missed).clone(), changes: changes.len() as u64 });
                }
            }
        }
    }

    pub(super) fn finish(self, warnings: &mut Anomalies) {
        for ((process, ..), known) in &self.subjects {
            known.gaps.iter().for_each(|gap| warnings.add(&KIND, gap.resumption.by.at, gap.describe(*process)));
        }
    }
}

impl Knowledge {
    /// A watch delivers from this revision on.
    fn cover(&mut self, from: Revision) {
        self.covered_from = self.covered_from.min(from);
        self.gaps.retain(|gap| gap.missed.mod_revision < from);
    }
}

impl Gap {
    fn describe(&self, process: u32) -> Anomaly {
        let Resumption { broken: (watch, broke_at), from, by } = &self.resumption;
        let keys = if by.range_end.is_empty() { by.key.to_text() } else { format!("{} to {}", by.key.to_text(), by.range_end.to_text()) };
        let start = if by.start_revision > 0 { format!("revision {}", by.start_revision) } else { "now".to_owned() };
        let key = self.missed.key.to_text();
        let revision = self.missed.mod_revision;
        let more = if self.changes > 1 { format!(", nor {} more", self.changes - 1) } else { String::new() };
        let explanation = vec![
            format!("At {:.3} s watch {watch} of process {process} on {keys} broke, after revision {}.", seconds(*broke_at), from - 1),
            format!(
                "At {:.3} s it opened watch {} at {} on the same keys, from {start} on.",
                seconds(by.at),
                by.subscription,
                by.member.name()
            ),
            format!("It never received the change of {key} at revision {revision}{more}, and did not read the keys again."),
        ];
        let anomaly = Anomaly::of_member(by.member, explanation);
        Anomaly { severity: self.changes, revision: Some(revision), keys: vec![key], watch: Some(by.subscription), ..anomaly }
    }
}
