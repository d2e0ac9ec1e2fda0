//! `ticketcd heal`: undo what a run that ended early has left broken on an existing cluster.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::printable;
use ticketcd_base::terminal::note;
use ticketcd_testbed::testbed::external::heal::{self, Heal};

use super::{Exit, Failure, cannot, note_wrapped, print};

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
    if due.is_empty() {
        return print(&format!("Nothing to heal: {} left no member broken.\n", directory.display()));
    }
    // The directory may be someone else's: its commands are shown before they are run.
    for heal in &due {
        print(&format!("{} · {}: {}\n", printable::cell(&heal.member), heal.kind.name(), printable::cell(&heal.command)))?;
    }
    if !args.yes && !is_confirmed()? {
        return Err(Failure::usage("nothing was run; pass --yes to run these commands"));
    }
    apply(directory, &due).await
}

/// Asks on a terminal; elsewhere nobody can answer.
fn is_confirmed() -> Result<bool, Failure> {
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
