//! The parts of the verdict on a user's program, in the words of every output.

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::program::{NotChecked, NotCheckedCause, WARNINGS};

use crate::deciding::program::{AcceptedWarnings, ProgramResult};
use crate::facts::Facts;
use crate::facts::checks::Warning;
use crate::numbers::count;
use crate::rendering::anomaly_table;
use crate::rendering::findings::{Verbosity, explanation, group_title};

/// Labels, and what stands behind each. None for a run without a program.
pub(crate) fn lines(facts: Facts<'_>) -> Vec<(&'static str, String)> {
    let Some(program) = facts.program() else { return Vec::new() };
    if program.web_shop.is_some() {
        return web_shop_lines(facts, program);
    }
    let etcd = match program.etcd {
        Verdict::Pass if facts.has_waived_violation() => "no violation found, apart from those that the scenario waives",
        Verdict::Pass => "kept its guarantees",
        Verdict::Unknown => "no violation found, but not enough evidence",
        Verdict::Violation => "violated a guarantee",
    };
    let shop = program.shop.map(|verdict| match verdict {
        Verdict::Pass => "the program kept its rules: no ticket oversold, stock and revenue add up",
        Verdict::Unknown => "no violation found, but not enough evidence",
        Verdict::Violation => "its rules were violated",
    });
    let mut lines = vec![("Warnings", warnings_line(program))];
    lines.extend(program.accepted.iter().map(|accepted| ("Accepted", accepted_line(accepted))));
    lines.extend(not_checked_lines(program).into_iter().map(|line| ("Skipped", line)));
    lines.push(("etcd", etcd.to_owned()));
    lines.extend(shop.map(|shop| ("Shop", shop.to_owned())));
    lines.push(("Program", program.exit_in_words()));
    lines.extend(unrecorded_line(program));
    lines
}

/// The verdict already speaks of the shop and of etcd. Few kinds of warning apply to a shop, so only those that were raised are shown.
fn web_shop_lines(facts: Facts<'_>, program: &ProgramResult) -> Vec<(&'static str, String)> {
    let mut lines = Vec::from_iter(facts.judgement().passed_with_warnings.then(|| ("Warnings", warnings_line(program))));
    lines.extend(program.accepted.iter().map(|accepted| ("Accepted", accepted_line(accepted))));
    lines.extend(unrecorded_line(program));
    let is_remarkable = program.instances.iter().any(|instance| instance.exit.failed || !instance.exit.stopped || instance.restarts > 0);
    lines.extend(is_remarkable.then(|| ("Program", program.exit_in_words())));
    lines
}

fn unrecorded_line(program: &ProgramResult) -> Option<(&'static str, String)> {
    let unrecorded = program.unrecorded.iter().map(|(method, requests)| format!("{} × {method}", count(*requests))).join(", ");
    (!unrecorded.is_empty()).then(|| ("Proxy", format!("passed on without a record: {unrecorded}")))
}

fn accepted_line(AcceptedWarnings { accept, count: covered }: &AcceptedWarnings) -> String {
    let keys = if accept.prefix.is_empty() { String::new() } else { format!(" under {}", accept.prefix) };
    format!("{} × {}{keys}: {}", count(*covered), accept.warning.replace('_', " "), accept.reason.trim_end_matches('.'))
}

/// The warnings that were raised, or else the kinds that were ruled out.
fn warnings_line(program: &ProgramResult) -> String {
    if !program.warnings.is_empty() {
        let hint = if program.fails_on_warnings {
            "; list harmless ones in [[program.accept]]"
        } else {
            "; they do not fail the run, because program.fail_on_warnings is false"
        };
        return format!("{}{hint}", program.warnings_in_words());
    }
    let is_checked = |name: &&str| program.not_checked.iter().all(|kind| kind.warning != *name);
    let is_accepted = |name: &&str| program.accepted.iter().any(|accepted| accepted.accept.warning == *name && accepted.count > 0);
    let ruled_out = WARNINGS.iter().map(|kind| kind.name).filter(|name| is_checked(name) && !is_accepted(name)).collect_vec();
    match (ruled_out.len(), program.not_checked.len()) {
        (0, 0) => "only accepted ones".to_owned(),
        (0, _) => "this run could not rule out any kind of warning".to_owned(),
        (kinds, _) if kinds == WARNINGS.len() => format!("none of the {kinds} kinds"),
        _ => format!("checked and not found: {}", ruled_out.join(", ")),
    }
}

/// One line for each reason, the most important first, and one for all kinds that do not apply to the program.
fn not_checked_lines(program: &ProgramResult) -> Vec<String> {
    let mut lines = Vec::new();
    let mut not_applicable = Vec::new();
    for first in program.not_checked.iter().unique_by(|kind| &kind.reason).sorted_by_key(|kind| kind.cause) {
        let kinds = program.not_checked.iter().filter(|kind| kind.reason == first.reason).map(|kind| &kind.warning).collect_vec();
        let names = if kinds.len() == WARNINGS.len() { "Warnings".to_owned() } else { kinds.iter().join(", ") };
        match first.cause {
            NotCheckedCause::NotApplicable => not_applicable.push(format!("{names} ({})", first.reason)),
            _ => lines.push(format!("{names} {} {}", if kinds.len() == 1 { "was" } else { "were" }, why_not_checked(first))),
        }
    }
    lines.extend((!not_applicable.is_empty()).then(|| format!("Not applicable, so not checked: {}.", not_applicable.join("; "))));
    lines
}

/// `not checked: no watch of a running process broke. To check, add a break_watches fault.`
pub(crate) fn why_not_checked(kind: &NotChecked) -> String {
    let advice = kind.advice.as_ref().map(|advice| format!(" To check, {advice}.")).unwrap_or_default();
    format!("not checked: {}.{advice}", kind.reason)
}

/// Explains each kind of warning by an example. Only verbose output explains a lost update that has been explained already.
pub(crate) fn explanations(facts: Facts<'_>, verbosity: Verbosity, screen: Screen) -> String {
    let explained = facts.warnings().into_iter().filter(|warning| verbosity == Verbosity::Verbose || !warning.is_explained_elsewhere);
    explained.map(|warning| explain(&warning, verbosity, screen)).collect()
}

/// A kind of warning: its example as a table, and the fix. Verbose output adds the process ids and the calls.
pub(crate) fn explain(warning: &Warning<'_>, verbosity: Verbosity, screen: Screen) -> String {
    let title = screen.wrapped("  ", &format!("Warning: {}", group_title(warning.group)));
    let instance = match (&warning.example.table, verbosity) {
        (Some(table), Verbosity::Normal) => anomaly_table::on_terminal(table, screen, 4),
        _ => explanation(warning.example, screen),
    };
    format!("\n{title}{instance}\n{}", screen.wrapped("    ", &format!("Fix: {}", warning.fix())))
}
