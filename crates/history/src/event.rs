//! The events that make up the history. Every producer in a run writes to this one stream, and files, statistics, views and checks read it.
//!
//! Events are encoded in CBOR: a struct as an array, and an enum as the number of its variant with an array (see the module `coding`).
//! Adding an optional field is compatible, unless the field contains key-values, because those are counted. Any other change needs a new
//! format version: see
//! [`run_info::FORMAT_VERSION`](crate::run_info::FORMAT_VERSION).

use serde::{Deserialize, Serialize};

use crate::annotation::{CancelPlaced, OrderClosed, OrderPlaced, QueryClosed};
use crate::audit::{Admissions, AuditClosed, AuditPage};
use crate::call::{Invoke, Return};
use crate::coding::{is_default, recorded};
use crate::driver::{DriverLost, DriverSample, Paused};
pub use crate::fault::{FaultEvent, FaultStage};
use crate::impact::Impact;
pub use crate::invalid::Invalid;
pub use crate::member::{MemberChange, MemberEvent};
use crate::metrics::{HostSample, MetricsSample};
use crate::outage_probe::OutageProbe;
use crate::probe::ProbeAttempt;
use crate::program::ProgramEvent;
use crate::protocol::ProtocolEvent;
use crate::shortage::Shortage;
use crate::snapshot::SnapshotPage;
use crate::watch::{ProgressRequested, StreamProgress, WatchBatch, WatchClosed, WatchOpened};
use crate::web_shop::WebShopEvent;
use crate::{MemberIndex, Nanos, Revision};

/// Something that happened in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Phase(PhaseBegan),
    OrderPlaced(OrderPlaced),
    OrderClosed(OrderClosed),
    QueryClosed(QueryClosed),
    /// A request is about to be sent.
    Invoke(Invoke),
    /// A request ended.
    Return(Return),
    /// A watch is about to be requested.
    WatchOpened(WatchOpened),
    /// A watch received a message.
    WatchBatch(WatchBatch),
    /// A watch ended on our side.
    WatchClosed(WatchClosed),
    /// Progress was requested on a stream of watches.
    ProgressRequested(ProgressRequested),
    /// A stream of watches received a progress notification.
    StreamProgress(StreamProgress),
    /// Something happened to a fault.
    Fault(FaultEvent),
    /// Something happened to a member's process.
    Member(MemberEvent),
    Sample(MemberSample),
    /// How the load went in the last second.
    Load(LoadSample),
    /// The closed-loop rate that shares of a rate refer to.
    Calibrated(Calibrated),
    /// A page of a member's content.
    AuditPage(AuditPage),
    /// The end of the audit of one member.
    AuditClosed(AuditClosed),
    /// A worker ended cleanly; everything it sent is in the record.
    WorkerClosed(WorkerClosed),
    /// The run could not go on as planned, through no fault of etcd: the run is invalid.
    Invalid(Invalid),
    /// The last event of a run that ended by itself or by Ctrl-C.
    Ended(Ended),
    /// A buyer began to cancel an order.
    CancelPlaced(CancelPlaced),
    /// A member's own metrics.
    Metrics(MetricsSample),
    /// How busy this machine and ticketcd itself are.
    Host(HostSample),
    /// A member no longer accepted the tokens of clients, and they authenticated again.
    TokensRenewed(TokensRenewed),
    /// A part of the keys of the snapshot that the cluster began with.
    SnapshotPage(SnapshotPage),
    /// A step of the search for the highest rate ended.
    RateStep(RateStep),
    DriverSample(DriverSample),
    DriverLost(DriverLost),
    /// An observation of the user's program, which generates the load.
    Program(ProgramEvent),
    /// A member sent a Raft message or synced its WAL.
    Protocol(ProtocolEvent),
    Probe(ProbeAttempt),
    /// The run has cleaned up on an existing cluster.
    Impact(Box<Impact>),
    /// The members' users, roles and alarms were read.
    Admissions(Admissions),
    /// An observation of the web shop that the buyers order from.
    WebShop(Box<WebShopEvent>),
    Paused(Paused),
    Connecting(Connecting),
    Interrupted(Interrupted),
    OutageProbe(OutageProbe),
}

