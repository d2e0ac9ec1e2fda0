//! Carries out a plan: types the commands, ends them as planned, follows their advice, and then looks for harm.

use std::fmt;
use std::fs;
use std::time::{Duration, Instant};

use etcd_client::GetOptions;
use itertools::Itertools;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::cluster::{Cluster, ask};
use super::credentials::{RESTRICTED_USER, ROOT};
use super::job::{Job, is_in_use};
use super::neighbour::Neighbour;
use super::plan::{Command, Ending, Login, Moment, Plan, Prefix, Run, Trouble};
use super::scenario;
use crate::support::agreement::assert_run_agrees;

/// Only a hang takes this long.
const PATIENCE: Duration = Duration::from_secs(240);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const SMALL_SHOP: &str = "--users 50 --events 5 --seed 2";

/// The jobs come first, so that they are killed before the cluster's directory is removed.
pub struct Visit {
    jobs: Vec<Job>,
    neighbour: Neighbour,
    cluster: Cluster,
    plan: Plan,
}

/// What happened. The figures show whether a seed did any real work.
pub struct Outcome {
    pub harms: Vec<String>,
    /// The revisions that the plan's command wrote, without those of the commands before and after it.
    pub revisions_written: i64,
    pub was_signalled: bool,
    fullest_percent: u64,
    keys_left: i64,
    exits: Vec<String>,
    hooks_run: Vec<String>,
    error: Option<String>,
}

impl Visit {
    pub async fn prepare(plan: &Plan) -> Self {
        let cluster = Cluster::start(plan).await;
        let neighbour = Neighbour::move_in(&cluster, plan.prefix).await;
        Self { jobs: Vec::new(), neighbour, cluster, plan: plan.clone() }
    }

    /// Every command so far, with its output.
    pub fn transcript(&self) -> String {
        self.jobs.iter().join("\n")
    }

    pub async fn carry_out(&mut self) -> Outcome {
        let command_lines = self.set_the_scene().await;
        let first_revision = self.cluster.revision().await;
        let first_job = self.jobs.len();
        for CommandLine { name, text } in &command_lines {
            self.jobs.push(Job::start(name, text, self.cluster.directory()));
        }
        let planned_jobs = first_job..self.jobs.len();
        self.attend(first_job, first_revision).await;
        let outlasted_by_freeze = self.cluster.is_frozen();
        self.await_quiet().await;

        let mut clean_ups = Vec::new();
        for index in planned_jobs.clone() {
            clean_ups.push(self.heal(index).await);
        }
        let mut harms = self.cluster.repair().await;
        let last_revision = self.cluster.revision().await;
        let mut are_keys_admitted = false;
        for (index, clean_up) in planned_jobs.clone().zip(clean_ups) {
            let is_printed = clean_up.is_some() && matches!(self.plan.command, Command::Run(_));
            let last_job = match clean_up {
                Some(text) => self.execute(&format!("clean-after-{}", self.jobs[index].name), &text).await,
                None => &self.jobs[index],
            };
            if is_printed && last_job.code() == Some(64) {
                harms.push("ticketcd rejected the clean-up command that it had printed".to_owned());
            }
            are_keys_admitted |= last_job.admits_keys_left();
        }
        harms.extend(self.jobs.iter().filter_map(Job::misconduct));

        self.cluster.complete().await;
        let inspection = self.neighbour.inspect(&self.cluster).await;
        harms.extend(inspection.harms);
        if inspection.other_keys > 0 && !are_keys_admitted {
            let hint = if outlasted_by_freeze { " (a member was still frozen when the command ended)" } else { "" };
            harms.push(format!("{} keys of ticketcd are left, and its output does not say so{hint}", inspection.other_keys));
        }
        let fullest_percent = self.cluster.fullest_percent().await;
        if fullest_percent >= 100 {
            harms.push(format!("a database has {fullest_percent}% of its quota"));
        }
        harms.extend(self.cluster.try_writing().await);
        // This check panics, which would hide the harms.
        if harms.is_empty() {
            for run in self.jobs.iter().filter_map(Job::finished_run) {
                assert_run_agrees(&run);
            }
        }

        let neighbours_revisions = inspection.revisions.range(first_revision + 1..last_revision + 1).count() as i64;
        Outcome {
            harms,
            revisions_written: last_revision - first_revision - neighbours_revisions,
            was_signalled: self.jobs.iter().any(|job| job.signal_sent.is_some()),
            fullest_percent,
            keys_left: inspection.other_keys,
            exits: self.jobs.iter().map(Job::brief).collect(),
            hooks_run: self.cluster.hooks_run.clone(),
            error: self.jobs.iter().find_map(Job::error),
        }
    }

