//! The accumulator behind most figures. It sees every event of a run, and passes each one to the observers that measure the load.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::fate::WAIT_BOUND;
use ticketcd_base::settings::metric::{Clock, Timed};
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::driver::{DriverIndex, DriverInfo};
use ticketcd_history::event::{Event, LoadSample, LoadStopped, Phase};
use ticketcd_history::impact::Impact;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::releases::MemberReleases;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_judge::core::verdict::TicketSales;
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;

use crate::measuring::attempts::Attempts;
use crate::measuring::bottleneck::Pressure;
use crate::measuring::calls::{CallStep, OpenCalls};
use crate::measuring::concurrency::{Concurrency, ConcurrencyCurve};
use crate::measuring::connections::Connections;
use crate::measuring::coverage::Reliance;
use crate::measuring::deletions::DeletionsResult;
use crate::measuring::delivery::Deliveries;
use crate::measuring::downtime::Downtime;
use crate::measuring::emergency_stop::Breach;
use crate::measuring::environment_failures::EnvironmentFailures;
use crate::measuring::failure_causes::{FailedAttempt, FailedOperations, FailureCause};
use crate::measuring::failure_tally::{FailureLog, FailureTally};
use crate::measuring::failures::{FailedOperation, FailedRequest, RequestErrors};
use crate::measuring::fates::FateTable;
use crate::measuring::latency::{per_second, succeeded_in};
use crate::measuring::operations::{EndedOperation, LostDriver, Operations, Outcome, OutcomeCounts, Sample};
use crate::measuring::outages::Outages;
use crate::measuring::ramp_up;
use crate::measuring::ranked::Ranked;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::resends::Resends;
use crate::measuring::resources::Samples;
use crate::measuring::sale::{self, SaleResult};
use crate::measuring::spool::Spool;
use crate::measuring::traffic::{Origin, Traffic};
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Timeline, Window};

pub use crate::measuring::load_result::{
    FairnessResult, LatenessCause, LoadModel, LoadResult, RejectedOrders, StartLateness, WarmUpResult,
};

/// Gathers counts from the event stream.
#[derive(Default)]
pub struct Statistics {
    /// When things happened.
    pub timeline: Timeline,
    /// Every operation that was due in the measurement window, housekeeping included.
    pub(crate) samples: Spool<Sample>,
    /// The members that those operations belong to.
    pub(crate) serving_members: BTreeSet<MemberIndex>,
    /// When orders were sold. Ascending once all events are observed.
    pub(crate) sales: Spool<(Nanos, ())>,
    /// The totals, once all events are observed. They take a pass over the operations.
    totals: Option<LoadResult>,
    /// What became of the fans or the orders, once all events are observed.
    pub(crate) fates: Option<FateTable>,
    /// The scenario's `load.wait_bound`, if it sets one.
    pub(crate) wait_bound: Option<Duration>,
    /// Whether ticketcd may have held purchases back for its faults, so that the load's timings would describe ticketcd.
    pub(crate) is_staged: bool,
    /// Which buyers each driver had.
    pub(crate) drivers: Vec<DriverInfo>,
    /// Whether the load is open-loop or closed-loop, if the scenario can be read.
    pub model: Option<LoadModel>,
    traffic: Traffic,
    pub(crate) calls: OpenCalls,
    pub(crate) reliance: Reliance,
    operations: Operations,
    /// The outcomes of the samples that are load.
    counts: OutcomeCounts,
    outcomes: LoadResult,
    errors: RequestErrors,
    pub(crate) failed_operations: FailedOperations,
    pub(crate) outages: Outages,
    pub(crate) concurrency: Concurrency,
    /// What was in flight over time, once all events are observed.
    pub(crate) in_flight: ConcurrencyCurve,
    /// When ticket types sold out, once all events are observed. Ascending.
    sold_out_at: Vec<Nanos>,
    /// Failures of the environment, such as a full database, that kept the load from running.
    pub(crate) environment_failures: EnvironmentFailures,

