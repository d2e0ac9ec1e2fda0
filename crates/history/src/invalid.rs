//! Why a run could not go on as planned, as data.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::fault::HealthGap;
use crate::member::ProcessExit;
use crate::{MemberIndex, Nanos};

/// The run could not go on as planned, through no fault of etcd: the run is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invalid {
    pub at: Nanos,
    pub reason: InvalidReason,
}

recorded!(Invalid { at, reason });

/// Why a run could not go on as planned. A `detail` is what the operating system or another program reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InvalidReason {
    /// The cluster never became healthy.
    NeverHealthy(NeverHealthy),
    /// It was interrupted before the cluster was healthy.
    InterruptedBeforeHealthy,
    /// The record could not be kept.
    NotRecorded,
    /// A step of the run failed.
    StepFailed { step: RunStep, detail: String },
    /// A fault was not completed, because of an internal error.
    FaultAborted { detail: String },
    /// The process that responds on a member's socket is none of those that were started for the member: no fault can reach it.
    ForeignProcess { member: MemberIndex, pid: u32 },
    /// A member's container was removed, by someone else, while the run used it.
    ContainerRemoved { member: MemberIndex, container: String },
    /// A fault touched nothing. Only older histories have this: newer ones have an [`Assessment`](crate::fault::Assessment) of each fault.
    FaultWithoutEffect { fault: u32, kind: String },
    /// The program sent no request with which the load begins: any, or with `key` a put of a key with that prefix.
    ProgramIdle { key: String },
    /// A pod of the run was evicted, deleted or could not be reached. `role` is as in [`PodInfo`](crate::run_info::PodInfo).
    PodLost { role: String, detail: String },
    /// The program's load never began, and the proxy had closed connections of another user.
    ProgramOfOtherUser,
    /// The load was extended as far as it may be, and still completed fewer operations than its scenario demands.
    TooFewOperations { completed: u64, minimum: u64 },
}

recorded!(enum InvalidReason {
    0 => NeverHealthy(value), 1 => InterruptedBeforeHealthy, 2 => NotRecorded, 3 => StepFailed { step, detail },
    4 => FaultAborted { detail }, 5 => ForeignProcess { member, pid }, 6 => ContainerRemoved { member, container },
    7 => FaultWithoutEffect { fault, kind }, 8 => PodLost { role, detail }, 9 => TooFewOperations { completed, minimum },
    40 => ProgramIdle { key }, 41 => ProgramOfOtherUser,
});

/// Why a cluster never became healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NeverHealthy {
    Exited {
        member: MemberIndex,
        exit: ProcessExit,
        /// The reason that its log gives.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// A member did not report itself healthy.
    Unhealthy {
        member: MemberIndex,
        waited: Nanos,
        /// The reason that its log gives.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// Members did not follow one leader.
    Gaps { missing: Vec<HealthGap>, waited: Nanos },
    /// A member's health could not be requested.
    NotAsked { detail: String },
}

recorded!(enum NeverHealthy {
    0 => Exited { member, exit; reason }, 1 => Unhealthy { member, waited; reason }, 2 => Gaps { missing, waited },
    3 => NotAsked { detail },
});

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunStep {
    Start,
    Connect,
    Describe,
    /// Writing and verifying the dataset.
    Seed,
    /// Preparing the stock for the strategy.
    PrepareStock,
    /// Measuring the closed-loop rate.
    Calibrate,
    Load,
    /// Restarting members for the audit.
    Restart,
    /// Reading the keys of the snapshot that the cluster began with.
    ReadSnapshot,
    /// Starting the user's program and its proxy.
    StartProgram,
    /// Adding the other members to the first one.
    Grow,
    /// Creating a web shop's events, and placing the trial order.
    OpenSale,
}

recorded!(number RunStep {
    0 => Start, 1 => Connect, 2 => Describe, 3 => Seed, 4 => PrepareStock, 5 => Calibrate, 6 => Load, 7 => Restart, 8 => ReadSnapshot,
    9 => Grow, 10 => OpenSale, 40 => StartProgram,
});
