//! `ticketcd heal`: undo what a run that ended early has left broken on an existing cluster, and say how to remove its keys and leases.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use serde::Deserialize;
use ticketcd_base::printable;
use ticketcd_base::terminal::note;
use ticketcd_history::impact::Impact;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_file::{self, SCENARIO_BYTES_MAX};
use ticketcd_testbed::testbed::CoordinatorSite;
use ticketcd_testbed::testbed::external::heal::{self, Heal};

use super::{Exit, Failure, cannot, note_wrapped, print};
use crate::run::kubernetes;
use crate::scenario;

/// A larger result is not read, and its run counts as one that may have left something.
const RESULT_BYTES_MAX: u64 = 256 << 20;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Run directory, such as reports/NAME-TIME
    #[arg(value_hint = ValueHint::DirPath)]
    run_dir: PathBuf,
    /// Run the heal commands without asking for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let directory = &args.run_dir;
    if !directory.is_dir() {
        return Err(Failure::Usage(format!("{} is not a run directory", directory.display())));
    }
    let due = heal::read(directory).map_err(|error| Failure::Usage(format!("cannot heal {}: {error}", directory.display())))?;
    let remains = remains(directory);
    if due.is_empty() {
        let healed = format!("{} has no faults to heal", printable::text(&directory.display().to_string()));
        return print(&match remains {
            Some(remains) => format!("{healed}.\n{remains}"),
            None => format!("Nothing to heal: {healed}.\n"),
        });
    }
    // The directory may be someone else's: its commands are shown, whole, before they are run.
    for heal in &due {
        print(&format!("{} · {}: {}\n", printable::cell(&heal.member), heal.kind.name(), printable::text(&heal.command)))?;
    }
    if !args.yes && !is_confirmed()? {
        return Err(Failure::usage("nothing was run; pass --yes to run these commands"));
    }
    let healed = apply(directory, &due).await;
    // The clean-up needs the members, so it comes second.
    print(&remains.unwrap_or_default())?;
    healed
}

/// How to remove the keys and leases of a run on an existing cluster, unless its result shows that none are left.
fn remains(directory: &Path) -> Option<String> {
    #[derive(Deserialize)]
    struct Ended {
        impact: Impact,
    }
    let run = RunDir::new(directory);
    let read = |file: PathBuf, bytes_max| run_file::read(directory, &file.file_name()?.to_string_lossy(), bytes_max).ok();
    let ended = read(run.result(), RESULT_BYTES_MAX).and_then(|result| serde_json::from_slice::<Ended>(&result).ok());
    if ended.is_some_and(|ended| ended.impact.is_clean()) {
        return None;
    }
    let prefix = run.read_info().ok()?.prefix;
    let cluster = scenario::parse("scenario", str::from_utf8(&read(run.scenario(), SCENARIO_BYTES_MAX)?).ok()?).ok()?.cluster;
    let command = match cluster.backend.coordinator_site() {
        CoordinatorSite::Pod if cluster.exists() => kubernetes::clean_command(&prefix, &run.scenario()),
        _ => cluster.external?.clean_command(&prefix)?,
    };
    Some(format!("Its keys and leases may still be in the cluster. Remove them with:\n  {}\n", printable::text(&command)))
}

/// Asks on a terminal; elsewhere nobody can answer.
pub(super) fn is_confirmed() -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    note("run these commands? [y/N]");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(cannot(Failure::NotCarriedOut, "read the answer"))?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

async fn apply(directory: &Path, due: &[Heal]) -> Result<Exit, Failure> {
    let mut failed = 0;
    for heal in due {
        if let Err(error) = heal::apply(directory, heal).await {
            failed += 1;
            note_wrapped(&format!("ticketcd: {}: {error}", printable::cell(&heal.member)));
        } else {
            print(&format!("{}: healed\n", printable::cell(&heal.member)))?;
        }
    }
    match failed {
        0 => Ok(Exit::PASS),
        _ => Err(Failure::NotCarriedOut(format!("{failed} of {} members were not healed; the same command tries them again", due.len()))),
    }
}
