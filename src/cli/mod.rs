//! The command line: one file per command; `manuals` has the three that describe the program.

mod buy;
mod canary;
mod capacity;
mod check;
mod cluster;
mod compare;
mod connection;
mod dataset;
mod demo;
mod etcd;
mod exec;
mod exit;
mod grade;
mod heal;
mod history;
mod hunt;
mod kubernetes_flags;
mod lesson;
mod manuals;
mod matrix;
mod memory;
mod offered;
mod output;
mod pod;
mod query;
mod rehearse;
mod report;
mod rerun;
mod run;
mod run_flags;
mod scenario;
mod scenario_flags;
mod series;
mod serve;
mod shrink;
mod supervisor;
mod verify;

use std::ffi::OsStr;
use std::fs;
use std::os::fd::{BorrowedFd, RawFd};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::stat::{Mode, umask};
use tokio_util::sync::CancellationToken;

pub use exit::{Exit, Failure};

use exit::cannot;
use output::{cannot_write, note_wrapped, print, print_as, print_json, shown, to_json};

use crate::etcd::variables;
use crate::run::interrupt;
use crate::terminal::Screen;

/// Load testing and consistency verification for etcd
///
/// Sells tickets to thousands of concurrent buyers on a real etcd cluster, injects faults into members and links, records every
/// request, and verifies the history: no ticket oversold, no write lost, reads linearizable, all members identical.
///
/// Start with `ticketcd demo`. `ticketcd COMMAND --help` describes a command.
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
    /// Sell tickets in three short runs: unsafely, safely, and to thousands of buyers while members fail
    Demo(demo::Args),
    /// Teach with a cluster: a question, a run that answers it, and an explanation
    Lesson(lesson::Args),
    /// Rank the purchase scripts of a class
    Grade(grade::Args),
    /// Verify a build of etcd or an existing cluster: a ticket sale and every kind of request, under faults
    Verify(Box<verify::Args>),
    /// Sell tickets, or run another workload, under faults, and check the recorded history
    Run(Box<run::Args>),
    /// Run your own program on a cluster under faults, record its requests, and check both
    ///
    /// The program gets its endpoints in ETCDCTL_ENDPOINTS and in the place of {endpoints}. They lead through a recording proxy. The
    /// verdict states whether etcd kept its guarantees, how the program exited, and which of its requests were unsafe.
    Exec(exec::Args),
    /// Find the highest rate that a cluster holds, and what limits it there
    Capacity(Box<capacity::Args>),
    /// Rehearse an etcd upgrade under load, member by member, and the way back
    Rehearse(rehearse::Args),
    /// Repeat a recorded run with the same seed, or every run of a matrix
    Rerun(rerun::Args),
    /// Heal the members that an interrupted run left faulted
    Heal(heal::Args),
    /// Run random scenarios from one seed, to find bugs in an etcd build
    Hunt(hunt::Args),
    /// Find the shortest scenario that still shows the violation of a run
    Shrink(shrink::Args),
    /// Run reproducers of known etcd bugs against a release
    Canary(canary::Args),
    /// Check a recorded run again, or the history of another tool, without a cluster
    Check(check::Args),
    /// Compare runs: what changed, and how certain that is
    Compare(compare::Args),
    /// Write report.html and the other result files of a recorded run again
    Report(report::Args),
    /// Show the reports of all runs in a browser, on this machine only
    Serve(serve::Args),
    /// List or show the built-in scenarios, and list the metrics for SLOs
    #[command(subcommand)]
    Scenario(scenario::Command),
    /// Write, verify or remove the data of the ticket shop
    #[command(subcommand)]
    Dataset(dataset::Command),
    /// Query the shop: a user's purchases, revenue by event type, events
    #[command(subcommand)]
    Query(query::Command),
    /// Buy tickets for an event in one guarded transaction
    Buy(buy::Args),
    /// Start a local cluster in the foreground, or inject and heal faults from another terminal
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Install, list or verify etcd binaries
    #[command(subcommand)]
    Etcd(etcd::Command),
    /// Print or import recorded events, generate synthetic runs, list all anomalies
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

/// Reads variables as [`variables::read`] does, and not as they are.
fn with_tidy_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|argument| {
        let Some(name) = argument.get_env().and_then(OsStr::to_str).filter(|name| std::env::var_os(name).is_some()) else {
            return argument;
        };
        match variables::read(name) {
            // It may have a password: the help must not show it.
            Some(value) => argument.env(None).hide_default_value(true).default_value(value),
            None => argument.env(None),
        }
    });
    command.mut_subcommands(with_tidy_variables)
}

