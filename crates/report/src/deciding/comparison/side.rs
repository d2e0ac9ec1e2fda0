//! One side of a comparison: what its run directories hold.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hdrhistogram::Histogram;
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::period::Period;
use ticketcd_history::io_reason;
use ticketcd_history::run_file::{self, RunFileError};
use ticketcd_history::run_info::Profile;

use super::intended::etcd_flag;
use crate::deciding::estimate::Sides;
use crate::deciding::matrix::MatrixRow;
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::stored::{FILE_BYTES_MAX, Rebuild, Stored, StoredError, is_plain_name, read_matrix};
use crate::measuring::figure::Figure;

/// A run that takes part in a comparison.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ComparedRun {
    /// Its directory, as it was given.
    pub directory: String,
    /// Name of its scenario.
    pub scenario: String,
    /// Its strategy.
    pub strategy: String,
    /// Its version of etcd.
    pub etcd_version: String,
    /// The SHA-256 hash of its etcd binary. Empty if ticketcd did not start that binary.
    #[serde(default)]
    pub etcd_sha256: String,
    /// Where that binary was.
    #[serde(default)]
    pub etcd_path: String,
    /// Its seed.
    pub seed: u64,
    /// How it ended.
    pub verdict: RunVerdict,
    /// How the ticketcd that made it was built, if that was recorded.
    pub tool_profile: Option<Profile>,
    /// Operations that were rejected, and so are in none of its latencies.
    pub rejected_operations: u64,
    /// Why its latency under faults looks better than it is, if it had faults and its load cannot measure a stall.
    pub stall_caveat: Option<String>,
    /// Its figures, as a matrix lists them, but without a variant and a directory.
    pub row: Option<MatrixRow>,
}

#[derive(Debug)]
pub struct Run {
    pub(super) described: ComparedRun,
    pub(crate) result: RunResult,
    pub(crate) directory: PathBuf,
    /// The directory of the gate that made it, and the number of its pair there.
    pub(super) pair: Option<(PathBuf, u32)>,
    /// The resolved scenario by dotted key, and its etcd flags by name.
    pub(super) settings: BTreeMap<String, String>,
    /// The latencies of each second, by tag: `purchase.response`.
    pub(crate) latency: SecondLatencies,
    /// The matrix or variant through which the run was given, if that lacks some of its planned runs.
    pub(super) incomplete_matrix: Option<String>,
}

/// The latencies of a second: microseconds with how often each was measured, in ascending order.
pub(crate) type Latencies = Vec<(u64, u64)>;

/// A quantile of latencies, microseconds. None of no latency.
pub(crate) fn quantile(latencies: &Latencies, share: f64) -> Option<f64> {
    let all: u64 = latencies.iter().map(|(_, count)| count).sum();
    let wanted = ((all as f64 * share).ceil() as u64).max(1);
    let mut seen = 0;
    let reached = latencies.iter().find(|(_, count)| {
        seen += count;
        seen >= wanted
    });
    reached.map(|(microseconds, _)| *microseconds as f64)
}

/// Latencies by tag and second.
pub(crate) type SecondLatencies = BTreeMap<String, BTreeMap<u64, Latencies>>;

/// One side of a comparison: its runs.
pub type Side = [Run];

/// How many pairs the runs form. None unless one gate made all of them.
pub(super) fn pairs(baseline: &Side, candidate: &Side) -> Option<usize> {
    let gate = baseline.iter().chain(candidate).map(|run| run.pair.as_ref().map(|(gate, _)| gate)).all_equal_value().ok()?;
    let is_whole = |run: &&Run| candidate.iter().any(|other| other.pair == run.pair);
    Some(baseline.iter().filter(is_whole).count()).filter(|pairs| gate.is_some() && *pairs > 0)
}

/// A figure of every run. None if a run lacks it.
pub(super) fn sides_of(baseline: &Side, candidate: &Side, figure: impl Fn(&Run) -> Option<f64>) -> Option<Sides> {
    let are_pairs = pairs(baseline, candidate).is_some();
    let figures = |side: &Side| side.iter().map(|run| Some((run.pair_if(are_pairs), figure(run)?))).collect::<Option<Vec<_>>>();
    Some(Sides::new([figures(baseline)?, figures(candidate)?]))
}

