//! `run.json`: what a run directory is the record of.

use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::driver::DriverInfo;
use crate::left_out::LeftOutMember;
use crate::names::StrategyName;
use crate::program::ProgramInfo;
use crate::sources::{Author, Sources};
use crate::store::{CompatibleStore, Feature};
use crate::web_shop::WebShopInfo;

/// Version of the files that are written to a run directory. A reader refuses a newer one.
///
/// Version 3 has every key, value and key-value in full. Version 4 refers to key-values that their frame has in full already, version 5
/// to keys and values too, and compresses all frames together. Otherwise they are the same.
pub const FORMAT_VERSION: u32 = 5;

/// The oldest version that is read. Every later one stays readable.
pub const OLDEST_FORMAT_VERSION: u32 = 3;

/// The content of `run.json`, written before the load begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunInfo {
    /// [`FORMAT_VERSION`] of the writer.
    pub format_version: u32,
    pub scenario: String,
    /// SHA-256 of the resolved scenario, hexadecimal.
    pub scenario_sha256: String,
    pub seed: u64,
    /// The tag that begins every order id of this run.
    pub run_tag: String,
    /// The prefix of the shop's keys; may be empty.
    pub prefix: String,
    /// The purchase strategy, or the name of another workload than the shop.
    pub strategy: StrategyName,
    /// What the load did.
    #[serde(default)]
    pub workload: WorkloadKind,
    /// Where the stock is kept.
    pub layout: StockLayout,
    /// Set if the shop takes tickets from the stock before it records their sale: how long such a reservation may last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation_nanos: Option<Nanos>,
    /// How many processes of a purchase script served the buyers. Earlier versions did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script_copies: Option<u32>,
    /// When the run began, RFC 3339.
    pub started: String,
    /// Version of the tool that wrote this.
    pub tool_version: String,
    /// How that tool was built. Earlier versions did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool_profile: Option<Profile>,
    pub etcd: EtcdInfo,
    /// The members, in the order of their indices.
    pub members: Vec<MemberInfo>,
    /// The other members of an existing cluster. Earlier versions did not record them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out_members: Vec<LeftOutMember>,
    /// What the record can show, because of where the run took place.
    pub testbed: TestbedInfo,
    pub host: HostInfo,
    /// The verdict the scenario expects, as in `--expect`.
    pub expect: Option<String>,
    /// Set where a user's program made the load, through the recording proxy. What it sent past the proxy is not in the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<ProgramInfo>,
    /// The processes that ran the load; none where the run's own process did.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drivers: Vec<DriverInfo>,
    /// Where its parts ran, on Kubernetes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<PodInfo>,
    /// What was taken out of the scenario before the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<Skipped>,
    /// Set if the load was a crowd of fans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crowd: Option<CrowdInfo>,
    /// Whether ticketcd was to hold purchases back for its faults. Earlier versions did not record it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
    /// Whether the probe was to measure the outages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_outage_probe: bool,
}

/// A crowd of fans.
///
/// A fan's number is the `buyer` of its orders, and each of its orders is `due` at its arrival. It has more than one order only if it was
/// told "sold out" and then tried other tickets. The shop finishes an order even if its fan has left, so an order can end after the fan's
/// patience, with any outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct CrowdInfo {
    pub fans: u32,
    /// The time within which all fans were to arrive.
    pub over_nanos: Nanos,
    /// How long after its arrival a fan leaves.
    pub patience_nanos: Nanos,
    /// How long a fan waits for the response to one request.
    pub timeout_nanos: Nanos,
}

/// A part of a scenario that was left out, because a flag or the key `optional` allowed that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    pub kind: RequestKind,
    pub name: String,
    /// A clause that can follow "because".
    pub reason: String,
}

/// What a scenario can ask a run to test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RequestKind {
    /// A fault or a maintenance step.
    Fault,
    /// An objective.
    Objective,
    /// An amount of load, or its housekeeping.
    Load,
}

/// A pod that took part in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct PodInfo {
    /// `coordinator`, or the name of a member or a driver: `m1`, `d1`.
    pub role: String,
    /// Its name in Kubernetes.
    pub name: String,
    /// The node that it ran on.
    pub node: String,
    /// The zone of that node, if it has one and the user may read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

