//! Triggers: a fault waits for a step of a member, and the step is held until the fault is in place.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rand::RngExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{Message, MessageBody};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::WalTap;
use crate::settings::streams::stream;
use crate::settings::units::Target;

/// A step is held at most this long, as when its fault finds no target.
const HOLD_MAX: Duration = Duration::from_secs(2);

/// Pause between two looks of a thread at its hold.
const INTERVAL: Duration = Duration::from_millis(1);

/// The event that a fault waits for. It is held until the fault is in place, at most for 2 s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// What a member does.
    pub event: TriggerEvent,
    /// The member that does it: a name such as `"m2"`, or `"any"`.
    #[serde(default = "any")]
    pub member: Target,
    /// For a message, its receiver: a name such as `"m3"`. By default any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Target>,
    /// Which occurrence, counted from when the fault is due.
    #[serde(default = "first")]
    #[schemars(range(min = 1))]
    pub nth: u32,
    /// With this, the seed chooses an occurrence from `nth` up to here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth_max: Option<u32>,
    /// Where the event is held.
    #[serde(default)]
    pub hold: Moment,
}

fn any() -> Target {
    Target::Any
}

fn first() -> u32 {
    1
}

/// What a member does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerEvent {
    /// It sends a Raft message of this type.
    Send(MessageType),
    /// It writes to a file of this kind. Needs FUSE.
    Write(FileKind),
    /// It calls fsync or fdatasync on a file of this kind. Needs FUSE.
    Sync(FileKind),
    /// It renames a file, and the new name is of this kind. Needs FUSE.
    Rename(FileKind),
    /// It logs a line that contains this text. A line is not held: the fault follows within some milliseconds.
    Log(String),
}

/// A type of Raft message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageType {
    /// A candidate requests a vote; a pre-vote does not count.
    VoteRequest,
    /// A member grants its vote.
    VoteGranted,
    /// The leader sends entries or a new commit index.
    Append,
    /// A follower acknowledges entries.
    AppendAccepted,
    /// The leader's heartbeat.
    Heartbeat,
    /// A follower's response to it.
    HeartbeatResponse,
    /// The leader begins to send a snapshot.
    Snapshot,
}

/// A kind of file in a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// A segment of the WAL. It is renamed when the WAL is cut.
    Wal,
    /// The backend database. It is replaced by a rename when a snapshot is installed or a defragmentation ends.
    Database,
    /// A `.snap` file, or a `.snap.db` file that was received from the leader.
    Snapshot,
}

/// Where an event is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Moment {
    /// Before it takes effect: the message is not delivered yet, the file is not changed yet.
    #[default]
    Before,
    /// After it has taken effect: the message is delivered and the next one waits, the file is changed and the call has not returned.
    After,
}

impl Trigger {
    /// The same with the occurrence that the seed chooses for this fault.
    pub(crate) fn drawn(&self, seed: u64, fault: u32) -> Self {
        let nth = stream(seed, "trigger", fault).random_range(self.nth..=self.nth_max.unwrap_or_default().max(self.nth));
        Self { nth, nth_max: None, ..self.clone() }
    }

    pub(crate) fn concerns(&self, member: MemberIndex) -> bool {
        [Target::Any, Target::Member(member.0)].contains(&self.member)
    }

    pub fn needs_disk(&self) -> bool {
        matches!(self.event, TriggerEvent::Write(_) | TriggerEvent::Sync(_) | TriggerEvent::Rename(_))
    }
}

impl MessageType {
    fn of(body: &MessageBody) -> Self {
        match body {
            MessageBody::VoteRequest { .. } => Self::VoteRequest,
            MessageBody::VoteGranted => Self::VoteGranted,
            MessageBody::Append { .. } => Self::Append,
            MessageBody::AppendAccepted { .. } => Self::AppendAccepted,
            MessageBody::Heartbeat { .. } => Self::Heartbeat,
            MessageBody::HeartbeatResponse { .. } => Self::HeartbeatResponse,
            MessageBody::Snapshot { .. } => Self::Snapshot,
        }
    }
}

