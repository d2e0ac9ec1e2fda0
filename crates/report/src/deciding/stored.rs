//! Reads the results that runs and matrices left in their directories.
//!
//! Files of earlier versions are upgraded here, in memory, so that no other code needs to know about them. An old `result.json` is
//! made anew from the run's history. An old `matrix.json` gets the fields that it lacks.

use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ticketcd_history::io_reason;
use ticketcd_history::names::StrategyName;
use ticketcd_history::run_file;

use crate::deciding::build::Report;
use crate::deciding::matrix::{MATRIX, MatrixResult, MatrixRow, VariantResult};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::measuring::figure::Unmeasured;
use crate::measuring::statistics::LoadResult;

/// Largest file of a run or a matrix that is read, bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 256 << 20;

pub(crate) const RESULT: &str = "result.json";

/// Judges the history in a run directory, or says why it can't.
pub type Rebuild<'a> = &'a dyn Fn(&Path) -> Result<Report, String>;

/// A run's result cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error("cannot read {}: {}", .path.display(), io_reason(.error))]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} does not have the shape that ticketcd writes", .path.display())]
    Malformed { path: PathBuf },
    #[error("{} was written by another version of ticketcd, so the run has to be judged again: {reason}", .path.display())]
    NotRebuilt { path: PathBuf, reason: String },
}

/// The result of a stored run, as this version writes it.
pub enum Stored {
    Current(Box<RunResult>),
    Rebuilt(Box<Report>),
}

impl Stored {
    /// Reads the result in a run directory.
    ///
    /// # Errors
    /// When it is missing or damaged, or is old and the history cannot be judged.
    pub fn read(directory: &Path, rebuild: Rebuild<'_>) -> Result<Self, StoredError> {
        let path = directory.join(RESULT);
        let bytes = match run_file::read(directory, RESULT, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) => return Err(StoredError::Unreadable { path, error: error.into() }),
        };
        if let Ok(result) = serde_json::from_slice(&bytes) {
            return Ok(Self::Current(result));
        }
        if serde_json::from_slice::<Listing>(&bytes).is_err() {
            return Err(StoredError::Malformed { path });
        }
        rebuild(directory).map(|report| Self::Rebuilt(Box::new(report))).map_err(|reason| StoredError::NotRebuilt { path, reason })
    }

    pub fn into_result(self) -> RunResult {
        match self {
            Self::Current(result) => *result,
            Self::Rebuilt(report) => report.result,
        }
    }
}

/// The result of a run that this version has written.
pub(crate) fn read_result(directory: &Path) -> Option<RunResult> {
    read(directory, RESULT)
}

/// The fields that a list of runs needs of an old result.
#[derive(Deserialize)]
struct Listing {
    verdict: RunVerdict,
    #[serde(default)]
    interrupted: bool,
    started: String,
    scenario: String,
    strategy: StrategyName,
    etcd_version: String,
    seed: u64,
    #[serde(default)]
    is_staged: bool,
    load: Value,
    latency: Vec<Value>,
}

/// The result of a run for a list of runs. A directory may hold hundreds, so an old one is not judged again, and has only the fields of a
/// [`Listing`]. None if the directory has no result that can be read.
pub(crate) fn read_for_list(directory: &Path) -> Option<RunResult> {
    read_result(directory).or_else(|| upgraded_listing(read(directory, RESULT)?))
}

fn upgraded_listing(listing: Listing) -> Option<RunResult> {
    let Listing { verdict, interrupted, started, scenario, strategy, etcd_version, seed, is_staged, load, latency } = listing;
    let later = json!({
        "per_second": 0, "p95_ms": 0, "mean_ms": 0, "stddev_ms": 0, "too_few_for": [], "at_least": [], "unmeasured": Unmeasured::default()
    });
    let latency = latency.into_iter().map(|line| completed(line, &later)).collect::<Option<_>>()?;
    let load = completed(load, &LoadResult::default())?;
    Some(RunResult {
        verdict,
        interrupted,
        started,
        scenario,
        strategy,
        etcd_version,
        seed,
        is_staged,
        load,
        latency,
        ..RunResult::default()
    })
}

