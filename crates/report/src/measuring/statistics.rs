//! Counts of what happened, gathered from the event stream.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::types::Pinning;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::driver::{DriverIndex, DriverInfo};
use ticketcd_history::event::{Event, LoadSample, LoadStopped, Phase};
use ticketcd_history::impact::Impact;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::releases::MemberReleases;
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::attempts::{Attempts, AttemptsResult};
use crate::measuring::calls::{CallStep, OpenCalls};
use crate::measuring::concurrency::{Concurrency, ConcurrencyCurve};
use crate::measuring::connections::{Connections, ConnectionsResult};
use crate::measuring::coverage::Reliance;
use crate::measuring::delivery::Deliveries;
use crate::measuring::downtime::Downtime;
use crate::measuring::drivers::Interruption;
use crate::measuring::emergency_stop::Breach;
use crate::measuring::environment_failures::EnvironmentFailures;
use crate::measuring::failure_causes::{FailedAttempt, FailedOperations, FailureCause, FailureGroup};
use crate::measuring::failures::{FailedOperation, FailedRequest, RequestError, RequestErrors};
use crate::measuring::figure::{Figure, Measured, NotMeasured};
use crate::measuring::in_flight::InFlight;
use crate::measuring::latency::{per_second, succeeded_in};
use crate::measuring::operations::{EndedOperation, LostDriver, Operations, Outcome, OutcomeCounts, Sample};
use crate::measuring::orders::OrderCounts;
use crate::measuring::outages::Outages;
use crate::measuring::ramp_up;
use crate::measuring::ranked::Ranked;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::resends::Resends;
use crate::measuring::resources::Samples;
use crate::measuring::spool::Spool;
use crate::measuring::steady_state::{SlowStart, SteadyState};
use crate::measuring::traffic::Traffic;
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Timeline, Window};
use crate::numbers::{counted, milliseconds};
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;

/// From this share of operations on, what delayed them is what delays the 99th percentile.
const IN_P99_SHARE: f64 = 0.01;

/// What decides when an operation starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LoadModel {
    /// Operations are due on a schedule, whether or not the cluster keeps up.
    OpenLoop,
    /// Each client starts its next operation when the previous one has ended.
    ClosedLoop,
    /// A user's program sends the requests. When it meant to send them is not known.
    Program,
}

impl LoadModel {
    /// Why latency under faults looks better than it is, if it does.
    pub fn stall_caveat(self) -> Option<&'static str> {
        match self {
            Self::OpenLoop => None,
            Self::ClosedLoop => Some("the latencies understate stalls, because a stuck client sends nothing; use --rate"),
            Self::Program => {
                Some("only the requests that the program sent are timed, so a stall that kept it from sending is not measured")
            }
        }
    }
}

