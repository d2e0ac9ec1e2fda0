//! The checks and objectives of a run on its page, each with what it verifies.

use askama::Template;
use itertools::Itertools as _;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::verdict::Verdict;

use crate::facts::Facts;
use crate::facts::checks::Check;
use crate::numbers::counted;
use crate::rendering::evidence_phrases::evidence;
use crate::table::{GOOD, Outcome};

#[derive(Template)]
#[template(path = "check.html")]
pub(super) struct CheckRow {
    name: String,
    /// The class that colours the outcome.
    class: &'static str,
    outcome: String,
    /// What the check verifies, in a sentence.
    promise: String,
    /// Why it has this outcome, and what it examined.
    remarks: Vec<String>,
    /// A remark that is shown only after a click.
    folded: Option<String>,
}

impl CheckRow {
    fn new(name: &str, outcome: Outcome, promise: &str, remarks: Vec<String>) -> Self {
        Self {
            name: name.to_owned(),
            class: outcome.1.class,
            outcome: outcome.signed(),
            promise: promise.to_owned(),
            remarks,
            folded: None,
        }
    }
}

/// The rows, grouped by how much attention they need.
pub(super) struct CheckRows {
    /// The objectives, and the checks that did not pass.
    pub(super) notable: Vec<CheckRow>,
    pub(super) passed: Vec<CheckRow>,
    pub(super) not_checked: Vec<CheckRow>,
}

impl CheckRows {
    /// `1 check`, `29 checks`.
    pub(super) fn amount(rows: &[CheckRow]) -> String {
        counted(rows.len() as u64, "check")
    }

    pub(super) fn new(facts: Facts<'_>) -> Self {
        let infos = check_infos();
        let promise = |name: &str| infos.iter().find(|info| info.name == name).map_or("", |info| info.promise);
        let rows = facts.checks().into_iter().map(|Check { finding, outcome, .. }| {
            let examined = Some(evidence(finding).iter().join(", ")).filter(|examined| !examined.is_empty());
            // The counts show how much a pass is worth. Beside a violation, they would only distract from it.
            let (shown, folded) = if finding.verdict == Verdict::Violation { (None, examined) } else { (examined, None) };
            let remarks = finding.reason.iter().cloned().chain(shown).collect();
            CheckRow { folded, ..CheckRow::new(&finding.name, outcome, promise(&finding.name), remarks) }
        });
        let (passed, mut notable): (Vec<_>, Vec<_>) = rows.partition(|row| row.class == GOOD.class);
        let objectives = facts.objectives().iter();
        notable.extend(objectives.map(|objective| CheckRow::new("objective", objective.outcome.shown(), &objective.sentence, Vec::new())));
        let not_checked = facts.not_checked().iter().map(|check| CheckRow {
            name: check.name.clone(),
            class: "soft",
            outcome: "not checked".to_owned(),
            promise: promise(&check.name).to_owned(),
            remarks: vec![format!("Not checked because {}.", check.reason)],
            folded: None,
        });
        Self { notable, passed, not_checked: not_checked.collect() }
    }
}
