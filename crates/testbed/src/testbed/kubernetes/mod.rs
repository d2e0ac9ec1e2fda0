//! Members in pods.
//!
//! Only the user's machine talks to the API server, through `kubectl`: it creates the objects of a run ([`Deployment`]) and starts the
//! run in the pod of the coordinator. That has no service account token. It reaches the other pods by their addresses ([`RunPods`]).
//!
//! The first process of a member's pod is a [`supervisor`], which starts etcd and sends it signals: faults need no privileges, and a
//! member that was killed starts again on its data, at its address. Link proxies are in the coordinator, and only in the way of traffic
//! that a fault of the plan shapes.

mod affinity;
mod deletion;
mod deployment;
mod existing;
mod kubectl;
pub mod manifests;
mod member;
mod object;
mod pod;
pub mod supervisor;

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_history::MemberIndex;
use ticketcd_history::run_info::EtcdInfo;

pub use super::error::{KubernetesError, RelayError};
pub use deletion::{DeletionGuard, PodDeleter, REPLACEMENT_TIMEOUT, Survey};
pub use deployment::{Deployment, Disruption};
pub use existing::password_file;
pub use kubectl::Kubectl;
pub use pod::Pod;

use member::PodMember;
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::Sink;

use super::flags::{self, Setting};
use super::host::scratch;
use super::lifecycle::Lifecycle;
use super::member::Member;
use super::prepare::Source;
use super::{Access, Capabilities, Capability, Cluster, Prepared, StartOptions, Testbed, TestbedError, start_proxy};
use crate::net::control::Token;
use crate::net::{LinkTable, Side};
use crate::release::{Reported, Version, known_bad};

/// How long all pods of a run may take to run, their images pulled. A pod that nobody connects to ends a minute later.
pub const START_TIMEOUT: Duration = Duration::from_secs(300);
pub const UNUSED_TIMEOUT: Duration = Duration::from_secs(360);

/// A process whose partner is silent for this long gives it up. A machine that loses power closes no connection.
pub const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Where supervisors and drivers listen for the coordinator.
pub const CONTROL_PORT: u16 = 7379;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

/// What may be done on Kubernetes with these settings. Whether an existing cluster survives the loss of its quorum is known only from a
/// [`Survey`].
pub fn capabilities(cluster: &Cluster) -> Capabilities {
    if cluster.exists() {
        return deletion::allowing(cluster.external.clone().unwrap_or_default().capabilities(), cluster.deletes_pods());
    }
    // A pod keeps its image and its volume.
    let own = cluster.own_capabilities().with(Capability::Replace, false).with(Capability::Rejoin, false);
    Capabilities { members_on_this_host: false, ..own }
}

/// A cluster as it is known outside of Kubernetes, where it cannot be started.
pub fn described(cluster: &Cluster, capabilities: Capabilities, etcd: EtcdInfo) -> Prepared {
    Prepared { cluster: cluster.clone(), capabilities, etcd, versions: Vec::new(), source: Arc::new(Elsewhere) }
}

#[derive(Debug)]
struct Elsewhere;

#[async_trait]
impl Source for Elsewhere {
    async fn start(&self, _: &Prepared, _: StartOptions, _: Sink) -> Result<Testbed, TestbedError> {
        Err(KubernetesError::OnlyInRuns.into())
    }
}

/// The pods of a run, as the user's command found them before it started the coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Layout {
    pub coordinator: IpAddr,
    /// The members that the run starts, in their order. Each pod runs a supervisor.
    pub members: Vec<IpAddr>,
    pub drivers: Vec<IpAddr>,
    /// Admits the coordinator to members and drivers.
    pub token: Token,
    /// The name and the client address of each pod of an existing cluster.
    pub existing: Vec<(String, SocketAddr)>,
    /// Whether that cluster would recover from the deletion of a majority.
    pub survives_quorum_loss: bool,
}

/// What the coordinator's pod has to work with.
#[derive(Clone, Debug)]
pub struct RunPods {
    pub layout: Layout,
    pub deleter: Arc<dyn PodDeleter>,
}

/// Connects to the members, from the coordinator's pod. It blocks.
pub(super) fn prepare(cluster: &Cluster, pods: Option<&RunPods>) -> Result<Prepared, TestbedError> {
    let pods = pods.ok_or(KubernetesError::OnlyInRuns)?;
    if cluster.exists() { existing::prepare(cluster, pods) } else { connect_to_supervisors(cluster, &pods.layout) }
}

