//! A second definition of every metric: what `ticketcd scenario metrics` says, computed straight from the history with plain lists.
//!
//! It shares nothing with the measurements but the bounds of the phases. Where a description leaves room, such as for a moment between two
//! samples of the members' status, a definition gives the least and the most that the figure can be.

use std::collections::{BTreeMap, BTreeSet};

use itertools::{Itertools as _, iproduct};
use proptest::prelude::*;
use proptest::sample::select;
use ticketcd_base::settings::fate::{self, Demand, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Access, Clock, DiskWrite, Metric, Resource, Statistic, Timed};
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultStage};
use ticketcd_history::metrics::MemberMetrics;
use ticketcd_history::request::{Request, ResponseBody};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBody, WatchEvent};
use ticketcd_history::writer::HistoryWriter;
use ticketcd_history::{MemberIndex, Nanos};

use super::history::{MS, terms};
use super::plan::{End, Fault, Incident, KEYS_PER_TXN, Kind, Lease, Operation, Plan, plans, step_objective};
use crate::deciding::build::build;
use crate::deciding::result::RunResult;
use crate::deciding::terms::Terms;
use crate::measuring::figure::Measured;
use crate::measuring::metrics::measure;
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Window};
use crate::testing::seeded;

/// The least and the most that a figure can be; none if there is nothing to measure.
type Expected = Option<[f64; 2]>;

type Span = (Nanos, Nanos);

#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Succeeded,
    Abandoned,
    Error,
    TimedOut,
    Shed,
    Unfinished,
}

struct Timing<'history> {
    purpose: Purpose,
    due: Nanos,
    sent: Nanos,
    done: Nanos,
    fate: Fate,
    member: Option<MemberIndex>,
    order: Option<&'history OrderOutcome>,
}

impl Timing<'_> {
    fn is_refusal(&self) -> bool {
        self.order == Some(&OrderOutcome::SoldOut)
    }
}

struct Call<'history> {
    invoke: &'history Invoke,
    returned: Option<&'history Return>,
}

impl Call<'_> {
    fn done(&self) -> Nanos {
        self.returned.map_or(Nanos::MAX, |returned| returned.done)
    }

    fn response(&self) -> Option<&ticketcd_history::request::Response> {
        if let CallOutcome::Ok(response) = &self.returned?.outcome { Some(response) } else { None }
    }

    fn has_failed(&self) -> bool {
        self.returned.is_some() && self.response().is_none()
    }

    fn access(&self) -> Option<Access> {
        let request = &self.invoke.request;
        request.may_write().then_some(Access::Write).or(request.is_linearizable().then_some(Access::Read))
    }

    /// Whether a client of the load needs it to succeed.
    fn is_of_load(&self) -> bool {
        !matches!(self.invoke.purpose, Purpose::Seed | Purpose::Barrier | Purpose::Invalid | Purpose::Housekeeping | Purpose::Defragment)
    }
}

struct Naive<'history> {
    events: &'history [Event],
    load: Window,
    calls: Vec<Call<'history>>,
    /// What was due in the measurement window.
    timings: Vec<Timing<'history>>,
    /// Each event of a watch, with its member and its arrival.
    deliveries: Vec<(MemberIndex, Nanos, &'history WatchEvent)>,
    /// When each fault began and ended, and its recovery time.
    faults: BTreeMap<usize, (Span, Nanos)>,
}

fn exactly(value: f64) -> Expected {
    Some([value; 2])
}

fn ms(nanos: Nanos) -> f64 {
    nanos as f64 / 1e6
}

fn share(part: usize, all: usize) -> Expected {
    exactly(part as f64 / all as f64).filter(|_| all > 0)
}

fn highest(figures: impl Iterator<Item = Expected>) -> Expected {
    figures.flatten().reduce(|one, other| [one[0].max(other[0]), one[1].max(other[1])])
}

fn of_values(statistic: Statistic, values: impl Iterator<Item = f64>) -> Option<f64> {
    let values = Some(values.sorted_by(f64::total_cmp).collect_vec()).filter(|values| !values.is_empty())?;
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    Some(match statistic {
        Statistic::Mean => mean,
        Statistic::Stddev => (values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / count).sqrt(),
        _ => values[(statistic.quantile().unwrap_or(1.0) * count).ceil() as usize - 1],
    })
}

