//! The page over all runs below a directory: `index.html`.

use std::io;
use std::path::{Path, PathBuf};

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_history::run_file;

use crate::deciding::build::ReportError;
use crate::deciding::matrix::MatrixResult;
use crate::deciding::result::RunVerdict;
use crate::deciding::stored::{self, FILE_BYTES_MAX, read_matrix};
use crate::facts::verdict::EarlyEnd;
use crate::facts::{Facts, RunInList};
use crate::measuring::latency::Statistic;
use crate::numbers::{counted, rate};
use crate::rendering::comparison::{Comparison, GateOutcome};
use crate::rendering::files::{PAGE, escaped, write_html};
use crate::rendering::folder::{search, within};
use crate::rendering::gate_page::COMPARISON;
use crate::rendering::operation_table::operation_title;
use crate::rendering::summary::verdict_word;
use crate::table::{BAD, DOUBTFUL, GOOD, Table, Tone};

pub const INDEX: &str = "index.html";

/// The worst comes first.
const VERDICTS: [RunVerdict; 6] = [
    RunVerdict::Violation,
    RunVerdict::ProgramFailed,
    RunVerdict::Unknown,
    RunVerdict::Invalid,
    RunVerdict::ObjectiveMissed,
    RunVerdict::Pass,
];

#[derive(Template)]
#[template(path = "index.html")]
struct Page {
    summary: String,
    series: Table,
    comparisons: Table,
    runs: Table,
    links: Vec<String>,
    is_incomplete: bool,
}

/// What the list keeps of a run. The results of hundreds of runs would take much memory.
struct Row {
    path: String,
    started_at: String,
    verdict: RunVerdict,
    /// What the line above the table counts it as.
    counted_as: &'static str,
    tone: Tone,
    /// The cells after its name.
    cells: [String; 8],
}

/// The page over the runs, series and comparisons below a directory; the newest runs come first. Directories without a readable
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
    let found = search(directory)?;
    let own_name = directory.canonicalize().ok().and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
    let name_of = |path: &str| if path.is_empty() { own_name.clone().unwrap_or_else(|| ".".to_owned()) } else { path.to_owned() };

    let read = |path: &String| Some(Row::new(path, RunInList::read(&directory.join(path))?.facts()));
    let mut rows = found.runs.iter().filter_map(read).collect_vec();
    rows.sort_by(|one, other| (&other.started_at, &one.path).cmp(&(&one.started_at, &other.path)));
    let summary = summary(&rows);
    let mut runs =
        Table::new(&["run", "!verdict", "started, UTC", "scenario", "load", "etcd", "#seed", "#throughput", "#p99"]).named("cards");
    for row in rows {
        runs.row(row.tone.class, link(&row.path), [name_of(&row.path)].into_iter().chain(row.cells));
    }

    let mut series = Table::new(&["series", "!verdict", "runs"]).named("cards");
    for path in found.series.iter().sorted().rev() {
        let folder = directory.join(path);
        let Some(matrix) = read_matrix(&folder).filter(|_| run_file::open(&folder, PAGE, FILE_BYTES_MAX).is_ok()) else { continue };
        let (verdict, tone) = verdict_of_series(&folder, &matrix);
        series.row(
            tone.class,
            link(path),
            [name_of(path), verdict, format!("{}, {}", matrix.scenario, counted(matrix.rows.len() as u64, "run"))],
        );
    }

    let mut comparisons = Table::new(&["comparison", "sides"]).named("cards");
    for (path, title) in found.comparisons {
        comparisons.row("", address(&path), [path, title]);
    }
    Ok(Page { summary, series, comparisons, runs, links: found.links, is_incomplete: found.is_incomplete })
}

/// The page of the run or the series in a folder, relative to the index.
pub(super) fn link(folder: &str) -> String {
    address(&within(folder, PAGE))
}

fn address(path: &str) -> String {
    path.split('/').map(escaped).join("/")
}

