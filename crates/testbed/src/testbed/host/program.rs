//! A user's program under a supervisor: none of its processes outlives the run, however that ends.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::Signal;
use nix::unistd::{AccessFlags, access};
use ticketcd_base::platform::{self, Process};
use ticketcd_history::member::ProcessExit;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};

use super::process_tree::ProcessTree;
use super::supervisor::Report;

/// A program that was started. Dropping it kills all of its processes.
pub struct Program {
    supervisor: Child,
    /// The supervisor kills them when this is closed.
    pipe: Option<ChildStdin>,
    reports: Lines<BufReader<ChildStdout>>,
    tree: ProcessTree,
    /// None if it had ended before it was looked at.
    first: Option<Process>,
}

/// The processes of a [`Program`]. Use it only until that has exited: their ids are reused then.
#[derive(Clone, Copy, Debug)]
pub struct Processes(ProcessTree);

impl Processes {
    /// Those that are alive.
    pub fn ids(self) -> Vec<u32> {
        self.0.alive().iter().map(|process| process.pid).collect()
    }

    /// Those that are alive, with their current states.
    pub fn alive(self) -> Vec<Process> {
        self.0.alive()
    }

    pub fn pause(self) {
        self.0.signal(Signal::SIGSTOP);
    }

    pub fn resume(self) {
        self.0.signal(Signal::SIGCONT);
    }

    pub fn kill(self) {
        self.0.signal(Signal::SIGKILL);
    }
}

/// Whether a program can be executed: a path as it is, a name in the directories of `PATH`.
///
/// # Errors
/// When there is no such file, or none that may be executed.
pub fn find(program: &OsStr) -> io::Result<()> {
    let candidates: Vec<PathBuf> = if program.as_encoded_bytes().contains(&b'/') {
        vec![program.into()]
    } else {
        std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).map(|directory| directory.join(program)).collect()
    };
    let mut files = candidates.iter().filter(|candidate| candidate.is_file()).peekable();
    let error = if files.peek().is_some() { Errno::EACCES } else { Errno::ENOENT };
    if files.any(|file| access(file, AccessFlags::X_OK).is_ok()) { Ok(()) } else { Err(error.into()) }
}

impl Program {
    /// Starts a command with these changes to the environment; a variable without a value is removed. It has no input, and all
    /// of its output goes to `output`.
    ///
    /// # Errors
    /// When the supervisor cannot be started.
    pub async fn start(supervisor: &Path, command: &[OsString], variables: &[(&str, Option<String>)], output: Stdio) -> io::Result<Self> {
        let mut supervised = Command::new(supervisor);
        supervised.arg0("ticketcd").args(["supervisor", "--program", "--"]).args(command);
        // Ctrl-C in the terminal is for the harness alone.
        supervised.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(output).process_group(0);
        for (name, value) in variables {
            match value {
                Some(value) => supervised.env(name, value),
                None => supervised.env_remove(name),
            };
        }
        let mut supervisor = supervised.spawn()?;
        let ended = || io::Error::other("its supervisor ended");
        let pipe = supervisor.stdin.take();
        let mut reports = BufReader::new(supervisor.stdout.take().ok_or_else(ended)?).lines();
        let Some(Report::Started(group)) = reports.next_line().await?.as_deref().and_then(Report::parse) else { return Err(ended()) };
        let tree = ProcessTree { supervisor: supervisor.id().ok_or_else(ended)?, group };
        Ok(Self { supervisor, pipe, reports, tree, first: platform::current().process(group) })
    }

    /// The id of its first process.
    pub fn id(&self) -> u32 {
        self.tree.group
    }

    /// Its output, if that is piped and was not taken before.
    pub fn take_output(&mut self) -> Option<ChildStderr> {
        self.supervisor.stderr.take()
    }

    pub fn processes(&self) -> Processes {
        Processes(self.tree)
    }

    /// Waits until all of its processes have ended, and returns how the first did. Cancel safe; it returns once.
    pub async fn exit(&mut self) -> ProcessExit {
        if let Some(Report::Ended(exit)) = self.reports.next_line().await.ok().flatten().as_deref().and_then(Report::parse) {
            return exit;
        }
        // The kernel has killed at most the first process with the supervisor.
        self.tree.signal(Signal::SIGKILL);
        // It has ended; this only reaps it.
        let _ = self.supervisor.try_wait();
        ProcessExit::WithSupervisor
    }

    /// Sends SIGTERM to its first process, and kills all of them if they have not ended within `grace`.
    pub async fn stop(&mut self, grace: Duration) -> ProcessExit {
        // A fault may have paused it.
        self.processes().resume();
        if let Some(first) = self.first {
            first.signal(Signal::SIGTERM);
        }
        if let Ok(exit) = tokio::time::timeout(grace, self.exit()).await {
            return exit;
        }
        self.pipe = None;
        self.exit().await
    }
}
