//! Whether the rate of a load has settled, so that its figures describe a steady state.
//!
//! The measurement window begins with nothing in flight, so queues have to form before the rate means anything. A rate has settled if the
//! window is several response times long, and its two halves got about the same amount of work done. A comparison asks this while the load
//! runs, to decide whether to go on, and the report asks it again when it reads the history.
//!
//! A longer window only dilutes a slow start, and a load that ends as soon as it has settled keeps as much of that bias as the rule allows.
//! So the steady rate is measured without the start.

use ticketcd_history::Nanos;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::{Event, Phase};

use crate::measuring::latency::{per_second, rated_in, succeeded_in};
use crate::measuring::statistics::Statistics;
pub use crate::measuring::steady_state::{SlowStart, SteadyState};
use crate::measuring::traffic::Origin;
use crate::measuring::windows::Window;

/// If more orders than this found no tickets, the stock decided the sales. The fastest variant may even sell least, because it emptied
/// the shop during the warm-up.
pub(crate) const SOLD_OUT_SHARE: f64 = 0.1;

/// What a window must show to count as settled.
#[derive(Clone, Copy)]
struct Rule {
    /// How many mean response times it lasts at least.
    response_times: f64,
    /// How many times as much one half may get done as the other.
    ratio: f64,
    /// A larger ratio may still be chance, if the counts differ by no more than this many standard deviations.
    deviations: f64,
}

const RULE: Rule = Rule { response_times: 3.0, ratio: 1.3, deviations: 3.0 };

/// A load runs on for a moment after it was found to be settled, so it may end only when it meets the rule with a margin.
const RULE_WITH_MARGIN: Rule = Rule { response_times: 3.5, ratio: 1.2, deviations: 2.5 };

/// The work is counted in at most this many buckets, whose length doubles as the window grows.
const BUCKETS_MAX: u64 = 512;
const FIRST_BUCKET: Nanos = 1_000_000;

/// A slow start is looked for in this many parts of the window.
const PARTS: usize = 20;

/// A part belongs to the start if it got less done than this share of a part in the second half.
const SLOW_SHARE: f64 = 0.9;

/// Follows the measurement window of a load that has no faults and is meant to be constant.
#[derive(Default)]
pub struct Settling {
    is_open_loop: bool,
    /// When the window began, and how far it has been seen.
    window: Option<(Nanos, Nanos)>,
    is_over: bool,
    sold_out: u64,
    orders_placed: u64,
    orders: Progress,
    /// Operations that are not orders, and the sum of their response times.
    others: Progress,
    others_took: Nanos,
}

/// The operations of one kind that have ended.
#[derive(Default)]
struct Progress {
    ended: u64,
    /// The useful ones among them, by the time since the window began.
    useful: Vec<u64>,
    /// How often the length of the buckets has doubled.
    doublings: u32,
    first_useful: Option<Nanos>,
}

impl Settling {
    pub fn new(is_open_loop: bool) -> Self {
        Self { is_open_loop, ..Self::default() }
    }

    pub fn observe(&mut self, event: &Event) {
        let Some((from, until)) = &mut self.window else {
            if let Event::Phase(began) = event
                && began.phase == Phase::Measurement
            {
                self.window = Some((began.at, began.at));
            }
            return;
        };
        let at = match event {
            _ if self.is_over => return,
            Event::Phase(began) if matches!(began.phase, Phase::LoadOver | Phase::Drain) => {
                self.is_over = true;
                began.at
            }
            Event::OrderPlaced(_) | Event::CancelPlaced(_) => return self.orders_placed += 1,
            Event::OrderClosed(closed) => {
                self.sold_out += u64::from(closed.outcome == OrderOutcome::SoldOut);
                self.orders.add(closed.done.saturating_sub(*from), matches!(closed.outcome, OrderOutcome::Sold { .. }));
                closed.done
            }
            Event::QueryClosed(query) if Origin::of(query.purpose).is_operation() => {
                self.others.add(query.done.saturating_sub(*from), query.responded);
                self.others_took = self.others_took.saturating_add(query.done.saturating_sub(query.due));
                query.done
            }
            // These keep the clock going while no operation ends.
            Event::Load(sample) => sample.at,
            _ => return,
        };
        *until = at.max(*until);
    }

