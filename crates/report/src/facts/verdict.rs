//! How a run ended, and what a reader will want to know next.

use ticketcd_history::sources::Author;

use super::Facts;
use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::{About, RunVerdict};
use crate::deciding::statement::web_shop;
use crate::measuring::bottleneck::has_saturated_thread;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::upgrade::UpgradeStepResult;
use crate::table::{DOUBTFUL, Tone};

pub struct Judgement<'run> {
    pub verdict: RunVerdict,
    /// Whether a program passed although it has warnings.
    pub(crate) passed_with_warnings: bool,
    pub(crate) early_end: Option<EarlyEnd>,
    /// The verdict that the scenario expects, unless that is a pass.
    pub(crate) expected: Option<&'run str>,
    /// The most important reason for a verdict other than a pass.
    pub(crate) first_reason: Option<&'run str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EarlyEnd {
    Interrupted,
    /// The load stopped early although nobody asked for that.
    Stopped,
}

impl EarlyEnd {
    pub(crate) fn in_words(self) -> &'static str {
        match self {
            Self::Interrupted => "interrupted",
            Self::Stopped => "stopped early",
        }
    }
}

impl Judgement<'_> {
    /// The word that heads a run. The last line says "pass" even with warnings.
    pub(crate) fn heading(&self) -> &'static str {
        if self.passed_with_warnings { "warning" } else { self.verdict.shown().0 }
    }

    /// A pass with warnings is not shown as all good.
    pub(crate) fn tone(&self) -> Tone {
        if self.passed_with_warnings { DOUBTFUL } else { self.verdict.tone() }
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.early_end == Some(EarlyEnd::Interrupted)
    }
}

impl<'run> Facts<'run> {
    pub fn judgement(self) -> Judgement<'run> {
        let result = self.result;
        let early_end = if result.interrupted { Some(EarlyEnd::Interrupted) } else { result.was_cut_short().then_some(EarlyEnd::Stopped) };
        Judgement {
            verdict: result.verdict,
            passed_with_warnings: result.verdict == RunVerdict::Pass && !self.warnings().is_empty(),
            early_end,
            expected: result.expected.as_deref().filter(|expected| *expected != "pass"),
            first_reason: result.reasons.first().map(String::as_str),
        }
    }

    /// Whether the run was made to measure speed, or a lack of speed can explain why it did not pass.
    pub(crate) fn is_about_speed(self) -> bool {
        let result = self.result;
        let has_fallen_behind = result.load.shed > 0 || 2 * result.load.succeeded_in_time() <= result.load.offered;
        let is_benchmark = !result.has_faults() || self.is_measurement();
        let by_verdict = match result.verdict {
            RunVerdict::Violation | RunVerdict::ProgramFailed => false,
            RunVerdict::Pass | RunVerdict::ObjectiveMissed => is_benchmark,
            RunVerdict::Invalid | RunVerdict::Unknown => is_benchmark || has_fallen_behind,
        };
        by_verdict || has_saturated_thread(&result.resources)
    }

    fn is_measurement(self) -> bool {
        !self.result.objectives.is_empty() || self.result.capacity.is_some()
    }

    /// Whether it is a sale that passed, and was not asked to measure anything.
    pub(crate) fn is_plain_sale(self) -> bool {
        !self.is_measurement() && self.result.verdict == RunVerdict::Pass && self.result.is_sale()
    }

    /// Whether the run failed before any operation was completed, so that it has no figures worth showing.
    pub(crate) fn has_failed_to_start(self) -> bool {
        self.result.load.achieved == 0 && matches!(self.result.verdict, RunVerdict::Invalid | RunVerdict::ProgramFailed)
    }

    pub(crate) fn objectives(self) -> &'run [ObjectiveResult] {
        &self.result.objectives
    }

    pub(crate) fn do_objectives_explain_verdict(self) -> bool {
        let is_any_unmet = self.objectives().iter().any(|objective| objective.outcome != ObjectiveOutcome::Met);
        is_any_unmet && matches!(self.result.verdict, RunVerdict::ObjectiveMissed | RunVerdict::Unknown)
    }

    pub(crate) fn capacity(self) -> Option<&'run CapacityResult> {
        self.result.capacity.as_ref()
    }

    pub(crate) fn upgrade(self) -> &'run [UpgradeStepResult] {
        &self.result.upgrade
    }

    /// The longest time for which a step of an upgrade took a member down.
    pub fn longest_downtime_seconds(self) -> Option<f64> {
        self.upgrade().iter().filter_map(|step| step.down_seconds).max_by(f64::total_cmp)
    }

    pub(crate) fn notes(self) -> Vec<(About, &'run str)> {
        self.result.about.of_notes().zip(self.result.notes.iter().map(String::as_str)).collect()
    }

    /// Which guarantees the run exercised under which faults, in labelled sentences.
    pub(crate) fn coverage(self) -> Vec<(&'static str, String)> {
        self.result.coverage.lines_for(self.result.program.as_ref())
    }

    /// What the description of a web shop leaves unchecked.
    pub(crate) fn unchecked_behind_api(self) -> Option<String> {
        web_shop::unchecked(self.result)
    }

    /// What a pass could not see. After any other verdict, that is not the reader's next question.
    pub(crate) fn untested(self) -> Option<String> {
        let result = self.result;
        let coverage = &result.coverage;
        if result.verdict != RunVerdict::Pass {
            return None;
        }
        if let Some(gaps) = self.unchecked_behind_api() {
            return Some(coverage.missed_line().map_or_else(|| gaps.clone(), |missed| format!("{missed} {gaps}")));
        }
        if result.is_sale() && self.tests_etcd() { coverage.summary_of_sale(result) } else { coverage.summary_for(result.program.as_ref()) }
    }

    /// The risky states of etcd that a sale went through.
    pub(crate) fn survived(self) -> Option<String> {
        if self.tests_etcd() { self.result.coverage.survived_line() } else { None }
    }

    /// A user's purchase code is tested for its own mistakes, and not for etcd's.
    pub(super) fn tests_etcd(self) -> bool {
        self.result.sources().author == Author::Ticketcd
    }
}