pub(super) fn described(side: &Side, are_pairs: bool) -> Vec<ComparedRun> {
    let with_pair = |run: &Run| {
        let row = run.described.row.clone().map(|row| MatrixRow { pair: run.pair_if(are_pairs), ..row });
        ComparedRun { row, ..run.described.clone() }
    };
    side.iter().map(with_pair).collect()
}

/// A run directory cannot be compared.
#[derive(Debug, thiserror::Error)]
pub enum SideError {
    /// `problem` says which file, and what is wrong with it.
    #[error("{problem}\n`ticketcd report {}` writes the files of a recorded run again.", directory.display())]
    File { problem: String, directory: PathBuf },
    #[error("{0}\nRestore its history, or record the run again.")]
    Outdated(StoredError),
}

/// Reads the runs of a side.
///
/// # Errors
/// When a file is missing or malformed.
pub fn read(directories: &[PathBuf], rebuild: Rebuild<'_>) -> Result<Vec<Run>, SideError> {
    let mut runs = Vec::new();
    for path in directories {
        let (found, planned) = runs_of(path);
        let incomplete_matrix = (found.len() < planned).then(|| path.display().to_string());
        for directory in found {
            let run = Run::read(&directory, rebuild)?;
            runs.push(Run { incomplete_matrix: run.incomplete_matrix.or_else(|| incomplete_matrix.clone()), ..run });
        }
    }
    Ok(runs)
}

/// The run directories that a path stands for: its own, all of a matrix, or those of a variant of the matrix that it would lie in,
/// such as `reports/MATRIX/optimistic` for `optimistic-1`, `optimistic-2`, …
/// The number says how many runs were planned.
fn runs_of(path: &Path) -> (Vec<PathBuf>, usize) {
    let rows = |directory: &Path, variant: Option<&str>| {
        let matrix = read_matrix(directory)?;
        let planned = if variant.is_some() { matrix.repetitions as usize } else { matrix.rows.len() + matrix.not_run.len() };
        // A matrix of someone else may name any directory.
        let rows = matrix.rows.iter().filter(|row| is_plain_name(&row.directory) && variant.is_none_or(|variant| row.variant == variant));
        Some((rows.map(|row| directory.join(&row.directory)).collect::<Vec<_>>(), planned))
    };
    let runs = match (path.parent(), path.file_name().and_then(|name| name.to_str())) {
        _ if path.join("result.json").exists() => None,
        (Some(parent), Some(variant)) if !path.exists() => rows(parent, Some(variant)),
        _ => rows(path, None),
    };
    // What is neither is read as a run, and named in the error.
    runs.filter(|(runs, _)| !runs.is_empty()).unwrap_or_else(|| (vec![path.to_owned()], 1))
}

impl Run {
    /// A run that has no directory.
    #[cfg(test)]
    pub(crate) fn made(result: RunResult) -> Self {
        let described = ComparedRun {
            directory: format!("run-{}", result.seed),
            scenario: String::new(),
            strategy: String::new(),
            etcd_version: String::new(),
            etcd_sha256: String::new(),
            etcd_path: String::new(),
            seed: result.seed,
            verdict: result.verdict,
            tool_profile: None,
            rejected_operations: 0,
            stall_caveat: None,
            row: Some(MatrixRow::new(&result, String::new())),
        };
        Self {
            described,
            result,
            directory: PathBuf::new(),
            pair: None,
            settings: BTreeMap::new(),
            latency: SecondLatencies::new(),
            incomplete_matrix: None,
        }
    }

    #[cfg(test)]
    pub(super) fn in_pair(self, gate: PathBuf, number: u32) -> Self {
        Self { pair: Some((gate, number)), ..self }
    }

    /// The same under the last part of its directory, for a comparison that is kept beside its runs.
    #[must_use]
    pub fn named_within_matrix(mut self) -> Self {
        self.described.directory = self.directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        self
    }

    /// The number of its pair counts only if the other side has the partners.
    fn pair_if(&self, are_pairs: bool) -> Option<u32> {
        self.pair.as_ref().filter(|_| are_pairs).map(|(_, number)| *number)
    }

    /// The stored figure of a metric over the whole load.
    pub(super) fn figure(&self, metric: Metric) -> Option<&Figure> {
        self.result.figures.get(metric, &Period::Steady)
    }

