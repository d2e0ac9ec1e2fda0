//! Several runs of one plan: for each of several strategies or versions of etcd, and each of them several times.

use std::fs;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use rand::RngExt;
use ticketcd_history::run_dir::RunDir;

use crate::report::decide::unmet;
use crate::report::index::read_matrix;
use crate::report::matrix::{MatrixResult, MatrixRow, render};
use crate::report::verification::Verification;
use crate::report::{PAGE, RunVerdict, for_people, is_plain_name, summary, verification_text};
use crate::run::{self, Finished, RunOptions};
use crate::scenario::streams::stream;
use crate::scenario::{self, Scenario};
use crate::terminal::{Screen, note};
use crate::testbed::Backend;

use super::output::{Judged, append_step_summary, create_directory};
use super::report::refresh_matrix;
use super::run_flags::{RunFlags, etcd_override};
use super::{Exit, Failure, cannot_write, interruptible, note_wrapped, print_as, shown, to_json};

/// The variant of a plan that only repeats: nothing varies but the seed.
const UNVARIED: &str = "run";

/// The name of a matrix that is the suite of `verify`.
const SUITE: &str = "verify";

/// A run that is to be made.
pub(super) struct PlannedRun {
    pub(super) variant: String,
    /// Where it is recorded, relative to the matrix.
    pub(super) directory: String,
    pub(super) scenario: Scenario,
    pub(super) seed: u64,
}

/// The runs of a matrix, in their order.
pub(super) struct Plan {
    pub(super) runs: Vec<PlannedRun>,
    pub(super) repetitions: u32,
    /// Set where they are the suite of `verify`, which ends at the first violation.
    pub(super) verification: Option<Verification>,
}

struct Made {
    matrix: MatrixResult,
    directory: PathBuf,
    /// Runs that did not end as expected, a sentence each.
    surprises: Vec<String>,
}

/// Runs the scenario with every strategy on every version, as many times as the flags say.
pub(super) async fn run(name: &str, flags: &RunFlags, seed: u64, judged: &Judged) -> Result<Exit, Failure> {
    let variants = variants(name, flags)?;
    if judged.expect.is_some() && variants.len() > 1 {
        return Err(Failure::usage("--expect applies to one plan; pass one strategy and one etcd version with it"));
    }
    let repetitions = flags.runs.unwrap_or(1);
    // One repetition after the other: what changes on the machine meanwhile affects all variants alike.
    let runs = seeds(seed, repetitions).into_iter().zip(1..).flat_map(|(seed, number)| {
        variants.iter().map(move |(variant, scenario)| PlannedRun {
            variant: variant.clone(),
            directory: if repetitions > 1 { format!("{variant}-{number}") } else { variant.clone() },
            scenario: scenario.clone(),
            seed,
        })
    });
    carry_out(Plan { runs: runs.collect(), repetitions, verification: None }, flags, judged).await
}

/// Makes the runs of a matrix again: the same scenarios with the same seeds, on the same builds of etcd.
pub(super) async fn rerun(matrix: &Path, flags: &RunFlags, judged: &Judged) -> Result<Exit, Failure> {
    let refused = |reason: String| Failure::Usage(format!("cannot rerun {}: {reason}", matrix.display()));
    let recorded = read_matrix(matrix).ok_or_else(|| refused("its matrix.json cannot be read".to_owned()))?;
    if !recorded.not_run.is_empty() {
        note_wrapped(&format!("note: not recorded, and not run again: {}", recorded.not_run.join(", ")));
    }
    let planned = |row: MatrixRow| {
        // A matrix of someone else may name any directory.
        let plain = is_plain_name(&row.directory).then(|| RunDir::new(matrix.join(&row.directory)));
        let directory = plain.ok_or_else(|| refused(format!("{:?} is no directory of it", row.directory)))?;
        let info = directory.read_info().map_err(|error| refused(error.to_string()))?;
        // A cluster that existed before has the etcd it has.
        let etcd = (!info.etcd.path.is_empty()).then(|| etcd_override(&info.etcd.path));
        let scenario = scenario::load_with(&directory.scenario().display().to_string(), etcd.as_slice())?;
        Ok(PlannedRun { variant: row.variant, directory: row.directory, scenario, seed: info.seed })
    };
    let runs: Vec<PlannedRun> = recorded.rows.into_iter().map(planned).collect::<Result<_, Failure>>()?;
    if runs.is_empty() {
        return Err(refused("it has no run".to_owned()));
    }
    let verification = recorded.verification.map(Verification::restarted);
    carry_out(Plan { runs, repetitions: recorded.repetitions, verification }, flags, judged).await
}

