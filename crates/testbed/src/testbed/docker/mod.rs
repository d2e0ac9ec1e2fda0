//! Members in containers on this machine's engine, on one network of their own.
//!
//! Members know each other by link proxies of ours on the network's gateway address, which belongs to this machine; clients go through
//! proxies on 127.0.0.1. No port of a container is published. The address of a container may change when it starts again, and its
//! proxies follow.

mod image;
mod member;
mod remains;

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use testcontainers::ImageExt;
use testcontainers::bollard::Docker;
use testcontainers::bollard::models::NetworkCreateRequest;
use testcontainers::core::client::docker_client_instance;
use testcontainers::runners::AsyncRunner;
use ticketcd_base::cleaner::Cleaner;
use ticketcd_history::MemberIndex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

pub use remains::remove_run;

pub use super::error::EngineError;
pub use super::host::supervisor::await_end_of_run;

use member::DockerMember;
use ticketcd_base::platform;
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_client::record::Sink;

use super::flags::{self, Setting};
use super::host::scratch;
use super::lifecycle::Lifecycle;
use super::member::Member;
use super::prepare::Source;
use super::{Access, Capabilities, Capability, Cluster, LOOPBACK, Prepared, StartOptions, Testbed, TestbedError, start_proxy};
use crate::net::{LinkTable, Proxy, Side};
use crate::release::{self, EtcdBinary};

/// Where members listen for each other, in their containers.
const PEER_PORT: u16 = 2380;

/// Where members listen for clients, in their containers.
const CLIENT_PORT: u16 = 2379;

const DATA_VOLUME: &str = "/ticketcd";

/// Where a member keeps its data, in its volume.
const DATA_DIRECTORY: &str = "/ticketcd/data";

/// Where a proxy forwards to while its member has no address: nothing listens there.
const NOWHERE: &str = "http://127.0.0.1:1";

/// The link proxies have no address to listen on.
fn no_gateway() -> EngineError {
    EngineError("the network of the containers has no address on this machine: the container engine must run here, as root".to_owned())
}

/// Wraps an error of the engine with what was requested.
fn failed<E: Display>(what: impl Display) -> impl FnOnce(E) -> EngineError {
    move |error| EngineError(format!("the container engine cannot {what}: {error}"))
}

/// What may be done on a testbed of containers with these settings: as on a local one, but they keep their etcd, and
/// their network is their own.
pub(super) fn capabilities(cluster: &Cluster) -> Capabilities {
    // A container keeps the image that it was made from, and its data is in a volume of the engine.
    cluster.own_capabilities().with(Capability::Replace, false).with(Capability::Rejoin, false).with(Capability::Disconnect, true)
}

/// The etcd of the members: a binary of this machine, in an image that is built at the start, or that of the image that the settings name.
#[derive(Debug)]
struct Image(EtcdBinary);

#[async_trait]
impl Source for Image {
    async fn start(&self, prepared: &Prepared, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        start(prepared, &self.0, options, sink).await
    }
}

/// Finds out whether the engine responds and has an etcd to run. It blocks, on a thread where that is allowed.
pub(super) fn prepare(cluster: &Cluster) -> Result<Prepared, TestbedError> {
    // Elsewhere the engine runs in a virtual machine, whose networks the link proxies cannot listen on.
    if !platform::current().is_linux() {
        return Err(EngineError("members in containers need Linux: run without --backend docker".to_owned()).into());
    }
    Handle::current().block_on(connect())?;
    let etcd = match &cluster.image {
        Some(reference) => Handle::current().block_on(image::etcd(reference))?,
        // The settings were checked: it is one for all.
        None => {
            let etcd = release::resolve(cluster.etcd.as_ref().and_then(|etcd| etcd.of(0)).map(String::as_str))?;
            etcd.check_flags(&cluster.flags)?;
            etcd
        }
    };
    let binary = cluster.image.is_none().then(|| etcd.path.display().to_string().into());
    Ok(Prepared {
        cluster: Cluster { etcd: binary, ..cluster.clone() },
        capabilities: capabilities(cluster),
        etcd: etcd.info(),
        versions: vec![etcd.version.clone(); cluster.members.into()],
        source: Arc::new(Image(etcd)),
    })
}

/// Connects to the engine that the environment names (`DOCKER_HOST`), or to the one of this machine.
async fn connect() -> Result<Docker, EngineError> {
    let unreachable =
        |why| EngineError(format!("no container engine can be reached ({why}): start Docker, or run without --backend docker"));
    let docker = docker_client_instance().await.map_err(|error| unreachable(error.to_string()))?;
    docker.ping().await.map_err(|error| unreachable(error.to_string()))?;
    Ok(docker)
}