impl<'history> Naive<'history> {
    fn new(events: &'history [Event], load: Window) -> Self {
        let mut naive = Self { events, load, calls: Vec::new(), timings: Vec::new(), deliveries: Vec::new(), faults: BTreeMap::new() };
        for event in events {
            match event {
                Event::Invoke(invoke) => naive.calls.push(Call { invoke, returned: None }),
                Event::Return(returned) => {
                    naive.calls.iter_mut().rfind(|call| call.invoke.id == returned.id).unwrap().returned = Some(returned)
                }
                Event::WatchBatch(batch) => {
                    let WatchBody::Events(changes) = &batch.body else { continue };
                    naive.deliveries.extend(changes.iter().map(|change| (MemberIndex(batch.subscription as u8), batch.at, change)));
                }
                Event::Fault(fault) => {
                    let ((from, until), recovery) = naive.faults.entry(fault.fault as usize).or_default();
                    match fault.stage {
                        FaultStage::Healed { recovered_after, .. } => (*until, *recovery) = (fault.at, recovered_after),
                        _ => *from = fault.at,
                    }
                }
                _ => {}
            }
        }
        naive.timings = events.iter().flat_map(|event| naive.timings_of(event)).filter(|timing| timing.due >= naive.load.from).collect();
        naive
    }

    fn end(&self) -> Nanos {
        self.events.last().and_then(Event::time).unwrap()
    }

