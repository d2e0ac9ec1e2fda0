//! The judge: processes the events of a run one by one, live or from the files, and passes every check what it needs.

mod batch;
mod call_ids;
mod check_group;
mod consequences;
mod groups;
mod pool;
mod replay;

use std::path::Path;
use std::sync::Arc;

use self::batch::{Events, Implied};
use self::check_group::CheckGroup;
use self::consequences::Consequences;
use self::groups::Groups;
use self::replay::ReplayState;
use crate::core::check::{Check, CheckInfo, End, FaultWindow};
use crate::core::key_space::Versions;
use crate::core::verdict::{Finding, Verdict};
use ticketcd_history::Revision;
use ticketcd_history::event::Event;
use ticketcd_history::integrity::RecordFlaw;
use ticketcd_history::run_info::RunInfo;

pub struct Judge {
    info: RunInfo,
    checks: Vec<&'static CheckInfo>,
    dispatch: Dispatch,
    replay: ReplayState,
}

/// Where the checks run.
enum Dispatch {
    /// On this thread, immediately: their findings are available at any time. The list is empty between two events.
    Here(Box<CheckGroup>, Vec<Implied>),
    /// On a thread pool, with a delay.
    Apart(Groups),
}

/// The result of judging a run.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// One finding for each check, the root causes first.
    pub findings: Vec<Finding>,
    /// The checks that were not possible, because others used the cluster too.
    pub left_out: Vec<&'static CheckInfo>,
    /// A violation dominates unknown, unknown dominates pass. Without any finding: unknown.
    pub verdict: Verdict,
    pub events: u64,
    pub revisions: u64,
    /// Revisions that no collector delivered.
    pub missing_revisions: u64,
    /// The last revision before which none is missing; 0 if there is none.
    pub last_revision: Revision,
    /// Whether the record has its last event.
    pub complete: bool,
    /// Flaws of the record's calls and, unless it was judged live, of its files.
    pub flaws: Vec<RecordFlaw>,
    /// The faults, with when they were in force.
    pub faults: Vec<FaultWindow>,
}

impl Judge {
    /// A judge of a run that runs these checks on this thread.
    pub fn new(info: &RunInfo, checks: Vec<Box<dyn Check>>) -> Self {
        Self::with(info, checks, |checks| Dispatch::Here(Box::new(CheckGroup::new(checks)), Vec::new()))
    }

    /// A judge that runs its checks in parallel: faster, with the same verdicts. It cannot report a violation before
    /// the end.
    pub fn in_parallel(info: &RunInfo, checks: Vec<Box<dyn Check>>) -> Self {
        Self::with(info, checks, |checks| Dispatch::Apart(Groups::new(checks)))
    }

    fn with(info: &RunInfo, checks: Vec<Box<dyn Check>>, dispatch: fn(Vec<Box<dyn Check>>) -> Dispatch) -> Self {
        let infos: Vec<_> = checks.iter().map(|check| check.info()).collect();
        let view = infos.iter().find_map(|check| check.view).map(|make| make(info));
        Self { info: info.clone(), checks: infos, dispatch: dispatch(checks), replay: ReplayState::new(view) }
    }

    /// Processes the next event of the record.
    pub fn observe(&mut self, event: &Event) {
        match &mut self.dispatch {
            Dispatch::Here(group, implied) => {
                self.replay.follow(Events::Alone(event), implied);
                group.take(Events::Alone(event), implied);
                implied.clear();
            }
            Dispatch::Apart(_) => self.take(&Arc::new(vec![event.clone()])),
        }
    }

    /// Processes the next events of the record. They are shared with the checks that keep them.
    pub fn take(&mut self, events: &Arc<Vec<Event>>) {
        match &mut self.dispatch {
            Dispatch::Here(..) => events.iter().for_each(|event| self.observe(event)),
            Dispatch::Apart(groups) => groups.take(events, |implied| self.replay.follow(Events::Shared(events), implied)),
        }
    }

    /// The first violation so far, in a sentence after the name of its check: polled during the load.
    pub fn violation(&self) -> Option<String> {
        let has_all_calls = || self.replay.call_ids.flaw().is_none() && self.replay.lost_drivers.is_empty();
        match &self.dispatch {
            Dispatch::Here(group, _) => group.checks.alarm().filter(|_| has_all_calls()),
            Dispatch::Apart(_) => None,
        }
    }

    /// Gives the verdict on a record whose files are intact. Checks of the members' logs read them from the run directory, if
    /// there is one.
    pub fn finish(self, directory: Option<&Path>) -> Judgement {
        self.finish_flawed(directory, Vec::new())
    }

    /// Gives the verdict on a record with these flaws: it is never a pass, and findings based on a file that was changed are
    /// not evidence.
    pub fn finish_flawed(mut self, directory: Option<&Path>, mut flaws: Vec<RecordFlaw>) -> Judgement {
        flaws.extend(self.replay.call_ids.flaw());
        flaws.append(&mut self.replay.lost_drivers);
        let no_events = Arc::default();
        match &mut self.dispatch {
            Dispatch::Here(group, implied) => {
                self.replay.end(implied);
                group.take(Events::Shared(&no_events), implied);
            }
            Dispatch::Apart(groups) => groups.take(&no_events, |implied| self.replay.end(implied)),
        }

        let ReplayState { log, faults, triggers, complete, audited, audited_members, was_used_after_audit, events, .. } = self.replay;
        let is_history_whole = flaws.iter().all(|flaw| matches!(flaw, RecordFlaw::FileChanged { .. } | RecordFlaw::FileMissing { .. }));
        let everyone = audited_members.count_ones() as usize == self.info.members.len();
        let log = log.summary();
        let end = End {
            info: &self.info,
            directory,
            faults: &faults,
            log: &log,
            audited,
            audited_last: everyone && !was_used_after_audit,
            complete: complete && is_history_whole,
            // Each group of checks has its own key space.
            versions: &Versions::default(),
        };
        let mut findings = match self.dispatch {
            Dispatch::Here(group, _) => group.finish(&end),
            Dispatch::Apart(groups) => groups.finish(&end),
        };
        findings.sort_by_key(|finding| self.checks.iter().position(|info| info.name == finding.name));
        let consequences = Consequences { checks: &self.checks, end: &end, flaws: &flaws };
        let left_out = if self.info.is_shared() { consequences.restrict(&mut findings) } else { Vec::new() };
        if self.info.program.is_some() {
            consequences.allow_for_bypass(&mut findings);
        }
        consequences.mark(&mut findings);
        triggers.attribute(&mut findings, &self.info);
        let verdict = findings.iter().map(|finding| finding.verdict).max().unwrap_or(Verdict::Unknown);
        Judgement {
            verdict: if flaws.is_empty() { verdict } else { verdict.max(Verdict::Unknown) },
            findings,
            left_out,
            events,
            revisions: log.revisions,
            missing_revisions: log.missing,
            last_revision: log.unbroken_until,
            complete: end.complete,
            flaws,
            faults,
        }
    }
}

#[cfg(test)]
mod call_id_tests;
#[cfg(test)]
mod shared_tests;
#[cfg(test)]
mod store_tests;
#[cfg(test)]
mod tests;
