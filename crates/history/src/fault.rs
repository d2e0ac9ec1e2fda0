//! What happened to faults, as data. The judge puts it into words.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::names::FaultKind;
use crate::program::Instance;
use crate::quorum::QuorumRisk;
use crate::{MemberIndex, Nanos, Revision};

/// Something happened to a fault. Every fault of the plan has its `Planned` before the load begins; only a random fault of a load that
/// ends with its timetable has it when it is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultEvent {
    /// The fault's position in the plan, from 0.
    pub fault: u32,
    pub at: Nanos,
    pub stage: FaultStage,
}

recorded!(FaultEvent { fault, at, stage });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultStage {
    Planned {
        kind: FaultKind,
        /// Its target, as the scenario names it.
        target: FaultTarget,
        /// When it is due, counted from the start of the steady phase.
        due: Nanos,
        /// Whether etcd promises to survive it.
        survivable: bool,
        /// Whether the run may pass without its effect. Earlier versions recorded this only in the assessment.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        miss: Option<Miss>,
        /// If somebody injected it by hand, its settings as JSON, in the form of `inject` in a scenario. The run's scenario lacks them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by_hand: Option<String>,
    },
    /// It was not injected: the run is invalid unless it was interrupted.
    NotInjected(NotInjected),
    /// It is in force.
    Injected { members: Vec<MemberIndex>, actions: Vec<FaultAction>, leader: Option<Leadership> },
    /// Something it visibly caused.
    Effect(FaultEffect),
    /// It is healed, and the members it hit follow a leader again: so long after the end of the last action.
    Healed { actions: Vec<FaultAction>, recovered_after: Nanos },
    /// It was healed as far as possible, and the cluster did not come back within the time it is given.
    NotRecovered { actions: Vec<FaultAction>, reason: NotRecovered },
    /// Its healing is done, and its effects were examined. The recovery follows. Older histories lack this stage.
    Assessed(Assessment),
}

recorded!(enum FaultStage {
    0 => Planned { kind, target, due, survivable; miss, by_hand }, 1 => NotInjected(value),
    2 => Injected { members, actions; leader }, 3 => Effect(value),
    4 => Healed { actions, recovered_after }, 5 => NotRecovered { actions, reason }, 6 => Assessed(value),
});

/// When a fault was fully in force, and whether it was seen to do anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assessment {
    /// When its injection was complete.
    pub from: Nanos,
    /// When its healing began.
    pub until: Nanos,
    pub had_effect: bool,
    pub miss: Miss,
}

recorded!(Assessment { from, until, had_effect, miss });

/// Whether a run may pass although a fault had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Miss {
    /// The user scheduled or clicked this very fault.
    Forbidden,
    /// It is a random fault, so it is enough that another random fault had an effect.
    AmongRandom,
    /// The scenario says `may_miss`, or the fault repeats an earlier one.
    Allowed,
}

recorded!(number Miss { 0 => Forbidden, 1 => AmongRandom, 2 => Allowed });

/// Members, as a scenario names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetRole {
    Leader,
    Follower,
    Any,
    /// As many as can fail without the loss of a majority.
    Minority,
    /// The fewest that are a majority.
    Majority,
    All,
    Member(MemberIndex),
    /// The member that led before the current leader.
    FormerLeader,
    /// Several members by name.
    Listed(MemberSet),
}

recorded!(enum TargetRole {
    0 => Leader, 1 => Follower, 2 => Any, 3 => Minority, 4 => Majority, 5 => All, 6 => Member(value), 7 => FormerLeader, 8 => Listed(value),
});

impl TargetRole {
    /// Whether it has this member's name, as opposed to a role that the member may have.
    pub fn names(self, member: MemberIndex) -> bool {
        self == Self::Member(member) || matches!(self, Self::Listed(set) if set.members().any(|listed| listed == member))
    }
}

/// Some members, with one bit for each. It is written as `m1+m2`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "Vec<MemberIndex>", try_from = "Vec<MemberIndex>")]
pub struct MemberSet {
    bits: u32,
}

