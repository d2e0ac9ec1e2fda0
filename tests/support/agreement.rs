//! What must hold for the result of every run. Each command that a test starts is followed by this check of the runs that it made.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use ticketcd_base::settings::fate::Fate;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::cause::Standing;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, RevenueRow, Verdict};
use ticketcd_report::numbers::{count, money};
use ticketcd_report::{Facts, RunResult, RunVerdict, summary, waivers};

/// Reading a longer history again would slow the tests down.
const RECOUNTED_BYTES_MAX: u64 = 1 << 20;
/// A suite has its runs two levels down, and a hunt has its shrunk runs below those.
const DEPTH_MAX: usize = 4;

/// Where a command puts its runs, and when it started.
pub struct Destination {
    directory: PathBuf,
    since: SystemTime,
}

impl Destination {
    pub fn of(command: &Command) -> Self {
        let out = command.get_args().skip_while(|argument| *argument != "--out").nth(1);
        let directory = command.get_current_dir().unwrap_or(Path::new(".")).join(out.unwrap_or("reports".as_ref()));
        Self { directory, since: SystemTime::now() }
    }

    /// Returns the number of runs that it has checked.
    pub fn assert_runs_agree(&self) -> usize {
        self.assert_within(&self.directory, DEPTH_MAX)
    }

    fn assert_within(&self, directory: &Path, depth: usize) -> usize {
        let is_new = |file| fs::metadata(directory.join(file)).and_then(|file| file.modified()).is_ok_and(|written| written >= self.since);
        // Tests damage the histories of finished runs on purpose, so only a run that this command has recorded counts.
        if is_new("history.zst") && is_new("result.json") {
            assert_run_agrees(directory);
            return 1;
        }
        let entries = fs::read_dir(directory).into_iter().flatten().flatten().filter(|_| depth > 0);
        entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| self.assert_within(&entry.path(), depth - 1))
            .sum()
    }
}

pub fn assert_run_agrees(directory: &Path) {
    let result: RunResult = serde_json::from_slice(&fs::read(directory.join("result.json")).unwrap()).unwrap();
    assert_agrees(&result, directory);
}

/// Asserts that a result agrees with itself, with its summary, and with the scenario and the history in `directory`.
pub fn assert_agrees(result: &RunResult, directory: &Path) {
    let text = summary::render(result, Screen::plain(1_000));
    let rules =
        [counts(result), record(result, directory), verdict(result), coverage(result), sentences(result, &text), harm(result, &text)]
            .concat();
    assert_hold(rules, &format!("the result in {}", directory.display()), &text);
}

/// Asserts only the rules about the harm to buyers.
#[allow(dead_code, reason = "only one of the test programs that share this file needs it")]
pub fn assert_leads_with_harm(result: &RunResult) {
    let text = summary::render(result, Screen::plain(1_000));
    assert_hold(harm(result, &text), "the result", &text);
}

fn assert_hold(rules: Rules, subject: &str, text: &str) {
    let broken: Vec<&str> = rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| rule).collect();
    assert!(broken.is_empty(), "{subject} breaks these rules: {broken:#?}\n{text}");
}

