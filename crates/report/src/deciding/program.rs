//! The parts of the verdict on a run whose load was a user's program: etcd's guarantees, the shop's rules, how the program exited, and
//! what it did that is unsafe.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::event::Event;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{Instance, ProgramChange, ProgramInfo, ProgramStop};
use ticketcd_history::reader::HistoryError;
use ticketcd_history::web_shop::WebShopInfo;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::check::FaultWindow;
use ticketcd_judge::core::restores::{RecordedRestore, Timeline, read_again};
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
use ticketcd_judge::explain::Explain as _;
use ticketcd_judge::program::swimlanes::Swimlane;
use ticketcd_judge::program::{Acceptance, Conclusion, Conduct, NotChecked, NotCheckedCause, WARNINGS};

use crate::deciding::terms::ProgramTerms;
use crate::deciding::waivers::{WaiverResult, is_waived};
use crate::numbers::{count, counted};

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// What came of the program of `ticketcd exec`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProgramResult {
    /// The name of its file.
    pub name: String,
    /// Whether etcd kept its guarantees.
    pub etcd: Verdict,
    /// Whether the program kept the rules of the shop; none in a run without the shop's dataset.
    pub shop: Option<Verdict>,
    /// How it ended; none if it was not started, or the record ends before. Of instances: the first that failed, or else the first.
    pub exit: Option<ProgramExit>,
    /// With `--instances`: those that have ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<InstanceResult>,
    /// What it did that is unsafe, or did not recover from, by kind.
    pub warnings: Vec<AnomalyGroup>,
    /// The entries of `program.accept`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<AcceptedWarnings>,
    /// The leases, holdings and watches of its instances or processes over time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "lanes")]
    pub swimlanes: Vec<Swimlane>,
    /// The kinds of warning that this run could not have raised, each with the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_checked: Vec<NotChecked>,
    /// Why evidence is missing for some or all kinds of warning. With `fails_on_warnings` the run cannot pass then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings_unchecked: Option<String>,
    /// Whether a warning fails the run.
    pub fails_on_warnings: bool,
    /// How many requests the proxy passed on without recording them, by gRPC method.
    pub unrecorded: BTreeMap<String, u64>,
    /// Whether values other than the shop's are recorded as hashes.
    pub hashes_values: bool,
    /// Set if it is a web shop, which ticketcd's buyers ordered from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub web_shop: Option<WebShopInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceResult {
    /// `i1` for the first.
    pub name: String,
    /// How it ended the last time.
    pub exit: ProgramExit,
    /// How often it had exited before, with `program.restart`.
    pub restarts: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedWarnings {
    pub accept: Acceptance,
    /// How many warnings it covered.
    pub count: u64,
}

/// How a program ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProgramExit {
    /// Its exit code, unless a signal ended it.
    pub code: Option<i32>,
    /// The signal that ended it.
    pub signal: Option<i32>,
    /// Whether the run had sent it SIGTERM.
    pub stopped: bool,
    /// Whether this end fails the run.
    pub failed: bool,
    /// The same in words, after the program's name.
    pub sentence: String,
}

impl ProgramExit {
    fn new(exit: ProcessExit, stopped: Option<ProgramStop>, terms: &ProgramTerms) -> Self {
        let how = exit.in_words();
        // A shell reports 128 and the signal.
        let obeyed = [ProcessExit::Code(0), ProcessExit::Signal(SIGTERM), ProcessExit::Code(128 + SIGTERM)].contains(&exit);
        let when = if stopped == Some(ProgramStop::LoadOver) { "at the end of the load" } else { "when the run was stopped" };
        let (failed, sentence) = match stopped {
            None => (exit != ProcessExit::Code(0) && !terms.restarts, format!("ended by itself: {how}")),
            Some(ProgramStop::LoadOver) if terms.must_exit => (true, format!("had to exit by itself, and still ran {when}: {how}")),
            Some(_) if exit == ProcessExit::Signal(SIGKILL) => (true, format!("did not exit after SIGTERM {when}, and was killed")),
            Some(_) if exit == ProcessExit::Signal(SIGTERM) => (false, format!("was stopped with SIGTERM {when}")),
            Some(_) => (!obeyed, format!("was stopped with SIGTERM {when}: {how}")),
        };
        let code = if let ProcessExit::Code(code) = exit { Some(code) } else { None };
        let signal = if let ProcessExit::Signal(signal) = exit { Some(signal) } else { None };
        Self { code, signal, stopped: stopped.is_some(), failed, sentence }
    }
}