    /// In these histories, each operation has a worker of its own.
    fn last_call(&self, worker: u32) -> &Call<'history> {
        self.calls.iter().rfind(|call| call.invoke.id.worker == worker).unwrap()
    }

    fn timings_of(&self, event: &'history Event) -> Vec<Timing<'history>> {
        let timing = |purpose, due, sent, done, fate, member| Timing { purpose, due, sent, done, fate, member, order: None };
        let fate = |call: &Call<'_>| match call.returned.map(|returned| &returned.outcome) {
            None => Fate::Unfinished,
            Some(CallOutcome::Ok(_)) => Fate::Succeeded,
            Some(outcome) if outcome.is_timeout() => Fate::TimedOut,
            Some(_) => Fate::Error,
        };
        match event {
            Event::OrderPlaced(placed) => {
                let call = self.last_call(placed.order.buyer);
                let order = self.events.iter().find_map(|event| match event {
                    Event::OrderClosed(closed) if closed.order == placed.order => Some(&closed.outcome),
                    _ => None,
                });
                let member = (!call.invoke.orders.is_empty()).then_some(call.invoke.member);
                vec![Timing {
                    order,
                    ..timing(Purpose::Purchase, placed.due, placed.sent, call.done().min(self.end()), fate(call), member)
                }]
            }
            Event::QueryClosed(query) => {
                let call = self.last_call(query.worker);
                let fate = if query.responded && call.has_failed() { Fate::Abandoned } else { fate(call) };
                vec![timing(query.purpose, query.due, query.sent, query.done, fate, Some(call.invoke.member))]
            }
            Event::Invoke(invoke) if invoke.purpose != Purpose::Purchase => {
                let call = self.last_call(invoke.id.worker);
                let unfinished = timing(invoke.purpose, invoke.sent, invoke.sent, self.end(), Fate::Unfinished, Some(invoke.member));
                Vec::from_iter((call.invoke.id == invoke.id && call.returned.is_none()).then_some(unfinished))
            }
            Event::Load(sample) => sample
                .shed_operations
                .iter()
                .map(|shed| timing(Purpose::Put, shed.due, 0, shed.due + shed.waited, Fate::Shed, None))
                .collect(),
            _ => Vec::new(),
        }
    }

    fn operations(&self) -> impl Iterator<Item = &Timing<'history>> {
        self.timings.iter().filter(|timing| !Timed::All(timing.purpose).is_housekeeping())
    }

    fn count(&self, is_meant: impl Fn(&Timing<'_>) -> bool) -> usize {
        self.operations().filter(|timing| is_meant(timing)).count()
    }

    /// This `match` has no wildcard, so a new metric does not compile without its definition.
    fn expected(&self, metric: Metric, window: &Window) -> Expected {
        let has_failed = |timing: &Timing<'_>| matches!(timing.fate, Fate::Error | Fate::TimedOut);
        let ended = self.count(|timing| !matches!(timing.fate, Fate::Shed | Fate::Unfinished) && !timing.is_refusal());
        let orders = self.count(|timing| timing.purpose == Purpose::Purchase && !timing.is_refusal());
        let rate = |worth: &dyn Fn(&Timing<'_>) -> u32| {
            let succeeded = self.timings.iter().filter(|timing| timing.fate == Fate::Succeeded && window.contains(timing.done));
            exactly(f64::from(succeeded.filter(|timing| !timing.is_refusal()).map(worth).sum::<u32>()) / window.seconds())
        };
        match metric {
            Metric::Latency { operation: Timed::Delivery(member), statistic, .. } => self.delivery(member, statistic),
            Metric::Latency { operation, clock, statistic } => self.latency(operation, clock, statistic, None, window),
            Metric::SlowestMember { operation, clock, statistic } => {
                highest((0..7).map(|member| self.latency(operation, clock, statistic, Some(MemberIndex(member)), window)))
            }
            Metric::PurchasesPerSecond if self.count(|timing| timing.purpose == Purpose::Purchase && timing.order.is_some()) == 0 => None,
            Metric::PurchasesPerSecond => rate(&|timing| matches!(timing.order, Some(OrderOutcome::Sold { .. })).into()),
            Metric::OperationsPerSecond => rate(&|timing| (!Timed::All(timing.purpose).is_housekeeping()).into()),
            Metric::KeysPerSecond => {
                rate(&|timing| u32::from(timing.purpose == Purpose::Put) + KEYS_PER_TXN * u32::from(timing.purpose == Purpose::Txn))
            }
            Metric::GrantsPerSecond => rate(&|timing| (timing.purpose == Purpose::Acquire).into()),
            Metric::Capacity => self.capacity(),
            Metric::ShedShare => share(self.count(|timing| timing.fate == Fate::Shed), self.count(|timing| !timing.is_refusal())),
            Metric::FailedShare => share(self.count(has_failed), ended),
            Metric::UnknownShare if self.count(|timing| timing.purpose == Purpose::Purchase) == 0 => {
                share(self.count(|timing| timing.fate == Fate::TimedOut), ended)
            }
            Metric::UnknownShare => {
                let is_unknown = |order: Option<&OrderOutcome>| matches!(order, None | Some(OrderOutcome::Unknown));
                share(self.count(|timing| timing.purpose == Purpose::Purchase && is_unknown(timing.order)), orders)
            }
            Metric::ConflictShare => share(self.count(|timing| timing.order == Some(&OrderOutcome::Conflict)), orders),
            Metric::AttemptsPerSuccess => {
                let purchases =
                    self.calls.iter().filter(|call| call.invoke.purpose == Purpose::Purchase && window.contains(call.invoke.sent));
                let held = purchases.filter_map(|call| match call.response()?.body {
                    ResponseBody::Txn { succeeded, .. } => Some(succeeded),
                    _ => None,
                });
                share(held.clone().count(), held.filter(|held| *held).count())
            }
            Metric::Recovery => {
                let faults = self.faults.iter().filter(|(index, _)| window.is_whole_load || window.fault == Some(**index));
                highest(faults.map(|(_, (_, recovery))| exactly(ms(*recovery))))
            }
            Metric::Outage(access) => self.outage(access, window),
            Metric::LeaderOutage => Some([0, 1].map(|end| self.longest(self.elections().into_iter().map(|spans| spans[end]), window))),
            Metric::LeaderChanges => {
                let counts =
                    |&(lost, won): &Span| won >= window.from && if window.owns_its_end { lost } else { won + 200 * MS } < window.until;
                let may_count = |&(lost, won): &Span| won >= window.from && lost < window.until;
                let elections = self.elections();
                let least = elections.iter().filter(|spans| counts(&spans[0])).count();
                Some([least, elections.iter().filter(|spans| may_count(&spans[1])).count()].map(|count| count as f64))
            }
            Metric::LeaseLateness => self.lease_lateness(),
            Metric::Fates(metric) => self.of_orders(metric),
            Metric::FailedRequests => self.failed_requests(window),
            Metric::Members(resource) => {
                highest((0..7).map(|member| self.resource(resource, MemberIndex(member), window).and_then(exactly)))
            }
        }
    }

    /// These histories have no crowd, so `fans.rs` has the second definition of the fans' metrics.
    fn of_orders(&self, metric: FateMetric) -> Expected {
        let orders = self.timings.iter().filter(|timing| timing.purpose == Purpose::Purchase);
        if metric.demand() == Demand::Fans || orders.clone().next().is_none() {
            return None;
        }
        let fate_of = |timing: &Timing<'_>| match (timing.fate, timing.order) {
            (Fate::Error | Fate::TimedOut, _) => fate::Fate::Failed,
            (_, Some(OrderOutcome::Sold { .. })) => fate::Fate::GotTickets,
            (_, Some(OrderOutcome::SoldOut)) => fate::Fate::SoldOut,
            (_, Some(OrderOutcome::Conflict)) => fate::Fate::GaveUp,
            _ => fate::Fate::Unfinished,
        };
        let (fate, column) = match metric {
            FateMetric::Cell(_, fate, column) => (Some(fate), column),
            _ => (None, FateColumn::WaitedOverBound),
        };
        let waits = orders.filter(|timing| fate.is_none_or(|fate| fate == fate_of(timing))).map(|timing| ms(timing.done - timing.due));
        exactly(match column {
            FateColumn::Count => waits.count() as f64,
            FateColumn::P50 => of_values(Statistic::P50, waits)?,
            FateColumn::P99 => of_values(Statistic::P99, waits)?,
            FateColumn::WaitedOverBound => waits.filter(|wait| *wait > 1_000.0).count() as f64,
        })
    }

    fn latency(&self, operation: Timed, clock: Clock, statistic: Statistic, member: Option<MemberIndex>, window: &Window) -> Expected {
        let is_sold = |timing: &Timing<'_>| matches!(timing.order, Some(OrderOutcome::Sold { .. }));
        let is_meant = |timing: &&Timing<'_>| match operation {
            Timed::All(purpose) => timing.purpose == purpose,
            // An order that was cut short might have been sold.
            _ => timing.purpose == Purpose::Purchase && (is_sold(timing) || timing.fate != Fate::Succeeded),
        };
        let is_timed = |timing: &&Timing<'_>| timing.fate != Fate::Error && (timing.fate != Fate::Shed || clock == Clock::Response);
        let is_here =
            |timing: &&Timing<'_>| window.due().contains(&timing.due) && member.is_none_or(|member| timing.member == Some(member));
        let mut timings = self.timings.iter().filter(is_meant).filter(is_timed).filter(is_here);
        let took = |timing: &Timing<'_>| ms(timing.done - if clock == Clock::Response { timing.due } else { timing.sent });
        let value = of_values(statistic, timings.clone().filter(|timing| !timing.is_refusal()).map(took))?;
        let of_refusals = of_values(statistic, timings.clone().filter(|timing| timing.is_refusal()).map(took));
        let value = of_refusals.map_or(value, |of_refusals| value.max(of_refusals));
        // Had the operations that were cut short taken longer, they might have been closer to the mean.
        let least = if statistic == Statistic::Stddev && timings.any(|timing| timing.fate != Fate::Succeeded) { 0.0 } else { value };
        (operation != Timed::SoldPurchase || member.is_some() || self.timings.iter().any(is_sold)).then_some([least, value])
    }

    fn delivery(&self, member: Option<MemberIndex>, statistic: Statistic) -> Expected {
        let writes = self.calls.iter().filter(|call| call.is_of_load() && self.load.contains(call.invoke.sent));
        let sent: BTreeMap<_, _> =
            writes.filter_map(|call| Some((call.response().filter(|response| response.wrote())?.revision, call.invoke.sent))).collect();
        let arrivals = self.deliveries.iter().filter(|(from, ..)| member.is_none_or(|member| member == *from));
        exactly(of_values(statistic, arrivals.filter_map(|(_, at, event)| Some(ms(at - sent.get(&event.kv.mod_revision)?))))?)
    }

    /// No step that missed may count, and the estimate is near the rate up to which all of them were met.
    fn capacity(&self) -> Expected {
        let steps = self.events.iter().filter_map(|event| if let Event::RateStep(step) = event { Some(step) } else { None });
        let steps = steps.map(|step| {
            let window = Window { from: step.from, until: step.until, ..Window::default() };
            let count = |fates: &[Fate]| self.count(|timing| window.contains(timing.due) && fates.contains(&timing.fate));
            let puts = self.timings.iter().filter(|timing| timing.purpose == Purpose::Put && window.contains(timing.due));
            let p90 =
                of_values(Statistic::P90, puts.map(|put| if put.fate == Fate::Succeeded { ms(put.done - put.due) } else { f64::INFINITY }));
            let unsold = self.count(|timing| {
                window.contains(timing.due) && matches!(timing.order, Some(OrderOutcome::SoldOut | OrderOutcome::Conflict))
            });
            let is_met = count(&[Fate::Error, Fate::TimedOut, Fate::Shed]) == 0 && p90.is_some_and(|p90| p90 < 500.0);
            (step.millihertz as f64 / 1e3, is_met, unsold)
        });
        let most = steps.clone().map(|(rate, is_met, _)| if is_met { rate } else { 0.0 }).reduce(f64::max)?;
        Some([steps.take_while(|(_, is_met, unsold)| *is_met && *unsold == 0).last().map_or(0.0, |(rate, ..)| 0.75 * rate), most])
    }

    /// The longest of some spans. One that overlaps a fault counts in full, and so does one that outlasts the load.
    fn longest(&self, spans: impl Iterator<Item = Span>, window: &Window) -> f64 {
        let bounds = if window.fault.is_some() { &self.load } else { window };
        let until = if bounds.until == self.load.until { Nanos::MAX } else { bounds.until };
        let overlapping = spans.filter(|(began, ended)| *began < window.until && *ended > window.from);
        overlapping.map(|(began, ended)| ms(ended.min(until) - began.max(bounds.from))).fold(0.0, f64::max)
    }

    fn outage(&self, access: Access, window: &Window) -> Expected {
        let calls = || self.calls.iter().filter(|call| call.is_of_load() && call.access().is_some());
        let own = || calls().filter(|call| call.access() == Some(access));
        // Idle time doesn't count as an outage. If no request of this kind is waiting or has just failed, any success ends the gap.
        let is_idle = |at: Nanos| {
            let last = own().filter(|call| (self.load.from..at).contains(&call.done())).max_by_key(|call| call.done());
            own().all(|call| !(call.invoke.sent..call.done()).contains(&at)) && !last.is_some_and(Call::has_failed)
        };
        let successes =
            calls().filter(|call| call.response().is_some() && (call.access() == Some(access) || is_idle(call.done()))).collect_vec();
        let first = self.calls.iter().filter(|call| call.is_of_load()).map(|call| call.invoke.sent).min()?.max(self.load.from);
        let gaps = |ends: Vec<Nanos>, last: Nanos| {
            let ends = ends.into_iter().filter(|at| (first..last).contains(at)).sorted();
            self.longest([first].into_iter().chain(ends).chain([last]).tuple_windows(), window)
        };
        // A response may come from the queue of a cluster that a fault has stopped since.
        let is_proof = |call: &&&Call<'_>| self.faults.values().all(|((from, _), _)| !(call.invoke.sent..call.done()).contains(from));
        let proofs = successes.iter().filter(is_proof).map(|call| call.done()).collect_vec();
        let last = proofs.iter().copied().filter(|at| *at >= self.load.until).min().unwrap_or(self.end());
        Some([gaps(successes.iter().map(|call| call.done()).collect(), self.load.until), gaps(proofs, last)])
    }

    /// For each election, the time in which there certainly was no leader, and the time in which there may have been none.
    fn elections(&self) -> Vec<[Span; 2]> {
        let statuses = self.events.iter().filter_map(|event| match event {
            Event::Sample(sample) if sample.member == MemberIndex(0) => Some((sample.at, sample.status.as_ref()?)),
            _ => None,
        });
        let with_leader = statuses.filter(|(_, status)| status.leader_id != 0).tuple_windows();
        let changes = with_leader.filter(|((_, old), (_, new))| old.raft_term != new.raft_term);
        let spans = changes.map(|((last, _), (first, _))| {
            let (noticed, faults) = (last + 200 * MS, self.faults.values());
            let cause = faults.filter(|((from, until), _)| (*from..=*until).contains(&noticed)).map(|((from, _), _)| *from);
            [(noticed, first - 200 * MS), (cause.fold(last, Nanos::min), first)]
        });
        spans.collect()
    }

    fn lease_lateness(&self) -> Expected {
        let lateness = |grant: &Call<'_>| {
            let Request::LeaseGrant { id, ttl } = grant.invoke.request else { return None };
            let last = self.calls.iter().rfind(|call| call.invoke.request == Request::LeaseKeepAlive { id }).unwrap_or(grant);
            // After a failed keep-alive, nobody knows when the lease was due.
            let due = last.response().map(|_| last.done() + ttl as u64 * SECOND)?;
            let (.., attached) = self.deliveries.iter().find(|(.., event)| event.kv.lease == id)?;
            match self.deliveries.iter().find(|(.., event)| event.deleted && event.kv.key == attached.kv.key) {
                Some((_, expired, _)) => exactly(ms(expired - due)),
                None => Some([ms(self.calls.last()?.invoke.sent - due), ms(self.end() - due)]),
            }
        };
        highest(self.calls.iter().map(lateness))
    }

    fn failed_requests(&self, window: &Window) -> Expected {
        let was_on_purpose = |call: &Call<'_>| {
            self.events
                .iter()
                .any(|event| matches!(event, Event::QueryClosed(query) if query.worker == call.invoke.id.worker && query.responded))
        };
        let failed = self.calls.iter().filter(|call| call.is_of_load() && call.has_failed() && !was_on_purpose(call));
        let count = |follow_on: Nanos| {
            let is_meant = |call: &&Call<'_>| match window.fault.map(|fault| self.faults[&fault].0) {
                Some((from, until)) => call.done() >= from && call.invoke.sent <= until + follow_on,
                None => window.contains(call.invoke.sent),
            };
            failed.clone().filter(is_meant).count() as f64
        };
        Some([count(0), count(FOLLOW_ON_TIME)])
    }

    fn resource(&self, resource: Resource, member: MemberIndex, window: &Window) -> Option<f64> {
        let all = self.events.iter().filter_map(|event| match event {
            Event::Metrics(sample) if sample.member == member => Some((sample.at, sample.metrics.as_deref()?)),
            _ => None,
        });
        let mut readings = all.clone().filter(|(at, _)| window.contains(*at)).collect_vec();
        // The members are read once more when the load ends.
        if window.until == self.load.until
            && window.fault.is_none()
            && (readings.len() > 1 || matches!(resource, Resource::Memory | Resource::Database))
        {
            readings.extend(all.clone().find(|(at, _)| (window.until..window.until + SECOND).contains(at)));
        }
        let peak = |bytes: fn(&MemberMetrics) -> u64| readings.iter().map(|(_, metrics)| bytes(metrics) as f64).reduce(f64::max);
        let (&(from, first), &(until, last)) = (readings.first()?, readings.last()?);
        match resource {
            Resource::Memory => peak(|metrics| metrics.resident_bytes),
            Resource::Database => peak(|metrics| metrics.database_bytes),
            _ if from == until => None,
            Resource::Processor => Some((last.cpu_us - first.cpu_us) as f64 / 1e3 / ms(until - from)),
            Resource::Disk(write, statistic) => {
                let [(timer, buckets), (later_timer, later_buckets)] = [first, last].map(|metrics| match write {
                    DiskWrite::Fsync => (metrics.fsync, &metrics.fsync_buckets),
                    DiskWrite::Commit => (metrics.backend_commit, &metrics.backend_commit_buckets),
                });
                if statistic == Statistic::Mean {
                    return Some((later_timer.sum_us - timer.sum_us) as f64 / 1e3 / (later_timer.count - timer.count) as f64);
                }
                let grown =
                    buckets.iter().zip(later_buckets).map(|(then, now)| (now.at_most_us.unwrap() as f64 / 1e3, now.count - then.count));
                of_values(statistic, grown.flat_map(|(ms, writes)| std::iter::repeat_n(ms, writes as usize)))
            }
        }
    }

    /// Why a figure contradicts its definition, if it does.
    fn objection(&self, metric: Metric, window: &Window, measured: &Measured) -> Option<String> {
        let expected = self.expected(metric, window);
        let has_no_request = |access: Option<Access>| {
            let mut ended = self.calls.iter().filter(|call| call.is_of_load() && window.contains(call.done()));
            ended.all(|call| call.access().is_none() || access.is_some_and(|access| call.access() != Some(access)))
        };
        let agrees = match (measured, expected, metric) {
            (Ok(figure), Some([least, most]), _) => {
                // Histograms keep three digits, and successes within a millisecond are kept as one.
                let slack = match metric {
                    Metric::Latency { statistic: Statistic::Stddev, .. } | Metric::SlowestMember { statistic: Statistic::Stddev, .. } => {
                        2.0
                    }
                    Metric::Outage(_) | Metric::LeaderOutage | Metric::LeaseLateness => 2.0,
                    _ => 1e-9,
                };
                // A percentile of disk writes that is a lower bound has the lower end of its bucket.
                let is_halved = matches!(metric, Metric::Members(Resource::Disk(..))) && figure.is_lower_bound();
                (least * if is_halved { 0.5 } else { 0.998 } - slack..=most * 1.002 + slack).contains(&figure.value)
            }
            (Err(_), Some(_), Metric::Outage(access)) => has_no_request(Some(access)),
            (Err(_), Some([least, _]), Metric::FailedRequests) => least == 0.0 && has_no_request(None),
            (measured, expected, _) => measured.is_err() && expected.is_none(),
        };
        let measured = measured.as_ref().map(|figure| figure.value);
        (!agrees).then(|| format!("{metric} in `{}` is {measured:?}, but its definition gives {expected:?}", window.name))
    }
}

