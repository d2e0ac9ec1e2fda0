//! `ticketcd report`: write the report files of a run directory again, or the index of a directory of runs, and open the page.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::ValueHint;
use ticketcd_history::run_dir::RunDir;

use ticketcd_report::{Report, export, index, matrix, matrix_page};

use super::check::build_report;
use super::{Exit, Failure, cannot_write, note_wrapped, print};

/// The program that opens a file with the user's default application.
const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

#[derive(clap::Args)]
pub(super) struct Args {
    /// A run directory, a matrix, or a directory that contains runs
    #[arg(value_name = "RUN_DIR", value_hint = ValueHint::DirPath)]
    path: PathBuf,
    /// Also export every operation as CSV, with its kind, times, latencies and member
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    csv: Option<PathBuf>,
    /// Also export every order as CSV, with its buyer, event, tickets, amount, outcome and revision
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    orders_csv: Option<PathBuf>,
    /// Also export each member's latency, fsync and commit times, memory and database size as CSV, second by second
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    members_csv: Option<PathBuf>,
    /// Also export every operation as a Parquet file
    #[cfg(feature = "parquet")]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    parquet: Option<PathBuf>,
    /// Open the report in a browser
    #[arg(long)]
    open: bool,
}

type WriteCsv = fn(&Report, &mut dyn Write) -> io::Result<()>;

impl Args {
    /// The CSV files that were asked for, each with its flag.
    fn csv_exports(&self) -> impl Iterator<Item = (&'static str, &PathBuf, WriteCsv)> {
        let exports: [(_, _, WriteCsv); 3] = [
            ("--csv", &self.csv, export::write_operations),
            ("--orders-csv", &self.orders_csv, export::write_orders),
            ("--members-csv", &self.members_csv, export::write_members),
        ];
        exports.into_iter().filter_map(|(flag, path, write)| Some((flag, path.as_ref()?, write)))
    }
}

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    let is_several = is_directory_of_runs(&args.path);
    let exported = args.csv_exports().next().map(|(flag, ..)| flag);
    #[cfg(feature = "parquet")]
    let exported = exported.or(args.parquet.as_ref().map(|_| "--parquet"));
    if let (true, Some(flag)) = (is_several, exported) {
        return Err(Failure::Usage(format!("{flag} is for one run, but {} contains several: pass one of them", args.path.display())));
    }
    refuse_overwriting_the_run(args)?;
    let page = match (is_several, args.path.join(matrix::MATRIX).exists()) {
        (false, _) => write_report(args)?,
        (true, false) => write_index(&args.path)?,
        (true, true) => {
            let page = write_matrix(&args.path)?;
            write_index(&args.path)?;
            page
        }
    };
    let exit = print(&format!("{}\n", page.display()))?;
    if args.open {
        open(&page)?;
    }
    Ok(exit)
}

/// An export replaces the file that the user names, but it must not cost the recording, or another export of the same command.
fn refuse_overwriting_the_run(args: &Args) -> Result<(), Failure> {
    let run = RunDir::new(&args.path);
    let recorded: Vec<_> = [run.history(), run.run_info(), run.scenario()].iter().filter_map(|file| file.canonicalize().ok()).collect();
    let paths: Vec<&PathBuf> = args.csv_exports().map(|(_, path, _)| path).collect();
    #[cfg(feature = "parquet")]
    let paths: Vec<&PathBuf> = paths.into_iter().chain(&args.parquet).collect();
    for (position, path) in paths.iter().enumerate() {
        let clash = match path.canonicalize() {
            Ok(existing) if recorded.contains(&existing) => "is part of the run's recording",
            _ if paths[..position].contains(path) => "is given for two exports",
            _ => continue,
        };
        return Err(Failure::Usage(format!("{} {clash}; choose another name for the export", path.display())));
    }
    Ok(())
}

/// Whether it holds runs, or is a matrix, and is no run itself.
fn is_directory_of_runs(path: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(path) else { return false };
    let holds_run = |entry: std::fs::DirEntry| ["run.json", matrix::MATRIX].iter().any(|file| entry.path().join(file).exists());
    !path.join("run.json").exists() && (path.join(matrix::MATRIX).exists() || entries.flatten().any(holds_run))
}

fn write_matrix(directory: &Path) -> Result<PathBuf, Failure> {
    matrix_page::write_page(directory, &super::check::rebuild)
        .map_err(|error| Failure::NotCarriedOut(format!("cannot write the page of the matrix: {error}")))
}

fn write_index(directory: &Path) -> Result<PathBuf, Failure> {
    index::write_index(directory).map_err(|error| Failure::NotCarriedOut(format!("cannot write the index of the runs: {error}")))
}

/// Writes the index of a directory that a run has ended in. A run without an entry there keeps its verdict.
pub(super) fn refresh_index(directory: &Path) {
    write_index(directory).map_or_else(|failure| warn(&failure), drop);
}

/// Writes the page of a matrix, and its index. A run that has ended keeps its verdict without them.
pub(super) fn refresh_matrix(directory: &Path) {
    write_matrix(directory).map_or_else(|failure| warn(&failure), drop);
    refresh_index(directory);
}

fn warn(failure: &Failure) {
    note_wrapped(&format!("warning: {}", failure.for_stderr()));
}

fn write_report(args: &Args) -> Result<PathBuf, Failure> {
    let report = build_report(&args.path, None, "report on")?;
    if args.orders_csv.is_some() && report.result.tickets.is_none() {
        let run = args.path.display();
        return Err(Failure::Usage(format!("--orders-csv needs a sale, and {run} has no orders: export its operations with --csv")));
    }
    ticketcd_report::write(&report, &args.path).map_err(|error| Failure::NotCarriedOut(format!("cannot write the report: {error}")))?;
    if args.orders_csv.is_some() && report.is_partial {
        note_wrapped("note: the history is incomplete, so the export may lack orders or their amounts");
    }
    for (_, path, write) in args.csv_exports() {
        File::create(path).and_then(|file| write(&report, &mut BufWriter::new(file))).map_err(cannot_write(path))?;
    }
    #[cfg(feature = "parquet")]
    if let Some(path) = &args.parquet {
        let file = File::create(path).map_err(cannot_write(path))?;
        let failed = |error| Failure::NotCarriedOut(format!("cannot write {}: {error}", path.display()));
        export::parquet::write_operations(&report, file).map_err(failed)?;
    }
    Ok(args.path.join(ticketcd_report::PAGE))
}

fn open(page: &Path) -> Result<(), Failure> {
    let opened = Command::new(OPENER).arg(page).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    if opened.is_ok_and(|status| status.success()) {
        return Ok(());
    }
    Err(Failure::NotCarriedOut(format!("{OPENER} could not open {}: open it in a browser by hand", page.display())))
}
