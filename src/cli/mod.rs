//! The command line. Each command has its own file, except that `schema`, `completions` and `man` share `manuals`.

mod buy;
mod canary;
mod capacity;
mod check;
mod cluster;
mod compare;
mod connection;
mod dataset;
mod demo;
mod dry_run;
mod ending;
mod etcd;
mod etcd_config;
mod exec;
mod exit;
mod failure;
mod gate;
mod grade;
mod heal;
mod help;
mod history;
mod hunt;
mod kubernetes_flags;
mod lesson;
mod load_flags;
mod manuals;
mod matrix;
mod memory;
mod offered;
mod output;
mod pod;
mod query;
mod recorded;
mod rehearse;
mod report;
mod reproduce;
mod rerun;
mod run;
mod run_flags;
mod scenario;
mod scenario_flags;
mod series;
mod serve;
mod shrink;
mod skip_flag;
mod supervisor;
mod time_left;
mod tips;
mod vary;
mod verify;

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::fd::{BorrowedFd, RawFd};
use std::pin::Pin;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::stat::{Mode, umask};
use tokio_util::sync::CancellationToken;

pub use exit::Exit;
pub use failure::Failure;

use failure::cannot;
use output::{cannot_write, note_wrapped, print, print_as, print_json, shown, to_json};
use ticketcd_base::terminal::Screen;
use ticketcd_client::etcd::variables;

use crate::run::interrupt;

/// Load testing and consistency verification for etcd
///
/// ticketcd sells tickets to thousands of concurrent buyers on a real etcd cluster while it injects faults into members and network links.
/// It records every request and then checks the history: no ticket may be oversold, no write may be lost, reads must be linearizable, and
/// all members must hold the same data.
///
/// Start with `ticketcd demo`. For a summary of any command, run `ticketcd COMMAND -h`.
#[derive(Parser)]
#[command(version = version(), arg_required_else_help = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// `0.1.0 (dev profile)`.
fn version() -> String {
    format!("{} ({} profile)", env!("CARGO_PKG_VERSION"), ticketcd_history::run_info::Profile::CURRENT.name())
}

