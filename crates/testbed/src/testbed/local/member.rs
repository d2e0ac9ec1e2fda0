//! One member: its directory, its flags, and its supervised processes.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ticketcd_base::platform::{self, Process};
use ticketcd_client::etcd::{Endpoint, Security, unix_socket};
use ticketcd_history::event::{Event, Invalid};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::io_reason;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::secrets;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::peer_port::PeerPort;
use super::{CLIENT_SOCKET, DATA, Disk, PEER_SOCKET};
use crate::release::{EtcdBinary, Etcdutl};
use crate::testbed::flags::{self, Setting};
use crate::testbed::host::process_tree::ProcessTree;
use crate::testbed::host::supervisor::Report;
use crate::testbed::lifecycle::Lifecycle;
use crate::testbed::runner::{MemberRunner, Recovery};
use crate::testbed::{Access, Server, TestbedError, ignore_missing};

/// How long a supervisor may take to start its member; it takes milliseconds unless the machine is stuck.
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(20);

/// How long processes may take to be stopped after SIGSTOP; it takes microseconds unless one waits for a disk.
const STOPPED_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two looks at a member's processes or its socket.
const INTERVAL: Duration = Duration::from_millis(10);

/// Where a member listens while it is forced into a new cluster. No client knows this socket.
const PRIVATE_SOCKET: &str = "private:1";

/// The lines that a supervisor writes.
type Reports = Lines<BufReader<ChildStdout>>;

/// What runs one member on this machine.
pub(super) struct LocalMember {
    pub(super) directory: PathBuf,
    pub(super) log: PathBuf,
    pub(super) awaited_log_texts: Vec<String>,
    pub(super) supervisor: PathBuf,
    /// What it is started with the next time; its flags are made for each release anew.
    pub(super) etcd: Mutex<EtcdBinary>,
    pub(super) setting: Mutex<Setting>,
    /// The name and the peer URL of every member. Its setting has only those that the cluster had when it joined.
    pub(super) all_members: Vec<(String, String)>,
    /// Set if its peers use TLS.
    pub(super) peer_port: Option<PeerPort>,
    /// Where faults can reach it.
    pub(super) disk: Option<Arc<Disk>>,
    pub(super) process: Mutex<Option<Supervised>>,
    /// Shared by members that must start one after the other.
    pub(super) start_turn: Option<Arc<tokio::sync::Mutex<()>>>,
    /// Whether it starts with `--force-new-cluster`.
    pub(super) is_forced: AtomicBool,
}

/// A started process. Dropping it closes the supervisor's pipe, which kills the member.
pub(super) struct Supervised {
    /// The first process that was started, and all that came of it.
    tree: ProcessTree,
    /// The process that responds on the socket, once one does.
    server: Arc<OnceLock<Responding>>,
    _pipe: ChildStdin,
}

/// The process that listens on a member's socket.
#[derive(Clone, Copy)]
struct Responding {
    process: Process,
    /// Whether it was started for this member.
    server: Server,
}

#[async_trait]
impl MemberRunner for LocalMember {
    /// Starts it on the data it left, if any.
    async fn start(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let Some(turn) = &self.start_turn else { return self.launch(lifecycle).await };
        let _turn = turn.lock().await;
        self.launch(lifecycle).await?;
        let Access { endpoint, security } = self.peer_access();
        lifecycle.await_response(&endpoint, &security).await;
        Ok(())
    }

    async fn end(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.signal(signal, lifecycle)
    }