recorded!(enum Event {
    0 => Phase(value), 1 => OrderPlaced(value), 2 => OrderClosed(value), 3 => QueryClosed(value), 4 => Invoke(value), 5 => Return(value),
    6 => WatchOpened(value), 7 => WatchBatch(value), 8 => WatchClosed(value), 9 => ProgressRequested(value), 10 => StreamProgress(value),
    11 => Fault(value), 12 => Member(value), 13 => Sample(value), 14 => Load(value), 15 => Calibrated(value), 16 => AuditPage(value),
    17 => AuditClosed(value), 18 => WorkerClosed(value), 19 => Invalid(value), 20 => Ended(value), 21 => CancelPlaced(value),
    22 => Metrics(value), 23 => Host(value), 24 => TokensRenewed(value), 25 => SnapshotPage(value), 26 => RateStep(value),
    27 => DriverSample(value), 28 => DriverLost(value),
    30 => Program(value), 31 => Protocol(value), 32 => Probe(value), 33 => Impact(value), 34 => Admissions(value), 35 => WebShop(value),
    36 => Paused(value), 37 => Connecting(value), 38 => Interrupted(value), 39 => OutageProbe(value),
});

impl Event {
    /// The event as one line of JSON. This is compiled here, because the program's own package is optimised for size, and encoding would
    /// take three times as long there.
    pub fn to_json(&self) -> serde_json::Result<String> {
        serde_json::to_string(self)
    }

    /// The restore that this event announces, if it announces one.
    pub fn restore(&self) -> Option<crate::restore::Restore> {
        match self {
            Self::Fault(FaultEvent { stage: FaultStage::Effect(crate::fault::FaultEffect::Restored(restore)), .. }) => Some(*restore),
            _ => None,
        }
    }

    /// The time by which this event is ordered among the events of several processes. `None` if it is not ordered by time.
    pub fn time(&self) -> Option<Nanos> {
        Some(match self {
            Self::Invoke(Invoke { sent, .. })
            | Self::OrderPlaced(OrderPlaced { sent, .. })
            | Self::CancelPlaced(CancelPlaced { sent, .. }) => *sent,
            Self::Return(Return { done, .. })
            | Self::OrderClosed(OrderClosed { done, .. })
            | Self::OutageProbe(OutageProbe { done, .. })
            | Self::QueryClosed(QueryClosed { done, .. }) => *done,
            Self::WatchOpened(WatchOpened { at, .. })
            | Self::WatchBatch(WatchBatch { at, .. })
            | Self::WatchClosed(WatchClosed { at, .. })
            | Self::ProgressRequested(ProgressRequested { at, .. })
            | Self::StreamProgress(StreamProgress { at, .. })
            | Self::TokensRenewed(TokensRenewed { at, .. })
            | Self::Phase(PhaseBegan { at, .. })
            | Self::Fault(FaultEvent { at, .. })
            | Self::Member(MemberEvent { at, .. })
            | Self::Protocol(ProtocolEvent { at, .. })
            | Self::Probe(ProbeAttempt { at, .. })
            | Self::Sample(MemberSample { at, .. })
            | Self::Load(LoadSample { at, .. })
            | Self::Calibrated(Calibrated { at, .. })
            | Self::Paused(Paused { until: at, .. })
            | Self::Interrupted(Interrupted { at })
            | Self::AuditClosed(AuditClosed { at, .. })
            | Self::Invalid(Invalid { at, .. })
            | Self::Ended(Ended { at, .. }) => *at,
            _ => return None,
        })
    }
}

