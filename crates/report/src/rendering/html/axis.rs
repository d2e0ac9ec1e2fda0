//! The scales of charts and diagrams. Positions are percentages of the plot, so that a picture fits any screen while its labels keep
//! the size of ordinary text.

use askama::Template;

use crate::numbers::{LONG_SECONDS, count, milliseconds};

/// The largest number of labels on an axis.
const TICKS_MAX: u32 = 20;

/// The approximate number of intervals on a vertical axis.
const VERTICAL_STEPS: f64 = 4.0;

/// The lowest latency that a logarithmic scale shows, in milliseconds. Zero has no logarithm.
const LATENCY_MIN: f64 = 0.01;

/// The unit of latencies. A logarithmic scale changes to seconds where that is easier to read.
pub(super) const MILLISECONDS: &str = " ms";

const HOUR: f64 = 3_600.0;
const DAY: f64 = 24.0 * HOUR;

/// The position of a label in percent, and its text.
pub(super) type Tick = (f64, String);

/// A horizontal axis. Its template is the row of labels below a plot.
#[derive(Clone, Template)]
#[template(path = "axis.html")]
pub(super) struct Axis {
    start: f64,
    end: f64,
    pub(super) ticks: Vec<Tick>,
}

impl Axis {
    /// An axis with these labels at these values.
    pub(super) fn labelled(start: f64, end: f64, labels: impl Iterator<Item = (f64, String)>) -> Self {
        let mut axis = Self { start, end: if end > start { end } else { start + 1.0 }, ticks: Vec::new() };
        axis.ticks = labels.map(|(value, label)| (axis.position(value), label)).collect();
        axis
    }

    /// An axis with labels at the multiples of a step.
    pub(super) fn stepped(start: f64, end: f64, step: f64, unit: &str) -> Self {
        let first = (start / step).ceil();
        let multiples = (0..TICKS_MAX).map(|index| (first + f64::from(index)) * step).take_while(|value| *value <= end);
        Self::labelled(start, end, multiples.map(|value| (value, format!("{}{unit}", multiple(value, step)))))
    }

    pub(super) fn seconds(start: f64, end: f64) -> Self {
        let (length, unit) = match end - start {
            span if span >= 3.0 * DAY => (DAY, " d"),
            span if span >= 4.0 * HOUR => (HOUR, " h"),
            span if span > LONG_SECONDS => (60.0, " min"),
            _ => (1.0, " s"),
        };
        let in_units = Self::stepped(start / length, end / length, nice_step((end - start) / length / 10.0).max(1.0), unit);
        Self { start, end: in_units.end * length, ..in_units }
    }

    /// For times that are known more precisely than to the second.
    pub(super) fn precise_seconds(start: f64, end: f64) -> Self {
        let step = nice_step((end - start) / 6.0).max(0.001);
        if step < 1.0 { Self::stepped(start, end, step, " s") } else { Self::seconds(start, end) }
    }

    /// The distance of a value from the left edge.
    pub(super) fn position(&self, value: f64) -> f64 {
        100.0 * ((value - self.start) / (self.end - self.start)).clamp(0.0, 1.0)
    }
}

/// A vertical axis.
pub(super) enum Scale {
    /// Round steps that include zero.
    Linear { low: f64, top: f64, step: f64 },
    /// Between two powers of ten.
    Logarithmic { low: i32, top: i32 },
}

impl Scale {
    pub(super) fn linear(values: impl Iterator<Item = f64>) -> Self {
        let (lowest, highest) = values.fold((0.0, 0.0), |(low, high): (f64, f64), value| (low.min(value), high.max(value)));
        let step = nice_step((highest - lowest) / VERTICAL_STEPS);
        let low = (lowest / step).floor() * step;
        Self::Linear { low, top: ((highest / step).ceil() * step).max(low + step), step }
    }

    /// Whole numbers from zero to exactly `top`.
    pub(super) fn counts(top: f64) -> Self {
        Self::Linear { low: 0.0, top: top.max(1.0), step: nice_step(top / (VERTICAL_STEPS + 2.0)).max(1.0) }
    }

    pub(super) fn logarithmic(values: impl Iterator<Item = f64>) -> Self {
        let powers = values.map(|value| value.max(LATENCY_MIN).log10()).map(|power| (power, power));
        let (lowest, highest) = powers.reduce(|(low, high), (power, _)| (low.min(power), high.max(power))).unwrap_or_default();
        let low = lowest.floor() as i32;
        Self::Logarithmic { low, top: (highest.ceil() as i32).max(low + 1) }
    }