recorded!(MemberSet { bits });

impl MemberSet {
    /// None if the member's number is too high for any cluster.
    pub fn with(self, member: MemberIndex) -> Option<Self> {
        Some(Self { bits: self.bits | 1_u32.checked_shl(member.0.into())? })
    }

    /// In ascending order.
    pub fn members(self) -> impl Iterator<Item = MemberIndex> {
        (0..).take(u32::BITS as usize).map(MemberIndex).filter(move |member| self.with(*member) == Some(self))
    }
}

impl From<MemberSet> for Vec<MemberIndex> {
    fn from(set: MemberSet) -> Self {
        set.members().collect()
    }
}

impl TryFrom<Vec<MemberIndex>> for MemberSet {
    type Error = &'static str;

    fn try_from(members: Vec<MemberIndex>) -> Result<Self, Self::Error> {
        members.into_iter().try_fold(Self::default(), Self::with).ok_or("a member's number is too high")
    }
}

impl std::fmt::Display for MemberSet {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.members().map(|member| member.name()).collect::<Vec<_>>().join("+"))
    }
}

/// The target of a fault, as a scenario names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultTarget {
    /// Members' processes.
    Members(TargetRole),
    /// The links between these members and all others.
    Isolate(TargetRole),
    /// The links between groups of members.
    Split(Vec<Vec<TargetRole>>),
    /// The links from some members to others.
    OneWay { from: TargetRole, to: TargetRole },
    /// Every peer link of these members.
    PeersOf(TargetRole),
    /// The links between clients and these members.
    ClientsOf(TargetRole),
    /// Instances of the user's program.
    Instances(InstanceRole),
    /// The links between two targets, in both directions.
    Between { one: TargetRole, other: TargetRole },
    /// The whole cluster, which is rebuilt from this member.
    Survivor(TargetRole),
    /// ticketcd's own buyers, whether a strategy or a script serves them.
    Buyers,
}

recorded!(enum FaultTarget {
    0 => Members(value), 1 => Isolate(value), 2 => Split(value), 3 => OneWay { from, to }, 4 => PeersOf(value), 5 => ClientsOf(value),
    6 => Instances(value), 7 => Between { one, other }, 8 => Survivor(value), 9 => Buyers,
});

/// Instances of a program, as a scenario names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstanceRole {
    /// The one that holds the most locks, elections and leased keys.
    Holder,
    Any,
    All,
    Instance(Instance),
}

recorded!(enum InstanceRole { 0 => Holder, 1 => Any, 2 => All, 3 => Instance(value) });

/// What is done to an instance of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstanceOperation {
    Pause,
    Kill,
    /// Its traffic is held back in both directions.
    CutOff,
    /// Responses to its writes are dropped, with their connection.
    LoseResponses,
    /// Its connections are reset and it is cut off, until the revisions of its watches are compacted.
    BreakWatches,
    /// The end of any of these.
    Restore,
}

recorded!(number InstanceOperation { 0 => Pause, 1 => Kill, 2 => CutOff, 3 => LoseResponses, 4 => BreakWatches, 5 => Restore });

/// A leader and the term it leads in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    pub member: MemberIndex,
    pub term: u64,
}

recorded!(Leadership { member, term });

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Link {
    /// Traffic from one member to another, on any of their connections.
    Peer { from: MemberIndex, to: MemberIndex },
    /// Traffic from clients to a member.
    ToMember(MemberIndex),
    /// Traffic from a member to its clients.
    FromMember(MemberIndex),
}

recorded!(enum Link { 0 => Peer { from, to }, 1 => ToMember(value), 2 => FromMember(value) });

