//! Checks a run in which a step of the scenario restored the cluster to an earlier state.
//!
//! A restore discards revisions, and the cluster then reuses their numbers, so the history cannot be checked as a whole. We split it into
//! *timelines* instead. The first one ends at the restore. The second one has everything that the restore kept, followed by what happened
//! afterwards. Each timeline gets its own [`Judge`], with the same checks as any other run:
//!
//! ```text
//!            snapshot        restore
//! first    ─────●───────────────┤                 ends like a truncated record
//! second   ─────●╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌────────── audit  the lost writes count as rejected, so they must not reappear
//! ```
//!
//! [`Timeline`] rewrites the history into a later timeline, which takes one more pass over the file for each restore.

#[cfg(test)]
mod loss_limit_tests;
mod losses;
#[cfg(test)]
mod tests;
mod timeline;

use std::path::Path;
use std::sync::Arc;

use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, FaultStage};
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, ProcessOperation, RecoveryStep};
use ticketcd_history::integrity::RecordFlaw;
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::{HistoryError, HistoryReader};
use ticketcd_history::restore::RESTORES_MAX;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::RunInfo;

pub use self::losses::{Loss, Losses, LostWrite};
pub use self::timeline::Timeline;
use crate::core::cause::Cause;
use crate::core::check::Check;
use crate::core::engine::{Judge, Judgement};
pub use crate::core::recorded_restore::RecordedRestore;
use crate::core::recount::judge_again;
use crate::core::verdict::{AnomalyGroup, Finding, Verdict};

/// The survivor that these steps of a recovery shut down without having to kill it.
fn stopped_survivor(actions: &[FaultAction]) -> Option<MemberIndex> {
    let [FaultAction::Process(stop), FaultAction::Recovery { member, step: RecoveryStep::ForceNewCluster, .. }, ..] = actions else {
        return None;
    };
    let is_done = stop.result == ActionResult::Succeeded(ActionOutcome::Done);
    let was_stopped_cleanly = stop.member == *member && stop.operation == ProcessOperation::Terminate && is_done;
    if was_stopped_cleanly { Some(*member) } else { None }
}

/// Judges a whole run directory, with or without restores. Pass it the history once, then call [`RunJudge::finish`].
pub struct RunJudge<'run> {
    info: &'run RunInfo,
    make_checks: fn(&RunInfo) -> Vec<Box<dyn Check>>,
    /// The judge of the first timeline.
    first: Judge,
    restores: Vec<RecordedRestore>,
}

impl<'run> RunJudge<'run> {
    pub fn new(info: &'run RunInfo, make_checks: fn(&RunInfo) -> Vec<Box<dyn Check>>) -> Self {
        Self { info, make_checks, first: Judge::in_parallel(info, make_checks(info)), restores: Vec::new() }
    }

    pub fn observe_batch(&mut self, events: &Arc<Vec<Event>>) {
        if self.restores.is_empty() {
            match events.iter().position(|event| event.restore().is_some()) {
                None => return self.first.observe_batch(events),
                Some(restore) => self.first.observe_batch(&Arc::new(events[..restore].to_vec())),
            }
        }
        let room = RESTORES_MAX - self.restores.len();
        self.restores.extend(events.iter().filter_map(RecordedRestore::in_event).take(room));
        // The steps of a recovery are recorded only when it is over, which is in the next timeline.
        for event in events.iter() {
            if let Event::Fault(event) = event
                && let FaultStage::Healed { actions, .. } | FaultStage::NotRecovered { actions, .. } = &event.stage
                && let Some(restore) = self.restores.iter_mut().find(|restore| restore.fault == event.fault)
            {
                restore.stopped_survivor = stopped_survivor(actions);
            }
        }
    }

    /// The restores so far.
    pub fn restores(&self) -> &[RecordedRestore] {
        &self.restores
    }

    /// Returns the verdict on the run in `directory`, whose files have these `flaws`.
    ///
    /// # Errors
    /// When the history cannot be read again. That is needed after a restore, a lost driver, or a violation by etcd.
    pub fn finish(self, directory: &Path, flaws: Vec<RecordFlaw>) -> Result<Judgement, HistoryError> {
        self.finish_with(Some(directory), flaws, |observe| read_again(directory, observe))
    }