    /// The distance of a value from the top edge.
    pub(super) fn position(&self, value: f64) -> f64 {
        let share = match *self {
            Self::Linear { low, top, .. } => (value - low) / (top - low),
            Self::Logarithmic { low, top } => (value.max(LATENCY_MIN).log10() - f64::from(low)) / f64::from(top - low),
        };
        100.0 - 100.0 * share.clamp(0.0, 1.0)
    }

    pub(super) fn ticks(&self, unit: &str) -> Vec<Tick> {
        let tick = |value: f64, label: String| (self.position(value), label);
        match *self {
            Self::Linear { low, top, step } => {
                let values = (0..TICKS_MAX).map(|index| low + f64::from(index) * step).take_while(|value| *value <= top + step / 1e3);
                values.map(|value| tick(value, format!("{}{unit}", multiple(value, step)))).collect()
            }
            Self::Logarithmic { low, top } => {
                let label = |value: f64| match unit {
                    MILLISECONDS if value >= 1e3 => format!("{} s", number(value / 1e3)),
                    _ => format!("{}{unit}", number(value)),
                };
                (low..=top).map(|power| 10_f64.powi(power)).map(|value| tick(value, label(value))).collect()
            }
        }
    }

    pub(super) fn format(&self, value: f64, unit: &str) -> String {
        match self {
            Self::Logarithmic { .. } if unit == MILLISECONDS => milliseconds(value),
            _ => format!("{}{unit}", number(value)),
        }
    }
}

/// The smallest step of 1, 2 or 5 times a power of ten that is not below the wanted one.
pub(super) fn nice_step(wanted: f64) -> f64 {
    if wanted <= 0.0 || !wanted.is_finite() {
        return 1.0;
    }
    let power = 10_f64.powf(wanted.log10().floor());
    let factor = [1.0, 2.0, 5.0, 10.0].into_iter().find(|factor| factor * power >= wanted * 0.999).unwrap_or(10.0);
    factor * power
}

/// A multiple of a step, with the decimals that tell it from its neighbours.
fn multiple(value: f64, step: f64) -> String {
    match -(step * 1.001).log10().floor() as usize {
        0 => number(value),
        _ if value.abs() < step / 2.0 => "0".to_owned(),
        decimals => format!("{value:.decimals$}"),
    }
}

/// A number with as many digits as a reader needs.
pub(super) fn number(value: f64) -> String {
    let magnitude = value.abs();
    let sign = if value < 0.0 { "-" } else { "" };
    let decimals = if magnitude >= 0.1 { 1 } else { 2 };
    if magnitude >= 10.0 || magnitude == magnitude.trunc() {
        format!("{sign}{}", count(magnitude.round() as u64))
    } else {
        format!("{sign}{magnitude:.decimals$}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(ticks: &[Tick]) -> Vec<&str> {
        ticks.iter().map(|(_, label)| label.as_str()).collect()
    }

    #[test]
    fn steps_are_round() {
        assert_eq!([0.0, 0.03, 1.0, 3.0, 7.0, 12.0, 230.0].map(nice_step), [1.0, 0.05, 1.0, 5.0, 10.0, 20.0, 500.0]);
    }

    #[test]
    fn a_time_axis_is_labelled_at_round_seconds() {
        let axis = Axis::seconds(14.5, 18.5);
        assert_eq!(labels(&axis.ticks), ["15 s", "16 s", "17 s", "18 s"]);
        assert_eq!([0.0, 14.5, 15.5, 99.0].map(|second| axis.position(second)), [0.0, 0.0, 25.0, 100.0]);
    }

    #[test]
    fn a_linear_scale_reaches_below_zero() {
        assert_eq!(labels(&Scale::linear([0.0, -49.9, 10.0].into_iter()).ticks("")), ["-60", "-40", "-20", "0", "20"]);
    }

    #[test]
    fn small_steps_have_distinct_labels() {
        assert_eq!(labels(&Scale::linear([0.19].into_iter()).ticks("")), ["0", "0.05", "0.10", "0.15", "0.20"]);
        assert_eq!(labels(&Axis::precise_seconds(14.1, 16.2).ticks), ["14.5 s", "15.0 s", "15.5 s", "16.0 s"]);
    }

    #[test]
    fn a_spike_does_not_flatten_ordinary_latencies() {
        let scale = Scale::logarithmic([6.0, 2_000.0].into_iter());
        assert_eq!(labels(&scale.ticks(MILLISECONDS)), ["1 ms", "10 ms", "100 ms", "1 s", "10 s"]);
        assert_eq!([0.0, 6.0, 2_000.0].map(|ms| scale.position(ms).round()), [100.0, 81.0, 17.0]);
    }
}