/// How much load there was in the measurement window. Warm-up, calibration and housekeeping are not counted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoadResult {
    /// Which member each request was sent to (`load.members`); none when the scenario cannot be read.
    #[serde(default)]
    pub members: Option<Pinning>,
    /// What decided when operations started; none when the scenario cannot be read.
    #[serde(default)]
    pub model: Option<LoadModel>,
    /// Operations that were due.
    pub offered: u64,
    /// What became of them. These counts add up to `offered`. None in results of earlier versions.
    #[serde(default)]
    pub outcomes: Option<OutcomeCounts>,
    /// Operations that succeeded too long after the load had ended to count in any rate.
    #[serde(default)]
    pub succeeded_late: u64,
    /// Of these, orders sold.
    #[serde(default)]
    pub sold_late: u64,
    /// Operations that ended, with any outcome.
    pub achieved: u64,
    /// Orders sold.
    pub sold: u64,
    /// Orders refused because too few tickets were left.
    pub sold_out: u64,
    /// Orders given up after conflicts with other buyers.
    pub conflict: u64,
    /// Orders refused for another reason, such as a member that could not be reached.
    pub rejected: u64,
    /// The same by cause, the most frequent first.
    #[serde(default)]
    pub rejected_by: Vec<RejectedOrders>,
    /// Orders whose outcome the buyer never learnt.
    pub unknown: u64,
    /// What became of the orders, in the words of the summary. None in results of earlier builds, and without orders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_outcomes: Option<OrderCounts>,
    /// Operations other than orders that were refused or got no response.
    #[serde(default)]
    pub failed: u64,
    /// Operations of all kinds that failed: the cluster refused them, did not respond in time, or could not be reached. An order that
    /// finds too few tickets or loses them to another buyer has not failed.
    #[serde(default)]
    pub failed_operations: Option<u64>,
    /// The same as a share of `achieved`, from 0 to 1; none when no operation ended.
    #[serde(default)]
    pub failed_share: Option<f64>,
    /// Of the failed operations, those that may have been carried out nevertheless.
    #[serde(default)]
    pub unknown_operations: Option<u64>,
    /// The errors with which most operations of the counted load failed, the most frequent first.
    #[serde(default)]
    pub errors: Vec<RequestError>,
    /// The failed operations by member, cause and fault, the most frequent first.
    #[serde(default)]
    pub failures: Vec<FailureGroup>,
    /// How often compare-and-swap transactions failed their compares; none if the load sent none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts: Option<AttemptsResult>,
    /// Purchase transactions that were sent again because they had got no response. Each copy counts.
    #[serde(default)]
    pub resent_transactions: u64,
    /// Orders that their buyers cancelled. They are not subtracted from `sold`.
    #[serde(default)]
    pub cancelled: u64,
    /// Operations that were due but not made, because every buyer was busy.
    pub shed: u64,
    /// How late operations began, when the scenario sets their moments.
    #[serde(default)]
    pub start_lateness: Option<StartLateness>,
    /// The most that was in flight at a time.
    #[serde(default)]
    pub in_flight_peak: Option<InFlight>,
    /// How many processes of a purchase script served the buyers. An order that waits for one of them does not count as in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script_copies: Option<u32>,
    /// Orders sold per second: `sold` without `sold_late`, divided by `seconds`.
    pub purchases_per_second: f64,
    /// Operations of all kinds that succeeded per second: `outcomes.succeeded` without `succeeded_late`, divided by `seconds`.
    pub operations_per_second: f64,
    /// Keys per second that the successful puts and transactions of the workload `kv` wrote. None if it has no transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_per_second: Option<f64>,
    /// Whether the rate had settled. None if the load was not meant to be constant, for example because of faults or a sell-out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_state: Option<SteadyState>,
    /// Set if the rate settled after a slow start. The other rates here include that start, and a matrix leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_start: Option<SlowStart>,
    /// The connections that ticketcd's clients opened before the load. Older runs and programs have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<ConnectionsResult>,
    /// The drivers, and their coordinator, that were frozen or lost in the measurement window.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interruptions: Vec<Interruption>,
    /// The closed-loop rate that shares of a rate refer to, operations a second, if it was measured.
    pub calibrated_per_second: Option<f64>,
    /// Seconds that buyers waited for our own recorder, all together: load limited by the harness.
    pub recorder_wait_seconds: f64,
    /// When the counted load began, seconds since the start of the record.
    #[serde(default)]
    pub began_seconds: f64,
    /// Seconds the load lasted.
    pub seconds: f64,
    /// What was sold before the measurement window, in calibration and warm-up. The checks verify it like everything else.
    #[serde(default)]
    pub warm_up: WarmUpResult,
    /// How evenly it served its buyers.
    #[serde(default)]
    pub fairness: FairnessResult,
}

impl LoadResult {
    /// Whether one buyer placed all orders, one after the other, so that none could race with another.
    pub(crate) fn has_one_buyer(&self) -> bool {
        self.fairness.buyers_tried == 1 && self.in_flight_peak.is_some_and(|peak| peak.orders <= 1)
    }

    /// How many orders were rejected for this cause.
    pub fn rejected_because(&self, cause: RejectionCause) -> u64 {
        self.rejected_by.iter().filter(|rejected| rejected.cause == cause).map(|rejected| rejected.orders).sum()
    }

    /// How many orders the counted load had.
    pub fn orders(&self) -> u64 {
        self.sold + self.sold_out + self.conflict + self.rejected + self.unknown + self.accepted()
    }

    /// How many of them a web shop accepted without deciding.
    pub fn accepted(&self) -> u64 {
        self.order_outcomes.map_or(0, |orders| orders.accepted)
    }

    /// What became of the orders. For a result of an earlier build, this is derived from its other counts.
    pub(crate) fn order_counts(&self) -> OrderCounts {
        self.order_outcomes.unwrap_or_else(|| {
            let unserved = self.rejected + self.unknown;
            let failed = self.failed_operations.map_or(unserved, |all| all.saturating_sub(self.failed).min(unserved));
            let (sold, sold_out, gave_up) = (self.sold, self.sold_out, self.conflict);
            OrderCounts { sold, sold_out, gave_up, failed, declined: unserved - failed, ..OrderCounts::default() }
        })
    }

