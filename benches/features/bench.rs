//! The programs that are measured, and the clusters that they use.

use std::env;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::process::Measured;

pub(crate) struct Bench {
    program: PathBuf,
    /// It has `benchmark` and `etcdctl`.
    peers: TempDir,
    rounds: u32,
}

impl Bench {
    pub(crate) fn new() -> Self {
        let peers = tempfile::tempdir().expect("a temporary directory");
        let mut go = Command::new("go");
        go.args(["build", "-trimpath", "-o"]).arg(peers.path()).arg("tool");
        go.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/features/benchmark"));
        assert!(go.status().expect("Go is on the PATH").success(), "etcd's tools are not built");
        Self {
            program: env::var_os("TICKETCD").map_or_else(|| env!("CARGO_BIN_EXE_ticketcd").into(), PathBuf::from),
            peers,
            rounds: env::var("ROUNDS").map_or(3, |text| text.parse().expect("ROUNDS is a whole number")),
        }
    }

    /// ticketcd, with arguments that have no spaces in them.
    pub(crate) fn ticketcd(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments.replace("BENCHMARK", &self.peers.path().join("benchmark").to_string_lossy()).split_whitespace());
        command
    }

    pub(crate) fn peer(&self, name: &str, arguments: &str) -> Command {
        let mut command = Command::new(self.peers.path().join(name));
        command.args(arguments.split_whitespace());
        command
    }

    /// Returns ticketcd's measurement and the peer's for each round.
    pub(crate) fn take_turns(&self, ours: impl Fn() -> Measured, theirs: impl Fn() -> Measured) -> Vec<[Measured; 2]> {
        let round = |number: u32| {
            // Otherwise a machine that becomes slower would favour the first.
            let theirs_first = (number % 2 == 1).then(&theirs);
            [ours(), theirs_first.unwrap_or_else(&theirs)]
        };
        (0..self.rounds).map(round).collect()
    }

    /// Starts three members.
    pub(crate) fn cluster(&self, has_tls: bool) -> Cluster {
        let mut up = self.ticketcd(if has_tls { "cluster up --tls" } else { "cluster up" });
        let mut process = up.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("ticketcd starts");
        let lines = BufReader::new(process.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
        let flag = |word: &str| {
            let (name, value) = word.strip_prefix("ETCDCTL_")?.split_once('=')?;
            Some(format!("--{}={value}", name.to_lowercase()))
        };
        let flags = lines.flat_map(|line| line.split_whitespace().filter_map(flag).collect::<Vec<_>>());
        // The endpoints, and the three files of TLS.
        let flags: Vec<String> = flags.take(if has_tls { 4 } else { 1 }).collect();
        assert!(!flags.is_empty(), "no cluster: run `ticketcd etcd install latest` first");
        Cluster { process, flags: flags.join(" ") }
    }
}

/// It is stopped when this is dropped.
pub(crate) struct Cluster {
    process: Child,
    /// How to connect. ticketcd and both peers have the same flags for that.
    pub(crate) flags: String,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        kill(Pid::from_raw(self.process.id().cast_signed()), Signal::SIGINT).expect("the cluster is running");
        self.process.wait().expect("the cluster ends");
    }
}