type Rules = Vec<(&'static str, bool)>;

fn counts(result: &RunResult) -> Rules {
    let load = &result.load;
    let (outcomes, orders) = (load.outcomes, load.order_outcomes.unwrap_or_default());
    let is_rate = |rate: f64, count: u64| load.seconds == 0.0 || (rate * load.rate_seconds() - count as f64).abs() < 0.01;
    let parts = [
        orders.sold,
        orders.accepted,
        orders.sold_out,
        orders.gave_up,
        orders.declined,
        orders.script_failed,
        orders.failed,
        orders.unfinished,
    ];
    let (failed, ended) = load.failed_of_ended();
    let by_fault: u64 = result.faults.iter().filter_map(|fault| fault.failed_operations).sum();
    let is_revenue_right = result.checks.iter().any(|finding| finding.name == "revenue" && finding.verdict == Verdict::Pass);
    let mut outages = result.faults.iter().filter_map(|fault| fault.availability.as_ref()?.write_outage);
    vec![
        ("the outcomes add up to the operations", (outcomes.due(), outcomes.ended()) == (load.offered, load.achieved)),
        ("the outcomes of orders add up to the orders", parts.iter().sum::<u64>() == load.orders() && orders.sold == load.sold),
        (
            "the rows of the outcomes add up to the crowd, or to the orders",
            result.fates.as_ref().is_none_or(|fates| match result.crowd {
                Some(crowd) => fates.total() == u64::from(crowd.fans),
                None => fates.total() - fates.count(Fate::Shed) == load.orders(),
            }),
        ),
        ("a staged sale has no latency", !result.is_staged || result.latency.is_empty()),
        ("failed orders are failed operations", orders.all_failed() <= outcomes.failed() && load.failed_operations == outcomes.failed()),
        ("no failure is counted twice", by_fault.max(load.failures.iter().map(|group| group.operations).sum()) <= outcomes.failed()),
        ("the rate of sales is their count over the duration", is_rate(load.purchases_per_second, load.sold_in_time())),
        ("the throughput is its count over the duration", is_rate(load.operations_per_second, load.rated_successes())),
        ("the error rate is its count over the operations", load.failed_share == (ended > 0).then(|| failed as f64 / ended as f64)),
        ("no rate or share counts a sold-out response", ended + orders.sold_out <= load.achieved),
        (
            "the sale has every order that was sold",
            load.sale.is_none_or(|sale| sale.orders.sold == load.sold && sale.counts.seconds <= load.seconds),
        ),
        ("the series adds up to the sales", result.series.iter().map(|second| second.sold).sum::<u64>() == load.sold_in_time()),
        (
            "only existing ticket types sell out",
            result
                .tickets
                .as_ref()
                .is_none_or(|sale| sale.types_sold_out_in_faults <= sale.types_sold_out && sale.types_sold_out <= sale.types),
        ),
        (
            "revenue that adds up is the same by stock and by purchases",
            !is_revenue_right || !result.sources().has_stock || result.revenue.iter().all(|row| row.counters_cents == row.records_cents),
        ),
        (
            "an outage begins and lasts for no negative time",
            outages.all(|outage| outage.seconds >= 0.0 && outage.start_seconds >= -load.began_seconds),
        ),
    ]
}

fn record(result: &RunResult, directory: &Path) -> Rules {
    let (load, history) = (&result.load, directory.join("history.zst"));
    let scenario: toml::Table = fs::read_to_string(directory.join("scenario.toml")).unwrap_or_default().parse().unwrap_or_default();
    let buyers = scenario.get("load").and_then(|load| load.get("buyers")?.as_integer()).map_or(u64::MAX, i64::unsigned_abs);
    let customers = result.crowd.map_or(buyers, |crowd| u64::from(crowd.fans));
    let mut in_flight = result.faults.iter().filter_map(|fault| fault.in_flight).chain(load.in_flight_peak);
    let is_sale = |event: &Event| matches!(event, Event::OrderClosed(closed) if matches!(closed.outcome, OrderOutcome::Sold { .. }));
    let is_short = fs::metadata(&history).is_ok_and(|file| file.len() <= RECOUNTED_BYTES_MAX) && load.orders() > 0;
    let recounted = is_short.then(|| HistoryReader::open(&history).unwrap().map_while(Result::ok).filter(is_sale).count() as u64);
    let confirmed = load.sold + load.cancelled + load.warm_up.sold + load.warm_up.cancelled;
    vec![
        ("no more orders are in flight than there are fans or buyers", in_flight.all(|in_flight| in_flight.orders <= customers)),
        ("no more buyers were served than ordered", load.fairness.buyers_served <= load.fairness.buyers_tried),
        ("the history has every sale that is counted", recounted.is_none_or(|recounted| confirmed <= recounted)),
    ]
}

fn verdict(result: &RunResult) -> Rules {
    let groups = || result.checks.iter().flat_map(|finding| &finding.anomalies);
    let is_pass = result.verdict == RunVerdict::Pass;
    let is_oversold = result.tickets.as_ref().is_some_and(|tickets| tickets.sold > tickets.stock);
    vec![
        ("only a pass has no reason", is_pass == result.reasons.is_empty()),
        ("the exit code is that of the verdict", result.exit_code == result.verdict.exit_code() || result.interrupted),
        (
            "an anomaly that counts makes a violation",
            result.verdict == RunVerdict::Violation || groups().all(|group| group.standing != Some(Standing::Violation)),
        ),
        (
            "a check that passed found nothing",
            result.checks.iter().all(|finding| finding.verdict != Verdict::Pass || finding.anomalies.is_empty()),
        ),
        ("a pass without a waiver oversold nothing", !is_pass || !is_oversold || !result.known.is_empty()),
        (
            "an anomaly that happened once has one example",
            groups().all(|group| group.count > 1 || group.count == 1 && group.first.revision == group.last.revision),
        ),
    ]
}

fn coverage(result: &RunResult) -> Rules {
    let coverage = &result.coverage;
    let is_checked = |name: &str| result.checks.iter().any(|finding| finding.name == name);
    let mut warnings = result.program.iter().flat_map(|program| program.warnings.iter().map(move |group| (program, group)));
    vec![
        (
            "no guarantee is both exercised and untested",
            coverage.exercised.iter().all(|one| !coverage.not_exercised.contains(&one.guarantee)),
        ),
        ("no fault is both injected and untested", coverage.faults_not_injected.iter().all(|kind| !coverage.faults.contains(kind))),
        ("no situation is both reached and missed", coverage.coverage_points.is_disjoint(&coverage.missed_situations)),
        ("no check both has a verdict and lacks evidence", coverage.not_checked.iter().all(|check| !is_checked(&check.name))),
        (
            "no warning is both raised and unchecked",
            warnings.all(|(program, group)| program.not_checked.iter().all(|kind| kind.warning != group.kind)),
        ),
    ]
}

/// The gravest harms, from the worst: the kinds of anomaly that show each, and the words that follow its count where it is claimed.
const HARMS: [(&[&str], &[&str]); 7] = [
    (&["oversold"], &["tickets were sold, but only", "ticket types was oversold", "ticket types were oversold"]),
    (&["seat_sold_twice", "seat_confirmed_twice"], &["sold twice", "sold more than once"]),
    (
        &["lost_order"],
        &["order was lost", "orders were lost", "cancellation was lost", "cancellations were lost", "ticket was lost", "tickets were lost"],
    ),
    (&["duplicate_order"], &["carried out more than once"]),
    (&["refused_but_applied"], &["rejected but carried out"]),
    (&["divergent_order"], &["stored on some members"]),
    (&["blocked_seat"], &["blocked by cancelled"]),
];

/// The figures by which a check has counted a harm.
fn figures(result: &RunResult, finding: &Finding, group: &AnomalyGroup) -> Vec<String> {
    let evidence = |name: &str| finding.evidence.get(name).copied();
    let sums = || {
        let sum = |cents: fn(&RevenueRow) -> i64| result.revenue.iter().map(|row| i128::from(cents(row))).sum::<i128>();
        let others =
            [sum(|row| row.counters_cents), sum(|row| row.receipts_cents) + sum(|row| row.unknown_cents) + sum(|row| row.other_cents)];
        others.map(|other| money((other - sum(|row| row.records_cents)).abs()))
    };
    // A web shop's books may show only how many tickets are missing, and not of how many orders.
    let is_of_sums = result.sources().api.is_some() && (group.first.orders.is_empty() || group.last.orders.is_empty());
    let counts = match (group.kind.as_str(), evidence("types_oversold")) {
        ("oversold", Some(types)) => vec![types, evidence("tickets_of_oversold_types").unwrap() + evidence("tickets_oversold").unwrap()],
        ("oversold", None) => vec![group.worst.severity],
        ("seat_sold_twice", _) => Vec::from_iter(evidence("seats_sold_twice")),
        ("seat_confirmed_twice", _) => vec![evidence("seats_confirmed_twice").unwrap_or(group.count)],
        ("lost_order" | "phantom_order", _) if is_of_sums => vec![group.worst.severity],
        _ => vec![group.count],
    };
    counts.into_iter().map(count).chain((finding.name == "revenue").then(sums).into_iter().flatten()).collect()
}

/// For each place where a text has these words after a number, the numbers among the three words before them.
fn claims<'text>(text: &'text str, words: &str) -> Vec<Vec<&'text str>> {
    let is_number = |word: &&str| word.starts_with(|letter: char| letter.is_ascii_digit());
    let before = text.match_indices(words).map(|(at, _)| text[..at].rsplit(['\n', ';']).next().unwrap());
    before.map(|line| line.split_whitespace().rev().take(3).filter(is_number).collect::<Vec<_>>()).filter(|all| !all.is_empty()).collect()
}

