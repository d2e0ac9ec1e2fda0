//! The page of a matrix: its table, and the curves of its runs over each other; and `junit.xml` beside it. That of a verification
//! has its verdict and coverage instead of curves, and also `summary.md`.

use std::path::{Path, PathBuf};

use askama::Template;

use crate::deciding::build::ReportError;
use crate::deciding::result::{RunResult, with_escaped_text};
use crate::deciding::verification::Verification;
use crate::rendering::comparison::{SecondLatencies, charts, read_latencies};
use crate::rendering::document::{self, Format};
use crate::rendering::files::{PAGE, is_plain_name, write_file, write_html};
use crate::rendering::html::{CLASSES, Chart};
use crate::rendering::index::{read_matrix, read_result};
use crate::rendering::junit::JUnit;
use crate::rendering::matrix::curves::{Curves, curves};
use crate::rendering::matrix::{MATRIX, MatrixResult, MatrixRow, variants};
use crate::rendering::verification_text::{full_report, markdown};
use crate::table::Table;

#[derive(Template)]
#[template(path = "matrix.html")]
struct Page<'matrix> {
    matrix: &'matrix MatrixResult,
    /// The table of variants, if the matrix varies settings.
    variants: Option<Table>,
    curves: Option<Curves>,
    charts: Vec<Chart>,
}

#[derive(Template)]
#[template(path = "verification.html")]
struct VerificationPage<'matrix> {
    matrix: &'matrix MatrixResult,
    verification: &'matrix Verification,
    content: String,
}

/// Writes the page of the matrix in this directory, from its `matrix.json` and the files of its runs. A run whose files are missing
/// has a row and no curve.
///
/// # Errors
/// When there is no readable `matrix.json`, or the page cannot be written.
pub fn write_page(directory: &Path) -> Result<PathBuf, ReportError> {
    let missing = || ReportError::File { path: directory.join(MATRIX), error: std::io::ErrorKind::InvalidData.into() };
    let matrix = read_matrix(directory).ok_or_else(missing)?;
    write_junit(directory, &matrix)?;
    if let Some(verification) = &matrix.verification {
        return write_verification(directory, &matrix, verification);
    }
    let drawn = matrix.rows.iter().filter(|row| is_plain_name(&row.directory)).filter_map(|row| {
        let run = directory.join(&row.directory);
        Some((name(row, &matrix), read_result(&run)?, read_latencies(&run)))
    });
    let drawn: Vec<(String, RunResult, SecondLatencies)> = drawn.take(CLASSES.len()).collect();
    let lines: Vec<_> = drawn.iter().map(|(name, result, latencies)| (name.clone(), vec![(result, latencies)])).collect();
    let variants = variants::is_shown(&matrix).then(|| variants::table(&matrix, &variants::figures(&matrix), true));
    write_html(directory.join(PAGE), &Page { charts: charts(&lines), variants, curves: curves(&matrix), matrix: &matrix })
}

fn write_junit(directory: &Path, matrix: &MatrixResult) -> Result<(), ReportError> {
    let read = |row: &MatrixRow| read_result(&directory.join(&row.directory)).filter(|_| is_plain_name(&row.directory));
    let results: Vec<Option<RunResult>> = matrix.rows.iter().map(|row| read(row).map(|result| with_escaped_text(&result))).collect();
    let made = matrix.rows.iter().zip(&results).map(|(row, result)| (row.directory.as_str(), result.as_ref()));
    let junit = JUnit::of_several(made.chain(matrix.not_run.iter().map(|name| (name.as_str(), None))));
    write_file(&directory.join("junit.xml"), &|output| write!(output, "{junit}"))
}

fn write_verification(directory: &Path, matrix: &MatrixResult, verification: &Verification) -> Result<PathBuf, ReportError> {
    write_file(&directory.join("summary.md"), &|output| output.write_all(markdown(matrix, verification).as_bytes()))?;
    let content = document::html(full_report(matrix, verification, Format::Html));
    write_html(directory.join(PAGE), &VerificationPage { matrix, verification, content })
}

/// What tells a row from the others.
fn name(row: &MatrixRow, matrix: &MatrixResult) -> String {
    if matrix.repetitions > 1 {
        return row.directory.clone();
    }
    if let Some(variant) = matrix.variants.iter().find(|variant| variant.variant == row.variant).filter(|_| variants::is_shown(matrix)) {
        return variants::title(variant);
    }
    let is_one_release = matrix.rows.iter().all(|other| other.etcd_version == row.etcd_version);
    if is_one_release { row.strategy.clone() } else { format!("{} on {}", row.strategy, row.etcd_version) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::measuring::series::SecondResult;

    #[test]
    fn a_matrix_has_a_row_and_a_curve_for_each_run_and_leads_to_no_other_directory() {
        let directory = tempfile::tempdir().unwrap();
        let run = |strategy: &str, sold: u64| {
            let series = (0..3).map(|second| SecondResult { second, sold, ..SecondResult::default() }).collect();
            RunResult { strategy: strategy.to_owned(), series, ..describe(RunInfo::default()) }
        };
        let mut rows = Vec::new();
        for (index, (strategy, sold)) in [("optimistic", 5), ("lock <b>", 7)].into_iter().enumerate() {
            let (result, name) = (run(strategy, sold), format!("{index} run"));
            fs::create_dir(directory.path().join(&name)).unwrap();
            fs::write(directory.path().join(&name).join("result.json"), serde_json::to_vec(&result).unwrap()).unwrap();
            rows.push(MatrixRow::new(&result, name));
        }
        rows.push(MatrixRow::new(&run("elsewhere", 9), "../other".to_owned()));
        let matrix = MatrixResult { rows, ..MatrixResult::new("hot-ticket".to_owned(), 7, 1, vec!["naive".to_owned()]) };
        fs::write(directory.path().join(MATRIX), serde_json::to_vec(&matrix).unwrap()).unwrap();
        let page = fs::read_to_string(write_page(directory.path()).unwrap()).unwrap();
        for part in ["3 runs", "0%20run/report.html", "1 s: optimistic 5, lock &#60;b&#62; 7", "elsewhere", "Not run: naive."] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert!(!page.contains("href=\"..") && !page.contains("<b>") && !page.contains("NaN"), "{page}");
        assert_eq!(page.matches("<svg").count(), 1, "there is no latency to be drawn");
    }

    #[test]
    fn a_directory_without_a_matrix_is_named() {
        let directory = tempfile::tempdir().unwrap();
        assert!(write_page(directory.path()).unwrap_err().to_string().contains("matrix.json"));
    }
}
