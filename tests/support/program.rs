//! Starts the `ticketcd` binary and checks how it ended. The tests in `tests/kubernetes` use this file too.
//!
//! ```ignore
//! ticketcd(&["run", "flash-sail"]).current_dir(&directory).run().expect_code(64).expect_stderr("flash-sale");
//! ```
//!
//! The environment, the working directory and the standard streams are those of a [`Command`], except that the times of scenarios are not
//! stretched: tests that run side by side would take each other for a slow machine.

use std::ffi::OsStr;
use std::fmt;
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use serde_json::Value;

use super::agreement::Destination;
use super::short_run::Until;

/// The path of the binary, for a test that passes it to a script or uses it as the supervisor of members.
pub fn ticketcd_binary() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_ticketcd"))
}

/// The command `ticketcd ARGUMENTS`.
pub fn ticketcd(arguments: &[&str]) -> Ticketcd {
    Ticketcd::at(&ticketcd_binary()).args(arguments)
}

/// The command `WRAPPER ticketcd ARGUMENTS`, for a wrapper such as `timeout 30`. The script of `sh -c SCRIPT` finds the binary in `$0`.
pub fn ticketcd_via(wrapper: &[&str], arguments: &[&str]) -> Ticketcd {
    Ticketcd::at(Path::new(wrapper[0])).args(&wrapper[1..]).arg(ticketcd_binary()).args(arguments)
}

/// A command that has not been started yet.
#[must_use]
pub struct Ticketcd(Command);

impl Ticketcd {
    /// Starts the program at this path instead, such as a copy of the binary.
    pub fn at(program: &Path) -> Self {
        let mut command = Command::new(program);
        command.env("TICKETCD_TIME_SCALE", "1");
        Self(command)
    }

    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.0.arg(argument.as_ref());
        self
    }

    pub fn args(mut self, arguments: &[&str]) -> Self {
        self.0.args(arguments);
        self
    }

    /// Adds `--set SETTING` for each setting.
    pub fn set(self, settings: &[&str]) -> Self {
        settings.iter().fold(self, |command, setting| command.args(&["--set", setting]))
    }

    /// Says what ends the load.
    pub fn until(self, end: Until<'_>) -> Self {
        end.settings().iter().fold(self, |command, setting| command.args(&["--set", setting]))
    }

    pub fn current_dir(mut self, directory: impl AsRef<Path>) -> Self {
        self.0.current_dir(directory.as_ref());
        self
    }

    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.0.env(name, value.as_ref());
        self
    }

    pub fn envs(self, variables: &[(&str, &str)]) -> Self {
        variables.iter().fold(self, |command, (name, value)| command.env(name, value))
    }

    pub fn env_remove(mut self, name: &str) -> Self {
        self.0.env_remove(name);
        self
    }

    pub fn env_clear(mut self) -> Self {
        self.0.env_clear();
        self
    }

    pub fn stdin(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdin(stream.into());
        self
    }

    pub fn stdout(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdout(stream.into());
        self
    }

    pub fn stderr(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stderr(stream.into());
        self
    }

    /// Runs the command to its end, and captures the output that was not redirected.
    pub fn run(mut self) -> Output {
        Output::new(format!("{:?}", self.0), Some(Destination::of(&self.0)), self.0.output().unwrap())
    }

    /// Runs the command to its end and captures all output, while the test's other tasks, such as proxies, keep running.
    pub async fn run_async(self) -> Output {
        Output::new(format!("{:?}", self.0), Some(Destination::of(&self.0)), self.into_tokio().output().await.unwrap())
    }

    /// Like [`Self::run_async`], but kills the command and fails the test when the timeout expires.
    pub async fn run_within(self, timeout: Duration) -> Output {
        let command = format!("{:?}", self.0);
        tokio::time::timeout(timeout, self.run_async()).await.unwrap_or_else(|_| panic!("still running after {timeout:?}: {command}"))
    }

    /// Starts the command in the background. It inherits the streams that were not redirected.
    pub fn spawn(mut self) -> Running {
        Running { command: format!("{:?}", self.0), destination: Some(Destination::of(&self.0)), child: self.0.spawn().unwrap() }
    }

    /// For an asynchronous test that manages the process itself. The process is killed when its handle is dropped.
    pub fn into_tokio(self) -> tokio::process::Command {
        let mut command = tokio::process::Command::from(self.0);
        command.kill_on_drop(true);
        command
    }
}

