//! The summary of a run, for the terminal and for `summary.md`. All times count from the start of the run, as in the progress display.

use std::path::Path;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, TITLE};
use ticketcd_history::impact::{ForeignKeys, Impact};
use ticketcd_judge::core::verdict::Anomaly;
use ticketcd_judge::known_bugs::KnownBug;

use crate::deciding::result::{About, RunVerdict};
use crate::deciding::statement::MISSED_ANYWAY;
use crate::facts::Facts;
use crate::facts::checks::Check;
use crate::facts::conclusion::{Cause, Conclusion, Culprit};
use crate::facts::faults::{Faults, Remark, RemarkKind};
use crate::measuring::availability::AvailabilityResult;
use crate::measuring::figure::Figure;
use crate::measuring::latency::Statistic;
use crate::measuring::upgrade;
use crate::numbers::{count, counted, seconds, whole};
use crate::rendering::document::{self, Block, Format, labelled, spaced_table};
use crate::rendering::evidence_phrases::evidence;
use crate::rendering::fault_table::{FaultColumns, fault_table, faults_in_a_line, kind_legend, kind_remarks, listed, without_upgrade};
use crate::rendering::findings::{checks, diagram, explanations, frequency, group_title, how_often, known_bug, short_sentences};
use crate::rendering::load_lines::{Choice, Diagnoses};
use crate::rendering::member_table::{self, member_table};
use crate::rendering::operation_table::{self, operation_table, operation_title};
use crate::rendering::{anomaly_table, fate_table, impact, load_lines, program, synthetic, tickets};
use crate::table::{Table, capitalized, plain};

pub use crate::rendering::findings::Verbosity;

/// Faults listed one by one in a verbose summary; a crash loop has many more.
const FAULTS_MAX: usize = 12;

/// Sentences of an explanation in Markdown, at most: the step summary of a CI system is read at a glance.
const SENTENCES_MAX: usize = 6;

/// A screen has 24 lines, and the report's path, an empty line and the last line follow the summary.
const SHORT_LINES_MAX: usize = 21;

/// Columns for a label such as "Concurrency", and the space behind it.
const LABEL_COLUMNS: usize = 13;

/// Renders the summary, without the path of the report and the last line.
pub fn render<'run>(facts: impl Into<Facts<'run>>, screen: Screen) -> String {
    render_with(facts, Verbosity::Normal, screen)
}

/// The same with a choice of how much it shows.
pub fn render_with<'run>(facts: impl Into<Facts<'run>>, verbosity: Verbosity, screen: Screen) -> String {
    let mut summary = Summary::new(facts.into(), Format::Terminal, screen);
    match verbosity {
        Verbosity::Normal => summary.shorten(),
        Verbosity::Verbose => summary.shows_diagnoses = true,
    }
    summary.all_sections(verbosity);
    if summary.is_short { on_one_screen(&summary.write()) } else { summary.write() }
}

/// Removes empty lines that would push the verdict off the screen. Those at the ends go first, because tables need theirs most.
fn on_one_screen(text: &str) -> String {
    let lines = text.split_inclusive('\n').collect_vec();
    let gaps = lines.iter().positions(|line| *line == "\n").collect_vec();
    let [first, inner @ .., _, last] = &gaps[..] else { return text.to_owned() };
    let removed = [first, last].into_iter().chain(inner).take(lines.len().saturating_sub(SHORT_LINES_MAX)).collect_vec();
    lines.iter().enumerate().filter(|(index, _)| !removed.contains(&index)).map(|(_, line)| *line).collect()
}

/// `summary.md`, for the step summary of a CI system.
pub fn markdown<'run>(facts: impl Into<Facts<'run>>) -> String {
    let mut summary = Summary::new(facts.into(), Format::Markdown, Screen::none());
    summary.all_sections(Verbosity::Normal);
    summary.write()
}

/// The sections that the page of a run has in common with the summary. `chart` is the HTML of the capacity curve.
pub(crate) fn capacity_and_upgrade_as_html(facts: Facts<'_>, chart: Option<String>) -> String {
    let mut summary = Summary::new(facts, Format::Html, Screen::none());
    summary.capacity(chart);
    summary.upgrade();
    summary.write()
}

