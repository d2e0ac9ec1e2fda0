//! The files of `run --gate`. Its runs are stored as a matrix, but its page, `summary.md` and `junit.xml` show the gate's decision.

use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use quick_junit::TestSuite;
use ticketcd_base::printable;

use crate::deciding::build::ReportError;
use crate::deciding::matrix::MatrixResult;
use crate::deciding::result::RunVerdict;
use crate::deciding::stored::{Rebuild, is_plain_name};
use crate::rendering::comparison::{self, Comparison, GateOutcome, Run};
use crate::rendering::ending::Ending;
use crate::rendering::files::{JUNIT, PAGE, SUMMARY, write_file, write_html};
use crate::rendering::junit;

/// The file that has the decision for programs, in the shape of `compare --json`.
pub const COMPARISON: &str = "comparison.json";

/// Decides the gate of a matrix again from its runs, and writes its files. None if it has no gate, or not one whole pair.
pub(super) fn write(
    directory: &Path,
    matrix: &MatrixResult,
    suites_of_runs: Vec<TestSuite>,
    rebuild: Rebuild<'_>,
) -> Result<Option<PathBuf>, ReportError> {
    let failed = |reason: String| ReportError::File { path: directory.to_owned(), error: io::Error::other(reason) };
    let (Some(plan), [baseline, candidate]) = (&matrix.gate, &matrix.variants[..]) else { return Ok(None) };
    let read = |variant: &str| {
        // A matrix of someone else may name any directory.
        let rows = matrix.rows.iter().filter(|row| row.variant == variant && is_plain_name(&row.directory));
        let directories = rows.map(|row| directory.join(&row.directory)).collect_vec();
        let runs = comparison::read(&directories, rebuild).map_err(|error| failed(error.to_string()))?;
        Ok::<_, ReportError>(runs.into_iter().map(Run::named_within_matrix).collect_vec())
    };
    let (baseline, candidate) = (read(&baseline.variant)?, read(&candidate.variant)?);
    if baseline.is_empty() || candidate.is_empty() {
        return Ok(None);
    }
    let compared = comparison::compare_gated(&baseline, &candidate, &[], false, Some(&plan.rule));
    let exact = compared.map_err(|mismatches| failed(mismatches.iter().join("; ")))?;
    let shown: Comparison = printable::facts(&exact).ok_or_else(|| failed("the comparison cannot be shown".to_owned()))?;
    let Some(gate) = &shown.gate else { return Ok(None) };

    // A baseline may have the bug that the candidate fixes.
    let excuse = |suite| if gate.outcome == GateOutcome::Passed { junit::excused(suite, "does not affect the gate") } else { suite };
    let suites = [comparison::junit_suite(gate, &shown)].into_iter().chain(suites_of_runs.into_iter().map(excuse)).collect_vec();
    let ending =
        (matrix.interrupted && gate.exit_code != RunVerdict::Violation.exit_code()).then(|| Ending::interrupted_after(matrix.rows.len()));
    let summary = ending.iter().map(Ending::markdown).chain([comparison::markdown(&shown)]).join("");
    let junit = match ending {
        Some(ending) => ending.junit_with(suites),
        None => junit::xml(suites),
    };
    write_file(&directory.join(JUNIT), &|output| output.write_all(junit.as_bytes()))?;
    write_file(&directory.join(SUMMARY), &|output| output.write_all(summary.as_bytes()))?;
    write_file(&directory.join(COMPARISON), &|output| writeln!(output, "{}", printable::json(&serde_json::to_string_pretty(&exact)?)))?;
    let page = comparison::page(&shown, &baseline, &candidate, directory).map_err(|error| failed(error.to_string()))?;
    write_html(directory.join(PAGE), &page).map(Some)
}