/// An event is moved several times before it is checked, and up to this size the compiler moves it without a function call. Large and
/// rare payloads are therefore boxed.
const _: () = assert!(size_of::<Event>() <= 128);

/// A process has made progress in opening the connections of its clients, before the load. Each event counts only what is new, so add
/// up all events to get the total for the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connecting {
    pub requested: u32,
    /// With a user, a connection counts once it has logged in.
    pub opened: u32,
    /// How long this process has been opening connections so far.
    pub took: Nanos,
}

recorded!(Connecting { requested, opened, took });

/// A phase of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The dataset is written.
    Seed,
    /// The closed-loop rate is measured.
    Calibration,
    /// Load that is not counted.
    WarmUp,
    /// Load.
    #[serde(rename = "steady")]
    Measurement,
    /// After the last fault was healed, still under load.
    Recovery,
    /// No new load; everything healed; requests in flight end.
    Drain,
    /// Every member is audited.
    Audit,
    /// The load is over: no operation begins, and those in flight end. It comes before the drain.
    LoadOver,
}

recorded!(number Phase { 0 => Seed, 1 => Calibration, 2 => WarmUp, 3 => Measurement, 4 => Recovery, 5 => Drain, 6 => Audit, 7 => LoadOver });

/// A phase began; the one before it ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PhaseBegan {
    pub at: Nanos,
    pub phase: Phase,
}

recorded!(PhaseBegan { at, phase });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSample {
    pub member: MemberIndex,
    /// When the member responded, or when the sampler gave up on it.
    pub at: Nanos,
    /// Its response; `None` when it did not respond.
    pub status: Option<MemberStatus>,
    /// How long it took to respond; 0 in records of earlier builds of the tool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub took: Nanos,
}

recorded!(MemberSample { member, at; status, took });

/// The status that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub member_id: u64,
    /// The id of the leader it follows; 0 for none.
    pub leader_id: u64,
    /// The term of the last entry that it applied. Just after an election, that is still the term of the previous leader.
    pub raft_term: u64,
    /// The last raft entry it applied.
    pub applied_index: u64,
    /// The revision of its key space.
    pub revision: Revision,
    /// Size of its database file, bytes.
    pub database_bytes: i64,
    /// Alarms and other complaints.
    pub errors: Box<[String]>,
    /// Its versions. Records of earlier builds of the tool lack them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<Box<MemberVersions>>,
    /// The term in which `leader_id` leads, read together with it from the member's Raft state. 0 where the member does not
    /// publish that state, and in records of earlier builds of the tool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leader_term: u64,
    /// The part of its database file that is not free, in bytes; 0 in records of earlier builds of the tool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub database_in_use_bytes: i64,
    /// Whether it takes itself for a learner. False where the status does not say, and in records of earlier builds of the tool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_learner: bool,
}

recorded!(MemberStatus {
    member_id, leader_id, raft_term, applied_index, revision, database_bytes, errors;
    versions, leader_term, database_in_use_bytes, is_learner
});

impl MemberStatus {
    /// The leader's term. If the member doesn't publish it, this falls back to the term of the last applied entry.
    pub fn term(&self) -> u64 {
        if self.leader_term == 0 { self.raft_term } else { self.leader_term }
    }

    /// Whether this status comes from a store without Raft. An etcd member always has an id, even while it has no leader.
    pub fn lacks_raft(&self) -> bool {
        self.member_id == 0 && self.leader_id == 0 && self.raft_term == 0
    }

    /// The version of etcd that the member runs, if it was recorded.
    pub fn version(&self) -> Option<&str> {
        self.versions.as_ref().map(|versions| versions.etcd.as_str())
    }
}

/// The versions that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberVersions {
    /// The version of etcd that the member runs, such as `3.6.17`.
    pub etcd: String,
    /// The version of its database's format, such as `3.6.0`. From etcd 3.6 on; it follows the version of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,
    /// The target version while the cluster is being downgraded, such as `3.5.0`. From etcd 3.6 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade_target: Option<String>,
}

