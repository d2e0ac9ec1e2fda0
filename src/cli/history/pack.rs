//! `ticketcd history pack`: lines of JSON, as `history cat` prints them, back into a run directory.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::printable::shell;
use ticketcd_history::bounded;
use ticketcd_history::event::Event;
use ticketcd_history::io_reason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_file::RUN_INFO_BYTES_MAX;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::text;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_report::numbers::counted;

use crate::cli::{Exit, Failure, cannot, cannot_write, print};
use crate::run::directory;

/// Enough for the largest event of a history, even if its bytes are written as hexadecimal digits.
const LINE_BYTES_MAX: u64 = 256 << 20;

#[derive(clap::Args)]
pub struct Args {
    /// File with one JSON event per line, or `-` for standard input
    #[arg(value_hint = ValueHint::FilePath)]
    lines: PathBuf,
    /// The run's run.json file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    run_info: PathBuf,
    /// Output directory. It must be new or empty
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: PathBuf,
}

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    let info = read_info(&args.run_info)?;
    let lines: Box<dyn BufRead> = if args.lines.as_os_str() == "-" {
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(&args.lines).map_err(cannot(Failure::Usage, format!("read {}", args.lines.display())))?;
        Box::new(BufReader::with_capacity(1 << 16, file))
    };
    let run = RunDir::new(directory::create(&args.out).map_err(Failure::usage)?);
    run.write_info(&info).map_err(Failure::not_executed)?;
    let events = pack(lines, &args.lines, &run)?;
    let out = args.out.display().to_string();
    print(&format!("{} packed into {out}\nCheck it with: ticketcd check {}\n", counted(events, "event"), shell::word(&out)))
}

fn read_info(path: &Path) -> Result<RunInfo, Failure> {
    let usage = |error: &dyn std::fmt::Display| Failure::Usage(format!("{}: {error}", path.display()));
    let text = text::decode(&bounded::read(path, RUN_INFO_BYTES_MAX).map_err(|error| usage(&io_reason(&error)))?)
        .map_err(|error| usage(&error))?;
    serde_json::from_slice(&text).map_err(|error| usage(&error))
}

fn pack(lines: impl BufRead, source: &Path, run: &RunDir) -> Result<u64, Failure> {
    let history = run.history();
    let unwritable = cannot_write(&history);
    let mut writer = HistoryWriter::create(&history).map_err(&unwritable)?;
    let mut events = 0;
    for (index, line) in bounded::lines(text::reader(lines), LINE_BYTES_MAX).enumerate() {
        let at = |error: &dyn std::fmt::Display| Failure::Usage(format!("{}:{}: {error}", source.display(), index + 1));
        let line = line.map_err(|error| at(&error))?;
        if line.trim_ascii().is_empty() {
            continue;
        }
        let event: Event = serde_json::from_slice(&line).map_err(|error| at(&format!("not an event: {error}")))?;
        writer.append(&event).map_err(&unwritable)?;
        events += 1;
    }
    writer.finish(run.bound_files().map_err(&unwritable)?).map_err(&unwritable)?;
    Ok(events)
}
