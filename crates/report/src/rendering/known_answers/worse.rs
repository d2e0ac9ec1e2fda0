//! Making a run worse never improves the outcome of an objective, its capacity, or its standing in a matrix.

use itertools::{Itertools as _, iproduct};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use ticketcd_base::settings::fate::{Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Metric, Statistic, Timed, Unit};
use ticketcd_base::settings::types::Objective;
use ticketcd_base::settings::units::{Bound, Span};
use ticketcd_history::annotation::Purpose;

use super::naive::{applies, metrics_of_plans};
use super::plan::{End, Fault, Kind, Operation, Plan, election, operations, plans};
use crate::deciding::matrix::criteria::{criteria, rankings};
use crate::deciding::matrix::variants::variants;
use crate::deciding::matrix::{MatrixResult, MatrixRow};
use crate::deciding::objectives::{ObjectiveOutcome, judge_one};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::measuring::figure::{Figure, Measured, Precision};
use crate::measuring::metrics::measure;
use crate::measuring::windows::Window;
use crate::testing::seeded;

#[derive(Clone, Debug)]
enum Harm {
    Delay(Index, u64),
    /// The slowest operations that were served end like this instead, after the same time.
    Fail(usize, End),
    /// An incident's outage and election last longer.
    Lengthen(usize, u64),
    /// A fault that begins this long after an earlier one, or just before it.
    Overlap {
        other: Index,
        after: i64,
        length: u64,
        member: u8,
    },
    Election(usize, (u64, u64)),
    LateExpiry(Index, u64),
    FailedKeepAlives,
    SilentWatch(u64),
    Usage(Index),
}

fn harms() -> impl Strategy<Value = Harm> {
    let overlap = (any::<Index>(), -50..200_i64, 100..2_000_u64, prop_oneof![Just(0), 0..5_u8]);
    prop_oneof![
        2 => (any::<Index>(), 1..2_000_u64).prop_map(|(operation, by)| Harm::Delay(operation, by)),
        3 => (1..6_usize, select(vec![End::Error, End::Timeout, End::Never])).prop_map(|(count, end)| Harm::Fail(count, end)),
        2 => (0..3_usize, 1..2_000_u64).prop_map(|(incident, by)| Harm::Lengthen(incident, by)),
        3 => overlap.prop_map(|(other, after, length, member)| Harm::Overlap { other, after, length, member }),
        2 => (0..3_usize, election()).prop_map(|(incident, election)| Harm::Election(incident, election)),
        1 => (any::<Index>(), 1..6_000_u64).prop_map(|(lease, by)| Harm::LateExpiry(lease, by)),
        1 => Just(Harm::FailedKeepAlives),
        1 => (1_000..7_000_u64).prop_map(Harm::SilentWatch),
        1 => any::<Index>().prop_map(Harm::Usage),
    ]
}

impl Harm {
    fn done_to(&self, plan: &Plan) -> Plan {
        let (faults, mut plan) = (plan.all_faults(), plan.clone());
        let served = plan.operations.iter_mut().filter(|operation| operation.end == End::Served && operation.kind != Kind::AbandonedLock);
        let mut served = served.sorted_by_key(|operation| std::cmp::Reverse(operation.took)).collect_vec();
        match *self {
            Self::Delay(operation, by) if !served.is_empty() => operation.get_mut(&mut served).took += by,
            Self::Fail(count, end) => served.into_iter().take(count).for_each(|operation| operation.end = end),
            Self::Lengthen(incident, by) => {
                plan.incidents[incident].outage += by;
                plan.incidents[incident].election.iter_mut().for_each(|(_, length)| *length += by);
            }
            Self::Overlap { other, after, length, member } if !faults.is_empty() => {
                plan.faults.push(Fault { from: other.get(&faults).from.saturating_add_signed(after).max(1_001), length, member });
            }
            Self::Election(incident, election) => drop(plan.incidents[incident].election.get_or_insert(election)),
            Self::LateExpiry(lease, by) if !plan.leases.is_empty() => lease.get_mut(&mut plan.leases).late += by,
            Self::FailedKeepAlives => plan.leases.iter_mut().flat_map(|lease| &mut lease.keep_alive).for_each(|(_, is_ok)| *is_ok = false),
            Self::SilentWatch(at) => plan.silence = Some(plan.silence.map_or(at, |silence| silence.min(at))),
            Self::Usage(reading) => *reading.get_mut(&mut plan.usage) = 5,
            Self::Delay(..) | Self::Overlap { .. } | Self::LateExpiry(..) => {}
        }
        plan.settled()
    }