impl Cli {
    /// The command line of this process, its help laid out for the terminal.
    ///
    /// # Errors
    /// What is wrong with it; or the help or the version, which are to be printed instead.
    pub fn of_arguments() -> Result<Self, clap::Error> {
        let mut command = with_tidy_variables(Self::laid_out_for(Screen::of_stdout()));
        let matches = command.try_get_matches_from_mut(std::env::args_os())?;
        Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
    }

    /// The definition of the command line, with the help of the program laid out: commands in groups, and the exit codes.
    fn laid_out_for(screen: Screen) -> clap::Command {
        let command = Self::command();
        let template = template(&command, screen);
        let with_codes = |command: clap::Command| match exit::after_help(command.get_name(), screen) {
            Some(codes) => command.after_help(codes),
            None => command,
        };
        with_codes(command.mut_subcommands(with_codes)).help_template(template)
    }

    /// Runs the command.
    ///
    /// # Errors
    /// When the command failed; the failure has an exit code.
    pub fn execute(self) -> Result<Exit, Failure> {
        // Installed binaries and manuals may serve every user of a machine.
        if !matches!(self.command, Command::Etcd(_) | Command::Schema(_) | Command::Completions(_) | Command::Man(_)) {
            // Run directories, members' data and their sockets are for their owner alone, and so is what a supervised etcd writes.
            umask(Mode::S_IRWXG | Mode::S_IRWXO);
        }
        set_cloexec();
        exit::guarded(|| self.dispatch())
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

/// The runtime of all commands, with a thread for every second processor. The recorder has one of its own, and the members of a local
/// cluster need the rest: with more threads, tasks wake each other across processors and take time from the members.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread().worker_threads(processors.div_ceil(2)).enable_all().build()
}

fn block_on(work: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    runtime().map_err(cannot(Failure::Internal, "start the runtime"))?.block_on(work)
}

/// A token that Ctrl-C cancels, as long as the command runs. `what_happens_now` is printed then.
fn interruptible(what_happens_now: &'static str) -> Result<CancellationToken, Failure> {
    let interrupted = CancellationToken::new();
    interrupt::watch(interrupted.clone(), what_happens_now).map_err(cannot(Failure::Internal, "watch for Ctrl-C"))?;
    Ok(interrupted)
}

/// Standard input, output and error: what is started is given its own, or these on purpose.
const STANDARD: RawFd = 2;

/// Closes every descriptor but the standard ones when another program is started. What this program opens itself is closed anyway; this
/// is about what a shell or a CI system left open. A system without `/dev/fd` keeps them.
fn set_cloexec() {
    let Ok(open) = fs::read_dir("/dev/fd") else { return };
    let numbers: Vec<RawFd> = open.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for number in numbers.into_iter().filter(|number| *number > STANDARD) {
        // SAFETY: it is borrowed for this call alone, which fails when it has been closed since, as that of the listing has.
        let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
        let _ = fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC));
    }
}

/// Headings and the commands below them, in order.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run", &["demo", "run", "verify", "capacity", "exec", "rehearse", "rerun", "scenario"]),
    ("Results", &["check", "report", "serve", "compare", "history"]),
    ("Shop", &["dataset", "query", "buy"]),
    ("Find etcd bugs", &["hunt", "canary", "shrink"]),
    ("Teach", &["lesson", "grade"]),
    ("Tools", &["etcd", "cluster", "heal", "schema", "completions", "man"]),
];

/// The template of the program's own help: its commands in groups, because a list of all of them has no beginning.
fn template(program: &clap::Command, screen: Screen) -> String {
    let mut commands = String::new();
    for (heading, names) in GROUPS {
        commands.push_str(&format!("{heading}:\n"));
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            commands.push_str(&screen.wrapped(&format!("  {:<11}  ", command.get_name()), &about));
        }
        commands.push('\n');
    }
    format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{commands}Options:\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_listed_once() {
        let program = Cli::command();
        let template = template(&program, Screen::plain(80));
        for command in program.get_subcommands() {
            let listed = template.matches(&format!("\n  {:<11}  ", command.get_name())).count();
            assert_eq!(listed, usize::from(!command.is_hide_set()), "{}: {template}", command.get_name());
        }
    }
}
