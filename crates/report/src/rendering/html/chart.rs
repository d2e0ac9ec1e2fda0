//! A line chart without a script: over time, over rates, or over percentiles.

mod over_values;

use askama::Template;
use itertools::Itertools as _;

pub(crate) use self::over_values::Point;
use super::axis::{Axis, MILLISECONDS, Scale, nice_step, number};
use super::swimlanes::Span;
use super::time_axis::TimeAxis;
use crate::measuring::latency::PercentileDistribution;
use crate::numbers::in_minutes;

/// The largest number of columns in a chart. In a long run, each column covers several seconds.
const COLUMNS_MAX: usize = 600;

/// Up to this many columns on a shared axis, a value is drawn level across its interval. A slope from one value to the next would seem to
/// begin before the fault that caused it.
const STEPS_MAX: usize = 30;

/// The classes of lines that cannot be named in advance, such as the rows of a matrix.
pub(crate) const CLASSES: [&str; 8] = ["one", "two", "three", "four", "five", "six", "seven", "eight"];

pub(crate) struct Line {
    /// Its name in the legend and in the table.
    name: String,
    /// The class that gives it its colour and dashes.
    class: &'static str,
    /// A value for each column; none where there is nothing to show.
    pub(crate) values: Vec<Option<f64>>,
    /// For each column, whether the value is only a lower bound. Empty if no value is.
    lower_bounds: Vec<bool>,
    /// The same for whether the value was measured without a steady state.
    unsettled: Vec<bool>,
}

impl Line {
    pub(crate) fn new(name: &str, class: &'static str, values: impl Iterator<Item = Option<f64>>) -> Self {
        Self { name: name.to_owned(), class, values: values.collect(), lower_bounds: Vec::new(), unsettled: Vec::new() }
    }

    pub(super) fn with_lower_bounds(self, lower_bounds: impl Iterator<Item = bool>) -> Self {
        Self { lower_bounds: lower_bounds.collect(), ..self }
    }

    fn is_lower_bound(&self, column: usize) -> bool {
        self.lower_bounds.get(column) == Some(&true)
    }

    fn is_unsettled(&self, column: usize) -> bool {
        self.unsettled.get(column) == Some(&true)
    }
}

/// A range of the horizontal axis that is shaded behind the lines.
#[derive(Clone)]
pub(crate) struct Band {
    pub(super) from: f64,
    pub(super) to: f64,
    /// What appears on hover.
    pub(super) text: String,
}

/// The time that a chart covers, in seconds since the run began.
#[derive(Clone, Copy)]
pub(crate) struct Intervals {
    pub(super) start: f64,
    /// The length of the interval of each value.
    pub(super) each: f64,
    /// Where the last interval ends, if it is not as long as the others.
    pub(super) end: Option<f64>,
    /// The axis of the page. Without one, the axis covers exactly the intervals.
    pub(super) shared_axis: Option<TimeAxis>,
}

impl Intervals {
    pub(crate) fn lasting(each: f64, start: f64) -> Self {
        Self { start, each, end: None, shared_axis: None }
    }

    /// What a title calls one of them.
    pub(crate) fn noun(self) -> &'static str {
        if self.each > 1.0 { "interval" } else { "second" }
    }

    /// The axis and the columns for these lines. Where a column covers several intervals, `merge` computes its value.
    fn arrange(self, lines: &mut [Line], merge: fn(&[Option<f64>]) -> Option<f64>) -> (Axis, Vec<Column>) {
        let measured = lines.iter().map(|line| line.values.len()).max().unwrap_or(0);
        let moment = |interval: usize| match self.end {
            Some(end) if interval == measured => end,
            _ => self.start + interval as f64 * self.each,
        };
        let intervals = (0..measured).take_while(|interval| self.shared_axis.is_none_or(|axis| moment(*interval) < axis.end)).count();
        let bucket = intervals.div_ceil(COLUMNS_MAX).max(1);
        for line in lines {
            line.values.truncate(intervals);
            line.lower_bounds.truncate(intervals);
            line.values = line.values.chunks(bucket).map(merge).collect();
            line.lower_bounds = line.lower_bounds.chunks(bucket).map(|bounds| bounds.contains(&true)).collect();
        }
        let axis = self.shared_axis.map_or_else(|| Axis::seconds(self.start, moment(intervals)), TimeAxis::axis);
        let rounded = |at: f64| (at * 10.0).round() / 10.0;
        let column = |first: usize| {
            let (from, to) = (moment(first), moment((first + bucket).min(intervals)));
            let label = match bucket {
                _ if self.each >= 60.0 => in_minutes(from),
                1 => format!("{} s", rounded(from)),
                _ => format!("{} to {} s", rounded(from), rounded(to)),
            };
            let (left, right) = (axis.position(from), axis.position(to));
            Column { label, x: f64::midpoint(left, right), left, right }
        };
        let columns = (0..intervals).step_by(bucket).map(column).collect();
        (axis, columns)
    }

    fn has_steps(self, columns: &[Column]) -> bool {
        self.shared_axis.is_some() && columns.len() <= STEPS_MAX
    }
}