/// The scenario with every strategy on every version, each with the name of its directory: what it varies.
fn variants(name: &str, flags: &RunFlags) -> Result<Vec<(String, Scenario)>, Failure> {
    let mut variants: Vec<(String, Scenario)> = Vec::new();
    let mut noted = Vec::new();
    let runs = flags.strategy.len().max(1) * flags.etcd.len().max(1) * flags.runs.unwrap_or(1) as usize;
    for (etcd, strategy) in either(&flags.etcd).into_iter().cartesian_product(either(&flags.strategy)) {
        let mut scenario = flags.load(name, strategy, etcd)?;
        let lines = flags.fit(&mut scenario, runs)?;
        // Nearly always every run gets the same: that is noted once.
        if noted != lines {
            lines.iter().for_each(|line| note_wrapped(line));
            noted = lines;
        }
        let varied = [strategy.filter(|_| flags.strategy.len() > 1), etcd.filter(|_| flags.etcd.len() > 1)];
        let variant = directory_name(&varied.into_iter().flatten().collect::<Vec<_>>());
        variants.push((distinct(&variant, &variants), scenario));
    }
    Ok(variants)
}

/// The name of a directory for these values: `optimistic`, `3.5.16`, `optimistic-3.5.16`. A path gives its last part.
fn directory_name(values: &[&str]) -> String {
    let part = |value: &&str| {
        let last = value.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let plain = |letter: char| if letter.is_ascii_alphanumeric() || "-._".contains(letter) { letter } else { '-' };
        last.chars().map(plain).collect::<String>().trim_start_matches('.').to_owned()
    };
    let name = values.iter().map(part).filter(|part| !part.is_empty()).join("-");
    if name.is_empty() { UNVARIED.to_owned() } else { name }
}

/// The same name, with a letter behind it where another variant has it: two builds may both be called `etcd`.
pub(super) fn distinct<T>(name: &str, others: &[(String, T)]) -> String {
    let is_taken = |name: &str| others.iter().any(|(other, _)| other == name);
    let lettered = ('b'..='z').map(|letter| format!("{name}-{letter}"));
    let candidates = std::iter::once(name.to_owned()).chain(lettered);
    candidates.into_iter().find(|candidate| !is_taken(candidate)).unwrap_or_else(|| format!("{name}-{}", others.len() + 1))
}

/// So many seeds that follow from the first, which is one of them.
pub(super) fn seeds(first: u64, count: u32) -> Vec<u64> {
    let mut random = stream(first, "repetitions", 0);
    // Short enough to type, as those that are drawn for a single run.
    let drawn = std::iter::repeat_with(|| random.random_range(0..1_000_000));
    std::iter::once(first).chain(drawn).unique().take(count as usize).collect()
}

/// Makes one run after the other, and shows them in one table.
pub(super) async fn carry_out(plan: Plan, flags: &RunFlags, judged: &Judged) -> Result<Exit, Failure> {
    let Made { matrix, directory, surprises } = make(plan, flags, judged).await?;
    // Reasons quote what an etcd wrote.
    let for_people = shown(&matrix)?;
    print_as(judged.json, &matrix, |_, screen| match &for_people.verification {
        Some(verification) => verification_text::render(&for_people, verification, screen),
        None => render(&for_people, screen),
    })?;
    if let Some(verification) = &for_people.verification {
        append_step_summary(&verification_text::markdown(&for_people, verification));
    }
    surprises.iter().for_each(note);
    let (seed, place) = (matrix.seed, directory.display());
    note(format_args!("seed {seed} · {place}/{PAGE} · {place}/matrix.json · rerun: ticketcd rerun {place}"));
    Ok(match &judged.expect {
        Some(_) if !matrix.interrupted && surprises.is_empty() => Exit::PASS,
        Some(_) if !matrix.interrupted => Exit::UNEXPECTED,
        _ => Exit(matrix.exit_code()),
    })
}

