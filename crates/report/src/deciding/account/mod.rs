//! The account of a run: each fault, objective and amount of load that was requested ends as tested, skipped or not tested.
//!
//! The checks say whether etcd was right. This is the one place that says whether the test took place. A request that was not tested
//! always carries a verdict other than a pass, unless the user interrupted the run, which has an exit code of its own.

mod faults;
#[cfg(test)]
mod tests;

use ticketcd_base::settings::fate::Demand;
use ticketcd_history::Nanos;
use ticketcd_history::event::{LoadStopped, Phase};
use ticketcd_history::run_info::RequestKind;
use ticketcd_judge::core::verdict::Verdict;

use crate::deciding::long_run::listed_faults;
use crate::deciding::objective_result::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::requested::{RequestStatus, Requested};
use crate::deciding::result::{RunVerdict, TicketsResult};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::statement::notes::Note;
use crate::deciding::statement::requests::{Gap, Subject};
use crate::deciding::terms::Amounts;
use crate::deciding::waivers::{cut_short_by, is_waived};
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::windows::FaultResult;

/// A load may be this much shorter than its duration, because its last operation can be due a little before the end.
const DURATION_TOLERANCE: f64 = 0.02;

/// One request, and what became of it.
pub(crate) struct Entry<'run> {
    pub(crate) subject: Subject<'run>,
    pub(crate) outcome: Outcome<'run>,
}

pub(crate) enum Outcome<'run> {
    Tested,
    /// A flag or the scenario allows this gap.
    Skipped(Gap<'run>),
    /// The gap, and the verdict that it leads to.
    NotTested(Gap<'run>, RunVerdict),
    /// Ctrl-C came first. The verdict covers what was recorded, and the exit code says that the run was interrupted.
    Interrupted(Gap<'run>),
}

impl Entry<'_> {
    pub(crate) fn gap(&self) -> Option<&Gap<'_>> {
        match &self.outcome {
            Outcome::Tested => None,
            Outcome::Skipped(gap) | Outcome::NotTested(gap, _) | Outcome::Interrupted(gap) => Some(gap),
        }
    }

    pub(crate) fn verdict(&self) -> Option<RunVerdict> {
        if let Outcome::NotTested(_, verdict) = self.outcome { Some(verdict) } else { None }
    }

    /// Whether the gap only shows that the run broke off, which other reasons for the verdict explain better.
    pub(crate) fn is_symptom(&self) -> bool {
        match (&self.subject, self.gap()) {
            (Subject::Fault(_, fault), Some(_)) => fault.from.is_none() && !fault.not_injected && !fault.not_reached,
            (_, gap) => matches!(gap, Some(Gap::NeverBegan | Gap::HistoryEnds)),
        }
    }

    fn to_result(&self) -> Requested {
        Requested {
            kind: match self.subject {
                Subject::Fault(..) | Subject::RandomFaults => RequestKind::Fault,
                Subject::Objective(_) | Subject::Capacity => RequestKind::Objective,
                Subject::Load(_) => RequestKind::Load,
            },
            name: self.subject.to_string(),
            status: match self.outcome {
                Outcome::Tested => RequestStatus::Tested,
                Outcome::Skipped(_) => RequestStatus::Skipped,
                Outcome::NotTested(..) | Outcome::Interrupted(_) => RequestStatus::NotTested,
            },
            reason: self.gap().map(Gap::to_string),
        }
    }
}

/// Everything that the run was asked to test, except the parts that were skipped before it began. Those are in `run.json`.
pub(crate) fn entries<'run>(facts: RunFacts<'run>, statistics: &'run Statistics, amounts: Amounts) -> Vec<Entry<'run>> {
    let mut entries = vec![Entry { subject: Subject::Load(amounts), outcome: load(facts, statistics, amounts) }];
    entries.extend(facts.objectives.iter().map(objective));
    entries.extend(facts.capacity.map(|capacity| Entry {
        subject: Subject::Capacity,
        outcome: match capacity.mostly_unsold() {
            Some(step) => Outcome::NotTested(Gap::MostlyUnsold(step), RunVerdict::Unknown),
            None => Outcome::Tested,
        },
    }));
    let faults = faults::entries(statistics, amounts, cut_short_by(facts.known));
    match program_ended(facts, statistics) {
        Some(ended) => entries.extend(faults.into_iter().map(|fault| faults::unless_program_left(fault, ended))),
        None => entries.extend(faults),
    }
    entries
}

