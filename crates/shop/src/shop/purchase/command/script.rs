//! A process of the user's script, which reads and writes lines.

use std::ffi::OsString;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde_json::Value;
use ticketcd_history::secrets;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use super::error::ScriptError;
use super::log::ScriptLog;
use super::protocol::ScriptMessage;
use super::scratch::{Scratch, ScratchMode};

/// The longest line that a script may write, bytes: etcd itself accepts no larger request.
const LINE_BYTES_MAX: u64 = 4 << 20;
/// Letters of a line that an error shows.
const SHOWN_LETTERS: usize = 200;
/// How long a script that has ended gets to have its exit status collected.
const EXIT_WAIT: Duration = Duration::from_millis(200);

/// What a script is started from.
#[derive(Debug)]
pub struct Program {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The supervisor that ends the script when ticketcd ends, and the log of its standard error. `None` outside a run.
    pub supervision: Option<(PathBuf, Arc<ScriptLog>)>,
    /// Set if the script gets a scratch folder.
    pub scratch_mode: Option<ScratchMode>,
    /// That folder, once the first process has been started.
    pub scratch: Mutex<Option<Scratch>>,
}

/// A running script. Dropping it ends its process group. In a run a supervisor does that, also when this program is killed, and
/// what the script writes to standard error is kept; elsewhere its standard error goes where ours goes.
#[derive(Debug)]
pub struct Script {
    name: String,
    is_supervised: bool,
    has_written: bool,
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Program {
    /// Starts a process of the script, in a process group of its own.
    pub fn start(&self) -> Result<Script, ScriptError> {
        let name = secrets::hide_words(&self.command.iter().map(String::as_str).collect::<Vec<_>>()).join(" ");
        let not_started = |error: io::Error| ScriptError::NotStarted { script: name.clone(), error };
        let program = self.command.first().map_or("", String::as_str);
        let mut scratch = self.scratch.lock();
        if let (Some(mode), None) = (self.scratch_mode, scratch.as_ref()) {
            let supervisor = self.supervision.as_ref().map(|(supervisor, _)| supervisor.as_path());
            *scratch = Some(Scratch::create(mode, &self.command, supervisor).map_err(ScriptError::NoScratch)?);
        }
        let words = scratch.as_ref().map_or_else(|| self.command.iter().map(OsString::from).collect(), |scratch| scratch.words.clone());
        let executable = words.first().cloned().unwrap_or_default();
        let mut command = Command::new(&executable);
        if let Some((supervisor, _)) = &self.supervision {
            // The supervisor could report that there is no such program only when the script is needed.
            find(program, std::env::var_os("PATH").as_deref().map(std::env::split_paths).into_iter().flatten())
                .map_err(|code| not_started(code.into()))?;
            command = Command::new(supervisor);
            command.arg0("ticketcd").args(["supervisor", "--pass-on", "--"]).arg(&executable).stderr(Stdio::piped());
        }
        if let Some(scratch) = scratch.as_ref() {
            scratch.confine(command.as_std_mut());
        }
        command.args(words.iter().skip(1)).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut child = command.spawn().map_err(not_started)?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.ok_or_else(|| not_started(io::ErrorKind::BrokenPipe.into()))?;
        if let (Some((_, log)), Some(errors)) = (&self.supervision, child.stderr.take()) {
            let log = Arc::clone(log);
            // It ends with the last process that holds the other end of the pipe.
            tokio::spawn(async move { log.keep(errors).await });
        }
        Ok(Script { name, is_supervised: self.supervision.is_some(), has_written: false, child, input, output: BufReader::new(output) })
    }
}

impl Script {
    pub fn is_starting(&self) -> bool {
        !self.has_written
    }

    /// Sends a line to the script.
    ///
    /// # Errors
    /// When the script has ended, or does not read the line before the deadline.
    pub async fn send(&mut self, message: &Value, deadline: Instant) -> Result<(), ScriptError> {
        let written = timeout_at(deadline, self.input.write_all(format!("{message}\n").as_bytes())).await;
        self.explain(written).await
    }

    /// Receives the next line of the script.
    ///
    /// # Errors
    /// When the script has ended, does not write a line before the deadline, or writes one that is not part of the protocol.
    pub async fn receive(&mut self, deadline: Instant) -> Result<ScriptMessage, ScriptError> {
        let mut line = Vec::new();
        let read = async {
            match (&mut self.output).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? {
                0 => Err(io::Error::other("it closed its standard output")),
                _ if !line.ends_with(b"\n") => Err(io::Error::other("its last line is not terminated")),
                _ => Ok(()),
            }
        };
        let read = timeout_at(deadline, read).await;
        self.explain(read).await?;
        self.has_written = true;
        serde_json::from_slice(&line).map_err(|error| {
            let line: String = secrets::mask_output(&String::from_utf8_lossy(&line)).trim_end().chars().take(SHOWN_LETTERS).collect();
            ScriptError::MalformedLine { script: self.name.clone(), line, error }
        })
    }

    /// Why a line was not sent or received, if it was not.
    async fn explain(&mut self, exchanged: Result<io::Result<()>, Elapsed>) -> Result<(), ScriptError> {
        match exchanged {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => match timeout(EXIT_WAIT, self.child.wait()).await {
                Ok(Ok(status)) => Err(ScriptError::Exited { script: self.name.clone(), status }),
                _ => Err(ScriptError::Disconnected { script: self.name.clone(), error }),
            },
            Err(_) => Err(ScriptError::TimedOut { script: self.name.clone() }),
        }
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // The supervisor notices that its pipe is closed, and kills the whole group, which is not known here.
        if self.is_supervised {
            return;
        }
        // Without an id it has ended and was waited for.
        if let Some(group) = self.child.id().and_then(|id| i32::try_from(id).ok()) {
            // The process may have ended.
            let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        }
    }
}

/// Finds a program as an execution does: a path as it is, a name in the directories of `path`.
fn find(program: &str, path: impl Iterator<Item = PathBuf>) -> Result<(), Errno> {
    let candidates: Vec<PathBuf> =
        if program.contains('/') { vec![PathBuf::from(program)] } else { path.map(|directory| directory.join(program)).collect() };
    let files = candidates.iter().filter_map(|candidate| candidate.metadata().ok()).filter(std::fs::Metadata::is_file);
    let modes: Vec<u32> = files.map(|file| file.permissions().mode()).collect();
    if modes.is_empty() {
        return Err(Errno::ENOENT);
    }
    if modes.iter().any(|mode| mode & 0o111 != 0) { Ok(()) } else { Err(Errno::EACCES) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_found_as_a_shell_finds_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("data"), b"x").unwrap();
        std::fs::write(path("run"), b"x").unwrap();
        std::fs::set_permissions(path("run"), std::fs::Permissions::from_mode(0o755)).unwrap();
        let found = |program: &str| find(program, ["/nowhere".into(), directory.path().to_owned()].into_iter());
        assert_eq!(found("run"), Ok(()));
        assert_eq!(found(&path("run").display().to_string()), Ok(()));
        assert_eq!(found("data"), Err(Errno::EACCES));
        for missing in ["nothing", "./run", "/no/such/program"] {
            assert_eq!(found(missing), Err(Errno::ENOENT), "{missing}");
        }
    }
}
