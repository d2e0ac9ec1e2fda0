//! `ticketcd lesson`: a question, a run that answers it, and an explanation.

mod projector;
mod rounds;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::settings::limits::STOCK_MAX;
use ticketcd_base::settings::types::Lesson;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{GOOD, Screen, TITLE, WARNING};
use ticketcd_history::names::CheckName;
use ticketcd_report::coverage_points::CoveragePoint;
use ticketcd_report::decide::unmet;
use ticketcd_report::expectation::Expectation;
use ticketcd_report::{Facts, PAGE, RunResult, RunVerdict, drawing, summary, with_escaped_text};

use self::projector::Projector;
use super::run_flags::{ClusterFlags, LiveFlags};
use super::scenario::list;
use super::{Exit, Failure, offered, print};
use crate::classroom::Classroom;
use crate::live::{Page, Slides};
use crate::run::{self, RunOptions};
use crate::scenario::{self, Override, Scenario};
use crate::tasks::blocking;

const NOT_STARTED: &str = "The lesson was stopped before its sale began.";
const NOT_SHOWN: &str = "This run did not show what the lesson is about. The terminal has the details.";
const CUT_SHORT: &str = "The lesson was stopped early, so its run may not show what the answer describes.";

/// Asks a question, waits for a guess, runs a scenario that shows the answer, and explains what happened from the record of that run. A class
/// votes by hand. Without a name, the lessons are listed.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of a lesson, or path of a scenario file with a [lesson] table
    #[arg(value_parser = offered::lesson(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    lesson: Option<String>,
    /// Show the question, but do not wait for a guess or for a click on the live page
    #[arg(long)]
    no_wait: bool,
    /// Keep the sale running for this long, such as 5m. The live page then has buttons that inject faults, and one that ends the sale.
    /// Ctrl-C also ends the sale and shows the answer
    #[arg(long, value_name = "TIME")]
    duration: Option<Span>,
    /// Seed for the random choices of the run
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    live: LiveFlags,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let Some(name) = &args.lesson else {
        return print(&format!(
            "{}\nBegin with `ticketcd lesson oversell`, or in a class with `ticketcd lesson seats --live=0.0.0.0:8099`.\n",
            list(scenario::LESSONS)?
        ));
    };
    let scenario = load(name, &args, Vec::new())?;
    let Some(lesson) = scenario.lesson.clone() else {
        return Err(Failure::Usage(format!("{name} has no [lesson] table: `ticketcd run` runs it")));
    };
    let rounds = rounds::load_all(name, &lesson, &args)?;
    let classroom = if rounds.is_empty() { None } else { Some(Classroom::new(scenario.dataset.stock_range().max)) };
    let slides = Slides::new(&lesson, classroom.clone(), args.duration.is_some());
    let work = async |page: Option<Page>| {
        let projector = page.map(|page| Projector { page, slides: slides.clone(), waits_for_teacher: !args.no_wait });
        let taught = match &classroom {
            Some(classroom) => rounds::teach(&rounds, &lesson, &args, classroom, projector.as_ref()).await,
            None => teach(&scenario, &lesson, &args, projector.as_ref()).await,
        };
        if let Some(projector) = &projector {
            projector.end(taught.as_ref().ok().map(|(_, directory)| directory.as_path())).await?;
        }
        taught
    };
    args.live.show_to(Some(slides.clone()), work).await
}

fn load(name: &str, args: &Args, changes: Vec<Override>) -> Result<Scenario, Failure> {
    let overrides = [args.cluster.overrides(), changes].concat();
    let scenario = scenario::load_with(&scenario_of(name), &overrides)?;
    let Some(duration) = args.duration else { return Ok(scenario) };
    Ok(scenario::load_with(&scenario_of(name), &[overrides, prolonging(&scenario, duration)].concat())?)
}

