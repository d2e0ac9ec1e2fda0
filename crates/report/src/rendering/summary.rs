//! The summary on the terminal. All times count from the start of the run, as in the progress display and in the explanations.

use std::path::Path;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, TITLE};
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::known_bugs::KnownBug;

use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers;
use crate::measuring::availability::AvailabilityResult;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::latency::{Clock, LatencyFigure, LatencyLine, Statistic, Timed};
use crate::measuring::upgrade;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, money, whole};
use crate::rendering::conclusion::{Cause, Conclusion, conclusion};
use crate::rendering::evidence_phrases::evidence;
use crate::rendering::facts::{diagram, explanations, fault_remarks, frequency, known_bug, short_sentences, stale_reads};
use crate::rendering::fault_table::{fault_table, listed_faults, numbered_faults};
use crate::rendering::operation_table::{self, is_benchmark, operation_table, operation_title};
use crate::rendering::{anomaly_table, load_lines, program, synthetic};
use crate::table::Table;

pub use crate::rendering::facts::Verbosity;

/// Faults listed one by one in a verbose summary; a crash loop has many more.
const FAULTS_MAX: usize = 12;

/// Columns for a label such as "Concurrency", and the space behind it.
const LABEL_COLUMNS: usize = 13;

/// Renders the summary, without the path of the report and the last line.
pub fn render(result: &RunResult, screen: Screen) -> String {
    render_with(result, Verbosity::Normal, screen)
}

/// The same with a choice of how much it shows.
pub fn render_with(result: &RunResult, verbosity: Verbosity, screen: Screen) -> String {
    let conclusion = conclusion(result);
    let mut summary = Summary::new(result, screen);
    summary.heading();
    summary.verdict(&conclusion);
    match verbosity {
        Verbosity::Normal => summary.causes(&conclusion),
        Verbosity::Verbose => summary.text.push_str(&explanations(&result.checks, verbosity, screen)),
    }
    summary.text.push_str(&program::explanations(result, verbosity, screen));
    summary.next_steps(&conclusion);
    if let Some(expected) = result.expected.as_ref().filter(|expected| *expected != "pass") {
        summary.label("Expected", &format!("the scenario is meant to end with {expected}"));
    }
    summary.program();
    if result.load.achieved == 0 && matches!(result.verdict, RunVerdict::Invalid | RunVerdict::ProgramFailed) {
        return summary.text + "\n";
    }
    summary.overview();
    match verbosity {
        Verbosity::Normal => summary.essentials(),
        Verbosity::Verbose => summary.everything(),
    }
    summary.text
}

/// The few lines for one of several runs: the verdict, its causes, the overview and the faults.
pub fn brief(result: &RunResult, screen: Screen) -> String {
    let conclusion = conclusion(result);
    let mut summary = Summary::new(result, screen);
    summary.verdict(&conclusion);
    summary.causes(&conclusion);
    summary.overview();
    summary.fault_table();
    summary.fault_remarks();
    summary.text
}

/// The explanation of each cause of a violation, as the summary shows it.
pub fn causes(result: &RunResult, screen: Screen) -> String {
    let mut summary = Summary::new(result, screen);
    summary.causes(&conclusion(result));
    summary.text
}

/// What happened, for a class that measures nothing: the verdict with its causes, the sale, the faults and the checks that passed.
pub fn story(result: &RunResult, screen: Screen) -> String {
    let conclusion = conclusion(result);
    let mut summary = Summary::new(result, screen);
    summary.verdict(&conclusion);
    summary.causes(&conclusion);
    summary.text.push('\n');
    summary.labelled(
        load_lines::overview(result).into_iter().filter(|(label, _)| ["Tickets", "Orders", "Throughput"].contains(label)).collect(),
    );
    if let Some(sentence) = stale_reads(&result.checks) {
        summary.label("Reads", &sentence);
    }
    let passed = result.checks.iter().filter(|finding| finding.verdict == Verdict::Pass).map(|finding| &finding.name).join(", ");
    summary.labelled(Vec::from_iter((!passed.is_empty()).then(|| ("Checks", vec![format!("passed: {passed}")]))));
    if conclusion.causes.is_empty() {
        summary.upgrade();
        summary.fault_table();
    }
    summary.text
}

