//! The HTML page for a comparison or a matrix. It shows the answer, and draws the variants' curves in shared charts.

use std::path::{Component, Path};

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Metric, Timed};
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::Purpose;

use super::Comparison;
use super::text::{blocks, sides};
use crate::deciding::comparison::side::{SecondLatencies, Side, quantile};
use crate::facts::Facts;
use crate::facts::timeline::Series;
use crate::measuring::latency::tag;
use crate::measuring::series::SecondResult;
use crate::numbers::{count, precise_percent, rate, whole};
use crate::rendering::document::{self, Format};
use crate::rendering::files::{PAGE, escaped};
use crate::rendering::html::{CLASSES, Chart, Intervals, Line, mean};
use crate::rendering::matrix::MatrixRow;
use crate::rendering::matrix::curves::Curves;
use crate::rendering::summary::verdict_word;
use crate::table::Table;

#[derive(Template)]
#[template(path = "choice.html")]
pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) is_comparison: bool,
    pub(crate) content: String,
    pub(crate) curves: Option<Curves>,
    /// Which runs the `charts` show.
    pub(crate) drawn: String,
    pub(crate) charts: Vec<Chart>,
    pub(crate) runs: Table,
}

/// The page of a comparison of these sides, to be saved in `directory`.
pub fn page(comparison: &Comparison, baseline: &Side, candidate: &Side, directory: &Path) -> askama::Result<String> {
    let [before, after] = sides(comparison).map(|side| side.label());
    let title = format!("{}: {after} against {before}", comparison.baseline.first().map_or("", |run| &run.scenario));
    let lines = [(before, baseline), (after, candidate)]
        .map(|(name, side)| (name, side.iter().map(|run| (Facts::from(run).series(), &run.latency)).collect()));
    let links = baseline.iter().chain(candidate).map(|run| link_to_report(&run.directory, directory).unwrap_or_default());
    let runs = comparison.baseline.iter().chain(&comparison.candidate).zip(links);
    let runs = runs.filter_map(|(run, link)| Some(ListedRun { name: &run.directory, link, row: run.row.as_ref()? })).collect_vec();
    let content = document::html(blocks(comparison, Format::Html, Screen::none(), true));
    let drawn = "Each line is the mean of a side's runs.".to_owned();
    Page { title, is_comparison: true, content, curves: None, drawn, charts: charts(&lines), runs: run_table(&runs) }.render()
}

/// The link from a page in the directory `from` to the report of a run. It is relative, so that it survives in a CI system's artifact.
/// None if the run has no report.
fn link_to_report(run: &Path, from: &Path) -> Option<String> {
    let report = run.join(PAGE).canonicalize().ok()?;
    let from = from.canonicalize().ok()?;
    let shared = report.components().zip(from.components()).take_while(|(one, other)| one == other).count();
    let up = from.components().skip(shared).map(|_| Component::ParentDir);
    Some(up.chain(report.components().skip(shared)).map(|step| escaped(&step.as_os_str().to_string_lossy())).join("/"))
}

/// A run in the table at the end of a page.
pub(crate) struct ListedRun<'a> {
    pub(crate) name: &'a str,
    pub(crate) link: String,
    pub(crate) row: &'a MatrixRow,
}

pub(crate) fn run_table(runs: &[ListedRun]) -> Table {
    let is_sale = runs.iter().any(|run| run.row.buyers_tried > 0);
    if runs.iter().any(|run| run.row.crowd.is_some()) {
        return table_of_crowds(runs);
    }
    let figures = if is_sale { &["#orders sold", "#buyers served", "#most to one buyer"][..] } else { &["#throughput"] };
    let mut table = Table::new(&[&["run", "!verdict", "etcd", "#seed"], figures].concat()).named("many variants");
    for ListedRun { name, link, row } in runs {
        let speed = row.figure(if is_sale { Metric::PurchasesPerSecond } else { Metric::OperationsPerSecond }).map(rate);
        // The run's own report includes its start.
        let speed = speed.map(|speed| if row.slow_start_seconds.is_some() { format!("{speed} after a slow start") } else { speed });
        let served = format!("{} of {}", count(row.buyers_served), count(row.buyers_tried));
        let figures = [speed, Some(served), row.largest_share.map(precise_percent)].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
        table.row(row.verdict.tone().class, link.clone(), names(name, row).into_iter().chain(figures));
    }
    table
}

/// What became of the fans in each run.
fn table_of_crowds(runs: &[ListedRun]) -> Table {
    let fates = [Fate::GotTickets, Fate::SoldOut, Fate::GaveUp];
    let headings = ["run", "!verdict", "etcd", "#seed", "#fans", "#got tickets", "#sold out", "#gave up"];
    let mut table = Table::new(&headings).named("many variants");
    for ListedRun { name, link, row } in runs {
        let counts = fates.map(|fate| row.figure(Metric::Fates(FateMetric::Cell(Demand::Fans, fate, FateColumn::Count))));
        let figures = [row.crowd.map(|crowd| f64::from(crowd.fans))]
            .into_iter()
            .chain(counts)
            .map(|figure| figure.map_or_else(|| "-".to_owned(), whole));
        table.row(row.verdict.tone().class, link.clone(), names(name, row).into_iter().chain(figures));
    }
    table
}

fn names(name: &str, row: &MatrixRow) -> [String; 4] {
    [name, verdict_word(row.verdict), &row.etcd_version, &row.seed.to_string()].map(str::to_owned)
}

