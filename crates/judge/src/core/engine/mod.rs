//! The engine. It processes the events of a run in order, live or from the files, and gives every check the observations that it needs.

mod batch;
mod call_ids;
mod check_group;
mod consequences;
mod follow_on;
mod groups;
mod lead_up;
mod log_reader;
mod pool;
mod replay;

use std::path::Path;
use std::sync::Arc;

use self::batch::{Events, Implied};
use self::check_group::CheckGroup;
use self::consequences::Consequences;
use self::groups::Groups;
use self::lead_up::LeadUps;
pub(crate) use self::log_reader::{LogReader, ViewedRevision};
use self::replay::ReplayState;
use crate::core::check::{Basis, Check, CheckInfo, End, FaultWindow};
use crate::core::key_space::Versions;
use crate::core::recorded_restore::RecordedRestore;
use crate::core::verdict::{AnomalyGroup, Finding, TicketSales, Verdict};
use ticketcd_history::Revision;
use ticketcd_history::event::Event;
use ticketcd_history::integrity::RecordFlaw;
use ticketcd_history::run_info::RunInfo;

/// Runs a list of checks over a history. Pass it the events in order, then call [`Judge::finish`].
pub struct Judge {
    info: RunInfo,
    checks: Vec<&'static CheckInfo>,
    dispatch: Dispatch,
    replay: ReplayState,
}

/// Where the checks run.
enum Dispatch {
    /// On the caller's thread, so that violations can be reported at any time. The list is a buffer that is reused for each event.
    Inline(Box<CheckGroup>, Vec<Implied>),
    /// On a thread pool, with a delay.
    Parallel(Groups),
}

/// The result of judging a run.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// One finding for each check, the root causes first.
    pub findings: Vec<Finding>,
    /// The checks that were not possible because the cluster is shared.
    pub left_out: Vec<&'static CheckInfo>,
    /// A violation dominates unknown, unknown dominates pass. Without any finding: unknown.
    pub verdict: Verdict,
    pub events: u64,
    pub revisions: u64,
    /// Revisions that no collector delivered.
    pub missing_revisions: u64,
    /// The revision up to which the log has no gap, or 0 if there is no such revision.
    pub last_revision: Revision,
    /// Whether the record has its last event.
    pub complete: bool,
    /// Flaws of the record's calls and, unless it was judged live, of its files.
    pub flaws: Vec<RecordFlaw>,
    /// The faults, with when they were in force.
    pub faults: Vec<FaultWindow>,
}

impl Judge {
    /// Creates a judge that runs these checks on the caller's thread.
    pub fn new(info: &RunInfo, checks: Vec<Box<dyn Check>>) -> Self {
        Self::with_dispatch(info, checks, |checks| Dispatch::Inline(Box::new(CheckGroup::new(checks)), Vec::new()))
    }

    /// Creates a judge that runs these checks on a thread pool. It is faster and reaches the same verdicts, but [`Judge::violation`]
    /// reports nothing.
    pub fn in_parallel(info: &RunInfo, checks: Vec<Box<dyn Check>>) -> Self {
        Self::with_dispatch(info, checks, |checks| Dispatch::Parallel(Groups::new(checks)))
    }

    fn with_dispatch(info: &RunInfo, checks: Vec<Box<dyn Check>>, dispatch: fn(Vec<Box<dyn Check>>) -> Dispatch) -> Self {
        let infos: Vec<_> = checks.iter().map(|check| check.info()).collect();
        let view = infos.iter().find_map(|check| check.view).map(|make| make(info));
        Self { info: info.clone(), checks: infos, dispatch: dispatch(checks), replay: ReplayState::new(view) }
    }

    /// Processes the next event of the history.
    pub fn observe(&mut self, event: &Event) {
        match &mut self.dispatch {
            Dispatch::Inline(group, implied) => {
                self.replay.process(Events::Single(event), implied);
                group.observe_batch(Events::Single(event), implied);
                implied.clear();
            }
            Dispatch::Parallel(_) => self.observe_batch(&Arc::new(vec![event.clone()])),
        }
    }

    /// Processes the next events of the history. A parallel judge shares the batch with its threads instead of copying it.
    pub fn observe_batch(&mut self, events: &Arc<Vec<Event>>) {
        match &mut self.dispatch {
            Dispatch::Inline(..) => events.iter().for_each(|event| self.observe(event)),
            Dispatch::Parallel(groups) => groups.broadcast(events, |implied| self.replay.process(Events::Shared(events), implied)),
        }
    }