#[derive(Subcommand)]
enum Command {
    /// See an oversell, its fix, and a large sale while members fail
    ///
    /// The demo makes three short runs on a local cluster. The first uses unsafe purchase code and oversells, the second repeats the sale
    /// with a transaction, and the third sells to thousands of buyers while members fail.
    Demo(demo::Args),
    /// Teach a concept with a question, a live run and an explanation
    ///
    /// A lesson asks a question, runs a sale that shows the answer, and explains what happened. With --live, it is shown on a page for the
    /// projector, where you start it and step through it with the arrow keys. Otherwise it waits for your guess in the terminal. Without a
    /// name, this command lists the lessons.
    Lesson(lesson::Args),
    /// Test and rank the purchase scripts that a class has submitted
    ///
    /// Every script runs against the same shop with the same seeds. Scripts that are always correct rank first, ordered by speed, so a
    /// script that sells nothing beats one that sells a ticket twice. See docs/guides/teaching.md for the exercise.
    Grade(grade::Args),
    /// Run the correctness test suite on an etcd build or an existing cluster
    ///
    /// The suite covers a large ticket sale under faults, every kind of request, permissions, locks, the election API, snapshots, crashes,
    /// power loss, and reproducers of known bugs. It enables etcd's own assertions and also checks Raft and the WAL. It stops at the first
    /// violation, and reports what it did and did not test. Known bugs that are still open in the release line are listed and waived.
    ///
    /// On a slow or busy machine, the suite stretches all its times by a measured factor and takes longer.
    ///
    /// With --endpoints, it runs only what is safe on an existing cluster: it injects no faults and writes only under a prefix. On an
    /// etcd-compatible store such as kine, it runs the requests of a Kubernetes API server and whatever else the store supports.
    Verify(Box<verify::Args>),
    /// Run a scenario: generate load, inject faults and check the history
    ///
    /// A scenario describes the cluster, the load, the faults and the objectives. ticketcd starts a cluster for the run, unless you pass
    /// --endpoints. It prints a summary, and writes the history and report.html to the output directory.
    Run(Box<run::Args>),
    /// Test your own program against a cluster under faults
    ///
    /// Your program finds the cluster's endpoints in ETCDCTL_ENDPOINTS, and {endpoints} in its arguments is replaced with them. They lead
    /// to a proxy that records every request. The verdict tells you whether etcd kept its guarantees, how your program exited, and which of
    /// its requests were unsafe.
    Exec(exec::Args),
    /// Find the highest rate that a cluster sustains, and its bottleneck
    ///
    /// The search tries each rate for a few seconds to find the highest one that meets every objective, and then confirms that rate for
    /// longer. All requests are recorded and checked, as in any other run. The result also shows which objective was missed at the next
    /// higher rate.
    Capacity(Box<capacity::Args>),
    /// Rehearse a rolling upgrade of etcd under load
    ///
    /// While a shop sells tickets, ticketcd upgrades one member at a time and waits for it to become healthy. Then it checks the whole
    /// history. etcd cannot skip a minor version, so any releases in between are installed and used too.
    Rehearse(rehearse::Args),
    /// Repeat a recorded run or matrix with the same seeds
    ///
    /// Faults that were injected by hand on the live page are replayed too. A violation that depends on a race may need several tries, so
    /// pass --until-violation to repeat the run until the violation is back.
    Rerun(rerun::Args),
    /// Undo the faults that an interrupted run left on an existing cluster
    Heal(heal::Args),
    /// Fuzz an etcd build with random scenarios
    Hunt(hunt::Args),
    /// Reduce a failing run to the smallest scenario that still fails
    ///
    /// The run is first repeated to measure how often the violation occurs. Then everything that the violation does not need is removed:
    /// faults, time, members, clients and settings. The result is written to RUN_DIR/shrunk-KIND.toml.
    Shrink(shrink::Args),
    /// Test an etcd release for known bugs
    ///
    /// Each known bug has a canary, which is a short scenario that reproduces it. The exit code is 1 if the release has a bug that a later
    /// release of the same line has fixed.
    Canary(canary::Args),
    /// Check a recorded run or another tool's history, without a cluster
    Check(check::Args),
    /// Compare the performance of two sets of runs
    Compare(compare::Args),
    /// Regenerate or open the HTML report of a recorded run
    Report(report::Args),
    /// Serve the reports of all runs on localhost
    Serve(serve::Args),
    /// List and print the built-in scenarios, and list the metrics
    #[command(subcommand)]
    Scenario(scenario::Command),
    /// Write, verify or remove the ticket shop's data
    #[command(subcommand)]
    Dataset(dataset::Command),
    /// Query the shop for events, purchases and revenue
    #[command(subcommand)]
    Query(query::Command),
    /// Buy tickets for an event in a single transaction
    Buy(buy::Args),
    /// Start a local cluster and inject faults by hand
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Install, list or verify etcd binaries
    #[command(subcommand)]
    Etcd(etcd::Command),
    /// Print, import or generate histories
    #[command(subcommand)]
    History(history::Command),
    /// Print the JSON Schema of a file format, or the reference of scenario files
    Schema(manuals::Schema),
    /// Print a shell completion script
    Completions(manuals::Completions),
    /// Print the manual page, or write a page for each command
    Man(manuals::Pages),
    /// Supervise a child process: end it when our end of the pipe closes
    #[command(hide = true)]
    Supervisor(supervisor::Args),
    /// Run a part of the load for the process at the other end of standard input
    #[command(hide = true)]
    Driver,
    /// Be a process of a run on Kubernetes
    #[command(hide = true, subcommand)]
    Pod(pod::Command),
}

/// Makes the flags take their environment variables from [`variables::read`], instead of using the raw values.
fn with_tidy_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|argument| {
        let Some(name) = argument.get_env().and_then(OsStr::to_str).filter(|name| std::env::var_os(name).is_some()) else {
            return argument;
        };
        match variables::read(name) {
            // The value may contain a password, so the help must not show it.
            Some(value) => argument.env(None).hide_default_value(true).default_value(value),
            None => argument.env(None),
        }
    });
    command.mut_subcommands(with_tidy_variables)
}

impl Cli {
    /// Parses the command line of this process. The help is laid out for the terminal.
    ///
    /// # Errors
    /// When the command line is invalid, or when it asks for the help or the version. The error contains the text to print.
    pub fn of_arguments() -> Result<Self, clap::Error> {
        let arguments: Vec<OsString> = std::env::args_os().collect();
        let typed = arguments.get(1..).unwrap_or_default();
        let mut command = with_tidy_variables(help::lay_out(Self::command(), help::Length::requested_by(typed), Screen::of_stdout()));
        let matches = match command.try_get_matches_from_mut(&arguments) {
            Err(help) if !help.use_stderr() => return Err(help),
            parsed => parsed,
        };
        if let Some(advice) = tips::CommandLine::new(&Self::command(), typed).advice(matches.as_ref().err()) {
            return Err(advice);
        }
        Self::from_arg_matches(&matches?).map_err(|error| error.format(&mut command))
    }

