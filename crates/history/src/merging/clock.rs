//! The offset of a driver's clock, as an interval, and the driver's events on the run's clock.
//!
//! A driver reads its clock between the moment a poll is sent and the moment its response arrives. That bounds the offset without any
//! assumption about the network (Cristian, "Probabilistic clock synchronization", 1989). The bounds of earlier polls still hold, less
//! what the clocks may have drifted since, so one fast poll among many slow ones keeps the interval narrow.
//!
//! What begins gets the earliest time at which it can have begun, and what ends the latest. So "A ended before B began" is true wherever
//! the history shows it, and the checks need not know that there were several clocks. Orders and queries, whose latency is measured, are
//! moved as a whole: their durations are those on the driver's own clock.

use std::time::Duration;

use rustc_hash::FxHashMap;

use super::merge::Placed;
use crate::annotation::{CancelPlaced, OrderPlaced};
use crate::driver::DriverLoss;
use crate::event::Event;
use crate::{Nanos, OrderKey};

/// Two clocks drift apart by at most one part in this many: NTP slews each by up to 500 ppm.
pub const DRIFT_ONE_IN: i64 = 1_000;

/// The widest interval of an offset while all drivers are near the coordinator. A member waits this long before it restarts, and a
/// compaction before it is sent, because the checks rely on the order of both in the history.
pub const UNCERTAINTY_MAX: Duration = Duration::from_millis(50);

/// The longest round trip between the coordinator and a driver. Few places on earth are further apart.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// What takes the place of [`UNCERTAINTY_MAX`] if the most distant driver has this round trip. No interval can be narrower than that.
pub fn uncertainty_max(round_trip: Duration) -> Duration {
    UNCERTAINTY_MAX + round_trip * 3 / 2
}

/// One poll.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    /// On the run's clock.
    pub sent: Nanos,
    /// What the driver's clock showed.
    pub shown: Nanos,
    /// On the run's clock.
    pub received: Nanos,
}

/// What is added to a time of a driver to get the run's time: from `least` to `most`.
#[derive(Clone, Copy, Debug)]
struct Offset {
    least: i64,
    most: i64,
    /// When that holds, on the driver's clock.
    at: Nanos,
}

impl Offset {
    fn of(probe: Probe) -> Self {
        let difference = |own: Nanos| own.cast_signed().saturating_sub_unsigned(probe.shown);
        Self { least: difference(probe.sent), most: difference(probe.received), at: probe.shown }
    }

    /// What still holds at another time of the driver.
    fn drifted(self, at: Nanos) -> Self {
        let drift = (self.at.abs_diff(at) / DRIFT_ONE_IN.unsigned_abs()).cast_signed();
        Self { least: self.least.saturating_sub(drift), most: self.most.saturating_add(drift), at }
    }

    fn width(self) -> Nanos {
        self.most.abs_diff(self.least)
    }
}

/// The clock of one driver.
#[derive(Debug)]
pub struct DriverClock {
    offset: Offset,
    /// The widest interval that an event had since [`Self::take_error`].
    widest: Nanos,
    uncertainty_max: Duration,
    /// By how much each open order was moved.
    orders: FxHashMap<OrderKey, i64>,
}

impl DriverClock {
    /// The clock as the first poll shows it.
    pub fn new(first: Probe) -> Self {
        Self { offset: Offset::of(first), widest: 0, uncertainty_max: UNCERTAINTY_MAX, orders: FxHashMap::default() }
    }

    /// Sets how uncertain the time of an event may be from now on.
    pub fn allow(&mut self, uncertainty_max: Duration) {
        self.uncertainty_max = uncertainty_max;
    }

    /// About the shortest round trip of the recent polls.
    pub fn round_trip(&self) -> Duration {
        Duration::from_nanos(self.offset.width())
    }