    /// Of the failed operations, those that may have been executed.
    unknown_operations: u64,
    rejected_by: BTreeMap<RejectionCause, u64>,
    /// Orders sold to each buyer who placed one.
    orders_sold: FxHashMap<u32, u64>,
    /// How long writes took to reach watches.
    pub(crate) deliveries: Deliveries,
    pub(crate) connections: Connections,
    attempts: Attempts,
    deletions: DeletionsResult,
    resends: Resends,
    /// The load generator's own counts, recorded about once a second.
    pub(crate) load: Spool<LoadSample>,
    pub releases: MemberReleases,
    /// The resource usage of the members and of this machine.
    pub resources: Samples,
    /// How long the steps of an upgrade took members down.
    pub(crate) downtime: Downtime,
    /// The result of the search for the highest rate, once the latencies are known.
    pub(crate) capacity: Option<CapacityResult>,
    /// How late leases expired, according to the check `leases`.
    pub(crate) lease_expiry: Option<LeaseExpiry>,
    /// The reasons that the run itself recorded for being invalid.
    pub invalid: Vec<InvalidReason>,
    /// How many keys the workload `kv` wrote per second, once the latencies are known.
    pub(crate) keys_per_second: Option<f64>,
    /// How many tokens clients had to renew.
    pub tokens_renewed: u64,
    /// Whether the run was interrupted by Ctrl-C.
    pub interrupted: bool,
    /// Why the program stopped the load, if it did.
    pub stopped: Option<LoadStopped>,
    /// The objective with `abort` that was missed while the load ran, if one was.
    pub(crate) breach: Option<Breach>,
    /// What the run did to an existing cluster.
    pub impact: Option<Impact>,
    /// Whether the record has its last event.
    pub ended: bool,
}

/// What an open-loop load offered in a part of its time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Offer {
    pub offered: u64,
    pub shed: u64,
    seconds: f64,
}

impl Offer {
    /// The rate at which operations were sent in that same time.
    pub(crate) fn sent_per_second(self) -> f64 {
        per_second(self.offered.saturating_sub(self.shed), self.seconds)
    }
}

impl Statistics {
    pub fn observe(&mut self, event: &Event) {
        self.observe_and_pair(event);
    }