/// Where the lines have a value, and the area in which that value appears on hover. All in percent of the plot's width.
struct Column {
    label: String,
    x: f64,
    left: f64,
    right: f64,
}

/// A chart on its own: the plot, its axis, and the table of its values.
#[derive(Template)]
#[template(path = "chart.html")]
pub(crate) struct Chart {
    id: String,
    title: String,
    unit: &'static str,
    /// What the table of values is listed by.
    heading: &'static str,
    axis: Axis,
    columns: Vec<Column>,
    scale: Scale,
    lines: Vec<Line>,
    bands: Vec<Band>,
    /// Whether each value is drawn level across its column.
    has_steps: bool,
}

/// The caption and the plot of a chart, for a picture in which several plots share an axis.
#[derive(Template)]
#[template(path = "plot.html")]
pub(super) struct Plot<'chart> {
    chart: &'chart Chart,
}

/// The values of a chart as a table.
#[derive(Template)]
#[template(path = "values.html")]
pub(super) struct Values<'chart> {
    chart: &'chart Chart,
}

impl Chart {
    /// Draws lines over time. All of them have a value for each interval.
    pub(crate) fn over_time(id: &str, title: &str, unit: &'static str, time: Intervals, mut lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let (axis, columns) = time.arrange(&mut lines, |values| mean(values));
        let scale = Scale::linear(all_values(&lines));
        let has_steps = time.has_steps(&columns);
        Self { id: id.to_owned(), title: title.to_owned(), unit, heading: "Time", axis, columns, scale, lines, bands, has_steps }
    }

    /// Draws latencies over time. A column of several seconds shows the worst of them, because a mean would hide a spike.
    pub(super) fn latency_over_time(id: &str, title: &str, time: Intervals, mut lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let (axis, columns) = time.arrange(&mut lines, |values| values.iter().copied().flatten().reduce(f64::max));
        Self { bands, has_steps: time.has_steps(&columns), ..Self::latency(id, title, "Time", axis, columns, lines) }
    }

    /// Draws latencies over rates, which are in operations per second and in ascending order.
    pub(super) fn over_rates(id: &str, title: &str, rates: &[f64], lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let end = rates.last().copied().unwrap_or(0.0).max(1.0);
        let axis = Axis::stepped(0.0, end, nice_step(end / 6.0), "/s");
        // A column reaches halfway to its neighbours.
        let borders = [0.0].into_iter().chain(rates.windows(2).map(|pair| f64::midpoint(pair[0], pair[1]))).chain([end]);
        let column =
            |(rate, (left, right)): (&f64, _)| Column { label: format!("{}/s", number(*rate)), x: axis.position(*rate), left, right };
        let columns = rates.iter().zip(borders.map(|rate| axis.position(rate)).tuple_windows()).map(column).collect();
        Self { bands, ..Self::latency(id, title, "Offered", axis, columns, lines) }
    }

