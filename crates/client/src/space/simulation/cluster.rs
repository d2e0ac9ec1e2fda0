//! A simulated cluster: one log, and members that apply and commit it at their own pace.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_history::Revision;

use crate::space::Reading;

/// A tick of the simulation, in nanoseconds.
pub(super) const TICK: u64 = 20_000_000;
pub(super) const SECOND: u64 = 1_000_000_000 / TICK;
const MIB: u64 = 1 << 20;
const PAGE_BYTES: u64 = 4_096;

/// The ticks during which something does not work.
pub(super) type Outage = std::ops::Range<u64>;

#[derive(Debug)]
pub(super) struct Member {
    pub(super) is_learner: bool,
    pub(super) quota_bytes: u64,
    /// What its database had before the first write. This differs between members, as after one was defragmented.
    initial_bytes: u64,
    commit_interval: u64,
    /// It neither responds nor applies anything, and keeps the writes that it is sent until it resumes.
    paused: Outage,
    /// It responds, but applies nothing.
    lagging: Outage,
    /// How many entries of the log it has applied, and how many of them it has committed.
    applied: usize,
    committed: usize,
}

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) members: Vec<Member>,
    /// The leader's disk stalls: members respond to status requests, but no write gets through.
    stalled: Outage,
    /// For each revision, the bytes that all writes up to it have added.
    log: Vec<u64>,
    pub(super) now: u64,
}

impl Cluster {
    pub(super) fn sample(random: &mut ChaCha8Rng) -> Self {
        let voters = [1, 3, 3, 5][random.random_range(0..4)];
        let learners = usize::from(random.random_bool(0.4));
        let smallest_quota = random.random_range(16..256) * MIB;
        let late_commits = random.random_bool(0.25);
        let mut pausable = (voters - 1) / 2;
        let mut members = Vec::new();
        for position in 0..voters + learners {
            let is_learner = position >= voters;
            let is_paused = random.random_bool(0.5) && (is_learner || pausable > 0);
            if is_paused && !is_learner {
                pausable -= 1;
            }
            let quota_bytes = if random.random_bool(0.5) { smallest_quota } else { smallest_quota * random.random_range(1..8) };
            // Most databases start nearly full, because the runs would otherwise need minutes to get there.
            let initial_bytes = smallest_quota / 100 * random.random_range(55..88);
            members.push(Member {
                is_learner,
                quota_bytes,
                initial_bytes,
                commit_interval: if late_commits && random.random_bool(0.8) { random.random_range(1..20) * SECOND } else { SECOND / 10 },
                paused: if is_paused { outage(random) } else { 0..0 },
                lagging: if random.random_bool(0.2) { outage(random) } else { 0..0 },
                applied: 0,
                committed: 0,
            });
        }
        let stalled = if random.random_bool(0.4) { outage(random) } else { 0..0 };
        Self { members, stalled, log: vec![0], now: 0 }
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        for (position, member) in self.members.iter_mut().enumerate() {
            if member.paused.contains(&self.now) {
                continue;
            }
            if !member.lagging.contains(&self.now) {
                member.applied = self.log.len() - 1;
            }
            if (self.now + position as u64).is_multiple_of(member.commit_interval) {
                member.committed = member.applied;
            }
        }
    }

    /// Whether a write that is waiting at a member gets into the log now.
    pub(super) fn takes_writes_at(&self, member: usize) -> bool {
        !self.stalled.contains(&self.now) && !self.members[member].paused.contains(&self.now)
    }

    /// Whether a member can respond to a write that got into the log.
    pub(super) fn has_applied(&self, member: usize, revision: Revision) -> bool {
        self.takes_writes_at(member) && self.members[member].applied as Revision >= revision
    }

    /// Appends a write, and returns the revision after it.
    pub(super) fn append(&mut self, bytes: u64) -> Revision {
        if bytes > 0 {
            self.log.push(self.added_bytes() + bytes);
        }
        (self.log.len() - 1) as Revision
    }

    pub(super) fn read(&self, position: usize) -> Option<Reading> {
        let member = &self.members[position];
        if member.paused.contains(&self.now) {
            return None;
        }
        let database_bytes = (member.initial_bytes + self.log[member.committed]).next_multiple_of(PAGE_BYTES);
        Some(Reading {
            member_id: position as u64 + 1,
            revision: member.applied as Revision,
            database_bytes,
            in_use_bytes: database_bytes,
            quota_bytes: Some(member.quota_bytes),
            is_full: false,
        })
    }

    /// The share of its quota that the fullest member has once it has committed the whole log.
    pub(super) fn fullest_share(&self) -> f64 {
        let share = |member: &Member| (member.initial_bytes + self.added_bytes()) as f64 / member.quota_bytes as f64;
        self.members.iter().map(share).fold(0.0, f64::max)
    }

    pub(super) fn smallest_quota(&self) -> u64 {
        self.members.iter().map(|member| member.quota_bytes).min().unwrap()
    }

    fn added_bytes(&self) -> u64 {
        *self.log.last().unwrap()
    }
}

/// An outage begins after every run has read the members once, because the promise is only about quotas that are known.
fn outage(random: &mut ChaCha8Rng) -> Outage {
    let start = random.random_range(SECOND / 2..3 * SECOND);
    start..start + random.random_range(SECOND..25 * SECOND)
}
