//! The summary of a run, for the terminal and for `summary.md`. All times count from the start of the run, as in the progress display.

use std::path::Path;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, TITLE};
use ticketcd_history::impact::{ForeignKeys, Impact};
use ticketcd_history::sources::Author;
use ticketcd_judge::core::verdict::Anomaly;
use ticketcd_judge::known_bugs::KnownBug;

use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::statement::claims::ONLY_ONE_BUYER;
use crate::deciding::statement::notes::Note;
use crate::deciding::statement::web_shop;
use crate::deciding::terms::time_scale_note;
use crate::deciding::waivers;
use crate::measuring::availability::AvailabilityResult;
use crate::measuring::bottleneck::{LimitKind, has_saturated_thread};
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Clock, LatencyLine, Statistic, Timed};
use crate::measuring::upgrade;
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, seconds, whole};
use crate::rendering::conclusion::{Cause, Conclusion, conclusion};
use crate::rendering::document::{self, Block, Format, labelled, spaced_table};
use crate::rendering::evidence_phrases::evidence;
use crate::rendering::facts::{checks, diagram, explanations, frequency, group_title, how_often, known_bug, short_sentences};
use crate::rendering::fault_table::{
    FaultColumns, fault_name, fault_table, faults_in_a_line, is_timed_by_sales, kind_legend, kind_remarks, listed_faults, numbered_faults,
};
use crate::rendering::member_table::{self, member_table};
use crate::rendering::operation_table::{self, operation_table, operation_title};
use crate::rendering::{anomaly_table, impact, load_lines, program, synthetic};
use crate::table::{Table, capitalized, plain};

pub use crate::rendering::facts::{Verbosity, stale_reads};
pub use crate::rendering::fault_table::fault_title;

/// Faults listed one by one in a verbose summary; a crash loop has many more.
const FAULTS_MAX: usize = 12;

/// Sentences of an explanation in Markdown, at most: the step summary of a CI system is read at a glance.
const SENTENCES_MAX: usize = 6;

/// Columns for a label such as "Concurrency", and the space behind it.
const LABEL_COLUMNS: usize = 13;

/// Renders the summary, without the path of the report and the last line.
pub fn render(result: &RunResult, screen: Screen) -> String {
    render_with(result, Verbosity::Normal, screen)
}

/// The same with a choice of how much it shows.
pub fn render_with(result: &RunResult, verbosity: Verbosity, screen: Screen) -> String {
    let mut summary = Summary::new(result, Format::Terminal, screen);
    match verbosity {
        Verbosity::Normal => summary.shorten(),
        Verbosity::Verbose => summary.shows_diagnoses = true,
    }
    summary.all_sections(verbosity);
    summary.write()
}

/// Whether the run was made to measure speed, or a lack of speed can explain why it did not pass.
fn is_about_speed(result: &RunResult) -> bool {
    let load = &result.load;
    let has_fallen_behind = load.shed > 0 || 2 * load.succeeded_in_time() <= load.offered;
    let is_benchmark = !result.has_faults() || !result.objectives.is_empty() || result.capacity.is_some();
    match result.verdict {
        RunVerdict::Violation | RunVerdict::ProgramFailed => false,
        RunVerdict::Pass | RunVerdict::ObjectiveMissed => is_benchmark,
        RunVerdict::Invalid | RunVerdict::Unknown => is_benchmark || has_fallen_behind,
    }
}

/// `summary.md`, for the step summary of a CI system.
pub fn markdown(result: &RunResult) -> String {
    let mut summary = Summary::new(result, Format::Markdown, Screen::none());
    summary.all_sections(Verbosity::Normal);
    summary.write()
}

/// The sections that the page of a run has in common with the summary. `chart` is the HTML of the capacity curve.
pub(crate) fn capacity_and_upgrade_as_html(result: &RunResult, chart: Option<String>) -> String {
    let mut summary = Summary::new(result, Format::Html, Screen::none());
    summary.capacity(chart);
    summary.upgrade();
    summary.write()
}

