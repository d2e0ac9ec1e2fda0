//! Who is to blame for a violation, and which anomalies are its causes.

mod guarantee;
pub(crate) mod harm;
pub(crate) mod shop;

use itertools::Itertools as _;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::cause::Standing;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use ticketcd_judge::etcd::replicas::{DIFFERENT_CONTENT, DIFFERENT_HASH};
use ticketcd_judge::etcd::{authorship, branch, logs, recovery};

use self::harm::Harms;
use self::shop::Doubt;
use crate::deciding::result::{RunResult, groups, kind_of};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::waivers;

pub(crate) enum Blame<'run> {
    /// The whole cluster went back in time. Every check fails then, but that need not be a bug of etcd.
    Rollback,
    /// etcd broke a guarantee. Nothing that is built on a broken store can be blamed. `guarantee` says what etcd broke, if buyers
    /// were harmed and that can explain it.
    Store { causes: Vec<Cause<'run>>, guarantee: Option<&'static str>, of_shop: Vec<Cause<'run>> },
    /// The shop broke its rules, unless there is a doubt.
    Shop { causes: Vec<Cause<'run>>, doubt: Option<Doubt<'run>> },
}

impl<'run> Blame<'run> {
    pub(crate) fn of(result: &'run RunResult) -> Self {
        if result.rollback.as_ref().is_some_and(|rollback| rollback.is_root_cause) {
            return Self::Rollback;
        }
        let violated = || groups(&result.checks).filter(|(finding, _)| fails_the_run(result, finding)).map(Cause::new);
        let mut found =
            violated().filter(|cause| waivers::standing(&result.known, cause.finding, cause.group) == Standing::Violation).collect_vec();
        if found.is_empty() {
            found.extend(violated());
        }
        let (of_shop, of_store): (Vec<_>, Vec<_>) = found.into_iter().partition(|cause| is_of_shop(&cause.finding.name));
        if !of_store.is_empty() {
            let (behind_harm, guarantee) = Harms::of(result).causes().next().and_then(|_| guarantee::behind_harm(&of_store)).unzip();
            let of_store = behind_harm.into_iter().chain(of_store).collect_vec();
            return Self::Store { causes: root_causes_in_store(&of_store), guarantee, of_shop };
        }
        let causes = shop::root_causes(&of_shop, result);
        Self::Shop { doubt: causes.first().and_then(|first| Doubt::about(first, result)), causes }
    }
}

pub(crate) fn fails_the_run(result: &RunResult, finding: &Finding) -> bool {
    finding.verdict == Verdict::Violation && !waivers::is_waived(&result.known, finding)
}

/// A kind of anomaly that explains a violation.
#[derive(Clone, Copy, Debug)]
pub struct Cause<'run> {
    pub finding: &'run Finding,
    pub group: &'run AnomalyGroup,
    /// Its simplest instance. That is the first one, because no earlier anomaly of its kind has distorted the data yet.
    pub example: &'run Anomaly,
}

impl<'run> Cause<'run> {
    pub(crate) fn new((finding, group): (&'run Finding, &'run AnomalyGroup)) -> Self {
        Self { finding, group, example: &group.first }
    }

    /// The file and the line of the log that shows it, relative to the run directory: `members/m2.log:412`.
    pub fn log_location(&self, result: &RunResult) -> Option<String> {
        let (name, line) = (self.example.members.first()?, self.example.log_line.as_ref()?);
        let log = result.members.iter().find(|member| member.name == *name)?.log.as_ref()?;
        Some(format!("{log}:{}", line.number))
    }

    pub(crate) fn is(&self, kind: &AnomalyKind) -> bool {
        self.group.is(kind)
    }

    /// Whether it rests on a web shop's answers or books, and on no write in etcd.
    pub(crate) fn is_from_outside<'facts>(&self, facts: impl Into<RunFacts<'facts>>) -> bool {
        facts.into().sources.api.is_some() && self.example.revision.is_none()
    }

    /// Whether it is a transaction that etcd applied although a compare was false.
    pub(crate) fn is_ignored_compare(&self) -> bool {
        self.is(&branch::COMPARE_IGNORED) || self.is(&authorship::WRITTEN_DESPITE_COMPARE)
    }

    /// Whether it is the end of a member, as the member's log shows it.
    pub(crate) fn is_crash(&self) -> bool {
        !self.example.members.is_empty() && self.example.log_line.is_some() && !self.is(&logs::CORRUPTION)
    }

    /// What its kind means, in one sentence.
    pub(crate) fn meaning(&self) -> String {
        match kind_of(self.finding, self.group) {
            Some(kind) => kind.meaning.to_owned(),
            None => format!("The check {} found: {}.", self.finding.name, self.group.kind.replace('_', " ")),
        }
    }
}

/// Compares are judged by the log. If each revision holds exactly what a request sent, an ignored compare follows from nothing else.
fn ignored_compare<'run>(found: &[Cause<'run>]) -> Option<Cause<'run>> {
    let is_log_sound = found.iter().all(|cause| !cause.finding.is(&authorship::CHECK) || cause.is_ignored_compare());
    let ignored = found.iter().filter(|cause| is_log_sound && cause.is_ignored_compare());
    ignored.min_by_key(|cause| cause.finding.is(&authorship::CHECK)).copied()
}

/// A crash, the first other anomaly, and each known bug. The judge has put root causes first, and what comes after a broken guarantee
/// mostly follows from it.
fn root_causes_in_store<'run>(found: &[Cause<'run>]) -> Vec<Cause<'run>> {
    let has_crash = found.iter().any(Cause::is_crash);
    // `recovery` sees the same crash from outside, without its message.
    let distinct = ignored_compare(found).into_iter().chain(found.iter().copied());
    let distinct = distinct.filter(|cause| !(has_crash && cause.finding.is(&recovery::CHECK)));
    // A hash only shows that members differ. The key in which they differ is more useful.
    let content_of = |hash: &Cause<'_>| {
        found.iter().find(|other| hash.is(&DIFFERENT_HASH) && other.is(&DIFFERENT_CONTENT) && other.group.known_bug == hash.group.known_bug)
    };
    let distinct = distinct.map(|cause| content_of(&cause).copied().unwrap_or(cause));
    let causes = distinct.unique_by(|cause| cause.group.known_bug.as_deref().ok_or(cause.is_crash()));
    causes.sorted_by_key(|cause| (cause.group.known_bug.is_some(), !cause.is_crash())).collect()
}
