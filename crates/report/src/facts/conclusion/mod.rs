//! The conclusion of a run: what happened, whose fault it is, and what to do next. Every output takes its words from here.

mod etcd;
mod missed;
mod program;
mod shop;
#[cfg(test)]
mod tests;

use itertools::Itertools as _;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding};
use ticketcd_judge::shop::ledger;

pub use crate::deciding::blame::Cause;
use crate::deciding::blame::harm::Harms;
use crate::deciding::blame::{Blame, fails_the_run};
use crate::deciding::decide::inconclusive;
use crate::deciding::objectives::ObjectiveOutcome;
use crate::deciding::result::{About, RunResult, RunVerdict};
use crate::deciding::statement::{Statement, claims, left_out};
use crate::deciding::waivers::WaiverState;
use crate::facts::Facts;
use crate::numbers::{seconds, times};

/// What a reader needs to know about the verdict of a run.
#[derive(Debug, Default)]
pub struct Conclusion<'run> {
    /// What happened.
    pub headline: String,
    /// The anomaly that the headline is about. If it names both a harm and a violation of etcd, this is etcd's.
    pub subject: Option<Cause<'run>>,
    /// Whose fault a violation is, or why the checks cannot tell.
    pub blame: Option<String>,
    pub culprit: Option<Culprit>,
    /// The scope of a pass, the reasons for another verdict, an interruption, the members that were left out and the waivers. Each
    /// sentence comes with what it is about.
    pub details: Vec<(About, String)>,
    /// The meaning of the anomaly that the headline states, if it states one.
    pub(crate) stated_meaning: Option<String>,
    /// Whether the headline says that there was only one buyer.
    pub(crate) mentions_only_buyer: bool,
    /// The causes of a violation. What follows from them is not explained again.
    pub causes: Vec<Cause<'run>>,
    /// The checks that fail the run.
    pub failed_checks: Vec<&'run str>,
    /// What to do next.
    pub advice: Vec<String>,
}

/// Who is to blame for a violation, where the checks can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Culprit {
    /// One of ticketcd's own purchase strategies. etcd kept its guarantees.
    Strategy,
    /// The user's script, program or web shop. etcd kept its guarantees.
    UsersCode,
    Store {
        matches_known_bug: bool,
    },
}

impl Conclusion<'_> {
    /// The headline, the blame and the details.
    pub fn sentences(&self) -> Vec<String> {
        let details = self.details.iter().map(|(_, sentence)| sentence);
        std::iter::once(&self.headline).chain(&self.blame).chain(details).cloned().collect()
    }

    fn add_details(&mut self, sentences: impl IntoIterator<Item = String>) {
        self.details.extend(sentences.into_iter().map(|sentence| (About::Other, sentence)));
    }

    fn with_details(mut self, sentences: impl IntoIterator<Item = String>) -> Self {
        self.add_details(sentences);
        self
    }
}

impl<'run> Facts<'run> {
    pub fn conclusion(self) -> Conclusion<'run> {
        conclude(self.result, &Harms::of(self.result))
    }

    /// The same for a class, which has seen no prices.
    pub fn conclusion_without_money(self) -> Conclusion<'run> {
        conclude(self.result, &Harms::of(self.result).without_amounts())
    }

    /// What one check found: the harm to buyers, and then each kind of anomaly. A check of etcd that explains a harm begins with the
    /// headline.
    pub(crate) fn finding_in_words(self, finding: &Finding) -> String {
        let damage = Harms::in_findings(self.result, std::slice::from_ref(finding)).all().or_else(|| {
            let conclusion = Harms::of(self.result).worst().map(|_| self.conclusion())?;
            let is_cause = conclusion.causes.is_empty() || conclusion.causes.iter().any(|cause| cause.finding.name == finding.name);
            is_cause.then_some(conclusion.headline)
        });
        let kinds = finding.anomalies.iter().map(|group| kind_in_words(&Cause::new((finding, group)).meaning(), group));
        damage.into_iter().chain(kinds).join(" ")
    }

    /// When the run was interrupted, if it was.
    pub(crate) fn interruption(self) -> Option<String> {
        let when = match self.result.load.seconds {
            load if load > 0.0 && self.has_load() => format!("{} into the measurement window", seconds(load)),
            _ => "before the measurement window".to_owned(),
        };
        self.result.interrupted.then(|| format!("The run was interrupted {when}; the verdict covers what was recorded."))
    }
}