/// Something that was done for a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultAction {
    /// To a member's process.
    Process(ProcessAction),
    /// To links between members, or between clients and members.
    Links { links: Vec<Link>, change: LinkChange },
    /// The version of the cluster is brought to this one, such as `3.6`.
    ClusterVersion { to: String },
    /// To a member's disk.
    Disk { member: MemberIndex, change: DiskChange },
    /// To the list of members that etcd keeps, or to who leads them.
    Membership { member: MemberIndex, change: MembershipChange, result: ActionResult },
    /// To an instance of the user's program.
    Instance { instance: Instance, operation: InstanceOperation },
    /// A maintenance step began. Its effects say what it achieved.
    Maintenance(MaintenanceStep),
    /// A maintenance step, or a part of it, failed.
    MaintenanceFailed { step: MaintenanceStep, detail: String },
    /// To a member's data, for a disaster recovery.
    Recovery { member: MemberIndex, step: RecoveryStep, result: ActionResult },
    /// A member was stopped before one of the `steps` that an operation takes on its disk, so that it crashes there.
    CrashPoint { member: MemberIndex, operation: String, step: String, steps: Vec<String> },
    /// Some of the buyers' requests end without a response from now on, or no longer do.
    LoseResponses { is_on: bool },
}

recorded!(enum FaultAction {
    0 => Process(value), 1 => Links { links, change }, 2 => ClusterVersion { to }, 3 => Disk { member, change },
    4 => Membership { member, change, result }, 5 => Instance { instance, operation },
    6 => Maintenance(value), 7 => MaintenanceFailed { step, detail },
    8 => Recovery { member, step, result }, 9 => CrashPoint { member, operation, step, steps }, 10 => LoseResponses { is_on },
});

/// A step from etcd's maintenance guide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceStep {
    Compact,
    Defragment,
    /// Compact, defragment every member, and disarm the NOSPACE alarm.
    RecoverNospace,
}

recorded!(number MaintenanceStep { 0 => Compact, 1 => Defragment, 2 => RecoverNospace });

impl FaultAction {
    /// Whether it alters a member's database, so that etcd is right to raise the CORRUPT alarm.
    pub fn corrupts(&self) -> bool {
        matches!(self, Self::Disk { change: DiskChange::Corrupted, .. })
    }

    /// The instance that it was done to, if any.
    pub fn instance(&self) -> Option<Instance> {
        if let Self::Instance { instance, .. } = self { Some(*instance) } else { None }
    }
}

/// A step of a disaster recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryStep {
    SaveSnapshot,
    RestoreSnapshot,
    ForceNewCluster,
}

recorded!(number RecoveryStep { 0 => SaveSnapshot, 1 => RestoreSnapshot, 2 => ForceNewCluster });

/// What a disk does since an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskChange {
    /// Each sync takes longer by this.
    Slow { delay: Nanos },
    /// Writes that need more room fail: no space is left.
    Full,
    /// Writes and syncs fail with an I/O error.
    Failing,
    /// What was never synced is gone, once. Runs before format 6 have it in the place of `PoweredOff`.
    LostUnsynced,
    /// As before the fault.
    Restored,
    /// No sync completes until the member is killed. Then all or a part of what was not synced is gone.
    PoweredOff,
    /// Each sync of the database takes longer by this. The WAL is as fast as before.
    SlowDatabase { delay: Nanos },
    /// Writes to the copy that a defragmentation makes fail: no space is left for it.
    NearlyFull,
    /// One value in the database differs from what the member wrote there.
    Corrupted,
}

recorded!(enum DiskChange {
    0 => Slow { delay }, 1 => Full, 2 => Failing, 3 => LostUnsynced, 4 => Restored, 5 => PoweredOff, 6 => SlowDatabase { delay },
    7 => NearlyFull, 8 => Corrupted,
});

/// What is asked of etcd for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MembershipChange {
    Remove,
    /// Add it as a learner, which has no vote.
    AddLearner,
    /// Give a learner its vote.
    Promote,
    /// Let it lead.
    Lead,
    /// Tell the others its address again.
    Readdress,
    /// Add it with a vote, before it has started.
    AddVoter,
}

recorded!(number MembershipChange { 0 => Remove, 1 => AddLearner, 2 => Promote, 3 => Lead, 4 => Readdress, 5 => AddVoter });

