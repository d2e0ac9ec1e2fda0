//! The division of the measurement window into seconds, or into longer intervals if the run is long.

use std::ops::Range;

use ticketcd_history::Nanos;

use crate::measuring::windows::{SECOND, Window};

/// The most intervals of a series that is not kept second by second.
pub(crate) const INTERVALS_MAX: u64 = 600;
/// The lengths of a long run's intervals, in seconds.
const ROUND_LENGTHS: [u64; 7] = [10, 30, 60, 120, 300, 600, 1_200];

/// A remainder of less than half an interval joins the interval before it: the few operations of such a sliver would look like a collapse.
#[derive(Clone, Copy)]
pub(crate) struct Intervals {
    from: Nanos,
    until: Nanos,
    each: Nanos,
    count: u64,
}

pub(crate) struct Interval {
    /// When it begins, in seconds since the measurement window began.
    pub(crate) second: u64,
    pub(crate) length: Nanos,
    pub(crate) end: Nanos,
    /// The moments that belong to it. The first and the last interval also get whatever lies outside the window.
    pub(crate) moments: Range<Nanos>,
}

impl Intervals {
    /// Seconds, unless the run is long.
    pub(crate) fn of(load: &Window) -> Self {
        if load.is_long() { Self::limited(load) } else { Self::lasting(1, load) }
    }

    /// At most [`INTERVALS_MAX`] intervals.
    pub(crate) fn limited(load: &Window) -> Self {
        let least = Self::lasting(1, load).count.div_ceil(INTERVALS_MAX).max(1);
        Self::lasting(ROUND_LENGTHS.into_iter().find(|round| load.is_long() && *round >= least).unwrap_or(least), load)
    }

    pub(crate) fn lasting(seconds: u64, load: &Window) -> Self {
        let (length, each) = (load.until - load.from, seconds * SECOND);
        Self { from: load.from, until: load.until, each, count: (length.saturating_add(each / 2) / each).max(u64::from(length > 0)) }
    }

    /// The position of the interval that a moment belongs to.
    pub(crate) fn index(self, at: Nanos) -> usize {
        (at.saturating_sub(self.from) / self.each).min(self.count.saturating_sub(1)) as usize
    }

    pub(crate) fn all(self) -> impl Iterator<Item = Interval> {
        (0..self.count).map(move |index| {
            let (start, is_last) = (self.from + index * self.each, index + 1 == self.count);
            let end = if is_last { self.until } else { start + self.each };
            let (first, after) = (if index == 0 { 0 } else { start }, if is_last { Nanos::MAX } else { end });
            Interval { second: index * self.each / SECOND, length: end - start, end, moments: first..after }
        })
    }
}
