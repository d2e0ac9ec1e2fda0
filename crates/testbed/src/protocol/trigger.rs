//! Triggers: a fault waits for a step of a member, and the step is held until the fault is in place.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Share, Target};
use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{Message, MessageBody};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::WalTap;

/// A step is held at most this long, as when its fault finds no target.
const HOLD_MAX: Duration = Duration::from_secs(2);

/// Pause between two looks of a thread at its hold.
const INTERVAL: Duration = Duration::from_millis(1);

/// The event that triggers a fault. ticketcd holds the event until the fault is in place, for up to 2 s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The event to wait for.
    pub event: TriggerEvent,
    /// The member that must cause the event: a name such as `"m2"`, or `"any"`.
    #[serde(default = "any")]
    pub member: Target,
    /// For a message, the member that must receive it, such as `"m3"`. By default, any receiver matches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Target>,
    /// Wait for the Nth occurrence of the event, counting from when the fault is due.
    #[serde(default = "first")]
    #[schemars(range(min = 1))]
    pub nth: u32,
    /// If set, the seed chooses an occurrence between `nth` and this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth_max: Option<u32>,
    /// Whether to hold the event before or after it takes effect.
    #[serde(default)]
    pub hold: Moment,
}

fn any() -> Target {
    Target::Any
}

fn first() -> u32 {
    1
}

/// The event to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerEvent {
    /// The member sends a Raft message of this type.
    Send(MessageType),
    /// The member writes to a file of this kind. Requires FUSE.
    Write(FileKind),
    /// The member calls fsync or fdatasync on a file of this kind. Requires FUSE.
    Sync(FileKind),
    /// The member renames a file, and the new name is that of this kind of file. Requires FUSE.
    Rename(FileKind),
    /// The member logs a line that contains this text. A log line cannot be held, so the fault follows within a few milliseconds.
    Log(String),
    /// The sale is about to reach this share of all tickets. With `"100%"`, the fault comes just before the last ticket is sold.
    Sold(Share),
}

/// A type of Raft message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageType {
    /// A candidate requests a vote (pre-votes do not count).
    VoteRequest,
    /// A member grants its vote.
    VoteGranted,
    /// The leader sends entries or a new commit index.
    Append,
    /// A follower acknowledges entries.
    AppendAccepted,
    /// The leader sends a heartbeat.
    Heartbeat,
    /// A follower responds to a heartbeat.
    HeartbeatResponse,
    /// The leader begins to send a snapshot.
    Snapshot,
}

/// A kind of file in a member's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// A WAL segment. A rename happens when etcd starts a new segment.
    Wal,
    /// The backend database. A rename replaces it when a snapshot is installed or a defragmentation finishes.
    Database,
    /// A `.snap` file, or a `.snap.db` file that was received from the leader.
    Snapshot,
}

/// Where an event is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Moment {
    /// The message has not been delivered yet, or the file has not been changed yet.
    #[default]
    Before,
    /// The message has been delivered and the next one is held, or the file has been changed and the call has not returned yet.
    After,
}

impl Trigger {
    /// The same with the occurrence that the seed chooses for this fault.
    pub(crate) fn generated(&self, seed: u64, fault: u32) -> Self {
        let nth = stream(seed, "trigger", fault).random_range(self.nth..=self.nth_max.unwrap_or_default().max(self.nth));
        Self { nth, nth_max: None, ..self.clone() }
    }

    pub(crate) fn concerns(&self, member: MemberIndex) -> bool {
        [Target::Any, Target::Member(member.0)].contains(&self.member)
    }

    /// The share of the tickets that it waits for, if it waits for the sale.
    pub fn sold(&self) -> Option<Share> {
        if let TriggerEvent::Sold(share) = self.event { Some(share) } else { None }
    }

    /// Whether every setting but the event has its default.
    pub(crate) fn is_plain(&self) -> bool {
        (self.member, self.to, self.nth, self.nth_max, self.hold) == (any(), None, first(), None, Moment::default())
    }

    pub fn needs_disk(&self) -> bool {
        matches!(self.event, TriggerEvent::Write(_) | TriggerEvent::Sync(_) | TriggerEvent::Rename(_))
    }
}

impl MessageType {
    fn of_body(body: &MessageBody) -> Self {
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
        self.0.lock().push(Waiting { trigger, occurred: Arc::clone(&occurred), fire });
        Armed { fired, occurred }
    }

    /// Counts an event, and fires the triggers that have waited for it.
    pub(crate) fn pass(&self, member: MemberIndex, event: &TriggerEvent, moment: Moment) -> Hold {
        self.fire(member, |trigger| trigger.event == *event && trigger.hold == moment)
    }

    /// The same for a message.
    pub(super) fn pass_message(&self, sender: MemberIndex, message: &Message, moment: Moment) -> Hold {
        let event = TriggerEvent::Send(MessageType::of_body(&message.body));
        let receivers = [None, Some(Target::Any), Some(Target::Member(message.to.0))];
        self.fire(sender, |trigger| trigger.event == event && trigger.hold == moment && receivers.contains(&trigger.to))
    }

    fn fire(&self, member: MemberIndex, is_awaited: impl Fn(&Trigger) -> bool) -> Hold {
        let is_due = |Waiting { trigger, occurred, .. }: &mut Waiting| {
            trigger.concerns(member) && is_awaited(trigger) && occurred.fetch_add(1, Ordering::Relaxed) + 1 >= trigger.nth
        };
        let mut hold = Hold::default();
        for Waiting { fire, .. } in self.0.lock().extract_if(.., is_due) {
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
