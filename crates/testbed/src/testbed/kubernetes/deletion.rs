//! Faults on an existing cluster in pods: a member's pod is deleted, and its StatefulSet replaces it.
//!
//! The new pod has another address. So clients know each member by a proxy in the coordinator, which follows it.

use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use ticketcd_history::MemberIndex;
use ticketcd_history::member::ProcessExit;

use crate::etcd::Endpoint;
use crate::net::{LinkTable, Proxy, Side};
use crate::record::Sink;
use crate::testbed::driver::Driver;
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::member::Member;
use crate::testbed::prepare::Source;
use crate::testbed::{Capabilities, Capability, MissingCapability, Prepared, StartOptions, Testbed, TestbedError, start_proxy};

/// How long a member may go on responding after its pod was deleted, and take to respond after that was replaced.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(90);

const INTERVAL: Duration = Duration::from_millis(50);

/// The way to the API server. An error says why it failed.
#[async_trait]
pub trait PodDeleter: Debug + Send + Sync {
    /// Requests the deletion of a pod: with its own grace period, or with the shortest.
    async fn delete(&self, pod: &str, is_graceful: bool) -> Result<(), String>;

    /// Waits for the pod that replaces a deleted one, and returns its address.
    async fn await_replacement(&self, pod: &str) -> Result<IpAddr, String>;
}

pub(super) fn allowing(capabilities: Capabilities, is_allowed: bool) -> Capabilities {
    [Capability::Kill, Capability::Terminate, Capability::Start].into_iter().fold(capabilities, |all, one| all.with(one, is_allowed))
}

/// The pods of an existing cluster that faults may delete, each behind its proxy.
#[derive(Debug)]
pub struct DeletablePods {
    pods: Vec<Arc<Followed>>,
    deleter: Arc<dyn PodDeleter>,
}

#[derive(Debug)]
struct Followed {
    name: String,
    port: u16,
    proxy: Proxy,
}

impl DeletablePods {
    /// Starts the proxies of pods with these names and client addresses.
    pub async fn follow(pods: &[(String, SocketAddr)], listen: IpAddr, deleter: Arc<dyn PodDeleter>) -> Result<Self, TestbedError> {
        let untouched = LinkTable::new();
        let mut followed = Vec::new();
        for (index, (name, address)) in (0..).map(MemberIndex).zip(pods) {
            let proxy = start_proxy(Side::Clients, index, listen, Endpoint::Url(format!("http://{address}")), &untouched).await?;
            followed.push(Arc::new(Followed { name: name.clone(), port: address.port(), proxy }));
        }
        Ok(Self { pods: followed, deleter })
    }

    /// Where clients reach the members.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.pods.iter().map(|pod| pod.proxy.address()).collect()
    }

    /// The existing cluster at [these addresses](Self::addresses), with faults that delete its pods.
    pub fn attach(self, existing: Prepared) -> Prepared {
        let source = Arc::new(WithDeletion { existing: existing.source, pods: self });
        Prepared { capabilities: allowing(existing.capabilities, true), source, ..existing }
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
        // Nothing shares a member yet.
        for member in testbed.members.iter_mut().filter_map(Arc::get_mut) {
            let Member { driver, harness, advertised_url, .. } = member;
            // One that the selector does not match was found in the cluster's list of members, and keeps its driver.
            if let Some(pod) = self.pods.pods.iter().find(|pod| advertised_url.ends_with(&format!("//{}", pod.proxy.address()))) {
                let client = harness.connect(1).await?;
                *driver = Box::new(DeletedMember { pod: Arc::clone(pod), deleter: Arc::clone(&self.pods.deleter), client });
            }
        }
        Ok(testbed)
    }

    fn wrapped(&self) -> Option<&dyn Source> {
        Some(&*self.existing)
    }
}

struct DeletedMember {
    pod: Arc<Followed>,
    deleter: Arc<dyn PodDeleter>,
    client: crate::etcd::Client,
}

impl DeletedMember {
    async fn responds(&self) -> bool {
        self.client.status(Duration::from_secs(1)).await.is_ok()
    }

    async fn await_responding(&self, is_responding: bool) -> Result<(), String> {
        let deadline = Instant::now() + EFFECT_TIMEOUT;
        while self.responds().await != is_responding {
            if Instant::now() >= deadline {
                return Err(format!("its member {}", if is_responding { "does not respond" } else { "still responds" }));
            }
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }

    fn failed(&self, verb: &str) -> impl Fn(String) -> TestbedError {
        let what = format!("{verb} the pod {}", self.pod.name);
        move |reason| TestbedError::Failed { what: what.clone(), reason }
    }
}

#[async_trait]
impl Driver for DeletedMember {
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let address = self.deleter.await_replacement(&self.pod.name).await.map_err(self.failed("replace"))?;
        self.pod.proxy.redirect(Endpoint::Url(format!("http://{}", SocketAddr::new(address, self.pod.port))));
        self.await_responding(true).await.map_err(self.failed("replace"))?;
        lifecycle.started(0).await;
        Ok(())
    }

    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.deleter.delete(&self.pod.name, signal != Signal::SIGKILL).await.map_err(self.failed("delete"))?;
        self.await_responding(false).await.map_err(self.failed("delete"))?;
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
        Some(self.responds().await)
    }
}