fn connect_to_supervisors(cluster: &Cluster, layout: &Layout) -> Result<Prepared, TestbedError> {
    let mut supervisors = Vec::new();
    let mut reported = Vec::new();
    for (index, address) in (0..).map(MemberIndex).zip(&layout.members) {
        let (stream, etcd) = member::connect(index, *address, &layout.token, cluster.image.as_deref().unwrap_or_default())?;
        supervisors.push((*address, stream));
        reported.push(etcd);
    }
    let versions: Vec<Version> = reported.iter().map(|etcd| etcd.version.clone()).collect();
    // Nodes may have pulled one tag at different times. The oldest release has the most bugs.
    let oldest = reported.into_iter().min_by(|left, right| left.version.cmp(&right.version));
    let Reported { version, git_sha, go_version } = oldest.ok_or(TestbedError::NoEtcd(MemberIndex(0)))?;
    let etcd = EtcdInfo { version: version.to_string(), git_sha, go_version, known_bad: known_bad(&version), ..EtcdInfo::default() };
    let source = Arc::new(Supervisors(Mutex::new(supervisors)));
    Ok(Prepared { cluster: cluster.clone(), capabilities: capabilities(cluster), etcd, versions, source })
}

/// The address of each member's pod and the connection to its supervisor, until the members are started.
#[derive(Debug)]
struct Supervisors(Mutex<Vec<(IpAddr, TcpStream)>>);

#[async_trait]
impl Source for Supervisors {
    async fn start(&self, prepared: &Prepared, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        let supervisors = std::mem::take(&mut *self.0.lock());
        let mut cleaners = Vec::new();
        let log_directory = scratch::directory(options.log_directory, &options.supervisor, &mut cleaners)?;
        let links = LinkTable::new();
        prepared.cluster.apply_latency(&links);
        let mut proxies = Vec::new();
        let mut known_by = Vec::new();
        let mut reached_at = Vec::new();
        for (index, (address, _)) in (0..).map(MemberIndex).zip(&supervisors) {
            let ways = [
                (Side::Peers, PEER_PORT, options.shape_peers || prepared.cluster.has_peer_latency(), &mut known_by),
                (Side::Clients, CLIENT_PORT, options.shape_clients, &mut reached_at),
            ];
            for (side, port, is_shaped, urls) in ways {
                let mut way = url(*address, port);
                if is_shaped {
                    let proxy = start_proxy(side, index, options.listen, Endpoint::Url(way), &links).await?;
                    way = proxy.url();
                    proxies.push(proxy);
                }
                urls.push(way);
            }
        }
        let names: Vec<_> = (0..).map(MemberIndex).map(MemberIndex::name).zip(known_by.clone()).collect();
        let access = |url: String| Access { endpoint: Endpoint::Url(url), security: Security::default() };
        let mut members = Vec::new();
        for (index, (address, stream)) in (0..).map(MemberIndex).zip(supervisors) {
            let advertised_url = reached_at[index.index()].clone();
            let setting = Setting {
                name: index.name(),
                data_directory: manifests::DATA_DIRECTORY,
                listen_peer_url: url(address, PEER_PORT),
                listen_client_url: url(address, CLIENT_PORT),
                peer_url: known_by[index.index()].clone(),
                client_url: advertised_url.clone(),
                members: names.clone(),
                joins: false,
                security: Vec::new(),
                cluster: prepared.cluster.clone(),
            };
            let arguments = flags::arguments(&setting, &prepared.versions[index.index()]);
            let log = log_directory.join(format!("{}.log", index.name()));
            let lifecycle = Lifecycle::new(index, sink.clone(), 0);
            let runner =
                PodMember::new(stream, arguments, &prepared.cluster, lifecycle.clone(), log.clone(), options.awaited_log_texts.clone())?;
            let member = Member {
                lifecycle,
                runner: Box::new(runner),
                load: access(advertised_url.clone()),
                harness: access(url(address, CLIENT_PORT)),
                advertised_url,
                log: Some(log),
                starting: Default::default(),
            };
            member.start().await?;
            member.lifecycle.await_response(&Endpoint::Url(url(address, PEER_PORT)), &Security::default()).await;
            members.push(Arc::new(member));
        }
        Ok(Testbed { _proxies: proxies, cleaners: Mutex::new(cleaners), ..Testbed::new(members, links, prepared.capabilities) })
    }
}

fn url(address: IpAddr, port: u16) -> String {
    format!("http://{}", SocketAddr::new(address, port))
}
