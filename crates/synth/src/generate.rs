//! Generating a run: its events, and a run directory with them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::event_writer::{EventWriter, Sink};
use crate::mutation::Mutation;
use crate::run::{BROKEN, Generated, MEMBERS, Size, run_info};
use crate::sale::SaleGenerator;
use crate::strategy::Strategy;
use ticketcd_history::fault_lines::FaultLines;
use ticketcd_history::run_dir::{RunDir, RunDirError};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_history::{MemberIndex, io_reason};

/// Generates a run of the strategy that the mutation needs, by default the optimistic one, and gives its events to `sink`, one
/// after the other.
///
/// # Errors
/// When the sink fails, or when the run is too small for the mutation.
pub fn generate(size: &Size, mutation: Option<Mutation>, sink: Sink<'_>) -> io::Result<Generated> {
    generate_run(&run_info(size, mutation), size, mutation, sink)
}

/// Generates the run that its `run.json` describes: its strategy, its prefix, and whether others use the cluster too. Gives its events
/// to `sink`, one after the other.
///
/// # Errors
/// As for [`generate`], and when there are no synthetic runs of the strategy or the mutation needs another one.
pub fn generate_run(info: &RunInfo, size: &Size, mutation: Option<Mutation>, sink: Sink<'_>) -> io::Result<Generated> {
    let strategy: Strategy = info.strategy.as_str().parse().map_err(io::Error::other)?;
    if let Some(mutation) = mutation.filter(|mutation| mutation.strategy() != strategy) {
        let needed = mutation.strategy();
        return Err(io::Error::other(format!("the mutation {mutation} needs the strategy {needed}, not {strategy}")));
    }
    SaleGenerator::new(info, size, strategy, EventWriter::new(info, mutation, sink)).run()
}

/// A run could not be written.
#[derive(Debug, thiserror::Error)]
pub enum GenerateError {
    /// A file cannot be written.
    #[error(transparent)]
    RunDir(#[from] RunDirError),
    /// The run could not be generated or written.
    #[error("{}", io_reason(.0))]
    Generate(io::Error),
}

/// Generates a run of the strategy that its `run.json` is to name, and writes everything a run directory has but its scenario.
///
/// # Errors
/// When a file exists already or cannot be written, when the run is too small for the mutation, or when there are no
/// synthetic runs of the strategy.
pub fn write_run(directory: &Path, info: &RunInfo, size: &Size, mutation: Option<Mutation>) -> Result<Generated, GenerateError> {
    let run = RunDir::new(directory);
    // Before any file is written.
    info.strategy.as_str().parse::<Strategy>().map_err(|error| GenerateError::Generate(io::Error::other(error)))?;
    let io = |path: PathBuf| move |error| RunDirError::Io { path, error };
    run.write_info(info)?;
    fs::create_dir_all(run.members()).map_err(io(run.members()))?;
    // The logs of a cluster that others use too are not available.
    for member in (0..MEMBERS).map(MemberIndex).filter(|_| !info.is_shared()) {
        let path = run.member_log(member);
        fs::write(&path, member_log(mutation, member)).map_err(io(path))?;
    }
    let mut faults = FaultLines::create(&run.faults()).map_err(io(run.faults()))?;
    // Frames end when they are full and never by the clock, so that the same seed gives the same bytes.
    let mut history = HistoryWriter::create(&run.history()).map_err(io(run.history()))?;
    let generated = generate_run(info, size, mutation, &mut |event| {
        faults.append(event)?;
        history.append(event)
    });
    let generated = generated.map_err(GenerateError::Generate)?;
    let files = run.bound_files().map_err(io(run.path().to_owned()))?;
    history.finish(files).map_err(io(run.history()))?;
    Ok(generated)
}

/// A log without anything unusual, or with the mutation.
fn member_log(mutation: Option<Mutation>, member: MemberIndex) -> String {
    let line_at = |time: &str, level: &str, words: &str| format!("{{\"level\":\"{level}\",\"ts\":\"{time}\",\"msg\":\"{words}\"}}\n");
    let line = |level: &str, words: &str| line_at("2026-05-01T20:00:01.000Z", level, words);
    let worst = match mutation.filter(|_| member == BROKEN) {
        Some(Mutation::LogPanic) => line("panic", "unexpected error during txn"),
        Some(Mutation::LogFatal) => line("fatal", "failed to find database snapshot file"),
        Some(Mutation::LogCorruption) => line("error", "data corruption detected"),
        // The restart is the last step of a run of any length.
        Some(Mutation::OverwrittenTail) => {
            let raft = "newRaft 1002 [peers: [], term: 3, commit: 3, applied: 0, lastindex: 6, lastterm: 2]";
            line("info", "starting an etcd server").repeat(2) + &line_at("2026-05-02T20:00:00.000Z", "info", raft)
        }
        _ => String::new(),
    };
    line("info", "ready to serve client requests") + &worst
}