    /// Draws latencies over percentiles, so that each step to the right is a tenth of the operations before it.
    pub(super) fn distribution(
        id: &str,
        title: &str,
        lines: &[(String, &'static str, &PercentileDistribution)],
        shortest_bound_ms: impl Fn(&PercentileDistribution) -> Option<f64>,
    ) -> Self {
        let points = lines.iter().flat_map(|(.., distribution)| &distribution.points);
        let percentiles: Vec<f64> = points.map(|point| point.percentile).sorted_by(f64::total_cmp).dedup().collect();
        // The slowest of N operations is as rare as one in N.
        let operations = lines.iter().map(|(.., distribution)| distribution.count).max().unwrap_or(0);
        let end = (operations.max(10) as f64).log10();
        let rarity = |percentile: f64| (-(1.0 - percentile / 100.0).log10()).min(end);
        let nines = (1..12).map(|power| (f64::from(power), 100.0 - 10_f64.powi(2 - power)));
        let labels = [(rarity(50.0), 50.0)].into_iter().chain(nines).filter(|(at, _)| *at <= end);
        let axis = Axis::labelled(0.0, end, labels.map(|(at, percentile)| (at, percent(percentile))));
        let columns = percentiles.iter().zip(percentiles.iter().skip(1).chain([&100.0])).map(|(percentile, next)| {
            let x = axis.position(rarity(*percentile));
            Column { label: percent(*percentile), x, left: x, right: axis.position(rarity(*next)) }
        });
        let columns = columns.collect();
        let lines = lines.iter().map(|(name, class, distribution)| {
            let value = |wanted: &f64| distribution.points.iter().find(|point| point.percentile == *wanted).map(|point| point.ms);
            let bound = shortest_bound_ms(distribution);
            let is_lower_bound = |percentile: &f64| value(percentile).zip(bound).is_some_and(|(ms, bound)| ms >= bound);
            Line::new(name, class, percentiles.iter().map(value)).with_lower_bounds(percentiles.iter().map(is_lower_bound))
        });
        Self::latency(id, title, "Percentile", axis, columns, lines.collect())
    }

    fn latency(id: &str, title: &str, heading: &'static str, axis: Axis, columns: Vec<Column>, lines: Vec<Line>) -> Self {
        let scale = Scale::logarithmic(all_values(&lines));
        Self {
            id: id.to_owned(),
            title: title.to_owned(),
            unit: MILLISECONDS,
            heading,
            axis,
            columns,
            scale,
            lines,
            bands: Vec::new(),
            has_steps: false,
        }
    }

    pub(super) fn has_several_columns(&self) -> bool {
        self.columns.len() > 1
    }

    pub(super) fn plot(&self) -> Plot<'_> {
        Plot { chart: self }
    }

    pub(super) fn values(&self) -> Values<'_> {
        Values { chart: self }
    }

    fn shading(&self) -> Vec<Span> {
        self.bands.iter().map(|band| Span::shading(&self.axis, band)).collect()
    }

    fn points<'chart>(&'chart self, line: &'chart Line) -> impl Iterator<Item = Option<(f64, f64)>> {
        self.columns.iter().zip(&line.values).map(|(column, value)| value.map(|value| (column.x, self.scale.position(value))))
    }

    fn path(&self, line: &Line) -> String {
        if !self.has_steps {
            return path(self.points(line));
        }
        let levels = self.columns.iter().zip(self.points(line));
        path(levels.flat_map(|(column, point)| [column.left, column.right].map(|x| point.map(|(_, y)| (x, y)))))
    }

    fn lower_bounds(&self) -> Vec<(f64, f64, &'static str)> {
        self.marks(Line::is_lower_bound)
    }

    fn unsettled(&self) -> Vec<(f64, f64, &'static str)> {
        self.marks(Line::is_unsettled)
    }

    /// The position and the class of each value that has a mark.
    fn marks(&self, is_marked: fn(&Line, usize) -> bool) -> Vec<(f64, f64, &'static str)> {
        let marks = self.lines.iter().flat_map(|line| {
            let marked = self.points(line).enumerate().filter(move |(column, _)| is_marked(line, *column));
            marked.filter_map(|(_, point)| point.map(|(x, y)| (x, y, line.class)))
        });
        marks.collect()
    }

    fn value(&self, line: &Line, column: &usize) -> String {
        let bound = if line.is_lower_bound(*column) { "at least " } else { "" };
        let unsettled = if line.is_unsettled(*column) { " (no steady state)" } else { "" };
        let value = line.values.get(*column).copied().flatten();
        value.map_or_else(|| "–".to_owned(), |value| format!("{bound}{}{unsettled}", self.scale.format(value, self.unit)))
    }

    /// The values of all lines in a column, with their names.
    fn hover_text(&self, column: &usize) -> String {
        self.lines.iter().map(|line| format!("{} {}", line.name, self.value(line, column))).join(", ")
    }
}

fn all_values(lines: &[Line]) -> impl Iterator<Item = f64> {
    lines.iter().flat_map(|line| &line.values).copied().flatten()
}

/// A percentile with as many decimals as it needs.
fn percent(percentile: f64) -> String {
    format!("{}%", (percentile * 1e10).round() / 1e10)
}

pub(crate) fn mean<'line>(values: impl IntoIterator<Item = &'line Option<f64>>) -> Option<f64> {
    let present: Vec<f64> = values.into_iter().copied().flatten().collect();
    (!present.is_empty()).then(|| present.iter().sum::<f64>() / present.len() as f64)
}

