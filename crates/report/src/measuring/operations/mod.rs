//! The one accounting of the load: every operation that was due gets exactly one outcome here, and every figure is computed from that.

mod attribution;
mod shedding;

use std::ops::Range;

use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Clock, Timed};
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::web_shop::WebShopEvent;
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

use self::attribution::Attribution;
use self::shedding::ShedOperations;
use crate::measuring::failures::{FailedOperation, Failures};
use crate::measuring::orders::OrderResult;
use crate::measuring::spool::{Record, Spool};
use crate::measuring::traffic::Origin;
use crate::measuring::windows::Window;
use crate::numbers::nonzero_counts;

/// What became of an operation that was due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The cluster served it. That includes an order that found too few tickets or lost them to another buyer.
    Succeeded,
    /// The cluster served it, but the shop rejected the order, for example because the buyer never paid. It counts as succeeded, and
    /// has no latency.
    Declined,
    /// The buyer stopped waiting for a lock that others held. Like any conflict it counts as succeeded, but its latency is a lower bound.
    GaveUp,
    /// Its client stopped waiting for a lock or an election on purpose. It neither succeeded nor failed, and its latency is a lower bound.
    Abandoned,
    /// It ended with an error. It has no latency, because a quick refusal does not make a cluster fast.
    Error,
    /// One of its requests got no response in time.
    TimedOut,
    /// It was never started, because every client was busy.
    Shed,
    /// The record ends before the operation does, or Ctrl-C cut it short.
    Unfinished,
}

impl Outcome {
    pub fn is_success(self) -> bool {
        matches!(self, Self::Succeeded | Self::Declined | Self::GaveUp)
    }

    pub fn is_failure(self) -> bool {
        matches!(self, Self::Error | Self::TimedOut)
    }

    /// Whether the operation would have taken at least its recorded latency, and possibly any time longer.
    pub fn is_lower_bound(self) -> bool {
        matches!(self, Self::GaveUp | Self::Abandoned | Self::TimedOut | Self::Shed | Self::Unfinished)
    }

    /// The name of the field of [`OutcomeCounts`] that counts it, in the singular.
    pub fn name(self) -> &'static str {
        match self {
            Self::Succeeded | Self::Declined | Self::GaveUp => "succeeded",
            Self::Abandoned => "abandoned",
            Self::Error => "error",
            Self::TimedOut => "timed_out",
            Self::Shed => "shed",
            Self::Unfinished => "unfinished",
        }
    }
}

/// What became of the operations that were due. Each operation is in exactly one of these counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeCounts {
    /// The cluster served them. That includes orders that found too few tickets or lost them to other buyers.
    pub succeeded: u64,
    /// They ended with an error other than a timeout.
    pub errors: u64,
    /// One of their requests got no response in time.
    pub timed_out: u64,
    /// They were never started, because every client was busy.
    pub shed: u64,
    /// They were still in flight when the record ended, or Ctrl-C cut them short.
    pub unfinished: u64,
    /// Their clients stopped waiting for a lock or an election on purpose, as the workload `coordination` does without a `hold` time.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub abandoned: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl OutcomeCounts {
    pub fn add(&mut self, outcome: Outcome) {
        *match outcome {
            Outcome::Succeeded | Outcome::Declined | Outcome::GaveUp => &mut self.succeeded,
            Outcome::Abandoned => &mut self.abandoned,
            Outcome::Error => &mut self.errors,
            Outcome::TimedOut => &mut self.timed_out,
            Outcome::Shed => &mut self.shed,
            Outcome::Unfinished => &mut self.unfinished,
        } += 1;
    }

    pub fn failed(&self) -> u64 {
        self.errors.saturating_add(self.timed_out)
    }

    pub fn ended(&self) -> u64 {
        self.succeeded.saturating_add(self.abandoned).saturating_add(self.failed())
    }

    pub fn due(&self) -> u64 {
        self.ended().saturating_add(self.shed).saturating_add(self.unfinished)
    }

    /// The counts that are not zero, each with its name: `1,392 succeeded`, `8 timed out`.
    pub fn parts(&self) -> Vec<String> {
        nonzero_counts(&[
            (self.succeeded, "succeeded"),
            (self.abandoned, "abandoned"),
            (self.errors, "ended with an error"),
            (self.timed_out, "timed out"),
            (self.shed, "shed"),
            (self.unfinished, "unfinished"),
        ])
    }
}