    /// None if there was no window, or if the stock limited the sales.
    pub(crate) fn state(&self) -> Option<SteadyState> {
        self.by(RULE)
    }

    /// Whether a longer window could still lead to a steady state that has not been reached so far.
    pub fn is_pending(&self) -> bool {
        !self.lacks_stock() && self.by(RULE_WITH_MARGIN) != Some(SteadyState::Reached)
    }

    /// None unless the rate has settled. An open loop has none either, because it makes up for a slow start by catching up.
    pub(crate) fn slow_start(&self, statistics: &Statistics) -> Option<SlowStart> {
        let (length, load) = (self.slow_start_length()?, statistics.timeline.load()?);
        let rest = Window { from: load.from.saturating_add(length).min(load.until), ..load };
        let succeeded = rated_in(&statistics.samples, &rest);
        let (_, sold) = succeeded_in(&statistics.samples, &rest);
        let [operations_per_second, purchases_per_second] =
            [succeeded, sold].map(|count| per_second(count, rest.until_sold_out().seconds()));
        Some(SlowStart { seconds: length as f64 / 1e9, operations_per_second, purchases_per_second })
    }

    fn slow_start_length(&self) -> Option<Nanos> {
        let (from, until) = self.window.filter(|_| !self.is_open_loop && self.state() == Some(SteadyState::Reached))?;
        if self.orders_placed == 0 { &self.others } else { &self.orders }.slow_start(until - from)
    }

    fn lacks_stock(&self) -> bool {
        self.sold_out as f64 > SOLD_OUT_SHARE * self.orders_placed as f64
    }

    fn by(&self, rule: Rule) -> Option<SteadyState> {
        let length = self.window.filter(|_| !self.lacks_stock()).map(|(from, until)| (until - from) as f64)?;
        // By Little's law, the operations that ended divided by those in flight give the window's length in response times. Orders that
        // keep losing conflicts never end, so for them the mean of the finished ones would be far too low.
        let (progress, in_flight) = match self.orders_placed {
            0 => (&self.others, self.others_took as f64 / length.max(1.0)),
            placed => (&self.orders, placed.saturating_sub(self.orders.ended) as f64),
        };
        if progress.ended == 0 || (progress.ended as f64) < rule.response_times * in_flight {
            return Some(SteadyState::TooShort);
        }
        // The rate of an open loop already allows for the time before its first response.
        let start = progress.first_useful.filter(|_| self.is_open_loop).unwrap_or(0) as f64;
        let first = progress.useful_before(f64::midpoint(start, length));
        let second = progress.useful.iter().sum::<u64>() as f64 - first;
        let is_chance = (first - second).abs() <= rule.deviations * (first + second).sqrt();
        Some(match first.max(second) <= rule.ratio * first.min(second) || is_chance {
            _ if second == 0.0 => SteadyState::Stalled,
            true => SteadyState::Reached,
            false if second > first => SteadyState::Rising,
            false => SteadyState::Falling,
        })
    }
}

impl Progress {
    fn add(&mut self, at: Nanos, is_useful: bool) {
        self.ended += 1;
        if !is_useful {
            return;
        }
        self.first_useful.get_or_insert(at);
        while at / self.bucket() >= BUCKETS_MAX {
            self.useful = self.useful.chunks(2).map(|pair| pair.iter().sum()).collect();
            self.doublings += 1;
        }
        let index = (at / self.bucket()) as usize;
        self.useful.resize(self.useful.len().max(index + 1), 0);
        self.useful[index] += 1;
    }

