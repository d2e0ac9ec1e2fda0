//! Ends the load of a sale that is to sell out, but has stopped making progress although no fault is active or due.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::gate::SaleGate;
use ticketcd_client::record::Reader;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, LoadStopped, Phase, PhaseBegan};
use ticketcd_history::{Nanos, nanos};
use ticketcd_report::numbers::{count, seconds};
use tokio_util::sync::CancellationToken;

use super::headroom::Shortened;
use super::plan::RecordingPart;
use super::resources::Resources;

/// Longer than an election, and than etcd keeps a request before it gives up.
const PATIENCE_MIN: Duration = Duration::from_secs(10);
/// Requests that a fault left hanging need a timeout or two before their buyers can try again.
const PATIENCE_IN_TIMEOUTS: u32 = 4;
/// Buyers choose a ticket type at random, so they need many tries to find the last one that has tickets.
const TRIES_PER_TICKET_TYPE: u64 = 50;

pub(super) struct StallStop {
    detector: Detector,
    gate: Arc<SaleGate>,
    shortened: Shortened,
    stop: CancellationToken,
}

/// Decides from the events and the number of tickets sold.
#[derive(Default)]
struct Detector {
    patience: Nanos,
    tries_min: u64,
    /// When the last fault that waits for the clock is due, from the start of the measurement window.
    last_due: Nanos,
    /// The faults that were injected and not yet recovered from.
    active: BTreeSet<u32>,
    /// Since when nothing has happened that could move the sale. `None` outside the measurement window.
    quiet_since: Option<Nanos>,
    /// The orders and the purchase transactions that began since then.
    tries: u64,
    sold_max: u64,
}

impl StallStop {
    /// `None` unless ticketcd's own buyers are to sell everything. A program or a class may take its time.
    pub(super) fn new(plan: RecordingPart<'_>, resources: &Resources, stop: CancellationToken) -> Option<Self> {
        let load = &plan.scenario.load;
        let dataset = &plan.scenario.dataset;
        let faults = &plan.faults.faults;
        let gate = resources.gate.clone().filter(|_| load.ends_sold_out && plan.has_own_buyers)?;
        // A reservation or a lock may keep the last tickets for as long as its settings say.
        let of_strategy = load.strategy.settings().values().filter_map(|value| value.as_str()?.parse::<Span>().ok()).max();
        let before_next_fault = faults.iter().filter_map(|fault| Some(fault.follows?.after)).max();
        let patience = PATIENCE_MIN.mul_f64(plan.time_factor).max(load.timeout.0 * PATIENCE_IN_TIMEOUTS)
            + of_strategy.unwrap_or_default().0
            + before_next_fault.unwrap_or_default();
        let generated_types = u64::from(dataset.events) * u64::from(dataset.ticket_types);
        let ticket_types = dataset.listing().map_or(generated_types, |listing| listing.ticket_types().count() as u64);
        // Random faults go on for as long as the load may, so only the first ones are worth waiting for.
        let required = &faults[..faults.len() - plan.faults.late - plan.faults.accompanying];
        let last_due = required.iter().filter(|fault| fault.follows.is_none()).map(|fault| nanos(fault.due)).max().unwrap_or(0);
        let detector =
            Detector { patience: nanos(patience), tries_min: ticket_types * TRIES_PER_TICKET_TYPE, last_due, ..Detector::default() };
        Some(Self { detector, gate, shortened: resources.shortened.clone(), stop })
    }
}

impl Detector {
    /// Returns how long the sale has stalled, if that is too long. It looks at `sold` once a second, with each sample of the load.
    fn observe(&mut self, event: &Event, sold: impl FnOnce() -> u64) -> Option<Nanos> {
        match event {
            Event::Phase(PhaseBegan { phase: Phase::Measurement, at }) => self.quiet_since = Some(at.saturating_add(self.last_due)),
            Event::Phase(PhaseBegan { phase: Phase::LoadOver, .. }) => self.quiet_since = None,
            Event::Fault(FaultEvent { fault, stage: FaultStage::Injected { .. }, .. }) => drop(self.active.insert(*fault)),
            Event::Fault(FaultEvent { fault, at, stage: FaultStage::Healed { .. } | FaultStage::NotRecovered { .. } }) => {
                self.active.remove(fault);
                self.start_over(*at);
            }
            Event::OrderPlaced(_) => self.tries += 1,
            Event::Invoke(invoke) if !invoke.orders.is_empty() => self.tries += 1,
            Event::Load(sample) => {
                let sold = sold();
                if sold > self.sold_max {
                    self.sold_max = sold;
                    self.start_over(sample.at);
                }
                let waited = sample.at.checked_sub(self.quiet_since?)?;
                return (self.active.is_empty() && waited >= self.patience && self.tries >= self.tries_min).then_some(waited);
            }
            _ => {}
        }
        None
    }

    fn start_over(&mut self, at: Nanos) {
        (self.quiet_since, self.tries) = (self.quiet_since.map(|since| since.max(at)), 0);
    }
}

impl Reader for StallStop {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        if let Some(waited) = self.detector.observe(event, || self.gate.sold()).filter(|_| !self.stop.is_cancelled()) {
            let (sold, time) = (count(self.detector.sold_max), seconds(ticketcd_history::seconds(waited)));
            note(
                Screen::of_stderr()
                    .message(&format!("\nStopping the load, because the sale has not got beyond {sold} tickets for {time}.")),
            );
            self.shortened.stop_load(LoadStopped::Stalled { waited }, &self.stop);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::LoadSample;

    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    /// The second at which a load of 100 s is stopped. It sells a ticket a second until `sells_until`, and has a fault during `fault`.
    fn stopped_at(sells_until: u64, fault: std::ops::Range<u64>, tries_per_second: u64) -> Option<u64> {
        let mut detector = Detector { patience: 10 * SECOND, tries_min: 50, last_due: fault.start * SECOND, ..Detector::default() };
        detector.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 }), || 0);
        (1..=100).find(|second| {
            let at = second * SECOND;
            let injected =
                (*second == fault.start).then(|| FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None });
            let healed = (*second == fault.end).then(|| FaultStage::Healed { actions: Vec::new(), recovered_after: 0 });
            for stage in injected.into_iter().chain(healed) {
                detector.observe(&Event::Fault(FaultEvent { fault: 0, at, stage }), || 0);
            }
            detector.tries += tries_per_second;
            detector.observe(&Event::Load(LoadSample { at, ..LoadSample::default() }), || sells_until.min(*second)).is_some()
        })
    }

    #[test]
    fn a_sale_is_stopped_only_when_it_has_not_moved_since_its_last_fault() {
        assert_eq!(stopped_at(100, 2..4, 100), None);
        assert_eq!(stopped_at(20, 2..4, 100), Some(30));
        assert_eq!(stopped_at(5, 5..60, 100), Some(70), "a long outage is the fault's doing");
        assert_eq!(stopped_at(5, 40..41, 100), Some(51), "the fault is still to come");
    }

    #[test]
    fn buyers_who_rarely_order_get_their_tries() {
        assert_eq!(stopped_at(20, 2..4, 1), Some(70));
    }
}