/// The metrics that a random plan can have. Each plan gets one statistic and one clock, because every latency takes a pass of its own.
pub(super) fn metrics_of_plans(statistic: Statistic, clock: Clock) -> Vec<Metric> {
    let operations = [Purpose::Put, Purpose::Lock, Purpose::Purchase].map(Timed::All).into_iter().chain([Timed::SoldPurchase]);
    let latencies = operations
        .flat_map(|operation| [Metric::Latency { operation, clock, statistic }, Metric::SlowestMember { operation, clock, statistic }]);
    let members = [None, Some(MemberIndex(0)), Some(MemberIndex(2))];
    let deliveries = members.map(|member| Metric::Latency { operation: Timed::Delivery(member), clock: Clock::Service, statistic });
    let disks = DiskWrite::ALL
        .map(|write| Metric::Members(Resource::Disk(write, statistic)))
        .into_iter()
        .filter(|_| statistic != Statistic::Stddev);
    // These come from settings of the scenario, which only a run directory has.
    let others = Metric::descriptions()
        .map(|(metric, _)| metric)
        .filter(|metric| !matches!(metric, Metric::KeysPerSecond | Metric::GrantsPerSecond));
    let fates = FateMetric::all().filter(|metric| metric.demand() == Demand::Orders).map(Metric::Fates);
    others.chain(disks).chain(latencies).chain(deliveries).chain(fates).collect()
}

