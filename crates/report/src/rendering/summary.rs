//! The summary on the terminal. All times count from the start of the run, as in the progress display and in the explanations.

use std::path::Path;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, TITLE};

use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers;
use crate::measuring::availability::{AvailabilityResult, Outage};
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::latency::{Clock, LatencyFigure, LatencyLine, Statistic, Timed};
use crate::measuring::statistics::LoadResult;
use crate::measuring::upgrade;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, money, seconds, whole};
use crate::rendering::evidence_phrases::evidence;
use crate::rendering::facts::{explanation, explanations, fault_remarks, group_title, in_flight_cell, stale_reads, verdict};
use crate::rendering::{load_lines, program, synthetic};
use crate::table::Table;

pub use crate::rendering::facts::Verbosity;

/// Faults listed one by one in a verbose summary; a crash loop has many more.
const FAULTS_MAX: usize = 12;

/// The same in a normal summary, which is to fit on one screen.
const FAULT_ROWS_MAX: usize = 6;

/// Renders the summary, without its last line. A run that is unknown or invalid gets the verbose one: the cause is in the details.
pub fn render(result: &RunResult, screen: Screen) -> String {
    render_with(result, Verbosity::Normal, screen)
}

/// The same with a choice of how much it shows.
pub fn render_with(result: &RunResult, verbosity: Verbosity, screen: Screen) -> String {
    let is_inconclusive = matches!(result.verdict, RunVerdict::Unknown | RunVerdict::Invalid);
    let verbosity = if is_inconclusive { Verbosity::Verbose } else { verbosity };
    let mut summary = Summary { result, screen, text: String::new() };
    summary.run();
    summary.program();
    if result.load.achieved == 0 && matches!(result.verdict, RunVerdict::Invalid | RunVerdict::ProgramFailed) {
        return summary.text;
    }
    summary.text.push_str(&explanations(&result.checks, verbosity, screen));
    summary.text.extend(program::warnings(result).iter().map(|group| program::explain(group, screen)));
    summary.overview();
    match verbosity {
        Verbosity::Normal => summary.essentials(),
        Verbosity::Verbose => summary.everything(),
    }
    summary.text
}

/// The few lines for one of several runs: verdict, the first violation, overview, faults.
pub fn brief(result: &RunResult, screen: Screen) -> String {
    let mut summary = Summary { result, screen, text: String::new() };
    summary.verdict();
    summary.violation(None);
    summary.overview();
    summary.fault_table();
    summary.text
}

/// What happened, for people who do not measure anything: the verdict, and the first violation that this check reports, or any; else the faults.
pub fn story(result: &RunResult, check: Option<&str>, screen: Screen) -> String {
    let mut summary = Summary { result, screen, text: String::new() };
    summary.verdict();
    if !summary.violation(check) {
        summary.upgrade();
        summary.faults();
    }
    summary.text.extend(stale_reads(&result.checks).map(|sentence| format!("\n{}", screen.wrapped("  ", &sentence))));
    summary.text
}

/// The last line of every run: verdict, seed, run directory, and the command that reruns or regenerates it. It is one line for
/// programs, and on a terminal wrapped between its parts.
pub fn last_line(result: &RunResult, directory: &Path, screen: Screen) -> String {
    let directory = directory.display().to_string();
    let quoted = printable::shell::word(&directory);
    let directory = printable::text(&directory);
    let interrupted = if result.interrupted { ", interrupted" } else { "" };
    let verdict = screen.paint(program::tone(result).style, verdict_word(result.verdict));
    let mut parts = vec![format!("{verdict}{interrupted}"), format!("seed {}", result.seed), directory.to_string()];
    match synthetic::command(&result.etcd) {
        Some(command) => parts.push(format!("rerun: {command} --out NEW_DIR")),
        None if synthetic::is_synthetic(&result.etcd) => {}
        // The command of a program is not recorded.
        None if result.program.is_some() => {
            parts.push(format!("rerun: ticketcd exec {quoted}/scenario.toml --seed {} -- COMMAND", result.seed));
        }
        None => parts.push(format!("rerun: ticketcd rerun {quoted}")),
    }
    if screen.is_terminal() { screen.wrapped_parts("", &parts, " · ").trim_end().to_owned() } else { parts.join(" · ") }
}