/// Something that was done to a member's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessAction {
    pub member: MemberIndex,
    /// Its process id, where it has one on this machine: before an operation that ends it, after one that starts it.
    pub pid: Option<u32>,
    pub operation: ProcessOperation,
    pub result: ActionResult,
    /// The version of etcd that was to run from then on, where that was changed: `3.6.17`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<String>,
}

recorded!(ProcessAction { member, pid, operation, result; etcd });

/// What is done to a member's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessOperation {
    /// End it at once.
    Kill,
    /// Ask it to end.
    Terminate,
    /// Stop it without ending it.
    Pause,
    /// Let it continue.
    Resume,
    /// Start it on the data it left.
    Start,
    /// Take it off its network.
    Disconnect,
    /// Put it back on its network.
    Reconnect,
    /// Ask it to end, and start another etcd on the data it left.
    Replace,
    /// Start it on an empty disk.
    StartEmpty,
}

recorded!(number ProcessOperation {
    0 => Kill, 1 => Terminate, 2 => Pause, 3 => Resume, 4 => Start, 5 => Disconnect, 6 => Reconnect, 7 => Replace, 8 => StartEmpty,
});

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionResult {
    /// It did not fail.
    Succeeded(ActionOutcome),
    Failed(ActionFailure),
}

recorded!(enum ActionResult { 0 => Succeeded(value), 1 => Failed(value) });

impl ActionResult {
    /// Whether it did not fail.
    pub fn is_ok(&self) -> bool {
        matches!(self, Self::Succeeded(_))
    }
}

impl From<Result<ActionOutcome, ActionFailure>> for ActionResult {
    fn from(result: Result<ActionOutcome, ActionFailure>) -> Self {
        match result {
            Ok(outcome) => Self::Succeeded(outcome),
            Err(failure) => Self::Failed(failure),
        }
    }
}

/// How an action that did not fail went.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionOutcome {
    /// As requested.
    Done,
    /// The process did not end by itself in this time and was killed.
    KilledAfter { grace: Nanos },
    /// Nothing was to be done: it is already running.
    AlreadyRunning,
    /// Nothing was to be done: another fault keeps it paused.
    StillPaused,
    /// Nothing was to be done: the process has ended meanwhile.
    ProcessEnded,
    /// Nothing was to be done: a disaster recovery is replacing its data, and will start it.
    LeftToRecovery,
}

recorded!(enum ActionOutcome {
    0 => Done, 1 => KilledAfter { grace }, 2 => AlreadyRunning, 3 => StillPaused, 4 => ProcessEnded, 5 => LeftToRecovery,
});

/// Why an action failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionFailure {
    /// The testbed has no such member.
    NoSuchMember,
    /// Its process is not running.
    NotRunning,
    /// Its process is already running.
    AlreadyRunning,
    /// The operating system or the testbed refused.
    Refused { detail: String },
    /// The signal was sent, but etcd still ran, or this process still responded for the member.
    WithoutEffect { pid: u32 },
}

recorded!(enum ActionFailure {
    0 => NoSuchMember, 1 => NotRunning, 2 => AlreadyRunning, 3 => Refused { detail }, 4 => WithoutEffect { pid },
});

/// What links do since an action, unless another fault in force demands more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkChange {
    /// They drop traffic.
    Dropping,
    /// They hold traffic back.
    Holding,
    /// They deliver later, by at least the delay and at most the jitter more.
    Delaying { delay: Nanos, jitter: Nanos },
    /// Their connections were cut, once.
    Reset,
    /// Restored to their state before the fault.
    Restored,
    /// Packets are lost, and TCP sends them again; or there is little bandwidth.
    Congested { loss_percent: u8, bytes_per_second: Option<u64> },
    /// They hold Raft messages of these types back, and deliver everything else. Each is released within so long after the fault.
    HoldingMessages { types: Vec<RaftMessage>, released_within: Nanos },
}

recorded!(enum LinkChange {
    0 => Dropping, 1 => Holding, 2 => Delaying { delay, jitter }, 3 => Reset, 4 => Restored,
    5 => Congested { loss_percent; bytes_per_second }, 6 => HoldingMessages { types, released_within },
});

