//! A suite whose runs are known before it begins, and the files that every suite of this kind leaves: `matrix.json`, its page, JUnit.

use std::collections::VecDeque;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_report::decide::unmet;
use ticketcd_report::ending::{CommandOutcome, Ending};
use ticketcd_report::expectation::Expectation;
use ticketcd_report::matrix::{MATRIX, MatrixResult};
use ticketcd_report::numbers::time_left;
use ticketcd_report::verification::RepeatedRun;
use ticketcd_report::waivers::cut_short_by;
use ticketcd_report::{PAGE, RunResult, RunVerdict, summary, with_escaped_text};
use ticketcd_testbed::testbed::Backend;
use tokio_util::sync::CancellationToken;

use super::output::create_directory;
use super::report::refresh_matrix;
use super::run_flags::RunFlags;
use super::time_left::TimeLeft;
use super::{Exit, Failure, cannot_write, ending, interruptible, note_wrapped, to_json};
use crate::hunt::record::findings;
use crate::run::suite::{Ended, Suite, run_suite};
use crate::run::{self, Finished, RunOptions};
use crate::scenario::Scenario;
use crate::scenario::types::TimeScale;

/// What a run takes beside its load: the start, the drain, the audits and the checks.
const AROUND_LOAD: Duration = Duration::from_secs(25);

/// One run of a series, before it begins.
#[derive(Clone)]
pub(super) struct SeriesEntry {
    pub(super) variant: String,
    /// Where it is recorded, relative to the series.
    pub(super) directory: String,
    pub(super) scenario: Scenario,
    pub(super) seed: u64,
}

/// How a series is run.
pub(super) struct Policy {
    /// Its directory is `reports/NAME-TIME` by default.
    pub(super) name: &'static str,
    /// How many runs are in progress at a time. Runs that measure anything need the machine for themselves.
    pub(super) jobs: u8,
    /// Whether no further run begins after one with this result.
    pub(super) stops_after: fn(&RunResult) -> bool,
    /// Whether each run is only announced with a line, and gets no summary.
    pub(super) is_quiet: bool,
    /// Whether a run without a verdict, or one that a waived bug has cut short, is repeated once, alone and after the others.
    pub(super) repeats: bool,
    /// Whether the runs are compared by their figures, so that each waits for a steady state.
    pub(super) compares: bool,
    /// No run begins that would end later than this after the first began.
    pub(super) budget: Option<Duration>,
}

/// A series that is over.
pub(super) struct Completed {
    pub(super) matrix: MatrixResult,
    pub(super) directory: PathBuf,
    expected: Option<Expectation>,
    /// A sentence for each run that did not end as expected.
    surprises: Vec<String>,
}

struct Series<'a> {
    /// The runs that have not begun, each with its label in `not_run` of the matrix.
    pending: VecDeque<(SeriesEntry, String)>,
    /// The same for the runs that mostly wait. One at a time runs beside the others.
    background: VecDeque<(SeriesEntry, String)>,
    /// How many runs are in progress: apart from the background, and in it.
    busy: usize,
    is_background_busy: bool,
    /// Those that are to be repeated, and the directories of all that ever were.
    to_repeat: VecDeque<(SeriesEntry, String)>,
    repeated: Vec<String>,
    /// Whether a result has ended the series. The runs in progress go on.
    is_stopped: bool,
    /// Whether the run that began last needs the machine for itself.
    is_saturated: bool,
    began: Instant,
    time_left: TimeLeft,
    /// The directories of all runs, in the order of the rows.
    order: Vec<String>,
    policy: Policy,
    flags: &'a RunFlags,
    completed: Completed,
}

