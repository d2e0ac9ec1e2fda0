//! Who led the cluster when, as the members' status reports and the terms in their responses show it.

use std::ops::Range;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent};
use ticketcd_history::fault::{FaultAction, FaultEffect, Leadership, ProcessOperation};
use ticketcd_history::leadership::LeaderTracker;
use ticketcd_history::{MemberIndex, Nanos};

/// A time in which one member led the cluster. Between two periods the cluster had no leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LeaderPeriod {
    /// The leader: `m1`.
    pub member: String,
    /// Its Raft term.
    pub term: u64,
    /// When the period began, in seconds since the measurement window began; negative before that.
    pub from_seconds: f64,
    /// When it ended, on the same clock.
    pub until_seconds: f64,
}

/// A time in which the members reported one leader. It can outlast the leader's ability to lead: the followers of a partitioned
/// leader report it until their election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reign {
    pub leader: Leadership,
    pub from: Nanos,
    /// None while it lasts.
    pub until: Option<Nanos>,
}

/// Gathers the reigns from the event stream.
#[derive(Debug, Default)]
pub struct LeadershipLog {
    tracker: LeaderTracker,
    reigns: Vec<Reign>,
    /// Whether anything but the silence of a minority, or of followers, has put the last leader in doubt since a majority last reported it.
    is_contested: bool,
    /// Whether the last leader failed to respond when it was last asked.
    is_leader_silent: bool,
    /// The faults in force that have paused a member. A follower that is silent for that reason follows nobody.
    pauses: Vec<u32>,
    /// The leaders that the live output has named.
    named_by_faults: Vec<(Nanos, Leadership)>,
    /// The highest term of any response, and when the first response in that term arrived. Responses date an election more
    /// precisely than the status, which is sampled.
    newest_term: (u64, Nanos),
    /// When the cluster was restored. Its terms start again each time.
    restores: Vec<Nanos>,
}

impl LeadershipLog {
    pub(crate) fn observe(&mut self, event: &Event) {
        if let Event::Fault(fault) = event {
            self.note_pause(fault);
        }
        match event {
            Event::Sample(sample) => {
                self.tracker.observe(sample.member, sample.status.as_ref());
                let has_led = self.reigns.last().is_some_and(|reign| reign.leader.member == sample.member);
                if has_led {
                    self.is_leader_silent = sample.status.is_none();
                }
                // A leader whose database is blocked cannot report its status, but it still leads if a majority follows it.
                let is_followed = self.reigns.last().is_some_and(|reign| self.tracker.is_followed_in(reign.leader.term));
                self.is_contested |= self.is_leader_silent && !is_followed;
                self.is_contested |= sample
                    .status
                    .as_ref()
                    .map_or(!self.pauses.is_empty(), |status| status.leader_id == 0 || has_led && status.leader_id != status.member_id);
                // A member that lets the request time out has been silent since it was asked.
                self.update(if sample.status.is_some() { sample.at } else { sample.at.saturating_sub(sample.took) });
            }
            Event::Member(MemberEvent { member, at, change: MemberChange::Exited { .. } }) => {
                self.tracker.observe(*member, None);
                self.is_contested = true;
                self.update(*at);
            }
            Event::Return(Return { outcome: CallOutcome::Ok(response), done, .. }) if response.raft_term > self.newest_term.0 => {
                self.newest_term = (response.raft_term, *done);
            }
            Event::Fault(FaultEvent {
                stage:
                    FaultStage::Injected { leader: Some(leader), .. }
                    | FaultStage::Effect(FaultEffect::LeaderElected(leader) | FaultEffect::LeaderReturned(leader)),
                at,
                ..
            }) => self.named_by_faults.push((*at, *leader)),
            Event::Fault(fault) if event.restore().is_some() => {
                self.tracker.restart();
                self.restores.push(fault.at);
                self.newest_term = (0, 0);
            }
            _ => {}
        }
    }

    fn note_pause(&mut self, FaultEvent { fault, stage, .. }: &FaultEvent) {
        let pauses = |action: &FaultAction| matches!(action, FaultAction::Process(process) if process.operation == ProcessOperation::Pause);
        match stage {
            FaultStage::Injected { actions, .. } if actions.iter().any(pauses) => self.pauses.push(*fault),
            FaultStage::Healed { .. } | FaultStage::NotRecovered { .. } => self.pauses.retain(|paused| paused != fault),
            _ => {}
        }
    }

