//! The first process of a member's pod. It runs etcd as the coordinator requests, and ends when the coordinator is gone.
//!
//! etcd's images have neither a shell nor a C library. So an init container [installs](install) this program in a volume of the pod,
//! together with the libraries that it has loaded.

use std::fs;
use std::io::{self, Read as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_base::platform;
use ticketcd_history::io_reason;
use ticketcd_history::member::ProcessExit;

use super::{SILENCE_MAX, UNUSED_TIMEOUT};
use crate::net::control;
use crate::testbed::flags;

/// How often a supervisor shows that it is there. The coordinator responds each time.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The names of this program and of the dynamic loader, where they are installed.
pub(super) const PROGRAM: &str = "ticketcd";
pub(super) const LOADER: &str = "ld.so";

/// It is on the `PATH` of its image.
const ETCD: &str = "etcd";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Start { arguments: Vec<String>, variables: Vec<(String, String)> },
    Signal(i32),
    Heartbeat,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
    Started,
    NotStarted(SpawnError),
    /// The next bytes of etcd's standard error follow.
    Log,
    /// Whether the kernel shows etcd stopped.
    Paused(bool),
    /// It follows the end of the log.
    Exited(ProcessExit),
    Heartbeat,
}

/// The first message of a supervisor: what `etcd --version` printed, or why it did not run.
pub(super) type Greeting = Result<String, SpawnError>;

/// Why etcd could not be started in its pod.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub(super) enum SpawnError {
    /// The reason that the pod's operating system gave.
    #[error("{0}")]
    System(String),
    #[error("its pod was lost")]
    PodLost,
}

impl From<io::Error> for SpawnError {
    fn from(error: io::Error) -> Self {
        Self::System(io_reason(&error))
    }
}

/// Copies this program and its libraries into a directory.
///
/// # Errors
/// When they cannot be copied, or the program is linked statically.
pub fn install(directory: &Path) -> io::Result<()> {
    let program = std::env::current_exe()?;
    fs::copy(&program, directory.join(PROGRAM))?;
    for library in platform::current().mapped_files()? {
        let name = library.file_name().unwrap_or_default().to_string_lossy();
        if name.contains(".so") {
            fs::copy(&library, directory.join(if name.starts_with("ld-") { LOADER } else { &name }))?;
        }
    }
    if directory.join(LOADER).exists() { Ok(()) } else { Err(io::Error::other("this build of ticketcd has no dynamic loader")) }
}

/// The connection to the coordinator, for the threads that write to it.
#[derive(Clone)]
struct Coordinator(Arc<Mutex<TcpStream>>);

impl Coordinator {
    fn notify(&self, notice: &Notice) -> io::Result<()> {
        control::send(&mut *self.0.lock(), notice)
    }

    fn log(&self, bytes: &[u8]) -> io::Result<()> {
        let mut stream = self.0.lock();
        control::send(&mut *stream, &Notice::Log)?;
        control::send_bytes(&mut *stream, bytes)
    }
}

/// Serves the coordinator until it disconnects or falls silent. The container ends with this process, and etcd with the container. Call it before
/// there is a second thread.
pub fn serve(mut stream: TcpStream) -> io::Result<()> {
    exit_on_termination()?;
    platform::current().allow_huge_pages()?;
    control::send(&mut stream, &version())?;
    let coordinator = Coordinator(Arc::new(Mutex::new(stream.try_clone()?)));
    let beating = coordinator.clone();
    thread::spawn(move || {
        while beating.notify(&Notice::Heartbeat).is_ok() {
            thread::sleep(HEARTBEAT);
        }
    });
    let mut running = None;
    // The coordinator responds to heartbeats only once it has connected to every pod, and started the members before this one.
    stream.set_read_timeout(Some(UNUSED_TIMEOUT))?;
    while let Ok(request) = control::receive(&mut stream) {
        match request {
            Request::Heartbeat => stream.set_read_timeout(Some(SILENCE_MAX))?,
            Request::Start { arguments, variables } => match etcd().args(arguments).envs(variables).stdout(Stdio::null()).spawn() {
                Ok(child) => running = Some(follow(child, coordinator.clone())?),
                Err(error) => coordinator.notify(&Notice::NotStarted(error.into()))?,
            },
            Request::Signal(number) => {
                if let (Some(group), Ok(signal)) = (running, Signal::try_from(number)) {
                    // It may have ended this very moment, which is reported.
                    let _ = killpg(group, signal);
                }
            }
        }
    }
    Ok(())
}

/// An eviction begins with SIGTERM. Exiting then ends the connection before etcd is killed, which would look like a crash.
fn exit_on_termination() -> io::Result<()> {
    let termination = SigSet::from(Signal::SIGTERM);
    termination.thread_block()?;
    thread::spawn(move || {
        if termination.wait().is_ok() {
            std::process::exit(0);
        }
    });
    Ok(())
}

fn etcd() -> Command {
    let mut etcd = Command::new(ETCD);
    flags::withhold_variables(&mut etcd);
    etcd.stdin(Stdio::null()).stderr(Stdio::piped()).process_group(0);
    etcd
}

fn version() -> Greeting {
    let output = etcd().arg("--version").output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reports that etcd was started, and from then on what it logs and what becomes of it. Returns its process group.
fn follow(mut etcd: Child, coordinator: Coordinator) -> io::Result<Pid> {
    coordinator.notify(&Notice::Started)?;
    let pid = Pid::from_raw(etcd.id().cast_signed());
    let logging = coordinator.clone();
    let log = etcd.stderr.take().map(|log| thread::spawn(move || copy_log(log, &logging)));
    // When the coordinator is gone, the main thread ends this process.
    thread::spawn(move || -> io::Result<()> {
        let exit = await_exit(pid, &coordinator)?;
        // What a wrapper has left would keep the log open.
        let _ = killpg(pid, Signal::SIGKILL);
        let _ = log.map(thread::JoinHandle::join);
        coordinator.notify(&Notice::Exited(exit))
    });
    Ok(pid)
}

fn copy_log(mut log: ChildStderr, coordinator: &Coordinator) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    loop {
        match log.read(&mut buffer)? {
            0 => return Ok(()),
            bytes => coordinator.log(&buffer[..bytes])?,
        }
    }
}

fn await_exit(pid: Pid, coordinator: &Coordinator) -> io::Result<ProcessExit> {
    loop {
        match waitpid(pid, Some(WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED)) {
            Ok(WaitStatus::Exited(_, code)) => return Ok(ProcessExit::Code(code)),
            Ok(WaitStatus::Signaled(_, signal, _)) => return Ok(ProcessExit::Signal(signal as i32)),
            Ok(WaitStatus::Stopped(..)) => coordinator.notify(&Notice::Paused(true))?,
            Ok(WaitStatus::Continued(_)) => coordinator.notify(&Notice::Paused(false))?,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return Ok(ProcessExit::Unknown),
        }
    }
}