fn harm(result: &RunResult, text: &str) -> Rules {
    let of_shop = result.checks.iter().filter(|finding| is_of_shop(&finding.name));
    let found = of_shop.flat_map(|finding| finding.anomalies.iter().map(move |group| (finding, group)));
    let found: Vec<_> = found.filter(|(finding, group)| waivers::standing(&result.known, finding, group).fails_run()).collect();
    let true_figures = |kinds: &[&str]| -> Vec<String> {
        let of_kinds = found.iter().filter(|(_, group)| kinds.is_empty() || kinds.contains(&group.kind.as_str()));
        of_kinds.flat_map(|(finding, group)| figures(result, finding, group)).collect()
    };
    let are_true = |numbers: &[&str], kinds: &[&str]| true_figures(kinds).iter().any(|figure| numbers.contains(&figure.as_str()));
    let headline = Facts::from(result).conclusion().headline;
    let first = headline.split_inclusive(". ").next().unwrap_or_default();
    let numbers: Vec<&str> =
        first.split_whitespace().map(|word| word.trim_end_matches('.')).map(|word| if word == "once" { "1" } else { word }).collect();
    // An oversell that cancellations have undone, or that only the confirmations show, may come before any of these or after the seats.
    let has_lasted = result.checks.iter().any(|finding| finding.evidence.contains_key("types_oversold"));
    let is_beyond_stock = first.contains("was oversold by") || first.contains("confirmed beyond the stock");
    let worst = HARMS.iter().skip(usize::from(!has_lasted)).find(|(kinds, _)| !true_figures(kinds).is_empty()).filter(|_| !is_beyond_stock);
    let outputs = [text.to_owned(), summary::markdown(result), result.reasons.join("\n")].join("\n");
    let is_ledger_right = result.checks.iter().any(|finding| finding.name == "ledger" && finding.verdict == Verdict::Pass);
    vec![
        (
            "the first sentence is about the harm to buyers, and has a true count",
            found.is_empty() || are_true(&numbers, &[]) && !["etcd", "The store", "The revision"].iter().any(|cause| first.contains(cause)),
        ),
        (
            "the first sentence names the worst harm",
            worst.is_none_or(|(_, phrases)| phrases.iter().any(|words| !claims(first, words).is_empty())),
        ),
        (
            "a harm is claimed only with the count of a check that found it",
            HARMS
                .iter()
                .all(|(kinds, phrases)| phrases.iter().flat_map(|words| claims(&outputs, words)).all(|claim| are_true(&claim, kinds))),
        ),
        (
            "revenue is off only if its check says so",
            !outputs.contains("evenue is off by") || found.iter().any(|(finding, _)| finding.name == "revenue"),
        ),
        (
            "nothing is said to be lost if the ledger has every order",
            !is_ledger_right
                || !["confirmed order was lost", "1 stored order was lost", "orders were lost"].iter().any(|words| outputs.contains(words)),
        ),
    ]
}

