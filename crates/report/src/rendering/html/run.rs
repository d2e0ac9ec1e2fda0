//! `report.html`: the run on one page, for people. It needs no network and no script: the charts are SVG, and each has its values
//! in a table.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::verdict::{AnomalyGroup, EventStock, Finding, StockSecond};
use ticketcd_judge::known_defects::KnownDefect;

use super::evidence::{self, Lanes};
use super::program_lanes::ProgramLanes;
use super::{Band, CLASSES, Chart, Intervals, Line};
use crate::deciding::result::RunResult;
use crate::measuring::availability::{AvailabilityResult, RequestCounts};
use crate::measuring::latency::{Clock, LatencyFigure, LatencyLine, Spectrum, Statistic, Timed, clock_name};
use crate::measuring::rate_search::CapacityStep;
use crate::measuring::series::SecondResult;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, milliseconds, money, rate, seconds, whole};
use crate::rendering::facts::{fault_remarks, in_flight_cell};
use crate::rendering::load_lines::{receipts_cents, revenue_by_source, sold_out};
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
const BUYING: [Curve; 2] = [
    ("orders", "one", |second| Some(second.orders_in_flight as f64)),
    ("purchase transactions", "two", |second| Some(second.transactions_in_flight as f64)),
];
const SOLD_OUT: [Curve; 1] = [("sold out", "one", |second| Some(second.types_sold_out as f64))];

