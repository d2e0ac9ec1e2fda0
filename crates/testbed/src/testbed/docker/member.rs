//! One member: its container, how others reach it, and what becomes of its process.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use testcontainers::bollard::Docker;
use testcontainers::bollard::container::LogOutput;
use testcontainers::bollard::errors::Error as BollardError;
use testcontainers::bollard::models::{
    ContainerInspectResponse, EndpointSettings, HostConfigLogConfig, Mount, MountType, NetworkConnectRequest, NetworkDisconnectRequest,
};
use testcontainers::bollard::query_parameters::{
    AttachContainerOptionsBuilder, KillContainerOptionsBuilder, LogsOptionsBuilder, WaitContainerOptionsBuilder,
};
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, ImageExt};
use ticketcd_client::etcd::{Endpoint, Security};
use ticketcd_history::member::ProcessExit;
use tokio_stream::{Stream, StreamExt as _};

use super::{CLIENT_PORT, DATA_VOLUME, EngineError, PEER_PORT, failed};
use crate::net::Proxy;
use crate::testbed::TestbedError;
use crate::testbed::host::capped_log;
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::runner::MemberRunner;

/// Exit codes above it are those of signals.
const SIGNAL_CODES: i64 = 128;

/// What the engine keeps of a member's output; we copy it as it comes.
const ENGINE_LOG_BYTES: &str = "64m";

/// What runs one member in a container. Dropping it removes the container.
pub(super) struct DockerMember {
    pub(super) name: String,
    pub(super) docker: Docker,
    pub(super) network: String,
    pub(super) container: ContainerAsync<GenericImage>,
    /// The proxies in front of it, which follow its address: for members, for the load, for the harness. The engine takes the address
    /// away when the container ends or is disconnected, and gives it to the next container that needs one.
    pub(super) proxies: Arc<[Proxy; 3]>,
    pub(super) log: PathBuf,
    pub(super) awaited_log_texts: Vec<String>,
}

/// A container of etcd with this much memory.
pub(super) fn request(image: GenericImage, memory_mib: Option<u32>) -> ContainerRequest<GenericImage> {
    image.with_entrypoint("etcd").with_host_config_modifier(move |host| {
        // Without any swap: a member that swaps is slow, and not short of memory.
        host.memory = memory_mib.map(|mebibytes| i64::from(mebibytes) << 20);
        host.memory_swap = host.memory;
        // Members are reached through our proxies only.
        host.publish_all_ports = Some(false);
        host.port_bindings = None;
        // Its data survives a stop, unlike a file system in memory, and goes with the container.
        let data = Mount { typ: Some(MountType::VOLUME), target: Some(DATA_VOLUME.to_owned()), ..Mount::default() };
        host.mounts = Some(vec![data]);
        let config = [("max-size", ENGINE_LOG_BYTES), ("max-file", "1")];
        let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect();
        host.log_config = Some(HostConfigLogConfig { typ: Some("json-file".to_owned()), config: Some(config) });
    })
}

impl DockerMember {
    /// Its container was created and started.
    pub(super) async fn created(&self, lifecycle: &Lifecycle) -> Result<(), EngineError> {
        let options = LogsOptionsBuilder::new().follow(true).stdout(true).stderr(true).build();
        if let Err(error) = self.keep_log(Box::pin(self.docker.logs(self.container.id(), Some(options)))) {
            tracing::warn!("cannot write the log of {}: {error}", lifecycle.index.name());
        }
        self.started(lifecycle).await
    }

    /// Copies what it writes into its log until it ends, with the limits of every member's log.
    fn keep_log(&self, mut output: impl Stream<Item = Result<LogOutput, BollardError>> + Unpin + Send + 'static) -> io::Result<()> {
        let file = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let (reader, mut writer) = io::pipe()?;
        let awaited = self.awaited_log_texts.clone();
        let copy =
            move || capped_log::append(reader, file, &awaited).inspect_err(|error| tracing::warn!("cannot write a member's log: {error}"));
        tokio::task::spawn_blocking(copy);
        tokio::spawn(async move {
            while let Some(Ok(part)) = output.next().await {
                // The thread reads on whatever happens, so that a full pipe is a matter of microseconds.
                if writer.write_all(&part.into_bytes()).is_err() {
                    break;
                }
            }
        });
        Ok(())
    }

    /// Its process was started: where it is reached, and how it will end.
    async fn started(&self, lifecycle: &Lifecycle) -> Result<(), EngineError> {
        let inspected = self.inspect().await?;
        let address = self.address(&inspected);
        let is_connected = self.endpoint(&inspected).is_some();
        let pid = inspected.state.and_then(|state| state.pid).and_then(|pid| u32::try_from(pid).ok()).unwrap_or_default();
        // One that ended at once has no address: its exit says so. One that is disconnected gets its address when it is reconnected.
        if address.is_none() && pid != 0 && is_connected {
            return Err(EngineError(format!("the container of {} has no address in its network", lifecycle.index.name())));
        }
        lifecycle.started(pid).await;
        let (docker, id, ending) = (self.docker.clone(), self.container.id().to_owned(), lifecycle.clone());
        let proxies = Arc::downgrade(&self.proxies);
        tokio::spawn(async move {
            let exit = await_end(&docker, &id).await;
            if let Some(proxies) = proxies.upgrade() {
                proxies.iter().for_each(Proxy::vacate);
            }
            ending.exited(exit).await;
        });
        if let Some(address) = address {
            if lifecycle.incarnation() == 1 {
                // Its proxies are there already: until it responds, others must not reach it through them.
                lifecycle.await_response(&Endpoint::Url(format!("http://{address}:{PEER_PORT}")), &Security::default()).await;
            }
            self.redirect(&address);
        }
        Ok(())
    }

