//! Counts that can be added up over any stretch of the recent past.

use std::collections::VecDeque;
use std::iter::Sum;
use std::ops::Add;

/// The shortest stretch that is judged by itself. It is long enough that an election or a compaction doesn't fill it.
pub(super) const RECENT_SECONDS: u64 = 5;

/// How many seconds are remembered. Only those in which something was counted take a place, so a load that is stuck in long timeouts
/// still collects enough of them.
const SECONDS_MAX: usize = 60;

/// A share is clearly above a limit if a load that keeps the limit shows it at most this often.
const CHANCE_MAX: f64 = 0.001;

/// Some of a number of things.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Part {
    pub(super) count: u64,
    pub(super) of: u64,
}

impl Part {
    pub(super) fn one(is_among: bool) -> Self {
        Self { count: is_among.into(), of: 1 }
    }

    pub(super) fn share(self) -> f64 {
        self.count as f64 / self.of.max(1) as f64
    }

    /// Whether the share reaches a limit, even if the things that are missing to make up `least` all turn out well.
    pub(super) fn reaches(self, limit: f64, least: u64) -> bool {
        self.count > 0 && Self { of: self.of.max(least), ..self }.share() >= limit
    }

    /// Whether the share is higher than chance explains, by Chernoff's bound for the binomial distribution. Three failures of three
    /// clearly exceed 5%, and six of a hundred don't.
    pub(super) fn clearly_exceeds(self, limit: f64) -> bool {
        let term = |seen: f64, expected: f64| if seen > 0.0 { seen * (seen / expected).ln() } else { 0.0 };
        let share = self.share();
        share > limit && self.of as f64 * (term(share, limit) + term(1.0 - share, 1.0 - limit)) >= -CHANCE_MAX.ln()
    }
}

impl Add for Part {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { count: self.count.saturating_add(other.count), of: self.of.saturating_add(other.of) }
    }
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Tally {
    /// What a share counts, or the latencies that reached the bound.
    pub(super) bad: Part,
    /// The operations that failed, if the metric is their latency.
    pub(super) failed: Part,
    /// The sum of the latencies, and of their squares.
    pub(super) sum_ms: f64,
    pub(super) squares: f64,
    /// The sum of those that reached the bound.
    pub(super) slow_ms: f64,
}

impl Tally {
    pub(super) fn of_latency(latency_ms: f64, bound_ms: f64) -> Self {
        let is_slow = latency_ms >= bound_ms;
        let slow_ms = if is_slow { latency_ms } else { 0.0 };
        Self { bad: Part::one(is_slow), failed: Part::default(), sum_ms: latency_ms, squares: latency_ms * latency_ms, slow_ms }
    }

    /// The lowest mean that is possible once there are `least` latencies.
    pub(super) fn mean(self, least: u64) -> f64 {
        self.sum_ms / self.bad.of.max(least) as f64
    }

    /// The same for the standard deviation.
    pub(super) fn deviation(self, least: u64) -> f64 {
        ((self.squares - self.sum_ms * self.mean(1)).max(0.0) / self.bad.of.max(least) as f64).sqrt()
    }
}

impl Add for Tally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let (sum_ms, squares) = (self.sum_ms + other.sum_ms, self.squares + other.squares);
        Self { bad: self.bad + other.bad, failed: self.failed + other.failed, sum_ms, squares, slow_ms: self.slow_ms + other.slow_ms }
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), Add::add)
    }
}

#[derive(Default)]
pub(super) struct Tallies {
    whole: Tally,
    /// By the second of the measurement window, the newest first.
    recent: VecDeque<(u64, Tally)>,
}

impl Tallies {
    pub(super) fn add(&mut self, second: u64, tally: Tally) {
        if tally == Tally::default() {
            return;
        }
        self.whole = self.whole + tally;
        match self.recent.front_mut() {
            Some((newest, sum)) if *newest == second => *sum = *sum + tally,
            _ => self.recent.push_front((second, tally)),
        }
        self.recent.truncate(SECONDS_MAX);
    }

    /// The stretches that end when the second `now` begins, each with the second in which it begins: the last few seconds, ever longer
    /// ones, and the whole load. `pending` counts in all of them.
    pub(super) fn stretches(&self, now: u64, pending: Tally) -> Vec<(u64, Tally)> {
        let from = now.saturating_sub(RECENT_SECONDS);
        let shortest = self.recent.partition_point(|(second, _)| *second >= from);
        let mut sum = self.recent.range(..shortest).fold(pending, |sum, (_, tally)| sum + *tally);
        let mut stretches = vec![(from, sum)];
        for (second, tally) in self.recent.range(shortest..) {
            sum = sum + *tally;
            stretches.push((*second, sum));
        }
        stretches.push((0, self.whole + pending));
        stretches
    }
}

/// The operations of a sale without its sold-out responses, which would dilute them. They count only once an order has shown that there
/// were still tickets, because a single failure after the sell-out is no emergency.
#[derive(Default)]
pub(super) struct SaleTallies {
    confirmed: Tallies,
    unconfirmed: Tally,
    /// The last second in which there were tickets.
    last_second: Option<u64>,
}

impl SaleTallies {
    pub(super) fn add(&mut self, tally: Tally) {
        self.unconfirmed = self.unconfirmed + tally;
    }

    pub(super) fn confirm(&mut self, second: u64) {
        self.confirmed.add(second, std::mem::take(&mut self.unconfirmed));
        self.last_second = Some(second);
    }

    pub(super) fn if_selling(&self, now: u64) -> Option<&Tallies> {
        self.last_second.is_some_and(|last| now.saturating_sub(last) <= RECENT_SECONDS).then_some(&self.confirmed)
    }
}
