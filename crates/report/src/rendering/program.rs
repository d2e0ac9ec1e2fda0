//! The parts of the verdict on a user's program, in the words of every output.

use itertools::Itertools as _;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Verdict};
use ticketcd_judge::program::kinds;
use ticketcd_judge::program::{NotChecked, NotCheckedCause, WARNINGS};

use crate::deciding::program::{AcceptedWarnings, ProgramResult};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::waivers::WaiverState;
use crate::numbers::{count, list};
use crate::rendering::anomaly_table;
use crate::rendering::facts::{Verbosity, explanation, group_title};
use crate::table::{DOUBTFUL, Tone};

/// Labels, and what stands behind each. None for a run without a program.
pub(crate) fn lines(result: &RunResult) -> Vec<(&'static str, String)> {
    let Some(program) = &result.program else { return Vec::new() };
    if program.web_shop.is_some() {
        return web_shop_lines(result, program);
    }
    let etcd = match program.etcd {
        Verdict::Pass if has_waived_violation(result) => "no violation found, apart from those that the scenario waives",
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
fn web_shop_lines(result: &RunResult, program: &ProgramResult) -> Vec<(&'static str, String)> {
    let mut lines =
        Vec::from_iter((!program.warnings.is_empty() && result.verdict == RunVerdict::Pass).then(|| ("Warnings", warnings_line(program))));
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

/// The tone of a run's verdict: a pass with warnings is not shown as all good.
pub(crate) fn tone(result: &RunResult) -> Tone {
    if heading(result).is_some() { DOUBTFUL } else { result.verdict.tone() }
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

pub(crate) fn warnings(result: &RunResult) -> &[AnomalyGroup] {
    result.program.as_ref().map_or(&[], |program| &program.warnings)
}

pub(crate) fn kind_of(warning: &AnomalyGroup) -> Option<&'static AnomalyKind> {
    WARNINGS.into_iter().find(|kind| kind.name == warning.kind)
}

/// What to do about a kind of warning.
pub(crate) fn fix(warning: &AnomalyGroup) -> &'static str {
    kind_of(warning).map_or("", |kind| kind.details)
}

/// The word that heads a run in place of "pass" if its program has warnings. The verdict and the last line still say "pass".
pub(crate) fn heading(result: &RunResult) -> Option<&'static str> {
    (result.verdict == RunVerdict::Pass && !warnings(result).is_empty()).then_some("warning")
}

pub(crate) fn has_waived_violation(result: &RunResult) -> bool {
    result.known.iter().any(|waiver| waiver.state == WaiverState::Waived)
}

/// What the program did wrong, and whose fault that is. None without warnings.
pub(crate) fn headline_and_blame(result: &RunResult) -> Option<(String, String)> {
    let program = result.program.as_ref().filter(|program| !program.warnings.is_empty())?;
    let mistakes = list(program.warnings.iter().map(mistake).unique(), "and");
    let is_from_restore = program.warnings.iter().all(|group| group.is(&kinds::WATCH_AHEAD));
    let blame = match program.etcd {
        Verdict::Pass if is_from_restore && !has_waived_violation(result) => "etcd kept its guarantees; the cause is the restore.",
        Verdict::Pass if !has_waived_violation(result) => "etcd kept its guarantees, so the fix belongs in the program.",
        Verdict::Unknown => "The requests point to the program, but this run has too little evidence to rule out etcd.",
        Verdict::Pass | Verdict::Violation => "The requests point to the program, but the checks found a violation in this run too.",
    };
    Some((format!("Your program {mistakes}."), blame.to_owned()))
}

/// What a program with this kind of warning did.
fn mistake(group: &AnomalyGroup) -> &'static str {
    let mistakes = [
        (&kinds::LOST_UPDATE, "lost an update"),
        (&kinds::APPLIED_TWICE, "applied a write twice"),
        (&kinds::WATCH_GAP, "missed a watch event"),
        (&kinds::LIST_WATCH_GAP, "missed a watch event"),
        (&kinds::WATCH_AHEAD, "kept waiting for a revision from before the restore"),
        (&kinds::STALE_HOLDER, "wrote under a lock that it had lost"),
        (&kinds::WATCH_LOST, "never reopened a broken watch"),
        (&kinds::REGISTRATION_LOST, "never restored an expired key"),
        (&kinds::STALLED, "stopped working after a fault"),
        (&kinds::LEASE_LEAK, "let its leases pile up"),
    ];
    mistakes.into_iter().find(|(kind, _)| group.is(kind)).map_or("made an unsafe request", |(_, words)| words)
}

/// Explains each kind of warning by an example. Only verbose output explains a lost update that has been explained already.
pub(crate) fn explanations(result: &RunResult, verbosity: Verbosity, screen: Screen) -> String {
    let explained = warnings(result).iter().filter(|group| verbosity == Verbosity::Verbose || !is_explained_elsewhere(group, result));
    explained.map(|group| explain(group, verbosity, screen)).collect()
}

/// Whether a lost update is the write of a stale holder, or the cause of a violation of the shop's rules.
pub(crate) fn is_explained_elsewhere(group: &AnomalyGroup, result: &RunResult) -> bool {
    let is_stale_write = |other: &AnomalyGroup| other.is(&kinds::STALE_HOLDER) && other.first.revision == example(group).revision;
    let mut violations = result.checks.iter().flat_map(|finding| &finding.anomalies);
    group.is(&kinds::LOST_UPDATE) && (warnings(result).iter().any(is_stale_write) || violations.any(|other| other.kind == group.kind))
}

/// The instance that explains a kind of warning. The first lost update is often a harmless race at start-up, so the key that lost the most
/// stands for that kind.
pub(crate) fn example(group: &AnomalyGroup) -> &Anomaly {
    if group.is(&kinds::LOST_UPDATE) { &group.worst } else { &group.first }
}

/// A kind of warning: its example as a table, and the fix. Verbose output adds the process ids and the calls.
pub(crate) fn explain(group: &AnomalyGroup, verbosity: Verbosity, screen: Screen) -> String {
    let title = screen.wrapped("  ", &format!("Warning: {}", group_title(group)));
    let instance = match (&example(group).table, verbosity) {
        (Some(table), Verbosity::Normal) => anomaly_table::on_terminal(table, screen, 4),
        _ => explanation(example(group), screen),
    };
    format!("\n{title}{instance}\n{}", screen.wrapped("    ", &format!("Fix: {}", fix(group))))
}
