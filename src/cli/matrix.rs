//! Several runs of one plan: one variant for each strategy, version of etcd or value of a setting, each run several times.

use std::path::Path;

use itertools::{Itertools, iproduct, izip};
use rand::RngExt;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Target;
use ticketcd_base::terminal::note;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::is_plain_name;
use ticketcd_report::matrix::{MatrixResult, MatrixRow, VariantResult, VariedSetting, best_two, render};
use ticketcd_report::numbers::count;
use ticketcd_report::read_matrix;

use super::ending::record_failure;
use super::output::Judged;
use super::recorded::{self, Consent};
use super::run_flags::RunFlags;
use super::series::{Policy, SeriesEntry, run_series};
use super::{Exit, Failure, note_wrapped, print_as, shown};
use crate::scenario::Scenario;

/// The variant of a plan that only repeats: nothing varies but the seed.
const UNVARIED: &str = "run";

/// The most runs of a matrix that varies settings.
const RUNS_MAX: usize = 1_000;

/// The longest name of a variant. It leaves room in a file name for the number of a run.
const NAME_LENGTH_MAX: usize = 160;

/// The scenario with one combination of the values that a matrix varies.
pub(super) struct Variant {
    /// The name of its directory.
    pub(super) name: String,
    pub(super) settings: Vec<VariedSetting>,
    pub(super) scenario: Scenario,
}

impl Variant {
    pub(super) fn described(&self) -> VariantResult {
        let load = &self.scenario.load;
        let is_unsafe = load.is_to_sell() && !load.strategy.checks_it_may_fail().is_empty();
        let changed = load.strategy.changed_settings();
        let strategy_settings = changed.iter().map(|(key, value)| format!("{key}={value}")).collect();
        VariantResult { is_unsafe, strategy_settings, ..VariantResult::planned(self.name.clone(), self.settings.clone()) }
    }
}

/// Runs every variant of the scenario, as many times as the flags say. `--expect` applies to each run separately.
pub(super) async fn run(name: &str, flags: &RunFlags, seed: u64, judged: &Judged) -> Result<Exit, Failure> {
    let variants = variants(name, flags)?;
    if judged.expect.is_some() && variants.len() > 1 {
        return Err(Failure::usage("--expect applies to one plan; remove --vary, and pass one strategy and one etcd version"));
    }
    check_variants(&variants, flags, seed).await?;
    let repetitions = flags.runs.unwrap_or(1);
    // One repetition after the other: what changes on the machine meanwhile affects all variants alike.
    let runs = seeds(seed, repetitions).into_iter().zip(1..).flat_map(|(seed, number)| {
        variants.iter().map(move |Variant { name: variant, scenario, .. }| SeriesEntry {
            variant: variant.clone(),
            directory: if repetitions > 1 { format!("{variant}-{number}") } else { variant.clone() },
            scenario: scenario.clone(),
            seed,
        })
    });
    run_matrix(runs.collect(), variants.iter().map(Variant::described).collect(), repetitions, flags, judged).await
}

/// Prints the advice and the warnings about the variants, and finds out whether the cluster allows each of them.
pub(super) async fn check_variants(variants: &[Variant], flags: &RunFlags, seed: u64) -> Result<(), Failure> {
    for sentence in variants.iter().flat_map(|variant| variant.scenario.advice()).unique() {
        note_wrapped(&format!("note: {sentence}"));
    }
    super::run::warn_of(variants.iter().flat_map(|variant| variant.scenario.warnings(&crate::scenario::RunKind::Workload)));
    // A varied fault may be one that the cluster does not allow, which must not come to light only when it is that variant's turn.
    for variant in variants.iter().filter(|_| !flags.vary.is_empty()) {
        crate::run::dry_run(flags.options(variant.scenario.clone(), seed)).await?;
    }
    Ok(())
}