    fn update(&mut self, at: Nanos) {
        let current = self.tracker.current();
        let was_contested = self.is_contested;
        self.is_contested &= current.is_none();
        self.is_leader_silent &= current.is_none();
        // Followers with a slow disk are late with their status, but still follow a leader that keeps claiming its role.
        if let Some(last) = self.reigns.last_mut().filter(|last| Some(last.leader) == current && !was_contested) {
            last.until = None;
        }
        if current == self.current() {
            return;
        }
        let is_new = |leader: Leadership| self.reigns.last().is_none_or(|last| last.leader.term < leader.term);
        let (term, first_response) = self.newest_term;
        let at = if current.is_some_and(|leader| leader.term == term && is_new(leader)) { at.min(first_response) } else { at };
        let at = self.reigns.last().map_or(at, |last| at.max(last.from));
        if let Some(last) = self.reigns.last_mut() {
            last.until = Some(last.until.map_or(at, |until| until.min(at)));
        }
        self.reigns.extend(current.map(|leader| Reign { leader, from: at, until: None }));
    }

    /// In order of time.
    pub fn reigns(&self) -> &[Reign] {
        &self.reigns
    }

    /// The leader as of the last event.
    pub(crate) fn current(&self) -> Option<Leadership> {
        self.reigns.last().filter(|reign| reign.until.is_none()).map(|reign| reign.leader)
    }

    /// The member that was reported as the leader at a moment.
    pub(crate) fn leader_at(&self, at: Nanos) -> Option<MemberIndex> {
        let reign = self.reigns[..self.reigns.partition_point(|reign| reign.from <= at)].last()?;
        reign.until.is_none_or(|until| at < until).then_some(reign.leader.member)
    }

    /// When each election ended, apart from the first.
    pub(crate) fn elections(&self) -> impl Iterator<Item = Nanos> {
        self.election_spans().map(|(_, won)| won)
    }

    /// When each leader was lost, and when the next term had one.
    fn election_spans(&self) -> impl Iterator<Item = (Nanos, Nanos)> {
        let term = |reign: &Reign| self.unique_term(reign.from, reign.leader);
        let changes = self.reigns.windows(2).filter(move |pair| term(&pair[0]) != term(&pair[1]));
        changes.map(|pair| (pair[0].until.unwrap_or(pair[1].from), pair[1].from))
    }

    /// The number of earlier restores and the term of a leader that was reported at some time. Together they identify an election.
    fn unique_term(&self, at: Nanos, leader: Leadership) -> (usize, u64) {
        (self.restores.partition_point(|restore| *restore < at), leader.term)
    }

    /// How many elections ended in a window. If it `owns_its_end`, one that was still going on counts too, because an election must not
    /// escape by being slow. None if no member ever reported a leader.
    pub(crate) fn changes(&self, window: Range<Nanos>, owns_its_end: bool) -> Option<u64> {
        let counts = |&(lost, won): &(Nanos, Nanos)| won >= window.start && if owns_its_end { lost } else { won } < window.end;
        (!self.reigns.is_empty()).then(|| self.election_spans().filter(counts).count() as u64)
    }

    /// Whether the cluster lost its leader before a moment, and was never seen to have another.
    pub(crate) fn is_lost_for_good(&self, before: Nanos) -> bool {
        self.reigns.last().and_then(|reign| reign.until).is_some_and(|lost| lost < before)
    }

    /// A term for which the run has reported two leaders. Raft rules that out; a store without Raft reports term 0.
    pub(crate) fn term_with_two_leaders(&self) -> Option<u64> {
        let leaders = self.reigns.iter().map(|reign| (reign.from, reign.leader)).chain(self.named_by_faults.iter().copied());
        let leaders = leaders.filter(|(_, leader)| leader.term > 0).map(|(at, leader)| (self.unique_term(at, leader), leader.member));
        leaders.unique().map(|(term, _)| term).duplicates().next().map(|(_, term)| term)
    }

    /// How many members were sampled.
    pub(crate) fn members(&self) -> usize {
        self.tracker.members()
    }
}
