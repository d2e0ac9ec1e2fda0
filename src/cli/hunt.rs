//! `ticketcd hunt`: run random scenarios, generated from one seed.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_judge::known_bugs::{KNOWN_BUGS, KnownBug, outdated_table_remark};
use ticketcd_report::numbers::counted;
use ticketcd_testbed::release::{self, EtcdBinary};
use ticketcd_testbed::testbed::{Capability, Cluster, local};
use tokio_util::sync::CancellationToken;

use super::output::{Judged, conclude_own};
use super::recorded::Consent;
use super::run::new_seed;
use super::series::keep_violation;
use super::skip_flag::SkipFlag;
use super::{Exit, Failure, interruptible, note_wrapped, offered, print, print_json, shown, shrink};
use crate::hunt::generate::generate_for;
use crate::hunt::shrink::{Tried, occurrences};
use crate::hunt::{Hunt, HuntError, HuntOptions, Limit, Outcome, Record, Summary, render};
use crate::run::{self, RunOptions, directory};
use crate::tasks::blocking;

/// The default total time of a hunt.
const FOR_DEFAULT: Span = Span::seconds(20 * 60);

/// Each needs up to a gigabyte of memory and the ports of a cluster.
pub(super) const JOBS_MAX: i64 = 16;

/// Runs with the same finding that are tried, at most, until one shows it again reliably.
const RUNS_SHRUNK_MAX: usize = 3;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Seed from which all scenarios are generated [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Stop starting new runs after this time [default: 20m]
    #[arg(long = "budget", visible_alias = "for", value_name = "TIME", conflicts_with_all = ["runs", "only"])]
    time: Option<Span>,
    /// Run the first COUNT scenarios, in order
    #[arg(long, value_name = "COUNT", conflicts_with = "only", value_parser = clap::value_parser!(u32).range(1..))]
    runs: Option<u32>,
    /// Run the scenarios in order. By default, the hunt prefers scenarios that are likely to cover new combinations of states
    #[arg(long, conflicts_with = "only")]
    no_steering: bool,
    /// Number of parallel runs [default: one per CPU core, at most 4]
    #[arg(long, value_name = "COUNT", conflicts_with = "only", value_parser = clap::value_parser!(u8).range(1..=JOBS_MAX))]
    jobs: Option<u8>,
    /// Run only the scenario with this number, and keep its run directory
    #[arg(long, value_name = "RUN", value_parser = clap::value_parser!(u32).range(1..), requires = "seed")]
    only: Option<u32>,
    /// etcd version, or the path of an etcd binary
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    etcd: Option<String>,
    /// Output directory. It must be new or empty, or contain the same hunt, which is then resumed [default: reports/hunt-SEED-VERSION]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// Do not fail on a known etcd bug, such as etcd#22294. You can pass any of the values below, or any bug that `canary` lists
    #[arg(long, value_name = "ISSUE", value_delimiter = ',', value_parser = offered::known_issue(known_bug))]
    waive: Vec<KnownBug>,
    /// Keep all invalid and unknown runs, not only the first three
    #[arg(long)]
    keep_inconclusive: bool,
    /// Afterwards, reduce each finding as `ticketcd shrink` does
    #[arg(long, conflicts_with = "json")]
    shrink: bool,
    #[command(flatten)]
    skip: SkipFlag,
    /// Print the summary as JSON. Progress then goes to standard error
    #[arg(long)]
    json: bool,
}

/// An issue that findings are recognised as.
pub(super) fn known_bug(name: &str) -> Result<KnownBug, String> {
    let known = || KNOWN_BUGS.iter().map(|bug| bug.name).collect::<Vec<_>>().join(", ");
    KnownBug::named(name).copied().ok_or_else(|| format!("not a known etcd issue; the known ones are {}", known()))
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let seed = args.seed.unwrap_or_else(new_seed);
    let testbed = local::capabilities(&Cluster::default());
    args.skip.require_disks(&testbed)?;
    if let Err(missing) = testbed.require(&[Capability::StorageFaults]) {
        note_wrapped(&format!("skipped: disk faults, because {missing}"));
    }
    let etcd = resolve(args.etcd.clone()).await?;
    if let Some(only) = args.only {
        let generated = generate_for(seed, only, &etcd, &args.waive)?;
        let finished =
            run::run(RunOptions { is_wal_optional: true, ..RunOptions::new(generated.scenario, generated.seed, args.out) }).await?;
        return conclude_own(&finished.result, &finished.directory, &Judged { json: args.json, ..Judged::default() });
    }
    if let Some(bug) = &etcd.known_bad {
        tracing::warn!("etcd {} has a known bug: it {bug}", etcd.version);
    }
    if let Some(remark) = outdated_table_remark(&etcd.version.to_string()) {
        note_wrapped(&remark);
    }
    for bug in args.waive.iter().filter(|bug| !bug.is_in(&etcd.version.to_string())) {
        note(format_args!("{} is not waived: etcd {} does not have it", bug.name, etcd.version));
    }
    let directory = args.out.unwrap_or_else(|| format!("{}/hunt-{seed}-{}", directory::DEFAULT_PARENT, etcd.version).into());
    let limit = args.runs.map_or(Limit::Time(args.time.unwrap_or(FOR_DEFAULT).0), Limit::Runs);
    // "latest" is another version tomorrow.
    let etcd_name = args.etcd.filter(|name| name != "latest").unwrap_or_else(|| etcd.version.to_string());
    let jobs = args.jobs.unwrap_or_else(default_jobs);
    let steers = args.runs.is_none() && !args.no_steering;
    let options = HuntOptions {
        seed,
        limit,
        jobs,
        etcd,
        etcd_name,
        directory,
        waived: args.waive,
        keeps_inconclusive: args.keep_inconclusive,
        steers,
    };
    hunt(options, args.json, args.shrink).await
}

