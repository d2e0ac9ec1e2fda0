//! Rollbacks: the whole cluster went back to an earlier revision, as after a restore from a backup or `--force-new-cluster`.
//!
//! The checks report the symptoms, and one of them misleads: a member delivers a revision before the rollback, another member delivers the
//! revision of the same number after it, and the two seem to disagree. This module finds the cause and counts the loss. It changes no verdict.
//!
//! A write is lost if a write that was sent after its response got the same revision or a lower one. Members that have diverged show that
//! too, so more must hold: every member that acknowledged a lost write was down or went back before it acknowledged another one, the
//! revisions continued from the lower one, and the final audit found no difference between the members.
//!
//! A restore with `--bump-revision` does not lower the revision, so it is not recognised, and the verdict reports only the symptoms.

use std::collections::{BTreeMap, BinaryHeap};

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::call::{CallId, CallOutcome, Return};
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};
use ticketcd_judge::core::verdict::{Anomaly, Finding};
use ticketcd_judge::etcd::divergence;
use ticketcd_judge::etcd::{real_time, replicas};

use crate::deciding::decide::{Ruling, violations};
use crate::deciding::result::{RunVerdict, groups};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::statement::Statement;
use crate::measuring::rollback::Rollback;
use crate::measuring::windows::SECOND;

/// The resolution in which delivered revisions are remembered. No cluster restarts within it.
const SLOT: Nanos = SECOND / 100;

/// An acknowledged write. Writes are ordered by revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    revision: Revision,
    sent: Nanos,
    done: Nanos,
    member: MemberIndex,
}

/// One rollback.
struct Episode {
    /// The first write after it.
    first: Write,
    from: Revision,
    to: Revision,
    lost: Vec<Write>,
}

/// A rollback that was found, with the findings and the reasons reworded to report it.
pub(crate) struct Explanation {
    pub(crate) rollback: Rollback,
    pub(crate) checks: Vec<Finding>,
    pub(crate) ruling: Ruling,
}

/// What a run shows of the cluster's revision over time.
#[derive(Default)]
pub(crate) struct Revisions {
    /// Behind a gateway, consecutive responses may come from different members.
    has_gateway: bool,
    /// When each write without a response yet was sent, and to which member.
    open: FxHashMap<CallId, (Nanos, MemberIndex)>,
    writes: Vec<Write>,
    without_response: u64,
    /// The highest revision that a watch delivered or a member reported, by slot.
    seen: BTreeMap<Nanos, Revision>,
    last_reported: BTreeMap<MemberIndex, Revision>,
    /// When a member did not respond, or reported a lower revision than before: then with that revision.
    interruptions: Vec<(Nanos, MemberIndex, Option<Revision>)>,
}