    /// Whether a metric may rightly fall although this harm was done.
    fn may_improve(&self, metric: Metric, window: &Window) -> bool {
        let is_delay = matches!(self, Self::Delay(..));
        match metric {
            // These describe how the buyers compete, and an order that fails has not lost to another.
            Metric::ConflictShare | Metric::AttemptsPerSuccess => true,
            // A late success may land in the middle of an outage, or in a later phase.
            Metric::Outage(_) | Metric::LeaderOutage => is_delay,
            Metric::PurchasesPerSecond => is_delay && !window.is_whole_load,
            // An election that ends later belongs to the fault that follows.
            Metric::LeaderChanges => !window.owns_its_end,
            // A write that was refused, or that is still in flight when the record ends, has no event to time.
            Metric::Latency { operation: Timed::Delivery(_), .. } => matches!(self, Self::Fail(_, End::Error | End::Never)),
            _ => false,
        }
    }
}

/// Whether a metric may rightly fall when an order fails and so moves to another row. The number of failures and the long waits of all
/// rows together must not.
fn is_of_one_row(metric: Metric) -> bool {
    let Metric::Fates(FateMetric::Cell(_, fate, column)) = metric else { return false };
    fate != Fate::Failed || matches!(column, FateColumn::P50 | FateColumn::P99)
}

/// The end of a figure's range that decides whether an objective is met.
fn worst(figure: &Figure) -> f64 {
    if figure.unit == Unit::PerSecond { -figure.value } else { figure.range()[1] }
}

/// The tightest objective that `after` meets, if `before` does not meet it. A figure that was not measured before is left out, because
/// the harm may be what gave it its samples.
fn newly_met(metric: Metric, before: &Measured, after: &Measured) -> Option<String> {
    let (old, new) = before.as_ref().ok().zip(after.as_ref().ok())?;
    // Histograms keep three digits, and successes within a millisecond are kept as one.
    let slack = if matches!(metric, Metric::Outage(_) | Metric::LeaderOutage) { 2.0 } else { 1e-6 };
    let limit = Some(worst(new) + 0.002 * worst(new).abs() + slack).filter(|limit| limit.is_finite())?;
    if worst(old) < limit && !old.leaves_most_out() {
        return None;
    }
    let (below, above) = match metric.unit() {
        Unit::PerSecond => (None, Some(Bound::Number(-limit))),
        Unit::Milliseconds => (Some(Bound::Time(Span(std::time::Duration::from_secs_f64(limit / 1e3)))), None),
        Unit::Bytes => (Some(Bound::Size(limit)), None),
        Unit::Share | Unit::Processors | Unit::Count => (Some(Bound::Number(limit)), None),
    };
    let objective = Objective { metric: metric.to_string(), phase: "steady".into(), below, above, operations_min: None, abort: false };
    let [before, after] = [before, after].map(|measured| judge_one(&objective, measured, false, None));
    (before.outcome != ObjectiveOutcome::Met && after.outcome == ObjectiveOutcome::Met)
        .then(|| format!("at first {}; then {}", before.sentence, after.sentence))
}

/// A bound on purchases holds for two groups of orders. This is the figure of those that were served, which is what must not improve when
/// an order joins or leaves the group that found the tickets sold out.
fn of_served_orders(measured: Measured) -> Measured {
    let figure = measured?;
    if !matches!(figure.precision, Precision::Operations { .. }) {
        return Ok(figure);
    }
    Ok(Figure { precision: Precision::Exact, value: figure.compared_value(), ..figure })
}

fn is_of_all_purchases(metric: Metric) -> bool {
    matches!(metric, Metric::Latency { operation: Timed::All(Purpose::Purchase), .. })
}

/// A run of a matrix: its rate, and its verdict.
type Row = (f64, RunVerdict);