impl FileKind {
    pub(crate) fn of(path: &Path) -> Option<Self> {
        match path.file_name().and_then(OsStr::to_str)? {
            _ if WalTap::is_segment(path) => Some(Self::Wal),
            "db" => Some(Self::Database),
            name if name.ends_with(".snap") || name.ends_with(".snap.db") => Some(Self::Snapshot),
            _ => None,
        }
    }
}

/// The triggers that wait on a testbed. Cloning shares them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Triggers(Arc<Mutex<Vec<Waiting>>>);

#[derive(Debug)]
struct Waiting {
    trigger: Trigger,
    occurred: Arc<AtomicU32>,
    fire: oneshot::Sender<Fired>,
}

/// The end of a trigger that its fault has. Dropping it withdraws the trigger.
pub(crate) struct Armed {
    pub(crate) fired: oneshot::Receiver<Fired>,
    occurred: Arc<AtomicU32>,
}

/// The event has occurred, and is held until this is dropped.
#[derive(Debug)]
pub(crate) struct Fired {
    pub(crate) member: MemberIndex,
    _holding: Option<DropGuard>,
}

impl Fired {
    /// An event that cannot be held.
    pub(crate) fn past(member: MemberIndex) -> Self {
        Self { member, _holding: None }
    }
}

/// The faults that an event must wait for; usually none.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Hold(Vec<CancellationToken>);

impl Triggers {
    pub(crate) fn arm(&self, trigger: Trigger) -> Armed {
        let (fire, fired) = oneshot::channel();
        let occurred = Arc::new(AtomicU32::new(0));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Waiting { trigger, occurred: Arc::clone(&occurred), fire });
        Armed { fired, occurred }
    }

    /// Counts an event, and fires the triggers that have waited for it.
    pub(crate) fn pass(&self, member: MemberIndex, event: &TriggerEvent, moment: Moment) -> Hold {
        self.fire(member, |trigger| trigger.event == *event && trigger.hold == moment)
    }

    /// The same for a message.
    pub(super) fn pass_message(&self, sender: MemberIndex, message: &Message, moment: Moment) -> Hold {
        let event = TriggerEvent::Send(MessageType::of(&message.body));
        let receivers = [None, Some(Target::Any), Some(Target::Member(message.to.0))];
        self.fire(sender, |trigger| trigger.event == event && trigger.hold == moment && receivers.contains(&trigger.to))
    }

    fn fire(&self, member: MemberIndex, is_awaited: impl Fn(&Trigger) -> bool) -> Hold {
        let is_due = |Waiting { trigger, occurred, .. }: &mut Waiting| {
            trigger.concerns(member) && is_awaited(trigger) && occurred.fetch_add(1, Ordering::Relaxed) + 1 >= trigger.nth
        };
        let mut hold = Hold::default();
        for Waiting { fire, .. } in self.0.lock().unwrap_or_else(PoisonError::into_inner).extract_if(.., is_due) {
            let in_place = CancellationToken::new();
            hold.0.push(in_place.clone());
            // If the fault has stopped waiting, this drops the guard, which ends the hold.
            let _ = fire.send(Fired { member, _holding: Some(in_place.drop_guard()) });
        }
        hold
    }
}

impl Armed {
    pub(crate) fn occurred(&self) -> u32 {
        self.occurred.load(Ordering::Relaxed)
    }
}

impl Hold {
    pub(crate) fn is_released(&self) -> bool {
        self.0.iter().all(CancellationToken::is_cancelled)
    }

    pub(crate) fn join(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) async fn released(self) {
        let deadline = tokio::time::Instant::now() + HOLD_MAX;
        for in_place in self.0 {
            // The event goes on either way.
            let _ = tokio::time::timeout_at(deadline, in_place.cancelled()).await;
        }
    }

    /// Blocks the thread until it is released or interrupted.
    pub(crate) fn block(self, is_interrupted: impl Fn() -> bool) {
        let began = Instant::now();
        while !self.is_released() && !is_interrupted() && began.elapsed() < HOLD_MAX {
            std::thread::sleep(INTERVAL);
        }
    }
}