/// The summary as far as it is written.
struct Summary<'run> {
    result: &'run RunResult,
    screen: Screen,
    text: String,
}

impl Summary<'_> {
    fn line(&mut self, lead: &str, text: &str) {
        self.text.push_str(&self.screen.wrapped(lead, text));
    }

    /// A label with text behind it; without a label the text stands below that of the label before.
    fn label(&mut self, label: &str, text: &str) {
        self.line(&format!("  {label:<10}"), text);
    }

    fn program(&mut self) {
        for (label, line) in program::lines(self.result) {
            self.label(label, &line);
        }
    }

    /// What follows the overview in a normal summary.
    fn essentials(&mut self) {
        self.capacity();
        self.upgrade();
        self.fault_table();
        self.objectives();
        self.text.push('\n');
        // What was not tested is the last line of the coverage.
        if let Some((label, line)) = self.result.coverage.lines().pop() {
            self.label(label, &line);
        }
        for (index, note) in self.result.notes.iter().enumerate() {
            self.label(if index == 0 { "Notes" } else { "" }, note);
        }
        self.label("Details", "--verbose, or report.html in the run directory");
    }

    /// What follows the overview in a verbose summary.
    fn everything(&mut self) {
        self.labelled(load_lines::details(self.result));
        self.capacity();
        self.upgrade();
        self.faults();
        self.latency();
        self.objectives();
        self.checks();
        self.revenue();
        self.coverage();
        self.notes();
    }

    fn coverage(&mut self) {
        let lines = self.result.coverage.lines();
        self.text.extend((!lines.is_empty()).then_some('\n'));
        for (label, line) in lines {
            self.label(label, &line);
        }
    }

    fn overview(&mut self) {
        let lines = load_lines::overview(self.result);
        self.text.extend((!lines.is_empty()).then_some('\n'));
        self.labelled(lines);
    }

    fn labelled(&mut self, lines: Vec<load_lines::Line>) {
        for (label, parts) in lines {
            match parts.as_slice() {
                [sentence] => self.label(label, sentence),
                parts => self.text.push_str(&self.screen.wrapped_parts(&format!("  {label:<10}"), parts, " · ")),
            }
        }
    }

    /// The title of a section, with text behind it.
    fn title(&mut self, title: &str, text: &str) {
        let lead = format!("  {}{}", self.screen.paint(TITLE, title), " ".repeat(10_usize.saturating_sub(title.len())));
        self.text.push_str(&format!("\n{}", self.screen.wrapped(&lead, text)));
    }

    fn table(&mut self, table: &Table) {
        self.text.push_str(&table.on(self.screen, 4));
    }

    /// What was run, and how it ended.
    fn run(&mut self) {
        let result = self.result;
        let members = if result.members.is_empty() { "no member".to_owned() } else { counted(result.members.len() as u64, "member") };
        let etcd = format!("etcd {}", result.etcd_version);
        let what = [result.scenario.clone(), result.strategy.clone(), etcd, members, format!("seed {}", result.seed)];
        self.text.push_str(&format!("{}\n", self.screen.wrapped_parts("", &what, " · ")));
        if let Some(defect) = &result.etcd.known_bad {
            let sentence = format!("This etcd build has a known bug: it {defect}");
            self.text.push_str(&format!("{}\n", self.screen.wrapped("  ", &sentence)));
        }
        self.verdict();
        if let Some(expected) = &result.expected {
            self.label("", &format!("expected: {expected}"));
        }
    }

    fn verdict(&mut self) {
        let result = self.result;
        let word = format!("{:<9}", verdict_word(result.verdict).to_uppercase());
        let lead = format!("  {} ", self.screen.paint(program::tone(result).style, &word));
        for (index, sentence) in verdict(result).iter().enumerate() {
            let (sentence, command) = split_command(sentence);
            match index {
                0 => self.line(&lead, sentence),
                _ => self.label("", sentence),
            }
            // Wrapped, it would be pasted as several commands.
            self.text.extend(command.map(|command| format!("{:14}{command}\n", "")));
        }
    }

    /// The first violation that this check reports, or any. Whether there is one.
    fn violation(&mut self, check: Option<&str>) -> bool {
        let Some(group) = self.result.first_violation(check) else { return false };
        let title = self.screen.wrapped("  ", &group_title(group));
        self.text.push_str(&format!("\n{title}{}", explanation(&group.first, self.screen)));
        true
    }

    /// How much the cluster holds, with the steps of the search for it.
    fn capacity(&mut self) {
        let Some(capacity) = &self.result.capacity else { return };
        self.title("Capacity", &capacity.sentence());
        if capacity.limited_by.by != LimitKind::NotKnown {
            self.line("            limited there by ", &capacity.limited_by.sentence);
        }
        self.table(&capacity.table());
    }

    fn upgrade(&mut self) {
        let steps = &self.result.upgrade;
        if steps.is_empty() {
            return;
        }
        self.title("Upgrade", &upgrade::sentence(steps));
        self.table(&upgrade::table(steps));
        for (number, step) in (1..).zip(steps) {
            if let Some(trouble) = &step.trouble {
                self.line(&format!("    step {number}: "), trouble);
            }
        }
    }

    /// A row for each fault, and below them what went wrong with any.
    fn fault_table(&mut self) {
        let faults = numbered_faults(self.result);
        if faults.is_empty() {
            return;
        }
        let is_sale = self.result.load.orders() > 0;
        let in_flight = if is_sale { "orders / purchase transactions" } else { "requests" };
        self.title("Faults", &format!("with the {in_flight} in flight when each began"));
        let listed = &faults[..faults.len().min(FAULT_ROWS_MAX)];
        let rows = listed.iter().map(|(number, fault)| fault_row(*number, fault, &self.result.load));
        self.table(&Table::new(&["#", "", "#at", "#in flight", "#no write", "#failed"]).with(rows));
        for (number, fault) in listed {
            for remark in fault_remarks(fault) {
                self.line(&format!("    fault {number}: "), remark);
            }
        }
        self.more_faults(faults.len() - listed.len());
    }

    fn more_faults(&mut self, more: usize) {
        self.text.extend((more > 0).then(|| format!("    … and {more} more: faults.jsonl\n")));
    }

    /// The faults with their actions and effects.
    fn faults(&mut self) {
        let faults = numbered_faults(self.result);
        if faults.is_empty() {
            return;
        }
        self.title("Faults", "(seconds since the run began)");
        let began = self.result.load.began_seconds;
        for (number, fault) in faults.iter().take(FAULTS_MAX) {
            let span = match (fault.start_seconds, fault.end_seconds) {
                (Some(start), Some(end)) => format!("{:>6.1} – {:.1}", began + start, began + end),
                (Some(start), None) => format!("{:>6.1} – ?", began + start),
                _ => "   not injected".to_owned(),
            };
            self.line(&format!("    {number:>2}  {span:<15} "), &what_happened(fault));
            // What was not injected has its reason in the line above.
            if fault.start_seconds.is_none() {
                continue;
            }
            let in_flight = fault.in_flight.map(|in_flight| format!("in flight when it began: {}", in_flight.in_words()));
            let cost = fault.availability.as_ref().map(AvailabilityResult::sentence);
            let effects = in_flight.iter().chain(&fault.effects).chain(&cost).map(String::as_str);
            for effect in effects.chain(fault_remarks(fault)) {
                self.line("                        → ", effect);
            }
        }
        self.more_faults(faults.len().saturating_sub(FAULTS_MAX));
    }

    fn latency(&mut self) {
        let result = self.result;
        // A delivery has one clock.
        let is_main = |line: &&LatencyLine| line.clock == Clock::Response || matches!(line.operation, Timed::Delivery(_));
        let lines: Vec<_> = result.latency.iter().filter(is_main).collect();
        // The most important operation comes first.
        let Some(main) = lines.first().map(|line| line.operation) else { return };
        let is_any_left_out = result.load.rejected > 0 || result.load.failed_operations.is_some_and(|failed| failed > 0);
        let left_out = if is_any_left_out { "; rejected operations are not counted" } else { "" };
        let title = format!("{} in ms, from when an operation was due{left_out}", self.screen.paint(TITLE, "Response time"));
        self.text.push_str(&format!("\n{}", self.screen.wrapped("  ", &title)));
        let is_shop = result.load.orders() > 0;
        let mut table =
            Table::new(&["", "", "#count", "#p50", "#p95", "#p99", "#p99.9", "#max", if is_shop { "#sold/s" } else { "#per s" }]);
        // The steps of an upgrade and of a search have a table of their own.
        let few = result.faults.len() <= FAULTS_MAX && result.upgrade.is_empty() && result.capacity.is_none();
        // Where every order was sold, the latency of the sold ones is that of all.
        let says_more = |line: &LatencyLine| line.operation != Timed::SoldPurchase || result.load.sold < result.load.orders();
        let shown = |line: &&LatencyLine| (line.phase == "steady" && says_more(line)) || (few && line.operation == main);
        let mut is_any_uncertain = false;
        // The window before a fault can be the window after the previous one.
        let is_repeated = |above: &&LatencyLine, line: &&LatencyLine| {
            above.phase.starts_with("after") && line.phase.starts_with("before") && above.count == line.count && above.max_ms == line.max_ms
        };
        for line in lines.into_iter().filter(shown).dedup_by(is_repeated) {
            let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
            let figures = figures.map(|statistic| line.figure(statistic));
            is_any_uncertain |= figures.iter().any(|figure| figure.is_uncertain);
            let per_second = if is_shop { line.sold_per_second } else { line.per_second };
            // Each write is delivered once by each member: a rate says nothing new.
            let is_delivery = matches!(line.operation, Timed::Delivery(_));
            let per_second = if is_delivery { String::new() } else { whole(per_second) };
            let names = [operation_title(line.operation), line.phase.clone(), count(line.count)];
            table.row("", String::new(), names.into_iter().chain(figures.map(LatencyFigure::in_table)).chain([per_second]));
        }
        self.table(&table);
        if is_any_uncertain {
            self.line("    ", &LatencyFigure::legend());
        }
    }

    fn objectives(&mut self) {
        if !self.result.objectives.is_empty() {
            self.title("Objectives", "");
        }
        for objective in &self.result.objectives {
            let lead = format!("    {} ", objective.outcome.shown().on(self.screen));
            self.line(&lead, &objective.sentence);
        }
    }

    fn checks(&mut self) {
        self.title("Checks", &load_lines::whole_run(self.result));
        for finding in &self.result.checks {
            let outcome = waivers::outcome(finding, &self.result.known).on(self.screen);
            let lead = format!("    {outcome} {:<13} ", finding.name.replace('_', " "));
            self.text.push_str(&self.screen.wrapped_parts(&lead, &evidence(finding), " · "));
            if let Some(reason) = &finding.reason {
                self.line("                            ", reason);
            }
        }
    }

    fn revenue(&mut self) {
        if self.result.revenue.is_empty() {
            return;
        }
        // The buyers of a user's program are not recorded.
        let (sources, columns) = match self.result.program {
            None => ("stock counters, purchase records and buyers' receipts", 4),
            Some(_) => ("stock counters and purchase records", 2),
        };
        self.title("Revenue", &format!("by event type, from {sources}"));
        let rows = self.result.revenue.iter().map(|row| {
            let cents = [row.counters_cents, row.records_cents, row.receipts_cents, row.unknown_cents];
            [row.event_type.clone()].into_iter().chain(cents.map(|cents| money(cents.into()))).take(1 + columns)
        });
        self.table(&Table::new(&["", "#counters", "#records", "#receipts", "#unknown"][..=columns]).with(rows));
    }

    fn notes(&mut self) {
        if !self.result.notes.is_empty() {
            self.title("Notes", "");
        }
        for note in &self.result.notes {
            self.line("    ", note);
        }
    }
}