/// What is drawn of a run: an id, a title, a unit, and a value for each second of the counted load.
type Curve = (&'static str, &'static str, &'static str, fn(&Series<'_>, &SecondLatencies) -> Vec<Option<f64>>);

const OF_PURCHASES: [Curve; 3] = [
    ("throughput", "Orders sold per second", "", |run, _| series(run, |second| Some(second.per_second(second.sold)))),
    ("purchase-median", "Response time of purchases, median over time", " ms", |run, latency| purchases(run, latency, 0.5)),
    ("purchase-tail", "Response time of purchases, 99th percentile over time", " ms", |run, latency| purchases(run, latency, 0.99)),
];

const OF_BENCHMARKS: [Curve; 1] =
    [("throughput", "Operations completed per second", "", |run, _| series(run, |second| Some(second.per_second(second.achieved))))];

const OF_ALL: [Curve; 2] = [
    ("median", "Response time of all operations, median over time", " ms", |run, _| series(run, |second| second.response_p50_ms)),
    ("tail", "Response time of all operations, 99th percentile over time", " ms", |run, _| series(run, |second| second.response_p99_ms)),
];

/// The name of a line, and the runs that it is the mean of.
type Mean<'run> = (String, Vec<(Series<'run>, &'run SecondLatencies)>);

/// Charts of runs over each other.
pub(crate) fn charts(lines: &[Mean<'_>]) -> Vec<Chart> {
    let mut tags = lines.iter().flat_map(|(_, runs)| runs).flat_map(|(_, latency)| latency.keys());
    let of_purchases =
        [Timed::All(Purpose::Purchase), Timed::SoldPurchase].map(|timed| [Clock::Response, Clock::Service].map(|clock| tag(timed, clock)));
    let of_others = if tags.any(|tag| !of_purchases.as_flattened().contains(tag)) { &OF_ALL[..] } else { &[] };
    // Long runs have longer intervals, and all runs are drawn in the longest.
    let each = lines.iter().flat_map(|(_, runs)| runs).map(|(run, _)| run.interval_seconds).max().unwrap_or(1);
    let has_refusals = lines.iter().flat_map(|(_, runs)| runs).any(|(run, _)| run.leaves_out_refusals);
    let chart = |(id, title, unit, values): &Curve| {
        let line = |((name, runs), class): (&Mean<'_>, &'static str)| {
            let timed = runs.iter().filter(|(run, _)| run.has_timings);
            let runs: Vec<Vec<Option<f64>>> = timed.map(|(run, latency)| in_intervals(each, run, &values(run, latency))).collect();
            let seconds = runs.iter().map(Vec::len).max().unwrap_or(0);
            Line::new(name, class, (0..seconds).map(|second| mean(runs.iter().filter_map(|run| run.get(second)))))
        };
        let lines: Vec<Line> = lines.iter().zip(CLASSES).map(line).collect();
        let has_values = lines.iter().flat_map(|line| &line.values).any(Option::is_some);
        let title = format!("{title}{}", if has_refusals && !unit.is_empty() { ", without sold-out responses" } else { "" });
        has_values.then(|| Chart::over_time(id, &title, unit, Intervals::lasting(each as f64, 0.0), lines, Vec::new()))
    };
    let is_sale = lines.iter().flat_map(|(_, runs)| runs).any(|(run, _)| run.intervals.iter().any(|second| second.sold > 0));
    let of_load = if is_sale { &OF_PURCHASES[..] } else { &OF_BENCHMARKS[..] };
    of_load.iter().chain(of_others).filter_map(chart).collect()
}

/// The means of a run's values, one for each entry of its series, in intervals of `each` seconds.
fn in_intervals(each: u64, run: &Series<'_>, values: &[Option<f64>]) -> Vec<Option<f64>> {
    let intervals = run.intervals.iter().zip(values).chunk_by(|(second, _)| second.second / each);
    intervals.into_iter().map(|(_, values)| mean(values.map(|(_, value)| value))).collect()
}

fn series(run: &Series<'_>, value: fn(&SecondResult) -> Option<f64>) -> Vec<Option<f64>> {
    run.intervals.iter().map(value).collect()
}

/// A quantile of the response times of the purchases that were due in each second.
fn purchases(run: &Series<'_>, latency: &SecondLatencies, share: f64) -> Vec<Option<f64>> {
    let purchases = latency.get(&tag(Timed::All(Purpose::Purchase), Clock::Response));
    run.intervals.iter().map(|second| Some(quantile(purchases?.get(&second.second)?, share)? / 1e3)).collect()
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::RunResult;
    use crate::facts::Facts;
    use crate::measuring::series::SecondResult;

    #[test]
    fn purchases_have_their_own_latency_in_each_second() {
        let series = (0..3).map(|second| SecondResult { second, response_p50_ms: Some(99.0), ..SecondResult::default() }).collect();
        let result = RunResult { series, ..describe(RunInfo::default()) };
        let seconds = [(0, vec![(1_000, 98), (7_000, 1), (9_000, 1)]), (2, vec![(4_000, 1)])];
        let latency = [("purchase.response".to_owned(), seconds.into()), ("search.response".to_owned(), [(1, vec![(5, 5)])].into())];
        let latency = latency.into();
        assert_eq!(purchases(&Facts::from(&result).series(), &latency, 0.5), [Some(1.0), None, Some(4.0)]);
        assert_eq!(purchases(&Facts::from(&result).series(), &latency, 0.99), [Some(7.0), None, Some(4.0)]);
    }
}