    /// The count behind `purchases_per_second`.
    pub fn sold_in_time(&self) -> u64 {
        self.sold.saturating_sub(self.sold_late)
    }

    /// The count behind `operations_per_second`.
    pub fn succeeded_in_time(&self) -> u64 {
        self.succeeded().saturating_sub(self.succeeded_late)
    }

    /// The error with which most operations failed. Errors that differ only in what precedes their cause, such as the address of a
    /// member, count as one, and only that cause is quoted.
    pub(crate) fn main_error(&self) -> Option<&str> {
        let errors = || self.errors.iter().filter(|error| error.operations != Some(0));
        let alike = |one: &RequestError| errors().filter(|other| other.root_cause() == one.root_cause()).collect_vec();
        match errors()
            .map(alike)
            .min_by_key(|alike| Reverse(alike.iter().filter_map(|error| error.operations).fold(0, u64::saturating_add)))?[..]
        {
            [only] => Some(only.in_words()),
            [first, ..] => Some(first.root_cause()),
            [] => None,
        }
    }

    /// What to say wherever the latency of this load under faults is shown.
    pub fn stall_caveat(&self) -> Option<&'static str> {
        self.model?.stall_caveat()
    }

    /// How many operations succeeded, of all kinds. Results of earlier versions have no number of failed orders.
    pub fn succeeded(&self) -> u64 {
        self.achieved.saturating_sub(self.all_failed()).saturating_sub(self.abandoned())
    }

    /// How many operations failed, of all kinds.
    pub(crate) fn all_failed(&self) -> u64 {
        self.failed_operations.unwrap_or(self.failed)
    }

    pub(crate) fn abandoned(&self) -> u64 {
        self.outcomes.map_or(0, |outcomes| outcomes.abandoned)
    }

    /// The quotient that a share or the attempts per success are. Other metrics are not stored here.
    pub(crate) fn quotient(&self, metric: Metric) -> Measured {
        let (part, all, if_none) = match metric {
            Metric::AttemptsPerSuccess => {
                let figure =
                    |attempts: AttemptsResult| Some(Figure::exact(attempts.per_success()?, metric.unit()).based_on(attempts.all()));
                return self.attempts.and_then(figure).ok_or(NotMeasured::NoSwap);
            }
            Metric::ShedShare => (Some(self.shed), self.offered, NotMeasured::NothingDue),
            Metric::FailedShare => (self.failed_operations, self.achieved, NotMeasured::NothingEnded),
            Metric::UnknownShare if self.orders() == 0 => (self.unknown_operations, self.achieved, NotMeasured::NothingEnded),
            Metric::UnknownShare => (Some(self.unknown), self.orders(), NotMeasured::NoOrder),
            Metric::ConflictShare => (Some(self.conflict), self.orders(), NotMeasured::NoOrder),
            _ => return Err(NotMeasured::NotStored),
        };
        let part = part.ok_or(NotMeasured::NotStored)?;
        let caveat = (metric == Metric::FailedShare && self.shed > 0).then_some("shed operations are not counted");
        if all == 0 { Err(if_none) } else { Ok(Figure { caveat, ..Figure::exact(part as f64 / all as f64, metric.unit()).based_on(all) }) }
    }
}

/// Orders that were rejected for one cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RejectedOrders {
    /// The cause.
    pub cause: RejectionCause,
    /// How many orders.
    pub orders: u64,
}

/// What happened before the measurement window began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WarmUpResult {
    /// Orders sold.
    pub sold: u64,
    /// Orders that their buyers cancelled.
    pub cancelled: u64,
}

/// How evenly the counted load served its buyers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FairnessResult {
    /// Buyers who placed an order.
    pub buyers_tried: u64,
    /// Buyers to whom at least one order was sold.
    pub buyers_served: u64,
    /// The largest part of all orders sold that went to one buyer; none when nothing was sold.
    pub largest_share: Option<f64>,
}

impl FairnessResult {
    /// Of the orders sold to each buyer who placed one.
    fn of(orders_sold: &FxHashMap<u32, u64>) -> Self {
        let all: u64 = orders_sold.values().sum();
        // Without buyers there is no largest share.
        let most = orders_sold.values().copied().max().unwrap_or(0);
        Self {
            buyers_tried: orders_sold.len() as u64,
            buyers_served: orders_sold.values().filter(|sold| **sold > 0).count() as u64,
            largest_share: (all > 0).then(|| most as f64 / all as f64),
        }
    }
}

