//! etcd processes on this machine, without root and without containers.
//!
//! Each member listens on Unix sockets in its own directory only. Others know it by a link proxy of ours on 127.0.0.1,
//! which holds its port from the start to the end of the testbed. Where no fault shapes the links between members, they know each
//! other by their sockets instead: a proxy costs processor time for every message of raft. Members that use TLS with each other
//! listen for their peers on 127.0.0.1, without a proxy.

mod certificates;
mod member;
mod peer_port;

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use ticketcd_history::MemberIndex;
use ticketcd_history::run_info::EtcdInfo;

pub use self::certificates::member_identity;
pub use super::host::disk::Disk;
pub use super::host::{disk, scratch, supervisor};

use member::LocalMember;
use peer_port::PeerPort;
use ticketcd_base::terminal::announce;
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::Sink;

use super::flags::Setting;
use super::lifecycle::Lifecycle;
use super::member::Member;
use super::prepare::Source;
use super::settings::JwtMethod;
use super::{Access, Capabilities, Capability, Cluster, LOOPBACK, PerMember, Prepared, StartOptions, Testbed, TestbedError, start_proxy};
use crate::net::{LinkTable, Side};
use crate::protocol::Observer;
use crate::release::{self, EtcdBinary};
use crate::snapshot::{Destination, Snapshot};

/// What may be done on a local testbed of members with etcd's default settings, on any machine.
pub const CAPABILITIES: Capabilities = Capabilities::OF_OWN_MEMBERS;

/// What may be done on a local testbed with these settings.
pub fn capabilities(cluster: &Cluster) -> Capabilities {
    // A simple token names a Raft index, and a restored member keeps requests waiting until it has reached that index again. The checks of
    // Raft follow one log, which a restore replaces.
    let can_restore = (!cluster.auth || cluster.jwt) && !cluster.record_protocol;
    let own =
        cluster.own_capabilities().with(Capability::StorageFaults, disk::is_possible()).with(Capability::ShapePeerLinks, !cluster.peer_tls);
    own.with(Capability::Restore, can_restore).with(Capability::Corrupt, cluster.corruption_check_period().is_some())
}

/// The peer socket's name in the member's directory. etcd insists on something like a port behind the colon.
const PEER_SOCKET: &str = "peer:1";

/// The client socket's name in the member's directory.
const CLIENT_SOCKET: &str = "client:1";

/// The name of a member's data in its directory.
const DATA: &str = "data";

/// Where that is kept when the member sees it as a disk of its own.
const STORAGE: &str = "storage";

/// The user who may do everything; etcd demands this name.
const ROOT: &str = "root";

/// How to start a local testbed.
#[derive(Clone, Debug)]
pub struct LocalOptions {
    pub etcd: PerMember<EtcdBinary>,
    /// What they begin with; nothing by default.
    pub snapshot: Option<Arc<Snapshot>>,
    /// How many members there are, and their settings.
    pub cluster: Cluster,
    pub start: StartOptions,
    /// Where each member gets its own directory with data and sockets. When it is not given, it is a directory that is removed
    /// when the testbed is stopped, or when this program ends, however it does.
    pub data_directory: Option<PathBuf>,
}

/// Binaries of this machine, and the snapshot that members begin with.
#[derive(Debug)]
struct Binaries {
    etcd: PerMember<EtcdBinary>,
    snapshot: Option<Arc<Snapshot>>,
}

#[async_trait]
impl Source for Binaries {
    fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    async fn start(&self, prepared: &Prepared, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        let Self { etcd, snapshot } = self;
        let cluster = prepared.cluster.clone();
        start(LocalOptions { etcd: etcd.clone(), snapshot: snapshot.clone(), cluster, start: options, data_directory: None }, sink).await
    }
}

