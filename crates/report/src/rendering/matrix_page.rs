//! The files of a matrix: its page, `summary.md` and `junit.xml`. For `verify`, they show the verdict and coverage instead of a
//! choice between variants.

use std::path::{Path, PathBuf};

use askama::Template;
use quick_junit::TestSuite;
use ticketcd_base::terminal::Screen;

use crate::deciding::build::ReportError;
use crate::deciding::comparison::side::read_latencies;
use crate::deciding::matrix::INTERRUPTED;
use crate::deciding::matrix::variants::{Variant, variants};
use crate::deciding::result::RunVerdict;
use crate::deciding::stored::Rebuild;
use crate::deciding::verification::Verification;
use crate::facts::StoredRun;
use crate::numbers::counted;
use crate::rendering::comparison::{ListedRun, Page, charts, run_table};
use crate::rendering::document::{self, Format};
use crate::rendering::ending::{CommandOutcome, Ending};
use crate::rendering::files::{JUNIT, PAGE, SUMMARY, write_file, write_html};
use crate::rendering::html::CLASSES;
use crate::rendering::matrix::curves::curves;
use crate::rendering::matrix::{MatrixResult, MatrixRow, blocks, link};
use crate::rendering::verification_text::{full_report, markdown};
use crate::rendering::{gate_page, junit};

/// The runs of a variant that its line is the mean of. The page is written after every run, so it must not read ever more of them.
const DRAWN_RUNS_MAX: usize = 5;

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
/// When there is no readable `matrix.json`, an old run cannot be judged again, or the page cannot be written.
pub fn write_page(directory: &Path, rebuild: Rebuild<'_>) -> Result<PathBuf, ReportError> {
    let unreadable = |error| ReportError::File { path: directory.to_owned(), error: std::io::Error::other(error) };
    let (matrix, runs) = StoredRun::of_matrix(directory, rebuild).map_err(unreadable)?;
    if matrix.gate.is_some()
        && let Some(page) = gate_page::write(directory, &matrix, junit_suites(&matrix, &runs), rebuild)?
    {
        return Ok(page);
    }
    write_junit(directory, &matrix, &runs)?;
    if let Some(verification) = &matrix.verification {
        return write_verification(directory, &matrix, verification);
    }
    let summary = document::markdown(blocks(&matrix, Format::Markdown, Screen::none()));
    write_file(&directory.join(SUMMARY), &|output| output.write_all(summary.as_bytes()))?;
    write_html(directory.join(PAGE), &page(directory, &matrix, &runs))
}

fn page(directory: &Path, matrix: &MatrixResult, runs: &[Option<StoredRun>]) -> Page {
    let run_of = |row: &MatrixRow| matrix.rows.iter().zip(runs).find(|(other, _)| other.directory == row.directory)?.1.as_ref();
    let read = |row: &&MatrixRow| Some((run_of(row)?, read_latencies(&directory.join(&row.directory))));
    let line = |variant: &Variant| (variant.label(), variant.runs.iter().filter_map(read).take(DRAWN_RUNS_MAX).collect::<Vec<_>>());
    let variants = variants(matrix);
    let drawn: Vec<_> = variants.iter().map(line).filter(|(_, runs)| !runs.is_empty()).take(CLASSES.len()).collect();
    let lines: Vec<_> =
        drawn.iter().map(|(name, runs)| (name.clone(), runs.iter().map(|run| (run.0.facts().series(), &run.1)).collect())).collect();
    let most_runs = drawn.iter().map(|(_, runs)| runs.len()).max().unwrap_or(0);
    let mean = (most_runs > 1).then(|| format!("Each line is the mean of up to {most_runs} runs. "));
    let left_out = (variants.len() > CLASSES.len()).then(|| format!("The first {} variants are drawn.", CLASSES.len()));
    Page {
        title: format!("{}: {}", matrix.scenario, counted(matrix.rows.len() as u64, "run")),
        is_comparison: false,
        content: document::html(blocks(matrix, Format::Html, Screen::none())),
        curves: curves(matrix),
        drawn: mean.into_iter().chain(left_out).collect(),
        charts: charts(&lines),
        runs: run_table(&matrix.rows.iter().map(|row| ListedRun { name: &row.directory, link: link(row), row }).collect::<Vec<_>>()),
    }
}