/// What became of the fans or the orders, and what each fault cost them, for the first screen of a sale's page.
pub(crate) fn sale_as_html(facts: Facts<'_>) -> [String; 2] {
    let faults = facts.faults();
    let has_costs = facts.is_sale() && faults.any_injected() && faults.by_kind.is_empty();
    let columns = FaultColumns { names_zero: true, omits_time_without_leader: true };
    let costs = if has_costs { spaced_table(fault_table(&faults, columns)) } else { Vec::new() };
    [fate_table::blocks(facts), costs].map(document::html)
}

/// What the run did to an existing cluster, for its page.
pub(crate) fn impact_as_html(facts: Facts<'_>) -> String {
    let mut summary = Summary::new(facts, Format::Html, Screen::none());
    summary.impact();
    summary.write()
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
pub fn brief<'run>(facts: impl Into<Facts<'run>>, screen: Screen) -> String {
    let mut summary = Summary::new(facts.into(), Format::Terminal, screen);
    let conclusion = summary.facts.conclusion();
    summary.shorten();
    summary.verdict(&conclusion);
    if summary.leads_with_objectives() {
        summary.objectives();
    }
    summary.causes(&conclusion);
    summary.overview(&conclusion);
    summary.fates();
    summary.fault_table();
    summary.fault_remarks();
    summary.impact();
    summary.write()
}

/// The explanation of each cause of a violation, as the summary shows it.
pub fn causes<'run>(facts: impl Into<Facts<'run>>, screen: Screen) -> String {
    let mut summary = Summary::new(facts.into(), Format::Terminal, screen);
    summary.causes(&summary.facts.conclusion());
    summary.write()
}

/// What happened, for a class that measures nothing: the verdict with its causes, and the sale. It has no timings or names of checks.
pub fn story<'run>(facts: impl Into<Facts<'run>>, screen: Screen) -> String {
    let facts = facts.into();
    let mut conclusion = facts.conclusion();
    // A lesson can show a bug that the checks have no signature for, and then names that bug itself.
    if conclusion.culprit == Some(Culprit::Store { matches_known_bug: false }) {
        conclusion.blame = None;
    }
    let mut summary = Summary::new(facts, Format::Terminal, screen);
    summary.verdict(&conclusion);
    for cause in &conclusion.causes {
        summary.blocks.push(Block::Gap);
        summary.anomaly(cause.example, conclusion.stated_meaning.as_ref());
        summary.blocks.push(Block::Paragraph(how_often(cause.group)));
    }
    summary.blocks.push(Block::Gap);
    summary.figures(Vec::from_iter(tickets::line(facts).map(|line| ("Tickets", vec![line]))));
    summary.blocks.extend(facts.stale_reads().map(|sentence| Block::Labelled("Reads", sentence)));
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
pub fn last_line<'run>(facts: impl Into<Facts<'run>>, directory: &Path, screen: Screen) -> String {
    let facts = facts.into();
    let judgement = facts.judgement();
    let setup = facts.setup();
    let directory = directory.display().to_string();
    let quoted = printable::shell::word(&directory);
    let directory = printable::text(&directory);
    let ending = judgement.early_end.map(|end| format!(", {}", end.in_words())).unwrap_or_default();
    let verdict = screen.paint(judgement.tone().style, verdict_word(judgement.verdict));
    let mut parts = vec![format!("{verdict}{ending}"), format!("seed {}", setup.seed), directory.to_string()];
    match synthetic::command(setup.etcd) {
        Some(command) => parts.push(format!("rerun: {command} --out NEW_DIR")),
        None if synthetic::is_synthetic(setup.etcd) => {}
        None if setup.is_repeatable => parts.push(format!("rerun: ticketcd rerun {quoted}")),
        None => parts.push(format!("rerun: ticketcd exec {quoted}/scenario.toml --seed {} -- COMMAND", setup.seed)),
    }
    if screen.is_terminal() { screen.wrapped_parts("", &parts, " · ").trim_end().to_owned() } else { parts.join(" · ") }
}

/// The blocks of a summary. Each method that is named after a section appends the blocks of that section.
struct Summary<'run> {
    facts: Facts<'run>,
    faults: Faults<'run>,
    format: Format,
    screen: Screen,
    /// Whether it says what limited the speed, and what stands out about the members.
    shows_diagnoses: bool,
    /// Whether it is a passing sale that has to fit on one screen.
    is_short: bool,
    /// Whether it leaves out what it has said already, or what only `--verbose` is asked for.
    says_things_once: bool,
    blocks: Vec<Block>,
}