    /// Only slow parts at the very beginning count, so that a later stall is never left out. They must also be slower than the variation
    /// of the rest explains, because dropping whatever happened to be low would flatter the rate.
    fn slow_start(&self, length: Nanos) -> Option<Nanos> {
        let buckets = (length / self.bucket()) as usize;
        let each = Some(buckets / PARTS).filter(|each| *each > 0)?;
        let part = |index: usize| self.useful.iter().skip(index * each).take(each).sum::<u64>() as f64;
        let parts: Vec<f64> = (0..buckets / each).map(part).collect();
        let mean = |parts: &[f64]| parts.iter().sum::<f64>() / parts.len() as f64;
        let (first_half, second_half) = parts.split_at(parts.len() / 2);
        let slow = first_half.iter().position(|part| *part >= SLOW_SHARE * mean(second_half)).filter(|slow| *slow > 0)?;
        let (start, rest) = parts.split_at(slow);
        let variance = rest.iter().map(|part| (part - mean(rest)).powi(2)).sum::<f64>() / (rest.len() - 1) as f64;
        let error = (variance / start.len() as f64 + variance / rest.len() as f64).sqrt();
        (mean(rest) - mean(start) > RULE.deviations * error).then(|| (slow * each) as Nanos * self.bucket())
    }

    fn bucket(&self) -> Nanos {
        FIRST_BUCKET << self.doublings
    }

