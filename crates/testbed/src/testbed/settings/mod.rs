//! The settings of the testbed in a scenario.

pub(super) mod external;
pub(super) mod hooks;
mod jwt;
mod kubernetes;
mod latency;
pub(super) mod pod;
mod upkeep;

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_client::etcd::probe::Limits;
use ticketcd_history::quantity::counted;

pub use external::{External, Maintenance};
pub use jwt::JwtMethod;
pub use kubernetes::{Domain, Kubernetes, SecretKeys};
pub use latency::PeerLink;

use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::units::{Span, Target};

use super::capabilities::Capabilities;
use crate::release::flags::{RENAMED_IN, translate};

/// The default of `--max-request-bytes`.
const REQUEST_BYTES_OF_ETCD: usize = 3 << 19;

/// Flags that the harness sets: a second value would move a member out of its reach.
const OWN_FLAGS: [&str; 11] = [
    "name",
    "data-dir",
    "wal-dir",
    "listen-peer-urls",
    "listen-client-urls",
    // It would take /health and /metrics away from the client URL.
    "listen-client-http-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
];

/// Where the members of a cluster run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Backend {
    /// Processes on this machine.
    #[default]
    Local,
    /// Containers on this machine's Docker engine.
    Docker,
    /// An existing cluster.
    External,
    /// Pods or an existing cluster, with the load also running in pods.
    Kubernetes,
}

impl Backend {
    /// All of them, by their names.
    pub const ALL: [(&str, Self); 4] =
        [("local", Self::Local), ("docker", Self::Docker), ("external", Self::External), ("kubernetes", Self::Kubernetes)];
}

/// One value for all members, or a list with one value per member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected one value for all members, or a list with one value per member")]
#[schemars(rename = "PerMember")]
pub enum PerMember<T> {
    /// One value for all members.
    All(T),
    /// One value per member, in member order.
    Each(Vec<T>),
}

impl<T> PerMember<T> {
    pub fn named(&self) -> &[T] {
        match self {
            Self::All(one) => std::slice::from_ref(one),
            Self::Each(each) => each,
        }
    }

    /// That of the member at this position; `None` when the list is too short.
    pub fn of(&self, position: usize) -> Option<&T> {
        match self {
            Self::All(one) => Some(one),
            Self::Each(each) => each.get(position),
        }
    }

    /// What each is turned into, in the same shape.
    pub fn map<U>(&self, mut turn: impl FnMut(&T) -> U) -> PerMember<U> {
        match self {
            Self::All(one) => PerMember::All(turn(one)),
            Self::Each(each) => PerMember::Each(each.iter().map(turn).collect()),
        }
    }

    /// As [`Self::map`], for what may fail.
    pub fn try_map<U, E>(&self, mut turn: impl FnMut(&T) -> Result<U, E>) -> Result<PerMember<U>, E> {
        Ok(match self {
            Self::All(one) => PerMember::All(turn(one)?),
            Self::Each(each) => PerMember::Each(each.iter().map(turn).collect::<Result<_, _>>()?),
        })
    }
}

impl<T> From<T> for PerMember<T> {
    fn from(one: T) -> Self {
        Self::All(one)
    }
}