/// A suite for each run that was planned.
pub(crate) fn junit_suites(matrix: &MatrixResult, runs: &[Option<StoredRun>]) -> Vec<TestSuite> {
    let made = matrix.rows.iter().zip(runs).map(|(row, run)| match run {
        Some(run) => junit::suite_of_run(&row.directory, run.facts()),
        None => junit::suite_of_missing_run(&row.directory),
    });
    made.chain(matrix.not_run.iter().map(|name| junit::suite_of_missing_run(name))).collect()
}

/// Why a matrix does not pass, if no single run may show that: Ctrl-C can come between two runs, and `verify` needs runs that are whole.
fn ending(matrix: &MatrixResult) -> Option<Ending> {
    if matrix.exit_code() == INTERRUPTED {
        return Some(Ending::interrupted_after(matrix.rows.len()));
    }
    let verification = matrix.verification.as_ref().filter(|verification| verification.verdict == RunVerdict::Unknown)?;
    Some(Ending { outcome: CommandOutcome::Unknown, reasons: verification.sentences(matrix) })
}

fn write_junit(directory: &Path, matrix: &MatrixResult, runs: &[Option<StoredRun>]) -> Result<(), ReportError> {
    let suites = junit_suites(matrix, runs);
    let junit = match ending(matrix) {
        Some(ending) => ending.junit_with(suites),
        None => junit::xml(suites),
    };
    write_file(&directory.join(JUNIT), &|output| write!(output, "{junit}"))
}

fn write_verification(directory: &Path, matrix: &MatrixResult, verification: &Verification) -> Result<PathBuf, ReportError> {
    write_file(&directory.join(SUMMARY), &|output| output.write_all(markdown(matrix, verification).as_bytes()))?;
    let content = document::html(full_report(matrix, verification, Format::Html));
    write_html(directory.join(PAGE), &VerificationPage { matrix, verification, content })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::matrix::MATRIX;
    use crate::deciding::result::RunResult;
    use crate::measuring::series::SecondResult;
    use crate::testing::never_rebuilt;

    #[test]
    fn a_matrix_has_a_row_and_a_curve_for_each_run_and_leads_to_no_other_directory() {
        let directory = tempfile::tempdir().unwrap();
        let run = |strategy: &str, sold: u64| {
            let series = (0..3).map(|second| SecondResult { second, length_seconds: 1.0, sold, ..SecondResult::default() }).collect();
            RunResult { strategy: strategy.into(), series, ..describe(RunInfo::default()) }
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
        let page = fs::read_to_string(write_page(directory.path(), &never_rebuilt).unwrap()).unwrap();
        for part in ["3 runs", "0%20run/report.html", "1 s: optimistic 5, lock &#60;b&#62; 7", "elsewhere", "not run: naive"] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert!(!page.contains("href=\"..") && !page.contains("<b>") && !page.contains("NaN"), "{page}");
        assert_eq!(page.matches("<svg").count(), 1, "there is no latency to be drawn");
    }

    #[test]
    fn a_suite_that_does_not_pass_is_red_even_if_all_of_its_runs_passed() {
        let directory = tempfile::tempdir().unwrap();
        let result = RunResult { verdict: RunVerdict::Pass, exit_code: 0, ..describe(RunInfo::default()) };
        fs::create_dir(directory.path().join("sale")).unwrap();
        fs::write(directory.path().join("sale/result.json"), serde_json::to_vec(&result).unwrap()).unwrap();
        let junit = |matrix: &MatrixResult| {
            fs::write(directory.path().join(MATRIX), serde_json::to_vec(matrix).unwrap()).unwrap();
            write_page(directory.path(), &never_rebuilt).unwrap();
            fs::read_to_string(directory.path().join(JUNIT)).unwrap()
        };
        let mut matrix =
            MatrixResult { verification: Some(Verification::default()), ..MatrixResult::new("verify".to_owned(), 7, 1, Vec::new()) };
        matrix.finish("sale", &result, "sale".to_owned(), "sale".to_owned());
        assert!(matrix.exit_code() == 0 && !junit(&matrix).contains("<error "));
        matrix.rows[0].stopped_early = true;
        matrix.leave_out(&[]);
        assert!(matrix.exit_code() == 2 && junit(&matrix).contains("type=\"unknown\""));
        matrix.interrupt();
        assert!(junit(&matrix).contains("<error message=\"The command was interrupted after 1 run.\""));
    }

    #[test]
    fn a_directory_without_a_matrix_is_named() {
        let directory = tempfile::tempdir().unwrap();
        assert!(write_page(directory.path(), &never_rebuilt).unwrap_err().to_string().contains("matrix.json"));
    }
}