/// Makes the data of a member in its directory.
async fn restore(snapshot: Arc<Snapshot>, setting: &Setting, directory: &Path) -> Result<(), TestbedError> {
    let member = setting.to_restore(directory);
    let restored = tokio::task::spawn_blocking(move || snapshot.restore(&member)).await;
    Ok(restored.map_err(|error| TestbedError::io("restore a snapshot")(error.into()))??)
}

/// Finds an etcd binary for each member, which is to run the `later` ones afterwards.
pub(super) fn prepare(cluster: &Cluster, later: &[EtcdBinary]) -> Result<Prepared, TestbedError> {
    let etcd = match &cluster.etcd {
        None => release::resolve(None)?.into(),
        Some(named) => named.try_map(|etcd| release::resolve(Some(etcd)))?,
    };
    etcd.named().iter().chain(later).try_for_each(|etcd| etcd.check_flags(&cluster.flags))?;
    let mut pinned = Cluster { etcd: Some(etcd.map(|etcd| etcd.path.display().to_string())), ..cluster.clone() };
    let mut snapshot = None;
    if let (Some(path), Some(oldest)) = (&cluster.snapshot, etcd.named().iter().min_by_key(|etcd| &etcd.version)) {
        let later = [etcd.named(), later].concat();
        announce(&format!("checking the snapshot {}", path.display()));
        let opened = Snapshot::open(path, Destination { etcd: oldest, later: &later, members: cluster.members, flags: &cluster.flags })?;
        opened.remarks.iter().for_each(|remark| announce(remark));
        pinned.snapshot = Some(opened.path.clone());
        pinned.flags.extend(opened.quota_flag(&cluster.flags));
        pinned.auth |= opened.restored.has_authentication;
        snapshot = Some(Arc::new(opened));
    }
    Ok(Prepared {
        capabilities: capabilities(&pinned),
        cluster: pinned,
        etcd: describe(etcd.named()),
        versions: (0..cluster.members.into()).filter_map(|member| etcd.of(member)).map(|etcd| etcd.version.clone()).collect(),
        source: Arc::new(Binaries { etcd, snapshot }),
    })
}

/// Where members differ, the oldest version counts, because it has the most bugs; no single build is named then.
fn describe(builds: &[EtcdBinary]) -> EtcdInfo {
    let oldest = builds.iter().min_by(|left, right| left.version.cmp(&right.version)).map(EtcdBinary::info).unwrap_or_default();
    if builds.iter().all(|etcd| etcd.sha256 == oldest.sha256) {
        return oldest;
    }
    EtcdInfo { version: oldest.version, known_bad: oldest.known_bad, ..EtcdInfo::default() }
}