    /// What no two runs share: when it began, with which seed.
    pub(super) fn identity(&self) -> (&str, u64) {
        (&self.result.started, self.result.seed)
    }

    /// The settings that were varied in the matrix that this run belongs to.
    pub(super) fn varied_keys(&self) -> Vec<String> {
        let of_matrix = |directory: PathBuf| {
            let name = directory.file_name()?.to_str()?;
            read_matrix(directory.parent()?)?.rows.into_iter().find(|row| row.directory == name)
        };
        let row = self.directory.canonicalize().ok().and_then(of_matrix);
        row.into_iter().flat_map(|row| row.settings).map(|setting| setting.key).collect()
    }

    fn read(directory: &Path, rebuild: Rebuild<'_>) -> Result<Self, SideError> {
        let failed = |problem: String| SideError::File { problem, directory: directory.to_owned() };
        let path = |name: &str| directory.join(name).display().to_string();
        let bytes = |name: &str| {
            let unreadable = |error: RunFileError| failed(format!("cannot read {}: {}", path(name), io_reason(&error.into())));
            run_file::read(directory, name, FILE_BYTES_MAX).map_err(unreadable)
        };
        let shape = |name: &str| failed(format!("{} does not have the shape that this version of ticketcd writes", path(name)));
        let stored = Stored::read(directory, rebuild).map_err(|error| match error {
            StoredError::NotRebuilt { .. } => SideError::Outdated(error),
            _ => failed(error.to_string()),
        })?;
        let mut log = Vec::new();
        match &stored {
            Stored::Current(_) => log = bytes("latency.hlog")?,
            Stored::Rebuilt(report) => report.write_latency_log(&mut log).map_err(|error| failed(error.to_string()))?,
        }
        let result = stored.into_result();
        let scenario = String::from_utf8(bytes("scenario.toml")?).map_err(|_| shape("scenario.toml"))?;
        let scenario: toml::Table = scenario.parse().map_err(|_| shape("scenario.toml"))?;
        let catalogue = bytes("inputs.json").ok().and_then(|inputs| catalogue_hash(&scenario, &inputs));
        let mut settings = settings(scenario);
        settings.extend(catalogue.map(|hash| ("dataset.catalogue.sha256".to_owned(), hash)));
        let latency = latency(&log).ok_or_else(|| shape("latency.hlog"))?;
        let matrix = read_matrix(&directory.join(".."));
        // Pairs that were cut short may not have shown what the gate was still looking for.
        let incomplete_matrix =
            matrix.as_ref().filter(|matrix| matrix.gate.is_some() && !matrix.not_run.is_empty()).map(|_| "pairs".to_owned());
        let row = matrix.into_iter().flat_map(|matrix| matrix.rows).find(|row| directory.ends_with(&row.directory));
        let is_unsafe = row.as_ref().is_some_and(|row| row.is_unsafe);
        let pair = directory.join("..").canonicalize().ok().zip(row.and_then(|row| row.pair));
        let described = ComparedRun {
            directory: directory.display().to_string(),
            scenario: result.scenario.clone(),
            strategy: result.strategy.to_string(),
            etcd_version: result.etcd_version.clone(),
            etcd_sha256: result.etcd.sha256.clone(),
            etcd_path: result.etcd.path.clone(),
            seed: result.seed,
            verdict: result.verdict,
            row: Some(MatrixRow { variant: String::new(), is_unsafe, ..MatrixRow::new(&result, String::new()) }),
            tool_profile: result.tool_profile,
            rejected_operations: result.rejected_operations(),
            stall_caveat: result.load.stall_caveat().filter(|_| !result.faults.is_empty() && !result.is_staged).map(str::to_owned),
        };
        Ok(Self { described, result, directory: directory.to_owned(), pair, settings, latency, incomplete_matrix })
    }
}

/// The start of the hash of a run's catalogue. Its path is not enough, because the file may have been edited between two runs.
fn catalogue_hash(scenario: &toml::Table, inputs: &[u8]) -> Option<String> {
    let named = scenario.get("dataset")?.get("catalogue")?.as_str()?;
    let inputs: serde_json::Value = serde_json::from_slice(inputs).ok()?;
    let file = inputs["files"].as_array()?.iter().find(|file| file["named"] == named)?;
    Some(format!("{:.12}", file["sha256"].as_str()?))
}

