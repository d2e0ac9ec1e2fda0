//! Numbers by rank, without keeping them.

use hdrhistogram::Histogram;

/// Numbers up to 2,047 and the largest one are exact. Others are rounded up, by at most a thousandth.
pub(crate) struct Ranked {
    histogram: Histogram<u64>,
    largest: u64,
}

impl Default for Ranked {
    fn default() -> Self {
        Self { histogram: empty_histogram(), largest: 0 }
    }
}

impl Ranked {
    pub(crate) fn count(&self) -> u64 {
        self.histogram.len()
    }

    /// The number at this position in ascending order, from 0.
    pub(crate) fn nth(&self, position: u64) -> Option<u64> {
        // The histogram rounds ranks up.
        (position < self.count()).then(|| self.histogram.value_at_quantile((position as f64 + 0.5) / self.count() as f64).min(self.largest))
    }

    pub(crate) fn median(&self) -> Option<u64> {
        self.nth(self.count() / 2)
    }

    pub(crate) fn p90(&self) -> Option<u64> {
        self.nth(self.count() * 9 / 10)
    }
}

impl FromIterator<u64> for Ranked {
    fn from_iter<Numbers: IntoIterator<Item = u64>>(numbers: Numbers) -> Self {
        let mut ranked = Self::default();
        for number in numbers {
            record(&mut ranked.histogram, number, 1);
            ranked.largest = ranked.largest.max(number);
        }
        ranked
    }
}

/// A histogram with three significant digits, which grows with its largest value. Add to it with [`record`].
pub(crate) fn empty_histogram() -> Histogram<u64> {
    Histogram::new(3).unwrap_or_else(|_| unreachable!("a constant precision is valid"))
}

pub(crate) fn record(histogram: &mut Histogram<u64>, value: u64, times: u64) {
    // It can grow to hold any such value. `saturating_record` would cut the value off at the present size instead.
    let _ = histogram.record_n(value.min(u64::MAX / 4), times);
}