    /// Narrows the offset by another poll.
    ///
    /// # Errors
    /// When the poll contradicts the earlier ones.
    pub fn observe(&mut self, probe: Probe) -> Result<(), DriverLoss> {
        let known = self.offset.drifted(probe.shown);
        let measured = Offset::of(probe);
        let both = Offset { least: known.least.max(measured.least), most: known.most.min(measured.most), at: probe.shown };
        if both.least > both.most {
            return Err(DriverLoss::ClockJumped);
        }
        self.offset = both;
        Ok(())
    }

    /// The earliest time of the run at which the driver can have responded to the last poll.
    pub fn polled(&self) -> Nanos {
        self.offset.at.saturating_add_signed(self.offset.least)
    }

    /// What is added to its times, most likely.
    pub fn offset(&self) -> i64 {
        self.offset.least.midpoint(self.offset.most)
    }

    /// By how much any time since the last call may be off, in either direction.
    pub fn take_error(&mut self) -> Nanos {
        std::mem::take(&mut self.widest).max(self.offset.width()).div_ceil(2)
    }

    /// Puts the events that the last poll returned on the run's clock.
    ///
    /// # Errors
    /// When the time of one is less certain than is [allowed](Self::allow).
    pub fn place(&mut self, events: impl IntoIterator<Item = Event>) -> Result<Vec<Placed>, DriverLoss> {
        let placed = events.into_iter().map(|mut event| Placed { at: self.translate(&mut event), event }).collect();
        if self.widest > crate::nanos(self.uncertainty_max) { Err(DriverLoss::ClockUncertain) } else { Ok(placed) }
    }

    /// Returns the earliest time at which the event can have happened; 0 for one without a time.
    fn translate(&mut self, event: &mut Event) -> Nanos {
        let Some(shown) = event.time() else { return 0 };
        let offset = self.offset.drifted(shown);
        self.widest = self.widest.max(offset.width());
        let earliest = shown.saturating_add_signed(offset.least);
        let latest = shown.saturating_add_signed(offset.most);
        match event {
            Event::Invoke(invoke) => invoke.sent = earliest,
            Event::Return(returned) => returned.done = latest,
            Event::WatchOpened(opened) => opened.at = earliest,
            Event::WatchBatch(batch) => batch.at = latest,
            Event::WatchClosed(closed) => {
                closed.at = latest;
                closed.read_until = closed.read_until.saturating_add_signed(offset.drifted(closed.read_until).least);
            }
            Event::ProgressRequested(requested) => requested.at = earliest,
            Event::StreamProgress(progress) => progress.at = latest,
            Event::TokensRenewed(renewed) => renewed.at = latest,
            Event::OrderPlaced(OrderPlaced { order, due, sent, .. }) | Event::CancelPlaced(CancelPlaced { order, due, sent, .. }) => {
                shift([due, sent], offset.least);
                self.orders.insert(*order, offset.least);
            }
            Event::OrderClosed(closed) => shift([&mut closed.done], self.orders.remove(&closed.order).unwrap_or(offset.least)),
            Event::QueryClosed(query) => shift([&mut query.due, &mut query.sent, &mut query.done], offset.least),
            Event::Paused(paused) => {
                paused.from = paused.from.saturating_add_signed(offset.drifted(paused.from).least);
                paused.until = latest;
            }
            // Only the coordinator records the others.
            _ => {}
        }
        earliest
    }
}