/// Reads a recorded matrix, and plans its runs again: the same scenarios with the same seeds, on the same builds of etcd unless
/// `etcd` is given. With a `variant`, only its runs are planned.
pub(super) async fn replan(
    matrix: &Path,
    variant: Option<&str>,
    etcd: Option<String>,
    consent: Consent,
) -> Result<(MatrixResult, Vec<SeriesEntry>), Failure> {
    let refused = |reason: String| Failure::Usage(format!("cannot rerun {}: {reason}", matrix.display()));
    let mut recorded = read_matrix(matrix).ok_or_else(|| refused("its matrix.json cannot be read".to_owned()))?;
    if let Some(variant) = variant {
        if !recorded.rows.iter().any(|row| row.variant == variant) {
            let names = recorded.rows.iter().map(|row| &row.variant).unique().join(", ");
            return Err(refused(format!("it has no variant {variant}; its variants are {names}")));
        }
        recorded.rows.retain(|row| row.variant == variant);
    } else if !recorded.not_run.is_empty() {
        note_wrapped(&format!("note: not recorded, and not run again: {}", recorded.not_run.join(", ")));
    }
    let read = |row: &MatrixRow| {
        // A matrix of someone else may name any directory.
        let plain = is_plain_name(&row.directory).then(|| RunDir::new(matrix.join(&row.directory)));
        let directory = plain.ok_or_else(|| refused(format!("{:?} is not a directory inside the matrix", row.directory)))?;
        let info = directory.read_info().map_err(|error| refused(error.to_string()))?;
        Ok((directory.path().to_owned(), info))
    };
    let recordings: Vec<_> = recorded.rows.iter().map(read).collect::<Result<_, Failure>>()?;
    let seeds = recordings.iter().map(|(_, info)| info.seed).collect_vec();
    let scenarios = recorded::scenarios(matrix, recordings, etcd, consent).await?;
    let runs: Vec<SeriesEntry> = izip!(&recorded.rows, scenarios, seeds)
        .map(|(row, scenario, seed)| SeriesEntry { variant: row.variant.clone(), directory: row.directory.clone(), scenario, seed })
        .collect();
    if runs.is_empty() {
        return Err(refused("it contains no runs".to_owned()));
    }
    recorded.variants.retain(|variant| runs.iter().any(|run| run.variant == variant.variant));
    recorded.variants.iter_mut().for_each(|variant| variant.metrics.clear());
    Ok((recorded, runs))
}

/// The scenario with every combination of the varied settings, the strategies and the builds of etcd. All of them are validated.
pub(super) fn variants(name: &str, flags: &RunFlags) -> Result<Vec<Variant>, Failure> {
    let variations = flags.vary.variations()?;
    let runs = flags.run_count();
    if runs > RUNS_MAX && !flags.vary.is_empty() {
        let [runs, limit] = [runs, RUNS_MAX].map(|runs| count(runs as u64));
        return Err(Failure::Usage(format!("these flags make {runs} runs, but the limit is {limit}; use fewer values, or lower --runs")));
    }
    let mut variants: Vec<Variant> = Vec::new();
    let mut noted = Vec::new();
    let mut first: Option<Scenario> = None;
    for (variation, etcd, strategy) in iproduct!(&variations, either(&flags.etcd), either(&flags.strategy)) {
        let mut scenario = flags.load(name, strategy, etcd, variation)?;
        if flags.shares_fault_flags() {
            check_same_faults(first.get_or_insert_with(|| scenario.clone()), &scenario)?;
        }
        let lines = flags.fit(&mut scenario)?;
        if let Some(Err(problem)) = flags.metrics.iter().map(|metric| scenario.measures(*metric)).find(Result::is_err) {
            return Err(Failure::Usage(format!("--metric: {}", [problem.message].into_iter().chain(problem.help).join("; "))));
        }
        // Nearly always every run gets the same: that is noted once.
        if noted != lines {
            lines.iter().for_each(|line| note_wrapped(line));
            noted = lines;
        }
        let listed =
            [("load.strategy", strategy.filter(|_| flags.strategy.len() > 1)), ("cluster.etcd", etcd.filter(|_| flags.etcd.len() > 1))];
        let listed = listed.into_iter().filter_map(|(key, value)| Some(VariedSetting { key: key.to_owned(), value: value?.to_owned() }));
        let parts: Vec<String> = variation.names().chain(listed.clone().map(|setting| setting.value)).collect();
        let name = directory_name(&parts.iter().map(String::as_str).collect::<Vec<_>>());
        let name = distinct(&name, &variants, |variant| &variant.name);
        let variant = Variant { name, settings: variation.described().chain(listed).collect(), scenario };
        if let Some(twin) = variants.iter().find(|other| !flags.vary.is_empty() && other.scenario == variant.scenario) {
            let [twin, variant] = [twin, &variant].map(|variant| variant.settings.iter().join(" "));
            return Err(Failure::Usage(format!(
                "{twin} and {variant} give the same scenario; remove one of the values, or the flag that overrides them. To repeat a run, \
                 use --runs"
            )));
        }
        variants.push(variant);
    }
    // Repetitions of a scenario with faults are meant to differ, so they keep their elections.
    let is_benchmark = |Variant { scenario, .. }: &Variant| runs > 1 && scenario.faults.is_empty() && scenario.random_faults.is_none();
    if (variants.len() > 1 || variants.iter().all(is_benchmark)) && !flags.vary.varies("cluster.leader") {
        variants.iter_mut().for_each(|variant| fix_leader(&mut variant.scenario));
    }
    Ok(variants)
}