/// The settings of a scenario. An etcd flag goes by its name, because its position in the list does not matter.
fn settings(mut scenario: toml::Table) -> BTreeMap<String, String> {
    let flags = scenario.get_mut("cluster").and_then(toml::Value::as_table_mut).and_then(|cluster| cluster.remove("flags"));
    let mut settings = flatten("", &toml::Value::Table(scenario));
    for (name, value) in flags.iter().filter_map(toml::Value::as_array).flatten().filter_map(toml::Value::as_str).map(etcd_flag) {
        // Some flags add up when they are repeated.
        settings.entry(name).and_modify(|values| *values = format!("{values},{value}")).or_insert_with(|| value.to_owned());
    }
    settings
}

/// Every value of a table by its dotted key.
fn flatten(prefix: &str, value: &toml::Value) -> BTreeMap<String, String> {
    let key = |name: &str| if prefix.is_empty() { name.to_owned() } else { format!("{prefix}.{name}") };
    match value {
        toml::Value::Table(table) => table.iter().flat_map(|(name, value)| flatten(&key(name), value)).collect(),
        toml::Value::Array(values) => (0..).zip(values).flat_map(|(index, value)| flatten(&format!("{prefix}[{index}]"), value)).collect(),
        value => BTreeMap::from([(prefix.to_owned(), value.to_string())]),
    }
}

/// The latencies of the run in this directory; none without a readable `latency.hlog`.
pub(crate) fn read_latencies(directory: &Path) -> SecondLatencies {
    run_file::read(directory, "latency.hlog", FILE_BYTES_MAX).ok().and_then(|log| latency(&log)).unwrap_or_default()
}

/// The histograms of an interval log, by tag and second. `None` when it is no such log.
fn latency(log: &[u8]) -> Option<SecondLatencies> {
    let mut deserializer = Deserializer::new();
    let mut latency = SecondLatencies::new();
    for entry in IntervalLogIterator::new(log) {
        let LogEntry::Interval(interval) = entry.ok()? else { continue };
        let bytes = BASE64_STANDARD.decode(interval.encoded_histogram()).ok()?;
        let histogram: Histogram<u64> = deserializer.deserialize(&mut bytes.as_slice()).ok()?;
        let tag = interval.tag()?.as_str().to_owned();
        let counts = histogram.iter_recorded().map(|value| (value.value_iterated_to(), value.count_at_value())).collect();
        latency.entry(tag).or_default().insert(interval.start_timestamp().as_secs(), counts);
    }
    Some(latency)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::matrix::MatrixResult;

    #[test]
    fn settings_have_dotted_keys() {
        let table: toml::Table = "a = 1\n[b.c]\nd = \"x\"\n[[fault]]\nat = \"1s\"\n".parse().unwrap();
        let settings = flatten("", &toml::Value::Table(table));
        let expected = [("a", "1"), ("b.c.d", "\"x\""), ("fault[0].at", "\"1s\"")];
        assert_eq!(settings, expected.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    }

    #[test]
    fn a_matrix_stands_for_its_runs_and_a_variant_for_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let mut matrix = MatrixResult::new("made".to_owned(), 1, 2, Vec::new());
        let result = crate::deciding::build::describe(ticketcd_history::run_info::RunInfo::default());
        for (variant, name) in [("lock", "lock-1"), ("hold", "hold-1"), ("lock", "lock-2"), ("lock", "../lock-3")] {
            matrix.add(MatrixRow { variant: variant.to_owned(), ..MatrixRow::new(&result, name.to_owned()) });
        }
        std::fs::write(directory.path().join("matrix.json"), serde_json::to_vec(&matrix).unwrap()).unwrap();
        let names = |path: &Path| {
            runs_of(path).0.iter().map(|run| run.strip_prefix(directory.path()).unwrap().display().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(names(directory.path()), ["lock-1", "hold-1", "lock-2"]);
        assert_eq!(names(&directory.path().join("lock")), ["lock-1", "lock-2"]);
        assert_eq!(names(&directory.path().join("naive")), ["naive"]);
    }

    #[test]
    fn what_is_no_log_is_refused() {
        assert!(latency(b"purchase,1,2,3,\xff\xff").is_none());
        assert_eq!(latency(b""), Some(BTreeMap::new()));
    }
}