/// When the user's program ended the load by exiting, if it did.
fn program_ended(facts: RunFacts<'_>, statistics: &Statistics) -> Option<Nanos> {
    let program = facts.program.filter(|_| statistics.model == Some(LoadModel::Program) && !statistics.interrupted)?;
    let was_stopped = program.exit.as_ref()?.stopped || program.instances.iter().any(|instance| instance.exit.stopped);
    statistics.timeline.began(Phase::LoadOver).filter(|_| !was_stopped)
}

/// The account, in the form that a result needs.
pub(crate) struct Account {
    pub(crate) requested: Vec<Requested>,
    /// Whether the load ended before its duration or its total.
    pub(crate) stopped_early: bool,
    /// What ended the load, if the user planned that.
    pub(crate) planned_end: Option<Note<'static>>,
    /// The index of each fault that was injected but not tested, with the reason.
    untested_faults: Vec<(usize, String)>,
}

impl Account {
    /// Adds to each untested fault the reason why it was not tested.
    pub(crate) fn mark_untested(&self, mut faults: Vec<FaultResult>) -> Vec<FaultResult> {
        for (index, reason) in &self.untested_faults {
            faults[*index].untested = Some(reason.clone());
        }
        faults
    }
}

pub(crate) fn settle(facts: RunFacts<'_>, statistics: &Statistics, amounts: Amounts) -> Account {
    let listed_faults = listed_faults(facts.load.seconds, facts.faults.len());
    let mut requested = Vec::new();
    let mut untested_faults = Vec::new();
    let mut stopped_early = false;
    for entry in entries(facts, statistics, amounts) {
        match (&entry.subject, entry.gap()) {
            (Subject::Load(_), Some(gap)) => stopped_early = !matches!(gap, Gap::NeverBegan | Gap::HistoryEnds | Gap::NotSoldOut { .. }),
            (Subject::Fault(number, fault), Some(gap)) if fault.from.is_some() => untested_faults.push((number - 1, gap.to_string())),
            _ => {}
        }
        let is_omitted = matches!(entry.subject, Subject::Fault(number, _) if number > listed_faults);
        if !is_omitted {
            requested.push(entry.to_result());
        }
    }
    Account { requested, stopped_early, planned_end: planned_end(facts, statistics, amounts), untested_faults }
}

/// What ended the load, if that was a condition that the user set, and not its duration.
fn planned_end(facts: RunFacts<'_>, statistics: &Statistics, amounts: Amounts) -> Option<Note<'static>> {
    match load(facts, statistics, amounts) {
        Outcome::Skipped(Gap::StoppedAtFailure) => Some(Note::StoppedAtFailure),
        Outcome::Tested | Outcome::Skipped(Gap::Short { .. }) if amounts.ends_sold_out && facts.tickets.is_some_and(has_sold_out) => {
            Some(Note::SoldOut)
        }
        // A crowd always ends with its last fan.
        Outcome::Tested if statistics.fates.as_ref().is_some_and(|fates| fates.of == Demand::Fans) => None,
        Outcome::Tested => amounts.total.map(u64::from).filter(|total| facts.load.offered == *total).map(Note::TotalReached),
        _ => None,
    }
}

fn objective(objective: &ObjectiveResult) -> Entry<'_> {
    let outcome = match objective.outcome {
        ObjectiveOutcome::Met | ObjectiveOutcome::Missed => Outcome::Tested,
        ObjectiveOutcome::Unknown => Outcome::NotTested(Gap::Undecided(objective), RunVerdict::Unknown),
    };
    Entry { subject: Subject::Objective(objective), outcome }
}

