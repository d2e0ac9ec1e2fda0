//! What each process has read. A read makes up for the events that its watches missed before it.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::steps::Steps;
use super::{Process, Sent};
use crate::core::anomaly_table::AnomalyTable;
use crate::core::key_space::{KeyRange, Versions};
use crate::core::verdict::Anomaly;
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::WatchOpened;
use ticketcd_history::{Blob, Revision};

/// Changes that are kept of one gap: the earliest.
const CHANGES_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Reads(FxHashMap<Process, OfProcess>);

/// The newest read of each key, and of each range by its first key and its end.
#[derive(Default)]
struct OfProcess {
    keys: FxHashMap<Blob, Read>,
    ranges: BTreeMap<(Blob, Blob), Read>,
}

#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) call: Sent,
    pub(super) revision: Revision,
    /// Whether the process got every key of the range. A page is not, nor is a compare.
    pub(super) is_list: bool,
}

/// A put or a deletion.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) key: Blob,
    pub(super) revision: Revision,
}

impl Reads {
    pub(super) fn note(&mut self, key: &Blob, range_end: &Blob, read: Read) {
        let own = self.0.entry(read.call.process).or_default();
        let newest = match range_end.is_empty() {
            true => own.keys.entry(key.clone()).or_insert(read),
            false => own.ranges.entry((key.clone(), range_end.clone())).or_insert(read),
        };
        if read.revision >= newest.revision {
            *newest = read;
        }
    }

    /// The reads of a process whose range has this key.
    pub(super) fn of_key<'reads>(&'reads self, process: Process, key: &'reads Blob) -> impl Iterator<Item = &'reads Read> {
        self.enclosing(process, key, KeyRange::single(key))
    }

    /// The newest list of all keys of a watch.
    pub(super) fn list_before(&self, process: Process, watch: &WatchOpened) -> Option<Read> {
        let reads = self.enclosing(process, &watch.key, KeyRange::new(&watch.key, &watch.range_end));
        reads.filter(|read| read.is_list).max_by_key(|read| read.revision).copied()
    }

    pub(super) fn has_seen(&self, process: Process, change: &Change) -> bool {
        self.of_key(process, &change.key).any(|read| read.revision >= change.revision)
    }

    /// Those that begin nearest to `first` come first.
    fn enclosing<'reads>(
        &'reads self,
        process: Process,
        first: &'reads Blob,
        keys: KeyRange<'reads>,
    ) -> impl Iterator<Item = &'reads Read> {
        self.0.get(&process).into_iter().flat_map(move |own| {
            let single = own.keys.get(first).filter(|_| KeyRange::single(first).encloses(keys));
            let next_key = Blob::from([first.as_bytes(), &[0]].concat());
            let ranges = own.ranges.range(..(next_key, Blob::default())).rev();
            single.into_iter().chain(ranges.filter(move |((key, end), _)| KeyRange::new(key, end).encloses(keys)).map(|(_, read)| read))
        })
    }
}

/// The changes that a watch would have delivered after one revision and until another, the earliest first.
pub(super) fn changes_for(watch: &WatchOpened, versions: &Versions, after: Revision, until: Revision) -> Vec<Change> {
    let is_wanted = |kv: &KeyValue| if kv.version == 0 { !watch.options.no_delete } else { !watch.options.no_put };
    let all = versions.chains(KeyRange::new(&watch.key, &watch.range_end)).flatten();
    let wanted = all.filter(|kv| kv.mod_revision > after && kv.mod_revision <= until && is_wanted(kv));
    let mut changes: Vec<_> = wanted.map(|kv| Change { key: kv.key.clone(), revision: kv.mod_revision }).collect();
    changes.sort_by_key(|change| change.revision);
    changes.truncate(CHANGES_MAX);
    changes
}

/// The warning about a watch that has missed these changes, of which there is at least one.
pub(super) fn missed_by(watch: &WatchOpened, missed: &[Change], explanation: Vec<String>, table: AnomalyTable) -> Anomaly {
    Anomaly {
        table: Some(table),
        severity: missed.len() as u64,
        revision: Some(missed[0].revision),
        keys: vec![missed[0].key.to_text()],
        watch: Some(watch.subscription),
        ..Anomaly::of_member(watch.member, explanation)
    }
}

/// `the change to /a at revision 7, or 3 later ones`.
pub(super) fn name_changes(missed: &[Change]) -> String {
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
    steps.commit_by_author(missed[0].revision, format!("changes {}", missed[0].key.to_text())).remark(remark);
}

/// `/a`, or `/a to /b`.
pub(super) fn name_keys(watch: &WatchOpened) -> String {
    if watch.range_end.is_empty() { watch.key.to_text() } else { format!("{} to {}", watch.key.to_text(), watch.range_end.to_text()) }
}
