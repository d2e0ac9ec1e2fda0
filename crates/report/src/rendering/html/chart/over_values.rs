//! A chart over the values of a setting that a matrix varied.

use itertools::Itertools as _;

use super::{Axis, Chart, Column, Line, Scale, all_values};

/// Values whose largest is this many times their smallest are spaced logarithmically, so that the small ones stay apart.
const LOGARITHMIC_FROM: f64 = 16.0;

/// The least distance between two labels, as a share of the axis.
const LABEL_DISTANCE_MIN: f64 = 0.14;

/// The figure of one variant.
#[derive(Clone, Copy)]
pub(crate) struct Point {
    pub(crate) value: f64,
    pub(crate) is_lower_bound: bool,
    pub(crate) is_unsettled: bool,
}

impl Line {
    pub(crate) fn through(name: &str, class: &'static str, points: &[Option<Point>]) -> Self {
        let line = Self::new(name, class, points.iter().map(|point| point.map(|point| point.value)));
        let line = Self { unsettled: points.iter().map(|point| point.is_some_and(|point| point.is_unsettled)).collect(), ..line };
        line.with_lower_bounds(points.iter().map(|point| point.is_some_and(|point| point.is_lower_bound)))
    }
}

/// Whether these values need a logarithmic axis.
fn is_wide(values: impl Iterator<Item = f64>) -> bool {
    values.minmax().into_option().is_some_and(|(lowest, highest)| lowest > 0.0 && highest >= lowest * LOGARITHMIC_FROM)
}

impl Chart {
    /// Draws lines over values, which are in ascending order and have a label each.
    pub(crate) fn over_values(id: &str, title: &str, unit: &'static str, values: &[(f64, &str)], lines: Vec<Line>) -> Self {
        let (lowest, highest) = values.iter().map(|(value, _)| *value).minmax().into_option().unwrap_or_default();
        let is_logarithmic = is_wide([lowest, highest].into_iter());
        let place = |value: f64| if is_logarithmic { value.ln() } else { value };
        let width = place(highest) - place(lowest);
        let labels = values.iter().map(|(value, label)| (place(*value), (*label).to_owned()));
        let labels = labels.coalesce(|kept, next| if next.0 - kept.0 < width * LABEL_DISTANCE_MIN { Ok(kept) } else { Err((kept, next)) });
        // The margins leave room for the outer labels.
        let axis = Axis::labelled(place(lowest) - width * 0.06, place(highest) + width * 0.06, labels);
        let positions: Vec<f64> = values.iter().map(|(value, _)| axis.position(place(*value))).collect();
        let borders = [0.0].into_iter().chain(positions.windows(2).map(|pair| f64::midpoint(pair[0], pair[1]))).chain([100.0]);
        let columns = values.iter().zip(&positions).zip(borders.tuple_windows());
        let columns = columns.map(|(((_, label), x), (left, right))| Column { label: (*label).to_owned(), x: *x, left, right }).collect();
        let scale = if is_wide(all_values(&lines)) { Scale::logarithmic(all_values(&lines)) } else { Scale::linear(all_values(&lines)) };
        Self { unit, scale, ..Self::latency(id, title, "Value", axis, columns, lines) }
    }
}