/// One operation that was due.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// When it was meant to start.
    pub due: Nanos,
    /// From sent to done, microseconds.
    pub service_us: u64,
    /// From due to done, microseconds.
    pub response_us: u64,
    pub purpose: Purpose,
    /// Whether it was an order that was sold.
    pub sold: bool,
    pub outcome: Outcome,
    /// The member that it failed at, or else the member that took longest to respond to it. None if no request of it is known.
    pub member: Option<MemberIndex>,
    /// How it ended for its buyer, if it is an order or a cancellation that was placed.
    pub(crate) order: Option<OrderResult>,
    /// Whether it is an order that may or may not have been carried out.
    pub(crate) is_unknown_order: bool,
}

impl Sample {
    /// An operation that succeeded, from its three moments.
    pub fn new(purpose: Purpose, due: Nanos, sent: Nanos, done: Nanos, sold: bool) -> Self {
        let microseconds = |from: Nanos| done.saturating_sub(from) / 1000;
        let (service_us, response_us) = (microseconds(sent), microseconds(due.min(sent)));
        Self {
            due,
            service_us,
            response_us,
            purpose,
            sold,
            outcome: Outcome::Succeeded,
            member: None,
            order: None,
            is_unknown_order: false,
        }
    }

    #[must_use]
    pub fn with_outcome(self, outcome: Outcome) -> Self {
        Self { outcome, ..self }
    }

    #[must_use]
    pub fn at_member(self, member: Option<MemberIndex>) -> Self {
        Self { member, ..self }
    }

    /// When it ended. For a shed operation, this is when a client was free again.
    pub fn done(&self) -> Nanos {
        self.due.saturating_add(self.response_us * 1000)
    }

    /// Whether it is part of the load. Compactions and defragmentations are timed like the load, but are in none of its counts or rates.
    pub fn is_load(&self) -> bool {
        Origin::of(self.purpose).is_operation()
    }

    /// Whether it counts in the latencies and shares of a window. The load after a sell-out does not.
    pub(crate) fn counts_in(&self, window: &Window) -> bool {
        window.due().contains(&self.due) && !(self.is_load() && window.is_sold_out(self.due))
    }

    /// Whether it is an order that was answered "sold out".
    pub(crate) fn is_refusal(&self) -> bool {
        self.order == Some(OrderResult::SoldOut)
    }

    pub fn is_of(&self, operation: Timed) -> bool {
        match operation {
            // An order that was cut short might have been sold. Leaving it out would hide the slowest sales.
            Timed::SoldPurchase => self.purpose == Purpose::Purchase && (self.sold || self.outcome.is_lower_bound()),
            Timed::All(purpose) => self.purpose == purpose,
            // Watch latency is measured separately.
            Timed::Delivery(_) => false,
        }
    }

    /// Its latency, or the lower bound of it. A rejected operation has none, and a shed one has no service time because it was never sent.
    pub fn microseconds(&self, clock: Clock) -> Option<u64> {
        match (self.outcome, clock) {
            (Outcome::Declined | Outcome::Error, _) | (Outcome::Shed, Clock::Service) => None,
            _ => Some(self.took_us(clock)),
        }
    }

    /// How long its client waited, whatever the outcome.
    pub(crate) fn took_us(&self, clock: Clock) -> u64 {
        match clock {
            Clock::Service => self.service_us,
            Clock::Response => self.response_us,
        }
    }
}

impl Record for Sample {
    /// Operations are read back more often than anything else.
    const RESIDENT_CHUNKS: usize = 16;

    fn span(&self) -> (Nanos, Nanos) {
        (self.due, self.done())
    }
}