impl PodInfo {
    pub const COORDINATOR: &str = "coordinator";

    pub fn is_member(&self) -> bool {
        self.role.starts_with('m')
    }
}

/// The traffic between pods that went through a link proxy in the coordinator for the whole run, instead of taking its direct way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Detours {
    /// The Raft traffic between the members.
    pub peers: bool,
    /// The requests of the drivers.
    pub clients: bool,
}

/// How ticketcd was built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    /// Cargo's profile `dev`: little of it is optimised.
    Dev,
    /// Optimised: Cargo's profile `release`, or `dist`, which inherits from it.
    Release,
}

impl Profile {
    /// That of this program.
    pub const CURRENT: Self = if cfg!(debug_assertions) { Self::Dev } else { Self::Release };

    pub fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Release => "release",
        }
    }
}

impl RunInfo {
    /// The evidence that this run has.
    pub fn sources(&self) -> Sources {
        self.program.as_ref().map_or_else(|| Sources::of_strategy(&self.strategy), |program| Sources::of_program(program.web_shop))
    }

    /// Whether a user's purchase script served the buyers.
    pub fn has_script(&self) -> bool {
        self.sources().author == Author::Script
    }

    /// `None` unless the buyers ordered from a user's web shop.
    pub fn web_shop(&self) -> Option<WebShopInfo> {
        self.sources().api
    }

    /// Whether others used the cluster too: then the record has only what happened under the prefix.
    pub fn is_shared(&self) -> bool {
        // A history without members was not recorded by a run.
        !self.testbed.owns_key_space && !self.members.is_empty()
    }

    /// Whether the record has every write to the keys of the run: to the whole key space, or on a cluster that others use too to those
    /// under the prefix.
    pub fn records_every_write(&self) -> bool {
        self.testbed.records_every_write() || self.is_shared()
    }
}

/// What a load does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkloadKind {
    /// It sells tickets: the promises of the shop apply.
    #[default]
    Shop,
    /// It writes and reads plain keys.
    Kv,
    /// It does what the storage of a Kubernetes API server does.
    Kubernetes,
    /// It sends every kind of request of the KV, watch and lease services.
    Api,
    /// It is a user's program, without the shop's dataset.
    Program,
    /// It is a later workload. [`RunInfo::strategy`] has its name.
    #[serde(other)]
    Other,
}

impl WorkloadKind {
    /// The kind of the workload with this name in a scenario.
    pub fn named(name: &str) -> Self {
        match name {
            "shop" => Self::Shop,
            "kv" => Self::Kv,
            "kubernetes" => Self::Kubernetes,
            "api" => Self::Api,
            _ => Self::Other,
        }
    }
}

/// Where the stock of a ticket is kept; it defines what "available" means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StockLayout {
    /// In the ticket's `current_quantity`.
    #[default]
    Plain,
    /// Spread over shard keys.
    Sharded,
    /// Partly in holds.
    Held,
    /// In the ticket's `current_quantity`, less a key for each seat that is taken.
    Seated,
}

/// [`EtcdInfo::path`] of a synthetic run.
pub const SYNTHETIC: &str = "synthetic";

/// An etcd build.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct EtcdInfo {
    /// `3.5.30`
    pub version: String,
    /// Commit it was built from, as it reports.
    pub git_sha: String,
    /// Go version it was built with, as it reports.
    pub go_version: String,
    /// SHA-256 of the binary, hexadecimal; empty for a cluster we did not start.
    pub sha256: String,
    /// Where the binary is; empty for a cluster we did not start.
    pub path: String,
    /// A known bug that makes this build unfit for use, if there is one.
    pub known_bad: Option<String>,
    /// Set where it is not etcd, but a store that speaks its API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatible: Option<CompatibleStore>,
}

impl EtcdInfo {
    /// The release of etcd that it is; none for a store that only reports one.
    pub fn release(&self) -> Option<&str> {
        self.compatible.is_none().then_some(&self.version)
    }

    pub fn supports(&self, feature: Feature) -> bool {
        self.compatible.as_ref().is_none_or(|store| !store.lacks.contains(&feature))
    }
}