/// The cluster to test. ticketcd can start one for the run or use an existing one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Cluster {
    /// Where the members run.
    pub backend: Backend,
    /// Number of members, from 1 to 7. An even number tolerates no more failures than the odd number below it.
    pub members: u8,
    /// The etcd to run: an installed version or the path to a binary, or a list with one per member. The default is the newest known-good
    /// version available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd: Option<PerMember<String>>,
    /// Initial data for the members (`"local"` backend only): a file from `etcdctl snapshot save` or a copy of a stopped member's data
    /// directory, either plain or packed with gzip, zstd, zip or tar. The run writes under its own prefix, and verifies afterwards that the
    /// snapshot's keys are unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<PathBuf>,
    /// An image that contains etcd, for the `"docker"` and `"kubernetes"` backends. With Docker, the default is to build an image from the
    /// binary that `etcd` specifies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Memory limit per member in MiB (`"docker"` backend only). The kernel kills a member that exceeds it, and by default there is no
    /// limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 64, max = 1048576))]
    pub memory_mib: Option<u32>,
    /// An existing cluster to use, for the `"external"` and `"kubernetes"` backends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
    /// Settings for the run's pods, for the `"kubernetes"` backend.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<Kubernetes>,
    /// Make members accept only TLS clients that present a certificate (`"local"` backend only). The certificates are generated when the
    /// run starts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// Make members use TLS with each other, and require certificates from their peers (`"local"` backend only). ticketcd then cannot
    /// see their traffic, which rules out `record_protocol`, latency between members and partitions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub peer_tls: bool,
    /// Make members require a user and password (`"local"` backend only). Each run generates a new password.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub auth: bool,
    /// Make members issue JWT tokens instead of simple tokens. Requires `auth`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub jwt: bool,
    /// How members sign JWT tokens. Requires `jwt`. The default is `"HS256"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwt_method: Option<JwtMethod>,
    /// Start with one member, and add the others as learners and promote them before the load begins (`"local"` backend only). etcd waits
    /// for 5 s before it accepts the third member and each later one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub grows: bool,
    /// After the load, send every kind of valid request through every member for the `availability` check (`"local"` backend only). The
    /// requests include reads of old revisions, a compaction, a defragmentation, and changes to users and members. A member that a partition
    /// isolates is also asked for `/livez` and `/readyz`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub check_availability: bool,
    /// After the audit, send this many requests that are generated from etcd's protobuf schema, for the `availability` check (`"local"`
    /// backend only). They cover every method, with empty, huge and negative values, and can destroy the cluster. Requests that prepare or
    /// repeat them come on top.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000000))]
    pub generated_requests: Option<u32>,
    /// Enable etcd's own assertions (`ETCD_VERIFY=all`), so that a member panics when one fails. They slow etcd down, so leave them off
    /// when you measure performance.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assertions: bool,
    /// Record Raft messages and WAL syncs for the `raft` and `durability` checks (`"local"` backend only, and recording the WAL requires
    /// FUSE). Recording slows etcd down, so leave it off when you measure performance.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub record_protocol: bool,
    /// etcd's election timeout.
    pub election_timeout: Span,
    /// etcd's heartbeat interval.
    pub heartbeat_interval: Span,
    /// Extra etcd flags for every member, such as `--snapshot-count=1000`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub flags: Vec<String>,
    /// Round-trip time to add between every two members for the whole run, as in a cluster across sites. Each direction gets half of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_round_trip: Option<Span>,
    /// Pairs or sites of members that have a different round-trip time than `peer_round_trip`. If two entries contain the same pair, the
    /// later one applies.
    #[serde(rename = "link", skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<PeerLink>,
    /// The member that leads when the run begins, such as `"m1"`. The leadership is moved before the warm-up, so the move is not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<Target>,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            backend: Backend::default(),
            members: 3,
            etcd: None,
            snapshot: None,
            image: None,
            memory_mib: None,
            external: None,
            kubernetes: None,
            tls: false,
            peer_tls: false,
            auth: false,
            jwt: false,
            jwt_method: None,
            grows: false,
            check_availability: false,
            generated_requests: None,
            assertions: false,
            record_protocol: false,
            election_timeout: Span::milliseconds(1000),
            heartbeat_interval: Span::milliseconds(100),
            flags: Vec::new(),
            peer_round_trip: None,
            links: Vec::new(),
            leader: None,
        }
    }
}

/// Refuses the first of these settings of a cluster that is set.
fn refuse(settings: &[(&str, bool)], message: &str, help: &str) -> Checked {
    let Some((name, _)) = settings.iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    Err(Problem::new(format!("cluster.{name}"), message).help(help))
}

impl Cluster {
    /// Whether it exists already, so that the run starts no member.
    pub fn exists(&self) -> bool {
        self.backend == Backend::External || self.external.is_some() || self.selector().is_some()
    }

    /// Whether the run may delay the expiry of other clients' leases.
    pub fn allows_lease_backlog(&self) -> bool {
        self.external.as_ref().is_some_and(|external| external.allow.contains(&Maintenance::Leases))
    }

    /// The label selector of its pods, if it exists already on Kubernetes.
    pub fn selector(&self) -> Option<&str> {
        self.kubernetes.as_ref()?.selector.as_deref()
    }

    /// Whether faults may delete its pods.
    pub fn deletes_pods(&self) -> bool {
        self.external.as_ref().is_some_and(|external| external.allow.contains(&Maintenance::DeletePod))
    }