impl ProgramResult {
    /// `shop ended by itself: exit code 0`.
    pub(crate) fn exit_in_words(&self) -> String {
        if !self.instances.is_empty() {
            let alike = self.instances.iter().chunk_by(|instance| (&instance.exit.sentence, instance.restarts));
            let in_words = |(sentence, restarts): (&String, u32), names: String| {
                let restarts = if restarts > 0 { format!(", after {}", counted(restarts.into(), "restart")) } else { String::new() };
                format!("{} ({names}) {sentence}{restarts}", self.name)
            };
            return alike.into_iter().map(|(end, instances)| in_words(end, instances.map(|instance| &instance.name).join(", "))).join("; ");
        }
        format!("{} {}", self.name, self.exit.as_ref().map_or("has no recorded exit", |exit| &exit.sentence))
    }

    /// `3 × lost update, 1 × watch gap`.
    pub(crate) fn warnings_in_words(&self) -> String {
        self.warnings.iter().map(|group| format!("{} × {}", count(group.count), group.kind.replace('_', " "))).join(", ")
    }

    /// Why the run cannot pass, if it must be free of warnings and they were not checked.
    pub(crate) fn missing_evidence(&self) -> Option<String> {
        self.warnings_unchecked
            .as_ref()
            .filter(|_| self.fails_on_warnings)
            .map(|reason| format!("Some warnings were not checked: {reason}"))
    }

    /// Why it fails the run, if it does.
    pub(crate) fn failures(&self) -> Vec<String> {
        let exit = self.exit.iter().filter(|exit| exit.failed).map(|_| self.exit_in_words());
        let is_unsafe = self.fails_on_warnings && !self.warnings.is_empty();
        exit.chain(is_unsafe.then(|| format!("The program has warnings that the scenario does not accept: {}", self.warnings_in_words())))
            .collect()
    }
}

/// Gathers a [`ProgramResult`] from the events of a run.
pub(crate) struct ProgramRecord {
    info: ProgramInfo,
    terms: ProgramTerms,
    conduct: Conduct,
    has_requests: bool,
    is_of_other_user: bool,
    exit: Option<ProgramExit>,
    instances: BTreeMap<Instance, InstanceResult>,
    unrecorded: BTreeMap<String, u64>,
}

impl ProgramRecord {
    pub(crate) fn new(info: ProgramInfo, terms: ProgramTerms) -> Self {
        let conduct = Conduct::accepting(&terms.accepted);
        Self {
            info,
            terms,
            conduct,
            has_requests: false,
            is_of_other_user: false,
            exit: None,
            instances: BTreeMap::new(),
            unrecorded: BTreeMap::new(),
        }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        self.conduct.observe(event);
        self.is_of_other_user |= matches!(event, Event::Invalid(invalid) if invalid.reason == InvalidReason::ProgramOfOtherUser);
        let Event::Program(event) = event else { return };
        match &event.change {
            ProgramChange::Worker { .. } => self.has_requests = true,
            ProgramChange::Exited { exit, stopped } => self.exit = Some(ProgramExit::new(*exit, *stopped, &self.terms)),
            ProgramChange::InstanceExited { instance, exit, stopped } => {
                let restarts = self.instances.get(instance).map_or(0, |before| before.restarts + 1);
                let exit = ProgramExit::new(*exit, *stopped, &self.terms);
                self.instances.insert(*instance, InstanceResult { name: instance.name(), exit, restarts });
            }
            ProgramChange::Unrecorded { method, requests } => drop(self.unrecorded.insert(method.clone(), *requests)),
            _ => {}
        }
    }

