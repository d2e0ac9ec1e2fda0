//! `ticketcd exec` with the test as the program's client: what the proxy records, what is warned about, and how a program ends.

mod examples;
mod instances;
mod lifetime;
mod liveness;
mod processes;
mod recording;
mod restore;
mod setup;
mod tls;
mod warnings;
mod watches;

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_judge::core::verdict::Finding;
use ticketcd_report::RunResult;
use ticketcd_report::program::ProgramResult;

use crate::support::{Running, eventually, read_json, ticketcd};

/// A program that publishes what it was given, and waits for the test. It starts a child in a session of its own.
const WAITING: &str = r#"setsid sleep 600 & echo "$ETCDCTL_ENDPOINTS {endpoints} $$ $! $ETCDCTL_PASSWORD" >given.new; mv given.new given
until [ -e done ]; do sleep 0.05; done; exit "$(cat done)""#;

/// A scenario that lasts as long as its test.
const CALM: [&str; 6] = ["--set", "fault=[]", "--set", "load.duration=10m", "--set", "cluster.members=1"];

/// The flags that pass these settings.
fn set_flags(settings: &[String]) -> Vec<&str> {
    settings.iter().flat_map(|setting| ["--set", setting]).collect()
}

/// A run in a directory of its own. Dropping it kills the run.
struct Run {
    directory: TempDir,
    ticketcd: Running,
}

/// What the program of [`WAITING`] was given.
struct Given {
    endpoints: Vec<String>,
    /// Its shell, and the child of that.
    processes: [u32; 2],
    password: String,
}

/// A run that is over.
struct Ended {
    run: Run,
    code: Option<i32>,
    /// The summary, in one line.
    summary: String,
    result: RunResult,
}

impl Run {
    fn start(arguments: &[&str], command: &[&str]) -> Self {
        Self::start_with(&[], arguments, command)
    }

    fn start_with(environment: &[(&str, &str)], arguments: &[&str], command: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| fs::File::create(directory.path().join(name)).unwrap();
        let ticketcd = ticketcd(&["exec", "--seed", "1", "--out", "run"])
            .args(arguments)
            .arg("--")
            .args(command)
            .current_dir(directory.path())
            .envs(environment)
            .env_remove("GITHUB_STEP_SUMMARY")
            .stdin(Stdio::null())
            .stdout(file("stdout"))
            .stderr(file("stderr"))
            .spawn();
        Self { ticketcd, directory }
    }

    /// Runs [`WAITING`] after some more of a shell script.
    async fn waiting(arguments: &[&str], before: &str) -> (Self, Given) {
        Self::waiting_with(&[], arguments, before).await
    }

    async fn waiting_with(environment: &[(&str, &str)], arguments: &[&str], before: &str) -> (Self, Given) {
        Self::waiting_in_scenario(environment, &[&CALM, arguments].concat(), before).await
    }

    /// The same without [`CALM`].
    async fn waiting_in_scenario(environment: &[(&str, &str)], arguments: &[&str], before: &str) -> (Self, Given) {
        let run = Self::start_with(environment, arguments, &["sh", "-c", &format!("{before}\n{WAITING}")]);
        eventually("the program has started", async || run.path("given").exists()).await;
        let given = run.read("given");
        let words: Vec<&str> = given.trim_end_matches('\n').split(' ').collect();
        assert_eq!(words[0], words[1], "the variable and the placeholder");
        let endpoints = words[0].split(',').map(str::to_owned).collect();
        (run, Given { endpoints, processes: [words[2], words[3]].map(|id| id.parse().unwrap()), password: words[4].to_owned() })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Lets the program of [`WAITING`] exit with this code.
    async fn exit(self, code: u8) -> Ended {
        fs::write(self.path("done.new"), code.to_string()).unwrap();
        fs::rename(self.path("done.new"), self.path("done")).unwrap();
        self.end().await
    }

    /// The clients of the test go on meanwhile.
    async fn end(self) -> Ended {
        tokio::task::spawn_blocking(|| self.wait()).await.unwrap()
    }

    fn wait(mut self) -> Ended {
        let code = self.ticketcd.wait().unwrap().code();
        let summary = self.read("stdout");
        // The test harness shows it when the test fails.
        println!("{}\n{summary}", self.read("stderr"));
        let result = read_json(&self.path("run/result.json"));
        let schema: Value = serde_json::from_str(include_str!("../../docs/result.schema.json")).unwrap();
        jsonschema::validate(&schema, &result).unwrap();
        Ended { code, summary: crate::support::unwrapped(&summary), result: serde_json::from_value(result).unwrap(), run: self }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.ticketcd.kill();
        let _ = self.ticketcd.wait();
    }
}

impl Given {
    async fn connect(&self) -> etcd_client::Client {
        etcd_client::Client::connect(&self.endpoints, None).await.unwrap()
    }
}

impl Ended {
    fn program(&self) -> &ProgramResult {
        self.result.program.as_ref().unwrap()
    }

    /// A request that the proxy could not record might have excused any warning, so the run is unknown for that reason, and for no other.
    fn expect_only_warnings_unchecked(&self) {
        let reason = "Some warnings were not checked: the proxy could not record some reads, writes or watch events.";
        assert_eq!((self.code, &self.result.reasons[..]), (Some(2), &[reason.to_owned()][..]));
    }

    /// Their kinds, in alphabetical order.
    fn warnings(&self) -> Vec<&str> {
        let mut kinds: Vec<&str> = self.program().warnings.iter().map(|group| group.kind.as_str()).collect();
        kinds.sort_unstable();
        kinds
    }

    fn check(&self, name: &str) -> &Finding {
        self.result.checks.iter().find(|finding| finding.name == name).unwrap_or_else(|| panic!("no check {name}"))
    }

    fn events(&self) -> impl Iterator<Item = Event> {
        HistoryReader::open(&self.run.path("run/history.zst")).unwrap().map(Result::unwrap)
    }
}