/// The exit code of a matrix of two variants, and whether the first one is its only winner.
fn standing(metric: Metric, first: &[Row], second: &[Row]) -> (u8, bool) {
    let mut matrix = MatrixResult::new(String::new(), 1, 1, Vec::new());
    let blank = MatrixRow::new(&RunResult { stopped_early: true, ..RunResult::default() }, String::new());
    for (variant, &(rate, verdict)) in first.iter().map(|row| ("first", row)).chain(second.iter().map(|row| ("second", row))) {
        // A run that its missed objective stopped has no figures at all.
        let figures = [(metric, rate), (Metric::ShedShare, 0.0)].into_iter();
        let figures =
            figures.filter(|_| verdict != RunVerdict::ObjectiveMissed).map(|(metric, value)| (metric.to_string(), value)).collect();
        matrix.rows.push(MatrixRow { variant: variant.to_owned(), verdict, exit_code: verdict.exit_code(), figures, ..blank.clone() });
    }
    let variants = variants(&matrix);
    let ranked = variants.iter().filter(|variant| variant.is_sound()).collect_vec();
    let rankings = rankings(&ranked, criteria(&variants, &ranked).0);
    let wins = rankings.first().is_some_and(|ranking| matches!(&ranking.leaders[..], [only] if only.variant.id == "first"));
    (matrix.exit_code(), wins)
}

