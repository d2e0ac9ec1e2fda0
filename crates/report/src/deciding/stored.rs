//! Reads the results that earlier runs and matrices left in their directories.

use std::path::Path;

use ticketcd_history::run_file;

use crate::deciding::matrix::{MATRIX, MatrixResult, MatrixRow};
use crate::deciding::result::RunResult;

/// Largest file of a run or a matrix that is read, bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 256 << 20;

/// The matrix in this directory. None when it has no readable `matrix.json`.
pub fn read_matrix(directory: &Path) -> Option<MatrixResult> {
    read(directory, MATRIX)
}

/// The result of the run in a directory; `None` when there is none that can be read.
pub fn read_result(directory: &Path) -> Option<RunResult> {
    read(directory, "result.json")
}

/// The result of a run of the matrix in this directory. A matrix of someone else may name any directory.
pub(crate) fn read_row(row: &MatrixRow, directory: &Path) -> Option<RunResult> {
    is_plain_name(&row.directory).then(|| read_result(&directory.join(&row.directory)))?
}

fn read<Content: serde::de::DeserializeOwned>(directory: &Path, name: &str) -> Option<Content> {
    serde_json::from_slice(&run_file::read(directory, name, FILE_BYTES_MAX).ok()?).ok()
}

/// Whether it is the name of a directory, and not a way to another one.
pub fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(['/', '\\']) && name != "." && name != ".."
}