/// The types of messages between members that a link can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RaftMessage {
    /// New log entries.
    Append,
    AppendResponse,
    /// Raft vote and pre-vote requests.
    Vote,
    VoteResponse,
    Heartbeat,
    HeartbeatResponse,
    /// A follower asks the leader for the index that a linearizable read must wait for.
    ReadIndex,
    ReadIndexResponse,
    /// A write that a follower forwards to the leader.
    Proposal,
}

recorded!(number RaftMessage {
    0 => Append, 1 => AppendResponse, 2 => Vote, 3 => VoteResponse, 4 => Heartbeat, 5 => HeartbeatResponse, 6 => ReadIndex,
    7 => ReadIndexResponse, 8 => Proposal,
});

impl RaftMessage {
    pub const ALL: [Self; 9] = [
        Self::Append,
        Self::AppendResponse,
        Self::Vote,
        Self::VoteResponse,
        Self::Heartbeat,
        Self::HeartbeatResponse,
        Self::ReadIndex,
        Self::ReadIndexResponse,
        Self::Proposal,
    ];
}

/// Something that a fault visibly caused. While faults overlap, each of them reports what happened under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultEffect {
    /// A member's process ended.
    ProcessEnded { member: MemberIndex, times: u32 },
    /// The operating system showed a member's process stopped, so often and for so long in total.
    Paused { member: MemberIndex, times: u32, total: Nanos },
    /// A member stopped responding.
    StoppedResponding { member: MemberIndex },
    /// A member responds again.
    RespondsAgain { member: MemberIndex },
    /// No quorum has a leader.
    LeaderLost,
    /// A new leader.
    LeaderElected(Leadership),
    /// The old leader leads again, in the same term.
    LeaderReturned(Leadership),
    /// Connections on the links of the fault were cut.
    ConnectionsCut { connections: u64 },
    /// Traffic on the links of the fault was dropped or held back.
    TrafficStopped { bytes: u64 },
    /// Traffic on the links of the fault was delivered all the same.
    TrafficDelivered { bytes: u64 },
    /// A member waited for its disk to sync.
    SyncsDelayed { member: MemberIndex, syncs: u64 },
    /// A member's disk refused writes or syncs.
    WritesRefused { member: MemberIndex, writes: u64 },
    /// What a member had written and not synced is gone.
    UnsyncedLost { member: MemberIndex, bytes: u64 },
    /// Raft messages were held back.
    MessagesHeld { messages: u64 },
    /// Traffic waited for packets that were sent again, or for its turn.
    TrafficStalled { stalls: u64 },
    /// The cluster has a member with a new id in the place of another.
    MemberReplaced { member: MemberIndex, id: u64 },
    /// A learner was listed as a member with a vote before it was given one.
    VoteWithoutPromotion { member: MemberIndex },
    /// Creations, renames and removals of files that a member had not synced are undone.
    NameChangesLost { member: MemberIndex, changes: u64 },
    /// A learner was promoted before it had started.
    PromotedUnstarted { member: MemberIndex },
    /// Writes were applied, and their responses dropped.
    ResponsesLost { responses: u64 },
    /// The revisions before this one were compacted.
    Compacted { revision: Revision },
    /// A step compacted the history. The sizes are the bytes in use on the member that received the request.
    HistoryCompacted { revision: Revision, took: Nanos, bytes_before: u64, bytes_after: u64 },
    /// A step found no revision that was old enough to compact.
    NothingToCompact,
    /// A step defragmented a member. The sizes refer to its database file.
    Defragmented { member: MemberIndex, took: Nanos, bytes_before: u64, bytes_after: u64 },
    /// A step disarmed the NOSPACE alarm.
    AlarmDisarmed { took: Nanos },
    /// A snapshot of this revision and size was saved.
    SnapshotSaved { revision: Revision, bytes: u64, took: Nanos },
    /// The cluster is about to continue from an earlier state.
    Restored(crate::restore::Restore),
    /// The hash of a member that had crashed was compared with another member's, at the same revision and the same compacted revision.
    HashCompared { member: MemberIndex, other: MemberIndex, revision: Revision, is_equal: bool },
    /// Traffic on the links of the fault was queued, to be delivered late.
    TrafficDelayed { bytes: u64 },
    /// A member that was off its network did not respond to a request.
    Unreachable { member: MemberIndex },
    /// The leader confirmed that another member had taken over from it.
    LeaderMoved { from: MemberIndex, to: MemberIndex },
    /// Every member reports the new cluster version.
    VersionReached,
    /// The operating system showed an instance of the program stopped.
    InstancePaused { instance: Instance },
    /// The processes of an instance of the program were gone.
    InstanceEnded { instance: Instance },
    /// Watch streams of the program ended with their connections.
    WatchesBroken { streams: u64 },
    /// Requests of the buyers were dropped before they reached etcd.
    RequestsLost { reads: u64, writes: u64 },
    /// The sale had come this far when it triggered the fault, and purchases were then held for this long.
    SaleReached { sold: u64, stock: u64, held: Nanos },
    /// Purchases were held for this long, and the fault was then not injected.
    HeldInVain { held: Nanos },
    /// A new member was given a vote without being a learner first.
    AddedAsVoter { member: MemberIndex },
    /// While this new voter had not started, the cluster accepted another one, and so had no quorum of started members.
    AddedBeyondQuorum { member: MemberIndex },
    /// What `/livez` and `/readyz` said while a member was cut off from all others.
    ProbedInIsolation { member: MemberIndex, is_live: bool, is_ready: bool },
    /// The cluster raised the CORRUPT alarm this long after the corrupted member had started.
    CorruptionNoticed { member: MemberIndex, after: Nanos },
    /// The hashes of the corrupted member and the leader differed for this long, and no alarm was raised.
    CorruptionUnnoticed { member: MemberIndex, waited: Nanos },
    /// While this new voter had not started, the cluster refused another one to protect its quorum.
    RefusedBeyondQuorum { member: MemberIndex },
}

