//! The objectives that stop the load (`--abort-if`), judged while it goes on.
//!
//! An hour of health must not hide a minute of trouble, so they are judged over the recent past as well as over the whole load. A run
//! asks this while it records, and the report asks it again when it reads the history. Both see the same events in the same order, so
//! the objective that stopped the load is also the one that the result calls missed.

mod ongoing;
mod tally;

use std::collections::BTreeMap;
use std::fmt;

use ticketcd_base::settings::metric::{Metric, Resource, Statistic, Timed};
use ticketcd_base::settings::types::Objective;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::metrics::MetricsSample;
use ticketcd_history::{MemberIndex, Nanos};

use self::ongoing::OngoingOutages;
use self::tally::{Part, RECENT_SECONDS, SaleTallies, Tallies, Tally};
use crate::measuring::disk_latency::DiskHistogram;
use crate::measuring::operations::{EndedOperation, Operations, Outcome, Sample};
use crate::measuring::windows::SECOND;
use crate::numbers::{precise_percent, seconds, with_unit};

/// The whole load is judged as if it had at least this many operations, because the first few say little.
const OPERATIONS_MIN: u64 = 100;

/// A stuck load has very few operations, so a mean counts as it is once the slow ones together took this many times the bound.
const SLOW_TIME_MIN: f64 = 5.0;

/// A latency leaves out rejected operations, so it says nothing about a time in which more than this share of them failed.
const FAILED_SHARE_MAX: f64 = 0.5;

pub struct EmergencyStop {
    watched: Vec<Watched>,
    /// When the measurement window began.
    began: Option<Nanos>,
    /// When the calibration or the warm-up began. An outage harms the cluster's other clients then too.
    warming_since: Option<Nanos>,
    is_over: bool,
    /// The second of the measurement window that is being counted.
    second: u64,
    operations: Operations,
    has_orders: bool,
    /// Followed only if an objective is about them.
    outages: Option<OngoingOutages>,
    /// The last readable sample of each member in the measurement window.
    samples: BTreeMap<MemberIndex, MetricsSample>,
    breach: Option<Breach>,
}

/// An objective, and the measurements that it is about.
struct Watched {
    objective: Objective,
    metric: Metric,
    /// In the unit of the metric.
    bound: f64,
    operations: Tallies,
    sale: SaleTallies,
    disks: BTreeMap<MemberIndex, Tallies>,
    /// The largest memory or database of any member so far.
    peak_bytes: u64,
}

/// An objective that was missed while the load ran.
#[derive(Clone, Debug)]
pub struct Breach {
    pub(crate) objective: Objective,
    metric: Metric,
    bound: f64,
    evidence: Evidence,
    /// The part of the load that shows it, in seconds since the measurement window began.
    stretch: [f64; 2],
}

#[derive(Clone, Copy, Debug)]
enum Evidence {
    /// The figure of the metric.
    Exactly(f64),
    AtLeast(f64),
    /// This share of the latencies reached the bound, which is more than the percentile allows.
    Slow(f64),
    /// This share of the operations failed.
    Failing(f64),
}

impl EmergencyStop {
    /// Watches those objectives that stop the load. None if there are none.
    pub fn new(objectives: &[Objective]) -> Option<Self> {
        let watch = |objective: &Objective| {
            // Both were checked with the scenario.
            let metric = objective.metric.parse::<Metric>().ok()?;
            let bound = metric.unit().of(objective.below?)?;
            let (operations, sale, disks) = Default::default();
            Some(Watched { objective: objective.clone(), metric, bound, operations, sale, disks, peak_bytes: 0 })
        };
        let watched: Vec<Watched> = objectives.iter().filter(|objective| objective.abort).filter_map(watch).collect();
        let has_outages = watched.iter().any(|watched| matches!(watched.metric, Metric::Outage(_) | Metric::LeaderOutage));
        (!watched.is_empty()).then(|| Self {
            watched,
            began: None,
            warming_since: None,
            is_over: false,
            second: 0,
            operations: Operations::default(),
            has_orders: false,
            outages: has_outages.then(OngoingOutages::default),
            samples: BTreeMap::new(),
            breach: None,
        })
    }

    /// Returns the breach once, with the event that reveals it.
    pub fn observe(&mut self, event: &Event) -> Option<&Breach> {
        if self.is_over {
            return None;
        }
        // Outages are judged before the event counts, because it may be the success that ends one.
        let outage = self.judge_outages(event);
        self.count(event);
        self.breach = outage.or_else(|| self.judge_each_second(event));
        self.is_over |= self.breach.is_some();
        self.breach.as_ref()
    }

    pub(crate) fn into_breach(self) -> Option<Breach> {
        self.breach
    }

    fn judge_outages(&mut self, event: &Event) -> Option<Breach> {
        let (began, outages) = (self.began.or(self.warming_since)?, self.outages.as_mut()?);
        outages.advance(event);
        self.watched.iter().find_map(|watched| watched.judge_outage(outages, began))
    }