/// What the run did to an existing cluster, for its page.
pub(crate) fn impact_as_html(result: &RunResult) -> String {
    document::html(result.impact.iter().flat_map(|impact| impact::blocks(impact, &result.left_out_members)).collect())
}

/// What a run has left on an existing cluster, and the command that removes it.
pub fn remains(impact: &Impact, screen: Screen) -> String {
    document::terminal(impact::remains(impact), screen, LABEL_COLUMNS)
}

/// The keys that a clean-up left alone because they may belong to another application, and the command that deletes them.
pub fn foreign_keys(foreign: &ForeignKeys, screen: Screen) -> String {
    document::terminal(impact::foreign_keys(foreign), screen, LABEL_COLUMNS)
}

/// The few lines for one of several runs: the verdict, its causes, the overview and the faults.
pub fn brief(result: &RunResult, screen: Screen) -> String {
    let conclusion = conclusion(result);
    let mut summary = Summary::new(result, Format::Terminal, screen);
    summary.shorten();
    summary.verdict(&conclusion);
    if summary.leads_with_objectives() {
        summary.objectives();
    }
    summary.causes(&conclusion);
    summary.overview();
    summary.fault_table();
    summary.fault_remarks();
    summary.impact();
    summary.write()
}

/// The explanation of each cause of a violation, as the summary shows it.
pub fn causes(result: &RunResult, screen: Screen) -> String {
    let mut summary = Summary::new(result, Format::Terminal, screen);
    summary.causes(&conclusion(result));
    summary.write()
}

/// What happened, for a class that measures nothing: the verdict with its causes, and the sale. It has no timings or names of checks.
pub fn story(result: &RunResult, screen: Screen) -> String {
    let mut conclusion = conclusion(result);
    // A lesson can show a bug that the checks have no signature for, and then names that bug itself.
    conclusion.blame.take_if(|blame| blame.contains("no known bug"));
    let mut summary = Summary::new(result, Format::Terminal, screen);
    summary.verdict(&conclusion);
    for cause in &conclusion.causes {
        summary.blocks.push(Block::Gap);
        summary.anomaly(cause.example, &conclusion.headline);
        summary.blocks.push(Block::Paragraph(how_often(cause.group)));
    }
    summary.blocks.push(Block::Gap);
    summary.figures(load_lines::overview(result, false).into_iter().filter(|(label, _)| *label == "Tickets").collect());
    summary.blocks.extend(stale_reads(&result.checks).map(|sentence| Block::Labelled("Reads", sentence)));
    summary.write()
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
    let endings = [(result.interrupted, ", interrupted"), (result.was_cut_short(), ", stopped early")];
    let ending = endings.into_iter().find_map(|(applies, ending)| applies.then_some(ending)).unwrap_or_default();
    let verdict = screen.paint(program::tone(result).style, verdict_word(result.verdict));
    let mut parts = vec![format!("{verdict}{ending}"), format!("seed {}", result.seed), directory.to_string()];
    match synthetic::command(&result.etcd) {
        Some(command) => parts.push(format!("rerun: {command} --out NEW_DIR")),
        None if synthetic::is_synthetic(&result.etcd) => {}
        // The command of a program is not recorded.
        None if !result.sources().has_planned_requests => {
            parts.push(format!("rerun: ticketcd exec {quoted}/scenario.toml --seed {} -- COMMAND", result.seed));
        }
        None => parts.push(format!("rerun: ticketcd rerun {quoted}")),
    }
    if screen.is_terminal() { screen.wrapped_parts("", &parts, " · ").trim_end().to_owned() } else { parts.join(" · ") }
}

/// The blocks of a summary. Each method that is named after a section appends the blocks of that section.
struct Summary<'run> {
    result: &'run RunResult,
    format: Format,
    screen: Screen,
    /// Whether it says what limited the speed, and what stands out about the members.
    shows_diagnoses: bool,
    /// Whether it is a passing sale that has to fit into 22 lines.
    is_short: bool,
    /// Whether it leaves out what it has said already, or what only `--verbose` is asked for.
    says_things_once: bool,
    /// The sentences of the verdict.
    verdict_text: String,
    blocks: Vec<Block>,
}