/// A command that was started in the background.
pub struct Running {
    command: String,
    /// Until its runs have been checked.
    destination: Option<Destination>,
    child: Child,
}

impl Running {
    /// Like [`Child::wait`], and then checks the runs that the command made.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait()?;
        if let Some(destination) = self.destination.take().filter(|_| status.code().is_some() && !std::thread::panicking()) {
            destination.assert_runs_agree();
        }
        Ok(status)
    }

    /// Waits for the command to end, and collects the streams that were piped.
    pub fn finish(self) -> Output {
        Output::new(self.command, self.destination, self.child.wait_with_output().unwrap())
    }
}

impl Deref for Running {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Running {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

/// How a command ended. It displays as the command line, the exit code and both streams, so `"{output}"` is a complete failure message.
pub struct Output {
    command: String,
    /// `None` if a signal killed the process.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    /// How many runs it made. Their results were found to agree with themselves.
    pub runs: usize,
}

impl Output {
    fn new(command: String, destination: Option<Destination>, output: process::Output) -> Self {
        // A command that was killed may have left half a result.
        let runs = destination.filter(|_| output.status.code().is_some()).map_or(0, |destination| destination.assert_runs_agree());
        let decode = |bytes| {
            String::from_utf8(bytes)
                .unwrap_or_else(|error| panic!("{command} printed invalid UTF-8:\n{}", String::from_utf8_lossy(error.as_bytes())))
        };
        Self { code: output.status.code(), stdout: decode(output.stdout), stderr: decode(output.stderr), runs, command }
    }

    #[track_caller]
    pub fn expect_code(&self, code: i32) -> &Self {
        assert!(self.code == Some(code), "expected exit code {code}\n{self}");
        self
    }

    #[track_caller]
    pub fn expect_stdout(&self, part: &str) -> &Self {
        assert!(self.stdout.contains(part), "expected {part:?} in stdout\n{self}");
        self
    }

    #[track_caller]
    pub fn expect_stderr(&self, part: &str) -> &Self {
        assert!(self.stderr.contains(part), "expected {part:?} in stderr\n{self}");
        self
    }

    /// Looks in both streams.
    #[track_caller]
    pub fn expect_text(&self, part: &str) -> &Self {
        assert!(self.text().contains(part), "expected {part:?} in stdout or stderr\n{self}");
        self
    }

    /// Looks in both streams, and ignores where their lines were wrapped.
    #[track_caller]
    pub fn expect_unwrapped(&self, part: &str) -> &Self {
        assert!(self.unwrapped().contains(part), "expected {part:?} in stdout or stderr\n{self}");
        self
    }

    /// Parses standard output.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.stdout) {
            Ok(value) => value,
            Err(error) => panic!("expected JSON in stdout: {error}\n{self}"),
        }
    }

    /// Standard output followed by standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Both streams as one line; see [`unwrapped`].
    pub fn unwrapped(&self) -> String {
        unwrapped(&self.text())
    }
}

impl fmt::Display for Output {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ending = self.code.map_or("killed by a signal".to_owned(), |code| format!("exit code {code}"));
        write!(formatter, "$ {}\n{ending}\n--- stdout\n{}\n--- stderr\n{}", self.command, self.stdout, self.stderr)
    }
}

/// Joins the lines of a text, because the places where the program wraps a message depend on the length of the paths in it.
pub fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Parses a file that a command wrote, such as `result.json`.
pub fn read_json(file: &Path) -> Value {
    let bytes = std::fs::read(file).unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()));
    serde_json::from_slice(&bytes).unwrap_or_else(|error| panic!("{} is not JSON: {error}", file.display()))
}