/// Whether an objective can ask for a metric in a window.
pub(super) fn applies(metric: Metric, window: &Window) -> bool {
    window.is_whole_load || metric.has_parts() && !matches!(metric, Metric::Latency { operation: Timed::Delivery(_), .. })
}

/// Seven members, every kind of operation, two overlapping faults, an election and a search.
fn plan_of_everything() -> Plan {
    let queries = Metric::OPERATIONS.into_iter().filter_map(|operation| match operation {
        Timed::All(purpose) if purpose != Purpose::Purchase => Some(Kind::Query(purpose)),
        _ => None,
    });
    let kinds = queries.chain([Kind::Sale, Kind::SoldOut, Kind::Conflict, Kind::AbandonedLock]).collect_vec();
    let operations = iproduct!(0..8_u64, kinds).zip(0_u64..).map(|((round, kind), number)| Operation {
        kind,
        end: if round == 7 && number % 3 == 0 { End::Error } else { End::Served },
        due: 1_010 + number * 21,
        queued: number % 5,
        took: 3 + number * 37 % 101,
        member: (number % 7) as u8,
    });
    let failover = Incident { start: 100, fault: Some((0, 900)), outage: 600, election: Some((200, 400)) };
    let plan = Plan {
        members: 7,
        operations: operations.collect(),
        incidents: [Incident::default(), Incident::default(), failover],
        faults: vec![Fault { from: 5_200, length: 700, member: 3 }],
        leases: vec![
            Lease { ttl_seconds: 2, keep_alive: None, late: 300 },
            Lease { ttl_seconds: 4, keep_alive: Some((1_500, true)), late: 2_400 },
        ],
        usage: vec![0, 1, 0, 3, 1, 0, 2, 5, 0, 1, 4],
        exit: None,
        silence: None,
        is_search: true,
        is_sold_out: false,
    };
    plan.settled()
}

