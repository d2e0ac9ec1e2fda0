//! Findings, figures, actions and randomness for the tests of reporters.

use std::collections::BTreeMap;

use proptest::test_runner::{Config, RngSeed};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::metric::{Access, DiskWrite, Metric, Resource, Statistic};
use ticketcd_base::settings::period::{Period, When};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, ProcessAction, ProcessOperation};
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};

use crate::deciding::result::RunResult;
use crate::measuring::availability::AvailabilityResult;
use crate::measuring::figure::{Figure, Precision, Timeout};
use crate::measuring::latency::{LatencyLine, grants_per_second};

/// For results that a test has made up, and that have no history.
pub(super) fn never_rebuilt(_: &std::path::Path) -> Result<crate::Report, String> {
    Err("it has no history".to_owned())
}

/// The value of each metric of the whole load, by name.
pub(super) fn figures(result: &RunResult) -> BTreeMap<&str, f64> {
    result.figures.of_whole_load().map(|(name, figure)| (name, figure.compared_value())).collect()
}

/// Gives a result that a test has made up the figures that go with its tables.
pub(super) fn with_figures(result: RunResult) -> RunResult {
    let load = &result.load;
    let values = [
        (Metric::PurchasesPerSecond, (load.orders() > 0).then_some(load.purchases_per_second)),
        (Metric::OperationsPerSecond, Some(load.operations_per_second)),
        (Metric::KeysPerSecond, load.keys_per_second),
        (Metric::GrantsPerSecond, grants_per_second(&result.latency, &Period::Steady)),
        (Metric::ShedShare, Some(load.shed as f64 / load.offered.max(1) as f64)),
        (Metric::FailedShare, load.failed_share),
    ];
    let values = values.into_iter().chain(Resource::ALL.map(|resource| (Metric::Members(resource), result.resources.most(resource))));
    let fsync = Resource::Disk(DiskWrite::Fsync, Statistic::Mean);
    let figure = |metric: Metric, value: f64| Figure {
        samples: (metric == Metric::PurchasesPerSecond).then_some(load.sold),
        ..Figure::exact(value, metric.unit())
    };
    let values = values.chain([(Metric::Members(fsync), result.resources.most(fsync))]);
    let mut figures: Vec<_> = values.filter_map(|(metric, value)| Some((metric, Period::Steady, figure(metric, value?)))).collect();
    figures.extend(result.capacity.iter().map(|capacity| (Metric::Capacity, Period::Steady, capacity.figure())));
    figures.extend(result.latency.iter().flat_map(figures_of_line));
    figures.extend(result.availability.iter().flat_map(|availability| costs(&availability.whole, Period::Steady)));
    for (number, fault) in (1..).zip(&result.faults) {
        figures.extend(fault.availability.iter().flat_map(|cost| costs(cost, Period::Fault(When::During, number))));
    }
    RunResult { figures: figures.into_iter().collect(), ..result }
}

fn figures_of_line(line: &LatencyLine) -> [(Metric, Period, Figure); 8] {
    Statistic::ALL.map(|statistic| {
        let figure = line.figure(statistic);
        let precision = Precision::Operations {
            timed: line.count,
            unmeasured: line.unmeasured,
            at_most: figure.range()[1],
            is_lower_bound: figure.is_lower_bound(),
            timeout: Timeout::Load,
            without_refusals: None,
        };
        (Metric::Latency { operation: line.operation, clock: line.clock, statistic }, line.phase.clone(), Figure { precision, ..figure })
    })
}

fn costs(cost: &AvailabilityResult, phase: Period) -> impl Iterator<Item = (Metric, Period, Figure)> {
    let outages = [(Metric::Outage(Access::Write), cost.write_outage), (Metric::Outage(Access::Read), cost.read_outage)];
    let outages = outages.into_iter().chain([(Metric::LeaderOutage, cost.leader_outage)]);
    let outages = outages.filter_map(|(metric, outage)| Some((metric, outage?.figure())));
    let failed = (Metric::FailedRequests, Figure::exact(cost.failed_requests as f64, Metric::FailedRequests.unit()));
    outages.chain([failed]).map(move |(metric, figure)| (metric, phase.clone(), figure))
}

/// Properties try the same cases every time. To try more of them, set `PROPTEST_CASES`.
pub(super) fn seeded(cases: u32) -> Config {
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(cases);
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, max_shrink_time: 60_000, ..Config::default() }
}

/// A log-normal factor around 1 with this standard deviation.
pub(super) fn noise(random: &mut ChaCha8Rng, size: f64) -> f64 {
    (size * ((0..12).map(|_| random.random::<f64>()).sum::<f64>() - 6.0)).exp()
}

/// What the ledger reports of one order: a single anomaly of this kind, explained in one sentence, and 4,718 orders as evidence.
pub(super) fn found_by_ledger(kind: &str, sentence: &str) -> Finding {
    let anomaly = Anomaly { explanation: vec![sentence.to_owned()], ..Anomaly::default() };
    let group = AnomalyGroup {
        kind: kind.to_owned(),
        count: 1,
        first: anomaly.clone(),
        worst: anomaly.clone(),
        last: anomaly,
        ..AnomalyGroup::default()
    };
    Finding { anomalies: vec![group], ..finding("ledger", Verdict::Violation, &[("acknowledged", 4_718)]) }
}

/// A finding without anomalies.
pub(super) fn finding(name: &str, verdict: Verdict, evidence: &[(&str, u64)]) -> Finding {
    let evidence = evidence.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    Finding {
        name: name.to_owned(),
        verdict,
        reason: None,
        grounds: None,
        evidence,
        anomalies: Vec::new(),
        revenue: Vec::new(),
        stock: Vec::new(),
        sales: None,
    }
}

/// A successful action on a member's process.
pub(super) fn done_to(member: u8, operation: ProcessOperation) -> FaultAction {
    let result = ActionResult::Succeeded(ActionOutcome::Done);
    FaultAction::Process(ProcessAction { member: MemberIndex(member), pid: None, operation, result, etcd: None })
}