impl Revisions {
    pub(crate) fn new(info: &RunInfo) -> Self {
        Self { has_gateway: info.testbed.gateway.is_some(), ..Self::default() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke(invoke) if invoke.request.may_write() => drop(self.open.insert(invoke.id, (invoke.sent, invoke.member))),
            Event::Return(Return { id, done, outcome, .. }) => match (self.open.remove(id), outcome) {
                (Some((sent, member)), CallOutcome::Ok(response)) if response.wrote() => {
                    self.writes.push(Write { revision: response.revision, sent, done: *done, member });
                }
                (Some(_), CallOutcome::Unknown { .. }) => self.without_response += 1,
                _ => {}
            },
            Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(events), .. }) => {
                self.see(*at, events.last().map_or(0, |event| event.kv.mod_revision));
            }
            Event::Sample(MemberSample { member, at, status: None, .. }) => self.interruptions.push((*at, *member, None)),
            Event::Sample(MemberSample { member, at, status: Some(status), .. }) => {
                self.see(*at, status.revision);
                let has_dropped = self.last_reported.insert(*member, status.revision).is_some_and(|last| status.revision < last);
                if has_dropped && !self.has_gateway {
                    self.interruptions.push((*at, *member, Some(status.revision)));
                }
            }
            _ => {}
        }
    }

    fn see(&mut self, at: Nanos, revision: Revision) {
        let highest = self.seen.entry(at / SLOT).or_default();
        *highest = revision.max(*highest);
    }

    /// Whether the checks found the symptoms of a rollback. Only then is it worth keeping every write in memory to look for one.
    pub(crate) fn may_explain(facts: RunFacts<'_>) -> bool {
        let went_back = groups(facts.checks).any(|(_, group)| group.is(&real_time::WRITE_WENT_BACK));
        let replicas = facts.finding(&replicas::CHECK);
        let members_differ = replicas.is_some_and(|finding| finding.anomalies.iter().any(|group| !group.is(&replicas::LOST_AFTER_RESTART)));
        went_back && !members_differ
    }

    /// Looks for a rollback in a run whose verdict is decided. If the rollback caused a violation, it leads the reasons.
    pub(crate) fn explain(mut self, facts: RunFacts<'_>, members: usize, ruling: &Ruling) -> Option<Explanation> {
        let replicas = facts.finding(&replicas::CHECK);
        let is_audited = replicas.is_none_or(|finding| finding.count(&replicas::MEMBERS_HEALED) == Some(members as u64));
        let episodes = self.episodes();
        let first = episodes.first()?;
        let has_other_writers = self.has_other_writers(first);
        if !episodes.iter().all(|episode| self.is_of_whole_cluster(episode) && (has_other_writers || self.was_written_again(episode))) {
            return None;
        }
        let mut rollback = Rollback {
            from_revision: first.from,
            to_revision: first.to,
            at_seconds: seconds(first.first.done),
            times: episodes.len() as u64,
            lost_writes: episodes.iter().map(|episode| episode.lost.len() as u64).sum(),
            is_lower_bound: has_other_writers,
            is_root_cause: false,
        };
        let mut checks = facts.checks.to_vec();
        let disagreements = checks.iter_mut().find(|finding| finding.name == divergence::CHECK.name && !finding.anomalies.is_empty());
        let is_explained = match disagreements {
            Some(finding) if is_audited && explains_all(&episodes, finding) => {
                divergence::restate_as_rewritten(finding, &rollback.sentence());
                true
            }
            other => other.is_none(),
        };
        let mut ruling = ruling.clone();
        if ruling.verdict == RunVerdict::Violation {
            rollback.is_root_cause = is_explained;
            let explained = RunFacts { checks: &checks, rollback: Some(&rollback), ..facts };
            let reasons = violations(explained);
            ruling.reasons = reasons.iter().map(ToString::to_string).collect();
            ruling.subjects = reasons.iter().map(Statement::about).collect();
        }
        Some(Explanation { rollback, checks, ruling })
    }

    /// Replays the writes in the order in which they were sent: each one takes back the acknowledged writes at or above its revision.
    fn episodes(&mut self) -> Vec<Episode> {
        self.writes.sort_unstable_by_key(|write| write.done);
        self.interruptions.sort_unstable();
        let mut acknowledged = self.writes.iter().copied().peekable();
        let mut kept = BinaryHeap::<Write>::new();
        let mut episodes: Vec<Episode> = Vec::new();
        for write in self.writes.iter().copied().sorted_unstable_by_key(|write| write.sent) {
            kept.extend(acknowledged.peeking_take_while(|earlier| earlier.done < write.sent));
            let Some(highest) = kept.peek().copied().filter(|highest| highest.revision >= write.revision) else { continue };
            let mut to = write.revision - 1;
            // Concurrent writes after one rollback may show it step by step.
            if episodes.last().is_none_or(|last| highest.done >= last.first.sent) {
                let since = episodes.last().map_or(0, |last| last.first.done);
                let seen = self.seen.range(since.min(write.sent) / SLOT..=write.sent / SLOT).map(|(_, revision)| *revision);
                episodes.push(Episode { first: write, from: seen.fold(highest.revision, Revision::max), to, lost: Vec::new() });
                // A member serves only after it has caught up, so its status shows the rollback before writes without a response hide it.
                to = self.interruptions_within(highest.done, write.done).filter_map(|(.., reported)| *reported).fold(to, Revision::min);
            }
            let Some(episode) = episodes.last_mut() else { continue };
            episode.to = episode.to.min(to);
            while kept.peek().is_some_and(|highest| highest.revision > to) {
                episode.lost.extend(kept.pop());
            }
        }
        episodes
    }

    fn interruptions_within(&self, from: Nanos, until: Nanos) -> impl Iterator<Item = &(Nanos, MemberIndex, Option<Revision>)> {
        let first = self.interruptions.partition_point(|(at, ..)| *at < from);
        self.interruptions[first..].iter().take_while(move |(at, ..)| *at <= until)
    }

    /// Whether no member carried on with the writes that were lost.
    fn is_of_whole_cluster(&self, episode: &Episode) -> bool {
        let last_lost = episode.lost.iter().map(|write| (write.member, write.done)).into_grouping_map().max();
        let afterwards = &self.writes[self.writes.partition_point(|write| write.done < episode.first.sent)..];
        last_lost.into_iter().all(|(member, lost_at)| {
            let next_write = afterwards.iter().find(|write| write.member == member).map_or(Nanos::MAX, |write| write.done);
            // A poll that fails or shows the drop may be recorded a little after the first write.
            let mut interruptions = self.interruptions_within(lost_at, next_write.saturating_add(SECOND / 2));
            interruptions.any(|(_, interrupted, _)| *interrupted == member)
        })
    }

    /// Whether the cluster made the lost revisions again, as far as it came. If it jumped over them, some member still had them.
    fn was_written_again(&self, episode: &Episode) -> bool {
        let afterwards = self.writes.iter().filter(|write| write.done >= episode.first.sent).map(|write| write.revision);
        let reached = afterwards.clone().max().unwrap_or(episode.to).min(episode.from);
        afterwards.filter(|revision| *revision <= episode.from).count() as u64 + self.without_response >= reached.abs_diff(episode.to)
    }

    /// Whether there were more revisions before a rollback than the recorded writes can have made.
    fn has_other_writers(&self, episode: &Episode) -> bool {
        let before = self.writes.iter().take_while(|write| write.done < episode.first.sent);
        let span =
            before.clone().map(|write| write.revision).minmax().into_option().map_or(0, |(lowest, highest)| highest.abs_diff(lowest));
        span >= before.count() as u64 + self.without_response
    }
}

/// Whether every disagreement that is reported is about a revision that a rollback took back, and came after the writes that were lost.
fn explains_all(episodes: &[Episode], disagreements: &Finding) -> bool {
    let is_explained = |anomaly: &Anomaly| {
        episodes.iter().any(|episode| {
            let lost_at = episode.lost.iter().map(|write| write.done).max().map(seconds);
            anomaly.revision.is_some_and(|revision| episode.to < revision && revision <= episode.from) && anomaly.at_seconds > lost_at
        })
    };
    disagreements.anomalies.iter().flat_map(|group| [&group.first, &group.worst, &group.last]).all(is_explained)
}

#[cfg(test)]
mod tests;
