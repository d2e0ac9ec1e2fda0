//! Writes results to standard output and to files, and turns a verdict into an exit code.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use nix::libc;
use nix::sys::stat::fstat;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_history::secrets;
use ticketcd_report::ending::{CommandOutcome, Ending};
use ticketcd_report::expectation::Expectation;
use ticketcd_report::summary::Verbosity;
use ticketcd_report::{PAGE, RunResult, markdown, summary, with_escaped_text};

use super::{Exit, Failure, cannot, ending, offered};
use crate::run::directory;

/// Prints a result. A closed pipe, as with `| head`, is not a failure, and neither is a closed terminal.
pub(super) fn print(text: &str) -> Result<Exit, Failure> {
    let mut output = std::io::stdout().lock();
    match output.write_all(secrets::mask(text).as_bytes()).and_then(|()| output.flush()) {
        Err(error) if !is_reader_gone(&error) => Err(cannot(Failure::NotCarriedOut, "write to standard output")(error)),
        _ => Ok(Exit::PASS),
    }
}

/// Whether a write to standard output failed only because nobody reads it any more.
fn is_reader_gone(error: &io::Error) -> bool {
    // A closed terminal no longer says that it is one, but it is still a device. For a file, EIO means that the result is lost.
    let is_device = || fstat(io::stdout()).is_ok_and(|file| file.st_mode & libc::S_IFMT == libc::S_IFCHR);
    error.kind() == ErrorKind::BrokenPipe || (error.raw_os_error() == Some(libc::EIO) && is_device())
}

pub(super) fn print_json(value: &impl Serialize) -> Result<Exit, Failure> {
    print(&to_json(value)?)
}

/// Prints a result as JSON, or as `render` lays it out for people.
pub(super) fn print_as<T: Serialize>(is_json: bool, result: &T, render: impl FnOnce(&T, Screen) -> String) -> Result<Exit, Failure> {
    if is_json { print_json(result) } else { print(&render(result, Screen::of_stdout())) }
}

/// Prints a message on standard error, wrapped to the terminal's width.
pub(super) fn note_wrapped(message: &str) {
    note(Screen::of_stderr().message(message));
}

/// A result as JSON, with a line break at the end.
pub(super) fn to_json(value: &impl Serialize) -> Result<String, Failure> {
    Ok(format!("{}\n", printable::json(&serde_json::to_string_pretty(value)?)))
}

/// Returns a copy of `facts` that is safe to print. Their text comes from other programs, and may contain control characters.
pub(super) fn shown<Facts: Serialize + DeserializeOwned>(facts: &Facts) -> Result<Facts, Failure> {
    printable::facts(facts).ok_or_else(|| Failure::Internal("a result cannot be shown".to_owned()))
}

/// Creates a command's output directory: `out` if it is given, or else a new directory that is named after `name`.
pub(super) fn create_directory(out: Option<&Path>, name: &str) -> Result<PathBuf, Failure> {
    directory::create_for(out, name).map_err(Failure::usage)
}

/// The failure of a file or directory that cannot be written.
pub(super) fn cannot_write(path: &Path) -> impl Fn(io::Error) -> Failure {
    cannot(Failure::NotCarriedOut, format!("write {}", path.display()))
}

/// The environment variable that holds the path of a CI step's summary file.
const STEP_SUMMARY: &str = "GITHUB_STEP_SUMMARY";

/// Flags of every command that ends with a verdict.
#[derive(Default, clap::Args)]
pub(super) struct Judged {
    /// Exit with 0 if the run has this verdict, and with 5 if not. The verdicts are pass, violation, violation:CHECK, unknown,
    /// objective_missed, invalid and program_failed
    #[arg(long, value_name = "VERDICT", value_parser = offered::verdict(), hide_possible_values = true)]
    pub expect: Option<Expectation>,
    /// Print the result as JSON instead of the summary
    #[arg(long)]
    pub json: bool,
    /// Print the full summary, with every check and all latencies. While a run goes on, also print every step of each fault
    #[arg(long, short)]
    pub verbose: bool,
}

impl Judged {
    /// How `--expect` decides the exit code, if it does. An interruption takes precedence.
    fn ending(&self, result: &RunResult) -> Option<Ending> {
        Ending::of_expectation(self.expect.as_ref()?, result.into()).filter(|_| Exit(result.exit_code) != Exit::INTERRUPTED)
    }
}

/// Concludes a run that this command has made, and whose reports therefore have to agree with the exit code.
pub(super) fn conclude_own(result: &RunResult, directory: &Path, judged: &Judged) -> Result<Exit, Failure> {
    if let Some(ending) = judged.ending(result) {
        ending::record(&ending, directory);
    }
    conclude(result, directory, judged).inspect_err(ending::record_failure(directory))
}

/// Prints a result, and returns its exit code. With `--expect`, the code tells whether the verdict was the expected one.
pub(super) fn conclude(result: &RunResult, directory: &Path, judged: &Judged) -> Result<Exit, Failure> {
    let ending = judged.ending(result);
    let shown = with_escaped_text(result);
    let screen = if judged.json { Screen::of_stderr() } else { Screen::of_stdout() };
    let last_line = summary::last_line(&shown, directory, screen);
    let last_lines = ending.iter().flat_map(|ending| ending.reasons.clone()).chain([last_line]).collect::<Vec<_>>().join("\n");
    if judged.json {
        print_json(result)?;
        note(last_lines);
    } else {
        let verbosity = if judged.verbose { Verbosity::Verbose } else { Verbosity::Normal };
        let summary = summary::render_with(&shown, verbosity, screen);
        let report = summary::report_line(&directory.join(PAGE), screen);
        print(&format!("{summary}{report}\n{last_lines}\n"))?;
    }
    append_step_summary(&(ending.as_ref().map(Ending::markdown).unwrap_or_default() + &markdown(&shown)));
    Ok(match ending {
        None => Exit(result.exit_code),
        Some(ending) if ending.outcome == CommandOutcome::Passed => Exit::PASS,
        Some(_) => Exit::UNEXPECTED,
    })
}

/// Appends a result to the step summary of a CI system, where there is one. A summary that cannot be written changes no verdict.
pub(super) fn append_step_summary(markdown: &str) {
    let Some(path) = std::env::var_os(STEP_SUMMARY).filter(|path| !path.is_empty()) else { return };
    let file = OpenOptions::new().create(true).append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(secrets::mask(markdown).as_bytes())) {
        note(format_args!("note: cannot write the step summary {}: {}", Path::new(&path).display(), error.kind()));
    }
}
