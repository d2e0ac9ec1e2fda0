//! The `load` section of `result.json`: how much load there was, and what became of it.

use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::Pinning;
use ticketcd_history::annotation::RejectionCause;

use crate::measuring::attempts::AttemptsResult;
use crate::measuring::background::BackgroundResult;
use crate::measuring::connections::ConnectionsResult;
use crate::measuring::deletions::DeletionsResult;
use crate::measuring::drivers::{INTERRUPTED_SHARE_MAX, Interruption};
use crate::measuring::failure_causes::FailureGroup;
use crate::measuring::failure_tally::FailureTally;
use crate::measuring::failures::RequestError;
use crate::measuring::figure::Caveat;
use crate::measuring::in_flight::InFlight;
use crate::measuring::operations::{Outcome, OutcomeCounts, Sample};
use crate::measuring::orders::OrderCounts;
use crate::measuring::ranked::Ranked;
use crate::measuring::sale::SaleResult;
use crate::measuring::spool::Spool;
use crate::measuring::steady_state::{SlowStart, SteadyState};
use crate::numbers::{counted, milliseconds};

/// A delay that hits at least this share of the operations determines the 99th percentile.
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
    pub(crate) fn stall_caveat(self) -> Option<Caveat> {
        match self {
            Self::OpenLoop => None,
            Self::ClosedLoop => Some(Caveat::StuckClients),
            Self::Program => Some(Caveat::StuckProgram),
        }
    }
}

/// How much load there was in the measurement window. Warm-up, calibration and housekeeping are not counted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoadResult {
    /// Which member each request was sent to (`load.members`); none when the scenario cannot be read.
    pub members: Option<Pinning>,
    /// What decided when operations started; none when the scenario cannot be read.
    pub model: Option<LoadModel>,
    /// Operations that were due.
    pub offered: u64,
    /// What became of them. These counts add up to `offered`.
    pub outcomes: OutcomeCounts,
    /// Operations that succeeded too long after the load had ended to count in any rate.
    pub succeeded_late: u64,
    /// Of these, orders sold.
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
    pub rejected_by: Vec<RejectedOrders>,
    /// Orders whose outcome the buyer never learnt.
    pub unknown: u64,
    /// What became of the orders, in the words of the summary. None without orders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_outcomes: Option<OrderCounts>,
    /// The part of the load that the rates, shares and latencies describe. None if that is all of it, because the sale did not end early
    /// and no order was answered "sold out". The other counts here always cover all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sale: Option<SaleResult>,
    /// Operations other than orders that were refused or got no response.
    pub failed: u64,
    /// Operations of all kinds that failed: the cluster refused them, did not respond in time or could not be reached, or the shop's
    /// code lost them. An order that finds too few tickets or loses them to another buyer has not failed.
    pub failed_operations: u64,
    /// The same as a share of `achieved`, from 0 to 1; none when no operation ended. If there is a `sale`, it is the share in its `outcomes`.
    pub failed_share: Option<f64>,
    /// Of the failed operations, those that may have been carried out nevertheless.
    pub unknown_operations: u64,
    /// The errors with which most operations of the counted load failed, the most frequent first.
    pub errors: Vec<RequestError>,
    /// The failed operations by member, cause and fault, the most frequent first.
    pub failures: Vec<FailureGroup>,
    /// The operations that `failed_share` is computed from, with the most common cause of their failures.
    pub failure_tally: FailureTally,
    /// How often compare-and-swap transactions failed their compares; none if the load sent none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempts: Option<AttemptsResult>,
    /// How many deletions found no key; none if the load sent no `DeleteRange` request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletions: Option<DeletionsResult>,
    /// Purchase transactions that were sent again because they had got no response. Each copy counts.
    pub resent_transactions: u64,
    /// The requests of the background clients, if there were any. No other figure here includes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub background: Option<BackgroundResult>,
    /// Orders that their buyers cancelled. They are not subtracted from `sold`.
    pub cancelled: u64,
    /// Operations that were due but not made, because every buyer was busy.
    pub shed: u64,
    /// How late operations began, when the scenario sets their moments.
    pub start_lateness: Option<StartLateness>,
    /// The most that was in flight at a time.
    pub in_flight_peak: Option<InFlight>,
    /// How many processes of a purchase script served the buyers. An order that waits for one of them does not count as in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script_copies: Option<u32>,
    /// Orders sold per second: `sold` without `sold_late`, divided by `sale.seconds`, or else by `seconds`.
    pub purchases_per_second: f64,
    /// Operations of all kinds that succeeded per second: `outcomes.succeeded` without `succeeded_late`, divided by `seconds`. If there
    /// is a `sale`, it is `sale.succeeded_in_time` divided by `sale.seconds`.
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
    pub began_seconds: f64,
    /// Seconds the load lasted.
    pub seconds: f64,
    /// What was sold before the measurement window, in calibration and warm-up. The checks verify it like everything else.
    pub warm_up: WarmUpResult,
    /// Orders that a web shop sold after the load, when it was asked again for tickets that it had called sold out.
    pub sold_in_last_call: u64,
    /// How evenly it served its buyers.
    pub fairness: FairnessResult,
}