impl Row {
    fn new(path: &str, facts: Facts<'_>) -> Self {
        let setup = facts.setup();
        let judgement = facts.judgement();
        let early_end = judgement.early_end.map(EarlyEnd::in_words);
        // A pass says little about a run that did not reach its end.
        let unfinished_pass = early_end.filter(|_| judgement.verdict == RunVerdict::Pass);
        let dash = || "–".to_owned();
        let p99 = facts.main_latency().map(|line| format!("{} {}", operation_title(line.operation), line.figure(Statistic::P99).in_cell()));
        Self {
            path: path.to_owned(),
            started_at: setup.started_at.clone(),
            verdict: judgement.verdict,
            counted_as: unfinished_pass.unwrap_or(judgement.heading()),
            tone: if unfinished_pass.is_some() { DOUBTFUL } else { judgement.tone() },
            cells: [
                [judgement.heading()].into_iter().chain(early_end).join(", "),
                setup.started_at,
                setup.scenario.to_owned(),
                setup.strategy.to_string(),
                setup.etcd_version.to_owned(),
                setup.seed.to_string(),
                throughput(facts).unwrap_or_else(dash),
                p99.unwrap_or_else(dash),
            ],
        }
    }
}

fn throughput(facts: Facts<'_>) -> Option<String> {
    // The mean rate of a search says nothing, because the search chose it.
    if let Some(capacity) = facts.capacity() {
        return capacity.per_second.map(|_| format!("capacity {}", capacity.figure().in_cell()));
    }
    facts.throughput().filter(|_| facts.has_load()).map(|throughput| rate(throughput.per_second))
}

/// The decision of a gate or of `verify`, or else the worst verdict among the runs.
fn verdict_of_series(folder: &Path, matrix: &MatrixResult) -> (String, Tone) {
    let gate = matrix.gate.as_ref().and_then(|_| stored::read::<Comparison>(folder, COMPARISON)?.gate);
    let worst = VERDICTS.into_iter().find(|verdict| matrix.rows.iter().any(|row| row.verdict == *verdict));
    let verdict = matrix.verification.as_ref().map(|verification| verification.verdict).or(worst).unwrap_or(RunVerdict::Unknown);
    let (word, tone) = match gate.map(|gate| gate.outcome) {
        Some(GateOutcome::Passed) => ("gate passed", GOOD),
        Some(GateOutcome::Failed) => ("gate failed", BAD),
        Some(GateOutcome::Undecided) => ("gate undecided", DOUBTFUL),
        None => (verdict_word(verdict), verdict.tone()),
    };
    if !matrix.interrupted {
        return (word.to_owned(), tone);
    }
    (format!("{word}, interrupted"), if tone == GOOD { DOUBTFUL } else { tone })
}

fn summary(rows: &[Row]) -> String {
    let ranked = rows.iter().map(|row| (VERDICTS.iter().position(|verdict| *verdict == row.verdict), row.counted_as));
    let parts = ranked.sorted().dedup_with_count().map(|(runs, (_, word))| format!("{runs} {word}")).join(", ");
    let count = counted(rows.len() as u64, "run");
    if parts.is_empty() { count } else { format!("{count}: {parts}") }
}

#[cfg(test)]
mod tests {
    use std::fs;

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
    fn runs_are_found_at_any_depth_but_not_behind_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let reports = directory.path().join("reports");
        for name in ["reports/demo/1-naive", "reports/a/b/c", "reports/.hidden", "elsewhere"] {
            add(directory.path(), name, "2026-01-01T00:00:00Z", RunVerdict::Pass);
        }
        std::os::unix::fs::symlink(directory.path().join("elsewhere"), reports.join("linked")).unwrap();
        let page = index(&reports).unwrap();
        for part in ["2 runs: 2 pass", "\"demo/1-naive/report.html\"", "\"a/b/c/report.html\"", "not followed: linked."] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert!(index(&reports.join("a/b/c")).unwrap().contains("<a href=\"report.html\">c</a>"));
    }

    #[test]
    fn an_interrupted_run_is_not_a_plain_pass() {
        let directory = tempfile::tempdir().unwrap();
        let result = RunResult { verdict: RunVerdict::Pass, interrupted: true, ..describe(RunInfo::default()) };
        fs::write(directory.path().join("result.json"), serde_json::to_vec(&result).unwrap()).unwrap();
        let page = index(directory.path()).unwrap();
        for part in ["1 run: 1 interrupted", "<tr class=\"unknown\">", ">pass, interrupted<"] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }

    #[test]
    fn a_directory_that_is_missing_is_named() {
        let error = index(Path::new("/nowhere/at-all")).unwrap_err();
        assert!(error.to_string().contains("/nowhere/at-all: "), "{error}");
    }
}