/// The changes that make a lesson last this long. Its stock grows with it, so that the buttons still have a sale to hit, unless the lesson
/// is about running out of tickets.
fn prolonging(scenario: &Scenario, duration: Span) -> Vec<Override> {
    let mut overrides =
        vec![Override::from_flag("--duration", "load.duration", &duration.to_string()), Override::new("load.ends_with_faults", false)];
    let expects_oversell = matches!(expectation(scenario), Expectation::Violation(Some(check)) if check == CheckName::Oversell.as_str());
    let needs_sell_out = expects_oversell || scenario.load.ends_sold_out || scenario.reaches.contains(&CoveragePoint::AfterSellOut);
    if scenario.load.is_to_sell() && !needs_sell_out {
        let (stock, factor) = (scenario.dataset.stock, duration.0.div_duration_f64(scenario.load.duration.0).max(1.0));
        let grown = |key, tickets: u32| Override::new(key, ((f64::from(tickets) * factor) as u32).min(STOCK_MAX));
        overrides.extend([grown("dataset.stock.min", stock.min), grown("dataset.stock.max", stock.max)]);
        overrides.extend(scenario.dataset.tickets.map(|tickets| grown("dataset.tickets", tickets)));
    }
    overrides
}

/// What a run must end with to show the answer.
fn expectation(scenario: &Scenario) -> Expectation {
    scenario.expect.as_deref().and_then(|expect| expect.parse().ok()).unwrap_or(Expectation::Pass)
}

/// Asks, runs and explains. Returns the directory of the run, too.
async fn teach(scenario: &Scenario, lesson: &Lesson, args: &Args, projector: Option<&Projector>) -> Result<(Exit, PathBuf), Failure> {
    let expected = expectation(scenario);
    let screen = Screen::of_stdout();
    let page = projector.map(|projector| &projector.page);
    if let Some(page) = page {
        page.introduce(scenario);
    }
    print(&format!("{}\n", question(lesson, screen)))?;
    let guess = if args.no_wait || page.is_some() { None } else { guess(lesson).await? };
    let remark = |sentence| {
        if let Some(projector) = projector {
            projector.slides.remark(sentence);
        }
    };
    if let Some(projector) = projector
        && !projector.started(std::io::stdin().is_terminal()).await?
    {
        remark(NOT_STARTED);
        warn(NOT_STARTED, screen)?;
        return Ok((Exit::INTERRUPTED, PathBuf::new()));
    }

    // Where any violation will do, the first one ends the run: nobody waits for a cluster that will never agree again.
    let fail_fast = expected == Expectation::Violation(None);
    let options = RunOptions { fail_fast, is_wal_optional: true, ..RunOptions::new(scenario.clone(), args.seed, args.out.clone()) };
    let finished = match projector {
        Some(projector) => projector.run(options).await?,
        None => run::run(options).await?,
    };
    let result = for_class(&finished.result, scenario);
    if let Some(page) = page {
        page.explain_run(Facts::from(&result));
    }
    let check = match &expected {
        Expectation::Violation(check) => check.as_deref(),
        _ => None,
    };
    print(&format!("\n{}", summary::story(&result, screen)))?;
    let difference = unmet(&expected, result.verdict, &result.checks);
    // A sale in which nothing happened would be drawn as its throughput, which is not what a lesson is about.
    if result.verdict != RunVerdict::Pass || !result.faults.is_empty() || !result.walkthroughs.is_empty() {
        print(&drawing::draw(&finished.directory, Facts::from(&result), check, screen))?;
    }
    let last_line = summary::last_line(&result, &finished.directory, screen);
    // An early end can explain a missing violation, but not an unexpected one.
    let is_excused = result.interrupted && result.verdict != RunVerdict::Violation;
    // With --duration, the teacher usually ends the sale before its time is up. That is too early only if a fault was still to come.
    let is_early = args.duration.is_none() || result.faults.iter().any(|fault| fault.start_seconds.is_none());
    let was_cut_short = if difference.is_some() { is_excused } else { result.interrupted && is_early };
    if !was_cut_short {
        super::ending::record_expectation(&expected, &result, &finished.directory);
    }
    if let Some(difference) = difference.as_ref().filter(|_| !is_excused) {
        remark(NOT_SHOWN);
        warn(&format!("This run did not show the answer ({difference}). Try again with --seed {}", args.seed + 1), screen)?;
        print(&format!("{last_line}\n"))?;
        return Ok((Exit::UNEXPECTED, finished.directory));
    }
    if was_cut_short {
        remark(CUT_SHORT);
        warn(CUT_SHORT, screen)?;
    }
    explain(lesson, guess, page, &finished.directory)?;
    let exit = print(&format!("{last_line}\n"))?;
    Ok((if was_cut_short { Exit::INTERRUPTED } else { exit }, finished.directory))
}