impl LoadResult {
    /// The deletions, if at least one operation in twenty was a deletion that found no key.
    pub(crate) fn missed_deletions(&self) -> Option<DeletionsResult> {
        self.deletions.filter(|deletions| deletions.missed > 0 && deletions.missed.saturating_mul(20) >= self.achieved)
    }

    /// Whether one buyer placed all orders, one after the other, so that none could race with another.
    pub(crate) fn has_one_buyer(&self) -> bool {
        self.fairness.buyers_tried == 1 && self.in_flight_peak.is_some_and(|peak| peak.orders <= 1)
    }

    /// Whether a driver or the coordinator was frozen or gone for long enough to change the load.
    pub(crate) fn was_interrupted_by_driver(&self) -> bool {
        let measured_seconds = self.sale.map_or(self.seconds, |sale| sale.counts.seconds);
        self.interruptions.iter().any(|interruption| interruption.seconds >= INTERRUPTED_SHARE_MAX * measured_seconds)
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

    /// What became of the orders.
    pub(crate) fn order_counts(&self) -> OrderCounts {
        self.order_outcomes.unwrap_or_default()
    }

    /// The count behind `purchases_per_second`.
    pub fn sold_in_time(&self) -> u64 {
        self.sold.saturating_sub(self.sold_late)
    }

    /// The duration behind the rates.
    pub fn rate_seconds(&self) -> f64 {
        self.sale.map_or(self.seconds, |sale| sale.counts.seconds)
    }

    /// The count behind `operations_per_second`.
    pub fn rated_successes(&self) -> u64 {
        self.sale.map_or(self.succeeded_in_time(), |sale| sale.counts.succeeded_in_time)
    }

    /// The counts behind `failed_share`: the operations that failed, and all that ended.
    pub fn failed_of_ended(&self) -> (u64, u64) {
        let outcomes = self.failure_tally.outcomes();
        (outcomes.failed(), outcomes.ended())
    }

    /// What the rates and shares of a sale don't count, if anything.
    pub(crate) fn left_out_of_shares(&self) -> Option<&'static str> {
        let (_, ended) = self.failed_of_ended();
        let refusals = self.sale?.orders.sold_out;
        match (ended.saturating_add(refusals) < self.achieved, refusals > 0) {
            (true, true) => Some("until the last sale, without sold-out responses"),
            (true, false) => Some("until the last sale"),
            (false, true) => Some("without sold-out responses"),
            (false, false) => None,
        }
    }

    /// For how long the load went on with nothing left to sell.
    pub fn seconds_after_sale(&self) -> f64 {
        self.seconds - self.rate_seconds()
    }

    /// How many operations succeeded within the measurement window.
    pub fn succeeded_in_time(&self) -> u64 {
        self.succeeded().saturating_sub(self.succeeded_late)
    }

    /// The caveat to print wherever this load's latency under faults is shown.
    pub fn stall_caveat(&self) -> Option<&'static str> {
        self.model?.stall_caveat().map(Caveat::in_words)
    }

    /// How many operations succeeded, of all kinds.
    pub fn succeeded(&self) -> u64 {
        self.achieved.saturating_sub(self.failed_operations).saturating_sub(self.outcomes.abandoned)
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
pub struct FairnessResult {
    /// Buyers who placed an order.
    pub buyers_tried: u64,
    /// Buyers to whom at least one order was sold.
    pub buyers_served: u64,
    /// The largest part of all orders sold that went to one buyer; none when nothing was sold.
    pub largest_share: Option<f64>,
}

impl FairnessResult {
    /// `orders_sold` has the number of orders sold to each buyer who placed any.
    pub(super) fn of(orders_sold: &FxHashMap<u32, u64>) -> Self {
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
    /// `waited_for_buyer` operations were due while every buyer was busy. Returns `None` if no operation began.
    pub(super) fn of(samples: &Spool<Sample>, waited_for_buyer: u64) -> Option<Self> {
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

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;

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
    fn who_tried_and_got_nothing_is_counted_too() {
        let sold = [(0, 3), (1, 1), (2, 0), (3, 0)].into_iter().collect();
        let result = FairnessResult { buyers_tried: 4, buyers_served: 2, largest_share: Some(0.75) };
        assert_eq!(FairnessResult::of(&sold), result);
        assert_eq!(FairnessResult::of(&FxHashMap::default()), FairnessResult::default());
    }
}
