//! What the checks found, and the warnings about a program: each cause once and in short, and then every kind of anomaly in full.

use askama::Template;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup};
use ticketcd_judge::known_bugs::KnownBug;

use super::evidence::{self, Requests};
use crate::deciding::result::groups;
use crate::facts::Facts;
use crate::facts::conclusion::Cause;
use crate::rendering::findings::{group_title, sentences, short_sentences, worst_case};
use crate::rendering::surroundings::Surroundings;
use crate::rendering::{anomaly_table, sequence};
use crate::table::capitalized;

/// The largest number of sentences in one explanation. `result.json` has all of them.
const SENTENCES_MAX: usize = 40;

/// The largest number of causes and warnings that the verdict explains. The list of findings has all of them.
const SUMMARIES_MAX: usize = 3;

/// One anomaly: its sentences, its table of steps, and its sequence diagram.
#[derive(Template)]
#[template(path = "anomaly.html")]
pub(super) struct Explanation<'run> {
    anomaly: &'run Anomaly,
    sentences: Vec<String>,
}

impl<'run> Explanation<'run> {
    fn short(anomaly: &'run Anomaly) -> Self {
        Self { anomaly, sentences: short_sentences(anomaly) }
    }

    fn full(anomaly: &'run Anomaly) -> Self {
        let caption = anomaly.table.iter().map(|table| table.caption.clone());
        Self { anomaly, sentences: sentences(anomaly, SENTENCES_MAX).into_iter().chain(caption).collect() }
    }
}

/// A cause of a violation, or a warning, as the verdict explains it.
pub(super) struct Summary<'run> {
    pub(super) title: String,
    pub(super) explanation: Explanation<'run>,
    /// Where to look, or what to do.
    pub(super) remarks: Vec<String>,
}

/// The causes of a violation and then the warnings about a program, each explained by its simplest instance.
pub(super) fn summaries<'run>(facts: Facts<'run>, causes: &[Cause<'run>]) -> Vec<Summary<'run>> {
    let summary =
        |group, example, remarks| Summary { title: capitalized(&group_title(group)), explanation: Explanation::short(example), remarks };
    let causes = causes.iter().map(|cause| {
        let log = facts.log_location(cause).map(|location| format!("See {location} in the run directory."));
        summary(cause.group, cause.example, log.into_iter().chain(known_bug(cause.group)).collect())
    });
    let warnings = facts.warnings().into_iter().filter(|warning| !warning.is_explained_elsewhere);
    let warnings = warnings.map(|warning| summary(warning.group, warning.example, vec![format!("Fix: {}", warning.fix())]));
    causes.chain(warnings).take(SUMMARIES_MAX).collect()
}

fn known_bug(group: &AnomalyGroup) -> Option<String> {
    let KnownBug { name, title, .. } = KnownBug::named(group.known_bug.as_deref()?)?;
    Some(format!("This is a known etcd bug, {name}: {title}. To waive it, add a [[known]] entry with that name to the scenario."))
}

/// One kind of anomaly or warning with all its evidence. It starts collapsed.
#[derive(Template)]
#[template(path = "finding.html")]
pub(super) struct FindingDetails<'run> {
    facts: Facts<'run>,
    /// The name of the check that found it, or `warning`.
    source: &'run str,
    class: &'static str,
    meaning: String,
    group: &'run AnomalyGroup,
    around: Option<&'run Surroundings>,
}

impl FindingDetails<'_> {
    fn requests(&self, around: &Surroundings) -> Requests {
        Requests::new(around, self.facts)
    }
}

pub(super) fn all<'run>(facts: Facts<'run>, surroundings: &'run [Surroundings]) -> Vec<FindingDetails<'run>> {
    let found = groups(facts.findings()).map(|(finding, group)| FindingDetails {
        facts,
        source: &finding.name,
        class: if group.consequence_of.is_some() { "soft" } else { "violation" },
        meaning: facts.meaning_with_advice(finding, group),
        group,
        around: surroundings.iter().find(|around| around.check == finding.name && around.kind == group.kind),
    });
    let warnings = facts.warnings().into_iter().map(|warning| FindingDetails {
        facts,
        source: "warning",
        class: "unknown",
        meaning: warning.kind.map(AnomalyKind::in_full).unwrap_or_default(),
        group: warning.group,
        around: None,
    });
    found.chain(warnings).collect()
}