    fn redirect(&self, address: &str) {
        for (proxy, port) in self.proxies.iter().zip([PEER_PORT, CLIENT_PORT, CLIENT_PORT]) {
            proxy.redirect(Endpoint::Url(format!("http://{address}:{port}")));
        }
    }

    async fn inspect(&self) -> Result<ContainerInspectResponse, EngineError> {
        self.docker.inspect_container(self.container.id(), None).await.map_err(failed(format!("inspect the container {}", self.name)))
    }

    /// Its place on the network; none while it is taken off.
    fn endpoint<'a>(&self, inspected: &'a ContainerInspectResponse) -> Option<&'a EndpointSettings> {
        inspected.network_settings.as_ref()?.networks.as_ref()?.get(&self.network)
    }

    /// Its address in the network; none while it does not run, or is not on it.
    fn address(&self, inspected: &ContainerInspectResponse) -> Option<String> {
        self.endpoint(inspected)?.ip_address.clone().filter(|address| !address.is_empty())
    }
}

#[async_trait]
impl MemberRunner for DockerMember {
    /// Starts it on the data it left.
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let options = AttachContainerOptionsBuilder::new().stream(true).stdout(true).stderr(true).build();
        let attached = self.docker.attach_container(self.container.id(), Some(options)).await;
        // Without a log the run goes on; the check of the logs says that there is nothing.
        let _ = self.keep_log(attached.map_err(failed(format!("show the output of the container {}", self.name)))?.output);
        self.container.start().await.map_err(failed(format!("start the container {}", self.name)))?;
        Ok(self.started(lifecycle).await?)
    }

    /// Sends a signal that ends its process.
    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        // A frozen process receives nothing.
        self.resume(lifecycle).await?;
        if signal == Signal::SIGKILL {
            // The engine may free the address before we learn of the exit.
            self.proxies.iter().for_each(Proxy::vacate);
        }
        let options = KillContainerOptionsBuilder::new().signal(signal.as_str()).build();
        match self.docker.kill_container(self.container.id(), Some(options)).await {
            // It has ended this very moment.
            Err(BollardError::DockerResponseServerError { status_code: 404 | 409, .. }) => Err(lifecycle.not_running()),
            sent => Ok(sent.map_err(failed(format!("end the container {}", self.name)))?),
        }
    }

    /// Freezes it; returns when the engine shows it frozen.
    async fn pause(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        if self.is_paused().await == Some(true) {
            return Ok(());
        }
        self.container.pause().await.map_err(failed(format!("pause the container {}", self.name)))?;
        match self.is_paused().await {
            Some(false) => Err(lifecycle.without_effect(lifecycle.pid().unwrap_or_default())),
            Some(true) | None => Ok(()),
        }
    }

    /// Lets it continue.
    async fn resume(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        if self.is_paused().await == Some(true) {
            self.container.unpause().await.map_err(failed(format!("resume the container {}", self.name)))?;
        }
        Ok(())
    }

    /// Whether the engine shows it frozen. `None` where the engine does not respond.
    async fn is_paused(&self) -> Option<bool> {
        self.inspect().await.ok()?.state?.paused
    }

    /// Waits until something else removes its container, and returns the name. Waits for ever where the engine cannot report that.
    async fn await_removal(&self) -> String {
        let options = WaitContainerOptionsBuilder::new().condition("removed").build();
        match Box::pin(self.docker.wait_container(self.container.id(), Some(options))).next().await {
            Some(
                Ok(_)
                // The exit code of its last process.
                | Err(BollardError::DockerContainerWaitError { .. } | BollardError::DockerResponseServerError { status_code: 404, .. }),
            ) => self.name.clone(),
            Some(Err(_)) | None => std::future::pending().await,
        }
    }

    /// Takes it off its network.
    async fn disconnect(&self) -> Result<(), TestbedError> {
        self.proxies.iter().for_each(Proxy::vacate);
        let wanted = NetworkDisconnectRequest { container: self.container.id().to_owned(), force: None };
        let disconnected = self.docker.disconnect_network(&self.network, wanted).await;
        Ok(disconnected.map_err(failed(format!("take the container {} off its network", self.name)))?)
    }

    /// Puts it back on its network, unless a start has done so.
    async fn reconnect(&self) -> Result<(), TestbedError> {
        if self.endpoint(&self.inspect().await?).is_none() {
            let wanted = NetworkConnectRequest { container: self.container.id().to_owned(), endpoint_config: None };
            let connected = self.docker.connect_network(&self.network, wanted).await;
            connected.map_err(failed(format!("put the container {} back on its network", self.name)))?;
        }
        // One that does not run has none, and is found when it starts.
        if let Some(address) = self.address(&self.inspect().await?) {
            self.redirect(&address);
        }
        Ok(())
    }
}

/// Waits until a container has ended.
async fn await_end(docker: &Docker, id: &str) -> ProcessExit {
    let mut waiting = Box::pin(docker.wait_container(id, None));
    let code = match waiting.next().await {
        Some(Ok(response)) => response.status_code,
        Some(Err(BollardError::DockerContainerWaitError { code, .. })) => code,
        // Someone else removed it, or the engine is gone.
        Some(Err(_)) | None => return ProcessExit::Unknown,
    };
    match i32::try_from(code - SIGNAL_CODES) {
        Ok(signal) if signal > 0 => ProcessExit::Signal(signal),
        _ => ProcessExit::Code(i32::try_from(code).unwrap_or(i32::MAX)),
    }
}