    /// Creates the files and the shop that the plan's command needs. Returns the commands to start.
    async fn set_the_scene(&mut self) -> Vec<CommandLine> {
        let (name, words) = match self.plan.command {
            Command::Run(run) => return (0..run.copies).map(|number| self.run_command(run, number)).collect(),
            Command::Load { users, force: false } => ("load", format!("dataset load --users {users}")),
            Command::Load { users, force: true } => {
                self.load_shop(SMALL_SHOP).await;
                ("load", format!("dataset load --users {users} --force"))
            }
            Command::Clean { users } => {
                self.load_shop(&format!("--users {users}")).await;
                ("clean", "dataset clean".to_owned())
            }
            Command::Buy => {
                self.load_shop(SMALL_SHOP).await;
                ("buy", format!("buy {}", self.order().await))
            }
        };
        vec![CommandLine { name: name.to_owned(), text: self.command_line(&words, self.plan.prefix.text()) }]
    }

    async fn load_shop(&mut self, flags: &str) {
        let text = self.command_line(&format!("dataset load {flags}"), self.plan.prefix.text());
        self.execute("set-up", &text).await;
    }

    /// The arguments of `buy` for one ticket of the shop.
    async fn order(&mut self) -> String {
        let prefix = self.plan.prefix.text();
        let text = self.command_line("query search --json", prefix);
        let output = self.execute("search", &text).await.output();
        let found: Value = serde_json::from_str(&output).expect("the small shop can be searched");
        let event = found["events"][0]["id"].as_str().unwrap();
        let kind = found["events"][0]["tickets"][0]["type"].as_str().unwrap();
        let users = format!("{prefix}user:");
        let first_user = ask(self.cluster.client().get(users.as_str(), Some(GetOptions::new().with_prefix().with_limit(1)))).await.unwrap();
        let user = first_user.kvs()[0].key_str().unwrap().strip_prefix(&users).unwrap();
        format!("{event} --buyer {user} {kind}=1")
    }

    fn run_command(&self, run: Run, number: usize) -> CommandLine {
        let name = format!("run-{number}");
        let fault = run.fault.filter(|_| number == 0);
        fs::write(self.cluster.directory().join(format!("{name}.toml")), scenario::text(run, fault, &self.cluster)).unwrap();
        let mut words = format!("run {name}.toml --out {name} --seed {}", self.plan.seed);
        for setting in scenario::end_of_load(fault) {
            words.push_str(&format!(" --set {setting}"));
        }
        if fault.is_some_and(|fault| fault.may_be_skipped) {
            words.push_str(" --skip-unavailable-faults");
        }
        if self.plan.ending == Ending::AbortIf {
            words.push_str(&format!(" --abort-if '{}'", scenario::abort_condition(run.workload)));
        }
        let prefix = self.plan.prefix.text();
        let prefix = if run.copies > 1 { format!("{prefix}{number}/") } else { prefix.to_owned() };
        CommandLine { name, text: self.command_line(&words, &prefix) }
    }

    /// `ticketcd WORDS`, with the flags that reach the cluster.
    fn command_line(&self, words: &str, prefix: &str) -> String {
        let mut text = format!("ticketcd {words} --endpoints {}", self.cluster.endpoints());
        if self.plan.prefix != Prefix::Default {
            text.push_str(&format!(" --prefix {prefix}"));
        }
        let layout = &self.plan.layout;
        let hides_a_member = layout.login == Login::Restricted || matches!(layout.trouble, Some(Trouble::Down { .. }));
        if hides_a_member && !words.starts_with("query") {
            text.push_str(&format!(" --quota {}MiB", layout.smallest_quota_bytes() >> 20));
        }
        if let Some(certificates) = &self.cluster.certificates {
            let user = if self.plan.layout.login == Login::Root { ROOT } else { RESTRICTED_USER };
            let guest = certificates.guest.display();
            text.push_str(&format!(" --cacert '{}' --cert '{guest}' --key '{guest}' --user {user}", certificates.ca.display()));
        }
        text
    }