    /// Like [`Self::observe`], but returns what the event means for its call, so that further observers need not pair calls again.
    pub(crate) fn observe_and_pair<'event>(&mut self, event: &'event Event) -> Option<CallStep<'event>> {
        let class = self.traffic.classify(event);
        let step = self.calls.pair(event, class);
        self.timeline.observe(event);
        self.reliance.observe(event, class, step.as_ref());
        self.resources.observe(event);
        self.downtime.observe(event);
        self.outages.observe(event, step.as_ref(), &self.timeline);
        self.concurrency.observe(event, step.as_ref());
        self.attempts.observe(event, step.as_ref());
        self.deletions.observe(step.as_ref());
        if let Some(step) = &step {
            self.resends.observe(step);
        }
        self.deliveries.observe(event, class);
        self.connections.observe(event);
        self.environment_failures.observe(event, &self.timeline);
        match &step {
            Some(CallStep::Returned { call, returned }) if call.class.origin == Origin::Background => {
                self.outcomes.background.get_or_insert_default().count(returned);
            }
            _ => self.count_errors(event),
        }
        self.count_operations(event);
        self.note_run_event(event);
        step
    }

    fn count_errors(&mut self, event: &Event) {
        if let Some(request) = FailedRequest::of(event)
            && self.timeline.began(Phase::Measurement).is_some()
            && self.timeline.began(Phase::Drain).is_none()
        {
            self.errors.count_request(&request);
        }
        self.errors.count_answer(event);
    }

    fn count_operations(&mut self, event: &Event) {
        if let Some(ended) = self.operations.observe(event) {
            if let Event::OrderClosed(closed) = event {
                self.count_closed(&ended, closed);
            }
            if ended.is_counted {
                self.count_ended(ended);
            }
        }
        match event {
            Event::OrderPlaced(placed) if self.operations.counts(placed.due) => {
                self.orders_sold.entry(placed.order.buyer).or_default();
            }
            Event::Load(sample) if self.timeline.began(Phase::Measurement).is_some() => {
                self.load.push(LoadSample { shed_operations: Vec::new(), ..*sample });
                self.operations.take_shed().into_iter().for_each(|shed| self.add_sample(shed));
            }
            Event::RateStep(_) => {
                let step = self.timeline.step_windows().last();
                self.note_ramp_up(step);
            }
            _ => {}
        }
    }

    /// Notes the events that describe the run as a whole.
    fn note_run_event(&mut self, event: &Event) {
        match event {
            Event::Sample(sample) => self.releases.observe(sample),
            Event::Calibrated(calibrated) => self.outcomes.calibrated_per_second = Some(calibrated.millihertz as f64 / 1000.0),
            Event::Invalid(invalid) => self.invalid.push(invalid.reason.clone()),
            Event::TokensRenewed(renewed) => self.tokens_renewed += u64::from(renewed.tokens),
            Event::Impact(impact) => self.impact = Some(Impact::clone(impact)),
            Event::Ended(ended) => {
                self.ended = true;
                self.interrupted = ended.interrupted;
                self.stopped.clone_from(&ended.stopped);
            }
            _ => {}
        }
    }

    /// Call this after the last event. `tickets` comes from the checks, if the run was a sale.
    pub(crate) fn finish(&mut self, tickets: Option<&TicketSales>) {
        self.outcomes.script_copies = self.concurrency.script_copies;
        self.in_flight = std::mem::take(&mut self.concurrency).curve();
        self.sold_out_at = tickets.map(|tickets| tickets.sold_out_at.clone()).unwrap_or_default();
        let buyers =
            |driver: DriverIndex| self.drivers.get(usize::from(driver.position)).map(|info| info.buyers.clone()).unwrap_or_default();
        let lost =
            self.resources.drivers.last_reports().map(|(driver, last_report)| LostDriver { driver, buyers: buyers(driver), last_report });
        self.operations.lost = lost.collect();
        for sample in self.operations.take_remaining(&self.samples, self.timeline.last) {
            // An order that was placed but never closed is unknown.
            if sample.purpose == Purpose::Purchase && sample.outcome == Outcome::Unfinished {
                self.outcomes.unknown += 1;
                self.outcomes.order_outcomes.get_or_insert_default().unfinished += 1;
            }
            self.add_sample(sample);
        }
        if self.model == Some(LoadModel::OpenLoop) {
            self.note_ramp_up(self.timeline.load());
        }
        self.sales = self.sales.sorted().collect();
        self.timeline.sold_out = self.sold_out(tickets);
        self.totals = Some(self.load());
        if self.outcomes.orders() > 0 {
            self.fates = FateTable::of_orders(self.samples.iter(), self.wait_bound());
        }
    }

    pub(crate) fn wait_bound(&self) -> Duration {
        self.wait_bound.unwrap_or(WAIT_BOUND)
    }

    /// Until when the record would show the end of this buyer's order.
    pub(crate) fn known_until(&self, buyer: u32) -> Nanos {
        let lost = self.operations.lost.iter().find(|lost| lost.buyers.contains(&buyer));
        lost.map_or(self.timeline.last, |lost| lost.last_report)
    }

    /// From when the load went on with nothing left to sell, if it did.
    fn sold_out(&self, tickets: Option<&TicketSales>) -> Option<Nanos> {
        // A search judges each step while it runs, and has its own rule for refusals. Nobody knows when an accepted order was sold.
        if !self.timeline.steps.is_empty() || self.outcomes.accepted() > 0 {
            return None;
        }
        let load = self.timeline.load()?;
        let (last_confirmation, ()) = self.sales.iter().next_back()?;
        sale::sold_out(&self.samples, last_confirmation, tickets).filter(|at| load.contains(*at))
    }

    /// Measures how long an open-loop load took to reach its rate in a window. All operations of the window must have ended.
    fn note_ramp_up(&mut self, window: Option<Window>) {
        let Some(window) = window else { return };
        // After a stall, the first operations show how long that lasted, and not how long an operation takes.
        let was_stalled = |until| self.timeline.active(window.from, until).any(|(_, fault)| !fault.only_slows());
        let ramp_up = ramp_up::measure(&self.samples, &window).filter(|ramp_up| !was_stalled(ramp_up.first_success));
        self.timeline.ramp_ups.extend(ramp_up.map(|ramp_up| (window.from, ramp_up)));
    }

    /// How many ticket types sold out between two moments.
    pub(crate) fn types_sold_out(&self, from: Nanos, until: Nanos) -> u64 {
        let before = |moment: Nanos| self.sold_out_at.partition_point(|at| *at < moment);
        before(until).saturating_sub(before(from)) as u64
    }

    /// Counts an order or a cancellation by its outcome.
    fn count_closed(&mut self, ended: &EndedOperation, closed: &OrderClosed) {
        let is_order = ended.sample.purpose == Purpose::Purchase;
        let is_done = u64::from(matches!(closed.outcome, OrderOutcome::Sold { .. }));
        match (ended.is_counted, is_order) {
            (true, true) => self.count_order(closed, &ended.sample),
            (true, false) => self.outcomes.cancelled += is_done,
            (false, true) if self.operations.is_last_call(ended.sample.due) => self.outcomes.sold_in_last_call += is_done,
            (false, true) => self.outcomes.warm_up.sold += is_done,
            (false, false) => self.outcomes.warm_up.cancelled += is_done,
        }
    }

    fn count_order(&mut self, closed: &OrderClosed, sample: &Sample) {
        if let Some(result) = sample.order {
            self.outcomes.order_outcomes.get_or_insert_default().count(result);
        }
        match &closed.outcome {
            OrderOutcome::Sold { .. } => {
                *self.orders_sold.entry(closed.order.buyer).or_default() += 1;
                self.outcomes.sold += 1;
            }
            OrderOutcome::SoldOut => self.outcomes.sold_out += 1,
            OrderOutcome::Rejected { cause, .. } => {
                *self.rejected_by.entry(*cause).or_default() += 1;
                self.outcomes.rejected += 1;
            }
            OrderOutcome::Conflict => self.outcomes.conflict += 1,
            OrderOutcome::Unknown => self.outcomes.unknown += 1,
            OrderOutcome::Accepted => {}
        }
    }

    /// Counts an operation of the measurement window that has ended.
    fn count_ended(&mut self, EndedOperation { sample, failed, .. }: EndedOperation) {
        self.add_sample(sample);
        self.environment_failures.note_operation(
            sample.purpose,
            sample.due,
            sample.done(),
            failed.as_ref().and_then(|failed| failed.error.as_deref()),
            &self.timeline,
        );
        if let Some(failed) = failed
            && sample.is_load()
        {
            self.count_failure(&sample, &failed);
        }
    }

    fn count_failure(&mut self, sample: &Sample, failed: &FailedOperation) {
        self.outcomes.failed += u64::from(!matches!(sample.purpose, Purpose::Purchase | Purpose::Cancel));
        self.unknown_operations += u64::from(failed.failure.is_unknown());
        let error = failed.error.as_deref();
        let cause = error.map_or(FailureCause::Timeout, FailureCause::of_text);
        let attempt = failed.attempt.unwrap_or(FailedAttempt { member: None, cause, sent: sample.due, done: sample.done() });
        self.failed_operations.add(attempt, error.unwrap_or_default(), [sample.due, sample.done()], sample.order.is_some());
        if let Some(error) = error {
            self.errors.count_operation(error);
        }
    }

    fn add_sample(&mut self, sample: Sample) {
        if sample.is_load() {
            self.counts.add(sample.outcome);
        }
        self.serving_members.extend(sample.member);
        if sample.sold {
            self.sales.push((sample.done(), ()));
        }
        self.samples.push(sample);
    }

    /// Tests an operation by its due and end times. It passes if no fault was active, or had just been healed, in any of its seconds.
    fn is_undisturbed(&self) -> impl FnMut(Nanos, Nanos) -> bool {
        let origin = self.timeline.origin();
        let second_of = move |at: Nanos| origin + at.saturating_sub(origin) / SECOND * SECOND;
        // Most operations have the same seconds as the one before.
        let mut last_seconds = None;
        let mut is_disturbed = false;
        move |due, done| {
            let (from, until) = (second_of(due), second_of(done).saturating_add(SECOND));
            if last_seconds.replace((from, until)) != Some((from, until)) {
                is_disturbed = self.timeline.disturbed(from, until, FOLLOW_ON_TIME);
            }
            !is_disturbed
        }
    }

    /// Leaves out the operations that a fault may have disturbed.
    pub(crate) fn away_from_faults(&self, samples: impl Iterator<Item = Sample>) -> impl Iterator<Item = Sample> {
        let mut is_undisturbed = self.is_undisturbed();
        samples.filter(move |sample| is_undisturbed(sample.due, sample.done()))
    }

    /// What became of the operations that no fault disturbed.
    pub fn undisturbed(&self) -> FailureTally {
        FailureTally::of(self.samples.iter(), &self.failure_log(), self.is_undisturbed())
    }

    /// For each fault, the operations that were shed in its time. One that met several faults counts for the latest.
    pub(crate) fn shed_by_fault(&self) -> Vec<u64> {
        let mut shed = vec![0; self.timeline.faults.len()];
        // This spares a healthy run a pass over its operations.
        if shed.is_empty() || self.counts.shed == 0 {
            return shed;
        }
        for sample in self.samples.iter().filter(|sample| sample.is_load() && sample.outcome == Outcome::Shed) {
            let near = self.timeline.active(sample.due.saturating_sub(FOLLOW_ON_TIME), sample.due);
            if let Some((index, _)) = near.max_by_key(|(_, fault)| fault.from) {
                shed[index] += 1;
            }
        }
        shed
    }

    fn failure_log(&self) -> FailureLog<'_> {
        FailureLog { failed: &self.failed_operations, errors: &self.errors, timeline: &self.timeline }
    }

    /// The totals of the measurement window.
    pub fn load(&self) -> LoadResult {
        if let Some(totals) = &self.totals {
            return totals.clone();
        }
        let window = self.timeline.load();
        let (succeeded, sold) = window.as_ref().map_or((0, 0), |window| succeeded_in(&self.samples, window));
        let rate = |operations: u64| window.as_ref().map_or(0.0, |window| per_second(operations, window.until_sold_out().seconds()));
        let sale = match &window {
            Some(window) if window.sold_out.is_some() || self.outcomes.sold_out > 0 => Some(SaleResult::of(&self.samples, window)),
            _ => None,
        };
        // An older record yields a limited number of timed shed operations, but all of them are counted.
        let shed = self.load.iter().fold(0_u64, |shed, sample| shed.saturating_add(sample.shed)).max(self.counts.shed);
        let counts = OutcomeCounts { shed, ..self.counts };
        let of_shares = sale.map_or(counts, |sale| sale.counts.outcomes);
        let rejected_by = self.rejected_by.iter().map(|(cause, orders)| RejectedOrders { cause: *cause, orders: *orders });
        LoadResult {
            rejected_by: rejected_by.sorted_by_key(|rejected| Reverse(rejected.orders)).collect(),
            began_seconds: self.timeline.origin() as f64 / 1e9,
            model: self.model,
            offered: counts.due(),
            outcomes: counts,
            achieved: counts.ended(),
            shed,
            succeeded_late: counts.succeeded.saturating_sub(succeeded),
            sold_late: self.outcomes.sold.saturating_sub(sold),
            purchases_per_second: rate(sold),
            operations_per_second: rate(sale.map_or(succeeded, |sale| sale.counts.succeeded_in_time)),
            sale,
            failed_operations: counts.failed(),
            failed_share: (of_shares.ended() > 0).then(|| of_shares.failed() as f64 / of_shares.ended() as f64),
            unknown_operations: self.unknown_operations,
            attempts: self.attempts.result(),
            deletions: (self.deletions.all > 0).then_some(self.deletions),
            resent_transactions: self.resends.count,
            errors: self.errors.most_frequent(),
            failures: self.failed_operations.groups(&self.timeline),
            failure_tally: FailureTally::of(self.samples.iter().filter(|sample| !sample.is_refusal()), &self.failure_log(), |due, _| {
                window.as_ref().filter(|_| sale.is_some()).is_none_or(|window| window.due().contains(&due) && !window.is_sold_out(due))
            }),
            recorder_wait_seconds: self.load.iter().map(|sample| sample.recorder_wait).sum::<u64>() as f64 / 1e9,
            seconds: window.as_ref().map_or(0.0, |window| window.seconds()),
            fairness: FairnessResult::of(&self.orders_sold),
            ..self.outcomes.clone()
        }
    }

    /// Whether ticketcd held operations back to spare an existing cluster.
    pub(crate) fn was_slowed(&self) -> bool {
        self.impact.as_ref().is_some_and(|impact| impact.held_back.total() > 0)
    }

    /// The members to which the load sent nothing in a window. None of them if it is not known where it went, as behind a web shop.
    pub(crate) fn unused_members(&self, window: &Window) -> Vec<String> {
        let used: BTreeSet<_> = self.samples.due(window.due()).filter(Sample::is_load).filter_map(|sample| sample.member).collect();
        self.resources.members().filter(|member| !used.is_empty() && !used.contains(member)).map(MemberIndex::name).collect()
    }

    /// How hard the load pressed the cluster in a part of its time. What does not change with time comes from `whole`.
    pub(crate) fn pressure_in(&self, window: &Window, operation: Option<Timed>, whole: Pressure) -> Pressure {
        let of_operation = self.samples.due(window.due()).filter(|sample| operation.is_some_and(|operation| sample.is_of(operation)));
        let service_us: Ranked = of_operation.filter_map(|sample| sample.microseconds(Clock::Service)).collect();
        let reports = || self.load.iter().filter(|sample| window.contains(sample.at));
        let recorder_wait = ticketcd_history::seconds(reports().map(|sample| sample.recorder_wait).sum());
        let waited_seconds: f64 = reports().map(|sample| f64::from(sample.in_flight)).sum();
        Pressure {
            queued_and_requests: self.in_flight.typical_queue(window),
            recorder_wait_share: if waited_seconds > 0.0 { recorder_wait / waited_seconds } else { 0.0 },
            attempts_lost_share: self.attempts_lost_share_in(window),
            purchase_ms: service_us.median().map(|microseconds| microseconds as f64 / 1e3),
            unused_members: self.unused_members(window),
            ..whole
        }
    }

    pub(crate) fn attempts_lost_share_in(&self, window: &Window) -> f64 {
        self.attempts.lost_share_in(window)
    }

    /// How late operations began.
    pub fn start_lateness(&self) -> Option<StartLateness> {
        StartLateness::of(&self.samples, self.load.iter().map(|sample| sample.waited_for_buyer).sum())
    }

    /// Share of the compare-and-swap transactions that were lost to other clients.
    pub fn attempts_lost_share(&self) -> f64 {
        self.attempts.result().map_or(0.0, |attempts| attempts.failed_compares as f64 / attempts.all() as f64)
    }

    /// The median number of operations in flight, from one sample per second. Unlike a mean, it hardly changes if a fault stalls the load
    /// for a while.
    pub fn in_flight_median(&self) -> Option<u32> {
        // Samples from after the load would count idle clients. The sample of the load's last second arrives a moment after its end.
        let until = self.timeline.load()?.until.saturating_add(SECOND / 10);
        // The last sample is taken when all operations have ended.
        let samples = self.load.iter().dropping_back(1).filter(|sample| sample.at <= until);
        let in_flight: Ranked = samples.map(|sample| sample.in_flight.into()).collect();
        in_flight.median()?.try_into().ok()
    }

    /// The load that was offered while no fault was in force or had just been healed.
    pub fn undisturbed_offer(&self) -> Offer {
        let since = std::iter::once(self.timeline.origin()).chain(self.load.iter().map(|sample| sample.at));
        let end = self.timeline.load().map_or(Nanos::MAX, |load| load.until);
        let mut offer = Offer::default();
        for (sample, from) in
            self.load.iter().zip(since).filter(|(sample, from)| !self.timeline.disturbed(*from, sample.at, FOLLOW_ON_TIME))
        {
            offer.offered += sample.offered;
            offer.shed += sample.shed;
            offer.seconds += ticketcd_history::seconds(sample.at.min(end).saturating_sub(from));
        }
        offer
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::PhaseBegan;

    use super::*;

    #[test]
    fn the_typical_number_in_flight_leaves_out_the_wait_for_the_last_operations() {
        let mut statistics = Statistics::default();
        for (phase, at) in [(Phase::Measurement, 0), (Phase::LoadOver, 2 * SECOND)] {
            statistics.observe(&Event::Phase(PhaseBegan { phase, at }));
        }
        for (second, in_flight) in (1..).zip([200, 200, 40, 20, 10, 0]) {
            statistics.observe(&Event::Load(LoadSample { at: second * SECOND + 1_000, in_flight, ..LoadSample::default() }));
        }
        assert_eq!(statistics.in_flight_median(), Some(200));
    }
}