/// What `--fault` means depends on the rest of the scenario, so it can differ between variants, which could then not be compared.
fn check_same_faults(first: &Scenario, other: &Scenario) -> Result<(), Failure> {
    if first.faults == other.faults && first.random_faults == other.random_faults {
        return Ok(());
    }
    let message = "--fault would give the variants different faults, so their results could not be compared; write out each fault and say \
                   when it comes, as in --fault 'kill leader at 2s', or 'kill leader at 50%' in a sale";
    Err(Failure::Usage(message.to_owned()))
}

/// A client of the leader saves a round trip, and a fault on a named member may or may not hit the leader. Left to the election, either
/// would decide between the variants by chance.
fn fix_leader(Scenario { cluster, .. }: &mut Scenario) {
    if !cluster.exists() {
        cluster.leader.get_or_insert(Target::Member(0));
    }
}

/// The name of a directory for these values: `optimistic`, `3.5.16`, `optimistic-3.5.16`. A path gives its last part.
fn directory_name(values: &[&str]) -> String {
    let part = |value: &&str| {
        let last = value.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let plain = |letter: char| if letter.is_ascii_alphanumeric() || "-._".contains(letter) { letter } else { '-' };
        last.chars().map(plain).collect::<String>().trim_start_matches('.').to_owned()
    };
    let name = values.iter().map(part).filter(|part| !part.is_empty()).join("-");
    let name: String = name.chars().take(NAME_LENGTH_MAX).collect();
    if name.is_empty() { UNVARIED.to_owned() } else { name }
}

/// The same name, with a letter behind it where another variant has it: two builds may both be called `etcd`.
pub(super) fn distinct<T>(name: &str, others: &[T], name_of: impl Fn(&T) -> &str) -> String {
    let is_taken = |name: &str| others.iter().any(|other| name_of(other) == name);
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
pub(super) async fn run_matrix(
    runs: Vec<SeriesEntry>,
    variants: Vec<VariantResult>,
    repetitions: u32,
    flags: &RunFlags,
    judged: &Judged,
) -> Result<Exit, Failure> {
    let (name, seed) = runs.first().map(|run| (run.scenario.name.clone(), run.seed)).unwrap_or_default();
    let labels = runs.iter().map(|run| label(run, &variants, repetitions)).collect();
    let matrix = MatrixResult {
        variants,
        metric: flags.metrics.first().map(ToString::to_string),
        ..MatrixResult::new(name, seed, repetitions, labels)
    };
    let policy = Policy { name: "matrix", jobs: 1, stops_after: |_| false, is_quiet: false, repeats: false, compares: true, budget: None };
    let completed = run_series(runs, matrix, policy, flags, judged.expect.as_ref()).await?;
    // Reasons quote what an etcd wrote.
    let escaped = shown(&completed.matrix)?;
    print_as(judged.json, &completed.matrix, |_, screen| render(&escaped, screen)).inspect_err(record_failure(&completed.directory))?;
    if let Some(best) = best_two(&escaped) {
        let is_refused = |row: &MatrixRow| row.disturbed_share.is_some() || row.was_slowed || row.was_frozen || row.figures.is_empty();
        // The answer has said what is wrong with such runs, and a command that we suggest must work.
        let force = if escaped.rows.iter().any(|row| best.contains(&row.variant.as_str()) && is_refused(row)) { " --force" } else { "" };
        let [first, second] = best.map(|variant| shell::word(&completed.directory.join(variant).to_string_lossy()));
        note(format_args!("for confidence intervals: ticketcd compare{force} {first} -- {second}"));
    }
    Ok(completed.conclude())
}

/// `optimistic on 3.5.30, seed 7`, or `kv with load.buyers=8`.
fn label(run: &SeriesEntry, variants: &[VariantResult], repetitions: u32) -> String {
    let settings = variants.iter().filter(|variant| variant.variant == run.variant).flat_map(|variant| &variant.settings);
    let varied = settings.filter(|setting| !["load.strategy", "cluster.etcd"].contains(&setting.key.as_str())).join(" ");
    let varied = if varied.is_empty() { varied } else { format!(" with {varied}") };
    let etcd = run.scenario.cluster.etcd.as_ref().map(|etcd| format!(" on {}", etcd.named().join(", "))).unwrap_or_default();
    let seed = if repetitions > 1 { format!(", seed {}", run.seed) } else { String::new() };
    format!("{}{etcd}{varied}{seed}", run.scenario.load.subject())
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
            variants.into_iter().map(|variant| variant.name).collect::<Vec<_>>()
        };
        let both = |values: [&str; 2]| values.map(str::to_owned).to_vec();
        let builds = RunFlags { etcd: both(["/a/etcd", "/b/etcd"]), strategy: vec!["lock".to_owned()], ..RunFlags::default() };
        assert_eq!(variants(builds), ["etcd", "etcd-b"]);
        assert_eq!(variants(RunFlags { strategy: both(["lock", "hold"]), ..RunFlags::default() }), ["lock", "hold"]);
        assert_eq!(variants(RunFlags::default()), ["run"]);
    }
}
