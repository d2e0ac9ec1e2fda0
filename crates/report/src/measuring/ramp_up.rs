//! Which successes count in the rate of a window.
//!
//! The load begins with nothing in flight, so for one response time nothing can succeed. A cluster that keeps up makes good that loss just
//! after the window. An operation that ends there counts if it was about as fast as the first operations, which met no queue. Behind a
//! cluster that does not keep up, the last operations are much slower than the first ones, and so they don't count.

use ticketcd_history::Nanos;

use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::spool::Spool;
use crate::measuring::windows::{RampUp, Window};

/// An operation may be slower than the first ones by one part in this many. Otherwise a little jitter at the end of the window would
/// exclude everything that is in flight.
const JITTER_ONE_IN: u64 = 4;

/// None if nothing succeeded, or if the clients could not start all operations at the end: then their number limited the queue.
pub(crate) fn measure(samples: &Spool<Sample>, window: &Window) -> Option<RampUp> {
    let is_served = |sample: &Sample| sample.is_load() && window.contains(sample.due) && sample.outcome == Outcome::Succeeded;
    let first_success = samples.first_end(window.from, is_served).filter(|done| window.contains(*done))?;
    let response_us = samples.due(window.from..first_success).filter(is_served).map(|sample| sample.response_us).max()?;
    let response_us = response_us + response_us / JITTER_ONE_IN;
    let end = window.until.saturating_sub(response_us.saturating_mul(1_000)).max(window.from);
    samples.due(end..window.until).all(|sample| sample.outcome != Outcome::Shed).then_some(RampUp { first_success, response_us })
}

/// The moment of a window at which an operation counts as a success, if it does. One that ended after the window counts at its start,
/// where it takes the place of an operation that would have been in flight.
pub(crate) fn counted_at(sample: &Sample, window: &Window) -> Option<Nanos> {
    let done = sample.outcome.is_success().then(|| sample.done())?;
    if window.contains(done) {
        return Some(done);
    }
    let ramp_up = window.ramp_up.filter(|ramp_up| window.contains(sample.due) && sample.response_us <= ramp_up.response_us)?;
    Some(done.saturating_sub(window.until - window.from).max(ramp_up.first_success)).filter(|at| window.contains(*at))
}

/// Like [`counted_at`], but without what a rate leaves out: sold-out responses, and the load after a sell-out.
pub(crate) fn rated_at(sample: &Sample, window: &Window) -> Option<Nanos> {
    if sample.is_refusal() || sample.is_load() && window.is_sold_out(sample.done()) {
        return None;
    }
    counted_at(sample, window)
}