    /// What may be done to members that the run starts with these settings. The keys of a snapshot belong to somebody else.
    pub(super) fn own_capabilities(&self) -> Capabilities {
        let is_unsynced = |flag: &String| matches!(flag.as_str(), "--unsafe-no-fsync" | "--unsafe-no-fsync=true");
        let is_new = self.snapshot.is_none();
        Capabilities {
            syncs_writes: !self.flags.iter().any(is_unsynced),
            owns_key_space: is_new,
            collects_from_first_revision: is_new,
            restarts_for_audit: is_new,
            ..Capabilities::OF_OWN_MEMBERS
        }
    }

    /// The value of the last `--name=VALUE` among the flags that can be parsed.
    pub fn flag<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.flags_by_new_names().iter().rev().find_map(|flag| flag.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
    }

    /// The flags as etcd 3.6 and later call them.
    pub fn flags_by_new_names(&self) -> Vec<String> {
        translate(&self.flags, &RENAMED_IN)
    }

    /// Operations that the members accept in one transaction: etcd's own limit, or that of the last `--max-txn-ops` among the flags.
    pub fn txn_operations_max(&self) -> u32 {
        self.flag("--max-txn-ops").unwrap_or(limits::TXN_OPERATIONS_OF_ETCD)
    }

    /// The members' database quota: etcd's default of 2 GiB, unless the last `--quota-backend-bytes` sets another one or disables it.
    pub fn quota_bytes(&self) -> u64 {
        let quota = self.flag::<i64>("--quota-backend-bytes");
        quota.filter(|quota| *quota != 0).map_or(2 << 30, |quota| quota.try_into().unwrap_or(u64::MAX))
    }

    /// What the members accept, which decides what a valid request is.
    pub fn limits(&self) -> Limits {
        Limits {
            request_bytes: self.flag("--max-request-bytes").unwrap_or(REQUEST_BYTES_OF_ETCD),
            txn_operations: self.txn_operations_max() as usize,
            accepts_learners: self.flag::<u32>("--max-learners") != Some(0),
            has_gateway: self.flag("--enable-grpc-gateway").unwrap_or(false),
            has_v2_api: self.switch("--enable-v2") == Some(true),
            compaction_sleep: self.flag("--compaction-sleep-interval").unwrap_or(Span::milliseconds(10)).0,
            // etcd uses its default instead of a cost that bcrypt does not support.
            bcrypt_cost: self.flag("--bcrypt-cost").filter(|cost| (4..=31).contains(cost)).unwrap_or(10),
        }
    }

    /// The election timeout that the members run with, because a flag overrides the setting.
    pub fn effective_election_timeout(&self) -> Span {
        self.flag::<u32>("--election-timeout").map_or(self.election_timeout, |timeout| Span::milliseconds(timeout.into()))
    }

    /// The environment variables of a member.
    pub(super) fn variables(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        self.assertions.then_some(("ETCD_VERIFY", "all")).into_iter()
    }

    /// What is allowed but probably not intended about the number of members and the election timeout.
    pub fn advice(&self) -> Option<String> {
        let members = self.members;
        // On an existing cluster, the number only says how many members the run uses.
        let even = (members.is_multiple_of(2) && !self.exists()).then(|| {
            format!("{members} members tolerate no more failures than {}; set cluster.members to an odd number.", members.saturating_sub(1))
        });
        even.into_iter().chain(self.latency_advice()).reduce(|first, second| format!("{first} {second}"))
    }

    /// Whether every member has an etcd.
    fn check_etcd(&self) -> Checked {
        let Some(etcd) = &self.etcd else { return Ok(()) };
        let is_each = matches!(etcd, PerMember::Each(_));
        let count = etcd.named().len();
        if is_each && count != usize::from(self.members) {
            let message = format!("names {} for {}", counted(count as u64, "build"), counted(self.members.into(), "member"));
            return Err(Problem::new("cluster.etcd", message).help("specify one for each member, or one for all: etcd = \"3.6.17\""));
        }
        if let Some(index) = etcd.named().iter().position(|etcd| etcd.trim().is_empty()) {
            let path = if is_each { format!("cluster.etcd.{index}") } else { "cluster.etcd".to_owned() };
            return Err(Problem::new(path, "is empty").help("specify a version such as \"3.5.30\", or the path of a binary"));
        }
        if is_each && self.backend == Backend::Docker {
            return Err(Problem::new("cluster.etcd", "lists an etcd for each member, but all containers use the same image")
                .help("specify one etcd for all members, or use the backend \"local\""));
        }
        Ok(())
    }