/// Runs a series. `matrix` has no row yet, and a label for each of the `runs`.
pub(super) async fn run_series(
    mut runs: Vec<SeriesEntry>,
    mut matrix: MatrixResult,
    policy: Policy,
    flags: &RunFlags,
    expected: Option<&Expectation>,
) -> Result<Completed, Failure> {
    prepare(&mut runs, matrix.verification.is_none(), flags).await?;
    if let Some(verification) = &mut matrix.verification {
        let remark = runs.iter().find_map(|run| run.scenario.time_scale_note());
        verification.notes.extend(remark.filter(|remark| !verification.notes.contains(remark)));
    }
    let directory = create_directory(flags.out.as_deref(), policy.name)?;
    if matrix.repetitions > 1 {
        note_wrapped(&format!("seeds: {}", runs.iter().map(|run| run.seed).dedup().join(", ")));
    }
    let interrupted = interruptible("healing faults, checking the current run and printing the table")?;
    let jobs = policy.jobs;
    let order = runs.iter().map(|run| run.directory.clone()).collect();
    let usual = runs.iter().unique_by(|run| &run.variant).map(|run| (run.variant.clone(), run.scenario.scaled().run_time().usual_seconds));
    let time_left = TimeLeft::new(usual);
    let (background, pending) = runs.into_iter().zip(matrix.not_run.clone()).partition(Series::is_in_background);
    let mut series = Series {
        order,
        time_left,
        pending,
        background,
        busy: 0,
        is_background_busy: false,
        to_repeat: VecDeque::new(),
        repeated: Vec::new(),
        is_stopped: false,
        is_saturated: false,
        began: Instant::now(),
        policy,
        flags,
        completed: Completed { matrix, directory, expected: expected.cloned(), surprises: Vec::new() },
    };
    let ended = run_suite(&mut series, jobs, &interrupted).await;
    let mut completed = series.completed;
    let ended = ended.and_then(|()| record_interruption(&mut completed.matrix, &interrupted, &completed.directory));
    if ended.is_err() && expected.is_some() {
        completed.surprises.push("an error ended the series, so not every run has the expected verdict".to_owned());
    }
    if ended.is_err() && !completed.matrix.rows.is_empty() {
        note_wrapped(&format!("note: the results so far are in {}", completed.directory.join(PAGE).display()));
    }
    keep_violation(Exit(completed.matrix.exit_code()), ended).inspect_err(ending::record_failure(&completed.directory))?;
    Ok(completed)
}

/// Adapts the runs to the machine, and checks their builds of etcd.
pub(super) async fn prepare(runs: &mut [SeriesEntry], are_compared: bool, flags: &RunFlags) -> Result<(), Failure> {
    // Once for all runs: they would disturb each other's measurements. Only runs with the same factor can be compared, so if one variant
    // keeps its times, all do.
    if !are_compared || runs.iter().all(|run| run.scenario.adapts_to_machine()) {
        run::adapt_to_machine(runs.iter_mut().map(|run| &mut run.scenario).collect()).await?;
    } else {
        for run in &mut *runs {
            run.scenario.time_scale.take_if(|scale| *scale == TimeScale::Auto);
        }
    }
    check_releases(runs, flags).await
}

/// Passes on the error that ended a suite, unless the suite has found a violation. Then the error is only printed, because the caller
/// must still show the violation and exit with its code.
pub(super) fn keep_violation(exit: Exit, ended: Result<(), Failure>) -> Result<(), Failure> {
    match ended {
        Err(failure) if exit == Exit::VIOLATION => {
            note(format_args!("error: {}\nThis ended the command early. The violation that was found still counts.", failure.for_stderr()));
            Ok(())
        }
        ended => ended,
    }
}

