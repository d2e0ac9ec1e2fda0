//! Faults on an existing cluster in pods: a member's pod is deleted, and its StatefulSet replaces it.
//!
//! The new pod has another address. So clients know each member by a proxy in the coordinator, which follows it.
//!
//! The coordinator only asks for a deletion. The user's command decides ([`DeletionGuard`]), whichever fault is behind the request.

mod guard;
mod storage;
mod survey;

use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use ticketcd_history::MemberIndex;
use ticketcd_history::member::ProcessExit;
use tokio::task::JoinSet;

pub use guard::{DeletionGuard, REPLACEMENT_TIMEOUT};
pub use survey::Survey;

use ticketcd_client::etcd::{Client, Endpoint};
use ticketcd_client::record::Sink;

use super::{KubernetesError, RelayError, RunPods};
use crate::net::{LinkTable, Proxy, Side};
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::prepare::Source;
use crate::testbed::runner::MemberRunner;
use crate::testbed::{Capabilities, Capability, MissingCapability, Prepared, StartOptions, Testbed, TestbedError, start_proxy};

/// How long a member may go on responding after its pod was deleted, and take to respond after that was replaced.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(90);

const INTERVAL: Duration = Duration::from_millis(50);

/// How long a member may take to respond before it counts as down.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The same for the other members before a deletion, where a slow response would cancel the fault.
const PEER_STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// The coordinator's way to the [`DeletionGuard`], whose methods these are.
#[async_trait]
pub trait PodDeleter: Debug + Send + Sync {
    async fn delete(&self, pod: &str, is_graceful: bool, silent: Vec<String>) -> Result<(), RelayError>;

    async fn await_replacement(&self, pod: &str) -> Result<IpAddr, RelayError>;

    async fn await_readiness(&self) -> Result<(), RelayError>;
}

pub(super) fn allowing(capabilities: Capabilities, is_allowed: bool) -> Capabilities {
    [Capability::Kill, Capability::Terminate, Capability::Start].into_iter().fold(capabilities, |all, one| all.with(one, is_allowed))
}

/// The pods of an existing cluster that faults may delete, each behind its proxy.
#[derive(Debug)]
pub(super) struct DeletablePods {
    pods: Vec<Arc<Followed>>,
    deleter: Arc<dyn PodDeleter>,
    survives_quorum_loss: bool,
}

#[derive(Debug)]
struct Followed {
    name: String,
    port: u16,
    proxy: Proxy,
}

impl DeletablePods {
    /// Starts a proxy for each pod of the existing cluster.
    pub(super) async fn follow(RunPods { layout, deleter }: &RunPods) -> Result<Self, TestbedError> {
        let untouched = LinkTable::new();
        let mut followed = Vec::new();
        for (index, (name, address)) in (0..).map(MemberIndex).zip(&layout.existing) {
            let proxy =
                start_proxy(Side::Clients, index, layout.coordinator, Endpoint::Url(format!("http://{address}")), &untouched).await?;
            followed.push(Arc::new(Followed { name: name.clone(), port: address.port(), proxy }));
        }
        Ok(Self { pods: followed, deleter: Arc::clone(deleter), survives_quorum_loss: layout.survives_quorum_loss })
    }

    /// Where clients reach the members.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.pods.iter().map(|pod| pod.proxy.address()).collect()
    }

    /// The existing cluster at [these addresses](Self::addresses), with faults that delete its pods.
    ///
    /// # Errors
    /// When the pods are not exactly its members: the guard counts pods.
    pub(super) fn attach(self, existing: Prepared) -> Result<Prepared, KubernetesError> {
        if existing.found().len() != self.pods.len() || !existing.names_exactly_the_members() {
            return Err(KubernetesError::OtherMembers);
        }
        let capabilities = allowing(existing.capabilities, true).with(Capability::LoseQuorum, self.survives_quorum_loss);
        let source = Arc::new(WithDeletion { existing: existing.source, pods: self });
        Ok(Prepared { capabilities, source, ..existing })
    }
}

#[derive(Debug)]
struct WithDeletion {
    existing: Arc<dyn Source>,
    pods: DeletablePods,
}

#[async_trait]
impl Source for WithDeletion {
    async fn start(&self, prepared: &Prepared, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        let mut testbed = self.existing.start(prepared, options, sink).await?;
        let mut cluster = Vec::new();
        for (member, pod) in testbed.members.iter().zip(&self.pods.pods) {
            cluster.push(PodClient { pod: Arc::clone(pod), client: member.harness.connect(1).await? });
        }
        // Nothing shares a member yet.
        for (member, own) in testbed.members.iter_mut().filter_map(Arc::get_mut).zip(&cluster) {
            let others = cluster.iter().filter(|other| other.pod.name != own.pod.name).cloned().collect();
            member.runner = Box::new(DeletedMember { own: own.clone(), others, deleter: Arc::clone(&self.pods.deleter) });
        }
        Ok(testbed)
    }

    fn wrapped(&self) -> Option<&dyn Source> {
        Some(&*self.existing)
    }
}

#[derive(Clone)]
struct PodClient {
    pod: Arc<Followed>,
    client: Client,
}

impl PodClient {
    async fn responds(&self, timeout: Duration) -> bool {
        self.client.status(timeout).await.is_ok()
    }

    async fn name_if_silent(self) -> Option<String> {
        (!self.responds(PEER_STATUS_TIMEOUT).await).then(|| self.pod.name.clone())
    }

    async fn await_responding(&self, is_responding: bool) -> Result<(), KubernetesError> {
        let deadline = Instant::now() + EFFECT_TIMEOUT;
        while self.responds(STATUS_TIMEOUT).await != is_responding {
            if Instant::now() >= deadline {
                let pod = self.pod.name.clone();
                return Err(if is_responding { KubernetesError::DoesNotRespond(pod) } else { KubernetesError::StillResponds(pod) });
            }
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }
}

struct DeletedMember {
    own: PodClient,
    others: Vec<PodClient>,
    deleter: Arc<dyn PodDeleter>,
}

#[async_trait]
impl MemberRunner for DeletedMember {
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let pod = &self.own.pod;
        let address = self.deleter.await_replacement(&pod.name).await.map_err(KubernetesError::Relay)?;
        pod.proxy.redirect(Endpoint::Url(format!("http://{}", SocketAddr::new(address, pod.port))));
        self.own.await_responding(true).await?;
        lifecycle.started(0).await;
        self.deleter.await_readiness().await.map_err(KubernetesError::Relay)?;
        Ok(())
    }

    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let probes: JoinSet<_> = self.others.iter().cloned().map(PodClient::name_if_silent).collect();
        let silent = probes.join_all().await.into_iter().flatten().collect();
        self.deleter.delete(&self.own.pod.name, signal != Signal::SIGKILL, silent).await.map_err(KubernetesError::Relay)?;
        self.own.await_responding(false).await?;
        self.own.pod.proxy.vacate();
        lifecycle.clone().exited(ProcessExit::Unknown).await;
        Ok(())
    }

    async fn pause(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        Err(MissingCapability(Capability::Pause).into())
    }

    async fn resume(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        Ok(())
    }

    async fn is_paused(&self) -> Option<bool> {
        Some(false)
    }

    fn outlives_run(&self) -> bool {
        true
    }

    async fn is_healthy(&self) -> Option<bool> {
        Some(self.own.responds(STATUS_TIMEOUT).await)
    }
}