    /// Whether an existing cluster is named exactly where one is used.
    fn check_external(&self) -> Checked {
        if self.exists() && matches!(self.backend, Backend::External | Backend::Kubernetes) {
            let started_with = [
                ("etcd", self.etcd.is_some()),
                ("image", self.image.is_some()),
                ("flags", !self.flags.is_empty()),
                ("assertions", self.assertions),
            ];
            refuse(&started_with, "is for members that the run starts, but this is an existing cluster", "omit it")?;
        }
        match (&self.external, self.backend) {
            (None, Backend::Local | Backend::Docker | Backend::Kubernetes) => Ok(()),
            (Some(external), Backend::Kubernetes) if self.selector().is_some() => {
                let endpoints = [("external.endpoints", !external.endpoints.is_empty())];
                refuse(&endpoints, "and cluster.kubernetes.selector both specify a cluster", "leave one of them out")?;
                external.check_use()
            }
            (Some(external), Backend::External | Backend::Kubernetes) => {
                let deletes = [("external.allow", self.deletes_pods())];
                refuse(&deletes, "has \"delete-pod\", but no pods are selected", "select them with --selector instead of --endpoints")?;
                external.check(self.members)
            }
            (None, Backend::External) => Err(Problem::new("cluster.backend", "is \"external\", but no cluster is specified")
                .help("list its client URLs in cluster.external.endpoints, or pass them with --endpoints")),
            (Some(_), _) => Err(Problem::new("cluster.external", "specifies an existing cluster, but cluster.backend starts a new one")
                .help("set cluster.backend = \"external\"")),
        }
    }

    /// Whether nothing is named that pods do not have: files and commands of this machine.
    fn check_kubernetes(&self) -> Checked {
        if self.backend != Backend::Kubernetes {
            return refuse(
                &[("kubernetes", self.kubernetes.is_some())],
                "is for the backend \"kubernetes\" only",
                "add --backend kubernetes",
            );
        }
        refuse(&[("etcd", self.etcd.is_some())], "is a binary on this machine, but pods run an image", "pass an etcd image with --image")?;
        let external = self.external.clone().unwrap_or_default();
        let files = [
            ("external.cacert", external.cacert.is_some()),
            ("external.cert", external.cert.is_some()),
            ("external.password_file", external.password_file.is_some()),
        ];
        refuse(
            &files,
            "is a file on this machine, but the load runs in pods",
            "put it into a Secret, and pass the Secret's name with --secret",
        )?;
        let hooks = [("external.hooks", !external.hooks.is_empty())];
        refuse(&hooks, "are commands on this machine, but the load runs in pods", "use --selector and --allow delete-pod")?;
        let settings = self.kubernetes.clone().unwrap_or_default();
        let unused = [("kubernetes.secret", settings.secret.is_some() && !self.exists())];
        refuse(&unused, "is for an existing cluster", "select its pods with --selector")?;
        let of_members = [("kubernetes.members", !settings.members.is_default() && self.exists())];
        refuse(&of_members, "is for members that the run starts", "remove it, because an existing cluster stays where it is")?;
        let are_unknown = self.exists() && self.selector().is_none();
        let apart =
            [("kubernetes.one_member_per", settings.one_member_per.is_some()), ("kubernetes.separate_load", settings.separate_load)];
        let apart = apart.map(|(key, is_set)| (key, is_set && are_unknown));
        refuse(&apart, "needs to know the members' nodes", "select their pods with --selector instead of --endpoints")?;
        settings.check()
    }