/// What the record can show, because of where the run took place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestbedInfo {
    /// Whether the whole key space belongs to the run: nobody else wrote to the cluster.
    pub owns_key_space: bool,
    /// Whether the collectors began at revision 1.
    pub collects_from_first_revision: bool,
    /// Whether every member was restarted for a second audit.
    pub restarts_for_audit: bool,
    /// Whether the members ran on the machine of the load, so that they shared its processors.
    pub members_on_this_host: bool,
    /// Whether every compaction is a recorded request: the members do not compact by themselves, and have no other client. Runs of
    /// earlier versions do not state it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub records_every_compaction: bool,
    /// Whether the members' Raft messages were to be recorded (`cluster.record_protocol`). Runs of earlier versions do not state it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub records_protocol: bool,
    /// Whether the cluster began with one member, and the others joined before the first phase (`cluster.grows`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grew: bool,
    /// Set where several members responded at one address, so that a request could not be sent to a certain one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// Set where the members began with a user's data. Runs of earlier versions do not state it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
    /// Set where the links between members had lasting latency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_round_trip: Option<RoundTrips>,
    #[serde(default, skip_serializing_if = "crate::coding::is_default")]
    pub detours: Detours,
    /// The settings of automatic compaction, if the members were started with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_compaction: Option<Retention>,
    /// Present if the members were started with lease checkpoints that are saved to disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_checkpoints: Option<LeaseCheckpoints>,
}

/// How much history an automatic compaction keeps: `--auto-compaction-retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retention {
    PeriodNanos(Nanos),
    Revisions(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseCheckpoints {
    /// A new leader adds this to the time that a checkpoint leaves.
    pub election_timeout_nanos: Nanos,
}

/// The range of the round-trip times that were added between members for the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct RoundTrips {
    /// Between the two closest members, in nanoseconds.
    pub shortest_ns: u64,
    /// Between the two most distant members, in nanoseconds.
    pub longest_ns: u64,
}

impl std::fmt::Display for RoundTrips {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [shortest, longest] = [self.shortest_ns, self.longest_ns].map(crate::quantity::duration);
        if shortest == longest {
            write!(formatter, "{longest} round trip")
        } else {
            write!(formatter, "{shortest} to {longest} round trip")
        }
    }
}

/// The snapshot or the data directory that members began with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// Whether it came with its WAL, so that the blockers of an upgrade could be looked for.
    pub has_wal: bool,
    /// Whether it had the alarm NOSPACE, which was disarmed.
    pub had_space_alarm: bool,
    /// Whether it had the alarm CORRUPT, which was disarmed.
    pub had_corruption_alarm: bool,
    /// Whether it demands a user, so that the run added one.
    pub has_authentication: bool,
}

/// What was between a run and the members of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Gateway {
    /// A load balancer or a Kubernetes service: each connection leads to a member of its choice.
    Balancer,
    /// etcd's own `grpc-proxy`: it serves serializable reads from a cache, with the headers that the responses had when they were new.
    Proxy,
}

impl TestbedInfo {
    /// The testbed of a cluster that a run started for itself on this machine.
    pub const OWN: Self = Self {
        owns_key_space: true,
        collects_from_first_revision: true,
        restarts_for_audit: true,
        members_on_this_host: true,
        records_every_compaction: false,
        records_protocol: false,
        grew: false,
        gateway: None,
        restored: None,
        peer_round_trip: None,
        detours: Detours { peers: false, clients: false },
        auto_compaction: None,
        lease_checkpoints: None,
    };

    /// Whether the record has every write to the cluster, so that a write that is not in it did not happen.
    pub fn records_every_write(&self) -> bool {
        self.owns_key_space && self.collects_from_first_revision
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// `m1`, …
    pub name: String,
    pub member_id: u64,
    /// Where clients reach it.
    pub endpoint: String,
    /// Its log, relative to the run directory; none for a cluster we did not start.
    pub log: Option<String>,
}

/// The machine a run was made on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct HostInfo {
    /// Operating system and kernel; empty where they are not known.
    pub system: String,
    /// Processors; 0 where the number is not known.
    pub processors: u32,
    /// Memory, MiB; 0 where it is not known.
    pub memory_mib: u64,
}