fn conclude<'run>(result: &'run RunResult, harms: &Harms<'run>) -> Conclusion<'run> {
    let mut conclusion = match result.verdict {
        RunVerdict::Pass => program::conclude(result).unwrap_or_else(|| pass(result)),
        RunVerdict::Violation => violation(result, harms),
        RunVerdict::Unknown => unknown(result),
        RunVerdict::ObjectiveMissed => objective_missed(result),
        RunVerdict::ProgramFailed => program_failed(result),
        RunVerdict::Invalid => invalid(result),
    };
    conclusion.details.splice(0..0, Facts::from(result).interruption().map(|sentence| (About::Other, sentence)));
    // Tested by `quorum::every_member_that_was_left_out_is_named_under_the_verdict` in `tests/cluster`.
    conclusion.add_details(left_out::sentences(&result.left_out_members));
    let kind = |fault: u32| {
        result.faults.iter().zip(1..).find(|(_, number)| *number == fault).map_or("recovery", |(fault, _)| fault.kind.as_str())
    };
    conclusion.add_details(result.restores.iter().map(|restore| restore.sentence(kind(restore.fault))));
    let waivers = result.known.iter().filter(|waiver| matches!(waiver.state, WaiverState::Waived | WaiverState::Expired));
    conclusion.add_details(waivers.map(|waiver| waiver.sentence()));
    conclusion
}

/// `An order was bought more than once (duplicate_order, found 3 times).`
pub(crate) fn kind_in_words(meaning: &str, group: &AnomalyGroup) -> String {
    format!("{} ({}, found {}).", meaning.trim_end_matches('.'), group.kind, times(group.count))
}

fn program_failed(result: &RunResult) -> Conclusion<'_> {
    let failed = with_reasons("The program failed.", result);
    match program::conclude(result) {
        Some(warnings) => Conclusion { details: failed.details, ..warnings },
        None => failed,
    }
}

fn pass(result: &RunResult) -> Conclusion<'_> {
    if Facts::from(result).has_waived_violation() {
        let headline = "No violation was found, apart from known bugs that the scenario waives.".to_owned();
        return Conclusion { headline, ..Conclusion::default() };
    }
    let mut claims = claims::sentences(result).into_iter();
    let headline = claims.next().unwrap_or_default();
    Conclusion { headline, mentions_only_buyer: claims::mention_only_buyer(result), ..Conclusion::default() }.with_details(claims)
}

fn violation<'run>(result: &'run RunResult, harms: &Harms<'run>) -> Conclusion<'run> {
    let conclusion = match Blame::of(result) {
        Blame::Rollback => etcd::rollback(result, harms),
        Blame::Store { causes, guarantee, of_shop } => etcd::conclude(result, harms, causes, guarantee, &of_shop),
        Blame::Shop { causes, doubt } => shop::conclude(result, harms, causes, doubt),
    };
    let failed_checks =
        result.checks.iter().filter(|finding| fails_the_run(result, finding)).map(|finding| finding.name.as_str()).collect();
    let mut conclusion = conclusion.unwrap_or_else(|| with_reasons("A guarantee was violated.", result));
    // Without this, a web shop's owner would take the orders for correct.
    let open_ledger = inconclusive(result).find(|finding| finding.is(&ledger::CHECK) && result.sources().api.is_some());
    conclusion.add_details(open_ledger.map(|finding| Statement::Inconclusive(vec![finding]).sentence()));
    Conclusion { failed_checks, ..conclusion }
}

fn unknown(result: &RunResult) -> Conclusion<'_> {
    let mut conclusion = with_reasons("No violation was found, but there is not enough evidence for a pass.", result);
    if result.interrupted {
        conclusion.advice.push("Run it again and let it finish.".to_owned());
    } else if inconclusive(result).next().is_some() {
        conclusion.advice.push("Remove the first cause above and run again. --verbose shows the evidence of every check.".to_owned());
    }
    conclusion
}

fn objective_missed(result: &RunResult) -> Conclusion<'_> {
    let missed = result.objectives.iter().filter(|objective| objective.outcome == ObjectiveOutcome::Missed).count();
    let objectives = match (missed, result.objectives.len()) {
        (_, 0 | 1) => "the objective was".to_owned(),
        (1, all) => format!("1 of {all} objectives was"),
        (missed, all) => format!("{missed} of {all} objectives were"),
    };
    let headline = format!("No violation was found, but {objectives} missed.");
    Conclusion { advice: vec![missed::advice(result)], ..with_reasons(&headline, result) }
}

fn invalid(result: &RunResult) -> Conclusion<'_> {
    if result.sources().api.is_some() && result.load.seconds == 0.0 && !result.members.is_empty() {
        let advice = vec!["Check the shop's command and the scenario's [shop] tables; see docs/guides/your-shop.md.".to_owned()];
        return Conclusion { advice, ..with_reasons("The sale could not begin.", result) };
    }
    let mut conclusion = with_reasons("The run did not go as planned, so it shows nothing about the cluster.", result);
    let has_logs = result.members.iter().any(|member| member.log.is_some());
    // A fault that was never injected has its own advice.
    let has_missed_fault = result.load.seconds > 0.0 && result.faults.iter().any(|fault| fault.start_seconds.is_none());
    let logs = if has_logs && !has_missed_fault { " If a member failed, its log is in the run directory, under members/." } else { "" };
    conclusion.advice.push(format!("Remove the cause above and run again; docs/troubleshooting.md explains each cause.{logs}"));
    conclusion
}

fn with_reasons(headline: &str, result: &RunResult) -> Conclusion<'static> {
    let details = result.about.of_reasons().zip(result.reasons.iter().cloned()).collect();
    Conclusion { headline: headline.to_owned(), details, ..Conclusion::default() }
}