    pub(crate) fn finish_with<E>(
        self,
        directory: Option<&Path>,
        flaws: Vec<RecordFlaw>,
        read: impl Fn(&mut dyn FnMut(&[Event])) -> Result<(), E>,
    ) -> Result<Judgement, E> {
        let mut judge = self.first;
        let mut earlier = Vec::new();
        for count in 1..=self.restores.len() {
            earlier.extend(judge.finish_timeline(None, flaws.clone(), Some(self.restores[count - 1])).findings);
            judge = Judge::in_parallel(self.info, (self.make_checks)(self.info));
            let mut timeline = Timeline::after(&self.restores[..count]);
            read(&mut |events| judge.observe_batch(&Arc::new(timeline.rewrite(events))))?;
        }
        let mut judgement = judge.finish_flawed(directory, flaws.clone());
        let read_last_timeline = |observe: &mut dyn FnMut(&[Event])| {
            if self.restores.is_empty() {
                return read(observe);
            }
            let mut timeline = Timeline::after(&self.restores);
            read(&mut |events| observe(&timeline.rewrite(events)))
        };
        if let Some(judge) = judge_again(self.info, (self.make_checks)(self.info), &judgement, read_last_timeline)? {
            judgement = judge.finish_flawed(directory, flaws.clone());
        }
        if judgement.findings.iter().flat_map(|finding| &finding.anomalies).any(is_excused_by_lost_driver) {
            // No request is missing before the loss, so that part is judged by itself, like a truncated record.
            let mut judge = Judge::in_parallel(self.info, (self.make_checks)(self.info));
            let mut is_whole = true;
            read(&mut |events| {
                let before = events.iter().take_while(|event| {
                    is_whole &= !matches!(event, Event::DriverLost(_));
                    is_whole
                });
                judge.observe_batch(&Arc::new(before.cloned().collect()));
            })?;
            for before in judge.finish_flawed(None, flaws).findings {
                keep_proofs(&mut judgement.findings, before);
            }
        }
        for finding in earlier {
            add_earlier_finding(&mut judgement.findings, finding);
        }
        judgement.verdict = judgement.findings.iter().map(|finding| finding.verdict).fold(judgement.verdict, Verdict::max);
        Ok(judgement)
    }
}

/// Passes the history of a run to `observe`, in batches.
///
/// # Errors
/// When the history cannot be read.
pub fn read_again(directory: &Path, observe: &mut dyn FnMut(&[Event])) -> Result<(), HistoryError> {
    ReadAhead::new(HistoryReader::open(&RunDir::new(directory).history())?).try_for_each(|events| events.map(|events| observe(&events)))
}

fn is_excused_by_lost_driver(group: &AnomalyGroup) -> bool {
    matches!(group.cause, Some(Cause::LostDriver { .. }))
}

/// Replaces anomalies that a lost driver could explain with violations of the same kind that the check found before the loss.
fn keep_proofs(findings: &mut [Finding], before: Finding) {
    if before.verdict != Verdict::Violation {
        return;
    }
    let Some(finding) = findings.iter_mut().find(|finding| finding.name == before.name) else { return };
    for proof in before.anomalies.into_iter().filter(|group| group.cause.as_ref().is_none_or(Cause::is_violation)) {
        if let Some(doubtful) = finding.anomalies.iter_mut().find(|group| group.kind == proof.kind && is_excused_by_lost_driver(group)) {
            *doubtful = proof;
            finding.verdict = Verdict::Violation;
            finding.set_grounds(None);
        }
    }
}

/// Adds what a check found in a timeline that a restore ended. Such a timeline has no audit, so its lack of evidence means nothing.
///
/// Both timelines contain what the restore kept. Counts are therefore not added up, and the higher one stands as a lower bound.
fn add_earlier_finding(findings: &mut Vec<Finding>, earlier: Finding) {
    let is_conclusive = earlier.verdict != Verdict::Unknown || earlier.has_internal_error();
    let Some(finding) = findings.iter_mut().find(|finding| finding.name == earlier.name) else {
        if is_conclusive {
            findings.push(earlier);
        }
        return;
    };
    if is_conclusive && earlier.verdict > finding.verdict {
        finding.verdict = earlier.verdict;
        finding.set_grounds(earlier.grounds);
    }
    if is_conclusive {
        for (name, count) in earlier.evidence {
            finding.evidence.entry(name).and_modify(|known| *known = count.max(*known)).or_insert(count);
        }
    }
    for group in earlier.anomalies {
        match finding.anomalies.iter_mut().find(|known| known.kind == group.kind && known.cause == group.cause) {
            Some(known) if known.count < group.count => *known = group,
            Some(_) => {}
            None => finding.anomalies.push(group),
        }
    }
}