impl<'run> Summary<'run> {
    fn new(facts: Facts<'run>, format: Format, screen: Screen) -> Self {
        Self {
            facts,
            faults: facts.faults(),
            format,
            screen,
            shows_diagnoses: facts.is_about_speed(),
            is_short: false,
            says_things_once: false,
            blocks: Vec::new(),
        }
    }

    /// Makes it the summary of a terminal without `--verbose`.
    fn shorten(&mut self) {
        self.is_short = self.facts.is_plain_sale();
        self.says_things_once = true;
    }

    /// Whether the objectives are listed right below the verdict, which then need not quote them.
    fn leads_with_objectives(&self) -> bool {
        self.says_things_once && self.facts.do_objectives_explain_verdict()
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
        let facts = self.facts;
        let is_terminal = self.format == Format::Terminal;
        let conclusion = facts.conclusion();
        if is_terminal {
            self.heading();
        }
        self.verdict(&conclusion);
        if self.leads_with_objectives() {
            self.objectives();
        }
        match verbosity {
            Verbosity::Normal => self.causes(&conclusion),
            Verbosity::Verbose => self.blocks.push(Block::Verbatim(explanations(facts.findings(), verbosity, self.screen))),
        }
        self.warnings(verbosity);
        if !conclusion.advice.is_empty() {
            self.blocks.push(Block::Gap);
        }
        self.label_all("What to do", &conclusion.advice);
        if is_terminal && let Some(expected) = facts.judgement().expected {
            self.blocks.push(Block::Labelled("Expected", format!("the scenario is meant to end with {expected}")));
        }
        self.labelled_group(program::lines(facts));
        if !is_terminal {
            let setup = facts.setup();
            let members = counted(setup.members.len() as u64, "member");
            self.blocks.push(Block::Paragraph(format!("{}, etcd {}, {members}, seed {}.", setup.strategy, setup.etcd_version, setup.seed)));
        } else if facts.has_failed_to_start() {
            self.impact();
            return self.blocks.push(Block::Gap);
        }
        self.overview(&conclusion);
        if verbosity == Verbosity::Verbose {
            self.figures(load_lines::details(facts));
        }
        self.fates();
        if !is_terminal || verbosity == Verbosity::Verbose || !facts.is_sale() {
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
            self.notes("Notes");
            self.impact();
        } else {
            let steps = listed(&self.faults).into_iter().filter_map(|fault| Some(format!("fault {}: {}", fault.number, fault.step?.1)));
            self.label_all("Step", &steps.collect_vec());
            self.label_all("Untested", &Vec::from_iter(facts.unchecked_behind_api()));
            self.notes("Note");
            self.impact();
            self.folded_details();
        }
    }

    fn notes(&mut self, label: &'static str) {
        // The tickets show the sell-out, and the heading has the time scale.
        let is_obvious = |about: About| self.says_things_once && matches!(about, About::SellOut | About::TimeScale | About::StockBehaviour);
        let notes = self.facts.notes().into_iter().filter(|(about, _)| !is_obvious(*about));
        self.label_all(label, &notes.map(|(_, note)| note.to_owned()).collect_vec());
    }

    fn impact(&mut self) {
        if let Some((impact, left_out)) = self.facts.impact() {
            self.blocks.extend(impact::blocks(impact, left_out));
        }
    }

    fn terminal_details(&mut self, verbosity: Verbosity) {
        if verbosity == Verbosity::Verbose {
            self.faults_in_detail();
            self.latency();
            self.objectives();
            self.checks();
            self.revenue();
            self.labelled_group(self.facts.coverage());
            self.blocks.extend(self.facts.unchecked_behind_api().map(|sentence| Block::Labelled("", sentence)));
            return self.blocks.push(Block::Gap);
        }
        if self.is_short
            && let Some(faults) = faults_in_a_line(&self.faults)
        {
            if self.facts.fates().is_some() {
                self.blocks.push(Block::Gap);
            }
            self.blocks.push(Block::Labelled("Faults", faults));
            self.blocks.extend(self.facts.survived().map(|states| Block::Labelled("Survived", states)));
        } else {
            self.fault_table();
            self.fault_remarks();
        }
        if !self.leads_with_objectives() {
            self.objectives();
        }
        self.blocks.push(Block::Gap);
        self.blocks.extend(self.facts.untested().map(|sentence| Block::Labelled("Untested", sentence)));
    }

