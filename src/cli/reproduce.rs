//! `ticketcd rerun --until-violation`: repeat a failed run until its violation is back.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_report::ending::{CommandOutcome, Ending};
use ticketcd_report::matrix::MatrixResult;
use ticketcd_report::{PAGE, RunVerdict};

use super::output::{Judged, append_step_summary, conclude, create_directory};
use super::series::{keep_violation, note_run, save};
use super::{Exit, Failure, ending, interruptible, note_wrapped, print, print_json};
use crate::hunt::record::Found;
use crate::hunt::violation::violations;
use crate::run::suite::{Ended, Suite, run_suite};
use crate::run::{Finished, RunOptions};

/// A violation that comes in every third run is missed in fewer than 2% of such series.
const TRIES_DEFAULT: u32 = 10;

/// Every try keeps its run directory.
const TRIES_MAX: u32 = 1_000;

/// The variant of the series' matrix, and the beginning of each run's name.
const VARIANT: &str = "try";

#[derive(Clone, Copy, clap::Args)]
pub(super) struct UntilFlags {
    /// Repeat the run until its violation is back. It stops at the violation in the run's headline, or after N tries: 10 by default, and
    /// up to 1,000 with --budget. A different violation is reported, and also makes the exit code 1
    #[arg(
        long,
        value_name = "N",
        require_equals = true,
        conflicts_with = "expect",
        value_parser = clap::value_parser!(u32).range(1..=i64::from(TRIES_MAX))
    )]
    #[expect(clippy::option_option, reason = "this is how clap tells a flag without its value from a missing flag")]
    until_violation: Option<Option<u32>>,
    /// With --until-violation, start no further try after this time
    #[arg(long, value_name = "TIME", requires = "until_violation")]
    budget: Option<Span>,
}

/// When to give up.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// `None` if only the budget is meant to end the series.
    tries: Option<u32>,
    budget: Option<Span>,
}

impl UntilFlags {
    /// `None` if the run is to be repeated only once.
    pub(super) fn limits(self) -> Option<Limits> {
        let default = if self.budget.is_some() { None } else { Some(TRIES_DEFAULT) };
        Some(Limits { tries: self.until_violation?.or(default), budget: self.budget })
    }
}

impl Limits {
    fn tries_max(self) -> u32 {
        self.tries.unwrap_or(TRIES_MAX)
    }

    fn is_out_of_time(self, elapsed: Duration) -> bool {
        self.budget.is_some_and(|budget| elapsed >= budget.0)
    }

    /// `try 3 of 10`.
    fn position(self, number: u32) -> String {
        self.tries.map_or_else(|| format!("try {number}"), |tries| format!("try {number} of {tries}"))
    }
}

/// The tries so far. They are recorded as a matrix, which gives them a page and a JUnit report.
struct Tries {
    wanted: Found,
    options: RunOptions,
    limits: Limits,
    began: Instant,
    begun: u32,
    directory: PathBuf,
    matrix: MatrixResult,
    /// The tries that ran to their end without the wanted violation, and how many of those had too little evidence to rule it out.
    missed: u32,
    inconclusive: u32,
    /// The headline violation of each try that had only other violations, with the number of that try.
    others: Vec<(String, u32)>,
    /// The last try, if it showed the wanted violation, and the form in which it did.
    reproduced: Option<(Finished, Found)>,
}

/// Repeats a run until it shows `wanted`. `options.directory` is the directory of the whole series.
pub(super) async fn until_violation(wanted: Found, options: RunOptions, limits: Limits, judged: &Judged) -> Result<Exit, Failure> {
    let directory = create_directory(options.directory.as_deref(), "rerun")?;
    let interrupted = interruptible("healing faults and checking the current run")?;
    note_wrapped(&format!("repeating the run until it shows {}", wanted.name()));
    let mut tries = Tries {
        matrix: MatrixResult::new(options.scenario.name.clone(), options.seed, 0, Vec::new()),
        wanted,
        options: RunOptions { is_verbose: judged.verbose, ..options },
        limits,
        began: Instant::now(),
        begun: 0,
        directory: directory.clone(),
        missed: 0,
        inconclusive: 0,
        others: Vec::new(),
        reproduced: None,
    };
    let mut ended = run_suite(&mut tries, 1, &interrupted).await;
    if ended.is_ok() && interrupted.is_cancelled() {
        tries.matrix.interrupt();
        ended = save(&tries.matrix, &directory);
    }
    keep_violation(Exit(tries.matrix.exit_code()), ended).inspect_err(ending::record_failure(&directory))?;
    tries.conclude(judged)
}

impl Suite for Tries {
    /// The name of the try's directory.
    type Key = String;
    type Error = Failure;

