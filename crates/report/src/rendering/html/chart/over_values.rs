//! A chart over the values of a setting that a matrix varied.

use itertools::Itertools as _;

use super::{Axis, Chart, Column, Line, Scale, all_values};

/// Values whose largest is this many times their smallest are spaced logarithmically, so that the small ones stay apart.
const LOGARITHMIC_FROM: f64 = 16.0;

/// The least distance between two labels, as a share of the axis.
const LABEL_DISTANCE_MIN: f64 = 0.14;

impl Line {
    /// A line through figures, each with whether it is only a lower bound.
    pub(crate) fn of_figures(name: &str, class: &'static str, figures: &[Option<(f64, bool)>]) -> Self {
        let line = Self::new(name, class, figures.iter().map(|figure| figure.map(|(value, _)| value)));
        line.with_lower_bounds(figures.iter().map(|figure| figure.is_some_and(|(_, is_lower_bound)| is_lower_bound)))
    }
}

impl Chart {
    /// Draws lines over values, which are in ascending order and have a label each.
    pub(crate) fn over_values(id: &str, title: &str, unit: &'static str, values: &[(f64, &str)], lines: Vec<Line>) -> Self {
        let (lowest, highest) = values.iter().map(|(value, _)| *value).minmax().into_option().unwrap_or_default();
        let is_logarithmic = lowest > 0.0 && highest >= lowest * LOGARITHMIC_FROM;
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
        Self { unit, scale: Scale::linear(all_values(&lines)), ..Self::latency(id, title, "Value", axis, columns, lines) }
    }
}