/// The result with its text escaped, and without the made-up names of events and ticket types, which a class has never heard of.
fn for_class(result: &RunResult, scenario: &Scenario) -> RunResult {
    let mut result = result.clone();
    let groups = result.checks.iter_mut().flat_map(|finding| &mut finding.anomalies);
    for table in groups.filter_map(|group| group.first.table.as_mut()) {
        let Some(caption) = table.caption_without_names.take() else { continue };
        table.caption = caption;
        // This explains why the stock in the table is smaller than the shop's total.
        if scenario.dataset.all_types() > 1 {
            table.caption.push_str(" This is one of several ticket types in the shop.");
        }
    }
    with_escaped_text(&result)
}

fn warn(sentence: &str, screen: Screen) -> Result<Exit, Failure> {
    print(&format!("\n{}", screen.wrapped("  ", &screen.paint(WARNING, sentence))))
}

fn answer(lesson: &Lesson) -> String {
    let right = lesson.guesses.get(usize::from(lesson.answer).saturating_sub(1)).map_or("", String::as_str);
    format!("Answer {}: {right}.", lesson.answer)
}

/// Gives the answer, in the terminal and on the page.
fn explain(lesson: &Lesson, guess: Option<u8>, page: Option<&Page>, directory: &Path) -> Result<Exit, Failure> {
    let screen = Screen::of_stdout();
    let answer = answer(lesson);
    if let Some(page) = page {
        page.answer(answer.clone(), &lesson.explanation);
    }
    let praise = if guess == Some(lesson.answer) { " You were right." } else { "" };
    let answer = screen.wrapped("  ", &screen.paint(GOOD, &(answer + praise)));
    let report =
        Some(directory).filter(|directory| directory.is_dir()).map(|directory| summary::report_line(&directory.join(PAGE), screen));
    print(&format!("\n{answer}{}\n{}", screen.wrapped("  ", &lesson.explanation), report.map(|line| line + "\n").unwrap_or_default()))
}

/// The scenario of a lesson: a name without the prefix that all of them have, or a file.
fn scenario_of(name: &str) -> String {
    let full = format!("{}{name}", scenario::LESSON_PREFIX);
    if scenario::LESSONS.iter().any(|lesson| lesson.name == full) { full } else { name.to_owned() }
}

fn question(lesson: &Lesson, screen: Screen) -> String {
    let guesses: String = (1..).zip(&lesson.guesses).map(|(number, guess)| screen.wrapped(&format!("    {number}  "), guess)).collect();
    format!("\n{}\n{guesses}", screen.wrapped("  ", &screen.paint(TITLE, &lesson.question)))
}

/// Waits for a guess, where somebody can make one. Only Enter is no guess.
async fn guess(lesson: &Lesson) -> Result<Option<u8>, Failure> {
    if !std::io::stdin().is_terminal() {
        return Ok(None);
    }
    print(&format!("  Your guess (1 to {}), then Enter: ", lesson.guesses.len()))?;
    let read = || std::io::stdin().lines().next()?.ok()?.trim().parse().ok();
    // Without a line there is no guess.
    Ok(blocking(read).await?)
}