#[test]
fn every_metric_of_a_run_directory_equals_its_naive_definition() {
    let (plan, directory) = (plan_of_everything(), tempfile::tempdir().unwrap());
    let (events, run) = (plan.history(), RunDir::new(directory.path()));
    run.write_info(&plan.info()).unwrap();
    std::fs::write(run.scenario(), "search = { step = '1s' }").unwrap();
    let mut history = HistoryWriter::create(&run.history()).unwrap();
    events.iter().for_each(|event| history.append(event).unwrap());
    history.finish(run.bound_files().unwrap()).unwrap();
    let with_keys = |path: &str, text: &str| {
        terms(path, text).map(|terms| Terms { keys_per_txn: Some(KEYS_PER_TXN), objectives: vec![step_objective()], ..terms })
    };
    let report = build(directory.path(), with_keys).unwrap();
    let load = report.statistics.timeline.load().unwrap();
    let naive = Naive::new(&events, load.clone());
    let stored: RunResult = serde_json::from_str(&serde_json::to_string(&report.result).unwrap()).unwrap();
    assert_eq!(stored.figures, report.result.figures);
    let mut objections = BTreeSet::new();
    for (metric, name) in Metric::all() {
        match stored.figures.get(metric, &Period::Steady) {
            Some(figure) => objections.extend(naive.objection(metric, &load, &Ok(figure.clone()))),
            // No single run has both fans and other orders, or every outcome.
            None if matches!(metric, Metric::Fates(_)) && naive.expected(metric, &load).is_none() => {}
            None => objections.extend([format!("{name} was not measured")]),
        }
    }
    assert!(objections.is_empty(), "{objections:#?}");
}

proptest! {
    #![proptest_config(seeded(48))]

    #[test]
    fn the_metrics_of_any_history_equal_their_naive_definitions(
        plan in plans(),
        is_search: bool,
        statistic in select(&Statistic::ALL[..]),
        clock in select(&[Clock::Response, Clock::Service][..]),
    ) {
        let plan = Plan { is_search, ..plan };
        let events = plan.history();
        let (statistics, lines) = plan.measured(&events);
        let windows = statistics.timeline.windows().into_iter().filter(|window| !matches!(window.name, Period::Step(_))).collect_vec();
        let naive = Naive::new(&events, windows[0].clone());
        for (metric, window) in iproduct!(metrics_of_plans(statistic, clock), &windows).filter(|(metric, window)| applies(*metric, window)) {
            let objection = naive.objection(metric, window, &measure(metric, &window.name, &statistics, &lines));
            prop_assert!(objection.is_none(), "{}", objection.unwrap());
        }
    }
}
