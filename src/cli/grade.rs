//! `ticketcd grade`: the scripts of a class in one table.

use std::cmp::Reverse;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use itertools::{Itertools, chain};

use crate::report::matrix::{MatrixResult, MatrixRow};
use crate::report::numbers::count;
use crate::report::summary::verdict_word;
use crate::report::{PAGE, RunVerdict};
use crate::scenario;
use crate::terminal::{Screen, Table, note};

use super::matrix::{Plan, PlannedRun, directory_name, distinct, make};
use super::output::Judged;
use super::run_flags::RunFlags;
use super::{Exit, Failure, cannot, offered, print_as};

/// What runs a script that is no program by itself.
const INTERPRETERS: [(&str, &str); 5] = [("py", "python3"), ("js", "node"), ("rb", "ruby"), ("pl", "perl"), ("sh", "sh")];

/// A load that is long enough to oversell, and leaves time for a class. A script that hangs loses two seconds for each order.
const OVERRIDES: [&str; 2] = ["load.duration=\"5s\"", "load.buyers=40"];

/// Runs every purchase script of a folder in the same shop, each under the same seeds, and ranks them: those that are always correct come first,
/// the fastest of them at the top. A shop that sells nothing is better than one that sells a ticket twice. docs/lesson.md has the exercise.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Folder with the scripts: programs, or files that end in .py, .js, .rb, .pl or .sh
    #[arg(value_hint = ValueHint::DirPath)]
    folder: PathBuf,
    /// Scenario whose shop to use: a name or a file
    #[arg(long, value_parser = offered::scenario(), hide_possible_values = true, default_value = "naive-oversell")]
    scenario: String,
    /// Seeds that every script is run with
    #[arg(long, value_name = "SEED", value_delimiter = ',', default_values_t = [1, 2, 3])]
    seeds: Vec<u64>,
    /// Override a key of the scenario, such as load.buyers=100
    #[arg(long, value_name = "KEY.PATH=VALUE")]
    set: Vec<String>,
    /// Output directory, must be new or empty [default: reports/matrix-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// Print the runs as JSON instead of the table
    #[arg(long)]
    json: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let scripts = scripts(&args.folder)?;
    let mut runs = Vec::new();
    for (name, command) in &scripts {
        let script = format!("load.strategy.command={{run={command:?},timeout=\"2s\",only_shop_keys=true}}");
        let overrides = chain!(OVERRIDES.map(str::to_owned), [script], args.set.clone()).collect_vec();
        let scenario = scenario::load(&args.scenario, &overrides)?;
        for &seed in &args.seeds {
            runs.push(PlannedRun { variant: name.clone(), directory: format!("{name}-{seed}"), scenario: scenario.clone(), seed });
        }
    }
    let repetitions = u32::try_from(args.seeds.len()).unwrap_or(u32::MAX);
    let flags = RunFlags { out: args.out, ..RunFlags::default() };
    let made = make(Plan { runs, repetitions, verification: None }, &flags, &Judged::default()).await?;
    print_as(args.json, &made.matrix, render)?;
    note(format_args!("{}/{PAGE}", made.directory.display()));
    Ok(if made.matrix.interrupted { Exit::INTERRUPTED } else { Exit::PASS })
}

/// The scripts of a folder by their names, each with the command that runs it.
fn scripts(folder: &Path) -> Result<Vec<(String, Vec<String>)>, Failure> {
    let unreadable = &cannot(Failure::Usage, format!("read the folder {}", folder.display()));
    let files = fs::read_dir(folder).map_err(unreadable)?.flatten().map(|entry| entry.path()).filter(|path| path.is_file());
    let mut scripts: Vec<(String, Vec<String>)> = Vec::new();
    for path in files.sorted() {
        let path = std::path::absolute(&path).map_err(unreadable)?;
        let (Some(stem), Some(file)) = (path.file_stem().and_then(|stem| stem.to_str()), path.to_str()) else { continue };
        let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        let interpreter = INTERPRETERS.iter().find(|(known, _)| *known == extension).map(|(_, program)| (*program).to_owned());
        let is_program = fs::metadata(&path).is_ok_and(|file| file.permissions().mode() & 0o111 != 0);
        if stem.starts_with('.') || (interpreter.is_none() && !is_program) {
            continue;
        }
        let name = distinct(&directory_name(&[stem]), &scripts);
        scripts.push((name, interpreter.into_iter().chain([file.to_owned()]).collect()));
    }
    if scripts.is_empty() {
        let hint = "a script is a program, or a file that ends in .py, .js, .rb, .pl or .sh; docs/examples/buy.py is one";
        return Err(Failure::Usage(format!("there is no script in {}: {hint}", folder.display())));
    }
    Ok(scripts)
}

/// Verdicts, the better first.
const RANKS: [RunVerdict; 5] =
    [RunVerdict::Pass, RunVerdict::ObjectiveMissed, RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::Violation];

fn rank(row: &MatrixRow) -> Option<usize> {
    RANKS.iter().position(|verdict| *verdict == row.verdict)
}

/// The scripts in a table: those with the best verdicts first, and of these the ones that sold most.
fn render(matrix: &MatrixResult, screen: Screen) -> String {
    let runs = matrix.rows.iter().into_group_map_by(|row| row.variant.as_str());
    // A script has a run for each seed.
    let worst = |rows: &[&MatrixRow]| rows.iter().copied().max_by_key(|row| rank(row)).cloned();
    let mut scripts: Vec<_> = runs.into_iter().filter_map(|(name, rows)| Some((name, worst(&rows)?, rows))).collect();
    scripts.sort_by_key(|(name, worst, rows)| (rank(worst), Reverse(rows.iter().map(|row| row.sold).sum::<u64>()), *name));
    let mut table = Table::new(&["script", "worst", "passed", "#sold/s", "#oversold", "#lost", "first violation"]);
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
            worst.reason.unwrap_or_default(),
        ]);
    }
    table.render(screen)
}