proptest! {
    #![proptest_config(seeded(64))]

    #[test]
    fn a_worse_run_never_meets_an_objective_that_the_better_one_did_not(
        plan in plans(),
        harm in harms(),
        // A standard deviation falls when fast operations get slower.
        statistic in select(&Statistic::ALL[..7]),
        clock in select(&[Clock::Response, Clock::Service][..]),
    ) {
        let plans = [plan.clone(), harm.done_to(&plan)];
        // An order that fails instead of being refused joins the orders that a share is taken of. It is `failed_share` that rises then.
        let refusals = |plan: &Plan| plan.operations.iter().filter(|operation| (operation.kind, operation.end) == (Kind::SoldOut, End::Served)).count();
        let has_lost_refusal = refusals(&plans[1]) < refusals(&plans[0]);
        let has_more_orders = |metric: Metric| metric == Metric::UnknownShare && has_lost_refusal;
        let has_new_failure = plans[0].operations.iter().zip(&plans[1].operations).any(|(before, after)| before.end != after.end);
        let has_other_orders = |metric: Metric| has_more_orders(metric) || has_new_failure && is_of_one_row(metric);
        let [before, after] = plans.each_ref().map(|plan| plan.measured(&plan.history()));
        // A new fault shortens the calm phases around it, so they are no longer the same phases.
        let (windows, later) = (before.0.timeline.windows(), after.0.timeline.windows());
        let is_same = |window: &&Window| later.iter().any(|other| (&other.name, other.from, other.until) == (&window.name, window.from, window.until));
        for (window, metric) in iproduct!(windows.iter().filter(is_same), metrics_of_plans(statistic, clock)) {
            if applies(metric, window) && !harm.may_improve(metric, window) && !has_other_orders(metric) {
                let [before, after] = [&before, &after].map(|(statistics, lines)| measure(metric, &window.name, statistics, lines));
                let before = if has_lost_refusal && is_of_all_purchases(metric) { of_served_orders(before) } else { before };
                let met = newly_met(metric, &before, &after);
                prop_assert!(met.is_none(), "in `{}`, {}", window.name, met.unwrap());
            }
        }
    }

    #[test]
    fn quick_refusals_never_meet_an_objective_that_was_not_met_without_them(
        plan in plans(),
        moments in vec(1_000..6_900_u64, 30..100),
        statistic in select(&Statistic::ALL[..7]),
        clock in select(&[Clock::Response, Clock::Service][..]),
    ) {
        let mut refusing = plan.clone();
        refusing.operations.extend(moments.into_iter().map(|due| Operation { kind: Kind::SoldOut, end: End::Served, due, queued: 0, took: 1, member: 0 }));
        // Nothing is refused quickly during an outage.
        let mut refusing = refusing.settled();
        let added = refusing.operations.split_off(plan.operations.len());
        refusing.operations.extend(added.into_iter().filter(|operation| operation.end == End::Served));
        let has_shed = plan.operations.iter().any(|operation| operation.end == End::Shed);
        let [before, after] = [plan, refusing].map(|plan| plan.measured(&plan.history()));
        for (window, metric) in iproduct!(&before.0.timeline.windows(), metrics_of_plans(statistic, clock)) {
            let may_improve = match metric {
                // A refusal needs a linearizable read, so it does show that the cluster was up.
                Metric::Outage(_) | Metric::LeaderOutage => true,
                // Its term can also date an election more precisely, and so move it into another phase.
                Metric::LeaderChanges => !window.is_whole_load,
                // These describe the refusals themselves.
                Metric::Fates(FateMetric::Cell(_, Fate::SoldOut, FateColumn::P50 | FateColumn::P99)) => true,
                // A shed operation has no kind, and is given one by the mix of the others.
                Metric::Latency { .. } | Metric::SlowestMember { .. } | Metric::Fates(_) => has_shed,
                _ => false,
            };
            if applies(metric, window) && !may_improve {
                let [before, after] = [&before, &after].map(|(statistics, lines)| measure(metric, &window.name, statistics, lines));
                let before = if is_of_all_purchases(metric) { of_served_orders(before) } else { before };
                let met = newly_met(metric, &before, &after);
                prop_assert!(met.is_none(), "in `{}`, {}", window.name, met.unwrap());
            }
        }
    }

    #[test]
    fn running_on_after_the_sell_out_changes_no_rate_latency_or_share(
        plan in plans(),
        later in vec(operations(), 1..100),
        statistic in select(&Statistic::ALL[..]),
        clock in select(&[Clock::Response, Clock::Service][..]),
    ) {
        const LAST_SALE: u64 = 4_500;
        let mut plan = Plan { is_sold_out: true, ..plan };
        plan.operations.retain(|operation| operation.end != End::Shed && (operation.kind != Kind::Sale || operation.done() < LAST_SALE));
        plan.operations.push(Operation { kind: Kind::Sale, end: End::Served, due: LAST_SALE - 10, queued: 0, took: 10, member: 0 });
        let mut running_on = plan.clone();
        let later = later.into_iter().filter(|operation| operation.kind != Kind::Sale && operation.end != End::Shed);
        running_on.operations.extend(later.map(|operation| Operation { due: LAST_SALE + 1 + operation.due % 2_000, ..operation }));
        let [before, after] = [plan, running_on].map(|plan| plan.measured(&plan.history()));
        for (window, metric) in iproduct!(&before.0.timeline.windows(), metrics_of_plans(statistic, clock)) {
            let is_of_sale = match metric {
                Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. } => !matches!(operation, Timed::Delivery(_)),
                _ => matches!(metric.unit(), Unit::PerSecond | Unit::Share),
            };
            if applies(metric, window) && is_of_sale {
                let figures = [&before, &after].map(|(statistics, lines)| measure(metric, &window.name, statistics, lines));
                // The later orders must meet a bound on purchases too, but they change nothing about those that were served.
                let figures = if is_of_all_purchases(metric) { figures.map(of_served_orders) } else { figures };
                let [before, after] = figures.map(|figure| figure.ok().map(|figure| figure.range()));
                prop_assert_eq!(before, after, "{} in `{}`", metric, window.name);
            }
        }
    }

    #[test]
    fn a_worse_search_never_finds_a_higher_capacity(plan in plans(), harm in harms()) {
        // Most steps must be met for there to be a capacity to lose.
        let mut plan = Plan { is_search: true, incidents: Default::default(), ..plan };
        plan.operations.iter_mut().for_each(|operation| (operation.kind, operation.end) = (Kind::Query(Purpose::Put), End::Served));
        let [before, after] = [plan.clone(), harm.done_to(&plan)].map(|plan| plan.measured(&plan.history()).0.capacity.unwrap().per_second);
        prop_assert!(after <= before, "from {before:?} to {after:?}");
    }

    #[test]
    fn a_worse_run_never_wins_a_matrix_or_makes_it_pass(
        rates in [vec(50.0..200.0, 2..5), vec(90.0..110.0, 2..5)],
        metric in select(vec![Metric::OperationsPerSecond, Metric::Capacity]),
        factor in prop_oneof![Just(0.0), 0.1..1.0],
        verdict in select(vec![RunVerdict::ObjectiveMissed, RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::ProgramFailed, RunVerdict::Violation]),
    ) {
        let [first, second] = rates.map(|rates| rates.into_iter().sorted_by(f64::total_cmp).map(|rate| (rate, RunVerdict::Pass)).collect_vec());
        let (_, won) = standing(metric, &first, &second);
        for worse in [(first[0].0 * factor, RunVerdict::Pass), (first[0].0, verdict)] {
            for runs in [[&[worse], &first[1..]].concat(), [&[worse], &first[..]].concat()] {
                let (code, wins) = standing(metric, &runs, &second);
                prop_assert_eq!(code == 0, worse.1 == RunVerdict::Pass, "exit code {} with {:?}", code, worse);
                // An extra run may prove that a difference is real, so this rule applies only when a run was changed.
                prop_assert!(won || !wins || runs.len() > first.len(), "{runs:?} wins");
            }
        }
    }
}