/// Starts the members, one after the other. Starts and exits are recorded in `sink`.
///
/// # Errors
/// When a process cannot be started or a port cannot be bound.
pub async fn start(options: LocalOptions, sink: Sink) -> Result<Testbed, TestbedError> {
    let LocalOptions { etcd, snapshot, cluster, mut start, data_directory } = options;
    start.shape_peers = !cluster.peer_tls && (start.shape_peers || cluster.record_protocol || cluster.has_peer_latency());
    start.shape_disks |= cluster.record_protocol && disk::is_possible();
    let mut cleaners = Vec::new();
    let data_directory = scratch::directory(data_directory, &start.supervisor, &mut cleaners)?;
    let log_directory = start.log_directory.unwrap_or_else(|| data_directory.clone());
    let log_directory = scratch::directory(Some(log_directory), &start.supervisor, &mut cleaners)?;
    let Tls { flags: mut security_flags, client: mut security, peer_ports } = Tls::set_up(&cluster, &data_directory, start.listen)?;
    security.user = cluster.auth.then(|| new_user(snapshot.as_deref()));
    if cluster.jwt {
        let flag = jwt_flag(&data_directory, cluster.jwt_method.unwrap_or_default());
        security_flags.push(flag.map_err(TestbedError::io("write the key for JWT tokens"))?);
    }
    let links = LinkTable::observed_by(cluster.record_protocol.then(|| Observer::new(sink.clone())));
    cluster.apply_latency(&links);
    let indices: Vec<_> = (0..cluster.members).map(MemberIndex).collect();
    let directory = |index: &MemberIndex| data_directory.join(index.name());
    let (mut peer_proxies, mut client_proxies) = (Vec::new(), Vec::new());
    for index in &indices {
        let (peers, clients) = (directory(index).join(PEER_SOCKET), directory(index).join(CLIENT_SOCKET));
        if start.shape_peers {
            peer_proxies.push(start_proxy(Side::Peers, *index, LOOPBACK, Endpoint::Unix(peers), &links).await?);
        }
        client_proxies.push(start_proxy(Side::Clients, *index, start.listen, Endpoint::Unix(clients), &links).await?);
    }
    let peer_url = |index: &MemberIndex| match (peer_proxies.get(index.index()), peer_ports.get(index.index())) {
        (Some(proxy), _) => proxy.url(),
        (None, Some(port)) => port.url.clone(),
        (None, None) => format!("unix://{}", peer_link(*index)),
    };
    let founders = if cluster.grows { 1 } else { indices.len() };
    let names: Vec<_> = indices.iter().map(|index| (index.name(), peer_url(index))).collect();
    // With this check, a member asks its peers for their hashes before it responds to theirs. Members that start together would each
    // wait for the others' timeouts.
    let start_turn = (cluster.gate("InitialCorruptCheck") == Some(true)).then(Arc::default);
    let mut members = Vec::new();
    let mut peer_accesses = Vec::new();
    let mut peer_ports = peer_ports.into_iter();
    for (index, proxy) in indices.iter().zip(&client_proxies) {
        let peer_port = peer_ports.next();
        let (directory, log) = (directory(index), log_directory.join(format!("{}.log", index.name())));
        fs::create_dir_all(&directory).map_err(TestbedError::io(format!("create {}", directory.display())))?;
        let advertised_url = format!("{}://{}", if cluster.tls { "https" } else { "http" }, proxy.address());
        let setting = Setting {
            name: index.name(),
            data_directory: DATA,
            listen_peer_url: peer_port.as_ref().map_or_else(|| format!("unix://{PEER_SOCKET}"), |port| port.url.clone()),
            listen_client_url: format!("{}://{CLIENT_SOCKET}", if cluster.tls { "unixs" } else { "unix" }),
            peer_url: names[index.index()].1.clone(),
            client_url: start.listed_urls.get(index.index()).unwrap_or(&advertised_url).clone(),
            members: names[..founders].to_vec(),
            joins: false,
            security: security_flags.clone(),
            cluster: cluster.clone(),
        };
        if let Some(snapshot) = &snapshot {
            restore(Arc::clone(snapshot), &setting, &directory).await?;
        }
        let disk = start.shape_disks.then(|| Disk::mount(&directory.join(DATA), &directory.join(STORAGE))).transpose();
        let disk = disk.map_err(TestbedError::io(format!("mount a disk for {}", index.name())))?;
        if let (Some(disk), Some(observer)) = (&disk, links.observer()) {
            disk.report_to(observer, *index);
        }
        if !start.shape_peers {
            link_peers(&directory, &indices)?;
        }
        // What no fault can touch on its way goes past the proxies.
        let harness = Access { endpoint: Endpoint::Unix(directory.join(CLIENT_SOCKET)), security: security.clone() };
        let shaped = start.shape_clients.then(|| Endpoint::Url(advertised_url.clone()));
        let runner = LocalMember {
            directory,
            log: log.clone(),
            awaited_log_texts: start.awaited_log_texts.clone(),
            supervisor: start.supervisor.clone(),
            etcd: Mutex::new(etcd.of(index.index()).cloned().ok_or(TestbedError::NoEtcd(*index))?),
            setting: Mutex::new(setting),
            all_members: names.clone(),
            peer_port,
            disk: disk.map(Arc::new),
            process: Mutex::default(),
            start_turn: start_turn.clone(),
            is_forced: false.into(),
        };
        peer_accesses.push(runner.peer_access());
        let load = Access { endpoint: shaped.unwrap_or_else(|| harness.endpoint.clone()), security: security.clone() };
        let (lifecycle, runner) = (Lifecycle::new(*index, sink.clone(), 0), Box::new(runner));
        members.push(Arc::new(Member { lifecycle, runner, load, harness, advertised_url, log: Some(log), starting: Default::default() }));
    }
    for (member, peer) in members.iter().zip(&peer_accesses).take(founders) {
        member.start().await?;
        member.lifecycle.await_response(&peer.endpoint, &peer.security).await;
    }
    Ok(Testbed {
        demands_user: cluster.auth.into(),
        database_bytes: snapshot.map_or(0, |snapshot| snapshot.bytes).into(),
        _proxies: peer_proxies.into_iter().chain(client_proxies).collect(),
        cleaners: Mutex::new(cleaners),
        ..Testbed::new(members, links, capabilities(&cluster))
    })
}