impl Suite for Series<'_> {
    type Key = (SeriesEntry, String);
    type Error = Failure;

    fn plan(&mut self, running: usize) -> Result<Option<(Self::Key, RunOptions)>, Failure> {
        let Some((run, label)) = self.next_in_background()?.map_or_else(|| self.next_job(running), |next| Ok(Some(next)))? else {
            return Ok(None);
        };
        let is_quiet = self.policy.is_quiet;
        let position = self.order.iter().take_while(|directory| **directory != run.directory).count() + 1;
        if is_quiet {
            let again = if self.repeated.contains(&run.directory) { ", second try" } else { "" };
            let beside = if run.scenario.verify.in_background { ", in the background" } else { "" };
            note_wrapped(&format!("[{position}/{}] {}{beside}{again}: {}", self.order.len(), run.directory, run.scenario.description));
        } else {
            let variant =
                self.completed.matrix.variants.iter().find(|variant| variant.variant == run.variant && !variant.settings.is_empty());
            let name = variant.map_or_else(|| format!("seed {}", run.seed), |variant| variant.settings.iter().join(" "));
            let left = self.time_left.seconds(self.pending.iter().map(|(run, _)| run).chain([&run]).map(|run| run.variant.as_str()));
            note_wrapped(&format!("[{position}/{}] {name} · about {} left", self.order.len(), time_left(left)));
        }
        let directory = Some(self.completed.directory.join(&run.directory));
        let options = RunOptions {
            directory,
            is_quiet,
            awaits_steady_state: self.policy.compares,
            ..self.flags.options(run.scenario.clone(), run.seed)
        };
        Ok(Some(((run, label), options)))
    }

    fn is_in_background((run, _): &Self::Key) -> bool {
        run.scenario.verify.in_background
    }

    fn observe(&mut self, (run, label): Self::Key, ended: Ended) -> Result<ControlFlow<()>, Failure> {
        if run.scenario.verify.in_background {
            self.is_background_busy = false;
        } else {
            self.busy -= 1;
        }
        self.time_left.record(&run.variant, ended.took.as_secs_f64());
        let finished = ended.outcome?;
        let result = &finished.result;
        let is_first_try = !self.repeated.contains(&run.directory);
        let may_repeat = self.policy.repeats && is_first_try && !self.is_stopped && !result.interrupted;
        if let Some(why) = run.lack_of_evidence(result).filter(|_| may_repeat)
            && let Some(again) = run.second_tries(result.verdict).find(|again| self.has_time_for(again))
        {
            return self.repeat(again, label, &finished, why).map(ControlFlow::Continue);
        }
        let Completed { matrix, directory, expected, surprises } = &mut self.completed;
        if let Some(expected) = expected {
            surprises.extend(unmet(expected, result.verdict, &result.checks).map(|surprise| format!("{}: {surprise}", run.directory)));
            if !result.interrupted {
                ending::record_expectation(expected, result, &finished.directory);
            }
        }
        // First of all, so that the result survives whatever fails below.
        matrix.finish(&label, result, run.variant.clone(), run.directory.clone());
        if let Some(verification) = &mut matrix.verification {
            verification.add_resemblances(&run.directory, &run.resembled_bugs(result));
        }
        // Runs that are side by side end in any order.
        matrix.rows.sort_by_cached_key(|row| self.order.iter().position(|directory| *directory == row.directory));
        save(matrix, directory)?;
        if !self.policy.is_quiet || result.verdict != RunVerdict::Pass {
            note_run(&finished, !self.policy.is_quiet);
        }
        if (self.policy.stops_after)(result) {
            self.is_stopped = true;
            self.pending.clear();
            self.background.clear();
            self.to_repeat.clear();
        }
        // The result is known, so nobody should wait minutes for the background.
        Ok(if self.is_stopped && self.busy == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}

impl Series<'_> {
    fn next_in_background(&mut self) -> Result<Option<(SeriesEntry, String)>, Failure> {
        if self.is_background_busy {
            return Ok(None);
        }
        // Leaving out a second try would hide that the first had no verdict.
        if self.background.front().is_some_and(|(run, _)| !self.has_time_for(run) && !self.repeated.contains(&run.directory)) {
            let runs = std::mem::take(&mut self.background);
            self.leave_out(runs)?;
        }
        self.is_background_busy = !self.background.is_empty();
        Ok(self.background.pop_front())
    }

    fn next_job(&mut self, running: usize) -> Result<Option<(SeriesEntry, String)>, Failure> {
        let is_first = running == 0 && self.completed.matrix.rows.is_empty();
        if !is_first && self.pending.front().is_some_and(|(run, _)| !self.has_time_for(run)) {
            let runs = std::mem::take(&mut self.pending);
            self.leave_out(runs)?;
        }
        if running > 0 && (self.is_saturated || self.pending.front().is_some_and(|(run, _)| run.saturates())) {
            return Ok(None);
        }
        let next = self.pending.pop_front().or_else(|| self.to_repeat.pop_front_if(|_| running == 0));
        if let Some((run, _)) = &next {
            (self.is_saturated, self.busy) = (run.saturates(), running + 1);
        }
        Ok(next)
    }

    /// Whether a run that begins now ends within the budget, and leaves time for those that are to be repeated.
    fn has_time_for(&self, run: &SeriesEntry) -> bool {
        let needed: Duration = self.to_repeat.iter().map(|(run, _)| run).chain([run]).map(SeriesEntry::estimate).sum();
        self.policy.budget.is_none_or(|budget| self.began.elapsed() + needed <= budget)
    }

    /// Takes runs that have not begun out of the plan.
    fn leave_out(&mut self, runs: VecDeque<(SeriesEntry, String)>) -> Result<(), Failure> {
        let left_out: Vec<String> = runs.into_iter().map(|(_, label)| label).collect();
        let Completed { matrix, directory, .. } = &mut self.completed;
        matrix.leave_out(&left_out);
        save(matrix, directory)
    }

    /// Keeps the directory of a run under another name, and plans the run again.
    fn repeat(&mut self, run: SeriesEntry, label: String, first_try: &Finished, reason: String) -> Result<(), Failure> {
        let name = format!("{}-first-try", run.directory);
        let kept = self.completed.directory.join(&name);
        fs::rename(&first_try.directory, &kept).map_err(cannot_write(&kept))?;
        note_wrapped(&format!("{} will be repeated. {reason}", run.directory));
        if let Some(verification) = &mut self.completed.matrix.verification {
            verification.add_first_try(RepeatedRun { run: run.directory.clone(), first_try: name, reason }, &first_try.result);
        }
        self.repeated.push(run.directory.clone());
        if run.scenario.verify.in_background {
            self.background.push_front((run, label));
        } else {
            self.to_repeat.push_back((run, label));
        }
        Ok(())
    }
}