fn sentences(result: &RunResult, text: &str) -> Rules {
    let (load, conclusion) = (&result.load, Facts::from(result).conclusion());
    let line = |label: &str| text.lines().find(|line| line.starts_with(&format!("  {label}  "))).unwrap_or_default();
    let has_own_cause =
        result.checks.iter().flat_map(|finding| &finding.anomalies).any(|group| group.standing == Some(Standing::Violation));
    let ruled_out = line("Warnings").split_once("checked and not found: ").map_or("", |(_, kinds)| kinds);
    let mut unchecked = result.program.iter().flat_map(|program| &program.not_checked);
    let sold_out = result.tickets.as_ref().is_some_and(|tickets| tickets.stock > 0 && tickets.sold >= tickets.stock);
    vec![
        ("100% of the operations means all", !line("Failed").contains("(100%") || load.failed_share == Some(1.0)),
        (
            "100% of the transactions means all",
            !text.contains("conflicts: 100%") || load.attempts.is_some_and(|all| all.failed_compares == all.all()),
        ),
        ("a shop that sold its stock has sold out", !sold_out || !text.contains("the last one was never at stake")),
        ("a warning that was not checked is not ruled out", unchecked.all(|kind| !ruled_out.split(", ").any(|name| name == kind.warning))),
        ("a program whose locks were checked has used locks", !ruled_out.contains("stale_holder") || !line("Untested").contains(" locks")),
        ("a program whose watches were checked has watches", !ruled_out.contains("watch_lost") || !line("Untested").contains(" watches")),
        (
            "the advice is not the run's own strategy",
            !conclusion.advice.iter().any(|advice| advice.contains(&format!("--strategy {}.", result.strategy))),
        ),
        (
            "a consequence is not explained as a cause",
            !has_own_cause || conclusion.causes.iter().all(|cause| cause.group.standing == Some(Standing::Violation)),
        ),
    ]
}