recorded!(enum FaultEffect {
    0 => ProcessEnded { member, times }, 1 => Paused { member, times, total }, 2 => StoppedResponding { member },
    3 => RespondsAgain { member }, 4 => LeaderLost, 5 => LeaderElected(value), 6 => LeaderReturned(value),
    7 => ConnectionsCut { connections }, 8 => TrafficStopped { bytes }, 9 => TrafficDelivered { bytes },
    10 => SyncsDelayed { member, syncs }, 11 => WritesRefused { member, writes }, 12 => UnsyncedLost { member, bytes },
    13 => MessagesHeld { messages }, 14 => TrafficStalled { stalls }, 15 => MemberReplaced { member, id },
    16 => VoteWithoutPromotion { member }, 17 => NameChangesLost { member, changes }, 18 => PromotedUnstarted { member },
    19 => ResponsesLost { responses }, 20 => Compacted { revision },
    21 => HistoryCompacted { revision, took, bytes_before, bytes_after }, 22 => NothingToCompact,
    23 => Defragmented { member, took, bytes_before, bytes_after }, 24 => AlarmDisarmed { took },
    25 => SnapshotSaved { revision, bytes, took }, 26 => Restored(value), 27 => HashCompared { member, other, revision, is_equal },
    28 => TrafficDelayed { bytes }, 29 => Unreachable { member }, 30 => LeaderMoved { from, to }, 31 => VersionReached,
    32 => InstancePaused { instance }, 33 => InstanceEnded { instance }, 34 => WatchesBroken { streams },
    35 => RequestsLost { reads, writes }, 36 => SaleReached { sold, stock, held }, 37 => HeldInVain { held },
    38 => AddedAsVoter { member }, 39 => AddedBeyondQuorum { member }, 40 => ProbedInIsolation { member, is_live, is_ready },
    41 => CorruptionNoticed { member, after }, 42 => CorruptionUnnoticed { member, waited }, 43 => RefusedBeyondQuorum { member },
});

