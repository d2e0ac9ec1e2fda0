//! Histories of other tools, checked by the general search.

use std::fs::File;
use std::time::Instant;

use serde_json::json;
use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_history::text;
use ticketcd_judge::linearizability::import::{jepsen, json_lines};
use ticketcd_judge::linearizability::register::{Judgement, judge};
use ticketcd_judge::linearizability::{Decision, Limit};
use ticketcd_report::RunVerdict;
use ticketcd_report::decide::unmet;
use ticketcd_report::expectation::Expectation;
use ticketcd_report::numbers::{count, counted};

use super::{Args, Format};
use crate::cli::{Exit, Failure, cannot, print_as};

/// The default time limit of the search.
const TIMEOUT: Span = Span::seconds(60);

pub(super) fn execute(args: &Args) -> Result<Exit, Failure> {
    let path = args.path.display();
    if let Some(Expectation::Violation(Some(check))) = &args.judged.expect {
        let reason = format!("--expect violation:{check} names a check of run directories; for an imported history use --expect violation");
        return Err(Failure::Usage(reason));
    }
    let file = File::open(&args.path).map_err(cannot(Failure::Usage, format!("read {path}")))?;
    let input = text::reader(file);
    let registers = match args.format {
        Format::JepsenEtcd => jepsen::read(input),
        Format::Jsonl | Format::Run => json_lines::read(input),
    };
    let mut registers = registers.map_err(|error| Failure::Usage(format!("{path}: {error}")))?;
    if let Some(initial) = &args.initial {
        registers = registers.starting_with(initial);
    }
    let timeout = args.timeout.unwrap_or(TIMEOUT);
    let began = Instant::now();
    let mut judgement = judge(&registers, timeout.0);
    let seconds = began.elapsed().as_secs_f64();
    let (verdict, undecided_by) = match judgement.decision {
        // Every order is possible, so this shows nothing.
        Decision::Linearizable if judgement.operations == judgement.unknown => (RunVerdict::Unknown, Some("nothing_answered")),
        Decision::Linearizable => (RunVerdict::Pass, None),
        Decision::NotLinearizable => (RunVerdict::Violation, None),
        Decision::Unknown(Limit::Time) => (RunVerdict::Unknown, Some("time")),
        Decision::Unknown(Limit::Memory) => (RunVerdict::Unknown, Some("memory")),
        Decision::Unknown(Limit::Steps) => (RunVerdict::Unknown, Some("steps")),
    };
    judgement.explanation.extend(next_step(&judgement, timeout, args.initial.as_deref()));
    let json = json!({
        "verdict": word(verdict).replace(' ', "_"),
        "undecided_by": undecided_by,
        "operations": judgement.operations,
        "operations_of_unknown_outcome": judgement.unknown,
        "keys": judgement.keys,
        "steps": judgement.steps,
        "seconds": seconds,
        "explanation": judgement.explanation,
    });
    print_as(args.judged.json, &json, |_, screen| as_text(&judgement, verdict, &printable::text(&path.to_string()), seconds, screen))?;
    let Some(expectation) = &args.judged.expect else { return Ok(Exit(verdict.exit_code())) };
    let Some(surprise) = unmet(expectation, verdict, &[]) else { return Ok(Exit::PASS) };
    note(surprise);
    Ok(Exit::UNEXPECTED)
}

/// What a user can do about an outcome, in a sentence.
fn next_step(judgement: &Judgement, timeout: Span, initial: Option<&str>) -> Option<String> {
    match judgement.decision {
        Decision::Unknown(Limit::Time) => {
            Some(format!("The time limit of {timeout} was reached: raise it with --timeout, or check a shorter history."))
        }
        Decision::Unknown(Limit::Memory | Limit::Steps) => Some(
            "More time does not help: check a shorter history, or one with less concurrency or fewer unknown outcomes. A history without \
             compare-and-set in which every value is written once needs no search."
                .to_owned(),
        ),
        Decision::Linearizable if judgement.operations == judgement.unknown => {
            Some("No operation has a known outcome, so there is nothing to check.".to_owned())
        }
        Decision::NotLinearizable => judgement.linearizable_from.as_ref().map(|value| {
            let assumed = initial.unwrap_or("nil");
            let other = if judgement.keys > 1 { "; if registers held different values, put a write for each before the first line" } else { "" };
            format!(
                "Every register was assumed to hold {assumed} initially. With {value} this one would be linearizable: if that was its value, \
                 pass --initial {value}{other}."
            )
        }),
        Decision::Linearizable => None,
    }
}

fn word(verdict: RunVerdict) -> &'static str {
    match verdict {
        RunVerdict::Pass => "linearizable",
        RunVerdict::Violation => "not linearizable",
        RunVerdict::Unknown | RunVerdict::ObjectiveMissed | RunVerdict::Invalid | RunVerdict::ProgramFailed => "undecided",
    }
}

fn as_text(judgement: &Judgement, verdict: RunVerdict, path: &str, seconds: f64, screen: Screen) -> String {
    let text: String = judgement.explanation.iter().map(|sentence| screen.wrapped("", &printable::text(sentence))).collect();
    let Judgement { operations, unknown, keys, steps, .. } = judgement;
    let of = if *keys > 1 { format!(" of {keys} keys") } else { String::new() };
    let (operations, steps) = (counted(*operations, "operation"), counted(*steps, "step"));
    format!("{text}{}: {operations}{of}, {} of unknown outcome, {steps} in {seconds:.3} s: {path}\n", word(verdict), count(*unknown))
}