impl<'run> Summary<'run> {
    fn new(result: &'run RunResult, format: Format, screen: Screen) -> Self {
        Self {
            result,
            format,
            screen,
            shows_diagnoses: is_about_speed(result) || has_saturated_thread(&result.resources),
            is_short: false,
            says_things_once: false,
            verdict_text: String::new(),
            blocks: Vec::new(),
        }
    }

    /// Makes it the summary of a terminal without `--verbose`.
    fn shorten(&mut self) {
        let result = self.result;
        let is_measurement = !result.objectives.is_empty() || result.capacity.is_some();
        self.is_short = !is_measurement && result.verdict == RunVerdict::Pass && result.is_sale();
        self.says_things_once = true;
    }

    fn repeats_verdict(&self, text: &str) -> bool {
        self.says_things_once && self.verdict_text.contains(text)
    }

    /// Whether the objectives explain the verdict, so that they are listed right below it.
    fn leads_with_objectives(&self) -> bool {
        let is_any_unmet = self.result.objectives.iter().any(|objective| objective.outcome != ObjectiveOutcome::Met);
        self.says_things_once && is_any_unmet && matches!(self.result.verdict, RunVerdict::ObjectiveMissed | RunVerdict::Unknown)
    }

    /// What is left of a sentence of the verdict if the objectives follow it.
    fn without_objectives(&self, sentence: String) -> Option<String> {
        let quotes = |objective: &ObjectiveResult| sentence.trim_end_matches('.').strip_suffix(objective.sentence.as_str());
        match self.result.objectives.iter().find_map(quotes) {
            Some(rest) if self.leads_with_objectives() => (!rest.is_empty()).then(|| format!("{}.", rest.trim_end_matches([':', ' ']))),
            _ => Some(sentence),
        }
    }

