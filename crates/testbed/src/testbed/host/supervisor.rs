//! The supervisor: a process of ours between the harness and a member, so that the member cannot outlive either.
//!
//! The harness executes its own binary again as the supervisor and holds a pipe to its standard input. The supervisor starts
//! the member in a process group of its own and reports on its standard output, see [`Report`]. When the pipe closes, however
//! the harness ended, the supervisor kills the group. When the supervisor itself is killed, the harness does, and on Linux the
//! kernel too: the member is executed by a second stage that first asks for a signal at its parent's death.
//!
//! A member may be a wrapper that starts etcd as its child. So signals go to every process of the member, see
//! `process_tree`, and the member has ended when all of them have.
//!
//! A user's script is supervised in the same way, see [`supervise_and_pass_on`]: its own input is the pipe.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, dup2_stdout, getppid};
use serde::{Deserialize, Serialize};
use ticketcd_base::platform;
use ticketcd_history::member::ProcessExit;

use super::capped_log;
use super::process_tree::{ProcessTree, end_the_rest};
pub use ticketcd_base::platform::THIS_PROGRAM;

/// How long the processes that a member leaves behind may take to end by themselves: a wrapper may end before its etcd.
const REST_GRACE: Duration = Duration::from_secs(5);

/// How long the log is waited for after the end of a member's processes.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `poll` is trusted to notice a hang-up before it is called again.
const POLL_MILLISECONDS: u16 = 1_000;

/// A line that the supervisor writes on its standard output.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The member has this process id.
    Started(u32),
    Ended(ProcessExit),
}

impl Report {
    /// Reads a line; `None` when it is none that the supervisor writes.
    pub fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }

    /// Writes the line. The harness may be gone; then it goes nowhere.
    fn write(&self) {
        let line = serde_json::to_string(self).unwrap_or_default();
        let mut output = io::stdout().lock();
        let _ = writeln!(output, "{line}").and_then(|()| output.flush());
    }
}

/// First stage: starts `command` through the second stage, which is this program with `second_stage` in front of it, and
/// waits until it ends, which it is made to when standard input does.
pub fn supervise(second_stage: &[OsString], command: &[OsString], awaited_log_texts: Vec<String>) -> io::Result<()> {
    let (mut child, tree) = start(second_stage, command, |stage| stage.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()))?;
    let log = child.stderr.take().map(|errors| keep_log(errors, awaited_log_texts)).transpose()?;
    Report::Started(child.id()).write();
    kill_at_hang_up(tree)?;
    // The harness sends SIGTERM to all of them. etcd ends at once when it gets another one while it is ending.
    let is_asked_to_end = platform::current().await_exit(&mut child)? == Some(Signal::SIGTERM);
    end_the_rest(tree, (!is_asked_to_end).then_some(Signal::SIGTERM), REST_GRACE);
    // All processes of the member have ended, so that nothing holds the pipe of its log but a process that the member gave it to.
    let deadline = Instant::now() + LOG_TIMEOUT;
    while log.as_ref().is_some_and(|log| !log.is_finished()) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
    Report::Ended(exit_of(reap(&mut child)?)).write();
    Ok(())
}

/// As [`supervise`], for a command that the harness talks to: it has this process's own standard input and output, and is killed
/// when the harness has closed its end of the input, whether the command reads on or not. Returns the command's exit code, as
/// a shell gives it.
pub fn supervise_and_pass_on(second_stage: &[OsString], command: &[OsString]) -> io::Result<u8> {
    let (mut child, tree) = start(second_stage, command, |stage| stage)?;
    // Else the harness would not see that the command closed its output.
    dup2_stdout(File::open("/dev/null")?)?;
    kill_at_hang_up(tree)?;
    platform::current().await_exit(&mut child)?;
    // What it started and left behind does not outlive it either.
    end_the_rest(tree, None, Duration::ZERO);
    Ok(exit_code(reap(&mut child)?))
}

/// As [`supervise`], for a user's program: all that it writes goes to this process's own standard error. The harness sends SIGTERM to
/// its first process alone, so that a wrapper can end its children in its own order.
pub fn supervise_program(second_stage: &[OsString], command: &[OsString]) -> io::Result<()> {
    let (mut child, tree) = start(second_stage, command, |stage| stage.stdin(Stdio::null()).stdout(io::stderr()))?;
    Report::Started(child.id()).write();
    kill_at_hang_up(tree)?;
    platform::current().await_exit(&mut child)?;
    end_the_rest(tree, Some(Signal::SIGTERM), REST_GRACE);
    Report::Ended(exit_of(reap(&mut child)?)).write();
    Ok(())
}