impl SeriesEntry {
    /// A run that demands a concurrency keeps a queue at its cluster. It would starve others, as would the heaviest runs of the suite.
    fn saturates(&self) -> bool {
        self.scenario.load.in_flight_min.is_some() || self.scenario.verify.alone
    }

    /// Why its result shows less than it was meant to, if it does.
    fn lack_of_evidence(&self, result: &RunResult) -> Option<String> {
        match result.verdict {
            // A slow machine cannot cause that, so a second try could only hide it.
            _ if result.write_without_majority.is_some() => None,
            RunVerdict::Invalid | RunVerdict::Unknown => Some(result.reasons.join(" ")),
            RunVerdict::Pass => {
                let bug = cut_short_by(&result.known).filter(|bug| !self.is_canary_of(bug))?;
                Some(format!("The known bug {}, which is waived, cut it short.", bug.name))
            }
            _ => None,
        }
    }

    /// The ways to repeat it, the best first. A run without a verdict may have lacked time for a reason that the measurement of the
    /// machine missed, such as a slow disk or a program that started later.
    fn second_tries(&self, verdict: RunVerdict) -> impl Iterator<Item = Self> {
        let slower = match self.scenario.time_scale {
            Some(TimeScale::Fixed(factor)) if verdict != RunVerdict::Pass => {
                let scenario = Scenario { time_scale: Some(TimeScale::Fixed(factor.doubled())), ..self.scenario.clone() };
                Some(Self { scenario, ..self.clone() })
            }
            _ => None,
        };
        slower.into_iter().chain([self.clone()])
    }