    fn useful_before(&self, at: f64) -> f64 {
        self.useful.iter().take((at / self.bucket() as f64).round() as usize).sum::<u64>() as f64
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::{OrderClosed, OrderPlaced, Purpose, QueryClosed};
    use ticketcd_history::event::PhaseBegan;

    use super::*;

    const MS: Nanos = 1_000_000;

    fn window(is_open_loop: bool, length_ms: Nanos, events: impl IntoIterator<Item = Event>) -> Settling {
        let phase = |phase, at| Event::Phase(PhaseBegan { at, phase });
        let mut settling = Settling::new(is_open_loop);
        let all = [phase(Phase::Measurement, 0)].into_iter().chain(events).chain([phase(Phase::LoadOver, length_ms * MS)]);
        all.for_each(|event| settling.observe(&event));
        settling
    }

    /// Puts that end at these milliseconds.
    fn puts(ends: impl Iterator<Item = Nanos>, took_ms: Nanos) -> impl Iterator<Item = Event> {
        ends.map(move |end| {
            let (due, done) = (end.saturating_sub(took_ms) * MS, end * MS);
            Event::QueryClosed(QueryClosed { worker: 0, purpose: Purpose::Put, due, sent: due, done, responded: true })
        })
    }

    /// An order that ends at this millisecond, if it has an outcome.
    fn order(end: Nanos, outcome: Option<OrderOutcome>) -> impl Iterator<Item = Event> {
        let order = OrderKey { buyer: 0, sequence: 1 };
        let placed = OrderPlaced { order, user: "u".into(), event: "e".into(), items: Vec::new(), due: 0, sent: 0 };
        let closed = outcome.map(|outcome| OrderClosed { order, done: end * MS, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() });
        [Event::OrderPlaced(placed)].into_iter().chain(closed.map(Event::OrderClosed))
    }

    fn sales(ends: impl Iterator<Item = Nanos>) -> impl Iterator<Item = Event> {
        ends.flat_map(|end| order(end, Some(OrderOutcome::Sold { revision: 1 })))
    }

    #[test]
    fn a_rate_that_changes_has_not_settled_however_long_the_window_is() {
        for length in [4_000, 40_000_000] {
            let state = |first_step: Nanos, second_step: Nanos| {
                let half = |from: Nanos, step: Nanos| (from..from + length / 2).step_by((step * length / 4_000) as usize);
                window(false, length, puts(half(0, first_step).chain(half(length / 2, second_step)), 1)).state()
            };
            let expected = [SteadyState::Reached, SteadyState::Reached, SteadyState::Rising, SteadyState::Falling];
            assert_eq!([state(2, 2), state(5, 4), state(3, 2), state(2, 3)], expected.map(Some));
        }
    }

    #[test]
    fn a_load_goes_on_until_it_meets_the_rule_with_a_margin() {
        let borderline = window(false, 20_000, puts((0..10_000).step_by(5).chain((10_000..20_000).step_by(4)), 1));
        assert!(borderline.state() == Some(SteadyState::Reached) && borderline.is_pending());
        assert!(!window(false, 20_000, puts(0..20_000, 1)).is_pending());
    }

    #[test]
    fn a_slow_start_is_left_out_of_the_steady_rate() {
        // 29 operations a second, after a start in which nothing ends.
        for (late, length) in [(1_000, 5_600), (1_000, 12_000), (400, 6_000)] {
            let events: Vec<Event> = puts((late..length).step_by(34), 1).collect();
            let mut statistics = Statistics::default();
            let phase = |phase, at| Event::Phase(PhaseBegan { at, phase });
            let ends = [phase(Phase::Measurement, 0), phase(Phase::LoadOver, length * MS)];
            ends[..1].iter().chain(&events).chain(&ends[1..]).for_each(|event| statistics.observe(event));
            let start = window(false, length, events).slow_start(&statistics).unwrap();
            assert!((start.operations_per_second - 1e3 / 34.0).abs() < 0.4, "{start:?}");
            assert!(statistics.load().operations_per_second < 27.6);
        }
    }

    #[test]
    fn nothing_else_is_left_out_of_the_steady_rate() {
        let start = |is_open_loop: bool, ends: Vec<Nanos>| window(is_open_loop, 10_000, puts(ends.into_iter(), 1)).slow_start_length();
        assert_eq!(start(false, (0..10_000).collect()), None);
        assert_eq!(start(false, (0..600).chain(1_200..10_000).collect()), None, "a stall after a good start");
        assert_eq!(start(true, (600..10_000).collect()), None);
        // A rate that is measured from the first wave on would have one wave too many.
        assert_eq!(start(false, (1..9).flat_map(|wave| [wave * 1_200; 100]).collect()), None);
        let cut_by_chance = (0..200).filter(|seed| {
            use rand::RngExt as _;
            let mut random = ticketcd_base::settings::streams::stream(*seed, "ends", 0);
            start(false, (0..10_000).filter(|_| random.random_bool(0.03)).collect()).is_some()
        });
        assert!(cut_by_chance.count() <= 6);
    }

    #[test]
    fn a_few_operations_may_differ_by_chance() {
        assert_eq!(window(false, 4_000, puts([100, 900, 1_500, 3_000].into_iter(), 1)).state(), Some(SteadyState::Reached));
    }

    #[test]
    fn a_window_must_last_several_response_times() {
        let state = |length: Nanos| window(true, length, puts(1_000..length, 1_000)).state();
        assert_eq!([500, 2_500, 3_500].map(state), [SteadyState::TooShort, SteadyState::TooShort, SteadyState::Reached].map(Some));
    }

    #[test]
    fn quick_sales_do_not_hide_the_buyers_who_are_stuck() {
        let state =
            |stuck: Nanos| window(false, 3_000, (0..stuck).flat_map(|_| order(0, None)).chain(sales((0..3_000).step_by(10)))).state();
        assert_eq!([50, 500].map(state), [SteadyState::Reached, SteadyState::TooShort].map(Some));
    }

    #[test]
    fn orders_that_give_up_do_not_hide_that_the_sales_have_stopped() {
        for sold in [0, 5, 900] {
            let given_up = (1_000..2_000).flat_map(|end| order(end, Some(OrderOutcome::Conflict)));
            assert_eq!(window(false, 2_000, sales(0..sold).chain(given_up)).state(), Some(SteadyState::Stalled));
        }
    }

    #[test]
    fn there_is_nothing_to_wait_for_once_the_stock_limits_the_sales() {
        let sale = |late: Nanos| window(false, 2_000, sales(0..500).chain((0..late).flat_map(|_| order(600, Some(OrderOutcome::SoldOut)))));
        assert!(sale(100).state().is_none() && !sale(100).is_pending());
        assert!(sale(1).is_pending());
    }
}