/// Starts the second stage. Processes that lose their parent become children of this one. Call it on the main thread: the signal at a
/// parent's death is tied to the thread that forked.
fn start(second_stage: &[OsString], command: &[OsString], streams: fn(&mut Command) -> &mut Command) -> io::Result<(Child, ProcessTree)> {
    block_terminal_signals()?;
    platform::current().adopt_orphans()?;
    let supervisor = std::process::id();
    let mut stage = Command::new(platform::current().this_program());
    stage.args(second_stage).arg(supervisor.to_string()).arg("--").args(command).process_group(0);
    let child = streams(&mut stage).spawn()?;
    let tree = ProcessTree { supervisor, group: child.id() };
    Ok((child, tree))
}

/// Kills all processes of a command when the harness has closed its end of standard input, or is gone.
fn kill_at_hang_up(tree: ProcessTree) -> io::Result<()> {
    let kill = move || {
        await_hang_up();
        tree.signal(Signal::SIGKILL);
    };
    std::thread::Builder::new().name("pipe".to_owned()).spawn(kill).map(drop)
}

/// Keeps what the member writes to its standard error in the log, which is this process's own.
fn keep_log(errors: ChildStderr, awaited: Vec<String>) -> io::Result<JoinHandle<()>> {
    let log = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    // A log that cannot be written ends no member; the check of the logs finds what is there.
    std::thread::Builder::new().name("log".to_owned()).spawn(move || drop(capped_log::append(errors, log, &awaited)))
}

/// Blocks the signals of a terminal: only the harness decides when a process of ours ends. Call it on the main thread,
/// before there is another; the second stage unblocks them.
fn block_terminal_signals() -> io::Result<()> {
    let ignored: SigSet = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT].into_iter().collect();
    Ok(ignored.thread_block()?)
}

/// Waits until the harness is gone, or needs the run no longer. Signals from the terminal do not end this process, then and later.
pub fn await_end_of_run() -> io::Result<()> {
    block_terminal_signals()?;
    await_hang_up();
    Ok(())
}

/// Second stage: becomes `command`, after asking to be killed when `parent` dies.
///
/// # Errors
/// When the command cannot be executed, or the parent is dead already.
pub fn become_member(parent: u32, command: &[OsString]) -> io::Result<Infallible> {
    let (program, arguments) = command.split_first().ok_or_else(|| io::Error::other("no command"))?;
    platform::current().die_with_parent()?;
    if u32::try_from(getppid().as_raw()).ok() != Some(parent) {
        return Err(io::Error::other("the supervisor is gone"));
    }
    platform::current().allow_huge_pages()?;
    // The signals that the supervisor blocks are inherited: a shell script would never see SIGTERM.
    SigSet::empty().thread_set_mask()?;
    Err(Command::new(program).args(arguments).exec())
}

/// Returns when the harness has closed its end of standard input, or is gone. Reads nothing: what is in it is the command's.
fn await_hang_up() {
    // macOS reports a hang-up only when it is asked for, and may return early, or miss it, while there is input.
    // After an error there is no way to know, and nothing to wait for.
    while let Ok(0) | Err(Errno::EINTR) = poll(&mut [PollFd::new(io::stdin().as_fd(), PollFlags::POLLHUP)], POLL_MILLISECONDS) {
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Reaps a command whose processes have all ended, and those of them that were adopted. Nobody else may do so.
fn reap(first: &mut Child) -> io::Result<ExitStatus> {
    let status = first.wait()?;
    while waitpid(None::<Pid>, Some(WaitPidFlag::WNOHANG)).is_ok_and(|other| other != WaitStatus::StillAlive) {}
    Ok(status)
}

/// The exit code of a shell for a command that ended so.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}

fn exit_of(status: ExitStatus) -> ProcessExit {
    status.code().map(ProcessExit::Code).or(status.signal().map(ProcessExit::Signal)).unwrap_or(ProcessExit::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_read_back() {
        for report in [
            Report::Started(4711),
            Report::Ended(ProcessExit::Code(1)),
            Report::Ended(ProcessExit::Signal(9)),
            Report::Ended(ProcessExit::Unknown),
        ] {
            assert_eq!(Report::parse(&serde_json::to_string(&report).unwrap()), Some(report));
        }
        assert_eq!(Report::parse("started soon"), None);
        assert_eq!(Report::parse(""), None);
    }

    #[test]
    fn an_end_is_passed_on_as_a_shell_does() {
        assert_eq!(exit_code(ExitStatus::from_raw(9)), 137);
        assert_eq!(exit_code(ExitStatus::from_raw(3 << 8)), 3);
    }

    #[test]
    fn an_exit_is_a_code_or_a_signal() {
        assert_eq!(exit_of(ExitStatus::from_raw(9)), ProcessExit::Signal(9));
        assert_eq!(exit_of(ExitStatus::from_raw(2 << 8)), ProcessExit::Code(2));
    }
}
