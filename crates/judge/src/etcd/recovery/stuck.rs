//! Finds a member that is running and stays dead, while the others form a healthy quorum.
//!
//! etcd promises no deadline, so a slow machine must never look like this. The others share the member's machine, and show by their prompt
//! responses that it works. The time counts only while no fault is in force, and is judged only when the run has given up waiting, which
//! it does later for a large database.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent, MemberSample, Phase};
use ticketcd_history::fault::NotRecovered;
use ticketcd_history::{MemberIndex, Nanos};

use super::RECOVERY_MAX;
use crate::etcd::availability::PROMPT;

/// Members are sampled several times a second. After this long without any sample, ticketcd itself has stood still.
const SAMPLE_GAP_MAX: Nanos = 5_000_000_000;

#[derive(Default)]
pub(super) struct StuckMembers {
    members: BTreeMap<MemberIndex, Health>,
    in_force: BTreeSet<u32>,
    /// When the last fault or the last gap in the samples ended.
    last_healed: Nanos,
    last_sample: Nanos,
    is_draining: bool,
    /// When a member last took long to respond.
    last_slow_sample: Nanos,
    pub(super) found: BTreeMap<MemberIndex, Stuck>,
}

pub(super) struct Stuck {
    pub(super) how: How,
    pub(super) since: Nanos,
    /// When the run gave up.
    pub(super) until: Nanos,
    /// When its process was started.
    pub(super) started: Nanos,
    /// The highest applied index of any member when the run gave up.
    pub(super) cluster_index: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum How {
    #[default]
    NeverResponded,
    StoppedResponding,
    /// It responds, and stays at this applied index.
    StoppedApplying(u64),
}

#[derive(Default)]
struct Health {
    is_running: bool,
    started: Nanos,
    /// When it was started, last applied an entry, or last had all that the others had.
    last_well: Nanos,
    /// When it last failed to respond, or had no leader.
    last_unwell: Option<Nanos>,
    /// Its last response, as the way in which it is stuck if nothing changes.
    state: How,
}

impl Health {
    fn applied_index(&self) -> Option<u64> {
        if let How::StoppedApplying(index) = self.state { Some(index) } else { None }
    }
}

impl StuckMembers {
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Member(MemberEvent { member, at, change }) => {
                // The drain stops a member that it has given up on.
                if self.is_draining {
                    self.give_up(*at);
                }
                let is_running = matches!(change, MemberChange::Started { .. });
                self.members.insert(*member, Health { is_running, started: *at, last_well: *at, ..Health::default() });
            }
            Event::Sample(sample) => self.sample(sample),
            Event::Fault(fault) => self.fault(fault),
            Event::Phase(began) if began.phase == Phase::Drain => self.is_draining = true,
            Event::Phase(began) if began.phase == Phase::Audit => self.give_up(began.at),
            _ => {}
        }
    }

    fn highest_index(&self) -> u64 {
        self.members.values().filter_map(Health::applied_index).max().unwrap_or(0)
    }

    fn sample(&mut self, sample: &MemberSample) {
        if sample.at.saturating_sub(self.last_sample) > SAMPLE_GAP_MAX {
            self.last_healed = sample.at;
        }
        self.last_sample = self.last_sample.max(sample.at);
        let highest_index = self.highest_index();
        let health = self.members.entry(sample.member).or_default();
        let Some(status) = &sample.status else {
            health.last_unwell = Some(sample.at);
            if health.state != How::NeverResponded {
                health.state = How::StoppedResponding;
            }
            return;
        };
        if health.applied_index() != Some(status.applied_index) || status.applied_index >= highest_index {
            health.last_well = sample.at;
        }
        health.state = How::StoppedApplying(status.applied_index);
        if status.leader_id == 0 {
            health.last_unwell = Some(sample.at);
        }
        if sample.took > PROMPT {
            self.last_slow_sample = sample.at;
        }
    }

    fn fault(&mut self, FaultEvent { fault, at, stage }: &FaultEvent) {
        match stage {
            FaultStage::Injected { .. } => drop(self.in_force.insert(*fault)),
            FaultStage::Assessed(_) | FaultStage::Healed { .. } if self.in_force.remove(fault) => self.last_healed = *at,
            FaultStage::NotRecovered { reason: NotRecovered::Unhealthy { .. }, .. } => self.give_up(*at),
            FaultStage::NotRecovered { reason: NotRecovered::HealingFailed, .. } => drop(self.in_force.insert(*fault)),
            _ => {}
        }
    }

    fn give_up(&mut self, now: Nanos) {
        let is_long_ago = |at: Nanos| now.saturating_sub(at) >= RECOVERY_MAX / 2;
        let is_healthy = |health: &&Health| health.applied_index().is_some() && health.last_unwell.is_none_or(is_long_ago);
        let is_watching = now.saturating_sub(self.last_sample) <= SAMPLE_GAP_MAX;
        if !is_watching || !self.in_force.is_empty() || !is_long_ago(self.last_slow_sample) {
            return;
        }
        let cluster_index = self.highest_index();
        for (member, health) in self.members.iter().filter(|(_, health)| health.is_running) {
            let since = health.last_well.max(self.last_healed);
            let others = self.members.iter().filter(|(other, _)| *other != member).map(|(_, other)| other);
            let has_quorum = others.filter(is_healthy).count() > self.members.len() / 2;
            if has_quorum && now.saturating_sub(since) >= RECOVERY_MAX {
                self.found.entry(*member).or_insert(Stuck { how: health.state, since, until: now, started: health.started, cluster_index });
            }
        }
    }
}