/// An SVG path with a gap where there is no point. A point between two gaps is a dot.
fn path(points: impl Iterator<Item = Option<(f64, f64)>>) -> String {
    let mut path = String::new();
    let mut is_open = false;
    for point in points {
        if let Some((x, y)) = point {
            let (command, dot) = if is_open { ("L", "") } else { ("M", "h0") };
            path.push_str(&format!("{command}{x:.2} {y:.1}{dot}"));
        }
        is_open = point.is_some();
    }
    path
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;

    use super::*;
    use crate::measuring::latency::{Clock, PercentilePoint, Timed};

    fn columns_and_rows(page: &str) -> (usize, usize) {
        (page.matches("class=\"column\"").count(), page.matches("scope=\"row\"").count())
    }

    #[test]
    fn a_gap_is_no_line_and_a_lone_value_is_a_dot() {
        let values = [Some(1.0), Some(2.0), None, Some(3.0)];
        let points = (0..).zip(values).map(|(x, value)| value.map(|value| (f64::from(x), value)));
        assert_eq!(path(points), "M0.00 1.0h0L1.00 2.0M3.00 3.0h0");
    }

    #[test]
    fn a_long_run_has_a_limited_number_of_columns_and_keeps_its_latency_spike() {
        let values = (0..10_000).map(|second| Some(if second == 5_000 { 2_000.0 } else { 6.0 }));
        let line = Line::new("p99", "one", values).with_lower_bounds((0..10_000).map(|second| second == 5_000));
        let page = Chart::latency_over_time("c", "Latency", Intervals::lasting(1.0, 0.0), vec![line], Vec::new()).to_string();
        let (columns, rows) = columns_and_rows(&page);
        assert!((1..=COLUMNS_MAX).contains(&columns) && rows == columns);
        assert!(page.len() < 200_000 && !page.contains("NaN"), "{}", page.len());
        assert!(page.contains("p99 at least 2.0 s") && page.matches("class=\"bound one\"").count() == 1);
    }

    #[test]
    fn time_counts_from_the_start_of_the_run() {
        let lines = vec![Line::new("residual", "one", [Some(0.0), Some(-49.9)].into_iter())];
        let page = Chart::over_time("c", "Residual", "", Intervals::lasting(1.0, 14.6), lines, Vec::new()).to_string();
        assert!(page.contains("15.6 s: residual -50") && page.contains(">15 s</span>"), "{page}");
    }

    #[test]
    fn values_beyond_a_shared_axis_do_not_flatten_those_on_it() {
        let time = Intervals { shared_axis: Some(TimeAxis { start: 0.0, end: 4.0 }), ..Intervals::lasting(1.0, 2.0) };
        let lines = vec![Line::new("sold", "one", [4.0, 2.0, 9_000.0].map(Some).into_iter())];
        let page = Chart::over_time("c", "Sales", "", time, lines, Vec::new()).to_string();
        assert!(page.contains("M50.00 0.0h0L75.00 0.0L75.00 50.0L100.00 50.0") && !page.contains("9,000"), "{page}");
    }

    #[test]
    fn a_spectrum_has_a_column_and_a_row_for_each_percentile() {
        let point = |percentile: f64, ms: f64| PercentilePoint { percentile, ms };
        let points = vec![point(0.0, 1.0), point(50.0, 2.0), point(90.0, 4.0), point(99.9, 30.0), point(100.0, 44.0)];
        let distribution = PercentileDistribution {
            operation: Timed::All(Purpose::Purchase),
            phase: "steady".into(),
            clock: Clock::Response,
            count: 1_000,
            points,
        };
        let chart = Chart::distribution("s", "Spectrum", &[("response".into(), "one", &distribution)], |_| Some(40.0));
        let labels: Vec<&str> = chart.axis.ticks.iter().map(|(_, label)| label.as_str()).collect();
        assert_eq!(labels, ["50%", "90%", "99%", "99.9%"]);
        let page = chart.to_string();
        assert_eq!(columns_and_rows(&page), (5, 5));
        assert!(page.contains("99.9%: response 30 ms") && page.contains(">Percentile</th>") && !page.contains("NaN"), "{page}");
        assert!(page.contains("100%: response at least 44 ms"), "{page}");
        let empty = PercentileDistribution { count: 0, points: Vec::new(), ..distribution };
        assert!(!Chart::distribution("s", "Spectrum", &[("none".into(), "one", &empty)], |_| None).to_string().contains("NaN"));
    }

    #[test]
    fn no_second_makes_an_empty_chart() {
        let lines = vec![Line::new("sold", "one", std::iter::empty())];
        assert!(!Chart::over_time("c", "Sales", "/s", Intervals::lasting(1.0, 0.0), lines, Vec::new()).to_string().contains("NaN"));
    }
}
