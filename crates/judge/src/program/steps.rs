//! Builds the table that explains a warning: who read or wrote what, and when. Process ids and call ids appear only in the warning's
//! sentences.

use rustc_hash::FxHashMap;
use ticketcd_history::program::is_hashed;
use ticketcd_history::request::KeyValue;
use ticketcd_history::restore::{Bumps, Restore};
use ticketcd_history::{Nanos, Revision, seconds};

use super::Process;
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable};
use crate::core::key_space::FIRST_REVISION;

/// A longer value would not fit in a table.
const VALUE_BYTES_MAX: usize = 20;

/// When each revision was committed, and by whom.
#[derive(Default)]
pub(super) struct Commits {
    /// When a collector first delivered each revision, starting with [`FIRST_REVISION`]. The times never decrease.
    times: Vec<Nanos>,
    authors: FxHashMap<Revision, Process>,
    bumps: Bumps,
}

impl Commits {
    /// Records when the next revision was delivered, and returns that time. It is raised to the previous revision's time if necessary,
    /// because different collectors have different delays.
    pub(super) fn append(&mut self, delivered: Nanos) -> Nanos {
        let at = self.times.last().map_or(delivered, |last| delivered.max(*last));
        self.times.push(at);
        at
    }

    /// Skips the revisions that a restore has bumped over.
    pub(super) fn bump(&mut self, restore: Restore) {
        self.bumps.add(restore);
    }

    pub(super) fn set_author(&mut self, revision: Revision, process: Process) {
        self.authors.insert(revision, process);
    }

    /// When a revision was committed, or `None` if the log does not contain it.
    pub(super) fn time_of(&self, revision: Revision) -> Option<Nanos> {
        self.times.get(usize::try_from(self.bumps.unbumped(revision).checked_sub(FIRST_REVISION)?).ok()?).copied()
    }

    /// The process whose write was acknowledged with this revision.
    pub(super) fn author_of(&self, revision: Revision) -> Actor {
        self.authors.get(&revision).map_or(Actor::Unknown, |process| Actor::Process(*process))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Actor {
    Process(Process),
    Etcd,
    /// The author of a revision for which no process received a response.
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
    steps: Vec<Step>,
}

struct Step {
    at: Nanos,
    actor: Actor,
    row: AnomalyRow,
}

impl<'run> Steps<'run> {
    pub(super) fn new(commits: &'run Commits) -> Self {
        Self { commits, steps: Vec::new() }
    }

    pub(super) fn add_step(&mut self, at: Nanos, actor: impl Into<Actor>, action: impl Into<String>) -> &mut Self {
        let row = AnomalyRow { at_seconds: Some(seconds(at)), action: action.into(), ..AnomalyRow::default() };
        self.steps.push(Step { at, actor: actor.into(), row });
        self
    }

    /// Adds a step that created `revision`, at the time of its commit. If the log lacks that revision, the step gets the time of the
    /// previous step.
    pub(super) fn add_commit(&mut self, revision: Revision, actor: impl Into<Actor>, action: impl Into<String>) -> &mut Self {
        let at = self.commits.time_of(revision).or(self.steps.last().map(|step| step.at)).unwrap_or(0);
        self.add_step(at, actor, action).at_revision(revision)
    }

    /// Adds a step that created `revision`, attributed to the process that wrote it.
    pub(super) fn add_commit_by_author(&mut self, revision: Revision, action: impl Into<String>) -> &mut Self {
        self.add_commit(revision, self.commits.author_of(revision), action)
    }

    /// Sets the revision of the last step. 0 stands for no revision.
    pub(super) fn at_revision(&mut self, revision: Revision) -> &mut Self {
        if let Some(Step { row, .. }) = self.steps.last_mut() {
            row.revision = (revision > 0).then_some(revision);
        }
        self
    }

    /// Says what is wrong with the last step.
    pub(super) fn remark(&mut self, remark: impl Into<String>) -> &mut Self {
        if let Some(Step { row, .. }) = self.steps.last_mut() {
            row.remark = remark.into();
        }
        self
    }

    /// Sorts the steps by time and names their actors. Processes without an instance are called A, B, … in order of appearance.
    pub(super) fn into_table(mut self, caption: impl Into<String>) -> AnomalyTable {
        self.steps.sort_by_key(|step| step.at);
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
        let rows = self.steps.into_iter().map(|Step { actor, row, .. }| AnomalyRow { actor: name(actor), ..row }).collect();
        AnomalyTable { caption: caption.into(), actor_heading: ActorHeading::Anyone, rows, ..AnomalyTable::default() }
    }
}

/// `/counter = 7`, or only the key if its value is hashed or long.
pub(super) fn key_and_value(kv: &KeyValue) -> String {
    let is_shown = (1..=VALUE_BYTES_MAX).contains(&kv.value.len()) && !is_hashed(&kv.value);
    if is_shown { format!("{} = {}", kv.key.to_text(), kv.value.to_text()) } else { kv.key.to_text() }
}
