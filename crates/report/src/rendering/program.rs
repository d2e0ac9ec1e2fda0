//! The parts of the verdict on a user's program, in the words of every output.

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::{AnomalyGroup, Verdict};
use ticketcd_judge::program::WARNINGS;

use crate::deciding::program::{AcceptedWarnings, ProgramResult};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::numbers::count;
use crate::rendering::facts::{explanation, group_title};
use crate::table::{DOUBTFUL, Tone};

/// Labels, and what stands behind each. None for a run without a program.
pub(crate) fn lines(result: &RunResult) -> Vec<(&'static str, String)> {
    let Some(program) = &result.program else { return Vec::new() };
    let etcd = match program.etcd {
        Verdict::Pass => "kept its guarantees",
        Verdict::Unknown => "no violation found, but not enough evidence",
        Verdict::Violation => "violated a guarantee",
    };
    let shop = program.shop.map(|verdict| match verdict {
        Verdict::Pass => "the program kept its rules: no ticket oversold, stock and revenue add up",
        Verdict::Unknown => "no violation found, but not enough evidence",
        Verdict::Violation => "its rules were violated",
    });
    let unrecorded = program.unrecorded.iter().map(|(method, requests)| format!("{} × {method}", count(*requests))).join(", ");
    let mut lines = vec![("Warnings", warnings_line(program))];
    lines.extend(program.accepted.iter().map(|accepted| ("Accepted", accepted_line(accepted))));
    lines.push(("etcd", etcd.to_owned()));
    lines.extend(shop.map(|shop| ("Shop", shop.to_owned())));
    lines.push(("Program", program.exit_in_words()));
    lines.extend((!unrecorded.is_empty()).then(|| ("Unchecked", format!("passed on without a record: {unrecorded}"))));
    lines
}

fn accepted_line(AcceptedWarnings { accept, count: covered }: &AcceptedWarnings) -> String {
    let keys = if accept.prefix.is_empty() { String::new() } else { format!(" under {}", accept.prefix) };
    format!("{} × {}{keys}: {}", count(*covered), accept.warning.replace('_', " "), accept.reason.trim_end_matches('.'))
}

/// The tone of a run's verdict: a pass with warnings is not shown as all good.
pub(crate) fn tone(result: &RunResult) -> Tone {
    if result.verdict == RunVerdict::Pass && !warnings(result).is_empty() { DOUBTFUL } else { result.verdict.tone() }
}

fn warnings_line(program: &ProgramResult) -> String {
    let found = program.warnings_in_words();
    let hint = if program.fails_on_warnings { "" } else { "; --fail-on-warnings fails the run for these" };
    match (&program.warnings_unchecked, program.warnings.is_empty()) {
        (None, true) => "none".to_owned(),
        (None, false) => format!("{found}{hint}"),
        (Some(reason), true) => format!("not checked: {reason}"),
        (Some(reason), false) => format!("{found}{hint}; not checked in full: {reason}"),
    }
}

pub(crate) fn warnings(result: &RunResult) -> &[AnomalyGroup] {
    result.program.as_ref().map_or(&[], |program| &program.warnings)
}

/// What a kind of warning means, and what to do about it.
pub(crate) fn meaning(group: &AnomalyGroup) -> &'static str {
    WARNINGS.iter().find(|kind| kind.name == group.kind).map_or("", |kind| kind.meaning)
}

/// A kind of warning, with the requests of the first.
pub(crate) fn explain(group: &AnomalyGroup, screen: Screen) -> String {
    let title = screen.wrapped("  ", &format!("warning · {}", group_title(group)));
    format!("\n{title}{}{}", explanation(&group.first, screen), screen.wrapped("    ", meaning(group)))
}