/// What a cluster needs for TLS with its clients and between its members. It is empty without TLS.
#[derive(Default)]
struct Tls {
    flags: Vec<String>,
    client: Security,
    /// One for each member, if they use TLS with each other.
    peer_ports: Vec<PeerPort>,
}

impl Tls {
    fn set_up(cluster: &Cluster, data_directory: &Path, listen: IpAddr) -> Result<Self, TestbedError> {
        let mut tls = Self::default();
        if !cluster.tls && !cluster.peer_tls {
            return Ok(tls);
        }
        let certificates = certificates::create(&data_directory.join("certificates"), listen);
        let certificates = certificates.map_err(TestbedError::io("create certificates"))?;
        if cluster.peer_tls {
            tls.flags.extend(certificates.flags(Side::Peers));
            let ports: Result<_, _> = (0..cluster.members).map(|_| PeerPort::reserve(&certificates.client)).collect();
            tls.peer_ports = ports.map_err(TestbedError::io("reserve a port for TLS between members"))?;
        }
        if cluster.tls {
            tls.flags.extend(certificates.flags(Side::Clients));
            tls.client = certificates.client;
        }
        Ok(tls)
    }
}

/// The name and the password of the user who may do everything in a run. The `root` of a snapshot stays as it is.
fn new_user(snapshot: Option<&Snapshot>) -> (String, String) {
    let name = if snapshot.is_some_and(|snapshot| snapshot.has_root) { format!("ticketcd-{}", secret()) } else { ROOT.to_owned() };
    (name, secret())
}

fn secret() -> String {
    uuid::Uuid::from_u128(rand::random()).simple().to_string()
}

/// Writes a key with which all members sign their tokens, and returns the flag for it.
fn jwt_flag(directory: &Path, method: JwtMethod) -> std::io::Result<String> {
    fs::write(directory.join("jwt.key"), method.new_key().map_err(std::io::Error::other)?)?;
    // The path is relative to a member's directory, because etcd would split an absolute one at any `,` or `=`.
    Ok(format!("--auth-token=jwt,sign-method={},priv-key=../jwt.key", method.name()))
}

/// The name of a member's peer socket in the directory of every other member. A URL has no room for a path.
fn peer_link(member: MemberIndex) -> String {
    format!("{}:1", member.name())
}

/// Makes the peer sockets of all members known in the directory of one, which is beside theirs.
fn link_peers(directory: &Path, members: &[MemberIndex]) -> Result<(), TestbedError> {
    for member in members {
        let link = directory.join(peer_link(*member));
        let socket = directory.with_file_name(member.name()).join(PEER_SOCKET);
        symlink(socket, &link).map_err(TestbedError::io(format!("create {}", link.display())))?;
    }
    Ok(())
}
