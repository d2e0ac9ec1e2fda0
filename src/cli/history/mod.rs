//! `ticketcd history`.

mod generate;
mod pack;

use std::io::{self, BufWriter, Write};
use std::mem::discriminant;
use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Subcommand, ValueHint};
use rustc_hash::FxHashMap;
use ticketcd_base::printable;
use ticketcd_base::terminal::note;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::flaws;
use ticketcd_synth::guide::{self, GuideError};

use super::memory::Memory;
use super::{Exit, Failure, cannot, print};

#[derive(Subcommand)]
pub(super) enum Command {
    /// Print recorded events as JSON lines
    Cat(Cat),
    /// Build a run directory from JSON lines, as printed by `history cat`
    Pack(pack::Args),
    /// Generate a synthetic run to test the checks, optionally with a planted bug
    Generate(generate::Args),
    /// Print the reference of all anomalies, in Markdown
    Anomalies,
}

#[derive(clap::Args)]
pub struct Cat {
    /// Run directory
    #[arg(value_hint = ValueHint::DirPath)]
    run_dir: PathBuf,
    /// Print only events of these kinds, separated by commas
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(KINDS))]
    kind: Vec<String>,
}

/// The kinds of events: the first word of a printed line.
const KINDS: [&str; 39] = [
    "phase",
    "order_placed",
    "order_closed",
    "query_closed",
    "invoke",
    "return",
    "watch_opened",
    "watch_batch",
    "watch_closed",
    "fault",
    "member",
    "sample",
    "load",
    "calibrated",
    "audit_page",
    "audit_closed",
    "worker_closed",
    "invalid",
    "ended",
    "cancel_placed",
    "progress_requested",
    "stream_progress",
    "metrics",
    "host",
    "tokens_renewed",
    "snapshot_page",
    "rate_step",
    "probe",
    "outage_probe",
    "impact",
    "admissions",
    "program",
    "web_shop",
    "driver_sample",
    "driver_lost",
    "paused",
    "connecting",
    "protocol",
    "interrupted",
];

pub(super) fn execute(command: Command) -> Result<Exit, Failure> {
    match command {
        Command::Cat(cat) => cat_events(&cat),
        Command::Pack(args) => Memory::bound(None, move || pack::execute(&args))?,
        Command::Generate(args) => generate::execute(args),
        Command::Anomalies => print_guide(),
    }
}

fn print_guide() -> Result<Exit, Failure> {
    let scratch = tempfile::tempdir().map_err(cannot(Failure::NotCarriedOut, "create a directory for synthetic runs"))?;
    match guide::page(scratch.path()) {
        Ok(page) => print(&page),
        // A check that does not find what it is for: the page would teach something wrong.
        Err(error @ GuideError::NotFound { .. }) => Err(Failure::Internal(error.to_string())),
        Err(error) => Err(Failure::not_executed(error)),
    }
}

fn cat_events(cat: &Cat) -> Result<Exit, Failure> {
    let run = RunDir::new(&cat.run_dir);
    // A directory of a newer version is refused by its format version, before any event is read.
    run.read_info().map_err(Failure::usage)?;
    let mut history = HistoryReader::open(&run.history()).map_err(Failure::usage)?;
    let mut output = BufWriter::with_capacity(1 << 16, io::stdout().lock());
    let (mut ended_seen, mut written) = (false, Ok(()));
    // Finding the kind of an event means encoding it, so that is done only for the first event of each kind.
    let mut is_selected = FxHashMap::default();
    while written.is_ok()
        && let Some(event) = history.next()
    {
        let event = event.map_err(Failure::usage)?;
        ended_seen |= matches!(event, Event::Ended(_));
        if cat.kind.is_empty() || *is_selected.entry(discriminant(&event)).or_insert_with(|| cat.kind.contains(&kind_of(&event))) {
            written = writeln!(output, "{}", printable::json(&event.to_json()?));
        }
    }
    match written.and_then(|()| output.flush()) {
        // Its reader has read enough.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(Exit::PASS),
        written => written.map_err(cannot(Failure::NotCarriedOut, "write the events"))?,
    }
    for flaw in history.tail().flaws(&cat.run_dir) {
        note(format_args!("ticketcd: {}", flaws::describe(&flaw, ended_seen)));
    }
    Ok(Exit::PASS)
}

/// The kind of an event, which is the first word of its JSON line.
fn kind_of(event: &Event) -> String {
    event.to_json().unwrap_or_default().split('"').nth(1).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde::Deserialize;
    use serde::de::value::{Error, StrDeserializer};
    use ticketcd_history::event::Ended;

    use super::*;

    #[test]
    fn kinds_have_the_names_of_the_printed_lines() {
        assert_eq!(kind_of(&Event::Ended(Ended { at: 1, interrupted: false, stopped: None })), "ended");
        // The error lists every kind. serde_json would give the same list, but its parser for all events takes long to compile.
        let error = Event::deserialize(StrDeserializer::<Error>::new("nothing")).unwrap_err().to_string();
        assert_eq!(error.split('`').skip(3).step_by(2).collect::<BTreeSet<_>>(), KINDS.into());
    }
}
