//! The steps that an operation of etcd takes on its disk. A member can be crashed before each of them.
//!
//! The load keeps writing meanwhile, so the position of a step among all others differs each time. A step is therefore identified by what
//! it does, to which kind of file, and how often the operation has done that before.

use std::fmt;
use std::path::Path;

use tokio::sync::oneshot;

use crate::protocol::WalTap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// All writes to a file between two of its syncs count as one step.
    Write,
    Truncate,
    Sync,
    Rename,
}

/// What etcd uses a file for, judged by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Wal,
    /// The next WAL segment, before it gets its name.
    NewWal,
    Database,
    /// The copy that a defragmentation writes.
    NewDatabase,
    /// A `.snap` file.
    Snapshot,
    /// The database that a leader sends with a snapshot.
    ReceivedDatabase,
    Directory,
}

impl Role {
    pub(super) fn of_file(path: &Path) -> Option<Self> {
        Some(match path.file_name()?.to_str()? {
            name if WalTap::is_segment(path) && name.ends_with(".tmp") => Self::NewWal,
            _ if WalTap::is_segment(path) => Self::Wal,
            "db" => Self::Database,
            name if name.starts_with("db.tmp") => Self::NewDatabase,
            name if name.ends_with(".snap") => Self::Snapshot,
            name if name.starts_with("tmp") || name.ends_with(".snap.db") => Self::ReceivedDatabase,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) action: Action,
    pub(crate) role: Role,
    /// Counted from 1.
    pub(crate) number: usize,
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            Action::Write => "write",
            Action::Truncate => "truncation",
            Action::Sync => "sync",
            Action::Rename => "rename",
        };
        let file = match self.role {
            Role::Wal => "the WAL",
            Role::NewWal => "the new WAL segment",
            Role::Database => "the database",
            Role::NewDatabase => "the defragmented copy",
            Role::Snapshot => "the snapshot file",
            Role::ReceivedDatabase => "the received database",
            Role::Directory => "a directory",
        };
        write!(formatter, "{action} {} of {file}", self.number)
    }
}

/// How to recognise the first step of an operation among the steps of the load.
#[derive(Clone, Debug)]
pub(crate) enum Beginning {
    /// Only the operation does this.
    Step(Action, Role),
    /// The member writes the operation's Raft entry, which contains these bytes, to its WAL.
    Entry(Vec<u8>),
}

/// Which of a member's file operations are the steps of an operation.
#[derive(Clone, Debug)]
pub(crate) struct StepFilter {
    pub(crate) beginning: Beginning,
    pub(crate) roles: &'static [Role],
    /// How often each action on a kind of file counts, if the later ones belong to the load.
    pub(crate) repeats_max: Option<usize>,
}

/// The steps of one operation so far.
#[derive(Debug)]
pub(super) struct Trace {
    filter: StepFilter,
    has_begun: bool,
    /// The end of what was written to the WAL before the operation began. The kernel may split an entry into two writes.
    wal_end: Vec<u8>,
    pub(super) steps: Vec<Step>,
    /// The step before which the member is to be stopped, and who waits for that.
    stop: Option<(Step, oneshot::Sender<()>)>,
}

impl Trace {
    pub(super) fn new(filter: StepFilter, stop: Option<(Step, oneshot::Sender<()>)>) -> Self {
        Self { filter, has_begun: false, wal_end: Vec::new(), steps: Vec::new(), stop }
    }

    /// Notes a file operation that is about to be executed, with the bytes that it writes. Returns whether the member must stop before it.
    pub(super) fn note(&mut self, action: Action, role: Role, written: &[u8]) -> bool {
        self.has_begun = self.has_begun || self.begins(action, role, written);
        if !self.has_begun || !self.filter.roles.contains(&role) {
            return false;
        }
        let earlier = || self.steps.iter().rev().filter(|step| step.role == role);
        let continues_write = action == Action::Write && earlier().next().is_some_and(|previous| previous.action == Action::Write);
        let number = 1 + earlier().find(|step| step.action == action).map_or(0, |step| step.number);
        if continues_write || self.filter.repeats_max.is_some_and(|repeats_max| number > repeats_max) {
            return false;
        }
        let step = Step { action, role, number };
        self.steps.push(step);
        self.stop.take_if(|(awaited, _)| *awaited == step).is_some_and(|(_, stopped)| stopped.send(()).is_ok())
    }

    fn begins(&mut self, action: Action, role: Role, written: &[u8]) -> bool {
        match &self.filter.beginning {
            Beginning::Step(first_action, first_role) => (*first_action, *first_role) == (action, role),
            Beginning::Entry(_) if role != Role::Wal => false,
            Beginning::Entry(content) => {
                self.wal_end.drain(..self.wal_end.len().saturating_sub(content.len()));
                self.wal_end.extend_from_slice(written);
                self.wal_end.windows(content.len()).any(|window| window == content)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Rename, Sync, Write};
    use super::Role::{Database, NewDatabase, Wal};
    use super::*;

    const FILTER: StepFilter =
        StepFilter { beginning: Beginning::Step(Write, NewDatabase), roles: &[NewDatabase, Database], repeats_max: Some(2) };
    const OPERATIONS: [(Action, Role); 11] = [
        (Sync, Database),
        (Write, NewDatabase),
        (Write, Wal),
        (Write, NewDatabase),
        (Sync, NewDatabase),
        (Write, NewDatabase),
        (Sync, NewDatabase),
        (Write, NewDatabase),
        (Sync, NewDatabase),
        (Rename, NewDatabase),
        (Sync, Database),
    ];

    #[test]
    fn steps_count_from_the_first_one_and_consecutive_writes_are_one_step() {
        let mut trace = Trace::new(FILTER, None);
        assert!(!OPERATIONS.into_iter().any(|(action, role)| trace.note(action, role, &[])));
        let steps: Vec<String> = trace.steps.iter().map(|step| step.to_string().replace(" of the defragmented copy", "")).collect();
        assert_eq!(steps, ["write 1", "sync 1", "write 2", "sync 2", "rename 1", "sync 1 of the database"]);
    }

    #[test]
    fn the_steps_of_the_load_do_not_count_until_the_entry_is_written() {
        let filter = StepFilter { beginning: Beginning::Entry(b"change".to_vec()), roles: &[Wal, Database], repeats_max: None };
        let mut trace = Trace::new(filter, None);
        for (action, role, written) in [(Write, Wal, "a put"), (Sync, Wal, ""), (Write, Database, "change"), (Write, Wal, "a put, a cha")] {
            trace.note(action, role, written.as_bytes());
        }
        assert_eq!(trace.steps, []);
        trace.note(Write, Wal, b"nge");
        trace.note(Sync, Database, &[]);
        assert_eq!(trace.steps.iter().map(Step::to_string).collect::<Vec<_>>(), ["write 1 of the WAL", "sync 1 of the database"]);
    }

    #[test]
    fn the_member_stops_before_the_awaited_step() {
        let (stopped, mut has_stopped) = oneshot::channel();
        let awaited = Step { action: Write, role: NewDatabase, number: 2 };
        let mut trace = Trace::new(FILTER, Some((awaited, stopped)));
        assert_eq!(OPERATIONS.into_iter().position(|(action, role)| trace.note(action, role, &[])), Some(5));
        assert_eq!(has_stopped.try_recv(), Ok(()));
    }
}