/// The matrix in this directory. None when it has no readable `matrix.json`.
pub fn read_matrix(directory: &Path) -> Option<MatrixResult> {
    read(directory, MATRIX).or_else(|| upgraded_matrix(read(directory, MATRIX)?))
}

/// A matrix, and the result of each row's run if that has one.
pub(crate) type MatrixWithRuns<Run> = (MatrixResult, Vec<Option<Run>>);

/// Reads a matrix with its runs. Each row is made from its run's result, which may be newer than the matrix.
pub(crate) fn read_matrix_and_runs(directory: &Path, rebuild: Rebuild<'_>) -> Result<MatrixWithRuns<RunResult>, StoredError> {
    let mut matrix = read_matrix(directory).ok_or_else(|| StoredError::Malformed { path: directory.join(MATRIX) })?;
    let mut results = Vec::new();
    for row in std::mem::take(&mut matrix.rows) {
        // A matrix of someone else may name any directory.
        let result = match is_plain_name(&row.directory).then(|| Stored::read(&directory.join(&row.directory), rebuild)) {
            Some(Ok(stored)) => Some(stored.into_result()),
            // This run was made, and must not be reported as missing.
            Some(Err(error @ StoredError::NotRebuilt { .. })) => return Err(error),
            Some(Err(_)) | None => None,
        };
        if matrix.variants.iter().all(|known| known.variant != row.variant) {
            matrix
                .variants
                .push(VariantResult { is_unsafe: row.is_unsafe, ..VariantResult::planned(row.variant.clone(), row.settings.clone()) });
        }
        matrix.add(match &result {
            Some(result) => MatrixRow { variant: row.variant, pair: row.pair, ..MatrixRow::new(result, row.directory) },
            None => row,
        });
        results.push(result);
    }
    Ok((matrix, results))
}

fn upgraded_matrix(mut stored: Value) -> Option<MatrixResult> {
    let empty_row = serde_json::to_value(MatrixRow::new(&RunResult::default(), String::new())).ok()?;
    for row in stored.get_mut("rows")?.as_array_mut()? {
        let fields = row.as_object_mut()?;
        // The earliest matrices varied only the strategy.
        let strategy = fields.get("strategy")?.clone();
        fields.entry("variant").or_insert(strategy);
        // These are not known, which is not the same as zero or no bottleneck.
        for field in ["failed", "limited_by"] {
            fields.entry(field).or_insert(Value::Null);
        }
        complete(row, &empty_row);
        for objective in row.get_mut("objectives").and_then(Value::as_array_mut).into_iter().flatten() {
            complete(objective, &json!({ "is_lower_bound": false }));
        }
    }
    for variant in stored.get_mut("variants").and_then(Value::as_array_mut).into_iter().flatten() {
        for metric in variant.get_mut("metrics")?.as_array_mut()? {
            complete(metric, &json!({ "is_lower_bound": false }));
        }
    }
    completed(stored, &MatrixResult::new(String::new(), 0, 1, Vec::new()))
}

/// Adds the fields of `empty` that `stored` lacks, at every depth.
fn complete(stored: &mut Value, empty: &Value) {
    let (Some(fields), Some(empty)) = (stored.as_object_mut(), empty.as_object()) else { return };
    for (name, empty) in empty {
        complete(fields.entry(name).or_insert_with(|| empty.clone()), empty);
    }
}

fn completed<Content: DeserializeOwned>(mut stored: Value, empty: &impl Serialize) -> Option<Content> {
    complete(&mut stored, &serde_json::to_value(empty).ok()?);
    serde_json::from_value(stored).ok()
}

pub(crate) fn read<Content: DeserializeOwned>(directory: &Path, name: &str) -> Option<Content> {
    serde_json::from_slice(&run_file::read(directory, name, FILE_BYTES_MAX).ok()?).ok()
}

/// Whether it is the name of a directory, and not a way to another one.
pub fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(['/', '\\']) && name != "." && name != ".."
}
