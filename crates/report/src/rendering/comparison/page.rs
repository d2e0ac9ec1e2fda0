//! A comparison as a page: the changes, and the curves of both sides over each other.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Clock, Timed};
use ticketcd_history::annotation::Purpose;

use super::Comparison;
use super::side::{SecondLatencies, Side, quantile};
use super::text::blocks;
use crate::deciding::result::RunResult;
use crate::measuring::latency::tag;
use crate::measuring::series::SecondResult;
use crate::rendering::document::{self, Format};
use crate::rendering::html::{CLASSES, Chart, Intervals, Line, mean};
use crate::rendering::summary::verdict_word;
use crate::table::Table;

#[derive(Template)]
#[template(path = "comparison.html")]
struct Page<'comparison> {
    comparison: &'comparison Comparison,
    content: String,
    charts: Vec<Chart>,
    runs: Table,
}

/// The page of a comparison of these sides.
pub fn page(comparison: &Comparison, baseline: &Side, candidate: &Side) -> askama::Result<String> {
    let curves = [("baseline", baseline), ("candidate", candidate)];
    let curves = curves.map(|(name, side)| (name.to_owned(), side.iter().map(|run| (&run.result, &run.latency)).collect()));
    let mut runs = Table::new(&["side", "run", "strategy", "etcd", "#seed", "!verdict"]);
    for (side, compared) in [("baseline", &comparison.baseline), ("candidate", &comparison.candidate)] {
        for run in compared {
            let names = [side, &run.directory, &run.strategy, &run.etcd_version].map(str::to_owned);
            let cells = names.into_iter().chain([run.seed.to_string(), verdict_word(run.verdict).to_owned()]);
            runs.row(run.verdict.tone().class, String::new(), cells);
        }
    }
    Page { comparison, content: document::html(blocks(comparison, Format::Html, false)), charts: charts(&curves), runs }.render()
}

/// What is drawn of a run: an id, a title, a unit, and a value for each second of the counted load.
type Curve = (&'static str, &'static str, &'static str, fn(&RunResult, &SecondLatencies) -> Vec<Option<f64>>);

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
type Mean<'run> = (String, Vec<(&'run RunResult, &'run SecondLatencies)>);

/// Charts of runs over each other.
pub(crate) fn charts(lines: &[Mean<'_>]) -> Vec<Chart> {
    let mut tags = lines.iter().flat_map(|(_, runs)| runs).flat_map(|(_, latency)| latency.keys());
    let of_others = if tags.any(|tag| !tag.starts_with("purchase.")) { &OF_ALL[..] } else { &[] };
    // Long runs have longer intervals, and all runs are drawn in the longest.
    let each = lines.iter().flat_map(|(_, runs)| runs).map(|(run, _)| run.interval_seconds()).max().unwrap_or(1);
    let chart = |(id, title, unit, values): &Curve| {
        let line = |((name, runs), class): (&Mean<'_>, &'static str)| {
            let runs: Vec<Vec<Option<f64>>> = runs.iter().map(|(run, latency)| in_intervals(each, run, &values(run, latency))).collect();
            let seconds = runs.iter().map(Vec::len).max().unwrap_or(0);
            Line::new(name, class, (0..seconds).map(|second| mean(runs.iter().filter_map(|run| run.get(second)))))
        };
        let lines: Vec<Line> = lines.iter().zip(CLASSES).map(line).collect();
        let has_values = lines.iter().flat_map(|line| &line.values).any(Option::is_some);
        has_values.then(|| Chart::over_time(id, title, unit, Intervals::lasting(each as f64, 0.0), lines, Vec::new()))
    };
    let is_sale = lines.iter().flat_map(|(_, runs)| runs).any(|(run, _)| run.series.iter().any(|second| second.sold > 0));
    let of_load = if is_sale { &OF_PURCHASES[..] } else { &OF_BENCHMARKS[..] };
    of_load.iter().chain(of_others).filter_map(chart).collect()
}

/// The means of a run's values, one for each entry of its series, in intervals of `each` seconds.
fn in_intervals(each: u64, run: &RunResult, values: &[Option<f64>]) -> Vec<Option<f64>> {
    let intervals = run.series.iter().zip(values).chunk_by(|(second, _)| second.second / each);
    intervals.into_iter().map(|(_, values)| mean(values.map(|(_, value)| value))).collect()
}

fn series(run: &RunResult, value: fn(&SecondResult) -> Option<f64>) -> Vec<Option<f64>> {
    run.series.iter().map(value).collect()
}

/// A quantile of the response times of the purchases that were due in each second.
fn purchases(run: &RunResult, latency: &SecondLatencies, share: f64) -> Vec<Option<f64>> {
    let purchases = latency.get(&tag(Timed::All(Purpose::Purchase), Clock::Response));
    run.series.iter().map(|second| Some(quantile(purchases?.get(&second.second)?, share)? / 1e3)).collect()
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::measuring::series::SecondResult;

    #[test]
    fn purchases_have_their_own_latency_in_each_second() {
        let series = (0..3).map(|second| SecondResult { second, response_p50_ms: Some(99.0), ..SecondResult::default() }).collect();
        let result = RunResult { series, ..describe(RunInfo::default()) };
        let seconds = [(0, vec![(1_000, 98), (7_000, 1), (9_000, 1)]), (2, vec![(4_000, 1)])];
        let latency = [("purchase.response".to_owned(), seconds.into()), ("search.response".to_owned(), [(1, vec![(5, 5)])].into())];
        let latency = latency.into();
        assert_eq!(purchases(&result, &latency, 0.5), [Some(1.0), None, Some(4.0)]);
        assert_eq!(purchases(&result, &latency, 0.99), [Some(7.0), None, Some(4.0)]);
    }
}