    fn judge_each_second(&mut self, event: &Event) -> Option<Breach> {
        let now = if let Event::Metrics(sample) = event { sample.at } else { event.time()? };
        let second = now.saturating_sub(self.began?) / SECOND;
        if second <= self.second {
            return None;
        }
        self.second = second;
        let in_flight = self.operations.in_flight(now);
        self.watched.iter().find_map(|watched| watched.judge(second, &in_flight))
    }

    fn count(&mut self, event: &Event) {
        self.outages.iter_mut().for_each(|outages| outages.observe(event));
        if let Some(ended) = self.operations.observe(event).filter(|ended| ended.is_counted) {
            self.count_ended(&ended, event);
        }
        match event {
            Event::OrderPlaced(_) => self.has_orders = true,
            Event::Load(_) => {
                for shed in self.operations.take_shed() {
                    self.watched.iter_mut().for_each(|watched| watched.operations.add(self.second, watched.tally_of_latency(&shed)));
                }
            }
            Event::Phase(began) if began.phase == Phase::Measurement => self.began = self.began.or(Some(began.at)),
            Event::Phase(began) if matches!(began.phase, Phase::Calibration | Phase::WarmUp) => {
                _ = self.warming_since.get_or_insert(began.at)
            }
            Event::Phase(began) => self.is_over |= matches!(began.phase, Phase::LoadOver | Phase::Drain),
            Event::Metrics(sample) if self.began.is_some_and(|began| began <= sample.at) => self.count_metrics(sample),
            _ => {}
        }
    }

    fn count_ended(&mut self, ended: &EndedOperation, event: &Event) {
        // An order that tried to write had found its tickets.
        let has_tried_to_write = matches!(event, Event::OrderClosed(closed) if closed.attempts > 0);
        let shows_stock =
            ended.sample.sold || (has_tried_to_write && ended.sample.purpose == Purpose::Purchase && !ended.sample.is_refusal());
        for watched in &mut self.watched {
            let tally = watched.tally_of_ended(ended, event, self.has_orders);
            watched.operations.add(self.second, tally);
            if !ended.sample.is_refusal() {
                watched.sale.add(tally);
            }
            if shows_stock {
                watched.sale.confirm(self.second);
            }
        }
    }

    /// Like the final result, this uses a member's metrics only once the member has been read twice.
    fn count_metrics(&mut self, sample: &MetricsSample) {
        let Some(metrics) = &sample.metrics else { return };
        let Some(earlier) = self.samples.insert(sample.member, sample.clone()) else { return };
        for watched in &mut self.watched {
            match watched.metric {
                Metric::Members(Resource::Memory) => watched.peak_bytes = watched.peak_bytes.max(metrics.resident_bytes),
                Metric::Members(Resource::Database) => watched.peak_bytes = watched.peak_bytes.max(metrics.database_bytes),
                Metric::Members(Resource::Disk(write, _)) => {
                    let mut writes = DiskHistogram::default();
                    writes.add(write, &earlier, sample);
                    let bad = Part { count: writes.slower_than(watched.bound), of: writes.slower_than(0.0) };
                    watched.disks.entry(sample.member).or_default().add(self.second, Tally { bad, ..Tally::default() });
                }
                _ => {}
            }
        }
    }
}

impl Watched {
    /// What an operation that this event has ended adds to the metric.
    fn tally_of_ended(&self, EndedOperation { sample, failed, .. }: &EndedOperation, event: &Event, has_orders: bool) -> Tally {
        let order = match event {
            Event::OrderClosed(closed) if sample.purpose == Purpose::Purchase => Some(&closed.outcome),
            _ => None,
        };
        let is_bad = match self.metric {
            Metric::Latency { .. } => return self.tally_of_latency(sample),
            _ if !sample.is_load() => None,
            Metric::FailedShare => Some(failed.is_some()),
            Metric::UnknownShare if has_orders => order.map(|outcome| *outcome == OrderOutcome::Unknown),
            Metric::UnknownShare => Some(failed.as_ref().is_some_and(|failed| failed.failure.is_unknown())),
            Metric::ConflictShare => order.map(|outcome| *outcome == OrderOutcome::Conflict),
            _ => None,
        };
        Tally { bad: is_bad.map(Part::one).unwrap_or_default(), ..Tally::default() }
    }

    fn tally_of_latency(&self, sample: &Sample) -> Tally {
        let Metric::Latency { operation, clock, .. } = self.metric else { return Tally::default() };
        let kind = if operation == Timed::SoldPurchase { Timed::All(Purpose::Purchase) } else { operation };
        if !sample.is_of(kind) {
            return Tally::default();
        }
        let in_milliseconds = |sample: Sample| Some(sample.microseconds(clock).filter(|_| sample.is_of(operation))? as f64 / 1e3);
        let latency = match sample.outcome {
            // A quick refusal doesn't make a cluster fast, but a slow operation doesn't stop being slow by failing in the end.
            Outcome::Error => in_milliseconds(sample.with_outcome(Outcome::TimedOut)).filter(|latency| *latency >= self.bound),
            _ => in_milliseconds(*sample),
        };
        let has_ended = sample.outcome.is_success() || sample.outcome.is_failure();
        let failed = if has_ended { Part::one(sample.outcome.is_failure()) } else { Part::default() };
        Tally { failed, ..latency.map(|latency| Tally::of_latency(latency, self.bound)).unwrap_or_default() }
    }