/// A sentence up to its colon, and the command in backticks that it ends with, if any.
fn split_command(sentence: &str) -> (&str, Option<&str>) {
    let colon = sentence.find(": `");
    let split = colon.and_then(|colon| Some((&sentence[..=colon], sentence[colon..].strip_prefix(": `")?.strip_suffix('`')?)));
    split.map_or((sentence, None), |(sentence, command)| (sentence, Some(command)))
}

/// The faults with their numbers, without the steps of an upgrade, which have a table of their own.
fn numbered_faults(result: &RunResult) -> Vec<(usize, &FaultResult)> {
    let is_step = |number: usize| result.upgrade.iter().any(|step| step.fault == number);
    (1..).zip(&result.faults).filter(|(number, _)| !is_step(*number)).collect()
}

fn fault_row(number: usize, fault: &FaultResult, load: &LoadResult) -> [String; 6] {
    let shown = |cell: Option<String>| cell.unwrap_or_else(|| "–".to_owned());
    let availability = fault.availability.as_ref();
    [
        number.to_string(),
        format!("{} ({})", fault.kind.replace('_', " "), fault.target),
        shown(fault.start_seconds.map(|start| seconds(load.began_seconds + start))),
        shown(fault.in_flight.map(|in_flight| in_flight_cell(in_flight, load))),
        shown(availability.and_then(|cost| cost.write_outage).map(Outage::length)),
        shown(availability.map(|cost| count(cost.failed_requests))),
    ]
}