fn shift<const COUNT: usize>(times: [&mut Nanos; COUNT], by: i64) {
    for time in times {
        *time = time.saturating_add_signed(by);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::MemberIndex;
    use crate::annotation::{OrderClosed, OrderOutcome, Purpose};
    use crate::call::{CallId, CallOutcome, Invoke, Return};
    use crate::request::Request;

    const MILLISECOND: Nanos = 1_000_000;
    const HOUR: Nanos = 3_600_000 * MILLISECOND;

    /// A request and its response, both at a time of the driver.
    fn call(at: Nanos) -> [Event; 2] {
        let id = CallId { worker: 1, sequence: 1 };
        let invoke = Invoke { id, member: MemberIndex(0), sent: at, purpose: Purpose::Lease, orders: Vec::new(), request: Request::Leases };
        let outcome = CallOutcome::Unknown { code: String::new(), message: String::new() };
        [Event::Invoke(invoke), Event::Return(Return { id, done: at, outcome, retried: false })]
    }

    /// A poll of a driver whose clock is an hour ahead, and that takes so long each way.
    fn probe(sent: Nanos, each_way: Nanos) -> Probe {
        Probe { sent, shown: sent + each_way + HOUR, received: sent + 2 * each_way }
    }

    proptest! {
        /// Whatever the drift, and however unequal the two ways of a poll are.
        #[test]
        fn a_call_is_widened_to_contain_its_true_time(
            ppm in -990_i64..=990,
            polls in prop::collection::vec((0..40 * MILLISECOND, 0..20 * MILLISECOND, 0..20 * MILLISECOND), 1..50),
        ) {
            let shown = |at: Nanos| (HOUR + at).saturating_add_signed(at.cast_signed() * ppm / 1_000_000);
            let mut clock = DriverClock::new(Probe { sent: 0, shown: shown(MILLISECOND), received: 2 * MILLISECOND });
            let mut now = 2 * MILLISECOND;
            for (pause, there, back) in polls {
                let happened = now + pause / 2;
                let sent = now + pause;
                now = sent + there + back + 4;
                clock.observe(Probe { sent, shown: shown(sent + there + 2), received: now }).unwrap();
                let placed = clock.place(call(shown(happened))).unwrap();
                let [begin, end] = [0, 1].map(|index| placed[index].event.time().unwrap());
                prop_assert!((begin..=end).contains(&happened), "{happened} is not from {begin} to {end}");
                prop_assert!(end - begin <= 2 * clock.take_error());
            }
        }
    }

    #[test]
    fn one_fast_poll_keeps_the_interval_narrow() {
        let mut clock = DriverClock::new(probe(0, 50_000));
        clock.observe(probe(100 * MILLISECOND, 20 * MILLISECOND)).unwrap();
        // Half of its round trip, and a thousandth of the time since.
        assert_eq!(clock.take_error(), 50_000 + 119_950);
        assert_eq!(clock.offset(), -HOUR.cast_signed());
    }

    #[test]
    fn an_order_keeps_its_duration_when_the_offset_changes() {
        let order = OrderKey { buyer: 1, sequence: 1 };
        let sent = HOUR + 30 * MILLISECOND;
        let placed = OrderPlaced { order, user: "ann".into(), event: "e".into(), items: Vec::new(), due: sent, sent };
        let closed = OrderClosed { order, done: sent + 777, outcome: OrderOutcome::SoldOut, paid_cents: 0, attempts: 1, seats: Vec::new() };
        let mut clock = DriverClock::new(probe(20 * MILLISECOND, 10 * MILLISECOND));
        let begin = clock.place([Event::OrderPlaced(placed)]).unwrap()[0].event.time().unwrap();
        clock.observe(probe(50 * MILLISECOND, 1_000)).unwrap();
        let end = clock.place([Event::OrderClosed(closed)]).unwrap()[0].event.time().unwrap();
        assert_eq!(end - begin, 777);
    }

    #[test]
    fn a_clock_that_jumps_or_cannot_be_measured_is_not_trusted() {
        let mut clock = DriverClock::new(probe(0, MILLISECOND));
        let honest = probe(20 * MILLISECOND, MILLISECOND);
        assert_eq!(clock.observe(Probe { shown: honest.shown - 5 * MILLISECOND, ..honest }), Err(DriverLoss::ClockJumped));
        let mut distant = DriverClock::new(probe(0, 30 * MILLISECOND));
        assert_eq!(distant.place(call(HOUR + 30 * MILLISECOND)).unwrap_err(), DriverLoss::ClockUncertain);
        distant.allow(uncertainty_max(distant.round_trip()));
        assert!(distant.place(call(HOUR + 60 * MILLISECOND)).is_ok());
    }
}
