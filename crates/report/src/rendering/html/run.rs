//! `report.html`: the run on one page, for people. It needs no network and no script: the charts are SVG, and each has its values
//! in a table.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::verdict::{AnomalyGroup, EventStock, Finding, StockSecond};
use ticketcd_judge::known_defects::KnownDefect;
use ticketcd_model::Cents;

use super::evidence::{self, Lanes};
use super::{Band, CLASSES, Chart, Line};
use crate::deciding::result::RunResult;
use crate::measuring::availability::{AvailabilityResult, RequestCounts};
use crate::measuring::latency::{Clock, LatencyFigure, LatencyLine, Spectrum, Statistic, Timed, clock_name};
use crate::measuring::rate_search::CapacityStep;
use crate::measuring::series::SecondResult;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, milliseconds, rate, seconds};
use crate::rendering::surroundings::Surroundings;
use crate::table::Table;

/// Sentences of one explanation, at most; the others are in `result.json`.
const SENTENCES_MAX: usize = 40;

/// Faults whose spectra are drawn, at most.
const SPECTRA_MAX: usize = 12;

/// The page. Its template calls the methods below.
#[derive(Template)]
#[template(path = "run.html")]
pub(crate) struct Page<'run> {
    pub(crate) result: &'run RunResult,
    pub(crate) surroundings: &'run [Surroundings],
}

/// A line over the seconds of the load: its name, its class, and its values.
type Curve = (&'static str, &'static str, fn(&SecondResult) -> Option<f64>);

const THROUGHPUT: [Curve; 3] = [
    ("sold", "one", |second| Some(second.sold as f64)),
    ("achieved", "four", |second| Some(second.achieved as f64)),
    ("offered", "two", |second| Some(second.offered as f64)),
];
const LATENCY: [Curve; 3] = [
    ("response p50", "one", |second| second.response_p50_ms),
    ("response p99", "two", |second| second.response_p99_ms),
    ("service p99", "three", |second| second.service_p99_ms),
];
const WAITING: [Curve; 2] =
    [("in flight", "one", |second| Some(f64::from(second.in_flight))), ("shed", "two", |second| Some(second.shed as f64))];