    /// Whether the settings make sense.
    pub fn check(&self) -> Checked {
        let (least, most) = (*limits::MEMBERS.start(), *limits::MEMBERS.end());
        between("cluster.members", self.members.into(), least.into(), most.into())
            .map_err(|problem| problem.help("etcd recommends no more than 7; 3 tolerate the failure of one, and 5 of two"))?;
        refuse(
            &[("generated_requests", self.generated_requests.is_some() && self.exists())],
            "would delete the keys of an existing cluster, and can destroy it",
            "let ticketcd start a cluster for this run",
        )?;
        self.check_etcd()?;
        self.check_kubernetes()?;
        if self.backend == Backend::Kubernetes {
            refuse(&[("memory_mib", self.memory_mib.is_some())], "is for Docker", "set cluster.kubernetes.member_memory instead")?;
        } else if self.backend != Backend::Docker {
            let of_containers = [("image", self.image.is_some()), ("memory_mib", self.memory_mib.is_some())];
            refuse(&of_containers, "is for containers only", "add cluster.backend = \"docker\"")?;
        }
        if let Some(image) = &self.image {
            if image.trim().is_empty() {
                return Err(Problem::new("cluster.image", "is empty").help("specify an image, such as \"etcd:v3.5.30\""));
            }
            if self.etcd.is_some() {
                return Err(Problem::new("cluster.image", "and cluster.etcd both specify which etcd to run").help("leave one of them out"));
            }
        }
        if let Some(memory) = self.memory_mib {
            between("cluster.memory_mib", memory, 64, 1 << 20)?;
        }
        self.check_external()?;
        self.check_latency()?;
        self.check_leader()?;
        if let Some(requests) = self.generated_requests {
            between("cluster.generated_requests", requests, 1, 1_000_000)?;
        }
        let of_new_members = [
            ("grows", self.grows),
            ("check_availability", self.check_availability),
            ("generated_requests", self.generated_requests.is_some()),
        ];
        if self.snapshot.is_some() {
            refuse(&of_new_members, "is not possible on a cluster that starts from a snapshot", "omit it")?;
        }
        refuse(&[("jwt", self.jwt && !self.auth)], "has no effect without authentication", "set cluster.auth = true")?;
        refuse(&[("jwt_method", self.jwt_method.is_some() && !self.jwt)], "has no effect on simple tokens", "set cluster.jwt = true")?;
        let hides_peers = "hides the traffic between members from ticketcd";
        refuse(&[("peer_tls", self.peer_tls && self.record_protocol)], hides_peers, "omit it, or set cluster.record_protocol = false")?;
        let is_delayed = self.has_peer_latency();
        refuse(&[("peer_tls", self.peer_tls && is_delayed)], hides_peers, "omit it, or omit cluster.peer_round_trip and cluster.link")?;
        if self.backend != Backend::Local {
            let of_processes = [
                ("tls", self.tls),
                ("peer_tls", self.peer_tls),
                ("auth", self.auth),
                ("snapshot", self.snapshot.is_some()),
                ("record_protocol", self.record_protocol),
            ];
            refuse(&[&of_processes[..], &of_new_members].concat(), "is for the backend \"local\" only", "omit it")?;
        }
        span("cluster.election_timeout", self.election_timeout, limits::ELECTION_TIMEOUT_MAX)?;
        span("cluster.heartbeat_interval", self.heartbeat_interval, limits::ELECTION_TIMEOUT_MAX)?;
        let (election, heartbeat, least) = (self.election_timeout, self.heartbeat_interval, limits::HEARTBEATS_PER_ELECTION);
        if election.0 < heartbeat.0 * least {
            let message = format!("{election} is less than {least} heartbeat intervals of {heartbeat}, which etcd rejects");
            return Err(Problem::new("cluster.election_timeout", message));
        }
        for (index, flag) in self.flags.iter().enumerate() {
            let path = format!("cluster.flags.{index}");
            let Some(name) = flag.strip_prefix("--").and_then(|flag| flag.split('=').next()).filter(|name| !name.is_empty()) else {
                return Err(Problem::new(path, format!("{flag:?} is not a flag"))
                    .help("write the flag and its value as one string: \"--snapshot-count=1000\""));
            };
            if name == "force-new-cluster" {
                let problem = Problem::new(path, "--force-new-cluster would make every member a cluster of its own");
                return Err(problem.help("to rehearse this recovery, add a fault with `inject.force_new_cluster = {}`"));
            }
            if name == "config-file" {
                let problem = Problem::new(path, "--config-file would make every member use the file's name, addresses and data directory");
                return Err(problem.help("to take only the file's tuning settings, pass it with --etcd-config"));
            }
            if OWN_FLAGS.contains(&name) {
                return Err(Problem::new(path, format!("--{name} is set by ticketcd")));
            }
        }
        Ok(())
    }
}