recorded!(MemberVersions { etcd; storage, downgrade_target });

/// How the load went since the last sample.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadSample {
    pub at: Nanos,
    /// Operations that were due.
    pub offered: u64,
    pub started: u64,
    /// Operations that were due but not started: every buyer was busy.
    pub shed: u64,
    pub in_flight: u32,
    /// Nanoseconds that producers waited because the recorder was behind. During that time, ticketcd itself limited the load.
    pub recorder_wait: Nanos,
    /// Operations that were due while every buyer was busy, and were started later.
    #[serde(default)]
    pub waited_for_buyer: u64,
    /// Shed operations whose waits have ended. An earlier sample may have counted them. Records of earlier builds have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shed_operations: Vec<ShedOperation>,
}

recorded!(LoadSample { at, offered, started, shed, in_flight, recorder_wait; waited_for_buyer, shed_operations });

/// An operation that was never started, because every client was busy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShedOperation {
    pub due: Nanos,
    /// How long it took from then until a client was free again.
    pub waited: Nanos,
}

recorded!(ShedOperation { due, waited });

/// The closed-loop rate that shares of a rate refer to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calibrated {
    pub at: Nanos,
    /// Operations per second, times 1000.
    pub millihertz: u64,
}

recorded!(Calibrated { at, millihertz });

/// A period in which the load had a single rate. The counts cover the operations that began within the period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateStep {
    pub from: Nanos,
    pub until: Nanos,
    /// Operations per second, times 1000.
    pub millihertz: u64,
    /// Operations that were due.
    pub offered: u64,
    /// Operations that were due but not started: every buyer was busy.
    pub shed: u64,
    pub started: u64,
    /// Operations that ended with a response.
    #[serde(rename = "answered")]
    pub responded: u64,
}

recorded!(RateStep { from, until, millihertz, offered, shed, started, responded });

/// Clients authenticated again, because their tokens had expired or were revoked. The rejected requests were sent again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokensRenewed {
    /// The tokens were renewed at or before this time.
    pub at: Nanos,
    pub member: MemberIndex,
    pub tokens: u32,
}

recorded!(TokensRenewed { at, member, tokens });

/// A worker ended cleanly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerClosed {
    pub worker: u32,
    /// The sequence number of its last call; 0 when it made none.
    pub last_sequence: u32,
}

recorded!(WorkerClosed { worker, last_sequence });

/// The user has pressed Ctrl-C. From this event on, buyers neither retry nor resend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interrupted {
    pub at: Nanos,
}

recorded!(Interrupted { at });

/// The run is over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    pub at: Nanos,
    /// Whether it was interrupted by Ctrl-C.
    pub interrupted: bool,
    /// Why the load ended before its time, if the program stopped it to protect the cluster or the verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<LoadStopped>,
}

recorded!(Ended { at, interrupted; stopped });

impl Ended {
    /// Whether the run had to hurry to its end, because of Ctrl-C or a shortage.
    pub fn is_cut_short(&self) -> bool {
        self.interrupted || matches!(self.stopped, Some(LoadStopped::Shortage(_)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadStopped {
    /// The database of a member came near the size at which etcd rejects writes.
    NearQuota {
        /// None if the run did not use that member, as with a learner.
        member: Option<MemberIndex>,
        database_bytes: u64,
        quota_bytes: u64,
        /// The name in the cluster of a member that the run did not use.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        name: Option<String>,
    },
    /// More load would have left too little for the audit and the checks.
    Shortage(Shortage),
    /// A sale that was to sell out had made no progress for this long, although no fault was active.
    Stalled { waited: Nanos },
}

recorded!(enum LoadStopped { 0 => NearQuota { member, database_bytes, quota_bytes; name }, 1 => Shortage(value), 2 => Stalled { waited } });