    /// Looks for warnings again, in the history that the restores have left.
    pub(crate) fn follow_restores(&mut self, directory: &Path, restores: &[RecordedRestore]) -> Result<(), HistoryError> {
        self.conduct = Conduct::accepting(&self.terms.accepted);
        let mut timeline = Timeline::after(restores).with_client_watches();
        read_again(directory, &mut |events| timeline.rewrite(events).iter().for_each(|event| self.conduct.observe(event)))
    }

    /// `is_whole`: whether the record has no flaw.
    pub(crate) fn finish(self, findings: &[Finding], known: &[WaiverResult], faults: &[FaultWindow], is_whole: bool) -> ProgramResult {
        let least = if is_whole && self.has_requests { Verdict::Pass } else { Verdict::Unknown };
        let judged = |finding: &Finding| match finding.verdict {
            Verdict::Violation if is_waived(known, finding) => least,
            verdict => verdict.max(least),
        };
        let verdict = |of_shop: bool| findings.iter().filter(|finding| is_of_shop(&finding.name) == of_shop).map(judged).max();
        // A program that has failed over this would otherwise get the blame.
        let refused = self.is_of_other_user.then(|| InvalidReason::ProgramOfOtherUser.in_words());
        let flaw = refused.or_else(|| (!is_whole && self.conduct.unchecked().is_none()).then(|| "the record is incomplete".to_owned()));
        let Conclusion { warnings, accepted, mut not_checked, swimlanes } = self.conduct.finish(faults);
        if let Some(reason) = flaw {
            let not_raised = WARNINGS.iter().filter(|kind| warnings.iter().all(|group| group.kind != kind.name));
            let cause = NotCheckedCause::MissingEvidence;
            not_checked =
                not_raised.map(|kind| NotChecked { warning: kind.name.to_owned(), cause, reason: reason.clone(), advice: None }).collect();
        }
        let missing_evidence = not_checked.iter().find(|kind| kind.cause == NotCheckedCause::MissingEvidence);
        let instances = self.instances.into_values().collect_vec();
        let worst = instances.iter().map(|instance| &instance.exit).find_or_first(|exit| exit.failed);
        ProgramResult {
            name: self.info.name,
            etcd: verdict(false).unwrap_or(Verdict::Unknown),
            shop: verdict(true),
            exit: self.exit.or(worst.cloned()),
            instances,
            warnings,
            accepted: accepted.into_iter().map(|(accept, count)| AcceptedWarnings { accept, count }).collect(),
            swimlanes,
            warnings_unchecked: missing_evidence.map(|kind| kind.reason.clone()),
            not_checked,
            fails_on_warnings: self.terms.fails_on_warnings,
            unrecorded: self.unrecorded,
            hashes_values: self.info.hashes_values,
            web_shop: self.info.web_shop,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_fails_the_run_unless_it_is_a_success_or_obeys_sigterm() {
        let fails =
            |exit, stopped, must_exit| ProgramExit::new(exit, stopped, &ProgramTerms { must_exit, ..ProgramTerms::default() }).failed;
        for exit in [ProcessExit::Code(0), ProcessExit::Signal(SIGTERM), ProcessExit::Code(143)] {
            assert_eq!(fails(exit, None, false), exit != ProcessExit::Code(0));
            assert!(!fails(exit, Some(ProgramStop::LoadOver), false));
            assert!(fails(exit, Some(ProgramStop::LoadOver), true));
            assert!(!fails(exit, Some(ProgramStop::RunStopped), true));
        }
        for exit in [ProcessExit::Code(1), ProcessExit::Signal(SIGKILL), ProcessExit::Unknown] {
            assert!(fails(exit, None, false) && fails(exit, Some(ProgramStop::LoadOver), false));
        }
    }
}
