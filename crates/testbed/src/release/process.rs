//! Running other programs with a time limit.

use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use ticketcd_base::platform;
use ticketcd_history::io_reason;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub(super) struct Output {
    pub(super) status: ExitStatus,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// Why a program gave no usable output.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProcessError {
    #[error("{0} is not installed")]
    NotInstalled(String),
    #[error("cannot run {program}: {}", io_reason(.error))]
    Io { program: String, error: std::io::Error },
    #[error("{program} did not respond within {:.0} s", .after.as_secs_f64().ceil())]
    TimedOut { program: String, after: Duration },
    /// It was killed because its observer had enough.
    #[error("{0} was interrupted")]
    Interrupted(String),
    #[error("{program} failed: {reason}")]
    Failed { program: String, reason: String },
}

/// How often a program is polled. The system has no wait with a deadline.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// How many times starting a busy executable is retried.
const BUSY_RETRIES_MAX: usize = 50;
/// How much of a program's output is kept.
const KEPT_BYTES: u64 = 1024 * 1024;

/// How many lines a running program has written to a file.
pub(super) fn count_lines(file: &File) -> usize {
    // Read by position: the program writes where the shared cursor is.
    let (mut buffer, mut position, mut lines) = ([0; 16 * 1024], 0, 0);
    while let Ok(read @ 1..) = file.read_at(&mut buffer, position) {
        lines += buffer.iter().take(read).filter(|byte| **byte == b'\n').count();
        position += read as u64;
    }
    lines
}

/// Runs a program to its end, or kills it and its children when the time limit is exceeded. `may_go_on` is called many times a
/// second, with the file of its standard error.
pub(super) fn run(command: &mut Command, limit: Duration, may_go_on: &mut dyn FnMut(&File) -> bool) -> Result<Output, ProcessError> {
    let program = program_name(command);
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::NotFound => ProcessError::NotInstalled(program.clone()),
        _ => ProcessError::Io { program: program.clone(), error },
    };
    // Files, not pipes: a grandchild that survives could hold a pipe open for ever.
    let (mut stdout, mut stderr) = (tempfile::tempfile().map_err(failed)?, tempfile::tempfile().map_err(failed)?);
    command.stdin(Stdio::null()).process_group(0).env("LC_ALL", "C");
    command.stdout(stdout.try_clone().map_err(failed)?).stderr(stderr.try_clone().map_err(failed)?);
    end_with_this_thread(command);
    let mut child = spawn(command).map_err(failed)?;
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            break status;
        }
        let is_interrupted = !may_go_on(&stderr);
        if is_interrupted || started.elapsed() >= limit {
            if let Ok(group) = i32::try_from(child.id()) {
                // It may have ended just now.
                let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
            }
            child.wait().map_err(failed)?;
            return Err(match is_interrupted {
                true => ProcessError::Interrupted(program),
                false => ProcessError::TimedOut { program, after: started.elapsed() },
            });
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    Ok(Output { status, stdout: text(&mut stdout).map_err(failed)?, stderr: text(&mut stderr).map_err(failed)? })
}

/// Ctrl-C does not reach the program's own process group, so a build would otherwise go on for minutes after ticketcd has exited.
fn end_with_this_thread(command: &mut Command) {
    let platform = platform::current();
    // SAFETY: between fork and exec, the closure makes at most one system call. It neither allocates nor takes a lock.
    unsafe { command.pre_exec(|| platform.die_with_parent()) };
}

/// A file that was just written is busy for as long as another thread's child, between fork and exec, holds it open.
fn spawn(command: &mut Command) -> std::io::Result<Child> {
    for _ in 0..BUSY_RETRIES_MAX {
        match command.spawn() {
            Err(error) if error.kind() == std::io::ErrorKind::ExecutableFileBusy => std::thread::sleep(POLL_INTERVAL),
            done => return done,
        }
    }
    command.spawn()
}

/// Like [`run`], but an exit code other than 0 is an error.
pub(super) fn run_checked(command: &mut Command, limit: Duration) -> Result<String, ProcessError> {
    run_until(command, limit, &CancellationToken::new())
}

/// The same for a program that may take long, such as a download.
pub(super) fn run_until(command: &mut Command, limit: Duration, interrupted: &CancellationToken) -> Result<String, ProcessError> {
    let program = program_name(command);
    let output = run(command, limit, &mut |_| !interrupted.is_cancelled())?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let last = |text: &str| text.lines().map(str::trim).rfind(|line| !line.is_empty()).map(str::to_owned);
    let reason = last(&output.stderr).or_else(|| last(&output.stdout)).unwrap_or_else(|| output.status.to_string());
    Err(ProcessError::Failed { program, reason })
}

fn program_name(command: &Command) -> String {
    let program = Path::new(command.get_program());
    program.file_name().unwrap_or(program.as_os_str()).to_string_lossy().into_owned()
}

fn text(file: &mut File) -> std::io::Result<String> {
    file.rewind()?;
    let mut bytes = Vec::new();
    file.take(KEPT_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use super::{ProcessError, count_lines, run, run_checked};

    #[test]
    fn the_output_of_a_program_is_returned() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo out; echo err >&2; exit 3"]);
        let output = run(&mut command, Duration::from_secs(30), &mut |_| true).unwrap();
        assert_eq!((output.status.code(), output.stdout.as_str(), output.stderr.as_str()), (Some(3), "out\n", "err\n"));
    }

    #[test]
    fn a_failure_names_the_last_line() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo first >&2; echo last >&2; exit 1"]);
        assert_eq!(run_checked(&mut command, Duration::from_secs(30)).unwrap_err().to_string(), "sh failed: last");
        let none = run_checked(&mut Command::new("no-such-program-here"), Duration::from_secs(30)).unwrap_err();
        assert_eq!(none.to_string(), "no-such-program-here is not installed");
    }

    #[test]
    fn the_time_limit_ends_children_too() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 600 & wait"]);
        assert!(
            run(&mut command, Duration::from_millis(50), &mut |_| true).is_err_and(|error| matches!(error, ProcessError::TimedOut { .. }))
        );
    }

    #[test]
    fn a_program_does_not_outlive_the_thread_that_waits_for_it() {
        let start = || {
            let mut command = Command::new("sleep");
            super::end_with_this_thread(command.arg("30"));
            command.spawn()
        };
        let mut orphan = std::thread::spawn(start).join().unwrap().unwrap();
        let was_killed = orphan.wait().unwrap().code().is_none();
        assert_eq!(was_killed, ticketcd_base::platform::current().is_linux());
    }

    #[test]
    fn an_observer_sees_what_is_written_and_may_end_it() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo one >&2; echo two >&2; sleep 600"]);
        let ended = run(&mut command, Duration::from_secs(600), &mut |stderr| count_lines(stderr) < 2);
        assert!(matches!(ended, Err(ProcessError::Interrupted(_))), "{ended:?}");
    }
}
