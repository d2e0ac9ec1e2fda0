//! Whether a size was still growing at the end of the load, and how fast.
//!
//! A database grows in steps and shrinks when it is defragmented, and memory rises and falls with garbage collection. The trend is
//! therefore taken from the peak so far, which stays flat for anything that only oscillates.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;

use crate::numbers::MIB;

/// The growth of a size over the second half of the measurement window.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Growth {
    /// Its peak until the middle of the window.
    pub from_mib: f64,
    /// Its peak until the end.
    pub to_mib: f64,
    /// The time between these two samples.
    pub seconds: f64,
}

impl Growth {
    pub fn mib_per_second(self) -> f64 {
        (self.to_mib - self.from_mib) / self.seconds
    }

    /// Whether the bytes in use confirm this growth of a database file. Once compactions free space, the file creeps up with every busy
    /// moment, and only the size that is left after each of them shows whether the data grows.
    pub(crate) fn survives_compaction(self, in_use: impl Iterator<Item = (Nanos, u64)>) -> bool {
        let falls = in_use.tuple_windows().filter(|((_, before), (_, after))| *after < before - before / 10).map(|(_, fallen)| fallen);
        match falls.collect::<Vec<_>>().as_slice() {
            [] => true,
            [_] => false,
            left @ [(from, first), .., (until, last)] => {
                let expected_mib = self.mib_per_second() * until.saturating_sub(*from) as f64 / 1e9;
                left.is_sorted_by_key(|(_, bytes)| *bytes) && last.saturating_sub(*first) as f64 / MIB >= expected_mib / 2.0
            }
        }
    }

    /// How long it would take to reach a size at this rate; none if it has been reached.
    pub fn seconds_until(self, mib: f64) -> Option<f64> {
        (mib > self.to_mib).then(|| (mib - self.to_mib) / self.mib_per_second())
    }
}

/// The least growth that counts as a trend.
pub(crate) struct Threshold {
    seconds: f64,
    mib: f64,
    /// As a share of the size before.
    share: f64,
}

/// A database without new data still gains a few pages now and then.
pub(crate) const DATABASE: Threshold = Threshold { seconds: 1.5, mib: 0.05, share: 0.0 };

/// Every Go process grows for a while after it starts, and its garbage collector lets the heap double between cycles.
pub(crate) const MEMORY: Threshold = Threshold { seconds: 25.0, mib: 32.0, share: 0.1 };

/// The growth in the second half of these sizes, which are in bytes and in order of time. There is none unless both quarters of that
/// half grew at a similar rate: a size that is levelling off has no trend, and neither has a single step.
pub(crate) fn at_end(sizes: impl Iterator<Item = (Nanos, u64)> + Clone, threshold: &Threshold) -> Option<Growth> {
    const SLOWING_MAX: f64 = 2.0;
    const QUICKENING_MAX: f64 = 10.0;
    let last = sizes.clone().count().checked_sub(1)?;
    let quarter = last.div_ceil(4);
    let mut peaks = sizes.scan(0, |peak, (at, bytes)| {
        *peak = bytes.max(*peak);
        Some((at, *peak as f64 / MIB))
    });
    let skipped = quarter.checked_sub(1)?;
    let (half, three_quarters, last) = (peaks.nth(last.checked_sub(2 * quarter)?)?, peaks.nth(skipped)?, peaks.nth(skipped)?);
    let between = |(from, from_mib): (Nanos, f64), (until, to_mib): (Nanos, f64)| {
        (until > from).then(|| Growth { from_mib, to_mib, seconds: (until - from) as f64 / 1e9 })
    };
    let (earlier, later) = (between(half, three_quarters)?.mib_per_second(), between(three_quarters, last)?.mib_per_second());
    let growth = between(half, last)?;
    let is_steady = earlier <= SLOWING_MAX * later && later <= QUICKENING_MAX * earlier;
    let is_large = growth.to_mib - growth.from_mib >= threshold.mib.max(threshold.share * growth.from_mib);
    (is_steady && is_large && growth.seconds >= threshold.seconds).then_some(growth)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growth(mib: impl IntoIterator<Item = u64>, threshold: &Threshold) -> Option<Growth> {
        at_end((0..).zip(mib).map(|(second, mib)| (second * 1_000_000_000, mib << 20)).collect_vec().into_iter(), threshold)
    }

    #[test]
    fn steady_growth_has_its_rate_and_the_time_until_a_limit() {
        let steady = growth([7, 10, 13, 16, 19], &DATABASE).unwrap();
        assert_eq!((steady.mib_per_second(), steady.seconds_until(31.0), steady.seconds_until(19.0)), (3.0, Some(4.0), None));
        let in_steps = growth((0..=40).map(|second| second / 5 * 16), &DATABASE).unwrap();
        assert_eq!(in_steps, Growth { from_mib: 64.0, to_mib: 128.0, seconds: 20.0 });
    }

    #[test]
    fn a_plateau_a_single_step_and_a_sawtooth_are_no_growth() {
        for sizes in [
            vec![1, 5, 9, 13, 17, 21, 25, 25, 25],
            vec![1, 9, 17, 25, 33, 41, 49, 51, 52],
            vec![5, 5, 5, 5, 5, 5, 5, 21, 21],
            vec![2, 4, 6, 8, 2, 4, 6, 7, 8],
            vec![1, 9],
            vec![1],
            vec![],
        ] {
            assert_eq!(growth(sizes.clone(), &DATABASE), None, "{sizes:?}");
        }
    }

    #[test]
    fn a_database_that_each_compaction_brings_back_to_its_level_does_not_grow() {
        let survives = |left: &[u64]| {
            let sizes = left.iter().flat_map(|mib| [(mib + 10) << 20, mib << 20]);
            let in_use = (0..).map(|step| step * 10_000_000_000).zip(sizes);
            Growth { from_mib: 18.0, to_mib: 21.0, seconds: 55.0 }.survives_compaction(in_use)
        };
        assert_eq!([&[7, 9, 8, 7, 9][..], &[7, 7, 7], &[7], &[7, 9, 11], &[]].map(survives), [false, false, false, true, true]);
    }

    #[test]
    fn memory_must_grow_for_long_and_by_much() {
        let rising = |seconds: u64, from: u64, each: u64| growth((0..=seconds).map(|second| from + second * each), &MEMORY).is_some();
        assert_eq!([rising(60, 50, 2), rising(20, 50, 20), rising(60, 50, 1), rising(60, 5_000, 2)], [true, false, false, false]);
    }
}
