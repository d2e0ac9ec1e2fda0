//! The parts of the verdict on a run whose load was a user's program: etcd's guarantees, the shop's rules, how the program exited, and
//! what it did that is unsafe.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::event::Event;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{ProgramChange, ProgramInfo, ProgramStop};
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::check::FaultWindow;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
use ticketcd_judge::explain::Explain as _;
use ticketcd_judge::program::Conduct;

use crate::deciding::terms::ProgramTerms;
use crate::deciding::waivers::{WaiverResult, is_waived};
use crate::numbers::count;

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
    /// How it ended; none if it was not started, or the record ends before.
    pub exit: Option<ProgramExit>,
    /// What it did that is unsafe, by kind: `lost_update`, `applied_twice`, `watch_gap`.
    pub warnings: Vec<AnomalyGroup>,
    /// Why the program was not checked for warnings, or only in part. With `fails_on_warnings` the run cannot pass then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings_unchecked: Option<String>,
    /// Whether a warning fails the run.
    pub fails_on_warnings: bool,
    /// How many requests the proxy passed on without recording them, by gRPC method.
    pub unrecorded: BTreeMap<String, u64>,
    /// Whether values other than the shop's are recorded as hashes.
    pub hashes_values: bool,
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
    fn new(exit: ProcessExit, stopped: Option<ProgramStop>, must_exit: bool) -> Self {
        let how = exit.in_words();
        // A shell reports 128 and the signal.
        let obeyed = [ProcessExit::Code(0), ProcessExit::Signal(SIGTERM), ProcessExit::Code(128 + SIGTERM)].contains(&exit);
        let when = if stopped == Some(ProgramStop::LoadOver) { "at the end of the load" } else { "when the run was stopped" };
        let (failed, sentence) = match stopped {
            None => (exit != ProcessExit::Code(0), format!("ended by itself: {how}")),
            Some(ProgramStop::LoadOver) if must_exit => (true, format!("had to exit by itself, and still ran {when}: {how}")),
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
        format!("{} {}", self.name, self.exit.as_ref().map_or("has no recorded exit", |exit| &exit.sentence))
    }

    /// `3 × lost update, 1 × watch gap`.
    pub(crate) fn warnings_in_words(&self) -> String {
        self.warnings.iter().map(|group| format!("{} × {}", count(group.count), group.kind.replace('_', " "))).join(", ")
    }

    /// Why the run cannot pass, if it must be free of warnings and they were not checked.
    pub(crate) fn missing_evidence(&self) -> Option<String> {
        self.warnings_unchecked.as_ref().filter(|_| self.fails_on_warnings).map(|reason| format!("warnings were not checked: {reason}"))
    }

    /// Why it fails the run, if it does.
    pub(crate) fn failures(&self) -> Vec<String> {
        let exit = self.exit.iter().filter(|exit| exit.failed).map(|_| self.exit_in_words());
        let is_unsafe = self.fails_on_warnings && !self.warnings.is_empty();
        exit.chain(is_unsafe.then(|| format!("unsafe requests: {}", self.warnings_in_words()))).collect()
    }
}

/// Gathers a [`ProgramResult`] from the events of a run.
pub(crate) struct ProgramRecord {
    info: ProgramInfo,
    conduct: Conduct,
    has_requests: bool,
    exit: Option<(ProcessExit, Option<ProgramStop>)>,
    unrecorded: BTreeMap<String, u64>,
}

impl ProgramRecord {
    pub(crate) fn new(info: ProgramInfo) -> Self {
        Self { info, conduct: Conduct::default(), has_requests: false, exit: None, unrecorded: BTreeMap::new() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        self.conduct.observe(event);
        let Event::Program(event) = event else { return };
        match &event.change {
            ProgramChange::Worker { .. } => self.has_requests = true,
            ProgramChange::Exited { exit, stopped } => self.exit = Some((*exit, *stopped)),
            ProgramChange::Unrecorded { method, requests } => drop(self.unrecorded.insert(method.clone(), *requests)),
            ProgramChange::Started { .. } | ProgramChange::WatchStream { .. } => {}
        }
    }

    /// `is_whole`: whether the record has no flaw.
    pub(crate) fn finish(
        self,
        findings: &[Finding],
        known: &[WaiverResult],
        faults: &[FaultWindow],
        terms: ProgramTerms,
        is_whole: bool,
    ) -> ProgramResult {
        let least = if is_whole && self.has_requests { Verdict::Pass } else { Verdict::Unknown };
        let counted = |finding: &Finding| match finding.verdict {
            Verdict::Violation if is_waived(known, finding) => least,
            verdict => verdict.max(least),
        };
        let verdict = |of_shop: bool| findings.iter().filter(|finding| is_of_shop(&finding.name) == of_shop).map(counted).max();
        let unchecked = self.conduct.unchecked().map(|reason| reason.to_string());
        ProgramResult {
            name: self.info.name,
            etcd: verdict(false).unwrap_or(Verdict::Unknown),
            shop: verdict(true),
            exit: self.exit.map(|(exit, stopped)| ProgramExit::new(exit, stopped, terms.must_exit)),
            warnings: self.conduct.finish(faults),
            warnings_unchecked: unchecked.or_else(|| (!is_whole).then(|| "the record is incomplete".to_owned())),
            fails_on_warnings: terms.fails_on_warnings,
            unrecorded: self.unrecorded,
            hashes_values: self.info.hashes_values,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_fails_the_run_unless_it_is_a_success_or_obeys_sigterm() {
        let fails = |exit, stopped, must_exit| ProgramExit::new(exit, stopped, must_exit).failed;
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