/// Starts the members, all at the same time. They run the image that the settings name, or one that is built from this binary.
async fn start(prepared: &Prepared, etcd: &EtcdBinary, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
    let cluster = &prepared.cluster;
    let docker = connect().await?;
    remains::sweep(&docker).await?;
    let run: String = uuid::Uuid::from_u128(rand::random()).simple().to_string().chars().take(12).collect();
    let remover = Cleaner::start(&options.supervisor, "--containers", &run);
    let mut cleaners = vec![remover.map_err(TestbedError::io("start the process that removes containers"))?];
    let image = match &cluster.image {
        Some(reference) => image::named(reference),
        None => image::build(etcd, &run).await?,
    };
    let log_directory = scratch::directory(options.log_directory, &options.supervisor, &mut cleaners)?;
    let network = format!("ticketcd-{run}");
    let gateway = create_network(&docker, &network, &run).await?;
    let links = LinkTable::new();
    cluster.apply_latency(&links);
    // The harness takes a way of its own, which no fault touches.
    let untouched = LinkTable::new();
    let mut proxies = Vec::new();
    for index in (0..cluster.members).map(MemberIndex) {
        let nowhere = || Endpoint::Url(NOWHERE.to_owned());
        let peers = start_proxy(Side::Peers, index, gateway, nowhere(), &links).await;
        proxies.push([
            // It listens on the network's gateway address.
            peers.map_err(|_| no_gateway())?,
            start_proxy(Side::Clients, index, options.listen, nowhere(), &links).await?,
            start_proxy(Side::Clients, index, LOOPBACK, nowhere(), &untouched).await?,
        ]);
    }
    let names: Vec<_> = (0..).map(MemberIndex).zip(&proxies).map(|(index, [peers, ..])| (index.name(), peers.url())).collect();
    let mut starts = JoinSet::new();
    for (index, proxies) in (0..).map(MemberIndex).zip(proxies) {
        let [peer_url, advertised_url, harness_url] = proxies.each_ref().map(Proxy::url);
        let setting = Setting {
            name: index.name(),
            data_directory: DATA_DIRECTORY,
            listen_peer_url: format!("http://0.0.0.0:{PEER_PORT}"),
            listen_client_url: format!("http://0.0.0.0:{CLIENT_PORT}"),
            peer_url,
            client_url: options.listed_urls.get(index.index()).unwrap_or(&advertised_url).clone(),
            members: names.clone(),
            joins: false,
            security: Vec::new(),
            cluster: cluster.clone(),
        };
        let name = format!("{network}-{}", index.name());
        let request = member::request(image.clone(), cluster.memory_mib)
            .with_cmd(flags::arguments(&setting, &etcd.version))
            .with_network(&network)
            .with_container_name(&name)
            .with_labels(remains::labels(&run));
        // An image or the engine may set them, and a container cannot unset a variable.
        let without_proxy = flags::PROXY_VARIABLES.map(|name| (name, ""));
        let request = cluster.variables().chain(without_proxy).fold(request, |request, (name, value)| request.with_env_var(name, value));
        let access = |url: String| Access { endpoint: Endpoint::Url(url), security: Security::default() };
        let load = access(if options.shape_clients { advertised_url.clone() } else { harness_url.clone() });
        let awaited_log_texts = options.awaited_log_texts.clone();
        let (harness, log) = (access(harness_url), log_directory.join(format!("{}.log", index.name())));
        let (docker, network, lifecycle) = (docker.clone(), network.clone(), Lifecycle::new(index, sink.clone(), 0));
        starts.spawn(async move {
            let container = request.start().await.map_err(failed(format!("start the container of {}", index.name())))?;
            let runner = DockerMember { name, docker, network, container, proxies: Arc::new(proxies), log: log.clone(), awaited_log_texts };
            runner.created(&lifecycle).await?;
            let runner = Box::new(runner);
            Ok::<_, EngineError>(Member { lifecycle, runner, load, harness, advertised_url, log: Some(log), starting: Default::default() })
        });
    }
    let mut members = Vec::new();
    while let Some(started) = starts.join_next().await {
        let started = started.map_err(|error| TestbedError::io("start a member")(error.into()))?;
        members.push(Arc::new(started?));
    }
    members.sort_by_key(|member| member.index());
    Ok(Testbed { cleaners: Mutex::new(cleaners), ..Testbed::new(members, links, prepared.capabilities) })
}

/// Creates the network of a run. Returns its address on this machine.
async fn create_network(docker: &Docker, name: &str, run: &str) -> Result<IpAddr, EngineError> {
    let wanted = NetworkCreateRequest { name: name.to_owned(), labels: Some(remains::labels(run)), ..NetworkCreateRequest::default() };
    docker.create_network(wanted).await.map_err(failed("create a network"))?;
    let network = docker.inspect_network(name, None).await.map_err(failed("inspect a network"))?;
    let configurations = network.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    let mut gateways = configurations.into_iter().filter_map(|configuration| configuration.gateway?.parse().ok());
    gateways.find(IpAddr::is_ipv4).ok_or_else(no_gateway)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_do_not_reach_the_disks_of_containers() {
        assert!(!capabilities(&Cluster::default()).has(Capability::StorageFaults));
    }
}
