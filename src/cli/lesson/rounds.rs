//! A lesson in which the class buys the seats. Each round is an ordinary run, whose orders come from the classroom.

use std::path::{Path, PathBuf};

use ticketcd_base::settings::types::Lesson;
use ticketcd_base::terminal::{Screen, TITLE, note};
use ticketcd_report::decide::unmet;
use ticketcd_report::expectation::Expectation;
use ticketcd_report::{Facts, RunResult, RunVerdict, summary};

use super::projector::{Projector, unless_interrupted};
use super::{Args, CUT_SHORT, NOT_SHOWN, answer, expectation, explain, for_class, guess, load, question, warn};
use crate::classroom::{BUYERS_MAX, Classroom};
use crate::cli::output::create_directory;
use crate::cli::{Exit, Failure, ending, print};
use crate::live::for_slide;
use crate::run::{self, RunOptions};
use crate::scenario::{Override, Scenario};

/// How often a class may try a round. In a small one, nobody may have tapped the same seat.
const TRIES_MAX: u32 = 3;

/// The scenario of each round.
pub(super) fn load_all(name: &str, lesson: &Lesson, args: &Args) -> Result<Vec<Scenario>, Failure> {
    let changes = |strategy: &str, expect: &str| {
        vec![Override::new("load.strategy", strategy), Override::new("expect", expect), Override::new("load.buyers", BUYERS_MAX as u32)]
    };
    lesson.rounds.iter().map(|round| load(name, args, changes(&round.strategy, &round.expect))).collect()
}

/// Asks, plays the rounds and explains. Returns the directory of the last run, too.
pub(super) async fn teach(
    scenarios: &[Scenario],
    lesson: &Lesson,
    args: &Args,
    classroom: &Classroom,
    projector: Option<&Projector>,
) -> Result<(Exit, PathBuf), Failure> {
    let screen = Screen::of_stdout();
    let page = projector.map(|projector| &projector.page);
    let directory = create_directory(args.out.as_deref(), &scenarios[0].name)?;
    page.iter().for_each(|page| page.introduce(&scenarios[0]));
    print(&format!("{}\n", question(lesson, screen)))?;
    // With a page, the class votes while it joins, and the teacher goes on from there.
    let waits_for_teacher = projector.is_some_and(|projector| projector.waits_for_teacher);
    let guess = if page.is_some() || args.no_wait { None } else { guess(lesson).await? };
    let (mut exit, mut last, mut is_answer_in_doubt) = (Exit::PASS, PathBuf::new(), false);
    let mut is_answer_on_page = false;
    let remark = |sentence: &str| {
        classroom.remark(sentence);
        warn(sentence, screen)
    };
    'lesson: for ((number, round), scenario) in (1..).zip(&lesson.rounds).zip(scenarios) {
        let introduction = for_slide(&round.introduction);
        for attempt in 1..=TRIES_MAX {
            print(&format!("\n{}", screen.wrapped("  ", &screen.paint(TITLE, &format!("Round {number}: {introduction}")))))?;
            classroom.announce(number, &introduction);
            if !start(classroom, waits_for_teacher).await? {
                exit = Exit::INTERRUPTED;
                break 'lesson;
            }
            // The hall is empty again, so the last round's verdict must go too.
            page.iter().for_each(|page| page.introduce(scenario));
            let name = if attempt == 1 { format!("round-{number}") } else { format!("round-{number}-try-{attempt}") };
            let options = RunOptions::new(scenario.clone(), args.seed, Some(directory.join(name)));
            let finished = run::run(RunOptions { page: page.cloned(), classroom: Some(classroom.clone()), ..options }).await?;
            classroom.settle(matches!(finished.result.verdict, RunVerdict::Pass | RunVerdict::Violation));
            let shown = for_class(&finished.result, scenario);
            page.iter().for_each(|page| page.explain_run(Facts::from(&shown)));
            tell(&shown, &finished.directory, screen)?;
            last = finished.directory;
            if finished.result.interrupted {
                exit = Exit::INTERRUPTED;
                break 'lesson;
            }
            let (expected, result) = (expectation(scenario), &finished.result);
            ending::record_expectation(&expected, result, &last);
            let Some(difference) = unmet(&expected, result.verdict, &result.checks) else {
                // The projector gives the answer and the first sentence of the explanation now. The later rounds show the remedy.
                if waits_for_teacher && result.verdict == RunVerdict::Violation && !is_answer_on_page {
                    let reason = lesson.explanation.split_inclusive(". ").next().unwrap_or_default();
                    page.iter().for_each(|page| page.answer(answer(lesson), reason));
                    is_answer_on_page = true;
                }
                break;
            };
            // Only the class's own choices are a reason to try again. Anything else is a finding, and must reach the exit code.
            let has_no_collision = result.verdict == RunVerdict::Pass && matches!(expected, Expectation::Violation(_));
            let advice = match result.verdict {
                RunVerdict::Violation => None,
                _ if result.load.orders() == 0 => Some("Nobody tapped a seat in this round."),
                RunVerdict::Unknown if result.load.sold == 0 => Some("The round ended before a seat was sold."),
                _ => has_no_collision.then_some("The shop was lucky: nobody got the same seat. Go for the front row!"),
            };
            if let Some(advice) = advice {
                remark(advice)?;
            } else {
                classroom.remark(NOT_SHOWN);
                warn(&format!("This round did not end as the lesson expects ({difference})."), screen)?;
            }
            // A round without a verdict proves nothing, but only an unexpected violation speaks against the answer.
            is_answer_in_doubt |= result.verdict == RunVerdict::Violation;
            if advice.is_none() || !waits_for_teacher || attempt == TRIES_MAX {
                exit = Exit::UNEXPECTED;
                break;
            }
        }
    }
    if exit == Exit::INTERRUPTED {
        remark(CUT_SHORT)?;
    }
    if !is_answer_in_doubt {
        classroom.explain(&for_slide(&lesson.explanation));
        explain(lesson, guess, page.filter(|_| !is_answer_on_page), &last)?;
    }
    Ok((exit, last))
}

/// Starts the announced round, or waits for the teacher to do that. Returns false if Ctrl-C came first.
async fn start(classroom: &Classroom, waits_for_teacher: bool) -> Result<bool, Failure> {
    if !waits_for_teacher {
        return Ok(classroom.start());
    }
    note("Start the round on the live page.");
    unless_interrupted(classroom.started(), "showing the answer").await
}

/// Prints the verdict of a round.
fn tell(result: &RunResult, directory: &Path, screen: Screen) -> Result<Exit, Failure> {
    print(&format!("\n{}\n{}\n", summary::story(result, screen), summary::last_line(result, directory, screen)))
}
