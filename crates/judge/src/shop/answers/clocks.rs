//! By how much the drivers' clocks can disagree about which of two events came first.

use std::collections::BTreeMap;

use ticketcd_history::driver::{DriverIndex, DriverSample};
use ticketcd_history::merging::clock::{DRIFT_ONE_IN, ROUND_TRIP_MAX, uncertainty_max};
use ticketcd_history::{Nanos, nanos};

pub(super) struct Clocks {
    drivers: usize,
    /// Up to when each driver's error is known.
    sampled_until: BTreeMap<DriverIndex, Nanos>,
    error_max: Nanos,
    longest_order: Nanos,
}

impl Clocks {
    pub(super) fn new(drivers: usize) -> Self {
        Self { drivers, sampled_until: BTreeMap::new(), error_max: 0, longest_order: 0 }
    }

    /// Only on one clock is it certain which orders were sent before a response.
    pub(super) fn are_one(&self) -> bool {
        self.drivers == 0
    }

    pub(super) fn note_sample(&mut self, sample: &DriverSample) {
        self.sampled_until.insert(sample.driver, sample.at);
        self.error_max = self.error_max.max(sample.error);
    }

    pub(super) fn note_order(&mut self, took: Nanos) {
        self.longest_order = self.longest_order.max(took);
    }

    /// The most that any run allows. The factor allows for the drift during an order.
    pub(super) fn margin_max(&self) -> Nanos {
        if self.are_one() { 0 } else { 2 * nanos(uncertainty_max(ROUND_TRIP_MAX)) }
    }

    /// The latest recorded time of a cancellation that may really have been sent before a response with this time.
    ///
    /// An order's times are the earliest possible ones, by the offset that its driver's clock had when it was placed. The response may thus
    /// have come later by the whole width of that offset, and by the drift since then.
    pub(super) fn latest_before(&self, response: Nanos) -> Nanos {
        let is_measured = self.sampled_until.values().filter(|until| **until >= response).count() == self.drivers;
        let drift = 2 * (self.longest_order / DRIFT_ONE_IN.unsigned_abs());
        let measured = self.error_max.saturating_mul(2).saturating_add(drift);
        response.saturating_add(if is_measured { measured.min(self.margin_max()) } else { self.margin_max() })
    }
}
