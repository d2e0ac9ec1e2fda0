//! The table that explains a warning: when, who, and what they read or wrote. Process ids and call ids are left to the sentences.

use rustc_hash::FxHashMap;
use ticketcd_history::program::is_hashed;
use ticketcd_history::request::KeyValue;
use ticketcd_history::{Nanos, Revision, seconds};

use super::Process;
use crate::core::anomaly_table::{AnomalyRow, AnomalyTable};

/// A longer value would not fit in a table.
const VALUE_BYTES_MAX: usize = 20;

/// When each revision was committed, and by whom.
#[derive(Default)]
pub(super) struct Commits {
    /// When a collector first delivered each revision, from revision 2 on. The times never go back.
    times: Vec<Nanos>,
    authors: FxHashMap<Revision, Process>,
}

impl Commits {
    /// Notes the next revision of the log, and returns its time.
    pub(super) fn append(&mut self, delivered: Nanos) -> Nanos {
        let at = self.times.last().map_or(delivered, |last| delivered.max(*last));
        self.times.push(at);
        at
    }

    pub(super) fn acknowledge(&mut self, revision: Revision, process: Process) {
        self.authors.insert(revision, process);
    }

    pub(super) fn time(&self, revision: Revision) -> Option<Nanos> {
        self.times.get(usize::try_from(revision.checked_sub(2)?).ok()?).copied()
    }

    pub(super) fn author(&self, revision: Revision) -> Actor {
        self.authors.get(&revision).map_or(Actor::Unknown, |process| Actor::Process(*process))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Actor {
    Process(Process),
    Etcd,
    /// The author of a revision that was acknowledged to no process.
    Unknown,
}

impl From<Process> for Actor {
    fn from(process: Process) -> Self {
        Self::Process(process)
    }
}

/// A table under construction. Its rows are sorted by time at the end.
pub(super) struct Steps<'run> {
    commits: &'run Commits,
    rows: Vec<(Nanos, Actor, AnomalyRow)>,
}

impl<'run> Steps<'run> {
    pub(super) fn new(commits: &'run Commits) -> Self {
        Self { commits, rows: Vec::new() }
    }

    pub(super) fn step(&mut self, at: Nanos, actor: impl Into<Actor>, action: impl Into<String>) -> &mut Self {
        self.rows.push((at, actor.into(), AnomalyRow { at_seconds: Some(seconds(at)), action: action.into(), ..AnomalyRow::default() }));
        self
    }

    /// A step that became a revision, at the time of its commit. One that the log does not have follows the step before it.
    pub(super) fn commit(&mut self, revision: Revision, actor: impl Into<Actor>, action: impl Into<String>) -> &mut Self {
        let at = self.commits.time(revision).or(self.rows.last().map(|(at, ..)| *at)).unwrap_or(0);
        self.step(at, actor, action).at_revision(revision)
    }

    /// The same, by whoever was acknowledged that revision.
    pub(super) fn commit_by_author(&mut self, revision: Revision, action: impl Into<String>) -> &mut Self {
        self.commit(revision, self.commits.author(revision), action)
    }

    /// Gives the last step the revision that it read. There is no revision 0.
    pub(super) fn at_revision(&mut self, revision: Revision) -> &mut Self {
        if let Some((.., row)) = self.rows.last_mut() {
            row.revision = (revision > 0).then_some(revision);
        }
        self
    }

    /// Says what is wrong with the last step.
    pub(super) fn remark(&mut self, remark: impl Into<String>) -> &mut Self {
        if let Some((.., row)) = self.rows.last_mut() {
            row.remark = remark.into();
        }
        self
    }

    /// Processes without an instance are lettered in the order in which they appear.
    pub(super) fn into_table(mut self, caption: impl Into<String>) -> AnomalyTable {
        self.rows.sort_by_key(|(at, ..)| *at);
        let mut unnamed = Vec::new();
        let mut name = |actor| match actor {
            Actor::Etcd => "etcd".to_owned(),
            Actor::Unknown => "unknown".to_owned(),
            Actor::Process(Process { instance: Some(instance), .. }) => instance.name(),
            Actor::Process(process) => {
                if !unnamed.contains(&process) {
                    unnamed.push(process);
                }
                let letter = unnamed.iter().zip('A'..='Z').find(|(known, _)| **known == process).map_or('?', |(_, letter)| letter);
                format!("process {letter}")
            }
        };
        let rows = self.rows.into_iter().map(|(_, actor, row)| AnomalyRow { actor: name(actor), ..row }).collect();
        AnomalyTable { caption: caption.into(), actor_heading: "who".to_owned(), rows, ..AnomalyTable::default() }
    }
}

/// `/counter = 7`, or only the key if its value is hashed or long.
pub(super) fn key_and_value(kv: &KeyValue) -> String {
    let is_shown = (1..=VALUE_BYTES_MAX).contains(&kv.value.len()) && !is_hashed(&kv.value);
    if is_shown { format!("{} = {}", kv.key.to_text(), kv.value.to_text()) } else { kv.key.to_text() }
}
