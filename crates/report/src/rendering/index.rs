//! The page over all runs of a directory: `index.html`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::settings::period::Period;
use ticketcd_history::run_file;

use crate::deciding::build::ReportError;
use crate::deciding::matrix::MATRIX;
use crate::deciding::result::{RunVerdict, started_at};
use crate::deciding::stored::{FILE_BYTES_MAX, Listing, is_plain_name, read_listing, read_matrix};
use crate::measuring::latency::{Clock, Statistic, main_line};
use crate::numbers::{counted, rate};
use crate::rendering::files::{PAGE, escaped, write_html};
use crate::rendering::summary::verdict_word;
use crate::table::Table;

pub const INDEX: &str = "index.html";

#[derive(Template)]
#[template(path = "index.html")]
struct Page {
    summary: String,
    /// Whether the directory is itself a matrix.
    has_own_page: bool,
    matrices: Table,
    runs: Table,
}

/// The page over the runs in a directory, and those of the matrices in it; the newest come first. Directories without a readable
/// `result.json` are left out: they are runs that still go on, or something else.
pub fn index(directory: &Path) -> Result<String, ReportError> {
    Ok(printable::lines(&page(directory)?.to_string()).into_owned())
}

/// Writes the page into the directory. Two that write at once leave a whole page of one of them.
///
/// # Errors
/// When the directory has an `index.html` that ticketcd did not write, as the reports of many other tools do. That file stays as it is.
pub fn write_index(directory: &Path) -> Result<PathBuf, ReportError> {
    let path = directory.join(INDEX);
    if path.symlink_metadata().is_ok() && !is_ours(directory) {
        let error = io::Error::other("ticketcd did not write this page, and left it as it is. Move it away if you want an index here");
        return Err(ReportError::File { path, error });
    }
    write_html(path, &page(directory)?)
}

/// Every release has put these words into the footer of its index, and into no other page.
fn is_ours(directory: &Path) -> bool {
    let Ok(page) = run_file::read(directory, INDEX, FILE_BYTES_MAX) else { return false };
    let is_footer = |line: &str| line.contains("<p>Written by ticketcd ") && line.contains("<code>ticketcd compare</code>");
    String::from_utf8_lossy(&page).lines().any(is_footer)
}

fn page(directory: &Path) -> Result<Page, ReportError> {
    let mut runs: Vec<(String, Listing)> = Vec::new();
    let mut matrices = Table::new(&["matrix", "runs"]);
    for name in directories(directory)?.into_iter().sorted().rev() {
        let path = directory.join(&name);
        if let Some(run) = read_listing(&path) {
            runs.push((name, run));
        } else if let Some(matrix) = read_matrix(&path) {
            if run_file::read(&path, PAGE, FILE_BYTES_MAX).is_ok() {
                matrices.row("", link(&name), [name.clone(), format!("{}, {}", matrix.scenario, counted(matrix.rows.len() as u64, "run"))]);
            }
            let of_row = |row: &str| Some((format!("{name}/{row}"), read_listing(&path.join(row))?));
            // A matrix of someone else may name any directory.
            let rows = matrix.rows.iter().filter(|row| is_plain_name(&row.directory));
            runs.extend(rows.filter_map(|row| of_row(&row.directory)));
        }
    }
    runs.sort_by(|(one_name, one), (other_name, other)| (&other.started, one_name).cmp(&(&one.started, other_name)));
    let mut table = Table::new(&["run", "!verdict", "started, UTC", "scenario", "strategy", "etcd", "#seed", "#sold", "#p99"]);
    for (name, run) in &runs {
        table.row(run.verdict.tone().class, link(name), cells(name, run));
    }
    let has_own_page = run_file::read(directory, MATRIX, FILE_BYTES_MAX).is_ok();
    Ok(Page { summary: summary(&runs), has_own_page, matrices, runs: table })
}

/// The page of a run or a matrix, relative to the index.
fn link(name: &str) -> String {
    format!("{}/{PAGE}", name.split('/').map(escaped).join("/"))
}

/// The names of the directories in it.
fn directories(directory: &Path) -> Result<Vec<String>, ReportError> {
    let unreadable = |error| ReportError::File { path: directory.to_owned(), error };
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(unreadable)?;
    let is_directory = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    Ok(entries.iter().filter(|entry| is_directory(entry)).filter_map(|entry| entry.file_name().into_string().ok()).collect())
}

fn cells(name: &str, run: &Listing) -> [String; 9] {
    let dash = || "–".to_owned();
    let p99 = main_line(&run.latency, &Period::Steady, Clock::Response).map(|line| line.figure(Statistic::P99).with_unit());
    [
        name.to_owned(),
        verdict_word(run.verdict).to_owned(),
        started_at(&run.started),
        run.scenario.clone(),
        run.strategy.to_string(),
        run.etcd_version.clone(),
        run.seed.to_string(),
        if run.load.orders() > 0 && run.load.accepted() == 0 && !run.is_staged { rate(run.load.purchases_per_second) } else { dash() },
        p99.unwrap_or_else(dash),
    ]
}

fn summary(runs: &[(String, Listing)]) -> String {
    let of = |verdict| runs.iter().filter(|(_, run)| run.verdict == verdict).count() as u64;
    let all = [
        RunVerdict::Violation,
        RunVerdict::ProgramFailed,
        RunVerdict::Unknown,
        RunVerdict::Invalid,
        RunVerdict::ObjectiveMissed,
        RunVerdict::Pass,
    ];
    let parts = all.into_iter().filter(|verdict| of(*verdict) > 0).map(|verdict| format!("{} {}", of(verdict), verdict_word(verdict)));
    let parts: Vec<String> = parts.collect();
    let count = counted(runs.len() as u64, "run");
    if parts.is_empty() { count } else { format!("{count}: {}", parts.join(", ")) }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::RunResult;

    fn add(directory: &Path, name: &str, started: &str, verdict: RunVerdict) {
        let result = RunResult { verdict, started: started.to_owned(), ..describe(RunInfo::default()) };
        fs::create_dir_all(directory.join(name)).unwrap();
        fs::write(directory.join(name).join("result.json"), serde_json::to_vec(&result).unwrap()).unwrap();
    }

    #[test]
    fn the_newest_run_comes_first_and_what_is_no_run_is_left_out() {
        let directory = tempfile::tempdir().unwrap();
        add(directory.path(), "old & <odd>", "2026-01-01T00:00:00Z", RunVerdict::Pass);
        add(directory.path(), "new", "2026-02-01T00:00:00Z", RunVerdict::Violation);
        fs::create_dir(directory.path().join("going-on")).unwrap();
        std::os::unix::fs::symlink("/", directory.path().join("link")).unwrap();
        let page = fs::read_to_string(write_index(directory.path()).unwrap()).unwrap();
        assert!(page.contains("2 runs: 1 violation, 1 pass"), "{page}");
        let (new, old) = (page.find("new/report.html").unwrap(), page.find("old%20%26%20%3Codd%3E/report.html").unwrap());
        assert!(new < old && !page.contains("going-on") && !page.contains("<odd>"), "{page}");
    }

    #[test]
    fn a_directory_that_is_missing_is_named() {
        let error = index(Path::new("/nowhere/at-all")).unwrap_err();
        assert!(error.to_string().contains("/nowhere/at-all: "), "{error}");
    }
}