/// How long after they were due operations began. Only the open model has it: in the closed one, buyers begin when they are ready.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StartLateness {
    /// Median, milliseconds.
    pub p50_ms: f64,
    /// 99th percentile, milliseconds.
    pub p99_ms: f64,
    /// The longest, milliseconds.
    pub max_ms: f64,
    /// Operations that were due while every buyer was busy, and waited for one.
    pub waited_for_buyer: u64,
    /// What determines the 99th percentile.
    pub cause: LatenessCause,
}

/// Why operations began late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LatenessCause {
    /// Every buyer was busy.
    BuyersBusy,
    /// This program, or the machine it runs on.
    OwnClient,
}

impl StartLateness {
    /// Of the operations that began; `waited_for_buyer` of them were due while every buyer was busy. `None` when none began.
    fn of(samples: &Spool<Sample>, waited_for_buyer: u64) -> Option<Self> {
        let began = samples.iter().filter(|sample| sample.is_load() && sample.outcome != Outcome::Shed);
        let late_us: Ranked = began.map(|sample| sample.response_us.saturating_sub(sample.service_us)).collect();
        let last = late_us.count().checked_sub(1)?;
        let at = |share: f64| late_us.nth((share * last as f64).ceil() as u64).map_or(0.0, |microseconds| microseconds as f64 / 1e3);
        let is_in_p99 = waited_for_buyer as f64 >= IN_P99_SHARE * late_us.count() as f64;
        let cause = if is_in_p99 { LatenessCause::BuyersBusy } else { LatenessCause::OwnClient };
        Some(Self { p50_ms: at(0.5), p99_ms: at(0.99), max_ms: at(1.0), waited_for_buyer, cause })
    }

