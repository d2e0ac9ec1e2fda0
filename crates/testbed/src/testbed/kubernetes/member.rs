//! One member, as the coordinator controls it: through the supervisor in its pod.

use std::fs::OpenOptions;
use std::io::{self, BufReader, PipeWriter, Write as _};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::{MemberIndex, io_reason};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::supervisor::{Greeting, Notice, Request, SpawnError};
use super::{CONTROL_PORT, KubernetesError, SILENCE_MAX};
use crate::net::control::{self, Token};
use crate::release::Reported;
use crate::testbed::host::capped_log;
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::runner::MemberRunner;
use crate::testbed::{Cluster, TestbedError};

/// Connects to the supervisor of a member, and returns what its etcd reports.
pub(super) fn connect(index: MemberIndex, address: IpAddr, token: &Token, image: &str) -> Result<(TcpStream, Reported), KubernetesError> {
    let greet = || -> io::Result<(TcpStream, Greeting)> {
        let mut stream = token.dial(SocketAddr::new(address, CONTROL_PORT))?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        stream.set_write_timeout(Some(SILENCE_MAX))?;
        let greeting = control::receive(&mut stream)?;
        Ok((stream, greeting))
    };
    let (stream, greeting) = greet().map_err(|error| KubernetesError::Unreachable { role: index.name(), reason: io_reason(&error) })?;
    let no_etcd = |reason: String| KubernetesError::NoEtcd { image: image.to_owned(), reason };
    let output = greeting.map_err(|error| no_etcd(error.to_string()))?;
    let reported = Reported::parse(&output).ok_or_else(|| no_etcd("its --version output is not etcd's".to_owned()))?;
    Ok((stream, reported))
}

/// What the supervisor has reported.
#[derive(Debug, Default)]
struct State {
    /// How the start that was requested last went, once that is known.
    start: Option<Result<(), SpawnError>>,
    is_paused: bool,
    is_lost: bool,
}

/// Dropping it ends the connection, and with that the pod.
pub(super) struct PodMember {
    name: String,
    supervisor: Arc<Mutex<TcpStream>>,
    start: Request,
    state: watch::Sender<State>,
}

impl PodMember {
    pub(super) fn new(
        supervisor: TcpStream,
        arguments: Vec<String>,
        cluster: &Cluster,
        lifecycle: Lifecycle,
        log: PathBuf,
        awaited_log_texts: Vec<String>,
    ) -> Result<Self, TestbedError> {
        let name = lifecycle.index.name();
        let notices = supervisor.try_clone().map_err(TestbedError::io(format!("read from the pod of {name}")))?;
        let state = watch::Sender::new(State::default());
        let supervisor = Arc::new(Mutex::new(supervisor));
        let listener = Listener {
            supervisor: Arc::clone(&supervisor),
            lifecycle,
            state: state.clone(),
            runtime: Handle::current(),
            log_path: log,
            awaited_log_texts,
            log: None,
        };
        thread::spawn(move || listener.run(notices));
        let variables = cluster.variables().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok(Self { name, supervisor, start: Request::Start { arguments, variables }, state })
    }

    /// A request has a few hundred bytes at most, so this does not block.
    fn request(&self, request: &Request) -> Result<(), TestbedError> {
        control::send(&mut *self.supervisor.lock(), request).map_err(TestbedError::io(format!("reach the pod of {}", self.name)))
    }

    /// Waits until the state is as wanted, or the supervisor is lost.
    async fn await_state(&self, is_wanted: impl Fn(&State) -> bool) {
        // The sender is a field.
        let _ = self.state.subscribe().wait_for(|state| state.is_lost || is_wanted(state)).await;
    }

    async fn set_paused(&self, is_paused: bool, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.request(&Request::Signal(if is_paused { Signal::SIGSTOP } else { Signal::SIGCONT } as i32))?;
        tokio::select! {
            () = self.await_state(|state| state.is_paused == is_paused) => {}
            () = lifecycle.await_exit() => {}
        }
        if lifecycle.is_running() { Ok(()) } else { Err(lifecycle.not_running()) }
    }
}

