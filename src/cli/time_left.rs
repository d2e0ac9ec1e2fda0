//! How long the rest of a matrix will take, learnt from the runs that have ended.

use std::collections::BTreeMap;

/// By variant, the seconds that its plan suggests, and those that its runs took.
pub(super) struct TimeLeft(BTreeMap<String, (f64, Vec<f64>)>);

impl TimeLeft {
    pub(super) fn new(planned: impl IntoIterator<Item = (String, f64)>) -> Self {
        Self(planned.into_iter().map(|(variant, seconds)| (variant, (seconds, Vec::new()))).collect())
    }

    pub(super) fn record(&mut self, variant: &str, seconds: f64) {
        self.0.entry(variant.to_owned()).or_default().1.push(seconds);
    }

    /// The time for one run of each of these variants. One that has not run yet is expected to overrun its plan as the others did.
    pub(super) fn seconds<'a>(&self, variants: impl Iterator<Item = &'a str>) -> f64 {
        let overruns: Vec<f64> = self.0.values().filter_map(|(planned, took)| Some(mean(took)? - planned)).collect();
        let overrun = mean(&overruns).unwrap_or(0.0).max(0.0);
        variants.filter_map(|variant| self.0.get(variant)).map(|(planned, took)| mean(took).unwrap_or(planned + overrun)).sum()
    }
}

fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measured_times_replace_the_plan() {
        let mut left = TimeLeft::new([("short".to_owned(), 10.0), ("long".to_owned(), 100.0)]);
        let of_both = |left: &TimeLeft| left.seconds(["short", "long"].into_iter());
        assert_eq!(of_both(&left), 110.0);
        left.record("short", 30.0);
        assert_eq!(of_both(&left), 30.0 + 120.0);
        left.record("long", 90.0);
        left.record("short", 20.0);
        assert_eq!(of_both(&left), 25.0 + 90.0);
    }
}