fn load<'run>(facts: RunFacts<'_>, statistics: &'run Statistics, amounts: Amounts) -> Outcome<'run> {
    let share = share_of_load(statistics, amounts);
    let tolerance = if amounts.duration.is_some() { DURATION_TOLERANCE } else { 0.0 };
    let is_short = share.is_some_and(|share| share < 1.0 - tolerance);
    let short = Gap::Short { seconds: facts.load.seconds, operations: facts.load.offered };
    // A load with a total also ends when its time is up, and then nobody has asked for the stop.
    let is_out_of_time = amounts.total.is_some() && !amounts.has_fans;
    let has_violation = facts.checks.iter().any(|finding| finding.verdict == Verdict::Violation);
    // A waived violation excuses a part of the load only if its bug crashed a member or made members differ.
    let has_failed = cut_short_by(facts.known).is_some()
        || facts.checks.iter().any(|finding| finding.verdict == Verdict::Violation && !is_waived(facts.known, finding));
    let is_aborted = amounts.may_abort && facts.objectives.iter().any(|objective| objective.outcome == ObjectiveOutcome::Missed);
    let sale = facts.tickets.filter(|_| amounts.ends_sold_out);
    let unsold = sale.filter(|tickets| !has_sold_out(tickets)).map(|tickets| Gap::NotSoldOut { sold: tickets.sold, stock: tickets.stock });
    let unknown = |gap| Outcome::NotTested(gap, RunVerdict::Unknown);
    match &statistics.stopped {
        Some(LoadStopped::NearQuota { .. }) => unknown(Gap::NearQuota),
        Some(LoadStopped::Shortage(shortage)) => unknown(Gap::Shortage(shortage)),
        // The load counts its sales by the log. After a divergence, it may wait for tickets that the members have already sold.
        Some(LoadStopped::Stalled { .. }) if has_violation && facts.tickets.is_some_and(|tickets| tickets.sold >= tickets.stock) => {
            Outcome::Tested
        }
        Some(LoadStopped::Stalled { .. }) => unknown(Gap::Stalled),
        None if statistics.interrupted && statistics.timeline.load().is_none() => Outcome::Interrupted(Gap::NeverBegan),
        None if statistics.interrupted && (is_short || share.is_none()) => Outcome::Interrupted(Gap::Interrupted),
        None if statistics.timeline.load().is_none() => unknown(Gap::NeverBegan),
        None if !statistics.ended && statistics.timeline.began(Phase::Drain).is_none() => unknown(Gap::HistoryEnds),
        None if !is_short => match unsold {
            // A class buys what it likes, and a failure may have been meant to end the sale.
            Some(unsold) if amounts.may_idle || has_failed || is_aborted => Outcome::Skipped(unsold),
            Some(unsold) => unknown(unsold),
            None => Outcome::Tested,
        },
        None if sale.is_some_and(has_sold_out) => Outcome::Skipped(short),
        None if !is_out_of_time && (has_failed || is_aborted) => Outcome::Skipped(Gap::StoppedAtFailure),
        None => unknown(short),
    }
}

/// Whether the last ticket was sold. A cancellation that was still in flight may have returned a few since.
fn has_sold_out(tickets: &TicketsResult) -> bool {
    tickets.sold >= tickets.stock || tickets.types > 0 && tickets.types_sold_out >= tickets.types
}

/// How much of the requested load ran, from 0 to 1 or a little more. `None` if no amount was requested, or if its end was not recorded.
pub(crate) fn share_of_load(statistics: &Statistics, amounts: Amounts) -> Option<f64> {
    // A user's program decides for itself when it is done.
    if statistics.model == Some(LoadModel::Program) || statistics.timeline.began(Phase::LoadOver).is_none() {
        return None;
    }
    let load = statistics.load();
    let of_total = amounts.total.map(|total| load.offered as f64 / f64::from(total));
    of_total.or_else(|| Some(load.seconds / amounts.duration?.as_secs_f64()))
}