    /// The first violation so far, as `check: explanation`. A run polls this during the load. It is `None` while calls are missing from the
    /// history, because those could explain an anomaly.
    pub fn violation(&self) -> Option<String> {
        let Dispatch::Inline(group, _) = &self.dispatch else { return None };
        let alarm = group.checks.alarm()?;
        let has_all_calls = self.replay.call_ids.flaw().is_none() && self.replay.lost_drivers.is_empty();
        if has_all_calls { Some(alarm) } else { None }
    }

    /// What has been sold so far, if one of the checks counts it. A parallel judge reports nothing.
    pub fn sales(&self) -> Option<TicketSales> {
        match &self.dispatch {
            Dispatch::Inline(group, _) => group.checks.sales(),
            Dispatch::Parallel(_) => None,
        }
    }

    /// Returns the verdict on a history whose files are intact. If `directory` is given, the members' logs in it are checked too.
    pub fn finish(self, directory: Option<&Path>) -> Judgement {
        self.finish_flawed(directory, Vec::new())
    }

    /// Returns the verdict on a run whose files have these `flaws`. A flawed run never passes, and findings that are based on a changed
    /// file do not count as violations.
    pub fn finish_flawed(self, directory: Option<&Path>, flaws: Vec<RecordFlaw>) -> Judgement {
        self.finish_timeline(directory, flaws, None)
    }

    /// As [`Judge::finish_flawed`], for a history that may end at a restore.
    pub(super) fn finish_timeline(
        mut self,
        directory: Option<&Path>,
        mut flaws: Vec<RecordFlaw>,
        restore: Option<RecordedRestore>,
    ) -> Judgement {
        flaws.extend(self.replay.call_ids.flaw());
        flaws.append(&mut self.replay.lost_drivers);
        // The end of the history implies facts of its own, such as the calls that never returned.
        let no_events = Arc::default();
        match &mut self.dispatch {
            Dispatch::Inline(group, implied) => {
                self.replay.finish(implied);
                group.observe_batch(Events::Shared(&no_events), implied);
            }
            Dispatch::Parallel(groups) => groups.broadcast(&no_events, |implied| self.replay.finish(implied)),
        }

        let ReplayState { log, faults, triggers, complete, audited, audited_members, was_used_after_audit, events, .. } = self.replay;
        let is_history_whole = flaws.iter().all(|flaw| matches!(flaw, RecordFlaw::FileChanged { .. } | RecordFlaw::FileMissing { .. }));
        let all_members_audited = audited_members.count_ones() as usize == self.info.members.len();
        let log = log.summary();
        let end = End {
            info: &self.info,
            directory,
            faults: &faults,
            log: &log,
            audited,
            audited_last: all_members_audited && !was_used_after_audit,
            complete: complete && is_history_whole,
            restore,
            // Each group of checks replaces this with its own key space.
            versions: &Versions::default(),
        };
        let mut findings = match self.dispatch {
            Dispatch::Inline(group, _) => group.finish(&end),
            Dispatch::Parallel(groups) => groups.finish(&end),
        };
        // Restore the order of the checks, then work out which anomalies are only consequences of something else.
        findings.sort_by_key(|finding| self.checks.iter().position(|info| info.name == finding.name));
        let consequences = Consequences { checks: &self.checks, end: &end, flaws: &flaws };
        let left_out = if self.info.is_shared() { consequences.allow_for_other_clients(&mut findings) } else { Vec::new() };
        if !self.info.sources().has_every_request {
            consequences.allow_for_unrecorded_requests(&mut findings);
        }
        consequences.assign_causes(&mut findings, &triggers);
        // The times in a log of another machine are not comparable with ours.
        if self.info.testbed.members_on_this_host {
            let mut lead_ups = LeadUps::new(&end);
            // An audit finds a difference long after its cause.
            let is_of_audit = |name: &str| self.checks.iter().any(|info| info.name == name && info.basis == Basis::Audits);
            let groups = findings.iter_mut().filter(|finding| !is_of_audit(&finding.name)).flat_map(|finding| &mut finding.anomalies);
            groups.flat_map(AnomalyGroup::shown_mut).for_each(|anomaly| lead_ups.add_to(anomaly));
        }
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
mod tests;
