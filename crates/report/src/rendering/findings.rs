//! What the checks found and what they saw, in the words of every output.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use ticketcd_base::settings::types::Known;
use ticketcd_base::terminal::Screen;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding};
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_judge::shop::answers::FALSE_SOLD_OUT;

use crate::deciding::result::groups;
use crate::facts::Facts;
use crate::facts::checks::Check;
use crate::numbers::{count, times};
use crate::rendering::evidence_phrases::evidence;
use crate::table::Table;

/// Longest explanation of one anomaly, in lines.
const EXPLANATION_LINES_MAX: usize = 14;

/// The checks and the objectives, each with its reason or its evidence, for Markdown.
pub(crate) fn checks(facts: Facts<'_>) -> Table {
    let mut table = Table::new(&["check", "!verdict", "evidence"]).named("checks");
    for Check { finding, outcome, .. } in facts.checks() {
        let evidence = Some(evidence(finding).join(", ")).filter(|evidence| !evidence.is_empty());
        let remarks = finding.reason.iter().chain(&evidence).join("\n");
        table.row(outcome.1.class, String::new(), [finding.name.clone(), outcome.markdown(), remarks]);
    }
    for check in facts.not_checked() {
        table.row("", String::new(), [check.name.clone(), "not checked".to_owned(), check.reason.clone()]);
    }
    for objective in facts.objectives() {
        let outcome = objective.outcome.shown();
        table.row(outcome.1.class, String::new(), ["objective".to_owned(), outcome.markdown(), objective.sentence.clone()]);
    }
    table
}

/// How much an output shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verbosity {
    /// What answers the question of the run.
    Normal,
    Verbose,
}

/// Explains what was found: the first anomaly of each kind that is a cause. Verbose output adds the consequences and the worst cases.
pub(crate) fn explanations(findings: &[Finding], verbosity: Verbosity, screen: Screen) -> String {
    let is_verbose = verbosity == Verbosity::Verbose;
    let has_cause = groups(findings).any(|(_, group)| group.consequence_of.is_none());
    let mut text = String::new();
    let mut explained = BTreeSet::new();
    for (finding, group) in groups(findings).filter(|(_, group)| is_verbose || !has_cause || group.consequence_of.is_none()) {
        let title = format!("{} · {}", finding.name, group_title(group));
        text.push_str(&format!("\n{}{}", screen.wrapped("  ", &title), explanation(&group.first, screen)));
        match group.known_bug.as_deref().and_then(KnownBug::named) {
            Some(bug) if explained.insert(bug.name) => text.push_str(&known_bug(bug, finding, screen)),
            Some(bug) => text.push_str(&screen.wrapped("    ", &format!("This is {} too.", bug.name))),
            None => {}
        }
        text.extend(worst_case(group).filter(|_| is_verbose).map(|worst| format!("    Worst case:\n{}", explanation(worst, screen))));
    }
    text
}

/// How often a kind of anomaly occurred, and under which name the verbose output and `result.json` have it.
pub(crate) fn frequency(finding: &Finding, group: &AnomalyGroup) -> String {
    format!("{} The `{}` check reports it as `{}`.", how_often(group), finding.name, group.kind)
}

/// The same without the name of the check.
pub(crate) fn how_often(group: &AnomalyGroup) -> String {
    // Only the refusals that no order in flight can explain are counted.
    let bound = if group.is(&FALSE_SOLD_OUT) { "at least " } else { "" };
    format!("This happened {bound}{}.", times(group.count))
}

/// What a known bug is, and how to waive it.
pub(crate) fn known_bug(KnownBug { name, title, follow_on, .. }: &KnownBug, finding: &Finding, screen: Screen) -> String {
    let check = if follow_on.is_some() { Known::ANY_CHECK } else { &finding.name };
    let what = screen.wrapped("    ", &format!("This is a known bug of etcd, {name}: {title}."));
    format!(
        "{what}    To waive it, and nothing else, add this to the scenario:\n      [[known]]\n      issue = \"{name}\"\n      \
         check = \"{check}\"\n      until = \"YYYY-MM-DD\"\n"
    )
}

/// The worst anomaly of a kind, unless that is the first.
pub(crate) fn worst_case(group: &AnomalyGroup) -> Option<&Anomaly> {
    (group.count > 1 && group.worst != group.first).then_some(&group.worst)
}

/// A kind of anomaly in a line: what, how often, since when.
pub(crate) fn group_title(group: &AnomalyGroup) -> String {
    let times = if group.count == 1 { "once".to_owned() } else { format!("{} times, first", count(group.count)) };
    let consequence = group.consequence_of.as_ref().map(|cause| format!(" (a consequence of {cause})")).unwrap_or_default();
    let at = group.first.at_seconds.map(|at| format!(" at {at:.3} s")).unwrap_or_default();
    format!("{}, {times}{at}{consequence}", group.kind.replace('_', " "))
}

pub(crate) fn explanation(anomaly: &Anomaly, screen: Screen) -> String {
    let mut text: String = sentences(anomaly, EXPLANATION_LINES_MAX).iter().map(|sentence| screen.wrapped("    ", sentence)).collect();
    text.extend(anomaly.table.iter().map(|table| super::anomaly_table::on_terminal(table, screen, 4)));
    text + &diagram(anomaly)
}

/// The Raft messages and syncs that lead to an anomaly; empty for most.
pub(crate) fn diagram(anomaly: &Anomaly) -> String {
    super::sequence::diagram(&anomaly.sequence).iter().map(|line| format!("    {line}\n")).collect()
}

/// The sentences that introduce an anomaly at a glance. A brief, a table or a line of a log takes the place of its detailed explanation.
pub(crate) fn short_sentences(anomaly: &Anomaly) -> Vec<String> {
    match (&anomaly.table, &anomaly.log_line, anomaly.members.first()) {
        _ if !anomaly.brief.is_empty() => anomaly.brief.iter().cloned().chain(circumstances(anomaly)).collect(),
        (Some(table), ..) => [table.caption.clone()].into_iter().chain(anomaly.lead_up.iter().cloned()).collect(),
        (None, Some(line), Some(member)) => {
            [format!("{member} logged: {}", line.message)].into_iter().chain(circumstances(anomaly)).collect()
        }
        _ => sentences(anomaly, EXPLANATION_LINES_MAX),
    }
}

/// What the members had just done, and the faults that were active.
fn circumstances(anomaly: &Anomaly) -> impl Iterator<Item = String> {
    let faults = (!anomaly.faults.is_empty()).then(|| format!("Active faults: {}.", anomaly.faults.join("; ")));
    anomaly.lead_up.iter().cloned().chain(faults)
}

/// The first sentences of an anomaly's explanation, up to a limit, followed by its circumstances.
pub(crate) fn sentences(anomaly: &Anomaly, max: usize) -> Vec<String> {
    let mut sentences: Vec<String> = anomaly.explanation.iter().take(max).cloned().collect();
    if anomaly.explanation.len() > max {
        sentences.push(format!("… {} more sentences in result.json", anomaly.explanation.len() - max));
    }
    sentences.extend(circumstances(anomaly));
    sentences
}