impl Page<'_> {
    /// The faults, as they are marked in charts over time.
    fn bands(&self) -> Vec<Band> {
        let band = |fault: &FaultResult| {
            let cost = fault.availability.as_ref().map(|availability| format!("; {}", availability.sentence())).unwrap_or_default();
            let text = format!("{}. {}{cost}", fault_name(fault), fault.what_happened);
            Some(Band { from: fault.start_seconds?, to: fault.end_seconds.unwrap_or(f64::MAX), text })
        };
        self.result.faults.iter().filter_map(band).collect()
    }

    /// Successful and failed requests in intervals that are short enough for an election to show.
    fn availability(&self) -> Option<Chart> {
        let availability = self.result.availability.as_ref()?;
        let length = availability.interval_seconds;
        let line = |name, class, requests: fn(&RequestCounts) -> u64| {
            let rates = availability.intervals.iter().map(|counts| Some(requests(counts) as f64 / length));
            availability.intervals.iter().any(|counts| requests(counts) > 0).then(|| Line::new(name, class, rates))
        };
        let writes = line("writes", "one", |counts| counts.writes);
        let reads = line("linearizable reads", "three", |counts| counts.reads);
        let failed = line("failed", "two", |counts| counts.failed);
        let title = format!("Requests per second, in intervals of {}", milliseconds(length * 1e3));
        Some(Chart::over_intervals(
            "availability",
            &title,
            "",
            length,
            [writes, reads, failed].into_iter().flatten().collect(),
            self.bands(),
        ))
    }

    fn over_time(&self) -> [Chart; 3] {
        let chart = |id, title, unit, curves: &[Curve]| {
            let lines = curves.iter().map(|(name, class, value)| Line::new(name, class, self.result.series.iter().map(value)));
            Chart::over_time(id, title, unit, lines.collect(), self.bands())
        };
        [
            chart("throughput", "Operations per second", "", &THROUGHPUT[usize::from(self.has_no_shop())..]),
            chart("latency", "Latency of the operations that were due in each second", " ms", &LATENCY),
            chart("waiting", "Operations in flight, and shed because every buyer was busy", "", &WAITING),
        ]
    }

    /// What was left and sold of the events that sold most, and the revenue that is unaccounted for, if any is.
    fn stock(&self) -> Vec<Chart> {
        let chart = |id, title, value: fn(&StockSecond) -> f64| {
            let lines = self.result.stock.iter().zip(CLASSES).map(|(stock, class)| self.stock_line(stock, class, value));
            Chart::over_time(id, title, "", lines.collect(), self.bands())
        };
        let mut charts = Vec::new();
        if !self.result.stock.is_empty() {
            charts.push(chart("stock-left", "Tickets left", |second| second.left as f64));
            charts.push(chart("stock-sold", "Tickets sold", |second| second.sold as f64));
        }
        if self.has_residual() {
            let title = "Revenue by the stock counters less revenue by the purchase records";
            charts.push(chart("residual", title, |second| second.residual_cents as f64 / 100.0));
        }
        charts
    }

    fn has_residual(&self) -> bool {
        self.result.stock.iter().flat_map(|stock| &stock.seconds).any(|second| second.residual_cents != 0)
    }

    fn revenue(&self) -> Table {
        // The buyers of a user's program are not recorded.
        let columns = if self.result.program.is_some() { 3 } else { 4 };
        let rows = self.result.revenue.iter().map(|row| {
            let receipts = row.receipts_cents + row.unknown_cents + row.other_cents;
            let [counters, records, receipts] = [row.counters_cents, row.records_cents, receipts].map(|cents| Cents(cents).to_string());
            [row.event_type.clone(), counters, records, receipts].into_iter().take(columns)
        });
        Table::new(&["event type", "#by counters", "#by records", "#by receipts"][..columns]).with(rows)
    }

    /// Latency against the offered rate, with the rates that were too much marked.
    fn capacity_curve(&self) -> Option<Chart> {
        let capacity = self.result.capacity.as_ref()?;
        // Of a rate that was measured several times, the last is drawn.
        let mut steps: Vec<&CapacityStep> = capacity.steps.iter().rev().collect();
        steps.sort_by(|one, other| one.offered_per_second.total_cmp(&other.offered_per_second));
        steps.dedup_by_key(|step| step.offered_per_second);
        let p50 = Line::new("response p50", "one", steps.iter().map(|step| step.p50_ms));
        let p99 = Line::new("response p99", "two", steps.iter().map(|step| step.p99_ms));
        let rates: Vec<f64> = steps.iter().map(|step| step.offered_per_second).collect();
        let bands = capacity.missed_at_per_second.map(|from| Band { from, to: f64::MAX, text: "missed".to_owned() });
        Some(Chart::over_rates("capacity", "Latency by the offered rate", &rates, vec![p50, p99], Vec::from_iter(bands)))
    }

    /// Whether there was a load, but no order: nothing was to be sold.
    fn has_no_shop(&self) -> bool {
        self.result.load.orders() == 0 && self.result.load.achieved > 0
    }

    /// What a manager asks first: how fast, how slow for the unlucky, and for how long not at all.
    fn figures(&self) -> Vec<(&'static str, String, String)> {
        let RunResult { load, latency, capacity, .. } = self.result;
        let dash = || "–".to_owned();
        let p99 = |line: Option<&LatencyLine>| line.map_or_else(dash, |line| line.figure(Statistic::P99).with_unit());
        let in_load = |operations: u64| format!("{} in {}", count(operations), seconds(load.seconds));
        let throughput = match capacity {
            Some(capacity) => ("Capacity", capacity.per_second.map_or_else(dash, rate), "operations of all kinds".to_owned()),
            None if self.has_no_shop() => ("Operations", rate(load.operations_per_second), in_load(load.succeeded())),
            None => ("Orders sold", rate(load.purchases_per_second), in_load(load.sold)),
        };
        let slowest = self.result.steady_main(Clock::Response);
        let of_slowest = slowest
            .map(|line| format!("{}: median {}, longest {}", line.operation.name(), milliseconds(line.p50_ms), milliseconds(line.max_ms)));
        let (outage, when) = match self.result.availability.as_ref().and_then(|availability| availability.whole.write_outage) {
            Some(outage) => (outage.length(), format!("from {} on", seconds(outage.start_seconds))),
            None => (dash(), "the load sent no write".to_owned()),
        };
        let mut figures = vec![
            throughput,
            ("Response time, p99", p99(slowest), of_slowest.unwrap_or_default()),
            ("Longest time without a write", outage, when),
        ];
        if self.has_no_shop() {
            let delivery = latency.iter().find(|line| line.operation == Timed::Delivery(None));
            let remark = delivery.map(|line| format!("median {}, on all members", milliseconds(line.p50_ms)));
            figures.push(("Write to watch, p99", p99(delivery), remark.unwrap_or_default()));
        }
        figures
    }

    /// What a kind of anomaly means.
    fn meaning(finding: &Finding, group: &AnomalyGroup) -> Option<&'static str> {
        let check = check_infos().into_iter().find(|check| check.name == finding.name)?;
        check.kinds.iter().find(|kind| kind.name == group.kind).map(|kind| kind.meaning)
    }

    fn around(&self, finding: &Finding, group: &AnomalyGroup) -> Option<&Surroundings> {
        self.surroundings.iter().find(|around| around.check == finding.name && around.kind == group.kind)
    }

    fn faults(&self) -> Table {
        let shown = |value: Option<String>| value.unwrap_or_else(|| "–".to_owned());
        let at = |moment: Option<f64>| shown(moment.map(|at| format!("{at:.1} s")));
        let took = |length: Option<f64>| shown(length.map(|length| milliseconds(length * 1e3)));
        let rows = self.result.faults.iter().map(|fault| {
            let happened = Some(&fault.what_happened).filter(|happened| !happened.is_empty());
            let sentences = happened.into_iter().chain(&fault.effects).chain(&fault.trouble).join("\n");
            let [from, until] = [fault.start_seconds, fault.end_seconds].map(at);
            let [writes, reads] = fault.availability.as_ref().unwrap_or(&AvailabilityResult::default()).outage_cells();
            let failed = shown(fault.availability.as_ref().map(|availability| count(availability.failed_requests)));
            [fault_name(fault), from, until, took(fault.recovered_after_seconds), writes, reads, failed, sentences]
        });
        let headings = ["fault", "#from", "#until", "#recovery", "#no write", "#no read", "#failed", "what happened"];
        Table::new(&headings).named("faults").with(rows)
    }

    /// What was left or sold of an event at the end of each second of the load.
    fn stock_line(&self, stock: &EventStock, class: &'static str, value: fn(&StockSecond) -> f64) -> Line {
        let until = |second: &SecondResult| stock.seconds.partition_point(|changed| changed.second <= second.second).checked_sub(1);
        let values = self.result.series.iter().map(|second| until(second).and_then(|last| stock.seconds.get(last)).map(value));
        Line::new(if stock.name.is_empty() { &stock.event } else { &stock.name }, class, values)
    }

    /// The whole spectrum of the most important operation, then that around each fault.
    fn spectra(&self) -> Vec<Chart> {
        let spectra = &self.result.spectra;
        let Some(operation) = spectra.first().map(|spectrum| spectrum.operation) else { return Vec::new() };
        let of = |phase: String| spectra.iter().filter(move |spectrum| spectrum.operation == operation && spectrum.phase == phase);
        let name = operation.name();
        let steady = of("steady".to_owned()).zip(CLASSES);
        let steady: Vec<_> = steady.map(|(spectrum, class)| (format!("{} time", clock_name(spectrum.clock)), class, spectrum)).collect();
        let mut charts = vec![Chart::spectrum("spectrum", &format!("All percentiles of {name}, steady phase"), &steady)];
        for (number, fault) in (1..).zip(&self.result.faults).take(SPECTRA_MAX) {
            let around = ["before", "during", "after"].into_iter().zip(CLASSES);
            let lines: Vec<(_, _, &Spectrum)> =
                around.filter_map(|(when, class)| Some((when.into(), class, of(format!("{when} fault {number}")).next()?))).collect();
            if !lines.is_empty() {
                let title = format!("Response time of {name} before, during and after fault {number}, {}", fault_name(fault));
                charts.push(Chart::spectrum(&format!("spectrum-fault-{number}"), &title, &lines));
            }
        }
        charts
    }

    /// Around faults the buyers' clock is the one that matters.
    fn latencies(&self) -> Table {
        let figures = [Statistic::P50, Statistic::P90, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
        let lines = self.result.latency.iter().filter(|line| line.phase == "steady" || line.clock == Clock::Response);
        let rows = lines.map(|line| {
            let names = [line.operation.name(), line.phase.clone(), clock_name(line.clock).to_owned(), count(line.count)];
            names.into_iter().chain(figures.map(|statistic| line.figure(statistic).with_unit()))
        });
        Table::new(&["operation", "phase", "clock", "#count", "#p50", "#p90", "#p95", "#p99", "#p99.9", "#max"]).with(rows)
    }

    /// What the mark of uncertain figures means, where there are any.
    fn legend(&self) -> Option<String> {
        self.result.latency.iter().any(|line| !line.too_few_for.is_empty()).then(LatencyFigure::legend)
    }

    /// The leaders, each with the second from which on it was known.
    fn leaders(&self) -> String {
        let known = self.result.series.iter().filter_map(|second| Some((second.second, second.leader.as_deref()?)));
        known.dedup_by(|(_, one), (_, next)| one == next).map(|(from, leader)| format!("{leader} from {} s", count(from))).join(", ")
    }

    fn environment(&self) -> Table {
        let RunResult { etcd, host, members, seed, scenario_sha256, .. } = self.result;
        let processors = counted(host.processors.into(), "processor");
        let build = |release| format!("{release} (commit {}, {})", etcd.git_sha, etcd.go_version);
        let rows = [
            ("Seed", seed.to_string()),
            ("etcd", etcd.release().map_or_else(|| self.result.etcd_version.clone(), build)),
            ("etcd binary, SHA-256", etcd.sha256.clone()),
            ("Scenario, SHA-256", scenario_sha256.clone()),
            ("Machine", format!("{}, {processors}, {} MiB", host.system, count(host.memory_mib))),
            ("Members", members.iter().map(|member| format!("{} ({})", member.name, member.id)).join(", ")),
        ];
        let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
        Table::new(&["what", "value"]).with(rows.map(|(name, value)| [name.to_owned(), value]))
    }
}