/// A fault with what was done, or why nothing was.
fn what_happened(fault: &FaultResult) -> String {
    let what = match fault.start_seconds {
        Some(_) => &fault.what_happened,
        None => fault.trouble.as_ref().unwrap_or(&fault.what_happened),
    };
    format!("{} ({}): {what}", fault.kind.replace('_', " "), fault.target)
}

/// What was timed, for the first column of a table: `purchase`, `sold purchase`, `range guard`.
fn operation_title(operation: Timed) -> String {
    match operation {
        Timed::SoldPurchase => "sold purchase".to_owned(),
        Timed::Delivery(None) => "write to watch".to_owned(),
        Timed::Delivery(Some(member)) => format!("· to {}", member.name()),
        operation => operation.name().replace('_', " "),
    }
}

/// The verdict in a word, as in the last line.
pub fn verdict_word(verdict: RunVerdict) -> &'static str {
    verdict.shown().0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_base::terminal::COLUMNS;
    use ticketcd_history::annotation::RejectionCause;
    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::core::verdict::{Finding, Verdict};

    use super::*;
    use crate::deciding::build::describe;
    use crate::deciding::waivers::{WaiverResult, WaiverState};
    use crate::measuring::bottleneck::LimitResult;
    use crate::measuring::statistics::{RejectedOrders, WarmUpResult};

    fn verbose(result: &RunResult, screen: Screen) -> String {
        render_with(result, Verbosity::Verbose, screen)
    }

    fn finding(name: &str, verdict: Verdict) -> Finding {
        let evidence: BTreeMap<String, u64> = (1..9).map(|number| (format!("things_of_kind_{number}"), 1_000 * number)).collect();
        let reason = Some("a reason that is long enough to need a second line ".repeat(3).trim_end().to_owned());
        Finding {
            name: name.to_owned(),
            verdict,
            reason,
            evidence,
            anomalies: Vec::new(),
            revenue: Vec::new(),
            stock: Vec::new(),
            sales: None,
        }
    }

    #[test]
    fn no_line_of_the_checks_and_limits_is_wider_than_the_terminal() {
        let limited_by = LimitResult { by: LimitKind::Disk, sentence: "the disk is slow ".repeat(9), also: vec!["the quota ".repeat(12)] };
        let checks = vec![finding("conservation", Verdict::Pass), finding("real_time", Verdict::Unknown)];
        let load = LoadResult { achieved: 1, ..LoadResult::default() };
        let text = render(&RunResult { checks, limited_by, load, ..describe(RunInfo::default()) }, Screen::none());
        for line in text.lines() {
            assert!(line.chars().count() <= COLUMNS, "{line}");
        }
        assert!(text.contains("1,000 things of kind 1") && text.contains("8,000 things of kind 8"), "{text}");
        assert!(text.contains("  Limit     the disk is slow"), "{text}");
    }

    fn ledger(evidence: &[(&str, u64)]) -> Vec<Finding> {
        let evidence = evidence.iter().map(|(name, number)| ((*name).to_owned(), *number)).collect();
        vec![Finding { evidence, reason: None, ..finding("ledger", Verdict::Violation) }]
    }

    #[test]
    fn a_load_that_was_stopped_in_the_warm_up_is_not_shown_as_selling_nothing() {
        let checks = ledger(&[("acknowledged", 57)]);
        let result = RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo::default()) };
        for text in [render(&result, Screen::none()), brief(&result, Screen::none())] {
            let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(unwrapped.contains("before the measurement window began") && unwrapped.contains("; 57"), "{text}");
            assert!(!text.contains("  Sold  "), "{text}");
            assert!(text.lines().all(|line| line.chars().count() <= COLUMNS), "{text}");
        }
    }

    #[test]
    fn a_synthetic_run_is_generated_again() {
        let line = |path: &str| {
            let mut result = describe(RunInfo::default());
            result.etcd.path = path.to_owned();
            last_line(&result, std::path::Path::new("g"), Screen::none())
        };
        assert!(line("/bin/etcd").ends_with("g · rerun: ticketcd rerun g"));
        assert!(line(&synthetic::origin("make it")).ends_with("g · rerun: make it --out NEW_DIR"));
        assert!(line("synthetic").ends_with(" · g"), "the command is not recorded");
    }

    #[test]
    fn a_pass_with_something_waived_does_not_say_that_nothing_is_wrong() {
        let waiver = |state| WaiverResult { issue: "etcd#1".to_owned(), check: "ledger".to_owned(), until: "2026-12-31".to_owned(), state };
        let shown = |state| {
            let anomalies = crate::testing::found_by_ledger("lost_order", "It is lost.").anomalies;
            let checks = vec![Finding { anomalies, ..finding("ledger", Verdict::Violation) }];
            let result = RunResult { verdict: RunVerdict::Pass, checks, known: vec![waiver(state)], ..describe(RunInfo::default()) };
            verbose(&result, Screen::none())
        };
        let waived = shown(WaiverState::Waived);
        assert!(!waived.contains("No ticket oversold"), "{waived}");
        assert!(waived.contains("etcd#1 and waived until 2026-12-31") && waived.contains("    waived    ledger"), "{waived}");
        assert!(shown(WaiverState::Expired).contains("    VIOLATION ledger"));
    }

    #[test]
    fn the_parts_of_the_orders_add_up_and_a_rejection_has_its_cause() {
        let rejected = |cause, orders| RejectedOrders { cause, orders };
        let load = LoadResult {
            offered: 209,
            achieved: 604,
            sold: 100,
            sold_out: 58,
            rejected: 46,
            unknown: 5,
            cancelled: 3,
            rejected_by: vec![rejected(RejectionCause::Unavailable, 40), rejected(RejectionCause::NotPaid, 6)],
            warm_up: WarmUpResult { sold: 7, cancelled: 1 },
            began_seconds: 2.5,
            seconds: 10.0,
            ..LoadResult::default()
        };
        let checks = ledger(&[("acknowledged", 111)]);
        let text = render(&RunResult { load, checks, ..describe(RunInfo::default()) }, Screen::plain(200));
        for part in [
            "  Orders    209 placed: 100 sold · 58 sold out · 46 rejected · 5 without response\n",
            "  Rejected  40 member unavailable · 6 reserved but not paid\n",
            "counted from 2.5 s to 12.5 s: 209 operations offered, 604 completed: 209 orders and 395 queries and cancellations",
            "  Warm-up   7 orders sold and 1 cancelled before that, in addition",
            "(of the whole run: 111 orders acknowledged = 100 sold + 3 cancelled + 7 sold in the warm-up + 1 cancelled in the warm-up)",
        ] {
            assert!(text.contains(part), "{part} is not in:\n{text}");
        }
    }

    #[test]
    fn every_time_counts_from_the_start_of_the_run_and_what_was_not_injected_has_a_reason() {
        let injected = FaultResult {
            kind: "kill".to_owned(),
            target: "leader".to_owned(),
            members: Vec::new(),
            start_seconds: Some(3.0),
            end_seconds: Some(5.4),
            what_happened: "killed m2".to_owned(),
            ..FaultResult::default()
        };
        let reason = Some("the run was interrupted before the fault was due".to_owned());
        let not_injected =
            FaultResult { start_seconds: None, end_seconds: None, what_happened: String::new(), trouble: reason, ..injected.clone() };
        let load = LoadResult { achieved: 1, began_seconds: 2.0, ..LoadResult::default() };
        let text = render(&RunResult { load, faults: vec![injected, not_injected], ..describe(RunInfo::default()) }, Screen::plain(120));
        assert!(text.contains("1     5.0 – 7.4    kill (leader): killed m2\n"), "{text}");
        assert!(text.contains("2     not injected kill (leader): the run was interrupted before the fault was due\n"), "{text}");
    }

    #[test]
    fn a_fault_that_met_no_request_says_so_in_every_summary() {
        let fault = |requests| FaultResult { start_seconds: Some(1.0), requests_met: Some(requests), ..FaultResult::default() };
        let result = RunResult { verdict: RunVerdict::Pass, faults: vec![fault(1), fault(0)], ..describe(RunInfo::default()) };
        assert!(render(&result, Screen::none()).contains("fault 2: it met no request"));
        for text in [render(&result, Screen::none()), verbose(&result, Screen::none()), brief(&result, Screen::none())] {
            assert_eq!(text.matches("met no request").count(), 1, "{text}");
        }
    }

    #[test]
    fn an_interrupted_run_is_reported_as_interrupted() {
        let load = LoadResult { achieved: 1, seconds: 4.2, ..LoadResult::default() };
        let result = RunResult { verdict: RunVerdict::Pass, interrupted: true, load, ..describe(RunInfo::default()) };
        let text = render(&result, Screen::plain(140));
        assert!(
            text.contains("The run was interrupted 4.2 s into the measurement window; the verdict covers what was recorded."),
            "{text}"
        );
        assert!(last_line(&result, std::path::Path::new("g"), Screen::none()).starts_with("pass, interrupted · seed 0 · g"));
    }

    #[test]
    fn the_last_line_is_one_line_for_programs_and_wrapped_between_its_parts_on_a_terminal() {
        let result = describe(RunInfo::default());
        let directory = std::path::PathBuf::from(format!("reports/{}", "x".repeat(60)));
        assert_eq!(last_line(&result, &directory, Screen::none()).lines().count(), 1);
        let on_terminal = last_line(&result, &directory, Screen::plain(80));
        assert!(on_terminal.lines().last().is_some_and(|line| line.starts_with("rerun: ticketcd rerun reports/x")), "{on_terminal}");
    }
}