/// Makes one run after the other, and writes `matrix.json` after each.
async fn make(plan: Plan, flags: &RunFlags, judged: &Judged) -> Result<Made, Failure> {
    let Plan { runs, repetitions, verification } = plan;
    let is_suite = verification.is_some();
    check_releases(&runs, flags).await?;
    let parent = create_directory(flags.out.as_deref(), if is_suite { SUITE } else { "matrix" })?;
    let (name, seed) = runs.first().map(|run| (run.scenario.name.clone(), run.seed)).unwrap_or_default();
    let named = |run: &PlannedRun| {
        let etcd = run.scenario.cluster.etcd.as_ref().map(|etcd| format!(" on {}", etcd.named().join(", "))).unwrap_or_default();
        let seed = if repetitions > 1 { format!(", seed {}", run.seed) } else { String::new() };
        format!("{}{etcd}{seed}", run.scenario.load.subject())
    };
    let mut matrix = if is_suite {
        let names = runs.iter().map(|run| run.directory.clone()).collect();
        MatrixResult { verification, ..MatrixResult::new(SUITE.to_owned(), seed, repetitions, names) }
    } else {
        MatrixResult::new(name, seed, repetitions, runs.iter().map(named).collect())
    };
    if repetitions > 1 {
        note_wrapped(&format!("seeds: {}", runs.iter().map(|run| run.seed).dedup().join(", ")));
    }
    // A suite has many runs, of which only a failed one is of interest: it shows their progress on a terminal only.
    let interrupted = is_suite.then(|| interruptible("healing faults, checking the current run and printing the table")).transpose()?;
    let mut surprises = Vec::new();
    for run in runs {
        if is_suite {
            note_wrapped(&format!("{}: {}", run.directory, run.scenario.description));
        }
        let options = RunOptions { directory: Some(parent.join(&run.directory)), ..flags.options(run.scenario, run.seed) };
        let finished = match &interrupted {
            Some(interrupted) => run::run_one_of_many(options, interrupted).await?,
            None => run::run(options).await?,
        };
        note_run(&finished, !is_suite || finished.result.verdict != RunVerdict::Pass);
        let result = finished.result;
        let surprise = judged.expect.as_ref().and_then(|expected| unmet(expected, result.verdict, &result.checks));
        surprises.extend(surprise.map(|surprise| format!("{}: {surprise}", run.directory)));
        matrix.finish_next(&result, run.variant, run.directory);
        save(&matrix, &parent)?;
        if matrix.interrupted || is_suite && result.verdict == RunVerdict::Violation {
            break;
        }
    }
    Ok(Made { matrix, directory: parent, surprises })
}

/// Shows how one of several runs ended.
pub(super) fn note_run(Finished { result, directory }: &Finished, with_summary: bool) {
    if with_summary {
        note(summary::brief(&for_people(result), Screen::of_stderr()));
    }
    note(format_args!("{}\n", summary::last_line(result, directory, Screen::of_stderr())));
}

/// Writes `matrix.json` and its page. That is done after each run, so that the finished rows survive a failure of the next one.
pub(super) fn save(matrix: &MatrixResult, directory: &Path) -> Result<(), Failure> {
    let path = directory.join("matrix.json");
    fs::write(&path, to_json(matrix)?).map_err(cannot_write(&path))?;
    refresh_matrix(directory);
    Ok(())
}

/// Finds out before the first run whether there is each etcd, and whether it accepts its flags.
async fn check_releases(runs: &[PlannedRun], flags: &RunFlags) -> Result<(), Failure> {
    let mut checked = Vec::new();
    for PlannedRun { scenario, seed, .. } in
        runs.iter().filter(|run| matches!(run.scenario.cluster.backend, Backend::Local | Backend::Docker))
    {
        if !checked.contains(&&scenario.cluster) {
            run::preflight(flags.options(scenario.clone(), *seed)).await?;
            checked.push(&scenario.cluster);
        }
    }
    Ok(())
}

/// Each of the values, or none once.
fn either(values: &[String]) -> Vec<Option<&str>> {
    if values.is_empty() { vec![None] } else { values.iter().map(|value| Some(value.as_str())).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_follow_from_the_first_and_differ() {
        let ten = seeds(7, 10);
        assert_eq!((ten[0], ten.len()), (7, 10));
        assert_eq!(ten[..3], seeds(7, 3));
        let mut distinct = ten.clone();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct.len(), 10);
        assert_ne!(seeds(8, 2)[1], ten[1]);
    }

    #[test]
    fn directories_are_named_by_what_they_vary() {
        let names = [&["optimistic"][..], &["optimistic", "3.5.16"], &["./bin/my etcd"], &[".."], &[]].map(directory_name);
        assert_eq!(names, ["optimistic", "optimistic-3.5.16", "my-etcd", "run", "run"]);
        let variants = |flags: RunFlags| {
            let variants = variants("quickstart", &flags).unwrap();
            variants.into_iter().map(|(variant, _)| variant).collect::<Vec<_>>()
        };
        let both = |values: [&str; 2]| values.map(str::to_owned).to_vec();
        let builds = RunFlags { etcd: both(["/a/etcd", "/b/etcd"]), strategy: vec!["lock".to_owned()], ..RunFlags::default() };
        assert_eq!(variants(builds), ["etcd", "etcd-b"]);
        assert_eq!(variants(RunFlags { strategy: both(["lock", "hold"]), ..RunFlags::default() }), ["lock", "hold"]);
        assert_eq!(variants(RunFlags::default()), ["run"]);
    }
}