    fn plan(&mut self, _: usize) -> Result<Option<(String, RunOptions)>, Failure> {
        if self.begun >= self.limits.tries_max() || (self.begun > 0 && self.limits.is_out_of_time(self.began.elapsed())) {
            return Ok(None);
        }
        self.begun += 1;
        note(self.limits.position(self.begun));
        let name = format!("{VARIANT}-{}", self.begun);
        let directory = Some(self.directory.join(&name));
        // The first try prints the warnings, which would be the same for the others.
        Ok(Some((name, RunOptions { directory, is_quiet: self.begun > 1 && !self.options.is_verbose, ..self.options.clone() })))
    }

    fn observe(&mut self, name: String, ended: Ended) -> Result<ControlFlow<()>, Failure> {
        let finished = ended.outcome?;
        let result = &finished.result;
        self.matrix.repetitions = self.begun;
        self.matrix.finish(&name, result, VARIANT.to_owned(), name.clone());
        let found = violations(result, &self.options.scenario);
        if let Some(same) = self.wanted.recurrence(&found) {
            self.reproduced = Some((finished, same.clone()));
            return save(&self.matrix, &self.directory).map(ControlFlow::Break);
        }
        if !result.interrupted {
            self.missed += 1;
            self.inconclusive += u32::from(matches!(result.verdict, RunVerdict::Unknown | RunVerdict::Invalid));
        }
        if result.verdict == RunVerdict::Violation {
            self.others.push((found.first().map_or_else(|| "a violation".to_owned(), Found::name), self.begun));
        }
        note_run(&finished, result.verdict != RunVerdict::Pass);
        save(&self.matrix, &self.directory).map(ControlFlow::Continue)
    }
}

impl Tries {
    /// Prints the answer, makes the reports lead with it, and returns the exit code of the worst try.
    fn conclude(&self, judged: &Judged) -> Result<Exit, Failure> {
        let exit = Exit(self.matrix.exit_code());
        let outcome = match exit {
            Exit::PASS => CommandOutcome::Passed,
            Exit::VIOLATION | Exit::OBJECTIVE_MISSED => CommandOutcome::Failed,
            Exit::INTERRUPTED => CommandOutcome::Interrupted,
            _ => CommandOutcome::Unknown,
        };
        let ending = Ending { outcome, reasons: self.sentences() };
        ending::record(&ending, &self.directory);
        append_step_summary(&ending.markdown());
        let page = format!("all tries: {}", printable::text(&self.directory.join(PAGE).to_string_lossy()));
        if judged.json {
            print_json(&self.matrix)?;
            ending.reasons.iter().for_each(|sentence| note_wrapped(sentence));
            note(page);
            return Ok(exit);
        }
        if let Some((Finished { result, directory }, _)) = &self.reproduced {
            conclude(result, directory, judged)?;
            print("\n")?;
        }
        let screen = Screen::of_stdout();
        print(&format!("{}{page}\n", ending.reasons.iter().map(|sentence| screen.wrapped("", sentence)).join("")))?;
        Ok(exit)
    }

    fn sentences(&self) -> Vec<String> {
        let wanted = self.wanted.name();
        let mut sentences = Vec::new();
        if let Some((_, shown)) = &self.reproduced {
            let form = if shown.name() == wanted { String::new() } else { format!(", as {}, which the same bug causes", shown.name()) };
            sentences.push(format!("The violation {wanted} was reproduced in {}{form}.", self.limits.position(self.begun)));
        } else if self.missed == 0 {
            sentences.push(format!("The first try to reproduce {wanted} was interrupted."));
        } else {
            sentences.push(format!("The violation {wanted} was not reproduced in {}.", tries(self.missed)));
            if self.inconclusive > 0 {
                sentences.push(format!("{} had no verdict, and may have missed it.", tries(self.inconclusive)));
            }
            if self.matrix.interrupted {
                sentences.push("The series was interrupted.".to_owned());
            } else if let Some(budget) = self.limits.budget
                && self.limits.is_out_of_time(self.began.elapsed())
            {
                sentences.push(format!("The budget of {budget} is used up."));
            }
        }
        for name in self.others.iter().map(|(name, _)| name).unique() {
            let numbers = self.others.iter().filter(|(other, _)| other == name).map(|(_, number)| number).collect_vec();
            let noun = if numbers.len() == 1 { "try" } else { "tries" };
            sentences.push(format!("A different violation appeared in {noun} {}: {name}.", numbers.iter().join(", ")));
        }
        sentences
    }
}

fn tries(count: u32) -> String {
    if count == 1 { "1 try".to_owned() } else { format!("{count} tries") }
}
