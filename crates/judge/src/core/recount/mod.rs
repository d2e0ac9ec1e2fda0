//! Judges a layer above etcd, such as the shop, a second time if the log does not explain what the members hold in the end.
//!
//! The log takes each revision from the collector that delivers it first. Once members have diverged, or have taken revisions back, it is
//! stitched together from several histories, and a replay of it reaches states that no member ever had. A member can also lose or regain
//! keys without any revision. Neither is known until the history ends, so it takes two more passes:
//!
//! 1. [`LogReview`] compares the log with the audits, and finds the revision from which it may be stitched.
//! 2. The checks run again. Those with a [view](super::check::CheckInfo::view) treat that revision like a gap, and
//!    [recount](Check::recount) from the audits instead.

mod review;

use std::sync::Arc;

use ticketcd_history::Revision;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;

use self::review::LogReview;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::engine::{Judge, Judgement};
use crate::core::revision_log::LogSummary;
use crate::core::verdict::Finding;

/// Returns a judge that has seen the history again, or `None` if the `first` judgement stands. `checks` must be new ones.
pub(super) fn judge_again<E>(
    info: &RunInfo,
    checks: Vec<Box<dyn Check>>,
    first: &Judgement,
    read: impl Fn(&mut dyn FnMut(&[Event])) -> Result<(), E>,
) -> Result<Option<Judge>, E> {
    let has_view = |finding: &Finding| checks.iter().any(|check| finding.is(check.info()) && check.info().view.is_some());
    let is_etcd_broken = first.findings.iter().any(|finding| !finding.anomalies.is_empty() && !has_view(finding));
    if !is_etcd_broken || !first.findings.iter().any(has_view) {
        return Ok(None);
    }
    let mut review = LogReview::new(info);
    read(&mut |events| events.iter().for_each(|event| review.observe(event)))?;
    let Some(doubt) = review.finish() else { return Ok(None) };
    let recounting = |mut check: Box<dyn Check>| -> Box<dyn Check> {
        if check.info().view.is_none() {
            return check;
        }
        check.recount();
        match doubt.stitched_from {
            Some(from) => Box::new(OnStitchedLog { check, from }),
            None => check,
        }
    };
    let mut judge = Judge::in_parallel(info, checks.into_iter().map(recounting).collect());
    read(&mut |events| judge.observe_batch(&Arc::new(events.to_vec())))?;
    Ok(Some(judge))
}

/// A check for which the log is no evidence from a revision on.
struct OnStitchedLog {
    check: Box<dyn Check>,
    from: Revision,
}

impl Check for OnStitchedLog {
    fn info(&self) -> &'static CheckInfo {
        self.check.info()
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Revision(revision) if revision.revision >= self.from => {
                self.check.observe(&Observation::Revision(&SequencedRevision { after_hole: true, ..**revision }));
            }
            _ => self.check.observe(observation),
        }
    }

    fn applies(&self) -> bool {
        self.check.applies()
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        self.check.observes(kind)
    }

    fn replays(&self) -> bool {
        self.check.replays()
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let log = LogSummary { diverged_from: Some(self.from), ..*end.log };
        self.check.finish(&End { log: &log, ..*end })
    }
}