/// Why a fault was not injected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotInjected {
    /// The run was interrupted before.
    Interrupted,
    /// No target was found in time.
    NoTarget { reason: NoTarget, waited: Nanos },
    /// Every action failed.
    Failed { actions: Vec<FaultAction> },
    /// The fault that it was to follow was not injected, or not recovered from.
    PreviousFailed,
    /// The load ended before.
    LoadOver,
    /// The load ended when the event that it waited for had occurred only so often.
    NotTriggered { occurred: u32, needed: u32 },
    /// The load ended without the NOSPACE alarm that the fault waited for. The leader's database had this size by then.
    NoAlarm { database_bytes: u64 },
    /// The load ended before the sale reached the ticket that the fault waited for.
    SaleTooSlow { sold: u64, needed: u64 },
    /// It could have cost an existing cluster its quorum, and its target does not ask for that.
    QuorumAtRisk(QuorumRisk),
}

recorded!(enum NotInjected {
    0 => Interrupted, 1 => NoTarget { reason, waited }, 2 => Failed { actions }, 3 => PreviousFailed, 4 => LoadOver,
    5 => NotTriggered { occurred, needed }, 6 => NoAlarm { database_bytes }, 7 => SaleTooSlow { sold, needed }, 8 => QuorumAtRisk(value),
});

/// Why a target names no members, or no links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoTarget {
    /// There is no leader, which `leader` and `follower` need.
    NoLeader,
    /// The cluster has no such member.
    NoSuchMember(MemberIndex),
    /// The target names this member twice.
    NamedTwice(MemberIndex),
    /// This member is down.
    Down(MemberIndex),
    /// No member is left.
    NoneLeft,
    /// A cluster of this size has no such members.
    TooSmall { role: TargetRole, size: u8 },
    /// Too few members are up.
    TooFewUp { role: TargetRole, needed: u8, up: u8 },
    /// A cluster of this size has no such link.
    NoSuchLink,
    /// The leader has never changed.
    NoFormerLeader,
}

recorded!(enum NoTarget {
    0 => NoLeader, 1 => NoSuchMember(value), 2 => NamedTwice(value), 3 => Down(value), 4 => NoneLeft, 5 => TooSmall { role, size },
    6 => TooFewUp { role, needed, up }, 7 => NoSuchLink, 8 => NoFormerLeader,
});

/// What is missing after a fault was healed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotRecovered {
    /// An action of the healing failed.
    HealingFailed,
    /// Members were not healthy in time.
    Unhealthy { missing: Vec<HealthGap>, waited: Nanos },
    /// The members' health was no longer sampled.
    NotSampled,
    /// The cluster version did not become what it was to become. What is missing is the version that a member reports, or why etcd refused.
    ClusterVersion { missing: String, waited: Nanos },
}

recorded!(enum NotRecovered {
    0 => HealingFailed, 1 => Unhealthy { missing, waited }, 2 => NotSampled, 3 => ClusterVersion { missing, waited },
});

/// Why a cluster, or a member, is not healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthGap {
    /// No quorum has a leader: this is what each member reports.
    NoLeader { members: Vec<(MemberIndex, ReportedLeader)> },
    /// The cluster has no such member.
    NoSuchMember(MemberIndex),
    /// The member has not responded yet.
    NoResponseYet(MemberIndex),
    /// The member does not respond.
    Silent(MemberIndex),
    /// The member does not follow the leader.
    NotFollowing { member: MemberIndex, leader: Leadership },
}

recorded!(enum HealthGap {
    0 => NoLeader { members }, 1 => NoSuchMember(value), 2 => NoResponseYet(value), 3 => Silent(value),
    4 => NotFollowing { member, leader },
});

/// The leader that a member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportedLeader {
    /// It knows no leader in this term.
    None { term: u64 },
    /// It follows this leader.
    Member(Leadership),
    /// A member that has not reported its id yet.
    Unknown { member_id: u64, term: u64 },
    /// It does not respond.
    Silent,
    /// It has not responded yet.
    NoResponseYet,
}

recorded!(enum ReportedLeader {
    0 => None { term }, 1 => Member(value), 2 => Unknown { member_id, term }, 3 => Silent, 4 => NoResponseYet,
});