    fn is_canary_of(&self, bug: &KnownBug) -> bool {
        self.scenario.canary.as_ref().is_some_and(|canary| canary.bug == bug.name)
    }

    /// The known bugs of the release whose canaries fail in the same way as this run.
    fn resembled_bugs(&self, result: &RunResult) -> Vec<&'static KnownBug> {
        let findings = findings(result, &self.scenario);
        findings.iter().filter(|found| !found.is_waived).filter_map(|found| KnownBug::named(found.resembles.as_deref()?)).collect()
    }

    /// How long it takes at most, as a rule.
    fn estimate(&self) -> Duration {
        let load = &self.scenario.load;
        let Span(duration) = self.scenario.time_factor().times(load.duration);
        AROUND_LOAD + if load.ends_with_faults { duration / 2 } else { duration }
    }
}

impl Completed {
    /// Prints the last lines, and returns the exit code.
    pub(super) fn conclude(&self) -> Exit {
        let Self { matrix, directory, surprises, .. } = self;
        let ending = self.ending();
        if let Some(ending) = &ending {
            ending::record(ending, directory);
        }
        ending.as_ref().map_or(surprises, |ending| &ending.reasons).iter().for_each(note);
        let place = directory.display().to_string();
        let quoted = shell::word(&place);
        note(format_args!("seed {} · {place}/{PAGE} · {place}/{MATRIX} · rerun: ticketcd rerun {quoted}", matrix.seed));
        match ending {
            None => Exit(matrix.exit_code()),
            Some(ending) if ending.outcome == CommandOutcome::Passed => Exit::PASS,
            Some(_) => Exit::UNEXPECTED,
        }
    }

    /// How `--expect` decides the exit code, if it does. An interruption takes precedence.
    fn ending(&self) -> Option<Ending> {
        let expected = self.expected.as_ref().filter(|_| !self.matrix.interrupted)?;
        if self.surprises.is_empty() {
            (self.matrix.exit_code() != 0).then(|| Ending::as_expected(expected))
        } else {
            Some(Ending { outcome: CommandOutcome::Failed, reasons: self.surprises.clone() })
        }
    }
}

/// Shows how one of several runs ended.
pub(super) fn note_run(Finished { result, directory }: &Finished, with_summary: bool) {
    if with_summary {
        note(summary::brief(&with_escaped_text(result), Screen::of_stderr()));
    }
    note(format_args!("{}\n", summary::last_line(result, directory, Screen::of_stderr())));
}

/// Writes `matrix.json` and its page. That is done after each run, so that the finished rows survive a failure of the next one.
pub(super) fn save(matrix: &MatrixResult, directory: &Path) -> Result<(), Failure> {
    let path = directory.join(MATRIX);
    fs::write(&path, to_json(matrix)?).map_err(cannot_write(&path))?;
    refresh_matrix(directory);
    Ok(())
}

/// Records a Ctrl-C that interrupted no run, but kept others from beginning.
pub(super) fn record_interruption(matrix: &mut MatrixResult, interrupted: &CancellationToken, directory: &Path) -> Result<(), Failure> {
    if !interrupted.is_cancelled() || matrix.interrupted || matrix.not_run.is_empty() {
        return Ok(());
    }
    matrix.interrupt();
    save(matrix, directory)
}

/// Finds out before the first run whether there is each etcd, and whether it accepts its flags.
async fn check_releases(runs: &[SeriesEntry], flags: &RunFlags) -> Result<(), Failure> {
    let mut checked = Vec::new();
    for SeriesEntry { scenario, seed, .. } in
        runs.iter().filter(|run| matches!(run.scenario.cluster.backend, Backend::Local | Backend::Docker))
    {
        if !checked.contains(&&scenario.cluster) {
            run::preflight(flags.options(scenario.clone(), *seed)).await?;
            checked.push(&scenario.cluster);
        }
    }
    Ok(())
}