impl Spool<Sample> {
    pub(crate) fn due(&self, moments: Range<Nanos>) -> impl Iterator<Item = Sample> + Clone {
        self.range(moments.clone()).filter(move |sample| sample.due >= moments.start)
    }

    /// The first moment from `from` on at which such an operation ended.
    pub(crate) fn first_end(&self, from: Nanos, is_meant: impl Fn(&Sample) -> bool) -> Option<Nanos> {
        let any = self.range(from..).find(&is_meant)?.done();
        self.range(from..=any).filter(is_meant).map(|sample| sample.done()).min()
    }
}

/// An operation that has just ended.
pub struct EndedOperation {
    pub sample: Sample,
    /// Whether it was due in the measurement window, rather than in calibration or warm-up.
    pub is_counted: bool,
    pub failed: Option<FailedOperation>,
}

/// Turns the events of a run into operations with their outcomes, both while the run goes on and when its record is read.
#[derive(Default)]
pub struct Operations {
    /// When the measurement window began.
    measured: Option<Nanos>,
    /// When the lone orders began that follow a web shop's load.
    last_call: Option<Nanos>,
    /// Orders and cancellations that are not closed yet, with when they were due and sent.
    open: FxHashMap<OrderKey, (Purpose, Nanos, Nanos)>,
    failures: Failures,
    attribution: Attribution,
    shed: ShedOperations,
    is_interrupted: bool,
    /// The drivers that were lost.
    pub(crate) lost: Vec<LostDriver>,
}

/// Nothing is known of a lost driver's operations after its last report.
pub(crate) struct LostDriver {
    pub(crate) driver: DriverIndex,
    pub(crate) buyers: Range<u32>,
    pub(crate) last_report: Nanos,
}

impl Operations {
    /// Returns the operation that this event ends, if there is one.
    pub fn observe(&mut self, event: &Event) -> Option<EndedOperation> {
        self.failures.observe(event);
        self.attribution.observe(event);
        match event {
            Event::Phase(began) if began.phase == Phase::Measurement => self.measured = self.measured.or(Some(began.at)),
            Event::OrderPlaced(placed) => drop(self.open.insert(placed.order, (Purpose::Purchase, placed.due, placed.sent))),
            Event::CancelPlaced(placed) => drop(self.open.insert(placed.order, (Purpose::Cancel, placed.due, placed.sent))),
            Event::OrderClosed(closed) => return self.close_order(closed),
            Event::QueryClosed(query) => {
                let failed = self.failures.of_query(query);
                let member = self.attribution.close_query(query);
                let outcome = if self.failures.was_abandoned(query) { Outcome::Abandoned } else { Outcome::Succeeded };
                let sample = Sample::new(query.purpose, query.due, query.sent, query.done, false).with_outcome(outcome);
                return Some(self.end(sample.at_member(member), failed));
            }
            Event::WebShop(event) if let WebShopEvent::LastCall { at } = **event => self.last_call = Some(at),
            Event::Interrupted(_) => self.is_interrupted = true,
            Event::Load(sample) => self.shed.observe(sample, self.measured?),
            _ => {}
        }
        None
    }

    /// The shed operations of the measurement window whose waits were recorded since the last call.
    pub fn take_shed(&mut self) -> Vec<Sample> {
        self.shed.take_recorded()
    }

    /// Whether an operation that was due at this moment belongs to the measurement window.
    pub(crate) fn counts(&self, due: Nanos) -> bool {
        self.measured.is_some_and(|measured| due >= measured) && !self.is_last_call(due)
    }

    /// Whether an order that was due at this moment is one of those that follow a web shop's load.
    pub(crate) fn is_last_call(&self, due: Nanos) -> bool {
        self.last_call.is_some_and(|last_call| due >= last_call)
    }