    pub fn sentence(&self) -> String {
        let cause = match self.cause {
            LatenessCause::BuyersBusy => format!("{} waited for a free buyer", counted(self.waited_for_buyer, "operation")),
            LatenessCause::OwnClient => "ticketcd or this machine was late".to_owned(),
        };
        let [p50, p99, max] = [self.p50_ms, self.p99_ms, self.max_ms].map(milliseconds);
        format!("p50 {p50}, p99 {p99}, max {max} after operations were due: {cause}")
    }
}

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
    /// Which buyers each driver had.
    pub(crate) drivers: Vec<DriverInfo>,
    /// What decides when operations start, if the scenario says.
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
    /// What kept the load from happening.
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
    resends: Resends,
    /// How the load went, as it was recorded about once a second.
    pub(crate) load: Spool<LoadSample>,
    pub releases: MemberReleases,
    /// What members and machine were busy with.
    pub resources: Samples,
    /// How long the steps of an upgrade took members down.
    pub(crate) downtime: Downtime,
    /// What the load's search for the highest rate found, once that was computed.
    pub(crate) capacity: Option<CapacityResult>,
    /// From the check `leases`.
    pub(crate) lease_expiry: Option<LeaseExpiry>,
    /// Reasons why the run is invalid, as the run itself gave them.
    pub invalid: Vec<InvalidReason>,
    /// The concurrency that the scenario demands.
    pub(crate) in_flight_min: Option<u32>,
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
        self.outages.observe(event, step.as_ref(), &self.calls, &self.timeline);
        self.concurrency.observe(event, step.as_ref());
        self.attempts.observe(event, step.as_ref());
        if let Some(step) = &step {
            self.resends.observe(step);
        }
        self.deliveries.observe(event, class);
        self.connections.observe(event);
        self.environment_failures.observe(event, &self.timeline);
        self.count_errors(event);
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

    /// After the last event. When ticket types sold out is known from the checks.
    pub(crate) fn finish(&mut self, sold_out_at: Vec<Nanos>) {
        self.outcomes.script_copies = self.concurrency.script_copies;
        self.in_flight = std::mem::take(&mut self.concurrency).curve();
        self.sold_out_at = sold_out_at;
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
        self.note_ramp_up(self.timeline.load().filter(|_| self.model == Some(LoadModel::OpenLoop)));
        self.sales = self.sales.sorted().collect();
        self.totals = Some(self.load());
    }

    /// For a window of an open-loop load whose operations have all ended.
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

    /// Counts an order or a cancellation by what the shop made of it.
    fn count_closed(&mut self, ended: &EndedOperation, closed: &OrderClosed) {
        let is_order = ended.sample.purpose == Purpose::Purchase;
        let is_done = u64::from(matches!(closed.outcome, OrderOutcome::Sold { .. }));
        match (ended.is_counted, is_order) {
            (true, true) => self.count_order(closed, ended.failed.is_some()),
            (true, false) => self.outcomes.cancelled += is_done,
            (false, true) => self.outcomes.warm_up.sold += is_done,
            (false, false) => self.outcomes.warm_up.cancelled += is_done,
        }
    }

    fn count_order(&mut self, closed: &OrderClosed, has_failed: bool) {
        self.outcomes.order_outcomes.get_or_insert_default().add(&closed.outcome, has_failed);
        *match &closed.outcome {
            OrderOutcome::Sold { .. } => {
                *self.orders_sold.entry(closed.order.buyer).or_default() += 1;
                &mut self.outcomes.sold
            }
            OrderOutcome::SoldOut => &mut self.outcomes.sold_out,
            OrderOutcome::Rejected { cause, .. } => {
                *self.rejected_by.entry(*cause).or_default() += 1;
                &mut self.outcomes.rejected
            }
            OrderOutcome::Conflict => &mut self.outcomes.conflict,
            OrderOutcome::Unknown => &mut self.outcomes.unknown,
            OrderOutcome::Accepted => return,
        } += 1;
    }

    /// Counts an operation of the measurement window that has ended.
    fn count_ended(&mut self, EndedOperation { sample, failed, .. }: EndedOperation) {
        let (purpose, due, done) = (sample.purpose, sample.due, sample.done());
        self.add_sample(sample);
        self.environment_failures.note_operation(
            purpose,
            due,
            done,
            failed.as_ref().and_then(|failed| failed.error.as_deref()),
            &self.timeline,
        );
        if let Some(failed) = failed.filter(|_| sample.is_load()) {
            self.count_failure(&sample, &failed);
        }
    }

    fn count_failure(&mut self, sample: &Sample, failed: &FailedOperation) {
        self.outcomes.failed += u64::from(!matches!(sample.purpose, Purpose::Purchase | Purpose::Cancel));
        self.unknown_operations += u64::from(failed.failure.is_unknown());
        let error = failed.error.as_deref();
        let cause = error.map_or(FailureCause::Timeout, FailureCause::of_text);
        let attempt = failed.attempt.unwrap_or(FailedAttempt { member: None, cause, sent: sample.due, done: sample.done() });
        self.failed_operations.add(attempt, error.unwrap_or_default());
        if let Some(error) = error {
            self.errors.count_operation(error);
        }
    }

    fn add_sample(&mut self, sample: Sample) {
        if sample.is_load() {
            self.counts.add(sample.outcome);
        }
        self.serving_members.extend(sample.member);
        self.sales.extend(sample.sold.then(|| (sample.done(), ())));
        self.samples.push(sample);
    }

    /// Leaves out the operations that ran in any second in which a fault was active or had just been healed.
    pub(crate) fn away_from_faults(&self, samples: impl Iterator<Item = Sample>) -> impl Iterator<Item = Sample> {
        let origin = self.timeline.origin();
        let second_of = move |at: Nanos| origin + at.saturating_sub(origin) / SECOND * SECOND;
        // Most operations have the same seconds as the one before.
        let (mut last_seconds, mut is_disturbed) = (None, false);
        samples.filter(move |sample| {
            let (from, until) = (second_of(sample.due), second_of(sample.done()).saturating_add(SECOND));
            if last_seconds.replace((from, until)) != Some((from, until)) {
                is_disturbed = self.timeline.disturbed(from, until, FOLLOW_ON_TIME);
            }
            !is_disturbed
        })
    }

    /// What became of the operations that no fault disturbed.
    pub fn undisturbed(&self) -> OutcomeCounts {
        let mut outcomes = OutcomeCounts::default();
        self.away_from_faults(self.samples.iter().filter(Sample::is_load)).for_each(|sample| outcomes.add(sample.outcome));
        outcomes
    }

    pub fn load(&self) -> LoadResult {
        if let Some(totals) = &self.totals {
            return totals.clone();
        }
        let window = self.timeline.load();
        let (succeeded, sold) = window.as_ref().map_or((0, 0), |window| succeeded_in(&self.samples, window));
        let rate = |operations: u64| window.as_ref().map_or(0.0, |window| per_second(operations, window.seconds()));
        // An older record yields a limited number of timed shed operations, but all of them are counted.
        let shed = self.load.iter().fold(0_u64, |shed, sample| shed.saturating_add(sample.shed)).max(self.counts.shed);
        let counts = OutcomeCounts { shed, ..self.counts };
        let rejected_by = self.rejected_by.iter().map(|(cause, orders)| RejectedOrders { cause: *cause, orders: *orders });
        LoadResult {
            rejected_by: rejected_by.sorted_by_key(|rejected| Reverse(rejected.orders)).collect(),
            began_seconds: self.timeline.origin() as f64 / 1e9,
            model: self.model,
            offered: counts.due(),
            outcomes: Some(counts),
            achieved: counts.ended(),
            shed,
            succeeded_late: counts.succeeded.saturating_sub(succeeded),
            sold_late: self.outcomes.sold.saturating_sub(sold),
            purchases_per_second: rate(sold),
            operations_per_second: rate(succeeded),
            failed_operations: Some(counts.failed()),
            failed_share: (counts.ended() > 0).then(|| counts.failed() as f64 / counts.ended() as f64),
            unknown_operations: Some(self.unknown_operations),
            attempts: self.attempts.result(),
            resent_transactions: self.resends.count,
            errors: self.errors.most_frequent(),
            failures: self.failed_operations.groups(&self.timeline),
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

    /// How late operations began.
    pub fn start_lateness(&self) -> Option<StartLateness> {
        StartLateness::of(&self.samples, self.load.iter().map(|sample| sample.waited_for_buyer).sum())
    }

    /// Share of the compare-and-swap transactions that were lost to other clients.
    pub fn attempts_lost_share(&self) -> f64 {
        self.attempts.result().map_or(0.0, |attempts| attempts.failed_compares as f64 / attempts.all() as f64)
    }

    /// Operations in flight at the middle moment: of the seconds' ends, as many had fewer as had more. A fault that holds
    /// everything up for a while hardly moves it.
    pub fn in_flight_median(&self) -> Option<u32> {
        // Clients that are idle after the load are not thinking. The sample of its last second comes a moment after its end.
        let until = self.timeline.load()?.until.saturating_add(SECOND / 10);
        // The last sample is from when everything has come to rest.
        let samples = self.load.iter().dropping_back(1).filter(|sample| sample.at <= until);
        let in_flight: Ranked = samples.map(|sample| sample.in_flight.into()).collect();
        in_flight.median()?.try_into().ok()
    }

    /// Operations offered and shed while no fault was in force or had just been healed.
    pub fn undisturbed_offer(&self) -> (u64, u64) {
        let since = std::iter::once(self.timeline.origin()).chain(self.load.iter().map(|sample| sample.at));
        let undisturbed = self.load.iter().zip(since).filter(|(sample, from)| !self.timeline.disturbed(*from, sample.at, FOLLOW_ON_TIME));
        undisturbed.fold((0, 0), |(offered, shed), (sample, _)| (offered + sample.offered, shed + sample.shed))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::PhaseBegan;

    use super::*;

    /// Operations that began these numbers of microseconds after they were due.
    fn begun(late_us: impl Iterator<Item = u64>) -> Spool<Sample> {
        late_us.map(|late| Sample::new(Purpose::Purchase, 1_000_000, 1_000_000 + late * 1_000, 50_000_000, true)).collect()
    }

    #[test]
    fn percentiles_are_from_due_to_sent() {
        let lateness = StartLateness::of(&begun(0..=1_000), 0).unwrap();
        assert_eq!((lateness.p50_ms, lateness.p99_ms, lateness.max_ms), (0.5, 0.99, 1.0));
        assert_eq!(StartLateness::of(&Spool::default(), 0), None);
    }

    #[test]
    fn the_cause_is_that_of_the_99th_percentile() {
        let cause = |waited| StartLateness::of(&begun(0..1_000), waited).unwrap().cause;
        assert_eq!([cause(0), cause(9), cause(10)], [LatenessCause::OwnClient, LatenessCause::OwnClient, LatenessCause::BuyersBusy]);
    }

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

    #[test]
    fn who_tried_and_got_nothing_is_counted_too() {
        let sold = [(0, 3), (1, 1), (2, 0), (3, 0)].into_iter().collect();
        let result = FairnessResult { buyers_tried: 4, buyers_served: 2, largest_share: Some(0.75) };
        assert_eq!(FairnessResult::of(&sold), result);
        assert_eq!(FairnessResult::of(&FxHashMap::default()), FairnessResult::default());
    }
}