    /// SIGSTOP; returns when etcd is shown stopped.
    async fn pause(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let deadline = Instant::now() + STOPPED_TIMEOUT;
        loop {
            // Again in each round: a process that was about to fork has a child that runs.
            self.signal(Signal::SIGSTOP, lifecycle)?;
            if !lifecycle.is_running() || self.is_paused().await != Some(false) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let pid = self.responding().map(|responding| responding.process.pid).or(lifecycle.pid()).unwrap_or_default();
                // What was stopped must not stay so when no fault heals it.
                self.signal(Signal::SIGCONT, lifecycle)?;
                return Err(lifecycle.without_effect(pid));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn resume(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        self.signal(Signal::SIGCONT, lifecycle)
    }

    /// Whether the operating system shows all its processes stopped, and the one that responds is among them. `None` where there
    /// is no process.
    async fn is_paused(&self) -> Option<bool> {
        let is_foreign = self.responding().is_some_and(|responding| matches!(responding.server, Server::Foreign(_)));
        self.tree().map(|tree| tree.is_stopped() && !is_foreign)
    }

    /// The process that responds for it.
    fn server(&self, _: &Lifecycle) -> Server {
        self.responding().map_or(Server::None, |responding| responding.server)
    }

    /// The process that responded, if it runs on.
    fn still_responds(&self) -> Option<u32> {
        self.responding().map(|responding| responding.process).filter(Process::still_runs).map(|process| process.pid)
    }

    fn etcd(&self) -> Option<&Mutex<EtcdBinary>> {
        Some(&self.etcd)
    }

    /// Empties its disk, and has it start as a new member of a cluster of these members.
    fn make_new(&self, members: Vec<(String, String)>) -> Result<(), TestbedError> {
        self.wipe()?;
        let mut setting = self.setting.lock();
        (setting.members, setting.joins) = (members, true);
        Ok(())
    }

    fn peer_url(&self) -> Option<String> {
        Some(self.setting.lock().peer_url.clone())
    }

    fn disk(&self) -> Option<Arc<Disk>> {
        self.disk.clone()
    }

    fn database(&self) -> Option<PathBuf> {
        Some(self.stored_data().join("member/snap/db"))
    }

    fn recovery(&self) -> Result<&dyn Recovery, TestbedError> {
        Ok(self)
    }
}

impl Recovery for LocalMember {
    fn snapshot_path(&self) -> PathBuf {
        self.directory.join("snapshot.db")
    }

    fn restore(&self, snapshot: &Path, bump: u64) -> Result<(), TestbedError> {
        self.setting.lock().members.clone_from(&self.all_members);
        let (etcd, member) = (self.etcd.lock().clone(), self.setting.lock().to_restore(&self.directory));
        self.wipe()?;
        Etcdutl::of(&etcd)?.restore(snapshot, &member, bump)?;
        self.disk.iter().for_each(|disk| disk.write_back());
        Ok(())
    }

    fn set_forced(&self, is_forced: bool) {
        self.is_forced.store(is_forced, Ordering::Relaxed);
    }

    fn private_endpoint(&self) -> Endpoint {
        Endpoint::Unix(self.directory.join(PRIVATE_SOCKET))
    }
}

impl LocalMember {
    /// Where it listens for its peers.
    pub(super) fn peer_access(&self) -> Access {
        let socket = || Access { endpoint: Endpoint::Unix(self.directory.join(PEER_SOCKET)), security: Security::default() };
        self.peer_port.as_ref().map_or_else(socket, PeerPort::access)
    }

    /// Removes its data, if it has any. The directory goes too unless it is a disk, because etcd 3.4 doesn't restore into an empty one.
    fn wipe(&self) -> Result<(), TestbedError> {
        let removed = match &self.disk {
            Some(disk) => disk.wipe(),
            None => ignore_missing(fs::remove_dir_all(self.stored_data())),
        };
        removed.map_err(TestbedError::io(format!("remove {}", self.stored_data().display())))
    }

    /// Where this process reaches its data, which is never through the mount of a disk.
    fn stored_data(&self) -> PathBuf {
        self.disk.as_ref().map_or_else(|| self.directory.join(DATA), |disk| disk.storage().to_owned())
    }

    async fn launch(&self, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        // A killed member leaves its sockets behind, and binding fails while they are there.
        for socket in [PEER_SOCKET, CLIENT_SOCKET, PRIVATE_SOCKET].map(|name| self.directory.join(name)) {
            ignore_missing(fs::remove_file(&socket)).map_err(TestbedError::io(format!("remove the old socket {}", socket.display())))?;
        }
        let mut child = self.spawn()?;
        let no_pipe = || self.supervisor_failed("it has no pipes");
        let pipe = child.stdin.take().ok_or_else(no_pipe)?;
        let mut reports = BufReader::new(child.stdout.take().ok_or_else(no_pipe)?).lines();
        // Zero would stand for the parent of every process.
        let supervisor = child.id().ok_or_else(|| self.supervisor_failed("it has ended"))?;
        let group = self.read_pid(&mut reports).await?;
        let (tree, server) = (ProcessTree { supervisor, group }, Arc::new(OnceLock::new()));
        *self.process.lock() = Some(Supervised { tree, server: Arc::clone(&server), _pipe: pipe });
        lifecycle.started(group).await;
        let (lifecycle, socket) = (lifecycle.clone(), self.directory.join(CLIENT_SOCKET));
        tokio::spawn(async move {
            let mut end = pin!(await_end(reports, child, tree, &server));
            let exit = tokio::select! {
                exit = &mut end => exit,
                () = find_server(&socket, tree, &server, &lifecycle) => end.await,
            };
            lifecycle.exited(exit).await;
        });
        Ok(())
    }

    fn responding(&self) -> Option<Responding> {
        self.process.lock().as_ref()?.server.get().copied()
    }

    /// Sends a signal to all its processes.
    fn signal(&self, signal: Signal, lifecycle: &Lifecycle) -> Result<(), TestbedError> {
        let is_sent = lifecycle.is_running() && self.tree().is_some_and(|tree| tree.signal(signal));
        if !is_sent {
            return Err(lifecycle.not_running());
        }
        match &self.disk {
            Some(disk) if signal == Signal::SIGKILL => disk.user_killed(),
            Some(disk) => disk.user_signalled(),
            None => {}
        }
        Ok(())
    }

    fn tree(&self) -> Option<ProcessTree> {
        self.process.lock().as_ref().map(|process| process.tree)
    }

    fn spawn(&self) -> Result<Child, TestbedError> {
        let what = format!("open the log file {}", self.log.display());
        let log = OpenOptions::new().create(true).append(true).open(&self.log).map_err(TestbedError::io(what))?;
        let mut command = Command::new(&self.supervisor);
        let etcd = self.etcd.lock();
        let mut setting = self.setting.lock().clone();
        if self.is_forced.load(Ordering::Relaxed) {
            setting.listen_client_url = setting.listen_client_url.replace(CLIENT_SOCKET, PRIVATE_SOCKET);
            setting.cluster.flags.push("--force-new-cluster".to_owned());
        }
        command.arg0("ticketcd").arg("supervisor").args(self.awaited_log_texts.iter().map(|text| format!("--keep={text}")));
        command.arg("--").arg(&etcd.path).args(flags::arguments(&setting, &etcd.version));
        command.current_dir(&self.directory).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        // Ctrl-C in the terminal is for the harness alone.
        command.process_group(0);
        flags::withhold_variables(command.as_std_mut());
        command.envs(setting.cluster.variables());
        // The supervisor writes the log.
        command.envs(secrets::handed_over());
        command.spawn().map_err(|error| self.supervisor_failed(io_reason(&error)))
    }

    fn supervisor_failed(&self, reason: impl Into<String>) -> TestbedError {
        TestbedError::Failed { what: format!("run {}", self.supervisor.display()), reason: reason.into() }
    }

    async fn read_pid(&self, reports: &mut Reports) -> Result<u32, TestbedError> {
        let line = tokio::time::timeout(SUPERVISOR_TIMEOUT, reports.next_line()).await;
        let line = line.map_err(|_| self.supervisor_failed(format!("no report within {SUPERVISOR_TIMEOUT:?}")))?;
        // No line: the supervisor ended, and the log says why.
        let line = line.map_err(|error| self.supervisor_failed(io_reason(&error)))?.unwrap_or_default();
        match Report::parse(&line) {
            Some(Report::Started(pid)) => Ok(pid),
            _ => Err(self.supervisor_failed(format!("unexpected first message from the supervisor: {line:?}; see {}", self.log.display()))),
        }
    }
}

/// Waits until a process responds on the socket, and keeps which.
async fn find_server(socket: &Path, tree: ProcessTree, server: &OnceLock<Responding>, lifecycle: &Lifecycle) {
    let responding = loop {
        if let Some(responding) = responding_on(socket, tree).await {
            break responding;
        }
        tokio::time::sleep(INTERVAL).await;
    };
    // At the first start it is part of the testbed's health.
    if let Server::Foreign(pid) = responding.server
        && lifecycle.incarnation() > 1
    {
        let reason = InvalidReason::ForeignProcess { member: lifecycle.index, pid };
        lifecycle.sink.record(Event::Invalid(Invalid { at: lifecycle.sink.now(), reason })).await;
    }
    // It is set once.
    let _ = server.set(responding);
}

async fn responding_on(socket: &Path, tree: ProcessTree) -> Option<Responding> {
    let peer = unix_socket::connect(socket).await.ok()?.peer_cred().ok()?;
    let pid = peer.pid().and_then(|pid| u32::try_from(pid).ok()).unwrap_or_default();
    let server = if tree.contains(pid) { Server::Own } else { Server::Foreign(pid) };
    // There is nothing to read about one of another name space. One that has ended meanwhile, by a kill right after its start for example,
    // responds no more, and is no foreign one because it is missing among those that run.
    let process = platform::current().process(pid).or_else(|| (pid == 0).then(Process::default));
    process.filter(Process::is_alive).map(|process| Responding { process, server })
}

async fn await_end(mut reports: Reports, mut supervisor: Child, tree: ProcessTree, server: &OnceLock<Responding>) -> ProcessExit {
    let mut exit = None;
    while let Ok(Some(line)) = reports.next_line().await {
        if let Some(Report::Ended(reported)) = Report::parse(&line) {
            exit = Some(reported);
        }
    }
    // Reaped so that no zombie is left; how it ended matters only when it did not report the member's exit.
    let supervised = supervisor.wait().await;
    if exit.is_none() {
        // The kernel has killed at most the first process with its supervisor, and not what that one had started.
        tree.signal(Signal::SIGKILL);
        // One that had left the group is not below the supervisor any more, but it is known.
        if let Some(Responding { process, server: Server::Own }) = server.get() {
            process.signal(Signal::SIGKILL);
        }
    }
    exit.unwrap_or(if supervised.is_ok() { ProcessExit::WithSupervisor } else { ProcessExit::Unknown })
}
