//! `ticketcd grade`: the scripts of a class in one table. Each script gets runs of its own, so a script that hangs, crashes or floods its
//! output does not affect the others.

mod class;
mod encoding;
mod listing;
mod script;
mod ungradable;
mod unpack;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use itertools::Itertools;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, Table, note};
use ticketcd_report::matrix::{MatrixResult, MatrixRow};
use ticketcd_report::numbers::count;
use ticketcd_report::summary::verdict_word;
use ticketcd_report::{PAGE, RunVerdict};
use toml::Value;

use crate::run::suite::{Ended, Suite, run_suite};
use crate::run::{self, RunOptions};
use crate::scenario::{self, Override, Scenario};

use self::class::{Class, Submission};
use self::ungradable::Ungradable;
use super::ending::record_failure;
use super::load_flags::LoadFlags;
use super::output::create_directory;
use super::series::{note_run, record_interruption, save};
use super::{Exit, Failure, interruptible, offered, print_as};

/// The folder of the output directory with what was unpacked. It stays, for `rerun`.
const SUBMISSIONS: &str = "submissions";

#[derive(clap::Args)]
pub(super) struct Args {
    /// Folder or zip file with one submission per student. A submission is a script, a folder or a zip file. A script must be executable,
    /// begin with #!, or end in .py, .js, .rb, .pl or .sh
    #[arg(value_hint = ValueHint::AnyPath)]
    folder: PathBuf,
    /// Built-in scenario or scenario file
    #[arg(long, value_parser = offered::scenario(), hide_possible_values = true, default_value = "grade")]
    scenario: String,
    /// Run every script once with each of these seeds
    #[arg(long, value_name = "SEED", value_delimiter = ',', default_values_t = [1, 2, 3])]
    seeds: Vec<u64>,
    #[command(flatten)]
    load: LoadFlags,
    /// Output directory. It must be new or empty [default: reports/matrix-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// Print the runs as JSON instead of the table
    #[arg(long)]
    json: bool,
}

impl Args {
    /// The shop, with a script as its strategy.
    fn scenario(&self, command: &[String], is_unpacked: bool) -> Result<Scenario, Failure> {
        // Any other script is among the teacher's files, where it must not write.
        let scratch = if is_unpacked { "in-place" } else { "copy" };
        let strategy = [
            ("run", Value::from(command.to_vec())),
            ("timeout", "2s".into()),
            ("only_shop_keys", true.into()),
            ("scratch", scratch.into()),
        ];
        // The load is long enough to oversell, and leaves time for a class. A script that hangs loses two seconds for each order.
        let mut overrides = vec![
            Override::new("load.duration", "8s"),
            Override::new("load.buyers", 40),
            Override::new("load.strategy.command", BTreeMap::from(strategy)),
        ];
        overrides.extend(self.load.overrides(self.seeds.first().copied().unwrap_or_default(), false)?);
        Ok(scenario::load_adjusted(&self.scenario, &overrides, |scenario| self.load.adjust(scenario))?)
    }
}

pub(super) async fn execute(mut args: Args) -> Result<Exit, Failure> {
    args.seeds = args.seeds.into_iter().unique().collect();
    let first_seed = args.seeds.first().copied().unwrap_or_default();
    let class = Class::open(&args.folder)?;
    // What is wrong for every student is reported before anything is written.
    let shop = args.scenario(&["SCRIPT".to_owned()], false)?;
    run::preflight(RunOptions::new(shop.clone(), first_seed, None)).await?;
    let directory = create_directory(args.out.as_deref(), "matrix")?;
    let mut submissions = class.submissions(&directory.join(SUBMISSIONS));
    if submissions.iter().all(|submission| submission.command.is_err()) {
        // Each may be missing, and the user's own directory stays.
        let _ = fs::remove_dir_all(directory.join(SUBMISSIONS));
        let _ = args.out.is_none().then(|| fs::remove_dir(&directory));
        return Err(nothing_to_run(&args.folder, &submissions));
    }

    let repetitions = u32::try_from(args.seeds.len()).unwrap_or(u32::MAX);
    let mut matrix = MatrixResult::new(shop.name, first_seed, repetitions, Vec::new());
    let interrupted = interruptible("healing faults, checking the current run and printing the table")?;
    let pending = (0..submissions.len()).cartesian_product(args.seeds.clone()).collect();
    let mut grading = Grading { args: &args, pending, submissions: &mut submissions, matrix: &mut matrix, directory: &directory };
    let ended = run_suite(&mut grading, 1, &interrupted).await.and_then(|()| record_interruption(&mut matrix, &interrupted, &directory));
    // The grades so far are shown in any case.
    print_as(args.json, &matrix, |matrix, screen| render(matrix, &submissions, screen))
        .and(ended)
        .inspect_err(record_failure(&directory))?;
    note(format_args!("{}/{PAGE}", directory.display()));
    if matrix.interrupted {
        return Ok(Exit::INTERRUPTED);
    }
    match submissions.iter().filter(|submission| matches!(submission.command, Err(Ungradable::Run(_)))).count() {
        0 => Ok(Exit::PASS),
        failed => Err(Failure::NotCarriedOut(format!("the runs of {failed} of the submissions failed; their rows have the reasons"))),
    }
}

