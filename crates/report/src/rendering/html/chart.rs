//! A line chart as SVG without a script: over the seconds of the load, over rates, or over percentiles.

use askama::Template;
use itertools::Itertools as _;

use crate::measuring::latency::Spectrum;
use crate::numbers::count;

/// Places with a text of their own, at most: a long run has several seconds in each.
const PLACES_MAX: usize = 600;

/// Labels of the horizontal axis, at most.
const TICKS_MAX: u32 = 20;

/// Intervals of the vertical axis, about.
const STEPS: f64 = 4.0;

pub(crate) struct Line {
    /// Its name in the legend and in the table.
    pub(crate) name: String,
    /// The class that gives it its colour and dashes.
    pub(crate) class: &'static str,
    /// A value for each place of the horizontal axis; none where there is nothing to show.
    pub(crate) values: Vec<Option<f64>>,
}

impl Line {
    pub(crate) fn new(name: &str, class: &'static str, values: impl Iterator<Item = Option<f64>>) -> Self {
        Self { name: name.to_owned(), class, values: values.collect() }
    }
}

/// A time or rate that is marked behind the lines.
pub(crate) struct Band {
    pub(crate) from: f64,
    pub(crate) to: f64,
    /// A word or two above the band.
    pub(crate) label: String,
    /// What appears on hover.
    pub(crate) text: String,
}

/// The time that the values of a chart cover, in seconds since the run began.
#[derive(Clone, Copy)]
pub(crate) struct Intervals {
    pub(crate) start: f64,
    /// The length of the interval of each value.
    pub(crate) each: f64,
}

impl Intervals {
    pub(crate) fn seconds_from(start: f64) -> Self {
        Self { start, each: 1.0 }
    }
}

/// The classes of lines that cannot be named in advance, such as the rows of a matrix.
pub(crate) const CLASSES: [&str; 8] = ["one", "two", "three", "four", "five", "six", "seven", "eight"];

#[derive(Template)]
#[template(path = "chart.html")]
pub(crate) struct Chart {
    id: String,
    title: String,
    unit: &'static str,
    axis: Axis,
    scale: Scale,
    lines: Vec<Line>,
    bands: Vec<Band>,
}

/// The size of the picture, and where the plot is in it.
const WIDTH: f64 = 880.0;
const HEIGHT: f64 = 220.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 864.0;
const TOP: f64 = 24.0;
const BOTTOM: f64 = 192.0;

/// The width of a letter of a label, about.
const LETTER: f64 = 7.0;

/// Where a label is, and what it says.
type Tick = (f64, String);

/// The horizontal axis.
struct Axis {
    /// What the values are listed by.
    heading: &'static str,
    start: f64,
    end: f64,
    places: Vec<Place>,
    ticks: Vec<Tick>,
}

/// What a line has a value for: where that is drawn, and between which points of the axis it is shown.
struct Place {
    label: String,
    at: f64,
    from: f64,
    to: f64,
}

impl Chart {
    /// Draws lines over time. All of them have a value for each interval.
    pub(crate) fn over_time(id: &str, title: &str, unit: &'static str, time: Intervals, mut lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let intervals = lines.iter().map(|line| line.values.len()).max().unwrap_or(0);
        let bucket = intervals.div_ceil(PLACES_MAX).max(1);
        lines.iter_mut().for_each(|line| line.values = line.values.chunks(bucket).map(mean).collect());
        let moment = |interval: usize| time.start + interval as f64 * time.each;
        let shown = |at: f64| (at * 10.0).round() / 10.0;
        let place = |first: usize| {
            let from = moment(first);
            let to = moment((first + bucket).min(intervals));
            let label = if bucket == 1 { format!("{} s", shown(from)) } else { format!("{} to {} s", shown(from), shown(to)) };
            Place { label, at: f64::midpoint(from, to), from, to }
        };
        let end = moment(intervals).max(time.start + 1.0);
        let places = (0..intervals).step_by(bucket).map(place).collect();
        let ticks = ticks(nice_step((end - time.start) / 10.0).max(1.0), time.start, end, " s");
        Self::new(id, title, unit, Axis { heading: "Second", start: time.start, end, places, ticks }, lines, bands)
    }