    fn folded_details(&mut self) {
        let mut blocks = spaced_table(checks(self.facts));
        blocks.extend(labelled(self.facts.coverage()));
        blocks.extend(spaced_table(load_lines::as_table(load_lines::details(self.facts))));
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

    fn overview(&mut self, conclusion: &Conclusion<'_>) {
        let diagnoses = match (self.shows_diagnoses, self.says_things_once) {
            (false, _) => Diagnoses::OnlyDisturbance,
            (true, true) => Diagnoses::Distinct,
            (true, false) => Diagnoses::All,
        };
        let mentions_only_buyer = !(self.says_things_once && conclusion.mentions_only_buyer);
        let lines = load_lines::overview(self.facts, Choice { is_short: self.is_short, mentions_only_buyer, diagnoses });
        self.blocks.extend((!lines.is_empty()).then_some(Block::Gap));
        self.figures(lines);
    }

    fn fates(&mut self) {
        self.blocks.extend(fate_table::blocks(self.facts));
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
        let setup = self.facts.setup();
        let members = if setup.members.is_empty() { "no members".to_owned() } else { counted(setup.members.len() as u64, "member") };
        let members = setup.peer_round_trip.map_or(members.clone(), |round_trip| format!("{members}, {round_trip}"));
        let etcd = format!("etcd {}", setup.etcd_version);
        let mut what = vec![setup.scenario.to_owned(), setup.strategy.to_string(), etcd, members, format!("seed {}", setup.seed)];
        what.extend(setup.time_scale.filter(|_| self.says_things_once).map(|factor| format!("times multiplied by {factor}")));
        self.blocks.extend([Block::Verbatim(self.screen.wrapped_parts("", &what.iter().dedup().collect_vec(), " · ")), Block::Gap]);
        if let Some(bug) = &setup.etcd.known_bad {
            self.blocks.extend([Block::Paragraph(format!("This etcd build has a known bug: it {bug}")), Block::Gap]);
        }
    }

    fn verdict(&mut self, conclusion: &Conclusion<'_>) {
        let judgement = self.facts.judgement();
        let details = conclusion.details.iter().filter_map(|(about, sentence)| match about {
            About::Objective if self.leads_with_objectives() => None,
            About::MissedAnyway if self.leads_with_objectives() => Some(format!("{MISSED_ANYWAY}.")),
            _ => Some(sentence.clone()),
        });
        let sentences = [conclusion.headline.clone()].into_iter().chain(conclusion.blame.clone()).chain(details).collect();
        let subject = self.facts.setup().scenario.to_owned();
        self.blocks.push(Block::Verdict { subject, word: judgement.heading().to_owned(), tone: judgement.tone(), sentences });
    }

    /// Explains each cause once, by its simplest instance. A terminal also lists the checks that failed because of them.
    fn causes(&mut self, conclusion: &Conclusion<'_>) {
        let is_terminal = self.format == Format::Terminal;
        for cause @ Cause { finding, group, example } in &conclusion.causes {
            self.blocks.push(Block::Gap);
            self.anomaly(example, conclusion.stated_meaning.as_ref());
            let log = self.facts.log_location(cause).map(|log| format!("See {log} in the run directory."));
            self.blocks.push(Block::Paragraph(log.unwrap_or_else(|| frequency(finding, group))));
            let bug = group.known_bug.as_deref().and_then(KnownBug::named).filter(|_| is_terminal);
            self.blocks.extend(bug.map(|bug| Block::Verbatim(known_bug(bug, finding, self.screen))));
        }
        if is_terminal && conclusion.failed_checks.len() > 1 {
            self.blocks.extend(conclusion.causes.is_empty().then_some(Block::Gap));
            self.blocks.push(Block::Paragraph(format!("Failed checks: {}.", conclusion.failed_checks.join(", "))));
        }
    }

    /// An anomaly in a few sentences, with its table of steps. A terminal also shows its sequence diagram.
    fn anomaly(&mut self, anomaly: &Anomaly, stated: Option<&String>) {
        let (sentences, diagram) =
            if self.format == Format::Terminal { (usize::MAX, diagram(anomaly)) } else { (SENTENCES_MAX, String::new()) };
        let new = short_sentences(anomaly).into_iter().filter(|sentence| Some(sentence) != stated);
        self.blocks.extend(new.take(sentences).map(Block::Paragraph));
        if let Some(steps) = anomaly.table.as_ref().map(anomaly_table::steps).filter(|steps| !steps.is_empty()) {
            self.blocks.extend([Block::Gap, Block::Table(steps, 4), Block::Gap]);
        }
        self.blocks.extend((!diagram.is_empty()).then(|| Block::Verbatim(format!("\n{diagram}\n"))));
    }

    /// The warnings about a user's program.
    fn warnings(&mut self, verbosity: Verbosity) {
        if self.format == Format::Terminal {
            return self.blocks.push(Block::Verbatim(program::explanations(self.facts, verbosity, self.screen)));
        }
        for warning in self.facts.warnings() {
            self.blocks.push(Block::Verbatim(format!("**Warning: {}**\n\n", plain(&group_title(warning.group)))));
            self.anomaly(warning.example, None);
            self.blocks.push(Block::Labelled("Fix", warning.fix().to_owned()));
        }
    }

    /// A table with a row for each kind of operation and one with a row for each member, and one legend for both.
    fn operations_and_members(&mut self) {
        let members = self.facts.members();
        self.blocks.extend([operation_table(self.facts), member_table(&members)].into_iter().flat_map(spaced_table));
        let notes = [member_table::marks(&members), member_table::caveats(&members), operation_table::legend(self.facts)];
        let legend = notes.into_iter().flatten().unique().collect_vec();
        self.blocks.extend((!legend.is_empty()).then_some(Block::Gap));
        self.blocks.extend(legend.into_iter().map(Block::Paragraph));
    }

    fn drift(&mut self) {
        let Some(drift) = self.facts.diagnosis().drift else { return };
        self.blocks.push(Block::Gap);
        self.label_all("Drift", &drift.sentences());
    }

    fn member_remarks(&mut self) {
        let remarks = self.facts.members().remarks;
        self.blocks.extend((!remarks.is_empty()).then_some(Block::Gap));
        for (label, group) in &remarks.iter().map(member_table::labelled).chunk_by(|(label, _)| *label) {
            self.label_all(label, &group.map(|(_, sentence)| sentence).collect_vec());
        }
    }

    /// How much the cluster holds, with the steps of the search for it. Only HTML has a `chart`.
    fn capacity(&mut self, chart: Option<String>) {
        let Some(capacity) = self.facts.capacity() else { return };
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
        let steps = self.facts.upgrade();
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
        self.says_things_once && self.faults.by_kind.is_empty() && !self.faults.any_injected()
    }

    fn fault_table(&mut self) {
        if self.omits_fault_table() {
            return;
        }
        let began = self.facts.offer().from_seconds;
        // The explanation of a violation or an incident has times too, and one sentence serves for all of them.
        let has_other_times = self.facts.judgement().verdict == RunVerdict::Violation || !self.facts.incidents().is_empty();
        let columns = FaultColumns {
            names_zero: self.says_things_once && !has_other_times,
            omits_time_without_leader: self.says_things_once && self.facts.is_sale(),
        };
        self.blocks.extend(spaced_table(fault_table(&self.faults, columns)));
        let explains_times = began > 0.0 && !columns.names_zero && !self.faults.is_timed_by_sales;
        if explains_times && listed(&self.faults).iter().any(|fault| fault.start_seconds.is_some()) {
            self.line("  ", &format!("Times count from the start of the run. The measurement began at {}.", seconds(began)));
        }
        self.blocks.extend(kind_legend(&self.faults).into_iter().flat_map(|legend| [Block::Gap, Block::Paragraph(legend)]));
        self.blocks.extend(kind_remarks(&self.faults).into_iter().map(Block::Paragraph));
    }

    /// What kept faults from showing what they were meant to.
    fn fault_remarks(&mut self) {
        let is_alone = self.omits_fault_table();
        // The table has the tickets sold.
        let is_in_table = |remark: &Remark<'_>| remark.kind == RemarkKind::SalePoint && self.faults.is_timed_by_sales;
        let is_new = |remark: &&Remark<'_>| !(is_in_table(remark) || self.says_things_once && remark.is_in_verdict);
        let mut lines = Vec::new();
        for fault in listed(&self.faults) {
            for Remark { text, .. } in fault.remarks.iter().filter(is_new) {
                let text = if is_alone { format!("{} was not injected: {text}", fault.name) } else { (*text).to_owned() };
                lines.push(Block::Line { lead: format!("  Fault {}: ", fault.number), text });
            }
        }
        if is_alone && !lines.is_empty() {
            self.blocks.push(Block::Gap);
        }
        self.blocks.extend(lines);
    }

    /// The faults with their actions and effects.
    fn faults_in_detail(&mut self) {
        let all = self.facts.faults();
        let faults = without_upgrade(&all);
        if faults.is_empty() {
            return;
        }
        self.title("Faults", "in detail, with seconds since the run began");
        for fault in faults.iter().take(FAULTS_MAX) {
            let span = match (fault.start_seconds, fault.end_seconds) {
                (Some(start), Some(end)) => format!("{start:>6.1} – {end:.1}"),
                (Some(start), None) => format!("{start:>6.1} – ?"),
                _ => "   not injected".to_owned(),
            };
            let what = format!("{} ({}): {}", fault.kind.in_words(), fault.target, fault.what_happened);
            self.line(&format!("    {:>2}  {span:<15} ", fault.number), &what);
            // What was not injected has its reason in the line above.
            if fault.start_seconds.is_none() {
                continue;
            }
            let in_flight = fault.in_flight.map(|in_flight| format!("in flight when it began: {}", in_flight.in_words()));
            let cost = fault.availability.map(AvailabilityResult::sentence);
            let effects = in_flight.iter().chain(fault.effects).chain(&cost).map(String::as_str);
            for effect in effects.chain(fault.remarks.iter().map(|remark| remark.text)).unique() {
                self.line("                        → ", effect);
            }
        }
        let more = (faults.len().saturating_sub(FAULTS_MAX) as u64).saturating_add(all.omitted);
        self.blocks.extend((more > 0).then(|| Block::Verbatim(format!("    … and {more} more: faults.jsonl\n"))));
    }

    fn latency(&mut self) {
        let Some(times) = self.facts.response_times() else { return };
        let left_out = if times.has_unmeasured { "; every row includes timeouts and shed operations, but not errors" } else { "" };
        let title = format!("{} in ms, from when an operation was due{left_out}", self.screen.paint(TITLE, "Response time"));
        self.blocks.extend([Block::Gap, Block::Paragraph(title)]);
        let rate = if times.rates_are_of_sales { "#sold/s" } else { "#per s" };
        let mut table = Table::new(&["", "", "#count", "#p50", "#p95", "#p99", "#p99.9", "#max", rate]);
        let mut shown_figures = Vec::new();
        for (line, per_second) in &times.rows {
            let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::P999, Statistic::Max];
            let figures = figures.map(|statistic| line.figure(statistic));
            let names = [operation_title(line.operation), line.phase.to_string(), count(line.count)];
            let per_second = per_second.map(whole).unwrap_or_default();
            table.row("", String::new(), names.into_iter().chain(figures.iter().map(Figure::in_table)).chain([per_second]));
            shown_figures.extend(figures);
        }
        self.table(table);
        for line in operation_table::explain_marks(&shown_figures).into_iter().chain(operation_table::explain_subsets(&times)) {
            self.line("    ", &line);
        }
    }