    /// The warning that latencies understate stalls, if it has a line of its own. The objectives then need not repeat it.
    fn caveat(&self) -> Option<&'static str> {
        let has_line = self.says_things_once && self.shows_diagnoses && load_lines::has_load(&self.result.load);
        if has_line { load_lines::stall_caveat(self.result) } else { None }
    }

    fn without_caveat(&self, sentence: &str) -> String {
        let Some(caveat) = self.caveat() else { return sentence.to_owned() };
        sentence.replace(&format!(" ({caveat})"), "").replace(&format!("; {caveat}"), "")
    }

    fn write(self) -> String {
        match self.format {
            Format::Terminal => document::terminal(self.blocks, self.screen, LABEL_COLUMNS),
            Format::Markdown => document::markdown(self.blocks),
            Format::Html => document::html(self.blocks),
        }
    }

    /// The conclusion first, and then the figures.
    fn all_sections(&mut self, verbosity: Verbosity) {
        let (result, is_terminal) = (self.result, self.format == Format::Terminal);
        let conclusion = conclusion(result);
        if is_terminal {
            self.heading();
        }
        self.verdict(&conclusion);
        if self.leads_with_objectives() {
            self.objectives();
        }
        match verbosity {
            Verbosity::Normal => self.causes(&conclusion),
            Verbosity::Verbose => self.blocks.push(Block::Verbatim(explanations(&result.checks, verbosity, self.screen))),
        }
        self.warnings(verbosity);
        self.blocks.extend((!conclusion.advice.is_empty()).then_some(Block::Gap));
        self.label_all("What to do", &conclusion.advice);
        if let Some(expected) = result.expected.as_ref().filter(|expected| is_terminal && *expected != "pass") {
            self.blocks.push(Block::Labelled("Expected", format!("the scenario is meant to end with {expected}")));
        }
        self.labelled_group(program::lines(result));
        if !is_terminal {
            let (RunResult { strategy, etcd_version, seed, .. }, members) = (result, counted(result.members.len() as u64, "member"));
            self.blocks.push(Block::Paragraph(format!("{strategy}, etcd {etcd_version}, {members}, seed {seed}.")));
        } else if result.load.achieved == 0 && matches!(result.verdict, RunVerdict::Invalid | RunVerdict::ProgramFailed) {
            self.impact();
            return self.blocks.push(Block::Gap);
        }
        self.overview();
        if verbosity == Verbosity::Verbose {
            self.figures(load_lines::details(result));
        }
        let shows_members = !is_terminal || verbosity == Verbosity::Verbose || !result.is_sale();
        if shows_members {
            self.operations_and_members();
        }
        if self.shows_diagnoses {
            self.member_remarks();
        }
        self.drift();
        // The short summary on a terminal shows the faults later, together with the remarks about them.
        if !is_terminal || verbosity == Verbosity::Verbose {
            self.fault_table();
        }
        self.capacity(None);
        self.upgrade();
        if is_terminal {
            self.terminal_details(verbosity);
            // The heading has the time scale.
            let obvious = [Some(Note::SoldOut.to_string()), result.time_scale.map(time_scale_note)];
            let is_obvious = |note: &String| self.says_things_once && obvious.iter().flatten().contains(note);
            self.label_all("Notes", &result.notes.iter().filter(|note| !is_obvious(note)).cloned().collect_vec());
            self.impact();
        } else {
            let achieved = |(number, fault): (usize, &FaultResult)| Some(format!("fault {number}: {}", fault.step.as_ref()?.summary));
            self.label_all("Step", &listed_faults(result).into_iter().filter_map(achieved).collect_vec());
            self.label_all("Untested", &Vec::from_iter(web_shop::unchecked(result)));
            self.label_all("Note", &result.notes);
            self.impact();
            self.folded_details();
        }
    }

    fn impact(&mut self) {
        self.blocks.extend(self.result.impact.iter().flat_map(|impact| impact::blocks(impact, &self.result.left_out_members)));
    }

    fn terminal_details(&mut self, verbosity: Verbosity) {
        if verbosity == Verbosity::Verbose {
            self.faults();
            self.latency();
            self.objectives();
            self.checks();
            self.revenue();
            self.labelled_group(self.result.coverage.lines_for(self.result.program.as_ref()));
            self.blocks.extend(web_shop::unchecked(self.result).map(|sentence| Block::Labelled("", sentence)));
            return self.blocks.push(Block::Gap);
        }
        if let Some(faults) = faults_in_a_line(self.result).filter(|_| self.is_short) {
            self.blocks.push(Block::Labelled("Faults", faults));
            let survived = self.result.coverage.survived_line().filter(|_| self.result.sources().author == Author::Ticketcd);
            self.blocks.extend(survived.map(|states| Block::Labelled("Survived", states)));
        } else {
            self.fault_table();
            self.fault_remarks();
        }
        if !self.leads_with_objectives() {
            self.objectives();
        }
        self.blocks.push(Block::Gap);
        self.blocks.extend(untested(self.result).map(|sentence| Block::Labelled("Untested", sentence)));
    }

    fn folded_details(&mut self) {
        let mut blocks = spaced_table(checks(self.result));
        blocks.extend(labelled(self.result.coverage.lines_for(self.result.program.as_ref())));
        blocks.extend(spaced_table(load_lines::as_table(load_lines::details(self.result))));
        self.blocks.push(Block::Folded { summary: "Checks, objectives and details", is_open: false, blocks });
    }

    fn line(&mut self, lead: &str, text: &str) {
        self.blocks.push(Block::Line { lead: lead.to_owned(), text: text.to_owned() });
    }

    /// Several texts under one label. Only a terminal can align them below each other, so Markdown repeats the label.
    fn label_all(&mut self, label: &'static str, texts: &[String]) {
        for (index, text) in texts.iter().enumerate() {
            self.blocks.push(Block::Labelled(if index > 0 && self.format == Format::Terminal { "" } else { label }, text.clone()));
        }
    }

    /// Labelled lines with an empty line above them.
    fn labelled_group(&mut self, lines: Vec<(&'static str, String)>) {
        self.blocks.extend((!lines.is_empty()).then_some(Block::Gap));
        self.blocks.extend(labelled(lines));
    }

    fn overview(&mut self) {
        let mut lines = load_lines::overview(self.result, self.is_short);
        let mut diagnoses = load_lines::diagnoses(self.result);
        // Timings are never shown without the warning that they are unreliable.
        diagnoses.retain(|(label, _)| self.shows_diagnoses || *label == load_lines::DISTURBED);
        let is_disturbed = diagnoses.iter().any(|(label, _)| *label == load_lines::DISTURBED);
        if self.says_things_once && is_disturbed && self.result.limited_by.by == LimitKind::OtherPrograms {
            diagnoses.retain(|(label, _)| *label != load_lines::BOTTLENECK);
        }
        lines.extend(diagnoses);
        if self.result.load.has_one_buyer() && self.repeats_verdict(ONLY_ONE_BUYER) {
            lines.retain(|(label, _)| *label != load_lines::CONCURRENCY);
        }
        self.blocks.extend((!lines.is_empty()).then_some(Block::Gap));
        self.figures(lines);
    }

    /// Labelled figures. A terminal wraps a line between its figures, and Markdown shows a table.
    fn figures(&mut self, lines: Vec<load_lines::Line>) {
        if self.format != Format::Terminal {
            return self.table(load_lines::as_table(lines));
        }
        for (label, parts) in lines {
            let in_parts = self.screen.wrapped_parts(&label_lead(label), &parts, " · ");
            let fits = in_parts.lines().all(|line| line.chars().count() <= self.screen.columns());
            self.blocks.push(if fits { Block::Verbatim(in_parts) } else { Block::Labelled(label, parts.join(" · ")) });
        }
    }

    fn title(&mut self, title: &'static str, text: &str) {
        self.blocks.push(Block::Section(title, text.to_owned()));
    }

    /// A table within a section.
    fn table(&mut self, table: Table) {
        self.blocks.push(Block::Table(table, 4));
    }

    /// What was run.
    fn heading(&mut self) {
        let result = self.result;
        let members = if result.members.is_empty() { "no members".to_owned() } else { counted(result.members.len() as u64, "member") };
        let members = result.peer_round_trip.map_or(members.clone(), |round_trip| format!("{members}, {round_trip}"));
        let etcd = format!("etcd {}", result.etcd_version);
        let mut what = vec![result.scenario.clone(), result.strategy.to_string(), etcd, members, format!("seed {}", result.seed)];
        what.extend(result.time_scale.filter(|_| self.says_things_once).map(|factor| format!("times multiplied by {factor}")));
        self.blocks.extend([Block::Verbatim(self.screen.wrapped_parts("", &what.iter().dedup().collect_vec(), " · ")), Block::Gap]);
        if let Some(bug) = &result.etcd.known_bad {
            self.blocks.extend([Block::Paragraph(format!("This etcd build has a known bug: it {bug}")), Block::Gap]);
        }
    }

    fn verdict(&mut self, conclusion: &Conclusion<'_>) {
        let word = program::heading(self.result).unwrap_or(verdict_word(self.result.verdict)).to_owned();
        let (subject, tone) = (self.result.scenario.clone(), program::tone(self.result));
        let sentences: Vec<_> = conclusion.sentences().into_iter().filter_map(|sentence| self.without_objectives(sentence)).collect();
        self.verdict_text = sentences.join(" ");
        self.blocks.push(Block::Verdict { subject, word, tone, sentences });
    }

    /// Explains each cause once, by its simplest instance. A terminal also lists the checks that failed because of them.
    fn causes(&mut self, conclusion: &Conclusion<'_>) {
        let is_terminal = self.format == Format::Terminal;
        for cause @ Cause { finding, group, example } in &conclusion.causes {
            self.blocks.push(Block::Gap);
            self.anomaly(example, &conclusion.headline);
            let log = cause.log_location(self.result).map(|log| format!("See {log} in the run directory."));
            self.blocks.push(Block::Paragraph(log.unwrap_or_else(|| frequency(finding, group))));
            let bug = group.known_bug.as_deref().and_then(KnownBug::named).filter(|_| is_terminal);
            self.blocks.extend(bug.map(|bug| Block::Verbatim(known_bug(bug, finding, self.screen))));
        }
        if is_terminal && conclusion.failed_checks.len() > 1 {
            self.blocks.extend(conclusion.causes.is_empty().then_some(Block::Gap));
            self.blocks.push(Block::Paragraph(format!("Failed checks: {}.", conclusion.failed_checks.join(", "))));
        }
    }

    /// An anomaly in a few sentences that the `headline` lacks, with its table of steps. A terminal also shows its sequence diagram.
    fn anomaly(&mut self, anomaly: &Anomaly, headline: &str) {
        let (sentences, diagram) =
            if self.format == Format::Terminal { (usize::MAX, diagram(anomaly)) } else { (SENTENCES_MAX, String::new()) };
        let new = short_sentences(anomaly).into_iter().filter(|sentence| !headline.contains(sentence));
        self.blocks.extend(new.take(sentences).map(Block::Paragraph));
        if let Some(steps) = anomaly.table.as_ref().map(anomaly_table::steps).filter(|steps| !steps.is_empty()) {
            self.blocks.extend([Block::Gap, Block::Table(steps, 4), Block::Gap]);
        }
        self.blocks.extend((!diagram.is_empty()).then(|| Block::Verbatim(format!("\n{diagram}\n"))));
    }

    /// The warnings about a user's program.
    fn warnings(&mut self, verbosity: Verbosity) {
        if self.format == Format::Terminal {
            return self.blocks.push(Block::Verbatim(program::explanations(self.result, verbosity, self.screen)));
        }
        for group in program::warnings(self.result) {
            self.blocks.push(Block::Verbatim(format!("**Warning: {}**\n\n", plain(&group_title(group)))));
            self.anomaly(program::example(group), "");
            self.blocks.push(Block::Labelled("Fix", program::fix(group).to_owned()));
        }
    }

    /// A table with a row for each kind of operation and one with a row for each member, and one legend for both.
    fn operations_and_members(&mut self) {
        let result = self.result;
        self.blocks.extend([operation_table(result), member_table(result)].into_iter().flat_map(spaced_table));
        let legend = [member_table::marks, member_table::caveats, operation_table::legend]
            .iter()
            .flat_map(|notes| notes(result))
            .unique()
            .collect_vec();
        self.blocks.extend((!legend.is_empty()).then_some(Block::Gap));
        self.blocks.extend(legend.into_iter().map(Block::Paragraph));
    }

    fn drift(&mut self) {
        let Some(drift) = &self.result.drift else { return };
        self.blocks.push(Block::Gap);
        self.label_all("Drift", &drift.sentences());
    }

    fn member_remarks(&mut self) {
        let remarks = member_table::remarks(self.result);
        self.blocks.extend((!remarks.is_empty()).then_some(Block::Gap));
        for (label, group) in &remarks.into_iter().chunk_by(|(label, _)| *label) {
            self.label_all(label, &group.map(|(_, sentence)| sentence).collect_vec());
        }
    }

    /// How much the cluster holds, with the steps of the search for it. Only HTML has a `chart`.
    fn capacity(&mut self, chart: Option<String>) {
        let Some(capacity) = &self.result.capacity else { return };
        let sentence = capacity.sentence();
        self.title("Capacity", &if self.format == Format::Html { capitalized(&sentence) } else { sentence });
        match (self.format, capacity.limited_by.shown().map(|limit| format!("Bottleneck at that rate: {limit}"))) {
            (Format::Terminal, Some(bottleneck)) => self.blocks.push(Block::Labelled("", bottleneck)),
            (Format::Html, Some(bottleneck)) => self.blocks.push(Block::Paragraph(bottleneck + ".")),
            _ => {}
        }
        self.blocks.extend(chart.map(Block::Verbatim));
        self.table(capacity.table());
    }

    fn upgrade(&mut self) {
        let steps = &self.result.upgrade;
        if steps.is_empty() {
            return;
        }
        self.title("Upgrade", &upgrade::sentence(steps));
        self.table(upgrade::table(steps));
        for (number, step) in (1..).zip(steps) {
            if let Some(trouble) = step.trouble.as_ref().filter(|_| self.format == Format::Terminal) {
                self.line(&format!("    step {number}: "), trouble);
            }
        }
    }

    /// If no fault began, the table would hold only dashes.
    fn omits_fault_table(&self) -> bool {
        let result = self.result;
        self.says_things_once && result.fault_kinds.is_empty() && result.faults.iter().all(|fault| fault.start_seconds.is_none())
    }

    fn fault_table(&mut self) {
        let result = self.result;
        if self.omits_fault_table() {
            return;
        }
        // The times in the explanation of a violation or an incident count from the start of the run.
        let has_other_times = result.verdict == RunVerdict::Violation || !load_lines::incidents::lines(result).is_empty();
        let columns = FaultColumns {
            counts_from_load: self.says_things_once && !has_other_times,
            omits_time_without_leader: self.says_things_once && result.is_sale(),
        };
        self.blocks.extend(spaced_table(fault_table(result, columns)));
        let began = result.load.began_seconds;
        let explains_times = began > 0.0 && !columns.counts_from_load && !is_timed_by_sales(result);
        if explains_times && listed_faults(self.result).iter().any(|(_, fault)| fault.start_seconds.is_some()) {
            self.line("  ", &format!("Times count from the start of the run. The measurement began at {}.", seconds(began)));
        }
        self.blocks.extend(kind_legend(self.result).into_iter().flat_map(|legend| [Block::Gap, Block::Paragraph(legend)]));
        self.blocks.extend(kind_remarks(self.result).into_iter().map(Block::Paragraph));
    }

    /// What kept faults from showing what they were meant to.
    fn fault_remarks(&mut self) {
        let is_alone = self.omits_fault_table();
        let mut lines = Vec::new();
        for (number, fault) in listed_faults(self.result) {
            // The line `Delays` has the longest hold.
            let is_in_table = |remark: &str| fault.sale_point.as_deref() == Some(remark) && is_timed_by_sales(self.result);
            for remark in fault.remarks().filter(|remark| !is_in_table(remark) && !self.repeats_verdict(remark)) {
                let text = if is_alone { format!("{} was not injected: {remark}", fault_name(fault)) } else { remark.to_owned() };
                lines.push(Block::Line { lead: format!("  Fault {number}: "), text });
            }
        }
        if is_alone && !lines.is_empty() {
            self.blocks.push(Block::Gap);
        }
        self.blocks.extend(lines);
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
            for effect in effects.chain(fault.remarks()).unique() {
                self.line("                        → ", effect);
            }
        }
        let more = (faults.len().saturating_sub(FAULTS_MAX) as u64).saturating_add(self.result.omitted.faults);
        self.blocks.extend((more > 0).then(|| Block::Verbatim(format!("    … and {more} more: faults.jsonl\n"))));
    }

    fn latency(&mut self) {
        let result = self.result;
        // A delivery has one clock.
        let is_main = |line: &&LatencyLine| line.clock == Clock::Response || matches!(line.operation, Timed::Delivery(_));
        let lines: Vec<_> = result.latency.iter().filter(is_main).collect();
        // The most important operation comes first.
        let Some(main) = lines.first().map(|line| line.operation) else { return };
        let is_any_left_out = result.load.rejected > 0 || result.load.failed_operations > 0;
        let left_out =
            if is_any_left_out || result.load.shed > 0 { "; every row includes timeouts and shed operations, but not errors" } else { "" };
        let title = format!("{} in ms, from when an operation was due{left_out}", self.screen.paint(TITLE, "Response time"));
        self.blocks.extend([Block::Gap, Block::Paragraph(title)]);
        let is_sale = result.is_sale() && result.load.accepted() == 0;
        let mut table =
            Table::new(&["", "", "#count", "#p50", "#p95", "#p99", "#p99.9", "#max", if is_sale { "#sold/s" } else { "#per s" }]);
        // The steps of an upgrade and of a search have a table of their own.
        let few = result.faults.len() <= FAULTS_MAX && result.upgrade.is_empty() && result.capacity.is_none();
        // Where every timed order was sold, a row for the sold ones would repeat the row for all orders.
        let says_more =
            |line: &LatencyLine| line.operation != Timed::SoldPurchase || result.load.sold + result.load.sold_out < result.load.orders();
        let shown = |line: &&LatencyLine| (line.phase.is_steady() && says_more(line)) || (few && line.operation == main);
        let mut shown_figures = Vec::new();
        // The window before a fault can be the window after the previous one.
        let is_repeated = |above: &&LatencyLine, line: &&LatencyLine| {
            !above.phase.is_steady() && **line == LatencyLine { phase: line.phase.clone(), ..LatencyLine::clone(above) }
        };
        for line in lines.into_iter().filter(shown).dedup_by(is_repeated) {
            let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
            let figures = figures.map(|statistic| line.figure(statistic));
            let per_second = if is_sale { line.sold_per_second } else { line.per_second };
            // Each write is delivered once by each member: a rate says nothing new.
            let is_delivery = matches!(line.operation, Timed::Delivery(_));
            let per_second = if is_delivery { String::new() } else { whole(per_second) };
            let names = [operation_title(line.operation), line.phase.to_string(), count(line.count)];
            table.row("", String::new(), names.into_iter().chain(figures.iter().map(Figure::in_table)).chain([per_second]));
            shown_figures.extend(figures);
        }
        self.table(table);
        for line in operation_table::explain_marks(&shown_figures).into_iter().chain(operation_table::explain_subsets(result)) {
            self.line("    ", &line);
        }
    }

    fn objectives(&mut self) {
        if !self.result.objectives.is_empty() {
            self.title("Objectives", "");
        }
        for objective in &self.result.objectives {
            let lead = format!("    {} ", objective.outcome.shown().on(self.screen));
            self.line(&lead, &self.without_caveat(&objective.sentence));
        }
    }

    fn checks(&mut self) {
        self.title("Checks", "(of the whole run, including the warm-up)");
        for finding in &self.result.checks {
            let outcome = waivers::outcome(finding, &self.result.known).on(self.screen);
            let lead = format!("    {outcome} {:<13} ", finding.name.replace('_', " "));
            self.blocks.push(Block::Verbatim(self.screen.wrapped_parts(&lead, &evidence(finding), " · ")));
            if let Some(reason) = &finding.reason {
                self.line("                            ", reason);
            }
        }
        for check in &self.result.coverage.not_checked {
            self.line(&format!("    {:<9} {:<13} ", "–", check.name.replace('_', " ")), &format!("not checked: {}", check.reason));
        }
    }

    fn revenue(&mut self) {
        // A web shop's revenue has no parts, and is in the overview.
        if !self.result.revenue.is_empty() && self.result.sources().has_shop_keys {
            self.title("Revenue", "by event type");
            self.table(load_lines::revenue_table(self.result));
        }
    }
}

/// What a pass could not see. After any other verdict, that is not the reader's next question.
fn untested(result: &RunResult) -> Option<String> {
    let coverage = &result.coverage;
    let of_shop = web_shop::unchecked(result).map(|gaps| coverage.missed_line().into_iter().chain([gaps]).join(" "));
    // A user's purchase code is tested for its own mistakes, and not for etcd's.
    let tests_etcd = result.is_sale() && result.sources().author == Author::Ticketcd;
    let of_etcd = if tests_etcd { coverage.summary_of_sale(result) } else { coverage.summary_for(result.program.as_ref()) };
    of_shop.or(of_etcd).filter(|_| result.verdict == RunVerdict::Pass)
}

/// A fault with what was done, or why nothing was.
fn what_happened(fault: &FaultResult) -> String {
    let what = match fault.start_seconds {
        Some(_) => &fault.what_happened,
        None => fault.trouble.as_ref().unwrap_or(&fault.what_happened),
    };
    format!("{} ({}): {what}", fault.kind.in_words(), fault.target)
}

/// The verdict in a word, as in the last line.
pub fn verdict_word(verdict: RunVerdict) -> &'static str {
    verdict.shown().0
}

#[cfg(test)]
mod tests;