    /// The operations of the measurement window that have not ended, as if the record ended `now`.
    pub(crate) fn in_flight(&self, now: Nanos) -> Vec<Sample> {
        let (of_orders, of_requests) = self.attribution.waiting();
        let known_until =
            |is_own: &dyn Fn(&LostDriver) -> bool| self.lost.iter().find(|lost| is_own(lost)).map_or(now, |lost| lost.last_report);
        let orders = self.open.iter().map(|(order, &(purpose, due, sent))| {
            let until = known_until(&|lost| lost.buyers.contains(&order.buyer));
            let sample = Sample::new(purpose, due, sent, until, false).at_member(of_orders.get(order).copied());
            Sample { order: Some(OrderResult::Unfinished), is_unknown_order: true, ..sample }
        });
        // Other operations are recorded only when they end, so a request without a response is all that shows them.
        let others = self.failures.outstanding_queries().map(|(worker, purpose, sent)| {
            let until = known_until(&|lost| DriverIndex::of_worker(worker) == Some(lost.driver));
            Sample::new(purpose, sent, sent, until, false).at_member(of_requests.get(&(purpose, sent)).copied())
        });
        let unfinished = orders.chain(others);
        unfinished.filter(|sample| self.counts(sample.due)).map(|sample| sample.with_outcome(Outcome::Unfinished)).collect()
    }

    /// The operations of the measurement window that are left when the record ends at `last`: unfinished ones, and shed ones whose
    /// waits were not recorded. `samples` are all others.
    pub(crate) fn take_remaining(&mut self, samples: &Spool<Sample>, last: Nanos) -> Vec<Sample> {
        let mut remaining = self.in_flight(last);
        self.open.clear();
        self.failures = Failures::default();
        remaining.sort_by_key(|sample| (sample.due, sample.purpose, sample.member));
        remaining.iter().for_each(|sample| self.shed.count_started(sample));
        remaining.extend(self.shed.take_remaining(samples));
        remaining
    }

    fn close_order(&mut self, closed: &OrderClosed) -> Option<EndedOperation> {
        if let (OrderOutcome::Unknown, Some((_, _, sent))) = (&closed.outcome, self.open.get(&closed.order)) {
            self.failures.claim_read(closed.order, *sent, closed.done);
        }
        let failed = self.failures.of_order(closed.order, &closed.outcome);
        let member = self.attribution.close_order(closed.order);
        let (purpose, due, sent) = self.open.remove(&closed.order)?;
        let is_sold = purpose == Purpose::Purchase && matches!(closed.outcome, OrderOutcome::Sold { .. });
        let outcome = match closed.outcome {
            OrderOutcome::Rejected { cause: RejectionCause::StrategyEnded, .. } => Outcome::Unfinished,
            OrderOutcome::Rejected { .. } => Outcome::Declined,
            // After Ctrl-C, buyers make no further attempt.
            OrderOutcome::Conflict if self.is_interrupted => Outcome::Unfinished,
            // Without a transaction there was no conflict to lose: the wait for the lock ran out.
            OrderOutcome::Conflict if closed.attempts == 0 => Outcome::GaveUp,
            _ => Outcome::Succeeded,
        };
        let sample = Sample {
            order: Some(OrderResult::of(&closed.outcome, failed.is_some())),
            is_unknown_order: closed.outcome == OrderOutcome::Unknown,
            ..Sample::new(purpose, due, sent, closed.done, is_sold).with_outcome(outcome).at_member(member)
        };
        Some(self.end(sample, failed))
    }

    fn end(&mut self, sample: Sample, failed: Option<FailedOperation>) -> EndedOperation {
        self.shed.count_started(&sample);
        // After Ctrl-C, nothing is retried or resent, so a failure then says nothing about the cluster or a fault.
        if self.is_interrupted && (failed.is_some() || sample.outcome == Outcome::Unfinished) {
            let sample = Sample { outcome: Outcome::Unfinished, order: sample.order.and(Some(OrderResult::Unfinished)), ..sample };
            return EndedOperation { sample, is_counted: self.counts(sample.due), failed: None };
        }
        let outcome = failed.as_ref().map_or(sample.outcome, |failed| if failed.timed_out { Outcome::TimedOut } else { Outcome::Error });
        let member = failed.as_ref().and_then(|failed| failed.attempt).map_or(sample.member, |attempt| attempt.member);
        EndedOperation { sample: sample.with_outcome(outcome).at_member(member), is_counted: self.counts(sample.due), failed }
    }
}
