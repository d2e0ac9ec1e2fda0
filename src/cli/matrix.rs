//! Several runs of one plan: for each of several strategies or versions of etcd, and each of them several times.

use std::path::Path;

use itertools::Itertools;
use rand::RngExt;
use ticketcd_base::settings::streams::stream;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::index::read_matrix;
use ticketcd_report::is_plain_name;
use ticketcd_report::matrix::{MatrixResult, MatrixRow, render};

use super::output::Judged;
use super::run_flags::{RunFlags, etcd_override};
use super::series::{PlannedRun, Policy, run_series};
use super::{Exit, Failure, note_wrapped, print_as, shown};
use crate::scenario::{self, Scenario};

/// The variant of a plan that only repeats: nothing varies but the seed.
const UNVARIED: &str = "run";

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
    run_matrix(runs.collect(), repetitions, flags, judged).await
}

/// Reads a recorded matrix, and plans its runs again: the same scenarios with the same seeds, on the same builds of etcd.
pub(super) fn replan(matrix: &Path) -> Result<(MatrixResult, Vec<PlannedRun>), Failure> {
    let refused = |reason: String| Failure::Usage(format!("cannot rerun {}: {reason}", matrix.display()));
    let recorded = read_matrix(matrix).ok_or_else(|| refused("its matrix.json cannot be read".to_owned()))?;
    if !recorded.not_run.is_empty() {
        note_wrapped(&format!("note: not recorded, and not run again: {}", recorded.not_run.join(", ")));
    }
    let planned = |row: &MatrixRow| {
        // A matrix of someone else may name any directory.
        let plain = is_plain_name(&row.directory).then(|| RunDir::new(matrix.join(&row.directory)));
        let directory = plain.ok_or_else(|| refused(format!("{:?} is no directory of it", row.directory)))?;
        let info = directory.read_info().map_err(|error| refused(error.to_string()))?;
        // A cluster that existed before has the etcd it has.
        let etcd = (!info.etcd.path.is_empty()).then(|| etcd_override(&info.etcd.path));
        let scenario = scenario::load_with(&directory.scenario().display().to_string(), etcd.as_slice())?;
        Ok(PlannedRun { variant: row.variant.clone(), directory: row.directory.clone(), scenario, seed: info.seed })
    };
    let runs: Vec<PlannedRun> = recorded.rows.iter().map(planned).collect::<Result<_, Failure>>()?;
    if runs.is_empty() {
        return Err(refused("it has no run".to_owned()));
    }
    Ok((recorded, runs))
}

/// The scenario with every strategy on every version, each with the name of its directory: what it varies.
pub(super) fn variants(name: &str, flags: &RunFlags) -> Result<Vec<(String, Scenario)>, Failure> {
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

/// Generates `count` distinct seeds, starting with `first`.
pub(super) fn seeds(first: u64, count: u32) -> Vec<u64> {
    let mut random = stream(first, "repetitions", 0);
    // Short enough to type, like the seed of a single run.
    let generated = std::iter::repeat_with(|| random.random_range(0..1_000_000));
    std::iter::once(first).chain(generated).unique().take(count as usize).collect()
}

/// Makes one run after the other, and shows them in one table.
pub(super) async fn run_matrix(runs: Vec<PlannedRun>, repetitions: u32, flags: &RunFlags, judged: &Judged) -> Result<Exit, Failure> {
    let (name, seed) = runs.first().map(|run| (run.scenario.name.clone(), run.seed)).unwrap_or_default();
    let matrix = MatrixResult::new(name, seed, repetitions, runs.iter().map(|run| label(run, repetitions)).collect());
    let policy = Policy { name: "matrix", jobs: 1, stops_after: |_| false, is_quiet: false, repeats: false, budget: None };
    let completed = run_series(runs, matrix, policy, flags, judged.expect.as_ref()).await?;
    // Reasons quote what an etcd wrote.
    let escaped = shown(&completed.matrix)?;
    print_as(judged.json, &completed.matrix, |_, screen| render(&escaped, screen))?;
    Ok(completed.conclude())
}

/// `optimistic on 3.5.30, seed 7`.
fn label(run: &PlannedRun, repetitions: u32) -> String {
    let etcd = run.scenario.cluster.etcd.as_ref().map(|etcd| format!(" on {}", etcd.named().join(", "))).unwrap_or_default();
    let seed = if repetitions > 1 { format!(", seed {}", run.seed) } else { String::new() };
    format!("{}{etcd}{seed}", run.scenario.load.subject())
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