    /// Runs the command.
    ///
    /// # Errors
    /// When the command fails. The failure determines the exit code.
    pub fn execute(self) -> Result<Exit, Failure> {
        // Installed binaries and manuals may serve every user of a machine.
        if !matches!(self.command, Command::Etcd(_) | Command::Schema(_) | Command::Completions(_) | Command::Man(_)) {
            // Only the owner may access run directories, the members' data and sockets, and anything else that a supervised etcd writes.
            umask(Mode::S_IRWXG | Mode::S_IRWXO);
        }
        set_cloexec();
        failure::guarded(|| self.dispatch())
    }

    fn dispatch(self) -> Result<Exit, Failure> {
        match self.command {
            Command::Supervisor(args) => supervisor::execute(args),
            Command::Driver => pod::drive_for_parent(),
            Command::Pod(args) => pod::execute(args),
            Command::Scenario(args) => scenario::execute(args),
            Command::Schema(args) => manuals::schema(args),
            Command::Completions(args) => manuals::completions(args),
            Command::Man(args) => manuals::man(&args),
            Command::Check(args) => check::execute(args),
            Command::Compare(args) => compare::execute(&args),
            Command::Report(args) => report::execute(&args),
            Command::Serve(args) => block_on(serve::execute(args)),
            Command::History(args) => history::execute(args),
            Command::Etcd(args) => etcd::execute(args),
            Command::Demo(args) => block_on(demo::execute(args)),
            Command::Lesson(args) => block_on(lesson::execute(args)),
            Command::Grade(args) => block_on(grade::execute(args)),
            Command::Verify(args) => block_on(verify::execute(*args)),
            Command::Run(args) => block_on(run::execute(*args)),
            Command::Exec(args) => block_on(exec::execute(args)),
            Command::Capacity(args) => block_on(capacity::execute(*args)),
            Command::Rehearse(args) => block_on(rehearse::execute(args)),
            Command::Rerun(args) => block_on(rerun::execute(args)),
            Command::Heal(args) => block_on(heal::execute(args)),
            Command::Hunt(args) => block_on(hunt::execute(args)),
            Command::Shrink(args) => block_on(shrink::execute(args)),
            Command::Canary(args) => block_on(canary::execute(args)),
            Command::Dataset(args) => block_on(dataset::execute(args)),
            Command::Query(args) => block_on(query::execute(args)),
            Command::Buy(args) => block_on(buy::execute(args)),
            Command::Cluster(args) => block_on(cluster::execute(args)),
        }
    }
}

/// The same stack size as the main thread has. A suite performs its runs on the runtime's threads, and in an unoptimised build the nested
/// futures of a run need more than the default of 2 MiB.
const STACK_SIZE: usize = 8 << 20;

/// The runtime of all commands, with a thread for every second processor. The recorder has one of its own, and the members of a local
/// cluster need the rest: with more threads, tasks wake each other across processors and take time from the members.
///
/// When thousands of clients are ready at once, most of them overflow into tokio's global queue. It is served first. Otherwise a few
/// hundred clients would keep a busy thread to themselves, and the others would send nothing. The price is that up to 128 tasks in a thread's
/// own queue wait until the global one is empty, which takes seconds if the thread is saturated.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(processors.div_ceil(2));
    builder.thread_stack_size(STACK_SIZE);
    builder.global_queue_interval(1);
    builder.enable_all().build()
}

fn block_on(work: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    // With the type erased, all commands share one copy of the runtime's generic code.
    let work: Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(work);
    runtime().map_err(cannot(Failure::Internal, "start the runtime"))?.block_on(work)
}

/// Returns a token that Ctrl-C cancels while the command runs. Ctrl-C also prints `what_happens_now`.
fn interruptible(what_happens_now: &'static str) -> Result<CancellationToken, Failure> {
    let interrupted = CancellationToken::new();
    interrupt::watch(interrupted.clone(), what_happens_now).map_err(cannot(Failure::Internal, "watch for Ctrl-C"))?;
    Ok(interrupted)
}

/// The highest of the three standard descriptors. A child process either gets its own, or inherits ours on purpose.
const STANDARD: RawFd = 2;

/// Marks all descriptors except the standard ones as close-on-exec, so that child processes don't inherit what a shell or a CI system left
/// open. Our own descriptors already have that flag. On a system without `/dev/fd`, this does nothing.
fn set_cloexec() {
    let Ok(open) = fs::read_dir("/dev/fd") else { return };
    let numbers: Vec<RawFd> = open.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for number in numbers.into_iter().filter(|number| *number > STANDARD) {
        // SAFETY: the descriptor is borrowed only for this call. If it was closed meanwhile, like the listing's own, the call just fails.
        let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
        let _ = fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC));
    }
}
