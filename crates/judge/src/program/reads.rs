//! Tracks what each process has read. A read of a key makes up for the earlier changes to it that the process's watches missed.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::steps::Steps;
use super::{Process, ProgramCall};
use crate::core::anomaly_table::AnomalyTable;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::WatchOpened;
use ticketcd_history::{Blob, Revision};

/// The most changes that are kept for one gap in a watch.
const CHANGES_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Reads(FxHashMap<Process, ProcessReads>);

/// The newest read of each single key, and of each range by its `key` and `range_end`.
#[derive(Default)]
struct ProcessReads {
    keys: FxHashMap<Blob, Read>,
    ranges: BTreeMap<(Blob, Blob), Read>,
}

#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) call: ProgramCall,
    pub(super) revision: Revision,
    /// Whether the process received every key of the range. This is false for a partial page and for a compare.
    pub(super) is_list: bool,
}

/// A put or a deletion.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) key: Blob,
    pub(super) revision: Revision,
}

impl Reads {
    /// Records a read of a key or range, unless the process has already read it at a later revision.
    pub(super) fn record(&mut self, key: &Blob, range_end: &Blob, read: Read) {
        let process_reads = self.0.entry(read.call.process).or_default();
        let newest = match range_end.is_empty() {
            true => process_reads.keys.entry(key.clone()).or_insert(read),
            false => process_reads.ranges.entry((key.clone(), range_end.clone())).or_insert(read),
        };
        if read.revision >= newest.revision {
            *newest = read;
        }
    }

    /// The reads of a process that included this key.
    pub(super) fn covering_key<'reads>(&'reads self, process: Process, key: &'reads Blob) -> impl Iterator<Item = &'reads Read> {
        self.covering_range(process, key, KeyRange::single(key))
    }

    /// The newest read in which a process listed all the keys that a watch covers.
    pub(super) fn newest_list_covering(&self, process: Process, watch: &WatchOpened) -> Option<Read> {
        let reads = self.covering_range(process, &watch.key, KeyRange::new(&watch.key, &watch.range_end));
        reads.filter(|read| read.is_list).max_by_key(|read| read.revision).copied()
    }

    /// Whether a process read the changed key at or after the revision of the change.
    pub(super) fn has_seen(&self, process: Process, change: &Change) -> bool {
        self.covering_key(process, &change.key).any(|read| read.revision >= change.revision)
    }

    /// The reads of a process that included all of `keys`, whose first key is `first`. Reads that start closest to `first` come first.
    fn covering_range<'reads>(
        &'reads self,
        process: Process,
        first: &'reads Blob,
        keys: KeyRange<'reads>,
    ) -> impl Iterator<Item = &'reads Read> {
        self.0.get(&process).into_iter().flat_map(move |process_reads| {
            let single = process_reads.keys.get(first).filter(|_| KeyRange::single(first).encloses(keys));
            // Only ranges that start at or before `first` can include it. Appending a zero byte gives the next possible key.
            let next_key = Blob::from([first.as_bytes(), &[0]].concat());
            let ranges = process_reads.ranges.range(..(next_key, Blob::default())).rev();
            single.into_iter().chain(ranges.filter(move |((key, end), _)| KeyRange::new(key, end).encloses(keys)).map(|(_, read)| read))
        })
    }
}

/// The changes that a watch would have delivered in the revisions after `after`, up to and including `until`, earliest first.
pub(super) fn changes_between(watch: &WatchOpened, versions: &Versions, after: Revision, until: Revision) -> Vec<Change> {
    // A deletion has version 0.
    let is_wanted = |kv: &KeyValue| if kv.version == 0 { !watch.options.no_delete } else { !watch.options.no_put };
    let all = versions.chains_since(KeyRange::new(&watch.key, &watch.range_end), after).flatten();
    let wanted = all.filter(|kv| kv.mod_revision > after && kv.mod_revision <= until && is_wanted(kv));
    let mut changes: Vec<_> = wanted.map(|kv| Change { key: kv.key.clone(), revision: kv.mod_revision }).collect();
    changes.sort_by_key(|change| change.revision);
    changes.truncate(CHANGES_MAX);
    changes
}

/// Builds the warning about a watch that missed some changes. `missed` must not be empty.
pub(super) fn missed_changes_warning(watch: &WatchOpened, missed: &[Change], explanation: Vec<String>, table: AnomalyTable) -> Anomaly {
    Anomaly {
        table: Some(table),
        severity: missed.len() as u64,
        revision: Some(missed[0].revision),
        keys: vec![missed[0].key.to_text()],
        watch: Some(watch.subscription),
        ..Anomaly::of_member(watch.member, explanation)
    }
}

/// Completes "it never received …": `the change to /a at revision 7, or 3 later ones`.
pub(super) fn describe_changes(missed: &[Change]) -> String {
    let more = match missed.len() {
        1 => String::new(),
        2 => ", or the next one".to_owned(),
        all => format!(", or {} later ones", all - 1),
    };
    format!("the change to {} at revision {}{more}", missed[0].key.to_text(), missed[0].revision)
}

/// Adds the first of the changes that a watch missed to a table.
pub(super) fn add_missed_change(steps: &mut Steps<'_>, missed: &[Change]) {
    let remark = if missed.len() > 1 { format!("missed, and {} more", missed.len() - 1) } else { "missed".to_owned() };
    steps.add_commit_by_author(missed[0].revision, format!("changes {}", missed[0].key.to_text())).remark(remark);
}

/// Formats the keys of a watch as `/a` or `/a to /b`.
pub(super) fn describe_watched_keys(watch: &WatchOpened) -> String {
    if watch.range_end.is_empty() { watch.key.to_text() } else { format!("{} to {}", watch.key.to_text(), watch.range_end.to_text()) }
}