    fn objectives(&mut self) {
        let objectives = self.facts.objectives();
        if !objectives.is_empty() {
            self.title("Objectives", "");
        }
        // The overview has a line for the warning that latencies understate stalls.
        let is_caveat_shown = self.says_things_once && self.shows_diagnoses && self.facts.diagnosis().stall_caveat.is_some();
        for objective in objectives {
            let shorter = objective.sentence_without_caveat.as_ref().filter(|_| is_caveat_shown);
            self.line(&format!("    {} ", objective.outcome.shown().on(self.screen)), shorter.unwrap_or(&objective.sentence));
        }
    }

    fn checks(&mut self) {
        self.title("Checks", "(of the whole run, including the warm-up)");
        for Check { finding, outcome, .. } in self.facts.checks() {
            let lead = format!("    {} {:<13} ", outcome.on(self.screen), finding.name.replace('_', " "));
            self.blocks.push(Block::Verbatim(self.screen.wrapped_parts(&lead, &evidence(finding), " · ")));
            if let Some(reason) = &finding.reason {
                self.line("                            ", reason);
            }
        }
        for check in self.facts.not_checked() {
            self.line(&format!("    {:<9} {:<13} ", "–", check.name.replace('_', " ")), &format!("not checked: {}", check.reason));
        }
    }

    fn revenue(&mut self) {
        let revenue = self.facts.revenue_by_type();
        // The overview has a revenue without parts.
        if revenue.has_parts && !revenue.rows.is_empty() {
            self.title("Revenue", "by event type");
            self.table(tickets::revenue_table(self.facts));
        }
    }
}

/// The verdict in a word, as in the last line.
pub fn verdict_word(verdict: RunVerdict) -> &'static str {
    verdict.shown().0
}

#[cfg(test)]
mod tests;