/// Where the `page` with the report of a run is, or how to write it. The path stays on one line, so that it can be copied.
pub fn report_line(page: &Path, screen: Screen) -> String {
    if page.is_file() {
        return format!("{}{}\n", label_lead("Report"), printable::text(&page.display().to_string()));
    }
    let directory = page.parent().unwrap_or(page).display().to_string();
    let command = format!("`ticketcd report {}` writes it", printable::shell::word(&directory));
    screen.wrapped_parts(&label_lead("Report"), &["none yet".to_owned(), command], "; ")
}

fn label_lead(label: &str) -> String {
    format!("  {label:<LABEL_COLUMNS$}")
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

impl<'run> Summary<'run> {
    fn new(result: &'run RunResult, screen: Screen) -> Self {
        Self { result, screen, text: String::new() }
    }

    fn line(&mut self, lead: &str, text: &str) {
        self.text.push_str(&self.screen.wrapped(lead, text));
    }

    /// A label with text behind it; without a label the text stands below that of the label before.
    fn label(&mut self, label: &str, text: &str) {
        self.line(&label_lead(label), text);
    }

    /// Several texts under one label.
    fn label_all(&mut self, label: &str, texts: &[String]) {
        for (index, text) in texts.iter().enumerate() {
            self.label(if index == 0 { label } else { "" }, text);
        }
    }

    /// One empty line, unless the text already ends with one.
    fn paragraph(&mut self) {
        if !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    fn program(&mut self) {
        let lines = program::lines(self.result);
        self.text.extend((!lines.is_empty()).then_some('\n'));
        for (label, line) in lines {
            self.label(label, &line);
        }
    }

    /// What follows the overview in a normal summary.
    fn essentials(&mut self) {
        self.operation_table();
        self.capacity();
        self.upgrade();
        self.fault_table();
        self.fault_remarks();
        self.objectives();
        self.paragraph();
        // After any other verdict, what was left untested is not the reader's next question.
        if let Some(sentence) = self.result.coverage.summary().filter(|_| self.result.verdict == RunVerdict::Pass) {
            self.label("Untested", &sentence);
        }
        self.label_all("Notes", &self.result.notes);
    }

    /// What follows the overview in a verbose summary.
    fn everything(&mut self) {
        self.labelled(load_lines::details(self.result));
        self.fault_table();
        self.capacity();
        self.upgrade();
        self.faults();
        self.latency();
        self.objectives();
        self.checks();
        self.revenue();
        self.coverage();
        self.paragraph();
        self.label_all("Notes", &self.result.notes);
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
                parts => self.text.push_str(&self.screen.wrapped_parts(&label_lead(label), parts, " · ")),
            }
        }
    }

    /// The title of a section, with text behind it.
    fn title(&mut self, title: &str, text: &str) {
        let lead = format!("  {}{}", self.screen.paint(TITLE, title), " ".repeat(LABEL_COLUMNS.saturating_sub(title.len())));
        self.text.push_str(&format!("\n{}", self.screen.wrapped(&lead, text)));
    }

    fn table(&mut self, table: &Table) {
        self.text.push_str(&table.on(self.screen, 4));
    }

    /// What was run.
    fn heading(&mut self) {
        let result = self.result;
        let members = if result.members.is_empty() { "no members".to_owned() } else { counted(result.members.len() as u64, "member") };
        let etcd = format!("etcd {}", result.etcd_version);
        let what = [result.scenario.clone(), result.strategy.clone(), etcd, members, format!("seed {}", result.seed)];
        self.text.push_str(&format!("{}\n", self.screen.wrapped_parts("", &what.iter().dedup().collect_vec(), " · ")));
        if let Some(bug) = &result.etcd.known_bad {
            let sentence = format!("This etcd build has a known bug: it {bug}");
            self.text.push_str(&format!("{}\n", self.screen.wrapped("  ", &sentence)));
        }
    }

    /// The verdict's word, and its sentences in one column behind it.
    fn verdict(&mut self, conclusion: &Conclusion<'_>) {
        let result = self.result;
        let word = program::heading(result).unwrap_or(verdict_word(result.verdict)).to_uppercase();
        let columns = LABEL_COLUMNS.max(word.len() + 2);
        let mut lead = format!("  {}{}", self.screen.paint(program::tone(result).style, &word), " ".repeat(columns - word.len()));
        let indent = " ".repeat(2 + columns);
        for sentence in &conclusion.sentences() {
            let (sentence, command) = split_command(sentence);
            self.line(&lead, sentence);
            lead.clone_from(&indent);
            // Wrapped, it would be pasted as several commands.
            self.text.extend(command.map(|command| format!("{indent}  {command}\n")));
        }
    }

    /// Explains each cause once, by its simplest instance, and lists the checks that failed because of them.
    fn causes(&mut self, conclusion: &Conclusion<'_>) {
        for cause @ Cause { finding, group, example } in &conclusion.causes {
            self.paragraph();
            for sentence in short_sentences(example) {
                self.line("  ", &sentence);
            }
            let steps = example.table.iter().map(|table| anomaly_table::steps(table).on(self.screen, 4));
            for drawing in steps.chain([diagram(example)]).filter(|drawing| !drawing.is_empty()) {
                self.text.push_str(&format!("\n{drawing}\n"));
            }
            match cause.log_location(self.result) {
                Some(location) => self.line("  ", &format!("See {location} in the run directory.")),
                None => self.line("  ", &frequency(finding, group)),
            }
            let bug = group.known_bug.as_deref().and_then(KnownBug::named);
            self.text.extend(bug.map(|bug| known_bug(bug, finding, self.screen)));
        }
        if conclusion.failed_checks.len() > 1 {
            self.text.extend(conclusion.causes.is_empty().then_some('\n'));
            self.line("  ", &format!("Failed checks: {}.", conclusion.failed_checks.join(", ")));
        }
    }

    fn next_steps(&mut self, conclusion: &Conclusion<'_>) {
        if !conclusion.advice.is_empty() {
            self.paragraph();
            self.label_all("What to do", &conclusion.advice);
        }
    }

    /// A row for each kind of operation, where the load has no single most important one.
    fn operation_table(&mut self) {
        let table = operation_table(self.result);
        if is_benchmark(self.result) && !table.is_empty() {
            self.text.push_str(&format!("\n{}", table.on(self.screen, 2)));
            operation_table::legend(self.result).iter().for_each(|line| self.line("  ", line));
        }
    }

    /// How much the cluster holds, with the steps of the search for it.
    fn capacity(&mut self) {
        let Some(capacity) = &self.result.capacity else { return };
        self.title("Capacity", &capacity.sentence());
        if capacity.limited_by.by != LimitKind::NotKnown {
            self.label("", &format!("Bottleneck at that rate: {}", capacity.limited_by.sentence));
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

    /// A row for each fault.
    fn fault_table(&mut self) {
        let table = fault_table(self.result);
        if !table.is_empty() {
            self.text.push_str(&format!("\n{}", table.on(self.screen, 2)));
        }
    }

    /// What kept faults from showing what they were meant to.
    fn fault_remarks(&mut self) {
        for (number, fault) in listed_faults(self.result) {
            for remark in fault_remarks(fault) {
                self.line(&format!("  Fault {number}: "), remark);
            }
        }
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
        self.title("Faults", "in detail, with seconds since the run began");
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
        let mut shown_figures = Vec::new();
        // The window before a fault can be the window after the previous one.
        let is_repeated = |above: &&LatencyLine, line: &&LatencyLine| {
            above.phase.starts_with("after") && line.phase.starts_with("before") && above.count == line.count && above.max_ms == line.max_ms
        };
        for line in lines.into_iter().filter(shown).dedup_by(is_repeated) {
            let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
            let figures = figures.map(|statistic| line.figure(statistic));
            shown_figures.extend(figures);
            let per_second = if is_shop { line.sold_per_second } else { line.per_second };
            // Each write is delivered once by each member: a rate says nothing new.
            let is_delivery = matches!(line.operation, Timed::Delivery(_));
            let per_second = if is_delivery { String::new() } else { whole(per_second) };
            let names = [operation_title(line.operation), line.phase.clone(), count(line.count)];
            table.row("", String::new(), names.into_iter().chain(figures.map(LatencyFigure::in_table)).chain([per_second]));
        }
        self.table(&table);
        for line in operation_table::explain_marks(&shown_figures) {
            self.line("    ", &line);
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
        for check in &self.result.coverage.not_checked {
            self.line(&format!("    {:<9} {:<13} ", "–", check.name.replace('_', " ")), &format!("not checked: {}", check.reason));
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
}

/// A sentence up to its colon, and the command in backticks that it ends with, if any.
fn split_command(sentence: &str) -> (&str, Option<&str>) {
    let colon = sentence.find(": `");
    let split = colon.and_then(|colon| Some((&sentence[..=colon], sentence[colon..].strip_prefix(": `")?.strip_suffix('`')?)));
    split.map_or((sentence, None), |(sentence, command)| (sentence, Some(command)))
}

/// A fault with what was done, or why nothing was.
fn what_happened(fault: &FaultResult) -> String {
    let what = match fault.start_seconds {
        Some(_) => &fault.what_happened,
        None => fault.trouble.as_ref().unwrap_or(&fault.what_happened),
    };
    format!("{} ({}): {what}", fault.kind.replace('_', " "), fault.target)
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
    use crate::measuring::statistics::{LoadResult, RejectedOrders, WarmUpResult};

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
        let text = verbose(&RunResult { checks, limited_by, load, ..describe(RunInfo::default()) }, Screen::none());
        for line in text.lines() {
            assert!(line.chars().count() <= COLUMNS, "{line}");
        }
        assert!(text.contains("1,000 things of kind 1") && text.contains("8,000 things of kind 8"), "{text}");
        assert!(text.contains("  Bottleneck   the disk is slow"), "{text}");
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
            assert!(!text.contains("  Orders  "), "{text}");
            assert!(text.lines().all(|line| line.chars().count() <= COLUMNS), "{text}");
        }
    }

    #[test]
    fn the_sentences_of_every_verdict_stand_in_one_column_and_the_checks_are_left_to_verbose() {
        for verdict in [RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::ObjectiveMissed, RunVerdict::ProgramFailed] {
            let (reasons, checks) = (vec!["Because.".to_owned()], vec![finding("real_time", Verdict::Unknown)]);
            let load = LoadResult { achieved: 1, ..LoadResult::default() };
            let text = render(&RunResult { verdict, reasons, checks, load, ..describe(RunInfo::default()) }, Screen::plain(200));
            let word = verdict_word(verdict).to_uppercase();
            let [first, second] = text.lines().skip_while(|line| !line.starts_with(&format!("  {word}  "))).next_array().unwrap();
            assert_eq!(first.len() - first[2 + word.len()..].trim_start().len(), second.find("Because.").unwrap(), "{text}");
            assert!(!text.contains("things of kind"), "{text}");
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
        let text = verbose(&RunResult { load, checks, ..describe(RunInfo::default()) }, Screen::plain(200));
        for part in [
            "  Orders       209 = 100 sold + 58 sold out + 51 failed\n",
            "  Rejected     40 member unavailable · 6 reserved but not paid\n",
            "measured from 2.5 s to 12.5 s: 209 operations offered, 604 completed: 209 orders and 395 queries and cancellations",
            "  Warm-up      7 orders sold and 1 cancelled before the measurement window",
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
        let text = verbose(&RunResult { load, faults: vec![injected, not_injected], ..describe(RunInfo::default()) }, Screen::plain(120));
        assert!(text.contains("1     5.0 – 7.4    kill (leader): killed m2\n"), "{text}");
        assert!(text.contains("2     not injected kill (leader): the run was interrupted before the fault was due\n"), "{text}");
    }

    #[test]
    fn a_fault_that_met_no_request_says_so_in_every_summary() {
        let fault = |requests| FaultResult { start_seconds: Some(1.0), requests_met: Some(requests), ..FaultResult::default() };
        let result = RunResult { verdict: RunVerdict::Pass, faults: vec![fault(1), fault(0)], ..describe(RunInfo::default()) };
        assert!(render(&result, Screen::none()).contains("Fault 2: it met no request"));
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