pub(super) fn fault_name(fault: &FaultResult) -> String {
    let members = if fault.members.is_empty() { String::new() } else { format!(" ({})", fault.members.join(", ")) };
    format!("{}: {}{members}", fault.kind.replace('_', " "), fault.target)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::run_info::RunInfo;

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::result::RunVerdict;
    use crate::measuring::availability::{LoadAvailability, Outage};
    use crate::measuring::latency::SpectrumPoint;
    use crate::testing::found_by_ledger;

    fn result() -> RunResult {
        let checks = vec![found_by_ledger("duplicate_order", "The buyer <script>alert(1)</script> was charged twice.")];
        let series = (0..12)
            .map(|second| SecondResult {
                second,
                sold: if second == 5 { 0 } else { 900 },
                leader: Some(if second < 5 { "m1" } else { "m2" }.to_owned()),
                ..SecondResult::default()
            })
            .collect();
        let cost =
            AvailabilityResult { write_outage: Some(Outage { start_seconds: 4.6, seconds: 1.3 }), read_outage: None, failed_requests: 364 };
        let intervals =
            (0..120).map(|tick| RequestCounts { writes: if (46..59).contains(&tick) { 0 } else { 90 }, reads: 0, failed: 0 }).collect();
        let availability = Some(LoadAvailability { whole: cost.clone(), retried_requests: 0, interval_seconds: 0.1, intervals });
        let fault = FaultResult {
            kind: "kill".to_owned(),
            target: "leader".to_owned(),
            members: vec!["m1".to_owned()],
            start_seconds: Some(4.6),
            end_seconds: Some(6.4),
            what_happened: "m1 was killed".to_owned(),
            recovered_after_seconds: Some(0.734),
            without_sales_seconds: Some(1.3),
            availability: Some(cost.clone()),
            effects: vec!["m2 became the leader".to_owned()],
            trouble: None,
        };
        let scenario = "flash-sale".to_owned();
        let at = |second, left, residual_cents| StockSecond { second, left, sold: 100 - left, residual_cents };
        let seconds = vec![at(0, 99, 0), at(4, 90, 0), at(8, 80, -4_990)];
        let stock = vec![EventStock { event: "e1".to_owned(), name: "Concert".to_owned(), seconds }];
        let spectrum = |phase: &str, ms| Spectrum {
            operation: Timed::All(Purpose::Purchase),
            phase: phase.to_owned(),
            clock: Clock::Response,
            count: 10,
            points: vec![SpectrumPoint { percentile: 50.0, ms }, SpectrumPoint { percentile: 100.0, ms: 2.0 * ms }],
        };
        let spectra = [("steady", 3.0), ("before fault 1", 2.0), ("during fault 1", 8.0)].map(|(phase, ms)| spectrum(phase, ms)).into();
        RunResult {
            availability,
            stock,
            spectra,
            verdict: RunVerdict::Violation,
            scenario,
            checks,
            series,
            faults: vec![fault],
            ..describe(RunInfo::default())
        }
    }

    #[test]
    fn a_page_has_verdict_checks_explanation_charts_and_faults() {
        let result = result();
        let page = Page { result: &result, surroundings: &[] }.to_string();
        for part in [
            "<strong>violation</strong>",
            "✗ violation",
            "4,718 acknowledged",
            "An order was bought more than once.",
            "id=\"throughput\"",
            "5 s: sold 0",
            "id=\"stock-left\"",
            "5 s: Concert 90",
            "5 s: Concert 10",
            "8 s: Concert -50",
            "<td class=\"number\">734 ms</td>",
            "<td class=\"number\">1.3 s</td>",
            "id=\"spectrum-fault-1\"",
            "50%: before 2 ms, during 8 ms",
            "kill: leader (m1)",
            "m1 from 0 s, m2 from 5 s",
            "1.3 s<small>from 4.6 s on",
            "4.5 s: writes 900",
            "4.6 s: writes 0",
            "<td class=\"number\">364</td>",
        ] {
            assert!(page.contains(part), "{part} is not in the page");
        }
    }

    /// What etcd, a scenario or a script wrote is text on the page and never markup, and nothing is loaded from anywhere.
    #[test]
    fn a_page_escapes_what_it_shows_and_loads_nothing() {
        let result = result();
        let page = Page { result: &result, surroundings: &[] }.to_string();
        assert!(!page.contains("<script") && page.contains("script&#62;alert"), "the explanation is not escaped");
        assert!(!page.contains("http://") && !page.contains("https://") && !page.contains("url("), "the page refers to something outside");
        assert!(!page.contains("NaN"));
    }

    #[test]
    fn a_run_without_anything_has_a_page() {
        let result = describe(RunInfo::default());
        let page = Page { result: &result, surroundings: &[] }.to_string();
        assert!(page.contains("<strong>unknown</strong>") && !page.contains("NaN"));
        assert!(page.contains("the load sent no write"));
    }
}