    fn judge_outage(&self, outages: &OngoingOutages, began: Nanos) -> Option<Breach> {
        let moments = outages.of(self.metric)?;
        let length_ms = moments[1].saturating_sub(moments[0]) as f64 / 1e6;
        let stretch = moments.map(|at| at.saturating_sub(began) as f64 / 1e9);
        (length_ms >= self.bound).then(|| self.breach(Evidence::AtLeast(length_ms), stretch))
    }

    /// Judges what happened before this second began.
    fn judge(&self, second: u64, in_flight: &[Sample]) -> Option<Breach> {
        if self.peak_bytes > 0 && self.peak_bytes as f64 >= self.bound {
            return Some(self.breach(Evidence::Exactly(self.peak_bytes as f64), [0.0, second as f64]));
        }
        // Without these, a stall would show only when its operations time out.
        let overdue: Tally = in_flight.iter().map(|sample| self.tally_of_latency(sample)).filter(|tally| tally.bad.count > 0).sum();
        let all_tallies = self.disks.values().chain([&self.operations]).chain(self.sale.if_selling(second));
        let mut stretches = all_tallies.flat_map(|tallies| tallies.stretches(second, overdue));
        stretches.find_map(|(from, tally)| {
            let evidence = self.evidence(tally, from == 0).or_else(|| {
                let is_failing = second - from >= RECENT_SECONDS && tally.failed.clearly_exceeds(FAILED_SHARE_MAX);
                is_failing.then(|| Evidence::Failing(tally.failed.share()))
            });
            Some(self.breach(evidence?, [from as f64, second as f64]))
        })
    }

    /// The whole load only has to reach the bound, as in the final result. A long run has many short stretches, of which some would
    /// reach it by chance, so a share or a percentile must exceed it clearly there.
    fn evidence(&self, tally: Tally, is_whole_load: bool) -> Option<Evidence> {
        let exceeds = |allowed: f64, least: u64| (is_whole_load && tally.bad.reaches(allowed, least)) || tally.bad.clearly_exceeds(allowed);
        let is_slow = |statistic: Statistic, least: u64| {
            let allowed = statistic.quantile().map_or(0.0, |quantile| 1.0 - quantile);
            exceeds(allowed, statistic.operations_min().max(least)).then(|| Evidence::Slow(tally.bad.share()))
        };
        let least = if tally.slow_ms >= SLOW_TIME_MIN * self.bound { 1 } else { OPERATIONS_MIN };
        let if_reached = |figure: f64| (tally.bad.of > 0 && figure >= self.bound).then_some(Evidence::AtLeast(figure));
        match self.metric {
            Metric::Latency { statistic: Statistic::Mean, .. } => if_reached(tally.mean(least)),
            Metric::Latency { statistic: Statistic::Stddev, .. } => if_reached(tally.deviation(OPERATIONS_MIN)),
            Metric::Latency { statistic, .. } => is_slow(statistic, OPERATIONS_MIN),
            Metric::Members(Resource::Disk(_, statistic)) => is_slow(statistic, 1),
            _ => exceeds(self.bound, OPERATIONS_MIN).then(|| Evidence::Exactly(tally.bad.share())),
        }
    }

    fn breach(&self, evidence: Evidence, stretch: [f64; 2]) -> Breach {
        Breach { objective: self.objective.clone(), metric: self.metric, bound: self.bound, evidence, stretch }
    }
}

impl Breach {
    /// The figure of the metric in its stretch of the load, and whether that is only a lower bound.
    pub(crate) fn figure(&self) -> Option<(f64, bool)> {
        match self.evidence {
            Evidence::Exactly(figure) => Some((figure, false)),
            Evidence::AtLeast(figure) => Some((figure, true)),
            Evidence::Slow(_) => Some((self.bound, true)),
            Evidence::Failing(_) => None,
        }
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (metric, shown) = (self.metric, |figure: f64| with_unit(figure, self.metric.unit()));
        let [from, until] = self.stretch.map(seconds);
        let when = match self.stretch[0] > 0.0 {
            true => format!("between {from} and {until} into the load"),
            false => format!("in the first {until} of the load"),
        };
        let bound = shown(self.bound);
        match self.evidence {
            Evidence::Exactly(figure) => write!(out, "{metric} was {} {when}", shown(figure)),
            Evidence::AtLeast(figure) => write!(out, "{metric} was at least {} {when}", shown(figure)),
            Evidence::Slow(share) => write!(out, "{metric} was at least {bound} {when} ({} took that long)", precise_percent(share)),
            Evidence::Failing(share) => {
                write!(out, "{metric} was missed {when}, because {} of the operations failed", precise_percent(share))
            }
        }?;
        write!(out, "; required: below {bound}")
    }
}