/// A run waits for its cluster most of the time.
pub(super) fn default_jobs() -> u8 {
    std::thread::available_parallelism().map_or(1, |processors| u8::try_from(processors.get()).unwrap_or(4).min(4))
}

pub(super) async fn resolve(wanted: Option<String>) -> Result<EtcdBinary, Failure> {
    Ok(blocking(move || release::resolve(wanted.as_deref())).await??)
}

async fn hunt(options: HuntOptions, is_json: bool, shrinks: bool) -> Result<Exit, Failure> {
    let interrupted = interruptible("healing faults, checking the runs in progress and printing the summary")?;
    let jobs = options.jobs;
    let mut hunt = Hunt::open(options)?;
    let place = hunt.place();
    note(format_args!("hunt: seed {} · etcd {} · {}", place.seed, place.etcd, printable::text(&place.directory)));
    if !hunt.records().is_empty() {
        note(format_args!("resuming after {}", counted(hunt.records().len() as u64, "completed run")));
    }
    let screen = if is_json { Screen::of_stderr() } else { Screen::of_stdout() };
    let show = |text: &str| {
        if is_json {
            note(text.trim_end());
            return Ok(());
        }
        print(text).map(drop)
    };
    show(&format!("{}\n", render::HEADING))?;
    // Reasons quote what an etcd wrote, and the ledger of a hunt may be somebody else's.
    let show_run = |record: &Record| show(&render::line(&place, &shown(record)?, screen));
    hunt.records().iter().try_for_each(show_run)?;
    let mut printed = Ok(());
    let on_record = |record: &Record| {
        printed = show_run(record);
        if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let ended = hunt.run(&interrupted, on_record).await;
    let summary = hunt.summary();
    keep_violation(Exit(summary.exit_code), printed)?;
    if is_json {
        print_json(&summary)?;
    } else {
        print(&format!("\n{}", render::summary(&shown(&summary)?, screen)))?;
    }
    if shrinks {
        keep_violation(Exit(summary.exit_code), shrink_findings(&summary, jobs, &interrupted).await)?;
    }
    exit(&summary, ended, interrupted.is_cancelled())
}

/// For each distinct finding, shrinks the scenario of a run that showed it. If the result does not reproduce the finding reliably, it
/// tries the next such run.
async fn shrink_findings(summary: &Summary, jobs: u8, interrupted: &CancellationToken) -> Result<(), Failure> {
    for runs in occurrences(&summary.runs) {
        for (kept, found) in runs.into_iter().take(RUNS_SHRUNK_MAX).take_while(|_| !interrupted.is_cancelled()) {
            let directory = Path::new(&summary.directory).join(kept);
            let shortest =
                shrink::shorten(&directory, Some(&found.kind), shrink::FOR_DEFAULT, jobs, Consent { yes: false }, interrupted).await?;
            if shortest.as_ref().is_some_and(Tried::is_reliable) {
                break;
            }
        }
    }
    Ok(())
}

/// A violation that was found counts, however the hunt ended.
fn exit(summary: &Summary, ended: Result<(), HuntError>, is_interrupted: bool) -> Result<Exit, Failure> {
    match (summary.exit_code, ended) {
        (1, Ok(())) => Ok(Exit::VIOLATION),
        (1, Err(error)) => {
            tracing::error!("{error}");
            Ok(Exit::VIOLATION)
        }
        (_, Err(HuntError::Hunt(error) | HuntError::Run { error, .. })) => Err(error.into()),
        (70, Ok(())) => {
            let failed = summary.count(Outcome::InternalError);
            Err(Failure::Internal(format!("{failed} of {} runs failed with an internal error: see above", summary.runs.len())))
        }
        // Between two runs it interrupts none.
        (_, Ok(())) if is_interrupted => Ok(Exit::INTERRUPTED),
        (code, Ok(())) => Ok(Exit(code)),
    }
}
