//! Counts a sale again from what its buyers were told, without any of the report's code.
//!
//! The buyers' side leaves some things open, such as whether an order without a response was carried out. A figure then has to lie between
//! the least and the most that it could be.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::path::Path;

use ticketcd_history::Nanos;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Phase};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::RunResult;
use ticketcd_report::objectives::ObjectiveOutcome;

use super::printed::{Number, Printed, count_of, numbers, seconds_after};
use super::wish::Wish;

/// The report's histograms keep three digits.
const HISTOGRAM_ERROR: f64 = 0.01;

/// How much later than its buyer ticketcd's own watch may learn of the last sale, on a busy machine.
const WATCH_DELAY_MAX_SECONDS: f64 = 1.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Sold,
    SoldOut,
    GaveUp,
    /// It may have been carried out.
    Unknown,
    /// The cluster did not serve it.
    Failed,
    /// It was rejected for a reason that may lie with the buyer or with the cluster, or the history ends before it does.
    Other,
}

impl Answer {
    fn of(outcome: &OrderOutcome) -> Self {
        match outcome {
            OrderOutcome::Sold { .. } => Self::Sold,
            OrderOutcome::SoldOut => Self::SoldOut,
            OrderOutcome::Conflict => Self::GaveUp,
            OrderOutcome::Unknown => Self::Unknown,
            OrderOutcome::Rejected { cause: RejectionCause::Unavailable | RejectionCause::TimedOut, .. } => Self::Failed,
            OrderOutcome::Rejected { .. } | OrderOutcome::Accepted => Self::Other,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Order {
    due: Nanos,
    done: Nanos,
    answer: Answer,
    tickets: i64,
    paid_cents: i64,
}

impl Order {
    fn seconds(&self) -> f64 {
        seconds(self.done.saturating_sub(self.due))
    }

    fn may_have_failed(&self) -> bool {
        matches!(self.answer, Answer::Unknown | Answer::Failed | Answer::Other)
    }
}

fn seconds(time: Nanos) -> f64 {
    time as f64 / 1e9
}

#[derive(Default)]
pub struct Recount {
    /// Those of the warm-up too. The generated sales cancel none.
    orders: Vec<Order>,
    /// From when to when each query lasted that got no response.
    failed_queries: Vec<RangeInclusive<Nanos>>,
    has_queries: bool,
    began: Option<Nanos>,
    ended: Option<Nanos>,
    was_interrupted: bool,
    pub faults: Vec<FaultEvent>,
}

/// The differences between a summary and the recount.
#[derive(Default)]
struct Disagreements(Vec<String>);

impl Disagreements {
    fn expect_within<T: PartialOrd + std::fmt::Debug>(&mut self, what: &str, printed: T, recounted: RangeInclusive<T>) {
        if !recounted.contains(&printed) {
            self.0.push(format!("{what} is printed as {printed:?}, but the history gives {recounted:?}"));
        }
    }

    fn expect_rounded(&mut self, what: &str, printed: Number, recounted: RangeInclusive<f64>) {
        // A value on the border between two printed ones may be rounded either way.
        let rounding = printed.rounding * 1.001;
        self.expect_within(what, printed.value, recounted.start() - rounding..=recounted.end() + rounding);
    }
}

impl Recount {
    pub fn of(run: &Path) -> Self {
        let mut recount = Self::default();
        let mut open = HashMap::new();
        for event in HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap) {
            match event {
                Event::OrderPlaced(placed) => {
                    let tickets = placed.items.iter().map(|(_, quantity)| quantity).sum();
                    open.insert(placed.order, recount.orders.len());
                    recount.orders.push(Order { due: placed.due, done: Nanos::MAX, answer: Answer::Other, tickets, paid_cents: 0 });
                }
                Event::OrderClosed(closed) => {
                    let order = &mut recount.orders[open.remove(&closed.order).unwrap()];
                    *order = Order { done: closed.done, answer: Answer::of(&closed.outcome), paid_cents: closed.paid_cents, ..*order };
                }
                Event::QueryClosed(query) => {
                    recount.has_queries = true;
                    if !query.responded {
                        recount.failed_queries.push(query.due..=query.done);
                    }
                }
                Event::Phase(began) if began.phase == Phase::Measurement => recount.began = Some(began.at),
                Event::Phase(began) if matches!(began.phase, Phase::LoadOver | Phase::Drain) => _ = recount.ended.get_or_insert(began.at),
                Event::Fault(event) => recount.faults.push(event),
                Event::Ended(ended) => recount.was_interrupted = ended.interrupted,
                _ => {}
            }
        }
        recount
    }

    /// The orders of the measurement window.
    fn measured(&self) -> impl Iterator<Item = &Order> {
        self.orders.iter().filter(|order| self.began.is_some_and(|began| order.due >= began))
    }

    fn count(&self, answers: &[Answer]) -> usize {
        self.measured().filter(|order| answers.contains(&order.answer)).count()
    }

    pub fn disagreements(&self, printed: &Printed, wish: &Wish) -> Vec<String> {
        let mut found = Disagreements::default();
        if self.measured().next().is_none() {
            return Vec::new();
        }
        let is_staged = !printed.line("Staged").is_empty();
        for label in ["Tickets", "Revenue", if is_staged { "Orders" } else { "Throughput" }] {
            if numbers(printed.line(label)).is_empty() {
                found.0.push(format!("there is no figure behind {label:?}"));
            }
        }
        if !found.0.is_empty() {
            return found.0;
        }
        let is_restored = self.faults.iter().any(|event| matches!(event.stage, FaultStage::Effect(FaultEffect::Restored(_))));
        // An unsafe strategy and a restore both lose what buyers were told that they had.
        if wish.may_fail.is_empty() && !is_restored {
            self.check_tickets(printed, wish, &mut found);
            self.check_revenue(printed, &mut found);
        }
        self.check_orders(printed, is_staged, &mut found);
        self.check_failures(printed, &mut found);
        if is_staged {
            let timings = ["Throughput", "Latency", "got tickets"].into_iter().filter(|label| !printed.line(label).is_empty());
            found.0.extend(timings.map(|label| format!("a staged sale shows {label:?}")));
        } else {
            self.check_throughput(printed, &mut found);
            self.check_waits(printed, &mut found);
        }
        found.0
    }

    fn check_tickets(&self, printed: &Printed, wish: &Wish, found: &mut Disagreements) {
        let tickets = |answers: &[Answer]| {
            self.orders.iter().filter(|order| answers.contains(&order.answer)).map(|order| order.tickets as usize).sum::<usize>()
        };
        let [sold, stock, ..] = numbers(printed.line("Tickets"))[..] else { panic!("the tickets are not given as `N of M sold`") };
        let possible = tickets(&[Answer::Sold, Answer::Unknown, Answer::Other]).min(stock.count());
        found.expect_within("the number of tickets sold", sold.count(), tickets(&[Answer::Sold])..=possible);
        if let Some(wanted) = wish.tickets {
            found.expect_within("the stock", stock.count(), wanted as usize..=wanted as usize);
        }
    }

    fn check_revenue(&self, printed: &Printed, found: &mut Disagreements) {
        let receipts = self.orders.iter().map(|order| order.paid_cents).sum::<i64>() as f64 / 100.0;
        let has_unknown = self.orders.iter().any(|order| matches!(order.answer, Answer::Unknown | Answer::Other));
        let most = if has_unknown { f64::INFINITY } else { receipts };
        found.expect_rounded("the revenue", numbers(printed.line("Revenue"))[0], receipts..=most);
    }

    /// Every order is counted once: in the table of outcomes, or on one line if the sale was staged.
    fn check_orders(&self, printed: &Printed, is_staged: bool, found: &mut Disagreements) {
        let first_count = |label| numbers(printed.line(label)).first().map_or(0, |number| number.count());
        let [all, sold, sold_out, failed] = if is_staged {
            let part = |name| count_of(printed.line("Orders"), name);
            [first_count("Orders"), part("sold"), part("sold out"), part("failed")]
        } else {
            let rows = ["got tickets", "sold out", "refused", "gave up", "failed", "unfinished"];
            [rows.map(first_count).iter().sum(), first_count("got tickets"), first_count("sold out"), first_count("failed")]
        };
        let exactly = |answers| self.count(answers)..=self.count(answers);
        let total = self.measured().count();
        found.expect_within("the number of orders", all, total..=total);
        found.expect_within("the number of orders sold", sold, exactly(&[Answer::Sold]));
        found.expect_within("the number of sold-out responses", sold_out, exactly(&[Answer::SoldOut]));
        // An order that Ctrl-C has cut short is not a failure.
        let failed_min = if self.was_interrupted { 0 } else { self.count(&[Answer::Unknown, Answer::Failed]) };
        let failed_max = self.measured().filter(|order| order.may_have_failed()).count();
        found.expect_within("the number of failed orders", failed, failed_min..=failed_max);
    }

    fn check_failures(&self, printed: &Printed, found: &mut Disagreements) {
        if let [failed, ended, ref share @ ..] = numbers(printed.line("Failed"))[..] {
            let percent = 100.0 * failed.value / ended.value;
            if let Some(share) = share.first().filter(|_| (0.01..99.0).contains(&percent)) {
                found.expect_rounded("the share of failures", *share, percent..=percent);
            }
            // Sold-out responses must not dilute that share.
            let unrefused = self.measured().filter(|order| order.answer != Answer::SoldOut).count();
            if !self.has_queries {
                found.expect_within("the number of operations behind that share", ended.count(), self.count(&[Answer::Sold])..=unrefused);
            }
        }
        if let Some(unexplained) = numbers(printed.line("+ not due to a fault")).last() {
            let failed_orders = self.measured().filter(|order| order.may_have_failed()).map(|order| order.due..=order.done);
            let spans = self.fault_spans();
            let is_outside =
                |failure: &RangeInclusive<Nanos>| spans.iter().all(|span| failure.end() < span.start() || span.end() < failure.start());
            let outside = failed_orders.chain(self.failed_queries.iter().cloned()).filter(is_outside).count();
            found.expect_within("the number of failures that are not due to a fault", unexplained.count(), 0..=outside);
        }
    }

    /// From the injection of each fault until the cluster had recovered from it.
    fn fault_spans(&self) -> Vec<RangeInclusive<Nanos>> {
        let healed = |fault| self.faults.iter().find(|event| event.fault == fault && matches!(event.stage, FaultStage::Healed { .. }));
        let injections = self.faults.iter().filter(|event| matches!(event.stage, FaultStage::Injected { .. }));
        injections.map(|injected| injected.at..=healed(injected.fault).map_or(Nanos::MAX, |event| event.at)).collect()
    }

    fn last_confirmation(&self) -> Nanos {
        self.orders.iter().filter(|order| order.answer == Answer::Sold).map(|order| order.done).max().unwrap_or(0)
    }

    /// The rate is the sales divided by the time in which there was something to sell.
    fn check_throughput(&self, printed: &Printed, found: &mut Disagreements) {
        let line = printed.line("Throughput");
        let (Some(began), Some(ended)) = (self.began, self.ended) else { return };
        let [rate, in_time, ..] = numbers(line)[..] else { panic!("the throughput has no count") };
        let time = seconds_after(line, "sold in").expect("the throughput has no duration");
        let sold = self.measured().filter(|order| order.answer == Answer::Sold && order.done <= ended).count();
        found.expect_within("the number of sales behind the rate", in_time.count(), sold..=sold);
        if time.value > 0.0 && !line.starts_with("under") {
            let rates = in_time.value / time.range().end()..=in_time.value / time.range().start();
            found.expect_rounded("the rate of sales", rate, rates);
        }

        let load = seconds(ended - began);
        let last_sale = seconds(self.last_confirmation().clamp(began, ended) - began);
        let is_sold_out = matches!(numbers(printed.line("Tickets"))[..], [sold, stock, ..] if sold.value == stock.value);
        // The last ticket may have gone to an order without a response, at any later time.
        let has_unknown = self.orders.iter().any(|order| matches!(order.answer, Answer::Unknown | Answer::Other));
        let longest = if is_sold_out && !has_unknown { load.min(last_sale + WATCH_DELAY_MAX_SECONDS) } else { load };
        let has_refusals = self.count(&[Answer::SoldOut]) > 0;
        let shortest = if is_sold_out || has_refusals { last_sale } else { load };
        found.expect_rounded("the duration of the sale", time, shortest..=longest);
    }

    /// A row reads `2,004  4 ms  3.0 s  91`: the count, the p50, the p99, and how many waited over a second.
    fn check_waits(&self, printed: &Printed, found: &mut Disagreements) {
        for (label, answer) in [("got tickets", Answer::Sold), ("sold out", Answer::SoldOut)] {
            let mut waits: Vec<f64> = self.measured().filter(|order| order.answer == answer).map(Order::seconds).collect();
            waits.sort_by(f64::total_cmp);
            if waits.is_empty() {
                continue;
            }
            let cells: Vec<&str> = printed.line(label).split_whitespace().collect();
            let [_, p50, p50_unit, p99, p99_unit, over_bound] = cells[..] else {
                found.0.push(format!("the row {label:?} has the cells {cells:?}"));
                continue;
            };
            for (cell, quantile) in [(format!("{p50} {p50_unit}"), 0.5), (format!("{p99} {p99_unit}"), 0.99)] {
                let wait = waits[(quantile * waits.len() as f64).ceil() as usize - 1];
                let recounted = wait * (1.0 - HISTOGRAM_ERROR)..=wait * (1.0 + HISTOGRAM_ERROR);
                found.expect_rounded(&format!("the quantile {quantile} of {label:?}"), seconds_after(&cell, "").unwrap(), recounted);
            }
            // The report counts whole microseconds.
            let slow = waits.iter().filter(|wait| **wait >= 1.000_001).count();
            found.expect_within(&format!("the number of long waits for {label:?}"), numbers(over_bound)[0].count(), slow..=slow);
        }
    }

    /// The response time of the orders that were not answered "sold out". A failed order counts if it timed out, and an order after the
    /// last confirmation counts if tickets were left, so this tries the choices of them that give the least and the most.
    fn percentile(&self, quantile: f64) -> Option<RangeInclusive<f64>> {
        let last_confirmation = self.last_confirmation();
        let is_certain =
            |order: &&Order| order.answer == Answer::Sold || (order.answer == Answer::GaveUp && order.due <= last_confirmation);
        let (certain, optional): (Vec<&Order>, Vec<&Order>) =
            self.measured().filter(|order| order.answer != Answer::SoldOut).partition(is_certain);
        let [certain, optional] = [certain, optional].map(|orders| {
            let mut times: Vec<f64> = orders.into_iter().map(Order::seconds).collect();
            times.sort_by(f64::total_cmp);
            times
        });
        if certain.is_empty() {
            return None;
        }
        let up_to = |times: &[f64], limit: f64| times.partition_point(|time| *time <= limit) as f64;
        let below = |times: &[f64], limit: f64| times.partition_point(|time| *time < limit) as f64;
        let can_be_at_most = |limit: &f64| {
            let quicker = up_to(&optional, *limit);
            up_to(&certain, *limit) + quicker >= quantile * (certain.len() as f64 + quicker)
        };
        let can_be_at_least = |limit: &f64| {
            let slower = optional.len() as f64 - below(&optional, *limit);
            below(&certain, *limit) <= quantile * (certain.len() as f64 + slower)
        };
        let candidates = || certain.iter().chain(&optional).copied();
        let least = candidates().filter(can_be_at_most).min_by(f64::total_cmp)?;
        let most = candidates().filter(can_be_at_least).max_by(f64::total_cmp)?;
        Some(least * (1.0 - HISTOGRAM_ERROR)..=most * (1.0 + HISTOGRAM_ERROR))
    }

    /// A quick "sold out" never helps to meet a bound on purchases.
    pub fn disagreements_with_objective(&self, wish: &Wish, result: &RunResult) -> Vec<String> {
        let Some(bound) = wish.p99_bound.map(|bound| bound.as_secs_f64()) else { return Vec::new() };
        let Some(objective) = result.objectives.iter().find(|objective| objective.metric == "purchase.response.p99") else {
            return vec!["the objective on purchases has disappeared".to_owned()];
        };
        let Some(p99) = self.percentile(0.99) else { return Vec::new() };
        let last_confirmation = self.last_confirmation();
        // A slow "sold out" counts against the bound, and so does any slow order after the sell-out.
        let found_nothing = |order: &Order| order.answer == Answer::SoldOut || order.due > last_confirmation;
        let has_slow_refusal = self.measured().any(|order| found_nothing(order) && order.seconds() * (1.0 + HISTOGRAM_ERROR) >= bound);
        let is_wrong = match objective.outcome {
            ObjectiveOutcome::Met => *p99.start() >= bound,
            ObjectiveOutcome::Missed => *p99.end() < bound && !has_slow_refusal,
            ObjectiveOutcome::Unknown => false,
        };
        Vec::from_iter(is_wrong.then(|| format!("{:?} is {:?}, but the history gives {p99:?} s", objective.sentence, objective.outcome)))
    }
}
