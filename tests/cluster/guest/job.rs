//! One ticketcd command in the background, and what its exit code and its output say.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::credentials::PASSWORD;
use crate::support::{Running, read_json, ticketcd_via, unwrapped};

/// A command inherits the signals that the test ignores, as it would under `nohup`, and would then never notice its ending.
const WITH_DEFAULT_SIGNALS: [&str; 2] = ["env", "--default-signal=HUP,INT,TERM"];

/// These errors have the exit code of a refusal, but mean that the test's command line or scenario is out of date.
const MISTAKES: [&str; 3] = ["has no flag", "unknown key", "there is no metric"];

/// Dropping it kills the command.
pub struct Job {
    /// Such as `run-0` or `clean`. A run has its directory under this name.
    pub name: String,
    command_line: String,
    directory: PathBuf,
    log: PathBuf,
    process: Running,
    status: Option<ExitStatus>,
    pub signal_sent: Option<Signal>,
}

impl Job {
    /// Starts a command line as if a user had typed it. The line begins with `ticketcd`.
    pub fn start(name: &str, command_line: &str, directory: &Path) -> Self {
        let arguments = command_line.strip_prefix("ticketcd ").unwrap();
        let script = format!("exec \"$0\" {arguments}");
        let wrapper = [&WITH_DEFAULT_SIGNALS[..], &["sh", "-c", &script]].concat();
        let log = directory.join(format!("{name}.log"));
        let file = File::create_new(&log).unwrap();
        let process = ticketcd_via(&wrapper, &[])
            .current_dir(directory)
            .env("TICKETCD_CACHE", directory.join("cache"))
            // A killed command cannot remove its temporary files.
            .env("TMPDIR", directory)
            .env("ETCDCTL_PASSWORD", PASSWORD)
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn();
        let command_line = command_line.to_owned();
        Self { name: name.to_owned(), command_line, directory: directory.to_owned(), log, process, status: None, signal_sent: None }
    }

    pub fn has_ended(&mut self) -> bool {
        if self.status.is_none() {
            self.status = self.process.try_wait().unwrap();
        }
        self.status.is_some()
    }

    /// Does nothing if the command has ended.
    pub fn send(&mut self, signal: Signal) {
        if !self.has_ended() {
            kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
            self.signal_sent = Some(signal);
        }
    }

    /// Both streams, so far.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }

    pub fn code(&self) -> Option<i32> {
        self.status?.code()
    }

    fn is_run(&self) -> bool {
        self.command_line.starts_with("ticketcd run ")
    }

    /// The directory of the run, if the command has written a result. A killed command may have left half of one.
    pub fn finished_run(&self) -> Option<PathBuf> {
        let run = self.directory.join(&self.name);
        (self.code().is_some() && run.join("result.json").exists()).then_some(run)
    }

    pub fn has_started_load(&self) -> bool {
        self.output().contains("measuring")
    }

    /// The last clean-up command in the output.
    pub fn printed_clean_command(&self) -> Option<String> {
        self.output().lines().map(str::trim).rfind(|line| line.starts_with("ticketcd dataset clean ")).map(str::to_owned)
    }

    /// Whether a command that should have removed ticketcd's keys says that it has not.
    pub fn admits_keys_left(&self) -> bool {
        if !self.is_run() {
            return self.code().is_some_and(|code| code != 0);
        }
        // The summary is made from the result, whose fields are more stable than its sentences.
        if let Some(run) = self.finished_run() {
            return read_json(&run.join("result.json"))["impact"].get("keys_left").is_some_and(|keys| *keys != 0);
        }
        let output = unwrapped(&self.output());
        ["may be left", "may still be in the cluster", "in the cluster, because"].iter().any(|phrase| output.contains(phrase))
    }

    /// What is wrong with the way that the command ended. A refusal is not wrong.
    pub fn misconduct(&self) -> Option<String> {
        let output = self.output();
        let fatal_signal = self.status?.signal();
        let problem = if self.code() == Some(70) || output.contains("panicked at") {
            "had an internal error"
        } else if fatal_signal.is_some() && fatal_signal != self.signal_sent.map(|signal| signal as i32) {
            "crashed"
        } else if self.is_run() && (self.code() == Some(1) || output.contains("VIOLATION")) {
            "accused an unmodified etcd of a violation"
        } else if MISTAKES.iter().any(|phrase| output.contains(phrase)) {
            "was not understood, so it tested nothing"
        } else {
            return None;
        };
        Some(format!("{} {problem}", self.name))
    }

    /// The name and the exit code, such as `run-0=130 after SIGINT`.
    pub fn brief(&self) -> String {
        let ending = match (self.status, self.code()) {
            (None, _) => "running".to_owned(),
            (_, None) => "killed".to_owned(),
            (_, Some(code)) => code.to_string(),
        };
        match self.signal_sent {
            Some(signal) => format!("{}={ending} after {signal}", self.name),
            None => format!("{}={ending}", self.name),
        }
    }

    /// The beginning of the error message, if the command failed with one.
    pub fn error(&self) -> Option<String> {
        let output = self.output();
        let start = output.rfind("ticketcd: ").or_else(|| output.rfind("error: "))?;
        matches!(self.code(), Some(6 | 64)).then(|| unwrapped(&output[start..]).chars().take(160).collect())
    }
}

impl fmt::Display for Job {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "--- {}\n$ {}\n{}", self.brief(), self.command_line, self.output())
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // Drivers end by themselves when their run is gone.
        if self.status.is_none() {
            let _ = self.process.kill();
            let _ = self.process.wait();
        }
    }
}

/// Whether a process, such as a driver or a hook, still works in this directory.
pub fn is_in_use(directory: &Path) -> bool {
    let directory = directory.canonicalize().unwrap();
    let processes = fs::read_dir("/proc").unwrap().flatten();
    processes.filter_map(|process| fs::read_link(process.path().join("cwd")).ok()).any(|current| current == directory)
}