fn nothing_to_run(export: &Path, submissions: &[Submission]) -> Failure {
    let hint = "a script is a program, begins with #!, or ends in .py, .js, .rb, .pl or .sh; docs/examples/buy.py is one";
    let reasons = not_run(submissions, &[], &[]).iter().map(|reason| format!("\n  {}", printable::text(reason))).join("");
    Failure::Usage(format!("there is no script to run in {}: {hint}{reasons}", export.display()))
}

/// Runs each submission with each seed. If a run fails, the failure is reported for its submission, and the other runs go on.
struct Grading<'a> {
    args: &'a Args,
    /// The index of the submission and the seed of each run that has not begun.
    pending: VecDeque<(usize, u64)>,
    submissions: &'a mut [Submission],
    matrix: &'a mut MatrixResult,
    directory: &'a Path,
}

impl Suite for Grading<'_> {
    /// The index of the submission, and the name of the run's directory.
    type Key = (usize, String);
    type Error = Failure;

    fn plan(&mut self, _: usize) -> Result<Option<(Self::Key, RunOptions)>, Failure> {
        while let Some((index, seed)) = self.pending.pop_front() {
            let submission = &self.submissions[index];
            let Ok(command) = &submission.command else { continue };
            let name = format!("{}-{seed}", submission.directory);
            let is_unpacked = command.last().is_some_and(|script| Path::new(script).starts_with(self.directory.join(SUBMISSIONS)));
            let options = RunOptions::new(self.args.scenario(command, is_unpacked)?, seed, Some(self.directory.join(&name)));
            return Ok(Some(((index, name), options)));
        }
        Ok(None)
    }

    fn observe(&mut self, (index, name): Self::Key, ended: Ended) -> Result<ControlFlow<()>, Failure> {
        let submission = &mut self.submissions[index];
        match ended.outcome {
            Ok(finished) => {
                note_run(&finished, true);
                self.matrix.finish(&submission.name, &finished.result, submission.name.clone(), name);
            }
            Err(error) => submission.command = Err(Ungradable::Run(error.to_string())),
        }
        self.matrix.not_run = not_run(self.submissions, &self.args.seeds, &self.matrix.rows);
        save(self.matrix, self.directory)?;
        Ok(ControlFlow::Continue(()))
    }
}

/// The submissions that cannot be run, each with the reason, and the runs that are still to be made.
fn not_run(submissions: &[Submission], seeds: &[u64], rows: &[MatrixRow]) -> Vec<String> {
    let made = rows.iter().counts_by(|row| row.variant.as_str());
    let missing = |Submission { name, command, .. }: &Submission| match command {
        Ok(_) => seeds.iter().skip(made.get(name.as_str()).copied().unwrap_or(0)).map(|seed| format!("{name}, seed {seed}")).collect(),
        Err(ungradable) => vec![format!("{name}: {ungradable}")],
    };
    submissions.iter().flat_map(missing).collect()
}

/// Verdicts, the better first.
const RANKS: [RunVerdict; 5] =
    [RunVerdict::Pass, RunVerdict::ObjectiveMissed, RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::Violation];

fn rank(row: &MatrixRow) -> Option<usize> {
    RANKS.iter().position(|verdict| *verdict == row.verdict)
}

/// The situations that no run of a script reached. Its pass says nothing about them.
fn untested(rows: &[&MatrixRow]) -> Option<String> {
    let missed = rows.first()?.missed_situations.iter().filter(|point| rows.iter().all(|row| row.missed_situations.contains(point)));
    let names = missed.map(|point| point.name()).join(", ");
    (!names.is_empty()).then(|| format!("None, but no run reached: {names}."))
}

/// The scripts in a table: those with the best verdicts first, and of these the ones that sold most; then those that were not run.
fn render(matrix: &MatrixResult, submissions: &[Submission], screen: Screen) -> String {
    let runs = matrix.rows.iter().into_group_map_by(|row| row.variant.as_str());
    // A script has a run for each seed.
    let worst = |rows: &[&MatrixRow]| rows.iter().copied().max_by_key(|row| rank(row)).cloned();
    let mut scripts: Vec<_> = runs.into_iter().filter_map(|(name, rows)| Some((name, worst(&rows)?, rows))).collect();
    scripts.sort_by_key(|(name, worst, rows)| (rank(worst), Reverse(rows.iter().map(|row| row.sold).sum::<u64>()), *name));
    let mut table = Table::new(&["script", "worst", "passed", "#sold/s", "#oversold", "#lost or duplicated", "first violation"]);
    for (name, worst, rows) in scripts {
        let passed = rows.iter().filter(|row| row.verdict == RunVerdict::Pass).count();
        let rate = rows.iter().map(|row| row.purchases_per_second).sum::<f64>() / rows.len() as f64;
        table.row([
            name.to_owned(),
            verdict_word(worst.verdict).to_owned(),
            format!("{passed} of {}", rows.len()),
            count(rate.round().max(0.0) as u64),
            count(rows.iter().map(|row| row.oversold).sum()),
            count(rows.iter().map(|row| row.lost_or_duplicated).sum()),
            worst.reason.or_else(|| untested(&rows)).unwrap_or_default(),
        ]);
    }
    for Submission { name, command, .. } in submissions {
        let reason = match command {
            Err(ungradable) => ungradable.to_string(),
            Ok(_) if matrix.rows.iter().all(|row| row.variant != *name) => "interrupted before its turn".to_owned(),
            Ok(_) => continue,
        };
        table.row([name, "not run", "-", "-", "-", "-", &reason].map(str::to_owned));
    }
    table.render(screen)
}