    /// Draws latencies over rates, operations a second, in ascending order.
    pub(crate) fn over_rates(id: &str, title: &str, rates: &[f64], lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let end = rates.last().copied().unwrap_or(0.0).max(1.0);
        // A place reaches half of the way to its neighbours.
        let borders = [0.0].into_iter().chain(rates.windows(2).map(|pair| f64::midpoint(pair[0], pair[1]))).chain([end]);
        let place = |(rate, (from, to)): (&f64, _)| Place { label: format!("{}/s", number(*rate)), at: *rate, from, to };
        let places = rates.iter().zip(borders.tuple_windows()).map(place).collect();
        let axis = Axis { heading: "Offered", start: 0.0, end, places, ticks: ticks(nice_step(end / 8.0), 0.0, end, "/s") };
        Self::new(id, title, " ms", axis, lines, bands)
    }

    /// Draws latencies over percentiles, so that each step to the right is a tenth of the operations before it.
    pub(crate) fn spectrum(id: &str, title: &str, lines: &[(String, &'static str, &Spectrum)]) -> Self {
        let points = lines.iter().flat_map(|(.., spectrum)| &spectrum.points);
        let percentiles: Vec<f64> = points.map(|point| point.percentile).sorted_by(f64::total_cmp).dedup().collect();
        // The longest of so many operations is as rare as one of them.
        let operations = lines.iter().map(|(.., spectrum)| spectrum.count).max().unwrap_or(0);
        let end = (operations.max(10) as f64).log10();
        let rarity = |percentile: f64| (-(1.0 - percentile / 100.0).log10()).min(end);
        let places = percentiles.iter().zip(percentiles.iter().skip(1).chain([&100.0])).map(|(percentile, next)| {
            let at = rarity(*percentile);
            Place { label: percent(*percentile), at, from: at, to: rarity(*next) }
        });
        let ticks = (0..12).map(|power| (f64::from(power), 100.0 - 10_f64.powi(2 - power))).chain([(rarity(50.0), 50.0)]);
        let ticks = ticks.filter(|(at, _)| *at <= end).map(|(at, percentile)| (at, percent(percentile))).collect();
        let axis = Axis { heading: "Percentile", start: 0.0, end, places: places.collect(), ticks };
        let lines = lines.iter().map(|(name, class, spectrum)| {
            let value = |wanted: &f64| spectrum.points.iter().find(|point| point.percentile == *wanted).map(|point| point.ms);
            Line::new(name, class, percentiles.iter().map(value))
        });
        Self::new(id, title, " ms", axis, lines.collect(), Vec::new())
    }

    fn new(id: &str, title: &str, unit: &'static str, axis: Axis, lines: Vec<Line>, bands: Vec<Band>) -> Self {
        let scale = Scale::of(lines.iter().flat_map(|line| &line.values).copied().flatten());
        Self { id: id.to_owned(), title: title.to_owned(), unit, axis, scale, lines, bands }
    }

    /// Where a point of the horizontal axis is in the picture.
    fn x(&self, at: &f64) -> f64 {
        LEFT + (RIGHT - LEFT) * ((at - self.axis.start) / (self.axis.end - self.axis.start)).clamp(0.0, 1.0)
    }

    /// Where the label of each band begins. One that would run into the label before it is left out.
    fn band_labels(&self) -> Vec<(f64, &str)> {
        let mut labels = Vec::new();
        let mut free_from = 0.0;
        for band in self.bands.iter().sorted_by(|one, other| one.from.total_cmp(&other.from)) {
            let width = LETTER * band.label.chars().count() as f64;
            let x = self.x(&band.from).min(WIDTH - width);
            if x >= free_from {
                labels.push((x, band.label.as_str()));
                free_from = x + width + LETTER;
            }
        }
        labels
    }

    fn width(&self, from: &f64, to: &f64, least: f64) -> f64 {
        (self.x(to) - self.x(from)).max(least)
    }

    /// The `d` of a line's SVG path.
    fn points(&self, line: &Line) -> String {
        path(self.axis.places.iter().zip(&line.values).map(|(place, value)| value.map(|value| (self.x(&place.at), self.scale.y(value)))))
    }

    fn value(&self, line: &Line, place: &usize) -> String {
        line.values.get(*place).copied().flatten().map_or_else(|| "–".to_owned(), |value| format!("{}{}", number(value), self.unit))
    }

    /// The values of all lines at a place, with their names.
    fn values(&self, place: &usize) -> String {
        self.lines.iter().map(|line| format!("{} {}", line.name, self.value(line, place))).join(", ")
    }
}

/// Labels of an axis at the multiples of a step.
fn ticks(step: f64, start: f64, end: f64, unit: &str) -> Vec<Tick> {
    let first = (start / step).ceil();
    let multiples = (0..TICKS_MAX).map(|index| (first + f64::from(index)) * step).take_while(|at| *at <= end);
    multiples.map(|at| (at, format!("{}{unit}", number(at)))).collect()
}

/// The vertical axis: round steps, with 0 on it.
struct Scale {
    low: f64,
    top: f64,
    step: f64,
}

impl Scale {
    fn of(values: impl Iterator<Item = f64>) -> Self {
        let (lowest, highest) = values.fold((0.0, 0.0), |(low, high): (f64, f64), value| (low.min(value), high.max(value)));
        let step = nice_step((highest - lowest) / STEPS);
        let low = (lowest / step).floor() * step;
        Self { low, top: ((highest / step).ceil() * step).max(low + step), step }
    }

    fn y(&self, value: f64) -> f64 {
        BOTTOM - (BOTTOM - TOP) * ((value - self.low) / (self.top - self.low)).clamp(0.0, 1.0)
    }

    fn ticks(&self) -> Vec<Tick> {
        let values = (0..).map(|number| self.low + f64::from(number) * self.step).take_while(|value| *value <= self.top + self.step / 2.0);
        values.map(|value| (self.y(value), number(value))).collect()
    }
}

/// A percentile with as many decimals as it needs.
fn percent(percentile: f64) -> String {
    format!("{}%", (percentile * 1e10).round() / 1e10)
}

pub(crate) fn mean<'line>(values: impl IntoIterator<Item = &'line Option<f64>>) -> Option<f64> {
    let present: Vec<f64> = values.into_iter().copied().flatten().collect();
    (!present.is_empty()).then(|| present.iter().sum::<f64>() / present.len() as f64)
}

/// A path with a gap where there is no point. A point between two gaps is a dot.
fn path(points: impl Iterator<Item = Option<(f64, f64)>>) -> String {
    let mut path = String::new();
    let mut is_open = false;
    for point in points {
        if let Some((x, y)) = point {
            let (command, dot) = if is_open { ("L", "") } else { ("M", "h0") };
            path.push_str(&format!("{command}{x:.1} {y:.1}{dot}"));
        }
        is_open = point.is_some();
    }
    path
}

/// A step of an axis: 1, 2 or 5 times a power of ten, not below the wanted one.
pub(crate) fn nice_step(wanted: f64) -> f64 {
    if wanted <= 0.0 || !wanted.is_finite() {
        return 1.0;
    }
    let power = 10_f64.powf(wanted.log10().floor());
    let factor = [1.0, 2.0, 5.0, 10.0].into_iter().find(|factor| factor * power >= wanted * 0.999).unwrap_or(10.0);
    factor * power
}

/// A number with as many digits as a reader needs.
fn number(value: f64) -> String {
    let magnitude = value.abs();
    let sign = if value < 0.0 { "-" } else { "" };
    // Steps of less than a tenth are labelled, too.
    let decimals = if magnitude >= 0.1 { 1 } else { 2 };
    if magnitude >= 10.0 || magnitude == magnitude.trunc() {
        format!("{sign}{}", count(magnitude.round() as u64))
    } else {
        format!("{sign}{magnitude:.decimals$}")
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;

    use super::*;
    use crate::measuring::latency::{Clock, SpectrumPoint, Timed};

    fn columns_and_rows(chart: &Chart) -> (usize, usize) {
        let page = chart.render().unwrap();
        (page.matches("class=\"column\"").count(), page.matches("scope=\"row\"").count())
    }

    #[test]
    fn steps_are_round() {
        assert_eq!([0.0, 0.03, 1.0, 3.0, 7.0, 12.0, 230.0].map(nice_step), [1.0, 0.05, 1.0, 5.0, 10.0, 20.0, 500.0]);
    }

    #[test]
    fn a_gap_is_no_line_and_a_lone_value_is_a_dot() {
        let values = [Some(1.0), Some(2.0), None, Some(3.0)];
        let points = (0..).zip(values).map(|(x, value)| value.map(|value| (f64::from(x), value)));
        assert_eq!(path(points), "M0.0 1.0h0L1.0 2.0M3.0 3.0h0");
    }

    #[test]
    fn a_long_run_is_drawn_in_at_most_so_many_columns() {
        let values = (0..10_000).map(|second| Some(f64::from(second % 7))).collect();
        let lines = vec![Line { name: "sold".into(), class: "a", values }];
        let chart = Chart::over_time(
            "c",
            "Sales",
            "/s",
            Intervals::seconds_from(0.0),
            lines,
            vec![Band { from: 5.0, to: 9.0, label: "kill".to_owned(), text: "kill".to_owned() }],
        );
        let (columns, rows) = columns_and_rows(&chart);
        assert!((1..=PLACES_MAX).contains(&columns) && rows == columns);
        let svg = chart.render().unwrap();
        assert!(svg.len() < 200_000, "{}", svg.len());
        assert!(!svg.contains("NaN"), "{svg}");
    }

    #[test]
    fn time_counts_from_the_start_of_the_run_and_labels_do_not_overlap() {
        let band = |from: f64, label: &str| Band { from, to: from + 1.0, label: label.to_owned(), text: String::new() };
        let lines = vec![Line::new("sold", "one", (0..10).map(|_| Some(1.0)))];
        let bands = vec![band(16.0, "1 kill"), band(16.1, "2 pause"), band(20.0, "3 partition")];
        let chart = Chart::over_time("c", "Sales", "", Intervals::seconds_from(14.6), lines, bands);
        assert_eq!(chart.axis.ticks.first().map(|(_, label)| label.as_str()), Some("15 s"));
        assert_eq!((chart.x(&14.6), chart.x(&24.6).round()), (LEFT, RIGHT));
        assert_eq!(chart.band_labels().iter().map(|(_, label)| *label).collect::<Vec<_>>(), ["1 kill", "3 partition"]);
        assert!(chart.render().unwrap().contains("15.6 s: sold 1"));
    }

    #[test]
    fn what_is_below_zero_is_drawn_below_zero() {
        let lines = vec![Line { name: "residual".into(), class: "one", values: vec![Some(0.0), Some(-49.9), Some(10.0)] }];
        let chart = Chart::over_time("c", "Residual", "", Intervals::seconds_from(0.0), lines, Vec::new());
        let labels: Vec<String> = chart.scale.ticks().into_iter().map(|(_, label)| label).collect();
        assert_eq!(labels, ["-60", "-40", "-20", "0", "20"]);
        assert!(chart.render().unwrap().contains("1 s: residual -50"));
    }

    #[test]
    fn a_spectrum_has_a_column_and_a_row_for_each_percentile() {
        let point = |percentile: f64, ms: f64| SpectrumPoint { percentile, ms };
        let points = vec![point(0.0, 1.0), point(50.0, 2.0), point(90.0, 4.0), point(99.9, 30.0), point(100.0, 44.0)];
        let spectrum =
            Spectrum { operation: Timed::All(Purpose::Purchase), phase: "steady".to_owned(), clock: Clock::Response, count: 1_000, points };
        let chart = Chart::spectrum("s", "Spectrum", &[("response".into(), "one", &spectrum)]);
        let labels: Vec<&str> = chart.axis.ticks.iter().map(|(_, label)| label.as_str()).collect();
        assert_eq!(labels, ["0%", "90%", "99%", "99.9%", "50%"]);
        assert_eq!(columns_and_rows(&chart), (5, 5));
        let page = chart.render().unwrap();
        assert!(page.contains("99.9%: response 30 ms") && page.contains(">Percentile</th>") && !page.contains("NaN"), "{page}");
        let empty = Spectrum { count: 0, points: Vec::new(), ..spectrum };
        assert!(!Chart::spectrum("s", "Spectrum", &[("none".into(), "one", &empty)]).render().unwrap().contains("NaN"));
    }

    #[test]
    fn no_second_makes_an_empty_chart() {
        let chart = Chart::over_time(
            "c",
            "Sales",
            "/s",
            Intervals::seconds_from(0.0),
            vec![Line { name: "sold".into(), class: "a", values: Vec::new() }],
            Vec::new(),
        );
        assert!(!chart.render().unwrap().contains("NaN"));
    }
}