impl Drop for PodMember {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.supervisor.lock().shutdown(Shutdown::Both);
    }
}

#[async_trait]
impl MemberRunner for PodMember {
    async fn start(&self, _: &Lifecycle) -> Result<(), TestbedError> {
        self.state.send_modify(|state| state.start = None);
        self.request(&self.start)?;
        self.await_state(|state| state.start.is_some()).await;
        let started = self.state.borrow().start.clone().unwrap_or(Err(SpawnError::PodLost));
        started.map_err(|error| TestbedError::Failed { what: format!("start {}", self.name), reason: error.to_string() })
    }

    async fn end(&self, signal: Signal, _: &Lifecycle) -> Result<(), TestbedError> {
        self.request(&Request::Signal(signal as i32))?;
        // A stopped process handles no SIGTERM.
        self.request(&Request::Signal(Signal::SIGCONT as i32))
    }

    async fn pause(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.set_paused(true, lifecycle).await
    }

    async fn resume(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.set_paused(false, lifecycle).await
    }

    async fn is_paused(&self) -> Option<bool> {
        Some(self.state.borrow().is_paused)
    }

    async fn await_removal(&self) -> String {
        self.await_state(|_| false).await;
        self.name.clone()
    }
}

/// Receives the notices of a supervisor, on a thread of its own.
struct Listener {
    /// To respond to its heartbeats.
    supervisor: Arc<Mutex<TcpStream>>,
    lifecycle: Lifecycle,
    state: watch::Sender<State>,
    runtime: Handle,
    log_path: PathBuf,
    awaited_log_texts: Vec<String>,
    /// Of the process that runs.
    log: Option<Log>,
}

impl Listener {
    fn run(mut self, supervisor: TcpStream) {
        let mut notices = BufReader::new(supervisor);
        while self.receive(&mut notices).is_ok() {}
        // Nothing shows that etcd crashed.
        self.lifecycle.expect_end(true);
        self.state.send_modify(|state| state.is_lost = true);
        if self.lifecycle.is_running() {
            self.exited(ProcessExit::Unknown);
        }
    }

    fn receive(&mut self, notices: &mut BufReader<TcpStream>) -> io::Result<()> {
        match control::receive(notices)? {
            Notice::Started => {
                // Without a log the run goes on; the check of the logs finds none.
                self.log = Log::open(&self.log_path, self.awaited_log_texts.clone())
                    .inspect_err(|error| tracing::warn!("cannot write a member's log: {error}"))
                    .ok();
                self.runtime.block_on(self.lifecycle.started(0));
                self.state.send_modify(|state| state.start = Some(Ok(())));
            }
            Notice::NotStarted(reason) => self.state.send_modify(|state| state.start = Some(Err(reason))),
            Notice::Log => {
                let bytes = control::receive_bytes(notices)?;
                if let Some(log) = &mut self.log {
                    log.input.write_all(&bytes)?;
                }
            }
            Notice::Paused(is_paused) => self.state.send_modify(|state| state.is_paused = is_paused),
            Notice::Exited(exit) => self.exited(exit),
            Notice::Heartbeat => control::send(&mut *self.supervisor.lock(), &Request::Heartbeat)?,
        }
        Ok(())
    }

    fn exited(&mut self, exit: ProcessExit) {
        if let Some(Log { input, copying }) = self.log.take() {
            drop(input);
            if let Ok(Err(error)) = copying.join() {
                tracing::warn!("cannot write a member's log: {error}");
            }
        }
        self.state.send_modify(|state| state.is_paused = false);
        self.runtime.block_on(self.lifecycle.clone().exited(exit));
    }
}

/// The way into a member's log, with the limits of every such log.
struct Log {
    input: PipeWriter,
    copying: JoinHandle<io::Result<()>>,
}

impl Log {
    fn open(path: &Path, awaited: Vec<String>) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let (output, input) = io::pipe()?;
        Ok(Self { input, copying: thread::spawn(move || capped_log::append(output, file, &awaited)) })
    }
}