    /// Waits for the plan's commands to end. Meanwhile, it freezes a member and sends the signal, each when its moment has come.
    async fn attend(&mut self, first_job: usize, first_revision: i64) {
        let started = Instant::now();
        let mut under_way_since = None;
        let mut pending_ending = self.plan.ending;
        while !self.jobs.iter_mut().all(Job::has_ended) {
            self.pass_time(started, "the command has ended").await;
            let jobs = &mut self.jobs[first_job..];
            let has_written = self.neighbour.has_noticed_writes(first_revision);
            // A member that froze any earlier would hide its quota from a command that is still looking at the cluster.
            let is_under_way = match self.plan.command {
                Command::Run(_) => jobs.iter_mut().all(|job| job.has_ended() || job.has_started_load()),
                _ => has_written,
            };
            if is_under_way && under_way_since.is_none() && !jobs.iter_mut().all(Job::has_ended) {
                under_way_since = Some(Instant::now());
                self.cluster.freeze().await;
            }
            if let Ending::Signal { signal, moment } = pending_ending {
                let is_due = match moment {
                    Moment::FirstWrite => has_written,
                    Moment::Load(delay) => self.cluster.has_active_fault() || under_way_since.is_some_and(|since| since.elapsed() >= delay),
                };
                if is_due {
                    jobs.iter_mut().for_each(|job| job.send(signal));
                    pending_ending = Ending::Normal;
                }
            }
        }
    }

    /// Waits until the freeze is over, and until the drivers and hooks of a killed run have ended.
    async fn await_quiet(&mut self) {
        let started = Instant::now();
        while self.cluster.is_frozen() || is_in_use(self.cluster.directory()) {
            self.pass_time(started, "every process that ticketcd started has ended").await;
        }
    }

    /// Runs `heal` if this job is a run that got SIGKILL. Returns the command that a user would run next to remove the job's keys.
    async fn heal(&mut self, index: usize) -> Option<String> {
        let job = &self.jobs[index];
        match self.plan.command {
            Command::Run(_) if job.signal_sent == Some(Signal::SIGKILL) => {
                let name = job.name.clone();
                let printed_at_start = job.printed_clean_command();
                let heal = self.execute(&format!("heal-{name}"), &format!("ticketcd heal {name} --yes")).await;
                let printed = heal.printed_clean_command().or(printed_at_start)?;
                // Otherwise it would go to whatever listens at the default endpoint.
                assert!(printed.contains("--endpoints"), "the printed command does not name the cluster: {printed}");
                Some(printed)
            }
            // After any other ending, a run has to heal and clean up by itself.
            Command::Run(_) => None,
            Command::Clean { .. } if job.signal_sent.is_none() => None,
            Command::Clean { .. } | Command::Load { .. } | Command::Buy => {
                Some(self.command_line("dataset clean", self.plan.prefix.text()))
            }
        }
    }

    /// Runs a command to its end.
    async fn execute(&mut self, name: &str, command_line: &str) -> &Job {
        let started = Instant::now();
        self.jobs.push(Job::start(name, command_line, self.cluster.directory()));
        while !self.jobs.iter_mut().all(Job::has_ended) {
            self.pass_time(started, "the command has ended").await;
        }
        self.jobs.last().unwrap()
    }

    /// One step of a wait. It fails the test if the wait has lasted too long.
    async fn pass_time(&mut self, started: Instant, awaited: &str) {
        assert!(started.elapsed() < PATIENCE, "still not: {awaited}");
        tokio::time::sleep(POLL_INTERVAL).await;
        self.cluster.tend().await;
    }
}

struct CommandLine {
    name: String,
    text: String,
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "exits: {} | hooks: [{}] | ", self.exits.join(", "), self.hooks_run.join(", "))?;
        write!(formatter, "revisions={} fullest={}% keys_left={}", self.revisions_written, self.fullest_percent, self.keys_left)?;
        match &self.error {
            Some(error) => write!(formatter, " | {error}"),
            None => Ok(()),
        }
    }
}
