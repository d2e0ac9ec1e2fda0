//! The figures of a matrix as curves over a setting whose values are numbers.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::units::Bound;

use super::columns::{metrics, needs_steady_state};
use super::distance_text::round_trip_ms;
use crate::deciding::matrix::effects::Factor;
use crate::deciding::matrix::variants::{Variant, variants};
use crate::deciding::matrix::{MatrixResult, VariedSetting};
use crate::numbers::{MIB, list};
use crate::rendering::html::{CLASSES, Chart, Line, Point};
use crate::table::as_title;

/// A chart for each figure of the table.
pub(crate) struct Curves {
    /// The setting on the horizontal axis.
    pub(crate) key: String,
    /// What the charts leave out.
    pub(crate) notes: Vec<String>,
    pub(crate) charts: Vec<Chart>,
}

/// The curves over the setting that has the most numbers among its values, if any setting has two.
pub(crate) fn curves(matrix: &MatrixResult) -> Option<Curves> {
    let variants = &variants(matrix);
    let first = variants.first()?;
    let values = |position: usize| variants.iter().map(move |variant| value(variant, position)).unique();
    // No delay between the members is a distance too, and the one that the others are compared with.
    let number = |position: usize, text: &str| {
        let setting = VariedSetting { key: first.settings[position].key.clone(), value: text.to_owned() };
        round_trip_ms(&setting).or_else(|| number(text))
    };
    let numbers = |position: usize| -> Vec<(f64, &str)> {
        values(position)
            .filter_map(|text| Some((number(position, text)?, text)))
            .sorted_by(|one, other| one.0.total_cmp(&other.0))
            .collect()
    };
    // A version such as 3.6 only looks like a number.
    let candidates = first.settings.iter().positions(|setting| setting.key != "cluster.etcd");
    let axis = candidates.rev().max_by_key(|position| numbers(*position).len())?;
    let points = Some(numbers(axis)).filter(|points| points.len() > 1)?;

    // A setting that changes together with the axis does not make lines of its own.
    let others = Factor::all(variants).into_iter().filter(|factor| !factor.of(first).contains(&&first.settings[axis])).collect_vec();
    let line_name = |variant: &Variant| {
        let settings = others.iter().flat_map(|factor| factor.of(variant)).collect_vec();
        if settings.is_empty() { matrix.scenario.clone() } else { variant.name_of(&settings).replace('`', "") }
    };
    let names: Vec<String> = variants.iter().map(line_name).unique().collect();
    let chart = |(number, metric): (usize, Metric)| {
        let (unit, factor) = unit_of(metric.unit());
        let line = |(name, class): (&String, &'static str)| {
            let at = |text: &str| variants.iter().find(|variant| value(variant, axis) == text && line_name(variant) == *name);
            let point = |variant: &Variant| {
                let median = variant.median(metric)?;
                let is_unsettled = needs_steady_state(metric) && variant.unsettled_because().is_some();
                Some(Point { value: median.value * factor, is_lower_bound: median.is_lower_bound(), is_unsettled })
            };
            Line::through(name, class, &points.iter().map(|(_, text)| point(at(text)?)).collect_vec())
        };
        let lines = names.iter().zip(CLASSES).map(line).collect();
        Chart::over_values(&format!("curve-{number}"), &as_title(&first.title(metric)), unit, &points, lines)
    };
    let mut notes = Vec::new();
    let words: Vec<&str> = values(axis).filter(|text| number(axis, text).is_none()).collect();
    notes.extend((!words.is_empty()).then(|| format!("Only numbers are drawn, so see the table for {}.", list(words.iter(), "and"))));
    notes.extend((names.len() > CLASSES.len()).then(|| format!("The first {} of {} lines are drawn.", CLASSES.len(), names.len())));
    let charts: Vec<Chart> = metrics(variants).into_iter().flatten().enumerate().map(chart).collect();
    (!charts.is_empty()).then(|| Curves { key: first.settings[axis].key.clone(), notes, charts })
}

fn value<'a>(variant: &'a Variant, position: usize) -> &'a str {
    variant.settings.get(position).map_or("", |setting| setting.value.as_str())
}

/// A count, a rate, a duration, a size or a percentage as a number.
fn number(text: &str) -> Option<f64> {
    Some(match text.replace('_', "").parse().ok()? {
        Bound::Time(span) => span.0.as_secs_f64(),
        Bound::Share(number) | Bound::Size(number) | Bound::Number(number) => number,
    })
}

/// The unit that a chart shows, and the factor that converts a figure to it.
fn unit_of(unit: Unit) -> (&'static str, f64) {
    match unit {
        Unit::Milliseconds => (" ms", 1.0),
        Unit::PerSecond => ("/s", 1.0),
        Unit::Share | Unit::Processors => ("%", 100.0),
        Unit::Bytes => (" MiB", 1.0 / MIB),
        Unit::Count => ("", 1.0),
    }
}