/// A figure at the top of the page: its name, its value, and a remark.
type Figure = (&'static str, String, String);

impl Page<'_> {
    /// A time of the result, which counts from the start of the measurement window, on the clock of the page: since the run began.
    fn since_start(&self, seconds: f64) -> f64 {
        self.result.load.began_seconds + seconds
    }

    fn program_lanes(&self) -> Option<ProgramLanes> {
        ProgramLanes::new(self.result)
    }

    /// The faults, as they are marked in charts over time.
    fn bands(&self) -> Vec<Band> {
        let band = |(number, fault): (usize, &FaultResult)| {
            let cost = fault.availability.as_ref().map(|availability| format!("; {}", availability.sentence())).unwrap_or_default();
            Some(Band {
                from: self.since_start(fault.start_seconds?),
                to: fault.end_seconds.map_or(f64::MAX, |end| self.since_start(end)),
                label: format!("{number} {}", fault.kind.replace('_', " ")),
                text: format!("{}. {}{cost}", fault_name(fault), fault.what_happened),
            })
        };
        (1..).zip(&self.result.faults).filter_map(band).collect()
    }

    fn by_second(&self, id: &str, title: &str, unit: &'static str, lines: Vec<Line>) -> Chart {
        Chart::over_time(id, title, unit, Intervals::seconds_from(self.since_start(0.0)), lines, self.bands())
    }

    fn of_series(&self, id: &str, title: &str, unit: &'static str, curves: &[Curve]) -> Chart {
        let lines = curves.iter().map(|(name, class, value)| Line::new(name, class, self.result.series.iter().map(value)));
        self.by_second(id, title, unit, lines.collect())
    }

    fn of_stock(&self, id: &str, title: &str, value: fn(&StockSecond) -> f64) -> Option<Chart> {
        let lines = self.result.stock.iter().zip(CLASSES).map(|(stock, class)| self.stock_line(stock, class, value));
        (!self.result.stock.is_empty()).then(|| self.by_second(id, title, "", lines.collect()))
    }

    /// The charts that show the run at a glance: what was in flight, what got done, and how the stock ran out.
    fn timeline(&self) -> Vec<Chart> {
        let in_flight = if self.has_no_shop() { self.waiting() } else { self.of_series("in-flight", "In flight", "", &BUYING) };
        let throughput = self.of_series("throughput", "Operations per second", "", &THROUGHPUT[usize::from(self.has_no_shop())..]);
        let is_any_sold_out = self.result.tickets.as_ref().is_some_and(|tickets| tickets.types_sold_out > 0);
        let sold_out = is_any_sold_out.then(|| self.of_series("sold-out", "Ticket types", "", &SOLD_OUT));
        let left = self.of_stock("stock-left", "Tickets left of the events that sold most", |second| second.left as f64);
        [in_flight, throughput].into_iter().chain(sold_out).chain(left).collect()
    }

    /// The other charts over time.
    fn details_over_time(&self) -> Vec<Chart> {
        let latency = self.of_series("latency", "Latency of the operations that were due in each second", " ms", &LATENCY);
        let waiting = (!self.has_no_shop()).then(|| self.waiting());
        let sold = self.of_stock("stock-sold", "Tickets sold of the events that sold most", |second| second.sold as f64);
        let title = "Revenue by the stock counters less revenue by the purchase records";
        let residual = self.of_stock("residual", title, |second| second.residual_cents as f64 / 100.0).filter(|_| self.has_residual());
        [self.availability(), Some(latency), waiting, sold, residual].into_iter().flatten().collect()
    }

    fn waiting(&self) -> Chart {
        self.of_series("waiting", "Operations in flight, and shed because every buyer was busy", "", &WAITING)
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
        let intervals = Intervals { start: self.since_start(0.0), each: length };
        Some(Chart::over_time("availability", &title, "", intervals, [writes, reads, failed].into_iter().flatten().collect(), self.bands()))
    }

    fn has_residual(&self) -> bool {
        self.result.stock.iter().flat_map(|stock| &stock.seconds).any(|second| second.residual_cents != 0)
    }

    fn revenue(&self) -> Table {
        // The buyers of a user's program are not recorded.
        let columns = if self.result.program.is_some() { 3 } else { 4 };
        let rows = self.result.revenue.iter().map(|row| {
            let [counters, records, receipts] = [row.counters_cents.into(), row.records_cents.into(), receipts_cents(row)].map(money);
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
        let bands = capacity.missed_at_per_second.map(|from| Band {
            from,
            to: f64::MAX,
            label: "missed".to_owned(),
            text: "an SLO was missed".to_owned(),
        });
        Some(Chart::over_rates("capacity", "Latency by the offered rate", &rates, vec![p50, p99], Vec::from_iter(bands)))
    }

    /// Whether there was a load, but no order: nothing was to be sold.
    fn has_no_shop(&self) -> bool {
        self.result.load.orders() == 0 && self.result.load.achieved > 0
    }

    fn tickets(&self) -> Option<Figure> {
        let tickets = self.result.tickets.as_ref()?;
        let remark = [format!("of {}", count(tickets.stock))].into_iter().chain(sold_out(tickets)).join("; ");
        Some(("Tickets sold", count(tickets.sold), remark))
    }

    fn total_revenue(&self) -> Option<Figure> {
        let sources = revenue_by_source(self.result);
        let ((first, cents), others) = sources.split_first()?;
        let remark = if others.iter().all(|(_, other)| other == cents) {
            format!("the same by {}", sources.iter().map(|(source, _)| source).join(", by "))
        } else {
            format!("by {first}, but {}", others.iter().map(|(source, cents)| format!("{} by {source}", money(*cents))).join(" and "))
        };
        Some(("Revenue", money(*cents), remark))
    }

    fn concurrency(&self) -> Option<Figure> {
        let peak = self.result.load.in_flight_peak?;
        Some(match peak.orders {
            0 => ("Requests in flight", count(peak.requests), "at the peak".to_owned()),
            orders => ("Transactions in flight", count(peak.transactions), format!("at the peak; up to {}", counted(orders, "order"))),
        })
    }

    /// The first questions about a run, in the order of the summary: how much was sold, how fast, and under how much concurrency.
    fn figures(&self) -> Vec<Figure> {
        let RunResult { load, latency, capacity, .. } = self.result;
        let dash = || "–".to_owned();
        let p99 = |line: Option<&LatencyLine>| line.map_or_else(dash, |line| line.figure(Statistic::P99).with_unit());
        let in_load = |operations: u64| format!("{} in {}", count(operations), seconds(load.seconds));
        let throughput = match capacity {
            Some(capacity) => ("Capacity", capacity.per_second.map_or_else(dash, rate), "operations of all kinds".to_owned()),
            None if self.has_no_shop() => ("Operations", rate(load.operations_per_second), in_load(load.succeeded())),
            None => {
                let sold = match load.sold_late() {
                    Some(late) => format!("{}, and {} later", in_load(load.sold - late), count(late)),
                    None => in_load(load.sold),
                };
                ("Orders sold", rate(load.purchases_per_second), sold)
            }
        };
        let slowest = self.result.steady_main(Clock::Response);
        let of_slowest =
            slowest.map(|line| format!("{}: p50 {}, max {}", line.operation.name(), milliseconds(line.p50_ms), milliseconds(line.max_ms)));
        let (outage, when) = match self.result.availability.as_ref().and_then(|availability| availability.whole.write_outage) {
            Some(outage) => (outage.length(), format!("from {} on", seconds(self.since_start(outage.start_seconds)))),
            None => (dash(), "the load sent no write".to_owned()),
        };
        let mut figures: Vec<Figure> = self.tickets().into_iter().chain(self.total_revenue()).collect();
        figures.extend([throughput, ("Response time, p99", p99(slowest), of_slowest.unwrap_or_default())]);
        figures.extend(self.concurrency());
        figures.push(("Longest time without a write", outage, when));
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
        let at = |moment: Option<f64>| shown(moment.map(|at| seconds(self.since_start(at))));
        let took = |length: Option<f64>| shown(length.map(|length| milliseconds(length * 1e3)));
        let rows = (1..).zip(&self.result.faults).map(|(number, fault): (usize, _)| {
            let [from, until] = [fault.start_seconds, fault.end_seconds].map(at);
            let [writes, reads] = fault.availability.as_ref().unwrap_or(&AvailabilityResult::default()).outage_cells();
            let failed = shown(fault.availability.as_ref().map(|availability| count(availability.failed_requests)));
            let in_flight = shown(fault.in_flight.map(|in_flight| in_flight_cell(in_flight, &self.result.load)));
            let name = format!("{number} {}", fault_name(fault));
            [name, from, until, in_flight, took(fault.recovered_after_seconds), writes, reads, failed]
        });
        let headings = ["fault", "#from", "#until", "#in flight", "#recovery", "#no write", "#no read", "#failed"];
        Table::new(&headings).with(rows)
    }

    /// What was done in each fault and what followed, with its number.
    fn fault_accounts(&self) -> Vec<(usize, String)> {
        let account = |fault: &FaultResult| {
            let done = Some(&fault.what_happened).filter(|done| !done.is_empty());
            done.into_iter().chain(&fault.effects).map(String::as_str).chain(fault_remarks(fault)).join(" · ")
        };
        (1..).zip(self.result.faults.iter().map(account)).collect()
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
        let changes = known.dedup_by(|(_, one), (_, next)| one == next);
        changes.map(|(from, leader)| format!("{leader} from {} s", whole(self.since_start(from as f64)))).join(", ")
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
    let hit = fault.members.iter().chain(&fault.instances).join(", ");
    let members = if hit.is_empty() { hit } else { format!(" ({hit})") };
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
        let cost = AvailabilityResult {
            write_outage: Some(Outage { start_seconds: 4.6, seconds: 1.3 }),
            failed_requests: 364,
            ..Default::default()
        };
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
            ..FaultResult::default()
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

    #[test]
    fn the_timeline_comes_before_the_checks_and_has_the_clock_of_the_summary() {
        let mut result = result();
        result.load.began_seconds = 20.0;
        let page = Page { result: &result, surroundings: &[] }.to_string();
        let parts = ["What was found", "id=\"in-flight\"", ">1 kill</text>", "id=\"stock-left\"", ">24.6 s</td>", "<h2>Checks</h2>"];
        assert!(parts.map(|part| page.find(part).unwrap_or_else(|| panic!("{part} is not in the page"))).is_sorted());
        assert!(page.contains("from 24.6 s on") && page.contains("25 s: sold 0") && page.contains("m2 from 25 s"));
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
